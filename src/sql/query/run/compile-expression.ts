/**
 * Compiles expressions to closures over a row. They are synchronous unless they contain a subquery or a session
 * function. Only the ancestors of such a node may return a promise, so CASE, AND and OR still short-circuit.
 */
import { BATCH_BYTES, LONG_WORK } from "../../budget/budget.ts";
import type { ResolvedCall } from "../../functions/resolved-call.ts";
import { andThen, type MaybePromise } from "../../maybe-promise.ts";
import { SqlError } from "../../sql-error.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { MapKey, SqlType } from "../../values/sql-type.ts";
import { SqlArray, SqlRecord, type SqlValue } from "../../values/sql-value.ts";
import { checked, sizeOf } from "../../values/value-size.ts";
import type { Expression, Variable } from "../bound/bound-tree.ts";
import { childrenOf, isVolatile, mapChildren, variableOf, variablesIn } from "../bound/expression.ts";
import { spend } from "../bound/planning-steps.ts";
import { arrayOfItems, elementAt, sliceOf } from "./array-values.ts";
import type { AsyncCompute, Compute } from "./compute.ts";
import { mapInOrder } from "./operator.ts";
import type { RowLayout } from "./row-layout.ts";
import { type Runtime, workOf } from "./runtime.ts";
import { compileSubquery } from "./subquery.ts";

/** Whether an expression may return a promise. */
export function isAsync(e: Expression): boolean {
  if (e.type === "variable" || e.type === "constant" || e.type === "parameter") return false;
  return e.type === "subquery" || e.type === "session-call" || childrenOf(e).some(isAsync);
}

/** The base charge per row covers an expression with this many nodes. */
const ROW_NODES = 50;
const NODE_WORK = 200;
/** Compiled nodes whose work no expression charges yet. Compilation is synchronous, so one counter suffices. */
let unchargedNodes = 0;

/** Compiles a synchronous expression. */
export function compile(e: Expression, layout: RowLayout): Compute {
  const before = unchargedNodes++;
  const compute = compileNode(e, layout);
  const nodes = unchargedNodes - before;
  if (nodes <= ROW_NODES) return compute;
  unchargedNodes = before;
  return (row, runtime) => {
    runtime.budget.spend(nodes * NODE_WORK);
    return compute(row, runtime);
  };
}

