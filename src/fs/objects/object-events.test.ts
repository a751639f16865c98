// @slow
import { describe, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { ChangeLogs } from "../../database/changes/change-logs.ts";
import { CHANGE_ROWS } from "../../database/changes/log-rows.ts";
import { collected } from "../../database/testing/memory-database.ts";
import { byteValues } from "../../database/value-codec.ts";
import { sleep } from "../../ports/clock.ts";
import { outcomeOf } from "../testing/inode-paths.ts";
import { type InodeWorld, inWorld } from "../testing/inode-world.ts";
import { changeSubscribers, decodeObjectEvent } from "./object-events.ts";
import type { BucketSettings } from "./object-store.ts";
import type { BucketSubscriber } from "./subscribers.ts";

const TUNING = { blobBytes: 4, partBytesMin: 1, joinMin: 3, movedMax: 3, everyMs: 1_000 };

/** Returns a function that takes the new events, as `TYPE CAUSE KEY SIZE`. */
async function subscribe({ cluster }: InodeWorld, filter: Partial<BucketSubscriber> = {}) {
  const random = { unit: () => 0, below: () => 0, bytes: () => new Uint8Array() };
  await sleep(cluster.link.clock, 1); // the id of a log has the time
  const logs = new ChangeLogs(cluster.gateway, { clock: cluster.link.clock, random });
  const log = await cluster.db.transaction(async (tx) => {
    const own = logs.create(tx, { kind: "test", name: "test" });
    const types = ["created", "deleted", "modified", "version-deleted"] as const;
    await changeSubscribers(tx, "photos", (all) => [...all, { log: own, prefix: "", suffix: "", types, ...filter }]);
    return own;
  });
  return async (): Promise<readonly string[]> => {
    const page = await logs.read(log);
    await logs.advance(log, page.end);
    const events = page.entries.map(({ bytes }) => decodeObjectEvent(bytes));
    return events.map(({ type, cause, key, size }) => `${type} ${cause} ${key} ${size}`);
  };
}

const configure = ({ store }: InodeWorld, change: Partial<BucketSettings>): Promise<void> =>
  store.changeBucket("photos", (settings) => ({ ...settings, ...change }));

describe("object-event/every-path", () => {
  test("puts, uploads, copies, appends, renames, deletes and the trash", () =>
    inWorld(async (world) => {
      const { store, contents } = world;
      const taken = await subscribe(world);
      await world.put("größe/a", "hello");
      await world.put("größe/", "");
      const upload = { ...world.nameOf("b"), uploadId: "" };
      upload.uploadId = await store.startUpload(upload, { headers: {}, metadata: {}, tags: {}, owner: "" });
      await store.putPart(upload, { partNumber: 1, content: contents.store(utf8("parts")), etag: "e" });
      for (const _ of "12") await store.completeUpload(upload, [{ partNumber: 1, etag: "e" }]);
      await store.copy(world.nameOf("b"), world.nameOf("c"), {});
      await store.setAttributes(world.nameOf("c"), { tags: { a: "b" } });
      await store.rename("photos", "c", "größe/c");
      await store.rename("photos", "größe/", "new/");
      expect(await taken()).toEqual([
        ...["created put größe/a 5", "created multipart b 5", "created copy c 5"],
        ...["deleted rename c 5", "created rename größe/c 5"],
        ...["deleted rename größe/a 5", "created rename new/a 5", "deleted rename größe/c 5", "created rename new/c 5"],
      ]);
      for (const token of "1234566")
        await store.append(world.nameOf("log"), contents.store(utf8("x"), false), { token });
      await world.quiet();
      expect(await taken()).toEqual([
        "created append log 1",
        ...[2, 3, 4, 5, 6].map((n) => `modified append log ${n}`),
      ]);
      await store.delete(world.nameOf("missing"));
      await store.delete(world.nameOf("log"));
      await configure(world, { trashDays: 1 });
      await store.delete(world.nameOf("b"));
      await store.trash.restore(world.nameOf("b"));
      expect(await taken()).toEqual(["deleted delete log 6", "deleted delete b 5", "created restore b 5"]);
    }, TUNING));

  test("versions and lifecycle rules", () =>
    inWorld(async (world) => {
      const { store } = world;
      await configure(world, { versioning: "enabled" });
      const [first, second] = [await world.put("a", "1"), await world.put("a", "22")];
      const taken = await subscribe(world);
      const marker = await store.delete(world.nameOf("a"));
      for (const { versionId = null } of [marker, first, second]) await store.delete(world.nameOf("a"), { versionId });
      expect(await taken()).toEqual([
        ...["deleted delete a 0", "version-deleted delete a 0", "created restore a 2"],
        ...["version-deleted delete a 1", "deleted delete a 2"],
      ]);
      await world.put("old", "1");
      await configure(world, { lifecycle: [{ id: "all", isEnabled: true, prefix: "", tags: {}, expireAtMs: 0 }] });
      store.beginLifecycle();
      await sleep(store.parts.clock, 10_000);
      await store.close();
      expect(await taken()).toEqual(["created put old 1", "deleted lifecycle old 0"]);
    }, TUNING));

  test("POSIX requests: a written file is created when it is closed", () =>
    inWorld(async (world, paths) => {
      await paths.mkdir("d");
      expect((await paths.stat(await paths.create("other"))).isWatched).toBeUndefined();
      const taken = await subscribe(world);
      const file = await paths.create("d/a");
      expect((await paths.write(file, [0, "hello world"])).attributes.isWatched).toBe(true);
      // A mount replaces the attributes of an open file with those of a listing.
      const { entries } = await paths.call("readdir", { directory: await paths.ref("d"), limit: 9 });
      expect(entries).toEqual([{ name: "a", attributes: await paths.stat(file) }]);
      await paths.call("setattr", { file, mode: 0o600 });
      await paths.link("d/a", "b");
      await paths.call("setattr", { file, isClosing: true });
      await paths.unlink("b");
      await paths.rename("d/a", "other", { mode: "exchange" });
      await paths.unlink("other", [file.inode]);
      await world.quiet();
      expect(await taken()).toEqual([
        ...["modified write d/a 0", "modified write d/a 11", "created link b 11"],
        ...["created close d/a 11", "created close b 11", "deleted delete b 11"],
        ...["deleted rename d/a 11", "deleted rename other 0", "created rename d/a 0", "created rename other 11"],
        "deleted delete other 11",
      ]);
    }, TUNING));

  test("a folder with too many files is not renamed, unless no subscriber would be informed", () =>
    inWorld(async (world) => {
      for (const name of "abcd") await world.put(`big/${name}`, name);
      const taken = await subscribe(world, { prefix: "in/b", suffix: "c", types: ["created"] });
      await world.store.rename("photos", "big/", "out/");
      await expect(world.store.rename("photos", "out/", "in/b/")).rejects.toThrow("one rename can report 3 files");
      await world.store.delete(world.nameOf("out/a"));
      await world.store.rename("photos", "out/", "in/b/");
      await world.store.delete(world.nameOf("in/b/c"));
      expect(await taken()).toEqual(["created rename in/b/c 1"]);
      await subscribe(world);
      await expect(world.store.rename("photos", "in/b/", "out/")).rejects.toThrow("one rename can report 1 files");
    }, TUNING));
});

test("object-event/with-change: no event without a subscriber, or for a rejected change of a batch", () =>
  inWorld(async (world) => {
    const { cluster, store } = world;
    await world.put("a", "1");
    expect(await collected(cluster.db.withValues(byteValues).scan({ prefix: [CHANGE_ROWS] }))).toEqual([]);
    const taken = await subscribe(world, { saga: "default/thumbnails" });
    await store.changeFolderQuota("photos", "full/", () => ({ objects: 0 }));
    const batch = [world.put("b", "2"), store.rename("photos", "a", "full/a"), world.put("c", "3")];
    expect(await Promise.all(batch.map(outcomeOf))).toEqual(["ok", "QUOTA_EXCEEDED", "ok"]);
    expect(await taken()).toEqual(["created put b 1", "created put c 1"]);
    await expect(store.deleteBucket("photos")).rejects.toThrow("it has the subscription default/thumbnails");
  }, TUNING));
