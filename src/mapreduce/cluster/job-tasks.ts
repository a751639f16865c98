/**
 * The executors of one job on this node. Relays between their processes and the rows of the job's master.
 *
 * job-tasks/rejected-output. An attempt's output is removed here if its report was rejected: only this worker knows
 *     that it is not needed.
 * job-tasks/replace-stopped. An executor that its master has stopped is killed and replaced by a new process.
 */
import { constantDelay } from "../../base/backoff.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { Clock } from "../../ports/clock.ts";
import { retry } from "../../ports/retry.ts";
import type { JobStorage } from "../job-storage.ts";
import type { ExecutorListener, Executors, TaskCommand, TaskReport } from "../master/task-messages.ts";
import type { JobHeader } from "./job-rows.ts";
import type { JobTimings } from "./job-timings.ts";
import type { NodeRuns } from "./node-runs.ts";
import { type ExecutorMessage, finalFailure, isReplaced, type WorkStore } from "./work-store.ts";

/** Processes that run the functions of one job. */
export interface JobProcesses extends Executors {
  /** Starts processes until there are `count`, and replaces those that exit. */
  resize(count: number): void;
  close(): void;
}

export interface TasksPorts {
  readonly workStore: WorkStore;
  readonly clock: Clock;
  readonly timings: JobTimings;
  readonly storage: JobStorage;
  readonly runs: NodeRuns;
  /** As `JobMaster.take`. False if the master is not in this process. */
  readonly take: (executor: string, message: ExecutorMessage, leaves: boolean) => boolean;
  /** Called when an offer or a report has been written. */
  readonly onReported: () => void;
  /** job-worker/start-failure. Called when a slot is released for this reason. True: the job must fail. */
  readonly onStartFailed: (reason: string) => boolean;
  /** Called when other workers have taken over this worker's work. */
  readonly onEnded: () => void;
}

interface Offered {
  /** The poll that was in flight when the row was written, and may have missed it. */
  readonly since: number;
  /** The attempt that it was last assigned. */
  attempt: string | undefined;
  /** Where that attempt writes, until it has reported. */
  folder: string | undefined;
  progressMs: number;
}

/** If this many processes exit before they are ready, the job cannot run on this node now. */
const EARLY_EXITS_MAX = 3;
/** Functions may throw and print strings of any length, but rows have a size limit. */
const REASON_CHARACTERS = 4_000;

export class JobTasks implements ExecutorListener {
  readonly header: JobHeader;
  readonly #ports: TasksPorts;
  readonly #worker: string;
  readonly #processes: JobProcesses;
  readonly #offered = new Map<string, Offered>();
  /** The attempts of tasks that were sent. The row of one may be read when its executor already has the next. */
  readonly #sent = new Set<string>();
  #size = 0;
  /** The number of executors that should leave when they become idle. */
  #surplus = 0;
  #polls = 0;
  /** Numbers of reports. They are ordered in time, also over several workers of one node. */
  #number = 0;
  #progressCount = 0;
  #earlyExits = 0;
  #isClosed = false;

  constructor(ports: TasksPorts, worker: string, header: JobHeader, processes: JobProcesses) {
    this.header = header;
    this.#ports = ports;
    this.#worker = worker;
    this.#processes = processes;
    processes.use(this);
  }

  get slots(): number {
    return this.#size;
  }

  get isShrinking(): boolean {
    return this.#surplus > 0;
  }

