/**
 * The places where catalogs name a role: DROP ROLE lists them, a rename rewrites them, and REASSIGN OWNED and DROP
 * OWNED remove them.
 * Source  PostgreSQL 15, section 22.4 of its documentation; src/backend/catalog/pg_shdepend.c for the messages.
 */
import type { DropOwnedStmt, ReassignOwnedStmt } from "@pgsql/types";
import { BOOTSTRAP_ROLE, isPredefinedRole } from "../../../access/role-oids.ts";
import { type Acl, type DefaultAcl, givenTo, ownedDatabase, PUBLIC, withOwner } from "../../catalog/acl.ts";
import { nounOf } from "../../catalog/authority.ts";
import type { Catalog } from "../../catalog/catalog.ts";
import { inOidOrder } from "../../catalog/catalog-indexes.ts";
import type { SqlDatabase } from "../../catalog/catalog-store.ts";
import { objectsNaming, rolesNamedBy } from "../../catalog/named-roles.ts";
import { type CatalogObject, isTemporary } from "../../catalog/relation.ts";
import { droppedSerial, roleKey } from "../../catalog/role-locks.ts";
import { quotedName } from "../../functions/quote.ts";
import { notSupported, SqlError } from "../../sql-error.ts";
import { nodesOf } from "../../syntax/node-tag.ts";
import type { DdlContext } from "../ddl-context.ts";
import { dropObjects } from "../drop-objects.ts";
import { objectKinds } from "../object-kinds.ts";
import { revoked } from "./acl-changes.ts";
import { allDatabases, authorityIn, changeDatabase, rolesAddedToDatabases, storedDatabases } from "./databases.ts";
import { inheritedBy } from "./grant.ts";

type Holder = CatalogObject | SqlDatabase;

const USES_MAX = 100;

const isIn = (acl: Acl | undefined, role: string): boolean =>
  acl?.some(({ grantee, grantor }) => grantee === role || grantor === role) === true;

const defaultsOf = (holder: Holder): readonly DefaultAcl[] => ("defaultAcls" in holder && holder.defaultAcls) || [];
const isRelation = (holder: Holder): holder is CatalogObject & { readonly kind: "table" | "view" } =>
  "kind" in holder && (holder.kind === "table" || holder.kind === "view");

/** One line for each use of the role. `describe` is called only if there is one. */
function usesIn(holder: Holder, role: string, describe: () => string): readonly string[] {
  const uses: string[] = [];
  if (holder.owner === role) uses.push(`owner of ${describe()}`);
  else {
    if ("acl" in holder && isIn(holder.acl, role)) uses.push(`privileges for ${describe()}`);
    for (const { name, acl } of isRelation(holder) ? holder.columns : [])
      if (isIn(acl, role)) uses.push(`privileges for column ${name} of ${describe()}`);
  }
  for (const { name, roles } of ("policies" in holder ? holder.policies : undefined) ?? [])
    if (roles.includes(role)) uses.push(`target of policy ${name} on ${describe()}`);
  for (const entry of defaultsOf(holder)) {
    if (entry.role !== role && !isIn(entry.acl, role)) continue;
    const objects = entry.kind === "table" ? "relations" : `${entry.kind}s`;
    const where = "kind" in holder ? ` in schema ${holder.name}` : "";
    const what = `default privileges on new ${objects} belonging to role ${entry.role}${where}`;
    uses.push(`${entry.role === role ? "owner of" : "privileges for"} ${what}`);
  }
  return uses;
}

const isUsed = (holder: Holder, role: string): boolean => rolesNamedBy(holder).includes(role);

const namingAny = ({ change }: DdlContext, roles: readonly string[]): readonly CatalogObject[] =>
  inOidOrder(roles.flatMap((role) => objectsNaming(change.catalog, role)));

function describe(ddl: DdlContext, object: CatalogObject): string {
  for (const kind of objectKinds) {
    const found = kind.within(object).find(({ oid, column }) => oid === object.oid && column === undefined);
    if (found !== undefined) return kind.describe(found, ddl.plan);
  }
  return `${nounOf(object)} ${quotedName(object.name)}`;
}

async function usesElsewhere(ddl: DdlContext, role: string): Promise<readonly string[]> {
  const uses: string[] = [];
  for (const { oid, name } of await allDatabases(ddl)) {
    if (oid === ddl.change.database) continue;
    const { length } = objectsNaming(await ddl.change.store.current(oid), role);
    if (length > 0) uses.push(`${length} ${length === 1 ? "object" : "objects"} in database ${name}`);
  }
  return uses;
}

