/**
 * Compares this node's wall clock with that of the cluster's leader, by one call for each scrape.
 * Source  Cristian 1989, "Probabilistic clock synchronization": the remote reading was taken between the sending of the
 *         request and the arrival of the response.
 *
 * clock-offset/lower-bound. The result is the smallest offset that is consistent with the readings. So a slow network
 *     or a starved process never looks like a wrong clock.
 */
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { CallService, type NodeCalls } from "../../group/peers/node-calls.ts";
import type { Clock } from "../../ports/clock.ts";

const TIMEOUT_MS = 500;

/** Returns a function that measures how many ms this clock is ahead of a node's. Undefined: it has not responded. */
export function clockOffsets(
  calls: NodeCalls,
  clock: Pick<Clock, "wallMs">,
): (node: NodeId) => Promise<number | undefined> {
  calls.handle(CallService.clock, () => Promise.resolve(new ByteWriter(8).f64(clock.wallMs()).finish()));
  return async (node) => {
    const sentMs = clock.wallMs();
    try {
      const response = await calls.call(node, CallService.clock, EMPTY_BYTES, { timeoutMs: TIMEOUT_MS });
      const remoteMs = new ByteReader(response).f64();
      return Math.max(0, sentMs - remoteMs) + Math.min(0, clock.wallMs() - remoteMs); // clock-offset/lower-bound
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error;
      return undefined;
    }
  };
}
