/**
 * A transaction on a connection of the user's pool.
 * Source  PostgreSQL's documentation of COMMIT: after a failed statement it returns ROLLBACK, not an error.
 *
 * saga-tx/stays-inside. A statement of the work runs in this transaction, or not at all. A COMMIT of an ORM would keep
 *     the row that marks the work as done, so a retry would skip the rest of it. After a ROLLBACK, later statements
 *     would commit without that row, and a retry would repeat them.
 * saga-tx/open-cursor. If failed work has used a cursor, its connection is closed. A ROLLBACK would wait forever behind
 *     a cursor that is still open, and every retry would wait for this transaction's locks.
 */
import { type Guard, withGuardedClient } from "../../database/guarded-pg-client.ts";
import type { SqlClient, SqlPool } from "../context.ts";
import { UsageError } from "../failure.ts";

/** saga-tx/stays-inside */
const guard: Guard = { borrower: "step", errorOf: (message) => new UsageError(message) };

interface TransactionSettings {
  /** Runs before the transaction begins. */
  readonly prepare?: (client: SqlClient) => Promise<void>;
  /** Closes the connection, unless the commit has been sent. After a ROLLBACK, `work` would continue in autocommit. */
  readonly signal?: AbortSignal;
}

export async function inTransaction<T>(
  pool: SqlPool,
  work: (client: SqlClient) => Promise<T>,
  { prepare, signal }: TransactionSettings = {},
): Promise<T> {
  const client = await pool.connect();
  // A connection that breaks between two statements must not end the process: the next statement fails too.
  const ignore = (): void => undefined;
  client.on?.("error", ignore);
  let isBroken = true;
  let isReleased = false;
  const release = (): void => {
    if (!isReleased) client.release(isBroken);
    isReleased = true;
  };
  let mayBeBlocked = false; // saga-tx/open-cursor
  const onCursor = (): void => {
    mayBeBlocked = true;
  };
  // It waits for the running statement: the server would not notice the close, and each retry would add a session.
  const discard = (): void => (mayBeBlocked ? release() : void client.query("select 1").then(release, release));
  try {
    await prepare?.(client);
    await client.query("begin");
    signal?.throwIfAborted();
    signal?.addEventListener("abort", discard, { once: true });
    const result = await withGuardedClient(client, guard, work, onCursor).finally(() =>
      signal?.removeEventListener("abort", discard),
    );
    signal?.throwIfAborted();
    const { command } = await client.query("commit");
    isBroken = false;
    if (command !== "ROLLBACK") return result;
    throw new Error("one of its statements had failed, so PostgreSQL has rolled the transaction back");
  } catch (error) {
    // The pool discards a connection whose rollback fails.
    if (isBroken && !isReleased && !mayBeBlocked)
      isBroken = (await client.query("rollback").catch(() => undefined)) === undefined;
    throw error;
  } finally {
    client.off?.("error", ignore);
    release();
  }
}
