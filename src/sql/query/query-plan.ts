/**
 * The query engine's interface to sessions and DML statements. Types only: `plan-query.ts` plans queries,
 * `table-expressions.ts` serves the catalog, and `change-rows.ts` serves INSERT, UPDATE and DELETE.
 *
 * A plan is immutable and holds no session state, so all sessions share it. It is valid for one catalog version.
 */

import type { LockStrength, RowLockStrength } from "../../txn/tablet-protocol.ts";
import type { RowLockState } from "../../txn/transaction-service.ts";
import type { SqlBuckets } from "../buckets/sql-buckets.ts";
import type { Authority } from "../catalog/authority.ts";
import { type Bindings, type BindingsRecorder, searchPathOf, type StoredExpression } from "../catalog/bindings.ts";
import type { Catalog } from "../catalog/catalog.ts";
import type { DatabaseStatistics, Oid, Table, View } from "../catalog/relation.ts";
import type { DatabaseCounters } from "../catalog/relation-counters.ts";
import type { Routine } from "../catalog/routine.ts";
import type { Volatility } from "../functions/resolved-call.ts";
import type { MaybePromise } from "../maybe-promise.ts";
import type { BatchSizes } from "../storage/batch-sizes.ts";
import type { PointReads } from "../storage/point-reads.ts";
import type { LockWait, ReadsForLock, StatementReads, StatementWrites, StoredRow } from "../storage/statement-reads.ts";
import type { CompositeField } from "../values/record-type.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { ResultColumn, SqlRow } from "../values/sql-row.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { LoopOptions } from "./loops/loop-options.ts";
import type { RoutineCalls } from "./routine-call.ts";
import type { RowsFiles } from "./run/temporary-files.ts";

/** A quoted literal, with the type and value that it was resolved to. */
export interface Literal {
  readonly type: SqlType;
  readonly value: SqlValue;
}

/** Stored SQL that is being bound. It does not include the views, defaults and checks that it uses. */
export interface Definition {
  /** The statement that has it. */
  readonly text: string;
  readonly bindings?: Bindings | undefined;
  readonly recorder?: BindingsRecorder | undefined;
  /** Receives its quoted literals, by location. */
  readonly literals?: Map<number | undefined, Literal> | undefined;
}

