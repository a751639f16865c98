/**
 * The database rows of cluster jobs: their keys and contents.
 *
 *     job, id                        the submission; immutable
 *     state, id                      its status, master and outcome
 *     open, id                       the jobs that have not ended
 *     channel                        written with each new job, to notify waiting nodes (`open-jobs.ts`)
 *     ended, time, id                ended jobs, which are eventually deleted
 *     cancel, id                     a cancellation request
 *     summary, id                    its progress, for display, and how many tasks it could run
 *     plan, id, stage, chunk         the tasks of a stage, in chunks; the last one is empty
 *     log, id, stage, number         the log of its master
 *     line, id, writer, number       what its functions have printed; a writer is a process of a node
 *     executor, id, worker, name     a process that runs tasks of this job; the master deletes the row to stop it
 *     assignment, id, worker, name   the process's task; exists until the master has received its report
 *     task, id, worker, name         the full command, which can be large
 *     progress, id, worker, name     the progress of that task
 *     report, id, worker, number     reports that the master has not received yet
 *     receipt, id                    the progress of writing its output rows (`row-output.ts`)
 *     s3, id                         its access to `s3://`, including the key; exists until it ends
 *     upload, id                     a program upload in progress: a folder to remove if it never completes
 *     worker, id, …                  a worker's liveness session, node and slots (`database/session-rows.ts`)
 *
 * `row-schemas.ts` validates them.
 */
import { fromBase64 } from "../../base/base64.ts";
import type { Key } from "../../database/database-key.ts";
import type { Reader } from "../../database/database-transaction.ts";
import type { Counters } from "../engine/task.ts";
import type { StorageLocation } from "../job-storage.ts";
import type { StageProgress } from "../master/stage-execution.ts";
import type { StageDescription } from "../master/task-messages.ts";
import type { SinkLocation } from "../output-sink.ts";
import { invalidRow, isInvalidRow, isValidKey, type KeyKind, problemIn, type ValueKind } from "./row-schemas.ts";

export interface JobHeader {
  readonly id: string;
  readonly name: string;
  readonly createdMs: number;
  readonly stages: readonly StageDescription[];
  /** For each stage, what each of its inputs reads. Null: the output of the previous stage. */
  readonly inputs: readonly (readonly (readonly StorageLocation[] | null)[])[];
  readonly output: StorageLocation;
  /** The key prefix under which output records become rows. Null: the output stays in its files. */
  readonly rows: string | null;
  /** The key of the row that points to them once all are written. Absent: they are written atomically. */
  readonly pointer?: string;
  /** The table or the S3 folder that the files of `output` are delivered to. */
  readonly sink?: SinkLocation;
  /** A folder next to the output that holds the program and all intermediate data. */
  readonly staging: string;
  /** The SHA-256 of the program. Write access to the bucket must not allow changing what nodes run. */
  readonly programHash: string;
  readonly params: Readonly<Record<string, string>>;
  /** The number of reduce tasks, unless the job sets it. */
  readonly partitions: number | null;
  /** The input size of each map task. Default: derived from the input. */
  readonly splitBytes?: number;
  readonly memoryMb: number;
  readonly maxAttempts: number;
  readonly taskTimeoutMs: number;
  /** Its weight when jobs share slots, from 1. */
  readonly priority: number;
  readonly compress: boolean;
  /** The resource on which permissions for the job are granted. Absent: `default`. */
  readonly queue?: string;
  /** Its tasks can use the network of their nodes. */
  readonly network?: boolean;
  /** The node that accepts the job sets these: the user's name, and the principal that the job runs as, in base64. */
  readonly submitter?: string;
  readonly delegation?: string;
  /** Also set by the node. Unlike `submitter`, it differs for a later user of the same name. */
  readonly submitterId?: string;
}

export const queueOf = ({ queue = "default" }: Pick<JobHeader, "queue">): string => queue;

export type JobStatus = "running" | "done" | "failed" | "cancelled";

