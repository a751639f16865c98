/** The protocols of the public port other than gRPC, and which of them a data node and an acceptor serve. */
import { backupRoutes } from "../backup/backup-routes.ts";
import type { NodeBackups } from "../backup/node-backups.ts";
import { restoreRoute } from "../backup/restore/restore-routes.ts";
import { defaultTimings } from "../config/limits.ts";
import type { ReplicatedSettings } from "../coordination/replicated-settings.ts";
import type { Store } from "../coordination/store/store.ts";
import { type Database, openDatabase } from "../database/database.ts";
import { API_PREFIX, CALLS_PATH, RUNS_PATH } from "../database/remote/api-path.ts";
import { OpenTransactions } from "../database/remote/open-transactions.ts";
import { StoredFiles } from "../fs/files/stored-files.ts";
import type { ObjectStore } from "../fs/objects/object-store.ts";
import type { NodeInodes } from "../fs/sessions/node-inodes.ts";
import { NodeClock } from "../host/node-clock.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { NodeRandom } from "../host/node-random.ts";
import { JobStore } from "../mapreduce/cluster/job-store.ts";
import type { ClusterAudit } from "../node/cluster-audit.ts";
import type { NodeEvents } from "../node/events/node-events.ts";
import type { ShuffleService } from "../node/jobs/shuffle-service.ts";
import type { MasterKeyRotation } from "../node/master-key-rotation.ts";
import type { Replication } from "../node/replication/replication.ts";
import type { TabletScrub } from "../node/scrub/tablet-scrub.ts";
import type { ClusterVersion } from "../node/version/cluster-version.ts";
import { BackgroundLane } from "../ports/background-lane.ts";
import { JsonApi, type KeyspaceSource } from "../protocols/api/api.ts";
import { auditRoutes } from "../protocols/api/audit-routes.ts";
import { ClientCalls } from "../protocols/api/client-calls.ts";
import { encryptionRoutes } from "../protocols/api/encryption-routes.ts";
import { eventRoutes } from "../protocols/api/event-routes.ts";
import { FILES_PATH, FileContents } from "../protocols/api/file-contents.ts";
import { FileGuard } from "../protocols/api/file-guard.ts";
import { InodeContents } from "../protocols/api/inode-contents.ts";
import { inodeRoutes } from "../protocols/api/inode-routes.ts";
import { jobRoutes } from "../protocols/api/job-routes.ts";
import { JobSql, LOAD_PATH, ROWS_PATH } from "../protocols/api/job-sql.ts";
import { replicationRoutes, STOP_PROBE_PATH, serveStopProbe } from "../protocols/api/replication-routes.ts";
import { RunRoutes } from "../protocols/api/run-routes.ts";
import { sagaRoutes } from "../protocols/api/saga-routes.ts";
import { scrubRoutes } from "../protocols/api/scrub-routes.ts";
import { settingRoutes } from "../protocols/api/setting-routes.ts";
import { serveShuffleCopy } from "../protocols/api/shuffle-copy.ts";
import { snapshotRoutes } from "../protocols/api/snapshot-routes.ts";
import { twoPhaseCommitRoutes } from "../protocols/api/two-phase-commit-routes.ts";
import { upgradeRoutes } from "../protocols/api/upgrade-routes.ts";
import { CONSOLE_PATH, ConsoleFiles } from "../protocols/console/console-files.ts";
import { consoleRoutes } from "../protocols/console/console-routes.ts";
import { consoleTokenRoute } from "../protocols/console/console-token.ts";
import { INSTANCE_PATH, NODE_PATH, NodeReport } from "../protocols/console/node-report.ts";
import { jobPageRoutes, sagaPageRoutes } from "../protocols/console/run-routes.ts";
import { schedulePageRoutes } from "../protocols/console/schedule-routes.ts";
import { JsonGateway } from "../protocols/etcd/json-gateway.ts";
import { PgServer } from "../protocols/pg/pg-server.ts";
import { Domains } from "../protocols/s3/s3-address.ts";
import { S3Http } from "../protocols/s3/s3-http.ts";
import type { S3ServiceOptions } from "../protocols/s3/s3-service.ts";
import { ShortRequests } from "../protocols/s3/short-requests.ts";
import { ClusterSessions } from "../services/cluster-sessions.ts";
import { JobAccess } from "../services/job-access.ts";
import type { RunWaiters } from "../services/run-waiters.ts";
import { SagaAccess } from "../services/saga-access.ts";
import { TableAccess } from "../services/table-access.ts";
import type { QueryPeers } from "../sql/contract/activity.ts";
import type { JobSessions } from "../sql/contract/job-session.ts";
import type { SqlServer } from "../sql/contract/sql-session.ts";
import { READ_PATH, WRITE_PATH } from "../wire/inode-wire.ts";
import { TrustedProxies } from "../wire/trusted-proxies.ts";
import { debugRoute } from "./monitoring/debug-route.ts";
import { httpAccessOf, type Port, type Protocol, trustsHosts } from "./protocol-router.ts";

