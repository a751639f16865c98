/**
 * What a tablet's leader keeps in memory about large transactions: flushes in flight, and the heartbeats of the owners
 * of runs. The runs themselves are replicated, so a new leader needs nothing from the previous one.
 * Source  Peng & Dabek 2010, section 2.2 (cleanup after a client has failed);
 *         design/transactions.md#large-transactions.
 *
 * leader-runs/respects-locks. A flush is proposed only up to the first key that another transaction has locked in the
 *     leader's memory. Until it is applied, or never can be, its rows hold their keys like those of a run.
 * leader-runs/abandoned. A run whose gateway has sent no heartbeat for `runTtlMs` is reported to recovery, whether or
 *     not a request waits for it.
 */
import { compareBytes } from "../../base/bytes.ts";
import { containsKey, containsRange, singleKeyRange } from "../../keyspace/key-range.ts";
import { segmentCursor } from "../../keyspace/runs/row-merge.ts";
import { isIntactSegment, openSegment, type Segment } from "../../keyspace/runs/segment.ts";
import type { TabletState } from "../../keyspace/tablet-state.ts";
import { keyOfName } from "../key-name.ts";
import { rankOf, ranksConflict, type StrengthRank } from "../lock-strength.ts";
import type { Suspicion } from "../recovery/recovery.ts";
import type { RunHolder } from "../tablet/lock-table.ts";
import { wrongTablet } from "../tablet/validation.ts";
import type { FlushRequest, PrepareRunRequest, TabletResponse, TransactionId } from "../tablet-protocol.ts";
import { protectedReads } from "./prepared-runs.ts";
import { anchorOf, isPrepared, isSealed, ownerOf, runHolders } from "./run-records.ts";
import { advanceTo, type Checksums, rankAt, type Span, spanOf } from "./run-rows.ts";

/** The locks in the leader's memory that other transactions hold in a span. */
export type ForeignLocks = (
  transaction: TransactionId,
  span: Span,
) => Iterable<readonly [name: string, rank: StrengthRank]>;

interface FlushInFlight {
  readonly transaction: TransactionId;
  readonly segment: Segment;
  readonly span: Span;
  /** Its outcome is unknown. */
  isAbandoned: boolean;
}

const NO_HOLDERS: readonly RunHolder[] = [];
const NO_SUSPICIONS: readonly Suspicion[] = [];
const DAMAGED: TabletResponse = { type: "unavailable", why: "malformed: the rows fail their checksum" };
/** A longer time between two ticks is a pause of this process, during which heartbeats were not read. */
const PAUSED_MS = 1_000;

export class LeaderRuns {
  readonly #state: TabletState;
  readonly #kernels: Checksums;
  readonly #ttlMs: number;
  /** By the sequence number of the proposal. */
  readonly #flushes = new Map<number, FlushInFlight>();
  /** When the owner of each run was last known to be alive, or was last reported. */
  #aliveMs = new Map<TransactionId, number>();
  #tickedMs = Number.NEGATIVE_INFINITY;

  constructor(state: TabletState, kernels: Checksums, ttlMs: number) {
    this.#state = state;
    this.#kernels = kernels;
    this.#ttlMs = ttlMs;
  }

  get inFlight(): number {
    return this.#flushes.size;
  }

