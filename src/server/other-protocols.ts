/** Everything on the public port besides gRPC: the protocols on HTTP/1.1, and PostgreSQL's. `protocol-server.ts` gives them their sockets. */
import type { Socket } from "node:net";
import { API_PREFIX, CALLS_PATH, RUNS_PATH } from "../database/remote/api-path.ts";
import { OpenTransactions } from "../database/remote/open-transactions.ts";
import { StoredFiles } from "../fs/files/stored-files.ts";
import { NodeClock } from "../host/node-clock.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { NodeRandom } from "../host/node-random.ts";
import { BackgroundLane } from "../ports/background-lane.ts";
import { isLoopback, parseAddress } from "../protocols/address.ts";
import { JsonApi } from "../protocols/api/api.ts";
import { BLOBS_PATH, serveBlobCopy } from "../protocols/api/blob-copy.ts";
import { ClientCalls } from "../protocols/api/client-calls.ts";
import { FILES_PATH, FileContents } from "../protocols/api/file-contents.ts";
import { FileGuard } from "../protocols/api/file-guard.ts";
import { COPY_PATH, serveKeyspaceCopy } from "../protocols/api/keyspace-copy.ts";
import { serveRunCopy } from "../protocols/api/run-copy.ts";
import { CONSOLE_PATH, ConsoleFiles } from "../protocols/console/console-files.ts";
import { consoleRoutes } from "../protocols/console/console-routes.ts";
import { NODE_PATH, NodeReport } from "../protocols/console/node-report.ts";
import { JsonGateway } from "../protocols/etcd/json-gateway.ts";
import type { etcdServices } from "../protocols/etcd/services.ts";
import { ByteBudget } from "../base/byte-budget.ts";
import { HttpServer } from "../protocols/http/http-server.ts";
import { TrustedProxies } from "../protocols/http/trusted-proxies.ts";
import { PgServer } from "../protocols/pg/pg-server.ts";
import type { ProtocolServerOptions } from "./protocol-server-options.ts";
import { Domains } from "../protocols/s3/s3-address.ts";
import { S3Http } from "../protocols/s3/s3-http.ts";
import { ShortRequests } from "../protocols/s3/short-requests.ts";

/** Of `connectionsMax`. A session of SQL never gives way to a new connection, so the rest is kept for all other clients. */
const SESSIONS_SHARE = 0.9;

/** Clients sign with any region; this is what they hear when they ask. */
const REGION = "us-east-1";

/** What these protocols share with gRPC. */
export interface SharedParts {
  readonly routes: ReturnType<typeof etcdServices>["routes"];
  readonly messageBytesMax: number;
  readonly unread: ByteBudget;
}

export interface OtherProtocols {
  http1(socket: Socket): void;
  /** Only if the options have `sql`. */
  postgresql(socket: Socket): void;
  closeIfIdle(socket: Socket): boolean;
  close(): Promise<void>;
}

export function openOtherProtocols(
  options: ProtocolServerOptions,
  { routes, messageBytesMax, unread }: SharedParts,
): OtherProtocols {
  const { limits, observer, health, timings = {} } = options;
  const { host } = parseAddress(options.address);
  const mapping = options.mapStatus === undefined ? {} : { mapStatus: options.mapStatus };
  const counting = options.traffic === undefined ? {} : { traffic: options.traffic };
  const report = options.report === undefined ? undefined : new NodeReport(options.report, observer);
  /** None while the members are unknown, for example because the node is closing. */
  const origins = async (host: string): Promise<readonly string[]> =>
    (await report?.origins(host).catch(() => undefined)) ?? [];
  const pages = new ConsoleFiles(origins, options.consoleFolder);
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
  const proxies = new TrustedProxies(options.trustedProxies);
  const guard =
    objects === undefined || users === undefined
      ? undefined
      : new FileGuard({ users, objects, kernels: nodeKernels, proxies });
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
          domains: new Domains(options.domains),
          proxies,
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
    programsOnly: [COPY_PATH, BLOBS_PATH, RUNS_PATH],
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

  return {
    http1: (socket) => (short ?? http).take(socket),
    postgresql: (socket) => pg?.take(socket),
    closeIfIdle: (socket) =>
      short?.closeIfIdle(socket) === true || http.closeIfIdle(socket) || pg?.closeIfIdle(socket) === true,
    close: async () => {
      gateway.close();
      transactions.close();
      calls?.close();
      short?.close();
      http.close();
      await pg?.close();
    },
  };
}
