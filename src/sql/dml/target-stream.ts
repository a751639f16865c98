/**
 * The target rows of a large UPDATE or DELETE. They are written in batches, and each write is also the row's lock.
 * Source  PostgreSQL 15, EvalPlanQual() in src/backend/executor/execMain.c, for the treatment of changed rows.
 *
 * target-stream/written-first. A row's index entries, checks and RETURNING follow only after its tablet has accepted
 *     the row, so they never derive from a version that another transaction has replaced.
 * target-stream/recheck. At READ COMMITTED, a row that has changed since the snapshot is evaluated again in its newest
 *     version, under its lock. Everything else that the statement reads stays at the snapshot.
 * target-stream/skipped-row. A row that a BEFORE trigger skips is locked too, and rechecked if it has changed.
 * target-stream/failed-row. If a BEFORE trigger or a constraint rejects a row, the row is locked. The error stands only
 *     if the row has not changed. Otherwise the row is rechecked.
 * target-stream/moved-row. If another transaction has changed the primary key of a target row, the statement locks its
 *     remaining rows and restarts. A deleted row is only skipped. To tell them apart, a change of a primary key also
 *     deletes a marker key. That key never has a value, so garbage collection removes the marker.
 * target-stream/deleted-row. A row that was deleted is skipped even if a new row has its key. Without other unique
 *     keys, only a deletion or a move writes a row with the strength `update`. With them, so does a change of such a
 *     key, which must not be skipped: the statement then rechecks the new row, as if it had begun later.
 * target-stream/same-partner. It also restarts if a column on which it joins has changed in a row. A recheck
 *     could match the new value with a row of the old snapshot, although both never existed at the same time.
 *
 *     T1 runs `UPDATE t SET n = n + 1 WHERE n < 9`, and reads row 7 with n = 5. T2 sets n = 8 in row 7, and commits.
 *     T1 sends n = 6. The tablet locks row 7 and reports it as changed. T1 reads n = 8, and writes n = 9.
 *
 * Rows that arrive out of key order are sorted first. Otherwise each batch would overlap all earlier ones. A row that
 * is large before or after the change is locked first, so that no chunks are written for a version that is rejected.
 */

import { ByteWriter, compareBytes, EMPTY_BYTES, equalBytes } from "../../base/bytes.ts";
import { IngestWriter, rowRule } from "../../txn/ingest-writer.ts";
import { keyName } from "../../txn/key-name.ts";
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import type { Table } from "../catalog/relation.ts";
import { type QueryRows, rowChanged, type TargetRows } from "../query/query-plan.ts";
import { RowFormat } from "../query/run/row-file.ts";
import { bytesOf } from "../query/run/runtime.ts";
import { isRaised, SqlError } from "../sql-error.ts";
import { ExternalSort } from "../storage/external-sort.ts";
import { newestChunks } from "../storage/large-values.ts";
import { isChunkKey, moveMarkerOf } from "../storage/row-keys.ts";
import { SortBuffer } from "../storage/sort-buffer.ts";
import type { StatementReads, StoredRow } from "../storage/statement-reads.ts";
import { checkWrite } from "../storage/write-stream.ts";
import { isLargeRow } from "../values/large-row.ts";
import { isLongRow } from "../values/long-output.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { ChangeExecution } from "./change-execution.ts";
import { updatesOf } from "./large-rows.ts";
import { spillWrites } from "./large-writes.ts";
import type { ChangeRun } from "./planned-change.ts";
import {
  applyChange,
  changeOf,
  keyOfTarget,
  type RowChange,
  storedOfTarget,
  type TargetChange,
} from "./target-change.ts";

const RULES = {
  update: rowRule({ strength: "update", isUnchanged: true }),
  "no-key-update": rowRule({ strength: "no-key-update", isUnchanged: true }),
  lock: rowRule({ strength: "no-key-update" }),
} as const;
/** The memory of a batch, as a multiple of the size of a segment. */
const MEMORY_FACTOR = 4;
/** About a millisecond of work. */
const PAUSE_ROWS = 512;

