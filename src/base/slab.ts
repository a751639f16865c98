/**
 * Allocates small byte arrays as parts of shared blocks. An array of its own costs several times as much to allocate
 * and to garbage-collect. A block stays in memory as long as any of its parts, so use one slab for bytes that live for
 * about the same time.
 */
import { ByteWriter } from "./bytes.ts";

const BLOCK_BYTES = 64 * 1024;

export class Slab {
  #block: ArrayBuffer;
  #used = 0;
  readonly #blockBytes: number;

  constructor(blockBytes: number = BLOCK_BYTES) {
    this.#blockBytes = blockBytes;
    this.#block = new ArrayBuffer(blockBytes);
  }

  /** `size` bytes that nobody else uses. They are zero, because a block is used once. */
  take(size: number): Uint8Array {
    if (size > this.#blockBytes / 4) return new Uint8Array(size);
    if (this.#used + size > this.#blockBytes) {
      this.#block = new ArrayBuffer(this.#blockBytes);
      this.#used = 0;
    }
    const taken = new Uint8Array(this.#block, this.#used, size);
    this.#used += size;
    return taken;
  }
}

/** Small blocks, because a message that waits for a slow peer keeps its whole block. */
const messages = new Slab(8 * 1024);

/** A writer for a message of about `size` bytes that is sent soon and then forgotten. */
export const messageWriter = (size: number): ByteWriter => new ByteWriter(messages.take(size));
