/**
 * Turns literals of a query or a DML statement into parameters, so that statements that differ only in these literals
 * share one parse tree and one plan.
 * Source  "simple parameterization" in the documentation of SQL Server; "cursor sharing" in that of Oracle Database.
 *
 * statement-template/same-meaning. A literal becomes a parameter only where both mean the same: in VALUES, in SET, and
 *     in a comparison with a column at the top level of WHERE. A number has the type of its literal, and a string is
 *     untyped in both forms. The other literals are fixed: a statement matches the template only with the same values.
 *
 *     UPDATE t SET n = n + 5 WHERE id = 7 RETURNING n * 2   →   … SET n = n + $1 WHERE id = $2 RETURNING n * 2
 */
import type { A_Const, A_Expr, Node, SelectStmt } from "@pgsql/types";
import { utf8 } from "../../base/bytes.ts";
import { as } from "./node-tag.ts";
import type { ParsedStatement } from "./parse-statement.ts";
import type { Literal, LiteralType } from "./statement-shape.ts";

export interface StatementTemplate {
  /** Its text is that of the statement from which the template was made. */
  readonly statement: ParsedStatement;
  /** The OID of each parameter. 0: it is inferred. */
  readonly parameterTypes: readonly number[];
  /** For each parameter: the index of its literal, and `-` if the parser has folded a sign into the constant. */
  readonly parameters: readonly { readonly literal: number; readonly sign: string }[];
  /** The literals that are no parameters. */
  readonly fixed: readonly { readonly literal: number; readonly value: string }[];
  /** The columns that are compared with a parameter: by equality or a search operator, and by order. */
  readonly equalColumns: readonly string[];
  readonly rangeColumns: readonly string[];
}

const OIDS: Readonly<Record<Exclude<LiteralType, "other">, number>> = { int4: 23, int8: 20, numeric: 1700, unknown: 0 };

/** The planner estimates these without their operands, and a GIN scan computes its terms when it runs. */
const SEARCH_OPERATORS = /^(@>|<@|&&|@@|\?[|&]?)$/;

/** `literals`: those of the statement's text. Returns undefined if none of them can be a parameter. */
export function statementTemplate(
  { node, text }: ParsedStatement,
  literals: readonly Literal[],
): StatementTemplate | undefined {
  const builder = new TemplateBuilder(text, literals);
  const statement = { node: builder.statement(node), text, inner: "template" };
  const { parameters, parameterTypes, equalColumns, rangeColumns } = builder;
  if (parameters.length === 0) return undefined;
  const replaced = new Set(parameters.map(({ literal }) => literal));
  const fixed = literals.flatMap(({ value }, literal) => (replaced.has(literal) ? [] : { literal, value }));
  return { statement, parameterTypes, parameters, fixed, equalColumns, rangeColumns };
}

/** statement-template/same-meaning, for the literals of a statement with the template's shape. */
export const matchesTemplate = ({ fixed }: StatementTemplate, literals: readonly Literal[]): boolean =>
  fixed.every(({ literal, value }) => literals[literal]?.value === value);

/** Copies the nodes that it changes, because the original tree is cached too. */
class TemplateBuilder {
  readonly parameters: { readonly literal: number; readonly sign: string }[] = [];
  readonly parameterTypes: number[] = [];
  readonly equalColumns: string[] = [];
  readonly rangeColumns: string[] = [];
  readonly #literals: readonly Literal[];
  /** The index of each literal by its location in the tree, which counts bytes. */
  readonly #byLocation = new Map<number, number>();

  constructor(text: string, literals: readonly Literal[]) {
    this.#literals = literals;
    let [location, counted] = [0, 0];
    for (const [index, { start }] of literals.entries()) {
      location += utf8(text.slice(counted, start)).length;
      counted = start;
      this.#byLocation.set(location, index);
    }
  }

