/**
 * The stored form of inputs, results and signals: JSON, extended by the types that SQL drivers return.
 *
 *     { at: new Date(0) }      {"at":{"$type":"Date","value":0}}
 *     { $type: "mine" }        {"$type":"Object","value":[["$type","mine"]]}
 *
 * A `Date`, a `bigint`, a `Uint8Array`, a `Buffer` and the numbers that JSON lacks are read back as they were written.
 * A query result and an interval of the npm package `pg` become plain objects with their data. Instances of other
 * classes are rejected, because they would silently lose their methods. The rows of `node.sql` and of postgres.js keep
 * their `count` and `command`. An array may contain undefined, as `Promise.all` of functions without a result does.
 */

import { fromBase64 } from "../base/base64.ts";
import { objectFromEntries } from "../base/object-from-entries.ts";
import { isDate, isPlain } from "../base/realm.ts";
import { DEPTH_MAX, type JsonCompatible, jsonText } from "../database/value-codec.ts";

/** A program's value as a JSON string, or undefined for undefined, which JSON cannot represent. */
export type JsonValue = string | undefined;

const TAG = "$type";
const QUOTED_TAG = JSON.stringify(TAG);
const TAG_TYPES: readonly unknown[] = ["Date", "undefined", "bigint", "number", "bytes", "Buffer", "rows", "Object"];

// oxlint-disable-next-line no-restricted-globals -- only converts values, and never reads the clock
const DateClass = Date;
/** Absent in browsers. */
const BufferClass = Reflect.get(globalThis, "Buffer") as
  | { isBuffer(value: unknown): boolean; from(bytes: Uint8Array): Uint8Array }
  | undefined;

/** Throws TypeError for a value that would not be read back as it was written. */
export function encodePayload(value: unknown): JsonValue {
  if (value === undefined) return undefined;
  return plainText(value) ?? jsonText(tagged(value, DEPTH_MAX) as JsonCompatible); // `jsonText` checks it
}

/** The type is the caller's claim. Throws SyntaxError or TypeError for a string that `encodePayload` did not return. */
export function decodePayload<T = unknown>(text: JsonValue): T {
  if (text === undefined) return undefined as T;
  return (text.includes(QUOTED_TAG) ? converted(JSON.parse(text), revived) : JSON.parse(text)) as T;
}

/**
 * The value as plain JSON data, for readers in other languages: a `Date` is an ISO 8601 string, a `bigint` a decimal
 * string, bytes are base64, and undefined is null. Throws like `decodePayload`.
 */
export function plainPayload(text: JsonValue): unknown {
  if (text === undefined) return null;
  return text.includes(QUOTED_TAG) ? converted(JSON.parse(text), untagged) : JSON.parse(text);
}

/** Whether two payloads are equal, apart from the order of properties. A corrupt one equals no other. */
export function isSamePayload(a: JsonValue, b: JsonValue): boolean {
  if (a === b || a === undefined || b === undefined) return a === b;
  try {
    return isSameData(JSON.parse(a), JSON.parse(b));
  } catch {
    return false;
  }
}

/** Whether parsed JSON contains a value in its stored form. `encodePayload` would store that as a plain object. */
export function containsTagged(json: unknown): boolean {
  if (!isObject(json)) return false;
  const isTagged = TAG_TYPES.includes((json as Properties)[TAG]) && Object.hasOwn(json, "value");
  return isTagged || Object.values(json).some(containsTagged);
}

type Properties = Record<string, unknown>;

function isSameData(a: unknown, b: unknown): boolean {
  if (!isObject(a) || !isObject(b)) return a === b;
  if (Array.isArray(a) || Array.isArray(b))
    return Array.isArray(a) && Array.isArray(b) && a.length === b.length && a.every((it, i) => isSameData(it, b[i]));
  const names = Object.keys(a);
  return (
    names.length === Object.keys(b).length &&
    names.every((name) => Object.hasOwn(b, name) && isSameData((a as Properties)[name], (b as Properties)[name]))
  );
}

/** Replaces the tagged objects of parsed JSON, innermost first. A reviver of `JSON.parse` is several times slower. */
function converted(stored: unknown, convert: (tagged: Properties) => unknown): unknown {
  if (!isObject(stored)) return stored;
  if (Array.isArray(stored)) {
    for (let i = 0; i < stored.length; i++) stored[i] = converted(stored[i], convert);
    return stored;
  }
  const properties = stored as Properties;
  for (const name of Object.keys(properties)) properties[name] = converted(properties[name], convert);
  return Object.hasOwn(properties, TAG) ? convert(properties) : properties;
}

