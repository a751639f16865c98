/**
 * The catalog's descriptors of tables, views and sequences. They are plain data, stored as is and shared by the
 * planners of all sessions.
 * The names follow PostgreSQL's where it has one (chapter 53 of its documentation).
 *
 * Expressions are stored as SQL text, with what its names meant at that time (`bindings.ts`).
 */

import type { Locale } from "../values/collation/locales.ts";
import type { DictionaryDefinition, Mappings } from "../values/text-search/search-objects.ts";
import type { Acl, DefaultAcl, Ownership } from "./acl.ts";
import type { StoredExpression } from "./bindings.ts";
import type { EventTrigger } from "./event-trigger.ts";
import type { Publication, Subscriber } from "./publication.ts";
import type { Routine } from "./routine.ts";
import type { Trigger } from "./trigger.ts";

/** An object identifier in pg_class, pg_type, … User-defined objects start at 16384. */
export type Oid = number;

/** Everything that has a row of its own in the stored catalog. */
export type CatalogObject =
  | Schema
  | Table
  | View
  | Sequence
  | UserType
  | Extension
  | Routine
  | SearchObject
  | UserCollation
  | UserOperator
  | EventTrigger
  | Publication
  | Subscriber;

export type SearchObject = SearchConfiguration | SearchDictionary;

export interface SearchConfiguration extends Pick<Relation, "oid" | "schema" | "name" | "owner" | "comment"> {
  readonly kind: "search-configuration";
  readonly mappings: Mappings;
}

export interface SearchDictionary extends Omit<SearchConfiguration, "kind" | "mappings"> {
  readonly kind: "search-dictionary";
  /** As they were given. `definition` is derived from them. */
  readonly options: StorageParameters;
  readonly definition: DictionaryDefinition;
}

/** The name of a built-in collation, or the OID of a `UserCollation`. */
export type CollationId = string | Oid;

/** As in `pg_database`. `locale` is that of the provider, and determines the order. */
export interface DatabaseLocale extends Locale {
  readonly collate: string;
  readonly ctype: string;
}

/** From CREATE COLLATION, or the default collation of a database with a locale (`DEFAULT_COLLATION`). */
export interface UserCollation extends Locale {
  readonly oid: Oid;
  readonly kind: "collation";
  readonly schema: Oid;
  readonly name: string;
  readonly owner: string;
  /** LC_COLLATE and LC_CTYPE. Absent: `locale`. */
  readonly collate?: string | undefined;
  readonly ctype?: string | undefined;
  readonly comment?: string;
}

/** From CREATE OPERATOR. */
export interface UserOperator extends Pick<Relation, "oid" | "schema" | "name" | "owner" | "comment"> {
  readonly kind: "operator";
  /** 0 for a prefix operator. */
  readonly left: Oid;
  readonly right: Oid;
  /** A user-defined or built-in function. 0 for a shell, which another operator has named before its definition. */
  readonly routine: Oid;
  readonly resultType: Oid;
  /** These are only recorded in the catalog. The first two may be the OIDs of dropped operators. */
  readonly commutator?: Oid | undefined;
  readonly negator?: Oid | undefined;
  readonly restrict?: string | undefined;
  readonly join?: string | undefined;
  readonly hashes?: boolean;
  readonly merges?: boolean;
}

/** From CREATE EXTENSION. Its types and functions are not stored (`extensions.ts`). */
export interface Extension {
  readonly oid: Oid;
  readonly kind: "extension";
  readonly name: string;
  /** The schema of its objects, which may be pg_catalog. */
  readonly schema: Oid;
  readonly owner: string;
  readonly version: string;
  readonly comment?: string;
}

export interface Schema {
  readonly oid: Oid;
  readonly kind: "schema";
  readonly name: string;
  readonly owner: string;
  readonly acl?: Acl | undefined;
  readonly defaultAcls?: readonly DefaultAcl[] | undefined;
  readonly comment?: string;
}

