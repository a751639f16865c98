// @slow
import { beforeEach, describe, expect, test } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { Prng } from "../../base/prng.ts";
import { defaultLimits } from "../../config/limits.ts";
import { nodeKernels as kernels } from "../../host/node-kernels.ts";
import { settle } from "../../sim/testing/manual-clock.ts";
import { BLOCK_BYTES } from "./blob-format.ts";
import { SEGMENT_BYTES } from "./blob-store.ts";
import { BlobWorld, blob, codeOf, contentOf, DIRECTORY } from "./testing/blob-world.ts";

let world: BlobWorld;
beforeEach(async () => {
  world = new BlobWorld(kernels);
  await world.open();
});

const segments = (): readonly string[] => world.disk.names().filter((name) => name.endsWith(".blobs"));
const restart = async (): Promise<void> => {
  await world.store.close();
  await world.open();
};
/** Where some bytes of a blob are in the files. */
function locate(bytes: Uint8Array): { readonly path: string; readonly offset: number } {
  for (const path of segments()) {
    const offset = Buffer.from(world.disk.content(path)).indexOf(bytes);
    if (offset >= 0) return { path, offset };
  }
  throw new Error("the bytes are in no segment");
}

describe("reading", () => {
  const bytes = 3 * BLOCK_BYTES + 77;

  test.each([
    [0, 0],
    [0, 1],
    [0, bytes],
    [1, BLOCK_BYTES],
    [BLOCK_BYTES - 1, BLOCK_BYTES + 1],
    [2 * BLOCK_BYTES, 3 * BLOCK_BYTES],
    [bytes - 1, bytes],
    [bytes - 1, 2 * bytes],
    [2 * bytes, 3 * bytes],
    [500, 400],
  ])("returns the bytes from %i to %i", async (from, to) => {
    await world.put(blob(1), bytes);
    expect(await world.store.read(blob(1), from, to)).toEqual(contentOf(blob(1), bytes).slice(from, to));
  });

  test("uses memory again that was returned, and no other", async () => {
    const long = 10 * BLOCK_BYTES;
    for (const one of [1, 2]) await world.put(blob(one), long);
    const { readBuffers } = world;
    const first = await world.store.read(blob(1));
    const kept = await world.store.read(blob(2), BLOCK_BYTES);
    expect(kept.buffer).not.toBe(first.buffer);
    readBuffers.release(first);
    readBuffers.release(first); // the second time changes nothing
    const [again, other] = [await world.store.read(blob(2)), await world.store.read(blob(1))];
    expect([again.buffer === first.buffer, other.buffer === first.buffer]).toEqual([true, false]);
    expect(again).toEqual(contentOf(blob(2), long));
    expect(kept).toEqual(contentOf(blob(2), long).slice(BLOCK_BYTES));
  });

  test("fails for a blob that was never there, or is deleted", async () => {
    await world.put(blob(1), 10);
    expect(await world.store.delete([blob(1), blob(2)])).toBe(1);
    expect(await codeOf(world.store.read(blob(1)))).toBe("NOT_FOUND");
    expect(await codeOf(world.store.read(blob(1, 2)))).toBe("NOT_FOUND");
  });
});

