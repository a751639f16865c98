/**
 * Ownership and privileges for all DDL, so that no statement has to check them itself.
 * Leaves  the objects that a statement names to `ddl-targets.ts`.
 *
 * ddl-checks/default-deny. A statement for which `ddl-targets.ts` knows no target may change or drop only objects that
 *     the current user owns.
 * ddl-checks/by-result. What follows from a new object, a new owner or a new schema is derived from the difference
 *     between the two catalog versions, whichever statement has made it.
 */

import type { Node } from "@pgsql/types";
import { aclKindOf, type Ownership, ownedDatabase, withOwner } from "../../catalog/acl.ts";
import { Authority } from "../../catalog/authority.ts";
import type { Catalog } from "../../catalog/catalog.ts";
import { changedSince, ownedSequences } from "../../catalog/catalog-indexes.ts";
import type { SqlDatabase } from "../../catalog/catalog-store.ts";
import { type CatalogObject, isTemporary, TEMPORARY_SCHEMA } from "../../catalog/relation.ts";
import { actsAsOwner, reachesBeyondDatabase } from "../../catalog/roles.ts";
import { SqlError } from "../../sql-error.ts";
import { as } from "../../syntax/node-tag.ts";
import type { DdlContext } from "../ddl-context.ts";
import { authorityIn, currentDatabase, writeDatabases } from "./databases.ts";
import { checkTargets } from "./ddl-targets.ts";
import { initialAcl } from "./default-privileges.ts";

/** Runs `work`, which is the statement `node` or one of its phases. Fails with 42501. */
export async function withPrivileges<T>(ddl: DdlContext, node: Node, work: () => Promise<T>): Promise<T> {
  const { authority, change } = ddl;
  const before = change.catalog;
  const isChecked = authority.ownsAll || checkTargets(ddl, node);
  const result = await work();
  if (change.catalog !== before) setOwnerSerials(ddl, before);
  if (change.catalog !== before && as(node, "RenameStmt")?.renameType !== "OBJECT_ROLE") {
    const changed = changedSince(before, change.catalog);
    if (!isChecked && !("CreateSchemaStmt" in node)) checkOwnsChanged(ddl, before);
    const hasNew = changed.some(({ oid }) => before.objectOf(oid) === undefined);
    const database = hasNew ? await currentDatabase(ddl) : undefined;
    for (const object of changed) {
      const old = before.objectOf(object.oid);
      if ("CreateSchemaStmt" in node && object.kind !== "schema") continue; // each element has had its own checks
      if (old !== undefined) await completeChange(ddl, node, old, object);
      else if (database !== undefined) completeNew(ddl, object, database);
      checkDefiner(ddl, old, object);
      recordAuthor(ddl, node, object.oid);
    }
  }
  writeDatabases(ddl);
  return result;
}

/** roles/owner-by-serial */
function setOwnerSerials({ authority, change, roles }: DdlContext, before: Catalog): void {
  for (const object of changedSince(before, change.catalog)) {
    const old = before.objectOf(object.oid);
    if (!actsAsOwner(object)) continue;
    const { owner, ownerSerial: known }: Ownership = object;
    // A renamed role has a new serial, which the objects of a former role with its name must not get.
    const keepsSerial = old !== undefined && (old.owner === owner || authority.scope.roles.isReplaced(old));
    if (known !== undefined && keepsSerial) continue;
    const { ownerSerial } = roles.ownership(owner);
    if (ownerSerial !== known) change.put({ ...object, ...{ ownerSerial } });
  }
}

/** ddl-checks/default-deny */
function checkOwnsChanged({ authority, change }: DdlContext, before: Catalog): void {
  for (const [old] of change.catalog.changesSince(before)) if (old !== undefined) authority.requireOwner(old);
}

