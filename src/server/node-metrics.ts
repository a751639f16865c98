/**
 * Exports a node's existing counters as metrics: requests, transactions, and etcd's metrics under the names that its
 * dashboards and alerts query.
 * Source  etcd 3.4's documentation, "Metrics"; the dashboards of its repository (contrib/mixin).
 */

import type { AuditCounts } from "../access/audit/node-audit.ts";
import type { AccessCounts } from "../access/authorizer.ts";
import { grpcCode } from "../coordination/grpc-code.ts";
import type { SampledMetric } from "../host/observers/sampled-metrics.ts";
import { histogramSamples } from "../host/observers/sampled-metrics.ts";
import type { GcHorizon } from "../node/tablets/gc-progress.ts";
import type { ReadCounts } from "../node/tablets/keyspace.ts";
import type { TaskStatus } from "../ports/task-registry.ts";
import type { CallCounts, MethodCounts } from "../protocols/grpc/call-counts.ts";
import { FIRST_BUCKET_MS, LATENCY_BUCKETS, services, type Traffic } from "../protocols/request-metrics.ts";
import type { MemoryPool } from "../sql/budget/memory-pool.ts";
import type { CatalogLeaseCounts } from "../sql/catalog/catalog-leases.ts";
import type { StatementCounts } from "../sql/contract/sql-server-options.ts";
import type { TransactionOutcome } from "../txn/transaction-service.ts";
import { by, byWords, metric, type Samples } from "./monitoring/metric.ts";

/** The statistics of a node for which etcd has a metric. */
export interface EtcdStats {
  readonly hasLeader: boolean;
  readonly isLeader: boolean;
  readonly leaderChanges: number;
  readonly committed: number;
  readonly applied: number;
  readonly pending: number;
  readonly keys: number;
  readonly fileBytes: number;
  readonly usedBytes: number;
  /** Measured at the port, for all protocols. */
  readonly receivedBytes: number;
  readonly sentBytes: number;
  /** The version that is reported to etcd's clients. */
  readonly version: string;
}

/** For the gauges to which etcd has given the suffix of counters. */
const untyped = (name: string, help: string, value: number): SampledMetric => ({
  ...metric(name, help, value),
  type: "untyped",
});

export function etcdMetrics(stats: EtcdStats, calls: CallCounts): readonly SampledMetric[] {
  const { methods } = calls;
  return [
    metric("etcd_server_has_leader", "1 if this node knows a leader.", Number(stats.hasLeader)),
    metric("etcd_server_is_leader", "1 if this node leads.", Number(stats.isLeader)),
    metric("etcd_server_leader_changes_seen_total", "Leader changes that this node has seen.", stats.leaderChanges),

    untyped("etcd_server_proposals_committed_total", "The commit index of the log.", stats.committed),
    untyped("etcd_server_proposals_applied_total", "The applied index of the log.", stats.applied),
    metric("etcd_server_proposals_pending", "Writes of this node that wait for their result.", stats.pending),
    metric("etcd_mvcc_db_total_size_in_bytes", "Size of the store's file.", stats.fileBytes),
    metric("etcd_mvcc_db_total_size_in_use_in_bytes", "Bytes of the store's file that hold data.", stats.usedBytes),
    untyped("etcd_debugging_mvcc_keys_total", "Keys in the store.", stats.keys),
    metric(
      "etcd_network_client_grpc_received_bytes_total",
      "Bytes from clients, of all protocols.",
      stats.receivedBytes,
    ),
    metric("etcd_network_client_grpc_sent_bytes_total", "Bytes to clients, of all protocols.", stats.sentBytes),
    metric("etcd_server_version", "The etcd version that is reported to clients.", [
      { labels: { server_version: stats.version }, value: 1 },
    ]),
    metric(
      "grpc_server_started_total",
      "gRPC calls started.",
      methods.map((method) => ({ labels: labelsOf(method), value: method.started })),
    ),
    metric(
      "grpc_server_handled_total",
      "gRPC calls that have ended, by their status.",
      methods.flatMap((method) =>
        method.ended.flatMap((value, code) =>
          value === 0 ? [] : [{ labels: { ...labelsOf(method), grpc_code: codeNames[code] ?? "Unknown" }, value }],
        ),
      ),
    ),
  ];
}

const types: Readonly<Record<MethodCounts["type"], string>> = {
  unary: "unary",
  "server-stream": "server_stream",
  bidi: "bidi_stream",
};

function labelsOf({ path, type }: MethodCounts): Readonly<Record<string, string>> {
  const [, service = "", method = ""] = path.split("/");
  return { grpc_type: types[type], grpc_service: service, grpc_method: method };
}

const special: Readonly<Record<string, string>> = { ok: "OK", cancelled: "Canceled" };
/** Status names as grpc-go spells them: `DeadlineExceeded`. */
const codeNames: readonly string[] = Object.entries(grpcCode).reduce<string[]>((names, [name, code]) => {
  names[code] = special[name] ?? `${name.slice(0, 1).toUpperCase()}${name.slice(1)}`;
  return names;
}, []);

const bounds: readonly number[] = Array.from({ length: LATENCY_BUCKETS - 1 }, (_, i) =>
  Number(((FIRST_BUCKET_MS * 2 ** (i / 2)) / 1_000).toPrecision(3)),
);

