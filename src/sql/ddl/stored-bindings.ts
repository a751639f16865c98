/** Binds the stored SQL of one owner: to record its bindings, to list its dependencies, or to free it of them. */
import { type Bindings, BindingsRecorder, searchPathOf } from "../catalog/bindings.ts";
import { extensionOfMember } from "../catalog/extensions.ts";
import { type CatalogObject, type StoredExpression, TEMPORARY_SCHEMA } from "../catalog/relation.ts";
import { expressionText } from "../definitions/expression-text.ts";
import type { DefinitionOptions } from "../definitions/printer.ts";
import { viewText } from "../definitions/query-text.ts";
import { bodyPartText } from "../definitions/routine-bodies.ts";
import { bindTriggerCondition, originOf } from "../dml/trigger-condition.ts";
import { isPolymorphic } from "../functions/common-type.ts";
import { binders } from "../query/bind/binders.ts";
import { Binding } from "../query/bind/binding.ts";
import { scanOf } from "../query/bind/from.ts";
import { parseBodyText } from "../query/bind/routine-variables.ts";
import { bindPolicy } from "../query/bind/row-security.ts";
import { NameScope } from "../query/bind/scope.ts";
import { sharedTree } from "../query/bind/stored-expressions.ts";
import { withinSteps } from "../query/bound/planning-steps.ts";
import { type Definition, forStored, type PlanContext } from "../query/query-plan.ts";
import { bindOverTable } from "../query/table-expressions.ts";
import { SqlError } from "../sql-error.ts";
import { textOfDefinition } from "../syntax/deparse.ts";
import { as } from "../syntax/node-tag.ts";
import { parseStatements } from "../syntax/parse-statement.ts";
import { parseStored } from "../syntax/stored-text.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { Dependency } from "./object-kind.ts";
import { planBodyStatement } from "./routines/validation.ts";
import { valueUse } from "./stored-expression.ts";
import { isStatement, type SqlOwner, storedSqlOf } from "./stored-sql.ts";

/** A statement resolves `'t'::regclass` in the catalog that it began with. The result does so in `context.catalog`. */
export function withOwnNames(context: PlanContext): PlanContext {
  const { catalog, environment, searchPath } = context;
  const names = environment.names.withCatalog?.(catalog).withPath?.(searchPath) ?? environment.names;
  return { ...context, environment: { ...environment, names } };
}

/** For output that is parsed again: it loses no digit, and means the same in every session. */
export const withExactText = (environment: SqlEnvironment): SqlEnvironment => ({
  ...environment,
  settings: { ...environment.settings, dateStyle: "ISO", intervalStyle: "postgres", extraFloatDigits: 1 },
});

export interface Recording extends Pick<Definition, "literals"> {
  readonly recorder: BindingsRecorder;
  /** Set if it could be bound only in part. */
  readonly error?: SqlError;
}

/** Binds the text in the scope in which it runs, without the views and domains that it uses. */
export function record(given: PlanContext, stored: StoredExpression, owner: SqlOwner): Recording {
  const { table, column, part, body } = owner;
  const recording = { recorder: new BindingsRecorder(), literals: new Map() };
  const plain = { ...given, authority: undefined, routineAuthority: undefined, parameterTypes: [] };
  const contextFor = (text: string): PlanContext => withOwnNames(forStored(plain, stored, text, recording));
  const bindingFor = (text: string): Binding => new Binding({ ...contextFor(text), skipsViews: true }, text, binders);
  const bind = (): unknown => {
    if (body !== undefined)
      return parseBodyText(body, stored).map((it) => planBodyStatement(contextFor(it.text), body, it));
    if (table === undefined) {
      const select = as(parseStatements(stored.sql)[0]?.node, "SelectStmt") ?? {};
      return binders.query(bindingFor(stored.sql), new NameScope(undefined), select);
    }
    const { node, text } = sharedTree(stored.sql);
    const binding = bindingFor(text);
    if (part === "policy") return bindPolicy(binding, table, scanOf(binding, table, table.name).columns, node);
    if (part === "trigger") return bindTriggerCondition(binding, originOf(given.catalog, table, owner), node);
    const isTyped = column !== undefined && !isPolymorphic(given.catalog.types.byOid(column.type)?.name ?? "");
    return bindOverTable(binding, table, node, isTyped ? valueUse(given, column, "UPDATE") : { clause: "UPDATE" });
  };
  try {
    withinSteps(bind);
    return recording;
  } catch (error) {
    if (!(error instanceof SqlError) || error.sqlState.startsWith("57")) throw error;
    return { ...recording, error };
  }
}

