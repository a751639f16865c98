/** Converts between the types and values of SQL and those of `formats/columns.ts`. */
import { type Column, type ColumnType, typeName } from "../../formats/columns.ts";
import type { Condition } from "../../formats/parquet/parquet.ts";
import { LONG_WORK } from "../budget/budget.ts";
import { valueOfJson } from "../functions/json-records.ts";
import { SqlError } from "../sql-error.ts";
import { jsonType } from "../values/json-types.ts";
import { FORMAT_WORK } from "../values/metered-types.ts";
import { float4Type } from "../values/number-types.ts";
import { precisionAndScale } from "../values/numeric-text.ts";
import { isComposite } from "../values/record-type.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlType } from "../values/sql-type.ts";
import { SqlArray, type SqlValue } from "../values/sql-value.ts";
import { defaultValueSettings } from "../values/value-environment.ts";
import { checkExact, checkExactJson } from "./exact-text.ts";
import { holdsTimes, TRUNCATING, withoutNanos } from "./nanoseconds.ts";
import { type FieldComparison, type FileField, withoutNul } from "./record-pump.ts";

const sqlNames = {
  ...{ boolean: "bool", int32: "int4", int64: "int8", float: "float4", double: "float8", string: "text" },
  ...{ json: "jsonb", bytes: "bytea", uuid: "uuid", date: "date", time: "time" },
} as const;

/** The largest precision that Spark and DuckDB read as a decimal. */
const PRECISION_MAX = 38;
/** `JSON.stringify` cannot be interrupted, so a long string is escaped in pieces of this length. */
const QUOTED_CHARS = 65_536;

const isNested = ({ type }: ColumnType): boolean => type === "list" || type === "map" || type === "struct";

const isJsonType = (type: SqlType): boolean => /^jsonb?$/.test((type.base ?? type).name);

function hasTimes(column: ColumnType): boolean {
  if (column.type === "list") return hasTimes(column.element);
  if (column.type === "map") return hasTimes(column.value);
  if (column.type === "struct") return column.fields.some(({ type }) => hasTimes(type));
  return column.type === "time" || column.type === "timestamp";
}

/** For any primitive. */
const textOf = (value: unknown): string => (Object.is(value, -0) ? "-0" : String(value));

/** The text that the type `to` parses. For floats, that of JavaScript has other digits than a cast gives. */
function textFor(from: ColumnType, to: SqlType, outer: SqlEnvironment): (value: unknown) => string {
  if (from.type !== "float" && from.type !== "double") return textOf;
  const { name } = to.base ?? to;
  if (/^int[248]$/.test(name)) return (value) => textOf(Number.isInteger(value) ? BigInt(value as number) : value);
  if (from.type === "double" || name === "float8") return textOf;
  const environment = { ...outer, settings: defaultValueSettings };
  return (value) => float4Type.textOf(value as number, environment);
}

/** The SQL type of a column, as in a column definition. */
export function sqlTypeText(type: ColumnType): string {
  if (type.type === "decimal") return `numeric(${type.precision},${type.scale})`;
  if (type.type === "timestamp") return type.isUtc ? "timestamptz" : "timestamp";
  if (type.type === "list") return isNested(type.element) ? "jsonb" : `${sqlTypeText(type.element)}[]`;
  return type.type === "map" || type.type === "struct" ? "jsonb" : sqlNames[type.type];
}

/** pandas and Polars store a duration as an integer of any unit, whose text would be parsed as seconds. */
function isIntegerAsInterval(from: ColumnType, to: SqlType): boolean {
  const base = to.base ?? to;
  const { schema, name, element } = base;
  const fields = isComposite(base) ? base.fields : [];
  if (from.type === "map") return fields.some(({ type }) => isIntegerAsInterval(from.value, type));
  if (from.type === "struct")
    return from.fields.some((own) =>
      fields.some((one) => one.name === own.name && isIntegerAsInterval(own.type, one.type)),
    );
  if (from.type === "list") return element !== undefined && isIntegerAsInterval(from.element, element);
  return from.type.startsWith("int") && schema === "pg_catalog" && name === "interval";
}

function rejectInteger(): never {
  throw new SqlError("42846", "cannot convert a Parquet integer to interval, because its unit is unknown", {
    hint: "Read it as bigint, and multiply it by its unit, as in n * interval '1 microsecond'.",
  });
}

