/** Long data: cut into parts of any size, few of them in memory, and nothing left of an upload that fails. */
import { Readable } from "node:stream";
import * as fc from "fast-check";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { nodeKernels } from "../../host/node-kernels.ts";
import { PARTS_MAX } from "../objects/object-store.ts";
import { FileWorld, type PacedContents } from "../testing/file-world.ts";
import { partsOf } from "./file-data.ts";
import type { FileService } from "./file-service.ts";
import { StoredFiles } from "./stored-files.ts";
import { PART_CONCURRENCY, partBytesFor, streamedPartBytes, upload } from "./upload.ts";

let world: FileWorld;
let contents: PacedContents;
let service: FileService;

beforeEach(async () => {
  world = new FileWorld({ tuning: { partBytesMin: 1 } });
  ({ contents } = world);
  service = new StoredFiles(world.objects, nodeKernels);
  await service.call("create-bucket", { bucket: "box" });
});

afterEach(() => world.close());

const textOf = async (path: string): Promise<string> => {
  let text = "";
  for await (const piece of (await service.open({ path })).bytes) text += Buffer.from(piece).toString();
  return text;
};

describe("partsOf()", () => {
  it("gives all data in order, in parts of the asked sizes, and says which is the last", async () => {
    const pieces = fc.array(fc.string({ minLength: 0, maxLength: 9, unit: "binary-ascii" }), { maxLength: 8 });
    const sizes = fc.array(fc.integer({ min: 1, max: 7 }), { minLength: 1, maxLength: 4 });
    await fc.assert(
      fc.property(pieces, sizes, fc.boolean(), async (given, wanted, isStream) => {
        const sizeOf = (index: number): number => wanted[index % wanted.length] ?? 1;
        const stream = async function* (): AsyncGenerator<string> {
          yield* given;
        };
        const parts: { readonly text: string; readonly isLast: boolean }[] = [];
        for await (const { bytes, isLast } of partsOf(isStream ? stream() : given.join(""), sizeOf)) {
          parts.push({ text: Buffer.from(bytes).toString(), isLast });
        }
        expect(parts.map(({ text }) => text).join("")).toBe(given.join(""));
        expect(parts.map(({ isLast }) => isLast)).toEqual(parts.map((_, i) => i === parts.length - 1));
        for (const [i, { text }] of parts.slice(0, -1).entries()) expect(text).toHaveLength(sizeOf(i));
      }),
    );
  });

  const textOf = async (data: AsyncIterable<Uint8Array | string>): Promise<string> => {
    let text = "";
    for await (const { bytes } of partsOf(data, () => 5)) text += Buffer.from(bytes).toString("hex");
    return Buffer.from(text, "hex").toString();
  };

  it("keeps the chunks of a source that fills one buffer again and again", async () => {
    const chunks = async function* (): AsyncGenerator<Uint8Array> {
      const buffer = Buffer.alloc(3);
      for (const letter of "abc") yield buffer.fill(letter);
    };
    expect(await textOf(chunks())).toBe("aaabbbccc");
  });

  it("keeps a character whose surrogates are in two strings", async () => {
    expect(await textOf(Readable.from(["a\ud83d", "", "\ude00\ud83d", "\ude01b"]))).toBe("a😀😁b");
    expect(await textOf(Readable.from(["\ud83d", Buffer.from("a"), "\ud83d"]))).toBe("\ufffda\ufffd");
  });

  it("rejects a stream that was read before, and accepts an iterable that starts again", async () => {
    const chunks = async function* (): AsyncGenerator<string> {
      yield "þ";
    };
    const again = { [Symbol.asyncIterator]: chunks };
    expect([await textOf(again), await textOf(again)]).toEqual(["þ", "þ"]);
    const parsed = Readable.from(["þ"]);
    await parsed.toArray();
    await expect(textOf(parsed)).rejects.toThrow("has already been read");
    for (const once of [chunks(), Readable.from(["þ"]), new Blob(["þ"]).stream()]) {
      expect(await textOf(once)).toBe("þ");
      await expect(textOf(once)).rejects.toThrow("has already been read");
    }
  });
});

