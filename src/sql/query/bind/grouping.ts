/**
 * Binds GROUP BY and grouping sets, and rejects references to ungrouped columns.
 * Source  PostgreSQL 15, src/backend/parser/parse_agg.c, parseCheckAggregates(), and parse_clause.c,
 *         transformGroupClause().
 */
import type { Node, SelectStmt } from "@pgsql/types";
import type { Table } from "../../catalog/relation.ts";
import { notSupported, type SqlError } from "../../sql-error.ts";
import { as } from "../../syntax/node-tag.ts";
import { SqlArray } from "../../values/sql-value.ts";
import type { Computed, Expression, QueryNode, Variable } from "../bound/bound-tree.ts";
import {
  childrenOf,
  constantOf,
  isVolatile,
  keyOf,
  mapChildren,
  some,
  variableOf,
  variablesInAll,
} from "../bound/expression.ts";
import { spend } from "../bound/planning-steps.ts";
import { mapTree, visitExpressions } from "../bound/query-node.ts";
import type { Binding } from "./binding.ts";
import { resolveUnknown } from "./coercion.ts";
import { findOwnColumn } from "./names.ts";
import type { NameScope, ScopeTable } from "./scope.ts";
import { atPosition, bareName, bindKey, byAlias, listedConstant } from "./select-positions.ts";
import { checkSortable } from "./sort-keys.ts";

/** As in PostgreSQL. */
const groupingSetsMax = 4096;

export interface Grouping {
  readonly expressions: readonly Expression[];
  /** Rewrites an expression over rows into one over groups. Throws 42803 for an ungrouped column. */
  readonly map: (e: Expression) => Expression;
  /** Builds the aggregate node. It shares its key list with `map`, which may still add keys. */
  readonly over: (input: QueryNode) => QueryNode;
}

/** Returns undefined if the query is not grouped. */
export function groupBy(
  binding: Binding,
  scope: NameScope,
  { groupClause = [], groupDistinct }: SelectStmt,
  outputs: readonly Computed[],
  hasHaving: boolean,
): Grouping | undefined {
  if (groupClause.length === 0 && scope.aggregates.length === 0 && scope.groupings.length === 0 && !hasHaving)
    return undefined;
  scope.clause = "GROUP BY";
  const expressions: Expression[] = [];
  const numbers = new Map<string, number>();
  const hasSets = groupClause.some((node) => "GroupingSet" in node);
  const repeats = repeatedOutputs(hasSets ? outputs : outputs.filter(({ expression }) => isVolatile(expression)));
  const add = (node: Node): number => {
    const e = groupExpression(binding, scope, node, outputs);
    const key = repeats.get(e) ?? keyOf(e);
    let number = numbers.get(key);
    if (number === undefined) {
      checkSortable(binding, e, "equality");
      numbers.set(key, (number = expressions.push(e) - 1));
    }
    return number;
  };
  let sets: readonly (readonly number[])[] = [[]];
  for (const node of groupClause) {
    const itemSets = setsOf(node, add);
    if (sets.length * itemSets.length > groupingSetsMax) {
      throw binding.error("54001", `too many grouping sets present (maximum ${groupingSetsMax})`);
    }
    spend(sets.length * itemSets.length * (1 + (expressions.length >> 1)));
    sets = sets.flatMap((set) => itemSets.map((other) => [...new Set([...set, ...other])]));
  }
  if (groupDistinct === true) {
    const seen = new Map(sets.map((set) => [set.toSorted((a, b) => a - b).join(), set]));
    sets = [...seen.values()];
  }
  for (const [number, e] of expressions.entries())
    if (repeats.has(e) && !numbers.has(keyOf(e))) numbers.set(keyOf(e), number);
  return new GroupedScope(binding, scope, expressions, numbers, sets);
}

/**
 * A key of its own for each output that repeats an earlier one. In `SELECT n AS a, n AS b … GROUP BY a, ROLLUP (b)`,
 * the two are separate grouping columns, and only `b` is null in the subtotals. Two calls of `random()` differ too.
 */
