/**
 * The keyspace on one node: its tablet replicas, routing to all other tablets, and this node's transaction gateway.
 * Owns    wiring the components, creating the keyspace on first use, and the lifetime of each branch's runtime.
 * Leaves  each component to its own file; the meta group and the node's runtime to `node.ts`.
 *
 * keyspace/created-once. The keyspace is created once. The first node that needs it declares the first tablet in the
 *     tablet directory, with the data directories of its initial members. If two nodes do so concurrently, one update
 *     is rejected, and that node uses what the other one declared.
 */
import { AlthingError } from "../../base/errors.ts";
import { type GroupId, META_GROUP, type NodeId } from "../../base/ids.ts";
import { Scope } from "../../base/scope.ts";
import { type ClusterSettings, defaultSettings } from "../../config/cluster-settings.ts";
import type { FeatureGates } from "../../config/cluster-version.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import type { Directory, DirectoryUpdate } from "../../coordination/directory.ts";
import { type AlarmKind, RowAlarm } from "../../coordination/member-alarms.ts";
import type { TimestampOracle } from "../../coordination/timestamps/timestamp-oracle.ts";
import type { Timestamps } from "../../coordination/timestamps/timestamps.ts";
import type { Database } from "../../database/database.ts";
import type { GroupHandle } from "../../group/handle.ts";
import { noMajorityError } from "../../group/members/majority.ts";
import { PeerCalls } from "../../group/peers/node-calls.ts";
import { branchOf } from "../../keyspace/branch-ids.ts";
import { compactionLimitsFor } from "../../keyspace/runs/compaction-limits.ts";
import type { SharedEngine } from "../../keyspace/shared-engine.ts";
import { type BranchId, MAIN_BRANCH, type TabletDescriptor } from "../../keyspace/tablet-descriptor.ts";
import { bootstrapUpdate, nextTablet, type TabletMap } from "../../keyspace/tablet-map.ts";
import { phaseOf, TabletMaps } from "../../keyspace/tablet-maps.ts";
import type { EngineOpener } from "../../storage/engine/engine.ts";
import { type CoordinatorOptions, defaultCoordinatorOptions } from "../../txn/gateway/coordinator.ts";
import type { Gateway } from "../../txn/gateway/gateway.ts";
import { defaultTransactionOptions } from "../../txn/gateway/transaction.ts";
import type { TabletLink } from "../../txn/tablet-link.ts";
import type { TransactionOutcome, TransactionService } from "../../txn/transaction-service.ts";
import { defaultTxnLimits, tabletTxnLimits } from "../../txn/txn-limits.ts";
import type { NodeRuntime } from "../node-runtime.ts";
import { eligibleNodes, expectNodeRecord } from "../placement/node-records.ts";
import { firstSlotTable, nodesFor, slotTable, slotTableUpdate } from "../placement/placement.ts";
import { AdminService, type AdminServiceOptions } from "./admin-service.ts";
import { BranchRuntime } from "./branch-runtime.ts";
import { FollowerSnapshots } from "./follower-snapshots.ts";
import { serveForks } from "./fork-calls.ts";
import { FreshReadClient } from "./fresh-read-client.ts";
import { FRESH_READ_BYTES, FreshReadServer } from "./fresh-read-server.ts";
import { FullNodes, RowDiskSpace } from "./full-disk.ts";
import { newProcess } from "./gateway-process.ts";
import type { GcHorizon } from "./gc-progress.ts";
import { GcWorker } from "./gc-worker.ts";
import type { KeyspaceAdmin } from "./keyspace-admin.ts";
import { LeaderPlacement } from "./leader-placement.ts";
import { LeadershipProofs, type ProvableGroup } from "./leadership-proofs.ts";
import { OracleDelegations } from "./oracle-delegations.ts";
import { OracleMover } from "./oracle-mover.ts";
import { scrubCall } from "./scrub-call.ts";
import { TabletCallClient } from "./tablet-call-client.ts";
import { serveTabletCalls } from "./tablet-call-server.ts";
import { defaultTabletControllerLimits, type TabletControllerLimits } from "./tablet-controller.ts";
import { TabletEngine } from "./tablet-engine.ts";
import { handOverTablets } from "./tablet-handover.ts";
import { NodeProofs } from "./tablet-proofs.ts";
import { isOnlyVoter, type TabletReplica, TabletReplicas } from "./tablet-replicas.ts";
import { TabletRouter } from "./tablet-router.ts";
import { TabletService } from "./tablet-service.ts";
import { openVersions, type VersionRequest, type VersionSource } from "./version-reader.ts";

