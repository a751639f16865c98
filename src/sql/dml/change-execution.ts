/** The execution context of INSERT, UPDATE or DELETE, which extends that of a query. */

import type { TableCapture } from "../catalog/publications.ts";
import type { Sequence, Table, View } from "../catalog/relation.ts";
import type { MaybePromise } from "../maybe-promise.ts";
import type { Execution, TableLocks } from "../query/query-plan.ts";
import type { BatchSizes } from "../storage/batch-sizes.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import type { StatementWrites } from "../storage/statement-reads.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { ChangeWork } from "./change-work.ts";

export interface ChangeExecution extends Execution {
  readonly writes: StatementWrites;
  /** The statement behind `writes`. */
  readonly statement: SqlStatement;
  readonly session: ChangeSession;
  readonly work: ChangeWork;
}

/** Records the changes of a statement for subscribers. */
export interface RowRecorder {
  add(capture: TableCapture, before: SqlRow | undefined, after: SqlRow | undefined): void;
  truncate(capture: TableCapture, options: { readonly isCascade: boolean; readonly restartsIdentity: boolean }): void;
}

export interface SequenceSource {
  next(sequence: Sequence, caller: { readonly rowsLeft: number }): MaybePromise<bigint>;
}

/** The session services that DML needs. */
export interface ChangeSession extends TableLocks {
  readonly batchSizes: BatchSizes;
  /** `session_replication_role` is `replica`. */
  readonly isReplica: boolean;
  /** All nodes can read the count of updates in a stored row. */
  readonly countsUpdates: boolean;
  /** Whether a statement in a trigger or function has changed rows since this statement began. */
  readonly hasNestedChanges: boolean;
  /** The rows of an INSERT's batch that still need their defaults, or 0 (sequence/runs). */
  rowsLeft: number;
  /** Returns a row number for a table without a primary key, unique within the table. */
  rowNumber(): bigint;
  /** Reserves `count` such numbers, `step` apart. */
  rowNumbers(count: number): { readonly first: bigint; readonly step: number };
  /** Returns the key of this transaction's next entry in a rewrite log (`rewrite-log.ts`). */
  logKey(log: number): Uint8Array;
  capturedChanges(execution: ChangeExecution): RowRecorder;
  nextValue(sequence: number): bigint | Promise<bigint>;
  /** As `nextValue`, for a caller that has checked the privileges. `source` replaces the sequences of the node. */
  drawValue(sequence: Sequence, source?: SequenceSource): MaybePromise<bigint>;
  /** sequence/current-storage. Call it before advancing or setting the sequence. Fails with 40001. */
  lockSequence(sequence: Sequence): MaybePromise<void>;
  /** table-lock/before-read. Call it before the statement's first read. */
  lockTargets(targets: readonly (Table | View)[]): MaybePromise<void>;
  /** catalog/view-lock. Call it before a write through the view. */
  lockView(view: View): MaybePromise<void>;
  /** Accounts for a batch of changed rows. Returns a promise if the statement should yield to the event loop. */
  spend(rows: number): Promise<void> | undefined;
  /** Counts the rows that a statement has changed, and by how many the table has grown, for automatic ANALYZE. */
  countChanges(table: Table, changed: number, grown: number): void;
  /** Reports a changed primary key, which WHERE CURRENT OF follows. */
  rowMoved(key: Uint8Array, newKey: Uint8Array): void;
  /** The sum of those counts for the table in this transaction. A statement adds its own when it ends. */
  changeCountOf(table: Table): number;
  /** Runs a referential action as the table's owner, whose privileges its BEFORE triggers then have. */
  runAsOwner<T>(table: Table, work: () => Promise<T>): Promise<T>;
  /** Evaluates the table's index expressions for existing rows (session-roles/owners-code). */
  runRestricted<T>(table: Table, work: () => Promise<T>): Promise<T>;
  /** Starts a statement that sees the writes sent so far. `isLatest`: also commits after the transaction's snapshot. */
  newStatement(isLatest: boolean): SqlStatement;
  /** Runs another statement in the same transaction, which sees this one's changes. Used for referential actions. */
  run(sql: string, parameters: readonly SqlValue[], types: readonly number[]): Promise<readonly SqlRow[]>;
  /**
   * Like `run`, for a query on this table that also sees commits after the transaction's snapshot. undefined: it would
   * see nothing more, or the commit validates the reads (SERIALIZABLE).
   */
  readonly runLatest:
    | ((table: Table, ...query: Parameters<ChangeSession["run"]>) => Promise<readonly SqlRow[]>)
    | undefined;
}

/** The session creates every execution, so this cast is safe wherever a DML plan runs. */
export const changing = (execution: Execution): ChangeExecution => execution as ChangeExecution;
