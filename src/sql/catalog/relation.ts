/**
 * What the catalog says about tables, views and sequences. Plain data: it is stored as it is here, and planners of all sessions share it.
 * Types only. The names are PostgreSQL's where it has one (chapter 53 of its documentation).
 *
 * Expressions are kept as SQL text, with the search path of their author. So they have one form that people can read, and the parser is quick.
 */

/** A number in pg_class, pg_type, …: what users make begins at 16384. */
export type Oid = number;

/** Everything that has a row of its own in the stored catalog. */
export type CatalogObject = Schema | Table | View | Sequence | UserType;

export interface Schema {
  readonly oid: Oid;
  readonly kind: "schema";
  readonly name: string;
  readonly owner: string;
  readonly comment?: string;
}

/** Made by CREATE TYPE. The rows of each table are a type too, which follows from the table. */
export interface UserType {
  readonly oid: Oid;
  readonly kind: "enum" | "composite";
  readonly arrayOid: Oid;
  readonly schema: Oid;
  readonly name: string;
  readonly owner: string;
  /** Of an enum. */
  readonly labels?: readonly { readonly label: string; readonly order: number }[];
  /** Of a composite type. */
  readonly fields?: readonly { readonly name: string; readonly type: Oid; readonly typmod: number }[];
  readonly comment?: string;
}

export interface Relation {
  readonly oid: Oid;
  readonly kind: "table" | "view" | "sequence";
  readonly schema: Oid;
  readonly name: string;
  readonly owner: string;
  readonly comment?: string;
  readonly parameters?: StorageParameters;
}

/** `WITH (fillfactor = 70)`. Kept for the catalog and for dumps; nothing here is stored in another way because of them (`ddl/storage-options.ts`). */
export type StorageParameters = Readonly<Record<string, string>>;

export interface Table extends Relation {
  readonly kind: "table";
  /** The types of its rows and of arrays of them. */
  readonly rowType: Oid;
  readonly rowArrayType: Oid;
  /** By number. A column that was dropped is gone; its number is never used again. */
  readonly columns: readonly Column[];
  readonly columnNumberNext: number;
  /** The rows: keys of the primary key, or of a hidden row number. TRUNCATE and rewriting ALTERs give the table new ones. */
  readonly rows: StoredIndex;
  readonly indexes: readonly Index[];
  readonly constraints: readonly Constraint[];
  /** Only for the catalog: its rows are replicated like all others. */
  readonly isUnlogged?: boolean;
  /** Planned rows and pages come from here; undefined before the first ANALYZE. */
  readonly statistics?: TableStatistics;
  /** What writers keep already, and an ALTER TABLE is checking (`announced-checks.ts`): constraints that are not validated, and columns without nulls. */
  readonly announced?: {
    readonly id: number;
    readonly constraints: readonly Oid[];
    readonly notNull: readonly number[];
  };
  /** The storage in which writers note the keys of rows that they change, while DDL reads the table beside them (`change/change-log.ts`). */
  readonly changeLog?: number;
  /** Logs that were withdrawn. Transactions that were open then may still write there (O4 of `announced-checks.ts`). */
  readonly oldLogs?: readonly number[];
}

export interface Column {
  /** From 1, as pg_attribute.attnum; part of the stored rows. */
  readonly number: number;
  readonly name: string;
  readonly type: Oid;
  readonly typmod: number;
  readonly isNotNull: boolean;
  readonly default?: StoredExpression;
  /** The value of rows that were written before the column was added, as `encodeConstant` of `values/row-codec.ts` writes it; undefined: null. */
  readonly missing?: string;
  /** GENERATED ALWAYS AS (…) STORED. */
  readonly generated?: StoredExpression;
  readonly identity?: "always" | "by-default";
  /** The sequence that belongs to an identity or serial column. */
  readonly sequence?: Oid;
  readonly comment?: string;
  /** One of the names of the only order that text has here. */
  readonly collation?: string | undefined;
  /** SET STORAGE and SET STATISTICS, only for the catalog. */
  readonly storageMode?: string | undefined;
  readonly statisticsTarget?: number;
}

