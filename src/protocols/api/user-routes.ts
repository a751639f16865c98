/**
 * Users, access keys and tokens in the JSON API. `docs/reference/http-api.md` describes them.
 *
 * user-api/secret-shown-once. A secret appears only in the response to the request that created it. Password verifiers
 *     are never returned.
 * user-api/self-service. Without the permission `users`, a caller manages only their own credentials, and only after a
 *     login with a password or a certificate. Otherwise a narrowed or revocable token could create a wider one.
 * user-api/sql-roles-stay-sql. A role from CREATE ROLE cannot create a key or a token for itself. These would outlive
 *     VALID UNTIL, and a role with CREATEROLE could no longer change or drop it.
 * user-api/current-password. The token of a login creates a credential only together with the password. Otherwise one
 *     stolen token would be a permanent takeover.
 */
import * as v from "valibot";
import type { Requirement } from "../../access/access-rule.ts";
import type { Authenticator } from "../../access/authenticator.ts";
import type { Authorizer } from "../../access/authorizer.ts";
import { userError } from "../../access/entry-updates.ts";
import { unlessEmpty, withoutPermission, withPermission } from "../../access/permissions.ts";
import { CLUSTER, isWholeUser, type Permission, type Principal } from "../../access/principal.ts";
import { isOnlyForSql } from "../../access/sql-roles.ts";
import { changeRole, ROOT_ROLE, type User, type Users } from "../../access/users.ts";
import { AlthingError } from "../../base/errors.ts";
import { fields, flag, integer, integerText, none, parseRequest, text } from "./fields.ts";
import { formatResource, permissionJson, permissionList } from "./permission-json.ts";
import type { ApiCall, ApiRoute, JsonObject } from "./route.ts";

export const MANAGE_USERS: Requirement = ["users", CLUSTER];

const YEAR_MS = 366 * 24 * 3_600_000;
const permissions = v.optional(permissionList, []);
const roles = v.optional(v.array(text, "must be a list of role names"), []);
const pageFields = fields({ after: v.exactOptional(text), limit: v.exactOptional(integerText(1)) });
const createFields = fields({
  name: text,
  admin: v.optional(flag, false),
  permissions,
  roles,
  password: v.exactOptional(text),
});
const proof = { currentPassword: v.exactOptional(text) };
const proofFields = v.looseObject(proof);
const passwordFields = fields({ ...proof, password: text });
const changeFields = fields({ admin: v.exactOptional(v.literal(true, "must be true")), permissions, roles });
const keyFields = fields({ ...proof, id: v.exactOptional(text), secret: v.exactOptional(text) });
const tokenFields = fields({
  ...proof,
  description: v.optional(text, ""),
  ttlMs: v.exactOptional(integer(1, 100 * YEAR_MS)),
  permissions: v.exactOptional(permissionList),
});
/** A listing decrypts the secrets of keys that are not cached yet, which takes a few microseconds each. */
const PAGE = 200;

export function userRoutes(users: Users, authenticator: Authenticator): readonly ApiRoute[] {
  return [...accountRoutes(users, authenticator.access), ...credentialRoutes(users, authenticator)];
}

