import { expect, test } from "vitest";
import { noopObserver } from "../ports/observer.ts";
import { HOLD_TTL_MS, newSnapshot, SnapshotHolds } from "./held-snapshot.ts";
import { forLongReads } from "./long-reads.ts";
import { MemoryCluster } from "./testing/memory-database.ts";

test("a scan holds its snapshot after the first minute, until it ends", async () => {
  const cluster = new MemoryCluster();
  const { clock } = cluster.link;
  const holds = new SnapshotHolds(cluster.db, { clock, observer: noopObserver });
  const held = (): Promise<number | undefined> => cluster.until(holds.oldest());
  for (let i = 0; i < 200; i++) await cluster.until(cluster.db.put(["k", i], i));
  const db = forLongReads(cluster.db, { clock, random: { bytes: (length) => new Uint8Array(length) } });
  const rows = db.scan({ prefix: ["k"], pageRows: 1 })[Symbol.asyncIterator]();
  await cluster.until(rows.next());
  const afterStart = await cluster.until(newSnapshot(cluster.gateway));
  expect(await held()).toBeUndefined();
  await cluster.pass(61_000);
  for (let i = 0; i < 10; i++) await cluster.until(rows.next());
  await cluster.pass(1_000);
  expect(await held()).toBeLessThanOrEqual(afterStart);
  await cluster.pass(3 * HOLD_TTL_MS);
  expect(await held()).toBeLessThanOrEqual(afterStart);
  await cluster.until(rows.return?.());
  await cluster.pass(1_000);
  expect(await held()).toBeUndefined();
});
