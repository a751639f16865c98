/**
 * The barrier in MySQL and MariaDB, over the npm package `mysql2` (`mysql2/promise`).
 * Source  MySQL's manual, sections 15.2.7 (INSERT IGNORE), 15.3.3 (statements that cause an implicit commit) and 17.7.5
 *         (deadlocks roll the whole transaction back).
 *
 * mysql-barrier/no-autocommit. After a deadlock the session is outside its transaction. With autocommit, a statement
 *     that was already queued would commit without the barrier's row, and the retry would repeat it. So autocommit is
 *     off, and the barrier commits only if the row that it has inserted still exists.
 */
import { checkKnownOptions } from "../../base/known-options.ts";
import { withoutLeadingComments } from "../../database/mysql-statement.ts";
import { failCall, isCallback, RunningStatements } from "../../database/running-statements.ts";
import { type Barrier, type BarrierRows, barrierId, checkedTable, passBarrier } from "./barrier.ts";

/** The part of a `mysql2/promise` connection that the barrier uses. */
export interface MysqlConnection {
  query(
    statement: string | { readonly sql: string },
    values?: unknown,
  ): Promise<readonly [result: unknown, fields: unknown]>;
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
) engine = InnoDB character set utf8mb4`;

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
      const use = { hasStream: false };
      const release = (): Promise<void> =>
        connection.query("set autocommit = @althing_autocommit").then(
          () => connection.release(),
          () => connection.destroy(),
        );
      try {
        await connection.query("set @althing_autocommit = @@session.autocommit, autocommit = 0");
        await connection.query("start transaction");
        const ids = [run, branch].map((id) => barrierId(id, false)); // even utf8mb4_bin ignores trailing spaces
        const passed = await passBarrier(rowsIn(connection, table, ids), op, () => guarded(connection, use, work));
        await connection.query("commit and no chain no release");
        await release();
        return passed;
      } catch (error) {
        // ROLLBACK would wait behind a stream that is not read to its end. Closing the connection rolls back too.
        if (use.hasStream) closeSocket(connection);
        else await connection.query("rollback and no chain no release").then(release, () => connection.destroy());
        throw error;
      }
    },
  };
}

/** `destroy` alone only half-closes the socket. A server that is sending rows would keep its locks. */
function closeSocket(connection: MysqlConnection): void {
  const { connection: core } = connection as { readonly connection?: { readonly stream?: { destroy(): void } } };
  connection.destroy();
  core?.stream?.destroy();
}

const CONTROL = /^(?:begin(?!\s+not\b)|start\s+transaction|commit|rollback(?!(?:\s+work)?\s+to\b))\b/i;
const SETS_AUTOCOMMIT = /^set\b.*?\bautocommit`?\s*:?=/is;
const IMPLICIT_COMMIT = /^(?:(?:create|drop)(?!\s+(?:or\s+replace\s+)?temporary\b)|alter|rename|truncate|lock)\b/i;
const CONTROL_METHODS: readonly PropertyKey[] = ["beginTransaction", "commit", "rollback", "reset", "changeUser"];

/** Reports an error in the way that the caller of a method with these arguments expects. */
type Fail = (error: Error, args: readonly unknown[]) => unknown;

const failPromise: Fail = (error) => Promise.reject(error);

/**
 * Rejects transaction control and DDL, which would commit the barrier's row before the work is complete. It does not
 * see the statements of a stored procedure, or those after the first one of a script (barrier/never-half).
 */
