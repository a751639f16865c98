/**
 * The planner's model of the cluster: each node's bytes, load and free space under the declared assignment, including
 * the moves that are under way and those planned so far. It says where a replica may go; `placement-planner.ts` decides
 * which replicas move.
 *
 * placement/room. No replica is assigned to a node that is down, drained or nearly full, or that it would make nearly
 *     full. A move that is not a repair leaves a further margin, so a node does not shed what it has just received.
 * placement/bounded-moves. A node receives replicas only while less than `incomingBytesMax` is on its way to it.
 */
import type { NodeId } from "../../base/ids.ts";
import { branchOf } from "../../keyspace/branch-ids.ts";
import { MAIN_BRANCH } from "../../keyspace/tablet-descriptor.ts";
import type { Survey, SurveyedNode, SurveyedTablet } from "./survey.ts";

export interface PlacementLimits {
  /** Added to the size of every tablet, so that small tablets are spread by their number. */
  readonly tabletBaseBytes: number;
  /** placement/bounded-moves */
  readonly incomingBytesMax: number;
  /** A node whose tablets have more work per second than this passes some of it on. */
  readonly busyWork: number;
}

export interface ModelNode extends SurveyedNode {
  /** The sum of the costs of its replicas. */
  cost: number;
  /** The work and the number of the tablets of which it is the preferred leader. */
  work: number;
  leaders: number;
  incomingCost: number;
  /** The space above the level at which it is nearly full, after the moves towards it. */
  spareBytes: number;
  /** The space that moves away from it will free. */
  leavingBytes: number;
  readonly marginBytes: number;
  /** As declared before this plan. */
  readonly tablets: ModelTablet[];
}

export interface ModelTablet {
  readonly surveyed: SurveyedTablet;
  readonly bytes: number;
  /** `bytes` plus `tabletBaseBytes`. */
  readonly cost: number;
  /** 0 unless the tablet is hot. */
  readonly work: number;
  /** The preferred leader first. */
  replicas: readonly NodeId[];
  /** It has a leader, and exactly the declared members, all of them copies. */
  readonly isSettled: boolean;
}

type Disk = NonNullable<SurveyedNode["disk"]>;

/** A replica takes about twice its size on disk, with its pages and its log. */
const DISK_FACTOR = 2;
/** A tablet is hot from this share of `busyWork` on. */
const HOT_SHARE = 1 / 100;

/** A tenth of the space that the node's data can use. Other files on the same disk do not count as capacity. */
export const lowBytes = ({ freeBytes, dataBytes, reserveBytes }: Omit<Disk, "blobBytes" | "disks">): number =>
  Math.max(2 * reserveBytes, (freeBytes + dataBytes) / 10);

export const isNearlyFull = (disk: Disk): boolean => disk.freeBytes < lowBytes(disk);

/** Whether the node should keep replicas. One that is only down keeps them. */
export const isUsable = (node: SurveyedNode | undefined): boolean =>
  node !== undefined && !node.drained && node.state !== "dead";

export const isForked = ({ descriptor }: SurveyedTablet): boolean => branchOf(descriptor.tablet) !== MAIN_BRANCH;

export class PlacementModel {
  readonly nodes: ReadonlyMap<NodeId, ModelNode>;
  readonly tablets: readonly ModelTablet[];
  /** The number of tablets whose data is being copied or whose old replicas still exist. */
  moving = 0;
  readonly #limits: PlacementLimits;
  readonly #factor: number;

