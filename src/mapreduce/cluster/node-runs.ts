/** Map output on this node's disk. Reduces on all nodes read it until the job no longer needs it. */
export interface NodeRuns {
  /** The jobs that have output here, including output from before this process started. */
  jobs(): Promise<readonly string[]>;
  /** Removes the output of one discarded attempt. */
  remove(job: string, attempt: string): Promise<void>;
  /** Removes the output of all stages before this one. Infinity: of the whole job. */
  removeStages(job: string, before: number): Promise<void>;
}

/** Attempts have the number of their stage in their names (`master/job-machine.ts`). */
export const stageOf = (attempt: string): number => Number(attempt.split(".")[1]);
