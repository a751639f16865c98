/** The objects that the names in a table's stored SQL resolve to, in a form that can be compared across catalogs. */
import type { Catalog } from "../catalog/catalog.ts";
import type { Oid, StoredExpression, Table } from "../catalog/relation.ts";
import { inputTypesOf } from "../catalog/routine.ts";
import { dependenciesOf } from "../ddl/stored-bindings.ts";
import type { SqlOwner } from "../ddl/stored-sql.ts";
import { extensionOfOid } from "../extensions/available.ts";
import type { PlanContext } from "../query/query-plan.ts";

/** A table in the catalog of the backup, or in the receiving one. */
export interface CatalogTable {
  readonly context: PlanContext;
  readonly table: Table;
  /** The new names of the restored objects, by their OIDs in this catalog. */
  readonly names: ReadonlyMap<Oid, string>;
}

/** Such as `function "public.f(int4)"`. Built-in functions and operators are left out. */
export function usedObjects(
  [stored, owner]: readonly [StoredExpression, SqlOwner],
  { context, names }: CatalogTable,
): ReadonlySet<string> {
  return new Set(
    dependenciesOf(context, stored, owner).flatMap(({ oid }) => describe(context.catalog, oid, names.get(oid)) ?? []),
  );
}

function describe(catalog: Catalog, oid: Oid, newName: string | undefined): string | undefined {
  const [extension, type, object] = [extensionOfOid(oid), catalog.types.byOid(oid), catalog.objectOf(oid)];
  if (extension !== undefined) return `object ${oid} of the extension "${extension.name}"`; // extension/fixed-oids
  if (type !== undefined) return type.schema === "pg_catalog" ? undefined : `type "${type.schema}.${type.name}"`;
  if (object === undefined || object.kind === "schema") return undefined;
  const name = `${catalog.schemaOf(object.schema)?.name ?? ""}.${newName ?? object.name}`;
  if (object.kind !== "routine")
    return `${newName === undefined ? "" : "restored "}${"columns" in object ? "relation" : object.kind} "${name}"`;
  const types = inputTypesOf(object).map((it) => catalog.types.byOid(it)?.name);
  return `function "${name}(${types.join(", ")})"`;
}
