/**
 * The writes of a large statement. They are packed and sorted per storage, and ingested as segments
 * (design/sql.md#large-statements).
 *
 * write-stream/order-independent. The result is that of a small statement, whatever the order of the writes: a row may
 *     take a key that another row vacates. So all writes of a key are combined before any is sent. Only a statement
 *     that removes nothing may send early, and does so while the keys of a storage ascend. Such keys are
 *     encoded as they arrive, without the sort.
 * write-stream/unique. Two values for one key are a duplicate. So is an insert of a key that has a value, unless the
 *     statement also removes it.
 * write-stream/unchanged. Above READ COMMITTED, an insert fails with 40001 if its key was deleted after the snapshot.
 *     Otherwise the index entries of the deleted row, which the snapshot still has, would lead to the new row.
 * write-stream/bounded. A segment has about `segmentBytes`, however many writes there are.
 *
 * `UPDATE t SET id = id + 1` removes 1 and inserts 2, then removes 2 and inserts 3. The insert of 2 alone would be a
 * duplicate. Combined with the removal, it replaces the row.
 */

import { assert } from "../../base/assert.ts";
import { compareBytes, equalBytes } from "../../base/bytes.ts";
import { markExclusive } from "../../base/exclusive-memory.ts";
import type { CursorRow } from "../../keyspace/runs/provisional-run.ts";
import { segmentCursor } from "../../keyspace/runs/row-merge.ts";
import { openSegment } from "../../keyspace/runs/segment.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { IngestWriter, type RowRule, rowRule } from "../../txn/ingest-writer.ts";
import { portableChecksums } from "../../txn/runs/run-rows.ts";
import { VALUE_OFFSET } from "../../txn/tablet/stored-value.ts";
import type { IngestBatch, TransactionService } from "../../txn/transaction-service.ts";
import type { BatchSizes } from "./batch-sizes.ts";
import { ExternalSort, type SortContext, type SortedRecords } from "./external-sort.ts";
import { storageOfKey, storageRange } from "./row-keys.ts";
import { compareSlices } from "./sort-buffer.ts";
import { sizeError } from "./storage-errors.ts";

/** `put` and `weakPut` need no existence check. `weakPut` has the strength `no-key-update`. */
export const WriteKind = { insert: 0, put: 1, weakPut: 2, remove: 3 } as const;
export type WriteKind = (typeof WriteKind)[keyof typeof WriteKind];

const STRONG = rowRule({ strength: "update" });
/** By `WriteKind`. An insert does not wait for foreign keys that refer to an existing row. */
const rulesOf = (isUnchanged: boolean): readonly RowRule[] => [
  rowRule({ strength: "no-key-update", isAbsent: true, isUnchanged }),
  STRONG,
  rowRule({ strength: "no-key-update" }),
];
/** The next segment is encoded while these are in flight. */
const PENDING_MAX = 2;
/** About a millisecond of merging and encoding. */
const PAUSE_BYTES = 128 * 1024;
/** The cost of a record in addition to its bytes. */
const RECORD_BYTES = 16;

export interface StreamContext extends SortContext {
  readonly limits: TransactionService["limits"];
  readonly kernels: Pick<Kernels, "crc32"> | undefined;
  readonly batchSizes: BatchSizes;
  /** Charges memory, or frees it. Fails with 53200. */
  hold(bytes: number): void;
  hasCapacity(bytes: number): boolean;
}

/** The writes of one storage. */
interface Lane {
  readonly storage: number;
  readonly sort: ExternalSort;
  /** The last key that was sent early. */
  last: Uint8Array | undefined;
  /** A key has been out of order, so nothing more is sent early. */
  isScattered: boolean;
  /** The next segment, with ascending keys above `last`. `sort.buffer` is empty meanwhile. */
  writer: IngestWriter | undefined;
}

const bytesOf = ({ sort, writer }: Lane): number => sort.buffer.length + (writer?.bytes ?? 0);

