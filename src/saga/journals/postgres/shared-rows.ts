/**
 * Shared rows in PostgreSQL. At commit, a transaction's reads are validated: they must be unchanged.
 * Source  Kung & Robinson 1981 (On Optimistic Methods for Concurrency Control), section 3: validation.
 *
 * A commit whose response is lost may be executed twice. The second time, its own writes fail the validation, so the
 * work is retried and finds that it is already done.
 */
import { assert } from "../../../base/assert.ts";
import { AlthingError } from "../../../base/errors.ts";
import type { PostgresLink, SqlRow } from "../../../ports/postgres.ts";
import type { SharedRows } from "../../shared-rows.ts";
import * as sql from "./statements.ts";

/** The rows from `from` to `to` (exclusive) as one string: alternating keys and values, one per line. */
interface Read {
  readonly from: string;
  readonly to: string;
  readonly top: number;
  readonly found: string;
}

const ATTEMPTS_MAX = 100;

/** Validates the reads and applies the writes, both as JSON. The column `is_committed` says if the reads were valid. */
export type Commit<T> = (result: T, reads: string, writes: string) => Promise<readonly SqlRow[]>;

/** `commit`: applies other changes atomically with the rows. */
export async function share<T>(
  link: PostgresLink,
  work: (rows: SharedRows) => Promise<T>,
  commit?: Commit<T>,
): Promise<T> {
  const only: Commit<T> = (_, reads, writes) => link.query(sql.share, [reads, writes]);
  for (let attempt = 1; attempt <= ATTEMPTS_MAX; attempt++) {
    const reads: Read[] = [];
    const writes = new Map<string, string | null>();
    const result = await work(rowsOf(link, reads, writes));
    if (commit === undefined && reads.length < 2 && writes.size === 0) return result;
    const changed = [...writes].map(([key, value]) => ({ key, value }));
    const [row] = await (commit ?? only)(result, JSON.stringify(reads), JSON.stringify(changed));
    if (row?.["is_committed"] === true) return result;
  }
  throw new AlthingError(
    "TXN_RETRY",
    "Cannot change the rows of locks and queues: too many conflicts with other transactions",
  );
}

function rowsOf(link: PostgresLink, reads: Read[], writes: Map<string, string | null>): SharedRows {
  const read = async (from: string, to: string, top: number): Promise<readonly (readonly [string, string])[]> => {
    const [row] = await link.query(sql.sharedRows, [from, to, top]);
    const found = String(row?.["found"]);
    reads.push({ from, to, top, found });
    const lines = found === "" ? [] : found.split("\n");
    return lines.flatMap((key, index) => (index % 2 === 0 ? [[key, lines[index + 1] ?? ""] as const] : []));
  };
  return {
    get: async (key) =>
      writes.has(key) ? (writes.get(key) ?? undefined) : (await read(key, `${key}\u0001`, 1))[0]?.[1],
    put: (key, value) => void writes.set(key, value),
    delete: (key) => void writes.set(key, null),
    scan: async (prefix, limit, after) => {
      assert(prefix.endsWith("/"), "a prefix is a whole part of a key", { prefix });
      const from = after === undefined ? prefix : `${prefix}${after}\u0001`;
      return await read(from, `${prefix.slice(0, -1)}0`, limit); // 0 comes after / in ASCII
    },
  };
}
