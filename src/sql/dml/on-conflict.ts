/**
 * ON CONFLICT. A key that does not exist is locked, so that no other transaction can insert it meanwhile. If it exists,
 * DO NOTHING keeps no lock, and DO UPDATE locks only the row: UPDATE and DELETE lock a row before its index entries, so
 * waiting for the row while holding an entry could deadlock.
 * Source  PostgreSQL 15, infer_arbiter_indexes() in src/backend/optimizer/util/plancat.c, and its documentation of
 *         INSERT.
 */

import type { InferClause, OnConflictClause, RangeVar } from "@pgsql/types";
import { EMPTY_BYTES, equalBytes } from "../../base/bytes.ts";
import { keyName } from "../../txn/key-name.ts";
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import { inheritedIndex } from "../catalog/partitions.ts";
import type { Index, Table } from "../catalog/relation.ts";
import { rowOfEntry } from "../catalog/table-entries.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import type { ChangeBinding } from "../query/change-rows.ts";
import { withPolicyCheck } from "../query/policy-checks.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { concurrentUpdate, SqlError } from "../sql-error.ts";
import { newestChunks, type RowLoader } from "../storage/large-values.ts";
import { atOnce, stopProgram } from "../storage/point-reads.ts";
import { isLargeRow } from "../values/large-row.ts";
import type { SqlRow } from "../values/sql-row.ts";
import { AffectedRows, affectedTwice } from "./affected-rows.ts";
import type { ChangeExecution } from "./change-execution.ts";
import { tableFields } from "./change-work.ts";
import { ConflictBatch, type ConflictKeys } from "./conflict-batch.ts";
import { isExclusion, wouldConflict } from "./exclusion-checks.ts";
import { flushWrites, sendWrites } from "./large-writes.ts";
import { checkNotNested, isWrittenByNested } from "./nested-changes.ts";
import { assignedKeys, assignments, assignmentsRunSql, defaultsOf } from "./plan-update.ts";
import { isKey, type TableEntry } from "./table-indexes.ts";
import type { TableWriter } from "./table-writer.ts";

export interface PlannedConflict {
  /** Writes the rows, and returns those that were inserted or updated. Each has its `xmax` and its key appended. */
  readonly run: (rows: readonly SqlRow[], execution: ChangeExecution) => Promise<readonly SqlRow[]>;
  /** The same for one row of a point program, whose table has neither partitions nor deferrable keys. */
  readonly point: (row: SqlRow, execution: ChangeExecution) => SqlRow | undefined;
}

export function planConflict(
  clause: OnConflictClause,
  relation: RangeVar,
  change: ChangeBinding,
  writer: TableWriter,
  context: PlanContext,
): PlannedConflict {
  const { table } = writer;
  const arbiters = arbitersOf(clause, table, (infer, indexes) => change.inferred(infer, relation, table, indexes));
  const siteOf = conflictSites(writer, clause.infer === undefined ? undefined : arbiters, context);
  if (clause.infer?.conname !== undefined)
    change.requireRead(
      table,
      arbiters.flatMap(({ key }) => key.flatMap(({ column }) => column ?? [])),
    );
  if (clause.action !== "ONCONFLICT_UPDATE") {
    const run: PlannedConflict["run"] = async (rows, execution) => {
      const written: SqlRow[] = [];
      for await (const proposed of proposedRows(rows, { siteOf, strength: undefined, isRowByRow: false }, execution)) {
        const { row, site } = proposed;
        if (isOwn(proposed, execution) || (await findConflict(proposed, execution)) !== undefined) continue;
        if (site.arbiters.some(isExclusion) && (await isExcluded(row, site, execution))) continue;
        written.push([...row, 0, await writer.insert(row, execution)]);
      }
      return written;
    };
    const point: PlannedConflict["point"] = (row, execution) => {
      const proposed = proposedAtOnce(row, siteOf, execution);
      if (isOwn(proposed, execution) || conflictAtOnce(proposed, execution) !== undefined) return undefined;
      return [...row, 0, atOnce(writer.insert(row, execution))];
    };
    return { run, point };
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
    const values = update.evaluate([...before, ...row, key], execution);
    return andThen(
      andThen(values, (known) => known && assign(key, before, known, execution)),
      (after) => {
        if (after === undefined) return undefined;
        const checked = checkNotNested(key, stored, "updated", execution);
        const written = andThen(checked, () => writer.update(key, stored, before, after, execution));
        return andThen(written, () => [...after, transactionId(execution), execution.work.lastKey]);
      },
    );
  };
  const reader = writer.reader();
  const point: PlannedConflict["point"] = (row, execution) => {
    const proposed = proposedAtOnce(row, siteOf, execution);
    if (isOwn(proposed, execution)) stopProgram();
    const key = conflictAtOnce(proposed, execution);
    if (key === undefined) return [...row, 0, atOnce(writer.insert(row, execution))];
    const stored = execution.point?.lock(key, strength, "wait");
    if (stored === undefined || isLargeRow(stored) || execution.writes.hasReplaced(key)) stopProgram();
    return atOnce(updateRow({ key, stored, before: reader.open(stored).values() }, row, execution));
  };
  const run: PlannedConflict["run"] = async (rows, execution) => {
    const written: SqlRow[] = [];
    const affected = (execution.work.affected ??= new AffectedRows());
    for await (const proposed of proposedRows(rows, batches, execution)) {
      const { row, site } = proposed;
      const found = await lockExisting(proposed, strength, execution);
      if (found === undefined) {
        written.push([...row, 0, await writer.insert(row, execution)]);
        continue;
      }
      const { key, stored } = found;
      const before = site.fromLeaf(found.before);
      affected.found(key);
      if ((await execution.work.changedRows?.has(key)) === true) throw affectedTwice();
      if (execution.session.hasNestedChanges && (await isWrittenByNested(key, execution))) throw affectedTwice();
      const updated = await updateRow({ key, stored, before }, row, execution);
      if (updated === undefined) continue;
      affected.written(execution.work.lastKey ?? key);
      written.push(updated);
    }
    return written;
  };
  return { run, point };
}

