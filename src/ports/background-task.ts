/**
 * Runs one recurring duty of a node, such as garbage collection or repair, as a sequence of steps.
 * Source  the background workers of Garage (deuxfleurs): a step reports whether it is busy, idle or done.
 * Owns    the timer, the backoff after errors, logging of errors, and shutdown. Leaves the work to `step`.
 *
 * task/serial-steps. The steps of one task never overlap.
 * task/no-lost-wake. After `wake(delayMs)` a step starts, even if one is running at the time of the call. It starts
 *     after at most `delayMs`, or when the running step ends, unless the previous step has just failed.
 * task/quiescent. An idle task without an interval has no timer.
 * task/backoff. After a step throws, the next one is delayed exponentially, by at most the interval. `wake()` shortens
 *     the delay only to that of the first retry, so frequent events cannot turn a failing task into a busy loop.
 * task/errors-contained. Only a failed assertion leaves a task and stops the node
 *     (design/transactions.md#reserved-rows).
 * task/close-waits. No step starts after `stop()` or `close()`, and none is running when `close()` resolves.
 *
 * Example for task/no-lost-wake: a step scans for garbage and finds none. Before it returns "idle", a request adds
 * garbage and calls `wake()`. Without another step the garbage would stay until the next deletion.
 */
import { AssertionError, assert } from "../base/assert.ts";
import { backoffMs } from "../base/backoff.ts";
import { alignedDelayMs } from "../base/beat.ts";
import { AlthingError, hasCode, messageOf } from "../base/errors.ts";
import type { Clock, Timer } from "./clock.ts";
import type { Observer } from "./observer.ts";
import { FAILURES_TO_WARN, type TaskRegistry, type TaskStatus } from "./task-registry.ts";

/** `busy`: more work is ready. `idle`: none until the interval passes or `wake()` is called. `done`: the task ends. */
export type StepResult = "busy" | "idle" | "done";

export interface TaskPorts {
  readonly clock: Pick<Clock, "timer" | "monotonicMs" | "wallMs">;
  readonly observer: Observer;
  /** The registry of the node. Without one the task runs, but is not listed. */
  readonly tasks?: TaskRegistry | undefined;
}

export interface TaskOptions {
  /** In kebab-case. Unique on a node, and the `task` label of the metrics. */
  readonly name: string;
  /** Does a part of the work. `signal` aborts when the task is stopped. */
  readonly step: (signal: AbortSignal) => StepResult | Promise<StepResult>;
  /** The delay before the first step and after an idle one. Undefined: only `wake()` starts a step. */
  readonly intervalMs?: number | (() => number | undefined);
  /** For a task that runs often on an idle node: its interval may end up to 100 ms early or late (`base/beat.ts`). */
  readonly isAligned?: boolean;
  /** The delay after a busy step. Default 0: the next event-loop iteration. */
  readonly busyDelayMs?: number | (() => number);
  /** The number of items that wait for this task. Called for each status request, so it must be cheap. */
  readonly backlog?: () => number;
}

type State =
  | { readonly type: "idle" | "done" }
  | {
      readonly type: "scheduled";
      readonly after: "idle" | "busy" | "backoff";
      readonly dueMs: number;
      readonly timer: Timer;
    }
  | { readonly type: "running"; readonly ended: Promise<void>; wakeAtMs: number; hasFailed: boolean };

const BACKOFF = { initialDelayMs: 1_000, maxDelayMs: 60_000 };
const NEVER: number = Number.POSITIVE_INFINITY;

export class BackgroundTask {
  readonly #ports: TaskPorts;
  readonly #options: TaskOptions;
  readonly #stopping = new AbortController();
  readonly #unregister: (() => void) | undefined;
  #state: State = { type: "idle" };
  /** `wake()` starts no step before this time (task/backoff). */
  #notBeforeMs = Number.NEGATIVE_INFINITY;
  #steps = 0;
  #errors = 0;
  #consecutiveFailures = 0;
  #lastSuccessAtMs: number | null = null;
  #lastError: TaskStatus["lastError"] = null;

  /** Never calls `step` synchronously, but calls `intervalMs`. */
  constructor(ports: TaskPorts, options: TaskOptions) {
    this.#ports = ports;
    this.#options = options;
    this.#unregister = ports.tasks?.add(options.name, () => this.status());
    this.#schedule("idle", this.#intervalMs());
  }

  get isRunning(): boolean {
    return this.#state.type === "running";
  }

  /** Aborts when the task is stopped. */
  get signal(): AbortSignal {
    return this.#stopping.signal;
  }

