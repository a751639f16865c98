/**
 * One node's attempt at a job: runs it, retries transient errors, and records how it ends.
 *
 * backup-job/fenced. Every write of a job's rows checks that no other node has taken over the job since.
 * backup-job/resumable. A job is run again after an error, a crash or a change of leader. It finds its checkpoints.
 * backup-job/retry-limit. A job fails after `retryMs` of errors. The limit restarts at a checkpoint, and when the job
 *     comes further than all its attempts on this node. An attempt may need long to reach that point again, so its time
 *     up to its last progress report does not count. Delays always count, so a job that never comes further fails.
 *     The limit is not stored, so it also restarts when a leader takes the job over.
 * backup-job/parked. A job that ends its node would end each next leader too. So an attempt is recorded before it
 *     begins, and is struck out when the job comes further, or when its node outlives it. After three open attempts the
 *     job fails, and its schedule pauses. After three more, it ends without a cleanup.
 * backup-job/untrusted-input. A job reads what others may have written to its target, so a failed assertion in it
 *     fails the job and not the node.
 * backup-job/stops-cleanly. The decision to stop is stored before anything is removed, so a job never resumes on
 *     checkpoints whose files are gone.
 * backup-job/true-outcome. A job succeeds if it has published its work, even if a later step or attempt has failed. If
 *     that cannot be determined, its error says so.
 */

import type { JobError, JobProgress, JobView } from "../../api/backups.ts";
import { AssertionError } from "../../base/assert.ts";
import { AlthingError, hasCode, messageOf } from "../../base/errors.ts";
import type { DatabaseTransaction } from "../../database/database-transaction.ts";
import { retryIdempotent } from "../../database/retry-idempotent.ts";
import type { JsonCompatible } from "../../database/value-codec.ts";
import { ignoreOperatingError } from "../../group/ignore-operating-error.ts";
import type { Ports } from "../../ports/ports.ts";
import { Retries } from "../../ports/retry.ts";
import { backupError } from "../format/target.ts";
import type { ClusterTime } from "./cluster-time.ts";
import {
  type BackupRows,
  isActive,
  type JobRow,
  type JobSecrets,
  jobKey,
  jobSchema,
  rowOf,
  scheduleKey,
  scheduleSchema,
  stepsKey,
} from "./job-rows.ts";

/** What a kind of job sees. Its methods fail with ABORTED once the job is canceled or runs elsewhere. */
export interface RunningJob extends Pick<JobRow, "id" | "target" | "schedule" | "createdAtMs" | "request"> {
  readonly secrets: JobSecrets;
  readonly signal: AbortSignal;
  checkpoints(): Promise<ReadonlyMap<string, unknown>>;
  checkpoint(name: string, value: JsonCompatible): Promise<void>;
  /** backup-job/fenced, for other rows. `work` must be idempotent. */
  transaction(work: (tx: Transaction) => void | Promise<void>): Promise<void>;
  /** Stored about once per second. */
  progress(progress: JobProgress): void;
  /** Shows an error that the current attempt retries itself, until the job makes progress. */
  showError(error: AlthingError): void;
  /** From now on the job cannot be canceled. */
  commit(): Promise<void>;
}

export interface JobKind {
  /** `doneBytes` is no estimate, and has a fixed upper bound. So a new maximum shows that the job has come further. */
  readonly hasExactProgress?: boolean;
  /** Resolves with the job's result. It is called again after errors for which `isTransient` is true. */
  run(job: RunningJob): Promise<JsonCompatible>;
  /**
   * Removes the effects of a job that has failed or was canceled, or resolves with its result if they are published
   * (backup-job/true-outcome). It may be called more than once.
   */
  cleanUp(job: RunningJob): Promise<JsonCompatible | undefined>;
}

export interface JobExecutionOptions {
  readonly ports: Pick<Ports, "clock" | "observer">;
  readonly time: ClusterTime;
  readonly rows: BackupRows;
  readonly kind: () => Promise<JobKind>;
  /** backup-job/retry-limit */
  readonly retryMs: number;
}

type JobEnd = Pick<JobView, "state" | "result" | "error">;
type Transaction = DatabaseTransaction<JsonCompatible>;