interface ExistingRow {
  readonly key: Uint8Array;
  readonly stored: Uint8Array;
  readonly before: SqlRow;
}

function proposedAtOnce(row: SqlRow, siteOf: SiteOf, execution: ChangeExecution): ProposedRow {
  const site = atOnce(siteOf(row, execution));
  return { row, site, entries: atOnce(arbiterEntries(row, site, execution)) };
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
}

type SiteOf = (row: SqlRow, execution: ChangeExecution) => MaybePromise<ConflictSite>;

/** `arbiters`: undefined for all keys, including those that only a partition has. */
function conflictSites(root: TableWriter, arbiters: readonly Index[] | undefined, { catalog }: PlanContext): SiteOf {
  const arbitersIn = (table: Table): readonly Index[] =>
    arbiters?.flatMap(({ oid }) => inheritedIndex(catalog, table, oid) ?? []) ?? arbitersOf({}, table, () => []);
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
  readonly batch?: ConflictBatch | undefined;
}

interface BatchPlan {
  readonly siteOf: SiteOf;
  /** As for `ConflictBatch.lock`. */
  readonly strength: LockStrength | undefined;
  /** A function or a subquery may wait for other locks between two rows. */
  readonly isRowByRow: boolean;
}

/** Yields the rows, each with the batch that has locked its keys, if any. */
async function* proposedRows(
  rows: readonly SqlRow[],
  { siteOf, strength, isRowByRow }: BatchPlan,
  execution: ChangeExecution,
): AsyncGenerator<ProposedRow> {
  const { statement, session } = execution;
  const known: ProposedRow[] = [];
  const proposedAt = async (at: number): Promise<ProposedRow> => {
    const row = rows[at] as SqlRow; // in bounds
    const site = known[at]?.site ?? (await siteOf(row, execution));
    return (known[at] ??= { row, site, entries: await arbiterEntries(row, site, execution) });
  };
  /** The rows from `from` on that can be locked together. They end before `end`, which is after `from`. */
  const membersOf = async (from: number, to: number): Promise<{ members: ConflictKeys[]; end: number }> => {
    const members: ConflictKeys[] = [];
    const owners = new Map<string, ConflictKeys>();
    let end = from;
    for (; end < to && owners.size < session.batchSizes.keys; end++) {
      const proposed = await proposedAt(end);
      if (proposed.site.arbiters.some(isExclusion)) break;
      const member = conflictKeys(proposed, strength !== undefined, execution);
      if (member.keys.length === 0 || isOwn(proposed, execution)) continue;
      const names = member.keys.map(keyName);
      const [owner, ...others] = new Set(names.map((name) => owners.get(name)));
      // conflict-batch/same-locks: the keys that this row needs depend on the outcome of an earlier one.
      if (others.length > 0 || (owner !== undefined && owner.keys.length > names.length)) break;
      if (owner !== undefined) continue;
      for (const name of names) owners.set(name, member);
      members.push(member);
    }
    return { members, end: Math.max(end, from + 1) };
  };
  for (let at = 0, size = session.batchSizes.keys; at < rows.length; ) {
    await flushWrites(execution);
    const from = at;
    const to = isRowByRow || statement.hasNestedStatements ? at + 1 : Math.min(rows.length, at + size);
    const { members, end } = to > at + 1 ? await membersOf(at, to) : { members: [], end: to };
    const batch = members.length > 1 ? await ConflictBatch.lock(statement, members, strength) : undefined;
    do {
      yield { ...(await proposedAt(at++)), batch };
      // A flush may wait, with the locks of later rows. But the rows of one batch may be too large to buffer.
      if (at < end) await flushWrites(execution);
    } while (at < end && batch?.isCurrent !== false);
    // Large rows are sent often, and each time the rest of the batch has been read in vain.
    size = Math.min(2 * (at < end ? at - from : size), session.batchSizes.keys);
  }
}

