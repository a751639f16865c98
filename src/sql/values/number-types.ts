/** boolean and the numbers. */
import { SqlError } from "../sql-error.ts";
import { trimSpaces } from "./ascii.ts";
import { binaryView, defineType, fixedBytes } from "./define-type.ts";
import { float4Text, float8Text, parseFloatText } from "./float-text.ts";
import { decimalSpelling } from "./number-spelling.ts";
import type { Numeric } from "./numeric.ts";
import {
  fitNumeric,
  numericBytes,
  numericText,
  numericTypmod,
  parseNumeric,
  precisionAndScale,
  readNumeric,
} from "./numeric-text.ts";
import type { SqlType } from "./sql-type.ts";

export const boolType: SqlType = defineType({
  oid: 16,
  name: "bool",
  sqlName: "boolean",
  representation: "boolean",
  category: "B",
  isPreferred: true,
  length: 1,
  arrayOid: 1000,
  textOf: (value: boolean) => (value ? "t" : "f"),
  parse: parseBoolean,
  binaryOf: (value: boolean) => Uint8Array.of(value ? 1 : 0),
  readBinary(bytes) {
    if (bytes.length === 0) throw new SqlError("08P01", "no data left in message");
    return binaryView(bytes, 1).getUint8(0) !== 0;
  },
});

/** Accepts any unambiguous prefix of a boolean keyword. */
export function booleanOf(text: string): boolean | undefined {
  if (text.length > "false".length) return undefined; // converting a huge text would block the event loop
  const word = text.toLowerCase();
  const isPrefixOf = (keyword: string, minLength = 1): boolean => word.length >= minLength && keyword.startsWith(word);
  if (isPrefixOf("true") || isPrefixOf("yes") || word === "on" || word === "1") return true;
  return isPrefixOf("false") || isPrefixOf("no") || isPrefixOf("off", 2) || word === "0" ? false : undefined;
}

function parseBoolean(text: string): boolean {
  const value = booleanOf(trimSpaces(text));
  if (value === undefined) throw new SqlError("22P02", `invalid input syntax for type boolean: "${text}"`);
  return value;
}

const integer = /^[ \t\n\r\v\f]*([+-]?\d+)[ \t\n\r\v\f]*$/;

export const INT_RANGES = {
  smallint: [-32_768, 32_767],
  integer: [-2_147_483_648, 2_147_483_647],
  bigint: [-9_223_372_036_854_775_808n, 9_223_372_036_854_775_807n],
} as const;

/** A fast path for up to nine digits with an optional minus, which covers nearly all parameters. */
function plainInteger(text: string): number | undefined {
  const from = text.startsWith("-") ? 1 : 0;
  if (text.length === from || text.length > from + 9) return undefined;
  let value = 0;
  for (let i = from; i < text.length; i++) {
    const digit = text.charCodeAt(i) - 0x30;
    if (digit < 0 || digit > 9) return undefined;
    value = value * 10 + digit;
  }
  return from === 0 ? value : 0 - value;
}

export function parseInteger(text: string, typeName: "smallint" | "integer"): number {
  const value = plainInteger(text) ?? Number(integer.exec(decimalSpelling(text))?.[1]);
  if (Number.isNaN(value)) throw new SqlError("22P02", `invalid input syntax for type ${typeName}: "${text}"`);
  const range = INT_RANGES[typeName];
  if (value < range[0] || value > range[1]) {
    throw new SqlError("22003", `value "${text}" is out of range for type ${typeName}`);
  }
  return value + 0; // −0 becomes 0
}

export const int2Type: SqlType = defineType({
  oid: 21,
  name: "int2",
  sqlName: "smallint",
  representation: "integer",
  category: "N",
  length: 2,
  arrayOid: 1005,
  textOf: String,
  parse: (text) => parseInteger(text, "smallint"),
  binaryOf: (value: number) => fixedBytes(2, (view) => view.setInt16(0, value)),
  readBinary: (bytes) => binaryView(bytes, 2).getInt16(0),
});

