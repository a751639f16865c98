/** The objects of a catalog with their dependencies, for DROP and pg_depend. */
import type { CatalogObject, Oid } from "../catalog/relation.ts";
import type { PlanContext } from "../query/query-plan.ts";
import type { Dependency, ObjectAddress, ObjectKind } from "./object-kind.ts";
import { objectKinds } from "./object-kinds.ts";
import { referencedPartitions } from "./relation-kinds.ts";

export interface GraphObject {
  readonly kind: ObjectKind;
  readonly object: ObjectAddress;
  /** The row of the stored catalog that contains it. */
  readonly holder: CatalogObject;
  readonly dependencies: readonly Dependency[];
}

/**
 * A descriptor is immutable, and DDL replaces it before any of its names would resolve to another object. But a foreign
 * key also depends on the partitions of the table that it references, which change without it.
 */
const cache = new WeakMap<CatalogObject, { readonly partitions: string; readonly objects: readonly GraphObject[] }>();

export function objectsWithin(holder: CatalogObject, context: PlanContext): readonly GraphObject[] {
  const references = holder.kind === "table" ? holder.constraints.filter((it) => it.type === "foreign-key") : [];
  const partitions = references.map((it) => referencedPartitions(it, context).join()).join(";");
  const known = cache.get(holder);
  if (known?.partitions === partitions) return known.objects;
  const objects = objectKinds.flatMap((kind) =>
    kind.within(holder).map((object) => ({ kind, object, holder, dependencies: kind.dependencies(object, context) })),
  );
  cache.set(holder, { partitions, objects });
  return objects;
}

export interface Dependent {
  readonly dependent: GraphObject;
  readonly dependency: Dependency;
}

export class DependencyGraph {
  readonly #objects = new Map<Oid, GraphObject[]>();
  readonly #dependents = new Map<Oid, Dependent[]>();

  add(objects: readonly GraphObject[]): void {
    for (const dependent of objects) {
      append(this.#objects, dependent.object.oid, dependent);
      for (const dependency of dependent.dependencies)
        append(this.#dependents, dependency.oid, { dependent, dependency });
    }
  }

  /** A default has the address of its column, so it cannot be found. Nothing depends on a default. */
  find({ oid, column }: ObjectAddress): GraphObject | undefined {
    return this.#objects
      .get(oid)
      ?.find(({ object, kind }) => object.column === column && kind.catalog !== "pg_attrdef");
  }

  /** For a relation, this includes the dependents of its columns. */
  dependentsOf(target: GraphObject): readonly Dependent[] {
    const { oid, column } = target.object;
    if (this.find(target.object) !== target) return [];
    return (this.#dependents.get(oid) ?? []).filter((it) => column === undefined || it.dependency.column === column);
  }
}

function append<T>(lists: Map<Oid, T[]>, oid: Oid, item: T): void {
  const list = lists.get(oid);
  if (list === undefined) lists.set(oid, [item]);
  else list.push(item);
}

/** A row of pg_depend. The address of a default is that of its column. */
export interface DependencyRow {
  readonly catalog: string;
  readonly object: ObjectAddress;
  readonly referencedCatalog: string;
  readonly referenced: ObjectAddress;
  readonly type: NonNullable<Dependency["type"]>;
}

export function allDependencies(context: PlanContext): readonly DependencyRow[] {
  const graph = new DependencyGraph();
  const objects = [...context.catalog.objects()].flatMap((holder) => objectsWithin(holder, context));
  graph.add(objects);
  return objects.flatMap(({ kind, object, dependencies }) => {
    const rows = new Map<string, DependencyRow>();
    for (const referenced of dependencies) {
      const { oid, column, type = "normal" } = referenced;
      const referencedCatalog = graph.find({ oid })?.kind.catalog;
      if (referencedCatalog === undefined) continue;
      // As in PostgreSQL, a dependency on a column stands for that on its relation.
      if (column !== undefined) rows.delete(`${oid}.0.${type}`);
      rows.set(`${oid}.${column ?? 0}.${type}`, { catalog: kind.catalog, object, referencedCatalog, referenced, type });
    }
    return [...rows.values()];
  });
}
