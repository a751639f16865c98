/** One JSON value per line. Blank lines are skipped. */
import { messageOf } from "../../base/errors.ts";
import type { RecordSink } from "./record-reader.ts";

const LONG_INTEGER = /(?:^|[:,[\s])-?\d{16}/;
/** Without a quantifier V8 skips most characters, so this takes a third of the time. */
const DIGITS = new RegExp("\\d".repeat(16));

/** Also true for such digits within a string. */
export const hasLongInteger = (json: string): boolean => DIGITS.test(json) && LONG_INTEGER.test(json);

/** As many digits as a `jsonb` number can have. */
const INTEGER = /^-?\d{16,131072}$/;

/**
 * As `JSON.parse`, but an integer beyond 2^53, which that would round, becomes `ofDigits` of its text. Throws
 * RangeError for another number whose digits exceed the range of a `number`.
 */
export function parseJson(text: string, ofDigits: (digits: string) => unknown): unknown {
  if (!hasLongInteger(text)) return JSON.parse(text);
  return parseJsonWith(text, (source) => {
    if (INTEGER.test(source)) return ofDigits(source);
    if (/e/i.test(source)) return Number(source);
    throw new RangeError(`the number ${source.slice(0, 20)}… is out of range for JavaScript`);
  });
}

/** As `JSON.parse`, but an integer beyond 2^53, or a number that would be infinite, becomes `ofLarge` of its text. */
export function parseJsonWith(text: string, ofLarge: (source: string) => unknown): unknown {
  // The types of the library do not have the third parameter of a reviver yet.
  return JSON.parse(text, (_, value: unknown, { source = "" }: { readonly source?: string } = {}) => {
    if (typeof value !== "number" || Number.isSafeInteger(value)) return value;
    return Number.isFinite(value) && !INTEGER.test(source) ? value : ofLarge(source);
  });
}

/** The types of the library do not have it yet. */
export const rawJSON = (text: string): unknown => (JSON as unknown as { rawJSON(text: string): unknown }).rawJSON(text);

/** For a replacer. The number 1e17 is written with its exponent, because its 18 digits would be read as a `bigint`. */
export const withExponent = (value: unknown): unknown =>
  typeof value === "number" && Number.isInteger(value) && !Number.isSafeInteger(value)
    ? rawJSON(value.toExponential())
    : value;

/** Parses the lines of a JSON file for `sink`. */
export function jsonValues(sink: RecordSink<unknown>): RecordSink<string> {
  return {
    bad: (reason, raw) => sink.bad(reason, raw),
    record(line) {
      let value: unknown;
      try {
        value = parseJson(line, BigInt);
      } catch (error) {
        if (line.trim() !== "") sink.bad(messageOf(error), line);
        return;
      }
      sink.record(value);
    },
  };
}
