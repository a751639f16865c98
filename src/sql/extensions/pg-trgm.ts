/**
 * pg_trgm: the similarity of texts, and `gin_trgm_ops` for LIKE, regular expressions and similarity.
 * Source  PostgreSQL 15, appendix F.35.
 */
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { type FunctionDefinition, fn, lax, operator, stable } from "../functions/define-function.ts";
import {
  allTerms,
  anyOf,
  EVERY_ROW,
  type GinClass,
  type Search,
  type TermQuery,
  termQuery,
} from "../functions/gin/gin-class.ts";
import { lowerCase } from "../functions/letter-case.ts";
import { withWork } from "../functions/text-search/value-functions.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { SqlArray } from "../values/sql-value.ts";
import { legacyCrc } from "../values/text-search/lexeme-text.ts";
import {
  declared,
  type ExtensionContents,
  type ExtensionSetting,
  type ExtensionType,
  type OperatorFacts,
  settingOf,
} from "./define-extension.ts";
import { similarity, slidingTrigrams, trigramsOf, WORD, wordSimilarity } from "./trigrams.ts";

const threshold = (name: string, value: string, operators: string): ExtensionSetting => ({
  name: `pg_trgm.${name}_threshold`,
  value,
  description: `The least similarity for ${operators}.`,
  kind: { type: "real", min: 0, max: 1 },
});

export const similarityThreshold: ExtensionSetting = threshold("similarity", "0.3", "%");
const wordThreshold = threshold("word_similarity", "0.6", "<% and %>");
const strictThreshold = threshold("strict_word_similarity", "0.5", "<<% and %>>");

export const trigramSettings: readonly ExtensionSetting[] = [similarityThreshold, wordThreshold, strictThreshold];

const valueOf = (environment: SqlEnvironment, setting: ExtensionSetting): number =>
  Number(settingOf(environment, setting));

/** As in PostgreSQL, a trigram outside ASCII is shown as three bytes of its checksum, and bytes sort as signed. */
function shownTrigrams(text: string): SqlArray {
  const packed = Array.from(trigramsOf(text), (trigram) => {
    const bytes = utf8(trigram);
    const crc = bytes.length === 3 ? undefined : legacyCrc(bytes);
    return crc === undefined ? bytes : Uint8Array.of(crc, crc >> 8, crc >> 16);
  });
  const order = (bytes: Uint8Array): number => bytes.reduce((sum, byte) => 256 * sum + (byte ^ 0x80), 0);
  const textOf = (bytes: Uint8Array): string =>
    bytes.every((byte) => /[A-Za-z\d ]/.test(String.fromCharCode(byte))) ? fromUtf8(bytes) : `0x${(bytes).toHex()}`;
  return new SqlArray([...new Set(packed.sort((a, b) => order(a) - order(b)).map(textOf))]);
}

type Measure = (environment: SqlEnvironment, a: string, b: string) => number;

const byWords =
  (isStrict: boolean): Measure =>
  (environment, pattern, text) =>
    withWork(environment, 10 * text.length ** 2, () => wordSimilarity(pattern, text, isStrict));

/** An operator, with the function behind it. */
interface TrigramOperator extends OperatorFacts {
  readonly definition: FunctionDefinition;
}

/** `symbols`: the predicate and the distance, and then their commutators. */
function operatorsOf(
  name: string,
  setting: ExtensionSetting,
  symbols: string,
  measure: Measure,
): readonly TrigramOperator[] {
  const [test = "", apart = "", commutedTest = test, commutedApart = apart] = symbols.split(" ");
  const isSymmetric = test === commutedTest;
  const predicate = (symbol: string, commutator: string, suffix: string, of: Measure): TrigramOperator => ({
    definition: operator(
      `text ${symbol} text bool`,
      (environment, a: string, b: string) => of(environment, a, b) >= valueOf(environment, setting),
      stable,
    ),
    ...{ routine: name + suffix, commutator, estimator: "matching" },
  });
  const distance = (symbol: string, commutator: string, suffix: string, of: Measure): TrigramOperator => ({
    definition: operator(`text ${symbol} text float4`, (environment, a: string, b: string) =>
      Math.fround(1 - of(environment, a, b)),
    ),
    ...{ routine: name + suffix, commutator },
  });
  if (isSymmetric) return [predicate(test, test, "_op", measure), distance(apart, apart, "_dist", measure)];
  const commuted: Measure = (environment, a, b) => measure(environment, b, a);
  return [
    predicate(test, commutedTest, "_op", measure),
    distance(apart, commutedApart, "_dist_op", measure),
    predicate(commutedTest, test, "_commutator_op", commuted),
    distance(commutedApart, apart, "_dist_commutator_op", commuted),
  ];
}

function rejectSignature(): never {
  throw new SqlError("0A000", "cannot accept a value of type gtrgm");
}

/** The key of PostgreSQL's GiST index. SQL cannot make a value of it. */
const signatureType: ExtensionType = {
  ...{ name: "gtrgm", functionPrefix: "gtrgm_", isTextOnly: true },
  ...{ representation: "bytes", category: "U", isComparable: false },
  ...{ parse: rejectSignature, readBinary: rejectSignature, textOf: rejectSignature, binaryOf: rejectSignature },
};