  grow(): void {
    if (this.#surplus > 0) this.#surplus--;
    else this.#processes.resize(++this.#size);
  }

  /** Removes one executor as soon as it is idle. */
  shrink(): void {
    this.#surplus++;
  }

  /** Polls for new commands and stopped executors. */
  async poll(): Promise<void> {
    const poll = ++this.#polls;
    const attempts = await this.#ports.workStore.attemptsOf(this.#worker, this.header.id);
    if (this.#isClosed) return;
    const [idle] = [...this.#offered].find(([, { folder }]) => folder === undefined) ?? [];
    if (this.#surplus > 0 && idle !== undefined) await this.#withdraw(idle);
    for (const [name, offered] of [...this.#offered]) {
      if (offered.since >= poll) continue;
      const attempt = attempts.get(name);
      if (!attempts.has(name)) {
        this.#offered.delete(name); // job-tasks/replace-stopped
        this.#processes.stop(name);
        this.#remove(offered);
      } else if (attempt !== undefined && attempt !== offered.attempt && !this.#sent.has(attempt)) {
        const last = offered.attempt;
        const command = await this.#ports.workStore.commandOf(this.#worker, this.header.id, name);
        // Otherwise it was superseded, in its row or through `run`
        if (command?.attempt === attempt && offered.attempt === last) this.run(name, command);
      }
    }
  }

  /** Sends a command, once. False: the executor has left. A master in this process calls it too. */
  run(name: string, command: TaskCommand): boolean {
    const offered = this.#offered.get(name);
    const { attempt } = command;
    if (this.#isClosed || offered === undefined) return false;
    if (offered.attempt === attempt || this.#sent.has(attempt)) return true;
    const isTask = command.type === "map" || command.type === "reduce";
    if (isTask) this.#sent.add(attempt);
    offered.attempt = attempt;
    offered.folder = isTask ? `${command.output.path}/${attempt}` : "";
    this.#processes.send(name, command);
    return true;
  }

  /** job-master/own-executors. Replaces the busy executors, because the next master may take them for idle. */
  abandonTasks(): void {
    for (const [name, { folder }] of [...this.#offered]) {
      if (folder === undefined || this.#isClosed) continue;
      this.#processes.stop(name);
      this.onLost(name, "its master has ended");
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#processes.close();
  }

  // Events from the processes

  onJoined(name: string): void {
    void this.#guard(async () => {
      await this.#retry(() => this.#ports.workStore.offer(this.#worker, this.header.id, name));
      this.#earlyExits = 0;
      this.#offered.set(name, { since: this.#polls, attempt: undefined, folder: undefined, progressMs: 0 });
      this.#ports.onReported();
    });
  }

  onReport(name: string, report: TaskReport): void {
    const offered = this.#offered.get(name);
    if (offered === undefined) {
      // The job's file cannot be loaded here
      if (report.type === "failed" && report.isFinal) this.#reject(name, report.reason);
      return;
    }
    if (report.type !== "progress") {
      void this.#guard(() => this.#report(name, offered, report));
      return;
    }
    const { clock, timings, workStore, take } = this.#ports;
    if (take(`${this.#worker}/${name}`, report, false)) return;
    const nowMs = clock.monotonicMs();
    if (nowMs - offered.progressMs < timings.progressMs) return;
    offered.progressMs = nowMs;
    const number = this.#progressCount++;
    // The next report supersedes it
    void workStore.reportProgress(this.#worker, this.header.id, name, number, report).catch(() => undefined);
  }

  onLost(name: string, reason = "its process was ended"): void {
    const offered = this.#offered.get(name);
    if (offered !== undefined) void this.#guard(() => this.#report(name, offered, { type: "lost", reason }));
    else if (++this.#earlyExits >= EARLY_EXITS_MAX) {
      this.#size--;
      if (this.#surplus > 0) this.#surplus--;
      if (this.#ports.onStartFailed(reason)) this.#reject(name, reason);
    }
    this.#processes.resize(this.#size); // after early exits, a pool replaces no process unless it is asked to
  }

  async #report(name: string, offered: Offered, message: ExecutorMessage): Promise<void> {
    const { folder, attempt } = offered;
    offered.folder = undefined;
    const isLost = message.type === "lost";
    const leaves = isLost || this.#surplus > 0;
    if (this.#ports.take(`${this.#worker}/${name}`, message, leaves)) return;
    if (leaves) this.#offered.delete(name);
    if (leaves && !isLost) this.#release(name);
    const number = this.#number++;
    const { workStore } = this.#ports;
    let mayBeDelivered = false;
    let sent = truncated(message);
    const isAccepted = await this.#retry(
      async () => {
        try {
          return await workStore.report(this.#worker, this.header.id, name, { number, message: sent, leaves });
        } catch (error) {
          if (!hasCode(error, "REQUEST_TOO_LARGE")) throw error;
          // It would never fit, and the master would wait forever. The process's own attempt id may be the cause.
          sent = tooLarge("attempt" in sent && sent.attempt !== undefined ? attempt : undefined, error.message);
          return await workStore.report(this.#worker, this.header.id, name, { number, message: sent, leaves });
        }
      },
      (error) => {
        mayBeDelivered ||= !(error instanceof AlthingError && error.retry === "safe");
      },
    );
    this.#ports.onReported();
    // job-tasks/rejected-output. After a call with an unknown outcome, the master may have received the report and then
    //     stopped the executor. This would then be a winner's output.
    if (sent.type !== "done" || (!isAccepted && !mayBeDelivered)) this.#remove({ folder });
  }

  /** No node is expected to run a process of this job: the master ends it. */
  #reject(name: string, reason: string): void {
    void this.#guard(async () => {
      const { workStore } = this.#ports;
      const { id } = this.header;
      await this.#retry(() => workStore.offer(this.#worker, id, name));
      const message = truncated(finalFailure(reason));
      const number = this.#number++;
      await this.#retry(() => workStore.report(this.#worker, id, name, { number, message, leaves: true }));
    });
  }

  async #withdraw(name: string): Promise<void> {
    const { workStore } = this.#ports;
    const isFree = await this.#retry(() => workStore.withdraw(this.#worker, this.header.id, name));
    if (isFree && this.#surplus > 0 && this.#offered.delete(name)) this.#release(name);
  }

  #release(name: string): void {
    this.#surplus--;
    this.#processes.resize(--this.#size);
    this.#processes.stop(name);
  }

  #remove({ folder }: Pick<Offered, "folder">): void {
    if (folder === undefined || folder === "") return;
    const attempt = folder.slice(folder.lastIndexOf("/") + 1);
    const { storage, runs } = this.#ports;
    // Anything that cannot be removed now is removed when the job ends.
    void storage.removeFolder(folder).catch(() => undefined);
    void runs.remove(this.header.id, attempt).catch(() => undefined);
  }

  async #guard(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (this.#isClosed) return;
      if (!isReplaced(error)) throw error;
      this.#ports.onEnded();
    }
  }

  /** Retries a call until it succeeds, the worker closes, or the master is replaced. */
  #retry<T>(call: () => Promise<T>, onRetry: (error: unknown) => void = () => undefined): Promise<T> {
    const { clock, timings } = this.#ports;
    const retryIf = (error: unknown): boolean => !this.#isClosed && !isReplaced(error) && error instanceof AlthingError;
    return retry({ clock }, { ...constantDelay(timings.failureMs), retryIf, onRetry }, call);
  }
}

const truncated = (message: ExecutorMessage): ExecutorMessage =>
  message.type === "failed" || message.type === "lost"
    ? { ...message, reason: message.reason.slice(0, REASON_CHARACTERS) }
    : message;

function tooLarge(attempt: Offered["attempt"], detail: string): ExecutorMessage {
  const reason = "Cannot report what a task has done: it has too many partitions or counters; use fewer of them";
  return finalFailure(`${reason} (${detail})`, attempt);
}
