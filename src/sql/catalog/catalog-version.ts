/**
 * The in-memory catalog: objects by OID, and indexes that find them by name and by other terms.
 *
 * catalog/shared-namespace. The tables, views, sequences and indexes of a schema share one namespace, and so do types
 *     and the row types of tables.
 * catalog/incremental. A version shares its unchanged objects and index entries with the version that it was made from.
 *     An index is updated when it is used, from the objects that have changed since its last use.
 */

import { assert } from "../../base/assert.ts";
import type { SqlTypes } from "../values/sql-type.ts";
import { TypeRegistry } from "../values/type-registry.ts";
import type { Catalog, CatalogIndex, ObjectChange, TableIndex } from "./catalog.ts";
import { objectsOfKind } from "./catalog-indexes.ts";
import { installedExtensions } from "./extensions.ts";
import { IntegerMap, StringMap } from "./persistent-map.ts";
import type { CatalogObject, Oid, Schema, Sequence, Table, UserType, View } from "./relation.ts";
import type { Routine } from "./routine.ts";
import { isUserType, userTypesOf } from "./user-types.ts";

/** A new or changed object, or a marker for a dropped one. */
export type CatalogChange = CatalogObject | { readonly kind: "dropped"; readonly oid: Oid };

interface VersionOptions {
  readonly baseVersion?: number;
  readonly overlay?: number;
  readonly privilegesVersion?: number;
  readonly shared?: CatalogVersion;
}

/** An index for the objects of one version. */
interface IndexEntries {
  readonly objects: IntegerMap<CatalogObject>;
  /** Most terms have one object, which needs no map. */
  readonly oids: StringMap<Oid | IntegerMap<Oid>>;
}

const NO_OIDS = new IntegerMap<Oid>();
const NO_ENTRIES: IndexEntries = { objects: new IntegerMap(), oids: new StringMap() };

const isRelation = (object: CatalogObject | undefined): object is Table | View | Sequence =>
  object?.kind === "table" || object?.kind === "view" || object?.kind === "sequence";

const byName: CatalogIndex = (object) => {
  if (object.kind === "schema") return [`schema ${object.name}`];
  if (object.kind === "routine") return [`routine ${object.name}`];
  if (isUserType(object)) return [`type ${object.schema} ${object.name}`];
  const named = object.kind === "table" ? [object, ...object.indexes] : isRelation(object) ? [object] : [];
  return named.map(({ name }) => `relation ${object.schema} ${name}`);
};

export class CatalogVersion implements Catalog {
  readonly version: number;
  readonly baseVersion: number;
  readonly overlay: number;
  readonly privilegesVersion: number;
  /** This version without the session's temporary objects. */
  readonly shared: CatalogVersion;
  readonly #objects: IntegerMap<CatalogObject>;
  /** Entries may be those of an earlier version (catalog/incremental). */
  #indexes = new Map<CatalogIndex, IndexEntries>();
  /** Builds the indexes that this version lacks, so that they outlive a transaction or a session. */
  #origin: CatalogVersion | undefined;
  #types: SqlTypes | undefined;
  /** Each check of a DDL statement asks for the same changes. Only an uncommitted version keeps them. */
  #changes: { readonly since: IntegerMap<CatalogObject>; readonly list: readonly ObjectChange[] } | undefined;
  /** The schema that was last found by name. */
  #schema: Schema | undefined;

  constructor(
    version: number,
    objects: ReadonlyMap<Oid, CatalogObject> | IntegerMap<CatalogObject>,
    { baseVersion = version, overlay = 0, privilegesVersion = 0, shared }: VersionOptions = {},
  ) {
    this.version = version;
    this.baseVersion = baseVersion;
    this.overlay = overlay;
    this.privilegesVersion = privilegesVersion;
    this.shared = shared ?? this;
    this.#objects = objects instanceof IntegerMap ? objects : applied(new IntegerMap(), objects.values());
  }