export interface JobState {
  readonly status: JobStatus;
  /** The master's worker, or "" if there is none yet. */
  readonly owner: string;
  /** Incremented for each new master. */
  readonly epoch: number;
  /** The masters that have died since a task last finished. Absent: none. */
  readonly crashes?: number | undefined;
  readonly reason: string | null;
  /** The counters of the last stage. */
  readonly counters: Counters;
  readonly endedMs: number | null;
}

export interface JobSummary extends StageProgress {
  /** From 0. */
  readonly stage: number;
  readonly inputBytes: number;
  /** Processes that run its tasks now, and tasks that could run. */
  readonly executors: number;
  readonly needed: number;
}

export type TimedLine = readonly [wallMs: number, text: string];

export interface JobView {
  readonly header: JobHeader;
  readonly state: JobState;
  /** Undefined until its master has started. */
  readonly summary: JobSummary | undefined;
}

/** For display: the output folder, the table, or the key prefix of the rows. */
export const outputOf = ({ output, rows, sink }: JobHeader): string =>
  rows === null ? (sink ?? output).path : `keyspace:${rows}`;

const SPACE = "althing job";

export const key = (...parts: readonly (string | number)[]): readonly (string | number)[] => [SPACE, ...parts];

/** Serializes as JSON, with bytes as base64. Undefined fields are omitted. */
export const pack = (value: unknown): string =>
  JSON.stringify(value, (_, field: unknown) => (field instanceof Uint8Array ? { $bytes: field.toBase64() } : field));

/** `T` is an unchecked assertion by the caller. The reviver is slow, and only few rows contain bytes. */
export const unpack = <T>(text: string): T => JSON.parse(text, text.includes("$bytes") ? withBytes : undefined) as T;

const withBytes = (_: string, field: unknown): unknown => (isBytes(field) ? fromBase64(field.$bytes) : field);

const isBytes = (field: unknown): field is { readonly $bytes: string } =>
  typeof field === "object" && field !== null && "$bytes" in field && typeof field.$bytes === "string";

/** As `unpack`, for a stored row. Fails with DATA_CORRUPT (`isInvalidRow`). */
export function readRow<T>(kind: ValueKind, text: string): T {
  let value: T;
  try {
    value = unpack<T>(text);
  } catch {
    throw invalidRow(kind, "it is not JSON"); // or it has invalid base64, or is nested too deeply
  }
  const problem = problemIn(kind, value);
  if (problem !== undefined) throw invalidRow(kind, problem);
  return value;
}

/** Undefined: the row is absent or invalid. */
export function validRow<T>(kind: ValueKind, text: string | undefined): T | undefined {
  try {
    return text === undefined ? undefined : readRow<T>(kind, text);
  } catch (error) {
    if (!isInvalidRow(error)) throw error;
    return undefined;
  }
}

/** As `rowsBelow`, for the rows of one job. Fails with DATA_CORRUPT if a key has another shape. */
export async function rowsOfJob(
  reader: Reader<string>,
  kind: KeyKind,
  ...below: readonly string[]
): Promise<readonly JobStoreRow[]> {
  const rows = await rowsBelow(reader, [kind, ...below]);
  if (rows.every(({ rest }) => isValidKey(kind, [...below, ...rest]))) return rows;
  throw invalidRow(kind, "its key is not valid");
}

export interface JobStoreRow {
  /** The key parts after the prefix. They may have other types until `isValidKey` has checked them. */
  readonly rest: readonly (string | number)[];
  readonly value: string;
}

export async function rowsBelow(
  reader: Reader<string>,
  below: readonly (string | number)[],
  limit?: number,
): Promise<readonly JobStoreRow[]> {
  const prefix = key(...below);
  const found: JobStoreRow[] = [];
  for await (const [row, value] of reader.scan({ prefix, ...(limit === undefined ? {} : { limit }) })) {
    found.push({ rest: restOf(row, prefix.length), value });
  }
  return found;
}

export const restOf = (row: Key, from: number): readonly (string | number)[] =>
  Array.isArray(row) ? (row.slice(from) as readonly (string | number)[]) : []; // written with `key`
