/**
 * Predicate pushdown: moves predicates toward the scans, so that fewer rows are joined, grouped and sorted, and indexes
 * can be used. An outer join becomes an inner join if a predicate above it rejects its null-extended rows.
 *
 * Merged predicates are ordered so that each can guard the next: first those that cannot fail, then those of the inner
 * query, then those of the outer one. With the view `SELECT val::int AS n FROM raw WHERE kind = 'num'`, `WHERE n > 1`
 * casts only the values of that kind.
 */

import { isNondeterministic } from "../../values/collation.ts";
import { isCanonical } from "../../values/exact-key.ts";
import type { Expression, JoinKind, QueryNode, Variable } from "../bound/bound-tree.ts";
import {
  childrenOf,
  conjunction,
  differsPerCall,
  differsPerRun,
  isNullFor,
  isVolatile,
  keyOf,
  mapChildren,
  mayFail,
  readsAny,
  some,
  substitute,
  variableOf,
  variablesIn,
} from "../bound/expression.ts";
import { idsOf, inputsOf, mapExpressions, mapInputs, variablesOf } from "../bound/query-node.ts";
import { crossBarrier } from "./barriers.ts";
import { factoredConjuncts } from "./or-factors.ts";
import { pullUp } from "./pull-up.ts";
import { asSemiJoin } from "./semi-joins.ts";

type Conditions = readonly Expression[];

/** Pushes the query's own predicates and `conditions` down as far as possible. */
export function pushDown(original: QueryNode, conditions: Conditions = []): QueryNode {
  const node = pullUp(original);
  if (node.type === "limit" && node.isBarrier === true) {
    const { input, below, above } = crossBarrier(node, conditions); // barrier/leakproof-only
    return filtered({ ...node, input: pushDown(input, below) }, above);
  }
  switch (node.type) {
    case "filter":
      return pushDown(node.input, [...factoredConjuncts(pushInside(node.condition)), ...conditions]);
    case "project": {
      const computed = new Map(node.outputs.map(({ variable, expression }) => [variable.id, expression]));
      const canMove = (condition: Expression): boolean =>
        [...variablesIn(condition)].every((id) => {
          const e = computed.get(id);
          return e === undefined || mayCopy(e);
        });
      const [below, above] = split(conditions, canMove);
      const input = pushDown(node.input, substituteAll(below, computed));
      return filtered({ ...mapExpressions(node, pushInside), input } as QueryNode, above);
    }
    case "join":
      return pushIntoJoin(node, conditions);
    case "aggregate": {
      const keys = new Map(
        node.keys.flatMap(({ variable, expression }, number) =>
          node.sets.length > 0 && node.sets.every((set) => set.includes(number)) && mayCopy(expression)
            ? [[variable.id, expression] as const]
            : [],
        ),
      );
      const [below, above] = split(conditions, (condition) => {
        const ids = [...variablesIn(condition)];
        const others = ids.filter((id) => !keys.has(id));
        if (others.length === ids.length || others.some((id) => produces(node, id))) return false;
        // PostgreSQL also lets a condition on the keys alone split a group, but not a join condition.
        return others.length === 0 || !distinguishesEqualKeys(condition, keys);
      });
      const input = pushDown(node.input, substituteAll(below, keys));
      return filtered({ ...mapExpressions(node, pushInside), input } as QueryNode, above);
    }
    case "window": {
      const [below, above] = split(conditions, (condition) => readsOnly(node.partition, condition, node));
      return filtered({ ...mapExpressions(node, pushInside), input: pushDown(node.input, below) } as QueryNode, above);
    }
    case "sort":
      return { ...node, input: pushDown(node.input, conditions) };
    case "lock": {
      const [below, above] = split(conditions, mayCopy); // as in PostgreSQL, only matching rows are locked
      return filtered({ ...node, input: pushDown(node.input, below) }, above);
    }
    case "distinct":
      return partly(
        conditions,
        (condition) => node.on === undefined || readsOnly(node.on, condition, node),
        (below) => ({ ...node, input: pushDown(node.input, below) }),
      );
    case "project-set": {
      const sets = new Set(node.sets.flatMap(({ variables }) => variables.map(({ id }) => id)));
      const [above, below] = split(conditions, (condition) => readsAny(condition, sets));
      return filtered({ ...mapExpressions(node, pushInside), input: pushDown(node.input, below) } as QueryNode, above);
    }
    case "set-operation": {
      const side = (which: "left" | "right", below: Conditions): QueryNode => {
        const columns = new Map(node.columns.map((column) => [column.variable.id, variableOf(column[which])]));
        return pushDown(node[which], substituteAll(below, columns));
      };
      // 1.00 removes 1.0 from the result of EXCEPT, even if only 1.0 satisfies the condition.
      const suitsRight = (e: Expression): boolean =>
        node.operation !== "except" || columnsIn(e, node).every(({ type }) => isCanonical(type));
      const over = (below: Conditions): QueryNode => ({
        ...node,
        left: side("left", below),
        right: side("right", below.filter(suitsRight)),
      });
      // EXCEPT and INTERSECT remove rows, so they guard the conditions above them.
      if (node.operation !== "union") return partly(conditions, (e) => !mayFail(e), over);
      return filtered(over(conditions.filter((e) => !differsPerCall(e))), conditions.filter(differsPerCall));
    }
    case "with":
      for (const cte of node.ctes)
        if (cte.query !== undefined && cte.withBarriers === undefined) cte.query = pushDown(cte.query);
      return { ...node, input: pushDown(node.input, conditions) };
    case "one-row":
    case "scan":
    case "values":
    case "functions":
    case "cte-scan":
    case "virtual-scan":
    case "limit":
    case "recursive-union": {
      const pushed = mapInputs(node, (input) => pushDown(input));
      return filtered(mapExpressions(pushed, pushInside), conditions);
    }
  }
}

