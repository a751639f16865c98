/**
 * citext: text that compares, sorts and matches by its lower case, and keeps the case in which it was written.
 * Source  PostgreSQL 15, appendix F.10.
 */
import { utf8 } from "../../base/bytes.ts";
import { hashBytes } from "../../base/hash-text.ts";
import { replaceEach } from "../budget/long-strings.ts";
import { extremesOf } from "../functions/aggregates.ts";
import { comparisonsOf } from "../functions/comparison-operators.ts";
import { type FunctionDefinition, fn, operator, setOf } from "../functions/define-function.ts";
import { functionsNamed, operatorsNamed } from "../functions/function-catalog.ts";
import { resolveFunction } from "../functions/function-resolution.ts";
import { lowerCase, upperCase } from "../functions/letter-case.ts";
import type { Evaluate } from "../functions/resolved-call.ts";
import { SqlError } from "../sql-error.ts";
import { withoutPadding } from "../values/comparison.ts";
import { fullText, type Inet } from "../values/network-types.ts";
import type { SqlArray, SqlValue } from "../values/sql-value.ts";
import { readText } from "../values/stored-value.ts";
import { compareText } from "../values/text-order.ts";
import { textOfBytes, textType } from "../values/text-types.ts";
import { builtinTypes } from "../values/type-registry.ts";
import type { ExtensionContents } from "./define-extension.ts";

const foldAscii = (code: number): number => (code >= 0x41 && code <= 0x5a ? code + 0x20 : code);

/** Creates no strings while both are ASCII. */
function compare(a: string, b: string): number {
  for (let i = 0; i < a.length && i < b.length; i++) {
    const left = a.charCodeAt(i);
    const right = b.charCodeAt(i);
    if ((left | right) >= 0x80) return compareText(lowerCase(a), lowerCase(b));
    if (foldAscii(left) !== foldAscii(right)) return foldAscii(left) - foldAscii(right);
  }
  return a.length - b.length;
}

/** The code of a built-in function of `count` text arguments. */
function builtin(name: string, count: number): Evaluate {
  const found = resolveFunction(
    name,
    Array.from({ length: count }, () => textType),
    builtinTypes,
  );
  if (found.type !== "scalar") throw new TypeError(`${name} is a scalar function`);
  return found.call.evaluate;
}

/** The flag `c` asks for a case-sensitive match. */
const ignoringCase = (flags: SqlValue | undefined): string =>
  typeof flags !== "string" ? "i" : flags.includes("c") ? flags : `${flags}i`;

const literalPattern = (text: string): string => replaceEach(text, /[\\^$.|?*+()[\]{}]/g, (match) => `\\${match}`);

/** Each pattern operator runs its case-insensitive counterpart for text. */
const patternOperators = (): readonly FunctionDefinition[] =>
  ["~", "!~", "~~", "!~~"].flatMap((symbol) => {
    const forText = operatorsNamed(`${symbol}*`).filter((definition) => definition.arguments[0] === "text");
    return forText.flatMap((definition) =>
      [symbol, `${symbol}*`].flatMap((name) =>
        ["citext", "text"].map((right) => ({ ...definition, name, arguments: ["citext", right] })),
      ),
    );
  });

function regexpFunctions(): readonly FunctionDefinition[] {
  const scalars = ["regexp_match", "regexp_split_to_array"].map((name) => {
    const evaluate = builtin(name, 3);
    return fn(`${name}(citext, citext, text=) text[]`, (environment, text, pattern, flags) =>
      evaluate(environment, text, pattern, ignoringCase(flags)),
    );
  });
  const sets = [...functionsNamed("regexp_matches"), ...functionsNamed("regexp_split_to_table")].flatMap((original) =>
    original.type === "set"
      ? setOf(`${original.name}(citext, citext, text=) ${original.result}`, (call) => {
          const rows = original.specialize(call);
          return (environment, text, pattern, flags) => rows(environment, text, pattern, ignoringCase(flags));
        })
      : [],
  );
  return [...scalars, ...sets];
}

