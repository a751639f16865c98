/** Runs on the disk of a node, from a map to a reduce with it. Other nodes: `test/e2e/jobs/jobs-cluster.test.ts`. */
import { once } from "node:events";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { crc32 } from "node:zlib";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { type Run, RunCursor, RunWriter } from "../mapreduce/engine/run-file.ts";
import { DiskRunStore, OutputFile } from "./disk-run-store.ts";
import { ShuffleFetcher } from "./shuffle-fetcher.ts";
import { ADOPTED_RUNS_MAX, adoptRuns, gatherRuns, storeRuns } from "./stored-runs.ts";
import { TaskDisk } from "./task-disk.ts";

const directory = mkdtempSync(join(tmpdir(), "althing-runs-"));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

const attempt = "map-00000.0.1.0";
const runStorage = {
  job: "a",
  node: "1",
  directory: join(directory, "runs"),
  url: "http://127.0.0.1:1",
  reserveBytes: 0,
};
const fetcher = new ShuffleFetcher(runStorage.url, "a", () => undefined);

test("stored-runs/index-last a reduce finds its part of what a map has left, or says whose run is gone", async () => {
  const disk = new TaskDisk(directory, 0);
  const host = { runs: new DiskRunStore(join(directory, "map"), disk), crc32 };
  const written = [0, 1].map((run) => {
    const writer = new RunWriter(host, `${attempt}/run-${run}`);
    for (const partition of [0, 1]) writer.add(partition, utf8(`k${run}${partition}`), 0, 3, 3);
    return writer.finish();
  });
  const stored = { attempt, node: "1", runs: storeRuns(runStorage, attempt, written, 3) };
  expect(stored.runs).toEqual(["run-0", "run-1"]);
  const keysOf = async (partition: number): Promise<readonly string[]> => {
    const runs = await gatherRuns(runStorage, { fetcher, disk, directory }, [stored], partition);
    return runs.map((run) => {
      const cursor = new RunCursor({ runs: new DiskRunStore(join(directory, "reduce"), disk), crc32 }, run, partition);
      cursor.next();
      return String.fromCharCode(...cursor.bytes.subarray(cursor.keyAt, cursor.keyEnd));
    });
  };
  expect(await keysOf(1)).toEqual(["k01", "k11"]);
  expect(await keysOf(2)).toEqual([]);

  const index = join(runStorage.directory, attempt, "index");
  const bytes = readFileSync(index);
  bytes[0] = (bytes[0] ?? 0) ^ 1;
  writeFileSync(index, bytes);
  await expect(keysOf(0)).rejects.toMatchObject({ code: "DATA_CORRUPT", details: { name: attempt } });
  expect(await keysOf(1)).toEqual(["k01", "k11"]);
  rmSync(index);
  await expect(keysOf(1)).rejects.toMatchObject({ code: "DATA_CORRUPT", details: { name: attempt } });
});

test("a reduce fetches the parts of many maps in few requests, which may break off, and says whose run is gone", async () => {
  const there = { ...runStorage, node: "2", directory: join(directory, "there") };
  const disk = new TaskDisk(directory, 0);
  const host = { runs: new DiskRunStore(join(directory, "maps"), disk), crc32 };
  const stored = Array.from({ length: 70 }, (_, i) => {
    const written = [0, 1].map((run) => {
      const writer = new RunWriter(host, `map-${i}/run-${run}`);
      for (const partition of [0, 1]) writer.add(partition, Uint8Array.of(i, run, partition), 0, 3, 3);
      return writer.finish();
    });
    const place = i === 5 ? runStorage : there;
    return { attempt: `map-${i}`, node: place.node, runs: storeRuns(place, `map-${i}`, written, 2) };
  });
  let requests = 0;
  const node = createServer(({ url = "" }, response) => {
    const ranges = url
      .replace(/.*=/, "")
      .split(",")
      .map((range) => range.split("/"));
    try {
      const bytes = Buffer.concat(
        ranges.map(([map = "", file = "", from, to]) =>
          readFileSync(join(there.directory, map, file)).subarray(Number(from), Number(to)),
        ),
      );
      response.end(++requests === 3 ? bytes.subarray(0, 33) : bytes);
    } catch {
      response.writeHead(404).end(JSON.stringify({ error: { code: "NOT_FOUND", message: "It is gone" } }));
    }
  }).listen(0, "127.0.0.1");
  await once(node, "listening");
  const remote = new ShuffleFetcher(`http://127.0.0.1:${(node.address() as AddressInfo).port}`, "a", () => undefined);
  onTestFinished(() => {
    remote.close();
    node.close();
    host.runs.close();
  });
  const gather = (): Promise<readonly Run[]> => gatherRuns(runStorage, { fetcher: remote, disk, directory }, stored, 1);
  const keys = (await gather()).map((run) => {
    const cursor = new RunCursor(host, run, 1);
    cursor.next();
    return [...cursor.bytes.subarray(cursor.keyAt, cursor.keyEnd)];
  });
  expect(keys).toEqual(stored.flatMap((_, i) => [0, 1].map((run) => [i, run, 1])));
  expect(requests).toBeLessThan(8);
  rmSync(join(there.directory, "map-3/run-1"));
  await expect(gather()).rejects.toMatchObject({ code: "DATA_CORRUPT", details: { name: "map-3" } });
});

