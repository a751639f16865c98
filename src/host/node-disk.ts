/**
 * The Disk port on a directory of a real file system.
 *
 * node-disk/stop-after-failure. After a failed sync, all later writes and syncs of this disk fail too; also after a
 *     failed write, unless the disk was full. The kernel may have dropped the modified pages and marked them as clean,
 *     so a later success would prove nothing (Rebello et al. 2020, "Can Applications Recover from fsync Failures?").
 * node-disk/no-path-escape. No path escapes the directory.
 * node-disk/same-directory. Once a locked data directory is deleted, moved or replaced, no path is used any more,
 *     because it may name the files of another node. Writes to open files fail within a second.
 * node-disk/close-when-idle. A file descriptor is closed only when no operation uses it. The system gives the same
 *     number to the next file, and a late write would go into that file.
 *
 * Small writes are synchronous `pwritev` calls. They only copy into the page cache, which takes a few microseconds for
 * a log batch; through the thread pool they would take several times as long and might wait behind a sync. But if the
 * disk is slow, the kernel throttles writers, and then a copy can block too. So after one slow call, all writes of the
 * next seconds go through the thread pool. Large writes always do, and cold ones may bypass the page cache
 * (`direct-writes.ts`).
 */
import {
  close,
  constants,
  fdatasync,
  fdatasyncSync,
  fstat,
  ftruncate,
  open,
  read,
  readSync,
  writev,
  writevSync,
} from "node:fs";
import { copyFile, readdir, rename, rmdir, stat, unlink } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { promisify } from "node:util";
import { assert } from "../base/assert.ts";
import { Deferred } from "../base/deferred.ts";
import { AlthingError } from "../base/errors.ts";
import type { DirectoryOrigin, Disk, DiskFile, DiskLock, WriteOptions } from "../ports/disk.ts";
import { awaitDescriptor } from "./await-descriptor.ts";
import { AlignedBuffers } from "./aligned-memory.ts";
import { DirectWrites } from "./direct-writes.ts";
import { diskError, errnoOf } from "./disk-error.ts";
import { diskSpace } from "./disk-space.ts";
import { type FileLock, lockFile } from "./lock-file.ts";
import { LoneSyncs } from "./lone-syncs.ts";
import { makeDirectory, tryMakeDirectory } from "./make-directory.ts";
import { open as openHandle } from "./open-file.ts";
import { syncDirectory } from "./sync-directory.ts";

const SYNC_WRITE_BYTES_MAX = 128 * 1024;
const SLOW_WRITE_MS = 10;
const THROTTLED_MS = 10_000;
const STAT_BLOCK_BYTES = 512;
/** The disk space that a file may occupy beyond its length. */
const PREALLOCATED_BYTES_MAX = 1024 * 1024;
const LOCK_CHECK_MS = 1_000;
const DIRECTORY_MODE = 0o700;
/** Linux caches a file in blocks as large as its first writes, and a small write or sync processes a whole block. */
const ZEROES = new Uint8Array(64 * 1024);
const ZEROES_PER_BATCH = 16;

const openFd = promisify(open);
const closeFd = promisify(close);
const fdatasyncFd = promisify(fdatasync);
const ftruncateFd = promisify(ftruncate);
const fstatFd = promisify(fstat);

/** Creates a missing directory, accessible only to this user. Fails with CONFIG_INVALID if it cannot. */
export async function openNodeDisk(directory: string): Promise<NodeDisk> {
  const root = resolve(directory);
  await makeDirectory(root, { mode: DIRECTORY_MODE });
  return new NodeDisk(root, { watchesLock: true });
}

/** The state that all files of one disk share. */
interface Health {
  /** node-disk/stop-after-failure. */
  failure: AlthingError | undefined;
  /** Until this time all writes go through the thread pool. Milliseconds of `performance.now`. */
  throttledUntilMs: number;
  readonly direct: DirectWrites;
}

