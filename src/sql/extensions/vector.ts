/**
 * The distances, arithmetic, casts and aggregates of pgvector's type `vector`.
 * Source  pgvector 0.8, "Reference".
 *
 * Sums are computed in double precision and then rounded to single precision. pgvector rounds after each step, in an
 * order that depends on the CPU, so the last digits of a distance may differ.
 */
import { folding } from "../functions/aggregates.ts";
import { comparisonsOf } from "../functions/comparison-operators.ts";
import {
  type AggregateBody,
  aggregate,
  type FunctionDefinition,
  fn,
  type Options,
  operator,
} from "../functions/define-function.ts";
import type { Evaluate } from "../functions/resolved-call.ts";
import { SqlError } from "../sql-error.ts";
import { Numeric } from "../values/numeric.ts";
import { floatOfNumeric } from "../values/numeric-arithmetic.ts";
import { SqlArray } from "../values/sql-value.ts";
import type { ExtensionContents, ExtensionSetting } from "./define-extension.ts";
import { checkDimensions, compareVectors, Vector, vectorType } from "./vector-type.ts";

const linear: Options = { isLinear: true };

function checkSameDimensions(a: Float32Array, b: Float32Array): void {
  if (a.length !== b.length) throw new SqlError("22000", `different vector dimensions ${a.length} and ${b.length}`);
}

// In the loops below, i is within both arrays.
function dot(a: Float32Array, b: Float32Array): number {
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

const innerProduct = (a: Float32Array, b: Float32Array): number => Math.fround(dot(a, b));

/** NaN for a zero vector. */
function cosine(a: Float32Array, b: Float32Array): number {
  let [ab, aa, bb] = [0, 0, 0];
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

/** A function of two vectors, and the operator that does the same. */
const both = (name: string, symbol: string, result: string, evaluate: Evaluate): readonly FunctionDefinition[] => [
  fn(`${name}(vector, vector) ${result}`, evaluate, linear),
  operator(`vector ${symbol} vector ${result}`, evaluate, linear),
];

const measure =
  (distance: (a: Float32Array, b: Float32Array) => number): Evaluate =>
  (_, { items: a }: Vector, { items: b }: Vector) => {
    checkSameDimensions(a, b);
    return distance(a, b);
  };

function combine({ items: a }: Vector, { items: b }: Vector, operation: (x: number, y: number) => number): Vector {
  checkSameDimensions(a, b);
  const items = a.map((x, i) => operation(x, b[i] ?? 0));
  if (!items.every(Number.isFinite)) throw new SqlError("22003", "value out of range: overflow");
  return new Vector(items);
}

const add = (a: Vector, b: Vector): Vector => combine(a, b, (x, y) => x + y);

function product(x: number, y: number): number {
  if (Math.fround(x * y) === 0 && x !== 0 && y !== 0) throw new SqlError("22003", "value out of range: underflow");
  return x * y;
}

function normalize(_: unknown, { items }: Vector): Vector {
  const norm = Math.sqrt(dot(items, items));
  return new Vector(items.map((item) => (norm > 0 ? item / norm : 0)));
}

function subvector(_: unknown, { items }: Vector, start: number, count: number): Vector {
  checkDimensions(Math.min(count, 1));
  return Vector.of(items.subarray(Math.max(0, start - 1), Math.max(0, start - 1 + count)));
}

function ofArray(_: unknown, { items, lengths }: SqlArray): Vector {
  if (lengths.length > 1) throw new SqlError("22000", "array must be 1-D");
  if (items.includes(null)) throw new SqlError("22004", "array must not contain nulls");
  checkDimensions(items.length);
  return Vector.of(items.map((item) => (item instanceof Numeric ? floatOfNumeric(item) : Number(item))));
}

interface Sums {
  count: number;
  items: Float64Array | undefined;
}

// The casts are safe, because `start` creates each state.
const averaging: AggregateBody = {
  start: (): Sums => ({ count: 0, items: undefined }),
  add(state, _, value) {
    const [sums, { items }] = [state as Sums, value as Vector];
    const total = (sums.items ??= new Float64Array(items.length));
    if (total.length !== items.length)
      throw new SqlError("22000", `expected ${total.length} dimensions, not ${items.length}`);
    for (let i = 0; i < items.length; i++) total[i] = (total[i] ?? 0) + (items[i] ?? 0);
    sums.count++;
    return sums;
  },
  bytesOf: (state) => (state as Sums).items?.byteLength ?? 0,
  merge: undefined,
  finish(state) {
    const { count, items } = state as Sums;
    return items === undefined ? null : Vector.of(items.map((sum) => sum / count));
  },
};

export const vector = (): ExtensionContents => ({
  types: [vectorType],
  casts: [
    ...["int4[]", "float4[]", "float8[]", "numeric[]"].map(
      (from) => ({ from, to: "vector", context: "assignment", convert: ofArray }) as const,
    ),
    {
      from: "vector",
      to: "float4[]",
      context: "implicit",
      convert: (_, { items }: Vector) => new SqlArray([...items]),
    },
  ],
  functions: [
    ...comparisonsOf("vector"),
    fn("vector_cmp(vector, vector) int4", (_, a: Vector, b: Vector) => compareVectors(a, b), linear),
    ...both("l2_distance", "<->", "float8", measure(euclidean)),
    ...both("cosine_distance", "<=>", "float8", measure(cosine)),
    ...both("l1_distance", "<+>", "float8", measure(taxicab)),
    ...both(
      "vector_negative_inner_product",
      "<#>",
      "float8",
      measure((a, b) => -innerProduct(a, b)),
    ),
    fn("inner_product(vector, vector) float8", measure(innerProduct), linear),
    ...both("vector_add", "+", "vector", (_, a: Vector, b: Vector) => add(a, b)),
    ...both("vector_sub", "-", "vector", (_, a: Vector, b: Vector) => combine(a, b, (x, y) => x - y)),
    ...both("vector_mul", "*", "vector", (_, a: Vector, b: Vector) => combine(a, b, product)),
    ...both("vector_concat", "||", "vector", (_, a: Vector, b: Vector) => Vector.of([...a.items, ...b.items])),
    fn("vector_dims(vector) int4", (_, { items }: Vector) => items.length, linear),
    fn("vector_norm(vector) float8", (_, { items }: Vector) => Math.sqrt(dot(items, items)), linear),
    fn("l2_normalize(vector) vector", normalize, linear),
    fn("subvector(vector, int4, int4) vector", subvector, linear),
    aggregate("avg(vector) vector", () => averaging),
    aggregate("sum(vector) vector", () => ({
      ...folding((a, b) => add(a as Vector, b as Vector)), // as declared
      bytesOf: (state) => (state as Vector | null)?.byteSize ?? 0,
      merge: undefined,
    })),
  ],
  unsupported: ["binary_quantize", "hamming_distance", "jaccard_distance", "halfvec", "sparsevec"],
});

const description = "Has no effect: a search by distance is always exact.";

const tuning = (name: string, value: string, max: number): ExtensionSetting => ({
  name,
  value,
  description,
  kind: { type: "integer", min: 1, max, unit: undefined },
});

export const vectorSettings: readonly ExtensionSetting[] = [
  tuning("hnsw.ef_search", "40", 1_000),
  tuning("ivfflat.probes", "1", 32_768),
];
