/**
 * The interface to a cluster's users and roles, for all protocols.
 *
 * They are in the directory of the meta group, so every node has them in memory and lookups are synchronous.
 * `stored-users.ts` and `stored-roles.ts` implement it.
 */

import type { FeatureGates } from "../config/cluster-version.ts";
import type { Permission, Principal } from "./principal.ts";
import type { SqlRoleStore } from "./sql-roles.ts";

export interface User {
  readonly name: string;
  /** Has all permissions. etcd's API shows this as the role `root`. */
  readonly isAdmin: boolean;
  /** In addition to those of the roles. */
  readonly permissions: readonly Permission[];
  /** The names of the user's roles, sorted, without `root`. */
  readonly roles: readonly string[];
}

export interface NewUser extends Omit<User, "roles"> {
  readonly roles?: readonly string[];
  /** As in PostgreSQL, a string in the format of a SCRAM verifier is stored as it is. */
  readonly password?: string | undefined;
}

export interface Role {
  readonly name: string;
  readonly permissions: readonly Permission[];
}

/** The role of administrators. It can be granted whether or not it was created, as in etcd. */
export const ROOT_ROLE = "root";

export interface AccessKey {
  readonly id: string;
  /** The secret with which S3 clients sign requests. */
  readonly secret: string;
  readonly user: string;
}

/** A token that stays valid only while its user's record lists it. The token itself is not stored. */
export interface TokenInfo {
  readonly id: string;
  readonly description: string;
  /** In milliseconds since 1970. Undefined: never. */
  readonly expiresAtMs: number | undefined;
  /** Undefined: all of the user's permissions. */
  readonly permissions: readonly Permission[] | undefined;
  /** False: its key was rotated, or it was signed by another cluster, from whose backup this one was restored. */
  readonly isUsable: boolean;
}

/** `details.reason` of the errors that etcd's clients distinguish. */
export type UserErrorReason =
  "user-exists" | "no-such-user" | "role-exists" | "no-such-role" | "role-not-granted" | "permission-not-granted";

export interface Roles {
  role(name: string): Role | undefined;
  /** Sorted by name. */
  list(): readonly Role[];
  /** These fail as the changes of `Users` do. */
  create(role: Role): Promise<void>;
  /** Also revokes the role from all users. */
  remove(name: string): Promise<void>;
  /** `change` is retried if the role is modified concurrently. */
  change(name: string, change: (permissions: readonly Permission[]) => readonly Permission[]): Promise<void>;
}

export interface Users {
  readonly roles: Roles;
  readonly sqlRoles: SqlRoleStore;
  /** They decide which permissions may be stored or signed. */
  readonly features: FeatureGates | undefined;
  /** Reads the role names in the SQL catalogs, each with one database that has it. Set by a node that serves SQL. */
  sqlNames: (() => Promise<ReadonlyMap<string, string>>) | undefined;
  /** Undefined: there is no such user in this node's state, which may be stale. */
  user(name: string): User | undefined;
  /** Undefined: there is no such key, or its secret cannot be decrypted with this cluster's secret. */
  accessKey(id: string): AccessKey | undefined;
  /** Sorted by name. Starts after the name `after`; `limit` defaults to 1000. */
  list(page?: { readonly after?: string | undefined; readonly limit?: number | undefined }): readonly User[];
  accessKeys(user: string): readonly Pick<AccessKey, "id" | "user">[];
  tokens(user: string): readonly TokenInfo[];
  /** The SCRAM-SHA-256 verifier, in PostgreSQL's format. Undefined: the user has no password. */
  passwordVerifier(user: string): string | undefined;
  /** No users exist, other than roles that are only for SQL. False while this node cannot know. */
  readonly isEmpty: boolean;
  /** No node admits guests, whatever its `guestAccess`. */
  readonly isAuthEnabled: boolean;
  /** Increases with every change, and also without one. */
  readonly version: number;
  /** False until this node has seen every change made before its start. */
  readonly isCurrent: boolean;
  /** Resolves when this node has seen every earlier change. Fails with the errors of `Directory.refresh`. */
  refresh(): Promise<void>;

  /**
   * Fails with ALREADY_EXISTS, NOT_FOUND, REQUEST_INVALID, CONFLICT, and the errors of `Directory.update`, as do the
   * methods below. When they resolve, this node has applied the change; other nodes follow shortly.
   */
  create(user: NewUser): Promise<void>;
  /** Also invalidates the user's access keys and tokens. `by`: who asks (users/last-administrator). */
  remove(name: string, by?: Principal): Promise<void>;
  /** `change` returns the fields that change. It is retried if the user is modified concurrently. */
  change(name: string, change: (user: User) => Partial<Omit<User, "name">>, by?: Principal): Promise<void>;
  /** Also ends the sessions and login tokens of the old password. */
  setPassword(name: string, password: string): Promise<void>;
  /** Creates a key with the given id and secret, or with random ones. */
  createKey(user: string, key?: { readonly id: string; readonly secret: string }): Promise<AccessKey>;
  removeKey(id: string): Promise<void>;
  createToken(
    user: string,
    options: Omit<TokenInfo, "id" | "isUsable">,
  ): Promise<{ readonly id: string; readonly token: string }>;
  removeToken(user: string, id: string): Promise<void>;
  /** Invalidates all tokens that the cluster has issued so far, including those of logins. */
  rotateTokenKey(): Promise<void>;
  setAuthEnabled(isEnabled: boolean): Promise<void>;
}

/** The fields of a user after `role` was granted or revoked. Undefined: the user does not have the revoked role. */
export function changeRole(user: User, change: "grant" | "revoke", role: string): User | undefined {
  const isGranted = role === ROOT_ROLE ? user.isAdmin : user.roles.includes(role);
  if (change === "revoke" && !isGranted) return undefined;
  if (role === ROOT_ROLE) return { ...user, isAdmin: change === "grant" };
  const others = user.roles.filter((name) => name !== role);
  return { ...user, roles: change === "grant" ? [...others, role] : others };
}
