/**
 * Random runs that are made of stories. A story is a sequence of steps that leads a cluster to a situation where a rule
 * of the protocol matters; its details come from the seed. Random steps alone (`core-fuzz.ts`) seldom get there. A
 * safety checker follows every step, and in the end the cluster must serve again.
 *
 *   rogue     a leader is cut off and collects entries that cannot be committed. The others elect a new leader, which
 *             commits others and perhaps trims its log. Then all meet again
 *   usurper   a voter loses the leader, or is asked to replace it. Then the leader is cut off, and still gets reads
 *   split     during a change of members the old and the new ones lose each other, and both sides try to continue
 *   corrupt    a follower loses a record that it acknowledged, gets old messages again, and is asked for its vote
 *   relay     leaders follow each other quickly, and each reaches only some of the others
 *
 * These run only on request (`only`):
 *
 *   veteran   a leader is cut off and collects many entries that cannot be committed. Another one commits a few, and is
 *             gone when the first comes back. The longer log is the older one and must not win (paper, section 5.4.1)
 *   relapse   a leader crashes and loses its proposals, leads again and proposes others. Then it gets old responses
 *   heir      a voter has lost the leader, and campaigns. The others restart, so they may forget the leader's lease
 *   rivals    all campaign at the same time on a slow network. Voters restart, perhaps without their last vote, and get the same
 *             requests again
 *   echo      a leader was replaced and does not know it. It gets reads, and late responses to its old heartbeats
 *   absence   a follower is away for long, and must not end the leadership when it returns. Then the leader is cut off,
 *             and must step down
 *   exodus    a leader replaces all other members. The old ones miss the change, but not the entries before it
 *   leftovers a leader and a partner collect entries that cannot be committed. The others choose a change of members at
 *             a lower index, and lose the only node that knows it
 *   detour    a follower is sent a snapshot, but first gets the same entries and more from the next leader
 *   reign     one leader writes for long. Then it is cut off, and must not commit what it proposes
 *
 * Source  Ongaro 2014, chapters 3, 4 and 6: the stories are based on its figures and warnings.
 */
import { assert } from "../../src/base/assert.ts";
import { logIndex, type NodeId, nodeId } from "../../src/base/ids.ts";
import { Prng } from "../../src/base/prng.ts";
import { findMember, incomingVoters, isVoter, type Member } from "../../src/consensus/contract/configuration.ts";
import type { CoreFactory } from "../../src/consensus/contract/core.ts";
import { Cluster, type Flight } from "../scenario/cluster.ts";
import { isVote } from "../scenario/machine.ts";
import type { ProtocolAdapter } from "../scenario/safety.ts";
import { fuzzMember } from "./core-fuzz.ts";

/** Stories that run only on request. */
export const coreScenarios = [
  "veteran",
  "relapse",
  "heir",
  "rivals",
  "echo",
  "absence",
  "exodus",
  "leftovers",
  "detour",
  "reign",
] as const;
export type CoreScenario = (typeof coreScenarios)[number];

export interface CoreScenariosOptions {
  readonly factory: CoreFactory;
  readonly adapter: ProtocolAdapter;
  readonly seed: number;
  readonly nodes: number;
  readonly leaseMs?: number;
  /** Repeats this story instead of random ones. */
  readonly only?: CoreScenario;
}

const ELECTION_MS = 100;
const HEARTBEAT_MS = 10;
const NODES_MAX = 7;
const STORIES = 5;
const ARCHIVE_MAX = 250;
/** Elections, repairs, snapshots and joint changes each take a few election timeouts at most. */
const PROGRESS_MS = 60 * ELECTION_MS;

/** Runs one seed. Throws at the first invariant that breaks. */
export function runCoreScenarios(options: CoreScenariosOptions): void {
  new StoryRun(options).run();
}

class StoryRun {
  readonly #options: CoreScenariosOptions;
  readonly #prng: Prng;
  readonly #cluster: Cluster;
  readonly #archive: Flight[] = [];
  #proposals = 0;

