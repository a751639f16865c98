/**
 * One engine in a process of its own, with the programs that it runs. Its first argument is the engine, the second its
 * options.
 */
import { type PeerName, type PeerOptions, type SagaJob, type SagaMeasure, type SagaPeer } from "./saga-peer.ts";

/** So many starts are under way at the same time, when a thousand runs are begun. */
const STARTS = 64;
const UNDONE = 5;

const lateMs: number[] = [];
const steppedMs: number[] = [];
const steppedCpuMs: number[] = [];
let hanging = 0;
let runs = 0;
let changed = (): void => undefined;

const [name, options = "{}"] = process.argv.slice(2);
const peer = await open(name as PeerName, {
  ...(JSON.parse(options) as Omit<PeerOptions, "stepped" | "woken" | "hanging">), // by `saga-systems.ts`
  stepped: () => {
    steppedMs.push(performance.now());
    steppedCpuMs.push(cpuMsSince());
  },
  woken: (ms) => {
    lateMs.push(ms);
    changed();
  },
  hanging: () => {
    hanging++;
    changed();
  },
});
process.on("message", (job: SagaJob) => void answer(job));
process.on("disconnect", () => process.exit());
process.send?.({ type: "ready" });

async function open(engine: PeerName, given: PeerOptions): Promise<SagaPeer> {
  switch (engine) {
    case "althing":
      return await (await import("./saga-althing.ts")).openAlthing(given);
    case "dbos":
      return await (await import("./saga-dbos.ts")).openDbos(given);
    case "restate":
      return await (await import("./saga-restate.ts")).openRestate(given);
  }
}

function cpuMsSince(before?: NodeJS.CpuUsage): number {
  const { user, system } = process.cpuUsage(before);
  return (user + system) / 1_000;
}

async function answer(job: SagaJob): Promise<void> {
  try {
    const beganMs = performance.now();
    const before = process.cpuUsage();
    await work(job);
    const cpuMs = cpuMsSince(before);
    const measure: SagaMeasure = { ms: performance.now() - beganMs, runs, cpuMs, lateMs, steppedMs, steppedCpuMs };
    process.send?.({ type: "done", measure });
  } catch (error) {
    process.send?.({ type: "failed", why: error instanceof Error ? (error.stack ?? error.message) : String(error) });
  }
}

async function work(job: SagaJob): Promise<void> {
  switch (job.type) {
    case "steps":
    case "fan":
      return await repeat(job.forMs, job.atOnce, async () => {
        expect(job.size, await (job.type === "fan" ? peer.fan(job.size) : peer.steps(job.size)));
      });
    case "commits":
      return await repeat(job.forMs, job.atOnce, async () => await peer.commits?.(job.size));
    case "undo":
      return await repeat(job.forMs, job.atOnce, async () => expect(UNDONE, await peer.undo()));
    case "long":
      steppedMs.length = 0;
      steppedCpuMs.length = 0;
      return expect(2 * job.alone + job.together, await peer.long(job.alone, job.together));
    case "rest":
      return await new Promise((resolve) => setTimeout(resolve, job.forMs));
    case "sleep":
      return await sleepAll(job.runs, job.withinMs, job.inMs);
    case "hang":
      await spread(job.runs, STARTS, (i) => peer.half(`half-${i}`));
      return await until(() => hanging >= job.runs);
    case "end":
      return await spread(job.runs, job.runs, async (i) => expect(2, await peer.end(`half-${i}`)));
  }
}

/** If the machine was busy and the first runs were due before the last ones had begun, it restarts with more time. */
async function sleepAll(count: number, withinMs: number, inMs: number): Promise<void> {
  lateMs.length = 0;
  const firstMs = Date.now() + inMs;
  const id = `sleep-${process.pid}-${inMs}`;
  await spread(count, STARTS, (i) => peer.sleep(`${id}-${i}`, firstMs + (i / count) * withinMs));
  const overMs = Date.now() - firstMs;
  await until(() => lateMs.length >= count); // an engine may repeat what comes after the sleep
  if (overMs > 0) await sleepAll(count, withinMs, 1.5 * (inMs + overMs));
}

async function repeat(forMs: number, atOnce: number, run: () => Promise<void>): Promise<void> {
  runs = 0;
  const endMs = performance.now() + forMs;
  await spread(atOnce, atOnce, async () => {
    do {
      await run();
      runs++;
    } while (performance.now() < endMs);
  });
}

async function until(isTrue: () => boolean): Promise<void> {
  await new Promise<void>((resolve) => {
    changed = () => {
      if (isTrue()) resolve();
    };
    changed();
  });
}

async function spread(count: number, atOnce: number, run: (index: number) => Promise<void>): Promise<void> {
  let next = 0;
  const one = async (): Promise<void> => {
    while (next < count) await run(next++);
  };
  await Promise.all(Array.from({ length: Math.min(atOnce, count) }, one));
}

function expect(wanted: number, got: number): void {
  if (wanted !== got) throw new Error(`Cannot use the run: the result is ${got}, and ${wanted} is right`);
}