function repeatedOutputs(outputs: readonly Computed[]): ReadonlyMap<Expression, string> {
  const equal = Map.groupBy(outputs, ({ expression }) => keyOf(expression));
  const repeats = [...equal.values()].flatMap((group) => group.slice(1));
  return new Map(repeats.map(({ expression }, i) => [expression, `repeat ${i}`]));
}

function groupExpression(binding: Binding, scope: NameScope, node: Node, outputs: readonly Computed[]): Expression {
  const constant = as(node, "A_Const");
  if (constant !== undefined)
    return rejectAggregates(binding, scope, atPosition(binding, constant, outputs, "GROUP BY").expression);
  const name = bareName(node);
  // a FROM column takes precedence over a select-list alias, as the standard requires; an outer column does not
  if (name !== undefined && findOwnColumn(binding, scope, name, as(node, "ColumnRef")?.location) === undefined) {
    const output = byAlias(binding, node, outputs, "GROUP BY");
    if (output !== undefined) return rejectAggregates(binding, scope, output.expression);
  }
  return listedConstant(resolveUnknown(binding, bindKey(binding, scope, node)), outputs);
}

/** Rejects a position or an alias that refers to an aggregate. */
function rejectAggregates(binding: Binding, scope: NameScope, e: Expression): Expression {
  for (const child of childrenOf(e)) rejectAggregates(binding, scope, child);
  if (e.type === "subquery") visitExpressions(e.query, (inner) => void rejectAggregates(binding, scope, inner));
  if (e.type !== "variable") return e;
  const isRead = ({ variable }: Pick<Computed, "variable">): boolean => variable.id === e.variable.id;
  if (scope.aggregates.some(isRead) || scope.groupings.some(isRead))
    throw binding.error("42803", "aggregate functions are not allowed in GROUP BY", e.location);
  if (scope.windows.some(({ calls }) => calls.some(isRead)))
    throw binding.error("42P20", "window functions are not allowed in GROUP BY", e.location);
  return e;
}

/** Expands (a, b), ROLLUP, CUBE and GROUPING SETS into grouping sets. */
function setsOf(node: Node, add: (node: Node) => number): readonly (readonly number[])[] {
  const parts = (item: Node): readonly number[] => {
    const row = as(item, "RowExpr");
    return row?.row_format === "COERCE_IMPLICIT_CAST" ? (row.args ?? []).flatMap(parts) : [add(item)];
  };
  const grouping = as(node, "GroupingSet");
  if (grouping === undefined) return [parts(node)];
  const content = grouping.content ?? [];
  switch (grouping.kind) {
    case "GROUPING_SET_ROLLUP": {
      const lists = content.map(parts);
      spend(lists.length * lists.flat().length);
      return Array.from({ length: lists.length + 1 }, (_, i) => lists.slice(0, lists.length - i).flat());
    }
    case "GROUPING_SET_CUBE": {
      const lists = content.map(parts);
      const count = 2 ** Math.min(lists.length, 13); // larger ones are rejected by the limit on grouping sets
      spend(count * (4 + lists.flat().length));
      return Array.from({ length: count }, (_, i) =>
        lists.filter((_list, j) => ((count - 1 - i) & (1 << (lists.length - 1 - j))) !== 0).flat(),
      );
    }
    case "GROUPING_SET_SETS":
      return content.flatMap((item) => setsOf(item, add));
    default:
      return [[]];
  }
}

/** A subquery may return a primary key several times, and with the columns of other rows. */
const storedTables = (tables: readonly ScopeTable[]): readonly ScopeTable[] =>
  tables.flatMap((table) => (table.relation === undefined ? storedTables(table.joined ?? []) : [table]));

class GroupedScope implements Grouping {
  readonly expressions: readonly Expression[];
  readonly #binding: Binding;
  readonly #scope: NameScope;
  readonly #keys: Computed[];
  readonly #byKey: Map<string, Variable>;
  readonly #byIdentity: ReadonlyMap<Expression, Variable>;
  readonly #numbers: ReadonlyMap<string, number>;
  readonly #sets: number[][];
  readonly #setNumber: Variable | undefined;

