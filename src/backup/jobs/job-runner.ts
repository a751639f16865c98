/**
 * Runs backup and restore jobs on the leader of the meta group, starts the backups of schedules, and maintains the held
 * history. All state is in rows, so a new leader continues where the previous one stopped.
 * Leaves  one job to `job-execution.ts`.
 */
import { AlthingError, hasCode } from "../../base/errors.ts";
import { BackgroundTask, type StepResult } from "../../ports/background-task.ts";
import type { Ports } from "../../ports/ports.ts";
import type { BackupJobs } from "./backup-jobs.ts";
import type { ClusterTime } from "./cluster-time.ts";
import { HEARTBEAT_MS, type HistoryHolds } from "./history-holds.ts";
import {
  type BackupRows,
  dueAtMs,
  type HoldRow,
  isActive,
  type JobRow,
  jobKey,
  jobSchema,
  rowOf,
  type ScheduleRow,
} from "./job-rows.ts";
import { deleteCheckpoints, type JobKind, JobExecution } from "./job-execution.ts";

export interface JobRunnerOptions {
  readonly ports: Pick<Ports, "clock" | "observer" | "tasks">;
  readonly meta: { readonly isReadyLeader: boolean; onChange(listener: () => void): () => void };
  readonly time: ClusterTime;
  readonly rows: BackupRows;
  readonly jobs: BackupJobs;
  readonly holds: HistoryHolds;
  readonly hasKeyspace: () => boolean;
  readonly kindOf: (name: string) => Promise<JobKind | undefined>;
  readonly retryMs: number;
}

export interface RunnerState {
  readonly jobs: readonly JobRow[];
  readonly schedules: readonly ScheduleRow[];
  readonly holds: readonly HoldRow[];
}

const ACTIVE_MS = 1_000;
/** In case a request to wake the runner is lost. */
const IDLE_MS = 300_000;
const ENDED_JOBS_KEPT = 100;

export class JobRunner {
  /** The jobs that have ended on this node, by `KIND STATE`. */
  readonly ended: Map<string, number> = new Map<string, number>();
  /** The rows as of the last step. Undefined unless this node is the leader. */
  state: RunnerState | undefined;
  readonly #options: JobRunnerOptions;
  readonly #task: BackgroundTask;
  readonly #executions = new Map<string, JobExecution>();
  readonly #stopListening: () => void;

