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

const one = (name: string, type: SampledMetric["type"], help: string, value: number): SampledMetric => ({
  name,
  type,
  help,
  samples: [{ value }],
});

export function etcdMetrics(stats: EtcdStats, calls: CallCounts): readonly SampledMetric[] {
  const { methods } = calls;
  return [
    one("etcd_server_has_leader", "gauge", "1 if this node knows a leader.", Number(stats.hasLeader)),
    one("etcd_server_is_leader", "gauge", "1 if this node leads.", Number(stats.isLeader)),
    one(
      "etcd_server_leader_changes_seen_total",
      "counter",
      "Leader changes that this node has seen.",
      stats.leaderChanges,
    ),
    // Untyped, because etcd has given these gauges the suffix of counters.
    one("etcd_server_proposals_committed_total", "untyped", "The commit index of the log.", stats.committed),
    one("etcd_server_proposals_applied_total", "untyped", "The applied index of the log.", stats.applied),
    one("etcd_server_proposals_pending", "gauge", "Writes of this node that wait for their result.", stats.pending),
    one("etcd_mvcc_db_total_size_in_bytes", "gauge", "Size of the store's file.", stats.fileBytes),
    one(
      "etcd_mvcc_db_total_size_in_use_in_bytes",
      "gauge",
      "Bytes of the store's file that hold data.",
      stats.usedBytes,
    ),
    one("etcd_debugging_mvcc_keys_total", "untyped", "Keys in the store.", stats.keys),
    one(
      "etcd_network_client_grpc_received_bytes_total",
      "counter",
      "Bytes from clients, of all protocols.",
      stats.receivedBytes,
    ),
    one("etcd_network_client_grpc_sent_bytes_total", "counter", "Bytes to clients, of all protocols.", stats.sentBytes),
    {
      name: "etcd_server_version",
      type: "gauge",
      help: "The etcd version that is reported to clients.",
      samples: [{ labels: { server_version: stats.version }, value: 1 }],
    },
    {
      name: "grpc_server_started_total",
      type: "counter",
      help: "gRPC calls started.",
      samples: methods.map((method) => ({ labels: labelsOf(method), value: method.started })),
    },
    {
      name: "grpc_server_handled_total",
      type: "counter",
      help: "gRPC calls that have ended, by their status.",
      samples: methods.flatMap((method) =>
        method.ended.flatMap((value, code) =>
          value === 0 ? [] : [{ labels: { ...labelsOf(method), grpc_code: codeNames[code] ?? "Unknown" }, value }],
        ),
      ),
    },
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
    {
      name: "althing_request_errors_total",
      type: "counter",
      help: "Requests that this node could not serve. Client errors do not count.",
      samples: services.map((service) => ({ labels: { service }, value: traffic.total(service).errors })),
    },
  ];
}

export function transactionMetrics(
  outcomes: Readonly<Record<TransactionOutcome["type"], number>>,
  open: number,
): readonly SampledMetric[] {
  return [
    {
      name: "althing_transactions_total",
      type: "counter",
      help: "Transactions that this node has ended: committed, to be retried after a conflict (retry), aborted, or unknown.",
      samples: Object.entries(outcomes).map(([outcome, value]) => ({ labels: { outcome }, value })),
    },
    one("althing_transactions_open", "gauge", "Transactions of this node that have not ended.", open),
  ];
}

export function runMetrics({
  transactions,
  flushedBytes,
  runs,
}: Readonly<Record<"transactions" | "flushedBytes" | "runs", number>>): readonly SampledMetric[] {
  return [
    one(
      "althing_transactions_large",
      "gauge",
      "Open transactions of this node that have flushed rows to tablets.",
      transactions,
    ),
    one(
      "althing_transaction_flushed_bytes_total",
      "counter",
      "Bytes that large transactions of this node have flushed.",
      flushedBytes,
    ),
    one(
      "althing_provisional_runs",
      "gauge",
      "Uncommitted runs of large transactions in this node's tablet replicas.",
      runs,
    ),
  ];
}

export function gcMetrics(gc: GcHorizon | undefined): readonly SampledMetric[] {
  const { horizon = 0, ageMs = 0 } = gc ?? {};
  return [
    one("althing_gc_horizon_timestamp_seconds", "gauge", "The GC horizon, or 0 if there is none.", horizon / 1e6),
    one("althing_gc_horizon_age_seconds", "gauge", "How long old row versions have been retained.", ageMs / 1_000),
  ];
}

