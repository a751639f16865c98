/**
 * One Althing node: the runtime that its groups share, the meta group with etcd's data model, and the services above.
 * The same code runs on Node.js and in the simulator. Protocol servers and processes are built around it.
 */
import { NodeAudit } from "../access/audit/node-audit.ts";
import type { Authenticator } from "../access/authenticator.ts";
import type { Authorizer } from "../access/authorizer.ts";
import { JoinTokens } from "../access/join-tokens.ts";
import { type EntranceSettings, NodeAccess } from "../access/node-access.ts";
import { CLUSTER } from "../access/principal.ts";
import type { Users } from "../access/users.ts";
import { type AlthingError, hasCode } from "../base/errors.ts";
import { type Incarnation, META_GROUP, type NodeId, nodeId as nodeIdOf } from "../base/ids.ts";
import { Scope } from "../base/scope.ts";
import type { FeatureGates } from "../config/cluster-version.ts";
import type { AutoCompaction, NodeConfig } from "../config/node-config.ts";
import type { Configuration, Member } from "../consensus/contract/configuration.ts";
import { META_VOTERS_MAX } from "../consensus/contract/learners.ts";
import type { AutoCompactionMode } from "../coordination/auto-compaction.ts";
import { Coordination } from "../coordination/coordination.ts";
import type { Directory } from "../coordination/directory.ts";
import { RowAlarm, STORE_FULL } from "../coordination/member-alarms.ts";
import { Store, type StoreQuery, type StoreQueryResult } from "../coordination/store/store.ts";
import type { StoreResult } from "../coordination/store/store-result.ts";
import { timeBounds } from "../coordination/timestamps/clock-quorum.ts";
import type { MasterKeys } from "../fs/encryption/keyring.ts";
import type { GroupHandle, GroupStatus } from "../group/handle.ts";
import { noMajorityText } from "../group/members/majority.ts";
import { isUnbound } from "../group/members/membership.ts";
import { PeerCalls } from "../group/peers/node-calls.ts";
import { startOfMeta } from "../group/replica.ts";
import { TabletMaps } from "../keyspace/tablet-maps.ts";
import type { Ports } from "../ports/ports.ts";
import { TaskRegistry } from "../ports/task-registry.ts";
import type { Engine, EngineOpener } from "../storage/engine/engine.ts";
import type { Branches } from "./branches/branch.ts";
import { type BranchLimits, BranchRegistry } from "./branches/branch-registry.ts";
import { COPY_ADVICE } from "./directory-origin.ts";
import { type FilesTuning, NodeFiles } from "./files/node-files.ts";
import { ShuffleService } from "./jobs/shuffle-service.ts";
import { memberSpace } from "./member-space.ts";
import { clusterId, NodeRuntime, type NodeStores } from "./node-runtime.ts";
import { checkPeerAddress } from "./peer-address.ts";
import { Readiness } from "./readiness.ts";
import { RemovalRecorder } from "./removal-recorder.ts";
import { clusterCapacity } from "./replication/cluster-capacity.ts";
import { Replication } from "./replication/replication.ts";
import { sampleResources } from "./resource-sampler.ts";
import { releaseRestoreHold } from "./restore-hold.ts";
import {
  completeMove,
  currentPaths,
  deleteRetainedState,
  findStates,
  hasFiles,
  hasRetainedState,
  retainDamaged,
  retainState,
} from "./retained-state.ts";
import { startScrubs } from "./scrub/node-scrub.ts";
import type { TabletScrub } from "./scrub/tablet-scrub.ts";
import { noEngine, statelessStore } from "./stateless-store.ts";
import { DamageHandler, type DamageSource, noOtherCopy, readDamageMarker, removeDamageMarker } from "./store-damage.ts";
import { Keyspace, type KeyspaceTuning } from "./tablets/keyspace.ts";
import { verifyClaim } from "./verify-claim.ts";
import { COMMIT } from "./version/build.ts";
import { ClusterVersion } from "./version/cluster-version.ts";
import { VoterController } from "./voters/voter-controller.ts";

const META_DIRECTORY = "meta";
const ENGINE_DIRECTORY = currentPaths.meta;
/** A node serves no client while its meta group is paused. So it first waits for the alarms of the other nodes. */
const META_PAUSE_DELAY_MS = 1_000;

