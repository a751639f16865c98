/**
 * The MapReduce page: a word count over six files. One map task is a straggler and gets a backup attempt.
 * Source  Dean & Ghemawat 2004, sections 3.1 (execution), 3.3 (worker failure) and 3.6 (backup tasks).
 */

import type { JobHeader, JobView } from "../../src/mapreduce/cluster/job-rows.ts";
import { JobStore } from "../../src/mapreduce/cluster/job-store.ts";
import { jobTimings } from "../../src/mapreduce/cluster/job-timings.ts";
import { JobWorker } from "../../src/mapreduce/cluster/job-worker.ts";
import { WorkStore } from "../../src/mapreduce/cluster/work-store.ts";
import type { AlthingNode } from "../../src/node/node.ts";
import type { Ports } from "../../src/ports/ports.ts";
import { Cluster, type ClusterClient, callAnyNode, callUntilSuccess, clusterPacket } from "./cluster.ts";
import { factsOf } from "./journal.ts";
import { MemoryFiles } from "./memory-files.ts";
import type { Cell, Exhibit, NodeView, PacketView, RunOptions, System, Table, Task } from "./system.ts";
import { REDUCES, WordProcesses, type WordWorld, type WorkedTask } from "./word-count.ts";

const TEXTS = [
  "the raven and the raven and the crow",
  "the sea the wind and the sail",
  "a raven on the sail a crow on the sea",
  "the wind the wind and a raven",
  "a law is made where the wind is cold",
  "the crow and the law and the raven",
];
const TASK_MS = 1_500;
const STRAGGLER_MS = 60_000;
const POLL_MS = 500;
const FILE_BYTES = 1_000_000;
const JOB_PREFIX = "words-";
const DAY_MS = 86_400_000;

class JobExhibit implements Exhibit, WordWorld {
  readonly files = new MemoryFiles(FILE_BYTES);
  readonly runs = new Map<string, readonly (readonly string[])[]>();
  readonly #cluster: Cluster;
  /** The attempts of the latest job, and of those that were running when it was submitted. */
  #tasks: WorkedTask[] = [];
  readonly #straggler: string;
  readonly #running = new Set<number>();
  #jobs = 0;
  #lastDone = 0;

  constructor(options: RunOptions) {
    this.#straggler = `map ${1 + (options.seed % TEXTS.length)}`;
    for (const [i, text] of TEXTS.entries()) this.files.write(`in/${i}`, text);
    this.#cluster = new Cluster(options, {
      tasks,
      tuning: () => ({ controller: { mergeBytes: 0 } }),
      packet: (frame) => this.packet(frame),
      prepare: (client) =>
        callUntilSuccess(client, 1, async ({ keyspace }) => await keyspace?.database.put("ready", 1)),
      request: (client) => this.#count(client),
      open: (at, ports, node) => Promise.resolve(this.#openWorker(at, ports, node)),
      crashed: (node) => {
        for (const task of this.#tasks) if (task.node === node && task.state === "running") task.state = "lost";
      },
    });
  }

  get run(): Cluster["run"] {
    return this.#cluster.run;
  }

  get journal(): Cluster["journal"] {
    return this.#cluster.journal;
  }

