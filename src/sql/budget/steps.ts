/** Work on one long value that can pause, because it would exceed the time limit of a step (sql-budget/time-slice). */
import type { Budget } from "./budget.ts";

/** Yields after each piece of work, with the bytes of memory that the piece has added to the result. */
export type Steps<T> = Generator<number, T, void>;

/** The bytes or characters of one piece: a few milliseconds of parsing. */
export const PIECE_LENGTH: number = 64 * 1024;
/** A longer parameter or row is converted in pieces. */
export const LONG_VALUE_LENGTH: number = 1024 * 1024;
/** Enough for the budget to read the clock after each piece. */
const PIECE_WORK = 1_000_000;

export interface StepContext {
  readonly environment: { readonly budget: Budget };
  /** Default: that of the budget. */
  readonly pause?: (() => Promise<void> | undefined) | undefined;
  readonly check?: () => void;
}

/** For work that is known to be short. */
export function withoutPauses<T>(steps: Steps<T>): T {
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}

/** Charges the result until it is complete; then that is up to the caller. Fails with 53200 or 57014. */
export async function runSteps<T>(steps: Steps<T>, context: StepContext): Promise<T> {
  const { budget } = context.environment;
  let heldBytes = 0;
  try {
    for (;;) {
      const step = steps.next();
      if (step.done === true) return step.value;
      budget.hold(step.value);
      heldBytes += step.value;
      budget.spend(PIECE_WORK);
      if (!budget.isDue) continue;
      context.check?.();
      await (context.pause?.() ?? budget.pause());
    }
  } finally {
    budget.release(heldBytes);
  }
}
