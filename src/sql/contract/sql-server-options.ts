/** What SQL needs from its node. Types only. */
import type { KeyRange } from "../../keyspace/key-range.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Disk } from "../../ports/disk.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { Observer } from "../../ports/observer.ts";
import type { Random } from "../../ports/random.ts";
import type { TaskRegistry } from "../../ports/task-registry.ts";
import type { TimeZones } from "../../ports/time-zones.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import type { StepLimits } from "../budget/budget.ts";
import type { MemoryPool } from "../budget/memory-pool.ts";
import type { SchemaMirror } from "./schema-mirror.ts";
import type { BatchSizes } from "../storage/batch-sizes.ts";
import type { StatementParser } from "../syntax/packed-statements.ts";

export interface SqlServerOptions {
  readonly transactions: TransactionService;
  readonly clock: Clock;
  readonly random: Random;
  /** For rows that do not fit into memory, in a folder of their own. Absent: such queries fail with 53200. */
  readonly disk?: Disk;
  readonly kernels: Kernels;
  readonly timeZones: TimeZones;
  readonly observer: Observer;
  readonly tasks?: TaskRegistry | undefined;
  /** From 1. Part of the sessions' numbers, so that any node knows whose session it is. */
  readonly node: number;
  /** Created at the first start of a cluster, together with `postgres`. */
  readonly firstDatabase: { readonly name: string; readonly owner: string };
  /** Resolves when the next few milliseconds of work may begin. */
  readonly pause?: () => Promise<void>;
  /** The memory of all statements. Absent: only `work_mem` limits them. */
  readonly pool?: MemoryPool;
  /** How long a statement may compute without a pause. Absent: calls of functions are not interrupted. */
  readonly steps?: StepLimits;
  /** The tablets of a range of keys, with the nodes that hold them. For EXPLAIN, and for scans that ask several at once. */
  readonly placement?: (
    range: KeyRange,
  ) => readonly { readonly tablet: number; readonly from: Uint8Array; readonly nodes: readonly number[] }[];
  /** Answers questions about `pg_catalog`. Absent: they are refused. */
  readonly mirror?: SchemaMirror;
  /** Names of the users of the cluster, for `pg_roles`. */
  readonly userNames?: () => readonly string[];
  /** Parses large texts beside this thread. Absent: all are parsed here. */
  readonly parser?: StatementParser;
  /** CREATE INDEX CONCURRENTLY fills an index for so many rows at once. Writers of these rows wait meanwhile. ALTER TABLE and CREATE INDEX do so many in one step, and catch up with so many changes at once. Default 500. */
  readonly indexPortionRows?: number;
  /** A scan reads so many rows as they are, before it asks tablets to filter and aggregate. At least 1. Default 640. */
  readonly plainRows?: number;
  readonly batchSizes?: BatchSizes;
  /** Cancels a session of another node. */
  readonly cancelElsewhere?: (processId: number, key: number) => void;
}
