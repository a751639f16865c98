/**
 * `flock` and POSIX record locks, which the cluster grants to the mount's session.
 * Source  RFC 8881, section 10.3.2 (data caching and file locking); fcntl(2); flock(2).
 *
 * mount/lock-coherence. A file's buffered writes are stored before any of its locks is released or converted, and its
 *     caches are validated after a lock is acquired. So a holder sees what all earlier holders wrote.
 * mount/locks-end-with-owner. A process's POSIX locks are released when it closes any descriptor of the file. The locks
 *     of a handle (`flock`, and open file description locks) are released with the handle.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { hasCode } from "../base/errors.ts";
import type { FileLock } from "../fs/inodes/inode-service.ts";
import type { Cluster } from "./cluster.ts";
import type { Reply, Request } from "./fuse/channel.ts";
import { errnoOf, SyscallError } from "./fuse/errno.ts";
import { lockReply, readLock, readLockOwner } from "./fuse/protocol.ts";
import type { InodeCache } from "./inode-cache.ts";
import { drainWrites, type Handle, type OpenFile, type OpenFiles, throwWriteError, usable } from "./open-files.ts";

type LockRange = Omit<FileLock, "type" | "pid">;

const UNLOCK_RETRY_MS = 1_000;

const keyOf = ({ kind, owner }: Pick<FileLock, "kind" | "owner">): string => `${kind} ${owner}`;

export class FileLocks {
  readonly #cluster: Cluster;
  readonly #cache: InodeCache;
  readonly #files: OpenFiles;
  /** `close` returns before its handle is released, so the next local request for a lock waits for that. */
  readonly #releasing = new WeakMap<OpenFile, Promise<unknown>>();

  constructor(cluster: Cluster, cache: InodeCache, files: OpenFiles) {
    this.#cluster = cluster;
    this.#cache = cache;
    this.#files = files;
  }

  async test(request: Request): Promise<Reply> {
    const { file } = usable(this.#files.handleOf(request));
    const { type, ...lock } = readLock(request.body);
    if (type === "unlock") throw new SyscallError("EINVAL");
    await this.#releasing.get(file);
    const session = await this.#cluster.session("test-lock");
    return [lockReply(await session.testLock(file.inode.ref, { ...lock, type }))];
  }

  async set(request: Request, { wait }: { readonly wait: boolean }): Promise<Reply> {
    const handle = this.#files.handleOf(request);
    const { type, pid, ...range } = readLock(request.body);
    if (type === "unlock") {
      await this.#unlock(usable(handle).file, range);
      return [];
    }
    const interrupt = new AbortController();
    request.onInterrupt = () => interrupt.abort();
    const undo = (): Promise<void> => this.#unlockAll(handle.file, range);
    request.undo = () => void undo(); // the process was killed
    const isConversion = handle.file.lockOwners.has(keyOf(range));
    try {
      await this.#acquire(handle, { ...range, type, pid }, wait ? interrupt.signal : undefined);
    } catch (error) {
      // After a timeout the lock may be held, even if a signal has arrived meanwhile.
      if (errnoOf(error) === "EIO" && !hasCode(error, "ABORTED") && !isConversion && !handle.isFenced) {
        handle.file.lockOwners.set(keyOf(range), handle);
        void undo();
      }
      throw wait && interrupt.signal.aborted ? new SyscallError("EINTR") : error;
    }
    try {
      await this.#validate(handle.file);
    } catch (error) {
      if (!isConversion) void undo();
      throw error;
    }
    usable(handle);
    return [];
  }

  /** Each `close` of a descriptor. mount/close-to-open */
  async flush(request: Request): Promise<Reply> {
    const handle = this.#files.handleOf(request);
    const error = handle.isWritable ? await drainWrites(handle) : undefined;
    await this.#unlockAll(handle.file, { kind: "posix", owner: readLockOwner(request.body, 16) });
    if (handle.isWritable) throwWriteError(handle, error);
    return [];
  }

  /** The last reference to a handle is gone. */
  async release(request: Request): Promise<Reply> {
    const handle = this.#files.handleOf(request);
    const { file } = handle;
    const unlocks = [...file.lockOwners].flatMap(([key, holder]) => {
      const [kind, owner = ""] = key.split(" ");
      return holder === handle ? [this.#unlockAll(file, { kind: kind === "flock" ? kind : "posix", owner })] : [];
    });
    await this.#files.close(handle, async () => {
      await Promise.all(unlocks);
    });
    return [];
  }

  /** Waits for the lock if there is a signal. */
  async #acquire(handle: Handle, lock: FileLock, signal: AbortSignal | undefined): Promise<void> {
    const { file } = usable(handle);
    await this.#releasing.get(file);
    await file.settle(); // mount/lock-coherence: this may convert a write lock
    const session = await this.#cluster.session("lock");
    usable(handle);
    // Two holders of a shared `flock` that both wait for the exclusive one would deadlock. Linux unlocks first too.
    const yields = signal !== undefined && lock.kind === "flock" && file.lockOwners.has(keyOf(lock));
    const wait = signal === undefined ? {} : { wait: true, signal };
    let conflict = await session.lock(file.inode.ref, lock, yields ? {} : wait);
    if (conflict !== undefined && yields) {
      await this.#unlock(file, { kind: lock.kind, owner: lock.owner, from: 0 });
      conflict = await session.lock(file.inode.ref, lock, wait);
    }
    if (conflict !== undefined) throw new SyscallError("EAGAIN");
    if (session.lost.aborted) throw new SyscallError("EIO");
    file.lockOwners.set(keyOf(lock), handle);
  }

  /** mount/lock-coherence */
  async #validate(file: OpenFile): Promise<void> {
    const { inode } = file;
    await file.drain();
    await this.#cache.refresh(inode);
    if (inode.hasStalePages) this.#cache.dropData(inode);
    await inode.invalidation;
  }

  async #unlock(file: OpenFile, lock: LockRange): Promise<void> {
    const key = keyOf(lock);
    if (!file.lockOwners.has(key)) return;
    await file.settle(); // mount/lock-coherence
    await this.#cluster.change("unlock", { file: file.inode.ref, lock });
    if (lock.from === 0 && lock.to === undefined) file.lockOwners.delete(key);
  }

  /**
   * No application can repeat this unlock, so while the cluster is unavailable it is repeated in the background, until
   * the session is lost (mount/locks-end-with-owner).
   */
  #unlockAll(file: OpenFile, { kind, owner }: Pick<FileLock, "kind" | "owner">): Promise<void> {
    if (!file.lockOwners.has(keyOf({ kind, owner }))) return Promise.resolve();
    const attempt = (): Promise<boolean> =>
      this.#unlock(file, { kind, owner, from: 0 }).then(
        () => true,
        (error: unknown) => errnoOf(error) !== "EIO",
      );
    const first = attempt();
    const repeated = (async () => {
      for (let isDone = await first; !isDone; isDone = await attempt()) {
        await sleep(UNLOCK_RETRY_MS, undefined, { ref: false });
        if (!this.#cluster.hasSession) return;
      }
    })();
    this.#releasing.set(
      file,
      Promise.all([this.#releasing.get(file), repeated]).then(() => undefined),
    );
    return first.then(() => undefined);
  }
}
