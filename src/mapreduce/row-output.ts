/**
 * Writes a job's output as rows of the transactional keyspace. The last stage writes JSON lines to files, as for
 * `jsonlOutput()`, and when all files are complete they are converted to rows.
 *
 * row-output/validate-first. No row is written until every record is known to fit in one.
 * row-output/unique-keys. A record never replaces the row of another one. A duplicate key fails the job before anything
 *     is written if both are in one transaction, and otherwise when the second one finds the row.
 * row-output/receipt. Each transaction reads the job's receipt, a row that records its progress. So a master can resume
 *     where another one died, and no job writes among rows that are not its own.
 * row-output/atomic. The rows appear in one transaction. Larger outputs are rejected, unless the job has a pointer: a
 *     row that is set to their prefix together with the last of them.
 * row-output/cleanup. A failed job removes the rows that it has written, or reports that it could not.
 *
 * Example for row-output/receipt: the response to the last transaction is lost, and so are the responses to all its
 * retries. The job gives up and tries to remove its rows. The receipt shows that readers may have seen all of them, so
 * they stay and the job is done.
 */

import { concatBytes, fromUtf8, fromValidUtf8 } from "../base/bytes.ts";
import { AlthingError, hasCode, messageOf } from "../base/errors.ts";
import { shellWord } from "../base/shell-word.ts";
import { defaultLimits } from "../config/limits.ts";
import { encodeKey, type Key } from "../database/database-key.ts";
import type { DatabaseTransaction } from "../database/database-transaction.ts";
import { byteValues, type JsonCompatible, jsonValues } from "../database/value-codec.ts";
import { parseJson } from "../formats/text/json-lines.ts";
import { key as jobKey } from "./cluster/job-rows.ts";
import type { JobStorage, StoredFile, Transact } from "./job-storage.ts";
import { unknownOutcome } from "./output-sink.ts";

export interface RowTarget {
  readonly job: string;
  /** Both in the key syntax that users write. */
  readonly prefix: string;
  readonly pointer: string | undefined;
  /** The job runs in a client's process, which cannot write the rows of jobs. */
  readonly isLocal?: boolean;
}

interface Batch {
  readonly rows: readonly (readonly [key: Key, value: JsonCompatible])[];
  readonly isLast: boolean;
}

interface BatchSize {
  readonly rows: number;
  readonly bytes: number;
}

/** row-output/atomic. Below the limits of a transaction, which also count the receipt and what it has read. */
const ATOMIC: BatchSize = { rows: 49_000, bytes: 12 * 1024 * 1024 };
/** If several transactions are needed anyway, short ones avoid blocking others. */
const PART: BatchSize = { rows: 500, bytes: 1024 * 1024 };

/** The states of a receipt. */
const WRITING = "writing";
const DONE = "done";
const REMOVED = "removed";

/** Parses a key prefix in user syntax: `["user"]`. Fails with REQUEST_INVALID. */
export function keyPrefix(text: string): Exclude<Key, string | Uint8Array> {
  try {
    const prefix: unknown = JSON.parse(text === "" ? "[]" : text);
    // Invalid key parts are rejected when it is used
    if (Array.isArray(prefix)) return prefix as Exclude<Key, string | Uint8Array>;
  } catch {
    // reported below
  }
  throw invalid(`Cannot use the rows ${text}: write the beginning of their keys, as in keyspace:["user"]`);
}

/** Before the job begins. Fails with REQUEST_INVALID. */
export function checkPointer(pointer: string, prefix: string): void {
  const [row, first] = [keyPrefix(pointer), keyPrefix(prefix)];
  encodeKey("use the pointer", row, defaultLimits.keyBytesMax);
  if (row.length === 0 || JSON.stringify(row.slice(0, first.length)) === JSON.stringify(first))
    throw invalid(`Cannot use the pointer ${pointer}: name a row outside of ${prefix}`);
}

