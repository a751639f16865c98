/** Helpers that traverse and build expressions. */
import type { ResolvedCall } from "../../functions/resolved-call.ts";
import { hasLocaleOrder } from "../../values/collation.ts";
import { exactKeyOf } from "../../values/exact-key.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { Computed, Cte, Expression, QueryNode, SortKey, Variable } from "./bound-tree.ts";
import { spend } from "./planning-steps.ts";
import {
  hasLocks,
  inputsOf,
  mapExpressions,
  mapInputs,
  someExpression,
  variablesOf,
  visitExpressions,
  withCopiedCtes,
} from "./query-node.ts";

/** The direct children, excluding the bodies of subqueries. */
export function childrenOf(e: Expression): readonly Expression[] {
  const children = findChildren(e);
  if (children.length > 0) spend(3 + (children.length >> 1));
  return children;
}

function findChildren(e: Expression): readonly Expression[] {
  switch (e.type) {
    case "constant":
    case "parameter":
    case "variable":
      return [];
    case "call":
    case "session-call":
    case "and":
    case "or":
    case "coalesce":
    case "min-max":
    case "array":
    case "row":
      return e.args;
    case "cast":
    case "apply-typmod":
    case "relabel":
    case "not":
    case "is-null":
    case "is":
    case "field":
      return [e.argument];
    case "case":
      return [...e.branches.flatMap(({ when, result }) => [when, result]), e.otherwise];
    case "distinct":
      return [e.left, e.right];
    case "subscript":
      return [
        e.argument,
        ...e.subscripts.flatMap(({ lower, upper }) => [lower, upper]).filter((child) => child !== undefined),
      ];
    case "quantified":
      return [e.left, e.array];
    case "let":
      return [e.value, e.body];
    case "subquery":
      return e.test === undefined ? [] : [e.test];
  }
}

/** Maps the children of an expression. Returns the same object if none has changed. */
export function mapChildren(e: Expression, map: (child: Expression) => Expression): Expression {
  if (e.type === "constant" || e.type === "parameter" || e.type === "variable") return e;
  spend(3);
  const all = (args: readonly Expression[]): readonly Expression[] => {
    spend(args.length);
    let changed: Expression[] | undefined;
    for (const [i, arg] of args.entries()) {
      const next = map(arg);
      if (next !== arg) changed ??= [...args];
      if (changed !== undefined) changed[i] = next;
    }
    return changed ?? args;
  };
  switch (e.type) {
    case "call":
    case "session-call":
    case "and":
    case "or":
    case "coalesce":
    case "min-max":
    case "array":
    case "row": {
      const args = all(e.args);
      return args === e.args ? e : { ...e, args };
    }
    case "cast":
    case "apply-typmod":
    case "relabel":
    case "not":
    case "is-null":
    case "is":
    case "field": {
      const argument = map(e.argument);
      return argument === e.argument ? e : { ...e, argument };
    }
    case "case": {
      const [before, after] = [childrenOf(e), all(childrenOf(e))];
      if (after.every((child, i) => child === before[i])) return e;
      const branches = e.branches.map((_, i) => ({
        when: after[2 * i] as Expression,
        result: after[2 * i + 1] as Expression,
      }));
      return { ...e, branches, otherwise: after.at(-1) as Expression };
    }
    case "distinct": {
      const [left, right] = [map(e.left), map(e.right)];
      return left === e.left && right === e.right ? e : { ...e, left, right };
    }
    case "subscript": {
      const argument = map(e.argument);
      const subscripts = e.subscripts.map((subscript) => ({
        ...subscript,
        lower: subscript.lower && map(subscript.lower),
        upper: subscript.upper && map(subscript.upper),
      }));
      return { ...e, argument, subscripts };
    }
    case "quantified": {
      const [left, array] = [map(e.left), map(e.array)];
      return left === e.left && array === e.array ? e : { ...e, left, array };
    }
    case "let": {
      const [value, body] = [map(e.value), map(e.body)];
      return value === e.value && body === e.body ? e : { ...e, value, body };
    }
    case "subquery": {
      const test = e.test && map(e.test);
      return test === e.test ? e : { ...e, test };
    }
  }
}

