/**
 * The statements for what a dump of one schema lacks: the roles, and the database with its settings and privileges.
 *
 * import/existing-roles. A role that the cluster already has is not changed, and gains or grants no membership. So the
 *     source cannot take over a user of the cluster.
 */
import { hash } from "node:crypto";
import type { ImportSubject } from "../api/imports.ts";
import { quotedName, quoteLiteral } from "../sql/functions/quote.ts";
import type { Fingerprints } from "./source-catalog.ts";
import type { SourceLink } from "./source-link.ts";

export interface Globals {
  readonly roles: readonly string[];
  /** They contain verifiers (import/no-secrets). */
  readonly passwords: readonly string[];
  /** The first one is CREATE DATABASE. The others run in the new database. */
  readonly creation: readonly string[];
  readonly warnings: readonly string[];
}

interface Role {
  readonly name: string;
  readonly options: string;
  readonly canLogin: boolean;
  readonly password: string | null;
}

const flags = Object.entries({
  ...{ superuser: "super", inherit: "inherit", createrole: "createrole", createdb: "createdb", login: "canlogin" },
  ...{ replication: "replication", bypassrls: "bypassrls" },
}).map(([word, column]) => `case when rol${column} then '${word}' else 'no${word}' end`);

const rolesQuery = (hasPasswords: boolean): string => `select rolname as name, rolcanlogin as "canLogin",
    concat_ws(' ', ${flags.join(", ")}, 'connection limit ' || rolconnlimit,
      'valid until ' || quote_literal(rolvaliduntil)) as options,
    ${hasPasswords ? "rolpassword" : "''"} as password
  from ${hasPasswords ? "pg_authid" : "pg_roles"} where rolname !~ '^pg_' order by rolname`;

/** Only those that differ from the default. */
const NEWER_OPTIONS = `, case when not bool_or(set_option) then 'SET FALSE' end,
    'INHERIT ' || nullif(bool_or(inherit_option), (select rolinherit from pg_roles where oid = member))`;

/** Since version 16, CREATE ROLE gives the creator a membership that only allows administration. */
const membersQuery = (version: number): string => `select pg_get_userbyid(roleid), pg_get_userbyid(member),
    concat_ws(', ', case when bool_or(admin_option) then 'ADMIN OPTION' end${version >= 160_000 ? NEWER_OPTIONS : ""})
  from pg_auth_members ${version >= 160_000 ? "where inherit_option or set_option" : ""} group by roleid, member order by 1, 2`;

const THIS_DATABASE = "pg_database d where datname = current_database()";
const SETTINGS = `select rolname, setdatabase <> 0, unnest(setconfig) from pg_db_role_setting
  left join pg_roles r on r.oid = setrole where setdatabase in (0, (select oid from ${THIS_DATABASE}))`;
const PRIVILEGES = `select privilege_type, case when grantee <> 0 then pg_get_userbyid(grantee) end, is_grantable
  from aclexplode((select datacl from ${THIS_DATABASE}))`;

/** A list is stored with its names quoted, and other values as they are. */
function assignment(setting: string): string {
  const [name = "", value = ""] = setting.split(/=(.*)/s);
  const items = name === "search_path" ? (value.match(/"(?:""|[^"])*"|[^,\s]+/g) ?? [""]) : undefined;
  const values = items?.map((item) => item.replace(/^"(.*)"$/s, "$1").replaceAll('""', '"')) ?? [value];
  return `SET ${name.split(".").map(quotedName).join(".")} TO ${values.map(quoteLiteral).join(", ")}`;
}

type DatabaseRow = Readonly<Record<string, string | null | undefined>>;

function localeOf(row: DatabaseRow): DatabaseRow {
  const locale = row["datlocale"] ?? row["daticulocale"]; // renamed in version 17
  return {
    ...{ lc_collate: row["datcollate"], lc_ctype: row["datctype"] },
    ...(row["datlocprovider"] === "i" && { locale_provider: "icu", icu_locale: locale, icu_rules: row["daticurules"] }),
    ...(row["datlocprovider"] === "b" && { locale_provider: "builtin", builtin_locale: locale }),
  };
}

