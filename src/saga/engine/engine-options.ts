/** The ports, settings and events of an engine. */
import type { Calendar } from "../../ports/calendar.ts";
import type { Clock } from "../../ports/clock.ts";
import type { WaitOptions } from "../../ports/deadline.ts";
import type { Processes } from "../../ports/processes.ts";
import type { Random } from "../../ports/random.ts";
import type { AdmissionOptions } from "../admission/start-options.ts";
import type { Journal } from "../journal.ts";
import type { RunStatus } from "../run/run-events.ts";
import type { RunServices } from "../run/run-services.ts";
import type { AnySaga } from "../saga.ts";
import type { OverlapPolicy } from "../schedules/schedule-rows.ts";

/** Events for logging and alerting. The worker that owns a parked or stuck run reports it once. */
export type SagaEvent =
  | {
      readonly type: "run-parked" | "run-stuck";
      readonly run: string;
      readonly saga: string;
      readonly reason: string;
      /** Of the error that a step or the saga's function has thrown. */
      readonly stack?: string;
    }
  /** `reason` is set if the run was aborted. Not emitted for a run that is cancelled before a worker claims it. */
  | {
      readonly type: "run-ended";
      readonly run: string;
      readonly saga: string;
      readonly status: RunStatus;
      readonly reason: string | undefined;
    }
  /** No worker has registered the run's version or has capacity for it. Emitted for one run of each version. */
  | { readonly type: "run-unserved"; readonly run: string; readonly saga: string; readonly reason: string }
  /** The run has discarded a decision that was late, or that did not say which of several requests it answers. */
  | { readonly type: "decision-dropped"; readonly run: string; readonly saga: string; readonly reason: string }
  /** A run was started with another function than that of the registered saga, which is the one that executes. */
  | { readonly type: "saga-redefined"; readonly saga: string; readonly version: number }
  /** A schedule could not start this run, and continues with its next occurrence. */
  | { readonly type: "schedule-failed"; readonly run: string; readonly saga: string; readonly reason: string }
  /**
   * An occurrence of a schedule started no run. `late`: it was older than `catchupWindowMs`. `overlap`: the previous
   * run had not ended. `run` is the id that its run would have had.
   */
  | {
      readonly type: "schedule-missed";
      readonly schedule: string;
      readonly run: string;
      readonly saga: string;
      readonly dueMs: number;
      readonly cause: "late" | "overlap";
      readonly reason: string;
    }
  /** This worker missed its heartbeats. Other workers take over its runs, and it rejoins as a new worker. */
  | { readonly type: "worker-ended"; readonly runs: number }
  /** This worker has reached `maxRuns`, and accepts no more runs until some have ended. */
  | { readonly type: "worker-full"; readonly runs: number }
  /** Another worker missed its heartbeats, and its runs are being taken over. */
  | { readonly type: "worker-lost"; readonly worker: string }
  /**
   * The heartbeat thread has failed, and is restarted after a minute. Until then, a step that blocks the event loop
   * loses its run after three seconds.
   */
  | { readonly type: "heartbeat-thread-failed"; readonly error: unknown }
  /** The backlog of the saga's subscription was discarded, so no event starts it any more. */
  | { readonly type: "subscription-overflowed"; readonly saga: string; readonly reason: string }
  /** A row of the journal cannot be read, and was skipped. Corrupt entries and signals park their run instead. */
  | { readonly type: "journal-corrupt"; readonly message: string }
  | { readonly type: "journal-failed"; readonly operation: string; readonly error: unknown };

export interface StartRunOptions extends WaitOptions, AdmissionOptions {
  /** Makes the start idempotent: the same id returns the same run. At most 128 characters. Default: a random id. */
  readonly id?: string;
  /**
   * An open transaction in the journal's cluster and branch: the run starts if and only if it commits. It is the
   * argument of `db.transaction` or `sql.transaction`, a `pg` client after BEGIN, or a transaction of postgres.js,
   * Drizzle or Kysely.
   */
  readonly tx?: object;
}

/** At most `count` runs start in any period of `perMs` milliseconds. */
export interface Rate {
  readonly count: number;
  readonly perMs: number;
}

export interface Limits {
  /** The maximum number of concurrent runs, across all workers. Default: no limit. */
  readonly concurrency?: number;
  /** At most `count` runs start in any period of `perMs` milliseconds. Default: no limit. */
  readonly rate?: Rate;
}

export interface QueueOptions extends Limits {
  /** The limits for the runs of each key, in addition to those of the queue. Default `{ concurrency: 1 }`. */
  readonly perKey?: Limits;
}

