/**
 * The routes of the JSON API for backup jobs, restores and schedules.
 *
 * backup-routes/no-secrets. No response and no audit record contains credentials or an encryption key.
 * backup-routes/directory-needs-operate. A directory is a path on the nodes' machines, so naming one also needs the
 *     permission `operate`.
 * backup-routes/node-credentials. The credentials of the nodes reach buckets that the caller's own may not, so using
 *     them also needs `operate`. They go only to the server that the node's environment names, never to the caller's.
 * backup-routes/restore-needs-users. A backup defines owners, privileges and code that runs as its owner, and the
 *     caller chooses the backup. So a restore needs the permission `users` in addition to `backup`.
 */

import { OPERATE } from "../access/access-rule.ts";
import type { Authorizer } from "../access/authorizer.ts";
import { CLUSTER } from "../access/principal.ts";
import type { backupRoutes } from "../api/backups.ts";
import { AlthingError } from "../base/errors.ts";
import { timestamp } from "../base/timestamp.ts";
import { featureVersions } from "../config/cluster-version.ts";
import type { ApiCall, CallOf, Handlers } from "../protocols/api/route.ts";
import { canonicalUrl } from "./format/node-backends.ts";
import { type BackupRequest, DAY_MS } from "./jobs/backup-jobs.ts";
import type { JobSecrets } from "./jobs/job-rows.ts";
import { scheduleOwner } from "./jobs/schedule-owners.ts";
import type { NodeBackups } from "./node-backups.ts";
import type { RestoredObject, RestoreRequest } from "./restore/restore-job.ts";

export interface TargetInput extends JobSecrets {
  readonly url: string;
}

/** Applies the invariants of the header, and separates the secrets. Fails with REQUEST_INVALID too. */
function targetOf(
  { env }: NodeBackups,
  access: Authorizer,
  { principal }: ApiCall,
  { url, ...secrets }: TargetInput,
): { readonly target: string; readonly secrets: JobSecrets } {
  const target = canonicalUrl(url);
  if (!target.startsWith("s3://")) access.require(principal, ...OPERATE, "use a directory of the nodes for backups");
  if (secrets.s3?.nodeCredentials === true) {
    const action = "use the AWS credentials of the nodes";
    access.require(principal, ...OPERATE, action); // backup-routes/node-credentials
    if (!target.startsWith("s3://") || Object.keys(secrets.s3).length > 1)
      throw new AlthingError("REQUEST_INVALID", `Cannot ${action}: it needs an S3 target without other S3 settings`);
    const needed = featureVersions["safe-defaults"];
    if (env.clusterVersion() < needed)
      throw new AlthingError(
        "REQUEST_INVALID",
        `Cannot ${action}: it needs cluster version ${needed}; finalize the upgrade`,
      );
  }
  return { target, secrets };
}

export function backupHandlers(backups: NodeBackups, access: Authorizer): Handlers<typeof backupRoutes> {
  const { jobs, env } = backups;
  const audited = <T>({ principal }: ApiCall, action: string, target: string, work: () => Promise<T>): Promise<T> =>
    access.audited(principal, { category: "admin", action: `backup.${action}`, target }, work);
  return {
    jobs: async () => ({ jobs: await jobs.list() }),
    job: ({ names }) => jobs.get(names.backup),
    schedules: async () => ({ schedules: await jobs.schedules() }),
    create: async (call) => {
      const { target, secrets } = targetOf(backups, access, call, call.input.target);
      const { incremental = false, keepHistoryMs = incremental ? DAY_MS : 0 } = call.input;
      const request: BackupRequest = { mode: incremental ? "incremental" : "full", keepHistoryMs };
      return await audited(call, "create", target, async () => {
        await backups.prepareTarget(target, secrets, { incremental });
        return await jobs.submitBackup(target, request, secrets);
      });
    },
    restore: {
      // backup-routes/restore-needs-users
      authorize: ({ principal }) => access.require(principal, "users", CLUSTER, "restore a backup"),
      handle: async (call) => {
        const { input } = call;
        const object = objectIn(input);
        const source = targetOf(backups, access, call, input.target);
        const at = input.atMs === undefined ? undefined : timestamp(input.atMs * 1_000);
        return await audited(call, "restore", source.target, async () => {
          const { choosePoint } = await import("./restore/restore-job.ts");
          const request: RestoreRequest = { ...(await choosePoint(env, source, { at, id: input.backup })), ...object };
          return await jobs.submit("restore", source.target, request, source.secrets);
        });
      },
    },
    cancel: (call) => audited(call, "cancel", call.names.backup, () => jobs.cancel(call.names.backup)),
    createSchedule: async (call) => {
      const { replace = false, ...input } = call.input;
      const { target, secrets } = targetOf(backups, access, call, input.target);
      return await audited(call, "schedule.create", input.name, async () => {
        await jobs.checkCron(input.cron);
        await backups.prepareTarget(target, secrets);
        const owner = scheduleOwner(access, call.principal, secrets.s3?.nodeCredentials === true);
        return await jobs.putSchedule({ ...input, target, ...(owner && { owner }) }, secrets, replace);
      });
    },
    deleteSchedule: (call) =>
      audited(call, "schedule.delete", call.names.schedule, () => jobs.deleteSchedule(call.names.schedule)),
  };
}

function objectIn(input: CallOf<typeof backupRoutes.restore>["input"]): RestoredObject {
  const { database, table, intoDatabase, bucket, newName } = input;
  const renamed = newName === undefined ? {} : { newName };
  if (bucket !== undefined && (database ?? table ?? intoDatabase) === undefined) return { bucket, ...renamed };
  if (bucket === undefined && database !== undefined && table !== undefined)
    return { database, table, intoDatabase: intoDatabase ?? database, ...renamed };
  if (database !== undefined && (bucket ?? intoDatabase) === undefined) return { database, ...renamed };
  throw new AlthingError("REQUEST_INVALID", "Cannot restore: name a database, a database and a table, or a bucket");
}
