/**
 * Serves all protocols on a node's public port: gRPC with etcd's services, its JSON gateway, the HTTP API, health and
 * metrics.
 * Owns    the sockets. The services belong to the node.
 * Leaves  all but gRPC to `other-protocols.ts`.
 */
import type { Socket } from "node:net";
import type { Users } from "../access/users.ts";
import { messageOf } from "../base/errors.ts";
import type { Limits } from "../config/limits.ts";
import type { Store } from "../coordination/store/store.ts";
import type { ObjectStore } from "../fs/objects/object-store.ts";
import type { BlobExport } from "../fs/upkeep/holds.ts";
import type { JobRuns } from "../node/jobs/job-runs.ts";
import type { BackgroundLane } from "../ports/background-lane.ts";
import type { Observer } from "../ports/observer.ts";
import type { SqlServer } from "../sql/session/sql-session.ts";
import type { ReaderLane } from "../storage/engine/reader-lane.ts";
import { checkReach } from "./address.ts";
import type { KeyspaceSource } from "./api/api.ts";
import type { NodeReportOptions } from "./console/node-report.ts";
import type { Traffic } from "./console/traffic.ts";
import { type EtcdBackend, etcdServices } from "./etcd/services.ts";
import { ByteBudget } from "./grpc/byte-budget.ts";
import type { CallCounts } from "./grpc/call-counts.ts";
import { GrpcServer } from "./grpc/grpc-server.ts";
import { healthService } from "./grpc/health-service.ts";
import type { HealthSource, VersionInfo } from "./http/health.ts";
import { Listener } from "./listener.ts";
import type { OtherProtocols } from "./other-protocols.ts";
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
  /**
   * Loads the code of all protocols but gRPC when the first client speaks one, so that the start is shorter. Not for a node that
   * others rely on: later it may have no file descriptor left to read the code.
   */
  readonly loadsOnDemand?: boolean;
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

/** Opens the port. Fails with ADDRESS_UNSAFE, ADDRESS_IN_USE, CONFIG_INVALID. */
export async function openProtocolServer(options: ProtocolServerOptions): Promise<ProtocolServer> {
  const { address, limits, observer, health, timings = {} } = options;
  checkReach(address, { insecure: options.insecure === true });

  const { services, routes } = etcdServices(options.coordination);
  const isServing = (): boolean => health.livez().length === 0 && health.readyz().length === 0;
  const mapping = options.mapStatus === undefined ? {} : { mapStatus: options.mapStatus };
  const counting = options.traffic === undefined ? {} : { traffic: options.traffic };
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
  let others: OtherProtocols | undefined;
  let closing: Promise<void> | undefined;
  const load = async (): Promise<OtherProtocols | undefined> => {
    const { openOtherProtocols } = await import("./other-protocols.ts");
    if (closing === undefined) others ??= openOtherProtocols(options, { routes, messageBytesMax, unread });
    return others;
  };
  const give = (protocol: "http1" | "postgresql", socket: Socket): void => {
    if (others !== undefined) return others[protocol](socket);
    load().then(
      (loaded) =>
        loaded === undefined || closing !== undefined || socket.destroyed ? socket.destroy() : loaded[protocol](socket),
      (error: unknown) => {
        observer.observe({ type: "client-accept-failed", level: "warn", message: messageOf(error) });
        socket.destroy();
      },
    );
  };

  let listener: Listener;
  try {
    if (options.loadsOnDemand !== true) await load();
    listener = await Listener.open({
      address,
      connectionsMax: limits.connectionsMax,
      observer,
      ...(timings.detectionMs === undefined ? {} : { detectionMs: timings.detectionMs }),
      http1: (socket) => give("http1", socket),
      http2: (socket) => grpc.take(socket),
      ...(options.sql === undefined ? {} : { postgresql: (socket) => give("postgresql", socket) }),
      closeIfIdle: (socket) => grpc.closeIfIdle(socket) || others?.closeIfIdle(socket) === true,
    });
  } catch (error) {
    await others?.close();
    await grpc.close(0);
    throw error;
  }

  const close = async (graceMs: number): Promise<void> => {
    listener.stopAccepting();
    await others?.close();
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
