/**
 * The job that restores a database, a table or a bucket into the running cluster (design/storage.md#restores).
 * Leaves  loading and publishing to `sql/restore/` and `fs/objects/bucket-restore.ts`.
 *
 * restore-job/fixed-time. The backup and the point in time are chosen before the job starts, so that all its attempts
 *     read the same rows, whatever backups are added meanwhile.
 * restore-job/no-leak. Only its job can remove the staged data of a restore. So the cleanup has no time limit, and the
 *     job stays `stopping` during an outage.
 */
import type { RestoreResult } from "../../api/backups.ts";
import { assert } from "../../base/assert.ts";
import { type Timestamp, timestamp } from "../../base/timestamp.ts";
import { checkReadableVersion } from "../../config/cluster-version.ts";
import type { RestoreControl, RestoreSummary } from "../../database/restore-source.ts";
import type { JsonCompatible } from "../../database/value-codec.ts";
import { abandonBucket, restoreBucket } from "../../fs/objects/bucket-restore.ts";
import { retry } from "../../ports/retry.ts";
import type { SqlRestoreRequest } from "../../sql/contract/sql-restore.ts";
import type { BackupEnvironment } from "../backup-environment.ts";
import { accessOf } from "../create/backup-worker.ts";
import { BackupCollection } from "../format/backup-collection.ts";
import { isTransient, type JobKind, type RunningJob } from "../jobs/job-execution.ts";
import { ChainRows } from "./chain-rows.ts";

export type RestoredObject = SqlRestoreRequest | { readonly bucket: string; readonly newName?: string | undefined };

export interface RestorePoint {
  readonly backup: string;
  readonly at: number;
}

export type RestoreRequest = RestorePoint & RestoredObject;

/** restore-job/no-leak */
const CLEAN_UP = { initialDelayMs: 200, maxDelayMs: 10_000 };

const requestOf = ({ request }: RunningJob): RestoreRequest => request as unknown as RestoreRequest; // from the route

/** restore-job/fixed-time. Fails as `BackupCollection.open` and `chainFor` do, and with DATA_NEWER. */
export async function choosePoint(
  env: BackupEnvironment,
  source: Pick<RunningJob, "target" | "secrets">,
  choice: { readonly at?: Timestamp | undefined; readonly id?: string | undefined },
): Promise<RestorePoint> {
  using access = await accessOf(env, source, env.closing);
  const { last, at } = await (await BackupCollection.open(access)).chainFor(choice);
  checkReadableVersion(`restore backup ${last.id}`, last.manifest.clusterVersion, { active: env.clusterVersion() });
  return { backup: last.id, at };
}

export function restoreKind(env: BackupEnvironment): JobKind {
  assert(env.destinations !== undefined, "a node that accepts restores can run them");
  const { sql, buckets } = env.destinations;
  return {
    hasExactProgress: true,
    run: async (job) => {
      const request = requestOf(job);
      const { backup, at } = request;
      using access = await accessOf(env, job, job.signal);
      const chain = await (await BackupCollection.open(access)).chainFor({ id: backup, at: timestamp(at) });
      const source = new ChainRows(chain);
      const phase = "bucket" in request ? "files" : "rows";
      const resultOf = ({ name, count, warnings }: RestoreSummary): RestoreResult => ({
        ...{ backup, at, name, count },
        warnings: [...chain.warnings(), ...warnings],
      });
      const control: RestoreControl = {
        ...{ id: job.id, signal: job.signal },
        commit: async (summary) => {
          // Only once, because a checkpoint restarts the time limit for retries.
          if (!(await job.checkpoints()).has("result")) await job.checkpoint("result", resultOf(summary));
          await job.commit();
        },
        progress: (doneBytes, totalBytes) => job.progress({ phase, doneBytes, totalBytes }),
      };
      if (!("bucket" in request)) {
        const { name, rows, warnings } = await (await sql()).restore(request, source, control);
        return resultOf({ name, count: rows, warnings });
      }
      const { name, objects, warnings } = await restoreBucket(buckets, request, source, control);
      return resultOf({ name, count: objects, warnings });
    },
    cleanUp: (job) =>
      retry(env.ports, { ...CLEAN_UP, signal: job.signal, retryIf: isTransient }, async () => {
        const request = requestOf(job);
        const isAbandoned = await ("bucket" in request
          ? abandonBucket(buckets, job.id, request.newName ?? request.bucket)
          : (await sql()).abandon(job.id));
        // backup-job/true-outcome. `commit` has stored the result.
        return isAbandoned ? undefined : ((await job.checkpoints()).get("result") as JsonCompatible | undefined);
      }),
  };
}
