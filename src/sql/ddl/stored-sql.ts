/** Finds the SQL text that an object of the catalog stores, and binds it in the scope in which it runs. */
import type { Node } from "@pgsql/types";
import { isDomain, mapDomainExpressions } from "../catalog/domains.ts";
import type { CatalogObject, Column, IndexPart, StoredExpression, Table } from "../catalog/relation.ts";
import type { Routine } from "../catalog/routine.ts";
import { bindTriggerCondition } from "../dml/trigger-condition.ts";
import { isPolymorphic } from "../functions/common-type.ts";
import { quotedName } from "../functions/quote.ts";
import { binders } from "../query/bind/binders.ts";
import { Binding } from "../query/bind/binding.ts";
import { withinSteps } from "../query/bound/planning-steps.ts";
import { planQuery } from "../query/plan-query.ts";
import type { Literal, PlanContext } from "../query/query-plan.ts";
import { planTableExpression } from "../query/table-expressions.ts";
import { viewAsTable } from "../query/view-targets.ts";
import { SqlError } from "../sql-error.ts";
import { as, firstTarget } from "../syntax/node-tag.ts";
import { parseStatements } from "../syntax/parse-statement.ts";
import type { RewriteContext } from "./ddl-context.ts";
import { planBodyStatement } from "./routines/validation.ts";
import { valueUse } from "./stored-expression.ts";

type Target = Pick<Column, "name" | "type" | "typmod">;

/** The place of stored SQL. With a table it is an expression over its rows, and otherwise a statement. */
export interface SqlOwner {
  readonly table?: Table;
  /** The column or parameter that receives the expression's value. */
  readonly column?: Target | undefined;
  /** A policy may have subqueries, and the condition of a trigger reads OLD and NEW. */
  readonly part?: "policy" | "trigger" | undefined;
  /** The routine, if the text belongs to its body. */
  readonly body?: Routine;
}

type MapSql = (stored: StoredExpression, owner: SqlOwner) => StoredExpression;

/** `column`: the column that receives the expression's value. */
type MapExpression = (expression: StoredExpression, column?: Column) => StoredExpression;

/** Maps all expressions of a table: defaults, generated columns, checks, index expressions and index predicates. */
export function mapExpressions(table: Table, map: MapExpression): Table {
  const { partitioning } = table;
  const mapPart = <T extends Pick<IndexPart, "expression">>(part: T): T =>
    part.expression === undefined ? part : { ...part, expression: map(part.expression) };
  return {
    ...table,
    columns: table.columns.map((column) => ({
      ...column,
      ...(column.default === undefined ? {} : { default: map(column.default, column) }),
      ...(column.generated === undefined ? {} : { generated: map(column.generated, column) }),
    })),
    ...(table.triggers && {
      triggers: table.triggers.map((it) => ({ ...it, condition: it.condition && map(it.condition) })),
    }),
    constraints: table.constraints.map((it) => (it.type === "check" ? { ...it, expression: map(it.expression) } : it)),
    ...(partitioning === undefined ? {} : { partitioning: { ...partitioning, key: partitioning.key.map(mapPart) } }),
    indexes: table.indexes.map((index) => ({
      ...index,
      key: index.key.map(mapPart),
      ...(index.where === undefined ? {} : { where: map(index.where) }),
    })),
  };
}

export function expressionsOf(table: Table): readonly StoredExpression[] {
  const found: StoredExpression[] = [];
  mapExpressions(table, (stored) => {
    found.push(stored);
    return stored;
  });
  return found;
}

/** Stores each object in which `map` has changed some SQL. */
export function putChanged(
  ddl: RewriteContext,
  map: MapSql,
  objects: readonly CatalogObject[] = [...ddl.change.catalog.objects()],
): void {
  for (const object of objects) {
    let changes = 0;
    const mapped = mapObject(object, (stored, owner) => {
      const now = map(stored, owner);
      if (now !== stored) changes++;
      return now;
    });
    if (changes > 0) ddl.change.put(mapped);
  }
}

export function storedSqlOf(object: CatalogObject): readonly (readonly [StoredExpression, SqlOwner])[] {
  const found: (readonly [StoredExpression, SqlOwner])[] = [];
  mapObject(object, (stored, owner) => {
    found.push([stored, owner]);
    return stored;
  });
  return found;
}

function mapObject(object: CatalogObject, map: MapSql): CatalogObject {
  if (object.kind === "table") return mapTable(object, map);
  if (object.kind === "routine") return mapRoutine(object, map);
  if (isDomain(object)) return mapDomainExpressions(object, (stored, table, column) => map(stored, { table, column }));
  if (object.kind !== "view") return object;
  const table = viewAsTable(object);
  const triggers = object.triggers?.map((it) => ({
    ...it,
    condition: it.condition && map(it.condition, { table, part: "trigger" }),
  }));
  const columns = object.columns.map((column) =>
    column.default === undefined ? column : { ...column, default: map(column.default, { table, column }) },
  );
  return { ...object, query: map(object.query, {}), columns, ...(triggers && { triggers }) };
}

