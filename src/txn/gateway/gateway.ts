/**
 * The gateway of one process: it creates transactions, and executes the effects of their state machines
 * (`transaction.ts`): requests to tablets, timestamps from the oracle, messages to other gateways.
 * Owns    transaction ids, one timer for all transactions, and this process's part of deadlock detection.
 * Leaves  the calls of one transaction to `gateway-transaction.ts`, reaching tablets to a `TabletLink`, retrying a
 *         failed transaction to `database/transaction-runner.ts`.
 * Source  the transaction manager of Bernstein & Goodman 1981, section 2.
 *
 * gateway/ticks-until-end. A transaction that has sent anything gets ticks until its state machine has ended, even if
 *     its client has disconnected.
 * gateway/no-idle-timer. A timer runs only while there is a transaction to tick.
 * gateway/close. `close` gives each client a correct outcome: open transactions are rolled back; commits are waited
 *     for, and one that is still undecided after that is `unknown`.
 * gateway/delayed-cleanup. Cleanup requests of a commit whose client has its outcome are delayed briefly, and sent with
 *     the next request of any transaction. So they share log entries, syncs and messages with foreground work. There
 *     is no delay while a read or a lock request of this gateway is pending, because it may wait for that cleanup.
 * gateway/bounded-scans. Synchronous scans are limited per event-loop iteration, so that they do not starve heartbeats.
 * gateway/no-flush-on-full-disk. No flush is sent while any node has no space for it. A leader checks only its own
 *     disk, so a large transaction would otherwise fill a follower's disk until it cannot even log the rollback.
 */

import { EMPTY_BYTES } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Account } from "../../base/ledger.ts";
import { RenewedMap } from "../../base/renewed-map.ts";
import { TIMESTAMP_ZERO, type Timestamp, timestamp } from "../../base/timestamp.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import { DeadlockDetector, type DeadlockEffect, type DeadlockMessage, type WaitCounts } from "../deadlock.ts";
import type { LocalLink, LocalTablet } from "../local/local-tablet.ts";
import { SharedCommits } from "../local/shared-commits.ts";
import type { SendEffect } from "../retried-request.ts";
import { PreparedFinisher } from "../runs/finish-prepared.ts";
import type { FreshRead, TabletLink } from "../tablet-link.ts";
import {
  type DrawRequest,
  isLocking,
  isRead,
  type ReadRequest,
  type RequestOf,
  type TabletRequest,
  type TabletResponse,
  type Tickets,
  type TransactionId,
} from "../tablet-protocol.ts";
import { transactionId } from "../transaction-id.ts";
import type {
  IsolationLevel,
  KeyWatchCall,
  PlainRead,
  PlainTransaction,
  PlainTransactionOptions,
  ReadResponse,
  TransactionOutcome,
  TransactionService,
} from "../transaction-service.ts";
import { LEADER_DISK_FULL } from "../txn-limits.ts";
import { clearRange } from "./clear-range.ts";
import { PrefetchedReads } from "./first-reads.ts";
import { type GatewayContext, GatewayTransaction } from "./gateway-transaction.ts";
import { watchKeys } from "./key-watch-call.ts";
import { ObservedRouting } from "./observed-routing.ts";
import { pagesNow } from "./range-batch.ts";
import { readNow } from "./read-now.ts";
import { readOnce } from "./read-once.ts";
import { defaultTransactionOptions, Transaction, type TransactionOptions } from "./transaction.ts";
import { retryUnlock } from "./unlock-retry.ts";

/** The gateway's interface to the timestamp oracle. On a node: `coordination/timestamps/timestamps.ts`. */
export interface TimestampSource {
  /** Returns the first of `count` consecutive timestamps: unique, and above all that were issued before this call. */
  take(count: number): Promise<Timestamp>;
  /** Synchronous `take`. Returns undefined if a request is needed. */
  takeNow?(count: number): Timestamp | undefined;
}

