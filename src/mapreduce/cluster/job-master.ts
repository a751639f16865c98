/**
 * The master of one cluster job: plans its stages, runs them in sequence, and ends the job. It may die at any time;
 * another node then resumes from its log.
 * Leaves  the decisions of a stage to `master/`, rows and fences to `work-store.ts`.
 *
 * job-master/delete-reports-last. A report is deleted once its consequences are durable (work-board/reports-retained).
 * job-master/end-after-cleanup. The job ends only when its output exists and all its other data is removed.
 * job-master/log-before-cleanup. The outcome of a stage, or of writing rows, is logged before anything is removed.
 * job-master/log-before-withdrawal. A failed delivery is logged before it is withdrawn, and the next master then
 *     withdraws it too. S3 cannot reject a replaced master, which would delete the output of its successor.
 * job-master/no-attempt-cleanup. The master never removes the files of an individual attempt. It may have been replaced
 *     without knowing, and the attempt may be a winner by now. Its worker removes them if its report was rejected.
 * job-master/distinct-attempts. A worker recognizes a new command by its attempt, but the planner's commands of one
 *     type all have the same. So an executor that would get two of them in a row is replaced, and so is one whose
 *     last command may have come from a previous master.
 * job-master/own-executors. An executor of the master's own worker gets a task at once, and the rows of the task are
 *     written only if it outlasts a poll. No other master can know a task without rows, so it ends with this one.
 * job-master/one-snapshot. All stages read rows in one snapshot. It is stored in the plans, so the next master holds
 *     the same one, and only a master that has seen the last stage end releases it.
 *
 * Example for job-master/no-attempt-cleanup: node 1 is the master and stalls. Node 2 takes over, continues attempt 7,
 * and chooses it as the winner. Node 1 wakes up, finds attempt 7 unresponsive for minutes, and would remove a winner's
 * output.
 */
import { constantDelay } from "../../base/backoff.ts";
import { AlthingError, type ErrorCode, hasCode, isCoreError, messageOf } from "../../base/errors.ts";
import type { Clock } from "../../ports/clock.ts";
import { retry } from "../../ports/retry.ts";
import type { JobStorage, StorageLocation, Transact } from "../job-storage.ts";
import type { JobEntry, JobOutcome, RunningTask } from "../master/job-events.ts";
import { defaultJobRules } from "../master/job-machine.ts";
import { InputHold, type PlannedStage, type PlannerOptions, planStage } from "../master/stage-planner.ts";
import { namedLocationOf, type StageLog, type StagePlan, StageExecution } from "../master/stage-execution.ts";
import { type ExecutorListener, type Executors, isSkipped, type TaskCommand } from "../master/task-messages.ts";
import {
  type Delivery,
  type DeliveryFailure,
  deliverOutput,
  type OutputSink,
  type SinkLocation,
  unknownOutcome,
  withdrawOutput,
} from "../output-sink.ts";
import { storeRows, withdrawRows } from "../row-output.ts";
import { type JobHeader, type JobSummary, pack } from "./job-rows.ts";
import type { JobTimings } from "./job-timings.ts";
import { PollPause } from "./poll-pause.ts";
import { breaksJob } from "./row-schemas.ts";
import {
  type ClaimedJob,
  type ExecutorMessage,
  type ExecutorRow,
  finalFailure,
  isReplaced,
  type ReportRow,
  type WorkStore,
} from "./work-store.ts";

export interface MasterPorts {
  readonly workStore: WorkStore;
  readonly clock: Clock;
  /** `job`: each job has its own permissions, and its own access to `s3://`. */
  readonly storages: { at(type: StorageLocation["type"], job?: string): Promise<JobStorage> };
  /** Opens a sink with the permissions of a job. */
  readonly sinkOf: (location: SinkLocation, job: string) => Promise<OutputSink>;
  readonly timings: JobTimings;
  /** The number of concurrent tasks across all nodes. */
  readonly slots: () => number;
  /** Sends a command to an executor of this worker, unless it has it. False: it is not such an executor. */
  readonly runHere: (executor: string, command: TaskCommand) => boolean;
  /** Appends a line to the job's log for users. */
  readonly log: (job: string, line: string) => void;
}

