/**
 * Binds function calls: scalar, set-returning, aggregate and window functions.
 * Source  PostgreSQL 15, src/backend/parser/parse_func.c and parse_agg.c.
 */

import type { FuncCall, GroupingFunc, Node } from "@pgsql/types";
import type { CallForm } from "../../functions/function-resolution.ts";
import type { ResolvedAggregate, ResolvedCall } from "../../functions/resolved-call.ts";
import { notSupported, SqlError } from "../../sql-error.ts";
import { olderCallOf } from "../../syntax/newer-keywords.ts";
import { as, namesOf, startOfNode } from "../../syntax/node-tag.ts";
import { collatedType, isCollatable } from "../../values/collation.ts";
import type { AggregateCall, Expression, SetFunction, SortKey, WindowCall } from "../bound/bound-tree.ts";
import {
  isVolatile,
  keyOf,
  keyOfCall,
  locationOfVariable,
  variableOf,
  variablesIn,
  variablesInAll,
} from "../bound/expression.ts";
import { spend } from "../bound/planning-steps.ts";
import type { Binding } from "./binding.ts";
import { bindCondition, coerce, isUnknown, recordOf, resolveUnknown } from "./coercion.ts";
import { collatedAggregate, mergedCollation, withCollation } from "./collations.ts";
import { hypotheticalAggregate, isHypothetical } from "./hypothetical-sets.ts";
import { callOf, convertArguments } from "./operations.ts";
import { type FoundRoutine, findFunction } from "./resolution.ts";
import { routineExpression, routineSet } from "./routine-calls.ts";
import { type ResolvedRoutine, resolveRoutine, visibleRoutines } from "./routine-resolution.ts";
import type { Clause, NameScope } from "./scope.ts";
import { sessionSet } from "./session-sets.ts";
import { ascendingKey, checkSortable, keyOfSort, sortKey } from "./sort-keys.ts";
import { findType } from "./type-names.ts";
import { aggregateOf } from "./user-aggregates.ts";
import { windowOf } from "./windows.ts";

export function bindCall(binding: Binding, scope: NameScope, node: FuncCall): Expression {
  const args = (node.args ?? []).map((arg) =>
    binding.binders.expression(binding, scope, as(arg, "NamedArgExpr")?.arg ?? arg),
  );
  const sorted = node.agg_within_group === true ? orderOf(binding, scope, node.agg_order) : [];
  const all = [...args, ...sorted.map(({ expression }) => expression)];
  return withCollation(bindRoutine(binding, scope, node, args, sorted), mergedCollation(binding, all));
}

export function bindRoutine(
  binding: Binding,
  scope: NameScope,
  node: FuncCall,
  args: readonly Expression[],
  sorted: readonly SortKey[],
): Expression {
  const { location } = node;
  const names = namesOf(node.funcname);
  const name = names.at(-1) ?? "";
  const all = [...args, ...sorted.map(({ expression }) => expression)];
  if (node.agg_within_group === true && node.over === undefined && isHypothetical(name))
    return bindAggregate(
      binding,
      scope,
      node,
      hypotheticalAggregate(binding, name, args, sorted, location),
      args,
      sorted,
    );
  const user = userRoutineOf(binding, node, all);
  if (user?.call.routine.routineKind === "aggregate") return bindUserAggregate(binding, scope, node, user);
  const routine = user === undefined ? findRoutine(binding, names, all, node) : ({ type: "user", user } as const);
  if (routine.type === "aggregate") checkAggregateForm(binding, node, routine.call);
  if (routine.type === "aggregate" && node.over === undefined) {
    return bindAggregate(binding, scope, node, routine.call, args, sorted);
  }
  if (routine.type !== "aggregate") {
    if (node.agg_star === true) {
      throw binding.error("42809", `${name}(*) specified, but ${name} is not an aggregate function`, location);
    }
    const syntax = aggregateSyntaxOf(node);
    if (syntax !== undefined && !(routine.type === "window" && node.agg_filter !== undefined)) {
      throw binding.error("42809", `${syntax} specified, but ${name} is not an aggregate function`, location);
    }
  }
  if (node.over !== undefined) {
    if (routine.type !== "aggregate" && routine.type !== "window") {
      const message = `OVER specified, but ${name} is not a window function nor an aggregate function`;
      throw binding.error("42809", message, location);
    }
    return bindWindowCall(binding, scope, node, routine, args);
  }
  switch (routine.type) {
    case "window":
      throw binding.error("42809", `window function ${name} requires an OVER clause`, location);
    case "scalar":
      return callOf(binding, routine.call, args, location);
    case "session": {
      const { call } = routine;
      if (call.fields !== undefined)
        return bindSet(binding, scope, sessionSet(binding, call, call.fields, args, location), location);
      const converted = convertArguments(binding, call, args, location);
      return { type: "session-call", call, args: converted, dataType: call.resultType, typmod: -1, location };
    }
    case "user":
      return routine.user.call.routine.returnsSet
        ? bindSet(binding, scope, routineSet(binding, routine.user, location), location)
        : routineExpression(binding, routine.user, location);
    case "cast":
      return routine.expression;
    case "set":
      return bindSet(binding, scope, setFunction(binding, routine, args, location, true), location);
    case "aggregate":
      throw new TypeError("unreachable: aggregates were bound above");
  }
}

