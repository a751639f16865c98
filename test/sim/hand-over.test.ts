/** When the leadership of a tablet goes to the node that the directory prefers (tablet-control/drain-locks). */
import { expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { runSimulation } from "../../src/sim/simulate.ts";
import type { PlainTransaction } from "../../src/txn/transaction-service.ts";
import { keyspaceScenario } from "./lib/keyspace-scenario.ts";
import { lead } from "./lib/tablet-stories.ts";

interface Story {
  /** Begins a transaction with a lock of its own. */
  lock(): Promise<PlainTransaction>;
  commit(transaction: PlainTransaction): Promise<string>;
  sleep(ms: number): Promise<void>;
  hasMoved(): Promise<boolean>;
}

/** At first the tablet is led by a node that is not preferred. */
async function play(story: (steps: Story) => Promise<void>): Promise<void> {
  let isTold = false;
  const scenario = keyspaceScenario(1, {
    consensus: "raft",
    nodes: 3,
    loads: [],
    faults: [],
    tuning: {},
    durationMs: 95_000,
    operations: async (client) => {
      const call: <T>(work: Parameters<typeof client.call<T>>[1]) => Promise<T> = async (work) => {
        const answer = await client.call(1, work);
        assert(answer.type === "response", "the node answers", answer);
        return answer.value;
      };
      await call(({ keyspace }) => keyspace.bootstrap());
      await client.sleep(500);
      const first = await call(async ({ keyspace }) => keyspace.descriptors[0]);
      const [preferred, other] = first?.replicas ?? [];
      assert(first !== undefined && preferred !== undefined && other !== undefined, "the tablet has replicas");
      await lead(client, undefined, preferred); // a tablet with row locks prefers the node of the oracle
      await lead(client, first.tablet, other);
      let locks = 0;
      await story({
        lock: () =>
          call(async ({ keyspace }) => {
            const transaction = keyspace.service.begin({ level: "read-committed" });
            await transaction.run([], { type: "lock", keys: [utf8(`row/${locks++}`)], strength: "update" });
            return transaction;
          }),
        commit: (transaction) => call(async () => (await transaction.commit([])).type),
        sleep: (ms) => client.sleep(ms),
        hasMoved: () => call(async ({ keyspace }) => [...keyspace.replicas][0]?.group.leader === preferred),
      });
      isTold = true;
    },
  });
  await runSimulation(scenario);
  expect(isTold).toBe(true);
}

test("tablet-control/drain-locks: a long transaction commits, and then the leadership moves", async () => {
  await play(async ({ lock, commit, sleep, hasMoved }) => {
    const load = await lock();
    await sleep(80_000);
    expect(await commit(load)).toBe("committed");
    await sleep(3_000);
    expect(await hasMoved()).toBe(true);
  });
});

test("tablet-control/drain-locks: short transactions that overlap do not keep it forever", async () => {
  await play(async ({ lock, commit, sleep, hasMoved }) => {
    let held = await lock();
    for (let second = 0; second < 80; second++) {
      if (second === 50) expect(await hasMoved()).toBe(false);
      await sleep(1_000);
      const next = await lock();
      await commit(held);
      held = next;
    }
    expect(await hasMoved()).toBe(true);
    await commit(held);
  });
});
