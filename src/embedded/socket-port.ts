/**
 * The batches of `call-port.ts` over a socket, each after its length, and the exchange of secrets before them.
 *
 * attach/both-prove. No call crosses the socket before both sides have shown a secret of the owner file. Any user of
 *     the machine can connect to a node's port, and can listen on that of a node that has died. Such a listener learns
 *     only the key of the dead node.
 */
import { hash, timingSafeEqual } from "node:crypto";
import type { Socket } from "node:net";
import type { Port } from "./call-port.ts";
import { nodeCallNames } from "./node-calls.ts";

export const SECRET_BYTES = 32;
const LENGTH_BYTES = 4;

/** For `Ticket.build`. Calls carry data in V8's format, which an older Node.js may be unable to read. */
export function buildOf(version: string): string {
  const [, format] = process.getBuiltinModule("node:v8").serialize(null);
  return `${version}+${hash("sha256", `${format} ${nodeCallNames.join()}`).slice(0, 8)}`;
}

/** attach/both-prove. Resolves with false if the socket sends anything else, or closes first. */
export function receivesSecret(socket: Socket, secret: string): Promise<boolean> {
  const expected = Buffer.from(secret, "hex");
  return new Promise((resolve) => {
    const onClose = (): void => resolve(false);
    const onReadable = (): void => {
      const bytes = socket.read(SECRET_BYTES) as Buffer | null; // no encoding is set
      if (bytes === null) return;
      socket.off("readable", onReadable).off("close", onClose);
      resolve(bytes.length === expected.length && timingSafeEqual(bytes, expected));
    };
    socket.on("readable", onReadable).on("close", onClose);
  });
}

export class SocketPort implements Port {
  /** Called for an empty batch, with which the node announces that it is leaving. */
  onLeaving: (() => void) | undefined;
  readonly #socket: Socket;
  readonly #length = Buffer.alloc(LENGTH_BYTES);
  /** The length or the batch that is being received. */
  #target: Uint8Array = this.#length;
  #filled = 0;

  constructor(socket: Socket) {
    this.#socket = socket;
  }

  postMessage(batch: Uint8Array): void {
    const socket = this.#socket;
    if (!socket.writable) return;
    const length = Buffer.alloc(LENGTH_BYTES);
    length.writeUInt32BE(batch.length);
    socket.cork();
    socket.write(length);
    socket.write(batch);
    socket.uncork();
  }

  announceLeaving(): void {
    this.postMessage(new Uint8Array(0));
  }

  on(_: "message", listener: (batch: Uint8Array) => void): void {
    this.#socket.on("data", (chunk: Buffer) => this.#receive(chunk, listener)).resume();
  }

  #receive(chunk: Buffer, listener: (batch: Uint8Array) => void): void {
    for (let at = 0; at < chunk.length;) {
      const target = this.#target;
      const copied = chunk.copy(target, this.#filled, at);
      at += copied;
      this.#filled += copied;
      if (this.#filled < target.length) return;
      const next = target === this.#length ? this.#length.readUInt32BE() : 0;
      this.#target = next === 0 ? this.#length : new Uint8Array(next);
      this.#filled = 0;
      if (target !== this.#length) listener(target);
      else if (next === 0) this.onLeaving?.();
    }
  }
}
