/**
 * Runs a function as a transaction, and retries it after a conflict with another transaction.
 * Owns    the decision to retry, the backoff, and the result when the caller's deadline passes.
 * Leaves  a single attempt to `transaction-calls.ts`.
 * Source  Kung & Robinson 1981, section 2 (a transaction that fails validation restarts).
 *
 * txn-runner/safe-retry. The function is retried only if the last attempt has certainly changed nothing. An unknown
 *     outcome is returned to the caller and never retried.
 * txn-runner/error-unchanged. An error that the function throws reaches the caller unchanged, and the transaction has
 *     no effect.
 * txn-runner/retry-locks-first. A retry after a conflict first locks the keys that the last attempt read and then
 *     wrote. So transactions that contend for the same keys wait in a queue, and each of them succeeds.
 *
 * Two transactions increment a counter concurrently:
 *     A reads n = 5 at timestamp 10, and B reads n = 5 at timestamp 11
 *     A writes n = 6 and commits at timestamp 12
 *     B writes n = 6, but n has changed since timestamp 11: the commit fails with TXN_RETRY and writes nothing
 *     B waits for a short random time, locks n (txn-runner/retry-locks-first), reads n = 6, writes n = 7 and commits
 * If B had committed its first n = 6, the increment of A would be lost. Without the lock, other transactions could keep
 * committing before B until B has no retries left.
 */
import { AlthingError, hasCode } from "../base/errors.ts";
import { type Clock, sleep } from "../ports/clock.ts";
import { checkWaitOptions, type WaitOptions } from "../ports/deadline.ts";
import type { Random } from "../ports/random.ts";
import { Retries, type RetryPolicy } from "../ports/retry.ts";
import type { PlainWrite, TransactionService } from "../txn/transaction-service.ts";
import { CallerDeadline } from "./caller-deadline.ts";
import { errorOf, invalid } from "./database-errors.ts";
import { type IsolationOption, isolationLevelOf } from "./isolation-level.ts";
import { type SavepointScope, TransactionCalls } from "./transaction-calls.ts";

export interface RunPorts {
  readonly clock: Clock;
  readonly random: Random;
  /** For the databases of applications (txn-calls/savepoints-alone). */
  readonly savepointScope?: SavepointScope;
  /** Returns a promise while the node waits for its first majority (start-gate/opens-once). */
  readonly whenStarted?: () => Promise<void> | undefined;
  /** For the databases of applications: the name of the branch. Absent: `main`. */
  readonly branch?: string | undefined;
}

/** `timeoutMs` covers all attempts and fails with TXN_TIMEOUT. After that error or ABORTED, nothing was written. */
export interface TransactionOptions extends WaitOptions {
  /** Default `serializable`. */
  readonly isolation?: IsolationOption;
  /** Rejects writes with REQUEST_INVALID. Default false. */
  readonly readOnly?: boolean;
  /** The maximum number of attempts, including the first one. No attempt starts after 30 seconds. Default 21. */
  readonly maxAttempts?: number;
}

export interface RunOptions extends TransactionOptions {
  /** The function makes one call, a read without a lock. */
  readonly isSingleRead?: boolean;
}

/** The retry policy for conflicts, shared by `db.transaction` and `sql.transaction`. */
export const transactionRetryPolicy: RetryPolicy = {
  maxAttempts: 21,
  timeoutMs: 30_000,
  initialDelayMs: 2,
  maxDelayMs: 500,
  jitter: 1,
};

type Work<R> = (calls: TransactionCalls) => R | Promise<R>;

/** A single write reads nothing, so it behaves the same at every isolation level. */
const SINGLE_WRITE = { level: "serializable" } as const;

export class TransactionRunner {
  readonly service: TransactionService;
  readonly #ports: RunPorts;

  constructor(service: TransactionService, ports: RunPorts) {
    this.service = service;
    this.#ports = ports;
  }

