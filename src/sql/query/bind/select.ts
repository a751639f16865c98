/**
 * Binds SELECT, VALUES and their clauses. Clauses are bound in PostgreSQL's order, so a statement with several errors
 * reports the same one.
 * Source  PostgreSQL 15, src/backend/parser/analyze.c, transformSelectStmt() and transformValuesClause().
 *
 * The plan has a different order:
 *
 *     FROM → WHERE → GROUP BY → HAVING → window functions → sets → select list → DISTINCT → ORDER BY → locks → LIMIT
 *
 * ORDER BY expressions that are not in the select list are computed as extra columns and removed at the end.
 */
import type { Node, ResTarget, SelectStmt } from "@pgsql/types";
import { notSupported } from "../../sql-error.ts";
import { as, nodesOf, startOfNode } from "../../syntax/node-tag.ts";
import type { Computed, Expression, QueryNode, SetFunction, SortKey, Variable } from "../bound/bound-tree.ts";
import {
  isVolatile,
  keyOf,
  passThrough,
  readsAny,
  variableOf,
  variablesIn,
  variablesInAll,
} from "../bound/expression.ts";
import { variablesOf } from "../bound/query-node.ts";
import type { Binding, BoundQuery, SelectOptions } from "./binding.ts";
import { bindCondition, coerce, coerceTo, isUnknown, resolveUnknown, unify } from "./coercion.ts";
import { columnName } from "./column-names.ts";
import { expandRow, expandStar } from "./expressions.ts";
import { bindFrom } from "./from.ts";
import { type Grouping, groupBy } from "./grouping.ts";
import { lockedRows } from "./row-locks.ts";
import { NameScope } from "./scope.ts";
import { atPosition, bindKey, byAlias, listedConstant } from "./select-positions.ts";
import { bindSetOperation } from "./set-operations.ts";
import { ascendingKey, checkSortable, sortKey } from "./sort-keys.ts";
import { bindSubscripted, bindSubscripts, fieldsOf } from "./subscripts.ts";
import { withWindows } from "./windows.ts";
import { bindWith, checkNotRecursive } from "./with.ts";

export function bindQuery(
  binding: Binding,
  outer: NameScope | undefined,
  statement: SelectStmt,
  options: SelectOptions = {},
): BoundQuery {
  return binding.nested(() => {
    const scope = new NameScope(outer);
    if (statement.intoClause !== undefined) {
      const message =
        options.keepUnknown === true
          ? "INTO is only allowed on first SELECT of UNION/INTERSECT/EXCEPT"
          : "SELECT ... INTO is not allowed here";
      throw binding.error("42601", message, statement.intoClause.rel?.location);
    }
    const finish = statement.withClause && bindWith(binding, scope, statement.withClause);
    const query =
      statement.op !== undefined && statement.op !== "SETOP_NONE"
        ? bindSetOperation(binding, statement, {
            leaf: (leaf) => bindQuery(binding, scope, leaf, { keepUnknown: true }),
            limit: (node, order) => limited(binding, scope, statement, node, order),
          })
        : statement.valuesLists === undefined
          ? bindSelect(binding, scope, statement, options)
          : bindValues(binding, scope, statement, options);
    return finish === undefined ? query : { ...query, node: finish(query.node) };
  });
}

interface Target {
  readonly name: string;
  readonly expression: Expression;
}

