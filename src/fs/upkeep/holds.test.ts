/** Holds of several processes over a database in memory. */
import { beforeEach, describe, expect, it } from "vitest";
import { HOLD_GRACE_MS } from "../../database/held-snapshot.ts";
import { Liveness } from "../../database/liveness.ts";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import { fakeRandom } from "../../sim/testing/fake-ports.ts";
import { LEADER_DISK_FULL } from "../../txn/txn-limits.ts";
import { blobHoldRows, HOLD_TTL_MS, Holds } from "./holds.ts";

let cluster: MemoryCluster;
let one: Liveness<object>;
let two: Holds;

beforeEach(() => {
  cluster = new MemoryCluster();
  const { clock } = cluster.link;
  one = new Liveness(
    blobHoldRows(cluster.db),
    { clock, random: fakeRandom(1) },
    { ttlMs: HOLD_TTL_MS, heartbeatMs: 30_000 },
  );
  two = new Holds(cluster.db, { clock, random: fakeRandom(2) });
});

describe("Holds", () => {
  it("blob-hold/retains-blobs: every node sees a hold from its beginning to its end, however long it lasts", async () => {
    expect(await cluster.until(two.ids())).toEqual([]);
    const [first, second] = [await cluster.until(one.open({})), await cluster.until(one.open({}))];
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
    const hold = await cluster.until(one.open({}));
    hold.abandon();
    await cluster.pass(3 * HOLD_TTL_MS);
    expect(hold.lost.aborted).toBe(true);
    expect(await cluster.until(two.ids())).not.toEqual([]); // seen for the first time
    await cluster.pass(HOLD_TTL_MS / 2);
    expect(await cluster.until(two.ids())).not.toEqual([]);
    await cluster.pass(HOLD_TTL_MS);
    expect(await cluster.until(two.ids())).not.toEqual([]); // an outage may have just ended
    await cluster.pass(HOLD_GRACE_MS);
    expect(await cluster.until(two.ids())).toEqual([]);
  });

  it("blob-hold/expires: an overdue hold stays while a full disk rejects its deletion", async () => {
    const hold = await cluster.until(one.open({}));
    hold.abandon();
    await cluster.until(two.ids());
    await cluster.pass(HOLD_TTL_MS);
    await cluster.until(two.ids());
    await cluster.pass(HOLD_GRACE_MS);
    let isFull = true;
    cluster.link.onSend = ({ type }) =>
      isFull && type === "one-phase-commit" ? { type: "unavailable", why: LEADER_DISK_FULL } : undefined;
    expect(await cluster.until(two.ids())).toEqual([hold.id]);
    isFull = false;
    expect(await cluster.until(two.ids())).toEqual([]);
  });

  it("liveness/loss-signal: a holder whose row was removed learns of it", async () => {
    const hold = await cluster.until(one.open({}));
    const [row] = await cluster.collect(cluster.db.scan({ prefix: ["fs", "h"] }));
    await cluster.until(cluster.db.delete(row?.[0] ?? "none"));
    await cluster.pass(HOLD_TTL_MS);
    expect(hold.lost.aborted).toBe(true);
    await cluster.until(hold.end());
  });
});
