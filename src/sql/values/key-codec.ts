/**
 * The order-preserving key encoding of tables and indexes: the bytes sort as the values do.
 *
 * sql-key/byte-order. compare(a, b) agrees with the byte order, ascending and descending, for every type, including
 *     NULLs and when other columns follow. The exception is a descending bytea at the very end of a key: there a value
 *     sorts before those that only append zero bytes to it. The planner accounts for that.
 * sql-key/canonical. Equal values have equal bytes: 1.0 and 1.00, '1 month' and '30 days', −0 and 0. So a unique index
 *     treats them as duplicates.
 *
 * Because of sql-key/canonical, a key does not preserve how a number was written. So a row stores all its columns
 * (`row-codec.ts`), including the key columns.
 *
 * Each value begins with a tag byte that is unique to its kind; the tag of NULL is below or above all others.
 * Descending columns have all bytes inverted, except the tag of NULL.
 *
 *     (7, 'ab')       19 07 | 30 61 62 00
 *     (7 desc, 'ab')  e6 f8 | 30 61 62 00
 *
 * In the order of a locale, a string has its weights and a zero before its text. A nondeterministic one omits the text.
 *
 * Source  the tuple layer of FoundationDB (specification "tuple.md") for integers, zero bytes in text, and
 *         floating-point numbers.
 */

import { ByteWriter, concatBytes, EMPTY_BYTES, utf8 } from "../../base/bytes.ts";
import { sha256 } from "../../base/sha256.ts";
import { SqlError } from "../sql-error.ts";
import type { TextOrder } from "./collation/locale-order.ts";
import { comparedText } from "./collation.ts";
import { intervalMicros, withoutPadding } from "./comparison.ts";
import { isList, isNumber, isObject } from "./jsonb-text.ts";
import type { Numeric } from "./numeric.ts";
import type { SqlType, SqlTypes, ValueCodec } from "./sql-type.ts";
import type { EnumValue, Interval, Jsonb, JsonNode, SqlArray, SqlRecord, SqlValue, TimeWithZone } from "./sql-value.ts";
import { readInteger } from "./stored-value.ts";
import { parseHex } from "./text-types.ts";

export interface KeyColumn {
  readonly type: SqlType;
  readonly isDescending: boolean;
  readonly areNullsFirst: boolean;
  /** For strings and their arrays. Absent: by code points, whatever the collation of `type`. */
  readonly order?: TextOrder | undefined;
  /** A long value is replaced by a digest of its key. Then only sql-key/canonical holds. */
  readonly isHashed?: true | undefined;
}

export const NULL_FIRST = 0x02;
export const NULL_LAST = 0xfd;
const END = 0x08;
const FALSE = 0x0a;
export const TRUE = 0x0b;
/** The code of zero. An integer of n bytes (up to ten, for intervals) adds n to it, a negative one subtracts n. */
export const INTEGER = 0x1c;
const FLOAT = 0x28;
const TEXT = 0x30;
const BYTES = 0x38;
const UUID = 0x3a;
export const NUMERIC = {
  "-infinity": 0x40,
  negative: 0x41,
  zero: 0x42,
  positive: 0x43,
  infinity: 0x44,
  nan: 0x45,
} as const;
const JSON_SCALARS = { null: 0x50, string: 0x51, number: 0x52, boolean: 0x53, list: 0x54, object: 0x55 } as const;
const CUSTOM = 0x60;
export const DIGEST = 0x68;
const UNHASHED_BYTES_MAX = 128;
/** Longer values may share a digest, so a lookup tests its rows again. */
const HASHED_BYTES_MAX = 64 * 1024;
/** In arrays and records NULL comes last. */
const ITEM_NULL = 0x70;

export function writeKey(out: ByteWriter, value: SqlValue, column: KeyColumn, types: SqlTypes): void {
  if (value === null) {
    out.u8(column.areNullsFirst ? NULL_FIRST : NULL_LAST);
    return;
  }
  if (!column.isDescending && column.isHashed !== true) {
    writeValue(out, value, column.type, types, column.order);
    return;
  }
  const inner = new ByteWriter(32);
  writeValue(inner, value, column.type, types, column.order);
  const key = inner.finish();
  if (column.isDescending) for (const byte of key) out.u8(0xff - byte);
  else if (key.length <= UNHASHED_BYTES_MAX) out.raw(key);
  else out.u8(DIGEST).raw(sha256(key.subarray(0, HASHED_BYTES_MAX)));
}

