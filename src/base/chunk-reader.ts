/**
 * Reads exact numbers of bytes, as copies, from chunks of any size, and computes a running checksum. A stream that ends
 * early throws BytesError.
 */
import { BytesError, concatBytes } from "./bytes.ts";
import type { Crc32 } from "./crc.ts";

export class ChunkReader {
  readonly #chunks: AsyncIterator<Uint8Array>;
  readonly #kernels: { readonly crc32: Crc32 };
  #chunk: Uint8Array = new Uint8Array(0);
  #at = 0;
  /** The checksum of what was read, up to `#summed` of the current chunk. */
  #crc = 0;
  #summed = 0;

  constructor(chunks: AsyncIterable<Uint8Array>, kernels: { readonly crc32: Crc32 }) {
    this.#chunks = chunks[Symbol.asyncIterator]();
    this.#kernels = kernels;
  }

  get crc(): number {
    this.#sum();
    return this.#crc;
  }

  /** The next bytes, if the current chunk has them all. */
  tryRead(length: number): Uint8Array | undefined {
    if (length > this.#chunk.length - this.#at) return undefined;
    const bytes = this.#chunk.subarray(this.#at, this.#at + length);
    this.#at += length;
    return bytes;
  }

  async read(length: number): Promise<Uint8Array> {
    const now = this.tryRead(length);
    if (now !== undefined) return now;
    // A corrupt length must not allocate memory before the bytes have arrived.
    const parts: Uint8Array[] = [];
    let left = length;
    while (left > 0) {
      if (this.#at === this.#chunk.length) await this.#next();
      const size = Math.min(left, this.#chunk.length - this.#at);
      const part = this.tryRead(size);
      if (part !== undefined) parts.push(part);
      left -= size;
    }
    return concatBytes(parts);
  }

  async close(): Promise<void> {
    await this.#chunks.return?.();
  }

  #sum(): void {
    if (this.#at > this.#summed)
      this.#crc = this.#kernels.crc32(this.#chunk.subarray(this.#summed, this.#at), this.#crc);
    this.#summed = this.#at;
  }

  async #next(): Promise<void> {
    this.#sum();
    const next = await this.#chunks.next();
    if (next.done === true) throw new BytesError("the stream ends early");
    this.#chunk = new Uint8Array(next.value); // the source may reuse its memory
    this.#at = 0;
    this.#summed = 0;
  }
}
