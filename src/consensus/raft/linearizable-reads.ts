/**
 * Linearizable reads: when the leader may serve a read from its own state, although other nodes may have elected a new
 * leader.
 * Source  Ongaro 2014, sections 6.4 (ReadIndex) and 6.4.1 (leases).
 * Owns    heartbeat rounds, and what a quorum's responses to a round prove.
 * Leaves  the queue of reads to `read-queue.ts`, sending to `replicator.ts`.
 *
 * raft/read-index. The leader grants a read index only after an entry of its own term is committed. A heartbeat round
 *     that began after the read arrived must confirm it, and a quorum must have acknowledged that round.
 *
 * Example of raft/read-index. Node 1 leads in term 3, but nodes 2 and 3 have elected node 2 in term 4 and committed x =
 * 2.
 *   A client reads x at node 1. The commit index of node 1 is 7, where x is 1. It starts round 12 and waits.
 *   Nodes 2 and 3 respond with term 4: node 1 steps down, and the client retries elsewhere.
 *   An old response to round 11, still in flight, must not confirm the read: it was sent before the election.
 *
 * A round for a read goes only to the followers that confirmed the last one, because any quorum suffices. If they do
 * not respond within `REQUEST_ALL_MS`, it goes to all voters (learners/not-in-reads). So do regular heartbeats, so the
 * fastest followers are continually reselected.
 *
 * A lease saves that round. Followers that acknowledged round 12 reject vote requests for longer than `leaseMs`
 * (election/lease-promise). So until `leaseMs` after the leader *sent* round 12 no other node can have been elected,
 * and the leader serves reads immediately. Counting from the arrival of the responses would be wrong: the followers'
 * timers started earlier.
 */
import { assert } from "../../base/assert.ts";
import type { NodeId } from "../../base/ids.ts";
import { Rotation } from "../../base/rotation.ts";
import { LEARNERS_PER_HEARTBEAT } from "../contract/learners.ts";
import { hasQuorum } from "../quorum/quorum.ts";
import type { Progress } from "./progress.ts";
import type { Replica } from "./replica.ts";
import type { Replicator } from "./replicator.ts";
import type { Leader } from "./roles.ts";

/** The extra latency of a read if a previously fast follower has stopped. */
const REQUEST_ALL_MS = 5;

export class LinearizableReads {
  readonly #replica: Replica;
  readonly #replicator: Replicator;
  readonly #idleLearners = new Rotation();

  constructor(replica: Replica, replicator: Replicator) {
    this.#replica = replica;
    this.#replicator = replicator;
  }

  read(context: number, from: NodeId | undefined): void {
    const { state, commit, effects, options } = this.#replica;
    if (state.type !== "leader") {
      effects.grant({ context, index: undefined });
      return;
    }
    if (commit < state.readyIndex) {
      state.reads.hold(context); // raft/read-index: we may not know yet everything that was committed
      return;
    }
    state.reads.add(context, commit);
    if (from !== undefined && (options.lazyMs ?? 0) > 0) this.#replicator.awaited(state, from, commit);
    const { voters, id, nowMs } = this.#replica;
    if (!hasQuorum(voters, (voter) => voter === id || state.progress.get(voter)?.isFast === true))
      return this.beginRound(state);
    state.reads.begin(nowMs);
    for (const [peer, p] of state.progress) {
      // The read may come from that follower, which must then apply up to the commit index.
      if (p.isFast || p.sentCommit < Math.min(commit, p.match)) this.#replicator.sendHeartbeat(state, peer, p);
    }
    state.requestAllMs = Math.min(state.requestAllMs, nowMs + REQUEST_ALL_MS);
    this.#grant(state);
  }

  /** The first entry of the leader's term is committed: the reads that waited for it can now be confirmed. */
  ownTermCommitted(state: Leader): void {
    state.reads.release(this.#replica.commit);
    this.beginRound(state);
    this.#replicator.sendCommitIndex(state, (p) => !p.isVoter);
  }

  /** The periodic round. It includes learners (learners/heartbeats-in-turn). */
  heartbeat(state: Leader): void {
    this.beginRound(state);
    const idle: [NodeId, Progress][] = [];
    for (const [peer, p] of state.progress) {
      if (p.isVoter) continue;
      if (p.state === "replicate" && p.match === this.#replica.log.lastIndex) idle.push([peer, p]);
      else this.#replicator.sendHeartbeat(state, peer, p);
    }
    for (const [peer, p] of this.#idleLearners.take(idle, LEARNERS_PER_HEARTBEAT))
      this.#replicator.sendHeartbeat(state, peer, p);
  }

  /** Starts a new heartbeat round. A voter that acknowledges it had not voted for a newer leader at that time. */
  beginRound(state: Leader): void {
    state.requestAllMs = Number.POSITIVE_INFINITY;
    state.reads.begin(this.#replica.nowMs);
    for (const [peer, p] of state.progress) if (p.isVoter) this.#replicator.sendHeartbeat(state, peer, p);
    this.#grant(state);
  }

  /** Handles a follower's response. `round` is the newest round that the leader had begun when it sent the request. */
  onResponse(state: Leader, p: Progress, round: number): void {
    p.lastContactMs = this.#replica.nowMs;
    p.respondedMs = this.#replica.nowMs;
    const wasOpen = round > p.round && !this.#hasQuorum(state, round);
    if (round > p.round) {
      p.round = round;
      if (wasOpen && this.#hasQuorum(state, round))
        for (const each of state.progress.values()) each.isFast = each.isVoter && each.round >= round;
      this.#grant(state);
    }
  }

  /** True if reads need no round. False for the rest of a term once the leader has asked a node to campaign. */
  leaseHolds(nowMs: number): boolean {
    const { options, state, commit, isSoleVoter } = this.#replica;
    if (state.type !== "leader" || commit < state.readyIndex) return false; // raft/read-index
    if (isSoleVoter) return true; // a round would be confirmed as soon as it begins
    if (options.leaseMs === 0 || state.transfer !== undefined || state.campaignRequested) return false;
    const confirmedMs = state.reads.confirmedSinceMs((round) => this.#hasQuorum(state, round));
    return confirmedMs !== undefined && nowMs < confirmedMs + options.leaseMs;
  }

  /** A message from `peer` with our term proves as much as its response to a round that began when it was sent. */
  leadsWith(peer: NodeId, peerTerm: number): boolean {
    const { state, commit, term, voters, id } = this.#replica;
    const isReady = state.type === "leader" && commit >= state.readyIndex; // raft/read-index
    return isReady && peerTerm === term && hasQuorum(voters, (voter) => voter === id || voter === peer);
  }

  #grant(state: Leader): void {
    const { effects, commit, nowMs } = this.#replica;
    for (const grant of state.reads.take((round) => this.#hasQuorum(state, round))) {
      assert(
        grant.index === undefined || (state.readyIndex <= grant.index && grant.index <= commit),
        "raft/read-index: a read index of the own term",
        grant,
      );
      effects.grant(grant);
      state.requestAllMs = state.reads.isWaiting ? nowMs + REQUEST_ALL_MS : Number.POSITIVE_INFINITY;
    }
  }

  #hasQuorum(state: Leader, round: number): boolean {
    const { voters, id } = this.#replica;
    return hasQuorum(voters, (voter) => voter === id || (state.progress.get(voter)?.round ?? 0) >= round);
  }
}
