/**
 * The resources that all groups of a node share: the data directory, the write-ahead log, and the connections to other
 * nodes. The same code runs on Node.js and in the simulator, because it reaches the outside only through `ports`.
 *
 * node/failure-ends-waits. A node that has failed leaves the cluster at once, as if it had crashed, and its pending
 *     requests fail. So closing it waits for no work that needs its disk or a quorum.
 */
import { assert } from "../base/assert.ts";
import { Deferred } from "../base/deferred.ts";
import { AlthingError, hasCode, isCoreError, messageOf } from "../base/errors.ts";
import { type GroupId, isReplacement, META_GROUP, type NodeId, nodeId } from "../base/ids.ts";
import { Scope } from "../base/scope.ts";
import { type FeatureGates, supportedVersions } from "../config/cluster-version.ts";
import { COMMAND_BYTES_MAX, type Limits } from "../config/limits.ts";
import { checkNodeConfig, type NodeConfig } from "../config/node-config.ts";
import { type Configuration, decodeConfiguration, hasOnlyState, mayLead } from "../consensus/contract/configuration.ts";
import type { CoreFactory } from "../consensus/contract/core.ts";
import { withVoterLimit } from "../consensus/contract/learners.ts";
import { type LogRecord, RecordKind } from "../consensus/contract/record.ts";
import { paxosWith, recoverPaxos } from "../consensus/paxos/core-factory.ts";
import { formatQuorums } from "../consensus/quorum/spec-text.ts";
import { recoverRaft } from "../consensus/raft/raft.ts";
import { AcceptorGroup } from "../group/acceptor-group.ts";
import { AwakeGroups } from "../group/awake-groups.ts";
import { Group } from "../group/group.ts";
import type { MemberSpace, RecoveryOptions } from "../group/group-options.ts";
import type { GroupHandle } from "../group/handle.ts";
import { ignoreOperatingError } from "../group/ignore-operating-error.ts";
import { type Lag, LagMonitor } from "../group/lag-monitor.ts";
import { Pace } from "../group/pace.ts";
import { Peers } from "../group/peers/peers.ts";
import type { StateMachine } from "../group/state-machine.ts";
import { BackgroundTask, type StepResult } from "../ports/background-task.ts";
import { sleep } from "../ports/clock.ts";
import type { Ports } from "../ports/ports.ts";
import { type RuntimeLog, VolatileLog } from "../storage/wal/volatile-log.ts";
import { Wal } from "../storage/wal/wal.ts";
import type { WalDamage, WalRecovery } from "../storage/wal/write-ahead-log.ts";
import { bootstrapMember } from "./bootstrap.ts";
import { type Identity, type Owner, openDataDirectory, renewIncarnation, StoredIdentity } from "./data-directory.ts";
import { COPY_ADVICE, OriginRecord } from "./directory-origin.ts";
import { GroupHost } from "./group-host.ts";
import { FIRST_HOSTED_LOG, GroupRegistry } from "./group-registry.ts";
import { currentPaths, retainCheckpoint, retainedCheckpoint } from "./retained-state.ts";
import { stopOnFailedSync } from "./stop-on-failed-sync.ts";
import { VersionFloor } from "./version-floor.ts";
import { requireNotOutdated, Watermarks } from "./watermarks.ts";

const FULL_RETRY_MS = 1_000;
const RETAINED_CHECK_MS = 1_000;
const EMPTY_LOG_POLL_MS = 10;
const WAL_DIRECTORY = currentPaths.wal;
const RETAINED =
  "the node rejoins, and retains its data until then; if most nodes report this, stop them and run `althing recover`";
const cores: Readonly<Record<NodeConfig["consensus"], CoreFactory>> = { raft: recoverRaft, paxos: recoverPaxos };

type OpenGroup = Pick<GroupHandle<unknown, never, unknown>, "status" | "onChange" | "applied" | "abstains"> & {
  halt(): void;
};

