/**
 * Pairs the items of two schemas.
 *
 * schema-diff/renames. Items are paired by name. Two that are left over were renamed if they have the same id and one
 *     of their marks in common. The id alone does not tell, because branches give the same ids to their new objects.
 */
import type { SchemaItems } from "./describe-schema.ts";
import type { ItemId, SchemaItem } from "./schema-item.ts";

/** The item of `to` for each id of `from` that has one. */
export type Matches = ReadonlyMap<ItemId, SchemaItem>;

export function matchItems(from: SchemaItems, to: SchemaItems): Matches {
  const keyOf = ({ kind, name }: SchemaItem, scope: ItemId | undefined): string => `${kind} ${scope} ${name}`;
  const byName = new Map([...to.values()].map((item) => [keyOf(item, item.scope), item]));
  const matches = new Map<ItemId, SchemaItem>();
  const taken = new Set<SchemaItem>();
  const pair = (item: SchemaItem, other: SchemaItem | undefined): void => {
    if (other === undefined || matches.has(item.id) || taken.has(other)) return;
    matches.set(item.id, other);
    taken.add(other);
  };
  const depthOf = ({ scope = "" }: SchemaItem): number => {
    const outer = from.get(scope);
    return outer === undefined ? 0 : 1 + depthOf(outer);
  };
  /** A built-in schema is no item. */
  const scopeOf = ({ scope }: SchemaItem): ItemId | undefined =>
    scope === undefined || !from.has(scope) ? scope : (matches.get(scope)?.id ?? "none");
  for (const [, level] of [...Map.groupBy(from.values(), depthOf)].toSorted(([a], [b]) => a - b)) {
    for (const item of level) pair(item, byName.get(keyOf(item, scopeOf(item))));
    for (const item of level) {
      const other = to.get(item.id);
      if (other?.kind !== item.kind || other.keyword !== item.keyword) continue;
      const canRename =
        other.keyword !== undefined || (other.renameFrom !== undefined && other.scope === scopeOf(item));
      if (canRename && marksOf(item).some((mark) => marksOf(other).includes(mark))) pair(item, other);
    }
  }
  return matches;
}

const marksOf = ({ marks, shape }: SchemaItem): readonly string[] => marks ?? (shape === undefined ? [] : [shape]);
