/**
 * etcd's Auth service, as a view of the cluster's users and roles. It shows and changes the permissions on etcd's keys,
 * and leaves a role's other permissions as they are. An administrator has the role `root`.
 * Source  etcd 3.4, `auth/store.go` (the order of checks, and their errors).
 */

import { LOGIN_TTL_MS } from "../../access/access-rule.ts";
import type { Authenticator } from "../../access/authenticator.ts";
import { userError } from "../../access/entry-updates.ts";
import { withoutPermission, withPermission } from "../../access/permissions.ts";
import { actionsOn, isWholeUser, type Permission, type Principal } from "../../access/principal.ts";
import { changeRole, ROOT_ROLE, type User, type UserErrorReason, type Users } from "../../access/users.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { AlthingError, hasCode, isCoreError } from "../../base/errors.ts";
import type { Message } from "../../base/protobuf.ts";
import * as m from "../../coordination/auth-messages.ts";
import { EtcdError, type EtcdErrorCode } from "../../coordination/etcd-error.ts";
import type { ResponseHeader } from "../../coordination/messages.ts";
import { type EtcdCaller, etcdKeys } from "./etcd-caller.ts";
import { call, isAuthenticated, type Rpc, type Rpcs, type Rule } from "./guarded-rpc.ts";

type Header = () => Promise<ResponseHeader | undefined>;

const ROOT_USER = "root";
const managesUsers: Rule<unknown> = (caller) => caller.mayAdminister("users");

export function authRpcs(authenticator: Authenticator, header: Header): Rpcs {
  const context = new AuthContext(authenticator, header);
  return { ...sessionRpcs(context), ...userRpcs(context), ...roleRpcs(context) };
}

class AuthContext {
  readonly authenticator: Authenticator;
  readonly header: Header;

  constructor(authenticator: Authenticator, header: Header) {
    this.authenticator = authenticator;
    this.header = header;
  }

  /** Fails on an acceptor, with a status that makes the client try another node. */
  get users(): Users {
    const { users } = this.authenticator;
    if (users === undefined) throw new EtcdError("UNHEALTHY");
    return users;
  }

  /** An RPC that reads current users or roles. */
  query<Request, RequestIn, Response, ResponseIn>(
    [request, response]: readonly [Message<Request, RequestIn>, Message<Response, ResponseIn>],
    path: string,
    rule: Rule<Request>,
    read: (users: Users, request: Request) => NoInfer<ResponseIn>,
  ): Rpc {
    return call({ request, response }, { paths: [`/auth/${path}`], rule }, async (q) => {
      await this.users.refresh();
      return { ...read(this.users, q), header: await this.header() };
    });
  }

  /** An RPC that changes users or roles. `targetOf` names them for the audit log. */
  change<Request, RequestIn>(
    request: Message<Request, RequestIn>,
    [path, action]: readonly [path: string, action: string],
    targetOf: (request: Request) => string | undefined,
    work: (users: Users, request: Request, by: Principal) => Promise<void>,
  ): Rpc {
    const options = { paths: [`/auth/${path}`], rule: managesUsers, changesAccess: true };
    return call({ request, response: m.HeaderResponse }, options, async (q, _, caller) => {
      await caller
        .audited("permission", action, targetOf(q), () => work(this.users, q, caller.principal))
        .catch(throwAsEtcd);
      return { header: await this.header() };
    });
  }
}

function sessionRpcs(context: AuthContext): Rpcs {
  const { authenticator, header } = context;
  const login = { paths: ["/auth/authenticate"], rule: "public" } as const;
  const status = { paths: ["/auth/status"], rule: isAuthenticated, isLocal: () => true };
  const none = (): undefined => undefined;
  return {
    Authenticate: call(
      { request: m.AuthenticateRequest, response: m.AuthenticateResponse },
      login,
      async ({ name, password }, _, caller) => ({
        token: await logIn(context, caller, name, password),
        header: await header(),
      }),
    ),
    AuthStatus: call({ request: m.EmptyRequest, response: m.AuthStatusResponse }, status, async () => ({
      header: await header(),
      enabled: !authenticator.admitsGuests,
      authRevision: authenticator.users?.isEmpty === false ? authenticator.users.version : 0,
    })),
    AuthEnable: context.change(m.EmptyRequest, ["enable", "auth.enable"], none, async (users) => {
      await users.refresh();
      const root = users.user(ROOT_USER);
      if (root?.isAdmin !== true) throw new EtcdError(root === undefined ? "ROOT_USER_MISSING" : "ROOT_ROLE_MISSING");
      await users.setAuthEnabled(true);
    }),
    AuthDisable: context.change(m.EmptyRequest, ["disable", "auth.disable"], none, () => authenticator.disableAuth()),
  };
}

