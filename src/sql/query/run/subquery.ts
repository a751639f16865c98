/**
 * Executes subqueries in expressions. An uncorrelated subquery runs at most once, when its value is first needed. A
 * correlated one is re-executed for new outer values, and the last few thousand results are cached.
 */

import { checkItemCount, checkLength, ITEM_BYTES } from "../../budget/size-limits.ts";
import { andThen, type MaybePromise } from "../../maybe-promise.ts";
import { SqlError } from "../../sql-error.ts";
import { stopProgram } from "../../storage/point-reads.ts";
import { exactKeyOf } from "../../values/exact-key.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import { SqlArray, SqlRecord, type SqlValue } from "../../values/sql-value.ts";
import { sizeOf } from "../../values/value-size.ts";
import type { Expression, SubqueryExpression, Variable } from "../bound/bound-tree.ts";
import { equalityKeys, operationOf } from "../bound/cross-type.ts";
import { conjunctsOf, differsPerCall, isVolatile, variableOf, variablesIn } from "../bound/expression.ts";
import { idsOf } from "../bound/query-node.ts";
import { arrayOfItems } from "./array-values.ts";
import { outerRowsOf } from "./batched-reads.ts";
import type { AsyncCompute, Compute } from "./compute.ts";
import { KeySet } from "./key-set.ts";
import {
  type Batch,
  batchesOf,
  batchRows,
  collectRows,
  firstRow,
  type Operator,
  open,
  type PointRows,
  positionsOf,
  spendAtOnce,
} from "./operator.ts";
import { rowFormat } from "./row-file.ts";
import { Frame, type RowLayout } from "./row-layout.ts";
import { keyEncoder, type RowKey } from "./row-map.ts";
import { RowStore } from "./row-store.ts";
import { bytesOf, type Runtime } from "./runtime.ts";

/** The number of results of a correlated subquery that one execution caches. */
const resultsMax = 5000;
/** Results for larger outer values are not cached, because their keys would take too much memory. */
const cachedOuterBytesMax = 4000;

type Compile = (e: Expression, layout: RowLayout) => Compute;

/** Fills the slots of a frame from the outer row. */
export function fillerOf(frame: Frame, layout: RowLayout, compile: Compile): (row: SqlRow, runtime: Runtime) => void {
  const reads = frame.reads.map(({ variable, slot }) => ({ slot, read: compile(variableOf(variable), layout) }));
  return (row, runtime) => {
    for (const { slot, read } of reads) runtime.slots[slot] = read(row, runtime);
  };
}

interface Cached<T> {
  readonly epoch: number;
  readonly value: T;
}

