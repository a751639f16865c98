/**
 * The keyspace on one node: its tablet replicas, routing to all other tablets, and this node's transaction gateway.
 * Owns    wiring the components, and creating the keyspace on first use.
 * Leaves  each component to its own file; the meta group and the node's runtime to `node.ts`.
 *
 * keyspace/created-once. The keyspace is created once. The first node that needs it declares the first tablet in the
 *     tablet directory, with the data directories of its initial members. If two nodes do so concurrently, one update
 *     is rejected, and that node uses what the other one declared.
 */
import { AlthingError } from "../../base/errors.ts";
import { type GroupId, META_GROUP, type NodeId } from "../../base/ids.ts";
import { Scope } from "../../base/scope.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { type ClusterSettings, defaultSettings } from "../../config/cluster-settings.ts";
import type { FeatureGates } from "../../config/cluster-version.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import type { Directory, DirectoryUpdate } from "../../coordination/directory.ts";
import { type AlarmKind, RowAlarm } from "../../coordination/member-alarms.ts";
import type { TimestampOracle } from "../../coordination/timestamps/timestamp-oracle.ts";
import type { Timestamps } from "../../coordination/timestamps/timestamps.ts";
import { type Database, openDatabase } from "../../database/database.ts";
import { SnapshotHolds } from "../../database/held-snapshot.ts";
import type { GroupHandle } from "../../group/handle.ts";
import { noMajorityError } from "../../group/members/majority.ts";
import { PeerCalls } from "../../group/peers/node-calls.ts";
import { compactionLimitsFor } from "../../keyspace/runs/compaction-limits.ts";
import type { SharedEngine } from "../../keyspace/shared-engine.ts";
import type { TabletDescriptor } from "../../keyspace/tablet-descriptor.ts";
import { bootstrapUpdate, nextTablet, TabletMap } from "../../keyspace/tablet-map.ts";
import type { EngineOpener } from "../../storage/engine/engine.ts";
import { type CoordinatorOptions, defaultCoordinatorOptions } from "../../txn/gateway/coordinator.ts";
import { Gateway } from "../../txn/gateway/gateway.ts";
import { defaultTransactionOptions } from "../../txn/gateway/transaction.ts";
import { RecoveryDriver } from "../../txn/recovery/recovery-driver.ts";
import type { TabletLink } from "../../txn/tablet-link.ts";
import type {
  PlainTransaction,
  PlainTransactionOptions,
  TransactionOutcome,
  TransactionService,
} from "../../txn/transaction-service.ts";
import { defaultTxnLimits, tabletTxnLimits } from "../../txn/txn-limits.ts";
import type { NodeRuntime } from "../node-runtime.ts";
import { eligibleNodes, expectNodeRecord } from "../placement/node-records.ts";
import { firstSlotTable, nodesFor, slotTable, slotTableUpdate } from "../placement/placement.ts";
import { AdminService, type AdminServiceOptions } from "./admin-service.ts";
import { FollowerSnapshots } from "./follower-snapshots.ts";
import { FreshReadClient } from "./fresh-read-client.ts";
import { FRESH_READ_BYTES, FreshReadServer } from "./fresh-read-server.ts";
import { FullNodes, RowDiskSpace, rejectingWrites } from "./full-disk.ts";
import { newProcess } from "./gateway-process.ts";
import { GcController } from "./gc-controller.ts";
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

export class Keyspace {
  readonly admin: KeyspaceAdmin;
  /** Fails with MEMBERSHIP_REJECTED if data would be lost with the member. */
  readonly checkRemovable: (member: NodeId) => Promise<void>;
  readonly whileFenced: AdminService["whileFenced"];
  readonly database: Database;
  readonly ended: AbortSignal = new AbortController().signal;
  /** Calls and streams between nodes that belong to no group. */
  readonly calls: PeerCalls;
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
  readonly #gateway: Gateway;
  readonly #followerSnapshots: FollowerSnapshots;
  readonly #holds: SnapshotHolds;
  readonly #space: RowDiskSpace;
  readonly #gcController: GcController;
  readonly #gcWorker: GcWorker;
  readonly #fullNodes: FullNodes;
  readonly #scope: Scope;
  readonly #tabletCalls: TabletCallClient;
  #isShuttingDown = false;
  #map: TabletMap;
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
    const { clock, observer } = ports;
    const scope = new Scope();
    this.#scope = scope;
    this.#options = options;
    this.#map = TabletMap.from(directory);
    const map = (): TabletMap => this.#map;
    const fail = (error: unknown): void => runtime.fail(error);

