/**
 * OVER and WINDOW.
 * Source  PostgreSQL 15, src/backend/parser/parse_clause.c, transformWindowDefinitions(), and parse_agg.c.
 */

import type { Node, WindowDef } from "@pgsql/types";
import { rangeSupport } from "../../functions/range-limits.ts";
import { as } from "../../syntax/node-tag.ts";
import type { Computed, Expression, FrameBound, QueryNode, SortKey, WindowFrame } from "../bound/bound-tree.ts";
import { differsPerCall, keyOf, passThrough, variableOf, variablesIn } from "../bound/expression.ts";
import { spend } from "../bound/planning-steps.ts";
import { variablesOf } from "../bound/query-node.ts";
import type { Binding } from "./binding.ts";
import { coerce, coerceTo, isUnknown, resolveUnknown } from "./coercion.ts";
import { asBaseType } from "./domain-checks.ts";
import type { Clause, NameScope, ScopeWindow } from "./scope.ts";
import { checkSortable, keyOfSort, sortKey } from "./sort-keys.ts";

/** Bits of WindowDef.frameOptions, see src/include/nodes/parsenodes.h. */
export const frameBits = {
  nonDefault: 0x1,
  rows: 0x4,
  groups: 0x8,
  between: 0x10,
  endUnbounded: 0x100,
  startCurrent: 0x200,
  endCurrent: 0x400,
  startPreceding: 0x800,
  endPreceding: 0x1000,
  startFollowing: 0x2000,
  endFollowing: 0x4000,
} as const;
export const excludeBits = { current: 0x8000, group: 0x10000, ties: 0x20000 } as const;

const offsetBits =
  frameBits.startPreceding | frameBits.endPreceding | frameBits.startFollowing | frameBits.endFollowing;

/** The window of a call. Calls with equal definitions share one. */
export function windowOf(
  binding: Binding,
  scope: NameScope,
  over: WindowDef,
  location: number | undefined,
): ScopeWindow {
  const definition = resolve(binding, scope, over, location);
  const clause = scope.clause;
  const bind = (node: Node | undefined, windowClause: Clause): Expression => {
    scope.clause = windowClause;
    const raw = binding.binders.expression(binding, scope, node as Node);
    const e = /^window (RANGE|ROWS|GROUPS)$/.test(windowClause) ? raw : resolveUnknown(binding, raw);
    scope.clause = clause;
    const ids = variablesIn(e);
    spend(scope.windows.reduce((count, { calls }) => count + 1 + (calls.length >> 2), 0));
    if (scope.windows.some(({ calls }) => calls.some(({ variable }) => ids.has(variable.id)))) {
      throw binding.error("42P20", "window functions are not allowed in window definitions", e.location);
    }
    return e;
  };
  const partition = (definition.partitionClause ?? []).map((node) => {
    const e = bind(node, "window PARTITION BY");
    checkSortable(binding, e, "equality");
    return e;
  });
  const order = (definition.orderClause ?? []).map((node) => {
    const sort = as(node, "SortBy") ?? {};
    return sortKey(binding, sort, asBaseType(bind(sort.node, "window ORDER BY")));
  });
  const { frameOptions = 0 } = definition;
  const hasOffset = (frameOptions & offsetBits) !== 0 && (frameOptions & (frameBits.rows | frameBits.groups)) === 0;
  const [first] = order;
  // a date plus an interval is a timestamp, so all values are compared as timestamps
  if (hasOffset && first?.expression.dataType.name === "date") {
    order[0] = {
      ...first,
      expression: coerce(binding, first.expression, binding.type("timestamp")) ?? first.expression,
    };
  }
  const frame = frameOf(binding, scope, definition, order, bind);
  const key = keyOfWindow(partition, order, frame);
  const known = scope.knownWindows.get(key);
  if (known !== undefined) return known;
  const window: ScopeWindow = { partition, order, frame, calls: [] };
  scope.windows.push(window);
  scope.knownWindows.set(key, window);
  return window;
}

/**
 * Adds the window nodes. A volatile key has one value for each row, which the first equal item of the select list
 * shows. That item is replaced in `outputs`.
 */
export function withWindows(
  binding: Binding,
  input: QueryNode,
  windows: readonly ScopeWindow[],
  outputs: Computed[],
): QueryNode {
  const shared = new Map<string, Computed>();
  const once = (expression: Expression): Expression => {
    if (!differsPerCall(expression)) return expression;
    const key = keyOf(expression);
    const variable = shared.get(key)?.variable ?? binding.variable("key", expression.dataType, expression.typmod);
    shared.set(key, { variable, expression });
    return variableOf(variable);
  };
  const keyed = windows.map((window) => ({
    ...window,
    partition: window.partition.map(once),
    order: window.order.map((key) => ({ ...key, expression: once(key.expression) })),
  }));
  for (const [key, { variable }] of shared) {
    const at = outputs.findIndex(({ expression }) => keyOf(expression) === key);
    const output = outputs[at];
    if (output !== undefined) outputs[at] = { ...output, expression: variableOf(variable) };
  }
  const rows: QueryNode =
    shared.size === 0
      ? input
      : { type: "project", input, outputs: [...variablesOf(input).map(passThrough), ...shared.values()] };
  return keyed.reduce<QueryNode>((below, window) => ({ type: "window", input: below, ...window }), rows);
}

