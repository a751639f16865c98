/** A point program with what the session needs to run it. Like its plan, it is shared by all sessions. */
import type { Table } from "../catalog/relation.ts";
import type { PlannedStatement } from "../execution/planned-statement.ts";
import type { PointProgram } from "../query/query-plan.ts";
import { storagePrefix } from "../storage/row-keys.ts";
import type { ResultColumn } from "../values/sql-row.ts";

export interface PointStatement {
  readonly program: PointProgram;
  readonly verb: string;
  /** undefined: it returns no rows. */
  readonly columns: readonly ResultColumn[] | undefined;
  /** The table that it changes. */
  readonly table: Table | undefined;
  /** catalog/table-lock: the tables that it changes or whose rows it locks, each with the key of its lock. */
  readonly targets: readonly { readonly storage: number; readonly key: Uint8Array }[];
  /** It changes or locks rows. */
  readonly isWriting: boolean;
  /** point/own-writes */
  readonly kind: "calling" | "reading" | "changing";
  /** It reads once, by key. */
  readonly isDirect: boolean;
  /** The consecutive runs that were left to the general executor, and the executions that now skip the program. */
  misses: number;
  skips: number;
}

/** A program that often stops, for example in ranges that are long, is tried at least once in this many executions. */
const SKIPS_MAX = 256;
const FREE_MISSES = 3;

const statements = new WeakMap<PlannedStatement, PointStatement>();

export function pointStatementOf(planned: PlannedStatement): PointStatement | undefined {
  if (planned.type === "other" || planned.plan.point === undefined) return undefined;
  let statement = statements.get(planned);
  if (statement !== undefined) return statement;
  const { point: program, columns, targets } = planned.plan;
  const tables = targets.filter((target) => target.kind === "table");
  if (tables.length < targets.length) return undefined;
  const isWriting = planned.type === "change" || planned.plan.isWriting;
  statement = {
    program,
    verb: planned.type === "query" ? "SELECT" : planned.plan.verb,
    columns,
    table: planned.type === "query" ? undefined : planned.plan.table,
    targets: tables.map(({ rows: { storage } }) => ({ storage, key: storagePrefix(storage) })),
    isWriting,
    kind: isWriting ? "changing" : planned.plan.reads.length > 0 ? "reading" : "calling",
    isDirect: planned.type === "query" && planned.plan.isDirect,
    misses: 0,
    skips: 0,
  };
  statements.set(planned, statement);
  return statement;
}

/** Records a run that its own steps have ended, and not the state of the transaction. */
export function recordMiss(statement: PointStatement): void {
  if (++statement.misses > FREE_MISSES) statement.skips = Math.min(SKIPS_MAX, 2 ** (statement.misses - FREE_MISSES));
}
