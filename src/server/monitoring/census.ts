/**
 * Counts rows of the cluster for the metrics (design/consensus.md#monitoring). Sagas and transaction managers execute
 * in applications, and jobs in worker processes, so their rows are the only place where a node can see them.
 *
 * census/paced. A scrape never waits for a count. A count reads one page in each step, and rests ten times as long as
 *     the step took. Without scrapes nothing is read, so an idle cluster stays idle.
 */
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";

/** `atMs`: when the count ended, in ms since 1970. */
export type Counted<Counts> = Counts & { readonly atMs: number };

/** A count in progress. It yields after each page. */
type Counting<Counts> = AsyncGenerator<undefined, Counts>;

export interface CensusOptions<Counts> {
  /** The name of the background task. */
  readonly name: string;
  /** The shortest time between the end of a count and the start of the next. */
  readonly intervalMs: number;
  readonly start: () => Counting<Counts> | Promise<Counting<Counts>>;
}

const REST_FACTOR = 10;

export class Census<Counts extends object> {
  readonly task: BackgroundTask;
  readonly #ports: TaskPorts;
  readonly #options: CensusOptions<Counts>;
  #last: Counted<Counts> | undefined;
  #counting: Counting<Counts> | undefined;
  #stepMs = 0;
  #nextMs = Number.NEGATIVE_INFINITY;

  constructor(ports: TaskPorts, options: CensusOptions<Counts>) {
    this.#ports = ports;
    this.#options = options;
    const busyDelayMs = (): number => REST_FACTOR * this.#stepMs;
    this.task = new BackgroundTask(ports, { name: options.name, step: () => this.#step(), busyDelayMs });
  }

  /** The last complete count. Starts another if that one is old. Only one node of a cluster needs to count. */
  latest(isCounter: boolean): Counted<Counts> | undefined {
    if (!isCounter) this.#last = undefined;
    else if (this.#ports.clock.monotonicMs() >= this.#nextMs) {
      this.#nextMs = Number.POSITIVE_INFINITY;
      this.task.wake();
    }
    return this.#last;
  }

  async #step(): Promise<StepResult> {
    const { clock } = this.#ports;
    const counting = this.#counting ?? (await this.#options.start());
    this.#counting = undefined; // after a failure the task starts a new count
    const fromMs = clock.monotonicMs();
    const next = await counting.next();
    this.#stepMs = clock.monotonicMs() - fromMs;
    if (next.done !== true) {
      this.#counting = counting;
      return "busy";
    }
    this.#last = { ...next.value, atMs: clock.wallMs() };
    this.#nextMs = clock.monotonicMs() + this.#options.intervalMs;
    return "idle";
  }
}
