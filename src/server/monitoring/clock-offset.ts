/**
 * Compares this node's wall clock with that of the cluster's leader, by one call for each scrape.
 * Source  Cristian 1989, "Probabilistic clock synchronization": the remote reading was taken between the sending of the
 *         request and the arrival of the response.
 *
 * clock-offset/lower-bound. The result is the smallest offset that is consistent with the readings. So a slow network
 *     or a starved process never looks like a wrong clock.
 */
import * as c from "../../base/codec.ts";
import type { NodeId } from "../../base/ids.ts";
import { CallService, type NodeCalls } from "../../group/peers/node-calls.ts";
import { defineCall } from "../../group/peers/typed-call.ts";
import type { Clock } from "../../ports/clock.ts";

const TIMEOUT_MS = 500;
const clockCall = defineCall(CallService.clock, c.nothing, c.f64);

/** Returns a function that measures how many ms this clock is ahead of a node's. Undefined: it has not responded. */
export function clockOffsets(
  calls: NodeCalls,
  clock: Pick<Clock, "wallMs">,
): (node: NodeId) => Promise<number | undefined> {
  clockCall.handle(calls, () => clock.wallMs());
  return async (node) => {
    const sentMs = clock.wallMs();
    const [result] = await clockCall.each(calls, [node], undefined, { timeoutMs: TIMEOUT_MS });
    const remoteMs = result?.response;
    if (remoteMs === undefined) return undefined;
    return Math.max(0, sentMs - remoteMs) + Math.min(0, clock.wallMs() - remoteMs); // clock-offset/lower-bound
  };
}
