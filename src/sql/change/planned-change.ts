/** What planning INSERT, UPDATE or DELETE gives. Types only. */
import type { ChangePlan } from "../query/query-plan.ts";
import type { ResultColumn } from "../session/sql-session.ts";

export type ChangeRun = ChangePlan["run"];

export interface PlannedChange {
  /** undefined: there is no RETURNING. */
  readonly columns: readonly ResultColumn[] | undefined;
  readonly run: ChangeRun;
  readonly shown: ShownChange;
}

/** For EXPLAIN. */
export interface ShownChange {
  /** `Update on users` */
  readonly title: string;
  /** The operator whose rows are written. undefined: one row of defaults. */
  readonly source: unknown;
}
