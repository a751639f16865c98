/**
 * Parses PostgreSQL's advanced regular expressions, and decides which parts prefer the longest or the shortest match.
 * Source  PostgreSQL 15, sections 9.7.3.1 to 9.7.3.5.
 */
import { notSupported, SqlError } from "../sql-error.ts";
import { lowerCase, upperCase } from "./letter-case.ts";
import {
  anchors,
  CAPTURES,
  type CharacterTest,
  characterClasses,
  invalidRegex,
  isRegexSpace,
  LONGEST,
  MIXED,
  REFERENCES,
  type RegexNode,
  regexNode,
  SHORTEST,
  SIZE_MAX,
  tooComplex,
  unconstrained,
} from "./regex-tree.ts";

export interface ParsedRegex {
  readonly root: RegexNode;
  readonly groupCount: number;
}

interface Options {
  ignoresCase?: boolean;
  isExpanded?: boolean;
  isLiteral?: boolean;
  /** `.` and negated brackets do not match a newline. */
  stopsAtNewline?: boolean;
  /** `^` and `$` also match at a newline. */
  anchorsAtNewline?: boolean;
}

const optionsOf = new Map<string, Options>([
  ["c", { ignoresCase: false }],
  ["i", { ignoresCase: true }],
  ["m", { stopsAtNewline: true, anchorsAtNewline: true }],
  ["n", { stopsAtNewline: true, anchorsAtNewline: true }],
  ["p", { stopsAtNewline: true, anchorsAtNewline: false }],
  ["q", { isLiteral: true }],
  ["s", { stopsAtNewline: false, anchorsAtNewline: false }],
  ["t", { isExpanded: false }],
  ["w", { stopsAtNewline: false, anchorsAtNewline: true }],
  ["x", { isExpanded: true }],
]);

function withOptions(options: Options, letters: string, invalid: (letter: string) => SqlError): Options {
  for (const letter of letters) {
    if (letter === "b" || letter === "e") throw notSupported(`the regular expression option "${letter}"`);
    if (!optionsOf.has(letter)) throw invalid(letter);
    options = { ...options, ...optionsOf.get(letter) };
  }
  return options;
}

/** `flags` are the option letters of a function call, without `g`. */
export function parseRegex(source: string, flags: string): ParsedRegex {
  let options = withOptions({}, flags, (it) => new SqlError("22023", `invalid regular expression option: "${it}"`));
  if (options.isLiteral === true) {
    if ([options.isExpanded, options.stopsAtNewline, options.anchorsAtNewline].includes(true)) {
      throw invalidRegex("invalid argument to regex function");
    }
    return new RegexParser(source, options).parse();
  }
  if (source.startsWith("***=")) return new RegexParser(source.slice(4), { ...options, isLiteral: true }).parse();
  const [prefix = "", letters, close] = /^(?:\*\*\*:)?(?:\(\?(\p{L}+)(\)?))?/u.exec(source) ?? [];
  const invalidOption = (): SqlError => invalidRegex("invalid embedded option");
  if (close === "") throw invalidOption();
  options = withOptions(options, letters ?? "", invalidOption);
  return new RegexParser(source.slice(prefix.length), options).parse();
}

const BOUND_MAX = 255;
/** The tree is processed recursively. */
const DEPTH_MAX = 1_000;
const PREFERENCE = LONGEST | SHORTEST;

/** The flags that a parent inherits. */
const inherited = (flags: number): number =>
  (flags & (MIXED | CAPTURES | REFERENCES)) | ((flags & PREFERENCE) === PREFERENCE ? MIXED : 0);

/** The first part that has a preference decides. */
const combined = (first: number, second: number): number =>
  inherited(first | second) | ((first & PREFERENCE) === 0 ? second & PREFERENCE : first & PREFERENCE);

const sequence = (items: readonly RegexNode[], flags: number): RegexNode =>
  regexNode({ type: "sequence", items }, flags);
const character = (accepts: CharacterTest): RegexNode => regexNode({ type: "character", accepts });
const codeOf = (text: string): number => text.codePointAt(0) ?? 0;
const casesOf = (code: number): readonly number[] =>
  code > 0x10_ffff ? [code] : [lowerCase, upperCase].map((convert) => codeOf(convert(String.fromCodePoint(code))));