/** etcd's clients take only a name and a password, so a token is accepted as the password of any name. */
async function logIn(context: AuthContext, caller: EtcdCaller, name: string, password: string): Promise<string> {
  const { authenticator } = context;
  const { address } = caller.principal;
  try {
    if (authenticator.mayBeToken(password)) {
      await authenticator.identify({ address, token: password, certificate: undefined, isForwarded: false }, "etcd");
      return password;
    }
    const hasNoUse = authenticator.guestAccess === "all" || authenticator.users?.isEmpty === true;
    // With this error, etcd's clients continue without a token.
    if (authenticator.admitsGuests && hasNoUse) throw new EtcdError("AUTH_NOT_ENABLED");
    if (authenticator.users === undefined) throw new EtcdError("UNHEALTHY");
    const principal = await authenticator.logIn(name, password, { protocol: "etcd", address });
    return authenticator.access.issueToken(principal, { ttlMs: LOGIN_TTL_MS });
  } catch (cause) {
    throw hasCode(cause, "UNAUTHENTICATED") ? new EtcdError("AUTH_FAILED", { cause }) : cause;
  }
}

function userRpcs(context: AuthContext): Rpcs {
  const nameOf = ({ name }: { readonly name: string }): string => name;
  const isSelf: Rule<{ readonly name: string }> = (caller, request) =>
    caller.mayAdminister("users") || (caller.isAuthenticated && isWholeUser(caller.principal, request().name));
  return {
    UserAdd: context.change(m.UserAddRequest, ["user/add", "user.create"], nameOf, async (users, request) => {
      const { name, options } = request;
      if (name === "") throw new EtcdError("USER_EMPTY");
      const password = options?.noPassword === true ? undefined : passwordOf(request);
      await users.create({ name, isAdmin: false, permissions: [], password });
    }),
    UserGet: context.query([m.NameRequest, m.RolesResponse], "user/get", isSelf, (users, { name }) => {
      const user = users.user(name);
      if (user === undefined) throw new EtcdError("USER_NOT_FOUND");
      return { roles: rolesOf(user) };
    }),
    UserList: context.query([m.EmptyRequest, m.UserListResponse], "user/list", managesUsers, (users) => ({
      users: users.list({ limit: Number.POSITIVE_INFINITY }).map(nameOf),
    })),
    UserDelete: context.change(m.NameRequest, ["user/delete", "user.remove"], nameOf, async (users, { name }, by) => {
      if (name === ROOT_USER && users.isAuthEnabled) throw new EtcdError("AUTH_MANAGEMENT_INVALID");
      await users.remove(name, by);
    }),
    UserChangePassword: context.change(
      m.UserChangePasswordRequest,
      ["user/changepw", "user.password"],
      nameOf,
      (users, request) => users.setPassword(request.name, passwordOf(request)),
    ),
    UserGrantRole: context.change(
      m.UserGrantRoleRequest,
      ["user/grant", "user.grant"],
      ({ user, role }) => `${user}: role ${role}`,
      (users, { user, role }) => users.change(user, (before) => changeRole(before, "grant", role) ?? before),
    ),
    UserRevokeRole: context.change(
      m.UserRevokeRoleRequest,
      ["user/revoke", "user.revoke"],
      ({ name, role }) => `${name}: role ${role}`,
      async (users, { name, role }, by) => {
        if (name === ROOT_USER && role === ROOT_ROLE && users.isAuthEnabled)
          throw new EtcdError("AUTH_MANAGEMENT_INVALID");
        const revoked = (before: User): User => {
          const after = changeRole(before, "revoke", role);
          if (after === undefined) throw userError("role-not-granted", `revoke a role from ${name}`, role);
          return after;
        };
        await users.change(name, revoked, by);
      },
    ),
  };
}

