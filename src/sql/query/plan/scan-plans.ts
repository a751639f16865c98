/**
 * Chooses the access path of a table: a full scan, ranges of the primary key or of an index, or point lookups. The
 * cheapest path wins. One that provides the required order avoids the sort and, with LIMIT, most of the reads.
 */

import { intersectRanges } from "../../../keyspace/key-range.ts";
import { type Index, isOrderedIndex, type StoredIndex, type Table } from "../../catalog/relation.ts";
import { newCounters } from "../../catalog/relation-counters.ts";
import { andThen, type MaybePromise } from "../../maybe-promise.ts";
import { POINT_ROWS_MAX } from "../../storage/point-reads.ts";
import { storagePrefix } from "../../storage/row-keys.ts";
import { isNondeterministicOrder } from "../../values/collation/locales.ts";
import { decodeConstant, type StoredColumn } from "../../values/row-codec.ts";
import type { Expression, QueryNode, SortKey, Variable } from "../bound/bound-tree.ts";
import {
  conjunction,
  hasSideEffects,
  isVolatile,
  keyOf,
  mayFail,
  some,
  sortTypeOf,
  variableOf,
} from "../bound/expression.ts";
import { spend } from "../bound/planning-steps.ts";
import { idsOf } from "../bound/query-node.ts";
import { TypedScan } from "../loops/typed-scan.ts";
import { planProgram } from "../programs/plan-program.ts";
import { statesColumn } from "../programs/row-program.ts";
import { compile, isAsync } from "../run/compile-expression.ts";
import { ginScan } from "../run/gin-scan.ts";
import type { Operator, OperatorInfo } from "../run/operator.ts";
import type { RowLayout } from "../run/row-layout.ts";
import { either } from "../run/row-operators.ts";
import type { Runtime } from "../run/runtime.ts";
import { type KeyedSpec, lookup, type RowSpec, scan } from "../run/scan.ts";
import { selectivityOf as estimateSelectivity, forAccessPaths, tableRows } from "./estimate.ts";
import { compileGin, type GinMatch, matchGin } from "./gin-plans.ts";
import { implies } from "./implies.ts";
import { LOOKUP_COST, ROW_COST } from "./join-costs.ts";
import {
  entriesOf,
  fallbackOf,
  type IndexColumn,
  isConstrained,
  isRowIndependent,
  isSingle,
  prefixesOf,
  rangesOf,
  type Span,
  spanOf,
} from "./key-spans.ts";
import { type Planned, type Planning, type RequiredProperties, takesAllRows, withColumns } from "./planning.ts";
import { matchRanges, planRangeScan, type RangeMatch } from "./range-plans.ts";
import { extendedSpan } from "./row-spans.ts";
import { tidKeys, tidSpan } from "./tid-lookups.ts";
import {
  distanceOrderOf,
  planNearest,
  planVectorScan,
  searchCost,
  servesOrder,
  type VectorSearch,
} from "./vector-plans.ts";

export type Scan = QueryNode & { readonly type: "scan" };

/** In the unit of `join-costs.ts`. */
export const startCost = 0.05;
const SPARE_ROWS = 2;
const GIN_SELECTIVITY = 0.001;
const GIN_ROWS_MIN = 5;

/** The variables that differ from row to row. The system columns derive from the key. */
export const rowIdsOf = ({ columns, identity }: Scan): ReadonlySet<number> =>
  idsOf(columns).add(identity.key.id).add(identity.stored.id);

export const sortingCost = (rows: number): number => rows * Math.log2(rows + 1) * ROW_COST;

interface Path {
  readonly index: StoredIndex;
  /** Undefined for the primary index. */
  readonly secondary: Index | undefined;
  readonly span: Span;
  /** The span has values of `ctid`, and not of the columns of the index. */
  readonly isByTid?: boolean;
  readonly direction: "forward" | "reversed" | undefined;
  readonly rows: number;
  readonly cost: number;
  /** The expected number of entries read. */
  readonly entriesRead: number;
  /** The cost, including the sort that the parent would have to add. */
  readonly total: number;
  /** The index that finds the rows. The rest of the path is then the full scan that it falls back to. */
  readonly gin?: GinMatch;
  readonly ranges?: RangeMatch;
  /** The same for a vector index, with the cheapest other path. */
  readonly vector?: VectorSearch;
}

