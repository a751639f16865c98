/**
 * Simulated executors for the MapReduce page. They count words in memory and take simulated time. Scheduling, backup
 * attempts and failure handling are the production code in `mapreduce/`.
 */
import type { JobProcesses } from "../../src/mapreduce/cluster/job-tasks.ts";
import type { ExecutorListener, LostRuns, TaskCommand, TaskReport } from "../../src/mapreduce/master/task-messages.ts";
import type { Clock } from "../../src/ports/clock.ts";
import { hashKey } from "../../src/ring/key-hash.ts";
import type { MemoryFiles } from "./memory-files.ts";

export const REDUCES = 2;

export interface WorkedTask {
  readonly job: number;
  readonly node: number;
  readonly name: string;
  readonly isMap: boolean;
  state: "running" | "done" | "lost";
}

export interface WordWorld {
  readonly files: MemoryFiles;
  /** The map output on the nodes' disks: the words of each partition, by job and attempt. */
  readonly runs: Map<string, readonly (readonly string[])[]>;
  isOn(node: number): boolean;
  /** Returns the duration of an attempt. */
  tookMs(task: WorkedTask): number;
  began(task: WorkedTask): void;
  /** `why` is set if the attempt failed. */
  ended(task: WorkedTask, why?: string): void;
}

export class WordProcesses implements JobProcesses {
  readonly #world: WordWorld;
  readonly #job: number;
  readonly #node: number;
  readonly #clock: Clock;
  readonly #tasks = new Map<string, WorkedTask | undefined>();
  #user: ExecutorListener | undefined;
  #size = 0;
  #count = 0;

  constructor(world: WordWorld, { job, node }: Pick<WorkedTask, "job" | "node">, clock: Clock) {
    this.#world = world;
    this.#job = job;
    this.#node = node;
    this.#clock = clock;
  }

  use(user: ExecutorListener): void {
    this.#user = user;
  }

  resize(size: number): void {
    this.#size = size;
    while (this.#tasks.size < this.#size) {
      const name = `e${this.#count++}`;
      this.#tasks.set(name, undefined);
      this.#schedule(name, 50, () => this.#user?.onJoined(name, `${this.#node}`));
    }
  }

  stop(name: string): void {
    const task = this.#tasks.get(name);
    this.#tasks.delete(name);
    if (task?.state === "running") {
      task.state = "lost";
      this.#world.ended(task);
    }
    this.resize(this.#size);
  }

  close(): void {
    this.#size = 0;
    for (const name of [...this.#tasks.keys()]) this.stop(name);
  }

  send(name: string, order: TaskCommand): void {
    const task: WorkedTask = {
      job: this.#job,
      node: this.#node,
      name: nameOf(order),
      isMap: order.type === "map",
      state: "running",
    };
    this.#tasks.set(name, task);
    this.#world.began(task);
    this.#schedule(name, this.#world.tookMs(task), () => {
      const report = this.#execute(order);
      task.state = report.type === "done" ? "done" : "lost";
      this.#world.ended(task, report.type === "failed" ? report.reason : undefined);
      this.#user?.onReport(name, report);
    });
  }

  #execute(order: TaskCommand): TaskReport {
    if (order.type === "align") return { type: "aligned", starts: order.splits.map(({ start }) => ({ start })) };
    if (order.type === "sample") return { type: "sampled", bounds: [] };
    return order.type === "map" ? this.#map(order) : this.#reduce(order);
  }

  #map({ attempt, splits }: TaskCommand & { readonly type: "map" }): TaskReport {
    const partitions: string[][] = Array.from({ length: REDUCES }, () => []);
    for (const { file } of splits) {
      for (const word of this.#world.files.text(file.path).split(" ")) partitions[hashKey(word) % REDUCES]?.push(word);
    }
    this.#world.runs.set(`${this.#job}/${attempt}`, partitions);
    return { type: "done", attempt, output: { runs: [], stored: ["run-0"], files: [] }, counters: {} };
  }

  #reduce({ attempt, stored, partition, output }: TaskCommand & { readonly type: "reduce" }): TaskReport {
    const counts = new Map<string, number>();
    for (const { node, attempt: map } of stored) {
      const run = this.#world.isOn(Number(node)) ? this.#world.runs.get(`${this.#job}/${map}`) : undefined;
      if (run === undefined) {
        const lost: LostRuns = { type: "node", node };
        return { type: "failed", attempt, reason: `node ${node} is unreachable`, isFinal: false, lost };
      }
      for (const word of run[partition] ?? []) counts.set(word, (counts.get(word) ?? 0) + 1);
    }
    const lines = [...counts]
      .sort(([a, n], [b, m]) => (m === n ? (a < b ? -1 : 1) : m - n))
      .map(([word, count]) => `${word} ${count}`);
    this.#world.files.write(`${output.path}/${attempt}/part`, lines.join("\n"));
    return { type: "done", attempt, output: { runs: [], stored: [], files: ["part"] }, counters: {} };
  }

  #schedule(name: string, ms: number, work: () => void): void {
    this.#clock.timer(ms, () => {
      if (this.#tasks.has(name)) work();
    });
  }
}

/** `0/map-00003` is map 4. */
function nameOf({ type, taskKey }: TaskCommand): string {
  return `${type} ${Number(/\d+$/.exec(taskKey)?.[0] ?? 0) + 1}`;
}
