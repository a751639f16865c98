/** Functions and operators of inet, cidr, macaddr and macaddr8. A cidr argument is converted to inet. */
import { SqlError } from "../sql-error.ts";
import { bytesOfMac, macOfBytes } from "../values/mac-types.ts";
import { abbreviatedText, hostMask, hostText, Inet, inetText, networkOf } from "../values/network-types.ts";
import { extremesOf } from "./aggregates.ts";
import { comparisonsOf } from "./comparison-operators.ts";
import { type FunctionDefinition, fn, operator } from "./define-function.ts";

/** Both are of one family, and agree in this many leading bits. */
const agree = (a: Inet, b: Inet, bits: number): boolean =>
  a.width === b.width && (a.address ^ b.address) >> BigInt(a.width - bits) === 0n;

const contains = (outer: Inet, inner: Inet): boolean =>
  outer.prefix <= inner.prefix && agree(outer, inner, outer.prefix);
const containsStrictly = (outer: Inet, inner: Inet): boolean => outer.prefix < inner.prefix && contains(outer, inner);

function checkFamilies(a: Inet, b: Inet, message: string): void {
  if (a.width !== b.width) throw new SqlError("22023", message);
}

function combined(verb: string, a: Inet, b: Inet, address: bigint): Inet {
  checkFamilies(a, b, `cannot ${verb} inet values of different sizes`);
  return new Inet(a.width, address, Math.max(a.prefix, b.prefix));
}

const resultOutOfRange = (): SqlError => new SqlError("22003", "result is out of range");

function plus({ width, address, prefix }: Inet, offset: bigint): Inet {
  const sum = address + offset;
  if (BigInt.asUintN(width, sum) !== sum) throw resultOutOfRange();
  return new Inet(width, sum, prefix);
}

function distance(a: Inet, b: Inet): bigint {
  checkFamilies(a, b, "cannot subtract inet values of different sizes");
  const difference = BigInt.asIntN(128, a.address - b.address);
  if (BigInt.asIntN(64, difference) !== difference) throw resultOutOfRange();
  return difference;
}

/** −1 stands for the whole address. */
function checkedPrefix({ width }: Inet, prefix: number): number {
  if (prefix < -1 || prefix > width) throw new SqlError("22023", `invalid mask length: ${prefix}`);
  return prefix === -1 ? width : prefix;
}

function merged(a: Inet, b: Inet): Inet {
  checkFamilies(a, b, "cannot merge addresses from different families");
  let prefix = Math.min(a.prefix, b.prefix);
  while (!agree(a, b, prefix)) prefix--;
  return networkOf(a, prefix);
}

const inverted = (width: number, address: bigint): bigint => BigInt.asUintN(width, ~address);

const inetFunctions = (): readonly FunctionDefinition[] => [
  ...comparisonsOf("inet"),
  ...extremesOf("inet"),
  operator("inet << inet bool", (_, a: Inet, b: Inet) => containsStrictly(b, a)),
  operator("inet <<= inet bool", (_, a: Inet, b: Inet) => contains(b, a)),
  operator("inet >> inet bool", (_, a: Inet, b: Inet) => containsStrictly(a, b)),
  operator("inet >>= inet bool", (_, a: Inet, b: Inet) => contains(a, b)),
  operator("inet && inet bool", (_, a: Inet, b: Inet) => agree(a, b, Math.min(a.prefix, b.prefix))),
  operator("~ inet inet", (_, a: Inet) => new Inet(a.width, inverted(a.width, a.address), a.prefix)),
  operator("inet & inet inet", (_, a: Inet, b: Inet) => combined("AND", a, b, a.address & b.address)),
  operator("inet | inet inet", (_, a: Inet, b: Inet) => combined("OR", a, b, a.address | b.address)),
  operator("inet + int8 inet", (_, a: Inet, offset: bigint) => plus(a, offset)),
  operator("int8 + inet inet", (_, offset: bigint, a: Inet) => plus(a, offset)),
  operator("inet - int8 inet", (_, a: Inet, offset: bigint) => plus(a, BigInt.asIntN(64, -offset))),
  operator("inet - inet int8", (_, a: Inet, b: Inet) => distance(a, b)),
  fn("abbrev(inet) text", (_, a: Inet) => inetText(a)),
  fn("abbrev(cidr) text", (_, a: Inet) => abbreviatedText(a)),
  fn("broadcast(inet) inet", (_, a: Inet) => new Inet(a.width, a.address | hostMask(a.width, a.prefix), a.prefix)),
  fn("family(inet) int4", (_, a: Inet) => (a.width === 32 ? 4 : 6)),
  fn("host(inet) text", (_, a: Inet) => hostText(a)),
  fn("hostmask(inet) inet", (_, a: Inet) => new Inet(a.width, hostMask(a.width, a.prefix), a.width)),
  fn("netmask(inet) inet", (_, a: Inet) => new Inet(a.width, inverted(a.width, hostMask(a.width, a.prefix)), a.width)),
  fn("inet_merge(inet, inet) cidr", (_, a: Inet, b: Inet) => merged(a, b)),
  fn("inet_same_family(inet, inet) bool", (_, a: Inet, b: Inet) => a.width === b.width),
  fn("masklen(inet) int4", (_, a: Inet) => a.prefix),
  fn("network(inet) cidr", (_, a: Inet) => networkOf(a, a.prefix)),
  fn(
    "set_masklen(inet, int4) inet",
    (_, a: Inet, bits: number) => new Inet(a.width, a.address, checkedPrefix(a, bits)),
  ),
  fn("set_masklen(cidr, int4) cidr", (_, a: Inet, bits: number) => networkOf(a, checkedPrefix(a, bits))),
];

const mapped = (mac: string, change: (byte: number, index: number) => number): string =>
  macOfBytes(bytesOfMac(mac).map(change));

const macFunctions = (type: string): readonly FunctionDefinition[] => [
  ...comparisonsOf(type),
  operator(`~ ${type} ${type}`, (_, a: string) => mapped(a, (byte) => ~byte)),
  ...(["&", "|"] as const).map((symbol) =>
    operator(`${type} ${symbol} ${type} ${type}`, (_, a: string, b: string) => {
      const other = bytesOfMac(b);
      return mapped(a, (byte, i) => (symbol === "&" ? byte & (other[i] ?? 0) : byte | (other[i] ?? 0)));
    }),
  ),
  fn(`trunc(${type}) ${type}`, (_, a: string) => mapped(a, (byte, i) => (i < 3 ? byte : 0))),
];

export const networkFunctions = (): readonly FunctionDefinition[] => [
  ...inetFunctions(),
  ...["macaddr", "macaddr8"].flatMap(macFunctions),
  fn("macaddr8_set7bit(macaddr8) macaddr8", (_, a: string) => mapped(a, (byte, i) => (i === 0 ? byte | 2 : byte))),
];
