/**
 * The catalog of a transaction at a past time: the definitions of that time, with the privileges of today.
 *
 * past-catalog/todays-privileges. Owners, access control lists and row security come from the current catalog, so a
 *     REVOKE also ends the access to old rows. An object that has been dropped since is open only to its owner.
 * past-catalog/dropped-columns. So is a dropped column: today's SELECT on its table covers only the remaining ones.
 * past-catalog/todays-schema. A name is looked up in the schema of that time. So an object that has been moved since
 *     keeps only the grants to its owner, and to the roles to which its current schema grants USAGE directly.
 * past-catalog/old-code-old-owner. A view or a routine keeps its owner of that time, because it runs with the owner's
 *     privileges. A new owner has never approved the old definition.
 * past-catalog/replaced-code. The old definition of a view or routine is open only to its owner too. Today's grants
 *     are for today's definition, which may have been written to hide what the old one shows. A view that reads a
 *     replaced view counts as replaced, because its owner could use the old definition on behalf of the caller.
 * past-catalog/rebound-names. Today's policy is bound with the old catalog. If it is newer than that one, and one of
 *     its names may have meant an object of another role, no policy applies, which hides all rows. Otherwise a role
 *     could create a function, drop it, and have it called in place of the one that a later policy names.
 */
import { type Acl, aclKindOf, aclOf, defaultAcl, type Owned, PUBLIC, publicHas } from "./acl.ts";
import { type StoredExpression, usedOids } from "./bindings.ts";
import { CatalogVersion } from "./catalog-version.ts";
import type { CatalogObject, Column, Oid, Policy, Schema, Table } from "./relation.ts";
import type { RoleCatalog } from "./roles.ts";

export function pastCatalog(past: CatalogVersion, current: CatalogVersion, roles: RoleCatalog): CatalogVersion {
  if (past.version === current.version) return current;
  let rebound: readonly CatalogObject[] | undefined;
  const reboundOf = (): readonly CatalogObject[] => (rebound ??= reboundObjects(past, current));
  const replaced = replacedObjects(past, current);
  const objects = [...past.objects()].map((it) => {
    const today = replaced.has(it.oid) ? undefined : current.objectOf(it.oid);
    const isMoved = today !== undefined && "schema" in today && "schema" in it && today.schema !== it.schema;
    const movedTo = isMoved ? current.schemaOf(today.schema) : undefined;
    return [it.oid, withPrivilegesOf(it, today, movedTo, reboundOf, roles)] as const;
  });
  // Plans are cached by version and overlay. The overlays of temporary objects are positive.
  return new CatalogVersion(past.version, new Map(objects), { overlay: -current.version });
}

/** past-catalog/replaced-code. Includes the dropped objects. */
function replacedObjects(past: CatalogVersion, current: CatalogVersion): ReadonlySet<Oid> {
  const replaced = new Set<Oid>();
  for (const object of past.objects()) {
    const today = current.objectOf(object.oid);
    if (today === undefined || codeOf(today) !== codeOf(object)) replaced.add(object.oid);
  }
  const reads = [...past.objects()].flatMap((it) =>
    it.kind === "view" ? it.reads.map((read) => ({ view: it.oid, read })) : [],
  );
  const readers = Map.groupBy(reads, ({ read }) => read);
  // The loop also visits the views that it adds.
  for (const oid of replaced) for (const { view } of readers.get(oid) ?? []) replaced.add(view);
  return replaced;
}

/** The past objects whose name now belongs to other objects, or to further ones, or to none. */
function reboundObjects(past: CatalogVersion, current: CatalogVersion): readonly CatalogObject[] {
  const byName = (catalog: CatalogVersion) => Map.groupBy(catalog.objects(), ({ name }) => name);
  const identities = (catalog: CatalogVersion, objects: readonly CatalogObject[] = []): string =>
    objects
      .map((it) => JSON.stringify([it.oid, "schema" in it && catalog.schemaOf(it.schema)?.name, codeOf(it)]))
      .sort()
      .join();
  const today = byName(current);
  return [...byName(past)].flatMap(([name, objects]) =>
    identities(past, objects) === identities(current, today.get(name)) ? [] : objects,
  );
}

type Rebound = () => readonly CatalogObject[];

