/**
 * Keeps long string literals away from the parser, which needs many times their size, and whose result would block the
 * event loop. They are replaced with markers before parsing, and put back into the tree.
 *
 * long-literal/verified. The tree is used only if each marker has become a string constant of a query or DML statement.
 *     So a construct that the scanner here does not know, such as a nested comment, cannot change a statement.
 * Source  PostgreSQL's documentation, section 4.1.2 (constants).
 */
import { tagOf } from "./node-tag.ts";
import type { ParsedStatement } from "./parse-statement.ts";

/** As in `budget/steps.ts`. */
type Steps<T> = Generator<number, T, void>;

export interface LiftedText {
  /** The text with markers. */
  readonly text: string;
  readonly literals: ReadonlyMap<string, string>;
}

/** The maximum length of the text with markers, because it is scanned and its tree is visited without a pause. */
const REST_LENGTH_MAX = 64 * 1024;
const STATEMENTS = new Set(["SelectStmt", "InsertStmt", "UpdateStmt", "DeleteStmt", "TransactionStmt"]);
/** The start of a string, or a token that may contain a quote or a dollar sign. */
const TOKEN =
  /[eE]?'|\$(?:[a-zA-Z_\x80-\uffff][\w\x80-\uffff]*)?\$|--[^\n\r]*|\/\*[^]*?(?:\*\/|$)|"[^"]*"|[\w$\x80-\uffff]+/g;
const ESCAPES: Readonly<Record<string, string>> = { "\\": "\\", "'": "'", b: "\b", f: "\f", n: "\n", r: "\r", t: "\t" };

/** Replaces the literals that are longer than `size`. Returns undefined if there is none, or too much other text. */
export function* liftLiterals(text: string, size: number): Steps<LiftedText | undefined> {
  const literals = new Map<string, string>();
  if (text.includes("\0")) return undefined; // the parser rejects it
  yield 0;
  let lifted = "";
  /** Only spaces and line comments have followed a string with escapes. A string that continues it has escapes too. */
  let isAfterEscapes = false;
  for (let from = 0, at = 0; ;) {
    const room = REST_LENGTH_MAX - lifted.length - (at - from);
    TOKEN.lastIndex = 0;
    const token = TOKEN.exec(text.slice(at, at + Math.max(0, room)));
    if (token === null) {
      if (literals.size === 0 || text.length - at > room) return undefined;
      return { text: lifted + text.slice(from), literals };
    }
    const [start, opening] = [at + token.index, token[0]];
    if (isAfterEscapes && text.slice(at, start).trim() !== "") isAfterEscapes = false;
    if (isAfterEscapes && opening === "'") return undefined;
    if (!opening.startsWith("--")) isAfterEscapes = /^[eE]'$/.test(opening);
    at = start + opening.length;
    if (!/^([eE]?'|\$[^$]*\$)$/.test(opening)) continue;
    const literal = opening.startsWith("$") ? dollarQuoted(text, at, opening) : yield* quoted(text, at, opening, size);
    if (literal === undefined) return undefined;
    at = literal.end;
    if (at - start <= size) continue;
    const marker = `\x01literal ${literals.size}\x01`;
    // The same kind of quotes, so that the tokens around it keep their meaning
    const quote = opening.startsWith("$") ? opening : opening.toUpperCase();
    literals.set(marker, literal.value);
    lifted += `${text.slice(from, start)}${quote}${marker}${quote === "E'" ? "'" : quote}`;
    from = at;
    yield 0;
  }
}

interface Literal {
  readonly value: string;
  readonly end: number;
}

function dollarQuoted(text: string, from: number, tag: string): Literal | undefined {
  const end = tag.length > 65 ? -1 : text.indexOf(tag, from); // searching for a long tag may be quadratic
  return end < 0 ? undefined : { value: text.slice(from, end), end: end + tag.length };
}

/** Returns undefined if the string does not end, or has an escape for a code. */
function* quoted(text: string, from: number, opening: string, size: number): Steps<Literal | undefined> {
  const special = opening === "'" ? /'/g : /['\\]/g;
  let value: string | undefined;
  for (let at = from; at < text.length;) {
    const piece = text.slice(at, at + size);
    const parts: string[] = [];
    let done = 0;
    special.lastIndex = 0;
    for (let found = special.exec(piece); found !== null; found = special.exec(piece)) {
      const position = at + found.index;
      const next = text[position + 1] ?? "";
      parts.push(piece.slice(done, found.index));
      if (found[0] === "'" && next !== "'") {
        const isVerbatim = value === undefined && done === 0;
        const whole = isVerbatim ? text.slice(from, position) : (value ?? text.slice(from, at)) + parts.join("");
        return { value: whole, end: position + 1 };
      }
      const character = ESCAPES[next];
      if (character === undefined) return undefined;
      parts.push(character);
      special.lastIndex = done = found.index + 2;
    }
    if (value !== undefined || done > 0) value = (value ?? text.slice(from, at)) + parts.join("") + piece.slice(done);
    at += Math.max(piece.length, done);
    if (piece.length === size) yield 0;
  }
  return undefined;
}

/**
 * Puts the literals into the trees of the text with markers (long-literal/verified). Locations after the first literal
 * become unknown. Returns undefined if the original `text` has to be parsed.
 */
export function withLiterals(
  statements: readonly ParsedStatement[],
  { literals, text: lifted }: LiftedText,
  text: string,
): readonly ParsedStatement[] | undefined {
  if (statements.some(({ node, more }) => more !== undefined || !STATEMENTS.has(tagOf(node)))) return undefined;
  if (/[uU]&'/.test(lifted)) return undefined; // such a string has other escapes
  if (lifted.split("\x01").length !== 2 * literals.size + 1) return undefined; // the rest imitates a marker
  const validTo = lifted.indexOf("\x01");
  const found = new Set<string>(); // the parser repeats the source of `SET (a, b) = …` for each column
  // Not recursive, because the parser allows more nesting than the stack.
  for (const open: object[] = statements.map(({ node }) => node); open.length > 0;) {
    const fields = open.pop() as { location?: number; A_Const?: { sval?: { sval?: string } } }; // or neither
    if ((fields.location ?? 0) > validTo) fields.location = -1;
    const constant = fields.A_Const?.sval;
    const marker = constant?.sval ?? "";
    const value = literals.get(marker);
    if (constant !== undefined && value !== undefined) {
      constant.sval = value;
      found.add(marker);
    }
    for (const inner of Object.values(fields) as readonly unknown[])
      if (typeof inner === "object" && inner !== null) open.push(inner);
  }
  return found.size === literals.size ? statements.map(({ node }) => ({ node, text })) : undefined;
}
