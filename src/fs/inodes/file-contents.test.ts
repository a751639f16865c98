// @slow
import { describe, expect, it, vi } from "vitest";
import { Prng } from "../../base/prng.ts";
import { sleep } from "../../ports/clock.ts";
import { TransactionRows } from "../namespace/transaction-rows.ts";
import { outcomeOf } from "../testing/inode-paths.ts";
import { type InodeWorld, inWorld } from "../testing/inode-world.ts";
import { referenceCounts } from "../testing/reference-counts.ts";
import { DRAFT_MS } from "./file-contents.ts";
import { FILE_BYTES_MAX } from "./inode-requests.ts";
import { LayoutPages } from "./layout-pages.ts";

const bytesOnDisk = ({ contents }: InodeWorld): number =>
  [...contents.blobs.values()].reduce((sum, { length }) => sum + length, 0);

async function extentsOf(world: InodeWorld, key: string): Promise<number> {
  const { content } = await world.store.get(world.nameOf(key));
  return content.type === "blobs" ? content.extents.length : 0;
}

describe("a write", () => {
  it("file-write/bytes-first: stays in the row while the file is small, even with concurrent writers", () =>
    inWorld(async (world, paths) => {
      const file = await paths.create("f");
      await paths.write(file, [2, "ab"]);
      expect([await paths.read(file), world.contents.blobs.size]).toEqual(["\0\0ab", 0]);
      await Promise.all([paths.write(file, [10, "far"]), paths.write(file, [0, "x"]), paths.write(file, [1, "y"])]);
      expect(await world.objectText("f")).toBe("xyab\0\0\0\0\0\0far");
      expect((await paths.stat(file)).etag).toMatch(/^[0-9a-f]{32}-1$/);
      expect([...world.contents.unsettled]).toEqual([]);
    }));

  it("is not cut off by a request that only extends the file", () =>
    inWorld(async (_, paths) => {
      const file = await paths.create("f");
      await paths.write(file, [0, "0123456789"]);
      for (const size of [4, 12]) await paths.call("setattr", { file, size, isGrowing: true });
      expect(await paths.read(file)).toBe("0123456789\0\0");
    }));

  it("leaves holes that cost neither blobs nor quota", () =>
    inWorld(async (world, paths) => {
      const file = await paths.create("f");
      const far = 2 ** 40;
      await paths.truncate(file, FILE_BYTES_MAX);
      for (let i = 0; i < 5; i++) await paths.write(file, [far + 10 * i, "abc"]);
      await paths.call("punch-hole", { file, from: far + 1, to: far + 11 });
      expect(await paths.stat(file)).toMatchObject({ size: FILE_BYTES_MAX, storedBytes: 12 });
      expect(await world.store.usage("photos")).toEqual({ bytes: 12, objects: 1 });
      expect(await paths.read(file, far - 1, far + 14)).toBe(`\0a${"\0".repeat(10)}bc\0`);
      const { ranges } = await paths.call("data-ranges", { file, from: 5, limit: 2 });
      expect(ranges.flatMap(({ from, to }) => [from - far, to - far])).toEqual([0, 1, 11, 13]);
      expect(await outcomeOf(paths.write(file, ["end", "x"]))).toBe("EFBIG");
    }));

  it("cannot grow beyond the largest size by an append of the file API", () =>
    inWorld(async (world, paths) => {
      const append = (text: string): Promise<unknown> =>
        world.store.append(world.nameOf("f"), world.objectOf("f", text).content);
      const file = await paths.create("f");
      await paths.truncate(file, FILE_BYTES_MAX - 1);
      expect(await outcomeOf(append("xy"))).toBe("REQUEST_TOO_LARGE");
      expect(await append("z")).toMatchObject({ offset: FILE_BYTES_MAX - 1 });
      expect(await paths.read(file, FILE_BYTES_MAX - 2, FILE_BYTES_MAX)).toBe("\0z");
    }));

  it("slices/bounded-write: changes a few rows of a file with thousands of extents", () =>
    inWorld(
      async (world, paths) => {
        const prng = new Prng(1);
        const file = await paths.create("f");
        const bytes = Array.from({ length: 8_192 }, () => "\0");
        const scatter = async (count: number, text: string): Promise<void> => {
          const offsets = Array.from({ length: count }, () => prng.below(bytes.length));
          for (const offset of offsets) bytes[offset] = text;
          await paths.write(file, ...offsets.map((offset) => [offset, text] as const));
        };
        await paths.truncate(file, bytes.length);
        for (const text of "ab") await scatter(1_024, text);
        expect(await extentsOf(world, "f")).toBeGreaterThan(3_000);
        using put = vi.spyOn(TransactionRows.prototype, "put");
        for (let i = 0; i < 20; i++) {
          put.mockClear();
          await scatter(1, "c");
          expect(put.mock.calls.reduce((sum, [, value]) => sum + value.length, 0)).toBeLessThan(6_000);
        }
        expect(await world.objectText("f")).toBe(bytes.join(""));
      },
      { blobBytes: 4_096, extentsMax: 16 },
    ));

  it("changes an uploaded object whose layout a copy shares and an append has extended", () =>
    inWorld(async (world, paths) => {
      const append = (key: string, text: string): Promise<unknown> =>
        world.store.append(world.nameOf(key), world.objectOf(key, text).content);
      for (const text of "abcde") await append("f", text.repeat(9));
      await world.store.copy(world.nameOf("f"), world.nameOf("copy"), {});
      for (const text of "fghi") await append("f", text.repeat(9));
      const before = await world.objectText("f");
      await paths.write("f", [10, "X"], [70, "Y"]);
      expect(await paths.read("f")).toBe(`${before.slice(0, 10)}X${before.slice(11, 70)}Y${before.slice(71)}`);
      await paths.unlink("f");
      await world.quiet();
      expect([await paths.read("copy"), bytesOnDisk(world)]).toEqual([before.slice(0, 45), 45]);
    }));

  it("file-write/version-id: adds a version a minute, and never gives an id other bytes", () =>
    inWorld(async (world, paths) => {
      const { store } = world;
      await store.changeBucket("photos", (old) => ({ ...old, versioning: "enabled" }));
      const versions = async (): Promise<readonly string[]> => {
        const { versions: all } = await store.listVersions({ bucket: "photos", limit: 10 });
        return await Promise.all(
          all.map(async ({ versionId }) => world.textOf(await store.get(world.nameOf("f"), { versionId }))),
        );
      };
      await world.put("f", "0123456789");
      await paths.write("f", [0, "a"]);
      const { versionId } = (await store.get(world.nameOf("f"))).info;
      await paths.write("f", [1, "b"]);
      expect(await versions()).toEqual(["ab23456789", "0123456789"]);
      expect(await outcomeOf(store.get(world.nameOf("f"), { versionId }))).toBe("NOT_FOUND");
      await sleep(store.parts.clock, DRAFT_MS);
      await paths.write("f", [2, "c"]);
      await paths.truncate("f", 0);
      await paths.write("f", [0, "new"]);
      expect(await versions()).toEqual(["new", "abc3456789", "ab23456789", "0123456789"]);
      const file = await paths.ref("f");
      expect((await paths.stat("f")).isWatched).toBe(true);
      await paths.call("setattr", { file, isClosing: true });
      await paths.write("f", [0, "f"]);
      expect((await versions()).slice(0, 2)).toEqual(["few", "new"]);
    }));
});

