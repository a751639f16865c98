/** Buckets, conditions, and requests that travel together. `object-model.test.ts` has random requests. */
import { describe, expect, test } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { decodeKey } from "../../database/database-key.ts";
import { ObjectWorld } from "../testing/object-world.ts";
import type { ObjectStoreErrorReason, ReadConditions } from "./object-store.ts";

async function worldWith(...keys: readonly string[]): Promise<ObjectWorld> {
  const world = new ObjectWorld({ tuning: { blobBytes: 4 } });
  await world.bucket();
  await world.until(Promise.all(keys.map((key) => world.put(key, `the text of ${key}`))));
  return world;
}

const rejection = (reason: ObjectStoreErrorReason): object => ({ details: expect.objectContaining({ reason }) });

test("a read leaves alone what this node has counted: otherwise it would wait for every change that is under way", async () => {
  const world = await worldWith("a/b", "c");
  const { link } = world.cluster;
  const { sent } = link;
  link.readsNow = false; // so that there are requests to look at
  const countsIn = async (work: Promise<unknown>): Promise<number> => {
    sent.length = 0;
    await world.until(work);
    const keys = sent.flatMap((request) => (request.type === "read" ? request.keys.map(decodeKey) : []));
    expect(keys.length).toBeGreaterThan(0);
    return keys.filter(([, kind]) => kind === "c").length;
  };
  expect(await countsIn(world.store.get(world.nameOf("a/b")))).toBe(0);
  expect(await countsIn(world.store.list({ bucket: "photos", limit: 5 }))).toBe(0);
  expect(await countsIn(world.put("a/b", "new"))).toBe(1);
});

describe("buckets", () => {
  test("are created once, changed, listed, and deleted when they are empty", async () => {
    const world = await worldWith("a/b");
    const { store } = world;
    await expect(world.until(store.createBucket("photos", { owner: "ada" }))).rejects.toMatchObject(
      rejection("bucket-owned-by-you"),
    );
    await expect(world.until(store.createBucket("photos", { owner: "bob" }))).rejects.toMatchObject(
      rejection("bucket-exists"),
    );
    await world.until(store.changeBucket("photos", (settings) => ({ ...settings, tags: { team: "x" } })));
    expect(await world.until(store.bucket("photos"))).toMatchObject({
      owner: "ada",
      settings: { tags: { team: "x" } },
    });
    expect(await world.until(store.listBuckets())).toMatchObject([{ name: "photos" }]);
    await expect(world.until(store.deleteBucket("photos"))).rejects.toMatchObject(rejection("bucket-not-empty"));
    await world.until(store.delete(world.nameOf("a/b")));
    await world.until(store.deleteBucket("photos"));
    expect(await world.cluster.collect(world.cluster.db.scan())).toEqual([]); // no folder and no count stays behind
    await expect(world.until(world.put("a", "1"))).rejects.toMatchObject(rejection("no-such-bucket"));
  });

  test("that come again under the same name are empty, also for a node that knew the old one", async () => {
    const world = await worldWith("a");
    const other = world.open();
    await world.until(other.get(world.nameOf("a")));
    await world.until(world.store.delete(world.nameOf("a")));
    await world.until(world.store.deleteBucket("photos"));
    await world.bucket();
    await expect(world.until(other.get(world.nameOf("a")))).rejects.toMatchObject(rejection("no-such-object"));
    await world.until(other.put(world.objectOf("b", "new")));
    expect(await world.text("b")).toBe("new");
  });

  test("are not deleted while an object is put", async () => {
    for (let round = 0; round < 10; round++) {
      const world = await worldWith();
      const other = world.open();
      const [put, deleted] = await world.until(
        Promise.allSettled([other.put(world.objectOf("a/b", "kept")), world.store.deleteBucket("photos")]),
      );
      expect([put.status, deleted.status].sort()).toEqual(["fulfilled", "rejected"]);
      if (put.status === "fulfilled") expect(await world.text("a/b")).toBe("kept");
    }
  });

  test.each(["ab", "a".repeat(64), "Photos", "a_b", "-ab", "ab-", "a..b", "10.0.0.1", "xn--a", "v3beta", "a/b"])(
    "cannot be named %s",
    async (name) => {
      const world = new ObjectWorld();
      await expect(world.store.createBucket(name, { owner: "" })).rejects.toMatchObject(
        rejection("invalid-bucket-name"),
      );
    },
  );
});