export function compileSubquery(e: Expression & SubqueryExpression, layout: RowLayout, compile: Compile): AsyncCompute {
  const frame = new Frame(layout);
  // The binder has removed the select list of an EXISTS where PostgreSQL does. Any other one is evaluated.
  const hasNoSelectList = e.kind === "exists" && ["scan", "filter", "join"].includes(e.query.type);
  const operator = layout.planInner(
    hasNoSelectList ? { type: "project", input: e.query, outputs: [] } : e.query,
    frame,
    e,
  );
  const isTested = e.kind === "any" || e.kind === "all" || e.kind === "compare";
  const result = isTested ? testOf(e, operator, layout, compile) : plainResult(e, operator);
  const { reads } = frame;
  const fill = fillerOf(frame, layout, compile);
  const owner = {};

  if (reads.length === 0) {
    frame.isUncorrelated = true;
    // A GIN search and its recheck each compile the operand. With two results of a volatile set function, the
    // recheck would reject the rows that the search has found.
    const isShared = frame.shared.size === 0 && !isVolatile(e) && differsPerCall(e);
    return (row, runtime) => {
      const known = runtime.stateOf<{ last?: Cached<MaybePromise<Result>> }>(isShared ? e : owner, () => ({}));
      const epoch = frame.shared.size === 0 ? 0 : runtime.epochOf(frame.shared);
      if (known.last === undefined || known.last.epoch !== epoch) {
        const dropped = known.last && andThen(known.last.value, (old) => drop(old, runtime));
        const isFirst = known.last === undefined;
        const value = andThen(
          andThen(dropped, () => result.collect(runtime)),
          (collected) => {
            // A row store charges its own memory
            if (isFirst && collected.rows === undefined) runtime.retain(collected.bytes);
            return collected;
          },
        );
        known.last = { epoch, value };
        // later rows read the resolved value without waiting
        if (value instanceof Promise) {
          return value.then((collected) => {
            known.last = { epoch, value: collected };
            return result.value(collected, row, runtime);
          });
        }
      }
      const { value } = known.last;
      return value instanceof Promise
        ? value.then((found) => result.value(found, row, runtime))
        : result.value(value, row, runtime);
    };
  }

  /** Evaluates the result for one outer row, then releases its memory and files. */
  const once = (done: Result, row: SqlRow, runtime: Runtime): MaybePromise<SqlValue> =>
    andThen(result.value(done, row, runtime), (value) => andThen(drop(done, runtime), () => value));
  const keyOf = keyEncoder(reads.map(({ variable: { type } }) => ({ keyOf: (value) => exactKeyOf(type, value) })));
  const isCacheable =
    frame.shared.size === 0 &&
    !isVolatile(e) &&
    !differsPerCall(e) &&
    reads.every(({ variable }) => variable.type.isComparable);
  return (row, runtime) => {
    fill(row, runtime);
    const outerRows = outerRowsOf(frame, runtime);
    outerRows.position = runtime.positions.findLast(({ rows, at }) => rows[at] === row);
    outerRows.fill = fill;
    outerRows.needsOneRow = e.kind === "exists";
    if (!isCacheable) return andThen(result.collect(runtime), (done) => once(done, row, runtime));
    const results = runtime.stateOf(owner, () => new Map<RowKey, Result>());
    const outer = reads.map(({ slot }) => runtime.slots[slot] as SqlValue);
    if (bytesOf(outer) > cachedOuterBytesMax)
      return andThen(result.collect(runtime), (done) => once(done, row, runtime));
    const key = keyOf(outer);
    const known = results.get(key);
    if (known !== undefined) return result.value(known, row, runtime);
    if (results.size >= resultsMax) results.clear();
    return andThen(result.collect(runtime), (done) => {
      if (done.bytes < 1000) results.set(key, done);
      return once(done, row, runtime);
    });
  };
}

interface Result {
  readonly value: SqlValue;
  /** For a row comparison. */
  readonly row?: SqlRow | undefined;
  /** For ANY and ALL: the rows that the test searches. */
  readonly rows?: RowStore;
  /** The same in a point program. */
  readonly list?: Batch;
  /** Rows by the values that `=` compares. */
  readonly keys?: KeySet;
  readonly hasNull?: boolean;
  readonly bytes: number;
}

interface Results {
  readonly collect: (runtime: Runtime) => MaybePromise<Result>;
  readonly value: (result: Result, row: SqlRow, runtime: Runtime) => MaybePromise<SqlValue>;
}

/** Releases a result. A small one stays usable. */
function drop({ rows, keys }: Result, runtime: Runtime): MaybePromise<void> {
  return andThen(rows && runtime.close(rows), () => keys && runtime.close(keys));
}

const resultValue = ({ value }: Result): SqlValue => value;

function plainResult({ kind }: Expression & SubqueryExpression, operator: Operator): Results {
  if (kind === "exists") {
    return {
      value: resultValue,
      collect: (runtime) => firstBatch(operator, runtime, (rows) => ({ value: rows !== undefined, bytes: 0 })),
    };
  }
  if (kind === "array") {
    const isNested = operator.variables[0]?.type.kind === "array";
    /** Returns the new size. */
    const add = (items: SqlValue[], batch: Batch, before: number, { budget }: Runtime): number => {
      let size = before;
      for (const [item = null] of batch) {
        items.push(item);
        size += ITEM_BYTES + sizeOf(item);
      }
      checkItemCount(items.length);
      checkLength(size);
      budget.checkCapacity(size + 24 * items.length);
      return size;
    };
    const arrayOf = (items: SqlValue[], size: number): Result => ({
      value: isNested ? arrayOfItems(items) : new SqlArray(items),
      bytes: size + 24 * items.length,
    });
    const streamed = async (items: SqlValue[], runtime: Runtime): Promise<Result> => {
      let size = 0;
      for await (const batch of batchesOf(operator, runtime)) size = add(items, batch, size, runtime);
      return arrayOf(items, size);
    };
    return {
      value: resultValue,
      collect: (runtime) => {
        const [point, items] = [pointFormIn(operator, runtime), []];
        if (point === undefined) return streamed(items, runtime);
        return arrayOf(items, add(items, collectRows(point, runtime), 0, runtime));
      },
    };
  }
  const oids = operator.variables.map(({ type }) => type.oid);
  const one = (row: SqlRow | undefined): Result => {
    if (row === undefined) return { value: null, bytes: 0 };
    return { value: kind === "row" ? new SqlRecord(row, oids) : (row[0] as SqlValue), bytes: bytesOf(row) };
  };
  return { value: resultValue, collect: (runtime) => onlyRow(operator, runtime, one) };
}

