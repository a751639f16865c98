/** The interface through which plans and triggers call user-defined routines. `routines/` implements it. */
import type { Table, View } from "../catalog/relation.ts";
import type { Routine } from "../catalog/routine.ts";
import type { MaybePromise } from "../maybe-promise.ts";
import type { ParseText } from "../syntax/parse-statement.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";

/** A routine with the actual types of one call. */
export interface RoutineCall {
  readonly routine: Routine;
  /** One for each parameter, including output parameters. None is polymorphic. */
  readonly parameterTypes: readonly SqlType[];
  /** A `record` has `fields` if output parameters or a column definition list determine them. */
  readonly resultType: SqlType;
}

/** A transition table. Its rows have the columns of the trigger's relation. */
export interface TransitionTable {
  readonly name: string;
  readonly rows: readonly SqlRow[];
}

/** One firing of a trigger. */
export interface TriggerCall {
  readonly name: string;
  readonly when: "BEFORE" | "AFTER" | "INSTEAD OF";
  readonly level: "ROW" | "STATEMENT";
  readonly operation: "INSERT" | "UPDATE" | "DELETE" | "TRUNCATE";
  readonly relation: Table | View;
  readonly arguments: readonly string[];
  /** In the order of the relation's columns. */
  readonly old: SqlRow | undefined;
  readonly new: SqlRow | undefined;
  readonly transitionTables: readonly TransitionTable[];
}

/**
 * `E` is the execution of the calling statement. A call is synchronous unless it has to wait. Before a volatile routine
 * runs SQL, the caller's writes so far are sent, so that it sees them. If the caller is retried, the routine's writes
 * are undone with its own.
 */
export interface RoutineCalls<E> {
  /** `args`: one for each input parameter. */
  call(call: RoutineCall, execution: E, args: readonly SqlValue[]): MaybePromise<SqlValue>;
  /** The same for a set-returning function. */
  rows(call: RoutineCall, execution: E, args: readonly SqlValue[]): MaybePromise<readonly SqlValue[]>;
  /** Returns the row that the function has returned, with the types of the relation's columns, or null. */
  trigger(routine: number, execution: E, call: TriggerCall): MaybePromise<SqlRow | null>;
  /** For the SQL in the body of a routine. */
  readonly parse: ParseText;
}