/** A type from CREATE TYPE. Each table also has a row type, which is derived from the table. */
export interface UserType {
  readonly oid: Oid;
  readonly kind: "enum" | "composite" | "domain" | "range" | "multirange";
  readonly arrayOid: Oid;
  readonly schema: Oid;
  readonly name: string;
  readonly owner: string;
  readonly acl?: Acl | undefined;
  /** Set for an enum. */
  readonly labels?: readonly { readonly label: string; readonly order: number }[];
  /** Set for a composite type. */
  readonly fields?: readonly Pick<Column, "name" | "type" | "typmod" | "collation">[];
  /** How many attributes have been dropped (temporary/no-dangling). 0.1.0 does not count them. */
  readonly droppedFields?: number;
  /** Set for a domain. */
  readonly domain?: DomainDefinition;
  /** Set for a range type. `difference`: the function SUBTYPE_DIFF, which is only recorded. */
  readonly range?: {
    readonly subtype: Oid;
    readonly multirange: Oid;
    readonly collation?: CollationId | undefined;
    readonly difference?: Oid | undefined;
  };
  /** Set for a multirange type. */
  readonly rangeType?: Oid;
  readonly comment?: string;
}

export interface DomainDefinition {
  /** May be a domain too. */
  readonly base: Oid;
  readonly typmod: number;
  readonly collation?: CollationId | undefined;
  readonly isNotNull: boolean;
  readonly default?: StoredExpression | undefined;
  readonly checks: readonly DomainCheck[];
}

export interface DomainCheck {
  readonly oid: Oid;
  readonly name: string;
  /** Over the column `value`. */
  readonly expression: StoredExpression;
  readonly isValidated: boolean;
  readonly comment?: string;
}

export interface Relation extends Ownership {
  readonly oid: Oid;
  readonly kind: "table" | "view" | "sequence";
  readonly schema: Oid;
  readonly name: string;
  readonly acl?: Acl | undefined;
  readonly comment?: string;
  readonly parameters?: StorageParameters;
}

/** `WITH (fillfactor = 70)`. Apart from those of ANALYZE, they are only recorded (`ddl/storage-options.ts`). */
export type StorageParameters = Readonly<Record<string, string>>;

export interface Table extends Relation {
  readonly kind: "table";
  /** The OIDs of its row type and of that type's array type. */
  readonly rowType: Oid;
  readonly rowArrayType: Oid;
  /** Ordered by number. A dropped column is removed, and its number is never reused. */
  readonly columns: readonly Column[];
  readonly columnNumberNext: number;
  /** The rows, keyed by the primary key or a hidden row number. TRUNCATE and a rewriting ALTER replace this storage. */
  readonly rows: StoredIndex;
  readonly indexes: readonly Index[];
  readonly constraints: readonly Constraint[];
  /** ENABLE and FORCE ROW LEVEL SECURITY. */
  readonly hasRowSecurity?: boolean;
  readonly forcesRowSecurity?: boolean;
  readonly policies?: readonly Policy[];
  /** Never stored: its policies cannot be bound with this catalog (newest-privileges/policy-or-retry). */
  readonly hasNewerPolicies?: boolean;
  /** Only recorded in the catalog: the rows are replicated like all others. */
  readonly isUnlogged?: boolean;
  /** Checks that writers already enforce while an ALTER TABLE validates them (`announced-checks.ts`). */
  readonly announced?: {
    readonly id: number;
    readonly constraints: readonly Oid[];
    readonly notNull: readonly number[];
  };
  /**
   * The storage in which writers log the keys of changed rows during an online schema change (`dml/rewrite-log.ts`).
   */
  readonly changeLog?: number;
  /** Withdrawn logs. Transactions open at that time may still write to them (online-ddl/log-withdrawn). */
  readonly oldLogs?: readonly number[];
  readonly triggers?: readonly Trigger[];
  /** Absent: the primary key. An OID may be that of a dropped index, also in `clusteredIndex`. */
  readonly replicaIdentity?: "full" | "nothing" | Oid | undefined;
  /** These two are only recorded in the catalog. */
  readonly clusteredIndex?: Oid | undefined;
  readonly extendedStatistics?: readonly ExtendedStatistics[];
  /** DISABLE TRIGGER ALL: changes of this table run no checks and actions of foreign keys. */
  readonly skipsReferences?: boolean | undefined;
  /** Limits `skipsReferences` to the foreign keys that existed at that time. Absent in 0.1.0, which skips all. */
  readonly skippedReferences?: readonly Oid[] | undefined;
  /** ON COMMIT of a temporary table. Absent: PRESERVE ROWS. */
  readonly onCommit?: "delete-rows" | "drop";
  /** Set for a materialized view, which is a table that only REFRESH writes. */
  readonly materialized?: Materialized;
  /** Set for a partitioned table. Its storages stay empty: the rows and index entries are in its partitions. */
  readonly partitioning?: Partitioning;
  /** Set for a partition. It has the columns of its parent by name, but their order and numbers may differ. */
  readonly partitionOf?: { readonly parent: Oid; readonly bound: PartitionBound };
  /** INHERITS. It has the columns and checks of these tables by name, and may have more. */
  readonly inherits?: readonly Oid[] | undefined;
  /** Never stored: the descriptor stands for the rows of all these tables (`withHeirs` in `inheritance.ts`). */
  readonly members?: readonly Table[];
}

