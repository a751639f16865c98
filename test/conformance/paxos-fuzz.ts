/**
 * One random run of a cluster of Paxos cores, from one seed. First anything may happen at any step. Then all faults
 * end, and the cluster must make progress within a limit. `paxos-cluster.ts` checks its invariants after every step.
 */
import { assert } from "../../src/base/assert.ts";
import { type NodeId, nodeId } from "../../src/base/ids.ts";
import { Prng } from "../../src/base/prng.ts";
import type { Configuration } from "../../src/consensus/contract/configuration.ts";
import {
  findMember,
  incomingVoters,
  type Member,
  type MemberRole,
} from "../../src/consensus/contract/configuration.ts";
import type { CoreFactory } from "../../src/consensus/contract/core.ts";
import { hasQuorum } from "../../src/consensus/quorum/quorum.ts";
import type { QuorumSystem } from "../../src/consensus/quorum/quorum-system.ts";
import { fuzzMember } from "./core-fuzz.ts";
import { PaxosCluster } from "./paxos-cluster.ts";

export interface PaxosFuzzOptions {
  readonly factory: CoreFactory;
  readonly seed: number;
  readonly nodes: number;
  readonly steps: number;
  /** Members change. Off for runs whose quorums belong to fixed voters. */
  readonly changes?: boolean;
  readonly quorumsOf?: (configuration: Configuration) => QuorumSystem;
  /** Members that keep a log and no state. */
  readonly acceptors?: ReadonlySet<NodeId>;
  readonly observe?: (line: string) => void;
}

const ELECTION_MS = 100;
const HEARTBEAT_MS = 10;
const NODES_MAX = 7;
const FLIGHTS_MAX = 80;
const PROGRESS_MS = 60 * ELECTION_MS;

/** Runs one seed. Returns how often each thing happened. Throws at the first invariant that breaks. */
export function paxosFuzz(options: PaxosFuzzOptions): Readonly<Record<string, number>> {
  return new PaxosRun(options).run();
}

class PaxosRun {
  readonly #options: PaxosFuzzOptions;
  readonly #prng: Prng;
  readonly #cluster: PaxosCluster;
  readonly #rates: Readonly<
    Record<"loss" | "crash" | "reorder" | "operate" | "partition" | "longWait" | "calm", number>
  >;
  readonly #stalled = new Set<NodeId>();
  #proposals = 0;

