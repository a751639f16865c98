/** Helpers for runs of `keyspace-scenario.ts` that place the leaders and then observe single reads. */
import { assert } from "../../../src/base/assert.ts";
import { nodeId } from "../../../src/base/ids.ts";
import { encodeKey } from "../../../src/database/database-key.ts";
import { defaultLink } from "../../../src/sim/network/topology.ts";
import type { SimClient } from "../../../src/sim/sim-client.ts";
import { runSimulation } from "../../../src/sim/simulate.ts";
import type { Load } from "./keyspace-loads.ts";
import { type KeyspaceNode, type KeyspaceRunOptions, keyspaceScenario } from "./keyspace-scenario.ts";
import { lead, toFirst } from "./tablet-stories.ts";

type Client = SimClient<KeyspaceNode>;

export const ONE_WAY_MS = 3;
/** Every message takes the same time, so the duration of a call counts its round trips. */
export const steadyNetwork: KeyspaceRunOptions["network"] = {
  link: { ...defaultLink, delayMinMs: ONE_WAY_MS, delayMeanMs: 0.001 },
  datagram: undefined,
};

/** Sends nothing. The scenario's own checks at the end show that the cluster serves again. */
const noLoad: Load = {
  step: async (client) => {
    client.progress();
    return "aborted";
  },
  last: async () => true,
  check: () => undefined,
};

/** Runs `tell` on an otherwise idle cluster. `until` sleeps until a time of the fault schedule. */
export async function story(
  { seed = 1, ...options }: Partial<KeyspaceRunOptions> & { readonly seed?: number },
  tell: (client: Client, until: (ms: number) => Promise<void>) => Promise<void>,
  simulate = runSimulation,
): Promise<void> {
  let isTold = false;
  const operations = async (client: Client): Promise<void> => {
    const beganMs = client.nowMs;
    await tell(client, (ms) => {
      assert(client.nowMs < beganMs + ms, "each part of the story ends in time", { ms });
      return client.sleep(beganMs + ms - client.nowMs);
    });
    isTold = true;
  };
  const placed = { splitBytes: 2 ** 20, followWorkPerSecond: Number.POSITIVE_INFINITY };
  const tuning = { ...options.tuning, controller: { ...placed, ...options.tuning?.controller } };
  const all = {
    consensus: "raft",
    durationMs: 8_000,
    loads: [noLoad],
    clients: 1,
    faults: [],
    ...options,
    tuning,
    operations,
  } as const;
  await simulate(keyspaceScenario(seed, all));
  assert(isTold, "the story has ended");
}

/** Creates tablets on `replicas` that begin at `starts`. `leader` then leads them and the meta group. */
export async function splitAndGather(
  client: Client,
  starts: readonly string[],
  leader: number,
  replicas: readonly number[] = [1, 2, 3],
): Promise<void> {
  await lead(client, undefined, leader);
  await client.call(leader, ({ database }) => database.put("first", 1));
  await toFirst(client, leader, (admin, tablet) => admin.move(tablet, replicas.map(nodeId)));
  for (const start of starts.toReversed())
    await toFirst(client, leader, (admin, tablet) => admin.split(tablet, encodeKey("split", start, 1_000)));
  const call = await client.call(leader, async ({ keyspace: { admin } }) => {
    const tablets = await admin.tablets();
    for (const { tablet } of tablets) await admin.move(tablet, replicas.map(nodeId));
    return tablets;
  });
  assert(call.type === "response", "the node lists its tablets", call);
  for (const { tablet } of call.value) await lead(client, tablet, leader);
  await client.sleep(100);
}

/**
 * The round trips between nodes that `read` waits for, after a first call that fills all caches. The median of three
 * calls, because one may wait behind a node's periodic work.
 */
export async function roundTrips(
  client: Client,
  node: number,
  read: (node: KeyspaceNode) => Promise<unknown>,
): Promise<number> {
  const call = await client.call(node, async (at) => {
    await read(at);
    const trips: number[] = [];
    while (trips.length < 3) {
      const beganMs = client.nowMs;
      await read(at);
      trips.push(Math.round((client.nowMs - beganMs) / (2 * ONE_WAY_MS)));
    }
    return trips.sort((a, b) => a - b)[1] as number;
  });
  assert(call.type === "response", "the read succeeds", call);
  return call.value;
}
