/**
 * One version of a database's catalog, as the planner sees it. It is immutable: DDL creates a new version, which only
 * its session sees until the transaction commits. Contract only; `catalog-version.ts` implements it.
 */
import type { SqlTypes } from "../values/sql-type.ts";
import type { CatalogObject, Index, Oid, Schema, Sequence, Table, UserType, View } from "./relation.ts";
import type { Routine } from "./routine.ts";

export interface Catalog {
  /** Increases with each committed change. A plan is valid for one version. Uncommitted versions are negative. */
  readonly version: number;
  /** The committed version that it is made from, or its own. */
  readonly baseVersion: number;
  /** Identifies the temporary objects that it includes, among all sessions of the node. 0: there are none. */
  readonly overlay?: number;
  /** The later version whose privileges and policies it has. 0: it has its own. */
  readonly privilegesVersion?: number;
  /** Built-in types, and the enums, composite types and row types of this database. */
  readonly types: SqlTypes;
  schema(name: string): Schema | undefined;
  schemaOf(oid: Oid): Schema | undefined;
  /** Returns the first match in the schemas of `path`. */
  relation(name: string, path: readonly string[]): Table | View | Sequence | undefined;
  relationOf(oid: Oid): Table | View | Sequence | undefined;
  tableOf(oid: Oid): Table | undefined;
  tables(): readonly Table[];
  index(name: string, path: readonly string[]): TableIndex | undefined;
  userType(name: string, path: readonly string[]): UserType | undefined;
  /** The functions, procedures and aggregates with this name, in all schemas. */
  routines(name: string): readonly Routine[];
  objectOf(oid: Oid): CatalogObject | undefined;
  /** In the order of their OIDs, like all lists. A statement about a few objects uses `find` or `changesSince`. */
  objects(): Iterable<CatalogObject>;
  /** The objects for which `index` returns this term (catalog/incremental). */
  find(index: CatalogIndex, term: string): readonly CatalogObject[];
  /** Takes time for the changed objects only, if one version was made from the other or both from a third. */
  changesSince(before: Catalog): readonly ObjectChange[];
}

/** Returns the terms by which an object is found. It must be a constant, and depend only on the object. */
export type CatalogIndex = (object: CatalogObject) => readonly string[];

/** An object that was created, changed or dropped. */
export type ObjectChange = readonly [before: CatalogObject | undefined, after: CatalogObject | undefined];

export interface TableIndex {
  readonly table: Table;
  readonly index: Index;
}
