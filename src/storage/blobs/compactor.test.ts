/** Something happens at each disk operation of a compaction, then blobs are deleted, and the power fails. */
// @slow
import { expect, test } from "vitest";
import { Deferred } from "../../base/deferred.ts";
import { AlthingError } from "../../base/errors.ts";
import { Prng } from "../../base/prng.ts";
import { nodeKernels as kernels } from "../../host/node-kernels.ts";
import { settle } from "../../sim/testing/manual-clock.ts";
import { TIDY_MS } from "./blob-store.ts";
import { BlobWorld, blob, codeOf, contentOf } from "./testing/blob-world.ts";

const BLOBS = 16;
const BYTES = 1_200;
const first = [1, 3, 5, 7].map((counter) => blob(counter));
const later = [2, 4, 6].map((counter) => blob(counter));

/** A store that begins to compact its first segment when `first` is deleted. */
async function prepared(): Promise<BlobWorld> {
  const world = new BlobWorld(kernels);
  await world.open();
  for (let counter = 1; counter <= BLOBS; counter++) await world.put(blob(counter), BYTES);
  return world;
}

/** Calls `event` before operation `nth` from now on. Returns whether it came to that. */
function at(world: BlobWorld, nth: number, event: () => void): () => boolean {
  let count = 0;
  world.disk.before = () => {
    if (++count === nth) event();
  };
  return () => count >= nth;
}

/** `later` is deleted and stays so, and the others are whole. */
async function checkAfterPowerFailure(world: BlobWorld, seed: number): Promise<void> {
  world.disk.crash(new Prng(seed));
  await world.open();
  for (const id of [...first, ...later]) expect(world.store.find(id), `blob ${id.counter}, at ${seed}`).toBeUndefined();
  for (let counter = 8; counter <= BLOBS; counter++) {
    expect(await world.store.read(blob(counter))).toEqual(contentOf(blob(counter), BYTES));
  }
}

test.each([
  [
    "the power fails",
    async (world: BlobWorld, seed: number) => {
      world.disk.crash(new Prng(seed));
      await world.open();
      await world.store.delete(first);
    },
    (world: BlobWorld) => world.disk.losePowerAfter(0),
  ],
  [
    "the disk is full",
    async (world: BlobWorld) => {
      await settle();
      world.disk.capacityBytes = world.disk.usedBytes + 4_000; // enough for marks, not for copies
      await world.clock.advance(300);
    },
    (world: BlobWorld) => {
      world.disk.capacityBytes = world.disk.usedBytes;
    },
  ],
] as const)(
  "blob-store/durable-delete: a deletion stays, although %s during a compaction",
  async (_, recover, event) => {
    let nth = 1;
    for (let happened = true; happened; nth++) {
      const world = await prepared();
      const reached = at(world, nth, () => event(world));
      void world.store.delete(first).catch(() => undefined);
      await settle();
      happened = reached();
      world.disk.before = () => undefined;
      await recover(world, nth);
      // Not compacted any further: the power fails as soon as the deletion has returned.
      await Promise.race([world.store.delete(later), settle()]);
      await checkAfterPowerFailure(world, nth);
    }
    expect(nth).toBeGreaterThan(30);
  },
);

test("blob-store/durable-delete: a deletion during a compaction reaches the copies, whenever it comes", async () => {
  let nth = 1;
  for (let happened = true; happened; nth++) {
    const world = await prepared();
    let deleted: Promise<unknown> | undefined;
    const reached = at(world, nth, () => {
      // A disk never calls into the store, so the deletion starts after the disk's method has returned.
      deleted = microtasks(1)
        .then(() => world.store.delete(later))
        .then(() => world.disk.losePowerAfter(0));
    });
    await Promise.all([world.store.delete(first), settle()]);
    happened = reached();
    world.disk.before = () => undefined;
    await Promise.race([deleted ?? world.store.delete(later), settle()]);
    await checkAfterPowerFailure(world, nth);
  }
  expect(nth).toBeGreaterThan(30);
});

