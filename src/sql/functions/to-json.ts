/**
 * Converts SQL values to JSON: to text for json, which preserves the formatting of json values, and to a tree for
 * jsonb.
 * Source  PostgreSQL 15, src/backend/utils/adt/json.c and jsonb.c.
 */
import { SqlError } from "../sql-error.ts";
import { nestItems } from "../values/array-text.ts";
import { isFiniteTimestamp } from "../values/date-time.ts";
import { dateText, timestampText, timestamptzText } from "../values/date-time-text.ts";
import { parseJson } from "../values/json-parser.ts";
import { jsonType } from "../values/json-types.ts";
import { jsonObject } from "../values/jsonb-order.ts";
import { jsonbText, jsonString } from "../values/jsonb-text.ts";
import { Numeric } from "../values/numeric.ts";
import { parseNumeric } from "../values/numeric-text.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { builtinNameOf, type SqlType } from "../values/sql-type.ts";
import type { Jsonb, JsonNode, SqlArray, SqlRecord, SqlValue } from "../values/sql-value.ts";

const iso = { dateStyle: "ISO", dateOrder: "MDY" } as const;

/** Whether the type becomes a JSON array or object. json_agg starts a new line for those. */
export const isStructured = (type: SqlType): boolean =>
  type.representation === "array" || type.representation === "record";

/** The JSON text of a value whose type has a cast to json, such as hstore. */
const castToJson = (value: SqlValue, { casts }: SqlType, environment: SqlEnvironment): string | undefined =>
  // A json value is a string.
  casts?.find(({ to }) => to === jsonType.oid)?.convert?.(environment, value, -1, true) as string | undefined;

/** The text of a value that becomes a JSON string. Undefined for values that have another JSON form. */
function stringOf(value: SqlValue, type: SqlType, environment: SqlEnvironment): string | undefined {
  const settings = { ...environment.settings, ...iso };
  const name = builtinNameOf(type);
  switch (name) {
    case "date":
      return dateText(value as number, settings); // guaranteed by the type, here and below
    case "timestamp": {
      const text = timestampText(value as bigint, settings);
      return isFiniteTimestamp(value as bigint) ? text.replace(" ", "T") : text;
    }
    case "timestamptz": {
      const text = timestamptzText(value as bigint, { ...environment, settings });
      return isFiniteTimestamp(value as bigint) ? text.replace(" ", "T").replace(/([+-]\d\d)( BC)?$/, "$1:00$2") : text;
    }
    default:
      break;
  }
  if (name === "json" || name === "jsonb" || name === "bool" || isStructured(type)) return undefined;
  // An oid is an identifier, so it becomes a string.
  if (type.category === "N" && !/^(oid$|money$|reg)/.test(type.name)) {
    const isFinite =
      value instanceof Numeric ? value.kind === "finite" : typeof value === "bigint" || Number.isFinite(value);
    if (isFinite) return undefined;
  }
  return type.textOf(value, environment);
}

/** `comma` separates the items of the outermost array or object. */
export function toJsonText(value: SqlValue, type: SqlType, environment: SqlEnvironment, comma = ","): string {
  if (type.base !== undefined) return toJsonText(value, type.base, environment, comma);
  if (value === null) return "null";
  const json = castToJson(value, type, environment);
  if (json !== undefined) return json;
  const text = stringOf(value, type, environment);
  if (text !== undefined) return jsonString(text);
  const name = builtinNameOf(type);
  if (name === "json") return value as string;
  if (name === "jsonb") return jsonbText((value as Jsonb).root);
  if (name === "bool") return value === true ? "true" : "false";
  if (type.representation === "array") return arrayText(value as SqlArray, type.element as SqlType, environment, comma);
  if (type.representation === "record") {
    const members = fieldsOf(value as SqlRecord, environment).map(
      ([key, field, fieldType]) => `${jsonString(key)}:${toJsonText(field, fieldType, environment)}`,
    );
    return `{${members.join(comma)}}`;
  }
  return type.textOf(value, environment);
}

function arrayText(array: SqlArray, element: SqlType, environment: SqlEnvironment, comma: string): string {
  const items = array.items.map((item) => toJsonText(item, element, environment));
  return nestItems(items, array.lengths, (list, depth) => `[${list.join(depth === 0 ? comma : ",")}]`) ?? "[]";
}

type Field = readonly [name: string, value: SqlValue, type: SqlType];

function fieldsOf({ fields, typeOids, names }: SqlRecord, environment: SqlEnvironment): readonly Field[] {
  return fields.map((field, i) => {
    const type = environment.types.byOid(typeOids[i] ?? 0);
    if (type === undefined) throw new SqlError("XX000", `cache lookup failed for type ${typeOids[i] ?? 0}`);
    return [names?.[i] ?? `f${i + 1}`, field, type];
  });
}

export function toJsonNode(value: SqlValue, type: SqlType, environment: SqlEnvironment): JsonNode {
  if (type.base !== undefined) return toJsonNode(value, type.base, environment);
  if (value === null) return null;
  const json = castToJson(value, type, environment);
  if (json !== undefined) return parseJson(json);
  const text = stringOf(value, type, environment);
  if (text !== undefined) return text;
  const name = builtinNameOf(type);
  if (name === "json") return parseJson(value as string);
  if (name === "jsonb") return (value as Jsonb).root;
  if (name === "bool") return value === true;
  if (type.representation === "array") {
    const { items, lengths } = value as SqlArray;
    const nodes = items.map((item) => toJsonNode(item, type.element as SqlType, environment));
    return nestItems<JsonNode>(nodes, lengths, (list) => list) ?? [];
  }
  if (type.representation === "record") {
    const fields = fieldsOf(value as SqlRecord, environment);
    return jsonObject(
      fields.map(([key, field, fieldType]) => [key, toJsonNode(field, fieldType, environment)] as const),
    );
  }
  return value instanceof Numeric ? value : (parseNumeric(type.textOf(value, environment)) ?? null);
}

/** Converts a value to an object key. It must be a non-null scalar. `ofJsonb`: what an error of jsonb calls it. */
export function toJsonKey(value: SqlValue, type: SqlType, environment: SqlEnvironment, ofJsonb?: string): string {
  if (type.base !== undefined) return toJsonKey(value, type.base, environment, ofJsonb);
  if (value === null) {
    if (ofJsonb === undefined) throw new SqlError("22004", "null value not allowed for object key");
    throw new SqlError("22023", `${ofJsonb} must not be null`);
  }
  const name = builtinNameOf(type);
  if (isStructured(type) || name === "json" || name === "jsonb") {
    throw new SqlError("22023", "key value must be scalar, not array, composite, or json");
  }
  if (name === "bool") return value === true ? "true" : "false";
  return stringOf(value, type, environment) ?? type.textOf(value, environment);
}