describe("damage", () => {
  test("blob-store/verified-read: a checksum that came with the blob finds what was damaged before it was here", async () => {
    const bytes = contentOf(blob(1), 2 * BLOCK_BYTES + 5);
    const checksums = [0, 1, 2].map((block) =>
      kernels.crc32(bytes.subarray(block * BLOCK_BYTES, (block + 1) * BLOCK_BYTES)),
    );
    await world.store.put({ id: blob(1), slot: 0, parts: [bytes], checksums });
    expect(await world.store.read(blob(1))).toEqual(bytes);
    const damaged = bytes.slice();
    damaged[BLOCK_BYTES] = (damaged[BLOCK_BYTES] ?? 0) ^ 1;
    await world.store.put({ id: blob(2), slot: 0, parts: [damaged], checksums });
    expect(await codeOf(world.store.read(blob(2)))).toBe("DATA_CORRUPT");
    expect(await world.store.read(blob(2), 0, BLOCK_BYTES)).toEqual(bytes.slice(0, BLOCK_BYTES));
  });

  test("blob-store/verified-read: fails the read of the damaged block, and no other", async () => {
    const bytes = 2 * BLOCK_BYTES;
    await world.put(blob(1), bytes);
    const { path, offset } = locate(contentOf(blob(1), bytes).slice(BLOCK_BYTES + 5, BLOCK_BYTES + 50));
    world.disk.rot(path, offset, 4);
    expect(await codeOf(world.store.read(blob(1)))).toBe("DATA_CORRUPT");
    expect(await codeOf(world.store.read(blob(1), BLOCK_BYTES))).toBe("DATA_CORRUPT");
    expect(await world.store.read(blob(1), 0, BLOCK_BYTES)).toEqual(contentOf(blob(1), bytes).slice(0, BLOCK_BYTES));
    expect(world.store.stats.damaged).toBe(1);
    expect(world.events.filter(({ type }) => type === "blob-damaged")).toHaveLength(1);
  });

  test("blob-store/durable-delete: a blob that came twice at the same time does not come back after its deletion", async () => {
    const [one, other] = [world.put(blob(1), 900), world.put(blob(1), 900)];
    await one;
    await world.store.delete([blob(1)]);
    await other;
    expect(world.store.find(blob(1))).toBeUndefined();
  });

  test("blob-store/immutable: a damaged blob can be replaced, a whole one cannot", async () => {
    await world.put(blob(1), 900);
    await world.put(blob(1), 900);
    await world.put(blob(1), 900, true);
    expect(await codeOf(world.put(blob(1), 901))).toBe("REQUEST_INVALID");
    const before = world.store.stats.bytes;
    const { path, offset } = locate(contentOf(blob(1), 900));
    world.disk.rot(path, offset, 1);
    expect(await codeOf(world.store.read(blob(1)))).toBe("DATA_CORRUPT");
    await world.put(blob(1), 900, true);
    expect(world.store.stats.bytes).toBeGreaterThan(before);
    for (let i = 0; i < 2; i++) {
      expect(await world.store.read(blob(1))).toEqual(contentOf(blob(1), 900));
      expect(world.store.stats).toMatchObject({ blobs: 1, damaged: 0 });
      await restart();
    }
  });

  test("blob-store/immutable: a power failure at any step of a repair leaves the damaged copy or the good one, and all others", async () => {
    let step = 0;
    for (let isDone = false; !isDone; step++) {
      world = new BlobWorld(kernels);
      await world.open();
      for (const counter of [1, 2]) await world.put(blob(counter), 900);
      await restart();
      const { path, offset } = locate(contentOf(blob(1), 900));
      world.disk.rot(path, offset, 1);
      expect(await codeOf(world.store.read(blob(1)))).toBe("DATA_CORRUPT");
      world.disk.losePowerAfter(step);
      const repair = codeOf(world.put(blob(1), 900, true)).then((code) => code === undefined);
      isDone = (await Promise.race([repair, settle()])) === true;
      world.disk.crash(new Prng(step));
      await world.open();
      const code = await codeOf(world.store.read(blob(1)));
      expect(isDone ? [undefined] : [undefined, "DATA_CORRUPT"], `step ${step}`).toContain(code);
      await world.put(blob(1), 900, true);
      for (const id of [blob(1), blob(2)]) expect(await world.store.read(id)).toEqual(contentOf(id, 900));
    }
    expect(step).toBeGreaterThan(2);
  });

  test("blob-store/verified-compaction: a segment with a damaged blob stays until the blob is replaced", async () => {
    for (let i = 1; i <= 10; i++) await world.put(blob(i), 3_000);
    const { path, offset } = locate(contentOf(blob(2), 3_000));
    world.disk.rot(path, offset + 100, 1);
    await world.store.delete([blob(1), blob(3), blob(4), blob(5)]);
    await world.store.compacted();
    expect(segments()).toContain(path);
    expect(world.store.stats.damaged).toBe(1);
    await world.put(blob(2), 3_000, true);
    await settle();
    await world.store.compacted();
    expect(segments()).not.toContain(path);
    for (const i of [2, 6, 7, 8, 9, 10]) expect(await world.store.read(blob(i))).toEqual(contentOf(blob(i), 3_000));
  });

  test("a sector that the disk cannot read damages its blob, and neither the node nor the compaction of other segments ends", async () => {
    for (let i = 1; i <= 15; i++) await world.put(blob(i), 3_000);
    const { path } = locate(contentOf(blob(2), 3_000));
    const { path: next } = locate(contentOf(blob(7), 3_000));
    expect(next).not.toBe(path);
    world.disk.before = (operation, file) => {
      if (operation !== "read" || file !== path) return;
      throw new AlthingError("DISK_FAILED", `Cannot read ${path}: the disk returned EIO`, {
        details: { errno: "EIO" },
      });
    };
    expect(await codeOf(world.store.read(blob(2)))).toBe("DATA_CORRUPT");
    expect(world.store.damagedBlobs).toEqual([blob(2)]);
    await world.store.delete([1, 3, 4, 6, 8, 9].map((i) => blob(i)));
    await world.store.compacted();
    expect(segments()).toContain(path);
    expect(segments()).not.toContain(next);
    await world.put(blob(2), 3_000, true);
    expect(await world.store.read(blob(2))).toEqual(contentOf(blob(2), 3_000));
  });

  test("a sector that cannot be read at the start hides what is next to it, and not forever", async () => {
    for (let i = 1; i <= 4; i++) await world.put(blob(i), 3_000);
    const { path, offset } = locate(contentOf(blob(2), 3_000));
    const found = (): readonly number[] => [1, 2, 3, 4].filter((i) => world.store.find(blob(i)) !== undefined);
    // A page of 4 KiB is lost with the sector, and the headers in it: the second page has that of blob 3, the first one
    // those of 1 and 2.
    for (const [bad, others] of [
      [offset + 2_000, [1, 2, 4]],
      [600, [3, 4]],
    ] as const) {
      world.disk.badByte = { path, offset: bad };
      await restart();
      expect(found()).toEqual(others);
      await world.put(blob(10 + bad), 100);
      await world.store.delete([blob(10 + bad)]);
      await world.store.compacted();
      expect(segments()).toContain(path);
    }
    world.disk.badByte = undefined;
    await restart();
    for (const i of [1, 2, 3, 4]) expect(await world.store.read(blob(i))).toEqual(contentOf(blob(i), 3_000));
  });

  test("a list that cannot be read at one start does not hide later changes at the next", async () => {
    for (let i = 1; i <= 6; i++) await world.put(blob(i), 3_000);
    await world.store.close();
    const [sealed = "", next = ""] = segments();
    await world.disk.boot().remove(next); // as after a crash before it was created
    world.disk.badByte = { path: sealed.replace(".blobs", ".list"), offset: 0 };
    await world.open();
    await world.put(blob(7), 100);
    await world.store.delete([blob(1)]);
    world.disk.badByte = undefined;
    await restart();
    expect([1, 2, 7].map((i) => world.store.find(blob(i)) !== undefined)).toEqual([false, true, true]);
  });

  test("blob-log/stop-after-failure: the next process does not take the batch of a failed sync for durable", async () => {
    await world.put(blob(1), 700);
    world.disk.before = (operation) => {
      if (operation === "sync") throw new AlthingError("DISK_FAILED", "Cannot sync");
    };
    expect(await codeOf(world.put(blob(2), 700))).toBe("DISK_FAILED");
    world.disk.before = () => {};
    await world.open();
    expect(world.store.find(blob(2))).toBeUndefined();
    expect(await world.store.read(blob(1))).toEqual(contentOf(blob(1), 700));
  });

  test("does not start with a new salt while the old one cannot be read", async () => {
    await world.put(blob(1), 700);
    await world.store.close();
    world.disk.before = (operation) => {
      if (operation === "read") throw new AlthingError("DISK_FAILED", "Cannot read", { details: { errno: "EIO" } });
    };
    expect(await codeOf(world.open())).toBe("DISK_FAILED");
    world.disk.before = () => {};
    await world.open();
    expect(await world.store.read(blob(1))).toEqual(contentOf(blob(1), 700));
  });

  test("a damaged header hides its blob only, and the start reports it", async () => {
    for (let i = 1; i <= 3; i++) await world.put(blob(i), 700);
    const { path, offset } = locate(contentOf(blob(2), 700));
    world.disk.rot(path, offset - 10, 1);
    await restart();
    expect([1, 2, 3].map((i) => world.store.find(blob(i)) !== undefined)).toEqual([true, false, true]);
    const recovered = world.events.findLast(({ type }) => type === "blobs-recovered");
    expect(recovered).toMatchObject({ level: "warn", blobs: 2 });
    expect(recovered?.["damagedBytes"]).toBeGreaterThan(700);
  });

  test("a header that is misread at one start hides its blob only until the next", async () => {
    for (let i = 1; i <= 3; i++) await world.put(blob(i), 700);
    const { path, offset } = locate(contentOf(blob(2), 700));
    world.disk.rot(path, offset - 10, 1);
    await restart();
    await world.put(blob(4), 20_000);
    await world.store.delete([blob(1), blob(3)]);
    await world.store.compacted();
    expect(segments()).toContain(path);
    world.disk.rot(path, offset - 10, 1);
    await restart();
    expect(await world.store.read(blob(2))).toEqual(contentOf(blob(2), 700));
  });

  test("does not start with a new salt while both copies are misread", async () => {
    await world.put(blob(1), 700);
    await world.store.close();
    const flip = (): void => {
      for (const path of world.disk.names()) world.disk.rot(path, 10, 1);
    };
    flip();
    expect(await codeOf(world.open())).toBe("DISK_FAILED");
    flip();
    await world.open();
    expect(await world.store.read(blob(1))).toEqual(contentOf(blob(1), 700));
  });

  test("no corrupt byte of a list prevents a start", async () => {
    await world.put(blob(1), 10_000);
    await world.put(blob(2), 10_000);
    await restart();
    for (const path of world.disk.names().filter((name) => name.endsWith(".list"))) {
      for (let offset = 0; offset < world.disk.content(path).length; offset++) {
        world.disk.rot(path, offset, 0x80);
        await restart();
        expect(world.store.stats.blobs).toBe(2);
      }
    }
  });

  test("a damaged first sector hides no blob, also if there is no other segment", async () => {
    for (let i = 1; i <= 3; i++) await world.put(blob(i), 700);
    expect(segments()).toHaveLength(1);
    for (let offset = 0; offset < 64; offset++) world.disk.rot(segments()[0] ?? "", offset, 0x55);
    for (let i = 0; i < 2; i++) {
      await restart();
      await world.store.compacted();
      for (const one of [1, 2, 3]) expect(await world.store.read(blob(one))).toEqual(contentOf(blob(one), 700));
    }
  });

  test("without its list, or with a damaged one, a segment is read itself", async () => {
    for (let i = 1; i <= 12; i++) await world.put(blob(i), 3_000);
    await world.store.delete([blob(3)]);
    await world.store.close();
    const lists = world.disk.names().filter((name) => name.endsWith(".list"));
    expect(lists.length).toBeGreaterThan(1);
    for (const [i, list] of lists.entries()) {
      if (i % 2 === 0) world.disk.rot(list, 20, 8);
      else await world.disk.boot().remove(list);
    }
    await world.open();
    expect(world.store.stats.blobs).toBe(11);
    for (let i = 4; i <= 12; i++) expect(await world.store.read(blob(i))).toEqual(contentOf(blob(i), 3_000));
  });
});

