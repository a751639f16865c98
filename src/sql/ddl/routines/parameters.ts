/**
 * The parameters and the result type of CREATE FUNCTION and CREATE PROCEDURE.
 * Source  PostgreSQL 15, the reference pages of these statements, and section 38.2.5 (polymorphic types).
 */
import type { CreateFunctionStmt, FunctionParameter } from "@pgsql/types";
import {
  isInput,
  isOutput,
  RECORD_TYPE,
  type Routine,
  type RoutineParameter,
  VOID_TYPE,
} from "../../catalog/routine.ts";
import { isPolymorphic } from "../../functions/common-type.ts";
import { coerce } from "../../query/bind/coercion.ts";
import { signatureType } from "../../query/bind/declared-types.ts";
import { NameScope } from "../../query/bind/scope.ts";
import { some } from "../../query/bound/expression.ts";
import { withinSteps } from "../../query/bound/planning-steps.ts";
import { hasState, SqlError } from "../../sql-error.ts";
import { namesOf, nodesOf } from "../../syntax/node-tag.ts";
import { requireType, type SqlType } from "../../values/sql-type.ts";
import type { DdlContext } from "../ddl-context.ts";

const PARAMETERS_MAX = 100;

export const invalidDefinition = (message: string, fields?: SqlError["fields"]): SqlError =>
  new SqlError("42P13", message, fields);

const modes: Readonly<Record<string, RoutineParameter["mode"]>> = {
  FUNC_PARAM_OUT: "out",
  FUNC_PARAM_INOUT: "inout",
  FUNC_PARAM_VARIADIC: "variadic",
  FUNC_PARAM_TABLE: "table",
};

function typeOfName(ddl: DdlContext, name: FunctionParameter["argType"], isResult = false): SqlType {
  let type: SqlType;
  try {
    type = signatureType(ddl.binding(), name);
  } catch (error) {
    if (!hasState(error, "42704")) throw error;
    const written = namesOf(name?.names).join(".") + (name?.arrayBounds === undefined ? "" : "[]");
    throw new SqlError("42704", `type ${isResult ? `"${written}"` : written} does not exist`);
  }
  if (name?.pct_type === true)
    ddl.notice("00000", `type reference ${namesOf(name.names).join(".")}%TYPE converted to ${type.sqlName}`);
  return type;
}

export function parametersOf(
  ddl: DdlContext,
  nodes: readonly FunctionParameter[],
  kind: Routine["routineKind"],
): readonly RoutineParameter[] {
  const parameters: RoutineParameter[] = [];
  for (const node of nodes) {
    if (node.argType?.setof === true) throw invalidDefinition(`${kind}s cannot accept set arguments`);
    const type = typeOfName(ddl, node.argType);
    const parameter = { name: node.name ?? "", type: type.oid, mode: modes[node.mode ?? ""] ?? "in" };
    checkAfter(parameters, parameter, kind === "procedure", node.defexpr !== undefined);
    if (parameter.mode === "variadic" && type.element === undefined && !/^any(compatible)?array$|^any$/.test(type.name))
      throw invalidDefinition("VARIADIC parameter must be an array");
    if (node.defexpr !== undefined) checkDefault(ddl, node.defexpr, type);
    parameters.push(node.defexpr === undefined ? parameter : { ...parameter, default: ddl.stored(node.defexpr) });
    if (parameters.filter(isInput).length > PARAMETERS_MAX || parameters.length > 20 * PARAMETERS_MAX)
      throw new SqlError("54023", `functions cannot have more than ${PARAMETERS_MAX} arguments`);
  }
  return parameters;
}

