/**
 * Chooses the nodes for the shards of each slot. Every node computes the same result from the same nodes.
 * Source  rendezvous hashing (`ring/rendezvous.ts`); a stable position for each shard: Weil et al. 2006 (CRUSH),
 *         section 3.2.2.
 *
 * erasure/failure-domains. The shards of a blob are on different nodes, and no zone has more of them than it must.
 *
 * Shards are not interchangeable. If they were assigned in the order of the nodes' scores, a new node would shift all
 * that follow it. So each pair of a shard and a chosen node draws a number, and the pairs are matched in that order.
 */
import { assert } from "../../base/assert.ts";
import { type NodeId, nodeId } from "../../base/ids.ts";
import { type ErasureLayout, shardCount, shardsPerZone } from "../../fs/erasure/shard-layout.ts";
import { hashString, rehash } from "../../ring/key-hash.ts";
import { Rendezvous } from "../../ring/rendezvous.ts";
import type { NodeSpec } from "../../ring/ring-node.ts";

export class ShardTable {
  /** Empty: there are too few for the layout. */
  readonly nodes: readonly NodeId[];
  /** Of each of `nodes`. */
  readonly zones: readonly string[];
  readonly #count: number;
  readonly #ring: Rendezvous | undefined;
  readonly #perZone: number;
  readonly #owners = new Map<number, readonly NodeId[]>();

  /**
   * `holders` are the nodes of the slot table. If they are too few, `eligible` ones that it omits are added: a dead
   * node that no other can replace remains the owner of its shards, so that the others stay where they are.
   */
  constructor(layout: ErasureLayout, holders: readonly NodeSpec[], eligible: readonly NodeSpec[]) {
    this.#count = shardCount(layout);
    const others = eligible
      .filter(({ id }) => !holders.some((holder) => holder.id === id))
      .sort((a, b) => Number(a.id) - Number(b.id));
    const nodes = [...holders, ...others.slice(0, Math.max(0, this.#count - holders.length))];
    this.#ring = nodes.length < this.#count ? undefined : new Rendezvous({ nodes });
    const placed = this.#ring?.nodes ?? [];
    this.nodes = placed.map(({ id }) => nodeId(Number(id)));
    this.zones = placed.map(({ zone }) => zone);
    this.#perZone = shardsPerZone(layout, this.zones);
  }

  /** The node of each shard. */
  owners(slot: number): readonly NodeId[] {
    return this.#owners.getOrInsertComputed(slot, () =>
      this.#ring === undefined ? [] : this.#choose(this.#ring, slot),
    );
  }

  #choose(ring: Rendezvous, slot: number): readonly NodeId[] {
    const chosen: string[] = [];
    const inZones = new Map<string, number>();
    ring.walk(ring.hash(`shards/${slot}`), (at) => {
      const { id = "", zone = "" } = ring.nodes[at] ?? {};
      const inZone = (inZones.get(zone) ?? 0) + 1;
      inZones.set(zone, inZone);
      return inZone <= this.#perZone && chosen.push(id) === this.#count; // erasure/failure-domains
    });
    const pairs = chosen.flatMap((id) => {
      const seed = hashString(id, slot);
      return chosen.map((_, index) => ({ index, node: nodeId(Number(id)), draw: rehash(seed, index) }));
    });
    const owners: NodeId[] = [];
    for (const { index, node } of pairs.sort((a, b) => a.draw - b.draw)) {
      if (owners[index] === undefined && !owners.includes(node)) owners[index] = node;
    }
    assert(new Set(owners).size === this.#count, "erasure/failure-domains: a node for each shard", { slot, owners });
    return owners;
  }
}