type MetaGroup = GroupHandle<StoreResult, StoreQuery, StoreQueryResult> & { handOver?(): Promise<unknown> };

export interface AlthingNodeStatus {
  readonly id: NodeId;
  readonly name: string;
  readonly cluster: string;
  readonly group: GroupStatus;
  readonly revision: number;
  readonly keys: number;
  readonly engine: { readonly fileBytes: number; readonly usedBytes: number };
}

export class AlthingNode {
  readonly config: NodeConfig;
  readonly coordination: Coordination;
  readonly group: MetaGroup;
  readonly store: Store;
  /** The database of tablets and transactions. Undefined on an acceptor, which has no state. */
  readonly keyspace: Keyspace | undefined;
  /** Writable copies of the keyspace. Undefined on an acceptor. */
  readonly branches: Branches | undefined;
  /** Undefined on an acceptor, which does not know them. */
  readonly users: Users | undefined;
  /** Decides what a principal may do. */
  readonly access: Authorizer;
  /** The files of the cluster. Undefined on an acceptor. */
  readonly files: NodeFiles | undefined;
  /** Self-repair and the replication report. Undefined on an acceptor. */
  readonly replication: Replication | undefined;
  /** Compares the replicas of all tablets. Undefined on an acceptor. */
  readonly scrub: TabletScrub | undefined;
  /** Whether SQL and files can be served. Undefined on an acceptor. */
  readonly readiness: Readiness | undefined;
  /** The map output of jobs. Undefined on an acceptor. */
  readonly jobRuns: ShuffleService | undefined;
  /** The audit log of this node, and its rate limit of failed logins. */
  readonly audit: NodeAudit;
  /** The build of this node, the cluster version and its feature gates. */
  readonly version: ClusterVersion;
  /** The background tasks of this node. */
  readonly tasks: TaskRegistry;
  /** Resolves with the reason when the node cannot continue. The owner then closes it. */
  readonly failed: Promise<unknown>;
  readonly #access: NodeAccess;
  readonly #runtime: NodeRuntime;
  readonly #engine: Engine;
  readonly #scope: Scope;
  #isShuttingDown = false;

  private constructor(parts: {
    runtime: NodeRuntime;
    engine: Engine;
    store: Store;
    group: MetaGroup;
    coordination: Coordination;
    keyspace: Keyspace | undefined;
    branches: Branches | undefined;
    access: NodeAccess;
    files: NodeFiles | undefined;
    replication: Replication | undefined;
    scrub: TabletScrub | undefined;
    readiness: Readiness | undefined;
    jobRuns: ShuffleService | undefined;
    version: ClusterVersion;
    audit: NodeAudit;
    tasks: TaskRegistry;
    scope: Scope;
  }) {
    this.config = parts.runtime.config;
    this.failed = parts.runtime.failed;
    this.#runtime = parts.runtime;
    this.#engine = parts.engine;
    this.store = parts.store;
    this.group = parts.group;
    this.coordination = parts.coordination;
    this.keyspace = parts.keyspace;
    this.branches = parts.branches;
    this.#access = parts.access;
    this.users = parts.access.users;
    this.access = parts.access.access;
    this.files = parts.files;
    this.replication = parts.replication;
    this.scrub = parts.scrub;
    this.readiness = parts.readiness;
    this.jobRuns = parts.jobRuns;
    this.audit = parts.audit;
    this.version = parts.version;
    this.tasks = parts.tasks;
    this.#scope = parts.scope;
  }

