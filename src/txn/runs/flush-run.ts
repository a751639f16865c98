/**
 * One flush of a transaction, as a state machine: moves its buffered writes and its row locks, or the batch of an
 * `ingest`, into its provisional runs. It runs before a statement or interrupts one, and can fail like one.
 * Owns    the order of the stages, waiting for busy keys, and the timeouts.
 * Leaves  the requests with rows to `row-sender.ts`, and their validation to `flush-check.ts`.
 * Source  Gray & Reuter 1993, section 7.6 (locks that are held until the commit); design/storage.md#segments,
 *         design/transactions.md#large-transactions.
 *
 * flush/all-or-kept. The gateway forgets writes and locks only when every tablet has accepted them. After a failure the
 *     next flush sends them again, with the same sequence numbers.
 * flush/locks-handed-over. A lock in a leader's memory is released only after its row is in the run, and after it was
 *     validated as a commit would. So it was held without a gap.
 * flush/waits-in-queue. A flush waits for a busy key with an ordinary lock request, so lock timeouts, fairness and
 *     deadlock detection apply. An ingest of rows that were read holds no later key meanwhile
 *     (lock-order/no-later-locks).
 * flush/if-free. An ingest with `ifFree` never waits. Unless it keeps all of its rows, it discards those that tablets
 *     have accepted, with their locks, before the transaction's next call begins.
 *
 * Without flush/locks-handed-over: T1 locks a and reads 1. The leader changes, and T2 commits a=2. T1 flushes its lock
 * and its write of a+1, and both are accepted, because a is free. T2's update is lost.
 */
import { assert } from "../../base/assert.ts";
import { compareBytes, equalBytes } from "../../base/bytes.ts";
import { TIMESTAMP_ZERO, type Timestamp } from "../../base/timestamp.ts";
import type { LockRecord } from "../gateway/held-locks.ts";
import { done, fail, type StatementEffect } from "../gateway/statement-effects.ts";
import type { TransactionState } from "../gateway/transaction-state.ts";
import { keyName } from "../key-name.ts";
import { type FinalResponse, RetriedKeysRequest, RetriedRequest, type SendEffect } from "../retried-request.ts";
import type { LockStrength, TabletRequest, TabletResponse, TabletWork } from "../tablet-protocol.ts";
import { startOf } from "../transaction-id.ts";
import type { Ingest, StatementResult, TransactionOutcome } from "../transaction-service.ts";
import { bufferedRows, type FlushRows, ingestedRows, lockRows } from "./flush-rows.ts";
import type { FlushedRuns } from "./flushed-runs.ts";
import { RowSender } from "./row-sender.ts";

/** `settle` only waits for pending discards. `buffer` moves the writes and locks. Both end with `written`. */
export type FlushWork = { readonly type: "settle" | "buffer" } | Ingest;

interface Locking {
  readonly type: "locking";
  readonly sender: RowSender;
  readonly key: Uint8Array;
  readonly strength: LockStrength;
  readonly call: RetriedRequest;
}

type Stage =
  | { readonly type: "discarding" }
  | { readonly type: "timing" }
  | { readonly type: "flushing"; readonly sender: RowSender }
  | Locking
  | { readonly type: "validating"; readonly call: RetriedKeysRequest; readonly rest: TabletWork["locks"] };

const NOTHING: readonly StatementEffect[] = [];
const WRITTEN: StatementResult = { type: "written" };
const DECLINED: StatementResult = { type: "declined" };
const TIMED_OUT: TransactionOutcome = { type: "aborted", why: { type: "statement-timeout" } };
/** row-sender/bounded */
const IN_FLIGHT_MAX = 4;
/** The locks of a full buffer are validated in this many requests. */
const VALIDATION_PARTS = 16;

export class FlushRun {
  readonly id: number;
  /** A flush reads nothing. */
  readonly visibleWrites = 0;
  readonly #work: FlushWork;
  readonly #state: TransactionState;
  readonly #runs: FlushedRuns;
  #stage: Stage = { type: "discarding" };
  /** Renewed by each sign of progress, because a flush has no bounded size. */
  #untilMs: number;
  #locks: readonly LockRecord[] = [];
  /** The sequence number of the rows of an ingest. */
  #firstSequence = 0;
  /** The busy key that the flush has waited for last. Its lock is not among those of the transaction. */
  #awaited: readonly Uint8Array[] = [];

  constructor(id: number, work: FlushWork, state: TransactionState, nowMs: number) {
    this.id = id;
    this.#work = work;
    this.#state = state;
    this.#runs = state.openRuns();
    this.#untilMs = nowMs + state.options.statementMs;
  }

  get stage(): Stage["type"] {
    return this.#stage.type;
  }

  get pendingLocks(): readonly Uint8Array[] {
    return this.#awaited;
  }

