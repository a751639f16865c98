/**
 * The functions by which PostgreSQL defines its system views, and which tools also call directly. Here the view comes
 * first, and the function reads it.
 */
import type { SqlValue } from "../values/sql-value.ts";
import {
  type SystemCall,
  type SystemFunction,
  type SystemPart,
  type SystemRow,
  systemFunction,
  tableFunction,
  type Value,
} from "./system-part.ts";
import { cellValue, typeOfColumn } from "./system-table.ts";

/** The cast is safe: these views have no computed cells. */
const valueIn = (row: SystemRow, column: string, type: string): SqlValue =>
  cellValue(row[column] as Value, typeOfColumn(type));

/** `columns`: as for `tableFunction`. */
function rowsOfView(name: string, view: string, columns: string): SystemFunction {
  const fields = columns.split(", ").map((column) => column.split(" "));
  return tableFunction(`${name}()`, columns, async (call) =>
    (await call.all(view)).map((row) => fields.map(([field = "", type = ""]) => valueIn(row, field, type))),
  );
}

/** By the name of the function without its prefix. An object that the view lacks has 0, or no time. */
type Columns = Readonly<Record<string, string>>;

const TABLE_COLUMNS: Columns = {
  tuples_inserted: "n_tup_ins",
  tuples_updated: "n_tup_upd",
  tuples_deleted: "n_tup_del",
  tuples_hot_updated: "n_tup_hot_upd",
  live_tuples: "n_live_tup",
  dead_tuples: "n_dead_tup",
  mod_since_analyze: "n_mod_since_analyze",
  ins_since_vacuum: "n_ins_since_vacuum",
  ...Object.fromEntries(
    ["vacuum", "autovacuum", "analyze", "autoanalyze"].flatMap((job) => [
      [`${job}_count`, `${job}_count`],
      [`last_${job}_time`, `last_${job}`],
    ]),
  ),
};

const DATABASE_COLUMNS: Columns = {
  numbackends: "numbackends",
  xact_commit: "xact_commit",
  xact_rollback: "xact_rollback",
  sessions: "sessions",
  sessions_killed: "sessions_killed",
  conflict_all: "conflicts",
};

/** A view, its column with the OID, and the column with the result. */
type Source = readonly [view: string, key: string, column: string];

function statistic(name: string, ...sources: readonly Source[]): SystemFunction {
  const type = name.endsWith("_time") ? "timestamptz" : name.endsWith("numbackends") ? "int4" : "int8";
  const read = async (call: SystemCall, oid: number): Promise<SqlValue> => {
    for (const [view, key, column] of sources) {
      const [row] = await call.lookUp(view, key, oid);
      if (row !== undefined) return valueIn(row, column, type);
    }
    return type === "timestamptz" ? null : cellValue(0, typeOfColumn(type));
  };
  return systemFunction(`pg_stat_get_${name}(oid) ${type}`, read);
}

const ofTable = (column: string): Source => ["pg_stat_all_tables", "relid", column];
const ofIndex = (column: string): Source => ["pg_stat_all_indexes", "indexrelid", column];

export const viewFunctionPart: SystemPart = {
  functions: [
    rowsOfView("pg_available_extensions", "pg_available_extensions", "name name, default_version text, comment text"),
    rowsOfView(
      "pg_available_extension_versions",
      "pg_available_extension_versions",
      "name name, version text, superuser bool, trusted bool, relocatable bool, schema name, requires name[], comment text",
    ),
    ...Object.entries(TABLE_COLUMNS).map(([name, column]) => statistic(name, ofTable(column))),
    statistic("numscans", ofTable("seq_scan"), ofIndex("idx_scan")),
    statistic("tuples_returned", ofTable("seq_tup_read"), ofIndex("idx_tup_read")),
    statistic("tuples_fetched", ofIndex("idx_tup_fetch")),
    statistic("blocks_hit", ["pg_statio_all_tables", "relid", "heap_blks_hit"]),
    statistic("blocks_fetched", ["pg_statio_all_tables", "relid", "heap_blks_read"]),
    ...Object.entries(DATABASE_COLUMNS).map(([name, column]) =>
      statistic(`db_${name}`, ["pg_stat_database", "datid", column]),
    ),
  ],
};