/** Replaces variables, including those in subqueries. Leaves `e` unchanged, because the caller may still use it. */
export function substitute(e: Expression, expressions: ReadonlyMap<number, Expression>): Expression {
  if (expressions.size === 0) return e;
  const copies = new WeakMap<Cte, Cte>();
  const inside = (node: QueryNode): QueryNode => mapExpressions(mapInputs(withCopiedCtes(node, copies), inside), map);
  const map = (at: Expression): Expression => {
    if (at.type === "variable") return expressions.get(at.variable.id) ?? at;
    const mapped = mapChildren(at, map);
    return mapped.type === "subquery" ? { ...mapped, query: inside(mapped.query) } : mapped;
  };
  return map(e);
}

/** Rewrites the query of each subquery in the expression. */
export function mapSubqueries(e: Expression, map: (query: QueryNode) => QueryNode): Expression {
  const mapped = mapChildren(e, (child) => mapSubqueries(child, map));
  return mapped.type === "subquery" ? { ...mapped, query: map(mapped.query) } : mapped;
}

export function variableOf(variable: Variable, location?: number): Expression {
  return { type: "variable", variable, dataType: variable.type, typmod: variable.typmod, location };
}

/** A projection output that passes a variable through unchanged. */
export const passThrough = (variable: Variable): Computed => ({ variable, expression: variableOf(variable) });

export function nullTest(argument: Expression, isNegated: boolean, bool: SqlType): Expression {
  return { type: "is-null", argument, isNegated, dataType: bool, typmod: -1 };
}

export function constantOf(value: SqlValue, dataType: SqlType, typmod = -1): Expression {
  return { type: "constant", value, dataType, typmod };
}

/** A filter that is false where the AND of the predicates is null. An empty list (true) gives undefined. */
export function conjunction(conditions: readonly Expression[]): Expression | undefined {
  const [first, ...rest] = conditions;
  if (first === undefined || rest.length === 0) return first;
  return { type: "and", args: conditions, isFilter: true, dataType: first.dataType, typmod: -1 };
}

export function conjunctsOf(condition: Expression | undefined): readonly Expression[] {
  if (condition === undefined) return [];
  return condition.type === "and" ? condition.args.flatMap(conjunctsOf) : [condition];
}

/** The ids of all variables, including those in subqueries. */
export function variablesIn(e: Expression, into: Set<number> = new Set()): Set<number> {
  if (e.type === "variable") into.add(e.variable.id);
  else if (e.type === "subquery") visitExpressions(e.query, (inner) => void variablesIn(inner, into));
  for (const child of childrenOf(e)) variablesIn(child, into);
  return into;
}

export function variablesInAll(expressions: readonly Expression[]): Set<number> {
  const ids = new Set<number>();
  for (const e of expressions) variablesIn(e, ids);
  return ids;
}

export const readsAny = (e: Expression, ids: ReadonlySet<number>): boolean =>
  [...variablesIn(e)].some((id) => ids.has(id));

/** Whether `test` holds for the expression or a descendant. Does not enter subqueries. */
export function some(e: Expression, test: (e: Expression) => boolean): boolean {
  return test(e) || childrenOf(e).some((child) => some(child, test));
}

/** The start of an expression in the text. Its own location may be that of an infix operator. */
export function startOf(e: Expression): number | undefined {
  return childrenOf(e).reduce<number | undefined>((min, child) => {
    const start = startOf(child);
    return start !== undefined && start >= 0 && (min === undefined || start < min) ? start : min;
  }, e.location);
}

/** The location of the first reference to one of these variables. */
export function locationOfVariable(e: Expression, matches: (id: number) => boolean): number | undefined {
  if (e.type === "variable" && matches(e.variable.id)) return e.location;
  for (const child of childrenOf(e)) {
    const found = locationOfVariable(child, matches);
    if (found !== undefined) return found;
  }
  return undefined;
}

export function isVolatile(e: Expression): boolean {
  return some(
    e,
    (at) =>
      (at.type === "call" && at.call.volatility === "volatile") ||
      at.type === "session-call" ||
      (at.type === "subquery" && hasVolatile(at.query)),
  );
}

