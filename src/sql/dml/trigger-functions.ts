/**
 * Calls trigger functions, and implements the built-in ones.
 * Source  PostgreSQL 15, sections 9.28 and 12.4.3 of its documentation.
 */
import { assert } from "../../base/assert.ts";
import type { Table, View } from "../catalog/relation.ts";
import { builtinTriggerFunctions, type Trigger } from "../catalog/trigger.ts";
import { quotedName, quoteLiteral } from "../functions/quote.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import { ALTHING_SCHEMA } from "../query/bind/althing-calls.ts";
import type { Execution, PlanContext, TableExpression } from "../query/query-plan.ts";
import type { TransitionTable } from "../query/routine-call.ts";
import { planStoredExpression } from "../query/table-expressions.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlRow } from "../values/sql-row.ts";
import { requireType } from "../values/sql-type.ts";
import type { TriggerEvent } from "./trigger-events.ts";

/** Returns the row with which the operation continues, or null to skip it. */
export type TriggerFunction = (
  event: TriggerEvent,
  execution: Execution,
  transitionTables?: readonly TransitionTable[],
) => MaybePromise<SqlRow | null>;

const NO_TABLES: readonly TransitionTable[] = [];

/** `updated`: the numbers of the columns that the statement updates, for a BEFORE trigger. */
export function triggerFunction(
  context: PlanContext,
  relation: Table | View,
  trigger: Trigger,
  updated?: ReadonlySet<number>,
): TriggerFunction {
  const builtin = builtinTriggerFunctions.get(trigger.routine);
  if (builtin === "suppress_redundant_updates_trigger") return suppressRedundantUpdates(trigger);
  if (builtin !== undefined) return updateTsvector(context, relation, trigger, builtin.endsWith("_column"), updated);
  return routineTrigger(relation, trigger);
}

/** For a trigger whose function is not built in. */
export function routineTrigger(relation: Table | View, trigger: Trigger): TriggerFunction {
  const { name, timing: when, level, routine } = trigger;
  return (event, execution, transitionTables = NO_TABLES) => {
    assert(execution.routines !== undefined, "a session runs the statements that fire triggers");
    return execution.routines.trigger(routine, execution, {
      name,
      when,
      level,
      operation: event.firing.operation,
      relation,
      arguments: trigger.arguments,
      old: event.old,
      new: event.new,
      transitionTables,
    });
  };
}

/**
 * False only if the function certainly reads and writes no table, and may be called twice for a row. Its source has no
 * keyword that begins a statement or a query, and names no other user-defined routine and no function with side
 * effects, nor `currval`. `nextval` is allowed, because a sequence may have gaps.
 */
export function mayRunSql(
  { catalog, sessionFunctions }: Pick<PlanContext, "catalog" | "sessionFunctions">,
  { routine: oid, condition }: Pick<Trigger, "routine" | "condition">,
): boolean {
  const routine = catalog.objectOf(oid);
  const source = `${routine?.kind === "routine" ? routine.source : ""} ${condition?.sql ?? ""}`.toLowerCase();
  const words = source.replaceAll(/'(insert|update|delete)'/g, "").match(/[\w$\u0080-\uffff]+/g) ?? [];
  const hasEffects = (word: string): boolean =>
    word === ALTHING_SCHEMA ||
    (word !== "nextval" && sessionFunctions?.get(word)?.some((it) => it.hasSideEffects || it.readsSequence) === true);
  return (
    source.includes('"') ||
    condition?.bindings?.routines !== undefined ||
    words.some((word) => SQL_WORDS.has(word) || catalog.routines(word).length > 0 || hasEffects(word))
  );
}

const SQL_WORDS: ReadonlySet<string> = new Set(
  "select insert update delete merge table values perform execute call do for open fetch truncate copy create alter drop refresh explain notify".split(
    " ",
  ),
);

