/** sim/no-stall (`lib/stalls.ts`): what it detects, and stalls of whole nodes. */
import { describe, expect, test } from "vitest";
import { AlthingError } from "../../src/base/errors.ts";
import { FIRST_TABLET } from "../../src/keyspace/tablet-map.ts";
import { type Clock, sleep } from "../../src/ports/clock.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import type { SimulationResult } from "../../src/sim/simulate.ts";
import { nodeSimHost } from "../../src/sim/testing/sim-host.ts";
import { SqlError } from "../../src/sql/sql-error.ts";
import { type KeyspaceNode, type KeyspaceRunOptions, keyspaceScenario } from "./lib/keyspace-scenario.ts";
import { splitAndGather, story } from "./lib/read-stories.ts";
import { checkCaught, checkDuration, runSeeded, runWithoutFaults, STALL_MS } from "./lib/stalls.ts";

const FAULT_FREE_SEED = 7;

interface Node {
  readonly clock: Clock;
  close(): Promise<void>;
}

type Work = (clock: Clock, client: SimClient<Node>) => Promise<unknown>;

/** One call, whose client accepts any result. */
const run = (seed: number, work: Work, timeoutMs = 5_000): Promise<SimulationResult> =>
  runSeeded<Node>({
    ...{ seed, nodes: 2, durationMs: 10_000, clients: 1, host: nodeSimHost },
    faults: [{ type: "pause", node: 2, atMs: 0, forMs: 100 }],
    factory: { start: async ({ clock }) => ({ clock, close: async () => undefined }) },
    client: async (client) => {
      await client.call(1, ({ clock }) => work(clock, client), { timeoutMs });
    },
  });

const never: Work = () => new Promise(() => undefined);
const unknown = new AlthingError("OUTCOME_UNKNOWN", "Cannot tell");

describe.each<readonly [string, Work, string, number?]>([
  ["succeeds late", (clock) => sleep(clock, STALL_MS + 100), "succeeded after"],
  ["succeeds late, after its client has given up", (clock) => sleep(clock, STALL_MS + 100), "succeeded after", 10],
  ["times out", never, "had no response (timeout)"],
  ["never ends, after its client has given up", never, "has not ended", 10],
  ["finds no leader", () => Promise.reject(new SqlError("57P03", "no leader")), "no leader"],
  ["has an unknown outcome", () => Promise.reject(unknown), "Cannot tell"],
  ["catches an unknown outcome", async (_, client) => checkCaught(client, unknown), "Cannot tell"],
])("a call that %s", (_, work, text, timeoutMs) => {
  test("fails a seed without faults", async () => {
    const failure = String(await run(FAULT_FREE_SEED, work, timeoutMs).catch((error: unknown) => error));
    expect(failure).toContain("sim/no-stall");
    expect(failure).toContain(text);
  });

  test("is tolerated under faults", async () => {
    expect((await run(1, work, timeoutMs)).faults).toHaveLength(1);
  });
});

test("a wait and a conflict are no stall", async () => {
  const work: Work = (clock) => sleep(clock, STALL_MS - 100).then(() => Promise.reject(new SqlError("40001", "retry")));
  expect((await run(FAULT_FREE_SEED, work)).faults).toEqual([]);
});

test("slow work is a stall only without faults", () => {
  expect(() => checkDuration([], STALL_MS + 1)).toThrow("sim/no-stall");
  expect(() => checkDuration([{ type: "death" }], STALL_MS + 1)).not.toThrow();
});

test("transactions that wait for each other's locks do not stall", async () => {
  const options = {
    consensus: "raft",
    level: "read-committed",
    loads: ["counter"],
    clients: 4,
    durationMs: 500,
  } as const;
  const scenario = keyspaceScenario(FAULT_FREE_SEED, { ...options, operations: [] });
  await runSeeded(scenario);
  expect(scenario.tally.committed).toBeGreaterThan(10);
});

test("the leader of a merged tablet looks for no successor, which would block its node's next split", async () => {
  const [elections, destroyedMs]: [unknown[], number[]] = [[], []];
  let isMerging = false;
  const observe: KeyspaceRunOptions["observe"] = (_, event, timeMs) => {
    if (isMerging && event.type === "role") elections.push(event);
    if (event.type === "replica-destroyed") destroyedMs.push(timeMs);
  };
  const merge = async (client: SimClient<KeyspaceNode>): Promise<void> => {
    await splitAndGather(client, ["m"], 1);
    isMerging = true;
    await client.call(1, ({ keyspace }) => keyspace.admin.merge(FIRST_TABLET));
    await client.sleep(1_500);
    isMerging = false;
  };
  await story({ durationMs: 4_000, observe }, merge, runWithoutFaults);
  expect([elections, destroyedMs.length]).toEqual([[], 3]);
  expect(Math.max(...destroyedMs) - Math.min(...destroyedMs)).toBeLessThan(200); // simulated time
});
