/**
 * The sorted runs on this node's disk, which `node/jobs/shuffle-service.ts` serves. Failed removals are retried at the
 * next poll.
 */
import { readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { type NodeRuns, stageOf } from "../../mapreduce/cluster/node-runs.ts";

export class RunsDirectory implements NodeRuns {
  readonly #directory: string;

  constructor(directory: string) {
    this.#directory = directory;
  }

  jobs(): Promise<readonly string[]> {
    return namesIn(this.#directory);
  }

  async remove(job: string, attempt: string): Promise<void> {
    await removeAll(join(this.#directory, job, attempt));
  }

  async removeStages(job: string, before: number): Promise<void> {
    const directory = join(this.#directory, job);
    for (const attempt of await namesIn(directory))
      if (stageOf(attempt) < before) await removeAll(join(directory, attempt));
    if (before === Number.POSITIVE_INFINITY) await removeAll(directory);
  }
}

/** The directory does not exist until a task has written to it. */
const namesIn = (directory: string): Promise<readonly string[]> => readdir(directory).catch(() => []);

/** A task that is just being killed may still write there. */
const removeAll = (path: string): Promise<void> => rm(path, { recursive: true, force: true }).catch(() => undefined);
