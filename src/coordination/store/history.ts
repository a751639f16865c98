/**
 * All changes by revision. The changes since the last checkpoint are in memory, the older ones in the engine. While a
 * checkpoint is being written, there are two segments in memory: the frozen one, which is written, and the live one,
 * which receives new changes.
 *
 *     engine: 1 … a    frozen: a+1 … b    live: b+1 …
 *
 * kv-history/one-location. Readers find each main revision in exactly one of the three. Its number alone determines
 *     which.
 * kv-history/dropped-unread. A dropped record is never read again. So it does not matter when it is deleted from the
 *     disk.
 * kv-history/report-corruption. When a read of the engine finds corruption, `onDamage` is called before the read fails.
 * kv-history/no-gap. Revisions that are read from the engine have no gap. This is checked, because a corrupt tree may
 *     silently omit unreachable records. Above the compacted revision, every main revision has records with the subs 0,
 *     1, and so on. The index knows the total number of records.
 */
import { assert } from "../../base/assert.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { SliceMeter } from "../../base/slices.ts";
import type { Engine, EngineSnapshot, EngineWrite } from "../../storage/engine/engine.ts";
import { type HistoryStep, historyRows, readError, type StoredRecord, storedRows } from "./history-rows.ts";
import { decodeRecord, encodeRecord, type HistoryRecord, recordBytes, recordKey, recordWrite } from "./record.ts";

/** Estimated bytes that the deletion of one record adds to a checkpoint. */
const DROP_BYTES = 48;
/** The cost of encoding a record for a checkpoint, in units of one copied byte (`base/slices.ts`). */
const ENCODE_UNITS = 512;

/** Consecutive main revisions, each with the subs 0, 1, and so on. */
class Segment {
  readonly base: number;
  readonly #records: HistoryRecord[] = [];
  /** `#starts[i]` is the position of the first record of the revision `base + i`. */
  readonly #starts: number[] = [];
  bytes = 0;
  /** Records that were compacted and need not be written. */
  readonly dropped = new Set<HistoryRecord>();

  constructor(base: number) {
    this.base = base;
  }

  /** The main revision after the last one. */
  get end(): number {
    return this.base + this.#starts.length;
  }

  get records(): readonly HistoryRecord[] {
    return this.#records;
  }

