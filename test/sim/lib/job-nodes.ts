/**
 * Nodes that run jobs and die, or stand still, at any write. All in one thread, on one clock, from one seed. Their
 * tasks read and write files in memory. Each attempt of a map writes something else, as a non-deterministic one does,
 * so that mixing attempts shows.
 */
import { AlthingError } from "../../../src/base/errors.ts";
import { Prng } from "../../../src/base/prng.ts";
import { MemoryCluster } from "../../../src/database/testing/memory-database.ts";
import type { JobHeader, JobView } from "../../../src/mapreduce/cluster/job-rows.ts";
import { JobStore } from "../../../src/mapreduce/cluster/job-store.ts";
import type { JobProcesses } from "../../../src/mapreduce/cluster/job-tasks.ts";
import type { JobTimings } from "../../../src/mapreduce/cluster/job-timings.ts";
import { JobWorker } from "../../../src/mapreduce/cluster/job-worker.ts";
import { type NodeRuns, stageOf } from "../../../src/mapreduce/cluster/node-runs.ts";
import { WorkStore } from "../../../src/mapreduce/cluster/work-store.ts";
import type { JobStorage, StoredFile } from "../../../src/mapreduce/job-storage.ts";
import type {
  ExecutorListener,
  LostRuns,
  StageDescription,
  TaskCommand,
  TaskReport,
} from "../../../src/mapreduce/master/task-messages.ts";
import type { OutputSink } from "../../../src/mapreduce/output-sink.ts";
import { keyPrefix } from "../../../src/mapreduce/row-output.ts";
import { type Clock, sleep } from "../../../src/ports/clock.ts";
import type { Random } from "../../../src/ports/random.ts";
import { type Fault, faulty, type ProcessWorld, SagaProcess } from "./saga-processes.ts";

/** Short, because every wait is simulated. */
export const timings: JobTimings = {
  leaseMs: 400,
  beatMs: 50,
  pollMs: 25,
  progressMs: 60,
  failureMs: 30,
  idleMs: 60_000,
};

const workStoreWrites: ReadonlySet<string> = new Set<keyof WorkStore>([
  "join",
  "end",
  "offer",
  "report",
  "withdraw",
  "asMaster",
  "claim",
  "putPlan",
  "append",
  "assign",
  "clear",
  "finish",
  "print",
]);
const storageWrites: ReadonlySet<string> = new Set(["renameFile", "renameFolder", "removeFolder"]);

/** The first stage is sorted, so its keys are sampled before it can be planned. */
const stage = (name: string, isSorted: boolean): StageDescription => ({
  name,
  inputs: [{ paths: [], canSplit: true }],
  hasReduce: true,
  isSorted,
  partitions: REDUCES,
  output: undefined,
  suffix: "",
  outputs: {},
  badRecordsMax: 0,
  sideFiles: {},
});

const MAPS = 3;
const REDUCES = 2;