  /** `workOf`: the work per second by which a tablet is planned. */
  constructor(survey: Survey, limits: PlacementLimits, workOf: (tablet: SurveyedTablet) => number) {
    this.#limits = limits;
    this.#factor = survey.factor;
    this.nodes = new Map(survey.nodes.map((node) => [node.id, modelNode(node)]));
    this.tablets = survey.tablets.map((surveyed) => this.#add(surveyed, workOf(surveyed)));
  }

  #add(surveyed: SurveyedTablet, measuredWork: number): ModelTablet {
    const { descriptor, leader, copies } = surveyed;
    const { replicas } = descriptor;
    const bytes = leader?.bytes ?? 0;
    const arriving = leader === undefined ? [] : replicas.filter((id) => !copies.includes(id));
    const leaving = leader?.members.filter(({ id }) => !replicas.includes(id)) ?? [];
    const tablet: ModelTablet = {
      surveyed,
      bytes,
      cost: bytes + this.#limits.tabletBaseBytes,
      work: measuredWork >= HOT_SHARE * this.#limits.busyWork ? measuredWork : 0,
      replicas,
      isSettled: leader !== undefined && arriving.length + leaving.length === 0,
    };
    this.#count(tablet, 1);
    for (const id of replicas) this.nodes.get(id)?.tablets.push(tablet);
    const receivers = arriving.filter((id) => this.nodes.get(id)?.state === "live");
    this.#noteMove(
      tablet,
      receivers,
      leaving.map(({ id }) => id),
    );
    return tablet;
  }

  /** Gives the tablet other replicas, or another preferred leader. */
  assign(tablet: ModelTablet, replicas: readonly NodeId[]): void {
    const before = tablet.replicas;
    this.#count(tablet, -1);
    tablet.replicas = replicas;
    this.#count(tablet, 1);
    const added = replicas.filter((id) => !before.includes(id));
    this.#noteMove(
      tablet,
      added,
      before.filter((id) => !replicas.includes(id)),
    );
  }

  /** placement/room, for a node that does not have the tablet yet. */
  hasSpace(node: ModelNode, bytes: number, isRepair: boolean): boolean {
    const neededBytes = DISK_FACTOR * bytes + (isRepair ? 0 : node.marginBytes);
    return node.state === "live" && !node.drained && node.spareBytes >= neededBytes;
  }

  /** placement/bounded-moves */
  hasBudget(node: ModelNode): boolean {
    return node.incomingCost < this.#limits.incomingBytesMax;
  }

  /**
   * The nodes that can receive something now, by increasing `level`. Of each zone only the first few: one of them
   * lacks any given tablet, so searching the list costs the same in a cluster of any size. A repair gets all, because
   * the first few may have too little space for its tablet.
   */
  receivers(level: (node: ModelNode) => number, isRepair: boolean): readonly ModelNode[] {
    const perZone = new Map<string, number>();
    return [...this.nodes.values()]
      .filter((node) => this.hasSpace(node, 0, isRepair) && this.hasBudget(node))
      .sort((a, b) => level(a) - level(b))
      .filter(({ zone }) => {
        const rank = perZone.get(zone) ?? 0;
        perZone.set(zone, rank + 1);
        return isRepair || rank <= 2 * this.#factor;
      });
  }

  /** How many of `replicas`, other than `except`, are in the zone. */
  countInZone(replicas: readonly NodeId[], zone: string, except?: NodeId): number {
    let count = 0;
    for (const id of replicas) if (id !== except && this.nodes.get(id)?.zone === zone) count++;
    return count;
  }

  #count({ surveyed, replicas, cost, work }: ModelTablet, sign: 1 | -1): void {
    const share = isForked(surveyed) ? 0 : sign; // placement/forks-stay
    for (const [index, id] of replicas.entries()) {
      const node = this.nodes.get(id);
      if (node === undefined) continue;
      node.cost += share * cost;
      if (index > 0) continue;
      node.work += sign * work;
      node.leaders += share;
    }
  }

  #noteMove({ bytes, cost }: ModelTablet, arriving: readonly NodeId[], leaving: readonly NodeId[]): void {
    if (arriving.length + leaving.length > 0) this.moving++;
    for (const node of arriving.flatMap((id) => this.nodes.get(id) ?? [])) {
      node.incomingCost += cost;
      node.spareBytes -= DISK_FACTOR * bytes;
    }
    for (const node of leaving.flatMap((id) => this.nodes.get(id) ?? [])) node.leavingBytes += bytes;
  }
}

function modelNode(node: SurveyedNode): ModelNode {
  const { disk } = node;
  return {
    ...node,
    ...{ cost: 0, work: 0, leaders: 0, incomingCost: 0, leavingBytes: 0, tablets: [] },
    spareBytes: disk === undefined ? 0 : disk.freeBytes - lowBytes(disk),
    marginBytes: disk === undefined ? 0 : lowBytes(disk) / 2,
  };
}
