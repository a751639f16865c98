/**
 * Counts planning work and aborts at a limit. Planning a statement blocks the event loop that also sends heartbeats.
 *
 * planning/work-spends-steps. All work that grows with the size of a statement, or of its expansion, spends steps. One
 *     step costs about as much as visiting one node.
 *
 * The text length is no bound: 20 levels of `SELECT a + a AS a FROM (…) s` are 500 characters, but a predicate on `a`
 * expands to a million nodes. The limit is in steps instead of time, so that a statement has the same outcome on every
 * machine. Planning is synchronous, so one counter serves all sessions.
 */
import type { Budget } from "../../budget/budget.ts";
import { SqlError } from "../../sql-error.ts";

export const STEPS_MAX = 3_000_000;
const STEPS_PER_MS = 10_000;

let steps = 0;
let end = Number.POSITIVE_INFINITY;

/** The steps spent by all statements so far. */
export const stepsSpent = (): number => steps;

/** The planning since `since` steps in the work units of a `Budget`, for a statement that plans while it runs. */
export const workSince = (since: number): number => (steps - since) * 200;

/**
 * Whether a subtree whose planning began at `since` steps may be replanned to try an alternative. Nested replanning
 * multiplies the time, and a slower plan is better than 54001. So only a small subtree may be replanned, and only while
 * most of the statement's steps remain.
 */
export const mayReplan = (since: number = steps): boolean => steps - since < STEPS_MAX / 100 && canSpare(0);

/** Whether most of the statement's steps remain after optional work of `count` steps. */
export const canSpare = (count: number): boolean => end - steps - count > STEPS_MAX * 0.75;

/** planning/work-spends-steps */
export function spend(count = 1): void {
  steps += count;
  if (steps <= end) return;
  throw new SqlError("54001", `the statement is too complex: planning it takes more than ${STEPS_MAX} steps`, {
    detail: "Planning would block the node for too long. The statement was not executed.",
    hint: "Send a long list as an array, as in x = ANY($1) or unnest($1, $2), or split the statement.",
  });
}

/** As `withinSteps`, and charges the time to the statement's user, also if it fails. */
export function withinChargedSteps<T>(budget: Pick<Budget, "chargeTime">, plan: () => T): T {
  if (end !== Number.POSITIVE_INFINITY) return plan();
  const since = steps;
  try {
    return withinSteps(plan);
  } finally {
    budget.chargeTime((steps - since) / STEPS_PER_MS);
  }
}

/** Runs `plan` under the step limit. Nested calls share the limit. */
export function withinSteps<T>(plan: () => T): T {
  if (end !== Number.POSITIVE_INFINITY) return plan();
  end = steps + STEPS_MAX;
  try {
    return plan();
  } finally {
    end = Number.POSITIVE_INFINITY;
  }
}