function roleRpcs(context: AuthContext): Rpcs {
  const nameOf = ({ name }: { readonly name: string }): string => name;
  const roleOf = ({ role }: { readonly role: string }): string => role;
  const isOwnRole: Rule<{ readonly role: string }> = (caller, request) =>
    caller.mayAdminister("users") ||
    (caller.isAuthenticated &&
      caller.principal.restrictions.length === 0 &&
      context.authenticator.users?.user(caller.principal.user)?.roles.includes(request().role) === true);
  return {
    RoleAdd: context.change(m.NameRequest, ["role/add", "role.create"], nameOf, async ({ roles }, { name }) => {
      if (name === "") throw new EtcdError("ROLE_EMPTY");
      await roles.create({ name, permissions: [] });
    }),
    RoleGet: context.query([m.RoleRequest, m.RoleGetResponse], "role/get", isOwnRole, ({ roles }, { role }) => {
      const found = roles.role(role);
      if (found === undefined) throw new EtcdError("ROLE_NOT_FOUND");
      return { perm: found.permissions.flatMap(keyPermissionOf) };
    }),
    RoleList: context.query([m.EmptyRequest, m.RolesResponse], "role/list", managesUsers, ({ roles }) => ({
      roles: roles.list().map(nameOf),
    })),
    RoleDelete: context.change(m.RoleRequest, ["role/delete", "role.remove"], roleOf, async (users, { role }) => {
      if (role === ROOT_ROLE && users.isAuthEnabled) throw new EtcdError("AUTH_MANAGEMENT_INVALID");
      await users.roles.remove(role);
    }),
    RoleGrantPermission: context.change(
      m.RoleGrantPermissionRequest,
      ["role/grant", "role.grant"],
      nameOf,
      async ({ roles }, { name, perm }) => {
        const actions = perm && [["read"] as const, ["write"] as const, actionsOn.etcd][perm.permType];
        if (perm === undefined || actions === undefined) throw new EtcdError("PERMISSION_NOT_GIVEN");
        const resource = etcdKeys(perm);
        // In etcd, a grant for the same keys replaces the earlier one.
        await roles.change(name, (all) =>
          withPermission(withoutPermission(all, { actions: actionsOn.etcd, resource }) ?? all, { actions, resource }),
        );
      },
    ),
    RoleRevokePermission: context.change(
      m.RoleRevokePermissionRequest,
      ["role/revoke", "role.revoke"],
      roleOf,
      ({ roles }, request) =>
        roles.change(request.role, (all) => {
          const remaining = withoutPermission(all, { actions: actionsOn.etcd, resource: etcdKeys(request) });
          if (remaining === undefined) throw userError("permission-not-granted", "revoke the permission", "these keys");
          return remaining;
        }),
    ),
  };
}

const rolesOf = ({ roles, isAdmin }: User): readonly string[] => (isAdmin ? [...roles, ROOT_ROLE].sort() : roles);

function passwordOf({
  password,
  hashedPassword,
}: {
  readonly password: string;
  readonly hashedPassword: string;
}): string {
  if (hashedPassword === "") return password;
  throw new AlthingError(
    "REQUEST_INVALID",
    "Cannot set the password: bcrypt hashes are not supported; send the password",
  );
}

function keyPermissionOf({ actions, resource }: Permission): readonly m.KeyPermission[] {
  if (resource.type !== "etcd") return [];
  const { READ, WRITE, READWRITE } = m.PermissionType;
  const permType = actions.length > 1 ? READWRITE : actions.includes("read") ? READ : WRITE;
  if ("key" in resource) return [{ permType, key: resource.key, rangeEnd: EMPTY_BYTES }];
  return [{ permType, key: resource.from, rangeEnd: resource.to ?? Uint8Array.of(0) }];
}

const etcdCodes: Readonly<Record<UserErrorReason, EtcdErrorCode>> = {
  "user-exists": "USER_EXISTS",
  "no-such-user": "USER_NOT_FOUND",
  "role-exists": "ROLE_EXISTS",
  "no-such-role": "ROLE_NOT_FOUND",
  "role-not-granted": "ROLE_NOT_GRANTED",
  "permission-not-granted": "PERMISSION_NOT_GRANTED",
};

function throwAsEtcd(cause: unknown): never {
  const reason = isCoreError(cause) ? cause.details["reason"] : undefined;
  const code = Object.entries(etcdCodes).find(([known]) => known === reason)?.[1];
  throw code === undefined ? cause : new EtcdError(code, { cause });
}
