/**
 * The syntax tree of a jsonpath value, and its canonical text.
 * Source  PostgreSQL 15, sections 8.14.7 and 9.16.2 of its documentation.
 */
import { jsonbText, jsonString } from "./jsonb-text.ts";
import { Numeric } from "./numeric.ts";
import type { CustomValue } from "./sql-value.ts";

export type Arithmetic = "+" | "-" | "*" | "/" | "%";
export type Comparison = "==" | "!=" | "<" | "<=" | ">" | ">=";
const SCALAR_METHODS = ["bigint", "boolean", "decimal", "integer", "number", "string"] as const;
const TIME_METHODS = ["date", "time", "time_tz", "timestamp", "timestamp_tz"] as const;
const OTHER_METHODS = ["abs", "size", "type", "floor", "double", "ceiling", "keyvalue", "datetime"] as const;
export type ScalarMethod = (typeof SCALAR_METHODS)[number];
export type TimeMethod = (typeof TIME_METHODS)[number];
export type Method = ScalarMethod | TimeMethod | (typeof OTHER_METHODS)[number];
/** Those of PostgreSQL 17. */
export const NEWER_METHODS: readonly Method[] = [...SCALAR_METHODS, ...TIME_METHODS];
export const METHODS: readonly Method[] = [...OTHER_METHODS, ...NEWER_METHODS];

interface Binary<Type, Operator> {
  readonly type: Type;
  readonly operator: Operator;
  readonly left: PathNode;
  readonly right: PathNode;
}

/** Yields true, false or unknown. */
export type Predicate =
  | Binary<"junction", "&&" | "||">
  | Binary<"comparison", Comparison | "starts with">
  | { readonly type: "not" | "is-unknown" | "exists"; readonly operand: PathNode }
  /** `flags`: each at most once, in the order `ismq`. */
  | { readonly type: "like-regex"; readonly operand: PathNode; readonly pattern: string; readonly flags: string };

/** Yields a sequence of items. */
export type PathNode =
  | Predicate
  | { readonly type: "literal"; readonly value: null | boolean | string | Numeric }
  | { readonly type: "$" | "@" | "last" }
  | { readonly type: "variable"; readonly name: string }
  | Binary<"arithmetic", Arithmetic>
  | { readonly type: "sign"; readonly operator: "+" | "-"; readonly operand: PathNode }
  | { readonly type: "chain"; readonly base: PathNode; readonly steps: readonly Step[] };

export type Step =
  | { readonly type: "key"; readonly key: string }
  | { readonly type: ".*" | "[*]" }
  | { readonly type: "subscripts"; readonly ranges: readonly (readonly [from: PathNode, to?: PathNode])[] }
  /** `.**{first to last}`. Infinity is written as `last`. */
  | { readonly type: "descendants"; readonly first: number; readonly last: number }
  | { readonly type: "filter"; readonly predicate: Predicate }
  | {
      readonly type: "method";
      readonly name: Method;
      readonly template?: string | undefined;
      /** A precision, and for `.decimal()` a scale. */
      readonly modifiers: readonly number[];
    };

export const isPredicate = (node: PathNode): node is Predicate =>
  ["junction", "comparison", "not", "is-unknown", "exists", "like-regex"].includes(node.type);

export class JsonPath implements CustomValue {
  readonly isLax: boolean;
  readonly root: PathNode;
  readonly text: string;

  constructor(isLax: boolean, root: PathNode) {
    this.isLax = isLax;
    this.root = root;
    this.text = `${isLax ? "" : "strict "}${textOf(root, Number.POSITIVE_INFINITY)}`;
  }

  get byteSize(): number {
    return this.text.length;
  }
}

const PRECEDENCE: Readonly<Record<string, number>> = { "||": 0, "&&": 1, "+": 3, "-": 3, "*": 4, "/": 4, "%": 4 };
const [COMPARISON, SIGN, NONE] = [2, 5, -1];

/** An operation gets parentheses unless it binds more tightly than `outer`. */
function textOf(node: PathNode, outer: number): string {
  const within = (precedence: number, text: string): string => (precedence <= outer ? `(${text})` : text);
  switch (node.type) {
    case "literal":
      return jsonbText(node.value);
    case "$":
    case "@":
    case "last":
      return node.type;
    case "variable":
      return `$${jsonString(node.name)}`;
    case "junction":
    case "comparison":
    case "arithmetic": {
      const own = PRECEDENCE[node.operator] ?? COMPARISON;
      return within(own, `${textOf(node.left, own)} ${node.operator} ${textOf(node.right, own)}`);
    }
    case "sign":
      return within(SIGN, node.operator + textOf(node.operand, SIGN));
    case "not":
      return `!(${textOf(node.operand, NONE)})`;
    case "is-unknown":
      return `(${textOf(node.operand, NONE)}) is unknown`;
    case "exists":
      return `exists (${textOf(node.operand, NONE)})`;
    case "like-regex": {
      const flags = node.flags === "" ? "" : ` flag "${node.flags}"`;
      return within(SIGN + 1, `${textOf(node.operand, SIGN)} like_regex ${jsonString(node.pattern)}${flags}`);
    }
    case "chain": {
      const { base, steps } = node;
      const isPlain =
        base.type === "literal" ? !(base.value instanceof Numeric) : !("operand" in base || "left" in base);
      return (isPlain ? textOf(base, NONE) : `(${textOf(base, NONE)})`) + steps.map(stepText).join("");
    }
  }
}

function stepText(step: Step): string {
  switch (step.type) {
    case "key":
      return `.${jsonString(step.key)}`;
    case ".*":
    case "[*]":
      return step.type;
    case "subscripts":
      return `[${step.ranges.map((range) => range.flatMap((end) => (end === undefined ? [] : textOf(end, NONE))).join(" to ")).join()}]`;
    case "descendants": {
      const [first, last] = [step.first, step.last].map((level) => (Number.isFinite(level) ? String(level) : "last"));
      if (first === "0" && last === "last") return ".**";
      return first === last ? `.**{${first}}` : `.**{${first} to ${last}}`;
    }
    case "filter":
      return `?(${textOf(step.predicate, NONE)})`;
    case "method":
      return `.${step.name}(${step.template === undefined ? step.modifiers.join() : jsonString(step.template)})`;
  }
}
