/**
 * Derives index spans from predicates: equalities on the leading columns, then at most one range.
 *
 *     index (a, b, c)    a = 1 AND b > 5 AND c = 2    keys from (1, 5) to the end of (1); c = 2 is checked for each row
 *
 * Source  chapter 11.3 of PostgreSQL's documentation.
 */

import { compareBytes, concatBytes } from "../../../base/bytes.ts";
import { type KeyRange, prefixRange, successor } from "../../../keyspace/key-range.ts";
import { checkItemCount } from "../../budget/size-limits.ts";
import type { StoredIndex } from "../../catalog/relation.ts";
import { keyColumnsOf } from "../../catalog/table-entries.ts";
import type { ResolvedCall } from "../../functions/resolved-call.ts";
import { andThen, type MaybePromise } from "../../maybe-promise.ts";
import { SqlError } from "../../sql-error.ts";
import { storagePrefix } from "../../storage/row-keys.ts";
import { isNondeterministicOrder, orderNamed } from "../../values/collation/locales.ts";
import { collatedType } from "../../values/collation.ts";
import { afterColumns, encodeKey, type KeyColumn } from "../../values/key-codec.ts";
import type { SqlType, SqlTypes } from "../../values/sql-type.ts";
import type { SqlArray, SqlValue } from "../../values/sql-value.ts";
import type { Expression } from "../bound/bound-tree.ts";
import { operationOf, timeBounds, widened } from "../bound/cross-type.ts";
import { childrenOf, conjunctsOf, constantOf, isVolatile, keyOf, readsAny, some } from "../bound/expression.ts";
import { spend } from "../bound/planning-steps.ts";
import { compile, compileAsync, isAsync } from "../run/compile-expression.ts";
import { batchRows, mapInOrder } from "../run/operator.ts";
import type { RowLayout } from "../run/row-layout.ts";
import { type Runtime, workUnitsMax } from "../run/runtime.ts";
import { type Sortable, sortItems } from "../run/sort.ts";

/** `column op value`, with the column on the left. */
export interface Comparison {
  readonly operator: "=" | "<" | "<=" | ">" | ">=" | "any" | "null";
  /** One value, or several for `=`. For `any`, an array. */
  readonly values: readonly Expression[];
  readonly condition: Expression;
  /** The predicate is stricter than this comparison. */
  readonly isLossy?: boolean;
  /** For a bound from an OR: the branches that a row can satisfy if its column equals the bound. */
  readonly ties?: readonly Expression[];
  /** The bound on the following column for the rows whose column equals this bound (`row-spans.ts`). */
  readonly next?: Comparison;
  /** Each value occurs only with the value at the same position of the preceding equality (`row-spans.ts`). */
  readonly isPaired?: boolean;
}

export interface Span {
  /** One for each leading column. */
  readonly equal: readonly Comparison[];
  readonly lower: Comparison | undefined;
  readonly upper: Comparison | undefined;
  /** Predicates that the span enforces exactly, and that need no recheck. */
  readonly covered: ReadonlySet<Expression>;
}

/** A cheaper span for the executions in which the lists of a span have too many combinations. */
export interface Fallback {
  readonly span: Span;
  readonly isNeeded: (runtime: Runtime) => boolean;
}

const flipped = { "=": "=", "<": ">", "<=": ">=", ">": "<", ">=": "<=" } as const;

const integers = new Set(["int2", "int4", "int8"]);
const stringTypes = new Set(["text", "varchar"]);

/** Whether equal values of the two types have the same key encoding. */
export function hasSameEncoding(a: SqlType, b: SqlType): boolean {
  if (a.base !== undefined || b.base !== undefined) return hasSameEncoding(a.base ?? a, b.base ?? b);
  return (
    a.oid === b.oid ||
    (integers.has(a.name) && integers.has(b.name)) ||
    (stringTypes.has(a.name) && stringTypes.has(b.name))
  );
}

/** A column of an index, or its expression. */
export interface IndexColumn {
  readonly expression: Expression;
  /** The result of `keyOf` for the expression. */
  readonly key: string;
  /** As in `IndexPart`. */
  readonly order?: string | undefined;
  readonly isHashed?: true | undefined;
}

/** The operator of a call, if the column's keys have its order, or for `=` its equality (collation/deterministic). */
function operatorFor(call: ResolvedCall, { order }: IndexColumn): string | undefined {
  const [name, own] = [operationOf(call), call.collated?.type.order?.name];
  return own === order || (name === "=" && own === undefined && !isNondeterministicOrder(order)) ? name : undefined;
}