export function planScan(
  planner: Planning,
  node: Scan,
  conditions: readonly Expression[],
  required: RequiredProperties,
): Planned {
  const { table } = node;
  const tableIds = rowIdsOf(node);
  // a predicate with a subquery can still provide the values of a span
  const primary = pathOf(planner, node, table.rows, undefined, conditions, tableIds, required);
  if (node.range !== undefined) return planPath(planner, node, primary, conditions, required);
  const indexes = planner.scannableIndexes(table);
  const paths = [
    primary,
    ...indexes
      .filter(
        (index) =>
          isOrderedIndex(index) && index.storage !== table.rows.storage && isComplete(planner, node, index, conditions),
      )
      .map((index) => pathOf(planner, node, index, index, conditions, tableIds, required))
      .filter(({ span, direction }) => isConstrained(span) || direction !== undefined),
  ];
  for (const index of indexes) {
    if (index.method !== "gin" || !isComplete(planner, node, index, conditions)) continue;
    const gin = matchGin(index, columnsOf(planner, node, index), conditions, tableIds, planner.types);
    if (gin !== undefined) paths.push(ginPath(planner, node, gin, tableIds, required));
  }
  for (const index of indexes) {
    if (index.method !== "gist" || !isComplete(planner, node, index, conditions)) continue;
    const ranges = matchRanges(table, index, columnsOf(planner, node, index), conditions, tableIds, planner.types);
    if (ranges !== undefined) paths.push(rangesPath(planner, node, ranges, tableIds, required));
  }
  const span = tidSpan(node.identity.key, conditions, tableIds);
  if (span !== undefined) {
    const costs = { rows: 1, entriesRead: 1, cost: startCost + ROW_COST, total: 0 };
    paths.push({ index: table.rows, secondary: undefined, span, direction: undefined, isByTid: true, ...costs });
  }
  const paired = paths.filter((path) => path.span.equal.at(-1)?.isPaired === true);
  const best = paths
    .filter((path) => !paired.some((other) => isNarrower(other, path)))
    .reduce((a, b) => (b.total < a.total ? b : a));
  const isSearched = (best.gin ?? best.ranges) !== undefined;
  const order = isSearched ? undefined : distanceOrderOf(required, tableIds);
  const nearest =
    order &&
    indexes.find(
      (index) =>
        servesOrder(index, columnsOf(planner, node, index), order) && isComplete(planner, node, index, conditions),
    );
  if (order !== undefined && nearest !== undefined) {
    const where = nearest.where && planner.bindStored(nearest.where, node.columns, table.name);
    const filters = conditions.filter((e) => where === undefined || !implies([where], e));
    // A selective condition makes another index cheaper. The scan of a whole table can also be chosen at run time.
    const cost = searchCost(planner, filters, required.rowGoal);
    if (cost < best.total || !isConstrained(best.span)) {
      const vector = { index: nearest, order, slot: planner.slots.allocate() };
      const needed = withColumns(required.needed, [order.value, variableOf(node.identity.key)]);
      const path = { ...best, span: { ...best.span, covered: new Set<Expression>() }, vector };
      return planPath(planner, node, path, conditions, { ...required, needed, grouping: undefined });
    }
  }
  const properties = isSearched ? { ...required, grouping: undefined, limit: undefined } : required;
  const fallback =
    best.span.equal.length < 2
      ? undefined
      : fallbackOf(best.span, tableRows(table, planner), planner.layoutOf({ variables: [] }, required.frame));
  if (fallback === undefined) return planPath(planner, node, best, conditions, properties);
  // Both plans return the same columns, and neither provides an order.
  const shared = { ...properties, needed: withColumns(required.needed, conditions), grouping: undefined };
  const plan = (span: Span): Operator => planPath(planner, node, { ...best, span }, conditions, shared).operator;
  const usual = plan(best.span);
  const delegates = [plan(fallback.span), usual] as const;
  const operator = either((_, runtime) => fallback.isNeeded(runtime), delegates, { ...usual.info, delegates });
  return { operator, isOrdered: false };
}

/**
 * Whether `a` uses more columns of a list of rows than `b`, and all of its other predicates. The estimates do not show
 * that, because both have the selectivity of the whole list.
 */
function isNarrower({ span: a }: Path, { span: b, index, secondary, isByTid }: Path): boolean {
  const list = a.equal.at(-1)?.condition;
  const width = ({ equal }: Span): number => equal.filter(({ condition }) => condition === list).length;
  const isByKey = isByTid === true || (secondary?.isUnique !== false && b.equal.length === index.key.length);
  if (isByKey || b.equal.at(-1)?.condition !== list || width(a) <= width(b)) return false;
  return (b.lower ?? b.upper) === undefined && b.equal.every((x) => a.equal.some((y) => x.condition === y.condition));
}

