/**
 * Copies bytes into pooled blocks, and writes those to a socket one at a time. Node.js encrypts a single buffer where
 * it is, but first concatenates several ones, and also the writes that wait for an earlier one.
 *
 * block-writer/single-owner. A block belongs to this writer until it is written, and then to the socket until that
 *     reports success. Only then does it return to the pool. After an error it is left to the garbage collector.
 */
import type { Writable } from "node:stream";
import { BufferPool } from "../../base/buffer-pool.ts";

/** Four frames of a stream with their headers. A block and its ciphertext fit into the cache of a core. */
const BLOCK_BYTES: number = 257 * 1024;
/** Retains 8 MiB for all connections of the process: the windows of four streams. */
const pool = new BufferPool({ bufferBytes: BLOCK_BYTES, maxIdle: 32 });

export class BlockWriter {
  readonly #socket: Writable;
  /** All but the last one are full. */
  readonly #blocks: Uint8Array[] = [];
  #waitingBytes = 0;
  #isWriting = false;

  constructor(socket: Writable) {
    this.#socket = socket;
  }

  /** Bytes that the socket has not been given. While there are any, nothing else may be written to it. */
  get waitingBytes(): number {
    return this.#waitingBytes;
  }

  /** The caller may modify the bytes afterwards. */
  append(bytes: Uint8Array): void {
    for (let at = 0; at < bytes.length;) {
      const filled = this.#waitingBytes % BLOCK_BYTES;
      if (filled === 0) this.#blocks.push(pool.acquire(BLOCK_BYTES));
      const part = bytes.subarray(at, at + BLOCK_BYTES - filled);
      this.#blocks.at(-1)?.set(part, filled);
      this.#waitingBytes += part.length;
      at += part.length;
    }
  }

  /** Starts writing, which continues until no bytes are waiting. */
  flush(): void {
    const bytes = this.#isWriting ? undefined : this.#shift();
    if (bytes === undefined) return;
    this.#isWriting = true;
    this.#socket.write(bytes, (error) => {
      if (error) return;
      pool.release(bytes); // block-writer/single-owner
      this.#isWriting = false;
      this.flush();
    });
  }

  /** Gives the socket all waiting bytes, because it is about to be closed. A destroyed one gets nothing. */
  end(): void {
    for (let bytes = this.#shift(); bytes !== undefined; bytes = this.#shift()) {
      if (this.#socket.writable) this.#socket.write(bytes);
    }
  }

  #shift(): Uint8Array | undefined {
    const bytes = this.#blocks.shift()?.subarray(0, this.#waitingBytes);
    this.#waitingBytes -= bytes?.length ?? 0;
    return bytes;
  }
}