  statement(node: Node): Node {
    if ("SelectStmt" in node) return { SelectStmt: this.#where(node.SelectStmt) };
    if ("DeleteStmt" in node) return { DeleteStmt: this.#where(node.DeleteStmt) };
    if ("UpdateStmt" in node) {
      const targetList = (node.UpdateStmt.targetList ?? []).map((target) => this.#assignment(target));
      return { UpdateStmt: this.#where({ ...node.UpdateStmt, targetList }) };
    }
    const select = "InsertStmt" in node ? as(node.InsertStmt.selectStmt, "SelectStmt") : undefined;
    if (!("InsertStmt" in node) || select === undefined || !isPlainValues(select)) return node;
    const valuesLists = (select.valuesLists ?? []).map((list) => this.#value(list));
    return { InsertStmt: { ...node.InsertStmt, selectStmt: { SelectStmt: { ...select, valuesLists } } } };
  }

  #where<T extends { readonly whereClause?: Node }>(statement: T): T {
    const { whereClause } = statement;
    return whereClause === undefined ? statement : { ...statement, whereClause: this.#condition(whereClause) };
  }

  #assignment(node: Node): Node {
    const target = as(node, "ResTarget");
    if (target?.val === undefined || target.indirection !== undefined) return node;
    return { ResTarget: { ...target, val: this.#value(target.val) } };
  }

  #condition(node: Node): Node {
    const junction = as(node, "BoolExpr");
    if (junction !== undefined && (junction.boolop ?? "AND_EXPR") === "AND_EXPR")
      return { BoolExpr: { ...junction, args: (junction.args ?? []).map((arg) => this.#condition(arg)) } };
    const comparison = as(node, "A_Expr");
    const columns = comparison && this.#comparedColumns(comparison);
    const column = as(as(comparison?.lexpr, "ColumnRef")?.fields?.at(-1), "String")?.sval;
    if (columns === undefined || column === undefined || comparison?.rexpr === undefined) return node;
    const before = this.parameters.length;
    const rexpr = this.#value(comparison.rexpr);
    if (this.parameters.length > before) columns.push(column);
    return { A_Expr: { ...comparison, rexpr } };
  }

  #comparedColumns(comparison: A_Expr): string[] | undefined {
    const { kind = "AEXPR_OP" } = comparison;
    const operator = operatorOf(comparison);
    if (operator === "=" && (kind === "AEXPR_OP" || kind === "AEXPR_IN")) return this.equalColumns;
    if (kind === "AEXPR_OP" && SEARCH_OPERATORS.test(operator)) return this.equalColumns;
    const isRange = kind === "AEXPR_BETWEEN" || (kind === "AEXPR_OP" && /^[<>]=?$/.test(operator));
    return isRange ? this.rangeColumns : undefined;
  }

  /** A value, or a list of values, whose context determines the type of a string. */
  #value(node: Node): Node {
    if ("A_Const" in node) return this.#constant(node.A_Const) ?? node;
    if ("List" in node) return { List: { items: (node.List.items ?? []).map((item) => this.#value(item)) } };
    return this.#operand(node);
  }

  /** An expression in which only numbers and the arguments of casts are replaced. */
  #operand(node: Node): Node {
    if ("A_Const" in node) return node.A_Const.sval === undefined ? this.#value(node) : node;
    if ("TypeCast" in node && node.TypeCast.arg !== undefined)
      return { TypeCast: { ...node.TypeCast, arg: this.#value(node.TypeCast.arg) } };
    const operation = as(node, "A_Expr");
    const { kind = "AEXPR_OP", lexpr, rexpr } = operation ?? {};
    if (operation === undefined || kind !== "AEXPR_OP" || lexpr === undefined || rexpr === undefined) return node;
    if (!/^[-+*/%]$/.test(operatorOf(operation))) return node;
    return { A_Expr: { ...operation, lexpr: this.#operand(lexpr), rexpr: this.#operand(rexpr) } };
  }

  #constant(constant: A_Const): Node | undefined {
    const { location = 0, sval, ival, fval } = constant;
    const sign = this.#byLocation.has(location) ? "" : "-";
    const index = this.#byLocation.get(location + sign.length);
    const literal = index === undefined ? undefined : this.#literals[index];
    if (index === undefined || literal === undefined || literal.type === "other") return undefined;
    // The parser joins adjacent strings, for example.
    const value = sign + literal.value;
    const isSame =
      literal.type === "unknown"
        ? sval !== undefined && (sval.sval ?? "") === value
        : fval?.fval === value || (ival !== undefined && (ival.ival ?? 0) === Number(value));
    if (!isSame) return undefined;
    this.parameterTypes.push(OIDS[literal.type]);
    return { ParamRef: { number: this.parameters.push({ literal: index, sign }), location } };
  }
}

/** Empty for a qualified operator. */
const operatorOf = ({ name = [] }: A_Expr): string => (name.length === 1 ? as(name[0], "String")?.sval : "") ?? "";

/** Otherwise VALUES is a query, whose columns get their types before they are assigned. */
const isPlainValues = ({ valuesLists, sortClause, limitCount, limitOffset, withClause }: SelectStmt): boolean =>
  valuesLists !== undefined && [sortClause, limitCount, limitOffset, withClause].every((part) => part === undefined);
