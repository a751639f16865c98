/**
 * The rows of a table as JSON lines, for readers without a session: the tasks of a job.
 *
 * table-lines/one-snapshot. The table definition comes from the same snapshot as its rows. So ALTER, TRUNCATE and DROP
 *     do not affect a reader that has already started.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { type KeyRange, successor } from "../../keyspace/key-range.ts";
import type { Row } from "../../txn/transaction-service.ts";
import { Budget, ESCAPES_PER_CHARACTER, LONG_WORK } from "../budget/budget.ts";
import { toJsonText } from "../functions/to-json.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import { SqlError } from "../sql-error.ts";
import { type ChunkSource, RowLoader } from "../storage/large-values.ts";
import { storageOfKey, tableRange } from "../storage/row-keys.ts";
import type { StoredValues } from "../storage/statement-reads.ts";
import { FORMAT_WORK } from "../values/metered-types.ts";
import { decodeConstant, type StoredColumn } from "../values/row-codec.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { baseTypeOf, type SqlType, type SqlTypes } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { defaultValueSettings } from "../values/value-environment.ts";
import { sizeOf } from "../values/value-size.ts";
import { catalogIn } from "./catalog-store.ts";
import { heirsOf } from "./inheritance.ts";
import { descendantsOf } from "./partitions.ts";
import type { Column, Table } from "./relation.ts";

/** Added to the size of a row, in which values of a fixed size count as 0. */
const SMALL_ROW_BYTES = 4_096;
/** The size of a row is no upper bound on its cost: `0e-16000` counts as 16,000 bytes, and is stored in ten. */
const ESCAPES_MAX = 16 * 1024 * 1024;

export interface TableLines {
  /** The table, and then its partitions. A partitioned table has no rows, but its policies decide the access. */
  readonly ranges: readonly KeyRange[];
  /**
   * Formats a stored row as `row_to_json` does in UTC, except that numeric values and bigints beyond 2^53 are strings,
   * because JavaScript would round them. Returns a promise for a row with large values.
   */
  readonly lineOf: (stored: Uint8Array, key: Uint8Array) => MaybePromise<string>;
}

export interface TablePorts extends Pick<SqlEnvironment, "timeZones" | "random" | "kernels"> {
  /** All scans must read one snapshot. */
  readonly scan: (range: KeyRange) => AsyncIterable<readonly Row[]>;
}

/**
 * `name`: `orders`, `shop.orders` or `database.shop.orders`, unquoted. Undefined: it is a view, which has no stored
 * rows. Fails with NOT_FOUND or REQUEST_INVALID.
 */
export async function tableLines(ports: TablePorts, name: string): Promise<TableLines | undefined> {
  const [own = "", schema = "public", database = "althing", ...more] = name.split(".").reverse();
  const catalog = more.length > 0 ? undefined : await catalogIn(ports.scan, database);
  const table = catalog?.relation(own, [schema]);
  if (catalog === undefined || table === undefined) {
    const reason = `the database ${database} has no table ${schema}.${own}`;
    throw new AlthingError(
      "NOT_FOUND",
      `Cannot read ${name}: ${reason}; write TABLE, SCHEMA.TABLE or DATABASE.SCHEMA.TABLE`,
    );
  }
  if (table.kind === "view") return undefined;
  if (table.kind !== "table")
    throw new AlthingError(
      "REQUEST_INVALID",
      `Cannot read ${name}: it is a ${table.kind}; CREATE TABLE … AS copies it into a table`,
    );
  if (table.materialized?.isPopulated === false)
    throw new AlthingError(
      "REQUEST_INVALID",
      `Cannot read ${name}: the materialized view has not been populated; run REFRESH MATERIALIZED VIEW`,
    );
  const { types } = catalog;
  const tables = [table, ...descendantsOf(catalog, table), ...heirsOf(catalog, table)];
  const source = storedRowSource(ports, types);
  const formatters = new Map<number, Formatter>();
  const formatterOf = (storage: number): Formatter => {
    const stored = tables.find(({ rows }) => rows.storage === storage) ?? table;
    const formatter = newFormatter(columnsOf(table, stored, types), source);
    formatters.set(storage, formatter);
    return formatter;
  };
  return {
    ranges: tables.map(({ rows }) => tableRange(rows.storage)),
    lineOf: (stored, key) => (formatters.get(storageOfKey(key)) ?? formatterOf(storageOfKey(key)))(stored),
  };
}

type RowSource = ChunkSource & { readonly environment: SqlEnvironment };