export interface Schedule {
  /** The prefix of the run ids, as in `report@2026-12-24T08:00:00Z`. */
  readonly id: string;
  /** A cron expression: minute, hour, day of month, month, day of week. An optional leading field is the second. */
  readonly cron: string;
  /** An IANA time zone such as `Atlantic/Reykjavik`. Default `UTC`. */
  readonly timeZone?: string;
  readonly saga: AnySaga;
  readonly input?: unknown;
  readonly queue?: string;
  /** What an occurrence does while the previous run has not ended. Default `allow`. */
  readonly overlap?: OverlapPolicy;
  /** A missed occurrence still starts if it is at most this many milliseconds old. Default 60,000. */
  readonly catchupWindowMs?: number;
}

/** Sends a worker's heartbeats from another thread while they are overdue. */
export interface StandbyHeartbeat {
  /** The main thread has sent a heartbeat, and may now block for `blockMsMax`. Undefined: no worker needs any. */
  cover(worker: string | undefined, blockMsMax: number): void;
  close(): Promise<void>;
}

export interface EnginePorts {
  readonly journal: Journal;
  readonly clock: Clock;
  readonly random: Random;
  /** If absent, a dead worker is detected only by its missed heartbeats. */
  readonly processes?: Processes | undefined;
  /** The engine closes it. Absent: a step that blocks the event loop for longer than the lease loses its run. */
  readonly standby?: StandbyHeartbeat | undefined;
  /** Default `batchSizes`. */
  readonly sizes?: BatchSizes | undefined;
  /** For schedules. */
  readonly calendar?: Calendar | undefined;
  readonly services?: Omit<RunServices, "locks" | "share">;
}

export interface EngineSettings {
  /** The sagas that this process executes. Without any, it can still start, inspect and signal runs. */
  readonly sagas: readonly AnySaga[];
  /** The maximum number of runs in memory. Further runs wait in the journal. Default 10,000. */
  readonly maxRuns: number;
  /**
   * A run that has only waited for this many milliseconds leaves memory, and returns 30 s before its timer, or this
   * much before it if that is less than the default. It stays if its timer is due within either time. When half of
   * `maxRuns` is in use, runs leave sooner. `Infinity` keeps all runs in memory. Default 10,000.
   */
  readonly evictAfterMs?: number;
  /** How long the runs that this process ends are retained, in milliseconds. Default: one week. */
  readonly retentionMs: number;
  /** False for a tool that does not know the application's `retentionMs`: it deletes no runs, and sets no expiry. */
  readonly purges?: boolean;
  /** How long `close()` waits for the attempts in flight, before it aborts them. Default 10,000. */
  readonly shutdownTimeoutMs?: number;
  /** Receives events. By default, those that need an operator are emitted as process warnings. */
  readonly onEvent: (event: SagaEvent) => void;
  /** The queues that this process serves, by name. All workers must declare the same limits for a queue. */
  readonly queues?: Readonly<Record<string, QueueOptions>>;
  /** Cron schedules. Each occurrence starts one run, regardless of how many workers declare the schedule. */
  readonly schedules?: readonly Schedule[];
  /** Called when an attempt starts, and when it has ended but is not recorded yet. Tests inject crashes here. */
  readonly onAttempt?: (at: "begin" | "end") => void;
  /** Default `workerTimings`. */
  readonly timings?: WorkerTimings;
}

/** Ownership timings. They must be equal in all processes: one with a shorter timeout takes runs from live workers. */
export interface WorkerTimings {
  /** A worker that sends no heartbeat for this long loses its runs. */
  readonly leaseMs: number;
  readonly beatMs: number;
  /** How often a worker polls for inbox messages and unowned runs. */
  readonly pollMs: number;
  /** The approximate interval at which old runs are deleted. */
  readonly purgeMs: number;
}

export const workerTimings: WorkerTimings = {
  leaseMs: 3_000,
  beatMs: 500,
  pollMs: 250,
  purgeMs: 60_000,
};

/** Results do not depend on these sizes. Tests randomize them, down to 1. */
export interface BatchSizes {
  /** Runs per read. */
  readonly page: number;
  /** Runs that a worker finds, claims or releases together. Their histories are bounded by `CLAIMED_CHARS_MAX`. */
  readonly moved: number;
  /** Changes in one write of the journal. */
  readonly written: number;
}

export const batchSizes: BatchSizes = { page: 100, moved: 1_000, written: 1_000 };
export const sizesOf = ({ sizes = batchSizes }: EnginePorts): BatchSizes => sizes;

export const SHUTDOWN_TIMEOUT_MS = 10_000;
export const EVICT_AFTER_MS = 10_000;
/** Twice the time in which a slow machine claims and replays the default `maxRuns`. */
const LEAD_MS = 30_000;
/** How long before its timer an evicted run returns. */
export const leadMsOf = (evictAfterMs: number): number => (evictAfterMs < EVICT_AFTER_MS ? evictAfterMs : LEAD_MS);
/** A run that is due within this time belongs in memory even in a crowded worker. */
export const IMMINENT_MS = 4_000;
export const RETENTION_MS: number = 7 * 86_400_000;
/** The delay after a failed journal call. */
export const FAILURE_PAUSE_MS = 200;
