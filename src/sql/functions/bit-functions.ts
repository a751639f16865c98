/** Functions and operators of bit and bit varying, whose values are strings of 0 and 1. */
import { joinChecked } from "../budget/size-limits.ts";
import { SqlError } from "../sql-error.ts";
import { bitsOf } from "../values/bit-types.ts";
import { folding } from "./aggregates.ts";
import { checkedInteger } from "./casts.ts";
import { comparisonsOf } from "./comparison-operators.ts";
import { aggregate, type FunctionDefinition, fn, operator } from "./define-function.ts";

const combinations: readonly (readonly [string, string, (a: number, b: number) => number])[] = [
  ["&", "AND", (a, b) => a & b],
  ["|", "OR", (a, b) => a | b],
  ["#", "XOR", (a, b) => a ^ b],
];

/** Keeps the length. A negative count shifts to the right. */
function shiftLeft(bits: string, count: number): string {
  const kept = Math.max(0, bits.length - Math.abs(count));
  return count < 0 ? bits.slice(0, kept).padStart(bits.length, "0") : bits.slice(count).padEnd(bits.length, "0");
}

const negativeLength = (): SqlError => new SqlError("22011", "negative substring length not allowed");

function substring(bits: string, start: number, length?: number): string {
  if (length !== undefined && length < 0) throw negativeLength();
  const from = Math.max(start - 1, 0);
  return bits.slice(from, length === undefined ? undefined : Math.max(start - 1 + length, from));
}

function overlay(bits: string, part: string, start: number, length: number): string {
  if (start < 1) throw negativeLength();
  return joinChecked([bits.slice(0, start - 1), part, substring(bits, checkedInteger(start + length, "integer"))]);
}

function checkIndex(bits: string, index: number): void {
  if (index < 0 || index >= bits.length)
    throw new SqlError("2202E", `bit index ${index} out of valid range (0..${bits.length - 1})`);
}

function countOnes(bits: string): bigint {
  let count = 0;
  for (let i = 0; i < bits.length; i++) count += bits.charCodeAt(i) & 1;
  return BigInt(count);
}

export const bitFunctions = (): readonly FunctionDefinition[] => [
  ...["bit", "varbit"].flatMap(comparisonsOf),
  ...combinations.flatMap(([symbol, verb, combine]) => {
    const apply = (a: string, b: string): string => {
      if (a.length !== b.length) throw new SqlError("22026", `cannot ${verb} bit strings of different sizes`);
      return bitsOf(a.length, (i) => combine(a.charCodeAt(i), b.charCodeAt(i)));
    };
    return [
      operator(`bit ${symbol} bit bit`, (_, a: string, b: string) => apply(a, b)),
      aggregate(`bit_${verb.toLowerCase()}(bit) bit`, () => folding((a, b) => apply(a as string, b as string))),
    ];
  }),
  operator("~ bit bit", (_, bits: string) => bitsOf(bits.length, (i) => ~bits.charCodeAt(i))),
  operator("bit << int4 bit", (_, bits: string, count: number) => shiftLeft(bits, count)),
  operator("bit >> int4 bit", (_, bits: string, count: number) => shiftLeft(bits, -count)),
  operator("varbit || varbit varbit", (_, a: string, b: string) => joinChecked([a, b])),
  fn("bit_count(bit) int8", (_, bits: string) => countOnes(bits)),
  fn("bit_length(bit) int4", (_, bits: string) => bits.length),
  fn("length(bit) int4", (_, bits: string) => bits.length),
  fn("octet_length(bit) int4", (_, bits: string) => Math.ceil(bits.length / 8)),
  fn("position(bit, bit) int4", (_, bits: string, part: string) => (bits === "" ? 0 : bits.indexOf(part) + 1)),
  fn("substring(bit, int4) bit", (_, bits: string, start: number) => substring(bits, start)),
  fn("substring(bit, int4, int4) bit", (_, bits: string, start: number, count: number) =>
    substring(bits, start, count),
  ),
  fn("overlay(bit, bit, int4) bit", (_, bits: string, part: string, at: number) =>
    overlay(bits, part, at, part.length),
  ),
  fn("overlay(bit, bit, int4, int4) bit", (_, bits: string, part: string, at: number, count: number) =>
    overlay(bits, part, at, count),
  ),
  fn("get_bit(bit, int4) int4", (_, bits: string, index: number) => {
    checkIndex(bits, index);
    return bits.charCodeAt(index) & 1;
  }),
  fn("set_bit(bit, int4, int4) bit", (_, bits: string, index: number, bit: number) => {
    checkIndex(bits, index);
    if (bit !== 0 && bit !== 1) throw new SqlError("22023", "new bit must be 0 or 1");
    return `${bits.slice(0, index)}${bit}${bits.slice(index + 1)}`;
  }),
];