/** `locksRow`: an existing row will be locked. */
function conflictKeys({ site, entries }: ProposedRow, locksRow: boolean, { writes }: ChangeExecution): ConflictKeys {
  const { rows } = site.writer.table;
  const present = entries.filter(({ key }) => !writes.hasRemoved(key));
  const rowAt = (at: number): Uint8Array | undefined =>
    present[at]?.index.storage === rows.storage ? present[at].key : undefined;
  return {
    keys: present.map(({ key }) => key),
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
async function findConflict(
  proposed: ProposedRow,
  execution: ChangeExecution,
): Promise<{ readonly entry: Uint8Array; readonly key: Uint8Array } | undefined> {
  const conflict = conflictKeys(proposed, false, execution);
  const found = proposed.batch?.reserved(conflict.keys) ?? (await execution.writes.reserve(conflict.keys));
  for (const [at, entry] of conflict.keys.entries()) {
    const value = found[at];
    if (value !== undefined) return { entry, key: conflict.rowOf(at, value) };
  }
  return undefined;
}

/** Locks the row that has one of the entries. undefined: there is none, and the entries are locked instead. */
async function lockExisting(
  proposed: ProposedRow,
  strength: LockStrength,
  execution: ChangeExecution,
): Promise<ExistingRow | undefined> {
  if (isOwn(proposed, execution)) throw affectedTwice();
  const { site, batch } = proposed;
  const { writer } = site;
  const loader = (site.loader ??= writer.loader("all"));
  const { writes, statement, environment, pause } = execution;
  const { keys, isRow } = conflictKeys(proposed, true, execution);
  const row = isRow ? keys[0] : undefined;
  for (let last: Uint8Array | undefined; ; ) {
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

function arbitersOf(
  { infer, action }: OnConflictClause,
  table: Table,
  inferred: (infer: InferClause, indexes: readonly Index[]) => readonly Index[],
): readonly Index[] {
  const unique = table.indexes.filter((index) => (isKey(index) || isExclusion(index)) && index.state !== "delete-only");
  if (infer === undefined) {
    if (action !== "ONCONFLICT_UPDATE") return unique;
    throw new SqlError("42601", "ON CONFLICT DO UPDATE requires inference specification or constraint name", {
      hint: "For example, ON CONFLICT (column_name).",
    });
  }
  if (infer.conname !== undefined) {
    const constraint = table.constraints.find(({ name }) => name === infer.conname);
    const index = unique.find(
      ({ oid }) => constraint !== undefined && "index" in constraint && constraint.index === oid,
    );
    if (index?.isIncomplete === true) throw noArbiter();
    if (index !== undefined) return [index];
    if (constraint !== undefined)
      throw new SqlError("42809", "constraint in ON CONFLICT clause has no associated index");
    throw new SqlError("42704", `constraint "${infer.conname}" for table "${table.name}" does not exist`);
  }
  const found = inferred(
    infer,
    unique.filter(isKey).filter(({ state, isIncomplete }) => state === "public" && isIncomplete !== true),
  );
  if (found.length > 0) return found;
  throw noArbiter();
}

const noArbiter = (): SqlError =>
  new SqlError("42P10", "there is no unique or exclusion constraint matching the ON CONFLICT specification");
