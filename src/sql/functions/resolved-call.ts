/**
 * What the binder gets for a call of a function, an operator, a cast or an aggregate: everything that it needs to plan the call, and the code that an
 * executor runs. `function-resolution.ts` finds them by PostgreSQL's rules.
 */
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";

/** Immutable: equal arguments always give the equal result, so a plan may hold it. Stable: within one statement. Volatile: never (random, nextval). */
export type Volatility = "immutable" | "stable" | "volatile";

/**
 * Computes one result. Called with exactly the arguments that the call has after its casts: `evaluate(environment, a, b)`.
 * The method's type lets an implementation name narrower types than `SqlValue`; resolution has made sure of them.
 */
export type Evaluate = { evaluate(environment: SqlEnvironment, ...args: readonly SqlValue[]): SqlValue }["evaluate"];

/** What `function-resolution.ts` needs to find the same call on another node. */
export interface CallOrigin {
  readonly name: string;
  readonly isOperator: boolean;
  /** Of the arguments, before their casts. */
  readonly types: readonly SqlType[];
}

export interface ResolvedCall {
  /** As in the result's column name and in errors: `substr`, `+`. */
  readonly name: string;
  /** One for each argument as written; undefined where the argument already has the right type. */
  readonly casts: readonly (ResolvedCast | undefined)[];
  /** The types after the casts. */
  readonly argumentTypes: readonly SqlType[];
  /** For each argument, whether it is declared as `"any"`, which gives a parameter no type. */
  readonly takesAny?: readonly boolean[];
  readonly resultType: SqlType;
  /** A null argument makes the result null, and `evaluate` must not be called then. */
  readonly isStrict: boolean;
  readonly volatility: Volatility;
  readonly evaluate: Evaluate;
  /** Absent if name and types do not say all, as with named arguments. */
  readonly origin?: CallOrigin | undefined;
}

/** How a cast may be used: everywhere, also in assignments, only where it is written. */
export type CastContext = "implicit" | "assignment" | "explicit";

export interface ResolvedCast {
  readonly from: SqlType;
  readonly to: SqlType;
  readonly context: CastContext;
  readonly volatility: Volatility;
  /** The value is the same in both types: nothing to run unless there is a typmod. */
  readonly isRelabel: boolean;
  /** Called only with values that are not null. `typmod` −1: none. `isExplicit`: `'abc'::varchar(2)` cuts, an assignment refuses. */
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
 * An aggregate. DISTINCT, ORDER BY and FILTER are the executor's: it calls `add` for the rows that count, in their order.
 * A state belongs to one group; `add` returns it, changed or new. Partial states of several tablets are merged in key order.
 */
export interface ResolvedAggregate {
  readonly name: string;
  readonly origin?: CallOrigin | undefined;
  readonly casts: readonly (ResolvedCast | undefined)[];
  readonly argumentTypes: readonly SqlType[];
  readonly resultType: SqlType;
  /** Rows with a null argument are left out before `add`. */
  readonly isStrict: boolean;
  /** `percentile_cont(0.5) WITHIN GROUP (ORDER BY x)`: the executor adds the sorted x, and gives the direct arguments to `finish`. */
  readonly kind: "normal" | "ordered-set";
  readonly start: () => unknown;
  readonly add: (state: unknown, environment: SqlEnvironment, ...args: readonly SqlValue[]) => unknown;
  /** The memory of a state. Absent: it does not grow with the rows. */
  readonly bytesOf?: (state: unknown) => number;
  /** Undefined: this aggregate needs all rows in one place, because their order is part of the result. */
  readonly merge: ((left: unknown, right: unknown) => unknown) | undefined;
  readonly finish: (state: unknown, environment: SqlEnvironment, ...directArguments: readonly SqlValue[]) => SqlValue;
}

/** The rows of one partition, sorted, as a window function sees them. All numbers are positions from 0. */
export interface WindowRows {
  readonly count: number;
  /** The row whose result is computed. */
  readonly row: number;
  /** Rows that ORDER BY does not tell apart from `row`: first one, and the one after the last. */
  readonly peerStart: number;
  readonly peerEnd: number;
  /** How many groups of peers come before this one. */
  readonly peerGroup: number;
  /** The position of a row of the frame, without those that EXCLUDE removes. Index 0 is the first, −1 the last. */
  frameRow(index: number): number | undefined;
  /** An argument of the call, computed for another row of the partition. */
  argument(index: number, row: number): SqlValue;
}

/** A function that needs OVER. Aggregates work there too: the executor runs them over the frame. */
export interface ResolvedWindowCall extends Omit<ResolvedCall, "evaluate"> {
  readonly evaluate: (rows: WindowRows, environment: SqlEnvironment) => SqlValue;
}
