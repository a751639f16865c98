/**
 * Chooses the nodes that should lead the oracle and the tablets. A tablet that SQL uses, or that often commits together
 * with others, *follows the oracle*: the oracle's node leads it until that node is busy. There a read needs one round
 * trip instead of two, and the tablets of a commit share a sync. Every other tablet is led by its first replica, which
 * the planner chooses by load (`replication/placement-planner.ts`). The oracle moves to a node that has nearly all
 * clients, whose requests then need no other node.
 * Owns    the load of this node by its origin, and which tablets it accepts while it leads the oracle.
 * Leaves  when and how the leadership moves to `tablet-controller.ts` and `oracle-mover.ts`.
 * Source  design/transactions.md#leaders-and-follower-reads.
 *
 * leader-placement/hysteresis. The oracle's node sheds tablets above its limit. It accepts a tablet only if it then
 *     stays below half of the limit, counting the tablets that are on their way, and only if it has not been busy for
 *     `COOLDOWN_MS`. So a steady load moves each leader at most once in each direction.
 * leader-placement/shed-for-gain. Only the work for other nodes counts toward the limit: the node's own clients would
 *     cost it more if their tablets left. A tablet with nearly all of the work stays, because it would only overload
 *     another node.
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
  /** The oracle follows the clients of a node only if they cause this much work a second. */
  readonly followWorkMin: number;
  /** Called each second while another node has the clients. `tablet`: one that they use. */
  readonly clientsAt: (node: NodeId, tablet: GroupId) => void;
}

export const COOLDOWN_MS = 120_000;
/** By then an accepted tablet has arrived and is part of the measured load. */
const ARRIVAL_MS = 10_000;
/** The work of a request that reads many rows or writes a log entry, relative to a point read. */
export const HEAVY = 10;
const NEARLY_ALL = 0.9;
const WINDOW_MS = 1_000;
/** A node has the clients if it has had nearly all of the work in this many windows in a row. */
const WINDOWS = 2;

/** The approximate CPU cost of a request at the tablet's leader. */
export function workOf({ type }: TabletRequest): number {
  const isLight = type === "read" || type === "lock" || type === "locked-read" || type === "unlock";
  return isLight || type === "heartbeat" || type === "watch" || type === "draw" ? 1 : HEAVY;
}

export class LeaderPlacement {
  readonly #options: LeaderPlacementOptions;
  /** The work of the tablets that this node leads: all of it, and the part for other nodes. */
  readonly #work: RateMeter;
  readonly #remoteWork: RateMeter;
  readonly #arriving = new Map<GroupId, { readonly work: number; readonly untilMs: number }>();
  #busyMs = Number.NEGATIVE_INFINITY;
  /** The current window: its start, all its work, and each other node's work in tablets that follow the oracle. */
  #sinceMs: number;
  #total = 0;
  #byNode = new Map<NodeId, { work: number; tablet: GroupId }>();
  /** The share of each other node in the last window. */
  #shares = new Map<NodeId, number>();
  #main: { readonly node: NodeId; readonly windows: number } | undefined;

  constructor(options: LeaderPlacementOptions) {
    this.#options = options;
    this.#work = new RateMeter(options.clock);
    this.#remoteWork = new RateMeter(options.clock);
    this.#sinceMs = options.clock.monotonicMs();
  }

  /** The node at which the tablets that follow the oracle gather, if any. */
  get oracleNode(): NodeId | undefined {
    return this.#options.workMax === 0 ? undefined : this.#options.meta.leader;
  }

  /** Counts work for a client of this node. The caller calls `closeWindow` now and then. */
  addOwn(work: number): void {
    this.#work.add(work);
    this.#total += work;
  }

  /** Counts work for another node. `following`: the tablet, if it follows the oracle. */
  addRemote(work: number, from: NodeId, following: GroupId | undefined): void {
    this.addOwn(work);
    this.#remoteWork.add(work);
    if (following === undefined) return;
    const counted = this.#byNode.get(from);
    this.#byNode.set(from, { work: (counted?.work ?? 0) + work, tablet: following });
  }

  /** Begins a new window if the current one is complete. */
  closeWindow(): void {
    const { clock, followWorkMin, clientsAt } = this.#options;
    const forMs = clock.monotonicMs() - this.#sinceMs;
    if (forMs < WINDOW_MS) return;
    this.#work.closeWindow();
    this.#remoteWork.closeWindow();
    const [before, total, byNode] = [this.#main, this.#total, this.#byNode];
    this.#sinceMs += forMs;
    this.#total = 0;
    this.#byNode = new Map();
    this.#shares = new Map();
    this.#main = undefined;
    for (const [node, { work, tablet }] of byNode) {
      this.#shares.set(node, work / total);
      if (work < NEARLY_ALL * total || (work * 1_000) / forMs < followWorkMin) continue;
      this.#main = { node, windows: before?.node === node ? before.windows + 1 : 1 };
      if (this.#main.windows >= WINDOWS) clientsAt(node, tablet);
    }
  }

  /** True if another node leads the oracle, and has had nearly all of the work in the last window. */
  get hasOracleClients(): boolean {
    return this.#main !== undefined && this.#main.node === this.oracleNode;
  }

  /** leader-placement/shed-for-gain: the part of a tablet's `work` that would be for other nodes if `leader` led it. */
  remoteWorkAt(leader: NodeId, work: number): number {
    return Math.round(work * (1 - (this.#shares.get(leader) ?? 0)));
  }

  /**
   * For a tablet that this node leads, with this `work` a second. Undefined: it stays, because the oracle has no leader
   * at the moment.
   */
  preferredLeader(
    { replicas, pinned }: Pick<TabletDescriptor, "replicas" | "pinned">,
    followsOracle: boolean,
    work: number,
  ): NodeId | undefined {
    const { nodeId, meta, workMax } = this.#options;
    const oracle = meta.leader;
    if (!followsOracle || pinned || workMax === 0) return replicas[0];
    if (oracle === undefined) return undefined;
    // leader-placement/shed-for-gain
    const isShed = oracle === nodeId && work < NEARLY_ALL * this.#work.last && this.#isBusy();
    return replicas.includes(oracle) && !isShed ? oracle : replicas[0];
  }

  /** leader-placement/hysteresis: whether the tablet's leadership may move here. `work`: as `remoteWorkAt`. */
  admit(tablet: GroupId, work: number): boolean {
    const { nodeId, meta, clock, workMax } = this.#options;
    const nowMs = clock.monotonicMs();
    if (meta.leader !== nodeId || this.#isBusy() || nowMs - this.#busyMs < COOLDOWN_MS) return false;
    let expected = this.#remoteWork.last + work;
    for (const [id, arriving] of this.#arriving) {
      if (id === tablet || nowMs >= arriving.untilMs) this.#arriving.delete(id);
      else expected += arriving.work;
    }
    if (expected >= workMax / 2 && work < NEARLY_ALL * expected) return false; // leader-placement/shed-for-gain
    this.#arriving.set(tablet, { work, untilMs: nowMs + ARRIVAL_MS });
    return true;
  }

  #isBusy(): boolean {
    const { clock, workMax } = this.#options;
    const isBusy = this.#remoteWork.sustained > workMax;
    if (isBusy) this.#busyMs = clock.monotonicMs();
    return isBusy;
  }
}
