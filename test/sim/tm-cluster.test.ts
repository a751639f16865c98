/**
 * Transaction managers inside whole simulated nodes, which crash, pause, are partitioned and lose their disks. The
 * decision log is their own replicated keyspace. `ALTHING_LONG=1` tries 100 seeds.
 */
import { expect } from "vitest";
import { AlthingError } from "../../src/base/errors.ts";
import { sleep } from "../../src/ports/clock.ts";
import { SimRandom } from "../../src/sim/sim-random.ts";
import { Manager } from "../../src/tm/manager.ts";
import type { Resource } from "../../src/tm/resource.ts";
import type { Client, DatabaseNode, Load } from "./lib/keyspace-loads.ts";
import { type KeyspaceNode, keyspaceFaults, keyspaceScenario } from "./lib/keyspace-scenario.ts";
import { testSeeds } from "./lib/seeds.ts";
import { runSeeded } from "./lib/stalls.ts";
import { type Attempt, checkAttempts, claimOf, type ModelClient, ModelDatabase } from "./lib/tm-databases.ts";

type NodeManager = Manager<Readonly<Record<string, Resource<ModelClient>>>>;

function transfers(): Load {
  const databases = [new ModelDatabase("a"), new ModelDatabase("b")];
  const attempts: Attempt[] = [];
  const managers = new Map<DatabaseNode, Promise<NodeManager>>();
  const managerOf = (client: Client, node: DatabaseNode): Promise<NodeManager> => {
    const { clock, database: db } = node as KeyspaceNode; // the scenario's nodes
    const open = (): Promise<NodeManager> => {
      const send = <T>(_: string, call: () => T): Promise<T> => sleep(clock, 20).then(call);
      const resources = Object.fromEntries(databases.map((database) => [database.id, database.connect(node, send)]));
      const opening = Manager.open({ db, clock, random: new SimRandom(client.random.fork()) }, { resources });
      opening.catch(() => managers.delete(node));
      return opening;
    };
    return managers.get(node) ?? managers.set(node, open()).get(node) ?? expect.unreachable();
  };
  return {
    step: async (client) => {
      const writers = databases.slice(0, client.random.pick([1, 2, 2]));
      const attempt = { txId: "", effect: "", writers, reports: new Set<ReturnType<typeof claimOf>>() };
      const transfer = async (node: DatabaseNode): Promise<void> => {
        const tm = await managerOf(client, node);
        const run = tm.run(
          async (tx) => {
            attempts.push(Object.assign(attempt, { txId: tx.id, effect: tx.id }));
            for (const { id } of writers) (await tx.use(id)).write(tx.id);
          },
          { timeoutMs: 2_000 },
        );
        attempt.reports.add(await run.then(() => "committed" as const, claimOf));
      };
      const call = await client.call(client.anyNode(), transfer, { timeoutMs: 3_000 });
      if (call.type === "error" && !(call.error instanceof AlthingError)) throw call.error;
      if (attempt.reports.has("committed")) client.progress();
      return attempt.reports.has("committed") ? "committed" : attempt.reports.has("aborted") ? "aborted" : "unknown";
    },
    last: async (client) => {
      const isFinished = async (node: DatabaseNode): Promise<boolean> => {
        const tm = await managerOf(client, node);
        if (databases.some(({ prepared }) => prepared.length > 0)) return false;
        const outcomes = await Promise.all(attempts.map(({ txId }) => tm.outcome(txId)));
        for (const [index, outcome] of outcomes.entries()) attempts[index]?.reports.add(outcome);
        const isKnown = outcomes.every((outcome) => outcome === "committed" || outcome === "aborted");
        return isKnown && (await tm.inDoubt()).length === 0;
      };
      const call = await client.call(1, isFinished, { timeoutMs: 10_000 });
      if (call.type !== "response" || !call.value) return false;
      // Heartbeats would keep the scenario from finding the tablets idle
      for (let number = 1; number <= client.nodes; number++)
        await client.call(number, async (node) => await (await managers.get(node))?.close(), { timeoutMs: 20_000 });
      return true;
    },
    check: () => checkAttempts(databases, attempts),
  };
}

testSeeds(
  "transactions have one outcome while the nodes of their managers fail",
  { usual: 1, long: 100 },
  async (seed) => {
    const scenario = keyspaceScenario(seed, {
      consensus: seed % 2 === 1 ? "raft" : "paxos",
      loads: [transfers()],
      clients: 3,
      commitsMin: 20,
      operations: [],
      faults: keyspaceFaults,
    });
    await runSeeded(scenario);
    expect(scenario.tally.committed).toBeGreaterThanOrEqual(20);
  },
);