test("a store reads more runs than it has open", () => {
  const store = new DiskRunStore(join(directory, "many"), new TaskDisk(directory, 0));
  const files = Array.from({ length: 600 }, (_, i) => {
    const sink = store.create();
    sink.append(Uint8Array.of(i % 251));
    sink.close();
    return sink.file;
  });
  const one = new Uint8Array(1);
  for (let round = 0; round < 2; round++) {
    for (const [i, file] of files.entries()) expect([store.read(file, 0, one), one[0]]).toEqual([1, i % 251]);
  }
  const before = existsSync("/proc/self/fd") ? readdirSync("/proc/self/fd").length : 0;
  store.close();
  if (before > 0) expect(before - readdirSync("/proc/self/fd").length).toBeLessThanOrEqual(256);
});

test("each block that is read shows that a task continues", () => {
  let reads = 0;
  const store = new DiskRunStore(join(directory, "read"), new TaskDisk(directory, 0), () => reads++);
  const sink = store.create();
  sink.append(Uint8Array.of(1));
  store.read(sink.file, 0, new Uint8Array(1));
  expect(reads).toBe(1);
  store.close();
  sink.close(); // what a failed task was writing is closed already
});

test("task-disk/reserve task-disk/write-errors a task leaves its reserve on the disk, and has failed from then on", () => {
  const disk = new TaskDisk(directory, Number.MAX_SAFE_INTEGER);
  const file = new OutputFile(join(directory, "part"), disk);
  expect(() => file.append(utf8("a"))).toThrow(expect.objectContaining({ code: "DISK_FULL" }));
  expect(disk.failure?.message).toMatch(/^Cannot store the output of a task: .* has \d+ MiB left, and tasks leave \d+/);
  const free = new TaskDisk(directory, 1);
  new OutputFile(join(directory, "part"), free).append(utf8("a"));
  expect(free.failure).toBeUndefined();
  expect(readFileSync(join(directory, "part"), "utf8")).toBe("a");
});

test("stored-runs/regular-files only regular files with plain names reach the node's directory", () => {
  const root = mkdtempSync(join(directory, "adopt-"));
  const places = { from: join(root, "executor"), via: root, to: join(root, "runs") };
  mkdirSync(places.from);
  for (const name of ["a+run-0", "a+index", "b+index"]) writeFileSync(join(places.from, name), name);
  symlinkSync(join(places.from, "b+index"), join(places.from, "b+run-0"));
  adoptRuns(places, "a", ["run-0"]);
  expect(() => adoptRuns(places, "b", ["run-0"])).toThrow("run-0 is not a regular file");
  expect(() => adoptRuns(places, "..", ["run-0"])).toThrow("invalid name");
  expect(() => adoptRuns(places, "a", ["x/../../identity"])).toThrow("invalid name");
  const many = Array.from({ length: ADOPTED_RUNS_MAX + 1 }, (_, i) => `run-${i}`);
  expect(() => adoptRuns(places, "c", many)).toThrow("more than 4096 runs");
  expect(readdirSync(places.to, { recursive: true, encoding: "utf8" }).sort()).toEqual([
    "a",
    "a/index",
    "a/run-0",
    "b",
  ]);
});
