/** Wires the services of a node that stores data: those of `main`, of the branches, and of the whole cluster. */
import type { BranchAdmin } from "../api/branch-admin.ts";
import { NodeBackups } from "../backup/node-backups.ts";
import type { Ledger } from "../base/ledger.ts";
import type { Scope } from "../base/scope.ts";
import type { NodeConfig } from "../config/node-config.ts";
import type { Store } from "../coordination/store/store.ts";
import { memoryBudget } from "../host/memory-budget.ts";
import { nodeTimeZones } from "../host/node-time-zones.ts";
import { ChildStatementParser } from "../host/statement-parser.ts";
import { NodeImports } from "../import/node-imports.ts";
import { MAIN_BRANCH } from "../keyspace/tablet-descriptor.ts";
import { ClusterAudit } from "../node/cluster-audit.ts";
import type { ShuffleService } from "../node/jobs/shuffle-service.ts";
import { MasterKeyRotation } from "../node/master-key-rotation.ts";
import type { AlthingNode } from "../node/node.ts";
import type { Keyspace } from "../node/tablets/keyspace.ts";
import type { ClusterServices } from "../protocols/api/cluster-routes.ts";
import { SessionCancels } from "../protocols/pg/session-cancels.ts";
import { RunWaiters } from "../services/run-waiters.ts";
import type { MemoryPool } from "../sql/budget/memory-pool.ts";
import type { CatalogLeaseCounts } from "../sql/catalog/catalog-leases.ts";
import type { QueryPeers } from "../sql/contract/activity.ts";
import type { StatementCounts } from "../sql/contract/sql-server-options.ts";
import { activityCalls } from "./activity-calls.ts";
import { branchAdmin } from "./branch-admin.ts";
import { BranchDiffs } from "./branch-diffs.ts";
import { type BranchServices, openSql, type SharedParts, startServices, stopServices } from "./branch-services.ts";
import { OpenBranches } from "./open-branches.ts";
import { engineSizes, sqlBudget } from "./sql-budget.ts";

/** Its `BranchServices` are those of `main`. */
export interface DataServices extends BranchServices, ClusterServices {
  readonly keyspace: Keyspace;
  readonly branches: OpenBranches;
  readonly branchAdmin: BranchAdmin;
  readonly auditLogs: ClusterAudit;
  readonly backups: NodeBackups;
  readonly imports: NodeImports;
  readonly runWaiters: RunWaiters;
  /** The intermediate output of jobs, for the tasks that run on this node. */
  readonly runs: Pick<ShuffleService, "read">;
  /** etcd's keys, for the console. */
  readonly store: Store;
  /** Sends a request about SQL's sessions to all nodes, including this one. */
  readonly querySqlNodes: QueryPeers;
  /** These three count all branches. */
  readonly sqlMemory: MemoryPool;
  readonly sqlCounts: StatementCounts;
  readonly catalogLeaseCounts: CatalogLeaseCounts;
}

export interface DataOptions extends Pick<SharedParts, "ports" | "endpoint"> {
  readonly config: NodeConfig;
  readonly ledger: Ledger;
  readonly beforeSql: (() => void) | undefined;
}

/** Undefined on an acceptor, which stores no data. */
export function dataServices(scope: Scope, node: AlthingNode, options: DataOptions): DataServices | undefined {
  const { keyspace, users, files, jobRuns, replication, scrub, store, branches, access } = node;
  if (replication === undefined || scrub === undefined || branches === undefined) return undefined;
  if (keyspace === undefined || users === undefined || files === undefined || jobRuns === undefined) return undefined;
  const { ports, config, ledger, endpoint } = options;
  const { calls } = keyspace;
  const budget = sqlBudget({ ...config, ledger }, () => node.group.members.length);
  const sqlCounts = { synchronous: 0, suspended: 0, fromTemplate: 0 };
  const catalogLeaseCounts = { acquired: 0, returned: 0, lost: 0, expired: 0 };
  const nodes = () => node.group.members.flatMap(({ id, acceptor }) => (acceptor === true ? [] : [id]));
  const self = node.group.nodeId;
  const peersOf = activityCalls({
    ...{ self, calls, nodes },
    report: async (request, branch): Promise<readonly unknown[]> =>
      (await open.opened(branch)?.sql.report(request)) ?? [],
  });
  const queryPeers = peersOf(MAIN_BRANCH);
  const shared: SharedParts = {
    ...{ node, ports, endpoint },
    sql: {
      beforeLoad: options.beforeSql,
      cancelRemote: (processId, key) => cancels.send(processId, key),
      features: node.version,
      clock: ports.clock,
      random: ports.random,
      disk: ports.disk,
      // Half of it, because queries and deletions must still be able to spill on a full disk.
      diskReserveBytes: config.limits.diskReserveBytes / 2,
      kernels: ports.kernels,
      timeZones: nodeTimeZones,
      node: Number(self),
      cluster: node.config.cluster,
      isRemoved: (id) => node.isRemoved(id),
      firstDatabase: { name: "althing", owner: "althing" },
      observer: ports.observer,
      parser: scope.own(new ChildStatementParser({ memory: memoryBudget(config.limits.memoryBytesMax) })),
      ...budget,
      analyzeMs: config.timings.sqlAnalyzeMs,
      scanThreads: engineSizes(config.limits).readersMax,
      slowStatementMs: () => node.coordination.settings.get("sql.log_min_duration_statement"),
      preparedMax: () => node.coordination.settings.get("sql.max_prepared_transactions"),
      counts: sqlCounts,
      catalogLeaseCounts,
      pause: () => node.store.lane.pause("a query of SQL"),
    },
  };
  const parts = { keyspace, objects: files.objects, inodes: files.inodes, access, roles: users.sqlRoles };
  const sql = openSql(shared, parts, { queryPeers, subscriptions: () => imports.subscriptions() });
  scope.defer(() => sql.close());
  const imports: NodeImports = scope.own(new NodeImports(node, keyspace, ports, sql));
  users.sqlNames = async () => await (await import("../sql/catalog/named-roles.ts")).namedRoles(keyspace.service);
  const cancels = new SessionCancels({
    ...{ self, calls },
    nodes: () => node.group.members.map(({ id }) => id),
    cancel: (processId, key) => sql.cancel(processId, key),
  });
  const main = startServices(shared, parts, sql);
  scope.defer(() => stopServices(main));
  const open = scope.own(new OpenBranches({ shared, main, branches, files, calls, peersOf }));
  const diffs = scope.own(new BranchDiffs(open, ports));
  const destinations = { sql: () => sql.restorer(), buckets: files.objects };
  return {
    ...{ ...main, keyspace, replication, scrub, store, imports, sqlCounts, catalogLeaseCounts },
    branches: open,
    branchAdmin: { ...branchAdmin({ branches, files }, access, queryPeers), diff: (request) => diffs.poll(request) },
    runWaiters: new RunWaiters(),
    auditLogs: new ClusterAudit({ audit: node.audit, calls, nodes }),
    settings: node.coordination.settings,
    masterKeys: new MasterKeyRotation({ keyring: files.objects.encryption.keyring, calls, self, nodes }),
    backups: scope.own(new NodeBackups({ node, keyspace, files, ports, destinations })),
    runs: jobRuns,
    clusterVersion: node.version,
    querySqlNodes: async (request, signal) => [
      { node: self, reports: await sql.report(request) },
      ...(await queryPeers(request, signal)),
    ],
    sqlMemory: budget.pool,
  };
}