  /**
   * Resolves when the files are open and the peer port listens. Electing a leader may take slightly longer.
   * Fails with CONFIG_INVALID, DATA_LOCKED, DATA_FOREIGN, DATA_OLDER, DATA_NEWER, DATA_CORRUPT, GROUP_DAMAGED,
   * ADDRESS_IN_USE, DISK_FULL, DISK_FAILED.
   */
  static async open(
    hostPorts: Ports,
    engines: EngineOpener,
    config: NodeConfig,
    tuning: KeyspaceTuning & {
      readonly files?: FilesTuning;
      readonly branches?: Partial<BranchLimits>;
      readonly packageVersion?: string;
      readonly masterKeys?: MasterKeys | undefined;
    } = {},
  ): Promise<AlthingNode> {
    const tasks = new TaskRegistry();
    const ports = { ...hostPorts, tasks };
    await using scope = new Scope();
    const runtime = scope.own(await NodeRuntime.open(ports, config, "cluster-node", storesOf(ports, engines, config)));
    const audit = scope.own(new NodeAudit(runtime.taskPorts, config.limits));
    runtime.peers.onDenied = (reason, address) => {
      const event = { category: "login", action: "peer.login", outcome: "failure", user: undefined } as const;
      audit.record({ ...event, address, details: { method: "certificate", reason } });
    };
    const { engine, store, group } = await openMeta(runtime, engines);
    scope.own(engine);
    scope.own(group);
    checkPeerAddress(ports.observer, config, group.members);
    let keyspace: Keyspace | undefined;
    const sampler = sampleResources(ports, engine, () => keyspace?.sharedEngine);
    scope.defer(() => sampler.stop());
    const coordination = scope.own(
      new Coordination({
        handle: group,
        store,
        ports,
        clusterId: BigInt(clusterId(config.cluster)),
        limits: config.limits,
        electionMs: config.timings.electionMs,
        callTimeoutMs: config.timings.callTimeoutMs,
        leaseCheckpointMs: config.timings.leaseCheckpointMs,
        watchProgressMs: config.timings.watchProgressMs,
        readLevel: config.timings.leaseMs > 0 ? "lease" : "linearizable",
        ...(config.acceptor === true ? { watchersMax: 0 } : {}), // an acceptor has nothing to watch
        autoCompaction: compactionMode(config.autoCompaction),
        removalGuard: {
          check: async (member) => {
            await keyspace?.checkRemovable(member);
            await files?.checkRemovable(member);
          },
          whileFenced: (member, remove) => keyspace?.whileFenced(member, remove) ?? remove(),
        },
        isConnected: (id) => runtime.peers.isConnected(id),
        vouch: (claim): Promise<boolean> => access.vouchesFor(claim),
      }),
    );
    void runtime.failed.then(() => coordination.timestamps.close()); // node/failure-ends-waits
    let isClosing = false; // then the node stops anyway, and closing the tablets may take a while
    scope.own(
      new DamageHandler(ports, {
        store: damageOf(store),
        directory: META_DIRECTORY,
        isAlone: () =>
          runtime.mayBeAlone || !group.members.some(({ id, role }) => role === "voter" && id !== group.nodeId),
        notify: () => coordination.alarms.raiseCorrupt(),
        fail: (error) => {
          if (!isClosing) runtime.fail(error);
        },
      }),
    );
    const { directory, settings, timestamps, oracle } = coordination;
    const access = scope.own(
      new NodeAccess({
        directory: config.acceptor === true ? undefined : directory,
        verifyClaim: config.acceptor === true ? (claim) => verifyClaim(group, runtime.peers, claim) : undefined,
        ports,
        audit,
        clusterSecret: () => runtime.identity.key?.secret,
        features: { isActive: (feature) => gates?.isActive(feature) === true },
      }),
    );
    scope.own(new RemovalRecorder({ runtime, group, directory }));
    let gates: ClusterVersion | undefined; // tablets already run while the rest of the node is opened
    let branches: Branches | undefined;
    let files: NodeFiles | undefined;
    let replication: Replication | undefined;
    let scrub: TabletScrub | undefined;
    let readiness: Readiness | undefined;
    let jobRuns: ShuffleService | undefined;
    if (config.acceptor !== true) {
      scope.own(new VoterController({ ports, timings: config.timings, directory, meta: group }));
      const alarmed = (alarm: number): readonly number[] => membersWithAlarm(store, alarm);
      const parts = { runtime, engines, directory, settings, timestamps, oracle, meta: group, alarmed, ...tuning };
      const whyNeeded = async (node: NodeId): Promise<string | undefined> => await files?.whyNeeded(node);
      const features: FeatureGates = { isActive: (feature) => gates?.isActive(feature) === true };
      const opened = scope.own(await Keyspace.open({ ...parts, whyNeeded, features }));
      keyspace = opened;
      const cluster = { runtime, directory, settings, meta: group, keyspace };
      scrub = startScrubs(scope, cluster);
      for (const kind of opened.alarms) coordination.alarms.add(kind);
      runtime.space.hosted = memberSpace(ports.clock, {
        full: () => alarmed(RowAlarm.full),
        isExhausted: () => opened.space.isExhausted,
      });
      const bounds = () => timeBounds(group, ports.clock);
      const registry = { ...cluster, ports, features, timestamps, timeBounds: bounds, limits: tuning.branches };
      branches = scope.own(new BranchRegistry({ ...registry, isVersionSettled: () => gates?.isSettled === true }));
      const { calls, database } = opened;
      const members = (): readonly Member[] => group.members;
      const shared = { runtime, directory, members, calls, database, branches, tuning: tuning.files ?? {} };
      files = scope.own(
        await NodeFiles.open({
          ...shared,
          features: { isActive: (feature): boolean => version.isActive(feature) },
          masterKeys: tuning.masterKeys,
          timeBounds: bounds,
          capacity: clusterCapacity(ports.clock, () => replication?.report()),
          isDiskFull: () => opened.service.isFull?.() === true,
        }),
      );
      const surveyor = scope.own(new Replication({ ...cluster, files, scrub }));
      replication = surveyor;
      const isReplaced = async (): Promise<boolean> =>
        (await hasAllLeaders(group, directory, surveyor)) && (opened.space.isLow || hasAllTablets(runtime, opened));
      if (await hasRetainedState(ports.disk)) scope.own(deleteRetainedState(runtime.taskPorts, engines, isReplaced));
      scope.own(releaseRestoreHold({ ports, directory, settings, database }));
      readiness = scope.own(readinessOf(runtime, group, opened, files));
      jobRuns = new ShuffleService({ self: runtime.nodeId, calls, disk: ports.disk, clock: ports.clock });
    }
    const { floor, peers, nodeId } = runtime;
    const { callTimeoutMs } = config.timings;
    const calls =
      keyspace?.calls ??
      scope.own(new PeerCalls({ peers, clock: ports.clock, nodeId, callTimeoutMs, members: () => group.members }));
    const build = { version: tuning.packageVersion ?? "unknown", commit: COMMIT, clusterVersions: floor.supported };
    const version = scope.own(new ClusterVersion({ ports, build, floor, directory, calls, peers, meta: group }));
    gates = version;
    runtime.allowRest(version);
    if (config.acceptor !== true) {
      const isAnnounced = (): boolean => version.isActive("safe-defaults");
      coordination.alarms.announceFullStore(isAnnounced);
      const space = memberSpace(ports.clock, {
        full: () => membersWithAlarm(store, STORE_FULL),
        // Later than the tablets: a node with only the meta group still serves clients.
        isExhausted: () => !runtime.wal.hasSpaceFor((-7 / 8) * config.limits.diskReserveBytes, engine.reusableBytes()),
        delayMs: META_PAUSE_DELAY_MS,
      });
      runtime.space.meta = () => (isAnnounced() ? space : undefined);
    }
    scope.defer(() => {
      isClosing = true;
    });
    const parts = { runtime, engine, store, group, coordination, keyspace, access, files, jobRuns, audit, tasks };
    return new AlthingNode({ ...parts, branches, replication, scrub, readiness, version, scope: scope.move() });
  }

