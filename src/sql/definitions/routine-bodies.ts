/** The text of a body in the standard's syntax, with the names that the reader's search path requires. */
import type { StoredExpression } from "../catalog/bindings.ts";
import { bodyTexts, type Routine } from "../catalog/routine.ts";
import { type BodyStatement, declaredVariables, parseBodyText } from "../query/bind/routine-variables.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { visit } from "../syntax/node-tag.ts";
import { writeChange } from "./change-text.ts";
import { expressionText } from "./expression-text.ts";
import { type DefinitionOptions, Printer } from "./printer.ts";
import { printers, viewText } from "./query-text.ts";

/** Plans a statement of the routine's body. */
type PlanStatement = (context: PlanContext, routine: Routine, statement: BodyStatement) => unknown;

/** undefined for a body in quotes. */
export function standardBodyText(
  options: DefinitionOptions,
  routine: Routine,
  plan: PlanStatement,
): string | undefined {
  const texts = bodyTexts(routine).map((stored) => bodyPartText(options, routine, stored, plan));
  if (routine.standardBody?.form === "atomic") return `BEGIN ATOMIC\n${texts.map((it) => `${it}\n`).join("")}END`;
  return texts[0] === undefined ? undefined : `RETURN ${texts[0]}`;
}

/** One statement with its semicolon, or the expression of RETURN. */
export function bodyPartText(
  options: DefinitionOptions,
  routine: Routine,
  stored: StoredExpression,
  plan: PlanStatement,
): string {
  const [statement] = parseBodyText(routine, stored);
  if (statement === undefined) return ";";
  const { node, text } = statement;
  const variables = declaredVariables(options.plan.catalog.types, routine, text);
  const own = { ...options, plan: { ...options.plan, variables }, routine: routine.name };
  if (routine.standardBody?.form === "return") return expressionText(own, stored, { type: routine.resultType });
  let changes = false;
  visit(node, (inner) => (changes ||= ["Insert", "Update", "Delete", "Merge"].some((it) => `${it}Stmt` in inner)));
  if (!changes) return viewText(own, { query: stored, columns: [] });
  const p = new Printer(own, stored, text, { ...printers, change: writeChange });
  plan({ ...p.binding.context, authority: undefined, skipsViews: false }, routine, statement);
  p.statement(node);
  return `${p.text};`;
}