  append(record: HistoryRecord, main: number): void {
    if (main === this.end) {
      assert(record.sub === 0, "the first change of a revision has sub 0", { main, sub: record.sub });
      this.#starts.push(this.#records.length);
    } else {
      const start = this.#starts[main - this.base];
      assert(main === this.end - 1 && start !== undefined, "revisions follow each other", { main, end: this.end });
      assert(record.sub === this.#records.length - start, "subs follow each other", { main, sub: record.sub });
    }
    this.#records.push(record);
    this.bytes += recordBytes(record);
  }

  /** Adds the revisions of a later segment. */
  join(later: Segment): void {
    for (const [i, start] of later.#starts.entries()) {
      const end = later.#starts[i + 1] ?? later.#records.length;
      for (const record of later.#records.slice(start, end)) this.append(record, later.base + i);
    }
    for (const record of later.dropped) this.dropped.add(record);
  }

  get(main: number, sub: number): HistoryRecord {
    const start = this.#starts[main - this.base];
    const record = start === undefined ? undefined : this.#records[start + sub];
    assert(
      record !== undefined && record.kv.modRevision === main && record.sub === sub,
      "a revision is in its segment",
      {
        main,
        sub,
      },
    );
    return record;
  }

  /** The position of the first record with a main revision ≥ `main`. */
  position(main: number): number {
    if (main <= this.base) return 0;
    return this.#starts[main - this.base] ?? this.#records.length;
  }
}

export class History {
  readonly #engine: Engine;
  readonly #latin1: (bytes: Uint8Array) => string;
  readonly #onDamage: (error: AlthingError) => void;
  #live = new Segment(1);
  #frozen: Segment | undefined;
  /** Pairs (main, sub) of dropped records that are on disk, or will be soon. The next checkpoint deletes them. */
  #drops: number[] = [];
  /** The pairs that the current checkpoint deletes. */
  #frozenDrops: readonly number[] = [];

  /** `onDamage` is called for each read that fails with DATA_CORRUPT. It must not throw. */
  constructor(engine: Engine, latin1: (bytes: Uint8Array) => string, onDamage: (error: AlthingError) => void) {
    this.#engine = engine;
    this.#latin1 = latin1;
    this.#onDamage = onDamage;
  }

  /** Bytes that are only in memory. */
  get dirtyBytes(): number {
    return this.#live.bytes + (this.#frozen?.bytes ?? 0) + (this.#drops.length / 2) * DROP_BYTES;
  }

  /** Records on disk that the current checkpoint or the next one deletes. */
  get dropCount(): number {
    return (this.#drops.length + this.#frozenDrops.length) / 2;
  }

  /** Removes everything from memory. The engine must have all changes up to `revision`. */
  reset(revision: number): void {
    this.#live = new Segment(revision + 1);
    this.#frozen = undefined;
    this.#drops = [];
    this.#frozenDrops = [];
  }

  append(record: HistoryRecord, main: number): void {
    this.#live.append(record, main);
  }

  /** The record of a revision that is in the index. Throws DATA_CORRUPT if the engine has lost it. */
  get(main: number, sub: number): HistoryRecord {
    if (main >= this.#live.base) return this.#live.get(main, sub);
    if (this.#frozen !== undefined && main >= this.#frozen.base) return this.#frozen.get(main, sub);
    const key = recordKey(main, sub);
    try {
      const bytes = this.#engine.get(key);
      if (bytes === undefined) throw new AlthingError("DATA_CORRUPT", "Cannot read a revision: it is missing");
      return decodeRecord(key, bytes, this.#latin1);
    } catch (error) {
      throw this.#readError(error, `revision ${main}.${sub}`);
    }
  }

  /** kv-history/report-corruption. Returns the error with which a read must fail. */
  #readError(error: unknown, what: string): unknown {
    const failure = readError(error, what);
    if (hasCode(failure, "DATA_CORRUPT")) this.#onDamage(failure);
    return failure;
  }

  /** kv-history/report-corruption for rows that are read sequentially. */
  *#watched<Row>(rows: Iterable<Row>): Generator<Row, void, undefined> {
    try {
      yield* rows;
    } catch (error) {
      if (hasCode(error, "DATA_CORRUPT")) this.#onDamage(error);
      throw error;
    }
  }

  #decoded({ main, sub, bytes }: StoredRecord): HistoryRecord {
    try {
      return decodeRecord(recordKey(main, sub), bytes, this.#latin1);
    } catch (error) {
      throw this.#readError(error, `revision ${main}.${sub}`);
    }
  }

  /** True if the records of the revision are in memory. */
  inMemory(main: number): boolean {
    return main >= (this.#frozen ?? this.#live).base;
  }

  /** Marks a record for deletion, because no read can see it any more. */
  drop(main: number, sub: number): void {
    if (main >= this.#live.base) this.#live.dropped.add(this.#live.get(main, sub));
    else this.#drops.push(main, sub);
  }

  /**
   * The changes with from ≤ main ≤ to, in order. Some of those up to `compacted` may be missing. The caller must read
   * all of them before the next command is applied. The revision `from` begins with its change `fromSub`.
   */
  *scan(from: number, to: number, compacted: number, fromSub = 0): Generator<HistoryRecord, void, undefined> {
    const firstInMemory = (this.#frozen ?? this.#live).base;
    if (from < firstInMemory) {
      const rows = storedRows(this.#engine, from, Math.min(to + 1, firstInMemory), compacted, fromSub);
      for (const stored of this.#watched(rows)) yield this.#decoded(stored);
    }
    for (const segment of this.#frozen === undefined ? [this.#live] : [this.#frozen, this.#live]) {
      const end = segment.position(to + 1);
      for (let i = segment.position(from) + (from < segment.base ? 0 : fromSub); i < end; i++) {
        const record = segment.records[i];
        if (record !== undefined) yield record; // always: `end` is at most the number of records
      }
    }
  }

  /**
   * Freezes the segment in memory and returns what a checkpoint must write. The caller must call `settle` when that is
   * durable or has failed. `pause` lets other work run while the records are encoded.
   */
  freeze(): { readonly writes: (pause: () => Promise<void>) => Promise<EngineWrite[]> } {
    assert(this.#frozen === undefined, "kv-history/one-location: one checkpoint at a time");
    const segment = this.#live;
    const drops = this.#drops;
    this.#frozen = segment;
    this.#frozenDrops = drops;
    this.#live = new Segment(segment.end);
    this.#drops = [];
    return {
      writes: async (pause) => {
        const writes: EngineWrite[] = [];
        const meter = new SliceMeter();
        for (const record of segment.records) {
          if (segment.dropped.has(record)) continue;
          writes.push(recordWrite(record));
          if (!meter.spend(ENCODE_UNITS + record.name.length)) continue;
          await pause();
          meter.refill();
        }
        for (let i = 0; i < drops.length; i += 2) {
          writes.push({ type: "delete", key: recordKey(drops[i] ?? 0, drops[i + 1] ?? 0) });
          if (!meter.spend(ENCODE_UNITS)) continue;
          await pause();
          meter.refill();
        }
        return writes;
      },
    };
  }

  /** Ends a checkpoint. If it could not be written, the frozen segment is joined with the live one again. */
  settle(written: boolean): void {
    const frozen = this.#frozen;
    assert(frozen !== undefined, "kv-history/one-location: a checkpoint is being written");
    if (!written) {
      const merged = new Segment(frozen.base);
      merged.join(frozen);
      merged.join(this.#live);
      const drops = [...this.#frozenDrops];
      for (let i = 0; i < this.#drops.length; i += 2) {
        const main = this.#drops[i] ?? 0;
        const sub = this.#drops[i + 1] ?? 0;
        if (main >= merged.base) merged.dropped.add(merged.get(main, sub));
        else drops.push(main, sub);
      }
      this.#live = merged;
      this.#drops = drops;
    }
    this.#frozen = undefined;
    this.#frozenDrops = [];
  }

  /**
   * A frozen copy of all records, without the dropped ones, in the order of their revisions. It can be read while new
   * commands are applied. Some revisions up to `compacted` may be missing. `count` is the number of records that there
   * must be, if that is known (kv-history/no-gap).
   */
  snapshot(compacted: number, count?: number): HistorySnapshot {
    const engine: EngineSnapshot = this.#engine.snapshot();
    const { end, drops, memory } = this.freezeMemory();
    const frozen = { end, compacted, drops, count };
    const rows = (): Generator<HistoryStep, void, undefined> =>
      this.#watched(historyRows(engine, { ...frozen, memory: storedRecords(memory) }));
    const decoded = (row: StoredRecord): HistoryRecord => this.#decoded(row);
    return {
      rows,
      *records() {
        for (const row of rows()) if (row !== undefined) yield decoded(row);
      },
      close: () => engine.close(),
    };
  }

  /** The data that is not in the engine yet. The engine has all revisions before `end`, and perhaps later ones. */
  freezeMemory(): FrozenMemory {
    const segments = this.#frozen === undefined ? [this.#live] : [this.#frozen, this.#live];
    return {
      end: (this.#frozen ?? this.#live).base,
      drops: [...this.#frozenDrops, ...this.#drops],
      memory: segments.flatMap((segment) => segment.records.filter((record) => !segment.dropped.has(record))),
    };
  }
}

export interface FrozenMemory {
  readonly end: number;
  /** Pairs (main, sub) of records that count as deleted. They may be in the engine, in `memory`, or gone. */
  readonly drops: readonly number[];
  readonly memory: readonly HistoryRecord[];
}

function* storedRecords(records: Iterable<HistoryRecord>): Generator<StoredRecord, void, undefined> {
  for (const record of records) yield { main: record.kv.modRevision, sub: record.sub, bytes: encodeRecord(record) };
}

/** Close it after use: until then the engine retains its data. */
export interface HistorySnapshot {
  /** The records in their stored encoding, which suffices for copies and checksums. */
  readonly rows: () => Generator<HistoryStep, void, undefined>;
  readonly records: () => Generator<HistoryRecord, void, undefined>;
  close(): void;
}
