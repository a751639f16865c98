/**
 * Multi-Paxos as a deterministic state machine, with the same contract as Raft.
 * Source  Lamport 2001, "Paxos made simple"; Howard et al. 2016 (flexible quorums); Ng et al. 2023, Omni-Paxos, section
 *         4 (only a quorum-connected node leads); Ongaro 2014, sections 3.10, 6.4 and 9.6 (transfer, reads, pre-vote).
 * Owns    roles, elections, and dispatching inputs to components.
 * Leaves  promises and slots to `replica.ts`, missing values to `catch-up.ts`, phase 1 to `candidacy.ts` and
 *         `phase-one.ts`, phase 2 and reads to `leadership.ts` and `read-queue.ts`, members to `membership.ts`,
 *         responses to `responder.ts`.
 *
 * The term of the contract is a ballot (`ballot.ts`).
 *
 * paxos/one-leader-per-ballot. A ballot has at most one leader. It names its proposer, which promises the ballot to
 *     itself, durably, before it sends any request, and never reuses it.
 */
import { assert, unreachable } from "../../base/assert.ts";
import type { LogIndex, NodeId, Term } from "../../base/ids.ts";
import { hasOneVoter, incomingVoters, mayLead } from "../contract/configuration.ts";
import type {
  ConsensusCore,
  CoreOptions,
  CoreStatus,
  Effects,
  Input,
  LogStart,
  Recovered,
  RejectionReason,
  Role,
} from "../contract/core.ts";
import {
  BOOTSTRAP_INDEX,
  earlyElectionDeadlineMs,
  electionTimeoutMs,
  firstTimeoutMs,
  LeaderMonitor,
  mayCampaign,
  rankAfter,
  wasPaused,
} from "../contract/election.ts";
import { Announcer } from "./announcer.ts";
import { type Ballot, ballotAbove, eraOf, isBallotLeap, isChosenBallot, NO_BALLOT } from "./ballot.ts";
import { Candidacy } from "./candidacy.ts";
import { CatchUp } from "./catch-up.ts";
import { readIncoming } from "./incoming-message.ts";
import { Leadership } from "./leadership.ts";
import { Membership } from "./membership.ts";
import type { PaxosMessage } from "./messages.ts";
import { PreVote } from "./pre-vote.ts";
import { Replica } from "./replica.ts";
import { Responder, type RoleControl } from "./responder.ts";
import { dueMs, type Follower, type RoleState, reportedBallot, statusOf } from "./roles.ts";
import type { PaxosTraits } from "./traits.ts";

type Of<Type extends PaxosMessage["type"]> = Extract<PaxosMessage, { readonly type: Type }>;

/** Phase 1 may take long to fetch missing values. Voters that promised wait as long as the candidate is alive. */
const PHASE_ONE_TIMEOUTS = 10;
const NO_NODES: readonly NodeId[] = [];

export class Paxos implements ConsensusCore {
  readonly #options: CoreOptions;
  readonly #id: NodeId;
  readonly #replica: Replica;
  readonly #catchUp: CatchUp;
  readonly #leaderMonitor: LeaderMonitor;
  readonly #responder: Responder;
  readonly #announcer: Announcer;
  readonly #acceptorOnly: boolean;
  #state: RoleState;
  #nowMs: number;
  #isStalled = false;
  #abstains: boolean;
  #attempts = 0;
  /** The highest ballot that this node has seen in an era that it had reached. Its next attempt uses a higher one. */
  #seen: Ballot = NO_BALLOT;

  constructor(options: CoreOptions, recovered: Recovered, nowMs: number, traits: PaxosTraits) {
    this.#options = options;
    this.#id = options.id;
    this.#nowMs = nowMs;
    this.#abstains = recovered.abstains === true;
    this.#acceptorOnly = traits.acceptorOnly;
    this.#replica = new Replica(options, recovered, nowMs, traits);
    this.#catchUp = new CatchUp(this.#replica);
    this.#announcer = new Announcer(this.#replica);
    this.#leaderMonitor = new LeaderMonitor(options, nowMs);
    this.#responder = new Responder(this.#replica, this.#catchUp, this.#leaderMonitor, this.#roles());
    const { start, records } = recovered;
    const voters = this.#replica.isVoter ? incomingVoters(this.#replica.configuration) : [];
    const isBootstrapped = start.index === BOOTSTRAP_INDEX && records.length === 0;
    const timeoutMs = firstTimeoutMs(options, { self: options.id, voters, isBootstrapped });
    this.#state = this.#follower(undefined, this.#replica.promised, nowMs + timeoutMs);
  }

