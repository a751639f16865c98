/** Roles in the JSON API. `docs/reference/http-api.md` describes them. */
import * as v from "valibot";
import type { Authorizer } from "../../access/authorizer.ts";
import { userError } from "../../access/entry-updates.ts";
import type { Role, Users } from "../../access/users.ts";
import { fields, none, parseRequest, text } from "./fields.ts";
import { permissionJson, permissionList } from "./permission-json.ts";
import type { ApiRoute, JsonObject } from "./route.ts";
import { changePermissions, grantDetails, MANAGE_USERS, nameOf } from "./user-routes.ts";

const createFields = fields({ name: text, permissions: v.optional(permissionList, []) });
const changeFields = fields({
  permissions: v.pipe(
    permissionList,
    v.check((list) => list.length > 0, "must not be empty"),
  ),
});

export function roleRoutes(users: Users, access: Authorizer): readonly ApiRoute[] {
  const { roles } = users;
  const show = (name: string): JsonObject => {
    const role = roles.role(name);
    if (role === undefined) throw userError("no-such-role", `show ${name}`, name);
    return roleJson(role);
  };
  const change = (verb: "grant" | "revoke"): ApiRoute => ({
    method: "POST",
    path: `roles/{}/${verb}`,
    rule: MANAGE_USERS,
    handle: async (call) => {
      const target = nameOf(call);
      const operation = verb === "grant" ? `grant permissions to ${target}` : `revoke permissions from ${target}`;
      const { permissions } = parseRequest(changeFields, call.input, operation);
      const details = grantDetails(false, permissions, []);
      await access.audited(call.principal, { category: "permission", action: `role.${verb}`, target, details }, () =>
        roles.change(target, (before) => changePermissions(before, verb, permissions, operation)),
      );
      return show(target);
    },
  });
  return [
    {
      method: "GET",
      path: "roles",
      rule: MANAGE_USERS,
      handle: ({ input }) => {
        parseRequest(none, input, "list the roles");
        return Promise.resolve({ roles: roles.list().map(roleJson) });
      },
    },
    {
      method: "POST",
      path: "roles",
      rule: MANAGE_USERS,
      handle: async ({ input, principal }) => {
        const { name, permissions } = parseRequest(createFields, input, "create the role");
        const details = grantDetails(false, permissions, []);
        await access.audited(principal, { category: "permission", action: "role.create", target: name, details }, () =>
          roles.create({ name, permissions: changePermissions([], "grant", permissions, "create the role") }),
        );
        return { name };
      },
    },
    {
      method: "GET",
      path: "roles/{}",
      rule: "handler",
      handle: async (call) => {
        const name = nameOf(call);
        const { principal } = call;
        const isOwn = principal.restrictions.length === 0 && users.user(principal.user)?.roles.includes(name) === true;
        if (!isOwn) access.require(principal, ...MANAGE_USERS, `show ${name}`);
        parseRequest(none, call.input, `show ${name}`);
        if (roles.role(name) === undefined) await users.refresh(); // another node may have just created the role
        return show(name);
      },
    },
    {
      method: "POST",
      path: "roles/{}/remove",
      rule: MANAGE_USERS,
      handle: async (call) => {
        const name = nameOf(call);
        parseRequest(none, call.input, `remove ${name}`);
        const event = { category: "permission", action: "role.remove", target: name } as const;
        await access.audited(call.principal, event, () => roles.remove(name));
        return { name };
      },
    },
    change("grant"),
    change("revoke"),
  ];
}

const roleJson = ({ name, permissions }: Role): JsonObject => ({ name, permissions: permissions.map(permissionJson) });