  constructor(options: JobRunnerOptions) {
    const { ports, meta } = options;
    this.#options = options;
    this.#task = new BackgroundTask(ports, {
      name: "backup-jobs",
      step: () => this.#step(),
      intervalMs: () => this.#intervalMs(),
      backlog: () => this.#executions.size,
    });
    let wasLeader = false;
    const onChange = (): void => {
      if (meta.isReadyLeader === wasLeader) return;
      wasLeader = meta.isReadyLeader;
      if (wasLeader) this.#task.wake(ACTIVE_MS);
      else this.#abandon();
    };
    this.#stopListening = meta.onChange(onChange);
    onChange();
  }

  wake(): void {
    this.#task.wake();
  }

  /** Does not wait for the jobs. The next leader resumes them. */
  close(): void {
    this.#stopListening();
    this.#task.stop();
    this.#abandon();
  }

  get #isLeader(): boolean {
    return this.#options.meta.isReadyLeader && !this.#task.signal.aborted;
  }

  #abandon(): void {
    this.state = undefined;
    for (const execution of this.#executions.values()) execution.abandon();
    this.#executions.clear();
  }

  #intervalMs(): number | undefined {
    const { meta, time } = this.#options;
    if (!meta.isReadyLeader) return undefined;
    const { jobs = [], schedules = [], holds = [] } = this.state ?? {};
    if (jobs.some(isActive)) return ACTIVE_MS;
    const dueMs = schedules.map((schedule) => Math.max(ACTIVE_MS, dueAtMs(schedule, time.nowMs()) - time.nowMs()));
    return Math.min(holds.length > 0 ? HEARTBEAT_MS : IDLE_MS, ...dueMs);
  }

  async #step(): Promise<StepResult> {
    const { rows, jobs: store, holds, hasKeyspace, time } = this.#options;
    if (!this.#isLeader || !hasKeyspace()) return "idle";
    const running = [...this.#executions];
    // One snapshot: a hold from before its deadline was set, with its job already ended, would count as abandoned.
    const [held, jobs, schedules] = await rows.db.snapshot(
      async (reader) => [await rows.holds(reader), await rows.jobs(reader), await rows.schedules(reader)] as const,
    );
    // The metrics must show a failing schedule even if the writes below fail.
    if (this.#isLeader) this.state = { jobs, schedules, holds: held };
    if (held.length + schedules.length > 0 || jobs.some(isActive)) await time.sync();
    const kept = await holds.maintain(held, jobs, schedules).catch((error: unknown) => {
      if (!hasCode(error, "DISK_FULL")) throw error;
      return held; // a full disk rejects heartbeats, but the restore that has filled it must be able to stop
    });
    if (this.#isLeader) this.state = { jobs, schedules, holds: kept };
    for (const [id, execution] of running) await execution.sync(jobs.find((job) => job.id === id));
    for (const job of jobs) if (isActive(job) && !running.some(([id]) => id === job.id)) await this.#takeOver(job.id);
    const ended = jobs.filter((job) => !isActive(job));
    for (const { id } of ended.slice(0, Math.max(0, ended.length - ENDED_JOBS_KEPT))) {
      await deleteCheckpoints(rows, id);
      await rows.db.delete(jobKey(id));
    }
    let hasStarted = false;
    // The longest overdue first: a schedule whose backups outlast its interval must not keep a shared target forever.
    const nowMs = time.nowMs();
    for (const schedule of schedules.toSorted((a, b) => dueAtMs(a, nowMs) - dueAtMs(b, nowMs)))
      if (dueAtMs(schedule, nowMs) <= nowMs && (await store.startScheduled(schedule.name))) hasStarted = true;
    return hasStarted ? "busy" : "idle";
  }

  /** backup-job/fenced */
  async #takeOver(id: string): Promise<void> {
    const { ports, time, rows, kindOf, retryMs } = this.#options;
    const row = await rows.db.transaction(async (tx) => {
      const found = rowOf(jobSchema, await tx.get(jobKey(id)));
      if (found === undefined || !isActive(found) || !this.#isLeader) return undefined;
      // Deadlines are in the cluster's time, which may differ from the clock of the node that created the job.
      const createdAtMs = found.attempt === 0 ? time.nowMs() : found.createdAtMs;
      const attempt = found.attempt + 1;
      const taken = { ...found, createdAtMs, attempt, openAttempts: [...(found.openAttempts ?? []), attempt] };
      tx.put(jobKey(id), taken);
      return taken;
    });
    if (row === undefined) return;
    const kind = async (): Promise<JobKind> => (await kindOf(row.kind)) ?? unknownKind;
    const execution = new JobExecution({ ports, time, rows, retryMs, kind }, row);
    if (!this.#isLeader) return execution.abandon();
    this.#executions.set(id, execution);
    void this.#follow(row, execution);
  }

  async #follow({ id, kind }: JobRow, execution: JobExecution): Promise<void> {
    let delayMs = 0;
    try {
      const state = await execution.run();
      if (state !== undefined) this.ended.set(`${kind} ${state}`, (this.ended.get(`${kind} ${state}`) ?? 0) + 1);
    } catch (error) {
      this.#task.reportError(error, { job: id }); // its end could not be stored, so it is taken over again
      execution.abandon();
      delayMs = ACTIVE_MS;
    }
    if (this.#executions.get(id) === execution) this.#executions.delete(id);
    this.#task.wake(delayMs);
  }
}

const unknownKind: JobKind = {
  run: () => Promise.reject(new AlthingError("DATA_NEWER", "Cannot run the job: this build does not know its kind")),
  cleanUp: () => Promise.resolve(undefined),
};
