/**
 * `ctx.job`: a MapReduce job on the nodes of a cluster, as a step.
 * Leaves  submitting and waiting to a `JobRunner`, and when a job is cancelled to `run-machine.ts` (saga/await-child).
 *
 * saga-job/fenced. No job is submitted after its step was withdrawn. A submission is announced, then its worker
 *     confirms that it owns the run, and then it is completed. A withdrawal first abandons an announced submission.
 *     So a worker that was suspended fails at the confirmation, or at the completion.
 */
import { AlthingError, type ErrorCode, hasCode, messageOf } from "../../base/errors.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import { withDeadline } from "../../ports/deadline.ts";
import type { Attempt } from "../context.ts";
import { invalid, SagaAbort, UsageError } from "../failure.ts";
import { JOB_RETENTION_MS, type JobSettings, type JobStepResult } from "../job-settings.ts";
import { encodePayload } from "../payload.ts";
import { EXPIRED_CHILD, EXPIRED_NEXT } from "./child-runs.ts";
import type { CallOutcome } from "./outcome.ts";

export type JobProgress =
  | { readonly type: "running" }
  | { readonly type: "done"; readonly result: JobStepResult }
  | { readonly type: "failed" | "cancelled"; readonly reason: string; readonly mayHaveOutput?: boolean };

export interface Submitter {
  readonly signal: AbortSignal;
  /** Awaited once `abandon` would stop the submission, which fails if this does (saga-job/fenced). */
  readonly confirm: () => Promise<void>;
}

/** The jobs of a cluster. */
export interface JobRunner {
  /** Undefined: no job has this id. */
  find(id: string): Promise<JobProgress | undefined>;
  /** Submits the job that `file`, a path or a `file:` URL, exports. Has no effect if a job has this id. */
  submit(id: string, file: string, settings: JobSettings, submitter: Submitter): Promise<void>;
  /** Makes a submission fail that has called `confirm`, and is not complete. */
  abandon(id: string): Promise<void>;
  /** Asks the job to end. Has no effect if it has ended. */
  cancel(id: string): Promise<void>;
}

/** In a branch every job has failed. A parked run would wait for a fix that cannot come. */
export function noJobsIn(branch: string): JobRunner {
  const reason = `Cannot run the job in the branch ${branch}: a branch runs no jobs; run this saga in main`;
  const nothing = (): Promise<void> => Promise.resolve();
  return {
    find: () => Promise.resolve({ type: "failed", reason }),
    submit: nothing,
    abandon: nothing,
    cancel: nothing,
  };
}

const POLL_MS = 250;
/** Below the default of `evictAfterMs`, so only a worker that needs the capacity delays the result of a job. */
const EVICTED_POLL_MS = 8_000;
/** The data is at fault: the input is missing, or the output exists. */
const rejections: readonly ErrorCode[] = ["NOT_FOUND", "ALREADY_EXISTS", "QUOTA_EXCEEDED"];
/** The program or its permissions must be changed. JOB_FAILED: its file does not load. */
const mistakes: readonly ErrorCode[] = [
  "JOB_FAILED",
  "UNAUTHENTICATED",
  "REQUEST_INVALID",
  "REQUEST_TOO_LARGE",
  "ACCESS_DENIED",
  "CONFIG_INVALID",
];

/** Checks a call of `ctx.job`. Fails with AlthingError REQUEST_INVALID. */
export function jobFileOf(name: string, file: unknown, hasPivoted: boolean): string {
  const doing = `run the job ${name}`;
  if (hasPivoted) throw invalid(doing, "a job can fail, so it must come before the pivot");
  if (file instanceof URL && file.protocol === "file:") return file.href;
  if (typeof file === "string" && file !== "") return file;
  throw invalid(doing, "its second argument must be the path or the file: URL of the file that exports the job");
}

/** saga-job/held: the step that a job belongs to. */
export interface JobHold {
  readonly run: string;
  readonly instance: string;
  readonly path: string;
}

export const jobHoldRow = (job: string): string => `job/${job}`;

/** The step of an attempt. `sinceMs` is from `childTimesOf`. */
export interface JobStep {
  /** saga-job/derived-id */
  readonly id: string;
  readonly sinceMs?: number | undefined;
  /** Writes the row `jobHoldRow(job)`. */
  hold(job: string): Promise<void>;
}

