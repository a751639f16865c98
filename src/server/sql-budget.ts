/** The limits of SQL on this node, from its configuration (ADR 60, ADR 97). */
import { availableParallelism } from "node:os";
import type { Limits, Timings } from "../config/limits.ts";
import { heapBytesMax, NodeWatchdog } from "../host/node-watchdog.ts";
import { nodeQueryThreads } from "../host/query-thread-handle.ts";
import { siblingModule } from "../host/sibling-module.ts";
import type { StepLimits } from "../sql/budget/budget.ts";
import { MemoryPool } from "../sql/budget/memory-pool.ts";
import type { QueryThreadOptions } from "../sql/contract/query-threads.ts";

/** The heap of a query thread beyond three times the memory of a statement, whose sizes are only estimates. */
const THREAD_BASE_MB = 256;

const or = (given: number, otherwise: number): number => (given > 0 ? given : Math.floor(otherwise));

export const scanThreadsOf = (limits: Limits): number => or(limits.scanThreadsMax, Math.min(8, availableParallelism()));

export function sqlBudget(
  { limits, timings }: { readonly limits: Limits; readonly timings: Timings },
  memberCount: () => number,
): { readonly pool: MemoryPool; readonly steps: StepLimits; readonly queryThreads: QueryThreadOptions } {
  const bytesMax = or(limits.sqlMemoryBytesMax, heapBytesMax() / 4);
  const statementBytesMax = or(limits.sqlStatementBytesMax, bytesMax / 2);
  const heapMbMax = THREAD_BASE_MB + Math.ceil((3 * statementBytesMax) / 2 ** 20);
  return {
    pool: new MemoryPool({ bytesMax, statementBytesMax }),
    queryThreads: {
      start: nodeQueryThreads(siblingModule(import.meta.url, "query-thread"), heapMbMax),
      // A thread often waits for rows or for its client.
      threadsMax: or(limits.queryThreadsMax, Math.min(16, 2 * availableParallelism())),
    },
    steps: {
      watchdog: new NodeWatchdog(),
      stepMsMax: () => or(timings.sqlStepMs, timings.electionMs * (memberCount() > 1 ? 0.8 : 2)),
    },
  };
}
