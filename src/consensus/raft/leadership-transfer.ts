/**
 * Leadership transfer: to the follower that the host names, or to the most up-to-date one when the leader has to
 * resign.
 * Source  Ongaro 2014, section 3.10 (leadership transfer extension).
 * Owns    the transfer in the leader's state, the choice of a successor.
 *
 * A node that receives TimeoutNow does not wait until the leader times out. So the leader uses no lease for the rest of
 * this term, even if the transfer failed: the request may still arrive (thesis 6.4.1).
 */
import type { NodeId } from "../../base/ids.ts";
import { isVoter } from "../contract/configuration.ts";
import { isRecent } from "../contract/election.ts";
import type { Progress } from "./progress.ts";
import type { Replica } from "./replica.ts";
import type { Replicator } from "./replicator.ts";
import type { Leader } from "./roles.ts";

export class LeadershipTransfer {
  readonly #replica: Replica;
  readonly #replicator: Replicator;

  constructor(replica: Replica, replicator: Replicator) {
    this.#replica = replica;
    this.#replicator = replicator;
  }

  transfer(to: NodeId): void {
    const { state, effects, id, configuration, commit, log, nowMs, options, term, leader } = this.#replica;
    if (state.type !== "leader") {
      effects.reject("not-leader", leader);
      return;
    }
    const p = state.progress.get(to);
    if (to === id || p === undefined || !isVoter(configuration, to)) {
      effects.reject("invalid-members", leader);
      return;
    }
    if (commit < state.readyIndex) {
      effects.reject("not-ready", leader);
      return;
    }
    state.transfer = { to, deadlineMs: nowMs + options.electionMs };
    effects.accept({ index: log.lastIndex, term });
    this.#replicator.releaseBatch(state); // lazy/waiting-clients
    if (!this.transferIfReady(state, to, p)) this.#replicator.replicateTo(state, to, p);
  }

  /** Asks the target of the transfer to campaign, if it holds the whole log. */
  transferIfReady(state: Leader, peer: NodeId, p: Progress): boolean {
    if (state.transfer?.to !== peer || p.match !== this.#replica.log.lastIndex) return false;
    this.#requestCampaign(state, peer);
    return true;
  }

  /** Aborts a transfer that has timed out. The leader accepts proposals again (thesis 3.10). */
  expire(state: Leader): void {
    if (state.transfer !== undefined && this.#replica.nowMs >= state.transfer.deadlineMs) state.transfer = undefined;
  }

  /** Steps down, and asks the most up-to-date follower to campaign. */
  resign(state: Leader, why: string): void {
    const replica = this.#replica;
    const successor = this.#mostUpToDateFollower(state);
    if (successor !== undefined) this.#requestCampaign(state, successor);
    replica.becomeFollower(replica.term, undefined, why);
  }

  #requestCampaign(state: Leader, peer: NodeId): void {
    const { effects, term } = this.#replica;
    state.campaignRequested = true;
    effects.sendNow(peer, { type: "timeout-now", term });
  }

  #mostUpToDateFollower(state: Leader): NodeId | undefined {
    const { configuration, options, nowMs } = this.#replica;
    let best: NodeId | undefined;
    let bestMatch = -1;
    for (const [peer, p] of state.progress) {
      if (!isVoter(configuration, peer) || p.match <= bestMatch) continue;
      if (!isRecent(options, { contactMs: p.lastContactMs, nowMs })) continue;
      best = peer;
      bestMatch = p.match;
    }
    return best;
  }
}
