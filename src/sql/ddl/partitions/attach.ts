/**
 * ATTACH PARTITION and DETACH PARTITION. Neither blocks the writers of other partitions, except for the default one and
 * for those that a foreign key references.
 * Source  PostgreSQL 15, ATExecAttachPartition() and ATExecDetachPartition(), for the rules and the messages.
 */
import type { AlterTableCmd, PartitionCmd } from "@pgsql/types";
import { referencingTables } from "../../catalog/catalog-indexes.ts";
import { childrenOf } from "../../catalog/inheritance.ts";
import { ancestorsOf, descendantsOf, leavesOf, partitionsOf } from "../../catalog/partitions.ts";
import type { Constraint, Table } from "../../catalog/relation.ts";
import { partitionConstraintText } from "../../definitions/partition-definitions.ts";
import { referencesOf } from "../../dml/change-work.ts";
import { withCurrentColumns } from "../../query/bind/stored-expressions.ts";
import { hasState, SqlError } from "../../sql-error.ts";
import { as, firstTarget } from "../../syntax/node-tag.ts";
import { parseStatements } from "../../syntax/parse-statement.ts";
import { addConstraint } from "../constraints.ts";
import type { DdlContext } from "../ddl-context.ts";
import { standalone } from "../like-table.ts";
import { withExactText } from "../stored-bindings.ts";
import { changeRows, noWork } from "../table-changes.ts";
import { checkColumns, inheritParts } from "./inherited-parts.ts";
import { asPartition, checkBounds, checkDefaultPartition } from "./partition-bound.ts";

/** Returns false for any other command. */
export async function attachOrDetach(
  ddl: DdlContext,
  parent: Table,
  command: AlterTableCmd | undefined,
): Promise<boolean> {
  const partition = as(command?.def, "PartitionCmd");
  if (partition === undefined) return false;
  if (parent.partitioning === undefined) throw new SqlError("42P17", `table "${parent.name}" is not partitioned`);
  const child = ddl.table(partition.name && { ...partition.name, location: -1 });
  ddl.checkKind(child, "OBJECT_TABLE");
  if (command?.subtype === "AT_AttachPartition") ddl.authority.requireOwner(child);
  for (const { rows } of [child, ...descendantsOf(ddl.change.catalog, child)]) await ddl.change.lockTable(rows);
  if (command?.subtype === "AT_AttachPartition") await attach(ddl, parent, child, partition);
  else if (child.partitionOf?.parent !== parent.oid)
    throw new SqlError("42P01", `relation "${child.name}" is not a partition of relation "${parent.name}"`);
  else if (command?.subtype === "AT_DetachPartition")
    await detach(ddl, parent, partition.concurrent === true ? await withBoundCheck(ddl, parent, child) : child);
  else
    throw new SqlError("55000", `cannot complete detaching partition "${child.name}"`, {
      detail: "There's no pending concurrent detach.",
    });
  return true;
}

async function attach(ddl: DdlContext, parent: Table, child: Table, { bound: spec = {} }: PartitionCmd): Promise<void> {
  if (child.partitionOf !== undefined) throw new SqlError("42809", `"${child.name}" is already a partition`);
  if (child.inherits !== undefined || childrenOf(ddl.change.catalog, child).length > 0)
    throw new SqlError("42809", `cannot attach inheritance ${child.inherits ? "child" : "parent"} as partition`);
  if ([parent, ...ancestorsOf(ddl.change.catalog, parent)].some(({ oid }) => oid === child.oid))
    throw new SqlError("42P07", "circular inheritance not allowed", {
      detail: `"${parent.name}" is already a child of "${child.name}".`,
    });
  // partition/owners-consent: the writers of every partition below would run the parent's triggers and key expressions.
  const keys = [parent, ...ancestorsOf(ddl.change.catalog, parent)].flatMap((it) => it.partitioning?.key ?? []);
  if (
    keys.some(({ expression }) => expression !== undefined) ||
    (parent.triggers ?? []).some(({ level }) => level === "ROW")
  )
    for (const below of descendantsOf(ddl.change.catalog, child)) ddl.authority.requireOwner(below);
  const partition = await asPartition(ddl, parent, child, { spec, verb: "attach" });
  const extra = child.columns.find(({ name }) => !parent.columns.some((it) => it.name === name));
  if (extra !== undefined)
    throw new SqlError(
      "42804",
      `table "${child.name}" contains column "${extra.name}" not found in parent "${parent.name}"`,
      {
        detail: "The new partition may contain only the columns present in parent.",
      },
    );
  checkColumns(ddl, parent, child);
  const trigger = child.triggers?.find((it) => it.level === "ROW" && (it.oldTable ?? it.newTable) !== undefined);
  if (trigger !== undefined) {
    throw new SqlError("0A000", `trigger "${trigger.name}" prevents table "${child.name}" from becoming a partition`, {
      detail: "ROW triggers with transition tables are not supported on partitions.",
    });
  }
  for (const { type, name } of parent.constraints) {
    if (type === "check" && !child.constraints.some((it) => it.name === name))
      throw new SqlError("42804", `child table is missing constraint "${name}"`);
  }
  ddl.change.put(partition);
  await inherit(ddl, parent, partition, undefined);
  const problem = ({ name }: Table): string => `partition constraint of relation "${name}" is violated by some row`;
  await checkBounds(ddl, ddl.change.catalog.tableOf(child.oid) ?? partition, problem);
  await checkDefaultPartition(ddl, partition);
}

