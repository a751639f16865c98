/**
 * A systematic Reed-Solomon code over GF(256): the coefficients that encode and decode shards. Pure functions.
 * Source  Reed & Solomon 1960; the Cauchy matrix: Blömer et al. 1995, *An XOR-based erasure-resilient coding scheme*.
 *
 * erasure/any-k-shards. Any k shards determine all others, because every square submatrix of a Cauchy matrix is
 *     invertible.
 *
 * The polynomial and the matrix are part of the format of shards.
 */
import { assert } from "../../base/assert.ts";

/** Sets `target` to the sum of `factors[i]` · `sources[i]`, byte by byte. All have the same length. */
export type Combine = (factors: readonly number[], sources: readonly Uint8Array[], target: Uint8Array) => void;

/** x^8 + x^4 + x^3 + x^2 + 1 */
const POLYNOMIAL = 0x11d;

export function multiply(a: number, b: number): number {
  let product = 0;
  for (let shifted = a, bits = b; bits > 0; bits >>= 1) {
    if ((bits & 1) === 1) product ^= shifted;
    shifted = (shifted << 1) ^ (shifted >= 128 ? POLYNOMIAL : 0);
  }
  return product;
}

/** a^254, which is a^2 · a^4 · … · a^128. */
function inverse(a: number): number {
  let result = 1;
  for (let i = 0, power = a; i < 7; i++) {
    power = multiply(power, power);
    result = multiply(result, power);
  }
  return result;
}

/** The factors that give shard `index` from the data shards. */
export const encodingFactors = (dataShards: number, index: number): readonly number[] =>
  Array.from({ length: dataShards }, (_, column) =>
    index < dataShards ? Number(index === column) : inverse(index ^ column),
  );

/** For each data shard, the factors that give it from the k shards `present`. Gauss-Jordan elimination. */
export function decodingFactors(present: readonly number[]): readonly (readonly number[])[] {
  const count = present.length;
  let rows = present.map((index, at) => [...encodingFactors(count, index), ...encodingFactors(count, at)]);
  for (let column = 0; column < count; column++) {
    const found = rows.find((row, at) => at >= column && row[column] !== 0);
    assert(found !== undefined, "erasure/any-k-shards: the matrix is invertible", { present });
    const scale = inverse(found[column] ?? 0);
    const pivot = found.map((value) => multiply(value, scale));
    rows = rows
      .filter((row) => row !== found)
      .map((row) => row.map((value, at) => value ^ multiply(row[column] ?? 0, pivot[at] ?? 0)))
      .toSpliced(column, 0, pivot);
  }
  return rows.map((row) => row.slice(count));
}

const products = new Map<number, Uint8Array>();

/** The twin of `combineSimd` in plain TypeScript, for the simulator and tests. */
export const combinePlain: Combine = (factors, sources, target) => {
  target.fill(0);
  sources.forEach((source, at) => {
    const factor = factors[at] ?? 0;
    const table = products.get(factor) ?? Uint8Array.from({ length: 256 }, (_, byte) => multiply(factor, byte));
    products.set(factor, table);
    // The casts are safe: the arrays have the same length, and a byte is an index of the table.
    for (let i = 0; i < target.length; i++) target[i] = (target[i] as number) ^ (table[source[i] as number] as number);
  });
};
