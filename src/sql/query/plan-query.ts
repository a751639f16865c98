/**
 * Plans a query:
 *
 *     parse tree → `bind/` (names and types) → `plan/` (pushdown, join order, algorithms) → `run/` (operators)
 */

import type { SelectStmt } from "@pgsql/types";
import type { KeyRange } from "../../keyspace/key-range.ts";
import type { Table } from "../catalog/relation.ts";
import { SqlError } from "../sql-error.ts";
import { stopProgram } from "../storage/point-reads.ts";
import type { ResultColumn } from "../values/sql-row.ts";
import type { SqlType } from "../values/sql-type.ts";
import { binders } from "./bind/binders.ts";
import { Binding, type BoundQuery } from "./bind/binding.ts";
import { bindQuery } from "./bind/select.ts";
import type { Expression, QueryNode, Variable } from "./bound/bound-tree.ts";
import { mapSubqueries } from "./bound/expression.ts";
import { withinChargedSteps, withinSteps } from "./bound/planning-steps.ts";
import { idsOf } from "./bound/query-node.ts";
import { hidesRows, withoutIdleBarriers } from "./plan/barriers.ts";
import { inlineCtes } from "./plan/inline-ctes.ts";
import { orderJoins } from "./plan/join-order.ts";
import { Planner } from "./plan/planner.ts";
import { pushDown } from "./plan/push-down.ts";
import { drivingScan, withRange } from "./plan/split-query.ts";
import type { PlanContext, PointProgram, QueryPlan } from "./query-plan.ts";
import { collectRows, type Operator, start } from "./run/operator.ts";
import type { RowLayout } from "./run/row-layout.ts";
import { runtimeOf } from "./run/runtime.ts";

/** As in PostgreSQL. The protocol counts columns with 16 bits. */
const columnsMax = 1664;

/** Error positions refer to `text`. */
export function planQuery(statement: SelectStmt, text: string, context: PlanContext): OperatorPlan {
  const binding = new Binding(context, text, binders);
  return withinChargedSteps(context.environment.budget, () =>
    planBound(binding, bindQuery(binding, undefined, statement, { consumer: "client" })),
  );
}

/** A query that several tasks of a job compute, each for a range of keys. */
export interface QueryParts {
  readonly names: readonly string[];
  readonly catalog: PlanContext["catalog"];
  /** The table whose keys split the query. Undefined: it cannot be split. */
  readonly table: Table | undefined;
  /** Call at most once. Fails with 22023 if there is no `table`. */
  plan(range: KeyRange): QueryPlan;
}

export function planParts(statement: SelectStmt, text: string, context: PlanContext): QueryParts {
  const binding = new Binding(context, text, binders);
  const { node, columns } = withinSteps(() => {
    const bound = bindQuery(binding, undefined, statement, { consumer: "client" });
    return { ...bound, node: inlineCtes(bound.node) };
  });
  // What a session provides is not part of the snapshot.
  const driving = binding.usesSession || binding.isWriting ? undefined : drivingScan(node);
  // The caller chooses the ranges, so it could find the primary keys that a view omits by bisection.
  const scan = driving === undefined || hidesRows(context, driving.table) ? undefined : driving;
  return {
    names: columns.map(({ name }) => name),
    catalog: context.catalog,
    table: scan?.table,
    plan: (range) => {
      if (scan === undefined) throw new SqlError("22023", "the query cannot be split by a range of keys");
      return withinSteps(() => planBound(binding, { node: withRange(node, scan, range), columns }));
    },
  };
}

/** A plan that exposes its operators, for EXPLAIN. */
export interface OperatorPlan extends QueryPlan {
  readonly operator: Operator;
}

/** Fails with 54011. */
export function checkTargetCount(count: number): void {
  if (count > columnsMax) throw new SqlError("54011", `target lists can have at most ${columnsMax} entries`);
}

function planBound(binding: Binding, { node, columns }: Pick<BoundQuery, "node" | "columns">): OperatorPlan {
  checkTargetCount(columns.length);
  const operator = planNode(binding, node, columns);
  const program = programOf(operator, binding);
  const usesCatalog = binding.reads.size > 0 || binding.resolvesNames || binding.usesCatalogType;
  return {
    operator,
    columns: columns.map(resultColumn),
    parameterTypes: parameterTypesOf(binding),
    declaredTypes: binding.context.parameterTypes,
    reads: [...binding.reads],
    targets: [...binding.targets],
    isWriting: binding.isWriting,
    usesSession: binding.usesSession,
    callsVolatile: binding.callsVolatile,
    // A retry would repeat an effect such as an advisory lock, so the catalog is verified first.
    resolvesNames: binding.resolvesNames || (usesCatalog && binding.hasSideEffects),
    usesCatalog,
    isReusable: binding.isReusable,
    isDirect: operator.isDirect === true && !binding.isWriting,
    locksByKey: operator.locksByKey === true,
    run: (execution) => start(operator, execution),
    // A query without tables needs no transaction, unless a routine runs statements.
    point: binding.reads.size > 0 || (binding.callsRoutine && binding.callsVolatile) ? program : undefined,
    nestedPoint: program,
  };
}

function programOf({ point }: Operator, binding: Binding): PointProgram | undefined {
  const { reads, resolvesNames, hasSideEffects, callsRoutine, callsVolatile } = binding;
  if (point === undefined || (resolvesNames && !callsRoutine) || (hasSideEffects && reads.size > 0)) return undefined;
  return (execution, rows) => {
    const { length } = collectRows(point, runtimeOf(execution), rows);
    // operator/effects-row-by-row: its consumer may take only the first row.
    return (hasSideEffects || callsVolatile) && length > 1 ? stopProgram() : length;
  };
}

function rewrite(binding: Binding, node: QueryNode, planner: Planner): QueryNode {
  const pushed = pushDown(inlineCtes(node));
  return orderJoins(binding.hasBarrier ? withoutIdleBarriers(pushed) : pushed, planner);
}

export function planNode(binding: Binding, node: QueryNode, columns: readonly Variable[]): Operator {
  const planner = new Planner(binding);
  const { operator } = planner.plan(rewrite(binding, node, planner), { needed: idsOf(columns), frame: undefined });
  return planner.ordered(operator, columns);
}

/** Prepares for expressions over rows with these variables, outside any plan. `prepare` plans their subqueries. */
export function expressionPlanner(
  binding: Binding,
  variables: readonly Variable[],
): { readonly layout: RowLayout; readonly prepare: (e: Expression) => Expression } {
  const planner = new Planner(binding);
  const prepare = (e: Expression): Expression => mapSubqueries(e, (query) => rewrite(binding, query, planner));
  return { layout: planner.layoutOf({ variables }, undefined), prepare };
}

export const resultColumn = ({ name, type, typmod, tableOid, columnNumber }: Variable): ResultColumn => ({
  name,
  type,
  typmod,
  tableOid,
  columnNumber,
});

/** Fails with 42P18 if the type of a parameter could not be inferred. */
export function parameterTypesOf(binding: Binding): readonly SqlType[] {
  return binding.parameters.map((type, i) => {
    if (type !== undefined) return type;
    throw new SqlError("42P18", `could not determine data type of parameter $${i + 1}`);
  });
}
