/**
 * The route of the JSON API that starts a restore. Its job is listed, shown and canceled like a backup job.
 *
 * restore-routes/needs-users. A backup defines owners, privileges and code that runs as its owner, and the caller
 *     chooses the backup. So a restore needs the permission `users` in addition to `backup`.
 */
import * as v from "valibot";
import { BACKUP } from "../../access/access-rule.ts";
import type { Authorizer } from "../../access/authorizer.ts";
import { CLUSTER } from "../../access/principal.ts";
import { AlthingError } from "../../base/errors.ts";
import { timestamp } from "../../base/timestamp.ts";
import { fields, integer, parseRequest, text } from "../../protocols/api/fields.ts";
import type { ApiRoute } from "../../protocols/api/route.ts";
import { targetField, targetOf } from "../backup-routes.ts";
import type { NodeBackups } from "../node-backups.ts";
import type { RestoredObject, RestoreRequest } from "./restore-job.ts";

const name = v.pipe(text, v.nonEmpty("must not be empty"), v.maxLength(63, "must have at most 63 characters"));
const optionalName = v.exactOptional(name);
const restoreFields = fields({
  target: targetField,
  backup: optionalName,
  atMs: v.exactOptional(integer(0, 2 ** 43)),
  database: optionalName,
  table: v.exactOptional(fields({ schema: name, name })),
  intoDatabase: optionalName,
  bucket: optionalName,
  newName: optionalName,
});

function objectIn(input: v.InferOutput<typeof restoreFields>): RestoredObject {
  const { database, table, intoDatabase, bucket, newName } = input;
  const renamed = newName === undefined ? {} : { newName };
  if (bucket !== undefined && (database ?? table ?? intoDatabase) === undefined) return { bucket, ...renamed };
  if (bucket === undefined && database !== undefined && table !== undefined)
    return { database, table, intoDatabase: intoDatabase ?? database, ...renamed };
  if (database !== undefined && (bucket ?? intoDatabase) === undefined) return { database, ...renamed };
  throw new AlthingError("REQUEST_INVALID", "Cannot restore: name a database, a database and a table, or a bucket");
}

export function restoreRoute(backups: NodeBackups, access: Authorizer): ApiRoute {
  const { jobs, env } = backups;
  return {
    ...{ method: "POST", path: "backups/restores", rule: BACKUP, carriesData: true },
    handle: async (call) => {
      access.require(call.principal, "users", CLUSTER, "restore a backup"); // restore-routes/needs-users
      const input = parseRequest(restoreFields, call.input, "restore the backup");
      const object = objectIn(input);
      const source = targetOf(backups, access, call, input.target);
      const at = input.atMs === undefined ? undefined : timestamp(input.atMs * 1_000);
      const record = { category: "admin", action: "backup.restore", target: source.target } as const;
      return await access.audited(call.principal, record, async () => {
        const { choosePoint } = await import("./restore-job.ts");
        const request: RestoreRequest = { ...(await choosePoint(env, source, { at, id: input.backup })), ...object };
        return await jobs.submit("restore", source.target, request, source.secrets);
      });
    },
  };
}