/** undefined: the call is not one of a user-defined routine. */
export function userRoutineOf(
  binding: Binding,
  node: FuncCall,
  args: readonly Expression[],
): ResolvedRoutine | undefined {
  checkArgumentNames(binding, node.args ?? []);
  return binding.at(node.location, () => resolveRoutine(binding, namesOf(node.funcname), args, formOf(node)));
}

/** newer-functions/yield-to-routines, for the syntax of SQL/JSON. */
export function routineCallOf(binding: Binding, node: Node): FuncCall | undefined {
  const call = olderCallOf(node);
  return call !== undefined && visibleRoutines(binding, namesOf(call.funcname)).length > 0 ? call : undefined;
}

export function checkArgumentNames(binding: Binding, args: readonly Node[]): void {
  const names = new Set<string | undefined>();
  for (const arg of args) {
    const { name, location } = as(arg, "NamedArgExpr") ?? {};
    if (name === undefined && names.size > 0)
      throw binding.error("42601", "positional argument cannot follow named argument", startOfNode(arg));
    if (names.has(name)) throw binding.error("42601", `argument name "${name}" used more than once`, location);
    if (name !== undefined) names.add(name);
  }
}

const formOf = (node: FuncCall): CallForm => ({
  isVariadic: node.func_variadic === true,
  argumentNames: (node.args ?? []).map((arg) => as(arg, "NamedArgExpr")?.name),
});

function bindUserAggregate(binding: Binding, scope: NameScope, node: FuncCall, user: ResolvedRoutine): Expression {
  const { collect, finish } = aggregateOf(binding, user);
  checkAggregateForm(binding, node, { ...collect, name: user.call.routine.name });
  if (node.over === undefined) return finish(bindAggregate(binding, scope, node, collect, user.args, []));
  return finish(bindWindowCall(binding, scope, node, { type: "aggregate", call: collect }, user.args));
}

function aggregateSyntaxOf(node: FuncCall): string | undefined {
  if (node.agg_distinct === true) return "DISTINCT";
  if (node.agg_order !== undefined) return node.agg_within_group === true ? "WITHIN GROUP" : "ORDER BY";
  return node.agg_filter === undefined ? undefined : "FILTER";
}

function checkAggregateForm(binding: Binding, node: FuncCall, { name, kind }: ResolvedAggregate): void {
  const reject = (message: string, sqlState = "42809"): never => {
    throw binding.error(sqlState, message, node.location);
  };
  if (kind === "ordered-set") {
    if (node.agg_within_group !== true) reject(`WITHIN GROUP is required for ordered-set aggregate ${name}`);
    if (node.agg_order?.length !== 1) reject(`ordered-set aggregate ${name} requires one ORDER BY column`, "42883");
    if (node.over !== undefined) reject(`OVER is not supported for ordered-set aggregate ${name}`, "0A000");
  } else if (node.agg_within_group === true) {
    reject(`${name} is not an ordered-set aggregate, so it cannot have WITHIN GROUP`);
  } else if (node.args === undefined && node.agg_star !== true) {
    reject(`${name}(*) must be used to call a parameterless aggregate function`);
  }
}

/** Like an aggregate, GROUPING belongs to the query whose columns it reads. */
export function bindGrouping(binding: Binding, scope: NameScope, { args = [], location }: GroupingFunc): Expression {
  if (args.length > 31) throw binding.error("54023", "GROUPING must have fewer than 32 arguments", location);
  const bound = args.map((arg) => binding.binders.expression(binding, scope, arg));
  const owner = ownerOf(scope, bound);
  if (!aggregateClauses.has(owner.clause)) {
    throw binding.error("42803", `grouping operations are not allowed in ${owner.clause}`, location);
  }
  const variable = binding.variable("grouping", binding.type("int4"));
  owner.groupings.push({ variable, args: bound, location });
  return variableOf(variable, location);
}