test("blob-store/durable-put: what a start has found is what later starts find", async () => {
  for (let nth = 0; nth < 40; nth++) {
    const world = new BlobWorld(kernels);
    await world.open();
    world.disk.losePowerAfter(nth % 8);
    for (let counter = 1; counter <= 6; counter++) void world.put(blob(counter), 900 * counter).catch(() => undefined);
    await settle();
    world.disk.crash(new Prng(nth));
    await world.open();
    const found = [1, 2, 3, 4, 5, 6].filter((counter) => world.store.find(blob(counter)) !== undefined);
    for (let counter = 7; counter <= 9; counter++) await world.put(blob(counter), 500); // these have a later watermark
    await world.store.close();
    await world.open();
    for (const counter of found) expect(await world.store.read(blob(counter))).toHaveLength(900 * counter);
    expect(world.store.stats.blobs, `at ${nth}`).toBe(found.length + 3);
  }
});

test("blob-store/verified-compaction: a segment stays if a copy cannot be read back, and goes after the next deletion in it (SeaweedFS 9490, 9928, 6356)", async () => {
  const world = await prepared();
  const source = world.disk.names().find((name) => name.endsWith(".blobs")) ?? "";
  let isDamaged = false;
  world.disk.before = (operation, path) => {
    if (isDamaged || operation !== "read" || path === source || !path.endsWith(".blobs")) return;
    const offset = Buffer.from(world.disk.content(path)).indexOf(contentOf(blob(2), BYTES));
    if (offset < 0) return;
    world.disk.rot(path, offset, 1);
    isDamaged = true;
  };
  await world.store.delete(first);
  await world.store.compacted();
  expect(isDamaged).toBe(true);
  expect(world.events.filter(({ type }) => type === "blob-copy-damaged")).toHaveLength(1);
  expect(world.disk.names()).toContain(source);
  expect(await world.store.read(blob(2))).toEqual(contentOf(blob(2), BYTES));
  await world.store.delete([blob(4)]);
  await world.store.compacted();
  expect(world.disk.names()).not.toContain(source);
  expect(await world.store.read(blob(2))).toEqual(contentOf(blob(2), BYTES));
});

test.each([
  ["header", -40],
  ["body", 0],
])(
  "blob-store/verified-compaction: a segment without a list stays if the %s of its last blob is damaged",
  async (_, distance) => {
    const world = await prepared();
    await settle();
    const source = world.disk.names().find((name) => name.endsWith(".blobs")) ?? "";
    await world.disk.boot().remove(source.replace(".blobs", ".list")); // as on a full disk
    const last = blob(10);
    world.disk.rot(source, Buffer.from(world.disk.content(source)).indexOf(contentOf(last, BYTES)) + distance, 1);
    await world.store.delete(first);
    await world.store.compacted();
    expect(world.store.damagedBlobs).toEqual([last]);
    expect(await codeOf(world.store.read(last))).toBe("DATA_CORRUPT");
    await world.put(last, BYTES, true);
    await world.store.compacted();
    expect(world.disk.names()).not.toContain(source);
    expect(await world.store.read(last)).toEqual(contentOf(last, BYTES));
  },
);

test("a read that opens a segment while a compaction removes it finds the blob deleted", async () => {
  const world = await prepared();
  await world.store.close();
  await world.open();
  const second = world.disk.names().filter((name) => name.endsWith(".blobs"))[1] ?? "";
  for (let counter = 17; counter <= 21; counter++) await world.put(blob(counter), BYTES);
  await world.store.close();
  await world.open(); // the second segment is full now, and its file is not open
  const opening = new Deferred<void>();
  world.disk.before = (operation, path) => (operation === "open" && path === second ? opening.promise : undefined);
  const read = codeOf(world.store.read(blob(11)));
  await world.store.delete(Array.from({ length: 10 }, (_, i) => blob(11 + i)));
  await world.store.compacted();
  expect(world.disk.names()).not.toContain(second);
  opening.resolve();
  expect(await read).toBe("NOT_FOUND");
});

