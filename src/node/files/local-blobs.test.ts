// @slow
import { beforeEach, describe, expect, it } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { FIRST_RUN } from "../../fs/contents/content-blobs.ts";
import { fakePorts } from "../../sim/testing/fake-ports.ts";
import { BLOB_BYTES_MAX } from "../../storage/blobs/blob-format.ts";
import type { BlobStore } from "../../storage/blobs/blob-store.ts";
import { LocalBlobs } from "./local-blobs.ts";

const bytes = Uint8Array.of(1, 2, 3);
const blob = (counter: number) => ({ id: { session: 7, counter }, slot: 0, parts: [bytes] });

let ports: ReturnType<typeof fakePorts>;
let blobs: LocalBlobs;
let logWaitsMs: number;
let hasSpace: boolean;
let failures: unknown[];

const open = (): Promise<LocalBlobs> =>
  LocalBlobs.open({
    ports,
    hasSpaceFor: () => hasSpace,
    logWaitsMs: () => logWaitsMs,
    fail: (error) => failures.push(error),
  });
const codeOf = (work: Promise<unknown>): Promise<unknown> =>
  work.then(
    () => "done",
    (error: unknown) => (error instanceof AlthingError ? error.code : error),
  );

beforeEach(async () => {
  ports = fakePorts({});
  [logWaitsMs, hasSpace, failures] = [0, true, []];
  blobs = await open();
});

