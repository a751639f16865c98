/** Reports the free disk space and the size of the engine's file to the Observer, for the metrics and the console. */
import { AlthingError } from "../base/errors.ts";
import { BackgroundTask, type StepResult } from "../ports/background-task.ts";
import type { Ports } from "../ports/ports.ts";
import type { Engine } from "../storage/engine/engine.ts";

const INTERVAL_MS = 10_000;

/** Reports immediately, and then every ten seconds. The task must be stopped before the engine is closed. */
export function sampleResources(
  ports: Pick<Ports, "clock" | "disk" | "observer" | "tasks">,
  engine: Pick<Engine, "size">,
): BackgroundTask {
  const step = async (signal: AbortSignal): Promise<StepResult> => {
    const diskFreeBytes = await ports.disk.freeBytes().catch((error: unknown) => {
      if (!(error instanceof AlthingError)) throw error;
      task.reportError(error);
      return undefined;
    });
    if (signal.aborted) return "done";
    const { fileBytes: engineFileBytes, usedBytes: engineUsedBytes } = engine.size();
    ports.observer.observe({ type: "resources", engine: "meta", engineFileBytes, engineUsedBytes, diskFreeBytes });
    return "idle";
  };
  const task = new BackgroundTask(ports, { name: "resource-metrics", step, intervalMs: INTERVAL_MS });
  task.wake();
  return task;
}
