/**
 * Writes that bypass the page cache, with Linux's `O_DIRECT` (design/files.md#large-transfers). The kernel then
 * allocates no pages for the data, copies nothing, and evicts nothing from the cache. Only `fdatasync` makes such data
 * durable, as with other writes: the device has a cache too, and the file's length is in the journal.
 *
 * direct-io/whole-pages. Only whole pages are written directly. The bytes before the first and after the last one go
 *     through the page cache, so no page is written in both ways.
 * direct-io/permanent-fallback. If the system, the file system or the device rejects direct writes, all writes go
 *     through the page cache from then on.
 */
import { close, constants, open, write } from "node:fs";
import { promisify } from "node:util";
import { errnoOf } from "./disk-error.ts";

/** direct-io/whole-pages: the largest page size of common kernels, and a multiple of all common sector sizes. */
const PAGE_BYTES: number = 64 * 1024;
/** A smaller write is not worth another descriptor and waiting for the device twice. */
const BYTES_MIN: number = 1024 * 1024;
const BUFFER_BYTES: number = 8 * 1024 * 1024;

const openFd = promisify(open);
const closeFd = promisify(close);
const writeFd = promisify(write);

export class DirectWrites {
  #isSupported = process.platform === "linux";
  /** Weak, so that a node without uploads does not keep it. Undefined while a write uses it. */
  #idle: WeakRef<Uint8Array> | undefined;

  /**
   * Writes a prefix of the buffers, which have `length` bytes, at `offset` of the file. Returns the number of bytes
   * written, or undefined if the caller has to write them normally. Fails with the system's error.
   */
  async write(fd: number, buffers: readonly Uint8Array[], offset: number, length: number): Promise<number | undefined> {
    if (!this.#isSupported || length < BYTES_MIN) return undefined;
    const memory = this.#idle?.deref() ?? alignedMemory();
    this.#idle = undefined;
    try {
      const headBytes = (PAGE_BYTES - (offset % PAGE_BYTES)) % PAGE_BYTES;
      const writeBytes = headBytes > 0 ? headBytes : Math.min(BUFFER_BYTES, length - (length % PAGE_BYTES));
      const bytes = gather(buffers, memory.subarray(0, writeBytes));
      // direct-io/whole-pages
      if (headBytes > 0) return (await writeFd(fd, bytes, 0, bytes.length, offset)).bytesWritten;
      return await this.#writePages(fd, bytes, offset);
    } finally {
      this.#idle = new WeakRef(memory);
    }
  }

  async #writePages(fd: number, bytes: Uint8Array, offset: number): Promise<number | undefined> {
    let direct: number | undefined;
    try {
      // Reopened by its descriptor, because the name may belong to another file by now.
      direct = await openFd(`/proc/self/fd/${fd}`, constants.O_WRONLY | constants.O_DIRECT);
      return (await writeFd(direct, bytes, 0, bytes.length, offset)).bytesWritten;
    } catch (error) {
      const errno = errnoOf(error);
      if (direct !== undefined && errno !== "EINVAL") throw error;
      if (errno !== "EMFILE" && errno !== "ENFILE") this.#isSupported = false; // direct-io/permanent-fallback
      return undefined;
    } finally {
      if (direct !== undefined) await closeFd(direct);
    }
  }
}

/** V8 takes a resizable buffer from the system, so it is page-aligned. If not: direct-io/permanent-fallback. */
const alignedMemory = (): Uint8Array =>
  new Uint8Array(new ArrayBuffer(BUFFER_BYTES, { maxByteLength: BUFFER_BYTES }), 0, BUFFER_BYTES);

/** Fills `target` with the first bytes of the buffers. */
function gather(buffers: readonly Uint8Array[], target: Uint8Array): Uint8Array {
  let at = 0;
  for (const buffer of buffers) {
    if (at === target.length) break;
    const part = buffer.subarray(0, target.length - at);
    target.set(part, at);
    at += part.length;
  }
  return target;
}
