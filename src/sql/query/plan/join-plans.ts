/** Chooses the join algorithm, and the order of the inputs. */
import type { Table } from "../../catalog/relation.ts";
import { storagePrefix } from "../../storage/row-keys.ts";
import type { Expression, QueryNode, SortKey, Variable } from "../bound/bound-tree.ts";
import {
  childrenOf,
  conjunction,
  conjunctsOf,
  isVolatile,
  keyOf,
  variableOf,
  variablesIn,
} from "../bound/expression.ts";
import { inputsOf, variablesOf, visitExpressions } from "../bound/query-node.ts";
import { adaptiveJoin } from "../run/adaptive-join.ts";
import { compile, compileSoon, mayWait } from "../run/compile-expression.ts";
import { hashJoin } from "../run/hash-join.ts";
import { type JoinParts, nestedLoop } from "../run/join.ts";
import { mergeJoin } from "../run/merge-join.ts";
import type { Operator } from "../run/operator.ts";
import { Frame } from "../run/place.ts";
import { project } from "../run/row-operators.ts";
import { entriesOf } from "./key-spans.ts";
import { widened } from "./other-types.ts";
import { isOrderOf, type Planned, type Planning, type RequiredProperties } from "./planning.ts";
import { pushDown } from "./push-down.ts";

const keyedRowCost = 0.01;
const TRIED_LEVELS_MAX = 2;

type Join = QueryNode & { readonly type: "join" };

/** An equi-join predicate `left = right`, where each operand reads only its own side. */
interface Pair {
  readonly left: Expression;
  readonly right: Expression;
  readonly condition: Expression;
  /** The right operand as written in the predicate, which may compare two different types. */
  readonly written: Expression;
}

const titles = { inner: "", left: " Left", right: " Right", full: " Full", semi: " Semi", anti: " Anti" } as const;

export function planJoin(planner: Planning, node: Join, wish: RequiredProperties): Planned {
  const { kind, condition } = node;
  const conditions = conjunctsOf(condition);
  const needed = new Set(wish.needed);
  for (const e of conditions) variablesIn(e, needed);
  const leftIds = new Set(variablesOf(node.left).map(({ id }) => id));
  const keepsOrder = kind === "inner" || kind === "left" || kind === "semi" || kind === "anti";
  const isLeftOrder =
    wish.order?.every(({ expression }) => [...variablesIn(expression)].every((id) => leftIds.has(id))) === true;
  // a lateral right side reads columns of the left one, too
  if (node.isLateral) for (const id of leftIds) needed.add(id);
  const mayEndEarly = keepsOrder && (wish.order === undefined || isLeftOrder);
  const first = mayEndEarly && wish.first !== undefined ? wish.first / partnerShare(planner, node) : undefined;
  const left = planner.plan(node.left, {
    needed,
    frame: wish.frame,
    order: keepsOrder && isLeftOrder ? wish.order : undefined,
    first,
  });
  const isOrdered = keepsOrder && isLeftOrder && left.isOrdered;
  if (node.isLateral)
    return { operator: lateral(planner, node, left.operator, node.right, condition, needed, wish), isOrdered };

  const rightIds = new Set(variablesOf(node.right).map(({ id }) => id));
  const pairs = conditions.flatMap((e) => pairOf(e, leftIds, rightIds) ?? []);
  if (keepsOrder && conditions.length > 0 && mayBeLookedUp(node.right)) {
    const taken = isOrdered || wish.order === undefined ? first : undefined;
    // with non-equality predicates, a hash join may compare many more pairs than an index finds
    const hashed = (lefts: Operator, rights: Operator): Operator =>
      joined(planner, node, lefts, rights, pairs, undefined, wish, isOrdered ? "ordered-hash" : "hash");
    const own = { needed, frame: wish.frame, first: taken };
    const looked = lookedUp(
      planner,
      node,
      left.operator,
      conditions,
      own,
      pairs.length === conditions.length ? hashed : undefined,
    );
    if (looked !== undefined) return { operator: looked, isOrdered };
  }
  const right = planner.plan(node.right, { needed, frame: wish.frame }).operator;
  if (kind === "semi" && pairs.length === conditions.length && isTable(node.left)) {
    const turned = fromTheRight(planner, node, right, pairs, needed, wish);
    if (turned !== undefined) return { operator: turned, isOrdered: false };
  }
  const paired = new Set(pairs.map((pair) => pair.condition));
  const rest = conjunction(conditions.filter((e) => !paired.has(e)));
  if (keepsOrder && pairs.length > 0 && isTable(node.left) && isTable(node.right)) {
    const order = orderOf(pairs, "left");
    const isAsWished = isOrderOf(order, wish.order, keyOf);
    const lefts = inOrder(planner, node.left, left.operator, { needed, frame: wish.frame, order });
    const rights = inOrder(planner, node.right, right, { needed, frame: wish.frame, order: orderOf(pairs, "right") });
    if (lefts !== undefined && rights !== undefined && (isAsWished || !isOrdered))
      return { operator: joined(planner, node, lefts, rights, pairs, rest, wish, "merge"), isOrdered: isAsWished };
  }
  const way = isOrdered ? "ordered-hash" : "hash";
  return { operator: joined(planner, node, left.operator, right, pairs, rest, wish, way), isOrdered };
}

