/**
 * Values of ltree, lquery and ltxtquery, and their text, binary and stored formats. All three are stored as text.
 * Source  PostgreSQL 17, appendix F.22.1.
 */
import { utf8 } from "../../base/bytes.ts";
import { SqlError } from "../sql-error.ts";
import type { CustomValue } from "../values/sql-value.ts";
import { readText } from "../values/stored-value.ts";
import { textOfBytes } from "../values/text-types.ts";
import type { ExtensionType } from "./define-extension.ts";

const LEVELS_MAX = 65_535;
const LABEL_LENGTH_MAX = 1_000;
const ITEM_BYTES = 32;
const LABEL = /[\p{Alphabetic}\p{Nd}_-]+/uy;

/** A value, and its text in the canonical form. */
export class Parsed<T> implements CustomValue {
  readonly items: readonly T[];
  readonly text: string;
  readonly byteSize: number;

  constructor(items: readonly T[], text: string) {
    this.items = items;
    this.text = text;
    this.byteSize = ITEM_BYTES * items.length + 2 * text.length;
  }
}

/** A label in a query. `flags` has `%` (words), `@` (any case) and `*` (prefix). */
export interface LabelPattern {
  readonly label: string;
  readonly flags: string;
}

/** It matches between `min` and `max` labels. Without variants, it matches any. */
export interface Level {
  readonly variants: readonly LabelPattern[];
  readonly isNegated: boolean;
  readonly min: number;
  readonly max: number;
}

export type Path = Parsed<string>;
export type PathQuery = Parsed<Level>;
type Operator = "!" | "&" | "|";
/** In postfix order. */
export type TextQuery = Parsed<LabelPattern | Operator>;

function checkLevels(count: number, what: string): void {
  if (count > LEVELS_MAX)
    throw new SqlError("54000", `number of ${what} (${count}) exceeds the maximum allowed (${LEVELS_MAX})`);
}

export function pathOf(labels: readonly string[]): Path {
  checkLevels(labels.length, "ltree levels");
  return new Parsed(labels, labels.join("."));
}

class Reader {
  readonly #type: string;
  readonly #text: string;
  #at = 0;

  constructor(type: string, text: string) {
    this.#type = type;
    this.#text = text;
  }

