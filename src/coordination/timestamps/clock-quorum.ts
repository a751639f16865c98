/** oracle/confirmed-clock: asks the voters for their time of day. */
import type { GroupHandle } from "../../group/handle.ts";
import type { Clock } from "../../ports/clock.ts";
import { decodeLeaderReply, encodeLeaderCall } from "../leader-call.ts";

type Handle = Pick<GroupHandle<unknown, never, unknown>, "nodeId" | "members" | "call">;

const CALL_MS = 500;
const SKEW_MAX_MS = 5_000;

const timeOf = async (handle: Handle, id: Handle["nodeId"]): Promise<number> =>
  decodeLeaderReply(await handle.call(id, encodeLeaderCall({ type: "clock" }), { timeoutMs: CALL_MS }));

/** Resolves with true as soon as a majority of the voters, counting this node, have about the time of `clock`. */
export function confirmClock(handle: Handle, clock: Pick<Clock, "wallMs">): Promise<boolean> {
  const voters = handle.members.filter(({ role }) => role === "voter");
  const agrees = async ({ id }: (typeof voters)[number]): Promise<boolean> =>
    id === handle.nodeId || Math.abs((await timeOf(handle, id)) - clock.wallMs()) <= SKEW_MAX_MS;
  return new Promise((resolve) => {
    let votes = 0;
    const responses = voters.map(async (voter) => {
      if ((await agrees(voter)) && ++votes > voters.length / 2) resolve(true);
    });
    void Promise.allSettled(responses).then(() => resolve(false));
  });
}

/** The time of day is in this interval, if the clocks of a majority of the voters are right. */
export interface TimeBounds {
  readonly earliestMs: number;
  readonly latestMs: number;
}

/** If all of an odd number of voters respond, both bounds are their median. Undefined: no majority has responded. */
export async function timeBounds(
  handle: Handle,
  clock: Pick<Clock, "wallMs" | "monotonicMs">,
): Promise<TimeBounds | undefined> {
  const voters = handle.members.filter(({ role }) => role === "voter");
  const offsets = await Promise.allSettled(
    voters.map(
      async ({ id }) => (id === handle.nodeId ? clock.wallMs() : await timeOf(handle, id)) - clock.monotonicMs(),
    ),
  );
  const nowMs = clock.monotonicMs();
  const times = offsets.flatMap((one) => (one.status === "fulfilled" ? [one.value + nowMs] : [])).sort((a, b) => a - b);
  const majority = Math.floor(voters.length / 2) + 1;
  const [earliestMs, latestMs] = [times.at(-majority), times[majority - 1]];
  return earliestMs === undefined || latestMs === undefined ? undefined : { earliestMs, latestMs };
}
