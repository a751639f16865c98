/**
 * Calls a function about four times a second: from a loop over records, where it reads the clock rarely, or from a
 * timer during an upload.
 */
const INTERVAL_MS = 250;
const POLL_MS = 10;
/** If records suddenly become slow, this many of them pass without a beat, and must not exceed the task timeout. */
const STRIDE_MAX = 64;

export class Heartbeat {
  readonly #beat: () => void;
  #beatMs = performance.now();
  #polledMs = this.#beatMs;
  /** The number of records between two clock reads. */
  #stride = 1;
  #left = 1;

  constructor(beat: () => void) {
    this.#beat = beat;
  }

  /** For operations that take longer than a clock read. */
  beatNow(): void {
    const now = performance.now();
    if (now - this.#beatMs < INTERVAL_MS) return;
    this.#beatMs = now;
    this.#beat();
  }

  /** For an operation that reports no progress. The beats stop after `limitMs`, so that a hung one times out. */
  async during(limitMs: number, work: () => Promise<void>): Promise<void> {
    const endMs = performance.now() + limitMs;
    const timer = setInterval(() => (performance.now() < endMs ? this.beatNow() : undefined), INTERVAL_MS);
    await work().finally(() => clearInterval(timer));
  }

  beat(): void {
    if (--this.#left > 0) return;
    const now = performance.now();
    const passed = now - this.#polledMs;
    this.#stride =
      passed < POLL_MS
        ? Math.min(this.#stride * 2, STRIDE_MAX)
        : Math.max(1, Math.floor((this.#stride * POLL_MS) / passed));
    this.#left = this.#stride;
    this.#polledMs = now;
    this.beatNow();
  }
}
