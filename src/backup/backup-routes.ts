/**
 * The routes of the JSON API for backup jobs and schedules.
 *
 * backup-routes/no-secrets. No response and no audit record contains credentials or an encryption key.
 * backup-routes/directory-needs-operate. A directory is a path on the nodes' machines, so naming one also needs the
 *     permission `operate`.
 * backup-routes/node-credentials. The credentials of the nodes reach buckets that the caller's own may not, so using
 *     them also needs `operate`. They go only to the server that the node's environment names, never to the caller's.
 */
import * as v from "valibot";
import { BACKUP, MONITOR, OPERATE } from "../access/access-rule.ts";
import type { Authorizer } from "../access/authorizer.ts";
import { AlthingError } from "../base/errors.ts";
import { featureVersions } from "../config/cluster-version.ts";
import { fields, flag, integer, none, parseRequest, type Schema, text } from "../protocols/api/fields.ts";
import type { ApiCall, ApiRoute } from "../protocols/api/route.ts";
import { canonicalUrl } from "./format/node-backends.ts";
import { type BackupRequest, DAY_MS } from "./jobs/backup-jobs.ts";
import type { JobSecrets } from "./jobs/job-rows.ts";
import { scheduleOwner } from "./jobs/schedule-owners.ts";
import type { NodeBackups } from "./node-backups.ts";

export interface TargetInput extends JobSecrets {
  readonly url: string;
}

/** Enough for the CA bundle of an operating system. */
const CA_LENGTH_MAX = 512 * 1024;

const optionalText = v.exactOptional(text);
const header = v.pipe(text, v.regex(/^[\x21-\x7e]*$/, "must be printable ASCII"));

export const targetField: Schema<TargetInput> = fields({
  url: v.pipe(text, v.maxLength(900, "must have at most 900 characters")),
  s3: v.exactOptional(
    fields({
      endpoint: optionalText,
      region: v.exactOptional(v.pipe(text, v.regex(/^[\w-]+$/, "must be the name of a region"))),
      accessKey: v.exactOptional(fields({ id: header, secret: text })),
      sessionToken: v.exactOptional(header),
      ca: v.exactOptional(v.pipe(text, v.maxLength(CA_LENGTH_MAX, "must have at most 512 KiB"))),
      nodeCredentials: v.exactOptional(flag),
    }),
  ),
  key: v.exactOptional(v.pipe(text, v.regex(/^[A-Za-z0-9+/]{43}=$/, "must be 32 bytes in base64"))),
});

const keepHistoryMs = v.exactOptional(integer(0, 30 * DAY_MS));
const createFields = fields({ target: targetField, incremental: v.exactOptional(flag), keepHistoryMs });
const scheduleFields = fields({
  name: v.pipe(text, v.regex(/^[a-z0-9][\w-]{0,62}$/i, "must have 1 to 63 letters, digits, hyphens or underscores")),
  target: targetField,
  cron: v.pipe(text, v.maxLength(200, "must have at most 200 characters")),
  fullEveryMs: v.exactOptional(integer(0)),
  retainMs: v.exactOptional(integer(0)),
  keepHistoryMs,
  replace: v.exactOptional(flag),
});

/** Applies the invariants of the header, and separates the secrets. Fails with REQUEST_INVALID too. */
export function targetOf(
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

export function backupRoutes(backups: NodeBackups, access: Authorizer): readonly ApiRoute[] {
  const { jobs } = backups;
  const audited = <T>({ principal }: ApiCall, action: string, target: string, work: () => Promise<T>): Promise<T> =>
    access.audited(principal, { category: "admin", action: `backup.${action}`, target }, work);
  const get = (path: string, read: (name: string) => Promise<object>): ApiRoute => ({
    ...{ method: "GET", path: `backups/${path}`, rule: MONITOR },
    handle: (call) => {
      parseRequest(none, call.input, "read the state of backups");
      return read(nameIn(call));
    },
  });
  const post = (path: string, handle: ApiRoute["handle"]): ApiRoute => ({
    ...{ method: "POST", path: `backups/${path}`, rule: BACKUP, carriesData: true, handle },
  });
  return [
    get("jobs", async () => ({ jobs: await jobs.list() })),
    get("jobs/{}", (id) => jobs.get(id)),
    get("schedules", async () => ({ schedules: await jobs.schedules() })),
    post("jobs", async (call) => {
      const input = parseRequest(createFields, call.input, "create the backup");
      const { target, secrets } = targetOf(backups, access, call, input.target);
      const { incremental = false, keepHistoryMs = incremental ? DAY_MS : 0 } = input;
      const request: BackupRequest = { mode: incremental ? "incremental" : "full", keepHistoryMs };
      return await audited(call, "create", target, async () => {
        await backups.prepareTarget(target, secrets, { incremental });
        return await jobs.submitBackup(target, request, secrets);
      });
    }),
    post("jobs/{}/cancel", (call) => {
      parseRequest(none, call.input, "cancel the job");
      return audited(call, "cancel", nameIn(call), () => jobs.cancel(nameIn(call)));
    }),
    post("schedules", async (call) => {
      const { replace = false, ...input } = parseRequest(scheduleFields, call.input, "create the schedule");
      const { target, secrets } = targetOf(backups, access, call, input.target);
      return await audited(call, "schedule.create", input.name, async () => {
        await jobs.checkCron(input.cron);
        await backups.prepareTarget(target, secrets);
        const owner = scheduleOwner(access, call.principal, secrets.s3?.nodeCredentials === true);
        return await jobs.putSchedule({ ...input, target, ...(owner && { owner }) }, secrets, replace);
      });
    }),
    post("schedules/{}/delete", async (call) => {
      parseRequest(none, call.input, "delete the schedule");
      await audited(call, "schedule.delete", nameIn(call), () => jobs.deleteSchedule(nameIn(call)));
      return {};
    }),
  ];
}

function nameIn({ names: [name = ""] }: ApiCall): string {
  if (/^[\w-]{0,64}$/.test(name)) return name;
  throw new AlthingError("NOT_FOUND", `Cannot find ${name.slice(0, 64)}: it is not the name of a job or a schedule`);
}
