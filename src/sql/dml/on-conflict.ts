/**
 * ON CONFLICT. A key that does not exist is locked, so that no other transaction can insert it meanwhile. If it exists,
 * DO NOTHING keeps no lock, and DO UPDATE locks only the row: UPDATE and DELETE lock a row before its index entries, so
 * waiting for the row while holding an entry could deadlock.
 * Source  PostgreSQL 15, infer_arbiter_indexes() in src/backend/optimizer/util/plancat.c, and its documentation of
 *         INSERT.
 */

import type { OnConflictClause, RangeVar } from "@pgsql/types";
import { EMPTY_BYTES, equalBytes } from "../../base/bytes.ts";
import { keyName } from "../../txn/key-name.ts";
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import { BATCH_BYTES } from "../budget/budget.ts";
import { inheritedIndex } from "../catalog/partitions.ts";
import type { Index, Table } from "../catalog/relation.ts";
import { rowOfEntry } from "../catalog/table-entries.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import type { ChangeBinding } from "../query/change-rows.ts";
import { withPolicyCheck } from "../query/policy-checks.ts";
import type { PlanContext, QueryRows } from "../query/query-plan.ts";
import { bytesOf } from "../query/run/runtime.ts";
import { concurrentUpdate, SqlError } from "../sql-error.ts";
import { newestChunks, type RowLoader } from "../storage/large-values.ts";
import { atOnce, stopProgram } from "../storage/point-reads.ts";
import { isLargeRow } from "../values/large-row.ts";
import type { RowReader } from "../values/row-codec.ts";
import type { SqlRow } from "../values/sql-row.ts";
import { AffectedRows, affectedTwice } from "./affected-rows.ts";
import type { ChangeExecution } from "./change-execution.ts";
import { tableFields } from "./change-work.ts";
import { ConflictBatch, type ConflictKeys, LARGE_FACTOR } from "./conflict-batch.ts";
import { isExclusion, wouldConflict } from "./exclusion-checks.ts";
import { flushWrites, ingestWrites, sendWrites } from "./large-writes.ts";
import { checkNotNested, isWrittenByNested } from "./nested-changes.ts";
import { assignedKeys, assignments, assignmentsRunSql, defaultsOf } from "./plan-update.ts";
import { isKey, type TableEntry } from "./table-indexes.ts";
import type { TableWriter } from "./table-writer.ts";

export interface PlannedConflict {
  /** Writes the rows, and returns those that were inserted or updated. Each is a `returnedRow`. */
  readonly run: (rows: readonly SqlRow[], execution: ChangeExecution) => Promise<readonly SqlRow[]>;
  /** `run` is faster if it gets thousands of rows at once. */
  readonly isBatched: boolean;
  /** The same as `run` for one row of a point program, whose table has neither partitions nor deferrable keys. */
  readonly point: (row: SqlRow, execution: ChangeExecution) => SqlRow | undefined;
}

/** The input of RETURNING in INSERT. Call it right after writing the row. */
export const returnedRow = (row: SqlRow, { work }: ChangeExecution, xmax = 0): SqlRow => [
  ...row,
  xmax,
  work.lastKey,
  work.lastRow,
];

