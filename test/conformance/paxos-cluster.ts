/**
 * A cluster of Paxos cores in virtual time, with its own checks after every step:
 *
 * paxos-cluster/one-chosen-value. A slot has one chosen value: what a phase-2 quorum of its era has synced under one
 *     ballot is the same for all ballots. Every replica hands over this value with the same chain. Its term is the
 *     highest origin so far.
 * paxos-cluster/apply-in-order. Entries are handed over in order, without gaps, once per start, and only if this disk
 *     has them.
 * paxos-cluster/durable-claims. An acknowledgement or a promise leaves only when this disk holds what it claims.
 *     Durable promises never go back.
 * paxos-cluster/one-leader. A ballot has one leader, in one run of its process.
 * paxos-cluster/fresh-reads. A granted read covers all that any node knew to be chosen when it was requested.
 * paxos-cluster/honest-outcomes. A rejected proposal is never chosen; an accepted one at its index or never, and in no
 *     earlier term. Commit indexes never fall, nor do terms along the log.
 * paxos-cluster/trim-keeps-state. When an acceptor without state has trimmed its log (paxos/acceptor-trim), every
 *     phase-1 quorum of the newest era has a voter with state whose disk has, or had before damage, the chosen values
 *     up to there. Such an acceptor hands over nothing.
 */
import { crc32 } from "node:zlib";
import { assert } from "../../src/base/assert.ts";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { type LogIndex, logIndex, type NodeId, term } from "../../src/base/ids.ts";
import {
  type Configuration,
  decodeConfiguration,
  EMPTY_CONFIGURATION,
  incomingVoters,
} from "../../src/consensus/contract/configuration.ts";
import type {
  ConsensusCore,
  CoreEvent,
  CoreFactory,
  CoreOptions,
  Effects,
  Input,
  LogStart,
  StepOutcome,
} from "../../src/consensus/contract/core.ts";
import { chainHash, isSlot, isSticky, type LogRecord, RecordKind } from "../../src/consensus/contract/record.ts";
import { ballotText, eraOf, isChosenBallot } from "../../src/consensus/paxos/ballot.ts";
import { decodePaxosMessage } from "../../src/consensus/paxos/messages.ts";
import { readAccepted } from "../../src/consensus/paxos/value.ts";
import { type QuorumSystem, quorumSystem } from "../../src/consensus/quorum/quorum-system.ts";

export interface Machine {
  readonly id: NodeId;
  core: ConsensusCore | undefined;
  startCount: number;
  disk: LogRecord[];
  open: { readonly ticket: number; readonly records: readonly LogRecord[] }[];
  checkpoint: LogStart;
  applied: number;
  damagedUpTo: LogIndex | undefined;
  /** The ballots of all slots that were ever synced here: the node may have acknowledged them. */
  readonly held: Map<number, Set<number>>;
  /** The origin of the newest value that was synced in each slot. */
  readonly origins: Map<number, number>;
  promised: number;
  commit: number;
  readonly reads: Map<number, number>;
  nextTicket: number;
}

export interface Flight {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly frame: Uint8Array;
}

interface Chosen {
  readonly term: number;
  readonly chain: number;
  readonly text: string;
}

export interface PaxosClusterOptions {
  readonly factory: CoreFactory;
  readonly founders: Configuration;
  readonly quorumsOf?: (configuration: Configuration) => QuorumSystem;
  /** Nodes that keep a log and no state. */
  readonly acceptors?: ReadonlySet<NodeId>;
  readonly tunables: Omit<CoreOptions, "id" | "random" | "crc32" | "priority">;
  readonly random: () => number;
  readonly observe?: (line: string) => void;
}

export class PaxosCluster {
  nowMs = 0;
  readonly machines: Map<NodeId, Machine> = new Map();
  flights: Flight[] = [];
  transfers: { readonly from: NodeId; readonly run: number; readonly to: NodeId; readonly start: LogStart }[] = [];
  readonly cut: Set<string> = new Set();
  readonly counts: Record<string, number> = {};
  readonly #options: PaxosClusterOptions;
  /** For paxos-cluster/one-chosen-value: the origin of each chosen value, and the log that replicas handed over. */
  readonly #chosenOrigins = new Map<number, number>();
  readonly #log: Chosen[] = [];
  readonly #quorumsOfEra = new Map<number, QuorumSystem>();
  readonly #leaders = new Map<number, string>();
  readonly #accepted = new Map<string, { readonly index: number; readonly term: number }>();
  readonly #refused = new Set<string>();
  #contexts = 0;

