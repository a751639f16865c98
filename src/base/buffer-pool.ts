/**
 * A pool of large buffers of one size. Allocating a buffer for each network frame or disk read costs several times as
 * much as filling it, and makes the heap grow until the garbage collector runs.
 *
 * buffer-pool/single-owner. A buffer is reused only after it was released, and a repeated release does not pool it
 *     twice. A buffer that is never released is garbage-collected as usual.
 */
export interface BufferPoolOptions {
  readonly bufferBytes: number;
  /** The maximum number of unused buffers that the pool retains. */
  readonly maxIdle: number;
}

export class BufferPool {
  readonly #options: BufferPoolOptions;
  readonly #idle: ArrayBufferLike[] = [];
  readonly #inUse = new WeakSet<ArrayBufferLike>();

  constructor(options: BufferPoolOptions) {
    this.#options = options;
  }

  /** Whether `acquire` uses the pool for this length. Less than a quarter of a buffer would waste too much memory. */
  isPooled(length: number): boolean {
    const { bufferBytes } = this.#options;
    return length >= bufferBytes / 4 && length <= bufferBytes;
  }

  /** The result may contain the data of an earlier user. */
  acquire(length: number): Uint8Array {
    if (!this.isPooled(length)) return new Uint8Array(length);
    const buffer = this.#idle.pop() ?? new ArrayBuffer(this.#options.bufferBytes);
    this.#inUse.add(buffer);
    return new Uint8Array(buffer, 0, length);
  }

  /** Takes any view of a result of `acquire`. Other arrays are ignored. */
  release({ buffer }: Uint8Array): void {
    if (this.#inUse.delete(buffer) && this.#idle.length < this.#options.maxIdle) this.#idle.push(buffer);
  }
}