function checkAfter(
  earlier: readonly RoutineParameter[],
  next: RoutineParameter,
  isProcedure: boolean,
  hasDefault: boolean,
): void {
  if (earlier.some(({ mode }) => mode === "variadic") && (isInput(next) || isProcedure))
    throw invalidDefinition(`VARIADIC parameter must be the last ${isInput(next) ? "input " : ""}parameter`);
  // An input and an output may have the same name.
  const clashes = (other: RoutineParameter): boolean =>
    (isInput(other) && isInput(next)) || (isOutput(other) && isOutput(next));
  if (next.name !== "" && earlier.some((other) => other.name === next.name && clashes(other)))
    throw invalidDefinition(`parameter name "${next.name}" used more than once`);
  if (hasDefault && !isInput(next)) throw invalidDefinition("only input parameters can have default values");
  if (hasDefault || !earlier.some((other) => other.default !== undefined)) return;
  if (isInput(next)) throw invalidDefinition("input parameters after one with a default value must also have defaults");
  if (isProcedure) throw invalidDefinition("procedure OUT parameters cannot appear after one with a default value");
}

function checkDefault(ddl: DdlContext, node: NonNullable<FunctionParameter["defexpr"]>, type: SqlType): void {
  const [binding, scope] = [ddl.binding(), new NameScope(undefined)];
  scope.clause = "DEFAULT expressions";
  const e = withinSteps(() => binding.binders.expression(binding, scope, node));
  if (some(e, (it) => it.type === "subquery"))
    throw binding.error("0A000", "cannot use subquery in DEFAULT expression", e.location);
  if (isPolymorphic(type.name) || coerce(binding, e, type, { context: "assignment" }) !== undefined) return;
  throw binding.error(
    "42804",
    `argument of DEFAULT must be type ${type.sqlName}, not type ${e.dataType.sqlName}`,
    e.location,
  );
}

export function signatureOfStatement(
  ddl: DdlContext,
  statement: CreateFunctionStmt,
): Pick<Routine, "routineKind" | "parameters" | "resultType" | "returnsSet"> {
  const routineKind = statement.is_procedure === true ? "procedure" : "function";
  const parameters = parametersOf(ddl, nodesOf(statement.parameters, "FunctionParameter"), routineKind);
  const [output, other] = parameters.filter(isOutput);
  if (routineKind === "procedure")
    return { routineKind, parameters, resultType: output === undefined ? VOID_TYPE : RECORD_TYPE, returnsSet: false };
  const required = other === undefined ? output?.type : RECORD_TYPE;
  const resultType = statement.returnType === undefined ? required : typeOfName(ddl, statement.returnType, true).oid;
  if (resultType === undefined) throw invalidDefinition("function result type must be specified");
  if (required !== undefined && resultType !== required) {
    const { sqlName } = requireType(ddl.change.catalog.types, required);
    throw invalidDefinition(`function result type must be ${sqlName} because of OUT parameters`);
  }
  return { routineKind, parameters, resultType, returnsSet: statement.returnType?.setof === true };
}

/** A polymorphic result needs an input from which to infer it. */
export function checkPolymorphism(
  ddl: DdlContext,
  { parameters, resultType }: Pick<Routine, "parameters" | "resultType">,
): void {
  const nameOf = (oid: number): string => requireType(ddl.change.catalog.types, oid).name;
  const inputs = parameters.filter(isInput).map(({ type }) => nameOf(type));
  for (const name of [resultType, ...parameters.filter(isOutput).map(({ type }) => type)].map(nameOf)) {
    if (!isPolymorphic(name)) continue;
    const all = name.startsWith("anycompatible")
      ? ["", "array", "nonarray", "range", "multirange"].map((end) => `anycompatible${end}`)
      : ["element", "array", "nonarray", "enum", "range", "multirange"].map((end) => `any${end}`);
    const sources = name.endsWith("range") ? all.slice(-2) : all;
    if (inputs.some((input) => sources.includes(input))) continue;
    const list = `${sources.slice(0, -1).join(", ")}${sources.length > 2 ? "," : ""} or ${sources.at(-1)}`;
    throw invalidDefinition("cannot determine result data type", {
      detail: `A result of type ${name} requires at least one input of type ${list}.`,
    });
  }
}