/** The region that S3 reports. Clients may sign with any region. */
const REGION = "us-east-1";

/** The services of a node that stores data. */
export interface DataServices {
  readonly keyspace: KeyspaceSource;
  readonly auditLogs: ClusterAudit;
  readonly settings: ReplicatedSettings;
  readonly replication: Replication;
  readonly backups: NodeBackups;
  readonly clusterVersion: ClusterVersion;
  readonly scrub: TabletScrub;
  readonly masterKeys: MasterKeyRotation;
  readonly objects: ObjectStore;
  readonly inodes: NodeInodes;
  readonly events: NodeEvents;
  readonly runWaiters: RunWaiters;
  /** The intermediate output of jobs, for the tasks that run on this node. */
  readonly runs: Pick<ShuffleService, "read">;
  /** etcd's keys, for the console. */
  readonly store: Store;
  readonly sql: SqlServer & JobSessions;
  /** Sends a request about SQL's sessions to all nodes, including this one. */
  readonly querySqlNodes: QueryPeers;
}

/** An acceptor stores no data, so it serves only etcd's API, its own status and the console's pages. */
export function acceptorProtocols(port: Port): readonly Protocol[] {
  return [etcdGateway(port), consolePages(port)];
}

export function dataNodeProtocols(port: Port, services: DataServices): readonly Protocol[] {
  return [
    ...acceptorProtocols(port),
    keyspaceApi(port, services),
    fileContents(port, services),
    inodeContents(port, services),
    stopProbe(services),
    shuffleCopy(port, services),
    s3(port, services),
    postgresql(port, services),
  ];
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

/** The JSON API, the calls of `althing/client`, and the keyspace backup. Tests omit services that they do not use. */
export function keyspaceApi(port: Port, services: Pick<DataServices, "keyspace"> & Partial<DataServices>): Protocol {
  const {
    keyspace,
    objects,
    inodes,
    store,
    sql,
    querySqlNodes,
    auditLogs,
    clusterVersion,
    scrub,
    settings,
    replication,
    backups,
  } = services;
  const { limits, observer, jobSlots, tasks } = port;
  const { service } = keyspace;
  const transactions = new OpenTransactions({ clock: new NodeClock(), openMax: limits.openTransactionsMax });
  port.ledger.add(transactions.resource);
  const http = httpAccessOf(port);
  const files = objects && { service: new StoredFiles(objects, nodeKernels), guard: new FileGuard(http, objects) };
  const { access } = http;
  const tables = new TableAccess(service, access, port.authenticator.users?.sqlRoles);
  const shared = { transactions, limits, budget: port.budget, observer, http };
  const calls = new ClientCalls({ service, tables, ...shared });
  const ports = { clock: new NodeClock(), random: new NodeRandom() };
  const db = openDatabase(service, ports);
  const jobs = jobAccess(port, db);
  const sagas = new SagaAccess(db, access);
  const ageMsMax = port.timings?.snapshotHoldMs ?? defaultTimings.snapshotHoldMs;
  const jobSql = sql && new JobSql({ sql, service, ...shared });
  const hasKeyspace = (): boolean => keyspace.admin.nodes().some(({ tablets }) => tablets > 0);
  const api = new JsonApi({
    ...{ keyspace, files, jobSlots, tasks, ...shared },
    join: port.join,
    isRemoved: port.isRemoved,
    sessions: querySqlNodes && new ClusterSessions(querySqlNodes),
    extraRoutes: [
      ...[...jobRoutes(jobs, files?.guard), ...jobPageRoutes(jobs)],
      ...(jobSql?.routes() ?? []),
      ...snapshotRoutes({ keyspace, db, access, tables, jobSql, ageMsMax }),
      ...[
        ...sagaRoutes(sagas, ports),
        ...new RunRoutes(sagas, ports, services.runWaiters).routes(),
        ...sagaPageRoutes(sagas, ports),
        ...schedulePageRoutes(sagas, ports),
      ],
      ...twoPhaseCommitRoutes({ db, service, ports, access, hasKeyspace }),
      ...(backups === undefined ? [] : [...backupRoutes(backups, access), restoreRoute(backups, access)]),
      ...(inodes === undefined || files === undefined ? [] : inodeRoutes(inodes, files.guard)),
      ...(services.events === undefined || files === undefined || sql === undefined
        ? []
        : eventRoutes({ subscriptions: services.events.subscriptions, guard: files.guard, sql, access })),
      ...(auditLogs === undefined ? [] : auditRoutes(auditLogs)),
      ...(scrub === undefined ? [] : scrubRoutes(scrub)),
      ...(services.masterKeys === undefined ? [] : encryptionRoutes(services.masterKeys)),
      ...(settings === undefined ? [] : settingRoutes(settings)),
      ...(replication === undefined ? [] : replicationRoutes(replication)),
      ...(clusterVersion === undefined ? [] : upgradeRoutes(clusterVersion)),
      ...(port.debug === undefined ? [] : [debugRoute(port.debug, port.metrics)]),
      ...consoleRoutes({ store, sql, access, proxies: http.proxies, guard: files?.guard, dev: port.report?.dev }),
      ...(port.report === undefined ? [] : [consoleTokenRoute(port.authenticator, port.report.members)]),
    ],
  });
  return {
    routes: api.routes,
    uploads: [LOAD_PATH],
    mounts: {
      [LOAD_PATH]: (path, request, response) => path === LOAD_PATH && jobSql?.serveLoad(request, response) === true,
      [ROWS_PATH]: (path, request, response) => path === ROWS_PATH && jobSql?.serveRows(request, response) === true,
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
  return new JobAccess({ store: new JobStore(db), access, confinement: jobConfinement, hasGuestAccess });
}

export function fileContents(port: Port, { objects }: Pick<DataServices, "objects">): Protocol {
  const guard = new FileGuard(httpAccessOf(port), objects);
  const contents = new FileContents(new StoredFiles(objects, nodeKernels), guard, port.observer, port.budget.transfers);
  return {
    uploads: [FILES_PATH],
    mounts: { [FILES_PATH]: (_, request, response) => contents.serve(request, response) },
  };
}

function inodeContents(port: Port, { objects, inodes }: DataServices): Protocol {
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

export function shuffleCopy(port: Port, { runs, keyspace }: Pick<DataServices, "runs" | "keyspace">): Protocol {
  const jobs = jobAccess(port, openDatabase(keyspace.service, { clock: new NodeClock(), random: new NodeRandom() }));
  const source = { runs, jobs, http: httpAccessOf(port), observer: port.observer };
  return {
    nonBrowserPaths: [RUNS_PATH],
    mounts: { [RUNS_PATH]: (_, request, response) => serveShuffleCopy(source, request, response) },
  };
}

export function s3(
  port: Port,
  {
    objects,
    events,
    settings,
  }: Pick<DataServices, "objects"> &
    Pick<S3ServiceOptions, "settings"> & { readonly events?: Pick<NodeEvents, "subscriptions"> | undefined },
): Protocol {
  const { observer, authenticator, traffic, timings = {} } = port;
  const server = new S3Http({
    ...{ authenticator, observer, budget: port.budget },
    store: objects,
    settings,
    subscriptions: events?.subscriptions,
    kernels: nodeKernels,
    region: REGION,
    trustHosts: trustsHosts(port),
    domains: new Domains(port.domains),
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

function postgresql(port: Port, { sql }: DataServices): Protocol {
  const { observer, authenticator, traffic, limits, timings = {} } = port;
  const server = new PgServer({
    ...{ sql, authenticator, observer, traffic, ledger: port.ledger, limits },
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
