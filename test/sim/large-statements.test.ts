/**
 * Large SQL statements on whole nodes (`lib/bulk-load.ts`): under random faults, splits, merges and moves, and with a
 * crash at each write and message of one transaction.
 */
import { beforeAll, expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import type { Fault } from "../../src/sim/faults/faults.ts";
import { defaultLink } from "../../src/sim/network/topology.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { isLong } from "../../src/sim/testing/engines.ts";
import { loadParser } from "../../src/sql/syntax/parse-statement.ts";
import { bulkLoad, bulkSizes } from "./lib/bulk-load.ts";
import { type KeyspaceNode, keyspaceScenario, shapeOf } from "./lib/keyspace-scenario.ts";
import { testSeeds } from "./lib/seeds.ts";
import { runSeeded } from "./lib/stalls.ts";

/** On a slow link such transactions would outlast the history. */
const network = { link: defaultLink };

beforeAll(loadParser);

testSeeds(
  "under faults, a large statement is atomic and its garbage is removed",
  { usual: 1, long: 100 },
  async (seed) => {
    const load = bulkLoad();
    const sizes = { batchSizes: bulkSizes(seed % 2 === 0 ? 1 : 600), writeBufferRowsMax: 1 + (seed % 3) };
    const options = { ...shapeOf(seed), ...sizes, network, durationMs: 6_000, loads: [load], clients: 3 };
    await runSeeded(keyspaceScenario(seed, { ...options, commitsMin: 20 }));
    return load.tally;
  },
  (tallies) => {
    expect(tallies.some(({ committed, clearedRanges }) => committed > 0 && clearedRanges > 0)).toBe(true);
  },
);

/** The table exists by then. */
const UPDATE_AT_MS = 3_000;
/** After its commit, a transaction resolves its runs and the tablets write checkpoints. */
const RESOLVE_MS = 100;

/** Updates the table through node 1. Returns false if the transaction had ended before the fault struck. */
async function strikesUpdate(fault: Fault): Promise<boolean> {
  const load = bulkLoad();
  let endMs = 0;
  const operations = async (client: SimClient<KeyspaceNode>): Promise<void> => {
    const updateMs = client.nowMs + UPDATE_AT_MS;
    assert((await load.create(client)) === "committed" && client.nowMs < updateMs, "the table is created in time");
    await client.sleep(updateMs - client.nowMs);
    await load.change(client, 0, { node: 1 });
    endMs = client.nowMs;
    while ((await load.read(client)) !== "committed" || !client.stopping) await client.sleep(300);
    await client.sleep(1_000);
    await load.read(client);
  };
  const idle = { ...load, step: () => Promise.resolve("aborted" as const) };
  const shape = { consensus: "raft", clients: 1, durationMs: UPDATE_AT_MS + 1_000, network, operations } as const;
  const scenario = keyspaceScenario(1, {
    ...shape,
    tuning: { controller: { historyMs: 10_000 } },
    batchSizes: bulkSizes(600),
    writeBufferRowsMax: 1,
    loads: [idle],
    faults: [fault],
  });
  const { trace } = await runSimulation({ ...scenario, maxTraceEntries: 100_000 });
  return trace.entries().some(({ event, timeMs }) => event.type === "killed" && timeMs <= endMs + RESOLVE_MS);
}

test.each(["write", "send"] as const)("a crash of a node at each %s of a large UPDATE", async (what) => {
  const stride = isLong ? 1 : { write: 13, send: 41 }[what];
  for (const node of isLong ? [1, 2, 3] : [1]) {
    let step = stride;
    for (; ; step += stride) {
      const kill = { atMs: UPDATE_AT_MS, node, mode: step % 2 === 0 ? "process" : "power", downMs: 300 } as const;
      const fault: Fault =
        what === "write"
          ? { ...kill, type: "kill-at-write", write: step, when: step % 4 < 2 ? "before" : "after" }
          : { ...kill, type: "kill-at-send", send: step };
      if (!(await strikesUpdate(fault))) break;
    }
    expect(step).toBeGreaterThan(stride);
  }
});
