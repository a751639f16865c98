/** What the commits of a tablet cost its group, on whole nodes (design/consensus.md#log-entries). */
import { expect, test, vi } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { CoreDriver } from "../../src/group/driver.ts";
import { RowView } from "../../src/keyspace/transaction-rows.ts";
import { sleep } from "../../src/ports/clock.ts";
import { defaultLink } from "../../src/sim/network/topology.ts";
import { BatchEncoder } from "../../src/storage/wal/batch.ts";
import { TabletServer } from "../../src/txn/tablet/tablet-server.ts";
import { splitAndGather, steadyNetwork, story } from "./lib/read-stories.ts";

const WRITES = 40;

/** The number of entries for writes that begin every `everyMs` at the leader. */
async function entriesFor(oneWayMs: number, everyMs: number): Promise<number> {
  let entries = 0;
  const link = { ...defaultLink, delayMinMs: oneWayMs, delayMeanMs: 0.001 };
  await story({ network: { link, datagram: undefined }, durationMs: 5_000 }, async (client) => {
    await splitAndGather(client, [], 1);
    const call = await client.call(1, async ({ keyspace, database, clock }) => {
      const applied = (): number => keyspace.services[0]?.replica.group.applied ?? 0;
      const before = applied();
      const writes: Promise<unknown>[] = [];
      for (let i = 0; i < WRITES; i++) {
        writes.push(database.put(`key/${i}`, i));
        await sleep(clock, everyMs);
      }
      await Promise.all(writes);
      return applied() - before;
    });
    assert(call.type === "response", "the writes succeed", call);
    entries = call.value;
  });
  return entries;
}

test("entry-builder/paced: writes share entries on a fast link, and do not wait for a commit on a slow one", async () => {
  expect(await entriesFor(0.05, 0.1)).toBeLessThan(WRITES / 2);
  expect(await entriesFor(20, 10)).toBeGreaterThan(WRITES / 2);
});

const TABLETS = ["a", "m", "t"];
type Work = Record<"syncs" | "entries" | "requests" | "lookups", number>;

/** The work of all nodes for each commit over three tablets of one leader. */
async function workFor(nodes: number): Promise<Work> {
  let work: Work = { syncs: 0, entries: 0, requests: 0, lookups: 0 };
  await story({ nodes, network: steadyNetwork, tuning: { commitForm: "staged" } }, async (client) => {
    await splitAndGather(client, TABLETS.slice(1), 1, [1, 2, 3].slice(0, nodes));
    const call = await client.call(1, async ({ database, clock }) => {
      const commit = async (name: string, count: number): Promise<void> => {
        for (let i = 0; i < count; i++)
          await database.transaction((tx) => TABLETS.forEach((tablet) => tx.put(`${tablet}/${name}/${i}`, i)));
      };
      await commit("first", 10); // until the oracle has delegated to the anchor
      await sleep(clock, 200);
      using syncs = vi.spyOn(BatchEncoder.prototype, "encode");
      using steps = vi.spyOn(CoreDriver.prototype, "step");
      using requests = vi.spyOn(TabletServer.prototype, "handle");
      using lookups = vi.spyOn(RowView.prototype, "row");
      await commit("counted", WRITES);
      const each = ({ length }: readonly unknown[]): number => length / WRITES;
      return {
        syncs: each(syncs.mock.calls),
        entries: each(steps.mock.calls.filter(([{ type }]) => type === "propose")),
        requests: each(requests.mock.calls),
        lookups: each(lookups.mock.calls),
      };
    });
    assert(call.type === "response", "the commits succeed", call);
    work = call.value;
  });
  return work;
}

test("rounds/flush-last: a commit over tablets of one leader takes one sync, and one entry in each", async () => {
  const [alone, replicated] = [await workFor(1), await workFor(3)];
  expect([alone.requests, replicated.requests]).toEqual([0, 0]);
  expect(alone.syncs).toBeLessThan(1.1);
  expect(Math.max(alone.entries, replicated.entries)).toBeLessThan(TABLETS.length + 0.2);
  expect(alone.lookups).toBeLessThan(32);
});

test("rounds/shared-pace: a tablet that writes during another's sync does not delay that one's next entry", async () => {
  await story({ nodes: 1, durationMs: 5_000 }, async (client) => {
    await splitAndGather(client, ["m"], 1, [1]);
    const call = await client.call(1, async ({ database, clock }) => {
      await Promise.all([database.put("a", 0), database.put("m", 0)]);
      await sleep(clock, 200);
      using syncs = vi.spyOn(BatchEncoder.prototype, "encode");
      const first = database.put("a", 1);
      while (syncs.mock.calls.length === 0) await sleep(clock, 0.01);
      await Promise.all([first, database.put("m", 1), database.put("b", 1)]);
      return syncs.mock.calls.length;
    });
    expect(call).toMatchObject({ type: "response", value: 2 });
  });
});
