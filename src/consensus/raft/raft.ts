/**
 * Raft as a deterministic state machine: one input in, its effects out.
 * Source  Ongaro & Ousterhout 2014 ("the paper"); Ongaro 2014 ("the thesis"): pre-vote 9.6, check-quorum and ReadIndex
 *         6.4, leases 6.4.1, joint consensus 4.3, learners 4.2.1, transfer 3.10, the leader's disk write in parallel
 *         10.2.1.
 * Owns    dispatching inputs to the components, and the interface to the host.
 * Leaves  everything else to the components. Each maintains the invariants that its header states:
 *
 * raft/one-vote-per-term `replica.ts`               at most one leader per term: the term, vote and role; elections are
 *   in `election.ts`
 * raft/durable-before-send `step-effects.ts`          what must be durable before it is sent; `durability.ts` holds the
 *   messages
 * raft/commit-own-term `leader-replication.ts`    commit by counting replicas; also proposals and follower responses
 * raft/keep-committed `replica.ts`               no committed entry is removed; `follower-replication.ts` accepts
 *   entries
 * raft/read-index `linearizable-reads.ts`    linearizable reads and leases; the queue is `read-queue.ts`
 * raft/one-change-at-a-time `membership.ts`            one membership change at a time; `replicator.ts` and
 *   `progress.ts` send to the members
 * raft/damaged-no-vote `election.ts`              no vote while entries are lost; `follower-replication.ts` ends the
 *   repair
 * raft/apply-durable `replica.ts`               which entries the host may apply
 * raft/blank-voter `election.ts`              a bootstrap member with an empty log may have lost its disk
 */
import { assert } from "../../base/assert.ts";
import { BytesError } from "../../base/bytes.ts";
import type { LogIndex, NodeId, Term } from "../../base/ids.ts";
import { hasOneVoter } from "../contract/configuration.ts";
import type {
  ConsensusCore,
  CoreOptions,
  CoreStatus,
  Effects,
  Input,
  LogStart,
  Recovered,
  Role,
} from "../contract/core.ts";
import { mayCampaign } from "../contract/election.ts";
import { isLeap, termRejected } from "../contract/term-leap.ts";
import { Election } from "./election.ts";
import { FollowerReplication } from "./follower-replication.ts";
import { LeaderReplication } from "./leader-replication.ts";
import { LeadershipTransfer } from "./leadership-transfer.ts";
import { LinearizableReads } from "./linearizable-reads.ts";
import { Membership } from "./membership.ts";
import { decodeRaftMessage, type RaftMessage } from "./messages.ts";
import { recoverState } from "./recovery.ts";
import { Replica } from "./replica.ts";
import { Replicator } from "./replicator.ts";

const NO_NODES: readonly NodeId[] = [];

/** Creates a core from what the disk holds. See `CoreFactory`. */
export function recoverRaft(options: CoreOptions, recovered: Recovered, nowMs: number): Raft {
  return new Raft(options, recovered, nowMs);
}

export class Raft implements ConsensusCore {
  readonly #replica: Replica;
  readonly #replicator: Replicator;
  readonly #election: Election;
  readonly #followerReplication: FollowerReplication;
  readonly #leaderReplication: LeaderReplication;
  readonly #reads: LinearizableReads;
  readonly #membership: Membership;
  readonly #transfer: LeadershipTransfer;