async function guarded<C extends MysqlConnection>(
  connection: C,
  use: { hasStream: boolean },
  work: (connection: C) => unknown,
): Promise<unknown> {
  let rejection: Error | undefined;
  const reject = (command: string, next = "use a SAVEPOINT"): Error =>
    (rejection ??= new Error(`Cannot run ${command}: a handler already runs in a transaction; ${next}`));
  let hasEnded = false;
  const running = new RunningStatements();
  const errorOf = (statement: string | { readonly sql?: string }): Error | undefined => {
    if (hasEnded) return new Error("Cannot run the statement: its handler has ended; await it");
    const text = withoutLeadingComments(typeof statement === "string" ? statement : (statement.sql ?? ""));
    if (SETS_AUTOCOMMIT.test(text)) return reject("SET autocommit", "this statement could commit it");
    const [control, committing] = [CONTROL, IMPLICIT_COMMIT].map((pattern) => pattern.exec(text)?.[0].toUpperCase());
    if (committing !== undefined) return reject(committing, "this statement would commit it");
    return control === undefined ? undefined : reject(control);
  };
  /** A prepared statement refers to the connection itself, and outlives the handler. */
  const lendPrepare =
    (prepare: (...args: unknown[]) => unknown, fail: Fail) =>
    (...args: Parameters<typeof errorOf>): unknown => {
      const error = errorOf(...args);
      if (error !== undefined) return fail(error, args);
      const lent = (statement: { execute(...values: unknown[]): unknown }): unknown => {
        const execute = (...values: unknown[]): unknown => {
          const late = errorOf("");
          return late === undefined ? running.track(values, (own) => statement.execute(...own)) : fail(late, values);
        };
        return Object.create(statement, { execute: { value: execute } });
      };
      type Prepared = Parameters<typeof lent>[0];
      if (fail === failPromise) return (prepare(...args) as Promise<Prepared>).then(lent);
      const lending = (arg: unknown): unknown =>
        isCallback(arg) ? (cause: Error | null, statement?: Prepared) => arg(cause, statement && lent(statement)) : arg;
      return prepare(...args.map(lending));
    };
  const lend = <T extends object>(target: T, fail: Fail): T => {
    const get = (_: unknown, name: PropertyKey): unknown => {
      if (name === "release") return () => undefined; // the pool would lend the open transaction
      if (CONTROL_METHODS.includes(name)) return (...args: unknown[]) => fail(reject(`${String(name)}()`), args);
      const member: unknown = Reflect.get(target, name);
      // Kysely and Knex use the wrapped connection, which has callbacks. Kysely releases it after each statement.
      if (name === "connection" && typeof member === "object" && member !== null) return lend(member, failCall);
      if (typeof member === "function" && name === "prepare")
        return lendPrepare((...args): unknown => Reflect.apply(member, target, args), fail);
      if (typeof member !== "function" || (name !== "query" && name !== "execute")) return member;
      return (...args: Parameters<typeof errorOf>): unknown => {
        const error = errorOf(...args);
        use.hasStream ||= fail === failCall && !args.some(isCallback);
        return error === undefined
          ? running.track(args, (own) => Reflect.apply(member, target, own))
          : fail(error, args);
      };
    };
    return new Proxy<T>(target, { get });
  };
  try {
    const value = await work(lend(connection, failPromise));
    await running.drain();
    if (rejection !== undefined) throw rejection; // the work has caught it, and may be incomplete
    return value;
  } finally {
    hasEnded = true;
  }
}

/** The part of mysql2's result of a write that the barrier uses. */
interface WriteResult {
  readonly affectedRows: number;
  readonly insertId: unknown;
}

/** Overrides the pool's options. A row in another format would make a duplicate request look like a late one. */
const ROW_OPTIONS = {
  rowsAsArray: false,
  nestTables: false,
  typeCast: (field: { string(): string | null }): string | null => field.string(),
} as const;

function rowsIn(connection: MysqlConnection, table: string, ids: readonly string[]): BarrierRows {
  const one = "gid = ? and branch_id = ? and op = ? and barrier_id = '01'";
  const write = async (text: string, values: readonly unknown[]): Promise<WriteResult> =>
    (await connection.query(text, values))[0] as WriteResult;
  /** mysql-barrier/no-autocommit. After a deadlock, a duplicate request may have inserted a row with the same key. */
  let ownId: unknown;
  return {
    insert: async (op, by, result) => {
      const columns = "(trans_type, gid, branch_id, op, barrier_id, reason, result)";
      const text = `insert ignore into ${table} ${columns} values ('saga', ?, ?, ?, '01', ?, ?)`;
      const { affectedRows, insertId } = await write(text, [...ids, op, by, result]);
      ownId = insertId;
      return affectedRows === 1;
    },
    find: async (op) => {
      const sql = `select reason as \`by\`, result from ${table} where ${one}`;
      const [rows] = await connection.query({ sql, ...ROW_OPTIONS }, [...ids, op]);
      // The columns of the line above
      return (rows as readonly { readonly by: string; readonly result: string | null }[])[0];
    },
    save: async (op, result) => {
      const text = `update ${table} set result = ?, update_time = now() where ${one} and id = ?`;
      const { affectedRows } = await write(text, [result, ...ids, op, ownId]);
      if (affectedRows !== 1) throw new Error("its transaction was rolled back by a deadlock, or ended by the work");
    },
  };
}
