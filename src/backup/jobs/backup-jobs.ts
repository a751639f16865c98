/**
 * Creates, lists and cancels jobs and schedules, on any node. `job-runner.ts` executes them.
 *
 * backup-jobs/one-per-target. At most one job uses a target at a time. So chains do not fork, and retention never
 *     removes a backup that a job of this cluster reads. A directory may have several paths, through symbolic links.
 */
import * as v from "valibot";
import {
  type JobError,
  type JobView,
  jobViewSchema,
  type ScheduleView,
  scheduleViewSchema,
} from "../../api/backups.ts";
import { AlthingError } from "../../base/errors.ts";
import type { DatabaseTransaction } from "../../database/database-transaction.ts";
import { retryIdempotent } from "../../database/retry-idempotent.ts";
import type { JsonCompatible } from "../../database/value-codec.ts";
import type { Calendar } from "../../ports/calendar.ts";
import type { Ports } from "../../ports/ports.ts";
import { backupError } from "../format/target.ts";
import type { ClusterTime } from "./cluster-time.ts";
import {
  type BackupRows,
  dueAtMs,
  isActive,
  type JobRow,
  type JobSecrets,
  jobKey,
  jobSchema,
  rowOf,
  type ScheduleRow,
  scheduleKey,
  scheduleSchema,
} from "./job-rows.ts";
import { PARKED } from "./job-execution.ts";
import type { ScheduleOwner } from "./schedule-owners.ts";

export interface BackupRequest {
  /** `auto`: an increment if the chain can be continued and its full backup is younger than `fullEveryMs`. */
  readonly mode: "full" | "incremental" | "auto";
  readonly fullEveryMs?: number;
  /** How long the history for the next increment is held. */
  readonly keepHistoryMs: number;
  /** Removes the chains of the job's schedule that ended longer ago. */
  readonly retainMs?: number;
}

/** An omitted setting keeps its value if the schedule exists, and otherwise has its default. */
export type ScheduleRequest = Pick<ScheduleView, "name" | "target" | "cron"> &
  Partial<Pick<ScheduleView, "fullEveryMs" | "retainMs" | "keepHistoryMs">> &
  Pick<ScheduleRow, "owner">;

export interface BackupJobsOptions {
  readonly ports: Pick<Ports, "random">;
  readonly time: ClusterTime;
  readonly rows: BackupRows;
  readonly calendar: () => Promise<Calendar>;
  /** False: there are no rows, and reading them would create the keyspace. */
  readonly hasKeyspace: () => boolean;
  readonly isDiskFull: () => boolean;
  /** backup-schedule/owner-permitted */
  readonly ownerProblem: (owner: ScheduleOwner, target: string) => JobError | undefined;
  readonly isSameDirectory: (a: string, b: string) => Promise<boolean>;
  /** Asks the leader of the meta group to read the rows. */
  readonly wakeRunner: () => void;
}

type IsSameTarget = (a: string, b: string) => Promise<boolean>;

const HOUR_MS = 3_600_000;
export const DAY_MS: number = 24 * HOUR_MS;
const SCHEDULES_MAX = 32;
const SCHEDULE_DEFAULTS = { fullEveryMs: DAY_MS, retainMs: 7 * DAY_MS, keepHistoryMs: null };
/** The end of the year 9999, for a pattern that has no further match. */
const NEVER_MS = 253_402_300_799_000;

const viewOf = (row: JobRow): JobView => v.parse(jobViewSchema, row);

/** Methods fail as transactions do. */
export class BackupJobs {
  readonly #options: BackupJobsOptions;
  readonly #rows: BackupRows;

  constructor(options: BackupJobsOptions) {
    this.#options = options;
    this.#rows = options.rows;
  }

  /** As `submit`. An increment continues the target's newest chain, even if that belongs to a schedule. */
  async submitBackup(target: string, request: BackupRequest, secrets: JobSecrets): Promise<JobView> {
    const holds = request.mode === "incremental" ? await this.#rows.holds() : [];
    const [newest] = holds
      .filter((one) => one.target === target && one.untilMs > 0)
      .sort((a, b) => b.sinceMs - a.sinceMs);
    if (newest === undefined || newest.schedule === null) return await this.submit("backup", target, request, secrets);
    // The schedule's next backup needs the history for as long as it would have been held.
    const keepHistoryMs = Math.max(request.keepHistoryMs, newest.untilMs - newest.sinceMs);
    return await this.submit("backup", target, { ...request, keepHistoryMs }, secrets, newest.schedule);
  }

