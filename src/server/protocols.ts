/** The protocols of the public port other than gRPC, and which of them a data node and an acceptor serve. */

import type { SqlRoleStore } from "../access/sql-roles.ts";
import { backupHandlers } from "../backup/backup-routes.ts";
import type { Resource } from "../base/ledger.ts";
import { defaultTimings } from "../config/limits.ts";
import { type Database, openDatabase } from "../database/database.ts";
import { API_PREFIX, CALLS_PATH, RUNS_PATH } from "../database/remote/api-path.ts";
import { OpenTransactions } from "../database/remote/open-transactions.ts";
import { StoredFiles } from "../fs/files/stored-files.ts";
import type { ObjectStore } from "../fs/objects/object-store.ts";
import { NodeClock } from "../host/node-clock.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { NodeRandom } from "../host/node-random.ts";
import { importHandlers } from "../import/import-routes.ts";
import type { NodeEvents } from "../node/events/node-events.ts";
import { BackgroundLane } from "../ports/background-lane.ts";
import { tabletHandlers } from "../protocols/api/admin-routes.ts";
import { type ApiHandlers, JsonApi, type KeyspaceSource } from "../protocols/api/api.ts";
import { branchDiffHandlers } from "../protocols/api/branch-diff-routes.ts";
import { branchHandlers } from "../protocols/api/branch-routes.ts";
import { ClientCalls } from "../protocols/api/client-calls.ts";
import {
  auditHandlers,
  clusterHandlers,
  STOP_PROBE_PATH,
  serveStopProbe,
  sessionHandlers,
} from "../protocols/api/cluster-routes.ts";
import { eventHandlers } from "../protocols/api/event-routes.ts";
import { FILES_PATH, FileContents } from "../protocols/api/file-contents.ts";
import { FileGuard } from "../protocols/api/file-guard.ts";
import { fileHandlers, linkHandlers } from "../protocols/api/file-routes.ts";
import { InodeContents } from "../protocols/api/inode-contents.ts";
import { fileSessionHandlers, inodeHandlers } from "../protocols/api/inode-routes.ts";
import { jobHandlers } from "../protocols/api/job-routes.ts";
import { JobSql, LOAD_PATH, ROWS_PATH } from "../protocols/api/job-sql.ts";
import { joinHandlers } from "../protocols/api/join-routes.ts";
import { loginHandlers } from "../protocols/api/login-routes.ts";
import { roleHandlers } from "../protocols/api/role-routes.ts";
import { RunRoutes } from "../protocols/api/run-routes.ts";
import { sagaHandlers } from "../protocols/api/saga-routes.ts";
import { serveShuffleCopy } from "../protocols/api/shuffle-copy.ts";
import { snapshotHandlers } from "../protocols/api/snapshot-routes.ts";
import { TransactionRoutes } from "../protocols/api/transaction-routes.ts";
import { twoPhaseCommitHandlers } from "../protocols/api/two-phase-commit-routes.ts";
import { userHandlers } from "../protocols/api/user-routes.ts";
import { accessPageHandlers } from "../protocols/console/access-routes.ts";
import { CONSOLE_PATH, ConsoleFiles } from "../protocols/console/console-files.ts";
import { devHandlers, filePageHandlers } from "../protocols/console/console-routes.ts";
import { consoleTokenHandlers } from "../protocols/console/console-token.ts";
import { keyPageHandlers } from "../protocols/console/key-routes.ts";
import { INSTANCE_PATH, NODE_PATH, NodeReport } from "../protocols/console/node-report.ts";
import { jobPageHandlers, sagaPageHandlers } from "../protocols/console/run-routes.ts";
import { schedulePageHandlers } from "../protocols/console/schedule-routes.ts";
import { sqlPageHandlers } from "../protocols/console/sql-routes.ts";
import { JsonGateway } from "../protocols/etcd/json-gateway.ts";
import type { HttpAccess } from "../protocols/http/http-access.ts";
import type { PgConnectionOptions } from "../protocols/pg/pg-connection.ts";
import { PgServer } from "../protocols/pg/pg-server.ts";
import { Domains } from "../protocols/s3/s3-address.ts";
import { S3Http, type S3HttpOptions } from "../protocols/s3/s3-http.ts";
import { S3Service, type S3ServiceOptions } from "../protocols/s3/s3-service.ts";
import { ShortRequests } from "../protocols/s3/short-requests.ts";
import { ClusterSessions } from "../services/cluster-sessions.ts";
import { JobAccess } from "../services/job-access.ts";
import type { RunWaiters } from "../services/run-waiters.ts";
import { SagaAccess } from "../services/saga-access.ts";
import { TableAccess } from "../services/table-access.ts";
import type { TransactionService } from "../txn/transaction-service.ts";
import { READ_PATH, WRITE_PATH } from "../wire/inode-wire.ts";
import { TrustedProxies } from "../wire/trusted-proxies.ts";
import { BranchProtocols, type ProtocolsOfBranch } from "./branch-protocols.ts";
import type { BranchServices } from "./branch-services.ts";
import type { DataServices } from "./data-services.ts";
import { debugHandlers } from "./monitoring/debug-route.ts";
import { httpAccessOf, type Port, type Protocol, trustsHosts } from "./protocol-router.ts";

