/** The edges of blocks and of records of marks. */
import { expect, test } from "vitest";
import { nodeKernels as kernels } from "../../host/node-kernels.ts";
import { ManualClock, settle } from "../../sim/testing/manual-clock.ts";
import { BLOCK_BYTES, blockCount, UNIT_BYTES } from "./blob-format.ts";
import type { BlobLocation } from "./blob-index.ts";
import type { BlobLog } from "./blob-log.ts";
import { MARKS_MAX, MarkQueue } from "./mark-queue.ts";
import { BlobWorld, blob, codeOf, contentOf } from "./testing/blob-world.ts";

const edges = [0, 1, BLOCK_BYTES - 1, BLOCK_BYTES, BLOCK_BYTES + 1, 2 * BLOCK_BYTES - 1, 2 * BLOCK_BYTES];

test.each([BLOCK_BYTES - 1, BLOCK_BYTES, BLOCK_BYTES + 1, 2 * BLOCK_BYTES])(
  "blob-store/verified-read: a blob of %d bytes reads the same in every range, however it was cut and whichever side computed its checksums",
  async (bytes) => {
    const world = new BlobWorld(kernels);
    const store = await world.open();
    const content = contentOf(blob(0), bytes);
    const checksums = Array.from({ length: blockCount(bytes) }, (_, i) =>
      kernels.crc32(content.subarray(i * BLOCK_BYTES, (i + 1) * BLOCK_BYTES)),
    );
    for (const [i, cut] of edges.entries()) {
      const parts = [content.subarray(0, cut), content.subarray(cut)];
      await store.put({ id: blob(i), slot: 0, parts, ...(i % 2 === 0 && { checksums }) });
      for (const to of edges.filter((edge) => edge >= cut)) {
        expect(Buffer.compare(await store.read(blob(i), cut, to), content.subarray(cut, to)), `${cut} to ${to}`).toBe(
          0,
        );
      }
      expect(Buffer.compare(await store.read(blob(i)), content)).toBe(0);
    }
  },
);

test.each(edges.slice(0, -1))(
  "blob-store/verified-read: damage at byte %d fails exactly the reads that touch its block",
  async (at) => {
    const world = new BlobWorld(kernels);
    const store = await world.open();
    await world.put(blob(1), 2 * BLOCK_BYTES);
    const path = world.disk.names().find((name) => name.endsWith(".blobs")) ?? "";
    const start = Buffer.from(world.disk.content(path)).indexOf(contentOf(blob(1), 100));
    world.disk.rot(path, start + at, 1);
    const block = at - (at % BLOCK_BYTES);
    for (const from of edges) {
      for (const to of edges.filter((edge) => edge > from)) {
        const expected = from < block + BLOCK_BYTES && to > block ? "DATA_CORRUPT" : undefined;
        expect(await codeOf(store.read(blob(1), from, to)), `${from} to ${to}`).toBe(expected);
      }
    }
  },
);

test.each([[[0]], [[MARKS_MAX - 1, 1, 1]], [[MARKS_MAX]], [[1, MARKS_MAX + 1, 0]], [[2 * MARKS_MAX]]])(
  "MarkQueue.add() of %j marks writes each once and in order, and resolves after its last one",
  async (counts) => {
    let written = 0;
    const log: Pick<BlobLog, "append"> = {
      append: async (records) => {
        await Promise.resolve();
        for (const { marks } of records) {
          expect(marks.length).toBeLessThanOrEqual(MARKS_MAX);
          expect(marks.every(({ offset }) => offset === UNIT_BYTES * written++)).toBe(true);
        }
      },
    };
    const queue = new MarkQueue(log, new ManualClock());
    let added = 0;
    const durable = counts.map(() => false);
    for (const [i, length] of counts.entries()) {
      const locations = Array.from({ length }, (): BlobLocation => ({ segment: 1, offset: UNIT_BYTES * added++ }));
      const end = added;
      void queue.add(locations).then(() => (durable[i] = written >= end));
    }
    await settle();
    expect([written, durable]).toEqual([added, counts.map(() => true)]);
  },
);

test("blob-store/durable-put: a put survives the next start, wherever a crash has cut off the marks before it", async () => {
  const prepared = new BlobWorld(kernels);
  prepared.segmentBytes = 1_000_000;
  await prepared.open();
  const deleted = Array.from({ length: 200 }, (_, counter) => blob(counter));
  await Promise.all(deleted.map((id) => prepared.put(id, 8)));
  const path = prepared.disk.names().find((name) => name.endsWith(".blobs")) ?? "";
  const before = prepared.disk.content(path).length;
  await prepared.store.delete(deleted);
  for (let length = before; length <= prepared.disk.content(path).length; length += 64) {
    const world = new BlobWorld(kernels);
    world.segmentBytes = prepared.segmentBytes;
    world.disk = prepared.disk.copy();
    world.disk.cut(path, length);
    await world.open();
    await world.put(blob(1_000), 100);
    await world.store.close();
    await world.open();
    expect(world.store.find(blob(1_000)), `cut at ${length}`).toBeDefined();
  }
});

test("a crash that cuts the file within a header leaves nothing that later looks like damage", async () => {
  for (let bytes = 300; bytes < 460; bytes += 8) {
    const world = new BlobWorld(kernels);
    await world.open();
    // The first put is a batch of its own. The header of the third may span two sectors.
    await Promise.all([world.put(blob(1), 8), world.put(blob(2), bytes), world.put(blob(3), 8)]);
    world.disk.killProcess();
    const path = world.disk.names().find((name) => name.endsWith(".blobs")) ?? "";
    world.disk.cut(path, Math.min(1_536, world.disk.content(path).length));
    await world.open();
    for (const counter of [4, 5]) await world.put(blob(counter), 8);
    await world.store.close();
    await world.open();
    expect(
      world.events.findLast(({ type }) => type === "blobs-recovered"),
      `${bytes}`,
    ).toMatchObject({ level: "debug" });
  }
});
