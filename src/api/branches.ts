/** Branches. The credentials of a branch reach none of these routes. */

import * as v from "valibot";
import { OPERATE } from "../access/access-rule.ts";
import type { BranchInfo } from "./branch-admin.ts";
import { fields, flag, list, nullable, number, optional, record, type Schema, text, textUpTo } from "./fields.ts";
import { route } from "./route.ts";

const branch: Schema<BranchInfo> = record({
  ...{ name: text, generation: text, parent: text, atMs: number, createdMs: number },
  ...{ expiresMs: nullable(number), owner: nullable(text) },
  ...{ hasFiles: flag, resumesRuns: flag, resumesSchedules: flag, exclusiveBytes: nullable(number) },
});

const textOrNumber = optional(v.union([textUpTo(64), number], "must be a string or a number"));
const generation = optional(textUpTo(64));

export const branchRoutes = {
  /** With `monitor` all of them, and otherwise those to which the caller may connect. */
  list: route("GET branches", "handler", "list the branches", { response: record({ branches: list(branch) }) }),
  show: route("GET branches/{branch}", "handler", "show the branch {branch}", { response: branch }),
  /** A past time restores privileges that were revoked since, so it needs `operate`. */
  create: route("POST branches/{branch}/create", OPERATE, "create the branch {branch}", {
    actsLater: true,
    request: fields({
      ...{ from: optional(textUpTo(128)), at: textOrNumber, ttl: optional(textUpTo(64)), files: optional(flag) },
      ...{ resumeRuns: optional(flag), resumeSchedules: optional(flag), fromGeneration: generation },
    }),
    response: branch,
  }),
  /** Replaces its contents by the parent's, and ends its sessions. */
  reset: route("POST branches/{branch}/reset", OPERATE, "reset the branch {branch}", {
    actsLater: true,
    request: fields({ at: textOrNumber, generation }),
    response: branch,
  }),
  /** With a `generation`, any of these requests gives `NOT_FOUND` for a later branch of that name. */
  delete: route("POST branches/{branch}/delete", OPERATE, "delete the branch {branch}", {
    request: fields({ generation }),
  }),
  /** They read a copy of all data, so the caller needs `backup` too. */
  credentials: route("POST branches/{branch}/credentials", OPERATE, "get the credentials of the branch {branch}", {
    ...{ effect: "read", actsLater: true },
    request: fields({ generation }),
    response: record({ user: text, password: text, token: text, accessKey: record({ id: text, secret: text }) }),
  }),
};
