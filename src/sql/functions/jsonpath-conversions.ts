/**
 * The jsonpath methods that convert an item to a number, a boolean or a string.
 * Source  PostgreSQL 17, table 9.50 of its documentation.
 */
import { isInputError, SqlError } from "../sql-error.ts";
import { jsonbText } from "../values/jsonb-text.ts";
import type { ScalarMethod } from "../values/jsonpath-tree.ts";
import { booleanOf, numericType, parseBigint, parseInteger } from "../values/number-types.ts";
import { Numeric } from "../values/numeric.ts";
import { numericOf, roundNumeric } from "../values/numeric-arithmetic.ts";
import { numericText } from "../values/numeric-text.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { JsonNode } from "../values/sql-value.ts";
import { PathTime } from "./jsonpath-times.ts";

/** `modifiers`: the precision and scale of `.decimal()`. Fails with 22036. */
export function convertItem(
  name: ScalarMethod,
  modifiers: readonly number[],
  item: JsonNode | PathTime,
  environment: SqlEnvironment,
): JsonNode {
  const title = `jsonpath item method .${name}()`;
  const onlyFor = (kinds: string): SqlError =>
    new SqlError("22036", `${title} can only be applied to a ${kinds} value`);
  if (name === "string") {
    if (item instanceof PathTime) return item.text;
    if (typeof item === "boolean" || item instanceof Numeric) return jsonbText(item);
    if (typeof item === "string") return item;
    throw onlyFor("boolean, string, numeric, or datetime");
  }
  if (name === "boolean" && typeof item === "boolean") return item;
  if (typeof item !== "string" && !(item instanceof Numeric))
    throw onlyFor(name === "boolean" ? "boolean, string, or numeric" : "string or numeric");
  const isText = typeof item === "string";
  const text = isText ? item : numericText(item);
  const valid = <T>(convert: () => T | undefined): T => {
    try {
      const value = convert();
      if (value !== undefined) return value;
    } catch (error) {
      if (!isInputError(error)) throw error;
    }
    const type = name === "number" || name === "decimal" ? "numeric" : name;
    throw new SqlError("22036", `argument "${text}" of ${title} is invalid for type ${type}`);
  };
  if (name === "boolean") return valid(() => (isText ? booleanOf(text) : parseInteger(text, "integer") !== 0));
  if (name === "integer" || name === "bigint") {
    const digits = isText ? text : numericText(roundNumeric(item, 0));
    return numericOf(valid(() => (name === "bigint" ? parseBigint(digits) : parseInteger(digits, name))));
  }
  const parse = (typmod: number): Numeric => valid(() => numericType.parse(text, typmod, environment) as Numeric);
  const number = parse(-1);
  if (number.kind !== "finite") throw new SqlError("22036", `NaN or Infinity is not allowed for ${title}`);
  return modifiers.length === 0 ? number : parse(numericType.typmodOf(modifiers.map(String)));
}