const isEquality = ({ operator }: Comparison): boolean => operator === "=" || operator === "any" || operator === "null";
const isStrict = ({ operator }: Comparison): boolean => operator === "<" || operator === ">";
const isLower = ({ operator }: Comparison): boolean => operator === ">" || operator === ">=";

/** Whether the expression is constant across all rows of the table whose variables are `tableIds`. */
export const isRowIndependent = (e: Expression, tableIds: ReadonlySet<number>): boolean =>
  !isVolatile(e) && !readsAny(e, tableIds);

/** As in PostgreSQL, a stable function is called once for a scan, so its result can be a key. */
const isKeyValue = (e: Expression, tableIds: ReadonlySet<number>): boolean =>
  !readsAny(e, tableIds) &&
  !some(e, (at) => {
    if (at.type === "session-call") return at.call.hasSideEffects === true;
    return at.type === "call" ? at.call.volatility === "volatile" : at.type === "subquery" && isVolatile(at);
  });

/** The indexable comparisons that a predicate implies for one column. `tableIds`: the variables of the table. */
function comparisonsOf(
  condition: Expression,
  column: IndexColumn,
  tableIds: ReadonlySet<number>,
): readonly Comparison[] {
  spend(2);
  const type = column.expression.dataType.base ?? column.expression.dataType;
  const isColumn = (e: Expression): boolean =>
    keyOf(e) === column.key || (e.type === "relabel" && isColumn(e.argument));
  const isConstant = (e: Expression): boolean => isKeyValue(e, tableIds);
  if (condition.type === "is-null" && isColumn(condition.argument)) {
    // A row whose fields are all null IS NULL, and only a row without a null field IS NOT NULL.
    if (type.representation === "record") return [];
    // a range without a value is everything but the nulls
    return [{ operator: condition.isNegated ? ">=" : "null", values: [], condition }];
  }
  // a boolean column is itself a predicate
  if (type.name === "bool" && (isColumn(condition) || (condition.type === "not" && isColumn(condition.argument)))) {
    return [{ operator: "=", values: [constantOf(condition.type !== "not", type)], condition }];
  }
  if (condition.type === "or") return alternativeComparisons(condition, condition.args, column, tableIds);
  if (condition.type === "quantified") {
    const { left, array, call, isAll } = condition;
    const element = array.dataType.element;
    if (isAll || operatorFor(call, column) !== "=" || !isColumn(left) || !isConstant(array) || element === undefined)
      return [];
    return hasSameEncoding(type, element) ? [{ operator: "any", values: [array], condition }] : [];
  }
  if (condition.type !== "call" || condition.args.length !== 2) return [];
  const [left, right] = condition.args as readonly [Expression, Expression];
  const name = operatorFor(condition.call, column) ?? "";
  if (name === "~~" && isColumn(left) && stringTypes.has(type.name)) return prefixComparisons(condition, right);
  if (!(name in flipped)) return [];
  const known = name as keyof typeof flipped;
  const [operator, value] = isColumn(left)
    ? [known, right]
    : isColumn(right)
      ? [flipped[known], left]
      : [undefined, right];
  if (operator === undefined || !isConstant(value)) return [];
  if (hasSameEncoding(type, value.dataType)) return [{ operator, values: [value], condition }];
  const bounds = timeBounds(value, type);
  if (bounds === undefined) return [];
  const from: Comparison = { operator: ">=", values: [bounds.earliest], condition, isLossy: true };
  const to: Comparison = { operator: "<=", values: [bounds.latest], condition, isLossy: true };
  return operator === "=" ? [from, to] : operator.startsWith("<") ? [to] : [from];
}

/**
 * Derives a comparison that holds in each of these branches of an OR:
 *
 *     (a = 1 AND b = 2) OR a = 3       a is 1 or 3
 *     a < 5 OR (a = 5 AND b < 2)       a <= 5, which is how `(a, b) < (5, 2)` is bound
 */
