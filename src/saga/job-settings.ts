/** The settings and the result of `ctx.job`. */

/** These have the meaning that they have for `run()` of `althing/mapreduce`. */
export interface JobSettings {
  readonly input?: string | readonly string[];
  readonly output?: string;
  readonly pointer?: string;
  readonly params?: Readonly<Record<string, string>>;
  readonly partitions?: number;
  readonly splitMb?: number;
  readonly memoryMb?: number;
  /** The attempts of one task. */
  readonly maxAttempts?: number;
  readonly taskTimeoutMs?: number;
  readonly queue?: string;
  readonly network?: boolean;
  readonly priority?: number;
  readonly compress?: boolean;
}

export const jobSettingNames: readonly (keyof JobSettings)[] = [
  ...(["input", "output", "pointer", "params", "partitions", "splitMb", "memoryMb", "maxAttempts"] as const),
  ...(["taskTimeoutMs", "queue", "network", "priority", "compress"] as const),
];

/** The nodes delete a job this long after its end. */
export const JOB_RETENTION_MS: number = 7 * 86_400_000;

export interface JobStepResult {
  /** The id of the job, for `althing job show`. */
  readonly job: string;
  readonly output: string;
  /** The counters of its last stage. */
  readonly counters: Readonly<Record<string, number>>;
}
