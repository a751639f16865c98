/**
 * Parses SQL text into a raw parse tree with PostgreSQL's own parser. The only module that uses `libpg-query`.
 *
 * Locations in the tree are zero-based UTF-8 byte offsets; users see one-based character positions. `positionOf`
 * converts a location when an error needs it.
 */

import type { Node } from "@pgsql/types";
import { loadModule, SqlError as ParserError, parseSync } from "libpg-query";
import { SqlError } from "../sql-error.ts";
import { parseWithAsOf, type RawStatement } from "./as-of-clause.ts";
import { parseWithJsonCopy } from "./copy-json.ts";
import { parseWithOlderNames } from "./newer-keywords.ts";
import { startOfNode, tagOf } from "./node-tag.ts";

/** Longer SQL text is rejected before the parser copies it. PostgreSQL's own limit is 1 GB. */
export const statementCharactersMax: number = 64 * 1024 * 1024;

/** A text of this length takes milliseconds to parse, so it is parsed off the main thread where possible. */
export const LARGE_TEXT: number = 16 * 1024;

/** Like `parseStatements`, but a `LARGE_TEXT` does not block the main thread. */
export type ParseText = (text: string) => Promise<readonly ParsedStatement[]>;

/** One statement of a SQL string. */
export interface ParsedStatement {
  readonly node: Node;
  /** The whole text, to which positions in the tree refer. */
  readonly text: string;
  /** The remaining rows of an INSERT in chunks (`packed-statements.ts`). The tree has the first chunk. */
  readonly more?: MoreRows;
  /** For a nested statement: an id that is unique within the text. */
  readonly inner?: string;
  /** For a statement of a routine: `PlanContext.variables`. Its plan is not cached by its text. */
  readonly variables?: object | undefined;
  /** For a named prepared statement: the statement of the same text and tree that all sessions share. */
  readonly shared?: ParsedStatement | undefined;
}

/** A nested statement, such as a cursor's query. It runs as parsed, so error positions refer to the user's text. */
export function innerStatement(node: Node, { text, variables }: ParsedStatement): ParsedStatement {
  return { node, text, variables, inner: `${tagOf(node)} ${startOfNode(node) ?? JSON.stringify(node)}` };
}

/** Further lists of `VALUES`. */
export interface MoreRows {
  readonly count: number;
  lists(part: number): readonly Node[];
}

/** Call it once before the first `parseStatements`: the parser is WebAssembly. */
export async function loadParser(): Promise<void> {
  await loadModule();
}

/** Returns no statement for an empty text or only comments. Fails with 42601, or 54001 for excessive nesting. */
export const parseStatements = (text: string): readonly ParsedStatement[] =>
  parseWithSpans(text).flatMap(({ stmt }) => (stmt === undefined ? [] : [{ node: stmt, text }]));

/** Like `parseStatements`, with the place of each statement in the text. */
export function parseWithSpans(text: string): readonly RawStatement[] {
  if (!/[^ \t-\r]/.test(text)) return [];
  checkStatementLength(text);
  if (text.includes("\0")) throw new SqlError("22021", 'invalid byte sequence for encoding "UTF8": 0x00');
  const parse = (part: string): readonly RawStatement[] =>
    parseWithJsonCopy(part, (rest) => parseWithOlderNames(rest, parseRaw));
  return parseWithAsOf(text, parse);
}

function parseRaw(text: string): readonly RawStatement[] {
  try {
    return parseSync(text).stmts ?? [];
  } catch (error) {
    throw parseError(error);
  }
}

function parseError(error: unknown): SqlError {
  if (error instanceof RangeError && /string length/i.test(error.message)) return treeTooLarge(error);
  // a stack overflow in the parser, or in JSON.parse of its output
  if (error instanceof RangeError) return tooDeep(error);
  if (!(error instanceof ParserError)) {
    return new SqlError("XX000", `Cannot parse the statement: ${String(error)}`, { cause: error });
  }
  if (error.message.startsWith("stack depth")) return tooDeep(error);
  const at = error.sqlDetails?.cursorPosition;
  if (error.message.startsWith("invalid byte sequence")) return new SqlError("22021", error.message);
  return new SqlError(/not (yet )?(supported|implemented)/.test(error.message) ? "0A000" : "42601", error.message, {
    position: at === undefined || at < 0 ? undefined : at + 1,
  });
}

export function treeTooLarge(cause?: unknown): SqlError {
  return new SqlError("54000", "the parse tree of the statement would be too large", {
    hint: "Send a long list as an array, as in x = ANY($1), and rows in several statements or with COPY.",
    cause,
  });
}

export function tooDeep(cause?: unknown): SqlError {
  return new SqlError("54001", "stack depth limit exceeded", {
    hint: "Write the statement with less nesting, for example x IN (…) instead of many ORs.",
    cause,
  });
}

/** The user-visible position of a tree location; undefined for −1 (unknown). A missing location is the first byte. */
export function positionOf(text: string, location: number | undefined): number | undefined {
  const bytes = location ?? 0;
  if (bytes < 0) return undefined;
  // Encoding is much faster than iterating over characters, and an error may be several megabytes into the text.
  const { read, written } = new TextEncoder().encodeInto(text, new Uint8Array(bytes));
  if (read === written) return read + 1; // ASCII
  let characters = 0;
  for (const _ of text.slice(0, read)) characters++;
  return characters + 1;
}

/** Fails with 54000. */
export function checkStatementLength(text: string): void {
  if (text.length <= statementCharactersMax) return;
  throw new SqlError("54000", `statement is longer than ${statementCharactersMax} characters`, {
    hint: "Send long values as parameters, and rows in several statements or with COPY.",
  });
}