/** Whether the result can differ between two keys of one group, as `n::text` does between 1.0 and 1.00. */
function distinguishesEqualKeys(e: Expression, keys: ReadonlyMap<number, Expression>): boolean {
  if (e.type === "variable") return keys.has(e.variable.id) && !isCanonical(e.dataType);
  if (e.type === "subquery") return [...variablesIn(e)].some((id) => keys.has(id));
  const isComparison = e.type === "call" && /^([<>]=?|=)$/.test(e.call.name);
  const isKey = (at: Expression): boolean =>
    (at.type === "variable" && !isNondeterministic(at.dataType)) ||
    (at.type === "relabel" && at.dataType.representation === at.argument.dataType.representation && isKey(at.argument));
  return childrenOf(e).some((child) => !(isComparison && isKey(child)) && distinguishesEqualKeys(child, keys));
}

const mayCopy = (e: Expression): boolean => !isVolatile(e) && !differsPerCall(e);

function pushInside(original: Expression): Expression {
  const e = mapChildren(original, pushInside);
  return e.type === "subquery" && e.isFinal !== true ? { ...e, query: pushDown(e.query) } : e;
}

const substituteAll = (conditions: Conditions, expressions: ReadonlyMap<number, Expression>): Conditions =>
  conditions.map((condition) => substitute(condition, expressions));

type Test = (condition: Expression) => boolean;

function split(conditions: Conditions, test: Test, isFixed: Test = isVolatile): readonly [Conditions, Conditions] {
  const [yes, no]: [Expression[], Expression[]] = [[], []];
  for (const condition of conditions) (test(condition) && !isFixed(condition) ? yes : no).push(condition);
  return [yes, no];
}

/** `over` gets the conditions that may move below a node; the others filter its result. */
function partly(
  conditions: Conditions,
  mayMove: (condition: Expression) => boolean,
  over: (below: Conditions) => QueryNode,
): QueryNode {
  const [below, above] = split(conditions, mayMove);
  return filtered(over(below), above);
}

function guardsFirst(conditions: Conditions): Conditions {
  return conditions.length < 2 ? conditions : split(conditions, (condition) => !mayFail(condition)).flat();
}

/** Applies predicates that cannot be pushed further. EXISTS and IN become joins here. */
function filtered(node: QueryNode, conditions: Conditions): QueryNode {
  let input = node;
  const left: Expression[] = [];
  for (const condition of conditions) {
    const joined = asSemiJoin(input, condition);
    if (joined === undefined) left.push(condition);
    else input = { ...joined, right: pushDown(joined.right) };
  }
  const condition = conjunction(guardsFirst(left));
  if (condition === undefined) return input;
  // semi joins come later, because they cost more than a comparison
  if (input === node) return { type: "filter", input, condition };
  return under(input, node, { type: "filter", input: node, condition });
}

/** Replaces the leftmost input `old` of a chain of joins with `next`. */
function under(at: QueryNode, old: QueryNode, next: QueryNode): QueryNode {
  if (at === old) return next;
  return at.type === "join" ? { ...at, left: under(at.left, old, next) } : at;
}

const produces = (node: QueryNode, id: number): boolean => variablesOf(node).some((variable) => variable.id === id);

function columnsIn(e: Expression, node: QueryNode): readonly Variable[] {
  const ids = variablesIn(e);
  return variablesOf(node).filter(({ id }) => ids.has(id));
}