  constructor(options: PaxosFuzzOptions) {
    this.#options = options;
    const prng = new Prng(options.seed);
    this.#prng = prng;
    this.#rates = {
      loss: prng.pick([0, 0.02, 0.1, 0.3]),
      crash: prng.pick([0, 0.01, 0.03, 0.08]),
      reorder: prng.pick([0.05, 0.3, 0.8]),
      operate: prng.pick([0, 0.03, 0.12]),
      partition: prng.pick([0, 0.03, 0.1]),
      longWait: prng.pick([0, 0.05, 0.2]),
      calm: prng.pick([0.01, 0.04, 0.1]),
    };
    const draws = prng.fork();
    const ids = Array.from({ length: options.nodes }, (_, i) => nodeId(i + 1));
    this.#cluster = new PaxosCluster({
      factory: options.factory,
      founders: { members: ids.map((id) => this.#member(id)), outgoing: [] },
      random: () => draws.unit(),
      ...(options.acceptors === undefined ? {} : { acceptors: options.acceptors }),
      ...(options.quorumsOf === undefined ? {} : { quorumsOf: options.quorumsOf }),
      ...(options.observe === undefined ? {} : { observe: options.observe }),
      tunables: {
        heartbeatMs: HEARTBEAT_MS,
        electionMs: ELECTION_MS,
        leaseMs: 0,
        uncommittedEntriesMax: prng.pick([4, 64]),
        uncommittedBytesMax: 1_000_000,
        inflightMessagesMax: prng.pick([1, 2, 16]),
        inflightBytesMax: 100_000,
        messageBytesMax: prng.pick([1, 40, 1_000]),
      },
    });
  }

  run(): Readonly<Record<string, number>> {
    let step = 0;
    try {
      for (; step < this.#options.steps; step++) this.#act();
      this.#heal();
    } catch (error) {
      const { seed, nodes, steps } = this.#options;
      const where = step < steps ? `step ${step}` : "after healing";
      throw new Error(`Cannot pass seed ${seed} (${nodes} nodes, ${steps} steps): ${where}`, { cause: error });
    }
    return this.#cluster.counts;
  }

  #act(): void {
    const prng = this.#prng;
    const cluster = this.#cluster;
    if (prng.chance(this.#rates.crash)) this.#crashOrRestart();
    if (prng.chance(this.#rates.operate)) this.#operate();
    if (prng.chance(this.#rates.partition)) this.#partition();
    if (prng.chance(this.#rates.calm)) cluster.run(prng.below(ELECTION_MS * 2));
    if (cluster.transfers.length > 0 && prng.chance(0.05)) {
      cluster.finishTransfer(prng.below(cluster.transfers.length), prng.chance(0.8));
    }
    while (cluster.flights.length > FLIGHTS_MAX) cluster.lose(prng.pick(cluster.flights));
    const dice = prng.unit();
    if (dice < 0.4) this.#deliver();
    else if (dice < 0.6) this.#sync();
    else if (dice < 0.85) this.#advance(prng.chance(this.#rates.longWait) ? prng.below(ELECTION_MS) : prng.below(6));
    else if (dice < 0.96) this.#propose();
    else this.#read();
  }

  #deliver(): void {
    const { flights } = this.#cluster;
    for (let left = this.#prng.between(1, 6); left > 0; left--) {
      const flight = this.#prng.chance(this.#rates.reorder) ? flights[this.#prng.below(flights.length)] : flights[0];
      if (flight === undefined) return;
      if (this.#prng.chance(this.#rates.loss)) this.#cluster.lose(flight);
      else this.#cluster.deliver(flight, this.#prng.chance(0.05));
    }
  }

  #sync(): void {
    for (const id of this.#cluster.alive) if (this.#prng.chance(0.4)) this.#cluster.sync(id);
  }

  #advance(ms: number): void {
    this.#cluster.nowMs += ms;
    for (const id of this.#cluster.alive) if (this.#prng.chance(0.9)) this.#cluster.tickDue(id);
  }

  #pickNode(): NodeId | undefined {
    const { alive, leader } = this.#cluster;
    if (leader !== undefined && this.#prng.chance(0.8)) return leader;
    return alive.length > 0 ? this.#prng.pick(alive) : undefined;
  }

  #propose(): void {
    const id = this.#pickNode();
    // Some values are too large for the reports of a promise.
    const tail = this.#prng.chance(0.3) ? "x".repeat(600) : "";
    if (id !== undefined) this.#cluster.propose(id, `p${++this.#proposals}${tail}`);
  }

  #read(): void {
    // A leader may be asked that was replaced and does not know it.
    const { alive } = this.#cluster;
    const leaders = alive.filter((id) => this.#cluster.core(id).role === "leader");
    const id = leaders.length > 0 ? this.#prng.pick(leaders) : this.#pickNode();
    if (id !== undefined) this.#cluster.read(id);
  }

  #crashOrRestart(): void {
    const cluster = this.#cluster;
    const prng = this.#prng;
    const down = cluster.ids.filter((id) => cluster.machine(id).core === undefined);
    if (down.length > 0 && prng.chance(0.6)) return cluster.start(prng.pick(down));
    const { alive } = cluster;
    if (alive.length === 0) return;
    const busy = alive.filter((id) => cluster.machine(id).open.length > 0);
    const id = busy.length > 0 && prng.chance(0.7) ? prng.pick(busy) : prng.pick(alive);
    const open = cluster.machine(id).open.reduce((sum, write) => sum + write.records.length, 0);
    cluster.crash(id, prng.below(open + 1));
    this.#stalled.delete(id);
    if (prng.chance(0.3)) cluster.recycle(id);
    const oneIsDamaged = cluster.ids.some((other) => cluster.machine(other).damagedUpTo !== undefined);
    if (prng.chance(0.15) && !oneIsDamaged && this.#options.nodes >= 3)
      cluster.damage(id, (count) => prng.below(count));
  }

  #partition(): void {
    const { cut, ids, leader } = this.#cluster;
    const prng = this.#prng;
    cut.clear();
    if (prng.chance(0.5) || ids.length < 2) return;
    const split = (side: ReadonlySet<NodeId>): void => {
      for (const a of ids) for (const b of ids) if (side.has(a) !== side.has(b)) cut.add(`${a}>${b}`);
    };
    switch (prng.below(4)) {
      case 0:
        return split(new Set(ids.filter(() => prng.chance(0.5))));
      case 1:
        return split(new Set(leader === undefined ? [] : [leader, ...(prng.chance(0.5) ? [prng.pick(ids)] : [])]));
      case 2: {
        const [a, b] = prng.shuffle([...ids]);
        cut.add(`${a}>${b}`);
        return;
      }
      default: {
        const bridge = prng.pick(ids);
        for (const a of ids) for (const b of ids) if (a !== b && a !== bridge && b !== bridge) cut.add(`${a}>${b}`);
      }
    }
  }

  #operate(): void {
    const cluster = this.#cluster;
    const prng = this.#prng;
    const { leader, alive } = cluster;
    const someone = alive.length > 0 ? prng.pick(alive) : undefined;
    switch (prng.below(6)) {
      case 0:
        if (leader !== undefined && this.#options.changes !== false) this.#change(leader);
        return;
      case 1:
        if (leader !== undefined) cluster.input(leader, { type: "transfer", to: prng.pick(cluster.ids) });
        return;
      case 2:
      case 3:
        if (someone !== undefined) cluster.checkpoint(someone, prng.pick([0, 0, 2, 5]));
        return;
      case 4:
        if (someone !== undefined) this.#stall(someone, !this.#stalled.has(someone));
        return;
      default: {
        // Any node may lose the connection to another one, often to the leader.
        const lost = leader !== undefined && prng.chance(0.5) ? leader : prng.pick(cluster.ids);
        for (const id of alive) if (prng.chance(0.6)) cluster.input(id, { type: "peer-lost", peer: lost });
      }
    }
  }

  #stall(id: NodeId, stalled: boolean): void {
    if (stalled) this.#stalled.add(id);
    else this.#stalled.delete(id);
    this.#cluster.input(id, { type: "disk", stalled });
  }

  #change(leader: NodeId): void {
    const prng = this.#prng;
    const before = this.#cluster.core(leader).status().configuration;
    const ids = Array.from({ length: NODES_MAX }, (_, i) => nodeId(i + 1)).filter((id) =>
      findMember(before, id) === undefined ? prng.chance(0.3) : prng.chance(0.8),
    );
    const members = ids.map((id) => {
      const role: MemberRole = prng.chance(0.75) ? "voter" : "learner";
      return { ...this.#member(id, role, role === "learner" && prng.chance(0.5)), incarnation: 2 };
    });
    const outcome = this.#cluster.input(leader, { type: "change", members });
    if (outcome?.type !== "accepted") return;
    this.#cluster.count("changes");
    for (const id of ids) if (!this.#cluster.machines.has(id)) this.#cluster.add(id);
  }

  #member(id: NodeId, role: MemberRole = "voter", promote = false): Member {
    const member = fuzzMember(id, role, promote);
    const { acceptors } = this.#options;
    if (acceptors === undefined) return member;
    return acceptors.has(id) ? { ...member, incarnation: 2, acceptor: true } : { ...member, incarnation: 2 };
  }

  /** All faults end. There must soon be a leader, all members at the same index, and serves to a write and a read. */
  #heal(): void {
    const cluster = this.#cluster;
    cluster.cut.clear();
    for (const id of cluster.ids) if (cluster.machine(id).core === undefined) cluster.start(id);
    for (const id of [...this.#stalled]) this.#stall(id, false);
    let written = false;
    const done = (): boolean => {
      const { leader } = cluster;
      if (leader === undefined) return false;
      const status = cluster.core(leader).status();
      const isDamaged = status.configuration.members.some(({ id }) => cluster.core(id).status().damaged);
      if (!written || isDamaged) {
        written = cluster.propose(leader, `p${++this.#proposals}`).type === "accepted" || written;
        if (written) cluster.read(leader);
        return false;
      }
      if (status.commit !== status.last) return false;
      return status.configuration.members.every(
        ({ id }) => this.#reachedIndex(id) === status.last && cluster.core(id).leader === leader,
      );
    };
    let waitedMs = 0;
    for (; !done() && waitedMs < PROGRESS_MS; waitedMs += HEARTBEAT_MS) cluster.run(HEARTBEAT_MS);
    if (waitedMs >= PROGRESS_MS) {
      assert(cluster.leader === undefined && this.#isBlocked(), "no progress after healing", this.#describeState());
      cluster.count("blocked");
      return;
    }
    cluster.run(ELECTION_MS);
    for (const id of cluster.alive) assert(cluster.machine(id).reads.size === 0, "a read was never answered", { id });
  }

  #reachedIndex(id: NodeId): number {
    return this.#cluster.isAcceptor(id) ? this.#cluster.core(id).commit : this.#cluster.machine(id).applied;
  }

  /** Whether there is no quorum without damaged and empty voters. Then waiting for an operator is right. */
  #isBlocked(): boolean {
    const cluster = this.#cluster;
    const isSound = (id: NodeId): boolean => {
      const status = cluster.machines.has(id) ? cluster.core(id).status() : undefined;
      return status !== undefined && !status.damaged && status.last > 0;
    };
    return cluster.ids.some((id) => {
      const { configuration } = cluster.core(id).status();
      const incoming = incomingVoters(configuration);
      if (incoming.length === 0) return false;
      const system = this.#options.quorumsOf?.(configuration);
      if (system === undefined) return !hasQuorum({ incoming, outgoing: [] }, isSound);
      const mask = system.voters.reduce((sum, voter, at) => sum + (isSound(voter) ? 2 ** at : 0), 0);
      return !system.isPhase1(mask) || !system.isPhase2(mask);
    });
  }

  #describeState(): unknown {
    const cluster = this.#cluster;
    return cluster.ids.map((id) => {
      const { role, term, commit, first, last, damaged, leader, configuration, peers } = cluster.core(id).status();
      const { applied, damagedUpTo } = cluster.machine(id);
      const voters = incomingVoters(configuration);
      return { id, role, term, leader, commit, first, last, applied, damaged, damagedUpTo, voters, peers };
    });
  }
}
