/**
 * The state that every Paxos node has, leader or not: its promise, the accepted value in each slot, and which slots are
 * chosen. So this is the node's acceptor and its learner.
 * Source  Lamport 2001, sections 2.2, 2.3 and 3. Damage: Alagappan et al. 2018, "PAR".
 * Owns    the promise, the accepted values, the chosen watermark, and this node's status in the configuration.
 * Leaves  fetching missing values to `catch-up.ts`, the order of checks on a message to `responder.ts`, proposing to
 *         `leadership.ts`.
 *
 * paxos/durable-promise. The rule of `single-decree.ts` guards both prepare and accept, for all slots together.
 *     Promises and accepted values are durable before the response is sent.
 * paxos/learn-same-ballot. This node knows that a slot is chosen in two cases: the leader of a ballot says so, and this
 *     node accepted the slot under that same ballot; or a replica that knows it has sent the value. A value accepted
 *     under an older ballot may have been superseded, regardless of the watermark.
 * paxos/serve-own-era. An acceptor serves only ballots of the era that it has reached. Before it serves a later one, it
 *     learns the entry that began it. So the voters of an era can always finish it, even if every other node that knows
 *     its end is gone.
 * paxos/damaged-is-mute. An acceptor that lost acknowledged slots is mute: it promises and acknowledges nothing until
 *     everything that it may have acknowledged is known to be chosen. If its promise is lost but the ballot is known,
 *     it honours the promise. If the ballot is unknown, it stays mute.
 * paxos/apply-durable. Chosen entries are returned for applying in order, each once, when this node's own disk holds
 *     them.
 * paxos/blank-acceptor. A bootstrap member with no slots and no promise ("blank") may have lost its disk. It responds
 *     only to candidates that are blank too. And a non-blank node grants a blank candidate no pre-vote: that candidate
 *     would record a promise and then look as if it had lost nothing.
 *
 * Example of paxos/learn-same-ballot. Node 3 accepted value A in slot 7 under ballot 1. Then node 2 became leader with
 * ballot 2, and B was chosen in slot 7.
 *   Node 2 says: "ballot 2, slots up to 7 are chosen". Node 3 must not apply A. It fetches slot 7 and gets B.
 */
import { assert } from "../../base/assert.ts";
import { type LogIndex, logIndex, type NodeId } from "../../base/ids.ts";
import {
  type Configuration,
  findMember,
  hasAcceptors,
  incomingVoters,
  isForeignDirectory,
  isVoter,
  type Member,
} from "../contract/configuration.ts";
import type { CoreOptions, LogStart, Recovered } from "../contract/core.ts";
import type { LogRecord } from "../contract/record.ts";
import { startRecord } from "../contract/start-record.ts";
import type { QuorumSystem, QuorumVerdict } from "../quorum/quorum-system.ts";
import { type Ballot, eraOf, isChosenBallot, NO_BALLOT } from "./ballot.ts";
import { PaxosLog } from "./log.ts";
import type { PaxosAccept } from "./messages.ts";
import { Outbox } from "./outbox.ts";
import { restoreRetained, restoreSlots } from "./recovery.ts";
import { mayGrant } from "./single-decree.ts";
import { acceptedRecord, chosenRecord, promiseRecord, type SlotValue, sameValue, slotEra, ValueTag } from "./value.ts";

/** After this many slots the chosen watermark is piggybacked on a write, to save requests after a restart. */
const CHOSEN_RECORD_EVERY = 32;
const NONE: readonly never[] = [];

/** The quorums of a configuration, or why it has none that are safe. */
export type QuorumsOf = (configuration: Configuration) => QuorumVerdict;

/** This node's status in a configuration. Computed once per configuration. */
interface OwnMembership {
  readonly configuration: Configuration;
  readonly member: Member | undefined;
  readonly hasAcceptors: boolean;
}

