/** What an engine needs and what can be set. */

import type { Calendar } from "../../ports/calendar.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Processes } from "../../ports/processes.ts";
import type { Random } from "../../ports/random.ts";
import type { Journal } from "../journal.ts";
import type { RunStatus } from "../run/run-events.ts";
import type { RunServices } from "../run/run-services.ts";
import type { AnySaga } from "../saga.ts";

/** What somebody may want to hear of. A run that needs a person is told once, by the process that owns it. */
export type SagaEvent =
  | { readonly type: "run-parked" | "run-stuck"; readonly run: string; readonly saga: string; readonly reason: string }
  /** `reason`: of an aborted run. */
  | {
      readonly type: "run-ended";
      readonly run: string;
      readonly saga: string;
      readonly status: RunStatus;
      readonly reason: string | undefined;
    }
  /** No process executes the run, because none has registered its version, or has room. One run is named for all of that version. */
  | { readonly type: "run-unserved"; readonly run: string; readonly saga: string; readonly reason: string }
  /** A schedule could not start this run, and goes on with its next time. */
  | { readonly type: "schedule-failed"; readonly run: string; readonly saga: string; readonly reason: string }
  /** This process was silent for too long. Others go on with its runs; it begins anew. */
  | { readonly type: "worker-ended"; readonly runs: number }
  /** This process has as many runs as `maxRuns` allows. It takes no others until some of them have ended. */
  | { readonly type: "worker-full"; readonly runs: number }
  /** Another process is silent, and its runs are taken over. */
  | { readonly type: "worker-lost"; readonly worker: string }
  /** The thread that sends heartbeats while a step blocks the event loop has failed. Such a step now loses its run after three seconds. */
  | { readonly type: "heartbeat-thread-failed"; readonly error: unknown }
  /** A row of the journal cannot be read, and was skipped. Corrupt entries and signals park their run instead. */
  | { readonly type: "journal-corrupt"; readonly message: string }
  | { readonly type: "journal-failed"; readonly operation: string; readonly error: unknown };

export interface StartRunOptions {
  /** Starting twice under one id gives the same run. Default: a random id. */
  readonly id?: string;
  /** It begins when it is its turn there. Some process must serve the queue: `openEngine(…, { queues })`. */
  readonly queue?: string;
}

export interface QueueOptions {
  /** Runs at a time. Default: no limit. */
  readonly concurrency?: number;
  /** Runs that begin in a period. Default: no limit. */
  readonly rate?: { readonly count: number; readonly perMs: number };
}

export interface Schedule {
  /** The ids of its runs begin with it: `report@2026-12-24T08:00:00Z`. */
  readonly id: string;
  /** As in cron: minute, hour, day of the month, month, day of the week. With a sixth field, the first one is the second. */
  readonly cron: string;
  /** As in `Atlantic/Reykjavik`. Default `UTC`. */
  readonly timeZone?: string;
  readonly saga: AnySaga;
  readonly input?: unknown;
  readonly queue?: string;
  /** How long ago a time may be that was missed and is made up for. Default 60,000: as long as a restart takes. */
  readonly catchupWindowMs?: number;
}

/** Sends a worker's heartbeats from another thread while they are overdue. */
export interface StandbyHeartbeat {
  /** The main thread has just sent a heartbeat, and may now be blocked for `blockMsMax`. Undefined: no worker needs heartbeats. */
  cover(worker: string | undefined, blockMsMax: number): void;
  close(): Promise<void>;
}

export interface EnginePorts {
  readonly journal: Journal;
  readonly clock: Clock;
  readonly random: Random;
  /** Absent: a worker that died is found by its silence only. */
  readonly processes?: Processes | undefined;
  /** The engine closes it. Absent: a step that blocks the event loop for longer than the lease loses its run. */
  readonly standby?: StandbyHeartbeat | undefined;
  /** Default `batchSizes`. */
  readonly sizes?: BatchSizes | undefined;
  /** For schedules. */
  readonly calendar?: Calendar | undefined;
  readonly services?: Omit<RunServices, "locks">;
}

export interface EngineSettings {
  /** Sagas that this process executes. With none it can still start runs, look at them and signal them. */
  readonly sagas: readonly AnySaga[];
  /** Runs in memory at the same time. More of them wait in the journal. Default 10,000. */
  readonly maxRuns: number;
  /** How long ended runs are kept. Default a week. */
  readonly retentionMs: number;
  /** How long `close()` waits for the attempts in flight, before it aborts them. Default 10,000. */
  readonly shutdownTimeoutMs?: number;
  readonly onEvent: (event: SagaEvent) => void;
  /** Queues that this process serves, by name. Their limits count for all processes together, and must be the same in all. */
  readonly queues?: Readonly<Record<string, QueueOptions>>;
  /** Runs that begin by the calendar, in whichever process. */
  readonly schedules?: readonly Schedule[];
  /** An attempt begins, or has ended and is not recorded yet. For tests, which let the process die there. */
  readonly onAttempt?: (at: "begin" | "end") => void;
  /** Default `workerTimings`. */
  readonly timings?: WorkerTimings;
}

/** Timings of ownership. They must be the same in all processes: who waits less takes runs from the living. */
export interface WorkerTimings {
  /** A worker without a beat for so long has lost its runs. */
  readonly leaseMs: number;
  readonly beatMs: number;
  /** How often a worker looks for mail and for free runs. */
  readonly surveyMs: number;
  /** How often old runs are deleted, about. */
  readonly forgetMs: number;
}

export const workerTimings: WorkerTimings = {
  leaseMs: 3_000,
  beatMs: 500,
  surveyMs: 250,
  forgetMs: 60_000,
};

/** Results do not depend on these. Tests draw them, down to 1. */
export interface BatchSizes {
  /** Runs that are read together. */
  readonly page: number;
  /** Runs that a worker finds, claims or releases together. Their histories are bounded by `CLAIMED_CHARS_MAX`. */
  readonly moved: number;
  /** Changes in one write of the journal. */
  readonly written: number;
}

export const batchSizes: BatchSizes = { page: 100, moved: 1_000, written: 1_000 };
export const sizesOf = ({ sizes = batchSizes }: EnginePorts): BatchSizes => sizes;

export const SHUTDOWN_TIMEOUT_MS = 10_000;
export const KEEP_MS: number = 7 * 86_400_000;
/** Pause after a failed call of the journal. */
export const FAILURE_PAUSE_MS = 200;