/** Equal for two texts or catalogs if all names refer to the same. undefined: it cannot be bound. */
export function meaningOf(context: PlanContext, stored: StoredExpression, owner: SqlOwner): string | undefined {
  const { recorder, error } = record(context, stored, owner);
  // Text that is merely too complex may be bound successfully later, and must be correct then.
  if (error?.sqlState === "54001") throw error;
  return error === undefined ? JSON.stringify(recorder.trail) : undefined;
}

export function bindingsOf(
  { catalog }: PlanContext,
  { searchPath }: StoredExpression,
  { body }: SqlOwner,
  { recorder }: Pick<Recording, "recorder">,
): Bindings {
  const path = searchPath.flatMap((name) => (name === TEMPORARY_SCHEMA ? [] : (catalog.schema(name)?.oid ?? name)));
  return { ...recorder.bindings(path), ...(body && { routine: body.name }) };
}

/** What the text needs itself, without what only its views or functions need. */
export function dependenciesOf(
  context: PlanContext,
  stored: StoredExpression | undefined,
  owner: SqlOwner,
): readonly Dependency[] {
  if (stored === undefined) return [];
  const { table, body, reads = [] } = owner;
  const { recorder, error } = stored.bindings === undefined ? record(context, stored, owner) : {};
  const { row, uses = [] } = stored.bindings ?? recorder?.bindings([]) ?? {};
  const own = (row?.columns ?? []).map(([, name]) => table?.columns.find((it) => it.name === name)?.number);
  // A query that cannot be bound may need any column of its relations.
  const possible = (error === undefined ? [] : reads).flatMap((oid) => {
    const relation = context.catalog.relationOf(oid);
    const columns = relation === undefined || relation.kind === "sequence" ? [] : relation.columns;
    return [{ oid }, ...columns.map(({ number }) => ({ oid, column: number }))];
  });
  return [
    ...(table === undefined || table.oid === 0 ? [] : own.map((column) => ({ oid: table.oid, column }))),
    ...uses.flatMap(([oid, column]) => (oid === body?.oid ? [] : { oid, column })),
    ...possible,
  ];
}

/** Those of all the SQL in an object. */
export const sqlDependencies = (context: PlanContext, object: CatalogObject): readonly Dependency[] =>
  storedSqlOf(object).flatMap((it) => dependenciesOf(context, ...it));

/**
 * The text with the current names, to be bound again: in another catalog, by an older node, or after a column
 * has got another type. `showsTypes`: literals and arguments keep their types, as in PostgreSQL's output.
 */
export function withoutBindings(
  context: PlanContext,
  stored: StoredExpression,
  owner: SqlOwner,
  showsTypes = false,
): StoredExpression {
  const { catalog, environment } = context;
  const plain = { sql: stored.sql, searchPath: searchPathOf(catalog, stored) };
  const isSame = (): boolean => meaningOf(context, plain, owner) === meaningOf(context, stored, owner);
  if (!showsTypes && (stored.bindings === undefined || isSame())) return plain;
  // The operators in IN and CASE cannot be qualified.
  const used = dependenciesOf(context, stored, owner);
  const schemas = used.flatMap(({ oid }) => extensionOfMember(catalog, oid)?.schemaName ?? []);
  const plan = withOwnNames({
    ...context,
    searchPath: ["pg_catalog", ...schemas],
    environment: withExactText(environment),
  });
  const text = currentText({ plan, isPretty: false }, stored, owner);
  const { node } = (isStatement(owner) ? parseStatements(text)[0] : undefined) ?? parseStored(text);
  return { sql: textOfDefinition(node), searchPath: [...new Set([...plain.searchPath, ...schemas])] };
}

function currentText(options: DefinitionOptions, stored: StoredExpression, owner: SqlOwner): string {
  const { table, column, part, body } = owner;
  if (body !== undefined) return bodyPartText(options, body, stored, planBodyStatement);
  if (table === undefined) return viewText(options, { query: stored, columns: [] });
  const rows = part === "trigger" ? ["old", "new"] : undefined;
  return expressionText(options, stored, { table, type: column?.type, rows });
}