function planPath(
  planner: Planning,
  node: Scan,
  best: Path,
  conditions: readonly Expression[],
  required: RequiredProperties,
): Planned {
  const { table, columns, identity, alias } = node;
  const tableIds = rowIdsOf(node);
  const checked = conditions.filter((condition) => !best.span.covered.has(condition));
  // The scan evaluates synchronous predicates, unless they need an earlier guard: `kind = current_setting(…)`.
  const guardAt = checked.findIndex(
    (e) => isAsync(e) && !hasSideEffects(e) && !some(e, ({ type }) => type === "subquery"),
  );
  const isAbove = (e: Expression, i: number): boolean => isAsync(e) || (guardAt >= 0 && i > guardAt && mayFail(e));
  const plain = checked.filter((e, i) => !isAbove(e, i));
  const above = conjunction(checked.filter(isAbove));

  const condition = conjunction(plain);
  const needed = withColumns(required.needed, checked);
  const projected = columns.filter(({ id }) => needed.has(id));
  const read = projected.map((variable) => ({ variable, stored: storedColumn(planner, table, variable) }));
  const hasKey = needed.has(identity.key.id);
  const hasStored = needed.has(identity.stored.id);
  const outerLayout = planner.layoutOf({ variables: [] }, required.frame);
  const isLookup =
    best.isByTid === true ||
    (best.secondary === undefined &&
      node.range === undefined &&
      best.index.key.length > 0 &&
      best.span.equal.length === best.index.key.length &&
      best.span.equal.every(({ operator: op }) => op !== "null"));
  const isInOrder = required.order === undefined || best.direction !== undefined;
  const limit = above === undefined && isInOrder ? required.limit : undefined;
  const rowsTaken = above === undefined ? required.limit : undefined;
  const program =
    isLookup || best.secondary !== undefined || best.direction === "reversed"
      ? undefined
      : planProgram({
          columns: read,
          identityIds: [identity.key.id, identity.stored.id],
          needed: hasKey || hasStored ? undefined : withColumns(required.needed, [above]),
          mayStopEarly: limit !== undefined || best.entriesRead < best.rows,
          knownRows: isConstrained(best.span) ? undefined : planner.statisticsOf(table)?.rowCount,
          conditions: plain,
          grouping: above === undefined && !hasKey && !hasStored ? required.grouping : undefined,
          nearest:
            rowsTaken && planNearest(node, best.vector ?? distanceOrderOf(required, tableIds), rowsTaken, outerLayout),
          outerLayout,
        });
  const states = program?.isGrouping === true ? required.grouping?.states : undefined;
  const parts: RowSpec = {
    columns: [...read.map(({ stored }) => stored), ...(states === undefined ? [] : [statesColumn])],
    hasKey,
    hasStored,
    types: planner.types,
    unread: node.unread,
  };
  const variables = [
    ...projected,
    ...(states === undefined ? [] : [states]),
    ...(hasKey ? [identity.key] : []),
    ...(hasStored ? [identity.stored] : []),
  ];
  const name = `${table.name}${alias === table.name ? "" : ` ${alias}`}`;
  const covered = conditions.filter((e) => best.span.covered.has(e));
  const whole = conjunction([...covered, ...plain]);
  const rows = Math.min(
    best.rows,
    tableRows(table, planner) * (whole === undefined ? 1 : planner.selectivityOf(whole)),
  );
  const details = [
    ...(covered.length === 0 ? [] : [["Index Cond", covered] as const]),
    ...(condition === undefined ? [] : [["Filter", [condition]] as const]),
    ...(program === undefined || program.steps.length === 0 ? [] : [["In Tablets", program.steps.join(", ")] as const]),
  ];
  const layout = planner.layoutOf({ variables }, required.frame);
  const compute = condition && compile(condition, layout);
  const isSequential = best.secondary === undefined && best.span.equal.length === 0;
  const info = { ...planner.describe(titleOf(best, table, name), [], rows, best.cost, details), isSequential };
  const counters = best.isByTid === true ? newCounters() : planner.countersOf(indexOf(best, table) ?? table);

  const guards = plain.filter((e) => isRowIndependent(e, tableIds));
  const bounds = [...best.span.equal, best.span.lower, best.span.upper].flatMap((bound) => bound?.values ?? []);
  const frame = bounds.length === 0 || bounds.some(isAsync) ? undefined : required.frame;
  let operator: Operator;
  if (isLookup) {
    operator = lookup({
      parts,
      variables,
      keys: guarded(keysOf(best, outerLayout, planner), guards, outerLayout),
      frame,
      condition: compute,
      isDirect: !best.span.equal.some(({ values }) => values.some(isAsync)),
      counters,
      info,
    });
  } else {
    const all = entriesOf(storagePrefix(best.index.storage));
    const ranges = isConstrained(best.span) ? rangesOf(best.index, best.span, outerLayout, planner.types) : () => [all];
    const guardedRanges = guarded(within(ranges, node), guards, outerLayout);
    const typedScan =
      program?.isPacked === true
        ? new TypedScan({
            variables,
            columns: read.map(({ stored }) => stored),
            condition,
            program,
            layout,
            counters,
            info,
          })
        : undefined;
    // Short ranges are read in batches instead.
    const isOneRange = frame === undefined && isSingle(best.span);
    operator = scan({
      table,
      parts,
      variables,
      ranges: guardedRanges,
      frame,
      isIndex: best.secondary !== undefined,
      isReversed: best.direction === "reversed",
      condition: compute,
      limit,
      firstRows: firstRowsOf(best, condition !== undefined, required),
      program: program?.encode,
      unpacker: typedScan,
      typed: isOneRange && program?.mayStopEarly === false ? typedScan?.source(guardedRanges, best.rows) : undefined,
      counters,
      mayBeShort:
        isConstrained(best.span) ||
        best.entriesRead < best.rows ||
        (planner.statisticsOf(table)?.rowCount ?? 0) < POINT_ROWS_MAX,
      info,
    });
  }
  const searchSpec = (index: Index, cost: number, lines: OperatorInfo["details"]): KeyedSpec => ({
    parts,
    variables,
    condition: compute,
    counters: planner.countersOf(index),
    info: planner.describe(`Index Scan using ${index.name} on ${name}`, [], rows, cost, lines),
  });
  const filterLines = (used: readonly Expression[]): OperatorInfo["details"] => {
    const filter = conjunction(plain.filter((e) => !used.includes(e)));
    return filter === undefined ? [] : [["Filter", [filter]]];
  };
  if (best.gin !== undefined) {
    const { index, used } = best.gin;
    const spec = searchSpec(index, best.cost, [["Index Cond", used], ...filterLines(used)]);
    const terms = compileGin(best.gin.condition, outerLayout);
    const withDelegate = { ...spec.info, delegates: [operator] };
    operator = ginScan({ ...spec, table, index, query: terms, fullScan: operator, info: withDelegate });
  } else if (best.ranges !== undefined) {
    const { index, used } = best.ranges;
    const spec = searchSpec(index, best.cost, [["Index Cond", used], ...filterLines(used)]);
    operator = planRangeScan(table, best.ranges, spec, operator, outerLayout);
  } else if (best.vector !== undefined) {
    const {
      index,
      order: { key },
    } = best.vector;
    const spec = searchSpec(index, searchCost(planner, [], required.rowGoal), [
      ["Order By", [key]],
      ...filterLines([]),
    ]);
    operator = planVectorScan(planner, node, best.vector, spec, operator, { ...required, limit: rowsTaken });
  }
  const isOrdered = best.direction !== undefined || best.vector !== undefined;
  if (above !== undefined) {
    const mayReadAhead = !isLookup && takesAllRows(required, isOrdered) && !conditions.some(isVolatile);
    operator = planner.filtered(operator, above, required.frame, mayReadAhead);
  }
  return { operator, isOrdered };
}