/** Keeps the rows that need more work once they are written: packed, unless RETURNING needs all their values. */
class Batch {
  readonly segment: IngestWriter;
  readonly changes: RowChange[] = [];
  /** The stored row before each change, and for UPDATE after it. */
  readonly before = new SortBuffer();
  readonly after = new SortBuffer();
  /** target-stream/skipped-row: the names of the keys that are only locked. */
  readonly skipped = new Set<string>();
  keptBytes = 0;
  lastKey: Uint8Array = EMPTY_BYTES;

  constructor(segment: IngestWriter) {
    this.segment = segment;
  }
}

export class TargetStream {
  readonly #plan: TargetChange;
  readonly #execution: ChangeExecution;
  readonly #emit: Parameters<ChangeRun>[1];
  /** DELETE has nothing more to do for a row than to delete it. */
  readonly #isRowAlone: boolean;
  /** Subscribers, AFTER ROW triggers or transition tables need each row. */
  readonly #isWatched: boolean;
  /** The lock of a row whose keys do not change, or whose change is unknown. */
  readonly #weakestStrength: "update" | "no-key-update";
  #batch: Batch | undefined;
  /** The batch in flight. The next one is computed meanwhile. */
  #sent: { readonly batch: Batch; readonly changed: Promise<readonly Uint8Array[]> } | undefined;
  #recheck: ReturnType<TargetRows["planRecheck"]> | undefined;
  /** target-stream/moved-row */
  #mustRestart = false;
  #count = 0;
  #work = 0;

  constructor(plan: TargetChange, execution: ChangeExecution, emit: Parameters<ChangeRun>[1]) {
    const { table } = plan.targets;
    this.#plan = plan;
    this.#execution = execution;
    this.#emit = emit;
    this.#weakestStrength = plan.assign === undefined ? "update" : "no-key-update";
    this.#isWatched =
      plan.writer.capture !== undefined ||
      plan.writer.triggers?.watches(plan.assign === undefined ? "DELETE" : "UPDATE") === true;
    const hasEntries = table.indexes.some(({ storage }) => storage !== table.rows.storage);
    this.#isRowAlone = !hasEntries && table.changeLog === undefined && !execution.work.isReferenced(table);
  }

