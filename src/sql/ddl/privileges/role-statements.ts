/**
 * CREATE, ALTER and DROP ROLE.
 * Source  PostgreSQL 15, src/backend/commands/user.c, for the rules and the messages.
 */
import type {
  AlterRoleSetStmt,
  AlterRoleStmt,
  CreateRoleStmt,
  DefElem,
  DropRoleStmt,
  Node,
  RoleSpec,
} from "@pgsql/types";
import { oidOfRole } from "../../../access/role-oids.ts";
import { isVerifier, matchesVerifier, SCRAM_SALT_BYTES, scramVerifier } from "../../../access/scram-verifier.ts";
import type { SqlRole } from "../../../access/sql-roles.ts";
import { PASSWORD_MAX } from "../../../access/user-rows.ts";
import { plainRole } from "../../catalog/roles.ts";
import { notSupported, SqlError } from "../../sql-error.ts";
import { as, nameOf, nodesOf } from "../../syntax/node-tag.ts";
import { requireType } from "../../values/sql-type.ts";
import type { DdlContext } from "../ddl-context.ts";
import { alterDatabaseSet, databaseNamed, storedDatabases, withSetting } from "./databases.ts";
import { addMembers, removeMembers } from "./memberships.ts";
import { missingRole, reservedRole } from "./role-changes.ts";
import { renameUses, usesOf } from "./role-uses.ts";

const TIMESTAMPTZ = 1184;

/** By the name of the option in the parse tree. */
const flags = {
  superuser: "isSuperuser",
  inherit: "inherits",
  createrole: "canCreateRole",
  createdb: "canCreateDatabase",
  canlogin: "canLogin",
  isreplication: "isReplication",
  bypassrls: "bypassesRowSecurity",
} as const;

type Options = ReadonlyMap<string, DefElem>;

const denied = (message: string): SqlError => new SqlError("42501", message);
const isPowerful = (role: SqlRole): boolean => role.isSuperuser || role.isAdmin;

function optionsOf(ddl: DdlContext, nodes: readonly Node[] | undefined): Options {
  const options = new Map<string, DefElem>();
  for (const option of nodesOf(nodes, "DefElem")) {
    const { defname = "", location } = option;
    if (defname === "sysid") ddl.notice("00000", "SYSID can no longer be specified");
    else if (options.has(defname)) throw ddl.error("42601", "conflicting or redundant options", location);
    else options.set(defname, option);
  }
  return options;
}

const rolesIn = (options: Options, name: string): readonly RoleSpec[] =>
  nodesOf(as(options.get(name)?.arg, "List")?.items, "RoleSpec");

/** The role with the attributes that the options give it, apart from the password. */
function withOptions(ddl: DdlContext, role: SqlRole, options: Options): SqlRole {
  let changed = role;
  for (const [name, field] of Object.entries(flags)) {
    const option = options.get(name);
    if (option !== undefined) changed = { ...changed, [field]: as(option.arg, "Boolean")?.boolval === true };
  }
  const limit = options.get("connectionlimit");
  const connectionLimit = limit === undefined ? role.connectionLimit : (as(limit.arg, "Integer")?.ival ?? 0);
  if (connectionLimit < -1) throw new SqlError("22023", `invalid connection limit: ${connectionLimit}`);
  const until = options.get("validUntil");
  if (until === undefined) return { ...changed, connectionLimit };
  const { catalog, environment } = ddl.plan;
  const time = requireType(catalog.types, TIMESTAMPTZ).parse(nameOf(until.arg), -1, environment);
  return { ...changed, connectionLimit, validUntil: (time as bigint).toString() }; // as the type represents it
}

