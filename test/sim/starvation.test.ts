/**
 * A cluster on a machine with too little CPU: every process runs briefly and is then descheduled, again and again.
 * `ALTHING_REPORT=1` prints the counts.
 */
import { describe, expect, test } from "vitest";
import { Prng } from "../../src/base/prng.ts";
import { defaultTimings } from "../../src/config/limits.ts";
import { type ConsensusEngine, consensusEngines } from "../../src/config/node-config.ts";
import type { Fault } from "../../src/sim/faults/faults.ts";
import { splitAndGather, story } from "./lib/read-stories.ts";

const STARVED_MS = { from: 6_000, to: 66_000 };
const MEAN_PAUSE_MS = 300;

/**
 * Each node runs for 5 to 60 ms, and then waits for an exponentially distributed time of at most 1.5 s. Its I/O threads
 * need the CPU too, and miss every other turn.
 */
function starvation(seed: number): readonly Fault[] {
  const prng = new Prng(seed);
  const faults: Fault[] = [];
  for (const node of [1, 2, 3]) {
    for (let atMs = STARVED_MS.from; atMs < STARVED_MS.to;) {
      // Even, because the injector defers a pause of odd length. The disk would then stall while the process runs.
      const forMs = 2 * Math.round(Math.min(1_500, -Math.log(1 - prng.unit()) * MEAN_PAUSE_MS) / 2);
      const runMs = prng.between(5, 60);
      faults.push({ type: "pause", node, atMs, forMs });
      if (prng.chance(0.5)) faults.push({ type: "stalled-disk", node, atMs, forMs: forMs + runMs + 1 });
      atMs += forMs + runMs;
    }
  }
  return faults.sort((a, b) => a.atMs - b.atMs);
}

async function starve(consensus: ConsensusEngine, seed: number): Promise<Record<string, number>> {
  const counts: Record<string, number> = {};
  const count = (name: string): void => void (counts[name] = (counts[name] ?? 0) + 1);
  let isStarved = false;
  await story(
    {
      ...{ consensus, durationMs: STARVED_MS.to + 1_000, network: { datagram: undefined } },
      faults: starvation(seed),
      observe: (_, event) => {
        if (isStarved) count(event.type === "role" && event["role"] === "leader" ? "elected" : event.type);
      },
    },
    async (client, until) => {
      await splitAndGather(client, ["b", "c", "d"], 1);
      await until(STARVED_MS.from);
      isStarved = true;
      const endMs = client.nowMs + STARVED_MS.to - STARVED_MS.from;
      const write = async (key: string): Promise<void> => {
        while (client.nowMs < endMs) {
          const deadlineMs = client.nowMs + defaultTimings.callTimeoutMs;
          const call = await client.call(client.anyNode(), ({ database }) => database.put(key, 1), {
            timeoutMs: 20_000,
          });
          count(call.type === "response" ? "written" : client.nowMs < deadlineMs ? "failed" : "timed-out");
        }
      };
      await Promise.all(["a", "b", "c", "d"].map(write));
      isStarved = false;
    },
  );
  const names = ["elected", "disk-stalled", "majority-lost", "cpu-starved", "written", "failed", "timed-out"];
  const report = Object.fromEntries(names.map((name) => [name, counts[name] ?? 0]));
  if (process.env["ALTHING_REPORT"] === "1") console.log(consensus, seed, JSON.stringify(report));
  return report;
}

describe.each(consensusEngines)("a starved cluster on %s", (consensus) => {
  test.each([1, 2, 3])("keeps its leaders, and blames no disk and no peer, seed %i", async (seed) => {
    const counts = await starve(consensus, seed);
    expect(counts).toMatchObject({ "disk-stalled": 0, "majority-lost": 0, "cpu-starved": 3, failed: 0 });
    expect(counts["elected"]).toBeLessThanOrEqual(10); // lag/repeated-pauses-extend
    expect(counts["written"]).toBeGreaterThan(100);
    // The deadlines of requests are not extended, and the pauses on the path of one write can add up to more.
    expect(counts["timed-out"]).toBeLessThanOrEqual(10);
  });
});