/** The use of a data directory. Neither use can read the data of the other. */
export type DirectoryUse = "cluster-node" | "program-group";
type Use = { readonly holds: DirectoryUse; readonly stores: NodeStores | undefined };

/** The state that a node stores beside its log. The methods are called only after a loss of the log. */
export interface NodeStores {
  hasOnlyReplica(): Promise<boolean>;
  /** In the meta group's last checkpoint. Undefined if there is none, or it is damaged. */
  configuration(): Promise<Configuration | undefined>;
  /** As `retainState`. What it leaves of the log is deleted afterwards. */
  retain(): Promise<void>;
  /** retained-state/move-resumes */
  completeMove(): Promise<void>;
}

export class NodeRuntime {
  readonly ports: Ports;
  /** For background tasks that sync files and do not call `fail` themselves (node/failed-sync-stops). */
  readonly taskPorts: Ports;
  readonly config: NodeConfig;
  readonly peers: Peers;
  readonly wal: RuntimeLog;
  readonly floor: VersionFloor;
  /** Groups that are created and destroyed while the node runs. */
  readonly host: GroupHost;
  /** Resolves with the reason when the node cannot continue. The owner then closes it. */
  readonly failed: Promise<unknown>;
  /** For the meta group and for the hosted groups. Set by the owner once it can read the members' alarms. */
  readonly space: { meta?: () => MemberSpace | undefined; hosted?: MemberSpace } = {};
  /** The reasons that were reported already. */
  readonly #reasons = new Set<string>();
  readonly #failed: Deferred<unknown>;
  readonly #damage: WalRecovery["damage"];
  /** The log records of groups that are not open yet. Removed on opening, as they keep whole segments in memory. */
  readonly #records: Map<GroupId, readonly LogRecord[]>;
  readonly #groups: OpenGroup[];
  readonly #scope: Scope;
  /** False if the node has lost its log. Then another member must add it again (data-directory/new-incarnation). */
  readonly #hasIntactLog: boolean;
  readonly #identity: StoredIdentity;
  readonly #origin: OriginRecord;
  readonly #lag: Lag;
  readonly #pace: Pace;
  readonly #awake: AwakeGroups;
  #marking: Promise<void> | undefined;
  #closing = false;

