/**
 * How fast one tablet reads and writes versions on one core: `node bench/tablet-store.ts [keys] [folder]`. Keys have 26
 * bytes, values 100. It reads from the memtable, from segments, and from both. Rates are per second of this
 * thread's CPU time.
 */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { groupId } from "../src/base/ids.ts";
import { SLICE_UNITS } from "../src/base/slices.ts";
import { TIMESTAMP_MAX, timestamp } from "../src/base/timestamp.ts";
import { LmdbEngine } from "../src/host/lmdb/lmdb-engine.ts";
import { memoryBudget } from "../src/host/memory-budget.ts";
import { nodeKernels } from "../src/host/node-kernels.ts";
import { EVERY_KEY } from "../src/keyspace/key-range.ts";
import { SharedEngine } from "../src/keyspace/shared-engine.ts";
import { TabletStore } from "../src/keyspace/tablet-store.ts";

const KEYS = Number(process.argv[2] ?? 100_000);
const MEMTABLE_KEYS = 30_000;
const SCANNED = 100;
const ROUNDS = 3;

const clock = {
  monotonicMs: () => performance.now(),
  wallMs: () => Date.now(),
  timer: (ms: number, callback: () => void) => {
    const handle = setTimeout(callback, ms);
    return { cancel: () => clearTimeout(handle) };
  },
  afterIteration: (callback: () => void) => void setImmediate(callback),
  laterIteration: (callback: () => void) => void setImmediate(callback),
  sliceUnits: SLICE_UNITS,
};

const encoder = new TextEncoder();
const keyOf = (i: number): Uint8Array =>
  encoder.encode(`bench/table/row/${String((i * 7_919) % KEYS).padStart(10, "0")}`);
const keys = Array.from({ length: KEYS }, (_, i) => keyOf(i));
const sorted = Array.from({ length: KEYS }, (_, i) => encoder.encode(`bench/table/row/${String(i).padStart(10, "0")}`));
const absent = keys.slice(0, 100_000).map((key) => Uint8Array.of(...key, 0));
const value = new Uint8Array(100).fill(0x61);

/** The CPU time of this thread in milliseconds, so that other work on the machine does not count. */
function cpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1_000;
}

function report(what: string, count: number, startMs: number): void {
  const rate = Math.round(count / ((cpuMs() - startMs) / 1_000));
  process.stdout.write(`${what.padEnd(44)} ${rate.toLocaleString("en")}/s\n`);
}

const folder = process.argv[3] ?? mkdtempSync(join(tmpdir(), "althing-bench-"));
const engine = await LmdbEngine.open(folder, { cacheBytes: memoryBudget(0).totalBytes / 16 });
try {
  const share = new SharedEngine(engine);
  const store = new TabletStore({
    tablet: groupId(1),
    range: EVERY_KEY,
    sharedEngine: share,
    kernels: nodeKernels,
    clock,
  });
  let now = 0;
  const put = (list: readonly Uint8Array[], what: string): void => {
    const start = cpuMs();
    for (const key of list) store.putVersion(key, { timestamp: timestamp(++now), value });
    report(what, list.length, start);
  };
  const checkpoint = async (what: string): Promise<void> => {
    const start = cpuMs();
    const startMs = performance.now();
    await store.durable.checkpoint(new Uint8Array(8));
    process.stdout.write(
      `${what.padEnd(44)} ${(cpuMs() - start).toFixed(0)} ms of this thread, ${(performance.now() - startMs).toFixed(0)} ms in all\n`,
    );
  };
  const get = (list: readonly Uint8Array[], what: string): void => {
    const start = cpuMs();
    for (const key of list) store.get(key, TIMESTAMP_MAX);
    report(what, list.length, start);
  };
  const scan = (reverse: boolean, what: string): void => {
    const start = cpuMs();
    let rows = 0;
    for (let i = 0; i + SCANNED < KEYS; i += 311) {
      const range = reverse
        ? { from: new Uint8Array(0), to: sorted[i + SCANNED] }
        : { from: sorted[i] as Uint8Array, to: undefined };
      for (const [key] of store.scan(range, { at: TIMESTAMP_MAX, reverse, limit: SCANNED }))
        rows += key.length > 0 ? 1 : 0;
    }
    report(what, rows, start);
  };

  const part = keys.slice(0, MEMTABLE_KEYS);
  for (let round = 1; round <= ROUNDS; round++) {
    process.stdout.write(`round ${round}\n`);
    put(part, "  put, random keys");
    put(part, "  put, the same keys again");
    get(part, "  get from memory");
    scan(false, `  rows of scans of ${SCANNED}, memory over disk`);
    await checkpoint(`  checkpoint of ${2 * MEMTABLE_KEYS} versions`);
    put(sorted.slice(0, MEMTABLE_KEYS), "  put, keys in order");
    await checkpoint(`  checkpoint of ${MEMTABLE_KEYS} versions`);
    if (round === 1) {
      put(keys, "  put, all keys");
      await checkpoint(`  checkpoint of ${KEYS} versions`);
    }
    while (await store.gcStep());
    get(keys, "  get from disk");
    get(absent, "  get of absent keys");
    scan(false, `  rows of scans of ${SCANNED}, disk`);
    scan(true, `  rows of scans of ${SCANNED} backwards, disk`);
    const start = cpuMs();
    for (const key of keys) store.changed({ from: key, to: undefined }, timestamp(now), TIMESTAMP_MAX);
    report("  changed() where nothing did", KEYS, start);
  }
  store.raiseHorizon(timestamp(now));
  await store.durable.checkpoint(new Uint8Array(8));
  let start = cpuMs();
  let steps = 0;
  while (await store.gcStep()) steps++;
  process.stdout.write(`collected in ${steps} steps, ${(cpuMs() - start).toFixed(0)} ms\n`);
  start = cpuMs();
  const { bytes } = await store.measure();
  process.stdout.write(`measured ${bytes} bytes in ${(cpuMs() - start).toFixed(0)} ms\n`);
  start = cpuMs();
  await store.digest();
  process.stdout.write(`digest in ${(cpuMs() - start).toFixed(0)} ms\n`);
} finally {
  await engine.close();
  if (process.argv[3] === undefined) rmSync(folder, { recursive: true, force: true });
}
