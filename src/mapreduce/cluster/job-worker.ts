/**
 * A process on a node that runs tasks of the cluster's jobs, and is the master of some of them. It is a liveness
 * session (`database/liveness.ts`). When that expires, other workers take over its jobs and tasks.
 * Source  Ghodsi et al. 2011 (max-min fairness), for one kind of resource: slots.
 *
 * job-worker/slot-limit. At most `slots` executors run here, across all jobs.
 * job-worker/fair-share. A slot goes to the job with the fewest executors in the cluster relative to its priority, if
 *     it has tasks for more. Slots move from a job with many to one with few when a task ends.
 * job-worker/rejoin. A worker that was ended kills its executors and rejoins under a new id.
 * job-worker/staging-cleanup. When a job has ended, each worker that ran its tasks removes the job's folder again: a
 *     task may have written there after the master removed it. A worker may die before that, so a new one also does it
 *     for the most recent jobs. Polls do not wait for a removal, because the folder's tablet may have no quorum.
 * job-worker/program-failure. A job whose functions cannot be fetched does not block other jobs on this worker: a slow
 *     fetch continues in the background. If its program is missing or was changed, or the job is denied access to it
 *     twice, the job ends.
 * job-worker/start-failure. If a job's processes exit before they are ready, or its directory cannot be written, the
 *     cause may be this node. The worker releases the slot and retries later. The job fails only after
 *     `UNSERVED_LEASES` without an executor on any node.
 * job-worker/map-output-cleanup. Map output on this node's disk is removed when its stage or job has ended, also by the
 *     next worker after a restart.
 * job-worker/three-crashes. A job may be what ends its nodes. It fails once three of its masters have died without a
 *     task finishing in between. A master that shuts down does not count.
 * job-worker/log-once. Each printed line appears in the job's log once: a failed write is retried with the same key.
 * job-worker/failure-isolation. A job with invalid rows or a failing master fails. The worker and other jobs continue.
 *
 * Example for job-worker/fair-share: a job with 1,000 tasks has all 3 slots of the cluster. A user submits one with 2
 * tasks. The next task that ends gives its slot to the second job, which has none; the one after does not, because 1:2
 * is as fair as 2:1.
 */
import { AlthingError, messageOf } from "../../base/errors.ts";
import { ExpiryTracker, LivenessSession, newSessionId } from "../../database/liveness.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Random } from "../../ports/random.ts";
import type { StorageLocation } from "../job-storage.ts";
import { SPLIT_BYTES_MIN } from "../master/plan-splits.ts";
import { JobMaster, type MasterPorts, removeAll } from "./job-master.ts";
import type { JobHeader, JobView, TimedLine } from "./job-rows.ts";
import { ABANDONED_MS, ignoreInvalidRow, type JobStore } from "./job-store.ts";
import { type JobProcesses, JobTasks, type TasksPorts } from "./job-tasks.ts";
import type { JobTimings } from "./job-timings.ts";
import type { NodeRuns } from "./node-runs.ts";
import { PollPause } from "./poll-pause.ts";
import { breaksJob } from "./row-schemas.ts";
import { finalFailure, isReplaced, type PollResult, type WorkerView, type WorkStore } from "./work-store.ts";

export interface WorkerPorts {
  readonly workStore: WorkStore;
  readonly jobStore: JobStore;
  readonly clock: Clock;
  readonly random: Random;
  readonly storages: MasterPorts["storages"];
  readonly sinkOf: MasterPorts["sinkOf"];
  readonly runs: NodeRuns;
  /** Writes a line to the node's log. */
  readonly warn: (text: string) => void;
  /**
   * Called at each poll with all jobs that this worker may handle. Resolves with the reason for each one that must
   * fail, by id. `storages` may be used only for the others. Absent: all jobs may run.
   */
  readonly authorize?: (jobs: readonly JobHeader[]) => Promise<ReadonlyMap<string, string>>;
  /** Whether an ended job must outlast its retention, because a saga has yet to record its result. */
  readonly isHeld?: (job: string) => Promise<boolean>;
  /** Fetches the functions of the job, and prepares processes that run them. */
  readonly openProcesses: (job: JobHeader, print: (line: string) => void) => Promise<JobProcesses>;
}