export class JobSteps {
  readonly #runner: JobRunner;
  readonly #clock: Clock;
  readonly #whenOwned: () => Promise<void>;

  /** `whenOwned` resolves when this process certainly owns the run. It may never resolve. */
  constructor(runner: JobRunner | undefined, clock: Clock, whenOwned: () => Promise<void>) {
    if (runner === undefined) {
      const next = "open the engine with a client from connect(), or with a node that has a port";
      throw new UsageError(`Cannot run a job: this engine has no connection to the nodes of a cluster; ${next}`);
    }
    this.#runner = runner;
    this.#clock = clock;
    this.#whenOwned = whenOwned;
  }

  /** One attempt of the step. Its signal ends the wait, and not the job. */
  async run(file: string, settings: JobSettings, { signal }: Attempt, step: JobStep): Promise<JobStepResult> {
    const { id } = step;
    try {
      if ((await this.#runner.find(id)) === undefined) await this.#submit(id, file, settings, signal, step);
    } catch (cause) {
      throw mistakes.some((code) => hasCode(cause, code)) ? new UsageError(messageOf(cause)) : cause;
    }
    for (;;) {
      signal.throwIfAborted();
      const found = await this.#runner.find(id);
      if (found === undefined) throw new Error(`the job ${id} was deleted`);
      if (found.type === "done") return found.result;
      if (found.type !== "running") {
        const failed = found.mayHaveOutput === true ? "OUTCOME_UNKNOWN" : "JOB_FAILED";
        const code = found.type === "failed" ? failed : "ABORTED";
        throw new SagaAbort(found.reason, { job: id }, { code, cause: new AlthingError(code, found.reason) });
      }
      await sleep(this.#clock, POLL_MS, signal);
    }
  }

  /** As `ConfirmWait`. A job sends no message when it ends, so an evicted run wakes up to poll. */
  async confirm(id: string): Promise<number | undefined> {
    const found = await this.#runner.find(id);
    return found?.type === "running" ? this.#clock.wallMs() + EVICTED_POLL_MS : undefined;
  }

  async #submit(id: string, file: string, settings: JobSettings, signal: AbortSignal, step: JobStep): Promise<void> {
    const { sinceMs } = step;
    // saga-child/expired
    if (sinceMs !== undefined && sinceMs < this.#clock.wallMs() - JOB_RETENTION_MS) {
      const reason = `${EXPIRED_CHILD}, or it was never submitted; check whether its output exists`;
      throw new UsageError(`Cannot find the job ${id} a week after its step began: ${reason}, then ${EXPIRED_NEXT}`);
    }
    const confirm = async (): Promise<void> => {
      await step.hold(id); // saga-job/held
      await withDeadline(this.#clock, "submit the job", { signal }, this.#whenOwned);
      signal.throwIfAborted();
    };
    try {
      await this.#runner.submit(id, file, settings, { signal, confirm });
    } catch (cause) {
      // The request of a crashed process may have arrived meanwhile. Its job may even have written the output.
      if ((await this.#runner.find(id)) !== undefined) return;
      const code = rejections.find((one) => hasCode(cause, one));
      throw code === undefined ? cause : new SagaAbort(messageOf(cause), undefined, { code, cause });
    }
  }

  /**
   * Cancels the job of a step, and waits for its end. Undefined: it has no result, or `isNeeded` became false. A job
   * with `mayHaveOutput` does not park the run, because the run would find the same job whenever it is resumed.
   */
  async withdraw(id: string, isNeeded: () => boolean): Promise<CallOutcome | undefined> {
    for (let isCancelled = false; isNeeded(); await sleep(this.#clock, POLL_MS)) {
      try {
        if (!isCancelled) await this.#runner.abandon(id); // saga-job/fenced
        const found = await this.#runner.find(id);
        if (found?.type === "done") return { type: "done", data: encodePayload(found.result) };
        if (found?.type !== "running") return undefined;
        if (!isCancelled) await this.#runner.cancel(id);
        isCancelled = true;
      } catch (error) {
        if (mistakes.some((code) => hasCode(error, code))) throw error;
      }
    }
    return undefined;
  }
}
