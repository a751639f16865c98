/** `pg_get_expr`, `pg_get_viewdef`, `pg_get_indexdef` and `pg_get_constraintdef`. `definitions/` prints the text. */
import type { Catalog } from "../catalog/catalog.ts";
import { extensionViews } from "../catalog/extensions.ts";
import type { Oid, Table } from "../catalog/relation.ts";
import { columnsOf } from "../catalog/system-relations.ts";
import { systemRelationOf } from "../catalog/system-relations.ts";
import { expressionText } from "../definitions/expression-text.ts";
import type { DefinitionOptions } from "../definitions/printer.ts";
import { viewText } from "../definitions/query-text.ts";
import { fullName } from "../definitions/sql-names.ts";
import { constraintText, indexText } from "../definitions/table-definitions.ts";
import type { SessionExecution } from "../execution/session-context.ts";
import { oidOfName } from "../values/name-types.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { parseNodeTree } from "./node-tree.ts";
import { planContextOf } from "./plan-context.ts";
import { type SystemCall, type SystemFunction, type SystemPart, systemFunction } from "./system-part.ts";

export const definitionOptions = (execution: SessionExecution, isPretty: SqlValue = false): DefinitionOptions => ({
  plan: planContextOf(execution),
  isPretty: isPretty === true,
});

export function treeText(execution: SessionExecution, value: string, oid: Oid, isPretty: SqlValue = false): string {
  const tree = parseNodeTree(value);
  if ("text" in tree) return tree.text;
  const relation = execution.catalog.relationOf(oid);
  const table = relation?.kind === "sequence" ? undefined : relation;
  const options = definitionOptions(execution, isPretty);
  return tree.expressions.map((expression) => expressionText(options, expression, { ...tree, table })).join(", ");
}

export function viewDefinition(execution: SessionExecution, oid: Oid, isPretty: SqlValue = false): string | null {
  const view = execution.catalog.relationOf(oid);
  if (view === undefined) return extensionViewDefinition(execution.catalog, oid);
  const query = view.kind === "view" ? view.query : view.kind === "table" ? view.materialized?.query : undefined;
  if (view.kind === "sequence" || query === undefined) return null;
  return viewText(definitionOptions(execution, isPretty), { query, columns: view.columns });
}

/** As in PostgreSQL, where the view of pg_stat_statements selects from the function of the same name. */
function extensionViewDefinition(catalog: Catalog, oid: Oid): string | null {
  const view = extensionViews(catalog).find((it) => it.oid === oid);
  if (view === undefined) return null;
  const columns = columnsOf(view).map(({ name }) => name);
  const selected = columns.map((column) => `${view.name}.${column}`).join(",\n    ");
  return ` SELECT ${selected}\n   FROM ${view.name}(true) ${view.name}(${columns.join(", ")});`;
}

const tableOf = (catalog: Catalog, oid: unknown): Table | undefined =>
  typeof oid === "number" ? catalog.tableOf(oid) : undefined;

function indexDefinition(call: SystemCall, oid: Oid, column: SqlValue = 0, isPretty: SqlValue = false): string | null {
  const table = tableOf(call.catalog, call.first("pg_index", "indexrelid", oid)?.["indrelid"]);
  const index = table?.indexes.find((it) => it.oid === oid);
  if (table === undefined || index === undefined) return null;
  return indexText(definitionOptions(call.execution, isPretty), table, index, Number(column));
}

/** The row of a constraint that no table has, such as a domain's, carries its text in the property `definition`. */
function constraintDefinition(call: SystemCall, oid: Oid, isPretty: SqlValue = false): string | null {
  const row = call.first("pg_constraint", "oid", oid);
  const definition = row?.[isPretty === true ? "prettyDefinition" : "definition"] ?? row?.["definition"];
  if (typeof definition === "function") return definition(call.execution) as string; // by that convention
  const table = tableOf(call.catalog, row?.["conrelid"]);
  const constraint = table?.constraints.find((it) => it.oid === oid);
  if (table === undefined || constraint === undefined) return null;
  return constraintText(definitionOptions(call.execution, isPretty), table, constraint);
}

const overloads = (
  name: string,
  lists: readonly string[],
  evaluate: SystemFunction["evaluate"],
): readonly SystemFunction[] => lists.map((list) => systemFunction(`${name}(${list}) text`, evaluate));

/** pg_dump passes the OID of `pg_type` with the default of a domain. */
const isMissing = (catalog: Catalog, oid: Oid): boolean =>
  oid !== 0 && (catalog.objectOf(oid) ?? systemRelationOf(oid)) === undefined;

export const definitionPart: SystemPart = {
  functions: [
    ...overloads(
      "pg_get_expr",
      ["pg_node_tree, oid", "pg_node_tree, oid, bool"],
      ({ execution }, tree: string, oid: Oid, isPretty?: SqlValue) =>
        isMissing(execution.catalog, oid) ? null : treeText(execution, tree, oid, isPretty),
    ),
    ...overloads("pg_get_viewdef", ["text", "text, bool"], ({ execution }, name: string, isPretty?: SqlValue) =>
      viewDefinition(execution, oidOfName("regclass", name, execution.environment), isPretty),
    ),
    ...overloads("pg_get_viewdef", ["oid", "oid, bool", "oid, int4"], ({ execution }, oid: Oid, form?: SqlValue) =>
      viewDefinition(execution, oid, form === true || typeof form === "number"),
    ),
    ...overloads("pg_get_indexdef", ["oid", "oid, int4, bool"], indexDefinition),
    ...overloads("pg_get_constraintdef", ["oid", "oid, bool"], constraintDefinition),
    // There are no rules other than those of views.
    ...overloads("pg_get_ruledef", ["oid", "oid, bool"], (call, rule: Oid, isPretty?: SqlValue) => {
      const { execution, catalog } = call;
      const oid = Number(call.first("pg_rewrite", "oid", rule)?.["ev_class"] ?? 0);
      const [view, query] = [catalog.relationOf(oid), viewDefinition(execution, oid, isPretty)];
      if (view === undefined || query === null) return null;
      return `CREATE RULE "_RETURN" AS\n    ON SELECT TO ${fullName(planContextOf(execution), view)} DO INSTEAD ${query}`;
    }),
  ],
};
