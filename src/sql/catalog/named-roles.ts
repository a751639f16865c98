/** The roles that catalogs name as an owner, in an access control list, or in a policy. */
import { newSnapshot, rowsAt } from "../../database/held-snapshot.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import type { Acl } from "./acl.ts";
import type { Catalog } from "./catalog.ts";
import { CLUSTER, databaseRange, databasesIn, objectsIn, type SqlDatabase } from "./catalog-store.ts";
import type { CatalogObject } from "./relation.ts";

const namesIn = (acl: Acl = []): readonly string[] => acl.flatMap(({ grantee, grantor }) => [grantee, grantor]);

export function rolesNamedBy(holder: CatalogObject | SqlDatabase): readonly string[] {
  const columns = "kind" in holder && (holder.kind === "table" || holder.kind === "view") ? holder.columns : [];
  const policies = ("policies" in holder ? holder.policies : undefined) ?? [];
  const defaults = ("defaultAcls" in holder && holder.defaultAcls) || [];
  return [
    holder.owner,
    ...("acl" in holder ? namesIn(holder.acl) : []),
    ...columns.flatMap(({ acl }) => namesIn(acl)),
    ...policies.flatMap(({ roles }) => roles),
    ...defaults.flatMap(({ role, acl }) => [role, ...namesIn(acl)]),
  ];
}

export const objectsNaming = (catalog: Catalog, role: string): readonly CatalogObject[] =>
  catalog.find(rolesNamedBy, role);

/** `Users.sqlNames`. It needs no SQL server. */
export async function namedRoles(service: TransactionService): Promise<ReadonlyMap<string, string>> {
  const at = await newSnapshot(service);
  const named = new Map<string, string>();
  for (const database of await databasesIn(rowsAt(service, databaseRange(CLUSTER), at))) {
    const objects = await objectsIn(rowsAt(service, databaseRange(database.oid), at));
    for (const name of [database, ...objects.values()].flatMap(rolesNamedBy)) named.set(name, database.name);
  }
  return named;
}