function keyOfWindow(partition: readonly Expression[], order: readonly SortKey[], frame: WindowFrame): string {
  const bound = (at: FrameBound): string => (at.type === "offset" ? `${at.isFollowing}${keyOf(at.offset)}` : at.type);
  const { mode, start, end, exclude } = frame;
  return [partition.map(keyOf), order.map(keyOfSort), mode, bound(start), bound(end), exclude].join("|");
}

/** OVER w is the window of this name; OVER (w ORDER BY …) adds to it. */
function resolve(binding: Binding, scope: NameScope, over: WindowDef, location: number | undefined): WindowDef {
  const name = over.name ?? over.refname;
  if (name === undefined) return over;
  const found = scope.windowClause.map((node) => as(node, "WindowDef")).find((window) => window?.name === name);
  if (found === undefined) throw binding.error("42704", `window "${name}" does not exist`, over.location ?? location);
  const { name: _, ...base } = found;
  const definition = base.refname === undefined ? base : resolve(binding, scope, base, location);
  if (over.name !== undefined && over.refname === undefined) return definition;
  if (over.partitionClause !== undefined) {
    throw binding.error("42P20", `cannot override PARTITION BY clause of window "${name}"`, over.location);
  }
  if (over.orderClause !== undefined && definition.orderClause !== undefined) {
    throw binding.error("42P20", `cannot override ORDER BY clause of window "${name}"`, over.location);
  }
  if (((definition.frameOptions ?? 0) & frameBits.nonDefault) !== 0) {
    throw binding.error("42P20", `cannot copy window "${name}" because it has a frame clause`, over.location);
  }
  const { refname: __, ...own } = over;
  return {
    ...own,
    ...(definition.partitionClause === undefined ? {} : { partitionClause: definition.partitionClause }),
    ...(definition.orderClause === undefined ? {} : { orderClause: definition.orderClause }),
  };
}

function frameOf(
  binding: Binding,
  scope: NameScope,
  { frameOptions = 0, startOffset, endOffset, location }: WindowDef,
  order: readonly SortKey[],
  bind: (node: Node | undefined, windowClause: Clause) => Expression,
): WindowFrame {
  const has = (bit: number): boolean => (frameOptions & bit) !== 0;
  const mode = has(frameBits.rows) ? "rows" : has(frameBits.groups) ? "groups" : "range";
  const [key] = order;
  if (mode === "groups" && key === undefined) {
    throw binding.error("42P20", "GROUPS mode requires an ORDER BY clause", location);
  }
  const offset = (node: Node, isFollowing: boolean, isEnd: boolean): FrameBound => {
    const e = bind(node, `window ${mode.toUpperCase()}` as Clause);
    if ([...variablesIn(e)].some((id) => scope.owns(id))) {
      throw binding.error("42P10", `argument of ${mode.toUpperCase()} must not contain variables`, e.location);
    }
    if (mode !== "range") {
      const type = binding.type("int8");
      const coerced =
        coerce(binding, e, type, { context: "assignment" }) ??
        coerceTo(binding, e, type, `argument of ${mode.toUpperCase()}`);
      return { type: "offset", offset: coerced, isFollowing };
    }
    if (key === undefined || order.length !== 1) {
      const message = "RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column";
      throw binding.error("42P20", message, location);
    }
    const { category, name, sqlName } = key.expression.dataType;
    const side = { isAdded: isFollowing !== key.isDescending, isUpper: isEnd !== key.isDescending };
    const support = rangeSupport(name, side);
    // A literal or a parameter has the type of an integer column.
    const known = isUnknown(e) && /^int\d$/.test(name) ? (coerce(binding, e, key.expression.dataType) ?? e) : e;
    const typed = support && coerce(binding, known, binding.type(support.offsetType));
    if (typed !== undefined) return { type: "offset", offset: typed, isFollowing, limitOf: support?.limitOf };
    const types = `${category === "S" ? "text" : sqlName}${support === undefined ? "" : ` and offset type ${e.dataType.sqlName}`}`;
    const message = `RANGE with offset PRECEDING/FOLLOWING is not supported for column type ${types}`;
    throw binding.error("0A000", message, e.location);
  };
  const start: FrameBound = has(frameBits.startPreceding)
    ? offset(startOffset as Node, false, false)
    : has(frameBits.startFollowing)
      ? offset(startOffset as Node, true, false)
      : { type: has(frameBits.startCurrent) ? "current" : "unbounded" };
  const end: FrameBound = has(frameBits.endPreceding)
    ? offset(endOffset as Node, false, true)
    : has(frameBits.endFollowing)
      ? offset(endOffset as Node, true, true)
      : { type: has(frameBits.endUnbounded) ? "unbounded" : "current" };
  const exclude = (["current", "group", "ties"] as const).find((name) => has(excludeBits[name])) ?? "none";
  return { mode, start, end, exclude };
}
