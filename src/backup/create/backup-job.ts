/**
 * The job that creates a backup (design/storage.md#backup-jobs): it chooses the interval, has the nodes copy rows and
 * then blobs, copies the meta group, and publishes the manifest. Every data file is a checkpoint.
 *
 * backup-job/all-referenced-blobs. A chain has every blob that any of its versions references.
 * backup-job/same-files. An attempt publishes only files that are checkpoints. So a deposed leader that still writes
 *     the manifest names the same files as its successor, and neither deletes a file that the other one needs.
 * backup-job/published-stays. A job that fails after it has written its manifest keeps its backup, which only retention
 *     removes. Older chains may have expired because of it, and the next increment may continue it.
 * backup-job/durable. An earlier attempt may have ended between the rename of `contents` or the manifest and the sync
 *     of its directory. So a later one syncs these files. It does not rewrite them, which a target may forbid.
 * backup-job/meta-after-rows. The meta group is copied after the timestamp was taken. A transaction in the backup may
 *     depend on an etcd key, such as the revision of a lock, and that key is then in the backup too.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { DATA_FORMAT } from "../../node/data-directory.ts";
import { sleep } from "../../ports/clock.ts";
import { blobIdText } from "../../storage/blobs/blob-id.ts";
import type { BackupEnvironment } from "../backup-environment.ts";
import { droppedRanges, eachNeededBlob, fileWithBlob } from "../backup-references.ts";
import { BackupData, blobFilesOf } from "../format/backup-chain.ts";
import { BackupCollection, hasMarker } from "../format/backup-collection.ts";
import { blobIn, DataFileWriter } from "../format/data-file.ts";
import type { DataFile, Manifest, RowsFile } from "../format/manifest.ts";
import { backupError } from "../format/target.ts";
import type { BackupRequest } from "../jobs/backup-jobs.ts";
import type { JobKind, RunningJob } from "../jobs/job-execution.ts";
import { accessOf } from "./backup-worker.ts";
import { copyRows } from "./copy-rows.ts";
import { MissingBlobs } from "./missing-blobs.ts";
import { expiredBackups } from "./retention.ts";
import { WorkerPool } from "./worker-pool.ts";

/** The result of a backup job. `warning`: the backup is complete, but expired ones could not be removed. */
export type BackupResult = Manifest & { readonly warning: string | null };

type Plan = Pick<Manifest, "parent" | "from" | "to" | "takenAtMs">;

interface SavedMeta {
  readonly files: readonly DataFile[];
  readonly revision: number;
}

/** A run that starts a moment earlier than yesterday's must still be the full one. */
const EARLY_SHARE = 0.9995;

export function backupKind(env: BackupEnvironment): JobKind {
  const withRun = async <T>(job: RunningJob, work: (run: BackupRun) => Promise<T>): Promise<T> => {
    using access = await accessOf(env, job, job.signal);
    // The target of a schedule may have been given to another cluster since the schedule was created.
    const collection = await BackupCollection.openOwn(access, env.rows.clusterId);
    return await work(new BackupRun(env, job, collection, await job.checkpoints()));
  };
  return { run: (job) => withRun(job, (run) => run.run()), cleanUp: (job) => withRun(job, (run) => run.cleanUp()) };
}

/**
 * Checks a target before a job or a schedule is created for it. An increment never initializes a target: an empty
 * directory may be the mount point of a file system that is not mounted. Fails as `BackupCollection.create` does, and
 * with NOT_FOUND.
 */
export async function prepareTarget(
  env: BackupEnvironment,
  job: Pick<RunningJob, "target" | "secrets">,
  { incremental = false }: { readonly incremental?: boolean } = {},
): Promise<void> {
  using access = await accessOf(env, job, env.closing);
  await access.target.checkLocation?.();
  if (incremental && !(await hasMarker(access.target)))
    throw backupError(
      "NOT_FOUND",
      `Cannot create an incremental backup in ${job.target}: it has no backups; nothing was changed`,
      "check the location and that it is mounted, or create a full backup with --keep-history",
    );
  await BackupCollection.create(access, { cluster: env.cluster, clusterId: env.rows.clusterId });
}

class BackupRun {
  readonly #env: BackupEnvironment;
  readonly #job: RunningJob;
  readonly #request: BackupRequest;
  readonly #collection: BackupCollection;
  readonly #saved: ReadonlyMap<string, unknown>;
  readonly #pause = (): Promise<void> => sleep(this.#env.ports.clock, 0);

  constructor(
    env: BackupEnvironment,
    job: RunningJob,
    collection: BackupCollection,
    saved: ReadonlyMap<string, unknown>,
  ) {
    this.#env = env;
    this.#job = job;
    this.#request = job.request as BackupRequest; // only nodes write the rows of jobs; also below
    this.#collection = collection;
    this.#saved = saved;
  }