function compileNode(e: Expression, layout: RowLayout): Compute {
  spend(2);
  switch (e.type) {
    case "constant": {
      const { value } = e;
      return () => value;
    }
    case "parameter": {
      const { index } = e;
      return (_row, { parameters }) => parameters[index] ?? null;
    }
    case "variable": {
      const { at, index } = layout.find(e.variable);
      return at === "row" ? (row) => row[index] as SqlValue : (_row, { slots }) => slots[index] as SqlValue;
    }
    case "call":
      return oncePerExecution(e, compileCall(e, layout));
    case "cast": {
      const { cast, typmod, isExplicit } = e;
      const argument = compile(e.argument, layout);
      const convert = (value: SqlValue, runtime: Runtime): SqlValue =>
        value === null ? null : cast.convert(runtime.environment, value, typmod, isExplicit);
      if (isCostlyOnParameter(e)) return withLastResult(argument, convert);
      return oncePerExecution(e, (row, runtime) => {
        const value = argument(row, runtime);
        return value === null ? null : cast.convert(runtime.environment, value, typmod, isExplicit);
      });
    }
    case "apply-typmod": {
      const { dataType, typmod, isExplicit } = e;
      const argument = compile(e.argument, layout);
      return (row, runtime) => {
        const value = argument(row, runtime);
        return value === null ? null : charged(dataType.coerce(value, typmod, isExplicit), runtime);
      };
    }
    case "relabel":
      return compile(e.argument, layout);
    case "and":
    case "or": {
      const args = e.args.map((arg) => compile(arg, layout));
      const decisive = e.type === "or";
      if (e.isFilter === true) return allTrue(args);
      return (row, runtime) => {
        let result: SqlValue = !decisive;
        for (const arg of args) {
          const value = arg(row, runtime);
          if (value === decisive) return decisive;
          if (value === null) result = null;
        }
        return result;
      };
    }
    case "not": {
      const argument = compile(e.argument, layout);
      return (row, runtime) => {
        const value = argument(row, runtime);
        return value === null ? null : value === false;
      };
    }
    case "is-null": {
      const argument = compile(e.argument, layout);
      const { isNegated } = e;
      return (row, runtime) => isNull(argument(row, runtime), isNegated);
    }
    case "is": {
      const argument = compile(e.argument, layout);
      const { value, isNegated } = e;
      return (row, runtime) => (argument(row, runtime) === value) !== isNegated;
    }
    case "case": {
      const branches = e.branches.map(({ when, result }) => ({
        when: compile(when, layout),
        result: compile(result, layout),
      }));
      const otherwise = compile(e.otherwise, layout);
      return (row, runtime) => {
        for (const { when, result } of branches) if (when(row, runtime) === true) return result(row, runtime);
        return otherwise(row, runtime);
      };
    }
    case "coalesce": {
      const args = e.args.map((arg) => compile(arg, layout));
      return (row, runtime) => {
        for (const arg of args) {
          const value = arg(row, runtime);
          if (value !== null) return value;
        }
        return null;
      };
    }
    case "min-max": {
      const args = e.args.map((arg) => compile(arg, layout));
      const { dataType, isGreatest } = e;
      return (row, runtime) => {
        let best: SqlValue = null;
        for (const arg of args) {
          const value = arg(row, runtime);
          if (value === null) continue;
          runtime.budget.spend(workOf(value));
          if (best === null || (isGreatest ? dataType.compare(value, best) > 0 : dataType.compare(value, best) < 0))
            best = value;
        }
        return best;
      };
    }
    case "distinct": {
      const [left, right] = [compile(e.left, layout), compile(e.right, layout)];
      const { equal, isNegated } = e;
      return (row, runtime) => {
        const [a, b] = [left(row, runtime), right(row, runtime)];
        const isSame = a === null || b === null ? a === b : equal.evaluate(runtime.environment, a, b) === true;
        return isSame === isNegated;
      };
    }
    case "array": {
      const args = e.args.map((arg) => compile(arg, layout));
      const build = e.isNested ? arrayOfItems : (items: readonly SqlValue[]) => new SqlArray(items);
      return (row, runtime) => charged(build(args.map((arg) => arg(row, runtime))), runtime);
    }
    case "row": {
      const args = e.args.map((arg) => compile(arg, layout));
      const oids = e.args.map(({ dataType }) => dataType.oid);
      const { names } = e;
      return (row, runtime) =>
        charged(
          new SqlRecord(
            args.map((arg) => arg(row, runtime)),
            oids,
            names,
          ),
          runtime,
        );
    }
    case "field": {
      const argument = compile(e.argument, layout);
      const { index } = e;
      return (row, runtime) => {
        const value = argument(row, runtime);
        return value === null ? null : ((value as SqlRecord).fields[index] ?? null);
      };
    }
    case "subscript":
      return compileSubscript(e, layout);
    case "quantified":
      return compileQuantified(e, layout);
    case "let": {
      const value = compile(e.value, layout);
      const slot = layout.slots.allocate();
      const body = compile(e.body, layout.with([[e.variable, slot]]));
      return (row, runtime) => {
        runtime.slots[slot] = value(row, runtime);
        return body(row, runtime);
      };
    }
    case "session-call":
    case "subquery":
      throw new TypeError(`Cannot compile ${e.type} synchronously: it may return a promise`);
  }
}

/** Charges a value that was not created by a function call. */
function charged(value: SqlValue, { budget }: Runtime): SqlValue {
  const size = sizeOf(value);
  if (size > BATCH_BYTES) checked(value);
  budget.created(size);
  return value;
}

/** A constant that was too large to fold into the plan (`values/folding.ts`) is evaluated once, for the first row. */
function oncePerExecution(e: Expression, compute: Compute): Compute {
  if (!isFoldable(e)) return compute;
  return (row, runtime) =>
    runtime.stateOf(compute, () => {
      const value = compute(row, runtime);
      runtime.retain(sizeOf(value));
      return { value };
    }).value;
}

/** As in `$1::text::vector`. */
function isCostlyOnParameter({ cast, dataType, argument }: Expression & { readonly type: "cast" }): boolean {
  const isParameter = (e: Expression): boolean =>
    e.type === "parameter" || ((e.type === "relabel" || e.type === "cast") && isParameter(e.argument));
  return cast.volatility === "immutable" && dataType.representation === "custom" && isParameter(argument);
}