/** The region that S3 reports. Clients may sign with any region. */
const REGION = "us-east-1";

/** An acceptor stores no data, so it serves only etcd's API, its own status and the console's pages. */
export function acceptorProtocols(port: Port): readonly Protocol[] {
  return [etcdGateway(port), consolePages(port)];
}

export function dataNodeProtocols(port: Port, services: DataServices): readonly Protocol[] {
  const parts = apiParts(port, services.keyspace);
  const branches = new BranchProtocols(services.branches, (one) => branchProtocols(port, one, parts, services));
  return [
    ...acceptorProtocols(port),
    keyspaceApi(port, services, parts),
    fileContents(port, services),
    inodeContents(port, services),
    stopProbe(services),
    shuffleCopy(port, services),
    s3(port, services, async (name) => (await branches.open(name)).s3),
    postgresql(port, services, (name, generation) => branches.find(name, generation)),
    branches.api(port.observer),
  ];
}

/** branch-protocols/listed-only */
function branchProtocols(
  mainPort: Port,
  services: BranchServices,
  main: ApiParts,
  { runWaiters, settings }: DataServices,
): ProtocolsOfBranch {
  const { sql, access, keyspace, roles } = services;
  const authenticator = mainPort.authenticator.inBranch(access);
  const port = { ...mainPort, authenticator };
  const parts = transactionParts(port, keyspace.service, roles, main.transactions.resource);
  const guard = new FileGuard(parts.http, services.objects);
  const handlers = { ...rowHandlers(port, parts, () => true, runWaiters), ...dataHandlers(parts, services, guard) };
  return {
    ...{ sql, authenticator },
    s3: new S3Service(s3Options(port, { ...services, settings })),
    http: [jsonApi(port, parts, handlers), fileContents(port, services), inodeContents(port, services)],
  };
}

function etcdGateway(port: Port): Protocol {
  const { routes, budget, findAccount, observer, readers, mapStatus, timings = {} } = port;
  const gateway = new JsonGateway({
    ...{ routes, budget, findAccount, observer },
    bodyBytesMax: port.messageBytesMax * 2, // base64 adds a third, and the field names are short
    itemsMax: Math.max(10_000, 20 * port.limits.txnOperationsMax),
    proxies: new TrustedProxies(port.trustedProxies),
    lane: port.lane ?? new BackgroundLane(new NodeClock()),
    ...(timings.unreadMs === undefined ? {} : { unreadMs: timings.unreadMs }),
    ...(readers === undefined ? {} : { readers }),
    ...(mapStatus === undefined ? {} : { mapStatus }),
  });
  port.leaderlessListeners.push(() => gateway.endLeaderless());
  return {
    mounts: { "/v3": (path, request, response) => gateway.serve(path, request, response) },
    drain: (stage) => {
      if (stage === "port-closed") gateway.close(); // ends the watches
    },
    close: () => gateway.close(),
  };
}