  /** Consumes a match of a sticky pattern, or returns "". */
  match(pattern: RegExp): string {
    pattern.lastIndex = this.#at;
    const [found = ""] = pattern.exec(this.#text) ?? [];
    this.#at += found.length;
    return found;
  }

  take(character: string): boolean {
    const isNext = this.#text[this.#at] === character;
    if (isNext) this.#at++;
    return isNext;
  }

  label(): string {
    const label = this.match(LABEL);
    if (label === "") throw this.error();
    if (label.length <= LABEL_LENGTH_MAX) return label;
    const detail = `Label length is ${label.length}, must be at most ${LABEL_LENGTH_MAX}, at character ${this.#at + 1}.`;
    throw new SqlError("42622", "label string is too long", { detail });
  }

  pattern(): LabelPattern {
    const [label, given] = [this.label(), this.match(/[%@*]*/y)];
    return { label, flags: ["%", "@", "*"].filter((flag) => given.includes(flag)).join("") };
  }

  separated<T>(separator: string, what: string, item: () => T): readonly T[] {
    const items: T[] = [];
    do checkLevels(items.push(item()), what);
    while (this.take(separator));
    return items;
  }

  end(): void {
    if (this.#at < this.#text.length) throw this.error();
  }

  error(): SqlError {
    if (this.#at < this.#text.length)
      return new SqlError("42601", `${this.#type} syntax error at character ${this.#at + 1}`);
    return new SqlError("42601", `${this.#type} syntax error`, { detail: "Unexpected end of input." });
  }
}

export function parsePath(text: string): Path {
  const input = new Reader("ltree", text);
  const labels = text === "" ? [] : input.separated(".", "ltree labels", () => input.label());
  input.end();
  return new Parsed(labels, text);
}

const patternText = ({ label, flags }: LabelPattern): string => label + flags;

/** After the opening brace. */
function readBounds(input: Reader): readonly [min: number, max: number] {
  const bound = (name: string): number | undefined => {
    const digits = input.match(/\d+/y);
    if (Number(digits) > LEVELS_MAX)
      throw new SqlError("54000", `${name} limit (${digits}) exceeds the maximum allowed (${LEVELS_MAX})`);
    return digits === "" ? undefined : Number(digits);
  };
  const low = bound("low");
  const high = input.take(",") ? (bound("high") ?? LEVELS_MAX) : low;
  if (high === undefined || !input.take("}")) throw input.error();
  if ((low ?? 0) <= high) return [low ?? 0, high];
  throw new SqlError("42601", "lquery syntax error", {
    detail: `Low limit (${low}) is greater than high limit (${high}).`,
  });
}

function readLevel(input: Reader): Level & { readonly text: string } {
  const isAny = input.take("*");
  const isNegated = !isAny && input.take("!");
  const variants = isAny ? [] : input.separated("|", "lquery variants", () => input.pattern());
  const hasBounds = input.take("{");
  const [min, max] = hasBounds ? readBounds(input) : isAny ? [0, LEVELS_MAX] : [1, 1];
  const bounds = min === max ? `{${min}}` : `{${min === 0 ? "" : min},${max === LEVELS_MAX ? "" : max}}`;
  const name = isAny ? "*" : `${isNegated ? "!" : ""}${variants.map(patternText).join("|")}`;
  return { variants, isNegated, min, max, text: hasBounds && !(isAny && bounds === "{,}") ? name + bounds : name };
}

function parsePathQuery(text: string): PathQuery {
  const input = new Reader("lquery", text);
  const levels = input.separated(".", "lquery items", () => readLevel(input));
  input.end();
  return new Parsed(levels, levels.map((level) => level.text).join("."));
}

/** The operators that bind at least as tightly as each binary one. */
const APPLIED_BEFORE = { "&": "!&", "|": "!&|" } as const;

function parseTextQuery(text: string): TextQuery {
  const input = new Reader("ltxtquery", text);
  const items: (LabelPattern | Operator)[] = [];
  const pending: (Operator | "(")[] = [];
  const apply = (operators: string): void => {
    while (operators.includes(pending.at(-1) ?? "(")) items.push(pending.pop() as Operator); // it is in `operators`
  };
  const next = (character: string): boolean => {
    input.match(/\s*/y);
    checkLevels(items.length + pending.length, "ltxtquery items");
    return input.take(character);
  };
  for (;;) {
    const prefix = (["!", "("] as const).find(next);
    if (prefix !== undefined) {
      pending.push(prefix);
      continue;
    }
    items.push(input.pattern());
    while (next(")")) {
      apply(APPLIED_BEFORE["|"]);
      if (pending.pop() !== "(") throw input.error();
    }
    const operator = (["&", "|"] as const).find(next);
    apply(APPLIED_BEFORE[operator ?? "|"]);
    if (operator === undefined) break;
    pending.push(operator);
  }
  input.end();
  if (pending.length > 0) throw input.error();
  return new Parsed(items, infixOf(items));
}

function infixOf(items: TextQuery["items"]): string {
  const stack: { readonly text: string; readonly operator?: Operator }[] = [];
  const operand = (enclosed: string): string => {
    const { text = "", operator } = stack.pop() ?? {};
    return operator !== undefined && enclosed.includes(operator) ? `( ${text} )` : text;
  };
  for (const item of items) {
    if (typeof item !== "string") stack.push({ text: patternText(item) });
    else if (item === "!") stack.push({ text: `!${operand("!&|")}`, operator: item });
    else {
      const right = operand("|");
      stack.push({ text: `${operand("|")} ${item} ${right}`, operator: item });
    }
  }
  return operand("");
}

/** Paths are ordered label by label, so the separator sorts before every character. */
export const sortKey = ({ text }: Parsed<unknown>): Uint8Array => utf8(text.replaceAll(".", "\x01"));

const BINARY_VERSION = 1;

function typeOf(name: string, functionPrefix: string, parse: (text: string) => Parsed<unknown>): ExtensionType {
  return {
    name,
    functionPrefix,
    representation: "custom",
    category: "U",
    isComparable: name === "ltree",
    codec: {
      write: (out, { text }: Parsed<unknown>) => void out.rawText(text),
      read: (bytes) => parse(readText(bytes, 0, bytes.length)),
      sortKey,
    },
    parse,
    textOf: ({ text }: Parsed<unknown>) => text,
    binaryOf: ({ text }: Parsed<unknown>) => utf8(String.fromCodePoint(BINARY_VERSION) + text),
    readBinary(bytes) {
      if (bytes[0] === BINARY_VERSION) return parse(textOfBytes(bytes.subarray(1)));
      throw new SqlError("22P03", `unsupported ${name} version number ${bytes[0] ?? 0}`);
    },
  };
}

export const ltreeTypes: readonly ExtensionType[] = [
  typeOf("ltree", "ltree_", parsePath),
  typeOf("lquery", "lquery_", parsePathQuery),
  typeOf("ltxtquery", "ltxtq_", parseTextQuery),
];