export class JobNodes implements ProcessWorld {
  readonly cluster = new MemoryCluster();
  readonly rig = { clock: this.cluster.link.clock };
  readonly jobStore = new JobStore(this.cluster.databaseOf(this.cluster.newGateway()));
  readonly files = new MemoryFiles(this.rig.clock);
  readonly prng: Prng;
  readonly faults: readonly Fault[];
  /** What no fault may cause. */
  readonly violations: string[] = [];
  /** What workers have logged. */
  readonly warnings: string[] = [];
  points = 0;
  /** The newest epoch of a master, and that of the last one under which a task has finished. */
  readonly epochs = { newest: 1, progressed: 1 };
  /** When the last pause of a node ends. */
  awakeMs = 0;
  /**
   * Sees each order when it arrives. A number: the task tells that it has so many bytes to read. If it responds "hangs",
   * the task tells once that it works, and then nothing; "floods": it counts more than fits into a row.
   */
  onOrder: (order: TaskCommand) => "hangs" | "floods" | number | undefined = () => undefined;
  /** For each node, what maps have left on its disk: `job/attempt`. */
  readonly disks = new Map<string, Set<string>>();
  /** Nodes on which every map fails. */
  readonly fullNodes = new Set<string>();
  /** Nodes on which a job's directory cannot be created, processes exit before they are ready, or sampling fails. */
  readonly sickNodes = new Map<string, "directory" | "start" | "sample">();
  /** How long the creation of a directory takes to fail. */
  sickDelayMs = 0;
  /** No call or response is lost, and no task dies. */
  isReliable = false;
  /** Disks lose runs, nodes cannot be reached by others, and some are full. */
  hasBadDisks = false;
  /** What was lost so. A reduce may miss nothing else. */
  readonly lost = new Set<string>();
  /** What a task prints. */
  linesOf: (attempt: string) => readonly string[] = (attempt) => [attempt];
  readonly printed: string[] = [];
  /** Prints a line for the job whose processes were opened last. */
  lastPrint: (line: string) => void = () => undefined;
  /** Every write of a command fails with it. */
  assignError: AlthingError | undefined;
  readonly seen = { lostRuns: 0, awayNodes: 0, fullDisks: 0 };
  /** So many open jobs workers see at the same time. */
  openMax: number | undefined;
  /** Of the keyspace: how many were taken, and what was done with them. */
  readonly snapshots = { taken: 0, held: [] as string[], ended: [] as string[] };
  /** The table that jobs load: one entry for each load that has committed. */
  readonly table = {
    loads: [] as string[],
    receipt: undefined as "delivered" | "withdrawn" | undefined,
    /** Loads fail before their commit, or their responses are lost. */
    fault: undefined as "rejected" | "unanswered" | undefined,
  };
  sinkOf: (process: SagaProcess) => OutputSink = (process) => this.#sink(process);
  /** The jobs whose submitters have lost a permission, each with the reason. */
  readonly denials = new Map<string, string>();
  #started = 0;

  constructor(seed: number, faults: readonly Fault[] = []) {
    this.prng = new Prng(seed);
    this.faults = faults;
    for (let i = 0; i < MAPS; i++) this.files.write(`in/${i}`, `größe 語 ${i}`, 10_000_000);
  }

  get random(): Random {
    return {
      unit: () => this.prng.unit(),
      below: (bound) => this.prng.below(bound),
      bytes: (length) => Uint8Array.from({ length }, () => this.prng.below(256)),
    };
  }

