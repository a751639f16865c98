/**
 * How every node, leader or not, responds to candidates, leaders, and lagging replicas.
 * Source  Lamport 2001, sections 2.2 and 2.4 (responses to stale requests).
 * Owns    the order of the checks before the acceptor's rule (synod/acceptor-rule), and the contents of a
 *         rejection. A candidate with a shorter log gets the promise too, and learns from it what it lacks. It is
 *         rejected only if it lacks slots that were trimmed here (paxos/fetch-chosen-slots).
 * Leaves  the rule and the slots to `replica.ts`, roles and deadlines to `paxos.ts`, through `RoleControl`.
 *
 * paxos/stale-ballot-ignored. A message of an older era or with a lower ballot changes nothing. The sender is notified
 *     of the reason. A message under another node's ballot is ignored and reported.
 */
import { assert } from "../../base/assert.ts";
import { type LogIndex, logIndex, type NodeId } from "../../base/ids.ts";
import { isAcceptor } from "../contract/configuration.ts";
import type { LeaderMonitor } from "../contract/election.ts";
import { type Ballot, ballotText, eraOf, nodeOf } from "./ballot.ts";
import type { CatchUp } from "./catch-up.ts";
import type { PaxosMessage, PaxosPrepare, Report } from "./messages.ts";
import { reportsOf } from "./phase-one.ts";
import type { Replica } from "./replica.ts";

type Of<Type extends PaxosMessage["type"]> = Extract<PaxosMessage, { readonly type: Type }>;

/** The responder's read and write access to this node's role. */
export interface RoleControl {
  leader(): NodeId | undefined;
  /** The ballot under which this node leads. */
  ledBallot(): Ballot | undefined;
  /** A leader made contact: follow it, and reset the election timeout. */
  followLeader(leader: NodeId, ballot: Ballot): void;
  /** This node promised a higher ballot, so its own candidacy ends. */
  endCandidacy(why: string): void;
  /** The candidate of this ballot is still in phase 1: reset the election timeout. */
  extendTimeout(ballot: Ballot): void;
}

const REPORT_BYTES = 40;
const NO_INDEX = logIndex(0);

export class Responder {
  readonly #replica: Replica;
  readonly #catchUp: CatchUp;
  readonly #leaderMonitor: LeaderMonitor;
  readonly #roles: RoleControl;
  /** Replicas that are being sent a snapshot. */
  readonly #snapshots = new Set<NodeId>();
  /** The last response sent to each candidate. */
  readonly #fetched = new Map<NodeId, { readonly ballot: Ballot; readonly first: LogIndex }>();

  constructor(replica: Replica, catchUp: CatchUp, leaderMonitor: LeaderMonitor, roles: RoleControl) {
    this.#replica = replica;
    this.#catchUp = catchUp;
    this.#leaderMonitor = leaderMonitor;
    this.#roles = roles;
  }

  needsSnapshot(id: NodeId): boolean {
    return this.#snapshots.has(id);
  }

  /** A snapshot transfer ended. If the replica still lacks something, it sends another request. */
  snapshotEnded(id: NodeId): void {
    this.#snapshots.delete(id);
  }

  /** paxos/stale-ballot-ignored: checks a leader's message. True if its sender leads the ballot now served here. */
  #acceptLeader(from: NodeId, message: Of<"accept"> | Of<"heartbeat">): boolean {
    const { ballot, chosen } = message;
    const replica = this.#replica;
    if (nodeOf(ballot) !== from) {
      this.#ignore(from, message.type, `the ballot ${ballotText(ballot)} is another's`);
      return false;
    }
    if (eraOf(ballot) < replica.log.era || !replica.mayGrant(ballot)) {
      const isOldEra = eraOf(ballot) < replica.log.era;
      if (isOldEra) this.#ignore(from, message.type, `era ${eraOf(ballot)} is over`);
      this.#sendRejection(from, ballot, isOldEra ? "behind" : "promised");
      return false;
    }
    assert(ballot !== this.#roles.ledBallot(), "paxos/one-leader-per-ballot: one leader a ballot", { from, ballot });
    const isReached = eraOf(ballot) === replica.log.era; // paxos/serve-own-era
    if (isReached) replica.adoptBallot(ballot);
    this.#roles.followLeader(from, ballot);
    this.#leaderMonitor.recordContact(replica.nowMs);
    if (isReached) replica.chooseUpTo(ballot, chosen);
    if (chosen > replica.log.chosen) this.#catchUp.fetch(from, chosen);
    return isReached;
  }