export interface PlanContext {
  readonly catalog: Catalog;
  /** Absent: no table has statistics. */
  readonly statistics?: DatabaseStatistics | undefined;
  /** Absent: scans and changed rows are not counted. */
  readonly counters?: DatabaseCounters | undefined;
  /** The storages of the indexes that the plan must not scan (catalog/index-after-snapshot). */
  readonly unscannableIndexes?: ReadonlySet<number> | undefined;
  /** Schemas for name resolution, including `pg_catalog` at its position. */
  readonly searchPath: readonly string[];
  /** For constant folding during planning. Plans do not retain it. */
  readonly environment: SqlEnvironment;
  /** Types of $1, $2, … as the client declared them. 0 or missing: inferred from the statement. */
  readonly parameterTypes: readonly Oid[];
  /** A simple query has no parameters, so $1 is an error in it. Default: it may have some. */
  readonly hasParameters?: boolean;
  /** The parameters are values of stored rows, so the checks of their domains must not run again. */
  readonly hasStoredParameters?: boolean;
  /** As in `CatalogStore`. Default: true. */
  readonly hasNewerBuiltins?: boolean;
  /** For a statement without `authority`: the role that needs EXECUTE on the functions that it calls. */
  readonly routineAuthority?: Authority | undefined;
  /** Without `authority`: the role that evaluates the plan, for routines/inlining-usage. */
  readonly usageAuthority?: Authority | undefined;
  /** The `RoutineVariables` of `bind/binding.ts`, for a statement of a routine. */
  readonly variables?: object | undefined;
  /** Functions that need the session, such as nextval and set_config. */
  readonly sessionFunctions?: ReadonlyMap<string, readonly SessionFunction[]>;
  /** Finds a system table or view, or by `name()` the result of a system function. `schemas` are searched in order. */
  readonly findVirtualTable?: (catalog: Catalog, name: string, schemas: readonly string[]) => VirtualTable | undefined;
  /** Plans INSERT, UPDATE and DELETE in WITH. Without it they fail with 0A000. */
  readonly changes?: ChangePlanner;
  /** The text comes from the catalog, and its names were checked when it was stored. */
  readonly isStored?: boolean;
  readonly definition?: Definition | undefined;
  /** The statement is planned in order to run. DDL also binds stored text, which may name an earlier schema. */
  readonly checksQualifiers?: boolean;
  /** Skips the queries of views and the checks of domains, which can expand exponentially. Cannot be planned. */
  readonly skipsViews?: boolean;
  /**
   * The statement is in the body of a routine, and is only bound. It may rely on a key or on an INSTEAD OF trigger that
   * does not exist yet, because pg_dump creates those after the routines.
   */
  readonly isOnlyBound?: boolean;
  /** Called when a policy or a security barrier hides rows from the current user. */
  readonly onHiddenRows?: () => void;
  /** Called with the `Subplan` of each subquery that belongs to no operator, as in RETURNING. */
  readonly onSubplan?: (subplan: object) => void;
  /** Called with the expansion of each `*`, so that a view can be stored with the current columns of its tables. */
  readonly onStar?: (star: object, columns: readonly StarColumn[]) => void;
  /** Called for each name of a relation in the parse tree. */
  readonly onRelation?: (range: object, relation: Oid) => void;
  /** Called for each other object of the catalog that a name resolves to, such as a function or an extension. */
  readonly onObject?: (oid: Oid) => void;
  /** The text of the running DDL statement, as opposed to the stored SQL that it binds. */
  readonly ddlText?: string;
  /** The `BindTrace` of `bind/bind-trace.ts`, for printing the statement. */
  readonly trace?: object | undefined;
  /** The user, for current_user and related functions. */
  readonly user?: string;
  /** The privileges and policies that apply. Undefined: none do, as for the checks of foreign keys. */
  readonly authority?: Authority | undefined;
  readonly database?: string;
  /** The OID, because another database may reuse the name later. */
  readonly databaseOid?: Oid;
  /** Set to false when a constant depends on settings or the current time. The plan is then valid for one execution. */
  readonly reuse?: { isPossible: boolean };
}

export interface StarColumn {
  /** undefined: a column that USING has merged, or a field of `(record).*`. */
  readonly table: string | undefined;
  /** Set if another table of the query has the same name. */
  readonly schema?: string | undefined;
  readonly name: string;
}

/** A possibly asynchronous function that reads or changes state. If strict, it receives no null arguments. */
export interface SessionFunction {
  /** The extension that it belongs to, without which it does not exist. */
  readonly extension?: string | undefined;
  readonly name: string;
  /** Only in the schema `althing`, whose functions have qualified names. An omitted argument is null. */
  readonly parameters?: readonly { readonly name: string; readonly isOptional: boolean }[];
  readonly argumentTypes: readonly SqlType[];
  readonly resultType: SqlType;
  readonly isStrict: boolean;
  /** Set for a user-defined function. */
  readonly routine?: { readonly oid: Oid; readonly volatility: Volatility };
  /** Users can observe how often it is called, as with `nextval` and advisory locks. */
  readonly hasSideEffects?: boolean;
  /** As in `Signature`. */
  readonly isNewer?: boolean | undefined;
  /** Its result changes with each `nextval`, also within a statement. */
  readonly readsSequence?: boolean;
  /** Set for a function that returns a set of records. `evaluate` returns them as an array, without their types. */
  readonly fields?: readonly CompositeField[] | undefined;
  readonly evaluate: (execution: Execution, ...args: readonly SqlValue[]) => SqlValue | Promise<SqlValue>;
}

/** A read-only relation whose rows are computed. Like a `SessionFunction`, it needs the session. */
export type VirtualTable = MemoryTable | StreamedTable;

interface VirtualRelation {
  readonly oid: Oid;
  readonly schema: string;
  readonly name: string;
  /** Hidden columns such as `tableoid` come last, and are not part of `*`. */
  readonly columns: readonly { readonly name: string; readonly type: SqlType; readonly isHidden: boolean }[];
}

