/** Reports the free disk space and the sizes of the engines to the Observer, for the metrics and the console. */
import { AlthingError } from "../base/errors.ts";
import type { SharedEngine } from "../keyspace/shared-engine.ts";
import { BackgroundTask, type StepResult } from "../ports/background-task.ts";
import type { Ports } from "../ports/ports.ts";
import type { Engine } from "../storage/engine/engine.ts";

const INTERVAL_MS = 10_000;

/** Reports immediately, and then every ten seconds. The task must be stopped before the engine is closed. */
export function sampleResources(
  ports: Pick<Ports, "clock" | "disk" | "observer" | "tasks">,
  engine: Pick<Engine, "size">,
  tablets: () => SharedEngine | undefined = () => undefined,
): BackgroundTask {
  let before = { compactedBytes: 0, cacheHits: 0, cacheMisses: 0 };
  const sampleTablets = (shared: SharedEngine): void => {
    const { count, compacted, blockCache } = shared.segments;
    const totals = { compactedBytes: compacted.bytes, cacheHits: blockCache.hits, cacheMisses: blockCache.misses };
    ports.observer.observe({
      type: "tablet-storage",
      ...shared.size(),
      segments: count,
      compactedBytes: totals.compactedBytes - before.compactedBytes,
      cacheHits: totals.cacheHits - before.cacheHits,
      cacheMisses: totals.cacheMisses - before.cacheMisses,
    });
    before = totals;
  };
  const step = async (signal: AbortSignal): Promise<StepResult> => {
    const diskFreeBytes = await ports.disk.freeBytes().catch((error: unknown) => {
      if (!(error instanceof AlthingError)) throw error;
      task.reportError(error);
      return undefined;
    });
    if (signal.aborted) return "done";
    const { fileBytes: engineFileBytes, usedBytes: engineUsedBytes } = engine.size();
    ports.observer.observe({ type: "resources", engine: "meta", engineFileBytes, engineUsedBytes, diskFreeBytes });
    const shared = tablets();
    if (shared !== undefined) sampleTablets(shared);
    return "idle";
  };
  const task = new BackgroundTask(ports, { name: "resource-metrics", step, intervalMs: INTERVAL_MS });
  task.wake();
  return task;
}