  /** Requests a step within `delayMs`. Never postpones a step that is due earlier. */
  wake(delayMs = 0): void {
    const state = this.#state;
    if (state.type === "done") return;
    const nowMs = this.#ports.clock.monotonicMs();
    const atMs = Math.max(nowMs + delayMs, this.#notBeforeMs);
    if (state.type === "running") state.wakeAtMs = Math.min(state.wakeAtMs, atMs);
    else if (state.type !== "scheduled" || atMs < state.dueMs) {
      if (state.type === "scheduled") state.timer.cancel();
      if (atMs <= nowMs) this.#start();
      else this.#schedule(state.type === "scheduled" ? state.after : "idle", Math.max(delayMs, atMs - nowMs));
    }
  }

  /**
   * Records an error that a step has handled, typically by skipping one item. The step does not count as a success,
   * but there is no backoff. `fields` are added to the log event. Rethrows failed assertions.
   */
  reportError(error: unknown, fields: Readonly<Record<string, unknown>> = {}): void {
    if (error instanceof AssertionError) throw error; // task/errors-contained
    const isOperating =
      error instanceof AlthingError && !hasCode(error, "REQUEST_INVALID") && !hasCode(error, "DATA_CORRUPT");
    if (isOperating && (this.signal.aborted || hasCode(error, "CLOSED"))) return; // the node is shutting down
    const { clock, observer } = this.#ports;
    const state = this.#state;
    const isFirstInStep = state.type === "running" && !state.hasFailed;
    if (isFirstInStep) {
      state.hasFailed = true;
      this.#consecutiveFailures++;
    }
    this.#errors++;
    this.#lastError = { atMs: clock.wallMs(), message: messageOf(error) };
    const failures = this.#consecutiveFailures;
    const event = { ...fields, task: this.#options.name, why: messageOf(error) };
    if (!isOperating) {
      observer.observe({ type: "task-failed", level: error instanceof AlthingError ? "warn" : "error", ...event });
    } else if (isFirstInStep && (failures & (failures - 1)) === 0) {
      // Only failures 1, 2, 4, 8, … are logged, so that a long outage does not flood the log.
      observer.observe({
        type: "task-delayed",
        level: failures < FAILURES_TO_WARN ? "info" : "warn",
        failures,
        ...event,
      });
    }
  }

  /** Resolves when no step is running. */
  async settled(): Promise<void> {
    while (this.#state.type === "running") await this.#state.ended;
  }

  /** Like `close()`, but does not wait. For a task whose step may be blocked by a service that is closed later. */
  stop(): void {
    this.#stopping.abort();
    this.#unregister?.();
    if (this.#state.type === "scheduled") this.#state.timer.cancel();
    if (this.#state.type !== "running") this.#state = { type: "done" };
  }

  /** Aborts the signal, removes the task from the registry, and waits for the running step. */
  async close(): Promise<void> {
    this.stop();
    await this.settled();
  }

  status(): TaskStatus {
    const state = this.#state;
    const isScheduled = state.type === "scheduled";
    return {
      name: this.#options.name,
      state: isScheduled ? state.after : state.type === "running" ? "busy" : state.type,
      steps: this.#steps,
      errors: this.#errors,
      consecutiveFailures: this.#consecutiveFailures,
      lastSuccessAtMs: this.#lastSuccessAtMs,
      lastError: this.#lastError,
      backlog: this.#options.backlog?.() ?? null,
      nextStepInMs: isScheduled ? Math.max(0, Math.round(state.dueMs - this.#ports.clock.monotonicMs())) : null,
    };
  }

  #intervalMs(): number {
    const { intervalMs } = this.#options;
    return (typeof intervalMs === "function" ? intervalMs() : intervalMs) ?? NEVER;
  }

  #schedule(after: "idle" | "busy" | "backoff", delayMs: number): void {
    if (delayMs === NEVER) {
      this.#state = { type: "idle" }; // task/quiescent
      return;
    }
    const { clock } = this.#ports;
    const timer = clock.timer(delayMs, () => this.#start());
    this.#state = { type: "scheduled", after, dueMs: clock.monotonicMs() + delayMs, timer };
  }

  /** The step starts in a microtask, so that it never runs inside the caller of `wake()`. */
  #start(): void {
    assert(this.#state.type !== "running", "task/serial-steps: a step is running", { task: this.#options.name });
    assert(!this.signal.aborted, "task/close-waits: the task was stopped", { task: this.#options.name });
    const ended = Promise.resolve().then(() => this.#run());
    this.#state = { type: "running", ended, wakeAtMs: NEVER, hasFailed: false };
  }

  async #run(): Promise<void> {
    const running = this.#state;
    assert(running.type === "running", "task/serial-steps: only a step ends the running state");
    running.wakeAtMs = NEVER; // this step serves all earlier calls of `wake()`
    let result: StepResult | "backoff" = "done";
    try {
      if (!this.signal.aborted) result = await this.#options.step(this.signal);
    } catch (error) {
      this.reportError(error);
      result = "backoff";
    } finally {
      this.#state = { type: "done" };
    }
    if (this.signal.aborted) return;
    this.#steps++;
    if (result !== "backoff" && !running.hasFailed) {
      this.#consecutiveFailures = 0;
      this.#lastSuccessAtMs = this.#ports.clock.wallMs();
    }
    if (result === "done") return;
    this.#schedule(result, this.#delayAfter(result));
    if (running.wakeAtMs !== NEVER) this.wake(running.wakeAtMs - this.#ports.clock.monotonicMs()); // task/no-lost-wake
  }

  #delayAfter(result: "idle" | "busy" | "backoff"): number {
    const { busyDelayMs = 0, isAligned = false } = this.#options;
    if (result === "busy") return typeof busyDelayMs === "function" ? busyDelayMs() : busyDelayMs;
    const [nowMs, intervalMs] = [this.#ports.clock.monotonicMs(), this.#intervalMs()];
    if (result === "idle") return isAligned ? alignedDelayMs(nowMs, intervalMs) : intervalMs;
    this.#notBeforeMs = nowMs + Math.min(BACKOFF.initialDelayMs, intervalMs);
    return Math.min(backoffMs(BACKOFF, Math.max(1, this.#consecutiveFailures)), intervalMs);
  }
}
