/**
 * The first phase of a backup: the nodes write the versions of their tablets to the target.
 *
 * backup-rows/covers-all-keys. Work is named by keys, not by tablets, and each response says where it ended. So splits,
 *     merges and moves change only which node is asked, and the files cover every key exactly once.
 */
import { assert } from "../../base/assert.ts";
import { fromBase64 } from "../../base/base64.ts";
import { compareBytes, EMPTY_BYTES, equalBytes } from "../../base/bytes.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { SNAPSHOT_HOLDS } from "../../database/held-snapshot.ts";
import { IMPORT_SPACE } from "../../database/reserved-rows.ts";
import { BLOB_HOLDS } from "../../fs/upkeep/holds.ts";
import type { History } from "../../keyspace/exported-range.ts";
import { compareEnds, containsKey, intersectRanges, type KeyRange } from "../../keyspace/key-range.ts";
import { tupleRange } from "../../keyspace/tuple.ts";
import { startOfKey, type VersionPosition } from "../../keyspace/version-export.ts";
import type { BackupEnvironment } from "../backup-environment.ts";
import { spanOf } from "../format/backup-chain.ts";
import type { VersionSpan } from "../format/data-file.ts";
import { positionJson, positionOf, type RowsFile } from "../format/manifest.ts";
import { BACKUP_ROWS } from "../jobs/job-rows.ts";
import type { RunningJob } from "../jobs/job-execution.ts";
import { WorkerPool } from "./worker-pool.ts";

/** backup-rows/sealed-secrets. Holds would only delay the garbage collection of a restored cluster. Its imports would
 * compete with the original's for their slots. */
const OMITTED = [BACKUP_ROWS, tupleRange([IMPORT_SPACE]), tupleRange(SNAPSHOT_HOLDS), tupleRange(BLOB_HOLDS)].map(
  ({ from, to }): VersionSpan => ({ from: startOfKey(from), to: to && startOfKey(to) }),
);

const comparePositions = (a: VersionPosition, b: VersionPosition): number =>
  equalBytes(a.key, b.key) ? b.upTo - a.upTo : compareBytes(a.key, b.key);

const bySpan = (a: VersionSpan, b: VersionSpan): number => comparePositions(a.from, b.from);

/** What `covered` leaves out. A file that begins within a key follows its predecessor, so gaps end between keys. */
function gapsBetween(covered: readonly VersionSpan[]): { from: VersionPosition; to: Uint8Array | undefined }[] {
  const gaps = [];
  let at: VersionPosition | undefined = startOfKey(EMPTY_BYTES);
  for (const { from, to } of covered.toSorted(bySpan)) {
    const order = at === undefined ? 1 : comparePositions(at, from);
    assert(at !== undefined && order <= 0, "backup-rows/covers-all-keys: the files do not overlap");
    if (order < 0) gaps.push({ from: at, to: from.key });
    at = to;
  }
  return at === undefined ? gaps : [...gaps, { from: at, to: undefined }];
}

/** Returns all files in key order, including `saved`, the files of earlier attempts. */
export async function copyRows(
  env: BackupEnvironment,
  job: RunningJob,
  interval: { readonly at: Timestamp; readonly history: History },
  saved: readonly RowsFile[],
): Promise<readonly RowsFile[]> {
  const files = [...saved];
  const gaps = gapsBetween([...OMITTED, ...saved.map(spanOf)]);
  const tablets = await env.keyspace.admin.tablets();
  const pieces = tablets.flatMap(({ range, leading }) => {
    const parts = gaps.flatMap((gap) => {
      const part = intersectRanges(range, { from: gap.from.key, to: gap.to });
      return part === undefined
        ? []
        : [{ from: containsKey(part, gap.from.key) ? gap.from : startOfKey(part.from), part }];
    });
    const savedBytes = saved.reduce((sum, file) => sum + (isIn(range, file) ? file.rawBytes : 0), 0);
    const bytes = Math.ceil(Math.max(0, (leading?.sizeBytes ?? 0) - savedBytes) / parts.length);
    return parts.map(({ from, part }) => ({ from, to: part.to, bytes }));
  });
  let doneBytes = saved.reduce((sum, { rawBytes }) => sum + rawBytes, 0);
  const totalBytes = pieces.reduce((sum, { bytes }) => sum + bytes, doneBytes);
  job.progress({ phase: "rows", doneBytes, totalBytes });
  const pool = new WorkerPool(env, job);
  await pool.each(pieces, async (piece) => {
    const to = piece.to === undefined ? null : piece.to.toBase64();
    let leftBytes = piece.bytes;
    for (let next: VersionPosition | undefined = piece.from; next !== undefined;) {
      const from = positionJson(next);
      const { file, end } = await pool.call(env.keyspace.replicasAt(next.key), { type: "rows", from, to, ...interval });
      if (file !== null) {
        const written = { ...file, from, to: end };
        await job.checkpoint(file.name, written);
        files.push(written);
      }
      next = end === null || compareEnds(fromBase64(end.key), piece.to) >= 0 ? undefined : positionOf(end);
      const bytes = next === undefined ? leftBytes : Math.min(leftBytes, file?.rawBytes ?? 0);
      leftBytes -= bytes;
      doneBytes += bytes;
      job.progress({ phase: "rows", doneBytes, totalBytes });
    }
  });
  return files
    .map((file) => ({ ...spanOf(file), file }))
    .sort(bySpan)
    .map(({ file }) => file);
}

const isIn = (range: KeyRange, file: RowsFile): boolean => containsKey(range, fromBase64(file.from.key));
