/**
 * The SQL server of one keyspace on one node: its sessions and their shared state.
 * Owns    cancel keys, and the caches of plans, sequence values and catalogs.
 * Leaves  each session to `session.ts`, and what all keyspaces share to `sql-host.ts`.
 */

import { BOOTSTRAP_ROLE } from "../../access/role-oids.ts";
import { isCoreError } from "../../base/errors.ts";
import { ChangeLogs } from "../../database/changes/change-logs.ts";
import { newSnapshot } from "../../database/held-snapshot.ts";
import type { BackgroundTask } from "../../ports/background-task.ts";
import { ownedDatabase } from "../catalog/acl.ts";
import { withdrawAbandoned } from "../catalog/announced-checks.ts";
import { CatalogLeases } from "../catalog/catalog-leases.ts";
import { CatalogStore, type SqlDatabase } from "../catalog/catalog-store.ts";
import { cleanDroppedStorages } from "../catalog/dropped-storages.ts";
import { MemoryRoles } from "../catalog/memory-roles.ts";
import { TEMPLATE_DATABASE } from "../catalog/template-database.ts";
import type { ActivityRequest, SessionCounts } from "../contract/activity.ts";
import type { ImportSession } from "../contract/import-session.ts";
import type { JobSession } from "../contract/job-session.ts";
import { outlineOf, type RelationOutline } from "../contract/outline.ts";
import type { SqlRestorer } from "../contract/sql-restore.ts";
import type { SqlServerOptions } from "../contract/sql-server-options.ts";
import type { SqlServer, SqlSession, SqlSessionOptions } from "../contract/sql-session.ts";
import type { DiffSource } from "../diff/database-diff.ts";
import { LogLanes } from "../dml/rewrite-log.ts";
import { refreshSessions, respond } from "../execution/cluster-activity.ts";
import { defaultEnvironment } from "../execution/default-environment.ts";
import { PlanCache } from "../execution/plan-cache.ts";
import { RowNumbers } from "../execution/row-numbers.ts";
import type { SessionContext, SharedServices } from "../execution/session-context.ts";
import { sessionCounts } from "../execution/session-reports.ts";
import { SqlClock } from "../execution/sql-clock.ts";
import { StatementCache } from "../execution/statement-cache.ts";
import { TransactionNumbers } from "../execution/transaction-numbers.ts";
import { wallMicros } from "../execution/wall-micros.ts";
import type { TemporaryFiles } from "../query/run/temporary-files.ts";
import { SqlRestore } from "../restore/sql-restore.ts";
import { LongTransactions } from "../services/long-transactions.ts";
import { NodeActivity } from "../services/node-activity.ts";
import { Notifications } from "../services/notifications.ts";
import { SequenceValues } from "../services/sequence-values.ts";
import { TransactionIds } from "../services/transaction-ids.ts";
import { SqlError } from "../sql-error.ts";
import { Analyzer } from "../statistics/analyzer.ts";
import { storageError } from "../storage/storage-errors.ts";
import { loadParser } from "../syntax/parse-statement.ts";
import { systemCatalog } from "../system/system-catalog.ts";
import { importSession } from "./import-session.ts";
import { IndexUpkeep } from "./index-upkeep.ts";
import { LocalJobSession } from "./job-session.ts";
import { Session } from "./session.ts";
import { isSessionOf } from "./session-id.ts";
import { SqlHost } from "./sql-host.ts";

/** createdb, `psql -l`, Django and other tools connect to it to create or list databases. */
const MAINTENANCE_DATABASE = "postgres";

export class LocalSqlServer implements SqlServer {
  readonly #services: SharedServices;
  readonly #sessions = new Map<number, Session>();
  readonly #tasks: readonly BackgroundTask[];
  readonly #longTransactions: LongTransactions;
  readonly #upkeep: IndexUpkeep;
  readonly #host: SqlHost;
  readonly #ownsHost: boolean;
  #temporaryFiles: TemporaryFiles | undefined;
  /** Why the branch has ended. */
  #end: SqlError | undefined;
  #ready: Promise<void> | undefined;

