/**
 * Connects a statement with the statements that its functions and triggers run.
 *
 * routines/caller-first. Before a volatile routine runs SQL, the calling statement has its snapshot, and its writes so
 *     far are sent. So the routine sees those writes, and the caller does not see the routine's.
 * routines/effects-once. If the calling statement is retried, the routine's writes, notifications and changes of the
 *     catalog are undone with its own.
 *
 * `UPDATE t SET n = log_and_add(n)` inserts a log entry for row 1, and then finds that row 2 was changed concurrently.
 * Without routines/effects-once, the second attempt would log row 1 again.
 */
import { sendWrites } from "../dml/large-writes.ts";
import { andThen, awaited, type Coroutine, type MaybePromise } from "../maybe-promise.ts";
import { RowChanged } from "../query/query-plan.ts";
import type { BlockState, TransactionBlock } from "../state/transaction-block.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import { CatalogOutdated } from "./checked-statement.ts";
import type { SessionContext, SessionExecution } from "./session-context.ts";

const statesBefore = new WeakMap<SqlStatement, BlockState>();

/** routines/caller-first. Fails with 23505 for the caller's rows. */
export function beforeNestedStatement(caller: SessionExecution): MaybePromise<void> {
  const { statement, block, sequences } = caller;
  const isDdl = sequences !== undefined; // its writes are rows of the catalog
  const send = (): MaybePromise<void> => (isDdl || !statement.writes.hasBuffered ? undefined : sendWrites(caller));
  if (statesBefore.has(statement)) return send();
  statesBefore.set(statement, block.state);
  return andThen(statement.markStart(), send);
}

/** Frees a failed attempt's writes. Before a retry, undoes them (sql-session/safe-retry, routines/effects-once). */
export function* discardExecution({ statement, block, owner }: SessionExecution, error: unknown): Coroutine<void> {
  statement.writes.close();
  if (!(error instanceof RowChanged || error instanceof CatalogOutdated)) return;
  yield* awaited(statement.writes.undo());
  const state = statesBefore.get(statement);
  if (state !== undefined) restoreState(owner, block, state);
  if (error instanceof RowChanged) statement.abandon();
}

/** routines/effects-once. Call after the writes since `state` have been undone. */
export function restoreState(session: SessionContext, block: TransactionBlock, state: BlockState): void {
  if (block.state.advisoryPins !== state.advisoryPins) session.advisoryLocks.unpin(state.advisoryPins ?? 0);
  block.state = state;
}