/** The fast path. Undefined: the value needs tags, or cannot be stored. */
function plainText(value: unknown): string | undefined {
  try {
    const text = jsonText(value as JsonCompatible); // `jsonText` checks it
    return text.includes(QUOTED_TAG) || containsRows(value) ? undefined : text;
  } catch {
    return undefined;
  }
}

const isObject = (value: unknown): value is object => typeof value === "object" && value !== null;
const isRows = (array: readonly unknown[]): boolean => "command" in array && "count" in array;
const containsRows = (value: unknown): boolean =>
  Array.isArray(value)
    ? isRows(value) || value.some(containsRows)
    : isObject(value) && Object.values(value).some(containsRows);
const tag = (type: string, value: unknown): object => ({ [TAG]: type, value });

/** Leaves unsupported values in place, so that `jsonText` reports them with their path. */
function tagged(value: unknown, depth: number): unknown {
  if (typeof value === "bigint") return tag("bigint", String(value));
  if (typeof value === "number") return Number.isFinite(value) ? value : tag("number", String(value));
  if (!isObject(value)) return value;
  if (depth === 0) throw new TypeError(`the value is nested more than ${DEPTH_MAX} levels deep, or contains itself`);
  if (Array.isArray(value)) {
    const items = Array.from(value, (item) => (item === undefined ? tag("undefined", null) : tagged(item, depth - 1)));
    if (!isRows(value)) return items;
    const { count, command } = value as { readonly count?: unknown; readonly command?: unknown };
    return tag("rows", { items, count: tagged(count, depth - 1), command });
  }
  if (isDate(value)) return tag("Date", tagged(value.getTime(), depth));
  if (value instanceof Uint8Array)
    return tag(BufferClass?.isBuffer(value) === true ? "Buffer" : "bytes", value.toBase64());
  const data = dataOf(value);
  if (data === undefined) return value;
  const defined = Object.entries(data).filter(([, inner]) => inner !== undefined);
  const properties = defined.map(([name, inner]) => [name, tagged(inner, depth - 1)] as const);
  if (!properties.some(([name]) => name === TAG)) return objectFromEntries(properties);
  return tag(
    "Object",
    properties.sort(([a], [b]) => (a < b ? -1 : 1)),
  );
}

/** Undefined: an instance of an unsupported class. */
function dataOf(value: object): object | undefined {
  if (isPlain(value)) return value;
  const { command, rowCount, oid, rows, fields, toPostgres, toISO } = value as Readonly<Record<string, unknown>>;
  if (typeof toPostgres === "function" && typeof toISO === "function") return value; // an interval
  if (command === undefined || !Array.isArray(rows) || !Array.isArray(fields)) return undefined;
  return { command, rowCount, oid, rows, fields: fields.map((field: object) => ({ ...field })) };
}

function untagged(stored: Properties): unknown {
  const { [TAG]: type, value } = stored;
  if (type === "Date") return new DateClass(Number(value)).toJSON();
  return type === "rows" || type === "Object" ? revived(stored) : value;
}

function revived({ [TAG]: type, value }: Properties): unknown {
  switch (type) {
    case "Date":
      return new DateClass(Number(value));
    case "undefined":
      return undefined;
    case "bigint":
      if (typeof value !== "string") throw new TypeError("a stored bigint is not a string"); // nested, each is slow
      return BigInt(value);
    case "number":
      return Number(value);
    case "bytes":
      return fromBase64(String(value));
    case "Buffer":
      return BufferClass?.from(fromBase64(String(value))) ?? fromBase64(String(value));
    case "rows": {
      // Only these properties: a client can send any payload, and a `length` would create an array of any size.
      const { items, count, command } = value as Readonly<Record<string, unknown>>;
      if (!Array.isArray(items)) throw new TypeError("stored rows have no items");
      return Object.assign(items, { count, command });
    }
    case "Object":
      return objectFromEntries(value as readonly (readonly [string, unknown])[]); // throws for anything else
    default:
      throw new TypeError(`a stored value has the unknown type ${JSON.stringify(type)}`);
  }
}
