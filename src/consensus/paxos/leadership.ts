/**
 * Phase 2 under one ballot: the leader proposes values, counts acceptances, and learns when the values are chosen.
 * Source  Lamport 2001, section 3; eras after Lamport, Malkhi & Zhou 2010, section 3.
 * Owns    the slots above the chosen watermark, the windows of the other replicas, the leader's reads and heartbeats.
 * Leaves  elections and stepping down to `paxos.ts`, membership changes to `membership.ts`.
 *
 * paxos/chosen-by-quorum. A slot is chosen when a phase-2 quorum has accepted it under this ballot. Slots may be chosen
 *     in any order; the watermark advances when all slots below are chosen. The leader counts its own acceptance once
 *     it is durable.
 * paxos/stop-ends-era. Nothing is proposed above a stop entry. When it is chosen, its era is over. The proposer of the
 *     stop entry immediately continues as leader, under its opening ballot, which is round 0 of the next era. That
 *     needs no phase 1: only this node can use the ballot, and it is the lowest of its era, so no acceptor can have
 *     accepted anything before. A leader that only recovered the stop entry from another has to campaign again.
 *
 * Example of paxos/stop-ends-era. Node 1 leads era 0 with ballot 0.4.1. It proposes a stop entry in slot 9 that
 * replaces node 3 with node 4.
 *   Two of nodes 1, 2, 3 accept slot 9 under ballot 0.4.1: the change is chosen, and era 0 ends with slot 9.
 *   Slot 10 belongs to era 1. Node 1 proposes it under ballot 1.0.1, and needs two of nodes 1, 2, 4.
 *   Node 3 may still assume that era 0 continues. It cannot choose anything: nodes 1 and 2 reject ballots of era 0.
 */
import { assert } from "../../base/assert.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { type LogIndex, logIndex, type NodeId } from "../../base/ids.ts";
import { Rotation } from "../../base/rotation.ts";
import { type Configuration, findMember, isVoter, mayLead, replicas } from "../contract/configuration.ts";
import type { PeerStatus, RejectionReason } from "../contract/core.ts";
import { contactAfterPauseMs, isQuorumConnected } from "../contract/election.ts";
import { LEARNERS_PER_HEARTBEAT } from "../contract/learners.ts";
import { AcceptorLogs } from "./acceptor-logs.ts";
import { AckRing } from "./ack-ring.ts";
import { type Ballot, openingBallot } from "./ballot.ts";
import { encodePaxosMessage, type HeartbeatResponse, type PaxosAccepted } from "./messages.ts";
import { Peer } from "./peer.ts";
import type { Plan } from "./phase-one.ts";
import { PaxosReadQueue } from "./read-queue.ts";
import type { Replica } from "./replica.ts";
import { type SlotValue, ValueTag } from "./value.ts";

/** Callbacks to the core when a leadership ends or its ballot changes. */
export interface LeadershipListener {
  stepDown(why: string, successor: NodeId | undefined): void;
  /** The era ended with a stop entry of another leader: campaign in the next one. */
  campaignAgain(): void;
  /** The ballot changed, but this node is still the leader. */
  ballotChanged(): void;
}

interface SentAccept {
  readonly ballot: Ballot;
  readonly chosen: LogIndex;
  readonly first: LogIndex;
  readonly last: LogIndex;
  readonly frame: Uint8Array;
}

/** How long a leader waits before it notifies a replica of chosen slots, if no client is waiting there. */
const SEND_CHOSEN_MS = 2;
/** A value is resent after this many heartbeats without a response. */
const RESEND_HEARTBEATS = 4;

export class Leadership {
  readonly peers: Map<NodeId, Peer> = new Map();
  readonly reads: PaxosReadQueue = new PaxosReadQueue();
  /** When this slot is chosen the leader is ready: it knows all earlier choices, and one of its own ballot. */
  readyIndex: LogIndex;
  /** The transfer that the host requested. */
  transfer: { readonly to: NodeId; readonly deadlineMs: number } | undefined;
  readonly #replica: Replica;
  readonly #listener: LeadershipListener;
  readonly #ring: AckRing;
  #ballot: Ballot;
  #last: LogIndex;
  /** The slot of a stop entry. Nothing is proposed above it. */
  #stop: { readonly index: LogIndex; readonly isOwn: boolean } | undefined;
  #ownBit = -1;
  /** This node's own acceptances that are being written, in order. */
  #writing: { readonly ticket: number; readonly first: LogIndex; last: LogIndex }[] = [];
  #uncommittedBytes = 0;
  #heartbeatDueMs: number;
  #sendChosenDueMs = Number.POSITIVE_INFINITY;
  /** The newest `accept` message. Most replicas get the same one, so its frame is reused. */
  #sent: SentAccept | undefined;
  #isOver = false;
  readonly #acceptorLogs: AcceptorLogs;
  readonly #idleLearners = new Rotation();