/** Converts only if the argument differs from that of the previous row. */
function withLastResult(argument: Compute, convert: (value: SqlValue, runtime: Runtime) => SqlValue): Compute {
  return (row, runtime) => {
    const last = runtime.stateOf<{ input: SqlValue; result: SqlValue }>(convert, () => ({ input: null, result: null }));
    const input = argument(row, runtime);
    if (input !== last.input) [last.result, last.input] = [convert(input, runtime), input];
    return last.result;
  };
}

function isFoldable(e: Expression): boolean {
  spend();
  if (e.type === "cast") return e.cast.volatility === "immutable" && isFoldable(e.argument);
  if (e.type === "relabel") return isFoldable(e.argument);
  // Checks the last argument first, so that a long chain such as a + b + c + … ends immediately.
  if (e.type === "call")
    return e.call.volatility === "immutable" && e.args.findLast((arg) => !isFoldable(arg)) === undefined;
  return e.type === "constant";
}

/**
 * A data exception counts only if no other condition rejects the row. PostgreSQL runs cheap conditions first, so
 * `val::int > 0 AND kind % 2 = 0` works there although the guard is written last.
 */
function allTrue(conditions: readonly Compute[]): Compute {
  return (row, runtime) => {
    let failure: SqlError | undefined;
    for (const condition of conditions) {
      try {
        if (condition(row, runtime) !== true) return false;
      } catch (error) {
        if (!(error instanceof SqlError) || !error.sqlState.startsWith("22")) throw error;
        failure ??= error;
      }
    }
    if (failure !== undefined) throw failure;
    return true;
  };
}

/** For a record, IS NULL and IS NOT NULL both test all fields, so both may be false. */
function isNull(value: SqlValue, isNegated: boolean): boolean {
  if (value instanceof SqlRecord) return value.fields.every((field) => (field === null) !== isNegated);
  return (value === null) !== isNegated;
}

function compileCall(e: Expression & { readonly type: "call" }, layout: RowLayout): Compute {
  const { call } = e;
  const args = e.args.map((arg) => compile(arg, layout));
  const [first, second] = args;
  if (call.isStrict && first !== undefined && args.length <= 2) {
    if (second === undefined) {
      return (row, runtime) => {
        const a = first(row, runtime);
        return a === null ? null : call.evaluate(runtime.environment, a);
      };
    }
    return (row, runtime) => {
      const a = first(row, runtime);
      if (a === null) return null;
      const b = second(row, runtime);
      return b === null ? null : call.evaluate(runtime.environment, a, b);
    };
  }
  return (row, runtime) => {
    const values: SqlValue[] = [];
    for (const arg of args) {
      const value = arg(row, runtime);
      if (value === null && call.isStrict) return null;
      values.push(value);
    }
    return call.evaluate(runtime.environment, ...values);
  };
}

function compileSubscript(e: Expression & { readonly type: "subscript" }, layout: RowLayout): Compute {
  const argument = compile(e.argument, layout);
  const isSlice = e.subscripts.some((subscript) => subscript.isSlice);
  const bounds = e.subscripts.map((subscript) => ({
    // a[3, 1:2] does not exist, but a[3][1:2] means a[1:3][1:2]
    lower: subscript.lower && compile(subscript.lower, layout),
    upper: subscript.upper && compile(subscript.upper, layout),
    isSlice: subscript.isSlice,
  }));
  return (row, runtime) => {
    const value = argument(row, runtime);
    if (value === null) return null;
    const array = value as SqlArray;
    const subscripts: { lower: number | undefined; upper: number | undefined }[] = [];
    for (const bound of bounds) {
      const lower = bound.lower?.(row, runtime);
      const upper = bound.upper?.(row, runtime);
      if (lower === null || upper === null) return null;
      subscripts.push({
        lower: isSlice && !bound.isSlice ? 1 : (lower as number | undefined),
        upper: upper as number | undefined,
      });
    }
    return isSlice
      ? charged(sliceOf(array, subscripts), runtime)
      : elementAt(
          array,
          subscripts.map(({ upper }) => upper as number),
        );
  };
}

interface KeySet {
  readonly keys: ReadonlySet<MapKey>;
  readonly hasNull: boolean;
  readonly bytes: number;
}

/** The last long array that a comparison has searched. */
interface LastArray {
  list?: SqlArray;
  set?: KeySet | undefined;
  /** The memory of the largest set so far. */
  retainedBytes: number;
}

