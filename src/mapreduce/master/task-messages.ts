/** What a master tells executors, and what they report. Plain data: it travels between processes and is kept in rows. */
import type { Run } from "../engine/run-file.ts";
import type { KeptRuns } from "../engine/run-index.ts";
import type { Counters } from "../engine/task.ts";
import type { Place, StoredFile } from "../job-storage.ts";
import type { RunningTask } from "./job-events.ts";

export interface JobInput {
  readonly paths: readonly string[];
  readonly canSplit: boolean;
  /** Whether somebody has to find the records at which splits begin. Absent: their readers find them. */
  readonly needsStarts?: boolean;
}

/** What the master needs to know of a job. The functions stay in the executors. */
export interface StageDescription {
  readonly name: string;
  readonly inputs: readonly JobInput[];
  readonly hasReduce: boolean;
  readonly isSorted: boolean;
  readonly partitions: number | undefined;
  readonly output: string | undefined;
  readonly suffix: string;
  /** The named outputs, with the ends of their files' names. */
  readonly outputs: Readonly<Record<string, string>>;
  readonly badRecordsMax: number;
  readonly sideFiles: Readonly<Record<string, SideFile>>;
  /** Its records become rows of the keyspace, so they are written as lines of JSON whatever the job says. */
  readonly asRows?: boolean;
}

/** A file that functions open by themselves. */
export interface SideFile {
  readonly type: Place["type"];
  readonly file: StoredFile;
}

export interface Split {
  readonly input: number;
  readonly type: Place["type"];
  readonly file: StoredFile;
  readonly start: number;
  /** Undefined: to the end of the file. */
  readonly end: number | undefined;
  /** If a file of zstd is split. Then `start` and `end` count unpacked bytes, and these are the frames that have them. */
  readonly frames?: FrameStart & { readonly to: number };
}

/** Where unpacking can begin: the byte `from` of the file, behind `unpacked` bytes of its contents. */
export interface FrameStart {
  readonly from: number;
  readonly unpacked: number;
}

/** Where a split really begins. Null: nowhere, and the split before takes its part. */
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

/** How keys are spread. */
export type Spread =
  | { readonly type: "job"; readonly count: number }
  | { readonly type: "ranges"; readonly bounds: readonly Uint8Array[] };

export const partitionsOf = (spread: Spread): number =>
  spread.type === "job" ? spread.count : spread.bounds.length + 1;

interface Common {
  readonly stage: number;
  readonly taskKey: string;
  readonly attempt: string;
  readonly params: Readonly<Record<string, string>>;
  readonly memoryBytes: number;
  /** As in the description of the stage. */
  readonly asRows?: boolean;
  readonly sideFiles: Readonly<Record<string, SideFile>>;
}

/** Where maps leave their runs: in the folder of this job, or where their node keeps them for the others. */
export type RunPlace = "here" | "node";

export type TaskOrder =
  /** Finds the first record of each split, and answers with where it is. */
  | ({ readonly type: "align"; readonly splits: readonly Split[] } & Common)
  /** Maps some of the input, and answers with the keys at which partitions begin. */
  | ({ readonly type: "sample"; readonly splits: readonly Split[]; readonly count: number } & Common)
  | ({
      readonly type: "map";
      readonly splits: readonly Split[];
      /** Undefined: what the map emits is the output. */
      readonly spread: Spread | undefined;
      /** Pack what is emitted. */
      readonly compress: boolean;
      readonly output: Place;
      readonly runsAt: RunPlace;
    } & Common)
  | ({
      readonly type: "reduce";
      readonly partition: number;
      /** In the folder of this job. */
      readonly runs: readonly Run[];
      /** On nodes. One of the two lists is empty. */
      readonly kept: readonly KeptRuns[];
      readonly output: Place;
      readonly runsAt: RunPlace;
    } & Common);

export interface TaskOutput {
  readonly runs: readonly Run[];
  /** Names of the runs that the node keeps: `KeptRuns` without where. */
  readonly kept: readonly string[];
  /** Names of files in the attempt's folder: `part`, `bad`, and `to-errors` for the output `errors`. */
  readonly files: readonly string[];
}

/** In front of the name of an output. */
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

/** What a reduce could not read: the runs of one attempt, or all of a node that does not answer. */
export type LostRuns =
  | { readonly type: "attempt"; readonly attempt: string }
  | { readonly type: "node"; readonly node: string };

/** Who uses the executors at the moment. */
export interface ExecutorUser {
  /** `running`: what a master before has told it to do. */
  onJoined(executor: string, node: string, running?: RunningTask): void;
  onReport(executor: string, report: TaskReport): void;
  /** Its process has ended. Without a reason it is not to blame: it was called away, or its machine is silent. */
  onLost(executor: string, reason: string | undefined): void;
  /** Resolves when what it has heard so far is durable. Absent: at once. */
  settled?(): Promise<void>;
}

/** The executors of a job, on this machine or on others. */
export interface Executors {
  /** All that are ready join the new user; the old one hears no more of them. */
  use(user: ExecutorUser): void;
  /** `revision`: what `JobEffect` says of the task. */
  send(executor: string, order: TaskOrder, task?: { readonly task: string; readonly revision: number }): void;
  /** Ends the process. The user hears nothing of it; a new executor joins. */
  stop(executor: string): void;
}
