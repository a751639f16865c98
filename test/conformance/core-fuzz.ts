/**
 * One random run of a cluster of cores, from one seed. First anything may happen at any step: messages are lost,
 * repeated and late; nodes crash, also during a write; clocks drift; members and leaders change; snapshots are sent;
 * disks hang, and records are damaged. Then all faults end, and the cluster must make progress within a limit.
 *
 * fuzz/survivable-faults. The faults stay within what cores must survive. Disks lose only what was not synced. One node
 *     at a time may have one damaged record, an entry or a vote, and its host knows it. Runs with `wipes` also lose
 *     whole data directories (`fuzz-directories.ts`), but harm fewer than a quorum of the voters at the same time.
 * fuzz/deterministic. All random numbers come from the seed, also those of the cores. So a seed always gives the same
 *     run.
 */
import { assert } from "../../src/base/assert.ts";
import { logIndex, type NodeId, nodeId } from "../../src/base/ids.ts";
import { Prng } from "../../src/base/prng.ts";
import {
  findMember,
  incomingVoters,
  type Member,
  type MemberRole,
} from "../../src/consensus/contract/configuration.ts";
import type { CoreFactory } from "../../src/consensus/contract/core.ts";
import { hasQuorum } from "../../src/consensus/quorum/quorum.ts";
import { isUnbound } from "../../src/group/members/membership.ts";
import { Cluster, type Fact, type Flight } from "../scenario/cluster.ts";
import { isVote } from "../scenario/machine.ts";
import type { ProtocolAdapter } from "../scenario/safety.ts";
import { FuzzDirectories } from "./fuzz-directories.ts";
import { canTakeOver, drawQuorums, foundersOf } from "./fuzz-quorums.ts";

export interface FuzzOptions {
  readonly factory: CoreFactory;
  readonly adapter: ProtocolAdapter | undefined;
  readonly seed: number;
  readonly nodes: number;
  readonly steps: number;
  readonly leaseMs?: number;
  /** Old messages arrive again, replaced leaders get reads, all lose the leader at the same time, learners come and go. */
  readonly storm?: boolean;
  /** Members change; records are damaged. Off for quorums that belong to fixed voters or need every voter. */
  readonly changes?: boolean;
  readonly damages?: boolean;
  /** The cluster starts with random quorums and changes them. Some changes ask for unsafe ones. */
  readonly quorums?: boolean;
  /** Nodes also lose their data directories, and the leaders' hosts bind members to new ones. Excludes `changes`. */
  readonly wipes?: boolean;
  /** Gets everything that happens, also as a line of text to compare runs by. */
  readonly observe?: (line: string, fact: Fact) => void;
}

/** Counts what happened in runs, so that tests can check that rare cases were reached. */
export interface FuzzTally {
  leaders: number;
  commits: number;
  crashes: number;
  tornWrites: number;
  changes: number;
  transfers: number;
  installs: number;
  truncations: number;
  reads: number;
  damages: number;
  lostVotes: number;
  repairs: number;
  /** Lost data directories, those among them of which the host knew, and reconciliations that began a change. */
  wipes: number;
  replacements: number;
  bindings: number;
  stepDowns: number;
  /** Runs that rightly ended without progress, because a quorum needs the damaged voter. */
  blocked: number;
}

export const emptyTally = (): FuzzTally => ({
  leaders: 0,
  commits: 0,
  crashes: 0,
  tornWrites: 0,
  changes: 0,
  transfers: 0,
  installs: 0,
  truncations: 0,
  reads: 0,
  damages: 0,
  lostVotes: 0,
  repairs: 0,
  wipes: 0,
  replacements: 0,
  bindings: 0,
  stepDowns: 0,
  blocked: 0,
});

const ELECTION_MS = 100;
const HEARTBEAT_MS = 10;
const NODES_MAX = 7;
const FLIGHTS_MAX = 60;
const ARCHIVE_MAX = 40;
/** The chance that hosts reconcile their members in a step, and that a crash also loses the data directory. */
const RECONCILE_CHANCE = 0.1;
const WIPE_CHANCE = 0.4;
/** After healing: elections, repairs, joint changes and snapshots each take a few election timeouts at most. */
const PROGRESS_MS = 40 * ELECTION_MS;

