/**
 * The savepoints of one SQL transaction, and which statements belong to them.
 *
 * A rollback to a savepoint undoes every later statement of the session, including those of concurrent code. A call
 * belongs to a savepoint if it uses that savepoint's `sql`, or if the savepoint's function has made it.
 *
 * sql-block/no-silent-undo. If a rollback undoes a statement that does not belong to its savepoint, the transaction
 *     fails. Otherwise it would commit without a write that was acknowledged.
 * sql-block/whole-savepoints. A block ends after its savepoints, even if its function has not awaited them. Otherwise
 *     the first half of a savepoint would commit, or a rollback would go to the wrong savepoint.
 * sql-block/awaits-all. If statements still run when a block's function returns, the block waits for them, and for
 *     those that start immediately after them. Otherwise a missing `await` would commit half of a function's work.
 * sql-block/undone-stays-undone. A statement from the function of a savepoint that was rolled back is rejected, also on
 *     an outer `sql`. `Promise.all` rejects while its other branches still run, and their later writes would commit.
 */
import { AlthingError } from "../../base/errors.ts";
import { LATE_CALLS_MAX, RunningStatements } from "../../database/running-statements.ts";
import { savepointScope } from "../../host/savepoint-scope.ts";
import { SqlError } from "../../sql/sql-error.ts";

/** What the blocks of a transaction report to the code that commits it. */
export interface TransactionState {
  /** Includes the savepoints that have not ended. */
  running: number;
  /** Why the transaction must not commit. */
  failure: Error | undefined;
}

/** An open transaction or savepoint. */
export class SqlBlock {
  readonly session: number;
  /** The statements and savepoints of this block's `sql`. */
  readonly calls: RunningStatements = new RunningStatements();
  /** `sql.pg()` was called. A library sends a statement some microtasks after its call, so `calls` may lack it. */
  hasLibrary = false;
  readonly #state: TransactionState;
  readonly #parent: SqlBlock | undefined;
  /** The open savepoints of the transaction, each inside the one before it. */
  readonly #open: SqlBlock[];
  /** Shared by the blocks of the transaction. */
  readonly #admitted: { count: number };
  /** The savepoints of a block run one at a time. */
  #lastSavepoint: Promise<unknown> | undefined;
  /** A library has run BEGIN through `sql.pg()`, and has not ended that transaction. */
  #hasLibraryTransaction = false;
  #hasForeignStatement = false;
  #hasEnded = false;
  #isUndone = false;
  /** The number of statements since the function has returned. Undefined: it has not. */
  #lateStatements: number | undefined;

  constructor(session: number, state: TransactionState, parent?: SqlBlock) {
    this.session = session;
    this.#state = state;
    this.#parent = parent;
    this.#open = parent === undefined ? [] : parent.#open;
    this.#admitted = parent === undefined ? { count: 0 } : parent.#admitted;
  }

  /** The same object in all blocks of the transaction. */
  get transaction(): object {
    return this.#state;
  }

  /** The number of statements of the whole transaction so far. */
  get statements(): number {
    return this.#admitted.count;
  }