/** Converts all files in the folder to rows. Safe to retry. If it fails, the caller retries or calls `withdrawRows`. */
export async function storeRows(
  storage: JobStorage,
  folder: string,
  target: RowTarget,
  transact: Transact,
): Promise<void> {
  const { prefix, pointer } = target;
  const files = await storage.list(folder); // even an empty output has one
  if (files.length === 0)
    throw new AlthingError("JOB_FAILED", `Cannot write keyspace:${prefix}: ${folder} was removed`);
  let isAtomic = true;
  for await (const { isLast } of batchesIn(storage, files, prefix, ATOMIC)) {
    if (!isLast && pointer === undefined) throw tooMany(prefix);
    isAtomic &&= isLast; // row-output/validate-first: keep checking to the end
  }
  for await (const batch of batchesIn(storage, files, prefix, isAtomic ? ATOMIC : PART)) {
    if (await transact((tx) => putBatch(tx, target, batch))) return;
  }
}

/** row-output/receipt. Resolves with whether all rows are now written. */
async function putBatch(tx: DatabaseTransaction<string>, target: RowTarget, batch: Batch): Promise<boolean> {
  const { prefix, pointer } = target;
  const receipt = await tx.get(receiptOf(target));
  if (receipt === DONE) return true;
  if (receipt !== WRITING && (await keysBelow(tx, prefix, 1)).length > 0)
    throw new AlthingError(
      "ALREADY_EXISTS",
      `Cannot write keyspace:${prefix}: it has rows by now, and a job replaces nothing`,
    );
  const plain = tx.withValues(jsonValues, "application");
  if (receipt === WRITING) await checkNew(plain, prefix, batch);
  for (const [key, value] of batch.rows) plain.put(key, value);
  // It was JSON
  if (batch.isLast && pointer !== undefined) plain.put(keyPrefix(pointer), keyPrefix(prefix) as JsonCompatible);
  if (batch.isLast || receipt !== WRITING) tx.put(receiptOf(target), batch.isLast ? DONE : WRITING);
  return batch.isLast;
}

/** row-output/unique-keys. A retry, or the next master, finds all rows of the batch with the same values. */
async function checkNew(tx: DatabaseTransaction<JsonCompatible>, prefix: string, { rows }: Batch): Promise<void> {
  const found = await tx.getMany(rows.map(([key]) => key));
  const first = found.findIndex((value) => value !== undefined);
  if (first === -1 || rows.every(([, value], i) => JSON.stringify(value) === JSON.stringify(found[i]))) return;
  throw duplicateKey(prefix, JSON.stringify(rows[first]?.[0]));
}

/** row-output/cleanup, after `storeRows` failed. Resolves with the reason, or undefined if all rows exist after all. */
export async function withdrawRows(error: unknown, target: RowTarget, transact: Transact): Promise<string | undefined> {
  const { prefix } = target;
  const reason = messageOf(error);
  const none = `${reason}. None of its rows is there`;
  const removeSome = async (tx: DatabaseTransaction<string>): Promise<string> => {
    const receipt = await tx.get(receiptOf(target));
    if (receipt === DONE) return DONE;
    const keys = receipt === WRITING ? await keysBelow(tx, prefix, PART.rows + 1) : [];
    for (const key of keys.slice(0, PART.rows)) tx.delete(key);
    if (keys.length > PART.rows) return WRITING;
    tx.put(receiptOf(target), REMOVED); // with the last row, because from then on the prefix may be another job's
    return REMOVED;
  };
  try {
    let receipt = WRITING;
    while (receipt === WRITING) receipt = await transact(removeSome);
    return receipt === DONE ? undefined : none;
  } catch (second) {
    // row-output/receipt: the job had written nothing, and the rows are not its own.
    if (hasCode(error, "ALREADY_EXISTS")) return none;
    const command = `althing db delete --prefix ${shellWord(prefix)}`;
    const left = `Rows may be left (${messageOf(second)}); if no one else has written there, ${command} removes them`;
    return unknownOutcome(`keyspace:${prefix}`, `${reason}. ${left}`);
  }
}

/** The first key part of the receipts of local jobs. The rest is a key in the output, whose permissions apply. */
export const RECEIPT_SPACE = "althing receipt";

/** The receipt row of row-output/receipt. It is deleted when the job ends. */
export const receiptOf = ({ job, prefix, isLocal }: RowTarget): Key =>
  isLocal === true ? [RECEIPT_SPACE, ...keyPrefix(prefix), job] : jobKey("receipt", job);

async function keysBelow(tx: DatabaseTransaction<string>, prefix: string, limit: number): Promise<readonly Key[]> {
  const keys: Key[] = [];
  for await (const [key] of tx.withValues(byteValues, "application").scan({ prefix: keyPrefix(prefix), limit }))
    keys.push(key);
  return keys;
}

