/** A planned statement of any kind. Sessions prepare, describe and run these. */
import type { IntoClause, Node, SelectStmt } from "@pgsql/types";
import { changesInWith, isChange, planChange, type StatementChange } from "../dml/plan-change.ts";
import { planQuery } from "../query/plan-query.ts";
import type { PlanContext, QueryPlan } from "../query/query-plan.ts";
import { SqlError } from "../sql-error.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import type { ResultColumn } from "../values/sql-row.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { Plans } from "./plan-cache.ts";

export type PlannedStatement =
  | { readonly type: "query"; readonly plan: QueryPlan }
  | { readonly type: "change"; readonly plan: StatementChange }
  /** Analyzed at execution time: DDL, SET, BEGIN, … */
  | { readonly type: "other" };

export interface PlanShape {
  readonly parameterTypes: readonly SqlType[];
  readonly columns: readonly ResultColumn[] | undefined;
}

export const shapeOf = (planned: PlannedStatement): PlanShape =>
  planned.type === "other" ? { parameterTypes: [], columns: undefined } : planned.plan;

export const isPlannable = (node: Node): boolean =>
  "SelectStmt" in node ? intoOf(node.SelectStmt) === undefined : isChange(node);

/** Returns the INTO clause. In a UNION it belongs to the first SELECT. */
export function intoOf(select: SelectStmt): IntoClause | undefined {
  let first = select;
  while (first.larg !== undefined) first = first.larg;
  return first.intoClause;
}

/** Negative versions denote one transaction's uncommitted changes, and are not unique across transactions. */
const draftIds = new WeakMap<object, number>();
let lastDraftId = 0;

/**
 * Sessions with the same catalog version, statistics and name resolution share plans. `index`: the index in the SQL
 * text.
 */
export function planStatement(
  statement: ParsedStatement,
  index: number,
  given: PlanContext,
  cache: Plans,
): PlannedStatement {
  const { node, text, variables } = statement;
  if (!isPlannable(node)) return { type: "other" };
  const { catalog, searchPath, parameterTypes, user = "", database = "", databaseOid = 0 } = given;
  const build = (): { readonly plan: PlannedStatement; readonly isReusable: boolean } => {
    const { reuse = { isPossible: true } } = given;
    const context: PlanContext = { ...given, reuse, variables, checksQualifiers: true };
    if ("SelectStmt" in node) {
      const plan = planQuery(node.SelectStmt, text, { ...context, changes: changesInWith(text) });
      return { plan: { type: "query", plan }, isReusable: plan.isReusable && reuse.isPossible };
    }
    const plan = planChange(statement, context);
    return { plan: { type: "change", plan }, isReusable: reuse.isPossible };
  };
  if (variables !== undefined || !cache.mayCache(text)) return build().plan;
  const where = [
    catalog.version < 0 ? draftIds.getOrInsertComputed(catalog, () => --lastDraftId) : catalog.version,
    given.unscannableIndexes?.values().toArray(),
    catalog.overlay,
    catalog.privilegesVersion,
    given.statistics?.version,
    databaseOid,
    database,
    given.authority?.key ?? JSON.stringify(user),
    given.routineAuthority?.key,
    given.usageAuthority?.key,
    JSON.stringify(searchPath),
    parameterTypes.join(","),
  ].join("\u0000");
  const origin = { databaseOid, version: catalog.baseVersion };
  return cache.get(`${where}\u0000${statement.inner ?? index}\u0000${text}`, build, origin);
}

/** Compares the column properties that a client relies on after a Describe. */
export function hasSameColumns(
  a: readonly ResultColumn[] | undefined,
  b: readonly ResultColumn[] | undefined,
): boolean {
  if (a === b || a === undefined || b === undefined) return a === b;
  return (
    a.length === b.length &&
    a.every(({ name, type, typmod }, i) => name === b[i]?.name && type.oid === b[i].type.oid && typmod === b[i].typmod)
  );
}

export const resultTypeChanged = (): SqlError =>
  new SqlError("0A000", "cached plan must not change result type", { routine: "RevalidateCachedQuery" });
