/** Lists the items of a database, and takes what they need from the dependency graph of DDL. */
import type { SqlDatabase } from "../catalog/catalog-store.ts";
import type { CatalogObject } from "../catalog/relation.ts";
import { type GraphObject, objectsWithin } from "../ddl/dependency-graph.ts";
import type { ObjectAddress } from "../ddl/object-kind.ts";
import { type ItemPrinter, idOf } from "./item-printer.ts";
import { databaseItem, itemsOf } from "./object-items.ts";
import { type ItemId, itemKinds, type SchemaItem } from "./schema-item.ts";

/** In the order of `itemKinds`. */
export type SchemaItems = ReadonlyMap<ItemId, SchemaItem>;

/** `pause` is called after each object. */
export async function describeSchema(
  p: ItemPrinter,
  database: SqlDatabase,
  objects: Iterable<CatalogObject>,
  pause: () => Promise<void>,
): Promise<SchemaItems> {
  const all = [databaseItem(p, database)];
  const graph: GraphObject[] = [];
  for (const object of objects) {
    all.push(...itemsOf(p, object));
    graph.push(...objectsWithin(object, p.options.plan));
    await pause();
  }
  const sorted = all.toSorted((a, b) => itemKinds.indexOf(a.kind) - itemKinds.indexOf(b.kind));
  const items = new Map(sorted.map((item) => [item.id, item]));
  const addressOf = ({ oid, column }: ObjectAddress): ItemId => (column === undefined ? idOf(oid) : idOf(oid, column));
  /** What is no item stands for the one that creates it: an array type, or the index of a constraint. */
  const aliases = new Map<ItemId, ItemId>();
  for (const { object, holder, dependencies } of graph) {
    const creator = dependencies.find(({ type, oid }) => type === "internal" && items.has(idOf(oid)));
    const fallback = holder.kind === "multirange" ? (holder.rangeType ?? 0) : holder.oid;
    if (!items.has(addressOf(object))) aliases.set(addressOf(object), idOf(creator?.oid ?? fallback));
  }
  const itemAt = (address: ObjectAddress): SchemaItem | undefined =>
    items.get(aliases.get(addressOf(address)) ?? addressOf(address));
  for (const { kind, object, holder, dependencies } of graph) {
    const item = kind.catalog === "pg_attrdef" ? items.get(`${addressOf(object)}.default`) : itemAt(object);
    for (const dependency of dependencies) {
      const needed = itemAt(dependency);
      if (item === undefined || needed === undefined || needed === item) continue;
      // The items `ownership` and `attachment` have these needs.
      const isSeparate = dependency.type === "auto" && (item.kind === "sequence" || item.kind === "table");
      if (isSeparate || (item.kind === "table" && holder.kind === "table" && holder.inherits?.includes(dependency.oid)))
        continue;
      if (dependency.type === "partition" && item.inheritedBy === undefined) continue;
      const isOfDefault = item.keyword === "DOMAIN" && (needed.kind === "routine" || needed.kind === "sequence");
      (isOfDefault ? items.get(`${item.id}.default`) : item)?.needs.add(needed.id);
    }
  }
  return items;
}
