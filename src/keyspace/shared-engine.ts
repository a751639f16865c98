/**
 * One storage engine for all tablets of a node: which rows belong to which tablet, the queue of writes, and the
 * deletion of rows that no tablet needs any more.
 *
 * shared-engine/batch-order. Batches take effect in submission order. Queued batches are combined into one engine
 *     write, with one sync. Each batch is atomic.
 * shared-engine/unique-storage-id. Every storage id in use is recorded in the head of a tablet or in a range tombstone.
 *     So no id is allocated twice, whatever a crash leaves behind.
 * shared-engine/tombstone-last. A range tombstone names ranges of the engine that no tablet reads any more. They are
 *     deleted in bounded steps, and the tombstone last.
 * shared-engine/damage-has-owners. A row or a segment that fails its checksum is reported with the tablets that use
 *     it. Any other corruption, such as that of the engine's tree or of a head, concerns the whole engine.
 *
 * Example of a range tombstone: this node destroys its replica of tablet 1000, which has 100,000 intents under storage
 * id 7. Deleting them all in one write would block the other tablets for seconds. Instead
 *   1. one small batch deletes the head of tablet 1000 and writes tombstone 3, which names the ranges under id 7;
 *   2. each call of `gcStep` deletes about 1,000 rows of these ranges;
 *   3. when no row is left, the tombstone is deleted.
 * After a crash in between, the next start finds tombstone 3 and resumes. Without the tombstone the rows would be
 * orphaned: they would stay permanently, and a later tablet that got id 7 would read them.
 */
import { assert } from "../base/assert.ts";
import { ByteReader, BytesError, ByteWriter, compareBytes } from "../base/bytes.ts";
import { AlthingError, hasCode } from "../base/errors.ts";
import { type GroupId, groupId } from "../base/ids.ts";
import type { Engine, EngineRange, EngineReader, EngineSnapshot, EngineWrite } from "../storage/engine/engine.ts";
import { successor } from "./key-range.ts";
import { SegmentStore } from "./runs/segment-store.ts";
import {
  type EngineSpan,
  headKey,
  headsSpan,
  nodeKeyNumber,
  storageIdOf,
  storageSpan,
  tombstoneKey,
  tombstonesSpan,
} from "./stored-keys.ts";
import { decodeHead, type TabletHead } from "./tablet-head.ts";

/** Waiting batches are merged until they have this many writes. */
const MERGED_WRITES_MAX = 16_384;
const GC_KEYS = 1_024;
const GC_BYTES = 4 * 1024 * 1024;

interface Waiting {
  readonly writes: readonly EngineWrite[];
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

/** A range tombstone, written or not. Its `writes` belong in the batch that takes the ranges from their tablet. */
export interface RangeTombstone {
  readonly number: number;
  readonly writes: readonly EngineWrite[];
}

export class SharedEngine implements EngineReader {
  readonly segments: SegmentStore;
  /** True while the disk is nearly full. Compaction then removes garbage sooner. */
  readonly isSpaceLow: () => boolean;
  /** Returns true if the tablets will be rebuilt and the engine remains in use (shared-engine/damage-has-owners). */
  onTabletDamage: ((tablets: readonly GroupId[], error: AlthingError) => boolean) | undefined;
  /** Called if a write fails with DISK_FAILED, before its callers get the error. The engine accepts no more writes. */
  onDiskFailure: ((error: AlthingError) => void) | undefined;
  #isReporting = true;
  readonly #engine: Engine;
  /** Called once, for the first corruption (DATA_CORRUPT) that is not left to `onTabletDamage`. */
  readonly #damaged: (error: AlthingError) => void;
  #damage: AlthingError | undefined;
  readonly #queue: Waiting[] = [];
  #isWriting = false;
  #lastStorageId = 0;
  #lastTombstone = 0;
  /** The durable tombstones, by their numbers. */
  readonly #tombstones = new Map<number, readonly EngineSpan[]>();
  #isCollecting = false;
  /** Whether there is enough free space for a compaction to write this many bytes. */
  readonly #hasSpaceForDeleted: (bytes: number, freesMore?: boolean) => boolean;

  /** The caller closes the engine. Nothing else may write to it. Throws DATA_CORRUPT, DATA_NEWER. */
  constructor(
    engine: Engine,
    damaged: (error: AlthingError) => void = () => undefined,
    hasSpaceForDeleted: (bytes: number, freesMore?: boolean) => boolean = () => true,
    isSpaceLow: () => boolean = () => false,
  ) {
    this.isSpaceLow = isSpaceLow;
    this.#hasSpaceForDeleted = hasSpaceForDeleted;
    this.#engine = engine;
    this.#damaged = damaged;
    const heads = this.tablets();
    this.segments = new SegmentStore(this, heads, engine.cacheBytes);
    for (const { storageId, pieces = [] } of heads)
      this.#lastStorageId = Math.max(this.#lastStorageId, storageId, ...pieces.map((piece) => piece.storageId));
    for (const [key, bytes] of engine.range(tombstonesSpan)) {
      const spans = decodeTombstone(bytes);
      const number = nodeKeyNumber(key);
      this.#tombstones.set(number, spans);
      this.#lastTombstone = Math.max(this.#lastTombstone, number);
      for (const { from } of spans) this.#lastStorageId = Math.max(this.#lastStorageId, storageIdOf(from));
    }
  }

