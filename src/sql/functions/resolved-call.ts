/**
 * The result of resolving a function, operator, cast or aggregate call: everything that the binder needs to plan it,
 * and the code that the executor runs. `function-resolution.ts` resolves calls by PostgreSQL's rules.
 */
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";

/**
 * Immutable: equal arguments always give the same result, so a plan may cache it. Stable: only within one statement.
 * Volatile: no guarantee (random, nextval).
 */
export type Volatility = "immutable" | "stable" | "volatile";

/**
 * Computes one result from exactly the arguments of the call, after their casts: `evaluate(environment, a, b)`. The
 * method type lets an implementation declare narrower types than `SqlValue`, which resolution guarantees.
 */
export type Evaluate = { evaluate(environment: SqlEnvironment, ...args: readonly SqlValue[]): SqlValue }["evaluate"];

/** The data that `function-resolution.ts` needs to resolve the same call on another node. */
export interface CallOrigin {
  readonly name: string;
  readonly isOperator: boolean;
  /** For a function or operator of an extension. */
  readonly oid?: number | undefined;
  /** The argument types before their casts. */
  readonly types: readonly SqlType[];
}

export interface ResolvedCall {
  /** Absent for the functions and operators of pg_catalog. */
  readonly oid?: number | undefined;
  /** As in the result's column name and in errors: `substr`, `+`. */
  readonly name: string;
  /** One for each argument as written; undefined where the argument already has the right type. */
  readonly casts: readonly (ResolvedCast | undefined)[];
  /** The types after the casts. */
  readonly argumentTypes: readonly SqlType[];
  /** For each argument, whether it is declared as `"any"`, which does not determine a parameter's type. */
  readonly takesAny?: readonly boolean[];
  readonly resultType: SqlType;
  /** A null argument makes the result null, and `evaluate` must not be called then. */
  readonly isStrict: boolean;
  readonly volatility: Volatility;
  /** The result depends on a setting such as `TimeZone`, although PostgreSQL declares the function immutable. */
  readonly readsSettings?: boolean | undefined;
  /** As in `Signature`. */
  readonly isNewer?: boolean | undefined;
  readonly evaluate: Evaluate;
  /** Absent if the name and types do not identify the call, as with named arguments. */
  readonly origin?: CallOrigin | undefined;
  /** Tells `f(days => x)` from `f(hours => x)`, and `f(VARIADIC x)` from `f(x)`. Absent for arguments in order. */
  readonly passing?: string | undefined;
  readonly collated?: CollatedOperation | undefined;
}

/** A comparison, `min` or `max` that follows the order of a locale. The call itself has another name. */
export interface CollatedOperation {
  readonly name: string;
  /** The variant of the first argument's type that has this order. */
  readonly type: SqlType;
}

/** Where a cast applies: everywhere, also in assignments, or only when written explicitly. */
export type CastContext = "implicit" | "assignment" | "explicit";

export interface ResolvedCast {
  readonly from: SqlType;
  readonly to: SqlType;
  readonly context: CastContext;
  readonly volatility: Volatility;
  /** The types are binary-compatible: nothing runs unless there is a typmod. */
  readonly isRelabel: boolean;
  /** Never called with null. `typmod` −1: none. An explicit `'abc'::varchar(2)` truncates; an assignment fails. */
  readonly convert: (environment: SqlEnvironment, value: SqlValue, typmod: number, isExplicit: boolean) => SqlValue;
}

/** A column of a function in FROM, such as key and value of `json_each`. */
export interface OutputColumn {
  readonly name: string;
  readonly type: SqlType;
}

/** A function that returns a set. With several columns each row is a `SqlRecord`. */
export interface ResolvedSetCall extends Omit<ResolvedCall, "evaluate"> {
  readonly columns: readonly OutputColumn[];
  /** Lazy: `generate_series(1, 1000000000)` takes no memory. */
  readonly rows: { rows(environment: SqlEnvironment, ...args: readonly SqlValue[]): Iterable<SqlValue> }["rows"];
}

/**
 * An aggregate. The executor handles DISTINCT, ORDER BY and FILTER, and calls `add` for the qualifying rows in order. A
 * state belongs to one group; `add` returns it, mutated or new. Partial states from several tablets are merged in key
 * order.
 */
export interface ResolvedAggregate {
  readonly oid?: number | undefined;
  readonly name: string;
  readonly origin?: CallOrigin | undefined;
  readonly collated?: CollatedOperation | undefined;
  readonly casts: readonly (ResolvedCast | undefined)[];
  readonly argumentTypes: readonly SqlType[];
  readonly resultType: SqlType;
  /** Rows with a null argument are skipped before `add`. */
  readonly isStrict: boolean;
  /** "ordered-set" (WITHIN GROUP): the executor adds sorted values, and passes the direct arguments to `finish`. */
  readonly kind: "normal" | "ordered-set";
  readonly start: () => unknown;
  readonly add: (state: unknown, environment: SqlEnvironment, ...args: readonly SqlValue[]) => unknown;
  /** The memory of a state. Absent: it does not grow with the rows. */
  readonly bytesOf?: (state: unknown) => number;
  /** Undefined if the aggregate needs all rows on one node, because the result depends on their order. */
  readonly merge: ((left: unknown, right: unknown) => unknown) | undefined;
  /** `merge` changes no state, and any grouping of the rows gives the same result. Not so for sums of floats. */
  readonly isAssociative?: boolean;
  readonly finish: (state: unknown, environment: SqlEnvironment, ...directArguments: readonly SqlValue[]) => SqlValue;
}

/** The sorted rows of one partition, as a window function sees them. All positions are zero-based. */
export interface WindowRows {
  readonly count: number;
  /** The row whose result is computed. */
  readonly row: number;
  /** The peers of `row` under ORDER BY: the first, and the position after the last. */
  readonly peerStart: number;
  readonly peerEnd: number;
  /** The number of preceding peer groups. */
  readonly peerGroup: number;
  /** The position of a row of the frame, without those that EXCLUDE removes. Index 0 is the first, −1 the last. */
  frameRow(index: number): number | undefined;
  /** An argument of the call, computed for another row of the partition. */
  argument(index: number, row: number): SqlValue;
}

/** A window function, which requires OVER. Aggregates also work with OVER: the executor runs them over the frame. */
export interface ResolvedWindowCall extends Omit<ResolvedCall, "evaluate"> {
  readonly evaluate: (rows: WindowRows, environment: SqlEnvironment) => SqlValue;
}
