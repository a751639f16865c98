/** Defines a function of the schema `althing`. These are volatile, and have named and optional parameters. */
import type { SessionFunction } from "../query/query-plan.ts";
import { SqlError } from "../sql-error.ts";
import { jsonbText } from "../values/jsonb-text.ts";
import type { SqlType } from "../values/sql-type.ts";
import { Jsonb, type SqlValue } from "../values/sql-value.ts";
import { builtinTypes } from "../values/type-registry.ts";
import type { SessionExecution } from "./session-context.ts";

/** By parameter name. An omitted argument is null. A `jsonb` argument is passed as its text. */
export type Arguments = Readonly<Record<string, SqlValue>>;

export function typeOf(name: string): SqlType {
  const found = builtinTypes.byName(name);
  if (found === undefined) throw new TypeError(`${name} is a type`);
  return found;
}

/** `signature`: as in `cancel(run text, reason? text) bool`. A null for a required parameter fails with 22004. */
export function althingFunction(
  signature: string,
  evaluate: (execution: SessionExecution, args: Arguments) => SqlValue | Promise<SqlValue>,
): SessionFunction {
  const [, name = "", list = "", result = ""] = /^(\w+)\((.*)\) (\w+)$/.exec(signature) ?? [];
  const declared = Array.from(list.matchAll(/(\w+)(\??) (\w+)/g), ([, parameter = "", mark, type = ""]) => ({
    name: parameter,
    isOptional: mark === "?",
    type: typeOf(type),
  }));
  return {
    name: `althing.${name}`,
    parameters: declared,
    argumentTypes: declared.map(({ type }) => type),
    resultType: typeOf(result),
    isStrict: false,
    hasSideEffects: true,
    evaluate: (execution, ...values) => {
      const args: Record<string, SqlValue> = {};
      for (const [i, parameter] of declared.entries()) {
        const value = values[i] ?? null;
        if (value === null && !parameter.isOptional)
          throw new SqlError("22004", `the argument "${parameter.name}" of althing.${name}() must not be null`);
        args[parameter.name] = value instanceof Jsonb ? jsonbText(value.root) : value;
      }
      return evaluate(execution as SessionExecution, args); // the session creates every execution
    },
  };
}
