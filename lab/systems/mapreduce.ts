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
import { MemoryFiles } from "./memory-files.ts";
import type { Cell, Exhibit, LogEvent, NodeView, PacketView, RunOptions, System, Table, Task } from "./system.ts";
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
const DAY_MS = 86_400_000;

class JobExhibit implements Exhibit, WordWorld {
  readonly files = new MemoryFiles(FILE_BYTES);
  readonly runs = new Map<string, readonly (readonly string[])[]>();
  readonly #cluster: Cluster;
  readonly #tasks: WorkedTask[] = [];
  readonly #straggler: string;
  #jobs = 0;

  constructor(options: RunOptions) {
    this.#straggler = `map ${1 + (options.seed % TEXTS.length)}`;
    for (const [i, text] of TEXTS.entries()) this.files.write(`in/${i}`, text);
    this.#cluster = new Cluster(options, {
      tuning: () => ({ controller: { mergeBytes: 0 } }),
      packet: (frame) => this.packet(frame),
      prepare: (client) =>
        callUntilSuccess(client, 1, async ({ keyspace }) => await keyspace?.database.put("ready", 1)),
      request: (client) => this.#count(client),
      open: (at, ports, node) => Promise.resolve(this.#openWorker(at, ports, node)),
    });
  }

  get run(): Cluster["run"] {
    return this.#cluster.run;
  }

  get log(): readonly LogEvent[] {
    return this.#cluster.log;
  }

  nodeViews(): readonly NodeView[] {
    return this.run.nodes().map(({ node, state, instance }) => {
      const name = `n${node}`;
      if (instance === undefined || state !== "running") {
        const shown = state === "running" ? "starting" : state;
        return { node, name, state: shown, role: shown === "off" ? "down" : shown, fact: "", timer: undefined };
      }
      const running = this.#tasks
        .filter((task) => task.node === node && task.state === "running")
        .map((task) => task.name);
      return {
        node,
        name,
        state: running.length > 0 ? "leader" : "follower",
        role: running.join(", "),
        fact: running.length > 0 ? "busy" : "",
        timer: undefined,
      };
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
            title: `${task.name}: ${task.state}`,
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
    const result = this.#result(this.#jobs);
    return result.length === 0 ? [work, this.#cluster.logs()] : [work, resultTable(result), this.#cluster.logs()];
  }

  // ── WordWorld ──

  isOn(node: number): boolean {
    return this.run.nodes()[node - 1]?.state === "running";
  }

  /** The first attempt of one map task is extremely slow, as if its disk were failing. */
  tookMs({ name }: WorkedTask): number {
    const isFirst = this.#tasks.filter((task) => task.name === name).length === 1;
    return name === this.#straggler && isFirst ? STRAGGLER_MS : TASK_MS + 100 * (this.#tasks.length % 7);
  }

  began(task: WorkedTask): void {
    const others = this.#tasks.filter(({ name }) => name === task.name);
    this.#tasks.push(task);
    const where = others.find(({ state }) => state === "running");
    const { emit } = this.#cluster;
    if (where !== undefined && this.isOn(where.node)) {
      const slow = where.node === task.node ? "in another executor" : `on node ${where.node}`;
      emit(
        `Node ${task.node} starts a backup attempt of ${task.name}, which is slow ${slow}. The first attempt to finish wins.`,
        "ask",
        "straggler",
      );
    } else if (others.length > 0)
      emit(`Node ${task.node} reruns ${task.name}, because its output was lost.`, "ask", "lost-task");
    else emit(`Node ${task.node} starts ${task.name}.`, "quiet");
  }

  ended({ node, name, state }: WorkedTask, why?: string): void {
    if (state === "done") this.#cluster.emit(`Node ${node} finishes ${name}.`, "quiet");
    else if (why !== undefined)
      this.#cluster.emit(`Node ${node} cannot run ${name}: it needs map output, but ${why}.`, "no", "lost-task");
    else this.#cluster.emit(`Node ${node} cancels ${name}: another attempt finished first.`, "no", "straggler");
  }

  #openWorker(at: AlthingNode, ports: Ports, node: number): { close(): Promise<void> } {
    // Its process died
    for (const task of this.#tasks) if (task.node === node && task.state === "running") task.state = "lost";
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
        openProcesses: () => Promise.resolve(new WordProcesses(this, node, ports.clock)),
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
    const { emit } = this.#cluster;
    const id = `words-${++this.#jobs}`;
    this.#tasks.length = 0;
    emit(`A client submits a word count over ${TEXTS.length} files.`, "data");
    const header = headerOf(id, client.nowMs);
    const jobStoreOf = ({ keyspace }: AlthingNode): JobStore | undefined =>
      keyspace === undefined ? undefined : new JobStore(keyspace.database);
    const begun = await callAnyNode(client, { isIdempotent: true }, async (at) => {
      await jobStoreOf(at)?.beginUpload(header);
      this.files.write(`${header.staging}/program.json`, "");
      await jobStoreOf(at)?.submit(header);
    });
    if (begun.type !== "response") return emit("No node accepts the job.", "no", "majority");
    let view: JobView | undefined;
    while (view === undefined || view.state.status === "running") {
      await client.sleep(POLL_MS);
      const call = await callAnyNode(client, { isIdempotent: true }, async (at) => await jobStoreOf(at)?.view(id));
      if (call.type === "response") view = call.value;
    }
    const words = this.#result(this.#jobs).length;
    if (view.state.status === "done")
      emit(`The job is done: ${words} distinct words. Each file was counted exactly once.`, "yes", "lost-task");
    else emit(`The job did not complete: ${view.state.reason ?? view.state.status}.`, "no");
  }

  #result(job: number): readonly string[] {
    return this.files
      .below(`out/words-${job}`)
      .flatMap((path) => (path.includes("/part-") ? this.files.text(path).split("\n") : []));
  }
}

function resultTable(lines: readonly string[]): Table {
  const cells = lines.map((text): Cell => ({ text, shade: 3, isOpen: false, title: "A word and its count" }));
  return { title: "Result", note: "", rows: [{ head: "", isOff: false, cells }] };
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

const logged = ({ log }: Exhibit, pattern: RegExp): boolean => log.some(({ text }) => pattern.test(text));

const tasks: readonly Task[] = [
  {
    text: "Press “Count words”. All map tasks but one finish quickly. Watch what happens to the straggler.",
    isDone: (exhibit) => logged(exhibit, /^The job is done/) && logged(exhibit, /backup attempt of map \d/),
    lesson:
      "One slow task would delay the whole job, because reduce tasks need all map output. A backup attempt therefore runs elsewhere, and the first result wins.",
  },
  {
    text: "Run the job again, and crash a node after it has finished some map tasks.",
    isDone: (exhibit) => logged(exhibit, /^You crashed/) && logged(exhibit, /reruns (map|reduce) \d/),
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
