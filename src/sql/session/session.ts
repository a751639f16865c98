/**
 * One session. It executes its client's calls sequentially.
 * Owns    the transaction block, prepared statements, portals, settings.
 * Leaves  running a statement to `statement-runner.ts`, utility statements to `utility.ts`, simple queries to
 *         `simple-queries.ts`, and the checks of Parse and Bind to `extended-query.ts`.
 * Source  section 55.2 of PostgreSQL's documentation (message flow); exec_simple_query() and related functions in
 *         src/backend/tcop/postgres.c, for the order of checks and the messages.
 */

import { isCoreError } from "../../base/errors.ts";
import { userAccount } from "../../base/ledger.ts";
import type { Timer } from "../../ports/clock.ts";
import type { IsolationLevel } from "../../txn/transaction-service.ts";
import type { SqlBuckets } from "../buckets/sql-buckets.ts";
import { Budget, limitErrorOf, statementTimeout } from "../budget/budget.ts";
import { SessionMemory } from "../budget/session-memory.ts";
import type { SqlDatabase } from "../catalog/catalog-store.ts";
import type {
  ExecuteOptions,
  SqlListener,
  SqlPermissions,
  SqlResult,
  SqlSession,
  SqlSessionOptions,
  StatementCall,
  StatementDescription,
} from "../contract/sql-session.ts";
import { withoutHiddenRows } from "../execution/hidden-rows.ts";
import { internalError } from "../execution/notices.ts";
import { SessionActivity } from "../execution/session-activity.ts";
import type { RunOptions, SessionContext, SharedServices } from "../execution/session-context.ts";
import { SessionRoles } from "../execution/session-roles.ts";
import { afterWrites } from "../execution/statement-setup.ts";
import { dropTemporarySlots } from "../feed/session-slots.ts";
import { andThen, awaited, type Coroutine, type MaybePromise, runCoroutine } from "../maybe-promise.ts";
import { STEPS_MAX, stepsSpent } from "../query/bound/planning-steps.ts";
import { AdvisoryLocks } from "../services/advisory-locks.ts";
import {
  afterCommit,
  cancelledByUser,
  hasState,
  idleTimeout,
  notSupported,
  SqlError,
  transactionFailed,
} from "../sql-error.ts";
import { CurrentSettings } from "../state/current-settings.ts";
import { CurrentValues } from "../state/current-values.ts";
import type { Cursor } from "../state/cursor.ts";
import { DrawnValues } from "../state/drawn-values.ts";
import type { Portal, Prepared, RowGuard, StatementRun } from "../state/portal.ts";
import { reportedSettings } from "../state/setting-definitions.ts";
import { SessionSettings } from "../state/settings.ts";
import { endsFailure, type PastSnapshot, type TransactionBlock } from "../state/transaction-block.ts";
import type { SqlTransaction } from "../storage/sql-transaction.ts";
import { storageError, withoutTimeout } from "../storage/storage-errors.ts";
import type { ParsedStatement } from "../syntax/parse-statement.ts";
import { PreparedStatements, refreshParameters } from "../utility/prepared-statements.ts";
import { runUtility } from "../utility/utility.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { ResultColumn, SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { bindPortal, isChargedPortal, portalColumns, prepareStatement, resumePortal } from "./extended-query.ts";
import { replicationOf, subscriptionsOf } from "./session-replication.ts";
import { SimpleQueries } from "./simple-queries.ts";
import { StatementCalls } from "./statement-calls.ts";
import { StatementRunner } from "./statement-runner.ts";

/** The state of a guarded call: its timeout, and the planning step count at its start. */
interface Watch {
  readonly timer: Timer | undefined;
  readonly steps: number;
}

export interface SessionIdentity {
  readonly processId: number;
  readonly cancelKey: number;
  readonly closed: () => void;
}

