/** The limits of SQL on this node, from its configuration and its memory (design/sql.md#budgets). */
import { availableParallelism } from "node:os";
import type { Ledger } from "../base/ledger.ts";
import type { Limits, Timings } from "../config/limits.ts";
import { type MemoryBudget, memoryBudget } from "../host/memory-budget.ts";
import { NodeWatchdog } from "../host/node-watchdog.ts";
import { nodeQueryThreads } from "../host/query-thread-handle.ts";
import { siblingModule } from "../host/sibling-module.ts";
import { MemoryPool } from "../sql/budget/memory-pool.ts";
import type { SqlServerOptions } from "../sql/contract/sql-server-options.ts";

const MB = 2 ** 20;
/** The heap of an idle query thread, and what one needs to be useful. */
const IDLE_THREAD_BYTES = 64 * MB;
const QUERY_THREAD_BYTES = 96 * MB;
const SCAN_THREAD_BYTES = 32 * MB;

const or = (given: number, otherwise: number): number => (given > 0 ? given : Math.floor(otherwise));
const threadsIn = (bytes: number, threadBytes: number): number => Math.max(1, Math.floor(bytes / threadBytes));

export interface SqlSizes {
  readonly bytesMax: number;
  readonly statementBytesMax: number;
  /** The heaps of all query threads together. */
  readonly threadHeapBytesMax: number;
  readonly queryThreads: number;
  readonly scanThreads: number;
}

/** Divides the node's memory. Query threads get about a third of it, and scan threads an eighth. */
export function sqlSizes(
  limits: Limits,
  { totalBytes, heapBytes }: MemoryBudget = memoryBudget(limits.memoryBytesMax),
  cores: number = availableParallelism(),
): SqlSizes {
  const bytesMax = or(limits.sqlMemoryBytesMax, heapBytes / 4);
  const statementBytesMax = or(limits.sqlStatementBytesMax, bytesMax / 2);
  // The sizes of statements are estimates, and may be a third of the real ones.
  const neededBytes =
    Math.max(1, limits.queryThreadsMax) * IDLE_THREAD_BYTES + 3 * Math.max(statementBytesMax, bytesMax / 2);
  const threadHeapBytesMax = Math.ceil(Math.max(totalBytes / 3, neededBytes));
  return {
    bytesMax,
    statementBytesMax,
    threadHeapBytesMax,
    // A query thread often waits for rows or for its client.
    queryThreads: or(
      limits.queryThreadsMax,
      Math.min(16, 2 * cores, threadsIn(threadHeapBytesMax, QUERY_THREAD_BYTES)),
    ),
    scanThreads: or(limits.scanThreadsMax, Math.min(8, cores, threadsIn(totalBytes / 8, SCAN_THREAD_BYTES))),
  };
}

/** The sizes of a node's engines. The block cache gets a sixteenth of the node's memory. */
export function engineSizes(limits: Limits): { readonly readersMax: number; readonly cacheBytes: number } {
  const memory = memoryBudget(limits.memoryBytesMax);
  return { readersMax: sqlSizes(limits, memory).scanThreads, cacheBytes: Math.floor(memory.totalBytes / 16) };
}

export function sqlBudget(
  { limits, timings, ledger }: { readonly limits: Limits; readonly timings: Timings; readonly ledger: Ledger },
  memberCount: () => number,
): Required<Pick<SqlServerOptions, "ledger" | "pool" | "steps" | "queryThreads">> {
  const memory = memoryBudget(limits.memoryBytesMax);
  const { bytesMax, statementBytesMax, threadHeapBytesMax, queryThreads: threadsMax } = sqlSizes(limits, memory);
  const module = siblingModule(import.meta.url, "query-thread");
  return {
    ledger,
    pool: new MemoryPool({ bytesMax, statementBytesMax }, ledger),
    queryThreads: { start: nodeQueryThreads(module, { threadsMax, heapBytesMax: threadHeapBytesMax }), threadsMax },
    steps: {
      watchdog: new NodeWatchdog({ heapBytesMax: memory.heapBytes }),
      stepMsMax: () => or(timings.sqlStepMs, timings.electionMs * (memberCount() > 1 ? 0.8 : 2)),
    },
  };
}
