/**
 * Runs on the leader of a tablet and reconciles the tablet with what the directory declares: it changes the group's
 * members, executes splits and merges, and declares a split when the tablet has become too large.
 * Owns    the next step for one tablet. Each step may be retried, including by the next leader
 *         (design/consensus.md#the-directory).
 * Leaves  what the steps do to the state to `txn/tablet/participant.ts`; where replicas should be to the planner.
 *
 * tablet-control/declared-first. Nothing is done that the directory does not declare. A declaration is removed only
 *     after the tablet's group has committed the change.
 * tablet-control/one-member. One member changes at a time. Before a member is removed, all that remain must be voters,
 *     have the state, and have responded since the removal was considered.
 * tablet-control/fence-before-vote. A learner may be promoted only if a read of the directory that began after it was
 *     added shows no fence for its node. A later removal of the node then finds it among the group's members
 *     (tablet-admin/removal-fenced). So an outdated directory can at most add a learner, which the group never needs.
 * tablet-control/silent-first. Of several members to remove, the one that has been silent for longest goes first.
 *     Otherwise members 1, 2 and 3, on their way to 1 alone, would become 1 and 3 while node 3 is down.
 * tablet-control/quiescent. A quiescent tablet has no timer here. Only a request, a change of the directory or a change
 *     of the group wakes its controller.
 * tablet-control/split-complete. A split is complete in the directory only when the new tablet has a leader that has
 *     committed an entry. Then a majority of its members have its keys on their own disks. Until then the keys may be
 *     only in the logs of the old tablet, so that tablet is neither merged nor moved.
 * tablet-control/drain-locks. A leadership transfer, and a split or merge that the cluster has planned, waits until no
 *     row locks would move (`lock-drain.ts`). For a long transaction a move waits at most ten minutes, and a split
 *     until the tablet has 16 times its size (design/transactions.md#row-locks). The remaining locks move through the
 *     log (`txn/tablet/lock-handover.ts`), or are lost if the cluster version is below 3.
 * tablet-control/locks-across-eras. Under Paxos each change of the members ends the leader's term, so the locks move
 *     through the log then too. The group promotes a learner automatically. So that is allowed only when the learner
 *     has the state, and the locks stay parked until it votes.
 * tablet-control/follow-at-once. When the oracle has moved to the clients, their tablets follow without a drain, and
 *     pass their locks through the log. Until then every statement pays for two round trips.
 * tablet-control/split-to-spread. A split turns commits into two-phase commits. That is a gain only if the parts can
 *     move to other nodes. So while every node holds the tablet, it is split only at `replicaBytesMax`, never by load.
 *     A split by size separates tables before it divides one.
 * tablet-control/live-successor. A tablet accepts no write during a leadership transfer. So the leadership moves to its
 *     preferred node only if that node has just agreed, and follows the log. So it does between two voters: a successor
 *     that is about to be rebuilt would only return the leadership (replicas/demoted-first).
 *
 * Example for tablet-control/split-complete: tablet 1000 absorbs its neighbour, and is split again at "m". Node 3 has
 * the new tablet 1001, and nodes 1 and 2 have both changes only in their logs. All three restart. If the directory
 * already listed 1001, nodes 1 and 2 would create it empty when node 3 sends a message for it, because their old
 * checkpoints of 1000 end before "m".
 * When they reach the split in their logs, they find a tablet 1001 and drop its keys. Now node 3 has the only copy.
 *
 * Example for tablet-control/one-member: the members are nodes 1, 2 and 3, and the directory lists 1 and 2. Node 2 has
 * just lost its disk, and the group does not know it yet. If node 3 were removed now, nodes 1 and 2 would need each
 * other for a majority. But node 2 cannot vote before it gets the state from a leader, and without its vote there is no
 * leader.
 */
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { GroupId, NodeId } from "../../base/ids.ts";
import type { FeatureGates } from "../../config/cluster-version.ts";
import type { ConsensusEngine } from "../../config/consensus-engine.ts";
import { type Configuration, incomingVoters, type Member } from "../../consensus/contract/configuration.ts";
import type { PeerStatus } from "../../consensus/contract/core.ts";
import { hasQuorum } from "../../consensus/quorum/quorum.ts";
import type { Directory, DirectoryUpdate } from "../../coordination/directory.ts";
import { encodeBootstrapMeta } from "../../group/replica.ts";
import type { TabletChange, TabletDescriptor } from "../../keyspace/tablet-descriptor.ts";
import { completeSplit, declareMerge, declareSplit, hasSameEpoch } from "../../keyspace/tablet-map.ts";
import { sleep, type Timer } from "../../ports/clock.ts";
import type { Ports } from "../../ports/ports.ts";
import { eligibleNodes, nodeRecord } from "../placement/node-records.ts";
import { nodesFor, slotTable } from "../placement/placement.ts";
import type { LeaderPlacement } from "./leader-placement.ts";
import { LockDrain } from "./lock-drain.ts";
import { MergeDriver, type MergeDriverOptions } from "./merge-driver.ts";
import { tableBoundary } from "./table-boundary.ts";
import type { TabletLoad } from "./tablet-load.ts";
import type { TabletGroup } from "./tablet-replicas.ts";
import { verifyReplica } from "./verify-replica.ts";

