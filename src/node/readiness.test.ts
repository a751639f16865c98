import { expect, test } from "vitest";
import { AlthingError } from "../base/errors.ts";
import { nodeId } from "../base/ids.ts";
import { ManualClock } from "../sim/testing/manual-clock.ts";
import { Readiness } from "./readiness.ts";

/** Node 1 of five. `placements`: the replicas of each tablet. */
function rig(placements: readonly (readonly number[])[]) {
  const clock = new ManualClock();
  const state = { down: [] as number[], tabletVisits: 0, reads: [] as ((error: AlthingError | undefined) => void)[] };
  const tablets = placements.map((nodes) => ({ replicas: nodes.map(nodeId) }));
  const readiness = new Readiness({
    clock,
    meta: {
      leader: nodeId(2),
      onChange: () => () => undefined,
      whenReadable: (_, done) => void state.reads.push(done),
    },
    nodes: () => [1, 2, 3, 4, 5].map(nodeId),
    isReachable: (node) => !state.down.includes(node),
    tablets: () => {
      state.tabletVisits++;
      return tablets;
    },
    damagedReplicas: () => 0,
    copiesNeeded: () => 2,
  });
  const failed = (): readonly string[] => readiness.checks().flatMap(({ name, isOk }) => (isOk ? [] : [name]));
  return { clock, state, readiness, failed };
}

test("the oracle is ready only while reads of the meta group succeed (readiness/proven-by-a-read)", async () => {
  const { clock, state, failed } = rig([]);
  expect(failed()).toEqual(["oracle"]);
  state.reads.shift()?.(undefined);
  await clock.advance(1_000);
  expect(failed()).toEqual([]);
  state.reads.shift()?.(new AlthingError("TIMEOUT", "Cannot read: no response"));
  expect(failed()).toEqual(["oracle"]);
  await clock.advance(100);
  state.reads.shift()?.(undefined);
  expect(failed()).toEqual([]);
});

test("a node stays ready while half of the tablets are available (readiness/partial-loss-stays-ready)", async () => {
  const { clock, state, readiness, failed } = rig([
    [1, 2, 3],
    [1, 2, 4],
    [3, 4, 5],
  ]);
  state.reads.shift()?.(undefined);
  state.down = [4, 5];
  expect(readiness.checks()[1]).toEqual({
    name: "tablets",
    isOk: true,
    detail: "a majority of the replicas is unreachable for 1 of 3 tablets",
  });
  state.down = [2, 4, 5];
  await clock.advance(1_000);
  expect(failed()).toEqual(["tablets"]);
  state.down = [2, 3, 4, 5];
  expect(failed()).toEqual(["tablets", "files"]);
});

test("a thousand probes cause one read and one pass over the tablets (readiness/bounded-cost)", async () => {
  const { clock, state, failed } = rig(Array.from({ length: 10_000 }, () => [1, 2, 3]));
  state.reads.shift()?.(undefined);
  await clock.advance(60_000);
  expect(state.reads).toHaveLength(0);
  for (let i = 0; i < 1_000; i++) failed();
  expect([state.reads.length, state.tabletVisits]).toEqual([1, 0]);
  state.down = [5];
  for (let i = 0; i < 1_000; i++) failed();
  expect([state.reads.length, state.tabletVisits]).toEqual([1, 1]);
});
