/** oracle/confirmed-clock: asks the voters for their time of day. */
import type { GroupHandle } from "../../group/handle.ts";
import type { Clock } from "../../ports/clock.ts";
import { decodeLeaderReply, encodeLeaderCall } from "../leader-call.ts";

type Handle = Pick<GroupHandle<unknown, never, unknown>, "nodeId" | "members" | "call">;

const CALL_MS = 500;
const SKEW_MAX_MS = 5_000;

/** Resolves with true as soon as a majority of the voters, counting this node, have about the time of `clock`. */
export function confirmClock(handle: Handle, clock: Pick<Clock, "wallMs">): Promise<boolean> {
  const voters = handle.members.filter(({ role }) => role === "voter");
  const agrees = async ({ id }: (typeof voters)[number]): Promise<boolean> =>
    id === handle.nodeId ||
    Math.abs(
      decodeLeaderReply(await handle.call(id, encodeLeaderCall({ type: "clock" }), { timeoutMs: CALL_MS })) -
        clock.wallMs(),
    ) <= SKEW_MAX_MS;
  return new Promise((resolve) => {
    let votes = 0;
    const answers = voters.map(async (voter) => {
      if ((await agrees(voter)) && ++votes > voters.length / 2) resolve(true);
    });
    void Promise.allSettled(answers).then(() => resolve(false));
  });
}
