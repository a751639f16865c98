/**
 * Sets up the statements of a session: the transaction, the catalog at their snapshot, the value environment, and the
 * execution that combines them.
 * Leaves  running them to `statement-runner.ts`.
 */

import type { Node, RangeVar } from "@pgsql/types";
import type { Timestamp } from "../../base/timestamp.ts";
import { newSessionId } from "../../database/liveness.ts";
import { transactionsAt } from "../../database/past-reads.ts";
import type { IsolationLevel } from "../../txn/transaction-service.ts";
import type { SqlBuckets } from "../buckets/sql-buckets.ts";
import type { Catalog } from "../catalog/catalog.ts";
import { type CatalogDraft, rebased } from "../catalog/catalog-draft.ts";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import { DdlRestart } from "../catalog/ddl-locks.ts";
import { withNewestPrivileges } from "../catalog/newest-privileges.ts";
import type { Table } from "../catalog/relation.ts";
import { searchPathIn, TemporarySchema } from "../catalog/temporary-objects.ts";
import { nameOfRange } from "../ddl/ddl-context.ts";
import { ChangeWork } from "../dml/change-work.ts";
import { loopOptionsOf } from "../query/loops/loop-options.ts";
import { type PlanContext, RowChanged } from "../query/query-plan.ts";
import { concurrentUpdate, hasState, isRaised, SqlError } from "../sql-error.ts";
import { CursorRows } from "../state/cursor-rows.ts";
import { PendingNotifications } from "../state/pending-notifications.ts";
import type { SessionSettings } from "../state/settings.ts";
import { type BlockState, type PastSnapshot, TransactionBlock } from "../state/transaction-block.ts";
import { type PointReads, stopProgram } from "../storage/point-reads.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import { SqlTransaction, type SqlTransactionOptions } from "../storage/sql-transaction.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { builtinTypes } from "../values/type-registry.ts";
import { CatalogHeaderRow } from "./catalog-header.ts";
import { SessionNames } from "./catalog-names.ts";
import { CatalogOutdated, CheckedStatement } from "./checked-statement.ts";
import { relationCounters } from "./cluster-activity.ts";
import { referencesTo } from "./child-references.ts";
import { nextRandom } from "./seeded-random.ts";
import type { NestedPrograms, SessionContext, SessionExecution, StatementServices } from "./session-context.ts";
import { type InnerStatements, type PointSession, StatementChanges } from "./statement-changes.ts";
import { formatSetting, knownSetting, pastIsReadOnly } from "./transaction-settings.ts";
import { microsOfTimestamp } from "./wall-micros.ts";

/** The parts of the environment that do not change between statements. */
interface FixedEnvironment extends Pick<SqlEnvironment, "clock" | "types" | "names"> {
  /** Its identity changes with the settings and the current user. */
  readonly path: readonly string[];
  readonly catalog: CatalogVersion | undefined;
}

/** The parts of an execution that the runs of a session's point programs share. */
export interface PointFrame extends PointSession {
  readonly reads: PointReads;
  readonly statement: SqlStatement;
  readonly admit: NonNullable<SessionExecution["admit"]>;
  readonly changes: PointSession["changes"] & NestedPrograms;
}

/** The maximum number of attempts of a statement, not counting those that `Attempts` exempts. */
export const ATTEMPTS_MAX = 50;
const PLANNED_ROWS_BYTES = 1_024;
/** sql-budget/time-slice */
const TABLE_WORK = 50_000;

/**
 * Counts the attempts of a statement. A retry is exempt if another transaction committed a change to a row or to the
 * catalog. Like lock waits, such retries are limited only by `statement_timeout` and cancellation.
 */
export class Attempts {
  #count = 0;
  #version: number | undefined;

  /** `catalog`: the newest version that this node has cached. */
  allowsAnother(error: unknown, catalog: CatalogVersion | undefined): boolean {
    if (error instanceof RowChanged) return true;
    if (error instanceof DdlRestart) return true;
    const isNewer = error instanceof CatalogOutdated && catalog?.version !== this.#version;
    this.#version = catalog?.version;
    return isNewer || ++this.#count < ATTEMPTS_MAX;
  }
}