function mapTable(table: Table, map: MapSql): Table {
  const { materialized, triggers = [] } = table;
  const mapPolicy = (it: StoredExpression | undefined) => it && map(it, { table, part: "policy" });
  const policies = table.policies?.map((it) => ({ ...it, using: mapPolicy(it.using), check: mapPolicy(it.check) }));
  return {
    ...mapExpressions(table, (stored, column) => {
      const isCondition = triggers.some(({ condition }) => condition === stored);
      return map(stored, { table, column, part: isCondition ? "trigger" : undefined });
    }),
    ...(materialized && { materialized: { ...materialized, query: map(materialized.query, {}) } }),
    ...(policies && { policies }),
  };
}

/** The expressions of a routine read no columns. */
const NO_TABLE = { oid: 0, name: "", columns: [] } as unknown as Table;

/** Maps the defaults of a routine, and a body in the standard's syntax. */
function mapRoutine(routine: Routine, map: MapSql): Routine {
  const parameters = routine.parameters.map((it) => {
    const column = { name: it.name, type: it.type, typmod: -1 };
    return it.default === undefined ? it : { ...it, default: map(it.default, { table: NO_TABLE, column }) };
  });
  if (routine.standardBody === undefined) return { ...routine, parameters };
  const { form, searchPath, statements } = routine.standardBody;
  const owner = form === "return" ? { table: NO_TABLE, body: routine } : { body: routine };
  const parts = statements.map((sql) => map({ sql, searchPath }, owner));
  const standardBody = {
    form,
    searchPath: parts[0]?.searchPath ?? searchPath,
    statements: parts.map(({ sql }) => sql),
  };
  return { ...routine, parameters, standardBody };
}

/** The statement that `bindSql` binds. The locations that the binder reports refer to it. */
export function statementText({ catalog }: PlanContext, { sql }: StoredExpression, { table, part }: SqlOwner): string {
  if (table === undefined) return sql;
  if (part !== "policy") return `select ${sql}`;
  const { schema = 0, name = "" } = catalog.tableOf(table.oid) ?? {};
  return `select ${sql} from ${quotedName(catalog.schemaOf(schema)?.name ?? "")}.${quotedName(name)}`;
}

/** Binds the text for the callbacks of `given`. Returns its parse tree, or undefined if this catalog cannot bind it. */
export function bindSql(given: PlanContext, stored: StoredExpression, owner: SqlOwner): Node | undefined {
  const { table, column, part } = owner;
  const body = owner.body && withPath(owner.body, stored.searchPath);
  const context = { ...given, searchPath: stored.searchPath, authority: undefined };
  const text = statementText(context, stored, owner);
  try {
    const [statement] = parseStatements(text);
    const [select, value] = [as(statement?.node, "SelectStmt"), firstTarget(statement?.node)];
    if (body !== undefined && statement !== undefined) planBodyStatement(context, body, statement);
    else if (table === undefined || value === undefined || part === "policy") planQuery(select ?? {}, text, context);
    else if (part === "trigger")
      withinSteps(() => bindTriggerCondition(new Binding(context, text, binders), table, value));
    else {
      const isTyped = column !== undefined && !isPolymorphic(context.catalog.types.byOid(column.type)?.name ?? "");
      const use = isTyped ? valueUse(context, column, "UPDATE") : ({ clause: "UPDATE" } as const);
      planTableExpression(context, table, { node: value, text }, use);
    }
    return statement?.node;
  } catch (error) {
    // Text that is merely too complex may be bound successfully later, and must be correct then.
    if (!(error instanceof SqlError) || error.sqlState === "54001" || error.sqlState.startsWith("57")) throw error;
    return undefined;
  }
}

const withPath = ({ standardBody, ...routine }: Routine, searchPath: readonly string[]): Routine =>
  standardBody === undefined ? routine : { ...routine, standardBody: { ...standardBody, searchPath } };

/** Returns the typed literals by location. Empty if the expression cannot be bound with this catalog. */
export function literalsOf(
  context: PlanContext,
  stored: StoredExpression,
  owner: SqlOwner,
): ReadonlyMap<number, Literal> {
  const literals = new Map<number, Literal>();
  if (!stored.sql.includes("'")) return literals;
  const text = statementText(context, stored, owner);
  const onLiteral = (literal: Literal): void => {
    if (literal.statement === text) literals.set(literal.location, literal); // skip the literals of views that it reads
  };
  if (bindSql({ ...context, onLiteral }, stored, owner) === undefined) literals.clear();
  return literals;
}