/** Reused for every key, and replaced after a long key has grown it. */
let scratch = new ByteWriter(256);
const SCRATCH_BYTES_MAX = 64 * 1024;

/** Far above the longest key that can be stored. */
const VALUE_LENGTH_MAX = 1024 * 1024;

/** Converting a long number to decimal is slow, although its trailing zeros take no space in the key. */
const LONG_DIGITS = 1_000;
/** The digits of all long numbers in one key: about 0.1 s. */
const LONG_DIGITS_MAX = 1_000_000;
let digitsLeft = Number.POSITIVE_INFINITY;

/** The rest of a longer value cannot change its order among stored keys, and encoding it would block the event loop. */
function truncated(value: SqlValue, { type }: KeyColumn): SqlValue {
  if (typeof value === "string")
    return value.length > VALUE_LENGTH_MAX && type.representation === "text" ? value.slice(0, VALUE_LENGTH_MAX) : value;
  return value instanceof Uint8Array && value.length > VALUE_LENGTH_MAX ? value.subarray(0, VALUE_LENGTH_MAX) : value;
}

/** Encodes the leading columns of an index key after `prefix`. More columns may follow. */
export function encodeKey(
  values: readonly SqlValue[],
  columns: readonly KeyColumn[],
  types: SqlTypes,
  prefix: Uint8Array = EMPTY_BYTES,
): Uint8Array {
  const out = scratch.clear().raw(prefix);
  digitsLeft = LONG_DIGITS_MAX;
  try {
    // i is below both lengths
    for (let i = 0; i < values.length; i++) {
      const column = columns[i] as KeyColumn;
      writeKey(out, truncated(values[i] as SqlValue, column), column, types);
    }
  } finally {
    digitsLeft = Number.POSITIVE_INFINITY;
  }
  const bytes = new Uint8Array(out.length);
  out.copyTo(bytes, 0);
  if (out.length > SCRATCH_BYTES_MAX) scratch = new ByteWriter(256);
  return bytes;
}

/**
 * Writes what `writeKey` would for the stored value in `row[from, to)` (`stored-value.ts`), without decoding it.
 * Returns the end of its output, or −1 if it leaves this value to `writeKey`.
 */
export function putStoredKey(
  { type: { representation }, isDescending, order, isHashed }: KeyColumn,
  row: Uint8Array,
  from: number,
  to: number,
  out: Uint8Array,
  at: number,
): number {
  if (at + to - from + 2 > out.length || order !== undefined || isHashed === true) return -1;
  let end = at + 1;
  if (representation === "integer" || representation === "bigint") {
    const value = to - from < 8 || representation === "integer" ? readInteger(row, from, to) : readSafe(row, from);
    if (!Number.isSafeInteger(value)) return -1;
    end = putInteger(value, out, at);
  } else if (representation === "text" || representation === "padded-text" || representation === "uuid") {
    let last = to;
    if (representation === "padded-text") while (last > from && row[last - 1] === 0x20) last--;
    out[at] = representation === "uuid" ? UUID : TEXT;
    for (let i = from; i < last; i++) {
      if ((out[end++] = row[i] as number) === 0 && representation !== "uuid") return -1; // i is within the row
    }
    if (representation !== "uuid") out[end++] = 0;
  } else return -1;
  if (isDescending) for (let i = at; i < end; i++) out[i] = 0xff - (out[i] as number); // just written
  return end;
}

/** Reads a little-endian 64-bit integer. The result is exact if it is a safe integer. */
const readSafe = (row: Uint8Array, at: number): number =>
  readInteger(row, at + 4, at + 8) * 0x1_0000_0000 + (readInteger(row, at, at + 4) >>> 0);

const integer = new Uint8Array(9);

/** Returns the position after the key. */
function putInteger(value: number, out: Uint8Array, at: number): number {
  const size = Math.abs(value);
  const low = size >>> 0;
  const high = size > 0xffff_ffff ? Math.floor(size / 0x1_0000_0000) : 0;
  const count = high === 0 ? (39 - Math.clz32(low)) >> 3 : 4 + ((39 - Math.clz32(high)) >> 3);
  const mask = value < 0 ? 0xff : 0;
  out[at] = value < 0 ? INTEGER - count : INTEGER + count;
  for (let i = 0; i < count; i++) out[at + count - i] = mask ^ (i < 4 ? low >>> (8 * i) : high >>> (8 * (i - 4)));
  return at + 1 + count;
}