export class StatementSetup {
  readonly #session: SessionContext;
  readonly #inner: InnerStatements & Pick<StatementServices, "routines">;
  readonly header: CatalogHeaderRow;
  readonly temporary: TemporarySchema;
  #fixed: FixedEnvironment | undefined;
  /** Most transactions of a session begin with the same state and options. */
  #firstState: BlockState | undefined;
  #options: SqlTransactionOptions | undefined;
  /** A point program has verified the catalog before it runs. */
  #pointChecked: CheckedStatement | undefined;
  /** As in PostgreSQL, all statements of a simple query have the same. */
  #statementTimestamp = 0n;
  readonly #seededRandom = (): number | undefined => nextRandom(this.#session);
  readonly #setting = (name: string, isOptional: boolean): string | undefined =>
    isOptional ? knownSetting(this.#session, name) : formatSetting(this.#session, name);
  readonly #pause = (): Promise<void> | undefined => this.#session.budget.pause();
  readonly #buckets = (): SqlBuckets => this.#session.buckets();
  readonly #currentKey = (name: string, table: Table): SqlValue => {
    const { cursors, portals, roles } = this.#session;
    const cursor = portals.has(name) ? cursors.get(name) : undefined;
    if (cursor === undefined) throw new SqlError("34000", `cursor "${name}" does not exist`);
    roles.checkCursor(cursor.portal);
    return cursor.currentKey(table, this.#session.block?.state.movedRows);
  };

  constructor(session: SessionContext, inner: InnerStatements & Pick<StatementServices, "routines">) {
    this.#session = session;
    this.#inner = inner;
    this.header = new CatalogHeaderRow(session.database.oid, session.services.leases);
    const { cluster, node, random } = session.services;
    this.temporary = new TemporarySchema(() => ({ cluster, node, session: newSessionId(random) }));
  }

  now(): bigint {
    return this.#session.services.sqlClock.now();
  }

  /** Returns the current time. A statement shares its start with a transaction that its Parse message has opened. */
  beginStatement(): bigint {
    const { block } = this.#session;
    const now = this.now();
    this.#statementTimestamp = block?.isUntouched === true ? block.startedAt : now;
    return now;
  }

  newBlock(
    settings: SessionSettings,
    isExplicit: boolean,
    level: IsolationLevel = settings.level("default_transaction_isolation"),
    past?: PastSnapshot,
  ): TransactionBlock {
    return new TransactionBlock({
      transaction: this.transaction(level, past?.at),
      level,
      past,
      startedAt: this.#inner.routines.isRunning ? this.now() : this.#statementTimestamp, // COMMIT in a procedure
      isExplicit,
      isReadOnly: settings.isOn("default_transaction_read_only"),
      state: this.#stateWith(settings),
    });
  }

  #stateWith(settings: SessionSettings): BlockState {
    const temporary = this.temporary.committed;
    if (this.#firstState?.settings === settings && this.#firstState.temporary === temporary) return this.#firstState;
    return (this.#firstState = {
      settings,
      draft: undefined,
      temporary,
      notifications: PendingNotifications.none,
      channels: undefined,
      deferredChecks: [],
      lockedTables: new Set(),
      constraintModes: new Map(),
    });
  }

