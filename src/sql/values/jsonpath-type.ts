/**
 * The type jsonpath and its parser. A value is stored as its canonical text.
 *
 * jsonpath/bounded-depth. The tree of a path has at most `DEPTH_MAX` levels, where each accessor counts as one. So
 *     printing and evaluating it cannot overflow the stack.
 */
import { concatBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
import { SqlError } from "../sql-error.ts";
import { asciiLower } from "./ascii.ts";
import { defineType } from "./define-type.ts";
import { PathScanner, type PathToken, pathSyntaxError } from "./jsonpath-tokens.ts";
import {
  isPredicate,
  JsonPath,
  METHODS,
  NEWER_METHODS,
  type PathNode,
  type Predicate,
  type Step,
} from "./jsonpath-tree.ts";
import { parseInteger } from "./number-types.ts";
import { Numeric } from "./numeric.ts";
import { negateNumeric } from "./numeric-arithmetic.ts";
import { parseNumeric } from "./numeric-text.ts";
import type { SqlType } from "./sql-type.ts";
import { textOfBytes } from "./text-types.ts";
import { newerVersionRequired, type ValueEnvironment } from "./value-environment.ts";

const DEPTH_MAX = 400;
const CONSTANTS: ReadonlyMap<string, boolean | null> = new Map(
  Object.entries({ true: true, false: false, null: null }),
);

class PathParser {
  newerMethod: string | undefined;
  readonly #scanner: PathScanner;
  readonly #depthMax: number;
  #token: PathToken;
  /** An upper bound for the depth of the node that is being built. */
  #depth = 0;
  /** The greatest depth in the innermost `#nested`. An operator that follows is above all of it. */
  #deepest = 0;
  #filters = 0;
  #subscripts = 0;
  /** Syntax errors take precedence over this one. */
  #misplaced: string | undefined;

  constructor(text: string, depthMax: number = DEPTH_MAX) {
    this.#depthMax = depthMax;
    this.#scanner = new PathScanner(text);
    this.#token = this.#scanner.next();
  }

  parse(text: string): JsonPath {
    if (this.#token.type === "end") throw new SqlError("22P02", `invalid input syntax for type jsonpath: "${text}"`);
    const isLax = this.#accept("strict", "lax") !== "strict";
    const root = this.#disjunction();
    this.#take("end");
    if (this.#misplaced !== undefined) throw new SqlError("42601", this.#misplaced);
    return new JsonPath(isLax, root);
  }

  #take(...types: readonly PathToken["type"][]): string {
    const { type, value, near } = this.#token;
    if (!types.includes(type)) throw pathSyntaxError(near);
    this.#token = this.#scanner.next();
    return value;
  }

  /** The symbol or key word that comes next, if it is one of these. */
  #next<T extends string>(...names: readonly T[]): T | undefined {
    const { type, value } = this.#token;
    const name =
      type === "symbol"
        ? value
        : type === "word" && value.length <= "timestamp_tz".length
          ? asciiLower(value)
          : undefined;
    // An escape can make a word look like a symbol.
    return names.find((it) => it === name && (type === "word") === /^[a-z]/.test(it));
  }

  #accept<T extends string>(...names: readonly T[]): T | undefined {
    const name = this.#next(...names);
    if (name !== undefined) this.#token = this.#scanner.next();
    return name;
  }

  #expect(name: string): void {
    if (this.#accept(name) === undefined) throw pathSyntaxError(this.#token.near);
  }

  /** jsonpath/bounded-depth: adds a level above everything that was parsed in the current `#nested`. */
  #deepen(): void {
    if (++this.#deepest > this.#depthMax) throw new SqlError("54001", "stack depth limit exceeded");
  }

  #nested<T>(parse: () => T): T {
    const deepest = this.#deepest;
    this.#deepest = this.#depth++;
    this.#deepen();
    const result = parse();
    this.#depth--;
    this.#deepest = Math.max(deepest, this.#deepest);
    return result;
  }

  #predicate(node: PathNode): Predicate {
    if (isPredicate(node)) return node;
    throw pathSyntaxError(this.#token.near);
  }

  #expression(node: PathNode): PathNode {
    if (isPredicate(node)) throw pathSyntaxError(this.#token.near);
    return node;
  }

  #disjunction(): PathNode {
    return this.#junction("||", () => this.#junction("&&", () => this.#comparison()));
  }

  #junction(operator: "&&" | "||", operand: () => PathNode): PathNode {
    let left = operand();
    while (this.#next(operator) !== undefined) {
      this.#predicate(left);
      this.#expect(operator);
      left = { type: "junction", operator, left, right: this.#predicate(this.#nested(operand)) };
      this.#deepen();
    }
    return left;
  }

  #comparison(): PathNode {
    if (this.#accept("!") !== undefined)
      return { type: "not", operand: this.#exists() ?? this.#parenthesized((node) => this.#predicate(node)) };
    const left = this.#exists() ?? this.#sum();
    if (isPredicate(left)) return left;
    const operator = this.#accept("==", "!=", "<", "<=", ">", ">=");
    if (operator !== undefined) return { type: "comparison", operator, left, right: this.#expression(this.#sum()) };
    if (this.#accept("like_regex") !== undefined) {
      const pattern = this.#take("string");
      const flags = this.#accept("flag") === undefined ? "" : regexFlags(this.#take("string"));
      return { type: "like-regex", operand: left, pattern, flags };
    }
    if (this.#accept("starts") === undefined) return left;
    this.#expect("with");
    const right: PathNode =
      this.#token.type === "string"
        ? { type: "literal", value: this.#take("string") }
        : { type: "variable", name: this.#take("variable") };
    return { type: "comparison", operator: "starts with", left, right };
  }

  #exists(): Predicate | undefined {
    if (this.#accept("exists") === undefined) return undefined;
    return { type: "exists", operand: this.#parenthesized((node) => this.#expression(node)) };
  }

  #parenthesized<T>(check: (node: PathNode) => T): T {
    this.#expect("(");
    const node = check(this.#nested(() => this.#disjunction()));
    this.#expect(")");
    return node;
  }

  #sum(): PathNode {
    return this.#arithmetic(["+", "-"], () => this.#arithmetic(["*", "/", "%"], () => this.#signed()));
  }

  #arithmetic(operators: readonly ("+" | "-" | "*" | "/" | "%")[], operand: () => PathNode): PathNode {
    let left = operand();
    for (;;) {
      const operator = isPredicate(left) ? undefined : this.#accept(...operators);
      if (operator === undefined) return left;
      left = { type: "arithmetic", operator, left, right: this.#expression(this.#nested(operand)) };
      this.#deepen();
    }
  }

  #signed(): PathNode {
    const operator = this.#accept("+", "-");
    if (operator === undefined) return this.#chain();
    const operand = this.#expression(this.#nested(() => this.#signed()));
    if (operand.type !== "literal" || !(operand.value instanceof Numeric)) return { type: "sign", operator, operand };
    return operator === "+" ? operand : { type: "literal", value: negateNumeric(operand.value) };
  }

  #chain(): PathNode {
    const base = this.#next("(") === undefined ? this.#primary() : this.#parenthesized((node) => node);
    if (isPredicate(base) && this.#accept("is") !== undefined) {
      this.#expect("unknown");
      return { type: "is-unknown", operand: base };
    }
    const steps: Step[] = [];
    for (let step = this.#step(); step !== undefined; step = this.#step()) {
      steps.push(step);
      this.#deepen();
    }
    if (steps.length === 0) return base;
    return base.type === "chain" ? { ...base, steps: [...base.steps, ...steps] } : { type: "chain", base, steps };
  }

  #primary(): PathNode {
    const special = this.#accept("$", "@", "last");
    if (special === "@" && this.#filters === 0) this.#misplaced ??= "@ is not allowed in root expressions";
    if (special === "last" && this.#subscripts === 0) this.#misplaced ??= "LAST is allowed only in array subscripts";
    if (special !== undefined) return { type: special };
    const { type, value } = this.#token;
    const constant = type === "word" ? CONSTANTS.get(value) : undefined;
    this.#take("string", "variable", "integer", "decimal", ...(constant === undefined ? [] : ["word" as const]));
    if (type === "variable") return { type, name: value };
    if (type === "word" || type === "string")
      return { type: "literal", value: constant === undefined ? value : constant };
    return { type: "literal", value: parseNumeric(value) ?? Numeric.ZERO };
  }

  #step(): Step | undefined {
    const start = this.#accept(".", "[", "?");
    if (start === undefined) return undefined;
    if (start === "[") return this.#subscript();
    if (start === "?") {
      this.#filters++;
      const predicate = this.#parenthesized((node) => this.#predicate(node));
      this.#filters--;
      return { type: "filter", predicate };
    }
    if (this.#accept("*") !== undefined) return { type: ".*" };
    if (this.#accept("**") !== undefined) return this.#descendants();
    const name = this.#next(...METHODS);
    const key = this.#take("word", "string");
    if (name === undefined || this.#accept("(") === undefined) return { type: "key", key };
    if (NEWER_METHODS.includes(name)) this.newerMethod = name;
    const template = name === "datetime" && this.#token.type === "string" ? this.#take("string") : undefined;
    const modifiers = this.#modifiers(name === "decimal" ? 2 : name.startsWith("time") ? 1 : 0);
    this.#expect(")");
    return { type: "method", name, template, modifiers };
  }

  /** Only those of `.decimal()` have a sign. */
  #modifiers(countMax: number): readonly number[] {
    const numbers: number[] = [];
    if (this.#next(")") !== undefined || countMax === 0) return numbers;
    do {
      const sign = countMax > 1 ? this.#accept("+", "-") : undefined;
      numbers.push(parseInteger((sign ?? "") + this.#take("integer"), "integer"));
    } while (numbers.length < countMax && this.#accept(",") !== undefined);
    return numbers;
  }

  #subscript(): Step {
    const ranges: [PathNode, PathNode?][] = [];
    const index = (): PathNode => this.#expression(this.#nested(() => this.#sum()));
    if (this.#accept("*") === undefined) {
      this.#subscripts++;
      do {
        const from = index();
        ranges.push(this.#accept("to") === undefined ? [from] : [from, index()]);
      } while (this.#accept(",") !== undefined);
      this.#subscripts--;
    }
    this.#expect("]");
    return ranges.length === 0 ? { type: "[*]" } : { type: "subscripts", ranges };
  }

  #descendants(): Step {
    if (this.#accept("{") === undefined) return { type: "descendants", first: 0, last: Number.POSITIVE_INFINITY };
    const level = (): number => {
      if (this.#accept("last") !== undefined) return Number.POSITIVE_INFINITY;
      const digits = this.#take("integer");
      if (Number(digits) >= 2 ** 31) throw new SqlError("22003", `value "${digits}" is out of range for type integer`);
      return Number(digits);
    };
    const first = level();
    const last = this.#accept("to") === undefined ? first : level();
    this.#expect("}");
    return { type: "descendants", first, last };
  }
}

function regexFlags(flags: string): string {
  const unknown = /[^ismxq]/u.exec(flags)?.[0];
  if (unknown !== undefined) {
    throw new SqlError("42601", "invalid input syntax for type jsonpath", {
      detail: `Unrecognized flag character "${unknown}" in LIKE_REGEX predicate.`,
    });
  }
  if (flags.includes("x") && !flags.includes("q"))
    throw new SqlError("0A000", 'XQuery "x" flag (expanded regular expressions) is not implemented');
  return ["i", "s", "m", "x", "q"].filter((flag) => flags.includes(flag)).join("");
}

function parsePath(text: string, { hasOlderNodes }: ValueEnvironment): JsonPath {
  const parser = new PathParser(text);
  const path = parser.parse(text);
  if (hasOlderNodes === true && parser.newerMethod !== undefined)
    throw newerVersionRequired(`the jsonpath method .${parser.newerMethod}()`);
  return path;
}

const VERSION = 1;

export const jsonpathTypes = (): readonly SqlType[] => [
  defineType({
    oid: 4072,
    name: "jsonpath",
    arrayOid: 4073,
    representation: "custom",
    category: "U",
    isComparable: false,
    codec: {
      write: (out, { text }: JsonPath) => void out.rawText(text),
      // The canonical text has more parentheses than its source.
      read: (bytes) => new PathParser(fromUtf8(bytes), 4 * DEPTH_MAX).parse(""),
      sortKey: ({ text }: JsonPath) => utf8(text),
    },
    textOf: ({ text }: JsonPath) => text,
    parse: (text, _, environment) => parsePath(text, environment),
    binaryOf: ({ text }: JsonPath) => concatBytes([Uint8Array.of(VERSION), utf8(text)]),
    readBinary(bytes, _, environment) {
      if (bytes[0] !== VERSION) throw new SqlError("22P03", `unsupported jsonpath version number: ${bytes[0] ?? 0}`);
      return parsePath(textOfBytes(bytes.subarray(1)), environment);
    },
  }),
];