function bindSelect(binding: Binding, scope: NameScope, statement: SelectStmt, options: SelectOptions): BoundQuery {
  const sources = bindFrom(binding, scope, statement.fromClause ?? []);
  scope.windowClause = statement.windowClause ?? [];
  const windowNames = new Set<string | undefined>();
  for (const { name, location } of nodesOf(scope.windowClause, "WindowDef")) {
    if (windowNames.has(name)) throw binding.error("42P20", `window "${name}" is already defined`, location);
    windowNames.add(name);
  }
  const targets = bindTargets(binding, scope, statement.targetList ?? []);
  const condition = bindCondition(binding, scope, statement.whereClause, "WHERE");
  const having = bindCondition(binding, scope, statement.havingClause, "HAVING");

  const isSentAsIs = options.consumer === "client" && !(statement.groupClause ?? statement.distinctClause);
  const outputs = targets.map(({ name, expression }): Computed => {
    const known = options.keepUnknown === true ? expression : resolveUnknown(binding, expression);
    const variable = outputVariable(binding, name, known);
    // Grouping sets tell equal outputs apart by identity, and `*` does not copy the expressions of its columns.
    if (statement.groupClause !== undefined && known.type === "variable") return { variable, expression: { ...known } };
    return { variable, expression: isSentAsIs ? withLiteralsOf(expression, known) : known };
  });
  const order = (statement.sortClause ?? []).map((node) => {
    const sort = as(node, "SortBy") ?? {};
    const expression = orderExpression(binding, scope, sort.node as Node, outputs, "ORDER BY");
    return sortKey(binding, sort, resolveUnknown(binding, expression));
  });
  const { isDistinct, on } = distinctOf(binding, scope, statement, outputs, order); // may add aggregates
  const grouping = groupBy(binding, scope, statement, outputs, having !== undefined);
  if (scope.aggregates.length > 0) checkNotRecursive(binding, scope, statement);
  const { from, locks } = lockedRows(binding, scope, statement, sources, grouping !== undefined);

  let node: QueryNode = condition === undefined ? from : { type: "filter", input: from, condition };
  const filtered = node;
  const early = setsIn(grouping?.expressions ?? [], scope.sets);
  if (grouping !== undefined) node = grouping.over(withSets(node, early));
  const grouped: Grouping["map"] =
    grouping === undefined ? (e) => e : (e) => withoutSets(binding, grouping.map(e), early);
  if (having !== undefined) node = { type: "filter", input: node, condition: grouped(having) };
  const groupedKey = (e: Expression): Expression => grouped(listedConstant(e, outputs));
  const mapKey = (key: SortKey): SortKey => ({ ...key, expression: groupedKey(key.expression) });
  const windows = scope.windows.map(({ partition, order: windowOrder, frame, calls }) => ({
    partition: partition.map(groupedKey),
    order: windowOrder.map(mapKey),
    frame,
    calls: calls.map((call) => ({
      ...call,
      args: call.args.map(grouped),
      filter: call.filter && grouped(call.filter),
    })),
  }));
  const sets = scope.sets.filter((set) => !early.includes(set)).map((set) => ({ ...set, args: set.args.map(grouped) }));

  // the select list, plus the extra columns for ORDER BY and DISTINCT ON
  const computed: Computed[] = outputs.map((output) => ({ ...output, expression: grouped(output.expression) }));
  const byKey = new Map(computed.toReversed().map(({ variable, expression }) => [keyOf(expression), variable]));
  const sortColumn = (e: Expression): Expression => {
    // Two calls of `random()` have one key, so an alias or a position must keep its own column.
    const own = isVolatile(e) ? outputs.find(({ expression }) => expression === e) : undefined;
    if (own !== undefined) return variableOf(own.variable);
    const mapped = groupedKey(e);
    const key = keyOf(mapped);
    let variable = byKey.get(key);
    if (variable === undefined) {
      variable = binding.variable("order", mapped.dataType, mapped.typmod);
      computed.push({ variable, expression: mapped });
      byKey.set(key, variable);
    }
    return variableOf(variable);
  };
  const keys = order.map((key) => ({ ...key, expression: sortColumn(key.expression) }));
  const distinctOn = on?.map(sortColumn);
  for (const { key } of locks) computed.push(passThrough(key));
  node = withWindows(binding, node, windows, computed);

  const untyped = computed.filter(({ expression }) => expression.type === "parameter" && isUnknown(expression));

  if (isDistinct && distinctOn === undefined) {
    const compared = computed.map((it) =>
      untyped.includes(it) ? { ...it, expression: resolveUnknown(binding, it.expression) } : it,
    );
    const list: QueryNode = { type: "project", input: withSets(node, sets), outputs: compared };
    node = { type: "distinct", input: list, on: undefined };
    if (keys.length > 0) node = { type: "sort", input: node, keys };
  } else node = sortedList(binding, node, sets, computed, keys, distinctOn);
  if (locks.length > 0) node = { type: "lock", input: node, locks };
  node = limited(binding, scope, statement, node, keys);
  if (options.consumer === "exists" && isPlainExists(scope, statement, node)) return { node: filtered, columns: [] };
  const columns = outputs.map(({ variable }) => variable);
  if (computed.length > outputs.length) node = { type: "project", input: node, outputs: columns.map(passThrough) };
  return { node, columns, parameters: new Map(untyped.map(({ variable, expression }) => [variable.id, expression])) };
}

