/** Functions of bytea, encodings, digests, and uuid. */

import { concatBytes, utf8 } from "../../base/bytes.ts";
import { chunksOf, mapChunks, replaceEach } from "../budget/long-strings.ts";
import { PIECE_LENGTH } from "../budget/steps.ts";
import { SqlError } from "../sql-error.ts";
import { asciiLower } from "../values/ascii.ts";
import { type ClientEncoding, clientEncoding, encodingNameOf } from "../values/client-encodings.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { escapeBytes, parseEscapedBytes, parseHex, textOfBytes, uuidOfHex } from "../values/text-types.ts";
import { type FunctionDefinition, fn, operator } from "./define-function.ts";

function encode(bytes: Uint8Array, encoding: string): string {
  switch (asciiLower(encoding)) {
    case "hex":
      return bytes.toHex();
    case "base64":
      return replaceEach(bytes.toBase64(), /.{75}[^=]/gy, (line) => `${line}\n`); // lines, as in MIME
    case "escape":
      return escapeBytes(bytes, (byte) => byte > 0 && byte < 0x80);
    default:
      throw unknownEncoding(encoding);
  }
}

const unknownEncoding = (encoding: string): SqlError => new SqlError("22023", `unrecognized encoding: "${encoding}"`);

function decode(text: string, encoding: string): Uint8Array {
  switch (asciiLower(encoding)) {
    case "hex":
      return parseHex(text);
    case "base64":
      return decodeBase64(mapChunks(text, (piece) => piece.replace(/[ \t\r\n]+/g, "")));
    case "escape":
      return parseEscapedBytes(text);
    default:
      throw unknownEncoding(encoding);
  }
}

function decodeBase64(digits: string): Uint8Array {
  const invalid = /[^A-Za-z\d+/=]/.exec(digits);
  if (invalid !== null)
    throw new SqlError("22023", `invalid symbol "${invalid[0]}" found while decoding base64 sequence`);
  if (digits.length % 4 !== 0 || /=[^=]|={3}/.test(digits)) {
    throw new SqlError("22023", "invalid base64 end sequence", {
      hint: "Input data is missing padding, is truncated, or is otherwise corrupted.",
    });
  }
  return Uint8Array.fromBase64(digits);
}

function slice(bytes: Uint8Array, start: number, length?: number): Uint8Array {
  if (length !== undefined && length < 0) throw new SqlError("22011", "negative substring length not allowed");
  const from = Math.max(start - 1, 0);
  return bytes.slice(from, length === undefined ? undefined : Math.max(start - 1 + length, from));
}

function positionOf(bytes: Uint8Array, needle: Uint8Array): number {
  for (let at = 0; at + needle.length <= bytes.length; at++) {
    if (needle.every((byte, i) => bytes[at + i] === byte)) return at + 1;
  }
  return 0;
}

function checkIndex(bytes: Uint8Array, index: number): void {
  if (index < 0 || index >= bytes.length) {
    throw new SqlError("2202E", `index ${index} out of valid range, 0..${bytes.length - 1}`);
  }
}

/** Bits count from the right within each byte. */
function bitAt(bytes: Uint8Array, index: bigint): { readonly at: number; readonly mask: number } {
  if (index >= 0n && index < bytes.length * 8) return { at: Number(index / 8n), mask: 1 << Number(index % 8n) };
  throw new SqlError("2202E", `index ${index} out of valid range, 0..${bytes.length * 8 - 1}`);
}

function trimmed(bytes: Uint8Array, unwanted: Uint8Array, name: string): Uint8Array {
  const set = new Set(unwanted);
  const isKept = (byte: number): boolean => !set.has(byte);
  const first = name === "rtrim" ? 0 : bytes.findIndex(isKept);
  return first < 0
    ? new Uint8Array()
    : bytes.slice(first, name === "ltrim" ? undefined : bytes.findLastIndex(isKept) + 1);
}

function overlay(bytes: Uint8Array, part: Uint8Array, start: number, length: number): Uint8Array {
  if (start <= 0) throw new SqlError("22011", "negative substring length not allowed");
  if (start + length >= 2 ** 31) throw new SqlError("22003", "integer out of range");
  return concatBytes([slice(bytes, 1, start - 1), part, slice(bytes, start + length)]);
}

function encodingFor(given: string, role: "source" | "destination"): ClientEncoding | undefined {
  const name = encodingNameOf(given);
  if (name === undefined) throw new SqlError("22023", `invalid ${role} encoding name "${given}"`);
  return clientEncoding(name);
}

