/** What can be removed while tablets admit only the writes of `keyspace/full-disk-writes.ts`. */
import { expect, test } from "vitest";
import { freesSpace } from "../../keyspace/full-disk-writes.ts";
import { LEADER_DISK_FULL } from "../../txn/txn-limits.ts";
import { ObjectWorld } from "../testing/object-world.ts";

const FULL = { code: "DISK_FULL" };

async function prepared(): Promise<{ readonly world: ObjectWorld; readonly fill: () => void }> {
  let isFull = false;
  const world = new ObjectWorld({ isDiskFull: () => isFull, tuning: { blobBytes: 4, extentsMax: 2, stepRows: 4 } });
  world.cluster.link.onSend = (request) =>
    isFull && request.type === "one-phase-commit" && !request.work.writes.every(freesSpace)
      ? { type: "unavailable", why: LEADER_DISK_FULL }
      : undefined;
  await world.bucket();
  return { world, fill: () => void (isFull = true) };
}

const append = (world: ObjectWorld, key: string): Promise<unknown> =>
  world.until(world.store.append(world.nameOf(key), world.contents.store(new Uint8Array(7))));

async function expectEmpty(world: ObjectWorld): Promise<void> {
  await world.cluster.pass(60_000);
  expect(await world.until(world.store.usage("photos"))).toEqual({ bytes: 0, objects: 0 });
  expect(world.contents.blobs.size).toBe(0);
}

test("snapshots of a file that was appended to are removed one by one, and then the file", async () => {
  const { world, fill } = await prepared();
  const { snapshots } = world.store;
  await world.until(world.put("a", "8 bytes."));
  for (const name of ["1", "2"]) {
    await world.until(snapshots.create("photos", "", name));
    await append(world, "a");
  }
  fill();
  for (const name of ["1", "2"]) {
    await world.until(snapshots.remove("photos", "", name));
    await world.cluster.pass(1_000);
  }
  await world.until(world.store.delete(world.nameOf("a")));
  await expectEmpty(world);
});

test.each([0, 4])("copies of a file with %i appends are deleted", async (appends) => {
  const { world, fill } = await prepared();
  await world.until(world.put("a", "8 bytes."));
  for (let i = 0; i < appends; i++) await append(world, "a");
  for (const key of ["b", "c"]) await world.until(world.store.copy(world.nameOf("a"), world.nameOf(key), {}));
  fill();
  for (const key of ["a", "b", "c"]) await world.until(world.store.delete(world.nameOf(key)));
  await expectEmpty(world);
});

test("a trash with several files of one name is emptied, also across pages, and can be disabled", async () => {
  const { world, fill } = await prepared();
  const { store } = world;
  await world.until(store.changeBucket("photos", (settings) => ({ ...settings, trashDays: 1 })));
  for (const key of "aaabbbccc") {
    await world.until(world.put(key, "8 bytes."));
    await world.until(store.delete(world.nameOf(key)));
  }
  await world.until(world.put("d", "8 bytes."));
  fill();
  let page = await world.until(store.trash.removeSome("photos", {}));
  while (page.next !== undefined) page = await world.until(store.trash.removeSome("photos", { next: page.next }));
  await world.until(store.changeBucket("photos", ({ trashDays: _, ...settings }) => settings));
  await world.until(store.delete(world.nameOf("d")));
  await expectEmpty(world);
});

test("fs-write/bisect-failure: a deletion does not fail with a put of its batch", async () => {
  const { world, fill } = await prepared();
  await world.until(world.put("a", "8 bytes."));
  fill();
  const results = await world.until(Promise.allSettled([world.put("b", "1"), world.store.delete(world.nameOf("a"))]));
  expect(results).toMatchObject([{ reason: FULL }, { status: "fulfilled" }]);
});

test("new buckets, new snapshots and larger settings are rejected", async () => {
  const { world, fill } = await prepared();
  const { store, cluster } = world;
  fill();
  expect([
    await cluster.failureOf(store.createBucket("other", { owner: "ada" })),
    await cluster.failureOf(store.snapshots.create("photos", "", "1")),
    await cluster.failureOf(store.changeBucket("photos", (settings) => ({ ...settings, trashDays: 1 }))),
  ]).toMatchObject([FULL, FULL, FULL]);
});
