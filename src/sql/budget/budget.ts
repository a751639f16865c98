/**
 * Limits the memory and CPU time of the statements of one session (design/sql.md#budgets).
 *
 * A step is the work of a statement in one event-loop iteration. Work is counted in units of about a nanosecond. It is
 * an estimate that only decides when to read the CPU clock, so overestimating is cheap.
 *
 * sql-budget/memory-limit. A session's memory stays within the statement limit, and the total of its user's sessions
 *     within that user's share of the pool (53200).
 * sql-budget/time-slice. After `SLICE_MS` of work or `BATCH_BYTES` of new values the budget is due: row loops end their
 *     batch and pause. The step is charged to the user, who waits longer after taking much time from others.
 * sql-budget/step-timeout. A step is aborted at the statement timeout (57014), and after `stepMsMax` of CPU time
 *     (54000). A potentially long call runs under the watchdog, so this also holds inside a function that checks
 *     nothing.
 */

import { type Account, type Ledger, userAccount } from "../../base/ledger.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Watchdog } from "../../ports/watchdog.ts";
import { hasState, SqlError } from "../sql-error.ts";
import { JoinedStrings } from "./joined-strings.ts";
import { MemoryPool } from "./memory-pool.ts";
import { shareError } from "./share-error.ts";
import { checkLength, valueTooLarge } from "./size-limits.ts";

/** Work units for reading or writing one byte of a value. */
export const BYTE_WORK = 4;
/** sql-budget/step-timeout. Calls with a lower estimate are not worth the cost of the watchdog. */
export const LONG_WORK = 10_000_000;
/** sql-budget/time-slice */
export const BATCH_BYTES: number = 4 * 1024 * 1024;
/** Keys are built outside the watchdog, so this estimate bounds them: 300 MB of strings, or a million integers. */
const KEY_WORK_MAX = 1_250_000_000;
const SLICE_WORK = 1_000_000;
const SLICE_MS = 1;
/** After a longer step the statement sleeps for a share of that time: other requests need several iterations. */
const LONG_STEP_MS = 40;
const SLEEP_FRACTION = 0.25;
/** A large statement charges this much ahead, so that it need not call the ledger for each row. */
const AHEAD_BYTES = 4 * 1024;
/** A session inspects the heap after each allocation of this total size. Thousands may allocate concurrently. */
const HEAP_CHECK_BYTES = 2 * 1024 * 1024;
/**
 * The watchdog measures wall-clock time, as election timers do. An interrupted call is retried with more time if it got
 * less than a given share of a CPU. For a call estimated at about one step or less, that share is high, so host load
 * does not make it fail. Any other call would probably fail again and could cost the node its leadership, so it is
 * retried only on a node that is already unhealthy.
 */
const BUSY_SHARE = 0.8;
const STARVED_SHARE = 0.2;
const RESTARTS_MAX = 2;
/** Each level of a nested value escapes the text of the inner ones again. */
export const ESCAPES_PER_CHARACTER = 16;

/** For the work of the node itself, such as a restore. */
const NODE_ACCOUNT = userAccount("(node)");

export interface BudgetOptions {
  readonly pool?: MemoryPool | undefined;
  /** Absent: time is not charged. */
  readonly ledger?: Pick<Ledger, "time"> | undefined;
  /** Absent: steps end only with `pause`, and there is no timeout. */
  readonly clock?: Clock | undefined;
  /** Absent: steps have no time limit, and the estimate alone decides when to pause. */
  readonly steps?: StepLimits | undefined;
  readonly pause?: (() => Promise<void>) | undefined;
  /** Those of another budget, to share them. */
  readonly strings?: JoinedStrings;
}

export interface StepLimits {
  readonly watchdog: Watchdog;
  readonly stepMsMax: () => number;
}

/** Shared caches whose entries an interrupted call may have left half updated. */
const fragileCaches: { clear(): void }[] = [];

export function clearedByInterrupts<T extends { clear(): void }>(cache: T): T {
  fragileCaches.push(cache);
  return cache;
}

/** sql-budget/step-timeout */
export class StepTooLong extends SqlError {}

