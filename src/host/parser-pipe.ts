/**
 * Messages between a node and its parser: four bytes of length, then that many bytes. One is in flight at a time. The
 * channel of `fork` would leave four more copies of each SQL text to the garbage collector, which an idle node does not
 * run.
 */
import type { Socket } from "node:net";
import { freeChunk } from "../base/exclusive-memory.ts";

const LENGTH_BYTES = 4;

/** A string is sent as UTF-8. */
export function sendMessage(pipe: Socket, message: string | Uint8Array): void {
  const length = Buffer.alloc(LENGTH_BYTES);
  length.writeUInt32LE(Buffer.byteLength(message));
  pipe.write(length);
  pipe.write(message);
}

export function receiveMessages(pipe: Socket, onMessage: (message: Buffer) => void): void {
  const length = Buffer.alloc(LENGTH_BYTES);
  let target = length;
  let filled = 0;
  pipe.on("data", (chunk: Buffer) => {
    for (let at = 0; at < chunk.length || filled === target.length;) {
      const copied = chunk.copy(target, filled, at);
      at += copied;
      filled += copied;
      if (filled < target.length) break;
      const full = target;
      target = full === length ? Buffer.allocUnsafeSlow(length.readUInt32LE()) : length;
      filled = 0;
      if (full !== length) onMessage(full);
    }
    freeChunk(chunk);
  });
}