describe("a fragmented file", () => {
  const scattered = (count: number) => Array.from({ length: count }, (_, i) => [2 * i + 1, "x"] as const);

  it("layout/bounded-extents: accepts only changes that add no extent at the limit", () =>
    inWorld(
      async (world, paths) => {
        const append = (): Promise<unknown> =>
          world.store.append(world.nameOf("f"), world.objectOf("f", "123456789").content);
        const file = await paths.create("f");
        await paths.write(file, ...scattered(15));
        for (let i = 0; i < 10; i++) await append();
        expect(await extentsOf(world, "f")).toBe(40);
        const text = await paths.read(file);
        const changes = [paths.write(file, [33, "y"]), paths.truncate(file, 999), append()];
        expect(await Promise.all(changes.map(outcomeOf))).toEqual(["EFBIG", "EFBIG", "REQUEST_TOO_LARGE"]);
        expect(await paths.read(file)).toBe(text);
        await paths.write(file, [1, "y"]);
        await paths.write(file, [0, "ab"]);
        await append();
        await paths.unlink("f");
        await world.quiet();
        expect(bytesOnDisk(world)).toBe(0);
      },
      { blobBytes: 8, extentsMax: 3, joinMin: 100, fileExtentsMax: 40 },
    ));

  it("reads a few pages for its first data ranges, and each page once for concurrent S3 requests", () =>
    inWorld(
      async (world, paths) => {
        const file = await paths.create("f");
        await paths.write(file, ...scattered(512));
        using get = vi.spyOn(TransactionRows.prototype, "get");
        const { ranges } = await paths.call("data-ranges", { file, from: 500, limit: 2 });
        expect(ranges.flatMap(({ from, to }) => [from, to])).toEqual([501, 502, 503, 504]);
        expect(get.mock.calls.length).toBeLessThan(30);
        get.mockClear();
        expect(await Promise.all([1, 2, 3].map(() => extentsOf(world, "f")))).toEqual([1_024, 1_024, 1_024]);
        expect(get.mock.calls.length).toBeLessThan(200); // it has 147 pages
      },
      { blobBytes: 512, extentsMax: 8 },
    ));

  it("compaction/bounded-window: is compacted to its end, a few extents at a time", () =>
    inWorld(
      async (world, paths) => {
        const file = await paths.create("f");
        await paths.write(file, [0, "a".repeat(200)]);
        await paths.write(file, ...scattered(100));
        using loads = vi.spyOn(LayoutPages.prototype, "extentsIn");
        await world.quiet();
        const lengths = loads.mock.settledResults.map(({ value }) => (value as readonly unknown[]).length);
        expect(Math.max(...lengths)).toBe(20);
        expect([await paths.read(file), await extentsOf(world, "f")]).toEqual(["ax".repeat(100), 10]);
        expect(bytesOnDisk(world)).toBe(200);
      },
      { blobBytes: 160, extentsMax: 4, windowExtents: 20 },
    ));
});