export function alternativeComparisons(
  condition: Expression,
  branches: readonly Expression[],
  column: IndexColumn,
  tableIds: ReadonlySet<number>,
): readonly Comparison[] {
  const alternatives: (readonly Comparison[])[] = [];
  for (const arg of branches) {
    const parts = conjunctsOf(arg);
    const found = parts.flatMap((part) => comparisonsOf(part, column, tableIds));
    if (found.length === 0) return [];
    // in `a = 1 OR ($1 <> 0 AND a = 10 / $1)` the division must not be evaluated before its guard
    const isComputed = found.some(({ values }) => values.some((value) => childrenOf(value).length > 0));
    if (isComputed && parts.some((part) => isKeyValue(part, tableIds))) return [];
    alternatives.push(found);
  }
  const inEach = (...operators: readonly Comparison["operator"][]): readonly Comparison[] | undefined => {
    const found = alternatives.flatMap(
      (all) => all.find(({ operator, values }) => operators.includes(operator) && values.length > 0) ?? [],
    );
    return found.length === alternatives.length ? found : undefined;
  };
  const equal = inEach("=");
  if (equal !== undefined) {
    const isLossy = equal.some((one, i) => one.isLossy === true || one.condition !== branches[i]);
    return [{ operator: "=", values: ofOneType(equal), condition, isLossy }];
  }
  const [lower, upper] = [inEach("=", ">", ">="), inEach("=", "<", "<=")];
  const bounds = lower ?? upper;
  // the gap between two ranges may cover most of the index
  if (bounds === undefined || (lower !== undefined && upper !== undefined)) return [];
  const args = ofOneType(bounds);
  const { dataType: first } = args[0] as Expression; // each has a value
  // The bounds are compared as their keys are.
  const collation = { id: "default", name: "default", order: orderNamed(column.order) };
  const dataType = collatedType(first, collation.order && { collation, strength: "implicit" });
  const value: Expression = { type: "min-max", isGreatest: lower === undefined, args, dataType, typmod: -1 };
  // The value is the weakest of the bounds, so a row that equals it fails every strict one.
  const ties = bounds.flatMap((bound, i) => (isStrict(bound) ? [] : (bound.ties ?? branches.slice(i, i + 1))));
  const [strict, inclusive] = lower === undefined ? (["<", "<="] as const) : ([">", ">="] as const);
  return [{ operator: ties.length === 0 ? strict : inclusive, values: [value], condition, isLossy: true, ties }];
}

/** Widens the values to one type, which encodes all keys. `id = 1 OR id = 5000000000` has two types. */
function ofOneType(comparisons: readonly Comparison[]): readonly Expression[] {
  const all = comparisons.flatMap(({ values }) => values);
  const widest = all.find(({ dataType }) => dataType.name === "int8")?.dataType;
  return widest === undefined ? all : all.map((value) => widened(value, widest));
}

/** LIKE 'ab%': from 'ab' to the first string after all that have this prefix. Every row is rechecked. */
function prefixComparisons(condition: Expression, pattern: Expression): readonly Comparison[] {
  if (pattern.type !== "constant" || typeof pattern.value !== "string") return [];
  const prefix = /^[^%_\\]*/.exec(pattern.value)?.[0] ?? "";
  if (prefix === "") return [];
  const from: Comparison = { operator: ">=", values: [{ ...pattern, value: prefix }], condition, isLossy: true };
  const points = Array.from(prefix); // by code points, as strings are sorted
  const last = points.pop()?.codePointAt(0) ?? 0;
  if (last >= 0xd7ff) return [from]; // the next character might not exist
  const after = points.join("") + String.fromCodePoint(last + 1);
  return [from, { operator: "<", values: [{ ...pattern, value: after }], condition, isLossy: true }];
}

/** The limit on the combinations of several lists is the table's row count, clamped to this range. */
const COMBINATIONS_MIN = 10_000;
const COMBINATIONS_MAX = 1_000_000;

/** Lookups per value of the longest list that are allowed regardless of the row count, which may be outdated. */
const KEYS_PER_VALUE = 16;

/** `counts`: the lengths of the lists. */
function hasTooManyKeys(counts: readonly number[], rows: number): boolean {
  const longest = Math.max(...counts);
  const limit = Math.min(COMBINATIONS_MAX, Math.max(COMBINATIONS_MIN, rows, KEYS_PER_VALUE * longest));
  return counts.reduce((product, count) => product * count, 1) > Math.max(limit, longest);
}

/** Undefined if it is known only at run time. */
function valueCount({ operator, values }: Comparison): number | undefined {
  const [list] = values;
  if (operator !== "any" || list === undefined) return Math.max(1, values.length);
  return listLength(list);
}

