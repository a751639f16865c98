/**
 * The arithmetic of the timestamp oracle: which timestamps a reservation in the log grants, and which of them the
 * leader issues next. Timestamps are microseconds since 1970. They track the leader's clock, but are not exactly its
 * time.
 * Source  Peng & Dabek 2010 (Percolator), section 2.3: the leader reserves a range of timestamps through the log, and
 *         then issues them from memory. Two things are added here: a reservation is an interval, so one that is applied
 *         late overlaps with no other; and a wrong clock can advance the timestamps only by limited steps.
 *
 * oracle/disjoint-reservations. The bound in the replicated state only increases. A reservation grants the timestamps
 *     above the old bound, up to the new one. So no two reservations overlap, whichever leaders made them.
 * oracle/issue-once. A window issues each timestamp once, in ascending order, and only reserved ones.
 * oracle/paced-clock. After the first reservation, the leader's clock advances the timestamps by at most
 *     `RESERVED_MAX_US` per `PACE_MS` (on the monotonic clock). If the clock stops or jumps back, no caller waits: the
 *     next timestamp is the last one plus 1.
 * oracle/confirmed-clock. Timestamps that lag skip to the time of day if a majority of the voters agree on it.
 *     Otherwise they would lag after every idle period, outage or suspend, and a read or a restore at a point in time
 *     would include later writes. After a pause, requests wait for the skip.
 *
 * Why the bound is durable before a timestamp is used (times in seconds, a window is 3 s):
 *
 *     node 1 leads, its clock is at 100.0; it reserves 100.0 … 103.0 through the log, and the bound is 103.0
 *     node 1 issues 100.2 from memory, and crashes
 *     node 2 leads, its clock is at 100.1; it reserves 103.0 … 106.0, and its first timestamp is just above 103.0
 *
 * Without the bound, node 2 would begin at its own clock and issue 100.2 a second time.
 */
import { assert } from "../../base/assert.ts";
import { TIMESTAMP_MAX } from "../../base/timestamp.ts";

/** How far a reservation goes beyond the clock, or beyond the last timestamp if that is ahead of the clock. */
export const WINDOW_US = 3_000_000;
/**
 * The last second of a window is a reserve: the clock never advances the timestamps into it. Only increments by one use
 * it, until the next reservation is applied.
 */
export const TAIL_US = 1_000_000;
/** The next reservation is made when the timestamps, or the clock, are this close to the end of their part. */
export const RENEW_US = 500_000;
/** The maximum number of timestamps per request. They always fit into the last part of a window. */
export const TIMESTAMPS_PER_REQUEST_MAX = 1_000_000;
/** The maximum number of timestamps per reservation. */
export const RESERVED_MAX_US = 10_000_000;
/**
 * The shortest time between two reservations that follow the clock. So a clock that is far ahead moves the timestamps
 * at most 20 times as fast as real time.
 */
export const PACE_MS = 500;
/** Later clock readings are clamped to this time, in the year 2112. So a wrong clock cannot exhaust the timestamps. */
export const CLOCK_MAX_US = 2 ** 52;
/** A restored cluster skips one hour, because the clock of the old cluster may have been ahead of the current one. */
export const RESTORE_GAP_US = 3_600_000_000;

const LAST_US = TIMESTAMP_MAX - 1;

/** Contains the timestamps t with after < t ≤ upTo. */
export interface Reservation {
  readonly after: number;
  readonly upTo: number;
}

/**
 * Applies a reservation up to `requested` (oracle/disjoint-reservations). The new bound is the `upTo` of the result.
 * The result is empty if `requested` is not above the bound: another leader, or an earlier attempt, has reserved those
 * timestamps. Only the first reservation of a cluster, and one with a confirmed clock, may end anywhere.
 */
