/** The options of the server on the public port. */
import type { Limits } from "../config/limits.ts";
import type { BackgroundLane } from "../ports/background-lane.ts";
import type { Observer } from "../ports/observer.ts";
import type { TaskRegistry } from "../ports/task-registry.ts";
import type { ReaderLane } from "../storage/engine/reader-lane.ts";
import type { NodeReportOptions } from "../protocols/console/node-report.ts";
import type { Traffic } from "../protocols/request-metrics.ts";
import type { EtcdBackend } from "../protocols/etcd/services.ts";
import type { CallCounts } from "../protocols/grpc/call-counts.ts";
import type { HealthSource, VersionInfo } from "../protocols/http/health.ts";
import type { StatusMapper } from "../protocols/grpc/status-mapping.ts";

export interface ProtocolServerOptions {
  /** `host:port`; port 0 picks a free one. */
  readonly address: string;
  /** Allows an address that other machines can reach, although there is no encryption and no authentication. */
  readonly insecure?: boolean;
  /**
   * Domains under which S3 clients may put the bucket into the host name, as in `photos.s3.example.com`. Default: none.
   */
  readonly domains?: readonly string[] | undefined;
  /**
   * Addresses or CIDR networks of reverse proxies whose `X-Forwarded-For` and `X-Forwarded-Proto` are believed.
   * Default: none.
   */
  readonly trustedProxies?: readonly string[] | undefined;
  readonly coordination: EtcdBackend;
  /** How this node is, for the console. Default: its pages are served, and find nothing. */
  readonly report?: NodeReportOptions;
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
  /** The background tasks of the node, for the JSON API. */
  readonly tasks?: TaskRegistry;
  readonly limits: Limits;
  /** Tasks of jobs that this node runs at once, for those who ask. Default: none. */
  readonly jobSlots?: number | undefined;
  readonly observer: Observer;
  /** The node's, for large answers. Default: one of the server's own. */
  readonly lane?: BackgroundLane;
  /** The node's reader thread, for large answers in JSON. Default: none. */
  readonly readers?: ReaderLane;
  readonly metrics: () => Promise<{ readonly contentType: string; readonly text: string }>;
  /** Whether the node has tables. If not, PostgreSQL clients get an error that says so. */
  readonly servesSql: boolean;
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