export class Replica {
  readonly options: CoreOptions;
  readonly id: NodeId;
  readonly log: PaxosLog;
  readonly out: Outbox = new Outbox();
  nowMs: number;
  /** The nodes to which values are still in flight. The values are not resent to them. */
  sendingTo: readonly NodeId[] = NONE;
  /** A peer has a different data directory on record for this id (paxos/damaged-is-mute). */
  isReplaced = false;
  /** This node has no state machine: `logOnly` of `traits.ts`. */
  readonly keepsLogOnly: boolean;
  readonly #quorumsOf: QuorumsOf;
  #promised: Ballot = NO_BALLOT;
  #isBlank: boolean;
  #damagedUpTo: LogIndex | undefined;
  #promiseLost: boolean;
  /** Slots are never written without a promise record before them. If there is none, it was lost. */
  #hasPromiseRecord: boolean;
  /** The last entry that was returned for applying. */
  #delivered: LogIndex;
  #recordedChosen: LogIndex;
  #quorums: { readonly configuration: Configuration; readonly system: QuorumSystem } | undefined;
  /** `logOnly`: the log's new start, that write's ticket, and `durableChosen` before (paxos/durable-before-send). */
  #moved: { readonly ticket: number; readonly index: LogIndex; readonly before: LogIndex } | undefined;
  #own: OwnMembership | undefined;
  /** The record of the chosen watermark that is being written. */
  #recording: { readonly ticket: number; readonly index: LogIndex } | undefined;
  #recoverable: LogIndex;
  /** How many slots above the chosen ones are stored. Beyond that, catching up later is cheaper. */
  readonly #window: number;

  constructor(
    options: CoreOptions,
    recovered: Recovered,
    nowMs: number,
    traits: { readonly quorumsOf: QuorumsOf; readonly logOnly: boolean },
  ) {
    const { quorumsOf, logOnly } = traits;
    this.options = options;
    this.keepsLogOnly = logOnly;
    this.id = options.id;
    this.nowMs = nowMs;
    this.#quorumsOf = quorumsOf;
    const { start, damagedUpTo, lostVoteTerm: lost } = recovered;
    this.log = new PaxosLog(start);
    this.#damagedUpTo = damagedUpTo;
    this.#delivered = start.index;
    this.#window = 2 * options.uncommittedEntriesMax + 1_024;
    const { promise, chosen } = restoreSlots(this.log, recovered);
    this.#chooseLearned();
    assert(this.log.chosen >= chosen || damagedUpTo !== undefined, "a missing slot is reported as damage", {
      chosen,
      held: this.log.chosen,
    });
    this.#promised = promise?.promised ?? NO_BALLOT;
    this.#hasPromiseRecord = promise !== undefined;
    const hasPromised = damagedUpTo !== undefined || this.log.last > start.index;
    this.#promiseLost = promise === undefined && lost === undefined && hasPromised;
    this.#isBlank =
      start.index === 0 &&
      this.log.last === 0 &&
      isVoter(start.configuration, options.id) &&
      (promise === undefined || promise.isBlank);
    this.#recordedChosen = this.log.chosen;
    this.#recoverable = this.log.start.index;
    if (lost !== undefined && lost >= this.#promised) this.#recordPromise(lost); // its own record is damaged
    this.#checkRepaired();
    restoreRetained(this.log, recovered);
  }

  // ---------------------------------------------------------------- this node and its group

  get promised(): Ballot {
    return this.#promised;
  }

  /** paxos/blank-acceptor: no slots and no promise, as after the loss of the disk. */
  get isBlank(): boolean {
    return this.#isBlank;
  }

  get isEmpty(): boolean {
    return this.log.last === 0;
  }

  /** paxos/damaged-is-mute: an acknowledged slot or a promise is lost. */
  get isDamaged(): boolean {
    return this.#damagedUpTo !== undefined || this.#promiseLost;
  }

  get configuration(): Configuration {
    return this.log.configuration;
  }

  /** paxos/damaged-is-mute: this node sends no responses as an acceptor. */
  get isMute(): boolean {
    return this.isDamaged || this.isForeign || this.isMisconfigured;
  }

  /** Listed as storing the state although it does not, so others would wrongly rely on it (paxos/acceptor-trim). */
  get isMisconfigured(): boolean {
    return this.keepsLogOnly && this.#me !== undefined && this.#me.acceptor === undefined;
  }

  get #me(): Member | undefined {
    return this.#membership.member;
  }

