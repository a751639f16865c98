/**
 * `pg_table_size` and related functions. A size is the bytes of the keys and values that the statement sees, counted
 * once rather than per replica. Measuring takes as long as `count(*)`.
 */
import type { Catalog } from "../catalog/catalog.ts";
import type { Oid, StoredIndex, Table } from "../catalog/relation.ts";
import { SIZE_PROGRAM, sizeOfPage, TABLE_SIZE_PROGRAM } from "../query/programs/size-program.ts";
import { SqlError } from "../sql-error.ts";
import { tableRange } from "../storage/row-keys.ts";
import { numberIn } from "./row-values.ts";
import { type SystemCall, type SystemPart, systemFunction } from "./system-part.ts";

/** By storage id. psql's `\dt+` and monitoring queries ask several times for one table. */
const measured = new WeakMap<SystemCall, Map<number, number>>();

async function storageBytes(call: SystemCall, { storage }: StoredIndex, isTable: boolean): Promise<number> {
  let sizes = measured.get(call);
  if (sizes === undefined) measured.set(call, (sizes = new Map<number, number>()));
  let sum = sizes.get(storage);
  if (sum !== undefined) return sum;
  sum = 0;
  const { checked, check, pause } = call.execution;
  const options = { program: () => (isTable ? TABLE_SIZE_PROGRAM : SIZE_PROGRAM) };
  for await (const page of checked.scan(tableRange(storage), options)) {
    sum += sizeOfPage(page, isTable);
    check?.();
    await pause?.();
  }
  sizes.set(storage, sum);
  return sum;
}

/** A primary key that stores the rows has no size of its own. */
async function indexBytes(call: SystemCall, table: Table, only?: Oid): Promise<number> {
  let sum = 0;
  for (const index of table.indexes) {
    if (index.storage !== table.rows.storage && (only === undefined || only === index.oid))
      sum += await storageBytes(call, index, false);
  }
  return sum;
}

/** Null if there is no such relation. */
async function sizeOf(call: SystemCall, oid: Oid, part: "own" | "indexes" | "total"): Promise<bigint | null> {
  const { catalog } = call;
  const table = catalog.tableOf(oid);
  if (table !== undefined) {
    const rows = part === "indexes" ? 0 : await storageBytes(call, table.rows, true);
    return BigInt(rows + (part === "own" ? 0 : await indexBytes(call, table)));
  }
  const indexed = catalog.tableOf(numberIn(call.first("pg_index", "indexrelid", oid), "indrelid"));
  if (indexed !== undefined && part !== "indexes") return BigInt(await indexBytes(call, indexed, oid));
  return call.first("pg_class", "oid", oid) === undefined ? null : 0n;
}

async function databaseSize(call: SystemCall, key: string | Oid): Promise<bigint | null> {
  const { services, database, permissions } = call.execution.owner;
  const found = (await services.store.databases()).find(({ oid, name }) => oid === key || name === key);
  if (found === undefined && typeof key === "number") return null;
  if (found === undefined) throw new SqlError("3D000", `database "${key}" does not exist`);
  if (permissions?.allows("read", found.name) === false) return null;
  const catalog: Catalog = found.oid === database.oid ? call.catalog : await services.store.current(found.oid);
  let sum = 0;
  for (const table of catalog.tables())
    sum += (await storageBytes(call, table.rows, true)) + (await indexBytes(call, table));
  return BigInt(sum);
}

function forkSize(call: SystemCall, oid: Oid, fork: string): Promise<bigint | null> | bigint {
  if (fork === "main") return sizeOf(call, oid, "own");
  if (fork === "fsm" || fork === "vm" || fork === "init") return 0n;
  throw new SqlError("22023", "invalid fork name", { hint: 'Valid fork names are "main", "fsm", "vm", and "init".' });
}

export const sizePart: SystemPart = {
  functions: [
    systemFunction("pg_relation_size(regclass) int8", (call, oid: Oid) => sizeOf(call, oid, "own")),
    systemFunction("pg_relation_size(regclass, text) int8", forkSize),
    systemFunction("pg_table_size(regclass) int8", (call, oid: Oid) => sizeOf(call, oid, "own")),
    systemFunction("pg_indexes_size(regclass) int8", (call, oid: Oid) => sizeOf(call, oid, "indexes")),
    systemFunction("pg_total_relation_size(regclass) int8", (call, oid: Oid) => sizeOf(call, oid, "total")),
    systemFunction("pg_database_size(name) int8", databaseSize),
    systemFunction("pg_database_size(oid) int8", databaseSize),
    // Rows are not stored in tablespaces.
    systemFunction("pg_tablespace_size(name) int8", () => 0n),
    systemFunction("pg_tablespace_size(oid) int8", () => 0n),
  ],
};