  /** Call before each statement of this block's `sql`. Throws 25P01 if its block or savepoint has ended. */
  admit(): void {
    if (this.#hasEnded) throw transactionEnded();
    if (savepointScope.enclosing().some((it) => this.#isUndoneSavepoint(it))) throw transactionEnded();
    if (this.#lateStatements !== undefined && ++this.#lateStatements > LATE_CALLS_MAX)
      throw this.fail(endlessStatements());
    this.#admitted.count++;
    for (const savepoint of this.#open) savepoint.#hasForeignStatement ||= !this.#belongsTo(savepoint);
  }

  /** Prevents the commit, even if the application catches `error`. */
  fail(error: Error): Error {
    return (this.#state.failure ??= error);
  }

  /** Records that a library begins or ends its transaction. False: it is in that state already. */
  setLibraryTransaction(isOpen: boolean): boolean {
    if (this.#hasLibraryTransaction === isOpen) return false;
    this.#hasLibraryTransaction = isOpen;
    this.#state.running += isOpen ? 1 : -1;
    return true;
  }

  /** Call when the block's function has returned. Throws if its changes must not be kept (sql-block/awaits-all). */
  async finish(): Promise<void> {
    this.#lateStatements = 0;
    if (this.hasLibrary || !this.calls.isIdle) await this.calls.drain().catch(() => this.fail(endlessStatements()));
    await this.#end();
    if (this.#hasLibraryTransaction) {
      const why = "its function has returned while a transaction of sql.pg() was open; add the missing await";
      this.fail(new AlthingError("REQUEST_INVALID", `Cannot commit the transaction: ${why}. Nothing was changed`));
    }
    if (this.#state.failure !== undefined) throw this.#state.failure;
  }

  /** If `work` throws, its changes are undone and the transaction may continue. */
  async savepoint<T>(run: (text: string) => Promise<unknown>, work: (block: SqlBlock) => Promise<T>): Promise<T> {
    if (this.#hasEnded) throw transactionEnded();
    // A call on an outer `sql` from the function of a savepoint would otherwise wait for its own caller.
    const parent = this.#open.findLast((savepoint) => !savepoint.#hasEnded && this.#belongsTo(savepoint)) ?? this;
    const block = new SqlBlock(this.session, this.#state, parent);
    const done = Promise.resolve(parent.#lastSavepoint).then(() => block.#run(run, work));
    parent.#lastSavepoint = done.catch(() => undefined);
    this.#state.running++;
    return await this.calls.add(done.finally(() => this.#state.running--));
  }

  async #run<T>(run: (text: string) => Promise<unknown>, work: (block: SqlBlock) => Promise<T>): Promise<T> {
    this.#open.push(this); // statements run in the order of their calls, so every later one is inside
    const name = `inner_transaction_${this.#open.length}`;
    try {
      await run(`SAVEPOINT ${name}`);
      try {
        const result = await savepointScope.within(this, () => work(this));
        await this.finish();
        await run(`RELEASE SAVEPOINT ${name}`);
        return result;
      } catch (error) {
        await this.#end();
        this.#isUndone = true;
        if (this.#hasForeignStatement) this.fail(foreignStatementUndone(error)); // sql-block/no-silent-undo
        try {
          await run(`ROLLBACK TO SAVEPOINT ${name}`);
          await run(`RELEASE SAVEPOINT ${name}`);
        } catch (failure) {
          if (failure instanceof Error) this.fail(failure); // the savepoint's changes may remain
          throw failure;
        }
        throw error;
      }
    } finally {
      this.#open.pop();
    }
  }

  /** sql-block/whole-savepoints */
  async #end(): Promise<void> {
    for (let last: unknown; last !== this.#lastSavepoint; await last) last = this.#lastSavepoint;
    this.#hasEnded = true;
  }

  /** sql-block/undone-stays-undone */
  #isUndoneSavepoint(savepoint: object): boolean {
    return savepoint instanceof SqlBlock && savepoint.#isUndone && savepoint.#state === this.#state;
  }

  #belongsTo(savepoint: SqlBlock): boolean {
    return this.#isWithin(savepoint) || savepointScope.isInside(savepoint);
  }

  #isWithin(block: SqlBlock): boolean {
    return this === block || (this.#parent !== undefined && this.#parent.#isWithin(block));
  }
}

export const transactionEnded = (): SqlError =>
  new SqlError("25P01", "Cannot run the statement: its transaction has ended");

function endlessStatements(): AlthingError {
  const why = "statements keep starting after its function has returned; add the missing await";
  return new AlthingError("REQUEST_INVALID", `Cannot commit the transaction: ${why}. Nothing was changed`);
}

export function foreignStatementUndone(cause?: unknown): AlthingError {
  const why = "the rollback of an inner transaction has also undone a concurrent statement of the outer one";
  const next = "await the inner transaction before other statements, or give them an inner transaction of their own";
  return new AlthingError("REQUEST_INVALID", `Cannot commit the transaction: ${why}. Nothing was changed; ${next}`, {
    cause,
  });
}
