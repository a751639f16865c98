/**
 * The leader's view of one follower, and its flow control.
 * Source  Ongaro 2014, sections 3.5 and 10.2.1; the states are those of etcd-io/raft's tracker. In addition to the
 *         window of messages there is one of bytes.
 * Owns    the follower's state:
 *           probe       one message at a time, to find the last index at which the logs match
 *           replicate   pipelined messages, within windows of messages and bytes
 *           snapshot    nothing, until the snapshot has been transferred
 */
import { assert } from "../../base/assert.ts";
import { type LogIndex, logIndex } from "../../base/ids.ts";

interface InFlight {
  readonly last: LogIndex;
  readonly bytes: number;
  readonly sentMs: number;
}

export type ProgressState = "probe" | "replicate" | "snapshot";

export interface FlowLimits {
  readonly inflightMessagesMax: number;
  readonly inflightBytesMax: number;
}

const CONTRADICTIONS_MAX = 3;

export class Progress {
  readonly #limits: FlowLimits;
  #state: ProgressState = "probe";
  #match = logIndex(0);
  #next: LogIndex;
  #inflight: InFlight[] = [];
  #inflightBytes = 0;
  #contradictions = 0;
  /** When messages were last known to be in flight to the follower. Until then none of them counts as lost. */
  #lastInFlightMs = Number.NEGATIVE_INFINITY;
  /** In `probe`: when the pending message was sent; undefined: there is none. */
  #probeSentMs: number | undefined;
  /** The last contact, for check-quorum. Advanced artificially at the start of a term, and after a pause. */
  lastContactMs: number;
  /** When the follower actually last responded. */
  respondedMs: number = Number.NEGATIVE_INFINITY;
  /** The commit index that was last sent to the follower, and the index for which clients wait there. */
  sentCommit: number = 0;
  awaitedIndex: number = 0;
  /** The newest heartbeat round that the follower has acknowledged in this term. */
  round = 0;
  /** True if the follower was among the first to acknowledge the newest round that a quorum has acknowledged. */
  isFast = false;
  /** True if it gets its entries in batches (`lazy-followers.ts`). */
  isLazy = false;
  /** True if it votes in either half of the active configuration. */
  isVoter = true;
  /** The current catch-up round of a learner (Ongaro 2014, section 4.2.1). */
  catchUp: { readonly target: LogIndex; readonly startedMs: number } | undefined;

  constructor(limits: FlowLimits, options: { readonly next: LogIndex; readonly nowMs: number }) {
    this.#limits = limits;
    this.#next = options.next;
    this.lastContactMs = options.nowMs;
  }

  get state(): ProgressState {
    return this.#state;
  }

  get match(): LogIndex {
    return this.#match;
  }

  get next(): LogIndex {
    return this.#next;
  }

  /** True if a message with entries may be sent now. */
  get open(): boolean {
    switch (this.#state) {
      case "probe":
        return this.#probeSentMs === undefined;
      case "replicate":
        return (
          this.#inflight.length < this.#limits.inflightMessagesMax &&
          this.#inflightBytes < this.#limits.inflightBytesMax
        );
      case "snapshot":
        return false;
    }
  }

  /** The time since which a response could have arrived. Undefined: none is expected. */
  get pendingSinceMs(): number | undefined {
    const sentMs = this.#state === "probe" ? this.#probeSentMs : this.#inflight[0]?.sentMs;
    return sentMs === undefined ? undefined : Math.max(sentMs, this.#lastInFlightMs);
  }

  /** Notes that messages with entries are still in flight to the follower. */
  markInFlight(nowMs: number): void {
    this.#lastInFlightMs = nowMs;
  }

  sent(last: LogIndex, bytes: number, nowMs: number): void {
    assert(this.open, "sent within the window", { state: this.#state });
    if (this.#state === "probe") {
      this.#probeSentMs = nowMs;
      return;
    }
    this.#inflight.push({ last, bytes, sentMs: nowMs });
    this.#inflightBytes += bytes;
    this.#next = logIndex(last + 1);
  }

  /** The follower's log equals the leader's up to `match`, and is durable there. */
  accepted(match: LogIndex): void {
    this.#contradictions = 0;
    const advanced = match > this.#match;
    if (advanced) this.#match = match;
    if (this.#next <= this.#match) this.#next = logIndex(this.#match + 1);
    switch (this.#state) {
      case "probe":
        this.#enter("replicate");
        this.#next = logIndex(this.#match + 1);
        return;
      case "replicate":
        while (this.#inflight[0] !== undefined && this.#inflight[0].last <= this.#match) {
          this.#inflightBytes -= this.#inflight.shift()?.bytes ?? 0;
        }
        return;
      case "snapshot":
        return;
    }
  }

  /**
   * The follower rejected an append that continued after `rejectedIndex`, and suggests `candidate` instead. Returns
   * false if the rejection is for an old message, which later responses have made irrelevant.
   */
  rejected(rejectedIndex: LogIndex, candidate: LogIndex): boolean {
    if (this.#state === "snapshot") return false;
    if (rejectedIndex <= this.#match) return this.contradicted(candidate);
    if (this.#state === "probe" && rejectedIndex !== this.#next - 1) return false;
    this.#enter("probe");
    this.#next = logIndex(Math.max(Math.min(rejectedIndex, candidate + 1), this.#match + 1));
    return true;
  }

  /** A message was lost, or may have been: probe again for the index at which the logs match. */
  probe(): void {
    if (this.#state === "snapshot") return;
    this.#enter("probe");
    this.#next = this.#resumeIndex;
  }

  /**
   * The connection broke. The follower may come back with fewer entries than before (a damaged record, a wiped disk),
   * so its `match` no longer counts. That is safe: the commit index never decreases, and the leader only counts fewer
   * copies for a while.
   */
  forget(): void {
    this.#next = this.#resumeIndex;
    this.#match = logIndex(0);
    this.round = 0;
    this.isFast = false;
    this.sentCommit = 0;
    this.#enter("probe");
  }

  snapshot(): void {
    this.#enter("snapshot");
  }

  /**
   * A snapshot transfer ended. `index` is the snapshot's last index; undefined: the transfer failed. The follower may
   * have rejected it because it has newer entries, so after a failure the log is retried from its beginning at `first`.
   */
  snapshotEnded(index: LogIndex | undefined, first: LogIndex): void {
    if (this.#state !== "snapshot") return;
    this.#enter("probe");
    this.#next = logIndex(Math.max(this.#match + 1, index === undefined ? first : index + 1));
  }

  /**
   * The index from which to continue. If `match` is unknown, the follower need not be empty: keep the old position
   * until it responds. Otherwise every briefly disconnected follower would get a snapshot.
   */
  get #resumeIndex(): LogIndex {
    return this.#match > 0 ? logIndex(this.#match + 1) : this.#next;
  }

  /**
   * The follower reports less than it once acknowledged. One such response may be stale. Several in a row mean that it
   * has lost entries. Then this returns true, and the leader goes back to `candidate`.
   */
  contradicted(candidate: LogIndex): boolean {
    this.#contradictions++;
    if (this.#contradictions < CONTRADICTIONS_MAX || candidate >= this.#match) return false;
    this.#contradictions = 0;
    this.#match = logIndex(0);
    this.#enter("probe");
    this.#next = logIndex(candidate + 1);
    return true;
  }

  #enter(state: ProgressState): void {
    this.#state = state;
    this.#inflight = [];
    this.#inflightBytes = 0;
    this.#probeSentMs = undefined;
  }
}
