/**
 * Literals in stored expressions and views. PostgreSQL stores their values, but we store SQL text that is parsed again
 * for each plan. So the text must mean the same in every session: `'2020-01-01'` as a timestamptz is stored as
 * `'2020-01-01 00:00:00+00'`, and `'now'` as the time of the statement. Otherwise sessions in different time zones
 * would disagree on which rows a partial index contains.
 */
import type { Catalog } from "../catalog/catalog.ts";
import { changedSince } from "../catalog/catalog-indexes.ts";
import { affectedSince } from "../catalog/name-mentions.ts";
import type { CatalogObject, Oid, StoredExpression, Table } from "../catalog/relation.ts";
import { ownSearchObjects } from "../catalog/text-search.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import type { Literal, PlanContext } from "../query/query-plan.ts";
import { hasState, notSupported, SqlError } from "../sql-error.ts";
import { as, replaceNode } from "../syntax/node-tag.ts";
import { hasPart } from "../values/domain-type.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import { baseTypeOf, type SqlType } from "../values/sql-type.ts";
import type { DdlContext } from "./ddl-context.ts";
import { rewritten } from "./stored-names.ts";
import { literalsOf, putChanged, type SqlOwner, storedSqlOf } from "./stored-sql.ts";

/** Returns a literal's replacement text, or undefined to keep it. */
type Replace = (literal: Literal, text: string) => string | undefined;

function withLiterals(
  context: PlanContext,
  stored: StoredExpression,
  owner: SqlOwner,
  replace: Replace,
): StoredExpression {
  const literals = literalsOf(context, stored, owner);
  if (literals.size === 0) return stored;
  return rewritten(stored, owner.table === undefined ? "query" : "expression", (node) => {
    const { sval: constant, location = 0 } = as(node, "A_Const") ?? {};
    const literal = literals.get(location);
    const text = literal && constant?.sval !== undefined ? replace(literal, constant.sval) : undefined;
    if (constant === undefined || text === undefined || text === constant.sval) return false;
    constant.sval = text;
    return true;
  });
}

/** The qualified name, if the literal is a text search configuration or dictionary that is not built in. */
function searchObjectName(catalog: Catalog, { type, value }: Pick<Literal, "type" | "value">): string | undefined {
  if (type.name !== "regconfig" && type.name !== "regdictionary") return undefined;
  const found = ownSearchObjects(catalog).find(({ oid }) => oid === value);
  return found && [catalog.schemaOf(found.schema)?.name ?? "pg_catalog", found.name].map(quoteIdentifier).join(".");
}

const dependsOnSettings = (type: SqlType): boolean => type.category === "D" || baseTypeOf(type).hasStableText === true;

/** A literal that is compared with a column gets the column's new type. */
function hasRetypedColumn(old: CatalogObject, object: CatalogObject): boolean {
  if (old.kind !== "table" || object.kind !== "table") return false;
  const types = new Map(old.columns.map(({ number, type }) => [number, type]));
  return object.columns.some(({ number, type }) => (types.get(number) ?? type) !== type);
}

/** For output that is parsed again: it loses no digit, and means the same in every session. */
export const withExactText = (environment: SqlEnvironment): SqlEnvironment => ({
  ...environment,
  settings: { ...environment.settings, dateStyle: "ISO", intervalStyle: "postgres", extraFloatDigits: 1 },
});

/** Input rejects an offset of 16 hours or more, which a session can have. Fails with 22009 for a `timetz` with one. */
function parsableText({ type, value }: Pick<Literal, "type" | "value">, environment: SqlEnvironment): string {
  const text = type.textOf(value, environment);
  try {
    type.parse(text, -1, environment);
    return text;
  } catch (error) {
    if (!hasState(error, "22009") || environment.settings.timeZone === "UTC") throw error;
    return parsableText({ type, value }, { ...environment, settings: { ...environment.settings, timeZone: "UTC" } });
  }
}

/** The default of a serial column. Its only literal is a `regclass`, which is never rewritten. */
const SERIAL_DEFAULT = /^nextval\('[^']*'::regclass\)$/;

