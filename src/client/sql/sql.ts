/**
 * SQL for the program that a node runs in.
 *
 * ```ts
 * const users = await node.sql<{ id: number; name: string }>`select id, name from users where age > ${18}`;
 * ```
 *
 * What stands in `${…}` is sent as a parameter, never as text of the statement, so it cannot change what the statement does.
 */
import { AlthingError } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import { type IsolationOption, isolationLevelOf } from "../../database/isolation-level.ts";
import { SqlError } from "../../sql/sql-error.ts";
import type { SqlAnswer, SqlService } from "./sql-service.ts";
import { parameterText, type SqlParameter, valueOf } from "./sql-values.ts";

/** An array of rows, with what else the server said. */
export type SqlRows<Row> = readonly Row[] & {
  /** Rows that were returned, or changed by INSERT, UPDATE or DELETE. */
  readonly count: number;
  /** The statement's tag: `UPDATE 5`. */
  readonly command: string;
};

type AnyRow = Readonly<Record<string, unknown>>;

export interface Sql {
  /** One statement. Fails with `SqlError`, whose `sqlState` is PostgreSQL's code. */
  <Row extends object = AnyRow>(
    text: TemplateStringsArray,
    ...parameters: readonly SqlParameter[]
  ): Promise<SqlRows<Row>>;
  /** The same with the text as a value, and `$1`, `$2`, … in it. */
  query<Row extends object = AnyRow>(text: string, parameters?: readonly SqlParameter[]): Promise<SqlRows<Row>>;
  /**
   * Runs `work` in one transaction. Commits when it returns, and rolls back when it throws. After a conflict with another transaction (40001, 40P01) it runs
   * again, so it should do nothing but SQL.
   */
  transaction<T>(work: (sql: Sql) => Promise<T>, options?: SqlTransactionOptions): Promise<T>;
}

export interface SqlTransactionOptions {
  /** Default READ COMMITTED, as in PostgreSQL. */
  readonly isolation?: IsolationOption;
  /** Writes fail with 25006. Default false. */
  readonly readOnly?: boolean;
  /** How often it may run again. Default 10. */
  readonly retries?: number;
}

export function sqlOf(service: SqlService, session?: number): Sql {
  const query = async <Row extends object>(
    text: string,
    parameters: readonly SqlParameter[] = [],
  ): Promise<SqlRows<Row>> => {
    const { columns, rows, tag } = await service.run({ session, text, parameters: parameters.map(parameterText) });
    const objects = rows.map((row) => {
      const object: Record<string, unknown> = {};
      for (const [i, column] of columns.entries()) {
        const value = valueOf(row[i] ?? null, column);
        // An assignment to `__proto__` would replace the row's prototype.
        if (column.name !== "__proto__") object[column.name] = value;
        else
          Object.defineProperty(object, column.name, { value, enumerable: true, writable: true, configurable: true });
      }
      return object as Row; // the caller says what the statement returns
    });
    const count = Number(/ (\d+)$/.exec(tag)?.[1] ?? objects.length);
    return Object.assign(objects, { count, command: tag });
  };
  const tagged = <Row extends object>(
    text: TemplateStringsArray,
    ...parameters: readonly SqlParameter[]
  ): Promise<SqlRows<Row>> => {
    if (typeof text === "string")
      throw new TypeError("Cannot call sql with a text: write sql`…`, or sql.query(text, parameters)");
    return query<Row>(
      text.reduce((all, part, i) => `${all}$${i}${part}`),
      parameters,
    );
  };
  let inner: Promise<unknown> = Promise.resolve();
  const transaction = async <T>(work: (sql: Sql) => Promise<T>, options: SqlTransactionOptions = {}): Promise<T> => {
    if (session !== undefined) {
      const [name] = Object.entries(options).find(([, value]) => value !== undefined) ?? [];
      if (name !== undefined) throw invalid(`an inner transaction is a savepoint, and has no option ${name}`);
      // One after the other: a savepoint takes back everything that came after it.
      const result = inner.then(() => savepoint(service, session, work));
      inner = result.catch(() => undefined);
      return await result;
    }
    const begin = beginStatement(options);
    for (let left = options.retries ?? 10; ; left--) {
      const own = await service.open();
      try {
        return await inTransaction(service, own, work, begin);
      } catch (error) {
        if (left <= 0 || !(error instanceof SqlError) || !["40001", "40P01"].includes(error.sqlState)) throw error;
      } finally {
        await service.close(own);
      }
    }
  };
  return Object.assign(tagged, { query, transaction });
}

const invalid = (why: string): AlthingError =>
  new AlthingError("REQUEST_INVALID", `Cannot run the transaction: ${why}`);

/** Checks the options. Fails with REQUEST_INVALID. */
function beginStatement(options: SqlTransactionOptions): string {
  checkKnownOptions("run the transaction", options, ["isolation", "readOnly", "retries"]);
  const { isolation, readOnly = false, retries = 0 } = options;
  if (typeof readOnly !== "boolean") throw invalid("readOnly must be true or false");
  if (typeof retries !== "number" || !(retries >= 0)) throw invalid("retries must be a number from 0");
  const level = isolation === undefined ? "" : ` ISOLATION LEVEL ${isolationLevelOf(isolation).replace("-", " ")}`;
  return `BEGIN${level}${readOnly ? " READ ONLY" : ""}`;
}

async function inTransaction<T>(
  service: SqlService,
  session: number,
  work: (sql: Sql) => Promise<T>,
  begin: string,
): Promise<T> {
  const run = (text: string): Promise<SqlAnswer> => service.run({ session, text, parameters: [] });
  await run(begin);
  const result = await work(sqlOf(service, session));
  const { tag } = await run("COMMIT");
  if (tag === "COMMIT") return result;
  // PostgreSQL answers COMMIT with ROLLBACK then, which nobody would notice here.
  throw new SqlError("25P02", "the transaction was rolled back, because a statement in it had failed", {
    hint: "To go on after an error, run the statement in an inner transaction.",
  });
}

/** A transaction in a transaction: what it did is undone if it throws, and the outer one may go on. */
async function savepoint<T>(service: SqlService, session: number, work: (sql: Sql) => Promise<T>): Promise<T> {
  const run = (text: string): Promise<unknown> => service.run({ session, text, parameters: [] });
  await run("SAVEPOINT inner_transaction");
  try {
    const result = await work(sqlOf(service, session));
    await run("RELEASE SAVEPOINT inner_transaction");
    return result;
  } catch (error) {
    await run("ROLLBACK TO SAVEPOINT inner_transaction");
    throw error;
  }
}
