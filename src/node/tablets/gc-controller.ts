/**
 * Coordinates garbage collection for the whole keyspace, on the leader of the meta group. In each round it sends every
 * tablet the timestamps up to which old versions and the records of ended transactions may be removed.
 * Owns    these rounds. Leaves the choice of the timestamps to `txn/gc-safe-point.ts`, the state that outlasts
 *         a leader to `gc-progress.ts`, what a tablet removes to `txn/tablet/participant.ts`, and deleting rows to each
 *         replica (`keyspace/runs/`).
 * Source  one safe point for all stores: Peng & Dabek 2010, and TiKV's GC worker.
 */
import { AlthingError } from "../../base/errors.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { Directory } from "../../coordination/directory.ts";
import type { Timestamps } from "../../coordination/timestamps/timestamps.ts";
import { HOLD_TTL_MS } from "../../database/held-snapshot.ts";
import type { BranchId } from "../../keyspace/tablet-descriptor.ts";
import type { TabletMap } from "../../keyspace/tablet-map.ts";
import { BackgroundTask, type StepResult } from "../../ports/background-task.ts";
import { sleep } from "../../ports/clock.ts";
import type { Ports } from "../../ports/ports.ts";
import { GcSafePoint, type GcThresholds, NO_THRESHOLDS, type SettledKeys } from "../../txn/gc-safe-point.ts";
import { type GcHorizon, GcProgress } from "./gc-progress.ts";
import type { TabletCallClient } from "./tablet-call-client.ts";

export interface GcControllerOptions {
  readonly ports: Pick<Ports, "clock" | "observer" | "tasks">;
  readonly directory: Directory;
  /** Default: main. Each branch has its own horizon. */
  readonly branch?: BranchId;
  readonly map: () => TabletMap;
  readonly meta: { readonly isReadyLeader: boolean; onChange(listener: () => void): () => void };
  readonly timestamps: Timestamps;
  readonly calls: Pick<TabletCallClient, "call">;
  /** How long overwritten versions can still be read. */
  readonly historyMs: number;
  /** Extends that time without making the rounds less frequent: how much longer the versions are retained. */
  readonly extraHistoryMs?: () => number;
  /** Returns the oldest held snapshot. If it fails, the round removes nothing (see `#oldestHeld`). Default: none. */
  readonly held?: () => Promise<Timestamp | undefined>;
}

const CALL_MS = 2_000;
/** Rounds within `historyMs`. */
const ROUNDS = 2;
/** The number of tablets that are called concurrently. */
const BATCH_SIZE = 16;
/** The pause between two batches, because each call wakes its tablet. */
const PAUSE_MS = 100;
/** While a full disk waits for garbage collection: the history that is retained, and the interval between rounds. */
const URGENT_HISTORY_MS = 10_000;
const URGENT_ROUND_MS = 1_000;

export class GcController {
  readonly #options: GcControllerOptions;
  readonly #stopListening: () => void;
  readonly #task: BackgroundTask;
  readonly #progress: GcProgress;
  /** The safe point that continues from a stored round. It is ahead of that round while storing fails. */
  #continued: { readonly from: GcProgress["stored"]; readonly safePoint: GcSafePoint } | undefined;
  /** The next round is for a full disk. */
  #isUrgent = false;
  /** How long the rounds for a full disk have been unable to read the holds. */
  #holdsUnreadableMs = 0;