export const fuzzMember = (id: NodeId, role: MemberRole = "voter", promote = false): Member => ({
  id,
  incarnation: 0,
  role,
  promote,
  name: `n${id}`,
  address: `n${id}:1`,
  clientUrls: [],
});

/** Runs one seed. Throws at the first invariant that breaks. */
export function fuzz(options: FuzzOptions, tally: FuzzTally = emptyTally()): void {
  new FuzzRun(options, tally).run();
}

class FuzzRun {
  readonly #options: FuzzOptions;
  readonly #prng: Prng;
  readonly #tally: FuzzTally;
  readonly #cluster: Cluster;
  readonly #stalled = new Set<NodeId>();
  /** How often each kind of fault happens in this run. Some runs have much of one kind and none of another. */
  readonly #lossRate: number;
  readonly #crashRate: number;
  readonly #reorderRate: number;
  readonly #operateRate: number;
  readonly #partitionRate: number;
  readonly #timeoutRate: number;
  readonly #longWaitRate: number;
  readonly #calmRate: number;
  #proposals = 0;
  /** Old messages, which arrive again in a storm. */
  readonly #archive: Flight[] = [];
  readonly #directories: FuzzDirectories | undefined;

  constructor(options: FuzzOptions, tally: FuzzTally) {
    this.#options = options;
    this.#tally = tally;
    const prng = new Prng(options.seed);
    this.#prng = prng;
    this.#lossRate = prng.pick([0, 0.02, 0.1, 0.3]);
    this.#crashRate = prng.pick([0, 0.01, 0.03, 0.08]);
    this.#reorderRate = prng.pick([0.05, 0.3, 0.8]);
    this.#operateRate = prng.pick([0, 0.03, 0.12]);
    this.#partitionRate = prng.pick([0, 0.03, 0.1]);
    this.#timeoutRate = prng.pick([0, 0.2, 0.5]);
    this.#longWaitRate = prng.pick([0, 0.05, 0.2]);
    this.#calmRate = prng.pick([0.01, 0.04, 0.1]);
    const ids = Array.from({ length: options.nodes }, (_, i) => nodeId(i + 1));
    const draws = new Map<NodeId, Prng>();
    const drift = prng.pick([0, 0, 0.02]);
    this.#cluster = new Cluster({
      factory: options.factory,
      adapter: options.adapter,
      founders: foundersOf(
        ids.map((id) => fuzzMember(id)),
        options.quorums === true ? prng : undefined,
      ),
      random: (id) => {
        let draw = draws.get(id);
        if (draw === undefined) draws.set(id, (draw = prng.fork()));
        const own = draw;
        return () => own.unit();
      },
      clock: () => ({ offsetMs: prng.below(10_000), rate: 1 + drift * (prng.unit() * 2 - 1) }),
      tunables: {
        heartbeatMs: HEARTBEAT_MS,
        electionMs: ELECTION_MS,
        leaseMs: options.leaseMs ?? 0,
        uncommittedEntriesMax: prng.pick([4, 64]),
        inflightMessagesMax: prng.pick([1, 2, 16]),
        messageBytesMax: prng.pick([1, 8, 1_000]),
        lazyMs: options.seed % 3 === 0 ? HEARTBEAT_MS / 2 : 0,
      },
      observe: (fact) => this.#observe(fact),
    });
    this.#cluster.snapshotsHeld = true;
    if (options.wipes === true) this.#directories = new FuzzDirectories(this.#cluster, options.nodes);
  }

  run(): void {
    let step = 0;
    try {
      for (; step < this.#options.steps; step++) this.#act();
      this.#heal();
    } catch (error) {
      const { seed, nodes, steps, leaseMs } = this.#options;
      const where = step < steps ? `step ${step}` : "after healing";
      throw new Error(`Cannot pass seed ${seed} (${nodes} nodes, ${steps} steps, lease ${leaseMs ?? 0}): ${where}`, {
        cause: error,
      });
    }
  }

  #act(): void {
    const prng = this.#prng;
    const cluster = this.#cluster;
    if (prng.chance(this.#crashRate)) this.#crashOrRestart();
    if (prng.chance(this.#operateRate)) this.#operate();
    if (prng.chance(this.#partitionRate)) this.#partition();
    if (this.#options.storm === true) this.#storm();
    if (this.#directories !== undefined && prng.chance(RECONCILE_CHANCE)) this.#reconcile(this.#directories);
    // Now and then everything due happens in order for a while, so that there are leaders for the next faults.
    if (prng.chance(this.#calmRate)) cluster.run(prng.below(ELECTION_MS * 2));
    if (cluster.transfers.length > 0 && prng.chance(0.05)) {
      cluster.finishTransfer(prng.pick(cluster.transfers), prng.chance(0.8));
    }
    while (cluster.flights.length > FLIGHTS_MAX) cluster.lose(prng.pick(cluster.flights));
    const dice = prng.unit();
    if (dice < 0.4) this.#deliver();
    else if (dice < 0.6) this.#sync();
    else if (dice < 0.88) this.#wait();
    else if (dice < 0.96) this.#propose();
    else this.#read();
  }

  /** Old messages arrive again: they must have no effect. And most nodes lose the connection to the leader. */
  #storm(): void {
    const prng = this.#prng;
    const { flights } = this.#cluster;
    if (prng.chance(0.1) && flights.length > 0) {
      if (this.#archive.length === ARCHIVE_MAX) this.#archive.splice(prng.below(ARCHIVE_MAX), 1);
      this.#archive.push(prng.pick(flights));
    }
    if (prng.chance(0.1) && this.#archive.length > 0) this.#cluster.deliver(prng.pick(this.#archive), true);
    if (prng.chance(0.01)) {
      const lost = this.#cluster.leader ?? prng.pick(this.#cluster.ids);
      for (const id of this.#cluster.alive) {
        if (id !== lost && prng.chance(0.7)) this.#cluster.input(id, { type: "peer-lost", peer: lost });
      }
    }
  }

  /** Delivers a few messages: mostly in order, as a connection does, or in any order if the run reorders much. */
  #deliver(): void {
    const { flights } = this.#cluster;
    if (flights.length === 0) return this.#wait();
    for (let left = this.#prng.between(1, 6); left > 0; left--) {
      const flight = this.#prng.chance(this.#reorderRate) ? flights[this.#prng.below(flights.length)] : flights[0];
      if (flight === undefined) return;
      if (this.#prng.chance(this.#lossRate)) this.#cluster.lose(flight);
      else this.#cluster.deliver(flight, this.#prng.chance(0.05));
    }
  }

  #sync(): void {
    for (const id of this.#cluster.alive) {
      if (this.#cluster.machine(id).open.length > 0 && this.#prng.chance(0.4)) this.#cluster.sync(id);
    }
  }

  /** A little time passes, or as much as one node needs to time out although there is a leader. */
  #wait(): void {
    const prng = this.#prng;
    const { alive, nowMs } = this.#cluster;
    if (alive.length > 0 && prng.chance(this.#timeoutRate)) {
      const eager = prng.pick(alive);
      const wakeMs = this.#cluster.wakeMs(eager);
      // Half of the messages that would reset its timeout are lost.
      for (const flight of [...this.#cluster.flights]) {
        if (flight.to === eager && prng.chance(0.5)) this.#cluster.lose(flight);
      }
      if (Number.isFinite(wakeMs)) return this.#advance(Math.max(0, wakeMs - nowMs));
    }
    if (prng.chance(this.#longWaitRate)) return this.#advance(prng.below(ELECTION_MS));
    this.#advance(prng.chance(this.#reorderRate) ? prng.below(HEARTBEAT_MS * 2) : prng.below(3));
  }

  /** Time passes. Most ticks that are due happen, and some come later. */
  #advance(ms: number): void {
    const cluster = this.#cluster;
    cluster.nowMs += ms;
    for (const id of cluster.alive) {
      if (cluster.wakeMs(id) <= cluster.nowMs && this.#prng.chance(0.9)) cluster.tick(id);
    }
  }

  #pickNode(): NodeId | undefined {
    const { alive, leader } = this.#cluster;
    if (leader !== undefined && this.#prng.chance(0.7)) return leader;
    return alive.length > 0 ? this.#prng.pick(alive) : undefined;
  }

  /** The hosts of all leaders reconcile their members. */
  #reconcile(directories: FuzzDirectories): void {
    for (const id of this.#cluster.alive) if (directories.reconcile(id)) this.#tally.bindings++;
  }

  #propose(): void {
    const id = this.#pickNode();
    if (id === undefined) return;
    // A host accepts no commands before the members are bound to their directories.
    if (this.#directories !== undefined && isUnbound(this.#cluster.core(id).status().configuration)) return;
    this.#cluster.propose(id, `p${++this.#proposals}`);
  }

  #read(): void {
    const leaders = this.#cluster.alive.filter((other) => this.#cluster.core(other).role === "leader");
    // In a storm, a leader may be asked that was replaced and does not know it.
    const id = this.#options.storm === true && leaders.length > 0 ? this.#prng.pick(leaders) : this.#pickNode();
    if (id !== undefined) this.#cluster.read(id);
  }

  #crashOrRestart(): void {
    const cluster = this.#cluster;
    const prng = this.#prng;
    const down = cluster.ids.filter((id) => cluster.machine(id).core === undefined);
    if (down.length > 0 && prng.chance(0.6)) {
      cluster.start(prng.pick(down));
      return;
    }
    const { alive } = cluster;
    if (alive.length === 0) return;
    // Prefer a node with open writes, so that it crashes between a write and its completion.
    const busy = alive.filter((id) => cluster.machine(id).open.length > 0);
    const id = busy.length > 0 && prng.chance(0.7) ? prng.pick(busy) : prng.pick(alive);
    const open = cluster.machine(id).open.reduce((sum, write) => sum + write.records.length, 0);
    const keep = prng.below(open + 1);
    if (keep < open) this.#tally.tornWrites++;
    cluster.crash(id, keep);
    this.#stalled.delete(id);
    this.#tally.crashes++;
    if (prng.chance(0.3)) cluster.recycle(id);
    if (prng.chance(0.15) && this.#options.damages !== false) this.#damage(id);
    if (this.#directories !== undefined && prng.chance(WIPE_CHANCE)) this.#wipe(id, this.#directories);
  }

  #wipe(id: NodeId, directories: FuzzDirectories): void {
    if (!directories.mayHarm(id)) return; // fuzz/survivable-faults
    const loss = this.#prng.pick(["unknown", "known"] as const);
    directories.lose(id, loss);
    this.#tally.wipes++;
    if (loss === "known") this.#tally.replacements++;
  }

  #damage(id: NodeId): void {
    const cluster = this.#cluster;
    if (cluster.ids.some((other) => cluster.machine(other).damagedUpTo !== undefined)) return; // fuzz/survivable-faults
    if (this.#options.nodes < 3) return;
    if (this.#directories !== undefined && !this.#directories.mayHarm(id)) return; // fuzz/survivable-faults
    const votes = this.#options.adapter !== undefined && cluster.machine(id).disk.some((r) => isVote(r.kind));
    if (votes && this.#prng.chance(0.3)) {
      this.#directories?.markHarmed(id);
      cluster.damageVote(id);
      this.#tally.lostVotes++;
      return;
    }
    const first = cluster.machine(id).checkpoint.index + 1;
    const last = cluster.safety.durableLast(id);
    if (last < first) return;
    this.#directories?.markHarmed(id);
    cluster.damage(id, logIndex(this.#prng.between(first, last)));
    this.#tally.damages++;
  }

  #partition(): void {
    const cluster = this.#cluster;
    const prng = this.#prng;
    if (prng.chance(0.5)) {
      cluster.heal();
      return;
    }
    const { ids } = cluster;
    if (ids.length < 2) return;
    switch (prng.below(4)) {
      case 0: {
        // Two sides.
        const side = new Set(ids.filter(() => prng.chance(0.5)));
        for (const a of ids) for (const b of ids) if (side.has(a) !== side.has(b)) cluster.cut(a, b);
        return;
      }
      case 1: {
        // The leader, perhaps with one other node, against the rest.
        const { leader } = cluster;
        if (leader === undefined) return;
        const side = new Set([leader, ...(prng.chance(0.5) ? [prng.pick(ids)] : [])]);
        for (const a of ids) for (const b of ids) if (side.has(a) !== side.has(b)) cluster.cut(a, b);
        return;
      }
      case 2: {
        // One direction of one link.
        const [a, b] = prng.shuffle([...ids]);
        if (a !== undefined && b !== undefined) cluster.cut(a, b);
        return;
      }
      default: {
        // A bridge: one node reaches all, the others reach only it.
        const bridge = prng.pick(ids);
        for (const a of ids) for (const b of ids) if (a !== b && a !== bridge && b !== bridge) cluster.cut(a, b);
      }
    }
  }

  /** What an operator or a host does now and then. */
  #operate(): void {
    const cluster = this.#cluster;
    const prng = this.#prng;
    const { leader, alive } = cluster;
    const someone = alive.length > 0 ? prng.pick(alive) : undefined;
    switch (prng.below(6)) {
      case 0:
        if (leader !== undefined && this.#mayChange) this.#change(leader);
        return;
      case 1: {
        const to = prng.pick(cluster.ids);
        if (leader !== undefined && cluster.transfer(leader, to).type === "accepted") this.#tally.transfers++;
        return;
      }
      case 2:
      case 3:
        if (someone !== undefined) cluster.checkpoint(someone, prng.pick([0, 0, 2, 5]));
        return;
      case 4:
        if (someone !== undefined) this.#stall(someone, !this.#stalled.has(someone));
        return;
      default:
        if (someone !== undefined) cluster.input(someone, { type: "peer-lost", peer: prng.pick(cluster.ids) });
    }
  }

  get #mayChange(): boolean {
    return this.#options.changes !== false && this.#directories === undefined;
  }

  #stall(id: NodeId, stalled: boolean): void {
    if (stalled) this.#stalled.add(id);
    else this.#stalled.delete(id);
    this.#cluster.input(id, { type: "disk", stalled });
  }

  #change(leader: NodeId): void {
    const prng = this.#prng;
    const before = this.#cluster.core(leader).status().configuration;
    const keepsVoters = this.#options.storm === true && prng.chance(0.5);
    const ids = Array.from({ length: NODES_MAX }, (_, i) => nodeId(i + 1)).filter((id) =>
      findMember(before, id) === undefined
        ? prng.chance(0.3)
        : prng.chance(0.8) || (keepsVoters && findMember(before, id)?.role === "voter"),
    );
    const members = ids.map((id) => {
      const now = findMember(before, id);
      if (keepsVoters && now !== undefined) return { ...now, address: `n${id}:1` };
      if (keepsVoters) return fuzzMember(id, "learner", prng.chance(0.5));
      const role: MemberRole = prng.chance(0.75) ? "voter" : "learner";
      return fuzzMember(id, role, role === "learner" && prng.chance(0.5));
    });
    const quorums = this.#options.quorums === true && prng.chance(0.7) ? drawQuorums(ids, prng) : undefined;
    if (this.#cluster.change(leader, members, quorums).type !== "accepted") return;
    this.#tally.changes++;
    for (const id of ids) if (!this.#cluster.machines.has(id)) this.#cluster.add(id);
  }

  /** All faults end. There must soon be a leader, all members at the same index, and serves to a write and a read. */
  #heal(): void {
    const cluster = this.#cluster;
    cluster.heal();
    cluster.snapshotsHeld = false;
    for (const id of cluster.ids) if (cluster.machine(id).core === undefined) cluster.start(id);
    for (const id of [...this.#stalled]) this.#stall(id, false);
    let written: string | undefined;
    let read: { readonly id: NodeId; readonly context: number } | undefined;
    const done = (): boolean => {
      if (this.#directories !== undefined) this.#reconcile(this.#directories);
      const { leader } = cluster;
      if (leader === undefined) return false;
      if (this.#directories !== undefined && !this.#directories.isAllBound(leader)) return false; // all must vote again
      if (written === undefined) {
        const text = `p${++this.#proposals}`;
        if (cluster.propose(leader, text).type !== "accepted") return false;
        written = text;
        read = { id: leader, context: cluster.read(leader) };
        return false;
      }
      const status = cluster.core(leader).status();
      // A damaged member votes again when its log has reached the damaged index. Until then writes continue.
      if (status.configuration.members.some(({ id }) => cluster.core(id).status().damaged)) {
        cluster.propose(leader, `p${++this.#proposals}`);
        return false;
      }
      if (status.commit !== status.last || status.configuration.outgoing.length > 0) return false;
      return status.configuration.members.every(({ id }) => {
        const other = cluster.core(id).status();
        return cluster.machine(id).applied === status.last && !other.damaged && other.leader === leader;
      });
    };
    // Called once per heartbeat: `done` also proposes, and must not do that at every event.
    let waitedMs = 0;
    while (!done() && waitedMs < PROGRESS_MS) {
      cluster.run(HEARTBEAT_MS);
      waitedMs += HEARTBEAT_MS;
    }
    if (waitedMs >= PROGRESS_MS && !done()) {
      // Without the damaged voter there may be no quorum, as with one of two voters. Then waiting for an operator is
      // right. If phase 2 needs more voters than phase 1, there may even be a leader.
      const excused = (cluster.leader === undefined || this.#options.quorums === true) && this.#isBlockedByDamage();
      assert(excused, "no progress after healing", this.#describeState());
      this.#tally.blocked++;
      return;
    }
    cluster.run(ELECTION_MS);
    for (const id of cluster.alive) {
      const open = cluster.safety.openReads(id);
      assert(open.length === 0, "a read was never answered", { id, open, read });
    }
  }

  #isBlockedByDamage(): boolean {
    const cluster = this.#cluster;
    // An empty founder votes for no node that has entries (raft/blank-voter), so it counts like a damaged one.
    const sound = (id: NodeId): boolean => {
      if (!cluster.machines.has(id)) return false;
      const { damaged, last } = cluster.core(id).status();
      return !damaged && last > 0 && this.#directories?.isLost(id) !== true;
    };
    return cluster.ids.some((id) => {
      const { configuration } = cluster.core(id).status();
      if (configuration.quorums !== undefined) return !canTakeOver(configuration, sound);
      return !hasQuorum({ incoming: incomingVoters(configuration), outgoing: configuration.outgoing }, sound);
    });
  }

  #describeState(): unknown {
    const cluster = this.#cluster;
    return cluster.ids.map((id) => {
      const { role, term, commit, first, last, damaged, leader, configuration, peers } = cluster.core(id).status();
      const { applied } = cluster.machine(id);
      const voters = incomingVoters(configuration);
      const { outgoing } = configuration;
      return { id, role, term, leader, commit, first, last, applied, damaged, voters, outgoing, peers };
    });
  }

  #observe(fact: Fact): void {
    const tally = this.#tally;
    if (fact.type === "event") {
      if (fact.event.type === "role" && fact.event.role === "leader") tally.leaders++;
      if (fact.event.type === "role" && fact.before === "leader") tally.stepDowns++;
      if (fact.event.type === "truncated") tally.truncations++;
      if (fact.event.type === "repaired") tally.repairs++;
    } else if (fact.type === "applied") tally.commits += fact.records.length;
    else if (fact.type === "read" && fact.grant.index !== undefined) tally.reads++;
    else if (fact.type === "snapshot" && fact.phase === "installed") tally.installs++;
    this.#options.observe?.(`${this.#cluster.nowMs} ${JSON.stringify(fact)}`, fact);
  }
}
