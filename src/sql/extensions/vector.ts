/**
 * The distances, arithmetic, casts and aggregates of pgvector's types `vector` and `halfvec`.
 * Source  pgvector 0.8, "Reference".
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
import { distances, dot, innerProduct } from "./vector-distances.ts";
import { compareVectors, halfvecKind, typeOfKind, Vector, type VectorKind, vectorKind } from "./vector-type.ts";

const linear: Options = { isLinear: true };

function checkSameDimensions({ name }: VectorKind, a: Float32Array, b: Float32Array): void {
  if (a.length !== b.length) throw new SqlError("22000", `different ${name} dimensions ${a.length} and ${b.length}`);
}

type Operation = (x: number, y: number) => number;

function combine(kind: VectorKind, { items: a }: Vector, { items: b }: Vector, operation: Operation): Vector {
  checkSameDimensions(kind, a, b);
  const items = a.map((x, i) => kind.round(operation(x, b[i] ?? 0)));
  if (!items.every(Number.isFinite)) throw new SqlError("22003", "value out of range: overflow");
  return new Vector(items);
}

function product({ round }: VectorKind, x: number, y: number): number {
  if (round(x * y) === 0 && x !== 0 && y !== 0) throw new SqlError("22003", "value out of range: underflow");
  return x * y;
}

function normalize({ round }: VectorKind, { items }: Vector): Vector {
  const norm = Math.sqrt(dot(items, items));
  return new Vector(items.map((item) => (norm > 0 ? round(item / norm) : 0)));
}

function subvector(kind: VectorKind, { items }: Vector, start: number, count: number): Vector {
  kind.checkDimensions(Math.min(count, 1));
  return kind.of(items.subarray(Math.max(0, start - 1), Math.max(0, start - 1 + count)));
}

function ofArray(kind: VectorKind, { items, lengths }: SqlArray): Vector {
  if (lengths.length > 1) throw new SqlError("22000", "array must be 1-D");
  if (items.includes(null)) throw new SqlError("22004", "array must not contain nulls");
  kind.checkDimensions(items.length);
  return kind.of(items.map((item) => (item instanceof Numeric ? floatOfNumeric(item) : Number(item))));
}

interface Sums {
  count: number;
  items: Float64Array | undefined;
}

// The casts are safe, because `start` creates each state.
const averaging = (kind: VectorKind): AggregateBody => ({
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
    return items === undefined ? null : kind.of(items.map((sum) => sum / count));
  },
});

function functionsOf(kind: VectorKind): readonly FunctionDefinition[] {
  const { name: type } = kind;
  /** A function of two vectors, and the operator that does the same. */
  const both = (name: string, symbol: string, result: string, evaluate: Evaluate): readonly FunctionDefinition[] => [
    fn(`${name}(${type}, ${type}) ${result}`, evaluate, linear),
    operator(`${type} ${symbol} ${type} ${result}`, evaluate, linear),
  ];
  const measure =
    (distance: (a: Float32Array, b: Float32Array) => number): Evaluate =>
    (_, { items: a }: Vector, { items: b }: Vector) => {
      checkSameDimensions(kind, a, b);
      return distance(a, b);
    };
  const add = (a: Vector, b: Vector): Vector => combine(kind, a, b, (x, y) => x + y);
  const norm = kind === vectorKind ? "vector_norm" : "l2_norm";
  return [
    ...comparisonsOf(type),
    fn(`${type}_cmp(${type}, ${type}) int4`, (_, a: Vector, b: Vector) => compareVectors(a, b), linear),
    ...both("l2_distance", "<->", "float8", measure(distances["<->"])),
    ...both("cosine_distance", "<=>", "float8", measure(distances["<=>"])),
    ...both("l1_distance", "<+>", "float8", measure(distances["<+>"])),
    ...both(`${type}_negative_inner_product`, "<#>", "float8", measure(distances["<#>"])),
    fn(`inner_product(${type}, ${type}) float8`, measure(innerProduct), linear),
    ...both(`${type}_add`, "+", type, (_, a: Vector, b: Vector) => add(a, b)),
    ...both(`${type}_sub`, "-", type, (_, a: Vector, b: Vector) => combine(kind, a, b, (x, y) => x - y)),
    ...both(`${type}_mul`, "*", type, (_, a: Vector, b: Vector) => combine(kind, a, b, (x, y) => product(kind, x, y))),
    ...both(`${type}_concat`, "||", type, (_, a: Vector, b: Vector) => kind.of([...a.items, ...b.items])),
    fn(`vector_dims(${type}) int4`, (_, { items }: Vector) => items.length, linear),
    fn(`${norm}(${type}) float8`, (_, { items }: Vector) => Math.sqrt(dot(items, items)), linear),
    fn(`l2_normalize(${type}) ${type}`, (_, value: Vector) => normalize(kind, value), linear),
    fn(
      `subvector(${type}, int4, int4) ${type}`,
      (_, value: Vector, start: number, count: number) => subvector(kind, value, start, count),
      linear,
    ),
    aggregate(`avg(${type}) ${type}`, () => averaging(kind)),
    aggregate(`sum(${type}) ${type}`, () => ({
      ...folding((a, b) => add(a as Vector, b as Vector)), // as declared
      bytesOf: (state) => (state as Vector | null)?.byteSize ?? 0,
      merge: undefined,
    })),
  ];
}

const arrayCasts = (kind: VectorKind): NonNullable<ExtensionContents["casts"]> => [
  ...["int4[]", "float4[]", "float8[]", "numeric[]"].map((from) => ({
    from,
    to: kind.name,
    context: "assignment" as const,
    convert: (_: unknown, array: SqlArray) => ofArray(kind, array),
  })),
  {
    from: kind.name,
    to: "float4[]",
    context: kind === vectorKind ? "implicit" : "assignment",
    convert: (_, { items }: Vector) => new SqlArray([...items]),
  },
];

const kinds = [vectorKind, halfvecKind];

export const vector = (): ExtensionContents => ({
  types: kinds.map(typeOfKind),
  casts: [
    ...kinds.flatMap(arrayCasts),
    { from: "vector", to: "halfvec", context: "implicit", convert: (_, { items }: Vector) => halfvecKind.of(items) },
    { from: "halfvec", to: "vector", context: "assignment", convert: (_, value: Vector) => value },
  ],
  functions: kinds.flatMap(functionsOf),
  unsupported: ["binary_quantize", "hamming_distance", "jaccard_distance", "sparsevec"],
});

const tuning = (name: string, value: string, max: number, description: string): ExtensionSetting => ({
  name,
  value,
  description,
  kind: { type: "integer", min: 1, max, unit: undefined },
});

export const efSearch: ExtensionSetting = tuning(
  "hnsw.ef_search",
  "40",
  1_000,
  "Sets the rows that a vector index compares exactly. A higher value also searches more partitions.",
);

export const probes: ExtensionSetting = tuning(
  "ivfflat.probes",
  "1",
  32_768,
  "Sets the least number of partitions that a vector index searches.",
);

export const vectorSettings: readonly ExtensionSetting[] = [efSearch, probes];
