/**
 * Deparses the expressions and queries that the catalog stores. The only module that uses `pgsql-deparser`.
 *
 * deparse/round-trip. The text has the same meaning as the tree: it is reparsed and compared. Trees that the package
 *     cannot deparse are rejected.
 * deparse/bounded-definitions. Stored text is parsed on the main thread, at about a second per megabyte, so a new
 *     definition has a limited length. An existing one may be longer.
 *
 * A tree has no parentheses, and the package omits some that the text needs: it writes `(a OR b) IS NULL` as `a OR b IS
 * NULL`, which means something else. So this module adds them around operands. It also adds the DISTINCT of a GROUP BY,
 * and the quotes of some identifiers.
 */
import type { Node } from "@pgsql/types";
import { Deparser, QuoteUtils } from "pgsql-deparser";
import { messageOf } from "../../base/errors.ts";
import { hasState, notSupported, SqlError } from "../sql-error.ts";
import { as, firstTarget, isSameTree, namesOf, tagOf } from "./node-tag.ts";
import { parseStatements } from "./parse-statement.ts";

const DEFINITION_CHARS_MAX = 250_000;

/** Deparses a statement or an expression to one line. Fails with 0A000 (deparse/round-trip). */
export const textOfNode = (node: Node): string => verified(node, deparse(node));

/** As `textOfNode`, for a new definition whose other parts have `charsBefore`. Also fails with 54000. */
export function textOfDefinition(node: Node, charsBefore = 0): string {
  const text = deparse(node);
  if (charsBefore + (text?.length ?? 0) <= DEFINITION_CHARS_MAX) return verified(node, text);
  // deparse/bounded-definitions
  throw new SqlError("54000", `a stored query or expression can have at most ${DEFINITION_CHARS_MAX} characters`, {
    hint: "Move long lists of values into a table, or divide the definition into several views or functions.",
  });
}

function verified(node: Node, text: string | undefined): string {
  if (text !== undefined && isSameMeaning(node, text)) return text;
  throw notSupported("this expression or query syntax", {
    detail: "Its parse tree cannot be deparsed to equivalent SQL. Nothing was changed.",
    hint: "Rewrite the expression, and report it in the issue tracker of Althing.",
  });
}

/** Returns undefined if the package cannot deparse the node correctly (deparse/round-trip). */
export function tryDeparse(node: Node): string | undefined {
  const text = deparse(node);
  return text !== undefined && isSameMeaning(node, text) ? text : undefined;
}

function isSameMeaning(node: Node, text: string): boolean {
  const isStatement = tagOf(node).endsWith("Stmt");
  try {
    const [first, ...more] = parseStatements(isStatement ? text : `SELECT (${text})`);
    const reparsed = isStatement ? first?.node : firstTarget(first?.node);
    return more.length === 0 && isSameTree(node, reparsed);
  } catch (error) {
    if (hasState(error, "42601")) return false;
    throw error;
  }
}

function deparse(node: Node): string | undefined {
  try {
    // The copy has the same shape
    return new FixedDeparser(withQuotes(node, "") as Node, { pretty: false }).deparseQuery();
  } catch (error) {
    // The package replaces each error with a plain one that repeats its message. It also throws for unknown nodes.
    if (!messageOf(error).endsWith("Maximum call stack size exceeded")) return undefined;
    throw new SqlError("54001", "stack depth limit exceeded", { cause: error });
  }
}

/** Identifiers that the package does not quote, so that `"userTotals"` would become `usertotals`. */
const unquoted: ReadonlySet<string> = new Set([
  "CommonTableExpr.ctename",
  "NamedArgExpr.name",
  "WindowDef.name",
  "WindowDef.refname",
  "over.name",
  "over.refname",
  "infer.conname",
]);

/** Returns a copy with those identifiers quoted. `parent`: the name of the field that holds the value. */
function withQuotes(value: unknown, parent: string): unknown {
  if (typeof value !== "object" || value === null) return value;
  if (Array.isArray(value)) return value.map((item) => withQuotes(item, parent));
  const copy: Record<string, unknown> = {};
  for (const [name, field] of Object.entries(value)) {
    const needsQuotes = typeof field === "string" && unquoted.has(`${parent}.${name}`);
    copy[name] = needsQuotes ? QuoteUtils.quoteIdentifier(field) : withQuotes(field, name);
  }
  return copy;
}

/** Operator precedence, from the lowest to the highest. Undefined for a node that is not an operator. */
type Precedence = "logic" | "test" | "comparison" | "infix" | "affix";

const comparisons: ReadonlySet<string> = new Set(["=", "<>", "<", ">", "<=", ">="]);

function precedenceOf(node: Node): Precedence | undefined {
  if ("BoolExpr" in node) return "logic";
  if ("NullTest" in node || "BooleanTest" in node || as(node, "SubLink")?.testexpr !== undefined) return "test";
  if ("JsonIsPredicate" in node) return "test";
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

/** Other pairs are left to the package. ON CONFLICT compares their text with an index's, so it must not change. */
function needsParentheses(operand: Precedence | undefined, operator: Precedence | undefined): boolean {
  if (operand === undefined || operator === undefined || operator === "logic") return false;
  return operator === "affix" || operand === "test" || (operator === "test" && operand !== "infix");
}

class FixedDeparser extends Deparser {
  /** The precedence of the node whose children are being written. */
  #operator: Precedence | undefined;
  /** The first items of GROUP BY DISTINCT. */
  readonly #afterDistinct = new Set<Node | undefined>();

  override SelectStmt(...[select, context]: Parameters<Deparser["SelectStmt"]>): string {
    if (select.groupDistinct === true) this.#afterDistinct.add(select.groupClause?.[0]);
    // Within SET, the package would write `a AS b` as `b = a`.
    return super.SelectStmt(select, context.update === true ? context.spawn("SelectStmt", { update: false }) : context);
  }

  override FuncCall(...[call, context]: Parameters<Deparser["FuncCall"]>): string {
    const [operand, other] = call.funcformat === "COERCE_SQL_SYNTAX" ? (call.args ?? []) : [];
    const isAtLocal = operand !== undefined && other === undefined && namesOf(call.funcname).at(-1) === "timezone";
    return isAtLocal ? `(${this.visit(operand, context)} AT LOCAL)` : super.FuncCall(call, context);
  }

  /** `pg_dump` writes the default of a bit column as `'101'::"bit"`. Without the quotes, the type is `bit(1)`. */
  override TypeName(...[type, context]: Parameters<Deparser["TypeName"]>): string {
    const text = super.TypeName(type, context);
    return type.typmods === undefined ? text.replace(/^(?:pg_catalog\.)?bit(?=$|\[)/, '"bit"') : text;
  }

  override visit(node: Node, context?: Parameters<Deparser["visit"]>[1]): string {
    if ("List" in node) return super.visit(node, context); // its items are operands
    const [operator, operand] = [this.#operator, precedenceOf(node)];
    this.#operator = operand;
    const text = super.visit(node, context);
    this.#operator = operator;
    if (this.#afterDistinct.has(node)) return `DISTINCT ${text}`;
    const isSigned = operator === "affix" && "A_Const" in node && text.startsWith("-");
    return isSigned || needsParentheses(operand, operator) ? `(${text})` : text;
  }
}
