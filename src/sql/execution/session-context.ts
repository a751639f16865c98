/** The interfaces between the parts of a session. Types only: `session.ts` and `statement-runner.ts` implement them. */

import type { Node, RangeVar } from "@pgsql/types";
import type { SqlRoleStore } from "../../access/sql-roles.ts";
import type { Account } from "../../base/ledger.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { ChangeLogs } from "../../database/changes/change-logs.ts";
import type { IsolationLevel } from "../../txn/transaction-service.ts";
import type { SqlBuckets } from "../buckets/sql-buckets.ts";
import type { Budget } from "../budget/budget.ts";
import type { Catalog } from "../catalog/catalog.ts";
import type { CatalogLeases } from "../catalog/catalog-leases.ts";
import type { CatalogStore, SqlDatabase } from "../catalog/catalog-store.ts";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import type { Routine } from "../catalog/routine.ts";
import type { ClientConnection, DatabaseReport } from "../contract/activity.ts";
import type { SqlServerOptions } from "../contract/sql-server-options.ts";
import type {
  ParameterReader,
  ResultLimits,
  SqlListener,
  SqlPermissions,
  SqlResult,
  StatementDescription,
} from "../contract/sql-session.ts";
import type { DdlContext } from "../ddl/ddl-context.ts";
import type { FiredEvent } from "../ddl/events/command-report.ts";
import type { ChangeExecution } from "../dml/change-execution.ts";
import type { PlannedChange } from "../dml/planned-change.ts";
import type { LogLanes } from "../dml/rewrite-log.ts";
import type { Coroutine, MaybePromise } from "../maybe-promise.ts";
import type { Binding } from "../query/bind/binding.ts";
import type { PlanContext, QueryPlan, QueryRows } from "../query/query-plan.ts";
import type { RoutineCalls } from "../query/routine-call.ts";
import type { RowsFiles } from "../query/run/temporary-files.ts";
import type { AdvisoryLocks } from "../services/advisory-locks.ts";
import type { NodeActivity } from "../services/node-activity.ts";
import type { Notifications } from "../services/notifications.ts";
import type { Sequences, SequenceValues } from "../services/sequence-values.ts";
import type { TransactionIds } from "../services/transaction-ids.ts";
import type { SqlError } from "../sql-error.ts";
import type { CurrentSettings } from "../state/current-settings.ts";
import type { CurrentValues } from "../state/current-values.ts";
import type { Cursor } from "../state/cursor.ts";
import type { CursorRows } from "../state/cursor-rows.ts";
import type { DrawnValues } from "../state/drawn-values.ts";
import type { Portal, Prepared, StatementRun } from "../state/portal.ts";
import type { SessionSettings } from "../state/settings.ts";
import type { PastSnapshot, TransactionBlock } from "../state/transaction-block.ts";
import type { Analyzer } from "../statistics/analyzer.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import type { SqlTransaction } from "../storage/sql-transaction.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import type { CheckedStatement } from "./checked-statement.ts";
import type { HeldNotices } from "./held-notices.ts";
import type { PlanCache } from "./plan-cache.ts";
import type { PlannedStatement } from "./planned-statement.ts";
import type { RowNumbers } from "./row-numbers.ts";
import type { RandomState } from "./seeded-random.ts";
import type { SessionRoles } from "./session-roles.ts";
import type { SqlClock } from "./sql-clock.ts";
import type { StatementCache, TemplateMatch } from "./statement-cache.ts";
import type { TransactionNumbers } from "./transaction-numbers.ts";

/** The components shared by all sessions of a node. */
export interface SharedServices extends SqlServerOptions {
  readonly roles: SqlRoleStore;
  readonly store: CatalogStore;
  readonly leases: CatalogLeases;
  readonly analyzer: Analyzer;
  readonly plans: PlanCache;
  readonly statements: StatementCache;
  readonly sequences: SequenceValues;
  readonly rowNumbers: RowNumbers;
  readonly sqlClock: SqlClock;
  /** `pg_postmaster_start_time()` */
  readonly startedAt: bigint;
  readonly transactionNumbers: TransactionNumbers;
  readonly transactionIds: TransactionIds;
  readonly logLanes: LogLanes;
  readonly changeLogs: ChangeLogs;
  readonly notifications: Notifications;
  readonly activity: NodeActivity;
  readonly threads: HeavyQueries | undefined;
  readonly system: SystemServices;
  temporaryFiles(account: Account): RowsFiles | undefined;
  sessions(): Iterable<SessionContext>;
}

