/** The options, events and result of a job run. They are shared by local runs and runs on a cluster. */
import type { AccessKey } from "../client/request-signer.ts";
import type { Counters } from "../mapreduce/engine/task.ts";
import type { StageProgress } from "../mapreduce/master/stage-run.ts";
import type { S3Access } from "./s3-storage.ts";

export interface RunJobOptions {
  /** Files, folders or patterns such as `logs/*.gz`, for a job whose input names none. */
  readonly input?: string | readonly string[];
  /** A folder that does not exist yet, if the job names none. */
  readonly output?: string;
  /** For an output of rows: the key of a row, as in `["current"]`. Then there may be any number of them, and this row gets their prefix when all are there. */
  readonly pointer?: string;
  /** Nodes of a cluster. Then paths that begin with one of its buckets are there. */
  readonly endpoints?: readonly string[];
  /** For the files of a cluster on other machines. */
  readonly accessKey?: AccessKey;
  /** For input that begins with `s3://`. If it has a key, the job runs on this machine, so that the key stays here. */
  readonly s3?: S3Access;
  /** The nodes may have the key of `s3` until the job ends, so they can run it. */
  readonly sendKey?: boolean;
  /** Do not go on with the tasks of a run that was killed: for functions that read what has changed since, and that is neither input nor side file. */
  readonly fresh?: boolean;
  /** It is no error if the cluster does not run, as long as no path needs it. */
  readonly clusterOptional?: boolean;
  readonly params?: Readonly<Record<string, string>>;
  /** The number of reduce tasks, and so of output files, if the job does not say it. */
  readonly partitions?: number;
  /** So much input for each map, in MiB. Default: 8 to 128, so that each executor gets some. */
  readonly splitMb?: number;
  /** So many tasks run at once. Default: one for each processor. */
  readonly executors?: number;
  /** For the objects of a task, in MiB. Default 512. */
  readonly memoryMb?: number;
  /** So often a task is tried whose process dies. Default 4. */
  readonly maxAttempts?: number;
  /** A task that finishes no record for so long is stopped. Default 120,000. */
  readonly taskTimeoutMs?: number;
  /**
   * Where the tasks run. `auto`: on the nodes of the cluster, if they run jobs and all input and output is there; else on this machine. `nodes`: there, or
   * the call fails.
   */
  readonly where?: "auto" | "here" | "nodes";
  /** On nodes: with 3 the job gets three times as many slots as one with 1, which is the default. */
  readonly priority?: number;
  /** Pack what maps emit. It pays if the network between the nodes, or the disk here, has less than some 100 MB/s. Here it is done anyway if the disk may get full. */
  readonly compress?: boolean;
  /** Return when the nodes have the job, and do not wait for its end. */
  readonly detach?: boolean;
  readonly signal?: AbortSignal;
  readonly onEvent?: (event: JobRunEvent) => void;
}

export type JobRunEvent =
  | {
      readonly type: "stage";
      readonly name: string;
      readonly stage: number;
      readonly stages: number;
      readonly inputBytes: number;
      readonly maps: number;
      readonly reduces: number;
    }
  | ({ readonly type: "progress"; readonly stage: number; readonly inputBytes: number } & StageProgress)
  /** The nodes of the cluster have the job. It goes on if this process ends. */
  | { readonly type: "submitted"; readonly job: string }
  /** A run with the same output was killed, and so many of its tasks are not done again. */
  | { readonly type: "resumed"; readonly tasks: number }
  /** A line that a function has printed. */
  | { readonly type: "line"; readonly text: string }
  | { readonly type: "retry"; readonly task: string; readonly reason: string }
  /** A task takes much longer than others, or has much more to do. */
  | { readonly type: "warning"; readonly text: string };

export interface JobResult {
  /** The folder with the output. */
  readonly output: string;
  /** Of the last stage. */
  readonly counters: Counters;
  /** Its id, if it runs on the nodes of a cluster. */
  readonly job?: string;
}
