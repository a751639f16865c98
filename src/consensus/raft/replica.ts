/**
 * The state of one replica, and the only functions that change it: term, vote, role and commit index.
 * Source  Ongaro & Ousterhout 2014, figure 2 (state).
 * Owns    term, vote, role, commit index, and the index up to which entries were returned for applying.
 * Leaves  the reasons for a change to `election.ts`, `follower-replication.ts` and `leader-replication.ts`; the log to
 *         `log.ts`.
 *
 * raft/one-vote-per-term. A term has at most one leader. For that a node gives one vote a term, and the vote is durable
 *     before it is sent.
 * raft/keep-committed. A leader never removes entries from its log, and no node removes a committed entry.
 * raft/apply-durable. Entries are returned for applying only when they are committed and durable on this node.
 */
import { assert } from "../../base/assert.ts";
import { type LogIndex, logIndex, type NodeId, type Term, term } from "../../base/ids.ts";
import { type Configuration, incomingVoters, isForeignDirectory, isVoter } from "../contract/configuration.ts";
import type { CoreOptions, LogStart, Role } from "../contract/core.ts";
import {
  BOOTSTRAP_INDEX,
  type Eligibility,
  electionTimeoutMs,
  firstTimeoutMs,
  hasVote,
  LeaderMonitor,
  mayCampaign,
} from "../contract/election.ts";
import type { LogRecord } from "../contract/record.ts";
import { hasQuorum, type JointVoters } from "../quorum/quorum.ts";
import { Durability } from "./durability.ts";
import type { RaftLog } from "./log.ts";
import type { RecoveredState } from "./recovery.ts";
import type { Follower, RoleState } from "./roles.ts";
import { StepEffects } from "./step-effects.ts";
import { encodeVote, type VotedFor } from "./vote-record.ts";

const NOTHING: readonly never[] = [];

interface Voters extends JointVoters {
  readonly configuration: Configuration;
  readonly isSole: boolean;
}

export class Replica implements Eligibility {
  readonly options: CoreOptions;
  readonly id: NodeId;
  readonly log: RaftLog;
  readonly durability: Durability;
  readonly effects: StepEffects = new StepEffects();
  /** While the last leader may be alive, this node grants no vote and no pre-vote (thesis 4.2.3). */
  readonly leaderMonitor: LeaderMonitor;
  nowMs: number;
  /** As in `ConsensusCore`. */
  restsUntilMs: number = Number.NEGATIVE_INFINITY;
  isStalled = false;
  abstains = false;
  /** A peer has a different data directory on record for this id (raft/damaged-no-vote). */
  isReplaced = false;
  #term: Term;
  #votedFor: VotedFor;
  #isBlank: boolean;
  #damagedUpTo: LogIndex | undefined;
  #commit: LogIndex;
  /** The last entry that was returned for applying. */
  #delivered: LogIndex;
  #state: RoleState;
  /** The voters of the active configuration, cached so that they are not recomputed for every response. */
  #votersOf: Voters | undefined;

  constructor(options: CoreOptions, recovered: RecoveredState, nowMs: number) {
    this.options = options;
    this.id = options.id;
    this.nowMs = nowMs;
    this.log = recovered.log;
    this.#term = recovered.term;
    this.#votedFor = recovered.votedFor;
    this.#isBlank = recovered.isBlank;
    this.#damagedUpTo = recovered.damagedUpTo;
    this.#commit = recovered.log.start.index;
    this.#delivered = recovered.log.start.index;
    this.durability = new Durability(recovered.log.lastIndex);
    this.leaderMonitor = new LeaderMonitor(options, nowMs);
    const { start, lastIndex } = recovered.log;
    const isBootstrapped = start.index === BOOTSTRAP_INDEX && lastIndex === BOOTSTRAP_INDEX;
    const deadlineMs =
      nowMs + firstTimeoutMs(options, { self: options.id, voters: this.voters.incoming, isBootstrapped });
    this.#state = { type: "follower", leader: undefined, deadlineMs };
    if (recovered.isVoteUnwritten) this.#persistVote(); // the first step returns it, before any entry
  }

  // ---------------------------------------------------------------- state

  get state(): RoleState {
    return this.#state;
  }

