/**
 * Writes one data file of a backup, on the node that has the data. The job sends such a request to several nodes at a
 * time. A request is idempotent: a repetition writes another file, and the job uses only one of them.
 */
import { fromBase64 } from "../../base/base64.ts";
import { AlthingError } from "../../base/errors.ts";
import { freeIfLarge } from "../../base/exclusive-memory.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { History } from "../../keyspace/exported-range.ts";
import { startOfKey, type VersionPosition } from "../../keyspace/version-export.ts";
import { type BlobId, blobIdText } from "../../storage/blobs/blob-id.ts";
import type { BackupEnvironment } from "../backup-environment.ts";
import { BackupCollection } from "../format/backup-collection.ts";
import { blobLabel, DataFileWriter, spanLabel, type TargetAccess } from "../format/data-file.ts";
import { type DataFile, type PositionJson, positionJson, positionOf } from "../format/manifest.ts";
import type { JobSecrets } from "../jobs/job-rows.ts";

export interface RowsWork {
  readonly type: "rows";
  readonly from: PositionJson;
  /** A key in base64. */
  readonly to: string | null;
  readonly at: Timestamp;
  readonly history: History;
}

export interface BlobsWork {
  readonly type: "blobs";
  /** `bytesMin`: the length that the files need. */
  readonly blobs: readonly (BlobId & { readonly bytesMin: number })[];
}

export interface WorkRequest {
  readonly backup: string;
  readonly target: string;
  readonly secrets: JobSecrets;
  readonly work: RowsWork | BlobsWork;
}

export interface WorkResult {
  /** Null: there were no rows. */
  readonly file: DataFile | null;
  /** Where the rows end that the request has covered. Null: after the last key. */
  readonly end: PositionJson | null;
  /** The first blob that no node has intact. No file was written then. */
  readonly lost?: BlobId;
}

/** A request for rows ends its file after this long, so that it responds before the job's timeout. */
const FILE_MS = 20_000;

/** Opens the target of a job. The caller closes it. */
export async function accessOf(
  { backends }: Pick<BackupEnvironment, "backends">,
  { target, secrets }: Pick<WorkRequest, "target" | "secrets">,
  signal: AbortSignal,
): Promise<TargetAccess & Disposable> {
  const { openTarget, codec } = await backends();
  const opened = openTarget({ url: target, s3: secrets.s3 }, signal);
  const key = secrets.key === undefined ? undefined : fromBase64(secrets.key);
  return { target: opened, codec, key, [Symbol.dispose]: () => opened.close() };
}

/** Fails as `Keyspace.openVersions`, `BackupCollection.open` and the target do. */
export async function doWork(env: BackupEnvironment, request: WorkRequest): Promise<WorkResult> {
  const { backup, work } = request;
  using access = await accessOf(env, request, env.closing);
  const file = new DataFileWriter(access, backup, work.type);
  const { count, ...result } = await (work.type === "rows" ? addRows(env, work, file) : addBlobs(env, work, file));
  if (count === 0) return { file: null, ...result };
  await BackupCollection.open(access); // this node may not have mounted the directory
  const written = await file.finish(count);
  env.counts.writtenBytes += written.bytes;
  return { file: written, ...result };
}

type Added = Omit<WorkResult, "file"> & { readonly count: number };

async function addRows(env: BackupEnvironment, work: RowsWork, file: DataFileWriter): Promise<Added> {
  const { pageBytes, fileBytes } = env.limits;
  const { clock } = env.ports;
  const { at, history } = work;
  const deadlineMs = clock.monotonicMs() + FILE_MS;
  let from = positionOf(work.from);
  const range = { from: from.key, to: work.to === null ? undefined : fromBase64(work.to) };
  const source = await env.keyspace.openVersions({ range, at, history, pageBytes });
  for (let count = 0; ;) {
    await env.pacer.pace();
    const { segment, rows, more } = await source.page(from);
    const to: VersionPosition | undefined = more ?? (source.range.to && startOfKey(source.range.to));
    if (rows > 0) await file.add(spanLabel({ from, to }), segment);
    freeIfLarge(segment);
    count += rows;
    if (more === undefined || file.rawBytes >= fileBytes || clock.monotonicMs() >= deadlineMs)
      return { count, end: to === undefined ? null : positionJson(to) };
    from = more;
  }
}

async function addBlobs(env: BackupEnvironment, { blobs }: BlobsWork, file: DataFileWriter): Promise<Added> {
  for (const { bytesMin, ...id } of blobs) {
    await env.pacer.pace();
    const before = file.rawBytes;
    try {
      for await (const part of env.readBlob(id)) await file.add(blobLabel(id), part);
      if (file.rawBytes - before < bytesMin)
        throw new AlthingError("DATA_CORRUPT", `Cannot read blob ${blobIdText(id)}: it is too short`);
    } catch (error) {
      if (!(error instanceof AlthingError) || (error.code !== "NOT_FOUND" && error.code !== "DATA_CORRUPT"))
        throw error;
      return { count: 0, end: null, lost: id };
    }
  }
  return { count: blobs.length, end: null };
}
