/**
 * A test disk that simulates the effects of crashes. It keeps every file and directory entry twice: in the page cache
 * and on the disk surface (the platter). Pure and deterministic: all randomness comes from the given generator.
 *
 * crash-disk/only-sync-persists. Only `sync` persists a file's content and length, and only `syncDirectory` persists
 *     directory entries.
 * crash-disk/crash-per-sector. After a crash, a prefix of the unsynced directory changes is on the platter. Each
 *     unsynced 512-byte sector is decided separately: kept, lost, torn between old and new, or garbage in the changed
 *     bytes.
 * crash-disk/failed-sync-is-clean. After a failed sync the cache counts as clean, and the platter does not have the
 *     data.
 */
import { assert } from "../../../base/assert.ts";
import { AlthingError } from "../../../base/errors.ts";
import type { Prng } from "../../../base/prng.ts";
import type { Disk, DiskFile } from "../../../ports/disk.ts";

const SECTOR = 512;

interface Content {
  bytes: Uint8Array;
  length: number;
}

class Inode {
  readonly cache: Content = { bytes: new Uint8Array(SECTOR), length: 0 };
  readonly platter: Content = { bytes: new Uint8Array(SECTOR), length: 0 };
  readonly dirty = new Set<number>();
  /** The allocated or written part of the file. The rest of a file that was only extended is sparse. */
  space = 0;

  write(bytes: Uint8Array, offset: number): void {
    this.space = Math.max(this.space, offset + bytes.length);
    grow(this.cache, offset + bytes.length);
    this.cache.bytes.set(bytes, offset);
    for (let at = Math.floor(offset / SECTOR); at * SECTOR < offset + bytes.length; at++) this.dirty.add(at);
  }

  sync(): void {
    grow(this.platter, this.cache.length);
    for (const sector of this.dirty) {
      if (sector * SECTOR < this.cache.length) copySector(this.cache, this.platter, sector);
    }
    this.dirty.clear();
    this.platter.length = this.cache.length;
    this.platter.bytes.fill(0, this.platter.length); // the truncated part
  }

  truncate(length: number): void {
    for (let at = Math.floor(length / SECTOR); at * SECTOR < this.cache.length; at++) this.dirty.add(at);
    if (length < this.cache.length) {
      this.cache.bytes.fill(0, length);
      this.space = Math.min(this.space, length);
    }
    grow(this.cache, length);
    this.cache.length = length;
  }

  crash(prng: Prng): void {
    const { cache, platter } = this;
    const lengths = [cache.length, platter.length];
    const size = Math.max(...lengths);
    grow(platter, size);
    grow(cache, size);
    const changed = [...this.dirty].filter((sector) => sector * SECTOR < size).sort((a, b) => a - b);
    for (const sector of changed) mixSector(prng, cache.bytes, platter.bytes, sector);
    platter.length = prng.pick(lengths);
    platter.bytes.fill(0, platter.length);
    this.reload();
  }

  /** After a power failure nothing is left of the cache. */
  reload(): void {
    this.cache.bytes = this.platter.bytes.slice();
    this.cache.length = this.platter.length;
    this.dirty.clear();
  }
}

function grow(content: Content, length: number): void {
  if (length > content.bytes.length) {
    const bytes = new Uint8Array(Math.max(Math.ceil(length / SECTOR) * SECTOR, content.bytes.length * 2));
    bytes.set(content.bytes);
    content.bytes = bytes;
  }
  content.length = Math.max(content.length, length);
}

function copySector(from: Content, to: Content, sector: number): void {
  to.bytes.set(from.bytes.subarray(sector * SECTOR, Math.min((sector + 1) * SECTOR, from.length)), sector * SECTOR);
}

function mixSector(prng: Prng, written: Uint8Array, onto: Uint8Array, sector: number): void {
  const from = sector * SECTOR;
  const to = from + SECTOR;
  const fate = prng.below(10);
  if (fate < 4) return; // lost
  if (fate < 8) {
    onto.set(written.subarray(from, to), from);
    return;
  }
  let first = from;
  while (first < to && written[first] === onto[first]) first++;
  let end = to;
  while (end > first && written[end - 1] === onto[end - 1]) end--;
  if (first === end) return;
  if (fate === 8) {
    const cut = prng.between(first, end);
    onto.set(written.subarray(first, cut), first);
    return;
  }
  for (let i = first; i < end; i++) onto[i] = prng.below(256);
}