  /** `target` is from `canonicalUrl`. Fails with CONFLICT (backup-jobs/one-per-target). */
  async submit(
    kind: string,
    target: string,
    request: object,
    secrets: JobSecrets,
    schedule: string | null = null,
  ): Promise<JobView> {
    const row = this.#newJob({ kind, target, request, schedule, sealed: this.#rows.seal(secrets, target) });
    const isSame = this.#targetComparison();
    const other = await retryIdempotent(() => this.#rows.db.transaction((tx) => this.#insert(tx, row, isSame)));
    if (other !== undefined) {
      const message = `Cannot start the ${kind}: job ${other.id} is using ${target}; nothing was changed`;
      throw backupError("CONFLICT", message, `wait for it, or stop it with \`althing backup cancel ${other.id}\``);
    }
    this.#options.wakeRunner();
    return viewOf(row);
  }

  /** The newest first. */
  async list(): Promise<readonly JobView[]> {
    return this.#options.hasKeyspace() ? (await this.#rows.jobs()).map(viewOf).reverse() : [];
  }

  /** Fails with NOT_FOUND. */
  async get(id: string): Promise<JobView> {
    const row = requireJob(id, await this.#rows.db.get(jobKey(id)));
    if (isActive(row) && row.attempt === 0) this.#options.wakeRunner();
    return viewOf(row);
  }

  /** Fails with NOT_FOUND, or with REQUEST_INVALID if the job has ended or is completing. */
  async cancel(id: string): Promise<JobView> {
    const canceled = await this.#rows.db.transaction(async (tx) => {
      const row = requireJob(id, await tx.get(jobKey(id)));
      if (row.state === "stopping" || row.state === "canceled") return row;
      if (row.state !== "running" || !row.isCancellable) {
        const reason = row.state === "running" ? "it is completing" : `it has ${row.state}`;
        throw new AlthingError("REQUEST_INVALID", `Cannot cancel job ${id}: ${reason}`);
      }
      const stopping: JobRow = { ...row, state: "stopping", error: null };
      tx.put(jobKey(id), stopping);
      return stopping;
    });
    this.#options.wakeRunner();
    return viewOf(canceled);
  }

  async schedules(): Promise<readonly ScheduleView[]> {
    return this.#options.hasKeyspace()
      ? (await this.#rows.schedules()).map((one) => v.parse(scheduleViewSchema, one))
      : [];
  }

  /** Fails with REQUEST_INVALID. */
  async checkCron(cron: string): Promise<void> {
    if ((await this.#options.calendar()).next(cron, "UTC", this.#options.time.nowMs()) === undefined)
      throw new AlthingError("REQUEST_INVALID", `Cannot use the cron pattern ${cron}: it matches no future time`);
  }

  /**
   * Creates a schedule, whose first backup starts now. With `replace`, an existing one gets the new settings and
   * credentials, and continues its chain. Fails with ALREADY_EXISTS or REQUEST_INVALID.
   */
  async putSchedule(request: ScheduleRequest, secrets: JobSecrets, replace: boolean): Promise<ScheduleView> {
    const { name, target } = request;
    await this.checkCron(request.cron);
    const nowMs = this.#options.time.nowMs();
    const settings = { ...request, isEncrypted: secrets.key !== undefined, sealed: this.#rows.seal(secrets, target) };
    const row = await this.#rows.db.transaction(async (tx) => {
      const all = await this.#rows.schedules(tx);
      const old = all.find((one) => one.name === name);
      if (old !== undefined && !replace) {
        const message = `Cannot create the schedule ${name}: it exists; nothing was changed`;
        throw backupError("ALREADY_EXISTS", message, "change it with --replace");
      }
      if (old?.isEncrypted === true && !settings.isEncrypted) {
        const message = `Cannot replace the schedule ${name}: its backups would no longer be encrypted; nothing was changed`;
        throw backupError("REQUEST_INVALID", message, "give --encryption-key-file, or delete the schedule first");
      }
      if (old === undefined && all.length >= SCHEDULES_MAX)
        throw new AlthingError("REQUEST_INVALID", `Cannot create the schedule ${name}: the limit is ${SCHEDULES_MAX}`);
      const first = { ...SCHEDULE_DEFAULTS, createdAtMs: nowMs, lastSuccessAtMs: null, failures: 0, error: null };
      const { owner: _owner, isParked: _isParked, ...kept } = old ?? {};
      const created: ScheduleRow = { ...first, ...kept, ...settings, nextAtMs: nowMs, startedAtMs: null };
      tx.put(scheduleKey(name), created);
      return created;
    });
    this.#options.wakeRunner();
    return v.parse(scheduleViewSchema, row);
  }

  /** Its backups remain, and a running one continues. Fails with NOT_FOUND. */
  async deleteSchedule(name: string): Promise<void> {
    await this.#rows.db.transaction(async (tx) => {
      if ((await tx.get(scheduleKey(name))) === undefined)
        throw new AlthingError("NOT_FOUND", `Cannot delete the schedule ${name}: there is none of this name`);
      tx.delete(scheduleKey(name));
    });
    this.#options.wakeRunner();
  }