function consolePages(port: Port): Protocol {
  const report = port.report === undefined ? undefined : new NodeReport(port.report, httpAccessOf(port), port.observer);
  /** Empty while the members are unknown, for example because the node is closing. */
  const origins = async (host: string): Promise<readonly string[]> =>
    (await report?.origins(host).catch(() => undefined)) ?? [];
  const pages = new ConsoleFiles(origins, port.consoleDirectory);
  return {
    mayRead: async (origin, path, host) =>
      (path === NODE_PATH || path === INSTANCE_PATH) && (await origins(host)).includes(origin),
    mounts: {
      [NODE_PATH]: (path, request, response) => report?.serve(path, request, response) === true,
      [INSTANCE_PATH]: (path, request, response) => report?.serve(path, request, response) === true,
      [CONSOLE_PATH.slice(0, -1)]: (path, request, response) => pages.serve(path, request, response),
      "/": (path, request, response) => path === "/" && pages.serve(path, request, response),
    },
  };
}

/** What the handlers of the JSON API share with each other, and with the calls of `althing/client`. */
export interface TransactionParts extends Pick<Port, "limits" | "budget" | "observer"> {
  readonly service: TransactionService;
  readonly http: HttpAccess;
  readonly transactions: OpenTransactions;
  readonly tables: TableAccess;
}

export interface ApiParts extends TransactionParts {
  readonly keyspace: KeyspaceSource;
}

/** `resource`: the limit on open transactions, if another keyspace has created it. */
function transactionParts(
  port: Port,
  service: TransactionService,
  roles: SqlRoleStore | undefined,
  resource?: Resource,
): TransactionParts {
  const { limits, budget, observer } = port;
  const http = httpAccessOf(port);
  const transactions = new OpenTransactions({ clock: new NodeClock(), openMax: limits.openTransactionsMax, resource });
  const tables = new TableAccess(service, http.access, roles);
  return { service, http, transactions, tables, limits, budget, observer };
}

export function apiParts(port: Port, keyspace: KeyspaceSource): ApiParts {
  const parts = transactionParts(port, keyspace.service, port.authenticator.users?.sqlRoles);
  port.ledger.add(parts.transactions.resource);
  return { ...parts, keyspace };
}

interface KeyspaceExtras {
  readonly sessions?: ClusterSessions;
  readonly guard?: FileGuard | undefined;
  readonly jobSql?: JobSql;
  readonly runWaiters?: RunWaiters;
}

type DataFamily =
  | "cluster"
  | "audit"
  | "sessions"
  | "backups"
  | "imports"
  | "branches"
  | "branchDiff"
  | "events"
  | "jobSql"
  | "accessPage"
  | "keyPage"
  | "sqlPage"
  | "inodes"
  | "fileSessions"
  | "files"
  | "links"
  | "filePage";

/** The handlers that use only the rows of one keyspace, which may be a branch. */
function rowHandlers(
  port: Port,
  { service, transactions }: TransactionParts,
  hasKeyspace: () => boolean,
  runWaiters: RunWaiters | undefined,
) {
  const { authenticator } = port;
  const { access, users } = authenticator;
  const ports = { clock: new NodeClock(), random: new NodeRandom() };
  const db = openDatabase(service, ports);
  const sagas = new SagaAccess(db, access);
  const jobSlots = access.branch === undefined ? port.jobSlots : undefined;
  return {
    transactions: new TransactionRoutes(service, transactions, access, port.budget.running).handlers(jobSlots),
    sagas: sagaHandlers(sagas, ports),
    runs: new RunRoutes(sagas, ports, runWaiters).handlers(),
    sagaPage: sagaPageHandlers(sagas, ports),
    schedulePage: schedulePageHandlers(sagas, ports),
    twoPhaseCommit: twoPhaseCommitHandlers({ db, service, ports, access, hasKeyspace }),
    login: users && loginHandlers(authenticator, users),
  } satisfies Partial<ApiHandlers>;
}

/** The handlers that use the files, events and SQL of one keyspace, which may be a branch. */
function dataHandlers({ http }: TransactionParts, { sql, inodes, events }: BranchServices, guard: FileGuard) {
  const { access, proxies } = http;
  return {
    ...objectHandlers(guard),
    inodes: inodeHandlers(inodes, guard),
    events: eventHandlers({ subscriptions: events.subscriptions, guard, sql, access }),
    accessPage: accessPageHandlers(access, guard),
    sqlPage: sqlPageHandlers({ sql, access, proxies }),
  } satisfies Partial<ApiHandlers>;
}