export interface GatewayOptions {
  /** A number for this run of the process, unique in the cluster, below 2^40 (`transaction-id.ts`). */
  readonly process: number;
  readonly link: TabletLink & LocalLink;
  readonly timestamps: TimestampSource;
  readonly clock: Clock;
  readonly transaction?: Partial<Omit<TransactionOptions, "level">>;
  /** After this time the response is `unknown`. A lock request gets `waitMs` more, capped at `LOCK_RESEND_MS`. */
  readonly timeoutMs?: number;
  /** How long `close` waits for commits in progress. */
  readonly closeMs?: number;
  /** True if a node has no space for new rows or, without `addsData`, not even for deletions and locks. */
  readonly isDiskFull?: (addsData: boolean, key: Uint8Array) => boolean;
}

const TICK_MS = 10;
/** gateway/bounded-scans: about 10 ms of work. Callers yield on their own, and more often than this. */
const ITERATION_ROWS_MAX = 4_096;
/** The response to a page requests the next one, so this also limits the depth of the stack. */
const PAGE_ROWS_MIN = 32;
/** Maximum keys in one synchronous read: at most 1 ms of work. */
const KEYS_NOW_MAX = 256;
/** gateway/delayed-cleanup: at worst, other transactions wait this much longer for the same keys. */
const CLEANUP_MS = 2;
const TIMEOUT_MS = 2_000;
/** A lock request is resent after this time, as a message may have been lost (lock-table/retry-keeps-place). */
export const LOCK_RESEND_MS = 5_000;
/** A flush is large, and a retry only adds to the load that has delayed it. It gets this many times the timeout. */
const FLUSH_TIMEOUTS = 3;
const CLOSE_MS = 5_000;
/** Maximum pending `watch` calls. A process uses a few of them for all its keys. */
const WATCH_CALLS_MAX = 10_000;
/** A transaction may appear this much older than it is, to garbage collection and to deadlock victim selection. */
const RECENT_MS = 50;
/** Counters start at 1, because probes use 0 (commit/probe-before-retry). */
const COUNTER_MAX = 2 ** 24 - 1;
const NO_SPACE: TabletResponse = { type: "unavailable", why: LEADER_DISK_FULL };
const NO_READS: readonly ReadRequest[] = [];
const ignore = (): void => undefined;

export class Gateway implements TransactionService {
  readonly limits: TransactionOptions["limits"];
  readonly checksNewKeys = true;
  readonly prepared: PreparedFinisher;
  readonly #options: GatewayOptions;
  readonly #timeoutMs: number;
  readonly #defaults: Readonly<Record<IsolationLevel, TransactionOptions>>;
  readonly #gateway: GatewayContext;
  readonly #routing: ObservedRouting;
  readonly #detector = new DeadlockDetector();
  readonly #transactions = new RenewedMap<TransactionId, GatewayTransaction>();
  /** Transactions that wait for their first timestamp, and so have no id yet. */
  #unregistered = 0;
  #counter = 0;
  #lastOptions: { readonly requested: PlainTransactionOptions; readonly all: TransactionOptions } | undefined;
  /** The last leader that was found in this process, and a key of its tablet. */
  #lastTablet: LocalTablet | undefined;
  #lastLocalKey: Uint8Array = EMPTY_BYTES;
  /** The newest timestamp from the oracle. */
  #newest: Timestamp = TIMESTAMP_ZERO;
  /** Time of the oracle's last response. */
  #respondedMs = Number.NEGATIVE_INFINITY;
  /** gateway/bounded-scans: rows read synchronously in this event-loop iteration. */
  #rowsNow = 0;
  #timer: Timer | undefined;
  /** gateway/delayed-cleanup */
  readonly #cleanups: (() => unknown)[] = [];
  #cleanupTimer: Timer | undefined;
  /** Pending reads and lock requests. */
  readonly #mayWait = new Set<TabletRequest>();
  #closing: Promise<void> | undefined;
  #whenIdle: (() => void) | undefined;
  #isClosed = false;
  /** Functions that end the pending `watch` calls. */
  readonly #watches = new Set<() => void>();

