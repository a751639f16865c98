/** A node's stale snapshot over one replica. The test plays the tablet's leader and its group. */
import { describe, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { TIMESTAMP_ZERO, timestamp } from "../../base/timestamp.ts";
import { FakeTimestamps } from "../../coordination/testing/fake-timestamps.ts";
import { NaiveTablet } from "../../keyspace/testing/naive-tablet.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { keyName } from "../../txn/key-name.ts";
import { ClosedTimestamp } from "../../txn/tablet/closed-timestamp.ts";
import type { TabletResponse, TransactionId } from "../../txn/tablet-protocol.ts";
import { transactionId } from "../../txn/transaction-id.ts";
import { defaultTxnLimits } from "../../txn/txn-limits.ts";
import { FollowerSnapshots } from "./follower-snapshots.ts";

const DONE: TabletResponse = { type: "done" };

function rig() {
  const [clock, timestamps] = [new ManualClock(), new FakeTimestamps(100)];
  const store = Object.assign(new NaiveTablet({ from: utf8("a"), to: utf8("m") }), { isReady: true });
  const settles: ((response: TabletResponse) => void)[] = [];
  const indexes: ((error: AlthingError | undefined) => void)[] = [];
  const replica = new ClosedTimestamp({
    store,
    group: { whenReadable: (_level, ready) => void indexes.push(ready) },
    link: {
      send: (_key, _request, _timeoutMs, done) => {
        settles.push(done);
        return () => undefined;
      },
    },
    kernels: { latin1: keyName },
    limits: defaultTxnLimits,
  });
  const isServed = (at: number, transaction?: TransactionId): boolean =>
    replica.readNow({ type: "read", at: timestamp(at), keys: [utf8("b")], transaction })?.type === "values";
  return { clock, timestamps, store, settles, indexes, replica, isServed };
}

describe("ClosedTimestamp", () => {
  test("serves up to a timestamp once it is settled and applied (closed-timestamp/applied)", () => {
    const { store, settles, indexes, replica, isServed } = rig();
    void replica.advance(timestamp(100));
    settles[0]?.(DONE);
    expect(isServed(100)).toBe(false);
    indexes[0]?.(undefined);
    expect([isServed(99), isServed(100), isServed(101)]).toEqual([true, true, false]);
    const started = (start: number): TransactionId =>
      transactionId({ start: timestamp(start), process: 1, counter: 1 });
    expect([isServed(100, started(100)), isServed(100, started(101))]).toEqual([false, true]);
    store.isReady = false;
    expect(isServed(100)).toBe(false);
  });

  test("closes nothing if either step fails (closed-timestamp/settled)", () => {
    const { settles, indexes, replica, isServed } = rig();
    void replica.advance(timestamp(100));
    settles[0]?.({ type: "unknown" });
    for (const ready of indexes.splice(0)) ready(undefined);
    void replica.advance(timestamp(101));
    settles[1]?.(DONE);
    indexes[0]?.(new AlthingError("GROUP_NO_LEADER", "Cannot read: no leader confirmed the read in time"));
    expect(isServed(100)).toBe(false);
  });

  test.each(["before", "after"])("serves no key of a neighbour that is merged %s the timestamp is closed", (when) => {
    const { store, settles, indexes, replica } = rig();
    const merge = (): unknown => store.mergeRight(new NaiveTablet({ from: utf8("m"), to: undefined }).pack());
    void replica.advance(timestamp(100));
    settles[0]?.(DONE);
    if (when === "before") merge();
    indexes[0]?.(undefined);
    if (when === "after") merge();
    expect(
      replica.readNow({ type: "read", at: timestamp(100), keys: [utf8("x")], transaction: undefined }),
    ).toBeUndefined();
  });
});

describe("FollowerSnapshots", () => {
  test("counts the age from before the request, and offers no older snapshot (follower-snapshot/bounded-age)", async () => {
    const { clock, timestamps } = rig();
    const snapshots = new FollowerSnapshots({ clock, timestamps });
    timestamps.hold();
    expect(snapshots.within(1_000, TIMESTAMP_ZERO)).toBeUndefined();
    await clock.advance(400);
    timestamps.release();
    await clock.advance(1);
    timestamps.hold();
    expect([snapshots.within(1_000, TIMESTAMP_ZERO), snapshots.within(300, TIMESTAMP_ZERO)]).toEqual([100, undefined]);
    expect(snapshots.within(1_000, timestamp(150))).toBe(150);
  });

  test("offers the next snapshot after the replicas in use have closed it", async () => {
    const { clock, timestamps, settles, indexes, replica } = rig();
    const snapshots = new FollowerSnapshots({ clock, timestamps });
    const current = async (): Promise<number | undefined> => {
      await clock.advance(1);
      return snapshots.within(1_000, TIMESTAMP_ZERO);
    };
    await current();
    expect(await current()).toBe(100);
    snapshots.readNow(replica, { type: "read", at: timestamp(100), keys: [utf8("b")], transaction: undefined }, true);
    await clock.advance(500);
    expect([await current(), await current()]).toEqual([100, 100]);
    settles[1]?.(DONE);
    indexes[0]?.(undefined);
    expect(await current()).toBe(101);
  });
});
