/** The messages of an executor process: its initial command, then those of `mapreduce/master/task-messages.ts`. */

import type { S3Access } from "../client/s3-client.ts";
import type { StageDescription, TaskCommand, TaskReport } from "../mapreduce/master/task-messages.ts";
import type { PackedProgram, StreamingCommands } from "./shipped-commands.ts";
import type { ShippedProgram } from "./shipped-program.ts";
import type { ClusterAccess } from "./storages.ts";
import type { RunStorage } from "./stored-runs.ts";

/** The subdirectory of a local job for its attempts, and everything else that outlives its processes. */
export const WORK = "work";

export interface LoadCommand {
  readonly type: "load";
  /** The user's module, or two programs. */
  readonly program: string | StreamingCommands | ShippedProgram;
  readonly directory: string;
  readonly access: ClusterAccess;
  /** On a node: where it stores map output. */
  readonly runStorage?: RunStorage | undefined;
  /** Whether `ready` should include the job's modules, for other machines. */
  readonly packs: boolean;
  /** Lowers the CPU priority of the process. */
  readonly isNice?: boolean | undefined;
  /** A file with the token for the cluster, which the worker renews. It replaces the credentials of `access`. */
  readonly tokenFile?: string | undefined;
}

/** Before `load`, on a node: loads what most jobs need. The response is a `ready` without stages. */
export interface PrepareCommand {
  readonly type: "prepare";
}

export type ExecutorCommand = PrepareCommand | LoadCommand | TaskCommand;

export interface ReadyReport {
  readonly type: "ready";
  readonly stages: readonly StageDescription[];
  /** The hash of the job's file if it is local, because a user may edit it while the job runs. */
  readonly fileHash: string | undefined;
  /** The result of `ImportRecorder.pack`, or why there is none. Undefined if it was not requested. */
  readonly packed: PackedProgram | undefined;
}

export type ExecutorReport = ReadyReport | TaskReport;

/** An executor without `access.s3` asks before each request to S3, because its master renews the key. */
export interface S3AccessRequest {
  readonly type: "s3-access";
  readonly id: number;
  readonly expiredToken: string | undefined;
}

export interface S3AccessResponse {
  readonly type: "s3-access";
  readonly id: number;
  /** A string says why there is none. */
  readonly access: S3Access | string;
}
