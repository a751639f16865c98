/**
 * Snapshots and the trash in the orders of events that are dangerous. `object-model.test.ts` compares them with flat
 * lists, after any requests.
 */
// @slow
import { describe, expect, test } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { Prng } from "../../base/prng.ts";
import { sleep } from "../../ports/clock.ts";
import { comparePaths } from "../namespace/name-order.ts";
import { ObjectWorld } from "../testing/object-world.ts";
import { DAY_MS } from "./lifecycle-rules.ts";
import type { BucketSettings } from "./object-store.ts";

const SEEDS = Number(process.env["ALTHING_LONG"] === "1" ? 300 : 3);

async function withBucket(): Promise<ObjectWorld> {
  const world = new ObjectWorld();
  await world.bucket();
  return world;
}

const keysIn = async (world: ObjectWorld, prefix: string): Promise<readonly string[]> => {
  const { objects } = await world.until(world.store.list({ bucket: "photos", prefix, limit: 1_000 }));
  return objects.map(({ key }) => key.slice(prefix.length));
};
const snapshot = (world: ObjectWorld, folder: string, name: string): Promise<void> =>
  world.until(world.store.snapshots.create("photos", folder, name));
const drop = async (world: ObjectWorld, folder: string, name: string): Promise<void> => {
  await world.until(world.store.snapshots.remove("photos", folder, name));
  await world.cluster.pass(1_000); // what it has kept goes in the background
};