export class Session implements SqlSession, SessionContext {
  readonly processId: number;
  readonly cancelKey: number;
  readonly services: SharedServices;
  readonly database: SqlDatabase;
  readonly roles: SessionRoles;
  readonly permissions: SqlPermissions | undefined;
  readonly listener: SqlListener;
  readonly acceptsDataRows: boolean;
  readonly isAccessCheck: boolean;
  readonly isJob: boolean;
  readonly trustsForeignKeys: boolean;
  readonly runner: StatementRunner;
  readonly advisoryLocks: AdvisoryLocks;
  readonly activity: SessionActivity;
  readonly budget: Budget;
  readonly channels: Set<string> = new Set();
  readonly cursors: Map<string, Cursor> = new Map();
  readonly sequenceValues: CurrentValues = new CurrentValues();
  readonly drawnValues: DrawnValues = new DrawnValues();
  randomState: SessionContext["randomState"];
  readonly valueSettings: CurrentSettings = new CurrentSettings(() => this.settings.values);
  slotConsumptions = 0;
  readonly prepared: PreparedStatements;
  readonly portals: Map<string, Portal> = new Map();
  readonly #closed: () => void;
  readonly #memory: SessionMemory;
  /** The settings outside a transaction. Inside one, the block holds them. */
  #settings: SessionSettings;
  #reported = new Map<string, string>();
  /** Settings objects are immutable: SET creates a new one. */
  #reportedSettings: SessionSettings | undefined;
  #block: TransactionBlock | undefined;
  /** The transaction of an advisory lock that the running call waits for. */
  #otherTransaction: SqlTransaction | undefined;
  /** Aborts the wait for another process: the parser of large statements, or another node. */
  #waiting: { abort(): void } | undefined;
  cancelRequests = 0;
  #isCancelled = false;
  #isTimedOut = false;
  /**
   * With a `statement_timeout`: the time of the first Parse, Bind or Describe since the last Execute, Sync, simple
   * query or error. As in PostgreSQL, these messages and their Execute share one timeout.
   */
  #messagesSinceMs: number | undefined;
  /** How much of the timeout had passed when the current call began. */
  #elapsedMs = 0;
  /** A routine or a script of the client's current request has committed changes. */
  #hasCommitted = false;
  /** True from the start of a call until the client has the whole result. Only then can it be cancelled. */
  #isRunning = false;
  readonly #queries: SimpleQueries;
  readonly #calls: StatementCalls;
  /** Set after a call of `#calls` that has left nothing for Sync. */
  #settled: SqlEnvironment | undefined;
  #idleTimer: Timer | undefined;
  #transactionTimer: Timer | undefined;
  #isClosed = false;
  /** The reason for closing, if the client did not request it. */
  #terminated: SqlError | undefined;

