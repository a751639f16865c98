/** The names of objects in SQL text: qualified with their schema, unless the current search path finds them. */
import type { Oid } from "../catalog/relation.ts";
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

/** `names`: as the author wrote them, with the search path `authorPath`. */
export function functionName(_context: NameContext, names: readonly string[], _authorPath: readonly string[]): string {
  return qualifiedName(names[0] === "pg_catalog" ? names.slice(1) : names);
}

export function operatorName(_context: NameContext, names: readonly string[], _authorPath: readonly string[]): string {
  const [name = "", schema = "pg_catalog"] = names.toReversed();
  return schema === "pg_catalog" ? name : `OPERATOR(${quoteIdentifier(schema)}.${name})`;
}