describe("LocalBlobs", () => {
  it("creates no directory before the first blob, and finds it after a restart", async () => {
    expect(await blobs.store()).toBeUndefined();
    expect([...ports.disk.files.keys()]).toEqual([]);
    expect(await codeOf(blobs.read(blob(1).id, 0, 3))).toBe("NOT_FOUND");
    await blobs.put(blob(1));
    await blobs.close();
    expect(await codeOf(blobs.read(blob(1).id, 0, 3))).toBe("CLOSED");
    expect(await (await open()).read(blob(1).id, 0, 3)).toEqual(bytes);
  });

  it("local-blobs/stays-released: rejects late copies of what was released, and only those", async () => {
    const [a, b, c] = [blob(FIRST_RUN), blob(FIRST_RUN + 1), blob(FIRST_RUN + 2)];
    for (const one of [a, b, c]) await blobs.put(one);
    await blobs.delete([{ session: 7, first: FIRST_RUN, count: 2 }]);
    expect(await codeOf(blobs.put(b))).toBe("NOT_FOUND");
    expect(await codeOf(blobs.put(c))).toBe("done");
    expect(await codeOf(blobs.read(b.id, 0, 3))).toBe("NOT_FOUND");
  });

  it("local-blobs/stays-released: rejects a copy that was waiting for the disk when its blob was released", async () => {
    await blobs.put(blob(2));
    logWaitsMs = 150;
    const late = codeOf(blobs.put(blob(1)));
    await ports.clock.advance(50);
    await blobs.delete([{ session: 7, first: 1, count: 1 }]);
    logWaitsMs = 0;
    await ports.clock.advance(50);
    expect(await late).toBe("NOT_FOUND");
    expect(await codeOf(blobs.read(blob(1).id, 0, 3))).toBe("NOT_FOUND");
  });

  it.each([499, 500, 501, 1_001])("deletes a run of %d blobs in steps, and none beside it", async (count) => {
    await Promise.all(Array.from({ length: count + 2 }, (_, i) => blobs.put(blob(FIRST_RUN + i))));
    const deleted = blobs.delete([{ session: 7, first: FIRST_RUN + 1, count }]);
    await ports.clock.advance(10);
    await deleted;
    const store = await blobs.store();
    const beside = [FIRST_RUN, FIRST_RUN + count + 1].map((counter) => store?.isIntact(blob(counter).id));
    expect([store?.stats.blobs, beside]).toEqual([2, [true, true]]);
  });

  it("local-blobs/full-disk-wait: a blob waits for the space of deleted ones, and is rejected immediately if there is none", async () => {
    const large = (counter: number) => ({ ...blob(counter), parts: [new Uint8Array(5_000_000)] });
    await blobs.put(large(1));
    await blobs.delete([{ session: 7, first: 1, count: 1 }]);
    hasSpace = false;
    const stored = codeOf(blobs.put(blob(2)));
    await ports.clock.advance(60);
    expect((await blobs.store())?.stats.bytes).toBeLessThan(10_000);
    hasSpace = true; // the next measurement
    await ports.clock.advance(60);
    expect(await stored).toBe("done");
    hasSpace = false;
    expect(await codeOf(blobs.put(blob(3)))).toBe("DISK_FULL");
  });

  it("local-blobs/log-first: a blob waits while the log waits for the disk, but not forever", async () => {
    logWaitsMs = 150;
    let isStored = false;
    void blobs.put(blob(1)).then(() => (isStored = true));
    await ports.clock.advance(500);
    expect(isStored).toBe(false);
    logWaitsMs = 0;
    await ports.clock.advance(20);
    expect(isStored).toBe(true);
    logWaitsMs = 150;
    const second = codeOf(blobs.put(blob(2)));
    await ports.clock.advance(1_100);
    expect(await second).toBe("done");
  });

  it("takes every blob for which there was memory", async () => {
    const parts = [new Uint8Array(BLOB_BYTES_MAX)];
    const puts = Array.from({ length: 8 }, async (_, counter) => {
      await blobs.memory.acquire(BLOB_BYTES_MAX);
      const outcome = await codeOf(blobs.put({ id: { session: 7, counter }, slot: 0, parts }));
      blobs.memory.release(BLOB_BYTES_MAX);
      return outcome;
    });
    expect(new Set(await Promise.all(puts))).toEqual(new Set(["done"]));
  });

  it.each([
    [undefined, 10],
    [4, 2],
    [1, 1],
  ])(
    "local-blobs/bounded-reads: leaves threads to the log, however much is read: of %s for the disk, %i read",
    async (operationsMax, reads) => {
      if (operationsMax !== undefined) Object.assign(ports.disk, { operationsMax });
      blobs = await open();
      await blobs.put(blob(1));
      const store = await blobs.store();
      let [reading, most] = [0, 0];
      const { read } = Object.getPrototypeOf(store) as BlobStore;
      Object.assign(store ?? {}, {
        read: async (...range: Parameters<BlobStore["read"]>) => {
          most = Math.max(most, ++reading);
          await ports.clock.advance(0);
          reading--;
          return await read.apply(store as BlobStore, range);
        },
      });
      const all = await Promise.all(Array.from({ length: 50 }, () => blobs.read(blob(1).id, 0, 3)));
      expect(all).toEqual(Array.from({ length: 50 }, () => bytes));
      expect(most).toBe(reads);
    },
  );

  it("rejects blobs on a full disk, and continues with the rest", async () => {
    await blobs.put(blob(1));
    hasSpace = false;
    expect(await codeOf(blobs.put(blob(2)))).toBe("DISK_FULL");
    expect(await blobs.read(blob(1).id, 0, 3)).toEqual(bytes);
    await blobs.delete([{ session: 7, first: 1, count: 1 }]);
    expect(await codeOf(blobs.read(blob(1).id, 0, 3))).toBe("NOT_FOUND");
    expect(failures).toEqual([]);
  });

  it("a disk that fails ends the node", async () => {
    await blobs.put(blob(1));
    ports.disk.failsAt = "blobs";
    expect(await codeOf(blobs.put(blob(2)))).toBe("DISK_FAILED");
    expect(failures).toHaveLength(1);
  });

  it("also if it fails for a caller that uses the store itself, as the audit does", async () => {
    await blobs.put(blob(1));
    ports.disk.failsAt = "blobs";
    const store = (await blobs.store()) as BlobStore;
    expect(await codeOf(store.delete([blob(1).id]))).toBe("DISK_FAILED");
    expect(failures).toHaveLength(1);
  });
});