/** The hash key for both operands of `=` or `<>`, if they have a common one. */
function commonKeyOf({ argumentTypes, oid }: ResolvedCall): ((value: SqlValue) => MapKey) | undefined {
  const [type, other] = argumentTypes as readonly [SqlType, SqlType];
  if (type.oid === other.oid) return (value) => type.keyOf(value);
  const areIntegers = oid === undefined && argumentTypes.every(({ name }) => /^int[248]$/.test(name));
  return areIntegers ? (value) => BigInt(value as number | bigint) : undefined;
}

function keySetOf(list: SqlArray, keyOf: (value: SqlValue) => MapKey, { budget }: Runtime): KeySet {
  const collect = (): Set<MapKey> => new Set(list.items.flatMap((item) => (item === null ? [] : [keyOf(item)])));
  const keys = workOf(list) < LONG_WORK ? collect() : budget.watched(sizeOf(list), collect);
  return { keys, hasNull: list.items.includes(null), bytes: 32 * keys.size + sizeOf(list) };
}

function compileQuantified(e: Expression & { readonly type: "quantified" }, layout: RowLayout): Compute {
  const { call, isAll } = e;
  const left = compile(e.left, layout);
  const array = compile(e.array, layout);
  const keyOf = call.name === (isAll ? "<>" : "=") ? commonKeyOf(call) : undefined;
  const owner = {};
  const resultOf = ({ keys, hasNull }: KeySet, key: MapKey): SqlValue =>
    keys.has(key) ? !isAll : hasNull ? null : isAll;
  // a list that is constant across rows becomes a hash set, built once per execution
  if (keyOf !== undefined && variablesIn(e.array).size === 0 && !isVolatile(e.array)) {
    const keysOf = (runtime: Runtime): KeySet | null => {
      const list = array([], runtime) as SqlArray | null;
      const set = list && keySetOf(list, keyOf, runtime);
      if (set !== null) runtime.retain(set.bytes);
      return set;
    };
    return (row, runtime) => {
      const { set } = runtime.stateOf(owner, () => ({ set: keysOf(runtime) }));
      if (set === null) return null;
      if (set.keys.size === 0 && !set.hasNull) return isAll;
      const value = left(row, runtime);
      return value === null ? null : resultOf(set, keyOf(value));
    };
  }
  const isHashable = call.oid === undefined && call.argumentTypes.every(({ isComparable }) => isComparable);
  return (row, runtime) => {
    const list = array(row, runtime) as SqlArray | null;
    if (list === null) return null;
    const { items } = list;
    if (items.length === 0) return isAll;
    const value = left(row, runtime);
    if (value === null && call.isStrict) return null;
    // A long array is also hashed if the previous row had the same one, as with an uncorrelated subquery.
    if (keyOf !== undefined && isHashable && value !== null && items.length > ROW_NODES) {
      const last = runtime.stateOf<LastArray>(owner, () => ({ retainedBytes: 0 }));
      if (last.list === list) {
        const set = (last.set ??= keySetOf(list, keyOf, runtime));
        if (set.bytes > last.retainedBytes) runtime.retain(set.bytes - last.retainedBytes);
        last.retainedBytes = Math.max(last.retainedBytes, set.bytes);
        return resultOf(set, keyOf(value));
      }
      [last.list, last.set] = [list, undefined];
    }
    let result: SqlValue = isAll;
    for (const item of items) {
      if (items.length > ROW_NODES) runtime.budget.spend(NODE_WORK);
      const one = item === null && call.isStrict ? null : call.evaluate(runtime.environment, value, item);
      if (one === !isAll) return !isAll;
      if (one === null) result = null;
    }
    return result;
  };
}

