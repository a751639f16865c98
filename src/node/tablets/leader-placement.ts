/**
 * Chooses the node that should lead a tablet. A tablet that SQL uses is led by the node of the timestamp oracle, where
 * a read needs one round trip instead of two, until that node is busy. Every other tablet is led by its first replica,
 * which the planner chooses by load (`replication/placement-planner.ts`).
 * Owns    the load of this node, and which tablets it accepts while it leads the oracle.
 * Leaves  when and how the leadership moves to `tablet-controller.ts`.
 * Source  design/transactions.md#leaders-and-follower-reads.
 *
 * leader-placement/hysteresis. The oracle's node sheds tablets above its limit. It accepts a tablet only if it then
 *     stays below half of the limit, counting the tablets that are on their way, and only if it has not been busy for
 *     `COOLDOWN_MS`. So a steady load moves each leader at most once in each direction.
 */
import type { GroupId, NodeId } from "../../base/ids.ts";
import type { TabletDescriptor } from "../../keyspace/tablet-descriptor.ts";
import type { Clock } from "../../ports/clock.ts";
import type { TabletRequest } from "../../txn/tablet-protocol.ts";
import { RateMeter } from "./rate-meter.ts";

export interface LeaderPlacementOptions {
  readonly nodeId: NodeId;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly meta: { readonly leader: NodeId | undefined };
  /** In the units of `workOf`, per second. 0: leaders are never moved to the oracle. */
  readonly workMax: number;
}

export const COOLDOWN_MS = 120_000;
/** By then an accepted tablet has arrived and is part of the measured load. */
const ARRIVAL_MS = 10_000;
/** The work of a request that reads many rows or writes a log entry, relative to a point read. */
const HEAVY = 10;

/** The approximate CPU cost of a request at the tablet's leader. */
export function workOf({ type }: TabletRequest): number {
  const isLight = type === "read" || type === "lock" || type === "locked-read" || type === "unlock";
  return isLight || type === "heartbeat" || type === "watch" || type === "draw" ? 1 : HEAVY;
}

export class LeaderPlacement {
  /** The work of all tablets that this node leads. */
  readonly work: RateMeter;
  readonly #options: LeaderPlacementOptions;
  readonly #arriving = new Map<GroupId, { readonly work: number; readonly untilMs: number }>();
  #busyMs = Number.NEGATIVE_INFINITY;

  constructor(options: LeaderPlacementOptions) {
    this.#options = options;
    this.work = new RateMeter(options.clock);
  }

  /** The node at which the leaders of SQL's tablets gather, if any. */
  get oracleNode(): NodeId | undefined {
    return this.#options.workMax === 0 ? undefined : this.#options.meta.leader;
  }

  /** For a tablet that this node leads. Undefined: it stays, because the oracle has no leader at the moment. */
  preferredLeader(
    { replicas, pinned }: Pick<TabletDescriptor, "replicas" | "pinned">,
    isUsedBySql: boolean,
  ): NodeId | undefined {
    const { nodeId, meta, workMax } = this.#options;
    const oracle = meta.leader;
    if (!isUsedBySql || pinned || workMax === 0) return replicas[0];
    if (oracle === undefined) return undefined;
    return replicas.includes(oracle) && !(oracle === nodeId && this.#isBusy()) ? oracle : replicas[0];
  }

  /** leader-placement/hysteresis: whether the tablet's leadership may move here. `work`: its work per second. */
  admit(tablet: GroupId, work: number): boolean {
    const { nodeId, meta, clock, workMax } = this.#options;
    const nowMs = clock.monotonicMs();
    if (meta.leader !== nodeId || this.#isBusy() || nowMs - this.#busyMs < COOLDOWN_MS) return false;
    let expected = this.work.last + work;
    for (const [id, arriving] of this.#arriving) {
      if (id === tablet || nowMs >= arriving.untilMs) this.#arriving.delete(id);
      else expected += arriving.work;
    }
    if (expected >= workMax / 2) return false;
    this.#arriving.set(tablet, { work, untilMs: nowMs + ARRIVAL_MS });
    return true;
  }

  #isBusy(): boolean {
    const { clock, workMax } = this.#options;
    const isBusy = this.work.sustained > workMax;
    if (isBusy) this.#busyMs = clock.monotonicMs();
    return isBusy;
  }
}
