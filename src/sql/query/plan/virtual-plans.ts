/**
 * Plans scans of virtual tables. In a `MemoryTable`, each column of numbers or names has a hash index on demand. So a
 * scan offers the table all its equalities, and a join always uses lookups if it has one.
 */
import type { Expression, QueryNode } from "../bound/bound-tree.ts";
import { conjunction, conjunctsOf, hasVolatile, isVolatile, readsAny } from "../bound/expression.ts";
import { idsOf } from "../bound/query-node.ts";
import { compile, isAsync } from "../run/compile-expression.ts";
import { virtualScan } from "../run/virtual-scan.ts";
import { VIRTUAL_ROWS } from "./cardinality.ts";
import { variableIn } from "./estimate.ts";
import { ROW_COST } from "./join-costs.ts";
import { type Planned, type Planning, type RequiredProperties, withColumns } from "./planning.ts";

type Scan = QueryNode & { readonly type: "virtual-scan" };

/** The assumed number of rows that an equality selects. */
const LOOKUP_ROWS = 5;

interface Key {
  readonly column: number;
  readonly value: Expression;
  readonly condition: Expression;
}

/** Types whose values are equal only if they are identical in memory. */
const isPlain = ({ dataType }: Expression): boolean =>
  dataType.schema === "pg_catalog" && /^(oid|int[24]|name|text|varchar|char)$/.test(dataType.name);

function keysOf({ variables, table }: Scan, conditions: readonly Expression[]): readonly Key[] {
  const own = idsOf(variables);
  return conditions.flatMap((condition) => {
    if (condition.type !== "call" || condition.call.name !== "=" || !condition.args.every(isPlain)) return [];
    return condition.args.flatMap((side, i) => {
      const [id, value] = [variableIn(side)?.id, condition.args[1 - i]];
      const column = variables.findIndex((variable) => variable.id === id);
      if (column < 0 || value === undefined || readsAny(value, own) || isAsync(value) || isVolatile(value)) return [];
      return "keyColumns" in table && !table.keyColumns.includes(column) ? [] : { column, value, condition };
    });
  });
}

export function planVirtualScan(
  planner: Planning,
  node: Scan,
  conditions: readonly Expression[],
  { needed, frame }: RequiredProperties,
): Planned {
  const { table, alias } = node;
  const read = withColumns(needed, conditions);
  const variables = node.variables.filter(({ id }) => read.has(id));
  const found = keysOf(node, conditions);
  const layout = planner.layoutOf({ variables: [] }, frame);
  const rows = found.length === 0 ? VIRTUAL_ROWS : LOOKUP_ROWS;
  const title = `Virtual Scan on ${table.name}${alias === table.name ? "" : ` ${alias}`}`;
  const details = found.length === 0 ? [] : [["Lookup Cond", found.map(({ condition }) => condition)] as const];
  const scan = virtualScan({
    table,
    variables,
    columns: variables.map((variable) => node.variables.indexOf(variable)),
    keys: found.map(({ column, value }) => ({ column, value: compile(value, layout) })),
    info: planner.describe(title, [], rows, rows * ROW_COST, details),
  });
  const condition = conjunction(conditions);
  return { operator: condition === undefined ? scan : planner.filtered(scan, condition, frame), isOrdered: false };
}

/** Whether the node is a virtual table, possibly filtered, that returns the same rows each time it runs. */
export const isVirtual = (node: QueryNode): boolean => isOverVirtual(node) && !hasVolatile(node);

const isOverVirtual = (node: QueryNode): boolean =>
  node.type === "virtual-scan" || ((node.type === "filter" || node.type === "project") && isOverVirtual(node.input));

/** Whether a node that `isVirtual` looks its rows up by a value that reads these variables. */
export function looksUpBy(node: QueryNode, ids: ReadonlySet<number>): boolean {
  if (node.type !== "filter" && node.type !== "project") return false;
  if (node.type === "project" || node.input.type !== "virtual-scan") return looksUpBy(node.input, ids);
  return keysOf(node.input, conjunctsOf(node.condition)).some(({ value }) => readsAny(value, ids));
}