/** `system/system-catalog.ts` */
export interface SystemServices {
  readonly findTable: NonNullable<PlanContext["findVirtualTable"]>;
  /** Those of `session-functions.ts`, and those that read the catalog. */
  readonly functions: NonNullable<PlanContext["sessionFunctions"]>;
}

/** `threads/query-threads.ts` */
export interface HeavyQueries {
  /** Like `plan.run`, but moves the query to a worker thread if it proves heavy. */
  run(plan: QueryPlan, statement: ParsedStatement, execution: SessionExecution, options: RunOptions): QueryRows;
  /** Frees the threads of results that the session's client has not read to their end. */
  closeQueriesOf(session: SessionContext): Promise<void>;
}

export interface SessionContext {
  readonly processId: number;
  readonly services: SharedServices;
  readonly database: SqlDatabase;
  /** The current user. `roles` has the session user, and the privileges. */
  readonly user: string;
  readonly roles: SessionRoles;
  readonly permissions: SqlPermissions | undefined;
  readonly listener: SqlListener;
  readonly acceptsDataRows: boolean;
  readonly isAccessCheck: boolean;
  readonly isJob: boolean;
  readonly trustsForeignKeys: boolean;
  readonly runner: StatementServices;
  readonly environment: SqlEnvironment;
  readonly budget: Budget;
  /** Assigning notifies the client. Inside a transaction, changes roll back with it. */
  settings: SessionSettings;
  readonly valueSettings: CurrentSettings;
  readonly advisoryLocks: AdvisoryLocks;
  readonly activity: ActivityState;
  /** The channels subscribed with LISTEN. */
  readonly channels: Set<string>;
  readonly cursors: Map<string, Cursor>;
  readonly portals: Map<string, Portal>;
  readonly prepared: Map<string, Prepared> & { readonly characters: number };
  readonly sequenceValues: CurrentValues;
  readonly drawnValues: DrawnValues;
  /** Set by `setseed`. */
  randomState: RandomState | undefined;
  /** feed/consumed-once: the number of calls that have advanced, created or dropped a replication slot. */
  slotConsumptions: number;

  readonly block: TransactionBlock | undefined;
  /** After BEGIN, or in a simple query with several statements. The messages before a Sync are not a block. */
  readonly isInBlock: boolean;
  /** Returns the open transaction, or starts one for the next statements. */
  begin(isExplicit?: boolean): TransactionBlock;
  /** Ends the transaction, even if it throws. With `gid`, it is only prepared under that identifier. */
  commit(gid?: string): MaybePromise<"committed" | "rolled-back">;
  /** `countedAs`: a transaction that has only read may also end this way after it has succeeded. */
  rollBack(countedAs?: "commits" | "rollbacks"): void;
  /** SET TRANSACTION ISOLATION LEVEL or AS OF SYSTEM TIME before the first query. */
  restartBlock(level: IsolationLevel, past?: PastSnapshot): void;
  /** Registers another transaction that the running call waits for, so that a cancel reaches it too. */
  alsoCancel(transaction: SqlTransaction): void;
  /** Closes the portals and cursors created after the portal count was `since`. */
  closePortals(since: number): void;
  /** Reports changed settings to the client. */
  report(): void;

  /** The files that the client may use. Fails with 42501 if the current user is not the one who logged in. */
  buckets(): SqlBuckets;
  preparedStatement(name: string): Prepared;
  /** 25P02 if the transaction has failed and the statement does not end it. */
  checkNotFailed(statement: ParsedStatement | undefined): void;
  /** Throws 57014 after a cancel request or a timeout. Called periodically during long work. */
  check(): void;
  /** Waits for another process. The signal aborts at a cancel request, at the timeout, and when the session closes. */
  abortable<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T>;
  /** An error leaves the transaction failed, and reaches the client as `SqlError`. */
  guarded<T>(work: () => MaybePromise<T>): MaybePromise<T>;
  utility(statement: ParsedStatement, options: RunOptions): MaybePromise<StatementRun>;
  cancel(): void;
  /** Closes the session, and reports the error to its client as FATAL. */
  terminate(error: SqlError): void;
  close(): Promise<void>;
}

