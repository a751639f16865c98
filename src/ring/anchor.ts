/**
 * AnchorHash (Mendelson, Vargaftik, Barabash, Lorenz, Keslassy & Orda 2020, section 4.2, the in-place form). A key is
 * hashed to one of `capacity` buckets. If that bucket was removed, the key is hashed again, among the buckets that
 * worked right after the removal, until it finds a working one. Any node may leave, and a lookup takes a few steps. The
 * highest number of nodes is fixed in advance, and all nodes have the same weight.
 *
 * anchor/removal-stack. A removed bucket remembers how many buckets worked after it left (`size`). Buckets return in
 *     the reverse order of their removal.
 *
 * Example: buckets 0 to 3 work, and node b on bucket 1 leaves, so `size[1]` is 3. A key with bucket 1 is hashed again
 * among the 3 others. Keys of the others do not move. Then node e is added: it gets bucket 1, and with it exactly b's
 * old keys.
 */
import { checkKnownOptions } from "../base/known-options.ts";
import { rehash } from "./key-hash.ts";
import { type Placement, SeededPlacement } from "./placement.ts";
import { checkInteger, PlacementError } from "./placement-error.ts";
import { nodeSeeds, walkByRehash } from "./rehash-walk.ts";
import {
  applyChanges,
  checkNodesInOrder,
  type NodeChange,
  type NodeSpec,
  type RingNode,
  rejectWeights,
} from "./ring-node.ts";
import { damaged, decodeSnapshotOf, encodeSnapshot, numberOf, table16 } from "./snapshot.ts";

export interface AnchorOptions {
  /** Node i gets bucket i. */
  readonly nodes: readonly NodeSpec[];
  /** The maximum number of nodes, fixed permanently. Default: twice the number of nodes, at least 16. */
  readonly capacity?: number;
  /** Default 0. */
  readonly seed?: number;
}

/** The arrays A, W, L, K and the stack R of the paper, and the node of each bucket. */
interface Buckets {
  /** A: 0 for a working bucket; for a removed one, how many buckets worked right after it left. */
  readonly size: Uint16Array;
  /** W: the working buckets, in the first `working` positions. */
  readonly working: Uint16Array;
  /** L: the last position of a bucket in W. */
  readonly position: Uint16Array;
  /** K: the bucket that replaced it. */
  readonly successor: Uint16Array;
  /** R: the removed buckets in its first `capacity − count` positions; the last one removed is at the end. */
  readonly removed: Uint16Array;
  /** The index of the node on a working bucket. */
  readonly node: Uint16Array;
}

export class Anchor extends SeededPlacement implements Placement {
  readonly type = "anchor";
  readonly nodes: readonly RingNode[];
  readonly capacity: number;
  readonly seed: number;
  readonly #buckets: Buckets;
  readonly #seeds: Uint32Array;

  /** Fails with `bad-node`, `bad-weight`, `bad-setting`, and `unsupported` for weights. */
  constructor(options: AnchorOptions, buckets?: Buckets) {
    super();
    checkKnownOptions("create the placement", options, ["nodes", "capacity", "seed"]);
    this.nodes = checkNodesInOrder(options.nodes);
    rejectWeights("anchor", this.nodes);
    const count = this.nodes.length;
    this.capacity = checkInteger("capacity", options.capacity ?? Math.max(16, 2 * count), count, 65_535);
    this.seed = checkInteger("seed", options.seed ?? 0, 0, 2 ** 32 - 1);
    this.#buckets = buckets ?? firstBuckets(this.capacity, count);
    this.#seeds = nodeSeeds(this.nodes, this.seed);
  }

  static from(snapshot: Uint8Array): Anchor {
    const parts = decodeSnapshotOf("anchor", snapshot);
    const capacity = numberOf(parts, "capacity");
    const table = (name: string, bound: number): Uint16Array => {
      const found = table16(parts, name, bound);
      if (found.length !== capacity) throw damaged("the sizes of its tables do not match");
      return found;
    };
    const buckets = {
      size: table("size", capacity),
      working: table("working", capacity),
      position: table("position", capacity),
      successor: table("successor", capacity),
      removed: table("removed", capacity),
      node: table("node", parts.nodes.length),
    };
    return new Anchor({ nodes: parts.nodes, capacity, seed: numberOf(parts, "seed") }, buckets);
  }