  // ---------------------------------------------------------------- what the host sees

  get role(): Role {
    if (this.#state.type === "follower" && !this.#replica.isVoter) return "learner";
    return this.#state.type;
  }

  get term(): Term {
    return reportedBallot(this.#state, this.#replica.promised);
  }

  get leader(): NodeId | undefined {
    if (this.#state.type === "leader") return this.#id;
    return this.#state.type === "follower" ? this.#state.leader : undefined;
  }

  get commit(): LogIndex {
    return this.#replica.log.chosen;
  }

  get acceptsProposals(): boolean {
    return this.#state.type !== "leader" || !this.#state.leadership.isBusy;
  }

  /** All chosen logs are equal, and a new era may need a snapshot before any of its voters can lead. */
  get snapshotsFrom(): "anyone" {
    return "anyone";
  }

  get deadlineMs(): number {
    const isIdle = this.#state.type === "follower" || this.#state.type === "pre-candidate";
    return dueMs(this.#state, isIdle && !this.#mayCampaign && !this.#mayAnnounce); // read several times per step
  }

  isLeap(theirs: Term): boolean {
    return isChosenBallot(theirs) || isBallotLeap(theirs, this.#replica.promised); // no entry has a chosen ballot
  }

  startAt(index: LogIndex): LogStart | undefined {
    return this.#replica.log.startAt(index);
  }

  /** Never: a lease needs a leader that has every committed entry from the start, as in Raft. */
  leaseHolds(_nowMs: number): boolean {
    return false;
  }

  status(): CoreStatus {
    const { role, term, leader } = this;
    const needsSnapshot = (id: NodeId): boolean => this.#responder.needsSnapshot(id);
    return { role, term, leader, ...statusOf(this.#state, this.#replica, needsSnapshot) };
  }

  // ---------------------------------------------------------------- one step

  step(input: Input, nowMs: number): Effects {
    assert(nowMs >= this.#nowMs, "time never goes back", { nowMs, before: this.#nowMs });
    this.#nowMs = nowMs;
    this.#replica.nowMs = nowMs;
    this.#dispatch(input);
    this.#advanceRole();
    this.#replica.appendChosenRecord();
    return this.#replica.out.finish(() => this.#replica.takeCommitted());
  }

  #dispatch(input: Input): void {
    const state = this.#state;
    switch (input.type) {
      case "tick":
        return this.#tick();
      case "message":
        return this.#receive(input.from, input.frame, input.isForeign === true);
      case "propose":
        if (state.type === "leader")
          state.leadership.proposeCommand(input.body, input.bodyCrc, input.waiting ?? NO_NODES);
        else this.#reject("not-leader");
        return;
      case "read":
        if (state.type === "leader") state.leadership.read(input.context);
        else this.#replica.out.grant({ context: input.context, index: undefined });
        return;
      case "durable":
        this.#replica.out.complete(input.ticket, (message) => this.#isObsolete(message));
        this.#replica.reportMoved();
        if (state.type === "leader") state.leadership.durable();
        return;
      case "change":
        if (state.type === "leader") state.membership.change(input.members, input.quorums);
        else this.#reject("not-leader");
        return;
      case "transfer":
        if (state.type === "leader") state.membership.transfer(input.to);
        else this.#reject("not-leader");
        return;
      case "peer-lost":
        return this.#peerLost(input.peer);
      case "replaced":
        return this.#replaced();
      case "disk":
        return this.#disk(input.stalled);
      case "current":
        this.#abstains = false;
        return;
      case "trim":
        return this.#replica.trim(input.start);
      case "installed":
        // Its transfer may have begun before this node was elected. Everything that this node proposes lies below it.
        if (state.type === "leader" && input.start.index > this.commit) {
          this.#becomeFollower(undefined, "a snapshot was installed");
        }
        if (this.#replica.installed(input.start)) this.#catchUp.restart();
        return;
      case "sending":
        this.#replica.sendingTo = input.to;
        return;
      case "snapshot-sent":
        return this.#responder.snapshotEnded(input.peer);
      default:
        return unreachable(input);
    }
  }

  /** True if a message that waited for the disk has become obsolete. */
  #isObsolete(message: PaxosMessage): boolean {
    if (message.type !== "prepare") return false;
    return this.#state.type !== "candidate" || this.#state.candidacy.ballot !== message.ballot;
  }

  // ---------------------------------------------------------------- time

  #tick(): void {
    const state = this.#state;
    const isLate = wasPaused(this.#options, { nowMs: this.#nowMs, dueMs: this.deadlineMs });
    switch (state.type) {
      case "leader":
        state.leadership.tick(isLate);
        if (this.#state === state) state.membership.advance();
        return;
      case "candidate":
        if (this.#nowMs >= state.deadlineMs) this.#becomeFollower(undefined, "phase 1 took too long");
        else state.candidacy.tick();
        return;
      case "follower":
      case "pre-candidate":
        if (this.#nowMs < state.deadlineMs) return;
        if (!this.#mayCampaign) return this.#announce();
        if (isLate && state.type === "follower" && state.leader !== undefined) {
          state.deadlineMs = this.#nowMs + this.#options.heartbeatMs;
          return;
        }
        this.#startPreVote(state.type === "follower" ? "election timeout" : "no quorum in time");
    }
  }

  get #mayCampaign(): boolean {
    if (this.#acceptorOnly || this.#abstains) return false;
    const { isVoter, isDamaged, isForeign: isUnbound } = this.#replica;
    if (!isVoter || this.#replica.isAcceptor) return false; // an acceptor has no state to lead with
    return mayCampaign({ hasVote: true, isDamaged, isForeign: isUnbound, isStalled: this.#isStalled });
  }

  get #mayAnnounce(): boolean {
    return this.#announcer.isNeeded(this.leader !== undefined);
  }

  #announce(): void {
    if (!this.#mayAnnounce) return;
    const deadlineMs = this.#announcer.announce();
    if (this.#state.type === "follower") this.#state.deadlineMs = deadlineMs;
    else this.#enter(this.#follower(undefined, this.#replica.promised, deadlineMs), "no voter any more");
  }

  #drawDeadline(): number {
    return this.#nowMs + electionTimeoutMs(this.#options);
  }

  // ---------------------------------------------------------------- messages

  #receive(from: NodeId, frame: Uint8Array, isForeign: boolean): void {
    const { promised: own, out } = this.#replica;
    const message = readIncoming(frame, { from, own, emit: (event) => out.emit(event) });
    if (message === undefined) return;
    if (this.#abstains && (message.type === "pre-vote" || message.type === "prepare"))
      return this.#ignore(from, message.type, "this may be an old copy");
    const state = this.#state;
    switch (message.type) {
      case "pre-vote":
        return this.#responder.preVote(from, message, isForeign);
      case "prepare":
        return this.#responder.prepare(from, message, isForeign);
      case "accept":
        return this.#responder.accept(from, message);
      case "heartbeat":
        return this.#responder.heartbeat(from, message);
      case "fetch-chosen":
        if (state.type === "leader") state.leadership.requestedChosen(from, message.after, isForeign);
        return this.#responder.sendChosen(from, message);
      case "chosen-values":
        if (state.type !== "leader") this.#catchUp.learn(from, message); // a leader learns from its own phase 2
        return;
      case "move-start":
        if (isForeign) return this.#ignore(from, "move-start", "another data directory under a member's id");
        return this.#responder.moveStart(from, message);
      case "offer-start":
        return this.#catchUp.offered(from, message);
      case "fetch-accepted":
        return this.#responder.sendAccepted(from, message);
      case "rejection":
        return this.#onRejection(from, message);
      case "timeout-now":
        if (state.type !== "follower" || state.leader !== from || state.ballot !== message.ballot) return;
        if (this.#mayCampaign) this.#campaign("leadership transfer", true);
        return;
      case "pre-vote-response":
      case "promise":
      case "accepted-values":
      case "accepted":
      case "heartbeat-response":
        if (isForeign) return this.#ignore(from, message.type, "another data directory under a member's id");
        return this.#onResponse(from, message);
    }
  }

  /** Responses count only from the configured data directory, and only for the ballot of the request. */
  #onResponse(
    from: NodeId,
    message: Of<"pre-vote-response" | "promise" | "accepted-values" | "accepted" | "heartbeat-response">,
  ): void {
    const state = this.#state;
    switch (message.type) {
      case "pre-vote-response":
        return this.#preVoteResponse(from, message);
      case "promise":
        if (state.type === "candidate") state.candidacy.promised(from, message);
        return;
      case "accepted-values":
        if (state.type === "candidate") state.candidacy.fetched(message);
        return;
      case "accepted":
      case "heartbeat-response":
        if (state.type === "leader") state.leadership.onResponse(from, message);
    }
  }

  #onRejection(from: NodeId, message: Of<"rejection">): void {
    this.#see(message.promised);
    this.#catchUp.fetch(from, message.chosen);
    const state = this.#state;
    const isMine = (state.type === "candidate" || state.type === "leader") && this.term === message.ballot;
    if (!isMine) return;
    if (message.why === "behind" && message.chosen > this.commit) this.#becomeFollower(undefined, "behind others");
    // A damaged node may keep a promise of an era whose stop entry it has lost. If no other node knows that the entry
    // was chosen, a leader of this era must choose it again. So such a promise deposes no leader.
    const isOvertaken = message.promised > message.ballot && eraOf(message.promised) === eraOf(message.ballot);
    if (message.why === "promised" && isOvertaken) this.#becomeFollower(undefined, "a higher ballot was promised");
  }

  /** A ballot of a later era would hide the highest one of this era, which the next attempt must exceed. */
  #see(promised: Ballot): void {
    if (promised > this.#seen && eraOf(promised) <= this.#replica.log.era) this.#seen = promised;
  }

  // ---------------------------------------------------------------- elections

  #preVoteResponse(from: NodeId, message: Of<"pre-vote-response">): void {
    this.#see(message.promised);
    this.#catchUp.fetch(from, message.chosen);
    const state = this.#state;
    if (state.type !== "pre-candidate") return;
    state.preVote.onResponse(from, message);
    if (state.preVote.isWon) this.#campaign("pre-vote won", false);
  }

  #startPreVote(why: string): void {
    const preVote = new PreVote(this.#replica, ++this.#attempts);
    this.#enter({ type: "pre-candidate", preVote, deadlineMs: this.#drawDeadline() }, why);
    if (preVote.isWon) this.#campaign("pre-vote won", false);
  }

  #campaign(why: string, transfer: boolean): void {
    const replica = this.#replica;
    const { era } = replica.log;
    const seen = this.#seen > replica.promised ? this.#seen : replica.promised;
    const ballot = eraOf(seen) > era ? undefined : ballotAbove(seen, era, this.#id);
    if (ballot === undefined) return this.#becomeFollower(undefined, "no ballot is left in this era");
    // paxos/damaged-is-mute: a pre-candidate catches up, and may learn that its id belongs to another data directory.
    if (replica.isMute) return this.#becomeFollower(undefined, "this node may not promise");
    const candidacy = new Candidacy(replica, this.#catchUp, ballot, transfer);
    this.#enter({ type: "candidate", candidacy, deadlineMs: this.#drawDeadline() }, why);
  }

  /** After every input: a candidate or a leader may now have what it was waiting for. */
  #advanceRole(): void {
    const state = this.#state;
    if (state.type === "leader") {
      state.membership.advanceTransfer(this.commit);
      return;
    }
    if (state.type !== "candidate") return;
    const { candidacy } = state;
    const reached = candidacy.hasQuorum;
    const step = candidacy.evaluate();
    if (!reached && candidacy.hasQuorum) {
      state.deadlineMs = this.#nowMs + PHASE_ONE_TIMEOUTS * this.#options.electionMs;
    }
    switch (step.type) {
      case "wait":
        return;
      case "give-up":
        return this.#becomeFollower(undefined, step.why);
      case "lead": {
        const leadership = new Leadership(this.#replica, candidacy.ballot, step.plan, {
          stepDown: (why, successor) => this.#stepDown(why, successor),
          campaignAgain: () => this.#campaign("the era ended", false),
          ballotChanged: () => this.#emitRole("the era ended"),
        });
        const membership = new Membership(this.#replica, leadership);
        this.#enter({ type: "leader", leadership, membership }, `${step.promises} promises`);
        leadership.beginRound();
      }
    }
  }

  // ---------------------------------------------------------------- transitions

  /** The responder's read and write access to this node's role. */
  #roles(): RoleControl {
    return {
      leader: () => this.leader,
      ledBallot: () => (this.#state.type === "leader" ? this.#state.leadership.ballot : undefined),
      followLeader: (from, ballot) => this.#followLeader(from, ballot),
      endCandidacy: (why) => this.#becomeFollower(undefined, why),
      extendTimeout: (ballot) => {
        if (this.#state.type === "follower" && this.#replica.promised === ballot) {
          this.#state.deadlineMs = this.#drawDeadline();
        }
      },
    };
  }

  #followLeader(leader: NodeId, ballot: Ballot): void {
    const state = this.#state;
    this.#announcer.leaderContact();
    if (state.type !== "follower" || state.leader !== leader || state.ballot !== ballot) {
      this.#becomeFollower({ leader, ballot }, "message from the leader");
    } else state.deadlineMs = this.#drawDeadline();
  }

  #stepDown(why: string, successor: NodeId | undefined): void {
    if (successor !== undefined) this.#replica.out.send(successor, { type: "timeout-now", ballot: this.term });
    this.#becomeFollower(undefined, why);
  }

  #becomeFollower(leader: { readonly leader: NodeId; readonly ballot: Ballot } | undefined, why: string): void {
    this.#enter(this.#follower(leader?.leader, leader?.ballot ?? this.#replica.promised, this.#drawDeadline()), why);
  }

  #follower(leader: NodeId | undefined, ballot: Ballot, deadlineMs: number): Follower {
    return { type: "follower", leader, ballot, deadlineMs };
  }

  /** All role transitions go through here. */
  #enter(state: RoleState, why: string): void {
    if (this.#state.type === "leader") {
      for (const context of this.#state.leadership.reads.drain())
        this.#replica.out.grant({ context, index: undefined });
    }
    this.#state = state;
    this.#emitRole(why);
  }

  #emitRole(why: string): void {
    const { role, term, leader } = this;
    this.#replica.out.emit({ type: "role", role, term, leader, why });
  }

  #peerLost(peer: NodeId): void {
    const state = this.#state;
    if (state.type === "leader") return state.leadership.peerLost(peer);
    if (state.type !== "follower" || state.leader !== peer) return;
    const { configuration } = this.#replica;
    const candidates = incomingVoters(configuration).filter((id) => mayLead(configuration, id));
    const rank = rankAfter(peer, this.#id, candidates);
    const deadlineMs = earlyElectionDeadlineMs(this.#options, {
      nowMs: this.#nowMs,
      deadlineMs: state.deadlineMs,
      rank,
    });
    this.#enter(this.#follower(undefined, state.ballot, deadlineMs), "the connection to the leader broke");
  }

  /** paxos/damaged-is-mute: another data directory had this id, so this node must not win an election. */
  #replaced(): void {
    this.#replica.isReplaced = true;
    const { type } = this.#state;
    if ((type === "pre-candidate" || type === "candidate") && this.#replica.isForeign) {
      this.#becomeFollower(undefined, "another data directory had this id");
    }
  }

  /** A leader resigns, unless it is the only voter: no other node could replace it. */
  #disk(stalled: boolean): void {
    this.#isStalled = stalled;
    const state = this.#state;
    if (!stalled) {
      if (state.type === "follower") state.deadlineMs = this.#drawDeadline();
    } else if (state.type === "leader" && !hasOneVoter(this.#replica.configuration)) {
      this.#stepDown("the disk has stalled", state.leadership.successor());
    }
  }

  // ---------------------------------------------------------------- leaves

  #reject(reason: RejectionReason): void {
    this.#replica.out.setOutcome({ type: "rejected", reason, leader: this.leader });
  }

  #ignore(from: NodeId, message: string, why: string): void {
    this.#replica.out.emit({ type: "ignored", from, message, why });
  }
}