  /** Returns a committed version with the changes applied. */
  with(version: number, changes: readonly CatalogChange[]): CatalogVersion {
    const next = this.#derive(version, changes, {});
    next.#indexes = new Map([...(this.#origin === undefined ? [] : this.#origin.#indexes), ...this.#indexes]);
    return next;
  }

  /** Returns a negative version, which is private: only one transaction uses it and its plans. */
  withUncommitted(changes: readonly CatalogChange[], baseVersion: number = this.baseVersion): CatalogVersion {
    const next = this.#derive(Math.min(this.version, 0) - 1, changes, { baseVersion });
    next.#origin = this.#origin ?? this;
    next.#indexes = new Map(this.#origin === undefined ? [] : this.#indexes);
    next.#checkNames(changes);
    return next;
  }

  /** Adds the temporary objects of a session (`temporary-objects.ts`). */
  withOverlay(overlay: number, objects: ReadonlyMap<Oid, CatalogObject>): CatalogVersion {
    const { version, baseVersion, privilegesVersion } = this;
    const changes = [...objects.values()];
    const next = this.#derive(version, changes, { baseVersion, overlay, privilegesVersion, shared: this });
    next.#origin = this;
    next.#checkNames(changes);
    return next;
  }

  /** Replaces objects with copies that have the privileges of a later version (`newest-privileges.ts`). */
  withPrivileges(privilegesVersion: number, objects: readonly CatalogObject[]): CatalogVersion {
    const next = this.#derive(this.version, objects, { baseVersion: this.baseVersion, privilegesVersion });
    next.#origin = this;
    return next;
  }

  #derive(version: number, changes: readonly CatalogChange[], options: VersionOptions): CatalogVersion {
    const next = new CatalogVersion(version, applied(this.#objects, changes), options);
    if (changes.every(({ oid }) => definesSameTypes(this.objectOf(oid), next.objectOf(oid)))) next.#types = this.#types;
    return next;
  }

  #checkNames(changes: readonly CatalogChange[]): void {
    for (const { oid } of changes) {
      const object = this.objectOf(oid);
      if (!isRelation(object) && !isUserType(object)) continue;
      const { schema, name } = object;
      assert(this.schemaOf(schema) !== undefined, "catalog/shared-namespace: an object is in a schema", { name });
      const terms = byName(object);
      const isUnique = new Set(terms).size === terms.length && terms.every((it) => this.find(byName, it).length === 1);
      assert(isUnique, "catalog/shared-namespace: a name identifies one object", { name });
    }
  }