type Stage = Pick<StagePlan, "stage" | "description" | "output">;

type Assignment = readonly [executor: string, task: RunningTask, command: TaskCommand];

interface KnownExecutor {
  readonly node: string;
  /** The task that a previous master assigned to it. The first `ExecutorListener` receives it. */
  running: RunningTask | undefined;
  /** The number of the last progress report received. */
  progress: number;
  /** The attempt of the last command that this master has sent to it. */
  attempt?: string;
  /** Whether that command came from the planner. */
  isPlanning?: boolean;
  /** job-master/own-executors: its task, until that has ended or its rows are being written. */
  unwritten?: { readonly assignment: Assignment; readonly sentMs: number } | undefined;
}

/** Other nodes may still be starting their workers, and too few tasks would leave them without work. */
const SLOTS_MIN = 3;
/** Planning is retried after transient errors, up to this many attempts. */
const PLANS_MAX = 10;
/** The outcome of a stage is one row, and so is the state of the job. */
const COUNTER_BYTES_MAX = 1_000_000;
/** A larger report is written as a row, which shows whether it fits into one. */
const UNWRITTEN_CHARACTERS_MAX = 100_000;

export class JobMaster implements Executors {
  readonly #ports: MasterPorts;
  readonly #claimed: ClaimedJob;
  readonly #hold: InputHold;
  readonly #cancel = new AbortController();
  readonly #pause = new PollPause();
  readonly #stop = new AbortController();
  readonly #known = new Map<string, KnownExecutor>();
  /** Stopped executors whose rows still exist. */
  readonly #stopping = new Set<string>();
  /** The executors at the first poll. Only they can have had a command of a previous master. */
  #inherited: ReadonlySet<string> | undefined;
  #listener: ExecutorListener | undefined;
  #stopped: string[] = [];
  #assigned: Assignment[] = [];
  #isFlushing = false;
  /** One write at a time, or the retry of an executor's command could replace its next one. */
  #writing = Promise.resolve();
  /** Why reports can no longer be collected, or commands written. */
  #failure: { readonly error: unknown } | undefined;
  #stage: { readonly run: StageExecution; readonly index: number; readonly inputBytes: number } | undefined;
  #last: JobSummary | undefined;
  /** Reports that were received but not cleared yet. */
  readonly #received = new Set<string>();

  constructor(ports: MasterPorts, claimed: ClaimedJob) {
    const storages = { at: (type: StorageLocation["type"]) => ports.storages.at(type, claimed.header.id) };
    this.#ports = { ...ports, storages };
    this.#claimed = claimed;
    this.#hold = new InputHold(storages);
  }

  get header(): JobHeader {
    return this.#claimed.header;
  }

  get mastership(): ClaimedJob["mastership"] {
    return this.#claimed.mastership;
  }

