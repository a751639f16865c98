/** The rows of a vector index, in the order of their estimated distances from a query. */
import type { KeyRange } from "../../../keyspace/key-range.ts";
import type { Index } from "../../catalog/relation.ts";
import {
  blocksRange,
  type CodeList,
  entriesRange,
  listOfBlocks,
  listOfEntries,
  partitionOfKey,
  type VectorModel,
} from "../../catalog/vector-entries.ts";
import { lowest, takeLowest } from "../../extensions/vector-index/lowest.ts";
import { NearestPartitions, type Probe } from "../../extensions/vector-index/nearest-partitions.ts";
import type { StoredRow } from "../../storage/statement-reads.ts";
import { rangePages } from "./range-pages.ts";
import type { Runtime } from "./runtime.ts";

/** The blocks that a thread caches: about a million rows of 384 dimensions. */
const CACHE_BYTES_MAX = 64 * 2 ** 20;
/** The partitions that are read together, and the first page of each. */
const PARTITIONS_AT_ONCE = 64;
const PAGE_ROWS = 256;
const FEW_ENTRIES = 64;
/** Estimating a distance costs this share of a row's work. */
const CODE_WORK = 1 / 32;

type BlockList = ReturnType<typeof listOfBlocks>;
type CachedLists = Map<number, BlockList>;

/** vector-index/immutable-build. The lists of each index by partition, and the owner of each, the oldest first. */
const cache = { lists: new WeakMap<VectorModel, CachedLists>(), owners: new Map<BlockList, () => void>(), bytes: 0 };

/** Only a hint. */
const hasManyEntries = new WeakSet<VectorModel>();

function remember(lists: CachedLists, partition: number, list: BlockList): void {
  if (lists.has(partition)) return;
  lists.set(partition, list);
  cache.owners.set(list, () => lists.delete(partition));
  cache.bytes += list.bytes;
  for (const [oldest, forget] of cache.owners) {
    if (cache.bytes <= CACHE_BYTES_MAX) break;
    forget();
    cache.owners.delete(oldest);
    cache.bytes -= oldest.bytes;
  }
}

/** All rows of each range. */
async function readRanges(ranges: readonly KeyRange[], limit: number, runtime: Runtime): Promise<StoredRow[][]> {
  const all = ranges.map((): StoredRow[] => []);
  for await (const [i, page] of rangePages(runtime.execution.reads, ranges, limit)) all[i]?.push(...page);
  return all;
}

export class VectorCandidates {
  /** The partitions and the codes that have been searched. */
  partitionCount = 0;
  codeCount = 0;
  readonly #index: Index;
  readonly #model: VectorModel;
  readonly #query: Float32Array;
  readonly #runtime: Runtime;
  readonly #partitionsMax: number;
  /** Each searched list, with the position of its first score. */
  readonly #lists: { readonly list: CodeList; readonly at: number }[] = [];
  /** NaN once a code has been taken. */
  #scores: Float32Array = new Float32Array(0);
  readonly #unprobed: NearestPartitions;
  #allEntries: ReadonlyMap<number, readonly StoredRow[]> | undefined;
  #heldBytes = 0;

  /** `query`: a point. */
  constructor(index: Index, model: VectorModel, query: Float32Array, runtime: Runtime) {
    this.#index = index;
    this.#model = model;
    this.#query = query;
    this.#runtime = runtime;
    this.#partitionsMax = model.quantizer.centroids.count;
    this.#unprobed = new NearestPartitions(model.quantizer, query);
  }

  get hasAllPartitions(): boolean {
    return this.partitionCount === this.#partitionsMax;
  }

