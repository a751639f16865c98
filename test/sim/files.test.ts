/** Contents of files on whole nodes under faults. `lib/files-scenario.ts` says what must hold. */
import { describe, expect, test } from "vitest";
import type { Fault, FaultKind } from "../../src/sim/faults/faults.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { filesScenario } from "./lib/files-scenario.ts";

const firstSeed = Number(process.env["ALTHING_FILES_SEED"] ?? 1);
const isLong = process.env["ALTHING_LONG"] === "1";
const seeds = Number(process.env["ALTHING_FILES_SEEDS"] ?? (isLong ? 500 : 2));

const faults: readonly FaultKind[] = [
  "crash",
  "pause",
  "partition",
  "severance",
  "clog",
  "reset",
  "slow-disk",
  "stalled-disk",
  "sync-error",
  "full-disk",
  "rot",
  "wipe",
  "kill-at-write",
];

describe("files under faults", () => {
  test.each(Array.from({ length: seeds }, (_, i) => firstSeed + i))(
    "no acknowledged byte is lost, seed %i",
    async (seed) => {
      const consensus = seed % 2 === 1 ? "raft" : "paxos";
      const nodes = seed % 4 === 0 ? 5 : 3;
      const scenario = filesScenario(seed, { consensus, nodes, durationMs: 2_500, clients: 3, faults });
      await runSimulation(scenario);
      expect(scenario.tally.stored).toBeGreaterThan(0);
    },
  );

  /**
   * Node 3 is away while files are stored and deleted. Then clients only read, and the nodes release what was deleted, audit their disks, and complete the
   * copies of node 3. One of them dies at one of its writes or messages. Long runs go through them until there are no more.
   */
  test.each([
    ["write", 1],
    ["send", 40],
  ] as const)(
    "a node that dies at any %s of a release, an audit or a repair leaves neither gaps nor garbage",
    async (what, stride) => {
      const diesAt = async (node: number, step: number): Promise<boolean> => {
        const kill = { atMs: 1_000, node, mode: step % 2 === 0 ? "power" : "process", downMs: 300 } as const;
        const faults: readonly Fault[] = [
          { type: "crash", atMs: 150, node: 3, mode: "process", downMs: 700 },
          what === "write"
            ? { ...kill, type: "kill-at-write", write: step, when: step % 4 < 2 ? "before" : "after" }
            : { ...kill, type: "kill-at-send", send: step },
        ];
        const options = { consensus: "raft", durationMs: 4_500, busyMs: 900, clients: 3, faults } as const;
        const scenario = filesScenario(2, options); // a seed whose clients delete something in so short a time
        const { trace } = await runSimulation(scenario);
        expect(scenario.tally.deleted).toBeGreaterThan(0);
        return trace.counts.get("killed") === 2; // otherwise the node has no such step
      };
      for (const node of isLong ? [1, 2, 3] : [1]) {
        let deaths = 0;
        for (let step = stride; await diesAt(node, step); step += stride) {
          deaths++;
          if (!isLong) break;
        }
        expect(deaths, `node ${node} died`).toBeGreaterThan(0);
      }
    },
  );

  test("a power cut of all nodes, at whichever write, loses nothing that was acknowledged", async () => {
    let [stored, names] = [0, 0];
    for (let write = 1; write <= (isLong ? 400 : 60); write += isLong ? 1 : 12) {
      const cuts = [1, 2, 3].map(
        (node): Fault => ({
          type: "kill-at-write",
          atMs: 600,
          node,
          write: write + 3 * node,
          when: write % 2 === 0 ? "after" : "before",
          mode: "power",
          downMs: 100 * node,
        }),
      );
      const scenario = filesScenario(write, { consensus: "raft", durationMs: 1_200, clients: 2, faults: cuts });
      await runSimulation(scenario);
      stored += scenario.tally.stored;
      names += scenario.tally.names;
    }
    expect(stored).toBeGreaterThan(20);
    expect(names).toBeGreaterThan(20);
  });
});