export function planConflict(
  clause: OnConflictClause,
  relation: RangeVar,
  change: ChangeBinding,
  writer: TableWriter,
  context: PlanContext,
): PlannedConflict {
  const { table } = writer;
  const arbiters = arbitersOf(clause, relation, change, table);
  const siteOf = conflictSites(writer, clause.infer === undefined ? undefined : arbiters, context);
  if (clause.infer?.conname !== undefined)
    change.requireRead(
      table,
      arbiters.flatMap(({ key }) => key.flatMap(({ column }) => column ?? [])),
    );
  const insertRow = (row: SqlRow, written: SqlRow[], execution: ChangeExecution): MaybePromise<void> =>
    andThen(writer.insert(row, execution), () => void written.push(returnedRow(row, execution)));
  const insertAtOnce = (row: SqlRow, execution: ChangeExecution): SqlRow => {
    atOnce(writer.insert(row, execution));
    return returnedRow(row, execution);
  };
  if (clause.action !== "ONCONFLICT_UPDATE") {
    const run: PlannedConflict["run"] = async (rows, execution) => {
      const written: SqlRow[] = [];
      await eachProposed(rows, { siteOf, strength: undefined, isRowByRow: false }, execution, (proposed) => {
        const { row, site } = proposed;
        if (isOwn(proposed, execution)) return undefined;
        const isSkipped = andThen(
          findConflict(proposed, execution),
          (found) => found !== undefined || (site.arbiters.some(isExclusion) && isExcluded(row, site, execution)),
        );
        return andThen(isSkipped, (skips) => (skips ? undefined : insertRow(row, written, execution)));
      });
      return written;
    };
    const point: PlannedConflict["point"] = (row, execution) => {
      const proposed = proposedAtOnce(row, siteOf, execution);
      if (isOwn(proposed, execution) || conflictAtOnce(proposed, execution) !== undefined) return undefined;
      return insertAtOnce(row, execution);
    };
    return { run, point, isBatched: true };
  }
  if (arbiters.some(isExclusion))
    throw new SqlError("42809", "ON CONFLICT DO UPDATE not supported with exclusion constraints");
  const update = change.conflict(clause, relation, table);
  const defaults = defaultsOf(writer, update.assigned, context);
  const assign = withPolicyCheck(
    change.policyCheck(table, "update"),
    assignments(writer, update.assigned, context, { mayMove: false, defaults }),
  );
  const strength = assignedKeys(writer, update.assigned).length > 0 ? "update" : "no-key-update";
  const isRowByRow = change.binding.hasSideEffects || assignmentsRunSql(change, writer, defaults, context);
  const batches: BatchPlan = { siteOf, strength, isRowByRow };
  /** Updates the existing row, which is locked. undefined: WHERE or a trigger has skipped it. */
  const updateRow = (
    { key, stored, before }: ExistingRow,
    row: SqlRow,
    execution: ChangeExecution,
  ): MaybePromise<SqlRow | undefined> => {
    const values = update.evaluate([...before, ...row, key, stored], execution);
    return andThen(
      andThen(values, (known) => known && assign(key, before, known, execution)),
      (after) => {
        if (after === undefined) return undefined;
        const checked = checkNotNested(key, stored, "updated", execution);
        const written = andThen(checked, () => writer.update(key, stored, before, after, execution));
        return andThen(written, () => returnedRow(after, execution, transactionId(execution)));
      },
    );
  };
  const reader = writer.reader();
  const point: PlannedConflict["point"] = (row, execution) => {
    const proposed = proposedAtOnce(row, siteOf, execution);
    if (isOwn(proposed, execution)) stopProgram();
    const key = conflictAtOnce(proposed, execution);
    if (key === undefined) return insertAtOnce(row, execution);
    const stored = execution.point?.lock(key, strength, "wait");
    if (stored === undefined || isLargeRow(stored) || execution.writes.hasReplaced(key)) stopProgram();
    return atOnce(updateRow({ key, stored, before: reader.open(stored).values() }, row, execution));
  };
  const run: PlannedConflict["run"] = async (rows, execution) => {
    const written: SqlRow[] = [];
    const affected = (execution.work.affected ??= new AffectedRows());
    const updateFound = ({ row, site }: ProposedRow, { key, stored, before }: ExistingRow): MaybePromise<void> => {
      affected.found(key);
      return andThen(isAffected(key, execution), (isTwice) => {
        if (isTwice) throw affectedTwice();
        return andThen(updateRow({ key, stored, before: site.fromLeaf(before) }, row, execution), (updated) => {
          if (updated === undefined) return;
          affected.written(execution.work.lastKey ?? key);
          written.push(updated);
        });
      });
    };
    await eachProposed(rows, batches, execution, (proposed) =>
      andThen(lockExisting(proposed, strength, execution), (found) =>
        found === undefined ? insertRow(proposed.row, written, execution) : updateFound(proposed, found),
      ),
    );
    return written;
  };
  return { run, point, isBatched: !isRowByRow };
}