  find(index: CatalogIndex, term: string): CatalogObject[] {
    const oids = this.#entriesOf(index).oids.get(term);
    if (oids === undefined) return [];
    // The index has only this version's objects.
    if (typeof oids === "number") return [this.#objects.get(oids) as CatalogObject];
    return oids.values().map((oid) => this.#objects.get(oid) as CatalogObject);
  }

  /** Whether `find` would return an object. */
  has(index: CatalogIndex, term: string): boolean {
    return this.#entriesOf(index).oids.get(term) !== undefined;
  }

  /** catalog/incremental */
  #entriesOf(index: CatalogIndex): IndexEntries {
    const origin = this.#origin;
    const known = this.#indexes.get(index) ?? (origin === undefined ? NO_ENTRIES : origin.#entriesOf(index));
    if (known.objects === this.#objects) return known;
    const batch = {};
    let { oids } = known;
    const put = (term: string, oid: Oid, isAdded: boolean): void => {
      const found = oids.get(term) ?? oid;
      if (found === oid) oids = oids.with(term, isAdded ? oid : undefined, batch);
      else {
        const others = typeof found === "number" ? NO_OIDS.with(found, found, batch) : found;
        const all = others.with(oid, isAdded ? oid : undefined, batch);
        oids = oids.with(term, all.isEmpty ? undefined : all, batch);
      }
    };
    for (const [before, after] of this.#objects.differencesFrom(known.objects)) {
      // A changed object keeps most of its terms.
      const old = before && new Set(index(before));
      if (after !== undefined)
        for (const term of index(after)) if (old?.delete(term) !== true) put(term, after.oid, true);
      if (before !== undefined) for (const term of old ?? []) put(term, before.oid, false);
    }
    const entries = { objects: this.#objects, oids };
    this.#indexes.set(index, entries);
    return entries;
  }

  changesSince(before: Catalog): readonly ObjectChange[] {
    assert(before instanceof CatalogVersion, "only versions of a stored catalog are compared");
    const since = before.#objects;
    if (this.#changes?.since === since) return this.#changes.list;
    const list = this.#objects.differencesFrom(since);
    if (this.version < 0) this.#changes = { since, list };
    return list;
  }

  get types(): SqlTypes {
    this.#types ??= this.#buildTypes();
    return this.#types;
  }

  #buildTypes(): SqlTypes {
    const types = new TypeRegistry(TypeRegistry.builtin);
    for (const { contents, schemaName } of installedExtensions(this))
      for (const type of contents.typesIn(schemaName)) types.addBaseType(type);
    types.defer(userTypesOf(this, types));
    return types;
  }

  schema(name: string): Schema | undefined {
    if (this.#schema?.name === name) return this.#schema;
    const [found] = this.find(byName, `schema ${name}`);
    return found?.kind === "schema" ? (this.#schema = found) : undefined;
  }

  schemaOf(oid: Oid): Schema | undefined {
    const object = this.#objects.get(oid);
    return object?.kind === "schema" ? object : undefined;
  }

  /** For the name of an index, returns its table. */
  #named(namespace: "relation" | "type", name: string, path: readonly string[]): CatalogObject | undefined {
    for (const schema of path) {
      const [found] = this.find(byName, `${namespace} ${this.schema(schema)?.oid} ${name}`);
      if (found !== undefined) return found;
    }
    return undefined;
  }

  relation(name: string, path: readonly string[]): Table | View | Sequence | undefined {
    const found = this.#named("relation", name, path);
    return isRelation(found) && found.name === name ? found : undefined;
  }

  relationOf(oid: Oid): Table | View | Sequence | undefined {
    const object = this.#objects.get(oid);
    return isRelation(object) ? object : undefined;
  }

  tableOf(oid: Oid): Table | undefined {
    const object = this.#objects.get(oid);
    return object?.kind === "table" ? object : undefined;
  }

  tables(): readonly Table[] {
    return objectsOfKind(this, "table");
  }

  index(name: string, path: readonly string[]): TableIndex | undefined {
    const table = this.#named("relation", name, path);
    if (table?.kind !== "table") return undefined;
    const index = table.indexes.find((it) => it.name === name);
    return index && { table, index };
  }

  userType(name: string, path: readonly string[]): UserType | undefined {
    const found = this.#named("type", name, path);
    return isUserType(found) ? found : undefined;
  }

  routines(name: string): readonly Routine[] {
    return this.find(byName, `routine ${name}`).filter((it) => it.kind === "routine");
  }

  objectOf(oid: Oid): CatalogObject | undefined {
    return this.#objects.get(oid);
  }

  objects(): Iterable<CatalogObject> {
    return this.#objects.values();
  }
}

function applied(objects: IntegerMap<CatalogObject>, changes: Iterable<CatalogChange>): IntegerMap<CatalogObject> {
  const batch = {};
  let result = objects;
  for (const change of changes) result = result.with(change.oid, change.kind === "dropped" ? undefined : change, batch);
  return result;
}

/** True after a change of indexes, constraints or privileges, for example. A sequence has no row type. */
function definesSameTypes(...versions: readonly (CatalogObject | undefined)[]): boolean {
  if (versions.some((it) => it !== undefined && !isRelation(it))) return false;
  const [a, b] = versions.map((it) => (it?.kind === "table" || it?.kind === "view" ? it : undefined));
  return a?.columns === b?.columns && a?.name === b?.name && a?.schema === b?.schema && a?.rowType === b?.rowType;
}

/** The changes that turn the earlier objects into the later ones. */
export const replaying = (changes: readonly ObjectChange[]): readonly CatalogChange[] =>
  changes.map(([before, after]) => after ?? { kind: "dropped", oid: before?.oid ?? 0 });
