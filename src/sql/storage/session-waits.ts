/**
 * A session with advisory locks has several transactions, and while one of them waits for a lock, none of the others can end. `txn/deadlock.ts` knows only
 * transactions that wait for locks. So here the others do: the one that waits has locked a key of its own, and they ask for that.
 *
 *     A: pg_advisory_lock(7), held by H.           B: BEGIN; UPDATE row 1; pg_advisory_xact_lock(7). B waits for H.
 *     A: UPDATE row 1, in T. T waits for B.        A moment later H asks for the key of T: B → H → T → B is a cycle.
 *
 * V1. The others keep all that they have, also if one of them is chosen to end a deadlock. Then the call that really waits fails in its place.
 */
import { AlthingError } from "../../base/errors.ts";
import type { Clock } from "../../ports/clock.ts";
import type { PlainTransaction, StepResult, TransactionStep } from "../../txn/transaction-service.ts";

/** Most waits are over by then. */
const ALONE_MS = 200;
/** Above all savepoints of clients. */
const SAVEPOINT = Number.MAX_SAFE_INTEGER;

export interface SessionWaits {
  readonly clock: Clock;
  /** The transactions of the session that may have locks, perhaps with the one that asks. */
  holders(): readonly PlainTransaction[];
  /** One that nobody else has, and nobody writes. */
  newKey(): Uint8Array;
}

/** How long the step may wait for a lock. */
export function lockWaitOf(step: TransactionStep): number {
  return "waitMs" in step ? (step.waitMs ?? 0) : 0;
}

/** Makes the `call` of `waiter`, which may wait for `waitMs`. */
export async function callBeside(
  waiter: PlainTransaction,
  call: () => Promise<StepResult>,
  others: readonly PlainTransaction[],
  { clock, key, waitMs }: { readonly clock: Clock; readonly key: Uint8Array; readonly waitMs: number },
): Promise<StepResult> {
  const locked = waiter.run([], { type: "lock", keys: [key], strength: "update" }); // if it fails, the call does too
  locked.catch(() => undefined);
  const state: { isOver: boolean; deadlock?: StepResult & { readonly type: "failed" } } = { isOver: false };
  const asking = new Set<PlainTransaction>();
  const ask = async (other: PlainTransaction): Promise<void> => {
    // All at once, so that no other call of that transaction comes between them.
    const saved = other.run([], { type: "savepoint", number: SAVEPOINT });
    const answered = other.run([], { type: "lock", keys: [key], strength: "share", waitMs });
    const restored = Promise.allSettled([
      answered,
      other.run([], { type: "roll-back-to", number: SAVEPOINT }), // V1
      other.run([], { type: "release", number: SAVEPOINT }),
    ]);
    try {
      if ((await saved).type !== "done") return;
      if (state.isOver) other.cancel?.();
      asking.add(other);
      const result = await answered;
      asking.delete(other);
      if (isDeadlock(result) && !state.isOver) {
        state.deadlock = result;
        waiter.cancel?.();
      }
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error; // otherwise it has ended
    } finally {
      await restored;
    }
  };
  let asked: Promise<unknown> | undefined;
  const timer = clock.timer(ALONE_MS, () => {
    asked = locked.then(
      ({ type }) => (type === "locked" && !state.isOver ? Promise.all(others.map(ask)) : undefined),
      () => undefined,
    );
  });
  try {
    const result = await call();
    return result.type === "failed" ? { ...result, outcome: (state.deadlock ?? result).outcome } : result;
  } finally {
    state.isOver = true;
    timer.cancel();
    for (const other of asking) other.cancel?.();
    await asked;
  }
}

const isDeadlock = (result: StepResult): result is StepResult & { readonly type: "failed" } =>
  result.type === "failed" && result.outcome.type === "aborted" && result.outcome.why.type === "deadlock";