/** Whether another part of the statement, or a nested one, has changed the row. */
const isAffected = (key: Uint8Array, execution: ChangeExecution): MaybePromise<boolean> =>
  andThen(
    execution.work.changedRows?.has(key),
    (isChanged) => isChanged === true || (execution.session.hasNestedChanges && isWrittenByNested(key, execution)),
  );

interface ExistingRow {
  readonly key: Uint8Array;
  readonly stored: Uint8Array;
  readonly before: SqlRow;
}

function proposedAtOnce(row: SqlRow, siteOf: SiteOf, execution: ChangeExecution): ProposedRow {
  const site = atOnce(siteOf(row, execution));
  return { row, site, entries: atOnce(arbiterEntries(row, site, execution)), batch: undefined };
}

/** As `findConflict`, for a point program. Returns the key of the row. */
function conflictAtOnce(proposed: ProposedRow, execution: ChangeExecution): Uint8Array | undefined {
  const reads = execution.point ?? stopProgram();
  const conflicts = conflictKeys(proposed, false, execution);
  const { keys } = conflicts;
  // lock-order/on-conflict: no key stays reserved if a later one exists, or is waited for.
  const existing = keys.length > 1 ? reads.get(keys).findIndex((value) => value !== undefined) : -1;
  for (let at = Math.max(0, existing); at < keys.length; at++) {
    const value = reads.reserve(keys[at] as Uint8Array, at === 0); // in bounds
    if (value !== undefined) return conflicts.rowOf(at, value);
    if (existing >= 0) stopProgram();
  }
  return undefined;
}

/** The table in which a row may conflict: the target of the statement, or one of its partitions. */
interface ConflictSite extends Readonly<Record<"toLeaf" | "fromLeaf", (row: SqlRow) => SqlRow>> {
  readonly writer: TableWriter;
  readonly arbiters: readonly Index[];
  loader?: RowLoader;
  reader?: RowReader;
}

type SiteOf = (row: SqlRow, execution: ChangeExecution) => MaybePromise<ConflictSite>;

/** `arbiters`: undefined for all keys, including those that only a partition has. */
function conflictSites(root: TableWriter, arbiters: readonly Index[] | undefined, { catalog }: PlanContext): SiteOf {
  const arbitersIn = (table: Table): readonly Index[] =>
    arbiters?.flatMap(({ oid }) => inheritedIndex(catalog, table, oid) ?? []) ?? keysOf(table);
  const { partitions } = root;
  if (partitions === undefined) {
    const same = (row: SqlRow): SqlRow => row;
    const site = { writer: root, arbiters: arbitersIn(root.table), toLeaf: same, fromLeaf: same };
    return () => site;
  }
  const sites = new Map<TableWriter, ConflictSite>();
  return (row, execution) =>
    andThen(partitions.leafOf(row, execution), (leaf) => {
      let site = sites.get(leaf.writer);
      if (site === undefined) sites.set(leaf.writer, (site = { ...leaf, arbiters: arbitersIn(leaf.writer.table) }));
      return site;
    });
}

/** 31 bits of the transaction's start time, because applications write `xmax::text::int > 0`. Never 0. */
const transactionId = ({ environment }: ChangeExecution): number =>
  Math.max(1, Number(BigInt.asUintN(31, environment.transactionTimestamp)));

/** A row that is proposed for insertion. */
interface ProposedRow {
  readonly row: SqlRow;
  readonly site: ConflictSite;
  /** Its entries in the arbiter indexes. */
  readonly entries: readonly TableEntry[];
  /** The batch that has locked its keys. */
  batch: ConflictBatch | undefined;
}

interface BatchPlan {
  readonly siteOf: SiteOf;
  /** As for `ConflictBatch.lock`. */
  readonly strength: LockStrength | undefined;
  /** A function or a subquery may wait for other locks between two rows. */
  readonly isRowByRow: boolean;
}

