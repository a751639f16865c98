/**
 * The change log of a table: during an online schema change, each writer also logs the keys of the rows that it changes
 * (design/sql.md#online-schema-changes).
 *
 *     60 · storage of the log · lane · number   →   the key of the row
 *
 * rewrite-log/complete. A transaction that changes a row of a table with a log commits an entry with the row's key. A
 *     row whose key changes gets two.
 * rewrite-log/lane-order. The entries of one lane become visible in numeric order: one transaction at a time owns the
 *     lane, and releases it only when its outcome is known.
 *
 * So a reader keeps one position per lane, and never reads an entry twice. Nothing is deleted, and writers do not
 * contend here.
 *
 * Without rewrite-log/lane-order: T1 writes entry 5 and stays open. If T2 could write entry 6 of the same lane and
 * commit, the reader would continue after 6, and miss 5.
 */

import { assert } from "../../base/assert.ts";
import { compareBytes, concatBytes, EMPTY_BYTES, equalBytes } from "../../base/bytes.ts";
import { type KeyRange, successor } from "../../keyspace/key-range.ts";
import type { Random } from "../../ports/random.ts";
import { keyName } from "../../txn/key-name.ts";
import { ExternalSort, type SortContext } from "../storage/external-sort.ts";
import { PREFIX_BYTES, storagePrefix, storageRange } from "../storage/row-keys.ts";
import type { StatementReads } from "../storage/statement-reads.ts";

/** A lane id is the node id plus random bytes, because the node may have restarted. */
const LANE_BYTES = 12;
/** Lanes whose transaction has an unknown outcome are never released. Dropping a lane is harmless. */
const LANES_MAX = 4_096;
const PAUSE_ROWS = 4_096;

export interface LogWriter {
  /** True if the transaction has committed or never will. */
  readonly hasEnded: boolean;
}

interface Lane {
  readonly id: Uint8Array;
  count: number;
  writer: LogWriter;
}

/** The lanes of one node, for all logs. Their number is the peak number of concurrent writers. */
export class LogLanes {
  readonly #node: number;
  readonly #random: Random;
  readonly #lanes: Lane[] = [];
  readonly #assigned = new WeakMap<LogWriter, Lane>();

  constructor(node: number, random: Random) {
    this.#node = node;
    this.#random = random;
  }

  /** The key of the next entry that a transaction writes into a log. */
  nextKey(log: number, writer: LogWriter): Uint8Array {
    const lane = this.#assigned.get(writer) ?? this.#acquire(writer);
    const number = new Uint8Array(8);
    new DataView(number.buffer).setBigUint64(0, BigInt(++lane.count));
    return concatBytes([storagePrefix(log), lane.id, number]);
  }

  #acquire(writer: LogWriter): Lane {
    let lane = this.#lanes.find((one) => one.writer.hasEnded); // rewrite-log/lane-order
    if (lane === undefined) {
      const id = concatBytes([new Uint8Array(4), this.#random.bytes(LANE_BYTES - 4)]);
      new DataView(id.buffer, id.byteOffset).setUint32(0, this.#node);
      lane = { id, count: 0, writer };
      if (this.#lanes.push(lane) > LANES_MAX) this.#lanes.shift();
    }
    lane.writer = writer;
    this.#assigned.set(writer, lane);
    return lane;
  }
}

/** The entries between two reads of a log. */
export interface LoggedChanges {
  readonly count: number;
  /** Yields their row keys in batches, each key once. */
  batches(reads: StatementReads, context: SortContext): AsyncIterable<readonly Uint8Array[]>;
}

/** Tails a log. The cost of a poll grows with the new entries and the lanes, not with the earlier entries. */
export class LogReader {
  readonly #range: KeyRange;
  readonly #batchRows: number;
  /** The last entry that was seen in each lane. */
  readonly #positions = new Map<string, Uint8Array>();
  /** The entries seen but not yet taken: their range in each lane, their count, and their row keys if there are few. */
  #spans = new Map<string, KeyRange>();
  #count = 0;
  #keys: Uint8Array[] = [];

  constructor(log: number, batchRows: number) {
    this.#range = storageRange(log);
    this.#batchRows = batchRows;
  }

  /** The number of entries seen but not yet taken. */
  get backlog(): number {
    return this.#count;
  }

  /** Finds and counts the entries that are new at the snapshot of `reads`. Calls `pause` after each page. */
  async poll(reads: StatementReads, pause: () => Promise<void>): Promise<number> {
    const before = this.#count;
    for (const range of this.#unseen()) {
      for await (const page of reads.scan(range)) {
        for (const [entry, row] of page) this.#record(entry, row);
        if (this.#count - before > this.#batchRows) await pause();
      }
    }
    return this.#count - before;
  }

  /** From the last entry of each known lane to the start of the next one. New lanes are in between. */
  #unseen(): readonly KeyRange[] {
    const positions = [...this.#positions.values()].sort(compareBytes);
    return [this.#range.from, ...positions.map(successor)].map((from, i) => {
      const next = positions[i];
      return { from, to: next === undefined ? this.#range.to : laneOf(next) };
    });
  }

  #record(entry: Uint8Array, row: Uint8Array): void {
    const lane = keyName(laneOf(entry));
    const last = this.#positions.get(lane);
    assert(last === undefined || compareBytes(last, entry) < 0, "rewrite-log/lane-order: a lane is read in its order");
    this.#positions.set(lane, entry);
    this.#spans.set(lane, { from: this.#spans.get(lane)?.from ?? entry, to: successor(entry) });
    if (++this.#count <= this.#batchRows) this.#keys.push(row);
  }

  /** Returns all entries seen since the last call. */
  take(): LoggedChanges {
    const [spans, count, keys, batchRows] = [[...this.#spans.values()], this.#count, this.#keys, this.#batchRows];
    [this.#spans, this.#count, this.#keys] = [new Map<string, KeyRange>(), 0, []];
    return {
      count,
      batches: (reads, context) => distinct(count === keys.length ? [keys] : keysIn(spans, reads), batchRows, context),
    };
  }
}

const laneOf = (entry: Uint8Array): Uint8Array => entry.subarray(0, PREFIX_BYTES + LANE_BYTES);

async function* keysIn(spans: readonly KeyRange[], reads: StatementReads): AsyncGenerator<readonly Uint8Array[]> {
  for (const span of spans) for await (const page of reads.scan(span)) yield page.map(([, row]) => row);
}

async function* distinct(
  pages: Iterable<readonly Uint8Array[]> | AsyncIterable<readonly Uint8Array[]>,
  batchRows: number,
  context: SortContext,
): AsyncGenerator<readonly Uint8Array[]> {
  const sort = new ExternalSort(context);
  try {
    for await (const keys of pages) {
      for (const key of keys) sort.buffer.add(0, key, 0, key.length, EMPTY_BYTES, 0, 0);
      await sort.spillIfFull();
    }
    const batch: Uint8Array[] = [];
    let last: Uint8Array = EMPTY_BYTES;
    for (let count = 1, records = await sort.sorted(); await records.next(); count++) {
      if (count % PAUSE_ROWS === 0) await context.pause();
      if (!equalBytes(records.key, last) && batch.push((last = records.key)) === batchRows) yield batch.splice(0);
    }
    if (batch.length > 0) yield batch;
  } finally {
    sort.close();
  }
}
