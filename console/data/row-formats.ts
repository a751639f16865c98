/**
 * Writes the rows of a SQL result as CSV or JSON. Nothing here depends on the DOM.
 * Source  RFC 4180; OWASP, "CSV Injection".
 *
 * console/no-formulas. In CSV, a name or a text that a spreadsheet would take for a formula begins with an apostrophe.
 */

import type { SqlTable } from "../../src/api/console-pages.ts";
import { distinctNames } from "../../src/formats/text/csv-reader.ts";

export type ExportFormat = "csv" | "json";

/** The file is `head`, the text of each batch of rows, and `tail`. */
export interface RowWriter {
  readonly head: string;
  rows(rows: SqlTable["rows"]): string;
  readonly tail: string;
  /** The values that have got an apostrophe. */
  readonly guardedCount: number;
}

export const isNumeric = (type: string): boolean =>
  /^(smallint|integer|bigint|numeric|real|double precision|oid|int32|int64|float|double|decimal)\b/.test(type) &&
  !type.endsWith("]");

const NUMBER = /^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:e[+-]?\d+)?$/i;
const FORMULA = /^(?:[\t\r]|\s*[=+\-@＝＋－＠])/;
/** Also an empty text, which differs from NULL, and what a reader could take for a delimiter, padding or the end. */
const NEEDS_QUOTES = /^$|[",;|\t\r\n]|^\s|\s$|^\\\.$/;

export const rowWriter = (format: ExportFormat, columns: SqlTable["columns"]): RowWriter =>
  format === "csv" ? csvWriter(columns) : jsonWriter(columns);

function csvWriter(columns: SqlTable["columns"]): RowWriter {
  const isNumber = columns.map(({ type }) => isNumeric(type));
  let guardedCount = 0;
  const field = (text: string | null, isSafe = false): string => {
    if (text === null) return "";
    const isFormula = !isSafe && FORMULA.test(text) && !NUMBER.test(text); // console/no-formulas
    if (isFormula) guardedCount++;
    return isFormula || NEEDS_QUOTES.test(text) ? `"${isFormula ? "'" : ""}${text.replaceAll('"', '""')}"` : text;
  };
  return {
    head: `\ufeff${columns.map(({ name }) => field(name)).join(",")}\r\n`, // Excel needs the mark to read UTF-8
    rows: (rows) => rows.map((row) => `${row.map((text, i) => field(text, isNumber[i])).join(",")}\r\n`).join(""),
    tail: "",
    get guardedCount() {
      return guardedCount;
    },
  };
}

/** An array of objects. As with `to_json`, a number keeps all its digits. */
function jsonWriter(columns: SqlTable["columns"]): RowWriter {
  const names = distinctNames(columns.map(({ name }) => name)).map((name) => JSON.stringify(name));
  const converters = columns.map(({ type }) => jsonConverter(type));
  let count = 0;
  const objectOf = (row: SqlTable["rows"][number]): string => {
    const members = row.map((text, i) => `${names[i]}: ${text === null ? "null" : converters[i]?.(text)}`);
    return `${count++ === 0 ? "" : ","}\n  {${members.join(", ")}}`;
  };
  return { head: "[", rows: (rows) => rows.map(objectOf).join(""), tail: "\n]\n", guardedCount: 0 };
}

function jsonConverter(type: string): (text: string) => string {
  if (type === "json" || type === "jsonb") return (text) => text;
  if (type === "boolean") return (text) => String(text === "t");
  if (isNumeric(type)) return (text) => (NUMBER.test(text) ? text : JSON.stringify(text));
  if (!type.endsWith("[]") || type === "box[]") return (text) => JSON.stringify(text);
  const element = jsonConverter(type.slice(0, -2));
  const part = (token: string): string => {
    if (token === "{" || token === "}") return token === "{" ? "[" : "]";
    if (token === "NULL") return "null";
    return element(token.startsWith('"') ? token.slice(1, -1).replace(/\\(.)/gs, "$1") : token);
  };
  // An array with other bounds, such as `[0:1]={1,2}`, stays text.
  return (text) =>
    text.startsWith("{") ? text.replace(/[{}]|"(?:[^"\\]+|\\.)*"|[^{},]+/gs, part) : JSON.stringify(text);
}
