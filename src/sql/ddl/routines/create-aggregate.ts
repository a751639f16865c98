/**
 * CREATE AGGREGATE.
 * Source  PostgreSQL 15, its reference page.
 */
import type { DefElem, DefineStmt, Node } from "@pgsql/types";
import {
  type AggregateParts,
  inputTypesOf,
  type RoutineParameter,
  type SupportFunction,
} from "../../catalog/routine.ts";
import { isPolymorphic } from "../../functions/common-type.ts";
import { signatureType } from "../../query/bind/declared-types.ts";
import { checkedInput } from "../../query/bind/domain-checks.ts";
import { visibleRoutines } from "../../query/bind/routine-resolution.ts";
import { supportCall } from "../../query/bind/user-aggregates.ts";
import { constantOf, variableOf } from "../../query/bound/expression.ts";
import { rowExpression } from "../../query/row-expressions.ts";
import { hasState, notSupported, SqlError } from "../../sql-error.ts";
import { as, namesOf, nodesOf } from "../../syntax/node-tag.ts";
import { requireType, type SqlType } from "../../values/sql-type.ts";
import type { DdlContext } from "../ddl-context.ts";
import { defaultAttributes, parallelOf, putRoutine } from "./create-routine.ts";
import { checkPolymorphism, invalidDefinition, parametersOf } from "./parameters.ts";

/** These allow parallel and moving aggregation, which cannot change a result. */
const optimizations = /^(combinefunc|(de)?serialfunc|m\w+|sspace|sortop|finalfunc_modify)$/;
const known = /^(sfunc1?|stype1?|finalfunc(_extra)?|initcond1?|basetype|parallel)$/;

/** The value of an option such as `sfunc = public.f`, which the parser reads as a type name. */
const namesOfOption = (arg: Node | undefined): readonly string[] =>
  namesOf(as(arg, "TypeName")?.names ?? as(arg, "List")?.items ?? (arg === undefined ? [] : [arg]));

const typeOfOption = (ddl: DdlContext, { arg }: DefElem): SqlType =>
  signatureType(ddl.binding(), as(arg, "TypeName") ?? { names: arg === undefined ? [] : [arg] });

export async function createAggregate(ddl: DdlContext, statement: DefineStmt): Promise<string> {
  const [name = "", schemaName] = namesOf(statement.defnames).toReversed();
  const schema = ddl.schemaFor(schemaName);
  const options = new Map(
    nodesOf(statement.definition, "DefElem").map((it) => [it.defname?.replace(/1$/, "") ?? "", it]),
  );
  const parameters = parametersOfAggregate(ddl, statement, options.get("basetype"));
  for (const option of options.keys()) {
    if (optimizations.test(option))
      ddl.notice("00000", `aggregate attribute "${option}" has no effect, and is not stored`);
    else if (!known.test(option)) throw new SqlError("42601", `aggregate attribute "${option}" not recognized`);
  }
  const [stype, sfunc, finalfunc] = ["stype", "sfunc", "finalfunc"].map((option) => options.get(option));
  if (stype === undefined || sfunc === undefined)
    throw invalidDefinition(`aggregate ${stype === undefined ? "stype" : "sfunc"} must be specified`);
  const stateType = typeOfOption(ddl, stype);
  const types = [stateType, ...parameters.map(({ type }) => requireType(ddl.change.catalog.types, type))];
  checkStateType(ddl, parameters, stateType);
  const initialState = constantText(options.get("initcond")?.arg);
  if (initialState !== undefined && stateType.kind !== "pseudo") {
    const [binding, value] = [ddl.binding(), stateType.parse(initialState, -1, ddl.plan.environment)];
    // domain/checked-on-entry
    await rowExpression(binding, checkedInput(binding, constantOf(value, stateType)), []).evaluate([], ddl.execution);
  }
  const transition = findSupport(ddl, namesOfOption(sfunc.arg), types);
  if (transition.resultType.oid !== stateType.oid)
    throw new SqlError(
      "42804",
      `return type of transition function ${transition.support.name} is not ${stateType.sqlName}`,
    );
  if (transition.isStrict && initialState === undefined && types[1]?.oid !== stateType.oid)
    throw invalidDefinition(
      "must not omit initial value when transition function is strict and transition type is not compatible with input type",
    );
  const hasFinalExtra = options.has("finalfunc_extra") && constantText(options.get("finalfunc_extra")?.arg) !== "false";
  const final = finalfunc && findSupport(ddl, namesOfOption(finalfunc.arg), hasFinalExtra ? types : [stateType]);
  const aggregate: AggregateParts = {
    transition: transition.support,
    ...(final && { final: final.support }),
    ...(initialState === undefined ? {} : { initialState }),
    hasFinalExtra,
    stateType: stateType.oid,
  };
  const signature = { parameters, resultType: (final?.resultType ?? stateType).oid, returnsSet: false };
  checkPolymorphism(ddl, signature);
  const identity = {
    oid: 0,
    kind: "routine",
    routineKind: "aggregate",
    schema: schema.oid,
    name,
    owner: ddl.user,
  } as const;
  const parallel = parallelOf(namesOfOption(options.get("parallel")?.arg)[0] ?? "unsafe");
  const body = { language: "internal", source: "aggregate_dummy", volatility: "immutable", cost: 1, parallel } as const;
  putRoutine(ddl, { ...identity, ...defaultAttributes, ...signature, ...body, aggregate }, statement.replace === true);
  return "CREATE AGGREGATE";
}

