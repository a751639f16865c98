/** A map-side join: every task loads the right input, one small file, into a hash table. Nothing is shuffled. */
import { AlthingError } from "../base/errors.ts";
import { addToList } from "../base/maps.ts";
import { RECORD_BYTES_MAX, WHOLE_FILE } from "../formats/text/record-reader.ts";
import { retriable } from "../mapreduce/engine/task-steps.ts";
import { sourceOfBytes } from "../mapreduce/formats/format.ts";
import { type Input, type Job, job } from "../mapreduce/job.ts";
import { isCompressed } from "../mapreduce/job-storage.ts";
import { invalidJoin, type JoinKey, type JoinOptions, joinKeyOf, joinParts } from "../mapreduce/join.ts";

/** The name of the right input among the side files. */
const SIDE = "right input of the join";

/** job-join/as-sql. `right` names one uncompressed file, which must fit in memory. Fails with REQUEST_INVALID. */
export function broadcastJoin<L, R, T extends "inner" | "left" = "inner">(
  options: JoinOptions<L, R, T>,
): Job<L, unknown, unknown, ReadonlyMap<string, readonly R[]>> {
  const { left, right, leftKey, rightKey } = options;
  const { keepsLeft, select, common } = joinParts(options, ["inner", "left"]);
  const [path, ...more] = right.paths;
  if (path === undefined || more.length > 0 || isCompressed(path))
    throw invalidJoin("`right` of a broadcast join must name one uncompressed file; otherwise use join()");
  return job<L, unknown, unknown, ReadonlyMap<string, readonly R[]>>({
    ...common,
    input: left,
    sideFiles: { ...common.sideFiles, [SIDE]: path },
    setup: (context) => tableOf(right, rightKey, { path, local: context.sideFile(SIDE) }),
    map(record, emit, context) {
      const key = joinKeyOf(leftKey(record));
      const matches = key === undefined ? undefined : context.state.get(key);
      if (matches !== undefined) for (const other of matches) select(record, other, emit, context);
      else if (keepsLeft) select(record, undefined, emit, context);
    },
  });
}

async function tableOf<R>(
  { format }: Input<R>,
  keyOf: (record: R) => JoinKey,
  { path, local }: { readonly path: string; readonly local: string },
): Promise<ReadonlyMap<string, readonly R[]>> {
  const { readFile } = await import("node:fs/promises"); // the file of every job imports this module
  const { diskError, errnoOf } = await import("../host/disk-error.ts");
  const table = new Map<string, R[]>();
  const sink = {
    record(record: R): void {
      const key = joinKeyOf(keyOf(record));
      if (key === undefined) return;
      addToList(table, key, record);
    },
    bad(reason: string): never {
      throw new AlthingError("JOB_FAILED", `Cannot read the record at ${reader.offset} of ${path}: ${reason}`);
    },
  };
  const { buffer, byteOffset, length } = await readFile(local).catch((error: unknown) => {
    // Another attempt would find the file missing or too large as well.
    if (["ENOENT", "ERR_FS_FILE_TOO_LARGE"].includes(errnoOf(error))) throw error;
    throw retriable(diskError(`read ${path}`, error));
  });
  const bytes = new Uint8Array(buffer, byteOffset, length);
  if (format.columnar !== undefined) {
    for await (const _ of format.columnar.scan(sourceOfBytes(path, bytes), WHOLE_FILE, sink, { row: 0 }));
    return table;
  }
  const reader = format.open(WHOLE_FILE, sink, { path, head: new Uint8Array(0), recordBytesMax: RECORD_BYTES_MAX });
  for (let at = 0; at < length; at += PAGE_BYTES) reader.push(bytes.subarray(at, at + PAGE_BYTES));
  reader.end();
  return table;
}

const PAGE_BYTES = 1024 * 1024;
