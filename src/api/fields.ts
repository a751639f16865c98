/** The schemas from which requests and responses are built. */

import * as v from "valibot";
import { AlthingError } from "../base/errors.ts";
import { suggest } from "../base/suggest.ts";

/** A client sends `Json`, and the handler receives `T`. */
export type Schema<T, Json = T> = v.GenericSchema<Json, T>;
type Fields<E extends v.ObjectEntries> = v.StrictObjectSchema<E, v.ErrorMessage<v.StrictObjectIssue>>;

/** An object in a request. Other fields are rejected, or a misspelled condition would be silently ignored. */
export function fields<E extends v.ObjectEntries>(entries: E): Fields<E> {
  return v.strictObject(entries, (issue) => {
    if (issue.expected === "never") {
      const suggestion = suggest(String(issue.path?.at(-1)?.key), Object.keys(entries));
      return `is not a known field${suggestion === undefined ? "" : ` (did you mean ${suggestion}?)`}`;
    }
    return issue.path === undefined ? "must be an object" : "is missing";
  });
}

/** Any JSON value, which the handler validates. */
export const unchecked = <T>(): Schema<T> => v.any();

export function integer(min: number, max: number = Number.MAX_SAFE_INTEGER): Schema<number> {
  const message = `must be an integer ${max === Number.MAX_SAFE_INTEGER ? `of at least ${min}` : `from ${min} to ${max}`}`;
  return v.pipe(v.number(message), v.safeInteger(message), v.minValue(min, message), v.maxValue(max, message));
}

/** An integer in a query string, where it travels as text. */
export function integerText(min: number, max: number = Number.MAX_SAFE_INTEGER): Schema<number, number | string> {
  const message = `must be an integer of at least ${min}`;
  const bounds = [
    v.minValue<number, number, string>(min, message),
    v.maxValue<number, number, string>(max, `must be at most ${max}`),
  ] as const;
  const schema = v.pipe(matching(/^\d{1,15}$/, message), v.transform(Number), v.integer(), ...bounds);
  return schema as Schema<number, number | string>; // `encodeRequest` writes numbers as text
}

export const optional = v.exactOptional;
export const nullable = v.nullable;

export const list = <T, Json>(item: Schema<T, Json>, message?: string): Schema<readonly T[], readonly Json[]> =>
  v.array(item, message) as Schema<readonly T[], readonly Json[]>; // validation does not change its input

export const number: Schema<number> = v.number("must be a number");

export const textUpTo = (length: number, message = `must have at most ${length} characters`): Schema<string> =>
  v.pipe(text, v.maxLength(length, message));

export const matching = (pattern: RegExp, message: string): Schema<string> => v.pipe(text, v.regex(pattern, message));

/** An object in a response. A newer node may add fields. The cast holds because no field is transformed. */
export const record = <E extends v.ObjectEntries>(
  entries: E,
): Schema<Readonly<v.InferOutput<v.ObjectSchema<E, undefined>>>> => v.object(entries) as never;

/** An object in a response whose type is declared elsewhere. Clients verify the fields that are listed. */
export const typed = <T extends object>(entries: { readonly [K in keyof T]?: v.GenericSchema } = {}): Schema<T> =>
  v.object(entries as v.ObjectEntries) as never;

export const text: Schema<string> = v.string("must be a string");

export const flag: Schema<boolean> = v.boolean("must be true or false");

export function oneOf<const Words extends readonly string[]>(words: Words): Schema<Words[number]> {
  return v.picklist(words, `must be ${words.map((word) => `"${word}"`).join(" or ")}`);
}

/** The name of a zone or a savepoint. */
export const shortName: Schema<string> = v.pipe(
  v.string("must be a string"),
  v.minLength(1, "must not be empty"),
  v.maxLength(128, "must have at most 128 characters"),
);

/** Fails with REQUEST_INVALID, which names the field in its message and in `details.field`. */
export function parseRequest<T>(schema: Schema<T, unknown>, input: unknown, operation: string): T {
  // valibot would accept an array as an object.
  if (typeof input !== "object" || input === null || Array.isArray(input)) {
    throw new AlthingError("REQUEST_INVALID", `Cannot ${operation}: the request must be a JSON object`);
  }
  const parsed = v.safeParse(schema, input, { abortEarly: true, abortPipeEarly: true });
  if (parsed.success) return parsed.output;
  const [issue] = parsed.issues;
  const field = (v.getDotPath(issue) ?? "").slice(0, QUOTED_MAX);
  const subject = field === "" ? "the request" : field;
  throw new AlthingError("REQUEST_INVALID", `Cannot ${operation}: ${subject} ${issue.message}`, { details: { field } });
}

/** The maximum number of characters of a request that an error message quotes. */
const QUOTED_MAX = 200;
