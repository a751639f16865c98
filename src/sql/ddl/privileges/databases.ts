/**
 * The owner, the privileges, the settings and the comment of a database. They are in its row of the list of databases,
 * which is not part of any catalog version. A session reads the row when it connects, and DDL reads it again.
 */
import type { AlterDatabaseSetStmt, RoleSpec, VariableSetStmt } from "@pgsql/types";
import { ownedDatabase, withOwner } from "../../catalog/acl.ts";
import { Authority } from "../../catalog/authority.ts";
import {
  CLUSTER,
  databaseRange,
  databasesIn,
  decodeCatalogValue,
  encodeCatalogValue,
  objectKey,
  type SqlDatabase,
} from "../../catalog/catalog-store.ts";
import { rolesNamedBy } from "../../catalog/named-roles.ts";
import { SqlError } from "../../sql-error.ts";
import type { DdlContext } from "../ddl-context.ts";

type Settings = NonNullable<SqlDatabase["settings"]>;

const SETTINGS_BYTES_MAX = 16 * 1024;

/** The rows that each running statement has changed, because it does not read its own writes. */
const changed = new WeakMap<DdlContext, Map<number, SqlDatabase>>();
/** The roles that each running statement has added to these rows. */
const added = new WeakMap<DdlContext, readonly string[]>();

/** Without the changes of the running statement. */
export const storedDatabases = (ddl: DdlContext): Promise<readonly SqlDatabase[]> =>
  databasesIn(ddl.change.statement.scan(databaseRange(CLUSTER)));

export async function allDatabases(ddl: DdlContext): Promise<readonly SqlDatabase[]> {
  const stored = await storedDatabases(ddl);
  return stored.map((database) => changed.get(ddl)?.get(database.oid) ?? database);
}

export async function databaseNamed(ddl: DdlContext, name: string): Promise<SqlDatabase> {
  const database = (await allDatabases(ddl)).find((one) => one.name === name);
  if (database !== undefined) return database;
  throw new SqlError("3D000", `database "${name}" does not exist`);
}

function decoded(bytes: Uint8Array | undefined): SqlDatabase {
  if (bytes === undefined) throw new SqlError("3D000", "the database has been dropped");
  return decodeCatalogValue<SqlDatabase>(bytes);
}

export async function currentDatabase(ddl: DdlContext): Promise<SqlDatabase> {
  const { statement, database } = ddl.change;
  return changed.get(ddl)?.get(database) ?? decoded((await statement.get([objectKey(CLUSTER, database)]))[0]);
}

/** The current user's authority in a database, which need not be that of the session. */
export const authorityIn = ({ authority }: DdlContext, database: SqlDatabase): Authority =>
  new Authority({ ...authority.scope, database }, authority.user);

export async function changeDatabase(
  ddl: DdlContext,
  { oid, name }: SqlDatabase,
  change: (database: SqlDatabase) => SqlDatabase,
): Promise<void> {
  ddl.roles.client.requireClass("ddl", name);
  if (oid !== ddl.change.database) ddl.roles.client.requireTrustedCode("change another database");
  const own = changed.get(ddl) ?? new Map<number, SqlDatabase>();
  const before = own.get(oid) ?? decoded(await ddl.change.lockKey(objectKey(CLUSTER, oid)));
  const database = change(before);
  changed.set(ddl, own.set(oid, database));
  const known = new Set(rolesNamedBy(before));
  added.set(ddl, [...rolesAddedToDatabases(ddl), ...rolesNamedBy(database).filter((role) => !known.has(role))]);
}

export const hasChangedDatabases = (ddl: DdlContext): boolean => changed.has(ddl);

export const rolesAddedToDatabases = (ddl: DdlContext): readonly string[] => added.get(ddl) ?? [];

/** Call once, at the end of the statement. */
export function writeDatabases(ddl: DdlContext): void {
  for (const [oid, database] of changed.get(ddl) ?? [])
    ddl.change.statement.update(objectKey(CLUSTER, oid), encodeCatalogValue(database));
}

async function changeOwned(ddl: DdlContext, name: string, change: Parameters<typeof changeDatabase>[2]): Promise<void> {
  await changeDatabase(ddl, await databaseNamed(ddl, name), (database) => {
    authorityIn(ddl, database).requireOwner(ownedDatabase(database));
    return change(database);
  });
}

export function withSetting(ddl: DdlContext, before: Settings | undefined, statement: VariableSetStmt): Settings {
  if (statement.kind === "VAR_RESET_ALL") return [];
  const [name, value] = ddl.roles.settingOf(statement);
  const settings = new Map(before);
  if (value === undefined) settings.delete(name);
  else settings.set(name, value);
  if (JSON.stringify([...settings]).length <= SETTINGS_BYTES_MAX) return [...settings];
  throw new SqlError("54000", `the settings of a role or database can have at most ${SETTINGS_BYTES_MAX} characters`);
}

export async function alterDatabaseSet(ddl: DdlContext, statement: AlterDatabaseSetStmt): Promise<string> {
  const { dbname = "", setstmt = {} } = statement;
  await changeOwned(ddl, dbname, (it) => ({ ...it, settings: withSetting(ddl, it.settings, setstmt) }));
  return "ALTER DATABASE";
}

export async function alterDatabaseOwner(ddl: DdlContext, name: string, role: RoleSpec | undefined): Promise<string> {
  const owner = ddl.owner(role);
  await changeOwned(ddl, name, (database) => {
    const authority = authorityIn(ddl, database);
    if (owner !== database.owner && !authority.ownsAll) {
      authority.requireMember(owner);
      if (!authority.role.canCreateDatabase)
        throw new SqlError("42501", "permission denied to change owner of database");
    }
    return withOwner(database, owner);
  });
  return "ALTER DATABASE";
}

export async function commentOnDatabase(ddl: DdlContext, name: string, text: string | undefined): Promise<string> {
  // A dump may name the database from which it was taken.
  if (!(await allDatabases(ddl)).some((one) => one.name === name))
    ddl.warn("3D000", `database "${name}" does not exist`);
  else await changeOwned(ddl, name, ({ comment: _, ...it }) => (text === undefined ? it : { ...it, comment: text }));
  return "COMMENT";
}