/** Visits the rows in order, after it has tried to lock the keys of each with those of its neighbours. */
async function eachProposed(
  rows: readonly SqlRow[],
  { siteOf, strength, isRowByRow }: BatchPlan,
  execution: ChangeExecution,
  visit: (proposed: ProposedRow) => MaybePromise<void>,
): Promise<void> {
  const { statement, session } = execution;
  const { keys: keysMax, largeKeys } = session.batchSizes;
  const known: ProposedRow[] = [];
  const proposedAt = (at: number): MaybePromise<ProposedRow> => {
    const row = rows[at] as SqlRow; // in bounds
    return (
      known[at] ??
      andThen(siteOf(row, execution), (site) =>
        andThen(
          arbiterEntries(row, site, execution),
          (entries) => (known[at] = { row, site, entries, batch: undefined }),
        ),
      )
    );
  };
  const pause = async (): Promise<void> => {
    execution.check?.();
    await execution.pause?.();
  };
  /** The rows from `from` on that can be locked together. They end before `end`, which is after `from`. */
  const membersOf = async (
    from: number,
    to: number,
    most: number,
  ): Promise<{ members: ConflictKeys[]; end: number }> => {
    const members: ConflictKeys[] = [];
    const owners = new Map<string, ConflictKeys>();
    let end = from;
    for (; end < to && owners.size < most; end++) {
      if (end > from && (end - from) % keysMax === 0) await pause();
      const next = proposedAt(end);
      const proposed = next instanceof Promise ? await next : next;
      if (proposed.site.arbiters.some(isExclusion)) break;
      const member = conflictKeys(proposed, strength !== undefined, execution);
      const { names } = member;
      if (names.length === 0 || isOwn(proposed, execution)) continue;
      const owner = owners.get(names[0] ?? "");
      // conflict-batch/same-locks: the keys that this row needs depend on the outcome of an earlier one.
      if (names.some((name) => owners.get(name) !== owner) || (owner?.names.length ?? 0) > names.length) break;
      if (owner !== undefined) continue;
      for (const name of names) owners.set(name, member);
      members.push(member);
    }
    return { members, end: Math.max(end, from + 1) };
  };
  /** The rows before it are not in large batches, because one has failed or has ended early. */
  let smallEnd = 0;
  for (let at = 0, size = keysMax; at < rows.length;) {
    await flushWrites(execution);
    const from = at;
    const isAlone = isRowByRow || statement.hasNestedStatements;
    let batch: ConflictBatch | undefined;
    let end = at + 1;
    if (!isAlone && at >= smallEnd && rows.length - at >= largeRowsMin(execution)) {
      const large = await membersOf(at, rows.length, LARGE_FACTOR * largeKeys);
      smallEnd = end = large.end;
      if (large.members.length >= largeRowsMin(execution))
        batch = await ConflictBatch.lockLarge(statement, large.members, strength);
    }
    if (batch === undefined) {
      const to = isAlone ? at + 1 : Math.min(rows.length, at + size);
      const small = to > at + 1 ? await membersOf(at, to, keysMax) : { members: [], end: to };
      end = small.end;
      if (small.members.length > 1) batch = await ConflictBatch.lock(statement, small.members, strength);
    }
    const isLarge = batch?.isLarge === true;
    do {
      const next = proposedAt(at++);
      const proposed = next instanceof Promise ? await next : next;
      proposed.batch = batch;
      const visited = visit(proposed);
      if (visited instanceof Promise) await visited;
      if (isLarge && (at - from) % keysMax === 0) await pause();
      // A flush may wait, with the locks of later rows. But the rows of one batch may be too large to buffer.
      const flushed = isLarge || at === end ? undefined : flushWrites(execution);
      if (flushed !== undefined) await flushed;
    } while (at < end && batch?.isCurrent !== false && !(isLarge && statement.writes.exceeds(LARGE_FACTOR)));
    if (isLarge) await ingestWrites(execution);
    // Rows with many index entries fill the buffer early. If that was after enough of them, the rest are locked again.
    if (isLarge && 4 * (at - from) >= end - from) smallEnd = at;
    // Large rows are sent often, and each time the rest of the batch has been read in vain.
    size = Math.min(2 * (at < end ? at - from : size), keysMax);
  }
}

/** With fewer rows, lock requests are cheaper than the log entries of a large batch. */
const largeRowsMin = ({ session }: ChangeExecution): number => Math.max(2, session.batchSizes.largeKeys / 4);