  constructor(replica: Replica, ballot: Ballot, plan: Plan, end: LeadershipListener) {
    this.#replica = replica;
    this.#ballot = ballot;
    this.#listener = end;
    assert(plan.first === replica.log.chosen + 1, "paxos/fetch-chosen-slots: a plan begins above what is chosen", {
      first: plan.first,
    });
    this.#last = replica.log.chosen;
    this.#acceptorLogs = new AcceptorLogs(replica, this.peers);
    this.#ring = new AckRing(plan.first);
    this.#heartbeatDueMs = replica.nowMs + replica.options.heartbeatMs;
    this.readyIndex = plan.last;
    this.#updatePeers(replica.log.chosen);
    const noop = this.#noop();
    for (let i = plan.first; i <= plan.last; i = logIndex(i + 1)) this.#append(plan.values.get(i) ?? noop);
    if (plan.hasStopEntry) this.#stop = { index: plan.last, isOwn: false };
    else this.readyIndex = this.#append(noop);
    for (const [id, peer] of this.peers) this.#replicateTo(id, peer);
  }

  get ballot(): Ballot {
    return this.#ballot;
  }

  get last(): LogIndex {
    return this.#last;
  }

  get uncommittedBytes(): number {
    return this.#uncommittedBytes;
  }

  get hasStopEntry(): boolean {
    return this.#stop !== undefined;
  }

  get isReady(): boolean {
    return this.#replica.log.chosen >= this.readyIndex;
  }

  /** True if proposals have to wait, for the end of the era or for a membership change. */
  get isBusy(): boolean {
    return this.hasStopEntry || this.#acceptorLogs.pausesProposals;
  }

  /** paxos/stop-entry-keeps-state: what a change to `next` is waiting for; undefined: it may be proposed now. */
  waitsFor(next: Configuration): string | undefined {
    return this.#acceptorLogs.waitsFor(next, this.#last === this.#replica.log.chosen);
  }

