/** Decodes the values of a page on demand. Numbers come in typed arrays where possible. */
import { Encodings } from "hyparquet/src/constants.js";
import { concatBytes, fromValidUtf8 } from "../../base/bytes.ts";
import { DeltaDecoder, RleDecoder } from "./integer-encodings.ts";
import type { Leaf } from "./schema.ts";
import { Cursor } from "./thrift.ts";

/** Returns the next `count` values, which are not null. */
export type ValueDecoder = (count: number) => ArrayLike<unknown>;

export interface PageContext {
  readonly leaf: Leaf;
  readonly dictionary: ArrayLike<unknown> | undefined;
  /** Accounts for memory beyond the size of the page, and throws if there is too much. */
  readonly charge: (bytes: number) => void;
}

const widths: Readonly<Record<string, number>> = { INT32: 4, FLOAT: 4, INT64: 8, DOUBLE: 8, INT96: 12 };

export function valueDecoder(encoding: number, input: Cursor, context: PageContext): ValueDecoder {
  const { leaf, dictionary } = context;
  const name = Encodings[encoding] ?? String(encoding);
  if (name.endsWith("_DICTIONARY")) {
    if (dictionary === undefined) throw new RangeError("the dictionary is missing");
    const indexes = new RleDecoder(input, input.byte());
    return (count) => lookUp(dictionary, indexes.read(count));
  }
  const decode = physicalDecoder(name, input, context);
  const { convert } = leaf;
  if (convert === undefined) return decode;
  return (count) => {
    const values = decode(count);
    const converted = new Array<unknown>(count);
    for (let i = 0; i < count; i++) converted[i] = convert(values[i] as never); // `convert` fits the physical type
    return converted;
  };
}

function physicalDecoder(encoding: string, input: Cursor, { leaf, charge }: PageContext): ValueDecoder {
  const { physical, isText } = leaf;
  const isBytes = physical.endsWith("BYTE_ARRAY");
  const each =
    (next: () => unknown): ValueDecoder =>
    (count) => {
      const values = new Array<unknown>(count);
      for (let i = 0; i < count; i++) values[i] = next();
      return values;
    };
  const eachBytes = (next: () => Uint8Array): ValueDecoder => each(isText ? () => textOf(next()) : next);
  if (physical === "BOOLEAN" && encoding === "PLAIN") {
    let [byte, bit] = [0, 0];
    return each(() => {
      if (bit % 8 === 0) byte = input.byte();
      return ((byte >> (bit++ % 8)) & 1) === 1;
    });
  }
  if (physical === "BOOLEAN" && encoding === "RLE") {
    input.skip(4);
    const bits = new RleDecoder(input, 1);
    return (count) => Array.from(bits.read(count), (bit) => bit === 1);
  }
  if (physical === "BYTE_ARRAY" && encoding === "PLAIN")
    return eachBytes(() => input.take(input.view.getUint32(input.skip(4), true)));
  const width = widths[physical] ?? leaf.length;
  if (encoding === "PLAIN") return (count) => fixedValues(leaf, width, input.take(count * width));
  if (encoding === "BYTE_STREAM_SPLIT" && width > 0) {
    const streams = input.take(input.bytes.length - input.at);
    const total = Math.floor(streams.length / width);
    const taken = new Cursor(streams.subarray(0, total));
    return (count) => {
      const first = taken.skip(count);
      const joined = new Uint8Array(count * width);
      for (let byte = 0; byte < width; byte++)
        for (let i = 0; i < count; i++) joined[i * width + byte] = streams[byte * total + first + i] ?? 0;
      return fixedValues(leaf, width, joined);
    };
  }
  if (encoding === "DELTA_BINARY_PACKED" && (physical === "INT32" || physical === "INT64")) {
    const deltas = new DeltaDecoder(input);
    return each(() => (physical === "INT32" ? Number(BigInt.asIntN(32, deltas.next())) : integerOf(deltas.next())));
  }
  if (encoding === "DELTA_LENGTH_BYTE_ARRAY" && isBytes) {
    const length = lengthsAt(input);
    return eachBytes(() => input.take(length()));
  }
  if (encoding === "DELTA_BYTE_ARRAY" && isBytes) {
    const [prefix, suffix] = [lengthsAt(input), lengthsAt(input)];
    let last: Uint8Array = new Uint8Array(0);
    return eachBytes(() => {
      const shared = new Cursor(last).take(prefix());
      charge(shared.length);
      last = concatBytes([shared, input.take(suffix())]);
      return last;
    });
  }
  throw new RangeError(`the encoding ${encoding} is not supported for ${physical}`);
}

/** Returns the delta-encoded lengths at the cursor, and moves it behind them. */
function lengthsAt(input: Cursor): () => number {
  const lengths = new DeltaDecoder(new Cursor(input.bytes.subarray(input.at)));
  new DeltaDecoder(input).skipAll();
  return () => Number(BigInt.asIntN(32, lengths.next()));
}

function textOf(bytes: Uint8Array): string {
  const text = fromValidUtf8(bytes);
  if (text === undefined) throw new RangeError("a string is not UTF-8");
  return text;
}

const integerOf = (value: bigint): number | bigint => (Number.isSafeInteger(Number(value)) ? Number(value) : value);

function fixedValues({ physical, isText }: Leaf, width: number, bytes: Uint8Array): ArrayLike<unknown> {
  // The copies are aligned.
  if (physical === "INT32") return new Int32Array(bytes.slice().buffer);
  if (physical === "DOUBLE") return new Float64Array(bytes.slice().buffer);
  if (physical === "FLOAT") return new Float32Array(bytes.slice().buffer);
  const length = bytes.length / width;
  if (physical !== "INT64") {
    const values = Array.from({ length }, (_, i) => bytes.subarray(i * width, (i + 1) * width));
    return isText ? values.map(textOf) : values;
  }
  return longsOf(new DataView(bytes.buffer, bytes.byteOffset, bytes.length), length);
}

/** In a plain array V8 stores small integers as such, so a record needs no boxed number for them. */
function longsOf(view: DataView, length: number): ArrayLike<unknown> {
  const numbers = new Array<number>(length);
  for (let i = 0; i < length; i++) {
    const low = view.getInt32(8 * i, true);
    const high = view.getInt32(8 * i + 4, true);
    if (high === low >> 31) numbers[i] = low;
    else if (high < 2 ** 21 && high > -(2 ** 21)) numbers[i] = high * 2 ** 32 + (low >>> 0);
    else return exactLongsOf(view, length);
  }
  return numbers;
}

const exactLongsOf = (view: DataView, length: number): ArrayLike<unknown> =>
  Array.from({ length }, (_, i) => integerOf(view.getBigInt64(8 * i, true)));

function lookUp(dictionary: ArrayLike<unknown>, indexes: Uint32Array): ArrayLike<unknown> {
  const { length } = indexes;
  if (dictionary instanceof Float64Array) {
    const numbers = new Float64Array(length);
    for (let i = 0; i < length; i++) numbers[i] = dictionary[indexes[i] as number] ?? beyondDictionary(); // i < length
    return numbers;
  }
  const values = new Array<unknown>(length);
  for (let i = 0; i < length; i++) values[i] = dictionary[indexes[i] as number] ?? beyondDictionary();
  return values;
}

function beyondDictionary(): never {
  throw new RangeError("an index is beyond the dictionary");
}