  transaction(level: IsolationLevel, at?: Timestamp): SqlTransaction {
    const { transactions } = this.#session.services;
    if (this.#options?.level !== level) this.#options = this.#optionsOf(level);
    const service = at === undefined ? transactions : transactionsAt(transactions, at, pastIsReadOnly);
    return new SqlTransaction(service, this.#options);
  }

  #optionsOf(level: IsolationLevel): SqlTransactionOptions {
    const session = this.#session;
    return {
      level,
      lockTimeoutMs: () => session.settings.number("lock_timeout"),
      check: () => session.check(),
      pause: session.services.pause,
      plainRows: session.services.plainRows,
      batchSizes: session.services.batchSizes,
      tabletStarts: (range) => session.services.placement?.(range).map(({ from }) => from) ?? [],
      scanThreads: session.services.scanThreads,
      waits: session.advisoryLocks,
      budget: session.budget,
      temporaryFiles: session.services.temporaryFiles(session.budget.account),
      kernels: session.services.kernels,
    };
  }

  /** An earlier result of `environment`, for the running statement. The transaction does not read the past. */
  withTimestamps(environment: SqlEnvironment, block: TransactionBlock | undefined): SqlEnvironment {
    const statementTimestamp = this.#statementTimestamp;
    return { ...environment, transactionTimestamp: block?.startedAt ?? statementTimestamp, statementTimestamp };
  }

  environment(block: TransactionBlock | undefined, catalog?: CatalogVersion): SqlEnvironment {
    const { services, valueSettings, roles } = this.#session;
    const { path } = roles;
    const known = catalog ?? this.newestCatalog(block);
    if (this.#fixed?.path !== path || this.#fixed.catalog !== known) {
      this.#fixed = {
        path,
        catalog: known,
        clock: () => this.now(),
        types: known?.types ?? builtinTypes,
        names: new SessionNames(
          known,
          searchPathIn(known, path),
          () => this.#session.roles.catalog.list().map(({ name }) => name),
          this.#session.database.name,
          () => this.#session.roles.authority,
        ),
      };
    }
    const { clock, types, names } = this.#fixed;
    const { timeZones, random, kernels } = services;
    // All tasks of a job must see the same time (query-input/one-snapshot).
    const pastTimestamp = block?.past && microsOfTimestamp(block.past.at);
    const statementTimestamp = pastTimestamp ?? this.#statementTimestamp;
    const transactionTimestamp = pastTimestamp ?? block?.startedAt ?? statementTimestamp;
    return {
      transactionTimestamp,
      statementTimestamp,
      clock,
      settings: valueSettings.update(),
      timeZones,
      random,
      kernels,
      types,
      names,
      budget: this.#session.budget,
      setting: this.#setting,
      seededRandom: this.#seededRandom,
      hasOlderNodes: !services.store.hasNewerBuiltins,
    };
  }

  /** The search path. `pg_catalog` comes first unless the setting lists it. */
  get path(): readonly string[] {
    const { roles, block } = this.#session;
    return (block?.state.temporary ?? this.temporary.committed).isEmpty
      ? roles.path
      : searchPathIn(this.newestCatalog(block), roles.path);
  }

  /** The newest version that this node has cached, with the changes of the transaction and the temporary objects. */
  newestCatalog(block?: TransactionBlock): CatalogVersion | undefined {
    const { services, database } = this.#session;
    if (block?.past !== undefined) return block.past.catalog;
    const shared = block?.state.draft?.catalog ?? services.store.newest(database.oid);
    return shared && (block?.state.temporary ?? this.temporary.committed).over(shared);
  }

  knownCatalog(block: TransactionBlock): CatalogVersion | undefined {
    const { draft, temporary } = block.state;
    const snapshot = block.level === "read-committed" ? undefined : (draft?.base ?? block.catalog);
    return snapshot === undefined ? this.newestCatalog(block) : temporary.over(this.#withPrivileges(block, snapshot));
  }

  #withPrivileges({ state }: TransactionBlock, snapshot: CatalogVersion): CatalogVersion {
    const { services, database } = this.#session;
    return withNewestPrivileges(state.draft?.catalog ?? snapshot, snapshot, services.store.newest(database.oid));
  }

  /** newest-privileges/each-statement. Returns undefined if there is nothing to wait for. */
  refreshPrivileges(): Promise<void> | undefined {
    const { block, roles } = this.#session;
    if (block === undefined || block.level === "read-committed" || block.past !== undefined) return undefined;
    const mayHaveSnapshot = block.isUsed || block.catalog !== undefined;
    return mayHaveSnapshot && !roles.authority.isSuperuser && !this.#hasNewest() ? this.loadNewest() : undefined;
  }