export interface StreamedTable extends VirtualRelation {
  /** The columns by which rows can be looked up. */
  readonly keyColumns: readonly number[];
  /** Yields these columns of all rows that match the keys, and possibly of others. A batch may be empty. */
  scan(execution: Execution, keys: readonly VirtualKey[], columns: readonly number[]): AsyncIterable<readonly SqlRow[]>;
}

export interface MemoryTable extends VirtualRelation {
  /** Returns handles for `read`: of all rows that match the keys, and possibly of others. */
  find(execution: Execution, keys: readonly VirtualKey[]): MaybePromise<readonly object[]>;
  /** Computes these columns, and omits the rows that the session may not see. */
  read(execution: Execution, rows: readonly object[], columns: readonly number[]): MaybePromise<readonly SqlRow[]>;
}

/** An equality. `column` is a position in `VirtualTable.columns`. */
export interface VirtualKey {
  readonly column: number;
  readonly value: SqlValue;
}

/** One execution of a statement. */
export interface Execution {
  readonly environment: SqlEnvironment;
  readonly parameters: readonly SqlValue[];
  readonly reads: StatementReads;
  /** For locking clauses such as FOR UPDATE. Without it they fail with 25006. */
  readonly writes?: StatementWrites;
  /** Absent if there are no schema changes. */
  readonly session?: TableLocks;
  /** Once a function has run SQL, rows are returned one by one, so that it sees what was done with earlier ones. */
  readonly statement?: { readonly hasNestedStatements: boolean; readsForLock?: ReadsForLock | undefined };
  /** Calls user-defined routines. Absent outside a session. */
  readonly routines?: RoutineCalls<Execution>;
  /** As `SessionContext.buckets`. Absent outside a session. */
  readonly buckets?: () => SqlBuckets;
  /** For WHERE CURRENT OF: the `ctid` of the row of this table on which a cursor stands. */
  readonly currentKey?: (cursor: string, table: Table) => SqlValue;
  /** The combined limit for sorts, hash tables and materialized results. */
  readonly memoryBytesMax: number;
  /** Default: `defaultBatchSizes`. */
  readonly batchSizes?: BatchSizes | undefined;
  /** Default: `loopOptions.auto`. */
  readonly loops?: LoopOptions | undefined;
  /** For spilling. Without them, or if an operator cannot spill, the statement fails with 53200. */
  readonly temporaryFiles?: RowsFiles | undefined;
  /** Resolves when the next few milliseconds of work may begin. Called between batches. */
  readonly pause?: (() => Promise<void> | undefined) | undefined;
  /** For EXPLAIN ANALYZE: the measured output of each operator. */
  readonly measures?: Map<object, Measure>;
  /** Throws when the statement was cancelled or has run for too long. Called between batches. */
  readonly check?: () => void;
  /** Set while a point program runs, which reads and locks only through it. */
  readonly point?: PointReads | undefined;
  /** Stops a point program before a session function, given by its name, or a routine that it must not call. */
  readonly admit?: ((callee: string | Routine) => void) | undefined;
}

/** A statement as synchronous closures (design/sql.md#point-programs). Any error ends the run without an effect. */
export type PointProgram = (execution: Execution, rows: SqlRow[]) => number;

export interface TableLocks {
  /** Called before the first write to a table. */
  lockForWrites(table: Table, keys?: readonly Uint8Array[]): MaybePromise<void>;
  /** Announces that the next `get` reads rows by key, and that up to `keysMax` of them are locked. */
  willLockByKey?(table: Table, strength: RowLockStrength, wait: LockWait, keysMax: number): void;
  /** Locks rows that the statement has read. Locks the table together with the first of them. */
  lockRows(table: Table, keys: readonly Uint8Array[], strength: LockStrength): MaybePromise<readonly RowLockState[]>;
}

/** The sums over all loops of an operator. */
export interface Measure {
  rows: number;
  loops: number;
  milliseconds: number;
  /** The rows that its condition has rejected. */
  filtered: number;
  /** The rows of a scan that the keys of a join have rejected (`loops/key-filter.ts`). */
  unmatched: number;
}

