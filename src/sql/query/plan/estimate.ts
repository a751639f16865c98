/**
 * Selectivity estimation. Uses statistics, or else heuristics that mostly come from PostgreSQL's selfuncs.h.
 *
 * A plan serves all parameter values, and a new table has no statistics, so the defaults favor an index. A wrongly
 * chosen index is a few times slower than a full scan. A wrongly chosen full scan gets slower as the table grows.
 */
import {
  type ColumnStatistics,
  hasEntries,
  isOrderedIndex,
  type Table,
  type TableStatistics,
} from "../../catalog/relation.ts";
import type { ResolvedCall } from "../../functions/resolved-call.ts";
import type { SqlEnvironment } from "../../values/sql-environment.ts";
import { SqlArray, type SqlValue } from "../../values/sql-value.ts";
import type { Expression, Variable } from "../bound/bound-tree.ts";
import { operationOf } from "../bound/cross-type.ts";
import { constantOf, some } from "../bound/expression.ts";
import { spend } from "../bound/planning-steps.ts";
import { boundShare, type ColumnSample, equalShare, matchShare, sampleOf, valueNow } from "./column-sample.ts";

/** Defaults for a table that was never analyzed: its row count, and the rows per value of a leading index column. */
const defaultRows = 10_000;
const defaultRowsPerKey = 10;
/** See `forAccessPaths`. */
export const SMALL_TABLE_ROWS = 1_000;
const equalitySelectivity = 0.005;
/** The selectivities of `x > $1` and of `x BETWEEN $1 AND $2`. */
const openRangeSelectivity = 0.1;
const closedRangeSelectivity = 0.005;
/** The selectivity of `x > y` for two columns of one table, which no index serves. */
const columnsSelectivity = 1 / 3;
const matchSelectivity = 0.005;
/** Containment, overlap and text search. */
const searchOperators: ReadonlySet<string> = new Set(["@>", "<@", "&&", "@@", "?", "?|", "?&", "%", "-|-"]);
const defaultSelectivity = 0.25;
/** A selectivity is never zero, because it is used as a divisor. */
const minSelectivity = 1e-12;
const DOMINANT_SHARE = 0.9;
/** Longer IN lists are estimated from their length. */
const LISTED_VALUES_MAX = 20;

/** What estimates are computed from. */
export interface Tables {
  /** Only for constants. Operators use the environment of their execution. */
  readonly environment: SqlEnvironment;
  /** See `forAccessPaths`. */
  readonly favorsIndexes?: boolean;
  tableOf(oid: number): Table | undefined;
  statisticsOf(table: Table): TableStatistics | undefined;
}

const smallTable: TableStatistics = { rowCount: SMALL_TABLE_ROWS, bytes: 0, columns: [] };

/**
 * The estimates for choosing an index. A small table counts as 1,000 rows without column statistics here: an index
 * costs little extra on it, and it may grow a thousandfold within one transaction, before it is analyzed again.
 */
export const forAccessPaths = (tables: Tables): Tables => ({
  environment: tables.environment,
  favorsIndexes: true,
  tableOf: (oid) => tables.tableOf(oid),
  statisticsOf: (table) => {
    const statistics = tables.statisticsOf(table);
    return statistics !== undefined && statistics.rowCount < SMALL_TABLE_ROWS ? smallTable : statistics;
  },
});

export const tableRows = (table: Table, tables: Tables): number =>
  Math.max(1, tables.statisticsOf(table)?.rowCount ?? defaultRows);

/** Whether the variable is a stored column that is part of an index key. */
export function isKeyColumn({ tableOid, columnNumber }: Variable, tables: Pick<Tables, "tableOf">): boolean {
  const indexes = tables.tableOf(tableOid)?.indexes ?? [];
  spend(indexes.length);
  return indexes.some((index) => hasEntries(index) && index.key.some(({ column }) => column === columnNumber));
}

/** The column that an operand references, ignoring binary-compatible casts. */
export const variableIn = (e: Expression): Variable | undefined =>
  e.type === "variable" ? e.variable : e.type === "relabel" ? variableIn(e.argument) : undefined;

/** A stored column, and how an operand converts its values. */
interface Column {
  readonly variable: Variable;
  readonly table: Table;
  readonly statistics: ColumnStatistics | undefined;
  readonly convert: (value: SqlValue) => SqlValue;
}

