/**
 * Change logs: durable queues that transactions append to, and that one subscriber each reads in commit order. Tables
 * and buckets record their changes in them. Only nodes use this class.
 * Leaves  ordering and trimming to `log-sequencer.ts`, the content of entries to their writers.
 * Source  design/transactions.md#change-logs.
 *
 * changes/atomic-append. An entry is read if and only if the transaction that appended it has committed. Writers
 *     read nothing and share no row, so they never conflict here.
 * changes/commit-order. Pages return entries by commit timestamp, and those of one transaction in the order of their
 *     appends. No entry appears later at or before the end of a page.
 * changes/complete-or-invalid. An entry is kept until it is acknowledged. A log that exceeds its size limit becomes
 *     invalid: its entries are discarded, and every read fails. Writers are never affected.
 */
import { assert } from "../../base/assert.ts";
import { concatBytes } from "../../base/bytes.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { timestamp } from "../../base/timestamp.ts";
import { isEmptyRange, type KeyRange } from "../../keyspace/key-range.ts";
import { decodeTuple, encodeTuple, type Tuple } from "../../keyspace/tuple.ts";
import { sleep } from "../../ports/clock.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import { DatabaseTransaction } from "../database-transaction.ts";
import type { TransactionCalls } from "../transaction-calls.ts";
import { type RunPorts, TransactionRunner } from "../transaction-runner.ts";
import { byteValues } from "../value-codec.ts";
import {
  areaRange,
  comparePositions,
  cursorKey,
  decodePosition,
  decodeState,
  EntryIds,
  encodeJson,
  endOfCommit,
  entryRows,
  isLastPart,
  LOG_START,
  type LogOwner,
  type LogPosition,
  orderedRange,
  parseEntryKey,
  stateKey,
} from "./log-rows.ts";
import {
  afterPage,
  defaultPageLimits,
  deleteRows,
  headOf,
  type LogHead,
  LogSequencer,
  noSuchLog,
  type PageLimits,
} from "./log-sequencer.ts";

export interface LogEntry {
  readonly position: LogPosition;
  readonly bytes: Uint8Array;
}

export interface LogPage {
  /** The position before the page: the acknowledged one, or `after` if that is later. */
  readonly from: LogPosition;
  readonly entries: readonly LogEntry[];
  /** The position to acknowledge, or to read the next page after. Without `hasMore`, no transaction continues there. */
  readonly end: LogPosition;
  /** False: the page includes every transaction that had committed when `read` was called. */
  readonly hasMore: boolean;
}

export interface LogStatus {
  readonly log: string;
  readonly owner: LogOwner;
  /** As of the last read or maintenance. Includes acknowledged entries that are not deleted yet. */
  readonly bytes: number;
  readonly bytesMax: number;
  readonly isInvalid: boolean;
  readonly acknowledged: LogPosition;
}

const LOG_BYTES_DEFAULT: number = 1024 * 1024 * 1024;
/** The delay before the next read if the cluster cannot watch a log. */
const RETRY_MS = 200;
/** After a log has failed, this many are maintained concurrently: those of an unavailable tablet share a timeout. */
const LOGS_AFTER_FAILURE = 64;

type AnyTransaction = Pick<DatabaseTransaction<unknown>, "withValues">;

const rowsOf = (tx: AnyTransaction): DatabaseTransaction<Uint8Array> => tx.withValues(byteValues, "reserved");

export class ChangeLogs {
  readonly #service: TransactionService;
  readonly #ports: RunPorts;
  readonly #sequencer: LogSequencer;
  readonly #limits: PageLimits;
  readonly #ids: EntryIds;

  /** `service` is the gateway of this process. Instances have no state that others need. */
  constructor(service: TransactionService, ports: RunPorts, limits: PageLimits = defaultPageLimits) {
    this.#service = service;
    this.#ports = ports;
    this.#limits = limits;
    this.#sequencer = new LogSequencer(new TransactionRunner(service, ports), limits);
    this.#ids = new EntryIds(ports);
  }

  /** Creates a log when `tx` commits, and returns its id. Entries may be appended from then on. */
  create(tx: AnyTransaction, owner: LogOwner, bytesMax?: number): string {
    const { log, rows } = this.creationRows(owner, bytesMax);
    for (const [key, value] of rows) rowsOf(tx).put(key, value);
    return log;
  }

  /** As `create`, for a transaction of another kind. */
  creationRows(
    owner: LogOwner,
    bytesMax: number = LOG_BYTES_DEFAULT,
  ): { readonly log: string; readonly rows: readonly (readonly [Tuple, Uint8Array])[] } {
    const log = this.#ids.next();
    const state = encodeJson({ owner, bytesMax, bytes: 0, trimmed: LOG_START, isInvalid: false });
    return {
      log,
      rows: [
        [stateKey(log), state],
        [cursorKey(log), encodeJson(LOG_START)],
      ],
    };
  }

