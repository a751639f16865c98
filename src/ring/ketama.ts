/**
 * The ring of libketama (Jones 2007, *libketama: consistent hashing for memcached clients*) as npm's `hashring` 3.2
 * computes it. Use it to move from `hashring` to this library without moving keys. For anything new use `hash-ring.ts`.
 *
 * To give the same results it must differ from `hash-ring.ts` in three ways. It uses MD5. The number of a node's points
 * depends on its share of the total weight, so a change of one weight or of the number of nodes can change the points
 * of other nodes. Equal points belong to the node that comes first in the list.
 */
import { utf8 } from "../base/bytes.ts";
import { checkChoice, checkKnownOptions } from "../base/known-options.ts";
import { bytesOfKey, type Key } from "./key-hash.ts";
import { md5Words } from "./md5.ts";
import { chooseN, type Placement, type SpreadOptions } from "./placement.ts";
import { checkInteger, PlacementError } from "./placement-error.ts";
import { applyChanges, checkNodesInOrder, type NodeChange, type NodeSpec, type RingNode } from "./ring-node.ts";
import { damaged, decodeSnapshotOf, encodeSnapshot, numberOf, stringOf } from "./snapshot.ts";
import { type Token, TokenCircle } from "./token-circle.ts";

export interface KetamaOptions {
  /** Ids in the form of hashring's server names: `host:port`. */
  readonly nodes: readonly NodeSpec[];
  /** `ketama`: 4 points from each digest. `hash_ring`, after the Python module: 3. Default `ketama`. */
  readonly compatibility?: "ketama" | "hash_ring";
  /** The number of digests for a node of average weight: hashring's `vnode count`. Default 40. */
  readonly virtualNodes?: number;
  /** A port that is removed from a name before hashing: hashring's `default port`. Default: none. */
  readonly defaultPort?: number;
}

export class Ketama implements Placement {
  readonly type = "ketama";
  readonly nodes: readonly RingNode[];
  readonly compatibility: "ketama" | "hash_ring";
  readonly virtualNodes: number;
  readonly defaultPort: number;
  readonly #circle: TokenCircle;

  /** Fails with `bad-node`, `bad-weight` or `bad-setting`. */
  constructor(options: KetamaOptions, circle?: TokenCircle) {
    checkKnownOptions("create the placement", options, ["nodes", "compatibility", "virtualNodes", "defaultPort"]);
    checkChoice("create the placement", "compatibility", options.compatibility, ["ketama", "hash_ring"]);
    this.nodes = checkNodesInOrder(options.nodes);
    this.compatibility = options.compatibility ?? "ketama";
    this.virtualNodes = checkInteger("virtualNodes", options.virtualNodes ?? 40, 1, 100_000);
    this.defaultPort = checkInteger("defaultPort", options.defaultPort ?? 0, 0, 65_535);
    this.#circle = circle ?? TokenCircle.of(this.#tokens());
  }

  static from(snapshot: Uint8Array): Ketama {
    const parts = decodeSnapshotOf("ketama", snapshot);
    const compatibility = stringOf(parts, "compatibility");
    if (compatibility !== "ketama" && compatibility !== "hash_ring")
      throw damaged("its compatibility setting is unknown");
    const { nodes } = parts;
    const numbers = { virtualNodes: numberOf(parts, "virtualNodes"), defaultPort: numberOf(parts, "defaultPort") };
    return new Ketama({ nodes, compatibility, ...numbers }, TokenCircle.from(parts));
  }

  hash(key: Key): number {
    return md5Words(typeof key === "string" ? utf8(key) : bytesOfKey(key))[0];
  }

  locate(hash: number): number {
    return this.#circle.ownerOf(hash);
  }

  /** First around the circle; then all nodes, because a node with little weight may have no point. */
  walk(hash: number, visit: (node: number) => boolean): void {
    let ended = false;
    this.#circle.walk(hash, (node) => (ended = visit(node)));
    for (let node = 0; !ended && node < this.nodes.length; node++) ended = visit(node);
  }

  get(key: Key): string {
    return (this.nodes[this.#circle.ownerOf(this.hash(key))] as RingNode).id; // owners are indexes of nodes
  }

  /** With `{ spread: "none" }` it returns the nodes of hashring's `range`. */
  getN(key: Key, n: number, options?: SpreadOptions): readonly string[] {
    return chooseN(this, key, n, options);
  }

  with(...changes: readonly NodeChange[]): Ketama {
    const { compatibility, virtualNodes, defaultPort } = this;
    return new Ketama({ nodes: applyChanges(this.nodes, changes), compatibility, virtualNodes, defaultPort });
  }

  snapshot(): Uint8Array {
    const { type, nodes, compatibility, virtualNodes, defaultPort } = this;
    const { tokens, owners } = this.#circle;
    const settings = { compatibility, virtualNodes, defaultPort };
    return encodeSnapshot({ type, nodes, settings, tables: { tokens, owners } });
  }

  #tokens(): readonly Token[] {
    const { nodes, virtualNodes, defaultPort } = this;
    const points = this.compatibility === "hash_ring" ? 3 : 4;
    const total = nodes.reduce((sum, { weight }) => sum + weight, 0);
    const tokens: Token[] = [];
    for (const [owner, { id, weight }] of nodes.entries()) {
      const [host = "", port] = id.split(":");
      const name = defaultPort !== 0 && Number(port) === defaultPort ? host : id;
      // Hashring computes in this order, which matters for rounding.
      const digests = Math.floor((weight / total) * virtualNodes * nodes.length);
      for (let i = 0; i < digests; i++) {
        for (const token of md5Words(utf8(`${name}-${i}`)).slice(0, points)) tokens.push({ token, owner });
      }
    }
    if (tokens.length === 0) {
      throw new PlacementError("bad-setting", "Cannot create a ring without points: virtualNodes is too low");
    }
    return tokens;
  }
}