function listLength(list: Expression): number | undefined {
  if (list.type === "constant") return (list.value as SqlArray | null)?.items.length ?? 0;
  if (list.type === "relabel" || list.type === "cast") return listLength(list.argument);
  return list.type === "array" ? list.args.length : undefined;
}

/** If a span has several lists, and one has an unknown length, it may have to end before the second list. */
export function fallbackOf({ equal, covered }: Span, rows: number, layout: RowLayout): Fallback | undefined {
  const lists = equal.filter((one) => one.isPaired !== true && valueCount(one) !== 1);
  const [, second] = lists;
  if (second === undefined || lists.every((list) => valueCount(list) !== undefined)) return undefined;
  const counts = lists.map((list) => runtimeCount(list, layout));
  const kept = equal.slice(0, equal.indexOf(second));
  const enforced = new Set(kept.map(({ condition }) => condition).filter((condition) => covered.has(condition)));
  return {
    span: { equal: kept, lower: undefined, upper: undefined, covered: enforced },
    isNeeded: (runtime) =>
      hasTooManyKeys(
        counts.map((count) => count(runtime)),
        rows,
      ),
  };
}

/** An array that is computed asynchronously counts as 1. */
function runtimeCount(list: Comparison, layout: RowLayout): (runtime: Runtime) => number {
  const [known, [array]] = [valueCount(list), list.values];
  if (known !== undefined || array === undefined || isAsync(array)) return () => known ?? 1;
  const compute = compile(array, layout);
  return (runtime) => {
    try {
      return (compute(NO_ROW, runtime) as SqlArray | null)?.items.length ?? 0;
    } catch (error) {
      // Another predicate may guard the array. Otherwise the scan raises the error.
      if (!(error instanceof SqlError) || !error.sqlState.startsWith("22")) throw error;
      return 0;
    }
  };
}

/**
 * The span of an index that the predicates select. It may be unconstrained. Lists on several columns give a key for
 * each combination, so a further list is not used if there would be more keys than the table's `rows`.
 */
export function spanOf(
  columns: readonly IndexColumn[],
  conditions: readonly Expression[],
  tableIds: ReadonlySet<number>,
  rows = 0,
): Span {
  const counts: number[] = [];
  const equal: Comparison[] = [];
  const covered = new Set<Expression>();
  // In `f() <> '' AND id = f()::int` the guard needs the session, so it is tested only after the scan.
  const isGuarded = (): boolean => conditions.some((e) => isAsync(e) && !readsAny(e, tableIds));
  for (const column of columns) {
    const found = conditions
      .flatMap((condition) => comparisonsOf(condition, column, tableIds))
      .filter(({ values }) => !values.some(isVolatile) || !isGuarded())
      .flatMap((it) => (column.isHashed !== true ? it : isEquality(it) ? { ...it, isLossy: true } : []));
    const same =
      found.find(({ operator, values }) => operator === "=" && values.length === 1) ?? found.find(isEquality);
    if (same !== undefined) {
      counts.push(valueCount(same) ?? 1); // see `fallbackOf`
      if (hasTooManyKeys(counts, rows)) break;
      equal.push(same);
      if (same.isLossy !== true) covered.add(same.condition);
      // n pairs of values would be n² keys
      if (same.isLossy === true) break;
      continue;
    }
    const lowers = found.filter(isLower);
    const lower = lowers.find(({ values }) => values.length > 0) ?? lowers[0];
    const upper = found.find(({ operator }) => operator === "<" || operator === "<=");
    for (const bound of [lower, upper]) if (bound !== undefined && bound.isLossy !== true) covered.add(bound.condition);
    return { equal, lower, upper, covered };
  }
  return { equal, lower: undefined, upper: undefined, covered };
}

/** Whether the span is anything less than the whole index. */
export const isConstrained = ({ equal, lower, upper }: Span): boolean =>
  equal.length > 0 || lower !== undefined || upper !== undefined;

/** Whether the span allows exactly one value for each of its equality columns. */
export const isSingle = ({ equal }: Span): boolean =>
  equal.every(({ operator, values }) => operator === "=" && values.length === 1);

/** The values that a comparison allows. */
export function valuesOf(
  { operator, values }: Comparison,
  layout: RowLayout,
): (runtime: Runtime) => MaybePromise<readonly SqlValue[]> {
  if (operator === "null") return () => [null];
  const computes = values.map((value) => compileAsync(value, layout));
  const [only] = computes;
  const known = (found: SqlValue): readonly SqlValue[] =>
    found === null ? [] : operator === "any" ? (found as SqlArray).items.filter((item) => item !== null) : [found];
  if (only !== undefined && computes.length === 1) return (runtime) => andThen(only([], runtime), known);
  return (runtime) =>
    andThen(
      mapInOrder(computes, (compute) => compute([], runtime)),
      (found) => found.flatMap(known),
    );
}