/** Joins the batches of `source` for `PlannedConflict.run`. */
export function joinedBatches(
  source: QueryRows,
  execution: ChangeExecution,
): () => Promise<readonly SqlRow[] | undefined> {
  const { statement, session } = execution;
  let isDone = false;
  return async () => {
    const rows: SqlRow[] = [];
    for (let bytes = 0; !isDone && rows.length < 2 * session.batchSizes.largeKeys && bytes < BATCH_BYTES;) {
      const batch = await source.next();
      isDone = batch === undefined;
      for (const row of batch ?? []) {
        rows.push(row);
        bytes += bytesOf(row);
      }
      if (statement.hasNestedStatements) break;
    }
    return isDone && rows.length === 0 ? undefined : rows;
  };
}

/** `locksRow`: an existing row will be locked. */
function conflictKeys({ site, entries }: ProposedRow, locksRow: boolean, { writes }: ChangeExecution): ConflictKeys {
  const { rows } = site.writer.table;
  const isRemoved = ({ key }: TableEntry): boolean => writes.hasRemoved(key);
  const present = entries.some(isRemoved) ? entries.filter((entry) => !isRemoved(entry)) : entries;
  const rowAt = (at: number): Uint8Array | undefined =>
    present[at]?.index.storage === rows.storage ? present[at].key : undefined;
  const keys = present.map(({ key }) => key);
  return {
    keys,
    names: keys.map(keyName),
    // The entry of the primary key is the row, so one lock is enough whether it exists or not.
    isRow: locksRow && entries.length === 1 && rowAt(0) !== undefined,
    rowOf: (at, value) => rowAt(at) ?? rowOfEntry(rows, value),
  };
}

/** Whether this statement has just inserted one of the row's entries. */
const isOwn = ({ entries }: ProposedRow, { work }: ChangeExecution): boolean =>
  entries.some(({ key }) => work.hasInserted(key));

/** The entries that the row would have in the arbiter indexes. */
function arbiterEntries(
  row: SqlRow,
  { arbiters, writer, toLeaf }: ConflictSite,
  execution: ChangeExecution,
): MaybePromise<readonly TableEntry[]> {
  const isDeferrable = (index: Index): boolean =>
    isExclusion(index)
      ? writer.table.constraints.some((it) => "index" in it && it.index === index.oid && it.isDeferrable)
      : index.isDeferrable === true;
  const deferrable = arbiters.find(isDeferrable);
  if (deferrable !== undefined) {
    const message = "ON CONFLICT does not support deferrable unique constraints/exclusion constraints as arbiters";
    throw new SqlError("55000", message, {
      ...tableFields(writer.table, execution.environment.types),
      constraint: deferrable.name,
    });
  }
  // Only their keys are used.
  const [only] = arbiters;
  if (arbiters.length === 1 && only?.storage === writer.table.rows.storage) {
    const key = writer.keyOf(toLeaf(row), execution);
    return [{ key, value: EMPTY_BYTES, isUnique: true, index: only, values: [] }];
  }
  return andThen(writer.allEntries(toLeaf(row), execution, EMPTY_BYTES), (entries) =>
    entries.filter(({ index, isUnique }) => isUnique && arbiters.some(({ oid }) => oid === index.oid)),
  );
}

/** Whether an EXCLUDE constraint among the arbiters rejects the row. Its groups stay locked (exclusion/no-conflict). */
async function isExcluded(
  row: SqlRow,
  { arbiters, writer, toLeaf }: ConflictSite,
  execution: ChangeExecution,
): Promise<boolean> {
  await sendWrites(execution);
  for (const entry of await writer.allEntries(toLeaf(row), execution, EMPTY_BYTES)) {
    const isArbiter = isExclusion(entry.index) && arbiters.some(({ oid }) => oid === entry.index.oid);
    if (isArbiter && (await wouldConflict(entry.index, entry, execution))) return true;
  }
  return false;
}

/** Returns the first entry that exists, with its row's key. undefined: none exists, and all are locked. */
function findConflict(
  proposed: ProposedRow,
  execution: ChangeExecution,
): MaybePromise<{ readonly entry: Uint8Array; readonly key: Uint8Array } | undefined> {
  const conflict = conflictKeys(proposed, false, execution);
  return andThen(proposed.batch?.reserved(conflict) ?? execution.writes.reserve(conflict.keys), (found) => {
    const at = found.findIndex((value) => value !== undefined);
    const [entry, value] = at < 0 ? [] : [conflict.keys[at], found[at]];
    return entry && value && { entry, key: conflict.rowOf(at, value) };
  });
}

