/** The functions and operators on tsvector and tsquery values that need no configuration. */
import { LONG_WORK } from "../../budget/budget.ts";
import { SqlError } from "../../sql-error.ts";
import type { SqlEnvironment } from "../../values/sql-environment.ts";
import { SqlArray, SqlRecord, type SqlValue } from "../../values/sql-value.ts";
import { checkedDistance } from "../../values/text-search/query-parser.ts";
import {
  type Connective,
  connection,
  negation,
  nodeText,
  operandsOf,
  type QueryNode,
  TsQuery,
} from "../../values/text-search/query-tree.ts";
import {
  type Occurrence,
  occurrenceAt,
  positionOf,
  TsVector,
  vectorOf,
  WEIGHT_LETTERS,
  weightOf,
} from "../../values/text-search/tsvector.ts";
import { comparisonsOf } from "../comparison-operators.ts";
import { type FunctionDefinition, fn, generic, operator, setOf } from "../define-function.ts";
import type { Evaluate } from "../resolved-call.ts";
import { isMatch } from "./matching.ts";
import { coverDensityOf, defaultWeights, rankOf, type Weights, weightsOf } from "./ranking.ts";
import { rewrite } from "./rewriting.ts";

type Change = (occurrences: readonly Occurrence[], lexeme: string) => readonly Occurrence[] | undefined;

/** A lexeme is removed if `change` returns undefined. */
function changed({ lexemes, occurrences }: TsVector, change: Change): TsVector {
  const lists = lexemes.map((lexeme, i) => change(occurrences[i] ?? [], lexeme));
  return new TsVector(
    lexemes.filter((_, i) => lists[i] !== undefined),
    lists.filter((list) => list !== undefined),
  );
}

const weightNamed = (letter: string): number =>
  /^[a-d]$/i.test(letter) ? WEIGHT_LETTERS.indexOf(letter.toUpperCase()) : -1;

/** `only`: the lexemes to change. Default: all. */
function withWeight(vector: TsVector, letter: string, only?: SqlArray): TsVector {
  const weight = weightNamed(letter);
  if (weight < 0) throw new SqlError("22023", `unrecognized weight: "${letter}"`);
  const listed = only && new Set(only.items);
  return changed(vector, (list, lexeme) =>
    listed?.has(lexeme) === false ? list : list.map((it) => occurrenceAt(positionOf(it), weight)),
  );
}

function filtered(vector: TsVector, { items }: SqlArray): TsVector {
  const weights = new Set(
    items.map((letter) => {
      if (typeof letter !== "string") throw new SqlError("22004", "weight array may not contain nulls");
      if (weightNamed(letter) < 0) throw new SqlError("22023", `unrecognized weight: "${letter}"`);
      return weightNamed(letter);
    }),
  );
  return changed(vector, (list) => {
    const kept = list.filter((it) => weights.has(weightOf(it)));
    return kept.length === 0 ? undefined : kept;
  });
}

/** The positions of `b` follow those of `a`. */
function concatenated(a: TsVector, b: TsVector): TsVector {
  const shift = a.occurrences.reduce((most, list) => Math.max(most, positionOf(list.at(-1) ?? 0)), 0);
  const entries = new Map(a.lexemes.map((lexeme, i) => [lexeme, a.occurrences[i] ?? []]));
  for (const [i, lexeme] of b.lexemes.entries()) {
    const moved = (b.occurrences[i] ?? []).map((it) => occurrenceAt(positionOf(it) + shift, weightOf(it)));
    entries.set(lexeme, [...(entries.get(lexeme) ?? []), ...moved]);
  }
  return vectorOf(entries);
}

function vectorOfArray({ items }: SqlArray): TsVector {
  const lexemes = items.map((item) => {
    if (typeof item !== "string") throw new SqlError("22004", "lexeme array may not contain nulls");
    if (item === "") throw new SqlError("2200F", "lexeme array may not contain empty strings");
    return item;
  });
  return vectorOf(new Map(lexemes.map((lexeme) => [lexeme, []])));
}

const LEXEME_TYPES = [25, 1005, 1009];

const lexemeRows = ({ lexemes, occurrences }: TsVector): readonly SqlRecord[] =>
  lexemes.map((lexeme, i) => {
    const list = occurrences[i] ?? [];
    const arrays = [list.map(positionOf), list.map((it) => WEIGHT_LETTERS.charAt(weightOf(it)))];
    const fields = [lexeme, ...arrays.map((items) => (items.length === 0 ? null : new SqlArray(items)))];
    return new SqlRecord(fields, LEXEME_TYPES, ["lexeme", "positions", "weights"]);
  });

const connected =
  (type: Connective): Evaluate =>
  (_, { root: a }: TsQuery, { root: b }: TsQuery, given: SqlValue = 1) => {
    const distance = checkedDistance(Number(given));
    return new TsQuery(a === undefined || b === undefined ? (a ?? b) : connection(type, a, b, distance));
  };

function hasAllLexemes(a: TsQuery, b: TsQuery): boolean {
  const lexemes = new Set(operandsOf(a.root).map(({ lexeme }) => lexeme));
  return operandsOf(b.root).every(({ lexeme }) => lexemes.has(lexeme));
}

/** The part of a query that an index can search for. undefined: none. */
function withoutNegations(node: QueryNode): QueryNode | undefined {
  if (node.type === "lexeme") return node;
  if (node.type === "not") return undefined;
  const [left, right] = [withoutNegations(node.left), withoutNegations(node.right)];
  if (left !== undefined && right !== undefined) return connection(node.type, left, right, node.distance);
  return node.type === "or" ? undefined : (left ?? right);
}

