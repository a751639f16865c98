/** The jobs of a rehearsal. Like those of a cluster, they outlive the process that has submitted them. */
import { messageOf } from "../../base/errors.ts";
import type { JobSettings, JobStepResult } from "../job-settings.ts";
import type { JobProgress, JobRunner } from "../run/job-step.ts";

type Counters = JobStepResult["counters"];

/** Returns the counters of the job. `signal` is aborted when the job is cancelled. */
export type FakeJob = (
  job: JobSettings & { readonly file: string; readonly signal: AbortSignal },
) => Counters | Promise<Counters>;

export class FakeJobs implements JobRunner {
  readonly #work: FakeJob | undefined;
  readonly #jobs = new Map<string, { progress: JobProgress; readonly stop: AbortController }>();

  constructor(work: FakeJob | undefined) {
    this.#work = work;
  }

  find(id: string): Promise<JobProgress | undefined> {
    return Promise.resolve(this.#jobs.get(id)?.progress);
  }

  submit(id: string, file: string, settings: JobSettings): Promise<void> {
    if (!this.#jobs.has(id)) void this.#run(id, file, settings);
    return Promise.resolve();
  }

  /** A submission is complete immediately. */
  abandon(): Promise<void> {
    return Promise.resolve();
  }

  cancel(id: string): Promise<void> {
    this.#end(id, { type: "cancelled", reason: "the job was cancelled" })?.abort();
    return Promise.resolve();
  }

  async #run(id: string, file: string, settings: JobSettings): Promise<void> {
    const stop = new AbortController();
    this.#jobs.set(id, { progress: { type: "running" }, stop });
    try {
      if (this.#work === undefined) throw new Error(`the rehearsal has no \`jobs\` that stand for ${file}`);
      const counters = await this.#work({ ...settings, file, signal: stop.signal });
      this.#end(id, { type: "done", result: { job: id, output: settings.output ?? "", counters } });
    } catch (error) {
      this.#end(id, { type: "failed", reason: messageOf(error) });
    }
  }

  /** Undefined: the job has already ended. */
  #end(id: string, progress: JobProgress): AbortController | undefined {
    const job = this.#jobs.get(id);
    if (job?.progress.type !== "running") return undefined;
    job.progress = progress;
    return job.stop;
  }
}