export interface QueryPlan {
  readonly columns: readonly ResultColumn[];
  readonly parameterTypes: readonly SqlType[];
  /** As in `PlanContext`. Declaring an inferred type can give another plan, as for `$1::a_domain`. */
  readonly declaredTypes: readonly Oid[];
  /** The referenced tables, views and sequences, for permission checks and `View.reads`. */
  readonly reads: readonly Oid[];
  /** The relations that it changes or whose rows it locks (table-lock/before-read). */
  readonly targets: readonly (Table | View)[];
  /** It locks rows or contains INSERT, UPDATE or DELETE, so it needs `Execution.writes`. */
  readonly isWriting: boolean;
  /** It calls a `SessionFunction` or reads a `VirtualTable`. */
  readonly usesSession: boolean;
  /** It calls a volatile routine, which may write. */
  readonly callsVolatile: boolean;
  /** It looks up names at run time, as `to_regclass` does, so its catalog must be current even if it reads no row. */
  readonly resolvesNames: boolean;
  /** It names a relation, routine or type that DDL can change (sql-session/verified-plan). */
  readonly usesCatalog: boolean;
  /** False if a constant depends on the time or on settings ('now'::timestamptz): the plan may run only once. */
  readonly isReusable: boolean;
  /** The plan is a single read by key, and waits for nothing else. */
  readonly isDirect: boolean;
  /** The plan locks the rows of a single read by key, and reads nothing after that. */
  readonly locksByKey: boolean;
  /** Adds the result to `rows`, and returns their number. */
  readonly point?: PointProgram | undefined;
  /** The same for a query inside another program, where one without tables has a program too. */
  readonly nestedPoint?: PointProgram | undefined;
  run(execution: Execution): QueryRows;
}

/** A cursor over non-empty batches. `next` returns a promise only if it has to wait. `close` is valid at any time. */
export interface QueryRows {
  /** `maxRows`: side effects happen for no more rows than this. The batch may still be larger. Default: all. */
  next(maxRows?: number): readonly SqlRow[] | undefined | Promise<readonly SqlRow[] | undefined>;
  close(): void | Promise<void>;
}

/** A row to lock changed after the snapshot. READ COMMITTED retries the statement; other levels fail with 40001. */
export class RowChanged extends Error {
  override readonly name = "RowChanged";
}

/** Shared, because nearly every statement on a hot row throws it, and a new error costs as much as the read. */
export const rowChanged: RowChanged = new RowChanged("a row has changed since the statement has read it");

/** Plans the data-modifying statements in WITH. */
export interface ChangePlanner {
  /** `statement`: an INSERT, UPDATE, DELETE or MERGE node. `binding` has the earlier CTEs and parameter types. */
  plan(statement: object, binding: unknown): ChangePlan;
}

export interface ChangePlan {
  /** For EXPLAIN. `source`: the operator whose rows it writes. */
  readonly description: { readonly title: string; readonly source: unknown };
  /** The RETURNING columns. Undefined without RETURNING; the CTE then cannot be referenced. */
  readonly columns: readonly ResultColumn[] | undefined;
  /** Executes the change and returns the number of affected rows. Streams the RETURNING rows to `emit`. */
  readonly run: (execution: Execution, emit: (rows: readonly SqlRow[]) => unknown) => MaybePromise<number>;
  readonly point?: PointProgram | undefined;
}

/** An expression over rows of a given layout. Asynchronous only for subqueries and functions such as nextval. */
export interface RowExpression {
  readonly type: SqlType;
  readonly typmod: number;
  readonly evaluate: (row: SqlRow, execution: Execution) => SqlValue | Promise<SqlValue>;
}

/** A default, a check, an index expression: the row has the columns of the table in the order of `Table.columns`. */
export interface TableExpression extends RowExpression {
  /** Numbers of the columns that it reads. */
  readonly columns: readonly number[];
  /** Returns the columns that it reads other than by selecting a scalar field. Only DDL needs them. */
  readonly wholeColumns: () => readonly number[];
  readonly isImmutable: boolean;
  /** Even if it is immutable, it may give another result later: a function may read settings, or be replaced. */
  readonly mayDrift: boolean;
  /** The value may differ for each row. `now()` is neither volatile nor immutable. */
  readonly isVolatile: boolean;
  /** The volatile user-defined functions that it calls. */
  readonly volatileRoutines: readonly Oid[];
}

