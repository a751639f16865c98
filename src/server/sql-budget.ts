/** The limits of SQL on this node, from its configuration (ADR 60). */
import type { Limits, Timings } from "../config/limits.ts";
import { heapBytesMax, NodeWatchdog } from "../host/node-watchdog.ts";
import type { StepLimits } from "../sql/budget/budget.ts";
import { MemoryPool } from "../sql/budget/memory-pool.ts";

export function sqlBudget(
  { limits, timings }: { readonly limits: Limits; readonly timings: Timings },
  memberCount: () => number,
): { readonly pool: MemoryPool; readonly steps: StepLimits } {
  const or = (given: number, otherwise: number): number => (given > 0 ? given : Math.floor(otherwise));
  const bytesMax = or(limits.sqlMemoryBytesMax, heapBytesMax() / 4);
  return {
    pool: new MemoryPool({ bytesMax, statementBytesMax: or(limits.sqlStatementBytesMax, bytesMax / 2) }),
    steps: {
      watchdog: new NodeWatchdog(),
      stepMsMax: () => or(timings.sqlStepMs, timings.electionMs * (memberCount() > 1 ? 0.8 : 2)),
    },
  };
}
