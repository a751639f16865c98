/**
 * Enforces EXCLUDE constraints on the entries of `catalog/exclusion-entries.ts` (design/sql.md#special-indexes).
 * Source  PostgreSQL 15, check_exclusion_or_unique_constraint() in src/backend/executor/execIndexing.c, for what waits
 *         and for the messages.
 *
 * exclusion/no-conflict. When a transaction commits, no two rows conflict. As for a deferrable key, a transaction that
 *     adds an entry locks its group until it ends, and then reads the group's latest entries. So it sees those of every
 *     earlier holder of the lock, at any isolation level.
 *
 * In a group that is sorted by ranges, only the two neighbors of a new entry are read. If any two ranges overlap, two
 * adjacent ones do, and one of these is new. This needs all new entries to be checked against the same state, so a
 * deferred check is never done early.
 */
import { compareBytes, equalBytes } from "../../base/bytes.ts";
import { intersectRanges, type KeyRange, successor } from "../../keyspace/key-range.ts";
import { keyName } from "../../txn/key-name.ts";
import { type ExclusionEntry, ExclusionLayout } from "../catalog/exclusion-entries.ts";
import type { Index, Table } from "../catalog/relation.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { concurrentUpdate } from "../sql-error.ts";
import { tableRange } from "../storage/row-keys.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import type { StoredRow } from "../storage/statement-reads.ts";
import { afterColumns } from "../values/key-codec.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { ChangeExecution } from "./change-execution.ts";
import type { ChangeWork } from "./change-work.ts";
import type { KeyCheck } from "./constraint-check.ts";

export interface ExclusionContext {
  readonly plan: Pick<PlanContext, "catalog" | "environment">;
  readonly work: ChangeWork;
  /** What a serializable transaction had read before the checks began. */
  readonly readRanges?: readonly KeyRange[] | undefined;
  /** Starts a statement. `isLatest`: it also sees commits after the transaction's snapshot. */
  statement(isLatest: boolean): SqlStatement;
  pause(): Promise<void>;
}

/**
 * Call it before reporting a violation. A serializable transaction that has read the table, and catches the error,
 * would have seen both its snapshot and a later commit. So this fails with 40001 if an entry is from such a commit.
 */
export async function checkVisible(
  context: ExclusionContext,
  table: Table,
  entries: readonly StoredRow[],
): Promise<void> {
  const stored = [table.rows, ...table.indexes].map(({ storage }) => tableRange(storage));
  const hasRead = context.readRanges?.some((read) => stored.some((one) => intersectRanges(read, one) !== undefined));
  if (hasRead === true && !(await areVisible(context.statement(false), entries))) throw concurrentUpdate();
}

/** An update may change the value of an entry, and keep its key. */
async function areVisible(reads: SqlStatement, entries: readonly StoredRow[]): Promise<boolean> {
  const visible = await reads.get(entries.map(([key]) => key));
  return entries.every(([, value], i) => visible[i] !== undefined && equalBytes(visible[i], value));
}

/** The entries whose neighbors are read with one request. */
const BATCH_ENTRIES = 256;

interface Conflict {
  readonly own: ExclusionEntry;
  readonly other: StoredRow;
}

interface Search {
  readonly layout: ExclusionLayout;
  readonly environment: SqlEnvironment;
  readonly statement: () => SqlStatement;
  readonly pause: () => Promise<void> | undefined;
  /** Whether this entry is compared with `own`. */
  readonly counts: (key: Uint8Array, own: ExclusionEntry) => boolean;
}

async function firstOfEach(
  reads: SqlStatement,
  ranges: readonly KeyRange[],
  reverse: boolean,
): Promise<readonly (StoredRow | undefined)[]> {
  const pages = await reads.firstPages({
    scans: ranges.map((range) => ({ range, limit: 1 })),
    reverse,
    rowsMax: ranges.length,
  });
  const found: (StoredRow | undefined)[] = [];
  for (const [i, range] of ranges.entries()) {
    const page = pages[i];
    let [first] = page?.rows ?? [];
    if (first === undefined && (page === undefined || page.rest !== undefined))
      for await (const rows of reads.scan(range, { isReversed: reverse, limit: 1 })) first ??= rows[0];
    found.push(first);
  }
  return found;
}

function conflictOf(
  { layout, environment, counts }: Search,
  own: ExclusionEntry,
  other: StoredRow | undefined,
): Conflict | undefined {
  const isConflict =
    other !== undefined && counts(other[0], own) && layout.conflict(own, layout.decode(...other), environment);
  return isConflict ? { own, other } : undefined;
}

const entriesOf = (group: Uint8Array): KeyRange => ({ from: successor(group), to: afterColumns(group) });

/** `isStored`: the entries are in the index. Otherwise one with the same key belongs to another row. */
async function amongNeighbors(
  search: Search,
  entries: readonly ExclusionEntry[],
  isStored: boolean,
): Promise<Conflict | undefined> {
  const reads = search.statement();
  const sides = entries.map(({ key, values }) => {
    const { from, to } = entriesOf(search.layout.groupOf(values));
    return { before: { from, to: key }, after: { from: isStored ? successor(key) : key, to } };
  });
  const before = await firstOfEach(
    reads,
    sides.map((it) => it.before),
    true,
  );
  const after = await firstOfEach(
    reads,
    sides.map((it) => it.after),
    false,
  );
  return entries.flatMap((own, i) => conflictOf(search, own, before[i]) ?? conflictOf(search, own, after[i]) ?? [])[0];
}