export const int4Type: SqlType = defineType({
  oid: 23,
  name: "int4",
  sqlName: "integer",
  representation: "integer",
  category: "N",
  length: 4,
  arrayOid: 1007,
  textOf: String,
  parse: (text) => parseInteger(text, "integer"),
  binaryOf: (value: number) => fixedBytes(4, (view) => view.setInt32(0, value)),
  readBinary: (bytes) => binaryView(bytes, 4).getInt32(0),
});

export function parseBigint(text: string): bigint {
  const plain = plainInteger(text);
  if (plain !== undefined) return BigInt(plain);
  const digits = integer.exec(decimalSpelling(text))?.[1];
  if (digits === undefined) throw new SqlError("22P02", `invalid input syntax for type bigint: "${text}"`);
  // A megabyte of digits must not become a bigint
  const short = digits.replace(/^([+-]?)0+(?=\d)/, "$1").replace("+", "");
  const value = short.length > 20 ? undefined : BigInt(short);
  if (value === undefined || BigInt.asIntN(64, value) !== value) {
    throw new SqlError("22003", `value "${text}" is out of range for type bigint`);
  }
  return value;
}

export const int8Type: SqlType = defineType({
  oid: 20,
  name: "int8",
  sqlName: "bigint",
  representation: "bigint",
  category: "N",
  length: 8,
  arrayOid: 1016,
  textOf: String,
  parse: parseBigint,
  binaryOf: (value: bigint) => fixedBytes(8, (view) => view.setBigInt64(0, value)),
  readBinary: (bytes) => binaryView(bytes, 8).getBigInt64(0),
});

export const float4Type: SqlType = defineType({
  oid: 700,
  name: "float4",
  sqlName: "real",
  representation: "float4",
  category: "N",
  length: 4,
  arrayOid: 1021,
  textOf: (value: number, { settings }) => float4Text(value, settings.extraFloatDigits),
  parse: (text) => parseFloatText(text, "real"),
  binaryOf: (value: number) => fixedBytes(4, (view) => view.setFloat32(0, value)),
  readBinary: (bytes) => binaryView(bytes, 4).getFloat32(0),
});

export const float8Type: SqlType = defineType({
  oid: 701,
  name: "float8",
  sqlName: "double precision",
  representation: "float8",
  category: "N",
  isPreferred: true,
  length: 8,
  arrayOid: 1022,
  textOf: (value: number, { settings }) => float8Text(value, settings.extraFloatDigits),
  parse: (text) => parseFloatText(text, "double precision"),
  binaryOf: (value: number) => fixedBytes(8, (view) => view.setFloat64(0, value)),
  readBinary: (bytes) => binaryView(bytes, 8).getFloat64(0),
});

export const numericType: SqlType = defineType({
  oid: 1700,
  name: "numeric",
  representation: "numeric",
  category: "N",
  arrayOid: 1231,
  textOf: (value: Numeric) => numericText(value),
  parse(text, typmod) {
    const value = parseNumeric(text) ?? parseNumeric(decimalSpelling(text));
    if (value === undefined) throw new SqlError("22P02", `invalid input syntax for type numeric: "${text}"`);
    return typmod < 0 ? value : fitNumeric(value, typmod);
  },
  binaryOf: (value: Numeric) => numericBytes(value),
  readBinary(bytes, typmod) {
    const value = readNumeric((size, isAll) => binaryView(isAll ? bytes : bytes.subarray(0, size), size));
    return typmod < 0 ? value : fitNumeric(value, typmod);
  },
  coerce: (value: Numeric, typmod) => fitNumeric(value, typmod),
  typmodOf: numericTypmod,
  modifierText(typmod) {
    const { precision, scale } = precisionAndScale(typmod);
    return `(${precision},${scale})`;
  },
});