/** The types that an object stores, takes or returns. */
function typesOf(object: CatalogObject | undefined): readonly number[] {
  if (object?.kind === "table" || object?.kind === "view") return object.columns.map(({ type }) => type);
  if (object?.kind === "routine") {
    const { resultType, aggregate, parameters } = object;
    return [resultType, aggregate?.stateType ?? resultType, ...parameters.map(({ type }) => type)];
  }
  if (object?.kind === "operator") return [object.left, object.right, object.resultType];
  if (object?.kind === "composite") return (object.fields ?? []).map(({ type }) => type);
  return object?.kind === "domain" && object.domain !== undefined ? [object.domain.base] : [];
}

function requireTypes({ authority, change }: DdlContext, old: CatalogObject | undefined, object: CatalogObject): void {
  if (authority.ownsAll) return;
  for (const oid of typesOf(object).filter((one) => !typesOf(old).includes(one))) {
    const type = change.catalog.objectOf(change.catalog.types.byOid(oid)?.element?.oid ?? oid);
    if (type !== undefined && aclKindOf(type) === "type") authority.require(type, "U");
  }
}

function checkNew(ddl: DdlContext, object: CatalogObject, database: SqlDatabase): void {
  const authority = authorityIn(ddl, database);
  if (isTemporary(object) || (object.kind === "schema" && object.name === TEMPORARY_SCHEMA)) {
    if (!authority.has(ownedDatabase(database), "T"))
      throw new SqlError("42501", `permission denied to create temporary tables in database "${database.name}"`);
  } else if (object.kind === "schema") {
    authority.require(ownedDatabase(database), "C");
    authority.requireMember(object.owner);
  } else if (object.kind !== "extension") ddl.requireCreate(object.schema, authority);
  else if (!authority.has(ownedDatabase(database), "C")) {
    throw new SqlError("42501", `permission denied to create extension "${object.name}"`, {
      hint: "Must have CREATE privilege on current database to create this extension.",
    });
  }
  requireTypes(ddl, undefined, object);
}

/** ddl-checks/by-result */
function completeNew(ddl: DdlContext, object: CatalogObject, database: SqlDatabase): void {
  const { catalog } = ddl.change;
  if (isTemporary(object) && ddl.roles.client.isRestricted)
    throw new SqlError("42501", "cannot create temporary table within security-restricted operation");
  if (!ddl.authority.ownsAll) checkNew(ddl, object, database);
  const kind = aclKindOf(object);
  if (kind === undefined) return;
  const table = object.kind === "sequence" ? catalog.objectOf(object.ownedBy?.table ?? 0) : undefined;
  const { owner } = table ?? object;
  const schema = object.kind === "schema" ? undefined : catalog.schemaOf(object.schema);
  const acl = initialAcl(kind, owner, database.defaultAcls, schema?.defaultAcls);
  // LIKE and PARTITION OF copy columns, but not their privileges.
  if (object.kind === "table" && object.columns.some((column) => column.acl !== undefined))
    ddl.change.put({ ...object, acl, columns: object.columns.map(({ acl: _, ...column }) => column) });
  else if (acl !== undefined || owner !== object.owner) ddl.change.put({ ...object, ...{ owner, acl } });
}

/** ddl-checks/by-result */
async function completeChange(ddl: DdlContext, node: Node, old: CatalogObject, changed: CatalogObject): Promise<void> {
  const { authority, change } = ddl;
  const isReplaced = "ViewStmt" in node || "CreateFunctionStmt" in node || "DefineStmt" in node;
  let object = isReplaced ? withAclsOf(old, changed) : changed;
  const isMoved = old.name !== object.name || ("schema" in old && "schema" in object && old.schema !== object.schema);
  if (!authority.ownsAll && isMoved) {
    if (object.kind === "schema") authority.require(ownedDatabase(await currentDatabase(ddl)), "C");
    else ddl.requireCreate(object.schema);
  }
  requireTypes(ddl, old, object);
  if (old.owner !== object.owner) {
    const { owner } = object;
    await checkNewOwner(ddl, object);
    object = withOwner({ ...object, owner: old.owner }, owner);
    if (object.kind === "table") object = { ...object, columns: columnsWithOwner(object.columns, old.owner, owner) };
    if (object.kind === "view") object = { ...object, columns: columnsWithOwner(object.columns, old.owner, owner) };
    for (const owned of ownedSequences(change.catalog, object.oid))
      if (owned.owner !== owner) change.put(withOwner(owned, owner));
  }
  if (object !== changed) change.put(object);
}

