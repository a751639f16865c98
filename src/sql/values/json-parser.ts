/**
 * Parses JSON for json and jsonb. Numbers stay exact, and errors match PostgreSQL's.
 * Source  RFC 8259; PostgreSQL 15, src/common/jsonapi.c, for what is rejected and how.
 */
import { exceededShapeLimit } from "../../base/json-shapes.ts";
import type { Budget } from "../budget/budget.ts";
import type { Steps } from "../budget/steps.ts";
import { SqlError } from "../sql-error.ts";
import { jsonObject } from "./jsonb-order.ts";
import { parseNumeric } from "./numeric-text.ts";
import type { JsonNode } from "./sql-value.ts";

/** Functions on the tree are recursive. PostgreSQL fails at about the same depth with the same error. */
const DEPTH_MAX = 3_000;
/** The budget estimates work from the length of the input, but expanding `1e131071` takes milliseconds. */
const CHEAP_EXPONENT_MAX = 400;
const EXPONENTS_MAX = 500_000;
/** `JSON.parse` cannot be interrupted. */
const NATIVE_LENGTH_MAX = 8_000_000;

const space = /[ \t\n\r]*/y;
const number = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
/** The characters that PostgreSQL treats as one token in an error message. */
const junk = /[\w$\x80-\uffff.+-]+/y;
const plainString = /"([^"\\\x00-\x1f]*)"/y; // oxlint-disable-line no-control-regex -- JSON forbids them in strings

const escapes: Readonly<Record<string, string>> = {
  '"': '"',
  "\\": "\\",
  "/": "/",
  b: "\b",
  f: "\f",
  n: "\n",
  r: "\r",
  t: "\t",
};

/** The average memory of a value in a tree, with its key, and without the characters of its strings. */
export const JSON_NODE_BYTES = 100;

/** An array or an object that has not ended yet. */
interface Container {
  /** That of the member being read. undefined in an array. */
  key: string | undefined;
  readonly items: JsonNode[];
  readonly members: (readonly [string, JsonNode])[];
}

class JsonParser {
  /** The number of values so far. */
  nodes = 0;
  readonly #text: string;
  readonly #keepsEscapes: boolean;
  #at = 0;
  #open: Container[] = [];
  #exponents = 0;

  /** `keepsEscapes`: only the form of `\u` escapes and of numbers is checked. */
  constructor(text: string, keepsEscapes = false) {
    this.#keepsEscapes = keepsEscapes;
    this.#text = text;
  }

  /** Continues for at least `length` characters. Returns undefined until it has reached the end. */
  advance(length: number): JsonNode | undefined {
    const text = this.#text;
    const open = this.#open;
    for (const end = this.#at + length; this.#at < end;) {
      let value = this.#begin();
      this.nodes++;
      while (value !== undefined) {
        this.#skip();
        const container = open[open.length - 1];
        if (container === undefined) {
          if (this.#at < text.length) throw this.#expected("Expected end of input");
          return value;
        }
        const { key, items, members } = container;
        if (!this.#keepsEscapes) {
          if (key === undefined) items.push(value);
          else members.push([key, value]);
        }
        const next = text[this.#at];
        const close = key === undefined ? "]" : "}";
        if (next !== "," && next !== close) throw this.#expected(`Expected "," or "${close}"`);
        this.#at++;
        if (next === ",") {
          if (key !== undefined) container.key = this.#key("Expected string");
          break;
        }
        open.pop();
        value = key === undefined ? items : jsonObject(members);
      }
    }
    return undefined;
  }

  parse(): JsonNode {
    return this.advance(Number.POSITIVE_INFINITY) ?? null; // it does not stop before the end
  }

  /** Returns a function that restores the current state, because an interrupted `advance` may be retried. */
  checkpoint(): () => void {
    const [at, exponents, nodes] = [this.#at, this.#exponents, this.nodes];
    const saved = this.#open.map((it) => ({ ...it, count: it.items.length + it.members.length }));
    return () => {
      [this.#at, this.#exponents, this.nodes] = [at, exponents, nodes];
      this.#open = saved.map(({ key, items, members, count }) => {
        (key === undefined ? items : members).length = count;
        return { key, items, members };
      });
    };
  }

  #skip(): void {
    const code = this.#text.charCodeAt(this.#at);
    if (code > 32) return; // the usual case, without a regular expression
    space.lastIndex = this.#at;
    this.#at += space.exec(this.#text)?.[0].length ?? 0;
  }

  /** Reads a value, or returns undefined after the start of a container that has members. */
  #begin(): JsonNode | undefined {
    this.#skip();
    const expectation = "Expected JSON value";
    switch (this.#text[this.#at]) {
      case "{":
        return this.#enter("}");
      case "[":
        return this.#enter("]");
      case '"':
        return this.#string();
      case "t":
        return this.#word("true", true, expectation);
      case "f":
        return this.#word("false", false, expectation);
      case "n":
        return this.#word("null", null, expectation);
      default:
        return this.#number(expectation);
    }
  }