/** Looks through implicit casts, which preserve equality and order: `int_column < 1.5` compares numerics. */
function columnIn(e: Expression, tables: Tables): Column | undefined {
  if (e.type === "relabel") return columnIn(e.argument, tables);
  if (e.type === "cast" && e.cast.context === "implicit") {
    const inner = columnIn(e.argument, tables);
    return (
      inner && { ...inner, convert: (value) => e.cast.convert(tables.environment, inner.convert(value), -1, false) }
    );
  }
  const table = e.type === "variable" ? tables.tableOf(e.variable.tableOid) : undefined;
  if (e.type !== "variable" || table === undefined) return undefined;
  const { variable } = e;
  const statistics = tables.statisticsOf(table)?.columns.find(({ number }) => number === variable.columnNumber);
  return { variable, table, statistics, convert: (value) => value };
}

const leadingIndexes = ({ table, variable }: Column): Table["indexes"] =>
  table.indexes.filter(
    (index) => index.key[0]?.column === variable.columnNumber && index.where === undefined && isOrderedIndex(index),
  );

function distinctValues(column: Column, tables: Tables): number | undefined {
  const rows = tableRows(column.table, tables);
  if (leadingIndexes(column).some(({ isUnique, key }) => isUnique && key.length === 1)) return rows;
  const distinct = column.statistics?.distinct;
  if (distinct !== undefined) return Math.max(1, distinct > 0 ? distinct : -distinct * rows);
  return column.variable.type.name === "bool" ? 2 : undefined;
}

/** The number of distinct values of an expression in its whole table, if it is a column and that is known. */
export function distinctOf(e: Expression, tables: Tables): number | undefined {
  const column = columnIn(e, tables);
  return column && distinctValues(column, tables);
}

/** The selectivity of an equality with an unknown value, assuming a uniform distribution. */
function uniformSelectivity(column: Column, tables: Tables): number {
  const distinct = distinctValues(column, tables);
  if (distinct !== undefined) return (1 - (column.statistics?.nullShare ?? 0)) / distinct;
  return leadingIndexes(column).length > 0
    ? Math.min(equalitySelectivity, defaultRowsPerKey / tableRows(column.table, tables))
    : equalitySelectivity;
}

/**
 * The plan for `state = $1` also serves the rare values, for which the index was probably created. So the index wins
 * against a full scan, and on a column with one dominant value also against any other index.
 */
function parameterSelectivity(column: Column, tables: Tables): number {
  const isSkewed = (column.statistics?.frequent[0]?.share ?? 0) >= DOMINANT_SHARE;
  const most = isSkewed ? defaultRowsPerKey / tableRows(column.table, tables) : openRangeSelectivity;
  return Math.min(uniformSelectivity(column, tables), isKeyColumn(column.variable, tables) ? most : 1);
}

/** A call with an analyzed column and a constant as its operands. */
interface SampledCall {
  readonly column: Column;
  readonly sample: ColumnSample;
  readonly constant: Expression & { readonly type: "constant" };
  readonly test: (value: SqlValue) => boolean;
}

function sampledCall(call: ResolvedCall, args: readonly Expression[], tables: Tables): SampledCall | undefined {
  const { environment } = tables;
  const columns = args.map((arg) => columnIn(arg, tables));
  const at = columns.findIndex((column) => column !== undefined);
  const [column, other] = [columns[at], args[1 - at]];
  if (column?.statistics === undefined || other === undefined) return undefined;
  const value = valueNow(other, environment);
  const sample =
    value === undefined || value === null ? undefined : sampleOf(column.statistics, column.variable.type, environment);
  if (sample === undefined || value === undefined) return undefined;
  const test = (stored: SqlValue): boolean => {
    const own = column.convert(stored);
    return (at === 0 ? call.evaluate(environment, own, value) : call.evaluate(environment, value, own)) === true;
  };
  return { column, sample, test, constant: { type: "constant", value, dataType: other.dataType, typmod: -1 } };
}

/** `isNegated`: `call` is `<>`, and the result is still that of `=`. */
function equalSelectivity(call: ResolvedCall, args: readonly Expression[], tables: Tables, isNegated = false): number {
  const sampled = sampledCall(call, args, tables);
  if (sampled !== undefined) {
    const { column, sample, test } = sampled;
    const distinct = distinctValues(column, tables) ?? 1;
    const share = equalShare(sample, (value) => test(value) !== isNegated, distinct, tables.environment);
    if (share !== undefined) return Math.max(share, 1 / tableRows(column.table, tables));
  }
  const isParameter =
    tables.favorsIndexes === true && args.some((arg) => some(arg, ({ type }) => type === "parameter"));
  const unknown = isParameter ? parameterSelectivity : uniformSelectivity;
  // with two columns, the one with more distinct values decides
  const columns = args.flatMap((arg) => columnIn(arg, tables) ?? []);
  return columns.length === 0 ? equalitySelectivity : Math.min(...columns.map((column) => unknown(column, tables)));
}

