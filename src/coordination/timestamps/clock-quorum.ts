/** oracle/confirmed-clock, oracle/outvoted-clock: asks the voters for their time of day. */
import type { GroupHandle } from "../../group/handle.ts";
import type { Clock } from "../../ports/clock.ts";
import { decodeLeaderReply, encodeLeaderCall } from "../leader-call.ts";

type Handle = Pick<GroupHandle<unknown, never, unknown>, "nodeId" | "members" | "call">;

type OwnClock = Pick<Clock, "wallMs" | "monotonicMs">;

const CALL_MS = 500;
/** Clocks agree if they differ by at most this much. */
export const SKEW_MAX_MS = 5_000;

/** The time of day is in this interval, if the clocks of a majority of the voters are right. */
export interface TimeBounds {
  readonly earliestMs: number;
  readonly latestMs: number;
}

export type ClockVerdict =
  | { readonly type: "confirmed" | "unknown" }
  /** The clock is ahead of those of a majority. Their time is at most `offsetMs` plus this node's monotonic time. */
  | { readonly type: "ahead"; readonly offsetMs: number };

/** `confirmed` as soon as a majority of the voters, counting this node, have about the time of `clock`. */
export function checkClock(handle: Handle, clock: OwnClock): Promise<ClockVerdict> {
  const offsets = askVoters(handle, clock);
  return new Promise((resolve) => {
    let votes = 0;
    const counted = offsets.map(async (response) => {
      const offsetMs = await response;
      const agrees = Math.abs(offsetMs + clock.monotonicMs() - clock.wallMs()) <= SKEW_MAX_MS;
      if (agrees && ++votes > offsets.length / 2) resolve({ type: "confirmed" });
      return offsetMs;
    });
    void boundsOf(counted, clock).then((bounds) => {
      const isAhead = bounds !== undefined && clock.wallMs() > bounds.latestMs + SKEW_MAX_MS;
      resolve(isAhead ? { type: "ahead", offsetMs: bounds.latestMs - clock.monotonicMs() } : { type: "unknown" });
    });
  });
}

/** If all of an odd number of voters respond, both bounds are their median. Undefined: no majority has responded. */
export function timeBounds(handle: Handle, clock: OwnClock): Promise<TimeBounds | undefined> {
  return boundsOf(askVoters(handle, clock), clock);
}

/** For each voter, its time of day minus this node's monotonic time. */
function askVoters(handle: Handle, clock: OwnClock): readonly Promise<number>[] {
  const timeOf = async (id: Handle["nodeId"]): Promise<number> =>
    decodeLeaderReply(await handle.call(id, encodeLeaderCall({ type: "clock" }), { timeoutMs: CALL_MS }));
  return handle.members
    .filter(({ role }) => role === "voter")
    .map(async ({ id }) => (id === handle.nodeId ? clock.wallMs() : await timeOf(id)) - clock.monotonicMs());
}

async function boundsOf(responses: readonly Promise<number>[], clock: OwnClock): Promise<TimeBounds | undefined> {
  const offsets = await Promise.allSettled(responses);
  const nowMs = clock.monotonicMs();
  const times = offsets.flatMap((one) => (one.status === "fulfilled" ? [one.value + nowMs] : [])).sort((a, b) => a - b);
  const majority = Math.floor(responses.length / 2) + 1;
  const [earliestMs, latestMs] = [times.at(-majority), times[majority - 1]];
  return earliestMs === undefined || latestMs === undefined ? undefined : { earliestMs, latestMs };
}