/** The meta group, whose members are the cluster's nodes. */
export type MetaGroup = ProvableGroup &
  Pick<GroupHandle<never, never, unknown>, "status" | "onChange" | "transferLeader">;

/** Settings that a node's configuration does not have. */
export interface KeyspaceTuning {
  readonly controller?: Partial<TabletControllerLimits>;
  /** How this node's gateway commits a transaction over several tablets. Default `staged`: in one round. */
  readonly commitForm?: CoordinatorOptions["form"];
  /** Maximum number of rows in one page of a scan. */
  readonly pageRowsMax?: number;
  /** A batch of fresh reads serves no further request once its responses have this size. */
  readonly freshReadBytes?: number;
  /** For the laboratory: wraps the link from this node's transactions to the tablets, to observe its messages. */
  readonly watchedLink?: (link: TabletLink) => TabletLink;
}

export interface KeyspaceOptions extends KeyspaceTuning {
  readonly runtime: NodeRuntime;
  readonly engines: EngineOpener;
  readonly directory: Directory;
  readonly settings: ClusterSettings;
  readonly features: FeatureGates;
  readonly timestamps: Timestamps;
  readonly oracle: Pick<TimestampOracle, "takeUnproved">;
  readonly meta: MetaGroup;
  /** The members that have raised one of `RowAlarm`, as far as this node knows. */
  readonly alarmed: (alarm: number) => readonly number[];
  readonly whyNeeded?: AdminServiceOptions["whyNeeded"];
}

/** For metrics. */
export interface ReadCounts {
  readonly fresh: Readonly<FreshReadClient["counts"]>;
  readonly follower: Readonly<FollowerSnapshots["counts"]>;
  readonly proofs: Readonly<LeadershipProofs["counts"]>;
}

const BOOTSTRAP_RETRY_MS = 100;

const branchGone = (): AlthingError =>
  new AlthingError("NOT_FOUND", "Cannot use the branch: it was deleted or reset, or has expired");

export class Keyspace {
  readonly admin: KeyspaceAdmin;
  /** Fails with MEMBERSHIP_REJECTED if data would be lost with the member. */
  readonly checkRemovable: (member: NodeId) => Promise<void>;
  readonly whileFenced: AdminService["whileFenced"];
  /** Calls and streams between nodes that belong to no group. */
  readonly calls: PeerCalls;
  readonly tabletCalls: TabletCallClient;
  readonly readCounts: ReadCounts;
  readonly controllerLimits: TabletControllerLimits;
  /** Reads versions from a replica on this node, for a backup. */
  readonly openVersions: (request: VersionRequest) => Promise<VersionSource>;
  /** What this node stores, for the scrubs. */
  readonly storage: {
    readonly engine: TabletEngine;
    readonly replicas: TabletReplicas<TabletService>;
    readonly holdsOnlyCopy: () => boolean;
  };
  readonly #options: KeyspaceOptions;
  readonly #engine: TabletEngine;
  readonly #replicas: TabletReplicas<TabletService>;
  readonly #main: BranchRuntime;
  /** Of main, and of the branches that are not gone. */
  readonly #runtimes = new Map<BranchId, BranchRuntime>();
  readonly #closingRuntimes = new Set<Promise<void>>();
  readonly #newRuntime: (branch: BranchId) => BranchRuntime;
  readonly #space: RowDiskSpace;
  readonly #gcWorker: GcWorker;
  readonly #scope: Scope;
  #isShuttingDown = false;
  #isClosed = false;
  #maps: TabletMaps;
  #bootstrap: Promise<void> | undefined;

