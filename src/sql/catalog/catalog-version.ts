/**
 * The in-memory catalog: objects by OID and by name.
 *
 * catalog/shared-namespace. The tables, views, sequences and indexes of a schema share one namespace, and so do types
 *     and the row types of tables.
 */

import { assert } from "../../base/assert.ts";
import type { SqlTypes } from "../values/sql-type.ts";
import { TypeRegistry } from "../values/type-registry.ts";
import type { Catalog, TableIndex } from "./catalog.ts";
import { installedExtensions } from "./extensions.ts";
import type { CatalogObject, Oid, Schema, Sequence, Table, UserType, View } from "./relation.ts";
import type { Routine } from "./routine.ts";
import { addUserTypes } from "./user-types.ts";

/** A new or changed object, or a marker for a dropped one. */
export type CatalogChange = CatalogObject | { readonly kind: "dropped"; readonly oid: Oid };

interface VersionOptions {
  readonly overlay?: number;
  readonly shared?: CatalogVersion;
  /** Has this version's names. Those of relations are a copy, which the caller updates. */
  readonly namesOf?: CatalogVersion;
}

const isRelation = (object: CatalogObject | undefined): object is Table | View | Sequence =>
  object?.kind === "table" || object?.kind === "view" || object?.kind === "sequence";

export class CatalogVersion implements Catalog {
  readonly version: number;
  readonly overlay: number;
  /** This version without the session's temporary objects. */
  readonly shared: CatalogVersion;
  readonly #objects: ReadonlyMap<Oid, CatalogObject>;
  readonly #schemas: Map<string, Schema>;
  /** Keyed by schema and name. */
  readonly #relations: Map<string, Table | View | Sequence | TableIndex>;
  readonly #userTypes: Map<string, UserType>;
  readonly #routines: Map<string, Routine[]>;
  #types: SqlTypes | undefined;

  constructor(version: number, objects: ReadonlyMap<Oid, CatalogObject>, options: VersionOptions = {}) {
    const { overlay = 0, shared, namesOf } = options;
    this.version = version;
    this.overlay = overlay;
    this.shared = shared ?? this;
    this.#objects = objects;
    this.#schemas = namesOf === undefined ? new Map<string, Schema>() : namesOf.#schemas;
    this.#relations = new Map(namesOf === undefined ? [] : namesOf.#relations);
    this.#userTypes = namesOf === undefined ? new Map<string, UserType>() : namesOf.#userTypes;
    this.#routines = namesOf === undefined ? new Map<string, Routine[]>() : namesOf.#routines;
    if (namesOf !== undefined) return;
    for (const object of objects.values()) if (object.kind === "schema") this.#schemas.set(object.name, object);
    for (const object of objects.values()) this.#addNames(object);
  }