export const hasVolatile = (node: QueryNode): boolean => someExpression(node, isVolatile);

const hasVolatileSet = (node: QueryNode): boolean =>
  (node.type === "functions" ? node.functions : node.type === "project-set" ? node.sets : []).some(
    ({ call }) => call.volatility === "volatile",
  ) || inputsOf(node).some(hasVolatileSet);

/**
 * Whether two evaluations may differ, so that the expression must not be copied. Unlike `isVolatile`, this ignores
 * session calls that are stable within a statement, and includes volatile functions in FROM or with a set result.
 * `isVolatile` ignores those, so that `id IN (SELECT f())` can use an index, as in PostgreSQL.
 */
export function differsPerCall(e: Expression): boolean {
  return some(e, (at) => {
    if (at.type === "subquery") return differsPerRun(at.query);
    return at.type === "call"
      ? at.call.volatility === "volatile"
      : at.type === "session-call" && at.call.hasSideEffects === true;
  });
}

/** `differsPerCall` for a query. */
export const differsPerRun = (node: QueryNode): boolean => hasVolatileSet(node) || someExpression(node, differsPerCall);

/** Whether the query reads a variable that it does not define. */
function isCorrelated(query: QueryNode): boolean {
  const [read, defined] = [new Set<number>(), new Set<number>()];
  const visit = (e: Expression): Expression => {
    if (e.type === "variable") read.add(e.variable.id);
    else if (e.type === "let") defined.add(e.variable.id);
    else if (e.type === "subquery") visitNode(e.query);
    for (const child of childrenOf(e)) visit(child);
    return e;
  };
  const visitNode = (node: QueryNode): void => {
    for (const { id } of variablesOf(node)) defined.add(id);
    mapExpressions(node, visit);
    for (const input of inputsOf(node)) visitNode(input);
  };
  visitNode(query);
  return [...read].some((id) => !defined.has(id));
}

/**
 * Whether users can observe for how many rows it is evaluated. A volatile set function counts only in a correlated
 * subquery, because an uncorrelated one runs once for all rows.
 */
export function hasSideEffects(e: Expression): boolean {
  return some(e, (at) => {
    if (at.type !== "subquery") return at.type === "session-call" && at.call.hasSideEffects === true;
    const { query } = at;
    return hasLocks(query) || (hasVolatileSet(query) && isCorrelated(query)) || someExpression(query, hasSideEffects);
  });
}

/** Whether it calls `currval` or `lastval`. */
export const readsSequence = (e: Expression): boolean =>
  some(e, (at) =>
    at.type === "subquery"
      ? someExpression(at.query, readsSequence)
      : at.type === "session-call" && at.call.readsSequence === true,
  );

/** Whether it matters in which order this and other expressions are evaluated for several rows. */
export const dependsOnOrder = (e: Expression): boolean => hasSideEffects(e) || readsSequence(e);

/** Whether users can observe that it is evaluated at all. Unlike `hasSideEffects`, this counts every subquery. */
export const hasAnyEffects = (e: Expression): boolean =>
  hasSideEffects(e) || some(e, (at) => at.type === "subquery" && differsPerRun(at.query));

/** Calls that cannot fail: comparisons, containment and pattern tests, JSON access and common string functions. */
const TOTAL_CALLS =
  /^([<>]=?|=|<>|!?~~?\*?|@>|<@|&&|\?|->>?|length|char_length|lower|upper|[blr]trim|left|right|starts_with|jsonb?_typeof)$/;

/** False only if no column value can make the expression fail, so that it needs no guard. */
export function mayFail(e: Expression): boolean {
  return some(e, (at) => {
    if (at.type === "call") return at.args.length > 0 && !TOTAL_CALLS.test(at.call.name);
    if (at.type === "cast") return at.cast.context !== "implicit" && at.dataType.category !== "S";
    return at.type === "apply-typmod" || at.type === "subquery" || at.type === "session-call";
  });
}