/** Binds a call that is implicit in the syntax: current_date calls now(). */
export function namedCall(
  binding: Binding,
  scope: NameScope,
  name: string,
  args: readonly Expression[],
  location: number | undefined,
): Expression {
  const routine = findRoutine(binding, [name], args, location === undefined ? {} : { location });
  if (routine.type === "scalar") return callOf(binding, routine.call, args, location);
  if (routine.type !== "session") throw notSupported(`${name} in ${scope.clause}`);
  return { type: "session-call", call: routine.call, args, dataType: routine.call.resultType, typmod: -1, location };
}

type CalledRoutine =
  Exclude<FoundRoutine, { readonly type: "missing" }> | { readonly type: "cast"; readonly expression: Expression };

/** Whether the call converts an untyped value to the type `name`. That precedes `int4multirange(int4range)`. */
const isInputOf = ({ resultType }: ResolvedCall, name: string, args: readonly Expression[]): boolean =>
  resultType.name === name && args.length === 1 && args.every(isUnknown);

/** A literal fits several functions of `hstore('a=>1')`. That counts as none, so that the call can be a cast. */
function findUnlessCast(
  binding: Binding,
  names: readonly string[],
  args: readonly Expression[],
  node: FuncCall,
): FoundRoutine {
  try {
    return findFunction(binding, names, args, formOf(node));
  } catch (error) {
    const isLiteral = args.length === 1 && args.every((e) => e.type === "constant" && isUnknown(e));
    if (!isLiteral || !(error instanceof SqlError) || error.sqlState !== "42725") throw error;
    return { type: "missing", error };
  }
}

/** date(x) is x::date if there is no function of this name. */
function findRoutine(
  binding: Binding,
  names: readonly string[],
  args: readonly Expression[],
  node: FuncCall,
): CalledRoutine {
  const [first] = args;
  const name = names.at(-1) ?? "";
  return binding.at(node.location, () => {
    const found = findUnlessCast(binding, names, args, node);
    if (found.type !== "missing" && "isNewer" in found.call && found.call.isNewer === true)
      binding.recordNewer(`the function ${name}`);
    if (found.type === "aggregate") return { ...found, call: collatedAggregate(binding, found.call, args) };
    if (
      found.type === "scalar" &&
      first?.type === "constant" &&
      node.func_variadic !== true &&
      isInputOf(found.call, name, args)
    ) {
      // `date('2020-01-01')` is a literal, so stored SQL keeps its value in other sessions.
      const expression = coerce(binding, first, found.call.resultType, { context: "explicit" });
      if (expression !== undefined) return { type: "cast", expression };
    }
    if (found.type !== "missing") return found;
    const type = args.length === 1 ? findType(binding, names.length > 1 ? names.at(-2) : undefined, name) : undefined;
    const expression = type && first && coerce(binding, first, type, { context: "explicit" });
    if (type === undefined || expression === undefined) throw found.error;
    binding.requireInlinedUsage(type.schema);
    binding.recordObject(type.oid);
    return { type: "cast", expression };
  });
}

function orderOf(binding: Binding, scope: NameScope, order: readonly Node[] | undefined): readonly SortKey[] {
  return (order ?? []).map((node) => {
    const sort = as(node, "SortBy") ?? {};
    const e = resolveUnknown(binding, binding.binders.expression(binding, scope, sort.node as Node));
    return sortKey(binding, sort, e);
  });
}

const aggregateClauses: ReadonlySet<Clause> = new Set([
  "SELECT",
  "HAVING",
  "ORDER BY",
  "DISTINCT ON",
  "window PARTITION BY",
  "window ORDER BY",
]);

function bindFilter(binding: Binding, scope: NameScope, { agg_filter: node }: FuncCall): Expression | undefined {
  const { clause } = scope;
  const filter = bindCondition(binding, scope, node, "FILTER");
  scope.clause = clause;
  return filter;
}

