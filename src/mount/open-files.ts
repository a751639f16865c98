/**
 * Open files and their handles: open, read, write, fsync and close.
 * Source  RFC 8881, section 10.3.1 (data caching and OPENs).
 *
 * mount/close-to-open. `close` and `fsync` return only when the file's buffered writes are durable, or with their
 *     error. `open` asks the cluster for the current version. So an `open` sees everything that was closed before it.
 * mount/open-by-current-name. If another client has renamed a file, `open` does not reach it by its cached old name.
 *     Otherwise a write to a log that has just been rotated would truncate the rotated file.
 * mount/errors-reach-writers. After a failed write-back, `write`, `fsync` and `close` fail on every handle that was
 *     open. Only a lack of space is forgotten, once `fsync` has reported it, so that a database can roll back.
 *     Until one of them has failed, a rename of the file over another one fails too, and so does `fsync` on a
 *     handle that was opened later, as in Linux since 4.17.
 * mount/errors-outlive-handles. An unreported error is kept after the last handle is released, because the pages of a
 *     mapping arrive after `close`. It ends when it is reported, or when the file is deleted or truncated to 0.
 * mount/syncfs. `syncfs` returns when the buffered writes of all files are durable. It fails if a write-back has failed
 *     since the previous call, as in Linux since 5.8. The file's own handles still get that error.
 * mount/denied-at-open. `open` for writing fails if the user may not write the file. Writes are buffered, and many
 *     programs, such as shells, ignore the result of `close`.
 * mount/mappings-stored. Before the connection ends, the kernel writes back the dirty pages of shared mappings. If
 *     that fails, or pages keep arriving, every file that could be mapped counts as having lost writes.
 * mount/fenced. When the session is lost, buffered writes are discarded, and the handles of files that were locked or
 *     unlinked fail with EIO. No later session sends a write that was accepted under a lost lock.
 */
import { constants } from "node:fs";
import { AlthingError, hasCode } from "../base/errors.ts";
import { FILE_BYTES_MAX } from "../fs/inodes/inode-requests.ts";
import { type InodeAttributes, type InodeRef, KEEP_MAX } from "../fs/inodes/inode-service.ts";
import type { Cluster } from "./cluster.ts";
import type { KernelCache, Reply, Request } from "./fuse/channel.ts";
import { type ErrnoName, errnoOf, SyscallError } from "./fuse/errno.ts";
import { numberReply, openReply, readU64 } from "./fuse/protocol.ts";
import type { Inode, InodeCache, OpenState } from "./inode-cache.ts";
import { lengthOf, ReadAhead, ReadMemory } from "./read-ahead.ts";
import type { Statistics } from "./statistics.ts";
import { WriteBack, type WriteBackTarget, WriteMemory } from "./write-back.ts";

const WRITE_MEMORY_BYTES = 40 * 1024 * 1024;
const READ_MEMORY_BYTES = 40 * 1024 * 1024;
/** A file up to this size is fetched by `open`, in the request that validates it. */
const PRIME_BYTES = 128 * 1024;
/** In `fuse_write_in`: the bytes are pages of a mapping. */
const WRITE_FROM_CACHE = 1;
/** How long an unmount waits for programs to stop changing their mappings. */
const MAPPINGS_WAIT_MS = 3_000;
/** The most unreported errors of closed files that are kept. Older ones are only counted. */
export const CLOSED_ERRORS_MAX = 10_000;

export class OpenFile implements OpenState {
  readonly inode: Inode;
  readonly handles: Set<Handle> = new Set();
  readonly writes: WriteBack;
  /** The owners that may hold a lock, by kind and owner, each with the handle that it used last. */
  readonly lockOwners: Map<string, Handle> = new Map();
  /** It has no name, and the session keeps it. */
  isKept = false;
  /** Handles that are open, or still being released. */
  users = 0;
  /** Handles that were ever created. */
  opens = 0;
  /** The failure of a write-back that no application has been informed of. */
  unreportedError: ErrnoName | undefined;
  /** The last failed write-back. Each failure is a new object. After one, the file is not reported as complete. */
  lastFailure: { readonly errno: ErrnoName } | undefined;
  /** The ETag when it was opened or last reported to subscribers. Undefined: it is new. */
  reportedEtag: string | undefined;
  /** The kernel has written back pages of a mapping since `storeMappings` last reset this. */
  hasMappedWrites = false;
  /** The release of a handle that may end the file's draft. A write of the next `open` must not join that version. */
  closing: Promise<void> | undefined;
  readonly #changes = new Set<Promise<unknown>>();