/** RETURNING over rows of a given shape. */
export interface ReturningRows {
  /** undefined: there is no RETURNING, and `evaluate` only checks the row (`check-options.ts`). */
  readonly columns: readonly ResultColumn[] | undefined;
  /** It can observe whether later rows have been computed or written (change/one-row-at-a-time). */
  readonly seesLaterRows: boolean;
  readonly evaluate: (row: SqlRow, execution: Execution) => SqlRow | Promise<SqlRow>;
}

/** `SET a = …, b = DEFAULT`: the value of a default is null here. */
export interface Assigned {
  readonly column: number;
  readonly isDefault: boolean;
}

/**
 * The rows that UPDATE and DELETE work on, each once. A row of `run` has, in this order:
 *
 *     key · stored value · the table's columns · columns of FROM or USING · one value for each of `assigned`
 *
 * A value that is stored out of line is NULL unless the statement reads it (large-value/kept).
 * RETURNING takes the same row, with the new values of the table's columns in place of the old ones.
 */
export interface TargetRows {
  readonly table: Table;
  /** The position of the first assigned value. */
  readonly assignedAt: number;
  readonly assigned: readonly Assigned[];
  readonly returning: ReturningRows | undefined;
  /** The rows are read by key in one call, and no predicate filters them. */
  readonly isByKey: boolean;
  /** RETURNING could observe that later rows have been computed (change/one-row-at-a-time). */
  readonly isRowByRow: boolean;
  /**
   * Nothing else in the statement locks or changes rows, and their number is not known in advance. No subquery, CTE or
   * FROM item is volatile.
   */
  readonly mayStream: boolean;
  /** The positions of the target's columns that a join, IN or EXISTS uses (target-stream/same-partner). */
  readonly joinColumns: readonly number[];
  /** The type of each value of a row. */
  readonly types: readonly SqlType[];
  /** The operator, for EXPLAIN. */
  readonly operator: unknown;
  run(execution: Execution): QueryRows;
  readonly point: PointSource | undefined;
  /** Plans `run` for given rows in place of the target table. Requires `mayStream`. */
  planRecheck(environment: SqlEnvironment): (rows: readonly StoredRow[], execution: Execution) => QueryRows;
}

/** Rows for INSERT: a value of the column's type for each listed column, or `DEFAULT_VALUE` for DEFAULT. */
export interface InsertRows {
  /** The operator, for EXPLAIN. */
  readonly operator: unknown;
  /** If set, the only row has nulls in place of these values, which the caller evaluates between the defaults. */
  readonly cells?: readonly (RowExpression | undefined)[];
  run(execution: Execution): QueryRows;
  readonly point: PointSource | undefined;
}

/** All rows of `run`, for a point program. */
export type PointSource = (execution: Execution) => readonly SqlRow[];

/** Compared with `===`. */
export const DEFAULT_VALUE: SqlValue = new Uint8Array(0);

/**
 * ON CONFLICT DO UPDATE. The row has the stored columns of the table, followed by those of `excluded`. The result has
 * one value for each of `assigned`, or is undefined if WHERE rejects the row.
 */
export interface ConflictUpdate {
  readonly assigned: readonly Assigned[];
  readonly evaluate: (row: SqlRow, execution: Execution) => SqlRow | undefined | Promise<SqlRow | undefined>;
}

/** For DDL, referential actions and the planner's matching of indexes, which need no privileges on what they bind. */
export const withoutPrivileges = (context: PlanContext): PlanContext => ({
  ...context,
  authority: undefined,
  usageAuthority: context.authority ?? context.usageAuthority,
});

/** For DDL that evaluates expressions. Its user needs EXECUTE on their functions, and no other privilege. */
export const forEvaluation = (context: PlanContext): PlanContext => ({
  ...withoutPrivileges(context),
  routineAuthority: context.authority,
});

/** For binding stored SQL as the statement `text`. */
export const forStored = (
  context: PlanContext,
  stored: StoredExpression,
  text: string,
  recording?: Pick<Definition, "recorder" | "literals">,
): PlanContext => ({
  ...context,
  searchPath: searchPathOf(context.catalog, stored),
  isStored: true,
  definition: { ...recording, text, bindings: stored.bindings },
});