async function withPassword(ddl: DdlContext, role: SqlRole, option: DefElem | undefined): Promise<SqlRole> {
  if (option === undefined) return role;
  const password = nameOf(option.arg);
  if (option.arg !== undefined && password === "")
    ddl.notice("00000", "empty string is not a valid password, clearing password");
  if (password === "") return { ...role, verifier: undefined };
  if (isVerifier(password)) return { ...role, verifier: password };
  if (/^md5[0-9a-f]{32}$/.test(password)) throw notSupported("a password in MD5 format");
  if (password.startsWith("SCRAM-SHA-256$"))
    throw notSupported("a SCRAM verifier with other than 4096 iterations and 16 bytes of salt");
  if (password.length > PASSWORD_MAX) throw new SqlError("22023", `a password has at most ${PASSWORD_MAX} characters`);
  const { kernels, random } = ddl.plan.environment;
  // A new verifier would end the role's sessions.
  if (role.verifier !== undefined && (await matchesVerifier(password, role.verifier, kernels))) return role;
  return { ...role, verifier: await scramVerifier(password, { salt: random.bytes(SCRAM_SALT_BYTES), kernels }) };
}

async function checkNewName(ddl: DdlContext, name: string): Promise<void> {
  const { roles } = ddl;
  if (name.startsWith("pg_")) throw reservedRole(name, 'Role names starting with "pg_" are reserved.');
  if (roles.catalog.role(name) !== undefined) throw new SqlError("42710", `role "${name}" already exists`);
  const oid = oidOfRole(name);
  const twin = roles.catalog.list().find((other) => oidOfRole(other.name) === oid);
  if (twin !== undefined) {
    throw new SqlError("42710", `role "${name}" would have the same OID as role "${twin.name}"`, {
      hint: "The OID of a role is a hash of its name. Choose another name.",
    });
  }
  if (roles.client.wasRemoved(name) && !roles.client.managesUsers) {
    // users/no-inherited-privileges
    throw denied(`permission denied to create role "${name}"`).with({
      detail: "A removed user of the cluster had this name, and bucket policies or ACLs may still grant access to it.",
      hint: "Choose another name, or create the role with the permission users.",
    });
  }
  if ((await usesOf(ddl, name)).length === 0) return;
  if (roles.isUnrestricted)
    return ddl.warn(
      "01000",
      `role "${name}" gets the objects and privileges of a guest or removed user with this name`,
      { hint: "A removed user's views and functions act as this role only after REASSIGN OWNED in their database." },
    );
  throw denied(`must be superuser to create role "${name}"`).with({
    detail: "A guest or a removed user with this name owns objects or has privileges.",
  });
}

export async function createRole(ddl: DdlContext, statement: CreateRoleStmt): Promise<string> {
  const { roles } = ddl;
  const { role: name = "" } = statement;
  const options = optionsOf(ddl, statement.options);
  const role = withOptions(ddl, { ...plainRole(name), canLogin: statement.stmt_type === "ROLESTMT_USER" }, options);
  if (!roles.isUnrestricted) {
    if (role.isSuperuser) throw denied("must be superuser to create superusers");
    if (role.isReplication) throw denied("must be superuser to create replication users");
    if (role.bypassesRowSecurity) throw denied("must be superuser to create bypassrls users");
    if (!roles.canCreateRole) throw denied("permission denied to create role");
  }
  await checkNewName(ddl, name);
  warnOfLogin(ddl, role.canLogin || options.has("password"));
  roles.put(await withPassword(ddl, { ...role, ...roles.identityOfNew(name) }, options.get("password")));
  const self = { rolename: name };
  for (const group of rolesIn(options, "addroleto")) await addMembers(ddl, group, [self], {});
  await addMembers(ddl, self, rolesIn(options, "adminmembers"), { hasAdminOption: true });
  await addMembers(ddl, self, rolesIn(options, "rolemembers"), {});
  return "CREATE ROLE";
}

/** branch-roles/no-passwords */
function warnOfLogin(ddl: DdlContext, isRequested: boolean): void {
  if (!isRequested || ddl.roles.client.isBranchRole === undefined) return;
  ddl.warn("01000", "a role that is created in a branch cannot log in", {
    hint: "Connect with the credentials of the branch, and use SET ROLE.",
  });
}