test.each([
  ["", "invalid-key"],
  ["half a pair \ud800", "invalid-key"],
  ["é".repeat(513), "key-too-long"],
] as const)("an object cannot have the key %j", async (key, reason) => {
  const world = await worldWith();
  await expect(world.put(key, "text")).rejects.toMatchObject(rejection(reason));
  expect(world.contents.blobs.size).toBe(0);
});

test("keys of 1,024 bytes fit, whatever is in them", async () => {
  const world = await worldWith();
  const keys = ["a".repeat(1_024), "\0".repeat(1_024), "\u{1f600}".repeat(256), "/".repeat(1_024), "é/".repeat(341)];
  await world.until(Promise.all(keys.map((key, i) => world.put(key, `text ${i}`))));
  for (const [i, key] of keys.entries()) expect(await world.text(key)).toBe(`text ${i}`);
});

test("a file stays a file, whatever comes and goes in a folder of the same name (MinIO 21268)", async () => {
  const world = await worldWith("a", "a/b");
  const listed = (): Promise<unknown> => world.until(world.store.list({ bucket: "photos", delimiter: "/", limit: 9 }));
  expect(await listed()).toMatchObject({ objects: [{ key: "a" }], prefixes: ["a/"] });
  await world.until(world.store.delete(world.nameOf("a/b")));
  expect(await listed()).toMatchObject({ objects: [{ key: "a" }], prefixes: [] });
  expect(await world.text("a")).toBe("the text of a");
});

test("name-tree/hidden-mark: a listing omits a folder that has only delete markers", async () => {
  const world = await worldWith("a/b/c", "d/e");
  await world.until(world.store.changeBucket("photos", (settings) => ({ ...settings, versioning: "enabled" })));
  await world.until(world.store.delete(world.nameOf("a/b/c")));
  const listed = world.store.list({ bucket: "photos", delimiter: "/", limit: 9 });
  expect(await world.until(listed)).toMatchObject({ prefixes: ["d/"] });
});

test("a folder of more than 1,024 files is renamed with all of them (SeaweedFS 468)", async () => {
  const world = await worldWith(...Array.from({ length: 1_100 }, (_, i) => `old/${1_000 + i}`));
  await world.until(world.store.rename("photos", "old/", "new/"));
  const first = await world.until(world.store.list({ bucket: "photos", limit: 1_000 }));
  const rest = await world.until(world.store.list({ bucket: "photos", limit: 1_000, continuation: first.next ?? "" }));
  const keys = [...first.objects, ...rest.objects].map(({ key }) => key);
  expect(keys).toEqual(Array.from({ length: 1_100 }, (_, i) => `new/${1_000 + i}`));
});

test("versions/one-null: a new version `null` replaces the old one, also if that is not the newest", async () => {
  const world = await worldWith();
  const { store } = world;
  const versioning = (to: "enabled" | "suspended") =>
    world.until(store.changeBucket("photos", (settings) => ({ ...settings, versioning: to })));
  await world.until(world.put("a", "before versions"));
  await versioning("enabled");
  const { versionId } = await world.until(world.put("a", "a version"));
  await versioning("suspended");
  await world.until(world.put("a", "after versions"));
  const { versions } = await world.until(store.listVersions({ bucket: "photos", limit: 9 }));
  expect(versions.map((version) => version.versionId)).toEqual([null, versionId]);
  await world.until(store.delete(world.nameOf("a"), { versionId: null }));
  expect(await world.text("a")).toBe("a version");
  await expect(world.text("a", null)).rejects.toMatchObject(rejection("no-such-version"));
});

test.each(["deleted", "replaced"])("a listing continues after a null version that was %s meanwhile", async (how) => {
  const world = await worldWith();
  const { store } = world;
  const putWith = async (versioning: "enabled" | "suspended") => {
    await world.until(store.changeBucket("photos", (settings) => ({ ...settings, versioning })));
    return (await world.until(world.put("a", versioning))).versionId;
  };
  const oldest = await putWith("enabled");
  await putWith("suspended");
  const newest = await putWith("enabled");
  const first = await world.until(store.listVersions({ bucket: "photos", limit: 2 }));
  if (how === "deleted") await world.until(store.delete(world.nameOf("a"), { versionId: null }));
  else await putWith("suspended");
  const second = await world.until(store.listVersions({ bucket: "photos", limit: 9, from: first.next }));
  expect([...first.versions, ...second.versions].map(({ versionId }) => versionId)).toEqual([newest, null, oldest]);
});