// The casts below are safe, because the type's representation determines the value's type.
function writeValue(out: ByteWriter, value: SqlValue, type: SqlType, types: SqlTypes, order?: TextOrder): void {
  if (order !== undefined && type.element === undefined) {
    const text = comparedText(type, value);
    writeBytes(order.writeWeights(out.u8(TEXT), text).u8(0), utf8(order.tailOf(text)));
    return;
  }
  switch (type.representation) {
    case "boolean":
      out.u8(value === true ? TRUE : FALSE);
      return;
    case "integer":
      writeInteger(out, value as number);
      return;
    case "bigint":
      writeBigint(out, value as bigint);
      return;
    case "float4":
    case "float8":
      writeFloat(out, value as number);
      return;
    case "numeric":
      writeNumber(out, value as Numeric);
      return;
    case "text":
      writeBytes(out.u8(TEXT), utf8(value as string));
      return;
    case "padded-text":
      writeBytes(out.u8(TEXT), utf8(withoutPadding(value as string)));
      return;
    case "bytes":
      writeBytes(out.u8(BYTES), value as Uint8Array);
      return;
    case "uuid":
      out.u8(UUID).raw(parseHex((value as string).replaceAll("-", "")));
      return;
    case "interval":
      writeBigint(out, intervalMicros(value as Interval));
      return;
    case "time-with-zone": {
      const { micros, zoneWest } = value as TimeWithZone;
      writeInteger(out, micros + zoneWest * 1_000_000);
      writeInteger(out, zoneWest);
      return;
    }
    case "jsonb":
      writeJson(out, (value as Jsonb).root);
      return;
    case "enum":
      writeFloat(out, (value as EnumValue).order);
      return;
    case "array":
      writeArray(out, value as SqlArray, type.element as SqlType, types, order); // array types have an element type
      return;
    case "record":
      writeRecord(out, value as SqlRecord, types);
      return;
    case "custom":
      writeSortKey(out, (type.codec as ValueCodec).sortKey(value));
      return;
  }
}

/** 00 becomes 01 01, 01 becomes 01 02, and 00 terminates the value. So no key is a prefix of another. */
function writeSortKey(out: ByteWriter, key: Uint8Array): void {
  out.u8(CUSTOM);
  for (const byte of key.subarray(0, VALUE_LENGTH_MAX)) {
    if (byte < 2) out.u8(1).u8(byte + 1);
    else out.u8(byte);
  }
  out.u8(0);
}

function writeInteger(out: ByteWriter, value: number): void {
  out.part(integer, 0, putInteger(value, integer, 0));
}

function writeBigint(out: ByteWriter, value: bigint): void {
  if (value >= Number.MIN_SAFE_INTEGER && value <= Number.MAX_SAFE_INTEGER) {
    writeInteger(out, Number(value));
    return;
  }
  const size = value < 0n ? -value : value;
  let hex = size.toString(16);
  if (hex.length % 2 !== 0) hex = `0${hex}`;
  const bytes = parseHex(hex);
  out.u8(value < 0n ? INTEGER - bytes.length : INTEGER + bytes.length);
  for (const byte of bytes) out.u8(value < 0n ? 0xff - byte : byte);
}

const float = new DataView(new ArrayBuffer(8));

/** IEEE 754 bits, big-endian. The sign bit is inverted; for a negative number, all bits are. */
function writeFloat(out: ByteWriter, value: number): void {
  float.setFloat64(0, value === 0 ? 0 : Number.isNaN(value) ? Number.NaN : value);
  const isNegative = (float.getUint8(0) & 0x80) !== 0;
  out.u8(FLOAT);
  for (let i = 0; i < 8; i++) {
    const byte = float.getUint8(i);
    out.u8(isNegative ? 0xff - byte : i === 0 ? byte | 0x80 : byte);
  }
}

/**
 * The decimal exponent, then the digits in pairs without trailing zeros. Each pair is one byte from 1 to 100, so that 0
 * can terminate them.
 *
 *     12.5 = 0.125 · 10^2    exponent 2, pairs 12 50
 */