/** Version 4: random except for six bits. */
export function randomUuid(bytes: Uint8Array): string {
  const uuid = bytes.slice();
  uuid[6] = ((uuid[6] ?? 0) & 0x0f) | 0x40;
  uuid[8] = ((uuid[8] ?? 0) & 0x3f) | 0x80;
  return uuidOfHex(uuid.toHex());
}

/** In pieces, because the watchdog cannot interrupt one call of the kernel. */
export function digestOf(digest: ReturnType<SqlEnvironment["kernels"]["md5"]>, data: string | Uint8Array): Uint8Array {
  if (typeof data === "string") for (const chunk of chunksOf(data)) digest.update(utf8(chunk));
  else for (let at = 0; at < data.length; at += PIECE_LENGTH) digest.update(data.subarray(at, at + PIECE_LENGTH));
  return digest.digest();
}

export const md5 = ({ kernels }: SqlEnvironment, data: string | Uint8Array): string =>
  digestOf(kernels.md5(), data).toHex();

export const byteaFunctions: readonly FunctionDefinition[] = [
  operator("bytea || bytea bytea", (_, a: Uint8Array, b: Uint8Array) => concatBytes([a, b])),
  ...["length", "octet_length"].map((name) => fn(`${name}(bytea) int4`, (_, bytes: Uint8Array) => bytes.length)),
  fn("bit_length(bytea) int4", (_, bytes: Uint8Array) => bytes.length * 8),
  fn("encode(bytea, text) text", (_, bytes: Uint8Array, encoding: string) => encode(bytes, encoding)),
  fn("decode(text, text) bytea", (_, text: string, encoding: string) => decode(text, encoding)),
  fn("md5(bytea) text", md5),
  fn("sha256(bytea) bytea", ({ kernels }, bytes: Uint8Array) => digestOf(kernels.sha256(), bytes)),
  ...([224, 384, 512] as const).map((bits) =>
    fn(`sha${bits}(bytea) bytea`, ({ kernels }, bytes: Uint8Array) => digestOf(kernels.sha2(bits), bytes)),
  ),
  ...["substr", "substring"].map((name) =>
    fn(
      `${name}(bytea, int4, int4=) bytea`,
      // Declared as int4
      (_, bytes: Uint8Array, start: number, length) => slice(bytes, start, length as number | undefined),
    ),
  ),
  fn("position(bytea, bytea) int4", (_, bytes: Uint8Array, needle: Uint8Array) => positionOf(bytes, needle)),
  fn("get_byte(bytea, int4) int4", (_, bytes: Uint8Array, index: number) => {
    checkIndex(bytes, index);
    return bytes[index] ?? 0;
  }),
  fn("set_byte(bytea, int4, int4) bytea", (_, bytes: Uint8Array, index: number, value: number) => {
    checkIndex(bytes, index);
    return bytes.with(index, value);
  }),
  fn("get_bit(bytea, int8) int4", (_, bytes: Uint8Array, index: bigint) => {
    const { at, mask } = bitAt(bytes, index);
    return Math.sign((bytes[at] ?? 0) & mask);
  }),
  fn("set_bit(bytea, int8, int4) bytea", (_, bytes: Uint8Array, index: bigint, bit: number) => {
    const { at, mask } = bitAt(bytes, index);
    if (bit !== 0 && bit !== 1) throw new SqlError("22023", "new bit must be 0 or 1");
    return bytes.with(at, ((bytes[at] ?? 0) & ~mask) | (bit * mask));
  }),
  ...["btrim", "ltrim", "rtrim"].map((name) =>
    fn(`${name}(bytea, bytea) bytea`, (_, bytes: Uint8Array, unwanted: Uint8Array) => trimmed(bytes, unwanted, name)),
  ),
  fn("overlay(bytea, bytea, int4, int4=) bytea", (_, bytes: Uint8Array, part: Uint8Array, start: number, length) =>
    overlay(bytes, part, start, typeof length === "number" ? length : part.length),
  ),
  fn("convert_from(bytea, name) text", (_, bytes: Uint8Array, encoding: string) =>
    textOfBytes(encodingFor(encoding, "source")?.toUtf8(bytes) ?? bytes),
  ),
  fn(
    "convert_to(text, name) bytea",
    (_, text: string, encoding: string) => encodingFor(encoding, "destination")?.encode(text) ?? utf8(text),
  ),
  fn("gen_random_uuid() uuid", ({ random }) => randomUuid(random.bytes(16)), { volatility: "volatile" }),
];
