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
import { MANAGE_USERS } from "../../access/access-rule.ts";
import type { Authenticator } from "../../access/authenticator.ts";
import type { Authorizer } from "../../access/authorizer.ts";
import { userError } from "../../access/entry-updates.ts";
import { unlessEmpty, withoutPermission, withPermission } from "../../access/permissions.ts";
import { isWholeUser, type Permission, type Principal } from "../../access/principal.ts";
import { isOnlyForSql } from "../../access/sql-roles.ts";
import { changeRole, ROOT_ROLE, type User, type Users } from "../../access/users.ts";
import { parseRequest } from "../../api/fields.ts";
import { formatResource, permissionJson } from "../../api/permission-json.ts";
import type { ResponseOf, Route } from "../../api/route.ts";
import type { userRoutes } from "../../api/users.ts";
import { proof, type UserJson } from "../../api/users.ts";
import { AlthingError } from "../../base/errors.ts";
import type { CallOf, GuardedHandler, Handlers } from "./route.ts";

const proofFields = v.looseObject(proof);
/** A listing decrypts the secrets of keys that are not cached yet, which takes a few microseconds each. */
const PAGE = 200;

export function userHandlers(users: Users, authenticator: Authenticator): Handlers<typeof userRoutes> {
  const { access } = authenticator;
  /** user-api/self-service. `ownerOf`: the user whose credentials the request changes. */
  const ofCredentials = <R extends Route>(
    action: string,
    ownerOf: (names: CallOf<R>["names"]) => string | undefined,
    work: (call: CallOf<R>) => Promise<ResponseOf<R>>,
  ): GuardedHandler<R> => {
    const needsPassword = !action.endsWith(".remove");
    const authorize: GuardedHandler<R>["authorize"] = ({ names, principal, input }) => {
      const [operation, owner] = ["change these credentials", ownerOf(names)];
      if (!isLoginOf(principal, owner)) access.require(principal, ...MANAGE_USERS, operation);
      else if (!access.isAuthenticated(principal)) throw access.denial(principal, operation);
      const role = action.endsWith(".create") ? users.sqlRoles.role(owner ?? "") : undefined;
      // user-api/sql-roles-stay-sql
      if (role !== undefined && isOnlyForSql(role))
        access.require(principal, ...MANAGE_USERS, "create a key or a token for a role from CREATE ROLE");
      if (needsPassword) currentPasswordIn(input);
    };
    const handle = async (call: CallOf<R>): Promise<ResponseOf<R>> => {
      if (needsPassword) await checkCurrentPassword(authenticator, call.principal, currentPasswordIn(call.input));
      await users.refresh(); // access/current-before-changing
      authorize(call); // a client can also delay the check of its password with other logins
      const event = { category: "permission", action, target: Object.values(call.names).join(" ") } as const;
      return await access.audited(call.principal, event, () => work(call));
    };
    return { authorize, handle };
  };
  const named = ({ name }: { readonly name: string }): string => name;
  return {
    list: ({ input: { after, limit = PAGE } }) => {
      const page = users.list({ after, limit: Math.min(limit, PAGE) + 1 });
      const listed = page.slice(0, Math.min(limit, PAGE));
      return { users: listed.map((user) => userJson(users, user)), more: page.length > listed.length };
    },
    create: async ({ input: { admin, roles, ...user }, principal }) => {
      const isAdmin = admin || roles.includes(ROOT_ROLE);
      const details = grantDetails(isAdmin, user.permissions, roles);
      const permissions = changePermissions([], "grant", user.permissions, "create the user");
      const event = { category: "permission", action: "user.create", target: user.name, details } as const;
      await access.audited(principal, event, () =>
        users.create({ ...user, isAdmin, permissions, roles: roles.filter((role) => role !== ROOT_ROLE) }),
      );
      return { name: user.name };
    },
    show: {
      authorize: ({ names: { name }, principal }) => {
        if (!isWholeUser(principal, name)) access.require(principal, ...MANAGE_USERS, `show ${name}`);
      },
      handle: async ({ names: { name } }) => {
        if (users.user(name) === undefined) await users.refresh(); // another node may have just created the user
        const user = users.user(name);
        if (user === undefined) throw new AlthingError("NOT_FOUND", `Cannot show ${name}: there is no such user`);
        return userJson(users, user);
      },
    },
    remove: async ({ names: { name }, principal }) => {
      const event = { category: "permission", action: "user.remove", target: name } as const;
      await access.audited(principal, event, () => users.remove(name, principal));
      return { name };
    },
    grant: (call) => changeUser(users, access, call, "grant"),
    revoke: (call) => changeUser(users, access, call, "revoke"),
    setPassword: ofCredentials("user.password", named, async ({ names: { name }, input }) => {
      await users.setPassword(name, input.password);
      return { name };
    }),
    createKey: ofCredentials("key.create", named, async ({ names: { name }, input: { id, secret } }) => {
      if (id === undefined && secret === undefined) return await users.createKey(name);
      if (id !== undefined && secret !== undefined) return await users.createKey(name, { id, secret });
      const reason = "it needs id and secret, or none of them";
      throw new AlthingError("REQUEST_INVALID", `Cannot create an access key for ${name}: ${reason}`);
    }),
    removeKey: ofCredentials(
      "key.remove",
      ({ id }) => users.accessKey(id)?.user,
      async ({ names: { id } }) => {
        await users.removeKey(id);
        return { id };
      },
    ),
    createToken: ofCredentials("token.create", named, async ({ names: { name: user }, input }) => {
      const { description, ttlMs, permissions } = input;
      const expiresAtMs = ttlMs === undefined ? undefined : Date.now() + ttlMs;
      const created = await users.createToken(user, { description, expiresAtMs, permissions });
      return { ...created, user, expiresAtMs: expiresAtMs ?? null };
    }),
    removeToken: ofCredentials("token.remove", named, async ({ names: { name, id } }) => {
      await users.removeToken(name, id);
      return { id };
    }),
  };
}