function writeNumber(out: ByteWriter, value: Numeric): void {
  if (value.kind !== "finite") {
    out.u8(NUMERIC[value.kind]);
    return;
  }
  const { coefficient, scale } = value;
  if (coefficient === 0n) {
    out.u8(NUMERIC.zero);
    return;
  }
  const isNegative = coefficient < 0n;
  const digits = (isNegative ? -coefficient : coefficient).toString();
  if (digits.length > LONG_DIGITS && (digitsLeft -= digits.length) < 0)
    throw new SqlError("54000", `the numbers in a key can have at most ${LONG_DIGITS_MAX} digits in total`);
  const exponent = digits.length - scale;
  const mask = isNegative ? 0xff : 0;
  out.u8(isNegative ? NUMERIC.negative : NUMERIC.positive);
  writeInteger(out, isNegative ? -exponent : exponent);
  let end = digits.length;
  while (digits.charCodeAt(end - 1) === 0x30) end--;
  for (let i = 0; i < end; i += 2) {
    const high = digits.charCodeAt(i) - 0x30;
    const low = i + 1 < end ? digits.charCodeAt(i + 1) - 0x30 : 0;
    out.u8(mask ^ (high * 10 + low + 1));
  }
  out.u8(mask);
}

/** A zero byte is escaped as 00 ff. A single zero terminates the value, and the next byte is always below ff. */
function writeBytes(out: ByteWriter, bytes: Uint8Array): void {
  if (!bytes.includes(0)) {
    out.raw(bytes).u8(0);
    return;
  }
  for (const byte of bytes) {
    out.u8(byte);
    if (byte === 0) out.u8(0xff);
  }
  out.u8(0);
}

function writeItem(out: ByteWriter, item: SqlValue, type: SqlType, types: SqlTypes, order?: TextOrder): void {
  if (item === null) out.u8(ITEM_NULL);
  else writeValue(out, item, type, types, order);
}

function writeArray(out: ByteWriter, array: SqlArray, element: SqlType, types: SqlTypes, order?: TextOrder): void {
  for (const item of array.items) writeItem(out, item, element, types, order);
  out.u8(END); // smaller than any item, so the shorter array comes first
  writeInteger(out, array.lengths.length);
  for (const length of array.lengths) writeInteger(out, length);
  for (const bound of array.lowerBounds) writeInteger(out, bound);
}

function writeRecord(out: ByteWriter, record: SqlRecord, types: SqlTypes): void {
  for (const [i, field] of record.fields.entries()) {
    const type = types.byOid(record.typeOids[i] ?? 0);
    if (type !== undefined) writeItem(out, field, type, types);
  }
  out.u8(END);
}

/** See `jsonb-order.ts`. A root scalar counts as a one-element array, and sorts before a real one. */
function writeJson(out: ByteWriter, root: JsonNode): void {
  if (isObject(root)) {
    out.u8(JSON_SCALARS.object);
    writeNode(out, root);
    return;
  }
  out.u8(JSON_SCALARS.list);
  writeInteger(out, isList(root) ? root.length : 1);
  out.u8(isList(root) ? TRUE : FALSE);
  writeNode(out, root);
}

function writeNode(out: ByteWriter, node: JsonNode): void {
  if (node === null) out.u8(JSON_SCALARS.null);
  else if (typeof node === "string") writeBytes(out.u8(JSON_SCALARS.string), utf8(node));
  else if (typeof node === "boolean") out.u8(JSON_SCALARS.boolean).u8(node ? TRUE : FALSE);
  else if (isNumber(node)) writeNumber(out.u8(JSON_SCALARS.number), node);
  else if (isList(node)) {
    writeInteger(out.u8(JSON_SCALARS.list), node.length);
    for (const item of node) writeNode(out, item);
  } else if (isObject(node)) {
    writeInteger(out.u8(JSON_SCALARS.object), node.size);
    for (const [key, value] of node) {
      writeBytes(out, utf8(key));
      writeNode(out, value);
    }
  }
}

/**
 * The exclusive end of the keys whose first columns equal those of `prefix`. The key of the bytea `61` is `61 00`, and
 * that of `61 00` is `61 00 ff 00`. No following column begins with `ff`, so the range ends there.
 */
export const afterColumns = (prefix: Uint8Array): Uint8Array => concatBytes([prefix, Uint8Array.of(0xff)]);