  get deadlineMs(): number {
    return Math.min(this.#heartbeatDueMs, this.#sendChosenDueMs, this.transfer?.deadlineMs ?? Number.POSITIVE_INFINITY);
  }

  status(needsSnapshot: (id: NodeId) => boolean): readonly PeerStatus[] {
    return [...this.peers].map(([peer, p]) => ({
      peer,
      match: p.hasEntries ? p.chosen : logIndex(0),
      state: needsSnapshot(peer) ? "snapshot" : "replicate",
      lastContactMs: p.respondedMs,
    }));
  }

  // ---------------------------------------------------------------- proposing

  /** Proposes a command, within the limits. `waiting`: replicas to notify immediately when it is chosen. */
  proposeCommand(body: Uint8Array, bodyCrc: number, waiting: readonly NodeId[]): void {
    const { log, options, out, id } = this.#replica;
    const open = this.#last - log.chosen;
    // A value that is larger than the limit is accepted when nothing else is in progress.
    const fits = this.#uncommittedBytes === 0 || this.#uncommittedBytes + body.length <= options.uncommittedBytesMax;
    let reason: RejectionReason | undefined;
    if (this.transfer !== undefined) reason = "transferring";
    else if (this.isBusy)
      reason = "overloaded"; // paxos/stop-ends-era, paxos/stop-entry-keeps-state: a later attempt succeeds
    else if (open >= options.uncommittedEntriesMax || !fits) reason = "overloaded";
    if (reason !== undefined) {
      out.setOutcome({ type: "rejected", reason, leader: id });
      return;
    }
    const index = this.propose(ValueTag.command, body, bodyCrc);
    for (const peerId of waiting) {
      const peer = this.peers.get(peerId);
      if (peer !== undefined) peer.awaitedSlot = index;
    }
    out.setOutcome({ type: "accepted", index, term: this.#ballot });
  }

  /** Proposes a value in the next slot. The caller has checked the limits, and that there is no stop entry. */
  propose(tag: ValueTag, body: Uint8Array, bodyCrc: number): LogIndex {
    const isStop = tag === ValueTag.stop;
    const origin = isStop ? openingBallot(this.#replica.log.era + 1, this.#replica.id) : this.#ballot;
    const index = this.#append({ tag, origin, body, bodyCrc });
    if (isStop) this.#stop = { index, isOwn: true };
    for (const [id, peer] of this.peers) this.#replicateTo(id, peer);
    this.#sent = undefined; // the frame may be large
    return index;
  }

  #append(value: SlotValue): LogIndex {
    assert(this.#stop === undefined, "paxos/stop-ends-era: nothing is proposed above a stop entry", {
      last: this.#last,
    });
    const replica = this.#replica;
    const index = logIndex(this.#last + 1);
    this.#last = index;
    this.#ring.push();
    replica.store(index, this.#ballot, value);
    this.#uncommittedBytes += value.body.length;
    const { ticket } = replica.out;
    const writing = this.#writing.at(-1);
    if (writing !== undefined && writing.ticket === ticket && writing.last === index - 1) writing.last = index;
    else this.#writing.push({ ticket, first: index, last: index });
    return index;
  }

  #noop(): SlotValue {
    const body = EMPTY_BYTES;
    return { tag: ValueTag.noop, origin: this.#ballot, body, bodyCrc: this.#replica.options.crc32(body) };
  }

  /** Sends as many values as a replica's windows allow. The replica itself fetches values that are chosen meanwhile. */
  #replicateTo(id: NodeId, peer: Peer): void {
    const { log, options } = this.#replica;
    if (peer.next <= log.chosen) peer.next = logIndex(log.chosen + 1);
    while (peer.next <= this.#last && peer.open) {
      const { next } = peer;
      let bytes = 0;
      let last = next;
      for (let i = next; i <= this.#last; i = logIndex(i + 1)) {
        bytes += this.#valueAt(i).body.length;
        if (i > next && bytes > options.messageBytesMax) break;
        last = i;
      }
      this.#sendAccept(id, peer, next, last);
      peer.sent(next, last, bytes, this.#replica.nowMs);
    }
  }

  #sendAccept(id: NodeId, peer: Peer, first: LogIndex, last: LogIndex): void {
    const { chosen } = this.#replica.log;
    peer.sentChosen = Math.max(peer.sentChosen, chosen);
    const ballot = this.#ballot;
    let sent = this.#sent;
    if (sent?.first !== first || sent.last !== last || sent.chosen !== chosen || sent.ballot !== ballot) {
      const values: SlotValue[] = [];
      for (let i = first; i <= last; i = logIndex(i + 1)) values.push(this.#valueAt(i));
      const frame = encodePaxosMessage({ type: "accept", ballot, chosen, first, values });
      this.#sent = sent = { ballot, chosen, first, last, frame };
    }
    this.#replica.out.sendFrame(id, sent.frame);
  }

  #resend(id: NodeId, peer: Peer, ranges: readonly (readonly [LogIndex, LogIndex])[]): void {
    for (const [first, last] of ranges) {
      const from = logIndex(Math.max(first, this.#replica.log.start.index + 1));
      if (from <= last) this.#sendAccept(id, peer, from, last);
    }
  }

  #valueAt(index: LogIndex): SlotValue {
    const slot = this.#replica.log.slot(index);
    assert(slot !== undefined, "a leader holds what it has proposed", { index, last: this.#last });
    return slot.value;
  }

  // ---------------------------------------------------------------- responses

  /** A replica's response counts only if it belongs to this ballot. */
  onResponse(from: NodeId, message: PaxosAccepted | HeartbeatResponse): void {
    const peer = this.peers.get(from);
    if (peer === undefined || message.ballot !== this.#ballot) return;
    if (message.type === "accepted") this.#accepted(from, peer, message);
    else this.#onHeartbeatResponse(from, peer, message);
  }

  /** A replica requests the chosen values above `after`, so it is alive. A foreign node is not the member. */
  requestedChosen(from: NodeId, after: LogIndex, isForeign: boolean): void {
    const peer = this.peers.get(from);
    if (peer === undefined) return;
    if (!isForeign) this.#recordContact(peer);
    if (after < this.#replica.log.start.index) peer.sentStart = 0; // an acceptor that does not know its new log start
  }

  #recordContact(peer: Peer): void {
    // A mute replica accepts nothing. A leader whose quorum depends on it must yield to one that can choose values.
    if (!peer.isMute) peer.lastContactMs = this.#replica.nowMs;
    peer.respondedMs = this.#replica.nowMs;
  }

  /** The replica's disk holds all chosen slots up to here. */
  #holds(peer: Peer, chosen: LogIndex): void {
    this.#recordContact(peer);
    if (chosen > 0) peer.hasEntries = true;
    if (chosen > peer.chosen) peer.chosen = chosen;
  }

  /** paxos/chosen-by-quorum. */
  #accepted(from: NodeId, peer: Peer, message: PaxosAccepted): void {
    peer.isMute = false;
    this.#holds(peer, message.chosen);
    for (const [first, last] of message.ranges) {
      if (peer.bit >= 0) this.#ring.mark(first, last, peer.bit);
      peer.acknowledged(first, last);
    }
    this.#advance();
    if (this.#isOver) return;
    const { nowMs, log } = this.#replica;
    this.#resend(from, peer, peer.lost(log.chosen, nowMs));
    this.#replicateTo(from, peer);
  }

  /** This node's own acceptances up to the completed ticket are durable. */
  durable(): void {
    const { completed } = this.#replica.out;
    while (this.#writing[0] !== undefined && this.#writing[0].ticket <= completed) {
      const done = this.#writing.shift();
      if (done !== undefined && this.#ownBit >= 0) this.#ring.mark(done.first, done.last, this.#ownBit);
    }
    this.#advance();
  }

  #onHeartbeatResponse(from: NodeId, peer: Peer, reply: HeartbeatResponse): void {
    peer.isMute = reply.isMute;
    this.#holds(peer, reply.chosen);
    if (reply.chosen > peer.recoverable) peer.recoverable = reply.chosen;
    if (reply.round > peer.round && !reply.isMute) {
      peer.round = reply.round;
      this.#grantReads();
    }
    this.#replicateTo(from, peer);
  }

  #advance(): void {
    const replica = this.#replica;
    const before = replica.log.chosen;
    const wasOpen = this.isReady;
    while (this.#ring.first < this.#ring.end && replica.quorums.isPhase2(this.#ring.at(this.#ring.first))) {
      const index = logIndex(this.#ring.first);
      this.#uncommittedBytes -= this.#valueAt(index).body.length;
      this.#ring.shift();
      replica.chooseNext();
      assert(replica.log.chosen === index, "paxos/chosen-by-quorum: a leader's chosen watermark is its own", { index });
      if (this.#stop?.index === index) {
        this.#endEra(this.#stop.isOwn);
        return;
      }
    }
    if (replica.log.chosen === before) return;
    if (!wasOpen && this.isReady) {
      this.reads.release(replica.log.chosen);
      this.beginRound();
    } else {
      // A replica whose clients wait for a slot should not have to wait for the next message.
      for (const [id, peer] of this.peers) {
        if (peer.awaitedSlot > peer.sentChosen && peer.sentChosen < replica.log.chosen) this.#sendHeartbeats(id, peer);
      }
      this.#sendChosenDueMs = Math.min(this.#sendChosenDueMs, replica.nowMs + SEND_CHOSEN_MS);
    }
  }

  /** paxos/stop-ends-era. */
  #endEra(isOwn: boolean): void {
    const replica = this.#replica;
    // With the old ballot: a replica that accepted the stop entry under it learns that it is chosen
    for (const [id, peer] of this.peers) this.#sendHeartbeats(id, peer);
    if (!isVoter(replica.configuration, replica.id)) {
      this.#isOver = true;
      this.#listener.stepDown("no longer a voter", this.successor());
      return;
    }
    if (!isOwn) {
      this.#isOver = true;
      this.#listener.campaignAgain();
      return;
    }
    this.#ballot = openingBallot(replica.log.era, replica.id);
    replica.adoptBallot(this.#ballot);
    assert(
      replica.promised === this.#ballot,
      "paxos/stop-ends-era: no other ballot of an era comes before its opening ballot",
      {
        ballot: this.#ballot,
        promised: replica.promised,
      },
    );
    this.#stop = undefined;
    this.readyIndex = replica.log.chosen;
    this.#last = replica.log.chosen;
    assert(this.#ring.first === this.#ring.end, "paxos/stop-ends-era: nothing lies above a stop entry");
    this.#writing = [];
    this.#updatePeers(logIndex(0));
    for (const peer of this.peers.values()) peer.round = 0;
    this.reads.release(replica.log.chosen);
    this.reads.renew(replica.log.chosen);
    this.#listener.ballotChanged();
    this.beginRound();
  }

  // ---------------------------------------------------------------- heartbeats and reads

  tick(isLate: boolean): void {
    const replica = this.#replica;
    const { nowMs, options } = replica;
    const graceMs = contactAfterPauseMs(options, nowMs);
    if (isLate) for (const p of this.peers.values()) p.lastContactMs = Math.max(p.lastContactMs, graceMs);
    const connected = isQuorumConnected(options, {
      self: replica.id,
      nowMs,
      lastContactMs: (id) => this.peers.get(id)?.lastContactMs,
      isQuorum: (has) => replica.quorums.isPhase2(replica.maskOf(has)),
    });
    if (!connected) {
      this.#isOver = true;
      this.#listener.stepDown("check-quorum: no phase-2 quorum responded within an election timeout", undefined);
      return;
    }
    if (this.transfer !== undefined && nowMs >= this.transfer.deadlineMs) this.transfer = undefined;
    if (nowMs >= this.#sendChosenDueMs) {
      this.#sendChosenDueMs = Number.POSITIVE_INFINITY;
      for (const [id, peer] of this.peers) if (peer.sentChosen < replica.log.chosen) this.#sendHeartbeats(id, peer);
    }
    if (nowMs < this.#heartbeatDueMs) return;
    this.#heartbeatDueMs = nowMs + options.heartbeatMs;
    const isIdle = (peer: Peer): boolean => peer.bit < 0 && peer.round > 0 && peer.chosen >= replica.log.chosen;
    const due = this.#idleLearners.take([...this.peers.values()].filter(isIdle), LEARNERS_PER_HEARTBEAT);
    this.beginRound((peer) => !isIdle(peer) || due.includes(peer)); // learners/heartbeats-in-turn
    this.#acceptorLogs.heartbeat(this.#ballot);
    const beforeMs = nowMs - RESEND_HEARTBEATS * options.heartbeatMs;
    for (const [id, peer] of this.peers) {
      if (replica.sendingTo.includes(id)) peer.lastInFlightMs = nowMs;
      this.#resend(id, peer, peer.overdue(beforeMs, replica.log.chosen, nowMs));
      this.#replicateTo(id, peer);
    }
  }

  /** Starts a new heartbeat round. A replica that acknowledges it had not promised a higher ballot at that time. */
  beginRound(includes: (peer: Peer) => boolean = () => true): void {
    this.reads.begin();
    for (const [id, peer] of this.peers) if (includes(peer)) this.#sendHeartbeats(id, peer);
    this.#grantReads();
  }

  #sendHeartbeats(id: NodeId, peer: Peer): void {
    const { chosen } = this.#replica.log;
    peer.sentChosen = Math.max(peer.sentChosen, chosen);
    this.#replica.out.send(id, { type: "heartbeat", ballot: this.#ballot, round: this.reads.round, chosen });
  }

  read(context: number): void {
    if (!this.isReady) {
      this.reads.hold(context);
      return;
    }
    this.reads.add(context, this.#replica.log.chosen);
    this.beginRound((peer) => peer.bit >= 0); // learners/not-in-reads
  }

  #grantReads(): void {
    const replica = this.#replica;
    if (!this.reads.isWaiting) return;
    const hasQuorum = (round: number): boolean =>
      replica.quorums.isPhase2(replica.maskOf((id) => id === replica.id || (this.peers.get(id)?.round ?? 0) >= round));
    for (const grant of this.reads.take(hasQuorum)) replica.out.grant(grant);
  }

  // ---------------------------------------------------------------- the other replicas

  /** Adopts the members of the active configuration. `chosen`: the slots that new members are assumed to have. */
  #updatePeers(chosen: LogIndex): void {
    const replica = this.#replica;
    const { voters } = replica.quorums;
    const before = new Map(this.peers);
    this.peers.clear();
    this.#ownBit = voters.indexOf(replica.id);
    for (const id of replicas(replica.configuration)) {
      if (id === replica.id) continue;
      const known = before.get(id);
      const bit = voters.indexOf(id);
      const directory = findMember(replica.configuration, id)?.incarnation ?? 0;
      if (known?.bit === bit && known.directory === directory) {
        this.peers.set(id, known);
        continue;
      }
      const { nowMs } = replica;
      const next = logIndex(replica.log.chosen + 1);
      const peer = new Peer(replica.options, { bit, directory, next, chosen: known?.chosen ?? chosen, nowMs });
      if (known !== undefined) peer.lastContactMs = known.lastContactMs;
      peer.hasEntries = known?.hasEntries === true;
      if (known?.directory === directory) peer.respondedMs = known.respondedMs;
      this.peers.set(id, peer);
    }
  }

  peerLost(id: NodeId): void {
    this.peers.get(id)?.forget(this.#replica.log.chosen);
  }

  /** The live voter with the most chosen slots that may lead. */
  successor(): NodeId | undefined {
    const replica = this.#replica;
    let best: NodeId | undefined;
    let bestChosen = -1;
    for (const [id, peer] of this.peers) {
      if (!mayLead(replica.configuration, id) || peer.chosen <= bestChosen) continue;
      if (replica.nowMs - peer.lastContactMs >= replica.options.electionMs) continue;
      best = id;
      bestChosen = peer.chosen;
    }
    return best;
  }
}
