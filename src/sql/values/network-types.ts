/**
 * inet and cidr: an IPv4 or IPv6 address with the length of its network prefix. A cidr has no bits set after it.
 * Source  PostgreSQL 15, section 8.9 of its documentation; RFC 4291 and RFC 5952 for the text of IPv6 addresses.
 */
import { concatBytes } from "../../base/bytes.ts";
import { SqlError } from "../sql-error.ts";
import { binaryView, defineType, invalidBinary } from "./define-type.ts";
import type { SqlType, TypeCast, ValueCodec } from "./sql-type.ts";
import type { CustomValue } from "./sql-value.ts";
import { bpcharType, parseHex, textType, varcharType } from "./text-types.ts";

export class Inet implements CustomValue {
  /** The bits of an address of this family. */
  readonly width: 32 | 128;
  readonly address: bigint;
  readonly prefix: number;

  constructor(width: 32 | 128, address: bigint, prefix: number) {
    this.width = width;
    this.address = address;
    this.prefix = prefix;
  }

  get byteSize(): number {
    return 4 + this.width / 8;
  }
}

export const hostMask = (width: number, prefix: number): bigint => (1n << BigInt(width - prefix)) - 1n;

/** The network of this prefix length that contains the address. */
export const networkOf = ({ width, address }: Inet, prefix: number): Inet =>
  new Inet(width, address & ~hostMask(width, prefix), prefix);

const signOf = (a: bigint, b: bigint): number => (a < b ? -1 : a > b ? 1 : 0);

/** By family, network, prefix length and host. */
function compareInets(a: Inet, b: Inet): number {
  if (a.width !== b.width) return a.width - b.width;
  const shift = BigInt(a.width - Math.min(a.prefix, b.prefix));
  const order = signOf(a.address >> shift, b.address >> shift);
  if (order !== 0) return order;
  return a.prefix === b.prefix ? signOf(a.address, b.address) : a.prefix - b.prefix;
}

// Input

/** Missing parts at the end are zero. */
function addressOf(parts: readonly number[], partBits: number, width: number): bigint {
  const given = parts.reduce((sum, part) => (sum << BigInt(partBits)) | BigInt(part), 0n);
  return given << BigInt(width - parts.length * partBits);
}

function ipv4Of(octets: readonly number[], prefix: number): Inet | undefined {
  const isValid = octets.length <= 4 && prefix <= 32 && octets.every((octet) => octet <= 255);
  return isValid ? new Inet(32, addressOf(octets, 8, 32), prefix) : undefined;
}

/** Octets may be omitted only after the prefix. */
function parseHost4(text: string): Inet | undefined {
  const [, list, prefix] = /^(\d+(?:\.\d+){0,3})\.?(?:\/(\d+))?$/.exec(text) ?? [];
  if (list === undefined) return undefined;
  const octets = list.split(".").map(Number);
  const bits = Number(prefix ?? 32);
  return Math.floor(bits / 8) > octets.length ? undefined : ipv4Of(octets, bits);
}

/** Without a prefix length, the old address classes determine it, but it covers every octet that is written. */
function parseNetwork4(text: string): Inet | undefined {
  const [, hex, list, prefix] = /^(?:0[xX]([\da-fA-F]{1,8})|(\d+(?:\.\d+){0,3}))(?:\/(\d+))?$/.exec(text) ?? [];
  const octets = hex === undefined ? list?.split(".").map(Number) : [...parseHex(hex + "0".repeat(hex.length % 2))];
  if (octets === undefined) return undefined;
  const [first = 0] = octets;
  const ofClass = first >= 240 ? 32 : first >= 224 ? 8 : first >= 192 ? 24 : first >= 128 ? 16 : 8;
  const implied = first === 224 && octets.length === 1 ? 4 : Math.max(ofClass, 8 * octets.length);
  return ipv4Of(octets, Number(prefix ?? implied));
}