  #hasNewest(): boolean {
    const { services, database } = this.#session;
    return this.header.lease(services.store.newest(database.oid)?.version) !== undefined;
  }

  async catalog(block: TransactionBlock): Promise<CatalogVersion> {
    const { services, database } = this.#session;
    const known = this.knownCatalog(block);
    return known ?? block.state.temporary.over(await services.store.load(database.oid, block.transaction.statement()));
  }

  context(block: TransactionBlock, catalog: CatalogVersion, parameterTypes: readonly number[]): PlanContext {
    const { user, database, services } = this.#session;
    const { authority } = this.#session.roles;
    return {
      catalog,
      statistics: services.analyzer.statistics(database.oid),
      counters: relationCounters(this.#session),
      unscannableIndexes: block.state.draft?.unscannableIndexes,
      searchPath: searchPathIn(catalog, authority.usablePath(catalog, this.#session.roles.path)),
      environment: this.environment(block, catalog),
      parameterTypes,
      sessionFunctions: services.system.functions,
      findVirtualTable: services.system.findTable,
      hasNewerBuiltins: services.store.hasNewerBuiltins,
      user,
      authority,
      database: database.name,
      databaseOid: database.oid,
    };
  }

  /** Loads the current catalog, including changes that another node has just committed. */
  async current(block: TransactionBlock): Promise<CatalogVersion> {
    const { services, database } = this.#session;
    if (block.past !== undefined) return block.past.catalog;
    if (block.state.draft !== undefined)
      return block.state.temporary.over(await this.#currentDraft(block, block.state.draft));
    const statement = block.transaction.statement();
    const known = services.store.newest(database.oid);
    const checked = known && new CheckedStatement(statement, { header: this.header, version: known.version });
    const isLeased = known !== undefined && (await checked?.checkByLease()) === true;
    const found = isLeased ? known : await services.store.load(database.oid, statement);
    if (block.level === "read-committed") return block.state.temporary.over(found);
    block.catalog = found; // fixed by the snapshot, whatever other sessions load
    return block.state.temporary.over(this.#withPrivileges(block, found));
  }

  /**
   * As `current`, for a description. At READ COMMITTED a lease suffices without a timestamp: if it had expired
   * unnoticed, the execution would find that, as after DDL that follows the description.
   */
  async forDescription(block: TransactionBlock): Promise<CatalogVersion> {
    const isLeased = block.level === "read-committed" && block.state.draft === undefined && this.#hasNewest();
    return (isLeased ? this.knownCatalog(block) : undefined) ?? (await this.current(block));
  }

  /** catalog/validated-draft. The transaction's own statements would also read its uncommitted objects. */
  async #currentDraft(block: TransactionBlock, draft: CatalogDraft): Promise<CatalogVersion> {
    const { services, database } = this.#session;
    if (block.level !== "read-committed") return this.#withPrivileges(block, draft.base);
    const current = rebased(draft, await services.store.current(database.oid));
    if (current !== draft && block.state.draft === draft) block.state = { ...block.state, draft: current };
    return current.catalog;
  }

  /**
   * routines/current-catalog. Expressions without a query use the node's newest catalog, and do not verify it. So a
   * routine loads it where PostgreSQL would see a change: after a transaction has ended, and after an advisory lock.
   */
  async loadNewest(): Promise<void> {
    const { services, database } = this.#session;
    if (!this.#hasNewest()) await services.store.current(database.oid);
  }

  /** For statements without a plan: retries `work` if the catalog changes before its first read. */
  async withCurrent<T>(block: TransactionBlock, work: (catalog: CatalogVersion) => Promise<T>): Promise<T> {
    for (const attempts = new Attempts(); ;) {
      try {
        return await work(await this.current(block));
      } catch (error) {
        if (!(error instanceof CatalogOutdated)) throw error;
        if (!attempts.allowsAnother(error, this.knownCatalog(block))) throw afterWrites(error);
      }
    }
  }

  relation(catalog: Catalog, range: RangeVar | undefined): ReturnType<Catalog["relation"]> {
    if (range?.schemaname !== undefined) this.#session.roles.authority.requireUsage(catalog, range.schemaname);
    return this.uncheckedRelation(catalog, range);
  }

  /** Does not require USAGE on the schema that `range` names. */
  uncheckedRelation(catalog: Catalog, range: RangeVar | undefined): ReturnType<Catalog["relation"]> {
    const { authority } = this.#session.roles;
    const path = range?.schemaname === undefined ? authority.usablePath(catalog, this.path) : [range.schemaname];
    return catalog.relation(range?.relname ?? "", path);
  }

  cursorRows(catalog: Catalog, query: Node): CursorRows | undefined {
    return CursorRows.of(query, (range) => {
      const relation = this.relation(catalog, range);
      return relation?.kind === "table" ? relation.oid : undefined;
    });
  }

  execution(
    block: TransactionBlock,
    catalog: CatalogVersion,
    parameters: readonly SqlValue[],
    given?: SqlStatement,
  ): SessionExecution {
    const session = this.#session;
    const { services, settings } = session;
    const statement = given ?? block.transaction.statement();
    const version = given !== undefined || block.past !== undefined ? undefined : catalog.baseVersion;
    const checked = new CheckedStatement(statement, { header: this.header, version });
    const environment = this.environment(block, catalog);
    return {
      environment,
      parameters,
      reads: checked,
      writes: checked,
      routines: this.#inner.routines,
      currentKey: this.#currentKey,
      buckets: this.#buckets,
      memoryBytesMax: settings.number("work_mem") * PLANNED_ROWS_BYTES,
      batchSizes: services.batchSizes,
      loops: loopOptionsOf(settings.get("althing.generated_loops")),
      check: this.watch(),
      temporaryFiles: services.temporaryFiles(session.budget.account),
      pause: this.#pause,
      session: new StatementChanges(this.#inner, services, { session, block, catalog, checked }),
      work: new ChangeWork(environment, (table) => referencesTo(catalog, table), catalog),
      owner: session,
      path: session.roles.path,
      block,
      catalog,
      statement,
      checked,
    };
  }

  /** The execution of one run of a point program. Whatever would wait or pause stops the program. */
  pointExecution(
    call: Pick<SessionExecution, "block" | "environment" | "parameters"> & { readonly catalog: CatalogVersion },
    frame: PointFrame,
  ): SessionExecution {
    const session = this.#session;
    const { block, catalog, environment, parameters } = call;
    const { statement } = frame;
    const checked = (this.#pointChecked ??= new CheckedStatement(statement, {
      header: this.header,
      version: undefined,
    }));
    const fixed = this.#fixed;
    return {
      environment,
      parameters,
      reads: statement,
      writes: statement,
      routines: this.#inner.routines,
      currentKey: stopProgram,
      memoryBytesMax: 0,
      check: stopProgram,
      session: new StatementChanges(this.#inner, session.services, { session, block, catalog, checked, point: frame }),
      work: new ChangeWork(environment, (table) => referencesTo(catalog, table), catalog),
      owner: session,
      path: fixed?.names === environment.names ? fixed.path : session.roles.path,
      block,
      catalog,
      statement,
      checked,
      point: frame.reads,
      admit: frame.admit,
      nested: frame.changes,
    };
  }

  /** sql-budget/time-slice */
  tablePace(): () => Promise<void> | undefined {
    const { budget } = this.#session;
    const check = this.watch();
    return () => {
      budget.spend(TABLE_WORK);
      if (!budget.isDue) return undefined;
      check();
      return budget.pause();
    };
  }

  /** Returns a check that throws 57014 after a cancel request or the statement timeout, which each fetch restarts. */
  watch(): () => void {
    const session = this.#session;
    return () => {
      session.check();
      session.budget.checkTimeout();
    };
  }
}

/** sql-session/safe-retry: after a write only the whole transaction can be retried, so the error becomes 40001. */
export function afterWrites(error: unknown): unknown {
  if (!(error instanceof RowChanged) && !(error instanceof CatalogOutdated)) return error;
  return concurrentUpdate({ cause: error });
}

/** Whether a statement can be retried after this error. `isSingleStatement`: it is its transaction's only statement. */
export function isRetryable(error: unknown, block: TransactionBlock, isSingleStatement: boolean): boolean {
  if (error instanceof CatalogOutdated) return true;
  if (error instanceof RowChanged) return block.level === "read-committed";
  return isSingleStatement && block.level === "read-committed" && hasState(error, "40001") && !isRaised(error);
}

export const missingRelation = (range: RangeVar | undefined): SqlError =>
  new SqlError("42P01", `relation "${nameOfRange(range)}" does not exist`);