/** The binary format of `row('a')` names the type of each field, and PostgreSQL sends `unknown` for a literal. */
function withLiteralsOf(original: Expression, known: Expression): Expression {
  if (original.type !== "row" || known.type !== "row") return known;
  const args = known.args.map((arg, i) => {
    const field = original.args[i] ?? arg;
    return field.type === "constant" ? field : withLiteralsOf(field, arg);
  });
  return { ...known, args };
}

/**
 * Whether only FROM and WHERE decide if the query has a row. EXISTS then evaluates nothing else, not even `nextval`.
 * Source  PostgreSQL 15, src/backend/optimizer/plan/subselect.c, simplify_EXISTS_query().
 */
function isPlainExists({ aggregates, windows, sets }: NameScope, statement: SelectStmt, top: QueryNode): boolean {
  const { groupClause = [], havingClause, limitOffset, lockingClause } = statement;
  if (aggregates.length + windows.length + sets.length > 0 || (havingClause ?? limitOffset ?? lockingClause))
    return false;
  if (groupClause.some((node) => "GroupingSet" in node)) return false;
  const count = top.type === "limit" && statement.limitCount !== undefined ? top.count : undefined;
  return count === undefined || (count.type === "constant" && Number(count.value ?? 1) > 0);
}

/**
 * The select list with ORDER BY and DISTINCT ON. With ORDER BY, set-returning and volatile functions run after both,
 * unless a key needs them: `SELECT DISTINCT ON (k) k, unnest(tags) … ORDER BY k` returns all tags of one row for each
 * k.
 * Source  PostgreSQL 15, src/backend/optimizer/plan/planner.c, make_sort_input_target().
 */
function sortedList(
  binding: Binding,
  from: QueryNode,
  sets: readonly SetFunction[],
  outputs: readonly Computed[],
  order: readonly SortKey[],
  on: readonly Expression[] | undefined,
): QueryNode {
  // DISTINCT ON also sorts by the keys that ORDER BY omits.
  const omitted = (on ?? []).filter((e) => !order.some(({ expression }) => keyOf(expression) === keyOf(e)));
  const keys = [...order, ...omitted.map((expression) => ascendingKey(binding, expression))];
  const first = (input: QueryNode, columns: readonly Computed[]): QueryNode => {
    const list: QueryNode = { type: "project", input, outputs: columns };
    const sorted: QueryNode = keys.length === 0 ? list : { type: "sort", input: list, keys };
    return on === undefined ? sorted : { type: "distinct", input: sorted, on };
  };
  // Without DISTINCT ON the planner postpones volatile columns itself.
  if (order.length === 0 || (sets.length === 0 && on === undefined)) return first(withSets(from, sets), outputs);
  const keyIds = variablesInAll(keys.map(({ expression }) => expression));
  const keyColumns = outputs.filter(({ variable }) => keyIds.has(variable.id));
  const keyExpressions = keyColumns.map(({ expression }) => expression);
  const areSetsPostponed = sets.length > 0 && setsIn(keyExpressions, sets).length === 0;
  const hasPostponedColumns = areSetsPostponed || outputs.some(({ expression }) => isVolatile(expression));
  if (!hasPostponedColumns) return first(withSets(from, sets), outputs);
  const input = areSetsPostponed ? from : withSets(from, sets);
  const rows = first(input, [...keyColumns, ...variablesOf(input).map(passThrough)]);
  return {
    type: "project",
    input: areSetsPostponed ? withSets(rows, sets) : rows,
    outputs: outputs.map((output) => (keyIds.has(output.variable.id) ? passThrough(output.variable) : output)),
  };
}

/** Creates a result column. A plain column reference keeps its table OID and column number. */
export function outputVariable(binding: Binding, name: string, e: Expression): Variable {
  const { tableOid = 0, columnNumber = 0 } = e.type === "variable" ? e.variable : {};
  return binding.variable(name, e.dataType, e.typmod, { tableOid, columnNumber });
}

