/**
 * Divides a job's input into tasks: splits large files into ranges, and groups small ones.
 *
 * splits/command-size. On the nodes a command is one row, so the size of its list of splits is limited.
 */
import { utf8 } from "../../base/bytes.ts";
import { hasFrames, isCompressed } from "../job-storage.ts";
import type { JobInput, Split } from "./task-messages.ts";

export type InputFile = Pick<Split, "input" | "type" | "file">;

const MIB = 1024 * 1024;
/** Each map sorts all the keys that it has seen, so a counting map does less work per byte with a larger split. */
const SPLIT_BYTES_MAX = 128 * MIB;
/** Input bytes per reduce. An input below a quarter of this gets one reduce. */
const REDUCE_BYTES = 256 * MIB;
/** A smaller split would finish before another process has started and warmed up. */
export const SPLIT_BYTES_MIN: number = 8 * MIB;
/** Tasks that end at different times keep all executors busy until the end. */
const TASKS_PER_EXECUTOR = 3;
/** The command for a reduce names the output of every map. */
const TASKS_MAX = 2_000;
/** The cost of opening a file, as the bytes that could be read in the same time. */
export const OPEN_BYTES: number = MIB / 16;
/** splits/command-size. Half of a row; the rest is for parameters and partition boundaries. */
const LISTED_BYTES_MAX = MIB / 2;

const listedBytesOf = (value: Split | readonly Split[]): number => utf8(JSON.stringify(value)).length;

/** `splitBytes`: the input size of each task. Default: derived from the input. */
export function planSplits(
  files: readonly InputFile[],
  inputs: readonly JobInput[],
  executorCount: number,
  splitBytes?: number,
): readonly (readonly Split[])[] {
  const total = files.reduce((sum, { file }) => sum + file.size + OPEN_BYTES, 0);
  const evenly = Math.ceil(total / (executorCount * TASKS_PER_EXECUTOR));
  const targetBytes = splitBytes ?? Math.min(SPLIT_BYTES_MAX, Math.max(SPLIT_BYTES_MIN, evenly));
  const taskBytes = Math.max(targetBytes, Math.ceil(total / TASKS_MAX));
  const tasks: Split[][] = [];
  let last: Split[] = [];
  let lastBytes = 0;
  let listedBytes = 0;
  for (const { input, type, file } of files) {
    const canSeek = !isCompressed(file.path) || hasFrames(file.path);
    const canSplit = inputs[input]?.canSplit === true && canSeek && type !== "keyspace"; // rows come as ranges
    // splits/command-size: one command aligns all splits of a file.
    const isAligned = inputs[input]?.needsStarts === true || hasFrames(file.path);
    const longest = { input, type, file, start: file.size, end: file.size };
    const countMax = isAligned ? Math.floor(LISTED_BYTES_MAX / listedBytesOf([longest])) : Number.POSITIVE_INFINITY;
    const count = canSplit ? Math.max(1, Math.min(countMax, Math.round(file.size / taskBytes))) : 1;
    for (let i = 0; i < count; i++) {
      const start = Math.floor((file.size / count) * i);
      const end = i === count - 1 ? undefined : Math.floor((file.size / count) * (i + 1));
      const cost = (end ?? file.size) - start + OPEN_BYTES;
      const split = { input, type, file, start, end };
      const listed = listedBytesOf(split);
      if (last.length === 0 || lastBytes + cost > taskBytes + OPEN_BYTES || listedBytes + listed > LISTED_BYTES_MAX) {
        last = [];
        lastBytes = 0;
        listedBytes = 0;
        tasks.push(last);
      }
      last.push(split);
      lastBytes += cost;
      listedBytes += listed;
    }
  }
  return tasks;
}

/** splits/command-size. Divides splits among planning commands. Those of one file stay together. */
export function batchesOf(splits: readonly Split[], filesMax: number): readonly (readonly Split[])[] {
  const batches: Split[][][] = [];
  let last: Split[][] = [];
  let listedBytes = 0;
  for (const ofFile of Map.groupBy(splits, ({ file }) => file).values()) {
    const listed = listedBytesOf(ofFile);
    if (last.length === 0 || last.length === filesMax || listedBytes + listed > LISTED_BYTES_MAX) {
      last = [];
      listedBytes = 0;
      batches.push(last);
    }
    last.push(ofFile);
    listedBytes += listed;
  }
  return batches.map((batch) => batch.flat());
}

export function partitionCountFor(totalBytes: number, executorCount: number): number {
  return totalBytes < REDUCE_BYTES / 4 ? 1 : Math.max(executorCount, Math.ceil(totalBytes / REDUCE_BYTES));
}
