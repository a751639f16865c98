/**
 * Isolates the node from one disk that may hang or lose files.
 *
 * disk-guard/no-endless-wait. An operation that is still running after `stallTicks` ticks fails the disk. From then on
 *     every operation fails immediately, including those in flight. Ticks are counted and not time, so that a paused
 *     process does not fail all its disks.
 * disk-guard/bounded-threads. A system call that hangs occupies a thread of the pool forever. So one disk uses at most
 *     a quarter of the threads, all working disks together half of them, and none writes on the node's own thread.
 *     Together with the calls that failed disks have left, they use at most seven eighths. If these all hang, the
 *     other guarded disks stall too, but the log still has threads.
 * disk-guard/missing-segment. A segment that the store has not removed must exist. Otherwise the disk has failed: it
 *     was unmounted, or its files were deleted.
 */
import { AlthingError } from "../../../base/errors.ts";
import { Semaphore } from "../../../base/semaphore.ts";
import type { Disk, DiskFile, DiskLock } from "../../../ports/disk.ts";
import { isSegment } from "../../../storage/blobs/blob-files.ts";

export interface DiskGuardOptions {
  /** `Disk.operationsMax` of the process. */
  readonly operationsMax: number;
  /** disk-guard/bounded-threads: shared by all guards. */
  readonly threads: Semaphore;
  /** The same, but held until the system call returns, even if its disk has failed. */
  readonly systemCalls: Semaphore;
  readonly stallTicks: number;
  /** Called if the guard itself finds that the disk has failed. */
  readonly failed: (failure: AlthingError) => void;
}

interface Operation {
  readonly startTick: number;
  readonly reject: (failure: AlthingError) => void;
}

/** An operation that has seen two ticks has lasted for at least one whole interval. */
const SLOW_TICKS = 2;
/** A read can overlap the removal of its segment, but not that of many later ones. */
const REMOVED_MAX = 64;

export class DiskGuard {
  readonly #options: DiskGuardOptions;
  readonly #threads: Semaphore;
  /** Oldest first. */
  readonly #running = new Set<Operation>();
  readonly #files = new Set<DiskFile>();
  readonly #locks: DiskLock[] = [];
  #removed: readonly string[] = [];
  #ticks = 0;
  #failure: AlthingError | undefined;
  #releasing: Promise<void> = Promise.resolve();

  constructor(options: DiskGuardOptions) {
    this.#options = options;
    this.#threads = new Semaphore(Math.max(1, Math.floor(options.operationsMax / 4)));
  }

  get isSlow(): boolean {
    return this.#oldestTicks >= SLOW_TICKS;
  }

  /** Also after `end`: a system call has not returned yet. */
  get isBusy(): boolean {
    return this.#running.size > 0;
  }

  /** disk-guard/no-endless-wait */
  tick(): void {
    this.#ticks++;
    if (this.#oldestTicks > this.#options.stallTicks) this.#fail("it has stalled");
  }

  /**
   * Fails all operations from now on, and closes the files and locks, so that the disk can be unmounted. If a system
   * call is running, that happens when it returns, and the result does not wait for it.
   */
  end(failure: AlthingError): Promise<void> {
    if (this.#failure !== undefined) return this.#releasing;
    // Without its errno, or the store would take EIO for a bad sector.
    this.#failure = new AlthingError("DISK_FAILED", failure.message, { cause: failure });
    for (const { reject } of this.#running) reject(this.#failure);
    this.#releaseIfEnded();
    return this.#releasing;
  }

  async run<T>(work: () => Promise<T>): Promise<T> {
    const shared = this.#options.threads;
    await this.#threads.acquire(); // disk-guard/bounded-threads
    await shared.acquire();
    try {
      if (this.#failure !== undefined) throw this.#failure;
      return await new Promise<T>((resolve, reject) => {
        const result = this.#options.systemCalls.run(() => (this.#failure ? Promise.reject(this.#failure) : work()));
        const operation = { startTick: this.#ticks, reject };
        this.#running.add(operation);
        const finish = (): void => {
          this.#running.delete(operation);
          this.#releaseIfEnded();
        };
        void result.then(finish, finish);
        result.then(resolve, reject);
      });
    } finally {
      shared.release();
      this.#threads.release();
    }
  }

  /** The port through which the disk is used. Its locks are held until `end`. */
  wrap(disk: Disk): Disk {
    return {
      open: (path, options) =>
        this.run(async () => {
          const file = await disk.open(path, options);
          if (file !== undefined) return this.#file(file);
          // disk-guard/missing-segment
          if (isSegment(path) && !this.#removed.includes(path)) this.#fail(`${path} has disappeared`);
          return undefined;
        }),
      list: (directory) => this.run(() => disk.list(directory)),
      makeDirectory: (directory) => this.run(() => disk.makeDirectory(directory)),
      rename: (from, to) => this.run(() => disk.rename(from, to)),
      remove: (path) => {
        if (isSegment(path)) this.#removed = [path, ...this.#removed].slice(0, REMOVED_MAX);
        return this.run(() => disk.remove(path));
      },
      syncDirectory: (directory) => this.run(() => disk.syncDirectory(directory)),
      lock: (path) =>
        this.run(async () => {
          const lock = await disk.lock(path);
          this.#locks.push(lock);
          return lock;
        }),
      freeBytes: () => this.run(() => disk.freeBytes()),
    };
  }

  #file(file: DiskFile): DiskFile {
    this.#files.add(file);
    return {
      path: file.path,
      write: (buffers, offset, options) =>
        this.run(() => file.write(buffers, offset, { ...options, isBackground: true })),
      read: (target, offset) => this.run(() => file.read(target, offset)),
      readNow: (target, offset) => file.readNow(target, offset),
      sync: () => this.run(() => file.sync()),
      truncate: (length) => this.run(() => file.truncate(length)),
      allocate: (length) => this.run(() => file.allocate(length)),
      trim: () => this.run(async () => await file.trim?.()),
      length: () => this.run(() => file.length()),
      close: () =>
        this.run(() => {
          this.#files.delete(file);
          return file.close();
        }),
    };
  }

  get #oldestTicks(): number {
    const [oldest] = this.#running;
    return oldest === undefined ? 0 : this.#ticks - oldest.startTick;
  }

  #fail(why: string): void {
    if (this.#failure !== undefined) return;
    const failure = new AlthingError("DISK_FAILED", `Cannot use the disk: ${why}`);
    this.#options.failed(failure);
    void this.end(failure);
  }

  #releaseIfEnded(): void {
    if (this.#failure === undefined || this.isBusy) return;
    const files = [...this.#files];
    const locks = this.#locks.splice(0);
    this.#files.clear();
    // Errors are expected here: the disk has failed.
    this.#releasing = Promise.allSettled(files.map((file) => file.close())).then(async () => {
      await Promise.allSettled(locks.map((lock) => lock.close()));
    });
  }
}