function accountRoutes(users: Users, access: Authorizer): readonly ApiRoute[] {
  const change = (verb: "grant" | "revoke"): ApiRoute => ({
    method: "POST",
    path: `users/{}/${verb}`,
    rule: MANAGE_USERS,
    handle: (call) => changeUser(users, access, call, verb),
  });
  return [
    {
      method: "GET",
      path: "users",
      rule: MANAGE_USERS,
      handle: ({ input }) => {
        const { after, limit = PAGE } = parseRequest(pageFields, input, "list the users");
        const page = users.list({ after, limit: Math.min(limit, PAGE) + 1 });
        const listed = page.slice(0, Math.min(limit, PAGE));
        return Promise.resolve({
          users: listed.map((user) => userJson(users, user)),
          more: page.length > listed.length,
        });
      },
    },
    {
      method: "POST",
      path: "users",
      rule: MANAGE_USERS,
      handle: async ({ input, principal }) => {
        const { admin, roles: named, ...user } = parseRequest(createFields, input, "create the user");
        const isAdmin = admin || named.includes(ROOT_ROLE);
        const details = grantDetails(isAdmin, user.permissions, named);
        const merged = changePermissions([], "grant", user.permissions, "create the user");
        await access.audited(
          principal,
          { category: "permission", action: "user.create", target: user.name, details },
          () =>
            users.create({ ...user, isAdmin, permissions: merged, roles: named.filter((role) => role !== ROOT_ROLE) }),
        );
        return { name: user.name };
      },
    },
    {
      method: "GET",
      path: "users/{}",
      rule: "handler",
      handle: async (call) => {
        const name = nameOf(call);
        const { principal } = call;
        if (!isWholeUser(principal, name)) access.require(principal, ...MANAGE_USERS, `show ${name}`);
        parseRequest(none, call.input, `show ${name}`);
        if (users.user(name) === undefined) await users.refresh(); // another node may have just created the user
        const user = users.user(name);
        if (user === undefined) throw new AlthingError("NOT_FOUND", `Cannot show ${name}: there is no such user`);
        return userJson(users, user);
      },
    },
    {
      method: "POST",
      path: "users/{}/remove",
      rule: MANAGE_USERS,
      handle: async (call) => {
        const name = nameOf(call);
        parseRequest(none, call.input, `remove ${name}`);
        const event = { category: "permission", action: "user.remove", target: name } as const;
        await access.audited(call.principal, event, () => users.remove(name, call.principal));
        return { name };
      },
    },
    change("grant"),
    change("revoke"),
  ];
}

function credentialRoutes(users: Users, authenticator: Authenticator): readonly ApiRoute[] {
  const { access } = authenticator;
  /** user-api/self-service. `ownerOf`: the user whose credentials the request changes. */
  const route = (
    path: string,
    action: string,
    work: (name: string, call: ApiCall) => Promise<object>,
    ownerOf: (name: string) => string | undefined = (name) => name,
  ): ApiRoute => ({
    method: "POST",
    path,
    rule: "handler",
    handle: async (call) => {
      const name = nameOf(call);
      const { principal } = call;
      const operation = "change these credentials";
      const authorize = (): void => {
        if (!isLoginOf(principal, ownerOf(name))) access.require(principal, ...MANAGE_USERS, operation);
        else if (!access.isAuthenticated(principal)) throw access.denial(principal, operation);
        const role = action.endsWith(".create") ? users.sqlRoles.role(name) : undefined;
        // user-api/sql-roles-stay-sql
        if (role !== undefined && isOnlyForSql(role))
          access.require(principal, ...MANAGE_USERS, "create a key or a token for a role from CREATE ROLE");
      };
      authorize();
      if (!action.endsWith(".remove")) await checkCurrentPassword(authenticator, call);
      await users.refresh(); // access/current-before-changing
      authorize(); // a client can also delay the check of its password with other logins
      const event = {
        category: "permission",
        action,
        target: call.names.map((_, i) => nameOf(call, i)).join(" "),
      } as const;
      return await access.audited(principal, event, () => work(name, call));
    },
  });
  return [
    route("users/{}/password", "user.password", async (name, { input }) => {
      await users.setPassword(name, parseRequest(passwordFields, input, `set the password of ${name}`).password);
      return { name };
    }),
    route("users/{}/access-keys", "key.create", async (name, { input }) => {
      const operation = `create an access key for ${name}`;
      const { id, secret } = parseRequest(keyFields, input, operation);
      if (id === undefined && secret === undefined) return { ...(await users.createKey(name)) };
      if (id !== undefined && secret !== undefined) return { ...(await users.createKey(name, { id, secret })) };
      throw new AlthingError("REQUEST_INVALID", `Cannot ${operation}: it needs id and secret, or none of them`);
    }),
    route(
      "access-keys/{}/remove",
      "key.remove",
      async (id, { input }) => {
        parseRequest(none, input, `remove the access key ${id}`);
        await users.removeKey(id);
        return { id };
      },
      (id) => users.accessKey(id)?.user,
    ),
    route("users/{}/tokens", "token.create", async (user, { input }) => {
      const { description, ttlMs, permissions: only } = parseRequest(tokenFields, input, `create a token for ${user}`);
      const expiresAtMs = ttlMs === undefined ? undefined : Date.now() + ttlMs;
      const created = await users.createToken(user, { description, expiresAtMs, permissions: only });
      return { ...created, user, expiresAtMs: expiresAtMs ?? null };
    }),
    route("users/{}/tokens/{}/remove", "token.remove", async (user, call) => {
      const id = nameOf(call, 1);
      parseRequest(none, call.input, `remove the token ${id}`);
      await users.removeToken(user, id);
      return { id };
    }),
  ];
}