  /** A node starts again soon after it has died. */
  start(node: string, slots = 2): JobWorker {
    const process = new SagaProcess(this, ++this.#started);
    const { clock } = process;
    const db = this.cluster.databaseOf(this.cluster.newGateway());
    const { files } = this;
    const mortal = faulty<JobStorage>(files, process, storageWrites);
    const storage = new Proxy(mortal, {
      // It returns no promise
      get: (target, name) => (name === "read" ? files.read.bind(files) : (Reflect.get(target, name) as unknown)),
    });
    const warn = (text: string): void => void this.warnings.push(text);
    const worker = new JobWorker(
      {
        workStore: this.#unsure(faulty(this.#watched(new WorkStore(db, this.openMax)), process, workStoreWrites)),
        jobStore: new JobStore(db, warn),
        warn,
        clock,
        random: this.random,
        storages: { at: (type) => Promise.resolve(type === "keyspace" ? this.#keyspace(process) : storage) },
        sinkOf: () => Promise.resolve(this.sinkOf(process)),
        authorize: () => Promise.resolve(this.denials),
        runs: faulty<NodeRuns>(this.#runsOf(node), process, new Set()),
        openProcesses: async ({ id }, print) => {
          await process.awake();
          if (id === "changed") throw new AlthingError("DATA_CORRUPT", "Cannot run the job: its program was changed");
          if (id === "denied") throw new AlthingError("ACCESS_DENIED", "Cannot list the program: a policy denies it");
          if (this.sickNodes.get(node) === "directory") {
            await sleep(clock, this.sickDelayMs);
            throw Object.assign(new Error("ENOSPC: no space left on device"), { code: "ENOSPC", syscall: "mkdtemp" });
          }
          this.lastPrint = print;
          return new MemoryProcesses(this, process, node, id, print);
        },
      },
      { node, slots, timings, retentionMs: 86_400_000 },
    );
    this.#nodes.set(process, node);
    void worker.run();
    return worker;
  }

  /** As table-load/first-receipt-wins. A process may die or pause before and after each commit. */
  #sink(process: SagaProcess): OutputSink {
    const { table, files } = this;
    return {
      check: () => Promise.resolve(undefined),
      deliver: async (_, { folder }) => {
        const rows = files.below(folder).filter((path) => path.startsWith(`${folder}/part-`));
        await process.pass();
        if (table.fault === "rejected" || rows.length === 0) throw new AlthingError("JOB_FAILED", "Cannot load it");
        if (table.receipt === undefined) table.loads.push(`${rows.length} files`);
        table.receipt ??= "delivered";
        await process.pass();
        if (table.receipt === "withdrawn") throw new AlthingError("JOB_FAILED", "Cannot load it: it was withdrawn");
        if (table.fault === "unanswered") throw new AlthingError("OUTCOME_UNKNOWN", "Cannot reach the node");
      },
      withdraw: async () => {
        await process.pass();
        const outcome = (table.receipt ??= "withdrawn");
        await process.pass();
        return outcome;
      },
    };
  }

  /** Its rows are the files of the input, and their version names the snapshot. */
  #keyspace(process: SagaProcess): JobStorage {
    const { snapshots, files, cluster } = this;
    const keyspace: Pick<JobStorage, "list" | "hold" | "exists"> = {
      list: async (path, like) => {
        const found = await files.list(path);
        await process.awake();
        const version = like?.version ?? `snapshot ${++snapshots.taken}`;
        return found.map((file) => ({ ...file, version }));
      },
      hold: ({ version }) => {
        snapshots.held.push(version);
        return { end: () => Promise.resolve(void snapshots.ended.push(version)), leave: () => undefined };
      },
      exists: async (path) => {
        for await (const _ of cluster.db.scan({ prefix: keyPrefix(path), limit: 1 })) return true;
        return false;
      },
    };
    return keyspace as JobStorage; // it has no files
  }

  diskOf(node: string): Set<string> {
    const disk = this.disks.get(node) ?? new Set();
    this.disks.set(node, disk);
    return disk;
  }

  #runsOf(node: string): NodeRuns {
    const disk = this.diskOf(node);
    const below = (job: string): readonly string[] => [...disk].filter((run) => run.startsWith(`${job}/`));
    return {
      jobs: () => Promise.resolve([...new Set([...disk].map((run) => run.split("/")[0] ?? ""))]),
      remove: (job, attempt) => {
        disk.delete(`${job}/${attempt}`);
        return Promise.resolve();
      },
      removeStages: (job, before) => {
        for (const run of below(job)) {
          if (stageOf(run) < before && disk.delete(run)) this.lost.add(run); // a late reduce may still look for it
        }
        return Promise.resolve();
      },
    };
  }

  readonly #nodes = new Map<SagaProcess, string>();

  #watched(workStore: WorkStore): WorkStore {
    const [claim, append] = [workStore.claim.bind(workStore), workStore.append.bind(workStore)];
    workStore.claim = async (...given) => {
      const claimed = await claim(...given);
      this.epochs.newest = Math.max(this.epochs.newest, claimed?.mastership.epoch ?? 0);
      return claimed;
    };
    workStore.append = async (master, stage, from, entries) => {
      await append(master, stage, from, entries);
      if (entries.some(({ type }) => type === "winner")) this.epochs.progressed = master.epoch;
    };
    return workStore;
  }

