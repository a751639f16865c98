/** The life of a streaming program. `run-job.test.ts` runs whole jobs. */
import type { ChildProcess } from "node:child_process";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { expect, test, vi } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { defaultEngineOptions } from "../mapreduce/engine/map-output.ts";
import { type StreamingMap, streamMap } from "./streaming.ts";

function mapWith(mapper: string, more: Pick<StreamingMap, "pages"> & Partial<StreamingMap>): Promise<unknown> {
  const file = { path: "input", size: 4, version: "" };
  return streamMap({
    commands: { mapper, reducer: undefined, directory: "/" },
    taskCommand: { type: "align", stage: 0, taskKey: "0", attempt: "0", params: {}, sideFiles: {}, splits: [] },
    host: {} as StreamingMap["host"], // only a shuffle uses it
    options: defaultEngineOptions,
    splits: [{ input: 0, type: "local", file, start: 0, end: undefined }],
    partitionCount: undefined,
    target: () => ({ append: () => undefined }),
    ...more,
  });
}

test("streaming/ends-with-attempt a mapper whose input fails is ended, and prints nothing afterwards", async () => {
  const append = vi.fn();
  async function* pages(): AsyncGenerator<Uint8Array> {
    yield utf8("a\n");
    await Promise.reject(new Error("the node is gone"));
  }
  const started = Promise.withResolvers<ChildProcess>();
  const onStart = (message: unknown): void => started.resolve((message as { readonly process: ChildProcess }).process);
  subscribe("child_process", onStart);
  await expect(mapWith("cat", { pages, target: () => ({ append }) })).rejects.toThrow("the node is gone");
  unsubscribe("child_process", onStart);
  const child = await started.promise;
  child.stdin?.end();
  await once(child, "close");
  expect([child.killed, append.mock.calls]).toEqual([true, []]);
});

test("a mapper that reads its input shows progress, although it prints nothing", async () => {
  const heartbeat = vi.fn();
  let beatsWhileReading = 0;
  async function* pages(): AsyncGenerator<Uint8Array> {
    yield await Promise.resolve(utf8("a\n"));
    beatsWhileReading = heartbeat.mock.calls.length;
  }
  await mapWith("sed d", { pages, options: { ...defaultEngineOptions, heartbeat } });
  expect(beatsWhileReading).toBeGreaterThan(0);
});

test("waiting for a program to read its input leaves no listeners, of which Node.js would warn", async () => {
  async function* pages(): AsyncGenerator<Uint8Array> {
    for (let page = 0; page < 20; page++) yield await Promise.resolve(utf8(`${"a".repeat(999)}\n`.repeat(1_000)));
  }
  const onWarning = vi.fn();
  process.on("warning", onWarning);
  await mapWith("wc -l", { pages });
  process.off("warning", onWarning);
  expect(onWarning.mock.calls).toEqual([]);
});

test("streaming/fails-at-exit a mapper fails although its background process keeps the pipes open", async () => {
  async function* pages(): AsyncGenerator<Uint8Array> {
    yield await Promise.resolve(utf8("a\n"));
  }
  const mapper = "sh -c 'while echo a; do sleep 1; done & echo broken >&2; exit 3'";
  await expect(mapWith(mapper, { pages })).rejects.toThrow("it has ended with exit code 3: broken");
});
