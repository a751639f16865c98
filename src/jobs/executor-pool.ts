/** The executors of a job: starts as many as there is work for, and replaces those that exit. */
import { join } from "node:path";
import type { S3Source } from "../client/s3-client.ts";
import { NodeClock } from "../host/node-clock.ts";
import type { ExecutorListener, Executors, StageDescription, TaskCommand } from "../mapreduce/master/task-messages.ts";
import type { Timer } from "../ports/clock.ts";
import type { ExecutorReport, LoadCommand, ReadyReport } from "./executor-messages.ts";
import { type ExecutorHandlers, type ExecutorOptions, ExecutorProcess } from "./executor-process.ts";
import { removeTree } from "./remove-tree.ts";
import type { SpareExecutor } from "./spare-executor.ts";

export interface PoolOptions
  extends Omit<LoadCommand, "type" | "packs">,
    Partial<Pick<ExecutorOptions, "sandbox" | "compileCache">> {
  /** Whether to collect the job's modules in `packed`. */
  readonly packs?: boolean;
  readonly heapMb: number;
  /** It becomes the first executor. */
  readonly spare?: SpareExecutor | undefined;
  /** A process that has not loaded the job by then is killed. Absent: the caller limits the time. */
  readonly loadTimeoutMs?: number;
  readonly onLine: (line: string) => void;
  /**
   * The job was loaded once, but no process is left and no new one can load it. Absent: the listener counts failures.
   */
  readonly onStuck?: (reason: string) => void;
}

/** If this many exit before one is ready, no more are started. */
const EARLY_EXITS_MAX = 3;
const WATCH_MS = 1_000;
const HERE = "here";
const LOAD_TIMEOUT_MS_MIN = 60_000;
const clock = new NodeClock();

/** Starting a process on a busy machine may take longer than a short task timeout. */
export const loadTimeoutFor = (taskTimeoutMs: number): number => Math.max(LOAD_TIMEOUT_MS_MIN, taskTimeoutMs);

export class ExecutorPool implements Executors {
  readonly #options: PoolOptions;
  readonly #executors = new Map<string, ExecutorProcess>();
  readonly #ready = new Set<string>();
  /** One for each process that has not exited, including those that were stopped. */
  readonly #exits = new Set<Promise<void>>();
  readonly #watch: NodeJS.Timeout;
  #listener: ExecutorListener | undefined;
  #s3: S3Source | undefined;
  #size = 0;
  #count = 0;
  #earlyExits = 0;
  #isClosed = false;
  #stages: readonly StageDescription[] = [];
  #fileHash: string | undefined;
  #packed: ReadyReport["packed"];

  constructor(options: PoolOptions) {
    this.#options = options;
    this.#watch = setInterval(() => {
      for (const executor of this.#executors.values()) void executor.checkUsage();
    }, WATCH_MS);
  }

  /** Known once the first executor has joined. */
  get stages(): readonly StageDescription[] {
    return this.#stages;
  }

  get packed(): ReadyReport["packed"] {
    return this.#packed;
  }

  use(listener: ExecutorListener): void {
    this.#listener = listener;
    for (const executor of this.#ready) listener.onJoined(executor, HERE);
  }

  /** Keeps `size` executors running. */
  resize(size: number): void {
    this.#size = size;
    while (this.#executors.size < size && !this.#isClosed) this.#start();
  }

  send(executor: string, command: TaskCommand): void {
    this.#executors.get(executor)?.send(command);
  }

  stop(name: string): void {
    const executor = this.#executors.get(name);
    this.#executors.delete(name);
    this.#ready.delete(name);
    executor?.kill("it is not needed any more");
    this.resize(this.#size);
  }

  /** Gives the executors access to `s3://`, unless the options have one. */
  useS3(source: S3Source): void {
    this.#s3 = source;
  }

  close(): void {
    this.#isClosed = true;
    clearInterval(this.#watch);
    for (const executor of this.#executors.values()) executor.kill("the job has ended");
    this.#executors.clear();
  }

  /** Resolves when the processes that were started so far have exited, and their directories are removed. */
  async exited(): Promise<void> {
    await Promise.all(this.#exits);
  }

  #start(): void {
    const name = `executor-${this.#count++}`;
    const { program, access, runStorage, tokenFile, heapMb, isNice, sandbox, compileCache, onLine } = this.#options;
    const packs = this.#options.packs === true && this.#packed === undefined;
    const exit = Promise.withResolvers<void>();
    const handlers: ExecutorHandlers = {
      onLine,
      s3Access: async (expiredToken) => (await this.#s3?.(expiredToken)) ?? {},
      onReport: (report) => this.#onReport(name, report),
      onExit: (reason) => {
        loading?.cancel();
        // Anything left is removed when the job ends
        void removeTree(executor.directory).then(() => {
          this.#exits.delete(exit.promise);
          exit.resolve();
        });
        this.#onExit(name, reason);
      },
    };
    const directory = join(this.#options.directory, name);
    const options = { directory, heapMb, sandbox, compileCache, reserveBytes: runStorage?.reserveBytes ?? 0 };
    const executor = this.#options.spare?.adopt(handlers) ?? new ExecutorProcess(options, handlers);
    const loading = this.#limitLoading(name, executor);
    this.#executors.set(name, executor);
    this.#exits.add(exit.promise);
    const load = { program, directory: this.#options.directory, access, runStorage, tokenFile, packs, isNice };
    executor.send({ type: "load", ...load });
  }

  /** It has no task yet, so no master would notice that it hangs, and it would keep its slot forever. */
  #limitLoading(name: string, executor: ExecutorProcess): Timer | undefined {
    const { loadTimeoutMs } = this.#options;
    if (loadTimeoutMs === undefined) return undefined;
    return clock.timer(loadTimeoutMs, () => {
      if (!this.#ready.has(name))
        executor.kill(`It has not loaded the job's file within ${Math.round(loadTimeoutMs / 1_000)} s`);
    });
  }

  #onReport(name: string, report: ExecutorReport): void {
    if (!this.#executors.has(name)) return; // it was stopped
    const isSuccessor = this.#options.onStuck !== undefined && this.#stages.length > 0 && !this.#ready.has(name);
    if (isSuccessor && (report.type !== "ready" || report.fileHash !== this.#fileHash)) {
      // Its tasks would run different functions than earlier tasks did.
      this.#executors.get(name)?.kill(report.type === "failed" ? report.reason : "its file has changed since it began");
    } else if (report.type === "ready") {
      this.#fileHash = report.fileHash;
      this.#stages = report.stages;
      this.#packed ??= report.packed;
      this.#ready.add(name);
      this.#earlyExits = 0;
      this.#listener?.onJoined(name, HERE);
    } else this.#listener?.onReport(name, report);
  }

  #onExit(name: string, reason: string): void {
    if (!this.#executors.delete(name)) return;
    const wasReady = this.#ready.delete(name);
    this.#listener?.onLost(name, reason);
    if (!wasReady) this.#earlyExits++;
    if (this.#earlyExits < EARLY_EXITS_MAX) this.resize(this.#size);
    else if (this.#executors.size === 0) this.#options.onStuck?.(reason);
  }
}