export function reserve(bound: number, requested: number, isConfirmed = false): Reservation {
  const isFirst = bound === 0 || isConfirmed; // oracle/confirmed-clock
  const most = isFirst ? CLOCK_MAX_US + WINDOW_US : bound + RESERVED_MAX_US; // oracle/paced-clock
  const upTo = Math.max(bound, Math.min(requested, most, LAST_US));
  return { after: Math.max(bound, upTo - RESERVED_MAX_US), upTo };
}

/** The bound after a restore at `wallUs`: above every timestamp that the old cluster issued after the backup. */
export function restoredBound(bound: number, wallUs: number): number {
  return Math.min(Math.max(bound, clampClock(wallUs)) + RESTORE_GAP_US, LAST_US);
}

/** Clamps a clock reading to the range of timestamps that the oracle accepts. */
function clampClock(wallUs: number): number {
  return Math.min(Math.max(0, Math.floor(wallUs)), CLOCK_MAX_US);
}

/** The timestamps that one leader may issue in one term. Initially empty. */
export class TimestampWindow {
  #last = 0;
  #upTo = 0;
  /** The clock may move the timestamps up to here. */
  #clockMax = 0;
  /** When the last reservation that follows the clock was requested, on the monotonic clock. */
  #followedMs = Number.NEGATIVE_INFINITY;
  /** The last requested reservation follows the clock. */
  #follows = false;

  /** oracle/confirmed-clock: the reserved timestamps are from before a pause. */
  isOutdated(wallUs: number, nowMs: number): boolean {
    return wallUs > this.#upTo && (nowMs - this.#followedMs) * 1_000 > WINDOW_US;
  }

  add({ after, upTo }: Reservation): void {
    assert(after <= upTo && upTo <= LAST_US, "a reservation is an interval", { after, upTo });
    if (after === upTo) return;
    assert(after >= this.#upTo, "oracle/disjoint-reservations: no overlap", { after, upTo, before: this.#upTo });
    // The timestamps in between were reserved by an attempt without a result. They are never issued.
    if (after > this.#upTo) this.#last = after;
    this.#upTo = upTo;
    if (this.#follows) this.#clockMax = Math.min(upTo - TAIL_US, this.#last + RESERVED_MAX_US); // oracle/paced-clock
  }

  /**
   * Takes `count` consecutive timestamps and returns the first one. It is the clock's time if that is ahead of the last
   * timestamp. Returns undefined if not enough timestamps are reserved.
   */
  take(count: number, wallUs: number): number | undefined {
    assert(isCount(count), "a request takes a valid number of timestamps", { count });
    const first = Math.max(this.#last + 1, Math.min(Math.floor(wallUs), this.#clockMax));
    const last = first + count - 1;
    if (last > this.#upTo) return undefined;
    assert(first > this.#last, "oracle/issue-once: timestamps rise", { first, last: this.#last });
    this.#last = last;
    return first;
  }

  /**
   * Where the next reservation must end, or undefined if none is needed now. One is needed when few timestamps are
   * left, when a request needs `missing` more, or when the clock reaches the limit up to which it may move the
   * timestamps. `bound` is the bound in this node's replica; `nowMs` is on the monotonic clock.
   */
  nextReservation(at: {
    readonly bound: number;
    readonly wallUs: number;
    readonly nowMs: number;
    readonly missing: number;
  }): number | undefined {
    const { bound, nowMs, missing } = at;
    const wall = clampClock(at.wallUs);
    const follows = wall > this.#clockMax - RENEW_US && nowMs - this.#followedMs >= PACE_MS; // oracle/paced-clock
    const isLow = missing > 0 || this.#upTo - this.#last < RENEW_US;
    if (!follows && !isLow) return undefined;
    this.#follows = follows;
    const count = Math.max(this.#last, bound);
    if (!follows) return count + WINDOW_US + missing;
    this.#followedMs = nowMs;
    return Math.max(count, wall) + WINDOW_US + missing;
  }
}

/** True if one request may take this many timestamps. */
export function isCount(count: number): boolean {
  return Number.isSafeInteger(count) && count >= 1 && count <= TIMESTAMPS_PER_REQUEST_MAX;
}