const tooMany = (prefix: string): AlthingError =>
  new AlthingError(
    "REQUEST_TOO_LARGE",
    `Cannot write keyspace:${prefix} atomically: there are more than ${ATOMIC.rows} rows or ${ATOMIC.bytes / 2 ** 20} MiB. ` +
      `With --pointer '["current"]' they are written in parts, and that row names them when all are there`,
  );

const duplicateKey = (prefix: string, key: string): AlthingError =>
  invalid(
    `Cannot write keyspace:${prefix}: two records have the key ${key}, and a row has one value; emit each key once`,
  );

/** Yields at least one batch. */
async function* batchesIn(
  storage: JobStorage,
  files: readonly StoredFile[],
  prefix: string,
  limit: BatchSize,
): AsyncGenerator<Batch, void, undefined> {
  const first = keyPrefix(prefix);
  let rows: (readonly [Key, JsonCompatible])[] = [];
  let bytes = 0;
  const keys = new Set<string>();
  for (const file of files) {
    for await (const line of linesOf(storage.read(file, 0))) {
      const { key, value, size } = rowOf(first, line);
      const name = JSON.stringify(key);
      if (keys.has(name)) throw duplicateKey(prefix, name);
      if (rows.length >= limit.rows || (rows.length > 0 && bytes + size > limit.bytes)) {
        yield { rows, isLast: false };
        rows = [];
        bytes = 0;
        keys.clear();
      }
      keys.add(name);
      rows.push([key, value]);
      bytes += size;
    }
  }
  yield { rows, isLast: true };
}

function rowOf(
  prefix: Exclude<Key, string | Uint8Array>,
  line: Uint8Array,
): { readonly key: Key; readonly value: JsonCompatible; readonly size: number } {
  const text = fromValidUtf8(line);
  if (text === undefined)
    throw invalid(`Cannot create a row from ${fromUtf8(line).slice(0, 100)}: it is not valid UTF-8`);
  let record: unknown;
  let rounded: string | undefined;
  try {
    record = parseJson(text, (digits) => {
      if (String(Number(digits)) !== digits) rounded = digits;
      return Number(digits);
    });
  } catch (cause) {
    const reason = 'it is not JSON; print lines like {"key":"a","value":1}';
    throw new AlthingError("REQUEST_INVALID", `Cannot create a row from ${text.slice(0, 100)}: ${reason}`, { cause });
  }
  if (rounded !== undefined)
    throw invalid(`Cannot create a row from ${text.slice(0, 100)}: ${rounded} would be rounded; emit it as a string`);
  if (typeof record !== "object" || record === null || !("key" in record)) {
    throw invalid(`Cannot create a row from ${text.slice(0, 100)}: the record has no key`);
  }
  const key = [...prefix, ...[record.key].flat()] as Exclude<Key, string | Uint8Array>; // the next line checks it
  const keyBytes = encodeKey("store a row", key, defaultLimits.keyBytesMax);
  if (line.length > defaultLimits.valueBytesMax) {
    throw new AlthingError(
      "REQUEST_TOO_LARGE",
      `Cannot create a row from ${text.slice(0, 100)}: it has ${line.length} bytes`,
    );
  }
  const value = "value" in record ? (record.value as JsonCompatible) : null;
  return { key, value, size: keyBytes.length + line.length };
}

async function* linesOf(pages: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array, void, undefined> {
  let rest = new Uint8Array(0);
  for await (const page of pages) {
    let from = 0;
    for (let end = page.indexOf(10); end !== -1; end = page.indexOf(10, from)) {
      yield joined(rest, page.subarray(from, end));
      rest = new Uint8Array(0);
      from = end + 1;
    }
    rest = joined(rest, page.subarray(from)).slice();
    // Tasks write these files, and the shared worker of a node reads them.
    if (rest.length > defaultLimits.valueBytesMax) {
      const reason = `a line has more than ${defaultLimits.valueBytesMax} bytes`;
      throw new AlthingError("REQUEST_TOO_LARGE", `Cannot create a row: ${reason}`);
    }
  }
}

const joined = (a: Uint8Array, b: Uint8Array): Uint8Array => (a.length === 0 ? b : concatBytes([a, b]));

const invalid = (message: string): AlthingError => new AlthingError("REQUEST_INVALID", message);
