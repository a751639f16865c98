/**
 * Encodes and decodes the journal's rows in Althing's keyspace. The header of `database-journal.ts` lists their keys.
 *
 * A database value is at most 1 MiB, but an input or result may be longer. It is then stored in chunks after its key,
 * all written in one transaction. For example, a result of 700,000 characters:
 *
 *     history, r1, entry, 7       "\u0001 3"
 *     history, r1, entry, 7, 0    300,000 characters
 *     history, r1, entry, 7, 1    300,000 characters
 *     history, r1, entry, 7, 2    the rest
 *
 * Headers and states are read often, and most readers do not need the payload. So a long one is stored in a row of the
 * run's history, with `OUT_OF_LINE` as its placeholder.
 */
import type { Database } from "../../database/database.ts";
import type { Key } from "../../database/database-key.ts";
import type { DatabaseTransaction, Reader, ScanOptions } from "../../database/database-transaction.ts";
import type { KeyAccess } from "../../database/reserved-rows.ts";
import { textValues, type ValueCodec } from "../../database/value-codec.ts";
import type { InboxMessage } from "../journal.ts";
import { DEFAULT_NAMESPACE, namespaceOf, SAGA_SPACE, spaceOf } from "../namespace.ts";
import { isId, isString } from "../stored-data.ts";
import { messageOf } from "./journal-rules.ts";

/** Neither JSON nor an entry begins with this character. */
const MARK = "\u0001";
/** In UTF-8 a character has at most three bytes. */
const CHUNK_CHARS = 300_000;
/** The maximum number of small rows per call. */
const PAGE_ROWS = 1_000;
/** The number of key parts of a history row. Chunks have one more. */
const HISTORY_DEPTH = 5;
export const OUT_OF_LINE: string = MARK;

export type Tx = DatabaseTransaction<string>;
export type RowWriter = Pick<Tx, "put">;
export interface RowReader {
  getMany(keys: readonly Key[]): Promise<readonly (string | undefined)[]>;
}
export interface RowScanner {
  scan(span: ScanOptions): AsyncIterable<JournalRow>;
}
export type JournalRow = readonly [key: Key, value: string];
export type Parts = readonly (string | number)[];

/** JSON omits undefined properties. */
export type Stored<T> = { readonly [K in keyof T]: undefined extends T[K] ? Exclude<T[K], undefined> | null : T[K] };

/** Bytes that are not UTF-8 are read as a string that no row may contain, so they fail only their own row. */
export const rowValues: ValueCodec<string> = {
  encode: (text) => textValues.encode(text),
  decode: (bytes) => {
    try {
      return textValues.decode(bytes);
    } catch {
      return "\ufffd";
    }
  },
};

export const key = (...parts: Parts): Parts => [SAGA_SPACE, ...parts];

export const accessOf = (namespace: string): KeyAccess =>
  namespace === DEFAULT_NAMESPACE ? "reserved" : { from: SAGA_SPACE, to: spaceOf(namespace) };

/** The view of the database in which `key` names the rows of this namespace. */
export const journalRows = (db: Pick<Database, "withValues">, namespace: string): Database<string> =>
  db.withValues(rowValues, accessOf(namespace));

/** Replaces `history` in the keys of entries stored in a node's home (`home.ts`). Homes sort by node. */
export const homePart = (node: number): string => `at ${String(node).padStart(10, "0")}`;

/** The key prefixes that may hold entries of a run with these homes. */
export const entryParts = (homes: readonly number[]): readonly string[] => ["history", ...homes.map(homePart)];

/** The number of the first entry in a row of entries. */
export const numberOf = (at: Key): number => Number(nameOf(at));

const isLong = (text: string | undefined): text is string => text !== undefined && text.length > CHUNK_CHARS;

export function putText(tx: RowWriter, at: Parts, text: string): void {
  if (!isLong(text)) {
    tx.put(at, text);
    return;
  }
  let count = 0;
  for (let from = 0; from < text.length; count++) {
    const isInPair = /[\ud800-\udbff]/.test(text[from + CHUNK_CHARS - 1] ?? ""); // do not split a surrogate pair
    const to = from + CHUNK_CHARS - (isInPair ? 1 : 0);
    tx.put([...at, count], text.slice(from, to));
    from = to;
  }
  tx.put(at, `${MARK} ${count}`);
}

export const isChunked = (text: string): boolean => text.startsWith(MARK);

/** Counts the entries in a string from `joinEntries`. Each has two lines. */
export function countEntries(text: string): number {
  let lines = 1;
  for (let at = text.indexOf("\n"); at >= 0; at = text.indexOf("\n", at + 1)) lines++;
  return Math.ceil(lines / 2);
}