const currentPasswordIn = (input: unknown): string | undefined =>
  parseRequest(proofFields, input, "change the credentials").currentPassword;

/** user-api/self-service */
function isLoginOf(principal: Principal, owner: string | undefined): boolean {
  const { type } = principal.credential;
  return (type === "password" || type === "certificate") && isWholeUser(principal, owner);
}

/** user-api/current-password. A password that is not needed is verified too. Fails as `Authenticator.logIn` does. */
async function checkCurrentPassword(
  authenticator: Authenticator,
  principal: Principal,
  currentPassword?: string,
): Promise<void> {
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
  call: CallOf<typeof userRoutes.grant | typeof userRoutes.revoke>,
  verb: "grant" | "revoke",
): Promise<UserJson> {
  const { name } = call.names;
  const operation = verb === "grant" ? `grant permissions to ${name}` : `revoke permissions from ${name}`;
  const { admin, permissions: named, roles: namedRoles } = call.input;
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
  return user === undefined ? ({ name } as UserJson) : userJson(users, user); // it was removed meanwhile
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

function userJson(users: Users, { name, isAdmin, permissions: own, roles: granted }: User): UserJson {
  const password = users.passwordVerifier(name) !== undefined;
  const accessKeys = users.accessKeys(name).map(({ id }) => ({ id, usable: users.accessKey(id) !== undefined }));
  const tokens = users.tokens(name).map(({ id, description, expiresAtMs, permissions: only, isUsable }) => ({
    ...{ id, description, expiresAtMs: expiresAtMs ?? null },
    ...{ permissions: only?.map(permissionJson) ?? null, usable: isUsable },
  }));
  return { name, admin: isAdmin, roles: granted, permissions: own.map(permissionJson), password, accessKeys, tokens };
}
