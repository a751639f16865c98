/**
 * The depth of a run in a chain of runs, each of which has caused the next: through an event, or by `althing.start` in
 * one of its SQL steps. A step marks its changes with its origin, from which the next depth follows.
 *
 * saga-start/bounded-depth. A run that SQL has started at a depth above the `maxDepth` of its saga is parked before its
 *     first step. The transaction that has started it commits. For events, see saga-event/bounded-depth.
 */
import { UsageError } from "./failure.ts";

export const DEPTH_MAX = 16;
/** A start with this delay begins a new chain. It repeats as a schedule does, and not as a loop. */
const NEW_CHAIN_MS = 60_000;

/** The id of a run that an event has started ends in its depth. A child run has its parent's id before a slash. */
const ORIGIN = /^(?:event-[0-9a-f]+-|#)(\d{1,9})(?:\/|$)/;

/** `depth`: from the run's header. No id begins with `#`. */
export const originOf = (run: string, depth: number | undefined): string => (depth === undefined ? run : `#${depth}`);

/** The depth of a run that a change with this origin causes. */
export const depthAfter = (origin: string | undefined): number => Number(ORIGIN.exec(origin ?? "")?.[1] ?? 0) + 1;

/** The depth of a run that SQL starts. Undefined: it is in no chain. */
export const depthOfStart = (origin: string | undefined, delayMs: number): number | undefined =>
  origin === undefined || delayMs >= NEW_CHAIN_MS ? undefined : depthAfter(origin);

/** saga-start/bounded-depth. Throws an error that parks the run. */
export function checkDepth(depth = 0, maxDepth: number = DEPTH_MAX): void {
  if (depth <= maxDepth) return;
  const cause = `a chain of more than ${maxDepth} runs has led to it, so a saga probably triggers itself in a loop`;
  throw new UsageError(`${cause}; cancel the run, or raise maxDepth of its saga and resume it`);
}
