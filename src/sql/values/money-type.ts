/**
 * `money`: a 64-bit number of cents, in the format of the C locale.
 * Source  PostgreSQL 15, section 8.2 of its documentation.
 */
import { SqlError } from "../sql-error.ts";
import { binaryView, defineType, fixedBytes } from "./define-type.ts";
import { Numeric } from "./numeric.ts";
import { integerOfNumeric, multiplyNumeric, numericOf } from "./numeric-arithmetic.ts";
import type { SqlType } from "./sql-type.ts";

const [MONEY, INT8, INT4, NUMERIC] = [790, 20, 23, 1700];

export function checkedCents(cents: bigint, typeName = "money"): bigint {
  if (cents === BigInt.asIntN(64, cents)) return cents;
  throw new SqlError("22003", `${typeName} out of range`);
}

/** A minus before or after the amount, or an opening parenthesis, makes it negative. */
const AMOUNT = /^ ?\$? ?([-+(]?) ?\$? ?([\d,]*)(?:\.((?:,*\d){0,2},*)(\d*))?([-+$) ]*)$/;

function parseMoney(text: string): bigint {
  const match = AMOUNT.exec(text.replace(/[ \t-\r]+/g, " "));
  if (match === null) throw new SqlError("22P02", `invalid input syntax for type money: "${text}"`);
  const [, sign = "", whole = "", fraction = "", rest = "", suffix = ""] = match.map((it) => it?.replaceAll(",", ""));
  const digits = (whole + fraction.padEnd(2, "0")).replace(/^0+/, "");
  const size = BigInt(digits.slice(0, 20)) + (rest >= "5" ? 1n : 0n);
  const cents = /[-(]/.test(sign + suffix) ? -size : size;
  if (cents === BigInt.asIntN(64, cents)) return cents;
  throw new SqlError("22003", `value "${text}" is out of range for type money`);
}

function moneyText(cents: bigint): string {
  const digits = String(cents < 0n ? -cents : cents).padStart(3, "0");
  return `${cents < 0n ? "-" : ""}$${digits.slice(0, -2).replace(/\B(?=(\d{3})+$)/g, ",")}.${digits.slice(-2)}`;
}

const ofInteger = (_: unknown, amount: number | bigint): bigint => checkedCents(BigInt(amount) * 100n, "bigint");

export const moneyTypes = (): readonly SqlType[] => [
  defineType({
    oid: MONEY,
    name: "money",
    representation: "bigint",
    category: "N",
    arrayOid: 791,
    length: 8,
    textOf: moneyText,
    parse: parseMoney,
    binaryOf: (cents: bigint) => fixedBytes(8, (view) => view.setBigInt64(0, cents)),
    readBinary: (bytes) => binaryView(bytes, 8).getBigInt64(0),
    casts: [
      { from: INT4, to: MONEY, context: "assignment", convert: ofInteger },
      { from: INT8, to: MONEY, context: "assignment", convert: ofInteger },
      {
        from: NUMERIC,
        to: MONEY,
        context: "assignment",
        convert: (_, amount: Numeric) =>
          checkedCents(integerOfNumeric(multiplyNumeric(amount, numericOf(100)), "bigint"), "bigint"),
      },
      { from: MONEY, to: NUMERIC, context: "assignment", convert: (_, cents: bigint) => new Numeric(cents, 2) },
    ],
  }),
];
