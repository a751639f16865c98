/** Converts the text within values in the binary format, for clients that do not use UTF-8. */
import { concatBytes } from "../../base/bytes.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import { baseTypeOf, requireType, type SqlType, type SqlTypes } from "./sql-type.ts";

/** A conversion cannot be interrupted. */
const CONVERTED_BYTES_MAX = 16 * 1024 * 1024;

/** Fails with 54000. */
export function checkConvertible<T extends Uint8Array | string>(value: T): T {
  if (value.length <= CONVERTED_BYTES_MAX) return value;
  const message = `a value or statement in this client encoding has at most ${CONVERTED_BYTES_MAX} bytes`;
  throw new SqlError("54000", message, { hint: "Use the client encoding UTF8." });
}

type Convert = (text: Uint8Array) => Uint8Array;

/** Their format is text, at most after a version byte. */
const TEXTUAL = /^(jsonb?|jsonpath|xml|unknown|refcursor|pg_node_tree|ltree|lquery|ltxtquery)$/;
const MIXED = /^(tsvector|tsquery|hstore)$/;

/** An invalid value stays so, and its type reports that. */
export function convertBinary(bytes: Uint8Array, given: SqlType, types: SqlTypes, convert: Convert): Uint8Array {
  const type = baseTypeOf(given);
  if (type.category === "S" || type.kind === "enum" || TEXTUAL.test(type.name)) return convert(checkConvertible(bytes));
  if (MIXED.test(type.name) || (type.category === "R" && type.schema !== "pg_catalog"))
    throw notSupported(`the binary format of ${type.sqlName} in this client encoding`);
  if ((type.element === undefined && type.representation !== "record") || bytes.length < 4) return bytes;
  // The items of an array follow its dimensions. Each field of a record has its type before its length.
  const view = new DataView(bytes.buffer, bytes.byteOffset, checkConvertible(bytes).length);
  const before = type.element === undefined ? 4 : 0;
  let at = type.element === undefined ? 4 : 12 + 8 * view.getUint32(0);
  const parts = [bytes.subarray(0, at)];
  while (at + before + 4 <= bytes.length) {
    const [length, start] = [view.getInt32(at + before), at + before + 4];
    if (start + length > bytes.length) break;
    const header = Uint8Array.from(bytes.subarray(at, start));
    parts.push(header);
    if (length >= 0) {
      const own = type.element ?? requireType(types, view.getUint32(at));
      const item = convertBinary(bytes.subarray(start, start + length), own, types, convert);
      new DataView(header.buffer).setInt32(before, item.length);
      parts.push(item);
    }
    at = start + Math.max(0, length);
  }
  return concatBytes([...parts, bytes.subarray(at)]);
}
