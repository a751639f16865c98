/**
 * Serves all protocols on a node's public port: gRPC with etcd's services, its JSON gateway, the HTTP API, health and
 * metrics.
 * Owns    the sockets, and the table of open transactions. The services belong to the node.
 */
import type { Users } from "../access/users.ts";
import type { Limits } from "../config/limits.ts";
import type { Store } from "../coordination/store/store.ts";
import { API_PREFIX, CALLS_PATH, RUNS_PATH } from "../database/remote/api-path.ts";
import { OpenTransactions } from "../database/remote/open-transactions.ts";
import { StoredFiles } from "../fs/files/stored-files.ts";
import type { ObjectStore } from "../fs/objects/object-store.ts";
import type { BlobExport } from "../fs/upkeep/holds.ts";
import { NodeClock } from "../host/node-clock.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { NodeRandom } from "../host/node-random.ts";
import type { JobRuns } from "../node/jobs/job-runs.ts";
import { BackgroundLane } from "../ports/background-lane.ts";
import type { Observer } from "../ports/observer.ts";
import type { SqlServer } from "../sql/session/sql-session.ts";
import type { ReaderLane } from "../storage/engine/reader-lane.ts";
import { checkReach, isLoopback, parseAddress } from "./address.ts";
import { JsonApi, type KeyspaceSource } from "./api/api.ts";
import { BLOBS_PATH, serveBlobCopy } from "./api/blob-copy.ts";
import { ClientCalls } from "./api/client-calls.ts";
import { FILES_PATH, FileContents } from "./api/file-contents.ts";
import { FileGuard } from "./api/file-guard.ts";
import { COPY_PATH, serveKeyspaceCopy } from "./api/keyspace-copy.ts";
import { serveRunCopy } from "./api/run-copy.ts";
import { CONSOLE_PATH, ConsoleFiles } from "./console/console-files.ts";
import { consoleRoutes } from "./console/console-routes.ts";
import { NODE_PATH, NodeReport, type NodeReportOptions } from "./console/node-report.ts";
import type { Traffic } from "./console/traffic.ts";
import { JsonGateway } from "./etcd/json-gateway.ts";
import { type EtcdBackend, etcdServices } from "./etcd/services.ts";
import { ByteBudget } from "./grpc/byte-budget.ts";
import type { CallCounts } from "./grpc/call-counts.ts";
import { GrpcServer } from "./grpc/grpc-server.ts";
import { healthService } from "./grpc/health-service.ts";
import type { HealthSource, VersionInfo } from "./http/health.ts";
import { HttpServer } from "./http/http-server.ts";
import { Listener } from "./listener.ts";
import { PgServer } from "./pg/pg-server.ts";
import { S3Http } from "./s3/s3-http.ts";
import { ShortRequests } from "./s3/short-requests.ts";
import type { StatusMapper } from "./status-mapping.ts";

export interface ProtocolServerOptions {
  /** `host:port`; port 0 picks a free one. */
  readonly address: string;
  /** Allows an address that other machines can reach, although there is no encryption and no authentication. */
  readonly insecure?: boolean;
  readonly coordination: EtcdBackend;
  /** Tablets and transactions, for the JSON API. A node without data has none. */
  readonly keyspace?: KeyspaceSource;
  /** Who may use what, for all protocols that ask. An acceptor does not know them. */
  readonly users?: Users;
  /** Buckets and files, for S3 and the API of files. Served where the users and the keyspace are known. */
  readonly objects?: ObjectStore;
  /** The contents of all files, for backups. */
  readonly blobs?: BlobExport;
  /** What maps of jobs have emitted on all nodes, for tasks beside this one. */
  readonly runs?: JobRuns;
  /** How this node is, for the console. Default: its pages are served, and find nothing. */
  readonly report?: NodeReportOptions;
  /** etcd's keys, for the console. */
  readonly store?: Store;
  /** Counts what clients notice. */
  readonly traffic?: Traffic;
  /** Counts the calls of etcd's clients. */
  readonly calls?: CallCounts;
  /** The files of the console, as the build has left them. Default: those of this package. */
  readonly consoleFolder?: string;
  readonly limits: Limits;
  /** Tasks of jobs that this node runs at once, for those who ask. Default: none. */
  readonly jobSlots?: number | undefined;
  readonly observer: Observer;
  /** The node's, for large answers. Default: one of the server's own. */
  readonly lane?: BackgroundLane;
  /** The node's reader thread, for large answers in JSON. Default: none. */
  readonly readers?: ReaderLane;
  readonly metrics: () => Promise<{ readonly contentType: string; readonly text: string }>;
  /** Absent: the node has no tables, as an acceptor. */
  readonly sql?: SqlServer;
  readonly health: HealthSource;
  readonly version: VersionInfo;
  /** Whether this node knows the leader of the meta group. Default: it always does. */
  readonly hasLeader?: () => boolean;
  /** Changes the status of failed calls. Default: it stays the same. */
  readonly mapStatus?: StatusMapper;
  /**
   * For tests of slow clients. Defaults: 10 s for the first bytes, 10 s for HTTP headers, 30 s for the body of a
   * request. `unreadMs` is that of the node's `Timings`.
   */
  readonly timings?: {
    readonly detectionMs?: number;
    readonly headersMs?: number;
    readonly requestArrivalMs?: number;
    /** A client of S3 that sends or takes nothing for so long is given up. Default 60 s. */
    readonly idleMs?: number;
    readonly unreadMs?: number;
    readonly keepaliveMs?: number;
    readonly keepaliveTimeoutMs?: number;
  };
}

