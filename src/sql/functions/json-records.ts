/**
 * Builds rows from JSON objects: `json_populate_record`, `json_to_recordset` and related functions.
 * Source  PostgreSQL 15, populate_record_field() in src/backend/utils/adt/jsonfuncs.c; table 9.47 of its documentation.
 *
 * A member sets the field of the same name. null becomes NULL for every type. An array fills an array, and an object a
 * composite value. Anything else is parsed from its text, like a literal.
 *
 * For files, `file` adds what `to_json` writes but PostgreSQL does not read: hstore, and arrays of array domains.
 */

import { SqlError } from "../sql-error.ts";
import { checkDimensions } from "../values/array-text.ts";
import { jsonbText } from "../values/jsonb-text.ts";
import { type CompositeField, type CompositeType, isComposite } from "../values/record-type.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { builtinNameOf, type SqlType } from "../values/sql-type.ts";
import { type Jsonb, SqlArray, SqlRecord, type SqlValue } from "../values/sql-value.ts";
import { type FunctionDefinition, generic, laxStable, setOf } from "./define-function.ts";
import { jsonSlices, kindOfJson, unquoteJson } from "./json-slices.ts";

type Fields = readonly CompositeField[];

/** Given if the JSON comes from a file. */
export interface JsonFile {
  /** Changes a text before the input function of a type parses it, at any depth. */
  readonly inputText?: (text: string, type: SqlType) => string;
}

const textOf = (json: string | Jsonb): string => (typeof json === "string" ? json : jsonbText(json.root));

/** Fields without a matching member take their values from `base`. */
export function recordOfJson(
  json: string | Jsonb,
  fields: Fields,
  environment: SqlEnvironment,
  base: SqlValue = null,
  file?: JsonFile,
): SqlRecord {
  const text = textOf(json);
  const kind = kindOfJson(text);
  if (kind !== "object")
    throw new SqlError("22023", `cannot call populate_composite on ${kind === "array" ? "an array" : "a scalar"}`);
  const members = new Map(Array.from(jsonSlices(text), (slice) => [slice.key, slice.text]));
  const values = fields.map((field, i) => {
    const member = members.get(field.name);
    const before = base instanceof SqlRecord ? (base.fields[i] ?? null) : null;
    return member === undefined ? before : valueOfJson(member, field, environment, before, file);
  });
  const oids = fields.map(({ type }) => type.oid);
  const names = fields.map(({ name }) => name);
  return new SqlRecord(values, oids, names);
}

/** One row for each object of an array. `name` is the function name, for errors. */
export function* recordsOfJson(
  name: string,
  json: string | Jsonb,
  fields: Fields,
  environment: SqlEnvironment,
  base: SqlValue = null,
): Iterable<SqlRecord> {
  const text = textOf(json);
  const kind = kindOfJson(text);
  if (kind !== "array") {
    const what = typeof json !== "string" ? "a non-array" : kind === "object" ? "an object" : "a scalar";
    throw new SqlError("22023", `cannot call ${name} on ${what}`);
  }
  for (const item of jsonSlices(text)) {
    if (kindOfJson(item.text) !== "object")
      throw new SqlError("22023", `argument of ${name} must be an array of objects`);
    yield recordOfJson(item.text, fields, environment, base);
  }
}

export function valueOfJson(
  text: string,
  field: CompositeField,
  environment: SqlEnvironment,
  base: SqlValue,
  file: JsonFile | undefined,
): SqlValue {
  const { type, typmod } = field;
  if (type.base !== undefined)
    return valueOfJson(text, { ...field, type: type.base, typmod: type.baseTypmod ?? -1 }, environment, base, file);
  const plain = unquoteJson(text);
  if (plain === null) return null;
  const kind = kindOfJson(text);
  if (kind !== "string") {
    if (type.element !== undefined) return arrayOfJson(text, { ...field, type: type.element }, environment, file);
    if (isComposite(type)) return recordOfJson(text, type.fields, environment, base, file);
  }
  if (file !== undefined && kind === "object" && type.name === "hstore" && type.kind === "base")
    return type.parse(hstoreText(text), -1, environment);
  const name = builtinNameOf(type);
  const isJson = name === "json" || name === "jsonb";
  const input = isJson ? text : (file?.inputText?.(plain, type) ?? plain);
  const value = type.parse(input, name === "interval" ? typmod : -1, environment);
  return typmod < 0 ? value : type.coerce(value, typmod, false);
}

