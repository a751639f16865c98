/** Quotas while deletions are delayed. */
// @slow
import { beforeEach, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import type { Database } from "../../database/database.ts";
import { sleep } from "../../ports/clock.ts";
import { storedRows } from "../namespace/transaction-rows.ts";
import { ObjectWorld } from "../testing/object-world.ts";
import { pendingSpaceKey } from "./object-keys.ts";
import { type ObjectStore, ObjectStoreError, type UploadName } from "./object-store.ts";
import { EXPIRY_MS, REPORT_MS } from "./pending-space.ts";

const QUOTA = 100;
const NO_ATTRIBUTES = { headers: {}, metadata: {}, tags: {} };
let world: ObjectWorld;
let store: ObjectStore;

const setQuota = (name: string, bytes: number): Promise<void> =>
  store.changeBucket(name, (old) => ({ ...old, quota: { bytes } }));

async function createBucket(name: string): Promise<void> {
  await world.bucket(name);
  await world.until(setQuota(name, QUOTA));
}

beforeEach(async () => {
  world = new ObjectWorld();
  store = world.store;
  await createBucket("photos");
  world.contents.held = [];
});

const body = (bytes: number): string => "é".repeat(bytes >> 1) + "x".repeat(bytes % 2);
const wait = (ms: number): Promise<void> => world.until(sleep(world.cluster.link.clock, ms), 2 * ms);
const report = (): Promise<void> => wait(REPORT_MS + 500);
const usage = (): ReturnType<ObjectStore["usage"]> => world.until(store.usage("photos"));
const rows = (): Database<Uint8Array> => world.cluster.db.withValues(storedRows);
const outcome = (call: Promise<unknown>): Promise<string> =>
  world.until(call).then(
    () => "done",
    (error: unknown) => (error instanceof ObjectStoreError ? error.reason : String(error)),
  );

async function putAndDelete(bytes: number): Promise<void> {
  await world.put("猫", body(bytes));
  await store.delete(world.nameOf("猫"));
}

async function uploadOf(sizes: readonly number[]): Promise<UploadName> {
  const name = world.nameOf("猫");
  const upload = { ...name, uploadId: await store.startUpload(name, { ...NO_ATTRIBUTES, owner: "" }) };
  for (const [i, bytes] of sizes.entries()) await putPart(upload, i + 1, bytes);
  return upload;
}

const putPart = (upload: UploadName, partNumber: number, bytes: number): Promise<unknown> =>
  store.putPart(upload, { partNumber, etag: "e", content: world.contents.store(utf8(body(bytes)), false) });

/** Each call stores 40 bytes. */
const loops: Readonly<Record<string, () => Promise<unknown>>> = {
  "put and delete": () => putAndDelete(40),
  overwrite: () => world.put("猫", body(40)),
  "append and delete": async () => {
    await store.append(world.nameOf("猫"), world.contents.store(utf8(body(40))));
    await store.delete(world.nameOf("猫"));
  },
  "put, copy and delete both": async () => {
    await world.put("猫", body(40));
    await store.copy(world.nameOf("猫"), world.nameOf("é"), {});
    for (const key of ["猫", "é"]) await store.delete(world.nameOf(key));
  },
  "upload and abort": async () => await store.abortUpload(await uploadOf([40])),
  "upload with a layout, and delete": async () => {
    const sizes = Array.from({ length: 8 }, () => 5);
    const parts = sizes.map((_, i) => ({ partNumber: i + 1, etag: "e" }));
    await store.completeUpload(await uploadOf(sizes), parts);
    await store.delete(world.nameOf("猫"));
  },
  "put, snapshot, delete and remove the snapshot": async () => {
    await world.put("猫", body(40));
    await store.snapshots.create("photos", "", "s");
    await store.delete(world.nameOf("猫"));
    await store.snapshots.remove("photos", "", "s");
  },
  "delete the bucket and create it again": async () => {
    await putAndDelete(40);
    await store.deleteBucket("photos");
    await store.createBucket("photos", { owner: "" });
    await setQuota("photos", 80);
  },
};

test.each(Object.entries(loops))(
  "pending-space/only-new-blobs: a loop of %s stays within the quota, and resumes afterwards",
  async (_, loop) => {
    await world.until(setQuota("photos", 80));
    const outcomes: string[] = [];
    for (let round = 0; round < 6; round++) {
      outcomes.push(await outcome(loop()));
      await report();
    }
    expect(outcomes).toEqual(["done", "done", ...Array.from({ length: 4 }, () => "space-pending")]);
    const { bytes, pendingBytes = 0 } = await usage();
    expect([...world.contents.blobs.values()].reduce((sum, blob) => sum + blob.length, 0)).toBe(bytes + pendingBytes);
    world.contents.discard(world.contents.held?.splice(0) ?? []);
    await report();
    expect(await world.until(rows().get(pendingSpaceKey("photos")))).toBeUndefined();
    expect(await outcome(loop())).toBe("done");
  },
);

test("pending-space/delayed-report: a deletion frees space immediately", async () => {
  for (let round = 0; round < 3; round++) expect(await outcome(putAndDelete(QUOTA))).toBe("done");
});

test("pending-space/only-new-blobs: every node rejects exactly what does not fit, and only new blobs of that bucket", async () => {
  await createBucket("other");
  await world.until(putAndDelete(60));
  await world.until(world.put("é", body(10)));
  await report();
  expect(await usage()).toEqual({ bytes: 10, objects: 1, pendingBytes: 60 });
  await expect(world.until(world.open().put(world.objectOf("a", body(31))))).rejects.toMatchObject({
    retry: "safe",
    message: expect.stringMatching(/60 bytes of deleted files are still being freed.*nothing was changed, retry later/),
  });
  expect(await outcome(world.put("a", body(91)))).toBe("quota-exceeded");
  expect(await outcome(world.put("a", body(QUOTA), { bucket: "other" }))).toBe("done");
  expect(await outcome(world.put("a", body(30)))).toBe("done");
  await report();
  expect(await outcome(store.rename("photos", "a", "b"))).toBe("done");
  expect(await outcome(store.copy(world.nameOf("b"), world.nameOf("c"), {}))).toBe("done");
  expect(await outcome(store.delete(world.nameOf("b")))).toBe("done");
});

test("pending-space/report-expires: a report lasts while its node renews it, and expires after the node has stopped", async () => {
  await world.until(putAndDelete(60));
  await wait(2 * EXPIRY_MS);
  expect(await outcome(world.put("a", body(41)))).toBe("space-pending");
  await world.until(world.store.close());
  await wait(EXPIRY_MS);
  expect(await outcome(world.open().put(world.objectOf("a", body(41))))).toBe("done");
});

test.each(["\u00ff{", "null", '{"reports":7}', '{"reports":[null,1,{"bytes":"9"}]}'])(
  "a malformed row %s is replaced",
  async (text) => {
    await world.until(rows().put(pendingSpaceKey("photos"), utf8(text)));
    await world.until(putAndDelete(60));
    await report();
    expect(await usage()).toEqual({ bytes: 0, objects: 0, pendingBytes: 60 });
  },
);
