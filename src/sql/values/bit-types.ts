/** bit and bit varying. A value is a string of the characters 0 and 1, which sorts correctly. It is stored packed. */
import { ByteReader, concatBytes, fromUtf8 } from "../../base/bytes.ts";
import { checkLength } from "../budget/size-limits.ts";
import { SqlError } from "../sql-error.ts";
import { binaryView, defineType, fixedBytes, invalidBinary } from "./define-type.ts";
import { int4Type, int8Type } from "./number-types.ts";
import type { SqlType, TypeCast, ValueCodec } from "./sql-type.ts";

const [BIT, VARBIT] = [1560, 1562];
const TYPMOD_MAX = 83_886_080;
const ZERO = 0x30;

/** The first bit is the highest of the first byte. */
function packBits(bits: string): Uint8Array {
  const bytes = new Uint8Array(Math.ceil(bits.length / 8));
  for (let i = 0; i < bits.length; i++)
    bytes[i >> 3] = (bytes[i >> 3] ?? 0) | ((bits.charCodeAt(i) & 1) << (7 - (i & 7)));
  return bytes;
}

/** Builds a string from the lowest bit of each result. */
export function bitsOf(count: number, bitAt: (index: number) => number): string {
  checkLength(count);
  const characters = new Uint8Array(count);
  for (let i = 0; i < count; i++) characters[i] = ZERO | (bitAt(i) & 1);
  return fromUtf8(characters);
}

const unpackBits = (bytes: Uint8Array, count: number): string =>
  bitsOf(count, (i) => (bytes[i >> 3] ?? 0) >> (7 - (i & 7)));

/** Five digits of base 3 in each byte: 0 after the end, otherwise the bit plus 1. So a prefix sorts first. */
function sortKey(bits: string): Uint8Array {
  const key = new Uint8Array(Math.ceil(bits.length / 5));
  for (let i = 0; i < 5 * key.length; i++) {
    const at = Math.floor(i / 5);
    key[at] = 3 * (key[at] ?? 0) + (i < bits.length ? (bits.charCodeAt(i) & 1) + 1 : 0);
  }
  return key;
}

const codec: ValueCodec = {
  write: (out, bits: string) => void out.varint(bits.length).raw(packBits(bits)),
  read(bytes) {
    const reader = new ByteReader(bytes);
    const count = reader.varint();
    return unpackBits(reader.raw(reader.remaining), count);
  },
  sortKey,
};

/** Binary digits, optionally after `b`, or hexadecimal digits after `x`. */
function parseBits(text: string): string {
  const isHex = /^x/i.test(text);
  const digits = /^[bx]/i.test(text) ? text.slice(1) : text;
  const wrong = (isHex ? /[^\da-fA-F]/u : /[^01]/u).exec(digits)?.[0];
  if (wrong !== undefined)
    throw new SqlError("22P02", `"${wrong}" is not a valid ${isHex ? "hexadecimal" : "binary"} digit`);
  if (!isHex) return digits;
  return bitsOf(4 * digits.length, (i) => {
    const code = digits.charCodeAt(i >> 2);
    return ((code & 15) + 9 * (code >> 6)) >> (3 - (i & 3));
  });
}

function readBits(bytes: Uint8Array): string {
  const count = binaryView(bytes.subarray(0, 4), 4).getInt32(0);
  if (count < 0) throw invalidBinary("invalid length in external bit string");
  binaryView(bytes, 4 + Math.ceil(count / 8));
  return unpackBits(bytes.subarray(4), count);
}

function toExactLength(bits: string, length: number, isExplicit: boolean): string {
  if (length <= 0 || bits.length === length) return bits;
  if (isExplicit) return bits.slice(0, length).padEnd(length, "0");
  throw new SqlError("22026", `bit string length ${bits.length} does not match type bit(${length})`);
}

function toMaximumLength(bits: string, length: number, isExplicit: boolean): string {
  if (length <= 0 || bits.length <= length) return bits;
  if (isExplicit) return bits.slice(0, length);
  throw new SqlError("22001", `bit string too long for type bit varying(${length})`);
}

function typmodOf(name: string, modifiers: readonly string[]): number {
  const [text = ""] = modifiers;
  if (!/^-?\d+$/.test(text)) throw new SqlError("22P02", `invalid input syntax for type integer: "${text}"`);
  if (modifiers.length !== 1) throw new SqlError("22023", "invalid type modifier");
  const length = Number(text);
  if (length < 1) throw new SqlError("22023", `length for type ${name} must be at least 1`);
  if (length > TYPMOD_MAX) throw new SqlError("22023", `length for type ${name} cannot exceed ${TYPMOD_MAX}`);
  return length;
}

/** The lowest bits of the two's complement. */
function bitsOfInteger(value: bigint, typmod: number): string {
  const length = Math.max(typmod, 1);
  const bits = BigInt.asUintN(64, value).toString(2).padStart(64, "0");
  return bits.slice(-length).padStart(length, value < 0n ? "1" : "0");
}

function integerCasts({ oid, sqlName, length }: SqlType): readonly TypeCast[] {
  const toInteger = (bits: string): number | bigint => {
    if (bits.length > 8 * length) throw new SqlError("22003", `${sqlName} out of range`);
    const value = BigInt.asIntN(8 * length, BigInt(`0b0${bits}`));
    return length === 8 ? value : Number(value);
  };
  return [
    { from: BIT, to: oid, context: "explicit", convert: (_, bits: string) => toInteger(bits) },
    {
      from: oid,
      to: BIT,
      context: "explicit",
      convert: (_, value: number | bigint, typmod) => bitsOfInteger(BigInt(value), typmod),
    },
  ];
}

function bitType(oid: number, name: string, sqlName: string, casts: readonly TypeCast[]): SqlType {
  const coerce = oid === BIT ? toExactLength : toMaximumLength;
  return defineType({
    oid,
    name,
    sqlName,
    arrayOid: oid + 1,
    representation: "custom",
    category: "V",
    isPreferred: oid === VARBIT,
    codec,
    casts,
    textOf: (bits: string) => bits,
    parse: (text, typmod) => coerce(parseBits(text), typmod, false),
    binaryOf: (bits: string) => concatBytes([fixedBytes(4, (view) => view.setInt32(0, bits.length)), packBits(bits)]),
    readBinary: (bytes, typmod) => coerce(readBits(bytes), typmod, false),
    compare: (a: string, b: string) => (a < b ? -1 : a > b ? 1 : 0),
    keyOf: (bits: string) => bits,
    coerce,
    typmodOf: (modifiers) => typmodOf(name, modifiers),
    modifierText: (typmod) => `(${typmod})`,
  });
}

export const bitTypes = (): readonly SqlType[] => [
  bitType(BIT, "bit", "bit", [int4Type, int8Type].flatMap(integerCasts)),
  bitType(VARBIT, "varbit", "bit varying", [
    { from: BIT, to: VARBIT, context: "implicit" },
    { from: VARBIT, to: BIT, context: "implicit" },
  ]),
];