  get role(): Role {
    if (this.#state.type === "follower" && !isVoter(this.configuration, this.id)) return "learner";
    return this.#state.type;
  }

  get term(): Term {
    return this.#term;
  }

  get votedFor(): VotedFor {
    return this.#votedFor;
  }

  get leader(): NodeId | undefined {
    if (this.#state.type === "leader") return this.id;
    return this.#state.type === "follower" ? this.#state.leader : undefined;
  }

  get commit(): LogIndex {
    return this.#commit;
  }

  /** raft/blank-voter: the log is empty and the node has never voted. A node whose disk was wiped looks the same. */
  get isBlank(): boolean {
    return this.#isBlank;
  }

  /** raft/damaged-no-vote: the highest index that this node may have acknowledged and then lost. */
  get damagedUpTo(): LogIndex | undefined {
    return this.#damagedUpTo;
  }

  get isDamaged(): boolean {
    return this.#damagedUpTo !== undefined;
  }

  /** raft/damaged-no-vote: see `isForeignDirectory`. */
  get isForeign(): boolean {
    return isForeignDirectory(this.configuration, this.id, this.options.incarnation ?? 0, this.isReplaced);
  }

  get hasVote(): boolean {
    const index = this.log.configurationIndex;
    const before = index > this.#commit ? this.log.configurationAt(logIndex(index - 1)) : undefined;
    return hasVote(this.id, this.configuration, before);
  }

  get configuration(): Configuration {
    return this.log.configuration;
  }

  get voters(): Voters {
    const { configuration } = this.log;
    if (this.#votersOf?.configuration !== configuration) {
      const voters = { incoming: incomingVoters(configuration), outgoing: configuration.outgoing };
      this.#votersOf = { ...voters, configuration, isSole: hasQuorum(voters, (id) => id === this.id) };
    }
    return this.#votersOf;
  }

  /** True if this node is a quorum on its own. */
  get isSoleVoter(): boolean {
    return this.voters.isSole;
  }

  otherVoters(): readonly NodeId[] {
    const { incoming, outgoing } = this.voters;
    return [...new Set([...incoming, ...outgoing])].filter((id) => id !== this.id);
  }

  drawTimeoutMs(nextInMs?: number): number {
    return electionTimeoutMs(this.options, nextInMs);
  }

  /** Notes when a resting leader's next heartbeat is due. Undefined: the leader does not rest. */
  expectHeartbeat(dueMs: number | undefined): void {
    this.restsUntilMs = (dueMs ?? Number.NEGATIVE_INFINITY) + this.options.heartbeatMs;
  }

  // ---------------------------------------------------------------- term, vote, role

  /** All role transitions go through here. */
  enter(state: RoleState, why: string): void {
    if (this.#state.type === "leader") {
      for (const context of this.#state.reads.drain()) this.effects.grant({ context, index: undefined });
    }
    this.#state = state;
    this.expectHeartbeat(undefined);
    this.effects.emit({ type: "role", role: this.role, term: this.#term, leader: this.leader, why });
  }

  becomeFollower(newTerm: Term, leader: NodeId | undefined, why: string): void {
    assert(newTerm >= this.#term, "raft/one-vote-per-term: terms never fall", { newTerm, term: this.#term });
    if (newTerm > this.#term) {
      this.#setTerm(newTerm);
      this.#persistVote();
    }
    this.enter({ type: "follower", leader, deadlineMs: this.nowMs + this.drawTimeoutMs() }, why);
  }

  /** Begins the next term with a vote for itself, which counts when it is durable. */
  becomeCandidate(why: string): void {
    assert(mayCampaign(this), "raft/damaged-no-vote: only a node that lost nothing campaigns", {
      damagedUpTo: this.#damagedUpTo,
    });
    this.#setTerm(term(this.#term + 1));
    this.#castVote(this.id);
    this.enter({ type: "candidate", votes: new Map(), deadlineMs: this.nowMs + this.drawTimeoutMs() }, why);
  }

  /** Gives this term's vote to a candidate. If that candidate has it already, nothing is written. */
  voteFor(candidate: NodeId, follower: Follower): void {
    assert(this.#state === follower, "raft/one-vote-per-term: only a follower votes for another", {
      role: this.#state.type,
    });
    assert(this.#damagedUpTo === undefined, "raft/damaged-no-vote: a damaged node does not vote", {
      upTo: this.#damagedUpTo,
    });
    if (this.#votedFor === undefined) this.#castVote(candidate);
    assert(this.#votedFor === candidate, "raft/one-vote-per-term: one vote a term", {
      term: this.#term,
      before: this.#votedFor,
      candidate,
    });
  }

  #castVote(candidate: NodeId): void {
    assert(this.#votedFor === undefined, "raft/one-vote-per-term: one vote a term", {
      term: this.#term,
      before: this.#votedFor,
      candidate,
    });
    this.#votedFor = candidate;
    this.#isBlank = false;
    this.#persistVote();
  }

  #setTerm(newTerm: Term): void {
    this.#term = newTerm;
    this.#votedFor = undefined;
  }

  #persistVote(): void {
    const vote = { term: this.#term, votedFor: this.#votedFor, isBlank: this.#isBlank };
    this.effects.persist(encodeVote(vote, this.options.crc32));
  }

  // ---------------------------------------------------------------- log and commit index

  /** Appends an entry from the leader. */
  append(entry: LogRecord): void {
    this.log.push(entry);
    this.#isBlank = false;
    this.effects.persist(entry);
  }

  /** Removes `from` and everything above it, because the leader's log differs there. */
  truncate(from: LogIndex): void {
    assert(from > this.#commit, "raft/keep-committed: a committed entry is never truncated", {
      index: from,
      commit: this.#commit,
    });
    assert(this.#state.type !== "leader", "raft/keep-committed: a leader never truncates its own log", { index: from });
    this.effects.emit({ type: "truncated", from, to: this.log.lastIndex });
    this.log.truncate(from);
    this.durability.truncate(from);
  }

  /** Replaces the log by a snapshot that ends at `start`, which is durable and committed. */
  resetTo(start: LogStart): void {
    assert(start.index > this.#commit, "raft/keep-committed: nothing committed is replaced", {
      start: start.index,
      commit: this.#commit,
    });
    assert(this.#state.type !== "leader", "raft/keep-committed: a leader never truncates its own log", {
      start: start.index,
    });
    this.log.reset(start);
    this.#isBlank = false;
    this.durability.reset(start.index);
    this.#commit = start.index;
    this.#delivered = start.index;
  }

  commitUpTo(index: LogIndex): void {
    if (index <= this.#commit) return;
    assert(index <= this.log.lastIndex, "raft/keep-committed: what is committed is in the log");
    const state = this.#state;
    if (state.type === "leader") {
      for (let i = this.#commit + 1; i <= index; i++) {
        state.uncommittedBytes -= this.log.entry(logIndex(i))?.body.length ?? 0;
      }
      if (state.uncommittedBytes < 0) state.uncommittedBytes = 0; // entries of earlier terms are not counted in it
    }
    this.#commit = index;
  }

  /** A snapshot has brought the state machine to `index`, so entries up to there need not be applied. */
  skipTo(index: LogIndex): void {
    if (index > this.#delivered) this.#delivered = index;
  }

  /** raft/apply-durable: the entries that can be applied now. Each is returned once. */
  takeCommitted(): readonly LogRecord[] {
    const upTo = logIndex(Math.min(this.#commit, this.durability.index));
    if (upTo <= this.#delivered) return NOTHING;
    const entries = this.log.slice(logIndex(this.#delivered + 1), upTo, Number.POSITIVE_INFINITY);
    assert(entries.length === upTo - this.#delivered, "raft/apply-durable: applied in order, without a gap");
    this.#delivered = upTo;
    return entries;
  }

  /** raft/damaged-no-vote: everything that was lost has been received again. */
  repaired(upTo: LogIndex): void {
    assert(
      this.#damagedUpTo !== undefined && upTo >= this.#damagedUpTo,
      "raft/damaged-no-vote: repaired as far as it was damaged",
      {
        upTo,
      },
    );
    this.effects.emit({ type: "repaired", upTo });
    this.#damagedUpTo = undefined;
  }

  /** The log has a new configuration, which takes effect now (raft/one-change-at-a-time). */
  emitConfiguration(): void {
    const { configuration } = this;
    this.effects.emit({ type: "configuration", configuration, index: this.log.configurationIndex, committed: false });
  }
}