  /** Creates the authenticator for the clients of a port. */
  authenticator(settings: EntranceSettings): Authenticator {
    return this.#access.authenticator(settings);
  }

  /** Encrypts stored credentials. Undefined until the node has joined its cluster. */
  get clusterSecret(): Uint8Array | undefined {
    return this.#runtime.identity.key?.secret;
  }

  get joinTokens(): JoinTokens {
    const runtime = this.#runtime;
    const { directory } = this.coordination;
    return new JoinTokens({
      directory,
      ports: runtime.ports,
      clusterSecret: () => runtime.identity.key?.secret,
      isMember: (node) => this.group.members.some(({ id }) => id === node),
      mayAddMembers: (creator) => this.access.allowOwner(creator, "members", CLUSTER),
    });
  }

  /** Whether a node has been removed from the cluster permanently. Its id is never used again. */
  isRemoved(node: number): boolean {
    return [...this.#runtime.peers.removed.keys()].some((id) => id === node);
  }

  /** `host:port` of the peer port. */
  get peerAddress(): string {
    return this.#runtime.peers.address ?? this.config.peerListen;
  }

  /** The nodes that this one reaches only through a third node, because the direct link is cut. */
  get relayedPeers(): readonly NodeId[] {
    return this.#runtime.peers.relayed;
  }

  /** The id of this node's data directory. It changes after the disk was lost. */
  get incarnation(): Incarnation {
    return this.#runtime.identity.incarnation;
  }

  /** The reasons why this node should get no requests now, not even for etcd's keys. `readiness` has further checks. */
  unreadiness(): readonly string[] {
    if (this.#isShuttingDown) return ["this node is shutting down"];
    const { removedAsOf, damaged, missing, configuration } = this.group.status();
    if (removedAsOf !== undefined) return ["this node was removed from the cluster"];
    if (this.config.acceptor === true) return ["this node is an acceptor and holds no state to serve"];
    const { damage, isComplete } = this.store;
    if (damage !== undefined) return ["the store is damaged, and the node is about to stop"];
    if (this.group.isPaused === true) return ["the disk is full, so this node has stopped following the leader"];
    const reasons: string[] = [];
    if (missing.length > 0) reasons.push(noMajorityText(missing));
    else if (this.group.leader === undefined) reasons.push("no leader is known");
    else if (isUnbound(configuration)) reasons.push("this node waits for its data, or a new cluster for its voters");
    if (this.group.abstains === true) reasons.push(`the data directory is a copy: ${COPY_ADVICE}`);
    if (damaged) reasons.push("damaged log entries are being repaired");
    if (!isComplete) reasons.push("a snapshot is being installed");
    return reasons;
  }

  status(): AlthingNodeStatus {
    return {
      id: this.group.nodeId,
      name: this.config.name,
      cluster: this.config.cluster,
      group: this.group.status(),
      revision: this.store.publishedRevision,
      keys: this.store.keyCount,
      engine: this.#engine.size(),
    };
  }

  /** Makes the node unready, and passes the leadership of the meta group on. The node continues to serve. */
  async beginShutdown(): Promise<void> {
    this.replication?.beginShutdown();
    this.#isShuttingDown = true;
    this.keyspace?.beginShutdown();
    await this.group.handOver?.();
  }

  /** Transfers the leadership, completes pending requests, writes a checkpoint, and closes the files. */
  async close(): Promise<void> {
    await this.#scope.close();
  }
}

/**
 * Opens the store of the meta group, and the group. A damaged engine is only this node's copy: it is set aside, and the
 * group sends the state again. The log below the last checkpoint is missing then, so the node does not vote until it
 * has the state. If there is no other copy, the damaged engine stays as it is.
 */
async function openMeta(
  runtime: NodeRuntime,
  engines: EngineOpener,
): Promise<{ engine: Engine; store: Store; group: MetaGroup & { close(): Promise<void> } }> {
  const { ports, config } = runtime;
  if (config.acceptor === true) {
    const group = runtime.openAcceptor<StoreResult, StoreQuery, StoreQueryResult>(META_GROUP, {
      directory: META_DIRECTORY,
    });
    return { engine: noEngine, store: await statelessStore(ports), group };
  }
  const discard = async (damage: AlthingError, wasAlone = false): Promise<void> => {
    if (wasAlone || runtime.mayBeAlone) throw noOtherCopy(damage);
    ports.observer.observe({ type: "engine-discarded", level: "warn", why: damage.message });
    await retainDamaged(ports.disk, engines, "meta");
  };
  const marked = await readDamageMarker(ports.disk, META_DIRECTORY);
  if (marked !== undefined) {
    await discard(marked.damage, marked.wasAlone);
    await removeDamageMarker(ports.disk, META_DIRECTORY);
  }
  const retried = new Set<string>();
  for (;;) {
    let engine: Engine | undefined;
    try {
      await ports.disk.makeDirectory(META_DIRECTORY);
      engine = await engines.open(ENGINE_DIRECTORY);
      const store = new Store({ engine, kernels: ports.kernels, clock: ports.clock, observer: ports.observer });
      const group = await runtime.openGroup(META_GROUP, {
        directory: META_DIRECTORY,
        machine: store,
        restoresInPlace: true,
        votersMax: META_VOTERS_MAX,
        lazyMs: 2, // less than a tablet's, because the followers serve watches
      });
      return { engine, store, group };
    } catch (error) {
      await engine?.close();
      // DISK_FULL: an interrupted snapshot did not fit, and is removed now (transfer/install-repeatable).
      const isRetriable = hasCode(error, "DATA_CORRUPT") || hasCode(error, "DISK_FULL");
      if (!isRetriable || retried.has(error.code)) throw error;
      retried.add(error.code);
      if (error.code === "DATA_CORRUPT") await discard(error);
    }
  }
}

/** Undefined on an acceptor. */
function storesOf(ports: Ports, engines: EngineOpener, config: NodeConfig): NodeStores | undefined {
  if (config.acceptor === true) return undefined;
  return {
    hasOnlyReplica: () => hasOnlyReplica(ports, engines, config),
    configuration: () => checkpointedConfiguration(ports, engines),
    retain: () => retainState(ports.disk, engines),
    completeMove: () => completeMove(ports.disk, engines),
  };
}

/** retained-state/until-confirmed */
async function hasAllLeaders(meta: MetaGroup, directory: Directory, replication: Replication): Promise<boolean> {
  if (meta.leader === undefined || meta.applied === 0) return false;
  await directory.refresh(); // an old map may lack tablets
  return (await replication.report()).tablets.unavailable === 0;
}

/** retained-state/until-confirmed */
function hasAllTablets({ nodeId }: NodeRuntime, keyspace: Keyspace): boolean {
  const received = new Set([...keyspace.replicas].flatMap(({ tablet, group }) => (group.applied > 0 ? [tablet] : [])));
  return keyspace.maps.descriptors.every(({ tablet, replicas }) => received.has(tablet) || !replicas.includes(nodeId));
}

/** According to the meta group's last checkpoint, because the log is lost. False if that is lost, too. */
async function hasOnlyReplica(ports: Ports, engines: EngineOpener, config: NodeConfig): Promise<boolean> {
  if ((await readDamageMarker(ports.disk, META_DIRECTORY)) !== undefined) return false;
  await using scope = new Scope();
  try {
    const engine = scope.own(await engines.open(ENGINE_DIRECTORY));
    const store = new Store({ engine, kernels: ports.kernels, clock: ports.clock });
    await store.durable.load();
    return TabletMaps.from(store.directory).hasOnlyReplica(nodeIdOf(config.id));
  } catch (error) {
    if (!hasCode(error, "DATA_CORRUPT")) throw error;
    return false;
  }
}

/** Reads the retained state if no leader has sent a newer one since an earlier loss of the log. */
async function checkpointedConfiguration(ports: Ports, engines: EngineOpener): Promise<Configuration | undefined> {
  if ((await readDamageMarker(ports.disk, META_DIRECTORY)) !== undefined) return undefined;
  await using scope = new Scope();
  try {
    for (const paths of await findStates(ports.disk)) {
      if (!(await hasFiles(ports.disk, paths.meta))) continue;
      const engine = scope.own(await engines.open(paths.meta));
      const meta = await new Store({ engine, kernels: ports.kernels, clock: ports.clock }).durable.load();
      if (meta !== undefined) return startOfMeta(meta).configuration;
    }
  } catch (error) {
    if (!hasCode(error, "DATA_CORRUPT")) throw error;
  }
  return undefined;
}

function readinessOf({ ports, peers }: NodeRuntime, meta: MetaGroup, keyspace: Keyspace, files: NodeFiles): Readiness {
  return new Readiness({
    clock: ports.clock,
    meta,
    nodes: () => files.placement.allNodes,
    isReachable: (node) => node === meta.nodeId || peers.isConnected(node),
    tablets: () => keyspace.descriptors,
    damagedReplicas: () => [...keyspace.replicas].filter(({ group }) => group.status().damaged).length,
    copiesNeeded: () => files.placement.copiesNeeded,
  });
}

function membersWithAlarm(store: Store, type: number): readonly number[] {
  if (!store.isComplete || store.alarms.length === 0) return [];
  return store.alarms.filter(({ alarm }) => alarm === type).map(({ memberId }) => Number(memberId));
}

const damageOf = (store: Store): DamageSource => ({
  get damage() {
    return store.damage;
  },
  onDamage: (damaged) => store.listen({ published: () => undefined, replaced: () => undefined, damaged }),
});

function compactionMode(config: AutoCompaction): AutoCompactionMode {
  switch (config.mode) {
    case "off":
      return { type: "off" };
    case "revision":
      return { type: "revision", retention: config.keep };
    case "periodic":
      return { type: "periodic", retentionMs: config.keep };
  }
}