  locate(hash: number): number {
    const { size, successor, node } = this.#buckets;
    let bucket = scale(hash, this.capacity);
    for (;;) {
      const before = size[bucket] as number; // buckets are below the capacity, here and below
      if (before === 0) return node[bucket] as number;
      let next = scale(rehash(hash, bucket), before);
      while ((size[next] as number) >= before) next = successor[next] as number;
      bucket = next;
    }
  }

  walk(hash: number, visit: (node: number) => boolean): void {
    walkByRehash(hash, (next) => this.locate(next), this.#seeds, visit);
  }

  /** A new node gets the bucket that was removed last. Fails with `unsupported` if all buckets are in use. */
  with(...changes: readonly NodeChange[]): Anchor {
    let nodes: readonly NodeSpec[] = this.nodes;
    const buckets = copyOf(this.#buckets);
    for (const change of changes) {
      const next = applyChanges(nodes, [change]);
      if (change.type === "add" && nodes.length === this.capacity) {
        const message = `Cannot add the node ${change.node.id}: the capacity is ${this.capacity} nodes`;
        throw new PlacementError("unsupported", message, { capacity: this.capacity });
      }
      if (next.length === 0) throw new PlacementError("bad-node", "Cannot remove the last node: no node would be left");
      if (change.type === "add") addBucket(buckets, nodes.length);
      if (change.type === "remove") {
        const index = nodes.findIndex((node) => node.id === change.id);
        removeBucket(buckets, index, nodes.length);
      }
      nodes = next;
    }
    return new Anchor({ nodes, capacity: this.capacity, seed: this.seed }, buckets);
  }

  snapshot(): Uint8Array {
    const { type, nodes, capacity, seed } = this;
    return encodeSnapshot({ type, nodes, settings: { capacity, seed }, tables: { ...this.#buckets } });
  }
}

/** Scales a hash evenly to [0, bound). */
function scale(hash: number, bound: number): number {
  return Math.floor((hash / 0x1_0000_0000) * bound);
}

/** InitAnchor: starts as if the buckets from `count` on had been removed, the highest first. */
function firstBuckets(capacity: number, count: number): Buckets {
  const each = (value: (i: number) => number): Uint16Array =>
    Uint16Array.from({ length: capacity }, (_, i) => value(i));
  return {
    size: each((i) => (i < count ? 0 : i)),
    working: each((i) => i),
    position: each((i) => i),
    successor: each((i) => i),
    removed: each((i) => (i < capacity - count ? capacity - 1 - i : 0)),
    node: each((i) => (i < count ? i : 0)),
  };
}

function copyOf({ size, working, position, successor, removed, node }: Buckets): Buckets {
  return {
    size: size.slice(),
    working: working.slice(),
    position: position.slice(),
    successor: successor.slice(),
    removed: removed.slice(),
    node: node.slice(),
  };
}

/** AddBucket: the new node gets index `count`, the number of working buckets. Indexes are below the capacity. */
function addBucket({ size, working, position, successor, removed, node }: Buckets, count: number): void {
  const bucket = removed[size.length - count - 1] as number;
  size[bucket] = 0;
  position[working[count] as number] = count;
  successor[bucket] = bucket;
  working[position[bucket] as number] = bucket;
  node[bucket] = count;
}

/** RemoveBucket for node `index` of `count`. Later indexes decrease by one, as in the list of nodes. */
function removeBucket(
  { size, working, position, successor, removed, node }: Buckets,
  index: number,
  count: number,
): void {
  const bucket = node.findIndex((on, i) => on === index && size[i] === 0);
  const left = count - 1;
  removed[size.length - count] = bucket;
  size[bucket] = left;
  const last = working[left] as number;
  successor[bucket] = last;
  working[position[bucket] as number] = last;
  position[last] = position[bucket] as number;
  node[bucket] = 0;
  for (let i = 0; i < node.length; i++) {
    if (size[i] === 0 && (node[i] as number) > index) node[i] = (node[i] as number) - 1;
  }
}
