/**
 * The option `exact` of the functions that read files. PostgreSQL's input functions discard parts of a value: "007" is
 * the integer 7, and "2026-01-31 12:00" is a date. Inference would have chosen another type for them.
 */
import { isRounded } from "../../formats/text/column-types.ts";
import { jsonSlices, kindOfJson, unquoteJson } from "../functions/json-slices.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlType } from "../values/sql-type.ts";
import { SqlArray, type SqlValue } from "../values/sql-value.ts";
import type { FileField } from "./record-pump.ts";

const NUMBER = /^(?!\s*(?:\+|-?0\d))/;
/** Not 10:30.5, which PostgreSQL reads as minutes and seconds, or 1030.5, which it reads as 10:30:00.5. */
const CLOCK = "(?!\\d+:\\d+\\.|\\d{4}\\.)[\\d:.]+";
const MERIDIEM = "(?: ?[AP]M)?";
/** Not Europe/Berlin+2: PostgreSQL reads an unknown name with a number as a POSIX zone, like GMT+2. */
const ZONE_NAME = "Etc/GMT(?:0|[+-](?:\\d|1[0-2])|-1[34])|[a-z]+/[a-z_/-]+";
/** Not GMT+2, which PostgreSQL reads as west of Greenwich, or an abbreviation: its IST is that of Israel. */
const ZONE = `(?: ?(?:Z|UTC|GMT|[+-][\\d:]+|${ZONE_NAME}))?`;
const isoDateAnd = (rest: string): RegExp =>
  new RegExp(`^\\s*(?:-?infinity|\\d{4,7}-\\d\\d-\\d\\d${rest}(?: BC)?)\\s*$`, "i");
const timeAnd = (rest: string): RegExp => new RegExp(`^\\s*(?=\\d\\d?:)${CLOCK}${MERIDIEM}${rest}\\s*$`, "i");

const exactTexts: ReadonlyMap<string, RegExp> = new Map([
  ...["int2", "int4", "int8", "numeric", "float4", "float8"].map((name) => [name, NUMBER] as const),
  ["bool", /^\s*(?:true|false|t|f)\s*$/i],
  ["time", timeAnd("")],
  ["timetz", timeAnd(ZONE)],
  ["date", isoDateAnd("")],
  ["timestamp", isoDateAnd(`(?:[T ]${CLOCK})?`)],
  ["timestamptz", isoDateAnd(`(?:[T ]${CLOCK}${MERIDIEM})?${ZONE}`)],
]);

/** Whether a declared scale or precision, as in `numeric(10,2)` or `timestamp(0)`, drops digits of the text. */
function isRoundedByTypmod(text: string, type: SqlType, typmod: number, environment: SqlEnvironment): boolean {
  if (typmod < 0 || !/^(?:numeric|time|interval)/.test(type.name)) return false;
  return type.compare(type.parse(text, typmod, environment), type.parse(text, -1, environment)) !== 0;
}

/** Fails with 22018 if the type of the field would discard a part of the text, or guess its meaning. */
export function checkExact(text: string, field: FileField, environment: SqlEnvironment): void {
  const type = field.type.base ?? field.type;
  const typmod = field.type.baseTypmod ?? field.typmod;
  const isShortened =
    exactTexts.get(type.name)?.test(text) === false ||
    (type.name === "float8" && isRounded(text)) ||
    isRoundedByTypmod(text, type, typmod, environment);
  if (!isShortened) return;
  throw new SqlError("22018", `"${text.slice(0, 100)}" does not fit the type ${type.name} without loss`, {
    detail: "Unless they are given, the types come from the start of the first file.",
    hint: "Give a type that fits after the call, as in AS t(a text, b timestamptz), or pass exact => false.",
  });
}

/** As `checkExact`, for a JSON scalar or each element of a JSON array. `value` is the result of its conversion. */
export function checkExactJson(json: string, value: SqlValue, field: FileField, environment: SqlEnvironment): void {
  if (value === null) return;
  const { element } = field.type.base ?? field.type;
  if (element === undefined || !(value instanceof SqlArray) || kindOfJson(json) !== "array") {
    checkExact(unquoteJson(json) ?? "", field, environment);
    return;
  }
  let texts = [json];
  for (const _ of value.lengths) texts = texts.flatMap((inner) => Array.from(jsonSlices(inner), ({ text }) => text));
  const item = { ...field, type: element, typmod: field.type.baseTypmod ?? field.typmod };
  for (const [i, text] of texts.entries()) checkExactJson(text, value.items[i] ?? null, item, environment);
}