  async run(): Promise<BackupResult> {
    return await this.#complete((await this.#collection.durableManifest(this.#job.id)) ?? (await this.#write()));
  }

  /**
   * Completes a published backup (backup-job/true-outcome), or removes its files. That decision is stored first.
   * Otherwise a later attempt could succeed with a late manifest, while this one is paused before the removal.
   */
  async cleanUp(): Promise<BackupResult | undefined> {
    const [job, collection] = [this.#job, this.#collection];
    const manifest = this.#saved.has("discarded") ? undefined : await collection.durableManifest(job.id);
    if (manifest !== undefined) return await this.#complete(manifest);
    await job.checkpoint("discarded", true);
    await collection.remove(job.id);
    return undefined;
  }

  async #complete(manifest: Manifest): Promise<BackupResult> {
    const job = this.#job;
    await this.#env.holds.advance(job, this.#request.keepHistoryMs);
    try {
      await this.#removeGarbage();
      return { ...manifest, warning: null };
    } catch (error) {
      if (!(error instanceof AlthingError) || job.signal.aborted) throw error;
      this.#env.ports.observer.observe({
        type: "backup-cleanup-failed",
        level: "warn",
        job: job.id,
        why: error.message,
      });
      return { ...manifest, warning: error.message };
    }
  }

  async #write(): Promise<Manifest> {
    const [env, job, collection] = [this.#env, this.#job, this.#collection];
    const plan = (this.#saved.get("plan") as Plan | undefined) ?? (await this.#plan());
    const history = { after: plan.from, withBase: plan.parent === null };
    const rows = await copyRows(env, job, { at: plan.to, history }, this.#savedFiles<RowsFile>("rows-")).catch(
      async (error: unknown) => {
        if (hasCode(error, "SNAPSHOT_TOO_OLD")) await this.#endChain();
        throw error;
      },
    );
    const data = new BackupData(collection.access, job.id, {
      ...{ rows, meta: [], dropped: [] },
      blobs: this.#savedFiles<DataFile>("blobs-"),
    });
    const blobs = await this.#copyBlobs(plan, data);
    const dropped = await droppedRanges(data, this.#pause);
    const { files: meta, revision } = (this.#saved.get("meta") as SavedMeta | undefined) ?? (await this.#copyMeta());
    const sum = (files: readonly DataFile[], field: "bytes" | "rawBytes" | "count"): number =>
      files.reduce((total, file) => total + file[field], 0);
    const all = [...rows, ...blobs, ...meta];
    const manifest: Manifest = {
      ...{ id: job.id, ...plan, cluster: env.cluster, clusterVersion: env.clusterVersion(), dataFormat: DATA_FORMAT },
      ...{ schedule: job.schedule, revision },
      ...{ bytes: sum(all, "bytes"), rawBytes: sum(all, "rawBytes") },
      ...{ rows: sum(rows, "count"), blobs: sum(blobs, "count") },
    };
    await collection.publish(manifest, { rows, blobs, meta, dropped }, () => job.commit());
    return manifest;
  }

  /** Part of the history is lost. Every later backup that began where the previous one ended would fail too. */
  async #endChain(): Promise<void> {
    await this.#env.holds.release(this.#job);
  }

  #savedFiles<File>(prefix: string): File[] {
    return [...this.#saved].flatMap(([name, file]) => (name.startsWith(prefix) ? [file as File] : []));
  }

  async #plan(): Promise<Plan> {
    const [{ holds, time }, job, { mode, fullEveryMs = 0 }] = [this.#env, this.#job, this.#request];
    const held = await holds.previous(job);
    const previous = held === undefined ? undefined : await this.#collection.manifest(held).catch(unlessDamaged);
    if (previous === undefined && mode === "incremental") {
      const reason = held === undefined ? "no history is held since an earlier backup" : `backup ${held} is missing`;
      const message = `Cannot create an incremental backup in ${job.target}: ${reason}`;
      throw backupError("REQUEST_INVALID", message, "create a full backup with --keep-history");
    }
    const to = await holds.begin(job);
    const takenAtMs = time.nowMs();
    let parent: Manifest | undefined;
    if (previous !== undefined && mode !== "full") {
      const chain = this.#chainOf(previous.id);
      const [full] = (await (mode === "auto" ? chain.catch(unlessDamaged) : chain)) ?? [];
      const isDue =
        mode === "auto" && Math.abs(takenAtMs - (full?.manifest.takenAtMs ?? 0)) >= fullEveryMs * EARLY_SHARE;
      if (full !== undefined && !isDue) parent = previous;
    }
    const plan = { parent: parent?.id ?? null, from: previous?.to ?? to, to, takenAtMs };
    await job.checkpoint("plan", plan);
    return plan;
  }

  async #chainOf(id: string) {
    return (await this.#collection.chainFor({ id })).backups;
  }

  /** backup-job/all-referenced-blobs. Returns all files with blobs, including those of earlier attempts. */
  async #copyBlobs({ parent, from }: Plan, data: BackupData): Promise<readonly DataFile[]> {
    const [env, job] = [this.#env, this.#job];
    const files = [...data.contents.blobs];
    const missing = new MissingBlobs();
    await eachNeededBlob(data, from, this.#pause, (blob) => missing.add(blob), env.limits.blobBytes);
    if (missing.isEmpty) return files;
    const backups = [...(parent === null ? [] : await this.#chainOf(parent)), data];
    for await (const { frames } of blobFilesOf(backups)) for (const { label } of frames) missing.delete(blobIn(label));
    const batches = await missing.takeBatches(env.limits.fileBytes, this.#pause);
    let doneBytes = files.reduce((sum, { rawBytes }) => sum + rawBytes, 0);
    const totalBytes = batches.reduce((sum, { bytes }) => sum + bytes, doneBytes);
    job.progress({ phase: "files", doneBytes, totalBytes });
    const pool = new WorkerPool(env, job);
    await pool.each(batches, async ({ ids, bytes }) => {
      const { file, lost } = await pool.call(env.nodes(), { type: "blobs", blobs: missing.blobsOf(ids) });
      if (file === null) {
        const path = lost && (await fileWithBlob(backups, lost, this.#pause));
        const message = `Cannot back up ${path ?? "a file"}: no node has an intact copy of blob ${lost && blobIdText(lost)}`;
        await this.#endChain();
        const next = "if the file still exists, remove it or upload it again; then create a full backup";
        throw backupError("DATA_CORRUPT", message, next);
      }
      await job.checkpoint(file.name, file);
      files.push(file);
      doneBytes += bytes;
      job.progress({ phase: "files", doneBytes, totalBytes });
    });
    return files;
  }

  /** backup-job/meta-after-rows */
  async #copyMeta(): Promise<SavedMeta> {
    const [env, job] = [this.#env, this.#job];
    const files: DataFile[] = [];
    let [revision, doneBytes] = [0, 0];
    let file: DataFileWriter | undefined;
    const finish = async (): Promise<void> => {
      const written = await file?.finish(0);
      file = undefined;
      if (written === undefined) return;
      files.push(written);
      env.counts.writtenBytes += written.bytes;
    };
    for await (const { header, blob, remainingBytes } of env.metaSnapshot(job.signal)) {
      revision = header?.revision ?? revision;
      file ??= new DataFileWriter(this.#collection.access, job.id, "meta");
      await file.add(EMPTY_BYTES, blob);
      doneBytes += blob.length;
      job.progress({ phase: "keys", doneBytes, totalBytes: doneBytes + Number(remainingBytes) });
      if (file.rawBytes >= env.limits.fileBytes) await finish();
    }
    await finish();
    await job.checkpoint("meta", { files, revision }); // backup-job/same-files
    return { files, revision };
  }

  /** Removes expired backups, and what the jobs since the last success have left while the target was unavailable. */
  async #removeGarbage(): Promise<void> {
    const [job, collection, { retainMs }] = [this.#job, this.#collection, this.#request];
    const earlier = (await this.#env.rows.jobs()).filter((one) => one.target === job.target && one.kind === "backup");
    const failed = earlier.slice(earlier.findLastIndex(({ state }) => state === "succeeded") + 1);
    for (const { id, state } of failed)
      if (state === "failed" || state === "canceled") await collection.removeIncomplete(id);
    if (retainMs === undefined) return;
    let expired = this.#saved.get("expired") as readonly string[] | undefined;
    if (expired === undefined) {
      if (!(await this.#isRetentionCurrent(retainMs))) return;
      const own = (await collection.allManifests()).filter(({ schedule }) => schedule === job.schedule);
      expired = expiredBackups(own, { retainMs, nowMs: this.#env.time.earliestMs() });
      // A backup whose manifest is gone would not be found again.
      if (expired.length > 0) await job.checkpoint("expired", expired);
    }
    let isCurrent = true;
    for (const id of expired) {
      isCurrent &&= await this.#isRetentionCurrent(retainMs);
      await (isCurrent ? collection.remove(id) : collection.removeIncomplete(id)); // an earlier attempt may have begun
    }
  }

  /** False if the schedule has been deleted or given a longer retention since this backup started. */
  async #isRetentionCurrent(retainMs: number): Promise<boolean> {
    const schedules = await this.#env.rows.schedules();
    return schedules.some((one) => one.name === this.#job.schedule && one.retainMs <= retainMs);
  }
}

/** A schedule starts a new chain if the old one is damaged or incomplete. */
function unlessDamaged(error: unknown): undefined {
  if (!hasCode(error, "DATA_CORRUPT") && !hasCode(error, "NOT_FOUND") && !hasCode(error, "DATA_OLDER")) throw error;
}
