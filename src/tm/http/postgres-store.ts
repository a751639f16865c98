/**
 * The branches of a participant in PostgreSQL, over the npm package `pg`.
 * Source  PostgreSQL's documentation of INSERT: ON CONFLICT DO UPDATE locks the row, and returns its latest version.
 *
 * tm-store/stays-inside. A statement of a handler runs in the transaction that changes its branch, or not at all. A
 *     COMMIT of an ORM would keep writes that a retry repeats, and a ROLLBACK would lose those of earlier handlers.
 * tm-store/silent-process. The server ends the transaction of a process that is suspended or partitioned during a
 *     handler. Otherwise its lock on the branch would block the other processes, and occupy all their connections.
 */
import { AlthingError } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import { Cursors, type Guard, withGuardedClient } from "../../database/guarded-pg-client.ts";
import { durableCommits } from "../../ports/postgres.ts";
import type { BranchStore, StoredBranch } from "./branch-store.ts";

interface Result {
  readonly command?: string;
  readonly rows: readonly unknown[];
}

interface Connection {
  query(text: string, values?: unknown[]): Promise<Result>;
  getTransactionStatus?(): string | null;
  release(isBroken?: boolean): void;
  on?(event: "error", listener: () => void): unknown;
  off?(event: "error", listener: () => void): unknown;
}

interface Pool {
  connect(): Promise<Connection>;
  readonly query: Connection["query"];
  readonly on?: Connection["on"];
  readonly off?: Connection["off"];
}

/** The `connect` method of `pg` also has an overload with a callback. */
type ConnectionOf<P extends Pool> = P["connect"] extends { (): Promise<infer C>; (callback: never): unknown }
  ? C
  : Awaited<ReturnType<P["connect"]>>;

const ignore = (): void => undefined;

/** tm-store/stays-inside */
const guard: Guard = { borrower: "handler", errorOf: (message) => new AlthingError("REQUEST_INVALID", message) };

/** tm-store/silent-process, for the row of the identity, which all processes lock. */
const IDENTITY_MS = 5_000;
const DEFAULT_TABLE = "tx_branch";
const ENDED = "state in ('read-only', 'committed', 'rolled-back')";

/** The statements that create the table of `postgresStore`. */
export const postgresStoreTable = (table: string = DEFAULT_TABLE): string => {
  const name = checked(table).replace(/.*\./, "");
  return `create table if not exists ${table} (
  xid text collate "C" primary key, state text not null, at_ms double precision not null, calls text not null
);
create index if not exists ${name}_open on ${table} (state, xid) where state in ('active', 'prepared');
create index if not exists ${name}_ended on ${table} (at_ms) where ${ENDED}`;
};

/** Stores branches in a table, which `postgresStoreTable()` creates. Each participant needs its own table. */
export function postgresStore<P extends Pool>(
  pool: P,
  options: { readonly table?: string } = {},
): BranchStore<ConnectionOf<P>> {
  checkKnownOptions("create a branch store", options, ["table"]);
  const table = checked(options.table ?? DEFAULT_TABLE);
  if (typeof pool?.connect !== "function")
    throw new AlthingError("REQUEST_INVALID", "Cannot create a branch store: pass a pg.Pool");
  // Sweeps leave an idle client in the pool. Without a listener, a restart of the server would end the process.
  pool.off?.("error", ignore);
  pool.on?.("error", ignore);
  const upsert = `insert into ${table} values ($1, $2, 0, $3) on conflict (xid) do update set xid = excluded.xid
    returning state, ${AT_MS}, calls`;
  const save = `update ${table} set state = $2, at_ms = $3, calls = $4 where xid = $1 returning 1`;
  return {
    update: (xid, change, timeoutMs) =>
      inTransaction(pool, timeoutMs, async (connection, cursors) => {
        const [row] = withTimes<StoredBranch>(await connection.query(upsert, [xid, "absent", ""]));
        const before = row?.calls === "" ? undefined : row;
        const handle = (db: Connection): ReturnType<typeof change> => change(before, db as ConnectionOf<P>);
        const after = await withGuardedClient(connection, guard, handle, cursors);
        if (after === undefined) return "rollback";
        // This also fails if a handler has caught the error of a statement, after which COMMIT would roll back.
        const { rows } = await connection.query(save, [xid, after.state, after.atMs, after.calls]);
        if (rows.length !== 1) throw new Error("a handler has ended the transaction of its branch");
        return "commit";
      }),
    list: async (state, after, limit) => {
      const text = `select xid, ${AT_MS} from ${table} where state = $1 and xid > $2 order by xid limit $3`;
      return withTimes<{ xid: string; atMs: number }>(await pool.query(text, [state, after, limit]));
    },
    purge: async (beforeMs, limit) => {
      const old = `select xid from ${table} where ${ENDED} and at_ms < $1 limit $2`;
      const text = `delete from ${table} where xid = any(array(${old})) returning 1`;
      return (await pool.query(text, [beforeMs, limit])).rows.length;
    },
    identity: async (proposed) => {
      let identity = proposed;
      await inTransaction(pool, IDENTITY_MS, async (connection) => {
        const [row] = withTimes<StoredBranch>(await connection.query(upsert, ["identity", "identity", proposed]));
        identity = row?.calls ?? proposed;
        return "commit";
      });
      return identity;
    },
  };
}

/** As text, so that the pool's parsers and its option `binary` do not affect it. */
const AT_MS = 'at_ms::text as "atMs"';

const withTimes = <Row extends { readonly atMs: number }>({ rows }: { readonly rows: readonly unknown[] }): Row[] =>
  (rows as readonly Row[]).map((row) => ({ ...row, atMs: Number(row.atMs) })); // rows of our own table

/** tm-store/silent-process. A further column of a SELECT. A limit that the server's administrator has set remains. */
function idleLimit(timeoutMs: number): string {
  const [name, ms] = ["'idle_in_transaction_session_timeout'", Math.min(Math.ceil(2 * timeoutMs), 2 ** 31 - 1)];
  return `, set_config(${name}, coalesce(nullif(current_setting(${name}), '0'), '${ms}'), true)`;
}

async function inTransaction(
  pool: Pool,
  timeoutMs: number | undefined,
  work: (connection: Connection, cursors: Cursors) => Promise<"commit" | "rollback">,
): Promise<void> {
  const connection = await pool.connect();
  // A connection that breaks between two statements must not end the process: the next statement fails too.
  connection.on?.("error", ignore);
  let isBroken = false;
  const cursors = new Cursors();
  try {
    await connection.query("begin");
    await connection.query(durableCommits("transaction") + (timeoutMs === undefined ? "" : idleLimit(timeoutMs)));
    await connection.query(await work(connection, cursors));
  } catch (error) {
    // ROLLBACK could wait behind a statement that has timed out, or an open cursor. Closing rolls back too.
    const hasTimedOut = error instanceof AlthingError && error.code === "TIMEOUT";
    isBroken = hasTimedOut || cursors.mayBlock || (await connection.query("rollback").catch(ignore)) === undefined;
    throw error;
  } finally {
    connection.off?.("error", ignore);
    connection.release(isBroken);
  }
}

function checked(table: string): string {
  if (/^[A-Za-z_]\w*(\.[A-Za-z_]\w*)?$/.test(table)) return table;
  throw new AlthingError(
    "REQUEST_INVALID",
    `Cannot use the table ${table}: its name must have only letters, digits and _`,
  );
}
