/**
 * Counts the work of planning, and ends it at a limit. A statement is planned in one turn of the thread that sends heartbeats.
 *
 * W1. Whatever repeats with the size of a statement, or of what it grows to, spends steps. One step is about as much as visiting one node.
 *
 * The size of the text cannot tell: 20 levels of `SELECT a + a AS a FROM (…) s` are 500 characters, and a condition on `a` grows to a million nodes.
 * Steps and not time, so that a statement gets the same answer on each machine. Planning never waits, so one counter serves all sessions.
 */
import { SqlError } from "../../sql-error.ts";

export const STEPS_MAX = 3_000_000;

let steps = 0;
let end = Number.POSITIVE_INFINITY;

/** Of all statements so far. */
export const stepsSpent = (): number => steps;

/**
 * Whether a part whose plan began at `since` steps may be planned again, to try another way. Parts inside of parts would multiply the time, and a slower
 * plan is better than 54001: so only a small part may, and only while most of the statement's steps are left.
 */
export const mayPlanAgain = (since: number = steps): boolean =>
  steps - since < STEPS_MAX / 100 && end - steps > STEPS_MAX * 0.75;

/** W1 */
export function spend(count = 1): void {
  steps += count;
  if (steps <= end) return;
  throw new SqlError("54001", `the statement is too complex: planning it takes more than ${STEPS_MAX} steps`, {
    detail: "Its node could do nothing else for too long. Nothing of it has run.",
    hint: "Send a long list as an array, as in x = ANY($1) or unnest($1, $2), or split the statement.",
  });
}

/** What is planned inside of `plan` shares its limit. */
export function withinSteps<T>(plan: () => T): T {
  if (end !== Number.POSITIVE_INFINITY) return plan();
  end = steps + STEPS_MAX;
  try {
    return plan();
  } finally {
    end = Number.POSITIVE_INFINITY;
  }
}