  private constructor(
    ports: Ports,
    config: NodeConfig,
    parts: {
      identity: StoredIdentity;
      origin: OriginRecord;
      floor: VersionFloor;
      peers: Peers;
      lag: Lag;
      pace: Pace;
      wal: RuntimeLog;
      recovery: WalRecovery;
      registry: GroupRegistry;
      hasIntactLog: boolean;
      groups: OpenGroup[];
      scope: Scope;
    },
  ) {
    this.ports = ports;
    this.taskPorts = { ...ports, disk: stopOnFailedSync(ports.disk, (error) => this.fail(error)) };
    this.config = config;
    this.#identity = parts.identity;
    this.#origin = parts.origin;
    this.#hasIntactLog = parts.hasIntactLog;
    this.peers = parts.peers;
    this.#lag = parts.lag;
    this.#pace = parts.pace;
    this.#awake = new AwakeGroups(ports.clock, {
      countMax: config.limits.awakeGroupsMax,
      heartbeatMs: config.timings.heartbeatMs,
    });
    this.wal = parts.wal;
    this.#damage = parts.recovery.damage;
    this.#records = new Map(parts.recovery.groups);
    this.#groups = parts.groups;
    this.#scope = parts.scope;
    this.#failed = new Deferred();
    this.failed = this.#failed.promise;
    void this.failed.then(() => this.#halt()); // not in `fail`, whose caller may be in the middle of a step
    this.floor = parts.floor;
    void parts.floor.failed.then((error) => this.fail(error));
    this.host = new GroupHost({
      ports,
      wal: parts.wal,
      peers: parts.peers,
      registry: parts.registry,
      awake: this.#awake,
      foundLogs: [...this.#records.keys()],
      settings: (group, directory) => {
        assert(config.acceptor !== true, "an acceptor has no state machine", { group });
        return { ...this.#settings(group, directory, cores[config.consensus]), limits: hostedLimits(config.limits) };
      },
      records: (log) => this.#takeRecords(log),
      damage: (log) => this.#damageOf(log),
      hasLostLog: !parts.hasIntactLog,
      joined: () => this.#markJoined(),
      fail: (error) => this.fail(error),
    });
    parts.peers.onUnknown = (group, from) => this.host.unknownFrame(group, from);
  }

  /** Fails with CONFIG_INVALID, the errors of `openDataDirectory`, ADDRESS_IN_USE, DISK_FULL, DISK_FAILED. */
  static async open(
    ports: Ports,
    config: NodeConfig,
    holds: DirectoryUse = "cluster-node",
    stores?: NodeStores,
  ): Promise<NodeRuntime> {
    checkNodeConfig(config);
    const scope = new Scope();
    try {
      return await NodeRuntime.#openIn(scope, ports, config, { holds, stores });
    } catch (error) {
      // A disk that cannot open a file cannot close one either; the first error is more informative.
      await scope.close().catch(() => undefined);
      throw error;
    }
  }

  static async #openIn(scope: Scope, ports: Ports, config: NodeConfig, use: Use): Promise<NodeRuntime> {
    const { holds, stores } = use;
    const supported = { ...supportedVersions, max: config.clusterVersionMax ?? supportedVersions.max };
    const owner: Owner = {
      nodeId: config.id,
      cluster: config.cluster,
      consensus: config.consensus,
      ...(config.acceptor === true ? { acceptor: true } : {}),
      ...(holds === "program-group" ? { programGroup: true } : {}),
    };
    const opened = await openDataDirectory(ports, owner, supported);
    scope.own(opened.lock);
    await requireNotOutdated(ports.disk);
    const origin = await OriginRecord.open(ports.disk);
    if (origin.isCopy) ports.observer.observe({ type: "directory-copied", level: "warn", why: COPY_ADVICE });
    let { identity } = opened;
    if (isReplacement(identity.incarnation)) await stores?.completeMove();
    let { wal, recovery } = await openWal(ports, config, identity);
    const found = await openRegistry(ports, recovery);
    let { registry } = found;
    const loss = lossOf(recovery, identity) ?? lostStartOf(recovery, config) ?? found.loss;
    const hasIntactLog = loss === undefined;
    if (loss !== undefined) {
      const logged = newestConfiguration(recovery); // reads records, so the log must be open
      await wal.close();
      const alone = await isAlone(logged, config, identity, stores);
      if (alone || (await stores?.hasOnlyReplica()) === true) {
        const copy = alone ? "there is no other copy" : "it has the only replica of a tablet";
        throw new AlthingError(
          "GROUP_DAMAGED",
          `Cannot open the node: ${loss}, and ${copy}; nothing was changed, restore from a backup`,
        );
      }
      // Durable before anything is deleted: if a crash follows, what is left has no vote.
      identity = await renewIncarnation(ports, identity);
      const why = stores === undefined ? loss : `${loss}; ${RETAINED}`;
      ports.observer.observe({ type: "log-lost", level: "warn", node: config.id, why });
      await stores?.retain();
      for (const name of await ports.disk.list(WAL_DIRECTORY)) await ports.disk.remove(`${WAL_DIRECTORY}/${name}`);
      ({ wal, recovery } = await openWal(ports, config, identity));
      if (found.loss !== undefined) registry = await GroupRegistry.reset(ports);
      else if (registry.replicas.size > 0) await registry.forgetPromises();
    }
    scope.own(wal);
    await ports.disk.syncDirectory(""); // makes the directory entries durable
    const bootstrap = hasIntactLog ? bootstrapText(config) : undefined;
    const groups: OpenGroup[] = [];
    const stored = scope.own(new StoredIdentity(ports.disk, identity));
    const pace = new Pace(config.timings);
    const lag = scope.own(new LagMonitor(ports, config.timings.electionMs, pace));
    const floor = new VersionFloor(stored, supported);
    const watermarks = scope.own(await Watermarks.open(ports, { identity: stored, wal }));
    const peers = new Peers(ports, {
      floor,
      watermarks,
      clusterId: clusterId(config.cluster),
      clusterName: config.cluster,
      configuredAddress: (id) => config.initialMembers?.find((member) => member.id === id)?.address,
      nodeId: nodeId(config.id),
      incarnation: identity.incarnation,
      consensus: config.consensus,
      leaseMs: config.timings.leaseMs,
      enrolment: {
        key: identity.key,
        hasJoined: identity.joined,
        isFounder: bootstrap !== undefined,
        keep: (key) => stored.storeKey(key),
      },
      removed: identity.removed,
      usesRelays: config.usesRelays ?? true,
      bootstrap: () => (groups.some(hasBootstrapped) ? undefined : bootstrap),
      heartbeats: { everyMs: 2 * config.timings.heartbeatMs, failAfterMs: 2 * config.timings.electionMs, lag, pace },
    });
    scope.own(peers);
    await peers.listen(config.peerListen);
    const parts = { identity: stored, origin, floor, peers, lag, pace, wal, recovery, registry, hasIntactLog, groups };
    const runtime = new NodeRuntime(ports, config, { ...parts, scope: scope.move() });
    for (const { failed } of [watermarks, stored]) void failed.then((error) => runtime.fail(error));
    void opened.lock.lost?.then((error) => runtime.fail(error));
    watermarks.reportTo(peers);
    const recording = origin.recordWhen(runtime.taskPorts, () => runtime.#hasOnlyCurrentReplicas());
    if (recording !== undefined) runtime.#scope.own(recording);
    try {
      await runtime.host.removeLeftovers();
    } catch (error) {
      await runtime.close().catch(ignoreOperatingError); // the first error is more informative
      throw error;
    }
    return runtime;
  }

  get identity(): Identity {
    return this.#identity.current;
  }

  /** Lets the node rest while it is idle (`group/pace.ts`), once the cluster version allows it. */
  allowRest(gates: FeatureGates): void {
    this.#pace.isAllowed = () => gates.isActive("resting");
  }

  /** Makes `peers.removed` durable. Fails with DISK_FULL, DISK_FAILED. */
  async storeRemoved(): Promise<void> {
    await this.#identity.storeRemoved(new Map(this.peers.removed));
  }

  /** removal-recorder/last-voter. Fails with DISK_FULL, DISK_FAILED. */
  async storeLastVoter(isLastVoter: boolean): Promise<void> {
    await this.#identity.storeLastVoter(isLastVoter);
  }

  /** Whether no other node may have a copy, as far as that is known without an open group. */
  get mayBeAlone(): boolean {
    return mayBeAlone(this.config, this.identity);
  }

  get nodeId(): NodeId {
    return nodeId(this.config.id);
  }

  /** Opens a group on this node. `directory` is for its checkpoints and for snapshots that it receives. */
  async openGroup<Result, Query, QueryResult>(
    group: GroupId,
    options: {
      readonly directory: string;
      readonly machine: StateMachine<Result, Query, QueryResult>;
      /** Another core of the configured consensus engine, for example with other quorums. */
      readonly core?: CoreFactory;
      /** learners/voter-limit. Default: no limit. */
      readonly votersMax?: number;
      /** As in `GroupSettings`. */
      readonly lazyMs?: number;
      /** transfer/install-repeatable. If this fails with DISK_FULL, the caller retries with a new machine. */
      readonly restoresInPlace?: boolean;
    },
  ): Promise<Group<Result, Query, QueryResult>> {
    assert(this.config.acceptor !== true, "an acceptor has no state machine", { group });
    const { directory, machine, votersMax, lazyMs, restoresInPlace } = options;
    const settings = this.#settings(group, directory, options.core ?? cores[this.config.consensus]);
    // A checkpoint is older than what the lost log had acknowledged, so the node gets the state from the other members.
    const { disk } = this.taskPorts;
    if (!this.#hasIntactLog) await retainCheckpoint(disk, directory);
    const retained = isReplacement(this.identity.incarnation) ? await retainedCheckpoint(disk, directory) : undefined;
    const bootstrap = settings.bootstrap && withVoterLimit(settings.bootstrap, votersMax);
    const own = { machine, bootstrap, votersMax, lazyMs, restoresInPlace };
    const opened = await Group.open(this.ports, { ...settings, ...own });
    this.#opened(group, opened);
    if (group === META_GROUP) this.#pace.isIdle = () => this.#awake.isEmpty && opened.isResting;
    if (retained !== undefined) {
      const step = async (): Promise<StepResult> => {
        if (opened.leader === undefined || opened.applied === 0) return "idle"; // retained-state/until-confirmed
        await disk.remove(retained);
        return "done";
      };
      this.#scope.own(new BackgroundTask(this.ports, { name: "retained-state", intervalMs: RETAINED_CHECK_MS, step }));
    }
    return opened;
  }

  /** Opens a group on an acceptor: it has the group's log, and no state. */
  openAcceptor<Result, Query, QueryResult>(
    group: GroupId,
    options: { readonly directory: string },
  ): AcceptorGroup<Result, Query, QueryResult> {
    assert(this.config.acceptor === true, "set up as an acceptor", { group });
    const settings = this.#settings(group, options.directory, paxosWith({ logOnly: true }));
    const opened = AcceptorGroup.open<Result, Query, QueryResult>(this.ports, settings);
    this.#opened(group, opened);
    return opened;
  }

  #settings(group: GroupId, directory: string, core: CoreFactory): RecoveryOptions {
    const { config } = this;
    return {
      group,
      directory,
      nodeId: this.nodeId,
      incarnation: this.identity.incarnation,
      core,
      wal: this.wal,
      records: this.#records.get(group) ?? [],
      damage: this.#damageOf(group),
      peers: this.peers,
      lag: this.#lag,
      pace: group === META_GROUP ? this.#pace : undefined,
      bootstrap: this.#bootstrap(),
      self: {
        name: config.name,
        clientUrls: config.clientUrls,
        ...(config.peerAddress === undefined ? {} : { peerAddress: config.peerAddress }),
      },
      // An acceptor serves no reads, so it cannot tell when it has caught up.
      isCopy: this.#origin.isCopy && config.acceptor !== true,
      priority: config.priority,
      limits: config.limits,
      timings: config.timings,
      snapshotBytesPerSecond: config.snapshotBytesPerSecond,
      sessionsMax: config.sessionsMax,
      space: group === META_GROUP ? () => this.space.meta?.() : () => this.space.hosted,
      fatal: (error) => this.fail(error),
    };
  }

  /** origin/until-current */
  #hasOnlyCurrentReplicas(): boolean {
    const hosted = this.host.groups.map((group) => this.host.opened(group));
    return (
      this.#groups.length > 0 && [...this.#groups, ...hosted].every((one) => one !== undefined && one.abstains !== true)
    );
  }

  #takeRecords(log: GroupId): readonly LogRecord[] {
    const records = this.#records.get(log) ?? [];
    this.#records.delete(log);
    return records;
  }

  #damageOf(log: GroupId): readonly WalDamage[] {
    return this.#damage.filter((d) => d.record === undefined || d.record.group === log);
  }

  #opened(group: GroupId, opened: OpenGroup): void {
    // Not earlier: with a damaged store the group is opened twice, and needs its promises each time.
    this.#records.delete(group);
    this.#groups.push(opened);
    const stop = opened.onChange(() => {
      if (opened.applied === 0) return;
      stop();
      this.#markJoined();
    });
  }

  #markJoined(): void {
    if (this.identity.joined || this.#marking !== undefined) return;
    this.#marking = this.#keepMarking().catch((error: unknown) => this.fail(error));
  }

  /**
   * Waits for a durable record: a snapshot can come first, and after a crash the empty log would count as lost. Retries
   * while the disk is full: nothing depends on the mark before the log is lost.
   */
  async #keepMarking(): Promise<void> {
    while (!this.#closing && this.wal.watermark === 0) await sleep(this.ports.clock, EMPTY_LOG_POLL_MS);
    while (!this.#closing) {
      try {
        return await this.#identity.markJoined();
      } catch (error) {
        if (!hasCode(error, "DISK_FULL")) throw error;
      }
      await sleep(this.ports.clock, FULL_RETRY_MS);
    }
  }

  /** Reports that the node cannot continue, once per reason. Components that still work detect it on their own. */
  fail(error: unknown): void {
    const why = messageOf(error);
    const code = isCoreError(error) ? error.code : undefined;
    if (!this.#reasons.has(why)) {
      this.#reasons.add(why);
      this.ports.observer.observe({ type: "node-failed", level: "error", node: this.config.id, why, code });
    }
    this.#failed.resolve(error);
  }

  /** node/failure-ends-waits */
  #halt(): void {
    for (const group of this.#groups) group.halt();
    this.host.halt();
    this.peers.close().catch(ignoreOperatingError);
  }

  async close(): Promise<void> {
    this.#closing = true;
    await this.#marking;
    try {
      await this.host.closeAll();
    } finally {
      await this.#scope.close();
    }
  }

  #bootstrap(): Configuration | undefined {
    const initial = this.config.initialMembers;
    if (initial === undefined || !this.#hasIntactLog) return undefined;
    const members = [...initial].sort((a, b) => a.id - b.id).map(bootstrapMember);
    const { quorums } = this.config;
    if (quorums === undefined || quorums.type === "majority") return { members, outgoing: [] };
    return { members, outgoing: [], quorums };
  }
}

