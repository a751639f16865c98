// The sizes and the errors in the response of `status`. The other methods are tested in `coordination.test.ts`.
import { expect, test } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { logIndex, nodeId } from "../base/ids.ts";
import { simKernels } from "../sim/sim-kernels.ts";
import { Fixture } from "./testing/fixture.ts";

const statusOf = (f: Fixture) => f.coordination.maintenance.status();

test("the size in use includes data before its first checkpoint, and counts nothing twice after it", async () => {
  const f = new Fixture(simKernels);
  const { dbSizeInUse: empty } = await statusOf(f);
  for (let i = 0; i < 10; i++) await f.put(`k${i}`, "x".repeat(1_000));
  const before = await statusOf(f);
  expect(before.dbSizeInUse).toBeGreaterThan(empty + 10_000);
  expect(before.dbSize).toBeGreaterThanOrEqual(before.dbSizeInUse);
  await f.store.durable.checkpoint(utf8("m"));
  const after = await statusOf(f);
  expect(after.dbSizeInUse).toBeGreaterThan(10_000);
  expect(after.dbSizeInUse).toBeLessThan(20_000);
  expect(after.dbSize).toBeGreaterThanOrEqual(after.dbSizeInUse);
});

test("a removed node reports its removal, not a missing leader", async () => {
  const f = new Fixture(simKernels);
  const status = f.group.status.bind(f.group);
  f.group.status = () => ({ ...status(), leader: undefined });
  expect(await statusOf(f)).toMatchObject({
    errors: ["etcdserver: no leader"],
    errorCodes: ["no-leader"],
    removedAsOf: 0,
  });
  f.group.status = () => ({ ...status(), leader: undefined, missing: [nodeId(2)], removedAsOf: logIndex(7) });
  const errors = ["the member has been removed from the cluster"];
  expect(await statusOf(f)).toMatchObject({ errors, errorCodes: ["removed"], removedAsOf: 7 });
});

test("snapshots that no client reads are limited in number, and given up after ten minutes", async () => {
  const f = new Fixture(simKernels);
  await f.put("k", "x".repeat(500_000));
  const open = () => f.coordination.maintenance.etcdSnapshot();
  const unread = Array.from({ length: 16 }, open);
  for (const snapshot of unread) await snapshot.next();
  await expect(open().next()).rejects.toMatchObject({ code: "TOO_MANY_REQUESTS" });
  await f.clock.advance(600_000);
  expect(f.engine.openSnapshots).toBe(0);
  for (const snapshot of unread) await expect(snapshot.next()).rejects.toMatchObject({ code: "SNAPSHOT_NOT_TAKEN" });
  let remaining: number | undefined;
  for await (const { remainingBytes } of open()) remaining = remainingBytes;
  expect(remaining).toBe(0);
  expect(f.engine.openSnapshots).toBe(0);
});

test("a snapshot that is built on the node's thread is not sent page by page", async () => {
  const f = new Fixture(simKernels);
  await Promise.all(Array.from({ length: 1_000 }, (_, i) => f.put(`k${i}`, "x".repeat(1_000))));
  const sizes: number[] = [];
  for await (const { blob } of f.coordination.maintenance.etcdSnapshot()) sizes.push(blob.length);
  expect(sizes.reduce((sum, size) => sum + size)).toBeGreaterThan(1_000_000);
  expect(sizes.length).toBeLessThan(10);
  expect(Math.max(...sizes)).toBeLessThanOrEqual(256 * 1024);
});

test("a snapshot waits for a sliced command", async () => {
  const f = new Fixture(simKernels);
  await f.put("k", "v");
  f.store.mvcc.isSuspended = true;
  const snapshot = f.coordination.maintenance.etcdSnapshot();
  const first = snapshot.next();
  for (let i = 0; i < 10; i++) await new Promise<void>((resolve) => f.clock.afterIteration(resolve));
  f.store.mvcc.isSuspended = false;
  expect(await first).toMatchObject({ done: false });
  await snapshot.return();
});
