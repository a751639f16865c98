/**
 * One simulated disk. It belongs to a machine and survives its processes. Each process gets its own Disk port. Its
 * operations complete as events of that process, in an order drawn from the seed.
 *
 * sim-disk/effect-at-completion. A write or read takes effect when it completes, so two concurrent ones are unordered,
 *     as in a thread pool. A sync covers what had completed when the sync began.
 * sim-disk/dead-process-io. Operations of a dead process neither take effect nor complete. But after a crash, part of
 *     an in-flight write may be in the page cache.
 * sim-disk/failed-sync-rejects. A failed sync rejects with DISK_FAILED and leaves clean pages behind
 *     (sim-disk/failed-sync-is-clean). A process that continues loses data at the next crash.
 * sim-disk/kill-points. A change is a write, a sync, a change of a file's size, or a new, renamed, removed or synced
 *     name. A process can be killed at each change, before or after it takes effect. In both cases the process never
 *     learns that it completed.
 * sim-disk/rot-spares-tail. Bit rot changes old data: unless the options say otherwise, it spares the newest data that
 *     a sync made durable below the given directory. If the last bytes of a log are corrupt and nothing after them
 *     proves that they were durable, no log can distinguish this from a torn write (wal/undecidable-tail).
 */
import { assert } from "../../base/assert.ts";
import { Deferred } from "../../base/deferred.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Prng } from "../../base/prng.ts";
import type { Disk, DiskFile, DiskLock } from "../../ports/disk.ts";
import { hashBytes, hashText } from "../rolling-hash.ts";
import type { SimProcess } from "../sim-process.ts";
import { EventKind, exponential, type World } from "../world.ts";
import { type CrashDamage, DiskImage, PAGE_BYTES } from "./disk-image.ts";
import { DiskNames, normalPath, parentOf } from "./disk-names.ts";
import { DiskSpace } from "./disk-space.ts";

export interface DiskOptions {
  readonly capacityBytes: number;
  /** The duration of a sync: this minimum, plus an exponential draw with this mean. */
  readonly syncMinMs: number;
  readonly syncMeanMs: number;
  /** The mean of an exponential draw, for reads, writes and changes of names. */
  readonly accessMeanMs: number;
  readonly damage: CrashDamage;
  /** After a crash each change of a name survives independently, not as a prefix of all changes. */
  readonly scatteredNames: boolean;
  /** Bit rot may also hit the newest synced data: see sim-disk/rot-spares-tail. */
  readonly rotsNewest: boolean;
}

export const defaultDisk: DiskOptions = {
  capacityBytes: 16 * 1024 * 1024 * 1024,
  syncMinMs: 0.1,
  syncMeanMs: 0.9,
  accessMeanMs: 0.02,
  damage: { sectorBytes: 512, lostChance: 0.45, tornChance: 0.1, garbageChance: 0.02 },
  scatteredNames: false,
  rotsNewest: false,
};

/** Where a process is killed: at the disk's next change when `changesLeft` is 1, else that many changes later. */
export interface KillPoint {
  changesLeft: number;
  readonly when: "before" | "after";
  /** Only changes in this directory count. Default: all. */
  readonly directory?: string | undefined;
  readonly kill: () => void;
}

interface PendingWrite {
  readonly process: SimProcess;
  readonly image: DiskImage;
  readonly buffers: readonly Uint8Array[];
  readonly offset: number;
}

export class SimDisk {
  readonly #world: World;
  readonly #prng: Prng;
  readonly #options: DiskOptions;
  readonly #names = new DiskNames<DiskImage>();
  readonly #space: DiskSpace;
  readonly #writes = new Set<PendingWrite>();
  readonly #locks = new Map<string, SimProcess>();
  #slowFactor = 1;
  #stalledUntilMs = 0;
  #failSyncs = 0;
  /** The number of completed syncs, and the last one of each file. */
  #syncs = 0;
  readonly #syncedAt = new WeakMap<DiskImage, number>();
  #faults = 0;
  #changes = 0;
  #killPoint: KillPoint | undefined;
  #onSyncFailed: (process: SimProcess) => void = () => undefined;

  constructor(world: World, prng: Prng, options: DiskOptions) {
    this.#world = world;
    this.#prng = prng;
    this.#options = options;
    this.#space = new DiskSpace(this.#names, options.capacityBytes);
  }

  // ── For the fault injector ──

  /** The number of errors injected into this disk so far. */
  get faultCount(): number {
    return this.#faults;
  }

