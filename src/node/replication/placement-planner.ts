/**
 * Plans the next few changes of the tablets' replicas and preferred leaders. A pure function of a survey.
 * Owns    which tablets move, and in which order. Leaves where a replica may go to `placement-model.ts`, and executing
 *         a move to `tablets/tablet-controller.ts`.
 * Source  CockroachDB's allocator and store rebalancer; the schedulers of TiKV's placement driver;
 *         design/consensus.md#placement-and-repair.
 *
 * The goals, most important first: the replication factor on usable nodes; replicas in different zones; no nearly full
 * disk; even load; even bytes; even numbers of leaders.
 *
 * placement/never-fewer. A tablet loses a replica only together with gaining one, unless it has more than the
 *     replication factor, or than there are nodes that are not drained. A node's death alone never lowers the number.
 * placement/no-stuck-copy. A replica that is no copy and whose disk is nearly full may never catch up, so it is
 *     replaced like one on a dead node.
 * placement/zones-kept. Only a repair may put a replica into a zone that has more of the tablet's other replicas, and
 *     only if no better zone has a node with space.
 * placement/forks-stay. A tablet of a branch shares its segments, so a move would copy it and free little. It moves
 *     only for a repair, a zone or a full disk, and does not count in the balance of bytes and leaders.
 * placement/converges. Every change improves one goal and worsens no more important one. The measure of evenness is
 *     the sum of level² / weight over the nodes. So with steady sizes and loads the changes end, and none is undone.
 *
 * Example for placement/converges: node 1 has 11 equal tablets and node 2 has 10. Moving one would only swap their
 * levels, and the next plan would move it back. With 12 and 10 the sum falls from 244 to 242, and one tablet moves.
 */
import { assert } from "../../base/assert.ts";
import type { NodeId } from "../../base/ids.ts";
import type { TabletDescriptor } from "../../keyspace/tablet-descriptor.ts";
import {
  isForked,
  isNearlyFull,
  isUsable,
  type ModelNode,
  type ModelTablet,
  type PlacementLimits,
  PlacementModel,
} from "./placement-model.ts";
import type { Survey, SurveyedTablet } from "./survey.ts";

export type MoveReason = "repair" | "zone" | "disk" | "load" | "bytes" | "leaders";

export interface PlannedMove {
  /** The descriptor that the move was planned from. */
  readonly descriptor: TabletDescriptor;
  /** The preferred leader first. The tablet is no longer pinned afterwards. */
  readonly replicas: readonly NodeId[];
  readonly reason: MoveReason;
}

/** The size of one plan, which is one update of the directory. */
export const MOVES_MAX = 64;
/** Only repairs start while this many tablets are moving. */
const MOVING_MAX = 32;
/** Differences between nodes below these ratios are tolerated. Load is the noisier measurement. */
const BYTES_TOLERANCE = 1.1;
const LOAD_TOLERANCE = 1.25;
/** Two nodes must differ by this multiple of what is moved. 1 would suffice to gain, but noise would undo the move. */
const GAIN = 1.8;

/** Returns at most `MOVES_MAX` moves, each for another tablet. */
export function planPlacement(
  survey: Survey,
  limits: PlacementLimits,
  workOf: (tablet: SurveyedTablet) => number,
): readonly PlannedMove[] {
  return new Planner(new PlacementModel(survey, limits, workOf), survey.factor, limits).plan();
}

const costLevel = ({ cost, weight }: ModelNode): number => cost / weight;
const workLevel = ({ work, weight }: ModelNode): number => work / weight;
const leaderLevel = ({ leaders, weight }: ModelNode): number => leaders / weight;

/** placement/converges: whether moving `amount` makes the two nodes clearly more even. */
function isGain(from: ModelNode, to: ModelNode, level: (node: ModelNode) => number, amount: number): boolean {
  const step = (GAIN / 2) * amount;
  const tolerance = level === workLevel ? LOAD_TOLERANCE : BYTES_TOLERANCE;
  return level(from) > tolerance * level(to) && level(from) - step / from.weight > level(to) + step / to.weight;
}

