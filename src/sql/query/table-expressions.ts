/** Expressions stored in the catalog: defaults, checks, generated columns, index expressions and index predicates. */

import type { Node } from "@pgsql/types";
import type { Oid, StoredExpression, Table } from "../catalog/relation.ts";
import { findCast } from "../functions/casts.ts";
import type { ResolvedCast } from "../functions/resolved-call.ts";
import { hasPart } from "../values/domain-type.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlType } from "../values/sql-type.ts";
import { binders } from "./bind/binders.ts";
import { Binding } from "./bind/binding.ts";
import { coerce, resolveUnknown, toBoolean } from "./bind/coercion.ts";
import { checkedInput } from "./bind/domain-checks.ts";
import { scanOf } from "./bind/from.ts";
import type { Clause } from "./bind/scope.ts";
import { sharedTree, tableScope } from "./bind/stored-expressions.ts";
import type { Expression, Variable } from "./bound/bound-tree.ts";
import { childrenOf, isVolatile, readsAny, some, startOf, variableOf, variablesIn } from "./bound/expression.ts";
import { withinSteps } from "./bound/planning-steps.ts";
import { type Execution, forStored, type PlanContext, type RowExpression, type TableExpression } from "./query-plan.ts";
import { rowExpression } from "./row-expressions.ts";

export interface TableExpressionUse {
  /** `DEFAULT expressions`, `check constraints`, … Named in errors. */
  readonly clause: Clause;
  /** The column that gets the value. */
  readonly column?: { readonly name: string; readonly type: SqlType; readonly typmod: number };
}

/** The locations in the node refer to `text`. */
export function planTableExpression(
  context: PlanContext,
  table: Table,
  { node, text }: { readonly node: Node; readonly text: string },
  use: TableExpressionUse,
): TableExpression {
  return withinSteps(() => planOverTable(new Binding(context, text, binders), table, node, use));
}

function planOverTable(binding: Binding, table: Table, node: Node, use: TableExpressionUse): TableExpression {
  const { expression, variables } = bindOverTable(binding, table, node, use);
  const numbersOf = (ids: ReadonlySet<number>): readonly number[] =>
    variables.filter(({ id }) => ids.has(id)).map(({ columnNumber }) => columnNumber);
  const isImmutable = !some(expression, mayVary);
  return {
    ...rowExpression(binding, expression, variables),
    columns: numbersOf(variablesIn(expression)),
    wholeColumns: () => numbersOf(new Set(wholeVariablesOf(expression))),
    isImmutable,
    mayDrift: binding.callsRoutine || some(expression, (e) => e.type === "call" && e.call.readsSettings === true),
    isVolatile: isVolatile(expression),
    volatileRoutines: volatileRoutinesOf(expression),
  };
}

function wholeVariablesOf(e: Expression): readonly number[] {
  if (e.type === "variable") return [e.variable.id];
  let source: Expression = e;
  while (source.type === "field") source = source.argument;
  const isScalarField = source.type === "variable" && !hasPart(e.dataType, ({ kind }) => kind === "composite");
  return isScalarField ? [] : childrenOf(e).flatMap(wholeVariablesOf);
}

function volatileRoutinesOf(e: Expression): readonly Oid[] {
  const inner = childrenOf(e).flatMap(volatileRoutinesOf);
  return e.type === "session-call" && e.call.routine?.volatility === "volatile"
    ? [e.call.routine.oid, ...inner]
    : inner;
}

/**
 * Whether the node itself is not immutable, by PostgreSQL's rules: a cast from float to text is immutable, and `'no. '
 * || id` has the volatility of its cast.
 */
function mayVary(e: Expression): boolean {
  const isFloatText = (from: SqlType, to: SqlType): boolean => from.name.startsWith("float") && to.category === "S";
  const varies = (cast: ResolvedCast | undefined): boolean =>
    cast === undefined || (cast.volatility !== "immutable" && !isFloatText(cast.from, cast.to));
  if (e.type === "cast") return varies(e.cast);
  if (e.type === "session-call") return e.call.routine?.volatility !== "immutable";
  if (e.type !== "call" || e.call.volatility === "immutable") return false;
  return e.call.name !== "||" || e.args.some(({ dataType }) => varies(findCast(dataType, e.dataType, "explicit")));
}

/** domain/checked-on-entry, for a row that consists of one value of the type. */
export function planInputCheck(context: PlanContext, type: SqlType): RowExpression {
  const binding = new Binding(context, "", binders);
  const variable = binding.variable("input", type);
  return withinSteps(() => rowExpression(binding, checkedInput(binding, variableOf(variable)), [variable]));
}

export function planStoredExpression(
  context: PlanContext,
  table: Table,
  stored: StoredExpression,
  use: TableExpressionUse,
): TableExpression {
  const tree = sharedTree(stored.sql);
  let planned: TableExpression;
  try {
    planned = planTableExpression(forStored(context, stored, tree.text), table, tree, use);
  } catch (error) {
    if (!(error instanceof SqlError) || error.sqlState !== "42501") throw error;
    // The position refers to the stored text, which the client has not sent.
    throw new SqlError(error.sqlState, error.message, { ...error.fields, position: undefined });
  }
  if (!KEY_CLAUSES.includes(use.clause)) return planned;
  return { ...planned, evaluate: (row, execution) => planned.evaluate(row, withExactFloats(execution)) };
}

/** The keys of a row are computed again when it is changed, so they must not depend on `extra_float_digits`. */
const KEY_CLAUSES: readonly Clause[] = ["index expressions", "index predicates", "partition key expressions"];

function withExactFloats(execution: Execution): Execution {
  const { environment } = execution;
  if (environment.settings.extraFloatDigits > 0) return execution;
  return { ...execution, environment: { ...environment, settings: { ...environment.settings, extraFloatDigits: 1 } } };
}

export function bindOverTable(
  binding: Binding,
  table: Table,
  node: Node,
  { clause, column }: TableExpressionUse,
): { readonly expression: Expression; readonly variables: readonly Variable[] } {
  const { columns } = scanOf(binding, table, table.name);
  const scope = tableScope(binding, table.name, columns);
  scope.clause = clause;
  const bound = binding.binders.expression(binding, scope, node);
  if (clause === "DEFAULT expressions" && readsAny(bound, new Set(columns.map(({ id }) => id)))) {
    throw binding.error("0A000", "cannot use column reference in DEFAULT expression", startOf(bound));
  }
  if (some(bound, ({ type }) => type === "subquery")) {
    const what = clause.replace(/(condition|constraint|expression|predicate)s$/, "$1");
    throw binding.error("0A000", `cannot use subquery in ${what}`, bound.location);
  }
  if (clause === "COPY FROM WHERE conditions")
    return { expression: toBoolean(binding, bound, "WHERE"), variables: columns };
  if (column === undefined) return { expression: resolveUnknown(binding, bound), variables: columns };
  const { name, type, typmod } = column;
  const expression = coerce(binding, bound, type, { typmod, context: "assignment" });
  if (expression !== undefined) return { expression, variables: columns };
  const message = `column "${name}" is of type ${type.sqlName} but default expression is of type ${bound.dataType.sqlName}`;
  throw binding.error("42804", message, undefined, { hint: "You will need to rewrite or cast the expression." });
}