export class Budget {
  /** sql-budget/time-slice */
  isDue = false;
  /** The size of the values that this step has created. */
  stepBytes = 0;
  /** The size of the values that all steps so far have created. */
  createdBytes = 0;
  readonly strings: JoinedStrings;
  readonly pool: MemoryPool;
  /** The user whom the session's resources are charged to. */
  readonly account: Account;
  readonly #options: BudgetOptions;
  #heldBytes = 0;
  /** What the ledger has: `#heldBytes` as a whole number, and up to `AHEAD_BYTES` more. */
  #chargedBytes = 0;
  #isClosed = false;
  #work = 0;
  #stepWork = 0;
  /** `createdBytes` when the heap was last inspected. */
  #inspectedBytes = 0;
  /** CPU time at the first checkpoint of this step. */
  #stepStartMs: number | undefined;
  #sleepMs = 0;
  #deadlineMs = Number.POSITIVE_INFINITY;
  #isWatched = false;
  #isCommitted = false;
  #escapesLeft = Number.POSITIVE_INFINITY;

  constructor(options: BudgetOptions = {}, account: Account = NODE_ACCOUNT) {
    this.account = account;
    this.#options = options;
    this.pool = options.pool ?? MemoryPool.unlimited();
    this.strings = options.strings ?? new JoinedStrings(this.pool.joinedStrings);
  }

  /** Starts a statement. A timeout of 0 means none. `elapsedMs` of it have already passed. */
  begin(timeoutMs: number, elapsedMs = 0): void {
    const { clock } = this.#options;
    this.#deadlineMs =
      timeoutMs === 0 || clock === undefined ? Number.POSITIVE_INFINITY : clock.monotonicMs() + timeoutMs - elapsedMs;
    this.#isCommitted = false;
    this.stepBytes = 0;
  }

  /** Called after the commit, when an error would suggest a rollback (sql-session/deliverable-result). */
  endLimits(): void {
    this.#isCommitted = true;
    this.#deadlineMs = Number.POSITIVE_INFINITY;
  }

  /** The current step has kept other requests waiting noticeably. */
  get isLongStep(): boolean {
    return this.#sleepMs > 0;
  }