export function requestMetrics(traffic: Traffic): readonly SampledMetric[] {
  return [
    {
      name: "althing_request_seconds",
      type: "histogram",
      help: "Latency of client requests by service. Watches and lock waits are excluded.",
      samples: services.flatMap((service) => {
        const { counts, seconds } = traffic.total(service);
        return histogramSamples({ service }, { bounds, counts, sum: seconds });
      }),
    },
    metric(
      "althing_request_errors_total",
      "Requests that this node could not serve. Client errors do not count.",
      services.map((service) => ({ labels: { service }, value: traffic.total(service).errors })),
    ),
  ];
}

export function transactionMetrics(
  outcomes: Readonly<Record<TransactionOutcome["type"], number>>,
  open: number,
): readonly SampledMetric[] {
  return [
    metric(
      "althing_transactions_total",
      "Transactions that this node has ended: committed, to be retried after a conflict (retry), aborted, or unknown.",
      by("outcome", outcomes),
    ),
    metric("althing_transactions_open", "Transactions of this node that have not ended.", open),
  ];
}

export function runMetrics({
  transactions,
  flushedBytes,
  runs,
}: Readonly<Record<"transactions" | "flushedBytes" | "runs", number>>): readonly SampledMetric[] {
  return [
    metric(
      "althing_transactions_large",
      "Open transactions of this node that have flushed rows to tablets.",
      transactions,
    ),
    metric(
      "althing_transaction_flushed_bytes_total",
      "Bytes that large transactions of this node have flushed.",
      flushedBytes,
    ),
    metric("althing_provisional_runs", "Uncommitted runs of large transactions in this node's tablet replicas.", runs),
  ];
}

export function gcMetrics(gc: GcHorizon | undefined): readonly SampledMetric[] {
  const { horizon = 0, ageMs = 0 } = gc ?? {};
  return [
    metric("althing_gc_horizon_timestamp_seconds", "The GC horizon, or 0 if there is none.", horizon / 1e6),
    metric("althing_gc_horizon_age_seconds", "How long old row versions have been retained.", ageMs / 1_000),
  ];
}

export function readMetrics({ fresh, proofs, follower }: ReadCounts): readonly SampledMetric[] {
  return [
    metric(
      "althing_fresh_reads_total",
      "Reads that this node sent with their timestamp request: served in that round trip, or declined.",
      by("outcome", fresh),
    ),
    metric(
      "althing_follower_reads_total",
      "Reads at a stale snapshot: served by a replica of this node (local), or sent to the leader (missed).",
      by("outcome", follower),
    ),
    metric(
      "althing_leadership_proofs_total",
      "Proofs of leadership for such reads, if the request was not its own proof: by lease, call or heartbeat round.",
      by("kind", proofs),
    ),
  ];
}

export function sqlMetrics(
  { heldBytes, sessionBytes, bytesMax, rejections }: MemoryPool,
  { fromTemplate, ...counts }: StatementCounts,
): readonly SampledMetric[] {
  return [
    metric("althing_sql_memory_bytes", "Memory that SQL statements and cursors hold on this node.", heldBytes),
    metric("althing_sql_memory_limit_bytes", "Memory that they may hold together.", bytesMax),
    metric("althing_sql_session_memory_bytes", "Memory of prepared statements and settings.", sessionBytes),
    metric(
      "althing_sql_statements_total",
      "Queries and DML statements, by whether they ran without waiting (synchronous) or not (suspended).",
      by("execution", counts),
    ),
    metric("althing_sql_template_hits_total", "Statements with literals that reused a plan.", fromTemplate),
    metric(
      "althing_sql_budget_rejections_total",
      "SQL statements that have failed at a limit: statement-memory, node-memory or step-time.",
      by("limit", rejections),
    ),
  ];
}

export function catalogLeaseMetrics(counts: CatalogLeaseCounts): readonly SampledMetric[] {
  return [
    metric(
      "althing_sql_catalog_leases_total",
      "Catalog leases that this node has acquired, returned or lost, and those of any node that its DDL has expired.",
      by("event", counts),
    ),
  ];
}

export function taskMetrics(tasks: readonly TaskStatus[]): readonly SampledMetric[] {
  const byTask = (read: (task: TaskStatus) => number | null): Samples =>
    tasks.flatMap((task) => {
      const value = read(task);
      return value === null ? [] : [{ labels: { task: task.name }, value }];
    });
  const succeeded = byTask(({ lastSuccessAtMs }) => (lastSuccessAtMs === null ? null : lastSuccessAtMs / 1_000));
  const errors = byTask((task) => task.errors);
  const failures = byTask((task) => task.consecutiveFailures);
  const backlog = byTask((task) => task.backlog);
  return [
    metric(
      "althing_task_last_success_timestamp_seconds",
      "Unix time of the last successful step of a background task.",
      succeeded,
    ),
    metric("althing_task_errors_total", "Errors of a background task.", errors),
    metric("althing_task_consecutive_failures", "Failed steps of a background task since its last success.", failures),
    metric("althing_task_backlog", "Items that wait for a background task.", backlog),
  ];
}

export function accessMetrics(audit: AuditCounts, { checks, revocations }: AccessCounts): readonly SampledMetric[] {
  const { events, logins, denials, dropped } = audit;
  return [
    metric("althing_logins_total", "Presented credentials.", byWords(["protocol", "method", "outcome"], logins)),
    metric("althing_access_checks_total", "Permission checks.", checks),
    metric(
      "althing_access_denials_total",
      "Requests denied for lack of a permission.",
      byWords(["permission"], denials),
    ),
    metric("althing_access_revocations_total", "Sessions and streams ended by a revocation.", revocations),
    metric("althing_audit_events_total", "Events reported to the audit log.", byWords(["category", "outcome"], events)),
    metric("althing_audit_dropped_total", "Audit events that could not be written to the disk.", dropped),
  ];
}
