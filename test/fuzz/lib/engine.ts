/**
 * Runs fuzz targets in a worker thread, and survives whatever an input does to that thread.
 *
 * A run is a sequence of episodes with consecutive seeds. Each has fresh state, so a failure is repeated by the seed of
 * its episode and the number of inputs up to it. The inputs depend only on the seed and on earlier responses; the node
 * runs on the real clock.
 */
import { Worker } from "node:worker_threads";
import { Progress } from "./progress.ts";
import { kindOf } from "./target.ts";

/** A `Target`, as the export `name` of a module. */
export interface TargetSource {
  readonly module: string;
  readonly name: string;
  /** An input that matches `input` may rightly stop the node with an uncaught error that matches `error`. */
  readonly mayStop?: { readonly input: RegExp; readonly error: RegExp };
}

export interface Limits {
  /** CPU time of one input. At five times as much, the thread is terminated. */
  readonly cpuMsMax: number;
  /** How much one input may raise the peak memory of the process. */
  readonly memoryBytesMax: number;
  /** The time after which an input has no response. */
  readonly hangMs: number;
}

export const defaultLimits: Limits = { cpuMsMax: 3_000, memoryBytesMax: 512 * 1024 * 1024, hangMs: 45_000 };

export interface Job extends TargetSource, Limits {
  readonly seed: number;
  readonly inputs: number;
}

export interface Failure {
  readonly seed: number;
  /** The failing input is the last of so many. 0: the target failed before its first input. */
  readonly inputs: number;
  readonly input: string;
  readonly message: string;
}

export type Report =
  | ({ readonly type: "failure" } & Omit<Failure, "seed">)
  | { readonly type: "done"; readonly outcomes: ReadonlyMap<string, number> };

export interface Result {
  inputs: number;
  accepted: number;
  failures: number;
  cpuSeconds: number;
  readonly outcomes: Map<string, number>;
}

export interface RunOptions {
  readonly seed: number;
  readonly inputs: number;
  /** Called for the first failure of each kind. */
  readonly onFailure: (failure: Failure) => void;
}

const EPISODE_INPUTS = 2_000;
const HEAP_MB = 1_536;
const POLL_MS = 500;

export function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

export class Engine {
  readonly #limits: Limits;
  readonly #progress = new Progress();
  #worker: Worker | undefined;

  constructor(limits: Limits = defaultLimits) {
    this.#limits = limits;
  }

  async run(source: TargetSource, { seed: first, inputs, onFailure }: RunOptions): Promise<Result> {
    const result: Result = { inputs: 0, accepted: 0, failures: 0, cpuSeconds: 0, outcomes: new Map() };
    const kinds = new Set<string>();
    const fromMs = cpuMs();
    for (let seed = first; result.inputs < inputs; seed++) {
      const job = { ...source, ...this.#limits, seed, inputs: Math.min(EPISODE_INPUTS, inputs - result.inputs) };
      const outcomes = await this.#episode(job, (failure) => {
        result.failures++;
        const kind = kindOf(failure.message);
        if (!kinds.has(kind)) onFailure({ ...failure, seed });
        kinds.add(kind);
      });
      for (const [name, count] of outcomes) result.outcomes.set(name, (result.outcomes.get(name) ?? 0) + count);
      result.inputs += this.#progress.inputs;
      result.accepted += this.#progress.accepted;
      if (this.#progress.inputs === 0) break; // the target cannot start
    }
    result.cpuSeconds = (cpuMs() - fromMs) / 1_000;
    return result;
  }

  async #episode(job: Job, fail: (failure: Omit<Failure, "seed">) => void): Promise<ReadonlyMap<string, number>> {
    const progress = this.#progress;
    progress.reset();
    const worker = (this.#worker ??= new Worker(new URL("./episode.ts", import.meta.url), {
      workerData: progress.memory,
      resourceLimits: { maxOldGenerationSizeMb: HEAP_MB },
      execArgv: [],
    }));
    const { promise, resolve } = Promise.withResolvers<string | ReadonlyMap<string, number>>();
    const onReport = (report: Report): void => (report.type === "done" ? resolve(report.outcomes) : fail(report));
    const onError = (error: unknown): void =>
      resolve(`uncaught ${error instanceof Error ? error.stack : String(error)}`);
    const onExit = (): void => resolve("the thread has exited");
    worker.on("message", onReport).on("error", onError).on("exit", onExit);
    const startMs = 5 * Math.max(job.hangMs, defaultLimits.hangMs);
    let since = { inputs: 0, wallMs: performance.now(), cpuMs: cpuMs() };
    const timer = setInterval(() => {
      const now = { inputs: progress.inputs, wallMs: performance.now(), cpuMs: cpuMs() };
      if (now.inputs !== since.inputs) since = now;
      else if (now.inputs > 0 && now.cpuMs - since.cpuMs > 5 * job.cpuMsMax) resolve("the input does not stop running");
      else if (now.wallMs - since.wallMs > (now.inputs > 0 ? job.hangMs : startMs))
        resolve("the input has no response");
    }, POLL_MS);
    worker.postMessage(job);
    const ending = await promise;
    clearInterval(timer);
    worker.off("message", onReport).off("error", onError).off("exit", onExit);
    if (typeof ending !== "string") return ending;
    await this.close();
    const stop = job.mayStop?.input.test(progress.input) === true ? job.mayStop.error.exec(ending) : null;
    if (stop !== null) return new Map([[stop[0], 1]]);
    fail({ inputs: progress.inputs, input: progress.input, message: ending });
    return new Map();
  }

  async close(): Promise<void> {
    await this.#worker?.on("error", () => undefined).terminate();
    this.#worker = undefined;
  }
}
