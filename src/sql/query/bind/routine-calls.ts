/**
 * Binds calls of user-defined functions. An SQL function that is one expression is inlined. Any other call is a
 * session call, so it stays on the session's thread and out of pushed-down programs.
 * Source  PostgreSQL 15, inline_function() in src/backend/optimizer/util/clauses.c, for the conditions of inlining.
 *
 * routines/inlining-invisible. Inlining changes neither the result nor how often a volatile argument is evaluated.
 * routines/inlining-usage. The names in a quoted body are not checked when it is stored, so it is inlined only if the
 *     role has USAGE on their schemas. Otherwise the default `f()`, with the body `select hidden.g()`, would run `g` in
 *     ALTER TABLE, which binds without privileges. So would `select g()` in a view whose stored search path has
 *     `hidden`.
 */
import type { Node } from "@pgsql/types";
import { isOutput, isTriggerFunction, RECORD_TYPE, type Routine } from "../../catalog/routine.ts";
import type { Volatility } from "../../functions/resolved-call.ts";
import { andThen } from "../../maybe-promise.ts";
import { notSupported, SqlError } from "../../sql-error.ts";
import { as } from "../../syntax/node-tag.ts";
import { collatedType } from "../../values/collation.ts";
import type { Expression, SetFunction } from "../bound/bound-tree.ts";
import { constantOf, isNullFor, isVolatile, nullTest, some } from "../bound/expression.ts";
import type { Execution, SessionFunction } from "../query-plan.ts";
import type { RoutineCalls } from "../routine-call.ts";
import type { Binding } from "./binding.ts";
import { coerce, resolveUnknown, withoutTypmod } from "./coercion.ts";
import { asParameters, resultCollation, withCollation } from "./collations.ts";
import { callText, type ResolvedRoutine } from "./routine-resolution.ts";
import { hasLongBody, sqlVariables, statementsOf } from "./routine-variables.ts";
import { NameScope } from "./scope.ts";

function routinesOf({ routines }: Execution): RoutineCalls<Execution> {
  if (routines === undefined) throw notSupported("a user-defined function outside a session");
  return routines;
}

function noteCall(binding: Binding, { call: { routine }, args }: ResolvedRoutine, location: number | undefined): void {
  if (routine.routineKind === "procedure") {
    const message = `${callText([routine.name], args, {})} is a procedure`;
    throw binding.error("42809", message, location, { hint: "To call a procedure, use CALL." });
  }
  if (isTriggerFunction(routine)) throw new SqlError("0A000", "trigger functions can only be called as triggers");
  binding.usesSession = true;
  if (routine.volatility !== "volatile") return;
  binding.callsVolatile = true;
  binding.locksRows = true;
}

/** A function that returns one value. */
export function routineExpression(binding: Binding, resolved: ResolvedRoutine, location?: number): Expression {
  const { call, args } = resolved;
  binding.callsRoutine = true;
  const body = inlined(binding, resolved);
  const use = resultCollation(binding, call.resultType, args);
  if (body !== undefined) return withCollation({ ...body, location }, use);
  noteCall(binding, resolved, location);
  const { oid, name, isStrict, volatility } = call.routine;
  const session: SessionFunction = {
    name,
    routine: { oid, volatility },
    argumentTypes: args.map(({ dataType }) => dataType),
    resultType: call.resultType,
    isStrict,
    hasSideEffects: volatility === "volatile",
    evaluate: (execution, ...values) => routinesOf(execution).call(call, execution, values),
  };
  const e: Expression = { type: "session-call", call: session, args, dataType: call.resultType, typmod: -1, location };
  return withCollation(e, use);
}

/** A set-returning function, or any function in FROM. Its result is one variable, also if it is a row. */
export function routineSet(binding: Binding, resolved: ResolvedRoutine, location: number | undefined): SetFunction {
  noteCall(binding, resolved, location);
  const { call, args } = resolved;
  const { routine, resultType } = call;
  const [output, other] = routine.parameters.filter(isOutput);
  const name =
    output !== undefined && other === undefined && output.name !== "" ? output.name : (resolved.name ?? routine.name);
  const columns = [{ name, type: resultType }];
  const use = resultCollation(binding, resultType, args);
  return {
    call: {
      oid: routine.oid,
      name: routine.name,
      casts: [],
      argumentTypes: args.map(({ dataType }) => dataType),
      resultType,
      isStrict: routine.isStrict && routine.returnsSet,
      volatility: routine.volatility,
      columns,
      rows: () => [],
    },
    sessionRows: (execution, values) => {
      if (routine.returnsSet) return routinesOf(execution).rows(call, execution, values);
      if (routine.isStrict && values.includes(null)) return [null];
      return andThen(routinesOf(execution).call(call, execution, values), (value) => [value]);
    },
    args,
    variables: [binding.variable(name, use === undefined ? resultType : collatedType(resultType, use))],
    columns,
  };
}

// Inlining

/** The expression of `SELECT expression`, or undefined for any other query. */
export function onlyExpression(node: Node | undefined): Node | undefined {
  const { targetList = [], limitOption: _, op, ...clauses } = as(node, "SelectStmt") ?? {};
  if (targetList.length !== 1 || op !== "SETOP_NONE" || Object.keys(clauses).length > 0) return undefined;
  const value = as(targetList[0], "ResTarget")?.val;
  const last = (as(value, "ColumnRef")?.fields ?? as(value, "A_Indirection")?.indirection)?.at(-1);
  return last !== undefined && "A_Star" in last ? undefined : value;
}

