/**
 * Memory that a disk can read directly, without a copy in the page cache (`direct-writes.ts`).
 *
 * aligned-memory/single-owner. A buffer belongs to the caller of `take` until it is released.
 */
import { assert } from "../base/assert.ts";
import type { WriteBuffers } from "../ports/disk.ts";

export class AlignedBuffers implements WriteBuffers {
  readonly #bufferBytes: number;
  /** Weak, so that a node without uploads does not keep them. */
  readonly #idle: WeakRef<ArrayBufferLike>[] = [];
  readonly #inUse = new WeakSet<ArrayBufferLike>();

  constructor(bufferBytes: number) {
    this.#bufferBytes = bufferBytes;
  }

  take(): Uint8Array {
    const bytes = this.#bufferBytes;
    let buffer: ArrayBufferLike | undefined;
    while (buffer === undefined && this.#idle.length > 0) buffer = this.#idle.pop()?.deref();
    buffer ??= new ArrayBuffer(bytes, { maxByteLength: bytes });
    this.#inUse.add(buffer);
    return new Uint8Array(buffer, 0, bytes);
  }

  release({ buffer }: Uint8Array): void {
    assert(this.#inUse.delete(buffer), "aligned-memory/single-owner: a buffer is released once");
    this.#idle.push(new WeakRef(buffer));
  }
}

/** Whether the view's buffer begins at a page. V8 takes a resizable buffer from the system, so it does. */
export const hasAlignedBuffer = ({ buffer }: Uint8Array): boolean => buffer instanceof ArrayBuffer && buffer.resizable;