export interface StoredExpression {
  readonly sql: string;
  /** Schemas in which its names are looked up. */
  readonly searchPath: readonly string[];
}

/** Where the entries of an index are stored, see `storage/row-keys.ts`. The number is never used again. */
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
  /** Only for the catalog: all that are accepted have the same order. */
  readonly collation?: string | undefined;
  readonly operatorClass?: string | undefined;
}

export interface Index extends StoredIndex {
  readonly oid: Oid;
  readonly name: string;
  /** At every moment. Not so the index of a deferrable key. */
  readonly isUnique: boolean;
  /** Of a unique or primary key that is DEFERRABLE (`change/deferrable-keys.ts`). The rows of a table are never the entries of such an index. */
  readonly isDeferrable?: boolean;
  readonly isPrimary: boolean;
  /** NULLS NOT DISTINCT. */
  readonly nullsAreEqual: boolean;
  /** Columns of INCLUDE: returned without reading the row. */
  readonly included: readonly number[];
  /** Of a partial index. */
  readonly where?: StoredExpression;
  /**
   * Changes of a running cluster go through these, so that sessions with neighbouring versions of the catalog stay right (Rae et al. 2013,
   * section 3.2): `delete-only` entries are removed and not added, `write-only` ones are kept but not read, `public` ones are read.
   */
  readonly state: "delete-only" | "write-only" | "public";
  /** Of an index that ADD UNIQUE is filling: the number whose lock that statement holds (`announced-checks.ts`). */
  readonly claim?: number;
  /** USING hash. Its entries are ordered all the same. */
  readonly isHash?: boolean;
  readonly parameters?: StorageParameters;
  readonly comment?: string;
}

export type Constraint = {
  readonly oid: Oid;
  readonly name: string;
  readonly isDeferrable: boolean;
  readonly isInitiallyDeferred: boolean;
  /** NOT VALID: rows that exist were not checked. */
  readonly isValidated: boolean;
  readonly comment?: string;
} & (
  | { readonly type: "check"; readonly expression: StoredExpression }
  /** `index` has the columns. */
  | { readonly type: "primary-key" | "unique"; readonly index: Oid }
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
}

export type ReferenceAction = "no-action" | "restrict" | "cascade" | "set-null" | "set-default";

export interface View extends Relation {
  readonly kind: "view";
  readonly query: StoredExpression;
  readonly columns: readonly Pick<Column, "number" | "name" | "type" | "typmod" | "comment">[];
  /** Relations that it reads: they cannot be dropped before it. */
  readonly reads: readonly Oid[];
}

export interface Sequence extends Relation {
  readonly kind: "sequence";
  readonly type: Oid;
  /** Where its value is kept. RESTART gives it a new one, so that it rolls back. */
  readonly storage: number;
  /** The first value after RESTART WITH; otherwise it is `start`. */
  readonly restartAt?: string;
  /** Decimal numbers, because JSON has no 64-bit ones. */
  readonly start: string;
  readonly increment: string;
  readonly min: string;
  readonly max: string;
  readonly cache: string;
  readonly isCycled: boolean;
  /** Table and column that own it: it is dropped with them. */
  readonly ownedBy?: { readonly table: Oid; readonly column: number };
}

export interface TableStatistics {
  readonly rowCount: number;
  readonly bytes: number;
  readonly columns: readonly ColumnStatistics[];
}

export interface ColumnStatistics {
  readonly number: number;
  /** From 0 to 1. */
  readonly nullShare: number;
  /** Above 0: how many different values; below 0: as a share of the rows, as in pg_stats. */
  readonly distinct: number;
  readonly widthBytes: number;
  /** Values as text, with how often they appear (0 to 1), the most frequent first. */
  readonly frequent: readonly { readonly value: string; readonly share: number }[];
  /** Bounds that divide the other values into parts of equal size. */
  readonly histogram: readonly string[];
}
