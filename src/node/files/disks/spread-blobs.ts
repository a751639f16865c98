/**
 * The stores of several disks as one. Nothing records which disk has a blob: each store has its index in memory, and a
 * lookup asks them all.
 *
 * spread-blobs/next-disk. A put that a disk rejects, or during which it fails, goes to the next disk. It fails only if
 *     no disk takes it. Disks are drawn in proportion to their free space, so that they fill up together.
 * spread-blobs/delete-everywhere. A blob may be on several disks: while it moves, and after a disk has returned. A
 *     deletion waits for the puts of its blobs, and then goes to every disk. A disk that is absent misses it, so the
 *     blob returns with the disk. That is harmless: ids are never reused, and the audit deletes it as an orphan.
 */
import { AlthingError, hasCode } from "../../../base/errors.ts";
import type { Random } from "../../../ports/random.ts";
import { type BlobId, blobIdText } from "../../../storage/blobs/blob-id.ts";
import type { IndexEntry } from "../../../storage/blobs/blob-index.ts";
import type { BlobStats, BlobStore, NewBlob, StoredBlobs } from "../../../storage/blobs/blob-store.ts";
import { isTransientDiskError } from "../../small-files.ts";
import type { BlobDisk } from "./blob-disk.ts";

export interface SpreadBlobsOptions {
  readonly random: Pick<Random, "unit">;
  readonly disks: readonly BlobDisk[];
  readonly reserveBytes: number;
  readonly close: () => Promise<void>;
}

/** A disk that is in use. */
export interface OpenDisk {
  readonly disk: BlobDisk;
  readonly store: BlobStore;
}

export class SpreadBlobs implements StoredBlobs {
  readonly #options: SpreadBlobsOptions;
  /** The puts in flight, by id string. They never reject. */
  readonly #pending = new Map<string, Promise<void>>();

  constructor(options: SpreadBlobsOptions) {
    this.#options = options;
  }

  get openDisks(): readonly OpenDisk[] {
    return this.#options.disks.flatMap((disk) => (disk.store === undefined ? [] : { disk, store: disk.store }));
  }

  /** A blob that is on two disks counts twice, until `disk-mover.ts` has deleted one copy. */
  get stats(): BlobStats {
    const all = this.openDisks.map(({ store }) => store.stats);
    const sum = (field: keyof BlobStats): number => all.reduce((total, stats) => total + stats[field], 0);
    const damaged = this.damagedBlobs.length;
    return {
      blobs: sum("blobs"),
      segments: sum("segments"),
      bytes: sum("bytes"),
      liveBytes: sum("liveBytes"),
      damaged,
    };
  }

  get slotCounts(): ReadonlyMap<number, number> {
    const counts = new Map<number, number>();
    for (const { store } of this.openDisks)
      for (const [slot, count] of store.slotCounts) counts.set(slot, (counts.get(slot) ?? 0) + count);
    return counts;
  }

  get isCompacting(): boolean {
    return this.openDisks.some(({ store }) => store.isCompacting);
  }

  get damagedBlobs(): readonly BlobId[] {
    return this.openDisks.flatMap(({ store }) => store.damagedBlobs).filter((id) => !this.isIntact(id));
  }

  find(id: BlobId): ReturnType<BlobStore["find"]> {
    for (const { store } of this.#options.disks) {
      const found = store?.find(id);
      if (found !== undefined) return found;
    }
    return undefined;
  }

  isIntact(id: BlobId): boolean {
    return this.#options.disks.some(({ store }) => store?.isIntact(id) === true);
  }

  blobsOf(part: number): readonly IndexEntry[] {
    const stores = this.openDisks.map(({ store }) => store);
    return stores.flatMap((store, at) => {
      const earlier = stores.slice(0, at);
      return store.blobsOf(part).filter(({ id }) => earlier.every((other) => other.find(id) === undefined));
    });
  }

  /** The disks that have the blob, intact or not. */
  holders(id: BlobId): readonly OpenDisk[] {
    return this.openDisks.filter(({ store }) => store.find(id) !== undefined);
  }