/** From CREATE STATISTICS. */
export interface ExtendedStatistics extends Pick<Relation, "oid" | "schema" | "name" | "owner" | "comment"> {
  readonly table: Oid;
  readonly columns: readonly number[];
  readonly kinds: readonly string[];
  readonly target?: number;
}

export interface Materialized extends Pick<View, "query" | "reads"> {
  /** False after WITH NO DATA. */
  readonly isPopulated: boolean;
}

/** The query of a view or of a materialized view. */
export const definitionOf = (object: CatalogObject): Pick<View, "query" | "reads"> | undefined =>
  object.kind === "view" ? object : object.kind === "table" ? object.materialized : undefined;

export interface Partitioning {
  readonly strategy: "range" | "list" | "hash";
  readonly key: readonly Pick<IndexPart, "column" | "expression" | "type" | "collation" | "order" | "operatorClass">[];
}

/** Values come from `encodeConstant` of `values/row-codec.ts`, and have the types of the parent's partition key. */
export type PartitionBound =
  | { readonly type: "default" }
  | { readonly type: "list"; readonly values: readonly (string | null)[] }
  | { readonly type: "range"; readonly from: readonly RangeDatum[]; readonly to: readonly RangeDatum[] }
  | { readonly type: "hash"; readonly modulus: number; readonly remainder: number };

export type RangeDatum = "minvalue" | "maxvalue" | { readonly value: string };

/** The name of the schema that holds the temporary objects of a session. No other session sees it. */
export const TEMPORARY_SCHEMA = "pg_temp";
/** The OID of that schema. The OIDs of temporary objects follow it, and those of shared objects stay below it. */
export const TEMPORARY_SCHEMA_OID: Oid = 0x3000_0000;

export const isTemporary = (object: { readonly oid: Oid; readonly schema?: Oid }): boolean =>
  (object.schema ?? object.oid) === TEMPORARY_SCHEMA_OID;

export interface Policy {
  readonly oid: Oid;
  readonly name: string;
  readonly command: "all" | "select" | "insert" | "update" | "delete";
  readonly isPermissive: boolean;
  /** Names of roles, or only `PUBLIC`. */
  readonly roles: readonly string[];
  readonly using?: StoredExpression | undefined;
  readonly check?: StoredExpression | undefined;
  readonly comment?: string;
}

export interface Column {
  /** From 1, as pg_attribute.attnum; part of the stored rows. */
  readonly number: number;
  readonly name: string;
  readonly type: Oid;
  readonly typmod: number;
  readonly isNotNull: boolean;
  readonly default?: StoredExpression;
  /** The value in rows older than the column, from `encodeConstant` of `values/row-codec.ts`. Default: null. */
  readonly missing?: string;
  /** GENERATED ALWAYS AS (…) STORED. */
  readonly generated?: StoredExpression;
  readonly identity?: "always" | "by-default";
  /** Only INHERITS has given it to the table, so it is dropped with that of the last parent. */
  readonly isInherited?: true | undefined;
  /** The sequence that belongs to an identity or serial column. */
  readonly sequence?: Oid;
  readonly comment?: string;
  readonly acl?: Acl | undefined;
  /** Absent: that of its type. */
  readonly collation?: CollationId | undefined;
  /** The pairs of brackets in an array type, if there are several. Only recorded in the catalog. */
  readonly dimensions?: number | undefined;
  /** SET STORAGE and SET STATISTICS. Only recorded in the catalog. */
  readonly storageMode?: string | undefined;
  readonly statisticsTarget?: number;
  /** `SET (n_distinct = …)`. Only recorded in the catalog. */
  readonly parameters?: StorageParameters;
}

