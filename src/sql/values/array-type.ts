/** Builds the array type of an element type. */

import { ByteReader } from "../../base/bytes.ts";
import { runToEnd } from "../../base/slices.ts";
import { checkItemCount } from "../budget/size-limits.ts";
import type { Steps } from "../budget/steps.ts";
import { SqlError } from "../sql-error.ts";
import { arrayText, boundTooLarge, checkDimensions, parseArray } from "./array-text.ts";
import { defineType, invalidBinary, isOtherType } from "./define-type.ts";
import type { SqlType } from "./sql-type.ts";
import { SqlArray, type SqlValue } from "./sql-value.ts";
import { ELEMENT_BYTES } from "./value-size.ts";

export function arrayTypeOf(element: SqlType): SqlType {
  const type = defineType({
    oid: element.arrayOid,
    name: `_${element.name}`,
    sqlName: `${element.sqlName}[]`,
    schema: element.schema,
    kind: "array",
    representation: "array",
    category: "A",
    element,
    isComparable: element.isComparable,
    textOf: (value: SqlArray, environment) =>
      arrayText(value, (item) => element.textOf(item, environment), environment.budget),
    parse: (text, typmod, environment) => parseArray(text, (item) => element.parse(item, typmod, environment)),
    binaryOf: (value: SqlArray, environment) =>
      arrayBytes(
        value,
        element.oid,
        value.items.map((item) => (item === null ? null : element.binaryOf(item, environment))),
      ),
    readBinary: (bytes, typmod, environment) =>
      runToEnd(binaryArraySteps(bytes, element.oid, (item) => element.readBinary(item, typmod, environment))),
    compare: (a: SqlArray, b: SqlArray) => compareArrays(a, b, element),
    keyOf: (value: SqlArray) => keyOfArray(value, element),
    coerce: (value: SqlArray, typmod, isExplicit) =>
      new SqlArray(
        value.items.map((item) => (item === null ? null : element.coerce(item, typmod, isExplicit))),
        value.lengths,
        value.lowerBounds,
      ),
    typmodOf: (modifiers) => element.typmodOf(modifiers),
  });
  const { collationUse, order } = element;
  const uncollated = element.uncollated && arrayTypeOf(element.uncollated);
  return { ...type, collationUse, uncollated, order, nameWith: (typmod) => `${element.nameWith(typmod)}[]` };
}

/** `array[array[1, 2], array[3, 4]]`: arrays of one shape as an array with one more dimension. */
export function nestArrays(arrays: readonly (SqlArray | null)[]): SqlArray {
  const [first] = arrays;
  const lengths = first?.lengths ?? [];
  const lowerBounds = first?.lowerBounds ?? [];
  const isSame = arrays.every(
    (array) =>
      array?.lengths.length === lengths.length &&
      lengths.every((length, i) => length === array.lengths[i] && lowerBounds[i] === array.lowerBounds[i]),
  );
  if (!isSame) {
    throw new SqlError("2202E", "multidimensional arrays must have array expressions with matching dimensions");
  }
  if (lengths.length === 0) return new SqlArray([]);
  checkDimensions(lengths.length + 1);
  return new SqlArray(joinedItems(arrays), [arrays.length, ...lengths], [1, ...lowerBounds]);
}

/** Concatenates the elements of all arrays. Fails with 54000 before it allocates too many. */
function joinedItems(arrays: readonly (SqlArray | null)[]): SqlValue[] {
  checkItemCount(arrays.reduce((count, array) => count + (array?.items.length ?? 0), 0));
  const items: SqlValue[] = [];
  for (const array of arrays) for (const item of array?.items ?? []) items.push(item);
  return items;
}

/** Item by item, NULL last; then the shorter array first, then by dimensions. */
export function compareArrays(a: SqlArray, b: SqlArray, element: SqlType): number {
  const count = Math.min(a.items.length, b.items.length);
  for (let i = 0; i < count; i++) {
    const difference = compareItems(a.items[i] as SqlValue, b.items[i] as SqlValue, element); // both have it
    if (difference !== 0) return difference;
  }
  return compareNumbers(shapeOf(a), shapeOf(b));
}

const shapeOf = ({ items, lengths, lowerBounds }: SqlArray): readonly number[] => [
  items.length,
  lengths.length,
  ...lengths,
  ...lowerBounds,
];