export function bindTargets(
  binding: Binding,
  scope: NameScope,
  list: readonly Node[],
  clause: "SELECT" | "RETURNING" = "SELECT",
): readonly Target[] {
  scope.clause = clause;
  return list.flatMap((node): readonly Target[] => {
    const { name, val } = as(node, "ResTarget") ?? ({} as ResTarget);
    const column = as(val, "ColumnRef");
    if (column?.fields?.some((field) => "A_Star" in field) === true) return expandStar(binding, scope, column);
    const indirection = as(val, "A_Indirection");
    if (indirection?.indirection?.some((part) => "A_Star" in part) === true) {
      const { arg, indirection: parts = [] } = indirection;
      const base = bindSubscripted(binding, scope, arg as Node);
      const fields = fieldsOf(binding, bindSubscripts(binding, scope, base, parts.slice(0, -1)));
      binding.context.onStar?.(
        indirection,
        fields.map((field) => ({ table: undefined, name: field.name })),
      );
      return fields;
    }
    const expression = binding.binders.expression(binding, scope, val as Node);
    scope.targets.push({ node: val as Node, expression });
    return [{ name: name ?? columnName(val as Node, binding.subqueryNames), expression }];
  });
}

/**
 * Resolves a select-list alias, a select-list position, or an expression over FROM.
 * Source  findTargetlistEntrySQL92()
 */
function orderExpression(
  binding: Binding,
  scope: NameScope,
  node: Node,
  outputs: readonly Computed[],
  clause: "ORDER BY" | "DISTINCT ON",
): Expression {
  const output = byAlias(binding, node, outputs, clause);
  if (output !== undefined) return output.expression;
  const constant = as(node, "A_Const");
  if (constant !== undefined) return atPosition(binding, constant, outputs, clause).expression;
  scope.clause = clause;
  return bindKey(binding, scope, node);
}

function distinctOf(
  binding: Binding,
  scope: NameScope,
  { distinctClause }: SelectStmt,
  outputs: readonly Computed[],
  order: readonly SortKey[],
): { readonly isDistinct: boolean; readonly on: readonly Expression[] | undefined } {
  if (distinctClause === undefined) return { isDistinct: false, on: undefined };
  const expressions = distinctClause.filter((node) => Object.keys(node).length > 0);
  if (expressions.length === 0) {
    for (const { expression } of outputs) checkSortable(binding, expression, "equality");
    const keys = new Set(outputs.map(({ expression }) => keyOf(expression)));
    const missing = order.find(({ expression }) => !keys.has(keyOf(expression)));
    if (missing !== undefined) {
      const message = "for SELECT DISTINCT, ORDER BY expressions must appear in select list";
      throw binding.error("42P10", message, missing.expression.location);
    }
    return { isDistinct: true, on: undefined };
  }
  const on = expressions.map((node) =>
    resolveUnknown(binding, orderExpression(binding, scope, node, outputs, "DISTINCT ON")),
  );
  const keys = new Set(on.map(keyOf));
  const first = [...new Set(order.map(({ expression }) => keyOf(expression)))].slice(0, keys.size);
  if (first.some((key) => !keys.has(key))) {
    const message = "SELECT DISTINCT ON expressions must match initial ORDER BY expressions";
    throw binding.error("42P10", message, startOfNode(expressions[0]));
  }
  return { isDistinct: true, on };
}

/** The set-returning calls that these expressions need. Those of GROUP BY run before grouping. */
function setsIn(expressions: readonly Expression[], sets: readonly SetFunction[]): readonly SetFunction[] {
  if (sets.length === 0) return sets;
  const ids = variablesInAll(expressions);
  // A call is listed after the calls in its arguments.
  return sets
    .toReversed()
    .filter(({ variables, args }) => {
      if (!variables.some(({ id }) => ids.has(id))) return false;
      for (const arg of args) variablesIn(arg, ids);
      return true;
    })
    .reverse();
}

/** Rejects an ungrouped reference to a set-returning call that runs before grouping. */
function withoutSets(binding: Binding, e: Expression, early: readonly SetFunction[]): Expression {
  const [set] = setsIn([e], early);
  if (set === undefined) return e;
  throw binding.error("42803", `${set.call.name}() must appear in the GROUP BY clause as it is used here`, e.location);
}

/** Adds the set-returning calls. A call runs after the calls that its arguments depend on. */
export function withSets(input: QueryNode, sets: readonly SetFunction[]): QueryNode {
  if (sets.length === 0) return input;
  const ids = new Set(sets.flatMap(({ variables }) => variables.map(({ id }) => id)));
  const isReady = ({ args }: SetFunction): boolean => !args.some((arg) => readsAny(arg, ids));
  return withSets(
    { type: "project-set", input, sets: sets.filter(isReady) },
    sets.filter((set) => !isReady(set)),
  );
}

