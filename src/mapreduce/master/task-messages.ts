/** A master's commands to executors, and their reports: plain data, sent between processes and stored in rows. */
import type { Run } from "../engine/run-file.ts";
import type { StoredRuns } from "../engine/run-index.ts";
import type { Counters } from "../engine/task.ts";
import type { StorageLocation, StoredFile } from "../job-storage.ts";
import type { RunningTask } from "./job-events.ts";

export interface JobInput {
  readonly paths: readonly string[];
  readonly canSplit: boolean;
  /** Whether splits must be aligned to records in advance. Absent: their readers find the first record. */
  readonly needsStarts?: boolean;
  /** Whether its files declare their columns, which must be the same in all of them. */
  readonly hasSchema?: boolean;
}

/** The master's description of a job. The functions stay in the executors. */
export interface StageDescription {
  readonly name: string;
  readonly inputs: readonly JobInput[];
  readonly hasReduce: boolean;
  readonly isSorted: boolean;
  readonly partitions: number | undefined;
  readonly output: string | undefined;
  readonly suffix: string;
  /** The named outputs, with their file extensions. */
  readonly outputs: Readonly<Record<string, string>>;
  readonly badRecordsMax: number;
  /** See `isSkipped`. */
  readonly ifCounted?: string | undefined;
  readonly sideFiles: Readonly<Record<string, SideFile>>;
  /**
   * Its records become keyspace rows, or rows of a table with these columns. So they are written as JSON lines,
   * regardless of the job's output format.
   */
  readonly asRows?: boolean | readonly string[];
}

/**
 * Whether an iteration has ended before this stage. `counters`: those of the last stage that has run. The first and the
 * last stage always run, because they read the job's input and write its output.
 */
export function isSkipped(stages: readonly StageDescription[], stage: number, counters: Counters): boolean {
  const counter = stages[stage]?.ifCounted;
  if (counter === undefined || stage === 0 || stage === stages.length - 1) return false;
  return !Object.hasOwn(counters, counter) || counters[counter] === 0;
}

/** A file that the job's functions open directly. */
export interface SideFile {
  readonly type: StorageLocation["type"];
  readonly file: StoredFile;
}

export interface Split {
  readonly input: number;
  readonly type: StorageLocation["type"];
  readonly file: StoredFile;
  readonly start: number;
  /** Undefined: to the end of the file. */
  readonly end: number | undefined;
  /** Set if a zstd file is split. `start` and `end` then count decompressed bytes, and these frames contain them. */
  readonly frames?: FrameStart & { readonly to: number };
}

/** A point where decompression can start: byte `from` of the file, after `unpacked` bytes of its contents. */
export interface FrameStart {
  readonly from: number;
  readonly unpacked: number;
}

/** The aligned start of a split. Null: there is none, and the previous split covers its range. */
export type SplitStart = { readonly start: number; readonly frame?: FrameStart } | null;

/** The bytes of the file as it is stored. */
export const storedRange = ({
  file,
  start,
  end = file.size,
  frames,
}: Split): { readonly from: number; readonly to: number } => frames ?? { from: start, to: end };

export const storedBytes = (splits: readonly Split[]): number =>
  splits.map(storedRange).reduce((sum, { from, to }) => sum + to - from, 0);

/** How keys are partitioned. */
export type Partitioning =
  | { readonly type: "job"; readonly count: number }
  | { readonly type: "ranges"; readonly bounds: readonly Uint8Array[] };

export const partitionsOf = (partitioning: Partitioning): number =>
  partitioning.type === "job" ? partitioning.count : partitioning.bounds.length + 1;

interface Common {
  readonly stage: number;
  readonly taskKey: string;
  readonly attempt: string;
  readonly params: Readonly<Record<string, string>>;
  /** Overrides the size of the map output buffer, for tests. */
  readonly memoryBytes?: number;
  /** As in the description of the stage. */
  readonly asRows?: boolean | readonly string[];
  readonly sideFiles: Readonly<Record<string, SideFile>>;
}

/** Where maps store their runs: in this job's directory, or where their node serves them to other nodes. */
export type RunLocation = "here" | "node";

export type TaskCommand =
  /** Finds the first record of each split, and responds with its offset. Of files with a schema, it compares those. */
  | ({ readonly type: "align"; readonly splits: readonly Split[] } & Common)
  /** Maps a sample of the input, and responds with the partition boundaries. */
  | ({ readonly type: "sample"; readonly splits: readonly Split[]; readonly count: number } & Common)
  | ({
      readonly type: "map";
      readonly splits: readonly Split[];
      /** Undefined: what the map emits is the output. */
      readonly partitioning: Partitioning | undefined;
      readonly compress: boolean;
      readonly output: StorageLocation;
      readonly runsAt: RunLocation;
    } & Common)
  | ({
      readonly type: "reduce";
      readonly partition: number;
      /** Runs in this job's directory. */
      readonly runs: readonly Run[];
      /** Runs on nodes. One of the two lists is empty. */
      readonly stored: readonly StoredRuns[];
      readonly output: StorageLocation;
      readonly runsAt: RunLocation;
    } & Common);

export interface TaskOutput {
  readonly runs: readonly Run[];
  /** The names of the runs that the node stores: `StoredRuns` without the location. */
  readonly stored: readonly string[];
  /** Names of files in the attempt's folder: `part`, `bad`, and `to-errors` for the output `errors`. */
  readonly files: readonly string[];
}

/** The file name prefix of a named output. */
export const NAMED_FILE = "to-";

export type TaskReport =
  | { readonly type: "aligned"; readonly starts: readonly SplitStart[] }
  | { readonly type: "sampled"; readonly bounds: readonly Uint8Array[] }
  | {
      readonly type: "progress";
      readonly attempt: string;
      readonly fraction: number;
      readonly records: number;
      readonly bytes: number;
    }
  | { readonly type: "done"; readonly attempt: string; readonly output: TaskOutput; readonly counters: Counters }
  | {
      readonly type: "failed";
      /** Undefined: the job's file could not be loaded, or its keys not be sampled. */
      readonly attempt: string | undefined;
      readonly reason: string;
      readonly isFinal: boolean;
      readonly lost: LostRuns | undefined;
    };

/** The runs that a reduce could not read: those of one attempt, or all those of an unresponsive node. */
export type LostRuns =
  { readonly type: "attempt"; readonly attempt: string } | { readonly type: "node"; readonly node: string };

/** Receives the events of the executors. */
export interface ExecutorListener {
  /** `running`: the task that a previous master assigned to it. */
  onJoined(executor: string, node: string, running?: RunningTask): void;
  onReport(executor: string, report: TaskReport): void;
  /** Its process has ended. Without a reason the task has not failed: the executor was withdrawn or is unresponsive. */
  onLost(executor: string, reason: string | undefined): void;
  /** Resolves when the reports received so far are durable. Absent: immediately. */
  settled?(): Promise<void>;
  /** How many executors it could use now. Absent: one. */
  readonly executorsNeeded?: number;
}

/** The executors of a job, on this machine or on others. */
export interface Executors {
  /** All ready executors join the new listener. The old one receives no more events. */
  use(listener: ExecutorListener): void;
  /** `revision`: as in the task's `JobEffect`. */
  send(executor: string, command: TaskCommand, task?: { readonly task: string; readonly revision: number }): void;
  /** Kills the process without notifying the listener. A new executor joins. */
  stop(executor: string): void;
}
