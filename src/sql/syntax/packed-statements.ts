/**
 * Serialized parse trees, for SQL text that another process parses. Receiving the trees as objects would block the
 * event loop as long as parsing.
 *
 * packed-sql/incremental. Trees are deserialized one statement at a time, and the rows of a long VALUES list in chunks
 *     of a few thousand values. So neither an event-loop iteration nor the garbage collector's work grows with the
 *     text.
 *
 *     INSERT INTO t (a, b) VALUES (1, 2), … 50,000 rows
 *         chunk 0      the statement with the first 1,024 rows
 *         chunk 1 …    lists of 1,024 rows each
 *
 * An INSERT may be split like this because PostgreSQL also resolves the types of each row separately. Rows with
 * parameters are not split, because any of them may determine the type of `$1`.
 */
import type { Node } from "@pgsql/types";
import { concatBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
import { as } from "./node-tag.ts";
import { type MoreRows, type ParsedStatement, parseWithSpans, treeTooLarge } from "./parse-statement.ts";

/** All chunks of all statements, as JSON. */
export interface PackedStatements {
  readonly bytes: Uint8Array<ArrayBuffer>;
  /** Where each chunk ends. */
  readonly ends: Float64Array<ArrayBuffer>;
  /** The number of the first chunk of each statement. */
  readonly firstChunks: Uint32Array<ArrayBuffer>;
  /** Where each statement starts and ends in the text, in UTF-16 code units. Empty unless it is an INSERT. */
  readonly spans: Uint32Array<ArrayBuffer>;
}

/** The statements of one SQL text, deserialized on demand. */
export interface ParsedText {
  readonly count: number;
  /** `index` is zero-based and less than `count`. */
  at(index: number): ParsedStatement;
  /** The own text of an INSERT in a large script, and otherwise "". */
  insertAt(index: number): string;
}

/** Parses large SQL text off the event loop. */
export interface StatementParser {
  /** Fails like `parseStatements`; with 57014 on abort or if parsing takes far too long; 53200 without memory. */
  parse(text: string, signal: AbortSignal): Promise<PackedStatements>;
}

/** Values per chunk of VALUES: a few milliseconds of work. */
const CHUNK_VALUES = 2_048;

/**
 * The size limit of one chunk, excluding its strings. A chunk is planned without yielding, and a node that is blocked
 * for half a second may lose its groups. The limit equals an `IN (…)` of about 150,000 numbers, and allows 65,535
 * parameters.
 */
const TREE_CHARACTERS_MAX = 8 * 1024 * 1024;

/** Throws as `parseStatements` does. The other arguments are for tests. */
export function packStatements(
  text: string,
  chunkValues: number = CHUNK_VALUES,
  treeCharactersMax: number = TREE_CHARACTERS_MAX,
): PackedStatements {
  const chunks: Uint8Array[] = [];
  const firstChunks: number[] = [];
  const spans: number[] = [];
  const offsetOf = codeUnitOffsets(utf8(text));
  for (const { stmt: node, stmt_location: start = 0, stmt_len: length = 0 } of parseWithSpans(text)) {
    if (node === undefined) continue;
    if ("InsertStmt" in node) spans.push(offsetOf(start), length === 0 ? text.length : offsetOf(start + length));
    else spans.push(0, 0);
    firstChunks.push(chunks.length);
    for (const chunk of chunksOf(node, chunkValues)) {
      const json = JSON.stringify(chunk);
      if (json.length - text.length > treeCharactersMax) throw treeTooLarge();
      chunks.push(utf8(json));
    }
  }
  let end = 0;
  const ends = Float64Array.from(chunks, ({ length }) => (end += length));
  const bytes = concatBytes(chunks) as Uint8Array<ArrayBuffer>;
  return { bytes, ends, firstChunks: Uint32Array.from(firstChunks), spans: Uint32Array.from(spans) };
}

/** Converts ascending offsets in UTF-8 bytes. */
function codeUnitOffsets(bytes: Uint8Array): (offset: number) => number {
  let [at, units] = [0, 0];
  return (offset) => {
    for (; at < offset; at++) {
      const byte = bytes[at] ?? 0;
      if ((byte & 0xc0) !== 0x80) units += byte >= 0xf0 ? 2 : 1;
    }
    return units;
  };
}

export function openStatements({ bytes, ends, firstChunks, spans }: PackedStatements, text: string): ParsedText {
  const chunk = (number: number): unknown =>
    JSON.parse(fromUtf8(bytes.subarray(number === 0 ? 0 : ends[number - 1], ends[number])));
  return {
    count: firstChunks.length,
    at: (index) => {
      const first = firstChunks[index] ?? 0;
      const count = (firstChunks[index + 1] ?? ends.length) - first - 1;
      const node = chunk(first) as Node; // produced by the parser
      if (count === 0) return { node, text };
      const more: MoreRows = { count, lists: (i) => chunk(first + 1 + i) as readonly Node[] };
      return { node, text, more };
    },
    insertAt: (index) => text.slice(spans[2 * index], spans[2 * index + 1]),
  };
}

export const parsedText = (statements: readonly ParsedStatement[]): ParsedText => ({
  count: statements.length,
  at: (index) => statements[index] as ParsedStatement, // guaranteed by the contract
  insertAt: () => "",
});

/** Yields the statement, and then the remaining chunks of its VALUES. */
function* chunksOf(node: Node, chunkValues: number): Generator<unknown> {
  const insert = as(node, "InsertStmt");
  const select = as(insert?.selectStmt, "SelectStmt");
  const lists = select?.valuesLists ?? [];
  const width = as(lists[0], "List")?.items?.length ?? 1;
  const size = Math.max(1, Math.floor(chunkValues / width));
  if (insert === undefined || select === undefined || lists.length <= size || !isDivisible(node, lists, width)) {
    yield node;
    return;
  }
  yield { InsertStmt: { ...insert, selectStmt: { SelectStmt: { ...select, valuesLists: lists.slice(0, size) } } } };
  for (let at = size; at < lists.length; at += size) yield lists.slice(at, at + size);
}

function isDivisible(node: Node, lists: readonly Node[], width: number): boolean {
  const insert = as(node, "InsertStmt");
  const select = as(insert?.selectStmt, "SelectStmt");
  const hasMore = [insert?.withClause, select?.withClause, select?.sortClause, select?.limitCount, select?.limitOffset];
  if (hasMore.some((clause) => clause !== undefined)) return false;
  // Lists of different lengths are an error of the whole statement.
  if (lists.some((list) => as(list, "List")?.items?.length !== width)) return false;
  return !hasParameter(lists);
}

/** Not recursive, because the parser allows more nesting than our stack. */
function hasParameter(lists: readonly Node[]): boolean {
  const open: unknown[] = [lists];
  while (open.length > 0) {
    const value = open.pop();
    if (typeof value !== "object" || value === null) continue;
    if ("ParamRef" in value) return true;
    for (const inner of Object.values(value)) if (typeof inner === "object") open.push(inner);
  }
  return false;
}
