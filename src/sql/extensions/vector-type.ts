/**
 * Values of pgvector's types `vector` and `halfvec`: up to 16,000 finite numbers of single or half precision. In
 * memory, both have single precision.
 * Source  pgvector 0.8, for the formats and the messages.
 */
import type { ByteWriter } from "../../base/bytes.ts";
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
}

/** What the two types differ in. */
export class VectorKind {
  readonly name: "vector" | "halfvec";
  readonly itemBytes: number;
  /** Rounds to the precision of the type. */
  readonly round: (item: number) => number;

  constructor(name: VectorKind["name"]) {
    this.name = name;
    this.itemBytes = name === "vector" ? 4 : 2;
    this.round = name === "vector" ? Math.fround : (item) => Math.f16round(Math.fround(item));
  }

  /** Fails unless the numbers are a valid vector. */
  of(numbers: ArrayLike<number>): Vector {
    this.checkDimensions(numbers.length);
    const items = new Float32Array(numbers);
    for (let i = 0; i < items.length; i++) items[i] = this.itemOf(items[i] as number); // in bounds
    return new Vector(items);
  }

  checkDimensions(count: number): void {
    if (count < 1) throw new SqlError("22000", `${this.name} must have at least 1 dimension`);
    if (count > DIMENSIONS_MAX)
      throw new SqlError("54000", `${this.name} cannot have more than ${DIMENSIONS_MAX} dimensions`);
  }

  /** `text`: as the user has written the number. */
  itemOf(single: number, text?: string): number {
    const item = this.round(single);
    if (Number.isFinite(item)) return item;
    if (Number.isFinite(single)) throw this.outOfRange(text ?? float4Text(single));
    throw new SqlError("22000", `${Number.isNaN(item) ? "NaN" : "infinite value"} not allowed in ${this.name}`);
  }

  outOfRange(text: string): SqlError {
    return new SqlError("22003", `"${text}" is out of range for type ${this.name}`);
  }

  /** The numbers of a stored value, over a buffer whose bytes the caller fills. */
  storedItems(buffer: ArrayBuffer): Float32Array | Float16Array {
    return this.name === "vector" ? new Float32Array(buffer) : new Float16Array(buffer);
  }
}

export const vectorKind: VectorKind = new VectorKind("vector");
export const halfvecKind: VectorKind = new VectorKind("halfvec");

function fit(vector: Vector, typmod: number): Vector {
  if (typmod < 0 || vector.items.length === typmod) return vector;
  throw new SqlError("22000", `expected ${typmod} dimensions, not ${vector.items.length}`);
}

/** A buffer costs more than filling it, so this many decoded vectors share one. */
const SHARED_VECTORS = 8;
const shared = { buffer: new ArrayBuffer(0), used: 0, count: 0 };

function allocate(count: number): Float32Array {
  if (shared.used === shared.buffer.byteLength || shared.count !== count)
    Object.assign(shared, {
      buffer: new ArrayBuffer(4 * count * (shared.count === count ? SHARED_VECTORS : 1)),
      used: 0,
      count,
    });
  shared.used += 4 * count;
  return new Float32Array(shared.buffer, shared.used - 4 * count, count);
}

let parsed: Float32Array | undefined;

function parse(text: string, kind: VectorKind): Vector {
  const invalid = (detail?: string): SqlError =>
    new SqlError("22P02", `invalid input syntax for type ${kind.name}: "${text}"`, { detail });
  const trimmed = trimSpaces(text);
  if (!trimmed.startsWith("[")) throw invalid('Vector contents must start with "[".');
  const closing = trimmed.indexOf("]");
  const end = closing < 0 ? trimmed.length : closing;
  if (closing >= 0 && trimSpaces(trimmed.slice(1, end)) === "") kind.checkDimensions(0);
  const items = (parsed ??= new Float32Array(DIMENSIONS_MAX));
  let count = 0;
  for (let from = 1; from <= end; count++) {
    const comma = trimmed.indexOf(",", from);
    const to = comma < 0 || comma > end ? end : comma;
    let item = kind.round(plainDecimal(trimmed, from, to));
    if (!Number.isFinite(item)) {
      const part = trimSpaces(trimmed.slice(from, to));
      const single = parseItem(part, kind);
      if (single === undefined) throw invalid();
      item = kind.itemOf(single, part);
    }
    if (count === DIMENSIONS_MAX) kind.checkDimensions(count + 1);
    items[count] = item;
    from = to + 1;
  }
  if (closing < 0) throw invalid();
  if (end < trimmed.length - 1) throw invalid("Junk after closing right brace.");
  return new Vector(items.slice(0, count));
}

