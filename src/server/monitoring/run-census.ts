/**
 * Counts the cluster's saga runs and jobs for the metrics (ADR 147). Sagas execute in applications and jobs in worker
 * processes, so their rows are the only place where a node can see them.
 *
 * census/paced. A scrape never waits for a count. A count reads one page in each step, and rests ten times as long as
 *     the step took. Without scrapes nothing is read, so an idle cluster stays idle.
 */
import type { Database } from "../../database/database.ts";
import type { JobStatus } from "../../mapreduce/cluster/job-rows.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import type { RunStatus } from "../../saga/run/run-events.ts";

export interface QueueCounts {
  waiting: number;
  active: number;
  longestWaitMs: number;
}

/** The flow control of one namespace. */
export interface FlowCounts {
  delayed: number;
  evicted: number;
  /** The sum over its schedules. */
  missedStarts: number;
  readonly queues: Map<string, QueueCounts>;
}

export interface Census {
  /** When the count ended, in ms since 1970. */
  readonly atMs: number;
  readonly sagas: ReadonlyMap<string, Readonly<Record<RunStatus, number>>>;
  readonly flows: ReadonlyMap<string, FlowCounts>;
  readonly jobs: Readonly<Record<JobStatus, number>>;
  /** The end of the newest failed job. */
  readonly jobFailedAtMs: number | undefined;
}

/** The shortest time between the end of a count and the start of the next. */
const INTERVAL_MS = 30_000;
const REST_FACTOR = 10;

export class RunCensus {
  readonly task: BackgroundTask;
  readonly #ports: TaskPorts;
  readonly #db: Database;
  #last: Census | undefined;
  #counting: AsyncGenerator<undefined, Omit<Census, "atMs">> | undefined;
  #stepMs = 0;
  #nextMs = Number.NEGATIVE_INFINITY;

  constructor(ports: TaskPorts, db: Database) {
    this.#ports = ports;
    this.#db = db;
    const busyDelayMs = (): number => REST_FACTOR * this.#stepMs;
    this.task = new BackgroundTask(ports, { name: "run-census", step: () => this.#step(), busyDelayMs });
  }

  /** The last complete count. Starts another if that one is old. Only one node of a cluster needs to count. */
  latest(isCounter: boolean): Census | undefined {
    if (!isCounter) this.#last = undefined;
    else if (this.#ports.clock.monotonicMs() >= this.#nextMs) {
      this.#nextMs = Number.POSITIVE_INFINITY;
      this.task.wake();
    }
    return this.#last;
  }

  async #step(): Promise<StepResult> {
    const { clock } = this.#ports;
    // Loaded on first use, because most nodes never need the code of sagas.
    const counting = this.#counting ?? (await import("./run-counts.ts")).countRuns(this.#db, clock);
    this.#counting = undefined; // after a failure the task starts a new count
    const fromMs = clock.monotonicMs();
    const next = await counting.next();
    this.#stepMs = clock.monotonicMs() - fromMs;
    if (next.done !== true) {
      this.#counting = counting;
      return "busy";
    }
    this.#last = { ...next.value, atMs: clock.wallMs() };
    this.#nextMs = clock.monotonicMs() + INTERVAL_MS;
    return "idle";
  }
}
