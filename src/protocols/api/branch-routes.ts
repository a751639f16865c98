/** Branches in the JSON API. `docs/reference/http-api.md` describes the routes. */

import { BACKUP, MONITOR } from "../../access/access-rule.ts";
import type { Authorizer } from "../../access/authorizer.ts";
import { isUser, type Principal } from "../../access/principal.ts";
import type { BranchAdmin } from "../../api/branch-admin.ts";
import type { branchRoutes } from "../../api/branches.ts";
import type { Handlers } from "./route.ts";

export function branchHandlers(admin: BranchAdmin, access: Authorizer): Handlers<typeof branchRoutes> {
  const isVisible = (principal: Principal, name: string): boolean =>
    access.allow(principal, ...MONITOR) || access.allow(principal, "connect", { type: "branch", name });
  return {
    list: async ({ principal }) => ({
      branches: (await admin.list()).filter(({ name }) => isVisible(principal, name)),
    }),
    show: async ({ names: { branch: name }, principal }) => {
      await access.whenCurrent(principal, isVisible(principal, name));
      if (isVisible(principal, name)) return await admin.show(name);
      throw access.denial(principal, `show the branch ${name}`, ["connect", { type: "branch", name }]);
    },
    create: ({ names, input, principal }) =>
      admin.create(names.branch, input, isUser(principal) ? principal.user : undefined),
    reset: ({ names, input }) => admin.reset(names.branch, input),
    delete: ({ names, input }) => admin.delete(names.branch, input.generation),
    credentials: ({ names, input, principal }) => {
      access.require(principal, ...BACKUP, `get the credentials of the branch ${names.branch}`);
      return admin.credentials(names.branch, input.generation);
    },
  };
}
