/**
 * DEFERRABLE unique and primary keys. Until they are checked, two rows may have the same values, so their index has one
 * entry per row, like a non-unique index.
 * Source  PostgreSQL 15, UNIQUE_CHECK_PARTIAL in _bt_check_unique(), and unique_key_recheck(), for what is checked
 *         when.
 *
 * deferrable-key/unique. When a transaction commits, no two rows have the same values in such a key.
 *
 * Entries with equal values share a key prefix. A transaction that adds one locks this prefix, a key that is never
 * written, and then counts the latest entries. It holds the lock until commit, so the second of two transactions sees
 * the first one's entry:
 *
 *     T1 inserts 7, gets the lock, and counts one entry.     T2 inserts 7. The lock is held, so its check is pending.
 *     T1 commits.                                            T2 waits for the lock at commit, counts two, and fails.
 */
import { compareBytes, equalBytes } from "../../base/bytes.ts";
import { prefixRange } from "../../keyspace/key-range.ts";
import { rowOfEntry, valuesOfEntry } from "../catalog/table-entries.ts";
import type { PlanContext } from "../query/query-plan.ts";
import type { SqlError } from "../sql-error.ts";
import { tableRange } from "../storage/row-keys.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import type { StoredRow } from "../storage/statement-reads.ts";
import { type ChangeWork, columnValues, couldNotCreate } from "./change-work.ts";
import { chunksOf, type KeyCheck } from "./constraint-check.ts";
import { checkExclusions, checkVisible, type ExclusionContext, isExclusion } from "./exclusion-checks.ts";
import { TableWriter } from "./table-writer.ts";

export interface KeyContext {
  readonly plan: PlanContext;
  readonly work: ChangeWork;
  /** The maximum number of checks that one scan serves. The scan reads up to twice as many entries. */
  readonly checksMax: number;
  readonly readRanges?: ExclusionContext["readRanges"];
  /** The same for keys that are initially deferred: without the reads of `tryChecks`. */
  readonly readBeforeChecks?: ExclusionContext["readRanges"];
  /** Starts a statement. `isLatest`: it also sees commits after the transaction's snapshot. */
  statement(isLatest: boolean): SqlStatement;
  /** Yields during long work. Fails if the client has cancelled. */
  pause(): Promise<void>;
}

type ValuesCheck = KeyCheck & { readonly values: Uint8Array };

/** Fails with 23505, or with 23P01 for EXCLUDE. Waits for transactions that add or remove the same values. */
export async function checkKeys(checks: readonly KeyCheck[], context: KeyContext): Promise<void> {
  for await (const chunk of chunksOf(checks, context.plan.catalog.types)) {
    const keys = chunk.filter(({ index }) => !isExclusion(index));
    if (keys.length > 0) await checkChunk(keys, context);
    if (keys.length < chunk.length)
      await checkExclusions(
        chunk.filter(({ index }) => isExclusion(index)),
        context,
      );
  }
}

async function checkChunk(checks: readonly KeyCheck[], context: KeyContext): Promise<void> {
  const withValues = checks.filter(hasValues);
  await context.statement(true).getLocked(lockKeys(withValues), "update");
  const duplicated = await withSeveralEntries(withValues, context);
  for (const check of checks) {
    const entries = duplicated.get(check);
    let error: SqlError | undefined;
    if (check.values === undefined) error = await firstDuplicate(check, context);
    else if (entries !== undefined) {
      // Another transaction may be deleting one of them.
      const statement = context.statement(true);
      const keys = entries.map(([key]) => key);
      const [, second] = (await statement.getLocked(keys, "share")).filter((value) => value !== undefined);
      if (second === undefined) continue;
      const readRanges = check.constraint.isInitiallyDeferred ? context.readBeforeChecks : context.readRanges;
      await checkVisible({ ...context, readRanges }, check.table, entries);
      error = await duplicateOf(check, second, context);
    }
    if (error !== undefined) throw error;
  }
}

