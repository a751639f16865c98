/**
 * Selects the peers whose connections get heartbeats (`connection-heartbeats.ts`), so that the idle traffic of a node
 * does not grow with the cluster. A *check* of a peer lasts until it has responded, or its connections are closed.
 * Source  SWIM (Das, Gupta & Motivala 2002): round-robin probing, section 4.3, and suspicion, section 4.2;
 *         design/consensus.md#failure-detection.
 *
 * checks/bounded. A node with at most `ALWAYS_CHECKED_MAX` peers checks all of them all the time. With more, it begins
 *     `CHECKS_PER_ROUND` checks in each round, in turn. So every node is checked about twice per round by some other
 *     node, whatever the size of the cluster.
 * checks/on-demand. A peer is also checked if it does not respond to a call, or gets much data. So a failed link that
 *     is in use is detected as fast as in a small cluster.
 * checks/suspicion-spreads. A node whose check gets no response for `SUSPECT_ROUNDS` rounds notifies all its peers, and
 *     they begin their own checks. They do not tell others. A suspicion alone closes no connection.
 *
 * Example for checks/suspicion-spreads: node 7 of 100 loses power, and leads quiescent tablets.
 *      0 ms   its connections stay open, because nothing resets them
 *    100 ms   it is the turn of node 7 at node 42, which sends it heartbeats
 *    400 ms   node 42 notifies the other 98 nodes, and they send heartbeats to node 7
 *   1500 ms   all have closed their connections, and the followers of these tablets elect new leaders
 * Without the suspicion a follower would notice the failure only at its own next check, up to five seconds later.
 */
import * as c from "../../base/codec.ts";
import type { NodeId } from "../../base/ids.ts";
import { Rotation } from "../../base/rotation.ts";

const ALWAYS_CHECKED_MAX = 4;
const CHECKS_PER_ROUND = 2;
const SUSPECT_ROUNDS = 3;
/** checks/on-demand: a check restarts the count of keepalive/time-for-bytes, so that it stays small. */
const UNCHECKED_BYTES_MAX = 64 * 1024;

/** The first byte of a suspicion. */
export const SUSPICION = 245;

export const suspicion: c.Codec<NodeId> = c.prefixed("kind", SUSPICION, c.nodeId);

/** What happened on all connections to one peer. */
export interface PeerTraffic {
  readonly peer: NodeId;
  /** Since the previous round. */
  readonly hasReceived: boolean;
  readonly hasCalled: boolean;
  /** Since the peer last responded to a check. */
  readonly sentBytes: number;
}

export class PeerChecks {
  readonly #turns: Rotation;
  /** The running checks, with the number of rounds without a response. */
  readonly #silentRounds = new Map<NodeId, number>();
  /** Peers of which all nodes were informed, by this node or by another one. */
  readonly #suspects = new Set<NodeId>();
  #called: ReadonlySet<NodeId> = new Set();
  #checksAll = true;

  /** The turns begin at this node's own id, so that nodes that start together check different peers. */
  constructor(self: NodeId) {
    this.#turns = new Rotation(self);
  }

  get checksAll(): boolean {
    return this.#checksAll;
  }

  isChecked(peer: NodeId): boolean {
    return this.#checksAll || this.#silentRounds.has(peer);
  }

  /** Another node suspects the peer. */
  suspect(peer: NodeId): void {
    this.#suspects.add(peer);
  }

  /** Called once per round with all connected peers. Returns those whose check begins now. */
  begin(peers: readonly PeerTraffic[]): ReadonlySet<NodeId> {
    const connected = new Set(peers.map(({ peer }) => peer));
    this.#checksAll = peers.length <= ALWAYS_CHECKED_MAX; // checks/bounded
    for (const peer of [...this.#silentRounds.keys(), ...this.#suspects])
      if (this.#checksAll || !connected.has(peer)) this.#end(peer);
    if (this.#checksAll) return new Set();
    const inTurn = this.#turns.take(peers, CHECKS_PER_ROUND);
    const due = peers.filter((traffic) => {
      const { peer, hasReceived, sentBytes } = traffic;
      const isNeeded = (this.#called.has(peer) && !hasReceived) || sentBytes > UNCHECKED_BYTES_MAX; // checks/on-demand
      return !this.#silentRounds.has(peer) && (isNeeded || this.#suspects.has(peer) || inTurn.includes(traffic));
    });
    this.#called = new Set(peers.filter(({ hasCalled, hasReceived }) => hasCalled && !hasReceived).map((t) => t.peer));
    for (const { peer } of due) this.#silentRounds.set(peer, 0);
    return new Set(due.map(({ peer }) => peer));
  }

  /** Records a later round of a check. Returns true if the other nodes must be informed (checks/suspicion-spreads). */
  record(peer: NodeId, hasResponded: boolean): boolean {
    const before = this.#silentRounds.get(peer);
    if (before === undefined) return false;
    if (hasResponded) {
      this.#end(peer);
      return false;
    }
    this.#silentRounds.set(peer, before + 1);
    if (before + 1 < SUSPECT_ROUNDS || this.#suspects.has(peer)) return false;
    this.#suspects.add(peer);
    return true;
  }

  #end(peer: NodeId): void {
    this.#silentRounds.delete(peer);
    this.#suspects.delete(peer);
  }
}
