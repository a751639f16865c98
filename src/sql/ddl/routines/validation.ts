/**
 * Checks the body of a new routine, unless `check_function_bodies` is off. As in PostgreSQL, the SQL in a PL/pgSQL body
 * is only parsed, and the statements of an SQL body are also bound.
 */

import { runSteps } from "../../budget/steps.ts";
import {
  EVENT_TRIGGER_TYPE,
  isInput,
  isOutput,
  RECORD_TYPE,
  type Routine,
  TRIGGER_TYPE,
  VOID_TYPE,
} from "../../catalog/routine.ts";
import { searchPathIn } from "../../catalog/temporary-objects.ts";
import { changesInWith, isChange, planChange } from "../../dml/plan-change.ts";
import { isPolymorphic } from "../../functions/common-type.ts";
import { binders } from "../../query/bind/binders.ts";
import { Binding } from "../../query/bind/binding.ts";
import { bodyOf, forgetBody, variableTypes } from "../../query/bind/declared-types.ts";
import { checkNames } from "../../query/bind/qualified-names.ts";
import { withOutputs } from "../../query/bind/routine-resolution.ts";
import {
  type BodyStatement,
  declaredVariables,
  hasLongBody,
  parseLongBody,
  statementsOf,
} from "../../query/bind/routine-variables.ts";
import { planQuery } from "../../query/plan-query.ts";
import { forStored, type PlanContext } from "../../query/query-plan.ts";
import { resultFormOf } from "../../query/routine-results.ts";
import { SqlError } from "../../sql-error.ts";
import { type ParseText, parseStatements } from "../../syntax/parse-statement.ts";
import { checkSql, inStatement } from "../../syntax/plpgsql/sql-text.ts";
import type { ResultColumn } from "../../values/sql-row.ts";
import { requireType, type SqlType } from "../../values/sql-type.ts";
import type { DdlContext } from "../ddl-context.ts";
import { invalidDefinition } from "./parameters.ts";

/** The parsing of one character. */
const CHARACTER_WORK = 1_000;

export async function validateRoutine(ddl: DdlContext, routine: Routine): Promise<void> {
  checkPseudoTypes(ddl, routine);
  if (routine.resultType === EVENT_TRIGGER_TYPE) ddl.change.store.requireSqlObjects("an event trigger function");
  const context = routine.standardBody === undefined ? quotedBodyContext(ddl, routine) : ddl.plan;
  if (context === undefined) return;
  try {
    await (routine.language === "sql" ? validateSql : validatePlpgsql)(ddl, routine, context);
  } catch (error) {
    if (routine.standardBody !== undefined && error instanceof SqlError && error.position !== undefined)
      throw new SqlError(error.sqlState, error.message, { ...error.fields, position: undefined }); // of the stored text
    if (routine.language !== "sql" || !(error instanceof SqlError) || error.position !== undefined)
      throw inStatement(error, routine.source, ddl.text);
    throw error.with({ where: `SQL function "${routine.name}"` });
  }
}

/** A quoted body is checked with the routine's own SET clauses, as it is run. undefined: it is not checked. */
function quotedBodyContext(ddl: DdlContext, routine: Routine): PlanContext | undefined {
  const { plan, authority } = ddl;
  const settings = routine.settings.reduce((before, [name, value]) => before.set(name, value, true), ddl.settings);
  if ([ddl.settings, settings].some((it) => it.get("check_function_bodies") !== "on")) return undefined;
  const searchPath = searchPathIn(plan.catalog, authority.usablePath(plan.catalog, settings.pathOf(authority.user)));
  return { ...plan, searchPath, environment: { ...plan.environment, settings: settings.values } };
}

