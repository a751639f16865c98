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
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import type { BlockState } from "../state/transaction-block.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import { discardSagaWrites } from "./saga-writes.ts";
import type { SessionExecution } from "./session-context.ts";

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

/** routines/effects-once. The statement's writes are undone separately. */
export function undoNestedEffects(execution: SessionExecution): void {
  const { statement, block, owner } = execution;
  const state = statesBefore.get(statement);
  if (state !== undefined) {
    block.state = state;
    owner.advisoryLocks.unpin(state.advisoryPins ?? 0);
  }
  discardSagaWrites(execution);
  const { filesBefore: files, notificationsBefore: notifications } = execution;
  if (block.state.files !== files) block.state = { ...block.state, files }; // sql-files/with-commit
  if (block.state.notifications !== notifications) block.state = { ...block.state, notifications };
  const { settingsBefore: settings } = execution;
  if (block.state.settings !== settings) block.state = { ...block.state, settings };
}
