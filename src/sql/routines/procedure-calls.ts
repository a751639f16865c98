/**
 * Binds CALL.
 * Source  PostgreSQL 15, the reference page of CALL.
 */

import type { CallStmt, Node } from "@pgsql/types";
import { isOutput } from "../catalog/routine.ts";
import { binders } from "../query/bind/binders.ts";
import type { Binding } from "../query/bind/binding.ts";
import { checkArgumentNames } from "../query/bind/calls.ts";
import { coerce } from "../query/bind/coercion.ts";
import { findFunction } from "../query/bind/resolution.ts";
import { callText, resolveRoutine } from "../query/bind/routine-resolution.ts";
import { fieldsOfType } from "../query/bind/routine-variables.ts";
import { NameScope } from "../query/bind/scope.ts";
import type { Expression } from "../query/bound/bound-tree.ts";
import { some } from "../query/bound/expression.ts";
import { withinSteps } from "../query/bound/planning-steps.ts";
import type { RoutineCall } from "../query/routine-call.ts";
import { as, namesOf } from "../syntax/node-tag.ts";
import type { ResultColumn } from "../values/sql-row.ts";
import type { SqlType } from "../values/sql-type.ts";

export interface BoundCall {
  readonly call: RoutineCall;
  /** A row with the input arguments. */
  readonly args: Expression;
  /** Those of the output parameters, if there are any. */
  readonly columns: readonly ResultColumn[] | undefined;
  /** The argument of each output parameter. undefined: it has its default. */
  readonly outputs: readonly (Node | undefined)[];
}

export function bindProcedureCall(binding: Binding, { funccall = {} }: CallStmt): BoundCall {
  const { location, args: written = [] } = funccall;
  const names = namesOf(funccall.funcname);
  const nodes = written.map((arg) => as(arg, "NamedArgExpr")?.arg ?? arg);
  checkArgumentNames(binding, written);
  const scope = new NameScope(undefined);
  scope.clause = "CALL arguments";
  const given = withinSteps(() => nodes.map((node) => binders.expression(binding, scope, node)));
  const subquery = given.find((arg) => some(arg, ({ type }) => type === "subquery"));
  if (subquery !== undefined) throw binding.error("0A000", "cannot use subquery in CALL argument", subquery.location);
  const argumentNames = written.map((arg) => as(arg, "NamedArgExpr")?.name);
  const form = { argumentNames, isVariadic: funccall.func_variadic === true, isCall: true };
  const resolved = binding.at(location, () => resolveRoutine(binding, names, given, form));
  if (resolved?.call.routine.routineKind !== "procedure") {
    const text = callText(names, given, form);
    if (resolved !== undefined || findFunction(binding, names, given, form).type !== "missing")
      throw binding.error("42809", `${text} is not a procedure`, location, { hint: "To call a function, use SELECT." });
    const hint = "No procedure matches the given name and argument types. You might need to add explicit type casts.";
    throw binding.error("42883", `procedure ${text} does not exist`, location, { hint });
  }
  const { call, positions } = resolved;
  // A parameter of the statement gets its type also if it is only a placeholder for an output.
  for (const [i, at] of positions.entries())
    if (call.routine.parameters[at]?.mode === "out")
      coerce(binding, given[i] as Expression, call.parameterTypes[at] as SqlType);
  return {
    call,
    args: { type: "row", args: resolved.args, dataType: binding.type("record"), typmod: -1 },
    columns: fieldsOfType(call.resultType)?.map((field) => ({ ...field, tableOid: 0, columnNumber: 0 })),
    outputs: call.routine.parameters.flatMap((parameter, at) =>
      isOutput(parameter) ? [nodes[positions.indexOf(at)]] : [],
    ),
  };
}
