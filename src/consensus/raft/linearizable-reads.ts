/**
 * Linearizable reads: when the leader may answer from its own state, although other nodes may have elected a new
 * leader.
 * Source  Ongaro 2014, sections 6.4 (ReadIndex) and 6.4.1 (leases).
 * Owns    rounds of heartbeats, and what a quorum's answers to a round prove.
 * Leaves  the queue of reads to `read-queue.ts`, sending to `replicator.ts`.
 *
 * R5. The leader gives a read index only after an entry of its own term is committed. A round of heartbeats that began
 *     after the read arrived must confirm it, and a quorum must have answered that round.
 *
 * Example of R5. Node 1 leads in term 3, but nodes 2 and 3 have elected node 2 in term 4 and committed x = 2.
 *   A client asks node 1 for x. The commit index of node 1 is 7, where x is 1. It starts round 12 and waits.
 *   Nodes 2 and 3 answer with term 4: node 1 steps down, and the client asks again elsewhere.
 *   An old answer to round 11, which is still on its way, must not confirm the read: it was sent before the election.
 *
 * A round for a read goes only to the followers that confirmed the last one, because any quorum proves as much as all. If they do not answer within
 * `ASK_ALL_MS`, all are asked. The regular heartbeats go to all, so the quickest are chosen again and again.
 *
 * A lease saves that round. Followers that answered round 12 refuse votes for an election timeout. So until `leaseMs`
 * after the leader *sent* round 12 nobody else can have been elected, and it answers reads at once. Counting from the
 * arrival of the answers would be wrong: the followers began to count earlier.
 */
import { assert } from "../../base/assert.ts";
import type { NodeId } from "../../base/ids.ts";
import { hasQuorum } from "../quorum/quorum.ts";
import type { Progress } from "./progress.ts";
import type { Replica } from "./replica.ts";
import type { Replicator } from "./replicator.ts";
import type { Leader } from "./roles.ts";

/** So much longer a read takes if a follower that used to be quick has stopped. */
const ASK_ALL_MS = 5;

export class LinearizableReads {
  readonly #replica: Replica;
  readonly #replicator: Replicator;

  constructor(replica: Replica, replicator: Replicator) {
    this.#replica = replica;
    this.#replicator = replicator;
  }

  read(context: number): void {
    const { state, commit, effects } = this.#replica;
    if (state.type !== "leader") {
      effects.grant({ context, index: undefined });
      return;
    }
    if (commit < state.readyIndex) {
      state.reads.hold(context); // R5: we may not know yet everything that was committed
      return;
    }
    state.reads.add(context, commit);
    const { voters, id, nowMs } = this.#replica;
    if (!hasQuorum(voters, (voter) => voter === id || state.progress.get(voter)?.isQuick === true))
      return this.beginRound(state);
    state.reads.begin(nowMs);
    for (const [peer, p] of state.progress) {
      // The read may be that follower's, which has to apply up to the commit index then.
      if (p.isQuick || p.sentCommit < Math.min(commit, p.match)) this.#replicator.sendHeartbeat(state, peer, p);
    }
    state.askAllMs = Math.min(state.askAllMs, nowMs + ASK_ALL_MS);
    this.#grant(state);
  }

  /** The first entry of the leader's term is committed: the reads that waited for it can now be confirmed. */
  ownTermCommitted(state: Leader): void {
    for (const context of state.reads.takeHeld()) state.reads.add(context, this.#replica.commit);
    this.beginRound(state);
  }

  /** Starts a new round of heartbeats. A follower that answers it had not voted for a newer leader when it answered. */
  beginRound(state: Leader): void {
    state.askAllMs = Number.POSITIVE_INFINITY;
    state.reads.begin(this.#replica.nowMs);
    for (const [peer, p] of state.progress) this.#replicator.sendHeartbeat(state, peer, p);
    this.#grant(state);
  }

  /** A follower has answered. `round` is the newest round that the leader had begun when it sent the answered message. */
  heard(state: Leader, p: Progress, round: number): void {
    p.lastHeardMs = this.#replica.nowMs;
    p.answeredMs = this.#replica.nowMs;
    const wasOpen = round > p.round && !this.#hasQuorum(state, round);
    if (round > p.round) {
      p.round = round;
      if (wasOpen && this.#hasQuorum(state, round))
        for (const each of state.progress.values()) each.isQuick = each.round >= round;
      this.#grant(state);
    }
  }

  /**
   * True if reads may be answered without a round. Never again in a term in which the leader asked another node to
   * campaign.
   */
  leaseHolds(nowMs: number): boolean {
    const { options, state, commit, voters, id } = this.#replica;
    if (state.type !== "leader" || commit < state.readyIndex) return false; // R5
    if (hasQuorum(voters, (voter) => voter === id)) return true; // a round would be confirmed as soon as it begins
    if (options.leaseMs === 0 || state.transfer !== undefined || state.askedToCampaign) return false;
    const confirmedMs = state.reads.confirmedSinceMs((round) => this.#hasQuorum(state, round));
    return confirmedMs !== undefined && nowMs < confirmedMs + options.leaseMs;
  }

  /** A message of `peer` that names our term proves as much as its answer to a round that began when it was sent. */
  leadsWith(peer: NodeId, peerTerm: number): boolean {
    const { state, commit, term, voters, id } = this.#replica;
    const isReady = state.type === "leader" && commit >= state.readyIndex; // R5
    return isReady && peerTerm === term && hasQuorum(voters, (voter) => voter === id || voter === peer);
  }

  #grant(state: Leader): void {
    const { effects, commit, nowMs } = this.#replica;
    for (const grant of state.reads.take((round) => this.#hasQuorum(state, round))) {
      assert(
        grant.index === undefined || (state.readyIndex <= grant.index && grant.index <= commit),
        "R5: a read index of the own term",
        grant,
      );
      effects.grant(grant);
      state.askAllMs = state.reads.isWaiting ? nowMs + ASK_ALL_MS : Number.POSITIVE_INFINITY;
    }
  }

  #hasQuorum(state: Leader, round: number): boolean {
    const { voters, id } = this.#replica;
    return hasQuorum(voters, (voter) => voter === id || (state.progress.get(voter)?.round ?? 0) >= round);
  }
}
