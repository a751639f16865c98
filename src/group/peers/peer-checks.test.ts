/** Heartbeats of one node with many peers. `test/sim/scale.test.ts` has whole clusters. */
import { describe, expect, test } from "vitest";
import { type NodeId, nodeId } from "../../base/ids.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { ConnectionActivity, ConnectionHeartbeats } from "./connection-heartbeats.ts";

/** A peer whose turn comes only after four seconds. */
const FAR = nodeId(90);

/** Node 1 with 99 peers, which respond to heartbeats except for `silent`. */
function rig(silent?: NodeId) {
  const clock = new ManualClock();
  const open = new Map(Array.from({ length: 99 }, (_, i) => [nodeId(i + 2), new ConnectionActivity(0)]));
  const pinged: NodeId[] = [];
  const announced: NodeId[] = [];
  const heartbeats = new ConnectionHeartbeats(
    clock,
    { everyMs: 100, failAfterMs: 1_000 },
    {
      self: nodeId(1),
      announce: (suspect) => void announced.push(suspect),
      connections: () =>
        [...open].map(([peer, activity]) => ({
          ...{ peer, activity, isSending: true },
          ping: () => {
            pinged.push(peer);
            activity.hasReceived ||= peer !== silent;
          },
          close: () => void open.delete(peer),
        })),
    },
  );
  heartbeats.begin();
  return { clock, open, pinged, announced, heartbeats };
}

describe("PeerChecks", () => {
  test("sends two heartbeats per round, and reaches every peer (checks/bounded)", async () => {
    const { clock, open, pinged, announced } = rig();
    await clock.advance(10_000);
    expect(pinged).toHaveLength(200);
    expect([new Set(pinged).size, open.size, announced.length]).toEqual([99, 99, 0]);
  });

  test("notifies the others once about a silent peer, and closes its connection (checks/suspicion-spreads)", async () => {
    const { clock, open, announced } = rig(FAR);
    await clock.advance(5_000);
    expect([announced, open.has(FAR)]).toEqual([[FAR], true]);
    await clock.advance(1_000);
    expect([announced, open.has(FAR)]).toEqual([[FAR], false]);
  });

  test.each([true, false])("checks a suspect itself, and tells nobody; silent: %s", async (isSilent) => {
    const { clock, open, pinged, announced, heartbeats } = rig(isSilent ? FAR : undefined);
    heartbeats.checks.suspect(FAR);
    await clock.advance(1_300);
    expect([pinged.includes(FAR), open.has(FAR), announced]).toEqual([true, !isSilent, []]);
  });

  test.each([
    ["does not respond to a call", { hasCalled: true }],
    ["gets much data", { sentBytes: 100_000 }],
  ])("checks a peer that %s (checks/on-demand)", async (_, traffic) => {
    const { clock, open } = rig(FAR);
    await clock.advance(100);
    Object.assign(open.get(FAR) ?? {}, traffic);
    await clock.advance(1_500);
    expect(open.has(FAR)).toBe(false);
  });
});
