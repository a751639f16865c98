/** Compares the values of a column with a constant, for rows and for the bounds in statistics. */
import type { ColumnType } from "./columns.ts";
import { parseDate, parseDecimal, parseTime, parseTimestamp, parseUuid } from "./value-text.ts";

export type Operator = "=" | "<" | "<=" | ">" | ">=";

/** Returns the sign of `value − constant`, or NaN if the value is null or NaN. */
export type Comparison = (value: unknown) => number;

/** Undefined: the type has no order, or the constant is not one of its values. */
export function comparisonWith(type: ColumnType, constant: unknown): Comparison | undefined {
  if (["string", "uuid"].includes(type.type) && typeof constant === "string") {
    const text = type.type === "uuid" ? parseUuid(constant) : constant;
    if (text === undefined) return undefined;
    return (value) => (typeof value === "string" ? compareCodePoints(value, text) : Number.NaN);
  }
  const bound = rankOf(type, constant);
  if (bound === undefined || Number.isNaN(bound)) return undefined;
  return (value) => {
    const rank = rankOf(type, value) ?? Number.NaN;
    return rank < bound ? -1 : rank > bound ? 1 : Number.isNaN(rank) ? Number.NaN : 0;
  };
}

export function holds(operator: Operator, sign: number): boolean {
  if (sign === 0) return operator.endsWith("=");
  return sign < 0 ? operator.startsWith("<") : sign > 0 && operator.startsWith(">");
}

function rankOf(type: ColumnType, value: unknown): number | bigint | undefined {
  const isNumber = typeof value === "number" || typeof value === "bigint";
  if (type.type === "decimal")
    return isNumber || typeof value === "string" ? parseDecimal(String(value), type.scale + 20) : undefined;
  if (isNumber) return ["int32", "int64", "float", "double"].includes(type.type) ? value : undefined;
  if (typeof value === "boolean") return type.type === "boolean" ? Number(value) : undefined;
  if (typeof value !== "string") return undefined;
  if (type.type === "date") return parseDate(value);
  if (type.type === "time") return parseTime(value);
  return type.type === "timestamp" ? parseTimestamp(value) : undefined;
}

/** The order of UTF-8 bytes. That of JavaScript puts U+10000 before U+FFFF. */
function compareCodePoints(a: string, b: string): number {
  if (a === b) return 0;
  let i = 0;
  while (a.charCodeAt(i) === b.charCodeAt(i)) i++;
  return Math.sign((a.codePointAt(i) ?? -1) - (b.codePointAt(i) ?? -1));
}
