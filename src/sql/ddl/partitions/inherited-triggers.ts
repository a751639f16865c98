/** A partition has a copy of each row trigger of its parent. The copies are updated after each DDL statement. */
import type { Catalog } from "../../catalog/catalog.ts";
import { changedSince, inOidOrder } from "../../catalog/catalog-indexes.ts";
import { ancestorsOf, descendantsOf, mapColumns, parentOf } from "../../catalog/partitions.ts";
import type { Table } from "../../catalog/relation.ts";
import type { Trigger } from "../../catalog/trigger.ts";
import { SqlError } from "../../sql-error.ts";
import type { DdlContext } from "../ddl-context.ts";
import { withoutComment } from "../like-table.ts";

/** `before`: the catalog before the statement. */
export async function inheritTriggers(ddl: DdlContext, before: Catalog): Promise<void> {
  const { change } = ddl;
  const depthOf = (table: Table): number => ancestorsOf(change.catalog, table).length;
  const changed = changedSince(before, change.catalog).filter((it) => it.kind === "table");
  const tables = inOidOrder(changed.flatMap((it) => [it, ...descendantsOf(change.catalog, it)])).filter(
    ({ oid, partitionOf }) => (partitionOf ?? before.tableOf(oid)?.partitionOf) !== undefined,
  );
  for (const table of tables.sort((a, b) => depthOf(a) - depthOf(b))) {
    const parent = parentOf(change.catalog, table);
    const { triggers: old = [] } = table;
    const models = parent?.triggers?.filter(({ level }) => level === "ROW") ?? [];
    const own = old.filter(({ inheritedFrom }) => inheritedFrom === undefined);
    const copies = parent === undefined ? [] : models.map((model) => copyOf(ddl, { model, parent, before }, table));
    if (own.length + copies.length === old.length && copies.every((copy) => old.includes(copy))) continue;
    const taken = copies.find(({ name }) => own.some((it) => it.name === name));
    if (taken !== undefined)
      throw new SqlError("42710", `trigger "${taken.name}" for relation "${table.name}" already exists`);
    await change.blockWriters(table.rows);
    change.put({ ...table, triggers: [...own, ...copies] });
  }
}

/** CREATE OR REPLACE TRIGGER replaces the partitions' own triggers of that name too, and enables its copies. */
export function dropOverridden({ change }: DdlContext, parent: Table, name: string): void {
  const isOverridden = (it: Trigger): boolean => it.name === name && (it.inheritedFrom ?? it.constraint) === undefined;
  for (const table of descendantsOf(change.catalog, parent)) {
    const { triggers = [] } = table;
    if (!triggers.some((it) => it.name === name)) continue;
    const kept = triggers.filter((it) => !isOverridden(it));
    change.put({ ...table, triggers: kept.map((it) => (it.name === name ? { ...it, enabled: "origin" } : it)) });
  }
}

interface Original {
  readonly model: Trigger;
  readonly parent: Table;
  readonly before: Catalog;
}

/** An existing copy is kept unless the original has changed. It is enabled and disabled separately. */
function copyOf({ change }: DdlContext, { model, parent, before }: Original, table: Table): Trigger {
  const known = table.triggers?.find(({ inheritedFrom }) => inheritedFrom === model.oid);
  const previous = before.tableOf(parent.oid)?.triggers?.find(({ oid }) => oid === model.oid);
  if (known !== undefined && (previous === model || JSON.stringify(previous) === JSON.stringify(model))) return known;
  return {
    ...withoutComment(model),
    oid: known?.oid ?? change.newOid(),
    inheritedFrom: model.oid,
    enabled: (known ?? model).enabled,
    columns: mapColumns(parent, table, model.columns),
    constraint: model.constraint && { ...model.constraint, oid: known?.constraint?.oid ?? change.newOid() },
  };
}
