/** Finds objects by their kind and by the OIDs in their descriptors, without a pass over the catalog. */
import type { Catalog, CatalogIndex } from "./catalog.ts";
import { partsOf } from "./descriptor-parts.ts";
import type { CatalogObject, Oid, Sequence, Table } from "./relation.ts";

const byKind: CatalogIndex = ({ kind }) => [kind];
const byOwner: CatalogIndex = ({ owner }) => [owner];
const byRowStorage: CatalogIndex = (object) => (object.kind === "table" ? [`${object.rows.storage}`] : []);
const byDefinedOid: CatalogIndex = (object) =>
  partsOf(object).defined.flatMap((oid) => (oid === object.oid ? [] : `${oid}`));
const byReferencedOid: CatalogIndex = (object) => partsOf(object).referenced.map(String);

const byReferencedTable: CatalogIndex = (object) =>
  object.kind === "table" ? object.constraints.flatMap((it) => (it.type === "foreign-key" ? `${it.parent}` : [])) : [];

export const objectsOfKind = <Kind extends CatalogObject["kind"]>(
  catalog: Catalog,
  kind: Kind,
): readonly (CatalogObject & { readonly kind: Kind })[] =>
  catalog.find(byKind, kind) as (CatalogObject & { readonly kind: Kind })[]; // by the index's terms

export const ownsObjects = (catalog: Catalog, role: string): boolean => catalog.find(byOwner, role).length > 0;

/** The object with this OID, or the one that has a type, an index or another part with it. */
export const holderOf = (catalog: Catalog, oid: Oid): CatalogObject | undefined =>
  catalog.objectOf(oid) ?? catalog.find(byDefinedOid, `${oid}`)[0];

export function tableOfIndex(catalog: Catalog, index: Oid): Table | undefined {
  const table = holderOf(catalog, index);
  return table?.kind === "table" && table.indexes.some(({ oid }) => oid === index) ? table : undefined;
}

/** The table whose rows are in this storage. */
export const tableOfStorage = (catalog: Catalog, storage: number): Table | undefined =>
  catalog.find(byRowStorage, `${storage}`).find((it) => it.kind === "table");

/** The objects whose descriptors refer to this OID. Stored SQL refers by name (`name-mentions.ts`). */
export const referrersOf = (catalog: Catalog, oid: Oid): readonly CatalogObject[] =>
  catalog.find(byReferencedOid, `${oid}`);

/** The tables with a foreign key to one of these. */
export const referencingTables = (catalog: Catalog, parents: readonly Oid[]): readonly Table[] =>
  inOidOrder(parents.flatMap((oid) => catalog.find(byReferencedTable, `${oid}`))).filter((it) => it.kind === "table");

export const ownedSequences = (catalog: Catalog, table: Oid): readonly Sequence[] =>
  referrersOf(catalog, table).flatMap((it) => (it.kind === "sequence" && it.ownedBy?.table === table ? it : []));

/** The objects that are new or changed. */
export const changedSince = (before: Catalog, after: Catalog): readonly CatalogObject[] =>
  after.changesSince(before).flatMap(([, object]) => object ?? []);

/** Without duplicates. */
export const inOidOrder = <T extends CatalogObject>(objects: Iterable<T>): readonly T[] =>
  [...new Set(objects)].sort((a, b) => a.oid - b.oid);