/** For deferred keys: never waits, and returns the checks that have to be repeated later. */
export async function tryChecks(all: readonly KeyCheck[], context: KeyContext): Promise<readonly KeyCheck[]> {
  const inMemory = all.filter(({ more }) => more === undefined);
  const open = inMemory.length === 0 ? [] : [...(await tryChunk(inMemory, context))];
  for (const check of all) if (check.more !== undefined && !(await passesNow(check, context))) open.push(check);
  return open;
}

/** Spilled checks are repeated together, if one of them has to be. */
async function passesNow(spilled: KeyCheck, context: KeyContext): Promise<boolean> {
  if (isExclusion(spilled.index)) return false;
  for await (const chunk of chunksOf([spilled], context.plan.catalog.types))
    if ((await tryChunk(chunk, context)).length > 0) return false;
  return true;
}

async function tryChunk(all: readonly KeyCheck[], context: KeyContext): Promise<readonly KeyCheck[]> {
  const checks = all.filter(({ index }) => !isExclusion(index));
  const withValues = checks.filter(hasValues);
  const keys = withValues.map(({ values }) => values);
  const statement = context.statement(true);
  await statement.get(keys.slice(0, 1)); // locking checks for changes since the snapshot, so one must exist
  const states = await statement.lock(keys, "update", "skip");
  const locked = withValues.filter((_, i) => states[i] !== "busy");
  const duplicated = await withSeveralEntries(locked, context);
  const done = new Set<KeyCheck>(locked.filter((check) => !duplicated.has(check)));
  for (const check of checks) {
    if (check.values === undefined && (await firstDuplicate(check, context)) === undefined) done.add(check);
  }
  return all.filter((check) => !done.has(check));
}

const hasValues = (check: KeyCheck): check is ValuesCheck => check.values !== undefined;

/** Sorted, so that two checks cannot deadlock. */
const lockKeys = (checks: readonly ValuesCheck[]): readonly Uint8Array[] =>
  checks.map(({ values }) => values).sort(compareBytes);

/**
 * Checks for duplicates (deferrable-key/unique). The values must be locked. While adjacent checks are also adjacent in
 * the index, each scan serves twice as many checks as the previous one.
 */
async function withSeveralEntries(
  checks: readonly ValuesCheck[],
  context: KeyContext,
): Promise<ReadonlyMap<KeyCheck, readonly StoredRow[]>> {
  const statement = context.statement(true);
  const sorted = checks.toSorted((a, b) => compareBytes(a.values, b.values));
  const duplicated = new Map<KeyCheck, readonly StoredRow[]>();
  for (let at = 0, count = 1; at < sorted.length;) {
    const first = sorted[at] as ValuesCheck; // in bounds
    const batch = sorted.slice(at, at + count).filter(({ index }) => index.oid === first.index.oid);
    const range = { from: first.values, to: prefixRange((batch.at(-1) ?? first).values).to };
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
    for (const check of batch) {
      while (order(entries[next], check) < 0) next++;
      let end = next;
      while (order(entries[end], check) === 0) end++;
      if (end - next > 1) duplicated.set(check, entries.slice(next, end));
    }
    at += batch.length;
    count = Math.min(2 * count, context.checksMax);
  }
  return duplicated;
}

/** Scans a whole index that only this transaction can see. */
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

/** `entry`: the value of one of the equal entries. undefined: the values include a null, which equals nothing. */
async function duplicateOf(check: KeyCheck, entry: Uint8Array, context: KeyContext): Promise<SqlError | undefined> {
  const table = context.plan.catalog.tableOf(check.table.oid) ?? check.table; // names may have changed
  const index = table.indexes.find(({ oid }) => oid === check.index.oid) ?? check.index;
  const writer = new TableWriter(context.plan, table);
  const reads = context.statement(check.values !== undefined);
  const [stored] = await reads.get([rowOfEntry(table.rows, entry)]);
  const source = { reads, environment: context.plan.environment, pause: () => context.pause() };
  const row = stored && (await writer.loader("entries").values(stored, source));
  const columns = index.key.map(({ column }) => column ?? 0);
  const values = row === undefined ? [] : columnValues(table, columns, row);
  if (values.includes(null) && !index.nullsAreEqual) return undefined;
  const error = context.work.duplicate({ table, index, values });
  return check.isNew === true ? couldNotCreate(index, error) : error;
}