  constructor(options: CoreOptions, recovered: Recovered, nowMs: number) {
    assert(options.leaseMs < options.electionMs, "a lease must be shorter than an election timeout", options);
    const replica = new Replica(options, recoverState(options.id, recovered), nowMs);
    replica.abstains = recovered.abstains === true;
    const replicator = new Replicator(replica);
    const transfer = new LeadershipTransfer(replica, replicator);
    this.#replica = replica;
    this.#replicator = replicator;
    this.#transfer = transfer;
    this.#reads = new LinearizableReads(replica, replicator);
    this.#membership = new Membership(replica, replicator, transfer);
    this.#election = new Election(replica, replicator);
    this.#followerReplication = new FollowerReplication(replica);
    this.#leaderReplication = new LeaderReplication(replica, {
      replicator,
      transfer,
      reads: this.#reads,
      membership: this.#membership,
    });
  }

  // ---------------------------------------------------------------- what the host sees

  get role(): Role {
    return this.#replica.role;
  }

  get term(): Term {
    return this.#replica.term;
  }

  get leader(): NodeId | undefined {
    return this.#replica.leader;
  }

  get commit(): LogIndex {
    return this.#replica.commit;
  }

  get acceptsProposals(): true {
    return true;
  }

  get snapshotsFrom(): "leader" {
    return "leader";
  }

  get deadlineMs(): number {
    const { state } = this.#replica;
    if (state.type !== "leader") return mayCampaign(this.#replica) ? state.deadlineMs : Number.POSITIVE_INFINITY;
    return Math.min(
      state.heartbeatDueMs,
      state.commitDueMs,
      state.hedgeDueMs,
      state.requestAllMs,
      state.transfer?.deadlineMs ?? Number.POSITIVE_INFINITY,
    );
  }

  get restsUntilMs(): number {
    return this.#replica.restsUntilMs;
  }

  isLeap(theirs: Term): boolean {
    return isLeap(theirs, this.term);
  }

  startAt(index: LogIndex): LogStart | undefined {
    return this.#replica.log.startAt(index);
  }

  leaseHolds(nowMs: number): boolean {
    return this.#reads.leaseHolds(nowMs);
  }

  leadsWith(peer: NodeId, term: number): boolean {
    return this.#reads.leadsWith(peer, term);
  }

  status(): CoreStatus {
    const { role, term, leader, commit, configuration, log, state, isDamaged } = this.#replica;
    const peers = [];
    if (state.type === "leader") {
      for (const [peer, p] of state.progress) {
        peers.push({ peer, match: p.match, state: p.state, lastContactMs: p.respondedMs });
      }
    }
    return {
      role,
      term,
      leader,
      commit,
      last: log.lastIndex,
      first: log.firstIndex,
      configuration,
      configurationIndex: log.configurationIndex,
      uncommitted: { entries: log.lastIndex - commit, bytes: state.type === "leader" ? state.uncommittedBytes : 0 },
      peers,
      damaged: isDamaged,
    };
  }

  // ---------------------------------------------------------------- one step

  step(input: Input, nowMs: number): Effects {
    const replica = this.#replica;
    assert(nowMs >= replica.nowMs, "time never goes back", { nowMs, before: replica.nowMs });
    replica.nowMs = nowMs;
    switch (input.type) {
      case "tick":
        this.#tick();
        break;
      case "message":
        this.#receive(input.from, input.frame, input.isForeign === true);
        break;
      case "propose":
        this.#leaderReplication.propose(input.body, input.bodyCrc, input.waiting ?? NO_NODES);
        break;
      case "read":
        this.#reads.read(input.context, input.from);
        break;
      case "durable":
        this.#durable(input.ticket);
        break;
      case "change":
        this.#membership.change(input.members, input.quorums);
        break;
      case "transfer":
        this.#transfer.transfer(input.to);
        break;
      case "peer-lost":
        if (replica.state.type === "leader") this.#leaderReplication.peerLost(replica.state, input.peer);
        else this.#election.peerLost(input.peer);
        break;
      case "replaced":
        this.#replaced();
        break;
      case "disk":
        this.#disk(input.stalled);
        break;
      case "current":
        replica.abstains = false;
        break;
      case "trim":
        // A lazy follower would otherwise need a snapshot.
        if (replica.state.type === "leader") this.#replicator.releaseBatch(replica.state);
        replica.log.trim(input.start);
        break;
      case "installed":
        this.#followerReplication.installed(input.start);
        break;
      case "sending":
        if (replica.state.type === "leader") this.#leaderReplication.sending(replica.state, input.to);
        break;
      case "snapshot-sent":
        this.#leaderReplication.snapshotSent(input.peer, input.index, input.ok);
        break;
    }
    this.#membership.announce();
    return replica.effects.take(replica.durability, replica.log.lastIndex, replica.takeCommitted());
  }

  #tick(): void {
    const { state } = this.#replica;
    if (state.type === "leader") this.#leaderReplication.tick(state, this.deadlineMs);
    else this.#election.tick();
  }

  #receive(from: NodeId, frame: Uint8Array, isForeign: boolean): void {
    let message: RaftMessage;
    try {
      message = decodeRaftMessage(frame);
    } catch (error) {
      if (!(error instanceof BytesError)) throw error;
      this.#replica.effects.ignore(from, "unreadable", error.message);
      return;
    }
    const { term, effects } = this.#replica;
    if (isLeap(message.term, term)) return effects.emit(termRejected(from, message.term, term));
    switch (message.type) {
      case "append":
        this.#followerReplication.append(from, message);
        return;
      case "heartbeat":
        this.#followerReplication.heartbeat(from, message);
        return;
      case "vote":
        this.#election.vote(from, message);
        return;
      case "vote-response":
        if (!isForeign) this.#election.voteResponse(from, message);
        else this.#replica.effects.ignore(from, message.type, "another data directory under a member's id");
        return;
      case "append-response":
        this.#leaderReplication.appendResponse(from, message, isForeign);
        return;
      case "heartbeat-response":
        this.#leaderReplication.heartbeatResponse(from, message, isForeign);
        return;
      case "timeout-now":
        this.#election.timeoutNow(message.term);
        return;
    }
  }

  /** A disk write is complete. Sends the messages that waited for it, unless their term or candidacy has ended. */
  #durable(ticket: number): void {
    const replica = this.#replica;
    const done = replica.durability.complete(ticket);
    for (const { to, message } of done.released) {
      if (message.term !== replica.term) continue;
      if (message.type === "vote" && replica.state.type !== "candidate") continue;
      replica.effects.release(to, message);
    }
    if (done.votes.length > 0) this.#election.ownVoteDurable(done.votes);
    if (replica.state.type === "leader") this.#leaderReplication.advanceCommit(replica.state);
  }

  /** raft/damaged-no-vote: another data directory had this id, so this node must not win an election. */
  #replaced(): void {
    const replica = this.#replica;
    replica.isReplaced = true;
    const { type } = replica.state;
    if ((type === "pre-candidate" || type === "candidate") && replica.isForeign) {
      replica.becomeFollower(replica.term, undefined, "another data directory had this id");
    }
  }

  /**
   * A leader with a stalled disk would block the group, so it resigns. A sole voter stays: no other node could replace
   * it, and the leader-only in-memory state of the layers above, such as row locks, would be lost on each slow write.
   */
  #disk(stalled: boolean): void {
    const replica = this.#replica;
    const { state } = replica;
    replica.isStalled = stalled;
    if (stalled && state.type === "leader" && !hasOneVoter(replica.configuration))
      this.#transfer.resign(state, "the disk has stalled");
    if (!stalled && state.type === "follower") state.deadlineMs = replica.nowMs + replica.drawTimeoutMs();
  }
}