const POWERS_OF_TEN = Float64Array.from({ length: 23 }, (_, i) => Number(`1e${i}`));
/** More than the relative error of 22 steps in double precision. */
const MARGIN = 2 ** -46;

/** The nearest float4 to a number like ` -0.125`. NaN: it has another form, or is almost halfway between two. */
function plainDecimal(text: string, from: number, to: number): number {
  if (text.charCodeAt(from) === 0x20) from++;
  const isNegative = text.charCodeAt(from) === 0x2d;
  if (isNegative) from++;
  if (to <= from || to - from > POWERS_OF_TEN.length) return Number.NaN;
  let digits = 0;
  let point = -1;
  for (let at = from; at < to; at++) {
    const digit = text.charCodeAt(at) - 0x30;
    if (digit >= 0 && digit <= 9) digits = digits * 10 + digit;
    else if (digit === -2 && point < 0 && at > from) point = at;
    else return Number.NaN;
  }
  const value = point < 0 ? digits : digits / (POWERS_OF_TEN[to - point - 1] as number); // in bounds
  const single = Math.fround(value * (1 + MARGIN));
  if (single !== Math.fround(value * (1 - MARGIN))) return Number.NaN;
  return isNegative ? -single : single;
}

/** Unlike for `real`, a number that is too small becomes zero. */
function parseItem(text: string, kind: VectorKind): number | undefined {
  try {
    return parseFloatText(text, "real");
  } catch (error) {
    if (hasState(error, "22P02")) return undefined;
    if (!hasState(error, "22003")) throw error;
    if (Math.abs(Number(text)) < 1) return Math.fround(Number(text));
    throw kind.outOfRange(text);
  }
}

/** Two bytes for the number of dimensions, two zero bytes, and the numbers. */
const binaryOf = ({ items }: Vector, { itemBytes }: VectorKind): Uint8Array =>
  fixedBytes(4 + itemBytes * items.length, (view) => {
    view.setInt16(0, items.length);
    for (let i = 0; i < items.length; i++) {
      if (itemBytes === 4) view.setFloat32(4 + 4 * i, items[i] ?? 0);
      else view.setFloat16(4 + 2 * i, items[i] ?? 0);
    }
  });

function readBinary(bytes: Uint8Array, kind: VectorKind): Vector {
  const header = binaryView(bytes.subarray(0, 4), 4);
  const [count, unused] = [header.getInt16(0), header.getInt16(2)];
  kind.checkDimensions(count);
  if (unused !== 0) throw new SqlError("22000", `expected unused to be 0, not ${unused}`);
  const view = binaryView(bytes, 4 + kind.itemBytes * count);
  const items = new Float32Array(count);
  for (let i = 0; i < count; i++)
    items[i] = kind.itemOf(kind.itemBytes === 4 ? view.getFloat32(4 + 4 * i) : view.getFloat16(4 + 2 * i));
  return new Vector(items);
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

export const typeOfKind = (kind: VectorKind): ExtensionType => ({
  name: kind.name,
  functionPrefix: `${kind.name}_`,
  representation: "custom",
  category: "U",
  codec: {
    // In the byte order of the machine, which is little-endian on all supported ones. So decoding is one copy.
    write: (out: ByteWriter, { items }: Vector) => {
      const stored = kind.itemBytes === 4 ? items : new Float16Array(items);
      out.raw(new Uint8Array(stored.buffer, stored.byteOffset, stored.byteLength));
    },
    read: (bytes) => {
      const items = allocate(bytes.length / kind.itemBytes);
      if (kind.itemBytes === 4) new Uint8Array(items.buffer, items.byteOffset, bytes.length).set(bytes);
      else items.set(kind.storedItems(new Uint8Array(bytes).buffer));
      return new Vector(items);
    },
    sortKey,
  },
  compare: compareVectors,
  parse: (text, typmod) => fit(parse(text, kind), typmod),
  textOf: ({ items }: Vector) => `[${Array.from(items, (item) => float4Text(item)).join()}]`,
  binaryOf: (value: Vector) => binaryOf(value, kind),
  readBinary: (bytes, typmod) => fit(readBinary(bytes, kind), typmod),
  coerce: fit,
  typmodOf(modifiers) {
    const count = Number(modifiers[0]);
    if (modifiers.length !== 1 || !Number.isInteger(count)) throw new SqlError("22023", "invalid type modifier");
    if (count >= 1 && count <= DIMENSIONS_MAX) return count;
    const rule = count < 1 ? "must be at least 1" : `cannot exceed ${DIMENSIONS_MAX}`;
    throw new SqlError("22023", `dimensions for type ${kind.name} ${rule}`);
  },
  modifierText: (typmod) => `(${typmod})`,
});
