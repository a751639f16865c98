/** Tells the console what its user may do. No request is authorized by these answers. */

import type { IncomingMessage } from "node:http";
import type { Authorizer } from "../../access/authorizer.ts";
import type { S3Action } from "../../access/policy/actions.ts";
import { type Action, actionsOn, type Principal } from "../../access/principal.ts";
import type { AccessCheck, accessPageRoutes } from "../../api/console-access.ts";
import { permissionJson } from "../../api/permission-json.ts";
import { AlthingError } from "../../base/errors.ts";
import { bytesOfName } from "../../coordination/store/record.ts";
import { allowsSaga } from "../../services/saga-access.ts";
import type { FileGuard } from "../api/file-guard.ts";
import type { Handlers } from "../api/route.ts";

/** A bucket's policy can allow or deny these, whatever the user's own permissions are. */
const fileActions: Partial<Record<Action, S3Action>> = {
  read: "s3:GetObject",
  write: "s3:PutObject",
  delete: "s3:DeleteObject",
  list: "s3:ListBucket",
  manage: "s3:ManageBucket",
};

export function accessPageHandlers(access: Authorizer, guard: FileGuard): Handlers<typeof accessPageRoutes> {
  async function isAllowed(request: IncomingMessage, principal: Principal, check: AccessCheck): Promise<boolean> {
    const { action, type, name } = check;
    if (name === undefined) return access.allowPart(principal, type, { action });
    switch (type) {
      case "etcd":
        return access.allow(principal, action, { type, key: bytesOfName(name) });
      case "bucket": {
        const s3Action = fileActions[action];
        return s3Action !== undefined && (await guard.allows(request, principal, [[s3Action, name]]).catch(asDenied));
      }
      case "saga": {
        const [namespace = "", ...saga] = name.split("/");
        const onSaga = actionsOn.saga.find((one) => one === action);
        return onSaga !== undefined && allowsSaga(access, principal, onSaga, namespace, saga.join("/"));
      }
      case "database":
      case "queue":
        return access.allow(principal, action, { type, name });
    }
  }
  return {
    allowed: async ({ input, principal, request }) => {
      const allowed: boolean[] = [];
      for (const check of input.checks) allowed.push(await isAllowed(request, principal, check));
      return { allowed };
    },
    permissions: ({ principal }) => ({ permissions: access.permissionsOf(principal).map(permissionJson) }),
  };
}

/** A missing bucket or an invalid path must not fail the other checks. */
function asDenied(error: unknown): false {
  if (error instanceof AlthingError && (error.code === "NOT_FOUND" || error.code === "REQUEST_INVALID")) return false;
  throw error;
}
