/**
 * The catalog of a transaction at a past time: the definitions of that time, with the privileges of today.
 *
 * past-catalog/todays-privileges. Owners, access control lists and row security come from the current catalog, so a
 *     REVOKE also ends the access to old rows. An object that has been dropped since is open only to its owner.
 * past-catalog/old-code-old-owner. A view or a routine keeps its owner of that time, because it runs with the owner's
 *     privileges. A new owner has never approved the old definition.
 * past-catalog/replaced-code. The old definition of a view or routine is open only to its owner too. Today's grants
 *     are for today's definition, which may have been written to hide what the old one shows.
 */
import { type Acl, aclKindOf, aclOf, defaultAcl, type Owned, PUBLIC } from "./acl.ts";
import { CatalogVersion } from "./catalog-version.ts";
import type { CatalogObject, Column, Table } from "./relation.ts";

export function pastCatalog(past: CatalogVersion, current: CatalogVersion): CatalogVersion {
  if (past.version === current.version) return current;
  const objects = [...past.objects()].map((it) => [it.oid, withPrivilegesOf(it, current.objectOf(it.oid))] as const);
  // Plans are cached by version and overlay. The overlays of temporary objects are positive.
  return new CatalogVersion(past.version, new Map(objects), { overlay: -current.version });
}

/** past-catalog/todays-privileges */
function withPrivilegesOf(object: CatalogObject, current: CatalogObject | undefined): CatalogObject {
  if (aclKindOf(object) === undefined) return object;
  // past-catalog/replaced-code
  const today = current !== undefined && codeOf(current) === codeOf(object) ? current : undefined;
  const acl = today === undefined ? ownerOnly(object) : aclOf(today);
  // past-catalog/old-code-old-owner
  const owner = today === undefined || object.kind === "view" || object.kind === "routine" ? object.owner : today.owner;
  const granted = today?.kind === "table" || today?.kind === "view" ? today.columns : [];
  const column = <C extends Pick<Column, "number">>(it: C): C => ({
    ...it,
    acl: granted.find(({ number }) => number === it.number)?.acl,
  });
  if (object.kind === "view") return { ...object, acl, columns: object.columns.map(column) };
  if (object.kind !== "table") return Object.assign({ ...object }, { owner, acl });
  const security = today?.kind === "table" ? rowSecurityOf(today, object) : {};
  return { ...object, owner, acl, columns: object.columns.map(column), ...security };
}

/** What decides which rows a view or routine shows. */
function codeOf(object: CatalogObject): string {
  if (object.kind === "view") return JSON.stringify([object.query, object.parameters]);
  if (object.kind !== "routine") return "";
  const { source, standardBody, parameters, isSecurityDefiner, settings, aggregate } = object;
  return JSON.stringify([source, standardBody, parameters, isSecurityDefiner, settings, aggregate]);
}

function ownerOnly(object: Owned): Acl {
  const kind = aclKindOf(object);
  return kind === undefined ? [] : defaultAcl(kind, object.owner).filter(({ grantee }) => grantee !== PUBLIC);
}

/** Policies name columns. If a name meant another column then, no policy applies, which hides all rows. */
function rowSecurityOf(today: Table, past: Table): Pick<Table, "hasRowSecurity" | "forcesRowSecurity" | "policies"> {
  const { hasRowSecurity = false, forcesRowSecurity = false, policies = [] } = today;
  const isAmbiguous = today.columns.some((now) =>
    past.columns.some(({ name, number }) => name === now.name && number !== now.number),
  );
  return { hasRowSecurity, forcesRowSecurity, policies: isAmbiguous ? [] : policies };
}