    this.#space = new RowDiskSpace({
      wal: runtime.wal,
      reserveBytes: config.limits.diskReserveBytes,
      reusableBytes: () => this.reusableBytes,
      replicas: () => this.#replicas.open,
    });
    this.#fullNodes = new FullNodes({ runtime, space: this.#space, map, alarmed: options.alarmed });
    const engine = new TabletEngine(ports, {
      engines,
      isAlone: () => this.#holdsOnlyCopy(),
      hasSpaceForDeleted: (bytes, freesMore) => this.#space.hasSpaceForDeleted(bytes, freesMore),
      isSpaceLow: () => this.#space.isLow,
      onTabletDamage: (tablets, { message }) => tablets.every((id) => this.#replicas.rebuild(id, "checksum", message)),
      onSegmentWork: () => this.#gcWorker.wake(),
      fail,
    });
    this.#engine = engine;
    scope.own(engine);
    const { callTimeoutMs } = config.timings;
    const calls = new PeerCalls({ peers, clock, nodeId, callTimeoutMs, members: () => meta.members });
    scope.own(calls);
    this.calls = calls;
    const process = newProcess(nodeId, ports.random);
    const replicaOf = (tablet: GroupId): TabletService | undefined => this.#replicas.get(tablet);
    const groupOf = (id: GroupId): ProvableGroup | undefined =>
      id === META_GROUP ? meta : replicaOf(id)?.replica.group;
    const proofs = new LeadershipProofs({ nodeId, clock, calls, groupOf, hasLeases: config.timings.leaseMs > 0 });
    const { freshReadBytes: bytesMax = FRESH_READ_BYTES } = options;
    const server = new FreshReadServer({ calls, oracle, meta, proofs, replicaOf, bytesMax });
    const freshReads = scope.own(new FreshReadClient({ nodeId, clock, calls, meta, server, replicaOf }));
    const followerSnapshots = new FollowerSnapshots({ clock, timestamps });
    this.#followerSnapshots = followerSnapshots;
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
      deliver: (to, message) => {
        if (to === process) this.#gateway.receive(message);
      },
    });
    const link = options.watchedLink?.(router) ?? router;
    const replicaAt = (key: Uint8Array) => replicaOf(map().at(key).descriptor.tablet)?.replica;
    this.openVersions = (request) => openVersions({ ports, link, engine, replicaAt }, request);
    const recoveries = new RecoveryDriver({ link, clock, observer, timestamps });
    scope.own(recoveries);
    serveTabletCalls(calls, { nodeId, replicaOf, all: () => this.#replicas.services });
    const tabletCalls = new TabletCallClient({ calls, clock, leaderOf: (tablet) => replicaOf(tablet)?.leader });
    const { keyBytesMax, valueBytesMax, transactionBytesMax, writeBufferRowsMax } = config.limits;
    const limits = { ...defaultTxnLimits, keyBytesMax, valueBytesMax, transactionBytesMax };
    const controller = { ...defaultTabletControllerLimits, ...options.controller };
    this.controllerLimits = controller;
    this.#tabletCalls = tabletCalls;
    const { delegations, placement } = this.#leadOracle(scope, tabletCalls);
    const shared = {
      ports,
      directory,
      map,
      nodes: () => meta.members,
      timestamps,
      link,
      recoveries,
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
      map,
      isMergedAway: (tablet) => this.#isMergedAway(tablet),
      serve: (replica) => new TabletService(replica, shared),
      verify: async (node, tablet, check) => {
        const [result] = await scrubCall.each(calls, [node], { type: "verify", tablet, check }, { timeoutMs: 500 });
        return result?.response === undefined ? "unverified" : result.response.copy;
      },
      fail,
    });
    scope.own(this.#replicas);
    const { historyMs } = shared.limits;
    const held = (): Promise<Timestamp | undefined> => this.#holds.oldest();
    const extraHistoryMs = (): number => options.settings.get("gc.history") - defaultSettings.get("gc.history");
    this.#gcController = scope.own(
      new GcController({
        ports,
        directory,
        map,
        meta,
        timestamps,
        calls: tabletCalls,
        historyMs,
        extraHistoryMs,
        held,
      }),
    );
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
    const isDiskFull = (addsData: boolean, key: Uint8Array): boolean =>
      this.#fullNodes[addsData ? "full" : "exhausted"](key).length > 0;
    this.#gateway = new Gateway({ process, link, timestamps, clock, transaction, isDiskFull });
    scope.own(this.#gateway);
    void runtime.failed.then(() => {
      this.#gateway.abandon(); // node/failure-ends-waits
      calls.close();
    });
    scope.defer(
      meta.onChange(() => {
        const { missing, removedAsOf } = meta.status();
        if (missing.length > 0)
          this.#gateway.majorityLost(noMajorityError("continue the transaction", missing, removedAsOf));
      }),
    );
    scope.defer(directory.onChange(() => this.#refreshMap()));
    const admin = new AdminService({ ...shared, clock, whyNeeded: options.whyNeeded });
    this.admin = admin;
    this.checkRemovable = (member) => admin.checkRemovable(member);
    this.whileFenced = (member, remove) => admin.whileFenced(member, remove);
    this.database = openDatabase(this.service, ports);
    this.#holds = new SnapshotHolds(this.database, ports);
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
      isDeclared: (tablet) => this.#map.descriptorOf(tablet) !== undefined,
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
      mayMove: (tablet) => workMax > 0 && config.priority === 0 && this.#map.descriptorOf(tablet)?.pinned === false,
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
    const gateway = this.#gateway;
    const { pageRowsMax } = this.#options;
    const pageLimit = pageRowsMax === undefined ? {} : { pageRowsMax };
    return {
      limits: { ...gateway.limits, ...pageLimit },
      checksNewKeys: gateway.checksNewKeys,
      begin: (options, account) => {
        const begun = this.#map.isBootstrapped ? gateway.begin(options, account) : this.#beginAfterBootstrap(options);
        return this.#fullNodes.hasAny ? rejectingWrites(begun, this.#fullNodes) : begun;
      },
      readNow: (read) => gateway.readNow(read),
      readOnce: (keys, at) => (this.#map.isBootstrapped ? gateway.readOnce(keys, at) : Promise.resolve(undefined)),
      staleSnapshots: {
        within: (maxAgeMs, notBefore) => {
          const at = this.#followerSnapshots.within(maxAgeMs, notBefore);
          if (at !== undefined) gateway.noteTimestamp(at);
          return at;
        },
        newest: () => gateway.newestTimestamp,
      },
      clearRange: async (range, marker) => this.#map.isBootstrapped && (await gateway.clearRange(range, marker)),
      isFull: (key) => this.#fullNodes.full(key).length > 0,
      takeTimestamps: (count) => gateway.takeTimestamps(count),
      drawTickets: (request) => gateway.drawTickets(request),
      prepared: {
        holders: async (names, signal) => (this.#map.isBootstrapped ? gateway.prepared.holders(names, signal) : []),
        read: (holder, signal) => gateway.prepared.read(holder, signal),
        find: async (name, signal) => (this.#map.isBootstrapped ? gateway.prepared.find(name, signal) : undefined),
        finish: (prepared, action, signal) => gateway.prepared.finish(prepared, action, signal),
      },
      watch: async (call, signal) => (this.#map.isBootstrapped ? await gateway.watch(call, signal) : undefined),
    };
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
          if (!members.some((id) => this.#fullNodes.isReachable(Number(id)))) return; // a stopped node frees nothing
          this.#gcController.expedite();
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

  get map(): TabletMap {
    return this.#map;
  }

  get services(): readonly TabletService[] {
    return this.#replicas.services;
  }

  /** The descriptors in key order, as far as this node knows. */
  get descriptors(): readonly TabletDescriptor[] {
    return this.#map.descriptors;
  }

  /** The nodes of the tablet that holds `key`. The keyspace must exist. */
  replicasAt(key: Uint8Array): readonly NodeId[] {
    return this.#map.at(key).descriptor.replicas;
  }

  get tabletCount(): number {
    return this.#map.count;
  }

  /** The replicas that are open on this node. */
  get replicas(): Iterable<TabletReplica> {
    return this.#replicas.open;
  }

  /** The number of this gateway's transactions by outcome. */
  get transactionOutcomes(): Readonly<Record<TransactionOutcome["type"], number>> {
    return this.#gateway.outcomes;
  }

  /** The large transactions whose gateway is this node, and the provisional runs in its replicas. */
  get runCounts(): { readonly transactions: number; readonly flushedBytes: number; readonly runs: number } {
    let runs = 0;
    for (const { store } of this.#replicas.open) runs += store.runs.length;
    return { transactions: this.#gateway.large, flushedBytes: this.#gateway.flushedBytes, runs };
  }

  /** Undefined before the first round of garbage collection. */
  get gcHorizon(): GcHorizon | undefined {
    return this.#gcController.horizon;
  }

  /** The lock waits of this gateway's transactions. */
  get waitCounts(): Gateway["waitCounts"] {
    return this.#gateway.waitCounts;
  }

  /** The number of open transactions whose gateway is this node. */
  get openTransactions(): number {
    return this.#gateway.open;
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
    await handOverTablets({ tablets: () => this.#replicas.services, calls: this.#tabletCalls, clock }, graceMs);
  }

  async close(): Promise<void> {
    await this.#scope.close();
  }

  /** keyspace/created-once */
  async #bootstrapOnce(): Promise<void> {
    const { directory, meta } = this.#options;
    await directory.refresh();
    for (let attempt = 0; !this.#map.isBootstrapped; attempt++) {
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
    const before = this.#map;
    this.#map = before.refreshed(this.#options.directory);
    this.#replicas.directoryChanged(this.#map === before ? [] : this.#map.changed);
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

  /** A transaction whose first call waits until the keyspace was created. */
  #beginAfterBootstrap(options: PlainTransactionOptions): PlainTransaction {
    let begun: PlainTransaction | undefined;
    let isAborted = false;
    const bootstrapped = this.bootstrap().then(() => {
      begun = this.#gateway.begin(options);
      if (isAborted) begun.abort();
      return begun;
    });
    bootstrapped.catch(() => undefined); // each call gets the error
    return {
      run: async (writes, step) => await (begun ?? (await bootstrapped)).run(writes, step),
      commit: async (writes) => await (begun ?? (await bootstrapped)).commit(writes),
      abort: () => {
        isAborted = true;
        begun?.abort();
      },
      lockPosition: () => begun?.lockPosition?.() ?? 0,
      abandonLocks: (position) => begun?.abandonLocks?.(position),
      releaseSpareLocks: () => begun?.releaseSpareLocks?.(),
    };
  }

  /** True if the tablet's id was allocated, and it has neither a descriptor nor a split that is to create it. */
  #isMergedAway(tablet: GroupId): boolean {
    const { directory } = this.#options;
    // Between the slices of a log entry, the directory may have allocated an id whose split the map lacks.
    if (this.#map.version !== directory.version) return false;
    const isDeclared = this.#map.parentOf(tablet) !== undefined;
    return tablet < nextTablet(directory) && !isDeclared && this.#map.descriptorOf(tablet) === undefined;
  }

  #holdsOnlyCopy(): boolean {
    const isAlone = [...this.#replicas.open].some(({ group }) => isOnlyVoter(group));
    const { mayBeAlone, nodeId } = this.#options.runtime;
    // No replica is open yet while the engine is checked at the start.
    return isAlone || mayBeAlone || this.#map.hasOnlyReplica(nodeId);
  }
}