function roleToAlter({ roles }: DdlContext, spec: RoleSpec | undefined): SqlRole {
  const name = roles.nameOf(spec);
  if (name.startsWith("pg_")) throw reservedRole(name, "Cannot alter reserved roles.");
  return roles.role(spec);
}

function checkMayAlter({ roles, user }: DdlContext, role: SqlRole, options: Options): void {
  const { client } = roles;
  const isOwnPassword = role.name === user && options.size === 1 && options.has("password");
  if (!roles.isUnrestricted) {
    if (isPowerful(role) || options.has("superuser"))
      throw new SqlError("42501", "permission denied to alter role", {
        detail: "Only roles with the SUPERUSER attribute may alter superusers or change that attribute.",
      });
    if (role.isReplication || options.has("isreplication"))
      throw denied("must be superuser to alter replication roles or change replication attribute");
    if (options.has("bypassrls")) throw denied("must be superuser to change bypassrls attribute");
    if (!roles.canCreateRole && !isOwnPassword) throw denied("permission denied");
    // user-api/current-password
    if (!roles.canCreateRole && client.hasSignedToken && !client.managesUsers) {
      throw new SqlError("42501", "permission denied to change a password in a session that has a token", {
        hint: "Run `althing user password`, or connect with the current password over the PostgreSQL protocol.",
      });
    }
  }
  if (!isOwnPassword || user !== client.login || !client.hasPassword || client.isNested) roles.checkEditable(role);
}

export async function alterRole(ddl: DdlContext, statement: AlterRoleStmt): Promise<string> {
  const options = optionsOf(ddl, statement.options);
  const before = roleToAlter(ddl, statement.role);
  const hasMembers = options.has("rolemembers");
  if (!hasMembers || options.size > 1) await alterAttributes(ddl, before, options);
  if (hasMembers) {
    const members = rolesIn(options, "rolemembers");
    if (statement.action === -1) await removeMembers(ddl, { rolename: before.name }, members);
    else await addMembers(ddl, { rolename: before.name }, members, {});
  }
  return "ALTER ROLE";
}

async function alterAttributes(ddl: DdlContext, before: SqlRole, options: Options): Promise<void> {
  const { roles } = ddl;
  checkMayAlter(ddl, before, options);
  const role = await withPassword(ddl, withOptions(ddl, before, options), options.get("password"));
  if (role.isAdmin && options.has("superuser") && !role.isSuperuser) {
    throw notSupported("NOSUPERUSER for an administrator of the cluster").with({
      hint: `Run: althing user revoke ${role.name} role root`,
    });
  }
  const isConfirmed = role.origin === "guest" && options.has("password") && !roles.client.isGuest;
  warnOfLogin(ddl, role.canLogin || options.has("password"));
  roles.put(isConfirmed ? { ...role, origin: "sql" } : role);
}

export async function alterRoleSet(ddl: DdlContext, statement: AlterRoleSetStmt): Promise<string> {
  const { roles } = ddl;
  const { setstmt = {}, database: dbname } = statement;
  if (statement.role === undefined) {
    if (dbname === undefined) throw notSupported("ALTER ROLE ALL without IN DATABASE");
    await alterDatabaseSet(ddl, { dbname, setstmt });
    return "ALTER ROLE";
  }
  const role = roleToAlter(ddl, statement.role);
  if (isPowerful(role) && !roles.isUnrestricted) throw denied("must be superuser to alter superusers");
  if (role.name !== ddl.user && !roles.canCreateRole) throw denied("permission denied");
  if (role.name !== roles.client.login || roles.client.isNarrowed || roles.client.isGuest) roles.checkEditable(role);
  const database = dbname === undefined ? 0 : (await databaseNamed(ddl, dbname)).oid;
  // Settings in dropped databases would fill the row. OIDs ascend, and the snapshot may lack the newest.
  const oids = (await storedDatabases(ddl)).map(({ oid }) => oid);
  const isDropped = (oid: number): boolean => oid !== 0 && !oids.includes(oid) && oids.some((other) => other > oid);
  const others = role.settings.filter((one) => one.database !== database && !isDropped(one.database));
  const values = withSetting(ddl, role.settings.find((one) => one.database === database)?.values, setstmt);
  roles.put({ ...role, settings: values.length === 0 ? others : [...others, { database, values }] });
  return "ALTER ROLE";
}