/** The fraction of left rows that the join returns, estimated from the predicates on the right side. */
function partnerShare(planner: Planning, { kind, right }: Join): number {
  const passing = (node: QueryNode): number =>
    node.type === "filter" ? planner.shareOf(node.condition) : node.type === "project" ? passing(node.input) : 1;
  return kind === "left" ? 1 : kind === "anti" ? 0.5 : passing(right);
}

const orderOf = (pairs: readonly Pair[], side: "left" | "right"): readonly SortKey[] =>
  pairs.map((pair) => ({ expression: pair[side], isDescending: false, nullsFirst: false }));

/** Plans a table scan in the required order, if that costs no more than the unordered scan `other`. */
function inOrder(planner: Planning, table: QueryNode, other: Operator, wish: RequiredProperties): Operator | undefined {
  const { operator, isOrdered } = planner.plan(table, wish);
  return isOrdered && operator.shown.cost <= other.shown.cost ? operator : undefined;
}

/**
 * A table is planned several times to compare join methods. That includes its subqueries, so the time would multiply
 * with each nesting level.
 */
const isTable = (node: QueryNode): boolean => isScanned(node) && !isDeeper(node, TRIED_LEVELS_MAX);

const isScanned = (node: QueryNode): boolean =>
  node.type === "scan" || ((node.type === "filter" || node.type === "project") && isScanned(node.input));

/**
 * Whether the node is a single table, possibly grouped, so that a join predicate can use its indexes. It would run once
 * per left row, so it must return the same rows each time.
 */
export function mayBeLookedUp(node: QueryNode): boolean {
  const isOverTable = (at: QueryNode): boolean =>
    at.type === "scan" || (passesConditions.has(at.type) && inputsOf(at).every(isOverTable));
  if (!isOverTable(node) || isDeeper(node, TRIED_LEVELS_MAX)) return false;
  let isStable = true;
  visitExpressions(node, (e) => (isStable &&= !isVolatile(e)));
  return isStable;
}

const passesConditions: ReadonlySet<QueryNode["type"]> = new Set(["filter", "project", "aggregate"]);

/** Whether subqueries are nested more than `levels` deep. */
function isDeeper(node: QueryNode, levels: number): boolean {
  let found = false;
  const look = (e: Expression): void => {
    if (e.type === "subquery") found ||= levels === 0 || isDeeper(e.query, levels - 1);
    if (!found) for (const child of childrenOf(e)) look(child);
  };
  visitExpressions(node, look);
  return found;
}

