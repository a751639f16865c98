/** The types that accept the values of a JSON member. */
import {
  type Candidates,
  commonTypes,
  isTimeType,
  typesOfText,
  typesOfValue,
} from "../../formats/text/column-types.ts";
import type { ValueStyle } from "../../formats/text/value-styles.ts";
import { kindOfJson, unquoteJson } from "../functions/json-slices.ts";

const TEXT = ["text", "jsonb"];
/** Strings of digits are identifiers. They are numbers only if another string of the column has a fraction. */
const DIGITS = ["text", "numeric", "jsonb"];
/** As text, an amount such as "9.50" would be greater than "100.25". */
const AMOUNT = ["numeric", "text", "jsonb"];

/** `style` is that of the file's dates. */
export function withJson(known: Candidates, json: string, style: ValueStyle | undefined): Candidates {
  const kind = kindOfJson(json);
  if (kind === "null") return known;
  if (kind === "object" || kind === "array") return ["jsonb"];
  if (kind !== "string") {
    const types = typesOfText(json);
    return commonTypes(known, [...(types.length > 0 ? types : ["text"]), "jsonb"]);
  }
  const text = json.length < 50 ? (unquoteJson(json) ?? "") : "";
  if (/^-?(?:0|[1-9]\d*)$/.test(text)) return commonTypes(known, DIGITS);
  if (/^-?(?:0|[1-9]\d*)\.\d+$/.test(text))
    return known?.[0] === "text" && known.includes("numeric") ? AMOUNT : commonTypes(known, AMOUNT);
  const times = style === undefined || !/\d/.test(text) ? [] : typesOfValue(text, style).filter(isTimeType);
  return commonTypes(known, times.length === 0 ? TEXT : [...times, ...TEXT]);
}
