/**
 * Stands between the application and the connection of one branch.
 *
 * resource/stays-inside. A statement of the application runs inside its branch or not at all. After the transaction's
 *     function has ended, the connection may belong to another caller, so every statement fails.
 * resource/manager-decides. The application cannot end a branch. An attempt fails, and so does the branch, even if the
 *     application ignores the error: it believes that its changes were committed or undone.
 * resource/awaited-work. A branch fails if the function returns before one of its statements. The rest of that work
 *     could not run, so a missing `await` would commit a withdrawal without its deposit.
 */
import { AlthingError } from "../../base/errors.ts";
import { transactionControlIn } from "../../database/transaction-control.ts";
import { unawaitedWork } from "../../tm/transaction-errors.ts";

export class BranchGuard {
  /** The number of statements without a response, and of inner transactions that have not ended. */
  running = 0;
  /** How many of them are cursors or streams. Their end cannot be observed, so they stay in `running`. */
  streams = 0;
  /** A statement has reported a change, so the read-only test needs no round trip. */
  hasWritten = false;
  /** Why the branch must not commit. */
  failure: Error | undefined;
  /** The application has ended the server's transaction after all, and may have committed it. */
  hasEscaped = false;
  #isClosed = false;

  close(): void {
    this.#isClosed = true;
  }

  /** resource/awaited-work. The function of the transaction has returned. */
  endWork(): void {
    if (!this.#isClosed && this.running > this.streams) this.failure ??= unawaitedWork("a statement");
    this.close();
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Returns the error for a statement that must not be sent. `script` is its text, if it is PostgreSQL's SQL. */
  rejection(script?: unknown): Error | undefined {
    if (this.#isClosed) {
      this.failure ??= unawaitedWork("a statement"); // in time only if the branch is not yet prepared
      const why = "its transaction has ended. It was not sent; await every statement inside the function of tm.run";
      return new AlthingError("REQUEST_INVALID", `Cannot run the statement: ${why}`, { details: { reason: "ended" } });
    }
    if (typeof script !== "string") return this.failure;
    this.hasWritten ||= /\bpg_notify\s*\(/i.test(script); // like NOTIFY, but with the tag SELECT
    const command = transactionControlIn(script);
    return command === undefined ? this.failure : this.rejectControl(command);
  }

  /** resource/manager-decides */
  rejectControl(command: string, cause?: unknown): Error {
    const next = "return from the function to commit, throw to roll back, or use a SAVEPOINT";
    const message = `Cannot run ${command} in a branch: the transaction manager begins and ends it; ${next}`;
    this.failure ??= new AlthingError("REQUEST_INVALID", message, { cause, details: { reason: "control" } });
    return this.failure;
  }

  /** Records the command tag of a PostgreSQL statement. NOTIFY takes no transaction id, but cannot be undone. */
  observe(command: string, rowCount: number): void {
    this.hasWritten ||= command === "NOTIFY" || (rowCount > 0 && WRITES.has(command));
    if (command === "COMMIT") this.escaped();
  }

  escaped(): void {
    this.hasEscaped = true;
    this.rejectControl("COMMIT or ROLLBACK");
  }
}

const WRITES: ReadonlySet<string> = new Set(["INSERT", "UPDATE", "DELETE", "MERGE"]);
