/**
 * The segments of all tablets of a node: their ids, their rows in the engine, and the deletion of those that no tablet
 * uses. After a split or a fork several tablets use the same segment, so none deletes one itself.
 *
 * segment-store/unused-only. A segment is deleted only if no durable head lists it, it is not pinned for a head that is
 *     still to be written, and every reader that began while it was in use has ended.
 * segment-store/scrubs-used-only. A scrub reads a segment only until a sweep has found it unused. It would otherwise
 *     report the deleted segment as damage, and the node would discard all its replicas.
 *
 * A crash may leave segments that no head lists. The first sweep after the start deletes them.
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { type AlthingError, hasCode } from "../../base/errors.ts";
import type { GroupId } from "../../base/ids.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { EngineReader, EngineWrite } from "../../storage/engine/engine.ts";
import { branchOf } from "../branch-ids.ts";
import { nodeKeyNumber, segmentKey, segmentListKey, segmentListSpan } from "../stored-keys.ts";
import { MAIN_BRANCH } from "../tablet-descriptor.ts";
import type { TabletHead } from "../tablet-head.ts";
import { BlockCache } from "./block-cache.ts";
import { Segment, type SegmentSource } from "./segment.ts";

/** For an engine that does not state its `cacheBytes`. */
const BLOCK_CACHE_BYTES = 64 * 1024 * 1024;
/** A smaller segment is a row of the engine's tree: a file would cost two more syncs, and a descriptor. */
const FILE_BYTES_MIN = 16 * 1024;
/** The segments that one step deletes. */
const SWEPT_MAX = 64;
/** The blocks that one step of a scrub reads. */
const SCRUBBED_BLOCKS = 32;

export interface SegmentStorePort extends Pick<EngineReader, "range" | "readPart"> {
  write(writes: readonly EngineWrite[]): Promise<void>;
  corrupted(error: AlthingError, segment: number): unknown;
}

export interface SegmentHold {
  /** The number of sweeps before it. */
  readonly sweeps: number;
  release(): void;
}

export class SegmentStore implements SegmentSource {
  readonly blockCache: BlockCache;
  /** Called when a tablet may have segments to compact, or segments may have become unused. */
  onWork: (() => void) | undefined;
  /** Totals since the start, for metrics. */
  readonly compacted = { steps: 0, bytes: 0 };
  readonly #port: SegmentStorePort;
  #lastId = 0;
  /** The segments in the engine, each with its length. */
  readonly #stored = new Map<number, number>();
  /** The segments of each durable head. */
  readonly #used = new Map<GroupId, readonly number[]>();
  readonly #pinned = new Set<number>();
  /** The unused segments, each with the number of the sweep that found it. */
  readonly #unused = new Map<number, number>();
  #sweeps = 0;
  #mayHaveUnused = true;
  readonly #holds = new Set<SegmentHold>();

  constructor(port: SegmentStorePort, heads: readonly TabletHead[], cacheBytes: number = BLOCK_CACHE_BYTES) {
    this.blockCache = new BlockCache(cacheBytes);
    this.#port = port;
    for (const { tablet, segments } of heads) this.#used.set(tablet, segments);
    for (const [key, value] of port.range(segmentListSpan)) {
      this.#lastId = nodeKeyNumber(key);
      this.#stored.set(this.#lastId, new ByteReader(value).u32());
    }
  }

  get count(): number {
    return this.#stored.size;
  }

