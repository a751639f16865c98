/** The options, events and result of a job run. They are shared by local runs and runs on a cluster. */
import type { AccessKey } from "../client/request-signer.ts";
import type { S3Access } from "../client/s3-client.ts";
import type { Counters } from "../mapreduce/engine/task.ts";
import type { StageProgress } from "../mapreduce/master/stage-execution.ts";
import type { TableMode } from "../mapreduce/output-sink.ts";

export interface RunJobOptions {
  /** Files, directories or glob patterns such as `logs/*.gz`, for a job that does not name its input. */
  readonly input?: string | readonly string[];
  /** For a job that does not name its output: a new directory, `s3://BUCKET/FOLDER`, or `table:NAME`. */
  readonly output?: string;
  /** Required for table output: whether the job's rows are added to those of the table, or replace them. */
  readonly mode?: TableMode;
  /** For row output of any size: a key such as `["current"]` that is set to the prefix when all rows are written. */
  readonly pointer?: string;
  /** The nodes of a cluster. Paths that start with one of its buckets refer to the cluster. */
  readonly endpoints?: readonly string[];
  /** The profile, the CA and the credentials for the cluster, with the same meaning and defaults as in `connect()`. */
  readonly profile?: string;
  readonly ca?: string;
  readonly cert?: string;
  readonly key?: string;
  readonly token?: string;
  readonly accessKey?: AccessKey;
  /**
   * The endpoint and credentials for `s3://`. Default: they are found as by the AWS SDK. With credentials, the job runs
   * locally unless `sendKey` is set.
   */
  readonly s3?: S3Access;
  /** Stores the credentials of `s3` in the cluster until the job ends, so that the nodes can run it. */
  readonly sendKey?: boolean;
  /** Discards the completed tasks of an interrupted run. Use it if the functions read data that has changed. */
  readonly fresh?: boolean;
  /** If the cluster is unreachable, treats `BUCKET/FOLDER` as a local path instead of failing. */
  readonly clusterOptional?: boolean;
  readonly params?: Readonly<Record<string, string>>;
  /** The number of reduce tasks and output files, unless the job sets it. */
  readonly partitions?: number;
  /** The input size of each map task, in MiB. Default: 8 to 128, so that every executor has work. */
  readonly splitMb?: number;
  /** The number of concurrent tasks. Default: one for each CPU. */
  readonly executors?: number;
  /** The heap limit of each task, in MiB, from 64 to 65,536. Default 512. */
  readonly memoryMb?: number;
  /** The maximum number of attempts of a task whose process dies, up to 1,000. Default 4. */
  readonly maxAttempts?: number;
  /**
   * A task that completes no record for this many milliseconds is killed. After fast records, progress is noted only
   * every 64 records, so allow for 64 of the slowest. At least 1,000; default 120,000.
   */
  readonly taskTimeoutMs?: number;
  /**
   * Where the tasks run. `auto`: on the nodes if they accept jobs and hold all input and output, otherwise locally.
   * `here`: locally. `nodes`: on the nodes, or the call fails.
   */
  readonly where?: "auto" | "here" | "nodes";
  /** `spark` runs the tasks on the Spark cluster that `master` names. Default `althing`. */
  readonly engine?: "althing" | "spark";
  /** Spark's master URL: `local[2]`, `spark://HOST:7077`, `yarn` or `k8s://…`. */
  readonly master?: string;
  /** Spark properties, such as `spark.cores.max`. `spark.althing.node` is the path of Node.js on the executors. */
  readonly sparkConf?: Readonly<Record<string, string>>;
  /** The queue on which the user needs the permission `submit`, for tasks on the nodes. Default `default`. */
  readonly queue?: string;
  /** Lets tasks on the nodes use the network, which needs that permission on the queue. Implied by `s3://` paths. */
  readonly network?: boolean;
  /** The weight of the job when the nodes share their slots among jobs, from 1 to 100. Default 1. */
  readonly priority?: number;
  /** Compresses map output, for networks or disks below about 100 MB/s. Automatic if local disk space is low. */
  readonly compress?: boolean;
  /** Resolves when the cluster has accepted the job, without waiting for it to finish. */
  readonly detach?: boolean;
  /** Cancels the job. The call fails with ABORTED when the job has stopped, unless its output is being published. */
  readonly signal?: AbortSignal;
  /** Cancels the job like `signal` after this many milliseconds, and fails with TIMEOUT. Default: no limit. */
  readonly timeoutMs?: number;
  readonly onEvent?: (event: JobRunEvent) => void;
}

export interface SubmitOptions extends RunJobOptions {
  /** For a job on the nodes that must be submitted only once. Default: a random id. */
  readonly id?: string;
  /** Awaited after the upload has begun. If it fails, the job is not submitted. */
  readonly confirm?: () => Promise<void>;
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
  /** The cluster has accepted the job, which now continues even if this process exits. */
  | { readonly type: "submitted"; readonly job: string }
  /** The Spark application has started. `url` is its web UI, if that is enabled. */
  | { readonly type: "spark"; readonly application: string; readonly url: string | null }
  /** The job resumes an interrupted run, of which `tasks` tasks are complete. */
  | { readonly type: "resumed"; readonly tasks: number }
  /** A line that one of the job's functions has printed. */
  | { readonly type: "line"; readonly text: string }
  | { readonly type: "retry"; readonly task: string; readonly reason: string }
  /** A task is a straggler, or its data is skewed. */
  | { readonly type: "warning"; readonly text: string };

export interface JobResult {
  /** The output directory. */
  readonly output: string;
  /** The counters of the last stage. */
  readonly counters: Counters;
  /** The job id, if the job runs on the nodes of a cluster. */
  readonly job?: string;
}
