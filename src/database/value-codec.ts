/**
 * Application values and their encoding.
 * Source  RFC 8259, section 3 (the values of JSON).
 *
 * A value is read back as it was written. So the JSON codec rejects values that JSON would silently change: a `Date`, a
 * `Map`, `NaN`.
 */
import { fromUtf8, utf8 } from "../base/bytes.ts";
import { AlthingError, messageOf } from "../base/errors.ts";
import { isPlain } from "../base/realm.ts";
import { invalid, kindOf } from "./database-errors.ts";
import { formatKey, type Key } from "./database-key.ts";

export interface ValueCodec<V> {
  /** If it throws, the caller gets the message in an AlthingError REQUEST_INVALID. */
  encode(value: V): Uint8Array;
  /** The bytes are a copy, so the value may be a view of them. */
  decode(bytes: Uint8Array): V;
}

/** The default type of values. An object is checked for JSON compatibility when it is written. */
export type JsonCompatible = string | number | boolean | null | object;

/** Plain objects and arrays of strings, numbers, booleans and null. Undefined properties are omitted. */
export const jsonValues: ValueCodec<JsonCompatible> = {
  encode: (value) => utf8(jsonText(value)),
  decode: (bytes) => JSON.parse(fromUtf8(bytes)) as JsonCompatible, // written by `encode`
};

/** The value as JSON. Throws TypeError if it would not be read back as it was written. */
export function jsonText(value: JsonCompatible): string {
  checkJson(value);
  return JSON.stringify(value);
}

export const textValues: ValueCodec<string> = {
  encode: (value) => {
    if (typeof value !== "string") throw new TypeError(`a value is a string, not ${kindOf(value)}`);
    if (!value.isWellFormed()) throw new TypeError("the value contains a lone surrogate");
    return utf8(value);
  },
  decode: fromUtf8,
};

export const byteValues: ValueCodec<Uint8Array> = {
  encode: (value) => {
    if (!(value instanceof Uint8Array)) throw new TypeError(`a value is a Uint8Array, not ${kindOf(value)}`);
    return new Uint8Array(value); // the caller may change its array afterwards, and `slice` of a Buffer does not copy
  },
  decode: (bytes) => new Uint8Array(bytes),
};

/** These return new bytes for each value, and values that share no memory with the bytes. */
const ownCodecs: ReadonlySet<unknown> = new Set([jsonValues, textValues, byteValues]);

/** JSON values of your own type, which is not checked at run time: `db.withValues(jsonOf<Account>())`. */
export function jsonOf<V extends JsonCompatible>(): ValueCodec<V> {
  return jsonValues as ValueCodec<JsonCompatible> as ValueCodec<V>; // asserted by the caller
}

/** The fields of a stored JSON object, for the caller to validate. Any other value has none. */
export function jsonFields(bytes: Uint8Array): Readonly<Record<string, unknown>> {
  try {
    const value = jsonValues.decode(bytes);
    return typeof value === "object" && value !== null ? (value as Record<string, unknown>) : {}; // keys are strings
  } catch {
    return {}; // not JSON, or nested too deeply
  }
}

/** Fails with AlthingError REQUEST_INVALID or VALUE_TOO_DEEP. */
export function encodeValue<V>(action: string, codec: ValueCodec<V>, value: V): Uint8Array {
  if (value === undefined) throw invalid(action, "the value is undefined; delete() removes a key");
  try {
    const bytes: unknown = codec.encode(value);
    // The bytes wait in the transaction, and another codec may reuse its buffer meanwhile.
    if (bytes instanceof Uint8Array) return ownCodecs.has(codec) ? bytes : new Uint8Array(bytes);
    throw new TypeError(`the codec returned ${kindOf(bytes)}, not bytes`);
  } catch (error) {
    if (error instanceof DepthError)
      throw new AlthingError("VALUE_TOO_DEEP", `Cannot ${action}: ${error.message}`, { cause: error });
    throw invalid(action, messageOf(error), { cause: error });
  }
}

/** Fails with REQUEST_INVALID. A scan passes `key`, because its caller does not know which entry failed. */
export function decodeValue<V>(action: string, codec: ValueCodec<V>, bytes: Uint8Array, key?: Key): V {
  try {
    // The bytes may be a tablet's memory. Another codec may return a view of them, which the application may change.
    return codec.decode(ownCodecs.has(codec) ? bytes : new Uint8Array(bytes));
  } catch (error) {
    const value = key === undefined ? "the stored value" : `the value of ${formatKey(key)}`;
    const why = `this codec cannot read ${value}: ${messageOf(error)}; use the codec that wrote it`;
    throw invalid(action, why, { cause: error });
  }
}

/** Values that are deeper than `DEPTH_MAX`. */
class DepthError extends TypeError {}

/** Many programs and libraries fail on values that are nested a few thousand levels deep. */
export const DEPTH_MAX = 1_000;

interface Violation {
  readonly path: string;
  readonly what: string;
}

function checkJson(value: JsonCompatible): void {
  const violation = violationIn(value, DEPTH_MAX);
  if (violation === undefined) return;
  const { path, what } = violation;
  throw new TypeError(`JSON cannot hold ${what}${path === "" ? "" : ` (at ${path.slice(1)})`}`);
}

/** undefined: the value is read back from JSON unchanged. */
function violationIn(value: unknown, depth: number): Violation | undefined {
  switch (typeof value) {
    case "string":
    case "boolean":
      return undefined;
    case "number":
      return Number.isFinite(value) ? undefined : { path: "", what: String(value) };
    case "object":
      if (value === null) return undefined;
      if (depth === 0)
        throw new DepthError(`the value is nested more than ${DEPTH_MAX} levels deep, or contains itself`);
      if (Array.isArray(value)) return violationInArray(value, depth - 1);
      return isPlain(value) ? violationInObject(value, depth - 1) : { path: "", what: kindOf(value) };
    default:
      return { path: "", what: kindOf(value) };
  }
}

function violationInArray(values: readonly unknown[], depth: number): Violation | undefined {
  for (let i = 0; i < values.length; i++) {
    const violation = violationIn(values[i], depth);
    if (violation !== undefined) return { path: `.${i}${violation.path}`, what: violation.what };
  }
  return undefined;
}

function violationInObject(value: object, depth: number): Violation | undefined {
  for (const [name, inner] of Object.entries(value)) {
    const violation = inner === undefined ? undefined : violationIn(inner, depth);
    if (violation !== undefined) return { path: `.${name}${violation.path}`, what: violation.what };
  }
  return undefined;
}
