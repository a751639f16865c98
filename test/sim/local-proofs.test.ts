/** Timestamps that the oracle's node takes without a proof (design/transactions.md#reads), on whole nodes. */
import { expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { listDelegations } from "../../src/coordination/timestamps/delegation.ts";
import { UNUSED_MS } from "../../src/node/tablets/oracle-delegations.ts";
import type { TabletService } from "../../src/node/tablets/tablet-service.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import type { Load } from "./lib/keyspace-loads.ts";
import { type KeyspaceNode, keyspaceScenario, shapeOf } from "./lib/keyspace-scenario.ts";
import { roundTrips, splitAndGather, steadyNetwork, story } from "./lib/read-stories.ts";
import { testSeeds } from "./lib/seeds.ts";
import { runSeeded } from "./lib/stalls.ts";
import { lead } from "./lib/tablet-stories.ts";

type Client = SimClient<KeyspaceNode>;

const OLD = 1;
const network = { datagram: undefined };

async function at<T>(client: Client, node: number, work: (node: KeyspaceNode) => T | Promise<T>): Promise<T> {
  const call = await client.call(node, async (one) => await work(one), { timeoutMs: 10_000 });
  assert(call.type === "response", "the node responds", call);
  return call.value;
}

const first = ({ keyspace }: KeyspaceNode): TabletService => keyspace.services[0] ?? expect.unreachable();
const delegations = ({ node }: KeyspaceNode): number => listDelegations(node.coordination.directory).length;
const hasCommitTimestamp = (node: KeyspaceNode): boolean => first(node).proofs.commitTimestamp() !== undefined;
const confirm = ({ proofs }: TabletService, moment: number): Promise<boolean> =>
  new Promise((resolve) => proofs.whenConfirmed(moment, resolve));

async function delegate(client: Client): Promise<void> {
  await splitAndGather(client, [], OLD);
  await at(client, OLD, ({ node }) => node.coordination.timestamps.next());
  await at(client, OLD, (node) => expect(hasCommitTimestamp(node)).toBe(delegations(node) > 0)); // delegation/recorded-first
  await client.sleep(100);
  expect(await at(client, OLD, hasCommitTimestamp)).toBe(true);
}

test("oracle/delegations-first: the successor of a paused oracle waits for the tablet's next leader", async () => {
  const faults = [{ type: "pause", atMs: 5_000, node: OLD, forMs: 3_000 }] as const;
  await story({ network, faults, durationMs: 9_000 }, async (client, until) => {
    await delegate(client);
    const before = await at(client, OLD, (node) => first(node).replica.group.term);
    await until(5_100);
    const after = await at(client, 2, async (node) => {
      await node.node.coordination.timestamps.next();
      return first(node).replica.group.term;
    });
    expect(after).toBeGreaterThan(before);
  });
});

test("delegation/ended: it ends with a transfer of the oracle, and when it is not used", async () => {
  await story({ network, durationMs: 45_000 }, async (client) => {
    await delegate(client);
    await lead(client, undefined, 2);
    const beganMs = client.nowMs;
    await at(client, 2, ({ node }) => node.coordination.timestamps.next());
    expect(client.nowMs - beganMs).toBeLessThan(200); // simulated time
    expect(await at(client, OLD, hasCommitTimestamp)).toBe(false);
    await delegate(client);
    await client.sleep(UNUSED_MS + 6_000);
    expect(await at(client, OLD, delegations)).toBe(0);
  });
});

test.each([{ nodes: 5 }, { consensus: "paxos" }] as const)("delegation/same-voters: none with %o", async (options) => {
  await story({ network, durationMs: 4_000, ...options }, async (client) => {
    await splitAndGather(client, [], OLD);
    await at(client, OLD, hasCommitTimestamp);
    await client.sleep(100);
    expect([await at(client, OLD, hasCommitTimestamp), await at(client, OLD, delegations)]).toEqual([false, 0]);
  });
});

test("one round trip confirms the oracle and all tablets, and no moment after it began or before a lost term", async () => {
  await story({ network: steadyNetwork }, async (client) => {
    await splitAndGather(client, ["m", "t"], OLD);
    const confirmAll = async ({ keyspace }: KeyspaceNode): Promise<void> => {
      const confirmed = keyspace.services.map((service) => confirm(service, service.proofs.moment()));
      expect(await Promise.all(confirmed)).toEqual([true, true, true]);
    };
    expect(await roundTrips(client, OLD, confirmAll)).toBe(1);
    const late = await at(client, OLD, async (node) => {
      const { proofs } = first(node);
      const confirmedAtMs = async (moment: number): Promise<number> => {
        expect(await confirm(first(node), moment)).toBe(true);
        return node.clock.monotonicMs();
      };
      const early = confirmedAtMs(proofs.moment());
      const moment = await new Promise<number>((resolve) => node.clock.timer(1, () => resolve(proofs.moment())));
      expect(await confirmedAtMs(moment)).toBeGreaterThan(await early); // tablet-proofs/began-after
      return moment;
    });
    await lead(client, undefined, 2);
    await lead(client, undefined, OLD);
    expect(await at(client, OLD, (node) => confirm(first(node), late))).toBe(false); // tablet-proofs/same-terms
  });
});

/** A timestamp that turns out valid is above all that were valid before it was taken. */
function timestampLoad(): Load & { readonly valid: Record<"read" | "commit", number> } {
  let highest = 0;
  let steps = 0;
  const valid = { read: 0, commit: 0 };
  const take = async ({ node, keyspace }: KeyspaceNode, kind: "read" | "commit"): Promise<void> => {
    const before = highest;
    const service = keyspace.services.find(({ replica }) => replica.group.isReadyLeader);
    const taken = kind === "read" ? service?.proofs.readTimestamp() : service?.proofs.commitTimestamp();
    if (service === undefined || taken === undefined) {
      const proved = await node.coordination.timestamps.next();
      highest = Math.max(highest, proved);
      return;
    }
    const { group } = service.replica;
    const { term } = group;
    // An entry can be committed in this term only if the tablet's group confirms it.
    const isValid = await (kind === "read"
      ? confirm(service, service.proofs.moment())
      : new Promise((resolve) =>
          group.whenReadable("linearizable", (error) => resolve(error === undefined && group.term === term)),
        ));
    if (isValid !== true) return;
    assert(taken > before, "delegation/ended: a valid timestamp is above all earlier ones", { kind, taken, before });
    highest = Math.max(highest, taken);
    valid[kind]++;
  };
  return {
    valid,
    step: async (client) => {
      const kind = steps++ % 3 === 0 ? "read" : "commit";
      const call = await client.call(client.anyNode(), (node) => take(node as KeyspaceNode, kind)); // of this scenario
      if (call.type === "response") client.progress();
      return call.type === "response" ? "committed" : "aborted";
    },
    last: async () => true,
    check: () => undefined,
  };
}

testSeeds(
  "unproved timestamps rise under faults and transfers",
  { usual: 1, long: 200, further: 5 },
  async (seed) => {
    const load = timestampLoad();
    const options = { consensus: "raft", nodes: 3, durationMs: 10_000, loads: [load, "counter"] } as const;
    const { faults } = shapeOf(seed);
    await runSeeded(
      keyspaceScenario(seed, { ...options, faults, clients: 2, operations: ["gather", "split", "merge"] }),
    );
    return load.valid;
  },
  (runs) => expect(runs.some(({ read, commit }) => read > 0 && commit > 0)).toBe(true),
);
