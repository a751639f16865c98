/** The file API over an object store in memory: what programs see, and which errors they get when they are wrong. */
import { Blob } from "node:buffer";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { Deferred } from "../../base/deferred.ts";
import { NodeClock } from "../../host/node-clock.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { NodeRandom } from "../../host/node-random.ts";
import { FileWorld } from "../testing/file-world.ts";
import { Files } from "./files.ts";
import { StoredFiles } from "./stored-files.ts";

let world: FileWorld;
let files: Files;
const ports = { clock: new NodeClock(), kernels: nodeKernels, random: new NodeRandom() };
const all = async <T>(items: AsyncIterable<T>): Promise<readonly T[]> => {
  const found: T[] = [];
  for await (const item of items) found.push(item);
  return found;
};

beforeEach(async () => {
  world = new FileWorld();
  files = new Files(new StoredFiles(world.objects, nodeKernels), ports);
  await files.createBucket("notes");
});

afterEach(() => world.close());

describe("Files", () => {
  it("removes a file with ifMatch only if it is unchanged", async () => {
    const { etag: ifMatch } = await files.write("notes/log", "a");
    await files.append("notes/log", "b");
    await expect(files.remove("notes/log", { ifMatch })).rejects.toMatchObject({ code: "CHECK_FAILED" });
    await expect(files.remove("notes/", { ifMatch, recursive: true })).rejects.toMatchObject({
      code: "REQUEST_INVALID",
    });
    await files.remove("notes/log", { ifMatch: (await files.stat("notes/log")).etag });
    await expect(files.remove("notes/log", { ifMatch })).rejects.toMatchObject({ code: "NOT_FOUND" });
  });

  it("does not count the files that a rename takes away from a recursive removal", async () => {
    for (const name of ["a", "sub/b", "sub/c"]) await files.write(`notes/d/${name}`, name);
    const service = new StoredFiles(world.objects, nodeKernels);
    const call = service.call.bind(service);
    service.call = async (name, ...rest) => {
      if (name === "remove") await files.rename("notes/d/sub/", "notes/moved/");
      return await call(name, ...rest);
    };
    expect(await new Files(service, ports).remove("notes/d/", { recursive: true })).toBe(1);
  });

  it("rejects missing values that would disable a protection or drop data", async () => {
    await files.write("notes/a", "old");
    const calls = [null as never, ""].flatMap((missing) => [
      () => files.write("notes/a", "new", { ifMatch: missing }),
      () => files.copy("notes/a", "notes/b", { ifMatch: missing }),
      () => files.append("notes/a", "new", { token: missing }),
    ]);
    for (const call of calls) await expect(call()).rejects.toMatchObject({ code: "REQUEST_INVALID" });
    await expect(files.enableObjectLock("notes", undefined as never)).rejects.toThrow("a default retention or null");
    await expect(files.setErasureCoding("notes", undefined as never)).rejects.toThrow("a layout or null");
    expect(await files.text("notes/a")).toBe("old");
  });

  it("reads what was written, as text, JSON, bytes and a stream, whole or in part", async () => {
    await files.write("notes/a.json", '{"a":"ü"}', { contentType: "application/json", metadata: { by: "Mona" } });
    expect(await files.text("notes/a.json")).toBe('{"a":"ü"}');
    expect(await files.json("notes/a.json")).toEqual({ a: "ü" });
    expect(await files.text("notes/a.json", { from: 2, to: 3 })).toBe("a");
    expect(await new Response(files.stream("notes/a.json", { from: 5 })).text()).toBe('"ü"}');
    expect(await files.bytes("notes/a.json", { from: 100 })).toHaveLength(0);
    expect(await files.stat("notes/a.json")).toMatchObject({
      path: "notes/a.json",
      size: 10,
      contentType: "application/json",
      metadata: { by: "Mona" },
    });
  });

  it("uses the options as they were at the call, if the caller reuses them", async () => {
    const [metadata, range] = [{ n: "" }, { from: 0, to: 1 }];
    await Promise.all(
      ["a", "b"].map((n) => files.write(`notes/${n}`, "xy", { metadata: Object.assign(metadata, { n }) })),
    );
    expect(await files.stat("notes/a")).toMatchObject({ metadata: { n: "a" } });
    const streams = [0, 1].map((from) => files.stream("notes/a", Object.assign(range, { from, to: from + 1 })));
    expect(await Promise.all(streams.map((stream) => new Response(stream).text()))).toEqual(["x", "y"]);
  });

  it("takes bytes, Blobs, web streams and async iterables", async () => {
    const bytes = new TextEncoder().encode("data");
    const blob = new Blob(["da", "ta"]);
    const given = [
      bytes,
      bytes.slice().buffer,
      blob,
      blob.stream(),
      (async function* () {
        yield "da";
        yield bytes.subarray(2);
      })(),
    ];
    for (const data of given) {
      await files.write("notes/x", data);
      expect(await files.text("notes/x")).toBe("data");
    }
    await expect(files.write("notes/x", 5 as never)).rejects.toThrow(
      /must be text, bytes, a Blob or a stream of them, not number/,
    );
    expect(await files.text("notes/x")).toBe("data");
  });

  it("lists in the order of bytes, with folders if a delimiter is given", async () => {
    for (const name of ["b", "a/2", "a/1", "a+", "c/d/e"]) await files.write(`notes/${name}`, name);
    expect((await all(files.list("notes"))).map(({ path }) => path)).toEqual([
      "notes/a+",
      "notes/a/1",
      "notes/a/2",
      "notes/b",
      "notes/c/d/e",
    ]);
    expect((await all(files.list("notes/", { delimiter: "/" }))).map(({ type, path }) => `${type} ${path}`)).toEqual([
      "file notes/a+",
      "folder notes/a/",
      "file notes/b",
      "folder notes/c/",
    ]);
  });

  it("continues across pages of a listing, and removes them all", async () => {
    const paged = new Files(new StoredFiles(world.objects, nodeKernels, 2), ports);
    const names = ["a", "b/1", "b/2", "c", "d/1", "e"].map((name) => `notes/${name}`);
    for (const path of names) await paged.write(path, "");
    expect((await all(paged.list("notes"))).map(({ path }) => path)).toEqual(names);
    const shown = (await all(paged.list("notes", { delimiter: "/" }))).map(({ path }) => path);
    expect(shown).toEqual(["notes/a", "notes/b/", "notes/c", "notes/d/", "notes/e"]);
    expect(await paged.remove("notes", { recursive: true })).toBe(6);
    expect(await paged.usage("notes")).toEqual({ bytes: 0, files: 0 });
  });

  it("copies, renames folders in one step, and removes", async () => {
    await files.write("notes/a/1", "one");
    await files.copy("notes/a/1", "notes/a/2");
    await files.rename("notes/a/", "notes/b/");
    expect(await files.text("notes/b/2")).toBe("one");
    expect(await files.exists("notes/a/1")).toBe(false);
    await files.remove("notes/b/1");
    await files.remove("notes/b/1");
    expect(await files.usage("notes/b/")).toEqual({ bytes: 3, files: 1 });
    await expect(files.remove("notes/b", { recursive: true })).rejects.toMatchObject({ code: "REQUEST_INVALID" });
  });

  it("renames onto an existing file only with replace, and never onto a folder with files", async () => {
    for (const name of ["a/1", "b/1"]) await files.write(`notes/${name}`, name);
    const failed = { code: "CHECK_FAILED" };
    await expect(files.rename("notes/a/1", "notes/b/1")).rejects.toMatchObject(failed);
    await expect(files.rename("notes/a/", "notes/b/", { replace: true })).rejects.toMatchObject(failed);
    await files.rename("notes/a/1", "notes/b/1", { replace: true });
    expect(await files.text("notes/b/1")).toBe("a/1");
  });

  it("writes only if the conditions are true", async () => {
    const { etag } = await files.write("notes/a", "1", { createNew: true });
    await expect(files.write("notes/a", "2", { createNew: true })).rejects.toMatchObject({ code: "CHECK_FAILED" });
    await files.write("notes/a", "2", { ifMatch: etag });
    await expect(files.write("notes/a", "3", { ifMatch: etag })).rejects.toMatchObject({ code: "CHECK_FAILED" });
    await expect(files.text("notes/a", { ifMatch: etag })).rejects.toMatchObject({ code: "CHECK_FAILED" });
    expect(await files.text("notes/a")).toBe("2");
  });

  it("appends once for each token, and reports the offset", async () => {
    expect(await files.append("notes/log", "one\n", { token: "t1" })).toEqual({ offset: 0 });
    expect(await files.append("notes/log", "two\n")).toEqual({ offset: 4 });
    expect(await files.append("notes/log", "one\n", { token: "t1" })).toEqual({ offset: 0 });
    expect(await files.text("notes/log")).toBe("one\ntwo\n");
  });

  it("keeps the quota of a bucket", async () => {
    await files.setQuota("notes", { bytes: 5 });
    expect(await files.quota("notes")).toEqual({ bytes: 5, files: null });
    await expect(files.write("notes/a", "123456")).rejects.toMatchObject({
      code: "QUOTA_EXCEEDED",
      details: { reason: "quota-exceeded" },
    });
    await files.setQuota("notes", { bytes: null });
    await files.write("notes/a", "123456");
  });

  it("rejects wrong paths and options, and names them", async () => {
    await expect(files.write("notes", "x")).rejects.toThrow(/a path has a bucket and a name/);
    await expect(files.text("/x")).rejects.toThrow(/it begins with no bucket/);
    await expect(files.write("notes/a", "x", { contenttype: "x" } as never)).rejects.toThrow(
      /did you mean contentType/,
    );
    await expect(files.text("notes/a", { from: -1 })).rejects.toThrow(/non-negative integers/);
    await expect(files.text("notes/none")).rejects.toMatchObject({ code: "NOT_FOUND" });
    await expect(files.text("none/none")).rejects.toMatchObject({ code: "NOT_FOUND" });
  });

  it("says where the bytes are, and cuts a file into ranges near them", async () => {
    await files.write("notes/big", new Uint8Array(1_000));
    expect(await files.blockLocations("notes/big")).toHaveLength(2);
    const splits = await files.splits("notes/big", 4);
    expect(splits.map(({ from, to, nodes }) => [from, to, nodes])).toEqual([
      [0, 250, [1, 2, 3]],
      [250, 500, [1, 2, 3]],
      [500, 750, [2, 3, 4]],
      [750, 1_000, [2, 3, 4]],
    ]);
    await files.write("notes/empty", "");
    expect(await files.splits("notes/empty", 3)).toEqual([]);
  });
});