  /** The tablets of which this node has a checkpoint. */
  tablets(): readonly TabletHead[] {
    const heads: TabletHead[] = [];
    for (const [key, bytes] of [...this.range(headsSpan)])
      heads.push(decodeHead(groupId(nodeKeyNumber(key)), bytes, this));
    return heads;
  }

  head(tablet: GroupId): TabletHead | undefined {
    const bytes = this.get(headKey(tablet));
    return bytes === undefined ? undefined : decodeHead(tablet, bytes, this);
  }

  /** The caller records the id in a head or a tombstone, no later than in the batch with its first rows. */
  newStorageId(): number {
    return ++this.#lastStorageId;
  }

  // Reads. DATA_CORRUPT goes to the listener as well.

  get damage(): AlthingError | undefined {
    return this.#damage;
  }

  get(key: Uint8Array): Uint8Array | undefined {
    try {
      return this.#engine.get(key);
    } catch (error) {
      throw this.#readFailed(error, { from: key, to: successor(key) });
    }
  }

  range(range: EngineRange): Iterable<readonly [key: Uint8Array, value: Uint8Array]> {
    return this.#guarded(this.#engine.range(range), range);
  }

  readPart(key: Uint8Array, offset: number, length: number, buffer?: Uint8Array): Uint8Array {
    try {
      return this.#engine.readPart(key, offset, length, buffer);
    } catch (error) {
      throw this.corrupted(error, nodeKeyNumber(key));
    }
  }

  /** Reports corruption that the caller has found in a segment. Returns the error. */
  corrupted(error: unknown, segment: number): unknown {
    return this.#failed(error, () => this.segments.usersOf(segment));
  }

  /** Runs `read`, whose caller handles DATA_CORRUPT itself: no listener is called. */
  withoutReports<T>(read: () => T): T {
    this.#isReporting = false;
    try {
      return read();
    } finally {
      this.#isReporting = true;
    }
  }

  snapshot(): EngineSnapshot {
    const snapshot = this.#engine.snapshot();
    return {
      get: (key) => {
        try {
          return snapshot.get(key);
        } catch (error) {
          throw this.#readFailed(error, { from: key, to: successor(key) });
        }
      },
      range: (range) => this.#guarded(snapshot.range(range), range),
      readPart: (key, offset, length) => this.readPart(key, offset, length),
      close: () => snapshot.close(),
    };
  }

  *#guarded(
    rows: Iterable<readonly [key: Uint8Array, value: Uint8Array]>,
    range: EngineRange,
  ): Generator<readonly [key: Uint8Array, value: Uint8Array], void, undefined> {
    try {
      yield* rows;
    } catch (error) {
      throw this.#readFailed(error, range);
    }
  }

