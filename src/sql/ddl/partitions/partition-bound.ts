/**
 * FOR VALUES, and what a new partition requires of the others.
 * Source  PostgreSQL 15, transformPartitionBound() and check_new_partition_bound(), for the rules and the messages.
 */
import type { Node, PartitionBoundSpec } from "@pgsql/types";
import { compareBytes } from "../../../base/bytes.ts";
import { leavesOf, type PartitionMap, partitionMapOf } from "../../catalog/partitions.ts";
import { isTemporary, type PartitionBound, type RangeDatum, type Table } from "../../catalog/relation.ts";
import { tableFields } from "../../dml/change-work.ts";
import { planTableExpression } from "../../query/table-expressions.ts";
import { hasState, SqlError } from "../../sql-error.ts";
import { as, nameOf, visit } from "../../syntax/node-tag.ts";
import { encodeConstant } from "../../values/row-codec.ts";
import type { SqlType } from "../../values/sql-type.ts";
import type { DdlContext } from "../ddl-context.ts";

/** Returns `child` as a partition of `parent`. Fails with 42P17 if its bound overlaps another. */
export async function asPartition(
  ddl: DdlContext,
  parent: Table,
  child: Table,
  { spec, verb }: { readonly spec: PartitionBoundSpec; readonly verb: "create" | "attach" },
): Promise<Table> {
  const map = partitionMapOf(ddl.change.catalog, parent);
  if (map === undefined)
    throw new SqlError("42P17", `${verb === "attach" ? "table " : ""}"${parent.name}" is not partitioned`);
  if (isTemporary(parent) !== isTemporary(child)) {
    const [own, its] = isTemporary(child) ? ["temporary", "permanent"] : ["permanent", "temporary"];
    throw new SqlError("42809", `cannot ${verb} a ${own} relation as partition of ${its} relation "${parent.name}"`);
  }
  const bound = await boundOf(ddl, parent, map, spec);
  const reject = (message: string): never => {
    throw ddl.error("42P17", message, locationOf(spec.lowerdatums?.[0] ?? spec.listdatums?.[0]) ?? spec.location);
  };
  if (bound.type === "default" && map.fallback !== undefined)
    reject(`partition "${child.name}" conflicts with existing default partition "${map.fallback.name}"`);
  const interval = bound.type === "range" ? map.intervalOf(bound) : undefined;
  if (interval !== undefined && compareBytes(interval.from, interval.to) >= 0)
    reject(`empty range bound specified for partition "${child.name}"`);
  const other = overlapping(ddl, map, bound);
  if (other !== undefined) reject(`partition "${child.name}" would overlap partition "${other.name}"`);
  // LOCK TABLE has locked the partitions that existed, and would not block the writers of this one.
  await ddl.change.excludeTableLocks(parent.rows);
  return { ...child, partitionOf: { parent: parent.oid, bound } };
}

function overlapping(ddl: DdlContext, map: PartitionMap, bound: PartitionBound): Table | undefined {
  if (bound.type === "default") return undefined;
  if (bound.type === "range") return map.intersecting(map.intervalOf(bound)).tables[0];
  if (bound.type === "list") {
    const found = bound.values.map((it) => map.find([it === null ? null : map.decode(it, 0)], ddl.plan.environment));
    return found.find((table) => table !== map.fallback);
  }
  const others = map.all.flatMap((table) => {
    const own = table.partitionOf?.bound;
    return own?.type === "hash" ? { table, ...own, common: Math.min(own.modulus, bound.modulus) } : [];
  });
  if (others.some(({ modulus, common }) => Math.max(modulus, bound.modulus) % common !== 0))
    throw new SqlError("42P17", "every hash partition modulus must be a factor of the next larger modulus");
  return others.find(({ remainder, common }) => remainder % common === bound.remainder % common)?.table;
}

