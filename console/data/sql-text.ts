/** Inspects the editor's SQL text. Nothing here depends on the DOM. */

import type { RelationOutline } from "../../src/sql/contract/outline.ts";
import { quoteIdentifier } from "../../src/sql/functions/quote.ts";

export interface Token {
  readonly type: "word" | "quoted" | "string" | "comment" | "symbol";
  readonly text: string;
  readonly from: number;
  readonly to: number;
}

/** A piece of the editor's text. `from` is its offset in that text. */
export interface Fragment {
  readonly text: string;
  readonly from: number;
}

/** Source  PostgreSQL's documentation, section 4.1. Each form also matches if it is unterminated. */
const TOKEN = new RegExp(
  [
    String.raw`(?<comment>--.*|/\*)`,
    String.raw`(?<string>[eE]'(?:[^'\\]|\\[^]|'')*'?|'(?:[^']|'')*'?|(?<tag>\$(?:[\p{L}_][\p{L}\p{N}_]*)?\$)[^]*?(?:\k<tag>|$))`,
    `(?<quoted>"(?:[^"]|"")*"?)`,
    String.raw`(?<word>[\p{L}\p{N}_][\p{L}\p{M}\p{N}_$]*)`,
    String.raw`\S`,
  ].join("|"),
  "gu",
);
const namedTypes = ["comment", "string", "quoted", "word"] as const;

export function tokenize(text: string): readonly Token[] {
  const tokens: Token[] = [];
  TOKEN.lastIndex = 0;
  for (let match = TOKEN.exec(text); match !== null; match = TOKEN.exec(text)) {
    const { index: from, groups } = match;
    if (match[0] === "/*") TOKEN.lastIndex = blockCommentEnd(text, from);
    const to = TOKEN.lastIndex;
    const type = namedTypes.find((name) => groups?.[name] !== undefined) ?? "symbol";
    tokens.push({ type, text: text.slice(from, to), from, to });
  }
  return tokens;
}

/** Block comments nest. */
function blockCommentEnd(text: string, from: number): number {
  let depth = 0;
  for (const { 0: mark, index } of text.slice(from).matchAll(/\/\*|\*\//g)) {
    depth += mark === "/*" ? 1 : -1;
    if (depth === 0) return from + index + 2;
  }
  return text.length;
}

/** Returns the statement that contains `offset`, without its semicolon. After the last one, returns the last one. */
export function statementAt(text: string, offset: number): Fragment {
  let [from, to] = [offset, offset];
  let isOpen = false;
  for (const token of tokenize(text)) {
    if (token.text === ";") {
      if (isOpen && token.to >= offset) break;
      isOpen = false;
    } else if (token.type !== "comment") {
      if (!isOpen) from = token.from;
      isOpen = true;
      to = token.to;
    }
  }
  return { text: text.slice(from, to), from };
}

/** Converts an error position (1-based, in code points) to an offset in `text` (0-based, in UTF-16 code units). */
export function offsetOf(text: string, position: number): number {
  return Array.from(text)
    .slice(0, position - 1)
    .join("").length;
}

/** Returns the name as a statement needs it under the default search path. */
export function qualifiedName({ schema, name }: Pick<RelationOutline, "schema" | "name">): string {
  return `${schema === "public" ? "" : `${quoteIdentifier(schema)}.`}${quoteIdentifier(name)}`;
}

/** It is a syntax error, so a statement from the history cannot set another password than the user has typed. */
const REMOVED = "<password>";
const BEFORE_PASSWORD = /^"?(?:\w*(?:password|passwd|secret)\w*|crypt)"?$/i;
/** A connection string or a URL with a password, or a statement within a string. */
const HAS_PASSWORD = /password\s*(?:=|(?:e|u&)?['$\\])|:\/\/[^\s/:]*:[^\s/]*@/i;

/** Replaces the strings that SQL marks as passwords, also in comments and in the bodies of functions. */
export function withoutPasswords(text: string, depth = 0): string {
  if (!/passw|secret|crypt|:\/\//i.test(text)) return text;
  let result = "";
  let [at, isExpected] = [0, false];
  /** The tokens of the current statement so far. */
  let words: string[] = [];
  for (const { type, text: token, from, to } of tokenize(text)) {
    // A comment or the body of a function can contain statements.
    const opening = type === "comment" ? token.slice(0, 2) : (/^\$[^$]*\$/.exec(token)?.[0] ?? "");
    // A role's password in the wrong quotes, or in none.
    const isMisquoted =
      words.at(-1) === "password" && /^(?:create|alter) (?:role|user)$/.test(`${words[0]} ${words[1]}`);
    let kept = token;
    if (type === "string" && isExpected) kept = REMOVED;
    else if (isMisquoted && (type === "quoted" || type === "word") && !/^(?:null|u)$/i.test(token)) kept = REMOVED;
    else if (opening !== "" && depth < 4 && (type === "comment" || token.includes(";") || !HAS_PASSWORD.test(token)))
      kept = opening + withoutPasswords(token.slice(opening.length), depth + 1);
    else if ((type === "string" || type === "comment") && HAS_PASSWORD.test(token)) kept = REMOVED;
    result += text.slice(at, from) + kept;
    at = to;
    if (type === "comment") continue;
    isExpected = BEFORE_PASSWORD.test(token) || (isExpected && (type === "string" || /^(?:[=>(&u]|to)$/i.test(token)));
    if (token === ";") words = [];
    else words.push(token.toLowerCase());
  }
  return result + text.slice(at);
}

/**
 * A statement of `pg_stat_statements` as EXPLAIN accepts it, or undefined if its kind has no plan. There a constant
 * such as `date '2026-01-31'` has become `date $1`, which is not valid.
 */
export function plannable(statement: string): string | undefined {
  const first = tokenize(statement).find(({ type, text }) => type !== "comment" && text !== "(");
  if (!/^(?:select|insert|update|delete|merge|with|values|table)$/i.test(first?.text ?? "")) return undefined;
  return statement.replace(/\b(interval|date|time|timestamp|timestamptz) (\$\d+)/gi, "$2::$1");
}