  /** shared-engine/damage-has-owners. A read of a tablet stays within its own spans. */
  #readFailed(error: unknown, { from, to }: EngineRange): unknown {
    if (!isChecksumError(error) || from === undefined || to === undefined || storageIdOf(from) === 0)
      return this.#failed(error);
    const overlaps = (spans: readonly EngineSpan[]): boolean =>
      spans.some((span) => compareBytes(span.from, to) < 0 && compareBytes(from, span.to) < 0);
    return this.#failed(error, () => {
      const owners = this.tablets().filter((head) => overlaps([storageSpan(head.storageId)]));
      const isGarbage = [...this.#tombstones.values()].some(overlaps);
      return owners.length > 0 || isGarbage ? owners.map(({ tablet }) => tablet) : undefined;
    });
  }

  #failed(error: unknown, owners?: () => readonly GroupId[] | undefined): unknown {
    if (hasCode(error, "DATA_CORRUPT") && this.#damage === undefined && this.#isReporting) {
      const tablets = this.onTabletDamage && owners?.();
      if (tablets !== undefined && this.onTabletDamage?.(tablets, error) === true) return error;
      this.#damage = error;
      this.#damaged(error);
    }
    return error;
  }

  // Writes

  /** Resolves when the batch is durable. Rejects as `Engine.write` does; then nothing of it was written. */
  write(writes: readonly EngineWrite[]): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#queue.push({ writes, resolve, reject });
      if (!this.#isWriting) void this.#drain();
    });
  }

  /** Batches that are not durable yet. */
  get waitingCount(): number {
    return this.#queue.length + (this.#isWriting ? 1 : 0);
  }

  async #drain(): Promise<void> {
    this.#isWriting = true;
    await Promise.resolve(); // batches submitted in the current synchronous run join the first write
    for (let batch = this.#take(); batch.length > 0; batch = this.#take()) {
      const first = batch[0];
      const writes =
        batch.length === 1 && first !== undefined ? first.writes : batch.flatMap((waiting) => waiting.writes);
      try {
        await this.#engine.write(writes);
        for (const { resolve } of batch) resolve();
      } catch (error) {
        // After corruption, the engine rejects writes with DISK_FAILED, but the disk is not the cause.
        if (hasCode(error, "DISK_FAILED") && this.#damage === undefined) this.onDiskFailure?.(error);
        const reason = this.#failed(error);
        for (const { reject } of batch) reject(reason);
      }
    }
    this.#isWriting = false;
  }

  #take(): readonly Waiting[] {
    let count = 0;
    let end = 0;
    for (const { writes } of this.#queue) {
      if (end > 0 && count + writes.length > MERGED_WRITES_MAX) break;
      count += writes.length;
      end++;
    }
    return this.#queue.splice(0, end);
  }

  /** Whether a compaction may write this many bytes, before it frees those that they replace. */
  hasSpaceFor(bytes: number, freesMore: boolean): boolean {
    return this.#hasSpaceForDeleted(bytes, freesMore);
  }

  // Ranges that no tablet needs any more

  /** A tombstone for released ranges. Once its writes are durable, the caller passes it to `scheduleDeletion`. */
  createTombstone(spans: readonly EngineSpan[]): RangeTombstone {
    const number = ++this.#lastTombstone;
    return { number, writes: [{ type: "put", key: tombstoneKey(number), value: encodeTombstone(spans) }] };
  }

  /**
   * A tombstone for everything under a storage id. One is also written before a snapshot is installed under a new id.
   * If the installation does not succeed, the rows are deleted as garbage. If it does, `tombstoneRemoval` removes it.
   */
  createStorageTombstone(storageId: number): RangeTombstone {
    return this.createTombstone([storageSpan(storageId)]);
  }

  tombstoneRemoval({ number }: RangeTombstone): EngineWrite {
    return { type: "delete", key: tombstoneKey(number) };
  }

  /** shared-engine/tombstone-last: the tombstone is durable, so its ranges may be deleted from now on. */
  scheduleDeletion({ number, writes }: RangeTombstone): void {
    const write = writes[0];
    assert(write?.type === "put", "a tombstone is one row");
    this.#tombstones.set(number, decodeTombstone(write.value));
  }

  /** Bytes on disk, and how many of them hold data. */
  size(): ReturnType<Engine["size"]> {
    return this.#engine.size();
  }

  /** Free space inside the engine's file, which all tablets share. */
  reusableBytes(): number {
    return this.#engine.reusableBytes();
  }

  /** Tombstones whose ranges are not deleted completely. */
  get tombstoneCount(): number {
    return this.#tombstones.size;
  }

  /** Deletes some unused segments or rows of tombstones. Returns true if there is more. One call at a time. */
  async gcStep(): Promise<boolean> {
    assert(!this.#isCollecting, "one GC step at a time");
    this.#isCollecting = true;
    try {
      if (await this.segments.sweep()) return true;
      const first = this.#tombstones.entries().next();
      if (first.done === true) return false;
      const [number, spans] = first.value;
      const part = this.#nextPart(spans);
      if (part === undefined) {
        await this.write([{ type: "delete", key: tombstoneKey(number) }]);
        this.#tombstones.delete(number);
      } else await this.write([{ type: "delete-range", ...part }]);
    } finally {
      this.#isCollecting = false;
    }
    return this.#tombstones.size > 0;
  }

  #nextPart(spans: readonly EngineSpan[]): EngineSpan | undefined {
    for (const span of spans) {
      let last: Uint8Array | undefined;
      let bytes = 0;
      try {
        for (const [key, value] of this.#engine.range({ ...span, limit: GC_KEYS })) {
          last = key;
          bytes += value.length;
          if (bytes > GC_BYTES) break;
        }
      } catch (error) {
        if (!isChecksumError(error)) throw this.#failed(error);
        if (last === undefined) return span; // no read gets past this row, and a deletion reads no values
      }
      if (last !== undefined) return { from: span.from, to: successor(last) };
    }
    return undefined;
  }
}

/** Whether one value has failed its checksum, as opposed to the structure of the engine. */
const isChecksumError = (error: unknown): boolean => hasCode(error, "DATA_CORRUPT") && "key" in error.details;

function encodeTombstone(spans: readonly EngineSpan[]): Uint8Array {
  const out = new ByteWriter(256).varint(spans.length);
  for (const { from, to } of spans) out.bytes(from).bytes(to);
  return out.finish();
}

function decodeTombstone(bytes: Uint8Array): readonly EngineSpan[] {
  try {
    const input = new ByteReader(bytes);
    const spans: EngineSpan[] = [];
    for (let left = input.varint(); left > 0; left--) {
      const span = { from: input.bytes().slice(), to: input.bytes().slice() };
      if (compareBytes(span.from, span.to) > 0) throw new BytesError("a range ends before it begins");
      spans.push(span);
    }
    input.end();
    return spans;
  } catch (cause) {
    if (!(cause instanceof BytesError)) throw cause;
    const reason = "a range tombstone in their engine is damaged";
    throw new AlthingError("DATA_CORRUPT", `Cannot open the tablets of this node: ${reason}`, { cause });
  }
}
