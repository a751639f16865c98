/**
 * Parses long JSON in slices. `JSON.parse` cannot be interrupted, so it gets pieces that end at commas. The arrays and
 * objects that are open at such a comma are assembled here.
 *
 * json-pieces/same-value. The result is that of `parse` for the whole text, and so is whether it is rejected.
 *
 * Example: `[1, {"a": 2,| "b": 3}, 4]` is cut at the bar. Its pieces are `[1, []]`, `{"a": 2}`, `{"b": 3}` and `[4]`.
 */
import { closingQuote } from "./json-shapes.ts";
import type { Steps } from "./slices.ts";

/** A few milliseconds for the densest JSON. */
export const PIECE_CHARS: number = 64 * 1024;

type Container = unknown[] | Record<string, unknown>;
type Parse = (text: string) => unknown;

/** An array or object whose end has not been reached. */
interface Level {
  readonly isArray: boolean;
  /** The position of its bracket. */
  readonly start: number;
  /** Where its current member begins. */
  member: number;
  /** Where the text begins that `value` lacks. */
  from: number;
  /** What precedes `from`. */
  after: "bracket" | "comma" | "member";
  /** Undefined until a piece ends inside it. */
  value: Container | undefined;
}

const isBlank = (text: string): boolean => /^[ \t\n\r]*$/.test(text);

const levelAt = (start: number, isArray: boolean): Level => {
  return { isArray, start, member: start + 1, from: start + 1, after: "bracket", value: undefined };
};

/** Yields after each piece. `parse` is like `JSON.parse`. Throws SyntaxError, and the other errors of `parse`. */
export function* parseInPieces(text: string, parse: Parse, pieceChars: number = PIECE_CHARS): Steps<unknown> {
  if (text.length <= pieceChars) return parse(text);
  const pieces = new Pieces(text, parse);
  const root = levelAt(-1, true); // an array around the text, which must get one member
  const levels = [root];
  let level = root;
  let cutAt = pieceChars;
  for (let at = 0; at < text.length; at++) {
    const char = text[at];
    if (char === '"') at = closingQuote(text, at + 1);
    else if (char === "[" || char === "{") levels.push((level = levelAt(at, char === "[")));
    else if (char === "]" || char === "}") {
      const closed = level;
      if (closed === root || closed.isArray !== (char === "]")) throw invalid(at, at + 1);
      levels.pop();
      level = levels.at(-1) ?? root;
      if (closed.value === undefined) continue;
      pieces.add(closed, at);
      [level.from, level.after] = [at + 1, "member"];
    } else if (char === ",") {
      if (level === root) throw invalid(at, at + 1);
      const isCut = at >= cutAt;
      if (isCut) pieces.assemble(levels);
      if (isCut || level.after === "member") {
        if (level.after === "bracket") level.after = "comma"; // a member must precede this comma too
        pieces.add(level, at);
        [level.from, level.after] = [at + 1, "comma"];
      }
      level.member = at + 1;
      if (!isCut) continue;
      cutAt = at + pieceChars;
      yield;
    }
  }
  if (root.value === undefined) return parse(text);
  if (level !== root) throw invalid(level.from, text.length);
  pieces.add(root, text.length);
  return Object.values(root.value)[0];
}

class Pieces {
  readonly #text: string;
  readonly #parse: Parse;

  constructor(text: string, parse: Parse) {
    this.#text = text;
    this.#parse = parse;
  }

  /** Gives each open level a value, which is a member of the enclosing one. */
  assemble(levels: readonly Level[]): void {
    for (const [depth, level] of levels.entries()) {
      if (level.value !== undefined) continue;
      level.value = level.isArray ? [] : {};
      const outer = levels[depth - 1];
      if (outer?.value === undefined) continue;
      if (outer.after === "member") throw invalid(outer.from, level.start);
      const { value } = outer;
      merge(value, this.#members(outer, outer.from, level.start, "[]"));
      const [name = ""] = outer.isArray ? [] : Object.keys(this.#members(outer, outer.member, level.start, "[]"));
      if (Array.isArray(value)) value[value.length - 1] = level.value;
      else define(value, name, level.value);
    }
  }

  /** Adds the members up to `to` to the value of an assembled level. */
  add(level: Level, to: number): void {
    const { from, after, value } = level;
    const isEmpty = isBlank(this.#text.slice(from, to));
    if (after === (isEmpty ? "comma" : "member")) throw invalid(from, to);
    if (!isEmpty && value !== undefined) merge(value, this.#members(level, from, to));
  }

  #members({ isArray }: Level, from: number, to: number, last = ""): Container {
    const members = this.#text.slice(from, to) + last;
    try {
      return this.#parse(isArray ? `[${members}]` : `{${members}}`) as Container; // by its brackets
    } catch (error) {
      throw error instanceof SyntaxError ? invalid(from, to) : error; // its position would be that in the piece
    }
  }
}

function merge(value: Container, members: Container): void {
  if (Array.isArray(value)) for (const member of Object.values(members)) value.push(member);
  else for (const [name, member] of Object.entries(members)) define(value, name, member);
}

/** An assignment to `__proto__` would set the prototype. */
function define(object: object, name: string, value: unknown): void {
  Object.defineProperty(object, name, { value, writable: true, enumerable: true, configurable: true });
}

const invalid = (from: number, to: number): SyntaxError =>
  new SyntaxError(`Invalid JSON between the positions ${from} and ${to}`);
