/**
 * transfer/install-repeatable on whole nodes. A follower with a trimmed log falls behind, and is killed at each change
 * of its disk while it receives and installs a snapshot of the meta group, whose store is replaced in place.
 */
import { describe, expect, test } from "vitest";
import { utf8 } from "../../src/base/bytes.ts";
import { nodeId } from "../../src/base/ids.ts";
import { type KvSimNode, kvRun } from "../../src/cli/simulation/kv-scenario.ts";
import type { ConsensusEngine } from "../../src/config/node-config.ts";
import { PutRequest } from "../../src/coordination/messages.ts";
import type { Fault } from "../../src/sim/faults/faults.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import type { GroupNode } from "../../src/sim/testing/group-scenario.ts";
import { runGroup } from "./lib/group-run.ts";

const NODE = 3;
const RETURNS_MS = 1_500;
/** More changes than a transfer and its installation make. */
const WRITES = Array.from({ length: 20 }, (_, i) => i + 1);

/** Writes enough that the node has released its first WAL segment before it falls behind. */
async function write(client: SimClient<KvSimNode>): Promise<void> {
  for (let i = 0; !client.stopping; i++) {
    await client.sleep(20);
    const request = PutRequest.make({ key: utf8(`k${i % 20}`), value: new Uint8Array(4_000) });
    const result = await client.call(1, ({ node }) => node.coordination.kv.put(request), { what: "put" });
    if (result.type === "response") client.progress();
  }
}

/** Returns how often each event occurred. The run itself checks that all nodes end with the same state. */
async function run(consensus: ConsensusEngine, ...more: readonly Fault[]): Promise<(event: string) => number> {
  const absence: Fault = { type: "crash", atMs: 600, node: NODE, mode: "process", downMs: RETURNS_MS - 600 };
  const faults = [absence, ...more];
  const { scenario } = kvRun({ seed: 1, nodes: 3, durationMs: 3_200, staleReads: false, consensus, faults });
  const { trace } = await runSimulation<KvSimNode>({ ...scenario, clients: 1, client: write });
  return (event) => trace.counts.get(event) ?? 0;
}

function killAt(change: number, mode: "power" | "process"): Fault {
  const point = { node: NODE, write: change, directory: "meta", when: "after" } as const;
  return { type: "kill-at-write", atMs: RETURNS_MS + 30, ...point, mode, downMs: 800 };
}

describe.each(["raft", "paxos"] as const)("a node that is killed during a snapshot, on %s", (consensus) => {
  test.each(["power", "process"] as const)("keeps a state and its vote (%s)", async (mode) => {
    for (const change of WRITES) {
      const count = await run(consensus, killAt(change, mode));
      expect({ change, killed: count("killed"), damaged: count("log-damaged") }).toEqual({
        change,
        killed: 2,
        damaged: 0,
      });
    }
  });

  test("starts without a state if the disk is full then, and is repaired", async () => {
    // From after the latest kill until after the latest restart.
    const full: Fault = { type: "full-disk", atMs: RETURNS_MS + 700, node: NODE, freeBytes: 4_096, forMs: 900 };
    let damaged = 0;
    for (const change of WRITES) {
      const count = await run(consensus, killAt(change, "process"), full);
      expect({ change, failed: count("node-failed") }).toEqual({ change, failed: 0 });
      damaged += count("log-damaged");
    }
    expect(damaged).toBeGreaterThan(0);
  });
});

async function addFourth(client: SimClient<GroupNode>): Promise<void> {
  await client.sleep(2_000);
  const names = { name: "n4", address: "n4:1", clientUrls: [] };
  const fourth = { id: nodeId(4), incarnation: 0, role: "learner", promote: true, ...names } as const;
  await client.call(1, ({ group }) => group.changeMembers((members) => [...members, fourth]));
}

test("a new member that is killed after its first snapshot does not take its empty log for a lost one", async () => {
  const settings = { limits: { logRetentionBytes: 256, dirtyBytesMax: 512 } };
  const load = { clients: 1, pauseMs: 10, paddingBytes: 300, durationMs: 2_700, operator: addFourth };
  for (let change = 30; change <= 42; change++) {
    const point = { node: 4, write: change, when: "after", mode: "power" } as const;
    const faults = [{ type: "kill-at-write", atMs: 1_900, ...point, downMs: 50 }] as const;
    const run = await runGroup(4, { nodes: 4, founders: 3, consensus: "paxos", settings, faults, ...load });
    expect({ change, killed: run.count("killed"), lost: run.count("log-lost") }).toEqual({
      change,
      killed: 1,
      lost: 0,
    });
  }
});