  requestedLock(key: Uint8Array): LockStrength | undefined {
    const stage = this.#stage;
    return stage.type === "locking" && equalBytes(stage.key, key) ? stage.strength : undefined;
  }

  /** Called at the beginning, and again whenever a discard has ended. */
  start(nowMs: number): readonly StatementEffect[] {
    if (this.#stage.type !== "discarding" || !this.#runs.isSettled) return NOTHING;
    const [work, state] = [this.#work, this.#state];
    if (work.type === "settle") return done(WRITTEN);
    if (work.type !== "ingest") return this.#send(this.#bufferRows(), IN_FLIGHT_MAX, nowMs);
    if (state.options.level === "read-committed" || state.snapshot !== TIMESTAMP_ZERO) return this.#ingest(work, nowMs);
    this.#stage = { type: "timing" }; // isolation/one-timestamp
    return [{ type: "timestamp" }];
  }

  timestamp(at: Timestamp, nowMs: number): readonly StatementEffect[] {
    if (this.#stage.type !== "timing" || this.#work.type !== "ingest") return NOTHING;
    this.#state.snapshot = at;
    this.#state.newestSnapshot = at;
    return this.#ingest(this.#work, nowMs);
  }

  *#bufferRows(): Generator<FlushRows | undefined> {
    const [state, runs] = [this.#state, this.#runs];
    this.#locks = state.locks.records(state.preparation !== undefined);
    runs.willFlush(state.buffer.position, (this.#locks.at(-1)?.position ?? -1) + 1);
    yield* lockRows(state, this.#locks);
    yield* bufferedRows(state, runs);
  }

  #ingest({ batch, at, isLatest = false }: Ingest, nowMs: number): readonly StatementEffect[] {
    const { buffer, options, snapshot } = this.#state;
    assert(buffer.size === 0, "an ingest follows the flush of all earlier writes");
    const reportsChanged = options.level === "read-committed" || isLatest;
    const since = reportsChanged ? (at ?? TIMESTAMP_ZERO) : snapshot;
    const firstSequence = (this.#firstSequence = this.#runs.sequenceOf(buffer.position));
    this.#runs.willFlush(buffer.position + 1, 0);
    const rows = ingestedRows(batch, { firstSequence, since, reportsChanged }, options.kernels);
    return this.#send([rows].values(), at === undefined ? IN_FLIGHT_MAX : 1, nowMs); // flush/waits-in-queue
  }

  #send(source: Iterator<FlushRows | undefined>, inFlightMax: number, nowMs: number): readonly StatementEffect[] {
    const sender = new RowSender(this.#state, this.#runs, source, inFlightMax);
    this.#stage = { type: "flushing", sender };
    return this.#continue(sender, nowMs);
  }

  #continue(sender: RowSender, nowMs: number): readonly StatementEffect[] {
    const sends = sender.send();
    if (sender.isDone) return [...this.#releaseAwaited(), ...this.#sent(sender)];
    const { busy } = sender;
    if (busy === undefined) return sends;
    if (this.#work.type === "ingest" && this.#work.ifFree !== undefined) return this.#discard(DECLINED);
    // flush/waits-in-queue, lock-order/spare-locks
    const state = this.#state;
    const unlocks = [...this.#releaseAwaited(), ...state.releaseSpareLocks()];
    const { id: transaction, lockEpoch: epoch, ids, options } = state;
    const longestMs = (this.#work.type === "ingest" ? this.#work.waitMs : undefined) ?? options.lockMs;
    const waitMs = options.excludesLockWait === true ? longestMs : Math.min(longestMs, options.statementMs);
    const request = { type: "lock", transaction, ...busy, waitMs, ...(epoch === 0 ? {} : { epoch }) } as const;
    const call = new RetriedRequest({ key: busy.key, request }, ids, options);
    this.#awaited = [busy.key];
    this.#stage = { type: "locking", sender, ...busy, call };
    this.#untilMs = nowMs + waitMs + options.statementMs;
    return [...unlocks, call.send()];
  }

  #releaseAwaited(): readonly SendEffect[] {
    const keys = this.#awaited;
    this.#awaited = [];
    return this.#state.restoreLocks(keys);
  }

  /** Every row is in a run. */
  #sent({ changed }: RowSender): readonly StatementEffect[] {
    const state = this.#state;
    if (this.#work.type === "ingest") {
      const { ifFree } = this.#work;
      if (ifFree !== undefined && changed.length > 0) return this.#discard(DECLINED);
      if (ifFree === "test") return this.#discard({ type: "ingested", changed });
      state.buffer.clear(1);
      return done({ type: "ingested", changed: changed.sort(compareBytes) });
    }
    // flush/locks-handed-over
    const flushed = new Set(this.#locks.map(({ key }) => keyName(key)));
    return this.#validate(state.locks.toCheck([], undefined, true).filter(({ key }) => flushed.has(keyName(key))));
  }

  /** flush/if-free */
  #discard(result: StatementResult): readonly StatementEffect[] {
    const { position: writes } = this.#state.buffer;
    const position = { writes, sequence: this.#firstSequence, locks: Number.POSITIVE_INFINITY };
    return [...this.#runs.rollBackTo(position), ...done(result)];
  }

  /** One part after the other, because a leader validates a request without yielding. */
  #validate(unchecked: TabletWork["locks"]): readonly StatementEffect[] {
    const { id: transaction, routing, ids, options } = this.#state;
    const count = Math.ceil(options.bufferRowsMax / VALIDATION_PARTS);
    const checks = new Map(unchecked.slice(0, count).map((lock) => [keyName(lock.key), lock]));
    const keys = [...checks.values()].map(({ key }) => key);
    if (keys.length === 0) return this.#validated();
    const at = startOf(transaction); // any timestamp works, because no read is validated
    const request = (part: readonly Uint8Array[]): TabletRequest => {
      const locks = part.flatMap((key) => checks.get(keyName(key)) ?? []);
      return { type: "validate", transaction, at, work: { writes: [], locks, absent: [], reads: [], snapshot: at } };
    };
    const call = new RetriedKeysRequest({ keys, request }, routing, ids, options);
    this.#stage = { type: "validating", call, rest: unchecked.slice(count) };
    return call.send();
  }

  /** flush/all-or-kept */
  #validated(): readonly StatementEffect[] {
    return [...this.#state.flushed(this.#locks), ...done(WRITTEN)];
  }

  onResponse(id: number, response: TabletResponse, nowMs: number): readonly StatementEffect[] {
    const stage = this.#stage;
    switch (stage.type) {
      case "discarding":
      case "timing":
        return NOTHING;
      case "flushing": {
        const final = stage.sender.onResponse(id, response, nowMs);
        if (stage.sender.isDiskFull) return fail({ type: "retry", why: "disk-full" });
        if (final !== undefined && final.type !== "flushed") return this.#rejected(final);
        if (final !== undefined) this.#untilMs = nowMs + this.#state.options.statementMs;
        return this.#continue(stage.sender, nowMs);
      }
      case "locking": {
        const final = stage.call.has(id) ? stage.call.onResponse(id, response, nowMs) : undefined;
        return final === undefined
          ? NOTHING
          : [{ type: "unblocked", key: stage.key }, ...this.#locked(stage, final, nowMs)];
      }
      case "validating": {
        const { response: final, sends } = stage.call.onResponse(id, response, nowMs);
        if (final !== undefined && final.type !== "yes") return this.#rejected(final);
        return stage.call.isDone ? this.#validate(stage.rest) : sends;
      }
    }
  }

  #locked({ sender }: Locking, final: FinalResponse, nowMs: number): readonly StatementEffect[] {
    if (final.type === "lock-rejected")
      return fail({ type: "aborted", why: { type: "lock-timeout", holders: final.holders } });
    if (final.type !== "locked") return this.#rejected(final);
    this.#stage = { type: "flushing", sender };
    this.#untilMs = nowMs + this.#state.options.statementMs;
    return sender.unblock();
  }

  #rejected(final: FinalResponse): readonly StatementEffect[] {
    const state = this.#state;
    if (final.type === "no") return fail({ type: "retry", why: final.rejection.type });
    assert(final.type === "exists", "a flush is accepted or rejected", { got: final.type });
    const key = final.key.slice();
    if (this.#work.type === "ingest") {
      const { position: writes } = state.buffer;
      const discards = this.#runs.rollBackTo({ writes, sequence: this.#runs.sequenceOf(writes), locks: undefined });
      return [...this.#releaseAwaited(), ...discards, ...done({ type: "exists", key })];
    }
    // As at the commit of a small transaction
    const isDuplicate = state.options.commit.isBlocking === true && state.isInsert(key);
    return fail(isDuplicate ? { type: "retry", why: "changed", isDuplicate } : { type: "retry", why: "changed" });
  }

  tick(nowMs: number): readonly StatementEffect[] {
    const stage = this.#stage;
    if (nowMs >= this.#untilMs) return fail(TIMED_OUT);
    if (stage.type === "flushing") return stage.sender.tick(nowMs);
    return "call" in stage ? stage.call.tick(nowMs) : NOTHING;
  }

  cancel(): readonly StatementEffect[] {
    return fail(TIMED_OUT);
  }

  cancelLockRequests(): readonly (SendEffect | Extract<StatementEffect, { readonly type: "unblocked" }>)[] {
    return [...this.#awaited.map((key) => ({ type: "unblocked", key }) as const), ...this.#releaseAwaited()];
  }
}
