/** What the commits of a tablet cost its group, on whole nodes (design/consensus.md#log-entries). */
import { expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { sleep } from "../../src/ports/clock.ts";
import { defaultLink } from "../../src/sim/network/topology.ts";
import { splitAndGather, story } from "./lib/read-stories.ts";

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