/** user-api/self-service */
function isLoginOf(principal: Principal, owner: string | undefined): boolean {
  const { type } = principal.credential;
  return (type === "password" || type === "certificate") && isWholeUser(principal, owner);
}

/** user-api/current-password. A password that is not needed is verified too. Fails as `Authenticator.logIn` does. */
async function checkCurrentPassword(authenticator: Authenticator, { principal, input }: ApiCall): Promise<void> {
  const { currentPassword } = parseRequest(proofFields, input, "change the credentials");
  const { user, address, credential } = principal;
  if (currentPassword !== undefined) await authenticator.logIn(user, currentPassword, { protocol: "http", address });
  else if (credential.type === "password" && !authenticator.access.allow(principal, ...MANAGE_USERS)) {
    const message = `Cannot change the credentials of ${user}: the current password is required; send currentPassword`;
    throw new AlthingError("ACCESS_DENIED", message, { details: { reason: "password-required" } });
  }
}

async function changeUser(
  users: Users,
  access: Authorizer,
  call: ApiCall,
  verb: "grant" | "revoke",
): Promise<JsonObject> {
  const name = nameOf(call);
  const operation = verb === "grant" ? `grant permissions to ${name}` : `revoke permissions from ${name}`;
  const { admin, permissions: named, roles: namedRoles } = parseRequest(changeFields, call.input, operation);
  if (admin === undefined && named.length + namedRoles.length === 0)
    throw new AlthingError("REQUEST_INVALID", `Cannot ${operation}: no permission or role is specified`);
  const changed = (before: User): User => {
    const user = namedRoles.reduce((one, role) => {
      const after = changeRole(one, verb, role);
      if (after === undefined) throw userError("role-not-granted", operation, role);
      return after;
    }, before);
    const isAdmin = admin === undefined ? user.isAdmin : verb === "grant";
    return { ...user, isAdmin, permissions: changePermissions(user.permissions, verb, named, operation) };
  };
  const details = grantDetails(admin === true, named, namedRoles);
  await access.audited(call.principal, { category: "permission", action: `user.${verb}`, target: name, details }, () =>
    users.change(name, changed, call.principal),
  );
  const user = users.user(name);
  return user === undefined ? { name } : userJson(users, user);
}

/** Fails with NOT_FOUND if a revoked permission was not granted for exactly its resource. */
export function changePermissions(
  before: readonly Permission[],
  verb: "grant" | "revoke",
  named: readonly Permission[],
  operation: string,
): readonly Permission[] {
  return named.reduce((all, one) => {
    const after = verb === "grant" ? withPermission(all, one) : withoutPermission(all, one);
    if (after === undefined) throw userError("permission-not-granted", operation, formatResource(one.resource));
    return after;
  }, before);
}

/** For the audit log. */
export function grantDetails(
  admin: boolean,
  named: readonly Permission[],
  namedRoles: readonly string[],
): Readonly<Record<string, string | boolean | undefined>> {
  const listed = named.map(({ actions, resource }) => `${actions.join(",")} ${formatResource(resource)}`).join("; ");
  return { admin: admin || undefined, permissions: unlessEmpty(listed), roles: unlessEmpty(namedRoles.join(",")) };
}

function userJson(users: Users, { name, isAdmin, permissions: own, roles: granted }: User): JsonObject {
  const password = users.passwordVerifier(name) !== undefined;
  const accessKeys = users.accessKeys(name).map(({ id }) => ({ id, usable: users.accessKey(id) !== undefined }));
  const tokens = users.tokens(name).map(({ id, description, expiresAtMs, permissions: only, isUsable }) => ({
    ...{ id, description, expiresAtMs: expiresAtMs ?? null },
    ...{ permissions: only?.map(permissionJson) ?? null, usable: isUsable },
  }));
  return { name, admin: isAdmin, roles: granted, permissions: own.map(permissionJson), password, accessKeys, tokens };
}

/** Clients may percent-encode characters of a name. */
export function nameOf({ names }: ApiCall, index = 0): string {
  const encoded = names[index] ?? "";
  try {
    return decodeURIComponent(encoded).slice(0, 128);
  } catch (cause) {
    throw new AlthingError("REQUEST_INVALID", "Cannot read the name in the path: invalid percent-encoding", { cause });
  }
}