describe("fs-snapshot/immutable: a snapshot", () => {
  test.each(Array.from({ length: SEEDS }, (_, i) => i + 1))(
    "has the files of one moment, while folders are renamed, files are stored and deleted, and answers get lost, seed %d",
    async (seed) => {
      const world = await withBucket();
      const prng = new Prng(seed);
      const stores = [world.store, world.open(), world.open()];
      for (const key of ["x/file", "chain 0"]) await world.until(world.put(key, key));
      world.cluster.link.onSend = () => (["lost", "lost-response"] as const)[prng.below(40)];
      let isDone = false;
      /** Repeats a change until it certainly has happened. */
      const surely = async (change: () => Promise<unknown>): Promise<void> => {
        for (;;) {
          try {
            await change();
            return;
          } catch (error) {
            if (!(error instanceof AlthingError)) throw error;
            if (["precondition-failed", "no-such-object"].includes(String(error.details["reason"]))) return;
          }
          await sleep(world.cluster.link.clock, 10);
        }
      };
      const rename = async (): Promise<void> => {
        for (let i = 0; !isDone; i++) {
          const [from, to] = i % 2 === 0 ? ["x/", "y/"] : ["y/", "x/"];
          await surely(() => (stores[1] ?? world.store).rename("photos", from ?? "", to ?? ""));
        }
      };
      /** At each moment there are one or two neighbours. */
      const chain = async (): Promise<void> => {
        for (let i = 1; !isDone; i++) {
          await surely(() => (stores[2] ?? world.store).put(world.objectOf(`chain ${i}`, `chain ${i}`)));
          await surely(() => (stores[2] ?? world.store).delete(world.nameOf(`chain ${i - 1}`)));
        }
      };
      const names: string[] = [];
      const take = async (): Promise<void> => {
        for (let i = 0; i < 12; i++) {
          try {
            await world.store.snapshots.create("photos", "", `s${i}`);
            names.push(`s${i}`);
          } catch (error) {
            if (!(error instanceof AlthingError)) throw error;
          }
          await sleep(world.cluster.link.clock, prng.below(30));
        }
        isDone = true;
      };
      await world.until(Promise.all([rename(), chain(), take()]), 600_000);
      world.cluster.link.onSend = () => undefined;
      await world.cluster.pass(10_000);
      expect(names.length).toBeGreaterThan(3);
      for (const name of names) {
        const keys = await keysIn(world, `.snapshot/${name}/`);
        for (const key of keys) {
          expect(await world.text(`.snapshot/${name}/${key}`)).toBe(key.endsWith("/file") ? "x/file" : key);
        }
        expect(
          keys.filter((key) => key.endsWith("/file")),
          name,
        ).toHaveLength(1);
        const links = keys.flatMap((key) => (key.startsWith("chain ") ? [Number(key.slice(6))] : []));
        expect([1, 2], `${name}: ${keys.join()}`).toContain(links.length);
        expect(Math.max(...links) - Math.min(...links)).toBe(links.length - 1);
      }
    },
  );

  test("keeps the files of folders that leave its folder, however many do", async () => {
    const world = await withBucket();
    const folders = Array.from({ length: 55 }, (_, i) => `${i}/`);
    await world.until(Promise.all(folders.map((folder) => world.put(`in/${folder}a`, `text ${folder}`))));
    await snapshot(world, "in/", "s");
    for (const folder of folders) await world.until(world.store.rename("photos", `in/${folder}`, `out/${folder}`));
    await world.until(Promise.all(folders.map((folder) => world.put(`out/${folder}a`, "new"))));
    await world.until(world.store.delete(world.nameOf("out/7/a")));
    for (const folder of folders) expect(await world.text(`in/.snapshot/s/${folder}a`)).toBe(`text ${folder}`);
  });

  test("never hides files that a client has stored", async () => {
    const world = await withBucket();
    await world.until(world.put("in/a", "text"));
    await snapshot(world, "in/", "s");
    await world.until(world.store.rename("photos", "in/", "old/"));
    await world.until(world.put("other/.snapshot/s/mine", "text"));
    const renamed = world.until(world.store.rename("photos", "other/", "in/"));
    await expect(renamed).rejects.toMatchObject({ details: { reason: "precondition-failed" } });
    expect(await world.text("other/.snapshot/s/mine")).toBe("text");
    await drop(world, "in/", "s");
    await world.until(world.store.rename("photos", "other/", "in/"));
    expect(await world.text("in/.snapshot/s/mine")).toBe("text");
  });

  test("has files with the longest paths", async () => {
    const world = await withBucket();
    const key = `in/${"x".repeat(1_021)}`;
    await world.until(world.put(key, "text"));
    await snapshot(world, "in/", "s");
    await world.until(world.put(key, "new"));
    const kept = `in/.snapshot/s/${key.slice(3)}`;
    expect(await world.text(kept)).toBe("text");
    await world.until(world.store.copy(world.nameOf(kept), world.nameOf("copy"), {}));
    expect(await world.text("copy")).toBe("text");
  });

  test("is listed in the order of bytes in addition to what clients have stored in a folder of the same name", async () => {
    const world = await withBucket();
    const others = ["in/.snapshot/a", "in/.snapshot/mine/file", "in/.snapshot/z"];
    for (const key of ["in/file", ...others]) await world.until(world.put(key, "text"));
    for (const name of ["\u{1f600}", "\uff01", "b"]) await snapshot(world, "in/", name);
    const names = ["a", "b/", "mine/", "z", "\uff01/", "\u{1f600}/"].map((name) => `in/.snapshot/${name}`);
    for (const limit of [1, 2, 3, 5, 6, 7]) {
      const found: string[] = [];
      let next: string | undefined;
      do {
        const request = { bucket: "photos", prefix: "in/.snapshot/", delimiter: "/", limit };
        const page = await world.until(
          world.store.list({ ...request, ...(next !== undefined && { continuation: next }) }),
        );
        found.push(...[...page.objects.map(({ key }) => key), ...page.prefixes].sort(comparePaths));
        ({ next } = page);
      } while (next !== undefined && found.length < 10);
      expect(found, `limit ${limit}`).toEqual(names);
    }
  });

  test("is found below its folder, is not changed, and holds its bucket", async () => {
    const world = await withBucket();
    await world.until(world.put("in/a", "text"));
    await world.until(world.put("in/deep/er/a", "deep"));
    for (const name of ["one", "two"]) await snapshot(world, "in/", name);
    const request = { bucket: "photos", prefix: "in/.snapshot/", delimiter: "/" };
    expect(await world.until(world.store.list({ ...request, limit: 1 }))).toEqual({
      objects: [],
      prefixes: ["in/.snapshot/one/"],
      next: "in/.snapshot/two/",
    });
    const taken = snapshot(world, "in/", "one");
    await expect(taken).rejects.toMatchObject({ code: "ALREADY_EXISTS" });
    await expect(snapshot(world, "in/", "a/b")).rejects.toMatchObject({ code: "REQUEST_INVALID" });
    await expect(snapshot(world, "none/", "s")).rejects.toMatchObject({ code: "NOT_FOUND" });
    const copied = { bucket: "photos", key: "in/.snapshot/one/a" };
    for (const key of ["in/a", "in/deep/er/a"]) await world.until(world.store.delete(world.nameOf(key)));
    const changes: readonly (() => Promise<unknown>)[] = [
      () => world.store.delete(copied),
      () => world.store.rename("photos", copied.key, "b"),
      () => world.store.rename("photos", "in/.snapshot/one/", "b/"),
      () => world.store.append(copied, world.contents.store(new Uint8Array(1))),
      () => world.store.setAttributes(copied, { tags: {} }),
      () => world.store.startUpload(copied, { headers: {}, metadata: {}, tags: {}, owner: "" }),
    ];
    for (const change of changes) {
      await expect(world.until(change())).rejects.toMatchObject({ details: { reason: "read-only" } });
    }
    await world.until(world.store.copy(copied, world.nameOf("b"), {}));
    await drop(world, "in/", "one");
    expect([await world.text("b"), await world.text("in/.snapshot/two/a")]).toEqual(["text", "text"]);
    expect(await world.text("in/.snapshot/two/deep/er/a")).toBe("deep");
    await world.until(world.store.delete(world.nameOf("b")));
    await expect(world.until(world.store.deleteBucket("photos"))).rejects.toMatchObject({ code: "CONFLICT" });
    await drop(world, "in/", "two");
    await world.until(world.store.deleteBucket("photos"));
    await world.cluster.pass(1_000);
    expect(await world.cluster.collect(world.cluster.db.scan({ prefix: ["fs"] }))).toEqual([]);
  });
});