type Ranges = ReturnType<typeof rangesOf>;

const within = (ranges: Ranges, { range }: Scan): Ranges =>
  range === undefined
    ? ranges
    : (runtime) => andThen(ranges(runtime), (all) => all.flatMap((one) => intersectRanges(one, range) ?? []));

const keysOf = (
  { index, span, isByTid }: Path,
  layout: RowLayout,
  { types }: Planning,
): ReturnType<typeof prefixesOf> =>
  isByTid === true ? tidKeys(index.storage, span, layout) : prefixesOf(index, span.equal, layout, types);

/** A filter may reject a few more rows than expected, and reading those costs less than a second page. */
function firstRowsOf(
  { entriesRead, rows }: Path,
  hasFilter: boolean,
  { goalFactor }: RequiredProperties,
): ((runtime: Runtime) => number) | undefined {
  if (entriesRead >= rows) return undefined;
  return (runtime) => Math.ceil(entriesRead * (goalFactor?.(runtime) ?? 1)) + (hasFilter ? SPARE_ROWS : 0);
}

/** Tests predicates without table columns first: `$1 <> 0 AND id = 10 / $1` computes and reads no key for zero. */
function guarded<T>(
  keys: (runtime: Runtime) => MaybePromise<readonly T[]>,
  guards: readonly Expression[],
  outerLayout: RowLayout,
): (runtime: Runtime) => MaybePromise<readonly T[]> {
  const guard = conjunction(guards);
  if (guard === undefined) return keys;
  const test = compile(guard, outerLayout);
  return (runtime) => (test([], runtime) === true ? keys(runtime) : []);
}

