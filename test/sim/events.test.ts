/**
 * Rows, files and their events on whole nodes under faults. `lib/events-scenario.ts` says what must hold.
 */
import { beforeAll } from "vitest";
import { Prng } from "../../src/base/prng.ts";
import { drawFaults, type Fault, type FaultKind } from "../../src/sim/faults/faults.ts";
import { loadParser } from "../../src/sql/syntax/parse-statement.ts";
import { eventsScenario } from "./lib/events-scenario.ts";
import { testSeeds } from "./lib/seeds.ts";
import { runSeeded } from "./lib/stalls.ts";

const DURATION_MS = 5_000;
const kinds: readonly FaultKind[] = ["crash", "pause", "partition", "clog", "reset", "slow-disk", "kill-at-write"];

beforeAll(loadParser);

/** Besides the drawn faults, each node dies once in the middle of a write: at another one in each seed. */
function faultsOf(seed: number): readonly Fault[] {
  const prng = new Prng(seed);
  const plan = { meanGapMs: 2_000, electionMs: 1_000, directories: [], rotPrefix: "blobs/", swarm: true };
  const kills = [1, 2, 3].map(
    (node): Fault => ({
      ...{ type: "kill-at-write", atMs: 1_000 * node + prng.below(500), node, write: 1 + prng.below(12) },
      when: prng.pick(["before", "after"] as const),
      ...{ mode: prng.pick(["process", "power"] as const), downMs: prng.between(10, 300) },
    }),
  );
  const drawn = drawFaults(prng, { ...plan, nodes: 3, durationMs: DURATION_MS, kinds });
  return [...drawn, ...kills].sort((a, b) => a.atMs - b.atMs);
}

testSeeds(
  "event-run/exactly-once, event-run/key-order, webhook/in-order: commits, files and runs agree",
  { usual: 2, long: 200 },
  async (seed) => {
    await runSeeded(eventsScenario(seed, faultsOf(seed), DURATION_MS));
  },
);