  constructor(inode: Inode, writes: WriteBack) {
    this.inode = inode;
    this.writes = writes;
  }

  overlay(stored: InodeAttributes): InodeAttributes {
    return this.writes.overlay(stored);
  }

  drain(): Promise<void> {
    return this.writes.drain();
  }

  /** Records a change of the data that is not buffered. It continues even if its process is killed (fuse/killable). */
  track<T>(change: Promise<T>): Promise<T> {
    this.#changes.add(change);
    return change.finally(() => this.#changes.delete(change));
  }

  /** As `drain`, and first waits for the tracked changes. */
  async settle(): Promise<void> {
    if (this.#changes.size > 0) await Promise.allSettled(this.#changes);
    await this.drain();
  }
}

export interface Handle {
  readonly id: number;
  readonly file: OpenFile;
  readonly isWritable: boolean;
  /** A writable shared mapping needs O_RDWR. */
  readonly isMappable: boolean;
  readonly reads: ReadAhead;
  /** mount/errors-reach-writers */
  writeError: ErrnoName | undefined;
  /** mount/fenced */
  isFenced: boolean;
}

export interface OpenFilesOptions {
  readonly cluster: Cluster;
  readonly cache: InodeCache;
  readonly kernel: KernelCache;
  readonly statistics: Statistics;
  readonly warn: (message: string, cause?: unknown) => void;
}

export class OpenFiles {
  readonly writeMemory: WriteMemory = new WriteMemory(WRITE_MEMORY_BYTES);
  readonly readMemory: ReadMemory = new ReadMemory(READ_MEMORY_BYTES);
  readonly #options: OpenFilesOptions;
  readonly #cache: InodeCache;
  readonly #files = new Map<Inode, OpenFile>();
  readonly #handles = new Map<number, Handle>();
  /** The unreported errors of closed files, oldest first. By inode number, because the kernel may forget an inode. */
  readonly #closedErrors = new Map<string, ErrnoName>();
  #evictedErrors = 0;
  /** mount/syncfs: the last failed write-back of any file, and the last one that `syncAll` has reported. */
  readonly #failures: Record<"last" | "reported", OpenFile["lastFailure"]> = { last: undefined, reported: undefined };
  #lastHandle = 0;

  constructor(options: OpenFilesOptions) {
    this.#options = options;
    this.#cache = options.cache;
    options.cluster.onSessionLost = () => this.#fence();
  }

  get handleCount(): number {
    return this.#handles.size;
  }

  /** The number of files with a failed write-back that no application has been informed of. */
  get unreportedFiles(): number {
    const open = [...this.#files.values()].filter((file) => file.unreportedError !== undefined);
    return open.length + this.#closedErrors.size + this.#evictedErrors;
  }

  unreportedErrorOf(inode: Inode): ErrnoName | undefined {
    return this.#files.get(inode)?.unreportedError ?? this.#closedErrors.get(inode.attributes.inode);
  }

  /** The file's contents are gone, so its lost writes no longer matter. Handles keep their own errors. */
  clearUnreportedError(inode: Inode): void {
    this.#closedErrors.delete(inode.attributes.inode);
    const file = this.#files.get(inode);
    if (file !== undefined) file.unreportedError = undefined;
  }

  fileOf(inode: Inode): OpenFile | undefined {
    return this.#files.get(inode);
  }

  /** The open files that have a name, as many as a request may list. `first` is among them if it is open. */
  namedInodes(first: Inode | undefined): readonly Inode[] {
    const inodes = first?.open === undefined ? [] : [first];
    for (const { inode, isKept } of this.#files.values()) {
      if (inodes.length === KEEP_MAX) break;
      if (inode !== first && !isKept && !inode.isDeleted) inodes.push(inode);
    }
    return inodes;
  }

  /** The handle that a request names at offset `at` of its body. */
  handleOf({ body }: Request, at = 0): Handle {
    const handle = this.#handles.get(readU64(body, at));
    if (handle === undefined) throw new SyscallError("EBADF");
    return handle;
  }

  /** ESTALE makes the kernel look the name up again, and so find the file that has replaced this one. */
  async open(request: Request): Promise<Reply> {
    const inode = this.#cache.get(request.nodeId);
    const closing = this.#files.get(inode)?.closing;
    if (closing !== undefined) await closing;
    if (inode.removal !== undefined) await inode.removal;
    // If it has another name after all, a lookup creates a second inode, which would not share the buffered writes.
    if (inode.isDeleted) throw new SyscallError("ESTALE");
    const isFirst = !this.#files.has(inode);
    const handle = this.createHandle(inode, request.body.readUInt32LE(0));
    if (isFirst) handle.file.reportedEtag = inode.attributes.etag;
    request.undo = () => void this.close(handle);
    try {
      await handle.file.drain();
      await this.#validate(handle); // mount/close-to-open
      checkNotMoved(inode, request.pid);
      // A handle that was opened meanwhile may have changed the file already.
      if (isFirst && handle.file.opens === 1) handle.file.reportedEtag = inode.attributes.etag;
      await inode.invalidation;
    } catch (error) {
      request.undo();
      throw error;
    }
    const keepsCache = !inode.hasStalePages;
    if (!keepsCache) this.#options.kernel.invalidateAttributes(inode.id);
    inode.hasStalePages = false;
    return [openReply(handle.id, { keepsCache })];
  }

  createHandle(inode: Inode, flags: number): Handle {
    let file = this.#files.get(inode);
    if (file === undefined) {
      file = new OpenFile(inode, new WriteBack(inode, this.#cache, this.writeMemory, this.#targetOf(inode)));
      file.unreportedError = this.#closedErrors.get(inode.attributes.inode);
      this.#closedErrors.delete(inode.attributes.inode);
      this.#files.set(inode, file);
      inode.open = file;
    }
    const handle: Handle = {
      id: ++this.#lastHandle,
      file,
      isWritable: (flags & (constants.O_WRONLY | constants.O_RDWR)) !== 0,
      isMappable: (flags & constants.O_RDWR) !== 0,
      reads: new ReadAhead(inode, this.readMemory, (from, to) => this.#fetch(inode, from, to)),
      writeError: undefined,
      isFenced: false,
    };
    file.users++;
    file.opens++;
    file.handles.add(handle);
    this.#handles.set(handle.id, handle);
    return handle;
  }

  async read(request: Request): Promise<Reply> {
    const { file, reads } = usable(this.handleOf(request));
    const from = readU64(request.body, 8);
    const to = Math.min(from + request.body.readUInt32LE(16), FILE_BYTES_MAX);
    if (from >= to) return [];
    if (file.writes.affects(from, Math.min(to, file.inode.current.size))) await file.drain();
    if (!file.writes.isDirty) return await reads.read(from, to);
    // A short reply would make the kernel shrink the file, so a hole before buffered bytes is filled in.
    const chunks = await this.#fetch(file.inode, from, to);
    const missing = Math.min(to, file.inode.current.size) - from - lengthOf(chunks);
    return missing > 0 ? [...chunks, Buffer.alloc(missing)] : chunks;
  }

  write(request: Request): Reply | Promise<Reply> {
    const { body } = request;
    const handle = this.handleOf(request);
    const offset = readU64(body, 8);
    const bytes = body.subarray(40, 40 + body.readUInt32LE(16));
    const isMapped = (body.readUInt32LE(20) & WRITE_FROM_CACHE) !== 0;
    const appends = !isMapped && (body.readUInt32LE(32) & constants.O_APPEND) !== 0;
    if (offset + bytes.length > FILE_BYTES_MAX) throw new SyscallError("EFBIG");
    // The kernel sends no fsync after an asynchronous direct write. O_SYNC includes this bit.
    const syncs = !isMapped && (body.readUInt32LE(32) & constants.O_DSYNC) !== 0;
    const accept = (data: Uint8Array): Reply | Promise<Reply> => {
      if (isMapped) admitPages(handle);
      else throwWriteError(handle);
      const { inode, writes } = handle.file;
      // The kernel has put the bytes into its cache at an outdated end of the file.
      if (appends && offset !== inode.current.size) this.#cache.dropData(inode);
      writes.write(appends ? "end" : offset, data);
      const reply = [numberReply(data.length)];
      return syncs ? sync(handle).then(() => reply) : reply;
    };
    if (!this.writeMemory.isFull) return accept(bytes);
    const acceptLater = async (copy: Uint8Array): Promise<Reply> => {
      while (this.writeMemory.isFull) await this.writeMemory.relieve();
      return await accept(copy);
    };
    return handle.file.track(acceptLater(Buffer.from(bytes)));
  }

  /** mount/close-to-open */
  async fsync(request: Request): Promise<Reply> {
    await sync(this.handleOf(request));
    return [];
  }

  /** Ends a handle. `unlock` runs once its writes are stored. */
  async close(handle: Handle, unlock?: () => Promise<void>): Promise<void> {
    const { file } = handle;
    file.handles.delete(handle);
    this.#handles.delete(handle.id);
    handle.reads.clear();
    const closing = this.#finish(handle, unlock);
    if (handle.isWritable && file.inode.attributes.isWatched === true) file.closing = closing.catch(() => undefined);
    await closing;
    if (--file.users > 0) return;
    this.#files.delete(file.inode);
    this.#retainError(file);
    file.inode.open = file.inode.xattrs = undefined;
    if (file.isKept) await this.#release(file.inode);
  }

  async #finish({ file, isWritable }: Handle, unlock: (() => Promise<void>) | undefined): Promise<void> {
    if (isWritable) await file.settle(); // pages of a mapping arrive after `close`
    await unlock?.();
    if (isWritable && file.inode.attributes.isWatched === true) await this.#reportClose(file);
  }

  /** Takes note of an inode that has lost its last name while it was open. */
  async keep(inode: Inode, kept: InodeRef): Promise<void> {
    inode.path = kept.path;
    const file = this.#files.get(inode);
    if (file === undefined) await this.#release(inode);
    else file.isKept = true;
  }

  async drainAll(): Promise<void> {
    await Promise.all([...this.#files.values()].map((file) => file.drain()));
  }

  /** mount/syncfs */
  async syncAll(): Promise<void> {
    const { reported } = this.#failures;
    await Promise.all([...this.#files.values()].map((file) => file.settle()));
    const { last } = this.#failures;
    this.#failures.reported = last;
    if (last !== undefined && last !== reported) throw new SyscallError(last.errno);
  }

  /**
   * `syncfs` returns whether it has succeeded. It is repeated until no pages arrive for any file, because the kernel
   * sends a limited number at once, and those of one file wait behind those of another (mount/mappings-stored).
   */
  async storeMappings(syncfs: () => Promise<boolean>): Promise<void> {
    const files = [...this.#files.values()].filter(({ handles }) => [...handles].some(({ isMappable }) => isMappable));
    let untilMs: number | undefined;
    while (files.length > 0 && performance.now() < (untilMs ?? Number.POSITIVE_INFINITY)) {
      for (const file of files) file.hasMappedWrites = false;
      if (!(await syncfs())) break;
      await Promise.all(files.map((file) => file.settle()));
      if (!files.some((file) => file.hasMappedWrites)) return;
      untilMs ??= performance.now() + MAPPINGS_WAIT_MS;
    }
    for (const file of files) file.unreportedError ??= "EIO";
  }

  async #validate({ file: { inode }, isWritable, reads }: Handle): Promise<void> {
    // After a first read, the kernel probably has the pages.
    const primes = !isWritable && !inode.wasRead && inode.attributes.size > 0 && inode.attributes.size <= PRIME_BYTES;
    if (!primes) return await this.#cache.refresh(inode, { forWriting: isWritable }); // mount/denied-at-open
    const startedMs = performance.now();
    const read = await this.#cache.withRef(inode, (file) => this.#options.cluster.read(file, 0, PRIME_BYTES));
    this.#cache.revalidate(inode, read, startedMs);
    inode.wasRead = true;
    if (inode.attributes === read.attributes && inode.current === read.attributes) reads.prime(read.chunks);
  }

  async #fetch(inode: Inode, from: number, to: number): Promise<readonly Uint8Array[]> {
    const startedMs = performance.now();
    const read = await this.#cache.withRef(inode, (file) => this.#options.cluster.read(file, from, to));
    this.#cache.observe(inode, read, startedMs);
    return read.chunks;
  }

  #targetOf(inode: Inode): WriteBackTarget {
    const { cluster, statistics, warn } = this.#options;
    return {
      store: (write, bytes, isDiscarded) =>
        this.#cache.withRef(inode, async (file) => {
          const session = await cluster.session("write");
          if (isDiscarded()) throw new SyscallError("EIO"); // mount/fenced
          const written = await session.write({ ...write, file }, bytes);
          statistics.writtenBytes += bytes.length;
          return written;
        }),
      onFailure: (error) => {
        statistics.failedWriteBacks++;
        warn(`Cannot store the writes to ${inode.path} since its last fsync`, error);
        this.#failures.last = { errno: errnoOf(error) };
        const file = this.#files.get(inode);
        if (file === undefined) return;
        file.unreportedError = errnoOf(error);
        file.lastFailure = { errno: errnoOf(error) };
        for (const handle of file.handles) handle.writeError ??= errnoOf(error);
      },
    };
  }

  /** mount/errors-outlive-handles */
  #retainError({ inode, isKept, unreportedError }: OpenFile): void {
    if (unreportedError === undefined || isKept || inode.attributes.links === 0) return;
    this.#closedErrors.set(inode.attributes.inode, unreportedError);
    for (const oldest of this.#closedErrors.keys()) {
      if (this.#closedErrors.size <= CLOSED_ERRORS_MAX) break;
      this.#closedErrors.delete(oldest);
      this.#evictedErrors++;
    }
  }

  /** Reports that the last writer has closed a changed file, which ends its draft and notifies subscribers. */
  async #reportClose(file: OpenFile): Promise<void> {
    const { inode, handles } = file;
    const isChanged = file.reportedEtag !== inode.attributes.etag;
    const hasLostWrites = file.lastFailure !== undefined;
    if (!isChanged || file.isKept || hasLostWrites || [...handles].some(({ isWritable }) => isWritable)) return;
    file.reportedEtag = inode.attributes.etag;
    const { cluster, warn } = this.#options;
    await this.#cache
      .withRef(inode, (ref) => cluster.change("setattr", { file: ref, isClosing: true }))
      .catch((error: unknown) => {
        if (!hasCode(error, "NOT_FOUND")) warn(`Cannot report that ${inode.path} was closed`, error);
      });
  }

  async #release(inode: Inode): Promise<void> {
    inode.isDeleted = true;
    inode.attributes = { ...inode.attributes, links: 0 };
    await this.#options.cluster.change("release", { file: inode.ref }).catch((error: unknown) => {
      this.#options.warn("Cannot free an unlinked file before the end of the session", error);
    });
  }

  /** mount/fenced */
  #fence(): void {
    this.#options.statistics.lostSessions++;
    this.#options.warn("The session has expired. Files that were locked or had unsynced writes must be opened again");
    const error = new AlthingError("SESSION_EXPIRED", "the session has expired");
    for (const file of this.#files.values()) {
      if (file.writes.isDirty) file.writes.fail(error);
      if (file.lockOwners.size === 0 && !file.isKept) continue;
      for (const handle of file.handles) handle.isFenced = true;
      file.lockOwners.clear();
      file.isKept = false;
      this.#cache.dropData(file.inode);
    }
  }
}

