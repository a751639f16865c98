/**
 * The temporary objects of one session, as an overlay of the shared catalog (design/sql.md#temporary-objects). Their
 * descriptors are only in memory. Their rows are stored like all others.
 *
 * temporary/private. No descriptor of the shared catalog refers to a temporary object or to its schema.
 * temporary/no-dangling. Other sessions may drop what a temporary object needs. The object then disappears too, as if
 *     the DROP had CASCADE. So does a table that stores a composite type whose attributes were dropped or retyped.
 */
import { notSupported, type SqlError } from "../sql-error.ts";
import { partTypesOf } from "../values/domain-type.ts";
import type { CompositeType } from "../values/record-type.ts";
import { baseTypeOf } from "../values/sql-type.ts";
import type { Catalog } from "./catalog.ts";
import { referrersOf } from "./catalog-indexes.ts";
import type { CatalogChange, CatalogVersion } from "./catalog-version.ts";
import { FIRST_OID, ownOids, partsOf } from "./descriptor-parts.ts";
import { type CatalogObject, isTemporary, type Oid, TEMPORARY_SCHEMA, TEMPORARY_SCHEMA_OID } from "./relation.ts";
import { definerOf } from "./user-types.ts";

/** Temporary OIDs stay below this, and then start again. */
const OID_END = 0x4000_0000;

/** `drops` tells a replaced last attribute from a renamed one. */
type Layout = { readonly type: CompositeType; readonly drops: number };
type StoredTypes = ReadonlyMap<Oid, readonly Layout[]>;

let overlayCount = 0;

/** Immutable, so a savepoint can keep it. */
export class TemporaryObjects {
  static readonly none: TemporaryObjects = new TemporaryObjects(new Map(), new Set(), new Map());

  /** Includes the schema. */
  readonly objects: ReadonlyMap<Oid, CatalogObject>;
  /** The shared objects and types that they referred to when they were stored. */
  readonly #needed: ReadonlySet<Oid>;
  /** By table: the shared composite types of its values, as they were when the session last changed the catalog. */
  readonly #stored: StoredTypes;
  readonly hasCommitActions: boolean;
  readonly #id = ++overlayCount;
  #merged: CatalogVersion | undefined;

  private constructor(objects: ReadonlyMap<Oid, CatalogObject>, needed: ReadonlySet<Oid>, stored: StoredTypes) {
    this.objects = objects;
    this.#stored = stored;
    this.#needed = needed;
    this.hasCommitActions = [...objects.values()].some((it) => it.kind === "table" && it.onCommit !== undefined);
  }

  get isEmpty(): boolean {
    return this.objects.size === 0;
  }