  /** Called when a sync has failed and its process knows it. From then on that process must stop. */
  onSyncFailed(listener: (process: SimProcess) => void): void {
    this.#onSyncFailed = listener;
  }

  /** How many changes (sim-disk/kill-points) processes have made so far. */
  get changeCount(): number {
    return this.#changes;
  }

  /** Kills the process at one of the next changes (sim-disk/kill-points). False if a kill is planned already. */
  killAt(point: KillPoint): boolean {
    if (this.#killPoint !== undefined) return false;
    this.#killPoint = point;
    return true;
  }

  hasDirectory(directory: string): boolean {
    return this.#names.get(normalPath(directory))?.type === "directory";
  }

  /** Deletes a directory and everything in it. Called after `powerLost`, while the machine is down. */
  loseDirectory(directory: string): void {
    this.#names.lose(normalPath(directory));
  }

  /** The next `count` syncs fail. */
  failSyncs(count: number): void {
    this.#failSyncs += count;
  }

  /** Makes all operations take `factor` times as long. */
  slowDown(factor: number): void {
    this.#slowFactor = factor;
  }

  /** No sync completes before `untilMs` of virtual time. */
  stallUntil(untilMs: number): void {
    this.#stalledUntilMs = Math.max(this.#stalledUntilMs, untilMs);
  }

  /** Leaves `bytes` of free space; undefined restores the full capacity. */
  limitFree(bytes: number | undefined): void {
    this.#space.limitFree(bytes);
  }

  /** Ends slowdowns, stalls, full disks and planned errors. */
  calm(): void {
    this.#slowFactor = 1;
    this.#stalledUntilMs = 0;
    this.#failSyncs = 0;
    this.#killPoint = undefined;
    this.limitFree(undefined);
  }

  /**
   * Flips a bit of non-zero durable data, in a file whose path begins with `prefix`. Returns the location, or undefined
   * if there are no such data. If the file is cached, the flip becomes visible only after a reboot (`powerLost`).
   */
  rot(prefix: string, prng: Prng): { readonly path: string; readonly offset: number } | undefined {
    const files = [...this.#names.files()].filter(([path, file]) => path.startsWith(prefix) && file.durableLength > 0);
    if (files.length === 0) return undefined;
    const newest = this.#options.rotsNewest ? undefined : this.#newestOf(files.map(([, file]) => file));
    for (let attempt = 0; attempt < 200; attempt++) {
      const [path, file] = prng.pick(files);
      const offset = prng.below(file.durableLength);
      if (file.durableByte(offset) === 0) continue; // probably space that was never written
      if (file === newest && file.isNewest(offset)) continue; // sim-disk/rot-spares-tail
      file.flipBit(offset, prng.below(8));
      this.#faults++;
      return { path, offset };
    }
    return undefined;
  }

  /** sim-disk/rot-spares-tail: the file that was synced last with data other than the zeros of a new file. */
  #newestOf(files: readonly DiskImage[]): DiskImage | undefined {
    const at = (file: DiskImage): number => this.#syncedAt.get(file) ?? 0;
    return [...files].sort((a, b) => at(b) - at(a)).find((file) => file.newestHasData);
  }

  /** Replaces the disk with an empty one. */
  wipe(): void {
    this.#names.wipe();
    this.#space.closeAll();
    this.#writes.clear();
    this.#locks.clear();
  }

  /** The machine lost power: the page cache is gone; un-synced data are kept, lost or torn. */
  powerLost(): void {
    this.#applyPartialWrites();
    this.#names.crash(this.#prng, this.#options.scatteredNames);
    const images = new Set<DiskImage>();
    for (const [, image] of this.#names.files()) images.add(image);
    for (const image of images) image.crash(this.#prng, this.#options.damage);
    this.#closeAll();
  }

  /** The process was killed: the page cache stays, its locks and open files are gone. */
  processDied(): void {
    this.#applyPartialWrites();
    for (const [, image] of this.#names.files()) image.processDied();
    this.#closeAll();
  }

  /** Drops the page cache of a machine that is down after a clean stop, so that reads get what is on disk. */
  dropCaches(): void {
    for (const [, image] of this.#names.files()) image.dropCache();
  }

  /** The Disk port of one process. */
  port(process: SimProcess): Disk {
    return {
      open: (path, options) => this.#open(process, normalPath(path), options.create),
      list: (directory) => this.#do(process, hashText(directory), () => this.#names.list(normalPath(directory))),
      makeDirectory: (directory) =>
        this.#change(process, normalPath(directory), hashText(directory), () =>
          this.#names.makeDirectory(normalPath(directory)),
        ),
      rename: (from, to) =>
        this.#change(process, normalPath(to), hashText(from + to), () =>
          this.#rename(normalPath(from), normalPath(to)),
        ),
      remove: (path) => this.#change(process, normalPath(path), hashText(path), () => this.#remove(normalPath(path))),
      syncDirectory: (directory) => this.#syncDirectory(process, normalPath(directory)),
      lock: (path) => this.#do(process, hashText(path), () => this.#lock(process, normalPath(path))),
      freeBytes: () => this.#do(process, 0, () => this.#space.freeBytes),
    };
  }

  /** Runs `action` after an access time, as an event of the process (sim-disk/effect-at-completion). */
  #do<T>(process: SimProcess, payload: number, action: () => T): Promise<T> {
    return this.#later(process, this.#accessMs(), payload, undefined, action);
  }

  /** Like `#do`, for an action that changes the disk (sim-disk/kill-points). */
  #change<T>(process: SimProcess, path: string, payload: number, action: () => T): Promise<T> {
    return this.#later(process, this.#accessMs(), payload, path, action);
  }

  /** `changed` is the path that the action changes. */
  #later<T>(
    process: SimProcess,
    delayMs: number,
    payload: number,
    changed: string | undefined,
    action: () => T,
  ): Promise<T> {
    const result = new Deferred<T>();
    if (!process.alive) return result.promise; // sim-disk/dead-process-io
    this.#world.schedule(process, delayMs, EventKind.disk, payload, () => {
      const point = changed === undefined ? undefined : this.#countChange(changed);
      if (point?.when === "before") {
        point.kill();
        return;
      }
      let value: T;
      try {
        value = action();
      } catch (error) {
        if (point === undefined) result.reject(error);
        else point.kill();
        return;
      }
      if (point === undefined) result.resolve(value);
      else point.kill();
    });
    return result.promise;
  }

  /** The kill point, if it applies to the change that completes now. */
  #countChange(path: string): KillPoint | undefined {
    this.#changes++;
    const point = this.#killPoint;
    if (point?.directory !== undefined && !`${path}/`.startsWith(`${point.directory}/`)) return undefined;
    if (point === undefined || --point.changesLeft > 0) return undefined;
    this.#killPoint = undefined;
    return point;
  }

  #accessMs(): number {
    return 0.002 + exponential(this.#prng, this.#options.accessMeanMs) * this.#slowFactor;
  }

  #syncMs(): number {
    const draw = this.#options.syncMinMs + exponential(this.#prng, this.#options.syncMeanMs);
    return Math.max(draw * this.#slowFactor, this.#stalledUntilMs - this.#world.nowMs);
  }

  #open(process: SimProcess, path: string, create: boolean): Promise<DiskFile | undefined> {
    const open = (): DiskFile | undefined => {
      const entry = this.#names.get(path);
      assert(entry?.type !== "directory", "a directory cannot be opened as a file", { path });
      let image = entry?.file;
      if (image === undefined) {
        if (!create) return undefined;
        if (!this.#space.hasSpace(1)) throw this.#full(`create ${path}`);
        image = new DiskImage();
        this.#names.createFile(path, image);
      }
      this.#space.opened(image);
      return this.#file(process, path, image);
    };
    return create ? this.#change(process, path, hashText(path), open) : this.#do(process, hashText(path), open);
  }

  #file(process: SimProcess, path: string, image: DiskImage): DiskFile {
    let open = true;
    const check = (): void => assert(open, "a closed file cannot be used", { path });
    return {
      path,
      write: (buffers, offset) => {
        check();
        return this.#write(process, path, image, buffers, offset);
      },
      read: (target, offset) => {
        check();
        return this.#do(process, offset | 0, () => image.read(target, offset));
      },
      readNow: (target, offset) => {
        check();
        return image.read(target, offset);
      },
      sync: () => {
        check();
        return this.#sync(process, path, image);
      },
      truncate: (length) => {
        check();
        return this.#change(process, path, length | 0, () => image.truncate(length));
      },
      allocate: (length) => {
        check();
        return this.#change(process, path, length | 0, () => {
          const added = Math.ceil(length / PAGE_BYTES) - image.pages;
          if (added > 0 && !this.#space.allocate(added)) throw this.#full(`reserve ${path}`);
          image.reserve(length);
        });
      },
      length: () => {
        check();
        return this.#do(process, 0, () => image.length);
      },
      close: () => {
        if (!open) return Promise.resolve();
        open = false;
        return this.#do(process, 0, () => this.#space.closed(image));
      },
    };
  }

  #write(
    process: SimProcess,
    path: string,
    image: DiskImage,
    buffers: readonly Uint8Array[],
    offset: number,
  ): Promise<void> {
    if (!process.alive) return new Deferred<void>().promise;
    let payload = offset | 0;
    for (const buffer of buffers) payload = hashBytes(buffer, payload);
    const pending: PendingWrite = { process, image, buffers, offset };
    this.#writes.add(pending);
    return this.#change(process, path, payload, () => {
      this.#writes.delete(pending);
      let at = offset;
      for (const buffer of buffers) {
        if (!this.#space.allocate(image.pagesNeeded(at, buffer.length))) throw this.#full(`write ${path}`);
        image.write(buffer, at);
        at += buffer.length;
      }
    });
  }

  #sync(process: SimProcess, path: string, image: DiskImage): Promise<void> {
    if (!process.alive) return new Deferred<void>().promise;
    const sync = image.beginSync();
    const fails = this.#drawSyncFailure();
    if (fails) image.failSync(sync);
    return this.#later(process, this.#syncMs(), hashText(path), path, () => {
      if (fails) this.#throwSyncFailed(process, path);
      image.completeSync(sync);
      this.#syncedAt.set(image, ++this.#syncs);
    });
  }

  #syncDirectory(process: SimProcess, directory: string): Promise<void> {
    const fails = process.alive && this.#drawSyncFailure();
    return this.#later(process, this.#syncMs(), hashText(directory), directory, () => {
      if (fails) this.#throwSyncFailed(process, directory);
      this.#names.syncDirectory(directory);
    });
  }

  #throwSyncFailed(process: SimProcess, path: string): never {
    this.#onSyncFailed(process);
    throw new AlthingError("DISK_FAILED", `Cannot sync ${path}: input/output error`);
  }

  #drawSyncFailure(): boolean {
    if (this.#failSyncs === 0) return false;
    this.#failSyncs--;
    this.#faults++;
    return true;
  }

  #rename(from: string, to: string): void {
    const target = this.#names.get(to);
    this.#names.rename(from, to);
    if (target?.type === "file" && from !== to) this.#space.unlinked(target.file);
  }

  #remove(path: string): void {
    const entry = this.#names.get(path);
    if (entry === undefined) return;
    if (entry.type === "directory")
      assert(this.#names.list(path).length === 0, "only empty directories can be removed", { path });
    this.#names.remove(path);
    if (entry.type === "file") this.#space.unlinked(entry.file);
  }

  #lock(process: SimProcess, path: string): DiskLock {
    const holder = this.#locks.get(path);
    if (holder?.alive === true) throw new AlthingError("DATA_LOCKED", `Cannot lock ${path}: another process holds it`);
    if (this.#names.get(path) === undefined) {
      this.#names.makeDirectory(parentOf(path));
      this.#names.createFile(path, new DiskImage());
    }
    this.#locks.set(path, process);
    return {
      close: () =>
        this.#do(process, hashText(path), () => {
          if (this.#locks.get(path) === process) this.#locks.delete(path);
        }),
    };
  }

  /** sim-disk/dead-process-io: a write that was in flight when the process ended may be partly done. */
  #applyPartialWrites(): void {
    for (const { image, buffers, offset } of this.#writes) {
      const bytes = buffers.reduce((sum, buffer) => sum + buffer.length, 0);
      let left = this.#prng.chance(0.3) ? bytes : this.#prng.below(bytes + 1);
      let at = offset;
      for (const buffer of buffers) {
        const part = buffer.subarray(0, left);
        if (part.length === 0) break;
        if (!this.#space.hasSpace(image.pagesNeeded(at, part.length))) break;
        image.write(part, at);
        this.#space.recount();
        at += part.length;
        left -= part.length;
      }
    }
    this.#writes.clear();
  }

  #closeAll(): void {
    this.#space.closeAll();
    this.#locks.clear();
  }

  #full(what: string): AlthingError {
    this.#faults++;
    return new AlthingError("DISK_FULL", `Cannot ${what}: no space left on the disk`);
  }
}
