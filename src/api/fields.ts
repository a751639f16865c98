/** The schemas from which requests and responses are built. */

import * as v from "valibot";
import { BytesError, utf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { suggest } from "../base/suggest.ts";
import { encodeKey, type Key } from "../database/database-key.ts";
import { type BytesJson, bytesOfText, fromBase64, type KeyJson, type PartJson, tupleOf } from "./keys-json.ts";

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

type Decoder<T> = (json: unknown) => T | undefined;

/** An object with exactly one of these fields, whose name gives the value's encoding. See `keys-json.ts`. */
function oneForm<T, Json>(forms: Readonly<Record<string, Decoder<T>>>): Schema<T, Json> {
  const names = Object.keys(forms);
  const message = `must be an object with one of ${names.join(", ")}`;
  return v.pipe(
    unchecked<Json>(),
    v.metadata({ forms: names }),
    v.rawTransform(({ dataset, addIssue, NEVER }): T => {
      const given: unknown = dataset.value;
      const isObject = typeof given === "object" && given !== null && !Array.isArray(given);
      const [[name, json] = [], ...more] = isObject ? Object.entries(given) : [];
      const read = name === undefined || !Object.hasOwn(forms, name) || more.length > 0 ? undefined : forms[name];
      if (read === undefined) {
        addIssue({ message });
        return NEVER;
      }
      try {
        const value = read(json);
        if (value !== undefined) return value;
        addIssue({ message: `has no valid ${name}` });
      } catch (error) {
        if (!(error instanceof BytesError)) throw error;
        addIssue({ message: `has no valid ${name}: ${error.message}` });
      }
      return NEVER;
    }),
  );
}

const isString = (json: unknown): json is string => typeof json === "string";
const base64 = (json: unknown): Uint8Array | undefined => (isString(json) ? fromBase64(json) : undefined);

const keyForms: Readonly<Record<string, Decoder<Key>>> = {
  text: (json) => (isString(json) && json.isWellFormed() ? json : undefined),
  tuple: (json) => (Array.isArray(json) ? tupleOf(json) : undefined),
  base64,
};

export const key: Schema<Key, KeyJson> = oneForm(keyForms);

/** The boundary of a tablet: a key, or any stored bytes. */
export const boundary: Schema<Uint8Array, KeyJson> = oneForm({
  ...Object.fromEntries(
    Object.entries(keyForms).map(([name, read]): [string, Decoder<Uint8Array>] => [
      name,
      (json) => {
        const found = read(json);
        return found === undefined ? undefined : encodeKey("split there", found, Number.POSITIVE_INFINITY);
      },
    ]),
  ),
  stored: base64,
});

export const value: Schema<Uint8Array, BytesJson | { readonly json: unknown }> = oneForm({
  text: (json) => (isString(json) ? bytesOfText(json) : undefined),
  base64,
  json: (json) => utf8(JSON.stringify(json)),
});

export function integer(min: number, max: number = Number.MAX_SAFE_INTEGER): Schema<number> {
  const message = `must be an integer ${max === Number.MAX_SAFE_INTEGER ? `of at least ${min}` : `from ${min} to ${max}`}`;
  return v.pipe(v.number(message), v.safeInteger(message), v.minValue(min, message), v.maxValue(max, message));
}

/** An integer in a query string, where it travels as text. */
export function integerText(min: number, max: number = Number.MAX_SAFE_INTEGER): Schema<number, number | string> {
  const message = `must be an integer of at least ${min}`;
  const digits = v.pipe(unchecked<number | string>(), v.transform(String), v.regex(/^\d{1,15}$/, message));
  return v.pipe(
    digits,
    v.transform(Number),
    v.integer(),
    v.minValue(min, message),
    v.maxValue(max, `must be at most ${max}`),
  );
}

export const optional = v.exactOptional;
export const nullable = v.nullable;

export const list = <T, Json>(item: Schema<T, Json>, message?: string): Schema<readonly T[], readonly Json[]> =>
  v.array(item, message) as Schema<readonly T[], readonly Json[]>; // validation does not change its input

export const number: Schema<number> = v.number("must be a number");

export const textUpTo = (length: number, message = `must have at most ${length} characters`): Schema<string> =>
  v.pipe(text, v.maxLength(length, message));

export const matching = (pattern: RegExp, message: string): Schema<string> => v.pipe(text, v.regex(pattern, message));

/** An object in a response. A newer node may add fields. */
export const record = <E extends v.ObjectEntries>(
  entries: E,
): Schema<Readonly<v.InferOutput<v.ObjectSchema<E, undefined>>>> => v.object(entries) as never; // responses have no transformations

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

const bytesJson = [record({ text }), record({ base64: text })] as const;

export const valueJson: Schema<BytesJson> = v.union(bytesJson);

export const keyJson: Schema<KeyJson> = v.union([
  ...bytesJson,
  record({ tuple: list(unchecked<PartJson>()) }),
  record({ stored: text }),
]);