/** Methods that send return the key of a duplicate, after which the statement has failed. */
export class WriteStream {
  /** write-stream/order-independent: set if the statement only inserts. */
  sendsEarly = false;
  /** write-stream/unchanged: set if the statement reads at its transaction's snapshot. */
  checksChanges = false;
  readonly #context: StreamContext;
  readonly #ingest: (batch: IngestBatch) => Promise<Uint8Array | undefined>;
  readonly #lanes = new Map<number, Lane>();
  #lastLane: Lane | undefined;
  #rules: readonly RowRule[] | undefined;
  readonly #pending: Promise<Uint8Array | undefined>[] = [];
  /** Added since the last `spill`. */
  #newBytes = 0;
  #heldBytes = 0;

  /** `ingest` returns the key of a row that should have been absent. */
  constructor(context: StreamContext, ingest: (batch: IngestBatch) => Promise<Uint8Array | undefined>) {
    this.#context = context;
    this.#ingest = ingest;
  }

  /** True if the caller should call `spill`. */
  get isDue(): boolean {
    return 4 * this.#newBytes >= this.#context.batchSizes.segmentBytes;
  }

  /** Copies `key[0, keyEnd)` and `value[0, valueEnd)`. Fails with 54000. */
  add(kind: WriteKind, key: Uint8Array, keyEnd: number, value: Uint8Array, valueEnd: number): void {
    this.addSlice(kind, key, keyEnd, value, 0, valueEnd);
  }

