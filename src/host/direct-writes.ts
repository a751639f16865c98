/**
 * Writes past the page cache, with Linux's `O_DIRECT` (ADR 34). The kernel then takes no pages for the data, copies nothing, and pushes nothing out of the
 * cache. Only `fdatasync` makes such data durable, as with other writes: the device has a cache too, and the file's length is in the journal.
 *
 * O1. Only whole pages are written so. What comes before the first one and after the last one goes through the page cache, so no page is written in both ways.
 * O2. If the system, the file system or the device does not take such writes, all go through the page cache from then on.
 */
import { close, constants, open, write } from "node:fs";
import { promisify } from "node:util";
import { errnoOf } from "./disk-error.ts";

/** O1: the largest page of the usual kernels, and a multiple of the sectors of all usual disks. */
const PAGE_BYTES: number = 64 * 1024;
/** Less is not worth another descriptor and waiting for the device twice. */
const BYTES_LEAST: number = 1024 * 1024;
const BUFFER_BYTES: number = 8 * 1024 * 1024;

const openFd = promisify(open);
const closeFd = promisify(close);
const writeFd = promisify(write);

export class DirectWrites {
  #isPossible = process.platform === "linux";
  /** Weak, so that a node without uploads does not keep it. Undefined while a write uses it. */
  #idle: WeakRef<Uint8Array> | undefined;

  /**
   * Writes a beginning of the buffers, which have `length` bytes, at `offset` of the file. Returns how many bytes that were. Undefined: none, the caller has to
   * write them as usual. Fails with the system's error.
   */
  async write(fd: number, buffers: readonly Uint8Array[], offset: number, length: number): Promise<number | undefined> {
    if (!this.#isPossible || length < BYTES_LEAST) return undefined;
    const memory = this.#idle?.deref() ?? alignedMemory();
    this.#idle = undefined;
    try {
      const headBytes = (PAGE_BYTES - (offset % PAGE_BYTES)) % PAGE_BYTES;
      const wanted = headBytes > 0 ? headBytes : Math.min(BUFFER_BYTES, length - (length % PAGE_BYTES));
      const bytes = gather(buffers, memory.subarray(0, wanted));
      if (headBytes > 0) return (await writeFd(fd, bytes, 0, bytes.length, offset)).bytesWritten; // O1
      return await this.#writePages(fd, bytes, offset);
    } finally {
      this.#idle = new WeakRef(memory);
    }
  }

  async #writePages(fd: number, bytes: Uint8Array, offset: number): Promise<number | undefined> {
    let direct: number | undefined;
    try {
      // By its descriptor, because the name may belong to another file by now.
      direct = await openFd(`/proc/self/fd/${fd}`, constants.O_WRONLY | constants.O_DIRECT);
      return (await writeFd(direct, bytes, 0, bytes.length, offset)).bytesWritten;
    } catch (error) {
      const errno = errnoOf(error);
      if (direct !== undefined && errno !== "EINVAL") throw error;
      if (errno !== "EMFILE" && errno !== "ENFILE") this.#isPossible = false; // O2
      return undefined;
    } finally {
      if (direct !== undefined) await closeFd(direct);
    }
  }
}

/** V8 takes a buffer that can grow from the system directly, so it begins at a page. If that changes, O2 holds. */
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