function compareItems(a: SqlValue, b: SqlValue, element: SqlType): number {
  if (a === null || b === null) return a === b ? 0 : a === null ? 1 : -1;
  return element.compare(a, b);
}

function compareNumbers(a: readonly number[], b: readonly number[]): number {
  for (const [i, value] of a.entries()) {
    const difference = value - (b[i] ?? 0);
    if (difference !== 0) return difference;
  }
  return 0;
}

export function keyOfArray(value: SqlArray, element: SqlType): string {
  const items = value.items.map((item) => {
    if (item === null) return "-";
    const key = String(element.keyOf(item));
    return `${key.length}:${key}`; // length-prefixed, so that different lists cannot collide
  });
  return `${value.lengths.join("x")}@${value.lowerBounds.join(",")}=${items.join("")}`;
}

const HEADER_BYTES = 12;

/** The binary format before the first element, followed by `room` more bytes. */
export function arrayHeader(value: SqlArray, elementOid: number, room = 0): Uint8Array {
  const dimensions = value.lengths.length;
  const bytes = new Uint8Array(HEADER_BYTES + 8 * dimensions + room);
  const view = new DataView(bytes.buffer);
  view.setInt32(0, dimensions);
  view.setInt32(4, value.items.includes(null) ? 1 : 0);
  view.setUint32(8, elementOid);
  let at = HEADER_BYTES;
  for (const [i, length] of value.lengths.entries()) {
    view.setInt32(at, length);
    view.setInt32(at + 4, value.lowerBounds[i] ?? 1);
    at += 8;
  }
  return bytes;
}

function arrayBytes(value: SqlArray, elementOid: number, items: readonly (Uint8Array | null)[]): Uint8Array {
  const size = items.reduce((sum, item) => sum + 4 + (item?.length ?? 0), 0);
  const bytes = arrayHeader(value, elementOid, size);
  const view = new DataView(bytes.buffer);
  let at = bytes.length - size;
  for (const item of items) {
    view.setInt32(at, item?.length ?? -1);
    at += 4;
    if (item === null) continue;
    bytes.set(item, at);
    at += item.length;
  }
  return bytes;
}

/** Reads the binary format, in pieces of about `size` bytes. */
export function* binaryArraySteps(
  bytes: Uint8Array,
  elementOid: number,
  readItem: (bytes: Uint8Array) => SqlValue,
  size: number = Number.POSITIVE_INFINITY,
): Steps<SqlArray> {
  const reader = new ByteReader(bytes);
  const int32 = (): number => {
    if (reader.remaining < 4) throw new SqlError("08P01", "insufficient data left in message");
    const part = reader.raw(4);
    return new DataView(part.buffer, part.byteOffset, 4).getInt32(0);
  };
  const dimensions = int32();
  const flags = int32();
  const oid = int32() >>> 0;
  if (dimensions < 0) throw invalidBinary(`invalid number of dimensions: ${dimensions}`);
  checkDimensions(dimensions);
  if (flags !== 0 && flags !== 1) throw invalidBinary("invalid array flags");
  if (isOtherType(oid, elementOid)) throw new SqlError("42804", "wrong element type");
  const lengths: number[] = [];
  const lowerBounds: number[] = [];
  for (let i = 0; i < dimensions; i++) {
    lengths.push(int32());
    lowerBounds.push(int32());
  }
  const count = lengths.reduce((product, length) => product * length, dimensions === 0 ? 0 : 1);
  // Each element has at least four bytes, so an impossible count is detected before anything is allocated.
  if (lengths.some((length) => length < 0) || count * 4 > reader.remaining) {
    throw invalidBinary("insufficient data left in message");
  }
  checkItemCount(count);
  for (const [i, from] of lowerBounds.entries())
    if (from + (lengths[i] ?? 0) > 2_147_483_647) throw boundTooLarge(from);
  const items: SqlValue[] = [];
  for (let i = 0, pausedAt = 0, charged = 0; i < count; i++) {
    if (reader.offset - pausedAt >= size) {
      yield reader.offset - pausedAt + (i - charged) * ELEMENT_BYTES;
      [pausedAt, charged] = [reader.offset, i];
    }
    const length = int32();
    if (length < -1 || length > reader.remaining) throw invalidBinary("insufficient data left in message");
    items.push(length === -1 ? null : readItem(reader.raw(length)));
  }
  if (reader.remaining > 0) throw invalidBinary();
  return count === 0 ? new SqlArray([]) : new SqlArray(items, lengths, lowerBounds);
}