export function readMetrics({ fresh, proofs, follower }: ReadCounts): readonly SampledMetric[] {
  return [
    {
      name: "althing_fresh_reads_total",
      type: "counter",
      help: "Reads that this node sent with their timestamp request: served in that round trip, or declined.",
      samples: Object.entries(fresh).map(([outcome, value]) => ({ labels: { outcome }, value })),
    },
    {
      name: "althing_follower_reads_total",
      type: "counter",
      help: "Reads at a stale snapshot: served by a replica of this node (local), or sent to the leader (missed).",
      samples: Object.entries(follower).map(([outcome, value]) => ({ labels: { outcome }, value })),
    },
    {
      name: "althing_leadership_proofs_total",
      type: "counter",
      help: "Proofs of leadership for such reads, if the request was not its own proof: by lease, call or heartbeat round.",
      samples: Object.entries(proofs).map(([kind, value]) => ({ labels: { kind }, value })),
    },
  ];
}

export function sqlMetrics(
  { heldBytes, sessionBytes, bytesMax, rejections }: MemoryPool,
  { fromTemplate, ...counts }: StatementCounts,
): readonly SampledMetric[] {
  return [
    one("althing_sql_memory_bytes", "gauge", "Memory that SQL statements and cursors hold on this node.", heldBytes),
    one("althing_sql_memory_limit_bytes", "gauge", "Memory that they may hold together.", bytesMax),
    one("althing_sql_session_memory_bytes", "gauge", "Memory of prepared statements and settings.", sessionBytes),
    {
      name: "althing_sql_statements_total",
      type: "counter",
      help: "Queries and DML statements, by whether they ran without waiting (synchronous) or not (suspended).",
      samples: Object.entries(counts).map(([execution, value]) => ({ labels: { execution }, value })),
    },
    one("althing_sql_template_hits_total", "counter", "Statements with literals that reused a plan.", fromTemplate),
    {
      name: "althing_sql_budget_rejections_total",
      type: "counter",
      help: "SQL statements that have failed at a limit: statement-memory, node-memory or step-time.",
      samples: Object.entries(rejections).map(([limit, value]) => ({ labels: { limit }, value })),
    },
  ];
}

export function catalogLeaseMetrics(counts: CatalogLeaseCounts): readonly SampledMetric[] {
  return [
    {
      name: "althing_sql_catalog_leases_total",
      type: "counter",
      help: "Catalog leases that this node has acquired, returned or lost, and those of any node that its DDL has expired.",
      samples: Object.entries(counts).map(([event, value]) => ({ labels: { event }, value })),
    },
  ];
}

export function taskMetrics(tasks: readonly TaskStatus[]): readonly SampledMetric[] {
  const metric = (
    name: string,
    type: "counter" | "gauge",
    help: string,
    read: (task: TaskStatus) => number | null,
  ): SampledMetric => ({
    name,
    type,
    help,
    samples: tasks.flatMap((task) => {
      const value = read(task);
      return value === null ? [] : [{ labels: { task: task.name }, value }];
    }),
  });
  return [
    metric(
      "althing_task_last_success_timestamp_seconds",
      "gauge",
      "Unix time of the last successful step of a background task.",
      ({ lastSuccessAtMs }) => (lastSuccessAtMs === null ? null : lastSuccessAtMs / 1_000),
    ),
    metric("althing_task_errors_total", "counter", "Errors of a background task.", ({ errors }) => errors),
    metric(
      "althing_task_consecutive_failures",
      "gauge",
      "Failed steps of a background task since its last success.",
      ({ consecutiveFailures }) => consecutiveFailures,
    ),
    metric("althing_task_backlog", "gauge", "Items that wait for a background task.", ({ backlog }) => backlog),
  ];
}

export function accessMetrics(audit: AuditCounts, { checks, revocations }: AccessCounts): readonly SampledMetric[] {
  const { events, logins, denials, dropped } = audit;
  return [
    counters("althing_logins_total", "Presented credentials.", ["protocol", "method", "outcome"], logins),
    one("althing_access_checks_total", "counter", "Permission checks.", checks),
    counters("althing_access_denials_total", "Requests denied for lack of a permission.", ["permission"], denials),
    one("althing_access_revocations_total", "counter", "Sessions and streams ended by a revocation.", revocations),
    counters("althing_audit_events_total", "Events reported to the audit log.", ["category", "outcome"], events),
    one("althing_audit_dropped_total", "counter", "Audit events that could not be written to the disk.", dropped),
  ];
}

/** Each key of `counts` has the values of the labels, separated by spaces. */
function counters(
  name: string,
  help: string,
  labelNames: readonly string[],
  counts: ReadonlyMap<string, number>,
): SampledMetric {
  const samples = [...counts].map(([key, value]) => {
    const values = key.split(" ");
    return { labels: Object.fromEntries(labelNames.map((label, i) => [label, values[i] ?? ""])), value };
  });
  return { name, type: "counter", help, samples };
}
