/**
 * The barrier in MySQL and MariaDB, over the npm package `mysql2` (`mysql2/promise`).
 * Source  MySQL's manual, sections 15.2.7 (INSERT IGNORE) and 17.7.5 (deadlocks roll the whole transaction back).
 */
import { checkKnownOptions } from "../../base/known-options.ts";
import { type Barrier, type BarrierRows, barrierId, checkedTable, passBarrier } from "./barrier.ts";

/** The part of a `mysql2/promise` connection that the barrier uses. */
export interface MysqlConnection {
  query(text: string, values?: unknown): Promise<readonly [result: unknown, fields: unknown]>;
  release(): void;
  destroy(): void;
}

export interface MysqlBarrierOptions {
  /** Default `saga_barrier`. It may be dtm's, with one more column: `result mediumtext`. */
  readonly table?: string;
}

export const mysqlBarrierTable = (
  table = "saga_barrier",
): string => `create table if not exists ${checkedTable(table)} (
  id bigint primary key auto_increment,
  trans_type varchar(45) not null default '',
  gid varchar(128) not null default '',
  branch_id varchar(128) not null default '',
  op varchar(45) not null default '',
  barrier_id varchar(45) not null default '',
  reason varchar(45) not null default '',
  result mediumtext,
  create_time datetime not null default current_timestamp,
  update_time datetime not null default current_timestamp,
  unique key (gid, branch_id, op, barrier_id)
) character set utf8mb4`;

/** `mysqlBarrier(createPool(…))`: create its table once with `mysqlBarrierTable()`. */
export function mysqlBarrier<C extends MysqlConnection>(
  pool: { getConnection(): Promise<C> },
  options: MysqlBarrierOptions = {},
): Barrier<C> {
  checkKnownOptions("create a barrier", options, ["table"]);
  const table = checkedTable(options.table ?? "saga_barrier");
  return {
    pass: async ({ run, branch, op }, work) => {
      const connection = await pool.getConnection();
      try {
        await connection.query("start transaction");
        const ids = [run, branch].map((id) => barrierId(id, false)); // even utf8mb4_bin ignores trailing spaces
        const passed = await passBarrier(rowsIn(connection, table, ids), op, () => guarded(connection, work));
        await connection.query("commit");
        connection.release();
        return passed;
      } catch (error) {
        await connection.query("rollback").then(
          () => connection.release(),
          () => connection.destroy(),
        );
        throw error;
      }
    },
  };
}

const CONTROL = /^\s*(?:begin(?!\s+not\b)|start\s+transaction|commit|rollback(?!(?:\s+work)?\s+to\b))\b/i;

/**
 * Rejects transaction control, which would commit the barrier's row before the work is complete, or let the work commit
 * without it. It does not see implicit commits, such as those of DDL.
 */
async function guarded<C extends MysqlConnection>(connection: C, work: (connection: C) => unknown): Promise<unknown> {
  let rejection: Error | undefined;
  const reject = (command: string): Promise<never> => {
    rejection ??= new Error(`Cannot run ${command}: a handler already runs in a transaction; use a SAVEPOINT`);
    return Promise.reject(rejection);
  };
  let hasEnded = false;
  const get = (_: unknown, name: PropertyKey): unknown => {
    if (name === "release") return () => undefined; // the pool would lend the open transaction
    if (name === "beginTransaction" || name === "commit" || name === "rollback") return () => reject(`${name}()`);
    const member: unknown = Reflect.get(connection, name);
    if (typeof member !== "function" || (name !== "query" && name !== "execute")) return member;
    return (statement: string | { readonly sql?: string }, ...rest: readonly unknown[]): unknown => {
      if (hasEnded) return Promise.reject(new Error("Cannot run the statement: its handler has ended; await it"));
      const command = CONTROL.exec(typeof statement === "string" ? statement : (statement.sql ?? ""))?.[0];
      if (command !== undefined) return reject(command.trim().toUpperCase());
      return Reflect.apply(member, connection, [statement, ...rest]);
    };
  };
  try {
    const value = await work(new Proxy<C>(connection, { get }));
    if (rejection !== undefined) throw rejection; // the work has caught it, and may be incomplete
    return value;
  } finally {
    hasEnded = true;
  }
}

function rowsIn(connection: MysqlConnection, table: string, ids: readonly string[]): BarrierRows {
  const one = "gid = ? and branch_id = ? and op = ? and barrier_id = '01'";
  const changed = async (text: string, values: readonly unknown[]): Promise<number> => {
    const [result] = await connection.query(text, values);
    return (result as { readonly affectedRows: number }).affectedRows; // mysql2's result type for a write
  };
  return {
    insert: async (op, by) => {
      const columns = "(trans_type, gid, branch_id, op, barrier_id, reason)";
      const text = `insert ignore into ${table} ${columns} values ('saga', ?, ?, ?, '01', ?)`;
      return (await changed(text, [...ids, op, by])) === 1;
    },
    find: async (op) => {
      const [rows] = await connection.query(`select reason as \`by\`, result from ${table} where ${one}`, [...ids, op]);
      // The columns of the line above
      return (rows as readonly { readonly by: string; readonly result: string | null }[])[0];
    },
    save: async (op, result) => {
      const text = `update ${table} set result = ?, update_time = now() where ${one}`;
      const count = await changed(text, [result, ...ids, op]);
      if (count !== 1) throw new Error("its transaction was rolled back by a deadlock, or ended by the work");
    },
  };
}