/** For values other than null. Where the types differ, the value is converted through its text. */
export function sqlConverter(
  from: ColumnType,
  field: FileField,
  environment: SqlEnvironment,
): (value: unknown) => SqlValue {
  const { type, typmod } = field;
  if (isIntegerAsInterval(from, type)) return rejectInteger;
  const { budget } = environment;
  const isJson = isJsonType(type);
  const { element } = type.base ?? type;
  if (from.type === "list" && from.element.type === "json" && element !== undefined && isJsonType(element)) {
    // In one JSON text, elements that are arrays would become a dimension.
    const convert = sqlConverter(from.element, { ...field, type: element }, environment);
    return (value) => {
      const items = Array.from(value as ArrayLike<unknown>, (item) => {
        budget.created(16);
        budget.spend(FORMAT_WORK);
        return item === null ? null : convert(item);
      });
      return new SqlArray(items, items.length === 0 ? [] : [items.length]);
    };
  }
  if (isNested(from) || (isJson && from.type !== "json" && from.type !== "string")) {
    const file = hasTimes(from) ? TRUNCATING : {};
    return (value) => {
      const text = jsonOf(value, from, environment);
      const convert = (): SqlValue => valueOfJson(text, field, environment, null, file);
      const work = text.length * FORMAT_WORK;
      return work < LONG_WORK ? convert() : budget.watched(text.length, convert, work);
    };
  }
  // The casts follow from the table in `formats/columns.ts`.
  const isSame = type.schema === "pg_catalog" && type.name === sqlTypeText(from);
  if (isSame && from.type === "int64") return (value) => BigInt(value as number);
  if (isSame && ["boolean", "int32", "float", "double"].includes(from.type)) return (value) => value as SqlValue;
  if (hasTimes(from) && holdsTimes(type))
    return (value) => type.parse(withoutNanos(value as string), typmod, environment);
  const toText = textFor(from, type, environment);
  if (from.type !== "bytes") return (value) => type.parse(withoutNul(toText(value)), typmod, environment);
  return (value) => {
    const bytes = value as Uint8Array;
    budget.created(bytes.length);
    if (isSame) return new Uint8Array(bytes); // a view would retain its page
    return type.parse(hexText(bytes, environment), typmod, environment);
  };
}

/** As `sqlConverter`, with the option `exact`. A value that has the type of the field needs no check. */
export function exactConverter(
  from: ColumnType,
  field: FileField,
  environment: SqlEnvironment,
): (value: unknown) => SqlValue {
  const convert = sqlConverter(from, field, environment);
  const { type, typmod } = field;
  const isSame = typeName(parquetColumn(type, typmod, environment).type) === typeName(from);
  if (isJsonType(type) || (isSame && !(holdsTimes(type) && (type.baseTypmod ?? typmod) >= 0))) return convert;
  const toText = textFor(from, type, environment);
  return (value) => {
    const converted = convert(value);
    if (isNested(from)) checkExactJson(jsonOf(value, from, environment), converted, field, environment);
    else if (from.type !== "bytes") checkExact(toText(value), field, environment);
    return converted;
  };
}

function hexText(bytes: Uint8Array, { budget }: SqlEnvironment): string {
  const work = bytes.length * FORMAT_WORK;
  return `\\x${work < LONG_WORK ? bytes.toHex() : budget.watched(bytes.length, () => bytes.toHex(), work)}`;
}

function jsonOf(value: unknown, type: ColumnType, environment: SqlEnvironment): string {
  if (value === null || value === undefined) return "null";
  environment.budget.created(typeof value === "string" ? value.length + 16 : 16);
  environment.budget.spend(FORMAT_WORK);
  if (type.type === "list")
    return `[${Array.from(value as ArrayLike<unknown>, (item) => jsonOf(item, type.element, environment)).join(",")}]`;
  if (type.type === "map" || type.type === "struct") {
    const members = value as Readonly<Record<string, unknown>>;
    const fields = type.type === "map" ? Object.keys(members).map((name) => ({ name, type: type.value })) : type.fields;
    const texts = fields.map((field) => {
      environment.budget.created(field.name.length + 16); // the file stores a name once, and the text repeats it
      return `${quoted(field.name, environment)}:${jsonOf(members[field.name], field.type, environment)}`;
    });
    return `{${texts.join(",")}}`;
  }
  if (value instanceof Uint8Array) return JSON.stringify(hexText(value, environment));
  const text = textOf(value);
  if (type.type === "json") return jsonType.parse(text, -1, environment) as string; // validates it
  const isLiteral =
    typeof value === "string" ? type.type === "decimal" : typeof value !== "number" || Number.isFinite(value);
  return isLiteral ? text : quoted(text, environment);
}