  /** A new segment, which takes over `bytes`. */
  create(bytes: Uint8Array, kernels: Pick<Kernels, "crc32">): Segment {
    return new Segment({ id: ++this.#lastId, length: bytes.length, kernels, source: this, bytes });
  }

  open(id: number, length: number, kernels: Pick<Kernels, "crc32">): Segment {
    return new Segment({ id, length, kernels, source: this, bytes: undefined });
  }

  readSegment(id: number, offset: number, length: number, buffer?: Uint8Array): Uint8Array {
    return this.#port.readPart(segmentKey(id), offset, length, buffer);
  }

  corrupted(error: AlthingError, segment: number): unknown {
    return this.#port.corrupted(error, segment);
  }

  /** The tablets whose durable heads list the segment. Undefined: a head is about to list it. */
  usersOf(segment: number): readonly GroupId[] | undefined {
    const users = [...this.#used].flatMap(([tablet, ids]) => (ids.includes(segment) ? [tablet] : []));
    return users.length === 0 && this.#pinned.has(segment) ? undefined : users;
  }

  /** The segments that the durable heads of other tablets list. */
  usedByOthers(tablet: GroupId): ReadonlySet<number> {
    return new Set([...this.#used].flatMap(([other, ids]) => (other === tablet ? [] : ids)));
  }

  /** The segments that the durable heads of other branches list. */
  usedByOtherBranches(tablet: GroupId): ReadonlySet<number> {
    return new Set([...this.#used].flatMap(([other, ids]) => (branchOf(other) === branchOf(tablet) ? [] : ids)));
  }

  /** The size of the segments that only branches list. */
  get branchBytes(): number {
    const listed = (isMain: boolean): Set<number> =>
      new Set([...this.#used].flatMap(([tablet, ids]) => ((branchOf(tablet) === MAIN_BRANCH) === isMain ? ids : [])));
    const forked = listed(false);
    const own = forked.size === 0 ? forked : forked.difference(listed(true));
    return own.values().reduce((sum, id) => sum + (this.#stored.get(id) ?? 0), 0);
  }

  /** By tablet: the size of the segments that no other branch lists. Each segment counts for one tablet. */
  exclusiveBytes(): ReadonlyMap<GroupId, number> {
    const owners = new Map<number, GroupId | undefined>();
    for (const [tablet, ids] of [...this.#used].sort(([a], [b]) => a - b)) {
      for (const id of ids) {
        if (!owners.has(id)) owners.set(id, tablet);
        else if (branchOf(owners.get(id) ?? tablet) !== branchOf(tablet)) owners.set(id, undefined);
      }
    }
    const bytes = new Map<GroupId, number>();
    for (const [id, tablet] of owners)
      if (tablet !== undefined) bytes.set(tablet, (bytes.get(tablet) ?? 0) + (this.#stored.get(id) ?? 0));
    return bytes;
  }

  /** Whether the engine has the segment, and no sweep has found it unused. Once false, it stays false. */
  isUsed(id: number): boolean {
    return this.#stored.has(id) && !this.#unused.has(id);
  }

  /** The writes for those of `segments` that are unsaved. Once they are durable, the caller calls `markSaved`. */
  writesOf(segments: Iterable<Segment>): EngineWrite[] {
    const writes: EngineWrite[] = [];
    for (const { id, unsaved } of segments) {
      if (unsaved === undefined) continue;
      writes.push({ type: "put", key: segmentKey(id), value: unsaved, isLarge: unsaved.length >= FILE_BYTES_MIN });
      writes.push({ type: "put", key: segmentListKey(id), value: new ByteWriter(4).u32(unsaved.length).finish() });
    }
    return writes;
  }

  /** In the same synchronous step the caller records the heads that list the segments, unless it has pinned them. */
  markSaved(segments: Iterable<Segment>): void {
    for (const segment of segments) {
      segment.markSaved();
      this.#stored.set(segment.id, segment.length);
    }
  }

  /** Writes a segment that no head lists yet. It stays until `unpin`. */
  async savePinned(segment: Segment): Promise<void> {
    await this.#port.write(this.writesOf([segment]));
    this.#pinned.add(segment.id);
    this.markSaved([segment]);
  }

  unpin(segments: readonly Segment[]): void {
    for (const { id } of segments) this.#pinned.delete(id);
    if (segments.length > 0) this.#changed();
  }

  /** Records that the tablet's durable head lists these segments. */
  setUsed(tablet: GroupId, ids: readonly number[]): void {
    const before = this.#used.get(tablet) ?? [];
    if (ids.length === 0) this.#used.delete(tablet);
    else this.#used.set(tablet, ids);
    if (ids.length !== before.length || ids.some((id, i) => id !== before[i])) this.#changed();
  }

  /** Keeps all segments that are in use now, and those that the open hold `like` keeps. */
  hold(like?: SegmentHold): SegmentHold {
    const hold: SegmentHold = {
      sweeps: like?.sweeps ?? this.#sweeps,
      release: () => {
        // A sweep may have skipped segments because of this hold.
        if (this.#holds.delete(hold) && hold.sweeps < this.#sweeps && this.#unused.size > 0) this.onWork?.();
      },
    };
    this.#holds.add(hold);
    return hold;
  }

  /** Deletes some unused segments. Returns true if it did. One call at a time. */
  async sweep(): Promise<boolean> {
    if (this.#mayHaveUnused) this.#findUnused();
    let oldestHold = Number.POSITIVE_INFINITY;
    for (const { sweeps } of this.#holds) oldestHold = Math.min(oldestHold, sweeps);
    // segment-store/unused-only
    const ids = [...this.#unused].flatMap(([id, found]) => (found <= oldestHold ? [id] : [])).slice(0, SWEPT_MAX);
    if (ids.length === 0) return false;
    await this.#port.write(
      ids.flatMap((id): EngineWrite[] => [
        { type: "delete", key: segmentKey(id), isLarge: true },
        { type: "delete", key: segmentListKey(id) },
      ]),
    );
    for (const id of ids) {
      this.#unused.delete(id);
      this.#stored.delete(id);
    }
    this.blockCache.evict(ids);
    return true;
  }

  /**
   * Verifies the stored segments from the id `from` on, without the cache. Each step yields the segment and the bytes
   * that it read. A corrupt segment is reported to the port, and the scrub continues with the next one.
   */
  *scrub(kernels: Pick<Kernels, "crc32">, from = 0): Generator<readonly [id: number, bytes: number], undefined> {
    // segment-store/scrubs-used-only
    const isUsed = (id: number): boolean => this.isUsed(id);
    for (const [id, length] of [...this.#stored].filter(([id]) => id >= from).sort(([a], [b]) => a - b)) {
      const segment = this.open(id, length, kernels);
      try {
        for (let first = 0; isUsed(id) && first < segment.blockCount; first += SCRUBBED_BLOCKS) {
          const blocks = segment.blocks(first, Math.min(first + SCRUBBED_BLOCKS, segment.blockCount));
          yield [id, blocks.reduce((sum, { bytes }) => sum + bytes.length, 0)];
        }
        for (let page = 0; isUsed(id) && page < segment.filterPages; page++) segment.filterPage(page);
      } catch (error) {
        if (!hasCode(error, "DATA_CORRUPT")) throw error;
        yield [id, 0];
      }
    }
  }

  #findUnused(): void {
    this.#mayHaveUnused = false;
    this.#sweeps++;
    const used = new Set([...this.#used.values()].flat());
    for (const id of this.#stored.keys())
      if (!used.has(id) && !this.#pinned.has(id) && !this.#unused.has(id)) this.#unused.set(id, this.#sweeps);
  }

  #changed(): void {
    this.#mayHaveUnused = true;
    this.onWork?.();
  }
}