function checkPseudoTypes(ddl: DdlContext, { language, parameters, resultType }: Routine): void {
  const isSql = language === "sql";
  const isOther = (type: SqlType): boolean => type.kind === "pseudo" && !isPolymorphic(type.name);
  const result = requireType(ddl.change.catalog.types, resultType);
  if (
    isOther(result) &&
    ![RECORD_TYPE, VOID_TYPE, ...(isSql ? [] : [TRIGGER_TYPE, EVENT_TRIGGER_TYPE])].includes(resultType)
  )
    throw new SqlError(
      isSql ? "42P13" : "0A000",
      `${isSql ? "SQL" : "PL/pgSQL"} functions cannot return type ${result.sqlName}`,
    );
  for (const parameter of parameters) {
    const type = requireType(ddl.change.catalog.types, parameter.type);
    if (!isOther(type) || (type.oid === RECORD_TYPE && (!isSql || !isInput(parameter)))) continue;
    if (isSql) throw invalidDefinition(`SQL functions cannot have arguments of type ${type.sqlName}`);
    throw new SqlError("0A000", `PL/pgSQL functions cannot accept type ${type.sqlName}`);
  }
}

const pace = (ddl: DdlContext, length: number): Promise<void> => ddl.pace(CHARACTER_WORK * (20 + length));

const parserOf = ({ execution }: DdlContext): ParseText =>
  execution.routines?.parse ?? ((text) => Promise.resolve(parseStatements(text)));

async function validatePlpgsql(ddl: DdlContext, routine: Routine, context: PlanContext): Promise<void> {
  const { name, source, parameters } = routine;
  if (routine.resultType === TRIGGER_TYPE && parameters.length > 0) {
    throw invalidDefinition("trigger functions cannot have declared arguments", {
      hint: "The arguments of the trigger can be accessed through TG_NARGS and TG_ARGV instead.",
      where: `compilation of PL/pgSQL function "${name}" near line 1`,
    });
  }
  if (routine.resultType === EVENT_TRIGGER_TYPE && parameters.length > 0)
    throw invalidDefinition("event trigger functions cannot have declared arguments");
  const names = parameters.map((parameter) => parameter.name);
  const twice = names.find((each, i) => each !== "" && names.indexOf(each) < i);
  if (twice !== undefined) throw invalidDefinition(`parameter name "${twice}" used more than once`);
  const body = await runSteps(bodyOf(routine), ddl.execution);
  forgetBody(routine);
  const { types } = ddl.change.catalog;
  const parameterTypes = parameters.map(({ type }) => requireType(types, type));
  const typing = variableTypes(new Binding(context, ddl.text, binders), body, {
    name,
    source,
    parameterTypes,
    resultType: requireType(types, routine.resultType),
  });
  await runSteps(typing, ddl.execution);
  for (const sql of body.texts) {
    await checkSql(source, sql, parserOf(ddl));
    await pace(ddl, sql.text.length);
  }
}

async function validateSql(ddl: DdlContext, routine: Routine, context: PlanContext): Promise<void> {
  if (hasLongBody(routine)) await parseLongBody(routine, parserOf(ddl));
  const statements = statementsOf(routine);
  const { types } = ddl.change.catalog;
  const parameterTypes = routine.parameters.map(({ type }) => requireType(types, type));
  if (parameterTypes.some(({ name }) => isPolymorphic(name))) return;
  let columns: readonly ResultColumn[] | undefined;
  for (const statement of statements) {
    if ("CallStmt" in statement.node && statement === statements.at(-1) && !routine.parameters.some(isOutput)) return;
    if (routine.standardBody === undefined) checkNames(statement, context.database);
    columns = planBodyStatement(context, routine, statement);
    await pace(ddl, 1_000);
  }
  if (ddl.settings.get("check_function_bodies") !== "on") return; // a row type may have gained a column since
  const call = { routine, parameterTypes, resultType: requireType(types, routine.resultType) };
  resultFormOf(withOutputs(ddl.binding(), call), columns);
}

/** Returns the statement's columns. A utility statement is not analyzed. */
export function planBodyStatement(
  given: PlanContext,
  routine: Routine,
  statement: BodyStatement,
): readonly ResultColumn[] | undefined {
  const { node, text, stored } = statement;
  const variables = declaredVariables(given.catalog.types, routine, text);
  const own = stored === undefined ? given : forStored(given, stored, text, given.definition);
  const context = { ...own, variables, isOnlyBound: true };
  if (isChange(node)) return planChange(statement, context).columns;
  if (!("SelectStmt" in node) || node.SelectStmt.intoClause !== undefined) return undefined;
  return planQuery(node.SelectStmt, text, { ...context, changes: changesInWith(text) }).columns;
}
