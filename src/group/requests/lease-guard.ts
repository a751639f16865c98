/**
 * The time at which a leader's lease is evaluated: the monotonic clock, advanced for two risks that the core cannot
 * see.
 * Source  Gray & Cheriton 1989, section 5 (a lease is unsafe if its holder's clock is slow); clock_gettime(2):
 *         CLOCK_MONOTONIC does not count the time that the system is suspended.
 *
 * lease-guard/wall-clock. If the wall clock has gained on the monotonic clock, the machine may have been suspended. No
 *     lease is then used until all earlier ones have expired. A wall clock that jumps ahead only costs some rounds.
 * lease-guard/shortest-lease. A lease lasts no longer than the shortest `leaseMs` of all nodes, because each follower
 *     promises only its own (election/lease-promise). So the setting can be changed in a rolling restart.
 */
import type { Clock } from "../../ports/clock.ts";

type Clocks = Pick<Clock, "monotonicMs" | "wallMs">;

/** The share of a lease that the wall clock may gain unnoticed. It is part of the followers' margin. */
const TOLERANCE = 0.1;

export class LeaseGuard {
  readonly #clock: Clocks;
  readonly #leaseMs: number;
  readonly #peers: { readonly shortestLeaseMs: number };
  /** The lowest difference between the two clocks since the last suspected suspension. */
  #offsetMs: number;
  #distrustedUntilMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clocks, leaseMs: number, peers: { readonly shortestLeaseMs: number }) {
    this.#clock = clock;
    this.#leaseMs = leaseMs;
    this.#peers = peers;
    this.#offsetMs = clock.wallMs() - clock.monotonicMs();
  }

  /** Milliseconds on the monotonic clock. Infinity: no lease holds. */
  nowMs(): number {
    const leaseMs = this.#leaseMs;
    if (leaseMs === 0) return Number.POSITIVE_INFINITY;
    const nowMs = this.#clock.monotonicMs();
    const offsetMs = this.#clock.wallMs() - nowMs;
    const hasGained = offsetMs > this.#offsetMs + leaseMs * TOLERANCE;
    if (hasGained) this.#distrustedUntilMs = nowMs + leaseMs; // lease-guard/wall-clock
    if (hasGained || offsetMs < this.#offsetMs) this.#offsetMs = offsetMs;
    if (nowMs < this.#distrustedUntilMs) return Number.POSITIVE_INFINITY;
    return nowMs + Math.max(0, leaseMs - this.#peers.shortestLeaseMs); // lease-guard/shortest-lease
  }
}