/** mount/open-by-current-name */
function checkNotMoved(inode: Inode, pid: number): void {
  const isRepeated = inode.reopeners?.delete(pid) === true;
  if (isRepeated || !inode.hasMoved || inode.attributes.links === 0) return;
  (inode.reopeners ??= new Set()).add(pid);
  throw new SyscallError("ESTALE");
}

/** The error of a write of mapped pages reaches only the kernel, which discards them. So it stays unreported. */
function admitPages({ file, isFenced, writeError }: Handle): void {
  file.hasMappedWrites = true;
  const error = isFenced ? "EIO" : writeError;
  if (error === undefined) return;
  file.unreportedError = error;
  throw new SyscallError(error);
}

/**
 * Stores the buffered writes, and returns the error that the caller must report. A concurrent `sync` may clear the
 * handle's error first: if two O_DSYNC writes are in flight and the first one fails, the second one is discarded.
 */
export async function drainWrites({ file, writeError }: Handle): Promise<ErrnoName | undefined> {
  const { lastFailure } = file;
  await file.drain();
  return writeError ?? (file.lastFailure === lastFailure ? undefined : file.lastFailure?.errno);
}

async function sync(handle: Handle): Promise<void> {
  const error = await drainWrites(handle);
  try {
    throwWriteError(handle, error ?? handle.file.unreportedError);
  } finally {
    if (handle.writeError === "ENOSPC" || handle.writeError === "EDQUOT") handle.writeError = undefined;
  }
}

export function usable(handle: Handle): Handle {
  if (handle.isFenced) throw new SyscallError("EIO");
  return handle;
}

/** Throws the handle's error, or else `otherError`. */
export function throwWriteError(handle: Handle, otherError?: ErrnoName): void {
  const writeError = handle.isFenced ? "EIO" : (handle.writeError ?? otherError);
  if (writeError === undefined) return;
  handle.file.unreportedError = undefined;
  throw new SyscallError(writeError);
}
