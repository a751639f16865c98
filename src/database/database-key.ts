/**
 * Application keys and their encoding. A key is a string, bytes, or a tuple, which sorts by its parts.
 * Source  section "Keys and values" of `docs/guide/transactions.md`; tuples as in `keyspace/tuple.ts`.
 *
 * - Each of the three forms has its own key range: tuples first, then strings, then bytes. So a key is read back in the
 *   form in which it was written, and `"a"` is a different key from `["a"]`.
 * - Strings sort by code points, bytes as with memcmp.
 */
import { compareBytes, EMPTY_BYTES, fromUtf8, utf8 } from "../base/bytes.ts";
import { type KeyRange, prefixRange } from "../keyspace/key-range.ts";
import {
  decodeTuple,
  encodeTuple,
  type Tuple,
  type TupleElement,
  TupleSequence,
  tupleRange,
} from "../keyspace/tuple.ts";
import { invalid, kindOf, tooLarge } from "./database-errors.ts";

export type Key = string | Uint8Array | Tuple;

/** The form of a key without its value: the type of the keys that a scan between such keys returns. */
export type KeyForm<K extends Key> = K extends string ? string : K extends Uint8Array ? Uint8Array : Tuple;

/** The range of a scan: all keys, those with a `prefix`, or those from `from` (inclusive) to `to` (exclusive). */
export interface Span<K extends Key = Key> {
  readonly prefix?: K;
  readonly from?: K;
  readonly to?: K;
}

/** The first byte of encoded strings and bytes. The first byte of every tuple is smaller. */
const STRING = 0x50;
const BYTES = 0x58;

const tuples: KeyRange = { from: EMPTY_BYTES, to: Uint8Array.of(STRING) };
const strings: KeyRange = prefixRange(Uint8Array.of(STRING));
const byteStrings: KeyRange = prefixRange(Uint8Array.of(BYTES));
const allKeys: KeyRange = { from: EMPTY_BYTES, to: byteStrings.to };

/** Fails with AlthingError REQUEST_INVALID, REQUEST_TOO_LARGE. `action` is the verb of the message: "put". */
export function encodeKey(action: string, key: Key, bytesMax: number): Uint8Array {
  const bytes = bytesOf(action, key, bytesMax);
  if (bytes.length === 0) throw invalid(action, "an empty tuple cannot be a key");
  return bytes;
}

/** Throws `BytesError` for bytes that `encodeKey` did not write. */
export function decodeKey(bytes: Uint8Array): Key {
  if (bytes[0] === STRING) return fromUtf8(bytes.subarray(1));
  return bytes[0] === BYTES ? bytes.slice(1) : decodeTuple(bytes);
}

/** Decodes the keys of a scan in sequence. */
export class KeySequence {
  readonly #tuples = new TupleSequence();

  /** As `decodeKey`. */
  next(bytes: Uint8Array): Key {
    return bytes[0] === STRING || bytes[0] === BYTES ? decodeKey(bytes) : this.#tuples.next(bytes);
  }
}

/** Fails as `encodeKey` does. The range may be empty. */
export function encodeSpan(action: string, { prefix, from, to }: Span, bytesMax: number): KeyRange {
  if (prefix !== undefined) {
    if (from !== undefined || to !== undefined) throw invalid(action, "pass either prefix, or from and to");
    const bytes = bytesOf(action, prefix, bytesMax - 1); // the end of a tuple's range is one byte longer
    if (typeof prefix === "string" || prefix instanceof Uint8Array) return prefixRange(bytes);
    return prefix.length === 0 ? tuples : tupleRange(prefix);
  }
  const bound = from ?? to;
  if (bound === undefined) return allKeys;
  const region = regionOf(bound);
  if (from !== undefined && to !== undefined && regionOf(to) !== region) {
    throw invalid(action, `from is ${kindOf(from)} and to is ${kindOf(to)}; both must have one form`);
  }
  const range: KeyRange = {
    from: from === undefined ? region.from : bytesOf(action, from, bytesMax),
    to: to === undefined ? region.to : bytesOf(action, to, bytesMax),
  };
  if (range.to !== undefined && compareBytes(range.from, range.to) > 0) {
    throw invalid(action, "from is greater than to; from is the lower end of the range, also with reverse");
  }
  return range;
}

function regionOf(key: Key): KeyRange {
  if (typeof key === "string") return strings;
  return key instanceof Uint8Array ? byteStrings : tuples;
}

function bytesOf(action: string, key: Key, bytesMax: number): Uint8Array {
  const bytes = plainBytesOf(action, key);
  if (bytes.length <= bytesMax) return bytes;
  throw tooLarge(action, "the key has", bytes.length, bytesMax);
}

function plainBytesOf(action: string, key: Key): Uint8Array {
  if (typeof key === "string") {
    if (!key.isWellFormed()) throw invalid(action, "the key contains a lone surrogate");
    return prefixed(STRING, utf8(key));
  }
  if (key instanceof Uint8Array) return prefixed(BYTES, key);
  if (!Array.isArray(key)) throw invalid(action, `a key is a string, bytes or a tuple, not ${kindOf(key)}`);
  checkParts(action, key);
  try {
    return encodeTuple(key);
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    throw invalid(action, `the key is not valid: ${error.message}`, { cause: error });
  }
}

/** For JavaScript callers; TypeScript checks this at compile time. */
function checkParts(action: string, parts: readonly unknown[]): void {
  for (const part of parts) {
    if (Array.isArray(part)) checkParts(action, part);
    else if (!isPart(part)) throw invalid(action, `a part of the key is ${kindOf(part)}, which keys cannot contain`);
  }
}

function isPart(part: unknown): boolean {
  switch (typeof part) {
    case "string":
    case "number":
    case "bigint":
    case "boolean":
      return true;
    case "object":
      return part === null || part instanceof Uint8Array || ("type" in part && part.type === "float64");
    default:
      return false;
  }
}

function prefixed(first: number, rest: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(1 + rest.length);
  bytes[0] = first;
  bytes.set(rest, 1);
  return bytes;
}

const KEY_DISPLAY_MAX = 80;

/** Formats a key for messages: on one line, and truncated if it is long. */
export function formatKey(key: Key): string {
  const text = JSON.stringify(plainOf(key));
  return text.length > KEY_DISPLAY_MAX ? `${text.slice(0, KEY_DISPLAY_MAX)}…` : text;
}

function plainOf(part: TupleElement): unknown {
  if (typeof part === "bigint") return String(part);
  if (part === null || typeof part !== "object") return part;
  if (part instanceof Uint8Array) return `0x${(part).toHex()}`;
  return "type" in part ? part.value : part.map(plainOf);
}