  /** Resolves when the job has ended or has another master. Fails if it cannot continue, as after an invalid row. */
  async run(): Promise<void> {
    const collecting = this.#collectAll();
    try {
      const { workStore, clock, storages } = this.#ports;
      const { header, mastership, plans } = this.#claimed;
      const storage = await storages.at(header.output.type);
      await this.#hold.adopt(plans.flatMap(({ splits }) => splits.flat())); // job-master/one-snapshot
      const ofStages = await this.#runStages();
      await this.#hold.end();
      const outcome = await this.#publish(storage, ofStages);
      await this.#removeAll(storage);
      const end = {
        status: outcome.type,
        reason: outcome.type === "failed" ? outcome.reason : null,
        counters: outcome.type === "done" ? outcome.counters : {},
        endedMs: Math.floor(clock.wallMs()),
      };
      await this.#retry(() => workStore.finish(mastership, end));
    } catch (error) {
      if (!isReplaced(error) && !this.#stop.signal.aborted) throw error;
    } finally {
      this.#hold.leave();
      this.kill();
      await collecting;
    }
    if (this.#failure !== undefined) throw this.#failure.error;
  }

  /** Simulates a crash. */
  kill(): void {
    this.#stop.abort();
    this.#stage?.run.abandon(closedError()); // first, because the next line would cancel the job
    this.#cancel.abort();
  }

  /** job-master/end-after-cleanup. A failed removal must not keep the job from ending. */
  async #removeAll(storage: JobStorage): Promise<void> {
    const { id, staging } = this.#claimed.header;
    try {
      await this.#retry(() => removeAll(storage, staging));
    } catch (error) {
      if (isReplaced(error) || this.#stop.signal.aborted || !(error instanceof AlthingError)) throw error;
      this.#ports.log(id, `${staging} is left: ${error.message}`);
    }
  }

  /** Writing rows or a sink is logged as an extra stage after the last one (job-master/log-before-cleanup). */
  async #publish(storage: JobStorage, ofStages: JobOutcome): Promise<JobOutcome> {
    const { header, logs } = this.#claimed;
    const { rows, sink, stages } = header;
    const target = rows ?? sink;
    if (ofStages.type !== "done" || target === undefined) return ofStages;
    const logged = logs[stages.length]?.find((entry) => entry.type === "ended")?.outcome;
    if (logged?.type === "done" || (logged !== undefined && typeof target === "string")) return logged;
    const other =
      typeof target === "string" ? this.#storeRows(storage, target) : this.#deliver(storage, target, logged);
    const outcome = (await other) ?? ofStages;
    await this.#logOutcome(outcome);
    return outcome;
  }

  /** Replaces the entry of the extra stage. */
  #logOutcome(outcome: JobOutcome): Promise<void> {
    const { header, mastership } = this.#claimed;
    const { workStore } = this.#ports;
    return this.#retry(() => workStore.append(mastership, header.stages.length, 0, [{ type: "ended", outcome }]));
  }