export type DiskOperation =
  "open" | "write" | "sync" | "truncate" | "allocate" | "rename" | "remove" | "syncDirectory" | "read";

type Step = <T>(operation: DiskOperation, path: string, work: () => T) => Promise<T>;

export class CrashDisk {
  #names = new Map<string, Inode>();
  #durableNames = new Map<string, Inode>();
  #changes: { readonly directory: string; readonly apply: (names: Map<string, Inode>) => void }[] = [];
  #power: { operationsLeft: number } | undefined;
  #dead = false;
  #epoch = 0;

  capacityBytes: number = Number.POSITIVE_INFINITY;
  /** Called before each operation. It may throw or wait, so that a test can cause faults and delays. */
  before: (operation: DiskOperation, path: string) => Promise<void> | void = () => undefined;
  /** The disk cannot read the sector with this byte. */
  badByte: { readonly path: string; readonly offset: number } | undefined;
  /** Counts of finished operations. */
  readonly counts: Map<DiskOperation, number> = new Map();

  get isDead(): boolean {
    return this.#dead;
  }

  get usedBytes(): number {
    let sum = 0;
    for (const inode of this.#names.values()) sum += inode.space;
    return sum;
  }

  /**
   * After this many more operations the power fails and no call returns. The last operation may have been half done.
   */
  losePowerAfter(operations: number): void {
    this.#power = { operationsLeft: operations };
  }

  /** Applies crash-disk/crash-per-sector to everything that was not synced. The disk then works again. */
  crash(prng: Prng): void {
    const persisted = prng.between(0, this.#changes.length);
    for (const { apply } of this.#changes.slice(0, persisted)) apply(this.#durableNames);
    this.#names = new Map(this.#durableNames);
    this.#changes = [];
    for (const inode of new Set(this.#names.values())) inode.crash(prng);
    this.#wake();
  }

  /** Simulates killing the process while the machine keeps running: the page cache survives. */
  killProcess(): void {
    this.#wake();
  }

  /** The names that are visible now, sorted. */
  names(): readonly string[] {
    return [...this.#names.keys()].sort();
  }

  content(path: string): Uint8Array {
    const { cache } = this.#inode(path);
    return cache.bytes.slice(0, cache.length);
  }

  /** Silently truncates a file, in the cache and on the platter. */
  cut(path: string, length: number): void {
    const inode = this.#inode(path);
    inode.truncate(length);
    inode.sync();
  }

  /** Silently flips bits, in the cache and on the platter. */
  rot(path: string, offset: number, mask: number): void {
    const inode = this.#inode(path);
    for (const { bytes } of [inode.cache, inode.platter]) {
      const byte = bytes[offset];
      if (byte !== undefined) bytes[offset] = byte ^ mask;
    }
  }

  /** An independent copy, in which everything is durable. */
  copy(): CrashDisk {
    const other = new CrashDisk();
    for (const [name, inode] of this.#names) {
      const clone = new Inode();
      clone.write(inode.cache.bytes.slice(0, inode.cache.length), 0);
      clone.sync();
      other.#names.set(name, clone);
      other.#durableNames.set(name, clone);
    }
    return other;
  }

  /**
   * The disk for one run of a process. After `crash` or `killProcess` its calls never return, so an earlier process
   * cannot affect a later one.
   */
  boot(): Disk {
    const epoch = this.#epoch;
    const step: Step = (operation, path, work) => this.#step(epoch, operation, path, work);
    return {
      open: (path, options) => step("open", path, () => this.#open(path, options.create, step)),
      list: (directory) =>
        step("read", directory, () => {
          const prefix = `${directory}/`;
          return this.names()
            .filter((name) => name.startsWith(prefix) && !name.slice(prefix.length).includes("/"))
            .map((name) => name.slice(prefix.length));
        }),
      makeDirectory: (directory) => step("read", directory, () => undefined),
      rename: (from, to) =>
        step("rename", to, () => {
          const inode = this.#inode(from);
          this.#change(to, (names) => {
            names.delete(from);
            names.set(to, inode);
          });
        }),
      remove: (path) =>
        step("remove", path, () => {
          this.#inode(path);
          this.#change(path, (names) => names.delete(path));
        }),
      syncDirectory: (directory) =>
        step("syncDirectory", directory, () => {
          for (const change of this.#changes) if (change.directory === directory) change.apply(this.#durableNames);
          this.#changes = this.#changes.filter((change) => change.directory !== directory);
        }),
      lock: (path) => step("open", path, () => ({ close: async () => undefined })),
      freeBytes: () => step("read", "", () => this.capacityBytes - this.usedBytes),
    };
  }

  #open(path: string, create: boolean, step: Step): DiskFile | undefined {
    const known = this.#names.get(path);
    if (known !== undefined) return this.#file(path, known, step);
    if (!create) return undefined;
    if (this.usedBytes >= this.capacityBytes) throw full(path);
    const created = new Inode();
    this.#change(path, (names) => names.set(path, created));
    return this.#file(path, created, step);
  }

  #file(path: string, inode: Inode, anyStep: Step): DiskFile {
    let isOpen = true;
    const requireOpen = (): void => assert(isOpen, "a closed file is not used", { path });
    const step: Step = (...stepped) => {
      requireOpen();
      return anyStep(...stepped);
    };
    const read = (target: Uint8Array, offset: number): number => {
      const count = Math.max(0, Math.min(target.length, inode.cache.length - offset));
      target.set(inode.cache.bytes.subarray(offset, offset + count));
      return count;
    };
    return {
      path,
      write: (buffers, offset) =>
        step("write", path, () => {
          let at = offset;
          for (const buffer of buffers) {
            this.#checkSpace(path, inode, at + buffer.length);
            inode.write(buffer, at);
            at += buffer.length;
          }
        }),
      read: (target, offset) =>
        step("read", path, () => {
          const bad = this.badByte?.path === path ? this.badByte.offset : -1;
          if (bad < offset || bad >= offset + target.length) return read(target, offset);
          throw new AlthingError("DISK_FAILED", `Cannot read ${path}: the disk returned EIO`, {
            details: { errno: "EIO" },
          });
        }),
      readNow: (target, offset) => {
        requireOpen();
        return read(target, offset);
      },
      sync: async () => {
        try {
          await step("sync", path, () => inode.sync());
        } catch (error) {
          inode.dirty.clear(); // crash-disk/failed-sync-is-clean
          throw error;
        }
      },
      truncate: (length) => step("truncate", path, () => inode.truncate(length)),
      allocate: (length) =>
        step("allocate", path, () => {
          this.#checkSpace(path, inode, length);
          inode.space = Math.max(inode.space, length);
        }),
      length: () => step("read", path, () => inode.cache.length),
      close: async () => {
        isOpen = false;
      },
    };
  }

  /** Fails if there is no space for a file of `length` bytes. */
  #checkSpace(path: string, inode: Inode, length: number): void {
    const added = length - inode.space;
    if (added > 0 && this.usedBytes + added > this.capacityBytes) throw full(path);
  }

  #inode(path: string): Inode {
    const inode = this.#names.get(path);
    assert(inode !== undefined, "the file exists", { path });
    return inode;
  }

  #change(path: string, apply: (names: Map<string, Inode>) => void): void {
    apply(this.#names);
    this.#changes.push({ directory: path.slice(0, Math.max(0, path.lastIndexOf("/"))), apply });
  }

  /** Does `work` as one step, or never: if the power has failed, or if the calling process has exited. */
  async #step<T>(epoch: number, operation: DiskOperation, path: string, work: () => T): Promise<T> {
    await this.before(operation, path);
    await Promise.resolve();
    if (this.#dead || epoch !== this.#epoch) return new Promise<never>(() => undefined);
    if (this.#power !== undefined && --this.#power.operationsLeft < 0) {
      this.#dead = true;
      return new Promise<never>(() => undefined);
    }
    this.counts.set(operation, (this.counts.get(operation) ?? 0) + 1);
    return work();
  }

  #wake(): void {
    this.#power = undefined;
    this.#dead = false;
    this.#epoch++;
  }
}

function full(path: string): AlthingError {
  return new AlthingError("DISK_FULL", `Cannot write ${path}: no space is left`);
}
