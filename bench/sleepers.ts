/**
 * `npm run bench sleepers`: the memory of a worker, and the speed of new runs, before and after many runs have begun to
 * sleep. This process is the worker. See `README.md`.
 */
import { chmodSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { connect } from "../src/client.ts";
import { openEngine, type SagaEngine, type SagaEvent, saga } from "../src/saga.ts";
import { hardware } from "./lib/hardware.ts";
import { althingOnNodes, onPostgres } from "./lib/saga-systems.ts";
import { median } from "./lib/stats.ts";

const MONTH_MS = 30 * 86_400_000;
const FILL_CONCURRENCY = 1_000;
const LOAD_MS = 1_500;
const ROUNDS = 3;
const WOKEN = 20;

const trial = saga("trial", async (ctx) => await ctx.signal<string>("upgrade", { timeoutMs: MONTH_MS }));
const short = saga("short", (ctx) => ctx.step("work", () => 1));
const progress = (text: string): void => void process.stderr.write(`${text}\n`);
const onEvent = (event: SagaEvent): void => {
  if (event.type !== "run-ended") progress("error" in event ? `${event.type}: ${String(event.error)}` : event.type);
};
const idOf = (index: number): string => `trial-${String(index).padStart(8, "0")}`;

export async function benchSleepers(args: readonly string[]): Promise<void> {
  const options = { runs: { type: "string", default: "100000" }, postgres: { type: "boolean" } } as const;
  const { values } = parseArgs({ args: [...args], options });
  const count = Number(values.runs);
  if (!Number.isInteger(count) || count < WOKEN) throw new Error(`--runs must be an integer of at least ${WOKEN}`);
  const folder = mkdtempSync(join(tmpdir(), "althing-sleepers-"));
  chmodSync(folder, 0o755); // PostgreSQL runs as another user
  const system = values.postgres === true ? await onPostgres(folder, "althing") : await althingOnNodes(folder);
  const client = values.postgres === true ? undefined : await connect(system.url);
  try {
    await using engine = await openEngine(client ?? system.url, { sagas: [trial, short], onEvent });
    await measure(engine); // warms up
    const before = await measure(engine);
    progress(`before: ${before}`);
    const filled = await fill(engine, count);
    const after = await measure(engine);
    progress(`after: ${after}`);
    const wokenMs = await wake(engine, count);
    const peakMb = Math.round(process.resourceUsage().maxRSS / 1_024);
    const { cores, cpu } = hardware(folder);
    const lines = [
      `${system.name}. ${cores} cores of ${cpu}.`,
      "",
      "| Sleeping runs | New runs/s, 64 concurrent | Latency of one run, p50 | Worker's memory (RSS) |",
      "|---|---|---|---|",
      `| 0 | ${before} |`,
      `| ${count.toLocaleString("en")} | ${after} |`,
      "",
      `Peak memory of the worker: ${peakMb} MB. Runs put to sleep: ${Math.round(count / filled)}/s.`,
      `From a signal to the result of a sleeping run, p50: ${wokenMs.toFixed(1)} ms.`,
    ];
    process.stdout.write(`${lines.join("\n")}\n`);
  } finally {
    await client?.close();
    await system.close();
    rmSync(folder, { recursive: true, force: true });
  }
}

/** Resolves with the seconds until all runs were started. Then waits until they have left memory. */
async function fill(engine: SagaEngine, count: number): Promise<number> {
  const beganMs = performance.now();
  let next = 0;
  const starter = async (): Promise<void> => {
    while (next < count) {
      if (++next % 50_000 === 0) progress(`${next} runs`);
      await engine.start(trial, undefined, { id: idOf(next) });
    }
  };
  await Promise.all(Array.from({ length: FILL_CONCURRENCY }, starter));
  const seconds = (performance.now() - beganMs) / 1_000;
  progress(`started in ${seconds.toFixed(1)} s`);
  // Runs that found the worker full are claimed in id order, so the last ones are evicted last.
  const from = idOf(Math.max(0, count - 20_000));
  const isAsleep = async (): Promise<boolean> => {
    for (let page = await engine.list({ from }); page.length > 0;) {
      if (page.some(({ wakeMs }) => wakeMs === undefined)) return false;
      page = await engine.list({ from: page.at(-1)?.id ?? from });
    }
    return true;
  };
  while (!(await isAsleep())) await sleep(1_000);
  return seconds;
}

/** Returns the cells of a row of the table. */
async function measure(engine: SagaEngine): Promise<string> {
  const load = async (concurrency: number): Promise<readonly number[]> => {
    const endMs = performance.now() + LOAD_MS;
    const latencies: number[] = [];
    const loop = async (): Promise<void> => {
      for (let beganMs = performance.now(); beganMs < endMs; beganMs = performance.now()) {
        await (await engine.start(short, undefined)).result();
        latencies.push(performance.now() - beganMs);
      }
    };
    await Promise.all(Array.from({ length: concurrency }, loop));
    return latencies;
  };
  const rates: number[] = [];
  for (let round = 0; round < ROUNDS; round++) rates.push((await load(64)).length / (LOAD_MS / 1_000));
  const latencyMs = median(await load(1));
  return `${Math.round(median(rates))} | ${latencyMs.toFixed(1)} ms | ${Math.round(process.memoryUsage.rss() / 2 ** 20)} MB`;
}

async function wake(engine: SagaEngine, count: number): Promise<number> {
  const latencies: number[] = [];
  for (let index = 1; index <= WOKEN; index++) {
    const run = engine.run(idOf(Math.floor((index * count) / WOKEN)));
    const beganMs = performance.now();
    await run.signal("upgrade", "paid");
    if ((await run.result()) !== "paid") throw new Error(`The run ${run.id} has not received its signal`);
    latencies.push(performance.now() - beganMs);
  }
  return median(latencies);
}