  /** Returns a new version with the changes applied. */
  with(version: number, changes: readonly CatalogChange[]): CatalogVersion {
    const objects = new Map(this.#objects);
    for (const change of changes) {
      if (change.kind === "dropped") objects.delete(change.oid);
      else objects.set(change.oid, change);
    }
    const oids = [...new Set(changes.map(({ oid }) => oid))];
    const before = oids.flatMap((oid) => this.#objects.get(oid) ?? []);
    const after = oids.flatMap((oid) => objects.get(oid) ?? []);
    if (!before.every(isRelation) || !after.every(isRelation)) return new CatalogVersion(version, objects);
    // Most DDL changes one table. Copying the names of the others is much cheaper than computing them.
    const next = new CatalogVersion(version, objects, { namesOf: this });
    for (const relation of before) {
      const schema = this.schemaOf(relation.schema)?.name ?? "";
      for (const { name } of [relation, ...(relation.kind === "table" ? relation.indexes : [])])
        next.#relations.delete(nameIn(schema, name));
    }
    for (const relation of after) next.#addNames(relation);
    if (oids.every((oid) => hasSameRowType(this.relationOf(oid), next.relationOf(oid)))) next.#types = this.#types;
    return next;
  }

  /** Adds the temporary objects of a session (`temporary-objects.ts`). */
  withOverlay(overlay: number, objects: ReadonlyMap<Oid, CatalogObject>): CatalogVersion {
    return new CatalogVersion(this.version, new Map([...this.#objects, ...objects]), { overlay, shared: this });
  }

  #addNames(object: CatalogObject): void {
    switch (object.kind) {
      case "schema":
      case "extension":
      case "search-configuration":
      case "search-dictionary":
      case "collation":
      case "publication":
      case "subscriber":
        return;
      case "routine":
        return void this.#routines.set(object.name, [...this.routines(object.name), object]);
      case "enum":
      case "composite":
      case "domain":
      case "range":
      case "multirange":
        return this.#add(this.#userTypes, object, object.name, object);
      case "table":
        for (const index of object.indexes) this.#add(this.#relations, object, index.name, { table: object, index });
        return this.#add(this.#relations, object, object.name, object);
      case "view":
      case "sequence":
        return this.#add(this.#relations, object, object.name, object);
    }
  }

  #add<T>(names: Map<string, T>, { schema }: { readonly schema: Oid }, name: string, object: T): void {
    const inSchema = this.#objects.get(schema);
    assert(inSchema?.kind === "schema", "catalog/shared-namespace: an object is in a schema", { schema, name });
    const full = nameIn(inSchema.name, name);
    assert(!names.has(full), "catalog/shared-namespace: a name identifies one object", { full });
    names.set(full, object);
  }

  get types(): SqlTypes {
    this.#types ??= this.#buildTypes();
    return this.#types;
  }

  #buildTypes(): SqlTypes {
    const types = new TypeRegistry(TypeRegistry.builtin);
    for (const { contents, schemaName } of installedExtensions(this))
      for (const type of contents.typesIn(schemaName)) types.addBaseType(type);
    addUserTypes(types, this.#objects);
    return types;
  }

  schema(name: string): Schema | undefined {
    return this.#schemas.get(name);
  }

  schemaOf(oid: Oid): Schema | undefined {
    const object = this.#objects.get(oid);
    return object?.kind === "schema" ? object : undefined;
  }

  relation(name: string, path: readonly string[]): Table | View | Sequence | undefined {
    const found = find(this.#relations, name, path);
    return found === undefined || "index" in found ? undefined : found;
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
    return [...this.#objects.values()].filter((object) => object.kind === "table");
  }

  index(name: string, path: readonly string[]): TableIndex | undefined {
    const found = find(this.#relations, name, path);
    return found !== undefined && "index" in found ? found : undefined;
  }

  userType(name: string, path: readonly string[]): UserType | undefined {
    return find(this.#userTypes, name, path);
  }

  routines(name: string): readonly Routine[] {
    return this.#routines.get(name) ?? [];
  }

  objectOf(oid: Oid): CatalogObject | undefined {
    return this.#objects.get(oid);
  }

  objects(): Iterable<CatalogObject> {
    return this.#objects.values();
  }
}

/** True after a change of indexes, constraints or privileges, for example. A sequence has no row type. */
function hasSameRowType(...versions: readonly (Table | View | Sequence | undefined)[]): boolean {
  const [a, b] = versions.map((relation) => (relation?.kind === "sequence" ? undefined : relation));
  return a?.columns === b?.columns && a?.name === b?.name && a?.schema === b?.schema && a?.rowType === b?.rowType;
}

/** No name contains NUL. */
const nameIn = (schema: string, name: string): string => `${schema}\0${name}`;

function find<T>(names: ReadonlyMap<string, T>, name: string, path: readonly string[]): T | undefined {
  for (const schema of path) {
    const found = names.get(nameIn(schema, name));
    if (found !== undefined) return found;
  }
  return undefined;
}
