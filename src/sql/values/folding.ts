/**
 * Constant folding within the budget. Planning cannot pause, and plans are cached for all sessions, so large values are
 * left to execution (`oncePerExecution` in `query/run/compile-expression.ts`).
 */

import { BATCH_BYTES, type Budget, StepTooLong } from "../budget/budget.ts";
import type { SqlValue } from "./sql-value.ts";
import { sizeOf } from "./value-size.ts";

/** How much larger than the literals of its statement a folded constant may be. */
const GROWTH_BYTES_MAX = 64 * 1024;

/** Returns undefined if the expression is not folded, also after an error: 1/0 in a CASE may never be evaluated. */
export function folded(budget: Budget, args: readonly SqlValue[], compute: () => SqlValue): SqlValue | undefined {
  let inputBytes = 0;
  for (const arg of args) inputBytes += sizeOf(arg);
  const before = budget.stepBytes;
  if (inputBytes > 0 && before + inputBytes > BATCH_BYTES) return undefined;
  try {
    const value = compute();
    if (sizeOf(value) <= inputBytes + GROWTH_BYTES_MAX) return value;
  } catch (error) {
    // A retry would block the event loop for as long again.
    if (error instanceof StepTooLong) throw error;
  }
  budget.stepBytes = before;
  return undefined;
}
