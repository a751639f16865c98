/**
 * Reads the values of a key for display, as the inverse of `key-codec.ts` for the types that keys usually have. A value
 * compares equal to the one that was encoded, but may be written differently (sql-key/canonical).
 */
import { ByteReader, BytesError, fromUtf8 } from "../../base/bytes.ts";
import { DIGEST, INTEGER, type KeyColumn, NULL_FIRST, NULL_LAST, NUMERIC, TRUE } from "./key-codec.ts";
import { Numeric } from "./numeric.ts";
import type { SqlType } from "./sql-type.ts";
import type { SqlValue } from "./sql-value.ts";

/** A short key may hold a number with 131,000 digits, which would take milliseconds to build. */
const DIGITS_MAX = 1_000;
const TOO_LONG = Symbol("too long");

/** The leading values, up to the first that is incomplete or has another type. A very long number is undefined. */
export function leadingKeyValues(key: Uint8Array, columns: readonly KeyColumn[]): readonly (SqlValue | undefined)[] {
  const values: (SqlValue | undefined)[] = [];
  let rest = key;
  for (const { type, isDescending, order } of columns) {
    if (rest[0] === DIGEST && !isDescending) break;
    const isNull = rest[0] === NULL_FIRST || rest[0] === NULL_LAST;
    const input = new ByteReader(isDescending ? rest.map((byte) => 0xff - byte) : rest);
    try {
      if (!isNull && order !== undefined && (!order.isDeterministic || type.element !== undefined)) break;
      const value = isNull ? null : readValue(input, type, order !== undefined);
      if (value === undefined) break;
      values.push(value === TOO_LONG ? undefined : value);
    } catch (error) {
      if (error instanceof BytesError) break;
      throw error;
    }
    rest = rest.subarray(isNull ? 1 : rest.length - input.remaining);
  }
  return values;
}

function readValue(
  input: ByteReader,
  { representation }: SqlType,
  hasWeights: boolean,
): SqlValue | typeof TOO_LONG | undefined {
  const tag = input.u8();
  if (hasWeights) while (input.u8() !== 0);
  if (representation === "boolean") return tag === TRUE;
  if (representation === "integer") return Number(readInteger(input, tag));
  if (representation === "bigint") return readInteger(input, tag);
  if (representation === "numeric") return readNumber(input, tag);
  if (representation === "uuid")
    return input
      .raw(16)
      .toHex()
      .replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  return representation === "text" || representation === "padded-text" ? readText(input) : undefined;
}

function readInteger(input: ByteReader, tag: number): bigint {
  const mask = tag < INTEGER ? 0xff : 0;
  const size = input.raw(Math.abs(tag - INTEGER)).reduce((sum, byte) => (sum << 8n) | BigInt(byte ^ mask), 0n);
  return tag < INTEGER ? -size : size;
}

function readNumber(input: ByteReader, tag: number): Numeric | typeof TOO_LONG | undefined {
  if (tag === NUMERIC.zero) return Numeric.ZERO;
  if (tag !== NUMERIC.positive && tag !== NUMERIC.negative) return undefined;
  const [sign, mask] = tag === NUMERIC.negative ? [-1n, 0xff] : [1n, 0];
  const exponent = Number(sign * readInteger(input, input.u8()));
  let digits = "";
  for (let pair = input.u8() ^ mask; pair !== 0; pair = input.u8() ^ mask) digits += String(pair - 1).padStart(2, "0");
  if (digits.length + Math.abs(exponent) > DIGITS_MAX) return TOO_LONG;
  digits = digits.replace(/0$/, "").padEnd(exponent, "0");
  return new Numeric(sign * BigInt(digits), digits.length - exponent);
}

/** Text has no zero bytes, so the first one ends it. */
function readText(input: ByteReader): string {
  const bytes: number[] = [];
  for (let byte = input.u8(); byte !== 0; byte = input.u8()) bytes.push(byte);
  return fromUtf8(Uint8Array.from(bytes));
}