async function amongGroups(search: Search, entries: readonly ExclusionEntry[]): Promise<Conflict | undefined> {
  const { layout, environment } = search;
  const reads = search.statement();
  for (const group of Map.groupBy(entries, ({ values }) => keyName(layout.groupOf(values))).values()) {
    for await (const page of reads.scan(entriesOf(layout.groupOf(group[0]?.values ?? [])))) {
      for (const other of page) {
        const decoded = layout.decode(...other);
        const own = group.find((it) => search.counts(other[0], it) && layout.conflict(it, decoded, environment));
        if (own !== undefined) return { own, other };
        environment.budget.spend(200 * group.length);
        if (environment.budget.isDue) await search.pause();
      }
    }
  }
  return undefined;
}

/** exclusion/no-conflict. Waits for a transaction that is removing or changing a conflicting entry. */
async function findConflict(
  search: Search,
  entries: readonly ExclusionEntry[],
  isStored: boolean,
): Promise<Conflict | undefined> {
  for (;;) {
    const found = await (search.layout.isSorted
      ? amongNeighbors(search, entries, isStored)
      : amongGroups(search, entries));
    if (found === undefined) return undefined;
    const [now] = await search.statement().getLocked([found.other[0]], "share");
    if (now !== undefined && equalBytes(now, found.other[1])) return found;
  }
}

/** Sorted, so that two statements cannot deadlock. */
async function lockGroups({ layout, statement }: Search, entries: readonly ExclusionEntry[]): Promise<void> {
  const groups = new Map(entries.map(({ values }) => layout.groupOf(values)).map((key) => [keyName(key), key]));
  await statement().getLocked([...groups.values()].sort(compareBytes), "update");
}

/** `checks` belong to one index, and each has the key of an entry, or none for the whole index. Fails with 23P01. */
async function checkIndex(checks: readonly [KeyCheck, ...KeyCheck[]], context: ExclusionContext): Promise<void> {
  const [first] = checks;
  const { catalog, environment } = context.plan;
  const table = catalog.tableOf(first.table.oid) ?? first.table; // names may have changed
  const index = table.indexes.find(({ storage }) => storage === first.index.storage) ?? first.index;
  const layout = new ExclusionLayout(first.index, catalog.types);
  const check = async (rows: readonly StoredRow[], isShared: boolean): Promise<void> => {
    const entries = rows.map((row) => layout.decode(...row));
    // Of two new entries, the later one is the one that conflicts.
    const order = new Map(entries.map(({ key }, i) => [keyName(key), i]));
    const counts: Search["counts"] = (key, own) => (order.get(keyName(key)) ?? -1) < (order.get(keyName(own.key)) ?? 0);
    const search = {
      layout,
      environment,
      counts,
      statement: () => context.statement(true),
      pause: () => context.pause(),
    };
    if (isShared) await lockGroups(search, entries);
    for (let at = 0; at < entries.length; at += BATCH_ENTRIES) {
      const found = await findConflict(search, entries.slice(at, at + BATCH_ENTRIES), true);
      const other = found && layout.decode(...found.other).values;
      if (found !== undefined && isShared) await checkVisible(context, table, [found.other]);
      if (found !== undefined)
        throw context.work.exclusion({ table, index, values: found.own.values }, other ?? [], first.isNew === true);
      await context.pause();
    }
  };
  if (checks.some(({ values }) => values === undefined)) {
    // Only this transaction can see the index.
    for await (const page of context.statement(true).scan(tableRange(first.index.storage))) await check(page, false);
    return;
  }
  const keys = [
    ...new Map(
      checks.flatMap(({ values }) => (values === undefined ? [] : [[keyName(values), values] as const])),
    ).values(),
  ];
  const stored = await context.statement(true).get(keys);
  const added = keys.flatMap((key, i): StoredRow[] => (stored[i] === undefined ? [] : [[key, stored[i]]]));
  const removed = layout.isSorted ? keys.filter((_, i) => stored[i] === undefined) : [];
  await check([...added, ...(await successorsOf(removed, layout, context))], true);
}

/** The next entry in the group of each key. A trigger may have added it, and compared it only with the removed one. */
async function successorsOf(
  keys: readonly Uint8Array[],
  layout: ExclusionLayout,
  context: ExclusionContext,
): Promise<readonly StoredRow[]> {
  const found: StoredRow[] = [];
  const { to } = tableRange(layout.storage);
  for (let at = 0; at < keys.length; at += BATCH_ENTRIES) {
    const ranges = keys.slice(at, at + BATCH_ENTRIES).map((from) => ({ from, to }));
    const next = await firstOfEach(context.statement(true), ranges, false);
    for (const [i, { from }] of ranges.entries()) {
      const row = next[i];
      if (row !== undefined && compareBytes(layout.groupOf(layout.decode(...row).values), from) < 0) found.push(row);
    }
    await context.pause();
  }
  return found;
}

export const isExclusion = ({ exclusionOperators }: Index): boolean => exclusionOperators !== undefined;

export async function checkExclusions(checks: readonly KeyCheck[], context: ExclusionContext): Promise<void> {
  for (const [first, ...others] of Map.groupBy(checks, ({ index }) => index.storage).values())
    if (first !== undefined) await checkIndex([first, ...others], context);
}

/** For ON CONFLICT DO NOTHING, before the row is inserted. The statement's earlier writes must have been sent. */
export async function wouldConflict(index: Index, entry: ExclusionEntry, execution: ChangeExecution): Promise<boolean> {
  const { environment, session } = execution;
  const search: Search = {
    layout: new ExclusionLayout(index, environment.types),
    environment,
    counts: () => true,
    statement: () => session.newStatement(true),
    pause: () => session.spend(1),
  };
  await lockGroups(search, [entry]);
  const found = await findConflict(search, [entry], false);
  if (found === undefined) return false;
  // A transaction with a fixed snapshot must not skip a row because of one that it cannot see.
  if (!(await areVisible(session.newStatement(false), [found.other]))) throw concurrentUpdate();
  return true;
}