test("removes a segment and its list without listing the directory, which may have many files", async () => {
  const world = await prepared();
  await settle();
  const source = world.disk.names().find((name) => name.endsWith(".blobs")) ?? "";
  const list = source.replace(".blobs", ".list");
  expect(world.disk.names()).toContain(list);
  const read: string[] = [];
  world.disk.before = (operation, path) => {
    if (operation === "read") read.push(path);
  };
  await world.store.delete(first);
  await world.store.compacted();
  expect(world.disk.names().filter((name) => name === source || name === list)).toEqual([]);
  expect(read).not.toContain(source.slice(0, source.lastIndexOf("/")));
});

test("a segment that could not be opened is opened again by the next read", async () => {
  const world = await prepared();
  for (let counter = 17; counter <= 21; counter++) await world.put(blob(counter), BYTES);
  await world.store.close();
  await world.open();
  at(world, 1, () => {
    throw new AlthingError("DISK_FAILED", "Cannot open the file", { details: { errno: "EIO" } });
  });
  expect(await codeOf(world.store.read(blob(11)))).toBe("DATA_CORRUPT");
  expect(await world.store.read(blob(11))).toEqual(contentOf(blob(11), BYTES));
  await world.store.close();
});

test("the owner learns once of a disk that fails at any step of a compaction, although no caller waits for it", async () => {
  let nth = 1;
  for (; ; nth++) {
    const world = await prepared();
    await settle();
    const hasCome = at(world, nth, () => {
      throw new AlthingError("DISK_FAILED", "Cannot use the disk");
    });
    await world.store.delete(first).catch(() => undefined);
    await settle();
    await world.clock.advance(300);
    if (!hasCome()) break;
    expect(world.failures, `step ${nth}`).toHaveLength(1);
  }
  expect(nth).toBeGreaterThan(5);
});

/** The finest step at which two calls can interleave. */
async function microtasks(count: number): Promise<void> {
  for (let i = 0; i < count; i++) await Promise.resolve();
}

test.each([
  ["one deletion", (world: BlobWorld) => world.store.delete(later)],
  [
    "the shorter of two overlapping deletions",
    (world: BlobWorld) => {
      void world.store.delete([blob(6), blob(2), blob(4)]).catch(() => undefined);
      return microtasks(8).then(() => world.store.delete([blob(6)]));
    },
  ],
])(
  "blob-store/durable-delete: %s survives a power failure, at whichever microtask of a compaction it starts",
  async (name, remove) => {
    const deleted = name === "one deletion" ? later : [blob(6)];
    const source = (await prepared()).disk.names().find((file) => file.endsWith(".blobs")) ?? "";
    let ticks = 0;
    for (let isCompacted = false; !isCompacted; ticks++) {
      const world = await prepared();
      void world.store.delete(first).catch(() => undefined);
      await microtasks(ticks);
      isCompacted = !world.disk.names().includes(source);
      await remove(world);
      world.disk.losePowerAfter(ticks % 2 === 0 ? 0 : 1_000);
      await settle();
      world.disk.crash(new Prng(ticks));
      await world.open();
      for (const id of deleted) expect(world.store.find(id), `blob ${id.counter}, tick ${ticks}`).toBeUndefined();
    }
    expect(ticks).toBeGreaterThan(100);
  },
);

test("blob-store/durable-delete: a deletion during a compaction survives a power failure at each later disk operation", async () => {
  for (let nth = 1; nth <= 12; nth++) {
    for (let operations = 0; operations < 12; operations++) {
      const world = await prepared();
      let isDeleted = false;
      at(world, nth, () => {
        void microtasks(1).then(async () => {
          await world.store.delete([blob(2)]);
          isDeleted = true;
          world.disk.losePowerAfter(operations);
        });
      });
      void world.store.delete(first).catch(() => undefined);
      await settle();
      world.disk.before = () => undefined;
      world.disk.crash(new Prng(operations));
      await world.open();
      expect([isDeleted, world.store.find(blob(2))], `at ${nth}, ${operations} later`).toEqual([true, undefined]);
    }
  }
});

