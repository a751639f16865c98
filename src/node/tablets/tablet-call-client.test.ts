import { expect, test } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { groupId, nodeId } from "../../base/ids.ts";
import type { NodeCalls } from "../../group/peers/node-calls.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { TabletCallClient } from "./tablet-call-client.ts";
import { SERVED } from "./tablet-call-wire.ts";

test("TabletCallClient asks a replica last once it has used up the time of a call", async () => {
  const clock = new ManualClock();
  const calls: NodeCalls = {
    call: async (to, _service, _request, options) => {
      if (to !== 1) return Uint8Array.of(SERVED, to);
      await clock.advance(options?.timeoutMs ?? 0);
      throw new AlthingError("TIMEOUT", "Cannot call node 1: it has not responded");
    },
    notify: () => undefined,
    handle: () => undefined,
  };
  const client = new TabletCallClient({ calls, clock, leaderOf: () => undefined });
  const call = (): Promise<unknown> => client.call([1, 2].map(nodeId), { type: "middle", tablet: groupId(1_000) }, 100);
  expect([await call(), await call()]).toEqual([undefined, Uint8Array.of(2)]);
});