function pairOf(condition: Expression, left: ReadonlySet<number>, right: ReadonlySet<number>): Pair | undefined {
  if (condition.type !== "call" || condition.call.name !== "=" || condition.args.length !== 2 || mayWait(condition))
    return undefined;
  const [a, b] = condition.args as readonly [Expression, Expression];
  const reads = (e: Expression, side: ReadonlySet<number>): boolean => [...variablesIn(e)].some((id) => side.has(id));
  const [onLeft, onRight] = reads(a, right) ? [b, a] : [a, b];
  if (reads(onLeft, right) || !reads(onRight, right) || reads(onRight, left) || !reads(onLeft, left)) return undefined;
  const [lefts, rights] = [widened(onLeft, onRight.dataType), widened(onRight, onLeft.dataType)];
  return lefts.dataType.oid === rights.dataType.oid
    ? { left: lefts, right: rights, condition, written: onRight }
    : undefined;
}

const variablesOfJoin = (kind: Join["kind"], left: Operator, right: Operator): readonly Variable[] =>
  kind === "semi" || kind === "anti" ? left.variables : [...left.variables, ...right.variables];

function joined(
  planner: Planning,
  { kind }: Join,
  left: Operator,
  right: Operator,
  pairs: readonly Pair[],
  rest: Expression | undefined,
  { frame }: RequiredProperties,
  way: "merge" | "hash" | "ordered-hash",
): Operator {
  const all = planner.placeOver({ variables: [...left.variables, ...right.variables] }, frame);
  const condition = rest && compileSoon(rest, all);
  const product = left.shown.rows * right.shown.rows;
  const share = [...pairs.map((pair) => pair.condition), ...conjunctsOf(rest)].reduce(
    (part, e) => part * planner.shareOf(e),
    1,
  );
  const rows =
    kind === "semi" || kind === "anti"
      ? left.shown.rows / 2
      : Math.max(kind === "inner" ? 1 : left.shown.rows, product * share);
  const filterLine = rest === undefined ? [] : [["Join Filter", [rest]] as const];
  const base: Omit<JoinParts, "shown"> = {
    kind,
    left,
    right,
    variables: variablesOfJoin(kind, left, right),
    condition,
  };
  if (pairs.length === 0) {
    const shown = planner.shown(
      `Nested Loop${titles[kind]}${kind === "inner" ? "" : " Join"}`,
      [left, right],
      rows,
      product * 0.0005,
      filterLine,
    );
    return nestedLoop({ ...base, shown }, undefined);
  }
  const leftPlace = planner.placeOver(left, frame);
  const rightPlace = planner.placeOver(right, frame);
  const name = way === "merge" ? "Merge" : "Hash";
  const details = [[`${name} Cond`, pairs.map((pair) => pair.condition)] as const, ...filterLine];
  const cost = (left.shown.rows + right.shown.rows) * 0.001;
  const shown = planner.shown(`${name}${titles[kind]} Join`, [left, right], rows, cost, details);
  const keys = {
    left: pairs.map((pair) => compile(pair.left, leftPlace)),
    right: pairs.map((pair) => compile(pair.right, rightPlace)),
    types: pairs.map((pair) => pair.left.dataType),
  };
  return way === "merge"
    ? mergeJoin({ ...base, shown }, keys)
    : hashJoin({ ...base, shown }, { ...keys, isOrderNeeded: way === "ordered-hash" });
}

/** A nested loop that re-executes the right side for each left row. */
function lateral(
  planner: Planning,
  { kind }: Join,
  left: Operator,
  right: QueryNode,
  condition: Expression | undefined,
  needed: ReadonlySet<number>,
  { frame }: RequiredProperties,
): Operator {
  const place = planner.placeOver(left, frame);
  const inside = new Frame(place);
  const inner = planner.plan(right, { needed, frame: inside }).operator;
  const reads = inside.reads.map(({ variable, slot }) => ({ slot, read: compile(variableOf(variable), place) }));
  const all = planner.placeOver({ variables: [...left.variables, ...inner.variables] }, frame);
  const rows = left.shown.rows * (kind === "semi" || kind === "anti" ? 0.5 : inner.shown.rows);
  return nestedLoop(
    {
      kind,
      left,
      right: inner,
      variables: variablesOfJoin(kind, left, inner),
      condition: condition && compileSoon(condition, all),
      shown: planner.shown(
        `Nested Loop${titles[kind]}${kind === "inner" ? "" : " Join"}`,
        [left, inner],
        rows,
        left.shown.rows * inner.shown.cost,
      ),
    },
    (row, runtime) => {
      for (const { slot, read } of reads) runtime.slots[slot] = read(row, runtime);
    },
  );
}