describe("reads", () => {
  const SECOND = 1_000;
  test.each<[string, (modifiedMs: number) => ReadConditions, ObjectStoreErrorReason | undefined]>([
    ["if it matches", () => ({ ifMatch: ["x", "etag-text"] }), undefined],
    ["if anything is there", () => ({ ifMatch: ["*"] }), undefined],
    ["if it matches, and it does not", () => ({ ifMatch: ["x"] }), "precondition-failed"],
    ["if it is new", () => ({ ifNoneMatch: ["etag-text"] }), "not-modified"],
    ["if it is new, and it is", () => ({ ifNoneMatch: ["x"] }), undefined],
    ["if modified since", (at) => ({ ifModifiedSinceMs: at }), "not-modified"],
    ["if modified since long ago", (at) => ({ ifModifiedSinceMs: at - SECOND }), undefined],
    ["if unmodified since long ago", (at) => ({ ifUnmodifiedSinceMs: at - SECOND }), "precondition-failed"],
    [
      "if it matches: its date does not count",
      (at) => ({ ifMatch: ["*"], ifUnmodifiedSinceMs: at - SECOND }),
      undefined,
    ],
    ["if it is new: its date does not count", (at) => ({ ifNoneMatch: ["x"], ifModifiedSinceMs: at }), undefined],
  ])("%s", async (_, conditionsAt, reason) => {
    const world = await worldWith();
    const { modifiedMs } = await world.until(world.put("a", "text"));
    const read = world.until(world.store.get(world.nameOf("a"), { conditions: conditionsAt(modifiedMs) }));
    if (reason === undefined) expect(world.textOf(await read)).toBe("text");
    else await expect(read).rejects.toMatchObject(rejection(reason));
  });
});

describe("changes that arrive together", () => {
  const commits = ({ cluster }: ObjectWorld): number =>
    cluster.link.localCommits + cluster.link.sent.filter(({ type }) => type === "one-phase-commit").length;

  test("share one transaction, and each has its own result", async () => {
    const world = await worldWith("there");
    const before = commits(world);
    const puts = Array.from({ length: 50 }, (_, i) => world.put(`folder/${i % 5}/${i}`, `text ${i}`));
    const rejected = world.put("there", "another text", { conditions: { ifNoneMatch: "*" } });
    await expect(world.until(rejected)).rejects.toMatchObject(rejection("precondition-failed"));
    await world.until(Promise.all(puts));
    expect(commits(world)).toBe(before + 1);
    expect(await world.text("there")).toBe("the text of there");
    expect(await world.text("folder/4/49")).toBe("text 49");
  });

  test("have no effect and no result before the commit", async () => {
    const world = await worldWith("a");
    const { link } = world.cluster;
    const blobs = world.contents.blobs.size;
    link.onSend = ({ type }) => (type === "one-phase-commit" ? "lost" : undefined);
    let isDone = false;
    const put = world.put("a", "the second text").finally(() => {
      isDone = true;
    });
    await world.cluster.pass(1_000);
    expect([isDone, world.contents.blobs.size > blobs]).toEqual([false, true]);
    link.onSend = () => undefined;
    await world.until(put.catch(() => undefined));
    expect(["the text of a", "the second text"]).toContain(await world.text("a"));
  });

  test("fail alone, if one of them names the blobs of a writer that was fenced", async () => {
    const world = new ObjectWorld({
      requireSessions: (_, sessions) =>
        sessions.includes(7) ? Promise.reject(new AlthingError("SESSION_EXPIRED", "fenced")) : Promise.resolve(),
    });
    await world.bucket();
    const good = ["a", "b", "c", "d"].map((key) => world.put(key, `the text of ${key}`));
    const extents = [{ session: 7, first: 1, byteCount: 5 }];
    const bad = world.put("e", "", { content: { type: "blobs", byteCount: 5, extents } });
    await expect(world.until(bad)).rejects.toMatchObject({ code: "SESSION_EXPIRED" });
    await world.until(Promise.all(good));
    expect(await world.text("d")).toBe("the text of d");
  });
});

test("deleting the version null does not bypass the trash", async () => {
  const own = new ObjectWorld();
  const { store } = own;
  await own.bucket();
  await own.until(store.changeBucket("photos", (old) => ({ ...old, trashDays: 1 })));
  await own.until(own.put("猫", "größer als ein Blob"));
  await own.until(store.delete(own.nameOf("猫"), { versionId: null }));
  await own.until(store.trash.restore(own.nameOf("猫")));
  expect(await own.text("猫")).toBe("größer als ein Blob");
});
