/**
 * A map output buffer for keys that repeat: a hash table groups the records, so each key is stored, partitioned and
 * sorted once. The number of a key in that table is the index of its group.
 *
 * group-buffer/arrival-order. It gives the records in the order of a `RecordBuffer` (shuffle/stable-sort).
 */
import { f64 } from "../codecs.ts";
import { Arena, ArenaCursor } from "./arena.ts";
import { NumberTable } from "./number-table.ts";
import type { Partitioner } from "./partitioner.ts";
import type { MapBuffer } from "./record-buffer.ts";
import type { RunWriter } from "./run-file.ts";
import type { ShufflePlan } from "./shuffle-plan.ts";
import { toStarts } from "./sort.ts";
import type { SortedRecords } from "./sorted-records.ts";

/** The memory that the columns and `sorted` need per record, besides its value. */
const RECORD_BYTES = 24;
/**
 * After these numbers of records, it gives up if a larger share of them has a new key. There are then probably more
 * than half a million keys, so few will repeat within one buffer.
 */
const [FIRST_TRIAL, FIRST_SHARE] = [16_384, 0.99];
const [SECOND_TRIAL, SECOND_SHARE] = [131_072, 0.9];
/** With fewer records per key, the table costs more than it saves. */
const WORTHWHILE = 3;

export class GroupBuffer implements MapBuffer {
  readonly isCombined = false;
  readonly #plan: ShufflePlan;
  readonly #budget: number;
  readonly #keys: NumberTable;
  readonly #values = new Arena();
  /** By record: its group, and where its value starts. They are signed, or V8 would compute offsets as floats. */
  #groups: Int32Array = new Int32Array(1024);
  #starts: Int32Array = new Int32Array(1024);
  #count = 0;
  #groupCount = 0;
  isFull = false;
  /** Whether the first records have shown that keys do not repeat. `isFull` is then true too. */
  isUseless = false;

  /** The partitioner must not need the key, because it is called once for each. */
  constructor(plan: ShufflePlan, partitioner: Partitioner, budgetBytes: number) {
    this.#plan = plan;
    this.#budget = budgetBytes;
    const join = (group: number, record: number): number => (this.#groups[record] = group);
    const first = (record: number): number => join(this.#groupCount++, record);
    this.#keys = new NumberTable({ ...plan, start: undefined }, join, partitioner, budgetBytes, first);
  }

  get isEmpty(): boolean {
    return this.#count === 0;
  }

  get isWasteful(): boolean {
    return this.#count >= FIRST_TRIAL && this.#count < this.#keys.count * WORTHWHILE;
  }

  add(key: unknown, value: unknown): void {
    const values = this.#values;
    const plan = this.#plan;
    const record = this.#count;
    if (record + 1 === this.#starts.length) this.#grow(); // one more start follows the last record
    values.length = this.#starts[record] as number; // drops the value of a record that has failed
    plan.value.write(values, plan.start === undefined ? value : plan.start(value), true);
    const keys = this.#keys;
    keys.add(key, record);
    this.#starts[++this.#count] = values.length;
    if (this.#count === FIRST_TRIAL) this.isUseless = keys.count > FIRST_TRIAL * FIRST_SHARE;
    else if (this.#count === SECOND_TRIAL) this.isUseless = keys.count > SECOND_TRIAL * SECOND_SHARE;
    // record-buffer/memory-budget
    this.isFull =
      this.isUseless || keys.isFull || keys.byteCount + values.length + this.#count * RECORD_BYTES >= this.#budget;
  }

  #grow(): void {
    const [groups, starts] = [new Int32Array(2 * this.#groups.length), new Int32Array(2 * this.#starts.length)];
    groups.set(this.#groups);
    starts.set(this.#starts);
    [this.#groups, this.#starts] = [groups, starts];
  }

  sorted(): SortedRecords {
    const keys = this.#keys.sorted();
    const groups = this.#groups.subarray(0, this.#count);
    const ends = new Int32Array(this.#groupCount);
    count(groups, ends);
    toStarts(ends, 0);
    return new GroupedRecords(keys, this.#values, ends, scatter(groups, this.#starts, ends));
  }

  clear(): void {
    this.#keys.clear();
    this.#count = 0;
    this.#groupCount = 0;
    this.isFull = false;
  }

  close(): void {
    this.#keys.close();
    this.#values.release();
  }
}

// A counting sort. All indexes are in range, because each group has a count.

function count(groups: Int32Array, counts: Int32Array): void {
  for (let i = 0; i < groups.length; i++) (counts[groups[i] as number] as number) += 1;
}

/** Returns where each value starts and ends, by group. It moves `offsets` from the start of each group to its end. */
function scatter(groups: Int32Array, starts: Int32Array, offsets: Int32Array): Int32Array {
  const ranges = new Int32Array(2 * groups.length);
  for (let i = 0; i < groups.length; i++) {
    const at = 2 * (offsets[groups[i] as number] as number)++;
    ranges[at] = starts[i] as number;
    ranges[at + 1] = starts[i + 1] as number;
  }
  return ranges;
}

/** Puts each value of a group after a copy of its key. */
export class GroupedRecords implements SortedRecords {
  partition = -1;
  bytes: Uint8Array;
  view: DataView;
  readonly keyAt = 0;
  keyEnd = 0;
  valueEnd = 0;
  isRepeat = false;
  readonly #keys: SortedRecords;
  readonly #values: DataView;
  readonly #ends: Int32Array;
  readonly #ranges: Int32Array;
  readonly #record = new Arena(1024);
  readonly #cursor = new ArenaCursor(this.#record.bytes);
  /** The rest of the current group in `#ranges`. */
  #next = 0;
  #end = 0;

  constructor(keys: SortedRecords, values: Arena, ends: Int32Array, ranges: Int32Array) {
    this.#keys = keys;
    this.#values = values.view;
    this.#ends = ends;
    this.#ranges = ranges;
    this.bytes = this.#record.bytes;
    this.view = this.#record.view;
  }

  next(): boolean {
    this.isRepeat = this.#next < this.#end;
    if (!this.isRepeat && !this.#nextGroup()) return false;
    const record = this.#record;
    const at = 2 * this.#next++;
    record.length = this.keyEnd;
    record.appendWords(this.#values, this.#ranges[at] as number, this.#ranges[at + 1] as number);
    this.valueEnd = record.length;
    if (this.bytes !== record.bytes) [this.bytes, this.view] = [record.bytes, record.view];
    return true;
  }

  /** Instead of `next`: writes all records, without a copy of each. */
  writeTo(writer: RunWriter): void {
    while (this.#nextGroup()) writer.addGroup(this.#keys, this.#values, this.#ranges, 2 * this.#next, 2 * this.#end);
  }

  #nextGroup(): boolean {
    const keys = this.#keys;
    if (!keys.next()) return false;
    const group = f64.read(this.#cursor.move(keys.bytes, keys.keyEnd, keys.valueEnd), true) | 0;
    this.#next = group === 0 ? 0 : (this.#ends[group - 1] as number);
    this.#end = this.#ends[group] as number;
    this.partition = keys.partition;
    this.#record.length = 0;
    this.#record.appendWords(keys.view, keys.keyAt, keys.keyEnd);
    this.keyEnd = this.#record.length;
    return true;
  }
}
