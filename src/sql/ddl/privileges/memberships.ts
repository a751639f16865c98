/**
 * GRANT and REVOKE of membership in roles.
 * Source  PostgreSQL 17, section 22.3 of its documentation, for the rules; src/backend/commands/user.c for the
 *         messages.
 */

import type { GrantRoleStmt, RoleSpec } from "@pgsql/types";
import { DATABASE_OWNER, isPredefinedRole } from "../../../access/role-oids.ts";
import type { Membership, SqlRole } from "../../../access/sql-roles.ts";
import { Authority } from "../../catalog/authority.ts";
import { checkNewerBuiltins } from "../../catalog/newer-builtins.ts";
import { SqlError } from "../../sql-error.ts";
import { nodesOf } from "../../syntax/node-tag.ts";
import { booleanOption } from "../../syntax/option-value.ts";
import type { DdlContext } from "../ddl-context.ts";
import { enrol } from "./grant.ts";

/** Checking one member may visit all memberships. */
const MEMBER_WORK = 500_000;

const OPTIONS: ReadonlyMap<string, keyof Options> = new Map([
  ["admin", "hasAdminOption"],
  ["inherit", "inherits"],
  ["set", "canSet"],
]);

/** Only those that the statement names. */
type Options = Partial<Pick<Membership, "hasAdminOption" | "inherits" | "canSet">>;

export async function grantRole(ddl: DdlContext, statement: GrantRoleStmt): Promise<string> {
  const { roles } = ddl;
  let options: Options = {};
  for (const { defname = "", arg, location } of nodesOf(statement.opt, "DefElem")) {
    const field = OPTIONS.get(defname);
    if (field === undefined) throw ddl.error("42601", `unrecognized role option "${defname}"`, location);
    if (defname !== "admin")
      checkNewerBuiltins(ddl.change.store, `the option ${defname.toUpperCase()} of a membership`);
    options = { ...options, [field]: statement.is_grant === true && booleanOption(defname, arg) };
  }
  const grantor = statement.grantor === undefined ? ddl.user : roles.role(statement.grantor).name;
  const members = nodesOf(statement.grantee_roles, "RoleSpec");
  for (const member of members) roles.role(member);
  for (const { priv_name: rolename = "", cols } of nodesOf(statement.granted_roles, "AccessPriv")) {
    if (cols !== undefined) throw new SqlError("0LP01", "column names cannot be included in GRANT/REVOKE ROLE");
    if (statement.is_grant === true) await addMembers(ddl, { rolename }, members, { ...options, grantor });
    else await removeMembers(ddl, { rolename }, members, statement.opt && options);
  }
  return statement.is_grant === true ? "GRANT ROLE" : "REVOKE ROLE";
}

function checkAdministers({ roles, authority }: DdlContext, role: SqlRole): void {
  if ((role.isSuperuser || role.isAdmin) && !roles.isUnrestricted)
    throw new SqlError("42501", "must be superuser to alter superusers");
  if (!authority.isSuperuser && authority.isAdminOf(role.name) && !roles.client.isNarrowed) return;
  // A predefined role would give CREATEROLE all data of the databases.
  if (!(isPredefinedRole(role.name) ? roles.isUnrestricted : roles.canCreateRole))
    throw new SqlError("42501", `must have admin option on role "${role.name}"`);
  roles.checkEditable(role);
}

export async function addMembers(
  ddl: DdlContext,
  group: RoleSpec,
  members: readonly RoleSpec[],
  { grantor = ddl.user, ...options }: Options & { readonly grantor?: string },
): Promise<void> {
  const { roles, authority } = ddl;
  if (members.length === 0) return;
  checkAdministers(ddl, roles.role(group));
  // The name of a guest is a role only in that guest's sessions.
  if (roles.role(group).serial === 0 && !isPredefinedRole(roles.nameOf(group))) roles.put(roles.role(group));
  const role = roles.role(group);
  if (role.name === DATABASE_OWNER) throw new SqlError("0LP01", `role "${role.name}" cannot have explicit members`);
  if (grantor !== ddl.user && !roles.isUnrestricted) throw new SqlError("42501", "must be superuser to set grantor");
  for (const spec of members) {
    await ddl.pace(MEMBER_WORK);
    const member = roles.role(spec);
    if (member.name === DATABASE_OWNER)
      throw new SqlError("0LP01", `role "${member.name}" cannot be a member of any role`);
    if (new Authority({ ...authority.scope, roles: roles.catalog }, role.name).memberships.has(member.name))
      throw new SqlError("0LP01", `role "${role.name}" is a member of role "${member.name}"`);
    const current = roles.catalog.membershipsOf(member);
    const known = current.find((one) => one.role === role.name);
    const added = { hasAdminOption: false, ...known, role: role.name, serial: role.serial, grantor, ...options };
    if (known !== undefined && OPTIONS.values().every((field) => known[field] === added[field])) {
      const granted = `has already been granted membership in role "${role.name}" by role "${known.grantor}"`;
      ddl.notice("00000", `role "${member.name}" ${granted}`);
      continue;
    }
    roles.put({ ...member, memberOf: [...current.filter((one) => one !== known), added] });
    roles.groups.add(role.name);
    enrol(ddl, [member.name]);
  }
}

/** With `options`, the members lose only these. */
export async function removeMembers(
  ddl: DdlContext,
  group: RoleSpec,
  members: readonly RoleSpec[],
  options?: Options,
): Promise<void> {
  const { roles } = ddl;
  const role = roles.role(group);
  checkAdministers(ddl, role);
  for (const spec of members) {
    await ddl.pace(MEMBER_WORK);
    const member = roles.role(spec);
    const current = roles.catalog.membershipsOf(member);
    const known = current.find((one) => one.role === role.name);
    if (known === undefined) {
      ddl.warn(
        "01000",
        `role "${member.name}" has not been granted membership in role "${role.name}" by role "${ddl.user}"`,
      );
      continue;
    }
    const kept = options === undefined ? [] : [{ ...known, ...options }];
    roles.put({ ...member, memberOf: current.flatMap((one) => (one === known ? kept : [one])) });
  }
}
