/**
 * Limits on the size of values (54000). A function checks the size of its result before it allocates it, if the result
 * can be much larger than the arguments. `functions/metered-calls.ts` checks every result afterwards.
 */
import { SqlError } from "../sql-error.ts";

/** Built-in functions of V8 cannot be interrupted. They copy or search this much in about 0.2 s. */
export const VALUE_BYTES_MAX: number = 256 * 1024 * 1024;
/** For a row that is encoded in one step. */
const ROW_BYTES_MAX = 129 * 1024 * 1024;
/** For a row that is encoded in pieces. Clients reject longer messages, because PostgreSQL sends none. */
const LONG_ROW_BYTES_MAX = 1024 * 1024 * 1024 - 1024;
/** The maximum number of array elements. */
export const ITEMS_MAX = 5_000_000;
/** The overhead of an array element, a field or a JSON value in its container. */
export const ITEM_BYTES = 8;
/** The memory of a string or a row of a result, in addition to its characters. */
export const HELD_OVERHEAD_BYTES = 24;

export function checkLength(bytes: number): void {
  if (bytes > VALUE_BYTES_MAX) throw valueTooLarge();
}

/** A string is limited in code units when it is computed, and in bytes when it is stored. */
export function checkStoredLength(bytes: number): void {
  if (bytes <= VALUE_BYTES_MAX) return;
  throw new SqlError("54000", "value is too large to be stored", {
    detail: `A stored value can have at most ${VALUE_BYTES_MAX} bytes.`,
    hint: "Split the value into several rows, or store it as a file.",
  });
}

export function checkRowLength(bytes: number, bytesMax: number = ROW_BYTES_MAX): void {
  if (bytes <= bytesMax) return;
  throw new SqlError("54000", "row is too big", { detail: `An encoded row can have at most ${bytesMax} bytes.` });
}

export const checkLongRowLength = (bytes: number): void => checkRowLength(bytes, LONG_ROW_BYTES_MAX);

export function valueTooLarge(cause?: unknown): SqlError {
  const detail = `A value can have at most ${VALUE_BYTES_MAX} bytes.`;
  return new SqlError("54000", "requested length too large", { detail, cause });
}

export function checkItemCount(count: number): void {
  if (count > ITEMS_MAX) throw new SqlError("54000", `array size exceeds the maximum allowed (${ITEMS_MAX})`);
}

/** `parts.join(separator)`, checked first. */
export function joinChecked(parts: readonly string[], separator = ""): string {
  let length = separator.length * (parts.length - 1);
  for (const part of parts) length += part.length;
  checkLength(length);
  return parts.join(separator);
}