export async function dropRole(ddl: DdlContext, statement: DropRoleStmt): Promise<string> {
  const { roles } = ddl;
  if (!roles.canCreateRole) throw denied("permission denied to drop role");
  for (const { rolename: name } of nodesOf(statement.roles, "RoleSpec")) {
    if (name === undefined) throw new SqlError("22023", "cannot use special role specifier in DROP ROLE");
    const role = roles.catalog.role(name) ?? ddl.skip(statement.missing_ok, missingRole(name), "00000");
    if (role === undefined) continue;
    if (name === ddl.user) throw new SqlError("55006", "current user cannot be dropped");
    if (name === roles.client.sessionUser || name === roles.client.login)
      throw new SqlError("55006", "session user cannot be dropped");
    if (isPowerful(role) && !roles.isUnrestricted) throw denied("must be superuser to drop superusers");
    if (role.serial === 0)
      throw new SqlError("2BP01", `cannot drop role ${name} because it is required by the database system`);
    roles.checkEditable(role);
    await ddl.change.lockRole(role);
    const uses = await usesOf(ddl, name);
    if (uses.length > 0) {
      const message = `role "${name}" cannot be dropped because some objects depend on it`;
      throw new SqlError("2BP01", message, { detail: uses.join("\n") });
    }
    roles.drop(name);
  }
  return "DROP ROLE";
}

export async function renameRole(ddl: DdlContext, from: string, name: string): Promise<string> {
  const { roles } = ddl;
  const role = roles.role({ rolename: from });
  if (from === roles.client.sessionUser || from === roles.client.login)
    throw new SqlError("0A000", "session user cannot be renamed");
  if (from === ddl.user) throw new SqlError("0A000", "current user cannot be renamed");
  if (from.startsWith("pg_")) throw reservedRole(from, 'Role names starting with "pg_" are reserved.');
  await checkNewName(ddl, name);
  if (isPowerful(role) && !roles.isUnrestricted) throw denied("must be superuser to rename superusers");
  if (!roles.canCreateRole) throw denied("permission denied to rename role");
  roles.checkEditable(role);
  if (role.origin === "cluster" || role.connectsTo === undefined)
    throw notSupported("renaming a user who has permissions, keys or tokens of the cluster");
  await ddl.change.lockRole(role);
  await renameUses(ddl, from, name);
  await roles.client.refresh(); // another node may have added a member before the lock
  const { serial } = roles.identityOfNew(name);
  for (const member of roles.catalog.list()) {
    if (!roles.catalog.membershipsOf(member).some((one) => one.role === from)) continue;
    const memberOf = roles.catalog.membershipsOf(member);
    roles.put({ ...member, memberOf: memberOf.map((it) => (it.role === from ? { ...it, role: name, serial } : it)) });
  }
  roles.drop(from);
  roles.put({ ...role, name, serial });
  return "ALTER ROLE";
}

export function commentOnRole(ddl: DdlContext, rolename: string, comment: string | undefined): string {
  const { roles } = ddl;
  const role = roles.role({ rolename });
  if (isPowerful(role) && !roles.isUnrestricted) throw denied("must be superuser");
  if (!roles.canCreateRole) throw denied("must have CREATEROLE privilege");
  roles.checkEditable(role);
  roles.put({ ...role, comment });
  return "COMMENT";
}
