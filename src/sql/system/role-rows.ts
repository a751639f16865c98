/**
 * Roles, their memberships and settings.
 *
 * role-rows/verifiers. `pg_authid` and `pg_shadow` show a password verifier only to a superuser whose client could also
 *     replace that password. The others are secrets of the cluster.
 */

import { oidOfRole } from "../../access/role-oids.ts";
import { isOnlyForSql, type SqlRole } from "../../access/sql-roles.ts";
import { CLUSTER, databaseRange, databasesIn, type SqlDatabase } from "../catalog/catalog-store.ts";
import { plainRole } from "../catalog/roles.ts";
import { SqlError } from "../sql-error.ts";
import { classOid } from "./object-ids.ts";
import { type SystemCall, type SystemPart, type SystemRow, systemFunction } from "./system-part.ts";

/** As the statement sees them, with the changes of its transaction. */
export const databasesOf = ({ execution }: SystemCall): Promise<readonly SqlDatabase[]> =>
  databasesIn(execution.reads.scan(databaseRange(CLUSTER)));

const known = new WeakMap<SystemCall, ReadonlyMap<number, SqlRole>>();

/** By OID. A guest or a removed user may own objects under a name that is no role; it is listed too. */
export function rolesOf(call: SystemCall): ReadonlyMap<number, SqlRole> {
  let roles = known.get(call);
  if (roles !== undefined) return roles;
  const { owner } = call.execution;
  const owners = new Set([owner.database.owner, ...Array.from(call.catalog.objects(), (object) => object.owner)]);
  const listed = new Map(owner.roles.catalog.list().map((role) => [role.name, role]));
  for (const name of owners) if (!listed.has(name)) listed.set(name, plainRole(name));
  roles = new Map([...listed.values()].map((role) => [oidOfRole(role.name), role]));
  known.set(call, roles);
  return roles;
}

export const roleName = (call: SystemCall, oid: number): string =>
  rolesOf(call).get(oid)?.name ?? `unknown (OID=${oid})`;

const configOf = (values: SqlDatabase["settings"]): readonly string[] | undefined =>
  values?.map(([name, value]) => `${name}=${value}`);

/** With the columns of both `pg_authid` and `pg_shadow`. */
function roleRow(role: SqlRole, password: string | undefined): SystemRow {
  const [oid, isSuperuser] = [oidOfRole(role.name), role.isSuperuser || role.isAdmin];
  const validUntil = role.validUntil === undefined ? undefined : BigInt(role.validUntil);
  const config = configOf(role.settings.find(({ database }) => database === 0)?.values);
  return {
    ...{ oid, rolname: role.name, rolsuper: isSuperuser, rolinherit: role.inherits, rolcanlogin: role.canLogin },
    ...{ rolcreaterole: role.canCreateRole, rolcreatedb: role.canCreateDatabase, rolreplication: role.isReplication },
    ...{ rolbypassrls: role.bypassesRowSecurity, rolconnlimit: role.connectionLimit, rolpassword: password },
    ...{ rolvaliduntil: validUntil, rolconfig: config },
    ...{ usesysid: oid, usename: role.name, usesuper: isSuperuser, usecreatedb: role.canCreateDatabase },
    ...{ userepl: role.isReplication, usebypassrls: role.bypassesRowSecurity, passwd: password },
    ...{ valuntil: validUntil, useconfig: config },
  };
}

const publicRows = (call: SystemCall): readonly SystemRow[] =>
  [...rolesOf(call).values()].map((role) => roleRow(role, "********"));

/** role-rows/verifiers */
function secretRows(call: SystemCall, relation: string): readonly SystemRow[] {
  const { roles } = call.execution.owner;
  if (!roles.authority.isSuperuser) throw new SqlError("42501", `permission denied for ${relation}`);
  const isEditable = (role: SqlRole): boolean =>
    isOnlyForSql(role)
      ? !roles.isNarrowed && roles.mayConnectTo(role.connectsTo ?? "") && (role.origin === "guest" || !roles.isGuest)
      : roles.managesUsers && !roles.isNested;
  const isShown = (role: SqlRole): boolean => isEditable(role) && roles.untrustedAuthor === undefined;
  return [...rolesOf(call).values()].map((role) => roleRow(role, isShown(role) ? role.verifier : undefined));
}

