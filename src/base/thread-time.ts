/**
 * Charges time on the main thread to accounts (`ledger.ts`). Time cannot be given back, so an account that has used too
 * much waits before its next step. A step is work that does not yield.
 * Source  Zhang 1990, "Virtual clock".
 *
 * thread-time/pauses. While others are active, an account owes a pause of an eighth of each step, plus the part of the
 *     step beyond `SHORT_STEP_MS`. Alone it owes only an eighth of that part, which lets the node send its heartbeats.
 *     Any time in which the account does not run pays the debt, and a debt below `DEBT_MS_MAX` delays nothing.
 *
 * Example: A sends ten requests that take 200 ms each, while B is active. After each one, A waits for about 200 ms, in
 * which B is served without delay. Without the pauses, each round trip of B could take 2 s.
 */
import { BoundedMap } from "./bounded-map.ts";

/** The part of `Clock` that is needed here. */
export interface ThreadClock {
  monotonicMs(): number;
  timer(delayMs: number, callback: () => void): unknown;
}

const SHORT_STEP_MS = 10;
const DEBT_MS_MAX = 50;
/** A step may seem long because the process was suspended. */
const PAUSE_MS_MAX = 2_000;
/** An account counts as active for this long after a step. */
const ACTIVE_MS = 1_000;
const DEBTORS_MAX = 10_000;

export class ThreadTime {
  /** Totals for metrics: the time of all steps, and the number of waits. */
  usedMs = 0;
  delays = 0;
  readonly #clock: ThreadClock;
  /** When each account's debt is paid. */
  readonly #paidAtMs = new BoundedMap<number>(DEBTORS_MAX);
  readonly #waits = new Map<string, Promise<void>>();
  #isInStep = false;
  #lastAccount = "";
  #lastMs = Number.NEGATIVE_INFINITY;
  /** The last step of any account other than `#lastAccount`. */
  #otherMs = Number.NEGATIVE_INFINITY;

  constructor(clock: ThreadClock) {
    this.#clock = clock;
  }

  /** Runs one step, and charges it. A nested step is a part of the outer one. */
  run<T>(account: string, step: () => T): T {
    if (this.#isInStep) return step();
    const beganMs = this.#clock.monotonicMs();
    this.#isInStep = true;
    try {
      return step();
    } finally {
      this.#isInStep = false;
      const nowMs = this.#clock.monotonicMs();
      this.record(account, nowMs - beganMs, nowMs);
    }
  }

  /** Charges a step of `ms` that has just ended. */
  record(account: string, ms: number, nowMs: number = this.#clock.monotonicMs()): void {
    if (account !== this.#lastAccount) this.#otherMs = this.#lastMs;
    this.#lastAccount = account;
    this.#lastMs = nowMs;
    this.usedMs += ms;
    const excessMs = Math.max(0, ms - SHORT_STEP_MS);
    const pauseMs = nowMs - ms - this.#otherMs < ACTIVE_MS ? ms / 8 + excessMs : excessMs / 8;
    if (pauseMs === 0) return;
    const debtMs = Math.max(0, (this.#paidAtMs.get(account) ?? 0) + ms - nowMs);
    this.#paidAtMs.put(account, nowMs + Math.min(debtMs + pauseMs, PAUSE_MS_MAX));
  }

  /**
   * Undefined: the account may run a step now. Otherwise the caller awaits the promise and asks again, because another
   * request of the account may have run first.
   */
  turn(account: string): Promise<void> | undefined {
    const paidAtMs = this.#paidAtMs.get(account);
    if (paidAtMs === undefined) return undefined;
    const debtMs = paidAtMs - this.#clock.monotonicMs();
    if (debtMs <= 0) this.#paidAtMs.delete(account);
    if (debtMs <= DEBT_MS_MAX) return undefined;
    this.delays++;
    return this.#waits.get(account) ?? this.#wait(account, debtMs - DEBT_MS_MAX / 2);
  }

  /** Calls `step` in the account's turn, which is usually now, and charges it. */
  inTurn(account: string, step: () => void): void {
    const wait = this.turn(account);
    if (wait === undefined) this.run(account, step);
    else void wait.then(() => this.inTurn(account, step));
  }

  #wait(account: string, ms: number): Promise<void> {
    const wait = new Promise<void>((resolve) => {
      this.#clock.timer(ms, () => {
        this.#waits.delete(account);
        resolve();
      });
    });
    this.#waits.set(account, wait);
    return wait;
  }
}
