/**
 * Elections: responses to vote requests, and the transition from follower to leader.
 * Source  Ongaro & Ousterhout 2014, section 5.2 (elections) and 5.4.1 (the candidate's log); Ongaro 2014, sections 9.6
 *         (pre-vote), 4.2.3 (a live leader is not disrupted) and 3.10 (an election that the leader requested).
 * Owns    votes for others, the candidate's two rounds (pre-vote and vote), the start of a leadership.
 * Leaves  timeouts and the sticky vote to `contract/election.ts`, the durable vote to `replica.ts`.
 *
 * raft/damaged-no-vote. A node that lost acknowledged entries neither votes nor campaigns until a leader has resent
 *     them. A node that lost its whole log does neither until the configuration names its new data directory.
 * raft/blank-voter. An initial member with an empty log that has never voted may have lost its disk, and with it any
 *     entries. Until a leader has sent it entries, it votes only for candidates whose log is empty too. That is enough
 *     to start a new group: at its first election all logs are empty. It also votes for a candidate whose configuration
 *     names this exact data directory, because the node then still has the directory with which it joined the group.
 *
 * Example of raft/damaged-no-vote. Entry 5 is committed on nodes 1 and 2; node 3 does not have it. The disk of node 2
 * corrupts the entry, and node 1 stops.
 *   Node 3 requests node 2's vote. Both logs end at 4, but node 2 rejects it: it may have acknowledged more.
 *   Node 1 comes back, wins the election and sends entry 5 to both. From now on node 2 votes again.
 * If node 2 had voted for node 3, the new leader would have overwritten the committed entry 5.
 */
import { assert } from "../../base/assert.ts";
import { logIndex, type NodeId, type Term, term } from "../../base/ids.ts";
import { findMember } from "../contract/configuration.ts";
import { earlyElectionDeadlineMs, type LeaderView, mayCampaign, rankAfter, wasPaused } from "../contract/election.ts";
import { RecordKind } from "../contract/record.ts";
import { jointVoteResult } from "../quorum/quorum.ts";
import type { VoteRequest, VoteResponse } from "./messages.ts";
import type { Progress } from "./progress.ts";
import { ReadQueue } from "./read-queue.ts";
import type { Replica } from "./replica.ts";
import type { Replicator } from "./replicator.ts";
import type { Candidate, Leader, PreCandidate } from "./roles.ts";

export class Election {
  readonly #replica: Replica;
  readonly #replicator: Replicator;

  constructor(replica: Replica, replicator: Replicator) {
    this.#replica = replica;
    this.#replicator = replicator;
  }

  // ---------------------------------------------------------------- voting

  vote(from: NodeId, request: VoteRequest): void {
    if (request.pre) this.#respondToPreVote(from, request);
    else this.#respondToVote(from, request);
  }

