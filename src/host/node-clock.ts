/** The machine's clocks. */

import { SLICE_UNITS } from "../base/slices.ts";
import { TIMER_MS_MAX } from "../base/timer-limit.ts";
import type { Clock, Timer } from "../ports/clock.ts";
import { EventLoopIteration } from "./event-loop-iteration.ts";

export interface NodeClockOptions {
  readonly iteration?: EventLoopIteration;
  /** Whether a timer keeps the process alive. Default false: a node is kept alive by its listeners and connections. */
  readonly keepsAlive?: boolean;
}

export class NodeClock implements Clock {
  readonly sliceUnits: number = SLICE_UNITS;
  readonly #iteration: EventLoopIteration;
  readonly #keepsAlive: boolean;
  readonly #afterMicrotasks: (() => void)[] = [];

  constructor({ iteration = new EventLoopIteration(), keepsAlive = false }: NodeClockOptions = {}) {
    this.#iteration = iteration;
    this.#keepsAlive = keepsAlive;
  }

  monotonicMs(): number {
    return performance.now();
  }

  wallMs(): number {
    return Date.now();
  }

  timer(delayMs: number, callback: () => void): Timer {
    return new NodeTimer(performance.now() + Math.max(0, delayMs), callback, this.#keepsAlive);
  }

  afterIteration(callback: () => void): void {
    this.#iteration.after(callback);
  }

  afterSends(callback: () => void): void {
    this.#iteration.atEnd(callback);
  }

  /** Node.js runs a tick that a microtask has queued only after all other microtasks. All callbacks share one tick. */
  afterMicrotasks(callback: () => void): void {
    if (this.#afterMicrotasks.push(callback) > 1) return;
    queueMicrotask(() =>
      process.nextTick(() => {
        for (const waiting of this.#afterMicrotasks.splice(0)) waiting();
      }),
    );
  }

  during<T>(cause: string, work: () => T): T {
    return this.#iteration.during(cause, work);
  }

  laterIteration(callback: () => void): void {
    this.#iteration.after(callback); // called from such a callback, it waits for the next iteration
  }
}

/** The port promises "not before", but libuv rounds to milliseconds and may fire early. This waits for the rest. */
class NodeTimer implements Timer {
  readonly #dueMs: number;
  readonly #callback: () => void;
  readonly #keepsAlive: boolean;
  #timeout: NodeJS.Timeout;

  constructor(dueMs: number, callback: () => void, keepsAlive: boolean) {
    this.#dueMs = dueMs;
    this.#callback = callback;
    this.#keepsAlive = keepsAlive;
    this.#timeout = this.#arm();
  }

  cancel(): void {
    clearTimeout(this.#timeout);
  }

  #arm(): NodeJS.Timeout {
    const leftMs = Math.min(Math.max(0, Math.ceil(this.#dueMs - performance.now())), TIMER_MS_MAX);
    const timeout = setTimeout(() => this.#fire(), leftMs);
    return this.#keepsAlive ? timeout : timeout.unref();
  }

  #fire(): void {
    if (performance.now() < this.#dueMs) this.#timeout = this.#arm();
    else this.#callback();
  }
}
