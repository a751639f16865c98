/**
 * CREATE STATISTICS. The objects are recorded in the catalog, so that dumps keep them. The planner does not use them.
 * Source  PostgreSQL 15, CreateStatistics() in src/backend/commands/statscmds.c, for the messages.
 */
import type { AlterStatsStmt, CreateStatsStmt, Node } from "@pgsql/types";
import { Authority } from "../catalog/authority.ts";
import { mentionedBy, mentionOf } from "../catalog/name-mentions.ts";
import { type ExtendedStatistics, namesOfColumns, type Oid, type Table } from "../catalog/relation.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { as, namesOf, nodesOf } from "../syntax/node-tag.ts";
import type { DdlContext } from "./ddl-context.ts";
import { type NamedKind, type ObjectKind, visibleName } from "./object-kind.ts";
import { uniqueName } from "./object-names.ts";

const KINDS = ["ndistinct", "dependencies", "mcv"];
const COLUMNS_MAX = 8;
const TARGET_MAX = 10_000;

const named = (ddl: DdlContext, schema: Oid | undefined, name: string): ExtendedStatistics | undefined =>
  mentionedBy(ddl.change.catalog, mentionOf(ddl.schemaName(schema ?? 0), name))
    .flatMap((it) => (it.kind === "table" ? (it.extendedStatistics ?? []) : []))
    .find((it) => it.schema === schema && it.name === name);

export function createStatistics(ddl: DdlContext, statement: CreateStatsStmt): string {
  const [range, ...others] = statement.relations ?? [];
  if (as(range, "RangeVar") === undefined || others.length > 0)
    throw ddl.error("0A000", "only a single relation is allowed in CREATE STATISTICS");
  const table = ddl.table({ ...as(range, "RangeVar"), location: -1 });
  ddl.authority.requireOwner(table);
  const columns = columnsOf(ddl, table, statement.exprs);
  const [given, schemaName] = namesOf(statement.defnames).toReversed();
  const schema = given === undefined ? table.schema : ddl.schemaFor(schemaName).oid;
  ddl.requireCreate(schema);
  const isTaken = (name: string): boolean => named(ddl, schema, name) !== undefined;
  const name = given ?? uniqueName(table.name, namesOfColumns(table, columns).join("_"), "stat", isTaken);
  if (isTaken(name)) {
    ddl.skip(statement.if_not_exists, ddl.error("42710", `statistics object "${name}" already exists`));
    return "CREATE STATISTICS";
  }
  const listed = namesOf(statement.stat_types);
  const unknown = listed.find((kind) => !KINDS.includes(kind));
  if (unknown !== undefined) throw ddl.error("42601", `unrecognized statistics kind "${unknown}"`);
  const kinds = KINDS.filter((kind) => listed.length === 0 || listed.includes(kind));
  const added = { oid: ddl.change.newOid(), table: table.oid, schema, name, owner: ddl.user, columns, kinds };
  ddl.change.put({ ...table, extendedStatistics: [...(table.extendedStatistics ?? []), added] });
  return "CREATE STATISTICS";
}

/** For LIKE … INCLUDING STATISTICS: adds an object like `old` on the columns with these names. */
export function withStatisticsLike(
  ddl: DdlContext,
  table: Table,
  old: Pick<ExtendedStatistics, "kinds" | "comment">,
  names: readonly string[],
): Table {
  const { extendedStatistics: own = [], schema } = table;
  const isTaken = (name: string): boolean =>
    named(ddl, schema, name) !== undefined || own.some((it) => it.name === name);
  const added = {
    oid: ddl.change.newOid(),
    table: table.oid,
    schema,
    name: uniqueName(table.name, names.join("_"), "stat", isTaken),
    owner: ddl.user,
    columns: table.columns.filter(({ name }) => names.includes(name)).map(({ number }) => number),
    kinds: old.kinds,
    ...(old.comment === undefined ? {} : { comment: old.comment }),
  };
  return { ...table, extendedStatistics: [...own, added] };
}