function bindAggregate(
  binding: Binding,
  scope: NameScope,
  node: FuncCall,
  aggregate: ResolvedAggregate,
  args: readonly Expression[],
  sorted: readonly SortKey[],
): Expression {
  const { location } = node;
  const isOrderedSet = aggregate.kind === "ordered-set";
  const filter = bindFilter(binding, scope, node);
  const order = isOrderedSet ? sorted : orderOf(binding, scope, node.agg_order);

  const converted = convertArguments(binding, aggregate, [...args, ...sorted.map((key) => key.expression)], location);
  const directCount = isOrderedSet ? args.length : 0;
  const values = converted.slice(directCount);
  const isDistinct = node.agg_distinct === true;
  if (isDistinct) {
    for (const value of values) checkSortable(binding, value, "equality");
    if (order.some(({ expression }) => ![...values, ...args].some((value) => keyOf(value) === keyOf(expression)))) {
      const message = "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list";
      throw binding.error("42P10", message, location);
    }
  }
  // DISTINCT sorts the values, and programs rely on that order in `string_agg` and its kin.
  const keys = isDistinct && aggregate.name.endsWith("_agg") ? values.map((value) => ascendingKey(binding, value)) : [];
  const implied = keys.some(({ sortType }) => sortType?.order !== undefined) ? keys : [];
  const inner = [...converted, ...order.map(({ expression }) => expression), ...(filter === undefined ? [] : [filter])];
  const owner = ownerOf(scope, inner);
  checkPlacement(binding, owner, inner, location);
  const call: Omit<AggregateCall, "variable"> = {
    aggregate,
    args: values,
    directArgs: converted.slice(0, directCount),
    filter,
    isDistinct,
    order: isOrderedSet
      ? order.map((key, i) => ({ ...key, expression: values[i] ?? key.expression }))
      : [...order, ...implied],
  };
  const key = keyOfAggregate(call);
  const existing = inner.some(isVolatile) ? undefined : owner.knownAggregates.get(key);
  const variable = existing ?? binding.variable(aggregate.name, aggregate.resultType);
  if (existing === undefined) owner.aggregates.push({ ...call, variable });
  owner.knownAggregates.set(key, variable);
  return variableOf(variable, location);
}

function keyOfAggregate(call: Omit<AggregateCall, "variable">): string {
  const order = call.order.map(keyOfSort);
  const args = [...call.args, ...call.directArgs].map(keyOf);
  const types = call.aggregate.argumentTypes.map(({ oid }) => oid);
  return [
    call.aggregate.name,
    call.aggregate.resultType.oid,
    types,
    args,
    call.isDistinct,
    order,
    call.filter && keyOf(call.filter),
  ].join("|");
}

/** An aggregate belongs to the innermost query whose columns it reads, or to the enclosing query if it reads none. */
function ownerOf(scope: NameScope, expressions: readonly Expression[]): NameScope {
  const ids = variablesInAll(expressions);
  if (expressions.length === 0 || (ids.size === 0 && scope.emptyRow !== "outer")) return scope;
  for (let at: NameScope | undefined = scope; at !== undefined; at = at.parent) {
    const owner = at;
    if ([...ids].some((id) => owner.owns(id) || isAggregateOf(owner, id))) return owner;
    if (owner.emptyRow !== undefined && owner.parent !== undefined)
      throw notSupported("an aggregate in a subquery with a whole-row reference to a relation without columns");
  }
  return scope;
}

const isAggregateOf = (scope: NameScope, id: number): boolean =>
  hasCall(scope.aggregates, id) || hasCall(scope.groupings, id);

const isSetOf = (scope: NameScope, id: number): boolean =>
  scope.sets.some(({ variables }) => variables.some((variable) => variable.id === id));

const isWindowOf = (scope: NameScope, id: number): boolean => scope.windows.some(({ calls }) => hasCall(calls, id));

function hasCall(calls: readonly Pick<AggregateCall, "variable">[], id: number): boolean {
  spend(1 + (calls.length >> 3));
  return calls.some(({ variable }) => variable.id === id);
}