/** past-catalog/todays-privileges. `today` is undefined for an object that has been dropped or replaced. */
function withPrivilegesOf(
  object: CatalogObject,
  today: CatalogObject | undefined,
  movedTo: Schema | undefined,
  rebound: Rebound,
  roles: RoleCatalog,
): CatalogObject {
  if (aclKindOf(object) === undefined) return object;
  const acl = today === undefined ? ownerOnly(object, roles) : usableIn(movedTo, aclOf(today), today.owner);
  // past-catalog/old-code-old-owner
  const owner = today === undefined || object.kind === "view" || object.kind === "routine" ? object.owner : today.owner;
  const granted = today?.kind === "table" || today?.kind === "view" ? today.columns : [];
  const column = <C extends Pick<Column, "number">>(it: C): C => {
    const own = granted.find(({ number }) => number === it.number)?.acl;
    return { ...it, acl: own && usableIn(movedTo, own, owner) };
  };
  if (object.kind === "view") return { ...object, acl, columns: object.columns.map(column) };
  if (object.kind !== "table") return Object.assign({ ...object }, { owner, acl });
  const security = today?.kind === "table" ? rowSecurityOf(today, object, rebound) : {};
  const table = { ...object, owner, acl, columns: object.columns.map(column), ...security };
  return today?.kind === "table" ? withoutDroppedGrants(table, today) : table;
}

/** past-catalog/dropped-columns */
function withoutDroppedGrants(past: Table & { readonly acl: Acl }, today: Table): Table {
  const exists = ({ number }: Column): boolean => today.columns.some((it) => it.number === number);
  if (past.columns.every(exists)) return past;
  const readers = past.acl.flatMap((it) =>
    it.privileges.includes("r") ? { ...it, privileges: "r", grantable: "" } : [],
  );
  return {
    ...past,
    acl: past.acl.filter(({ grantee }) => grantee === past.owner),
    columns: past.columns.map((it) => (exists(it) ? { ...it, acl: [...(it.acl ?? []), ...readers] } : it)),
  };
}

/** past-catalog/todays-schema. `schema` is undefined for an object that has not been moved. */
function usableIn(schema: Schema | undefined, acl: Acl, owner: string): Acl {
  if (schema === undefined || publicHas(schema, "U")) return acl;
  const users = aclOf(schema).flatMap(({ grantee, privileges }) => (privileges.includes("U") ? [grantee] : []));
  return acl.flatMap((item) => {
    if (item.grantee === PUBLIC) return users.map((grantee) => ({ ...item, grantee }));
    return item.grantee === owner || users.includes(item.grantee) ? [item] : [];
  });
}

/** What decides which rows a view or routine shows. */
export function codeOf(object: CatalogObject): string {
  if (object.kind === "view") return JSON.stringify([object.query, object.parameters, object.reads]);
  if (object.kind !== "routine") return "";
  const { source, standardBody, parameters, isSecurityDefiner, settings, aggregate } = object;
  return JSON.stringify([source, standardBody, parameters, isSecurityDefiner, settings, aggregate]);
}

function ownerOnly(object: Owned, roles: RoleCatalog): Acl {
  const kind = aclKindOf(object);
  if (roles.isReplaced(object)) return []; // roles/owner-by-serial
  return kind === undefined ? [] : defaultAcl(kind, object.owner).filter(({ grantee }) => grantee !== PUBLIC);
}

/** Policies name columns. If a name meant another column then, no policy applies, which hides all rows. */
function rowSecurityOf(
  today: Table,
  past: Table,
  rebound: Rebound,
): Pick<Table, "hasRowSecurity" | "forcesRowSecurity" | "policies"> {
  const { hasRowSecurity = false, forcesRowSecurity = false, policies = [] } = today;
  const isAmbiguous = today.columns.some((now) =>
    past.columns.some(({ name, number }) => name === now.name && number !== now.number),
  );
  // past-catalog/rebound-names
  const isRebound = policies.some(
    (policy) =>
      past.policies?.some((old) => textOf(old) === textOf(policy)) !== true &&
      rebound().some(
        ({ oid, name, owner }) =>
          owner !== today.owner && (mentions(policy.using, name) || usedOids(policy.using?.bindings).includes(oid)),
      ),
  );
  return { hasRowSecurity, forcesRowSecurity, policies: isAmbiguous || isRebound ? [] : policies };
}

/** A transaction at a past time only reads, so WITH CHECK does not matter. */
const textOf = ({ oid, using }: Policy): string => JSON.stringify([oid, using]);

/** Also true if the name is only in a string. */
export function mentions(stored: StoredExpression | undefined, name: string): boolean {
  if (stored?.bindings?.row?.columns.some(([, current]) => current === name) === true) return true;
  const pattern = name.replaceAll('"', '""').replaceAll(/[$()*+.?[\\\]^{|}]/g, "\\$&");
  return new RegExp(`(?<!\\w)${pattern}(?!\\w)`, "i").test(stored?.sql ?? "");
}