  /** Drops the log when `tx` commits. `maintain` deletes its entries, including those that are appended later. */
  drop(tx: AnyTransaction, log: string): void {
    for (const key of [stateKey(log), cursorKey(log)]) rowsOf(tx).delete(key);
  }

  /** For a branch, which has the logs of its parent without their entries: makes the log valid and empty. */
  async restart(tx: AnyTransaction, log: string): Promise<void> {
    const stored = await rowsOf(tx).get(stateKey(log));
    if (stored !== undefined)
      rowsOf(tx).put(stateKey(log), encodeJson({ ...decodeState(stored), bytes: 0, isInvalid: false }));
  }

  /** changes/atomic-append. A reader holds a whole entry in memory, so the caller bounds its size. */
  append(tx: AnyTransaction, log: string, entry: Uint8Array): void {
    for (const [key, value] of entryRows(log, this.newId(), entry)) rowsOf(tx).put(key, value);
  }

  /** For a writer that calls `entryRows` itself. It may add suffixes, which then order its entries. */
  newId(): string {
    return this.#ids.next();
  }

  /**
   * Returns the next entries, without waiting for new ones: at most `entriesMax`, and about a megabyte. Fails with
   * NOT_FOUND if the log was dropped, with QUOTA_EXCEEDED if it is invalid, and as transactions do.
   */
  async read(
    log: string,
    options: { readonly after?: LogPosition | undefined; readonly entriesMax?: number } = {},
  ): Promise<LogPage> {
    const { after = LOG_START, entriesMax = this.#limits.rows } = options;
    const resolved = endOfCommit(await this.#sequencer.sequence(log));
    return await this.#sequencer.transaction(async (calls) => {
      const head = await headOf(calls, log);
      if (head.state.isInvalid) throw invalidLog(head); // changes/complete-or-invalid
      const from = comparePositions(after, head.cursor) > 0 ? after : head.cursor;
      if (comparePositions(from, resolved) >= 0) return { from, entries: [], end: from, hasMore: false };
      const { entries, hasMore } = await this.#entries(calls, orderedRange(log, from, resolved), entriesMax);
      return { from, entries, end: hasMore ? (entries.at(-1)?.position ?? from) : resolved, hasMore };
    });
  }

