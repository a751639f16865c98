/**
 * `ts_rank` and `ts_rank_cd`.
 * Source  Clarke, Cormack & Tudhope 2000 (cover density); PostgreSQL 15, src/backend/utils/adt/tsrank.c, for the
 *         formulas.
 *
 * `ts_rank` rounds to single precision wherever PostgreSQL does, so that the results are identical.
 */
import { SqlError } from "../../sql-error.ts";
import type { SqlArray } from "../../values/sql-value.ts";
import { compareText } from "../../values/text-order.ts";
import { type Operand, operandsOf, type QueryNode, type TsQuery } from "../../values/text-search/query-tree.ts";
import {
  type Occurrence,
  POSITION_MAX,
  positionOf,
  type TsVector,
  weightOf,
} from "../../values/text-search/tsvector.ts";
import { hasWeight, holdsIn, lexemesFor } from "./matching.ts";

const single = Math.fround;

/** For D, C, B and A. */
export type Weights = readonly number[];

export const defaultWeights: Weights = [0.1, 0.2, 0.4, 1].map(single);

export function weightsOf({ items, lengths }: SqlArray): Weights {
  if (lengths.length !== 1) throw new SqlError("2202E", "array of weight must be one-dimensional");
  if (items.length < defaultWeights.length) throw new SqlError("2202E", "array of weight is too short");
  if (items.includes(null)) throw new SqlError("22004", "array of weight must not contain nulls");
  return defaultWeights.map((otherwise, i) => {
    const weight = items[i] as number; // of type float4
    if (weight > 1) throw new SqlError("22023", "weight out of range");
    return weight >= 0 ? weight : otherwise;
  });
}

/** The bits of the normalization argument. Each divides the rank. */
const BY_LOG_LENGTH = 1;
const BY_LENGTH = 2;
const BY_COVER_DISTANCE = 4;
const BY_UNIQUE = 8;
const BY_LOG_UNIQUE = 16;
const BY_ITSELF = 32;

const wordCount = ({ occurrences }: TsVector): number =>
  occurrences.reduce((sum, list) => sum + Math.max(1, list.length), 0);

const log2 = (value: number): number => Math.log(value) / Math.LN2;

function distinctOperands(root: QueryNode): readonly Operand[] {
  const sorted = operandsOf(root).toSorted((a, b) => compareText(a.lexeme, b.lexeme));
  return sorted.filter(({ lexeme }, i) => lexeme !== sorted[i - 1]?.lexeme);
}

/** The sum of 1 / n² over all n. */
const SERIES_LIMIT = 1.64493406685;

/** The average over the operands. The n-th occurrence of a lexeme counts 1 / n², but its heaviest one in full. */
function rankByFrequency(weights: Weights, vector: TsVector, operands: readonly Operand[]): number {
  let rank = 0;
  for (const index of operands.flatMap((operand) => lexemesFor(vector, operand))) {
    const list = vector.occurrences[index] ?? [];
    const values = (list.length === 0 ? [0] : list).map((it) => weights[weightOf(it)] ?? 0);
    const share = (i: number): number => single((values[i] ?? 0) / (i + 1) ** 2);
    const sum = values.reduce((total, _, i) => single(total + share(i)), 0);
    const heaviest = Math.max(...values);
    rank = single(rank + single(single(heaviest + sum) - share(values.indexOf(heaviest))) / SERIES_LIMIT);
  }
  return single(rank / operands.length);
}

const closeness = (distance: number): number =>
  single(distance > 100 ? 1e-30 : 1 / (1.005 + 0.05 * Math.exp(distance / 1.5 - 2)));

const UNKNOWN_POSITIONS: readonly Occurrence[] = [POSITION_MAX];

/** Combines the closeness of all pairs of occurrences of different operands like independent probabilities. */
function rankByProximity(weights: Weights, vector: TsVector, operands: readonly Operand[]): number {
  let rank: number | undefined;
  const addPairs = (own: readonly Occurrence[], others: readonly Occurrence[]): void => {
    const unknown = own === UNKNOWN_POSITIONS || others === UNKNOWN_POSITIONS;
    for (const a of own) {
      for (const b of others) {
        const distance = Math.abs(positionOf(a) - positionOf(b));
        if (distance === 0 && !unknown) continue;
        const weight = single((weights[weightOf(a)] ?? 0) * (weights[weightOf(b)] ?? 0));
        const pair = single(Math.sqrt(single(weight * closeness(distance === 0 ? POSITION_MAX : distance))));
        rank = rank === undefined ? pair : single(1 - (1 - rank) * (1 - pair));
      }
    }
  };
  // A prefix is represented by its last lexeme.
  const earlier: (readonly Occurrence[])[] = [];
  for (const operand of operands) {
    const lists = lexemesFor(vector, operand)
      .map((i) => vector.occurrences[i] ?? [])
      .map((list) => (list.length === 0 ? UNKNOWN_POSITIONS : list));
    for (const own of lists) for (const others of earlier) addPairs(own, others);
    earlier.push(...lists.slice(-1));
  }
  return rank ?? single(1e-20);
}