/** The handlers that need no service but the keyspace of `main`. */
export function keyspaceHandlers(port: Port, parts: ApiParts, extras: KeyspaceExtras): Omit<ApiHandlers, DataFamily> {
  const { keyspace, service, tables } = parts;
  const { authenticator, tasks, report } = port;
  const { access, users } = authenticator;
  const db = openDatabase(service, { clock: new NodeClock(), random: new NodeRandom() });
  const jobs = jobAccess(port, db);
  const ageMsMax = port.timings?.snapshotHoldMs ?? defaultTimings.snapshotHoldMs;
  const hasKeyspace = (): boolean => keyspace.admin.nodes().some(({ tablets }) => tablets > 0);
  return {
    ...rowHandlers(port, parts, hasKeyspace, extras.runWaiters),
    tablets: tabletHandlers(keyspace.admin, extras.sessions),
    jobs: jobHandlers(jobs, extras.guard),
    jobPage: jobPageHandlers(jobs),
    snapshots: snapshotHandlers({ keyspace, db, access, tables, jobSql: extras.jobSql, ageMsMax }),
    users: users && userHandlers(users, authenticator),
    roles: users && roleHandlers(users, access),
    join: port.join && joinHandlers(port.join, access),
    tasks: tasks && { list: () => ({ nowMs: Date.now(), tasks: tasks.list() }) },
    debug: port.debug && debugHandlers(port.debug, port.metrics),
    dev: report?.dev && devHandlers(report.dev),
    consoleToken: report && consoleTokenHandlers(authenticator, report.members),
  };
}

export const objectHandlers = (guard: FileGuard): Pick<ApiHandlers, "files" | "links" | "filePage"> => ({
  files: fileHandlers(new StoredFiles(guard.objects, nodeKernels), guard),
  links: linkHandlers(guard),
  filePage: filePageHandlers(guard),
});

/** The JSON API, and the calls of `althing/client`. */
function keyspaceApi(port: Port, services: DataServices, parts: ApiParts): Protocol {
  const { sql, inodes, runWaiters } = services;
  const { access } = parts.http;
  const guard = new FileGuard(parts.http, services.objects);
  const [jobSql, sessions] = [new JobSql({ sql, ...parts }), new ClusterSessions(services.querySqlNodes)];
  const handlers: ApiHandlers = {
    ...keyspaceHandlers(port, parts, { sessions, guard, jobSql, runWaiters }),
    ...dataHandlers(parts, services, guard),
    fileSessions: fileSessionHandlers(inodes, guard),
    cluster: clusterHandlers(services),
    audit: auditHandlers(services.auditLogs),
    sessions: sessionHandlers(sessions),
    backups: backupHandlers(services.backups, access),
    imports: importHandlers(services.imports, access),
    branches: branchHandlers(services.branchAdmin, access),
    branchDiff: branchDiffHandlers(services.branchAdmin),
    jobSql: jobSql.handlers(),
    keyPage: keyPageHandlers(services.store, access),
  };
  const api = jsonApi(port, parts, handlers);
  return {
    ...api,
    uploads: [LOAD_PATH],
    mounts: {
      [LOAD_PATH]: (path, request, response) => path === LOAD_PATH && jobSql.serveLoad(request, response),
      [ROWS_PATH]: (path, request, response) => path === ROWS_PATH && jobSql.serveRows(request, response),
      ...api.mounts,
    },
  };
}

/** Tests pass only the handlers that they need. */
export function jsonApi(port: Port, parts: TransactionParts, handlers: Partial<ApiHandlers>): Protocol {
  const { transactions } = parts;
  const calls = new ClientCalls(parts);
  const api = new JsonApi({ ...parts, handlers, isRemoved: port.isRemoved });
  return {
    routes: api.routes,
    mounts: {
      [CALLS_PATH]: (_, request, response) => calls.serve(request, response),
      [API_PREFIX]: (path, request, response) => api.serve(path, request, response),
    },
    drain: (stage) => {
      if (stage === "draining") transactions.drain();
    },
    openTransactions: () => transactions.size,
    close: () => {
      transactions.close();
      calls.close();
    },
  };
}