export const namesOfColumns = ({ columns }: Pick<View, "columns">, numbers: readonly number[]): readonly string[] =>
  numbers.map((number) => columns.find((column) => column.number === number)?.name ?? "");

export type { StoredExpression };

/** Where the entries of an index are stored, see `storage/row-keys.ts`. The storage id is never reused. */
export interface StoredIndex {
  readonly storage: number;
  readonly key: readonly IndexPart[];
}

export interface IndexPart {
  /** A column, or an expression over the table's columns. */
  readonly column?: number;
  readonly expression?: StoredExpression;
  readonly type: Oid;
  readonly isDescending: boolean;
  readonly nullsFirst: boolean;
  /** Absent: that of its column or expression. */
  readonly collation?: CollationId | undefined;
  /** The name of the order of its keys (collation/frozen-tables). Absent: by code points, whatever its collation. */
  readonly order?: string | undefined;
  /** In a hash index: the key of a long value is a digest. So the keys have no order. */
  readonly isHashed?: true | undefined;
  /** undefined: the default class of the type for the index's access method. */
  readonly operatorClass?: string | undefined;
  /** `gist_trgm_ops (siglen = 32)`. Only recorded in the catalog. */
  readonly operatorClassParameters?: StorageParameters | undefined;
  /** Of an expression. Only recorded in the catalog. */
  readonly statisticsTarget?: number;
}

export type AccessMethod = "btree" | "hash" | "gin" | "gist" | "spgist" | "brin" | "hnsw" | "ivfflat";

export const accessMethodOf = ({ method }: Pick<Index, "method">): AccessMethod => method ?? "btree";

/** Whether the index has one entry per row, ordered by its columns. That includes hash indexes. */
export const isOrderedIndex = ({ method, exclusionOperators }: Index): boolean =>
  (method === undefined || method === "hash") && exclusionOperators === undefined;

/** The operator that a vector index serves. undefined for other indexes, and for the L1 distance. */
export function vectorMetricOf({ method, key }: Index): "<->" | "<=>" | "<#>" | undefined {
  if (method !== "hnsw" && method !== "ivfflat") return undefined;
  const name = key[0]?.operatorClass ?? "vector_l2_ops";
  return name.endsWith("_l2_ops")
    ? "<->"
    : name.endsWith("_ip_ops")
      ? "<#>"
      : name.endsWith("_l1_ops")
        ? undefined
        : "<=>";
}

/** The other indexes are only recorded in the catalog. */
export const hasEntries = (index: Index): boolean =>
  isOrderedIndex(index) ||
  index.method === "gin" ||
  index.exclusionOperators !== undefined ||
  index.storesRanges === true ||
  vectorMetricOf(index) !== undefined;

export interface Index extends StoredIndex {
  readonly oid: Oid;
  readonly name: string;
  /** Unique at all times. False for the index of a deferrable key. */
  readonly isUnique: boolean;
  /** Set for a DEFERRABLE key (`dml/deferrable-keys.ts`). Such an index never stores the table's rows. */
  readonly isDeferrable?: boolean;
  readonly isPrimary: boolean;
  /** NULLS NOT DISTINCT. */
  readonly nullsAreEqual: boolean;
  /** Columns of INCLUDE: returned without reading the row. */
  readonly included: readonly number[];
  /** The predicate of a partial index. */
  readonly where?: StoredExpression;
  /**
   * The states of an online schema change, which keep sessions with adjacent catalog versions consistent (Rae et al.
   * 2013, section 3.2): `delete-only` entries are removed but not added, `write-only` ones are maintained but not read,
   * `public` ones are read.
   */
  readonly state: "delete-only" | "write-only" | "public";
  /** Absent: `btree`. */
  readonly method?: Exclude<AccessMethod, "btree">;
  /** Set for the index of an EXCLUDE constraint: the name of the operator for each part of `key`. */
  readonly exclusionOperators?: readonly string[];
  /** Set for a GiST index that has the entries of `range-entries.ts`. Those of 0.1.0 have none until REINDEX. */
  readonly storesRanges?: boolean | undefined;
  /** For an index of a partition: the index of the parent table to which it is attached. */
  readonly inheritedFrom?: Oid;
  /** For an index of a partitioned table: a partition has no attached index yet, so `indisvalid` is false. */
  readonly isIncomplete?: boolean;
  readonly parameters?: StorageParameters;
  readonly comment?: string;
}