/** Whether an expression is null for a row in which all of these variables are null. */
export function isNullFor(e: Expression, ids: ReadonlySet<number>): boolean {
  switch (e.type) {
    case "variable":
      return ids.has(e.variable.id);
    case "call":
      return e.call.isStrict && e.args.some((arg) => isNullFor(arg, ids));
    case "cast":
    case "apply-typmod":
    case "relabel":
    case "not":
      return isNullFor(e.argument, ids);
    default:
      return false;
  }
}

/** A string that is equal only for equal expressions. Used for GROUP BY, DISTINCT and common subexpressions. */
export function keyOf(e: Expression): string {
  const key = textOfKey(e);
  spend(2 + (key.length >> 6));
  return key;
}

/** Variables of the enclosing `let` nodes count by depth, so that `CASE x WHEN …` written twice has one key. */
const letIds: number[] = [];

function textOfKey(e: Expression): string {
  const children = (): string => childrenOf(e).map(keyOf).join(",");
  // Only the modifier differs, as in `name::varchar`. It must still match an index on `name`.
  if (e.type === "relabel" && e.dataType === e.argument.dataType) return keyOf(e.argument);
  switch (e.type) {
    case "constant": {
      // The length keeps the string 'null' apart from NULL, and a string with a comma from two arguments.
      const value = e.value === null ? undefined : String(exactKeyOf(e.dataType, e.value));
      return `${e.dataType.oid}:${e.typmod}:${value === undefined ? "null" : `${value.length}:${value}`}`;
    }
    case "parameter":
      return `$${e.index}:${e.dataType.oid}`;
    case "variable":
      return letIds.includes(e.variable.id) ? `let${letIds.indexOf(e.variable.id)}` : `#${e.variable.id}`;
    case "call":
      return keyOfCall(e.call, e.args);
    case "session-call":
      return `${e.call.routine?.oid ?? e.call.name}(${children()})`;
    case "cast":
    case "apply-typmod":
    case "relabel":
      return `${e.type}:${e.dataType.oid}:${e.typmod}${hasLocaleOrder(e.dataType) ? e.dataType.collationUse?.collation.id : ""}(${children()})`;
    case "is-null":
    case "distinct":
      return `${e.type}:${e.isNegated}(${children()})`;
    case "is":
      return `is:${String(e.value)}:${e.isNegated}(${children()})`;
    case "min-max":
      return `min-max:${e.isGreatest}(${children()})`;
    case "field":
      return `field:${e.index}(${children()})`;
    case "subscript": {
      const shape = e.subscripts.map(
        ({ isSlice, lower, upper }) => `${isSlice}${lower === undefined}${upper === undefined}`,
      );
      return `subscript:${shape.join()}(${children()})`;
    }
    case "quantified":
      return `${e.isAll ? "all" : "any"}:${e.call.name}(${children()})`;
    case "subquery":
      return `subquery:${identityOf(e.query)}:${e.kind}(${children()})`;
    case "let":
      letIds.push(e.variable.id);
      try {
        return `let(${children()})`;
      } finally {
        letIds.pop();
      }
    case "and":
    case "or":
    case "not":
    case "case":
    case "coalesce":
    case "array":
      return `${e.type}:${e.dataType.oid}(${children()})`;
    case "row":
      return `row:${e.dataType.oid}${JSON.stringify(e.names ?? [])}(${children()})`;
  }
}

/** Like `keyOf`, for a call of a scalar or set-returning function. */
export function keyOfCall(
  { oid, name, argumentTypes, passing }: Omit<ResolvedCall, "evaluate">,
  args: readonly Expression[],
): string {
  const types = argumentTypes.map((type) => type.oid).join("/");
  return `${oid ?? ""}:${name}/${types}:${passing ?? ""}(${args.map(keyOf).join()})`;
}

let identities = 0;
const identity = new WeakMap<object, number>();

/** Two subqueries are never equal, because each has its own variables. */
function identityOf(node: object): number {
  let id = identity.get(node);
  if (id === undefined) identity.set(node, (id = ++identities));
  return id;
}

export const sortTypeOf = ({ sortType, expression }: SortKey): SqlType => sortType ?? expression.dataType;
