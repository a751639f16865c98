/** The schemas of keys and values. They are apart from `fields.ts`, because most clients need no key encoding. */
import * as v from "valibot";
import { BytesError, utf8 } from "../base/bytes.ts";
import { encodeKey, type Key } from "../database/database-key.ts";
import { list, record, type Schema, text, unchecked } from "./fields.ts";
import { type BytesJson, bytesOfText, fromBase64, type KeyJson, type PartJson, tupleOf } from "./keys-json.ts";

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
  json: (json) => {
    let isFinite = true; // 1e999 is valid JSON, and would be written as null
    const written = JSON.stringify(json, (_, part: unknown) => {
      if (typeof part === "number" && !Number.isFinite(part)) isFinite = false;
      return part;
    });
    return isFinite ? utf8(written) : undefined;
  },
});

const bytesJson = [record({ text }), record({ base64: text })] as const;

export const valueJson: Schema<BytesJson> = v.union(bytesJson);

export const keyJson: Schema<KeyJson> = v.union([
  ...bytesJson,
  record({ tuple: list(unchecked<PartJson>()) }),
  record({ stored: text }),
]);
