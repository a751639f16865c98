/** Finds the foreign keys that reference a table. */

import type { Catalog } from "../catalog/catalog.ts";
import { referencingTables } from "../catalog/catalog-indexes.ts";
import { ancestorsOf, inheritedIndex, mapColumns } from "../catalog/partitions.ts";
import type { Table } from "../catalog/relation.ts";
import { referencesOf } from "../dml/change-work.ts";
import type { Reference } from "../dml/constraint-check.ts";

export interface ChildReference {
  readonly child: Table;
  readonly reference: Reference;
}

const cache = new WeakMap<Catalog, Map<number, readonly ChildReference[]>>();

/** Called for each row, so the result is cached per catalog version. */
export function referencesTo(catalog: Catalog, table: Table): readonly ChildReference[] {
  let cached = cache.get(catalog);
  if (cached === undefined) cache.set(catalog, (cached = new Map<number, readonly ChildReference[]>()));
  let references = cached.get(table.oid);
  if (references === undefined) cached.set(table.oid, (references = findReferencesTo(catalog, table)));
  return references;
}

function findReferencesTo(catalog: Catalog, table: Table): readonly ChildReference[] {
  const parents = [table, ...ancestorsOf(catalog, table)];
  const references = referencingTables(
    catalog,
    parents.map(({ oid }) => oid),
  ).flatMap((child) => referencesOf(child).map((reference) => ({ child, reference })));
  // The action of a partitioned child covers its partitions.
  const own = references.filter(({ reference }) => reference.inheritedFrom === undefined);
  return parents.flatMap((parent) =>
    own
      .filter(({ reference }) => reference.parent === parent.oid)
      .map((found) =>
        parent === table ? found : { ...found, reference: forPartition(catalog, found.reference, parent, table) },
      ),
  );
}

/** A foreign key to a partitioned table, in terms of one of its partitions. */
function forPartition(catalog: Catalog, reference: Reference, parent: Table, table: Table): Reference {
  const parentIndex = inheritedIndex(catalog, table, reference.parentIndex)?.oid ?? 0;
  return { ...reference, parentColumns: mapColumns(parent, table, reference.parentColumns), parentIndex };
}
