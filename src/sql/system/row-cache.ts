/**
 * Computes the rows of system relations on demand, and keeps them with their hash indexes.
 *
 * system/rows-of-version. Cached rows depend only on their catalog version, so all sessions share them. Uncommitted DDL
 *     creates a new version with every statement. What depends on the session is a live row or a computed cell.
 */
import type { Catalog } from "../catalog/catalog.ts";
import type { CatalogObject } from "../catalog/relation.ts";
import type { CatalogRows, Cell, SystemPart, SystemRow, ViewInput } from "./system-part.ts";

const NO_ROWS: readonly SystemRow[] = [];

export class IndexedRows {
  readonly rows: readonly SystemRow[];
  /** null: the column has computed cells. */
  readonly #indexes = new Map<string, ReadonlyMap<Cell, readonly SystemRow[]> | null>();

  constructor(rows: readonly SystemRow[]) {
    this.rows = rows;
  }

  /** Returns undefined if the column cannot be indexed. `absent`: the value in a row that does not name the column. */
  where(column: string, value: Cell, absent?: Cell): readonly SystemRow[] | undefined {
    if (this.rows.length === 0) return NO_ROWS;
    let index = this.#indexes.get(column);
    if (index === undefined) {
      const isComputed = this.rows.some((row) => typeof row[column] === "function");
      index = isComputed ? null : Map.groupBy(this.rows, (row) => row[column]);
      this.#indexes.set(column, index);
    }
    if (index === null || (value === absent && index.has(undefined))) return undefined;
    return index.get(value) ?? NO_ROWS;
  }
}

/**
 * The rows of one relation that describe one object. DDL replaces only the descriptors that it changes, so the next
 * catalog version reuses the rows of all others. Their cells must not refer to a catalog version.
 */
export class ObjectRows {
  readonly #cached = new WeakMap<CatalogObject, { readonly key: Cell; readonly rows: readonly SystemRow[] }>();

  /** `key`: whatever the rows depend on besides the descriptor and the storage layout of types. */
  of(object: CatalogObject, compute: () => readonly SystemRow[], key?: Cell): readonly SystemRow[] {
    let found = this.#cached.get(object);
    if (found === undefined || found.key !== key) this.#cached.set(object, (found = { key, rows: compute() }));
    return found.rows;
  }
}

/** The built-in rows, or the user-defined rows of one catalog version. */
class Segment {
  readonly #relations = new Map<string, IndexedRows>();
  readonly #compute: (relation: string) => readonly SystemRow[];

  constructor(compute: (relation: string) => readonly SystemRow[]) {
    this.#compute = compute;
  }

  of(relation: string): IndexedRows {
    return this.#relations.getOrInsertComputed(relation, () => new IndexedRows(this.#compute(relation)));
  }
}

export class VersionRows implements CatalogRows {
  readonly catalog: Catalog;
  readonly #segments: readonly Segment[];

  /** Without `builtin`, these are the built-in rows, and the catalog is empty. */
  constructor(parts: readonly SystemPart[], catalog: Catalog, builtin?: VersionRows) {
    this.catalog = catalog;
    const input: ViewInput = {
      catalog,
      of: (relation) => own.of(relation).rows,
      where: (relation, column, value) => this.where(relation, column, value),
      first: (relation, column, value) => this.first(relation, column, value),
    };
    const own: Segment = new Segment((relation) =>
      parts.flatMap(({ builtinRows, rows, views }) => [
        ...((builtin === undefined ? builtinRows?.[relation]?.(input) : rows?.[relation]?.(catalog, this)) ?? []),
        ...(views?.[relation]?.(input) ?? []),
      ]),
    );
    this.#segments = builtin === undefined ? [own] : [...builtin.#segments, own];
  }

  segments(relation: string): readonly IndexedRows[] {
    return this.#segments.map((segment) => segment.of(relation));
  }

  where(relation: string, column: string, value: Cell): readonly SystemRow[] {
    return joined(this.segments(relation).map((rows) => rows.where(column, value, null) ?? NO_ROWS));
  }

  first(relation: string, column: string, value: Cell): SystemRow | undefined {
    for (const segment of this.#segments) {
      const row = segment.of(relation).where(column, value, null)?.[0];
      if (row !== undefined) return row;
    }
    return undefined;
  }
}

/** Concatenates the lists. Copies nothing if only one has rows. */
export const joined = (lists: readonly (readonly SystemRow[])[]): readonly SystemRow[] =>
  lists.reduce((all, list) => (all.length === 0 ? list : list.length === 0 ? all : all.concat(list)), NO_ROWS);