  constructor(options: CoreScenariosOptions) {
    this.#options = options;
    const prng = new Prng(options.seed);
    this.#prng = prng;
    const draws = prng.fork();
    const ids = Array.from({ length: options.nodes }, (_, i) => nodeId(i + 1));
    this.#cluster = new Cluster({
      factory: options.factory,
      adapter: options.adapter,
      founders: { members: ids.map((id) => fuzzMember(id)), outgoing: [] },
      random: () => () => draws.unit(),
      tunables: {
        heartbeatMs: HEARTBEAT_MS,
        electionMs: ELECTION_MS,
        leaseMs: options.leaseMs ?? 0,
        uncommittedEntriesMax: 64,
        inflightMessagesMax: prng.pick([1, 2, 16]),
        messageBytesMax: prng.pick([1, 8, 1_000]),
      },
    });
    this.#cluster.delay = () => (prng.chance(0.1) ? prng.below(1.5 * ELECTION_MS) : 1);
  }

  run(): void {
    let story = 0;
    let name = "";
    try {
      for (; story < STORIES; story++) {
        const next = this.#next();
        name = next.name;
        next.play();
      }
      name = "the end";
      this.#checkProgress();
    } catch (error) {
      const { seed, nodes, leaseMs = 0 } = this.#options;
      throw new Error(`Cannot pass seed ${seed} (${nodes} nodes, lease ${leaseMs}): ${name}, story ${story + 1}`, {
        cause: error,
      });
    }
  }

  #next(): { readonly name: string; readonly play: () => void } {
    const stories = {
      rogue: () => this.#rogue(),
      usurper: () => this.#usurper(),
      split: () => this.#split(),
      rotten: () => this.#rotten(),
      relay: () => this.#relay(),
    };
    const onRequest: Record<CoreScenario, () => void> = {
      veteran: () => this.#veteran(),
      relapse: () => this.#relapse(),
      heir: () => this.#heir(),
      rivals: () => this.#rivals(),
      echo: () => this.#echo(),
      absence: () => this.#absence(),
      exodus: () => this.#exodus(),
      leftovers: () => this.#leftovers(),
      detour: () => this.#detour(),
      reign: () => this.#reign(),
    };
    const { only } = this.#options;
    if (only !== undefined) return { name: only, play: onRequest[only] };
    // This story tests leases.
    if ((this.#options.leaseMs ?? 0) > 0 && this.#prng.chance(0.5)) return { name: "usurper", play: stories.usurper };
    const [name, play] = this.#prng.pick(Object.entries(stories));
    return { name, play };
  }

  // ---------------------------------------------------------------- stories

  #rogue(): void {
    const prng = this.#prng;
    const leader = this.#leader();
    if (leader === undefined) return;
    this.#propose(leader, prng.below(3));
    this.#run(prng.below(20));
    // A few others may stay connected: too few to commit, or just enough once late messages arrive.
    const partners = this.#alive.filter((id) => id !== leader && prng.chance(0.2));
    this.#partition([leader, ...partners]);
    this.#propose(leader, prng.between(1, 14));
    this.#run(prng.between(2, 3 * ELECTION_MS));
    const next = this.#cluster.leader;
    if (next !== undefined && next !== leader) {
      this.#propose(next, prng.below(4));
      this.#run(prng.below(30));
      if (prng.chance(0.5)) this.#checkpointAll();
    }
    this.#disturb(leader);
    if (prng.chance(0.5)) {
      // First only one or two nodes meet it.
      for (const id of prng.shuffle([...this.#alive]).slice(0, prng.between(1, 2))) this.#reconnect(leader, id);
      this.#run(prng.below(40));
      this.#disturb(leader);
    }
    this.#cluster.heal();
    if (prng.chance(0.3)) this.#loseWrites(leader);
    this.#run(prng.below(2 * ELECTION_MS));
  }

  #usurper(): void {
    const prng = this.#prng;
    const leader = this.#leader();
    const other = prng.pick(this.#cluster.ids);
    if (leader === undefined || other === leader) return;
    this.#replay(leader, prng.below(8));
    if (prng.chance(0.3)) {
      // The leader is asked to give its leadership to `other`, which may get this message late.
      const comesLate = prng.chance(0.4);
      if (comesLate) this.#cluster.hold(leader, other);
      this.#cluster.transfer(leader, other);
      this.#run(comesLate ? prng.between(ELECTION_MS, 1.4 * ELECTION_MS) : prng.below(4));
    } else {
      this.#cluster.cut(leader, other);
      if (prng.chance(0.8)) this.#cluster.cut(other, leader);
      this.#run(prng.between(ELECTION_MS / 2, 2 * ELECTION_MS));
    }
    if (this.#cluster.machine(leader).core === undefined) return;
    this.#partition([leader]);
    const isPaused = prng.chance(0.3);
    if (isPaused) this.#cluster.paused.add(leader);
    if (prng.chance((this.#options.leaseMs ?? 0) > 0 ? 0.5 : 0.3)) this.#restartSome(leader);
    if (prng.chance(0.3)) {
      for (const id of this.#alive) {
        if (id !== leader) this.#cluster.input(id, { type: "peer-lost", peer: leader });
      }
    }
    if (prng.chance(0.3)) this.#replay(other, prng.between(1, 8));
    const readChance = prng.pick([0.1, 0.5, 1]);
    for (let left = prng.between(10, 60); left > 0; left--) {
      this.#run(prng.below(6));
      const { leader: newest } = this.#cluster;
      if (newest !== undefined && prng.chance(0.5)) this.#propose(newest, 1);
      if (!isPaused && prng.chance(readChance)) this.#readAt(leader);
    }
    if (isPaused) {
      this.#cluster.paused.delete(leader);
      if (prng.chance(0.5)) this.#readAt(leader); // before a tick notifies it that time has passed
      this.#cluster.resume(leader);
      this.#readAt(leader);
      this.#run(prng.below(20));
    }
    if (prng.chance(0.7)) this.#cluster.heal();
    this.#run(prng.below(ELECTION_MS));
  }

  #split(): void {
    const prng = this.#prng;
    const leader = this.#leader();
    if (leader === undefined) return;
    const { configuration } = this.#cluster.core(leader).status();
    const before = configuration.members.map(({ id }) => id);
    const wanted = Array.from({ length: NODES_MAX }, (_, i) => nodeId(i + 1)).filter((id) =>
      findMember(configuration, id) === undefined ? prng.chance(0.5) : prng.chance(0.6),
    );
    const members = wanted.map((id) => {
      const role = prng.chance(0.8) ? "voter" : "learner";
      return fuzzMember(id, role, role === "learner" && prng.chance(0.3));
    });
    this.#propose(leader, prng.below(4)); // in flight when the change begins
    if (this.#cluster.change(leader, members).type !== "accepted") return this.#run(prng.below(ELECTION_MS));
    if (prng.chance(0.3)) {
      // Another change is requested before this one is complete.
      this.#run(prng.below(4));
      const fewer = members.filter(({ role }) => role === "voter").slice(0, prng.between(1, 3));
      if (fewer.length > 0 && this.#leaders.includes(leader)) this.#cluster.change(leader, fewer);
    }
    for (const id of wanted) if (!this.#cluster.machines.has(id)) this.#cluster.add(id);
    const added = wanted.filter((id) => !before.includes(id));
    // On one side are the new members, perhaps the leader, and few old ones; on the other side the rest.
    const side = [...added, ...before.filter((id) => (id === leader ? prng.chance(0.7) : prng.chance(0.25)))];
    if (prng.chance(0.5)) this.#run(prng.below(12)); // some nodes learn of the change
    this.#partition(side);
    for (let left = prng.between(1, 4); left > 0; left--) {
      this.#run(prng.below(2 * ELECTION_MS));
      for (const id of this.#leaders) this.#propose(id, prng.below(3));
      if (prng.chance(0.4)) this.#disturb(leader);
      if (prng.chance(0.2)) this.#partition(this.#cluster.ids.filter(() => prng.chance(0.5)));
    }
    this.#run(prng.below(20));
    this.#cluster.heal();
    this.#run(prng.below(3 * ELECTION_MS));
  }

  #rotten(): void {
    const prng = this.#prng;
    const { leader, ids } = this.#cluster;
    const mayDamage = ids.every((id) => this.#cluster.machine(id).damagedUpTo === undefined);
    if (leader === undefined || !mayDamage || this.#voters(leader) < 3) return void this.#leader();
    const [victim, late] = prng.shuffle(this.#alive.filter((id) => id !== leader));
    if (victim === undefined) return;
    if (late !== undefined) this.#partition([late]);
    this.#propose(leader, prng.between(1, 8));
    this.#run(prng.between(1, 15));
    this.#propose(leader, prng.below(4));
    this.#run(prng.between(1, 15));
    if (this.#cluster.machine(victim).core === undefined) return;
    this.#cluster.crash(victim, 0);
    const first = this.#cluster.machine(victim).checkpoint.index + 1;
    const last = this.#cluster.safety.durableLast(victim);
    if (first <= last) this.#cluster.damage(victim, logIndex(prng.between(first, last)));
    this.#cluster.start(victim);
    if (prng.chance(0.6)) this.#partition([leader]); // its messages in flight may still arrive
    this.#replay(victim, prng.between(1, 8));
    this.#run(prng.below(10));
    this.#partition([leader]);
    this.#run(prng.between(ELECTION_MS, 4 * ELECTION_MS));
    for (const id of this.#leaders) this.#propose(id, prng.below(3));
    this.#run(prng.below(20));
    this.#cluster.heal();
    this.#run(prng.below(2 * ELECTION_MS));
  }

  #relay(): void {
    const prng = this.#prng;
    for (let left = prng.between(2, 5); left > 0; left--) {
      const leader = this.#leader();
      if (leader === undefined) return;
      const partners = this.#alive.filter((id) => id !== leader && prng.chance(0.4));
      this.#partition([leader, ...partners]);
      this.#propose(leader, prng.between(1, 4));
      this.#replay(leader, prng.below(8)); // responses from an earlier term in which it led
      this.#run(prng.below(12));
      this.#disturb(leader);
      this.#cluster.heal();
      if (prng.chance(0.4)) this.#partition(this.#cluster.ids.filter(() => prng.chance(0.3)));
      this.#run(prng.below(2 * ELECTION_MS));
      this.#cluster.heal();
      this.#replay(prng.pick(this.#cluster.ids), prng.below(6));
    }
  }

  #veteran(): void {
    const prng = this.#prng;
    const leader = this.#leader();
    if (leader === undefined) return;
    this.#propose(leader, prng.below(3));
    this.#run(prng.below(20));
    this.#partition([leader]);
    this.#propose(leader, prng.between(4, 14));
    this.#run(prng.between(2 * ELECTION_MS, 4 * ELECTION_MS));
    const next = this.#cluster.leader;
    if (next !== undefined && next !== leader) {
      this.#propose(next, prng.between(1, 3));
      this.#run(prng.between(5, 30));
      this.#partition([next]);
      this.#run(prng.between(2 * ELECTION_MS, 5 * ELECTION_MS));
      for (const id of this.#leaders) this.#propose(id, prng.below(3));
      this.#run(prng.below(20));
    }
    this.#cluster.heal();
    this.#run(prng.below(2 * ELECTION_MS));
  }

  #relapse(): void {
    const prng = this.#prng;
    const leader = this.#leader();
    if (leader === undefined || this.#voters(leader) < 3) return;
    const cluster = this.#cluster;
    const [partner] = prng.shuffle(this.#alive.filter((id) => id !== leader));
    if (partner === undefined) return;
    // The partner gets none of these entries. Later it helps the leader to lead again.
    cluster.cut(leader, partner);
    cluster.machine(leader).diskHeld = true;
    this.#propose(leader, prng.between(1, 4));
    const answers: Flight[] = [];
    for (let leftMs = prng.between(2, 8); leftMs > 0; leftMs--) {
      cluster.run(1);
      for (const flight of cluster.flights) if (flight.to === leader) answers.push(flight);
    }
    cluster.machine(leader).diskHeld = false;
    if (cluster.machine(leader).core !== undefined) cluster.crash(leader, 0);
    cluster.start(leader);
    const helpers = Math.floor(this.#voters(leader) / 2);
    const others = prng.shuffle(this.#alive.filter((id) => id !== leader && id !== partner));
    this.#partition([leader, partner, ...others.slice(0, helpers - 1)]);
    for (let i = 0; i < 20 && !this.#leaders.includes(leader); i++) this.#run(ELECTION_MS / 4);
    if (prng.chance(0.7)) cluster.cut(leader, partner); // only old responses reach it
    this.#propose(leader, prng.between(1, 4));
    for (const flight of answers) cluster.deliver(flight, true);
    this.#run(prng.below(30));
    for (const flight of answers) cluster.deliver(flight, true);
    this.#run(prng.below(ELECTION_MS));
    cluster.heal();
    this.#run(prng.below(2 * ELECTION_MS));
  }

  #heir(): void {
    const prng = this.#prng;
    const leader = this.#leader();
    const other = prng.pick(this.#cluster.ids);
    if (leader === undefined || other === leader) return;
    const cluster = this.#cluster;
    this.#propose(leader, prng.below(3));
    this.#run(prng.between(5, 30));
    cluster.cut(leader, other);
    cluster.cut(other, leader);
    this.#run(prng.between(ELECTION_MS, 4 * ELECTION_MS));
    if (!this.#leaders.includes(leader)) return cluster.heal();
    this.#partition([leader]);
    for (const id of this.#alive) {
      if (id === leader || id === other) continue;
      cluster.crash(id, 0);
      cluster.start(id);
    }
    for (let left = 60; left > 0; left--) {
      this.#run(prng.below(3));
      const { leader: newest } = cluster;
      if (newest !== undefined && newest !== leader) this.#propose(newest, 1);
      this.#readAt(leader);
    }
    cluster.heal();
    this.#run(prng.below(2 * ELECTION_MS));
  }

  #rivals(): void {
    const prng = this.#prng;
    const leader = this.#leader();
    if (leader === undefined) return;
    const cluster = this.#cluster;
    const { delay } = cluster;
    cluster.delay = () => prng.between(10, 35);
    this.#partition([leader]);
    const asked = new Set<Flight>();
    for (let left = prng.between(4, 8); left > 0; left--) {
      for (let leftMs = prng.between(10, ELECTION_MS); leftMs > 0; leftMs -= 5) {
        cluster.run(5);
        for (const flight of cluster.flights) asked.add(flight);
      }
      const voter = prng.pick(this.#alive);
      cluster.crash(voter, 0);
      if (prng.chance(0.3)) this.#damageVote(voter);
      cluster.start(voter);
      for (const flight of prng.shuffle([...asked])) if (flight.to === voter) cluster.deliver(flight, true);
    }
    cluster.delay = delay;
    cluster.heal();
    this.#run(prng.below(2 * ELECTION_MS));
  }

  #echo(): void {
    const prng = this.#prng;
    const leader = this.#leader();
    if (leader === undefined) return;
    const cluster = this.#cluster;
    const others = this.#alive.filter((id) => id !== leader);
    for (const id of others) cluster.hold(id, leader);
    this.#run(prng.between(HEARTBEAT_MS, 4 * HEARTBEAT_MS)); // its heartbeats arrive, and the responses wait
    for (const id of others) {
      cluster.cut(leader, id);
      if (cluster.machine(id).core !== undefined) cluster.input(id, { type: "peer-lost", peer: leader });
    }
    const hearLate = (most: number): void => {
      const late = cluster.flights.filter((flight) => flight.to === leader && cluster.isHeld(flight.from, leader));
      for (const flight of late.slice(0, most)) cluster.deliver(flight);
    };
    // With leases, the others campaign later. The old responses may come meanwhile, and must not extend the lease.
    const hasLeases = (this.#options.leaseMs ?? 0) > 0;
    const timeoutMs = hasLeases ? 3 * ELECTION_MS : ELECTION_MS;
    const answerMs = hasLeases ? prng.between(ELECTION_MS / 2, ELECTION_MS) : Number.POSITIVE_INFINITY;
    for (let ms = 0; ms < timeoutMs && this.#leaders.every((id) => id === leader); ms += 3) {
      this.#run(3);
      if (ms < answerMs && ms + 3 >= answerMs) hearLate(cluster.flights.length);
    }
    for (const id of this.#leaders) if (id !== leader) this.#propose(id, prng.between(1, 3));
    this.#run(prng.between(3, 10));
    for (let left = prng.between(2, 5); left > 0; left--) {
      this.#readAt(leader);
      this.#run(prng.below(HEARTBEAT_MS)); // its heartbeats are lost
      hearLate(prng.between(1, others.length));
    }
    cluster.heal();
    this.#run(prng.below(2 * ELECTION_MS));
  }

  #absence(): void {
    const prng = this.#prng;
    const leader = this.#leader();
    if (leader === undefined) return;
    const cluster = this.#cluster;
    const { delay } = cluster;
    cluster.delay = () => 1;
    cluster.heal();
    cluster.run(2 * ELECTION_MS); // late messages have arrived
    const follower = prng.pick(this.#alive.filter((id) => id !== cluster.leader));
    const before = cluster.leader;
    if (before === undefined || this.#voters(before) < 3) return;
    const { term } = cluster.core(before);
    this.#partition([follower]);
    cluster.run(prng.between(3, 8) * ELECTION_MS);
    cluster.heal();
    cluster.run(2 * ELECTION_MS);
    const after = cluster.core(before);
    assert(
      after.role === "leader" && after.term === term,
      "election/pre-vote-check-quorum: a follower that was away must not end a leadership",
      {
        follower,
        before: { leader: before, term },
        after: after.status(),
      },
    );
    this.#partition([before]);
    cluster.run(3 * ELECTION_MS);
    assert(after.role !== "leader", "election/pre-vote-check-quorum: a leader without a quorum must step down", {
      before,
      term,
    });
    cluster.heal();
    cluster.delay = delay;
    this.#run(prng.below(2 * ELECTION_MS));
  }

  #exodus(): void {
    const prng = this.#prng;
    const leader = this.#leader();
    if (leader === undefined) return;
    const cluster = this.#cluster;
    const { configuration } = cluster.core(leader).status();
    const left = incomingVoters(configuration).filter((id) => id !== leader);
    const newcomers = Array.from({ length: NODES_MAX }, (_, i) => nodeId(i + 1)).filter(
      (id) => findMember(configuration, id) === undefined,
    );
    this.#propose(leader, prng.between(1, 3));
    for (const id of left) cluster.cut(leader, id); // messages in flight still arrive, and are handled
    const draw = (): Member[] =>
      [leader, ...prng.shuffle([...newcomers]).slice(0, prng.between(1, 3))].map((id) => fuzzMember(id));
    if (cluster.change(leader, draw()).type !== "accepted") return cluster.heal();
    for (const id of newcomers) if (!cluster.machines.has(id)) cluster.add(id);
    if (prng.chance(0.5)) cluster.change(leader, draw()); // to be rejected until the first change is complete
    cluster.run(prng.between(10, ELECTION_MS / 2));
    this.#propose(leader, prng.between(1, 3));
    const isIsolated = prng.chance(0.5);
    if (isIsolated) this.#partition(left);
    for (const id of left) {
      if (cluster.machine(id).core !== undefined) cluster.input(id, { type: "peer-lost", peer: leader });
    }
    for (let rounds = prng.between(2, 5); rounds > 0; rounds--) {
      cluster.run(ELECTION_MS / 2);
      for (const id of this.#leaders) this.#propose(id, 1);
    }
    // After a restart the old leader needs votes from both halves of its joint configuration.
    if (isIsolated && cluster.machine(leader).core !== undefined) {
      cluster.crash(leader, 0);
      cluster.start(leader);
      cluster.run(4 * ELECTION_MS);
    }
    cluster.heal();
    this.#run(prng.below(3 * ELECTION_MS));
  }

  #leftovers(): void {
    const prng = this.#prng;
    const leader = this.#leader();
    if (leader === undefined) return;
    const cluster = this.#cluster;
    const partner = prng.pick(this.#alive.filter((id) => id !== leader));
    this.#partition([leader, partner]);
    this.#propose(leader, prng.between(3, 8));
    cluster.run(3 * ELECTION_MS);
    const next = cluster.leader;
    if (next !== undefined && next !== leader && next !== partner) {
      const { members } = cluster.core(next).status().configuration;
      const learner = nodeId(NODES_MAX);
      const isMember = members.some(({ id }) => id === learner);
      const wanted = members.filter(({ id }) => id !== learner);
      if (!cluster.machines.has(learner)) cluster.add(learner);
      cluster.change(next, isMember ? wanted : [...wanted, fuzzMember(learner, "learner")]);
      cluster.run(prng.between(1, 3)); // one round trip
      this.#partition([next]);
      cluster.run(prng.between(2, 5) * ELECTION_MS);
      for (const id of this.#leaders) this.#propose(id, 1);
      this.#run(prng.below(20));
    }
    cluster.heal();
    this.#run(prng.below(2 * ELECTION_MS));
  }

  #detour(): void {
    const prng = this.#prng;
    const leader = this.#leader();
    if (leader === undefined) return;
    const cluster = this.#cluster;
    const others = prng.shuffle(this.#alive.filter((id) => id !== leader));
    const [late] = others;
    if (late === undefined) return;
    this.#partition([late]);
    this.#propose(leader, prng.between(2, 8));
    cluster.run(2); // one round trip: only the leader knows that the entries are committed
    for (const id of others) if (id !== late) cluster.cut(leader, id);
    cluster.checkpoint(leader, 0);
    this.#reconnect(leader, late);
    cluster.snapshotsHeld = true;
    cluster.run(ELECTION_MS / 2);
    this.#partition([leader]);
    const endMs = cluster.nowMs + 4 * ELECTION_MS;
    while (cluster.nowMs < endMs && cluster.transfers.length > 0) {
      cluster.run(1);
      const transfer = cluster.transfers.find(({ to }) => to === late);
      if (transfer === undefined || cluster.machine(late).core === undefined) break;
      if (cluster.core(late).status().last > transfer.start.index) cluster.finishTransfer(transfer, true);
    }
    cluster.snapshotsHeld = false;
    cluster.heal();
    this.#run(prng.below(2 * ELECTION_MS));
  }

  #reign(): void {
    const prng = this.#prng;
    const leader = this.#leader();
    if (leader === undefined) return;
    // Enough entries to fill ring buffers more than once.
    for (let left = prng.between(3, 6); left > 0; left--) {
      this.#propose(leader, prng.between(10, 40));
      this.#run(prng.between(5, 20));
    }
    this.#partition([leader]);
    this.#propose(leader, prng.between(1, 5));
    this.#run(prng.below(ELECTION_MS));
    this.#cluster.heal();
    this.#run(prng.below(2 * ELECTION_MS));
  }

  // ---------------------------------------------------------------- the end

  #checkProgress(): void {
    const cluster = this.#cluster;
    cluster.heal();
    cluster.delay = () => 1;
    for (const id of cluster.ids) {
      if (cluster.paused.has(id)) cluster.resume(id);
      cluster.machine(id).diskHeld = false;
      if (cluster.machine(id).core === undefined) cluster.start(id);
    }
    const isServing = (): boolean => {
      const { leader } = cluster;
      if (leader === undefined) return false;
      const { commit, last } = cluster.core(leader).status();
      return commit === last && commit > before;
    };
    const before = cluster.safety.committed;
    for (let waitedMs = 0; waitedMs < PROGRESS_MS && !isServing(); waitedMs += HEARTBEAT_MS) {
      if (cluster.leader !== undefined && cluster.safety.committed <= before) this.#propose(cluster.leader, 1);
      cluster.run(HEARTBEAT_MS);
    }
    assert(isServing() || this.#isExcused(), "no progress after healing", {
      leader: cluster.leader,
      cores: cluster.ids.map((id) => {
        const { role, term, commit, last, damaged, configuration } = cluster.core(id).status();
        return {
          id,
          role,
          term,
          commit,
          last,
          damaged,
          of: incomingVoters(configuration),
          and: configuration.outgoing,
        };
      }),
    });
    cluster.run(ELECTION_MS);
    for (const id of this.#leaders) {
      const { configuration, commit, configurationIndex } = cluster.core(id).status();
      const isOut = configurationIndex <= commit && !isVoter(configuration, id);
      assert(!isOut, "a leader that is no voter any more must step down", { id, configuration });
    }
  }

  /**
   * With a damaged or an empty voter there may be no quorum until an operator helps. `core-fuzz.ts` counts such runs.
   */
  #isExcused(): boolean {
    return this.#cluster.ids.some((id) => {
      const { damaged, last } = this.#cluster.core(id).status();
      return damaged || last === 0;
    });
  }

  // ---------------------------------------------------------------- moves

  get #alive(): readonly NodeId[] {
    return this.#cluster.alive;
  }

  get #leaders(): readonly NodeId[] {
    return this.#alive.filter((id) => this.#cluster.core(id).role === "leader");
  }

  #voters(id: NodeId): number {
    return incomingVoters(this.#cluster.core(id).status().configuration).length;
  }

  /** Time passes. Some messages are recorded, to be repeated later. */
  #run(ms: number): void {
    const cluster = this.#cluster;
    const prng = this.#prng;
    for (let leftMs = ms; leftMs >= 0; leftMs -= 8) {
      for (const flight of cluster.flights) {
        if (!prng.chance(0.05)) continue;
        if (this.#archive.length >= ARCHIVE_MAX) this.#archive.splice(prng.below(ARCHIVE_MAX), 1);
        this.#archive.push(flight);
      }
      cluster.run(Math.min(8, leftMs));
    }
    if (prng.chance(0.2)) this.#replay(prng.pick(cluster.ids), 1);
  }

  /** Old messages to a node arrive again. */
  #replay(to: NodeId, count: number): void {
    const kept = this.#archive.filter((flight) => flight.to === to);
    if (kept.length === 0) return;
    const from = this.#prng.below(kept.length);
    for (const flight of kept.slice(from, from + count)) this.#cluster.deliver(flight, true);
  }

  /** Waits for a leader. */
  #leader(): NodeId | undefined {
    const cluster = this.#cluster;
    for (const id of cluster.ids) if (cluster.machine(id).core === undefined) cluster.start(id);
    if (cluster.leader === undefined) cluster.heal();
    for (let i = 0; i < 40 && cluster.leader === undefined; i++) this.#run(ELECTION_MS / 4);
    return cluster.leader;
  }

  #propose(id: NodeId, count: number): void {
    for (let left = count; left > 0; left--) {
      if (this.#cluster.machine(id).core === undefined) return;
      this.#cluster.propose(id, `p${++this.#proposals}`);
    }
  }

  #readAt(id: NodeId): void {
    if (this.#cluster.machine(id).core !== undefined) this.#cluster.read(id);
  }

  /** Cuts the links between `side` and all other nodes. */
  #partition(side: readonly NodeId[]): void {
    const cluster = this.#cluster;
    cluster.heal();
    for (const a of cluster.ids) {
      for (const b of cluster.ids) if (a !== b && side.includes(a) !== side.includes(b)) cluster.cut(a, b);
    }
    // Messages in flight are lost with their link, or arrive late.
    if (this.#prng.chance(0.5)) {
      for (const flight of [...cluster.flights]) if (cluster.isCut(flight.from, flight.to)) cluster.lose(flight);
    }
  }

  /** Restores the links between two nodes. */
  #reconnect(a: NodeId, b: NodeId): void {
    if (a === b) return;
    const cluster = this.#cluster;
    const cuts = cluster.ids.flatMap((x) =>
      cluster.ids
        .filter((y) => cluster.isCut(x, y) && !(x === a && y === b) && !(x === b && y === a))
        .map((y) => [x, y] as const),
    );
    cluster.heal();
    for (const [x, y] of cuts) cluster.cut(x, y);
  }

  #checkpointAll(): void {
    for (const id of this.#alive) {
      if (this.#prng.chance(0.7)) this.#cluster.checkpoint(id, this.#prng.pick([0, 0, 2]));
    }
  }

  /** Restarts a node, immediately or after a time in which no write is completed. Or does nothing. */
  #disturb(id: NodeId): void {
    const cluster = this.#cluster;
    const machine = cluster.machine(id);
    const prng = this.#prng;
    if (machine.core === undefined) return;
    const dice = prng.unit();
    if (dice < 0.35) {
      cluster.crash(id, prng.below(1 + machine.open.reduce((sum, write) => sum + write.records.length, 0)));
      if (prng.chance(0.3)) cluster.recycle(id);
      cluster.start(id);
    } else if (dice < 0.5) {
      machine.diskHeld = true;
      this.#run(prng.below(30));
      machine.diskHeld = false;
      if (machine.core === undefined) return;
      cluster.crash(id, 0);
      cluster.start(id);
    }
  }

  /** For a while no write of this node is completed. Then it crashes. */
  #loseWrites(id: NodeId): void {
    const machine = this.#cluster.machine(id);
    machine.diskHeld = true;
    this.#run(this.#prng.below(ELECTION_MS));
    machine.diskHeld = false;
    if (machine.core !== undefined) this.#cluster.crash(id, 0);
    this.#cluster.start(id);
  }

  /** Damages the newest vote of a stopped node, unless another node is damaged. */
  #damageVote(id: NodeId): void {
    const cluster = this.#cluster;
    if (cluster.ids.some((other) => cluster.machine(other).damagedUpTo !== undefined)) return;
    if (cluster.machine(id).disk.some((record) => isVote(record.kind))) cluster.damageVote(id);
  }

  #restartSome(except: NodeId): void {
    for (const id of this.#alive) {
      if (id === except || this.#prng.chance(0.4)) continue;
      this.#cluster.crash(id, 0);
      this.#cluster.start(id);
    }
  }
}