describe("compaction", () => {
  const tuning = { blobBytes: 1_024, extentsMax: 8 };

  it("frees blobs that are mostly overwritten or cut off, and leaves the others", () =>
    inWorld(async (world, paths) => {
      await world.put("f", "a".repeat(4_096));
      await paths.write("f", [10, "b".repeat(900)], [1_100, "c".repeat(100)]);
      await paths.truncate("f", 3_100);
      const [text, { etag }] = [await paths.read("f"), await paths.stat("f")];
      expect(bytesOnDisk(world)).toBe(5_096);
      await world.quiet();
      expect(bytesOnDisk(world)).toBe(3_100 + 100);
      expect([await paths.read("f"), (await paths.stat("f")).etag]).toEqual([text, etag]);
    }, tuning));

  it("joins small extents, for all links", () =>
    inWorld(async (world, paths) => {
      const file = await paths.create("f");
      await paths.write(file, [0, "a".repeat(2_048)]);
      await paths.link("f", "g");
      for (let i = 0; i < 40; i++) await paths.write(file, ["end", "line\n"]);
      await paths.rename("f", "h");
      await world.quiet();
      expect([await extentsOf(world, "g"), await extentsOf(world, "h"), bytesOnDisk(world)]).toEqual([2, 2, 2_248]);
      expect((await referenceCounts(world.cluster.db, 1_024)).problems).toEqual([]);
    }, tuning));

  it("compaction/same-content: keeps what is written while it copies", () =>
    inWorld(async (world, paths) => {
      await world.put("f", "a".repeat(2_048));
      await paths.write("f", [100, "b".repeat(900)]);
      const read = world.contents.read.bind(world.contents);
      using spy = vi.spyOn(world.contents, "read").mockImplementationOnce(async function* (...range) {
        yield* read(...range);
        await paths.write("f", [50, "new"]);
      });
      await world.quiet();
      expect(spy).toHaveBeenCalled();
      expect(await paths.read("f", 48, 55)).toBe("aanewaa");
      expect(bytesOnDisk(world)).toBe(2_048 + 3);
    }, tuning));
});
