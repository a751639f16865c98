/**
 * Undoes the side effects of a statement's failed attempt in its session: advisory/counted-once, routines/notices-once,
 * `currval`, and the changes that wait for the commit. Queries, DML, DDL, DO, CALL and EXPLAIN all retry through it.
 * Leaves  which errors are retried to the caller, and the statement's rows to `nested-effects.ts`.
 *
 * feed/consumed-once. A statement that has consumed changes of a replication slot is not retried. The next attempt
 *     would find the slot empty, and succeed without them. Advancing, creating or dropping a slot counts too, because
 *     no rollback undoes it.
 * routines/fetched-once. Neither is a statement whose functions have moved or closed a cursor that was open before it.
 *     The next attempt would skip the fetched rows. Cursors that the failed attempt has opened are closed.
 */
import type { Node } from "@pgsql/types";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import { concurrentUpdate, SqlError } from "../sql-error.ts";
import { cursorFetches } from "../state/cursor.ts";
import { portalsCreated } from "../state/portal.ts";
import type { BlockState, TransactionBlock } from "../state/transaction-block.ts";
import type { SessionContext } from "./session-context.ts";
import { Attempts, afterWrites } from "./statement-setup.ts";

/** routines/effects-once, sql-sagas/retry-discards, sql-files/with-commit */
const RESTORED = ["notifications", "settings", "sagaWrites", "files"] as const;

export class StatementAttempts {
  readonly #session: SessionContext;
  readonly #before: BlockState;
  #noticeMark: number | undefined;
  readonly #slotConsumptions: number;
  readonly #restoreSequenceValues: () => void;
  readonly #randomState: SessionContext["randomState"];
  readonly #cursorCount: number;
  readonly #fetches = cursorFetches();
  readonly #portals = portalsCreated();
  #failed: Attempts | undefined;
  /** The block of the last attempt that failed. */
  #restarted: TransactionBlock | undefined;

  /** Create it before the first attempt, and call `end` after the last. */
  constructor(session: SessionContext, statement: Node, block: TransactionBlock) {
    this.#session = session;
    this.#before = block.state;
    this.#noticeMark = session.runner.notices.hold(statement);
    this.#slotConsumptions = session.slotConsumptions;
    this.#restoreSequenceValues = session.sequenceValues.checkpoint();
    this.#randomState = session.randomState;
    this.#cursorCount = session.cursors.size;
    session.advisoryLocks.beginStatement();
  }

  /** routines/notices-once. Only the plan shows a locking clause in a view or a subquery. Call before it runs. */
  willRun({ isWriting }: { readonly isWriting: boolean }): void {
    if (isWriting) this.#noticeMark ??= this.#session.runner.notices.holdFromNow();
  }

  /** Undoes the attempt that failed with `error`. Throws instead if `Attempts` does not allow another. */
  prepareRetry(error: unknown, block: TransactionBlock, catalog: CatalogVersion | undefined): void {
    if (this.#session.slotConsumptions !== this.#slotConsumptions) throw consumedChanges(); // feed/consumed-once
    this.#session.closePortals(this.#portals);
    if (this.#hasUsedCursor()) throw usedCursor(error); // routines/fetched-once
    if (!(this.#failed ??= new Attempts()).allowsAnother(error, catalog)) throw afterWrites(error);
    this.#restarted = block;
    this.#session.runner.notices.discard(this.#noticeMark);
    this.#session.advisoryLocks.undoAttempt();
    this.#restoreSequenceValues();
    this.#session.randomState = this.#randomState;
    for (const part of RESTORED)
      if (block.state[part] !== this.#before[part]) block.state = { ...block.state, [part]: this.#before[part] };
  }

  #hasUsedCursor(): boolean {
    const { cursors } = this.#session;
    return cursors.size < this.#cursorCount || [...cursors.values()].some(({ lastFetch }) => lastFetch > this.#fetches);
  }

  end(): void {
    this.#restarted?.transaction.releaseSpareLocks();
    this.#session.runner.notices.release(this.#noticeMark);
    this.#session.advisoryLocks.endStatement();
  }
}

const usedCursor = (cause: unknown): SqlError =>
  concurrentUpdate({
    detail:
      "The statement has changed nothing. It cannot restart, because its functions have moved or closed a cursor.",
    hint: "Retry the transaction, or lock the rows first with SELECT FOR UPDATE.",
    cause,
  });

/** Not 40001, because clients retry that on their own. */
const consumedChanges = (): SqlError =>
  new SqlError("55000", "cannot retry a statement that has consumed changes from a slot, or created or dropped one", {
    detail: "The statement was rolled back after a conflict, but its effect on the replication slot remains.",
    hint: "Peek at the changes, and advance the slot after the commit. Create or drop a slot in a separate statement.",
  });
