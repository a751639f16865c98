/**
 * An application with a node inside, for `bench/embedded.ts`. It runs the jobs of its parent and checks the responses.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { start } from "../../src/althing.ts";
import type { EmbeddedJob, EmbeddedMeasure } from "./embedded-jobs.ts";
import { median } from "./stats.ts";

const KEYS = 1_000;
const PADDING = "v".repeat(100);

const folder = mkdtempSync(join(process.argv[3] ?? tmpdir(), "althing-bench-"));
const node = await start({ dir: join(folder, "data"), thread: process.argv[2] === "thread" });
const written = new Map<string, string>();

const keyOf = (caller: number, i: number): string => `bench/${caller}/${i % KEYS}`;

function callOf(type: EmbeddedJob["type"]): (caller: number, i: number) => Promise<void> {
  const { kv, db } = node;
  const store = type.startsWith("db") ? { put: db.put.bind(db), get: (key: string) => db.get<string>(key) } : kv;
  if (type.endsWith("put")) {
    return async (caller, i) => {
      const value = `${i} ${PADDING}`;
      await store.put(keyOf(caller, i), value);
      written.set(`${type} ${keyOf(caller, i)}`, value);
    };
  }
  return async (caller, i) => {
    const value = await store.get(keyOf(caller, i));
    const expected = written.get(`${type.replace("get", "put")} ${keyOf(caller, i)}`);
    if (value !== expected) throw new Error(`Cannot use the measurement: ${keyOf(caller, i)} has another value`);
  };
}

async function measure({ type, callers, seconds }: EmbeddedJob): Promise<EmbeddedMeasure> {
  const call = callOf(type);
  const tookMs: number[] = [];
  const beganCpu = process.threadCpuUsage();
  const beganMs = performance.now();
  const endMs = beganMs + seconds * 1_000;
  const work = async (caller: number): Promise<void> => {
    for (let i = 0, nowMs = performance.now(); nowMs < endMs; i++) {
      await call(caller, i);
      const doneMs = performance.now();
      tookMs.push(doneMs - nowMs);
      nowMs = doneMs;
    }
  };
  await Promise.all(Array.from({ length: callers }, (_, caller) => work(caller)));
  const cpu = process.threadCpuUsage(beganCpu);
  return {
    perSecond: (tookMs.length * 1_000) / (performance.now() - beganMs),
    medianUs: median(tookMs) * 1_000,
    callerUs: (cpu.user + cpu.system) / tookMs.length,
  };
}

process.on("message", (job: EmbeddedJob) => {
  void measure(job).then((result) => process.send?.(result));
});
process.on("disconnect", () => {
  void node.close().finally(() => rmSync(folder, { recursive: true, force: true }));
});
process.send?.("ready");