export interface TabletControllerLimits {
  /** tablet-control/split-to-spread: the number of nodes without a replica from which the next two limits apply. */
  readonly spareNodes: number;
  /** A larger tablet is split. */
  readonly splitBytes: number;
  /** A tablet with more requests a second than this, for some seconds, is split too. */
  readonly splitRequestsPerSecond: number;
  /** A larger tablet is split even if its parts cannot spread, because a repair copies it as a whole. */
  readonly replicaBytesMax: number;
  /** Two neighbours that are smaller than this together are merged. */
  readonly mergeBytes: number;
  /** The oracle's node leads SQL's tablets up to this load (`leader-placement.ts`). 0: it never does on purpose. */
  readonly oracleWorkPerSecond: number;
  /** The oracle moves to a node that causes nearly all work, and at least this much a second. */
  readonly followWorkPerSecond: number;
  /** A node whose tablets have more work a second than this passes some to other nodes (`placement-planner.ts`). */
  readonly busyWorkPerSecond: number;
  /** How long overwritten versions can still be read. A transaction that takes longer must be retried. */
  readonly historyMs: number;
}

export const defaultTabletControllerLimits: TabletControllerLimits = {
  spareNodes: 1,
  splitBytes: 256 * 1024 * 1024,
  splitRequestsPerSecond: 20_000,
  replicaBytesMax: 4 * 1024 * 1024 * 1024,
  mergeBytes: 1024 * 1024,
  oracleWorkPerSecond: 60_000,
  followWorkPerSecond: 200,
  busyWorkPerSecond: 5_000,
  historyMs: 600_000,
};

export interface TabletControllerOptions extends Omit<MergeDriverOptions, "clock"> {
  readonly ports: Ports;
  /** The cluster's nodes with their data directories and addresses: the members of the meta group. */
  readonly nodes: () => readonly Member[];
  readonly features: FeatureGates;
  readonly consensus: ConsensusEngine;
  readonly load: TabletLoad;
  readonly placement: LeaderPlacement;
  readonly limits: TabletControllerLimits;
}

/** The delays between two steps of a change, and between two checks of a tablet that is in use. */
const STEP_MS = 50;
const CHECK_MS = 2_000;
/** A new leader keeps its role for this time before it is moved to the preferred node. */
const LEADER_STAYS_MS = 10_000;
/** After the oracle's node has declined the leadership, it is not asked again for this time. */
const DECLINED_MS = 30_000;
/** tablet-control/drain-locks */
const MOVE_WAITS_MS = 600_000;
const OVERSIZE = 16;
/** tablet-control/locks-across-eras: the longest pause of writes for a promotion, which takes two heartbeats. */
const PROMOTION_MS = 1_000;
/** Two tablets are merged after they have been small and without much load for this time. */
const SMALL_MS = 60_000;
/** Each attempt to merge blocks new locks in the right tablet for a second, so a rejected one is repeated this late. */
const MERGE_RETRY_MS = 30_000;
/** A large tablet without a split key is measured again after this time, or when it has grown by half. */
const UNSPLITTABLE_MS = 60_000;