async function boundOf(
  ddl: DdlContext,
  parent: Table,
  map: PartitionMap,
  spec: PartitionBoundSpec,
): Promise<PartitionBound> {
  const { strategy } = map;
  if (spec.is_default === true) {
    if (strategy === "hash") throw new SqlError("42P16", "a hash-partitioned table may not have a default partition");
    return { type: "default" };
  }
  if (spec.strategy !== strategy[0])
    throw ddl.error("42P16", `invalid bound specification for a ${strategy} partition`, spec.location);
  if (strategy === "hash") {
    const { modulus = 0, remainder = 0 } = spec;
    if (modulus <= 0)
      throw new SqlError("42P16", "modulus for hash partition must be an integer value greater than zero");
    if (remainder >= modulus) throw new SqlError("42P16", "remainder for hash partition must be less than modulus");
    return { type: "hash", modulus, remainder };
  }
  if (strategy === "list") {
    const values = new Set<string | null>();
    for (const node of spec.listdatums ?? []) values.add(await valueOf(ddl, parent, map, node, 0));
    return { type: "list", values: [...values] };
  }
  for (const [word, { length } = []] of [["FROM", spec.lowerdatums] as const, ["TO", spec.upperdatums] as const]) {
    if (length !== map.keyTypes.length)
      throw new SqlError("42P16", `${word} must specify exactly one value per partitioning column`);
  }
  const from = await datumsOf(ddl, parent, map, spec.lowerdatums ?? []);
  return { type: "range", from, to: await datumsOf(ddl, parent, map, spec.upperdatums ?? []) };
}

async function datumsOf(
  ddl: DdlContext,
  parent: Table,
  map: PartitionMap,
  nodes: readonly Node[],
): Promise<readonly RangeDatum[]> {
  const datums: RangeDatum[] = [];
  for (const [position, node] of nodes.entries()) {
    const word = as(node, "ColumnRef")?.fields?.map(nameOf).join(".");
    const infinite = word === "minvalue" || word === "maxvalue" ? word : undefined;
    const previous = datums.at(-1);
    if (typeof previous === "string" && infinite !== previous) {
      const name = previous.toUpperCase();
      throw ddl.error("42804", `every bound following ${name} must also be ${name}`, locationOf(node));
    }
    const value = infinite ?? (await valueOf(ddl, parent, map, node, position));
    if (value === null) throw new SqlError("42P17", "cannot specify NULL in range bound");
    datums.push(infinite ?? { value });
  }
  return datums;
}

const locationOf = (node: Node | undefined): number | undefined =>
  (as(node, "A_Const") ?? as(node, "ColumnRef") ?? as(node, "TypeCast"))?.location;

/** Evaluates an expression once, as a value of the key column at this position. */
async function valueOf(
  ddl: DdlContext,
  parent: Table,
  map: PartitionMap,
  node: Node,
  position: number,
): Promise<string | null> {
  visit(node, (inner) => {
    if (!("ColumnRef" in inner)) return;
    throw ddl.error("0A000", "cannot use column reference in partition bound expression", locationOf(inner));
  });
  const part = parent.partitioning?.key[position];
  const { name = part?.expression?.sql ?? "", typmod = -1 } =
    parent.columns.find(({ number }) => number === part?.column) ?? {};
  const type = map.keyTypes[position] as SqlType; // a bound is as long as the key
  const use = { clause: "partition bound", column: { name, type, typmod } } as const;
  try {
    const value = await planTableExpression(
      { ...ddl.plan, routineAuthority: ddl.authority },
      parent,
      { node, text: ddl.text },
      use,
    ).evaluate([], ddl.execution);
    return value === null ? null : encodeConstant(value, type, ddl.change.catalog.types);
  } catch (error) {
    if (!hasState(error, "42804")) throw error;
    const message = `specified value cannot be cast to type ${type.sqlName} for column "${name}"`;
    throw ddl.error("42804", message, locationOf(node));
  }
}

/** partition/row-in-bounds, for the rows of a table that the catalog already has as a partition. Locks its leaves. */
export async function checkBounds(ddl: DdlContext, table: Table, problem: (leaf: Table) => string): Promise<void> {
  const { catalog } = ddl.change;
  for (const leaf of leavesOf(catalog, table)) {
    await ddl.change.blockWriters(leaf.rows);
    const outOfBounds = new SqlError("23514", problem(leaf), tableFields(leaf, catalog.types));
    await ddl.rows.checkRows(leaf, { notNull: [], constraints: [], outOfBounds });
  }
}

/** A new partition takes its keys away from the default partition, which must not have rows with them. */
export async function checkDefaultPartition(ddl: DdlContext, { oid, partitionOf }: Table): Promise<void> {
  const { catalog } = ddl.change;
  const parent = catalog.tableOf(partitionOf?.parent ?? 0);
  const fallback = parent && partitionMapOf(catalog, parent)?.fallback;
  if (fallback === undefined || fallback.oid === oid) return;
  const problem = ({ name }: Table): string =>
    `updated partition constraint for default partition "${name}" would be violated by some row`;
  await checkBounds(ddl, fallback, problem);
}
