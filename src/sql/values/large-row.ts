/**
 * The stored form of a row that is too large for one value of the keyspace (design/sql.md#rows-and-keys). Its longest
 * values are stored out of line, in chunks. It has a pointer to each of them, and then an ordinary row (`row-codec.ts`)
 * in which they are NULL.
 *
 *     version 2 · number of pointers · pointers · inline row
 *     pointer: column id · key prefix of the chunks · length of the value · number of chunks
 *
 * large-row/never-null. Code that does not load a value must not take it for NULL. So the version differs from that of
 *     an ordinary row, which makes its decoders fail.
 * Source  PostgreSQL's documentation, section 73.2 (TOAST).
 */
import { ByteReader, BytesError, ByteWriter } from "../../base/bytes.ts";

export interface ValuePointer {
  readonly column: number;
  /** The key of a chunk is this prefix followed by its position. */
  readonly prefix: Uint8Array;
  /** Of the stored value (`stored-value.ts`), in bytes. */
  readonly length: number;
  readonly count: number;
}

const LARGE_VERSION = 2;
const POINTER_PREFIX_BYTES = 13;
export const POINTER_BYTES: number = 2 + POINTER_PREFIX_BYTES + 4 + 4;

/** `stored` must be a row, and not an entry of an index. */
export const isLargeRow = (stored: Uint8Array, at = 0): boolean => stored[at] === LARGE_VERSION;

export function encodeLargeRow(pointers: readonly ValuePointer[], inline: Uint8Array): Uint8Array {
  const out = new ByteWriter(3 + pointers.length * POINTER_BYTES + inline.length);
  out.u8(LARGE_VERSION).u16(pointers.length);
  for (const { column, prefix, length, count } of pointers) out.u16(column).raw(prefix).u32(length).u32(count);
  return out.raw(inline).finish();
}

/** The pointers of the row at `at`. An ordinary row has none. */
export function pointersOf(stored: Uint8Array, at = 0): readonly ValuePointer[] {
  if (!isLargeRow(stored, at)) return [];
  const input = new ByteReader(stored, at + 1);
  return Array.from({ length: input.u16() }, () => ({
    column: input.u16(),
    prefix: input.raw(POINTER_PREFIX_BYTES),
    length: input.u32(),
    count: input.u32(),
  }));
}

/** The ordinary row within a stored row. */
export const inlineRow = (stored: Uint8Array): Uint8Array =>
  isLargeRow(stored) ? stored.subarray(3 + pointersOf(stored).length * POINTER_BYTES) : stored;

/** The offset of the inline part of the row at `at`. Fails unless it has all these columns (large-row/never-null). */
export function inlineOffset(bytes: Uint8Array, at: number, columns: Int32Array): number {
  if (!isLargeRow(bytes, at)) throw new BytesError(`a row with the unknown version ${bytes[at] ?? "none"}`);
  const pointers = pointersOf(bytes, at);
  if (pointers.some(({ column }) => columns.includes(column))) throw new BytesError("a value that is out of line");
  return at + 3 + pointers.length * POINTER_BYTES;
}