/** Compiles any expression, including asynchronous ones. */
export function compileAsync(e: Expression, layout: RowLayout): AsyncCompute {
  if (!isAsync(e)) return compile(e, layout);
  switch (e.type) {
    case "subquery":
      return e.test !== undefined && isAsync(e.test) ? compileAbove(e, layout) : compileSubquery(e, layout, compile);
    case "session-call": {
      const { call } = e;
      return withArguments(e, layout, (values, runtime) => {
        if (call.routine === undefined) runtime.execution.admit?.(call.name);
        if (call.hasSideEffects === true) runtime.isRowByRow = true;
        return call.isStrict && values.includes(null) ? null : call.evaluate(runtime.execution, ...values);
      });
    }
    case "and":
    case "or": {
      const args = e.args.map((arg) => compileAsync(arg, layout));
      const decisive = e.type === "or";
      const decides = (value: SqlValue): boolean => value === decisive || (value === null && e.isFilter === true);
      return (row, runtime) => {
        let result: SqlValue = !decisive;
        const at = findInOrder(args, row, runtime, (value) => {
          if (value === null) result = null;
          return decides(value);
        });
        return andThen(at, (found) => (found < 0 ? result : decisive));
      };
    }
    case "case": {
      const conditions = e.branches.map(({ when }) => compileAsync(when, layout));
      const results = e.branches.map(({ result }) => compileAsync(result, layout));
      const otherwise = compileAsync(e.otherwise, layout);
      return (row, runtime) =>
        andThen(findInOrder(conditions, row, runtime, isTrue), (at) => (results[at] ?? otherwise)(row, runtime));
    }
    case "coalesce": {
      const args = e.args.map((arg) => compileAsync(arg, layout));
      return (row, runtime) => {
        let last: SqlValue = null;
        return andThen(
          findInOrder(args, row, runtime, (value) => (last = value) !== null),
          () => last,
        );
      };
    }
    case "let": {
      const compute = compileAsync(e.value, layout);
      const slot = layout.slots.allocate();
      const body = compileAsync(e.body, layout.with([[e.variable, slot]]));
      return (row, runtime) =>
        andThen(compute(row, runtime), (value) => {
          runtime.slots[slot] = value;
          return body(row, runtime);
        });
    }
    default:
      return compileAbove(e, layout);
  }
}

const isTrue = (value: SqlValue): boolean => value === true;

/** Evaluates the expressions until a value passes the test. Returns its position, or −1. */
function findInOrder(
  computes: readonly AsyncCompute[],
  row: SqlRow,
  runtime: Runtime,
  test: (value: SqlValue) => boolean,
  from = 0,
): MaybePromise<number> {
  for (let i = from; i < computes.length; i++) {
    const value = (computes[i] as AsyncCompute)(row, runtime); // in bounds
    if (value instanceof Promise)
      return value.then((known) => (test(known) ? i : findInOrder(computes, row, runtime, test, i + 1)));
    if (test(value)) return i;
  }
  return -1;
}

/**
 * For nodes that need all their arguments: evaluates the asynchronous ones first, and the rest as a synchronous closure
 * over their results. Those in the test of a subquery are also evaluated before the subquery, because the test runs for
 * each of its rows.
 */
function compileAbove(e: Expression, layout: RowLayout): AsyncCompute {
  const parts: { readonly compute: AsyncCompute; readonly slot: number }[] = [];
  const lets: [Variable, number][] = [];
  const isTest = e.type === "subquery";
  const replace = (child: Expression): Expression => {
    if (!isAsync(child)) return child;
    if (isTest && child.type !== "subquery" && child.type !== "session-call") return mapChildren(child, replace);
    const slot = layout.slots.allocate();
    parts.push({ compute: compileAsync(child, layout), slot });
    const { dataType: type, typmod } = child;
    const variable: Variable = { id: -1 - slot, name: "", type, typmod, tableOid: 0, columnNumber: 0 };
    lets.push([variable, slot]);
    return variableOf(variable);
  };
  const plain = mapChildren(e, replace);
  const over = layout.with(lets);
  const compute = plain.type === "subquery" ? compileSubquery(plain, over, compile) : compile(plain, over);
  return (row, runtime) =>
    andThen(
      mapInOrder(parts, (part) => part.compute(row, runtime)),
      (values) => {
        for (const [i, part] of parts.entries()) runtime.slots[part.slot] = values[i] as SqlValue; // one for each
        return compute(row, runtime);
      },
    );
}

function withArguments(
  e: Expression & { readonly args: readonly Expression[] },
  layout: RowLayout,
  apply: (values: readonly SqlValue[], runtime: Runtime) => MaybePromise<SqlValue>,
): AsyncCompute {
  const args = e.args.map((arg) => compileAsync(arg, layout));
  return (row, runtime) =>
    andThen(
      mapInOrder(args, (arg) => arg(row, runtime)),
      (values) => apply(values, runtime),
    );
}
