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
import { ByteReader } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { GroupId, NodeId } from "../../base/ids.ts";
import { CallService, type NodeCalls } from "../../group/peers/node-calls.ts";
import type { Clock } from "../../ports/clock.ts";
import { BUSY_TABLETS_CALL, encodeTabletCall, SERVED, type TabletCall, tabletIds } from "./tablet-call-wire.ts";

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
  async call(replicas: readonly NodeId[], call: TabletCall, timeoutMs: number): Promise<Uint8Array | undefined> {
    const { calls, clock, leaderOf } = this.#options;
    const bytes = encodeTabletCall(call);
    const untilMs = clock.monotonicMs() + timeoutMs;
    const known = leaderOf(call.tablet);
    const others = replicas.toSorted((a, b) => Number(a === this.#slow) - Number(b === this.#slow));
    const order = known === undefined ? others : [known, ...others.filter((id) => id !== known)];
    for (const id of order) {
      const leftMs = untilMs - clock.monotonicMs();
      if (leftMs <= 0) return undefined;
      try {
        const response = await calls.call(id, CallService.tabletCalls, bytes, { timeoutMs: leftMs });
        if (new ByteReader(response).u8() === SERVED) return response.subarray(1);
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
      const response = await this.#options.calls.call(node, CallService.tabletCalls, encodeTabletCall(call), {
        timeoutMs,
      });
      return response[0] === SERVED ? response[1] === 1 : undefined;
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error;
      return error.code === "CLOSED" ? false : undefined; // handover/no-return
    }
  }

  /** The tablets led by the node in which transactions wait or have prepared. Undefined: it does not respond. */
  async busyTablets(node: NodeId, timeoutMs: number): Promise<readonly GroupId[] | undefined> {
    try {
      return tabletIds.decode(
        await this.#options.calls.call(node, CallService.tabletCalls, BUSY_TABLETS_CALL, { timeoutMs }),
      );
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error;
      return undefined;
    }
  }
}