  get abandoned(): number {
    let count = 0;
    for (const { isAbandoned } of this.#flushes.values()) if (isAbandoned) count++;
    return count;
  }

  /** run/is-lock, leader-runs/respects-locks */
  holders(name: string, except?: TransactionId): readonly RunHolder[] {
    if (this.#state.runs.length === 0 && this.#flushes.size === 0) return NO_HOLDERS;
    const key = keyOfName(name);
    const holders = runHolders(this.#state, key, except);
    for (const { transaction, segment, span } of this.#flushes.values()) {
      const cursor =
        transaction !== except && containsKey(span, key) ? segmentCursor(segment, singleKeyRange(key)) : undefined;
      if (cursor?.isValid === true) holders.push({ transaction, rank: rankAt(cursor) });
    }
    return holders;
  }

  /**
   * Returns the response, or the key before which the flush ends (leader-runs/respects-locks). Then the caller must
   * propose it, as its proposal number `sequence`.
   */
  admit(
    { transaction, segment: bytes }: FlushRequest,
    sequence: number,
    foreignLocks: ForeignLocks,
  ): TabletResponse | { readonly type: "admitted"; readonly busy: Uint8Array | undefined } {
    if (!isIntactSegment(bytes, this.#kernels)) return DAMAGED;
    const segment = openSegment(bytes, this.#kernels);
    const span = spanOf(segment);
    if (!containsRange(this.#state.range, span)) return wrongTablet(this.#state);
    const cursor = segmentCursor(segment);
    let busy: Uint8Array | undefined;
    for (const [name, rank] of [...foreignLocks(transaction, span)].sort(([a], [b]) => (a < b ? -1 : 1))) {
      const key = keyOfName(name);
      if (!advanceTo(cursor, key) || !ranksConflict(rank, rankAt(cursor))) continue;
      busy = key;
      break;
    }
    if (busy !== undefined && compareBytes(busy, span.from) === 0) return { type: "flushed", changed: [], busy };
    const admitted = { from: span.from, to: busy ?? span.to };
    this.#flushes.set(sequence, { transaction, segment, span: admitted, isAbandoned: false });
    return { type: "admitted", busy };
  }

  /**
   * A transaction that has locked a row for writing expects to commit (isolation/no-retry), so a prepared run does not
   * take the row from it. If it gets the lock while the entry is in flight, its commit is rejected (run/is-lock).
   */
  lockedRead(request: PrepareRunRequest, foreignLocks: ForeignLocks): TabletResponse | undefined {
    const reads = protectedReads(request);
    const [first, last] = [reads[0], reads.at(-1)];
    if (first === undefined || last === undefined) return undefined;
    for (const [name, rank] of foreignLocks(request.transaction, { from: first.from, to: last.to })) {
      const key = keyOfName(name);
      if (ranksConflict(rank, rankOf("share")) && reads.some((read) => containsKey(read, key)))
        return { type: "no", rejection: { type: "changed", key } };
    }
    return undefined;
  }

  /** Called when any proposal ends (in-flight/until-applied). True if keys may have become free. */
  proposalEnded(sequence: number, outcome: "committed" | "rejected" | "unknown"): boolean {
    const flushes = this.#flushes;
    const { size } = flushes;
    if (size === 0) return false;
    const flush = flushes.get(sequence);
    if (outcome !== "unknown") flushes.delete(sequence);
    else if (flush !== undefined) flush.isAbandoned = true;
    if (outcome === "committed")
      for (const [earlier, { isAbandoned }] of flushes) if (isAbandoned && earlier < sequence) flushes.delete(earlier);
    return flushes.size < size;
  }

  heartbeat(transaction: TransactionId, nowMs: number): void {
    if (this.#aliveMs.has(transaction)) this.#aliveMs.set(transaction, nowMs);
  }

  /** leader-runs/abandoned */
  tick(nowMs: number): readonly Suspicion[] {
    const { runs, range } = this.#state;
    if (runs.length === 0 && this.#aliveMs.size === 0) return NO_SUSPICIONS;
    const before = nowMs - this.#tickedMs > PAUSED_MS ? undefined : this.#aliveMs;
    this.#tickedMs = nowMs;
    this.#aliveMs = new Map();
    const suspicions: Suspicion[] = [];
    for (const run of runs) {
      const transaction = ownerOf(run);
      const aliveMs = before?.get(transaction) ?? nowMs;
      const isOverdue = nowMs - aliveMs >= this.#ttlMs;
      this.#aliveMs.set(transaction, isOverdue ? nowMs : aliveMs);
      if (!isOverdue) continue;
      const suspicion = { transaction, anchor: anchorOf(run), keys: [range.from], isRun: true };
      suspicions.push(isPrepared(run) ? { ...suspicion, prepared: isSealed(run) ? "sealed" : "unsealed" } : suspicion);
    }
    return suspicions;
  }
}
