/**
 * `tid`, the type of `ctid`. A value is the key of a row, so it stays the same until the primary key changes. Its text
 * has PostgreSQL's form `(a,b)`: the key as one number, and its length. A block and an offset in PostgreSQL's ranges
 * are also a value, of no row: a zero byte, with which no key begins, and PostgreSQL's six bytes.
 */
import { concatBytes } from "../../base/bytes.ts";
import { SqlError } from "../sql-error.ts";
import { defineType, invalidBinary } from "./define-type.ts";
import type { SqlType } from "./sql-type.ts";

const BLOCK_AND_OFFSET_BYTES = 6;
/** Above the length of any key. */
const KEY_BYTES_MAX = 4_096;
const ZERO = Uint8Array.of(0);

const bytesOf = (hex: string): Uint8Array => Uint8Array.from(hex.match(/../g) ?? [], (it) => Number.parseInt(it, 16));
const numberOf = (bytes: Uint8Array): bigint => BigInt(`0x0${(bytes).toHex()}`);

function parseTid(text: string): Uint8Array {
  const [, first = "0", second] = /^[^(]*\([ \t-\r]*(\d{1,10000}),[ \t-\r]*(\d{1,5})\)/.exec(text) ?? [];
  const [hex, number] = [BigInt(first).toString(16), Number(second)];
  if (hex.length <= 8 && number < 2 ** 16)
    return bytesOf(`00${hex.padStart(8, "0")}${number.toString(16).padStart(4, "0")}`);
  if (Math.ceil(hex.length / 2) === number && number >= BLOCK_AND_OFFSET_BYTES)
    return bytesOf(hex.padStart(2 * number, "0"));
  throw new SqlError("22P02", `invalid input syntax for type tid: "${text}"`);
}

/** A key has one more byte in binary format, so that it is longer than a block and an offset. */
function readTid(bytes: Uint8Array): Uint8Array {
  if (bytes.length === BLOCK_AND_OFFSET_BYTES) return concatBytes([ZERO, bytes]);
  if (bytes.length < BLOCK_AND_OFFSET_BYTES || bytes.length > KEY_BYTES_MAX || bytes[0] === 0) throw invalidBinary();
  return bytes.subarray(0, -1);
}

export const tidTypes = (): readonly SqlType[] => [
  defineType({
    oid: 27,
    name: "tid",
    representation: "bytes",
    category: "U",
    arrayOid: 1010,
    textOf: (value: Uint8Array) =>
      value[0] === 0
        ? `(${numberOf(value.subarray(1, 5))},${numberOf(value.subarray(5))})`
        : `(${numberOf(value)},${value.length})`,
    parse: parseTid,
    binaryOf: (value: Uint8Array) => (value[0] === 0 ? value.subarray(1) : concatBytes([value, ZERO])),
    readBinary: readTid,
  }),
];