  accept(from: NodeId, message: Of<"accept">): void {
    if (!this.#acceptLeader(from, message)) return;
    const replica = this.#replica;
    if (eraOf(message.ballot) !== replica.log.era) return; // the message's own watermark ended the era
    const range = replica.accept(message);
    replica.chooseUpTo(message.ballot, message.chosen);
    if (range === undefined) return;
    const { chosen } = replica.log;
    replica.out.sendAfterDurable(from, { type: "accepted", ballot: message.ballot, chosen, ranges: [range] });
  }

  heartbeat(from: NodeId, message: Of<"heartbeat">): void {
    if (!this.#acceptLeader(from, message)) return;
    const replica = this.#replica;
    const { isMute } = replica;
    const needsRecoverable = replica.hasAcceptors && !replica.keepsLogOnly; // paxos/acceptor-trim
    const chosen = needsRecoverable ? replica.recoverableChosen : replica.durableChosen;
    if (needsRecoverable) replica.persistChosen();
    const { ballot, round } = message;
    replica.out.send(from, { type: "heartbeat-response", ballot, round, chosen, isMute });
  }

  #sendRejection(to: NodeId, ballot: Ballot, why: Of<"rejection">["why"]): void {
    const { promised, log } = this.#replica;
    this.#replica.out.sendAfterDurable(to, { type: "rejection", ballot, promised, chosen: log.chosen, why });
  }

  sendChosen(from: NodeId, message: Of<"fetch-chosen">): void {
    const replica = this.#replica;
    if (this.#catchUp.respond(from, message) || this.#snapshots.has(from)) return;
    if (isAcceptor(replica.configuration, from)) {
      // An acceptor needs no state, only a new start of its log (paxos/acceptor-trim).
      const { keepsLogOnly: isAcceptorOffer, log, options, out } = replica;
      const directory = options.incarnation ?? 0;
      return out.sendAfterDurable(from, {
        type: "offer-start",
        directory,
        fromAcceptor: isAcceptorOffer,
        start: log.start,
      });
    }
    if (replica.keepsLogOnly) return; // this node has no state to send
    // Any replica may send a snapshot, because the voters of a new era may need it before one of them can lead.
    this.#snapshots.add(from);
    replica.out.emit({ type: "need-snapshot", peer: from });
  }

  /** paxos/acceptor-trim. The message holds even below the promised ballot, but its era must be known here. */
  moveStart(from: NodeId, message: Of<"move-start">): void {
    const { ballot, start } = message;
    const replica = this.#replica;
    if (nodeOf(ballot) !== from) return this.#ignore(from, "move-start", "the ballot is another's");
    if (eraOf(ballot) < replica.log.era) return this.#ignore(from, "move-start", "its era is over");
    if (!replica.keepsLogOnly) return this.#ignore(from, "move-start", "this node keeps the state");
    if (replica.moveStart(start)) this.#catchUp.restart();
  }

  /** A candidate retries its request, too. See `CatchUp.respond`. */
  sendAccepted(from: NodeId, message: Of<"fetch-accepted">): void {
    const [first = NO_INDEX] = message.slots;
    const isRepeated = this.#fetched.get(from)?.ballot === message.ballot && this.#fetched.get(from)?.first === first;
    if (isRepeated && this.#replica.sendingTo.includes(from)) return;
    this.#fetched.set(from, { ballot: message.ballot, first });
    const values = [];
    let bytes = 0;
    for (const index of message.slots) {
      const slot = this.#replica.log.slot(index);
      if (slot === undefined) continue;
      bytes += slot.value.body.length;
      if (values.length > 0 && bytes > this.#replica.options.messageBytesMax) break;
      values.push({ index, value: slot.value });
    }
    this.#replica.out.send(from, { type: "accepted-values", ballot: message.ballot, values });
  }

  /** election/sticky-vote: a live leader is protected, unless it requested the election itself. */
  #forbids(from: NodeId): boolean {
    const leader = this.#roles.leader();
    if (leader === from) return false;
    const isLeader = this.#roles.ledBallot() !== undefined;
    return this.#leaderMonitor.forbidsVote(this.#replica.nowMs, { isLeader, knowsLeader: leader !== undefined });
  }

  preVote(from: NodeId, message: Of<"pre-vote">, isForeign: boolean): void {
    const replica = this.#replica;
    const { log } = replica;
    const granted =
      !isForeign &&
      !this.#forbids(from) &&
      !replica.isMute &&
      message.era === log.era &&
      // paxos/fetch-chosen-slots: otherwise the candidate would lack slots that are trimmed here
      message.chosen >= log.start.index &&
      (message.isBlank ? replica.isEmpty : !replica.isBlank); // paxos/blank-acceptor
    if (message.chosen > log.chosen) this.#catchUp.fetch(from, message.chosen);
    const { attempt } = message;
    const { promised } = replica;
    replica.out.send(from, { type: "pre-vote-response", attempt, granted, promised, chosen: log.chosen });
  }

  prepare(from: NodeId, message: PaxosPrepare, isForeign: boolean): void {
    const replica = this.#replica;
    const { ballot } = message;
    if (nodeOf(ballot) !== from) return this.#ignore(from, "prepare", `the ballot ${ballotText(ballot)} is another's`);
    if (isForeign) {
      this.#ignore(from, "prepare", "another data directory under a member's id");
      return this.#catchUp.fetch(from, message.chosen); // our configuration may be too old to name that data directory
    }
    if (message.keepAlive) return this.#roles.extendTimeout(ballot);
    if (eraOf(ballot) > replica.log.era) return this.#catchUp.fetch(from, message.chosen); // paxos/serve-own-era
    if (eraOf(ballot) < replica.log.era || message.chosen < replica.log.start.index) {
      this.#ignore(
        from,
        "prepare",
        eraOf(ballot) < replica.log.era ? "its era is over" : "it needs what is trimmed here",
      );
      return this.#sendRejection(from, ballot, "behind");
    }
    // paxos/damaged-is-mute
    if (replica.isMute) return this.#ignore(from, "prepare", "what was promised or accepted here is lost");
    // paxos/blank-acceptor
    if (replica.isBlank && !message.isBlank) return this.#ignore(from, "prepare", "this may be a wiped disk");
    if (!replica.mayGrant(ballot)) return this.#sendRejection(from, ballot, "promised");
    if (ballot > replica.promised) {
      if (this.#forbids(from) && !message.transfer) return this.#ignore(from, "prepare", "a live leader is known");
      replica.promise(ballot);
      this.#roles.endCandidacy("a higher ballot was promised");
    }
    this.#sendPromise(from, ballot);
  }

  #sendPromise(to: NodeId, ballot: Ballot): void {
    const { log, out } = this.#replica;
    const parts: Report[][] = [[]];
    let bytes = 0;
    for (const report of reportsOf(log, false)) {
      bytes += REPORT_BYTES + (report.value?.body.length ?? 0);
      if (bytes > this.#replica.options.messageBytesMax && (parts.at(-1)?.length ?? 0) > 0) {
        parts.push([]);
        bytes = REPORT_BYTES + (report.value?.body.length ?? 0);
      }
      parts.at(-1)?.push(report);
    }
    const { chosen } = log;
    const start = log.start.index;
    for (const [part, reports] of parts.entries()) {
      out.sendAfterDurable(to, { type: "promise", ballot, chosen, start, part, parts: parts.length, reports });
    }
  }

  #ignore(from: NodeId, message: string, why: string): void {
    this.#replica.out.emit({ type: "ignored", from, message, why });
  }
}
