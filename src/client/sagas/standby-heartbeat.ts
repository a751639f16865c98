/**
 * Keeps a worker's lease while a step blocks the event loop: a second thread sends the heartbeats that are overdue.
 * Leaves  the heartbeats themselves to `heartbeat-thread.ts`. The decision is design/sagas.md#workers.
 *
 * The thread ends and stops with its process, so the runs of a dead or suspended process are taken over as before.
 */

import { Worker } from "node:worker_threads";
import { siblingModule } from "../../host/sibling-module.ts";
import type { SagaEvent, StandbyHeartbeat } from "../../saga/engine/engine-options.ts";
import type { Credentials } from "../credentials.ts";

/** The location of the journal: a cluster or a PostgreSQL database. */
export type JournalAddress =
  | { readonly urls: readonly string[]; readonly credentials: Credentials | undefined; readonly namespace: string }
  | { readonly postgres: string };

/** A message to the thread. It replaces the previous one. */
export interface HeartbeatState {
  readonly worker: string | undefined;
  /** `sharedClockMs()` of the last heartbeat of the main thread. */
  readonly atMs: number;
  readonly blockMsMax: number;
}

/** A monotonic clock that has the same value in all threads of the process. */
export const sharedClockMs = (): number => Number(process.hrtime.bigint() / 1_000_000n);

/** Starts the thread. Each failure is reported, and the first heartbeat after `restartMs` starts another thread. */
export function standbyHeartbeat(
  address: JournalAddress,
  report: (event: SagaEvent) => void,
  restartMs = 60_000,
): StandbyHeartbeat {
  let thread: Worker | undefined;
  let failedAtMs = 0;
  let isClosed = false;
  const failed = (error: unknown): void => {
    thread = undefined;
    failedAtMs = sharedClockMs();
    report({ type: "heartbeat-thread-failed", error });
  };
  const start = (): void => {
    try {
      // `execArgv`: flags of the application, such as `--input-type`, could keep the thread from starting.
      thread = new Worker(siblingModule(import.meta.url, "heartbeat-thread"), {
        workerData: address,
        execArgv: [],
        name: "althing saga heartbeat",
        resourceLimits: { maxYoungGenerationSizeMb: 3 },
      });
      thread.on("error", failed).unref();
    } catch (error) {
      failed(error);
    }
  };
  start();
  return {
    cover: (worker, blockMsMax) => {
      const atMs = sharedClockMs();
      if (thread === undefined && !isClosed && worker !== undefined && atMs >= failedAtMs + restartMs) start();
      thread?.postMessage({ worker, atMs, blockMsMax } satisfies HeartbeatState);
    },
    close: async () => {
      isClosed = true;
      await thread?.terminate();
    },
  };
}