type AclHolder = Omit<Parameters<typeof withOwner>[0], "owner">;

const columnsWithOwner = <T extends AclHolder>(columns: readonly T[], from: string, to: string): readonly T[] =>
  columns.map((column) =>
    column.acl === undefined ? column : { ...column, acl: withOwner({ owner: from, acl: column.acl }, to).acl },
  );

async function checkNewOwner(ddl: DdlContext, object: CatalogObject): Promise<void> {
  const { authority } = ddl;
  const table = object.kind === "sequence" ? ddl.change.catalog.objectOf(object.ownedBy?.table ?? 0) : undefined;
  if (table !== undefined && table.owner !== object.owner) {
    throw new SqlError("0A000", `cannot change owner of sequence "${object.name}"`, {
      detail: `Sequence "${object.name}" is linked to table "${table.name}".`,
    });
  }
  if (object.kind === "event-trigger" && !new Authority(authority.scope, object.owner).isSuperuser) {
    throw new SqlError("42501", `permission denied to change owner of event trigger "${object.name}"`, {
      hint: "The owner of an event trigger must be a superuser.",
    });
  }
  if (authority.ownsAll) return;
  authority.requireMember(object.owner);
  const creator = object.kind === "schema" ? authority : new Authority(authority.scope, object.owner);
  if (object.kind === "schema" || object.kind === "publication")
    creator.require(ownedDatabase(await currentDatabase(ddl)), "C");
  else ddl.requireCreate(object.schema, creator);
}

/** CREATE OR REPLACE keeps the privileges. */
function withAclsOf(old: CatalogObject, object: CatalogObject): CatalogObject {
  const kept = "acl" in old && old.acl !== undefined ? { ...object, acl: old.acl } : object;
  if (old.kind !== "view" || kept.kind !== "view" || old.columns.every(({ acl }) => acl === undefined)) return kept;
  return { ...kept, columns: kept.columns.map((column, i) => ({ ...column, acl: old.columns[i]?.acl })) };
}

/** The permission `ddl` confers the ownership of all objects, but must not confer the attributes of their owners. */
function checkDefiner({ authority }: DdlContext, old: CatalogObject | undefined, object: CatalogObject): void {
  if (object.kind !== "routine" || !object.isSecurityDefiner || authority.isMemberOf(object.owner)) return;
  const codeOf = (it: CatalogObject | undefined): string =>
    JSON.stringify(it?.kind === "routine" && [it.owner, it.source, it.settings, it.isSecurityDefiner]);
  // roles/owner-by-serial. A guest's function gets its first serial with any change, such as a GRANT.
  const isAdopted = old?.kind === "routine" && (old.ownerSerial ?? object.ownerSerial) !== object.ownerSerial;
  if (!authority.ownsAll || (codeOf(old) === codeOf(object) && !isAdopted)) return;
  const { roles } = authority.scope;
  const owner = roles.role(object.owner) ?? authority.role;
  if (reachesBeyondDatabase(owner) || owner.origin === "cluster") authority.requireMember(object.owner);
}

/** session-roles/trusted-code. Only a replacement of the whole routine removes its author. */
function recordAuthor({ change, roles }: DdlContext, node: Node, oid: number): void {
  const routine = change.catalog.objectOf(oid);
  if (routine?.kind !== "routine" || !("CreateFunctionStmt" in node || "AlterFunctionStmt" in node)) return;
  const author = ("AlterFunctionStmt" in node ? routine.author : undefined) ?? roles.client.author;
  if (author !== routine.author) change.put({ ...routine, author });
}
