/**
 * Jobs of a cluster as rows of its database: their keys, and what is in them.
 *
 *     job, id                        what was submitted; never changes
 *     state, id                      whether it runs, who its master is, how it has ended
 *     open, id                       the jobs that have not ended
 *     bell                           written with each new job, for nodes that wait for one (`open-jobs.ts`)
 *     ended, time, id                the others, which are deleted some day
 *     cancel, id                     somebody wants it to end
 *     summary, id                    how far it is, for people, and how many tasks it could run
 *     plan, id, stage, piece         the tasks of a stage, in pieces; the last one is empty
 *     log, id, stage, number         the log of its master
 *     line, id, speaker, number      what its functions have printed; a speaker is a process of a node
 *     executor, id, worker, name     a process that runs tasks of this job; its master deletes the row to stop it
 *     order, id, worker, name        which task the process has; there until the master has heard its report
 *     task, id, worker, name         the same in full, which can be long
 *     progress, id, worker, name     how far that is
 *     mail, id, worker, number       reports that the master has not heard yet
 *     receipt, id                    how far the rows of its output are written (`row-output.ts`)
 *     s3, id                         how it reaches `s3://`, with the key; there until it ends
 *     upload, id                     a job whose program is on its way: a folder that somebody must remove if it never comes
 *     worker, id, …                  the liveness session of a worker, with its node and slots (`database/session-rows.ts`)
 *
 * `row-schemas.ts` validates them.
 */
import { fromBase64, toBase64 } from "../../base/base64.ts";
import type { Key } from "../../database/database-key.ts";
import type { Reader } from "../../database/database-transaction.ts";
import type { Counters } from "../engine/task.ts";
import type { Place } from "../job-storage.ts";
import type { PhaseProgress } from "../master/stage-run.ts";
import type { StageDescription } from "../master/task-messages.ts";
import { invalidRow, isInvalidRow, isValidKey, type KeyKind, problemIn, type ValueKind } from "./row-schemas.ts";

export interface JobHeader {
  readonly id: string;
  readonly name: string;
  readonly createdMs: number;
  readonly stages: readonly StageDescription[];
  /** For each stage, what each of its inputs reads. Null: the output of the stage before. */
  readonly inputs: readonly (readonly (readonly Place[] | null)[])[];
  readonly output: Place;
  /** The records of the output become rows whose keys begin so. Null: the output stays where it is. */
  readonly rows: string | null;
  /** The key of the row that names them when all are there. Absent: they are written at once. */
  readonly pointer?: string;
  /** A folder beside the output, for everything until the end. It has the program in it. */
  readonly staging: string;
  /** The SHA-256 of the program. Whoever may write to the bucket must not be able to change what nodes run. */
  readonly programHash: string;
  readonly params: Readonly<Record<string, string>>;
  /** The number of reduce tasks, if the job does not say it. */
  readonly partitions: number | null;
  /** So much input for each map. Absent: what suits the input. */
  readonly splitBytes?: number;
  readonly memoryMb: number;
  readonly maxAttempts: number;
  readonly silenceMs: number;
  /** Its weight when jobs share slots, from 1. */
  readonly priority: number;
  /** What maps emit is packed. */
  readonly compress: boolean;
}

export type JobStatus = "running" | "done" | "failed" | "cancelled";

export interface JobState {
  readonly status: JobStatus;
  /** A worker; "": nobody yet. */
  readonly owner: string;
  /** Counts the masters. */
  readonly epoch: number;
  readonly reason: string | null;
  /** Of the last stage. */
  readonly counters: Counters;
  readonly endedMs: number | null;
}

export interface JobSummary {
  /** From 0. */
  readonly stage: number;
  readonly inputBytes: number;
  readonly map: PhaseProgress;
  readonly reduce: PhaseProgress;
  readonly bytes: number;
  readonly records: number;
  /** Processes that run its tasks now, and tasks that could run. */
  readonly executors: number;
  readonly wanted: number;
}

export interface JobView {
  readonly header: JobHeader;
  readonly state: JobState;
  /** Undefined: its master has not begun. */
  readonly summary: JobSummary | undefined;
}

/** For people: the folder, or the beginning of the rows. */
export const outputOf = ({ output, rows }: JobHeader): string => (rows === null ? output.path : `keyspace:${rows}`);

const SPACE = "althing job";

export const key = (...parts: readonly (string | number)[]): readonly (string | number)[] => [SPACE, ...parts];

/** As JSON, with bytes as base64. Fields that are undefined are left out. */
export const pack = (value: unknown): string =>
  JSON.stringify(value, (_, field: unknown) => (field instanceof Uint8Array ? { $bytes: toBase64(field) } : field));

/** The caller says what was packed. */
export const unpack = <T>(text: string): T => JSON.parse(text, text.includes("$bytes") ? withBytes : undefined) as T; // few rows have bytes, and looking at each field is slow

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
): Promise<readonly Row[]> {
  const rows = await rowsBelow(reader, [kind, ...below]);
  if (rows.every(({ rest }) => isValidKey(kind, [...below, ...rest]))) return rows;
  throw invalidRow(kind, "its key is not valid");
}

export interface Row {
  /** What follows the prefix. The parts may have other types until `isValidKey` has checked them. */
  readonly rest: readonly (string | number)[];
  readonly value: string;
}

export async function rowsBelow(
  reader: Reader<string>,
  below: readonly (string | number)[],
  limit?: number,
): Promise<readonly Row[]> {
  const prefix = key(...below);
  const found: Row[] = [];
  for await (const [row, value] of reader.scan({ prefix, ...(limit === undefined ? {} : { limit }) })) {
    found.push({ rest: restOf(row, prefix.length), value });
  }
  return found;
}

export const restOf = (row: Key, from: number): readonly (string | number)[] =>
  Array.isArray(row) ? (row.slice(from) as readonly (string | number)[]) : []; // written with `key`