/** The 16-bit words of a part before or after `::`. The last part may end in an IPv4 address. */
function wordsOf(text: string, isLast: boolean): readonly number[] | undefined {
  if (text === "") return [];
  const parts = text.split(":", 9);
  const dotted = isLast && parts.at(-1)?.includes(".") === true ? parts.pop() : undefined;
  if (!parts.every((part) => /^[\da-fA-F]{1,4}$/.test(part))) return undefined;
  const words = parts.map((part) => Number.parseInt(part, 16));
  if (dotted === undefined) return words;
  if (!/^(?:(?:0|[1-9]\d{0,2})?\.){1,3}(?:0|[1-9]\d{0,2})$/.test(dotted)) return undefined;
  const address = ipv4Of(dotted.split(".").map(Number), 32)?.address;
  return address === undefined ? undefined : [...words, Number(address >> 16n), Number(address & 0xffffn)];
}

function parseIpv6(text: string): Inet | undefined {
  const [, address, prefix = "128"] = /^([\da-fA-F:.]{2,64})(?:\/(0|[1-9]\d{0,2}))?$/.exec(text) ?? [];
  if (address === undefined || Number(prefix) > 128) return undefined;
  const [before = "", after, excess] = address.split("::");
  const [head, tail] = [wordsOf(before, after === undefined), wordsOf(after ?? "", true)];
  if (head === undefined || tail === undefined || excess !== undefined) return undefined;
  const gap = 8 - head.length - tail.length;
  if (after === undefined ? gap !== 0 : gap < 1) return undefined;
  return new Inet(128, addressOf([...head, ...new Array<number>(gap).fill(0), ...tail], 16, 128), Number(prefix));
}

const HOST_BITS = "Value has bits set to right of mask.";
const hasHostBits = ({ width, address, prefix }: Inet): boolean => (address & hostMask(width, prefix)) !== 0n;

function parseInet(text: string, name: "inet" | "cidr"): Inet {
  const value = text.includes(":") ? parseIpv6(text) : name === "inet" ? parseHost4(text) : parseNetwork4(text);
  if (value === undefined) throw new SqlError("22P02", `invalid input syntax for type ${name}: "${text}"`);
  if (name === "cidr" && hasHostBits(value))
    throw new SqlError("22P02", `invalid cidr value: "${text}"`, { detail: HOST_BITS });
  return value;
}

// Output

function partsOf({ width, address }: Inet, partBits: number): number[] {
  return Array.from({ length: width / partBits }, (_, i) =>
    Number(BigInt.asUintN(partBits, address >> BigInt(width - (i + 1) * partBits))),
  );
}

/** The first of the longest runs of zeros. */
function zeroRun(words: readonly number[]): { readonly start: number; readonly length: number } {
  let best = { start: 0, length: 0 };
  for (let i = 0, length = 0; i < words.length; i++) {
    length = words[i] === 0 ? length + 1 : 0;
    if (length > best.length) best = { start: i + 1 - length, length };
  }
  return best;
}

const hexWords = (words: readonly number[]): string => words.map((word) => word.toString(16)).join(":");

/** `octetCount`: how many octets an embedded IPv4 address shows. */
function ipv6Text(value: Inet, wordCount: number, runMin: number, octetCount: number): string {
  const words = partsOf(value, 16).slice(0, wordCount);
  const { start, length } = zeroRun(words);
  if (length < runMin) return hexWords(words);
  if (start === 0 && wordCount > 6 && (length === 6 || (length === 5 && words[5] === 0xffff))) {
    const octets = partsOf(value, 8).slice(12, 12 + octetCount);
    return `::${length === 5 ? "ffff:" : ""}${octets.join(".")}`;
  }
  return `${hexWords(words.slice(0, start))}::${hexWords(words.slice(start + length))}`;
}

export const hostText = (value: Inet): string =>
  value.width === 32 ? partsOf(value, 8).join(".") : ipv6Text(value, 8, 2, 4);

