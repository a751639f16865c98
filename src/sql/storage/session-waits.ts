/**
 * A session with advisory locks has several transactions, and while one of them waits for a lock, none of the others can end. `txn/deadlock.ts` knows only
 * transactions that wait for locks. So here the others do: the one that waits has locked a key of its own, and they ask for that.
 *
 *     A: pg_advisory_lock(7), held by H.           B: BEGIN; UPDATE row 1; pg_advisory_xact_lock(7). B waits for H.
 *     A: UPDATE row 1, in T. T waits for B.        A moment later H asks for the key of T: B → H → T → B is a cycle.
 *
 * V1. The others keep all that they have, also if one of them is chosen to end a deadlock. Then the call that really waits fails in its place.
 * V2. No wait stays hidden after a change of leaders. If another one gets the key, the waiter has lost it, and its call fails with 40001.
 */
import { isCoreError } from "../../base/errors.ts";
import type { Clock } from "../../ports/clock.ts";
import type {
  PlainTransaction,
  StepResult,
  TransactionOutcome,
  TransactionStep,
} from "../../txn/transaction-service.ts";

/** Most waits are over by then. */
const ALONE_MS = 200;
/** The others ask in rounds, because they have calls of their own to make. */
const ROUND_MS = 1_000;
/** Above all savepoints of clients. */
const SAVEPOINT = Number.MAX_SAFE_INTEGER;

export interface SessionWaits {
  readonly clock: Clock;
  /** Whether the session has locks beside those of this transaction. */
  hasOthers(waiter: PlainTransaction): boolean;
  /** The transactions of the session that may have locks, perhaps with the one that asks. */
  holders(): readonly PlainTransaction[];
  /** One that nobody else has, and nobody writes. */
  newKey(): Uint8Array;
}

/** How long the step may wait for a lock. */
export function lockWaitOf(step: TransactionStep): number {
  return "waitMs" in step ? (step.waitMs ?? 0) : 0;
}

/** Makes the `call` of `waiter`, which may wait for a lock. `key` is its own. */
export async function callBeside(
  waiter: PlainTransaction,
  call: () => Promise<StepResult>,
  waits: SessionWaits,
  key: Uint8Array,
): Promise<StepResult> {
  const state: { hasKey: boolean; isOver: boolean; outcome?: TransactionOutcome } = { hasKey: false, isOver: false };
  waiter.run([], { type: "lock", keys: [key], strength: "update" }).then(
    ({ type }) => (state.hasKey = type === "locked"),
    () => undefined, // the call fails too
  );
  const asking = new Set<PlainTransaction>();
  const ask = async (other: PlainTransaction): Promise<void> => {
    // All at once, so that no other call of that transaction comes between them.
    const saved = other.run([], { type: "savepoint", number: SAVEPOINT });
    const answered = other.run([], { type: "lock", keys: [key], strength: "share", waitMs: ROUND_MS });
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
      if (state.isOver) return;
      if (isDeadlock(result)) state.outcome = result.outcome;
      else if (result.type === "locked") state.outcome ??= { type: "retry", why: "unavailable" }; // V2
      if (state.outcome !== undefined) waiter.cancel?.();
    } catch (error) {
      if (!isCoreError(error)) throw error; // otherwise it has ended
    } finally {
      await restored;
    }
  };
  const asked = new Map<PlainTransaction, Promise<unknown>>();
  const askAll = (): void => {
    timer = waits.clock.timer(ALONE_MS, askAll);
    if (!state.hasKey) return;
    for (const other of waits.holders()) {
      if (other === waiter || asked.has(other)) continue;
      asked.set(
        other,
        ask(other).then(() => asked.delete(other)),
      );
    }
  };
  let timer = waits.clock.timer(ALONE_MS, askAll);
  try {
    const result = await call();
    return result.type === "failed" ? { ...result, outcome: state.outcome ?? result.outcome } : result;
  } finally {
    state.isOver = true;
    timer.cancel();
    for (const other of asking) other.cancel?.();
    await Promise.all(asked.values());
  }
}

const isDeadlock = (result: StepResult): result is StepResult & { readonly type: "failed" } =>
  result.type === "failed" && result.outcome.type === "aborted" && result.outcome.why.type === "deadlock";