  constructor(options: PaxosClusterOptions) {
    this.#options = options;
    this.#quorumsOfEra.set(0, this.#quorums(options.founders));
    for (const { id } of options.founders.members) this.add(id, options.founders);
  }

  #quorums(configuration: Configuration): QuorumSystem {
    if (this.#options.quorumsOf !== undefined) return this.#options.quorumsOf(configuration);
    const verdict = quorumSystem({ type: "majority" }, incomingVoters(configuration));
    assert(verdict.type === "system", "a majority");
    return verdict.system;
  }

  get ids(): readonly NodeId[] {
    return [...this.machines.keys()].sort((a, b) => a - b);
  }

  get alive(): readonly NodeId[] {
    return this.ids.filter((id) => this.machine(id).core !== undefined);
  }

  get leader(): NodeId | undefined {
    let best: NodeId | undefined;
    for (const id of this.alive) {
      if (this.core(id).role !== "leader") continue;
      if (best === undefined || this.core(id).term > this.core(best).term) best = id;
    }
    return best;
  }

  get committed(): number {
    return this.#log.length;
  }

  machine(id: NodeId): Machine {
    const machine = this.machines.get(id);
    assert(machine !== undefined, "a machine of this cluster", { id });
    return machine;
  }

  core(id: NodeId): ConsensusCore {
    const { core } = this.machine(id);
    assert(core !== undefined, "a machine that runs", { id });
    return core;
  }

  isAcceptor(id: NodeId): boolean {
    return this.#options.acceptors?.has(id) === true;
  }

  count(what: string): void {
    this.counts[what] = (this.counts[what] ?? 0) + 1;
  }

  // ---- machines ----

  add(id: NodeId, configuration: Configuration = EMPTY_CONFIGURATION): void {
    this.machines.set(id, {
      id,
      core: undefined,
      startCount: 0,
      disk: [],
      open: [],
      checkpoint: { index: logIndex(0), term: term(0), chain: 0, configuration },
      applied: 0,
      damagedUpTo: undefined,
      held: new Map(),
      origins: new Map(),
      promised: 0,
      commit: 0,
      reads: new Map(),
      nextTicket: 1,
    });
    this.start(id);
  }

  start(id: NodeId): void {
    const machine = this.machine(id);
    machine.startCount++;
    if (this.isAcceptor(id)) machine.checkpoint = newestStart(machine);
    machine.applied = machine.checkpoint.index;
    machine.reads.clear();
    machine.nextTicket = 1;
    machine.core = this.#options.factory(
      { ...this.#options.tunables, id, random: this.#options.random, priority: 0, crc32 },
      { start: machine.checkpoint, records: [...machine.disk], damagedUpTo: machine.damagedUpTo },
      this.nowMs,
    );
    machine.commit = machine.core.commit;
    assert(machine.core.role !== "leader", "paxos-cluster/one-leader: a node leads right after its start", { id });
    assert(machine.core.term >= machine.promised, "paxos-cluster/durable-claims: a promise was forgotten", {
      id,
      term: machine.core.term,
    });
  }

  crash(id: NodeId, keep: number): void {
    const machine = this.machine(id);
    this.#write(machine, machine.open.flatMap((w) => w.records).slice(0, keep));
    machine.open = [];
    machine.core = undefined;
    this.transfers = this.transfers.filter((t) => t.from !== id);
    for (let at = this.transfers.length - 1; at >= 0; at--) {
      if (this.transfers[at]?.to === id) this.finishTransfer(at, false);
    }
    this.count("crashes");
  }

  /** Makes one synced slot of a stopped node unreadable. Returns false if it has none. */
  damage(id: NodeId, pick: (count: number) => number): boolean {
    const machine = this.machine(id);
    const slots = [...machine.held.keys()].filter((slot) => slot > machine.checkpoint.index);
    if (slots.length === 0) return false;
    const slot = slots[pick(slots.length)];
    machine.disk = machine.disk.filter((r) => r.index !== slot || isSticky(r.kind));
    machine.damagedUpTo = logIndex(Math.max(...slots, machine.damagedUpTo ?? 0));
    this.count("damages");
    return true;
  }

  /** Removes records that recovery does not need, as a WAL does with old segments. */
  recycle(id: NodeId): void {
    const machine = this.machine(id);
    const newest = new Map<string, LogRecord>();
    for (const record of machine.disk) {
      if (!isSticky(record.kind) && record.index <= machine.checkpoint.index) continue;
      const key = isSticky(record.kind) ? `kind ${record.kind}` : `slot ${record.index}`;
      newest.delete(key);
      newest.set(key, record);
    }
    machine.disk = [...newest.values()];
  }

