/**
 * Removes runs that only wait from this worker's memory. An evicted run has no owner. Its next timer or any message
 * makes it claimable, and a worker replays it.
 * Leaves  whether a run only waits to `run/live-run.ts`, and its timer to `admission/admitter.ts`.
 * Source  Bykov et al. 2011 (Orleans): idle activations are reclaimed, and a message creates a new one.
 *
 * saga-evict/no-lost-wake-up. Whatever ends the wait of an evicted run makes it claimable:
 *     a timer      is stored with the eviction.
 *     a message    wakes an evicted run. The eviction lists the messages that the run has seen, and if the inbox has
 *                  another one, the run is claimable immediately.
 *     a child      or a lock sends a message when it ends or is released. So the wait is confirmed first, and any
 *                  event after that cancels the eviction:
 *
 *         worker    reads: the child is running
 *         child     ends. Its message reaches the parent, which is still in memory, and drops it
 *         worker    sees that the parent has had an event, and keeps it
 *
 * saga-evict/short-waits. A run whose wait ends soon leaves only if its slot is needed, and the latest ones first. So a
 *     run that was woken early (`admission/early-wakes.ts`) is still in memory when its timer fires.
 * saga-evict/replaced-code. A run whose definition was replaced is evicted as soon as it only waits, however briefly.
 *     So its next attempt comes from a replay with the new code.
 * saga-evict/hidden-wait. A function that awaits something outside a step looks idle. If it continues after its
 *     eviction, the worker wakes the run, and keeps it in memory when it next claims it. A crash loses this wake-up.
 */
import type { Clock, Timer } from "../../ports/clock.ts";
import { storedTime } from "../admission/due-list.ts";
import { pagesOf } from "../journals/journal-rows.ts";
import type { LiveRun } from "../run/live-run.ts";
import type { AnySaga } from "../saga.ts";
import { IMMINENT_MS, leadMsOf } from "./engine-options.ts";

const SWEEP_MS = 1_000;
/** When half of `maxRuns` is in use, a run is evicted after this time without an event. */
const CROWDED_AFTER_MS = 50;
/** Runs whose wait ends soon may fill this share of `maxRuns`. */
const SHORT_WAITS_SHARE = 0.9;
/** Beyond it, they leave unless they are due within `IMMINENT_MS`. Such runs are woken up to this share. */
const IMMINENT_SHARE = 0.99;
/** A run with more unreceived messages stays in memory, because its eviction would list them all. */
const MESSAGES_MAX = 1_000;
const WOKEN_MAX = 100_000;

export interface EvictorHost {
  readonly clock: Clock;
  readonly runs: ReadonlyMap<string, LiveRun>;
  readonly maxRuns: number;
  readonly evictAfterMs: number;
  readonly page: number;
  /** Drops the run, and writes its eviction. */
  evict(run: LiveRun, wakeMs: number): void;
  /** Makes an evicted run claimable. */
  wake(run: string): Promise<void>;
  failed(error: unknown): void;
}

export class Evictor {
  readonly #host: EvictorHost;
  /** saga-evict/hidden-wait: the runs that were woken, the oldest first. Other workers may have claimed some. */
  readonly #woken = new Set<string>();
  #timer: Timer | undefined;
  #state: "idle" | "slow" | "fast" | "busy" | "off" | "closed";
  #replaced: WeakSet<AnySaga> | undefined;

  constructor(host: EvictorHost) {
    this.#host = host;
    this.#state = Number.isFinite(host.evictAfterMs) ? "idle" : "off";
  }

