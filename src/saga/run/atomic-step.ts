/**
 * `ctx.atomic`: a transaction of a transaction manager as a step (design/transactions.md#resources).
 * Owns    which errors end the step, and what is stored under its key.
 * Leaves  to the manager that at most one transaction with a key commits, and that a repeated call returns its value.
 *
 * saga-atomic/one-key. All attempts of a step, in any process, use one key. So the work commits at most once, and an
 *     attempt that follows a crash gets the result of the one that has committed.
 * saga-atomic/final-failure. A failure that ends the step is first committed under the key. So no earlier attempt can
 *     commit afterwards, and if one has committed meanwhile, the step succeeds with its result. An attempt that is
 *     given up after its grace period has stored nothing, so it is never the last one.
 * saga-atomic/undo-committed. A compensation runs only if the work has committed. If the journal does not know, the key
 *     is settled, which prevents a later commit.
 * saga-atomic/held-key. The retention of a step's keys begins when its run has ended or has made a checkpoint. Until
 *     then a replay may need them, however long the run was paused.
 *
 * An example of saga-atomic/final-failure, with 10 in the account:
 *     attempt 1   withdraws 10, prepares, and is suspended … commits
 *     attempt 2              finds no key, waits for the row lock …  finds 0, and throws SagaAbort
 * Without the rule the run would end as aborted, and the money would be gone.
 */
import { utf8 } from "../../base/bytes.ts";
import { AlthingError, type ErrorCode, hasCode } from "../../base/errors.ts";
import { sha256 } from "../../base/sha256.ts";
import type { AtomicManager, Attempt, SqlStepOptions, Undo } from "../context.ts";
import type { JsonValue } from "../entry.ts";
import type { ErrorClass } from "../error-record.ts";
import { errorOf, type Failure, failureOfAttempt, RetryLater, SagaAbort, UsageError } from "../failure.ts";
import { UNDO_SUFFIX } from "../journal.ts";
import { decodePayload } from "../payload.ts";
import { CAUSES_MAX, FINAL_STATES } from "./cluster-sql-step.ts";
import type { TxHost, TxStep } from "./tx-step.ts";

export interface AtomicHost extends Pick<TxHost, "stored"> {
  readonly hasPivoted: boolean;
  readonly errors: readonly ErrorClass[] | undefined;
  /** Whether the journal has a result for this step. */
  isDone(path: string): boolean;
}

/** The methods of `tm/manager.ts` for saga-atomic/held-key. A manager of the application's own may lack them. */
interface KeyHolder<X> {
  readonly runHeld?: AtomicManager<X>["run"];
  readonly releaseKeys?: (keys: readonly string[]) => void;
}

interface Settings<T, I, X> {
  readonly compensate: SqlStepOptions<T, I, X>["compensate"];
  /** The deadline of each transaction. */
  readonly timeoutMs: number;
  readonly maxAttempts: number | undefined;
}

/** What is stored under the key of a step. */
interface Recorded {
  readonly data?: JsonValue;
  readonly failure?: Failure;
}

/** An attempt may take this much longer than its transaction, so that the manager reports how that has ended. */
export const ATOMIC_GRACE_MS = 30_000;
const IN_DOUBT_RETRY_MS = 1_000;
/** The program or its configuration must be changed. */
const mistakes: readonly ErrorCode[] = ["REQUEST_INVALID", "REQUEST_TOO_LARGE", "CONFIG_INVALID", "ACCESS_DENIED"];

/** saga-atomic/one-key. The key of a step may be longer than a manager allows. */
const keyOf = (stepKey: string): string => `saga/${(sha256(utf8(stepKey))).toHex()}`;

export function atomicStep<T, I, X>(
  host: AtomicHost,
  manager: AtomicManager<X> & KeyHolder<X>,
  work: (tx: X) => T | Promise<T>,
  { compensate, timeoutMs, maxAttempts = Number.POSITIVE_INFINITY }: Settings<T, I, X>,
): TxStep<T, I> & { readonly release: (key: string) => void } {
  const { hasPivoted } = host; // at the call: a failure may be committed just before a concurrent pivot completes
  const once = async ({ key, signal }: Attempt, inner: (tx: X) => Recorded | Promise<Recorded>): Promise<Recorded> => {
    try {
      const options = { key: keyOf(key), signal, timeoutMs };
      return (await (manager.runHeld?.(inner, options) ?? manager.run(inner, options))).value;
    } catch (error) {
      throw translated(error);
    }
  };

  const recordOf = async (attempt: Attempt): Promise<Recorded> => {
    try {
      return await once(attempt, async (tx) => ({ data: host.stored(await work(tx)) }));
    } catch (error) {
      const failure = failureOfAttempt(error);
      const isLast = failure.type === "transient" && failure.afterMs === undefined && attempt.number >= maxAttempts;
      if (hasPivoted || attempt.signal.aborted || !(failure.type === "abort" || isLast)) throw error;
      // saga-atomic/final-failure
      return await once(attempt, () => ({ failure })).catch((cause: unknown) => {
        if (cause instanceof UsageError || cause instanceof SagaAbort) throw cause;
        throw new RetryLater(`its failure is not recorded yet: ${failureOfAttempt(cause).message}`, IN_DOUBT_RETRY_MS);
      });
    }
  };

  const undo = async (attempt: Attempt, known: Undo<T, I>, path: string): Promise<void> => {
    let output = known.output as T; // if the step is done
    // saga-atomic/undo-committed
    if (!host.isDone(path)) {
      const key = keyOf(attempt.key.slice(0, -UNDO_SUFFIX.length));
      const recorded = (await manager.settle(key, { signal: attempt.signal }))?.value as Recorded | undefined;
      if (recorded === undefined || recorded.failure !== undefined) return;
      output = decodePayload<T>(recorded.data);
    }
    await once(attempt, async (tx) => {
      await compensate?.(tx, { ...known, output });
      return {};
    });
  };

  return {
    action: async (attempt) => {
      const { data, failure } = await recordOf(attempt);
      if (failure !== undefined) throw errorOf(failure, host.errors);
      return decodePayload<T>(data);
    },
    compensate: compensate === undefined ? undefined : undo,
    release: (key) => manager.releaseKeys?.((compensate === undefined ? [key] : [key, key + UNDO_SUFFIX]).map(keyOf)),
  };
}

/** The error of the attempt, for an error of the work or of the manager. */
function translated(thrown: unknown): unknown {
  if (thrown instanceof RetryLater || thrown instanceof UsageError) return thrown;
  if (thrown instanceof AlthingError) {
    const { reason } = thrown.details;
    if (reason === "in-doubt") return new RetryLater(thrown.message, IN_DOUBT_RETRY_MS);
    if (reason === "heuristic" || mistakes.some((code) => hasCode(thrown, code))) return new UsageError(thrown.message);
  }
  // The manager wraps the error of a resource that votes no, and Drizzle the errors of its driver.
  let error = thrown;
  for (let depth = 0; error instanceof Error && depth < CAUSES_MAX; error = error.cause, depth++) {
    if (error instanceof SagaAbort) return error;
    const { sqlState, code: given, message } = error as Error & Partial<Record<"sqlState" | "code", string>>;
    const code = sqlState ?? given;
    if (FINAL_STATES.test(String(code))) return new SagaAbort(message, undefined, { code, cause: error });
    if (hasCode(error, "CHECK_FAILED") && error.details["reason"] === "rejected")
      return new SagaAbort(message, error.details["details"] as SagaAbort["details"], { code, cause: error });
  }
  return thrown;
}
