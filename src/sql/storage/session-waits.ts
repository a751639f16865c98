/**
 * Deadlock detection across the transactions of one session. A session with advisory locks has several transactions,
 * and while one of them waits for a lock, none of the others can end. `txn/deadlock.ts` sees only lock waits, so this
 * dependency becomes one: the waiter locks a private key, and the others request that key.
 *
 *     A: pg_advisory_lock(7), held by H.           B: BEGIN; UPDATE row 1; pg_advisory_xact_lock(7). B waits for H.
 *     A: UPDATE row 1, in T. T waits for B.        Shortly after, H requests T's key: B → H → T → B is a cycle.
 *
 * session-wait/keeps-locks. The other transactions keep all their locks, even if one is chosen as the deadlock victim.
 *     The call that is really waiting fails instead.
 * session-wait/never-hidden. No wait stays hidden after a leader change. If another transaction acquires the key, the
 *     waiter has lost it, and its call fails with 40001.
 */
import { concatBytes, utf8 } from "../../base/bytes.ts";
import { isCoreError } from "../../base/errors.ts";
import type { Clock } from "../../ports/clock.ts";
import type {
  PlainTransaction,
  StepResult,
  TransactionOutcome,
  TransactionStep,
} from "../../txn/transaction-service.ts";

/** Most waits end within this time. */
const DETECTION_DELAY_MS = 200;
/** The other transactions wait in rounds, because they have their own calls to make. */
const ROUND_MS = 1_000;
/** A lock request costs time for each waiter of its key, so many holders are spread over several keys. */
const WAITERS_PER_KEY = 32;
/** Higher than any client savepoint. */
const SAVEPOINT = Number.MAX_SAFE_INTEGER;

export interface SessionWaits {
  readonly clock: Clock;
  /** Whether the session holds locks other than this transaction's. */
  hasOthers(waiter: PlainTransaction): boolean;
  /** The session's transactions that may hold locks, possibly including the caller. */
  holders(): readonly PlainTransaction[];
  /** Returns a unique key that is never written. */
  newKey(): Uint8Array;
}

/** How long the step may wait for a lock. */
export function lockWaitOf(step: TransactionStep): number {
  return "waitMs" in step ? (step.waitMs ?? 0) : 0;
}

/** Runs `call`, which may wait for a lock, for `waiter`. `key` is the waiter's private key. */
export async function callWithDependents(
  waiter: PlainTransaction,
  call: () => Promise<StepResult>,
  waits: SessionWaits,
  key: Uint8Array,
): Promise<StepResult> {
  const state: { hasKey: boolean; isDone: boolean; outcome?: TransactionOutcome } = { hasKey: false, isDone: false };
  const length = Math.max(1, Math.ceil(waits.holders().length / WAITERS_PER_KEY));
  const keys = Array.from({ length }, (_, i) => (i === 0 ? key : concatBytes([key, utf8(` ${i}`)])));
  waiter.run([], { type: "lock", keys, strength: "update" }).then(
    ({ type }) => (state.hasKey = type === "locked"),
    () => undefined, // the call fails too
  );
  const waiting = new Set<PlainTransaction>();
  const waitForKey = async (other: PlainTransaction, awaited: Uint8Array): Promise<void> => {
    // Queue all steps together, so that no other call of that transaction comes between them.
    const saved = other.run([], { type: "savepoint", number: SAVEPOINT });
    const locked = other.run([], { type: "lock", keys: [awaited], strength: "share", waitMs: ROUND_MS });
    const restored = Promise.allSettled([
      locked,
      other.run([], { type: "roll-back-to", number: SAVEPOINT }), // session-wait/keeps-locks
      other.run([], { type: "release", number: SAVEPOINT }),
    ]);
    try {
      if ((await saved).type !== "done") return;
      if (state.isDone) other.cancel?.();
      waiting.add(other);
      const result = await locked;
      waiting.delete(other);
      if (state.isDone) return;
      if (isDeadlock(result)) state.outcome = result.outcome;
      // session-wait/never-hidden
      else if (result.type === "locked") state.outcome ??= { type: "retry", why: "unavailable" };
      if (state.outcome !== undefined) waiter.cancel?.();
    } catch (error) {
      if (!isCoreError(error)) throw error; // otherwise it has ended
    } finally {
      await restored;
    }
  };
  const pending = new Map<PlainTransaction, Promise<unknown>>();
  const startWaits = (): void => {
    timer = waits.clock.timer(DETECTION_DELAY_MS, startWaits);
    if (!state.hasKey) return;
    for (const [i, other] of waits.holders().entries()) {
      if (other === waiter || pending.has(other)) continue;
      pending.set(
        other,
        waitForKey(other, keys[i % length] ?? key).then(() => pending.delete(other)),
      );
    }
  };
  let timer = waits.clock.timer(DETECTION_DELAY_MS, startWaits);
  try {
    const result = await call();
    return result.type === "failed" ? { ...result, outcome: state.outcome ?? result.outcome } : result;
  } finally {
    state.isDone = true;
    timer.cancel();
    for (const other of waiting) other.cancel?.();
    await Promise.all(pending.values());
  }
}

const isDeadlock = (result: StepResult): result is StepResult & { readonly type: "failed" } =>
  result.type === "failed" && result.outcome.type === "aborted" && result.outcome.why.type === "deadlock";
