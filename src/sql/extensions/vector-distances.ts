/**
 * The distances between two vectors with equal dimensions.
 *
 * Sums are computed in double precision and then rounded to single precision. pgvector rounds after each step, in an
 * order that depends on the CPU, so the last digits of a distance may differ.
 */

// In the loops below, i is within both arrays.
export function dot(a: Float32Array, b: Float32Array): number {
  let sum = 0;
  for (let i = 0; i < a.length; i++) sum += (a[i] as number) * (b[i] as number);
  return sum;
}

function euclidean(a: Float32Array, b: Float32Array): number {
  let sum = 0;
  for (let i = 0; i < a.length; i++) {
    const difference = Math.fround((a[i] as number) - (b[i] as number));
    sum += difference * difference;
  }
  return Math.sqrt(Math.fround(sum));
}

function taxicab(a: Float32Array, b: Float32Array): number {
  let sum = 0;
  for (let i = 0; i < a.length; i++) sum += Math.abs((a[i] as number) - (b[i] as number));
  return Math.fround(sum);
}

export const innerProduct = (a: Float32Array, b: Float32Array): number => Math.fround(dot(a, b));

/** NaN for a zero vector. */
function cosine(a: Float32Array, b: Float32Array): number {
  let ab = 0;
  let aa = 0;
  let bb = 0;
  for (let i = 0; i < a.length; i++) {
    const x = a[i] as number;
    const y = b[i] as number;
    ab += x * y;
    aa += x * x;
    bb += y * y;
  }
  const similarity = Math.fround(ab) / Math.sqrt(Math.fround(aa) * Math.fround(bb));
  return 1 - Math.max(-1, Math.min(1, similarity));
}

/** By operator. */
export const distances: Readonly<Record<Metric, (a: Float32Array, b: Float32Array) => number>> = {
  "<->": euclidean,
  "<=>": cosine,
  "<+>": taxicab,
  "<#>": (a, b) => -innerProduct(a, b),
};

export type Metric = "<->" | "<=>" | "<+>" | "<#>";

export const isMetric = (name: string): name is Metric => Object.hasOwn(distances, name);