/** Parses the setting as libuv does: a non-number counts as one thread. */
function threadCount(setting = "4"): number {
  const count = Number.parseInt(setting, 10);
  return count > 0 ? count : 1;
}

export class NodeDisk implements Disk {
  /** Absolute. */
  readonly directory: string;
  /** The threads of libuv, which all operations of the process share. */
  readonly operationsMax: number = threadCount(process.env["UV_THREADPOOL_SIZE"]);
  readonly writeBuffers = (bufferBytes: number): AlignedBuffers => new AlignedBuffers(bufferBytes);
  readonly #health: Health = { failure: undefined, throttledUntilMs: 0, direct: new DirectWrites() };
  readonly #watchesLock: boolean;
  /** Returns the error if the lock has been displaced. Undefined: no lock is watched. */
  #checkLock: (() => AlthingError | undefined) | undefined;

  /** `watchesLock`: node-disk/same-directory. */
  constructor(directory: string, { watchesLock = false }: { readonly watchesLock?: boolean } = {}) {
    this.directory = directory;
    this.#watchesLock = watchesLock;
  }

  async open(path: string, options: { readonly create: boolean }): Promise<DiskFile | undefined> {
    const flags = constants.O_RDWR | (options.create ? constants.O_CREAT : 0);
    try {
      return new NodeFile(path, await awaitDescriptor(() => openFd(this.#resolve(path), flags, 0o600)), this.#health);
    } catch (error) {
      if (errnoOf(error) === "ENOENT" && !options.create) return undefined;
      throw diskError(`open ${path}`, error);
    }
  }

  async list(directory: string): Promise<readonly string[]> {
    try {
      return (await awaitDescriptor(() => readdir(this.#resolve(directory)))).sort();
    } catch (error) {
      if (errnoOf(error) === "ENOENT") return [];
      throw diskError(`list ${directory}`, error);
    }
  }

  async makeDirectory(directory: string): Promise<void> {
    await createSubdirectory(this.#resolve(directory), `create the directory ${directory}`);
  }

  async rename(from: string, to: string): Promise<void> {
    await attempt(`rename ${from} to ${to}`, moveFile(this.#resolve(from), this.#resolve(to)));
  }

  /** Removes a file or an empty directory. A missing path is not an error. */
  async remove(path: string): Promise<void> {
    const full = this.#resolve(path);
    assert(full !== this.directory, "the data directory itself is not removed");
    try {
      await unlink(full);
    } catch (error) {
      const errno = errnoOf(error);
      if (errno === "ENOENT") return;
      // EPERM: macOS, for a directory
      if (errno !== "EISDIR" && errno !== "EPERM") throw diskError(`remove ${path}`, error);
      await attempt(`remove ${path}`, rmdir(full));
    }
  }

  async syncDirectory(directory: string): Promise<void> {
    failIfLatched(this.#health);
    try {
      await syncDirectory(this.#resolve(directory));
    } catch (error) {
      throw latch(this.#health, `sync the directory ${directory}`, error);
    }
  }

  /** Creates the lock file, and its directory if it is missing. Fails with DATA_LOCKED; see `lock-file.ts`. */
  async lock(path: string): Promise<DiskLock> {
    const full = this.#resolve(path);
    await createSubdirectory(dirname(full), `lock ${path}`);
    const lock = lockFile(full);
    return this.#watchesLock ? this.#watched(lock) : lock;
  }

  /** node-disk/same-directory */
  #watched(lock: FileLock): DiskLock {
    const lost = new Deferred<AlthingError>();
    let failure: AlthingError | undefined;
    const check = (): AlthingError | undefined => {
      if (failure !== undefined || !lock.isDisplaced()) return failure;
      const why = "it was deleted, moved or replaced while it was open";
      failure = new AlthingError("DISK_FAILED", `Cannot use the data directory ${this.directory}: ${why}`);
      this.#health.failure ??= failure;
      lost.resolve(failure);
      return failure;
    };
    const timer = setInterval(check, LOCK_CHECK_MS).unref();
    this.#checkLock = check;
    const close = (): Promise<void> => {
      clearInterval(timer);
      if (failure === undefined) this.#checkLock = undefined;
      return lock.close();
    };
    return { lost: lost.promise, close };
  }

  /** The space that an ordinary user may still use. */
  async freeBytes(): Promise<number> {
    return (await attempt("measure the free space", diskSpace(this.directory))).freeBytes;
  }

  async origin(): Promise<DirectoryOrigin> {
    const { ino, birthtimeNs, ctimeNs } = await attempt(
      "identify the directory",
      stat(this.directory, { bigint: true }),
    );
    // Without a birth time, Node.js reports 0 or the time of the last change.
    const isKnown = birthtimeNs !== 0n && birthtimeNs !== ctimeNs;
    return { inode: String(ino), birthTime: isKnown ? String(birthtimeNs) : undefined };
  }

  /** node-disk/no-path-escape. All paths come from our own code, so a bad one is a bug. */
  #resolve(path: string): string {
    const displaced = this.#checkLock?.();
    if (displaced !== undefined) throw displaced;
    if (path === "" || path === ".") return this.directory;
    for (const part of path.split("/")) {
      assert(part !== "" && part !== "." && part !== ".." && !part.includes("\0"), "a path leaves the data directory", {
        path,
      });
    }
    return join(this.directory, path);
  }
}

class NodeFile implements DiskFile {
  readonly path: string;
  readonly #fd: number;
  readonly #health: Health;
  #loneSyncs: LoneSyncs | undefined;
  #inProgress = 0;
  #closing: Deferred<void> | undefined;

  constructor(path: string, fd: number, health: Health) {
    this.path = path;
    this.#fd = fd;
    this.#health = health;
  }

  /** After DISK_FULL a part may have been written, and everything before it can still be read. */
  async write(buffers: readonly Uint8Array[], offset: number, options?: WriteOptions): Promise<void> {
    assert(Number.isSafeInteger(offset) && offset >= 0, "not an offset", { offset });
    this.#check();
    failIfLatched(this.#health);
    let left = withoutEmpty(buffers);
    let length = 0;
    for (const buffer of left) length += buffer.length;
    this.#inProgress++;
    try {
      for (let at = offset; length > 0;) {
        const direct =
          options?.isCold === true ? await this.#health.direct.write(this.#fd, left, at, length) : undefined;
        const written =
          direct ??
          (options?.isBackground === true ||
          length > SYNC_WRITE_BYTES_MAX ||
          performance.now() < this.#health.throttledUntilMs
            ? await this.#writeInPool(left, at)
            : this.#writeSync(left, at));
        at += written;
        length -= written;
        if (length > 0) left = skipBytes(left, written);
      }
    } catch (error) {
      throw this.#writeFailed(error);
    } finally {
      this.#done();
    }
  }

  #writeFailed(error: unknown): AlthingError {
    const failure = diskError(`write ${this.path}`, error);
    if (failure.code !== "DISK_FULL") this.#health.failure ??= failure;
    return failure;
  }

  writeAndSync(
    buffers: readonly Uint8Array[],
    offset: number,
    mayBlock: boolean,
    ended: (error: unknown) => void,
  ): void {
    this.#check();
    const { failure, throttledUntilMs } = this.#health;
    let length = 0;
    for (const buffer of buffers) length += buffer.length;
    const isQuick = failure === undefined && length <= SYNC_WRITE_BYTES_MAX && performance.now() >= throttledUntilMs;
    try {
      if (isQuick && this.#writeSync(buffers, offset) === length) return this.#syncThen(mayBlock, ended);
    } catch (error) {
      return void Promise.resolve(this.#writeFailed(error)).then(ended);
    }
    void this.write(buffers, offset)
      .then(() => this.sync())
      .then(() => ended(undefined), ended);
  }

  #syncThen(mayBlock: boolean, ended: (error: unknown) => void): void {
    const lone = mayBlock ? (this.#loneSyncs ??= new LoneSyncs()) : undefined;
    const startMs = performance.now();
    if (lone?.mayBlock(startMs) === true) {
      let failure: AlthingError | undefined;
      try {
        fdatasyncSync(this.#fd);
      } catch (error) {
        failure = latch(this.#health, `sync ${this.path}`, error);
      }
      lone.blocked(startMs, performance.now());
      return void Promise.resolve(failure).then(ended);
    }
    const idleMs = lone === undefined ? 0 : performance.nodeTiming.idleTime;
    this.#inProgress++;
    fdatasync(this.#fd, (error) => {
      this.#done();
      lone?.pooled(startMs, performance.now(), performance.nodeTiming.idleTime - idleMs);
      ended(error === null ? undefined : latch(this.#health, `sync ${this.path}`, error));
    });
  }

  async read(target: Uint8Array, offset: number): Promise<number> {
    assert(Number.isSafeInteger(offset) && offset >= 0, "not an offset", { offset });
    return await this.#during(`read ${this.path}`, async () => {
      let filled = 0;
      while (filled < target.length) {
        const count = await new Promise<number>((resolve, reject) => {
          read(this.#fd, target, filled, target.length - filled, offset + filled, (error, bytesRead) =>
            error === null ? resolve(bytesRead) : reject(error),
          );
        });
        if (count === 0) break;
        filled += count;
      }
      return filled;
    });
  }

  readNow(target: Uint8Array, offset: number): number {
    assert(Number.isSafeInteger(offset) && offset >= 0, "not an offset", { offset });
    this.#check();
    let filled = 0;
    try {
      while (filled < target.length) {
        const count = readSync(this.#fd, target, filled, target.length - filled, offset + filled);
        if (count === 0) break;
        filled += count;
      }
    } catch (error) {
      throw diskError(`read ${this.path}`, error);
    }
    return filled;
  }

  async sync(): Promise<void> {
    this.#check();
    failIfLatched(this.#health);
    this.#inProgress++;
    try {
      await fdatasyncFd(this.#fd);
    } catch (error) {
      throw latch(this.#health, `sync ${this.path}`, error);
    } finally {
      this.#done();
    }
  }

  async truncate(length: number): Promise<void> {
    await this.#during(`truncate ${this.path}`, () => ftruncateFd(this.#fd, length));
  }

  /**
   * Writes zeros from the end of the file up to `length`. Later writes there need no new blocks, and their sync needs
   * no entry in the file system's journal. If the disk is full, the file stays as it was.
   */
  async allocate(length: number): Promise<void> {
    failIfLatched(this.#health);
    const before = await this.length();
    try {
      await this.#during(`allocate ${length} bytes for ${this.path}`, async () => {
        // Batched: each write takes an event-loop iteration, and those are long while a node starts.
        for (let from = before; from < length; from += ZEROES_PER_BATCH * ZEROES.length) {
          const starts = Array.from({ length: ZEROES_PER_BATCH }, (_, i) => from + i * ZEROES.length);
          const writes = starts.map((at) => this.#writeZeroes(at, Math.min(at + ZEROES.length, length)));
          await Promise.allSettled(writes); // none may follow the truncation below
          await Promise.all(writes);
        }
      });
    } catch (error) {
      if (error instanceof AlthingError && error.code === "DISK_FULL") await this.truncate(before);
      throw error;
    }
  }

  async #writeZeroes(from: number, to: number): Promise<void> {
    for (let at = from; at < to;) at += await this.#writeInPool([ZEROES.subarray(0, to - at)], at);
  }

  /** XFS preallocates up to twice the size of a growing file. Truncating the file to its own length frees that. */
  async trim(): Promise<void> {
    await this.#during(`trim ${this.path}`, async () => {
      const { size, blocks } = await fstatFd(this.#fd);
      if (blocks * STAT_BLOCK_BYTES > size + PREALLOCATED_BYTES_MAX) await ftruncateFd(this.#fd, size);
    });
  }

  async length(): Promise<number> {
    return await this.#during(`measure ${this.path}`, async () => (await fstatFd(this.#fd)).size);
  }

  /** Waits for the operations in progress (node-disk/close-when-idle). */
  async close(): Promise<void> {
    if (this.#closing === undefined) {
      this.#closing = new Deferred<void>();
      if (this.#inProgress === 0) this.#closeNow();
    }
    await this.#closing.promise;
  }

  #closeNow(): void {
    closeFd(this.#fd).then(
      () => this.#closing?.resolve(),
      (error: unknown) => this.#closing?.reject(diskError(`close ${this.path}`, error)),
    );
  }

  #writeSync(buffers: readonly Uint8Array[], offset: number): number {
    const startMs = performance.now();
    const written = writevSync(this.#fd, buffers, offset);
    const endMs = performance.now();
    if (endMs - startMs > SLOW_WRITE_MS) this.#health.throttledUntilMs = endMs + THROTTLED_MS;
    return written;
  }

  #writeInPool(buffers: readonly Uint8Array[], offset: number): Promise<number> {
    return new Promise((resolve, reject) => {
      writev(this.#fd, buffers, offset, (error, written) => (error === null ? resolve(written) : reject(error)));
    });
  }

  async #during<T>(operation: string, action: () => Promise<T>): Promise<T> {
    this.#check();
    this.#inProgress++;
    try {
      return await action();
    } catch (error) {
      throw diskError(operation, error);
    } finally {
      this.#done();
    }
  }

  #check(): void {
    assert(this.#closing === undefined, "a closed file is not used", { path: this.path });
  }

  #done(): void {
    this.#inProgress--;
    if (this.#inProgress === 0 && this.#closing !== undefined) this.#closeNow();
  }
}

/** A failed sync is final even on a full disk: delayed allocation may have lost acknowledged pages. */
function latch(health: Health, operation: string, error: unknown): AlthingError {
  const failure = diskError(operation, error, { final: true });
  health.failure ??= failure;
  return failure;
}

function failIfLatched(health: Health): void {
  if (health.failure === undefined) return;
  throw new AlthingError("DISK_FAILED", "Cannot write: the disk has returned an error before", {
    cause: health.failure,
  });
}

async function createSubdirectory(directory: string, operation: string): Promise<void> {
  const failure = await tryMakeDirectory(directory, DIRECTORY_MODE);
  if (failure !== undefined) throw diskError(operation, failure.cause ?? new Error(failure.errno));
}

async function attempt<T>(operation: string, action: Promise<T>): Promise<T> {
  try {
    return await action;
  } catch (error) {
    throw diskError(operation, error);
  }
}

/** A subdirectory may be on another file system. The move is then not atomic: a crash can leave a part of the copy. */
async function moveFile(from: string, to: string): Promise<void> {
  try {
    return await rename(from, to);
  } catch (error) {
    if (errnoOf(error) !== "EXDEV") throw error;
  }
  await copyFile(from, to);
  await using copy = await openHandle(to, "r+");
  await copy.sync();
  await syncDirectory(dirname(to));
  await unlink(from);
}

function withoutEmpty(buffers: readonly Uint8Array[]): readonly Uint8Array[] {
  return buffers.every((buffer) => buffer.length > 0) ? buffers : buffers.filter((buffer) => buffer.length > 0);
}

/** The buffers without their first `count` bytes: what is left after a short write. */
function skipBytes(buffers: readonly Uint8Array[], count: number): readonly Uint8Array[] {
  const left: Uint8Array[] = [];
  for (const buffer of buffers) {
    if (count >= buffer.length) count -= buffer.length;
    else {
      left.push(count === 0 ? buffer : buffer.subarray(count));
      count = 0;
    }
  }
  return left;
}