/** `session-activity.ts` */
export interface ActivityState {
  readonly client: ClientConnection;
  /** `other`: a transaction concurrent with the session's own, in which the running call may wait. */
  readonly call: () => { readonly isRunning: boolean; readonly other: SqlTransaction | undefined };
  readonly counts: DatabaseReport;
  readonly startedAtMs: number;
  /** A long text is truncated. */
  readonly query: string;
  /** `current_query()` */
  readonly wholeQuery: string;
  /** Microseconds since 2000. */
  readonly queryAt: bigint | undefined;
  /** The end of the last statement. Undefined while one runs. */
  readonly idleAtMs: number | undefined;
  /** `text` is the client's own, and never that of a shared template. */
  begin(text: string): void;
  /** Runs a statement of the client. `isInScript`: its text has other statements too. */
  run(statement: ParsedStatement, options: RunOptions, isInScript?: boolean): MaybePromise<StatementRun>;
  /** The duration of statements is recorded, for `pg_stat_statements` or the slow-query log. */
  readonly isMeasured: boolean;
  /** Runs and records a statement with a complete result. If `run` returns undefined, the statement has not run. */
  measure(
    statement: ParsedStatement,
    run: () => MaybePromise<SqlResult | undefined>,
  ): MaybePromise<SqlResult | undefined>;
}

export interface RunOptions {
  /** The statement's index in its SQL text. */
  readonly index: number;
  readonly parameters: readonly SqlValue[];
  readonly parameterTypes: readonly number[];
  /** The statement ends an implicit transaction, so it may commit immediately and be retried after a conflict. */
  readonly mayCommit: boolean;
  /** The description that was sent to the client. If it no longer matches, the statement fails with 0A000. */
  readonly described?: StatementDescription;
  /** The client has not received `described`, so it may change. This decodes the parameters with other types. */
  readonly reread?: ParameterReader | undefined;
  /** How many rows of a query the client requests now: 0 for DECLARE. Default: all. */
  readonly rowsRequested?: number | undefined;
  /** Set if the statement is the template of the client's statement. */
  readonly match?: TemplateMatch | undefined;
  /** The result formats, as in Bind. Set only if the rows go to the client unchanged. */
  readonly formats?: readonly number[] | undefined;
  readonly limits?: ResultLimits | undefined;
  /** Its point program has already left it to the general executor. */
  readonly skipsPoint?: boolean;
}

/** The parameters that a statement passes to its nested query. */
export type BoundParameters = Pick<RunOptions, "parameters" | "parameterTypes">;

/** `routines/routine-runner.ts` */
export interface SessionRoutines extends RoutineCalls<SessionExecution> {
  readonly isRunning: boolean;
  /** The running functions and procedures. DO blocks are not among them. */
  readonly storedCode: readonly Routine[];
  readonly triggerDepth: number;
  /** For CLOSE. Fails with 24000 if a FOR loop reads this cursor, or without a name, if one reads any query. */
  checkUnpinned(cursor: string | undefined): void;
  /** DO and CALL. */
  run(statement: ParsedStatement, options: RunOptions): Promise<StatementRun>;
  describe(statement: ParsedStatement, parameterTypes: readonly number[]): Promise<StatementDescription>;
}