/** A tablet's commands come from the gateways of all nodes, which have applied their own limits, and from merges. */
function hostedLimits(limits: Limits): Limits {
  return { ...limits, requestBytesMax: COMMAND_BYTES_MAX };
}

/**
 * Describes the new cluster in the settings as a string that initial members compare (peers/same-bootstrap).
 * Undefined: the node is to be added to a cluster.
 */
function bootstrapText({ initialMembers, quorums = { type: "majority" } }: NodeConfig): string | undefined {
  if (initialMembers === undefined) return undefined;
  const ids = initialMembers.map((m) => m.id).sort((a, b) => a - b);
  const acceptors = ids.filter((id) => initialMembers.find((m) => m.id === id)?.acceptor === true);
  const kinds = acceptors.length === 0 ? "" : ` of whom ${acceptors.join(",")} accept only`;
  return `members ${ids.join(",")}${kinds} with quorums ${formatQuorums(quorums)}`;
}

/** The group has a committed configuration that lists data directories, so the settings no longer matter. */
function hasBootstrapped(group: OpenGroup): boolean {
  const { configuration, configurationIndex, commit } = group.status();
  return configurationIndex <= commit && configuration.members.some((m) => m.incarnation !== 0);
}

async function openWal(
  ports: Ports,
  config: NodeConfig,
  identity: Identity,
): Promise<{ wal: RuntimeLog; recovery: WalRecovery }> {
  return await (ports.disk.isVolatile === true ? VolatileLog : Wal).open(ports, {
    directory: WAL_DIRECTORY,
    salt: identity.walSalt,
    segmentBytes: config.walSegmentBytes,
    diskReserveBytes: config.limits.diskReserveBytes,
  });
}