export interface ProtocolServer {
  /** With the port filled in. */
  readonly address: string;
  readonly connections: number;
  /** From and to clients since the start. */
  readonly bytes: { readonly received: number; readonly sent: number };
  /**
   * Accepts no more connections, waits up to `graceMs` (default 1 s) for running calls, ends the streams, and closes
   * all connections.
   */
  close(options?: { readonly graceMs?: number }): Promise<void>;
}

/** A message is larger than the request in it. etcd allows the same. */
const MESSAGE_OVERHEAD_BYTES = 512 * 1024;

/** Of `connectionsMax`. A session of SQL never gives way to a new connection, so the rest is kept for all other clients. */
const SESSIONS_SHARE = 0.9;

/** Clients sign with any region; this is what they hear when they ask. */
const REGION = "us-east-1";

/** Opens the port. Fails with ADDRESS_UNSAFE, ADDRESS_IN_USE, CONFIG_INVALID. */
export async function openProtocolServer(options: ProtocolServerOptions): Promise<ProtocolServer> {
  const { address, limits, observer, health, timings = {} } = options;
  const { host } = parseAddress(address);
  checkReach(address, { insecure: options.insecure === true });

  const { services, routes } = etcdServices(options.coordination);
  const isServing = (): boolean => health.livez().length === 0 && health.readyz().length === 0;
  const mapping = options.mapStatus === undefined ? {} : { mapStatus: options.mapStatus };
  const counting = options.traffic === undefined ? {} : { traffic: options.traffic };
  const report = options.report === undefined ? undefined : new NodeReport(options.report, observer);
  /** None while the members are unknown, for example because the node is closing. */
  const origins = async (host: string): Promise<readonly string[]> =>
    (await report?.origins(host).catch(() => undefined)) ?? [];
  const pages = new ConsoleFiles(origins, options.consoleFolder);
  const messageBytesMax = limits.requestBytesMax + MESSAGE_OVERHEAD_BYTES;
  const unread = new ByteBudget(limits.unreadBytesMax);
  const grpc = new GrpcServer({
    services: {
      ...services,
      "grpc.health.v1.Health": healthService(isServing, new Set(Object.keys(services))),
    },
    observer,
    messageBytesMax,
    streamsPerConnectionMax: limits.streamsPerConnectionMax,
    unfinishedBytesMax: limits.pendingBytesMax,
    unread,
    ...mapping,
    ...counting,
    ...(options.calls === undefined ? {} : { calls: options.calls }),
    ...(options.hasLeader === undefined ? {} : { hasLeader: options.hasLeader }),
    ...timings,
  });
  const budget = new ByteBudget(limits.pendingBytesMax);
  const clock = new NodeClock();
  const gateway = new JsonGateway({
    routes,
    bodyBytesMax: messageBytesMax * 2, // base64 turns three bytes into four, and the names of the fields are short
    budget,
    unread,
    ...(timings.unreadMs === undefined ? {} : { unreadMs: timings.unreadMs }),
    observer,
    lane: options.lane ?? new BackgroundLane(clock),
    ...(options.readers === undefined ? {} : { readers: options.readers }),
    ...mapping,
  });
  const { keyspace, users, objects } = options;
  const transactions = new OpenTransactions({ clock, openMax: limits.openTransactionsMax });
  const shared = { transactions, limits, budget, observer };
  const files = objects === undefined ? undefined : new StoredFiles(objects, nodeKernels);
  const guard =
    objects === undefined || users === undefined ? undefined : new FileGuard({ users, objects, kernels: nodeKernels });
  const calls = keyspace === undefined ? undefined : new ClientCalls({ service: keyspace.service, guard, ...shared });
  const api =
    keyspace === undefined
      ? undefined
      : new JsonApi({
          keyspace,
          users,
          files,
          guard,
          jobSlots: options.jobSlots,
          more: consoleRoutes({
            ...{ service: keyspace.service, objects, guard },
            store: options.store,
            dev: options.report?.dev,
            sql: options.sql === undefined ? undefined : { sql: options.sql, users, trustsLocal: isLoopback(host) },
          }),
          ...shared,
        });
  const contents = files === undefined ? undefined : new FileContents(files, guard, observer);
  const trustHosts = !isLoopback(host);
  const s3 =
    objects === undefined || users === undefined
      ? undefined
      : new S3Http({
          store: objects,
          users,
          kernels: nodeKernels,
          region: REGION,
          observer,
          trustHosts,
          ...counting,
          ...(timings.idleMs === undefined ? {} : { idleMs: timings.idleMs }),
        });
  const http = new HttpServer({
    health,
    version: options.version,
    metrics: options.metrics,
    observer,
    trustHosts,
    ...counting,
    mayRead: async (origin, path, host) => path === NODE_PATH && (await origins(host)).includes(origin),
    ...(contents === undefined ? {} : { uploads: FILES_PATH }),
    ...(s3 === undefined
      ? {}
      : {
          files: (request, response) => {
            if (!s3.wants(request)) return false;
            void s3.serve(request, response);
            return true;
          },
        }),
    mounts: {
      "/v3": (path, request, response) => gateway.serve(path, request, response),
      [COPY_PATH]: (_, request, response) =>
        keyspace !== undefined && serveKeyspaceCopy({ keyspace, guard, observer }, request, response),
      [BLOBS_PATH]: (path, request, response) =>
        options.blobs !== undefined &&
        serveBlobCopy({ blobs: options.blobs, guard, observer }, path, request, response),
      [RUNS_PATH]: (_, request, response) =>
        options.runs !== undefined && serveRunCopy({ runs: options.runs, guard, observer }, request, response),
      [CALLS_PATH]: (_, request, response) => calls?.serve(request, response) === true,
      [FILES_PATH]: (_, request, response) => contents?.serve(request, response) === true,
      [NODE_PATH]: (path, request, response) => report?.serve(path, request, response) === true,
      [API_PREFIX]: (path, request, response) => api?.serve(path, request, response) === true,
      [CONSOLE_PATH.slice(0, -1)]: (path, request, response) => pages.serve(path, request, response),
      "/": (path, request, response) => path === "/" && pages.serve(path, request, response),
    },
    ...(timings.headersMs === undefined ? {} : { headersMs: timings.headersMs }),
  });

  const short =
    s3 === undefined
      ? undefined
      : new ShortRequests({
          observer,
          wants: (request) => s3.wants(request),
          answer: (request) => s3.answer(request),
          giveAway: (socket) => http.take(socket),
          idleMs: s3.idleMs,
        });

  const pg =
    options.sql === undefined
      ? undefined
      : new PgServer({
          sql: options.sql,
          users,
          kernels: nodeKernels,
          random: new NodeRandom(),
          observer,
          trustsLocal: isLoopback(host),
          startMs: timings.detectionMs ?? 10_000,
          sessionsMax: Math.ceil(limits.connectionsMax * SESSIONS_SHARE),
          traffic: options.traffic,
        });

  let listener: Listener;
  try {
    listener = await Listener.open({
      address,
      connectionsMax: limits.connectionsMax,
      observer,
      ...(timings.detectionMs === undefined ? {} : { detectionMs: timings.detectionMs }),
      http1: (socket) => (short ?? http).take(socket),
      http2: (socket) => grpc.take(socket),
      ...(pg === undefined ? {} : { postgresql: (socket) => pg.take(socket) }), // a session has a state, so it is always in use
      closeIfIdle: (socket) =>
        grpc.closeIfIdle(socket) || short?.closeIfIdle(socket) === true || http.closeIfIdle(socket),
    });
  } catch (error) {
    short?.close();
    http.close();
    await grpc.close(0);
    throw error;
  }

  let closing: Promise<void> | undefined;
  const close = async (graceMs: number): Promise<void> => {
    listener.stopAccepting();
    gateway.close();
    transactions.close();
    calls?.close();
    short?.close();
    http.close();
    await pg?.close();
    await Promise.all([grpc.close(graceMs), listener.drain(graceMs)]);
    await listener.close();
  };
  return {
    address: listener.address,
    get connections() {
      return listener.connections;
    },
    get bytes() {
      return listener.bytes;
    },
    close: ({ graceMs = 1_000 } = {}) => (closing ??= close(graceMs)),
  };
}
