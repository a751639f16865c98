/**
 * The user-defined functions and collations that decide where the rows and index entries of a table are stored.
 *
 * Example: a backup has an index on `f(n)`, with `f(n) = n + 1`. If `f(n)` is `n + 100` now, the restored entries would
 * answer `WHERE f(n) = 105` with the row 104.
 */
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import type { Table, UserCollation } from "../catalog/relation.ts";
import type { Routine } from "../catalog/routine.ts";
import { expressionDependencies } from "../ddl/expression-dependencies.ts";
import type { PlanContext } from "../query/query-plan.ts";

export interface KeyFunction {
  /** Such as `function "public.f"`. */
  readonly what: string;
  /** Equal in two catalogs if the object computes the same results in both. */
  readonly definition: string;
}

/** Those that the indexes and the partition key of `table` use, also through other functions. */
export function keyFunctions(catalog: CatalogVersion, context: PlanContext, table: Table): readonly KeyFunction[] {
  const parts = [...(table.partitioning?.key ?? []), ...table.indexes.flatMap(({ key }) => key)];
  const used = new Set<Routine | UserCollation>();
  for (const stored of [...parts.map((it) => it.expression), ...table.indexes.map((it) => it.where)]) {
    for (const { oid } of stored === undefined ? [] : expressionDependencies(context, stored, table)) {
      const object = catalog.objectOf(oid);
      if (object?.kind === "routine" || object?.kind === "collation") used.add(object);
    }
  }
  for (const object of used)
    if (object.kind === "routine") for (const callee of calleesOf(catalog, object)) used.add(callee);
  return [...used].map((object) => {
    const name = `${catalog.schemaOf(object.schema)?.name ?? ""}.${object.name}`;
    return object.kind === "routine"
      ? { what: `function "${name}"`, definition: definitionOf(catalog, object) }
      : { what: `collation "${name}"`, definition: `${object.provider} ${object.locale}` };
  });
}

const bodyOf = ({ source, standardBody }: Routine): string => standardBody?.statements.join(";") ?? source;

/** A body is bound only when it runs, so this returns every function that its text may name. */
function calleesOf(catalog: CatalogVersion, caller: Routine): readonly Routine[] {
  const tokens = bodyOf(caller).match(/[\w$\u0080-\uffff]+/g) ?? [];
  const words = new Set(tokens.flatMap((token) => [token, token.toLowerCase()]));
  const isVisible = ({ schema }: Routine): boolean => {
    const name = catalog.schemaOf(schema)?.name ?? "";
    return schema === caller.schema || name === "public" || words.has(name);
  };
  return [...words].flatMap((word) => catalog.routines(word)).filter(isVisible);
}

function definitionOf(catalog: CatalogVersion, routine: Routine): string {
  const typeOf = (oid: number): string | undefined => catalog.types.byOid(oid)?.name;
  const parameters = routine.parameters.map((it) => [it.name, typeOf(it.type), it.default?.sql]);
  return JSON.stringify([bodyOf(routine), parameters, typeOf(routine.resultType), routine.isStrict, routine.settings]);
}
