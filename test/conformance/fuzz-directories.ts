/**
 * Nodes lose their data directories in a random run, and come back with another directory under the old id. A loss is
 * of one of two kinds:
 *
 *   unknown   The disk came back empty. The node does not know that it ever had data, and starts as a founder of the
 *             group. Its new directory has an even number (`isReplacement` of `base/ids.ts`)
 *   known     The log is lost, and with it promises and votes, and the host knows that. The new directory has an odd
 *             number, and starts without members
 *
 * The leaders' hosts do what they do in production (`reconcileMembers`): they bind every member to its directory before
 * the first command. A member that comes with another directory becomes a learner, and a voter again when it has caught
 * up. The governor of the simulator limits how many nodes are harmed at the same time.
 */
import { assert } from "../../src/base/assert.ts";
import { incarnation, logIndex, type NodeId, term } from "../../src/base/ids.ts";
import {
  type Configuration,
  EMPTY_CONFIGURATION,
  findMember,
  incomingVoters,
} from "../../src/consensus/contract/configuration.ts";
import { type ForeignNode, isUnbound, reconcileMembers } from "../../src/group/members/membership.ts";
import { Governor, type VoterSets } from "../../src/sim/faults/governor.ts";
import type { Cluster } from "../scenario/cluster.ts";

export class FuzzDirectories {
  readonly #cluster: Cluster;
  readonly #founders: Configuration;
  readonly #governor: Governor;
  /** The members that a leader's host found with other directories. Every start of its process begins with none. */
  readonly #foreignNodes = new Map<
    NodeId,
    { readonly startCount: number; readonly actual: Map<NodeId, ForeignNode> }
  >();
  #directories = 2;
  #voters: { readonly index: number; readonly sets: VoterSets } | undefined;

  constructor(cluster: Cluster, nodes: number) {
    this.#cluster = cluster;
    const [first] = cluster.ids;
    assert(first !== undefined, "a cluster has nodes");
    this.#founders = cluster.machine(first).checkpoint.configuration;
    this.#governor = new Governor(nodes, () => this.#votersNow());
  }

  /** Whether the other undamaged voters are still a quorum if this node is harmed. */
  mayHarm(id: NodeId): boolean {
    for (const other of this.#cluster.alive) if (this.#isWhole(other)) this.#governor.repaired(other);
    return this.#voters !== undefined && this.#governor.mayDamage(id);
  }

  /**
   * The voters of the newest committed configuration. Before members are bound to directories, any directory would do.
   */
  #votersNow(): VoterSets {
    return this.#voters?.sets ?? [];
  }

  markHarmed(id: NodeId): void {
    this.#governor.damage(id);
  }

  /** A stopped node loses its data directory. It stays down until it is started. */
  lose(id: NodeId, loss: "unknown" | "known"): void {
    this.markHarmed(id);
    const machine = this.#cluster.machine(id);
    assert(machine.core === undefined, "only a stopped machine loses its folder", { id });
    this.#directories += 2;
    machine.incarnation = loss === "known" ? this.#directories + 1 : this.#directories;
    machine.disk = [];
    const configuration = loss === "known" ? EMPTY_CONFIGURATION : this.#founders;
    machine.checkpoint = { index: logIndex(0), term: term(0), chain: 0, configuration };
    machine.damagedUpTo = undefined;
    machine.lostVoteTerm = undefined;
    this.#cluster.safety.wiped(id);
  }

  /** If `id` leads, its host reconciles the members once. Returns true if that began a change. */
  reconcile(id: NodeId): boolean {
    const cluster = this.#cluster;
    this.#recordVoters(id);
    const machine = cluster.machine(id);
    const core = cluster.core(id);
    const isReadyLeader = core.role === "leader" && core.startAt(machine.applied)?.term === core.term;
    if (!isReadyLeader) return false;
    const { configuration, configurationIndex: index, commit, peers } = core.status();
    return reconcileMembers(
      {
        nodeId: id,
        incarnation: incarnation(machine.incarnation),
        isReadyLeader,
        configuration: () => ({ configuration, index, committed: index <= commit }),
        incarnationOf: (peer) =>
          this.#isConnected(id, peer) ? incarnation(cluster.machine(peer).incarnation) : undefined,
        hasEntries: (peer) => peers.some((status) => status.peer === peer && status.match > 0),
        change: (members) => cluster.change(id, members),
      },
      this.#foreignNodesOf(id, configuration),
    );
  }

  /** Whether all members are voters with the directories that they have now, and this is committed. */
  isAllBound(leader: NodeId): boolean {
    const { configuration, configurationIndex, commit } = this.#cluster.core(leader).status();
    return (
      configurationIndex <= commit &&
      configuration.outgoing.length === 0 &&
      configuration.members.every(
        (m) => m.role === "voter" && m.incarnation === this.#cluster.machine(m.id).incarnation,
      )
    );
  }

  /** Whether a node lost its directory, or a part of it, and has not yet got everything back. */
  isLost(id: NodeId): boolean {
    return this.#governor.damaged.has(id) && !this.#isWhole(id);
  }

  /** Whether the node knows itself as a voter with this directory and has all entries that it acknowledged. */
  #isWhole(id: NodeId): boolean {
    const { core, incarnation: directory } = this.#cluster.machine(id);
    if (core === undefined) return false;
    const { damaged, configuration, configurationIndex, commit } = core.status();
    const me = findMember(configuration, id);
    const isSettled = configurationIndex <= commit && configuration.outgoing.length === 0;
    return !damaged && commit > 0 && isSettled && me?.role === "voter" && me.incarnation === directory;
  }

  #isConnected(a: NodeId, b: NodeId): boolean {
    const cluster = this.#cluster;
    return cluster.machine(b).core !== undefined && !cluster.isCut(a, b) && !cluster.isCut(b, a);
  }

  #recordVoters(id: NodeId): void {
    const { configuration, configurationIndex: index, commit } = this.#cluster.core(id).status();
    if (index > commit || isUnbound(configuration) || index <= (this.#voters?.index ?? 0)) return;
    const sets = [incomingVoters(configuration), configuration.outgoing].filter((voters) => voters.length > 0);
    this.#voters = { index, sets };
  }

  #foreignNodesOf(id: NodeId, configuration: Configuration): Map<NodeId, ForeignNode> {
    const { startCount } = this.#cluster.machine(id);
    let known = this.#foreignNodes.get(id);
    if (known?.startCount !== startCount) this.#foreignNodes.set(id, (known = { startCount, actual: new Map() }));
    for (const { id: peer, incarnation: expected } of configuration.members) {
      const actual = incarnation(this.#cluster.machine(peer).incarnation);
      if (peer !== id && actual !== expected && this.#isConnected(id, peer))
        known.actual.set(peer, { actual, expected });
    }
    return known.actual;
  }
}