  /** Opens the replicas that this node had when it stopped. Fails as `TabletReplicas.openHeldTablets` does. */
  static async open(options: KeyspaceOptions): Promise<Keyspace> {
    const keyspace = new Keyspace(options);
    try {
      await keyspace.#replicas.openHeldTablets();
    } catch (error) {
      await keyspace.close();
      throw error;
    }
    return keyspace;
  }

  private constructor(options: KeyspaceOptions) {
    const { runtime, engines, directory, timestamps, oracle, meta } = options;
    const { ports, config, host, nodeId, peers } = runtime;
    const { clock } = ports;
    const scope = new Scope();
    this.#scope = scope;
    this.#options = options;
    this.#maps = TabletMaps.from(directory);
    const map = (): TabletMap => this.#maps.main;
    const maps = (): TabletMaps => this.#maps;
    const fail = (error: unknown): void => runtime.fail(error);

    this.#space = new RowDiskSpace({
      wal: runtime.wal,
      reserveBytes: config.limits.diskReserveBytes,
      reusableBytes: () => this.reusableBytes,
      replicas: () => this.#replicas.open,
    });
    const engine = new TabletEngine(ports, {
      engines,
      isAlone: () => this.#holdsOnlyCopy(),
      hasSpaceForDeleted: (bytes, freesMore) => this.#space.hasSpaceForDeleted(bytes, freesMore),
      isSpaceLow: () => this.#space.isLow,
      onTabletDamage: (tablets, { message }) => this.#replicas.rebuildOwners(tablets, message),
      onSegmentWork: () => this.#gcWorker.wake(),
      fail,
    });
    this.#engine = engine;
    scope.own(engine);
    const { callTimeoutMs } = config.timings;
    const calls = new PeerCalls({ peers, clock, nodeId, callTimeoutMs, members: () => meta.members });
    scope.own(calls);
    this.calls = calls;
    const gatewayOf = (process: number): Gateway | undefined =>
      this.#runtimes.values().find((each) => each.process === process)?.gateway;
    const replicaOf = (tablet: GroupId): TabletService | undefined => this.#replicas.get(tablet);
    const groupOf = (id: GroupId): ProvableGroup | undefined =>
      id === META_GROUP ? meta : replicaOf(id)?.replica.group;
    const proofs = new LeadershipProofs({ nodeId, clock, calls, groupOf, hasLeases: config.timings.leaseMs > 0 });
    const { freshReadBytes: bytesMax = FRESH_READ_BYTES } = options;
    const server = new FreshReadServer({ calls, oracle, meta, proofs, replicaOf, bytesMax });
    const freshReads = scope.own(new FreshReadClient({ nodeId, clock, calls, meta, server, replicaOf }));
    const followerSnapshots = new FollowerSnapshots({ clock, timestamps });
    this.readCounts = { fresh: freshReads.counts, proofs: proofs.counts, follower: followerSnapshots.counts };
    const router = new TabletRouter({
      freshReads,
      nodeId,
      clock,
      calls,
      map,
      local: (tablet) => {
        const service = this.#replicas.get(tablet);
        service?.replica.group.hurry();
        return service;
      },
      deliver: (to, message) => gatewayOf(to)?.receive(message),
    });
    const link = options.watchedLink?.(router) ?? router;
    const replicaAt = (key: Uint8Array) => replicaOf(map().at(key).descriptor.tablet)?.replica;
    this.openVersions = (request) => openVersions({ ports, link, engine, replicaAt }, request);
    serveTabletCalls(calls, { nodeId, replicaOf, all: () => this.#replicas.services });
    const tabletCalls = new TabletCallClient({ calls, clock, leaderOf: (tablet) => replicaOf(tablet)?.leader });
    const { keyBytesMax, valueBytesMax, transactionBytesMax, writeBufferRowsMax } = config.limits;
    const limits = { ...defaultTxnLimits, keyBytesMax, valueBytesMax, transactionBytesMax };
    const controller = { ...defaultTabletControllerLimits, ...options.controller };
    this.controllerLimits = controller;
    this.tabletCalls = tabletCalls;
    const { delegations, placement } = this.#leadOracle(scope, tabletCalls);
    const shared = {
      ports,
      directory,
      nodes: () => meta.members,
      timestamps,
      calls: tabletCalls,
      readers: () => engine.readers,
      txn: tabletTxnLimits,
      features: options.features,
      consensus: peers.consensus,
      placement,
      delegations,
      proofs: new NodeProofs({ clock, meta, oracle, proofs, delegations }),
      isShuttingDown: () => this.#isShuttingDown,
      followerSnapshots,
      limits: controller,
    };
    this.#replicas = new TabletReplicas({
      ports,
      nodeId,
      incarnation: runtime.identity.incarnation,
      host,
      engine,
      compaction: compactionLimitsFor(config.limits.dirtyBytesMax),
      map: maps,
      isMergedAway: (tablet) => this.#isMergedAway(tablet),
      isBranchGone: (tablet) => phaseOf(directory, branchOf(tablet)) === "gone",
      serve: (replica) => {
        const own = this.runtimeOf(branchOf(replica.tablet)); // branch-runtime/own-tablets
        return new TabletService(replica, { ...shared, map: own.map, link: own.link, recoveries: own.recoveries });
      },
      verify: async (node, tablet, check) => {
        const [result] = await scrubCall.each(calls, [node], { type: "verify", tablet, check }, { timeoutMs: 500 });
        return result?.response === undefined ? "unverified" : result.response.copy;
      },
      fail,
    });
    scope.own(this.#replicas);
    const { historyMs } = shared.limits;
    this.#gcWorker = scope.own(
      new GcWorker({
        ports,
        engine,
        replicas: () => this.#replicas.open,
        everyMs: historyMs / 10,
        isSpaceNeeded: () => runtime.wal.isSpaceNeeded,
      }),
    );
    this.storage = { engine, replicas: this.#replicas, holdsOnlyCopy: () => this.#holdsOnlyCopy() };
    const commit = { ...defaultCoordinatorOptions, form: options.commitForm ?? "staged" };
    const { pageRowsMax = defaultTransactionOptions.pageRowsMax } = options;
    const bufferBytesMax = Math.ceil(transactionBytesMax / 4);
    const flushBytes = Math.min(defaultTransactionOptions.flushBytes, bufferBytesMax);
    const buffer = { bufferRowsMax: writeBufferRowsMax, bufferBytesMax, flushBytes, kernels: ports.kernels };
    const transaction = { limits, commit, pageRowsMax, features: options.features, ...buffer };
    const extraHistoryMs = (): number => options.settings.get("gc.history") - defaultSettings.get("gc.history");
    const gc = { directory, meta, timestamps, calls: tabletCalls, historyMs, extraHistoryMs };
    this.#newRuntime = (branch) => {
      const isMain = branch === MAIN_BRANCH;
      const own = isMain ? map : (): TabletMap => this.#maps.of(branch);
      let process = newProcess(nodeId, ports.random);
      while (gatewayOf(process) !== undefined) process = newProcess(nodeId, ports.random);
      return new BranchRuntime({
        ...{ branch, ports, map: own, followerSnapshots, gc, pageRowsMax: options.pageRowsMax },
        link: isMain ? link : router.withMap(own),
        fullNodes: new FullNodes({ runtime, space: this.#space, map: own, alarmed: options.alarmed }),
        gateway: { process, transaction },
        bootstrap: async () => {
          if (isMain) return await this.bootstrap();
          this.#refreshMap(); // between the slices of a log entry, the map may lack a new branch
          if (!own().isBootstrapped) throw branchGone();
        },
      });
    };
    this.#main = this.runtimeOf(MAIN_BRANCH);
    for (const branch of this.#maps.branches) this.runtimeOf(branch);
    scope.defer(async () => {
      this.#isClosed = true;
      this.#endRuntimes();
      await Promise.all(this.#closingRuntimes);
    });
    serveForks(calls, { incarnation: runtime.identity.incarnation, engine, replicas: this.#replicas });
    void runtime.failed.then(() => {
      for (const { gateway } of this.#runtimes.values()) gateway.abandon(); // node/failure-ends-waits
      calls.close();
    });
    scope.defer(
      meta.onChange(() => {
        const { missing, removedAsOf } = meta.status();
        if (missing.length === 0) return;
        for (const { gateway } of this.#runtimes.values())
          gateway.majorityLost(noMajorityError("continue the transaction", missing, removedAsOf));
      }),
    );
    scope.defer(directory.onChange(() => this.#refreshMap()));
    const admin = new AdminService({ ...shared, maps, clock, whyNeeded: options.whyNeeded });
    this.admin = admin;
    this.checkRemovable = (member) => admin.checkRemovable(member);
    this.whileFenced = (member, remove) => admin.whileFenced(member, remove);
  }

  /** The parts that keep the leaders of the oracle and of the tablets together. */
  #leadOracle(scope: Scope, calls: TabletCallClient): { delegations: OracleDelegations; placement: LeaderPlacement } {
    const { runtime, directory, meta, features } = this.#options;
    const { ports, config, nodeId } = runtime;
    const { oracleWorkPerSecond: workMax, followWorkPerSecond: followWorkMin } = this.controllerLimits;
    const delegations = new OracleDelegations({
      ports: runtime.taskPorts,
      nodeId,
      incarnation: runtime.identity.incarnation,
      directory,
      meta,
      isEnabled: () =>
        runtime.peers.consensus === "raft" && config.timings.leaseMs === 0 && features.isActive("safe-defaults"),
      groupOf: (tablet) => this.#replicas.get(tablet)?.replica.group,
      isDeclared: (tablet) => this.#maps.descriptorOf(tablet) !== undefined,
      isMergedAway: (tablet) => this.#isMergedAway(tablet),
      handOver: async (tablet) => {
        const service = this.#replicas.get(tablet);
        await service?.server.transferring(() => service.replica.group.handOver());
      },
    });
    scope.own(delegations);
    const mover = new OracleMover({
      ports,
      directory,
      meta,
      calls,
      mayMove: (tablet) => workMax > 0 && config.priority === 0 && this.#maps.descriptorOf(tablet)?.pinned === false,
      moved: () => {
        for (const service of this.#replicas.services) service.oracleMoved();
      },
    });
    scope.own(mover);
    const clientsAt = (node: NodeId, tablet: GroupId): void => mover.clientsAt(node, tablet);
    const placement = new LeaderPlacement({ nodeId, clock: ports.clock, meta, workMax, followWorkMin, clientsAt });
    return { delegations, placement };
  }

  /** For metrics: the damaged replicas since the start, by reason. */
  get rebuiltReplicas(): Readonly<Record<string, number>> {
    return this.#replicas.rebuilt;
  }

  /** For metrics. Undefined: this node has no tablets. */
  get sharedEngine(): SharedEngine | undefined {
    return this.#engine.readable;
  }

  /** Transactions over bytes. The first one creates the keyspace. */
  get service(): TransactionService {
    return this.#main.service;
  }

  get database(): Database {
    return this.#main.database;
  }

  get ended(): AbortSignal {
    return this.#main.ended;
  }

  /** Created on first use. That of a branch which is gone has ended. */
  runtimeOf(branch: BranchId): BranchRuntime {
    let runtime = this.#runtimes.get(branch);
    if (runtime !== undefined) return runtime;
    runtime = this.#newRuntime(branch);
    this.#runtimes.set(branch, runtime);
    this.#endRuntimes();
    return runtime;
  }

  /** Ends the runtimes of the branches that are gone, and all new ones once the node closes. */
  #endRuntimes(): void {
    for (const [branch, runtime] of this.#runtimes) {
      const isGone = phaseOf(this.#options.directory, branch) === "gone";
      if (runtime.ended.aborted || !(isGone || this.#isClosed)) continue;
      const reason = isGone ? branchGone() : new AlthingError("CLOSED", "Cannot continue: this node is shutting down");
      if (isGone) runtime.gateway.abandon(reason);
      const closing = runtime.close(reason).finally(() => {
        this.#runtimes.delete(branch);
        this.#closingRuntimes.delete(closing);
      });
      this.#closingRuntimes.add(closing);
    }
  }

  /** The alarms that this node raises about its space for rows, and its reaction to the alarms of all members. */
  get alarms(): readonly AlarmKind[] {
    const space = this.#space;
    return [
      {
        alarm: RowAlarm.full,
        name: "row-space",
        hasReason: () => space.isFull,
        whileRaised: () => this.#gcWorker.expedite(),
      },
      { alarm: RowAlarm.exhausted, name: "row-reserve", hasReason: () => space.isExhausted },
      {
        alarm: RowAlarm.garbage,
        name: "row-garbage",
        hasReason: () => space.hasGarbage,
        whileRaised: (members) => {
          // A stopped node frees nothing.
          if (!members.some((id) => this.#main.fullNodes.isReachable(Number(id)))) return;
          for (const { gc } of this.#runtimes.values()) gc.expedite();
          this.#gcWorker.expedite();
        },
      },
    ];
  }

  get space(): RowDiskSpace {
    return this.#space;
  }

  /** Free space inside the tablets' file. */
  get reusableBytes(): number {
    return this.#engine.readable?.reusableBytes() ?? 0;
  }

  /** An estimate of the size of the rows on this node. What branches share counts once. */
  get rowBytes(): number {
    let bytes = this.#engine.readable?.segments.branchBytes ?? 0;
    for (const { tablet, store } of this.#replicas.open)
      if (store.isReady) bytes += branchOf(tablet) === MAIN_BRANCH ? store.sizeBytes : store.memtableBytes;
    return Math.round(bytes);
  }

  /** Of main, as are `descriptors`, `replicasAt` and `tabletCount`. */
  get map(): TabletMap {
    return this.#maps.main;
  }

  get maps(): TabletMaps {
    return this.#maps;
  }

  get services(): readonly TabletService[] {
    return this.#replicas.services;
  }

  /** The descriptors in key order, as far as this node knows. */
  get descriptors(): readonly TabletDescriptor[] {
    return this.#maps.main.descriptors;
  }

  /** The nodes of the tablet that holds `key`. The keyspace must exist. */
  replicasAt(key: Uint8Array): readonly NodeId[] {
    return this.#maps.main.at(key).descriptor.replicas;
  }

  get tabletCount(): number {
    return this.#maps.main.count;
  }

  /** The replicas that are open on this node. */
  get replicas(): Iterable<TabletReplica> {
    return this.#replicas.open;
  }

  /** The number of this gateway's transactions by outcome. */
  get transactionOutcomes(): Readonly<Record<TransactionOutcome["type"], number>> {
    return this.#main.gateway.outcomes;
  }

  /** The large transactions whose gateway is this node, and the provisional runs in its replicas. */
  get runCounts(): { readonly transactions: number; readonly flushedBytes: number; readonly runs: number } {
    let runs = 0;
    for (const { store } of this.#replicas.open) runs += store.runs.length;
    return { transactions: this.#main.gateway.large, flushedBytes: this.#main.gateway.flushedBytes, runs };
  }

  /** Undefined before the first round of garbage collection. */
  get gcHorizon(): GcHorizon | undefined {
    return this.#main.gc.horizon;
  }

  /** The lock waits of this gateway's transactions. */
  get waitCounts(): Gateway["waitCounts"] {
    return this.#main.gateway.waitCounts;
  }

  /** The number of open transactions whose gateway is this node, in all branches. */
  get openTransactions(): number {
    return this.#runtimes.values().reduce((sum, { gateway }) => sum + gateway.open, 0);
  }

  /** Creates the keyspace if there is none. May be retried after GROUP_NO_LEADER, DISK_FULL and similar errors. */
  bootstrap(): Promise<void> {
    this.#bootstrap ??= this.#bootstrapOnce().finally(() => {
      this.#bootstrap = undefined;
    });
    return this.#bootstrap;
  }

  /** handover/no-return */
  beginShutdown(): void {
    this.#isShuttingDown = true;
  }

  /** After `beginShutdown`: moves the leaders to other nodes, and waits up to `graceMs` for their row locks. */
  async handOver(graceMs: number): Promise<void> {
    const { clock } = this.#options.runtime.ports;
    await handOverTablets({ tablets: () => this.#replicas.services, calls: this.tabletCalls, clock }, graceMs);
  }

  async close(): Promise<void> {
    await this.#scope.close();
  }

  /** keyspace/created-once */
  async #bootstrapOnce(): Promise<void> {
    const { directory, meta } = this.#options;
    await directory.refresh();
    for (let attempt = 0; !this.#maps.main.isBootstrapped; attempt++) {
      const update = this.#firstTablet(meta.members);
      if (update !== undefined) await directory.update(update);
      else if (attempt > 50) {
        const reason = "the cluster does not know the data directory of any member yet";
        throw new AlthingError("GROUP_NO_LEADER", `Cannot create the keyspace: ${reason}; try again later`);
      } else await this.#membersKnown();
      this.#refreshMap();
    }
    // No other node could respond meanwhile, and a request that finds no replica is retried with increasing backoff.
    if (meta.members.length === 1) await this.#replicas.reconciled();
  }

  /** Resolves when all members may hold tablets, or after a pause. */
  #membersKnown(): Promise<void> {
    const { directory, runtime, meta } = this.#options;
    return new Promise((resolve) => {
      const end = (): void => {
        timer.cancel();
        stop();
        resolve();
      };
      const timer = runtime.ports.clock.timer(BOOTSTRAP_RETRY_MS, end);
      const stop = meta.onChange(() => {
        if (eligibleNodes(directory, meta.members).length === meta.members.length) end();
      });
    });
  }

  #refreshMap(): void {
    const before = this.#maps;
    this.#maps = before.refreshed(this.#options.directory);
    this.#endRuntimes();
    for (const branch of this.#maps.branches) this.runtimeOf(branch); // for its garbage collection
    this.#replicas.directoryChanged(this.#maps === before ? [] : this.#maps.changed);
  }

  #firstTablet(members: readonly Member[]): DirectoryUpdate | undefined {
    const { directory, settings } = this.#options;
    const factor = settings.get("replication.factor");
    const table = slotTable(directory) ?? firstSlotTable(eligibleNodes(directory, members), factor);
    if (table === undefined) return undefined;
    const replicas = nodesFor(table, nextTablet(directory));
    const firstMembers = members.filter(({ id }) => replicas.includes(id));
    const bootstrap = {
      members: firstMembers.map((member) => ({ ...member, role: "voter" as const, promote: false })),
      outgoing: [],
    };
    const first = bootstrapUpdate(directory, { replicas, bootstrap });
    if (first === undefined) return undefined;
    const slots = slotTableUpdate(directory, table);
    const records = replicas.map((id) => expectNodeRecord(directory, id)); // tablet-admin/removal-fenced
    return { expect: [...slots.expect, ...first.expect, ...records], changes: [...slots.changes, ...first.changes] };
  }

  #isMergedAway(tablet: GroupId): boolean {
    return this.#maps.isRetired(this.#options.directory, tablet);
  }

  #holdsOnlyCopy(): boolean {
    const isAlone = [...this.#replicas.open].some(({ group }) => isOnlyVoter(group));
    const { mayBeAlone, nodeId } = this.#options.runtime;
    // No replica is open yet while the engine is checked at the start.
    return isAlone || mayBeAlone || this.#maps.hasOnlyReplica(nodeId);
  }
}