const isWholeTable = ({ secondary, span, direction }: Path): boolean =>
  secondary === undefined && !isConstrained(span) && direction === undefined;

/** Undefined for a sequential scan. */
const indexOf = (path: Path, table: Table): Index | undefined =>
  isWholeTable(path) ? undefined : (path.secondary ?? table.indexes.find(({ isPrimary }) => isPrimary));

function titleOf(path: Path, table: Table, name: string): string {
  if (path.isByTid === true) return `Tid Scan on ${name}`;
  if (isWholeTable(path)) return `Seq Scan on ${name}`;
  const backward = path.direction === "reversed" ? " Backward" : "";
  return `Index Scan${backward} using ${indexOf(path, table)?.name ?? `${table.name}_pkey`} on ${name}`;
}

function storedColumn({ types }: Planning, table: Table, variable: Variable): StoredColumn {
  const column = table.columns.find(({ number }) => number === variable.columnNumber);
  const text = column?.missing;
  const missing = text === undefined ? null : decodeConstant(text, variable.type, types);
  return { id: variable.columnNumber, type: variable.type, missing };
}

/** Whether the index contains all matching rows. For a partial index, the predicates must imply its predicate. */
function isComplete(
  planner: Planning,
  { columns, table }: Scan,
  { where }: Index,
  conditions: readonly Expression[],
): boolean {
  return where === undefined || implies(conditions, planner.bindStored(where, columns, table.name));
}

function columnsOf(planner: Planning, { columns, table }: Scan, index: StoredIndex): readonly IndexColumn[] {
  const found: IndexColumn[] = [];
  for (const part of index.key) {
    const variable = columns.find(({ columnNumber }) => columnNumber === part.column);
    const expression =
      variable !== undefined
        ? variableOf(variable)
        : part.expression && planner.bindStored(part.expression, columns, table.name);
    if (expression === undefined) break;
    // When inverted, the key of `61` is a prefix of the key of `61 00`, and may sort before it.
    if (part.isDescending && expression.dataType.representation === "bytes") break;
    found.push({ expression, key: keyOf(expression), order: part.order, isHashed: part.isHashed });
  }
  return found;
}

function pathOf(
  planner: Planning,
  node: Scan,
  index: StoredIndex,
  secondary: Index | undefined,
  conditions: readonly Expression[],
  tableIds: ReadonlySet<number>,
  required: RequiredProperties,
): Path {
  spend(100);
  const columns = columnsOf(planner, node, index);
  const tables = forAccessPaths(planner);
  const all = tableRows(node.table, tables);
  const span = extendedSpan(spanOf(columns, conditions, tableIds, all), columns, tableIds);
  const isUnique = secondary === undefined ? index.key.length > 0 : secondary.isUnique;
  const isOne = isUnique && span.equal.length === index.key.length && isSingle(span);
  const narrowing = new Set(
    [...span.equal, span.lower, span.upper].flatMap((comparison) => comparison?.condition ?? []),
  );
  const selectivityOf = (parts: readonly Expression[]): number => {
    const combined = conjunction(parts);
    return combined === undefined ? 1 : estimateSelectivity(combined, tables);
  };
  const rows = isOne ? 1 : Math.max(1, all * selectivityOf([...narrowing]));
  const hasNoTies = isUnique && (secondary === undefined || !mayHaveDuplicateNulls(node.table, secondary, span));
  const direction = directionOf(index, span, columns, required.order, hasNoTies);
  const hasRequiredOrder = direction !== undefined || required.order === undefined;
  // with LIMIT and the right order a scan ends as soon as enough rows have passed the other conditions
  const passing = selectivityOf(conditions.filter((condition) => !narrowing.has(condition)));
  const entriesRead =
    required.rowGoal !== undefined && hasRequiredOrder ? Math.min(rows, required.rowGoal / passing) : rows;
  const sorting = hasRequiredOrder ? 0 : sortingCost(rows * passing);
  const cost = startCost + entriesRead * (secondary === undefined ? ROW_COST : ROW_COST + LOOKUP_COST);
  return { index, secondary, span, direction, rows, entriesRead, cost, total: cost + sorting };
}