  /** Responds whether this node would vote for the candidate. The response is not binding. */
  #respondToPreVote(from: NodeId, request: VoteRequest): void {
    const replica = this.#replica;
    const granted = request.term > replica.term && !this.#leaderForbids() && this.#mayVoteFor(request);
    this.#respond(from, request, granted);
    if (!granted && (replica.options.lazyMs ?? 0) > 0) this.#campaignIfAhead(request);
  }

  /**
   * A lazy follower usually lacks entries, and cannot win. Its pre-vote then starts the campaign of one that has them.
   * With more than three voters several may have them, so they wait for a random time.
   */
  #campaignIfAhead({ lastTerm, lastIndex }: VoteRequest): void {
    const { state, log, options, voters, nowMs } = this.#replica;
    const isAhead = lastTerm === log.lastTerm && lastIndex < log.lastIndex;
    if (state.type !== "follower" || !isAhead || this.#leaderForbids()) return;
    const delayMs = voters.incoming.length > 3 ? options.random() * options.heartbeatMs : 0;
    state.deadlineMs = Math.min(state.deadlineMs, nowMs + delayMs);
  }

  #respondToVote(from: NodeId, request: VoteRequest): void {
    const replica = this.#replica;
    if (request.term > replica.term) {
      if (!request.transfer && this.#leaderForbids()) {
        replica.effects.ignore(from, "vote", "a live leader is known"); // thesis 4.2.3
        return;
      }
      replica.becomeFollower(request.term, undefined, "received a newer term");
    }
    const { state } = replica;
    const isFree = replica.votedFor === undefined || replica.votedFor === from; // raft/one-vote-per-term
    const granted = request.term === replica.term && isFree && state.type === "follower" && this.#mayVoteFor(request);
    if (granted) {
      replica.voteFor(from, state);
      state.deadlineMs = replica.nowMs + replica.drawTimeoutMs();
    }
    this.#respond(from, request, granted);
  }

  #respond(to: NodeId, request: VoteRequest, granted: boolean): void {
    const replica = this.#replica;
    const { pre, term: requestTerm } = request;
    replica.effects.sendAfterDurable(to, { type: "vote-response", term: replica.term, pre, granted, requestTerm });
  }

  #leaderForbids(): boolean {
    const replica = this.#replica;
    const view: LeaderView = { isLeader: replica.state.type === "leader", knowsLeader: replica.leader !== undefined };
    return replica.leaderMonitor.forbidsVote(replica.nowMs, view);
  }

  /**
   * True if this node may vote for a candidate with such a log (raft/damaged-no-vote, raft/blank-voter; paper 5.4.1: at
   * least as up to date as ours).
   */
  #mayVoteFor(request: VoteRequest): boolean {
    const replica = this.#replica;
    if (replica.isDamaged || replica.isForeign) return false; // raft/damaged-no-vote
    if (replica.abstains) return false;
    // raft/blank-voter
    if (replica.isBlank && request.lastIndex > 0 && !this.#namesThisDirectory(request)) return false;
    const { lastTerm, lastIndex } = replica.log;
    return request.lastTerm > lastTerm || (request.lastTerm === lastTerm && request.lastIndex >= lastIndex);
  }

  /** raft/blank-voter: true if the candidate's configuration names this exact data directory. */
  #namesThisDirectory({ boundTo }: VoteRequest): boolean {
    const own = this.#replica.options.incarnation ?? 0;
    return own !== 0 && boundTo === own;
  }

  // ---------------------------------------------------------------- campaigning

  /** Handles a tick on a node that is not the leader. */
  tick(): void {
    const replica = this.#replica;
    const { state, nowMs } = replica;
    if (state.type === "leader" || nowMs < state.deadlineMs || !mayCampaign(replica)) return;
    const isFollowing = state.type === "follower" && state.leader !== undefined;
    if (isFollowing && wasPaused(replica.options, { nowMs, dueMs: state.deadlineMs })) {
      state.deadlineMs = nowMs + replica.options.heartbeatMs;
      return;
    }
    this.#startPreVote(state.type === "follower" ? "election timeout" : "no majority in time");
  }

  /** The leader requests that this node campaign immediately (TimeoutNow). */
  timeoutNow(requestTerm: Term): void {
    const replica = this.#replica;
    if (requestTerm === replica.term && replica.state.type === "follower" && mayCampaign(replica)) {
      this.#campaign("leadership transfer", true);
    }
  }

  /** The connection to a peer broke. If that peer was the leader, an election is due soon. */
  peerLost(peer: NodeId): void {
    const replica = this.#replica;
    const { state, options } = replica;
    if (state.type !== "follower" || state.leader !== peer) return;
    const { incoming, outgoing } = replica.voters;
    const rank = rankAfter(peer, replica.id, [...incoming, ...outgoing]);
    const deadlineMs = earlyElectionDeadlineMs(options, { nowMs: replica.nowMs, deadlineMs: state.deadlineMs, rank });
    replica.enter({ type: "follower", leader: undefined, deadlineMs }, "the connection to the leader broke");
  }

  #startPreVote(why: string): void {
    const replica = this.#replica;
    const votes = new Map([[replica.id, true]]);
    const state: PreCandidate = { type: "pre-candidate", votes, deadlineMs: replica.nowMs + replica.drawTimeoutMs() };
    replica.enter(state, why);
    for (const peer of replica.otherVoters()) {
      replica.effects.sendNow(peer, this.#request(peer, term(replica.term + 1), { pre: true, transfer: false }));
    }
    this.#countPreVotes(state);
  }

  #campaign(why: string, transfer: boolean): void {
    const replica = this.#replica;
    replica.becomeCandidate(why);
    for (const peer of replica.otherVoters()) {
      // raft/one-vote-per-term
      replica.effects.sendAfterDurable(peer, this.#request(peer, replica.term, { pre: false, transfer }));
    }
  }

  #request(to: NodeId, requestTerm: Term, options: { readonly pre: boolean; readonly transfer: boolean }): VoteRequest {
    const { log, configuration } = this.#replica;
    const boundTo = findMember(configuration, to)?.incarnation ?? 0;
    return { type: "vote", term: requestTerm, ...options, lastIndex: log.lastIndex, lastTerm: log.lastTerm, boundTo };
  }

  // ---------------------------------------------------------------- counting votes

  voteResponse(from: NodeId, response: VoteResponse): void {
    const replica = this.#replica;
    if (response.term > replica.term && !(response.pre && response.granted)) {
      replica.becomeFollower(response.term, undefined, "received a newer term");
      return;
    }
    const { state } = replica;
    if (state.type === "pre-candidate" && response.pre && response.requestTerm === replica.term + 1) {
      state.votes.set(from, response.granted);
      this.#countPreVotes(state);
    } else if (state.type === "candidate" && !response.pre && response.requestTerm === replica.term) {
      state.votes.set(from, response.granted);
      this.#countVotes(state);
    }
  }

  /** raft/one-vote-per-term: a candidate counts its own vote only when it is durable. */
  ownVoteDurable(votes: readonly Term[]): void {
    const replica = this.#replica;
    const { state } = replica;
    if (state.type !== "candidate" || !votes.some((t) => t === replica.term)) return;
    state.votes.set(replica.id, true);
    this.#countVotes(state);
  }

  #countPreVotes(state: PreCandidate): void {
    const replica = this.#replica;
    switch (jointVoteResult(replica.voters, (id) => state.votes.get(id))) {
      case "won":
        if (mayCampaign(replica)) this.#campaign("pre-vote won", false); // the disk may have stalled in the meantime
        return;
      case "lost":
      case "pending":
        return; // wait for the deadline: a voter that rejected may grant soon
    }
  }

  #countVotes(state: Candidate): void {
    const replica = this.#replica;
    switch (jointVoteResult(replica.voters, (id) => state.votes.get(id))) {
      case "won":
        this.#becomeLeader([...state.votes.values()].filter(Boolean).length);
        return;
      case "lost":
        replica.becomeFollower(replica.term, undefined, "the vote was lost");
        return;
      case "pending":
        return;
    }
  }

  #becomeLeader(votes: number): void {
    const replica = this.#replica;
    const { options, voters } = replica;
    assert(replica.votedFor === replica.id, "raft/one-vote-per-term: a leader has its own vote", {
      votedFor: replica.votedFor,
    });
    const state: Leader = {
      type: "leader",
      progress: new Map<NodeId, Progress>(),
      reads: new ReadQueue(),
      readyIndex: logIndex(replica.log.lastIndex + 1),
      heartbeatDueMs: replica.nowMs + options.heartbeatMs,
      rest: { workedMs: replica.nowMs, round: 0, untilMs: Number.NEGATIVE_INFINITY, addedMs: 0 },
      commitDueMs: Number.POSITIVE_INFINITY,
      requestAllMs: Number.POSITIVE_INFINITY,
      releasedIndex: replica.log.lastIndex,
      batchDueMs: 0,
      batchBytes: 0,
      hedgeDueMs: Number.POSITIVE_INFINITY,
      transfer: undefined,
      campaignRequested: false,
      uncommittedBytes: 0,
    };
    replica.enter(state, `${votes} votes of ${voters.incoming.length}`);
    this.#replicator.updatePeers(state);
    const empty = new Uint8Array(0);
    this.#replicator.appendOwn(state, RecordKind.noop, empty, options.crc32(empty));
  }
}