test("a blob whose content is a whole segment is not mistaken for records", async () => {
  await world.put(blob(1), 600);
  await world.put(blob(2), 600);
  const copy = world.disk.content(`${DIRECTORY}/000000000001.blobs`);
  await world.store.delete([blob(1)]);
  await world.store.put({ id: blob(3), slot: 0, parts: [copy] });
  const { path, offset } = locate(copy);
  world.disk.rot(path, offset - 40, 1); // so that the scan looks into the body
  world.disk.rot(path, 0, 1); // and must take the salt from elsewhere
  await world.put(blob(4), 20_000);
  await restart();
  expect(world.store.find(blob(1))).toBeUndefined();
});

test("blob-log/rejected-is-truncated: a rejected batch whose truncation fails does not hide later ones", async () => {
  await world.put(blob(1), 700);
  world.disk.capacityBytes = world.disk.usedBytes + 3_000;
  world.reserveBytes = Number.NEGATIVE_INFINITY;
  world.disk.before = (operation) => {
    if (operation === "truncate") throw new AlthingError("DISK_FULL", "Cannot truncate");
  };
  // The first put is a batch of its own. The header of the last lies in the padding after blob 5.
  const puts = [world.put(blob(1_000), 10), world.put(blob(2), 100), world.put(blob(3), 9_000)];
  expect(await Promise.all(puts.map(codeOf))).toEqual([undefined, "DISK_FULL", "DISK_FULL"]);
  world.disk.before = () => {};
  world.disk.capacityBytes = Number.POSITIVE_INFINITY;
  for (const i of [5, 6, 7]) await world.put(blob(i), 10);
  await restart();
  expect(await world.store.read(blob(6))).toEqual(contentOf(blob(6), 10));
});