export const fullText = (value: Inet): string => `${hostText(value)}/${value.prefix}`;
export const inetText = (value: Inet): string => (value.prefix === value.width ? hostText(value) : fullText(value));

/** Only the parts that the prefix covers: `10.1/16`. */
export function abbreviatedText(value: Inet): string {
  const { width, prefix } = value;
  const octets = Math.max(1, Math.ceil(prefix / 8));
  if (width === 32) return `${partsOf(value, 8).slice(0, octets).join(".")}/${prefix}`;
  return `${ipv6Text(value, Math.max(2, Math.ceil(prefix / 16)), 1, Math.max(2, octets - 12))}/${prefix}`;
}

// Binary formats

const addressBytes = ({ width, address }: Inet): Uint8Array => parseHex(address.toString(16).padStart(width / 4, "0"));

const inetOfBytes = (bytes: Uint8Array, prefix: number): Inet =>
  new Inet(bytes.length === 4 ? 32 : 128, BigInt(`0x${(bytes).toHex()}`), prefix);

const codec: ValueCodec = {
  write: (out, value: Inet) => void out.u8(value.prefix).raw(addressBytes(value)),
  read: (bytes) => inetOfBytes(bytes.subarray(1), bytes[0] ?? 0),
  sortKey: (value: Inet) =>
    concatBytes([
      Uint8Array.of(value.width),
      addressBytes(networkOf(value, value.prefix)),
      Uint8Array.of(value.prefix),
      addressBytes(value),
    ]),
};

/** The protocol's codes for the two families. */
const FAMILIES = { 32: 2, 128: 3 } as const;

function readInet(bytes: Uint8Array, name: "inet" | "cidr"): Inet {
  const header = binaryView(bytes.subarray(0, 4), 4);
  const [family, prefix, length] = [header.getUint8(0), header.getUint8(1), header.getUint8(3)];
  const width = family === FAMILIES[32] ? 32 : 128;
  if (family !== FAMILIES[width]) throw invalidBinary(`invalid address family in external "${name}" value`);
  if (prefix > width) throw invalidBinary(`invalid bits in external "${name}" value`);
  if (length !== width / 8) throw invalidBinary(`invalid length in external "${name}" value`);
  binaryView(bytes, 4 + length);
  const value = inetOfBytes(bytes.subarray(4), prefix);
  if (name === "cidr" && hasHostBits(value))
    throw new SqlError("22P03", 'invalid external "cidr" value', { detail: HOST_BITS });
  return value;
}

const [INET, CIDR] = [869, 650];

function networkType(name: "inet" | "cidr", oid: number, arrayOid: number, cast: Omit<TypeCast, "from">): SqlType {
  const toText = ({ oid: to }: SqlType): TypeCast => ({
    from: oid,
    to,
    context: "assignment",
    convert: (_, value: Inet) => fullText(value),
  });
  return defineType({
    oid,
    name,
    arrayOid,
    representation: "custom",
    category: "I",
    isPreferred: name === "inet",
    codec,
    casts: [{ from: oid, ...cast }, ...[textType, varcharType, bpcharType].map(toText)],
    textOf: name === "inet" ? inetText : fullText,
    parse: (text) => parseInet(text, name),
    binaryOf: (value: Inet) =>
      Uint8Array.of(FAMILIES[value.width], value.prefix, Number(oid === CIDR), value.width / 8, ...addressBytes(value)),
    readBinary: (bytes) => readInet(bytes, name),
    compare: compareInets,
    keyOf: ({ width, address, prefix }: Inet) => (address << 16n) | BigInt((width << 8) | prefix),
  });
}

export const networkTypes = (): readonly SqlType[] => [
  networkType("inet", INET, 1041, {
    to: CIDR,
    context: "assignment",
    convert: (_, value: Inet) => networkOf(value, value.prefix),
  }),
  networkType("cidr", CIDR, 651, { to: INET, context: "implicit" }),
];
