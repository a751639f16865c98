/** macaddr and macaddr8: hardware addresses of 6 and 8 bytes. A value is its canonical text, which sorts correctly. */
import { SqlError } from "../sql-error.ts";
import { binaryView, defineType, type TypeDefinition } from "./define-type.ts";
import type { SqlType } from "./sql-type.ts";

export const macOfBytes = (bytes: Iterable<number>): string =>
  Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(":");

export const bytesOfMac = (mac: string): Uint8Array =>
  Uint8Array.from(mac.split(":"), (part) => Number.parseInt(part, 16));

const malformed = (name: string, text: string): SqlError =>
  new SqlError("22P02", `invalid input syntax for type ${name}: "${text}"`);

/** X is a hexadecimal number of any length, and x one of at most two digits. */
const LAYOUTS = ["X:X:X:X:X:X", "X-X-X-X-X-X", "xxx:xxx", "xxx-xxx", "xx.xx.xx", "xx-xx-xx", "xxxxxx"];

function scan(text: string, layout: string): readonly number[] | undefined {
  const octets: number[] = [];
  let at = 0;
  for (const part of layout) {
    if (part !== "X" && part !== "x") {
      if (text[at++] !== part) return undefined;
      continue;
    }
    const pattern = part === "X" ? /[ \t-\r]*([+-]?(?:0x)?[\da-f]+)/iy : /[ \t-\r]*([+-][\da-f]|[\da-f]{1,2})/iy;
    pattern.lastIndex = at;
    const digits = pattern.exec(text)?.[1];
    if (digits === undefined) return undefined;
    octets.push(Number.parseInt(digits, 16));
    at = pattern.lastIndex;
  }
  return /[^ \t-\r]/.test(text.slice(at)) ? undefined : octets;
}

function parseMac(text: string): string {
  for (const layout of LAYOUTS) {
    const octets = scan(text, layout);
    if (octets === undefined) continue;
    if (octets.every((octet) => octet >= 0 && octet <= 255)) return macOfBytes(octets);
    throw new SqlError("22003", `invalid octet value in "macaddr" value: "${text}"`);
  }
  throw malformed("macaddr", text);
}

/** EUI-48 becomes EUI-64 with ff:fe in the middle. */
const widened = (mac: string): string => (mac.length > 17 ? mac : `${mac.slice(0, 9)}ff:fe:${mac.slice(9)}`);

function narrowed(mac: string): string {
  if (mac.slice(9, 15) === "ff:fe:") return mac.slice(0, 9) + mac.slice(15);
  throw new SqlError("22003", "macaddr8 data out of range to convert to macaddr", {
    hint: "Only addresses that have FF and FE as values in the 4th and 5th bytes from the left, for example xx:xx:xx:ff:fe:xx:xx:xx, are eligible to be converted from macaddr8 to macaddr.",
  });
}

/** Six or eight pairs of digits, with one kind of separator. PostgreSQL ignores one more character at the end. */
function parseMac8(text: string): string {
  const [, body = ""] = /^[ \t-\r]*((?:(?:[\da-f]{2}[:.-]?){2}){3,4})(?:[ \t-\r]*|[!-~])$/i.exec(text) ?? [];
  const pairs = body.match(/[\da-f]{2}/gi);
  if (pairs === null || new Set(body.match(/[:.-]/g)).size > 1) throw malformed("macaddr8", text);
  return widened(macOfBytes(pairs.map((pair) => Number.parseInt(pair, 16))));
}

const common = {
  representation: "custom",
  category: "U",
  codec: { write: (out, mac: string) => void out.raw(bytesOfMac(mac)), read: macOfBytes, sortKey: bytesOfMac },
  textOf: (mac: string) => mac,
  binaryOf: bytesOfMac,
  compare: (a: string, b: string) => (a < b ? -1 : a > b ? 1 : 0),
  keyOf: (mac: string) => mac,
} satisfies Partial<TypeDefinition>;

function readMac(bytes: Uint8Array, length: number): string {
  binaryView(bytes, length);
  return macOfBytes(bytes);
}

export const macTypes = (): readonly SqlType[] => [
  defineType({
    ...common,
    oid: 829,
    name: "macaddr",
    arrayOid: 1040,
    length: 6,
    parse: parseMac,
    readBinary: (bytes) => readMac(bytes, 6),
  }),
  defineType({
    ...common,
    oid: 774,
    name: "macaddr8",
    arrayOid: 775,
    length: 8,
    parse: parseMac8,
    readBinary: (bytes) => widened(readMac(bytes, bytes.length === 6 ? 6 : 8)),
    casts: [
      { from: 829, to: 774, context: "implicit", convert: (_, mac: string) => widened(mac) },
      { from: 774, to: 829, context: "implicit", convert: (_, mac: string) => narrowed(mac) },
    ],
  }),
];