/** Keeps the positions of paired values. The recheck rejects the rows that a key with a null finds. */
function valuesWithNulls({ values }: Comparison, layout: RowLayout): ReturnType<typeof valuesOf> {
  const computes = values.map((value) => compileAsync(value, layout));
  return (runtime) => mapInOrder(computes, (compute) => compute([], runtime));
}

const NO_ROW: readonly SqlValue[] = [];

/** Encoded key prefixes, one for each combination of the values. */
export function prefixesOf(
  index: StoredIndex,
  equal: readonly Comparison[],
  layout: RowLayout,
  types: SqlTypes,
): (runtime: Runtime) => MaybePromise<readonly Uint8Array[]> {
  const storage = storagePrefix(index.storage);
  const columns = keyColumnsOf(index, types).slice(0, equal.length);
  const typed = columns.map((key, i) => typedAs(key, equal[i]));
  if (equal.every(({ operator, values }) => operator === "=" && values.length === 1 && !values.some(isAsync))) {
    const computes = equal.flatMap(({ values }) => values.map((value) => compile(value, layout)));
    return (runtime) => {
      const row = computes.map((compute) => compute(NO_ROW, runtime));
      return row.includes(null) ? [] : [encodeKey(row, typed, types, storage)];
    };
  }
  const isPaired = (i: number): boolean => equal[i]?.isPaired === true;
  const values = equal.map((comparison, i) =>
    isPaired(i) || isPaired(i + 1) ? valuesWithNulls(comparison, layout) : valuesOf(comparison, layout),
  );
  const [only] = values;
  if (only !== undefined && values.length === 1) {
    const keyFor = (value: SqlValue): Uint8Array => encodeKey([value], typed, types, storage);
    return (runtime) => {
      const found = only(runtime);
      if (found instanceof Promise) return found.then((known) => sortedKeys(known, keyFor, runtime));
      return sortedKeys(found, keyFor, runtime);
    };
  }
  return (runtime) =>
    andThen(
      mapInOrder(values, (list) => list(runtime)),
      (lists) => {
        const count = lists.reduce((product, list, i) => (isPaired(i) ? product : product * list.length), 1);
        checkItemCount(count);
        // The digits of a combination's number choose one value from each list. Paired lists share a digit.
        const keyFor = (number: number): Uint8Array => {
          const row = lists.map((list, i) => {
            const value = list[number % list.length] ?? null;
            if (!isPaired(i + 1)) number = Math.floor(number / list.length);
            return value;
          });
          return encodeKey(row, typed, types, storage);
        };
        const numbers: number[] = [];
        while (numbers.length < count) numbers.push(numbers.length);
        return sortedKeys(numbers, keyFor, runtime);
      },
    );
}

/** A value is encoded with its own type: int4 and int8 have the same keys, but different representations in memory. */
function typedAs(column: KeyColumn, comparison: Comparison | undefined): KeyColumn {
  const valueType = comparison?.values[0]?.dataType;
  const type = comparison?.operator === "any" ? valueType?.element : valueType;
  return type === undefined ? column : { ...column, type };
}

/** The approximate memory of a key during sorting. */
const KEY_BYTES = 300;

/** Encodes, sorts and deduplicates keys. Yields to the event loop if there are many (executor/yield-regularly). */
function sortedKeys<T>(
  items: readonly T[],
  keyFor: (item: T) => Uint8Array,
  runtime: Runtime,
): MaybePromise<readonly Uint8Array[]> {
  if (items.length < 2) return items.map(keyFor);
  if (items.length < workUnitsMax) return withoutDuplicates(items.map(keyFor).sort(compareBytes));
  runtime.budget.checkCapacity(items.length * KEY_BYTES);
  const pause = runtime.spend(items.length); // a point program ends here, before there is a promise
  return (async () => {
    await pause;
    const keys: Sortable<Uint8Array>[] = [];
    for (const item of items) {
      const key = keyFor(item);
      if (keys.push({ item: key, values: [key] }) % batchRows === 0) await runtime.spend(batchRows);
    }
    const ordered = await sortItems(keys, (a, b) => compareBytes(a[0] as Uint8Array, b[0] as Uint8Array), runtime);
    return withoutDuplicates(ordered.map(({ item }) => item));
  })();
}

