/** What the groups of a cluster node know about full disks (`group/space-guard.ts`), from the members' alarms. */
import type { MemberSpace } from "../group/group-options.ts";
import type { Clock } from "../ports/clock.ts";

const MEASURE_MS = 100;

export interface MemberSpaceOptions extends MemberSpace {
  /** How long `isExhausted` must have been true before it counts. Default 0. */
  readonly delayMs?: number;
}

/** Measures at most every `MEASURE_MS`, because thousands of groups may ask. */
export function memberSpace(clock: Pick<Clock, "monotonicMs">, options: MemberSpaceOptions): MemberSpace {
  const { full, isExhausted, delayMs = 0 } = options;
  let measuredMs = Number.NEGATIVE_INFINITY;
  let sinceMs = Number.POSITIVE_INFINITY;
  return {
    full,
    isExhausted: () => {
      const nowMs = clock.monotonicMs();
      if (nowMs - measuredMs >= MEASURE_MS) {
        // An old measurement is from an earlier alarm.
        if (nowMs - measuredMs > MEASURE_MS + delayMs) sinceMs = Number.POSITIVE_INFINITY;
        sinceMs = isExhausted() ? Math.min(sinceMs, nowMs) : Number.POSITIVE_INFINITY;
        measuredMs = nowMs;
      }
      return nowMs - sinceMs >= delayMs;
    },
  };
}
