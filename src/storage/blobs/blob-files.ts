/**
 * The blob store's files. `000000000007.blobs` is a segment, and `000000000007.list` lists its contents, so that
 * startup need not scan the segment. `000000000000.list` belongs to no segment: it holds a second copy of the salt.
 * Owns    the directory, and an LRU cache of a few hundred open files.
 */
import { assert } from "../../base/assert.ts";
import { hasCode } from "../../base/errors.ts";
import type { Disk, DiskFile } from "../../ports/disk.ts";

/** In the data directory, and on each further disk. */
export const BLOBS_DIRECTORY = "blobs";
/** The number of the list that belongs to no segment. */
export const NO_SEGMENT = 0;
const NUMBER_DIGITS = 12;
const SEGMENT = ".blobs";
const LIST = ".list";
/** The temporary name of a list until it is complete. */
const UNFINISHED = "unfinished.list";

interface OpenFile {
  /** Undefined: it is missing. */
  readonly file: Promise<DiskFile | undefined>;
  users: number;
  /** The file has been unlinked. Its last user closes it. */
  isRemoved: boolean;
}

export class BlobFiles {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #openMax: number;
  /** Keyed by segment, most recently used last. */
  readonly #open = new Map<number, OpenFile>();

  constructor(disk: Disk, directory: string, openMax: number) {
    this.#disk = disk;
    this.#directory = directory;
    this.#openMax = openMax;
  }

  /**
   * Returns the segment numbers, ascending. Creates the directory if it is missing, and removes orphaned lists.
   * `highest` includes the lists that a full disk cannot remove: such a list would hide a new segment of its number.
   */
  async find(): Promise<{ readonly numbers: readonly number[]; readonly highest: number }> {
    await this.#disk.makeDirectory(this.#directory);
    const parts = this.#directory.split("/");
    for (let depth = parts.length - 1; depth >= 0; depth--) {
      await this.#disk.syncDirectory(parts.slice(0, depth).join("/"));
    }
    const names = await this.#disk.list(this.#directory);
    const numbers = names.filter((name) => name.endsWith(SEGMENT)).map((name) => Number(name.slice(0, NUMBER_DIGITS)));
    const known = new Set([NO_SEGMENT, ...numbers]);
    let highest = numbers.sort((a, b) => a - b).at(-1) ?? NO_SEGMENT;
    for (const name of names) {
      const number = Number(name.slice(0, NUMBER_DIGITS));
      if (!name.endsWith(LIST) || known.has(number)) continue;
      await this.#disk.remove(`${this.#directory}/${name}`).catch((error: unknown) => {
        ignoreFull(error);
        if (number > highest) highest = number;
      });
    }
    // A killed process may leave names that are visible but not durable
    await this.#disk.syncDirectory(this.#directory);
    return { numbers, highest };
  }

  /** Creates an empty segment and syncs its directory entry. Fails with DISK_FULL. */
  async create(segment: number): Promise<void> {
    const file = await this.#disk.open(this.#path(segment, SEGMENT), { create: true });
    assert(file !== undefined, "open with create returns a file");
    await file.close();
    await this.#disk.syncDirectory(this.#directory);
  }

  /** Calls `work` with a segment's file, which stays open even if it is removed meanwhile. Undefined: it is missing. */
  async use<T>(segment: number, work: (file: DiskFile) => Promise<T>): Promise<T | undefined> {
    const path = this.#path(segment, SEGMENT);
    const one = this.#open.get(segment) ?? {
      file: this.#disk.open(path, { create: false }),
      users: 0,
      isRemoved: false,
    };
    this.#open.delete(segment);
    this.#open.set(segment, one);
    one.users++;
    let file: DiskFile | undefined;
    try {
      file = await one.file;
      return file === undefined ? undefined : await work(file);
    } finally {
      one.users--;
      if (file === undefined && this.#open.get(segment) === one) this.#open.delete(segment); // the next use tries again
      if (one.isRemoved && one.users === 0) await close(one);
      await this.#evict();
    }
  }

  async remove(segment: number): Promise<void> {
    await this.#disk.remove(this.#path(segment, SEGMENT));
    const list = await this.#disk.open(this.#path(segment, LIST), { create: false });
    if (list !== undefined) {
      await list.close();
      await this.#disk.remove(this.#path(segment, LIST)).catch(ignoreFull); // the next startup retries
    }
    await this.#disk.syncDirectory(this.#directory);
    const one = this.#open.get(segment);
    if (one === undefined) return;
    this.#open.delete(segment);
    one.isRemoved = true;
    if (one.users === 0) await close(one);
  }

  /** Replaces the list of a segment by `bytes`. Fails with DISK_FULL; then there is no list. */
  async writeList(segment: number, bytes: Uint8Array): Promise<void> {
    const unfinished = `${this.#directory}/${UNFINISHED}`;
    const file = await this.#disk.open(unfinished, { create: true });
    assert(file !== undefined, "open with create returns a file");
    try {
      await file.truncate(0);
      await file.write([bytes], 0);
      await file.sync();
    } finally {
      await file.close();
    }
    await this.#disk.rename(unfinished, this.#path(segment, LIST));
    await this.#disk.syncDirectory(this.#directory);
  }

  /** Returns undefined if the list is missing, and no bytes if it is unreadable. */
  async readList(segment: number): Promise<Uint8Array | undefined> {
    const file = await this.#disk.open(this.#path(segment, LIST), { create: false });
    if (file === undefined) return undefined;
    try {
      const bytes = new Uint8Array(await file.length());
      return bytes.subarray(0, await file.read(bytes, 0));
    } catch (error) {
      if (isUnreadable(error)) return new Uint8Array();
      throw error;
    } finally {
      await file.close();
    }
  }

  async close(): Promise<void> {
    const all = [...this.#open.values()];
    this.#open.clear();
    for (const one of all) await close(one);
  }

  async #evict(): Promise<void> {
    if (this.#open.size <= this.#openMax) return;
    for (const [segment, one] of this.#open) {
      if (one.users > 0) continue;
      this.#open.delete(segment);
      await close(one);
      return;
    }
  }

  #path(segment: number, suffix: string): string {
    return `${this.#directory}/${name(segment, suffix)}`;
  }
}

export const isSegment = (path: string): boolean => path.endsWith(SEGMENT);

/** If the file could not be opened, its users have received that error. */
const close = ({ file }: OpenFile): Promise<void> =>
  file.then(
    (opened) => opened?.close(),
    () => undefined,
  );

/**
 * Detects a latent sector error, the usual way for a sector to fail (Bairavasundaram et al. 2007, *An analysis of
 * latent sector errors in disk drives*). The data is treated as corrupt, as with a checksum mismatch. It does not mean
 * that the disk has failed: if it has, the next write reports that.
 */
export const isUnreadable = (error: unknown): boolean =>
  hasCode(error, "DISK_FAILED") && error.details["errno"] === "EIO";

export function undefinedIfUnreadable(error: unknown): undefined {
  if (!isUnreadable(error)) throw error;
}

export function ignoreFull(error: unknown): void {
  if (!hasCode(error, "DISK_FULL")) throw error;
}

function name(segment: number, suffix: string): string {
  return `${String(segment).padStart(NUMBER_DIGITS, "0")}${suffix}`;
}
