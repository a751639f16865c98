/**
 * A transaction on a connection of the user's pool.
 * Source  PostgreSQL's documentation of COMMIT: after a failed statement it returns ROLLBACK, not an error.
 *
 * saga-tx/stays-inside. A statement of the work runs in this transaction, or not at all. A COMMIT of an ORM would keep
 *     the row that marks the work as done, so a retry would skip the rest of it. After a ROLLBACK, later statements
 *     would commit without that row, and a retry would repeat them.
 * saga-tx/open-cursor. If the work leaves a cursor open, it fails and its connection is closed. A COMMIT or ROLLBACK
 *     would wait forever behind the cursor, and every retry would wait for this transaction's locks.
 */
import { Cursors, type Guard, withGuardedClient } from "../../database/guarded-pg-client.ts";
import { durableCommits } from "../../ports/postgres.ts";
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

/** Calls the application's function with a client of the transaction that is valid only during the call. */
export type Lend<Client = SqlClient> = <T>(use: (client: Client) => T | Promise<T>) => Promise<T>;

export async function inTransaction<T>(
  pool: SqlPool,
  work: (client: SqlClient, lend: Lend) => Promise<T>,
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
  const cursors = new Cursors(); // saga-tx/open-cursor
  const lend: Lend = (use) => withGuardedClient(client, guard, use, cursors);
  // It waits for the running statement: the server would not notice the close, and each retry would add a session.
  const discard = (): void => (cursors.mayBlock ? release() : void client.query("select 1").then(release, release));
  try {
    await prepare?.(client);
    await client.query("begin");
    await client.query(durableCommits("transaction"));
    signal?.throwIfAborted();
    signal?.addEventListener("abort", discard, { once: true });
    const result = await work(client, lend).finally(() => signal?.removeEventListener("abort", discard));
    signal?.throwIfAborted();
    const { command } = await client.query("commit");
    isBroken = false;
    if (command !== "ROLLBACK") return result;
    throw new Error("one of its statements had failed, so PostgreSQL has rolled the transaction back");
  } catch (error) {
    // The pool discards a connection whose rollback fails.
    if (isBroken && !isReleased && !cursors.mayBlock)
      isBroken = (await client.query("rollback").catch(() => undefined)) === undefined;
    throw error;
  } finally {
    client.off?.("error", ignore);
    release();
  }
}
