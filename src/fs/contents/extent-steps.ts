/**
 * extent-steps/bounded-step. A file can have a million extents. Whatever does more with each than read a field yields
 *     to the event loop after every `STEP_EXTENTS` of them.
 */
import type { Clock } from "../../ports/clock.ts";
import type { Extent } from "./content-store.ts";

/** A few milliseconds. */
export const STEP_EXTENTS = 4_096;

export type StepClock = Pick<Clock, "laterIteration">;

export const nextIteration = (clock: StepClock): Promise<void> =>
  new Promise((resolve) => clock.laterIteration(resolve));

/** Calls `visit` with consecutive parts of a list. */
export async function inSteps(
  clock: StepClock,
  extents: readonly Extent[],
  visit: (some: readonly Extent[]) => void | Promise<void>,
): Promise<void> {
  for (let at = 0; at < extents.length; at += STEP_EXTENTS) {
    if (at > 0) await nextIteration(clock);
    await visit(extents.slice(at, at + STEP_EXTENTS));
  }
}

interface Range {
  readonly from: number;
  readonly to: number;
}

/** The whole extents that overlap a range, and that range as counted from the first of them. */
export function extentsAround(
  all: readonly Extent[],
  { from, to }: Range,
): Range & { readonly extents: readonly Extent[] } {
  let [first, start] = [0, 0];
  for (let next = all[0]; next !== undefined && start + next.byteCount <= from; next = all[++first])
    start += next.byteCount;
  let end = first;
  for (let at = start; end < all.length && at < to; end++) at += all[end]?.byteCount ?? 0;
  return { extents: end - first === all.length ? all : all.slice(first, end), from: from - start, to: to - start };
}