  constructor(services: SharedServices, database: SqlDatabase, options: SqlSessionOptions, identity: SessionIdentity) {
    this.services = services;
    this.database = database;
    this.permissions = options.permissions;
    this.roles = new SessionRoles(this, services.roles, options.user);
    this.listener = options.listener;
    this.acceptsDataRows = options.acceptsDataRows === true;
    this.isAccessCheck = options.isAccessCheck === true;
    this.isJob = options.isJob === true;
    this.trustsForeignKeys = options.trustsForeignKeys === true;
    this.processId = identity.processId;
    this.cancelKey = identity.cancelKey;
    this.#closed = identity.closed;
    const hasTls = options.connection?.tls !== undefined;
    this.#settings = SessionSettings.begin(
      options.user,
      services.timeZones,
      options.settings,
      this.roles,
      hasTls,
      this.database.locale,
    );
    this.budget = new Budget(services, userAccount(options.permissions?.principal.user ?? options.user));
    this.#memory = new SessionMemory(this.budget);
    this.prepared = new PreparedStatements(this.#memory);
    this.advisoryLocks = new AdvisoryLocks(this);
    const call = () => ({ isRunning: this.#isRunning, other: this.#otherTransaction });
    this.activity = new SessionActivity(this, options.connection, call);
    this.runner = new StatementRunner(this);
    const hasIdleTimeout = (): boolean => this.idleLimitMs > 0;
    this.#calls = new StatementCalls(this, this.runner, {
      start: () => {
        this.#messagesSinceMs = undefined;
        this.#start();
        if (this.portals.size > 0) this.#dropUnnamedPortal();
      },
      end: (environment) => {
        this.#ended();
        this.#settled = environment;
      },
      errorOf: (thrown) => this.#errorOf(thrown),
      hasIdleTimeout,
      execute: ({ name, formats }, parameters, options) =>
        andThen(this.bind("", name, parameters, formats), () => this.execute("", 0, true, options)),
    });
    this.#queries = new SimpleQueries(this, {
      start: () => {
        this.#messagesSinceMs = undefined;
        this.#start();
      },
      nextStatement: () => this.#beginBudget(),
      end: () => this.#endQuery(),
      short: this.#calls,
      hasIdleTimeout,
      dropUnnamedPortal: () => this.#dropUnnamedPortal(),
      commitImplicit: () => this.#endImplicit(),
      guardRows: this.#guardRows,
    });
    this.report();
  }

  get transaction(): SqlSession["transaction"] {
    const block = this.#block;
    if (block === undefined || !block.isExplicit) return "none";
    return block.isFailed ? "failed" : "open";
  }

  get user(): string {
    return this.roles.user;
  }

  get environment(): SqlEnvironment {
    if (this.#settled !== undefined) return this.#settled;
    // Bind opens no transaction, and a parameter may be 'now'.
    if (this.#block === undefined && !this.#isRunning) this.runner.setup.beginStatement();
    return this.runner.setup.environment(this.#block);
  }

  get replication(): SqlSession["replication"] {
    return replicationOf(this, async (work) => await this.#call(work));
  }

  get subscriptions(): SqlSession["subscriptions"] {
    return subscriptionsOf(this, async (work) => await this.#call(work));
  }

  get idleLimitMs(): number {
    const { idleMs, idleInTransactionMs } = this.settings.timeouts;
    return this.transaction === "none" ? idleMs : (this.#block?.idleLimitMs ?? idleInTransactionMs);
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  endPooledUse(): boolean {
    const { prepared, portals, channels, advisoryLocks, runner } = this;
    this.sequenceValues.clear();
    const hasObjects = prepared.size > (prepared.has("") ? 1 : 0) || portals.size > 0 || channels.size > 0;
    return (
      hasObjects || this.#settings.isChanged || advisoryLocks.holdsAny || !runner.setup.temporary.committed.isEmpty
    );
  }

  get settings(): SessionSettings {
    return this.#block?.state.settings ?? this.#settings;
  }

  set settings(settings: SessionSettings) {
    this.#memory.growSettings(settings.bytes);
    if (this.#block === undefined) this.#settings = settings;
    else this.#block.state = { ...this.#block.state, settings };
    this.report();
  }

  get block(): TransactionBlock | undefined {
    return this.#block;
  }

  get isInBlock(): boolean {
    return this.#queries.isInScript || this.#block?.isExplicit === true || this.runner.routines.isRunning;
  }

  /** SET ROLE and SECURITY DEFINER lower or change privileges, so they must not retain the client's buckets. */
  buckets(): SqlBuckets {
    const { user, roles, services, permissions, activity } = this;
    if (services.buckets === undefined) throw notSupported("a bucket on this server");
    if (roles.isClientUser) return services.buckets({ permissions, connection: activity.client });
    const message = `permission denied to use buckets as role "${user}"`;
    if (user === roles.login)
      throw new SqlError("42501", message, { hint: "Use node.sql, or connect to the node's port with a password." });
    throw new SqlError("42501", message, {
      detail: `Bucket permissions belong to the user who logged in, "${roles.login}".`,
      hint: roles.isRestricted
        ? `A materialized view is refreshed as its owner. Connect as "${user}", or change the owner.`
        : "Use RESET ROLE, or move the statement out of the SECURITY DEFINER function.",
    });
  }

  /** As in PostgreSQL, a change of `transaction_timeout` starts or stops the timer, but does not restart it. */
  #watchTransaction(): void {
    const limitMs = this.#block === undefined ? 0 : this.settings.timeouts.transactionMs;
    if (limitMs > 0) {
      this.#transactionTimer ??= this.services.clock.timer(limitMs, () =>
        this.terminate(new SqlError("25P04", "terminating connection due to transaction timeout")),
      );
    } else {
      this.#transactionTimer?.cancel();
      this.#transactionTimer = undefined;
    }
  }

  report(): void {
    this.valueSettings.update();
    this.#watchTransaction();
    if (this.#reportedSettings === this.settings) return;
    this.#reportedSettings = this.settings;
    for (const name of reportedSettings) {
      const value = this.settings.get(name);
      if (this.#reported.get(name) === value) continue;
      this.#reported.set(name, value);
      this.listener.setting(name, value);
    }
  }

  // Transactions

  begin(isExplicit = false): TransactionBlock {
    // After a disconnect, the rest of a query must not start a new transaction without the first part.
    this.#checkOpen();
    const open = this.#block;
    if (open !== undefined) {
      if (isExplicit) open.isExplicit = true;
      return open;
    }
    const settings = this.#settings;
    this.#block = this.runner.setup.newBlock(settings, isExplicit);
    this.#watchTransaction();
    return this.#block;
  }

  restartBlock(level: IsolationLevel, past?: PastSnapshot): void {
    const before = this.begin();
    before.transaction.rollBack(); // it has done nothing
    this.#block = this.runner.setup.newBlock(before.state.settings, before.isExplicit, level, past);
    this.#block.isReadOnly = before.isReadOnly || past !== undefined;
    this.#block.isDeferrable = before.isDeferrable;
    this.#block.state = before.state; // NOTIFY does not count as a query
  }

  alsoCancel(transaction: SqlTransaction): void {
    this.#checkOpen();
    this.#otherTransaction = transaction;
  }

  commit(gid?: string): MaybePromise<"committed" | "rolled-back"> {
    this.roles.checkOwnUser();
    this.#checkOpen();
    const block = this.#block;
    if (block === undefined) {
      this.#closeUnheld();
      return "committed";
    }
    if (block.isFailed) {
      this.rollBack();
      return "rolled-back";
    }
    let committed: MaybePromise<void>;
    try {
      committed = this.runner.commit(block, gid);
    } catch (thrown) {
      return this.#commitFailed(thrown);
    }
    if (!(committed instanceof Promise)) return this.#committed(block);
    return committed.then(() => this.#committed(block), this.#commitFailed);
  }

  readonly #commitFailed = (thrown: unknown): never => {
    const error = withoutHiddenRows(thrown, this); // before the rollback undoes SET LOCAL ROLE
    this.rollBack();
    this.services.notifications.settle(this);
    throw error;
  };

  #committed(block: TransactionBlock): MaybePromise<"committed"> {
    this.services.transactionIds.release(block.transaction, block.transaction.hasWritten);
    this.activity.counts.commits++;
    if (this.#queries.isInScript || this.runner.routines.isRunning) this.#hasCommitted ||= block.hasEffects;
    this.#end(block.state.settings);
    const { channels } = block.state;
    if (channels !== undefined) {
      this.channels.clear();
      for (const channel of channels) this.channels.add(channel);
      this.services.notifications.settle(this);
    }
    if (block.state.notifications.length === 0) return "committed";
    return andThen(this.services.notifications.deliver(this), () => "committed");
  }

  rollBack(countedAs: "commits" | "rollbacks" = "rollbacks"): void {
    const block = this.#block;
    if (block === undefined) return this.#closeUnheld();
    block.transaction.rollBack();
    this.sequenceValues.rollBack(block.state.draft);
    this.services.transactionIds.release(block.transaction);
    this.activity.counts[countedAs]++;
    this.closePortals(block.portals); // including cursors WITH HOLD
    this.#end(this.#settings); // settings roll back too
  }

  #end(settings: SessionSettings): void {
    this.#block = undefined;
    this.advisoryLocks.unpin(0);
    this.#settings = settings.withoutLocal();
    if (this.portals.size > 0) this.#closeUnheld();
    this.report();
  }

  /** Also called outside a transaction: Bind starts none here, but its portal must close when PostgreSQL's would. */
  #closeUnheld(): void {
    for (const portal of this.portals.values()) if (!portal.isHeld) this.#dropPortal(portal);
  }

  closePortals(since: number): void {
    for (const portal of this.portals.values()) if (portal.number > since) this.#dropPortal(portal);
  }

  #dropPortal(portal: Portal): void {
    this.portals.delete(portal.name);
    this.cursors.delete(portal.name);
    if (!portal.isDone) portal.close().catch(() => undefined); // its rows are no longer needed
  }

  #dropUnnamedPortal(): void {
    const unnamed = this.portals.get("");
    if (unnamed !== undefined) this.#dropPortal(unnamed);
  }

  // Calls

  call(call: StatementCall): MaybePromise<SqlResult> | undefined {
    return this.#messagesSinceMs === undefined ? this.#calls.call(call) : undefined;
  }

  query(text: string): AsyncIterable<SqlResult> {
    return this.#queries.run(text);
  }

  queryCached(text: string): MaybePromise<SqlResult | AsyncIterable<SqlResult>> | undefined {
    return this.#queries.runCached(text);
  }

  #endQuery(): void {
    if (this.#block === undefined) this.#closeUnheld();
    else if (!this.#block.isExplicit) this.rollBack(); // the caller stopped early, or a statement failed
    this.#ended();
  }

  async abortable<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    this.check();
    const waiting = new AbortController();
    this.#waiting = waiting;
    try {
      return await work(waiting.signal);
    } finally {
      this.#waiting = undefined;
    }
  }

  async prepare(name: string, text: string, parameterTypes: readonly number[]): Promise<StatementDescription> {
    this.#beginMessages();
    return await this.#call(() => prepareStatement(this, { name, text, parameterTypes }));
  }

  describeStatement(name: string): StatementDescription {
    this.#beginMessages();
    return this.#callSync(() => this.preparedStatement(name).description);
  }

  async refreshParameters(name: string): Promise<void> {
    await this.#call(() => refreshParameters(this, name));
  }

  preparedStatement(name: string): Prepared {
    const found = this.prepared.get(name);
    if (found !== undefined) return found;
    const what = name === "" ? "unnamed prepared statement" : `prepared statement "${name}"`;
    throw new SqlError("26000", `${what} does not exist`, { routine: "FetchPreparedStatement" });
  }

  bind(
    portal: string,
    statement: string,
    parameters: readonly SqlValue[],
    formats?: readonly number[],
  ): Promise<void> | undefined {
    const before = this.portals.get(portal);
    const message = { portal, statement, parameters, formats };
    const isCharged = isChargedPortal(this, message);
    this.#beginMessages();
    this.#callSync(() => bindPortal(this, message, isCharged));
    return before === undefined || before.isDone ? undefined : Promise.resolve(this.#call(() => before.close()));
  }

  formatsOf(portal: string): readonly number[] {
    return this.portals.get(portal)?.formats ?? [];
  }

  describePortal(name: string): readonly ResultColumn[] | undefined {
    this.#beginMessages();
    return this.#callSync(() => portalColumns(this, this.portal(name)));
  }

  portal(name: string): Portal {
    const found = this.portals.get(name);
    if (found !== undefined) return found;
    throw new SqlError("34000", `portal "${name}" does not exist`);
  }

  execute(name: string, rowsMax: number, isSyncNext = false, options?: ExecuteOptions): MaybePromise<SqlResult> {
    return runCoroutine(this.#execute(name, rowsMax, isSyncNext, options));
  }

  *#execute(name: string, rowsMax: number, isSyncNext: boolean, options?: ExecuteOptions): Coroutine<SqlResult> {
    this.#start();
    this.#messagesSinceMs = undefined;
    const watch = this.#enter();
    let result: SqlResult;
    let portal: Portal | undefined;
    try {
      if (this.#elapsedMs > 0) this.budget.checkTimeout();
      portal = this.portal(name);
      if (portal.isStarted) portal = yield* awaited(resumePortal(this, portal, rowsMax));
      else {
        const { prepared, parameters } = portal;
        if (prepared?.statement === undefined) return { type: "empty" };
        const { statement, parameterTypes, description } = prepared;
        this.checkNotFailed(statement);
        portal.isFailed = portal.isActive = true; // until it has started
        this.activity.begin(prepared.text);
        const run = this.activity.run(statement, {
          index: 0,
          parameters,
          parameterTypes,
          mayCommit: isSyncNext && rowsMax === 0,
          described: description,
          reread: options?.reread,
          limits: options?.limits,
          rowsRequested: rowsMax === 0 ? undefined : rowsMax,
          formats: portal.formats,
          skipsPoint: this.#calls.takeMiss(),
        });
        portal.start(run instanceof Promise ? yield* awaited(run) : run);
        if (this.#isClosed) {
          yield* awaited(portal.close()); // `close` found it before it had a query
          this.#checkOpen();
        }
      }
      result = portal.result(rowsMax, this.#guardRows);
    } catch (error) {
      throw this.#errorOf(error);
    } finally {
      if (portal !== undefined) portal.isActive = false;
      const left = this.#leave(watch);
      if (left !== undefined) yield* awaited(left);
      this.#ended();
    }
    if (result.type === "done" || result.type === "empty") return result;
    this.#isRunning = result.type !== "rows" || result.all === undefined;
    this.#idleTimer?.cancel();
    return result;
  }

  async closeStatement(name: string): Promise<void> {
    await this.#call(() => Promise.resolve(void this.prepared.delete(name)));
  }

  async closePortal(name: string): Promise<void> {
    await this.#call(async () => {
      const portal = this.portals.get(name);
      this.portals.delete(name);
      this.cursors.delete(name);
      await portal?.close();
    });
  }

  sync(): MaybePromise<void> {
    this.#messagesSinceMs = undefined;
    this.budget.strings.clear();
    if (this.#settled !== undefined) return void (this.#settled = undefined);
    if (this.#block !== undefined && !this.#block.isExplicit) return this.#call(() => this.#endImplicit());
    if (this.#block === undefined && this.portals.size > 0) this.#closeUnheld();
    return this.#callSync(() => undefined);
  }

  #endImplicit(): MaybePromise<void> {
    if (this.#block !== undefined && !this.#block.isExplicit) return andThen(this.commit(), () => undefined);
  }

  checkNotFailed(statement: ParsedStatement | undefined): void {
    if (this.#block?.isFailed === true && statement !== undefined && !endsFailure(statement)) throw transactionFailed();
  }

  utility(statement: ParsedStatement, options: RunOptions): MaybePromise<StatementRun> {
    return runUtility(this, statement, options);
  }

  #checkOpen(): void {
    this.roles.checkLogin();
    if (!this.#isClosed) return;
    throw this.#terminated ?? new SqlError("57P01", "terminating connection due to administrator command");
  }

  #start(): void {
    this.roles.checkOwnUser();
    this.#checkOpen();
    this.#idleTimer?.cancel();
    this.#isRunning = true;
    this.#isCancelled = false;
    this.#settled = undefined;
    this.#otherTransaction = undefined;
    this.#hasCommitted &&= this.#block?.isExplicit === false; // Sync commits the last transaction of a routine
    if (this.#block !== undefined) this.#block.rowsSincePause = 0; // the protocol yields between calls
    this.#beginBudget();
  }

  #beginMessages(): void {
    if (this.settings.timeouts.statementMs > 0) this.#messagesSinceMs ??= this.services.clock.monotonicMs();
  }

  #beginBudget(): void {
    const sinceMs = this.#messagesSinceMs;
    this.#elapsedMs = sinceMs === undefined ? 0 : this.services.clock.monotonicMs() - sinceMs;
    this.budget.begin(this.settings.timeouts.statementMs, this.#elapsedMs);
  }

  /** Called when the client has its response. Starts the idle timer, so that a lost client cannot keep locks. */
  #ended(): void {
    this.#isRunning = false;
    this.activity.end();
    if (this.#isClosed) return;
    if (this.#block === undefined && this.portals.size === 0) this.budget.release();
    const { idleMs, idleInTransactionMs } = this.settings.timeouts;
    const limitMs = this.#block === undefined ? idleMs : (this.#block.idleLimitMs ?? idleInTransactionMs);
    this.#idleTimer?.cancel();
    this.#idleTimer =
      limitMs === 0
        ? undefined
        : this.services.clock.timer(limitMs, () => this.terminate(idleTimeout(this.#block !== undefined)));
  }

  #call<T>(work: () => MaybePromise<T>): MaybePromise<T> {
    return runCoroutine(this.#callSteps(work));
  }

  *#callSteps<T>(work: () => MaybePromise<T>): Coroutine<T> {
    this.#start();
    if (this.#block === undefined) this.runner.setup.beginStatement(); // the call may open a transaction
    try {
      return yield* this.#guarded(work);
    } finally {
      this.#ended();
    }
  }

  #callSync<T>(work: () => T): T {
    this.#start();
    try {
      return work();
    } catch (error) {
      throw this.#errorOf(error);
    } finally {
      this.#ended();
    }
  }

  guarded<T>(work: () => MaybePromise<T>): MaybePromise<T> {
    return runCoroutine(this.#guarded(work));
  }

  *#guarded<T>(work: () => MaybePromise<T>): Coroutine<T> {
    const watch = this.#enter();
    try {
      const result = work();
      return result instanceof Promise ? yield* awaited(result) : result;
    } catch (error) {
      throw this.#errorOf(error);
    } finally {
      const left = this.#leave(watch);
      if (left !== undefined) yield* awaited(left);
    }
  }

  #enter(): Watch {
    this.#checkOpen();
    const limitMs = this.settings.timeouts.statementMs;
    const leftMs = Math.max(0, limitMs - this.#elapsedMs);
    const timer = limitMs === 0 ? undefined : this.services.clock.timer(leftMs, () => this.#timeOut());
    return { timer, steps: stepsSpent() };
  }

  #leave({ timer, steps }: Watch): MaybePromise<void> {
    timer?.cancel();
    this.#isTimedOut = false;
    // Planning can be slow even for a short statement, and the next message may already be queued.
    return andThen(this.advisoryLocks.settled(), () =>
      this.budget.isDue || stepsSpent() - steps > STEPS_MAX / 20 ? this.budget.pause() : undefined,
    );
  }

  #errorOf(thrown: unknown): SqlError {
    const error = this.#failWith(thrown);
    return this.#hasCommitted ? afterCommit(error) : error;
  }

  #failWith(thrown: unknown): SqlError {
    const error = withoutHiddenRows(afterWrites(thrown), this); // COPY receives its rows outside the retry loop
    // Before the rollback undoes SET LOCAL
    const hasTimeout = this.budget.hasTimeout || this.settings.timeouts.statementMs > 0;
    this.fail();
    if (isCoreError(error)) return hasTimeout ? storageError(error) : withoutTimeout(storageError(error));
    if (!(error instanceof SqlError)) return limitErrorOf(error) ?? internalError(this, error);
    // A transaction that had not started yet ends with a cancellation.
    const interruption = hasState(error, "57014", "25P02") ? this.#interruption() : undefined;
    return interruption ?? (hasTimeout ? error : withoutTimeout(error));
  }

  /** The statement may be waiting for a lock. If it is between two calls, its next call fails (`check`). */
  #timeOut(): void {
    this.#isTimedOut = true;
    this.#endWaiting();
  }

  #endWaiting(): void {
    this.#waiting?.abort();
    this.runner.points.interrupt();
    this.#block?.transaction.cancel();
    this.#otherTransaction?.cancel();
  }

  fail(): void {
    this.#messagesSinceMs = undefined;
    this.drawnValues.clear();
    const block = this.#block;
    if (block === undefined) this.#closeUnheld();
    else if (block.isExplicit) this.advisoryLocks.unpin(block.fail().advisoryPins ?? 0);
    else this.rollBack();
  }

  readonly #guardRows: RowGuard = async (next) => {
    let rows: readonly SqlRow[] | undefined;
    try {
      rows = await this.guarded(next);
      return rows;
    } finally {
      if (rows === undefined) this.#isRunning = this.#queries.isRunning;
    }
  };

  check(): void {
    const interruption = this.#interruption();
    if (interruption !== undefined) throw interruption;
  }

  /** Fails if the session is closed. */
  #interruption(): SqlError | undefined {
    this.#checkOpen();
    if (this.#isCancelled) return cancelledByUser();
    return this.#isTimedOut ? statementTimeout() : undefined;
  }

  cancel(): void {
    this.cancelRequests++;
    if (!this.#isRunning) return;
    this.#isCancelled = true;
    this.#endWaiting();
  }

  terminate(error: SqlError): void {
    if (this.#isClosed) return;
    this.#terminated = error;
    void this.close();
    this.listener.terminated?.(error);
  }

  abandon(why: string): void {
    if (!this.#isClosed) this.terminate(internalError(this, new Error(why)));
  }

  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#idleTimer?.cancel();
    this.#isCancelled = true;
    this.#waiting?.abort();
    this.runner.points.interrupt();
    this.rollBack(); // first, because a portal may wait for a lock
    this.#otherTransaction?.rollBack(); // otherwise it would acquire its advisory lock later and never release it
    this.advisoryLocks.close();
    this.#closed();
    for (const portal of this.portals.values()) await portal.close().catch(() => undefined);
    this.portals.clear();
    if (this.services.threads !== undefined) await this.services.threads.closeQueriesOf(this);
    this.budget.close();
    this.budget.strings.clear();
    this.#memory.close();
    await dropTemporarySlots(this);
    await this.advisoryLocks.settled();
  }
}