  constructor(
    binding: Binding,
    scope: NameScope,
    expressions: readonly Expression[],
    numbers: ReadonlyMap<string, number>,
    sets: readonly (readonly number[])[],
  ) {
    this.expressions = expressions;
    this.#binding = binding;
    this.#scope = scope;
    this.#numbers = numbers;
    this.#sets = sets.map((set) => [...set]);
    // a grouping column is null in sets that omit it, so it needs a variable of its own
    const keys = expressions.map((expression) => ({ variable: this.#variableFor(expression), expression }));
    this.#byIdentity = new Map(keys.map(({ variable, expression }) => [expression, variable]));
    // An item of the select list keeps an unknown type in INSERT and UNION, but a parameter needs one.
    this.#keys = keys.map((key) =>
      key.expression.type === "parameter" ? { ...key, expression: resolveUnknown(binding, key.expression) } : key,
    );
    this.#byKey = new Map([...numbers].map(([key, i]) => [key, (this.#keys[i] as Computed).variable])); // in bounds
    this.#setNumber = scope.groupings.length === 0 ? undefined : binding.variable("set", binding.type("int4"));
  }

  #variableFor(e: Expression): Variable {
    return e.type === "variable"
      ? this.#binding.copy(e.variable)
      : this.#binding.variable("group", e.dataType, e.typmod);
  }

  readonly map = (e: Expression): Expression => this.#map(e, false);

  readonly over = (input: QueryNode): QueryNode => {
    const { aggregates } = this.#scope;
    // The fraction of `percentile_cont` must be the same for the whole group.
    const direct = variablesInAll(aggregates.flatMap(({ directArgs }) => directArgs.map(this.map)));
    // The executor computes it from the group's first row, in which a key outside the grouping set is not null.
    if (this.#keys.some(({ variable }, i) => direct.has(variable.id) && !this.#sets.every((set) => set.includes(i))))
      throw notSupported("a direct argument of an aggregate that is not in every grouping set");
    return { type: "aggregate", input, keys: this.#keys, sets: this.#sets, aggregates, setNumber: this.#setNumber };
  };

  #map(e: Expression, isInner: boolean): Expression {
    // A constant is a grouping column only as the item of the select list, and not wherever its value is written.
    const group = this.#byIdentity.get(e) ?? (e.type === "constant" ? undefined : this.#byKey.get(keyOf(e)));
    // In a subquery, PostgreSQL matches only columns. So `(SELECT a + 1)` is not null with `a, ROLLUP (a + 1)`.
    if (group !== undefined && !(isInner && e.type !== "variable" && this.#readsOnlyGrouped(e)))
      return variableOf(group, e.location);
    if (e.type === "variable") {
      const grouping = this.#scope.groupings.find(({ variable }) => variable.id === e.variable.id);
      if (grouping !== undefined) return this.#grouping(grouping.args, grouping.location);
      const isOwn = this.#scope.owns(e.variable.id) || this.#testedTable(e.variable) !== undefined;
      return isOwn ? this.#dependent(e.variable, e.location, isInner) : e;
    }
    if (e.type === "subquery") {
      const test = e.test && this.#map(e.test, isInner);
      return { ...e, test, query: mapTree(e.query, (inner) => this.#map(inner, true)) };
    }
    const map = (child: Expression): Expression => this.#map(child, isInner);
    const test = e.type === "case" && e.isNullIf === true ? e.branches[0]?.when : undefined;
    return mapChildren(e, (child) => (child === test ? mapChildren(child, map) : map(child)));
  }

  /** The table whose whole-row reference tests this variable for a missing match. */
  #testedTable({ id }: Variable): ScopeTable | undefined {
    return this.#scope.tables.find(({ presence }) => presence?.id === id);
  }

  #readsOnlyGrouped(e: Expression): boolean {
    const isUngrouped = (at: Expression): boolean =>
      at.type === "variable" &&
      this.#scope.owns(at.variable.id) &&
      !this.#byKey.has(keyOf(at)) &&
      this.#determinedTable(at.variable) === undefined;
    // A whole-row reference counts as a column.
    return !some(e, (at) => at.type === "subquery" || (at.type === "row" && at.names !== undefined) || isUngrouped(at));
  }

  /** If GROUP BY has the primary key, the table's other columns are functionally dependent and may be read. */
  #determinedTable(variable: Variable): Table | undefined {
    const entry = storedTables(this.#scope.tables).find(
      ({ columns, presence, stored }) =>
        presence?.id === variable.id ||
        stored?.id === variable.id ||
        columns.some(({ expression }) => expression.type === "variable" && expression.variable.id === variable.id),
    );
    const table = entry?.relation?.members?.[0] ?? entry?.relation; // as in PostgreSQL, the key of a parent counts
    const primary = table?.indexes.find(({ isPrimary, isUnique }) => isPrimary && isUnique);
    const siblings = entry?.columns.map(({ expression }) =>
      expression.type === "variable" ? expression.variable : undefined,
    );
    const numbers = primary?.key.map(({ column }) => {
      const sibling = siblings?.find((other) => other?.columnNumber === column);
      return sibling === undefined ? undefined : this.#numbers.get(keyOf(variableOf(sibling)));
    });
    const isGrouped =
      numbers !== undefined &&
      numbers.length > 0 &&
      numbers.every((number) => number !== undefined && this.#sets.every((set) => set.includes(number)));
    return isGrouped ? table : undefined;
  }

  #dependent(variable: Variable, location: number | undefined, isInner: boolean): Expression {
    const table = this.#determinedTable(variable);
    if (table === undefined) throw this.#ungrouped(variable, location, isInner);
    const constraint = table.constraints.find(({ type }) => type === "primary-key");
    // A view depends on it.
    if (constraint !== undefined) this.#binding.recordObject(constraint.oid);
    const key = { variable: this.#binding.copy(variable), expression: variableOf(variable) };
    const number = this.#keys.push(key) - 1;
    for (const set of this.#sets) set.push(number);
    this.#byKey.set(keyOf(key.expression), key.variable);
    return variableOf(key.variable, location);
  }

  #ungrouped(variable: Variable, location: number | undefined, isInner: boolean): SqlError {
    const versioned = this.#scope.tables.find(({ stored }) => stored?.id === variable.id);
    const table = versioned ?? this.#testedTable(variable);
    const { tableName, name } =
      table === undefined ? variable : { tableName: table.name, name: versioned === undefined ? "*" : "xmin" };
    const column = tableName === undefined ? name : `${tableName}.${name}`;
    const message = isInner
      ? `subquery uses ungrouped column "${column}" from outer query`
      : `column "${column}" must appear in the GROUP BY clause or be used in an aggregate function`;
    return this.#binding.error("42803", message, location);
  }

  /** Computes GROUPING(…): one bit per argument, set if the row's grouping set omits it. */
  #grouping(args: readonly Expression[], location: number | undefined): Expression {
    const numbers = args.map((arg) => {
      const number = this.#numbers.get(keyOf(arg));
      if (number !== undefined) return number;
      const message = "arguments to GROUPING must be grouping expressions of the associated query level";
      throw this.#binding.error("42803", message, arg.location ?? location);
    });
    const masks = this.#sets.map((set) =>
      numbers.reduce((mask, number) => mask * 2 + (set.includes(number) ? 0 : 1), 0),
    );
    const int4 = this.#binding.type("int4");
    const argument = constantOf(new SqlArray(masks, undefined, [0]), this.#binding.type("int4[]"));
    const subscripts = [{ isSlice: false, upper: variableOf(this.#setNumber as Variable) }]; // there is a GROUPING
    return { type: "subscript", argument, subscripts, dataType: int4, typmod: -1, location };
  }
}
