/**
 * Calls the replicas of a tablet, on whatever nodes they are.
 * Owns    finding a replica that can respond. Leaves the encoding to `tablet-call-wire.ts` and the responses to
 *         `tablet-call-server.ts`.
 * Source  Birrell & Nelson 1984, section 3, as `group/peers/node-calls.ts`.
 *
 * Every call is idempotent: a command that `propose` retries detects that it was already applied.
 *
 * No call fails with CLOSED. Another node that shuts down replies with that code too, and a caller would take it for
 * the shutdown of its own node.
 */
import { AlthingError } from "../../base/errors.ts";
import type { GroupId, NodeId } from "../../base/ids.ts";
import type { NodeCalls } from "../../group/peers/node-calls.ts";
import type { Clock } from "../../ports/clock.ts";
import { type TabletCall, type TabletResponses, tabletCalls } from "./tablet-call-wire.ts";

export interface TabletCallClientOptions {
  readonly calls: NodeCalls;
  readonly clock: Clock;
  /** The tablet's leader, as far as this node knows. */
  readonly leaderOf: (tablet: GroupId) => NodeId | undefined;
}

export class TabletCallClient {
  readonly #options: TabletCallClientOptions;
  /** The last node that has used up the time of a call. Asked first, it would keep the others from being asked. */
  #slow: NodeId | undefined;

  constructor(options: TabletCallClientOptions) {
    this.#options = options;
  }

  /** Tries the replicas in order until one can respond. Undefined: none has responded in time. */
  async call<Call extends TabletCall>(
    replicas: readonly NodeId[],
    call: Call,
    timeoutMs: number,
  ): Promise<TabletResponses[Call["type"]] | undefined> {
    const { calls, clock, leaderOf } = this.#options;
    const untilMs = clock.monotonicMs() + timeoutMs;
    const known = leaderOf(call.tablet);
    const others = replicas.toSorted((a, b) => Number(a === this.#slow) - Number(b === this.#slow));
    const order = known === undefined ? others : [known, ...others.filter((id) => id !== known)];
    for (const id of order) {
      const leftMs = untilMs - clock.monotonicMs();
      if (leftMs <= 0) return undefined;
      try {
        const response = await tabletCalls.call(calls, id, call, { timeoutMs: leftMs });
        if (response !== undefined) return response;
      } catch (error) {
        if (!(error instanceof AlthingError)) throw error;
        if (error.code === "TIMEOUT") this.#slow = id;
      }
    }
    return undefined;
  }

  /** Asks a node whether it accepts the tablet's leadership. Undefined: it does not respond, or has no replica. */
  async accepts(
    node: NodeId,
    call: Extract<TabletCall, { readonly type: "admit" | "may-lead" }>,
    timeoutMs: number,
  ): Promise<boolean | undefined> {
    try {
      return await tabletCalls.call(this.#options.calls, node, call, { timeoutMs });
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error;
      return error.code === "CLOSED" ? false : undefined; // handover/no-return
    }
  }

  /** The tablets led by the node in which transactions wait or have prepared. Undefined: it does not respond. */
  async busyTablets(node: NodeId, timeoutMs: number): Promise<readonly GroupId[] | undefined> {
    try {
      return await tabletCalls.call(this.#options.calls, node, { type: "busy" }, { timeoutMs });
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error;
      return undefined;
    }
  }
}
