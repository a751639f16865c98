/**
 * The catalog of a transaction above READ COMMITTED: the definitions of its snapshot, with the newest privileges.
 *
 * newest-privileges/each-statement. A statement is checked against owners, access control lists and policies that are
 *     at least as new as its start. So a REVOKE that has returned applies to open transactions too.
 * newest-privileges/policy-or-retry. A newer policy is bound with the snapshot's definitions only if none of its names
 *     has changed since. Otherwise a statement that is subject to it fails with 40001.
 *
 * A dropped object keeps its privileges, because its writers fail at the table lock. The exception is a SECURITY
 * DEFINER routine, which would still act as its owner.
 */
import { aclKindOf, aclOf } from "./acl.ts";
import { usedOids } from "./bindings.ts";
import type { ObjectChange } from "./catalog.ts";
import type { CatalogVersion } from "./catalog-version.ts";
import { codeOf, mentions } from "./past-catalog.ts";
import type { CatalogObject, Column, Table } from "./relation.ts";

const cache = new WeakMap<CatalogVersion, { readonly version: number; readonly result: CatalogVersion }>();

/** `catalog`: the version `snapshot`, or that with the changes of the transaction. */
export function withNewestPrivileges(
  catalog: CatalogVersion,
  snapshot: CatalogVersion,
  newest: CatalogVersion | undefined,
): CatalogVersion {
  if (newest === undefined || newest.version <= snapshot.version) return catalog;
  const known = cache.get(catalog);
  if (known?.version === newest.version) return known.result;
  const changes = newest.changesSince(snapshot);
  const objects = changes.flatMap(([old, now]) => {
    if (old === undefined || aclKindOf(old) === undefined || catalog.objectOf(old.oid) !== old) return [];
    if (now === undefined) return old.kind === "routine" && old.isSecurityDefiner ? { ...old, acl: [] } : [];
    return privilegesOf(old) === privilegesOf(now) ? [] : withPrivilegesOf(old, now, changes);
  });
  const result = objects.length === 0 ? catalog : catalog.withPrivileges(newest.version, objects);
  cache.set(catalog, { version: newest.version, result });
  return result;
}

const columnsOf = (object: CatalogObject | undefined): readonly Pick<Column, "number" | "name" | "type" | "acl">[] =>
  object?.kind === "table" || object?.kind === "view" ? object.columns : [];

const rowSecurityOf = ({ hasRowSecurity = false, forcesRowSecurity = false, policies = [] }: Table) => ({
  hasRowSecurity,
  forcesRowSecurity,
  policies,
});

function privilegesOf(object: CatalogObject): string {
  const columns = columnsOf(object).flatMap(({ number, acl }) => (acl === undefined ? [] : [number, acl]));
  return JSON.stringify([object.owner, aclOf(object), columns, object.kind === "table" && rowSecurityOf(object)]);
}

function withPrivilegesOf(old: CatalogObject, now: CatalogObject, changes: readonly ObjectChange[]): CatalogObject {
  // past-catalog/old-code-old-owner
  const { owner, ownerSerial }: { owner: string; ownerSerial?: number | undefined } =
    codeOf(old) === codeOf(now) ? now : old;
  const granted = new Map(columnsOf(now).map(({ number, acl }) => [number, acl]));
  const columns = columnsOf(old).map((column) => ({ ...column, acl: granted.get(column.number) }));
  const object = Object.assign({ ...old }, { owner, ownerSerial, acl: aclOf(now) }, "columns" in old && { columns });
  if (object.kind !== "table" || now.kind !== "table") return object;
  const known = new Set(object.policies?.map((it) => JSON.stringify(it)));
  const texts = (now.policies ?? [])
    .filter((it) => !known.has(JSON.stringify(it)))
    .flatMap(({ using, check }) => [using, check]);
  const replaced = changes.flatMap(([was, is]) => (was && is && codeOf(was) !== codeOf(is) ? is.oid : []));
  const hasNewerPolicies = texts.some(
    (text) =>
      usedOids(text?.bindings).some((oid) => replaced.includes(oid)) ||
      changes.flatMap(changedNames).some((name) => mentions(text, name)),
  );
  return { ...object, ...rowSecurityOf(now), ...(hasNewerPolicies && { policies: [], hasNewerPolicies }) };
}

/** The names of the object and of its columns that mean something else after the change. */
function changedNames([old, now]: ObjectChange): readonly string[] {
  const [was, is] = [old, now].map((object) => {
    if (object === undefined) return new Map<string, string>();
    const own = JSON.stringify([object.name, "schema" in object && object.schema, codeOf(object)]);
    const columns = columnsOf(object).map(({ number, name, type }) => [`${number} ${type} ${name}`, name] as const);
    const labels = object.kind === "enum" ? (object.labels ?? []) : [];
    const values = labels.map(({ label, order }) => [`${order} ${label}`, label] as const);
    return new Map([[own, object.name], ...columns, ...values]);
  });
  return [...(was ?? []), ...(is ?? [])].flatMap(([key, name]) => (was?.has(key) === is?.has(key) ? [] : name));
}
