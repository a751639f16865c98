/** Where a job reads and writes: the paths in its file, or else the caller's. */

import { AlthingError } from "../base/errors.ts";
import type { JobHeader } from "../mapreduce/cluster/job-rows.ts";
import type { StorageLocation } from "../mapreduce/job-storage.ts";
import type { StageDescription } from "../mapreduce/master/task-messages.ts";
import { type SinkLocation, type TableMode, tableModes } from "../mapreduce/output-sink.ts";
import { checkPointer } from "../mapreduce/row-output.ts";
import { isSqlPath, tableNameOf } from "../mapreduce/sql-locations.ts";
import type { Storages } from "./storages.ts";

async function locationsOf(
  storages: Storages,
  { inputs }: StageDescription,
  given: string | readonly string[] | undefined,
  hasBefore: boolean,
): Promise<JobInputs[number]> {
  const open = inputs.filter(({ paths }) => paths.length === 0).length;
  if (open > 1) throw invalid(`Cannot run the job: ${open} of its inputs name no files`);
  return await Promise.all(
    inputs.map(async ({ paths }) => {
      if (paths.length === 0 && hasBefore) return null;
      const named = paths.length > 0 ? paths : [given ?? []].flat();
      if (named.length === 0) throw invalid("Cannot run the job: neither it nor the caller names an input");
      return await Promise.all(named.map((path) => storages.locationOf(path)));
    }),
  );
}

export type JobInputs = JobHeader["inputs"];

const withoutEndSlash = (path: string): string => path.replace(/(?<=.)\/+$/, "");

export async function inputsOf(
  storages: Storages,
  stages: readonly StageDescription[],
  given: string | readonly string[] | undefined,
): Promise<JobInputs> {
  const [unused] = [given ?? []].flat();
  if (unused !== undefined && stages[0]?.inputs.every(({ paths }) => paths.length > 0) === true)
    throw invalid(
      `Cannot read ${unused}: the job names its own input; remove that path from the job, or omit this one`,
    );
  const unwritten = stages.slice(0, -1).find(({ output }) => output !== undefined)?.output;
  if (unwritten !== undefined)
    throw invalid(
      `Cannot write ${unwritten}: only the last stage writes its output path; omit the path, because an input ` +
        "without one reads the previous stage, or keep the records with `outputs`",
    );
  return await Promise.all(stages.map((stage, i) => locationsOf(storages, stage, given, i > 0)));
}

/** If the output is rows, the last stage writes them as JSON lines. */
export const lastAsRows = (
  stages: readonly StageDescription[],
  asRows: NonNullable<StageDescription["asRows"]>,
): readonly StageDescription[] =>
  stages.map((stage, i) => (asRows !== false && i === stages.length - 1 ? { ...stage, asRows } : stage));

/** Whether the last stage writes to a staging folder, from which the output is then written. */
export const isStaged = ({ type }: StorageLocation): boolean => type === "keyspace" || type === "s3";

/** Undefined: the output is a directory or rows. Fails with REQUEST_INVALID. */
export function sinkLocation({ type, path }: StorageLocation, mode: TableMode | undefined): SinkLocation | undefined {
  if (type !== "keyspace" || !isSqlPath(path)) {
    if (mode !== undefined) throw invalid(`Cannot use the mode ${mode}: ${path} is not a table, and must be new`);
    return type === "s3" ? { type, path } : undefined;
  }
  tableNameOf(path);
  if (mode !== undefined && tableModes.includes(mode)) return { type, path, mode };
  throw invalid(`Cannot write ${path}: choose --mode append or --mode replace, or \`mode\` in run()`);
}

/** The folder for the result. Fails with REQUEST_INVALID. */
export async function outputLocation(
  storages: Storages,
  stages: readonly StageDescription[],
  { output: given, pointer }: { readonly output?: string; readonly pointer?: string },
): Promise<StorageLocation> {
  const path = given ?? stages.at(-1)?.output;
  if (path === undefined)
    throw invalid(
      "Cannot run the job: it has no output directory; set one with --output DIR, or `output` in the job or in run()",
    );
  const output = await storages.locationOf(withoutEndSlash(path));
  if (output.type === "keyspace" && stages.some(({ outputs }) => Object.keys(outputs).length > 0))
    throw invalid("Cannot write rows: the job has named outputs, which need a directory");
  if (output.type === "cluster" && !output.path.includes("/")) {
    throw invalid(`Cannot write ${path}: name a folder in the bucket, such as ${path.replace(/\/+$/, "")}/result`);
  }
  if (pointer !== undefined) {
    if (isSqlPath(output.path) || output.type === "s3")
      throw invalid(`Cannot use a pointer: ${path} is not a key prefix`);
    if (output.type !== "keyspace")
      throw invalid(`Cannot use a pointer: ${path} is a directory, which already appears atomically`);
    checkPointer(pointer, output.path);
  }
  return output;
}

/** Fails with ALREADY_EXISTS if the output exists, and with REQUEST_INVALID if it could not be published. */
export async function checkFree(storages: Storages, output: StorageLocation): Promise<void> {
  const storage = await storages.at(output.type);
  const [exists, problem] = await Promise.all([storage.exists(output.path), storage.renameProblem?.(output.path)]);
  if (exists)
    throw new AlthingError(
      "ALREADY_EXISTS",
      `Cannot write ${output.path}: it exists, and a job replaces nothing; remove it, or name another output`,
    );
  if (problem !== undefined)
    throw invalid(`Cannot write ${output.path}: ${problem}, so no folder can be renamed to it; name another output`);
}

/** The bucket of the first input that is in one. Other machines stage rows and output for S3 there. */
export const stagingBucketOf = (inputs: JobInputs): string | undefined =>
  inputs
    .flat(2)
    .find((location) => location?.type === "cluster")
    ?.path.split("/")[0];

const invalid = (message: string): AlthingError => new AlthingError("REQUEST_INVALID", message);
