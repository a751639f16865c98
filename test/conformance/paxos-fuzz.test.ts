/**
 * Random runs of Paxos in clusters of one to seven nodes, each from its own seed. The invariants of `paxos-cluster.ts`
 * are checked after every step. When the faults end, the cluster must make progress. There are runs with majorities and
 * changing members, with other quorums, and with members that only accept.
 */
// @slow

import { describe, expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { type NodeId, nodeId } from "../../src/base/ids.ts";
import { type Configuration, incomingVoters } from "../../src/consensus/contract/configuration.ts";
import type { CoreFactory } from "../../src/consensus/contract/core.ts";
import { paxosWith, recoverPaxos } from "../../src/consensus/paxos/core-factory.ts";
import type { QuorumSpec } from "../../src/consensus/quorum/quorum-spec.ts";
import { type QuorumSystem, quorumSystem } from "../../src/consensus/quorum/quorum-system.ts";
import { testSeeds } from "../sim/lib/seeds.ts";
import { paxosFuzz } from "./paxos-fuzz.ts";

const SEEDS = 60;
const STEPS = 300;

const n = nodeId;
const shapes: readonly { readonly name: string; readonly nodes: number; readonly spec: QuorumSpec }[] = [
  { name: "4 voters, 3 in phase 1, 2 in phase 2", nodes: 4, spec: { type: "sizes", phase1: 3, phase2: 2 } },
  { name: "6 voters, 4 in phase 1, 3 in phase 2", nodes: 6, spec: { type: "sizes", phase1: 4, phase2: 3 } },
  {
    name: "a grid of two rows",
    nodes: 4,
    spec: {
      type: "grid",
      rows: [
        [n(1), n(2)],
        [n(3), n(4)],
      ],
    },
  },
  {
    name: "weighted voters",
    nodes: 4,
    spec: {
      type: "weighted",
      weights: [3, 1, 1, 1].map((weight, i) => ({ id: n(i + 1), weight })),
      phase1: 4,
      phase2: 3,
    },
  },
  {
    name: "three zones, one may be lost",
    nodes: 6,
    spec: {
      type: "zones",
      zones: [
        [n(1), n(2)],
        [n(3), n(4)],
        [n(5), n(6)],
      ],
      zonesLost: 1,
    },
  },
];

const withAcceptors = (ids: ReadonlySet<NodeId>): CoreFactory => {
  const acceptor = paxosWith({ logOnly: true });
  return (options, recovered, nowMs) => (ids.has(options.id) ? acceptor : recoverPaxos)(options, recovered, nowMs);
};

describe("Paxos, at random", () => {
  const total: Record<string, number> = {};
  const add = (part: Readonly<Record<string, number>>): void => {
    for (const [what, times] of Object.entries(part)) total[what] = (total[what] ?? 0) + times;
  };

  for (const nodes of [1, 3, 5, 7]) {
    testSeeds(
      `${nodes} nodes break no invariant and make progress after healing`,
      { usual: SEEDS },
      (seed) => {
        add(paxosFuzz({ factory: recoverPaxos, seed, nodes, steps: STEPS }));
      },
      () => {
        expect(total["commits"]).toBeGreaterThan(SEEDS);
      },
    );
  }

  for (const { name, nodes, spec } of shapes) {
    const verdictOf = (configuration: Configuration) => quorumSystem(spec, incomingVoters(configuration));
    const quorumsOf = (configuration: Configuration): QuorumSystem => {
      const verdict = verdictOf(configuration);
      assert(verdict.type === "system", "a shape whose quorums meet", verdict);
      return verdict.system;
    };
    const factory = paxosWith({ quorumsOf: verdictOf });
    testSeeds(`quorums of another shape: ${name}`, { usual: SEEDS / 2 }, (seed) => {
      add(paxosFuzz({ factory, seed, nodes, steps: STEPS, changes: false, quorumsOf }));
    });
  }

  describe("a member that only accepts never leads, and the others make progress with it", () => {
    const acceptorOnly = paxosWith({ acceptorOnly: true });
    const factory: CoreFactory = (options, recovered, nowMs) =>
      (options.id === 3 ? acceptorOnly : recoverPaxos)(options, recovered, nowMs);
    testSeeds("in each seed", { usual: SEEDS / 2 }, (seed) => {
      const part = paxosFuzz({ factory, seed, nodes: 3, steps: STEPS, changes: false });
      expect(part["leads 3"]).toBeUndefined();
      add(part);
    });
  });

  for (const { nodes, acceptors } of [
    { nodes: 3, acceptors: [3] },
    { nodes: 5, acceptors: [4, 5] },
    { nodes: 5, acceptors: [2, 4] },
    { nodes: 7, acceptors: [1, 3, 6] },
  ]) {
    const ids = new Set(acceptors.map((id) => n(id)));
    const part: Record<string, number> = {};
    testSeeds(
      `${nodes} nodes, of which ${acceptors.join(" and ")} keep a log and no state, while members change`,
      { usual: SEEDS },
      (seed) => {
        const run = paxosFuzz({ factory: withAcceptors(ids), seed, nodes, steps: STEPS, acceptors: ids });
        for (const id of ids) expect(run[`leads ${id}`]).toBeUndefined();
        for (const [what, times] of Object.entries(run)) part[what] = (part[what] ?? 0) + times;
      },
      () => {
        for (const path of ["commits", "moved", "changes", "installs", "damages", "repaired"]) {
          expect(part[path] ?? 0, path).toBeGreaterThan(0);
        }
        expect(part["blocked"] ?? 0).toBeLessThan(SEEDS / 4);
      },
    );
  }

  test("a seed gives the same run twice", () => {
    const run = (): readonly string[] => {
      const lines: string[] = [];
      paxosFuzz({ factory: recoverPaxos, seed: 42, nodes: 5, steps: STEPS, observe: (line) => lines.push(line) });
      return lines;
    };
    const first = run();
    expect(first.length).toBeGreaterThan(100);
    expect(run()).toEqual(first);
  });

  test("the runs took the rare paths", () => {
    const rare = [
      "leaders",
      "commits",
      "crashes",
      "reads",
      "changes",
      "eras",
      "trims",
      "installs",
      "damages",
      "repaired",
    ];
    for (const path of rare) expect(total[path] ?? 0, path).toBeGreaterThan(0);
    expect(total["blocked"] ?? 0).toBeLessThan((SEEDS * 4) / 20);
  });
});