/** Rewrites date and time literals in explicit form, in the expressions added or retyped since `before`. */
export function freezeTimeLiterals(ddl: DdlContext, before: Catalog): void {
  const context = ddl.plan;
  const { environment } = context;
  const iso = withExactText(environment);
  const replace: Replace = ({ type, value }, text) => {
    // The names of text search objects are looked up with the search path of the session.
    const name = searchObjectName(context.catalog, { type, value });
    if (name !== undefined) return name;
    // Roles belong to the cluster, so a rename could not update the text.
    if (type.name === "regrole") throw new SqlError("0A000", "constant of the type regrole cannot be used here");
    // With the IntervalStyle sql_standard, a leading minus applies to all fields.
    const hasSign = text.includes("-") && hasPart(type, ({ category }) => category === "T");
    return hasSign || hasPart(type, dependsOnSettings) ? parsableText({ type, value }, iso) : undefined;
  };
  for (const object of changedSince(before, context.catalog)) {
    const old = before.objectOf(object.oid);
    const kept = old === undefined || hasRetypedColumn(old, object) ? [] : storedSqlOf(old);
    const known = new Set(kept.map(([stored]) => stored));
    const freeze = (stored: StoredExpression, owner: SqlOwner): StoredExpression =>
      known.has(stored) || SERIAL_DEFAULT.test(stored.sql) ? stored : withLiterals(context, stored, owner, replace);
    putChanged(ddl, freeze, [object]);
  }
}

/**
 * Renames a label in literals of the enum `oid`, of its domains, and of arrays of them. `before` has the old label.
 * Strings that merely look like the label are unchanged.
 */
export function propagateLabelRename(
  ddl: DdlContext,
  before: Catalog,
  oid: Oid,
  names: { from: string; to: string },
): void {
  const { environment } = ddl.plan;
  const isEnum = (type: SqlType | undefined): boolean => type !== undefined && baseTypeOf(type).oid === oid;
  const replace: Replace = ({ type, value }, text) => {
    if (isEnum(type)) return text === names.from ? names.to : undefined;
    if (!isEnum(baseTypeOf(type).element)) {
      if (!hasPart(type, isEnum) || !text.includes(names.from)) return undefined;
      throw notSupported("renaming a label that a composite or range literal of a table or view contains");
    }
    const quoted = `"${names.to.replaceAll(/["\\]/g, "\\$&")}"`;
    const labelOf = (item: string): string =>
      item.startsWith('"') ? item.slice(1, -1).replaceAll(/\\(.)/g, "$1") : item;
    const items = /"(?:[^"\\]|\\.)*"|[^{},"]+/g;
    const rename = (item: string): string => (item !== "NULL" && labelOf(item) === names.from ? quoted : item);
    return type.textOf(value, environment).replace(items, rename);
  };
  const old: PlanContext = { ...ddl.plan, catalog: before };
  putChanged(
    ddl,
    (stored, owner) => withLiterals(old, stored, owner, replace),
    affectedSince(before, ddl.change.catalog),
  );
}

/**
 * Before a column changes between two string types: casts the string literals of an expression to their present types.
 * Otherwise `CHECK (a <> 'x')` would begin to ignore case when `a` becomes `citext`.
 */
export function withTypedStrings(context: PlanContext, stored: StoredExpression, table: Table): StoredExpression {
  const literals = new Map(literalsOf(context, stored, { table }));
  return rewritten(stored, "expression", (node) => {
    literals.delete(as(as(node, "TypeCast")?.arg, "A_Const")?.location ?? -1); // a cast is visited before its argument
    const constant = as(node, "A_Const");
    const type = literals.get(constant?.location ?? -1)?.type;
    if (constant === undefined || (type?.element ?? type)?.category !== "S" || type === undefined) return false;
    literals.delete(constant.location ?? -1);
    const { schema, name } = type.element ?? type;
    const typeName = {
      names: [schema, name].map((sval) => ({ String: { sval } })),
      typemod: -1,
      ...(type.element && { arrayBounds: [{ Integer: { ival: -1 } }] }),
    };
    replaceNode(node, { TypeCast: { arg: { A_Const: constant }, typeName } });
    return true;
  });
}