  sync(id: NodeId): void {
    const machine = this.machine(id);
    const write = machine.open.shift();
    if (write === undefined) return;
    this.#write(machine, write.records);
    if (machine.core !== undefined) this.input(id, { type: "durable", ticket: write.ticket });
  }

  #write(machine: Machine, records: readonly LogRecord[]): void {
    for (const record of records) {
      machine.disk.push(record);
      if (record.kind === RecordKind.promise) {
        assert(record.term >= machine.promised, "paxos-cluster/durable-claims: a promise goes back", {
          id: machine.id,
        });
        machine.promised = record.term;
      } else if (isSlot(record.kind)) {
        assert(crc32(record.body) === record.bodyCrc, "a body was changed", { index: record.index });
        const held = machine.held.get(record.index);
        if (held === undefined) machine.held.set(record.index, new Set([record.term]));
        else held.add(record.term);
        machine.origins.set(record.index, readAccepted(record).origin);
        this.#checkChosen(record);
      } else if (record.kind === RecordKind.start && this.isAcceptor(machine.id)) {
        machine.checkpoint = newestStart(machine);
        this.#checkAcceptorStarts();
      }
    }
  }

  /** Checks paxos-cluster/trim-keeps-state. */
  #checkAcceptorStarts(): void {
    if (this.#options.acceptors === undefined) return;
    const era = Math.max(...this.#quorumsOfEra.keys());
    const system = this.#quorumsOfEra.get(era);
    assert(system !== undefined, "an era that is known", { era });
    const acceptors = system.voters.filter((id) => this.isAcceptor(id));
    const upTo = Math.max(0, ...acceptors.map((id) => this.machine(id).checkpoint.index));
    let without = 0;
    for (const [i, id] of system.voters.entries()) {
      if (this.isAcceptor(id) || this.#knownUpTo(id, upTo) < upTo) without |= 1 << i;
    }
    assert(!system.isPhase1(without), "paxos-cluster/trim-keeps-state: a phase-1 quorum misses trimmed values", {
      era,
      upTo,
      without,
    });
  }

  #knownUpTo(id: NodeId, upTo: number): number {
    const machine = this.machine(id);
    let index: number = machine.checkpoint.index;
    const known = Math.max(...machine.disk.map((r) => (r.kind === RecordKind.chosen ? r.index : 0)), index);
    while (index < Math.min(upTo, known) && machine.origins.get(index + 1) === this.#chosenOrigins.get(index + 1))
      index++;
    return index;
  }

  /**
   * Checks paxos-cluster/one-chosen-value. The value is chosen if a phase-2 quorum of its era has it under this ballot.
   */
  #checkChosen(record: LogRecord): void {
    const { origin } = readAccepted(record);
    const known = this.#chosenOrigins.get(record.index);
    if (isChosenBallot(record.term)) {
      assert(
        known === undefined || known === origin,
        "paxos-cluster/one-chosen-value: a wrong value is stored as chosen",
        { index: record.index },
      );
      return;
    }
    const system = this.#quorumsOfEra.get(eraOf(record.term));
    if (system === undefined) return;
    let mask = 0;
    for (const [i, id] of system.voters.entries()) {
      if (this.machines.get(id)?.held.get(record.index)?.has(record.term) === true) mask |= 1 << i;
    }
    if (!system.isPhase2(mask)) return;
    assert(known === undefined || known === origin, "paxos-cluster/one-chosen-value: two values chosen in one slot", {
      index: record.index,
      ballot: ballotText(record.term),
      origins: [known, origin],
    });
    this.#chosenOrigins.set(record.index, origin);
  }

  // ---- inputs ----

  input(id: NodeId, input: Input): StepOutcome | undefined {
    const machine = this.machine(id);
    const core = this.core(id);
    const effects = core.step(input, this.nowMs);
    this.#perform(machine, core, effects);
    assert(core.commit >= machine.commit, "paxos-cluster/honest-outcomes: a commit index went back", { id });
    machine.commit = core.commit;
    if (core.role === "leader") {
      const run = `${id}/${machine.startCount}`;
      const known = this.#leaders.get(core.term);
      assert(known === undefined || known === run, "paxos-cluster/one-leader: two leaders of one ballot", {
        known,
        run,
        term: core.term,
      });
      if (known === undefined) {
        this.count("leaders");
        this.count(`leads ${id}`);
      }
      this.#leaders.set(core.term, run);
    }
    if (machine.damagedUpTo !== undefined && !core.status().damaged && machine.open.length === 0) {
      machine.damagedUpTo = undefined;
    }
    return effects.outcome;
  }

  propose(id: NodeId, text: string): StepOutcome {
    const body = utf8(text);
    const outcome = this.input(id, { type: "propose", body, bodyCrc: crc32(body) });
    assert(outcome !== undefined, "a proposal has an outcome");
    if (outcome.type === "rejected") this.#refused.add(text);
    else this.#accepted.set(text, outcome);
    return outcome;
  }

  read(id: NodeId): void {
    const context = ++this.#contexts;
    const known = this.alive.map((other) => this.core(other).commit as number);
    this.machine(id).reads.set(context, Math.max(this.committed, ...known));
    this.input(id, { type: "read", context });
  }

  checkpoint(id: NodeId, kept: number): void {
    if (this.isAcceptor(id)) return;
    const machine = this.machine(id);
    const core = this.core(id);
    const start = core.startAt(logIndex(machine.applied));
    assert(start !== undefined, "what is applied lies in the log", { id, applied: machine.applied });
    machine.checkpoint = start;
    const at = core.startAt(logIndex(Math.max(core.status().first - 1, start.index - kept)));
    assert(at !== undefined, "a trim point lies in the log", { id });
    this.input(id, { type: "trim", start: at });
    this.count("trims");
  }

  finishTransfer(at: number, ok: boolean): void {
    const [transfer] = this.transfers.splice(at, 1);
    if (transfer === undefined) return;
    const { from, to, start } = transfer;
    const receiver = this.machine(to);
    // The sender may not know yet that the receiver keeps no state. The receiver's host rejects the snapshot.
    const arrives = ok && receiver.core !== undefined && !this.isAcceptor(to);
    if (arrives && start.index > receiver.applied) {
      assert(
        this.#log[start.index - 1]?.chain === start.chain,
        "paxos-cluster/one-chosen-value: a snapshot of another log",
        { start },
      );
      receiver.checkpoint = start;
      receiver.applied = start.index;
      this.count("installs");
      this.input(to, { type: "installed", start });
    }
    const sender = this.machine(from);
    if (sender.core !== undefined && sender.startCount === transfer.run) {
      this.input(from, { type: "snapshot-sent", peer: to, index: start.index, ok: arrives });
    }
  }

  deliver(flight: Flight, keep = false): void {
    if (!keep) this.lose(flight);
    if (this.machines.get(flight.to)?.core === undefined) return;
    this.input(flight.to, { type: "message", from: flight.from, frame: flight.frame });
  }

  lose(flight: Flight): void {
    const at = this.flights.indexOf(flight);
    if (at >= 0) this.flights.splice(at, 1);
  }

  tickDue(id: NodeId): boolean {
    if (this.core(id).deadlineMs > this.nowMs) return false;
    this.input(id, { type: "tick" });
    return true;
  }

  /** Time passes without faults: writes are completed and messages arrive immediately. */
  run(ms: number): void {
    const endMs = this.nowMs + ms;
    for (;;) {
      let busy = true;
      while (busy) {
        busy = false;
        for (const id of this.ids) {
          while (this.machine(id).open.length > 0) {
            this.sync(id);
            busy = true;
          }
        }
        const flight = this.flights[0];
        if (flight !== undefined) {
          this.deliver(flight);
          busy = true;
        }
        if (this.transfers.length > 0) {
          this.finishTransfer(0, true);
          busy = true;
        }
        for (const id of this.alive) if (this.tickDue(id)) busy = true;
      }
      const next = Math.min(...this.alive.map((id) => this.core(id).deadlineMs));
      if (!(next <= endMs)) break;
      this.nowMs = Math.max(this.nowMs, next);
    }
    this.nowMs = endMs;
  }

  // ---- effects ----

  #perform(machine: Machine, core: ConsensusCore, effects: Effects): void {
    const { id } = machine;
    if (effects.persist !== undefined) {
      const { ticket, records } = effects.persist;
      assert(ticket === machine.nextTicket++, "tickets rise by one", { id, ticket });
      machine.open.push({ ticket, records });
    }
    for (const { to, frame } of effects.send) {
      assert(to !== id, "a node does not send to itself", { id });
      this.#checkFrame(machine, frame);
      this.#options.observe?.(`${this.nowMs} ${id}>${to} ${JSON.stringify(decodePaxosMessage(frame))}`);
      if (!this.cut.has(`${id}>${to}`)) this.flights.push({ from: id, to, frame });
    }
    for (const event of effects.events) this.#event(machine, core, event);
    for (const record of effects.committed) this.#handOver(machine, record);
    for (const { context, index } of effects.reads) {
      const lowest = machine.reads.get(context);
      assert(lowest !== undefined, "paxos-cluster/fresh-reads: a read was answered that was not open", { id, context });
      machine.reads.delete(context);
      if (index === undefined) continue;
      assert(index >= lowest, "paxos-cluster/fresh-reads: a stale read was granted", { id, index, lowest });
      this.count("reads");
    }
  }

  /** Checks paxos-cluster/durable-claims. */
  #checkFrame(machine: Machine, frame: Uint8Array): void {
    const message = decodePaxosMessage(frame);
    if (message.type === "promise" || message.type === "prepare") {
      assert(machine.promised >= message.ballot, "paxos-cluster/durable-claims: sent before the promise was durable", {
        id: machine.id,
      });
    }
    if (message.type !== "accepted") return;
    for (const [first, last] of message.ranges) {
      for (let slot = first as number; slot <= last; slot++) {
        const held = machine.held.has(slot) || slot <= machine.checkpoint.index;
        assert(held, "paxos-cluster/durable-claims: acknowledged before durable", { id: machine.id, slot });
      }
    }
  }

  #event(machine: Machine, core: ConsensusCore, event: CoreEvent): void {
    const { id } = machine;
    this.#options.observe?.(`${this.nowMs} ${id} ${JSON.stringify(event)}`);
    this.count(event.type);
    if (event.type !== "need-snapshot") return;
    assert(!this.isAcceptor(id), "paxos-cluster/trim-keeps-state: a node without state sends a snapshot", {
      id,
      to: event.peer,
    });
    if (this.transfers.some((t) => t.from === id && t.to === event.peer)) return;
    const start = core.startAt(logIndex(machine.applied));
    assert(start !== undefined, "what is applied lies in the log", { id });
    this.transfers.push({ from: id, run: machine.startCount, to: event.peer, start });
  }

  #handOver(machine: Machine, record: LogRecord): void {
    const { id } = machine;
    const { index } = record;
    assert(!this.isAcceptor(id), "paxos-cluster/trim-keeps-state: entries were handed over on a node without state", {
      id,
      index,
    });
    if (index <= machine.applied) return; // a snapshot already contained it
    assert(index === machine.applied + 1, "paxos-cluster/apply-in-order: handed over out of order", {
      id,
      index,
      applied: machine.applied,
    });
    const onDisk = machine.held.has(index);
    assert(onDisk, "paxos-cluster/apply-in-order: handed over before durable", { id, index });
    machine.applied = index;
    const text = record.kind === RecordKind.command ? fromUtf8(record.body) : "";
    const known = this.#log[index - 1];
    if (known !== undefined) {
      assert(
        known.chain === record.chain && known.term === record.term && known.text === text,
        "paxos-cluster/one-chosen-value: replicas differ",
        {
          id,
          index,
          terms: [known.term, record.term],
        },
      );
      return;
    }
    assert(index === this.#log.length + 1, "paxos-cluster/apply-in-order: the log has no gaps", { index });
    const origin = this.#chosenOrigins.get(index);
    const truth = origin === undefined ? undefined : Math.max(origin, this.#log.at(-1)?.term ?? 0);
    assert(truth === record.term, "paxos-cluster/one-chosen-value: handed over a value that no quorum of disks has", {
      id,
      index,
      truth,
      term: record.term,
    });
    assert(
      record.chain === chainHash(this.#log.at(-1)?.chain ?? 0, record.term, record.bodyCrc),
      "paxos-cluster/one-chosen-value: the chain breaks",
      { index },
    );
    this.#log.push({ term: record.term, chain: record.chain, text });
    if (record.kind === RecordKind.configuration && !this.#quorumsOfEra.has(eraOf(record.term))) {
      const start = this.core(id).startAt(index);
      assert(start !== undefined, "an entry just handed up lies in the log", { index });
      this.#quorumsOfEra.set(eraOf(record.term), this.#quorums(start.configuration));
      this.count("eras");
      this.#checkAcceptorStarts();
    }
    if (text === "") return;
    this.count("commits");
    assert(!this.#refused.has(text), "paxos-cluster/honest-outcomes: a rejected proposal was chosen", { text });
    const place = this.#accepted.get(text);
    // If a later leader recovered it behind own entries, it has a higher term than it was accepted with.
    assert(
      place?.index === index && place.term <= record.term,
      "paxos-cluster/honest-outcomes: chosen at another index",
      { text, place },
    );
  }
}

/** Where the log of an acceptor begins: after its newest start record, or where it began first. */
function newestStart({ disk, checkpoint }: Machine): LogStart {
  const record = disk.findLast((r) => r.kind === RecordKind.start);
  if (record === undefined || record.index <= checkpoint.index) return checkpoint;
  const { index, term: reached, chain, body } = record;
  return { index, term: reached, chain, configuration: decodeConfiguration(body) };
}
