/**
 * Compares the SQL databases of two keyspaces, each at one snapshot (design/sql.md#differences).
 *
 * diff/one-snapshot. The definitions and all rows of a keyspace are read at its timestamp, which the caller holds.
 */
import { assert } from "../../base/assert.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { rowsAt } from "../../database/held-snapshot.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import { PUBLIC } from "../catalog/acl.ts";
import { databasesAt, publicSchema, type SqlDatabase } from "../catalog/catalog-store.ts";
import type { Column } from "../catalog/relation.ts";
import type { DatabaseDiff, TableDiff } from "../contract/sql-diff.ts";
import type { SqlListener, SqlSessionOptions } from "../contract/sql-session.ts";
import type { SessionContext } from "../execution/session-context.ts";
import type { SortContext } from "../storage/external-sort.ts";
import { callOf } from "../system/system-catalog.ts";
import { enterSnapshot } from "../utility/as-of.ts";
import { describeSchema, type SchemaItems } from "./describe-schema.ts";
import { type Matches, matchItems } from "./item-matches.ts";
import { ItemPrinter, idOf, roleName } from "./item-printer.ts";
import { rowChanges, type TableSide } from "./row-changes.ts";
import { schemaChanges } from "./schema-changes.ts";
import type { SchemaItem } from "./schema-item.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";

/** The SQL server of a keyspace. */
export interface DiffSource {
  readonly transactions: TransactionService;
  open(options: SqlSessionOptions): Promise<SessionContext>;
}

export interface DiffSide extends DiffSource {
  readonly at: Timestamp;
}

export interface DiffWork {
  /** Yields to the event loop. It may throw to cancel. */
  pause(): Promise<void>;
  /** So many more rows of the table were read. */
  onRows(table: string, count: number): void;
}

interface OpenDatabase {
  readonly side: DiffSide;
  readonly session: SessionContext;
  readonly printer: ItemPrinter;
  readonly items: SchemaItems;
}

const ignore = (): void => undefined;
const listener: SqlListener = { notice: ignore, notification: ignore, setting: ignore };
/** The text of definitions must not depend on the settings of a database. */
const settings: ReadonlyMap<string, string> = new Map(
  Object.entries({ search_path: "", DateStyle: "ISO, MDY", IntervalStyle: "postgres", TimeZone: "UTC" }),
);

/** Yields the databases that differ, by name. Fails with SqlError, and as reads do. */
export async function* databaseDiffs(from: DiffSide, to: DiffSide, work: DiffWork): AsyncGenerator<DatabaseDiff> {
  const [before, after] = [await databasesAt(scanOf(from)), await databasesAt(scanOf(to))];
  for (const name of [...new Set([...before, ...after].map((it) => it.name))].sort()) {
    const [old, now] = [before, after].map((all) => all.find((it) => it.name === name));
    const creator = (old ?? now)?.owner ?? "";
    await using sessions = new AsyncDisposableStack();
    const open = async (side: DiffSide, database: SqlDatabase): Promise<OpenDatabase> => {
      const session = await side.open({ user: "althing", database: name, settings, listener, isAccessCheck: true });
      sessions.defer(() => session.close());
      const block = () => session.begin(true);
      block();
      await enterSnapshot(session, side.at);
      const { setup } = session.runner;
      const printer = new ItemPrinter(callOf(setup.execution(block(), await setup.current(block()), [])), creator);
      const items = await describeSchema(printer, database, printer.catalog.objects(), () => work.pause());
      return { side, session, printer, items };
    };
    const [a, b] = [old && (await open(from, old)), now && (await open(to, now))];
    const either = a ?? b;
    assert(either !== undefined, "one side has the database");
    const { printer, session } = either;
    const empty = { oid: 0, name, owner: creator };
    const items = a?.items ?? (await describeSchema(printer, empty, [publicSchema], () => work.pause()));
    const matches = matchItems(items, b?.items ?? new Map());
    const statements =
      b === undefined ? [] : [...missingRoles(a, b), ...schemaChanges(items, b.items, matches, creator)];
    const sort = { ...session.begin().transaction.statement().large, pause: () => work.pause() };
    const tables = await Array.fromAsync(tableDiffs(a, b, matches, { ...work, sort }));
    const change = a === undefined ? "created" : b === undefined ? "dropped" : "changed";
    if (change !== "changed" || statements.length + tables.length > 0)
      yield { database: name, change, statements, tables };
  }
}

const scanOf =
  ({ transactions, at }: DiffSide) =>
  (range: KeyRange) =>
    rowsAt(transactions, range, at);

/** A branch can have roles of its own. Their attributes and members are no part of a schema. */
function missingRoles(from: OpenDatabase | undefined, to: OpenDatabase): readonly string[] {
  const named = [...to.items.values()].flatMap(({ roles = [], defaultAcls = [] }) => [
    ...roles,
    ...defaultAcls.flatMap(({ role, acl }) => [role, ...acl.map(({ grantee }) => grantee)]),
  ]);
  const isMissing = (role: string): boolean =>
    role !== PUBLIC &&
    from !== undefined &&
    from.session.roles.catalog.role(role) === undefined &&
    to.session.roles.catalog.role(role) !== undefined;
  return [...new Set(named)].filter(isMissing).map((role) => `CREATE ROLE ${roleName(role)}`);
}

async function* tableDiffs(
  from: OpenDatabase | undefined,
  to: OpenDatabase | undefined,
  matches: Matches,
  { sort, onRows }: Pick<DiffWork, "onRows"> & { readonly sort: SortContext },
): AsyncGenerator<TableDiff> {
  const sideOf = (
    database: OpenDatabase | undefined,
    item: SchemaItem | undefined,
  ): (TableSide & { name: string }) | undefined => {
    const table = item && database?.printer.catalog.tableOf(Number(item.id));
    if (database === undefined || table === undefined) return undefined;
    const { timeZones, random, kernels } = database.session.environment;
    const { printer } = database;
    return {
      timeZones,
      random,
      kernels,
      scan: scanOf(database.side),
      catalog: printer.catalog,
      table,
      name: printer.name(table),
    };
  };
  const tablesOf = (database: OpenDatabase | undefined) =>
    [...(database?.items.values() ?? [])].filter(({ kind }) => kind === "table");
  const paired = new Set(matches.values());
  const pairs = [
    ...tablesOf(from).map((item) => [sideOf(from, item), sideOf(to, matches.get(item.id))] as const),
    ...tablesOf(to).flatMap((item) => (paired.has(item) ? [] : [[undefined, sideOf(to, item)] as const])),
  ].map(([a, b]) => ({ a, b, table: (b ?? a)?.name ?? "" }));
  for (const { a, b, table } of pairs.toSorted((x, y) => (x.table < y.table ? -1 : 1))) {
    const columns = (a?.table.columns ?? []).flatMap((column): (readonly [Column, Column])[] => {
      const { name } = matches.get(idOf(a?.table.oid ?? 0, column.number)) ?? {};
      const other = b?.table.columns.find((it) => it.name === name);
      return other === undefined ? [] : [[column, other]];
    });
    const counts = await rowChanges({ from: a, to: b, columns, sort, onRows: (count) => onRows(table, count) });
    if (counts.inserted + counts.updated + counts.deleted > 0) yield { table, ...counts };
  }
}