export interface WorkerSettings {
  readonly node: string;
  readonly slots: number;
  readonly timings: JobTimings;
  readonly retentionMs: number;
}

interface JobLines {
  count: number;
  waiting: TimedLine[];
  /** The last row, until its write is acknowledged. */
  sending: { readonly number: number; readonly lines: readonly TimedLine[] } | undefined;
}

/** job-worker/program-failure: a call of `openProcesses` whose result has not been used. */
interface Opening {
  readonly processes: Promise<JobProcesses>;
  isSettled: boolean;
}

/** The maximum number of lines that this worker logs for a job. */
const LINES_MAX = 1_000;
/** Lines per row. They must fit even if each character takes six, as control characters do in JSON. */
const ROW_LINES = 100;
const REASON_CHARACTERS = 4_000;
const CRASHES_MAX = 3;
const PURGE_MS = 60_000;
/** job-worker/staging-cleanup */
const LAST_JOBS = 20;
/** The name under which executors that could not be started are reported. */
const LOADER = "loader";
/**
 * Other nodes leave a new job to its master's node for one lease, and then need time to load it
 * (job-worker/start-failure). `alone`: no other worker has slots, but one may still be starting.
 */
const UNSERVED_LEASES = { alone: 2, withOthers: 6 };
/** Without tasks, a worker polls less often by this factor. */
const IDLE_POLL_FACTOR = 3;

/**
 * A job's share with `more` additional executors: priority 3 gets three times as many as 1. The first executor does not
 * count, or a job would have to wait for the end of one whose priority exceeds the number of slots.
 */
const shareOf = ({ executors, priority }: { readonly executors: number; readonly priority: number }, more: number) =>
  (executors + more - 1) / priority;

/** The worker with the fewest masters. Others leave a new job to it for a moment: their claims would conflict. */
function firstClaimant(open: readonly JobView[], workers: readonly WorkerView[]): string | undefined {
  const led = Map.groupBy(open, ({ state }) => state.owner);
  return workers.toSorted((a, b) => (led.get(a.id)?.length ?? 0) - (led.get(b.id)?.length ?? 0))[0]?.id;
}

/** An error of the operating system, such as ENOSPC. */
const isSystemError = (error: unknown): boolean => error instanceof Error && "syscall" in error;

export class JobWorker {
  readonly #ports: WorkerPorts;
  readonly #settings: WorkerSettings;
  readonly #stop = new AbortController();
  readonly #pause = new PollPause();
  readonly #expiry: ExpiryTracker;
  readonly #masters = new Map<string, JobMaster>();
  readonly #tasks = new Map<string, JobTasks>();
  readonly #openings = new Map<string, Opening>();
  readonly #lines = new Map<string, JobLines>();
  /** job-worker/staging-cleanup: jobs that had tasks here. */
  readonly #uncleaned = new Map<string, JobHeader>();
  /** Jobs whose functions could not be fetched or started, with the time of the next attempt. */
  readonly #failed = new Map<string, number>();
  /** When this worker first saw each job. */
  readonly #firstSeenMs = new Map<string, number>();
  /** When this worker first saw an executor of each new job. */
  readonly #begunMs = new Map<string, number>();
  /** job-worker/start-failure: when each job was last seen with an executor, or else first seen. */
  readonly #servedMs = new Map<string, number>();
  /** job-worker/map-output-cleanup: the stage at the last sweep. */
  readonly #swept = new Map<string, number>();
  /** job-worker/log-once: part of the keys of log rows. It stays the same when the worker rejoins. */
  #writer: string | undefined;
  /** The log rows started, for all jobs: a job may print after its entry in `#lines` was removed. */
  #logRows = 0;
  #session: LivenessSession | undefined;
  /** The total slots of all workers. */
  #slots = 0;
  #busyMs = 0;
  #polledMs = 0;
  #purgeMs = 0;
  #isTidying = false;
  /** After a failure, `#tidy` does not run before this time. */
  #tidyMs = 0;