const BACKOFF = { initialDelayMs: 200, maxDelayMs: 10_000 };
/** backup-job/parked */
const ATTEMPTS_MAX = 3;
export const PARKED: JobError = {
  code: "JOB_FAILED",
  message: `Cannot continue the job: the node that ran it has stopped ${ATTEMPTS_MAX} times, so the job may be the cause`,
  next: "check the logs of those nodes, and start it again; resume a schedule with `althing backup schedule create --replace`",
};
const DELETED_PER_TRANSACTION = 1_000;
/** The rate of a shorter time gives no useful estimate. */
const ETA_AFTER_MS = 1_000;

export const isTransient = (error: unknown): boolean =>
  error instanceof AlthingError && (error.retry !== "never" || hasCode(error, "GROUP_DAMAGED"));

export function jobErrorOf(error: unknown): JobError {
  if (!(error instanceof AlthingError)) return { code: "JOB_FAILED", message: messageOf(error), next: null };
  const { next } = error.details;
  return { code: error.code, message: error.message, next: typeof next === "string" ? next : null };
}

export class JobExecution {
  readonly #options: JobExecutionOptions;
  readonly #row: JobRow;
  /** This node no longer runs the job. */
  readonly #abandoned = new AbortController();
  /** The job is abandoned or canceled. */
  readonly #stopped = new AbortController();
  /** backup-job/retry-limit. Undefined: there was no error since the limit restarted. */
  #failing: { readonly retries: Retries; deadlineMs: number } | undefined;
  #furthestBytes = 0;
  /** The last progress report of the current call of `JobKind.run`. */
  #reported: { readonly atMs: number; readonly doneBytes: number } | undefined;
  #progress: JobView["progress"] = null;
  #phaseStart = { atMs: 0, doneBytes: 0 };
  #error: JobError | null = null;
  #isDirty = false;
  #hasExactProgress = false;

  /** `row` has this node's attempt. */
  constructor(options: JobExecutionOptions, row: JobRow) {
    this.#options = options;
    this.#row = row;
  }