async function createDatabase(
  link: SourceLink,
  database: string,
  locale: string | undefined,
): Promise<readonly string[]> {
  const query = `select *, pg_get_userbyid(datdba) as owner, shobj_description(oid, 'pg_database') as comment
    from ${THIS_DATABASE}`;
  const [row = {}] = await link.objects<DatabaseRow>(query);
  const options = locale === undefined ? localeOf(row) : { locale };
  const words = Object.entries(options).flatMap(([key, value]) =>
    typeof value === "string" ? `${key} ${quoteLiteral(value)}` : [],
  );
  const statements = [
    `CREATE DATABASE ${database} TEMPLATE template0 OWNER ${quotedName(row["owner"] ?? "")} ${words.join(" ")}`,
  ];
  if (typeof row["comment"] === "string")
    statements.push(`COMMENT ON DATABASE ${database} IS ${quoteLiteral(row["comment"])}`);
  if (row["datacl"] !== null) statements.push(`REVOKE ALL ON DATABASE ${database} FROM PUBLIC`);
  for (const [privilege, role, isGrantable] of await link.rows(PRIVILEGES)) {
    const grantee = `${typeof role === "string" ? quotedName(role) : "PUBLIC"}${isGrantable === "t" ? " WITH GRANT OPTION" : ""}`;
    if (role !== row["owner"]) statements.push(`GRANT ${privilege} ON DATABASE ${database} TO ${grantee}`);
  }
  // Until version 14 this was the default, which a dump does not repeat.
  const isOpen = "select has_schema_privilege('public', oid, 'create') from pg_namespace where nspname = 'public'";
  if ((await link.value(isOpen)) === "t") statements.push("GRANT CREATE ON SCHEMA public TO PUBLIC");
  return statements;
}

const readsPasswords = async (link: SourceLink): Promise<boolean> =>
  (await link.value("select has_table_privilege('pg_authid', 'select')")) === "t";

/** For each role, and for the database. An MD5 hash is left out, because it has no random salt (import/no-secrets). */
export async function globalFingerprints(link: SourceLink): Promise<Fingerprints> {
  const parts: (readonly [role: string | null | undefined, ...definition: unknown[]])[] = [];
  for (const { name, options, password } of await link.objects<Role>(rolesQuery(await readsPasswords(link))))
    parts.push([name, options, password?.startsWith("SCRAM-") === true ? password : password === null]);
  for (const [group, member, options] of await link.rows(membersQuery(link.version)))
    parts.push([member, group, options]);
  for (const [role, ...setting] of await link.rows(SETTINGS)) parts.push([role, setting]);
  for (const statement of await createDatabase(link, "", undefined)) parts.push([null, statement]);
  const objects = Map.groupBy(parts, ([role]) => (typeof role === "string" ? `role ${role}` : "the database"));
  return Object.fromEntries(
    objects.entries().map(([label, own]) => {
      const texts = own.map((part) => JSON.stringify(part));
      return [label, hash("sha256", texts.sort().join()).slice(0, 16)];
    }),
  );
}

/** `existing`: the roles of the cluster. */
export async function globalsOf(
  link: SourceLink,
  { database: name, locale }: ImportSubject,
  existing: ReadonlySet<string>,
): Promise<Globals> {
  const database = quotedName(name);
  const hasPasswords = await readsPasswords(link);
  const found = await link.objects<Role>(rolesQuery(hasPasswords));
  const added = found.filter((role) => !existing.has(role.name)); // import/existing-roles
  const isNew = (role: string | null | undefined): boolean => added.some((one) => one.name === role);
  const roles = added.map((role) => `CREATE ROLE ${quotedName(role.name)} ${role.options}`);
  const warnings = found.flatMap((role) =>
    isNew(role.name) ? [] : `Role ${role.name} exists here, and stays as it is`,
  );
  const passwords: string[] = [];
  for (const { name: role, password, canLogin } of added) {
    if (password?.startsWith("SCRAM-") === true)
      passwords.push(`ALTER ROLE ${quotedName(role)} PASSWORD ${quoteLiteral(password)}`);
    else if (canLogin && password !== null)
      warnings.push(`Role ${role} needs a new password: ${hasPasswords ? "it has an MD5 hash" : "it is not readable"}`);
  }
  for (const [group, member, options] of await link.rows(membersQuery(link.version))) {
    const grant = `GRANT ${quotedName(group ?? "")} TO ${quotedName(member ?? "")}`;
    if (isNew(member) && (isNew(group) || group?.startsWith("pg_") === true))
      roles.push(`${grant}${options === "" ? "" : ` WITH ${options}`}`);
    else if (isNew(member) || isNew(group)) warnings.push(`Not run, because one of the roles exists here: ${grant}`);
  }
  const creation = [...(await createDatabase(link, database, locale))];
  for (const [role, isLocal, setting] of await link.rows(SETTINGS)) {
    const set = assignment(setting ?? "");
    if (typeof role !== "string") creation.push(`ALTER DATABASE ${database} ${set}`);
    else if (isLocal === "t") creation.push(`ALTER ROLE ${quotedName(role)} IN DATABASE ${database} ${set}`);
    else if (isNew(role)) roles.push(`ALTER ROLE ${quotedName(role)} ${set}`);
  }
  return { roles, passwords, creation, warnings };
}