  constructor(ports: WorkerPorts, settings: WorkerSettings) {
    this.#ports = ports;
    this.#settings = settings;
    this.#expiry = new ExpiryTracker(ports.clock);
  }

  /** Empty while this worker has no session. */
  get #id(): string {
    return this.#session?.id ?? "";
  }

  /** Resolves when there has been no job for a while, or after `close`. */
  async run(): Promise<void> {
    const { clock, workStore } = this.#ports;
    const { timings } = this.#settings;
    const { signal } = this.#stop;
    this.#busyMs = clock.monotonicMs();
    while (!signal.aborted && (this.#isTidying || clock.monotonicMs() - this.#busyMs < timings.idleMs)) {
      let pauseMs = timings.pollMs;
      try {
        if (this.#session === undefined) await this.#join();
        await this.#poll(await workStore.poll());
        if (this.#tasks.size === 0) pauseMs *= IDLE_POLL_FACTOR; // no task depends on its latency
      } catch (error) {
        if (isReplaced(error)) this.#ended();
        else if (!(error instanceof AlthingError)) throw error;
        pauseMs = timings.failureMs;
      }
      await this.#pause.wait(clock, pauseMs, signal);
    }
    const session = this.#session;
    if (session !== undefined) await this.#print().catch(() => undefined);
    this.close();
    const led = [...this.#masters.values()].map(({ mastership }) => mastership);
    this.#drop();
    await Promise.allSettled(led.map((master) => workStore.resign(master)));
    await session?.end();
  }

  /** Polls now, because a job was submitted or has ended, or a line was printed. */
  wake(): void {
    this.#pause.wake();
  }

  /** Ends `run`. Other workers take over immediately. */
  close(): void {
    this.#stop.abort();
  }

  /** Simulates a crash. */
  kill(): void {
    this.#stop.abort();
    this.#ended();
  }

  async #join(): Promise<void> {
    const { clock, workStore, random } = this.#ports;
    const { timings, node, slots } = this.#settings;
    const [id, createdMs] = [newSessionId(random), clock.monotonicMs()];
    await workStore.join(id, { node, slots });
    const { leaseMs: ttlMs, beatMs: heartbeatMs } = timings;
    const session = new LivenessSession({ id, store: workStore, clock, createdMs, ttlMs, heartbeatMs });
    session.lost.addEventListener("abort", () => {
      if (this.#session === session) this.#ended();
    });
    this.#session = session;
  }

  async #poll({ workers, open: found, broken, stray }: PollResult): Promise<void> {
    const { workStore } = this.#ports;
    if (this.#stop.signal.aborted) return;
    if (!workers.some(({ id }) => id === this.#id)) {
      this.#ended();
      return;
    }
    for (const [job, detail] of broken) await this.#abort(job, detail);
    for (const row of stray) await this.#ports.jobStore.removeInvalid(row);
    const open = this.#ports.authorize === undefined ? found : await this.#authorized(found);
    const [nowMs, { leaseMs, pollMs }] = [this.#ports.clock.monotonicMs(), this.#settings.timings];
    if (open.length > 0) this.#busyMs = nowMs;
    // After a long gap the store may have been unavailable, so that no worker could send a heartbeat.
    if (nowMs - this.#polledMs >= leaseMs / 2) this.#expiry.grantGrace(leaseMs);
    this.#polledMs = nowMs;
    this.#expiry.retain(workers);
    const overdue = workers.filter((worker) => this.#expiry.isOverdue(worker, leaseMs));
    for (const { id, beat } of overdue) if (id !== this.#id) await workStore.end(id, beat);
    this.#slots = workers.reduce((sum, { slots }) => sum + slots, 0);
    const live = new Set(workers.map(({ id }) => id));
    const claimsFirst = firstClaimant(open, workers) === this.#id;
    for (const { header, state, summary } of open) {
      if ((summary?.executors ?? 0) > 0 || !this.#servedMs.has(header.id)) this.#servedMs.set(header.id, nowMs);
      if (this.#ageMs(header.id) < pollMs && state.epoch === 0 && !claimsFirst) continue;
      if (state.owner === this.#id ? !this.#masters.has(header.id) : !live.has(state.owner))
        await this.#forJob(header, () => this.#claim(header.id, state.owner));
    }
    const openIds = new Set(open.map(({ header }) => header.id));
    await this.#cleanUp(openIds);
    if (!this.#isTidying && nowMs >= this.#tidyMs) void this.#tidy(openIds);
    await this.#sweep(open);
    await this.#share(open, workers.length);
    await Promise.all([...this.#tasks.values()].map((tasks) => this.#forJob(tasks.header, () => tasks.poll())));
    await this.#print();
  }

  /** Fails the jobs whose submitters have lost a permission, and returns the other open ones. */
  async #authorized(open: readonly JobView[]): Promise<readonly JobView[]> {
    const known = [...open, ...this.#tasks.values(), ...this.#masters.values()];
    const headers = new Map(known.map(({ header }) => [header.id, header]));
    const denials = await this.#ports.authorize?.([...headers.values()]);
    for (const header of headers.values()) {
      const denial = denials?.get(header.id);
      if (denial === undefined) continue;
      await this.#abort(header.id, denial);
      this.#uncleaned.set(header.id, header);
    }
    return open.filter(({ header }) => denials?.has(header.id) !== true);
  }

  /** job-worker/failure-isolation */
  async #forJob(header: JobHeader, work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (!breaksJob(error)) throw error;
      await this.#abort(header.id, messageOf(error));
      this.#uncleaned.set(header.id, header);
    }
  }

  async #abort(job: string, detail: string): Promise<void> {
    const { workStore, clock, warn } = this.#ports;
    const reason = detail.slice(0, REASON_CHARACTERS);
    warn(`job ${job} failed: ${reason}`);
    await workStore.abort(job, reason, Math.floor(clock.wallMs()));
  }

  /** job-worker/failure-isolation. After an error that may be temporary the job is claimed again. */
  async #runMaster(header: JobHeader, master: JobMaster): Promise<void> {
    let hasEnded = false;
    try {
      await master.run();
      hasEnded = true; // the job, or this worker's session
      this.wake(); // its slots are free
    } catch (error) {
      if (error instanceof AlthingError && error.retry !== "never") return;
      await this.#abort(header.id, messageOf(error)).catch(() => undefined); // the next master fails in the same way
      this.#uncleaned.set(header.id, header);
    } finally {
      if (this.#masters.get(header.id) === master) {
        this.#masters.delete(header.id);
        if (!hasEnded) this.#tasks.get(header.id)?.abandonTasks(); // job-master/own-executors
      }
    }
  }

  async #cleanUp(open: ReadonlySet<string>): Promise<void> {
    for (const seen of [this.#firstSeenMs, this.#begunMs, this.#servedMs, this.#failed]) {
      for (const id of seen.keys()) if (!open.has(id)) seen.delete(id);
    }
    for (const id of this.#openings.keys()) if (!open.has(id)) this.#discardOpening(id);
    for (const [id, { waiting, sending }] of this.#lines) {
      const isActive = open.has(id) || this.#tasks.has(id) || this.#masters.has(id);
      if (!isActive && waiting.length === 0 && sending === undefined) this.#lines.delete(id);
    }
    for (const [id, tasks] of [...this.#tasks]) {
      if (open.has(id) || (await this.#runs(id))) continue;
      tasks.close();
      this.#tasks.delete(id);
      this.#uncleaned.set(id, tasks.header);
    }
  }

  /** job-worker/staging-cleanup. One removal runs at a time, and one that fails does not prevent the others. */
  async #tidy(open: ReadonlySet<string>): Promise<void> {
    const ended = [...this.#uncleaned.values()].filter(({ id }) => !open.has(id));
    let hasFailed = false;
    this.#isTidying = true;
    for (const step of [...ended.map((header) => () => this.#cleanStaging(header)), () => this.#purge()]) {
      if (this.#stop.signal.aborted) break;
      try {
        await step();
      } catch (error) {
        if (!(error instanceof AlthingError)) throw error;
        hasFailed = true;
      }
    }
    if (hasFailed) this.#tidyMs = this.#ports.clock.monotonicMs() + this.#settings.timings.leaseMs;
    this.#isTidying = false;
  }

  async #cleanStaging(header: JobHeader): Promise<void> {
    if (await this.#runs(header.id)) return;
    this.#uncleaned.delete(header.id); // first, because tasks that end during the removal add it again
    try {
      await this.#removeStaging(header.output.type, header.staging);
    } catch (error) {
      this.#uncleaned.set(header.id, header);
      throw error;
    }
  }

  /** Fails only if a retry may succeed: a directory that cannot be removed must not block other work. */
  async #removeStaging(type: StorageLocation["type"], staging: string): Promise<void> {
    try {
      await removeAll(await this.#ports.storages.at(type), staging);
    } catch (error) {
      if (error instanceof AlthingError && error.retry !== "never") throw error;
      this.#ports.warn(`${staging} is left: ${messageOf(error)}`);
    }
  }

  /** job-worker/map-output-cleanup */
  async #sweep(open: readonly JobView[]): Promise<void> {
    const { runs } = this.#ports;
    for (const job of await runs.jobs()) {
      const view = open.find(({ header }) => header.id === job);
      const stage = view?.summary?.stage ?? 0;
      if (view === undefined && !(await this.#runs(job))) {
        await runs.removeStages(job, Number.POSITIVE_INFINITY);
        this.#swept.delete(job);
      } else if (stage > (this.#swept.get(job) ?? 0)) {
        await runs.removeStages(job, stage);
        this.#swept.set(job, stage);
      }
    }
  }

  /** Checks the job's state, because a poll returns only a limited number of open jobs. */
  async #runs(job: string): Promise<boolean> {
    return (await this.#ports.jobStore.view(job).catch(ignoreInvalidRow))?.state.status === "running";
  }

  async #claim(job: string, from: string): Promise<void> {
    const { workStore } = this.#ports;
    const claimed = await workStore.claim(this.#id, job, from);
    if (claimed === undefined || this.#stop.signal.aborted) return;
    if (claimed.crashes >= CRASHES_MAX) {
      this.#uncleaned.set(job, claimed.header);
      const next = "check the logs of those nodes, and submit it again";
      return await this.#abort(job, `${CRASHES_MAX} nodes or workers in a row have ended while they led it; ${next}`);
    }
    const slots = (): number => this.#slots;
    const { timings } = this.#settings;
    const runHere: MasterPorts["runHere"] = (executor, command) => {
      const own = `${this.#id}/`;
      // After its end, its successor may have sent a newer command.
      if (!executor.startsWith(own) || this.#masters.get(job) !== master) return false;
      return this.#tasks.get(job)?.run(executor.slice(own.length), command) === true;
    };
    const master: JobMaster = new JobMaster(
      { ...this.#ports, timings, slots, runHere, log: (id, line) => this.#log(id, line) },
      claimed,
    );
    this.#masters.set(job, master);
    void this.#runMaster(claimed.header, master);
  }

  /** job-worker/slot-limit, job-worker/fair-share */
  async #share(open: readonly JobView[], workers: number): Promise<void> {
    const here = (id: string): number => this.#tasks.get(id)?.slots ?? 0;
    const jobs = open.map(({ header, summary }) => ({
      header,
      executors: Math.max(summary?.executors ?? 0, here(header.id), this.#leftToMaster(header.id, summary)),
      needed: summary?.needed ?? 1,
      priority: header.priority,
    }));
    const nowMs = this.#ports.clock.monotonicMs();
    const underserved = jobs
      .filter(({ header, executors, needed }) => executors < needed && nowMs >= (this.#failed.get(header.id) ?? 0))
      .filter(({ header }) => this.#openings.get(header.id)?.isSettled !== false)
      .sort((a, b) => {
        const shares = shareOf(a, 1) - shareOf(b, 1);
        return shares === 0 ? b.priority - a.priority : shares;
      });
    const [next] = underserved;
    if (next === undefined) return;
    const used = [...this.#tasks.values()].reduce((sum, { slots }) => sum + slots, 0);
    if (used < this.#settings.slots) {
      await this.#forJob(next.header, () => this.#grow(next.header));
      return;
    }
    const largest = jobs.filter(({ header }) => here(header.id) > 0).sort((a, b) => shareOf(b, 0) - shareOf(a, 0))[0];
    if (largest === undefined || shareOf(next, 1) >= shareOf(largest, 0)) return;
    // All workers see the same, slightly stale numbers. Randomize, so that about one slot moves before they change.
    const { pollMs, progressMs } = this.#settings.timings;
    const isChosen = this.#ports.random.unit() < pollMs / (progressMs * workers);
    if (isChosen && ![...this.#tasks.values()].some((tasks) => tasks.isShrinking))
      this.#tasks.get(largest.header.id)?.shrink();
  }

  /**
   * The executors of a new job that its master's node starts: the first, or a small job would start a process on every
   * node. With little input it briefly gets all, because a task on another node waits for two polls.
   */
  #leftToMaster(job: string, summary: JobView["summary"]): number {
    const [ageMs, { leaseMs, progressMs }] = [this.#ageMs(job), this.#settings.timings];
    if (this.#masters.has(job) || ageMs >= leaseMs) return 0;
    const nowMs = this.#ports.clock.monotonicMs();
    const ranMs = (summary?.executors ?? 0) === 0 ? 0 : nowMs - this.#begunMs.getOrInsert(job, nowMs);
    return ranMs < progressMs && (summary?.inputBytes ?? 0) < SPLIT_BYTES_MIN ? Number.POSITIVE_INFINITY : 1;
  }

  /** The time since this worker first saw the job. */
  #ageMs(job: string): number {
    const nowMs = this.#ports.clock.monotonicMs();
    return nowMs - this.#firstSeenMs.getOrInsert(job, nowMs);
  }

  async #grow(job: JobHeader): Promise<void> {
    const worker = this.#id;
    let tasks = this.#tasks.get(job.id);
    if (tasks === undefined) {
      const { workStore, clock, storages, runs } = this.#ports;
      const { timings } = this.#settings;
      const storage = await storages.at(job.output.type);
      const opening = this.#openings.get(job.id) ?? (await this.#open(job));
      if (!opening.isSettled || !this.#openings.delete(job.id)) return;
      let processes: JobProcesses;
      try {
        processes = await opening.processes;
      } catch (error) {
        if (error instanceof AlthingError) await this.#reject(job, error);
        else if (!isSystemError(error) || this.#startFailed(job.id, messageOf(error))) throw error;
        return;
      }
      if (this.#id !== worker || this.#stop.signal.aborted) {
        processes.close();
        return;
      }
      const onReported = (): void => this.#masters.get(job.id)?.wake();
      const take: TasksPorts["take"] = (...report) => this.#masters.get(job.id)?.take(...report) === true;
      const ports = { workStore, clock, timings, storage, runs, take, onReported, onEnded: () => this.#ended() };
      const onStartFailed = (reason: string): boolean => this.#startFailed(job.id, reason);
      tasks = new JobTasks({ ...ports, onStartFailed }, worker, job, processes);
      this.#tasks.set(job.id, tasks);
    }
    tasks.grow();
  }

  /** job-worker/program-failure. Waits so briefly that the poll counts as no gap. */
  async #open(job: JobHeader): Promise<Opening> {
    const processes = this.#ports.openProcesses(job, (line) => this.#log(job.id, line));
    const opening: Opening = { processes, isSettled: false };
    this.#openings.set(job.id, opening);
    await new Promise<void>((resolve) => {
      const late = this.#ports.clock.timer(this.#settings.timings.leaseMs / 5, resolve);
      void Promise.allSettled([processes]).then(() => {
        opening.isSettled = true;
        late.cancel();
        resolve();
      });
    });
    return opening;
  }

  #discardOpening(job: string): void {
    void this.#openings
      .get(job)
      ?.processes.then((processes) => processes.close())
      .catch(() => undefined); // nothing was opened
    this.#openings.delete(job);
  }

  /** job-worker/start-failure. True: the job must fail. */
  #startFailed(job: string, reason: string): boolean {
    const { node, slots, timings } = this.#settings;
    const nowMs = this.#ports.clock.monotonicMs();
    this.#failed.set(job, nowMs + timings.leaseMs);
    this.#log(job, `Cannot start a process of the job on node ${node}: ${reason}`);
    const leases = this.#slots > slots ? UNSERVED_LEASES.withOthers : UNSERVED_LEASES.alone;
    return this.#polledMs - (this.#servedMs.get(job) ?? nowMs) >= leases * timings.leaseMs;
  }

  /** job-worker/program-failure */
  async #reject({ id }: JobHeader, { code, message }: AlthingError): Promise<void> {
    const { clock, workStore } = this.#ports;
    // This node may have cached a bucket policy that was corrected a moment ago.
    const isDeniedAgain = code === "ACCESS_DENIED" && this.#failed.has(id);
    this.#failed.set(id, clock.monotonicMs() + this.#settings.timings.leaseMs);
    this.#log(id, message);
    if (code !== "DATA_CORRUPT" && code !== "NOT_FOUND" && !isDeniedAgain) return; // it may be transient
    await workStore.offer(this.#id, id, LOADER);
    await workStore.report(this.#id, id, LOADER, { number: 0, message: finalFailure(message), leaves: true });
  }

  #log(job: string, line: string): void {
    const lines = this.#lines.getOrInsertComputed(job, () => ({ count: 0, waiting: [], sending: undefined }));
    if (lines.count++ >= LINES_MAX) return;
    lines.waiting.push([Math.floor(this.#ports.clock.wallMs()), line.slice(0, 1_000)]);
    this.wake(); // a small job may end before the next poll, and its submitter would miss the line
  }

  /** job-worker/log-once */
  async #print(): Promise<void> {
    this.#writer ??= this.#ports.random.bytes(8).toHex();
    for (const [job, lines] of this.#lines) {
      while (lines.sending !== undefined || lines.waiting.length > 0) {
        const row = (lines.sending ??= { number: ++this.#logRows, lines: lines.waiting.splice(0, ROW_LINES) });
        await this.#ports.workStore.print(this.#id, job, { writer: this.#writer, number: row.number }, row.lines);
        lines.sending = undefined;
      }
    }
  }

  async #purge(): Promise<void> {
    const { clock, jobStore } = this.#ports;
    const nowMs = clock.monotonicMs();
    if (nowMs < this.#purgeMs) return;
    if (this.#purgeMs === 0) {
      for (const { header, state } of await jobStore.list(LAST_JOBS)) {
        if (state.status !== "running") this.#uncleaned.set(header.id, header); // job-worker/staging-cleanup
      }
    }
    this.#purgeMs = nowMs + PURGE_MS;
    const wallMs = Math.floor(clock.wallMs());
    const held = new Set<string>(); // each call passes them again
    const isHeld = async (id: string): Promise<boolean> => {
      if (!held.has(id) && (await this.#ports.isHeld?.(id)) === true) held.add(id);
      return held.has(id);
    };
    while (await jobStore.purge(wallMs - this.#settings.retentionMs, isHeld));
    for (const { id, staging } of await jobStore.abandoned(wallMs - ABANDONED_MS)) {
      await this.#removeStaging("cluster", staging);
      await jobStore.deleteUpload(id);
    }
  }

  /** job-worker/rejoin */
  #ended(): void {
    const session = this.#session;
    this.#session = undefined;
    session?.abandon();
    this.#drop();
  }

  #drop(): void {
    for (const master of this.#masters.values()) master.kill();
    for (const [id, tasks] of this.#tasks) {
      tasks.close();
      this.#uncleaned.set(id, tasks.header);
    }
    for (const id of this.#openings.keys()) this.#discardOpening(id);
    this.#masters.clear();
    this.#tasks.clear();
  }
}
