/** The result of planning INSERT, UPDATE or DELETE. Types only. */
import type { Table } from "../catalog/relation.ts";
import type { ChangePlan, PointProgram } from "../query/query-plan.ts";
import type { ResultColumn } from "../values/sql-row.ts";

export type ChangeRun = ChangePlan["run"];

export interface PlannedChange {
  readonly table: Table;
  /** undefined: there is no RETURNING. */
  readonly columns: readonly ResultColumn[] | undefined;
  readonly run: ChangeRun;
  readonly description: ChangeDescription;
  readonly byKey?: RowsByKey | undefined;
  /** Adds the rows of RETURNING, and returns the number of changed rows. Its writes stay in the statement. */
  readonly point?: PointProgram | undefined;
}

/** The statement begins by reading rows by their keys, and locks each one that it finds. */
export interface RowsByKey {
  readonly table: Table;
  readonly strength: "update" | "no-key-update";
}

/** For EXPLAIN. */
export interface ChangeDescription {
  /** `Update on users` */
  readonly title: string;
  /** The operator whose rows are written. undefined: one row of defaults. */
  readonly source: unknown;
}