/** The caller has charged the text. Escapes make it up to six times as long, and take much longer than a copy. */
function quoted(text: string, { budget }: SqlEnvironment): string {
  let json = "";
  for (let at = 0; at < text.length;) {
    const end = at + QUOTED_CHARS;
    const piece = text.slice(at, (text.codePointAt(end - 1) ?? 0) > 0xffff ? end + 1 : end);
    const escaped = JSON.stringify(piece).slice(1, -1);
    const added = escaped.length - piece.length;
    budget.created(added, added * FORMAT_WORK);
    json += escaped;
    at += piece.length;
  }
  return `"${json}"`;
}

export interface ParquetColumn {
  readonly type: ColumnType;
  /** For values other than null. */
  readonly convert: (value: SqlValue) => unknown;
}

/** A type that Parquet lacks becomes a string, also a `numeric` without a precision: no decimal has all its values. */
export function parquetColumn(given: SqlType, givenTypmod: number, outer: SqlEnvironment): ParquetColumn {
  const [type, typmod] = given.base === undefined ? [given, givenTypmod] : [given.base, given.baseTypmod ?? -1];
  if (type.representation === "array" && type.element !== undefined) {
    const element = parquetColumn(type.element, typmod, outer);
    const convert = (value: SqlValue): unknown => {
      const { items, lengths } = value as SqlArray; // the type's representation
      if (lengths.length <= 1) return items.map((item) => (item === null ? null : element.convert(item)));
      const hint = "Convert it with to_jsonb().";
      throw new SqlError("0A000", "an array with several dimensions cannot be written to Parquet", { hint });
    };
    return { type: { type: "list", element: element.type }, convert };
  }
  const name = type.schema === "pg_catalog" ? type.name : "";
  const same = sameTypes.get(name);
  if (same !== undefined) return { type: { type: same }, convert: (value) => value };
  const environment = { ...outer, settings: defaultValueSettings };
  return { type: textTypeOf(name, typmod), convert: (value) => type.textOf(value, environment) };
}

/** The types whose values need no conversion. */
const sameTypes: ReadonlyMap<string, "boolean" | "int32" | "int64" | "float" | "double" | "bytes"> = new Map([
  ["bool", "boolean"],
  ["int2", "int32"],
  ["int4", "int32"],
  ["int8", "int64"],
  ["float4", "float"],
  ["float8", "double"],
  ["bytea", "bytes"],
]);

function textTypeOf(name: string, typmod: number): ColumnType {
  if (name === "timestamp" || name === "timestamptz") return { type: "timestamp", isUtc: name === "timestamptz" };
  if (name === "json" || name === "jsonb") return { type: "json" };
  if (name === "uuid" || name === "date" || name === "time") return { type: name };
  if (name !== "numeric" || typmod < 0) return { type: "string" };
  const { precision, scale } = precisionAndScale(typmod);
  return precision <= PRECISION_MAX && scale >= 0 && scale <= precision
    ? { type: "decimal", precision, scale }
    : { type: "string" };
}

/** Not floats: statistics omit NaN, which SQL sorts after all numbers. */
const ORDERED_TYPES = /^(?:int[248]|numeric|text|bool|uuid|date|timestamp|timestamptz)$/;
/** About 4,500 years in microseconds. The infinities are beyond it. */
const FINITE_MICROS = 2n ** 57n;

const familyOf = ({ schema, name }: SqlType): string | undefined =>
  schema === "pg_catalog" && ORDERED_TYPES.test(name) ? name.replace(/\d$/, "") : undefined;

/**
 * Conditions on a column of a file that every row meets for which the comparison is true (parquet/safe-skipping). There
 * are none if the conversion to the field changes values or their order, as from the string "10" to an integer.
 */
export function parquetConditions(
  column: Column,
  field: FileField,
  { operator, type, value }: FieldComparison,
  environment: SqlEnvironment,
): readonly Condition[] {
  const family = familyOf(field.type);
  const stored = parquetColumn(field.type, field.typmod, environment);
  const isUnchanged =
    family === "int"
      ? column.type.type.startsWith("int")
      : typeName(stored.type) === typeName(column.type) &&
        (family === "numeric" ? stored.type.type === "decimal" : field.typmod < 0);
  if (value === null || family === undefined || family !== familyOf(type) || !isUnchanged) return [];
  const condition = (sign: Condition["operator"], bound: SqlValue): Condition => ({
    column: column.name,
    operator: sign,
    value: stored.convert(bound) as Condition["value"], // for these types, a primitive
  });
  if (!family.startsWith("timestamp")) return [condition(operator, value)];
  // The file may have nanoseconds, which are truncated.
  if (typeof value !== "bigint" || value > FINITE_MICROS || value < -FINITE_MICROS) return [];
  const [lower, upper] = [condition(">", value - 1n), condition("<", value + 1n)];
  return operator === "=" ? [lower, upper] : [operator.startsWith(">") ? lower : upper];
}
