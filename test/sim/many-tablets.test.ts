/**
 * More tablets than a node keeps awake (design/consensus.md#groups). The limit is tiny here, so that a few tablets do
 * what ten thousand do with the usual one. `lib/keyspace-scenario.ts` says what must hold in the end.
 */
import { describe, expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { hasCode } from "../../src/base/errors.ts";
import { nodeId } from "../../src/base/ids.ts";
import { encodeKey } from "../../src/database/database-key.ts";
import { containsKey } from "../../src/keyspace/key-range.ts";
import { FIRST_TABLET } from "../../src/keyspace/tablet-map.ts";
import type { Keyspace } from "../../src/node/tablets/keyspace.ts";
import type { ObservedEvent } from "../../src/ports/observer.ts";
import type { Fault } from "../../src/sim/faults/faults.ts";
import { defaultNetwork } from "../../src/sim/network/sim-network.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import { isLong, upperLayerEngines } from "../../src/sim/testing/engines.ts";
import { type KeyspaceNode, keyspaceScenario, shapeOf } from "./lib/keyspace-scenario.ts";

type Client = SimClient<KeyspaceNode>;

const TABLETS = 64;
const FAULT_MS = 8_000;
const nameOf = (i: number): string => `spare/${String(i).padStart(2, "0")}`;

async function at<T>(client: Client, node: number, work: (keyspace: Keyspace) => Promise<T>): Promise<T> {
  const call = await client.call(node, ({ keyspace }) => work(keyspace), { timeoutMs: 20_000 });
  assert(call.type === "response", "the operator gets an answer", call);
  return call.value;
}

/** Halves the tablet, and then both halves at the same time, at different nodes. None of them may fail for another one. */
async function split(client: Client, from: number, to: number): Promise<void> {
  if (to - from < 2) return;
  const middle = (from + to) / 2;
  const key = encodeKey("split", nameOf(middle), 1_000);
  await at(client, 1 + (middle % 3), async ({ admin, descriptors }) => {
    await admin.split(descriptors.find(({ range }) => containsKey(range, key))?.tablet ?? FIRST_TABLET, key);
  });
  await client.sleep(200); // until every node has learned of it
  await Promise.all([split(client, from, middle), split(client, middle, to)]);
}

describe.each(upperLayerEngines)("more tablets than may be awake, on %s", (consensus) => {
  const crash = (node: number, downMs: number): Fault => ({
    type: "crash",
    mode: "process",
    atMs: FAULT_MS,
    node,
    downMs,
  });

  test.each([
    { what: "a node fails and returns", faults: [crash(3, 1_000)] },
    {
      what: "all nodes start again, one long before the others",
      faults: [crash(1, 100), crash(2, 4_000), crash(3, 4_000)],
    },
  ])("wake in turns when $what (awake/no-starvation)", async ({ faults }) => {
    const awake = [new Set(), new Set(), new Set(), new Set()];
    const reasons = new Set<unknown>();
    let [isSplit, most] = [false, 0];
    const observe = (node: number, event: ObservedEvent): void => {
      if (!isSplit) return;
      if (event.type === "wal-recovered") awake[node]?.clear();
      if (event.type === "group-quiesced") awake[node]?.delete(event["group"]);
      if (event.type !== "group-woken") return;
      reasons.add(event["why"]);
      most = Math.max(most, awake[node]?.add(event["group"]).size ?? 0);
    };
    let mostInTurns = Number.NaN;
    const operations = async (client: Client): Promise<void> => {
      const beganMs = client.nowMs;
      await at(client, 1, (keyspace) => keyspace.bootstrap());
      await client.sleep(500);
      await split(client, 0, TABLETS);
      await client.sleep(beganMs + FAULT_MS - 100 - client.nowMs);
      // Otherwise a node that starts applies the declarations again, and wakes their tablets for them.
      for (const number of [1, 2, 3]) await client.call(number, ({ node }) => node.group.checkpoint());
      isSplit = true;
      await client.sleep(Math.max(...faults.map((fault) => ("downMs" in fault ? fault.downMs : 0))) + 600);
      await at(client, 1, ({ database }) => database.put(nameOf(TABLETS - 1), 1));
      const isLed = async ({ admin }: Keyspace): Promise<boolean> =>
        (await admin.tablets()).every(({ leading }) => leading !== undefined);
      while (!(await at(client, 1, isLed))) await client.sleep(500);
      mostInTurns = most;
    };
    const scenario = keyspaceScenario(1, {
      ...{ consensus, operations, faults, network: defaultNetwork },
      ...{ awakeGroupsMax: 4, durationMs: 20_000, loads: ["counter"], clients: 1 },
    });
    await runSimulation({ ...scenario, observe });
    expect(scenario.tally.tablets).toBe(TABLETS);
    expect(reasons).toContain("admitted from the queue");
    expect(mostInTurns).toBeLessThanOrEqual(TABLETS / 2);
  });

  test("a leader that is cut off steps down, however late the ticks of its node are (awake/bounded-tick-rate)", async () => {
    const leading = async ({ replicas }: Keyspace): Promise<number> =>
      [...replicas].filter(({ group }) => group.isLeader).length;
    const counts: number[] = [];
    const operations = async (client: Client): Promise<void> => {
      const beganMs = client.nowMs;
      await at(client, 1, (keyspace) => keyspace.bootstrap());
      await client.sleep(500);
      await split(client, 0, 16);
      await client.sleep(beganMs + FAULT_MS + 100 - client.nowMs);
      counts.push(await at(client, 1, leading));
      await at(client, 1, async ({ replicas }) => {
        for (const { group } of replicas) group.hurry();
      });
      await client.sleep(5_000);
      counts.push(await at(client, 1, leading));
    };
    const cuts = [2, 3].flatMap((other) => [[1, other] as const, [other, 1] as const]);
    const faults: Fault[] = [{ type: "partition", shape: "isolate", cuts, breaks: true, atMs: FAULT_MS, forMs: 6_000 }];
    const shape = { awakeGroupsMax: 1, durationMs: 15_000, loads: [] };
    await runSimulation(keyspaceScenario(1, { consensus, operations, faults, network: defaultNetwork, ...shape }));
    expect(counts.map((count) => count > 0)).toEqual([true, false]);
  });

  test("a replica that has let its turn pass is given up when its node learns that the tablet has moved", async () => {
    const held = async ({ replicas }: Keyspace): Promise<number> => [...replicas].length;
    const counts: number[] = [];
    const operations = async (client: Client): Promise<void> => {
      const beganMs = client.nowMs;
      const moveAll = async (to: readonly number[]): Promise<void> => {
        for (const { tablet } of await at(client, 4, async ({ descriptors }) => descriptors)) {
          for (; ; await client.sleep(20)) {
            const call = await client.call(4, ({ keyspace }) => keyspace.admin.move(tablet, to.map(nodeId)));
            if (call.type === "response") break;
            assert(
              call.type === "error" && hasCode(call.error, "CONFLICT"),
              "only the cluster's own move is in the way",
              call,
            );
          }
        }
      };
      await at(client, 1, (keyspace) => keyspace.bootstrap());
      await client.sleep(500);
      await split(client, 0, 2);
      await moveAll([1, 2, 3]);
      await client.sleep(beganMs + FAULT_MS - 100 - client.nowMs);
      await client.call(1, ({ node }) => node.group.checkpoint());
      counts.push(await at(client, 1, held));
      await client.sleep(2_000);
      await moveAll([4, 5]);
      await client.sleep(beganMs + FAULT_MS + 14_000 - client.nowMs);
      counts.push(await at(client, 1, held));
    };
    // Node 1 returns when the other members that it knows are away. Stalled disks delay the election, and so the news.
    const faults: Fault[] = [
      crash(1, 8_000),
      ...[2, 3].map((node) => ({ ...crash(node, 9_000), atMs: FAULT_MS + 6_000 })),
      ...[4, 5].map((node) => ({ type: "stalled-disk", node, atMs: FAULT_MS + 6_000, forMs: 3_000 }) as const),
    ];
    const shape = { nodes: 5, awakeGroupsMax: 1, durationMs: 24_000, loads: [] };
    await runSimulation(keyspaceScenario(1, { consensus, operations, faults, network: defaultNetwork, ...shape }));
    expect(counts).toEqual([2, 0]);
  });
});

test.each(Array.from({ length: isLong ? 40 : 2 }, (_, i) => i + 1))(
  "a node that is always crowded keeps every guarantee under faults, seed %i",
  async (seed) => {
    await runSimulation(keyspaceScenario(seed, { ...shapeOf(seed), awakeGroupsMax: 1, durationMs: 6_000 }));
  },
);