function suppressRedundantUpdates({ timing, level }: Trigger): TriggerFunction {
  return ({ firing, old, new: row }, { environment }) => {
    const problem = (text: string): SqlError =>
      new SqlError("39P01", `suppress_redundant_updates_trigger: must be called ${text}`);
    if (firing.operation !== "UPDATE") throw problem("on update");
    if (timing !== "BEFORE") throw problem("before update");
    if (level !== "ROW" || old === undefined || row === undefined) throw problem("for each row");
    // Equal values may differ, as 1.0 and 1.00 do. A generated column is not computed yet.
    const isRedundant = firing.relation.columns.every((column, i) => {
      const [a = null, b = null] = [old[i], row[i]];
      if (Object.is(a, b) || "generated" in column) return true;
      const type = requireType(environment.types, column.type);
      const exact = { ...environment, settings: { ...environment.settings, extraFloatDigits: 1 } };
      return a !== null && b !== null && type.textOf(a, exact) === type.textOf(b, exact);
    });
    return isRedundant ? null : row;
  };
}

/** As in PostgreSQL, wrong arguments are reported when the trigger fires. */
function updateTsvector(
  context: PlanContext,
  relation: Table | View,
  trigger: Trigger,
  hasConfigurationColumn: boolean,
  updated: ReadonlySet<number> | undefined,
): TriggerFunction {
  const [target = "", configuration = "", ...sources] = trigger.arguments;
  const positionOf = (name: string): number => relation.columns.findIndex((column) => column.name === name);
  const { searchPath } = context;
  const expression = ((): TableExpression | SqlError => {
    const problem = tsvectorProblem(context, relation, trigger, hasConfigurationColumn);
    if (problem !== undefined || relation.kind !== "table") return problem ?? misfired("BEFORE event");
    const first = hasConfigurationColumn ? quotedName(configuration) : `${quoteLiteral(configuration)}::regconfig`;
    const sql = `pg_catalog.to_tsvector(${first}, pg_catalog.concat_ws(' ', ${sources.map(quotedName).join(", ")}))`;
    return planStoredExpression(context, relation, { sql, searchPath }, { clause: "UPDATE" });
  })();
  const at = positionOf(target);
  // The assignment counts, not the value: applications rebuild their vectors with `SET body = body`.
  const isAssigned = relation.columns.some(
    ({ name, number }) => sources.includes(name) && updated?.has(number) === true,
  );
  return ({ old, new: row }, execution) => {
    if (expression instanceof SqlError) throw expression.with({});
    if (row === undefined) throw misfired("for INSERT or UPDATE");
    if (hasConfigurationColumn && row[positionOf(configuration)] === null)
      throw new SqlError("22004", `configuration column "${configuration}" must not be null`);
    if (old !== undefined && !isAssigned) return row;
    return andThen(expression.evaluate(row, execution), (value) => row.with(at, value));
  };
}

const misfired = (how: string): SqlError => new SqlError("XX000", `tsvector_update_trigger: must be fired ${how}`);

function tsvectorProblem(
  { catalog }: PlanContext,
  { columns }: Table | View,
  { arguments: given, timing, level }: Trigger,
  hasConfigurationColumn: boolean,
): SqlError | undefined {
  if (level !== "ROW") return misfired("for row");
  if (timing !== "BEFORE") return misfired("BEFORE event");
  const [target = "", configuration = "", ...sources] = given;
  if (sources.length === 0)
    return new SqlError(
      "XX000",
      "tsvector_update_trigger: arguments must be tsvector_field, ts_config, text_field1, ...)",
    );
  const check = (name: string, noun: string, expected: string): SqlError | undefined => {
    const column = columns.find((it) => it.name === name);
    if (column === undefined) return new SqlError("42703", `${noun} "${name}" does not exist`);
    const type = requireType(catalog.types, column.type);
    if (expected === "a character" ? type.category === "S" : type.name === expected) return undefined;
    return new SqlError("42804", `column "${name}" is not of ${expected} type`);
  };
  const unqualified = configuration.includes(".")
    ? undefined
    : new SqlError("22023", `text search configuration name "${configuration}" must be schema-qualified`);
  return (
    check(target, "tsvector column", "tsvector") ??
    (hasConfigurationColumn ? check(configuration, "configuration column", "regconfig") : unqualified) ??
    sources.map((name) => check(name, "column", "a character")).find((problem) => problem !== undefined)
  );
}
