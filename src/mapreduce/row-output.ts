/**
 * Rows of the transactional keyspace as the output of a job. The last stage writes lines of JSON into files, as for `jsonlOutput()`, and when all of them are
 * there, they become rows.
 *
 * Y1. No row is written before every record was seen to fit into one.
 * Y2. Writing them again changes nothing, so a master can go on where another one has died.
 * Y3. They are written in many transactions, so a job that fails meanwhile may leave some. Then its reason says so.
 */
import { fromUtf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { defaultLimits } from "../config/limits.ts";
import { encodeKey, type Key } from "../database/database-key.ts";
import type { JsonCompatible } from "../database/value-codec.ts";
import type { JobStorage } from "./job-storage.ts";

export type OutputRow = readonly [key: Key, value: JsonCompatible];

/** Rows and bytes of one transaction. */
const BATCH_ROWS = 500;
const BATCH_BYTES = 1024 * 1024;

/** The beginning of keys, as people write it: `["user"]`. Fails with REQUEST_INVALID. */
export function keyPrefix(text: string): Exclude<Key, string | Uint8Array> {
  try {
    const prefix: unknown = JSON.parse(text === "" ? "[]" : text);
    if (Array.isArray(prefix)) return prefix as Exclude<Key, string | Uint8Array>; // whoever uses it refuses what cannot be in a key
  } catch {
    // said below
  }
  throw new AlthingError(
    "REQUEST_INVALID",
    `Cannot use the rows ${text}: write the beginning of their keys, as in keyspace:["user"]`,
  );
}

/** Makes rows below `prefix` out of all files in the folder. Fails with REQUEST_INVALID or REQUEST_TOO_LARGE, and then has written none; or as `put` does. */
export async function storeRows(
  storage: JobStorage,
  folder: string,
  prefix: string,
  put: (rows: readonly OutputRow[]) => Promise<void>,
): Promise<void> {
  for await (const _ of batchesIn(storage, folder, prefix)); // Y1
  for await (const rows of batchesIn(storage, folder, prefix)) await put(rows);
}

/** Y3. Why `storeRows` has failed, and what is left. It looks, because a master before may have written rows, and so may a call whose answer was lost. */
export async function reasonWithRows(
  error: unknown,
  keyspace: Pick<JobStorage, "exists">,
  prefix: string,
): Promise<string> {
  const why = error instanceof Error ? error.message : String(error);
  const isLeft = await keyspace.exists(prefix).catch(() => undefined);
  if (isLeft === false) return `${why}. No row was written`;
  const left = `A part of the output ${isLeft === true ? "is" : "may be"} in keyspace:${prefix}`;
  return `${why}. ${left}: do not use it, and remove it with althing db delete --prefix '${prefix}' before you run the job again`;
}

async function* batchesIn(
  storage: JobStorage,
  folder: string,
  prefix: string,
): AsyncGenerator<readonly OutputRow[], void, undefined> {
  const first = keyPrefix(prefix);
  let rows: OutputRow[] = [];
  let bytes = 0;
  for (const file of await storage.list(folder)) {
    for await (const line of linesOf(storage.read(file, 0))) {
      if (rows.length >= BATCH_ROWS || (rows.length > 0 && bytes + line.length > BATCH_BYTES)) {
        yield rows;
        rows = [];
        bytes = 0;
      }
      rows.push(rowOf(first, line));
      bytes += line.length;
    }
  }
  yield rows;
}

function rowOf(prefix: Exclude<Key, string | Uint8Array>, line: Uint8Array): OutputRow {
  const text = fromUtf8(line);
  const record: unknown = JSON.parse(text);
  if (typeof record !== "object" || record === null || !("key" in record)) {
    throw new AlthingError("REQUEST_INVALID", `Cannot make a row of ${text.slice(0, 100)}: the record has no key`);
  }
  const key = [...prefix, ...[record.key].flat()] as Exclude<Key, string | Uint8Array>; // the next line checks it
  encodeKey("store a row", key, defaultLimits.keyBytesMax);
  if (line.length > defaultLimits.valueBytesMax) {
    throw new AlthingError(
      "REQUEST_TOO_LARGE",
      `Cannot make a row of ${text.slice(0, 100)}: it has ${line.length} bytes`,
    );
  }
  return [key, "value" in record ? (record.value as JsonCompatible) : null];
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
  }
}

function joined(a: Uint8Array<ArrayBuffer>, b: Uint8Array): Uint8Array {
  if (a.length === 0) return b;
  const both = new Uint8Array(a.length + b.length);
  both.set(a);
  both.set(b, a.length);
  return both;
}
