/**
 * The barrier in PostgreSQL, over the npm package `pg`.
 * Source  PostgreSQL's documentation of INSERT: ON CONFLICT DO NOTHING waits for a concurrent writer of the same key.
 */
import { checkKnownOptions } from "../../base/known-options.ts";
import type { ClientOf, SqlClient, SqlPool } from "../context.ts";
import { inTransaction } from "../run/sql-transaction.ts";
import { type Barrier, type BarrierRows, barrierId, checkedTable, passBarrier } from "./barrier.ts";

export interface PgBarrierOptions {
  /** Default `saga_barrier`. It may be dtm's, with one more column: `result text`. */
  readonly table?: string;
}

export const pgBarrierTable = (table = "saga_barrier"): string => `create table if not exists ${checkedTable(table)} (
  id bigserial primary key,
  trans_type varchar(45) not null default '',
  gid varchar(128) not null default '',
  branch_id varchar(128) not null default '',
  op varchar(45) not null default '',
  barrier_id varchar(45) not null default '',
  reason varchar(45) not null default '',
  result text,
  create_time timestamptz not null default now(),
  update_time timestamptz not null default now(),
  unique (gid, branch_id, op, barrier_id)
)`;

/** `pgBarrier(new Pool())`: create its table once with `pgBarrierTable()`. */
export function pgBarrier<P extends SqlPool>(pool: P, options: PgBarrierOptions = {}): Barrier<ClientOf<P>> {
  checkKnownOptions("create a barrier", options, ["table"]);
  const table = checkedTable(options.table ?? "saga_barrier");
  return {
    pass: async ({ run, branch, op }, work) => {
      const ids = [run, branch].map((id) => barrierId(id, true));
      return await inTransaction(pool, (client, lend) =>
        passBarrier(rowsIn(client, table, ids), op, () => lend((lent) => work(lent as ClientOf<P>))),
      );
    },
  };
}

function rowsIn(connection: SqlClient, table: string, ids: readonly string[]): BarrierRows {
  const one = "gid = $1 and branch_id = $2 and op = $3 and barrier_id = '01'";
  return {
    insert: async (op, by, result) => {
      const values = "('saga', $1, $2, $3, '01', $4, $5)";
      const columns = "(trans_type, gid, branch_id, op, barrier_id, reason, result)";
      const text = `insert into ${table} ${columns} values ${values} on conflict do nothing returning 1`;
      return (await connection.query(text, [...ids, op, by, result])).rows.length === 1;
    },
    find: async (op) => {
      const { rows } = await connection.query(`select reason as by, result from ${table} where ${one}`, [...ids, op]);
      // The columns of the line above
      return rows[0] as { readonly by: string; readonly result: string | null } | undefined;
    },
    save: async (op, result) => {
      const text = `update ${table} set result = $4, update_time = now() where ${one} returning 1`;
      const { rows } = await connection.query(text, [...ids, op, result]);
      if (rows.length !== 1) throw new Error("its transaction was ended by the work");
    },
  };
}
