/** The paths that name SQL data: `table:[[DATABASE.]SCHEMA.]NAME`, and `query:[DATABASE:]SELECT …`. */
import { AlthingError } from "../base/errors.ts";
import { TABLE } from "./job-storage.ts";

export const QUERY = "query:";
/** This byte follows the rows of a query, and precedes `QUERY_SUCCEEDED` or an error. JSON does not contain it. */
export const ROWS_END = 0;
export const QUERY_SUCCEEDED = "done";

const DATABASE = "althing";

export const isSqlPath = (path: string): boolean => path.startsWith(TABLE) || path.startsWith(QUERY);

export interface TableName {
  readonly database: string;
  readonly schema: string;
  readonly table: string;
}

/** Fails with REQUEST_INVALID. */
export function tableNameOf(path: string): TableName {
  const [table = "", schema = "public", database = DATABASE, ...more] = path.slice(TABLE.length).split(".").reverse();
  if (path.startsWith(TABLE) && more.length === 0 && ![table, schema, database].includes(""))
    return { database, schema, table };
  const forms = "write table:TABLE, table:SCHEMA.TABLE or table:DATABASE.SCHEMA.TABLE";
  throw new AlthingError("REQUEST_INVALID", `Cannot use ${path.slice(0, 256)}: ${forms}`);
}

/** The query that reads a path. `action` completes "Cannot …". Fails with REQUEST_INVALID. */
export function queryOf(path: string): { readonly database: string; readonly sql: string; readonly action: string } {
  const action = `read ${path.length > 100 ? `${path.slice(0, 100)}…` : path}`;
  if (path.startsWith(QUERY)) {
    const [prefix = "", database = DATABASE] = /^query:(?:([\p{L}\p{N}_-]+):(?!:))?/u.exec(path) ?? [];
    return { database, sql: path.slice(prefix.length), action };
  }
  const { database, schema, table } = tableNameOf(path);
  const name = [schema, table].map((part) => `"${part.replaceAll('"', '""')}"`).join(".");
  return { database, sql: `SELECT * FROM ${name}`, action };
}
