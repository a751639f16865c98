/** What the console's user may do. Not a public API. The page uses it only to disable controls and to find a start. */

import * as v from "valibot";
import { type Action, actionsOn } from "../access/principal.ts";
import { fields, flag, list, oneOf, optional, record, textUpTo, typed } from "./fields.ts";
import type { PermissionJson } from "./permission-json.ts";
import { route } from "./route.ts";

const CHECKS_MAX = 200;

const check = fields({
  action: oneOf<readonly Action[]>([...new Set(Object.values(actionsOn).flat())]),
  type: oneOf(["etcd", "database", "bucket", "saga", "queue"]),
  /** A key with one character per byte, `BUCKET/PATH`, `NAMESPACE/SAGA` or a name. Default: any resource. */
  name: optional(textUpTo(8_192)),
});
export type AccessCheck = v.InferOutput<typeof check>;

export const accessPageRoutes = {
  /** A denial is not recorded in the audit log, because nothing is attempted. */
  allowed: route("POST console/allowed", "authenticated", "check the permissions", {
    ...{ effect: "read", carriesData: true },
    request: fields({
      checks: v.pipe(
        list(check),
        v.check((given) => given.length <= CHECKS_MAX, `must have at most ${CHECKS_MAX} items`),
      ),
    }),
    response: record({ allowed: list(flag) }),
  }),
  /** The caller's permissions, with those of its roles. Empty for an administrator. */
  permissions: route("GET console/permissions", "authenticated", "list the permissions", {
    response: record({ permissions: list(typed<PermissionJson>()) }),
  }),
};
