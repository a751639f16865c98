/**
 * The slot table: the hash space is divided into equal slots, and each slot has a list of nodes that hold its copies.
 * The table is computed as a min-cost flow, as in Garage (deuxfleurs, *Optimal data placement*, 2022), and a change
 * moves as few copies as possible. Use it for stored data: a lookup is one read, loads are balanced to within one slot,
 * zones are guaranteed, and a change comes with a list of moves.
 *
 * slot-table/distinct-zones. A slot has `replicas` different nodes in at least `minZones` zones.
 * slot-table/fair-quota. A node holds its fair quota (`slot-quotas.ts`), rounded down or up. With r replicas it is the
 *     primary for 1/r of that, also rounded.
 * slot-table/fewest-moves. Of all tables that satisfy slot-table/distinct-zones and slot-table/fair-quota, the next
 *     table needs the fewest moves.
 * slot-table/deterministic. The first table depends only on the nodes and settings; each later table also depends on
 *     the one before.
 */
import { checkKnownOptions } from "../base/known-options.ts";
import type { Key } from "./key-hash.ts";
import { chooseN, countZones, type Placement, SeededPlacement, type SpreadOptions } from "./placement.ts";
import { checkInteger, PlacementError } from "./placement-error.ts";
import { nodeSeeds, rendezvousOrder } from "./rehash-walk.ts";
import { applyChanges, checkNodes, type NodeChange, type NodeSpec, type RingNode } from "./ring-node.ts";
import { NO_NODE, SlotFlow } from "./slot-flow.ts";
import { orderOwners } from "./slot-primaries.ts";
import { fairQuotas, quotaBounds } from "./slot-quotas.ts";
import { damaged, decodeSnapshotOf, encodeSnapshot, numberOf, table16 } from "./snapshot.ts";

export interface SlotTableOptions {
  readonly nodes: readonly NodeSpec[];
  /**
   * A power of two from 2 to 65 536. Default 4 096.
   * If the lightest node holds 50 copies or more, loads are within 2 % of their share.
   */
  readonly slots?: number;
  /** The number of copies of a slot, from 1 to 16. Default 3. */
  readonly replicas?: number;
  /** The minimum number of zones for a slot's copies. Default: as many as possible, recomputed after each change. */
  readonly minZones?: number;
  /** Default 0. */
  readonly seed?: number;
}

/** One copy of a slot moves from a node (which may have left) to another one. */
export interface SlotMove {
  readonly slot: number;
  readonly from: string;
  readonly to: string;
}

export interface SlotPlan {
  readonly table: SlotTable;
  /** In slot order. By slot-table/fewest-moves no shorter list exists. */
  readonly moves: readonly SlotMove[];
  /** The number of slots whose primary changes. */
  readonly firstChanged: number;
}

/** Slots × zones. This limits the memory of a computation to about 250 MiB. */
const PAIRS_MAX = 2 ** 24;

interface Settings {
  readonly slots: number;
  readonly replicas: number;
  /** 0: as many as possible. */
  readonly minZones: number;
  readonly seed: number;
}

export class SlotTable extends SeededPlacement implements Placement {
  readonly type = "slot-table";
  readonly nodes: readonly RingNode[];
  readonly slots: number;
  readonly replicas: number;
  /** slot-table/distinct-zones: the minimum number of zones of each slot. */
  readonly minZones: number;
  readonly seed: number;
  readonly #settings: Settings;
  readonly #owners: Uint16Array;
  readonly #shift: number;
  readonly #replicas: number;
  #seeds: Uint32Array | undefined;

