/**
 * The hash of a partition key. It equals PostgreSQL's, because a dump loads each row into the partition that it came
 * from.
 * Source  Jenkins 2006, lookup3, with PostgreSQL's initial state, 64-bit seed and rules for each type.
 */
import { utf8 } from "../../base/bytes.ts";
import { withoutPadding } from "./comparison.ts";
import { baseTypeOf, builtinNameOf, type Representation, type SqlType } from "./sql-type.ts";
import type { SqlValue } from "./sql-value.ts";
import type { ValueEnvironment } from "./value-environment.ts";

const SEED = 0x7a5b_2236_7996_dcfdn;

type Hash = (value: SqlValue, binary: () => Uint8Array) => bigint;

const ofInteger: Hash = (value) => {
  const integer = BigInt(value as number | bigint | boolean); // by its representation
  const high = integer >> 32n;
  // Integers of all widths have the same hash.
  return hashWords([Number(BigInt.asUintN(32, integer ^ (integer < 0n ? ~high : high)))], 4);
};

/** `"char"` is a signed byte. */
const ofChar: Hash = (_, binary) => ofInteger(((binary()[0] ?? 0) << 24) >> 24, binary);

const ofBinary: Hash = (_, binary) => hashBytes(binary());

/** A computed NaN can have other bits than the constant. */
const NAN_BYTES = Uint8Array.of(0, 0, 0, 0, 0, 0, 0xf8, 0x7f);

const ofFloat: Hash = (value) =>
  value === 0
    ? SEED
    : hashBytes(Number.isNaN(value) ? NAN_BYTES : new Uint8Array(Float64Array.of(Number(value)).buffer));

/** The binary format has no leading or trailing zero digits. The sign does not count. */
const ofNumeric: Hash = (_, binary) => {
  const bytes = binary();
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  if (view.getUint16(4) >= 0xc000) return SEED; // NaN and infinities
  if (bytes.length === 8) return SEED - 1n;
  const digits = Uint8Array.from(bytes.subarray(8), (__, i) => bytes[8 + (i ^ 1)] ?? 0);
  return hashBytes(digits) ^ BigInt.asUintN(64, BigInt(view.getInt16(2)));
};

const hashes: Readonly<Partial<Record<Representation, Hash>>> = {
  boolean: ofInteger,
  integer: ofInteger,
  bigint: ofInteger,
  float4: ofFloat,
  float8: ofFloat,
  numeric: ofNumeric,
  text: ofBinary,
  "padded-text": (value) => hashBytes(utf8(withoutPadding(value as string))), // by its representation
  bytes: ofBinary,
  uuid: ofBinary,
};

/** False also for a type of an extension, whose equal values may differ in their bytes. */
export const hasPartitionHash = ({ representation, name }: SqlType): boolean =>
  representation in hashes && name !== "citext";

/** Nulls are skipped. */
export function partitionHash(
  values: readonly SqlValue[],
  types: readonly SqlType[],
  environment: ValueEnvironment,
): bigint {
  let hash = 0n;
  for (const [i, type] of types.entries()) {
    const value = values[i] ?? null;
    const ofType = builtinNameOf(baseTypeOf(type)) === "char" ? ofChar : hashes[type.representation];
    const own = value === null ? undefined : ofType?.(value, () => type.binaryOf(value, environment));
    if (own !== undefined)
      hash = BigInt.asUintN(64, hash ^ (own + 0x49a0_f4dd_15e5_a8e3n + (hash << 54n) + (hash >> 7n)));
  }
  return hash;
}

/** Little-endian. In a last block of 9 to 11 bytes, the lowest byte of the third word stays free. */
function hashBytes(bytes: Uint8Array): bigint {
  const words = new Uint32Array(Math.ceil(bytes.length / 4));
  for (let i = 0; i < bytes.length; i++) words[i >>> 2] = (words[i >>> 2] ?? 0) | ((bytes[i] ?? 0) << (8 * (i & 3)));
  if (bytes.length % 12 > 8) words[words.length - 1] = (words.at(-1) ?? 0) << 8;
  return hashWords(words, bytes.length);
}

const rotated = (word: number, bits: number): number => (word << bits) | (word >>> (32 - bits));

function hashWords(words: ArrayLike<number>, length: number): bigint {
  const state = new Uint32Array(3).fill(0x9e37_79b9 + length + 3_923_095);
  const at = (i: number): number => state[i % 3] ?? 0;
  const add = (block: ArrayLike<number>, from: number): void => {
    for (let i = 0; i < 3; i++) state[i] = at(i) + (block[from + i] ?? 0);
  };
  const mix = (): void => {
    for (const [i, bits] of [4, 6, 8, 16, 19, 4].entries()) {
      state[i % 3] = (at(i) - at(i + 2)) ^ rotated(at(i + 2), bits);
      state[(i + 2) % 3] = at(i + 2) + at(i + 1);
    }
  };
  add([Number(SEED >> 32n), Number(SEED & 0xffff_ffffn)], 0);
  mix();
  const blocks = Math.floor(length / 12);
  for (let block = 0; block < blocks; block++) {
    add(words, 3 * block);
    mix();
  }
  add(words, 3 * blocks);
  for (const [i, bits] of [14, 11, 25, 16, 4, 14, 24].entries())
    state[(i + 2) % 3] = (at(i + 2) ^ at(i + 1)) - rotated(at(i + 1), bits);
  return (BigInt(at(1)) << 32n) | BigInt(at(2));
}
