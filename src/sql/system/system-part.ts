/** How a feature describes its rows and functions in the system catalog. `system-catalog.ts` lists the parts. */

import type { Catalog } from "../catalog/catalog.ts";
import type { SystemRelation } from "../catalog/system-relations.ts";
import type { SessionExecution } from "../execution/session-context.ts";
import { andThen, type MaybePromise } from "../maybe-promise.ts";
import type { SqlRow } from "../values/sql-row.ts";
import { SqlArray, SqlRecord, type SqlValue } from "../values/sql-value.ts";

/** A list stands for an array or a vector, and a number also serves for an int8. */
export type Value = SqlValue | undefined | readonly SqlValue[];

/**
 * A function is called each time a query reads the column. Use one for a value that is expensive, or that depends on
 * more than the catalog: on the search path, the user, statistics or stored rows.
 */
export type Cell = Value | ((execution: SessionExecution) => MaybePromise<Value>);

/**
 * By column name. A column that is missing or undefined is null; if it is NOT NULL, it is false, zero or empty. Other
 * properties are ignored, so a row may carry what views of it need.
 */
export type SystemRow = Readonly<Record<string, Cell>>;

/** The built-in and the user-defined rows of one catalog version. Relations of `information_schema` are qualified. */
export interface CatalogRows {
  readonly catalog: Catalog;
  /** The rows whose column has this value, through a hash index. Does not include live rows. */
  where(relation: string, column: string, value: Cell): readonly SystemRow[];
  first(relation: string, column: string, value: Cell): SystemRow | undefined;
}

/** A view is computed twice: once from the built-in rows, and for each catalog version from the user-defined ones. */
export interface ViewInput extends CatalogRows {
  /** Only the built-in rows, or only the user-defined ones. */
  of(relation: string): readonly SystemRow[];
}

export interface SystemFunction {
  /** `pg_get_viewdef(oid, bool) text`. Of several overloads, a call takes the first that accepts its arguments. */
  readonly signature: string;
  /** The extension without which it does not exist. */
  readonly extension?: string;
  /** Default: true. */
  readonly isStrict?: boolean;
  readonly hasSideEffects?: boolean;
  /** As in `Signature`. */
  readonly isNewer?: boolean;
  /** For a set-returning function: `a int4, b text`. `evaluate` then returns an array of records. */
  readonly columns?: string;
  /** The catalog has been verified for the statement's snapshot. Arguments may be declared with their exact types. */
  evaluate(call: SystemCall, ...args: readonly SqlValue[]): MaybePromise<SqlValue | undefined>;
}

export interface SystemCall extends CatalogRows {
  readonly execution: SessionExecution;
  /** All rows of a relation, including the live ones and those that a filter hides. */
  all(relation: string): MaybePromise<readonly SystemRow[]>;
  /** Like `where`, including the live rows. */
  lookUp(relation: string, column: string, value: number): MaybePromise<readonly SystemRow[]>;
}

/** By the name of the relation: `pg_class`, `information_schema.tables`. Several parts may add rows to one relation. */
type ByRelation<T> = Readonly<Record<string, T>>;

export interface SystemPart {
  /** The same in every database. Computed once. */
  readonly builtinRows?: ByRelation<(input: ViewInput) => Iterable<SystemRow>>;
  /** Computed once for each catalog version, so they must depend on nothing else (system/rows-of-version). */
  readonly rows?: ByRelation<(catalog: Catalog, rows: CatalogRows) => Iterable<SystemRow>>;
  /** Derived from the rows of other relations, whichever part adds them. */
  readonly views?: ByRelation<(input: ViewInput) => Iterable<SystemRow>>;
  /** Computed once for each statement that reads the relation. Returning the same array again reuses its indexes. */
  readonly liveRows?: ByRelation<(call: SystemCall) => MaybePromise<Iterable<SystemRow>>>;
  /** Hides rows from a session. */
  readonly filters?: ByRelation<(row: SystemRow, call: SystemCall) => boolean>;
  /** Relations that PostgreSQL itself does not have, such as the view of an extension. Their rows go by their name. */
  readonly relations?: (catalog: Catalog) => Iterable<SystemRelation>;
  readonly functions?: readonly SystemFunction[];
}

export const systemFunction = (
  signature: string,
  evaluate: SystemFunction["evaluate"],
  isStrict = true,
): SystemFunction => ({ signature, evaluate, isStrict });

interface TableFunction {
  rows(call: SystemCall, ...args: readonly SqlValue[]): MaybePromise<readonly SqlRow[]>;
}

/** `call`: the signature without a result type. */
export const tableFunction = (call: string, columns: string, rows: TableFunction["rows"]): SystemFunction => ({
  signature: `${call} record`,
  columns,
  evaluate: (...args) => andThen(rows(...args), (all) => new SqlArray(all.map((row) => new SqlRecord(row, [])))),
});