  nodeViews(): readonly NodeView[] {
    return this.#cluster.nodeViews((node) => {
      const running = this.#tasks.filter((task) => task.node === node && task.state === "running");
      if (running.length === 0) return { state: "follower", role: "", fact: "" };
      return { state: "leader", role: running.map(({ name }) => name).join(", "), fact: "busy" };
    });
  }

  packet(frame: Uint8Array): PacketView | undefined {
    const text = "Task assignments and reports are database rows.";
    return clusterPacket(frame, {
      request: ({ type }) =>
        type === "read" || type === "scan" || type === "watch" || type === "heartbeat"
          ? undefined
          : { tone: "data", label: "task", text },
      answer: () => undefined,
    });
  }

  tables(): readonly Table[] {
    const rows = this.run.nodes().map(({ node, state }) => {
      const cells = this.#tasks.flatMap((task): readonly Cell[] => {
        if (task.node !== node) return [];
        const isOpen = task.state === "running";
        return [
          {
            text: task.state === "lost" ? `${task.name} ✕` : task.name,
            shade: task.state === "lost" ? 0 : task.isMap ? 1 : 2,
            isOpen,
            title: `${titleOf(task)}: ${task.state}`,
          },
        ];
      });
      return { head: `n${node}`, isOff: state === "off", cells };
    });
    const work: Table = {
      title: "Tasks",
      note: "A dashed border marks a running task, and a cross marks a discarded attempt. Map tasks read the input files; reduce tasks sum their output.",
      rows,
    };
    const logs = this.#cluster.logs();
    return this.#lastDone === 0
      ? [work, logs]
      : [work, resultTable(this.#lastDone, this.#result(this.#lastDone)), logs];
  }

  // ── WordWorld ──

  isOn(node: number): boolean {
    return this.run.nodes()[node - 1]?.state === "running";
  }

  /** The first attempt of one map task is extremely slow, as if its disk were failing. */
  tookMs(task: WorkedTask): number {
    const isFirst = this.#attemptsOf(task).length === 1;
    return task.name === this.#straggler && isFirst ? STRAGGLER_MS : TASK_MS + 100 * (this.#tasks.length % 7);
  }

  began(task: WorkedTask): void {
    const { job, node } = task;
    const others = this.#attemptsOf(task);
    this.#tasks.push(task);
    const running = others.find(({ state }) => state === "running");
    const done = others.findLast(({ state }) => state === "done");
    const { emit } = this.journal;
    if (running !== undefined && this.isOn(running.node)) {
      const slow = running.node === node ? "in another executor" : `on node ${running.node}`;
      emit(
        `Node ${node} starts a backup attempt of ${titleOf(task)}, which is slow ${slow}. The first attempt to finish wins.`,
        "ask",
        "straggler",
        task.name === this.#straggler ? { type: "backup", job } : undefined,
      );
    } else if (done !== undefined) {
      const text = `Node ${node} reruns ${titleOf(task)}, because its output on node ${done.node} was lost.`;
      emit(text, "ask", "lost-task", { type: "rerun", job });
    } else if (others.length > 0)
      emit(`Node ${node} retries ${titleOf(task)}, which did not finish.`, "ask", "lost-task");
    else emit(`Node ${node} starts ${titleOf(task)}.`, "quiet");
  }

  ended(task: WorkedTask, why?: string): void {
    const { emit } = this.journal;
    const { node, state } = task;
    if (state === "done") emit(`Node ${node} finishes ${titleOf(task)}.`, "quiet");
    else if (why !== undefined)
      emit(`Node ${node} cannot run ${titleOf(task)}: it needs map output, but ${why}.`, "no", "lost-task");
    else emit(`Node ${node} cancels ${titleOf(task)}: another attempt finished first.`, "no", "straggler");
  }

  #attemptsOf({ job, name }: WorkedTask): readonly WorkedTask[] {
    return this.#tasks.filter((task) => task.job === job && task.name === name);
  }

  #openWorker(at: AlthingNode, ports: Ports, node: number): { close(): Promise<void> } {
    const database = at.keyspace?.database;
    if (database === undefined) throw new Error("Cannot start a job worker: the node has no database");
    const worker = new JobWorker(
      {
        workStore: new WorkStore(database),
        jobStore: new JobStore(database),
        clock: ports.clock,
        random: ports.random,
        storages: { at: () => Promise.resolve(this.files) },
        sinkOf: () => Promise.reject(new RangeError("the jobs of the laboratory write only files")),
        runs: {
          jobs: () => Promise.resolve([]),
          remove: () => Promise.resolve(),
          removeStages: () => Promise.resolve(),
        },
        warn: (why) => ports.observer.observe({ type: "job-worker-failed", level: "warn", why }),
        openProcesses: ({ id }) =>
          Promise.resolve(new WordProcesses(this, { job: Number(id.slice(JOB_PREFIX.length)), node }, ports.clock)),
      },
      { node: `${node}`, slots: 2, timings: { ...jobTimings, idleMs: DAY_MS }, retentionMs: DAY_MS },
    );
    void worker.run();
    return {
      close: () => {
        worker.close();
        return Promise.resolve();
      },
    };
  }

  async #count(client: ClusterClient): Promise<void> {
    const job = ++this.#jobs;
    this.#tasks = this.#tasks.filter((task) => this.#running.has(task.job));
    this.#running.add(job);
    await this.#runJob(client, job);
    this.#running.delete(job);
  }

  async #runJob(client: ClusterClient, job: number): Promise<void> {
    const { emit } = this.journal;
    const id = `${JOB_PREFIX}${job}`;
    emit(`A client submits job ${job}, a word count over ${TEXTS.length} files.`, "data");
    const header = headerOf(id, client.nowMs);
    const jobStoreOf = ({ keyspace }: AlthingNode): JobStore | undefined =>
      keyspace === undefined ? undefined : new JobStore(keyspace.database);
    const begun = await callAnyNode(client, { isIdempotent: true }, async (at) => {
      await jobStoreOf(at)?.beginUpload(header);
      this.files.write(`${header.staging}/program.json`, "");
      await jobStoreOf(at)?.submit(header);
    });
    if (begun.type !== "response") return emit(`No node accepts job ${job}.`, "no", "majority");
    let view: JobView | undefined;
    while (view === undefined || view.state.status === "running") {
      await client.sleep(POLL_MS);
      const call = await callAnyNode(client, { isIdempotent: true }, async (at) => await jobStoreOf(at)?.view(id));
      if (call.type === "response") view = call.value;
    }
    if (view.state.status !== "done")
      return emit(`Job ${job} did not complete: ${view.state.reason ?? view.state.status}.`, "no");
    this.#lastDone = job;
    const text = `Job ${job} is done: ${this.#result(job).length} distinct words. Each file was counted exactly once.`;
    emit(text, "yes", "lost-task", { type: "job-done", job });
  }

  #result(job: number): readonly string[] {
    return this.files
      .below(`out/${JOB_PREFIX}${job}`)
      .flatMap((path) => (path.includes("/part-") ? this.files.text(path).split("\n") : []));
  }
}