const canLogIn = (row: SystemRow): boolean => row["rolcanlogin"] === true;

function membershipsOf(call: SystemCall): readonly (SqlRole["memberOf"][number] & { readonly member: string })[] {
  const { catalog } = call.execution.owner.roles;
  return catalog
    .list()
    .flatMap((role) =>
      catalog.membershipsOf(role).map((it) => ({ ...it, inherits: it.inherits ?? role.inherits, member: role.name })),
    );
}

function groupRows(call: SystemCall): readonly SystemRow[] {
  const members = Map.groupBy(membershipsOf(call), ({ role }) => role);
  return [...rolesOf(call)].flatMap(([grosysid, { name, canLogin }]) =>
    canLogin ? [] : { groname: name, grosysid, grolist: (members.get(name) ?? []).map((it) => oidOfRole(it.member)) },
  );
}

async function settingRows(call: SystemCall): Promise<readonly SystemRow[]> {
  const databases = await databasesOf(call);
  const exists = (database: number): boolean => database === 0 || databases.some(({ oid }) => oid === database);
  return [
    ...databases.flatMap(({ oid, settings = [] }) =>
      settings.length === 0 ? [] : { setdatabase: oid, setrole: 0, setconfig: configOf(settings) },
    ),
    ...[...rolesOf(call)].flatMap(([setrole, { settings }]) =>
      settings.flatMap(({ database, values }) =>
        exists(database) ? { setdatabase: database, setrole, setconfig: configOf(values) } : [],
      ),
    ),
  ];
}

async function applicableRows(call: SystemCall): Promise<readonly SystemRow[]> {
  const { roles, database } = call.execution.owner;
  const owner = (await databasesOf(call)).find(({ oid }) => oid === database.oid)?.owner ?? database.owner;
  return [...membershipsOf(call), { member: owner, role: "pg_database_owner", hasAdminOption: false }]
    .filter(({ member }) => roles.authority.hasPrivilegesOf(member))
    .map((it) => ({ grantee: it.member, role_name: it.role, is_grantable: it.hasAdminOption ? "YES" : "NO" }));
}

export const rolePart: SystemPart = {
  liveRows: {
    pg_authid: (call) => secretRows(call, "table pg_authid"),
    pg_shadow: (call) => secretRows(call, "view pg_shadow").filter(canLogIn),
    pg_roles: publicRows,
    pg_user: (call) => publicRows(call).filter(canLogIn),
    pg_group: groupRows,
    pg_auth_members: (call) =>
      membershipsOf(call).map(({ role, member, grantor, hasAdminOption, inherits, canSet = true }) => ({
        oid: oidOfRole(JSON.stringify([role, member])),
        roleid: oidOfRole(role),
        member: oidOfRole(member),
        grantor: oidOfRole(grantor),
        admin_option: hasAdminOption,
        inherit_option: inherits,
        set_option: canSet,
      })),
    pg_db_role_setting: settingRows,
    pg_shdescription: (call) =>
      [...rolesOf(call)].flatMap(([objoid, { comment }]) =>
        comment === undefined ? [] : { objoid, classoid: classOid("pg_authid"), description: comment },
      ),
    "information_schema.enabled_roles": (call) =>
      [...rolesOf(call).values()].flatMap(({ name }) =>
        call.execution.owner.roles.authority.hasPrivilegesOf(name) ? { role_name: name } : [],
      ),
    "information_schema.applicable_roles": applicableRows,
    "information_schema.administrable_role_authorizations": async (call) =>
      (await applicableRows(call)).filter((row) => row["is_grantable"] === "YES"),
  },
  functions: [systemFunction("pg_get_userbyid(oid) name", roleName)],
};