  /** Called when the worker has got a run. */
  watch(): void {
    const { clock, runs, evictAfterMs } = this.#host;
    if (runs.size === 0 || !(this.#state === "idle" || (this.#state === "slow" && this.#isCrowded))) return;
    this.#state = this.#isCrowded ? "fast" : "slow";
    this.#timer?.cancel();
    const delayMs = this.#isCrowded ? CROWDED_AFTER_MS : Math.min(SWEEP_MS, Math.max(CROWDED_AFTER_MS, evictAfterMs));
    this.#timer = clock.timer(delayMs, () => void this.#sweep());
  }

  /** Called when the worker has claimed a run. */
  claimed(run: LiveRun): void {
    if (this.#woken.delete(run.run)) run.activity.holds++;
    this.watch();
  }

  /** saga-evict/replaced-code */
  replace(sagas: readonly AnySaga[]): void {
    for (const saga of sagas) (this.#replaced ??= new WeakSet()).add(saga);
    for (const run of [...this.#host.runs.values()]) this.written(run);
  }

  /** Called when entries of the run have become durable. */
  written(run: LiveRun): void {
    if (this.#replaced?.has(run.saga) !== true) return;
    this.#evict(run, Number.NEGATIVE_INFINITY).catch((error: unknown) => this.#host.failed(error));
  }

  close(): void {
    this.#state = "closed";
    this.#timer?.cancel();
  }

  /** saga-evict/short-waits. Negative if there are too many runs. */
  get spareSlots(): number {
    return Math.floor(SHORT_WAITS_SHARE * this.#host.maxRuns) - this.#host.runs.size;
  }

  /** The same for runs that are due within `IMMINENT_MS`. */
  get lastSlots(): number {
    return Math.floor(IMMINENT_SHARE * this.#host.maxRuns) - this.#host.runs.size;
  }

  get #isCrowded(): boolean {
    return 2 * this.#host.runs.size >= this.#host.maxRuns;
  }

  get #isClosed(): boolean {
    return this.#state === "closed";
  }

  async #sweep(): Promise<void> {
    const { clock, runs, evictAfterMs, page } = this.#host;
    this.#state = "busy";
    const afterMs = this.#isCrowded ? Math.min(evictAfterMs, CROWDED_AFTER_MS) : evictAfterMs;
    const nowMs = clock.wallMs();
    const quiet = [...runs.values()].filter(({ activity }) => Math.abs(nowMs - activity.atMs) >= afterMs);
    const unknown = quiet.filter(({ activity }) => activity.untilMs < nowMs);
    const leadMs = leadMsOf(evictAfterMs);
    await this.#evictAll(unknown, this.#isCrowded ? leadMs : Math.max(evictAfterMs, leadMs));
    const excess = -this.spareSlots - (this.spareSlots < 0 ? quiet.filter((run) => this.#isLeaving(run)).length : 0);
    if (excess > 0) {
      // saga-evict/short-waits
      const staying = quiet.filter((run) => !run.isDropped && run.activity.untilMs > nowMs);
      staying.sort((a, b) => b.activity.untilMs - a.activity.untilMs);
      await this.#evictAll(staying.slice(0, Math.max(excess, page)), Math.min(evictAfterMs, IMMINENT_MS));
    }
    if (this.#isClosed) return;
    this.#state = "idle";
    this.watch();
  }

  /** Its eviction is being written. */
  #isLeaving(run: LiveRun): boolean {
    return run.isDropped && this.#host.runs.has(run.run);
  }

  async #evictAll(runs: readonly LiveRun[], waitMs: number): Promise<void> {
    for (const some of pagesOf(runs, this.#host.page)) {
      if (this.#isClosed) return;
      const failed = (await Promise.allSettled(some.map((run) => this.#evict(run, waitMs)))).find(
        (result) => result.status === "rejected",
      );
      if (failed !== undefined) this.#host.failed(failed.reason);
    }
  }

  /** saga-evict/no-lost-wake-up */
  async #evict(run: LiveRun, waitMs: number): Promise<void> {
    const { clock } = this.#host;
    const { activity } = run;
    const waiting = run.waiting();
    if (waiting === undefined) return;
    const isShort = (untilMs: number): boolean => {
      if (untilMs >= clock.wallMs() + waitMs) return false;
      activity.untilMs = untilMs;
      return true;
    };
    if (isShort(waiting.untilMs) || activity.messages.length > MESSAGES_MAX) return;
    const { events } = activity;
    let wakeMs = waiting.untilMs;
    activity.atMs = clock.wallMs(); // a wait that is not confirmed is not checked again immediately
    for (const confirm of waiting.confirmations) {
      wakeMs = Math.min(wakeMs, (await confirm()) ?? 0);
      if (activity.events !== events || isShort(wakeMs)) return;
    }
    if (this.#isClosed || run.waiting() === undefined) return;
    this.#host.evict(run, storedTime(wakeMs));
    activity.onContinue = () => {
      activity.onContinue = undefined;
      this.#wake(run.run);
    };
  }

  /** saga-evict/hidden-wait */
  #wake(run: string): void {
    const [oldest] = this.#woken.add(run);
    if (oldest !== undefined && this.#woken.size > WOKEN_MAX) this.#woken.delete(oldest);
    this.#host.wake(run).catch((error: unknown) => this.#host.failed(error));
  }
}
