import { describe, expect, test } from "vitest";
import type { ClusterEventType } from "../../src/api/node.ts";
import { happeningsOf, leadershipOf, type Observation } from "./agreement.ts";

const voters = [1, 2, 3];

describe("console/majority-facts: the leader", () => {
  const of = (...views: readonly (readonly [leader: number, term: number])[]) =>
    leadershipOf(
      views.map(([leader, term], i) => ({ observer: i + 1, leader, term })),
      voters,
    );

  test("is the majority's, whatever the term of an isolated node", () => {
    for (const term of [1, 2, 9])
      expect(of([0, term], [2, 2], [2, 2])).toEqual({ leader: 2, term: 2, observers: [2, 3], isFact: true });
    expect(of([1, 1], [3, 2], [3, 2])).toMatchObject({ leader: 3, isFact: true });
  });

  test("is missing only if a majority has none", () => {
    expect(of([1, 1], [0, 2], [0, 3])).toMatchObject({ leader: 0, isFact: true });
    expect(of([0, 1])).toMatchObject({ leader: 0, observers: [1], isFact: false });
    expect(of([0, 5], [3, 2])).toMatchObject({ leader: 3, observers: [2], isFact: false });
  });

  test("is not confirmed by nodes that do not vote", () => {
    expect(of([1, 1], [0, 1], [3, 2], [1, 1], [1, 1])).toMatchObject({ leader: 3, isFact: false });
  });
});

describe("console/majority-facts: events", () => {
  const seen = (
    second: number,
    observer: number,
    type: ClusterEventType,
    node: number,
    term?: number,
  ): Observation => ({
    ...{ number: second, atMs: 1_000 * second, observer, type, node },
    ...(term !== undefined && { term }),
  });
  const factsOf = (...observations: readonly Observation[]): readonly string[] =>
    happeningsOf(observations, voters).flatMap(({ type, node, isFact }) => (isFact ? [`${type} ${node}`] : []));

  test("an isolated follower was unreachable, and nothing else has happened", () => {
    const facts = factsOf(
      ...voters.map((id) => seen(0, id, "leader-won", 2, 1)),
      ...[seen(10, 1, "node-lost", 2), seen(10, 1, "node-lost", 3), seen(10, 2, "node-lost", 1)],
      ...[seen(11, 3, "node-lost", 1), seen(11, 1, "leader-lost", 2)],
      ...[seen(20, 1, "node-back", 2), seen(20, 2, "node-back", 1), seen(21, 3, "node-back", 1)],
      seen(21, 1, "leader-won", 2, 1),
    );
    expect(facts).toEqual(["leader-won 2", "node-lost 1", "node-back 1"]);
  });

  test("one node that reports twice is no majority, and a term has one election", () => {
    expect(factsOf(seen(0, 1, "node-lost", 2), seen(1, 1, "node-lost", 2))).toEqual([]);
    const won = (second: number) => [1, 3].map((id) => seen(second, id, "leader-won", 2, 1));
    expect(factsOf(...won(0), ...won(60))).toEqual(["leader-won 2"]);
  });
});