/**
 * Opens the list of groups that were created at run time. Without it the log's records cannot be mapped to groups, so
 * its loss counts as the loss of the log (data-directory/new-incarnation). The list is written before the log has any
 * record of a new group (group-host/registry-first). So if the log has more groups than the list, the list was lost.
 */
async function openRegistry(
  ports: Ports,
  recovery: WalRecovery,
): Promise<{ readonly registry: GroupRegistry; readonly loss: string | undefined }> {
  let registry: GroupRegistry;
  try {
    registry = await GroupRegistry.open(ports);
  } catch (error) {
    if (!hasCode(error, "DATA_CORRUPT")) throw error;
    return { registry: GroupRegistry.empty(ports), loss: "its list of groups (the file groups) is damaged" };
  }
  const isBehind = [...recovery.groups.keys()].some((log) => log >= registry.nextLog && log >= FIRST_HOSTED_LOG);
  return { registry, loss: isBehind ? "its list of groups (the file groups) is missing" : undefined };
}

/**
 * The reason why this log can no longer be used, if there is one (data-directory/new-incarnation). Damage that
 * identifies no record may have destroyed a vote or a promise of any term; and if a file was truncated, it is unknown
 * how much was acknowledged.
 */
function lossOf(recovery: WalRecovery, identity: Identity): string | undefined {
  const isEmpty = recovery.groups.size === 0 && recovery.damage.length === 0;
  if (isEmpty)
    return identity.joined ? "it was a member of a cluster, and its log (the directory wal) is missing" : undefined;
  const nameless = recovery.damage.find((damage) => damage.record === undefined);
  return nameless === undefined
    ? undefined
    : `its log is damaged, and it is unknown which records are lost (${nameless.segment})`;
}

