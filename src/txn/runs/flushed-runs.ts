/**
 * What a gateway knows about the provisional runs of one transaction. Its size does not depend on the number of rows.
 * Owns    the spans that have runs, sequence numbers, and the requests that discard and resolve. These continue in the
 *         background, and the next statement waits for them.
 * Source  sequence numbers that savepoints ignore: Taft et al. 2020 (CockroachDB);
 *         design/transactions.md#large-transactions.
 *
 * flushed-runs/spans-first. A span is recorded before its rows are sent. So a discard, a seal and a resolve reach every
 *     tablet that has rows of the transaction, or may still get some.
 * flushed-runs/fresh-sequence. A sequence number that may have reached a tablet is never given to another row.
 *
 * Writes are numbered by their position in the write buffer. A rollback reuses positions, so it adds an offset:
 *
 *     positions 0 to 9 are flushed as 0 to 9; a rollback to position 4 discards 4 to 9; position 4 is now number 10
 *
 * Locks have their own positions, which are never reused, and are numbered from `FIRST_LOCK_SEQUENCE`.
 */
import { intersectRanges, type KeyRange } from "../../keyspace/key-range.ts";
import { ReadSet } from "../gateway/read-set.ts";
import type { SendEffect } from "../retried-request.ts";
import type { Discard } from "../tablet-protocol.ts";
import { type Attempt, type Decision, isRead, type TabletResponse, type TransactionId } from "../tablet-protocol.ts";
import { hullOf, type RequestContext, RetriedSpanRequest, rangesByTablet } from "./retried-span-request.ts";

export const FIRST_LOCK_SEQUENCE: number = 2 ** 48;
/** Beyond this many, spans are merged across tablets without a run. */
const SPANS_MAX = 10_000;
const NO_SENDS: readonly SendEffect[] = [];

/** A point to roll back to: a position of the write buffer, its sequence number then, and a position of the locks. */
export interface RunPosition {
  readonly writes: number;
  readonly sequence: number;
  /** undefined: all rows stay locked. */
  readonly locks: number | undefined;
}

export class FlushedRuns {
  readonly #transaction: TransactionId;
  readonly #context: RequestContext;
  readonly #spans = new ReadSet(SPANS_MAX);
  /** The first key that was flushed. Its tablet decides. */
  anchor: Uint8Array | undefined;
  attempt: Attempt = 1;
  /** From `position` on, a write has the sequence number `position + offset`. Ascending. */
  readonly #offsets: { readonly position: number; readonly offset: number }[] = [];
  /** Above the numbers of all writes that were sent; of those that were not rolled back; the same for locks. */
  #sentEnd = 0;
  #writesEnd = 0;
  #locksEnd = 0;
  #pending: RetriedSpanRequest[] = [];

  constructor(transaction: TransactionId, context: RequestContext) {
    this.#transaction = transaction;
    this.#context = context;
  }

  get spans(): readonly KeyRange[] {
    return this.#spans.spans();
  }

  /** True if no discard or resolve is pending. */
  get isSettled(): boolean {
    return this.#pending.length === 0;
  }

  sequenceOf(position: number): number {
    return position + (this.#offsets.findLast((one) => one.position <= position)?.offset ?? 0);
  }

  /** own-run/up-to-sequence: makes a read see the flushed writes before the position `written`. */
  withOwnRows(send: SendEffect, written: number): SendEffect {
    const { request } = send;
    if (written === 0 || this.#writesEnd === 0 || !isRead(request)) return send;
    return { ...send, request: { ...request, sequence: this.sequenceOf(written) } };
  }

  /** The writes before this position of the buffer, and the locks before `locks`, are about to be sent. */
  willFlush(writes: number, locks: number): void {
    if (writes > 0) this.#writesEnd = Math.max(this.#writesEnd, this.sequenceOf(writes - 1) + 1);
    this.#sentEnd = Math.max(this.#sentEnd, this.#writesEnd);
    this.#locksEnd = Math.max(this.#locksEnd, locks);
  }

  /** flushed-runs/spans-first. Like the tablet's run, the span also covers the keys between its flushes. */
  willSend(span: KeyRange): Uint8Array {
    const { routing } = this.#context;
    const { range } = routing.at(span.from);
    this.#spans.add(span);
    const [first, ...others] = this.spans.flatMap((one) => intersectRanges(one, range) ?? []);
    if (first !== undefined && others.length > 0) this.#spans.add(hullOf([first, ...others]));
    this.anchor ??= span.from;
    return this.anchor;
  }

  /** A key of each tablet that needs heartbeats. */
  heartbeatKeys(): readonly Uint8Array[] {
    return rangesByTablet(this.spans, this.#context.routing).map(([{ from }]) => from);
  }

  rollBackTo({ writes, sequence, locks }: RunPosition): readonly SendEffect[] {
    const discards: Discard[] = [];
    if (this.#writesEnd > sequence) {
      discards.push({ from: sequence, to: this.#sentEnd, keepsLocks: locks === undefined });
      if (locks !== undefined) this.#writesEnd = sequence;
    }
    if (locks !== undefined && this.#locksEnd > locks) {
      discards.push({ from: FIRST_LOCK_SEQUENCE + locks, to: FIRST_LOCK_SEQUENCE + this.#locksEnd, keepsLocks: false });
      this.#locksEnd = locks;
    }
    // flushed-runs/fresh-sequence
    const next = Math.max(this.sequenceOf(writes), this.#sentEnd);
    while ((this.#offsets.at(-1)?.position ?? -1) >= writes) this.#offsets.pop();
    if (next > this.sequenceOf(writes)) this.#offsets.push({ position: writes, offset: next - writes });
    if (discards.length === 0) return NO_SENDS;
    const [transaction, attempt] = [this.#transaction, this.attempt++];
    return this.#start((ranges) => ({ type: "discard", transaction, range: hullOf(ranges), attempt, discards }));
  }

  /** Ends the runs. `decision` is durable, or is an abort of a transaction that has not tried to decide. */
  resolve(decision: Decision): readonly SendEffect[] {
    const transaction = this.#transaction;
    this.#pending = [];
    return this.#start((ranges) => ({ type: "resolve-run", transaction, range: hullOf(ranges), decision }));
  }

  /** undefined: the response is for another request. */
  onResponse(id: number, response: TabletResponse, nowMs: number): readonly SendEffect[] | undefined {
    const call = this.#pending.find((one) => one.has(id));
    if (call === undefined) return undefined;
    const { sends } = call.onResponse(id, response, nowMs);
    if (call.isDone) this.#pending = this.#pending.filter((other) => other !== call);
    return sends;
  }

  tick(nowMs: number): readonly SendEffect[] {
    return this.#pending.flatMap((call) => call.tick(nowMs));
  }

  #start(request: ConstructorParameters<typeof RetriedSpanRequest>[0]): readonly SendEffect[] {
    const call = new RetriedSpanRequest(request, this.#context);
    const sends = call.send(this.spans);
    if (!call.isDone) this.#pending.push(call);
    return sends;
  }
}
