// @slow
import { expect, test } from "vitest";
import { fromUtf8 } from "../base/bytes.ts";
import { Prng } from "../base/prng.ts";
import { TIMESTAMP_MAX } from "../base/timestamp.ts";
import { EVERY_KEY } from "../keyspace/key-range.ts";
import { FakeObserver } from "../sim/testing/fake-ports.ts";
import type { Row } from "../txn/transaction-service.ts";
import type { Database } from "./database.ts";
import { decodeKey } from "./database-key.ts";
import {
  type HeldSnapshot,
  HOLD_GRACE_MS,
  HOLD_TTL_MS,
  holdRows,
  newSnapshot,
  renewHold,
  rowsAt,
  SnapshotHolds,
} from "./held-snapshot.ts";
import { newSessionId } from "./liveness.ts";
import { garbageKeys, garbageValues } from "./testing/garbage-rows.ts";
import { MemoryCluster } from "./testing/memory-database.ts";
import { byteValues, jsonValues } from "./value-codec.ts";

const prng = new Prng(1);
const random = {
  below: (bound: number) => prng.below(bound),
  bytes: (length: number) => Uint8Array.from({ length }, () => prng.below(256)),
};

async function hold(cluster: MemoryCluster): Promise<HeldSnapshot> {
  const [id, at] = [newSessionId(random), await cluster.until(newSnapshot(cluster.gateway))];
  await cluster.until(holdRows(cluster.db).create(id, { at }));
  return { id, at };
}

test("held-snapshot/rows-or-error: the rows of a held snapshot are those of its time, on every page and at every gateway", async () => {
  const cluster = new MemoryCluster(["k5"]);
  const write = (value: string): Promise<void> =>
    cluster.until(
      cluster.db.transaction((tx) => {
        for (let i = 0; i < 9; i++) tx.put(`k${i}`, value);
      }),
    );
  await write("old");
  const { at } = await hold(cluster);
  await write("new");
  await cluster.until(cluster.db.delete("k1"));
  const other = cluster.newGateway();
  const service = { limits: { ...other.limits, pageRowsMax: 2 }, begin: other.begin.bind(other) };
  const pages = await cluster.collect(rowsAt(service, EVERY_KEY, at));
  const rows = pages.flat().map(([key, value]: Row) => [decodeKey(key), fromUtf8(value)]);
  expect(rows).toEqual(Array.from({ length: 9 }, (_, i) => [`k${i}`, '"old"']));
});

test("a timestamp that was never issued is rejected", async () => {
  const cluster = new MemoryCluster();
  const rows = cluster.collect(rowsAt(cluster.gateway, EVERY_KEY, TIMESTAMP_MAX));
  await expect(rows).rejects.toMatchObject({ code: "REQUEST_INVALID" });
});

test("held-snapshot/versions-retained, held-snapshot/expires: a hold counts while it is renewed, and for some minutes after its holder has died", async () => {
  const cluster = new MemoryCluster();
  const { db, link } = cluster;
  const holds = new SnapshotHolds(db, { clock: link.clock, observer: new FakeObserver() });
  const oldest = (): Promise<number | undefined> => cluster.until(holds.oldest());
  expect(await oldest()).toBeUndefined();
  const [first, second] = [await hold(cluster), await hold(cluster)];
  expect(await oldest()).toBe(first.at);
  const holding = renewHold(db, { clock: link.clock, random }, second);
  await cluster.pass(HOLD_TTL_MS + 1_000);
  expect(await oldest(), "held-snapshot/survives-outage").toBe(first.at);
  await cluster.pass(HOLD_GRACE_MS);
  expect(await oldest()).toBe(second.at);
  await cluster.pass(10 * HOLD_TTL_MS);
  expect(await oldest()).toBe(second.at);
  holding.leave();
  const next = renewHold(db, { clock: link.clock, random }, second);
  await cluster.pass(2 * HOLD_TTL_MS);
  expect(await oldest()).toBe(second.at);
  await cluster.until(next.end());
  await cluster.pass(HOLD_TTL_MS);
  expect(await oldest()).toBeUndefined();
  expect(await cluster.collect(db.scan())).toEqual([]);
});

