/**
 * Random runs of Paxos that start with quorums of any kind and change them, alone or together with the members (`fuzz`
 * with `quorums`). `PaxosSafetyChecker` reads the quorums of each era from its chosen stop entry. Some changes
 * ask for quorums that do not overlap; if a core accepted one, paxos-safety/chosen-is-found would fail.
 */
// @slow
import { describe, expect, test } from "vitest";
import { nodeId } from "../../src/base/ids.ts";
import type { CoreEvent } from "../../src/consensus/contract/core.ts";
import { recoverPaxos } from "../../src/consensus/paxos/core-factory.ts";
import { recoverRaft } from "../../src/consensus/raft/raft.ts";
import { Cluster, type Fact } from "../scenario/cluster.ts";
import { paxosAdapter } from "../scenario/paxos-adapter.ts";
import { raftAdapter } from "../scenario/raft-adapter.ts";
import { testSeeds } from "../sim/lib/seeds.ts";
import { emptyTally, fuzz, fuzzMember } from "./core-fuzz.ts";

const SEEDS = 60;
const STEPS = 300;

describe("Paxos, with quorums that change", () => {
  const kinds = new Set<string>();
  let refused = 0;
  const configurations = (fact: Fact): void => {
    if (fact.type === "event") note(fact.event);
  };
  const note = (event: CoreEvent): void => {
    if (event.type === "configuration") kinds.add(event.configuration.quorums?.type ?? "majority");
    if (event.type === "ignored" && event.message === "change") refused++;
  };

  for (const nodes of [3, 4, 5, 7]) {
    const tally = emptyTally();
    const observe = (_line: string, fact: Fact): void => configurations(fact);
    testSeeds(
      `${nodes} nodes break no invariant and make progress after healing`,
      { usual: SEEDS },
      (seed) => {
        const run = { factory: recoverPaxos, adapter: paxosAdapter, nodes, steps: STEPS, storm: true, quorums: true };
        fuzz({ ...run, seed, observe }, tally);
      },
      () => {
        expect(tally.commits).toBeGreaterThan(SEEDS);
        expect(tally.changes).toBeGreaterThan(SEEDS / 8);
        expect(tally.blocked).toBeLessThan(SEEDS / 3);
      },
    );
  }

  test("the runs used all kinds of quorums, and rejected some", () => {
    expect([...kinds].sort()).toEqual(["grid", "majority", "sizes", "weighted", "zones"]);
    expect(refused).toBeGreaterThan(0);
  });
});

test("Raft rejects quorums other than majorities, and takes majorities", () => {
  const members = [1, 2, 3].map((id) => fuzzMember(nodeId(id)));
  const cluster = new Cluster({
    factory: recoverRaft,
    adapter: raftAdapter,
    founders: { members, outgoing: [] },
    random: (id) => () => id / 10,
    observe: () => undefined,
  });
  expect(cluster.runUntil(() => cluster.leader !== undefined, 5_000)).toBe(true);
  const leader = cluster.leader ?? nodeId(1);
  cluster.run(500);
  expect(cluster.change(leader, members, { type: "sizes", phase1: 2, phase2: 2 })).toEqual({
    type: "rejected",
    reason: "invalid-members",
    leader,
    why: "quorums other than majorities need Paxos",
  });
  expect(cluster.change(leader, members, { type: "majority" }).type).toBe("accepted");
});
