/**
 * The entries that SQL appends to change logs (`database/changes/`), and subscriptions to tables. Reading an entry
 * needs no catalog: it describes its table as it was when the rows changed.
 */
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { hasLongInteger, parseJsonWith } from "../../formats/text/json-lines.ts";

/** Attaches change logs to the tables of a session's database, with the session's permissions. */
export interface TableSubscriptions {
  /**
   * Every transaction that commits after this call has resolved appends its changes of the table, or of its partitions,
   * to `log`, which must exist. Waits for the transactions that are writing to the table. Idempotent. `table` is SQL:
   * `orders`, `shop."Orders"`. Fails with SqlError: 42P01; 42809 if it is no permanent table; 42501 unless the user has
   * SELECT and TRIGGER on it, and is exempt from its row security. Detaches `log` from any other table. Fails with
   * 42703 if the table lacks `column`.
   */
  subscribe(table: string, log: string, column?: string): Promise<TableName>;
  /**
   * Fails with 42501 unless the user could subscribe to the table of `log` now, and is exempt from the row security of
   * the entries with the tables `written`. False: the log has no table.
   */
  authorize(log: string, written: readonly WrittenTable[]): Promise<boolean>;
  /** Detaches `log` from all tables, and does not drop it. Idempotent. The caller checks permissions. */
  unsubscribe(log: string): Promise<void>;
}

export interface TableName {
  readonly oid: number;
  readonly schema: string;
  readonly name: string;
}

export interface ChangedColumn {
  readonly name: string;
  /** The OID of the type. For a domain, that of its base type. */
  readonly type: number;
  readonly typmod: number;
  /** For an array, the type of its elements. */
  readonly element?: number | undefined;
  /** The schema and the name of a type that is not built in. */
  readonly typeName?: readonly [string, string] | undefined;
  /** Part of the replica identity: by default, of the primary key. */
  readonly isKey?: true | undefined;
  readonly isGenerated?: true | undefined;
}

/** How a publication included the table when the rows changed. */
export interface PublishedAs {
  readonly oid: number;
  readonly publication: string;
  readonly actions: readonly RowChange["type"][];
  /** The positions of the published columns. Absent: all. */
  readonly columns?: readonly number[] | undefined;
  /** The partitioned table under whose name the changes are published. */
  readonly root?: TableName | undefined;
}

/** One value for each column, in PostgreSQL's text format with DateStyle ISO and the time zone UTC. */
export type TextRow = readonly (string | null)[];

/**
 * If the table has only replication slots, `old` has just the key columns, and the others are null.
 * `isUpdate`: it is one half of an update (feed/applicable-order), and is published as updates are.
 */
export type RowChange =
  | { readonly type: "insert"; readonly new: TextRow; readonly isUpdate?: true | undefined }
  | { readonly type: "update"; readonly old: TextRow; readonly new: TextRow }
  | { readonly type: "delete"; readonly old: TextRow; readonly isUpdate?: true | undefined }
  | { readonly type: "truncate"; readonly isCascade?: boolean; readonly restartsIdentity?: boolean };

export interface ChangedTable extends TableName {
  readonly columns: readonly ChangedColumn[];
  /** As `pg_class.relreplident`. */
  readonly identity: "d" | "n" | "f" | "i";
  /** The positions of its columns. Empty: the table has none. */
  readonly primaryKey: readonly number[];
  readonly publications: readonly PublishedAs[];
  /** The table or one of its ancestors had row security when the change was written. */
  readonly hasRowSecurity?: true | undefined;
}

/** The part of an entry that decides who may read it. */
export type WrittenTable = Pick<ChangedTable, "oid" | "name" | "hasRowSecurity">;

/** Consecutive changes of one table or partition by one statement: at most 256, and usually at most 64 kB. */
export interface TableChanges {
  readonly table: ChangedTable;
  readonly changes: readonly RowChange[];
  /** The run of a saga whose step has made them. */
  readonly origin?: string | undefined;
}

export const encodeTableChanges = (entry: TableChanges): Uint8Array => utf8(JSON.stringify(entry));

/** Only nodes write entries. */
export const decodeTableChanges = (entry: Uint8Array): TableChanges => JSON.parse(fromUtf8(entry)) as TableChanges;

const BOOL = 16;
const INT8 = 20;
const numberTypes: ReadonlySet<number> = new Set([INT8, 21, 23, 26, 700, 701]);
const jsonTypes: ReadonlySet<number> = new Set([114, 3802]);

/**
 * Returns a row as a JSON object. Booleans, integers, floats, json and jsonb keep their type. Other values, and numbers
 * that JSON cannot represent exactly, are strings in PostgreSQL's text format.
 */
export function rowAsJson({ columns }: ChangedTable, row: TextRow): Record<string, unknown> {
  return Object.fromEntries(columns.map(({ name, type }, i) => [name, jsonValueOf(row[i] ?? null, type)]));
}

function jsonValueOf(text: string | null, type: number): unknown {
  if (text === null) return null;
  if (type === BOOL) return text === "t";
  if (jsonTypes.has(type)) return hasLongInteger(text) ? parseJsonWith(text, String) : (JSON.parse(text) as unknown);
  const number = numberTypes.has(type) ? Number(text) : Number.NaN;
  return (type === INT8 ? Number.isSafeInteger(number) : Number.isFinite(number)) ? number : text;
}

const BPCHAR = 1042;
const NUMERIC = 1700;

/**
 * Returns one string for keys that are equal but written differently: `1.0` and `1.00`, `-0` and `0`, `citext` in
 * another case, and `char` with other padding. Other types, such as intervals and arrays, are not normalized.
 */
export function orderingKey({ columns }: ChangedTable, row: TextRow): string {
  const values = columns.map(({ type, typeName }, i) => {
    const text = row[i] ?? null;
    if (text === null) return null;
    if (typeName?.[1] === "citext") return text.replaceAll("İ", "i").replaceAll("Σ", "σ").toLowerCase();
    if (type === BPCHAR) return text.trimEnd();
    if (type === NUMERIC && text.includes(".")) return text.replace(/\.0+$|(?<!0)0+$/, "");
    return text === "-0" && numberTypes.has(type) ? "0" : text;
  });
  return JSON.stringify(values);
}
