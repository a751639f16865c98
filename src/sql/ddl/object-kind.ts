/**
 * What DDL needs to know about a kind of object. `object-kinds.ts` lists the kinds.
 * Source  PostgreSQL 15, section 53.18 (pg_depend), for the types of dependencies.
 *
 * Dependencies are not stored. They are derived from the descriptors, so they cannot disagree with them.
 */
import type { Node } from "@pgsql/types";
import type { CatalogObject, CollationId, Oid, Table } from "../catalog/relation.ts";
import { quoteIdentifier } from "../functions/quote.ts";
import type { PlanContext } from "../query/query-plan.ts";
import type { SqlError } from "../sql-error.ts";
import type { DdlContext } from "./ddl-context.ts";

/** An object, or a column of a relation. OIDs are unique in a database, so no class is needed. */
export interface ObjectAddress {
  readonly oid: Oid;
  readonly column?: number | undefined;
}

/** The object that another one needs. Built-in objects may be listed; they are ignored. */
export interface Dependency extends ObjectAddress {
  /**
   * `normal`, the default: the dependent object prevents a drop without CASCADE. `auto`: it is dropped silently.
   * `internal`, `extension` and `partition`: it is dropped silently, and cannot be dropped alone.
   */
  readonly type?: "normal" | "auto" | "internal" | "extension" | "partition";
}

export const dependsOn = (...oids: readonly Oid[]): readonly Dependency[] => oids.map((oid) => ({ oid }));

export const dependsOnCollation = (id: CollationId | undefined): readonly Dependency[] =>
  typeof id === "number" ? [{ oid: id }] : [];

/** A kind of object in the dependency graph: a `CatalogObject`, or a part of one. */
export interface ObjectKind<T extends ObjectAddress = ObjectAddress> {
  /** The system catalog that lists it, such as `pg_proc`. */
  readonly catalog: string;
  /** The objects of this kind that a row of the stored catalog contains: itself, its parts, or none. */
  within(holder: CatalogObject): readonly T[];
  /** As in messages: `function f(integer)`. */
  describe(object: T, context: PlanContext): string;
  /** Includes its schema, or the table of a part. See `stored-bindings.ts` for stored SQL. */
  dependencies(object: T, context: PlanContext): readonly Dependency[];
  /** For a `CatalogObject`: frees what it has outside the catalog. The caller then deletes it from the catalog. */
  release?(ddl: DdlContext, object: T): Promise<void> | void;
  /** For a part of a table or view that remains: returns the descriptor without it. */
  without?(table: Table, object: T): Table;
  /** For a part of any other `CatalogObject` that remains: stores that object without it. `dropped`: those that go. */
  remove?(ddl: DdlContext, object: T, dropped: ReadonlySet<Oid>): Promise<void> | void;
}

/** How DROP, COMMENT and ALTER … RENAME, SET SCHEMA and OWNER TO treat one `ObjectType` of the parser. */
export interface NamedKind<T extends ObjectAddress = ObjectAddress> {
  /**
   * `name` has the form of DROP: a String, List, TypeName or ObjectWithArgs. Returns the error for a missing object,
   * which IF EXISTS turns into a notice, and throws other errors.
   */
  find(ddl: DdlContext, name: Node, use: NameUse): T | SqlError;
  /** Stores the object with a new comment or owner. */
  put(ddl: DdlContext, object: T): void;
  /** These two check for duplicates and store the object. The caller then rewrites stored SQL. */
  rename?(ddl: DdlContext, object: T, name: string): Promise<void> | void;
  setSchema?(ddl: DdlContext, object: T, schema: Oid): Promise<void> | void;
}

export interface NameUse {
  readonly objectType: string;
  readonly command: "drop" | "alter" | "comment";
  /** IF EXISTS. PostgreSQL words some notices differently from the errors. */
  readonly isOptional: boolean;
}

/** A name as in messages: quoted if necessary, and qualified if its schema is not in the search path. */
export function visibleName(
  { catalog, searchPath }: PlanContext,
  { schema, name }: { readonly schema: Oid; readonly name: string },
): string {
  const schemaName = catalog.schemaOf(schema)?.name;
  const isVisible = schemaName === undefined || searchPath.includes(schemaName);
  return isVisible ? quoteIdentifier(name) : `${quoteIdentifier(schemaName)}.${quoteIdentifier(name)}`;
}

/** `OBJECT_MATVIEW` becomes `MATERIALIZED VIEW`, for command tags and messages. */
export function keywordsOf(objectType: string | undefined): string {
  const name = (objectType ?? "").replace("OBJECT_", "");
  return keywords[name] ?? name.replaceAll("_", " ");
}

const keywords: Readonly<Record<string, string>> = {
  COLUMN: "TABLE",
  TABCONSTRAINT: "TABLE",
  ATTRIBUTE: "TYPE",
  DOMCONSTRAINT: "DOMAIN",
  MATVIEW: "MATERIALIZED VIEW",
  STATISTIC_EXT: "STATISTICS",
  TSCONFIGURATION: "TEXT SEARCH CONFIGURATION",
  TSDICTIONARY: "TEXT SEARCH DICTIONARY",
  TSPARSER: "TEXT SEARCH PARSER",
  TSTEMPLATE: "TEXT SEARCH TEMPLATE",
  OPCLASS: "OPERATOR CLASS",
  OPFAMILY: "OPERATOR FAMILY",
  FDW: "FOREIGN DATA WRAPPER",
  FOREIGN_SERVER: "SERVER",
  LARGEOBJECT: "LARGE OBJECT",
};