/** 0 for a corrupt count too: the reader then rejects the text itself. */
const chunkCount = (text: string): number =>
  text.startsWith(MARK) && /^ \d{1,3}$/.test(text.slice(MARK.length)) ? Number(text.slice(MARK.length)) : 0;

export async function getText(reader: RowReader, at: Parts): Promise<string | undefined> {
  const [text] = await reader.getMany([at]);
  const count = chunkCount(text ?? "");
  if (count === 0) return text;
  return (await reader.getMany(Array.from({ length: count }, (_, chunk) => [...at, chunk]))).join("");
}

/** Reassembles chunked history rows, in key order. Skips chunks whose first row was deleted. */
export function joinChunks(rows: readonly JournalRow[]): readonly JournalRow[] {
  const joined: [key: Key, value: string][] = [];
  let left = 0;
  for (const [at, text] of rows) {
    const last = joined.at(-1);
    if (isFirst(at)) {
      left = chunkCount(text);
      joined.push([at, left > 0 ? "" : text]);
    } else if (left > 0 && last !== undefined) {
      last[1] += text;
      left--;
    }
  }
  return joined;
}

/** Returns the chunks whose first row was deleted. */
export function orphanedChunks(rows: readonly JournalRow[]): readonly Key[] {
  const left: Key[] = [];
  let first: unknown;
  for (const [at] of rows) {
    if (isFirst(at)) first = nameOf(at);
    else if (nameOf(at) !== first) left.push(at);
  }
  return left;
}

/** The key of a chunk's first row. */
export const firstRowOf = (chunk: Key): Key => (Array.isArray(chunk) ? chunk.slice(0, HISTORY_DEPTH) : chunk);

/** The last part of the key of its first row. */
const nameOf = (at: Key): unknown => (Array.isArray(at) ? at[HISTORY_DEPTH - 1] : undefined);

/** Whether the row is not a chunk of another row. */
export const isFirst = (at: Key): boolean => Array.isArray(at) && at.length === HISTORY_DEPTH;

/** `rows`: reassembled inbox rows. */
export function messagesOf(rows: readonly JournalRow[]): readonly InboxMessage[] {
  return rows
    .filter(([row]) => isString(nameOf(row)))
    .map(([row, text]) => messageOf(lastOf(row), text))
    .sort((a, b) => (a.sentMs === b.sentMs ? (a.id < b.id ? -1 : 1) : a.sentMs - b.sentMs));
}

export async function scanned(reader: RowScanner, span: ScanOptions): Promise<readonly JournalRow[]> {
  const rows: JournalRow[] = [];
  for await (const row of reader.scan(span)) rows.push(row);
  return rows;
}

/** The namespaces that have rows. It needs access to all reserved keys. */
export async function* namespacesIn(db: Database): AsyncGenerator<string> {
  const rows = db.withValues(rowValues, "reserved");
  for (let from = SAGA_SPACE; ;) {
    const [first] = await scanned(rows, { from: [from], to: [`${SAGA_SPACE}!`], limit: 1, pageRows: 1 });
    const space: unknown = Array.isArray(first?.[0]) ? first[0][0] : undefined;
    if (typeof space !== "string") return;
    const namespace = namespaceOf(space);
    if (namespace !== undefined) yield namespace;
    from = `${space}\u0000`;
  }
}

/** The last part of each key below the prefix, with its value. Keys of another form than prefix and id are skipped. */
export async function rowsOf(
  reader: Reader<string>,
  below: Parts,
  limit: number,
): Promise<readonly (readonly [last: string, value: string])[]> {
  const rows = await scanned(reader, { prefix: key(...below), limit, pageRows: Math.min(limit, PAGE_ROWS) });
  return rowsIn(rows, below);
}

/** Like `rowsOf`, for rows that were already read. */
export function rowsIn(rows: readonly JournalRow[], below: Parts): readonly (readonly [string, string])[] {
  const prefix = key(...below);
  return rows
    .filter(([row]) => Array.isArray(row) && below.every((part, index) => row[index + 1] === part))
    .filter(([row]) => Array.isArray(row) && row.length === prefix.length + 1 && isId(row.at(-1)))
    .map(([row, value]) => [lastOf(row), value]);
}

/** A key after this one, and before all others that the journal writes. */
export const keyAfter = (row: Key): Parts => [...(row as Parts), ""]; // keys of the journal are tuples

export const lastOf = (row: Key): string => (Array.isArray(row) ? String(row.at(-1)) : "");

export const pagesOf = <T>(items: readonly T[], size: number): readonly (readonly T[])[] =>
  Array.from({ length: Math.ceil(items.length / size) }, (_, page) => items.slice(page * size, (page + 1) * size));