/** A search is assumed to be selective, because the statistics have no terms. It returns rows in primary key order. */
function ginPath(
  planner: Planning,
  node: Scan,
  gin: GinMatch,
  tableIds: ReadonlySet<number>,
  required: RequiredProperties,
): Path {
  const full = pathOf(planner, node, node.table.rows, undefined, [], tableIds, required);
  const direction = full.direction === "forward" ? "forward" : undefined;
  const rows = Math.max(GIN_ROWS_MIN, full.rows * GIN_SELECTIVITY);
  const cost = 2 * startCost + (rows * (ROW_COST + LOOKUP_COST)) / Math.sqrt(gin.used.length);
  const sorting = direction === undefined && required.order !== undefined ? sortingCost(rows) : 0;
  return { ...full, gin, direction, rows, entriesRead: rows, cost, total: cost + sorting };
}

function rangesPath(
  planner: Planning,
  node: Scan,
  ranges: RangeMatch,
  tableIds: ReadonlySet<number>,
  required: RequiredProperties,
): Path {
  const full = pathOf(planner, node, node.table.rows, undefined, [], tableIds, { ...required, rowGoal: undefined });
  const tables = forAccessPaths(planner);
  const rows = Math.max(
    1,
    ranges.used.reduce((count, e) => count * estimateSelectivity(e, tables), full.rows),
  );
  const cost = 4 * startCost + rows * (ROW_COST + LOOKUP_COST);
  const sorting = required.order === undefined ? 0 : sortingCost(rows);
  return { ...full, ranges, direction: undefined, rows, entriesRead: rows, cost, total: cost + sorting };
}

/** Null equals nothing, so even a unique index may have many entries with nulls. */
function mayHaveDuplicateNulls({ columns }: Table, { key, nullsAreEqual }: Index, { equal }: Span): boolean {
  const isNotNull = (column: number | undefined): boolean =>
    columns.some((one) => one.number === column && one.isNotNull);
  return !nullsAreEqual && key.some(({ column }, i) => equal[i]?.operator !== "=" && !isNotNull(column));
}

const withoutCollation = (e: Expression): Expression =>
  e.type === "relabel" && e.dataType.oid === e.argument.dataType.oid ? withoutCollation(e.argument) : e;

/** The scan direction that provides the required order, if any. Columns fixed to one value are ignored. */
function directionOf(
  index: StoredIndex,
  span: Span,
  columns: readonly IndexColumn[],
  order: readonly SortKey[] | undefined,
  hasNoTies: boolean,
): Path["direction"] {
  if (
    order === undefined ||
    !span.equal.every(({ operator, values }) => operator === "null" || (operator === "=" && values.length === 1))
  ) {
    return undefined;
  }
  const fixed = columns.slice(0, span.equal.length).filter(({ isHashed }) => isHashed !== true);
  let at = span.equal.length;
  let direction: Path["direction"];
  for (const sortKey of order) {
    const { expression, isDescending, nullsFirst } = sortKey;
    const own = sortTypeOf(sortKey).order?.name;
    const keys = [expression, withoutCollation(expression)].map(keyOf);
    const isColumn = ({ key }: IndexColumn): boolean => keys.includes(key);
    if (fixed.some((it) => isColumn(it) && (it.order === own || !isNondeterministicOrder(it.order)))) continue;
    const part = index.key[at];
    // all columns of a unique index are used, so no ties remain
    if (part === undefined) return hasNoTies && index.key.length > 0 ? (direction ?? "forward") : undefined;
    const column = columns[at];
    if (column === undefined || column.isHashed === true || !isColumn(column) || column.order !== own) return undefined;
    const isSame = part.isDescending === isDescending && part.nullsFirst === nullsFirst;
    const isOpposite = part.isDescending !== isDescending && part.nullsFirst !== nullsFirst;
    const next = isSame ? "forward" : isOpposite ? "reversed" : undefined;
    if (next === undefined || (direction !== undefined && direction !== next)) return undefined;
    direction = next;
    at++;
  }
  return direction ?? "forward";
}