function checkStateType(
  ddl: DdlContext,
  parameters: readonly RoutineParameter[],
  { oid, kind, name, sqlName }: SqlType,
): void {
  if (kind === "pseudo" && !isPolymorphic(name))
    throw invalidDefinition(`aggregate transition data type cannot be ${sqlName}`);
  try {
    checkPolymorphism(ddl, { parameters, resultType: oid });
  } catch (error) {
    throw error instanceof SqlError ? invalidDefinition("cannot determine transition data type", error.fields) : error;
  }
}

function constantText(arg: Node | undefined): string | undefined {
  if (arg === undefined) return undefined;
  return "Integer" in arg ? String(arg.Integer.ival ?? 0) : (as(arg, "Float")?.fval ?? namesOfOption(arg).join("."));
}

function parametersOfAggregate(
  ddl: DdlContext,
  { args = [], oldstyle }: DefineStmt,
  base: DefElem | undefined,
): readonly RoutineParameter[] {
  if (oldstyle !== true) {
    if (base !== undefined) throw invalidDefinition("basetype is redundant with aggregate input type specification");
    if ((as(args[1], "Integer")?.ival ?? 0) >= 0) throw notSupported("a user-defined ordered-set aggregate");
    return parametersOf(ddl, nodesOf(as(args[0], "List")?.items, "FunctionParameter"), "aggregate");
  }
  if (base === undefined) throw invalidDefinition("aggregate input type must be specified");
  return namesOfOption(base.arg).join().toLowerCase() === "any"
    ? []
    : [{ name: "", type: typeOfOption(ddl, base).oid, mode: "in" }];
}

export interface FoundSupport {
  readonly support: SupportFunction;
  readonly resultType: SqlType;
  readonly isStrict: boolean;
}

/** The function that takes exactly these types, or accepts them through polymorphic parameters. Fails with 42883. */
function findSupport(ddl: DdlContext, names: readonly string[], types: readonly SqlType[]): FoundSupport {
  const binding = ddl.binding();
  const name = names.at(-1) ?? "";
  const accepts = (oid: number, i: number): boolean =>
    oid === types[i]?.oid || isPolymorphic(requireType(binding.catalog.types, oid).name);
  const candidates = visibleRoutines(binding, names).filter(
    (it) =>
      it.routineKind === "function" && inputTypesOf(it).length === types.length && inputTypesOf(it).every(accepts),
  );
  const routine = candidates.find((it) => inputTypesOf(it).every((oid, i) => oid === types[i]?.oid)) ?? candidates[0];
  if (routine?.returnsSet === true)
    throw new SqlError("42804", `function ${name}(${types.map(({ sqlName }) => sqlName).join(", ")}) returns a set`);
  if (routine !== undefined) ddl.authority.require(routine, "X");
  const support = routine === undefined ? { name } : { name, oid: routine.oid };
  // Polymorphic types are tried with a stand-in, and the result is mapped back.
  const standIns = types.map((type) => (isPolymorphic(type.name) ? binding.type(standInOf(type.name)) : type));
  try {
    const { expression, isStrict } = supportCall(
      binding,
      support,
      standIns.map((type) => variableOf(binding.variable("", type))),
    );
    const declared = routine && requireType(binding.catalog.types, routine.resultType);
    const at = standIns.findIndex((type, i) => type !== types[i] && type.oid === expression.dataType.oid);
    const isFixed = declared !== undefined && !isPolymorphic(declared.name);
    const isOpen = declared !== undefined && standIns.some((type, i) => type !== types[i]);
    return {
      support,
      isStrict,
      resultType: isFixed ? declared : (types[at] ?? (isOpen ? declared : expression.dataType)),
    };
  } catch (error) {
    if (!hasState(error, "42883", "42804")) throw error;
    throw new SqlError(
      "42883",
      `function ${names.join(".")}(${types.map(({ sqlName }) => sqlName).join(", ")}) does not exist`,
    );
  }
}

const standInOf = (name: string): string =>
  name.endsWith("multirange")
    ? "datemultirange"
    : name.endsWith("range")
      ? "daterange"
      : /(?<!non)array$/.test(name)
        ? "date[]"
        : "date";