/**
 * Plans x IN (SELECT y …) with few distinct y and an index on x: one lookup per y instead of a full scan. Returns
 * undefined if that would be slower.
 */
function fromTheRight(
  planner: Planning,
  node: Join,
  inner: Operator,
  pairs: readonly Pair[],
  needed: ReadonlySet<number>,
  wish: RequiredProperties,
): Operator | undefined {
  const outputs = pairs.map((pair) => {
    const right = pair.written;
    const id = -1_000_000 - planner.slots.take(); // an id that no variable of the query has
    const { dataType: type, typmod } = right;
    return { variable: { id, name: "value", type, typmod, tableOid: 0, columnNumber: 0 }, expression: right };
  });
  const conditions = pairs.map(({ condition, written: right }, i): Expression => {
    const { variable } = outputs[i] as (typeof outputs)[number]; // one for each
    return condition.type === "call"
      ? { ...condition, args: condition.args.map((arg) => (arg === right ? variableOf(variable) : arg)) }
      : condition;
  });
  const variables = outputs.map(({ variable }) => variable);
  const place = planner.placeOver(inner, wish.frame);
  const computes = outputs.map(({ expression }) => compile(expression, place));
  const left = planner.unique(
    project(inner, variables, computes, inner.shown),
    variables.map((it) => variableOf(it)),
    wish.frame,
  );
  const ids = new Set([...needed, ...variables.map(({ id }) => id)]);
  const turned: Join = { ...node, kind: "inner", left: node.right, right: node.left };
  return lookedUp(planner, turned, left, conditions, { needed: ids, frame: wish.frame });
}

/**
 * Plans a lookup join, for few left rows and an index on the right. Returns undefined if reading the right side once is
 * cheaper. `hashed` takes over if that only becomes apparent at run time.
 */
function lookedUp(
  planner: Planning,
  node: Join,
  left: Operator,
  conditions: readonly Expression[],
  wish: RequiredProperties,
  hashed?: (left: Operator, right: Operator) => Operator,
): Operator | undefined {
  const { needed, first = Number.POSITIVE_INFINITY } = wish;
  const right = new Set(variablesOf(node.right).map(({ id }) => id));
  // a predicate on the left row alone applies to the whole row, not to its matches
  const movable = conditions.filter(
    (e) => !mayWait(e) && !isVolatile(e) && [...variablesIn(e)].some((id) => right.has(id)),
  );
  const moved = new Set(movable);
  const rest = conjunction(conditions.filter((e) => !moved.has(e)));
  const place = planner.placeOver(left, wish.frame);
  const inside = pushDown(node.right, movable);
  const trial = planner.plan(inside, { needed, frame: new Frame(place) }).operator;
  const whole = planner.plan(node.right, { needed, frame: wish.frame }).operator;
  const lefts = Math.min(first, left.shown.rows);
  const hashCost = whole.shown.cost + (lefts + whole.shown.rows) * 0.001;
  // lookups by key are batched for many left rows
  const cost = trial.keyed === undefined ? trial.shown.cost : keyedRowCost;
  // without a usable index the right side is read once, even if one left row is expected: that is only an estimate
  if (lefts * cost >= hashCost || (trial.keyed === undefined && cost >= whole.shown.cost)) return undefined;
  if (hashed === undefined || trial.keyed !== undefined)
    return lateral(planner, node, left, inside, rest, needed, wish);
  return adaptiveJoin(left, entriesOf(storagePrefix(tableBelow(node.right).rows.storage)), (lefts) => {
    const [lookups, once] = [lateral(planner, node, lefts, inside, rest, needed, wish), hashed(lefts, whole)];
    const common = lookups.variables.filter(({ id }) => once.variables.some((other) => other.id === id));
    return [planner.ordered(lookups, common), planner.ordered(once, common)];
  });
}

/** The table of a node that satisfies `mayBeLookedUp`. */
const tableBelow = (node: QueryNode): Table =>
  node.type === "scan" ? node.table : tableBelow(inputsOf(node)[0] as QueryNode); // it has one input
