/**
 * Random runs of Raft in clusters of one to seven nodes, each from its own seed (`core-fuzz.ts`). The invariants of
 * `safety.ts` are checked after every step. When the faults end, the cluster must make progress.
 */
// @slow
import { describe, expect, test } from "vitest";
import type { CoreFactory } from "../../src/consensus/contract/core.ts";
import { recoverRaft } from "../../src/consensus/raft/raft.ts";
import { raftAdapter } from "../scenario/raft-adapter.ts";
import type { ProtocolAdapter } from "../scenario/safety.ts";
import { testSeeds } from "../sim/lib/seeds.ts";
import { emptyTally, type FuzzTally, fuzz } from "./core-fuzz.ts";

interface Core {
  readonly name: string;
  readonly factory: CoreFactory;
  readonly adapter: ProtocolAdapter | undefined;
}

const cores: readonly Core[] = [{ name: "raft", factory: recoverRaft, adapter: raftAdapter }];

const SEEDS = 150;
const STEPS = 300;

describe.each(cores)("$name, at random", ({ factory, adapter }) => {
  const total = emptyTally();

  for (const nodes of [1, 3, 5, 7]) {
    const tally = emptyTally();
    testSeeds(
      `${nodes} nodes break no invariant and make progress after healing`,
      { usual: SEEDS },
      (seed) => {
        fuzz({ factory, adapter, seed, nodes, steps: STEPS }, tally);
      },
      () => {
        add(total, tally);
        expect(tally.commits).toBeGreaterThan(SEEDS);
      },
    );
  }

  describe("a lease never allows a stale read, whatever else fails", () => {
    const tally = emptyTally();
    testSeeds(
      "in each seed",
      { usual: SEEDS },
      (seed) => {
        fuzz({ factory, adapter, seed, nodes: 2 + (seed % 4), steps: STEPS, leaseMs: 90 }, tally);
      },
      () => {
        add(total, tally);
        expect(tally.reads).toBeGreaterThan(SEEDS);
      },
    );
  });

  for (const nodes of [3, 5]) {
    const tally = emptyTally();
    testSeeds(
      `${nodes} nodes lose data directories, break no invariant, and in the end all vote again`,
      { usual: SEEDS },
      (seed) => {
        fuzz({ factory, adapter, seed, nodes, steps: STEPS, storm: seed % 2 === 0, wipes: true }, tally);
      },
      () => {
        add(total, tally);
        expect(tally.commits).toBeGreaterThan(SEEDS);
        expect(tally.bindings).toBeGreaterThan(SEEDS);
      },
    );
  }

  test.each([400029, 400687])("members/none-blank: voters without entries elect no second leader, seed %i", (seed) => {
    for (const nodes of [3, 5])
      fuzz({ factory, adapter, seed, nodes, steps: STEPS, storm: seed % 2 === 0, wipes: true });
  });

  test("a seed gives the same run twice", () => {
    const run = (): readonly string[] => {
      const lines: string[] = [];
      const observe = (line: string): number => lines.push(line);
      fuzz({ factory, adapter, seed: 42, nodes: 5, steps: STEPS, observe });
      return lines;
    };
    expect(run()).toEqual(run());
  });

  test("the runs took the rare paths", () => {
    for (const [path, times] of Object.entries(total)) {
      if (path !== "blocked") expect(times, path).toBeGreaterThan(0);
    }
    // A run that may end without a leader shows nothing about recovery, so there must be few of them.
    expect(total.blocked).toBeLessThan((SEEDS * 5) / 25);
  });
});

function add(total: FuzzTally, part: FuzzTally): void {
  for (const [path, times] of Object.entries(part)) total[path as keyof FuzzTally] += times; // keys of the same record
}
