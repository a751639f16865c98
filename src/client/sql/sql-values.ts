/**
 * Converts between JavaScript values and the text format of SQL values.
 *
 * | SQL | JavaScript |
 * |---|---|
 * | boolean | boolean |
 * | smallint, integer, oid, real, double precision | number |
 * | bigint | number, bigint or string, as the option `int8` selects |
 * | numeric, uuid, time, interval, text | string |
 * | date, timestamp, timestamptz | Date; ±infinity is a string |
 * | json, jsonb | the result of JSON.parse |
 * | bytea | Uint8Array |
 * | arrays | arrays |
 */

import { isOpaqueIterable } from "../../base/opaque-iterable.ts";
import { isArrayBuffer, isDate, isPromise } from "../../base/realm.ts";
import type { Int8Type, SqlParameter } from "../../database/sql-api.ts";
import { SqlError } from "../../sql/sql-error.ts";

/** PostgreSQL's type OIDs. */
const BOOL = 16;
const BYTEA = 17;
const INT8 = 20;
const numbers: ReadonlySet<number> = new Set([21, 23, 26, 700, 701]);
const json: ReadonlySet<number> = new Set([114, 3802]);
const dates: ReadonlySet<number> = new Set([1082, 1114, 1184]);

export const int8Types: readonly Int8Type[] = ["number", "bigint", "string"];

export interface ColumnType {
  readonly oid: number;
  /** The OID of the elements, if the type is an array. */
  readonly element?: number | undefined;
}

export function valueOf(text: string | null, { oid, element }: ColumnType, int8: Int8Type): unknown {
  if (text === null) return null;
  // int2vector and oidvector have elements too, but are written as `1 2`. They stay strings, as in `pg`.
  if (element !== undefined && text.endsWith("}")) return arrayOf(text, element, int8);
  if (oid === BOOL) return text === "t";
  if (numbers.has(oid)) return Number(text);
  if (oid === INT8) return int8Of(text, int8);
  if (json.has(oid)) return JSON.parse(text) as unknown;
  if (oid === BYTEA) return byteaOf(text);
  if (dates.has(oid)) return dateOf(text);
  return text;
}

function int8Of(text: string, type: Int8Type): number | bigint | string {
  if (type !== "number") return type === "bigint" ? BigInt(text) : text;
  const value = Number(text);
  if (Number.isSafeInteger(value)) return value;
  throw new SqlError("22003", `bigint value ${text} is out of range for a JavaScript number`, {
    hint: 'Use sql.with({ int8: "bigint" }) or sql.with({ int8: "string" }).',
  });
}

/** Accepts both values of `bytea_output`. */
function byteaOf(text: string): Uint8Array {
  if (text.startsWith("\\x")) return Uint8Array.from(Buffer.from(text.slice(2), "hex"));
  const unescaped = text.replace(/\\(?:\\|([0-7]{3}))/g, (_, octal?: string) =>
    octal === undefined ? "\\" : String.fromCharCode(Number.parseInt(octal, 8)),
  );
  return Uint8Array.from(Buffer.from(unescaped, "latin1"));
}

/** The ISO style. Offsets before the introduction of time zones have seconds. */
const ISO_TIMESTAMP = /^(\d{4,6})(-\d\d-\d\d)(?: ([\d:.]+)(?:([+-])(\d\d)(?::(\d\d))?(?::(\d\d))?)?)?$/;

/**
 * A timestamp without a time zone is read as UTC, as `parameterText` writes it. `Date` receives only ECMAScript's own
 * format, because it guesses at others: it reads the year 0001 as 2001.
 */
function dateOf(text: string): Date | string {
  const [, year, day, time = "00:00:00", sign, hours = 0, minutes = 0, seconds = 0] = ISO_TIMESTAMP.exec(text) ?? [];
  if (year === undefined) return text;
  const offsetMs = (sign === "-" ? -1_000 : 1_000) * (Number(hours) * 3_600 + Number(minutes) * 60 + Number(seconds));
  const date = new Date(Date.parse(`+${year.padStart(6, "0")}${day}T${time}Z`) - offsetMs);
  return Number.isNaN(date.getTime()) ? text : date;
}

