/**
 * Consistent hashing with bounded loads (Mirrokni, Thorup & Zadimoghaddam 2018). A key goes to the first node of its
 * preference order that is not full. This class wraps another placement, which gives the preference order, and counts
 * the keys of each node.
 *
 * bounded-loads/capacity. A node never gets a key that would bring it above ⌈(1 + ε) · its share of all present keys⌉.
 *
 * Example: 4 equal nodes hold 39 keys, ε is 0.25, and the 40th key comes. Its node may hold ⌈1.25 · 40 / 4⌉ = 13 keys.
 * If it holds 13 already, the key goes to the next node of its preference order that holds fewer than 13.
 *
 * Different from the paper: shares depend on weights. And a key that leaves does not pull other keys back, because
 * connections and running jobs cannot move. `assignBounded` places a whole set again, for keys that can move.
 */
import { checkKnownOptions } from "../base/known-options.ts";
import type { Key } from "./key-hash.ts";
import { chooseN, type Placement, type SpreadOptions } from "./placement.ts";
import { checkInteger, PlacementError } from "./placement-error.ts";
import type { NodeChange, RingNode } from "./ring-node.ts";
import { damaged, decodeSnapshotOf, encodeSnapshot, numberOf, table32, tableBytes } from "./snapshot.ts";

export interface BoundedLoadsOptions {
  /** How far a node may exceed its share, from 0.01 to 100. Default 0.25, which means 25 %. */
  readonly epsilon?: number;
}

export class BoundedLoads implements Placement {
  readonly type = "bounded-loads";
  readonly inner: Placement;
  readonly nodes: readonly RingNode[];
  readonly epsilon: number;
  readonly #loads: Uint32Array;
  readonly #totalWeight: number;
  #total = 0;

  /** `loads`: the current number of keys of each node, in the order of `inner.nodes`. Fails with `bad-setting`. */
  constructor(inner: Placement, options: BoundedLoadsOptions = {}, loads?: Uint32Array) {
    checkKnownOptions("create the placement", options, ["epsilon"]);
    this.inner = inner;
    this.nodes = inner.nodes;
    this.epsilon = checkEpsilon(options.epsilon ?? 0.25);
    if (loads !== undefined && loads.length !== inner.nodes.length) {
      throw new PlacementError(
        "bad-setting",
        `Cannot begin with ${loads.length} loads: there are ${inner.nodes.length} nodes`,
      );
    }
    this.#loads = loads === undefined ? new Uint32Array(inner.nodes.length) : Uint32Array.from(loads);
    this.#total = this.#loads.reduce((sum, load) => sum + load, 0);
    this.#totalWeight = inner.nodes.reduce((sum, { weight }) => sum + weight, 0);
  }

  /** Pass `restorePlacement` as `restore`, for the inner placement. Importing it here would be a cycle. */
  static from(snapshot: Uint8Array, restore: (inner: Uint8Array) => Placement): BoundedLoads {
    const parts = decodeSnapshotOf("bounded-loads", snapshot);
    const inner = restore(tableBytes(parts, "inner"));
    const loads = table32(parts, "loads", 2 ** 32);
    if (loads.length !== inner.nodes.length) throw damaged("the sizes of its tables do not match");
    return new BoundedLoads(inner, { epsilon: numberOf(parts, "epsilon") }, loads);
  }

  hash(key: Key): number {
    return this.inner.hash(key);
  }