export type Constraint = {
  readonly oid: Oid;
  readonly name: string;
  readonly isDeferrable: boolean;
  readonly isInitiallyDeferred: boolean;
  /** False for NOT VALID: the existing rows were not checked. */
  readonly isValidated: boolean;
  /** For a constraint of a partition: the constraint of the parent table that it implements. */
  readonly inheritedFrom?: Oid;
  readonly comment?: string;
} & (
  | {
      readonly type: "check";
      readonly expression: StoredExpression;
      readonly isNoInherit?: true | undefined;
      /** As for a column. */
      readonly isInherited?: true | undefined;
    }
  /** `index` has the columns, and the operators and the predicate of EXCLUDE. */
  | { readonly type: "primary-key" | "unique" | "exclusion"; readonly index: Oid }
  | ForeignKey
);

export interface ForeignKey {
  readonly type: "foreign-key";
  readonly columns: readonly number[];
  readonly parent: Oid;
  readonly parentColumns: readonly number[];
  /** The unique index of the parent that has exactly these columns. */
  readonly parentIndex: Oid;
  readonly match: "simple" | "full";
  readonly onUpdate: ReferenceAction;
  readonly onDelete: ReferenceAction;
  /** `ON DELETE SET NULL (a)`: the positions in `columns` of those that the action sets. Absent: all. */
  readonly deleteSets?: readonly number[];
}

/** The numbers of the columns that ON DELETE SET NULL or SET DEFAULT lists. */
export const deleteSetColumns = ({ columns, deleteSets }: ForeignKey): readonly number[] | undefined =>
  deleteSets?.flatMap((at) => columns[at] ?? []);

export type ReferenceAction = "no-action" | "restrict" | "cascade" | "set-null" | "set-default";

export interface View extends Relation, Pick<Table, "rowType" | "rowArrayType"> {
  readonly kind: "view";
  readonly query: StoredExpression;
  readonly columns: readonly Pick<
    Column,
    "number" | "name" | "type" | "typmod" | "collation" | "default" | "comment" | "acl"
  >[];
  readonly triggers?: readonly Trigger[];
  /** Relations that it reads: they cannot be dropped before it. */
  readonly reads: readonly Oid[];
}

export interface Sequence extends Relation {
  readonly kind: "sequence";
  readonly type: Oid;
  /** The storage of its value. RESTART allocates a new one, so that RESTART can be rolled back. */
  readonly storage: number;
  /** The first value after RESTART WITH; otherwise it is `start`. */
  readonly restartAt?: string;
  /** Decimal strings, because JSON has no 64-bit integers. */
  readonly start: string;
  readonly increment: string;
  readonly min: string;
  readonly max: string;
  readonly cache: string;
  readonly isCycled: boolean;
  /** Only recorded in the catalog, as for a table. */
  readonly isUnlogged?: boolean;
  /** Table and column that own it: it is dropped with them. */
  readonly ownedBy?: { readonly table: Oid; readonly column: number };
}

/** The statistics that a node has of a database (`statistics/`). They are no part of its catalog. */
export interface DatabaseStatistics {
  /** Unique on the node. */
  readonly version: number;
  /** By the storage id of a table's rows. */
  readonly tables: ReadonlyMap<number, TableStatistics>;
}

export interface TableStatistics {
  readonly rowCount: number;
  readonly bytes: number;
  readonly columns: readonly ColumnStatistics[];
}

export interface ColumnStatistics {
  readonly number: number;
  /** The fraction of nulls, from 0 to 1. */
  readonly nullShare: number;
  /** Positive: the number of distinct values. Negative: that number as a fraction of the rows, as in pg_stats. */
  readonly distinct: number;
  readonly widthBytes: number;
  /** The most common values as text, with their frequencies (0 to 1), in descending order. */
  readonly frequent: readonly { readonly value: string; readonly share: number }[];
  /** The bounds of an equi-depth histogram of the other values. */
  readonly histogram: readonly string[];
}

/** Whether DISABLE TRIGGER ALL has turned off the foreign key for changes of this table. */
export const skipsReference = (table: Table, { oid }: { readonly oid: Oid }): boolean =>
  table.skipsReferences === true && table.skippedReferences?.includes(oid) !== false;