test("fs-snapshot/retains-blobs, fs-snapshot/usage, fs-snapshot/retained-rows: contents stay as long as a snapshot has them, count in their bucket, and go with the last one", async () => {
  const world = await withBucket();
  const { blobs } = world.contents;
  await world.until(world.put("in/a", "first text"));
  await world.until(world.put("other/a", "elsewhere"));
  await snapshot(world, "in/", "one");
  await snapshot(world, "in/", "two");
  await world.until(world.store.delete(world.nameOf("other/a"))); // no snapshot has it
  expect(await world.until(world.store.usage("photos"))).toEqual({ bytes: 10, objects: 1 });
  await world.until(world.put("in/a", "second"));
  await world.until(world.put("in/a", "third"));
  expect(await world.until(world.store.usage("photos"))).toEqual({ bytes: 15, objects: 2 });
  await drop(world, "in/", "one");
  expect(await world.text("in/.snapshot/two/a")).toBe("first text");
  await drop(world, "in/", "two");
  expect(await world.until(world.store.usage("photos"))).toEqual({ bytes: 5, objects: 1 });
  await world.until(world.store.delete(world.nameOf("in/a")));
  expect(blobs.size).toBe(0);
});

describe("fs-snapshot/lineage-counted-once: a bucket counts what a snapshot shares with a file, also when the file is gone", () => {
  type Step = (world: ObjectWorld) => Promise<unknown>;
  const a = { bucket: "photos", key: "a" };
  const set = (world: ObjectWorld, more: Partial<BucketSettings>): Promise<void> =>
    world.store.changeBucket("photos", (old) => ({ ...old, ...more }));
  const remove: Step = ({ store }) => store.delete(a);
  const tag: Step = ({ store }) => store.setAttributes(a, { tags: { colour: "red" } });
  const append: Step = ({ store, contents }) => store.append(a, contents.store(new Uint8Array(7)));
  const trash: Step = (world) => set(world, { trashDays: 1 });
  const empty: Step = ({ store }) => store.trash.removeSome("photos", {});
  const usage = (world: ObjectWorld): Promise<unknown> => world.until(world.store.usage("photos"));

  test.each<readonly [string, readonly Step[]]>([
    ["tagged", [tag, remove]],
    ["appended to", [append, remove]],
    ["copied onto itself", [({ store }) => store.copy(a, a, {}), remove]],
    ["renamed", [({ store }) => store.rename("photos", "a", "b"), ({ store }) => store.delete({ ...a, key: "b" })]],
    ["put into the trash", [trash, remove, empty]],
    ["brought back from the trash", [trash, remove, ({ store }) => store.trash.restore(a), remove, empty]],
    [
      "made an older version",
      [(world) => set(world, { versioning: "enabled" }), remove, ({ store }) => store.delete(a, { versionId: null })],
    ],
  ])("after it was %s", async (_, steps) => {
    const world = await withBucket();
    await world.until(world.put("a", "first text"));
    await snapshot(world, "", "s");
    for (const step of steps) await world.until(step(world));
    expect(await usage(world)).toEqual({ bytes: 10, objects: 1 });
    await drop(world, "", "s");
    expect(await usage(world)).toEqual({ bytes: 0, objects: 0 });
  });

  test.each([["one two three"], ["three two one"], ["two three one"]])(
    "once, while snapshots go: %s",
    async (order) => {
      const world = await withBucket();
      await world.until(world.put("a", "first text"));
      for (const [name, step] of Object.entries({ one: append, two: tag, three: remove })) {
        await snapshot(world, "", name);
        await world.until(step(world));
      }
      for (const name of order.split(" ")) {
        expect(await usage(world)).toEqual({ bytes: 17, objects: 1 });
        await drop(world, "", name);
      }
      expect(await usage(world)).toEqual({ bytes: 0, objects: 0 });
      await world.until(world.store.deleteBucket("photos"));
      await world.cluster.pass(1_000);
      expect(await world.cluster.collect(world.cluster.db.scan({ prefix: ["fs"] }))).toEqual([]);
    },
  );
});