  /** The node for the next key with this hash. */
  locate(hash: number): number {
    const first = this.inner.locate(hash);
    if (this.#hasCapacity(first)) return first;
    let found = -1;
    this.inner.walk(hash, (node) => {
      if (this.#hasCapacity(node)) found = node;
      return found !== -1;
    });
    return found; // never full: the capacities add up to more than all keys
  }

  /** Visits the nodes with free capacity first, then the full ones. */
  walk(hash: number, visit: (node: number) => boolean): void {
    let ended = false;
    this.inner.walk(hash, (node) => (ended = this.#hasCapacity(node) && visit(node)));
    if (!ended) this.inner.walk(hash, visit);
  }

  get(key: Key): string {
    return (this.nodes[this.locate(this.hash(key))] as RingNode).id; // `locate` returns an index of this list
  }

  getN(key: Key, n: number, options?: SpreadOptions): readonly string[] {
    return chooseN(this, key, n, options);
  }

  /** Places a key and counts it. Pass the returned index to `release` when the key is removed. */
  acquire(hash: number): number {
    const node = this.locate(checkHash(hash));
    this.#loads[node] = (this.#loads[node] as number) + 1; // `locate` returns an index of this list
    this.#total++;
    return node;
  }

  /** Removes one key from a node's count. Fails with `bad-setting` if the node has none. */
  release(node: number): void {
    const load = this.load(node);
    if (load === 0) {
      throw new PlacementError("bad-setting", `Cannot release a key of node ${node}: it has none`, { node });
    }
    this.#loads[node] = load - 1;
    this.#total--;
  }

  /** The number of keys on a node. */
  load(node: number): number {
    checkInteger("node", node, 0, this.nodes.length - 1);
    return this.#loads[node] as number;
  }

  /** bounded-loads/capacity: how many keys a node may have when the next key is counted. */
  capacity(node: number): number {
    checkInteger("node", node, 0, this.nodes.length - 1);
    return this.#capacity(node);
  }

  /**
   * Changes the inner placement. Remaining nodes keep their counts; those of removed nodes are dropped. Indexes change,
   * so to release a key that was acquired earlier, find its node by id in the new `nodes`.
   */
  with(...changes: readonly NodeChange[]): BoundedLoads {
    const inner = this.inner.with(...changes);
    const held = new Map(this.nodes.map(({ id }, node) => [id, this.#loads[node] ?? 0]));
    const loads = Uint32Array.from(inner.nodes, ({ id }) => held.get(id) ?? 0);
    return new BoundedLoads(inner, { epsilon: this.epsilon }, loads);
  }

  snapshot(): Uint8Array {
    const { type, nodes, epsilon } = this;
    const tables = { inner: this.inner.snapshot(), loads: this.#loads };
    return encodeSnapshot({ type, nodes, settings: { epsilon }, tables });
  }

  #hasCapacity(node: number): boolean {
    return (this.#loads[node] as number) < this.#capacity(node);
  }

  #capacity(node: number): number {
    const share = (this.nodes[node] as RingNode).weight / this.#totalWeight;
    return Math.ceil((1 + this.epsilon) * (this.#total + 1) * share);
  }
}

/**
 * Places a whole set of keys, given as hashes, and returns the node index of each. No node gets more than ⌈(1 + ε) ·
 * its share of the set⌉. Keys are placed in list order. If you keep the order, most keys stay where they are when nodes
 * change.
 */
export function assignBounded(
  inner: Placement,
  hashes: readonly number[],
  options: BoundedLoadsOptions = {},
): Uint16Array {
  checkKnownOptions("assign keys", options, ["epsilon"]);
  const epsilon = checkEpsilon(options.epsilon ?? 0.25);
  const totalWeight = inner.nodes.reduce((sum, { weight }) => sum + weight, 0);
  const spare = inner.nodes.map(({ weight }) => Math.ceil((1 + epsilon) * hashes.length * (weight / totalWeight)));
  return Uint16Array.from(hashes, (hash) => {
    let found = inner.locate(checkHash(hash));
    if ((spare[found] as number) === 0) {
      inner.walk(hash, (node) => {
        if ((spare[node] as number) > 0) found = node;
        return (spare[found] as number) > 0;
      });
    }
    spare[found] = (spare[found] as number) - 1; // a node of the inner placement
    return found;
  });
}

/** A key in place of its hash would always select the same node. */
function checkHash(hash: number): number {
  return checkInteger("hash", hash, 0, 2 ** 32 - 1);
}

function checkEpsilon(epsilon: number): number {
  if (typeof epsilon === "number" && epsilon >= 0.01 && epsilon <= 100) return epsilon;
  const message = `Cannot bound loads with epsilon ${epsilon}: it must be a number from 0.01 to 100`;
  throw new PlacementError("bad-setting", message, { epsilon });
}