  /** Reads one page, and further ones only to complete a first entry with many parts. */
  async #entries(
    calls: TransactionCalls,
    range: KeyRange,
    entriesMax: number,
  ): Promise<Pick<LogPage, "entries" | "hasMore">> {
    const entries: LogEntry[] = [];
    const parts: Uint8Array[] = [];
    const limits = { ...this.#limits, rows: Math.min(entriesMax, this.#limits.rows) };
    for (let rest = range; ;) {
      const page = await this.#sequencer.scan(calls, rest, limits);
      for (const [key, value] of page.rows) {
        parts.push(value.subarray(1));
        if (!isLastPart(value)) continue;
        const { at, id } = parseEntryKey(key);
        const last = entries.at(-1)?.position ?? { at, id };
        assert(comparePositions(last, { at, id }) <= 0, "changes/commit-order: positions ascend", { at });
        entries.push({ position: { at, id }, bytes: concatBytes(parts.splice(0)) });
      }
      if (!page.hasMore || entries.length > 0) return { entries, hasMore: page.hasMore };
      rest = { from: afterPage(page), to: range.to };
    }
  }

  /**
   * After a page without entries: resolves when the log may have changed since, after a few seconds, or when `signal`
   * aborts. Never fails.
   */
  async wait(log: string, { end }: LogPage, signal?: AbortSignal): Promise<void> {
    const after = timestamp(end.at);
    const { from, to = from } = areaRange("inbox", log);
    // Another node may empty the inbox before the watch arrives. It then writes the state.
    const keys = [
      { key: from, to, after },
      { key: encodeTuple(stateKey(log)), after },
    ];
    const watching = this.#service.watch?.({ watcher: this.#ports.random.below(2 ** 47), keys }, signal);
    const changed = await watching?.catch((error: unknown) => {
      if (!(error instanceof AlthingError)) throw error;
    });
    if (changed === undefined) await sleep(this.#ports.clock, RETRY_MS, signal);
  }

  /**
   * Acknowledges the entries up to `end` when `tx` commits. `end` is the end of a page, or the position of an entry.
   * Returns false, and writes nothing, if the acknowledged position is not `from`: another reader has processed these
   * entries, and the caller must not. Without `from`, only if it is at or beyond `end`. Fails with NOT_FOUND.
   */
  async acknowledge(
    tx: AnyTransaction,
    log: string,
    { from, end }: { readonly from?: LogPosition; readonly end: LogPosition },
  ): Promise<boolean> {
    const stored = await rowsOf(tx).get(cursorKey(log), { lock: "update" });
    if (stored === undefined) throw noSuchLog(log);
    const cursor = decodePosition(stored);
    if (from === undefined ? comparePositions(cursor, end) >= 0 : comparePositions(cursor, from) !== 0) return false;
    rowsOf(tx).put(cursorKey(log), encodeJson(end));
    return true;
  }

  /** Acknowledges in a transaction of its own. The position never moves back. */
  async advance(log: string, end: LogPosition): Promise<void> {
    await this.#sequencer.transaction((calls) =>
      this.acknowledge(new DatabaseTransaction(calls, byteValues), log, { end }),
    );
  }

  /** Returns undefined if the log does not exist. */
  async status(log: string): Promise<LogStatus | undefined> {
    const head = await this.#sequencer.transaction((calls) => headOf(calls, log)).catch(ignoreDropped);
    return head && statusOf(log, head);
  }

  /** The logs whose owner is of this kind. */
  statuses(kind: string): Promise<readonly LogStatus[]> {
    return this.#sequencer.transaction(async (calls) => {
      const statuses: LogStatus[] = [];
      for (const [log, state] of await this.#states(calls))
        if (decodeState(state).owner.kind === kind) statuses.push(statusOf(log, await headOf(calls, log)));
      return statuses;
    });
  }

  /**
   * Orders and trims all logs, invalidates those over their limit, and deletes the entries of dropped logs. One node
   * calls it every few seconds. `onError` receives the failure of a single log, or of that deletion. Fails if the logs
   * cannot be listed.
   */
  async maintain(onError: (error: unknown, log?: string) => void): Promise<readonly LogStatus[]> {
    const logs = await this.#listAndSweep(onError);
    const statuses: LogStatus[] = [];
    let batchSize = 1;
    const maintainLog = async (log: string): Promise<void> => {
      try {
        await this.#sequencer.sequence(log);
        statuses.push(statusOf(log, await this.#sequencer.trim(log)));
      } catch (error) {
        if (hasCode(error, "NOT_FOUND")) return;
        batchSize = LOGS_AFTER_FAILURE;
        onError(error, log);
      }
    };
    while (logs.length > 0) await Promise.all(logs.splice(0, batchSize).map(maintainLog));
    return statuses;
  }

  /** The sweep reads the keys between all logs, so one unavailable tablet fails it. That must not stop the trimming. */
  async #listAndSweep(onError: (error: unknown) => void): Promise<string[]> {
    let logs: string[] | undefined;
    try {
      for (let hasDeleted = true; hasDeleted;) {
        hasDeleted = await this.#sequencer.transaction(async (calls) => {
          logs = [...(await this.#states(calls)).keys()];
          return await this.#sweep(calls, logs);
        });
      }
    } catch (error) {
      if (logs === undefined || !(error instanceof AlthingError)) throw error;
      onError(error);
    }
    return logs ?? [];
  }

  /** The encoded states, by log. */
  async #states(calls: TransactionCalls): Promise<ReadonlyMap<string, Uint8Array>> {
    const states = new Map<string, Uint8Array>();
    for (let rest: KeyRange | undefined = areaRange("log"); rest !== undefined;) {
      const page = await this.#sequencer.scan(calls, rest);
      for (const [key, state] of page.rows) {
        const log = decodeTuple(key)[2];
        if (typeof log === "string") states.set(log, state);
      }
      rest = page.hasMore ? { from: afterPage(page), to: rest.to } : undefined;
    }
    return states;
  }

  /** Deletes a page of the entries that belong to none of `logs`, which `calls` has listed. False: there are none. */
  async #sweep(calls: TransactionCalls, logs: readonly string[]): Promise<boolean> {
    for (const area of ["inbox", "ordered"] as const) {
      const [all, used] = [areaRange(area), logs.map((log) => areaRange(area, log))];
      for (const [i, from] of [all.from, ...used.map(({ to }) => to ?? all.from)].entries()) {
        const gap = { from, to: used[i]?.from ?? all.to };
        const rows = isEmptyRange(gap) ? [] : (await this.#sequencer.scan(calls, gap)).rows;
        deleteRows(calls, rows);
        if (rows.length > 0) return true;
      }
    }
    return false;
  }
}

function statusOf(log: string, { state: { owner, bytes, bytesMax, isInvalid }, cursor }: LogHead): LogStatus {
  return { log, owner, bytes, bytesMax, isInvalid, acknowledged: cursor };
}

function ignoreDropped(error: unknown): undefined {
  if (!hasCode(error, "NOT_FOUND")) throw error;
  return undefined;
}

function invalidLog({ state: { owner, bytesMax } }: LogHead): AlthingError {
  const cause = `more than ${bytesMax} bytes of changes were not acknowledged, so they have been discarded`;
  const message = `Cannot read the changes for ${owner.kind} ${owner.name}: ${cause}; drop it and subscribe again`;
  return new AlthingError("QUOTA_EXCEEDED", message, { details: { reason: "log-invalid" } });
}
