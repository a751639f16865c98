/** What a process with the functions of a job is told and reports: its first order, and then those of `mapreduce/master/task-messages.ts`. */
import type { RunKeeping } from "./kept-runs.ts";
import type { StageDescription, TaskOrder, TaskReport } from "../mapreduce/master/task-messages.ts";
import type { PackedProgram, StreamingCommands } from "./shipped-commands.ts";
import type { ShippedProgram } from "./shipped-program.ts";
import type { ClusterAccess } from "./storages.ts";

export type { StreamingCommands };

/** Below the folder of a job that runs on this machine: the folders of its attempts, and all else that outlives its processes. */
export const WORK = "work";

export interface LoadOrder {
  readonly type: "load";
  /** The user's module, or two programs. */
  readonly program: string | StreamingCommands | ShippedProgram;
  readonly folder: string;
  readonly access: ClusterAccess;
  /** On a node: where it keeps what maps emit. */
  readonly keeping?: RunKeeping | undefined;
  /** Whether `ready` shall bring the modules of the job, for other machines. */
  readonly packs: boolean;
}

export type ExecutorOrder = LoadOrder | TaskOrder;

export interface ReadyReport {
  readonly type: "ready";
  readonly stages: readonly StageDescription[];
  /** Of the job's file, if it is one of this machine: somebody may edit it while the job runs. */
  readonly fileHash: string | undefined;
  /** The text of `ImportRecorder.pack`, or why there is none. Undefined: nobody has asked for it. */
  readonly packed: PackedProgram | undefined;
}

export type ExecutorReport = ReadyReport | TaskReport;
