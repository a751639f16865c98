/**
 * The functions of PostgreSQL 16 and 17 on types, such as those that test whether a string is valid for one.
 * Source  PostgreSQL 17, section 9.27.9 of its documentation.
 */
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import { binders } from "../query/bind/binders.ts";
import { Binding } from "../query/bind/binding.ts";
import { type InputCheck, inputCheck } from "../query/bind/domain-checks.ts";
import { typeOf } from "../query/bind/type-names.ts";
import { withinSteps } from "../query/bound/planning-steps.ts";
import { hasState, isInputError, type SqlError } from "../sql-error.ts";
import { parseTypeName } from "../syntax/stored-text.ts";
import { planContextOf } from "./plan-context.ts";
import { type SystemCall, type SystemPart, systemFunction, tableFunction } from "./system-part.ts";

interface Input extends ReturnType<typeof typeOf> {
  readonly name: string;
  readonly check: InputCheck | undefined;
}

/** The types that a statement has used last. Most calls repeat one for each row. */
const recent = new WeakMap<SystemCall, readonly Input[]>();
const RECENT_MAX = 16;

function inputOf(call: SystemCall, name: string): Input {
  const known = recent.get(call) ?? [];
  const found = known.find((it) => it.name === name);
  if (found !== undefined) return found;
  const { execution } = call;
  const binding = new Binding({ ...planContextOf(execution), authority: execution.owner.roles.authority }, "", binders);
  const input = withinSteps(() => {
    const { type, typmod } = typeOf(binding, { ...parseTypeName(name), location: -1 });
    return { name, type, typmod, check: inputCheck(binding, type) };
  });
  recent.set(call, [input, ...known].slice(0, RECENT_MAX));
  return input;
}

function errorIn(call: SystemCall, text: string, typeName: string): MaybePromise<SqlError | undefined> {
  const { type, typmod, check } = inputOf(call, typeName);
  try {
    const value = type.parse(text, typmod, call.execution.environment);
    return check?.(call.execution, value);
  } catch (error) {
    if (isInputError(error)) return error;
    throw error;
  }
}

export const inputPart: SystemPart = {
  functions: [
    systemFunction("pg_input_is_valid(text, text) bool", (call, text: string, type: string) =>
      andThen(errorIn(call, text, type), (error) => error === undefined),
    ),
    systemFunction("to_regtypemod(text) int4", (call, type: string) => {
      try {
        return inputOf(call, type).typmod;
      } catch (error) {
        if (hasState(error, "42704") || hasState(error, "3F000")) return null;
        throw error;
      }
    }),
    tableFunction(
      "pg_input_error_info(text, text)",
      "message text, detail text, hint text, sql_error_code text",
      (call, text: string, type: string) =>
        andThen(errorIn(call, text, type), (error) => [
          [error?.message, error?.fields.detail, error?.fields.hint, error?.sqlState].map((it) => it ?? null),
        ]),
    ),
  ].map((it) => ({ ...it, isNewer: true })),
};
