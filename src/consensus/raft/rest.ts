/**
 * A leader with nothing to replicate *rests*: it sends a heartbeat every `restMs` instead of every `heartbeatMs`. This
 * is for a group that needs its own failure detection, and so cannot become quiescent.
 * Source  Ongaro & Ousterhout 2014, section 5.6 (heartbeats must be well within the election timeout).
 * Owns    when a leader rests, and how both sides make up for the longer silence. No guarantee depends on it.
 *
 * rest/all-caught-up. A leader rests only if it has appended nothing for two heartbeats, and every follower has
 *     the whole log and has responded to the last heartbeat. An entry or a broken connection ends the rest at once.
 * rest/same-patience. A heartbeat of a resting leader says when the next one is due. The follower's shortest timeout
 *     grows by the added interval, and its longest one shrinks. So, counted from the moment at which the leader fails
 *     or pauses, the follower waits at least as long as without a rest, and at most as long.
 * rest/silent-before-stepping-down. For the same reason, check-quorum waits longer by the added interval. The leader
 *     sends no heartbeats in that time, so followers that only it cannot hear elect another one as early as ever.
 *
 * Example of rest/same-patience, with `heartbeatMs` 50, `restMs` 200 and `electionMs` 500.
 *   No rest: the leader fails 0 to 50 ms after a heartbeat, whose timeout is 500 to 1,000 ms. 450 to 1,000 ms remain.
 *   At rest: it fails 0 to 200 ms after a heartbeat, whose timeout is 650 to 925 ms. 450 to 925 ms remain.
 */
import { nextBeatMs } from "../../base/beat.ts";
import { learnerTurnMs } from "../contract/learners.ts";
import type { Replica } from "./replica.ts";
import type { Leader } from "./roles.ts";

/** Called before each periodic heartbeat round. */
export function scheduleHeartbeat(replica: Replica, state: Leader): void {
  const { nowMs, options } = replica;
  const { rest } = state;
  const restMs = options.restMs?.() ?? 0;
  const rests = restMs > options.heartbeatMs && isCaughtUp(replica, state);
  rest.round = state.reads.round + 1;
  state.heartbeatDueMs = rests ? nextBeatMs(nowMs, restMs) : nowMs + options.heartbeatMs;
  replica.expectHeartbeat(rests ? state.heartbeatDueMs : undefined);
  if (!rests) return;
  rest.untilMs = state.heartbeatDueMs;
  rest.addedMs = restMs - options.heartbeatMs;
}

/** rest/all-caught-up. Returns false if the leader was not resting. */
export function endRest(replica: Replica, state: Leader): boolean {
  const { nowMs, options } = replica;
  state.rest.workedMs = nowMs;
  if (nowMs >= state.rest.untilMs) return false;
  state.rest.untilMs = nowMs;
  state.heartbeatDueMs = Math.min(state.heartbeatDueMs, nowMs + options.heartbeatMs);
  replica.expectHeartbeat(undefined);
  return true;
}

/** rest/silent-before-stepping-down: how much longer than usual a quorum may be silent now. */
export function quorumGraceMs({ nowMs, options }: Replica, { rest }: Leader): number {
  return nowMs < rest.untilMs + options.electionMs ? rest.addedMs : 0;
}

/** rest/all-caught-up. Learners that take turns would wait too long for theirs (learners/heartbeats-in-turn). */
function isCaughtUp({ nowMs, options, log, commit, configuration }: Replica, state: Leader): boolean {
  const { rest, progress, transfer } = state;
  if (nowMs - rest.workedMs < 2 * options.heartbeatMs) return false;
  if (commit < log.lastIndex || transfer !== undefined) return false;
  for (const p of progress.values())
    if (p.state !== "replicate" || p.match < commit || p.round < rest.round) return false;
  return learnerTurnMs(configuration, options.heartbeatMs) === 0;
}