  /** The same for `value[from, to)`. */
  addSlice(kind: WriteKind, key: Uint8Array, keyEnd: number, value: Uint8Array, from: number, to: number): void {
    checkWrite(keyEnd, to - from, this.#context.limits);
    const storage = storageOfKey(key);
    const lane = this.#lastLane?.storage === storage ? this.#lastLane : this.#laneOf(storage);
    this.#newBytes += keyEnd + to - from;
    if (this.sendsEarly && !lane.isScattered) {
      const { writer } = lane;
      const rule = (this.#rules ??= rulesOf(this.checksChanges))[kind];
      if (rule !== undefined && (writer?.endsBefore(key, keyEnd) ?? isAboveLast(lane, key, keyEnd)))
        return (writer ?? this.#beginSegment(lane)).put(key, 0, keyEnd, value, from, to, rule);
      lane.isScattered = true;
      this.#moveToSort(lane);
    }
    lane.sort.buffer.add(kind, key, 0, keyEnd, value, from, to);
  }

  /** The first segment grows as needed, because a statement may write a few rows to each of many partitions. */
  #beginSegment(lane: Lane): IngestWriter {
    return (lane.writer = lane.last === undefined ? new IngestWriter(this.#context.kernels) : this.#newWriter());
  }

  #moveToSort(lane: Lane): void {
    const { writer, storage, sort } = lane;
    if (writer === undefined) return;
    lane.writer = undefined;
    const segment = openSegment(writer.finish().segment, this.#context.kernels ?? portableChecksums);
    for (const cursor = segmentCursor(segment, storageRange(storage)); cursor.isValid; cursor.next()) {
      const { bytes, start, end, tag } = cursor.rows[0] as CursorRow; // each key has one
      const kind = this.#rules?.indexOf(tag) ?? WriteKind.insert;
      sort.buffer.add(kind, cursor.keyBytes, 0, cursor.keyLength, bytes, start + VALUE_OFFSET, end);
    }
  }

  #laneOf(storage: number): Lane {
    let lane = this.#lanes.get(storage);
    if (lane === undefined) {
      const sort = new ExternalSort(this.#context);
      this.#lanes.set(storage, (lane = { storage, sort, last: undefined, isScattered: false, writer: undefined }));
    }
    return (this.#lastLane = lane);
  }

  /** Bounds the memory: sends what can be sent early, and moves other writes to temporary files. */
  async spill(): Promise<Uint8Array | undefined> {
    const context = this.#context;
    const { segmentBytes, sortBytes } = context.batchSizes;
    this.#newBytes = 0;
    for (const lane of this.#lanes.values()) {
      const duplicate = (lane.writer?.bytes ?? 0) >= segmentBytes ? await this.#sendEncoded(lane) : undefined;
      if (duplicate !== undefined) return duplicate;
    }
    const lanes = [...this.#lanes.values()].sort((a, b) => bytesOf(b) - bytesOf(a));
    let bytes = lanes.reduce((sum, lane) => sum + bytesOf(lane), 0);
    for (const lane of lanes) {
      // A buffer may be half empty
      if (bytes < sortBytes && context.hasCapacity(2 * bytes - this.#heldBytes)) break;
      bytes -= bytesOf(lane);
      this.#moveToSort(lane);
      await lane.sort.spill();
    }
    this.#setHeldBytes(2 * bytes);
    return undefined;
  }

  async #sendEncoded(lane: Lane): Promise<Uint8Array | undefined> {
    const duplicate = lane.writer === undefined ? undefined : await this.#drain(PENDING_MAX - 1);
    const { writer } = lane;
    if (duplicate !== undefined || writer === undefined) return duplicate;
    lane.writer = undefined;
    lane.last = writer.lastKey();
    this.#track(writer.finish());
    return undefined;
  }

  #newWriter(): IngestWriter {
    const { kernels, batchSizes } = this.#context;
    return new IngestWriter(kernels, Math.ceil(1.5 * batchSizes.segmentBytes));
  }

  /** Sends all writes, and waits for their results. */
  async finish(): Promise<Uint8Array | undefined> {
    for (const lane of this.#lanes.values()) {
      if (lane.sort.hasSpilled) this.#moveToSort(lane); // so that the segments do not overlap
      const duplicate = await (lane.writer === undefined
        ? this.#send(await lane.sort.sorted())
        : this.#sendEncoded(lane));
      if (duplicate !== undefined) return duplicate;
    }
    return await this.#drain(0);
  }

  /** After a duplicate: the last value for this key that has not been sent early, if any. */
  async find(key: Uint8Array): Promise<Uint8Array | undefined> {
    const lane = this.#lanes.get(storageOfKey(key));
    if (lane !== undefined) this.#moveToSort(lane);
    const records = await lane?.sort.sorted();
    let found: Uint8Array | undefined;
    for (let count = 1; records !== undefined && (await records.next()); count++) {
      if (compareBytes(records.key, key) > 0) break;
      if (records.tag !== WriteKind.remove && equalBytes(records.key, key)) found = records.value;
      if (count % 4_096 === 0) await this.#context.pause();
    }
    return found;
  }

  close(): void {
    for (const { sort } of this.#lanes.values()) sort.close();
    this.#lanes.clear();
    this.#lastLane = undefined;
    this.#setHeldBytes(0);
  }

  #setHeldBytes(bytes: number): void {
    this.#context.hold(bytes - this.#heldBytes);
    this.#heldBytes = bytes;
  }

  async #send(records: SortedRecords): Promise<Uint8Array | undefined> {
    const { batchSizes } = this.#context;
    const { segmentBytes } = batchSizes;
    const rowsMax = this.sendsEarly ? Number.POSITIVE_INFINITY : batchSizes.segmentRows;
    const encoder = new SegmentEncoder(records, rulesOf(this.checksChanges), () => this.#newWriter());
    for (;;) {
      const state = encoder.encode(Math.min(PAUSE_BYTES, segmentBytes));
      if (state instanceof Promise) await state;
      else if (state instanceof Uint8Array) return (await this.#drain(0)) ?? state;
      else if (state === "paused" && encoder.bytes < segmentBytes && encoder.rows < rowsMax)
        await this.#context.pause();
      else {
        const batch = encoder.take();
        const duplicate = await this.#drain(PENDING_MAX - 1);
        if (duplicate !== undefined) return duplicate;
        if (batch !== undefined) this.#track(batch);
        if (state === "done") return undefined;
      }
    }
  }

  #track(batch: IngestBatch): void {
    markExclusive(batch.segment); // it is freed once a tablet has it
    const result = this.#ingest(batch);
    result.catch(() => undefined); // `#drain` sees the failure, unless the statement has failed already
    this.#pending.push(result);
  }

  async #drain(count: number): Promise<Uint8Array | undefined> {
    while (this.#pending.length > count) {
      const duplicate = await this.#pending.shift();
      if (duplicate !== undefined) return duplicate;
    }
    return undefined;
  }
}

const isAboveLast = ({ last }: Lane, key: Uint8Array, length: number): boolean =>
  last === undefined || compareSlices(last, 0, last.length, key, 0, length) < 0;

/** Combines the writes of each key (write-stream/order-independent), and encodes them. */
class SegmentEncoder {
  readonly #records: SortedRecords;
  readonly #rules: readonly RowRule[];
  readonly #newWriter: () => IngestWriter;
  #writer: IngestWriter | undefined;
  /** The result of `records.next()`, if the encoder had to wait for it. */
  #hasNext: boolean | undefined;
  #workBeforeWait = 0;
  /** The combined write of the current key. */
  #bytes: Uint8Array | undefined;
  #kind = 0;
  #keyStart = 0;
  #keyEnd = 0;
  #valueEnd = 0;
  #hasRemoval = false;

  constructor(records: SortedRecords, rules: readonly RowRule[], newWriter: () => IngestWriter) {
    this.#records = records;
    this.#rules = rules;
    this.#newWriter = newWriter;
  }

  get bytes(): number {
    return this.#writer?.bytes ?? 0;
  }

  get rows(): number {
    return this.#writer?.rows ?? 0;
  }

  take(): IngestBatch | undefined {
    const batch = this.#writer?.finish();
    this.#writer = undefined;
    return batch;
  }

  /** Encodes about `limit` bytes. Returns a promise if it has to wait for records, or the key of a duplicate. */
  encode(limit: number): "done" | "paused" | Promise<void> | Uint8Array {
    const records = this.#records;
    for (let work = this.#workBeforeWait; work < limit;) {
      const hasNext = this.#hasNext ?? records.next();
      if (typeof hasNext !== "boolean") return this.#waitFor(hasNext, work);
      this.#hasNext = undefined;
      const { bytes, tag, keyStart, keyEnd, valueEnd } = records;
      const last = this.#bytes;
      if (hasNext && last !== undefined && this.#isCurrentKey(last, bytes, keyStart, keyEnd)) {
        if (tag !== WriteKind.remove && this.#kind !== WriteKind.remove) return records.key; // write-stream/unique
        this.#hasRemoval = true;
        if (tag === WriteKind.remove) continue;
      } else {
        if (last !== undefined) this.#write(last);
        if (!hasNext) return "done";
        this.#hasRemoval = false;
      }
      this.#bytes = bytes;
      this.#kind = tag;
      this.#keyStart = keyStart;
      this.#keyEnd = keyEnd;
      this.#valueEnd = valueEnd;
      work += RECORD_BYTES + valueEnd - keyStart;
    }
    this.#workBeforeWait = 0;
    return "paused";
  }

  /** write-stream/bounded: the work still counts, because a merge may wait more often than it reaches the limit. */
  async #waitFor(next: Promise<boolean>, work: number): Promise<void> {
    this.#workBeforeWait = work;
    this.#hasNext = await next;
  }

  /** Adjacent keys usually differ in their length or their last byte. */
  #isCurrentKey(last: Uint8Array, bytes: Uint8Array, from: number, to: number): boolean {
    const end = this.#keyEnd;
    if (end - this.#keyStart !== to - from || last[end - 1] !== bytes[to - 1]) return false;
    return compareSlices(last, this.#keyStart, end, bytes, from, to) === 0;
  }

  #write(bytes: Uint8Array): void {
    const writer = (this.#writer ??= this.#newWriter());
    if (this.#kind === WriteKind.remove) return writer.delete(bytes, this.#keyStart, this.#keyEnd, STRONG);
    const rule = this.#hasRemoval ? STRONG : this.#rules[this.#kind];
    assert(rule !== undefined, "a record has the kind of a write");
    writer.put(bytes, this.#keyStart, this.#keyEnd, bytes, this.#keyEnd, this.#valueEnd, rule);
  }
}

/** Fails with 54000. */
export function checkWrite(keyBytes: number, valueBytes: number, limits: TransactionService["limits"]): void {
  if (keyBytes <= limits.keyBytesMax && valueBytes <= limits.valueBytesMax) return;
  const why =
    keyBytes > limits.keyBytesMax
      ? `a key is longer than ${limits.keyBytesMax} bytes`
      : `a value is longer than ${limits.valueBytesMax} bytes`;
  throw sizeError(why);
}
