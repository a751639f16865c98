/** The syntax tree of a regular expression, and the character classes of a UTF-8 locale. */
import { SqlError } from "../sql-error.ts";

// The flags of a node. A node without LONGEST or SHORTEST has no preference.
export const LONGEST = 1;
export const SHORTEST = 2;
/** It contains both preferences. */
export const MIXED = 4;
/** It contains a capturing group. */
export const CAPTURES = 8;
/** It contains a back reference. Such a node also has CAPTURES. */
export const REFERENCES = 16;

export type CharacterTest = (code: number) => boolean;

/** A zero-width assertion. */
export type Constraint =
  | { readonly type: "position"; readonly holds: (text: string, at: number) => boolean }
  | { readonly type: "lookaround"; readonly item: RegexNode; readonly isAhead: boolean; readonly isNegated: boolean };

type Shape =
  | { readonly type: "character"; readonly accepts: CharacterTest }
  | { readonly type: "constraint"; readonly constraint: Constraint }
  | { readonly type: "sequence" | "choice"; readonly items: readonly RegexNode[] }
  | { readonly type: "repeat"; readonly item: RegexNode; readonly min: number; readonly max: number }
  | { readonly type: "group"; readonly item: RegexNode; readonly index: number }
  /** A back reference. `item` matches every string that the group can capture, and automata use it instead. */
  | { readonly type: "reference"; readonly item: RegexNode; readonly index: number; readonly ignoresCase: boolean };

/** `size` is about the number of states of its automaton. A sequence that captures has exactly two items. */
export type RegexNode = Shape & { readonly flags: number; readonly size: number };

export const SIZE_MAX = 100_000;

export const invalidRegex = (reason: string): SqlError =>
  new SqlError("2201B", `invalid regular expression: ${reason}`);
export const tooComplex = (): SqlError => invalidRegex("regular expression is too complex");

export function regexNode(shape: Shape, flags = 0): RegexNode {
  const size = 1 + innerSize(shape);
  if (size > SIZE_MAX) throw tooComplex();
  return { ...shape, flags, size };
}

function innerSize(shape: Shape): number {
  if ("items" in shape) return shape.items.reduce((sum, item) => sum + item.size, 0);
  if (shape.type === "repeat") return shape.item.size * (Number.isFinite(shape.max) ? shape.max : shape.min + 1);
  if (shape.type === "constraint") return shape.constraint.type === "lookaround" ? shape.constraint.item.size : 0;
  return "item" in shape ? shape.item.size : 0;
}

/** Without its constraints, which need not hold where a back reference repeats the text. */
export function unconstrained(node: RegexNode): RegexNode {
  if (node.type === "character") return node;
  if (node.type === "constraint") return regexNode({ type: "sequence", items: [] });
  if ("items" in node) return regexNode({ ...node, items: node.items.map(unconstrained) });
  return node.type === "repeat" ? regexNode({ ...node, item: unconstrained(node.item) }) : unconstrained(node.item);
}

const matching =
  (pattern: RegExp): CharacterTest =>
  (code) =>
    pattern.test(String.fromCodePoint(code));

/** No-break spaces are not white space. */
export const isRegexSpace: CharacterTest = matching(/(?![\u0085\u00a0\u2007\u202f])\p{White_Space}/u);
const isAlphanumeric: CharacterTest = matching(/[\p{Alphabetic}\p{Nd}]/u);
const isDigit = matching(/\d/);
const isPrintable = matching(/[^\p{Cc}\p{Cn}\p{Zl}\p{Zp}]/u);
const isGraphic: CharacterTest = (code) => isPrintable(code) && !isRegexSpace(code);
const isWord: CharacterTest = (code) => code === 0x5f || isAlphanumeric(code);

export const characterClasses: ReadonlyMap<string, CharacterTest> = new Map([
  ["alnum", isAlphanumeric],
  ["alpha", (code) => isAlphanumeric(code) && !isDigit(code)],
  ["ascii", (code) => code < 0x80],
  ["blank", matching(/[ \t]/)],
  ["cntrl", matching(/\p{Cc}/u)],
  ["digit", isDigit],
  ["graph", isGraphic],
  ["lower", matching(/\p{Lowercase}/u)],
  ["print", isPrintable],
  ["punct", (code) => isGraphic(code) && !isAlphanumeric(code)],
  ["space", isRegexSpace],
  ["upper", matching(/[\p{Uppercase}\p{Lt}]/u)],
  ["word", isWord],
  ["xdigit", matching(/[\da-fA-F]/)],
]);

/** The code point that ends at `at`. */
export function codeBefore(text: string, at: number): number {
  const unit = text.charCodeAt(at - 1);
  return (unit & 0xfc00) === 0xdc00 ? (text.codePointAt(at - 2) ?? unit) : unit;
}

const isWordBefore = (text: string, at: number): boolean => at > 0 && isWord(codeBefore(text, at));
const isWordAfter = (text: string, at: number): boolean => at < text.length && isWord(text.codePointAt(at) ?? 0);

const position = (holds: (text: string, at: number) => boolean): RegexNode =>
  regexNode({ type: "constraint", constraint: { type: "position", holds } });

export const textStart: RegexNode = position((_, at) => at === 0);

/** Anchors by their syntax. `^` and `$` are the forms for newline-sensitive matching. */
export const anchors: ReadonlyMap<string, RegexNode> = new Map([
  ["\\A", textStart],
  ["\\Z", position((text, at) => at === text.length)],
  ["^", position((text, at) => at === 0 || text[at - 1] === "\n")],
  ["$", position((text, at) => at === text.length || text[at] === "\n")],
  ["\\m", position((text, at) => !isWordBefore(text, at) && isWordAfter(text, at))],
  ["\\M", position((text, at) => isWordBefore(text, at) && !isWordAfter(text, at))],
  ["\\y", position((text, at) => isWordBefore(text, at) !== isWordAfter(text, at))],
  ["\\Y", position((text, at) => isWordBefore(text, at) === isWordAfter(text, at))],
]);