  get #membership(): OwnMembership {
    const { configuration } = this.log;
    if (this.#own?.configuration === configuration) return this.#own;
    const member = findMember(configuration, this.id);
    return (this.#own = { configuration, member, hasAcceptors: hasAcceptors(configuration) });
  }

  /** The group has a member that stores only a log. */
  get hasAcceptors(): boolean {
    return this.#membership.hasAcceptors;
  }

  /** This node stores only a log, or the configuration says so. It never campaigns. */
  get isAcceptor(): boolean {
    return this.keepsLogOnly || this.#me?.acceptor === true;
  }

  /** See `isForeignDirectory`. */
  get isForeign(): boolean {
    return isForeignDirectory(this.log.configuration, this.id, this.options.incarnation ?? 0, this.isReplaced);
  }

  /** True if this data directory has a vote. An empty disk under a voter's id has none. */
  get isVoter(): boolean {
    const own = this.options.incarnation ?? 0;
    const member = this.#me;
    return member?.role === "voter" && (own === 0 || member.incarnation === 0 || member.incarnation === own);
  }

  /** The quorums of the active configuration. */
  get quorums(): QuorumSystem {
    const { configuration } = this.log;
    if (this.#quorums?.configuration !== configuration) {
      const verdict = this.#quorumsOf(configuration);
      assert(verdict.type === "system", "a configuration in force has safe quorums", verdict);
      this.#quorums = { configuration, system: verdict.system };
    }
    return this.#quorums.system;
  }

  /** The reason why a configuration must not take effect; undefined: it may. */
  rejectionOf(configuration: Configuration): string | undefined {
    const verdict = this.#quorumsOf(configuration);
    return verdict.type === "system" ? undefined : verdict.fault.why;
  }

  get otherVoters(): readonly NodeId[] {
    return incomingVoters(this.log.configuration).filter((id) => id !== this.id);
  }

  /** The voters for which `has` returns true, as a bit mask for `quorums`. */
  maskOf(has: (id: NodeId) => boolean): number {
    const { voters } = this.quorums;
    let mask = 0;
    for (let i = 0; i < voters.length; i++) {
      const id = voters[i];
      if (id !== undefined && has(id)) mask |= 1 << i;
    }
    return mask;
  }

  // ---------------------------------------------------------------- the acceptor

  /** paxos/durable-promise. */
  mayGrant(ballot: Ballot): boolean {
    return mayGrant(this.#promised, ballot);
  }

  /** Promises `ballot`. This step returns the record. After its first promise a replica is no longer blank. */
  promise(ballot: Ballot): void {
    assert(this.mayGrant(ballot), "paxos/durable-promise: a promise never goes back", {
      ballot,
      promised: this.#promised,
    });
    assert(!this.isMute, "paxos/damaged-is-mute: a damaged acceptor promises nothing");
    if (ballot === this.#promised) return;
    this.#isBlank = false;
    this.#recordPromise(ballot);
  }

  /** Adopts the ballot of a leader: lower ballots are no longer served. This is not a promise to a candidate. */
  adoptBallot(ballot: Ballot): void {
    if (ballot > this.#promised) this.#recordPromise(ballot);
  }

  /** In a new era the chosen watermark is written first. Otherwise a restart could know the ballot but not its era. */
  #recordPromise(ballot: Ballot): void {
    if (this.#promiseLost) {
      this.#promised = ballot; // only in memory: a restart must not mistake this ballot for the lost promise
      return;
    }
    if (eraOf(ballot) > eraOf(this.#promised)) this.#recordChosen();
    this.#promised = ballot;
    this.#hasPromiseRecord = true;
    this.out.persist(promiseRecord(ballot, this.#isBlank, this.options.crc32));
  }

  /** Accepts as many values as it can. Returns the range to acknowledge. The caller has checked the ballot. */
  accept(message: PaxosAccept): readonly [LogIndex, LogIndex] | undefined {
    const { ballot, first, values } = message;
    assert(ballot === this.#promised, "paxos/durable-promise: accepted under the promised ballot", {
      ballot,
      promised: this.#promised,
    });
    let last: LogIndex = logIndex(first - 1);
    for (let i = 0; i < values.length; i++) {
      const value = values[i];
      const index = logIndex(first + i);
      if (value === undefined || index > this.log.chosen + this.#window) break;
      if (slotEra(value) !== eraOf(ballot)) break; // no leader sends that
      if (!this.#acceptOne(index, ballot, value)) break;
      last = index;
    }
    if (last < first || this.isMute) return undefined;
    return [first, last];
  }

  /**
   * Returns false if another value was chosen in this slot. The message is then stale, from a leader that has lost the
   * slot. The promise does not reveal that, because this node may have learned only what the next leader chose, without
   * any message from that leader itself.
   */
  #acceptOne(index: LogIndex, ballot: Ballot, value: SlotValue): boolean {
    const held = this.log.slot(index);
    const isSame = held === undefined || sameValue(held.value, value);
    const isRetained = held !== undefined && held.ballot >= ballot && eraOf(held.ballot) === eraOf(ballot);
    assert(isSame || held.ballot !== ballot, "paxos/chosen-by-quorum: one value a ballot", { index, ballot });
    if (index <= this.log.chosen || isRetained) return isSame;
    this.store(index, ballot, value);
    return true;
  }

  /** Puts a value into a slot. This step returns its record. */
  store(index: LogIndex, ballot: Ballot, value: SlotValue): void {
    this.#isBlank = false;
    if (!this.#hasPromiseRecord) this.#recordPromise(this.#promised);
    this.log.put(index, ballot, value, this.out.ticket);
    this.out.persist(acceptedRecord(index, ballot, value));
  }

  // ---------------------------------------------------------------- the learner

  /** paxos/learn-same-ballot: the leader of `ballot` says that the slots up to `upTo` are chosen. */
  chooseUpTo(ballot: Ballot, upTo: LogIndex): void {
    while (this.log.chosen < upTo && this.log.slot(logIndex(this.log.chosen + 1))?.ballot === ballot) this.chooseNext();
    this.#chooseLearned();
  }

  /** The value in the slot after the watermark is known to be the chosen one. */
  chooseNext(): void {
    const slot = this.log.choose();
    if (slot.value.tag === ValueTag.stop) {
      const { configuration, configurationIndex: index } = this.log;
      this.out.emit({ type: "configuration", configuration, index, committed: true });
    }
    this.#checkRepaired();
  }

  /** Values with the chosen ballot of their era were known to be chosen when they were stored. */
  #chooseLearned(): void {
    for (;;) {
      const slot = this.log.slot(logIndex(this.log.chosen + 1));
      if (slot === undefined || !isChosenBallot(slot.ballot) || eraOf(slot.ballot) !== this.log.era) return;
      this.chooseNext();
    }
  }

  /** paxos/damaged-is-mute. */
  #checkRepaired(): void {
    if (this.#damagedUpTo === undefined || this.log.chosen < this.#damagedUpTo) return;
    this.out.emit({ type: "repaired", upTo: this.#damagedUpTo });
    this.#damagedUpTo = undefined;
  }

  // ---------------------------------------------------------------- durable state

  /** This disk holds the chosen values up to here. Others rely on it, for example to promote this node to voter. */
  get durableChosen(): LogIndex {
    if (this.#moved !== undefined) return this.#moved.before;
    let index = this.#delivered;
    while (index < this.log.chosen && (this.log.slot(logIndex(index + 1))?.ticket ?? 0) <= this.out.completed) {
      index = logIndex(index + 1);
    }
    return index;
  }

  /**
   * Up to here this disk also records that the slots are chosen, so the node still knows it after a restart. Acceptors
   * may drop only such slots (paxos/acceptor-trim). Groups without acceptors do not need this, because the other
   * replicas know it too.
   */
  get recoverableChosen(): LogIndex {
    if (this.#recording !== undefined && this.#recording.ticket <= this.out.completed) {
      this.#recoverable = this.#recording.index;
      this.#recording = undefined;
    }
    const recoverable = Math.max(this.#recoverable, this.log.start.index);
    return logIndex(Math.min(recoverable, this.durableChosen));
  }

  /** Advances `recoverableChosen`. Called on every heartbeat if the group has acceptors. */
  persistChosen(): void {
    if (this.#recording !== undefined || this.isMute || this.log.chosen <= this.#recoverable) return;
    this.#recordedChosen = this.log.chosen;
    this.out.persist(chosenRecord(this.log.chosen, this.options.crc32));
    this.#recording = { ticket: this.out.ticket, index: this.log.chosen };
  }

  /** Records the chosen watermark occasionally, piggybacked on records that are written anyway. */
  appendChosenRecord(): void {
    const every = this.options.recordsChosen === true ? 1 : CHOSEN_RECORD_EVERY;
    if (this.out.hasRecords && this.log.chosen - this.#recordedChosen >= every) this.#recordChosen();
  }

  #recordChosen(): void {
    if (this.log.chosen <= this.#recordedChosen) return;
    this.#recordedChosen = this.log.chosen;
    this.out.persist(chosenRecord(this.log.chosen, this.options.crc32));
  }

  /** paxos/apply-durable: the entries that can be applied now. */
  takeCommitted(): readonly LogRecord[] {
    if (this.keepsLogOnly) {
      if (this.#moved === undefined) this.#delivered = this.durableChosen;
      return NONE;
    }
    let index = this.#delivered + 1;
    if (index > this.log.chosen) return NONE;
    const entries: LogRecord[] = [];
    for (; index <= this.log.chosen; index++) {
      const slot = this.log.slot(logIndex(index));
      assert(slot !== undefined, "paxos-log/chosen-is-final: chosen slots are in the log", { index });
      if (slot.ticket > this.out.completed) break;
      entries.push(this.log.entry(logIndex(index)));
    }
    this.#delivered = logIndex(index - 1);
    return entries.length === 0 ? NONE : entries;
  }

  // ---------------------------------------------------------------- the start of the log

  /** A checkpoint holds everything up to `start`. If it is lost, the record shows that at the next start. */
  trim(start: LogStart): void {
    if (start.index <= this.log.start.index) return;
    this.log.trim(start);
    this.out.persist(startRecord(start, this.options.crc32));
  }

  /** A snapshot was installed. Returns true if the log did not reach `start` and begins there now. */
  installed(start: LogStart): boolean {
    if (start.index <= this.log.chosen) {
      const here = this.log.startAt(start.index);
      assert(here === undefined || here.chain === start.chain, "paxos/chosen-by-quorum: chosen logs are equal", {
        index: start.index,
      });
      this.#delivered = logIndex(Math.max(this.#delivered, start.index));
      return false;
    }
    const { configuration } = this.log;
    this.log.install(start);
    this.out.persist(startRecord(start, this.options.crc32));
    this.#isBlank = false;
    this.#delivered = start.index;
    if (start.configuration !== configuration) {
      const { index } = start;
      this.out.emit({ type: "configuration", configuration: start.configuration, index, committed: true });
    }
    this.#chooseLearned();
    this.#checkRepaired();
    return true;
  }

  /**
   * paxos/acceptor-trim, `logOnly`: the state up to `start` is safe with other members, so this log may begin there.
   * Chosen slots that this disk does not hold yet are trimmed later. If the log ends below `start`, it jumps there and
   * keeps what it has accepted above; then this returns true.
   */
  moveStart(start: LogStart): boolean {
    assert(this.keepsLogOnly, "only a log without a state is moved", { index: start.index });
    if (this.#moved !== undefined || start.index <= this.log.start.index) return false;
    const before = this.durableChosen;
    if (start.index > before && start.index <= this.log.chosen) return false;
    const jumps = start.index > before;
    if (jumps) {
      this.installed(start);
    } else {
      const here = this.log.startAt(start.index);
      assert(here?.chain === start.chain, "paxos/chosen-by-quorum: chosen logs are equal", { index: start.index });
      this.trim(here);
    }
    this.#moved = { ticket: this.out.ticket, index: start.index, before };
    return jumps;
  }

  /** Reports that the log begins at its new start, once that is durable. */
  reportMoved(): void {
    if (this.#moved === undefined || this.#moved.ticket > this.out.completed) return;
    this.out.emit({ type: "moved", index: this.#moved.index });
    this.#moved = undefined;
  }
}
