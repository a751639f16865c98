/**
 * Maglev hashing (Eisenbud et al. 2016, section 3.4). The nodes take turns and fill a table with a prime number of
 * entries, each node in the order of its own permutation. A lookup reads one entry. Loads are even to one entry. The
 * price of the speed: a change of nodes also moves a few keys between unchanged nodes.
 *
 * A node's weight decides how often it takes a turn. In each round it collects weight/heaviest weight, and it fills an
 * entry whenever it has collected 1. So the heaviest node fills one in every round, and a node of half its weight in
 * every second round.
 */
import { checkKnownOptions } from "../base/known-options.ts";
import { hashString, mix } from "./key-hash.ts";
import { type Placement, SeededPlacement } from "./placement.ts";
import { checkInteger, PlacementError } from "./placement-error.ts";
import { nodeSeeds, walkByRehash } from "./rehash-walk.ts";
import { applyChanges, checkNodes, type NodeChange, type NodeSpec, type RingNode } from "./ring-node.ts";
import { damaged, decodeSnapshotOf, encodeSnapshot, numberOf, table16 } from "./snapshot.ts";

export interface MaglevOptions {
  readonly nodes: readonly NodeSpec[];
  /** The number of entries: a prime, preferably above 100 times the number of nodes. Default 65 537. */
  readonly tableSize?: number;
  /** Default 0. */
  readonly seed?: number;
}

export class Maglev extends SeededPlacement implements Placement {
  readonly type = "maglev";
  readonly nodes: readonly RingNode[];
  readonly tableSize: number;
  readonly seed: number;
  readonly #table: Uint16Array;
  readonly #seeds: Uint32Array;

  /** Fails with `bad-node`, `bad-weight` or `bad-setting`. */
  constructor(options: MaglevOptions, table?: Uint16Array) {
    super();
    checkKnownOptions("create the placement", options, ["nodes", "tableSize", "seed"]);
    this.nodes = checkNodes(options.nodes);
    this.tableSize = checkInteger("tableSize", options.tableSize ?? 65_537, 2, 5_000_011);
    this.seed = checkInteger("seed", options.seed ?? 0, 0, 2 ** 32 - 1);
    if (!isPrime(this.tableSize) || this.tableSize < this.nodes.length) {
      const message = `Cannot create a table of ${this.tableSize} entries: it must be a prime number and at least the number of nodes`;
      throw new PlacementError("bad-setting", message, { tableSize: this.tableSize });
    }
    this.#seeds = nodeSeeds(this.nodes, this.seed);
    this.#table = table ?? populate(this.nodes, this.tableSize, this.seed);
  }

  static from(snapshot: Uint8Array): Maglev {
    const parts = decodeSnapshotOf("maglev", snapshot);
    const table = table16(parts, "table", parts.nodes.length);
    const tableSize = numberOf(parts, "tableSize");
    if (table.length !== tableSize) throw damaged("its table has another size");
    return new Maglev({ nodes: parts.nodes, tableSize, seed: numberOf(parts, "seed") }, table);
  }

  locate(hash: number): number {
    return this.#table[hash % this.tableSize] as number; // below the table's size
  }

  walk(hash: number, visit: (node: number) => boolean): void {
    walkByRehash(hash, (next) => this.locate(next), this.#seeds, visit);
  }

  with(...changes: readonly NodeChange[]): Maglev {
    const { tableSize, seed } = this;
    return new Maglev({ nodes: applyChanges(this.nodes, changes), tableSize, seed });
  }

  snapshot(): Uint8Array {
    const { type, nodes, tableSize, seed } = this;
    return encodeSnapshot({ type, nodes, settings: { tableSize, seed }, tables: { table: this.#table } });
  }
}

/** Pseudocode 1 of the paper, with turns by weight. */
function populate(nodes: readonly RingNode[], size: number, seed: number): Uint16Array {
  const table = new Uint16Array(size);
  const taken = new Uint8Array(size);
  const hashes = nodes.map(({ id }) => hashString(id, seed));
  const positions = hashes.map((hash) => hash % size);
  const skips = hashes.map((hash) => (mix(hash) % (size - 1)) + 1);
  const heaviest = nodes.reduce((max, { weight }) => Math.max(max, weight), 0);
  const rates = nodes.map(({ weight }) => weight / heaviest);
  const credits = new Float64Array(nodes.length);
  for (let filled = 0; ;) {
    for (let node = 0; node < nodes.length; node++) {
      const sum = (credits[node] as number) + (rates[node] as number); // every list has one item per node
      if (sum < 1) {
        credits[node] = sum;
        continue;
      }
      credits[node] = sum - 1;
      let position = positions[node] as number;
      while (taken[position] === 1) position = (position + (skips[node] as number)) % size;
      taken[position] = 1;
      table[position] = node;
      positions[node] = (position + (skips[node] as number)) % size;
      if (++filled === size) return table;
    }
  }
}

function isPrime(value: number): boolean {
  if (value % 2 === 0) return value === 2;
  for (let divisor = 3; divisor * divisor <= value; divisor += 2) if (value % divisor === 0) return false;
  return value > 1;
}
