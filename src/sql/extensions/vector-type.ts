/**
 * Values of pgvector's type `vector`: up to 16,000 finite single-precision numbers.
 * Source  pgvector 0.8, for the formats and the messages.
 */
import type { ByteWriter } from "../../base/bytes.ts";
import { partsOf } from "../budget/long-strings.ts";
import { hasState, SqlError } from "../sql-error.ts";
import { trimSpaces } from "../values/ascii.ts";
import { binaryView, fixedBytes } from "../values/define-type.ts";
import { float4Text, parseFloatText } from "../values/float-text.ts";
import type { CustomValue } from "../values/sql-value.ts";
import type { ExtensionType } from "./define-extension.ts";

const DIMENSIONS_MAX = 16_000;

export class Vector implements CustomValue {
  readonly items: Float32Array;
  readonly byteSize: number;

  constructor(items: Float32Array) {
    this.items = items;
    this.byteSize = items.byteLength;
  }

  /** Fails unless the numbers are a valid vector. */
  static of(numbers: ArrayLike<number>): Vector {
    checkDimensions(numbers.length);
    const items = Float32Array.from(numbers);
    for (const item of items) checkItem(item);
    return new Vector(items);
  }
}

export function checkDimensions(count: number): void {
  if (count < 1) throw new SqlError("22000", "vector must have at least 1 dimension");
  if (count > DIMENSIONS_MAX) throw new SqlError("54000", `vector cannot have more than ${DIMENSIONS_MAX} dimensions`);
}

function checkItem(item: number): number {
  if (Number.isFinite(item)) return item;
  throw new SqlError("22000", `${Number.isNaN(item) ? "NaN" : "infinite value"} not allowed in vector`);
}

function fit(vector: Vector, typmod: number): Vector {
  if (typmod < 0 || vector.items.length === typmod) return vector;
  throw new SqlError("22000", `expected ${typmod} dimensions, not ${vector.items.length}`);
}

function parse(text: string): Vector {
  const invalid = (detail?: string): SqlError =>
    new SqlError("22P02", `invalid input syntax for type vector: "${text}"`, { detail });
  const trimmed = trimSpaces(text);
  if (!trimmed.startsWith("[")) throw invalid('Vector contents must start with "[".');
  const end = trimmed.indexOf("]");
  const list = trimSpaces(trimmed.slice(1, end < 0 ? undefined : end));
  if (list === "" && end >= 0) checkDimensions(0);
  const items: number[] = [];
  for (const part of partsOf(list, ",")) {
    const item = parseItem(trimSpaces(part));
    if (item === undefined) throw invalid();
    checkDimensions(items.push(checkItem(item)));
  }
  if (end < 0) throw invalid();
  if (end < trimmed.length - 1) throw invalid("Junk after closing right brace.");
  return new Vector(Float32Array.from(items));
}

/** Unlike for `real`, a number that is too small becomes zero. */
function parseItem(text: string): number | undefined {
  try {
    return parseFloatText(text, "real");
  } catch (error) {
    if (hasState(error, "22P02")) return undefined;
    if (!hasState(error, "22003")) throw error;
    if (Math.abs(Number(text)) < 1) return Math.fround(Number(text));
    throw new SqlError("22003", `"${text}" is out of range for type vector`);
  }
}

/** Two bytes for the number of dimensions, two zero bytes, and the numbers. */
const binaryOf = ({ items }: Vector): Uint8Array =>
  fixedBytes(4 + items.byteLength, (view) => {
    view.setInt16(0, items.length);
    for (let i = 0; i < items.length; i++) view.setFloat32(4 + 4 * i, items[i] ?? 0);
  });

function readBinary(bytes: Uint8Array, typmod: number): Vector {
  const header = binaryView(bytes.subarray(0, 4), 4);
  const [count, unused] = [header.getInt16(0), header.getInt16(2)];
  checkDimensions(count);
  if (unused !== 0) throw new SqlError("22000", `expected unused to be 0, not ${unused}`);
  const view = binaryView(bytes, 4 + 4 * count);
  return fit(Vector.of(Array.from({ length: count }, (_, i) => view.getFloat32(4 + 4 * i))), typmod);
}

/** The sign bit of each number is inverted; for a negative number, all bits are. */
const sortKey = ({ items }: Vector): Uint8Array =>
  fixedBytes(items.byteLength, (view) => {
    for (const [i, item] of items.entries()) {
      view.setFloat32(4 * i, item + 0);
      view.setInt32(4 * i, view.getInt32(4 * i) ^ (item < 0 ? -1 : 1 << 31));
    }
  });

export function compareVectors({ items: a }: Vector, { items: b }: Vector): number {
  for (let i = 0; i < a.length && i < b.length; i++) {
    if (a[i] !== b[i]) return (a[i] ?? 0) < (b[i] ?? 0) ? -1 : 1;
  }
  return Math.sign(a.length - b.length);
}

export const vectorType: ExtensionType = {
  name: "vector",
  functionPrefix: "vector_",
  representation: "custom",
  category: "U",
  codec: {
    // In the byte order of the machine, which is little-endian on all supported ones. So decoding is one copy.
    write: (out: ByteWriter, { items }: Vector) =>
      void out.raw(new Uint8Array(items.buffer, items.byteOffset, items.byteLength)),
    read: (bytes) => new Vector(new Float32Array(new Uint8Array(bytes).buffer)),
    sortKey,
  },
  compare: compareVectors,
  parse: (text, typmod) => fit(parse(text), typmod),
  textOf: ({ items }: Vector) => `[${Array.from(items, (item) => float4Text(item)).join()}]`,
  binaryOf,
  readBinary,
  coerce: fit,
  typmodOf(modifiers) {
    const count = Number(modifiers[0]);
    if (modifiers.length !== 1 || !Number.isInteger(count)) throw new SqlError("22023", "invalid type modifier");
    if (count >= 1 && count <= DIMENSIONS_MAX) return count;
    const rule = count < 1 ? "must be at least 1" : `cannot exceed ${DIMENSIONS_MAX}`;
    throw new SqlError("22023", `dimensions for type vector ${rule}`);
  },
  modifierText: (typmod) => `(${typmod})`,
};
