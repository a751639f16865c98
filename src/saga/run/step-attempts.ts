/**
 * The attempts of one run's actions and compensations in this process.
 * Owns    starting an attempt, its timeout and its abort signal, and reporting its end.
 * Leaves  when to attempt or retry a step to `run-machine.ts`.
 *
 * saga-run/undo-after-replay. A compensation begins only when the function has received the recorded outcomes. So it
 *     sees the same variables as in the first execution.
 */
import { assert } from "../../base/assert.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import type { Attempt } from "../context.ts";
import type { JsonValue } from "../entry.ts";
import { errorOf, failureOfAttempt } from "../failure.ts";
import type { OpenSpan, RunTrace } from "../tracing.ts";
import type { StepWork } from "./program.ts";
import type { RunEvent } from "./run-events.ts";
import type { RunServices } from "./run-services.ts";
import type { Settlements } from "./settlements.ts";

export interface AttemptHost {
  readonly clock: Clock;
  readonly services: RunServices;
  /** Resolves when this process certainly owns the run, and lets it begin an attempt. It may never resolve. */
  mayBegin(run: string): Promise<void>;
  /** Called when an attempt starts, and when it has ended but is not recorded yet. */
  attempting(at: "begin" | "end", timeoutMs: number): void;
}

/** The run that the attempts belong to. */
interface AttemptOwner {
  readonly run: string;
  readonly isDropped: boolean;
  /** Resolves when a fork holds the locks of the steps that it has copied. Undefined: there are none to wait for. */
  copiedLocks(attempt: Pick<Attempt, "signal">): Promise<void> | undefined;
  dispatch(event: RunEvent): void;
  /** Serializes the result of a step. */
  stored(value: unknown): JsonValue;
}

export interface Running {
  readonly controller: LazyAbort;
  /** It only waits for a child or a lock, and executes no code of the program. */
  readonly isWait: boolean;
  /** The timeout timer. Undefined until the attempt starts. */
  timer: Timer | undefined;
  /** Monotonic time until which its code is assumed to execute. A timeout does not stop that code. */
  activeUntilMs: number;
}

/** The beginning of the reason that the journal records for an attempt that timed out. */
export const TIMED_OUT = "no response within";
/** How long an attempt that has timed out and has not returned still counts as active. It may never return. */
export const LINGER_MS = 60_000;

export class StepAttempts {
  readonly #host: AttemptHost;
  readonly #owner: AttemptOwner;
  readonly #settlements: Settlements;
  readonly #trace: RunTrace | undefined;
  readonly #running = new Map<string, Running>();
  #timedOut: readonly Running[] | undefined;

  constructor(host: AttemptHost, owner: AttemptOwner, settlements: Settlements, trace: RunTrace | undefined) {
    this.#host = host;
    this.#owner = owner;
    this.#settlements = settlements;
    this.#trace = trace;
  }

  /** By the path of their step. */
  get running(): ReadonlyMap<string, Readonly<Running>> {
    return this.#running;
  }

  /** Attempts that have timed out, and whose code may still be executing. */
  lingering(): readonly Readonly<Running>[] {
    return this.#timedOut?.filter(({ activeUntilMs }) => activeUntilMs > this.#host.clock.monotonicMs()) ?? [];
  }

  /** Always reports the end of the attempt, even if it never started, because the machine waits for it. */
  async start(
    path: string,
    work: StepWork | undefined,
    key: string,
    number: number,
    isAction: boolean,
    act: (attempt: Attempt, work: StepWork) => unknown,
  ): Promise<void> {
    assert(work !== undefined, "the work of a step stays until its last attempt has begun", { path });
    const controller = new LazyAbort();
    const isWait = isAction && work.isWait;
    const running: Running = { controller, isWait, timer: undefined, activeUntilMs: Number.POSITIVE_INFINITY };
    let span: OpenSpan | undefined;
    const end = (event: RunEvent, activeUntilMs = Number.NEGATIVE_INFINITY): void => {
      // A wait that another execution continues has not failed
      span?.end(event.type === "threw" && !(isWait && this.#owner.isDropped) ? event.failure : undefined);
      running.activeUntilMs = activeUntilMs;
      if (this.#running.get(path) !== running) return; // it had timed out
      this.#host.attempting("end", 0);
      running.timer?.cancel();
      this.#running.delete(path);
      this.#owner.dispatch(event);
    };
    this.#running.set(path, running);
    try {
      if (!isAction && !this.#settlements.isIdle) await this.#settlements.whenIdle(); // saga-run/undo-after-replay
      const locks = this.#owner.copiedLocks(controller);
      if (locks !== undefined) await locks;
      await this.#host.mayBegin(this.#owner.run); // saga-run/no-reentry too: it resolves later
      controller.throwIfAborted();
      this.#host.attempting("begin", running.isWait ? 0 : work.timeoutMs);
      if (this.#owner.isDropped) return;
      // Only now, so that waiting for the journal does not use up the step's attempts.
      running.timer = this.#host.clock.timer(work.timeoutMs, () => {
        const message = `${TIMED_OUT} ${work.timeoutMs} ms`;
        controller.abort(new AlthingError("TIMEOUT", `Cannot continue the attempt: ${message}`));
        this.#timedOut = [...this.lingering(), running];
        const activeUntilMs = this.#host.clock.monotonicMs() + LINGER_MS;
        const delay = isAction && !work.countsTimeouts ? { afterMs: 0 } : {};
        end({ type: "threw", path, failure: { type: "transient", message, ...delay } }, activeUntilMs);
      });
      const attempt = {
        key,
        number,
        get signal(): AbortSignal {
          return controller.signal;
        },
      };
      const { attempts } = this.#host.services;
      span = this.#trace?.attempt(path, number, isAction); // saga-trace/effects-only
      const traced = (): unknown => (span === undefined ? act(attempt, work) : span.within(() => act(attempt, work)));
      const value = await (attempts === undefined ? traced() : attempts.within(this.#owner.run, traced));
      end({ type: "succeeded", path, data: isAction ? this.#owner.stored(value) : undefined });
    } catch (error) {
      const stack = this.#host.services.stackOf?.(error);
      end({ type: "threw", path, failure: failureOfAttempt(error), notStarted: running.timer === undefined, stack });
    }
  }

  /** Aborts the attempt of a cancelled step. It still reports its end. */
  stop(path: string): void {
    const failure = { type: "cancelled", message: "Cannot continue: it was cancelled" } as const;
    this.#running.get(path)?.controller.abort(errorOf(failure));
  }

  /** Aborts all attempts. They do not report their end. */
  drop(): void {
    for (const { controller, timer } of this.#running.values()) {
      timer?.cancel();
      controller.abort(
        new AlthingError(
          "SESSION_EXPIRED",
          "Cannot continue the attempt: its run is parked, or another process owns it",
        ),
      );
    }
    this.#running.clear();
  }
}

/** An AbortController that creates its signal lazily: that takes microseconds, and many steps never use theirs. */
class LazyAbort {
  #controller: AbortController | undefined;

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    return this.#controller.signal;
  }

  get isAborted(): boolean {
    return this.#controller?.signal.aborted === true;
  }

  abort(reason: unknown): void {
    this.#controller ??= new AbortController();
    this.#controller.abort(reason);
  }

  throwIfAborted(): void {
    this.#controller?.signal.throwIfAborted();
  }
}