const controls = new Map(Object.entries({ a: 7, b: 8, B: 92, e: 27, f: 12, n: 10, r: 13, t: 9, v: 11 }));
const classEscapes = new Map(Object.entries({ d: "digit", s: "space", w: "word" }));
const hexEscape = /x([\da-fA-F]+)|u([\da-fA-F]{4})|U([\da-fA-F]{8})/y;

const invalidEscape = (): SqlError => invalidRegex("invalid escape \\ sequence");
const unbalancedBrackets = (): SqlError => invalidRegex("brackets [] not balanced");
const invalidRange = (): SqlError => invalidRegex("invalid character range");

interface Quantifier {
  readonly min: number;
  readonly max: number;
  /** 0 for `{3}`, which keeps the preference of its atom. */
  readonly preference: number;
}

class RegexParser {
  readonly #source: string;
  readonly #options: Options;
  /** The contents of the groups that are closed. */
  readonly #groups = new Map<number, RegexNode>();
  #at = 0;
  #depth = 0;
  #groupCount = 0;
  #isInLookaround = false;

  constructor(source: string, options: Options) {
    if (source.length > 10 * SIZE_MAX) throw tooComplex();
    this.#source = source;
    this.#options = options;
  }

  parse(): ParsedRegex {
    if (this.#options.isLiteral === true) {
      const items = Array.from(this.#source, (each) => character(this.#literal(codeOf(each))));
      return { root: sequence(items, 0), groupCount: 0 };
    }
    const root = this.#choice();
    if (this.#at < this.#source.length) throw invalidRegex("parentheses () not balanced");
    return { root, groupCount: this.#groupCount };
  }

  #eat(text: string): boolean {
    const isNext = this.#source.startsWith(text, this.#at);
    if (isNext) this.#at += text.length;
    return isNext;
  }

  #match(pattern: RegExp): RegExpExecArray | undefined {
    pattern.lastIndex = this.#at;
    const match = pattern.exec(this.#source) ?? undefined;
    this.#at += match?.[0].length ?? 0;
    return match;
  }

  #code(): number {
    const code = this.#source.codePointAt(this.#at) ?? 0;
    this.#at += code > 0xffff ? 2 : 1;
    return code;
  }

  /** Skips comments, and white space in the expanded syntax. Returns the next character. */
  #peek(): string {
    for (;;) {
      const next = this.#source.charAt(this.#at);
      if (next === "(" && this.#match(/\(\?#[^)]*\)?/y) !== undefined) continue;
      if (this.#options.isExpanded !== true) return next;
      if (isRegexSpace(codeOf(next))) this.#at++;
      else if (this.#match(/#[^\n]*/y) === undefined) return next;
    }
  }

  #choice(): RegexNode {
    const first = this.#branch();
    const items = [first];
    while (this.#eat("|")) items.push(this.#branch());
    const flags = items.reduce((all, item) => all | inherited(all | item.flags), LONGEST);
    return items.length === 1 ? first : regexNode({ type: "choice", items }, flags);
  }

  /**
   * Atoms without captures whose preferences agree form one part, which is as long or as short as possible as a whole.
   * In `a*b*(c)d*?` the parts are `a*b*`, `(c)` and `d*?`.
   */
  #branch(): RegexNode {
    if (++this.#depth > DEPTH_MAX) throw tooComplex();
    const items: RegexNode[] = [];
    let flags = 0;
    let branch: RegexNode | undefined;
    while (branch === undefined && !this.#isAtBranchEnd()) {
      const constraint = this.#constraint();
      if (constraint !== undefined) {
        items.push(constraint);
        continue;
      }
      const atom = this.#atom();
      const quantifier = this.#quantifier();
      if (quantifier.max === 0) continue;
      const part = quantified(atom, quantifier);
      if (inherited(flags | quantifier.preference | atom.flags) === 0) {
        if (items.push(part) > SIZE_MAX) throw tooComplex();
        flags |= quantifier.preference | atom.flags;
        continue;
      }
      const rest = this.#isAtBranchEnd() ? undefined : this.#branch();
      branch = part;
      if (rest !== undefined) {
        branch = sequence([part, rest], combined(combined(quantifier.preference, atom.flags), rest.flags));
      }
      if (items.length > 0) branch = sequence([sequence(items, flags), branch], combined(flags, branch.flags));
    }
    this.#depth--;
    return branch ?? sequence(items, flags);
  }

  #isAtBranchEnd(): boolean {
    return "|)".includes(this.#peek()); // also the empty string at the end
  }

  #constraint(): RegexNode | undefined {
    const anchor = this.#match(/[$^]|\\[AZmMyY]|\[\[:[<>]:\]\]/y)?.[0];
    if (anchor !== undefined) {
      if (anchor.startsWith("[")) return anchors.get(anchor.includes("<") ? "\\m" : "\\M");
      if (anchor.length > 1 || this.#options.anchorsAtNewline === true) return anchors.get(anchor);
      return anchors.get(anchor === "^" ? "\\A" : "\\Z");
    }
    const [, behind, sign] = this.#match(/\(\?(<?)([=!])/y) ?? [];
    if (sign === undefined) return undefined;
    const wasInside = this.#isInLookaround;
    this.#isInLookaround = true;
    const item = this.#parenthesized();
    this.#isInLookaround = wasInside;
    const constraint = { type: "lookaround", item, isAhead: behind === "", isNegated: sign === "!" } as const;
    return regexNode({ type: "constraint", constraint });
  }

  #parenthesized(): RegexNode {
    const item = this.#choice();
    if (!this.#eat(")")) throw invalidRegex("parentheses () not balanced");
    return item;
  }

  #atom(): RegexNode {
    if (this.#eat("(?:")) return this.#parenthesized();
    if (this.#match(/[*+?]|\{\d|\(\?/y) !== undefined) throw invalidRegex("quantifier operand invalid");
    if (this.#eat("(")) {
      if (this.#isInLookaround) return this.#parenthesized();
      const index = ++this.#groupCount;
      const item = this.#parenthesized();
      this.#groups.set(index, item);
      return regexNode({ type: "group", item, index }, item.flags | CAPTURES);
    }
    if (this.#eat("[")) return character(this.#bracket());
    if (this.#eat(".")) return character(this.#except(() => false));
    const number = this.#referenceAt(this.#at + 1);
    if (this.#source.charAt(this.#at) === "\\" && number !== undefined) return this.#reference(number);
    const found = this.#eat("\\") ? this.#escape() : this.#code();
    return character(typeof found === "number" ? this.#literal(found) : found);
  }

  #quantifier(): Quantifier {
    const next = this.#peek();
    const preference = (): number => (this.#eat("?") ? SHORTEST : LONGEST);
    const start = this.#at++;
    if (next === "?") return { min: 0, max: 1, preference: preference() };
    if (next === "*" || next === "+") {
      return { min: next === "*" ? 0 : 1, max: Number.POSITIVE_INFINITY, preference: preference() };
    }
    if (next !== "{" || !/\d/.test(this.#peek())) {
      this.#at = start;
      return { min: 1, max: 1, preference: 0 };
    }
    let bounds = "";
    while (/[\d,]/.test(this.#peek())) bounds += this.#source.charAt(this.#at++);
    if (this.#at === this.#source.length) throw invalidRegex("braces {} not balanced");
    const [minText, maxText = minText, extra] = bounds.split(",");
    const [min, max] = [Number(minText), maxText === "" ? Number.POSITIVE_INFINITY : Number(maxText)];
    if (!this.#eat("}") || extra !== undefined || min > max || (maxText === "" ? min : max) > BOUND_MAX) {
      throw invalidRegex("invalid repetition count(s)");
    }
    const greediness = preference();
    return { min, max, preference: bounds.includes(",") ? greediness : 0 };
  }

  #literal(code: number): CharacterTest {
    const codes = this.#options.ignoresCase === true ? casesOf(code) : [code];
    return (other) => codes.includes(other);
  }

  #except(test: CharacterTest): CharacterTest {
    const stopsAtNewline = this.#options.stopsAtNewline === true;
    return (code) => !test(code) && !(stopsAtNewline && code === 10);
  }

  #class(name: string): CharacterTest {
    const isCaseClass = this.#options.ignoresCase === true && (name === "lower" || name === "upper");
    const test = characterClasses.get(isCaseClass ? "alpha" : name);
    if (test === undefined) throw invalidRegex("invalid character class");
    return test;
  }

  /** Reads what follows a backslash: one character, or a class. */
  #escape(): number | CharacterTest {
    const next = this.#source.charAt(this.#at);
    if (next === "") throw invalidEscape();
    if (/\d/.test(next)) return this.#digitEscape();
    const [, x, u, long = x ?? u] = this.#match(hexEscape) ?? [];
    if (long !== undefined) {
      if (Number.parseInt(long, 16) > 0x7fff_fffe) throw invalidEscape();
      return Number.parseInt(long, 16);
    }
    const code = this.#code();
    if (!/[a-zA-Z]/.test(next)) return code;
    if (next === "c" && this.#at < this.#source.length) return this.#code() & 0x1f;
    const control = controls.get(next);
    const name = classEscapes.get(next.toLowerCase());
    if (control !== undefined) return control;
    if (name === undefined) throw invalidEscape();
    const test = this.#class(name);
    return classEscapes.has(next) ? test : (other) => !test(other);
  }

  /** The digits of an escape are a back reference if they are one digit or the number of a group. */
  #referenceAt(at: number): number | undefined {
    const number = Number(/^[1-9]\d*/.exec(this.#source.slice(at, at + 10))?.[0]);
    return number <= Math.max(9, this.#groupCount) ? number : undefined;
  }

  #reference(index: number): RegexNode {
    this.#at += 1 + String(index).length;
    const group = this.#isInLookaround ? undefined : this.#groups.get(index);
    if (group === undefined) throw invalidRegex("invalid backreference number");
    const ignoresCase = this.#options.ignoresCase === true;
    return regexNode({ type: "reference", item: unconstrained(group), index, ignoresCase }, CAPTURES | REFERENCES);
  }

  /** An octal code. */
  #digitEscape(): number {
    if (this.#referenceAt(this.#at) !== undefined) throw invalidEscape(); // in a bracket expression
    const octal = this.#match(/[0-3][0-7]{0,2}|[4-7][0-7]?/y)?.[0];
    if (octal === undefined) throw invalidEscape();
    return Number.parseInt(octal, 8);
  }

  #bracket(): CharacterTest {
    const isNegated = this.#eat("^");
    const tests: CharacterTest[] = [];
    const isRangeNext = (): boolean => this.#match(/-(?!\])/y) !== undefined;
    while (tests.length === 0 || !this.#eat("]")) {
      if (tests.length > 0 && isRangeNext()) throw invalidRange();
      const from = this.#bracketItem();
      if (typeof from !== "number") tests.push(from);
      else if (isRangeNext()) {
        const to = this.#bracketItem();
        if (typeof to !== "number" || to < from) throw invalidRange();
        const isInside: CharacterTest = (code) => code >= from && code <= to;
        const ignoresCase = this.#options.ignoresCase === true;
        tests.push(ignoresCase ? (code) => isInside(code) || casesOf(code).some(isInside) : isInside);
      } else tests.push(this.#literal(from));
    }
    const isListed: CharacterTest = (code) => tests.some((test) => test(code));
    return isNegated ? this.#except(isListed) : isListed;
  }

  #bracketItem(): number | CharacterTest {
    if (this.#at >= this.#source.length) throw unbalancedBrackets();
    if (this.#eat("\\")) return this.#escape();
    const kind = this.#match(/\[([:.=])/y)?.[1];
    if (kind === undefined) return this.#code();
    const end = this.#source.indexOf(`${kind}]`, this.#at);
    if (end < 0) throw unbalancedBrackets();
    const name = this.#source.slice(this.#at, end);
    this.#at = end + 2;
    if (kind === ":") return this.#class(name);
    if (name === "") throw invalidRegex("invalid collating element");
    if (name !== String.fromCodePoint(codeOf(name))) throw notSupported("a named collating element");
    return kind === "." ? codeOf(name) : this.#literal(codeOf(name));
  }
}

function quantified(item: RegexNode, { min, max, preference }: Quantifier): RegexNode {
  const itemPreference = item.flags & (PREFERENCE | MIXED);
  if (min === 1 && max === 1 && (preference === 0 || itemPreference === 0 || itemPreference === preference))
    return item;
  const flags = combined(preference, item.flags);
  if (min === 0 || (item.flags & (CAPTURES | REFERENCES)) !== CAPTURES)
    return regexNode({ type: "repeat", item, min, max }, flags);
  // Only the last iteration captures, so `(x){2,5}` is `(?:x){1,4}(x)`.
  const before = regexNode({ type: "repeat", item, min: min - 1, max: max - 1 }, flags & PREFERENCE);
  return sequence([before, item], flags);
}
