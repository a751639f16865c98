/** Real reader threads, and what happens when they are lost. */
// @slow
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { Deferred } from "../../base/deferred.ts";
import { ManualClock, settle } from "../../sim/testing/manual-clock.ts";
import { type ReaderJob, ReaderLane, type ReadOutcome } from "../../storage/engine/reader-lane.ts";
import type { ReaderResponse } from "../../storage/engine/reader-thread.ts";
import { LmdbEngine } from "./lmdb-engine.ts";

const directory = mkdtempSync(join(tmpdir(), "althing-reader-"));
/** Stands still, so that a busy machine does not look like a thread that hangs. */
const clock = new ManualClock();
const events: string[] = [];
let engine: LmdbEngine;
let lane: ReaderLane;

const put = (key: string, value: string) => ({ type: "put", key: utf8(key), value: utf8(value) }) as const;

beforeAll(async () => {
  engine = await LmdbEngine.open(directory, {
    readerModule: new URL("./testing/reader-module.ts", import.meta.url),
    readerHeapMbMax: 64,
  });
  lane = new ReaderLane(() => start(engine), {
    clock,
    observer: { observe: ({ type }) => events.push(type) },
  });
  await engine.write([put("a", "1"), put("b", "2")]);
});

afterAll(async () => {
  lane.close();
  await engine.close();
  rmSync(directory, { recursive: true });
});

function start({ startReader }: LmdbEngine): ReturnType<NonNullable<LmdbEngine["startReader"]>> {
  if (startReader === undefined) throw new Error("the engine has no reader threads");
  return startReader();
}

function read(work: string, prepared = (): void => undefined): Promise<ReadOutcome> {
  const prepare = async (): Promise<ReaderJob> => {
    prepared();
    return { work, input: [], opened: () => undefined };
  };
  return lane.read(prepare, () => true);
}

async function values(): Promise<string> {
  const outcome = await read("values");
  return outcome.type === "done" ? Buffer.concat(outcome.response).toString() : outcome.type;
}

test("a reader sees the last completed write, and keeps its view to the end", async () => {
  const reader = start(engine);
  await reader.ready;
  const text = (answer: ReaderResponse): string =>
    answer.type === "slice" ? Buffer.from(answer.output).toString() : answer.code;
  expect(text(await reader.request({ type: "begin", run: 1, work: "values", input: [] }))).toBe("1");
  await engine.write([put("a", "one"), { type: "delete", key: utf8("b") }]);
  expect(text(await reader.request({ type: "next", run: 1 }))).toBe("2");
  expect(text(await reader.request({ type: "begin", run: 2, work: "values", input: [] }))).toBe("one");
  expect(await reader.request({ type: "drop", run: 2 })).toMatchObject({ isDone: true });
  reader.end();
  await reader.exited;
  await expect(reader.request({ type: "next", run: 1 })).rejects.toMatchObject({ code: "CLOSED" });
  await engine.write([put("b", "2")]); // the thread's transactions are gone, and the file is as good as before
  expect(await values()).toBe("one2");
});

test("an idle thread, and one that has ended with an open view, keep no old pages in the file", async () => {
  const reader = start(engine);
  await reader.ready;
  const value = new Uint8Array(1_000_000);
  const growth = async (): Promise<number> => {
    const before = engine.size().fileBytes;
    for (let i = 0; i < 20; i++) await engine.write([{ type: "put", key: utf8("z"), value }]);
    return engine.size().fileBytes - before;
  };
  await growth(); // the pages that are needed anyway
  await reader.request({ type: "begin", run: 1, work: "values", input: [] });
  expect(await growth()).toBeGreaterThan(15_000_000); // old pages stay while the view is open
  await reader.request({ type: "drop", run: 1 });
  expect(await growth()).toBeLessThan(5_000_000);
  await reader.request({ type: "begin", run: 2, work: "values", input: [] });
  reader.end();
  await reader.exited;
  for (let i = 0; i < 3; i++) expect(await growth()).toBeLessThan(5_000_000);
  await engine.write([{ type: "delete", key: utf8("z") }]);
});

test.each(["fail", "fill the heap", "hang"])(
  "a work that makes the thread %s fails alone, and those behind it are answered",
  async (work) => {
    events.length = 0;
    const prepared = new Deferred<void>();
    const lost = read(work, () => prepared.resolve());
    const others = [read("values"), read("values")];
    await prepared.promise;
    await settle();
    if (work === "hang") await clock.advance(11_000);
    expect((await lost).type).toBe("lost");
    // While a thread hangs, the caller reads in slices of its own.
    for (const other of await Promise.all(others)) expect(other.type).toBe(work === "hang" ? "fallback" : "done");
    expect(events[0]).toBe("reader-thread-lost");
    expect(await values()).toBe("one2");
  },
);