function limited(
  binding: Binding,
  scope: NameScope,
  { limitCount, limitOffset, limitOption }: SelectStmt,
  input: QueryNode,
  order: readonly SortKey[],
): QueryNode {
  const bind = (node: Node | undefined, clause: "LIMIT" | "OFFSET"): Expression | undefined => {
    if (node === undefined || as(node, "A_Const")?.isnull === true) return undefined;
    scope.clause = clause;
    const e = binding.binders.expression(binding, scope, node);
    const hasVariables = [...variablesIn(e)].some((id) => scope.owns(id));
    if (hasVariables) throw binding.error("42P10", `argument of ${clause} must not contain variables`, e.location);
    const int8 = binding.type("int8");
    return coerce(binding, e, int8, { context: "assignment" }) ?? coerceTo(binding, e, int8, `argument of ${clause}`);
  };
  const offset = bind(limitOffset, "OFFSET");
  const count = bind(limitCount, "LIMIT");
  const hasTies = limitOption === "LIMIT_OPTION_WITH_TIES";
  if (hasTies && order.length === 0) {
    throw binding.error("42601", "WITH TIES cannot be specified without ORDER BY clause");
  }
  if (hasTies && count === undefined)
    throw binding.error("2201W", "row count cannot be null in FETCH FIRST ... WITH TIES clause");
  if (count === undefined && offset === undefined) return input;
  return { type: "limit", input, count, offset, ties: hasTies ? order : undefined };
}

/** VALUES (1, 'a'), (2, 'b') */
function bindValues(binding: Binding, scope: NameScope, statement: SelectStmt, options: SelectOptions): BoundQuery {
  scope.clause = "VALUES";
  const rows = (statement.valuesLists ?? []).map((list) => expandRow(binding, scope, as(list, "List")?.items ?? []));
  const [first = []] = rows;
  const mismatch = rows.find((row) => row.length !== first.length);
  if (mismatch !== undefined)
    throw binding.error("42601", "VALUES lists must all be the same length", mismatch[0]?.location);
  const columns = first.map((_, i) => {
    const column = rows.map((row) => row[i] as Expression); // all have the same length
    return options.keepUnknown === true && column.every(isUnknown) ? column : unify(binding, column, "VALUES");
  });
  const variables = columns.map((column, i) => {
    const [cell] = column as readonly [Expression];
    const typmod = column.every((e) => e.typmod === cell.typmod) ? cell.typmod : -1;
    return binding.variable(`column${i + 1}`, cell.dataType, typmod);
  });
  let node: QueryNode = {
    type: "values",
    variables,
    rows: rows.map((_, r) => columns.map((column) => column[r] as Expression)),
  };
  const outputs = variables.map(passThrough);
  const named = variables.map((variable) => ({ name: variable.name, expression: variableOf(variable) }));
  scope.tables = [{ name: "*VALUES*", columns: named, hasPlainColumns: true }];
  const order = (statement.sortClause ?? []).map((sort) => {
    const by = as(sort, "SortBy") ?? {};
    return sortKey(binding, by, orderExpression(binding, scope, by.node as Node, outputs, "ORDER BY"));
  });
  if (scope.aggregates.length + scope.windows.length + scope.sets.length + scope.groupings.length > 0)
    throw notSupported("an aggregate, window or set-returning function in the ORDER BY of VALUES");
  const computed = [...outputs];
  const keys = order.map((key) => {
    if (outputs.some(({ expression }) => expression === key.expression)) return key;
    const variable = outputVariable(binding, "order", key.expression);
    computed.push({ variable, expression: key.expression });
    return { ...key, expression: variableOf(variable) };
  });
  const hasExtra = computed.length > outputs.length;
  if (hasExtra) node = { type: "project", input: node, outputs: computed };
  if (keys.length > 0) node = { type: "sort", input: node, keys };
  if (statement.lockingClause !== undefined) throw notSupported("FOR UPDATE on VALUES");
  node = limited(binding, scope, statement, node, keys);
  return { node: hasExtra ? { type: "project", input: node, outputs } : node, columns: variables };
}