  constructor(options: GatewayOptions) {
    const { link, clock } = options;
    this.#options = options;
    this.#timeoutMs = options.timeoutMs ?? TIMEOUT_MS;
    const all = { ...defaultTransactionOptions, ...options.transaction };
    this.limits = all.limits;
    const nextTimestamp = async (): Promise<Timestamp> => {
      const at = await options.timestamps.take(1);
      this.#received(at);
      return at;
    };
    this.prepared = new PreparedFinisher({ link, clock, nextTimestamp });
    this.#defaults = {
      "read-committed": { ...all, level: "read-committed" },
      "repeatable-read": { ...all, level: "repeatable-read" },
      serializable: { ...all, level: "serializable" },
    };
    this.#routing = new ObservedRouting(link);
    this.#gateway = {
      nowMs: () => clock.monotonicMs(),
      routing: this.#routing,
      sharedCommits: new SharedCommits({
        clock,
        carrier: (start, done) => {
          const owner = new GatewayTransaction(this.#gateway, this.#defaults.serializable);
          return { machine: owner.carry(start, done), owner, gateway: this.#gateway };
        },
      }),
      takeTimestamps: (transaction, count, request) => this.#takeTimestamps(transaction, count, request),
      recentTimestamp: () => (clock.monotonicMs() - this.#respondedMs < RECENT_MS ? this.#newest : undefined),
      register: (transaction, start, options) => this.#register(transaction, start, options),
      unblocked: (transaction, key) => void this.#detector.step({ type: "unblocked", transaction, key }),
      waitsOf: (transaction) => this.#detector.waitsOf(transaction),
      ended: (transaction) => this.#ended(transaction),
      send: (transaction, effect) => this.#send(transaction, effect),
      respondNow: ({ key, request }) => {
        if (this.#closing !== undefined) return undefined;
        if (isLocking(request)) return link.lockNow?.(key, request);
        if (request.type === "scan") return this.#scanNow(key, request);
        // gateway/no-flush-on-full-disk
        if (request.type === "flush")
          return options.isDiskFull?.(request.addsData, key) === true ? NO_SPACE : undefined;
        return request.type === "read" && request.keys.length <= KEYS_NOW_MAX
          ? link.readNow?.(key, request)
          : undefined;
      },
      hasSeen: (at) => at <= this.#newest,
      localTablet: (key) => this.#localTablet(key),
      spendRows: (rows) => {
        if (rows > 0) this.#countRows(rows);
        return this.#rowsNow <= ITERATION_ROWS_MAX;
      },
      noteTimestamp: (at) => this.noteTimestamp(at),
    };
  }

  /** For metrics: outcome counts of transactions that have sent a request. */
  readonly outcomes: Record<TransactionOutcome["type"], number> = { committed: 0, retry: 0, aborted: 0, unknown: 0 };

  /** For metrics: the bytes that transactions have flushed to tablets, including retries. */
  flushedBytes = 0;

  /** For metrics: the number of unfinished transactions that have flushed. */
  get large(): number {
    return [...this.#transactions.values()].filter(({ isLarge }) => isLarge).length;
  }

  /** For metrics. */
  get waitCounts(): WaitCounts {
    return this.#detector.counts(this.#options.clock.monotonicMs());
  }

  /** For metrics: the number of unfinished transactions. */
  get open(): number {
    return this.#transactions.size + this.#unregistered;
  }

  /** Fails with AlthingError CLOSED. */
  begin(requested: PlainTransactionOptions, account?: Account): PlainTransaction {
    if (this.#closing !== undefined) throw closed();
    if (this.#lastOptions?.requested !== requested) this.#lastOptions = { requested, all: this.#optionsOf(requested) };
    return new GatewayTransaction(this.#gateway, this.#lastOptions.all, account);
  }

  #optionsOf({ level, lockMs, commitMs, readBefore, hasOwnTimestamp }: PlainTransactionOptions): TransactionOptions {
    let options = this.#defaults[level];
    if (hasOwnTimestamp === true) options = { ...options, hasOwnTimestamp };
    if (lockMs !== undefined) options = { ...options, lockMs, excludesLockWait: lockMs > options.statementMs };
    if (commitMs !== undefined) options = { ...options, commit: { ...options.commit, commitMs } };
    if (level === "read-committed" && options.excludesLockWait === true)
      options = { ...options, commit: { ...options.commit, isBlocking: true } };
    return readBefore === undefined ? options : { ...options, readBefore };
  }

  #localTablet(key: Uint8Array | undefined): LocalTablet | undefined {
    if (this.#closing !== undefined) return undefined;
    if (key === undefined && this.#lastTablet?.isServing === true) return this.#lastTablet;
    const tablet = this.#options.link.localTablet?.(key ?? this.#lastLocalKey);
    if (tablet?.isServing !== true) return undefined;
    this.#sendCleanups(); // gateway/delayed-cleanup
    this.#lastLocalKey = key ?? this.#lastLocalKey;
    return (this.#lastTablet = tablet);
  }

  readNow(read: PlainRead): ReadResponse | undefined {
    if (this.#closing !== undefined || (read.type !== "read" && this.#rowsNow > ITERATION_ROWS_MAX)) return undefined;
    const { link, timestamps } = this.#options;
    const local = { link, timestamps, pageRowsMax: this.#defaults["read-committed"].pageRowsMax };
    const response = read.type === "scan-ranges" ? pagesNow(local, read) : readNow(local, read);
    if (response !== undefined && response.at > this.#newest) this.#newest = response.at;
    if (response === undefined || response.type === "values") return response;
    for (const page of response.type === "rows" ? [response] : response.pages)
      this.#countRows((page?.rows.length ?? 0) + 1);
    return response;
  }

  /** gateway/bounded-scans: a short page of a transaction's scan. */
  #scanNow(key: Uint8Array, request: RequestOf<"scan">): TabletResponse | undefined {
    if (request.limit > KEYS_NOW_MAX || this.#rowsNow > ITERATION_ROWS_MAX) return undefined;
    const response = this.#options.link.readNow?.(key, request);
    if (response?.type !== "rows") return undefined;
    this.#countRows(Math.max(PAGE_ROWS_MIN, response.rows.length));
    return response;
  }

  #countRows(rows: number): void {
    if (this.#rowsNow === 0) this.#options.clock.afterIteration(() => (this.#rowsNow = 0));
    this.#rowsNow += rows;
  }

  readOnce(keys: readonly Uint8Array[], at?: Timestamp): Promise<ReadResponse | undefined> {
    if (this.#closing !== undefined || keys.length > KEYS_NOW_MAX) return Promise.resolve(undefined);
    return readOnce(this.#options, keys, at, this.#received);
  }

  /** No snapshot or commit of this gateway has a higher timestamp. */
  get newestTimestamp(): Timestamp {
    return this.#newest;
  }

  /** The oracle has issued `at` to this node, so statements may read at it. */
  noteTimestamp(at: Timestamp): void {
    if (at > this.#newest) this.#newest = at;
  }

  readonly #received = (at: Timestamp): void => {
    this.noteTimestamp(at);
    this.#respondedMs = this.#options.clock.monotonicMs();
  };

  async takeTimestamps(count: number): Promise<Timestamp> {
    if (this.#closing !== undefined) throw closed();
    return await this.#options.timestamps.take(count);
  }

  drawTickets(request: DrawRequest): Tickets | undefined | Promise<Tickets | undefined> {
    const { link } = this.#options;
    if (this.#closing !== undefined) return undefined;
    const now = link.drawNow?.(request);
    if (now !== undefined) return ticketsOf(now);
    return new Promise((resolve) => {
      link.send(request.key, request, this.#timeoutMs, (response) => resolve(ticketsOf(response)));
    });
  }

  async clearRange(range: KeyRange, marker: Uint8Array): Promise<boolean> {
    const { link, timestamps } = this.#options;
    if (this.#closing !== undefined) return false;
    return await clearRange(range, marker, { link, now: await timestamps.take(1), timeoutMs: this.#timeoutMs });
  }

  async watch(call: KeyWatchCall, signal?: AbortSignal): Promise<readonly Uint8Array[] | undefined> {
    if (this.#closing !== undefined || signal?.aborted === true || this.#watches.size >= WATCH_CALLS_MAX)
      return undefined;
    if (call.keys.length === 0) return [];
    const { link } = this.#options;
    return await new Promise((resolve) => {
      const end = watchKeys(link, call, this.#timeoutMs, (changed) => {
        this.#watches.delete(end);
        signal?.removeEventListener("abort", end);
        resolve(changed);
      });
      this.#watches.add(end);
      signal?.addEventListener("abort", end, { once: true });
    });
  }

  /** Handles a message from a tablet's leader or another gateway. */
  receive(message: DeadlockMessage): void {
    if (this.#isClosed) return;
    const nowMs = this.#options.clock.monotonicMs();
    this.#runDeadlockEffects(this.#detector.step({ type: "message", message, nowMs }));
  }

  /** gateway/close: resolves when all transactions have finished, or after `closeMs`. Recovery handles the rest. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  /** gateway/close, for a process that cannot continue: every client gets its outcome immediately. */
  abandon(reason?: AlthingError): void {
    this.#closing ??= Promise.resolve();
    if (reason !== undefined) for (const transaction of [...this.#transactions.values()]) transaction.end(reason);
    this.#endOpen();
    this.#abortAll();
    this.#whenIdle?.();
  }

  /**
   * Called on quorum loss, when tablets may not respond for an unknown time. Every waiting client gets a response
   * immediately, and its transaction ends with `error`. A commit ends with its known outcome, which is `unknown` if it
   * may still succeed. Idle transactions keep their locks: the client would not learn that they are lost, and the
   * quorum may return before another transaction takes them.
   */
  majorityLost(error: AlthingError): void {
    for (const transaction of [...this.#transactions.values()]) if (transaction.isCalled) transaction.end(error);
  }

  async #close(): Promise<void> {
    const { clock, closeMs = CLOSE_MS } = this.#options;
    this.#endOpen();
    if (this.open > 0) {
      await new Promise<void>((resolve) => {
        const timer = clock.timer(closeMs, resolve);
        this.#whenIdle = () => {
          timer.cancel();
          resolve();
        };
      });
    }
    this.#abortAll();
  }

  #endOpen(): void {
    for (const end of this.#watches) end();
    for (const transaction of this.#transactions.values()) {
      if (!transaction.isCommitting) transaction.end(closed());
    }
  }

  #abortAll(): void {
    for (const transaction of this.#transactions.values()) transaction.end(closed());
    this.#isClosed = true;
    this.prepared.close();
    this.#timer?.cancel();
  }

  // Services for transactions

  #takeTimestamps(transaction: GatewayTransaction, count: number, request: number): void {
    const now = this.#closing === undefined ? this.#options.timestamps.takeNow?.(count) : undefined;
    if (now !== undefined) {
      this.#newest = timestamp(now + count - 1);
      return transaction.timestampTaken(request, now);
    }
    const unregistered = transaction.hasId ? 0 : 1;
    this.#unregistered += unregistered;
    const taken = (first: Timestamp, prefetched?: PrefetchedReads): void => {
      this.#unregistered -= unregistered;
      this.#received(timestamp(first + count - 1));
      // A transaction without an id has sent nothing, even if it waits for the timestamp of its commit.
      const isLate = this.#isClosed || (this.#closing !== undefined && !transaction.isCommitting);
      if (isLate) transaction.end(closed());
      else transaction.timestampTaken(request, first, prefetched);
      this.#checkIdle();
    };
    const failed = (error: unknown): void => {
      if (!(error instanceof AlthingError)) throw error;
      this.#unregistered -= unregistered;
      transaction.timestampFailed(request, error);
      this.#checkIdle();
    };
    const { link, timestamps } = this.#options;
    const reads = link.readFresh === undefined ? NO_READS : transaction.firstReads();
    const wasRead = (read: FreshRead | undefined): void => {
      if (read === undefined) timestamps.take(count).then(taken, failed);
      else taken(read.at, new PrefetchedReads(reads, read));
    };
    if (reads.length === 0 || link.readFresh?.(reads, wasRead) !== true) wasRead(undefined);
  }

  #register(transaction: GatewayTransaction, start: Timestamp, options: TransactionOptions): Transaction {
    this.#counter = (this.#counter % COUNTER_MAX) + 1;
    const id = transactionId({ start, process: this.#options.process, counter: this.#counter });
    this.#transactions.set(id, transaction);
    const machine = new Transaction(id, this.#routing, options);
    this.#detector.step({ type: "begun", transaction: id, locks: machine });
    this.#timer ??= this.#nextTick();
    return machine;
  }

  #ended(transaction: TransactionId): void {
    const ended = this.#transactions.get(transaction);
    if (ended?.outcome !== undefined && !ended.isCarrier) this.outcomes[ended.outcome.type]++;
    this.#transactions.delete(transaction);
    this.#detector.step({ type: "ended", transaction });
    this.#checkIdle();
  }

  #send(transaction: GatewayTransaction, { id, key, request, timeoutFactor = 1 }: SendEffect): () => void {
    if (this.#isClosed) return ignore;
    if (request.type === "flush") this.flushedBytes += request.segment.length;
    const baseMs = request.type === "flush" ? FLUSH_TIMEOUTS * this.#timeoutMs : this.#timeoutMs;
    const timeoutMs =
      request.type === "lock" && request.waitMs > 0
        ? baseMs + Math.min(request.waitMs, LOCK_RESEND_MS)
        : baseMs * timeoutFactor;
    const send = (): (() => void) => {
      if (request.type === "lock" || isRead(request)) this.#mayWait.add(request);
      const cancel = this.#options.link.send(key, request, timeoutMs, (response) => {
        this.#mayWait.delete(request);
        this.#routing.observe({ key, request }, response);
        // The transaction itself repeats a partial unlock, unless its keys have moved.
        if (request.type === "unlock" && (request.partial === undefined || response.type === "wrong-tablet"))
          retryUnlock(request, response, { ...this.#options, timeoutMs, isClosed: () => this.#isClosed });
        transaction.onResponse(id, request, response);
      });
      return () => {
        this.#mayWait.delete(request);
        cancel();
      };
    };
    const isCleanup = transaction.outcome !== undefined && (request.type === "decide" || request.type === "resolve");
    if (isCleanup && this.#mayWait.size === 0) {
      this.#cleanups.push(send);
      this.#cleanupTimer ??= this.#options.clock.timer(CLEANUP_MS, () => this.#sendCleanups());
      return ignore;
    }
    this.#sendCleanups();
    return send();
  }

  /** gateway/delayed-cleanup */
  #sendCleanups(): void {
    if (this.#cleanupTimer === undefined) return;
    this.#cleanupTimer.cancel();
    this.#cleanupTimer = undefined;
    for (const send of this.#cleanups.splice(0)) if (!this.#isClosed) send();
  }

  /** gateway/no-idle-timer */
  #nextTick(): Timer {
    return this.#options.clock.timer(TICK_MS, () => {
      const tick = { type: "tick", nowMs: this.#options.clock.monotonicMs() } as const;
      for (const transaction of this.#transactions.values()) transaction.tick(tick);
      this.#timer = this.#transactions.size > 0 && !this.#isClosed ? this.#nextTick() : undefined;
    });
  }

  #checkIdle(): void {
    if (this.#closing !== undefined && this.open === 0) this.#whenIdle?.();
  }

  #runDeadlockEffects(effects: readonly DeadlockEffect[]): void {
    const { link } = this.#options;
    for (const effect of effects) {
      switch (effect.type) {
        case "message":
          link.notify(effect.process, effect.message);
          break;
        case "abort":
          this.#transactions.get(effect.transaction)?.detected({ type: "deadlock", cycle: effect.cycle });
          break;
        case "stale-lock":
          this.#transactions.get(effect.transaction)?.detected(effect);
          break;
        case "overtake":
          link.send(effect.key, effect, this.#timeoutMs, ignore);
          break;
        case "unlock": {
          const { transaction, key } = effect;
          link.send(key, { type: "unlock", transaction, keys: [key] }, this.#timeoutMs, ignore);
          break;
        }
      }
    }
  }
}

const ticketsOf = (response: TabletResponse): Tickets | undefined =>
  response.type === "tickets" ? response : undefined;

const closed = (): AlthingError =>
  new AlthingError("CLOSED", "Cannot continue the transaction: this node is shutting down; nothing was committed");
