/**
 * A step that is a transaction in the user's PostgreSQL database, wherever the journal is stored.
 * Source  Helland 2007 (Life beyond Distributed Transactions): a receiver of duplicate requests records what it has
 *         done, together with the data that it changed.
 *
 * saga-tx/result-row. The transaction that does the work also writes a row with its result. So the row exists if and
 *     only if the work has committed, and a second attempt gets the first result.
 * saga-tx/undo-once. A compensation marks the same row, or creates it. So it undoes only committed work, once, and work
 *     that arrives late does nothing.
 *
 *     process 1     insert row … work … (stalls)                            commit fails: its connection was closed
 *     process 2                          insert waits for process 1 …       no row: it does the work
 */
import { AlthingError } from "../../base/errors.ts";
import type { SqlClient, SqlDatabase, SqlHandle } from "../context.ts";
import type { JsonValue } from "../entry.ts";
import { inTransaction, type Lend } from "./sql-transaction.ts";

/** The PostgreSQL journal also creates this table, and deletes its rows together with their runs. */
export const stepTable = `create table if not exists althing_saga.step (
  run text collate "C", instance text collate "C", path text collate "C", result text,
  is_undone boolean not null default false, at timestamptz not null default now(), primary key (run, instance, path)
)`;

/** An arbitrary number: two processes cannot create one schema at the same time. */
const LOCK = 7_400_014;

export interface SqlStep {
  readonly pool: SqlDatabase;
  readonly run: string;
  /** Rows may outlive their run, and a later run may have the same id. It has another instance. */
  readonly instance: string;
  readonly path: string;
}

type Querier = Pick<SqlClient, "query">;

const ROW = "run = $1 and instance = $2 and path = $3";

/** `work` resolves with the JSON of its result. `Client` is the pool's connection, or the transaction's `sql`. */
export async function doOnce<Client = SqlClient>(
  { pool, run, instance, path }: SqlStep,
  signal: AbortSignal,
  work: (client: Client) => Promise<JsonValue>,
): Promise<JsonValue> {
  const key = [run, instance, path];
  return await inStepTransaction(pool, signal, async (client, lend) => {
    const begun =
      "insert into althing_saga.step (run, instance, path) values ($1, $2, $3) on conflict do nothing returning 1";
    const { rows } = await client.query(begun, key);
    if (rows.length === 0) {
      const { result, isUndone } = await resultOf(client, key);
      if (!isUndone) return result; // saga-tx/result-row
      throw new AlthingError("SESSION_EXPIRED", `Cannot do the step ${path}: another process has undone it`);
    }
    const result = await lend((lent) => work(lent as Client));
    signal.throwIfAborted(); // another attempt waits for this one
    const done = `update althing_saga.step set result = $4 where ${ROW}`;
    await client.query(done, [...key, result ?? null]);
    return result;
  });
}

/** Calls `undo` with the result of the work, if it has happened and is not undone yet. */
export async function undoOnce<Client = SqlClient>(
  { pool, run, instance, path }: SqlStep,
  signal: AbortSignal,
  undo: (client: Client, result: JsonValue) => unknown,
): Promise<void> {
  const key = [run, instance, path];
  await inStepTransaction(pool, signal, async (client, lend) => {
    const begun =
      "insert into althing_saga.step (run, instance, path, is_undone) values ($1, $2, $3, true) on conflict do nothing returning 1";
    const { rows } = await client.query(begun, key);
    if (rows.length > 0) return; // saga-tx/undo-once: it never happened, and never will
    const { result, isUndone } = await resultOf(client, key);
    if (isUndone) return;
    await lend((lent) => undo(lent as Client, result));
    await client.query(`update althing_saga.step set is_undone = true where ${ROW}`, key);
  });
}

async function resultOf(
  client: Querier,
  key: string[],
): Promise<{ readonly result: JsonValue; readonly isUndone: boolean }> {
  // As text, because the application may have replaced the driver's parser of booleans.
  const found = `select result, is_undone::text from althing_saga.step where ${ROW} for update`;
  const { rows } = await client.query(found, key);
  const [row] = rows as readonly { readonly result: string | null; readonly is_undone: string }[]; // our own table
  if (row === undefined) throw new Error("the row of the step was deleted meanwhile");
  return { result: row.result ?? undefined, isUndone: row.is_undone === "true" };
}

/** Pools whose database has the table. */
const prepared = new WeakSet<SqlDatabase>();

async function prepare(pool: SqlDatabase, client: Querier): Promise<void> {
  if (prepared.has(pool)) return;
  try {
    await client.query("select instance from althing_saga.step where false");
  } catch (error) {
    const { code } = error as { readonly code?: unknown };
    if (code !== "42P01" && code !== "3F000") throw error; // no table, no schema
    const steps = [`select pg_advisory_xact_lock(${LOCK})`, "create schema if not exists althing_saga", stepTable];
    await client.query(`begin; ${steps.join("; ")}; commit`);
  }
  prepared.add(pool);
}

async function inStepTransaction<T>(
  pool: SqlDatabase,
  signal: AbortSignal,
  work: (client: Querier, lend: Lend<unknown>) => Promise<T>,
): Promise<T> {
  try {
    if ("connect" in pool) {
      return await inTransaction(pool, work, {
        prepare: (client) => prepare(pool, client),
        signal,
      });
    }
    await prepare(pool, querierOf(pool));
    return await pool.transaction((sql) => work(querierOf(sql), async (use) => await use(sql)), { signal });
  } catch (error) {
    prepared.delete(pool); // the table may be gone
    throw error;
  }
}

/** As in `pg`, a query without values may be a script. */
const querierOf = (sql: SqlHandle): Querier => ({
  query: async (text, values) => ({
    rows: values === undefined ? await sql.exec(text).then(() => []) : await sql.query(text, values as never[]),
  }),
});