const without = (replicas: readonly NodeId[], node: NodeId): NodeId[] => replicas.filter((id) => id !== node);

class Planner {
  readonly #model: PlacementModel;
  readonly #limits: PlacementLimits;
  /** The number of replicas that every tablet should have. */
  readonly #count: number;
  readonly #moves = new Map<ModelTablet, MoveReason>();
  /** By increasing bytes. Computed again after each move. */
  #receivers: { repair?: readonly ModelNode[]; other?: readonly ModelNode[] } = {};

  constructor(model: PlacementModel, factor: number, limits: PlacementLimits) {
    this.#model = model;
    this.#limits = limits;
    this.#count = Math.min(factor, [...model.nodes.values()].filter(({ drained }) => !drained).length);
  }

  plan(): readonly PlannedMove[] {
    const model = this.#model;
    if (this.#count === 0) return [];
    const needy = model.tablets.filter((tablet) => this.#needsRepair(tablet));
    for (const tablet of needy.sort((a, b) => a.surveyed.copies.length - b.surveyed.copies.length)) {
      if (this.#moves.size < MOVES_MAX) this.#repair(tablet);
    }
    this.#spreadOverZones();
    this.#relieveDisks();
    // During a restart the levels are misleading, and the node will be back soon.
    if (![...model.nodes.values()].some((node) => node.state === "down" && !node.drained)) {
      this.#balance(workLevel, (node) => this.#passLoad(node));
      this.#balance(costLevel, (node) => this.#passBytes(node));
      this.#balance(leaderLevel, (node) => this.#passLeadership(node, "leaders"));
    }
    return [...this.#moves].map(([{ surveyed, replicas }, reason]) => {
      const { descriptor } = surveyed;
      const isEnough = replicas.length >= Math.min(descriptor.replicas.length, this.#count);
      assert(isEnough, "placement/never-fewer", { descriptor, replicas });
      return { descriptor, replicas, reason };
    });
  }

  #assign(tablet: ModelTablet, replicas: readonly NodeId[], reason: MoveReason): true {
    this.#model.assign(tablet, replicas);
    this.#moves.set(tablet, reason);
    this.#receivers = {};
    return true;
  }

  // Repair

  /** A tablet without a leader could not move, and its descriptor still shows which nodes must come back. */
  #needsRepair({ surveyed, replicas }: ModelTablet): boolean {
    if (surveyed.leader === undefined) return false;
    if (replicas.some((id) => this.#isLost(surveyed, id))) return true;
    return replicas.length !== this.#count && !surveyed.descriptor.pinned;
  }

  #isLost({ copies, descriptor }: SurveyedTablet, id: NodeId): boolean {
    const node = this.#model.nodes.get(id);
    if (!isUsable(node)) return true;
    // placement/no-stuck-copy
    return node?.disk !== undefined && isNearlyFull(node.disk) && !copies.includes(id) && !descriptor.pinned;
  }

  /** placement/never-fewer */
  #repair(tablet: ModelTablet): void {
    while (tablet.replicas.length > this.#count)
      this.#assign(tablet, without(tablet.replicas, this.#leastNeeded(tablet)), "repair");
    for (const lost of tablet.replicas.filter((id) => this.#isLost(tablet.surveyed, id))) {
      const rest = without(tablet.replicas, lost);
      const to = this.#repairTarget(tablet, rest);
      if (to !== undefined) this.#assign(tablet, [...rest, to.id], "repair");
    }
    while (tablet.replicas.length < this.#count) {
      const to = this.#repairTarget(tablet, tablet.replicas);
      if (to === undefined) break;
      this.#assign(tablet, [...tablet.replicas, to.id], "repair");
    }
  }

  #leastNeeded({ replicas, surveyed }: ModelTablet): NodeId {
    const model = this.#model;
    const ranks = (id: NodeId): readonly number[] => {
      const node = model.nodes.get(id);
      if (node === undefined) return [3];
      const standing = node.drained ? 2 : node.state === "dead" ? 1 : 0;
      const isCopy = surveyed.copies.includes(id);
      return [standing, Number(!isCopy), model.countInZone(replicas, node.zone), costLevel(node)];
    };
    return replicas.reduce((worst, id) => (compareRanks(ranks(id), ranks(worst)) >= 0 ? id : worst));
  }

  /** placement/zones-kept. Undefined: no node has space, or the nodes in the best zones are busy receiving. */
  #repairTarget({ bytes, surveyed }: ModelTablet, others: readonly NodeId[]): ModelNode | undefined {
    const model = this.#model;
    const kept = others.filter((id) => isUsable(model.nodes.get(id)));
    const fits = (node: ModelNode): boolean => !others.includes(node.id) && model.hasSpace(node, bytes, true);
    const crowding = (node: ModelNode): number => model.countInZone(kept, node.zone);
    // The old replica of an interrupted move has the data already.
    const holders = surveyed.copies.flatMap((id) => model.nodes.get(id) ?? []).filter((node) => model.hasBudget(node));
    const best = [...holders, ...this.#receiversFor("repair")]
      .filter(fits)
      .reduce<ModelNode | undefined>((a, b) => (a === undefined || crowding(b) < crowding(a) ? b : a), undefined);
    if (best === undefined || crowding(best) === 0) return best;
    const limit = crowding(best);
    for (const node of model.nodes.values()) if (crowding(node) < limit && fits(node)) return undefined;
    return best;
  }

  // Moves of healthy tablets

  #receiversFor(purpose: "repair" | "other"): readonly ModelNode[] {
    const receivers = this.#receivers[purpose] ?? this.#model.receivers(costLevel, purpose === "repair");
    this.#receivers[purpose] = receivers;
    return receivers;
  }

  get #mayCopy(): boolean {
    return this.#moves.size < MOVES_MAX && this.#model.moving < MOVING_MAX;
  }

