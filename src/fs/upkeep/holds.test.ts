/** Holds of several processes over a database in memory. */
import { beforeEach, describe, expect, it } from "vitest";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import { fakeRandom } from "../../sim/testing/fake-ports.ts";
import { HOLD_TTL_MS, Holds } from "./holds.ts";

let cluster: MemoryCluster;
let one: Holds;
let two: Holds;

beforeEach(() => {
  cluster = new MemoryCluster();
  const holdsOf = (node: number): Holds =>
    new Holds(cluster.db, { clock: cluster.link.clock, random: fakeRandom(node) });
  [one, two] = [holdsOf(1), holdsOf(2)];
});

describe("Holds", () => {
  it("blob-hold/retains-blobs: every node sees a hold from its beginning to its end, however long it lasts", async () => {
    expect(await cluster.until(two.ids())).toEqual([]);
    const [first, second] = [await cluster.until(one.begin()), await cluster.until(one.begin())];
    for (let i = 0; i < 4; i++) {
      expect(await cluster.until(two.ids())).not.toEqual([]);
      await cluster.pass(HOLD_TTL_MS / 2);
    }
    await cluster.until(first.end());
    expect(await cluster.until(two.ids())).not.toEqual([]);
    await cluster.until(second.end());
    expect(await cluster.until(two.ids())).toEqual([]);
    expect([first.lost.aborted, second.lost.aborted]).toEqual([false, false]);
  });

  it("blob-hold/expires: a hold whose process has died ends, but not before other nodes have watched it", async () => {
    const hold = await cluster.until(one.begin());
    one.close();
    await cluster.pass(3 * HOLD_TTL_MS);
    expect(hold.lost.aborted).toBe(true);
    expect(await cluster.until(two.ids())).not.toEqual([]); // seen for the first time
    await cluster.pass(HOLD_TTL_MS / 2);
    expect(await cluster.until(two.ids())).not.toEqual([]);
    await cluster.pass(HOLD_TTL_MS);
    expect(await cluster.until(two.ids())).toEqual([]);
  });

  it("blob-hold/notifies-holder: a holder whose row was removed hears of it", async () => {
    const hold = await cluster.until(one.begin());
    const [row] = await cluster.collect(cluster.db.scan({ prefix: ["fs", "h"] }));
    await cluster.until(cluster.db.delete(row?.[0] ?? "none"));
    await cluster.pass(HOLD_TTL_MS);
    expect(hold.lost.aborted).toBe(true);
    await cluster.until(hold.end());
  });
});
