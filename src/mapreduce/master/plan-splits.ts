/** Cuts the files of a job's input into tasks: large files into ranges, and small ones together. */
import { hasFrames, isCompressed, type Place, type StoredFile } from "../job-storage.ts";
import type { JobInput, Split } from "./task-messages.ts";

export interface InputFile {
  readonly input: number;
  readonly type: Place["type"];
  readonly file: StoredFile;
}

const MIB = 1024 * 1024;
/** Each map sorts all keys that it has seen, so one that counts does less for each byte if it is longer. */
const SPLIT_BYTES_MAX = 128 * MIB;
/** Of the input, for each reduce. Input of less than a quarter of it has one. */
const REDUCE_BYTES = 256 * MIB;
/** Less is done before another process has started and its functions have become fast. */
const SPLIT_BYTES_MIN = 8 * MIB;
/** Tasks that are over at different times keep all executors busy until the end. */
const TASKS_PER_EXECUTOR = 3;
/** The order for a reduce names the output of every map. */
const TASKS_MAX = 2_000;
/** What opening a file costs, as bytes that could be read meanwhile. */
const OPEN_BYTES = MIB / 16;

/** `splitBytes`: so much for each task. Undefined: what suits the input. */
export function planSplits(
  files: readonly InputFile[],
  inputs: readonly JobInput[],
  executorCount: number,
  splitBytes?: number,
): readonly (readonly Split[])[] {
  const total = files.reduce((sum, { file }) => sum + file.size + OPEN_BYTES, 0);
  const evenly = Math.ceil(total / (executorCount * TASKS_PER_EXECUTOR));
  const wanted = splitBytes ?? Math.min(SPLIT_BYTES_MAX, Math.max(SPLIT_BYTES_MIN, evenly));
  const taskBytes = Math.max(wanted, Math.ceil(total / TASKS_MAX));
  const tasks: Split[][] = [];
  let last: Split[] = [];
  let lastBytes = 0;
  for (const { input, type, file } of files) {
    const canSeek = !isCompressed(file.path) || hasFrames(file.path);
    const canSplit = inputs[input]?.canSplit === true && canSeek && type !== "keyspace"; // rows come as ranges
    const count = canSplit ? Math.max(1, Math.round(file.size / taskBytes)) : 1;
    for (let i = 0; i < count; i++) {
      const start = Math.floor((file.size / count) * i);
      const end = i === count - 1 ? undefined : Math.floor((file.size / count) * (i + 1));
      const cost = (end ?? file.size) - start + OPEN_BYTES;
      if (last.length === 0 || lastBytes + cost > taskBytes + OPEN_BYTES) {
        last = [];
        lastBytes = 0;
        tasks.push(last);
      }
      last.push({ input, type, file, start, end });
      lastBytes += cost;
    }
  }
  return tasks;
}

/** How many reduce tasks a job gets if it does not say. */
export function partitionCountFor(totalBytes: number, executorCount: number): number {
  return totalBytes < REDUCE_BYTES / 4 ? 1 : Math.max(executorCount, Math.ceil(totalBytes / REDUCE_BYTES));
}