const withoutDuplicates = (ordered: readonly Uint8Array[]): readonly Uint8Array[] =>
  ordered.filter((key, i) => i === 0 || compareBytes(ordered[i - 1] as Uint8Array, key) !== 0);

/** The range of all entries of an index. It excludes the bare prefix, the key that guards the schema (`catalog/`). */
export function entriesOf(prefix: Uint8Array): KeyRange {
  return { from: successor(prefix), to: prefixRange(prefix).to };
}

/** The range of keys with this prefix, whose last column is `last`. */
function keysWith(prefix: Uint8Array, last: KeyColumn | undefined): KeyRange {
  if (last?.type.representation !== "bytes") return prefixRange(prefix);
  return { from: prefix, to: afterColumns(prefix) };
}

/** The key at which a range starts or ends, given the encoded columns before its bound. */
type Edge = (prefix: Uint8Array) => Uint8Array | undefined;

/** `columns` begin with that of the bound. The edge is null if the bound is, because no value then satisfies it. */
function edgeOf(
  bound: Comparison | undefined,
  isStart: boolean,
  columns: readonly KeyColumn[],
  layout: RowLayout,
  types: SqlTypes,
): ((runtime: Runtime) => MaybePromise<Edge | null>) | undefined {
  const [column, ...later] = columns;
  if (column === undefined || bound?.values[0] === undefined) return undefined;
  // With `(a, b) > (1, 5)` on the index (a, b DESC), the matching keys of (1) are its first ones.
  if ((isLower(bound) !== column.isDescending) !== isStart) return undefined;
  const compute = compileAsync(bound.values[0], layout);
  const next = edgeOf(bound.next, isStart, later, layout, types);
  const side = isStrict(bound) === isStart ? "to" : "from";
  return (runtime) =>
    andThen(compute([], runtime), (value) => {
      if (value === null) return null;
      const key = encodeKey([value], [typedAs(column, bound)], types);
      return andThen(
        next?.(runtime),
        (rest): Edge =>
          (prefix) => {
            const own = concatBytes([prefix, key]);
            return rest === undefined || rest === null ? keysWith(own, column)[side] : rest(own);
          },
      );
    });
}

/** The key ranges of a span, in key order. */
export function rangesOf(
  index: StoredIndex,
  { equal, lower, upper }: Span,
  layout: RowLayout,
  types: SqlTypes,
): (runtime: Runtime) => MaybePromise<readonly KeyRange[]> {
  const prefixes = prefixesOf(index, equal, layout, types);
  const columns = keyColumnsOf(index, types);
  const column = columns[equal.length];
  const below = (prefix: Uint8Array): KeyRange => keysWith(prefix, columns[equal.length - 1]);
  if (column === undefined || (lower === undefined && upper === undefined)) {
    const toRanges = (found: readonly Uint8Array[]): readonly KeyRange[] => found.map(below);
    return (runtime) => {
      const found = prefixes(runtime);
      return found instanceof Promise ? found.then(toRanges) : toRanges(found);
    };
  }
  // in a descending index the greatest value comes first
  const [opening, closing] = (column.isDescending ? [upper, lower] : [lower, upper]).map((bound, i) =>
    edgeOf(bound, i === 0, columns.slice(equal.length), layout, types),
  );
  const between = (found: readonly Uint8Array[], first?: Edge | null, last?: Edge | null): readonly KeyRange[] => {
    if (first === null || last === null) return [];
    return found.flatMap((prefix): readonly KeyRange[] => {
      const null_ = prefixRange(encodeKey([null], [column], types, prefix));
      const all = equal.length === 0 ? entriesOf(prefix) : below(prefix);
      const values = column.areNullsFirst ? { from: null_.to, to: all.to } : { from: all.from, to: null_.from };
      const start = first === undefined ? values.from : first(prefix);
      const end = last === undefined ? values.to : last(prefix);
      if (start === undefined || (end !== undefined && compareBytes(start, end) >= 0)) return [];
      return [{ from: start, to: end }];
    });
  };
  return (runtime) =>
    andThen(prefixes(runtime), (found) =>
      andThen(opening?.(runtime), (first) => andThen(closing?.(runtime), (last) => between(found, first, last))),
    );
}
