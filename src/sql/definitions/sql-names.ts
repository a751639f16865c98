/** The names of objects in SQL text: qualified with their schema, unless the current search path finds them. */

import { builtins } from "../catalog/builtin-names.ts";
import { findCollation } from "../catalog/collations.ts";
import { extensionOfMember, extensionViews, installedExtensions, SYSTEM_SCHEMA } from "../catalog/extensions.ts";
import { operatorClasses } from "../catalog/operator-classes.ts";
import { detailOf, visibleOperators } from "../catalog/operators.ts";
import type { CollationId, Oid, UserOperator } from "../catalog/relation.ts";
import { inputTypesOf, type Routine } from "../catalog/routine.ts";
import { functionsNamed } from "../functions/function-catalog.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import type { PlanContext } from "../query/query-plan.ts";
import type { SqlType } from "../values/sql-type.ts";

export type NameContext = Pick<PlanContext, "catalog" | "searchPath">;

export const qualifiedName = (names: readonly string[]): string => names.map(quoteIdentifier).join(".");

export const stringLiteral = (text: string): string => `'${text.replaceAll("'", "''")}'`;

/** Always with its schema. */
export const fullName = ({ catalog }: NameContext, object: { readonly schema: Oid; readonly name: string }): string =>
  qualifiedName([catalog.schemaOf(object.schema)?.name ?? "", object.name]);

export function relationName(context: NameContext, relation: { readonly schema: Oid; readonly name: string }): string {
  const isVisible = context.catalog.relation(relation.name, context.searchPath)?.schema === relation.schema;
  return isVisible ? quoteIdentifier(relation.name) : fullName(context, relation);
}

const inSchema = ({ searchPath }: NameContext, schema: string, name: string): string =>
  qualifiedName(schema === "pg_catalog" || searchPath.includes(schema) ? [name] : [schema, name]);

export function operatorClassName(context: NameContext, name: string): string {
  const { extension } = operatorClasses().find((it) => it.name === name) ?? {};
  const installed = installedExtensions(context.catalog).find(({ object }) => object.name === extension);
  return inSchema(context, installed?.schemaName ?? "pg_catalog", name);
}

/** For a relation of `pg_catalog`, of `information_schema`, or of an extension. */
export function virtualName(context: NameContext, schema: string | undefined, name: string): string {
  const view = extensionViews(context.catalog).find((it) => it.name === name);
  return view === undefined
    ? qualifiedName(schema === undefined ? [name] : [schema, name])
    : inSchema(context, view.schema, name);
}

/** Without a typmod, `character` and `bit` would mean a length of 1. */
const unlimited: Readonly<Record<string, string>> = { bpchar: "bpchar", bit: '"bit"' };

export function typeName(context: NameContext, type: SqlType, typmod = -1): string {
  if (type.kind === "array" && type.element !== undefined) return `${typeName(context, type.element, typmod)}[]`;
  if (type.schema === "pg_catalog") return (typmod < 0 ? unlimited[type.name] : undefined) ?? type.nameWith(typmod);
  const { types } = context.catalog;
  const first = ["pg_catalog", ...context.searchPath].find((schema) => types.byName(type.name, schema) !== undefined);
  const modifiers = typmod < 0 ? "" : (/\([^()]*\)$/.exec(type.nameWith(typmod))?.[0] ?? "");
  return qualifiedName(first === type.schema ? [type.name] : [type.schema, type.name]) + modifiers;
}

/** The schema of the function or operator `name` among `objects`, if the search path does not find it there. */
export function hiddenSchemaOf(
  { catalog, searchPath }: NameContext,
  name: string,
  objects: readonly Oid[],
): string | undefined {
  const positionOf = (schema: Oid): number => searchPath.indexOf(catalog.schemaOf(schema)?.name ?? "");
  for (const oid of objects) {
    const extension = extensionOfMember(catalog, oid);
    const object = extension?.object ?? catalog.objectOf(oid);
    if (object === undefined || !("schema" in object) || object.schema === SYSTEM_SCHEMA) continue;
    if (extension === undefined ? object.name !== name : extension.contents.functionOf(oid)?.name !== name) continue;
    const position = positionOf(object.schema);
    const isShadowed = catalog
      .routines(name)
      .some(({ schema }) => positionOf(schema) >= 0 && positionOf(schema) < position);
    const isHidden = position < 0 || isShadowed || (object.kind === "routine" && hasBuiltinTwin(catalog, object));
    return isHidden ? catalog.schemaOf(object.schema)?.name : undefined;
  }
  return undefined;
}

/** A call without a schema would find the built-in function. */
function hasBuiltinTwin({ types }: NameContext["catalog"], routine: Routine): boolean {
  const own = inputTypesOf(routine).map((oid) => types.byOid(oid)?.name);
  return functionsNamed(routine.name).some((it) => it.arguments.join() === own.join());
}

/** `objects`: what the binder resolved the call to. It reports nothing for a built-in function. */
export function functionName(context: NameContext, name: string, objects: readonly Oid[]): string {
  const schema = hiddenSchemaOf(context, name, objects);
  return qualifiedName(schema === undefined ? [name] : [schema, name]);
}

export function operatorName(context: NameContext, name: string, objects: readonly Oid[]): string {
  const own = objects.map((oid) => context.catalog.objectOf(oid)).find((it) => it?.kind === "operator");
  const schema = own === undefined ? hiddenSchemaOf(context, name, objects) : hiddenSchemaOfOperator(context, own);
  return schema === undefined ? name : `OPERATOR(${quoteIdentifier(schema)}.${name})`;
}

function hiddenSchemaOfOperator({ catalog, searchPath }: NameContext, operator: UserOperator): string | undefined {
  const { oid, name, schema } = operator;
  const twins = builtins("operators").byName.get(name) ?? [];
  const isVisible =
    visibleOperators(catalog, searchPath, name).some((it) => it.oid === oid) &&
    !twins.some(({ detail }) => detail === detailOf(operator));
  return isVisible ? undefined : catalog.schemaOf(schema)?.name;
}

/** `public.===(integer,text)`, as `regoperator` prints it. */
export function operatorSignature(context: NameContext, operator: UserOperator): string {
  const schema = hiddenSchemaOfOperator(context, operator);
  const types = [operator.left, operator.right].map((oid) => {
    const type = context.catalog.types.byOid(oid);
    return type === undefined ? "NONE" : typeName(context, type);
  });
  return `${schema === undefined ? "" : `${quoteIdentifier(schema)}.`}${operator.name}(${types.join()})`;
}

export function collationName(context: NameContext, id: CollationId): string {
  const object = typeof id === "number" ? context.catalog.objectOf(id) : undefined;
  if (object?.kind !== "collation") return quoteIdentifier(String(id));
  const isVisible = findCollation(context.catalog, [object.name], context.searchPath) === id;
  return isVisible ? quoteIdentifier(object.name) : fullName(context, object);
}