describe("blob-store/full-disk: a full disk", () => {
  beforeEach(async () => {
    world.disk.capacityBytes = 80_000;
    world.reserveBytes = 20_000;
    for (let i = 1; (await codeOf(world.put(blob(i), 2_000))) === undefined; i++);
  });

  test("rejects puts and reads on", async () => {
    expect(await codeOf(world.put(blob(1_000), 2_000))).toBe("DISK_FULL");
    expect(await world.store.read(blob(5))).toEqual(contentOf(blob(5), 2_000));
    expect(world.store.stats.blobs).toBeGreaterThan(20);
  });

  test("has space again after deletions, without a restart", async () => {
    await world.store.delete(Array.from({ length: 15 }, (_, i) => blob(2 * i + 1)));
    await world.store.compacted();
    expect(await codeOf(world.put(blob(1_000), 2_000))).toBeUndefined();
    expect(await world.store.read(blob(2))).toEqual(contentOf(blob(2), 2_000));
  });

  test("takes deletions even if others have used up the reserve", async () => {
    world.disk.capacityBytes = world.disk.usedBytes;
    const deleted = world.store.delete(Array.from({ length: 20 }, (_, i) => blob(i + 1)));
    await settle();
    expect(world.store.find(blob(1))).toBeUndefined();
    await world.clock.advance(2_000);
    expect(await deleted).toBe(20);
    await restart();
    expect(world.store.find(blob(1))).toBeUndefined();
  });
});