function mayInline(binding: Binding, routine: Routine): boolean {
  // Dependencies and printed definitions need the call itself.
  if ((binding.context.onObject ?? binding.context.definition?.recorder ?? binding.trace) !== undefined) return false;
  if (routine.language !== "sql" || routine.routineKind !== "function" || routine.resultType === RECORD_TYPE)
    return false;
  return !routine.isSecurityDefiner && routine.settings.length === 0 && !binding.inlining.includes(routine.oid);
}

const isTrivial = (e: Expression): boolean =>
  e.type === "constant" ||
  e.type === "variable" ||
  e.type === "parameter" ||
  (e.type === "relabel" && isTrivial(e.argument));

/** routines/inlining-invisible */
function inlined(binding: Binding, { call, args: given }: ResolvedRoutine): Expression | undefined {
  const { routine, resultType } = call;
  if (!mayInline(binding, routine) || given.some(isVolatile)) return undefined;
  const args = asParameters(binding, given);
  const uses = args.map(() => 0);
  const body = boundBody(binding, routine, (index) => {
    uses[index] = (uses[index] ?? 0) + 1;
    return args[index] as Expression; // one for each input
  });
  if (body === undefined || args.some((arg, i) => (uses[i] ?? 0) > 1 && !isTrivial(arg))) return undefined;
  if (resultType.representation === "record" && body.dataType.oid !== resultType.oid) return undefined;
  const result = coerce(binding, body, resultType, { context: "assignment" });
  if (result === undefined || exceeds(result, routine.volatility, new Set(args))) return undefined;
  const typed = { ...withoutTypmod(result) };
  return routine.isStrict ? strictly(binding, typed, args) : typed;
}

/** By the expression of a body, which one statement may call thousands of times. */
const subqueries = new WeakMap<object, boolean>();

function hasSubquery(node: object): boolean {
  if (!subqueries.has(node)) subqueries.set(node, JSON.stringify(node).includes('"SelectStmt":'));
  return subqueries.get(node) === true;
}

/** Errors are left to the call, which reports them with their context. */
function boundBody(
  binding: Binding,
  routine: Routine,
  argument: (index: number) => Expression,
): Expression | undefined {
  if (hasLongBody(routine)) return undefined;
  const [outer, inlining] = [binding.inlinedVariables, binding.inlining];
  try {
    const [statement, other] = statementsOf(routine);
    const node = other === undefined ? onlyExpression(statement?.node) : undefined;
    if (node === undefined || statement === undefined || hasSubquery(node)) return undefined;
    binding.inlinedVariables = sqlVariables(routine, statement.text, (_, index) => argument(index));
    binding.inlining = [...inlining, routine.oid];
    const scope = new NameScope(undefined);
    scope.clause = "WHERE"; // rejects aggregates, window functions and sets
    return binding.within(statement.text, statement.stored ?? { searchPath: binding.searchPath }, () => {
      binding.isStored = routine.standardBody !== undefined;
      return resolveUnknown(binding, binding.binders.expression(binding, scope, node));
    });
  } catch (error) {
    if (!(error instanceof SqlError) || error.sqlState.startsWith("5")) throw error;
    return undefined;
  } finally {
    [binding.inlinedVariables, binding.inlining] = [outer, inlining];
  }
}

/** Whether the body, apart from the arguments, is more volatile than its function is declared to be. */
function exceeds(body: Expression, declared: Volatility, args: ReadonlySet<Expression>): boolean {
  if (declared === "volatile") return false;
  const inArguments = new Set<unknown>();
  for (const arg of args) some(arg, (e) => inArguments.add(sourceOf(e)).size < 0);
  return some(body, (e) => {
    const volatility = volatilityOf(e);
    return volatility !== "immutable" && volatility !== declared && !inArguments.has(sourceOf(e));
  });
}

const sourceOf = (e: Expression): unknown => ("call" in e ? e.call : e.type === "cast" ? e.argument : undefined);

function volatilityOf(e: Expression): Volatility {
  if (e.type === "session-call") return e.call.routine?.volatility ?? (e.call.hasSideEffects ? "volatile" : "stable");
  if (e.type === "call" || e.type === "quantified") return e.call.volatility;
  return e.type === "cast" ? e.cast.volatility : "immutable";
}

function strictly(binding: Binding, body: Expression, args: readonly Expression[]): Expression | undefined {
  const { dataType, typmod } = body;
  const isHandled = (arg: Expression): boolean =>
    arg.type === "constant"
      ? arg.value !== null
      : arg.type === "variable" && isNullFor(body, new Set([arg.variable.id]));
  const open = args.filter((arg) => !isHandled(arg));
  if (open.length === 0) return body;
  // IS NULL is also true for a row of nulls.
  if (open.some((arg) => !isTrivial(arg) || arg.dataType.representation === "record")) return undefined;
  const result = constantOf(null, dataType);
  const branches = open.map((arg) => ({ when: nullTest(arg, false, binding.type("bool")), result }));
  return { type: "case", branches, otherwise: body, dataType, typmod };
}
