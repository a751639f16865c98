/**
 * What the query engine gives to sessions and to the statements that write. Types only: `plan-query.ts` makes plans of queries, `table-expressions.ts`
 * serves the catalog, `change-rows.ts` INSERT, UPDATE and DELETE.
 *
 * A plan never changes and keeps nothing of a session, so all sessions share it. It is valid for one version of the catalog.
 */
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import type { RowLockState } from "../../txn/transaction-service.ts";
import type { Catalog } from "../catalog/catalog.ts";
import type { Oid, Table } from "../catalog/relation.ts";
import type { Soon } from "../soon.ts";
import type { StatementReads, StatementWrites } from "../storage/statement-reads.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { ResultColumn, SqlRow } from "../values/sql-row.ts";
import type { SqlType } from "../values/sql-type.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { TemporaryFiles } from "./run/temporary-files.ts";

/** What a statement is planned for. */
export interface Literal {
  /** The text that `location` refers to. */
  readonly statement: string;
  readonly location: number;
  readonly type: SqlType;
  readonly value: SqlValue;
}

export interface PlanContext {
  readonly catalog: Catalog;
  /** Schemas in which names are looked up, `pg_catalog` included where it stands. */
  readonly searchPath: readonly string[];
  /** For constants that are computed while planning. Plans do not keep it. */
  readonly environment: SqlEnvironment;
  /** Types of $1, $2, … as the client declared them; 0 or missing: the statement decides. */
  readonly parameterTypes: readonly Oid[];
  /** A simple query has no parameters, so $1 is an error in it. Default: it may have some. */
  readonly hasParameters?: boolean;
  /** Functions that need the session, such as nextval and set_config. */
  readonly sessionFunctions?: ReadonlyMap<string, readonly SessionFunction[]>;
  /** INSERT, UPDATE and DELETE in WITH. Without it they answer 0A000. */
  readonly changes?: ChangePlanner;
  /** Told what each `*` stands for, so that a view can be stored with the columns that its tables have now. */
  readonly noteStar?: (star: object, columns: readonly StarColumn[]) => void;
  /** Told where a relation is named, and which columns are, so that views can follow their tables. */
  readonly noteRelation?: (range: object, relation: Oid) => void;
  readonly noteColumn?: (column: { readonly tableOid: Oid; readonly columnNumber: number }) => void;
  /** Told what each quoted literal has become. */
  readonly noteLiteral?: (literal: Literal) => void;
  /** The user, for current_user and its like. */
  readonly user?: string;
  readonly database?: string;
  /** Its number: another database may get its name later. */
  readonly databaseOid?: Oid;
  /** Becomes false when a constant is computed from settings or from the time: then the plan is good for one run. */
  readonly reuse?: { isPossible: boolean };
}

export interface StarColumn {
  /** undefined: a column that USING has merged. */
  readonly table: string | undefined;
  readonly name: string;
}

/** A function that may wait: it reads or changes something outside its arguments. Null arguments reach it only if it is not strict. */
export interface SessionFunction {
  readonly name: string;
  readonly argumentTypes: readonly SqlType[];
  readonly resultType: SqlType;
  readonly isStrict: boolean;
  /** Users can observe how often it is called, as with `nextval` and advisory locks. */
  readonly hasSideEffects?: boolean;
  readonly evaluate: (execution: Execution, ...args: readonly SqlValue[]) => SqlValue | Promise<SqlValue>;
}

/** One run of a statement. */
export interface Execution {
  readonly environment: SqlEnvironment;
  readonly parameters: readonly SqlValue[];
  readonly reads: StatementReads;
  /** For FOR UPDATE and its like. Without it they answer 25006. */
  readonly writes?: StatementWrites;
  /** Absent: nobody changes the shape of tables. */
  readonly session?: TableLocks;
  /** Sorting, hash tables and materialized results together. */
  readonly memoryBytesMax: number;
  /** For what does not fit. Without them, and where an operator cannot use them, the statement fails with 53200. */
  readonly temporaryFiles?: TemporaryFiles | undefined;
  /** Resolves when the next few milliseconds of work may begin. Called between batches. */
  readonly pause?: (() => Promise<void> | undefined) | undefined;
  /** EXPLAIN ANALYZE: what has come out of each operator. */
  readonly measures?: Map<object, Measure>;
  /** Throws when the statement was cancelled or has run for too long. Called between batches. */
  readonly check?: () => void;
}

export interface TableLocks {
  /** Before the first row of a table is written. */
  lockForWrites(table: Table): Soon<void>;
  /** Locks rows that the statement has read, and the table with the first of them. */
  lockRows(table: Table, keys: readonly Uint8Array[], strength: LockStrength): Soon<readonly RowLockState[]>;
}