  /** Starts the backup of a schedule that is due, unless its target is in use. Missed runs are not repeated. */
  async startScheduled(name: string): Promise<boolean> {
    const calendar = await this.#options.calendar();
    const isSame = this.#targetComparison();
    return await this.#rows.db.transaction(async (tx) => {
      const nowMs = this.#options.time.nowMs();
      const schedule = rowOf(scheduleSchema, await tx.get(scheduleKey(name)));
      if (schedule === undefined || dueAtMs(schedule, nowMs) > nowMs) return false;
      const { cron, target, sealed, fullEveryMs, retainMs } = schedule;
      const nextAtMs = calendar.next(cron, "UTC", nowMs) ?? NEVER_MS;
      const { owner, isParked = false, failures } = schedule;
      const error = isParked ? PARKED : owner && this.#options.ownerProblem(owner, target);
      if (error !== undefined) {
        tx.put(scheduleKey(name), { ...schedule, nextAtMs, startedAtMs: nowMs, failures: failures + 1, error });
        return false;
      }
      const afterNextMs = calendar.next(cron, "UTC", nextAtMs) ?? nowMs;
      const keepHistoryMs = schedule.keepHistoryMs ?? Math.max(DAY_MS, afterNextMs - nowMs + HOUR_MS);
      const request: BackupRequest = { mode: "auto", fullEveryMs, retainMs, keepHistoryMs };
      const job = this.#newJob({ kind: "backup", target, request, schedule: name, sealed });
      if ((await this.#insert(tx, job, isSame)) !== undefined) return false;
      tx.put(scheduleKey(name), { ...schedule, nextAtMs, startedAtMs: nowMs });
      return true;
    });
  }

  /** Remembers its results. A slow comparison in each attempt would always conflict with the progress of a job. */
  #targetComparison(): IsSameTarget {
    const results = new Map<string, boolean>();
    return async (a, b) => {
      const key = `${a}\0${b}`;
      const result = a === b || (results.get(key) ?? (await this.#options.isSameDirectory(a, b)));
      results.set(key, result);
      return result;
    };
  }

  /** backup-jobs/one-per-target. Returns the job that uses the target, and then writes nothing. */
  async #insert(
    tx: DatabaseTransaction<JsonCompatible>,
    row: JobRow,
    isSame: IsSameTarget,
  ): Promise<JobRow | undefined> {
    const jobs = await this.#rows.jobs(tx);
    if (jobs.some(({ id }) => id === row.id)) return undefined; // a retry
    // A full disk admits the rows of jobs only so that running ones can end.
    if (this.#options.isDiskFull()) {
      const message = `Cannot start the ${row.kind}: too few nodes have disk space; nothing was changed`;
      throw backupError("DISK_FULL", message, "find the node with `althing status`, and free space on it");
    }
    for (const job of jobs) if (isActive(job) && (await isSame(job.target, row.target))) return job;
    tx.put(jobKey(row.id), row);
    return undefined;
  }

  #newJob(fields: Pick<JobRow, "kind" | "target" | "request" | "schedule" | "sealed">): JobRow {
    const { random } = this.#options.ports;
    const createdAtMs = this.#options.time.nowMs();
    const id = `${new Date(createdAtMs).toISOString().replaceAll(/[-:]|\.\d+/g, "")}-${(random.bytes(3)).toHex()}`;
    const pending = { finishedAtMs: null, progress: null, error: null, result: null };
    return { id, state: "running", createdAtMs, attempt: 0, isCancellable: true, ...pending, ...fields };
  }
}

function requireJob(id: string, value: unknown): JobRow {
  const row = rowOf(jobSchema, value);
  if (row !== undefined) return row;
  throw backupError("NOT_FOUND", `Cannot find job ${id}`, "list the recent jobs with `althing backup list`");
}
