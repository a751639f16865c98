/**
 * Maintains the rows of one change log: moves entries from the inbox into commit order, deletes acknowledged entries,
 * and invalidates a log that exceeds its limit. Any number of nodes may do so concurrently.
 * Source  resolved timestamps: Taft et al. 2020 (CockroachDB), section 5.2; design/transactions.md#change-logs.
 *
 * changes/resolved. When `sequence` returns a timestamp, every entry that has committed or will commit at or below
 *     it has left the inbox. A scan waits for undecided writes below its snapshot, and later commits are above it.
 * changes/one-sequencer. Every transaction that moves or deletes entries writes the log's state, so of two
 *     concurrent ones only the first commits.
 *
 * Example for changes/resolved: T1 appends with id 1 and stays open. T2 appends with id 2 and commits at 20. A scan
 * at 25 finds only 2, and resolves 25. T1 commits at 30, so its entry is ordered after 2 although its id is smaller.
 */
import { assert } from "../../base/assert.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { type KeyRange, successor } from "../../keyspace/key-range.ts";
import { encodeTuple } from "../../keyspace/tuple.ts";
import type { Row } from "../../txn/transaction-service.ts";
import { retryIdempotent } from "../retry-idempotent.ts";
import { pageIn, type ScanResult, type TransactionCalls, valuesIn } from "../transaction-calls.ts";
import type { TransactionRunner } from "../transaction-runner.ts";
import {
  areaRange,
  comparePositions,
  cursorKey,
  decodePosition,
  decodeState,
  encodeJson,
  type LogPosition,
  type LogState,
  orderedKey,
  orderedRange,
  parseEntryKey,
  stateKey,
} from "./log-rows.ts";

/** The size of one scan, and so of one transaction and of one page of a reader. */
export interface PageLimits {
  readonly rows: number;
  readonly bytes: number;
}

export const defaultPageLimits: PageLimits = { rows: 1_000, bytes: 1024 * 1024 };

export type Page = ScanResult & { readonly hasMore: boolean };

export interface LogHead {
  readonly state: LogState;
  readonly cursor: LogPosition;
}

export class LogSequencer {
  readonly #runner: TransactionRunner;
  readonly #limits: PageLimits;

  constructor(runner: TransactionRunner, limits: PageLimits) {
    this.#runner = runner;
    this.#limits = limits;
  }

  /** Runs `work` on one snapshot. It may run again, also after it has committed. */
  transaction<R>(work: (calls: TransactionCalls) => Promise<R>): Promise<R> {
    return retryIdempotent(() => this.#runner.run(work, { isolation: "repeatable-read" }));
  }

  async scan(calls: TransactionCalls, range: KeyRange, limits: PageLimits = this.#limits): Promise<Page> {
    const { rows: limit, bytes: bytesMax } = limits;
    const step = { type: "scan", range, reverse: false, limit, bytesMax, withTimestamps: true } as const;
    const page = await calls.call("read a change log", () => step, pageIn);
    return { ...page, hasMore: page.rows.length === limit || page.isTruncated === true };
  }

  /** changes/resolved. Fails with NOT_FOUND, and as transactions do. */
  async sequence(log: string): Promise<Timestamp> {
    const inbox = areaRange("inbox", log);
    const first = await this.transaction(async (calls) => {
      const page = await this.scan(calls, inbox);
      // Writers must not extend the pass forever.
      const step = { type: "scan", range: inbox, reverse: true, limit: 1 } as const;
      const last = page.hasMore ? (await calls.call("read a change log", () => step, pageIn)).rows[0] : undefined;
      await this.#move(calls, log, page);
      return { page, end: last && successor(last[0]) };
    });
    for (let { page } = first; page.hasMore;) {
      const rest = { from: afterPage(page), to: first.end };
      page = await this.transaction(async (calls) => await this.#move(calls, log, await this.scan(calls, rest)));
    }
    return first.page.at;
  }

  async #move(calls: TransactionCalls, log: string, page: Page): Promise<Page> {
    if (page.rows.length === 0) return page;
    const { state } = await headOf(calls, log);
    let { bytes } = state;
    for (const [i, [key, value]] of page.rows.entries()) {
      const at = page.timestamps?.[i];
      assert(at !== undefined && at <= page.at, "changes/resolved: an entry has committed at the snapshot", { at });
      const { id, part } = parseEntryKey(key);
      calls.write("order a change log", key, undefined);
      if (state.isInvalid || comparePositions({ at, id }, state.trimmed) <= 0) continue;
      const ordered = orderedKey(log, { at, id }, part);
      calls.write("order a change log", ordered, value);
      bytes += ordered.length + value.length;
    }
    putState(calls, log, { ...state, bytes });
    return page;
  }

  /** Deletes the acknowledged entries, and all entries of an invalid log. Invalidates the log if it is too large. */
  async trim(log: string): Promise<LogHead> {
    for (;;) {
      const head = await this.transaction((calls) => this.#trimPage(calls, log));
      if (head !== undefined) return head;
    }
  }

  /** Returns undefined if it has changed something. */
  async #trimPage(calls: TransactionCalls, log: string): Promise<LogHead | undefined> {
    const head = await headOf(calls, log);
    const { state, cursor } = head;
    if (state.bytes === 0) return head;
    const range = orderedRange(log, state.trimmed, cursor);
    const page = await this.scan(calls, state.isInvalid ? { ...range, to: areaRange("ordered", log).to } : range);
    const last = page.rows.at(-1);
    if (last === undefined) {
      if (state.isInvalid || state.bytes <= state.bytesMax) return head;
      putState(calls, log, { ...state, isInvalid: true });
      return undefined;
    }
    deleteRows(calls, page.rows);
    const bytes = page.rows.reduce((sum, [key, value]) => sum - key.length - value.length, state.bytes);
    // The next scan skips the deletions of earlier transactions. It must not skip a further part of the last entry.
    const trimmed = { at: parseEntryKey(last[0]).at, id: "" };
    putState(calls, log, { ...state, bytes, trimmed });
    return undefined;
  }
}

/** Fails with NOT_FOUND. */
export async function headOf(calls: TransactionCalls, log: string): Promise<LogHead> {
  const keys = [stateKey(log), cursorKey(log)].map(encodeTuple);
  const [state, cursor] = await calls.call("read a change log", () => ({ type: "read", keys }), valuesIn);
  if (state === undefined || cursor === undefined) throw noSuchLog(log);
  return { state: decodeState(state), cursor: decodePosition(cursor) };
}

export const noSuchLog = (log: string): AlthingError =>
  new AlthingError("NOT_FOUND", `Cannot read the change log ${log}: its subscription has been dropped`);

/** changes/one-sequencer */
export function putState(calls: TransactionCalls, log: string, state: LogState): void {
  const key = encodeTuple(stateKey(log));
  calls.noteRead(key, true); // txn-runner/retry-locks-first: a busy reader must not starve the trimming
  calls.write("update a change log", key, encodeJson(state));
}

export function deleteRows(calls: TransactionCalls, rows: readonly Row[]): void {
  for (const [key] of rows) calls.write("trim a change log", key, undefined);
}

export function afterPage({ rows }: Page): Uint8Array {
  const last = rows.at(-1);
  assert(last !== undefined, "a page that is followed by another has a row");
  return successor(last[0]);
}