/** An operator, and the function behind it. */
export const withFunction = (
  name: string,
  signature: string,
  ...rest: [Evaluate, Parameters<typeof fn>[2]?]
): readonly FunctionDefinition[] => {
  const definition = operator(signature, ...rest);
  return [definition, { ...definition, name }];
};

/** For a function whose work may exceed the estimate of `metered-calls.ts`. */
export function withWork<T>({ budget }: SqlEnvironment, work: number, compute: () => T): T {
  if (work >= LONG_WORK) return budget.watched(0, compute);
  budget.spend(work);
  return compute();
}

function rankings(name: string, rank: typeof rankOf): readonly FunctionDefinition[] {
  // The search for covers is quadratic in the number of occurrences.
  const run = (
    environment: SqlEnvironment,
    weights: Weights,
    vector: TsVector,
    query: TsQuery,
    bits: SqlValue,
  ): number =>
    withWork(environment, rank === rankOf ? 0 : vector.byteSize ** 2 / 4, () =>
      rank(weights, vector, query, Number(bits)),
    );
  return ["", ", int4"].flatMap((last) => [
    fn(
      `${name}(tsvector, tsquery${last}) float4`,
      (environment, vector: TsVector, query: TsQuery, bits: SqlValue = 0) =>
        run(environment, defaultWeights, vector, query, bits),
    ),
    fn(
      `${name}(float4[], tsvector, tsquery${last}) float4`,
      (environment, weights: SqlArray, vector: TsVector, query: TsQuery, bits: SqlValue = 0) =>
        run(environment, weightsOf(weights), vector, query, bits),
    ),
  ]);
}

export const valueFunctions = (): readonly FunctionDefinition[] => [
  ...["tsvector", "tsquery"].flatMap((type) => [
    ...comparisonsOf(type),
    generic(
      `${type}_cmp(${type}, ${type}) int4`,
      ({ typeOf }) =>
        (_, a, b) =>
          Math.sign(typeOf(0).compare(a, b)),
    ),
  ]),
  ...withFunction("ts_match_vq", "tsvector @@ tsquery bool", (_, vector: TsVector, query: TsQuery) =>
    isMatch(vector, query),
  ),
  ...withFunction("ts_match_qv", "tsquery @@ tsvector bool", (_, query: TsQuery, vector: TsVector) =>
    isMatch(vector, query),
  ),
  operator("tsvector @@@ tsquery bool", (_, vector: TsVector, query: TsQuery) => isMatch(vector, query)),
  operator("tsquery @@@ tsvector bool", (_, query: TsQuery, vector: TsVector) => isMatch(vector, query)),
  ...rankings("ts_rank", rankOf),
  ...rankings("ts_rank_cd", coverDensityOf),

  ...withFunction("tsvector_concat", "tsvector || tsvector tsvector", (_, a: TsVector, b: TsVector) =>
    concatenated(a, b),
  ),
  fn("length(tsvector) int4", (_, { lexemes }: TsVector) => lexemes.length),
  fn("strip(tsvector) tsvector", (_, vector: TsVector) => changed(vector, () => [])),
  ...["", ", text[]"].map((last) =>
    fn(`setweight(tsvector, char${last}) tsvector`, (_, vector: TsVector, letter: string, only?: SqlValue) =>
      withWeight(vector, letter, only instanceof SqlArray ? only : undefined),
    ),
  ),
  ...["text", "text[]"].map((type) =>
    fn(`ts_delete(tsvector, ${type}) tsvector`, (_, vector: TsVector, given: string | SqlArray) => {
      const deleted = new Set(typeof given === "string" ? [given] : given.items);
      return changed(vector, (list, lexeme) => (deleted.has(lexeme) ? undefined : list));
    }),
  ),
  fn("ts_filter(tsvector, char[]) tsvector", (_, vector: TsVector, weights: SqlArray) => filtered(vector, weights)),
  fn("tsvector_to_array(tsvector) text[]", (_, { lexemes }: TsVector) => new SqlArray(lexemes)),
  fn("array_to_tsvector(text[]) tsvector", (_, array: SqlArray) => vectorOfArray(array)),
  setOf(
    "unnest(tsvector tsvector) lexeme text, positions int2[], weights text[]",
    () => (_, vector: TsVector) => lexemeRows(vector),
  ),

  ...withFunction("tsquery_and", "tsquery && tsquery tsquery", connected("and")),
  ...withFunction("tsquery_or", "tsquery || tsquery tsquery", connected("or")),
  ...withFunction("tsquery_phrase", "tsquery <-> tsquery tsquery", connected("phrase")),
  fn("tsquery_phrase(tsquery, tsquery, int4) tsquery", connected("phrase")),
  ...withFunction("tsquery_not", "!! tsquery tsquery", (_, { root }: TsQuery) => new TsQuery(root && negation(root))),
  ...withFunction("tsq_mcontains", "tsquery @> tsquery bool", (_, a: TsQuery, b: TsQuery) => hasAllLexemes(a, b)),
  ...withFunction("tsq_mcontained", "tsquery <@ tsquery bool", (_, a: TsQuery, b: TsQuery) => hasAllLexemes(b, a)),
  fn("numnode(tsquery) int4", (_, { root }: TsQuery) => root?.count ?? 0),
  fn("querytree(tsquery) text", (_, { root }: TsQuery) => {
    const searched = root && withoutNegations(root);
    return root === undefined ? "" : searched === undefined ? "T" : nodeText(searched);
  }),
  fn("ts_rewrite(tsquery, tsquery, tsquery) tsquery", (_, query: TsQuery, target: TsQuery, by: TsQuery) =>
    rewrite(query, target, by),
  ),
];
