/** Resolves calls for the binder, among the built-ins in `functions/` and the session functions. */
import { findCast } from "../../functions/casts.ts";
import {
  type CallForm,
  kindOfFunction,
  type ResolvedFunction,
  resolveFunction,
  resolveOperator,
} from "../../functions/function-resolution.ts";
import type { ResolvedCall } from "../../functions/resolved-call.ts";
import { notSupported, SqlError } from "../../sql-error.ts";
import type { Expression } from "../bound/bound-tree.ts";
import { spend } from "../bound/planning-steps.ts";
import type { SessionFunction } from "../query-plan.ts";
import type { Binding } from "./binding.ts";
import { isPostgresCall, isPostgresFunction } from "./postgres-builtins.ts";

export type FoundRoutine =
  | ResolvedFunction
  | { readonly type: "session"; readonly call: SessionFunction }
  | { readonly type: "missing"; readonly error: SqlError };

export function findOperator(
  binding: Binding,
  name: string,
  left: Expression | undefined,
  right: Expression,
): ResolvedCall {
  spend(30);
  const { types } = binding.catalog;
  try {
    return resolveOperator(name, left?.dataType, right.dataType, types);
  } catch (error) {
    const operands = left === undefined ? [right.dataType] : [left.dataType, right.dataType];
    const isMissing = error instanceof SqlError && error.sqlState === "42883";
    if (!isMissing || !isPostgresCall("operators", name, operands, types)) throw error;
    const prefix = left === undefined ? "" : `${left.dataType.sqlName} `;
    throw notSupported(`operator ${prefix}${name} ${right.dataType.sqlName}`);
  }
}

/** A session function takes precedence over a built-in function of the same name. */
export function findFunction(
  binding: Binding,
  names: readonly string[],
  args: readonly Expression[],
  form: CallForm,
): FoundRoutine {
  spend(50);
  const name = names.at(-1) ?? "";
  const acceptsArguments = ({ argumentTypes }: SessionFunction): boolean =>
    argumentTypes.length === args.length &&
    argumentTypes.every((type, i) => {
      const { dataType } = args[i] as Expression; // the lengths are equal
      return (
        dataType.oid === type.oid || dataType.name === "unknown" || findCast(dataType, type, "implicit") !== undefined
      );
    });
  const call = binding.context.sessionFunctions?.get(name)?.find(acceptsArguments);
  if (call !== undefined) {
    binding.usesSession = true;
    return { type: "session", call };
  }
  const types = args.map(({ dataType }) => dataType);
  try {
    return resolveFunction(name, types, binding.catalog.types, form);
  } catch (error) {
    if (!(error instanceof SqlError) || (error.sqlState !== "42883" && error.sqlState !== "0A000")) throw error;
    // The name of a type with one argument is a cast: `date(x)`.
    if (args.length === 1 && binding.catalog.types.byName(name) !== undefined) return { type: "missing", error };
    const isKnown = kindOfFunction(name) !== undefined || binding.context.sessionFunctions?.has(name) === true;
    if (!(isKnown ? isPostgresCall("functions", name, types, binding.catalog.types) : isPostgresFunction(name)))
      return { type: "missing", error };
    return {
      type: "missing",
      error: notSupported(`function ${name}(${types.map(({ sqlName }) => sqlName).join(", ")})`),
    };
  }
}
