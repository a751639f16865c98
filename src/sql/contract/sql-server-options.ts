/** The dependencies of the SQL layer on its node. Types only. */

import type { SqlRoleStore } from "../../access/sql-roles.ts";
import type { Ledger } from "../../base/ledger.ts";
import type { FeatureGates } from "../../config/cluster-version.ts";
import type { PageLimits } from "../../database/changes/log-sequencer.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Disk } from "../../ports/disk.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { Observer } from "../../ports/observer.ts";
import type { Random } from "../../ports/random.ts";
import type { TaskRegistry } from "../../ports/task-registry.ts";
import type { TimeZones } from "../../ports/time-zones.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import type { SqlBuckets } from "../buckets/sql-buckets.ts";
import type { StepLimits } from "../budget/budget.ts";
import type { MemoryPool } from "../budget/memory-pool.ts";
import type { CatalogLeaseCounts, CatalogLeaseTuning } from "../catalog/catalog-leases.ts";
import type { BatchSizes } from "../storage/batch-sizes.ts";
import type { StatementParser } from "../syntax/packed-statements.ts";
import type { QueryPeers } from "./activity.ts";
import type { SqlSubscriptions } from "./import-session.ts";
import type { QueryThreadOptions } from "./query-threads.ts";
import type { SqlFiles } from "./sql-files.ts";
import type { SqlSagas } from "./sql-sagas.ts";
import type { SqlSessionOptions } from "./sql-session.ts";

export interface SqlServerOptions {
  readonly transactions: TransactionService;
  /** If absent, every feature is active, which is safe only if no other server shares the data. */
  readonly features?: FeatureGates;
  readonly clock: Clock;
  readonly random: Random;
  /** For spilling rows that do not fit in memory, in a dedicated directory. If absent, such queries fail with 53200. */
  readonly disk?: Disk;
  /** Temporary files leave more than twice this much of the disk free. Default 0: they have no limit. */
  readonly diskReserveBytes?: number;
  readonly kernels: Kernels;
  readonly timeZones: TimeZones;
  readonly observer: Observer;
  readonly tasks?: TaskRegistry | undefined;
  /** The node id, from 1. Encoded in session ids, so that any node can tell which node owns a session. */
  readonly node: number;
  /** The name of the cluster. The temporary tables of another one come from a backup, and are garbage. */
  readonly cluster?: string;
  /** The name of the branch that it serves. Absent: `main`. */
  readonly branch?: string | undefined;
  /** Whether a node has been removed from the cluster permanently. Its temporary tables are then garbage. */
  readonly isRemoved?: (node: number) => boolean;
  /** Created at the first start of a cluster, together with `postgres`. */
  readonly firstDatabase: { readonly name: string; readonly owner: string };
  /** Yields to the event loop. Resolves when the next few milliseconds of work may begin. */
  readonly pause?: () => Promise<void>;
  /** Charges time, advisory locks and temporary files to users. If absent, the first two have no limit. */
  readonly ledger?: Ledger;
  /** The memory pool shared by all statements. If absent, only `work_mem` limits them. */
  readonly pool?: MemoryPool;
  /** Limits how long a statement may compute without yielding. If absent, function calls are not interrupted. */
  readonly steps?: StepLimits;
  /** Returns the tablets of a key range and the nodes that hold them. Used by EXPLAIN and by parallel scans. */
  readonly placement?: (
    range: KeyRange,
  ) => readonly { readonly tablet: number; readonly from: Uint8Array; readonly nodes: readonly number[] }[];
  /** The number of this node's scan threads. A scan assumes that other nodes have as many. Default 1. */
  readonly scanThreads?: number | undefined;
  /** Runs heavy queries. If absent, all queries run on this thread. */
  readonly queryThreads?: QueryThreadOptions | undefined;
  /** The users of the cluster. If absent, this server has roles of its own, in memory. */
  readonly roles?: SqlRoleStore;
  /** The files of the cluster, with the permissions of a client. If absent, statements cannot use buckets. */
  readonly buckets?: (client: Pick<SqlSessionOptions, "permissions" | "connection">) => SqlBuckets;
  /** Loads the sagas behind the schema `althing`. If absent, its functions and views fail with 0A000. */
  readonly sagas?: (() => Promise<SqlSagas>) | undefined;
  /** Loads the files behind `althing.put_file`. If absent, it fails with 0A000. */
  readonly files?: (() => Promise<SqlFiles>) | undefined;
  /** Loads what runs CREATE SUBSCRIPTION. If absent, as in a branch, it fails with 0A000. */
  readonly subscriptions?: (() => Promise<SqlSubscriptions>) | undefined;
  /** Parses large SQL strings off the main thread. If absent, all parsing happens on this thread. */
  readonly parser?: StatementParser;
  /**
   * Rows per backfill batch of CREATE INDEX CONCURRENTLY. Writers of these rows wait for the batch. ALTER TABLE and
   * CREATE INDEX use the same batch size for copying rows and for catching up with changes. Default 500.
   */
  readonly backfillBatchRows?: number;
  /** How many raw rows a scan reads before it pushes filters and aggregates down. At least 1. Default 640. */
  readonly plainRows?: number;
  /** The shortest time between two automatic analyses of a table. Default 0: there are none. */
  readonly analyzeMs?: number;
  /** Returns the current default of `log_min_duration_statement`. Default -1: no statement is logged. */
  readonly slowStatementMs?: () => number;
  /** Returns the current `max_prepared_transactions`. Default: that of the cluster setting. */
  readonly preparedMax?: () => number;
  readonly batchSizes?: BatchSizes;
  /** The size of a page of a change log. For tests. */
  readonly changePages?: PageLimits;
  /** Incremented by the sessions, for metrics. */
  readonly counts?: StatementCounts;
  readonly catalogLeases?: Partial<CatalogLeaseTuning> | undefined;
  /** Incremented by the server, for metrics. */
  readonly catalogLeaseCounts?: CatalogLeaseCounts | undefined;
  /** If absent, the activity views show only this node. */
  readonly queryPeers?: QueryPeers;
  /** Cancels a session of another node. */
  readonly cancelRemote?: (processId: number, key: number) => void;
}

/** Executions of queries and DML. */
export interface StatementCounts {
  /** The statement had its result, or its first rows, without waiting. */
  synchronous: number;
  /** It waited for another node, a lock, the disk or the event loop, or it failed. */
  suspended: number;
  /** It was neither parsed nor planned, because it differs from an earlier statement only in its literals. */
  fromTemplate: number;
}