  /** output-sink/known-outcome. `logged`: the failure of a previous master. Undefined: the output is complete. */
  async #deliver(
    storage: JobStorage,
    location: SinkLocation,
    logged: DeliveryFailure | undefined,
  ): Promise<JobOutcome | undefined> {
    const { header } = this.#claimed;
    const { clock, sinkOf } = this.#ports;
    const sink = await this.#retry(() => sinkOf(location, header.id));
    const asMaster: Delivery["asMaster"] = async (withdraw, failure) => {
      await this.#logOutcome(failure); // job-master/log-before-withdrawal
      return await (location.type === "s3" ? withdraw() : this.#retry(withdraw)); // another S3 may never return
    };
    const output = { storage, folder: header.output.path };
    const delivery = { job: header.id, output, clock, signal: this.#cancel.signal, asMaster };
    try {
      const outcome = await (logged === undefined
        ? deliverOutput(sink, delivery)
        : withdrawOutput(sink, delivery, logged));
      return outcome.type === "done" ? undefined : outcome;
    } catch (error) {
      if (isReplaced(error) || this.#stop.signal.aborted) throw error;
      return { type: "failed", reason: unknownOutcome(location.path, error) };
    }
  }

  /**
   * Writes the output rows (row-output/receipt). It cannot be cancelled: a previous master may have written the last
   * row. Undefined: all rows exist.
   */
  async #storeRows(storage: JobStorage, prefix: string): Promise<JobOutcome | undefined> {
    const { header, mastership } = this.#claimed;
    const { output } = header;
    const { workStore } = this.#ports;
    const target = { job: header.id, prefix, pointer: header.pointer };
    // A replaced master writes no rows: users may have modified them since.
    const transact: Transact = (work) => this.#retry(() => workStore.asMaster(mastership, work));
    try {
      await this.#retry(() => storeRows(storage, output.path, target, transact));
      return undefined;
    } catch (error) {
      if (isReplaced(error) || this.#stop.signal.aborted) throw error;
      // If this is not the master any more, the next write fails too
      const reason = await withdrawRows(error, target, transact);
      return reason === undefined ? undefined : { type: "failed", reason };
    }
  }

  // Stages

  async #runStages(): Promise<JobOutcome> {
    const { header } = this.#claimed;
    let outcome: JobOutcome = { type: "done", counters: {} };
    let before: StorageLocation | undefined;
    for (const [stage, description] of header.stages.entries()) {
      if (outcome.type === "done" && isSkipped(header.stages, stage, outcome.counters)) continue;
      const isLast = stage === header.stages.length - 1;
      const output = isLast ? header.output : { ...header.output, path: `${header.staging}/stage-${stage}` };
      outcome = await this.#runStage({ stage, description, output }, before);
      if (outcome.type !== "done") return outcome;
      before = output;
    }
    return outcome;
  }

  /** job-master/log-before-cleanup */
  async #runStage(next: Stage, before: StorageLocation | undefined): Promise<JobOutcome> {
    const { stage } = next;
    const { mastership, logs } = this.#claimed;
    const entries = logs[stage] ?? [];
    const ended = entries.find((entry) => entry.type === "ended");
    if (ended !== undefined) return ended.outcome;
    let count = entries.length;
    let last = Promise.resolve();
    /** Appends are serialized: two writes with the same numbers would lose one of them. */
    const append = (added: readonly JobEntry[]): Promise<void> => {
      const write = async (): Promise<void> => {
        await this.#retry(() => this.#ports.workStore.append(mastership, stage, count, added));
        count += added.length;
      };
      last = last.then(write, write);
      return last;
    };
    try {
      const planned = await this.#planOf(next, before);
      const run = await this.#open(next, planned, { entries, append });
      this.#stage = { run, index: stage, inputBytes: planned.inputBytes };
      return await run.run();
    } catch (error) {
      if (isReplaced(error) || this.#stop.signal.aborted) throw error;
      const outcome: JobOutcome = hasCode(error, "ABORTED")
        ? { type: "cancelled" }
        : { type: "failed", reason: messageOf(error) };
      await append([{ type: "ended", outcome }]);
      return outcome;
    } finally {
      this.#listener = undefined;
      if (!this.#stop.signal.aborted) await this.#flush(); // stopped executors must be notified
    }
  }

  async #open({ stage, description, output }: Stage, planned: PlannedStage, log: StageLog): Promise<StageExecution> {
    const { header } = this.#claimed;
    const { storages, clock, timings } = this.#ports;
    const { maxAttempts, taskTimeoutMs, params, staging } = header;
    const named = namedLocationOf(header.stages, stage, staging);
    const limits = { badRecordsMax: description.badRecordsMax, counterBytesMax: COUNTER_BYTES_MAX };
    return new StageExecution(
      { stage, description, ...planned, output, staging: `${staging}/work-${stage}`, named },
      {
        params,
        rules: { ...defaultJobRules, maxAttempts, taskTimeoutMs, ...limits, elsewhereMs: timings.leaseMs },
        runsAt: "node",
        compress: header.compress,
        signal: this.#cancel.signal,
        onRetry: (task, reason) => this.#ports.log(header.id, `${task} is retried: ${reason}`),
        onWarning: (text) => this.#ports.log(header.id, text),
        discard: () => undefined, // job-master/no-attempt-cleanup
        log,
      },
      this,
      { storage: await storages.at(output.type), clock },
    );
  }

  /** Returns the plan of a previous master, or creates one. */
  async #planOf({ stage, description }: Stage, before: StorageLocation | undefined): Promise<PlannedStage> {
    const { header, plans, mastership } = this.#claimed;
    const { workStore, clock, timings } = this.#ports;
    const existing = plans[stage];
    if (existing !== undefined) return existing;
    const locations = (header.inputs[stage] ?? []).map((named) => named ?? (before === undefined ? [] : [before]));
    const ports = { ...this.#ports, executors: this, hold: this.#hold };
    const backoff = { initialDelayMs: timings.failureMs, maxDelayMs: 6 * timings.failureMs };
    const retryIf = (error: unknown): boolean => isCoreError(error) && transientCodes.has(error.code);
    return await retry(
      { clock },
      { ...backoff, maxAttempts: PLANS_MAX, signal: this.#stop.signal, retryIf },
      async () => {
        const plan = await planStage(ports, stage, description, locations, this.#planning);
        await this.#retry(() => workStore.putPlan(mastership, stage, plan));
        return plan;
      },
    );
  }

  get #planning(): PlannerOptions {
    const { partitions, splitBytes, params, maxAttempts, taskTimeoutMs } = this.#claimed.header;
    return {
      executorCount: Math.max(SLOTS_MIN, this.#ports.slots()),
      partitions: partitions ?? undefined,
      splitBytes,
      params,
      maxAttempts,
      taskTimeoutMs,
      signal: this.#cancel.signal,
      isShared: true,
      elsewhereMs: this.#ports.timings.leaseMs,
    };
  }

  // Executors

  use(listener: ExecutorListener): void {
    this.#listener = listener;
    for (const [executor, known] of [...this.#known]) this.#notifyJoined(executor, known);
  }

  send(executor: string, command: TaskCommand, task?: Omit<RunningTask, "attempt">): void {
    const known = this.#known.get(executor);
    if (known === undefined) return; // it has left, and the `ExecutorListener` is notified
    const mayRepeat = known.attempt === undefined ? this.#inherited?.has(executor) : known.attempt === command.attempt;
    const isPlanning = command.type === "align" || command.type === "sample";
    if (isPlanning && mayRepeat === true) {
      this.stop(executor); // job-master/distinct-attempts
      this.#listener?.onLost(executor, undefined);
      return;
    }
    // The row of a planning command must be replaced, or the worker would take it for a new one.
    const needsRows = isPlanning || known.isPlanning === true;
    known.attempt = command.attempt;
    known.isPlanning = isPlanning;
    const running = { task: command.taskKey, revision: 0, ...task, attempt: command.attempt };
    const assignment: Assignment = [executor, running, command];
    if (!needsRows && this.#ports.runHere(executor, command))
      known.unwritten = { assignment, sentMs: this.#ports.clock.monotonicMs() };
    else this.#write(assignment);
  }

  #write(assignment: Assignment): void {
    this.#assigned.push(assignment);
    this.#flushLater();
  }

  /** job-master/own-executors. Users see the rows, and a worker withdraws no executor that has them. */
  #writeLongTasks(): void {
    const { clock, timings } = this.#ports;
    for (const known of this.#known.values()) {
      if (known.unwritten === undefined || clock.monotonicMs() - known.unwritten.sentMs < timings.pollMs) continue;
      this.#write(known.unwritten.assignment);
      known.unwritten = undefined;
    }
  }

  stop(executor: string): void {
    if (!this.#known.delete(executor)) return;
    this.#stopping.add(executor);
    this.#stopped.push(executor);
    this.#flushLater();
  }

  #notifyJoined(executor: string, known: KnownExecutor): void {
    const { running } = known;
    known.running = undefined;
    this.#listener?.onJoined(executor, known.node, running);
  }

  #flushLater(): void {
    if (this.#isFlushing) return;
    this.#isFlushing = true;
    // A failure has stopped this master, and `run` reports it
    this.#ports.clock.afterIteration(() => void this.#flush().catch(() => undefined));
  }

  /** A failure stops this master: it would wait forever for the tasks whose commands were lost. */
  async #flush(): Promise<void> {
    try {
      await (this.#writing = this.#writing.then(() => this.#writeCommands()));
    } catch (error) {
      if (!isReplaced(error) && !this.#stop.signal.aborted) this.#failure = { error };
      this.kill();
      throw error;
    }
  }

  /** Writes the pending commands and stop requests for executors. */
  async #writeCommands(): Promise<void> {
    while (this.#assigned.length > 0 || this.#stopped.length > 0) {
      const [assigned, stopped] = [this.#assigned, this.#stopped];
      [this.#assigned, this.#stopped] = [[], []];
      // One command per transaction: a command can be large, and transactions have a size limit.
      for (const one of assigned) await this.#assign(one);
      if (stopped.length > 0)
        await this.#retry(() => this.#ports.workStore.assign(this.#claimed.mastership, { assigned: [], stopped }));
    }
    this.#isFlushing = false;
  }

  async #assign(one: Assignment): Promise<void> {
    const [executor, { attempt }, command] = one;
    const { workStore, runHere } = this.#ports;
    try {
      if (await this.#retry(() => workStore.assign(this.#claimed.mastership, { assigned: [one], stopped: [] })))
        runHere(executor, command);
    } catch (error) {
      if (!hasCode(error, "REQUEST_TOO_LARGE") && !hasCode(error, "REQUEST_INVALID")) throw error;
      this.#listener?.onReport(executor, finalFailure(messageOf(error), attempt));
    }
  }

  // Reports

  /** Polls now, because an executor of this node has joined or reported. */
  wake(): void {
    this.#pause.wake();
  }

  /**
   * Is offered each message of an executor of this worker (job-master/own-executors). False: the worker must write it
   * as a row. `leaves`: the executor takes no further task, which only that row can say.
   */
  take(executor: string, message: ExecutorMessage, leaves: boolean): boolean {
    const [known, listener] = [this.#known.get(executor), this.#listener];
    if (known?.unwritten === undefined || listener === undefined || this.#stop.signal.aborted) return false;
    if (message.type !== "progress") {
      known.unwritten = undefined;
      if (message.type !== "done" || leaves || pack(message).length > UNWRITTEN_CHARACTERS_MAX) return false;
    }
    listener.onReport(executor, message);
    if (this.#needed === 0) this.wake(); // for the last summary
    return true;
  }

  async #collectAll(): Promise<void> {
    const { clock, timings } = this.#ports;
    const { signal } = this.#stop;
    let summaryMs = Number.NEGATIVE_INFINITY;
    while (!signal.aborted) {
      let pauseMs = timings.pollMs;
      try {
        this.#writeLongTasks();
        await this.#collect();
        // Workers allocate their slots based on these two numbers.
        const isNew = this.#known.size !== this.#last?.executors || this.#needed !== this.#last.needed;
        // A small stage may end before the next periodic summary, and its submitter would never see it.
        const isPlanned = (this.#stage?.inputBytes ?? 0) !== this.#last?.inputBytes;
        if (isNew || isPlanned || clock.monotonicMs() - summaryMs >= timings.progressMs) {
          summaryMs = clock.monotonicMs();
          await this.#summarize();
        }
      } catch (error) {
        if (breaksJob(error)) this.#failure = { error };
        if (isReplaced(error) || this.#failure !== undefined) this.kill();
        pauseMs = timings.failureMs;
      }
      await this.#pause.wait(clock, pauseMs, signal);
    }
  }

  async #collect(): Promise<void> {
    const { executors, reports, progress, isCancelled } = await this.#ports.workStore.collect(this.#claimed.mastership);
    if (this.#stop.signal.aborted) return;
    if (isCancelled) this.#cancel.abort();
    this.#inherited ??= new Set(executors.map(({ executor }) => executor));
    const listener = this.#listener;
    if (listener === undefined) return; // no tasks run between two stages
    const fresh = reports.filter((message) => !this.#received.has(message.row.join()));
    const senders = new Set(fresh.map(({ executor }) => executor));
    for (const row of executors) if (row.isLive || senders.has(row.executor)) this.#join(row);
    for (const [executor, number, report] of progress) {
      const known = this.#known.get(executor);
      if (known === undefined || known.progress === number) continue;
      known.progress = number;
      listener.onReport(executor, report);
    }
    for (const { executor, message, row } of fresh) {
      this.#received.add(row.join());
      const isLoadFailure = message.type === "failed" && message.attempt === undefined && message.isFinal;
      // job/publish-winners. Without open tasks the output is being published, and that node is not needed.
      if (isLoadFailure && this.#needed > 0) {
        this.#stage?.run.abandon(new AlthingError("JOB_FAILED", message.reason)); // no node can load its functions
      }
      if (message.type !== "lost") listener.onReport(executor, message);
      else if (this.#known.delete(executor)) listener.onLost(executor, message.reason);
    }
    const live = new Set(executors.filter(({ isLive }) => isLive).map(({ executor }) => executor));
    for (const executor of [...this.#known.keys()]) {
      if (!live.has(executor) && this.#known.delete(executor)) listener.onLost(executor, undefined);
    }
    for (const executor of this.#stopping) if (!live.has(executor)) this.#stopping.delete(executor);
    if (reports.length > 0) await this.#clearReports(listener, reports);
  }

  /** job-master/delete-reports-last */
  async #clearReports(listener: ExecutorListener, reports: readonly ReportRow[]): Promise<void> {
    await listener.settled?.();
    if (this.#stop.signal.aborted) return;
    await this.#flush();
    await this.#ports.workStore.clear(this.#claimed.mastership, reports);
    for (const { row } of reports) this.#received.delete(row.join());
  }

  #join({ executor, node, running }: ExecutorRow): void {
    if (this.#known.has(executor) || this.#stopping.has(executor)) return;
    const known = { node, running, progress: -1 };
    this.#known.set(executor, known);
    this.#notifyJoined(executor, known);
  }

  async #summarize(): Promise<void> {
    const nothing = { done: 0, total: 0, fraction: 0 };
    const summary: JobSummary = {
      ...(this.#stage?.run.progress ?? { map: nothing, reduce: nothing, bytes: 0, records: 0 }),
      stage: this.#stage?.index ?? 0,
      inputBytes: this.#stage?.inputBytes ?? 0,
      executors: this.#known.size,
      needed: this.#needed,
    };
    if (JSON.stringify(summary) === JSON.stringify(this.#last)) return;
    await this.#ports.workStore.summarize(this.#claimed.mastership, summary);
    this.#last = summary;
  }

  /** Executors that the job could use. Sampling needs an executor, before there are tasks. */
  get #needed(): number {
    const isSampling = this.#listener !== undefined && this.#listener !== this.#stage?.run;
    if (this.#stage === undefined || isSampling) return this.#listener?.executorsNeeded ?? 1;
    return this.#stage.run.executorsNeeded;
  }

  /** Retries a call until it succeeds or this process is no longer the master. */
  #retry<T>(call: () => Promise<T>): Promise<T> {
    const { clock, timings } = this.#ports;
    const { signal } = this.#stop;
    const retryIf = (error: unknown): boolean =>
      !isReplaced(error) && error instanceof AlthingError && error.retry !== "never";
    if (signal.aborted) return Promise.reject(closedError());
    return retry({ clock }, { ...constantDelay(timings.failureMs), signal, retryIf }, call).catch((error: unknown) => {
      throw signal.aborted && retryIf(error) ? closedError() : error;
    });
  }
}

/** Transient errors, which calls may return while a node fails. */
const transientCodes: ReadonlySet<ErrorCode> = new Set([
  "GROUP_NO_LEADER",
  "GROUP_OVERLOADED",
  "NOT_LEADER",
  "OUTCOME_UNKNOWN",
  "TIMEOUT",
  "TXN_RETRY",
  "TXN_TIMEOUT",
  "UNREACHABLE",
]);

const closedError = (): AlthingError => new AlthingError("CLOSED", "Cannot continue the job: this process is exiting");

/** Also succeeds if the bucket was deleted. */
export async function removeAll(storage: JobStorage, folder: string): Promise<void> {
  try {
    await storage.removeFolder(folder);
  } catch (error) {
    if (!hasCode(error, "NOT_FOUND")) throw error;
  }
}
