/**
 * Keys and values in the JSON of the API. Each is an object with one field, whose name says how the value is written.
 *
 * - A key is `{ "text": "greeting" }`, `{ "tuple": ["user", 7] }` or `{ "base64": "…" }`. These are the three forms of
 *   `database/database-key.ts`, so programs in TypeScript and in other languages use the same keys. The boundary of a
 *   tablet may be none of them. Then it is `{ "stored": "…" }`: the stored bytes in base64.
 * - A value is `{ "text": … }` or `{ "base64": … }`. A request may also contain `{ "json": … }`, which stands for the
 *   bytes of that JSON.
 * - Parts of a tuple that JSON does not have are objects too: `{ "base64": … }`, `{ "float64": 1.5 }`, `{ "integer":
 *   "9007199254740993" }`. A `float64` may also be `"-0"`, `"Infinity"`, `"-Infinity"` or `"NaN"`.
 *
 * A response writes bytes as `text` if they are UTF-8, otherwise as `base64`.
 * Source  RFC 4648, section 4 (base64; only the canonical encoding is accepted); RFC 8259, section 8.1 (JSON is UTF-8).
 */
import { BytesError, equalBytes, fromValidUtf8, utf8 } from "../base/bytes.ts";
import { decodeKey, encodeKey, type Key } from "../database/database-key.ts";
import { float64, type Tuple, type TupleElement } from "../keyspace/tuple.ts";

export type BytesJson = { readonly text: string } | { readonly base64: string };
export type PartJson =
  | null
  | boolean
  | number
  | string
  | { readonly base64: string }
  | { readonly float64: number | string }
  | { readonly integer: string }
  | readonly PartJson[];
export type KeyJson = BytesJson | { readonly tuple: readonly PartJson[] } | { readonly stored: string };

export function valueToJson(bytes: Uint8Array): BytesJson {
  const text = fromValidUtf8(bytes);
  return text === undefined ? { base64: bytes.toBase64() } : { text };
}

/** The JSON of a stored key. */
export function keyToJson(stored: Uint8Array): KeyJson {
  const key = keyOf(stored);
  if (key === undefined) return { stored: stored.toBase64() };
  if (typeof key === "string") return { text: key };
  return key instanceof Uint8Array ? { base64: key.toBase64() } : { tuple: key.map(partToJson) };
}

/** undefined: these stored bytes are not the encoding of any key. */
function keyOf(stored: Uint8Array): Key | undefined {
  try {
    const key = decodeKey(stored);
    // Decoding replaces invalid UTF-8, so encoding the text again gives other bytes.
    return equalBytes(encodeKey("show", key, stored.length), stored) ? key : undefined;
  } catch {
    return undefined;
  }
}

function partToJson(part: TupleElement): PartJson {
  if (typeof part === "bigint") return { integer: String(part) };
  if (part === null || typeof part !== "object") return part;
  if (part instanceof Uint8Array) return { base64: part.toBase64() };
  return "type" in part ? { float64: floatToJson(part.value) } : part.map(partToJson);
}

/** `JSON.stringify` would write these as 0 or null. */
const SPECIAL_FLOATS: readonly unknown[] = ["-0", "Infinity", "-Infinity", "NaN"];

function floatToJson(value: number): number | string {
  if (Object.is(value, -0)) return "-0";
  return Number.isFinite(value) ? value : String(value);
}

/** A limit on nested tuples, because decoding them is recursive and would otherwise overflow the stack. */
const DEPTH_MAX = 64;

/** Throws `BytesError` for values that a tuple cannot contain. */
export function tupleOf(parts: readonly unknown[], depth = 1): Tuple {
  if (depth > DEPTH_MAX) throw new BytesError(`tuples are nested more than ${DEPTH_MAX} levels deep`);
  return parts.map((part): TupleElement => {
    if (part === null || typeof part === "boolean" || typeof part === "string") return part;
    if (typeof part === "number") {
      if (Number.isSafeInteger(part)) return part;
      throw new BytesError(`${part} is not an exact integer: write {"float64": 1.5} or {"integer": "…"}`);
    }
    if (Array.isArray(part)) return tupleOf(part, depth + 1);
    const [[name, value] = [], ...more] = typeof part === "object" ? Object.entries(part) : [];
    const isOne = more.length === 0;
    const isFloat = typeof value === "number" || SPECIAL_FLOATS.includes(value);
    if (isOne && name === "float64" && isFloat) return float64(Number(value));
    if (isOne && name === "integer" && typeof value === "string" && /^-?\d{1,20}$/.test(value)) return BigInt(value);
    const bytes = isOne && name === "base64" && typeof value === "string" ? fromBase64(value) : undefined;
    if (bytes !== undefined) return bytes;
    throw new BytesError('an object in a tuple must be {"base64": …}, {"float64": 1.5} or {"integer": "…"} of 64 bits');
  });
}

/** undefined: the string contains a lone surrogate, which UTF-8 cannot encode. */
export function bytesOfText(text: string): Uint8Array | undefined {
  return text.isWellFormed() ? utf8(text) : undefined;
}

/** undefined: the string is not canonical base64 with padding (RFC 4648). */
export function fromBase64(text: string): Uint8Array | undefined {
  try {
    const bytes = Uint8Array.fromBase64(text);
    return bytes.toBase64() === text ? bytes : undefined;
  } catch {
    return undefined;
  }
}
