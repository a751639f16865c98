/** Users, roles, their credentials, and logins. */

import * as v from "valibot";
import { LOGIN_TTL_MS, MANAGE_USERS } from "../access/access-rule.ts";
import {
  fields,
  flag,
  integer,
  integerText,
  list,
  nullable,
  number,
  oneOf,
  optional,
  record,
  text,
  typed,
} from "./fields.ts";
import { type PermissionJson, permissionList } from "./permission-json.ts";
import { route } from "./route.ts";

const YEAR_MS = 366 * 24 * 3_600_000;

const granted = list(typed<PermissionJson>({ actions: list(text), resource: text }));
const role = record({ name: text, permissions: granted });
export type RoleJson = v.InferOutput<typeof role>;

const token = record({
  id: text,
  description: text,
  expiresAtMs: nullable(number),
  permissions: nullable(granted),
  usable: flag,
});
export type TokenJson = v.InferOutput<typeof token>;

const user = record({
  ...{ name: text, admin: flag, roles: list(text), permissions: granted, password: flag },
  ...{ accessKeys: list(record({ id: text, usable: flag })), tokens: list(token) },
});
export type UserJson = v.InferOutput<typeof user>;

const identity = record({
  ...{ user: text, credential: text, admin: flag, cluster: list(text), expiresAtMs: nullable(number) },
  /** The permissions of clients without credentials on this node. */
  guests: oneOf(["none", "data", "all"]),
});
export type Identity = v.InferOutput<typeof identity>;

const permissions = v.optional(permissionList, []);
const roles = v.optional(list(text, "must be a list of role names"), []);
/** user-api/current-password */
export const proof = { currentPassword: optional(text) };
const [named, removed] = [{ response: record({ name: text }) }, { response: record({ id: text }) }];
const switched = { response: record({ enabled: flag }) };
const userChange = {
  request: fields({ admin: optional(v.literal(true, "must be true")), permissions, roles }),
  response: user,
};
const roleChange = {
  request: fields({
    permissions: v.pipe(
      permissionList,
      v.check((given) => given.length > 0, "must not be empty"),
    ),
  }),
  response: role,
};

export const userRoutes = {
  /** Up to 200 users, sorted by name. Credentials from another cluster are not `usable`. */
  list: route("GET users", MANAGE_USERS, "list the users", {
    request: fields({ after: optional(text), limit: optional(integerText(1)) }),
    response: record({ users: list(user), more: flag }),
  }),
  show: route("GET users/{name}", "handler", "show {name}", { response: user }),
  create: route("POST users", MANAGE_USERS, "create the user", {
    ...named,
    request: fields({ name: text, admin: v.optional(flag, false), permissions, roles, password: optional(text) }),
  }),
  grant: route("POST users/{name}/grant", MANAGE_USERS, "grant permissions to {name}", userChange),
  revoke: route("POST users/{name}/revoke", MANAGE_USERS, "revoke permissions from {name}", userChange),
  setPassword: route("POST users/{name}/password", "handler", "set the password of {name}", {
    ...named,
    request: fields({ ...proof, password: text }),
  }),
  /** Creates an access key. Its secret is returned only once. */
  createKey: route("POST users/{name}/access-keys", "handler", "create an access key for {name}", {
    request: fields({ ...proof, id: optional(text), secret: optional(text) }),
    response: record({ id: text, secret: text, user: text }),
  }),
  removeKey: route("POST access-keys/{id}/remove", "handler", "remove the access key {id}", removed),
  /** Creates a token, which `permissions` restrict. It is returned only once. */
  createToken: route("POST users/{name}/tokens", "handler", "create a token for {name}", {
    request: fields({
      ...{ ...proof, description: v.optional(text, "") },
      ...{ ttlMs: optional(integer(1, 100 * YEAR_MS)), permissions: optional(permissionList) },
    }),
    response: record({ id: text, token: text, user: text, expiresAtMs: nullable(number) }),
  }),
  removeToken: route("POST users/{name}/tokens/{id}/remove", "handler", "remove the token {id}", removed),
  /** Removes their keys and tokens too. */
  remove: route("POST users/{name}/remove", MANAGE_USERS, "remove {name}", named),
};

export const roleRoutes = {
  list: route("GET roles", MANAGE_USERS, "list the roles", { response: record({ roles: list(role) }) }),
  show: route("GET roles/{name}", "handler", "show {name}", { response: role }),
  create: route("POST roles", MANAGE_USERS, "create the role", {
    ...named,
    request: fields({ name: text, permissions }),
  }),
  grant: route("POST roles/{name}/grant", MANAGE_USERS, "grant permissions to {name}", roleChange),
  revoke: route("POST roles/{name}/revoke", MANAGE_USERS, "revoke permissions from {name}", roleChange),
  /** Revokes it from all users too. */
  remove: route("POST roles/{name}/remove", MANAGE_USERS, "remove {name}", named),
};

export const loginRoutes = {
  logIn: route("POST login", "public", "log in", {
    effect: "read",
    request: fields({ name: text, password: text }),
    response: record({ token: text, ttlMs: number }),
  }),
  /** `cluster` lists the caller's actions on the cluster. */
  whoami: route("GET whoami", "authenticated", "identify the caller", { response: identity }),
  /**
   * Needs no permission. The token is restricted to `permissions`, and ends with the caller's credentials, or within 12
   * hours.
   */
  narrow: route("POST tokens/narrow", "handler", "issue a token", {
    request: fields({ ttlMs: integer(1, LOGIN_TTL_MS), permissions: permissionList }),
    response: record({ token: text }),
  }),
  /** Replaces the key that signs tokens, which revokes all of them. */
  rotateKey: route("POST tokens/rotate-key", MANAGE_USERS, "rotate the token signing key", {
    response: record({ rotated: flag }),
  }),
  /** Ends guest access. */
  enable: route("POST auth/enable", MANAGE_USERS, "enable authentication", switched),
  /** Restores it. */
  disable: route("POST auth/disable", MANAGE_USERS, "disable authentication", switched),
};