  /** Resolves with the final state, or undefined if the job was abandoned. Fails as transactions do. */
  async run(): Promise<JobView["state"] | undefined> {
    const kind = await this.#options.kind();
    this.#hasExactProgress = kind.hasExactProgress === true;
    const lostAttempts = (this.#row.openAttempts?.length ?? 1) - 1;
    let end: JobEnd;
    try {
      if (this.#row.state !== "running") throw stopped();
      if (lostAttempts >= ATTEMPTS_MAX) throw backupError("JOB_FAILED", PARKED.message, PARKED.next ?? "");
      end = { state: "succeeded", result: await this.#retrying(kind), error: null };
    } catch (error) {
      this.#reportBug(error);
      if (this.#abandoned.signal.aborted) return undefined;
      // backup-job/stops-cleanly
      const row = await this.#update((it) =>
        it.state === "running" ? { ...it, state: "stopping", error: jobErrorOf(error) } : it,
      );
      const isHopeless = lostAttempts >= 2 * ATTEMPTS_MAX;
      end = isHopeless ? { state: "failed", result: null, error: PARKED } : await this.#cleanUp(kind, row);
    }
    await this.#finish(end);
    return end.state;
  }

  /** Stores the progress, and notices a cancellation. */
  async sync(row: JobRow | undefined): Promise<void> {
    if (row?.attempt !== this.#row.attempt) this.abandon();
    else if (row.state !== "running") this.#stopped.abort();
    else if (this.#isDirty) {
      this.#isDirty = false;
      await this.#update((it) => (it.state === "running" ? this.#withProgress(it) : it))
        // The job has just ended.
        .catch((error: unknown) => {
          if (!hasCode(error, "ABORTED")) throw error;
        });
    }
  }

  #withProgress(row: JobRow): JobRow {
    const doneBytes = this.#hasExactProgress ? (this.#progress?.doneBytes ?? 0) : 0;
    // backup-job/parked
    const further = doneBytes > (row.furthestBytes ?? 0) && { furthestBytes: doneBytes, openAttempts: [row.attempt] };
    return { ...row, ...further, progress: this.#progress, error: this.#error };
  }

  abandon(): void {
    if (this.#abandoned.signal.aborted) return;
    this.#abandoned.abort();
    this.#stopped.abort();
    this.#closeAttempt();
  }

  /** backup-job/parked. Not fenced, because the next attempt may have begun. If it fails, this one still counts. */
  #closeAttempt(): void {
    const { id, attempt } = this.#row;
    this.#options.rows.db
      .transaction(async (tx) => {
        const row = rowOf(jobSchema, await tx.get(jobKey(id)));
        if (row === undefined || !isActive(row)) return;
        tx.put(jobKey(id), { ...row, openAttempts: (row.openAttempts ?? []).filter((one) => one !== attempt) });
      })
      .catch(ignoreOperatingError);
  }

  /** backup-job/untrusted-input */
  #reportBug(error: unknown): void {
    if (!(error instanceof AssertionError)) return;
    const event = { type: "backup-job-invalid", level: "error", job: this.#row.id } as const;
    this.#options.ports.observer.observe({ ...event, why: error.message });
  }

  /** backup-job/resumable */
  async #retrying(kind: JobKind): Promise<JsonCompatible> {
    const { ports, retryMs } = this.#options;
    const { signal } = this.#stopped;
    for (;;) {
      const startMs = ports.clock.monotonicMs();
      try {
        return await kind.run(this.#job(signal));
      } catch (error) {
        if (!isTransient(error) || signal.aborted) throw error;
        this.#showError(error);
        // backup-job/retry-limit
        const { atMs, doneBytes } = this.#reported ?? { atMs: startMs, doneBytes: 0 };
        if (kind.hasExactProgress === true && doneBytes > this.#furthestBytes) {
          this.#furthestBytes = doneBytes;
          this.#failing = undefined;
        }
        const nowMs = ports.clock.monotonicMs();
        if (this.#failing !== undefined) this.#failing.deadlineMs += atMs - startMs;
        this.#failing ??= { retries: new Retries(ports, { ...BACKOFF, signal }), deadlineMs: nowMs + retryMs };
        if (nowMs >= this.#failing.deadlineMs || !(await this.#failing.retries.wait())) throw error;
        this.#reported = undefined;
      }
    }
  }

  /** backup-job/true-outcome */
  async #cleanUp(kind: JobKind, { error, isCancellable }: JobRow): Promise<JobEnd> {
    try {
      const result = await kind.cleanUp(this.#job(this.#abandoned.signal));
      if (result !== undefined) return { state: "succeeded", result, error: null };
    } catch (failure) {
      this.#reportBug(failure);
      if (this.#abandoned.signal.aborted) throw stopped();
      const event = { type: "backup-cleanup-failed", level: "warn", job: this.#row.id } as const;
      this.#options.ports.observer.observe({ ...event, why: messageOf(failure) });
      if (error !== null && !isCancellable) return { state: "failed", result: null, error: unknownOutcome(error) };
    }
    return { state: error === null ? "canceled" : "failed", result: null, error };
  }

  async #finish(end: JobEnd): Promise<void> {
    const { ports, time, rows } = this.#options;
    const finishedAtMs = time.nowMs();
    const { id, kind, schedule: name, createdAtMs } = this.#row;
    await this.#update(async (row, tx) => {
      const schedule = name === null ? undefined : rowOf(scheduleSchema, await tx.get(scheduleKey(name)));
      if (schedule !== undefined && end.state !== "canceled") {
        const outcome =
          end.error === null ? { lastSuccessAtMs: createdAtMs, failures: 0 } : { failures: schedule.failures + 1 };
        const parked = end.error?.message === PARKED.message && { isParked: true };
        tx.put(scheduleKey(schedule.name), { ...schedule, ...outcome, ...parked, error: end.error });
      }
      return { ...row, ...end, finishedAtMs, progress: null, sealed: "" };
    });
    const level = end.state === "failed" ? "warn" : "info";
    const why = end.error?.message;
    ports.observer.observe({ type: "backup-job-ended", level, job: id, kind, state: end.state, why });
    await deleteCheckpoints(rows, id);
  }

  #job(signal: AbortSignal): RunningJob {
    const { rows } = this.#options;
    const { id, target, schedule, createdAtMs, request, sealed } = this.#row;
    const write = async (change: (row: JobRow, tx: Transaction) => JobRow | Promise<JobRow>): Promise<void> => {
      await this.#update((row, tx) => {
        if (signal === this.#stopped.signal && row.state !== "running") this.#stopped.abort();
        if (signal.aborted) throw stopped();
        return change(row, tx);
      });
    };
    const transaction: RunningJob["transaction"] = (work) =>
      write(async (row, tx) => {
        await work(tx);
        return row;
      });
    return {
      ...{ id, target, schedule, createdAtMs, request, signal, transaction },
      // A recovered cluster cannot read them, but must still remove the data of a restore.
      get secrets() {
        return rows.unseal({ sealed, target });
      },
      checkpoints: async () => {
        const found = new Map<string, unknown>();
        for await (const [key, value] of rows.db.scan({ prefix: stepsKey(id) })) {
          const name = key.at(-1);
          if (typeof name === "string") found.set(name, value);
        }
        return found;
      },
      checkpoint: async (name, value) => {
        await write((row, tx) => {
          tx.put([...stepsKey(id), name], value);
          // backup-job/parked
          return (row.openAttempts?.length ?? 0) > 1 ? { ...row, openAttempts: [row.attempt] } : row;
        });
        this.#failing = undefined;
        this.#error = null;
      },
      progress: (progress) => this.#noteProgress(progress),
      showError: (error) => this.#showError(error),
      commit: () => write((row) => ({ ...row, isCancellable: false })),
    };
  }

  #showError(error: unknown): void {
    this.#error = jobErrorOf(error);
    this.#isDirty = true;
  }

  #noteProgress(progress: JobProgress): void {
    const { phase, doneBytes, totalBytes } = progress;
    const nowMs = this.#options.ports.clock.monotonicMs();
    // The first report of an attempt may only repeat what earlier ones have done.
    if (this.#reported !== undefined && doneBytes > this.#reported.doneBytes) this.#error = null;
    this.#reported = { atMs: nowMs, doneBytes };
    if (phase !== this.#progress?.phase || doneBytes < this.#phaseStart.doneBytes)
      this.#phaseStart = { atMs: nowMs, doneBytes };
    const [ms, bytes] = [nowMs - this.#phaseStart.atMs, doneBytes - this.#phaseStart.doneBytes];
    const etaMs =
      ms < ETA_AFTER_MS || bytes <= 0 ? null : Math.round((Math.max(0, totalBytes - doneBytes) * ms) / bytes);
    this.#progress = { ...progress, etaMs };
    this.#isDirty = true;
  }

  /** backup-job/fenced. `change` must be idempotent. */
  #update(change: (row: JobRow, tx: Transaction) => JobRow | Promise<JobRow>): Promise<JobRow> {
    const { id, attempt } = this.#row;
    return retryIdempotent(() =>
      this.#options.rows.db.transaction(async (tx) => {
        const row = rowOf(jobSchema, await tx.get(jobKey(id)));
        if (row?.attempt !== attempt || !isActive(row)) {
          this.abandon();
          throw stopped();
        }
        const changed = await change(row, tx);
        if (changed !== row) tx.put(jobKey(id), changed);
        return changed;
      }),
    );
  }
}

const unknownOutcome = ({ message }: JobError): JobError => ({
  code: "OUTCOME_UNKNOWN",
  message: `Cannot determine whether the job is complete: it failed in its last step (${message})`,
  next: "check whether the backup or the restored object exists",
});

const stopped = (): AlthingError =>
  new AlthingError("ABORTED", "Cannot continue the job: it was canceled, or another node has taken it over");

export async function deleteCheckpoints({ db }: BackupRows, id: string): Promise<void> {
  for (let count = DELETED_PER_TRANSACTION; count === DELETED_PER_TRANSACTION;) {
    count = await db.transaction(async (tx) => {
      const keys = [];
      for await (const [key] of tx.scan({ prefix: stepsKey(id), limit: DELETED_PER_TRANSACTION })) keys.push(key);
      for (const key of keys) tx.delete(key);
      return keys.length;
    });
  }
}
