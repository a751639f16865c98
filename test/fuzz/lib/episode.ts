/** The worker thread of `engine.ts`: runs one episode for each job. An uncaught exception ends it, as it ends a node. */
import { enableCompileCache, flushCompileCache, registerHooks } from "node:module";
import { parentPort, workerData } from "node:worker_threads";
import { Prng } from "../../../src/base/prng.ts";
import type { Job, Report } from "./engine.ts";
import { refuseOtherHosts } from "./loopback-only.ts";
import { Progress } from "./progress.ts";
import type { Episode, Target } from "./target.ts";

refuseOtherHosts();

const CHECK_EVERY = 250;
const progress = new Progress(workerData as SharedArrayBuffer); // from `Engine`
const report = (message: Report): void => parentPort?.postMessage(message);

function fault(error: unknown): void {
  const message = error instanceof Error ? (error.stack ?? error.message) : String(error);
  report({ type: "failure", inputs: progress.inputs, input: progress.input, message });
}

let usage = process.resourceUsage();

async function runInput(episode: Episode, random: Prng, job: Job): Promise<string> {
  progress.count("input");
  const { isAccepted, name } = await episode.run(random).catch((error: unknown) => {
    fault(error);
    return { isAccepted: false, name: "failure" };
  });
  const [before, after] = [usage, process.resourceUsage()];
  usage = after;
  const cpuMs = (after.userCPUTime + after.systemCPUTime - before.userCPUTime - before.systemCPUTime) / 1_000;
  const bytes = (after.maxRSS - before.maxRSS) * 1024;
  if (cpuMs > job.cpuMsMax) fault(`the input took ${Math.round(cpuMs)} ms of CPU time`);
  if (bytes > job.memoryBytesMax) fault(`the input took ${bytes} bytes of memory`);
  if (isAccepted) progress.count("accepted");
  return name;
}

async function runEpisode(job: Job): Promise<void> {
  const target = ((await import(job.module)) as Readonly<Record<string, Target>>)[job.name]; // see `TargetSource`
  if (target === undefined) throw new Error(`Cannot fuzz ${job.name}: ${job.module} does not export it`);
  const episode = await target({ sending: (input) => progress.record(input), fault });
  const random = new Prng(job.seed);
  const outcomes = new Map<string, number>();
  await episode.check();
  flushCompileCache(); // for the next thread, if this one does not survive
  usage = process.resourceUsage();
  try {
    for (let count = 1; count <= job.inputs; count++) {
      const name = await runInput(episode, random.fork(), job);
      outcomes.set(name, (outcomes.get(name) ?? 0) + 1);
      if (count % CHECK_EVERY === 0 || count === job.inputs) await episode.check();
    }
  } catch (error) {
    fault(`a valid request fails after this input or an earlier one: ${String(error)}`);
  }
  await episode.close();
  report({ type: "done", outcomes });
}

enableCompileCache();
registerHooks({
  resolve: (specifier, context, next) =>
    specifier === "valibot" && context.parentURL?.includes("/test/fuzz/") !== true
      ? { url: new URL("./schemas.ts", import.meta.url).href, shortCircuit: true }
      : next(specifier, context),
});
parentPort?.on("message", (job: Job) => void runEpisode(job));