describe("upload()", () => {
  const tenBytes = (): number => 10;
  const numbers = async function* (count: number): AsyncGenerator<string> {
    for (let i = 0; i < count; i++) yield `${i},`;
  };

  it("writes a short stream in one piece, and a long one in parts", async () => {
    await upload(service, nodeKernels, "box/short", numbers(5), {}, tenBytes);
    expect(await service.call("stat", { path: "box/short" })).not.toHaveProperty("partSizes");
    await upload(service, nodeKernels, "box/long", numbers(30), { contentType: "text/plain" }, tenBytes);
    expect(await textOf("box/long")).toBe(Array.from({ length: 30 }, (_, i) => `${i},`).join(""));
    expect(await service.call("stat", { path: "box/long" })).toMatchObject({ size: 80, contentType: "text/plain" });
  });

  it("files/bounded-parts: takes no more from the source than fits into the parts that are under way", async () => {
    const stopped = Promise.withResolvers<void>();
    contents.pace = () => stopped.promise;
    let taken = 0;
    const source = async function* (): AsyncGenerator<Uint8Array> {
      for (; taken < 100; taken++) yield new Uint8Array(10);
    };
    const done = upload(service, nodeKernels, "box/slow", source(), {}, tenBytes);
    for (let turn = 0; turn < 50; turn++) await new Promise((resolve) => setImmediate(resolve));
    expect(taken).toBeLessThanOrEqual(PART_CONCURRENCY + 2);
    stopped.resolve();
    await done;
    expect(taken).toBe(100);
  });

  it("files/atomic-upload: leaves nothing of an upload whose source or whose disk fails, or that is aborted", async () => {
    const nothing = async (): Promise<void> => {
      expect((await service.call("list", { path: "box" })).files).toEqual([]);
      expect((await service.call("uploads", { path: "box" })).uploads).toEqual([]);
      expect(contents.open).toBe(0);
    };
    const broken = async function* (): AsyncGenerator<string> {
      yield* numbers(20);
      throw new Error("the source fails");
    };
    await expect(upload(service, nodeKernels, "box/x", broken(), {}, tenBytes)).rejects.toThrow("the source fails");
    await nothing();

    let pieces = 0;
    contents.pace = () => (++pieces === 6 ? Promise.reject(new Error("the disk fails")) : Promise.resolve());
    await expect(upload(service, nodeKernels, "box/x", numbers(90), {}, tenBytes)).rejects.toThrow("the disk fails");
    await nothing();

    const stop = new AbortController();
    contents.pace = () => {
      if (++pieces === 20) stop.abort();
      return Promise.resolve();
    };
    const { signal } = stop;
    await expect(upload(service, nodeKernels, "box/x", numbers(900), { signal }, tenBytes)).rejects.toMatchObject({
      code: "ABORTED",
    });
    await nothing();
  });

  it("releases its source if the upload cannot start", async () => {
    const source = Readable.from(numbers(900));
    await expect(upload(service, nodeKernels, "missing/x", source, {}, tenBytes)).rejects.toThrow("missing");
    await expect.poll(() => source.destroyed).toBe(true);
  });

  it("files/atomic-upload: an aborted upload does not wait for a stalled source", async () => {
    const stop = new AbortController();
    const stalled = async function* (): AsyncGenerator<string> {
      yield* numbers(10);
      setImmediate(() => stop.abort(new Error("stopped")));
      await Promise.withResolvers().promise;
    };
    await expect(upload(service, nodeKernels, "box/x", stalled(), { signal: stop.signal }, tenBytes)).rejects.toThrow();
    expect((await service.call("uploads", { path: "box" })).uploads).toEqual([]);
  });

  it("has space for a terabyte of unknown length, and for S3's largest object", () => {
    let bytes = 0;
    for (let i = 0; i < PARTS_MAX; i++) bytes += streamedPartBytes(i);
    expect(bytes).toBeGreaterThan(2 ** 40);
    const largest = 5 * 2 ** 40;
    expect(Math.ceil(largest / partBytesFor(largest))).toBeLessThanOrEqual(PARTS_MAX);
    expect(partBytesFor(1)).toBe(streamedPartBytes(0));
  });
});