export interface Measure {
  rows: number;
  loops: number;
  milliseconds: number;
}

export interface QueryPlan {
  readonly columns: readonly ResultColumn[];
  readonly parameterTypes: readonly SqlType[];
  /** Tables, views and sequences that it names, for rights and for `View.reads`. */
  readonly reads: readonly Oid[];
  /** It locks rows or contains INSERT, UPDATE or DELETE, so it needs `Execution.writes`. */
  readonly isWriting: boolean;
  /** False: it contains a constant that depends on the time or on settings ('now'::timestamptz), so it is good for one run. */
  readonly isReusable: boolean;
  /** It reads rows by their keys, once, and waits for nothing else. */
  readonly isDirect: boolean;
  run(execution: Execution): QueryRows;
}

/**
 * Rows in batches, none of them empty; undefined at the end. `next` gives a promise only if it has to wait. `close` may be called at any time, also
 * after the end.
 */
export interface QueryRows {
  /** `rowsWanted`: side effects happen for no more rows than this. The batch may still be larger. Default: all. */
  next(rowsWanted?: number): readonly SqlRow[] | undefined | Promise<readonly SqlRow[] | undefined>;
  close(): void | Promise<void>;
}

/** A row to be locked was changed after the statement's snapshot. READ COMMITTED runs the statement again; the higher levels fail with 40001. */
export class RowChanged extends Error {
  override readonly name = "RowChanged";
}

/** One for all: on a hot row nearly each statement throws it, and making an error costs as much as reading the row. */
export const rowChanged: RowChanged = new RowChanged("a row has changed since the statement has read it");

/** The write side, as WITH sees it. */
export interface ChangePlanner {
  /** `statement` is the node of INSERT, UPDATE, DELETE or MERGE. `binding` knows the CTEs before it and the types of parameters. */
  plan(statement: object, binding: unknown): ChangePlan;
}

export interface ChangePlan {
  /** Of RETURNING; undefined: there is none, and nobody can select from it. */
  readonly columns: readonly ResultColumn[] | undefined;
  /** Makes the change, and says how many rows it has changed. `give` gets the rows of RETURNING as they are done. */
  readonly run: (execution: Execution, give: (rows: readonly SqlRow[]) => unknown) => Promise<number>;
}

/** An expression over rows of some shape. It gives a promise only if it has to wait: for a sub-query, or for a function such as nextval. */
export interface RowExpression {
  readonly type: SqlType;
  readonly typmod: number;
  readonly evaluate: (row: SqlRow, execution: Execution) => SqlValue | Promise<SqlValue>;
}

/** A default, a check, an index expression: the row has the columns of the table in the order of `Table.columns`. */
export interface TableExpression extends RowExpression {
  /** Numbers of the columns that it reads. */
  readonly columns: readonly number[];
  readonly isImmutable: boolean;
  /** It may have another value for each row. `now()` is neither. */
  readonly isVolatile: boolean;
}

/** RETURNING over rows of a given shape. */
export interface ReturningRows {
  readonly columns: readonly ResultColumn[];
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
 * RETURNING takes the same row, with the new values of the table's columns in place of the old ones.
 */
export interface TargetRows {
  readonly table: Table;
  readonly columnsAt: 2;
  /** Where the first of the assigned values stands. */
  readonly assignedAt: number;
  readonly assigned: readonly Assigned[];
  readonly returning: ReturningRows | undefined;
  /** They are read by their keys in one call, and no condition leaves one out. */
  readonly isByKey: boolean;
  /** The operator, for EXPLAIN. */
  readonly shown: unknown;
  run(execution: Execution): QueryRows;
}

/** Rows for INSERT: one value for each of the listed columns, cast to its type. Where the statement says DEFAULT, the value is `DEFAULT_VALUE`. */
export interface InsertRows {
  /** The operator, for EXPLAIN. */
  readonly shown: unknown;
  run(execution: Execution): QueryRows;
}

/** Compared with `===`. */
export const DEFAULT_VALUE: SqlValue = new Uint8Array(0);

/**
 * ON CONFLICT DO UPDATE. The row has the table's columns as they are stored, and behind them those of `excluded`. The result has one value for each of
 * `assigned`; undefined: WHERE says no.
 */
export interface ConflictUpdate {
  readonly assigned: readonly Assigned[];
  readonly evaluate: (row: SqlRow, execution: Execution) => SqlRow | undefined | Promise<SqlRow | undefined>;
}