  async run<R>(work: Work<R>, options: RunOptions): Promise<R> {
    checkRunOptions(options);
    const { signal, timeoutMs } = options;
    if (signal === undefined && timeoutMs === undefined) return await this.#runUntilDone(work, options, undefined);
    const caller = new CallerDeadline(this.#ports.clock, options);
    try {
      return await this.#runUntilDone(work, options, caller);
    } finally {
      caller.close();
    }
  }

  /** A transaction in one call. If another transaction holds the key, the write is retried under the key's lock. */
  async write(action: string, { key, value }: PlainWrite): Promise<void> {
    const starting = this.#ports.whenStarted?.();
    if (starting !== undefined) await starting;
    let outage: AlthingError | undefined;
    try {
      const outcome = await this.service.begin(SINGLE_WRITE).commit([{ key, value }]);
      if (outcome.type === "committed") return;
      throw errorOf(outcome);
    } catch (error) {
      if (!isRetryable(error)) throw error;
      if (error.details["why"] === "unavailable") outage = error;
    }
    try {
      await this.#runUntilDone((calls) => calls.write(action, key, value), {}, undefined, [key]);
    } catch (error) {
      // A lock request that gets no response looks like a conflict.
      throw isRetryable(error) && error.details["why"] === "intent" ? (outage ?? error) : error;
    }
  }

  async #runUntilDone<R>(
    work: Work<R>,
    options: RunOptions,
    caller: CallerDeadline | undefined,
    lockFirst: readonly Uint8Array[] = [],
  ): Promise<R> {
    const { isolation, maxAttempts, readOnly = false, isSingleRead = false } = options;
    const level = isolation === undefined ? "serializable" : isolationLevelOf(isolation);
    const policy = maxAttempts === undefined ? transactionRetryPolicy : { ...transactionRetryPolicy, maxAttempts };
    const starting = this.#ports.whenStarted?.();
    if (starting !== undefined) await (caller?.race(starting) ?? starting);
    const retries = new Retries(this.#ports, policy);
    const { savepointScope, branch = "main" } = this.#ports;
    let contended = lockFirst;
    for (;;) {
      const run = retries.attempt;
      const calls = new TransactionCalls(this.service, { level, run, readOnly, isSingleRead, savepointScope, branch });
      const attempt = async (): Promise<R> => {
        if (contended.length > 0) await calls.lockFirst(contended); // txn-runner/retry-locks-first
        return await work(calls);
      };
      try {
        if (caller === undefined) return await commitAfter(calls, attempt());
        return await commitWithin(caller, calls, attempt());
      } catch (error) {
        const failure = calls.causeOf(error);
        calls.abort();
        // txn-runner/safe-retry
        const delayMs = caller?.error === undefined && isRetryable(failure) ? retries.nextDelayMs() : undefined;
        if (delayMs === undefined) throw error; // txn-runner/error-unchanged
        const next = calls.contended();
        if (next.length > 0) contended = next;
        const delay = sleep(this.#ports.clock, delayMs);
        await (caller === undefined ? delay : caller.race(delay));
      }
    }
  }
}

/** txn-runner/safe-retry: the attempt had no effect, and a retry is likely to succeed. */
export function isRetryable(error: unknown): error is AlthingError {
  if (!(error instanceof AlthingError)) return false;
  return error.code === "TXN_RETRY" || error.code === "TXN_DEADLOCK" || error.code === "GROUP_OVERLOADED";
}

async function commitAfter<R>(calls: TransactionCalls, work: Promise<R>): Promise<R> {
  const result = await work;
  await calls.commit();
  return result;
}

/** Before the commit, the deadline rolls the transaction back. During the commit the caller learns what is known. */
async function commitWithin<R>(caller: CallerDeadline, calls: TransactionCalls, work: Promise<R>): Promise<R> {
  const result = await caller.race(work);
  caller.onExpiry(() => calls.abort());
  try {
    await calls.commit();
  } catch (error) {
    throw caller.error === undefined || hasCode(error, "OUTCOME_UNKNOWN") ? error : caller.error;
  }
  return result;
}

function checkRunOptions(options: RunOptions): void {
  checkWaitOptions("run the transaction", options);
  const { maxAttempts } = options;
  if (maxAttempts !== undefined && !(maxAttempts >= 1))
    throw invalid("run the transaction", "maxAttempts must be at least 1");
}