  /** Some calls are carried out, and their response is lost. */
  #unsure(workStore: WorkStore): WorkStore {
    return new Proxy(workStore, {
      get: (target, name) => {
        const member: unknown = Reflect.get(target, name);
        if (typeof member !== "function") return member;
        return async (...given: readonly unknown[]) => {
          if (name === "assign" && this.assignError !== undefined) throw this.assignError;
          const isLost = (oneIn: number): boolean => !this.isReliable && this.prng.below(oneIn) === 0;
          if (name === "print" && isLost(4)) throw new AlthingError("UNREACHABLE", "Cannot reach the node");
          const answer: unknown = await member.apply(target, given);
          if (workStoreWrites.has(String(name)) && isLost(name === "print" ? 4 : 30))
            throw new AlthingError("OUTCOME_UNKNOWN", `Cannot determine whether ${String(name)} was carried out`);
          return answer;
        };
      },
    });
  }

  async pass(process: SagaProcess): Promise<void> {
    const fault = this.faults.find(({ at }) => at === this.points);
    this.points++;
    if (fault?.type === "death") {
      process.die();
      this.rig.clock.timer(80, () => void this.start(this.#nodes.get(process) ?? ""));
    }
    if (fault?.type === "pause") {
      process.pause(fault.forMs);
      this.awakeMs = Math.max(this.awakeMs, this.rig.clock.monotonicMs() + fault.forMs);
    }
    await process.awake();
  }

  /** `rows`: the output goes there. */
  async submit(
    id: string,
    stages = 2,
    rows: string | null = null,
    {
      maxAttempts = 100,
      sorted = 0,
      priority = 1,
      dies = false,
      readsRows = false,
      pointer,
      loadsTable = false,
    }: {
      readonly maxAttempts?: number;
      readonly sorted?: number;
      readonly priority?: number;
      /** The submitter, before the job is there. */
      readonly dies?: boolean;
      /** Each stage, instead of files. */
      readonly readsRows?: boolean;
      readonly pointer?: string;
      readonly loadsTable?: boolean;
    } = {},
  ): Promise<JobHeader> {
    const staging = `out/.althing-job-${id}`;
    const header: JobHeader = {
      id,
      name: id,
      createdMs: Math.floor(this.rig.clock.wallMs()),
      stages: Array.from({ length: stages }, (_, i) => ({
        ...stage(`stage ${i}`, i === sorted),
        outputs: i === 0 && rows === null && !loadsTable ? { seen: "" } : {}, // it must be there also if it is not the last stage
        asRows: rows !== null && i === stages - 1,
      })),
      inputs: Array.from({ length: stages }, (_, i) => [
        readsRows || i === 0 ? [{ type: readsRows ? "keyspace" : "cluster", path: "in" }] : null,
      ]),
      output: { type: "cluster", path: rows === null && !loadsTable ? `out/${id}` : `${staging}/rows` },
      rows,
      ...(loadsTable ? { sink: { type: "keyspace", path: "table:t", mode: "append" } as const } : {}),
      ...(pointer === undefined ? {} : { pointer }),
      staging,
      programHash: "",
      params: {},
      partitions: null,
      memoryMb: 64,
      maxAttempts,
      taskTimeoutMs: 2_000,
      priority,
      compress: false,
    };
    await this.cluster.until(this.jobStore.beginUpload(header));
    this.files.write(`${staging}/program.json`, "");
    if (dies) return header;
    await this.cluster.until(this.jobStore.submit(header));
    return header;
  }

  /** Lets time pass until the job has ended. */
  async ended(id: string, boundMs = 60_000): Promise<JobView> {
    for (let ms = 0; ms < boundMs; ms += 100) {
      await this.cluster.pass(100);
      const view = await this.cluster.until(this.jobStore.view(id));
      if (view !== undefined && view.state.status !== "running") return view;
    }
    throw new Error(`the job ${id} does not end`);
  }
}

/** Runs tasks in no process at all. They take some time, and some of them die. */
class MemoryProcesses implements JobProcesses {
  readonly #world: JobNodes;
  readonly #process: SagaProcess;
  readonly #node: string;
  readonly #job: string;
  readonly #print: (line: string) => void;
  readonly #names = new Set<string>();
  /** Those whose task hangs. */
  readonly #stuck = new Set<string>();
  #user: ExecutorListener | undefined;
  #count = 0;
  #size = 0;
  #earlyExits = 0;
  #isClosed = false;

  constructor(world: JobNodes, process: SagaProcess, node: string, job: string, print: (line: string) => void) {
    this.#print = print;
    this.#world = world;
    this.#process = process;
    this.#node = node;
    this.#job = job;
  }

  use(user: ExecutorListener): void {
    this.#user = user;
  }

  resize(size: number): void {
    this.#size = size;
    while (this.#names.size < size && !this.#isClosed) {
      const name = `e${this.#count++}`;
      this.#names.add(name);
      this.#later(name, 10, () => {
        if (this.#world.sickNodes.get(this.#node) === "start") {
          this.#names.delete(name);
          this.#user?.onLost(name, "spawn EAGAIN");
          if (++this.#earlyExits < 3) this.resize(this.#size); // as `ExecutorPool` does
        } else this.#user?.onJoined(name, "here");
      });
    }
  }

  stop(name: string): void {
    this.#names.delete(name);
    this.resize(this.#size);
  }

  close(): void {
    this.#isClosed = true;
    this.#names.clear();
  }

  send(name: string, order: TaskCommand): void {
    for (const line of this.#world.linesOf(order.attempt)) {
      this.#world.printed.push(line);
      this.#print(line);
    }
    const how = this.#world.onOrder(order);
    const { attempt, taskKey } = order;
    if (this.#stuck.has(name)) this.#world.violations.push(`job-master/own-executors: ${attempt} goes to a busy one`);
    if (how === "hangs") this.#stuck.add(name);
    if (typeof how === "number") {
      const report: TaskReport = { type: "progress", attempt, fraction: 0.5, records: 1, bytes: how };
      this.#later(name, 1, () => this.#user?.onReport(name, report));
    } else if (how !== undefined) {
      const report: TaskReport =
        how === "hangs"
          ? { type: "progress", attempt, fraction: 0.5, records: 1, bytes: 1 }
          : {
              type: "done",
              attempt,
              output: { runs: [], stored: [], files: [] },
              counters: { [taskKey.repeat(200_000)]: 1 },
            };
      this.#later(name, 10, () => this.#user?.onReport(name, report));
      return;
    }
    const fate = this.#world.prng.below(40);
    const ms = typeof how === "number" ? 400 : 10; // there must be time to tell
    this.#later(name, ms + this.#world.prng.below(60), () => {
      if (fate === 0 && !this.#world.isReliable) {
        this.#names.delete(name);
        this.#user?.onLost(name, "killed");
        this.resize(this.#size);
      } else void this.#do(name, order);
    });
  }

  async #do(name: string, order: TaskCommand): Promise<void> {
    if (order.type === "align") {
      this.#user?.onReport(name, { type: "aligned", starts: order.splits.map(({ start }) => ({ start })) });
      return;
    }
    if (order.type === "sample") {
      if (this.#world.sickNodes.get(this.#node) === "sample") this.#fail(name, order.attempt, "read EIO", undefined);
      else this.#user?.onReport(name, { type: "sampled", bounds: [Uint8Array.of(7, 200)] });
      return;
    }
    const { attempt } = order;
    const { files, violations } = this.#world;
    const folder = `${order.output.path}/${attempt}`;
    if (order.type === "map") {
      const { partitioning } = order;
      const isRight =
        partitioning?.type === "job" || (partitioning?.type === "ranges" && partitioning.bounds[0]?.join() === "7,200");
      if (!isRight) violations.push(`${attempt} does not know the bounds`);
      // A node may stand still until others have finished the job and removed its stages. Then its task fails, as a
      // real one does (seed 1139).
      const isPublished = files.below(`out/${this.#job}`).length > 0;
      if (isPublished && order.splits.some(({ file }) => !files.has(file.path))) {
        this.#fail(name, attempt, "its input is gone", undefined);
        return;
      }
      for (const { file } of order.splits) {
        if (!files.has(file.path)) violations.push(`${attempt} has no input ${file.path}`);
      }
      const before = order.splits.map(({ file }) => file.path).filter((path) => path.includes("/stage-"));
      if (new Set(before.map((path) => files.text(path))).size > 1)
        violations.push(
          `job/same-map-attempt: ${attempt} reads ${before.join()}, whose tasks have read different attempts`,
        );
      if (this.#world.fullNodes.has(this.#node) || (this.#world.hasBadDisks && this.#world.prng.below(10) === 0)) {
        this.#world.seen.fullDisks++;
        this.#fail(name, attempt, "the disk is full", undefined);
        return;
      }
      this.#world.diskOf(this.#node).add(`${this.#job}/${attempt}`);
      await this.#process.awake();
      this.#user?.onReport(name, {
        type: "done",
        attempt,
        output: { runs: [], stored: ["run-0"], files: [] },
        counters: { [order.taskKey]: 1 },
      });
      return;
    }
    const lost = this.#read(order);
    if (lost !== undefined) {
      this.#fail(name, attempt, "a run is lost", lost);
      return;
    }
    const read = order.stored.map((map) => map.attempt).join(" ");
    const row = { key: order.partition, value: read };
    files.write(`${folder}/part`, order.asRows === true ? `${JSON.stringify(row)}\n` : read);
    const hasSeen = order.taskKey.startsWith("0/") && order.asRows !== true;
    if (hasSeen) files.write(`${folder}/to-seen`, read);
    await this.#process.awake();
    if (!this.#names.has(name)) return;
    this.#user?.onReport(name, {
      type: "done",
      attempt,
      output: { runs: [], stored: [], files: hasSeen ? ["part", "to-seen"] : ["part"] },
      counters: { [order.taskKey]: 1 },
    });
  }

  /** Undefined: all runs are there. */
  #read({ attempt, stored }: TaskCommand & { readonly type: "reduce" }): LostRuns | undefined {
    const { prng, hasBadDisks, lost, seen, violations } = this.#world;
    for (const { node, attempt: map } of stored) {
      const run = `${this.#job}/${map}`;
      if (hasBadDisks && node !== this.#node && prng.below(6) === 0) {
        seen.awayNodes++;
        return { type: "node", node };
      }
      if (hasBadDisks && prng.below(6) === 0) {
        lost.add(run);
        this.#world.diskOf(node).delete(run);
      }
      if (this.#world.diskOf(node).has(run)) continue;
      if (!lost.has(run)) violations.push(`${attempt} misses ${run}`);
      seen.lostRuns++;
      return { type: "attempt", attempt: map };
    }
    return undefined;
  }

  #fail(name: string, attempt: string, reason: string, lost: LostRuns | undefined): void {
    if (this.#names.has(name)) this.#user?.onReport(name, { type: "failed", attempt, reason, isFinal: false, lost });
  }

  #later(name: string, ms: number, work: () => void): void {
    this.#process.clock.timer(ms, () => {
      if (this.#names.has(name)) work();
    });
  }
}

