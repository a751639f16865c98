/**
 * The size of values, and its limits (54000). A function checks the size of its result before it allocates it, if
 * the result can be much larger than the arguments. `metered-calls.ts` checks every result afterwards.
 *
 * A size is about the length of the value's binary format, with strings counted in UTF-16 code units. An item counts
 * each time it occurs: `array_fill(text, …)` shares one string, but its output and its stored form do not.
 */
import { SqlError } from "../sql-error.ts";
import { Numeric } from "../values/numeric.ts";
import { Jsonb, type JsonNode, SqlArray, SqlRecord, type SqlValue } from "../values/sql-value.ts";

/** Built-in functions of V8 cannot be interrupted. They hash, copy or encode this much in about 0.2 s. */
export const VALUE_BYTES_MAX: number = 64 * 1024 * 1024;
/** Enough for the largest bytea in hexadecimal. */
const ROW_BYTES_MAX = 2 * VALUE_BYTES_MAX + 1024 * 1024;
/** Elements of an array. */
export const ITEMS_MAX = 5_000_000;
/** What an element of an array, a field or a JSON value adds to its container. */
export const ITEM_BYTES = 8;

export function checkLength(bytes: number): void {
  if (bytes > VALUE_BYTES_MAX) throw valueTooLarge();
}

/** A row is encoded in one piece, for the client or for a temporary file. */
export function checkRowLength(bytes: number): void {
  if (bytes <= ROW_BYTES_MAX) return;
  throw new SqlError("54000", "row is too big", { detail: `An encoded row can have at most ${ROW_BYTES_MAX} bytes.` });
}

export function valueTooLarge(cause?: unknown): SqlError {
  const detail = `A value can have at most ${VALUE_BYTES_MAX} bytes.`;
  return new SqlError("54000", "requested length too large", { detail, cause });
}

export function checkItemCount(count: number): void {
  if (count > ITEMS_MAX) throw new SqlError("54000", `array size exceeds the maximum allowed (${ITEMS_MAX})`);
}

/** Returns a value that was just built, unless it is too large. */
export function checked<T extends SqlValue>(value: T): T {
  if (value instanceof SqlArray) checkItemCount(value.items.length);
  checkLength(sizeOf(value));
  return value;
}

/** `parts.join(separator)`, checked first. */
export function joinChecked(parts: readonly string[], separator = ""): string {
  let length = separator.length * (parts.length - 1);
  for (const part of parts) length += part.length;
  checkLength(length);
  return parts.join(separator);
}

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
  return value instanceof SqlRecord ? sizeOfItems(value.fields) : 0;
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