const titleOf = ({ name, job }: WorkedTask): string => `${name} of job ${job}`;

function resultTable(job: number, lines: readonly string[]): Table {
  const cells = lines.map((text): Cell => ({ text, shade: 3, isOpen: false, title: "A word and its count" }));
  return { title: `Result of job ${job}`, note: "", rows: [{ head: "", isOff: false, cells }] };
}

function headerOf(id: string, nowMs: number): JobHeader {
  const stage = {
    name: "words",
    inputs: [{ paths: [], canSplit: false }],
    hasReduce: true,
    isSorted: false,
    partitions: REDUCES,
  } as const;
  return {
    id,
    name: id,
    createdMs: Math.floor(nowMs),
    stages: [{ ...stage, output: undefined, suffix: "", outputs: {}, badRecordsMax: 0, sideFiles: {} }],
    inputs: [[[{ type: "cluster", path: "in" }]]],
    output: { type: "cluster", path: `out/${id}` },
    rows: null,
    staging: `out/.althing-job-${id}`,
    programHash: "",
    params: {},
    partitions: null,
    splitBytes: FILE_BYTES,
    memoryMb: 64,
    maxAttempts: 10,
    taskTimeoutMs: DAY_MS,
    priority: 1,
    compress: false,
  };
}

// ── The tour ──

/** The condition that a job has completed in spite of this. */
const isDoneAfter =
  (type: "backup" | "rerun"): Task["isDone"] =>
  (facts) =>
    factsOf(facts, "job-done").some(({ job }) => factsOf(facts, type).some((fact) => fact.job === job));

const tasks: readonly Task[] = [
  {
    text: "Press “Count words”. Watch what happens to the one map task that is slow.",
    isDone: isDoneAfter("backup"),
    lesson:
      "One slow task would delay the whole job, because reduce tasks need all map output. A backup attempt therefore runs elsewhere, and the first result wins.",
  },
  {
    text: "Press “Count words” again. Wait until a node finishes a map task. Crash that node. Wait for the response.",
    isDone: isDoneAfter("rerun"),
    lesson:
      "Map output is stored only on the local disk. If the node fails, another node reruns the task, and nothing is counted twice.",
  },
];

export const mapreduce: System = {
  id: "mapreduce",
  name: "MapReduce",
  summary:
    "Map tasks process the input in parallel, and reduce tasks aggregate their output. The job tolerates slow and failed nodes.",
  sizes: [3, 4, 5],
  beginsAtMs: 5_000,
  speed: 2_000,
  hasNetwork: true,
  requests: [{ what: "count", label: "Count words", key: "w" }],
  tasks: () => tasks,
  open: (options) => new JobExhibit(options),
};
