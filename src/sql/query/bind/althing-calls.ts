/**
 * Resolves calls of the functions in the schema `althing`. The schema is not in the catalog, and no search path reaches
 * it: the default path begins with "$user", which is `althing` for many clients.
 */
import { findCast } from "../../functions/casts.ts";
import type { CallForm } from "../../functions/function-resolution.ts";
import { SqlError } from "../../sql-error.ts";
import { isUnknownType, type SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { Expression } from "../bound/bound-tree.ts";
import type { SessionFunction } from "../query-plan.ts";
import type { Binding } from "./binding.ts";

export const ALTHING_SCHEMA = "althing";

/** Returns a function that takes the arguments in the order of the call. Undefined: no function has this name. */
export function findAlthingFunction(
  binding: Binding,
  name: string,
  args: readonly Expression[],
  { argumentNames = [], isVariadic }: CallForm,
): SessionFunction | undefined {
  const [declared] = binding.context.sessionFunctions?.get(`${ALTHING_SCHEMA}.${name}`) ?? [];
  if (declared === undefined) return undefined;
  const { parameters = [] } = declared;
  const positions = args.map((_, i) =>
    argumentNames[i] === undefined ? i : parameters.findIndex((parameter) => parameter.name === argumentNames[i]),
  );
  const argumentTypes = args.flatMap(({ dataType }, i) =>
    passedAs(dataType, declared.argumentTypes[positions[i] ?? -1]),
  );
  const isComplete = parameters.every(({ isOptional }, i) => isOptional || positions.includes(i));
  if (!isComplete || isVariadic === true || Math.min(argumentTypes.length, new Set(positions).size) < args.length)
    throw mismatch(declared, args, argumentNames);
  binding.usesSession = true;
  binding.hasSideEffects = true;
  binding.callsVolatile = true;
  binding.locksRows = true;
  return {
    ...declared,
    argumentTypes,
    evaluate: (execution, ...values) => {
      const ordered: SqlValue[] = parameters.map(() => null);
      for (const [i, position] of positions.entries()) ordered[position] = values[i] ?? null;
      return declared.evaluate(execution, ...ordered);
    },
  };
}

/** Returns no type if the parameter does not accept the argument. A `jsonb` parameter also accepts `json`. */
function passedAs(given: SqlType, declared: SqlType | undefined): readonly SqlType[] {
  if (declared === undefined) return [];
  if (declared.name === "jsonb" && given.name === "json" && given.schema === "pg_catalog") return [given];
  const isAccepted =
    given.oid === declared.oid || isUnknownType(given) || findCast(given, declared, "implicit") !== undefined;
  return isAccepted ? [declared] : [];
}

function mismatch(
  { name, parameters = [], argumentTypes }: SessionFunction,
  args: readonly Expression[],
  names: readonly (string | undefined)[],
): SqlError {
  const given = args.map(({ dataType }, i) => `${names[i] === undefined ? "" : `${names[i]} => `}${dataType.sqlName}`);
  const declared = parameters.map(
    (parameter, i) => `${parameter.name} ${argumentTypes[i]?.sqlName}${parameter.isOptional ? " DEFAULT NULL" : ""}`,
  );
  return new SqlError("42883", `function ${name}(${given.join(", ")}) does not exist`, {
    hint: `The function is ${name}(${declared.join(", ")}). You might need to add explicit type casts.`,
  });
}