export class TabletController {
  readonly #options: TabletControllerOptions;
  readonly #stopListening: () => void;
  readonly #mergeDriver: MergeDriver;
  #timer: Timer | undefined;
  #working: Promise<void> | undefined;
  /** Something has changed since the current step began, and nothing else would wake a quiescent tablet. */
  #isOutdated = false;
  /** The preferred leader at the last check, reset by activity. The tablet is not woken only to move its leadership. */
  #lastPreferred: NodeId | undefined;
  #leadsSinceMs: number | undefined;
  /** The leadership has not moved since this replica was opened, so a first move to the oracle need not wait. */
  #isFirstLeader = true;
  /** tablet-control/follow-at-once */
  #followsClients = false;
  #declinedMs = Number.NEGATIVE_INFINITY;
  /** tablet-control/drain-locks */
  readonly #beforeTransfer: LockDrain;
  readonly #beforeSplit: LockDrain;
  /** The key of a split that waits for locks. Finding it takes a scan of all rows. */
  #splitKey: Uint8Array | undefined;
  /** Since when the tablet has been small and without much load. */
  #smallSinceMs: number | undefined;
  /** The last measurement, if it found no split key. */
  #unsplittable: { readonly atMs: number; readonly bytes: number } | undefined;
  #lastMerge: { readonly right: GroupId; readonly atMs: number } | undefined;
  /** Since when a member is to be removed. */
  #removingSinceMs: number | undefined;
  /** verify-replica/before-removal. The `#removingSinceMs` of the removals for which this replica was verified. */
  #verifiedForMs: number | undefined;
  #isClosed = false;

