/**
 * The values of `random()` after `setseed`, which are PostgreSQL's. The generator belongs to the session, so a session
 * with a seed uses neither query threads nor point programs, and a retried statement draws the same values again.
 * Source  Blackman and Vigna's xoroshiro128** and SplitMix64, as PostgreSQL 15 uses them in src/common/pg_prng.c.
 */
import { SqlError } from "../sql-error.ts";

export type RandomState = readonly [bigint, bigint];

const u64 = (value: bigint): bigint => BigInt.asUintN(64, value);
const rotated = (value: bigint, bits: bigint): bigint => u64(value << bits) | (value >> (64n - bits));

function splitMix(seed: bigint, step: bigint): bigint {
  let value = u64(seed + step * 0x9e37_79b9_7f4a_7c15n);
  value = u64((value ^ (value >> 30n)) * 0xbf58_476d_1ce4_e5b9n);
  value = u64((value ^ (value >> 27n)) * 0x94d0_49bb_1331_11ebn);
  return value ^ (value >> 31n);
}

export function stateOfSeed(seed: number): RandomState {
  if (!(Math.abs(seed) <= 1)) throw new SqlError("22023", `setseed parameter ${seed} is out of allowed range [-1,1]`);
  const bits = BigInt(Math.trunc((2 ** 52 - 1) * seed));
  return [splitMix(bits, 1n), splitMix(bits, 2n)];
}

/** Returns a number from 0 to below 1, or undefined if the session has no seed. */
export function nextRandom(session: { randomState: RandomState | undefined }): number | undefined {
  if (session.randomState === undefined) return undefined;
  const [first, second] = session.randomState;
  const mixed = first ^ second;
  session.randomState = [rotated(first, 24n) ^ mixed ^ u64(mixed << 16n), rotated(mixed, 37n)];
  return Number(u64(rotated(u64(first * 5n), 7n) * 9n) >> 12n) / 2 ** 52;
}