/** The lines of the detail of DROP ROLE's error. */
export async function usesOf(ddl: DdlContext, role: string): Promise<readonly string[]> {
  const objects = objectsNaming(ddl.change.catalog, role);
  const databases = await allDatabases(ddl);
  return [
    ...databases.flatMap((database) => usesIn(database, role, () => `database ${database.name}`)),
    ...objects.flatMap((object) => usesIn(object, role, () => describe(ddl, object))).slice(0, USES_MAX),
    ...(await usesElsewhere(ddl, role)),
  ];
}

/**
 * role-locks/shared-by-users: runs a statement, and locks the roles that it has added.
 * Fails with 42704 if one of them has been dropped, or if the current user has been replaced.
 */
export async function lockingRoles<T>(ddl: DdlContext, work: () => Promise<T>): Promise<T> {
  const { change, roles } = ddl;
  const before = change.catalog;
  const { serials } = roles;
  const result = await work();
  // roles/owner-by-serial: the checks after a wait may have found a later role with the name of the current user.
  const { user, scope } = ddl.authority;
  const [was, is] = [serials.get(user), scope.roles.role(user)?.serial];
  if (was !== 0 && is !== undefined && is !== was) throw droppedRole(user);
  const added = new Set([...rolesAddedSince(ddl, before), ...rolesAddedToDatabases(ddl), ...roles.groups]);
  // These cannot be dropped.
  const names = [...added].filter((name) => name !== PUBLIC && serials.get(name) !== 0);
  if (names.length === 0) return result;
  const values = await change.statement.getLocked(names.map(roleKey), "share");
  await roles.client.refresh();
  for (const [i, name] of names.entries()) {
    const serial = roles.catalog.role(name)?.serial;
    // role-locks/unused-when-removed
    if (serial !== undefined && serial === droppedSerial(values[i]))
      throw droppedRole(name).with({ hint: "If it is still in pg_roles, run DROP ROLE again." });
    if (serial !== undefined && (serial === serials.get(name) || roles.draft?.changes.has(name) === true)) continue;
    // A guest or a removed user, whose name is still in use.
    const isOrphan = serial === undefined && !serials.has(name);
    if (isOrphan && [...objectsNaming(before, name), ...(await storedDatabases(ddl))].some((it) => isUsed(it, name)))
      continue;
    throw droppedRole(name);
  }
  return result;
}

const droppedRole = (name: string): SqlError => new SqlError("42704", `role "${name}" was concurrently dropped`);

/** A name that an object has already needs no lock: DROP ROLE finds it there, and this transaction locks the object. */
function rolesAddedSince({ change, user, roles }: DdlContext, before: Catalog): ReadonlySet<string> {
  const names = new Set<string>();
  for (const [old, object] of change.catalog.changesSince(before)) {
    if (object === undefined) continue;
    const replaced = object.owner === user && old?.owner !== user ? roles.client.replacedRole : undefined;
    if (replaced !== undefined && roles.catalog.role(user) === undefined) throw droppedRole(replaced);
    const known = new Set(old && rolesNamedBy(old));
    if (!isTemporary(object)) for (const name of rolesNamedBy(object)) if (!known.has(name)) names.add(name);
  }
  return names;
}

interface Rewrite {
  acl(acl: Acl, owner: string): Acl;
  /** A policy without roles, and an entry of default privileges without its role, are removed. */
  role(name: string): string | undefined;
}

function rewritten<T extends Holder>(holder: T, rewrite: Rewrite): T {
  const withAcl = <Part extends object>(part: Part, isKeptEmpty: boolean): Part => {
    if (!("acl" in part) || part.acl === undefined) return part;
    const acl = rewrite.acl(part.acl as Acl, holder.owner); // every field with this name is one
    return { ...part, acl: acl.length > 0 || isKeptEmpty ? acl : undefined };
  };
  let result = withAcl(holder, true);
  if (isRelation(holder)) result = { ...result, columns: holder.columns.map((column) => withAcl(column, false)) };
  if ("policies" in holder && holder.policies !== undefined) {
    const policies = holder.policies.map((it) => ({
      ...it,
      roles: it.roles.flatMap((one) => rewrite.role(one) ?? []),
    }));
    result = { ...result, policies: policies.filter(({ roles }) => roles.length > 0) };
  }
  if (defaultsOf(holder).length === 0) return result;
  const defaultAcls = defaultsOf(holder).flatMap((entry) => {
    const [role, acl] = [rewrite.role(entry.role), rewrite.acl(entry.acl, entry.role)];
    return role === undefined || (acl.length === 0 && "kind" in holder) ? [] : [{ ...entry, role, acl }];
  });
  return { ...result, defaultAcls };
}