  #isMovable(tablet: ModelTablet): boolean {
    const { pinned, change } = tablet.surveyed.descriptor;
    if (!tablet.isSettled || pinned || change !== undefined || this.#moves.has(tablet)) return false;
    return tablet.replicas.every((id) => isUsable(this.#model.nodes.get(id)));
  }

  /** placement/zones-kept. `zoneGain` 1: the move must lead to a zone with fewer of the tablet's replicas. */
  #accepts(to: ModelNode, { replicas, bytes }: ModelTablet, from: ModelNode, zoneGain: 0 | 1 = 0): boolean {
    const model = this.#model;
    if (replicas.includes(to.id) || !model.hasSpace(to, bytes, false)) return false;
    return model.countInZone(replicas, to.zone, from.id) + zoneGain <= model.countInZone(replicas, from.zone, from.id);
  }

  #spreadOverZones(): void {
    const model = this.#model;
    const zones = [...new Set(this.#receiversFor("other").map(({ zone }) => zone))];
    for (const tablet of model.tablets) {
      if (!this.#mayCopy) return;
      const { replicas } = tablet;
      const from = replicas
        .flatMap((id) => model.nodes.get(id) ?? [])
        .filter(({ zone }) => {
          const here = model.countInZone(replicas, zone);
          return here > 1 && zones.some((other) => model.countInZone(replicas, other) < here - 1);
        })
        .reduce<ModelNode | undefined>((a, b) => (a === undefined || costLevel(b) > costLevel(a) ? b : a), undefined);
      if (from === undefined || !this.#isMovable(tablet)) continue;
      const to = this.#receiversFor("other").find((node) => this.#accepts(node, tablet, from, 1));
      if (to !== undefined) this.#assign(tablet, [...without(replicas, from.id), to.id], "zone");
    }
  }

  #relieveDisks(): void {
    for (const from of this.#model.nodes.values()) {
      if (from.spareBytes >= 0) continue;
      for (const tablet of from.tablets.toSorted((a, b) => b.bytes - a.bytes)) {
        if (!this.#mayCopy || from.spareBytes + from.leavingBytes >= 0) break;
        if (!this.#isMovable(tablet)) continue;
        const to = this.#receiversFor("other").find((node) => this.#accepts(node, tablet, from));
        if (to !== undefined) this.#assign(tablet, [...without(tablet.replicas, from.id), to.id], "disk");
      }
    }
  }

  /** Lets the node with the highest level pass something on, until no node can. */
  #balance(level: (node: ModelNode) => number, pass: (from: ModelNode) => boolean): void {
    const sources = [...this.#model.nodes.values()].filter((node) => node.state === "live" && !node.drained);
    while (this.#moves.size < MOVES_MAX) {
      const from = sources.sort((a, b) => (level(a) === level(b) ? b.id - a.id : level(a) - level(b))).at(-1);
      if (from === undefined) return;
      if (!pass(from)) sources.pop();
    }
  }

  /** Prefers another replica as the leader, which copies nothing. */
  #passLeadership(from: ModelNode, reason: "load" | "leaders"): boolean {
    const level = reason === "load" ? workLevel : leaderLevel;
    for (const tablet of from.tablets) {
      const { replicas, work } = tablet;
      if (replicas[0] !== from.id || work > 0 !== (reason === "load")) continue;
      if (work === 0 && isForked(tablet.surveyed)) continue;
      const [to] = replicas.flatMap((id) => this.#model.nodes.get(id) ?? []).sort((a, b) => level(a) - level(b));
      if (to !== undefined && isGain(from, to, level, work > 0 ? work : 1) && this.#isMovable(tablet))
        return this.#assign(tablet, [to.id, ...without(replicas, to.id)], reason);
    }
    return false;
  }

  #passLoad(from: ModelNode): boolean {
    if (from.work <= this.#limits.busyWork) return false;
    if (this.#passLeadership(from, "load")) return true;
    if (!this.#mayCopy) return false;
    const receivers = this.#model.receivers(workLevel, false);
    for (const tablet of from.tablets) {
      if (tablet.work === 0 || tablet.replicas[0] !== from.id || !this.#isMovable(tablet)) continue;
      if (isForked(tablet.surveyed)) continue; // placement/forks-stay
      const to = receivers.find(
        (node) => isGain(from, node, workLevel, tablet.work) && this.#accepts(node, tablet, from),
      );
      if (to !== undefined) return this.#assign(tablet, [to.id, ...without(tablet.replicas, from.id)], "load");
    }
    return false;
  }

  /** placement/converges: the leader of a hot tablet stays, because moving it would change the load. */
  #passBytes(from: ModelNode): boolean {
    if (!this.#mayCopy) return false;
    const receivers = this.#receiversFor("other").filter((to) => isGain(from, to, costLevel, 0));
    if (receivers.length === 0) return false;
    for (const tablet of from.tablets.toSorted((a, b) => b.cost - a.cost)) {
      if ((tablet.work > 0 && tablet.replicas[0] === from.id) || !this.#isMovable(tablet)) continue;
      if (isForked(tablet.surveyed)) continue; // placement/forks-stay
      const to = receivers.find(
        (node) => isGain(from, node, costLevel, tablet.cost) && this.#accepts(node, tablet, from),
      );
      if (to !== undefined) return this.#assign(tablet, [...without(tablet.replicas, from.id), to.id], "bytes");
    }
    return false;
  }
}

function compareRanks(a: readonly number[], b: readonly number[]): number {
  for (const [index, rank] of a.entries()) if (rank !== b[index]) return rank - (b[index] ?? 0);
  return 0;
}
