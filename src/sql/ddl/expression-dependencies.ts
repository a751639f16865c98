/** The objects that stored SQL needs, found by binding it. Those that only its views or functions need are left out. */
import type { Column, Oid, StoredExpression, Table, View } from "../catalog/relation.ts";
import { binders } from "../query/bind/binders.ts";
import { Binding } from "../query/bind/binding.ts";
import { coerce } from "../query/bind/coercion.ts";
import { NameScope } from "../query/bind/scope.ts";
import { sharedTree, tableScope } from "../query/bind/stored-expressions.ts";
import { withinSteps } from "../query/bound/planning-steps.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { SqlError } from "../sql-error.ts";
import { as } from "../syntax/node-tag.ts";
import { parseStatements } from "../syntax/parse-statement.ts";
import { builtinNameOf, requireType } from "../values/sql-type.ts";
import { type Dependency, dependsOn } from "./object-kind.ts";
import { objectsIn } from "./stored-names.ts";
import { referencesOf } from "./stored-references.ts";

/** The relation whose columns an expression may read, also as `OLD.a` and `NEW.a`. */
interface RowSource {
  readonly oid: Oid;
  readonly name: string;
  readonly columns: readonly Pick<Column, "number" | "name" | "type" | "typmod">[];
  /** Gives a whole-row reference its type. Without it, the type is `record`. */
  readonly relation?: Table;
}

/** The row that a policy or the condition of a trigger reads. Its type takes part in the choice of a function. */
export const typedRow = (source: Table | View): RowSource =>
  source.kind === "table" ? { ...source, relation: source } : source;

/** The types, functions, relations and columns that an expression uses. */
export function expressionDependencies(
  context: PlanContext,
  stored: StoredExpression,
  table: RowSource = { oid: 0, name: "", columns: [] },
  targetType?: Oid,
): readonly Dependency[] {
  const { node, text } = sharedTree(stored.sql);
  const found = boundDependencies(context, stored, text, (binding) => {
    const variables = table.columns.map(({ name, type, typmod, number }) =>
      binding.variable(name, requireType(context.catalog.types, type), typmod, {
        tableName: table.name,
        tableOid: table.oid,
        columnNumber: number,
      }),
    );
    const scope = tableScope(table.name, variables);
    const rows = ["old", "new"].filter((name) => name !== table.name);
    const currentSchema = context.catalog.schemaOf(context.catalog.tableOf(table.oid)?.schema ?? 0)?.name;
    const typed = table.relation && { relation: table.relation };
    scope.tables = scope.tables.flatMap((own) => [
      { ...own, ...typed, currentSchema },
      ...rows.map((name) => ({ ...own, ...typed, name, hasPlainColumns: false })),
    ]);
    const bound = binders.expression(binding, scope, node);
    // A literal for a column of a type such as regclass names an object.
    const target = context.catalog.types.byOid(targetType ?? 0);
    if (target !== undefined && builtinNameOf(target).startsWith("reg"))
      coerce(binding, bound, target, { context: "assignment" });
  });
  return [...(found ?? []), ...namedIn(context, stored, "expression", found === undefined)];
}

/** `reads`: a query that cannot be bound may need any column of these relations. */
export function queryDependencies(
  context: PlanContext,
  stored: StoredExpression,
  reads: readonly Oid[] = [],
): readonly Dependency[] {
  const select = as(parseStatements(stored.sql)[0]?.node, "SelectStmt");
  const found =
    select &&
    boundDependencies(context, stored, stored.sql, (binding) => {
      binders.query(binding, new NameScope(undefined), select);
    });
  const allOf = (oid: Oid): readonly Dependency[] => {
    const relation = context.catalog.relationOf(oid);
    const columns = relation === undefined || relation.kind === "sequence" ? [] : relation.columns;
    return [{ oid }, ...columns.map(({ number }) => ({ oid, column: number }))];
  };
  return [...(found ?? reads.flatMap(allOf)), ...namedIn(context, stored, "query", found === undefined)];
}

/** The sequences in calls such as `nextval('s')`, and with `hasTypes` also the types, without binding. */
function namedIn(
  { catalog }: PlanContext,
  stored: StoredExpression,
  kind: "expression" | "query",
  hasTypes: boolean,
): readonly Dependency[] {
  if (!hasTypes && !stored.sql.includes("val(")) return [];
  const oids = [...objectsIn(catalog, stored, kind)];
  return dependsOn(...oids.filter((oid) => hasTypes || catalog.objectOf(oid)?.kind === "sequence"));
}

/** undefined if the text cannot be bound with this catalog. */
function boundDependencies(
  context: PlanContext,
  { searchPath }: StoredExpression,
  text: string,
  bind: (binding: Binding) => void,
): readonly Dependency[] | undefined {
  const found = new Map<string, Dependency>();
  const add = (oid: Oid, column?: number): void => {
    if (oid !== 0 && binding.text === text) found.set(`${oid}.${column ?? 0}`, { oid, column });
  };
  const tracking: PlanContext = {
    ...context,
    searchPath,
    skipsViews: true,
    onRelation: (_, oid) => add(oid),
    onColumn: ({ tableOid, columnNumber }) => add(tableOid, columnNumber > 0 ? columnNumber : undefined),
    onObject: (oid) => add(oid),
    onLiteral(literal) {
      for (const oid of [literal.type.oid, ...referencesOf(literal)]) add(oid);
    },
  };
  const binding: Binding = new Binding(tracking, text, binders);
  try {
    withinSteps(() => bind(binding));
  } catch (error) {
    if (!(error instanceof SqlError) || error.sqlState.startsWith("57")) throw error;
    return undefined;
  }
  return [...found.values()];
}
