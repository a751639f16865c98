/**
 * Writes that bypass the page cache, with Linux's `O_DIRECT` (design/files.md#large-transfers). The kernel then
 * allocates no pages for the data, copies nothing, and evicts nothing from the cache. Only `fdatasync` makes such data
 * durable, as with other writes: the device has a cache too, and the file's length is in the journal.
 *
 * direct-io/whole-pages. Only whole pages are written directly. The bytes before the first and after the last one go
 *     through the page cache, so no page is written in both ways.
 * direct-io/in-place. A large buffer whose sectors in memory coincide with those of the file is written from where it
 *     is. Others are copied into aligned memory first, as are all if the device needs a stricter alignment.
 * direct-io/permanent-fallback. If the system, the file system or the device rejects direct writes, all writes go
 *     through the page cache from then on.
 */
import { close, constants, open, write, writev } from "node:fs";
import { promisify } from "node:util";
import { AlignedBuffers, hasAlignedBuffer } from "./aligned-memory.ts";
import { errnoOf } from "./disk-error.ts";

/** direct-io/whole-pages: the largest page size of common kernels, and a multiple of all common sector sizes. */
const PAGE_BYTES: number = 64 * 1024;
const SECTOR_BYTES = 512;
/** A smaller write is not worth another descriptor and waiting for the device twice. */
const BYTES_MIN: number = 1024 * 1024;
const BUFFER_BYTES: number = 8 * 1024 * 1024;

const openFd = promisify(open);
const closeFd = promisify(close);
const writeFd = promisify(write);
const writevFd = promisify(writev);

export class DirectWrites {
  #isSupported = process.platform === "linux";
  #canWriteInPlace = true;
  readonly #memory = new AlignedBuffers(BUFFER_BYTES);

  /**
   * Writes a prefix of the buffers, which have `length` bytes, at `offset` of the file. Returns the number of bytes
   * written, or undefined if the caller has to write them normally. Fails with the system's error.
   */
  async write(fd: number, buffers: readonly Uint8Array[], offset: number, length: number): Promise<number | undefined> {
    if (!this.#isSupported || length < BYTES_MIN) return undefined;
    const inPlaceAt = this.#canWriteInPlace ? firstInPlace(buffers, offset) : undefined;
    // direct-io/whole-pages. What precedes a buffer in place, such as a header, is not worth a direct write.
    const firstPage = Math.ceil((offset + (inPlaceAt ?? 0)) / PAGE_BYTES) * PAGE_BYTES;
    if (firstPage > offset) return (await writevFd(fd, prefixOf(buffers, firstPage - offset), offset)).bytesWritten;
    const [first] = buffers;
    if (inPlaceAt === 0 && first !== undefined) {
      return await this.#writePages(fd, first.subarray(0, wholePages(first.length)), offset, true);
    }
    const memory = this.#memory.take();
    try {
      const bytes = gather(prefixOf(buffers, Math.min(BUFFER_BYTES, wholePages(length))), memory);
      return await this.#writePages(fd, bytes, offset, false);
    } finally {
      this.#memory.release(memory);
    }
  }

  async #writePages(fd: number, bytes: Uint8Array, offset: number, isInPlace: boolean): Promise<number | undefined> {
    let direct: number | undefined;
    try {
      // Reopened by its descriptor, because the name may belong to another file by now.
      direct = await openFd(`/proc/self/fd/${fd}`, constants.O_WRONLY | constants.O_DIRECT);
      return (await writeFd(direct, bytes, 0, bytes.length, offset)).bytesWritten;
    } catch (error) {
      const errno = errnoOf(error);
      if (direct !== undefined && errno !== "EINVAL") throw error;
      if (direct !== undefined && isInPlace)
        this.#canWriteInPlace = false; // direct-io/in-place
      else if (errno !== "EMFILE" && errno !== "ENFILE") this.#isSupported = false; // direct-io/permanent-fallback
      return undefined;
    } finally {
      if (direct !== undefined) await closeFd(direct);
    }
  }
}

const wholePages = (bytes: number): number => bytes - (bytes % PAGE_BYTES);

/** direct-io/in-place: how many bytes precede such a buffer. Undefined: none begins within the size of a page. */
function firstInPlace(buffers: readonly Uint8Array[], offset: number): number | undefined {
  let at = 0;
  for (const buffer of buffers) {
    const isCongruent = buffer.byteOffset % SECTOR_BYTES === (offset + at) % SECTOR_BYTES;
    if (buffer.length >= BYTES_MIN && isCongruent && hasAlignedBuffer(buffer)) return at;
    at += buffer.length;
    if (at >= PAGE_BYTES) break;
  }
  return undefined;
}

/** Views of the first `length` bytes of the buffers. */
function prefixOf(buffers: readonly Uint8Array[], length: number): Uint8Array[] {
  const parts: Uint8Array[] = [];
  let left = length;
  for (const buffer of buffers) {
    if (left === 0) break;
    parts.push(buffer.subarray(0, left));
    left -= Math.min(left, buffer.length);
  }
  return parts;
}

/** Copies the parts to the beginning of `target`, and returns that. */
function gather(parts: readonly Uint8Array[], target: Uint8Array): Uint8Array {
  let at = 0;
  for (const part of parts) {
    target.set(part, at);
    at += part.length;
  }
  return target.subarray(0, at);
}