  /** Fails with `bad-node`, `bad-weight`, `bad-setting`, `not-enough-nodes` or `not-enough-zones`. */
  constructor(options: SlotTableOptions, owners?: Uint16Array) {
    super();
    checkKnownOptions("create the placement", options, ["nodes", "slots", "replicas", "minZones", "seed"]);
    this.nodes = checkNodes(options.nodes);
    this.#settings = checkSettings(options, this.nodes);
    const { slots, replicas, seed } = this.#settings;
    this.slots = slots;
    this.replicas = replicas;
    this.#replicas = replicas;
    this.seed = seed;
    this.minZones = requiredZones(this.#settings, this.nodes);
    this.#shift = Math.clz32(slots - 1);
    this.#owners = owners ?? computeOwners(this.nodes, this.#settings, this.minZones);
  }

  static from(snapshot: Uint8Array): SlotTable {
    const parts = decodeSnapshotOf("slot-table", snapshot);
    const owners = table16(parts, "owners", parts.nodes.length);
    const slots = numberOf(parts, "slots");
    const replicas = numberOf(parts, "replicas");
    if (owners.length !== slots * replicas) throw damaged("its table has another size");
    const minZones = numberOf(parts, "zonesMin");
    const options = { nodes: parts.nodes, slots, replicas, seed: numberOf(parts, "seed") };
    return new SlotTable(minZones === 0 ? options : { ...options, minZones }, owners);
  }

  /** The slot of a hash: its upper bits. */
  slotOf(hash: number): number {
    return hash >>> this.#shift;
  }

  locate(hash: number): number {
    return this.#owners[(hash >>> this.#shift) * this.#replicas] as number; // a hash is below 2^32
  }

  /** The indexes of the nodes that hold a slot, primary first. */
  owners(slot: number): readonly number[] {
    checkInteger("slot", slot, 0, this.slots - 1);
    return [...this.#owners.subarray(slot * this.replicas, (slot + 1) * this.replicas)];
  }

  /** The ids of the nodes that hold a slot, primary first. */
  ownerIds(slot: number): readonly string[] {
    return this.owners(slot).map((node) => (this.nodes[node] as RingNode).id); // owners are indexes of nodes
  }

  /** First the slot's nodes, then all others in hash order. */
  walk(hash: number, visit: (node: number) => boolean): void {
    for (const node of this.owners(this.slotOf(hash))) if (visit(node)) return;
    this.#seeds ??= nodeSeeds(this.nodes, this.seed);
    for (const node of rendezvousOrder(hash, this.#seeds)) if (visit(node)) return;
  }

  /** Chooses among the nodes that hold the key's slot, unless `n` or `minZones` is larger than the table's. */
  override getN(key: Key, n: number, options?: SpreadOptions): readonly string[] {
    if (n > this.replicas || (options?.minZones ?? 0) > this.minZones) return chooseN(this, key, n, options);
    const hash = this.hash(key);
    const nodes = this.owners(this.slotOf(hash)).map((node) => this.nodes[node] as RingNode); // owners are indexes
    const walk: Placement["walk"] = (_, visit) => void nodes.some((_node, index) => visit(index));
    return chooseN({ nodes, hash: () => hash, walk }, key, n, options);
  }

  with(...changes: readonly NodeChange[]): SlotTable {
    return this.next(...changes).table;
  }

  /** The next table and the moves to it. Fails like the constructor, or with `unknown-node` or `node-exists`. */
  next(...changes: readonly NodeChange[]): SlotPlan {
    return this.nextFor(applyChanges(this.nodes, changes));
  }

  /** Like `next`, for a complete list of nodes. With another number of `replicas`, `moves` omits added copies. */
  nextFor(specs: readonly NodeSpec[], replicas: number = this.replicas): SlotPlan {
    const nodes = checkNodes(specs);
    const { slots, minZones, seed } = this.#settings;
    const options = { nodes, slots, replicas, seed, ...(minZones === 0 ? {} : { minZones }) };
    const settings = checkSettings(options, nodes);
    const indexes = new Map(nodes.map(({ id }, index) => [id, index]));
    const renumbered = this.nodes.map(({ id }) => indexes.get(id) ?? NO_NODE);
    const before = new Uint16Array(slots * replicas).fill(NO_NODE);
    for (let slot = 0; slot < slots; slot++) {
      const old = this.#owners.subarray(slot * this.replicas, (slot + 1) * this.replicas);
      const now = old.map((node) => renumbered[node] ?? NO_NODE);
      const kept = replicas < this.replicas ? now.filter((node) => node !== NO_NODE).subarray(0, replicas) : now;
      before.set(kept, slot * replicas);
    }
    const owners = computeOwners(nodes, settings, requiredZones(settings, nodes), before);
    const table = new SlotTable(options, owners);
    return { table, ...movesBetween(this, table) };
  }

  snapshot(): Uint8Array {
    const { type, nodes } = this;
    const { slots, replicas, minZones, seed } = this.#settings;
    const settings = { slots, replicas, zonesMin: minZones, seed }; // the names are part of the snapshot format
    return encodeSnapshot({ type, nodes, settings, tables: { owners: this.#owners } });
  }
}

function checkSettings(options: SlotTableOptions, nodes: readonly RingNode[]): Settings {
  const slots = checkInteger("slots", options.slots ?? 4_096, 2, 65_536);
  if ((slots & (slots - 1)) !== 0) {
    throw new PlacementError("bad-setting", `Cannot create ${slots} slots: it must be a power of two`, { slots });
  }
  const replicas = checkInteger("replicas", options.replicas ?? 3, 1, 16);
  const seed = checkInteger("seed", options.seed ?? 0, 0, 2 ** 32 - 1);
  if (replicas > nodes.length) {
    const message = `Cannot hold ${replicas} copies on different nodes: there are ${nodes.length}`;
    throw new PlacementError("not-enough-nodes", message, { replicas, nodes: nodes.length });
  }
  const zones = countZones(nodes).size;
  if (zones < nodes.length && zones * slots > PAIRS_MAX) {
    const message = `Cannot place ${slots} slots over ${zones} zones: the product must not exceed ${PAIRS_MAX}`;
    throw new PlacementError("bad-setting", message, { slots, zones });
  }
  if (options.minZones === undefined) return { slots, replicas, minZones: 0, seed };
  const minZones = checkInteger("minZones", options.minZones, 1, replicas);
  if (minZones > zones) {
    const message = `Cannot spread every slot over ${minZones} zones: there are ${zones}`;
    throw new PlacementError("not-enough-zones", message, { minZones, zones });
  }
  return { slots, replicas, minZones, seed };
}

function requiredZones(settings: Settings, nodes: readonly RingNode[]): number {
  return settings.minZones === 0 ? Math.min(settings.replicas, countZones(nodes).size) : settings.minZones;
}

function computeOwners(
  nodes: readonly RingNode[],
  settings: Settings,
  minZones: number,
  before?: Uint16Array,
): Uint16Array {
  const { slots, replicas, seed } = settings;
  if (nodes.length === 1) return new Uint16Array(slots); // it owns every slot, and each embedded node starts like this
  const bounds = [...fairQuotas(nodes, { slots, replicas, minZones })].map(quotaBounds);
  // If every node has its own zone, a single zone for all gives the same rule.
  const isApart = countZones(nodes).size === nodes.length;
  const zones = isApart ? [] : [...countZones(nodes).keys()];
  const seeds = nodeSeeds(nodes, seed);
  const owners = new SlotFlow({
    slots,
    replicas,
    minZones: isApart ? 1 : minZones,
    zoneOf: Uint16Array.from(nodes, ({ zone }) => Math.max(0, zones.indexOf(zone))),
    zoneCount: Math.max(1, zones.length),
    floors: Uint32Array.from(bounds, ({ floor }) => floor),
    ceilings: Uint32Array.from(bounds, ({ ceil }) => ceil),
    seeds,
    before,
  }).solve();
  const firstBefore = (slot: number): number => before?.[slot * replicas] ?? NO_NODE;
  orderOwners({ slots, replicas, owners, seeds, before: firstBefore });
  return owners;
}

function movesBetween(old: SlotTable, next: SlotTable): Omit<SlotPlan, "table"> {
  const moves: SlotMove[] = [];
  let firstChanged = 0;
  const zones = new Map([...old.nodes, ...next.nodes].map(({ id, zone }) => [id, zone]));
  for (let slot = 0; slot < old.slots; slot++) {
    const previous = old.ownerIds(slot);
    const has = next.ownerIds(slot);
    if (previous[0] !== has[0]) firstChanged++;
    const removed = previous.filter((id) => !has.includes(id));
    for (const to of has.filter((id) => !previous.includes(id))) {
      // A copy in the same zone is the cheapest to move.
      const sameZone = removed.findIndex((id) => zones.get(id) === zones.get(to));
      const [from] = removed.splice(Math.max(sameZone, 0), 1);
      if (from !== undefined) moves.push({ slot, from, to });
    }
  }
  return { moves, firstChanged };
}
