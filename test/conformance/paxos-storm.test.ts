/**
 * Random runs of Paxos with the driver that also runs Raft (`core-fuzz.ts`) and the checks of
 * `PaxosSafetyChecker`. They share no code with `paxos-fuzz.ts`. Some have majorities, changing members, damaged logs
 * and lost promises; some other quorums; some members that only accept.
 */
// @slow
import { describe, expect, test } from "vitest";
import { nodeId } from "../../src/base/ids.ts";
import { incomingVoters } from "../../src/consensus/contract/configuration.ts";
import type { CoreFactory } from "../../src/consensus/contract/core.ts";
import { paxosWith, recoverPaxos } from "../../src/consensus/paxos/core-factory.ts";
import type { QuorumsOf } from "../../src/consensus/paxos/replica.ts";
import type { QuorumSpec } from "../../src/consensus/quorum/quorum-spec.ts";
import { quorumSystem } from "../../src/consensus/quorum/quorum-system.ts";
import { paxosAdapter, paxosAdapterWith } from "../scenario/paxos-adapter.ts";
import { testSeeds } from "../sim/lib/seeds.ts";
import { emptyTally, type FuzzTally, fuzz } from "./core-fuzz.ts";

const SEEDS = 24;
const STEPS = 400;

const n = nodeId;
const shapes: readonly { readonly name: string; readonly nodes: number; readonly spec: QuorumSpec }[] = [
  { name: "5 voters, 4 in phase 1, 2 in phase 2", nodes: 5, spec: { type: "sizes", phase1: 4, phase2: 2 } },
  { name: "4 voters, 2 in phase 1, 3 in phase 2", nodes: 4, spec: { type: "sizes", phase1: 2, phase2: 3 } },
  { name: "7 voters, 5 in phase 1, 3 in phase 2", nodes: 7, spec: { type: "sizes", phase1: 5, phase2: 3 } },
  {
    name: "weighted voters",
    nodes: 3,
    spec: {
      type: "weighted",
      weights: [2, 1, 1].map((weight, i) => ({ id: n(i + 1), weight })),
      phase1: 3,
      phase2: 2,
    },
  },
];

describe("Paxos, in storms", () => {
  const total = emptyTally();
  const add = (part: FuzzTally): void => {
    // Keys of the same record
    for (const [path, times] of Object.entries(part)) total[path as keyof FuzzTally] += times;
  };

  for (const nodes of [1, 3, 4, 5, 7]) {
    const tally = emptyTally();
    testSeeds(
      `${nodes} nodes break no invariant and make progress after healing`,
      { usual: SEEDS },
      (seed) => {
        fuzz({ factory: recoverPaxos, adapter: paxosAdapter, seed, nodes, steps: STEPS, storm: true }, tally);
      },
      () => {
        add(tally);
        expect(tally.commits).toBeGreaterThan(SEEDS);
      },
    );
  }

  for (const { name, nodes, spec } of shapes) {
    const quorumsOf: QuorumsOf = (configuration) => quorumSystem(spec, incomingVoters(configuration));
    const tally = emptyTally();
    const run = {
      factory: paxosWith({ quorumsOf }),
      adapter: paxosAdapterWith(quorumsOf),
      nodes,
      steps: STEPS,
      storm: true,
    };
    testSeeds(
      `quorums of another shape: ${name}`,
      { usual: SEEDS },
      (seed) => {
        fuzz({ ...run, seed, changes: false, damages: false }, tally);
      },
      () => {
        expect(tally.commits).toBeGreaterThan(SEEDS);
      },
    );
  }

  describe("with a member that only accepts, no invariant breaks and the others make progress", () => {
    const acceptor = paxosWith({ acceptorOnly: true });
    const factory: CoreFactory = (options, recovered, nowMs) =>
      (options.id === 3 ? acceptor : recoverPaxos)(options, recovered, nowMs);
    const tally = emptyTally();
    testSeeds(
      "in each seed",
      { usual: SEEDS },
      (seed) => {
        fuzz(
          { factory, adapter: paxosAdapter, seed, nodes: 3, steps: STEPS, storm: true, changes: false, damages: false },
          tally,
        );
      },
      () => {
        expect(tally.commits).toBeGreaterThan(SEEDS);
      },
    );
  });

  test("a pre-candidate that learns of its replacement does not campaign", () => {
    const run = { factory: recoverPaxos, adapter: paxosAdapter, nodes: 3, steps: STEPS, storm: true, wipes: true };
    expect(() => fuzz({ ...run, seed: 400_940 })).not.toThrow();
  });

  test("a damaged node's promise of the next era does not depose the leaders that must finish this one", () => {
    const run = { factory: recoverPaxos, adapter: paxosAdapter, nodes: 4, steps: STEPS, storm: true };
    expect(() => fuzz({ ...run, seed: 401_378 })).not.toThrow();
  });

  for (const nodes of [3, 5]) {
    const tally = emptyTally();
    testSeeds(
      `${nodes} nodes lose data directories, break no invariant, and in the end all vote again`,
      { usual: SEEDS },
      (seed) => {
        fuzz(
          { factory: recoverPaxos, adapter: paxosAdapter, seed, nodes, steps: STEPS, storm: true, wipes: true },
          tally,
        );
      },
      () => {
        add(tally);
        expect(tally.commits).toBeGreaterThan(SEEDS);
        expect(tally.bindings).toBeGreaterThan(SEEDS);
      },
    );
  }

  test("a seed gives the same run twice", () => {
    const run = (): readonly string[] => {
      const lines: string[] = [];
      const observe = (line: string): number => lines.push(line);
      fuzz({ factory: recoverPaxos, adapter: paxosAdapter, seed: 42, nodes: 5, steps: STEPS, storm: true, observe });
      return lines;
    };
    expect(run()).toEqual(run());
  });

  test("the runs took the rare paths", () => {
    for (const [path, times] of Object.entries(total)) {
      // Paxos never cuts off slots, and few runs are blocked.
      if (path !== "truncations" && path !== "blocked") expect(times, path).toBeGreaterThan(0);
    }
    expect(total.blocked).toBeLessThan((SEEDS * 5) / 20);
  });
});