function columnsOf(ddl: DdlContext, table: Table, elements: readonly Node[] | undefined): readonly number[] {
  const numbers = nodesOf(elements, "StatsElem").map(({ name }) => {
    if (name === undefined) throw notSupported("statistics on an expression");
    const column = table.columns.find((it) => it.name === name);
    if (column === undefined) throw ddl.error("42703", `column "${name}" does not exist`);
    return column.number;
  });
  if (numbers.length > COLUMNS_MAX)
    throw ddl.error("54011", `cannot have more than ${COLUMNS_MAX} columns in statistics`);
  if (numbers.length < 2) throw ddl.error("42P17", "extended statistics require at least 2 columns");
  if (new Set(numbers).size < numbers.length)
    throw ddl.error("42701", "duplicate column name in statistics definition");
  return numbers.sort((a, b) => a - b);
}

function find(ddl: DdlContext, names: readonly string[]): ExtendedStatistics | SqlError {
  const [name = "", schema] = names.toReversed();
  for (const candidate of ddl.pathFor(schema)) {
    const found = named(ddl, ddl.change.catalog.schema(candidate)?.oid, name);
    if (found === undefined) continue;
    if (!ddl.authority.owns(found)) throw new SqlError("42501", `must be owner of statistics object ${name}`);
    return found;
  }
  return new SqlError("42704", `statistics object "${names.join(".")}" does not exist`);
}

function put(ddl: DdlContext, changed: ExtendedStatistics): void {
  const { oid, schema, name } = changed;
  if ((named(ddl, schema, name)?.oid ?? oid) !== oid)
    throw ddl.error("42710", `statistics object "${name}" already exists in schema "${ddl.schemaName(schema)}"`);
  const table = ddl.change.catalog.tableOf(changed.table);
  const old = table?.extendedStatistics?.find((it) => it.oid === oid);
  if (old?.schema !== schema || old.name !== name) ddl.requireCreate(schema);
  if (old?.owner !== changed.owner && !ddl.authority.ownsAll) {
    ddl.authority.requireMember(changed.owner);
    ddl.requireCreate(schema, new Authority(ddl.authority.scope, changed.owner));
  }
  const extendedStatistics = table?.extendedStatistics?.map((it) => (it.oid === oid ? changed : it)) ?? [];
  if (table !== undefined) ddl.change.put({ ...table, extendedStatistics });
}

export function alterStatistics(ddl: DdlContext, { defnames, stxstattarget, missing_ok }: AlterStatsStmt): string {
  const target = stxstattarget === undefined ? -1 : (as(stxstattarget, "Integer")?.ival ?? 0);
  if (target < -1) throw ddl.error("22023", `statistics target ${target} is too low`);
  const found = find(ddl, namesOf(defnames));
  if (found instanceof SqlError) ddl.skip(missing_ok, found, "00000");
  else put(ddl, { ...found, target: Math.min(target, TARGET_MAX) });
  return "ALTER STATISTICS";
}

export const statisticsKind: ObjectKind<ExtendedStatistics> & NamedKind<ExtendedStatistics> = {
  catalog: "pg_statistic_ext",
  within: (holder) => (holder.kind === "table" ? (holder.extendedStatistics ?? []) : []),
  describe: (statistics, context) => `statistics object ${visibleName(context, statistics)}`,
  dependencies: ({ schema, table, columns }) => [
    { oid: schema },
    ...columns.map((column) => ({ oid: table, column, type: "auto" as const })),
  ],
  without: (table, { oid }) => ({
    ...table,
    extendedStatistics: (table.extendedStatistics ?? []).filter((it) => it.oid !== oid),
  }),
  find: (ddl, name) => find(ddl, namesOf(as(name, "List")?.items)),
  put,
  rename: (ddl, statistics, name) => put(ddl, { ...statistics, name }),
  setSchema: (ddl, statistics, schema) => put(ddl, { ...statistics, schema }),
};
