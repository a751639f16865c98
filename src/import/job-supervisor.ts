/** Runs one import or subscription on this node: starts attempts, stores their progress, and handles their errors. */
import { setMaxListeners } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { AssertionError } from "../base/assert.ts";
import { backoffMs } from "../base/backoff.ts";
import { Attempt, type ImportEnvironment } from "./attempt.ts";
import { isTransient, problemOf, START_AGAIN } from "./import-error.ts";
import { cleanUp, runJob } from "./import-job.ts";
import { isRunnable, type JobRow } from "./import-rows.ts";

const STATUS_MS = 500;
/** After an attempt of this length, the next one starts at once. */
const STABLE_MS = 10_000;
const BACKOFF = { initialDelayMs: 250, maxDelayMs: 5_000 };

export class JobSupervisor {
  /** Resolves when the job has ended or is disabled, or after `signal` has aborted. */
  readonly done: Promise<void>;
  readonly #env: ImportEnvironment;
  readonly #id: string;
  readonly #report: (error: unknown) => void;
  #refresh: (() => void) | undefined;

  constructor(env: ImportEnvironment, id: string, signal: AbortSignal, report: (error: unknown) => void) {
    [this.#env, this.#id, this.#report] = [env, id, report];
    this.done = this.#run(signal);
  }

  /** The job's row may have changed. */
  refresh(): void {
    this.#refresh?.();
  }

  async #run(signal: AbortSignal): Promise<void> {
    const { rows } = this.#env;
    for (let failures = 0; !signal.aborted;) {
      const job = await rows.db.transaction(async (tx) => {
        const found = await rows.job(this.#id, tx);
        return found !== undefined && isRunnable(found) && !signal.aborted ? rows.putFenced(tx, found) : undefined;
      });
      if (job === undefined) return;
      const startMs = performance.now();
      const hasAdvanced = await this.#attempt(job, signal);
      failures = hasAdvanced || performance.now() - startMs > STABLE_MS ? 0 : failures + 1;
      if (failures === 0) continue;
      const woken = new AbortController();
      this.#refresh = () => woken.abort();
      const options = { signal: AbortSignal.any([signal, woken.signal]) };
      await sleep(backoffMs(BACKOFF, failures), undefined, options).catch(() => undefined);
    }
  }

  /** False: it has failed, and the next one has the same work. */
  async #attempt(job: JobRow, outer: AbortSignal): Promise<boolean> {
    const ending = new AbortController();
    const signal = AbortSignal.any([outer, ending.signal]);
    setMaxListeners(0, signal);
    const attempt = new Attempt(this.#env, job, signal);
    this.#refresh = () => void attempt.update().catch((error: unknown) => ending.abort(error));
    const timer = setInterval(this.#refresh, STATUS_MS);
    try {
      if (job.state !== "stopping") await runJob(attempt);
      else await this.#end(attempt);
      return true;
    } catch (error) {
      if (error instanceof AssertionError) throw error;
      if (signal.aborted) return false;
      ending.abort();
      attempt.isHealthy = false;
      this.#report(error);
      await attempt.update((row) => ({ lag: null, ...afterError(row, error) })).catch(this.#report);
      return attempt.job.state === "stopping" && job.state !== "stopping";
    } finally {
      clearInterval(timer);
      ending.abort();
    }
  }

  async #end(attempt: Attempt): Promise<void> {
    const { rows } = this.#env;
    await cleanUp(attempt);
    await rows.db.transaction(async (tx) => {
      const job = await rows.job(this.#id, tx);
      if (job?.state === "stopping") await rows.end(tx, job.outcome === "failed" ? job : { ...job, error: null });
    });
  }
}

/** A subscription retries every error, as in PostgreSQL, because the user can remove its cause. */
function afterError(job: JobRow, cause: unknown): Partial<JobRow> {
  const error = problemOf(cause);
  const { subscription, state } = job;
  if (subscription !== null) {
    const kind = state === "copying" ? "sync" : "apply";
    const errors = { ...subscription.errors, [kind]: subscription.errors[kind] + 1 };
    const isDisabled = subscription.disablesOnError && !isTransient(cause);
    return { error, subscription: { ...subscription, errors }, ...(isDisabled && { state: "disabled" }) };
  }
  if (state === "stopping" && job.outcome === "failed") return {};
  if (state === "stopping" || isTransient(cause)) return { error };
  return { state: "stopping", outcome: "failed", error: { ...error, next: error.next ?? START_AGAIN } };
}