  #word<T extends boolean | null>(word: string, value: T, expectation: string): T {
    junk.lastIndex = this.#at;
    if (junk.exec(this.#text)?.[0] !== word) throw this.#expected(expectation);
    this.#at += word.length;
    return value;
  }

  #number(expectation: string): JsonNode {
    number.lastIndex = this.#at;
    const found = number.exec(this.#text)?.[0];
    if (found === undefined) throw this.#expected(expectation);
    junk.lastIndex = this.#at;
    if (junk.exec(this.#text)?.[0] !== found) throw this.#expected(expectation); // 1x, 01, 1.
    this.#at += found.length;
    if (this.#keepsEscapes) return null; // the value is not used
    const value = parseNumeric(found) ?? null; // it is a number
    const exponent = found.length < 5 ? 0 : Number(/[eE]\+?(\d{3,})$/.exec(found)?.[1] ?? 0);
    if (exponent > CHEAP_EXPONENT_MAX && (this.#exponents += exponent) > EXPONENTS_MAX) {
      throw new SqlError("54000", "the numbers of a jsonb value have too many digits", {
        detail: `Exponents above ${CHEAP_EXPONENT_MAX} can add up to at most ${EXPONENTS_MAX}.`,
        hint: "Store such numbers as strings, or use the type json.",
      });
    }
    return value;
  }

  #enter(close: "]" | "}"): JsonNode | undefined {
    if (this.#open.length >= DEPTH_MAX) throw new SqlError("54001", "stack depth limit exceeded");
    this.#at++;
    this.#skip();
    if (this.#text[this.#at] === close) {
      this.#at++;
      return close === "]" ? [] : jsonObject([]);
    }
    this.#open.push({ key: close === "]" ? undefined : this.#key('Expected string or "}"'), items: [], members: [] });
    return undefined;
  }

  #key(expectation: string): string {
    this.#skip();
    if (this.#text[this.#at] !== '"') throw this.#expected(expectation);
    const key = this.#string();
    this.#skip();
    if (this.#text[this.#at] !== ":") throw this.#expected('Expected ":"');
    this.#at++;
    return key;
  }

  #string(): string {
    plainString.lastIndex = this.#at;
    const plain = plainString.exec(this.#text);
    if (plain !== null) {
      this.#at += plain[0].length;
      return plain[1] ?? "";
    }
    let out = "";
    let at = this.#at + 1;
    let from = at;
    const text = this.#text;
    for (;;) {
      const code = text.charCodeAt(at);
      if (Number.isNaN(code)) throw this.#invalidToken(text.length);
      if (code < 32) {
        throw syntax(text, at, `Character with value 0x${code.toString(16).padStart(2, "0")} must be escaped.`);
      }
      if (code === 0x22) break;
      if (code !== 0x5c) {
        at++;
        continue;
      }
      out += text.slice(from, at);
      const letter = text[at + 1] ?? "";
      if (letter === "u") {
        const [character, end] = this.#unicode(at);
        out += character;
        at = end;
      } else {
        const character = escapes[letter];
        if (letter === "") throw this.#invalidToken(text.length);
        if (character === undefined) throw syntax(text, at + 2, `Escape sequence "\\${letter}" is invalid.`);
        out += character;
        at += 2;
      }
      from = at;
    }
    this.#at = at + 1;
    return out + text.slice(from, at);
  }

  #unicode(at: number): readonly [string, number] {
    const unit = this.#hex(at);
    if (this.#keepsEscapes) return ["", at + 6];
    if (unit === 0) {
      throw new SqlError("22P05", "unsupported Unicode escape sequence", {
        detail: "\\u0000 cannot be converted to text.",
        where: context(this.#text, at + 6),
      });
    }
    if (unit >= 0xdc00 && unit < 0xe000) {
      throw syntax(this.#text, at + 6, "Unicode low surrogate must follow a high surrogate.");
    }
    if (unit < 0xd800 || unit >= 0xdc00) return [String.fromCharCode(unit), at + 6];
    const low = this.#text.startsWith("\\u", at + 6) ? this.#hex(at + 6) : 0;
    if (low >= 0xd800 && low < 0xdc00) {
      throw syntax(this.#text, at + 12, "Unicode high surrogate must not follow a high surrogate.");
    }
    if (low < 0xdc00 || low >= 0xe000) {
      throw syntax(this.#text, at + 7, "Unicode low surrogate must follow a high surrogate.");
    }
    return [String.fromCharCode(unit, low), at + 12];
  }

  #hex(at: number): number {
    const text = this.#text.slice(at + 2, at + 6);
    if (!/^[\da-f]{4}$/i.test(text)) {
      const validLength = /^[\da-f]*/i.exec(text)?.[0].length ?? 0;
      throw syntax(this.#text, at + 3 + validLength, '"\\u" must be followed by four hexadecimal digits.');
    }
    return Number.parseInt(text, 16);
  }

  #expected(expectation: string): SqlError {
    const text = this.#text;
    if (this.#at >= text.length) return syntax(text, text.length, "The input string ended unexpectedly.");
    junk.lastIndex = this.#at;
    const token = junk.exec(text)?.[0] ?? text[this.#at] ?? "";
    const end = this.#at + token.length;
    const isToken = /^(?:[{}[\]:,]|true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)$/.test(token);
    if (token === '"') {
      const from = this.#at;
      this.#string();
      return syntax(text, this.#at, `${expectation}, but found "${text.slice(from, this.#at)}".`);
    }
    return syntax(text, end, isToken ? `${expectation}, but found "${token}".` : `Token "${token}" is invalid.`);
  }

  #invalidToken(end: number): SqlError {
    return syntax(this.#text, end, `Token "${this.#text.slice(this.#at)}" is invalid.`);
  }
}

function syntax(text: string, end: number, detail: string): SqlError {
  return new SqlError("22P02", "invalid input syntax for type json", { detail, where: context(text, end) });
}

/** The line up to the error position, truncated to fifty characters. */
function context(text: string, end: number): string {
  let [line, start] = [1, 0];
  for (let at = text.indexOf("\n"); at >= 0 && at < end; at = text.indexOf("\n", start))
    [line, start] = [line + 1, at + 1];
  const isTruncated = end - start >= 50;
  const excerpt = text.slice(isTruncated ? end - 47 : start, end);
  const isMore = end < text.length && text[end] !== "\n" && text[end] !== "\r";
  return `JSON data, line ${line}: ${isTruncated ? "..." : ""}${excerpt}${isMore ? "..." : ""}`;
}

export function parseJson(text: string): JsonNode {
  return new JsonParser(text).parse();
}

/** `parseJson` or `checkJson` in pieces of about `size` characters. One string or number has to fit in a step. */
export function* jsonSteps(text: string, type: "json" | "jsonb", budget: Budget, size: number): Steps<JsonNode> {
  const parser = new JsonParser(text, type === "json");
  for (;;) {
    const [restore, before] = [parser.checkpoint(), parser.nodes];
    const root = budget.watched(
      0,
      () => {
        restore();
        return parser.advance(size);
      },
      size,
    );
    if (root !== undefined) return root;
    yield type === "json" ? 0 : (parser.nodes - before) * JSON_NODE_BYTES;
  }
}

/** Validates a json value, which stores its text. `JSON.parse` is fastest, and our parser produces the error. */
export function checkJson(text: string): void {
  if (text.length > NATIVE_LENGTH_MAX || exceededShapeLimit(text) !== undefined)
    return void new JsonParser(text, true).parse();
  try {
    JSON.parse(text);
  } catch {
    // json allows escapes that are not valid characters, so the error lies elsewhere
    new JsonParser(text, true).parse();
  }
}