/** `{1,NULL,"a b",{…}}`, perhaps with bounds in front: `[0:1]={1,2}`. */
function arrayOf(text: string, element: number, int8: Int8Type): unknown {
  let at = text.indexOf("{");
  const list = (): unknown[] => {
    const items: unknown[] = [];
    at++; // {
    while (text[at] !== "}") {
      if (text[at] === "{") items.push(list());
      else if (text[at] === '"') items.push(valueOf(quoted(), { oid: element }, int8));
      else {
        const from = at;
        while (text[at] !== "," && text[at] !== "}") at++;
        const item = text.slice(from, at);
        items.push(item === "NULL" ? null : valueOf(item, { oid: element }, int8));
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

/** The value in PostgreSQL's text format. The statement determines its type. */
export function parameterText(value: SqlParameter): string | null {
  if (value === null || value === undefined) return null;
  if (typeof value === "string") return value.toWellFormed(); // as UTF-8 on a socket
  checkNotLost(value);
  if (typeof value !== "object") return String(value);
  if (isDate(value)) {
    if (Number.isNaN(value.getTime())) throw new SqlError("22007", "a parameter is an invalid Date");
    return dateText(value, "Z");
  }
  if (isArrayBuffer(value)) return parameterText(new Uint8Array(value));
  if (ArrayBuffer.isView(value))
    return `\\x${(new Uint8Array(value.buffer, value.byteOffset, value.byteLength)).toHex()}`;
  if (Array.isArray(value)) return `{${Array.from(value, (item) => itemText(item as SqlParameter)).join(",")}}`;
  const text = JSON.stringify(value, (_, inner: unknown) => {
    if (typeof inner === "bigint") throw unsupported("a bigint inside JSON", "Convert it with String() or Number().");
    if (isArrayBuffer(inner)) throw unsupported("an ArrayBuffer inside JSON", "Encode it as a string.");
    if (typeof inner === "object") checkNotLost(inner);
    return inner;
  }) as string | undefined; // undefined if `toJSON` returns that
  return text ?? null;
}

/** These would be sent as their source text, or as `{}`. */
function checkNotLost(value: unknown): void {
  if (isPromise(value)) {
    // Other libraries compose statements this way.
    const hint = "Await it first, or build the SQL text for sql.query(text, parameters).";
    throw unsupported("a promise or another statement", hint);
  }
  if (value instanceof Map) throw unsupported("a Map", "Convert it with Object.fromEntries().");
  if (value instanceof Set) throw unsupported("a Set", "Convert it with Array.from().");
  if (isOpaqueIterable(value)) throw unsupported("an iterable that is not an array", "Convert it with Array.from().");
  if (value instanceof RegExp) throw unsupported("a RegExp", "Pass its source.");
  if (value instanceof Blob || (typeof value === "object" && value !== null && Symbol.asyncIterator in value))
    throw unsupported("a Blob or a stream", "Read it into a Uint8Array or a string first.");
  if (typeof value === "function" || typeof value === "symbol") throw unsupported(`a ${typeof value}`, "Pass a value.");
}

const unsupported = (what: string, hint: string): SqlError =>
  new SqlError("0A000", `${what} as a parameter is not supported`, { hint });

/** The UTC fields of `date`, followed by `zone`. PostgreSQL has no year 0, and no sign before a year. */
export function dateText(date: Date, zone: string): string {
  const year = date.getUTCFullYear();
  const digits = String(year > 0 ? year : 1 - year).padStart(4, "0");
  return `${digits}${date.toISOString().slice(-20, -1)}${zone}${year > 0 ? "" : " BC"}`;
}

function itemText(value: SqlParameter): string {
  if (Array.isArray(value)) return parameterText(value) ?? "NULL";
  const text = parameterText(value);
  return text === null ? "NULL" : `"${text.replace(/["\\]/g, "\\$&")}"`;
}