function stringFunctions(): readonly FunctionDefinition[] {
  const [replace, split] = [builtin("regexp_replace", 4), builtin("regexp_split_to_array", 3)];
  const [position, translate] = [builtin("strpos", 2), builtin("translate", 3)];
  return [
    fn("regexp_replace(citext, citext, text, text=) text", (environment, text, pattern, by, flags) =>
      replace(environment, text, pattern, by, ignoringCase(flags)),
    ),
    fn("strpos(citext, citext) int4", (environment, text: string, part: string) =>
      position(environment, lowerCase(text), lowerCase(part)),
    ),
    fn("replace(citext, citext, citext) text", (environment, text, from: string, to) =>
      replace(environment, text, literalPattern(from), to, "gi"),
    ),
    fn("split_part(citext, citext, int4) text", (environment, text, separator: string, number: number) => {
      const { items } = split(environment, text, literalPattern(separator), "i") as SqlArray; // as declared
      return items[number - 1] ?? null;
    }),
    fn("translate(citext, citext, text) text", (environment, text, from: string, to) =>
      translate(environment, translate(environment, text, lowerCase(from), to), upperCase(from), to),
    ),
  ];
}

const tests: readonly (readonly [name: string, symbol: string, test: (order: number) => boolean])[] = [
  ["lt", "~<~", (order) => order < 0],
  ["le", "~<=~", (order) => order <= 0],
  ["gt", "~>~", (order) => order > 0],
  ["ge", "~>=~", (order) => order >= 0],
];

const comparisonFunctions = (): readonly FunctionDefinition[] => [
  ...tests.flatMap(([name, symbol, test]) => {
    const evaluate: Evaluate = (_, a: string, b: string) => test(compare(a, b));
    return [
      fn(`citext_${name}(citext, citext) bool`, evaluate),
      fn(`citext_pattern_${name}(citext, citext) bool`, evaluate),
      operator(`citext ${symbol} citext bool`, evaluate),
    ];
  }),
  fn("citext_eq(citext, citext) bool", (_, a: string, b: string) => compare(a, b) === 0),
  fn("citext_ne(citext, citext) bool", (_, a: string, b: string) => compare(a, b) !== 0),
  fn("citext_cmp(citext, citext) int4", (_, a: string, b: string) => Math.sign(compare(a, b))),
  fn("citext_pattern_cmp(citext, citext) int4", (_, a: string, b: string) => Math.sign(compare(a, b))),
  fn("citext_smaller(citext, citext) citext", (_, a: string, b: string) => (compare(a, b) < 0 ? a : b)),
  fn("citext_larger(citext, citext) citext", (_, a: string, b: string) => (compare(a, b) > 0 ? a : b)),
  fn("citext_hash(citext) int4", (_, text: string) => hashBytes(utf8(lowerCase(text))) | 0),
];

/** Sorting and hashing fold a value in one step that cannot be interrupted. */
const LENGTH_MAX = 1024 * 1024;

function checked(text: string): string {
  if (text.length <= LENGTH_MAX) return text;
  throw new SqlError("54000", `value too long for type citext: the limit is ${LENGTH_MAX} characters`);
}

/** Not a relabeling: the planner would take an index on one type for an index on the other. */
const convert = (_: unknown, text: string): string => checked(text);

export const citext = (): ExtensionContents => ({
  types: [
    {
      name: "citext",
      functionPrefix: "citext",
      representation: "custom",
      category: "S",
      codec: {
        write: (out, text: string) => void out.rawText(text),
        read: (bytes) => readText(bytes, 0, bytes.length),
        sortKey: (text: string) => utf8(lowerCase(text)),
      },
      compare,
      keyOf: lowerCase,
      parse: checked,
      textOf: (text: string) => text,
      binaryOf: (text: string) => utf8(text),
      readBinary: (bytes) => checked(textOfBytes(bytes)),
    },
  ],
  casts: [
    { from: "citext", to: "text", context: "implicit", convert },
    { from: "citext", to: "varchar", context: "implicit", convert },
    { from: "citext", to: "bpchar", context: "assignment", convert },
    { from: "text", to: "citext", context: "assignment", convert },
    { from: "varchar", to: "citext", context: "assignment", convert },
    {
      from: "bpchar",
      to: "citext",
      context: "assignment",
      convert: (_, text: string) => checked(withoutPadding(text)),
    },
    { from: "inet", to: "citext", context: "assignment", convert: (_, value: Inet) => fullText(value) },
    { from: "bool", to: "citext", context: "assignment", convert: (_, value: boolean) => String(value) },
  ],
  functions: [
    ...comparisonsOf("citext"),
    ...extremesOf("citext"),
    ...comparisonFunctions(),
    ...patternOperators(),
    ...regexpFunctions(),
    ...stringFunctions(),
  ],
});
