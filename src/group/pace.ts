/**
 * The pace of a node's failure detection. A node *rests* while its meta group does (`consensus/raft/rest.ts`) and none
 * of its other groups is awake. Heartbeats, housekeeping and the lag monitor then share one wake-up in each `restMs`.
 */
import { nextBeatMs } from "../base/beat.ts";
import type { Timings } from "../config/limits.ts";

export class Pace {
  /** Whether all nodes understand the frames of a resting one. */
  isAllowed: () => boolean = () => false;
  /** Whether the meta group rests, and no other group is awake. */
  isIdle: () => boolean = () => false;
  readonly #restMs: number;

  /** A lost heartbeat leaves time for another within the shortest election timeout, and a lease does not run out. */
  constructor({ heartbeatMs, electionMs, leaseMs }: Pick<Timings, "heartbeatMs" | "electionMs" | "leaseMs">) {
    const restMs = Math.min(4 * heartbeatMs, 0.4 * electionMs, leaseMs > 0 ? leaseMs / 2 : electionMs);
    this.#restMs = restMs > 2 * heartbeatMs ? restMs : 0;
  }

  /** The interval at rest. 0: this node does not rest. */
  get restMs(): number {
    return this.isAllowed() ? this.#restMs : 0;
  }

  /** The delay until the next shared wake-up. Undefined: the node is not resting. */
  delayMs(nowMs: number): number | undefined {
    return this.#restMs > 0 && this.isIdle() ? nextBeatMs(nowMs, this.#restMs) - nowMs : undefined;
  }
}