/** `variable > …` or `variable < …`. `selectivity` is its selectivity, or undefined without usable statistics. */
interface Bound {
  readonly variable: Variable;
  readonly isLower: boolean;
  readonly selectivity: number | undefined;
  readonly nullShare: number;
  /** The selectivity of one row: statistics cannot show that a range is empty. */
  readonly least: number;
}

function boundOf(condition: Expression, tables: Tables): Bound | undefined {
  if (condition.type !== "call" || !/^[<>]=?$/.test(operationOf(condition.call))) return undefined;
  const variables = condition.args.map((arg) => columnIn(arg, tables)?.variable ?? variableIn(arg));
  const at = variables.findIndex((variable) => variable !== undefined);
  const [variable, other] = [variables[at], variables[1 - at]];
  if (variable === undefined || (other !== undefined && isSameTable(variable, other))) return undefined;
  const isLower = condition.call.name.startsWith(">") === (at === 0);
  const sampled = sampledCall(condition.call, condition.args, tables);
  if (sampled === undefined) return { variable, isLower, selectivity: undefined, nullShare: 0, least: 0 };
  const { column, sample, test, constant } = sampled;
  const selectivity = boundShare(
    sample,
    test,
    { value: constant.value, type: constant.dataType, isLower, hasOtherOrder: condition.call.collated !== undefined },
    tables.environment,
  );
  const least = 1 / (distinctValues(column, tables) ?? 1);
  return {
    variable,
    isLower,
    selectivity,
    nullShare: column.statistics?.nullShare ?? 0,
    least: Math.min(least, closedRangeSelectivity),
  };
}

const isSameTable = (a: Variable, b: Variable): boolean => a.tableOid === b.tableOid && a.tableName === b.tableName;

/**
 * The selectivity of a conjunction. Two bounds on one column count as a range, not as independent predicates. So do
 * equalities on all columns of a unique key.
 */
function andSelectivity(all: readonly Expression[], tables: Tables): number {
  const key = uniqueKeyIn(all, tables);
  const conditions = key === undefined ? all : all.filter((condition) => !key.conditions.has(condition));
  const open = new Map<number, Bound>();
  let product = key === undefined ? 1 : 1 / key.rows;
  const alone = ({ selectivity, least }: Bound): number => Math.max(least, selectivity ?? openRangeSelectivity);
  for (const condition of conditions) {
    const bound = boundOf(condition, tables);
    const other = bound && open.get(bound.variable.id);
    if (bound === undefined) product *= selectivityOf(condition, tables);
    else if (other?.isLower === bound.isLower) product *= alone(bound);
    else if (other === undefined) open.set(bound.variable.id, bound);
    else {
      open.delete(bound.variable.id);
      product *=
        bound.selectivity === undefined || other.selectivity === undefined
          ? closedRangeSelectivity
          : Math.max(bound.least, bound.selectivity + other.selectivity - 1 + bound.nullShare);
    }
  }
  for (const bound of open.values()) product *= alone(bound);
  return product;
}

/** Finds equalities that cover a unique key of several columns, as in a join along a composite foreign key. */
function uniqueKeyIn(
  conditions: readonly Expression[],
  tables: Tables,
): { readonly conditions: ReadonlySet<Expression>; readonly rows: number } | undefined {
  const sides = conditions.flatMap((condition) =>
    condition.type === "call" && condition.call.name === "="
      ? condition.args
          .flatMap((arg) => (columnIn(arg, tables) ?? []) as Column[])
          .map((column) => ({ ...column, condition }))
      : [],
  );
  if (sides.length < 2) return undefined;
  spend(sides.length);
  let best: ReturnType<typeof uniqueKeyIn>;
  for (const same of Map.groupBy(sides, ({ variable }) => `${variable.tableOid} ${variable.tableName}`).values()) {
    const { table } = same[0] as Column; // a group is not empty
    for (const { isUnique, key, where } of table.indexes) {
      if (!isUnique || key.length < 2 || where !== undefined) continue;
      spend(key.length * same.length);
      const found = key.flatMap(({ column }) => same.find(({ variable }) => variable.columnNumber === column) ?? []);
      const rows = tableRows(table, tables);
      if (found.length === key.length && rows > (best?.rows ?? 0))
        best = { conditions: new Set(found.map(({ condition }) => condition)), rows };
    }
  }
  return best;
}

