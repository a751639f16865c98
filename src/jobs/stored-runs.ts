/**
 * Map output on the nodes of a cluster: files in a directory of the node that produced them. They outlive the process
 * that wrote them, and are removed with the job. A reduce reads those of its own node in place, and fetches its part of
 * the others (`shuffle-fetcher.ts`).
 *
 * stored-runs/index-last. A run is complete in the directory, or the attempt is not done: the index is written last.
 * stored-runs/regular-files. The node serves the files of this directory, and follows symbolic links. So a confined
 *     executor cannot write there: it leaves its runs in its own directory, and the worker moves only regular files.
 */

import { randomUUID } from "node:crypto";
import { closeSync, lstatSync, mkdirSync, openSync, readSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { crc32 } from "node:zlib";
import { RUN_NAME, RUN_RANGES_MAX } from "../database/remote/api-path.ts";
import { errnoOf } from "../host/disk-error.ts";
import { Arena } from "../mapreduce/engine/arena.ts";
import type { Run, RunPart } from "../mapreduce/engine/run-file.ts";
import {
  decodeEntry,
  encodeIndex,
  entryRange,
  INDEX_FILE,
  lostRuns,
  type StoredRuns,
} from "../mapreduce/engine/run-index.ts";
import { OutputFile } from "./disk-run-store.ts";
import type { FetchRange, ShuffleFetcher } from "./shuffle-fetcher.ts";
import type { TaskDisk } from "./task-disk.ts";

/** Where a task's local node stores the runs of its job. */
export interface RunStorage {
  readonly job: string;
  readonly node: string;
  readonly directory: string;
  /** The URL of that node. */
  readonly url: string;
  /** The disk space that tasks must leave free. */
  readonly reserveBytes: number;
}

export interface GatherPorts {
  readonly fetcher: ShuffleFetcher;
  readonly disk: TaskDisk;
  /** The directory for runs fetched from other nodes. */
  readonly directory: string;
}

/** Concurrent requests per reduce. Each has its own credit at the node. */
const FETCHES_MAX = 4;
/** The worker moves the runs of a map synchronously, and must not miss its heartbeats. */
export const ADOPTED_RUNS_MAX = 4_096;

/** Moves the runs into the node's directory, or for `adoptRuns` into `handoff`. Returns their names. */
export function storeRuns(
  { directory }: RunStorage,
  attempt: string,
  runs: readonly Run[],
  partitionCount: number,
  handoff?: string,
): readonly string[] {
  const names = runs.map(({ name }) => name.slice(attempt.length + 1));
  if (names.length === 0) return names;
  const pathOf = (name: string): string =>
    handoff === undefined ? join(directory, attempt, name) : join(handoff, `${attempt}+${name}`);
  if (handoff === undefined) mkdirSync(join(directory, attempt), { recursive: true });
  for (const [i, { file }] of runs.entries()) renameSync(file, pathOf(names[i] ?? ""));
  writeFileSync(pathOf(INDEX_FILE), encodeIndex(crc32, attempt, runs, partitionCount)); // stored-runs/index-last
  return names;
}

/**
 * Moves what `storeRuns` has left in `from` to the job's directory `to` (stored-runs/regular-files). Each file is
 * checked in `via`, where the executor cannot replace it. It cannot replace `from` either, which is a mount point of
 * its sandbox. Throws if a name or a file is invalid, or if there are too many.
 */
export function adoptRuns(
  { from, via, to }: Readonly<Record<"from" | "via" | "to", string>>,
  attempt: string,
  names: readonly string[],
): void {
  if (names.length === 0) return;
  if (names.length > ADOPTED_RUNS_MAX)
    throw new Error(`it has more than ${ADOPTED_RUNS_MAX} runs; use smaller splits, or give the task more memory`);
  if (![attempt, ...names].every((name) => RUN_NAME.test(name))) throw new Error("a run has an invalid name");
  mkdirSync(join(to, attempt), { recursive: true });
  for (const name of [...names, INDEX_FILE]) {
    const checked = join(via, randomUUID());
    renameSync(join(from, `${attempt}+${name}`), checked);
    if (!lstatSync(checked).isFile()) throw new Error(`${name} is not a regular file`);
    renameSync(checked, join(to, attempt, name));
  }
}

/** The runs with records of one partition, in the order of the maps. Fails with DATA_CORRUPT if one is gone. */
export async function gatherRuns(
  { node, directory: here }: RunStorage,
  { fetcher, disk, directory }: GatherPorts,
  stored: readonly StoredRuns[],
  partition: number,
): Promise<readonly Run[]> {
  const found = new Map<StoredRuns, readonly Run[]>();
  const batches: (readonly StoredRuns[])[] = [];
  for (const [other, maps] of Map.groupBy(stored, (one) => one.node)) {
    if (other !== node) {
      for (let at = 0; at < maps.length; at += RUN_RANGES_MAX) batches.push(maps.slice(at, at + RUN_RANGES_MAX));
      continue;
    }
    for (const one of maps) {
      const parts = decodeEntry(crc32, one, partition, indexHere(here, one, partition));
      found.set(
        one,
        runsOf(one, parts, (part, file) => ({ file: join(here, one.attempt, file), parts: [part] })),
      );
    }
  }
  const rest = batches.values();
  const work = async (worker: number): Promise<void> => {
    let target: OutputFile | undefined;
    try {
      for (const batch of rest) {
        target ??= new OutputFile(join(directory, `fetched-${worker}`), disk);
        for (const [one, runs] of await fetchRuns(fetcher, batch, partition, target)) found.set(one, runs);
      }
    } finally {
      target?.close();
    }
  };
  await Promise.all(Array.from({ length: FETCHES_MAX }, (_, worker) => work(worker)));
  return stored.flatMap((one) => found.get(one) ?? []);
}

/** Fetches from the maps of one node: first the partition's offsets in all their runs, then those bytes. */
async function fetchRuns(
  fetcher: ShuffleFetcher,
  maps: readonly StoredRuns[],
  partition: number,
  target: OutputFile,
): Promise<readonly (readonly [StoredRuns, readonly Run[]])[]> {
  const node = maps[0]?.node ?? "";
  const entries = new Arena();
  const indexes = maps.map(({ attempt, runs }) => ({
    attempt,
    file: INDEX_FILE,
    ...entryRange(partition, runs.length),
  }));
  await fetcher.copy(node, indexes, { append: (chunk) => entries.append(chunk, 0, chunk.length) });
  const ranges: FetchRange[] = [];
  let [at, end] = [0, target.length];
  const found = maps.map((one) => {
    const { from, to } = entryRange(partition, one.runs.length);
    const parts = decodeEntry(crc32, one, partition, entries.bytes.subarray(at, (at += to - from)));
    const runs = runsOf(one, parts, (part, file) => {
      const offset = end;
      end += part.byteCount;
      ranges.push({ attempt: one.attempt, file, from: part.offset, to: part.offset + part.byteCount });
      return { file: target.path, parts: [{ ...part, offset }] };
    });
    return [one, runs] as const;
  });
  await fetcher.copy(node, ranges, target);
  return found;
}

function runsOf(
  { attempt, runs }: StoredRuns,
  parts: readonly (RunPart | undefined)[],
  locationOf: (part: RunPart, file: string) => Omit<Run, "name">,
): readonly Run[] {
  return runs.flatMap((file, run) => {
    const part = parts[run];
    return part === undefined ? [] : { ...locationOf(part, file), name: `${attempt}/${file}` };
  });
}

function indexHere(directory: string, { attempt, runs }: StoredRuns, partition: number): Uint8Array {
  const { from, to } = entryRange(partition, runs.length);
  const entry = new Uint8Array(to - from);
  try {
    const fd = openSync(join(directory, attempt, INDEX_FILE), "r");
    try {
      return entry.subarray(0, readSync(fd, entry, 0, entry.length, from));
    } finally {
      closeSync(fd);
    }
  } catch (error) {
    throw lostRuns(attempt, `its index cannot be read (${errnoOf(error)})`, error);
  }
}