/** Locks the row that has one of the entries. undefined: there is none, and the entries are locked instead. */
function lockExisting(
  proposed: ProposedRow,
  strength: LockStrength,
  execution: ChangeExecution,
): MaybePromise<ExistingRow | undefined> {
  if (isOwn(proposed, execution)) throw affectedTwice();
  const { site, batch } = proposed;
  const conflict = conflictKeys(proposed, true, execution);
  const found = batch?.existing(conflict);
  if (found === "none") return undefined;
  if (found === undefined || isLargeRow(found.stored) || execution.writes.hasReplaced(found.key))
    return lockAlone(proposed, conflict, strength, execution);
  const { key, stored } = found;
  return { key, stored, before: (site.reader ??= site.writer.reader()).open(stored).values() };
}

/** `lockExisting` for a row that may have to wait or to read. */
async function lockAlone(
  proposed: ProposedRow,
  { keys, isRow }: ConflictKeys,
  strength: LockStrength,
  execution: ChangeExecution,
): Promise<ExistingRow | undefined> {
  const { site, batch } = proposed;
  const { writer } = site;
  const loader = (site.loader ??= writer.loader("all"));
  const { writes, statement, environment, pause } = execution;
  const row = isRow ? keys[0] : undefined;
  for (let last: Uint8Array | undefined; ;) {
    const conflict = row === undefined ? await findConflict(proposed, execution) : { entry: row, key: row };
    if (conflict === undefined) return undefined;
    const { entry, key } = conflict;
    if (writes.hasReplaced(key)) throw affectedTwice();
    // A row changes its entries only under its lock, which this transaction must have lost.
    if (last !== undefined && equalBytes(last, key)) throw concurrentUpdate();
    const [stored] = batch?.locked(key) ?? (await writes.getLocked([key], strength));
    const loaded = stored && loader.values(stored, { environment, pause, reads: newestChunks(statement) });
    const before = loaded instanceof Promise ? await loaded : loaded;
    const found = stored && before && { key, stored, before };
    if (isRow) return found;
    const now = before === undefined ? [] : await writer.entriesOf(before, key, execution);
    const hasEntry = equalBytes(entry, key) || now.some((one) => equalBytes(one.key, entry));
    if (found !== undefined && hasEntry) return found;
    last = key;
  }
}

const keysOf = ({ indexes }: Table): readonly Index[] =>
  indexes.filter((index) => (isKey(index) || isExclusion(index)) && index.state !== "delete-only");

function arbitersOf(
  { infer, action }: OnConflictClause,
  relation: RangeVar,
  change: ChangeBinding,
  table: Table,
): readonly Index[] {
  const unique = keysOf(table);
  if (infer === undefined) {
    if (action !== "ONCONFLICT_UPDATE") return unique;
    throw new SqlError("42601", "ON CONFLICT DO UPDATE requires inference specification or constraint name", {
      hint: "For example, ON CONFLICT (column_name).",
    });
  }
  if (infer.conname !== undefined) {
    const constraint = change.constraint(table, infer);
    const index = unique.find(
      ({ oid }) => constraint !== undefined && "index" in constraint && constraint.index === oid,
    );
    if (index?.isIncomplete === true) throw noArbiter();
    if (index !== undefined) return [index];
    if (constraint !== undefined)
      throw new SqlError("42809", "constraint in ON CONFLICT clause has no associated index");
    throw new SqlError("42704", `constraint "${infer.conname}" for table "${table.name}" does not exist`);
  }
  const found = change.inferred(
    infer,
    relation,
    table,
    unique.filter(isKey).filter(({ state, isIncomplete }) => state === "public" && isIncomplete !== true),
  );
  if (found.length > 0 || change.binding.context.isOnlyBound === true) return found;
  throw noArbiter();
}

const noArbiter = (): SqlError =>
  new SqlError("42P10", "there is no unique or exclusion constraint matching the ON CONFLICT specification");
