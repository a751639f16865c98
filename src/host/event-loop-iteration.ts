/**
 * The end of an event-loop iteration. After its input is handled, the callbacks of `Clock.afterIteration` run. Then
 * each socket flushes what was sent meanwhile, in one write. Clock and network share one `EventLoopIteration`, so that
 * a frame that is sent from an `afterIteration` callback still leaves in the same iteration.
 */
import type { StallDetector } from "./stall-detector.ts";

export class EventLoopIteration {
  readonly #stallDetector: StallDetector | undefined;
  #callbacks: (() => void)[] = [];
  #endCallbacks: (() => void)[] = [];
  #scheduled = false;
  /** The `after` callbacks are running, and the end of this iteration follows. */
  #isEnding = false;

  /** `stallDetector` reports iterations that take too long. */
  constructor(stallDetector?: StallDetector) {
    this.#stallDetector = stallDetector;
  }

  /** Runs `work`. The report of a long iteration names it as `cause`. */
  during<T>(cause: string, work: () => T): T {
    return this.#stallDetector === undefined ? work() : this.#stallDetector.during(cause, work);
  }

  /** Calls back after the current input. Called from a callback, it waits an iteration, so as not to starve I/O. */
  after(callback: () => void): void {
    this.#callbacks.push(callback);
    this.#schedule();
  }

  /** Calls back once after the `after` callbacks of this iteration. */
  atEnd(callback: () => void): void {
    this.#endCallbacks.push(callback);
    if (!this.#isEnding) this.#schedule();
  }

  #schedule(): void {
    if (this.#scheduled) return;
    this.#scheduled = true;
    setImmediate(() => this.#run());
  }

  #run(): void {
    this.#scheduled = false;
    const callbacks = this.#callbacks;
    this.#callbacks = [];
    this.#isEnding = true;
    for (const callback of callbacks) callback(); // one that throws is a bug, and stops the process
    this.#isEnding = false;
    const ends = this.#endCallbacks;
    this.#endCallbacks = [];
    for (const end of ends) end();
    this.#stallDetector?.end();
  }
}
