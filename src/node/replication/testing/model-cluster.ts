/** A cluster as plain data, in which every planned move completes before the next survey. For tests. */
import { groupId, type NodeId, nodeId } from "../../../base/ids.ts";
import { EVERY_KEY } from "../../../keyspace/key-range.ts";
import { defaultNodeRecord } from "../../placement/node-records.ts";
import type { PlacementLimits } from "../placement-model.ts";
import { type PlannedMove, planPlacement } from "../placement-planner.ts";
import type { Survey, SurveyedNode, SurveyedTablet } from "../survey.ts";

export const MIB: number = 2 ** 20;
export const limits: PlacementLimits = { tabletBaseBytes: 16 * MIB, incomingBytesMax: 512 * MIB, busyWork: 5_000 };

export interface NodeShape extends Partial<Pick<SurveyedNode, "zone" | "weight" | "drained" | "state">> {
  /** Default: a petabyte. */
  readonly diskBytes?: number;
}

export interface TabletShape {
  replicas: readonly number[];
  bytes?: number;
  work?: number;
  pinned?: boolean;
}

export class ModelCluster {
  /** Node 1 first. */
  readonly nodes: NodeShape[];
  readonly tablets: TabletShape[];
  readonly factor: number;

  constructor(nodes: readonly NodeShape[], tablets: readonly TabletShape[], factor = 3) {
    this.nodes = [...nodes];
    this.tablets = tablets.map((tablet) => ({ ...tablet }));
    this.factor = factor;
  }

  /** The sum of `amount` over each node's replicas. `isFirst`: the node is the preferred leader. */
  sums(amount: (tablet: TabletShape, isFirst: boolean) => number): readonly number[] {
    const sums = this.nodes.map(() => 0);
    for (const tablet of this.tablets) {
      for (const [at, id] of tablet.replicas.entries()) sums[id - 1] = (sums[id - 1] ?? 0) + amount(tablet, at === 0);
    }
    return sums;
  }

  survey(): Survey {
    const used = this.sums(({ bytes = 0 }) => bytes);
    const nodes = this.nodes.map(({ diskBytes = 2 ** 50, state = "live", ...shape }, i): SurveyedNode => {
      const dataBytes = used[i] ?? 0;
      const disk = {
        freeBytes: Math.max(0, diskBytes - dataBytes),
        dataBytes,
        reserveBytes: 64 * MIB,
        blobBytes: 0,
        disks: [],
      };
      const defaults = { id: nodeId(i + 1), name: `node-${i + 1}`, ...defaultNodeRecord, downMs: 0 };
      return {
        ...defaults,
        ...shape,
        state,
        condition: state === "live" ? "ok" : undefined,
        disk: state === "live" ? disk : undefined,
      };
    });
    const isLive = (id: NodeId): boolean => nodes[id - 1]?.state === "live";
    const tablets = this.tablets.map(({ bytes = 0, work = 0, pinned = false, ...shape }, i): SurveyedTablet => {
      const [tablet, replicas] = [groupId(1_000 + i), shape.replicas.map(nodeId)];
      const copies = replicas.filter(isLive);
      const node = 2 * copies.length > replicas.length ? copies[0] : undefined;
      const members = replicas.map((id) => ({ id, state: "current" as const }));
      const rest = { range: EVERY_KEY, epoch: 1, hasStickyEnd: false, bootstrap: undefined, change: undefined };
      const leader = node === undefined ? undefined : { node, tablet, term: 1, bytes, work, members };
      return { descriptor: { tablet, replicas, pinned, ...rest }, leader, copies };
    });
    const blobs = { slots: [], stripes: [], blobBytes: 0, areBlobsAudited: true, lostBlobs: 0 };
    return { factor: this.factor, nodes, tablets, inconsistent: [], ...blobs };
  }

  /** Plans once, and applies the plan. */
  step(survey: Survey = this.survey()): readonly PlannedMove[] {
    const moves = planPlacement(survey, limits, ({ leader }) => leader?.work ?? 0);
    for (const { descriptor, replicas } of moves)
      Object.assign(this.tablets[descriptor.tablet - 1_000] ?? {}, { replicas, pinned: false });
    return moves;
  }

  /** Returns all moves until a plan is empty. Throws if there are more than `plansMax` plans. */
  settle(plansMax = 500, check: (move: PlannedMove, before: Survey) => void = () => undefined): readonly PlannedMove[] {
    const all: PlannedMove[] = [];
    for (let plans = 0; plans <= plansMax; plans++) {
      const survey = this.survey();
      const moves = this.step(survey);
      if (moves.length === 0) return all;
      for (const move of moves) check(move, survey);
      all.push(...moves);
    }
    throw new Error("placement/converges: the plans do not end");
  }
}
