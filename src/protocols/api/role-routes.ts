/** Roles in the JSON API. `docs/reference/http-api.md` describes them. */

import { MANAGE_USERS } from "../../access/access-rule.ts";
import type { Authorizer } from "../../access/authorizer.ts";
import { userError } from "../../access/entry-updates.ts";
import type { Role, Users } from "../../access/users.ts";
import { permissionJson } from "../../api/permission-json.ts";
import type { roleRoutes } from "../../api/users.ts";
import { type RoleJson } from "../../api/users.ts";
import type { CallOf, Handlers } from "./route.ts";
import { changePermissions, grantDetails } from "./user-routes.ts";

export function roleHandlers(users: Users, access: Authorizer): Handlers<typeof roleRoutes> {
  const { roles } = users;
  const show = (name: string): RoleJson => {
    const role = roles.role(name);
    if (role === undefined) throw userError("no-such-role", `show ${name}`, name);
    return roleJson(role);
  };
  const change =
    (verb: "grant" | "revoke") =>
    async ({
      names: { name: target },
      input: { permissions },
      principal,
    }: CallOf<typeof roleRoutes.grant | typeof roleRoutes.revoke>) => {
      const operation = verb === "grant" ? `grant permissions to ${target}` : `revoke permissions from ${target}`;
      const details = grantDetails(false, permissions, []);
      await access.audited(principal, { category: "permission", action: `role.${verb}`, target, details }, () =>
        roles.change(target, (before) => changePermissions(before, verb, permissions, operation)),
      );
      return show(target);
    };
  return {
    list: () => ({ roles: roles.list().map(roleJson) }),
    create: async ({ input: { name, permissions }, principal }) => {
      const details = grantDetails(false, permissions, []);
      await access.audited(principal, { category: "permission", action: "role.create", target: name, details }, () =>
        roles.create({ name, permissions: changePermissions([], "grant", permissions, "create the role") }),
      );
      return { name };
    },
    show: {
      authorize: ({ names: { name }, principal }) => {
        const isOwn = principal.restrictions.length === 0 && users.user(principal.user)?.roles.includes(name) === true;
        if (!isOwn) access.require(principal, ...MANAGE_USERS, `show ${name}`);
      },
      handle: async ({ names: { name } }) => {
        if (roles.role(name) === undefined) await users.refresh(); // another node may have just created the role
        return show(name);
      },
    },
    remove: async ({ names: { name }, principal }) => {
      const event = { category: "permission", action: "role.remove", target: name } as const;
      await access.audited(principal, event, () => roles.remove(name));
      return { name };
    },
    grant: change("grant"),
    revoke: change("revoke"),
  };
}

const roleJson = ({ name, permissions }: Role): RoleJson => ({ name, permissions: permissions.map(permissionJson) });