function checkPlacement(binding: Binding, owner: NameScope, inner: readonly Expression[], location?: number): void {
  const ids = [...variablesInAll(inner)];
  const locationOf = (matches: (id: number) => boolean): number | undefined =>
    inner.map((e) => locationOfVariable(e, matches)).find((found) => found !== undefined) ?? location;
  const isAggregate = (id: number): boolean => isAggregateOf(owner, id);
  if (ids.some(isAggregate)) {
    throw binding.error("42803", "aggregate function calls cannot be nested", locationOf(isAggregate));
  }
  const isWindow = (id: number): boolean => isWindowOf(owner, id);
  if (ids.some(isWindow)) {
    throw binding.error("42803", "aggregate function calls cannot contain window function calls", locationOf(isWindow));
  }
  const isSet = (id: number): boolean => isSetOf(owner, id);
  if (ids.some(isSet)) {
    throw binding.error(
      "0A000",
      "aggregate function calls cannot contain set-returning function calls",
      locationOf(isSet),
      {
        hint: "You might be able to move the set-returning function into a LATERAL FROM item.",
      },
    );
  }
  if (aggregateClauses.has(owner.clause)) return;
  const clause = owner.clause === "FROM" ? "FROM clause of their own query level" : owner.clause;
  throw binding.error("42803", `aggregate functions are not allowed in ${clause}`, location);
}

function bindWindowCall(
  binding: Binding,
  scope: NameScope,
  node: FuncCall,
  routine: WindowCall["call"],
  args: readonly Expression[],
): Expression {
  const { location } = node;
  if (node.agg_distinct === true)
    throw binding.error("0A000", "DISTINCT is not implemented for window functions", location);
  if (node.agg_order !== undefined) {
    throw binding.error("0A000", "aggregate ORDER BY is not implemented for window functions", location);
  }
  if (scope.clause !== "SELECT" && scope.clause !== "ORDER BY" && scope.clause !== "DISTINCT ON") {
    const clause = scope.clause.startsWith("window") ? "window definitions" : scope.clause;
    throw binding.error("42P20", `window functions are not allowed in ${clause}`, location);
  }
  const converted = convertArguments(binding, routine.call, args, location);
  const filter = bindFilter(binding, scope, node);
  if (filter !== undefined && routine.type === "window") {
    throw binding.error("0A000", "FILTER is not implemented for non-aggregate window functions", location);
  }
  const isWindow = (id: number): boolean => isWindowOf(scope, id);
  for (const e of filter === undefined ? converted : [...converted, filter]) {
    const ids = [...variablesIn(e)];
    if (ids.some((id) => isSetOf(scope, id))) {
      const at = locationOfVariable(e, (id) => isSetOf(scope, id)) ?? location;
      throw binding.error("0A000", "window function calls cannot contain set-returning function calls", at);
    }
    if (!ids.some(isWindow)) continue;
    throw binding.error("42P20", "window function calls cannot be nested", locationOfVariable(e, isWindow) ?? location);
  }
  const window = windowOf(binding, scope, node.over ?? {}, location);
  const variable = binding.variable(routine.call.name, routine.call.resultType);
  window.calls.push({ variable, call: routine, args: converted, filter });
  return variableOf(variable, location);
}

/** `asValue`: in the select list, multiple columns form one record. */
export function setFunction(
  binding: Binding,
  { call }: FoundRoutine & { readonly type: "set" },
  args: readonly Expression[],
  location: number | undefined,
  asValue: boolean,
): SetFunction {
  const converted = convertArguments(binding, call, args, location);
  const fields = call.columns.map((column) => ({ ...column, typmod: -1 }));
  const resultType = fields.length > 1 ? recordOf(binding, fields) : call.resultType;
  const variables = asValue
    ? [binding.variable(call.name, resultType)]
    : call.columns.map(({ name, type }) =>
        binding.variable(name, isCollatable(type) ? collatedType(type, mergedCollation(binding, args)) : type),
      );
  return { call, args: converted, variables, columns: call.columns };
}

function bindSet(binding: Binding, scope: NameScope, set: SetFunction, location: number | undefined): Expression {
  if (scope.isConditional) {
    throw binding.error("0A000", "set-returning functions are not allowed in CASE", location, {
      hint: "You might be able to move the set-returning function into a LATERAL FROM item.",
    });
  }
  if (!scope.isInsertedRow && !["SELECT", "ORDER BY", "GROUP BY", "DISTINCT ON"].includes(scope.clause)) {
    throw binding.error("0A000", `set-returning functions are not allowed in ${scope.clause}`, location);
  }
  // Identical calls return identical rows in lockstep. Merging them also lets GROUP BY match them.
  const keyOfSet = ({ call, args }: SetFunction): string => keyOfCall(call, args);
  const key = set.args.some(isVolatile) || set.call.volatility === "volatile" ? undefined : keyOfSet(set);
  const existing = scope.sets.find((other) => keyOfSet(other) === key);
  if (existing === undefined) scope.sets.push(set);
  return variableOf((existing ?? set).variables[0] as SetFunction["variables"][number], location);
}
