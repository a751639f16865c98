/**
 * Sends the rows of one flush to their tablets: a few requests at a time, each for one tablet.
 * Owns    back-pressure, retries, and the rows that a tablet has not accepted yet.
 * Leaves  waiting for a busy key, and timeouts, to `flush-run.ts`.
 * Source  Jacobson 1988, "Congestion Avoidance and Control", section 1 (a window that starts small);
 *         design/transactions.md#large-transactions.
 *
 * row-sender/bounded. At most `inFlightMax` requests are pending, and the next segment is encoded only when one can be
 *     sent. After a busy key the pieces start small again, so that many busy keys do not resend the same rows.
 */
import { freeIfLarge, isExclusive } from "../../base/exclusive-memory.ts";
import { containsRange, singleKeyRange } from "../../keyspace/key-range.ts";
import { segmentCursor } from "../../keyspace/runs/row-merge.ts";
import type { TransactionState } from "../gateway/transaction-state.ts";
import { strengthOfRank } from "../lock-strength.ts";
import { type FinalResponse, RetriedRequest, retryDelayMs, type SendEffect } from "../retried-request.ts";
import type { LockStrength, TabletResponse } from "../tablet-protocol.ts";
import { LEADER_DISK_FULL } from "../txn-limits.ts";
import { cutRows, type FlushRows } from "./flush-rows.ts";
import type { FlushedRuns } from "./flushed-runs.ts";
import { rankAt } from "./run-rows.ts";

/** The first piece after a busy key has this fraction of the usual size. */
const BUSY_DIVISOR = 64;

export class RowSender {
  /** Keys that have changed, and are only locked. */
  readonly changed: Uint8Array[] = [];
  readonly #state: TransactionState;
  readonly #runs: FlushedRuns;
  readonly #source: Iterator<FlushRows | undefined>;
  readonly #inFlightMax: number;
  /** Rows to send before those of the source, the next ones last. */
  readonly #queued: FlushRows[] = [];
  /** Rows whose first key was busy. */
  readonly #blocked: FlushRows[] = [];
  #inFlight: { readonly rows: FlushRows; readonly call: RetriedRequest }[] = [];
  #pieceBytes: number;
  #isExhausted = false;
  #fullResponses = 0;

  constructor(
    state: TransactionState,
    runs: FlushedRuns,
    source: Iterator<FlushRows | undefined>,
    inFlightMax: number,
  ) {
    this.#state = state;
    this.#runs = runs;
    this.#source = source;
    this.#inFlightMax = inFlightMax;
    this.#pieceBytes = state.options.flushBytes;
  }

  get isDone(): boolean {
    return this.#isExhausted && this.#inFlight.length + this.#queued.length + this.#blocked.length === 0;
  }

  /** Not at the first rejection, because the log may be about to free disk space. */
  get isDiskFull(): boolean {
    const { options } = this.#state;
    return this.#fullResponses > 0 && retryDelayMs(options, this.#fullResponses) >= options.retryMsMax;
  }

  /** The lock that the transaction must get before anything more is sent. Then call `unblock`. */
  get busy(): { readonly key: Uint8Array; readonly strength: LockStrength } | undefined {
    const rows = this.#inFlight.length === 0 ? this.#blocked[0] : undefined;
    if (rows === undefined) return undefined;
    const key = rows.span.from;
    return { key, strength: strengthOfRank(rankAt(segmentCursor(rows.segment, singleKeyRange(key)))) ?? "update" };
  }

  unblock(): readonly SendEffect[] {
    const rows = this.#blocked.shift();
    this.#pieceBytes = Math.ceil(this.#state.options.flushBytes / BUSY_DIVISOR);
    return rows === undefined ? [] : [this.#sendPiece(rows)];
  }

  /** row-sender/bounded: sends as much as is allowed. */
  send(): readonly SendEffect[] {
    const sends: SendEffect[] = [];
    while (this.#blocked.length === 0 && this.#inFlight.length < this.#inFlightMax) {
      const rows = this.#queued.pop() ?? this.#nextRows();
      if (rows === undefined) break;
      sends.push(this.#sendPiece(rows));
    }
    return sends;
  }

  /** Returns the response if it is conclusive. */
  onResponse(id: number, response: TabletResponse, nowMs: number): FinalResponse | undefined {
    const sent = this.#inFlight.find(({ call }) => call.has(id));
    if (sent === undefined) return undefined;
    const { rows, call } = sent;
    const final = call.onResponse(id, response, nowMs);
    if (response.type === "unavailable" && response.why === LEADER_DISK_FULL) this.#fullResponses++;
    const { routing, options } = this.#state;
    const isSplit = response.type === "wrong-tablet" && !containsRange(routing.at(rows.span.from).range, rows.span);
    if (final !== undefined || isSplit) this.#inFlight = this.#inFlight.filter((other) => other !== sent);
    if (isSplit) this.#queued.push(rows);
    if (final?.type !== "flushed") return final;
    this.#fullResponses = 0;
    for (const key of final.changed) this.changed.push(key.slice());
    if (final.busy === undefined) this.#pieceBytes = Math.min(2 * this.#pieceBytes, options.flushBytes);
    else this.#blocked.push({ ...rows, span: { from: final.busy.slice(), to: rows.span.to } });
    // An attempt that has timed out may still be waiting at the tablet. Left to V8, a load would cause full
    // collections.
    if (final.busy === undefined && !call.wasRetried && isExclusive(rows.bytes)) freeIfLarge(rows.bytes);
    return final;
  }

  tick(nowMs: number): readonly SendEffect[] {
    return this.#inFlight.flatMap(({ call }) => call.tick(nowMs));
  }

  #nextRows(): FlushRows | undefined {
    while (!this.#isExhausted) {
      const next = this.#source.next();
      if (next.done === true) this.#isExhausted = true;
      else if (next.value !== undefined) return next.value;
    }
    return undefined;
  }

  #sendPiece(rows: FlushRows): SendEffect {
    const { id: transaction, routing, ids, options } = this.#state;
    const key = rows.span.from;
    const { piece, rest } = cutRows(rows, routing.at(key).range.to, this.#pieceBytes, options.kernels);
    if (rest !== undefined) this.#queued.push(rest);
    const anchor = this.#runs.willSend(piece.span); // flushed-runs/spans-first
    const { attempt } = this.#runs;
    const request = { type: "flush", transaction, attempt, anchor, segment: piece.bytes, ...piece.rules } as const;
    const call = new RetriedRequest({ key, request }, ids, options);
    this.#inFlight.push({ rows: piece, call });
    return call.send();
  }
}