test.each([1, 1_271, 1_272, 1_273, 5_000, 1_000_000])(
  "blob-store/durable-delete, blob-store/verified-compaction: compactions that copy %d bytes at once keep every blob and every mark",
  async (copyBytes) => {
    const world = new BlobWorld(kernels);
    world.copyBytes = copyBytes; // a record has 1,272 bytes
    await world.open();
    const prng = new Prng(copyBytes);
    const live = new Set<number>();
    for (let counter = 1; counter <= 120; counter++) {
      await world.put(blob(counter), BYTES);
      live.add(counter);
      const victim = prng.pick([...live]);
      if (prng.below(3) > 0 && live.delete(victim)) await world.store.delete([blob(victim)]);
      if (counter % 20 !== 0) continue;
      await world.clock.advance(2 * TIDY_MS);
      await world.store.close();
      await world.open();
      expect(world.store.stats.blobs).toBe(live.size);
    }
    for (const counter of live) expect(await world.store.read(blob(counter))).toEqual(contentOf(blob(counter), BYTES));
  },
);

test("garbage in the open segment is freed after a while, also while puts continue", async () => {
  const world = new BlobWorld(kernels);
  world.segmentBytes = 1_000_000;
  await world.open();
  for (let counter = 1; counter <= 10; counter++) await world.put(blob(counter), 10_000);
  await world.store.delete([1, 2, 3, 4, 5].map((counter) => blob(counter)));
  await world.clock.advance(TIDY_MS - 1);
  await world.put(blob(11), 10);
  expect(world.disk.usedBytes).toBeGreaterThan(100_000);
  await world.clock.advance(1);
  expect(world.disk.usedBytes).toBeLessThan(55_000);
});

test("only an idle store compacts segments with little garbage, and then it writes nothing more", async () => {
  const world = new BlobWorld(kernels);
  world.segmentBytes = 105_000;
  world.copyBytes = 50_000;
  await world.open();
  for (let counter = 1; counter <= 31; counter++) await world.put(blob(counter), 10_000);
  await world.store.delete([1, 2, 11, 12, 21, 22].map((counter) => blob(counter)));
  for (let counter = 32; counter < 36; counter++) {
    await world.put(blob(counter), 10);
    await world.clock.advance(TIDY_MS);
  }
  expect(world.disk.usedBytes).toBeGreaterThan(310_000);
  await world.clock.advance(TIDY_MS);
  expect(world.disk.usedBytes).toBeLessThan(265_000);
  const hasWritten = at(world, 1, () => undefined);
  await world.clock.advance(100 * TIDY_MS);
  expect(hasWritten()).toBe(false);
});

test.each(["has space", "is full"])(
  "blob-store/durable-put: misread marks of abandoned copies lose no blob at a start whose disk %s",
  async (space) => {
    const full = (): never => {
      throw new AlthingError("DISK_FULL", "Cannot write");
    };
    const world = await prepared();
    let writes = 0;
    world.disk.before = (operation) => {
      if (operation === "write" && ++writes === 3) full(); // after the deletion and the first copies
    };
    await world.store.delete(first);
    await world.store.compacted();
    await world.store.close();
    const path = world.disk.names().findLast((name) => name.endsWith(".blobs")) ?? "";
    const offset = world.disk.content(path).findLastIndex((byte) => byte !== 0);
    world.disk.before = (operation, file) => {
      if (space === "is full" && operation === "write" && file.endsWith(".list")) full();
    };
    world.disk.rot(path, offset, 1);
    world.copyBytes = 100; // too small for any segment to be worth compacting
    await world.open();
    await settle();
    world.disk.killProcess();
    world.disk.before = () => undefined;
    world.disk.rot(path, offset, 1);
    await world.open();
    expect(world.store.stats.blobs).toBe(BLOBS - first.length);
  },
);