/** partition/inherits-parts, for the child and its own partitions. */
async function inherit(ddl: DdlContext, parent: Table, child: Table, known: Table | undefined): Promise<void> {
  const { table, indexes, constraints } = await inheritParts(ddl, parent, child, known);
  await changeRows(ddl, child, table, { ...noWork(), newIndexes: [...indexes], newConstraints: [...constraints] });
  for (const below of partitionsOf(ddl.change.catalog, table)) await inherit(ddl, table, below, child);
}

/** DETACH … CONCURRENTLY leaves the partition constraint behind as a check, which the rows already satisfy. */
async function withBoundCheck(ddl: DdlContext, parent: Table, child: Table): Promise<Table> {
  if (partitionsOf(ddl.change.catalog, parent).some(({ partitionOf }) => partitionOf?.bound.type === "default"))
    throw new SqlError("55000", "cannot detach partitions concurrently when a default partition exists");
  const plan = { ...ddl.plan, environment: withExactText(ddl.plan.environment) };
  const text = partitionConstraintText({ plan, isPretty: false }, child);
  const isHashed = [child, ...ancestorsOf(ddl.change.catalog, child)].some(
    (it) => it.partitionOf?.bound.type === "hash",
  );
  if (text === undefined || isHashed) return child;
  const condition = firstTarget(parseStatements(`select ${text}`)[0]?.node);
  if (condition === undefined) return child;
  const { table, constraint } = await addConstraint(ddl, child, {
    contype: "CONSTR_CHECK",
    raw_expr: condition,
    is_enforced: true,
  });
  const textOf = (it: Constraint): string => (it.type === "check" ? withCurrentColumns(it.expression) : "");
  if (child.constraints.some((it) => textOf(it) === textOf(constraint))) return child;
  for (const below of partitionsOf(ddl.change.catalog, table)) await inherit(ddl, table, below, child);
  return table;
}

async function detach(ddl: DdlContext, parent: Table, { partitionOf: _, ...child }: Table): Promise<void> {
  const { change } = ddl;
  // foreign-key/parent-exists: a pending check of a removed parent row would no longer find the children in this table.
  for (const reference of referencesOf(parent)) {
    const target = change.catalog.tableOf(reference.parent);
    for (const { rows } of target === undefined ? [] : leavesOf(change.catalog, target)) await change.lockTable(rows);
  }
  change.put({ ...child, indexes: child.indexes.map(standalone), constraints: child.constraints.map(standalone) });
  // foreign-key/parent-exists
  const referenced = [parent, ...ancestorsOf(change.catalog, parent)].map(({ oid }) => oid);
  for (const table of referencingTables(change.catalog, referenced)) {
    const constraints = referencesOf(table).filter((it) => referenced.includes(it.parent));
    if (constraints.length === 0 || leavesOf(change.catalog, table)[0] !== table) continue;
    await change.blockWriters(table.rows);
    // A key that is NOT VALID may have rows that had no parent before.
    const only = constraints.every(({ isValidated }) => isValidated) ? {} : { detached: child };
    await ddl.rows
      .checkRows(table, { notNull: [], constraints, usesOneSnapshot: true, ...only })
      .catch((error: unknown) => {
        if (!(error instanceof SqlError) || !hasState(error, "23503")) throw error;
        const { constraint = "", detail } = error.fields;
        throw new SqlError(
          "23503",
          `removing partition "${child.name}" violates foreign key constraint "${constraint}"`,
          {
            ...error.fields,
            detail: detail?.replace(
              /is not present in table (?!.*is not present in table ).*/s,
              () => `is still referenced from table "${table.name}".`,
            ),
          },
        );
      });
  }
}
