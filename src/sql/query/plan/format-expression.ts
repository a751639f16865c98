/** Expressions as EXPLAIN shows them. */
import type { SqlEnvironment } from "../../values/sql-environment.ts";
import type { Expression, SortKey } from "../bound/bound-tree.ts";
import type { ExplainDetail } from "../run/operator.ts";

export interface FormatContext {
  readonly environment: SqlEnvironment;
  /** `SubPlan 1`, for each subquery that the plan shows. */
  readonly subplanNames: ReadonlyMap<Expression, string>;
}

function formatExpression(e: Expression, context: FormatContext): string {
  const format = (child: Expression): string => formatExpression(child, context);
  const list = (args: readonly Expression[]): string => args.map(format).join(", ");
  switch (e.type) {
    case "constant": {
      if (e.value === null) return "NULL";
      const text = e.dataType.textOf(e.value, context.environment);
      if (["int4", "float8", "numeric"].includes(e.dataType.name) && !text.startsWith("-")) return text;
      if (e.dataType.name === "bool") return text === "t" ? "true" : "false";
      return `'${text.replaceAll("'", "''")}'::${e.dataType.nameWith(e.typmod)}`;
    }
    case "parameter":
      return `$${e.index + 1}`;
    case "variable":
      return e.variable.tableName === undefined ? e.variable.name : `${e.variable.tableName}.${e.variable.name}`;
    case "call": {
      const [left, right] = e.args;
      const isOperator = !/^\w/.test(e.call.name);
      if (isOperator && left !== undefined && right !== undefined)
        return `(${format(left)} ${e.call.name} ${format(right)})`;
      if (isOperator && left !== undefined) return `(${e.call.name} ${format(left)})`;
      return `${e.call.name}(${list(e.args)})`;
    }
    case "session-call":
      return `${e.call.name}(${list(e.args)})`;
    case "cast":
    case "apply-typmod":
    case "relabel":
      return `(${format(e.argument)})::${e.dataType.nameWith(e.typmod)}`;
    case "and":
    case "or":
      return `(${e.args.map(format).join(e.type === "and" ? " AND " : " OR ")})`;
    case "not":
      return `(NOT ${format(e.argument)})`;
    case "is-null":
      return `(${format(e.argument)} IS ${e.isNegated ? "NOT " : ""}NULL)`;
    case "is":
      return `(${format(e.argument)} IS ${e.isNegated ? "NOT " : ""}${e.value === null ? "UNKNOWN" : String(e.value).toUpperCase()})`;
    case "case": {
      const branches = e.branches.map(({ when, result }) => `WHEN ${format(when)} THEN ${format(result)}`);
      return `CASE ${branches.join(" ")} ELSE ${format(e.otherwise)} END`;
    }
    case "coalesce":
      return `COALESCE(${list(e.args)})`;
    case "min-max":
      return `${e.isGreatest ? "GREATEST" : "LEAST"}(${list(e.args)})`;
    case "distinct":
      return `(${format(e.left)} IS ${e.isNegated ? "NOT " : ""}DISTINCT FROM ${format(e.right)})`;
    case "array":
      return `ARRAY[${list(e.args)}]`;
    case "row":
      return `ROW(${list(e.args)})`;
    case "field":
      return `(${format(e.argument)}).f${e.index + 1}`;
    case "subscript":
      return `${format(e.argument)}${e.subscripts.map(({ isSlice, lower, upper }) => `[${isSlice ? `${lower === undefined ? "" : format(lower)}:` : ""}${upper === undefined ? "" : format(upper)}]`).join("")}`;
    case "quantified":
      return `(${format(e.left)} ${e.call.name} ${e.isAll ? "ALL" : "ANY"} (${format(e.array)}))`;
    case "let":
      return `(LET ${e.variable.name} = ${format(e.value)} IN ${format(e.body)})`;
    case "subquery":
      return `${e.kind === "exists" ? "EXISTS" : ""}(${context.subplanNames.get(e) ?? "SubPlan"})`;
  }
}

export function formatDetail([name, detail]: ExplainDetail, context: FormatContext): string {
  if (typeof detail === "string") return detail;
  const parts = detail.map((part) =>
    "expression" in part ? formatKey(part, context) : formatExpression(part, context),
  );
  return parts.join(name.endsWith("Cond") ? " AND " : ", ");
}

function formatKey({ expression, isDescending, nullsFirst }: SortKey, context: FormatContext): string {
  const nulls = nullsFirst === isDescending ? "" : nullsFirst ? " NULLS FIRST" : " NULLS LAST";
  return `${formatExpression(expression, context)}${isDescending ? " DESC" : ""}${nulls}`;
}
