/**
 * Values of SQL as values of JavaScript, and back. Between threads they are text.
 *
 * | SQL | JavaScript |
 * |---|---|
 * | boolean | boolean |
 * | smallint, integer, oid, real, double precision | number |
 * | bigint | number, and bigint beyond 2^53 |
 * | numeric, uuid, time, interval, text | string |
 * | date, timestamp, timestamptz | Date; ±infinity is a string |
 * | json, jsonb | what JSON.parse gives |
 * | bytea | Uint8Array |
 * | arrays | arrays |
 */
import { hexOf } from "../../base/bytes.ts";
import { SqlError } from "../../sql/sql-error.ts";

/** The numbers of PostgreSQL's types. */
const BOOL = 16;
const BYTEA = 17;
const INT8 = 20;
const numbers: ReadonlySet<number> = new Set([21, 23, 26, 700, 701]);
const json: ReadonlySet<number> = new Set([114, 3802]);
const dates: ReadonlySet<number> = new Set([1082, 1114, 1184]);

/** How a column's text is read. */
export interface ColumnType {
  readonly oid: number;
  /** Of the items of an array. */
  readonly element?: number;
}

export function valueOf(text: string | null, { oid, element }: ColumnType): unknown {
  if (text === null) return null;
  if (element !== undefined) return arrayOf(text, element);
  if (oid === BOOL) return text === "t";
  if (numbers.has(oid)) return Number(text);
  if (oid === INT8) {
    const value = Number(text);
    return Number.isSafeInteger(value) ? value : BigInt(text);
  }
  if (json.has(oid)) return JSON.parse(text) as unknown;
  if (oid === BYTEA) return Uint8Array.from(Buffer.from(text.slice(2), "hex"));
  if (dates.has(oid)) return dateOf(text, oid);
  return text;
}

/** Timestamps without a zone are taken as UTC, which is what they were written as. */
function dateOf(text: string, oid: number): Date | string {
  if (text.endsWith("infinity") || text.endsWith(" BC")) return text;
  const TIMESTAMPTZ = 1184;
  const date = new Date(
    oid === TIMESTAMPTZ
      ? text.replace(/([+-]\d\d)$/, "$1:00")
      : `${text.replace(" ", "T")}${text.includes(" ") ? "Z" : ""}`,
  );
  return Number.isNaN(date.getTime()) ? text : date;
}

/** `{1,NULL,"a b",{…}}`, perhaps with bounds in front: `[0:1]={1,2}`. */
function arrayOf(text: string, element: number): unknown {
  let at = text.indexOf("{");
  const list = (): unknown[] => {
    const items: unknown[] = [];
    at++; // {
    while (text[at] !== "}") {
      if (text[at] === "{") items.push(list());
      else if (text[at] === '"') items.push(valueOf(quoted(), { oid: element }));
      else {
        const from = at;
        while (text[at] !== "," && text[at] !== "}") at++;
        const item = text.slice(from, at);
        items.push(item === "NULL" ? null : valueOf(item, { oid: element }));
      }
      if (text[at] === ",") at++;
    }
    at++; // }
    return items;
  };
  const quoted = (): string => {
    let value = "";
    for (at++; text[at] !== '"'; at++) {
      if (text[at] === "\\") at++;
      value += text[at] ?? "";
    }
    at++;
    return value;
  };
  return list();
}

/** What a program may pass as a parameter. Objects become JSON. */
export type SqlParameter =
  | null
  | undefined
  | boolean
  | number
  | bigint
  | string
  | Date
  | Uint8Array
  | readonly unknown[]
  | object;

/** As PostgreSQL reads it. The statement decides which type it is. */
export function parameterText(value: SqlParameter): string | null {
  if (value === null || value === undefined) return null;
  if (typeof value === "string") return value;
  if (typeof value !== "object") return String(value);
  if (value instanceof Promise) {
    // Other libraries join statements so. As JSON it would be `{}`.
    throw new SqlError("0A000", "a promise or another statement as a parameter is not supported", {
      hint: "Await it first, or put the text together for sql.query(text, parameters).",
    });
  }
  if (value instanceof Date) return value.toISOString();
  if (value instanceof Uint8Array) return `\\x${hexOf(value)}`;
  if (Array.isArray(value)) return `{${value.map((item) => itemText(item as SqlParameter)).join(",")}}`;
  return JSON.stringify(value);
}

function itemText(value: SqlParameter): string {
  if (Array.isArray(value)) return parameterText(value) ?? "NULL";
  const text = parameterText(value);
  return text === null ? "NULL" : `"${text.replace(/["\\]/g, "\\$&")}"`;
}