/** For decoding and formatting stored rows, in UTC. */
export function storedRowSource({ scan, timeZones, random, kernels }: TablePorts, types: SqlTypes): RowSource {
  const environment: SqlEnvironment = {
    ...{ timeZones, random, kernels },
    types,
    budget: new Budget(),
    settings: defaultValueSettings,
    names: { textOf: () => undefined, oidOf: () => undefined },
    // The text of a value does not depend on the time.
    transactionTimestamp: 0n,
    statementTimestamp: 0n,
    clock: () => 0n,
  };
  /** The keys of chunks are consecutive. */
  const get = async (keys: readonly Uint8Array[]): Promise<StoredValues> => {
    const chunks: Uint8Array[] = [];
    const range = { from: keys[0] ?? EMPTY_BYTES, to: successor(keys.at(-1) ?? EMPTY_BYTES) };
    for await (const page of scan(range)) chunks.push(...page.map(([, chunk]) => chunk));
    return chunks;
  };
  return { reads: { get }, environment };
}

/** Call before a row is formatted, for the bounds of its ranges and the fields of its records. */
export function allowEscapesOf(values: readonly SqlValue[], { budget }: SqlEnvironment): void {
  const bytes = values.reduce<number>((sum, value) => sum + sizeOf(value), SMALL_ROW_BYTES);
  budget.allowEscapes(Math.min(ESCAPES_MAX, ESCAPES_PER_CHARACTER * bytes));
}

export function storedColumnOf(column: Column, types: SqlTypes): StoredColumn {
  const type = types.byOid(column.type) as SqlType; // a type cannot be dropped before its columns
  const missing = column.missing === undefined ? null : decodeConstant(column.missing, type, types);
  return { id: column.number, type, missing };
}

type Formatter = (stored: Uint8Array) => MaybePromise<string>;

interface LineColumn extends StoredColumn {
  readonly prefix: string;
  /** Its position in the line. */
  readonly position: number;
}

/** A partition may have the columns of its parent in another order. */
function columnsOf(named: Table, stored: Table, types: SqlTypes): readonly LineColumn[] {
  return stored.columns.map((column) => {
    const position = named.columns.findIndex(({ name }) => name === column.name);
    return { ...storedColumnOf(column, types), prefix: `${JSON.stringify(column.name)}:`, position };
  });
}

function newFormatter(columns: readonly LineColumn[], source: RowSource): Formatter {
  const { environment } = source;
  const loader = new RowLoader(columns, environment.types);
  const format = (values: readonly SqlValue[]): string => {
    allowEscapesOf(values, environment);
    const members = new Array<string>(columns.length);
    for (const [i, { prefix, type, position }] of columns.entries())
      members[position] = prefix + exact(toJsonText(values[i] ?? null, type, environment), type);
    return `{${members.join(",").replaceAll(/[\n\r]/g, " ")}}`; // a json value keeps its original line breaks
  };
  return (stored) => andThen(loader.values(stored, source), format);
}

/** Fails with 42701. A reader of JSON keeps only one of two members with the same name. */
export function checkMemberNames(names: readonly string[]): void {
  const repeated = names.find((name, i) => names.indexOf(name) < i);
  if (repeated !== undefined)
    throw new SqlError("42701", `the query has two columns named "${repeated}"`, { hint: "Rename one with AS." });
}

/** Formats rows as `TableLines.lineOf` does. With `isExact` false, all numbers are JSON numbers. */
export function jsonLineOf(
  columns: readonly { readonly name: string; readonly type: SqlType }[],
  environment: SqlEnvironment,
  isExact = true,
): (row: readonly SqlValue[]) => string {
  const prefixes = columns.map(({ name }) => `${JSON.stringify(name)}:`);
  return (row) => {
    const format = (): string => {
      const members = columns.map(({ type }, i) => {
        const json = toJsonText(row[i] ?? null, type, environment);
        return `${prefixes[i]}${isExact ? exact(json, type) : json}`;
      });
      return `{${members.join(",").replaceAll(/[\n\r]/g, " ")}}`;
    };
    const { budget } = environment;
    const bytes = row.reduce<number>((sum, value) => sum + sizeOf(value), 0);
    const line = bytes * FORMAT_WORK < LONG_WORK ? format() : budget.watched(bytes, format, bytes * FORMAT_WORK);
    budget.created(line.length, 10 * line.length);
    return line;
  };
}

function exact(json: string, type: SqlType): string {
  const { name, element } = baseTypeOf(type);
  if (element !== undefined) return exact(json, element);
  if (name !== "numeric" && name !== "int8") return json;
  return json.replaceAll(/-?\d[\d.]*/g, (digits) =>
    name === "int8" && Number.isSafeInteger(Number(digits)) ? digits : `"${digits}"`,
  );
}