test("blob-store/full-disk: deletions also free space on a disk that is full before its first segment is", async () => {
  world.segmentBytes = 1_000_000;
  await restart();
  world.disk.capacityBytes = 80_000;
  world.reserveBytes = 20_000;
  let count = 0;
  for (let round = 0; round < 3; round++) {
    const stored: number[] = [];
    while ((await codeOf(world.put(blob(++count), 2_000))) === undefined) stored.push(count);
    expect(stored.length).toBeGreaterThan(15);
    await world.store.delete(stored.slice(1).map((counter) => blob(counter)));
    await world.store.compacted();
  }
  await restart();
  expect(world.store.stats.blobs).toBe(3);
  expect(await world.store.read(blob(1))).toEqual(contentOf(blob(1), 2_000));
});

test("blob-store/full-disk: the default reserve suffices to compact segments of which half is deleted", async () => {
  const scale = 256;
  world.copyBytes = 16_000;
  world.segmentBytes = SEGMENT_BYTES / scale;
  await restart();
  world.reserveBytes = defaultLimits.diskReserveBytes / scale;
  world.disk.capacityBytes = 2 * world.segmentBytes + world.reserveBytes;
  const stored: number[] = [];
  for (let i = 1; (await codeOf(world.put(blob(i), 15_000))) === undefined; i++) stored.push(i);
  await world.store.delete(stored.filter((counter) => counter % 2 === 1).map((counter) => blob(counter)));
  await world.store.compacted();
  expect(await codeOf(world.put(blob(1_000), 50_000))).toBeUndefined();
  expect(await world.store.read(blob(2))).toEqual(contentOf(blob(2), 15_000));
});

test("garbage is at most a third of what the files take", async () => {
  for (let round = 0; round < 40; round++) {
    for (let i = 0; i < 8; i++) await world.put(blob(round * 8 + i), 1_000 + 100 * i);
    await world.store.delete([0, 1, 2, 3, 4, 5].map((i) => blob(round * 8 + i)));
  }
  await world.store.compacted();
  const { bytes, liveBytes, blobs } = world.store.stats;
  expect(blobs).toBe(80);
  expect(bytes).toBeLessThan(1.5 * liveBytes + 2 * world.segmentBytes);
});

test("GROUP_OVERLOADED: too much waits for the disk", async () => {
  world.segmentBytes = 64 * 1024 * 1024;
  await restart();
  const parts = [new Uint8Array(8 * 1024 * 1024)];
  const puts = Array.from({ length: 10 }, (_, i) => codeOf(world.store.put({ id: blob(i), slot: 0, parts })));
  const codes = await Promise.all(puts);
  expect(codes.filter((code) => code === "GROUP_OVERLOADED")).toHaveLength(2 + 1);
  expect(codes.filter((code) => code === undefined)).toHaveLength(7);
});