/** Of the operator classes. As in PostgreSQL, SQL cannot call them, because no value has the type `internal`. */
const supportFunctions = (): readonly FunctionDefinition[] => [
  ...[
    "gtrgm_consistent(internal, text, int2, oid, internal) bool",
    "gtrgm_distance(internal, text, int2, oid, internal) float8",
    "gtrgm_compress(internal) internal",
    "gtrgm_decompress(internal) internal",
    "gtrgm_penalty(internal, internal, internal) internal",
    "gtrgm_picksplit(internal, internal) internal",
    "gtrgm_union(internal, internal) gtrgm",
    "gtrgm_same(gtrgm, gtrgm, internal) internal",
    "gin_extract_value_trgm(text, internal) internal",
    "gin_extract_query_trgm(text, internal, int2, internal, internal, internal, internal) internal",
    "gin_trgm_consistent(internal, int2, text, int4, internal, internal, internal, internal) bool",
    "gin_trgm_triconsistent(internal, int2, text, int4, internal, internal, internal) char",
  ].map((signature) => declared(signature, {})),
  declared("gtrgm_options(internal) void", lax),
];

export function pgTrgm(): ExtensionContents {
  const measures = (
    [
      ["similarity", similarityThreshold, "% <->", (_, a, b) => similarity(a, b)],
      ["word_similarity", wordThreshold, "<% <<-> %> <->>", byWords(false)],
      ["strict_word_similarity", strictThreshold, "<<% <<<-> %>> <->>>", byWords(true)],
    ] as const satisfies readonly Readonly<Parameters<typeof operatorsOf>>[]
  ).map(([name, setting, symbols, measure]) => ({
    definition: fn(`${name}(text, text) float4`, measure),
    operators: operatorsOf(name, setting, symbols, measure),
  }));
  const operators = measures.flatMap((it) => it.operators);
  return {
    types: [signatureType],
    // A node of cluster version 2 knows the first functions by their positions, and lacks those behind the operators.
    functions: [
      ...measures.flatMap((it) => [it, ...it.operators].map(({ definition }) => definition)),
      fn("show_trgm(text) text[]", (_, text: string) => shownTrigrams(text)),
      fn("show_limit() float4", (environment) => Math.fround(valueOf(environment, similarityThreshold)), stable),
      declared("set_limit(float4) float4"),
      ...operators.map(({ definition, routine }) => ({ ...definition, name: routine, isNewer: true })),
      ...supportFunctions(),
    ],
    operators: new Map(operators.map((it) => [it.definition.name, it])),
  };
}

/** A longer text counts as having too many terms. */
const INDEXED_LENGTH_MAX = 100_000;
/** A longer pattern is not searched for. */
const PATTERN_LENGTH_MAX = 1_000;

/** Stands for unknown characters in a pattern. No text contains it. */
const GAP = "\0";

/** The trigrams of every text that matches a pattern of literal characters and gaps. */
function requiredTrigrams(pattern: string): TermQuery {
  const text = lowerCase(pattern);
  return allTerms(
    Array.from(text.matchAll(WORD)).flatMap(({ 0: word, index }) =>
      slidingTrigrams(`${text[index - 1] === GAP ? "" : "  "}${word}${text[index + word.length] === GAP ? "" : " "}`),
    ),
  );
}

const like: Search = (pattern: string) =>
  pattern.length > PATTERN_LENGTH_MAX
    ? EVERY_ROW
    : requiredTrigrams(pattern.replaceAll(/\\(.)|[%_]/gsu, (_, escaped?: string) => escaped ?? GAP));

/** Only for alternatives of literal characters, `.`, anchors and the quantifiers `*`, `+` and `?`. */
const regex =
  (ignoresCase: boolean): Search =>
  (pattern: string) => {
    if (pattern.length > PATTERN_LENGTH_MAX || /[\\([{]|^\*/.test(pattern)) return EVERY_ROW;
    // Outside ASCII, a letter may match one with another lower case.
    const unknown = ignoresCase ? /.[*?]+|[.^$+]\??|[^\0-~]/gsu : /.[*?]+|[.^$+]\??/gsu;
    return anyOf(
      pattern.split("|").map((branch) => requiredTrigrams(`${GAP}${branch.replaceAll(unknown, GAP)}${GAP}`)),
    );
  };

/** A similarity is at most the share of the operand's trigrams that the text has. */
const similar =
  (setting: ExtensionSetting): Search =>
  (text: string, environment) => {
    const least = valueOf(environment, setting);
    if (least <= 0 || text.length > PATTERN_LENGTH_MAX) return EVERY_ROW;
    const args = Array.from(trigramsOf(text), termQuery);
    return { type: "or", args, least: Math.ceil(least * args.length * (1 - 1e-6)) };
  };

export const trigramClass: GinClass = {
  termsOf: (text: string) => (text.length > INDEXED_LENGTH_MAX ? undefined : [...trigramsOf(text)]),
  searches: {
    "~~ text": like,
    "~~* text": like,
    "~ text": regex(false),
    "~* text": regex(true),
    "= text": (text: string) => (text.length > PATTERN_LENGTH_MAX ? EVERY_ROW : allTerms(trigramsOf(text))),
    "% text": similar(similarityThreshold),
    "%> text": similar(wordThreshold),
    "%>> text": similar(strictThreshold),
  },
};
