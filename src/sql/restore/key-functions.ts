/**
 * The user-defined objects that decide where the rows and index entries of a table are stored.
 *
 * Example: a backup has an index on `f(n)`, with `f(n) = n + 1`. If `f(n)` is `n + 100` now, the restored entries would
 * answer `WHERE f(n) = 105` with the row 104.
 */

import { usedOids } from "../catalog/bindings.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { DEFAULT_COLLATION, databaseLocaleIn, PLAIN_LOCALE } from "../catalog/collations.ts";
import type { Oid, SearchObject, Table } from "../catalog/relation.ts";
import { bodyTexts, inputTypesOf, type Routine } from "../catalog/routine.ts";
import { isSearchObject, searchObjectOf } from "../catalog/text-search.ts";
import { dependenciesOf, withoutBindings } from "../ddl/stored-bindings.ts";
import { mapStoredSql } from "../ddl/stored-sql.ts";
import { nounOf } from "../ddl/text-search-kinds.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { orderNameOf } from "../values/collation/locales.ts";

export interface KeyFunction {
  /** Such as `function "public.f"`. */
  readonly what: string;
  /** Equal in two catalogs if the object computes the same results in both. */
  readonly definition: string;
}

export interface KeyObjects {
  readonly functions: readonly KeyFunction[];
  readonly types: readonly Oid[];
}

/** Those that the indexes and the partition key of `table` use, also through functions. */
export function keyObjects(context: PlanContext, table: Table): KeyObjects {
  const { catalog } = context;
  const parts = [...(table.partitioning?.key ?? []), ...table.indexes.flatMap(({ key }) => key)];
  const used = new Set<Oid>();
  for (const stored of [...parts.map((it) => it.expression), ...table.indexes.map((it) => it.where)])
    for (const { oid } of dependenciesOf(context, stored, { table })) used.add(oid);
  const functions: KeyFunction[] = [];
  // Expressions and predicates compare by it, and the keys of the other parts have its order.
  const { provider, locale } = databaseLocaleIn(catalog.objectOf(DEFAULT_COLLATION)) ?? PLAIN_LOCALE;
  if (parts.length > 0)
    functions.push({ what: "collation of the database", definition: orderNameOf({ provider, locale }) ?? "C" });
  for (const oid of used) {
    const object = catalog.objectOf(oid);
    if (object === undefined || object.kind === "schema") continue;
    const name = `"${catalog.schemaOf(object.schema)?.name ?? ""}.${object.name}"`;
    if (object.kind === "routine") {
      const bound = bodyTexts(object).flatMap(({ bindings }) => usedOids(bindings));
      // The same text may have other bindings in the other catalog.
      const current = mapStoredSql(object, (stored, owner) => withoutBindings(context, stored, owner));
      functions.push({ what: `function ${name}`, definition: definitionOf(catalog, current) });
      for (const it of [...namedBy(catalog, object), ...bound, object.resultType, ...inputTypesOf(object)])
        used.add(it);
    } else if (object.kind === "collation")
      functions.push({
        what: `collation ${name}`,
        definition: `${object.provider} ${object.locale} ${object.isNondeterministic === true}`,
      });
    else if (isSearchObject(object))
      functions.push({ what: `${nounOf(object.kind)} ${name}`, definition: searchDefinitionOf(catalog, object) });
  }
  return { functions, types: [...used].filter((oid) => catalog.types.byOid(oid) !== undefined) };
}

const bodyOf = ({ source, standardBody }: Routine): string => standardBody?.statements.join(";") ?? source;

const wordsIn = (text: string): ReadonlySet<string> =>
  new Set((text.match(/[\w$\u0080-\uffff]+/g) ?? []).flatMap((token) => [token, token.toLowerCase()]));

/** A body is bound only when it runs, so this returns every object that its text may name. */
function namedBy(catalog: Catalog, caller: Routine): readonly Oid[] {
  const body = bodyOf(caller);
  const words = wordsIn(body);
  // Strings name text search objects, and are mostly data otherwise.
  const inCode = /\bexecute\b|--|\/\*|\\'/i.test(body) ? words : wordsIn(body.replaceAll(/'[^']*'/g, " "));
  const isVisible = (schema: Oid): boolean => {
    const name = catalog.schemaOf(schema)?.name ?? "";
    return schema === caller.schema || name === "public" || words.has(name);
  };
  return [...catalog.objects()].flatMap((it) =>
    it.kind !== "schema" && (isSearchObject(it) ? words : inCode).has(it.name) && isVisible(it.schema) ? [it.oid] : [],
  );
}

/** That of a configuration includes those of its dictionaries. */
function searchDefinitionOf(catalog: Catalog, object: SearchObject | undefined): string {
  if (object?.kind !== "search-configuration") return JSON.stringify(object?.definition ?? null);
  const mappings = Object.entries(object.mappings).map(
    ([token, oids]) =>
      `${token} ${oids.map((oid) => searchDefinitionOf(catalog, searchObjectOf(catalog, oid))).join()}`,
  );
  return mappings.sort().join();
}

function definitionOf(catalog: Catalog, routine: Routine): string {
  const typeOf = (oid: number): string | undefined => catalog.types.byOid(oid)?.name;
  const parameters = routine.parameters.map((it) => [it.name, typeOf(it.type), it.default?.sql]);
  return JSON.stringify([bodyOf(routine), parameters, typeOf(routine.resultType), routine.isStrict, routine.settings]);
}
