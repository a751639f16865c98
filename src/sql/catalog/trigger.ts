/**
 * The descriptor of a trigger, which is a part of its table or view.
 * Source  PostgreSQL 15, section 53.59 (pg_trigger) of its documentation.
 */
import type { StoredExpression } from "./bindings.ts";

export type RowOperation = "INSERT" | "UPDATE" | "DELETE";
export type TriggerOperation = RowOperation | "TRUNCATE";

export interface Trigger {
  readonly oid: number;
  readonly name: string;
  readonly comment?: string;
  /** A user-defined function, or one of `builtinTriggerFunctions`. */
  readonly routine: number;
  readonly arguments: readonly string[];
  readonly timing: "BEFORE" | "AFTER" | "INSTEAD OF";
  readonly level: "ROW" | "STATEMENT";
  readonly operations: readonly TriggerOperation[];
  /** The column numbers of UPDATE OF. Empty: any column. */
  readonly columns: readonly number[];
  /** WHEN, over the rows `old` and `new`. */
  readonly condition?: StoredExpression | undefined;
  /** The names of the transition tables. */
  readonly oldTable?: string | undefined;
  readonly newTable?: string | undefined;
  /** The value of `session_replication_role` for which it fires. */
  readonly enabled: "origin" | "replica" | "always" | "disabled";
  /** Set for a constraint trigger. */
  readonly constraint?: TriggerConstraint | undefined;
  /** For a trigger of a partition: the trigger of the parent table that it implements. */
  readonly inheritedFrom?: number;
}

export interface TriggerConstraint {
  readonly oid: number;
  readonly isDeferrable: boolean;
  readonly isInitiallyDeferred: boolean;
  /** The table of the FROM clause, with which the trigger is dropped. */
  readonly referenced?: number | undefined;
}

/** The OIDs of PostgreSQL's built-in trigger functions. */
export const builtinTriggerFunctions: ReadonlyMap<number, string> = new Map([
  [1291, "suppress_redundant_updates_trigger"],
  [3752, "tsvector_update_trigger"],
  [3753, "tsvector_update_trigger_column"],
]);

export const isEnabled = ({ enabled }: Pick<Trigger, "enabled">, isReplica: boolean): boolean =>
  enabled === "always" || enabled === (isReplica ? "replica" : "origin");

/** The bits of `pg_trigger.tgtype`. The parser uses them too. */
export const triggerBits = {
  ROW: 1,
  BEFORE: 2,
  INSERT: 4,
  DELETE: 8,
  UPDATE: 16,
  TRUNCATE: 32,
  "INSTEAD OF": 64,
  AFTER: 0,
  STATEMENT: 0,
} as const;
