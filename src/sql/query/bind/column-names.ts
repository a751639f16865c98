/**
 * Derives the name of a result column that has no alias.
 * Source  PostgreSQL 15, src/backend/parser/parse_target.c, FigureColnameInternal().
 */
import type { Node, SubLink } from "@pgsql/types";
import { type NodeTag, nameOf, namesOf, tagOf } from "../../syntax/node-tag.ts";

type SubqueryNames = ReadonlyMap<SubLink, string> | undefined;

/** `subqueries`: the column names of bound subqueries. The text of `(SELECT * FROM t)` does not show its name. */
export function columnName(node: Node, subqueries?: SubqueryNames): string {
  return guess(node, subqueries)?.name ?? "?column?";
}

/** `isStrong`: a cast does not replace the name with that of its type. */
function guess(
  node: Node | undefined,
  subqueries: SubqueryNames,
): { readonly name: string; readonly isStrong: boolean } | undefined {
  const strong = (name: string): ReturnType<typeof guess> => ({ name, isStrong: true });
  if (node === undefined) return undefined;
  if ("ColumnRef" in node) return strong(namesOf(node.ColumnRef.fields).findLast((name) => name !== "") ?? "?column?");
  if ("A_Indirection" in node) {
    const field = node.A_Indirection.indirection?.findLast((part) => "String" in part);
    return field === undefined ? guess(node.A_Indirection.arg, subqueries) : strong(nameOf(field));
  }
  if ("FuncCall" in node) return strong(nameOf(node.FuncCall.funcname?.at(-1)));
  if ("A_Expr" in node) return node.A_Expr.kind === "AEXPR_NULLIF" ? strong("nullif") : undefined;
  if ("TypeCast" in node) {
    const inner = guess(node.TypeCast.arg, subqueries);
    if (inner?.isStrong === true) return inner;
    const type = nameOf(node.TypeCast.typeName?.names?.at(-1));
    return { name: type, isStrong: false };
  }
  if ("CollateClause" in node) return guess(node.CollateClause.arg, subqueries);
  if ("GroupingFunc" in node) return strong("grouping");
  if ("SubLink" in node) {
    const { subLinkType, subselect } = node.SubLink;
    if (subLinkType === "EXISTS_SUBLINK") return strong("exists");
    if (subLinkType === "ARRAY_SUBLINK") return strong("array");
    if (subLinkType !== "EXPR_SUBLINK" || subselect === undefined || !("SelectStmt" in subselect)) return undefined;
    const bound = subqueries?.get(node.SubLink);
    if (bound !== undefined) return strong(bound);
    let select = subselect.SelectStmt;
    while (select.larg !== undefined) select = select.larg;
    const target = select.targetList?.[0];
    if (target === undefined || !("ResTarget" in target)) {
      return select.valuesLists === undefined ? undefined : strong("column1");
    }
    return strong(target.ResTarget.name ?? guess(target.ResTarget.val, subqueries)?.name ?? "?column?");
  }
  if ("CaseExpr" in node) {
    const inner = guess(node.CaseExpr.defresult, subqueries);
    return inner?.isStrong === true ? inner : { name: "case", isStrong: false };
  }
  if ("A_ArrayExpr" in node) return strong("array");
  if ("RowExpr" in node) return strong("row");
  if ("CoalesceExpr" in node) return strong("coalesce");
  if ("MinMaxExpr" in node) return strong(node.MinMaxExpr.op === "IS_LEAST" ? "least" : "greatest");
  if ("SQLValueFunction" in node) {
    return strong(
      (node.SQLValueFunction.op ?? "SVFOP_CURRENT_DATE").replace("SVFOP_", "").replace(/_N$/, "").toLowerCase(),
    );
  }
  if ("JsonFuncExpr" in node) return strong((node.JsonFuncExpr.op ?? "").slice(0, -"_OP".length).toLowerCase());
  const name = KEYWORD_CALLS[tagOf(node)];
  return name === undefined ? undefined : strong(name);
}

const KEYWORD_CALLS: Readonly<Partial<Record<NodeTag, string>>> = {
  JsonArrayAgg: "json_arrayagg",
  JsonArrayConstructor: "json_array",
  JsonArrayQueryConstructor: "json_array",
  JsonObjectAgg: "json_objectagg",
  JsonObjectConstructor: "json_object",
  JsonParseExpr: "json",
  JsonScalarExpr: "json_scalar",
  JsonSerializeExpr: "json_serialize",
  MergeSupportFunc: "merge_action",
};
