/**
 * Rows, files and their events on whole nodes under faults. `lib/events-scenario.ts` says what must hold.
 * To run other seeds: `ALTHING_EVENTS_SEED=9 ALTHING_EVENTS_SEEDS=1 npx vitest run test/sim/events.test.ts`.
 */
import { beforeAll, test } from "vitest";
import { Prng } from "../../src/base/prng.ts";
import { drawFaults, type Fault, type FaultKind } from "../../src/sim/faults/faults.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { isLong } from "../../src/sim/testing/engines.ts";
import { loadParser } from "../../src/sql/syntax/parse-statement.ts";
import { eventsScenario } from "./lib/events-scenario.ts";

const firstSeed = Number(process.env["ALTHING_EVENTS_SEED"] ?? 1);
const seeds = Number(process.env["ALTHING_EVENTS_SEEDS"] ?? (isLong ? 200 : 2));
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

test.each(Array.from({ length: seeds }, (_, i) => firstSeed + i))(
  "event-run/exactly-once, event-run/key-order, webhook/in-order: commits, files and runs agree, seed %i",
  async (seed) => {
    await runSimulation(eventsScenario(seed, faultsOf(seed), DURATION_MS));
  },
);