function hstoreText(object: string): string {
  const quoted = (text: string | null): string => (text === null ? "NULL" : `"${text.replaceAll(/["\\]/g, "\\$&")}"`);
  const members = new Map(Array.from(jsonSlices(object), ({ key = "", text }) => [key, unquoteJson(text)]));
  return Array.from(members, ([key, value]) => `${quoted(key)}=>${quoted(value)}`).join(",");
}

/** The first element of each level determines whether there is another dimension. */
function arrayOfJson(text: string, item: CompositeField, environment: SqlEnvironment, file?: JsonFile): SqlArray {
  const hasArrayItems = file !== undefined && item.type.base?.element !== undefined;
  const lengths: number[] = [];
  let level = [text];
  do {
    if (level.some((inner) => kindOfJson(inner) !== "array"))
      throw new SqlError("22P02", "expected JSON array", { hint: `See the value of key "${item.name}".` });
    const lists = level.map((inner) => Array.from(jsonSlices(inner), (slice) => slice.text));
    const length = lists[0]?.length ?? 0;
    if (lists.some((list) => list.length !== length)) {
      throw new SqlError("22P02", "malformed JSON array", {
        detail: "Multidimensional arrays must have sub-arrays with matching dimensions.",
      });
    }
    checkDimensions(lengths.push(length));
    level = lists.flat();
  } while (!hasArrayItems && kindOfJson(level[0] ?? "null") === "array");
  const items = level.map((inner) => valueOfJson(inner, item, environment, null, file));
  // JSON does not tell whether a further dimension belongs to the array or to its items.
  if (hasArrayItems && items.some((inner) => inner instanceof SqlArray && inner.lengths.length > 1))
    throw new SqlError("0A000", "an array of arrays with several dimensions cannot be read from JSON", {
      hint: "Give the value as a string, in the text format of arrays.",
    });
  return new SqlArray(items, items.length === 0 ? [] : lengths);
}

function fieldsOf(name: string, type: SqlType): Fields {
  if (type.base !== undefined) return fieldsOf(name, type.base);
  const { fields } = type as Partial<CompositeType>; // also those of a record that the binder knows
  if (fields !== undefined) return fields;
  if (builtinNameOf(type) === "record")
    throw new SqlError("0A000", `could not determine row type for result of ${name}`);
  throw new SqlError("42804", `first argument of ${name} must be a row type`);
}

/** PostgreSQL still accepts this argument, but ignores it. */
const unused = { json: ", use_json_as_text bool=", jsonb: "" };

export const jsonRecordFunctions: readonly FunctionDefinition[] = (["json", "jsonb"] as const).flatMap((type) => [
  generic(
    `${type}_populate_record(anyelement, ${type}${unused[type]}) anyelement`,
    ({ resultType }) =>
      (environment, base: SqlValue, json: string | Jsonb | null) => {
        const fields = fieldsOf(`${type}_populate_record`, resultType);
        return json === null ? base : recordOfJson(json, fields, environment, base);
      },
    laxStable,
  ),
  setOf(
    `${type}_populate_recordset(anyelement, ${type}${unused[type]}) anyelement`,
    ({ resultType }) =>
      (environment, base: SqlValue, json: string | Jsonb | null) => {
        const name = `${type}_populate_recordset`;
        const fields = fieldsOf(name, resultType);
        return json === null ? [] : recordsOfJson(name, json, fields, environment, base);
      },
    laxStable,
  ),
]);