  /** Changes the rows of `first` and the rest of `source`. Returns their number. Fails with RowChanged. */
  async run(first: readonly SqlRow[], source: QueryRows): Promise<number> {
    const { statement, environment, session } = this.#execution;
    const { table, types } = this.#plan.targets;
    const [format, out] = [new RowFormat(types, environment.types), new ByteWriter()];
    const scattered = new ExternalSort(statement.large);
    const changeCount = session.changeCountOf(table);
    await session.lockForWrites(table);
    try {
      let last: Uint8Array | undefined = EMPTY_BYTES;
      for (let rows: readonly SqlRow[] | undefined = first; rows !== undefined; rows = await source.next()) {
        for (const row of rows) {
          const key = keyOfTarget(row);
          const isInOrder: boolean = last !== undefined && compareBytes(last, key) < 0;
          if (isLargeRow(storedOfTarget(row)) || (!isInOrder && isLongRow(row))) {
            await this.#evaluate(row, (change) => this.#changeAlone(key, change));
            continue;
          }
          last = isInOrder ? key : undefined;
          if (last === undefined) {
            format.write(out.clear(), row);
            scattered.buffer.add(0, key, 0, key.length, out.finish(), 0, out.length);
          }
          const added = last === undefined ? (scattered.spillIfFull() ?? this.#pause()) : this.#add(row);
          if (added !== undefined) await added;
        }
      }
      await this.#send();
      for (const records = await scattered.sorted(); await records.next();) {
        for (const row of format.readRows(records.value, 1).rows) await this.#add(row);
      }
      await this.#send();
      await this.#send(); // completes the last batch
      if (session.changeCountOf(table) !== changeCount) throw nestedChange(table);
      if (this.#mustRestart) throw rowChanged;
      return this.#count;
    } finally {
      scattered.close();
    }
  }

  #add(row: SqlRow): Promise<void> | undefined {
    return this.#mustRestart ? this.#lock(keyOfTarget(row)) : this.#evaluate(row, (change) => this.#push(row, change));
  }

  /** Computes the change of a row that is not locked yet, and passes it to `write`. */
  #evaluate(row: SqlRow, write: (change?: RowChange) => Promise<void> | undefined): Promise<void> | undefined {
    let change: ReturnType<typeof changeOf>;
    try {
      change = changeOf(this.#plan, row, this.#execution);
    } catch (error) {
      return this.#failIfUnchanged(row, error);
    }
    if (!(change instanceof Promise)) return write(change);
    return change.then(write, (error: unknown) => this.#failIfUnchanged(row, error));
  }

  /** target-stream/failed-row */
  async #failIfUnchanged(row: SqlRow, error: unknown): Promise<void> {
    if (!dependsOnRow(error)) throw error;
    await this.#send();
    await this.#send(); // lock-order/no-later-locks: the earlier rows are locked now
    if (await this.#lockOrRecheck(keyOfTarget(row), this.#weakestStrength)) throw error;
  }

  /** The row cannot move while the statement runs again. */
  #lock(key: Uint8Array): Promise<void> | undefined {
    const batch = this.#batchFor(key);
    batch.segment.lock(key, 0, key.length, RULES.lock);
    return this.#sendIfFull(batch);
  }

  /** target-stream/skipped-row. The lock is part of the batch, to keep lock-order/no-later-locks. */
  #skip(key: Uint8Array): Promise<void> | undefined {
    const batch = this.#batchFor(key);
    batch.segment.lock(key, 0, key.length, RULES[this.#weakestStrength]);
    batch.skipped.add(keyName(key));
    return this.#sendIfFull(batch);
  }

  #push(row: SqlRow, change: RowChange | undefined): Promise<void> | undefined {
    const key = keyOfTarget(row);
    if (change === undefined) return this.#skip(key);
    const { before, after } = change;
    const { writer, targets } = this.#plan;
    const stored = storedOfTarget(row);
    const value =
      after === undefined
        ? EMPTY_BYTES
        : writer.encoder.encode(after, this.#execution, updatesOf(stored, this.#execution));
    if (value === undefined) return this.#changeAlone(key, change);
    const batch = this.#batchFor(key);
    const strength = after && writer.strengthOf(key, before, after);
    checkWrite(key.length, value.length, this.#execution.statement.large.limits);
    if (strength === undefined) batch.segment.delete(key, 0, key.length, RULES.update);
    else batch.segment.put(key, 0, key.length, value, 0, value.length, RULES[strength]);
    if (targets.returning !== undefined) {
      batch.changes.push({ row, before, after, written: value });
      batch.keptBytes += bytesOf(row) + value.length;
    } else if (this.#isWatched || !(after === undefined ? this.#isRowAlone : writer.changesOnlyRow(before, after))) {
      batch.before.add(0, key, 0, key.length, stored, 0, stored.length);
      if (after !== undefined) batch.after.add(0, key, 0, 0, value, 0, value.length);
      batch.keptBytes = batch.before.length + batch.after.length;
    }
    return this.#sendIfFull(batch);
  }

  #batchFor(key: Uint8Array): Batch {
    const batch = (this.#batch ??= new Batch(new IngestWriter(this.#execution.statement.large.kernels)));
    batch.lastKey = key;
    return batch;
  }

  #sendIfFull({ segment, keptBytes }: Batch): Promise<void> | undefined {
    const { batchSizes } = this.#execution.statement.large;
    const isFull = Math.max(segment.bytes, keptBytes / MEMORY_FACTOR) >= batchSizes.segmentBytes;
    return isFull || segment.rows >= batchSizes.segmentRows ? this.#send() : this.#pause();
  }

  /** Without `change`, a trigger has skipped the row. */
  async #changeAlone(key: Uint8Array, change: RowChange | undefined): Promise<void> {
    const strength =
      change?.after === undefined
        ? this.#weakestStrength
        : (this.#plan.writer.strengthOf(key, change.before, change.after) ?? "update");
    if (!(await this.#lockOrRecheck(key, strength)) || change === undefined) return;
    await this.#apply([change]);
    this.#count++;
  }

  /** Returns true if the caller may continue with the row's version in the snapshot. */
  async #lockOrRecheck(key: Uint8Array, strength: LockStrength): Promise<boolean> {
    const [state] = await this.#execution.session.lockRows(this.#plan.targets.table, [key], strength);
    if (state === "changed") this.#mustRestart ||= await this.#needsRestart([key]);
    if (this.#mustRestart) return false;
    if (state === "changed") await this.#evaluateAgain([key]);
    return state !== "changed";
  }

  #pause(): Promise<void> | undefined {
    const execution = this.#execution;
    if (++this.#work < PAUSE_ROWS && !execution.environment.budget.isDue) return undefined;
    this.#work = 0;
    execution.check?.();
    return execution.pause?.();
  }

  /** Sends the current batch, if there is one, and completes the previous one. */
  async #send(): Promise<void> {
    const [batch, previous] = [this.#batch, this.#sent];
    const { statement, environment, session } = this.#execution;
    [this.#batch, this.#sent] = [undefined, undefined];
    const changed = await previous?.changed;
    if (batch !== undefined) {
      environment.budget.checkCapacity(2 * (batch.segment.bytes + batch.keptBytes));
      this.#count += batch.segment.rows - batch.skipped.size;
      this.#sent = { batch, changed: statement.writes.writeUnchanged(batch.segment.finish(), batch.lastKey) };
      this.#sent.changed.catch(() => undefined); // the next call sees the failure, unless the statement has failed
    }
    if (previous === undefined || changed === undefined) return;
    this.#mustRestart ||= await this.#needsRestart(changed);
    if (this.#mustRestart) return;
    await this.#apply(this.#writtenIn(previous.batch, new Set(changed.map(keyName))));
    const { segment, skipped } = previous.batch;
    const unwritten = changed.filter((key) => !skipped.has(keyName(key))).length;
    this.#count -= unwritten;
    this.#plan.writer.counters[this.#plan.assign === undefined ? "deleted" : "updated"] +=
      segment.rows - skipped.size - unwritten;
    const { keys } = session.batchSizes;
    for (let at = 0; at < changed.length; at += keys) await this.#evaluateAgain(changed.slice(at, at + keys));
  }

  /** The rows are locked, so a marker of target-stream/moved-row can only be from a transaction that has committed. */
  async #needsRestart(keys: readonly Uint8Array[]): Promise<boolean> {
    if (await this.#hasOtherPartner(keys)) return true;
    if (this.#plan.targets.table.rows.key.length === 0) return false;
    const states = await this.#execution.statement.lock(keys.map(moveMarkerOf), "key-share", "wait");
    return states.includes("changed");
  }

  /** target-stream/same-partner */
  async #hasOtherPartner(keys: readonly Uint8Array[]): Promise<boolean> {
    const { targets, writer } = this.#plan;
    const { statement, session } = this.#execution;
    if (targets.joinColumns.length === 0) return false;
    const reader = writer.reader();
    const field = (row: Uint8Array, position: number): Uint8Array | undefined =>
      reader.open(row).locate(position) ? row.subarray(reader.from, reader.to) : undefined;
    const differs = (before: Uint8Array, after: Uint8Array, position: number): boolean => {
      const [a, b] = [field(before, position), field(after, position)];
      return a === undefined || b === undefined ? a !== b : !equalBytes(a, b);
    };
    for (let at = 0; at < keys.length; at += session.batchSizes.keys) {
      const batch = keys.slice(at, at + session.batchSizes.keys);
      const [old, newest] = [await statement.get(batch), await statement.getNewest(batch)];
      for (const [i, after] of newest.entries()) {
        const before = old[i];
        if (before === undefined || after === undefined) continue;
        if (isLargeRow(before) || isLargeRow(after)) return true; // their values may be out of line
        if (targets.joinColumns.some((position) => differs(before, after, position))) return true;
      }
    }
    return false;
  }

  /** target-stream/written-first. `changed`: the names of the keys that were not written. */
  *#writtenIn({ changes, before, after }: Batch, changed: ReadonlySet<string>): Generator<RowChange> {
    const isWritten = (key: Uint8Array): boolean => changed.size === 0 || !changed.has(keyName(key));
    for (const change of changes) if (isWritten(keyOfTarget(change.row))) yield change;
    const reader = this.#plan.writer.reader();
    for (let i = 0; i < before.count; i++) {
      const key = before.keyAt(i);
      if (!isWritten(key)) continue;
      const written = after.count === 0 ? EMPTY_BYTES : after.valueAt(i);
      const values = after.count === 0 ? undefined : reader.open(written).values();
      yield { row: [key], before: reader.open(before.valueAt(i)).values(), after: values, written };
    }
  }

  /** target-stream/recheck */
  async #evaluateAgain(keys: readonly Uint8Array[]): Promise<void> {
    const execution = { ...this.#execution, reads: withNewestChunks(this.#execution) };
    const values = await execution.statement.getNewest(keys);
    const existing = keys.flatMap((key, i): StoredRow[] => (values[i] === undefined ? [] : [[key, values[i]]]));
    const newest = await this.#withoutNewRows(existing);
    if (newest.length === 0) return;
    const source = (this.#recheck ??= this.#plan.targets.planRecheck(execution.environment))(newest, execution);
    try {
      for (let rows = await source.next(); rows !== undefined; rows = await source.next()) {
        for (const row of rows) {
          const change = await changeOf(this.#plan, row, execution);
          if (change === undefined) continue;
          await this.#apply([change]);
          this.#count++;
        }
      }
    } finally {
      await source.close();
    }
  }

  /** target-stream/deleted-row */
  async #withoutNewRows(rows: readonly StoredRow[]): Promise<readonly StoredRow[]> {
    if (rows.length === 0 || !this.#plan.writer.hasOnlyRowKey) return rows;
    const isNew = await this.#execution.statement.hasStrongWrites(rows.map(([key]) => key));
    return rows.filter((_, i) => isNew[i] !== true);
  }

  async #apply(changes: Iterable<RowChange>): Promise<void> {
    const execution = this.#execution;
    const results: SqlRow[] = [];
    for (const change of changes) {
      const applied = applyChange(this.#plan, change, execution);
      const result = applied instanceof Promise ? await applied : applied;
      if (result !== undefined) results.push(result);
      const pause = spillWrites(this.#plan.writer, execution) ?? this.#pause();
      if (pause === undefined) continue;
      await pause;
      if (results.length > 0) await this.#emit(results.splice(0));
    }
    if (results.length > 0) await this.#emit(results);
  }
}

/** RAISE, data exceptions, constraint violations and ASSERT, unlike a cancellation or a lack of resources. */
const dependsOnRow = (error: unknown): boolean =>
  isRaised(error) || (error instanceof SqlError && /^(?:22|23|P0)/.test(error.sqlState));

/** trigger/row-unchanged. A statement with volatile functions is not streamed, but a stable one may call them. */
const nestedChange = ({ name }: Table): SqlError =>
  new SqlError("0A000", `a function cannot change table "${name}" while a statement changes many of its rows`, {
    hint: "The statement has changed nothing. Declare each function that leads to the change as VOLATILE.",
  });

/** target-stream/recheck: a chunk that the snapshot lacks belongs to the newest version (large-value/immutable). */
function withNewestChunks({ reads, statement }: ChangeExecution): StatementReads {
  return {
    get: async (keys) => {
      const values = await reads.get(keys);
      return keys.every(isChunkKey) && values.includes(undefined) ? await newestChunks(statement).get(keys) : values;
    },
    scan: (range, options) => reads.scan(range, options),
    firstPages: (scans) => reads.firstPages(scans),
  };
}
