/** The objects that the names in a table's stored SQL resolve to, in a form that can be compared across catalogs. */
import type { Catalog } from "../catalog/catalog.ts";
import type { Oid, StoredExpression } from "../catalog/relation.ts";
import { inputTypesOf } from "../catalog/routine.ts";
import { expressionDependencies } from "../ddl/expression-dependencies.ts";
import { withOwnNames } from "../ddl/stored-references.ts";
import { extensionOfOid } from "../extensions/available.ts";
import type { PolicyTable } from "./restored-policies.ts";

/** Such as `function "public.f(int4)"`. Built-in functions and operators are left out. */
export function usedObjects(stored: StoredExpression, { context, table, names }: PolicyTable): ReadonlySet<string> {
  const used = expressionDependencies(withOwnNames({ ...context, searchPath: stored.searchPath }), stored, table);
  return new Set(used.flatMap(({ oid }) => describe(context.catalog, oid, names.get(oid)) ?? []));
}

function describe(catalog: Catalog, oid: Oid, newName: string | undefined): string | undefined {
  const [extension, type, object] = [extensionOfOid(oid), catalog.types.byOid(oid), catalog.objectOf(oid)];
  if (extension !== undefined) return `object ${oid} of the extension "${extension.name}"`; // extension/fixed-oids
  if (type !== undefined) return type.schema === "pg_catalog" ? undefined : `type "${type.schema}.${type.name}"`;
  if (object === undefined || object.kind === "schema") return undefined;
  const name = `${catalog.schemaOf(object.schema)?.name ?? ""}.${newName ?? object.name}`;
  if (object.kind !== "routine") return `${"columns" in object ? "relation" : object.kind} "${name}"`;
  const types = inputTypesOf(object).map((it) => catalog.types.byOid(it)?.name);
  return `function "${name}(${types.join(", ")})"`;
}