/** Reads only the first batch, then closes the operator. */
function firstBatch<T>(
  operator: Operator,
  runtime: Runtime,
  map: (rows: readonly SqlRow[] | undefined) => T,
): MaybePromise<T> {
  if (pointFormIn(operator, runtime) !== undefined) {
    const first = firstRow(operator, runtime);
    return map(first && [first]);
  }
  const cursor = open(operator, runtime);
  const end = (rows: readonly SqlRow[] | undefined): MaybePromise<T> => {
    const closed = cursor.close();
    return closed instanceof Promise ? closed.then(() => map(rows)) : map(rows);
  };
  const rows = cursor.next();
  return rows instanceof Promise ? rows.then(end) : end(rows);
}

/** undefined: the execution is no point program. */
const pointFormIn = ({ point }: Operator, { execution }: Runtime): PointRows | undefined =>
  execution.point && (point ?? stopProgram());

function onlyRow<T>(operator: Operator, runtime: Runtime, map: (row: SqlRow | undefined) => T): MaybePromise<T> {
  const point = pointFormIn(operator, runtime);
  if (point === undefined) return streamedOnlyRow(operator, runtime, map);
  let only: SqlRow | undefined;
  point(runtime, (row) => {
    if (only !== undefined) stopProgram();
    only = row;
    return true;
  });
  return map(only);
}

async function streamedOnlyRow<T>(
  operator: Operator,
  runtime: Runtime,
  map: (row: SqlRow | undefined) => T,
): Promise<T> {
  let only: SqlRow | undefined;
  for await (const batch of batchesOf(operator, runtime)) {
    if (only !== undefined || batch.length > 1) {
      throw new SqlError("21000", "more than one row returned by a subquery used as an expression");
    }
    only = batch[0];
  }
  return map(only);
}