  /** `shared`: the catalog against which the changes were made. */
  with(changes: readonly CatalogChange[], shared: Catalog): TemporaryObjects {
    const [objects, needed, stored] = [new Map(this.objects), new Set(this.#needed), new Map(this.#stored)];
    for (const change of changes) {
      if (change.kind === "dropped") objects.delete(change.oid);
      else objects.set(change.oid, change);
      const types = compositesIn(change, shared).map((type) => ({ type, drops: dropsOf(shared, type) }));
      if (types.length > 0) stored.set(change.oid, types);
      else stored.delete(change.oid);
      for (const oid of oidsIn(change)) if (oid < TEMPORARY_SCHEMA_OID && exists(shared, oid)) needed.add(oid);
    }
    return new TemporaryObjects(objects, needed, stored);
  }

  /** Without the objects that have disappeared. If only the schema is left, the session shares all plans again. */
  pruned(shared: Catalog): TemporaryObjects {
    const objects = this.#visible(shared);
    if (objects.size <= 1) return TemporaryObjects.none;
    if (objects === this.objects && this.#stored.size === 0) return this;
    const holders = [...this.#stored.keys()].flatMap((oid) => objects.get(oid) ?? []);
    return new TemporaryObjects(objects, this.#needed, new Map()).with(holders, shared);
  }

  /** The catalog as the session sees it. */
  over(shared: CatalogVersion): CatalogVersion {
    if (this.isEmpty) return shared;
    if (this.#merged?.shared !== shared) this.#merged = shared.withOverlay(this.#id, this.#visible(shared));
    return this.#merged;
  }

  /** temporary/no-dangling */
  #visible(shared: Catalog): ReadonlyMap<Oid, CatalogObject> {
    const gone = new Set([...this.#needed].filter((oid) => !exists(shared, oid)));
    for (const [table, types] of this.#stored) if (!types.every((type) => keepsLayout(type, shared))) gone.add(table);
    if (gone.size === 0) return this.objects;
    const objects = new Map(this.objects);
    for (let before = -1; objects.size !== before;) {
      before = objects.size;
      for (const object of objects.values()) {
        if (!oidsIn(object).some((oid) => gone.has(oid))) continue;
        objects.delete(object.oid);
        for (const [field, oid] of Object.entries(object)) if (ownOids.test(field)) gone.add(Number(oid));
      }
    }
    return objects;
  }
}

/** The state of a session's temporary schema between its transactions. */
export class TemporarySchema {
  committed: TemporaryObjects = TemporaryObjects.none;
  readonly #newOwner: () => StorageOwner;
  #owner: StorageOwner | undefined;
  #lastOid = TEMPORARY_SCHEMA_OID;

  constructor(newOwner: () => StorageOwner) {
    this.#newOwner = newOwner;
  }

  get owner(): StorageOwner {
    return (this.#owner ??= this.#newOwner());
  }

  owns({ session }: StorageOwner): boolean {
    return this.#owner?.session === session;
  }

  /** A rollback does not return the OID, because `currval` remembers sequences by OID. */
  newOid(catalog: Catalog): Oid {
    do this.#lastOid = this.#lastOid + 1 < OID_END ? this.#lastOid + 1 : TEMPORARY_SCHEMA_OID + 1;
    while (catalog.objectOf(this.#lastOid) !== undefined);
    return this.#lastOid;
  }
}

/** The session that uses a temporary storage (dropped-storage/owned). `session` is random, and never reused. */
export interface StorageOwner {
  /** The name of the cluster. */
  readonly cluster?: string | undefined;
  readonly node: number;
  readonly session: string;
}

/** With their schema. */
export function temporaryObjectsOf(catalog: Catalog): readonly CatalogObject[] {
  const schema = catalog.schemaOf(TEMPORARY_SCHEMA_OID);
  return schema === undefined ? [] : [schema, ...referrersOf(catalog, schema.oid).filter(isTemporary)];
}

const exists = (catalog: Catalog, oid: Oid): boolean =>
  (catalog.objectOf(oid) ?? catalog.types.byOid(oid)) !== undefined;

function compositesIn(object: CatalogChange, { types }: Catalog): readonly CompositeType[] {
  const columns = object.kind === "table" ? object.columns : [];
  const parts = new Set(columns.flatMap(({ type }) => (type < FIRST_OID ? [] : (types.byOid(type) ?? []))));
  for (const part of parts) for (const inner of [baseTypeOf(part), ...partTypesOf(part)]) parts.add(inner);
  return [...parts].filter((part): part is CompositeType => part.kind === "composite");
}

function dropsOf(catalog: Catalog, { oid }: CompositeType): number {
  const definer = definerOf(catalog, oid);
  if (definer?.kind === "table") return definer.columnNumberNext - 1 - definer.columns.length;
  return definer?.kind === "composite" ? (definer.droppedFields ?? 0) : 0;
}

/** Stored fields are read by position. Attributes may have been renamed or appended; only a drop lowers a position. */
function keepsLayout({ type: old, drops }: Layout, shared: Catalog): boolean {
  if (dropsOf(shared, old) > drops) return false;
  const { fields = [] } = (shared.types.byOid(old.oid) ?? {}) as Partial<CompositeType>;
  const positions = new Map(fields.map(({ name }, at) => [name, at]));
  return old.fields.every(
    ({ name, type }, at) => fields[at]?.type.oid === type.oid && (positions.get(name) ?? at) >= at,
  );
}

/** The OIDs of user-defined objects anywhere in a descriptor. */
function oidsIn(descriptor: object): readonly Oid[] {
  const { defined, referenced } = partsOf(descriptor);
  return [...defined, ...referenced].filter((oid) => oid >= FIRST_OID);
}

const isTemporaryOid = (oid: Oid): boolean => oid >= TEMPORARY_SCHEMA_OID && oid < OID_END;

const temporaryDependency = (): SqlError => notSupported("a permanent object that depends on a temporary one");

/** temporary/private, for the objects and types that a permanent object uses. Fails with 0A000. */
export function checkPermanent(catalog: Catalog, oids: readonly Oid[]): void {
  // A temporary object has an ordinary OID if its statement could also change permanent ones.
  const isInSchema = (oid: Oid): boolean =>
    isTemporary(catalog.objectOf(oid) ?? { oid }) || catalog.types.byOid(oid)?.schema === TEMPORARY_SCHEMA;
  if (oids.some((oid) => isTemporaryOid(oid) || isInSchema(oid))) throw temporaryDependency();
}

/** temporary/private. Returns the descriptor for the shared catalog, of a session that has temporary objects. */
export function asShared(object: CatalogObject): CatalogObject {
  if (oidsIn(object).some(isTemporaryOid)) throw temporaryDependency();
  if (object.kind === "enum") return object; // it has no search path, and `addedLabel` needs the identity of its labels
  const text = JSON.stringify(object, (field, value: unknown) =>
    field === "searchPath" && Array.isArray(value) ? value.filter((name) => name !== TEMPORARY_SCHEMA) : value,
  );
  return JSON.parse(text) as CatalogObject; // the same descriptor
}

const implicitPaths = new WeakMap<readonly string[], readonly string[]>();
const explicitPaths = new WeakMap<readonly string[], readonly string[]>();

/** The temporary schema is searched first, unless `search_path` gives it another position. */
export function searchPathIn(catalog: Catalog | undefined, path: readonly string[]): readonly string[] {
  if (catalog?.schemaOf(TEMPORARY_SCHEMA_OID) === undefined || path.includes(TEMPORARY_SCHEMA)) return path;
  let implicit = implicitPaths.get(path);
  if (implicit === undefined) {
    implicitPaths.set(path, (implicit = [TEMPORARY_SCHEMA, ...path]));
    explicitPaths.set(implicit, path);
  }
  return implicit;
}

/** The inverse of `searchPathIn`. */
export const explicitPath = (path: readonly string[]): readonly string[] => explicitPaths.get(path) ?? path;
