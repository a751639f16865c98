/**
 * Unique and primary keys that are DEFERRABLE. Until they are checked two rows may have the same values, so their index has an entry for each row, as
 * one that is not unique has.
 * Source  PostgreSQL 15, UNIQUE_CHECK_PARTIAL in _bt_check_unique(), and unique_key_recheck(), for what is checked when.
 *
 * U1. When a transaction commits, no two rows have the same values in such a key.
 *
 * The entries of equal values begin with the same bytes. Whoever adds one locks these bytes as a key, which nobody writes, and then counts the entries as
 * they are now. The lock stays until the commit, so of two transactions the second sees the entry of the first:
 *
 *     T1 inserts 7, gets the lock, and counts one entry.     T2 inserts 7. The lock is taken, so its check stays open.
 *     T1 commits.                                            T2 waits for the lock at its commit, counts two entries, and fails.
 */
import { compareBytes, equalBytes } from "../../base/bytes.ts";
import { prefixRange } from "../../keyspace/key-range.ts";
import type { PlanContext } from "../query/query-plan.ts";
import type { SqlError } from "../sql-error.ts";
import { tableRange } from "../storage/row-keys.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import type { StoredRow } from "../storage/statement-reads.ts";
import { rowOfEntry, valuesOfEntry } from "../catalog/table-entries.ts";
import { type ChangeWork, columnValues, couldNotCreate, type KeyCheck } from "./change-work.ts";
import { TableWriter } from "./table-writer.ts";

export interface KeyContext {
  readonly plan: PlanContext;
  readonly work: ChangeWork;
  /** One scan looks for the entries of so many checks at most, and reads twice as many. */
  readonly checksMax: number;
  /** A new statement. `isLatest`: it sees what others have committed since the transaction's snapshot. */
  statement(isLatest: boolean): SqlStatement;
  /** Between parts of long work. Fails if the client has cancelled. */
  pause(): Promise<void>;
}

type ValuesCheck = KeyCheck & { readonly values: Uint8Array };

/** Fails with 23505. Waits for transactions that add or remove the same values. */
export async function checkKeys(checks: readonly KeyCheck[], context: KeyContext): Promise<void> {
  const some = checks.filter(hasValues);
  await context.statement(true).getLocked(lockKeys(some), "update");
  const doubled = await withSeveralEntries(some, context);
  for (const check of checks) {
    const entries = doubled.get(check);
    let error: SqlError | undefined;
    if (check.values === undefined) error = await firstDuplicate(check, context);
    else if (entries !== undefined) {
      // Somebody may be deleting one of them.
      const statement = context.statement(true);
      const keys = entries.map(([key]) => key);
      const [, second] = (await statement.getLocked(keys, "share")).filter((value) => value !== undefined);
      if (second !== undefined) error = await duplicateOf(check, second, context);
    }
    if (error !== undefined) throw error;
  }
}

/** For deferred keys: waits for nobody, and returns the checks that have to be done again later. */
export async function openChecks(checks: readonly KeyCheck[], context: KeyContext): Promise<readonly KeyCheck[]> {
  const some = checks.filter(hasValues);
  const keys = some.map(({ values }) => values);
  const statement = context.statement(true);
  await statement.get(keys.slice(0, 1)); // a lock compares with the snapshot, so there has to be one
  const states = await statement.lock(keys, "update", "skip");
  const locked = some.filter((_, i) => states[i] !== "busy");
  const doubled = await withSeveralEntries(locked, context);
  const done = new Set<KeyCheck>(locked.filter((check) => !doubled.has(check)));
  for (const check of checks) {
    if (check.values === undefined && (await firstDuplicate(check, context)) === undefined) done.add(check);
  }
  return checks.filter((check) => !done.has(check));
}

const hasValues = (check: KeyCheck): check is ValuesCheck => check.values !== undefined;

/** All in the same order, so that two checks do not wait for each other. */
const lockKeys = (checks: readonly ValuesCheck[]): readonly Uint8Array[] =>
  checks.map(({ values }) => values).sort(compareBytes);

/** U1. The values are locked. As long as neighbours among the checks are neighbours in the index, a scan serves twice as many as the one before. */
async function withSeveralEntries(
  checks: readonly ValuesCheck[],
  context: KeyContext,
): Promise<ReadonlyMap<KeyCheck, readonly StoredRow[]>> {
  const statement = context.statement(true);
  const sorted = checks.toSorted((a, b) => compareBytes(a.values, b.values));
  const doubled = new Map<KeyCheck, readonly StoredRow[]>();
  for (let at = 0, count = 1; at < sorted.length; ) {
    const first = sorted[at] as ValuesCheck; // by the bound
    const part = sorted.slice(at, at + count).filter(({ index }) => index.oid === first.index.oid);
    const range = { from: first.values, to: prefixRange((part.at(-1) ?? first).values).to };
    const limit = count === 1 ? Number.POSITIVE_INFINITY : 2 * count;
    const entries: StoredRow[] = [];
    for await (const page of statement.scan(range, { limit })) entries.push(...page);
    await context.pause();
    if (entries.length >= limit) {
      count = 1;
      continue;
    }
    let next = 0;
    const order = (entry: StoredRow | undefined, { values }: ValuesCheck): number =>
      entry === undefined ? 1 : compareBytes(valuesOfEntry(...entry), values);
    for (const check of part) {
      while (order(entries[next], check) < 0) next++;
      let end = next;
      while (order(entries[end], check) === 0) end++;
      if (end - next > 1) doubled.set(check, entries.slice(next, end));
    }
    at += part.length;
    count = Math.min(2 * count, context.checksMax);
  }
  return doubled;
}

/** In a whole index that only this transaction can see. */
async function firstDuplicate(check: KeyCheck, context: KeyContext): Promise<SqlError | undefined> {
  let before: Uint8Array = new Uint8Array(0);
  let hasNull = false;
  for await (const page of context.statement(false).scan(tableRange(check.index.storage))) {
    for (const [key, value] of page) {
      const values = valuesOfEntry(key, value);
      if (!equalBytes(values, before)) [before, hasNull] = [values, false];
      else if (!hasNull) {
        const error = await duplicateOf(check, value, context);
        if (error !== undefined) return error;
        hasNull = true;
      }
    }
    await context.pause();
  }
  return undefined;
}

/** `entry`: the value of one of several entries with equal values. undefined: there is a null among them, which equals nothing. */
async function duplicateOf(check: KeyCheck, entry: Uint8Array, context: KeyContext): Promise<SqlError | undefined> {
  const now = context.plan.catalog.relationOf(check.table.oid); // names may have changed
  const table = now?.kind === "table" ? now : check.table;
  const index = table.indexes.find(({ oid }) => oid === check.index.oid) ?? check.index;
  const writer = new TableWriter(context.plan, table);
  const [stored] = await context.statement(check.values !== undefined).get([rowOfEntry(table.rows, entry)]);
  const columns = index.key.map(({ column }) => column ?? 0);
  const values = stored === undefined ? [] : columnValues(table, columns, writer.reader().open(stored).values());
  if (values.includes(null) && !index.nullsAreEqual) return undefined;
  const error = context.work.duplicate({ table, index, values, writer });
  return check.isNew === true ? couldNotCreate(index, error) : error;
}
