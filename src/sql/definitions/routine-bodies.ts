/** The text of a body in the standard's syntax, with the names that the reader's search path requires. */

import type { Node, RangeVar } from "@pgsql/types";
import { visibleExtensions } from "../catalog/extensions.ts";
import type { Oid } from "../catalog/relation.ts";
import type { Routine } from "../catalog/routine.ts";
import { functionsNamed } from "../functions/function-catalog.ts";
import { BindTrace } from "../query/bind/bind-trace.ts";
import { visibleRoutines } from "../query/bind/routine-resolution.ts";
import { declaredVariables } from "../query/bind/routine-variables.ts";
import { spend, withinSteps } from "../query/bound/planning-steps.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { textOfNode } from "../syntax/deparse.ts";
import { as, namesOf, visit } from "../syntax/node-tag.ts";
import { type ParsedStatement, parseStatements } from "../syntax/parse-statement.ts";
import { expressionText } from "./expression-text.ts";
import type { DefinitionOptions } from "./printer.ts";
import { viewText } from "./query-text.ts";
import { hiddenSchemaOf, type NameContext } from "./sql-names.ts";

/** For one node of a parse tree. */
const PRINTING_STEPS = 10;

/** Plans a statement of the routine's body. */
type PlanStatement = (context: PlanContext, routine: Routine, statement: ParsedStatement) => unknown;

/** undefined for a body in quotes. */
export function standardBodyText(
  options: DefinitionOptions,
  routine: Routine,
  plan: PlanStatement,
): string | undefined {
  const { standardBody } = routine;
  if (standardBody === undefined) return undefined;
  const { searchPath, form, statements } = standardBody;
  const [source = ""] = statements;
  const { catalog } = options.plan;
  const over = (text: string): DefinitionOptions => ({
    ...options,
    plan: { ...options.plan, variables: declaredVariables(catalog.types, routine, text) },
  });
  if (form === "return")
    return `RETURN ${expressionText(over(`SELECT ${source}`), { sql: source, searchPath }, { type: routine.resultType })}`;
  const texts = statements
    .flatMap((sql) => parseStatements(sql))
    .map((statement) => {
      const { node, text: sql } = statement;
      const select = as(node, "SelectStmt");
      const changes = JSON.stringify(node).search(/"(Insert|Update|Delete|Merge)Stmt":/) >= 0;
      if (select !== undefined && !changes) return viewText(over(sql), { query: { sql, searchPath }, columns: [] });
      const trace = new BindTrace();
      plan({ ...options.plan, authority: undefined, trace, onObject: (oid) => trace.object(oid) }, routine, statement);
      for (const [inner, objects] of trace.objects) qualifyOperators(options.plan, inner, objects);
      // A qualified IN repeats its left operand, so nested ones grow exponentially.
      withinSteps(() => visit(node, () => spend(PRINTING_STEPS)));
      visit(node, flatten);
      return ` ${qualifiedText({ catalog, searchPath }, node)};`;
    });
  return `BEGIN ATOMIC\n${texts.map((text) => `${text}\n`).join("")}END`;
}

/** Qualifies the operators of one node that the reader would not find. IN, LIKE and BETWEEN have no syntax for that. */
function qualifyOperators(reader: NameContext, node: Node, objects: readonly Oid[]): void {
  const [link, e] = [as(node, "SubLink"), as(node, "A_Expr")];
  if (e === undefined && link?.testexpr === undefined) return;
  const { kind = "", lexpr, rexpr } = e ?? {};
  const [isBetween, isNegated] = [kind.includes("BETWEEN"), kind.includes("NOT")];
  const name = isBetween ? ">=" : (namesOf(e?.name ?? link?.operName).at(-1) ?? "=");
  const schema = hiddenSchemaOf(reader, name, objects);
  if (schema === undefined) return;
  const qualified = (operator: string): Node[] => [schema, operator].map((sval) => ({ String: { sval } }));
  if (link !== undefined) link.operName = qualified(name);
  if (e !== undefined && /_OP|LIKE/.test(kind))
    Object.assign(e, { kind: kind.endsWith("LIKE") ? "AEXPR_OP" : kind, name: qualified(name) });
  if (lexpr === undefined || (kind !== "AEXPR_IN" && !isBetween)) return;
  const items = as(rexpr, "List")?.items ?? [];
  const compare = (operator: string, item: Node): Node => ({
    A_Expr: { kind: "AEXPR_OP", name: qualified(operator), lexpr, rexpr: item },
  });
  const [low, high] = isNegated ? ["<", ">"] : [">=", "<="];
  const range = (bounds: readonly Node[]): Node =>
    junction(
      isNegated,
      bounds.map((bound, i) => compare(i === 0 ? low : high, bound)),
    );
  const parts = isBetween
    ? [range(items), ...(kind.endsWith("SYM") ? [range(items.toReversed())] : [])]
    : items.map((item) => compare(name, item));
  Reflect.deleteProperty(node, "A_Expr");
  Object.assign(node, junction(isBetween ? !isNegated : name === "=", parts));
}

const junction = (isOr: boolean, args: Node[]): Node =>
  args.length === 1 ? (args[0] as Node) : { BoolExpr: { boolop: isOr ? "OR_EXPR" : "AND_EXPR", args } };

/** The parser reads `(a AND b) AND c` as one list, and the deparser compares its text with the tree. */
function flatten(node: Node): void {
  const { boolop, args = [] } = as(node, "BoolExpr") ?? {};
  const first = as(args[0], "BoolExpr");
  if (first !== undefined && first.boolop === boolop && boolop !== "NOT_EXPR") args.splice(0, 1, ...(first.args ?? []));
}

/** The printers do not know statements that change rows. This qualifies the user-defined names in the fresh `node`. */
function qualifiedText(author: NameContext, node: Node): string {
  const { catalog, searchPath } = author;
  const ctes = new Set<string | undefined>();
  visit(node, (inner) => ctes.add(as(inner, "CommonTableExpr")?.ctename));
  const qualify = (names: Node[] | undefined, schemaOf: (name: string) => string | undefined): void => {
    const schema = names?.length === 1 ? schemaOf(namesOf(names).join()) : undefined;
    if (schema !== undefined) names?.unshift({ String: { sval: schema } });
  };
  const functionSchema = (name: string): string | undefined =>
    functionsNamed(name).length > 0
      ? undefined
      : (catalog.schemaOf(visibleRoutines(author, [name])[0]?.schema ?? 0)?.name ??
        visibleExtensions(catalog, searchPath).find(({ contents }) => contents.named(name).length > 0)?.schemaName);
  const typeSchema = (name: string): string | undefined =>
    catalog.types.byName(name) === undefined
      ? searchPath.find((schema) => catalog.types.byName(name, schema) !== undefined)
      : undefined;
  // Nodes in typed fields have no tag, so relations and types are recognized by their fields.
  visit(node, (inner) => {
    const fields = inner as RangeVar & { readonly names?: Node[]; readonly funcname?: Node[] };
    qualify(fields.funcname, functionSchema);
    qualify(fields.names, typeSchema);
    if (fields.relname === undefined || fields.schemaname !== undefined || ctes.has(fields.relname)) return;
    const schema = catalog.schemaOf(catalog.relation(fields.relname, searchPath)?.schema ?? 0);
    if (schema !== undefined) fields.schemaname = schema.name;
  });
  return textOfNode(node);
}