/** Whether each column of `node` that the condition reads is one of `keys`. */
function readsOnly(keys: readonly Expression[], condition: Expression, node: QueryNode): boolean {
  const names = new Set(keys.map(keyOf));
  return columnsIn(condition, node).every((variable) => names.has(keyOf(variableOf(variable))));
}

/** Whether it is volatile only because of stable session calls that read no column, as `id = current_account()`. */
const hasOnlyStableCalls = (e: Expression): boolean =>
  !differsPerCall(e) &&
  !some(e, (at) => at.type === "subquery" || (at.type === "session-call" && variablesIn(at).size > 0));

const readsCte = (node: QueryNode): boolean => node.type === "cte-scan" || inputsOf(node).some(readsCte);

function pushIntoJoin(node: QueryNode & { readonly type: "join" }, conditions: Conditions): QueryNode {
  const left = idsOf(variablesOf(node.left));
  const right = idsOf(variablesOf(node.right));
  const kind = reduceOuterJoin(node.kind, conditions, left, right);
  const joinConditions = factoredConjuncts(node.condition && pushInside(node.condition));
  // A predicate that stays, or that reads no side, may guard the others. An input may call `set_config`.
  const calls = [...joinConditions, ...conditions].filter(isVolatile);
  const movesCalls =
    calls.length > 0 &&
    calls.every((e) => hasOnlyStableCalls(e) && readsAny(e, left) !== readsAny(e, right)) &&
    !differsPerRun(node) &&
    !readsCte(node);
  const fixed = new Set(movesCalls ? [] : calls);
  const isFixed: Test = (e) => fixed.has(e);

  if (kind === "inner") {
    const all = [...joinConditions, ...conditions];
    const [onlyLeft, rest] = split(all, (condition) => !readsAny(condition, right), isFixed);
    const [onlyRight, both] = split(rest, (condition) => !readsAny(condition, left), isFixed);
    const inner: QueryNode & { readonly type: "join" } = {
      ...node,
      kind,
      left: pushDown(node.left, onlyLeft),
      right: pushDown(node.right, onlyRight),
      condition: undefined,
    };
    // a predicate with a subquery is not a join condition, but may become a join itself
    const [plain, queries] = split(both, (condition) => !hasQuery(condition));
    return filtered({ ...inner, condition: conjunction(guardsFirst(plain)) }, queries);
  }
  const keepsLeft = kind === "left" || kind === "semi" || kind === "anti";
  const [toLeft, above] = split(conditions, (condition) => keepsLeft && !readsAny(condition, right), isFixed);
  const [toRight, on] = split(joinConditions, (condition) => keepsLeft && !readsAny(condition, left), isFixed);
  const [rightAbove, rest] = split(above, (condition) => kind === "right" && !readsAny(condition, left), isFixed);
  return filtered(
    {
      ...node,
      kind,
      left: pushDown(node.left, toLeft),
      right: pushDown(node.right, [...toRight, ...rightAbove]),
      condition: conjunction(on),
    },
    rest,
  );
}

const hasQuery = (e: Expression): boolean => some(e, ({ type }) => type === "subquery");

/** A LEFT JOIN becomes an inner join if a predicate rejects its null-extended rows. */
function reduceOuterJoin(
  kind: JoinKind,
  conditions: Conditions,
  left: ReadonlySet<number>,
  right: ReadonlySet<number>,
): JoinKind {
  if (kind !== "left" && kind !== "right" && kind !== "full") return kind;
  const rejectsLeft = conditions.some((condition) => rejectsNulls(condition, left));
  const rejectsRight = conditions.some((condition) => rejectsNulls(condition, right));
  const fillsRight = kind !== "right" && !rejectsRight;
  const fillsLeft = kind !== "left" && !rejectsLeft;
  return fillsRight ? (fillsLeft ? "full" : "left") : fillsLeft ? "right" : "inner";
}

/** Whether a condition is never true for a row in which all of these variables are null. */
export function rejectsNulls(e: Expression, ids: ReadonlySet<number>): boolean {
  switch (e.type) {
    case "and":
      return e.args.some((arg) => rejectsNulls(arg, ids));
    case "or":
      return e.args.every((arg) => rejectsNulls(arg, ids));
    case "is-null":
      return e.isNegated && isNullFor(e.argument, ids) && e.argument.type !== "row";
    case "is":
      return e.value !== null && !e.isNegated && isNullFor(e.argument, ids);
    case "quantified":
      return !e.isAll && e.call.isStrict && isNullFor(e.left, ids);
    default:
      return isNullFor(e, ids);
  }
}
