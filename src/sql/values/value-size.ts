/**
 * The size of a value, as the budget and `budget/size-limits.ts` count it.
 *
 * A size is about the length of the value's binary format, with strings counted in UTF-16 code units. An item counts
 * each time it occurs: `array_fill(text, …)` shares one string, but its output and its stored form do not.
 */

import { checkItemCount, checkLength, ITEM_BYTES, VALUE_BYTES_MAX } from "../budget/size-limits.ts";
import { Numeric } from "./numeric.ts";
import { type CustomValue, Jsonb, type JsonNode, SqlArray, SqlRecord, type SqlValue } from "./sql-value.ts";

/** The memory of an array element in addition to its size. */
export const ELEMENT_BYTES = 32;

/** Returns a value that was just built, unless it is too large. */
export function checked<T extends SqlValue>(value: T): T {
  if (value instanceof SqlArray) checkItemCount(value.items.length);
  checkLength(sizeOf(value));
  return value;
}

/** Like `checked`, if the record contains another one. Each level of nesting can multiply the size. */
export const checkedIfNested = (record: SqlRecord): SqlRecord =>
  record.fields.some((field) => field instanceof SqlRecord) ? checked(record) : record;

/** Zero for values of a fixed size. Counting stops somewhere above `VALUE_BYTES_MAX`. */
export function sizeOf(value: SqlValue | undefined): number {
  if (typeof value === "string") return value.length;
  return typeof value === "object" && value !== null ? sizeOfObject(value) : 0;
}

function sizeOfObject(value: object): number {
  if (value instanceof Numeric) return digitsOf(value);
  if (value instanceof Jsonb) return value.size(sizeOfNode);
  if (value instanceof SqlArray) return value.size(sizeOfItems);
  if (value instanceof Uint8Array) return value.length;
  if (value instanceof SqlRecord) return value.size(sizeOfItems);
  return (value as Partial<CustomValue>).byteSize ?? 0;
}

const LONG = 10n ** 40n;
const NEGATIVE_LONG = -LONG;

export function digitsOf({ coefficient, scale }: Numeric): number {
  if (coefficient < LONG && coefficient > NEGATIVE_LONG) return scale;
  return Math.max(scale, Math.ceil(coefficient.toString(16).length * 1.2));
}

function sizeOfItems(items: readonly SqlValue[]): number {
  let size = ITEM_BYTES * items.length;
  for (let i = 0; i < items.length && size <= VALUE_BYTES_MAX; i++) size += sizeOf(items[i]);
  return size;
}

function sizeOfNode(node: JsonNode): number {
  if (typeof node === "string") return node.length;
  if (typeof node !== "object" || node === null) return 0;
  if (node instanceof Numeric) return digitsOf(node);
  let size = 0;
  if (node instanceof Map) {
    for (const [key, member] of node as ReadonlyMap<string, JsonNode>) {
      size += 2 * ITEM_BYTES + key.length + sizeOfNode(member);
      if (size > VALUE_BYTES_MAX) break;
    }
    return size;
  }
  for (const item of node as readonly JsonNode[]) {
    size += ITEM_BYTES + sizeOfNode(item);
    if (size > VALUE_BYTES_MAX) break;
  }
  return size;
}