/** An acceptor has only its log. If the record of the log's start is damaged, it is unknown what is missing. */
function lostStartOf(recovery: WalRecovery, { acceptor = false }: NodeConfig): string | undefined {
  const lost = acceptor && recovery.damage.some(({ record }) => record?.kind === RecordKind.start);
  return lost ? "the record that says where its log begins is damaged" : undefined;
}

const hasConfiguration = (kind: RecordKind): boolean =>
  kind === RecordKind.configuration || kind === RecordKind.acceptedConfiguration || kind === RecordKind.start;

const mayBeAlone = ({ initialMembers }: NodeConfig, { isLastVoter }: Identity): boolean =>
  isLastVoter === true || initialMembers?.length === 1;

function newestConfiguration(recovery: WalRecovery): Configuration | undefined {
  let newest: Configuration | undefined;
  for (const record of recovery.groups.get(META_GROUP) ?? []) {
    if (!hasConfiguration(record.kind)) continue;
    if (record.body.length > 0) newest = decodeConfiguration(record.body);
  }
  return newest;
}

/** True if no other voter has the state. A damaged log may have lost the configuration that removed the others. */
async function isAlone(
  logged: Configuration | undefined,
  config: NodeConfig,
  identity: Identity,
  stores: NodeStores | undefined,
): Promise<boolean> {
  if (identity.isLastVoter === true) return true;
  if (logged !== undefined) return hasOnlyState(logged, nodeId(config.id));
  if (!mayBeAlone(config, identity)) return false;
  // The node began alone. Its checkpoint shows whether the cluster has grown, but may predate a removal.
  const saved = await stores?.configuration();
  const isOtherCopy = (id: NodeId): boolean => id !== config.id && identity.removed?.has(id) !== true;
  return saved?.members.some(({ id }) => isOtherCopy(id) && mayLead(saved, id)) !== true;
}

/** A number for the cluster's name: 48 bits of FNV-1a. It keeps nodes of different clusters apart and is no secret. */
export function clusterId(name: string): number {
  let high = 0x811c_9dc5;
  let low = 0x01b3_84e7;
  for (let i = 0; i < name.length; i++) {
    high = Math.imul(high ^ name.charCodeAt(i), 0x0100_0193) >>> 0;
    low = Math.imul(low ^ (name.charCodeAt(i) + i), 0x0100_0193) >>> 0;
  }
  return 1 + high * 0x1_0000 + (low & 0xffff);
}