/** The selectivity of a predicate, in (0, 1]. */
export function selectivityOf(condition: Expression, tables: Tables): number {
  spend();
  return Math.min(1, Math.max(minSelectivity, estimateSelectivity(condition, tables)));
}

function estimateSelectivity(condition: Expression, tables: Tables): number {
  const selectivity = (e: Expression): number => selectivityOf(e, tables);
  switch (condition.type) {
    case "and":
      return andSelectivity(condition.args, tables);
    case "or":
      return condition.selectivity ?? 1 - condition.args.reduce((none, arg) => none * (1 - selectivity(arg)), 1);
    case "not":
      return 1 - selectivity(condition.argument);
    case "is":
      if (condition.value !== true) return defaultSelectivity;
      return condition.isNegated ? 1 - selectivity(condition.argument) : selectivity(condition.argument);
    case "is-null": {
      const known = columnIn(condition.argument, tables)?.statistics;
      // `deleted_at IS NULL` holds for nearly all rows, `parent_id IS NULL` for few
      const nulls = known?.nullShare ?? (condition.isNegated ? equalitySelectivity : openRangeSelectivity);
      return condition.isNegated ? 1 - nulls : nulls;
    }
    case "constant":
      return condition.value === true ? 1 : 0;
    case "variable": {
      const statistics = columnIn(condition, tables)?.statistics;
      const sample = statistics && sampleOf(statistics, condition.dataType, tables.environment);
      return (sample && equalShare(sample, (value) => value === true, 2, tables.environment)) ?? 0.5;
    }
    case "quantified":
      return listSelectivity(condition, tables);
    case "call":
      return callSelectivity(condition, tables);
    default:
      return defaultSelectivity;
  }
}

function listSelectivity(
  { array, left, call, isAll }: Expression & { readonly type: "quantified" },
  tables: Tables,
): number {
  if (operationOf(call) !== (isAll ? "<>" : "="))
    return call.name === "<>" ? 1 - equalitySelectivity : defaultSelectivity;
  const type = array.dataType.element ?? left.dataType;
  const list = array.type === "constant" && array.value instanceof SqlArray ? array.value.items : undefined;
  const count = array.type === "array" ? array.args.length : (list?.length ?? 10);
  const items =
    count > LISTED_VALUES_MAX
      ? undefined
      : array.type === "array"
        ? array.args
        : list?.map((item) => constantOf(item, type));
  const share =
    items?.reduce((sum, item) => sum + equalSelectivity(call, [left, item], tables, isAll), 0) ??
    count * equalSelectivity(call, array.type === "parameter" ? [left, array] : [left], tables);
  return isAll ? Math.max(equalitySelectivity, 1 - share) : share;
}

function callSelectivity(condition: Expression & { readonly type: "call" }, tables: Tables): number {
  const { call, args } = condition;
  const name = operationOf(call);
  if (name === "=") return equalSelectivity(call, args, tables);
  if (name === "<>") return Math.max(equalitySelectivity, 1 - equalSelectivity(call, args, tables, true));
  if (/^[<>]=?$/.test(name)) {
    const bound = boundOf(condition, tables);
    if (bound !== undefined) return Math.max(bound.least, bound.selectivity ?? openRangeSelectivity);
    return args.every((arg) => variableIn(arg) !== undefined) ? columnsSelectivity : openRangeSelectivity;
  }
  if (searchOperators.has(name)) return matchSelectivity;
  if (!name.includes("~")) return defaultSelectivity;
  // A regular expression may be too expensive for planning.
  const sampled = name.includes("~~") ? sampledCall(call, args, tables) : undefined;
  const share = sampled && matchShare(sampled.sample, sampled.test, sampled.constant.value, tables.environment);
  const guess = name.includes("~~") && matchesAll(args[1], tables) ? 1 : matchSelectivity;
  return share ?? (name.startsWith("!") ? 1 - guess : guess);
}

/** Drivers and search forms send `LIKE '%'` for a filter that is not set. */
function matchesAll(pattern: Expression | undefined, { environment }: Tables): boolean {
  const text = pattern && valueNow(pattern, environment);
  return typeof text === "string" && /^%+$/.test(text);
}
