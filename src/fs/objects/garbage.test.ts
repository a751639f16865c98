/** The background tasks of the file system with interruptions, with concurrent calls, and with invalid rows. */
// @slow
import { expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { HOLD_GRACE_MS } from "../../database/held-snapshot.ts";
import { garbageKeys, garbageValues } from "../../database/testing/garbage-rows.ts";
import { byteValues } from "../../database/value-codec.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import { fakeRandom } from "../../sim/testing/fake-ports.ts";
import { beginSession, liveSessions } from "../contents/sessions.ts";
import { ObjectWorld } from "../testing/object-world.ts";
import { referenceCounts } from "../testing/reference-counts.ts";
import { HOLD_TTL_MS, Holds } from "../upkeep/holds.ts";
import { DAY_MS } from "./lifecycle-rules.ts";
import type { UploadName } from "./object-store.ts";

const tuning = { blobBytes: 4, partBytesMin: 1, stepRows: 1, everyMs: 1_000 };
const NO_ATTRIBUTES = { headers: {}, metadata: {}, tags: {}, owner: "ada" };

/** An upload with an uploaded part, and two that are copied from the object "source". */
async function upload(world: ObjectWorld): Promise<UploadName> {
  const { store } = world;
  const name = {
    ...world.nameOf("é"),
    uploadId: await world.until(store.startUpload(world.nameOf("é"), NO_ATTRIBUTES)),
  };
  await world.until(store.putPart(name, { partNumber: 1, content: world.contents.store(utf8("12345")), etag: "e" }));
  for (const partNumber of [2, 3]) await world.until(store.copyPart(world.nameOf("source"), { ...name, partNumber }));
  return name;
}

async function prepared(): Promise<ObjectWorld> {
  const world = new ObjectWorld({ tuning });
  await world.bucket();
  await world.until(world.put("source", "8 bytes."));
  return world;
}

async function expectOnlySource(world: ObjectWorld): Promise<void> {
  await world.cluster.pass(60_000);
  const { named, problems } = await world.until(referenceCounts(world.cluster.db, 4));
  expect([problems, named.size, await world.text("source")]).toEqual([[], 2, "8 bytes."]);
  if (!world.contents.needsAudit) expect(world.contents.blobs.size).toBe(2);
  expect(await world.until(world.store.usage("photos"))).toEqual({ bytes: 8, objects: 1 });
}

test.each(["another abort", "another node", "a lost connection"])(
  "fs-garbage/drop-with-row, fs-garbage/counted-until-removed: the parts of an aborted upload are dropped once, with %s at any request",
  async (event) => {
    let nth = 0;
    for (let isReached = true; isReached; nth++) {
      const world = await prepared();
      const { cluster, store } = world;
      const [first, second] = [await upload(world), await upload(world)];
      const other = world.open({ tuning });
      if (event !== "another abort") await world.until(store.abortUpload(second));
      await cluster.pass(1_000);
      let requests = 0;
      const interfere: typeof cluster.link.onSend = () => {
        if (requests++ < nth) return undefined;
        if (event === "a lost connection") return "lost-response";
        if (requests > nth + 1) return undefined;
        if (event === "another node") other.removeGarbage();
        else void store.abortUpload(second);
        return undefined;
      };
      await world.until(store.abortUpload(first).then(() => void (cluster.link.onSend = interfere)));
      await cluster.pass(event === "a lost connection" ? 120_000 : 1_000);
      cluster.link.onSend = () => undefined;
      isReached = requests > nth;
      if (!isReached) break;
      if (event === "a lost connection") other.removeGarbage();
      await expectOnlySource(world);
    }
    expect(nth).toBeGreaterThan(8);
  },
);

/** Rows with invalid values under different names, and rows with invalid keys. */
async function putGarbage(
  world: ObjectWorld,
  key: Tuple,
  value: unknown,
  name: (i: number) => string | number,
): Promise<void> {
  await world.until(
    world.cluster.db.withValues(byteValues).transaction((tx) => {
      for (const [i, bytes] of garbageValues(value).entries()) tx.put(key.with(-1, name(i)), bytes);
      for (const other of garbageKeys(key, 2)) tx.put(other, utf8(JSON.stringify(value)));
    }),
  );
}

test("fs-garbage/skip-bad-entry: invalid entries are logged, and do not block the others", async () => {
  const world = await prepared();
  const entry = { type: "snapshot", bucket: "gone", bucketId: "x" };
  await putGarbage(world, ["fs", "g", "0"], entry, (i) => ` ${i}`);
  await world.until(world.store.abortUpload(await upload(world)));
  await world.cluster.pass(10_000);
  expect([world.contents.blobs.size, world.observer.of("task-failed").length > 0]).toEqual([2, true]);
});

test("lifecycle/buckets-isolated: invalid buckets and an invalid duty row do not block the lifecycle rules of other buckets", async () => {
  const world = await prepared();
  const lifecycle = [{ id: "r", isEnabled: true, prefix: "", tags: {}, expireAfterDays: 1 }];
  await world.until(world.store.changeBucket("photos", (old) => ({ ...old, lifecycle })));
  await putGarbage(world, ["fs", "b", "a"], { id: "x", settings: { lifecycle } }, (i) => `a${i}`);
  await world.until(world.cluster.db.withValues(byteValues).put(["fs", "y"], Uint8Array.of(0xff)));
  world.cluster.link.clock.wallOffsetMs += 3 * DAY_MS;
  world.store.beginLifecycle();
  await world.cluster.pass(5_000);
  await world.until(world.store.close());
  expect([world.contents.blobs.size, world.observer.of("task-failed").length > 0]).toEqual([0, true]);
});

test("blob-hold/expires, blob-session/ends-earlier: invalid holds expire, and invalid sessions end", async () => {
  const world = await prepared();
  const { db, link } = world.cluster;
  const random = fakeRandom();
  await putGarbage(world, ["fs", "h", "a"], {}, (i) => `a${i}`);
  await putGarbage(world, ["fs", "w", 0], { node: 2 }, (i) => i);
  const holds = new Holds(db, { clock: link.clock, random });
  expect(await world.until(holds.ids())).not.toEqual([]);
  await world.cluster.pass(HOLD_TTL_MS);
  await world.until(holds.ids());
  await world.cluster.pass(HOLD_GRACE_MS);
  expect(await world.until(holds.ids())).toEqual([]);
  const session = await world.until(beginSession(db, random, { node: 1, except: undefined }));
  expect(await world.until(liveSessions(db, (node) => node === 1))).toEqual(new Map([[session, 1]]));
  expect(await world.cluster.collect(db.scan({ prefix: ["fs", "w"] }))).toHaveLength(1);
});
