/**
 * From the parse tree back to text, for expressions and queries that the catalog stores. The only module that touches `pgsql-deparser`.
 *
 * A tree has no parentheses, and the package forgets some that the text needs: it writes `(a OR b) IS NULL` as `a OR b IS NULL`, which means something else.
 * So this module adds them around operands. It also adds the DISTINCT of a GROUP BY.
 */
import type { Node } from "@pgsql/types";
import { Deparser } from "pgsql-deparser";
import { as, namesOf } from "./node-tag.ts";

/** One line. Parsing it gives the same tree, except for positions. */
export function textOfNode(node: Node): string {
  return new MendedDeparser(node, { pretty: false }).deparseQuery();
}

/** How firmly an operator holds its operands, from the weakest to the strongest. Undefined: the node is no operator. */
type Binding = "logic" | "test" | "comparison" | "infix" | "affix";

const comparisons: ReadonlySet<string> = new Set(["=", "<>", "<", ">", "<=", ">="]);

function bindingOf(node: Node): Binding | undefined {
  if ("BoolExpr" in node) return "logic";
  if ("NullTest" in node || "BooleanTest" in node || as(node, "SubLink")?.testexpr !== undefined) return "test";
  if ("CollateClause" in node) return "affix";
  const call = as(node, "FuncCall");
  if (call?.funcformat === "COERCE_SQL_SYNTAX") {
    const name = namesOf(call.funcname).at(-1);
    return name === "timezone" ? "affix" : name === "overlaps" || name === "position" ? "test" : undefined;
  }
  const expression = as(node, "A_Expr");
  if (expression === undefined || expression.kind === "AEXPR_NULLIF") return undefined;
  if (expression.kind !== "AEXPR_OP") return "test";
  if (expression.lexpr === undefined) return "affix";
  return comparisons.has(namesOf(expression.name).join(".")) ? "comparison" : "infix";
}

/** The other pairs are left to the package. Their text must stay as it is, because ON CONFLICT compares it with what an index has stored. */
function needsParentheses(operand: Binding | undefined, operator: Binding | undefined): boolean {
  if (operand === undefined || operator === undefined || operator === "logic") return false;
  return operator === "affix" || operand === "test" || (operator === "test" && operand !== "infix");
}

class MendedDeparser extends Deparser {
  /** Of the node whose parts are being written. */
  #operator: Binding | undefined;
  /** The first items of GROUP BY DISTINCT. */
  readonly #afterDistinct = new Set<Node | undefined>();

  override SelectStmt(...[select, context]: Parameters<Deparser["SelectStmt"]>): string {
    if (select.groupDistinct === true) this.#afterDistinct.add(select.groupClause?.[0]);
    return super.SelectStmt(select, context);
  }

  override visit(node: Node, context?: Parameters<Deparser["visit"]>[1]): string {
    if ("List" in node) return super.visit(node, context); // its items are operands
    const [operator, operand] = [this.#operator, bindingOf(node)];
    this.#operator = operand;
    const text = super.visit(node, context);
    this.#operator = operator;
    if (this.#afterDistinct.has(node)) return `DISTINCT ${text}`;
    const isSigned = operator === "affix" && "A_Const" in node && text.startsWith("-");
    return isSigned || needsParentheses(operand, operator) ? `(${text})` : text;
  }
}