/** ANY, ALL and row comparisons: evaluates `test` on each row of the subquery together with the outer row. */
function testOf(
  { kind, test }: Expression & SubqueryExpression,
  operator: Operator,
  layout: RowLayout,
  compile: Compile,
): Results {
  if (test === undefined) throw new TypeError(`a subquery of the kind ${kind} without a test`);
  const frame = new Frame(layout);
  const holds = compile(test, layout.inside(positionsOf(operator.variables), frame));
  const fill = fillerOf(frame, layout, compile);
  if (kind === "compare") {
    return {
      collect: (runtime) =>
        onlyRow(operator, runtime, (row) => ({ value: null, row, bytes: row === undefined ? 0 : bytesOf(row) })),
      value: ({ row: only }, row, runtime) => {
        fill(row, runtime);
        return only === undefined ? null : holds(only, runtime);
      },
    };
  }
  const isAll = kind === "all";
  const equality = isAll ? undefined : equalityOf(test, operator.variables, layout, compile);
  /** `before`: the result for the earlier rows. */
  const tested = (rows: Batch, before: SqlValue, runtime: Runtime): SqlValue => {
    let result = before;
    for (const inner of rows) {
      const one = holds(inner, runtime);
      if (one === !isAll) return !isAll;
      if (one === null) result = null;
    }
    return result;
  };
  const search = (rows: RowStore, row: SqlRow, runtime: Runtime): MaybePromise<SqlValue> => {
    fill(row, runtime);
    const { inMemory } = rows;
    if (inMemory !== undefined && inMemory.length <= batchRows) return tested(inMemory, isAll, runtime);
    return (async () => {
      let result: SqlValue = isAll;
      for await (const batch of rows.batches()) {
        result = tested(batch, result, runtime);
        if (result === !isAll) break;
        await runtime.spend(batch.length);
      }
      return result;
    })();
  };
  const streamed = async (runtime: Runtime): Promise<Result> => {
    const rows = runtime.register(new RowStore(runtime, () => rowFormat(operator, runtime), runtime.hasEnd));
    for await (const batch of batchesOf(operator, runtime)) await rows.add(batch);
    const { bytes } = rows;
    if (equality === undefined || rows.count < 8) return { value: null, rows, bytes };
    const keys = runtime.register(new KeySet(runtime, runtime.hasEnd));
    let hasNull = false;
    for await (const batch of rows.batches()) {
      for (const row of batch) {
        if (runtime.budget.isDue) await runtime.spend(0);
        const values = equality.inner(row, runtime);
        runtime.chargeKey(values);
        hasNull ||= values.includes(null);
        const added = values.includes(null) ? undefined : keys.add(equality.keyOf(values));
        if (added !== undefined) await added;
      }
      await runtime.spend(batch.length);
    }
    return { value: null, rows, keys, hasNull, bytes };
  };
  return {
    collect: (runtime) => {
      const point = pointFormIn(operator, runtime);
      if (point === undefined) return streamed(runtime);
      const list = collectRows(point, runtime);
      return { value: null, list, bytes: list.reduce((sum, row) => sum + bytesOf(row), 0) };
    },
    value: ({ list, rows, keys, hasNull }, row, runtime) => {
      if (list !== undefined) {
        spendAtOnce(runtime, list.length >> 3);
        fill(row, runtime);
        return tested(list, isAll, runtime);
      }
      if (rows === undefined || rows.count === 0) return isAll;
      if (keys === undefined || equality === undefined) return search(rows, row, runtime);
      const values = equality.outer(row, runtime);
      const isComplete = !values.includes(null);
      return andThen(isComplete && keys.has(equality.keyOf(values)), (isPresent) => {
        if (isPresent) return true;
        if (isComplete && hasNull !== true) return false;
        return values.length === 1 ? null : search(rows, row, runtime);
      });
    },
  };
}

interface Equality {
  readonly outer: (row: SqlRow, runtime: Runtime) => readonly SqlValue[];
  readonly inner: (row: SqlRow, runtime: Runtime) => readonly SqlValue[];
  readonly keyOf: (values: readonly SqlValue[]) => RowKey;
}

/** Recognizes a conjunction of `outer = inner`, which a hash set can evaluate. */
function equalityOf(
  test: Expression,
  variables: readonly Variable[],
  layout: RowLayout,
  compile: Compile,
): Equality | undefined {
  const inner = idsOf(variables);
  const pairs = conjunctsOf(test).map((part) => {
    if (part.type !== "call" || operationOf(part.call) !== "=" || part.args.length !== 2) return undefined;
    const [left, right] = part.args as readonly [Expression, Expression];
    const [leftIds, rightIds] = [variablesIn(left), variablesIn(right)];
    const isInner = (ids: ReadonlySet<number>): boolean => ids.size > 0 && [...ids].every((id) => inner.has(id));
    if ([...leftIds].some((id) => inner.has(id)) || !isInner(rightIds)) return undefined;
    return equalityKeys(left, right, part.call.collated?.type);
  });
  if (pairs.some((pair) => pair === undefined)) return undefined;
  const known = pairs as readonly { readonly left: Expression; readonly right: Expression }[];
  const outer = known.map(({ left }) => compile(left, layout));
  const over = layout.over(positionsOf(variables));
  const inners = known.map(({ right }) => compile(right, over));
  return {
    outer: (row, runtime) => outer.map((read) => read(row, runtime)),
    inner: (row, runtime) => inners.map((read) => read(row, runtime)),
    keyOf: keyEncoder(known.map(({ left }) => left.dataType)),
  };
}