  constructor(options: SqlServerOptions, statements: StatementCache = new StatementCache(), host?: SqlHost) {
    const { transactions, clock, random } = options;
    const sessions = (): Iterable<Session> => this.#sessions.values();
    const leases = new CatalogLeases(options);
    const store = new CatalogStore(transactions, leases, options.features);
    const analyzer = new Analyzer({
      ...options,
      store,
      onVisited: (database, tables) => this.#upkeep.visit(database, tables),
      environmentOf: (catalog, budget) => defaultEnvironment(options, catalog, budget),
    });
    const plans = new PlanCache();
    const activity = new NodeActivity();
    this.#tasks = [
      analyzer.task,
      cleanDroppedStorages(options, transactions, (owner) =>
        owner.node === options.node
          ? ![...sessions()].some(({ runner }) => runner.setup.temporary.owns(owner))
          : owner.cluster !== options.cluster || options.isRemoved?.(owner.node) === true,
      ),
      withdrawAbandoned(options, transactions, store, [analyzer, plans, leases, activity]),
    ];
    this.#longTransactions = new LongTransactions(
      options,
      () => [...[...this.#sessions.values()].flatMap(({ block }) => block ?? []), ...analyzer.running],
      () => refreshSessions({ sessions, store }),
    );
    this.#host = host ?? new SqlHost(options);
    this.#ownsHost = host === undefined;
    const { roles = new MemoryRoles() } = options;
    this.#services = {
      ...options,
      roles,
      store,
      leases,
      analyzer,
      plans,
      statements,
      activity,
      sequences: new SequenceValues(transactions, clock, options.features),
      rowNumbers: new RowNumbers(clock, options.node, random),
      startedAt: wallMicros(clock),
      transactionNumbers: new TransactionNumbers(clock, options.node),
      transactionIds: new TransactionIds(transactions, clock),
      sqlClock: new SqlClock(clock),
      logLanes: new LogLanes(options.node, random),
      changeLogs: new ChangeLogs(transactions, options, options.changePages),
      threads: this.#host.threads,
      system: systemCatalog,
      temporaryFiles: (account) => this.#temporaryFiles?.of(account),
      notifications: new Notifications({ transactions, clock, random, sessions }),
      sessions,
    };
    this.#upkeep = new IndexUpkeep(this.#services, (session) => this.#open(session));
  }

  /** The server of a branch on the same node. It must be closed first. */
  forBranch(options: SqlServerOptions): LocalSqlServer {
    return new LocalSqlServer(options, undefined, this.#host);
  }

  /** Terminates all sessions with this error, and rejects later ones. */
  end(reason: SqlError): void {
    this.#end = reason;
    for (const session of this.#sessions.values()) session.terminate(reason);
  }

  async databases(): Promise<readonly string[]> {
    await this.#whenReady();
    return (await this.#services.store.databases()).map(({ name }) => name);
  }

  async outline(name: string): Promise<readonly RelationOutline[]> {
    await this.#whenReady();
    const { oid } = await this.#database(name);
    const { store, analyzer } = this.#services;
    await analyzer.open(oid);
    return outlineOf(await store.current(oid), analyzer.statistics(oid));
  }

  async restorer(): Promise<SqlRestorer> {
    await this.#whenReady();
    return new SqlRestore(this.#services);
  }

  open(options: SqlSessionOptions): Promise<SqlSession> {
    return this.#open(options);
  }

  /** For `diff/database-diff.ts`. */
  async diffSource(): Promise<DiffSource> {
    await this.#whenReady();
    return { transactions: this.#services.transactions, open: (options) => this.#open(options) };
  }

  async openForJob(options: SqlSessionOptions): Promise<JobSession> {
    return new LocalJobSession(await this.#open({ ...options, isJob: true }));
  }

  async openForImport(options: SqlSessionOptions): Promise<ImportSession> {
    return importSession(await this.#open(options));
  }

  async #open(options: SqlSessionOptions): Promise<Session> {
    await this.#whenReady();
    const database = await this.#database(options.database);
    await this.#services.analyzer.open(database.oid);
    if (this.#end !== undefined) throw this.#end;
    const processId = this.#host.newId();
    const session = new Session(this.#services, database, options, {
      processId,
      cancelKey: this.#services.random.below(2 ** 31),
      closed: () => {
        this.#sessions.delete(processId);
        this.#host.sessions.delete(processId);
      },
    });
    try {
      checkAdmission(session, this.#sessions.values(), options.requiresRole === true);
    } catch (error) {
      await session.close();
      throw error;
    }
    this.#sessions.set(processId, session);
    this.#host.sessions.set(processId, session);
    return session;
  }

  async #whenReady(): Promise<void> {
    this.#ready ??= this.#start().catch((error: unknown) => {
      this.#ready = undefined; // the next session retries
      throw error;
    });
    await this.#ready;
  }

  async #database(requested: string): Promise<SqlDatabase> {
    const { store, firstDatabase } = this.#services;
    const database = (await store.databases()).find(({ name }) => name === requested);
    if (database !== undefined) return database;
    if (requested !== TEMPLATE_DATABASE) throw new SqlError("3D000", `database "${requested}" does not exist`);
    await store.createDatabases([requested], firstDatabase.owner);
    return await this.#database(requested);
  }

  cancel(processId: number, key: number): void {
    const session = this.#host.sessions.get(processId);
    if (session?.cancelKey === key) session.cancel();
    else if (!isSessionOf(processId, this.#services.node)) this.#services.cancelRemote?.(processId, key);
  }

  /** The reports of this node, for the activity views of another. */
  report(request: ActivityRequest): Promise<readonly unknown[]> {
    return respond(this.#services, request);
  }

  sessionCounts(): SessionCounts {
    return sessionCounts(this.#services);
  }

  async close(): Promise<void> {
    for (const task of [...this.#tasks, this.#upkeep.task]) task.stop();
    this.#longTransactions.close();
    this.#services.notifications.close();
    if (this.#ownsHost) this.#host.threads?.close();
    await Promise.all([...this.#sessions.values()].map((session) => session.close()));
    await this.#services.leases.close();
  }

  async #start(): Promise<void> {
    const { store, firstDatabase, transactions } = this.#services;
    await loadParser();
    await store.initialize([...new Set([firstDatabase.name, MAINTENANCE_DATABASE])], firstDatabase.owner);
    const first = await newSnapshot(transactions).catch((error: unknown) => {
      throw isCoreError(error) ? storageError(error) : error;
    });
    this.#temporaryFiles = await this.#host.temporaryFiles();
    if (this.#end === undefined) this.#longTransactions.start(first);
  }
}

// The checks of a role when its session begins. The protocol has authenticated it, and checked `connect`.

/** Fails with 28000, 42501 or 53300. `others`: the open sessions of this node. */
function checkAdmission(session: SessionContext, others: Iterable<SessionContext>, requiresRole: boolean): void {
  const { roles, database, isAccessCheck } = session;
  const { login, catalog } = roles;
  const authority = roles.authorityOf(login);
  const { canLogin, connectionLimit, origin } = authority.role;
  if (login === catalog.implicitUser) {
    if (requiresRole && login !== BOOTSTRAP_ROLE) throw new SqlError("28000", `role "${login}" does not exist`);
    return;
  }
  if (!canLogin) throw new SqlError("28000", `role "${login}" is not permitted to log in`);
  if (authority.isSuperuser) return;
  const isCounted = (other: SessionContext): boolean => other.roles.login === login && !other.isAccessCheck;
  if (connectionLimit >= 0 && !isAccessCheck && [...others].filter(isCounted).length >= connectionLimit)
    throw new SqlError("53300", `too many connections for role "${login}"`);
  if (origin === "cluster" || authority.has(ownedDatabase(database), "c")) return;
  throw new SqlError("42501", `permission denied for database "${database.name}"`, {
    detail: "User does not have CONNECT privilege.",
  });
}
