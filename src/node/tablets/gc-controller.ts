/**
 * Runs garbage collection for the whole keyspace, on the meta group's leader. From time to time it tells every tablet
 * up to which timestamps old versions and the records of ended transactions may be removed.
 * Owns    these rounds. Leaves the choice of the timestamps to `txn/gc-safe-point.ts`, what a tablet removes to
 *         `txn/tablet/participant.ts`, and deleting rows to each replica (`keyspace/gc-pass.ts`).
 * Source  one safe point for all stores: Peng & Dabek 2010, and TiKV's GC worker.
 */
import { AlthingError } from "../../base/errors.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { Timestamps } from "../../coordination/timestamps/timestamps.ts";
import { HOLD_TTL_MS } from "../../database/held-snapshot.ts";
import type { TabletMap } from "../../keyspace/tablet-map.ts";
import { sleep, type Timer } from "../../ports/clock.ts";
import type { Ports } from "../../ports/ports.ts";
import { reportTaskFailure } from "../../ports/task-failure.ts";
import { type GcMarks, GcSafePoint, type SettledKeys } from "../../txn/gc-safe-point.ts";
import { decodeResult } from "../../txn/tablet/tablet-command-codec.ts";
import type { TabletCallClient } from "./tablet-call-client.ts";

export interface GcControllerOptions {
  readonly ports: Pick<Ports, "clock" | "observer">;
  readonly map: () => TabletMap;
  readonly meta: { readonly isReadyLeader: boolean; onChange(listener: () => void): () => void };
  readonly timestamps: Timestamps;
  readonly calls: Pick<TabletCallClient, "call">;
  /** How long overwritten versions can still be read. */
  readonly historyMs: number;
  /** The oldest snapshot that somebody holds. If it fails, nothing is removed in this round (but see `#oldestHeld`). Default: there is none. */
  readonly held?: () => Promise<Timestamp | undefined>;
}

const CALL_MS = 2_000;
/** Rounds within `historyMs`. */
const ROUNDS = 2;
/** The number of tablets that are called at the same time. */
const TOGETHER = 16;
/** Between two such groups of calls, because each call wakes its tablet. */
const PAUSE_MS = 100;
/** While a full disk waits for garbage to be removed: the history that is kept, and the time between two rounds. */
const HURRIED_HISTORY_MS = 10_000;
const HURRIED_ROUND_MS = 1_000;

export class GcController {
  readonly #options: GcControllerOptions;
  readonly #stopListening: () => void;
  #timer: Timer | undefined;
  #round: Promise<void> | undefined;
  /** Belongs to the present time as leader: a new leader begins with another one. */
  #safePoint: GcSafePoint | undefined;
  /** The next round is for a full disk. */
  #isHurried = false;
  /** For so long, rounds for a full disk have not been able to read the holds. */
  #blindMs = 0;
  #isClosed = false;

  constructor(options: GcControllerOptions) {
    this.#options = options;
    this.#stopListening = options.meta.onChange(() => this.#follow());
    this.#follow();
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#stopListening();
    this.#timer?.cancel();
    await this.#round;
  }

  /** A full disk has rows that were deleted or overwritten lately. The next round comes soon, and keeps little history. */
  hurry(): void {
    if (this.#isHurried || this.#timer === undefined || this.#options.historyMs <= HURRIED_HISTORY_MS) return;
    this.#isHurried = true;
    this.#timer.cancel();
    this.#timer = undefined;
    this.#follow();
  }

  #follow(): void {
    const { meta, ports, historyMs } = this.#options;
    if (!meta.isReadyLeader) {
      this.#safePoint = undefined;
      this.#isHurried = false;
      this.#timer?.cancel();
      this.#timer = undefined;
      return;
    }
    if (this.#timer !== undefined || this.#isClosed) return;
    this.#timer = ports.clock.timer(this.#isHurried ? HURRIED_ROUND_MS : historyMs / ROUNDS, () => {
      const keptMs = this.#isHurried ? HURRIED_HISTORY_MS : historyMs;
      this.#timer = undefined;
      this.#isHurried = false;
      this.#round = this.#runRound(keptMs).then(() => this.#follow());
    });
  }

  async #runRound(keptMs: number): Promise<void> {
    const { map, meta, timestamps, historyMs, ports } = this.#options;
    if (!map().isBootstrapped || !meta.isReadyLeader) return;
    this.#safePoint ??= new GcSafePoint(historyMs);
    const safePoint = this.#safePoint;
    try {
      const now = await timestamps.next();
      const marks = safePoint.next(now, ports.clock.monotonicMs(), await this.#oldestHeld(keptMs < historyMs), keptMs);
      if (marks !== undefined) safePoint.answered(await this.#callAll(marks));
    } catch (error) {
      if (!(error instanceof AlthingError)) reportTaskFailure(ports.observer, "gc", error);
      else if (error.code !== "CLOSED")
        ports.observer.observe({ type: "gc-horizon-delayed", level: "warn", why: error.message });
    }
  }

  /**
   * The holds may be in a tablet that was just split off. That one waits for a checkpoint, and on a full disk the checkpoint
   * waits for the horizon. No hold can be renewed on a full disk, so after `HOLD_TTL_MS` all have ended, read or not.
   */
  async #oldestHeld(isHurried: boolean): Promise<Timestamp | undefined> {
    const { held, ports } = this.#options;
    const startMs = ports.clock.monotonicMs();
    try {
      const oldest = await held?.();
      this.#blindMs = 0;
      return oldest;
    } catch (error) {
      this.#blindMs = isHurried ? this.#blindMs + HURRIED_ROUND_MS + ports.clock.monotonicMs() - startMs : 0;
      if (error instanceof AlthingError && this.#blindMs >= HOLD_TTL_MS) return undefined;
      throw error;
    }
  }

  /** Sends the timestamps to all tablets. Returns the answers that came in time. */
  async #callAll(marks: GcMarks): Promise<readonly SettledKeys[]> {
    const { map, calls, ports } = this.#options;
    const { descriptors } = map();
    const command = { type: "collect", ...marks } as const;
    const answers: SettledKeys[] = [];
    for (let from = 0; from < descriptors.length; from += TOGETHER) {
      if (from > 0) await sleep(ports.clock, PAUSE_MS);
      if (this.#isClosed) break;
      const asked = descriptors.slice(from, from + TOGETHER).map(async ({ tablet, replicas }) => {
        const bytes = await calls.call(replicas, { type: "propose", tablet, command }, CALL_MS);
        return bytes === undefined ? undefined : decodeResult(bytes);
      });
      for (const result of await Promise.all(asked)) if (result?.type === "collected") answers.push(result);
    }
    return answers;
  }
}