describe("the signal of a file call", () => {
  const aborted = { code: "ABORTED" };

  it("prevents the call if it is already aborted", async () => {
    await files.write("notes/a", "x");
    const signal = AbortSignal.abort();
    await expect(files.remove("notes/a", { signal })).rejects.toMatchObject(aborted);
    await expect(files.text("notes/a", { signal })).rejects.toMatchObject(aborted);
    await expect(all(files.stream("notes/a", { signal }))).rejects.toMatchObject(aborted);
    expect(await files.exists("notes/a")).toBe(true);
  });

  it("ends a write whose source has stalled", async () => {
    const stop = new AbortController();
    const writing = files.write("notes/a", new ReadableStream<Uint8Array>(), { signal: stop.signal });
    stop.abort();
    await expect(writing).rejects.toMatchObject(aborted);
  });

  it("prevents the later requests of a call", async () => {
    await files.write("notes/a", "x");
    const stop = new AbortController();
    const { signal } = stop;
    const [asked, ended] = [new Deferred<undefined>(), new Deferred<undefined>()];
    const emptySource = async function* (): AsyncGenerator<Uint8Array> {
      asked.resolve(undefined);
      await ended.promise;
      yield* [];
    };
    const writing = files.write("notes/a", emptySource(), { signal });
    await asked.promise;
    const removing = files.remove("notes/", { recursive: true, signal });
    stop.abort();
    for (const call of [writing, removing]) await expect(call).rejects.toMatchObject(aborted);
    ended.resolve(undefined);
    for (let i = 0; i < 20; i++) await files.write("notes/b", "y"); // more round trips than those calls need
    expect(await files.text("notes/a")).toBe("x");
  });

  it("ends a stream that has begun", async () => {
    await files.write("notes/a", "x");
    const stop = new AbortController();
    const reader = files.stream("notes/a", { signal: stop.signal }).getReader();
    await reader.read();
    stop.abort();
    await expect(reader.read()).rejects.toMatchObject(aborted);
  });

  it("must be an AbortSignal", async () => {
    const signal = new AbortController() as unknown as AbortSignal;
    await expect(files.buckets({ signal })).rejects.toMatchObject({ code: "REQUEST_INVALID" });
  });
});