test("trash/one-place, trash/counted: the trash restores what was deleted, counts, and is emptied when the time is over", async () => {
  const world = new ObjectWorld({ tuning: { blobBytes: 4, everyMs: 1_000, pageRows: 2 } });
  await world.bucket();
  const keep = (trashDays: number): Promise<void> =>
    world.until(world.store.changeBucket("photos", (old) => ({ ...old, quota: { bytes: 20 }, trashDays })));
  await keep(2);
  for (const text of ["the first", "the other"]) {
    await world.until(world.put("a", text));
    await world.until(world.store.delete(world.nameOf("a")));
  }
  await expect(world.until(world.put("b", "too much"))).rejects.toMatchObject({ code: "QUOTA_EXCEEDED" });
  await expect(world.until(world.store.deleteBucket("photos"))).rejects.toMatchObject({ code: "CONFLICT" });
  await world.until(world.store.trash.restore(world.nameOf("a")));
  expect(await world.text("a")).toBe("the other");
  await world.until(world.store.trash.restore(world.nameOf("a"), { replace: true }));
  expect(await world.text("a")).toBe("the first");
  await keep(9);
  await world.until(world.store.delete(world.nameOf("a")));
  world.store.beginLifecycle();
  const trashed = async (): Promise<number> =>
    (await world.until(world.store.trash.list("photos", { limit: 9 }))).objects.length;
  world.cluster.link.clock.wallOffsetMs += DAY_MS;
  await world.cluster.pass(5_000);
  expect(await trashed()).toBe(2);
  world.cluster.link.clock.wallOffsetMs += 2 * DAY_MS;
  await world.cluster.pass(5_000);
  expect(await trashed()).toBe(1);
  world.cluster.link.clock.wallOffsetMs += 9 * DAY_MS;
  await world.cluster.pass(5_000);
  await world.until(world.store.close());
  expect([await trashed(), world.contents.blobs.size]).toEqual([0, 0]);
  expect(await world.until(world.store.usage("photos"))).toEqual({ bytes: 0, objects: 0 });
});

test("the trash removes a file whose path now belongs to a snapshot", async () => {
  const world = await withBucket();
  await world.until(world.store.changeBucket("photos", (old) => ({ ...old, trashDays: 1 })));
  await world.until(world.put(".snapshot/monday/f", "text"));
  await world.until(world.store.delete(world.nameOf(".snapshot/monday/f")));
  await snapshot(world, "", "monday");
  expect(await world.until(world.store.trash.removeSome("photos", {}))).toMatchObject({ removed: 1 });
  expect(await world.until(world.store.usage("photos"))).toEqual({ bytes: 0, objects: 0 });
});

test("a bucket that had a trash leaves no rows", async () => {
  const world = await withBucket();
  await world.until(world.store.changeBucket("photos", (old) => ({ ...old, trashDays: 1 })));
  await world.until(world.put("a", "text"));
  await world.until(world.store.delete(world.nameOf("a")));
  await world.until(world.store.trash.removeSome("photos", {}));
  await world.until(world.store.deleteBucket("photos"));
  await world.cluster.pass(1_000);
  expect(await world.cluster.collect(world.cluster.db.scan({ prefix: ["fs"] }))).toEqual([]);
});