function jobAccess({ authenticator, jobConfinement }: Port, db: Database): JobAccess {
  const { access, guestAccess } = authenticator;
  const hasGuestAccess = guestAccess !== "none";
  return new JobAccess({ db, access, confinement: jobConfinement, hasGuestAccess });
}

export function fileContents(port: Port, { objects }: Pick<ObjectServices, "objects">): Protocol {
  const guard = new FileGuard(httpAccessOf(port), objects);
  const contents = new FileContents(new StoredFiles(objects, nodeKernels), guard, port.observer, port.budget.transfers);
  return {
    uploads: [FILES_PATH],
    mounts: { [FILES_PATH]: (_, request, response) => contents.serve(request, response) },
  };
}

function inodeContents(port: Port, { objects, inodes }: BranchServices): Protocol {
  const http = httpAccessOf(port);
  const guard = new FileGuard(http, objects);
  const recycle = (part: Uint8Array): void => objects.contents.recycle?.(part);
  const contents = new InodeContents({ inodes, http, guard, budget: port.budget, observer: port.observer, recycle });
  return {
    mounts: {
      [READ_PATH]: (path, _, response) => path === READ_PATH && contents.serve("read", response),
      [WRITE_PATH]: (path, _, response) => path === WRITE_PATH && contents.serve("write", response),
    },
  };
}

function stopProbe({ replication }: DataServices): Protocol {
  return {
    mounts: {
      [STOP_PROBE_PATH]: (path, request, response) =>
        path === STOP_PROBE_PATH && serveStopProbe(replication, request, response),
    },
  };
}

export function shuffleCopy(
  port: Port,
  { runs, keyspace }: Pick<DataServices, "runs"> & Pick<ApiParts, "keyspace">,
): Protocol {
  const jobs = jobAccess(port, openDatabase(keyspace.service, { clock: new NodeClock(), random: new NodeRandom() }));
  const source = { runs, jobs, http: httpAccessOf(port), observer: port.observer };
  return {
    nonBrowserPaths: [RUNS_PATH],
    mounts: { [RUNS_PATH]: (_, request, response) => serveShuffleCopy(source, request, response) },
  };
}

interface ObjectServices extends Pick<S3ServiceOptions, "settings"> {
  readonly objects: ObjectStore;
  readonly events?: Pick<NodeEvents, "subscriptions"> | undefined;
}

const s3Options = (port: Port, { objects, events, settings }: ObjectServices): S3ServiceOptions => ({
  authenticator: port.authenticator,
  observer: port.observer,
  store: objects,
  settings,
  subscriptions: events?.subscriptions,
  kernels: nodeKernels,
  region: REGION,
  trustHosts: trustsHosts(port),
  domains: new Domains(port.domains),
});

export function s3(port: Port, services: ObjectServices, ofBranch?: S3HttpOptions["ofBranch"]): Protocol {
  const { observer, budget, traffic, timings = {} } = port;
  const server = new S3Http({
    ...{ ...s3Options(port, services), budget, ofBranch },
    proxies: new TrustedProxies(port.trustedProxies),
    ...(traffic === undefined ? {} : { traffic }),
    ...(timings.idleMs === undefined ? {} : { idleMs: timings.idleMs }),
  });
  return {
    files: (request, response) => {
      if (!server.accepts(request)) return false;
      void server.serve(request, response);
      return true;
    },
    beforeHttp: (http) =>
      new ShortRequests({
        observer,
        accepts: (request) => server.accepts(request),
        handle: (request) => server.handle(request),
        handOff: (socket) => http.take(socket),
        idleMs: server.idleMs,
      }),
  };
}

function postgresql(port: Port, { sql }: DataServices, ofBranch: PgConnectionOptions["ofBranch"]): Protocol {
  const { observer, authenticator, traffic, limits, timings = {} } = port;
  const server = new PgServer({
    ...{ sql, authenticator, ofBranch, observer, traffic, ledger: port.ledger, limits },
    kernels: nodeKernels,
    random: new NodeRandom(),
    startMs: timings.detectionMs ?? 10_000,
  });
  return {
    postgresql: server,
    drain: (stage) => {
      if (stage === "port-closed") server.drain();
      if (stage === "ending") server.endSessions();
    },
    close: () => server.close(),
  };
}
