/** What a run of INSERT, UPDATE or DELETE works with, beside what every query has. */
import type { TransactionService } from "../../txn/transaction-service.ts";
import type { Table } from "../catalog/relation.ts";
import type { Execution, TableLocks } from "../query/query-plan.ts";
import type { BatchSizes } from "../storage/batch-sizes.ts";
import type { StatementWrites } from "../storage/statement-reads.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { ChangeWork } from "./change-work.ts";

export interface ChangeExecution extends Execution {
  readonly writes: StatementWrites;
  readonly session: ChangeSession;
  readonly work: ChangeWork;
}

/** What the write side needs from the session. */
export interface ChangeSession extends TableLocks {
  readonly batchSizes: BatchSizes;
  /** For rows without a primary key: never twice in a table. */
  rowNumber(): bigint;
  /** For the next entry of this transaction in a change log (`change-log.ts`). */
  logKey(log: number): Uint8Array;
  nextValue(sequence: number): bigint | Promise<bigint>;
  /** The statement has changed a batch of rows. A promise, if the rest of the node should have a turn now. */
  spend(rows: number): Promise<void> | undefined;
  /** For many new rows of a table that only this transaction can see (`private-load.ts`). undefined: others see it, or a savepoint could take them back. */
  loadsInto(table: Table): TransactionService | undefined;
  /** Another statement of the same transaction, which sees what this one has done. For the actions of foreign keys. */
  run(sql: string, parameters: readonly SqlValue[], types: readonly number[]): Promise<readonly SqlRow[]>;
  /**
   * The same for a query over this table that sees what others have committed since the transaction's snapshot. undefined: it would see nothing more, or
   * the commit will look itself (SERIALIZABLE).
   */
  readonly runLatest:
    | ((table: Table, ...query: Parameters<ChangeSession["run"]>) => Promise<readonly SqlRow[]>)
    | undefined;
}

/** The session makes every execution, so this cast is safe wherever a plan of a change runs. */
export const changing = (execution: Execution): ChangeExecution => execution as ChangeExecution;