  constructor(options: GcControllerOptions) {
    this.#options = options;
    const { meta, ports, directory, historyMs } = options;
    this.#progress = new GcProgress(directory, ports.clock, options.branch);
    this.#task = new BackgroundTask(ports, {
      name: "gc-horizon",
      step: () => this.#runRound(),
      intervalMs: () => (meta.isReadyLeader ? historyMs / ROUNDS : undefined),
    });
    let wasLeader = meta.isReadyLeader;
    this.#stopListening = meta.onChange(() => {
      if (!meta.isReadyLeader) this.#isUrgent = false;
      else if (!wasLeader) {
        // gc-progress/survives-leaders
        const waitedMs = ports.clock.monotonicMs() - this.#progress.stored.seenMs;
        this.#task.wake(Math.max(0, historyMs / ROUNDS - waitedMs));
      }
      wasLeader = meta.isReadyLeader;
    });
  }

  /** As of the last stored round, on every node. Undefined before the first round. */
  get horizon(): GcHorizon | undefined {
    return this.#progress.horizon;
  }

  async close(): Promise<void> {
    this.#stopListening();
    await this.#task.close();
    this.#progress.close();
  }

  /** Called when a full disk has recently deleted or overwritten rows. The next round is early and retains less. */
  expedite(): void {
    const { meta, historyMs } = this.#options;
    if (!meta.isReadyLeader || this.#task.isRunning || historyMs <= URGENT_HISTORY_MS) return;
    this.#isUrgent = true;
    this.#task.wake(URGENT_ROUND_MS);
  }

  async #runRound(): Promise<StepResult> {
    const { map, meta, timestamps, historyMs } = this.#options;
    const retainedMs = this.#isUrgent ? URGENT_HISTORY_MS : historyMs;
    this.#isUrgent = false;
    if (!map().isBootstrapped || !meta.isReadyLeader) return "idle";
    const from = this.#progress.stored;
    if (this.#continued?.from !== from) {
      // safe-point/open-runs: only the instance that ran the stored round knows which keys have the runs.
      const own = this.#continued?.safePoint;
      this.#continued = { from, safePoint: own?.isAt(from.state) ? own : new GcSafePoint(historyMs, from.state) };
    }
    const { safePoint } = this.#continued;
    const now = await timestamps.next();
    const thresholds = safePoint.next(
      now,
      this.#progress.nowMs(from),
      await this.#oldestHeld(retainedMs < historyMs),
      retainedMs < historyMs ? retainedMs : historyMs + (this.#options.extraHistoryMs?.() ?? 0),
    );
    // safe-point/open-runs: a sample is stored only with the responses of its round.
    safePoint.onResponses(await this.#callAll(thresholds ?? NO_THRESHOLDS));
    // The frequent rounds for a full disk would use up its reserve.
    if (retainedMs === historyMs) await this.#progress.store(from, safePoint.state, CALL_MS);
    return "idle";
  }

  /**
   * The holds may be in a tablet that was just split off. That one waits for a checkpoint, and on a full disk the
   * checkpoint waits for the horizon. No hold can be renewed on a full disk, so after `HOLD_TTL_MS` all have ended,
   * read or not.
   */
  async #oldestHeld(isUrgent: boolean): Promise<Timestamp | undefined> {
    const { held, ports } = this.#options;
    const startMs = ports.clock.monotonicMs();
    try {
      const oldest = await held?.();
      this.#holdsUnreadableMs = 0;
      return oldest;
    } catch (error) {
      this.#holdsUnreadableMs = isUrgent
        ? this.#holdsUnreadableMs + URGENT_ROUND_MS + ports.clock.monotonicMs() - startMs
        : 0;
      if (error instanceof AlthingError && this.#holdsUnreadableMs >= HOLD_TTL_MS) return undefined;
      throw error;
    }
  }

  /** Sends the timestamps to all tablets. Returns the responses that arrived in time. */
  async #callAll(thresholds: GcThresholds): Promise<readonly SettledKeys[]> {
    const { map, calls, ports } = this.#options;
    const { descriptors } = map();
    const command = { type: "collect", ...thresholds } as const;
    const responses: SettledKeys[] = [];
    for (let from = 0; from < descriptors.length; from += BATCH_SIZE) {
      if (from > 0) await sleep(ports.clock, PAUSE_MS);
      if (this.#task.signal.aborted) break;
      const requests = descriptors
        .slice(from, from + BATCH_SIZE)
        .map(({ tablet, replicas }) => calls.call(replicas, { type: "propose", tablet, command }, CALL_MS));
      for (const result of await Promise.all(requests)) if (result?.type === "collected") responses.push(result);
    }
    return responses;
  }
}