export async function renameUses(ddl: DdlContext, from: string, to: string): Promise<void> {
  const elsewhere = await usesElsewhere(ddl, from);
  if (elsewhere.length > 0)
    throw notSupported("renaming a role that is used in another database").with({ detail: elsewhere.join("\n") });
  const role = (name: string): string => (name === from ? to : name);
  const acl = (items: Acl): Acl => items.map((it) => ({ ...it, grantee: role(it.grantee), grantor: role(it.grantor) }));
  const renamed = <T extends Holder>(holder: T): T => ({
    ...rewritten(holder, { acl, role }),
    owner: role(holder.owner),
  });
  const objects = objectsNaming(ddl.change.catalog, from);
  if (objects.length > 0) ddl.change.put(...objects.map(renamed));
  for (const database of await allDatabases(ddl))
    if (isUsed(database, from)) await changeDatabase(ddl, database, renamed);
}

/** `heir`: the new owner. Every role can adopt the objects of a former role with its name (roles/owner-by-serial). */
function ownersOf(ddl: DdlContext, { roles }: DropOwnedStmt, verb: string, heir?: string): readonly string[] {
  return nodesOf(roles, "RoleSpec").map((spec) => {
    const name = ddl.owner(spec);
    if (!ddl.authority.ownsAll && !ddl.authority.hasPrivilegesOf(name))
      throw new SqlError("42501", `permission denied to ${verb} objects`);
    if ((name !== BOOTSTRAP_ROLE || name === heir) && !isPredefinedRole(name)) return name;
    const action = verb === "drop" ? verb : "reassign ownership of";
    const message = `cannot ${action} objects owned by role ${name} because they are required by the database system`;
    throw new SqlError("2BP01", message);
  });
}

/** `ddl-checks.ts` checks each new owner, and adapts the access control lists. */
export async function reassignOwned(ddl: DdlContext, statement: ReassignOwnedStmt): Promise<string> {
  const owners = ownersOf(ddl, statement, "reassign", ddl.roles.nameOf(statement.newrole));
  const owner = ddl.owner(statement.newrole);
  if (!ddl.authority.ownsAll && !ddl.authority.hasPrivilegesOf(owner))
    throw new SqlError("42501", "permission denied to reassign objects");
  const objects = namingAny(ddl, owners).filter((object) => owners.includes(object.owner));
  if (objects.length > 0) ddl.change.put(...objects.map((object) => givenTo(object, owner)));
  for (const database of await allDatabases(ddl)) {
    if (!owners.includes(database.owner)) continue;
    authorityIn(ddl, database).requireOwner(ownedDatabase(database));
    await changeDatabase(ddl, database, (current) => withOwner(current, owner));
  }
  return "REASSIGN OWNED";
}

export async function dropOwned(ddl: DdlContext, statement: DropOwnedStmt): Promise<string> {
  const owners = ownersOf(ddl, statement, "drop");
  const isOwned = ({ owner }: Holder): boolean => owners.includes(owner);
  const owned = namingAny(ddl, owners).filter(
    (object) => isOwned(object) && !(object.kind === "sequence" && object.ownedBy !== undefined),
  );
  if (owned.length > 0) await dropObjects(ddl, owned, { isCascade: statement.behavior === "DROP_CASCADE" });
  const rewrite: Rewrite = {
    role: (name) => (owners.includes(name) ? undefined : name),
    acl(before, owner) {
      const context = {
        owner,
        grantor: owner,
        inheritedBy: inheritedBy(ddl.authority),
        budget: ddl.execution.environment.budget,
      };
      const removed = before.filter(({ grantee }) => owners.includes(grantee) && grantee !== owner);
      return removed.reduce((acl, item) => revoked(acl, item, true, context), before);
    },
  };
  const names = new Set(owners);
  const isAffected = (holder: Holder): boolean => rolesNamedBy(holder).some((role) => names.has(role));
  const objects = namingAny(ddl, owners);
  const changed: CatalogObject[] = [];
  for (const object of objects) {
    changed.push(rewritten(object, rewrite));
    await ddl.pace(0); // `revoked` has counted its work
  }
  if (changed.length > 0) ddl.change.put(...changed);
  for (const database of (await allDatabases(ddl)).filter(isAffected)) {
    const isCurrent = database.oid === ddl.change.database;
    await changeDatabase(ddl, database, (it) => ({
      ...rewritten(it, rewrite),
      ...(isCurrent ? {} : { defaultAcls: it.defaultAcls }),
    }));
  }
  return "DROP OWNED";
}
