/**
 * Delivers the outcomes of operations to the saga function in an order that every replay reproduces. This makes
 * `Promise.race`, `any`, `all` and `allSettled` deterministic.
 * Source  Schneider 1990 (Implementing Fault-Tolerant Services Using the State Machine Approach), section 3: replicas
 *         agree if they process the same inputs in the same order. The decision is design/sagas.md#replay.
 *
 * saga-outcome/journal-order. Outcomes are delivered in journal order, both in the first execution and in a replay.
 * saga-outcome/one-at-a-time. Outcomes are delivered one at a time, each after the microtask queue is empty. So the
 *     number of `await`s between an operation and a `Promise.race` does not decide the winner.
 * saga-outcome/cancelled-first. A call in a cancelled branch fails without a journal entry. That failure is delivered
 *     before any other outcome, so its position depends only on when the function made the call.
 *
 *     function    Promise.race([ctx.signal("paid"), ctx.sleep(100)])
 *     journal     signal paid, sleep, done sleep, done paid
 *     replay      both outcomes are known when the calls are made; the sleep is delivered first, and wins again
 */
import { afterMicrotasks, type Clock } from "../../ports/clock.ts";
import type { CallOutcome } from "./outcome.ts";

export type Settle = (outcome: CallOutcome) => void;

interface Settlement {
  readonly outcome: CallOutcome;
  /** Undefined: the replay has not made the call yet. */
  settle: Settle | undefined;
  next: Settlement | undefined;
}

export class Settlements {
  readonly #clock: Clock;
  /** Recorded outcomes whose call has not been made, by path. */
  readonly #uncalled = new Map<string, Settlement>();
  readonly #rejections: Settlement[] = [];
  /** Called when no further outcome can be delivered. */
  readonly #onIdle: (() => void)[] = [];
  #first: Settlement | undefined;
  #last: Settlement | undefined;
  #isScheduled = false;
  #isStrict = true;

  /** `recorded`: the outcomes that earlier executions delivered, in their order. */
  constructor(clock: Clock, recorded: ReadonlyMap<string, CallOutcome>) {
    this.#clock = clock;
    for (const [path, outcome] of recorded) this.#uncalled.set(path, this.#append(outcome, undefined));
  }

  /** Whether no outcome is about to be delivered. */
  get isIdle(): boolean {
    return !this.#isScheduled;
  }

  /** Resolves when the function has reacted to every outcome that can be delivered. */
  whenIdle(): Promise<void> {
    return new Promise((resolve) => {
      this.#onIdle.push(resolve);
      this.#schedule();
    });
  }

  /** Whether an outcome waits behind a recorded one whose call the function has not made. */
  get isBlocked(): boolean {
    return !this.#isScheduled && this.#first !== undefined && this.#findCalled() !== undefined;
  }

  /** A recorded outcome takes precedence: a step that was cancelled may have completed afterwards. */
  add(path: string, outcome: CallOutcome, settle: Settle): void {
    const recorded = this.#uncalled.get(path);
    if (recorded === undefined) this.#append(outcome, settle);
    else {
      recorded.settle = settle;
      this.#uncalled.delete(path);
    }
    this.#schedule();
  }

  /** saga-outcome/cancelled-first */
  addRejection(outcome: CallOutcome, settle: Settle): void {
    this.#rejections.push({ outcome, settle, next: undefined });
    this.#schedule();
  }

  /**
   * Stops waiting for calls that were not made, for a changed function such as a `ctx.map` with a lower concurrency.
   */
  relax(): void {
    this.#isStrict = false;
    this.#schedule();
  }

  #append(outcome: CallOutcome, settle: Settle | undefined): Settlement {
    const settlement = { outcome, settle, next: undefined };
    if (this.#last === undefined) this.#first = settlement;
    else this.#last.next = settlement;
    this.#last = settlement;
    return settlement;
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    afterMicrotasks(this.#clock, this.#deliver); // saga-outcome/one-at-a-time
  }

  readonly #deliver = (): void => {
    this.#isScheduled = false;
    const settlement = this.#rejections.shift() ?? this.#take();
    if (settlement === undefined) {
      for (const resolve of this.#onIdle.splice(0)) resolve();
      return;
    }
    settlement.settle?.(settlement.outcome);
    if (this.#first !== undefined || this.#rejections.length + this.#onIdle.length > 0) this.#schedule();
  };

  #take(): Settlement | undefined {
    if (this.#isStrict && this.#first?.settle === undefined) return undefined; // saga-outcome/journal-order
    const found = this.#findCalled();
    if (found === undefined) return undefined;
    const [settlement, previous] = found;
    if (previous === undefined) this.#first = settlement.next;
    else previous.next = settlement.next;
    if (this.#last === settlement) this.#last = previous;
    return settlement;
  }

  #findCalled(): readonly [settlement: Settlement, previous: Settlement | undefined] | undefined {
    let previous: Settlement | undefined;
    for (let at = this.#first; at !== undefined; previous = at, at = at.next) {
      if (at.settle !== undefined) return [at, previous];
    }
    return undefined;
  }
}