class MemoryFiles implements JobStorage {
  readonly #clock: Clock;
  readonly #files = new Map<string, { readonly text: string; readonly size: number }>();
  /** A folder that cannot be removed. */
  undeletable: string | undefined;
  onRemove: (path: string) => Promise<void> | undefined = () => undefined;
  onRead: (path: string) => void = () => undefined;
  onRemoved: (path: string) => void = () => undefined;
  onRename: () => Promise<void> = () => Promise.resolve();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  write(path: string, text: string, size: number = text.length): void {
    this.#files.set(path, { text, size });
  }

  has(path: string): boolean {
    return this.#files.has(path);
  }

  text(path: string): string {
    return this.#files.get(path)?.text ?? "";
  }

  below(path: string): readonly string[] {
    return [...this.#files.keys()].filter((name) => name.startsWith(`${path}/`)).sort();
  }

  async list(path: string): Promise<readonly StoredFile[]> {
    await this.#moment();
    return this.below(path).map((name) => ({ path: name, size: this.#files.get(name)?.size ?? 0, version: "" }));
  }

  async exists(path: string): Promise<boolean> {
    await this.#moment();
    return this.has(path) || this.below(path).length > 0;
  }

  async renameFile(from: string, to: string): Promise<void> {
    await this.#moment();
    await this.onRename();
    const file = this.#files.get(from);
    if (file === undefined) throw new AlthingError("NOT_FOUND", `Cannot rename ${from}: it is not there`);
    this.#files.delete(from);
    this.#files.set(to, file);
  }

  async renameFolder(from: string, to: string): Promise<void> {
    await this.#moment();
    if (this.below(to).length > 0) throw new AlthingError("ALREADY_EXISTS", `Cannot write ${to}: it exists`);
    if (this.below(from).length === 0) throw new AlthingError("NOT_FOUND", `Cannot rename ${from}: it is not there`);
    for (const name of this.below(from)) {
      this.#files.set(to + name.slice(from.length), this.#files.get(name) ?? { text: "", size: 0 });
      this.#files.delete(name);
    }
  }

  async removeFolder(path: string): Promise<void> {
    await this.#moment();
    await this.onRemove(path);
    if (path === this.undeletable) throw new AlthingError("ACCESS_DENIED", `Cannot remove ${path}: it is kept`);
    for (const name of this.below(path)) this.#files.delete(name);
    this.onRemoved(path);
  }

  async *read({ path }: StoredFile): AsyncGenerator<Uint8Array> {
    await this.#moment();
    this.onRead(path);
    yield new TextEncoder().encode(this.text(path));
  }

  put(): Promise<void> {
    return Promise.reject(new Error("these tasks have no disk"));
  }

  close(): void {
    // nothing is open
  }

  #moment(): Promise<void> {
    return new Promise((resolve) => void this.#clock.timer(2, resolve));
  }
}