  // Memory

  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** Whether an operator that can spill may hold more. Half of each limit is reserved for those that cannot. */
  hasCapacity(bytes: number): boolean {
    const pool = this.pool;
    return 2 * (this.#heldBytes + bytes) <= pool.statementBytesMax && 2 * (pool.heldBytes + bytes) <= pool.bytesMax;
  }

  /** sql-budget/memory-limit. Fails with 53200 unless this much more would fit. */
  checkCapacity(bytes: number): void {
    if (this.#isCommitted) return;
    const pool = this.pool;
    if (this.#heldBytes + bytes > pool.statementBytesMax) {
      pool.rejections["statement-memory"]++;
      throw new SqlError("53200", "out of memory", {
        detail: `The statement needs more than ${pool.statementBytesMax} bytes.`,
        hint: "Process fewer or smaller values per statement, close open cursors, or raise limits.sqlStatementBytesMax.",
      });
    }
    if (pool.statements.fits(this.account, bytes)) return;
    pool.rejections["node-memory"]++;
    pool.statements.rejections++;
    throw shareError("53200", "out of memory", pool.statements, this.account);
  }

  #heapIsFull(): SqlError {
    this.pool.rejections["node-memory"]++;
    return new SqlError("53200", "out of memory", {
      detail: "The heap of this node is nearly full.",
      hint: "Retry when other statements have ended, or process fewer or smaller values per statement.",
    });
  }

  /** sql-budget/memory-limit. Charges nothing if it fails. */
  hold(bytes: number): void {
    if (this.#isClosed) return;
    const heldBytes = this.#heldBytes + bytes;
    if (bytes <= 0) return this.#setHeld(heldBytes);
    if (heldBytes <= Math.min(this.#chargedBytes, this.pool.statementBytesMax)) this.#heldBytes = heldBytes;
    else {
      this.checkCapacity(bytes);
      this.#setHeld(heldBytes, heldBytes > 16 * AHEAD_BYTES ? AHEAD_BYTES : 0);
    }
  }

  /** Without an argument, releases everything, because the session has no statement or cursor left. */
  release(bytes: number = this.#heldBytes): void {
    this.#setHeld(this.#heldBytes - bytes);
  }

  #setHeld(bytes: number, aheadBytes = 0): void {
    this.#heldBytes = bytes > 0 ? bytes : 0; // an operator may close after its session
    const change = Math.round(this.#heldBytes) + aheadBytes - this.#chargedBytes;
    if (change === 0) return;
    this.#chargedBytes += change;
    this.pool.statements.charge(this.account, change);
  }

  /** Releases everything, and charges nothing more: a statement may produce another batch after its session's end. */
  close(): void {
    this.release();
    this.#isClosed = true;
  }

  // Work

  spend(work: number): void {
    if ((this.#work += work) >= SLICE_WORK) this.#checkpoint();
  }

  /** For building or hashing keys. Fails with 54000 if it is too much. */
  spendOnKey(work: number): void {
    if (work > KEY_WORK_MAX) throw this.stepTooLong();
    this.spend(work);
  }

  /** Limits the total length of the text that is escaped from now on. Not for the budget of a session. */
  allowEscapes(length: number): void {
    this.#escapesLeft = length;
  }

  /** Charges the escaping of a string of this length. Fails with 54000 above the limit. */
  spendOnEscapes(length: number): void {
    checkLength(length);
    if ((this.#escapesLeft -= length) < 0)
      throw new SqlError("54000", "a value is nested too deeply to be converted to text");
  }

  /** Records the creation of a value of this size. */
  created(bytes: number, work: number = bytes * BYTE_WORK): void {
    this.stepBytes += bytes;
    this.createdBytes += bytes;
    this.spend(work);
  }

  /**
   * Runs a side-effect-free function, which may be interrupted and retried (sql-budget/step-timeout). `bytes`: the size
   * of its input, for which it probably needs as much memory again. `work`: its estimated work.
   */
  watched<T>(bytes: number, compute: () => T, work: number = Number.POSITIVE_INFINITY): T {
    if (this.#isWatched) return compute();
    this.checkCapacity(this.stepBytes + bytes);
    this.#checkpoint();
    this.#isWatched = true;
    try {
      return this.#interruptibly(compute, work);
    } catch (error) {
      throw limitErrorOf(error) ?? error;
    } finally {
      this.#isWatched = false;
      this.#updateDue();
    }
  }

  #interruptibly<T>(compute: () => T, work: number): T {
    const { steps } = this.#options;
    if (steps === undefined || this.#isCommitted) return compute();
    const { watchdog } = steps;
    const allowedMs = steps.stepMsMax() - this.#stepMs();
    if (allowedMs <= 0) throw this.stepTooLong();
    const share = work <= 2 * SLICE_WORK * steps.stepMsMax() ? BUSY_SHARE : STARVED_SHARE;
    let slowdown = 1;
    for (let restarts = 0; ; restarts++) {
      const fromMs = watchdog.cpuMs();
      const timeoutMs = this.#msUntilTimeout() + 1;
      const result = watchdog.run(compute, Math.min(allowedMs * slowdown, timeoutMs));
      if (result !== undefined) return result.value;
      for (const cache of fragileCaches) cache.clear();
      if (timeoutMs <= allowedMs * slowdown) throw statementTimeout();
      const usedMs = watchdog.cpuMs() - fromMs;
      if (usedMs > share * allowedMs || restarts === RESTARTS_MAX) throw this.stepTooLong();
      slowdown *= Math.min(8, allowedMs / usedMs);
      this.#stepStartMs = (this.#stepStartMs ?? 0) + usedMs;
    }
  }

  /** sql-budget/time-slice. Yields to the event loop. */
  pause(): Promise<void> | undefined {
    const { clock, pause, ledger } = this.#options;
    if (ledger !== undefined && this.#stepStartMs !== undefined) this.chargeTime(this.#stepMs());
    this.#endStep();
    const sleepMs = this.#sleepMs;
    this.#sleepMs = 0;
    const wait =
      ledger?.time.turn(this.account) ??
      (clock === undefined || sleepMs === 0
        ? undefined
        : new Promise<void>((resolve) => clock.timer(sleepMs, resolve)));
    return wait === undefined ? pause?.() : this.#resumeAfter(wait);
  }

  /** Another statement of the user may have run first. */
  async #resumeAfter(first: Promise<void>): Promise<void> {
    const { pause, ledger } = this.#options;
    for (let wait: Promise<void> | undefined = first; wait !== undefined; wait = ledger?.time.turn(this.account)) {
      await wait;
      await pause?.();
    }
  }

  /** sql-budget/time-slice. For work that has just held the main thread. */
  chargeTime(ms: number): void {
    if (ms > 0) this.#options.ledger?.time.record(this.account, ms);
  }

  #checkpoint(): void {
    this.#stepWork += this.#work;
    this.#work = 0;
    if (this.#isWatched) return; // the watchdog is in charge, and must not interrupt the clock
    const { clock, steps } = this.#options;
    if (this.#stepStartMs === undefined) {
      this.#stepStartMs = steps?.watchdog.cpuMs() ?? 0;
      clock?.afterIteration(() => this.#endStep());
    } else if (!this.isDue) {
      // No request to pause was ignored, so the time may belong to another session or to garbage collection.
      this.#stepStartMs += Math.max(0, this.#stepMs() - 2 * SLICE_MS);
    }
    const stepMs = this.#updateDue();
    if (this.#isCommitted) return;
    this.checkTimeout();
    // Planning has a limit of its own (`planning-steps.ts`), so the time must also have gone into counted work.
    if (steps !== undefined && Math.min(stepMs, (2 * this.#stepWork) / SLICE_WORK) > steps.stepMsMax())
      throw this.stepTooLong();
    this.checkCapacity(this.stepBytes);
    if (this.createdBytes - this.#inspectedBytes < HEAP_CHECK_BYTES) return;
    this.#inspectedBytes = this.createdBytes;
    if (steps?.watchdog.isHeapLow() === true) throw this.#heapIsFull();
  }

  /** Returns the CPU time of the step. */
  #updateDue(): number {
    const stepMs = this.#stepMs();
    this.isDue = this.#options.steps === undefined || stepMs >= SLICE_MS || this.stepBytes >= BATCH_BYTES;
    if (stepMs >= LONG_STEP_MS) this.#sleepMs = stepMs * SLEEP_FRACTION;
    return stepMs;
  }

  #stepMs(): number {
    return (this.#options.steps?.watchdog.cpuMs() ?? 0) - (this.#stepStartMs ?? 0);
  }

  #endStep(): void {
    this.#stepStartMs = undefined;
    this.#stepWork = 0;
    this.stepBytes = 0;
    this.isDue = false;
  }

  /** Whether the statement started with a timeout. It stays in force even if the statement changes the setting. */
  get hasTimeout(): boolean {
    return Number.isFinite(this.#deadlineMs);
  }

  /** Fails with 57014 after the statement timeout. */
  checkTimeout(): void {
    if (this.#msUntilTimeout() < 0) throw statementTimeout();
  }

  #msUntilTimeout(): number {
    return this.#deadlineMs - (this.#options.clock?.monotonicMs() ?? 0);
  }

  stepTooLong(): SqlError {
    this.pool.rejections["step-time"]++;
    const limitMs = Math.round(this.#options.steps?.stepMsMax() ?? 0);
    return new StepTooLong("54000", "computing a single value or row takes too long", {
      detail: `It needs more than ${limitMs} ms of CPU time, during which the node cannot serve other requests.`,
      hint: "Split large values into several rows, use a simpler pattern, or raise timings.sqlStepMs.",
    });
  }
}

/** Converts a value to text outside a statement. Undefined: it is nested, and its text is far longer than `length`. */
export function textUnlessTooLong(budget: Budget, length: number, convert: () => string): string | undefined {
  budget.allowEscapes(ESCAPES_PER_CHARACTER * length);
  try {
    return convert();
  } catch (error) {
    if (hasState(error, "54000")) return undefined;
    throw error;
  }
}

export const statementTimeout = (): SqlError => new SqlError("57014", "canceling statement due to statement timeout");

/** Converts an error from a V8 limit to an SQL error. Returns undefined for any other error. */
export function limitErrorOf(error: unknown): SqlError | undefined {
  if (!(error instanceof RangeError)) return undefined;
  if (/call stack/i.test(error.message)) return new SqlError("54001", "stack depth limit exceeded", { cause: error });
  const isSize = /invalid (string|array|typed array) length|maximum (bigint )?size|allocation failed/i.test(
    error.message,
  );
  return isSize ? valueTooLarge(error) : undefined;
}