  constructor(options: TabletControllerOptions) {
    this.#options = options;
    this.#mergeDriver = new MergeDriver({ ...options, clock: options.ports.clock });
    this.#beforeTransfer = new LockDrain(options.server, options.ports.clock);
    this.#beforeSplit = new LockDrain(options.server, options.ports.clock);
    this.#stopListening = options.replica.group.onChange(() => {
      this.#lastPreferred = undefined;
      this.scheduleReconcile();
    });
    this.scheduleReconcile();
  }

  /** Called for each request: the tablet is in use. */
  requestArrived(): void {
    this.#lastPreferred = undefined;
    this.#schedule(CHECK_MS);
  }

  /** The leader of a tablet in use follows the oracle without waiting for its next check. */
  oracleMoved(): void {
    const { load, placement, replica, features } = this.#options;
    if (!replica.group.isReadyLeader || !load.followsOracle || load.work.last === 0) return;
    this.#followsClients = placement.hasOracleClients && features.isActive("safe-defaults");
    this.scheduleReconcile();
  }

  /** Called when the directory or the group has changed. */
  scheduleReconcile(): void {
    const { group } = this.#options.replica;
    if (!group.isReadyLeader) {
      if (group.leader !== undefined && !group.isLeader) this.#isFirstLeader = false;
      this.#leadsSinceMs = undefined;
      this.#followsClients = false;
      this.#beforeTransfer.forget();
      this.#forgetSplit();
      return;
    }
    this.#leadsSinceMs ??= this.#options.ports.clock.monotonicMs();
    this.#schedule(0);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#stopListening();
    this.#timer?.cancel();
    await this.#working;
  }

  #schedule(delayMs: number): void {
    if (this.#isClosed) return;
    if (this.#working !== undefined) {
      if (delayMs === 0) this.#isOutdated = true;
      return;
    }
    if (this.#timer !== undefined) {
      if (delayMs > 0) return;
      this.#timer.cancel();
    }
    this.#timer = this.#options.ports.clock.timer(delayMs, () => {
      this.#timer = undefined;
      this.#isOutdated = false;
      this.#working = this.#reconcile().then((isBusy) => {
        this.#working = undefined;
        if (isBusy || this.#isOutdated) this.#schedule(STEP_MS);
      });
    });
  }

  /** Returns true if there is more to do soon. */
  async #reconcile(): Promise<boolean> {
    const { replica, map, ports } = this.#options;
    const descriptor = map().descriptorOf(replica.tablet);
    // No descriptor: the child of a split that is not complete in the directory.
    if (descriptor === undefined || !replica.group.isReadyLeader) return false;
    try {
      return await this.#step(descriptor);
    } catch (error) {
      if (hasCode(error, "CLOSED") || this.#isClosed) return false;
      if (!(error instanceof AlthingError)) throw error;
      const { tablet } = replica;
      ports.observer.observe({ type: "tablet-change-delayed", level: "warn", tablet, why: error.message });
      return true;
    }
  }

  async #step(descriptor: TabletDescriptor): Promise<boolean> {
    const { change } = descriptor;
    if (change !== undefined) this.#forgetSplit();
    switch (change?.type) {
      case "split":
        return await this.#split(descriptor, change);
      case "merge":
        return await this.#mergeDriver.step(descriptor, change.right);
      case "merged":
        // The leader of the left neighbour executes the merge, and calls this tablet on the nodes in its descriptor.
        return await this.#reconcileMembers(descriptor);
      case undefined:
        return (
          (await this.#reconcileMembers(descriptor)) ||
          (await this.#splitIfLarge(descriptor)) ||
          (await this.#moveLeadership(descriptor))
        );
    }
  }

  // Members

  /** tablet-control/one-member */
  async #reconcileMembers({ tablet, replicas }: TabletDescriptor): Promise<boolean> {
    const { replica, nodes, ports } = this.#options;
    const { group } = replica;
    const members = group.members;
    const missing = replicas.find((id) => !members.some((member) => member.id === id));
    if (missing !== undefined) {
      const node = nodes().find(({ id, incarnation }) => id === missing && incarnation !== 0);
      if (node === undefined) return false; // it is not a member of the cluster, or its data directory is not known
      const learner: Member = { ...node, role: "learner", promote: false };
      await this.#changeMembers((now) => [...now, learner].sort((a, b) => a.id - b.id));
      ports.observer.observe({ type: "tablet-replica-added", tablet, node: missing });
      return true;
    }
    const waiting = members.filter(({ id, role, promote }) => role === "learner" && !promote && replicas.includes(id));
    const ready = waiting.filter(({ id }) => !this.#parksLocks || this.#upToDate(Number.NEGATIVE_INFINITY).has(id));
    if (ready.length > 0) await this.#allowPromotion(ready.map(({ id }) => id));
    const areVoters = replicas.every((id) => members.some((member) => member.id === id && member.role === "voter"));
    if (!areVoters) return true; // a learner is catching up
    const extras = members.filter(({ id }) => !replicas.includes(id));
    if (extras.length === 0) {
      this.#removingSinceMs = undefined;
      return false;
    }
    this.#removingSinceMs ??= ports.clock.monotonicMs();
    await confirmLeadership(group); // a quiescent group has no recent responses
    const upToDate = this.#upToDate(this.#removingSinceMs);
    const contacts = new Map(group.status().peers.map(({ peer, lastContactMs }) => [peer, lastContactMs]));
    const contactMs = ({ id }: Member): number => contacts.get(id) ?? Number.POSITIVE_INFINITY;
    const extra = extras.reduce((a, b) => (contactMs(b) < contactMs(a) ? b : a)); // tablet-control/silent-first
    if (extra.id === group.nodeId) {
      const successor = replicas.find((id) => upToDate.has(id));
      if (successor === undefined) return true;
      if (members.length === 2 && !(await this.#mayLead(successor))) return true; // tablet-control/live-successor
      // tablet-control/drain-locks
      if (this.#beforeTransfer.step() !== "proceed" && this.#beforeTransfer.waitedMs < MOVE_WAITS_MS) return true;
      this.#removingSinceMs = undefined; // another attempt needs new responses
      await this.#transferLeader(successor);
      return false;
    }
    if (!replicas.every((id) => upToDate.has(id))) return true;
    if (replicas.length < 3 && this.#verifiedForMs !== this.#removingSinceMs && !replica.isDamaged()) {
      const isStopped = (): boolean => this.#isClosed || !group.isLeader;
      if (await verifyReplica(ports, replica, isStopped)) this.#verifiedForMs = this.#removingSinceMs;
      return true; // the members may have changed meanwhile
    }
    if (replica.isDamaged()) return false; // replicas/damage-is-local: the extra member may have the only intact copy
    await this.#changeMembers((now) => now.filter(({ id }) => id !== extra.id));
    ports.observer.observe({ type: "tablet-replica-removed", tablet, node: extra.id });
    return true;
  }

  /** tablet-control/fence-before-vote */
  async #allowPromotion(learners: readonly NodeId[]): Promise<void> {
    const { replica, directory, calls } = this.#options;
    // replicas/demoted-first: a damaged replica declines until it is destroyed.
    const mayLead = { type: "may-lead", tablet: replica.tablet } as const;
    const responses = await Promise.all(learners.map((id) => calls.accepts(id, mayLead, CHECK_MS)));
    await directory.refresh();
    const allowed = learners.filter((id, i) => responses[i] !== false && !nodeRecord(directory, id).fenced);
    if (allowed.length === 0) return;
    const isAllowed = ({ id, role }: Member): boolean => role === "learner" && allowed.includes(id);
    await this.#changeMembers(
      (now) => now.map((member) => (isAllowed(member) ? { ...member, promote: true } : member)),
      isAllowed,
    );
  }

  get #parksLocks(): boolean {
    const { consensus, features } = this.#options;
    return consensus === "paxos" && features.isActive("safe-defaults");
  }

  /** tablet-control/locks-across-eras */
  async #changeMembers(
    change: (members: readonly Member[]) => readonly Member[],
    awaitsPromotion: (member: Member) => boolean = () => false,
  ): Promise<void> {
    const { replica, server, ports } = this.#options;
    const { group } = replica;
    if (!this.#parksLocks) return await group.changeMembers(change);
    await server.transferring(async () => {
      await group.changeMembers(change);
      const untilMs = ports.clock.monotonicMs() + PROMOTION_MS;
      const mayWait = (): boolean => group.isLeader && !this.#isClosed && ports.clock.monotonicMs() < untilMs;
      while (mayWait() && group.members.some(awaitsPromotion)) await sleep(ports.clock, STEP_MS);
    });
  }

  /** The members that have the state, according to responses that arrived after `sinceMs`. */
  #upToDate(sinceMs: number): ReadonlySet<NodeId> {
    const { group } = this.#options.replica;
    const { peers, configurationIndex } = group.status();
    const isUpToDate = ({ state, match, lastContactMs }: PeerStatus): boolean =>
      state === "replicate" && match >= configurationIndex && lastContactMs > sinceMs;
    return new Set([group.nodeId, ...peers.filter(isUpToDate).map(({ peer }) => peer)]);
  }

  async #moveLeadership(descriptor: TabletDescriptor): Promise<boolean> {
    const { replica, ports, placement, load, calls } = this.#options;
    const isDeclined = ports.clock.monotonicMs() - this.#declinedMs < DECLINED_MS;
    const preferred = placement.preferredLeader(descriptor, load.followsOracle && !isDeclined, load.work.last);
    const sinceMs = this.#leadsSinceMs ?? ports.clock.monotonicMs();
    const hasChanged = preferred !== this.#lastPreferred;
    this.#lastPreferred = preferred;
    if (preferred === replica.group.nodeId) this.#beforeTransfer.forget();
    if (!hasChanged || preferred === undefined || preferred === replica.group.nodeId) return false;
    const isToOracle = load.followsOracle && preferred === placement.oracleNode;
    const isAtOnce = isToOracle && this.#followsClients; // tablet-control/follow-at-once
    const mustWait = !isAtOnce && !(isToOracle && this.#isFirstLeader);
    if (mustWait && ports.clock.monotonicMs() - sinceMs < LEADER_STAYS_MS) return false;
    if (!(await this.#mayLead(preferred))) return false;
    const work = placement.remoteWorkAt(preferred, load.work.last);
    const admit = { type: "admit", tablet: replica.tablet, work } as const;
    if (preferred !== descriptor.replicas[0] && (await calls.accepts(preferred, admit, CHECK_MS)) !== true) {
      this.#declinedMs = ports.clock.monotonicMs();
      return false;
    }
    const verdict = isAtOnce ? "proceed" : this.#beforeTransfer.step(); // tablet-control/drain-locks
    if (verdict === "draining") this.#lastPreferred = undefined;
    if (verdict !== "proceed") return verdict === "draining";
    // If the other node does not take over, the transfer is retried later.
    this.#leadsSinceMs = ports.clock.monotonicMs();
    this.#isFirstLeader = false;
    this.#followsClients = false;
    await this.#transferLeader(preferred);
    return false;
  }

  /** tablet-control/live-successor */
  async #mayLead(node: NodeId): Promise<boolean> {
    const { replica, calls } = this.#options;
    if ((await calls.accepts(node, { type: "may-lead", tablet: replica.tablet }, CHECK_MS)) !== true) return false;
    return this.#upToDate(Number.NEGATIVE_INFINITY).has(node);
  }

  async #transferLeader(to: NodeId): Promise<void> {
    const { replica, server } = this.#options;
    await server.transferring(() => replica.group.transferOwnLeadership(to));
  }

  // Splitting

  async #splitIfLarge(descriptor: TabletDescriptor): Promise<boolean> {
    const { replica, load, limits, directory } = this.#options;
    const { sizeBytes } = replica.store;
    const isOverLoad = load.requestsPerSecond > limits.splitRequestsPerSecond;
    const maySpread = (isOverLoad || sizeBytes > limits.splitBytes) && this.#maySpread(descriptor);
    const bytesMax = maySpread ? limits.splitBytes : Math.max(limits.splitBytes, limits.replicaBytesMax);
    const [isLarge, isHot] = [sizeBytes > bytesMax, isOverLoad && maySpread];
    if (!isLarge && !isHot) {
      this.#forgetSplit();
      return await this.#mergeIfSmall(descriptor);
    }
    const at =
      this.#splitKey ?? (isLarge ? await this.#measureSplitKey(descriptor, bytesMax) : load.middle(descriptor.range));
    if (at === undefined) return false;
    const verdict = this.#beforeSplit.step(at); // tablet-control/drain-locks
    if (verdict !== "proceed" && replica.store.sizeBytes <= Math.max(OVERSIZE * limits.splitBytes, 2 * bytesMax)) {
      this.#splitKey = at;
      return verdict === "draining";
    }
    this.#forgetSplit();
    return await update(directory, declareSplit(directory, descriptor.tablet, at));
  }

  /** tablet-control/split-to-spread */
  #maySpread({ replicas }: TabletDescriptor): boolean {
    const { directory, nodes, limits } = this.#options;
    const spare = eligibleNodes(directory, nodes()).filter(({ id }) => !replicas.some((one) => String(one) === id));
    return spare.length >= limits.spareNodes;
  }

  /** A tablet that holds the versions of a single key has none. Measuring reads them all, so it is seldom repeated. */
  async #measureSplitKey({ range }: TabletDescriptor, bytesMax: number): Promise<Uint8Array | undefined> {
    const { replica, ports } = this.#options;
    const [atMs, bytes] = [ports.clock.monotonicMs(), replica.store.sizeBytes];
    const last = this.#unsplittable;
    if (last !== undefined && atMs - last.atMs < UNSPLITTABLE_MS && bytes < 1.5 * last.bytes) return undefined;
    const measured = await replica.store.measure();
    // A tablet that has at most half of the limit after all is not split.
    const splitKey = 2 * measured.bytes > bytesMax ? measured.splitKey : undefined;
    this.#unsplittable = splitKey === undefined ? { atMs, bytes } : undefined;
    return splitKey === undefined ? undefined : (tableBoundary(range, splitKey) ?? splitKey);
  }

  #forgetSplit(): void {
    this.#splitKey = undefined;
    this.#beforeSplit.forget();
  }

  /** Merges with the right neighbour if both are small, so an emptied keyspace eventually has one tablet again. */
  async #mergeIfSmall({ tablet, range, pinned, hasStickyEnd }: TabletDescriptor): Promise<boolean> {
    const { replica, load, limits, directory, map, calls } = this.#options;
    const nowMs = this.#options.ports.clock.monotonicMs();
    const isLowLoad = load.requestsPerSecond < limits.splitRequestsPerSecond / 4;
    if (!isLowLoad || pinned || hasStickyEnd || replica.store.sizeBytes > limits.mergeBytes / 2) {
      this.#smallSinceMs = undefined;
      return false;
    }
    this.#smallSinceMs ??= nowMs;
    if (range.to === undefined || nowMs - this.#smallSinceMs < SMALL_MS) return false;
    const { descriptor: right } = map().at(range.to);
    if (right.change !== undefined || right.pinned) return false;
    if (this.#lastMerge?.right === right.tablet && nowMs - this.#lastMerge.atMs < MERGE_RETRY_MS) return false;
    const other = await calls.call(right.replicas, { type: "info", tablet: right.tablet }, CHECK_MS);
    const isSmall = other !== undefined && other.sizeBytes + replica.store.sizeBytes < limits.mergeBytes;
    if (!isSmall || other.requestsPerSecond > limits.splitRequestsPerSecond / 4) return false;
    const closed = await calls.call(right.replicas, { type: "close-locks", tablet: right.tablet }, CHECK_MS);
    if (closed !== true) return false; // tablet-control/drain-locks
    this.#lastMerge = { right: right.tablet, atMs: nowMs };
    return await update(directory, declareMerge(directory, tablet, right.tablet));
  }

  /** tablet-control/declared-first */
  async #split(descriptor: TabletDescriptor, change: Extract<TabletChange, { type: "split" }>): Promise<boolean> {
    const { replica, server, directory, calls } = this.#options;
    const { at, child } = change;
    const metadata = replica.group.query({ type: "metadata" });
    const isSplit = metadata.type === "metadata" && metadata.epoch > descriptor.epoch;
    if (!isSplit) {
      const { configuration, configurationIndex, commit, checkpoint, peers, nodeId } = replica.group.status();
      if (configuration.outgoing.length > 0 || configurationIndex > commit) return true;
      // replicas/split-stays-in-log: in Paxos a voter that needs a snapshot can still accept the split.
      const follows = (id: NodeId): boolean =>
        id === nodeId || peers.some(({ peer, match }) => peer === id && match >= checkpoint);
      if (!hasQuorum({ incoming: incomingVoters(configuration), outgoing: [] }, follows)) return true;
      const meta = encodeBootstrapMeta(withoutQuorums(configuration));
      const outcome = await server.propose({ type: "split", at, child, epoch: descriptor.epoch + 1, meta });
      if (outcome.type === "committed") server.lockGate.open();
      return outcome.type !== "committed" || outcome.result.type === "done";
    }
    // This node gets a replica of the new tablet too, which soon knows its leader. Querying the members one by one
    // could take long, because some may not respond.
    const leader = await calls.call([replica.group.nodeId], { type: "info", tablet: child }, CHECK_MS);
    if (leader === undefined) return true; // tablet-control/split-complete
    if (!hasSameEpoch(directory, descriptor)) return true; // tablet-map/same-declaration
    const table = slotTable(directory);
    return await update(directory, completeSplit(directory, descriptor.tablet, table && nodesFor(table, child)));
  }
}

/** Confirms with a round of messages that this node still leads. */
const confirmLeadership = (group: TabletGroup): Promise<void> =>
  new Promise((resolve, reject) => {
    group.whenReadable("linearizable", (error) => (error === undefined ? resolve() : reject(error)));
  });

const withoutQuorums = ({ members }: Configuration): Configuration => ({ members, outgoing: [] });

/** Returns true if the controller should check again. After a rejection, the concurrent change wakes it anyway. */
async function update(directory: Directory, change: DirectoryUpdate | undefined): Promise<boolean> {
  if (change === undefined) return false;
  await directory.update(change);
  return true;
}
