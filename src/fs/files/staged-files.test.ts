import { describe, expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import type { HostTransaction } from "../../database/joined-transaction.ts";
import { collected } from "../../database/testing/memory-database.ts";
import { pageIn, TransactionCalls, valuesIn } from "../../database/transaction-calls.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { sleep } from "../../ports/clock.ts";
import type { BucketSettings } from "../objects/object-store.ts";
import { outcomeOf } from "../testing/inode-paths.ts";
import { InodeWorld, inWorld } from "../testing/inode-world.ts";
import { type StagedFile, StagedFiles } from "./staged-files.ts";
import { StoredFiles } from "./stored-files.ts";
import { digestOf } from "./upload.ts";

const TUNING = { blobBytes: 4 };

/** A transaction at READ COMMITTED, as SQL has. */
function begin({ cluster, store }: Pick<InodeWorld, "cluster" | "store">) {
  const calls = new TransactionCalls(cluster.gateway, { level: "read-committed", run: 1, readOnly: false });
  const host: HostTransaction = {
    limits: calls.limits,
    snapshot: () => ({
      get: (keys) => calls.call("get", () => ({ type: "read", keys }), valuesIn),
      scan: async (scan) => (await calls.call("scan", () => ({ type: "scan", ...scan }), pageIn)).rows,
    }),
    lock: (keys, lock) => calls.call("lock", () => ({ type: "read", keys, lock }), valuesIn),
    write: async (writes) => {
      for (const { key, value } of writes) calls.write("write", key, value);
    },
  };
  const files = new StagedFiles(store);
  const changes = new Map<string, StagedFile | undefined>();
  const rollBack = (): Promise<void> => (calls.abort(), files.end("rolled-back"));
  const prepare = (): Promise<void> => files.publish(host, changes);
  const finish = (): Promise<void> => calls.commit().then(() => files.end("committed"));
  const commit = (): Promise<void> =>
    prepare().then(finish, async (error: unknown) => {
      await rollBack();
      throw error;
    });
  const put = async (key: string, text: string, ...parts: readonly string[]): Promise<void> => {
    let file = await files.put(`photos/${key}`, utf8(text), {});
    for (const part of parts) file = await files.extend(file, utf8(part));
    changes.set(file.path, file);
  };
  return { put, remove: (key: string) => changes.set(`photos/${key}`, undefined), prepare, finish, commit, rollBack };
}

const configure = ({ store }: InodeWorld, change: Partial<BucketSettings>): Promise<void> =>
  store.changeBucket("photos", (settings) => ({ ...settings, ...change }));

async function namesIn({ store }: InodeWorld, delimiter = ""): Promise<readonly string[]> {
  const { objects, prefixes } = await store.list({ bucket: "photos", delimiter, limit: 100 });
  return [...prefixes, ...objects.map(({ key }) => key)];
}

describe("StagedFiles", () => {
  test("joined-write/with-commit, staged-file/settled: blobs are released only by the outcome", () =>
    inWorld(async (world) => {
      const { blobs, unsettled } = world.contents;
      await world.put("größe/a", "old text");
      const undone = begin(world);
      await undone.put("größe/a", "never seen");
      await undone.prepare();
      expect(await world.objectText("größe/a")).toBe("old text");
      await undone.rollBack();
      expect([await world.objectText("größe/a"), blobs.size, unsettled.size]).toEqual(["old text", 2, 0]);
      const done = begin(world);
      await done.put("größe/a", "replaced in the transaction");
      await done.put("größe/a", "ab", "", "cdefg");
      await done.commit();
      expect([await world.objectText("größe/a"), blobs.size, unsettled.size]).toEqual(["abcdefg", 3, 0]);
      expect((await world.store.get(world.nameOf("größe/a"))).info).toMatchObject({ partSizes: [2, 5] });
      expect(await world.store.usage("photos")).toEqual({ bytes: 7, objects: 1 });
    }, TUNING));

  test("encryption/key-before-bytes: a node without a key file cannot replace an encrypted file", async () => {
    const world = new InodeWorld(TUNING, () => Promise.resolve([new Uint8Array(32)]));
    const store = world.open({ contents: world.contents, masterKeys: undefined });
    const replace = async (): Promise<void> => {
      await world.put("a", "", { encryption: "managed" });
      const host = begin({ cluster: world.cluster, store });
      await host.put("a", "plain");
      await host.commit();
    };
    await world.bucket();
    await expect(world.until(replace())).rejects.toThrow("has no master key file");
  });

  test("joined-txn/locked-reads, joined-txn/ordered-locks: concurrent hosts share new folders, counters and keys", () =>
    inWorld(async (world) => {
      await configure(world, { versioning: "enabled" });
      const hosts = Array.from({ length: 20 }, () => begin(world));
      for (const [i, host] of hosts.entries()) for (const key of [`new/${i}`, "new/same"]) await host.put(key, "text");
      await Promise.all([...hosts.map((host) => host.commit()), world.put("new/same", "text")]);
      expect(await namesIn(world)).toHaveLength(21);
      expect((await world.store.listVersions({ bucket: "photos", limit: 100 })).versions).toHaveLength(41);
      expect(await world.store.usage("photos")).toEqual({ bytes: 164, objects: 41 });
    }, TUNING));

  test("joined-write/no-phantoms: a folder that the host empties keeps a file that is put before its commit", () =>
    inWorld(async (world) => {
      for (const key of ["a/1", "b/c/1"]) await world.put(key, "1");
      const host = begin(world);
      for (const key of ["a/1", "b/c/1"]) host.remove(key);
      await host.prepare();
      await world.put("a/2", "2");
      await host.finish();
      expect([await namesIn(world), await namesIn(world, "/")]).toEqual([["a/2"], ["a/"]]);
    }, TUNING));

  test.each(["bucket", "folder"])(
    "joined-write/no-phantoms: the first puts of two nodes share the quota of a %s",
    (of) =>
      inWorld(async (world) => {
        // In an empty bucket the writers have no counter and no folder in common.
        const folder = of === "bucket" ? "" : "a/";
        if (of === "folder") await world.put(folder, "");
        if (of === "bucket") await configure(world, { quota: { bytes: 10 } });
        else await world.store.changeFolderQuota("photos", "a/", () => ({ bytes: 10 }));
        const host = begin(world);
        await host.put(`${folder}1`, "123456");
        await host.prepare();
        const other = outcomeOf(
          world.open({ tuning: TUNING, contents: world.contents }).put(world.objectOf(`${folder}2`, "123456")),
        );
        await sleep(world.store.parts.clock, 100);
        await host.finish();
        expect([await other, await namesIn(world)]).toEqual([
          "QUOTA_EXCEEDED",
          of === "bucket" ? ["1"] : ["a/", "a/1"],
        ]);
      }, TUNING),
  );

  test("encrypts the bytes and the ETag in a bucket with default encryption", async () => {
    const world = new InodeWorld(TUNING, () => Promise.resolve([new Uint8Array(32).fill(1)]));
    const files = new StoredFiles(world.store, nodeKernels);
    const check = async (): Promise<void> => {
      await configure(world, { isEncrypted: true });
      const host = begin(world);
      await host.put("one", "abc");
      await host.put("parts", "ab", "cdefgh");
      await host.commit();
      const { file, bytes } = await files.open({ path: "photos/parts" });
      expect([file.size, (await collected(bytes)).map(fromUtf8).join("")]).toEqual([8, "abcdefgh"]);
      expect((await files.call("stat", { path: "photos/one" })).etag).toBe(digestOf(nodeKernels, utf8("abc")).toHex());
      for (const blob of world.contents.blobs.values()) expect(blob.every((it) => it >= 97 && it <= 104)).toBe(false);
      expect((await world.store.get(world.nameOf("one"))).info.encryption).toBeDefined();
    };
    await world.bucket();
    await world.until(check());
  });

  test("respects quotas, snapshots, the trash and the default retention", () =>
    inWorld(async (world) => {
      const { store } = world;
      const run = async (work: (host: ReturnType<typeof begin>) => unknown): Promise<unknown> => {
        const host = begin(world);
        await work(host);
        return await outcomeOf(host.commit());
      };
      await world.put("a", "12345678");
      await configure(world, { quota: { bytes: 10 } });
      await expect(begin(world).put("b", "12345678901")).rejects.toThrow("the quota of the bucket is 10 bytes");
      expect(await run((host) => host.put("b", "12345"))).toBe("QUOTA_EXCEEDED");
      expect(await run((host) => host.put("b", "12345").then(() => host.remove("a")))).toBe("ok");
      await store.snapshots.create("photos", "", "s");
      await configure(world, { trashDays: 1, quota: {} });
      expect(await run((host) => host.put(".snapshot/s/b", "12345"))).toBe("ACCESS_DENIED");
      expect(await run((host) => host.remove("b"))).toBe("ok");
      expect(await world.objectText(".snapshot/s/b")).toBe("12345");
      await store.trash.restore(world.nameOf("b"));
      const objectLock = { defaultRetention: { mode: "compliance", count: 1, unit: "days" } } as const;
      await configure(world, { versioning: "enabled", objectLock });
      expect(await run((host) => host.put("locked", "1"))).toBe("ok");
      const { versionId } = (await store.get(world.nameOf("locked"))).info;
      expect(await outcomeOf(store.delete(world.nameOf("locked"), { versionId }))).toBe("EPERM");
      expect([world.contents.blobs.size, world.contents.unsettled.size]).toEqual([2, 0]);
    }, TUNING));
});
