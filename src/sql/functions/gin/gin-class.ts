/**
 * What a GIN operator class has to provide: the terms of a value, and for each operator a condition on terms.
 *
 * gin/superset. If the operator is true for a value, the value's terms satisfy the condition. The converse is not
 *     required, because every row that the index finds is rechecked.
 *
 * Terms are stored. A change to the terms of any value is a change of the data format.
 */
import type { SqlEnvironment } from "../../values/sql-environment.ts";
import type { SqlValue } from "../../values/sql-value.ts";

/** An empty `and` holds for every row, and an empty `or` for none. A term contains no U+0000. */
export type TermQuery =
  | { readonly type: "term" | "prefix"; readonly term: string }
  /** `least`: how many arguments of an `or` have to hold. Default: 1. */
  | { readonly type: "and" | "or"; readonly args: readonly TermQuery[]; readonly least?: number };

export const allOf = (args: readonly TermQuery[]): TermQuery => ({ type: "and", args });
export const anyOf = (args: readonly TermQuery[]): TermQuery => ({ type: "or", args });
export const termQuery = (term: string): TermQuery => ({ type: "term", term });
export const EVERY_ROW: TermQuery = allOf([]);

/** A value with more terms, or with more work to find them, is not split into terms (gin/overflow). */
export const TERMS_MAX = 8_192;
/** The conjuncts of a condition that are searched. The others are left to the recheck. */
export const CONJUNCTS_MAX = 32;

export function allTerms(terms: Iterable<string> | undefined): TermQuery {
  const distinct = [...new Set(terms)];
  // Spread over the list, because adjacent terms are often correlated.
  const step = Math.ceil(distinct.length / CONJUNCTS_MAX);
  return allOf(distinct.filter((_, i) => i % step === 0).map(termQuery));
}

/** The condition for `column OPERATOR operand`. The operand is not null. */
export type Search = { search(operand: SqlValue, environment: SqlEnvironment): TermQuery }["search"];

export interface GinClass {
  /** The value is not null. The result may contain duplicates. undefined: the value is too large. */
  termsOf(value: SqlValue): readonly string[] | undefined;
  /**
   * By the operator and the type of its right operand, as in `@> jsonb`. `self` stands for the indexed type.
   */
  readonly searches: Readonly<Record<string, Search>>;
}

/** Longer strings count with their start and their length. */
const HASHED_LENGTH_MAX = 2_048;

/** FNV-1a over UTF-16 code units, continuing from `seed`. */
export function hashOfTerm(text: string, seed = 0x811c9dc5): number {
  let hash = seed;
  const end = Math.min(text.length, HASHED_LENGTH_MAX);
  for (let i = 0; i < end; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  hash = Math.imul(hash ^ (0x1_0000 + text.length), 0x01000193);
  return (hash ^ (hash >>> 15)) >>> 0;
}
