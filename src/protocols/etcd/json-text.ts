/**
 * Reads JSON for the gateway: several values in one body, and integers over 2^53 without loss.
 */
import { BytesError, ByteWriter } from "../../base/bytes.ts";
import { messageOf } from "../../base/errors.ts";

/** A number that is not a safe integer, as text: `1e3`, `1.5`, `9223372036854775807`. */
export class JsonNumber {
  readonly source: string;

  constructor(source: string) {
    this.source = source;
  }
}

/** Parses one value. Throws `BytesError` with the message of `JSON.parse`, or with etcd's if the value is truncated. */
export function parseJson(text: string): unknown {
  try {
    // The types of the library do not have the third parameter of a reviver yet. It contains the source text.
    const reviver = (_: string, value: unknown, context?: { readonly source?: string }): unknown =>
      typeof value === "number" && context?.source !== undefined && !isPlainInteger(value, context.source)
        ? new JsonNumber(context.source)
        : value;
    return JSON.parse(text, reviver as Parameters<typeof JSON.parse>[1]);
  } catch (error) {
    if (error instanceof RangeError) throw tooDeep(); // over the limit of `JSON.parse` itself
    const reason = messageOf(error);
    const isTruncated = reason === "Unexpected end of JSON input" || reason.includes(` at position ${text.length} `);
    throw new BytesError(isTruncated ? "unexpected EOF" : reason);
  }
}

/** Messages are nested at most a hundred levels deep. Deeper values can only be in fields that are ignored. */
const DEPTH_MAX = 500;

function tooDeep(): BytesError {
  return new BytesError(`the JSON is nested deeper than ${DEPTH_MAX}`);
}

function isPlainInteger(value: number, source: string): boolean {
  return Number.isSafeInteger(value) && /^-?[0-9]+$/.test(source);
}

/** Enough for every request but a large transaction. */
const ITEMS_MAX = 10_000;

const COMMA = 0x2c;
const QUOTE = 0x22;
const BACKSLASH = 0x5c;

/**
 * Splits a byte stream into the source strings of its top-level values. Objects and arrays end at their bracket. Other
 * values end at white space, at a bracket or at the end. `parseJson` checks whether a string is valid JSON.
 */
export class JsonSplitter {
  readonly #valueBytesMax: number;
  readonly #itemsMax: number;
  /** The objects, arrays and commas of the current value. Each costs much more than a byte to convert. */
  #items = 0;
  /** The bytes of the current value. A list of chunks could have an object for each byte. */
  #value: ByteWriter | undefined;
  #depth = 0;
  #inString = false;
  #escaped = false;

  constructor(valueBytesMax: number, itemsMax: number = ITEMS_MAX) {
    this.#itemsMax = itemsMax;
    this.#valueBytesMax = valueBytesMax;
  }

  /**
   * The values that end in `chunk`. It stops after `limit` of them, and must then not be used again. Throws
   * `BytesError` if one is too large or nested too deeply. A caller that needs the values before it passes `values`.
   */
  push(chunk: Uint8Array, limit: number = Number.POSITIVE_INFINITY, values: string[] = []): string[] {
    let start = 0;
    for (let at = 0; at < chunk.length; at++) {
      if (values.length >= limit) return values;
      const byte = chunk[at] as number; // in range by the loop bound
      if (this.#inString) {
        if (this.#escaped) this.#escaped = false;
        else if (byte === BACKSLASH) this.#escaped = true;
        else if (byte === QUOTE) this.#inString = false;
        continue;
      }
      if (byte === QUOTE) this.#inString = true;
      else if (byte === COMMA) this.#countItem();
      else if (byte === 0x7b || byte === 0x5b) {
        if (this.#depth === 0) {
          this.#emitValue(chunk, start, at, values); // a value right before the bracket
          start = at;
        }
        if (++this.#depth > DEPTH_MAX) throw tooDeep();
        this.#countItem();
      } else if (byte === 0x7d || byte === 0x5d) {
        if (this.#depth > 0) this.#depth--;
        if (this.#depth === 0) {
          this.#emitValue(chunk, start, at + 1, values);
          start = at + 1;
        }
      } else if (this.#depth === 0 && (byte === 0x20 || byte === 0x0a || byte === 0x0d || byte === 0x09)) {
        this.#emitValue(chunk, start, at, values);
        start = at + 1;
      }
    }
    this.#append(chunk.subarray(start));
    return values;
  }

  /** The last value, which may be incomplete; undefined if there is none. */
  finish(): string | undefined {
    return this.#value && this.#text(this.#value);
  }

  #countItem(): void {
    if (++this.#items > this.#itemsMax) throw new BytesError(`the JSON has more than ${this.#itemsMax} items`);
  }

  #append(part: Uint8Array): void {
    if (part.length === 0) return;
    const bytes = (this.#value?.length ?? 0) + part.length;
    if (bytes > this.#valueBytesMax) throw new BytesError("a JSON value is over the size limit");
    (this.#value ??= new ByteWriter(bytes)).raw(part);
  }

  #emitValue(chunk: Uint8Array, from: number, to: number, values: string[]): void {
    this.#append(chunk.subarray(from, to));
    if (this.#value !== undefined) values.push(this.#text(this.#value));
  }

  #text(value: ByteWriter): string {
    const text = Buffer.from(value.finish()).toString("utf8");
    this.#value = undefined;
    this.#items = 0;
    return text;
  }
}
