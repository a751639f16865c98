/**
 * Whether the user who has created a schedule may still take its backups.
 *
 * backup-schedule/owner-permitted. A schedule sends all data to a target that its creator has chosen. So it starts no
 *     backup while that user is deleted, or lacks the permissions to create it. Another user adopts it by replacing it.
 */
import type { Authorizer } from "../../access/authorizer.ts";
import { CLUSTER, isUser, type Principal } from "../../access/principal.ts";
import type { JobError } from "../../api/backups.ts";

export interface ScheduleOwner {
  readonly user: string;
  /** From `Authorizer.ownerOf`, so a later user of the same name is another owner. */
  readonly id: string;
  /** The schedule uses the AWS credentials of the nodes. */
  readonly usesNodeCredentials?: boolean | undefined;
}

type Access = Pick<Authorizer, "ownerOf" | "principalOf" | "allow">;

/** Undefined for a principal that is not a user, such as the administrator's token. */
export function scheduleOwner(
  access: Access,
  principal: Principal,
  usesNodeCredentials: boolean,
): ScheduleOwner | undefined {
  if (!isUser(principal)) return undefined;
  return { user: principal.user, id: access.ownerOf(principal), ...(usesNodeCredentials && { usesNodeCredentials }) };
}

/** backup-schedule/owner-permitted. Undefined: the schedule may run. */
export function ownerProblem(
  access: Access,
  { user, id, usesNodeCredentials = false }: ScheduleOwner,
  target: string,
): JobError | undefined {
  const principal = access.principalOf(user);
  // backup-routes/directory-needs-operate, backup-routes/node-credentials
  const needed =
    target.startsWith("s3://") && !usesNodeCredentials ? (["backup"] as const) : (["backup", "operate"] as const);
  const missing = needed.find((action) => !access.allow(principal, action, CLUSTER));
  const exists = access.ownerOf(principal) === id;
  if (exists && missing === undefined) return undefined;
  const why = exists ? `lacks the permission ${missing}` : "was deleted";
  const next = "adopt the schedule with `althing backup schedule create --replace`, or delete it";
  return { code: "ACCESS_DENIED", message: `Cannot start the backup: the schedule's owner ${user} ${why}`, next };
}