/** Statement execution, for statements that contain other statements. */
export interface StatementServices {
  readonly routines: SessionRoutines;
  readonly events: { readonly fired: FiredEvent | undefined };
  readonly notices: HeldNotices;
  /** Runs a planned statement of a routine once. If it fails and may be retried, it has left nothing but locks. */
  runPlanned(
    planned: PlannedStatement,
    statement: ParsedStatement,
    execution: SessionExecution,
  ): Coroutine<StatementRun>;
  /** Large texts are parsed off the main thread. */
  parse(text: string): Promise<readonly ParsedStatement[]>;
  run(statement: ParsedStatement, options: RunOptions): MaybePromise<StatementRun>;
  describe(statement: ParsedStatement, parameterTypes: readonly number[]): Promise<StatementDescription>;
  /** A binding with the current catalog, for types and expressions outside a query. Positions refer to `text`. */
  binding(text: string): Promise<Binding>;
  /** Runs DDL in the session's transaction. `work` may be called again. Error positions refer to `statement`. */
  define<T>(statement: ParsedStatement, work: (ddl: DdlContext) => Promise<T>): Promise<T>;
  /** Makes the session's follower reads include what this node has committed so far. */
  catchUp(): void;
  /** DISCARD TEMP. */
  discardTemporary(): Promise<void>;
  /** Changes rows in a separate READ COMMITTED transaction. `work` is retried after a conflict. */
  runDmlSeparately<T>(
    statement: ParsedStatement,
    work: (execution: SessionExecution, context: PlanContext) => Promise<T>,
  ): Promise<T>;
  /** Like `runDmlSeparately`, for DDL. Error positions refer to `statement`. */
  runDdlSeparately<T>(statement: ParsedStatement, work: (ddl: DdlContext) => Promise<T>): Promise<T>;
  /** Runs INSERT, UPDATE or DELETE to completion. Discards the rows of RETURNING, and returns their number. */
  change(planned: { readonly plan: PlannedChange }, execution: SessionExecution): Promise<number>;
  /** Sends the statement's buffered writes, then checks its immediate constraints. */
  finish(execution: SessionExecution): MaybePromise<void>;
  readonly setup: {
    /** Reads the node's `SqlClock`. */
    now(): bigint;
    /** Sets `statement_timestamp()`, which is also the start of a transaction that the statement opens. */
    beginStatement(): bigint;
    /** The search path, with the temporary schema. */
    readonly path: readonly string[];
    /** The transaction's catalog version, or the newest one that this node has cached. */
    knownCatalog(block: TransactionBlock): CatalogVersion | undefined;
    newestCatalog(block?: TransactionBlock): CatalogVersion | undefined;
    /** Reads the catalog version of a new statement's snapshot. */
    current(block: TransactionBlock): Promise<CatalogVersion>;
    /** Updates the node's newest version, outside the session's transaction. */
    loadNewest(): Promise<void>;
    /** Calls `work` with that version, and again if the catalog changes meanwhile. */
    withCurrent<T>(block: TransactionBlock, work: (catalog: CatalogVersion) => Promise<T>): Promise<T>;
    /** Resolves a name on the search path. */
    relation(catalog: Catalog, range: RangeVar | undefined): ReturnType<Catalog["relation"]>;
    /** For the query of a cursor. undefined: WHERE CURRENT OF cannot use it. */
    cursorRows(catalog: Catalog, query: Node): CursorRows | undefined;
    execution(
      block: TransactionBlock,
      catalog: CatalogVersion,
      parameters: readonly SqlValue[],
      snapshotOf?: SqlStatement,
    ): SessionExecution;
    /** Returns a function to await before each table that a statement names. Fails with 57014. */
    tablePace(): () => Promise<void> | undefined;
    /** Returns the context for planning with this catalog. */
    context(block: TransactionBlock, catalog: CatalogVersion, parameterTypes: readonly number[]): PlanContext;
    /** Starts a transaction separate from the session's, with the session's timeouts. `at`: it reads the past. */
    transaction(level: IsolationLevel, at?: Timestamp): SqlTransaction;
  };
  readonly constraints: {
    actionDepth: number;
    /** SET CONSTRAINTS. `names` undefined: ALL. */
    setMode(
      block: TransactionBlock,
      names: readonly RangeVar[] | undefined,
      mode: "deferred" | "immediate",
    ): Promise<void>;
  };
}

/** An execution with the session state that session functions need. */
export interface SessionExecution extends ChangeExecution {
  /** `statement`, wrapped with the catalog check. */
  readonly checked: CheckedStatement;
  readonly owner: SessionContext;
  readonly block: TransactionBlock;
  readonly catalog: Catalog;
  /** Defaults to the node's sequences. */
  readonly sequences?: Sequences;
  /** It only evaluates expressions of a routine, so it has no writes and is not retried. */
  readonly isExpression?: boolean;
  /** The search path of `environment`. Its identity changes with the settings and the current user. */
  readonly path: readonly string[];
  /** Set in a point program. */
  readonly nested?: NestedPrograms;
}

export type NestedPlan = Exclude<PlannedStatement, { readonly type: "other" }>;

/** The routine that runs a statement inside a point program. */
export interface NestedCaller {
  /** That of the statement's plan. */
  readonly catalog: CatalogVersion;
  /** STABLE or IMMUTABLE. */
  readonly isReadOnly: boolean;
  readonly isTrigger: boolean;
  /** No statement has called it: it is an AFTER trigger, or in an expression of a volatile routine. */
  readonly isInExpression: boolean;
}

/** What the routines of a point program use. Each method may stop the program. */
export interface NestedPrograms {
  /** Runs a statement with its checks and triggers. As a `PointProgram`, it adds its result to `rows`. */
  run(planned: NestedPlan, parameters: readonly SqlValue[], caller: NestedCaller, rows: SqlRow[]): number;
  /** An execution with `isExpression`. */
  forExpressions(catalog: CatalogVersion): SessionExecution;
}