  /** Adds the nearest partitions, until there are `count`. */
  async probe(count: number): Promise<void> {
    const wanted = Math.min(Math.ceil(count), this.#partitionsMax);
    while (this.partitionCount < wanted) {
      const size = Math.min(PARTITIONS_AT_ONCE, wanted - this.partitionCount);
      this.partitionCount += size;
      await this.#search(this.#unprobed.take(size));
    }
  }

  /**
   * The partitions, probed or not, whose centroids are at most `reach` times as far as the code of this rank, in
   * squared distances. In clustered data these are few. An inner product is no distance, so it has all.
   */
  partitionsNear(rank: number, reach: number): number {
    const last = lowest(this.#scores, this.codeCount, rank)[rank - 1];
    if (last === undefined || this.#model.quantizer.space.metric === "<#>") return this.#partitionsMax;
    return this.partitionCount + this.#unprobed.countUpTo(reach * (this.#scores[last] as number)); // in bounds
  }

  /** Removes the best codes of the probed partitions, and returns the key columns of their rows. One may repeat. */
  take(count: number): readonly Uint8Array[] {
    const lists = this.#lists;
    let list = 0;
    return takeLowest(this.#scores, this.codeCount, count)
      .sort((a, b) => a - b)
      .map((position) => {
        while ((lists[list + 1]?.at ?? this.codeCount) <= position) list++;
        const found = lists[list] as (typeof lists)[number]; // every score has a list
        return found.list.rowAt(position - found.at);
      });
  }

  close(): void {
    this.#runtime.budget.release(this.#heldBytes);
  }

  async #search(probes: readonly Probe[]): Promise<void> {
    const partitions = probes.map(({ partition }) => partition);
    const [runtime, { quantizer }] = [this.#runtime, this.#model];
    const entries = await this.#entriesOf(partitions);
    const blocks = await this.#blocksOf(partitions);
    const lists: { readonly probe: Probe; readonly list: CodeList }[] = [];
    for (const [i, probe] of probes.entries()) {
      const [packed, own] = [blocks[i], entries[i]];
      if (packed !== undefined) lists.push({ probe, list: packed });
      if (own !== undefined && own.length > 0) lists.push({ probe, list: listOfEntries(own) });
    }
    const bytes = lists.reduce((sum, { list }) => sum + list.codes.length, 0);
    const entryCount = entries.reduce((sum, own) => sum + (own?.length ?? 0), 0);
    const held = bytes + 200 * entryCount;
    runtime.budget.hold(held);
    this.#heldBytes += held;
    const scores = new Float32Array(this.codeCount + bytes / quantizer.codeBytes);
    scores.set(this.#scores);
    this.#scores = scores;
    for (const { probe, list } of lists) {
      quantizer.estimate(this.#query, probe.partition, probe.base, list.codes, scores, this.codeCount);
      this.#lists.push({ list, at: this.codeCount });
      this.codeCount += list.codes.length / quantizer.codeBytes;
    }
    await runtime.spend(entryCount + Math.ceil((bytes / quantizer.codeBytes) * CODE_WORK));
  }

  /** A range costs as much as several entries. So while an index has few, all are read as one range. */
  async #entriesOf(partitions: readonly number[]): Promise<readonly (readonly StoredRow[] | undefined)[]> {
    if (this.#allEntries === undefined && !hasManyEntries.has(this.#model)) {
      const scans = [{ range: entriesRange(this.#index), limit: FEW_ENTRIES }];
      const [page] = await this.#runtime.execution.reads.firstPages({ scans, reverse: false, rowsMax: FEW_ENTRIES });
      if (page?.rest !== undefined) hasManyEntries.add(this.#model);
      else this.#allEntries = page && Map.groupBy(page.rows, ([key]) => partitionOfKey(key));
    }
    const all = this.#allEntries;
    if (all !== undefined) return partitions.map((partition) => all.get(partition));
    const ranges = partitions.map((partition) => entriesRange(this.#index, partition));
    return await readRanges(ranges, PAGE_ROWS, this.#runtime);
  }

  async #blocksOf(partitions: readonly number[]): Promise<readonly (CodeList | undefined)[]> {
    const cached = cache.lists.getOrInsertComputed(this.#model, () => new Map());
    const lists = partitions.map((partition) => cached.get(partition));
    const missing = partitions.filter((partition) => !cached.has(partition));
    if (missing.length === 0) return lists;
    const found = await readRanges(
      missing.map((partition) => blocksRange(this.#index, partition)),
      4,
      this.#runtime,
    );
    for (const [i, partition] of missing.entries()) {
      const list = listOfBlocks(found[i] ?? [], this.#model.quantizer.codeBytes);
      lists[partitions.indexOf(partition)] = list;
      // An empty result may also be that of a snapshot before the build.
      if (list.codes.length > 0) remember(cached, partition, list);
    }
    return lists;
  }
}
