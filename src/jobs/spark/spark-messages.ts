/** The JSON messages between the command, the Spark driver (`spark-driver.ts`) and its tasks (`spark-task.ts`). */
import type { Run } from "../../mapreduce/engine/run-file.ts";
import type { StorageLocation } from "../../mapreduce/job-storage.ts";
import type { TaskCommand, TaskReport } from "../../mapreduce/master/task-messages.ts";
import type { ClusterAccess } from "../storages.ts";

/** In the archive: the job's modules. */
export const PROGRAM_FILE = "program";

/** What all tasks of a job need. It contains credentials (spark/no-credentials-in-conf). */
export interface SparkJob {
  readonly programHash: string;
  readonly access: ClusterAccess;
  readonly heapMb: number;
  readonly taskTimeoutMs: number;
  /** The time zone and the locale of the submitter. */
  readonly env: Readonly<Record<string, string | undefined>>;
  /** For the path of each local side file: its name in the archive. */
  readonly sideFiles: Readonly<Record<string, string>>;
}

/** Checks that an executor can load the job, and reach these files and folders. */
export interface Probe {
  readonly type: "probe";
  readonly locations: readonly StorageLocation[];
}

export type SparkWork = Probe | (TaskCommand & { readonly type: "map" | "reduce" });

/** The first line of a task's stdin. `job` and `work` are packed, and opaque to the driver. */
export interface TaskRequest {
  readonly job: string;
  readonly work: string;
  /** Spark's id of the attempt. */
  readonly attempt: number;
  /** The unpacked archive. */
  readonly archive: string;
  readonly directory: string;
  /** For a reduce: the runs that Spark has shuffled to it, in the order of the maps. */
  readonly runs: readonly Run[];
}

export type DoneReport = TaskReport & { readonly type: "done" };

/** The only line of a task's stdout. */
export interface TaskResponse {
  readonly report: DoneReport | { readonly type: "failed"; readonly reason: string; readonly isFinal: boolean };
  /** What the job's functions have printed. */
  readonly lines: readonly string[];
}

export type DriverCommand =
  | {
      readonly type: "start";
      readonly job: string;
      /** The archive for the executors: for each name in it, a local path. */
      readonly files: Readonly<Record<string, string>>;
      /** The task's module in the archive. */
      readonly entry: string;
      /** The path of Node.js for a local master. */
      readonly node: string;
      readonly maxAttempts: number;
    }
  | { readonly type: "probe"; readonly work: string }
  | {
      readonly type: "stage";
      readonly name: string;
      readonly maps: readonly string[];
      readonly reduces: readonly string[];
    };

export type DriverReport =
  | { readonly type: "started"; readonly application: string; readonly url: string | null }
  | { readonly type: "attempt"; readonly response: TaskResponse }
  | { readonly type: "retries"; readonly count: number }
  /** One report for each task, maps first. */
  | { readonly type: "done"; readonly reports: readonly DoneReport[] }
  | { readonly type: "failed"; readonly reason: string };