  put(blob: NewBlob): Promise<void> {
    return this.#exclusively(blob.id, async () => {
      const holders = this.holders(blob.id);
      const known = holders.find(({ store }) => blob.replaces !== true || store.isIntact(blob.id));
      if (known !== undefined) return await known.store.put(blob); // blob-store/immutable: it only compares the size
      const target = await this.#putAnywhere(blob);
      const damaged = holders.filter(({ store }) => store !== target);
      await Promise.all(damaged.map((one) => this.deleteFrom(one, [blob.id])));
    });
  }

  /** Copies a blob from a draining disk to another, unless it is deleted meanwhile. Fails as `read` and `put` do. */
  async copy(from: OpenDisk, { id, slot }: Pick<IndexEntry, "id" | "slot">): Promise<void> {
    const parts = [await this.readFrom(from, id)];
    await this.#exclusively(id, async () => {
      if (from.store.isIntact(id)) await this.#putAnywhere({ id, slot, parts, replaces: true, isCold: true });
    });
  }

  async read(id: BlobId, from?: number, to?: number): Promise<Uint8Array> {
    const tried = new Set<BlobStore>();
    let damage: AlthingError | undefined;
    for (;;) {
      const holder = this.holders(id).find(({ store }) => !tried.has(store)); // again, because the blob may have moved
      if (holder === undefined)
        throw damage ?? new AlthingError("NOT_FOUND", `Cannot read blob ${blobIdText(id)}: it is not on this node`);
      tried.add(holder.store);
      try {
        return await this.readFrom(holder, id, from, to);
      } catch (error) {
        if (hasCode(error, "DATA_CORRUPT")) damage = error;
        else if (!hasCode(error, "NOT_FOUND") && !isLost(holder)) throw error;
      }
    }
  }

  readFrom(holder: OpenDisk, id: BlobId, from?: number, to?: number): Promise<Uint8Array> {
    return reportingFailure(holder, holder.store.read(id, from, to));
  }

  /** spread-blobs/delete-everywhere */
  async delete(ids: readonly BlobId[]): Promise<number> {
    const puts = (): readonly Promise<void>[] => ids.flatMap((id) => this.#pending.get(blobIdText(id)) ?? []);
    for (let pending = puts(); pending.length > 0; pending = puts()) await Promise.all(pending);
    const count = ids.filter((id) => this.find(id) !== undefined).length;
    await Promise.all(this.openDisks.map((one) => this.deleteFrom(one, ids)));
    return count;
  }

  async deleteFrom(holder: OpenDisk, ids: readonly BlobId[]): Promise<void> {
    try {
      await reportingFailure(holder, holder.store.delete(ids));
    } catch (error) {
      if (!(error instanceof AlthingError) || !isLost(holder)) throw error;
    }
  }

  async settled(): Promise<void> {
    await Promise.all(this.#pending.values());
  }

  close(): Promise<void> {
    return this.#options.close();
  }

  /** Without a put of the same blob in flight, `put` starts synchronously. */
  async #exclusively(id: BlobId, put: () => Promise<void>): Promise<void> {
    const key = blobIdText(id);
    const result = this.#pending.get(key)?.then(put) ?? put();
    const forget = (): void => {
      if (this.#pending.get(key) === ended) this.#pending.delete(key);
    };
    const ended: Promise<void> = result.then(forget, forget);
    this.#pending.set(key, ended);
    await result;
  }

  /** spread-blobs/next-disk. Returns the store that has taken the blob. */
  async #putAnywhere(blob: NewBlob): Promise<BlobStore> {
    const tried = new Set<BlobStore>();
    let rejection: AlthingError | undefined;
    for (let target = this.#draw(tried); target !== undefined; target = this.#draw(tried)) {
      tried.add(target.store);
      try {
        await reportingFailure(target, target.store.put(blob));
        if (!isLost(target)) return target.store;
      } catch (error) {
        if (hasCode(error, "GROUP_OVERLOADED")) rejection = error;
        else if (hasCode(error, "DISK_FULL")) rejection ??= error;
        else if (!(error instanceof AlthingError) || !isLost(target)) throw error;
      }
    }
    const why = "every disk of the node has failed or is being drained";
    throw rejection ?? new AlthingError("DISK_FULL", `Cannot store blob ${blobIdText(blob.id)}: ${why}`);
  }

  #draw(tried: ReadonlySet<BlobStore>): OpenDisk | undefined {
    const { random, reserveBytes } = this.#options;
    const candidates = this.openDisks.filter(({ disk, store }) => !disk.isDraining && !tried.has(store));
    // A slow or nearly full disk is the last resort.
    const weightOf = ({ disk }: OpenDisk): number => (disk.isSlow ? 1 : Math.max(1, disk.freeBytes - 2 * reserveBytes));
    let left = random.unit() * candidates.reduce((sum, one) => sum + weightOf(one), 0);
    for (const candidate of candidates) {
      left -= weightOf(candidate);
      if (left < 0) return candidate;
    }
    return candidates.at(-1);
  }
}

/** True if the disk has been given up. The data directory never is. */
export const isLost = ({ disk, store }: OpenDisk): boolean => disk.store !== store;

async function reportingFailure<T>({ disk, store }: OpenDisk, work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (error) {
    if (hasCode(error, "DISK_FAILED") && !isTransientDiskError(error)) disk.fail(store, error);
    throw error;
  }
}