export function rankOf(weights: Weights, vector: TsVector, { root }: TsQuery, normalization = 0): number {
  const unique = vector.lexemes.length;
  if (root === undefined || unique === 0) return 0;
  const operands = distinctOperands(root);
  const isConjunction = (root.type === "and" || root.type === "phrase") && operands.length > 1;
  let rank = (isConjunction ? rankByProximity : rankByFrequency)(weights, vector, operands);
  const divide = (bit: number, divisor: () => number): void => {
    if ((normalization & bit) !== 0) rank = single(rank / divisor());
  };
  divide(BY_LOG_LENGTH, () => log2(wordCount(vector) + 1));
  divide(BY_LENGTH, () => wordCount(vector));
  divide(BY_UNIQUE, () => unique);
  divide(BY_LOG_UNIQUE, () => log2(unique + 1));
  divide(BY_ITSELF, () => single(rank + 1));
  return rank;
}

/** An occurrence of a lexeme, with the operands that it matches. */
interface Hit {
  readonly occurrence: Occurrence;
  readonly operands: Operand[];
}

/** In the order of the document. */
function hitsOf(vector: TsVector, root: QueryNode): readonly Hit[] {
  const hits = new Map<number, Hit>();
  for (const operand of operandsOf(root)) {
    for (const index of lexemesFor(vector, operand)) {
      for (const occurrence of vector.occurrences[index]?.filter((it) => hasWeight(operand, it)) ?? []) {
        const order = (4 * positionOf(occurrence) + weightOf(occurrence)) * vector.lexemes.length + index;
        const hit = hits.get(order) ?? { occurrence, operands: [] };
        hit.operands.push(operand);
        hits.set(order, hit);
      }
    }
  }
  return [...hits].sort(([a], [b]) => a - b).map(([, hit]) => hit);
}

/** Adds hits from `from` towards `end` until they satisfy the query. Returns the last one added, or −1. */
function satisfiedAt(hits: readonly Hit[], root: QueryNode, from: number, end: number): number {
  const step = Math.sign(end - from);
  const seen = new Map<Operand, number[]>();
  const document = { has: (it: Operand) => seen.has(it), positionsOf: (it: Operand) => seen.get(it) ?? [] };
  for (let at = from; at !== end; at += step) {
    const { occurrence, operands } = hits[at] as Hit; // in bounds
    const position = positionOf(occurrence);
    for (const operand of operands) {
      const list = seen.get(operand) ?? [];
      seen.set(operand, list);
      if (list.at(step > 0 ? -1 : 0) !== position) list.splice(step > 0 ? list.length : 0, 0, position);
    }
    if (holdsIn(root, document)) return at;
  }
  return -1;
}

/** The minimal sequences of hits that satisfy the query. */
function* coversOf(hits: readonly Hit[], root: QueryNode): Generator<readonly Occurrence[]> {
  for (let from = 0; ;) {
    const last = satisfiedAt(hits, root, from, hits.length);
    if (last < 0) return;
    const first = satisfiedAt(hits, root, last, from - 1);
    if (first >= 0) yield hits.slice(first, last + 1).map(({ occurrence }) => occurrence);
    from = Math.max(first, from) + 1;
  }
}

export function coverDensityOf(weights: Weights, vector: TsVector, { root }: TsQuery, normalization = 0): number {
  const hits = root === undefined ? [] : hitsOf(vector, root);
  if (root === undefined || hits.length === 0) return 0;
  let [rank, covers, inverseDistances, lastCenter] = [0, 0, 0, Infinity];
  for (const cover of coversOf(hits, root)) {
    const [start, end] = [positionOf(cover[0] ?? 0), positionOf(cover.at(-1) ?? 0)];
    const harmonicMean = cover.length / cover.reduce((sum, it) => sum + 1 / (weights[weightOf(it)] ?? 0), 0);
    const otherWords = end - start - (cover.length - 1);
    rank += harmonicMean / (1 + (otherWords < 0 ? (cover.length - 1) >> 1 : otherWords));
    const center = (start + end) / 2;
    if (center > lastCenter) inverseDistances += 1 / (center - lastCenter);
    lastCenter = center;
    covers++;
  }
  const divide = (bit: number, divisor: () => number): void => {
    if ((normalization & bit) !== 0) rank /= divisor();
  };
  divide(BY_LOG_LENGTH, () => Math.log(wordCount(vector) + 1));
  divide(BY_LENGTH, () => wordCount(vector));
  divide(BY_COVER_DISTANCE, () => (inverseDistances > 0 ? covers / inverseDistances : 1));
  divide(BY_UNIQUE, () => vector.lexemes.length);
  divide(BY_LOG_UNIQUE, () => log2(vector.lexemes.length + 1));
  divide(BY_ITSELF, () => rank + 1);
  return single(rank);
}