test("held-snapshot/versions-retained: a hold counts if its holder comes back just when it would be removed", async () => {
  const cluster = new MemoryCluster();
  const { db, link } = cluster;
  const { id, at } = await hold(cluster);
  const late: Pick<Database, "withValues"> = {
    withValues: (codec) => {
      const rows = db.withValues(codec);
      const transaction = rows.transaction.bind(rows);
      rows.transaction = async (work) => {
        await db.put(["althing history", id, "heartbeat"], 1);
        return await transaction(work);
      };
      return rows;
    },
  };
  const holds = new SnapshotHolds(late, { clock: link.clock, observer: new FakeObserver() });
  expect(await cluster.until(holds.oldest())).toBe(at);
  for (const ms of [HOLD_TTL_MS, HOLD_GRACE_MS]) {
    await cluster.pass(ms);
    expect(await cluster.until(holds.oldest())).toBe(at);
  }
});

test("rowsAt() asks for few rows at a time if they are long", async () => {
  const cluster = new MemoryCluster();
  await cluster.until(
    cluster.db.transaction((tx) => {
      for (let i = 10; i < 60; i++) tx.put(`k${i}`, "v".repeat(50_000));
    }),
  );
  const { at } = await hold(cluster);
  const pages = await cluster.collect(rowsAt(cluster.gateway, EVERY_KEY, at));
  expect(pages.map((rows) => rows.length)).toEqual([32, 10, 8]);
});

test("rowsAt() continues after a key of the greatest length", async () => {
  const cluster = new MemoryCluster();
  const { gateway } = cluster;
  const longest = "k".repeat(gateway.limits.keyBytesMax - 1);
  await cluster.until(
    cluster.db.transaction((tx) => {
      tx.put(longest, 1);
      tx.put("z", 2);
    }),
  );
  const { at } = await hold(cluster);
  const service = { limits: { ...gateway.limits, pageRowsMax: 1 }, begin: gateway.begin.bind(gateway) };
  const pages = await cluster.collect(rowsAt(service, EVERY_KEY, at));
  expect(pages.flat().map(([key]) => decodeKey(key))).toEqual([longest, "z"]);
});

test("held-snapshot/invalid-row: invalid rows are reported and removed, and the valid holds among them count", async () => {
  const cluster = new MemoryCluster();
  const { db, link } = cluster;
  const observer = new FakeObserver();
  const holds = new SnapshotHolds(db, { clock: link.clock, observer });
  const held = await hold(cluster);
  const holding = renewHold(db, { clock: link.clock, random }, held);
  const valid = { at: held.at - 1 };
  const values = garbageValues(valid);
  await cluster.until(
    db.withValues(byteValues).transaction((tx) => {
      for (const [i, value] of values.entries()) {
        tx.put(["althing history", `${"é".repeat(200)}${i}`], value); // these names differ only at their ends
        tx.put(["althing history", `hold${i}`], value);
      }
      for (const key of garbageKeys(["althing history", "x"])) tx.withValues(jsonValues).put(key, valid);
    }),
  );
  await cluster.until(holds.oldest());
  expect(observer.of("row-invalid").length).toBeGreaterThan(values.length / 2);
  await cluster.pass(HOLD_TTL_MS); // some of the rows are valid holds that no process renews
  await cluster.until(holds.oldest());
  await cluster.pass(HOLD_GRACE_MS);
  expect(await cluster.until(holds.oldest())).toBe(held.at);
  expect(await cluster.collect(db.scan({ prefix: ["althing history"] }))).toHaveLength(2); // a session, its heartbeat
  await cluster.until(holding.end());
});

test("held-snapshot/versions-retained: a holder whose session has expired during an outage holds the snapshot again", async () => {
  const cluster = new MemoryCluster();
  const { db, link } = cluster;
  const holds = new SnapshotHolds(db, { clock: link.clock, observer: new FakeObserver() });
  const held = await hold(cluster);
  const holding = renewHold(db, { clock: link.clock, random }, held);
  await cluster.pass(1_000);
  for (const [key] of await cluster.collect(db.scan())) await cluster.until(db.delete(key));
  expect(await cluster.until(holds.oldest())).toBeUndefined();
  await cluster.pass(HOLD_TTL_MS / 2);
  expect(await cluster.until(holds.oldest())).toBe(held.at);
  await cluster.until(holding.end());
  expect(await cluster.collect(db.scan())).toEqual([]);
});
