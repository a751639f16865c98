/**
 * Decides whether a sync of the log may block the main thread. For a lone client that saves two thread switches per
 * commit, while the thread would only wait. With other work it would cost the overlap of that work and the sync.
 *
 * lone-syncs/only-when-idle. Syncs block only while they are short and follow each other closely, and only a limited
 *     number after each sync in the thread pool during which the event loop had nothing else to do.
 */

const SHORT_MS = 2;
const GAP_MS = 5;
/** The share of a sync for which the event loop must have waited. */
const IDLE_SHARE = 0.5;
/** So many such syncs in a row show that no other client is active. */
const SAMPLES = 4;
const BLOCKING_MAX = 64;

export class LoneSyncs {
  #idleSamples = 0;
  #left = 0;
  #endedMs = Number.NEGATIVE_INFINITY;

  mayBlock(nowMs: number): boolean {
    return this.#left > 0 && nowMs - this.#endedMs < GAP_MS;
  }

  blocked(startMs: number, endMs: number): void {
    this.#endedMs = endMs;
    this.#left--;
    if (endMs - startMs > SHORT_MS) this.#left = this.#idleSamples = 0;
  }

  /** `idleMs`: how long the event loop waited during the sync. */
  pooled(startMs: number, endMs: number, idleMs: number): void {
    const tookMs = endMs - startMs;
    const isLone = tookMs <= SHORT_MS && idleMs >= IDLE_SHARE * tookMs && startMs - this.#endedMs < GAP_MS;
    this.#endedMs = endMs;
    this.#idleSamples = isLone ? this.#idleSamples + 1 : 0;
    this.#left = this.#idleSamples >= SAMPLES ? BLOCKING_MAX : 0;
  }
}
