/** The options of the server on the public port. */
import type { Authenticator } from "../access/authenticator.ts";
import type { Ledger } from "../base/ledger.ts";
import type { Limits } from "../config/limits.ts";
import type { Confinement } from "../host/job-sandbox.ts";
import type { BackgroundLane } from "../ports/background-lane.ts";
import type { Observer } from "../ports/observer.ts";
import type { TaskRegistry } from "../ports/task-registry.ts";
import type { JoinService } from "../protocols/api/join-routes.ts";
import type { ClientTls } from "../protocols/client-tls.ts";
import type { NodeReportOptions } from "../protocols/console/node-report.ts";
import type { EtcdBackend } from "../protocols/etcd/services.ts";
import type { CallCounts } from "../protocols/grpc/call-counts.ts";
import type { StatusMapper } from "../protocols/grpc/status-mapping.ts";
import type { HealthSource, VersionInfo } from "../protocols/http/health.ts";
import type { Traffic } from "../protocols/request-metrics.ts";
import type { ReaderLane } from "../storage/engine/reader-lane.ts";
import type { DebugSources } from "./monitoring/debug-route.ts";

export interface ProtocolServerOptions {
  /** `host:port`; port 0 picks a free one. */
  readonly address: string;
  /** Accepts connections without TLS from other machines too. */
  readonly insecure?: boolean;
  /** Undefined: the port offers no TLS. */
  readonly tls?: ClientTls | undefined;
  /**
   * Domains under which S3 clients may put the bucket into the host name, as in `photos.s3.example.com`. Default: none.
   */
  readonly domains?: readonly string[] | undefined;
  /** Addresses or CIDR networks of reverse proxies whose `X-Forwarded-For` and `-Proto` headers are trusted. */
  readonly trustedProxies?: readonly string[] | undefined;
  readonly authenticator: Authenticator;
  readonly coordination: EtcdBackend;
  /** The node's status, for the console. Default: the console's pages are served, but get no data. */
  readonly report?: NodeReportOptions;
  /** Records the latency and errors that clients observe. */
  readonly traffic?: Traffic;
  /** Counts the calls of etcd's clients. */
  readonly calls?: CallCounts;
  /** The directory with the console's build output. Default: that of this package. */
  readonly consoleDirectory?: string;
  /**
   * Loads the code of all protocols except gRPC on first use, which shortens startup. Not for a node that others rely
   * on: later it may have no file descriptor left to read the code.
   */
  readonly loadsOnDemand?: boolean;
  /** The background tasks of the node, for the JSON API. */
  readonly tasks?: TaskRegistry;
  /** For the debug bundle. Default: the node serves none of it. */
  readonly debug?: DebugSources;
  /** Default: the node serves no join tokens. */
  readonly join?: JoinService;
  readonly limits: Limits;
  /** Charges what clients use to their accounts. SQL shares it. */
  readonly ledger: Ledger;
  /** The number of job tasks that this node runs concurrently, as reported to clients. Default: none. */
  readonly jobSlots?: number | undefined;
  /** Whether this node confines jobs. Absent if it runs none. */
  readonly jobConfinement?: (() => Promise<Confinement>) | undefined;
  readonly observer: Observer;
  /** The node's background lane, for large responses. Default: the server creates its own. */
  readonly lane?: BackgroundLane;
  /** The node's reader thread, for large JSON responses. Default: none. */
  readonly readers?: ReaderLane;
  readonly metrics: () => Promise<{ readonly contentType: string; readonly text: string }>;
  /** Whether the node has tables. If not, PostgreSQL clients get an error that says so. */
  readonly servesSql: boolean;
  readonly health: HealthSource;
  readonly version: VersionInfo;
  /** Whether this node knows the leader of the meta group. Default: it always does. */
  readonly hasLeader?: () => boolean;
  /** Whether this node was removed from the cluster. Default: it never is. */
  readonly isRemoved?: () => boolean;
  /** Changes the status of failed calls. Default: it stays the same. */
  readonly mapStatus?: StatusMapper;
  /**
   * For tests of slow clients. Defaults: 10 s for the first bytes, 10 s for HTTP headers, 30 s for the body of a
   * request. `unreadMs` and `snapshotHoldMs` are those of the node's `Timings`.
   */
  readonly timings?: {
    readonly snapshotHoldMs?: number;
    readonly detectionMs?: number;
    readonly headersMs?: number;
    readonly requestArrivalMs?: number;
    /** An S3 client that neither sends nor reads for this long is disconnected. Default 60 s. */
    readonly idleMs?: number;
    readonly unreadMs?: number;
    readonly keepaliveMs?: number;
    readonly keepaliveTimeoutMs?: number;
    readonly leaderlessMs?: number;
  };
}
