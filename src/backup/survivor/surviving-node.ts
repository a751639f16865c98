/**
 * Reads the data directory of a stopped node whose cluster has permanently lost its majority, for `althing recover`.
 * Owns    the state of each group: its checkpoint, with the tail of its log applied in memory.
 * Leaves  creating a new cluster from that state to `backup/recovered-node.ts`.
 * Source  the plan that `cockroach debug recover` builds from surviving replicas; etcd's `--force-new-cluster`.
 *
 * recover/source-unmodified. The directory is not modified, because it may be the only copy. The one exception is the
 *     repair of a torn log tail, which every start performs.
 * recover/tail-in-memory. It is unknown whether the last entries of a log were committed. They are applied in memory
 *     only, because the node may still have to rejoin its old cluster if the other nodes return.
 * recover/retained-state. A node that has lost its log may have two states (`node/retained-state.ts`). A group is read
 *     from the one whose log ends later: a leader may have sent the node a newer state, or only a part of its log.
 *     The older state of a tablet is still read for keys that no other tablet has. They were split off since, and no
 *     leader has sent the node the new tablet. The same holds if the node has destroyed the newer state.
 * recover/snapshot-first. A node that stopped while it installed a snapshot of the meta group has that state only in
 *     the snapshot's file (transfer/install-repeatable). Installing it would modify the directory, so it is rejected.
 */
import { AlthingError } from "../../base/errors.ts";
import { type GroupId, type LogIndex, logIndex, META_GROUP, nodeId, term } from "../../base/ids.ts";
import { Scope } from "../../base/scope.ts";
import { type ConsensusEngine, nodeDefaults } from "../../config/node-config.ts";
import { EMPTY_CONFIGURATION, findMember, type Member } from "../../consensus/contract/configuration.ts";
import type { LogStart } from "../../consensus/contract/core.ts";
import { RecordKind } from "../../consensus/contract/record.ts";
import type { SurvivingLog, SurvivingLogReader } from "../../consensus/contract/surviving-log.ts";
import { survivingPaxosLog } from "../../consensus/paxos/surviving-log.ts";
import { survivingRaftLog } from "../../consensus/raft/surviving-log.ts";
import { Store } from "../../coordination/store/store.ts";
import { findDamage } from "../../group/recovery.ts";
import { GroupReplica } from "../../group/replica.ts";
import { hasCompleteSnapshot } from "../../group/snapshots/snapshot-transfer.ts";
import type { StateMachine } from "../../group/state-machine.ts";
import { branchOf } from "../../keyspace/branch-ids.ts";
import { openWithoutConversion } from "../../keyspace/format-14.ts";
import { EVERY_KEY, intersectRanges, type KeyRange } from "../../keyspace/key-range.ts";
import { SharedEngine } from "../../keyspace/shared-engine.ts";
import { MAIN_BRANCH } from "../../keyspace/tablet-descriptor.ts";
import { TabletMap } from "../../keyspace/tablet-map.ts";
import { type Identity, openStoppedDirectory } from "../../node/data-directory.ts";
import { NO_PROMISES, type ReplicaRecord, readReplicas } from "../../node/group-registry.ts";
import { currentPaths, findStates, hasFiles, type StatePaths } from "../../node/retained-state.ts";
import { readDamageMarker } from "../../node/store-damage.ts";
import type { Ports } from "../../ports/ports.ts";
import type { EngineOpener } from "../../storage/engine/engine.ts";
import { Wal } from "../../storage/wal/wal.ts";
import type { WalRecovery } from "../../storage/wal/write-ahead-log.ts";
import { TabletMachine } from "../../txn/tablet/tablet-machine.ts";
import { noChildren } from "../first-checkpoint-meta.ts";
import { missingRanges, SurvivingKeyspace, type SurvivingState } from "./surviving-keyspace.ts";
import { SurvivingTablet } from "./surviving-tablet.ts";

const readers: Readonly<Record<ConsensusEngine, SurvivingLogReader>> = {
  raft: survivingRaftLog,
  paxos: survivingPaxosLog,
};

export interface SurvivingGroup {
  readonly group: GroupId;
  /** The key range of a tablet. Undefined for the meta group. */
  readonly range: KeyRange | undefined;
  /** Entries up to this index are known to be committed. */
  readonly committed: LogIndex;
  /** The last entry on this node. It and all earlier entries are applied. */
  readonly last: LogIndex;
  /** The node has lost entries that it had acknowledged. */
  readonly isDamaged: boolean;
  /** False if the node was demoted or removed. Other nodes may then have much newer data. */
  readonly isVoter: boolean;
}

export interface SurvivingNode {
  readonly identity: Identity;
  /** The members of the old cluster, as far as this node knows. */
  readonly members: readonly Member[];
  /** This node's entry in the old member list, if there is one. */
  readonly self: Member | undefined;
  readonly store: Store;
  readonly keyspace: SurvivingKeyspace;
  /** The key ranges for which this node has no tablet. Their values are lost. */
  readonly lostKeys: readonly KeyRange[];
  /** Some keys are read from a retained tablet that has moved off the node since. They may be arbitrarily old. */
  readonly hasMovedKeys: boolean;
  /** The node has tablets of branches, which are not recovered. */
  readonly hasBranches: boolean;
  /** The meta group first, then the tablets ordered by id. */
  readonly groups: readonly SurvivingGroup[];
  /** The size of all data in the engines. A copy needs about as much, or less. */
  readonly usedBytes: number;
  close(): Promise<void>;
}

/**
 * Returns undefined if the directory is not a data directory. Fails with DATA_LOCKED, DATA_OLDER, DATA_NEWER,
 * DATA_CORRUPT, DISK_FAILED, or DATA_FOREIGN if the node stored no cluster data.
 */
export async function openSurvivingNode(ports: Ports, engines: EngineOpener): Promise<SurvivingNode | undefined> {
  await using scope = new Scope();
  const directory = await openStoppedDirectory(ports.disk);
  if (directory === undefined) return undefined;
  scope.own(directory.lock);
  const { identity } = directory;
  requireData(identity);
  for (const name of ["meta", "tablets"]) {
    const mark = await readDamageMarker(ports.disk, name);
    if (mark !== undefined) throw mark.damage;
  }
  await requireInstalled(ports);
  const sources: Source[] = [];
  for (const paths of await findStates(ports.disk))
    sources.push(await openSource(scope, { ports, engines, identity }, paths));
  // recover/retained-state
  const source = sources.reduce((newest, one) => (one.meta.found.last > newest.meta.found.last ? one : newest));
  const { store, meta } = source;
  const states: FoundTablet[] = [];
  let { usedBytes } = source;
  let hasBranches = false;
  for (const { node, replicas, tabletsDirectory } of sources) {
    if (!(await hasFiles(ports.disk, tabletsDirectory))) continue;
    const engine = scope.own(await engines.open(tabletsDirectory));
    usedBytes += engine.size().usedBytes;
    const share = new SharedEngine(engine);
    for (const { tablet } of share.tablets()) {
      hasBranches ||= branchOf(tablet) !== MAIN_BRANCH;
      if (branchOf(tablet) !== MAIN_BRANCH) continue; // a recovery has no branches, like a restore
      const replica = replicas?.get(tablet);
      if (replica?.type === "destroyed") continue; // only its rows are left
      const isOutdated = sources[0]?.replicas?.get(tablet)?.type === "destroyed";
      const options = { tablet, range: EVERY_KEY, sharedEngine: share, kernels: ports.kernels, clock: ports.clock };
      const surviving = new SurvivingTablet(openWithoutConversion(engine, options));
      const machine = new TabletMachine({ store: surviving, children: noChildren });
      const { range } = surviving;
      const { found } = await readGroup(node, machine, { group: tablet, log: replica?.log, range });
      const hasPromises = replica !== undefined && replica.promises !== NO_PROMISES;
      // Without the registry, the entries after the checkpoint cannot be found.
      const isDamaged = found.isDamaged || hasPromises || replicas === undefined;
      states.push({
        tablet,
        state: surviving.store,
        isOutdated,
        found: { ...found, range: surviving.range, isDamaged },
      });
    }
  }
  const tablets = chooseStates(states).sort((a, b) => a.tablet - b.tablet);
  const groups = [meta.found, ...tablets.map(({ found }) => found)];
  const keyspace = new SurvivingKeyspace(tablets);
  const { members } = meta.log.configuration;
  const self = members.find(({ id }) => id === identity.nodeId);
  const hasKeyspace = groups.length > 1 || TabletMap.from(store.directory).isBootstrapped;
  const lostKeys = hasKeyspace ? keyspace.missing : [];
  const hasMovedKeys = tablets.some(({ isOutdated }) => isOutdated);
  const opened = scope.move();
  const close = (): Promise<void> => opened.close();
  return { identity, members, self, store, keyspace, lostKeys, hasMovedKeys, hasBranches, groups, usedBytes, close };
}

interface FoundTablet extends SurvivingState {
  readonly found: SurvivingGroup;
  /** The node has destroyed a later replica. */
  readonly isOutdated: boolean;
}

/** recover/retained-state */
function chooseStates(states: readonly FoundTablet[]): FoundTablet[] {
  const newest = new Map<GroupId, FoundTablet>();
  for (const one of states)
    if (!one.isOutdated && one.found.last > (newest.get(one.tablet)?.found.last ?? -1)) newest.set(one.tablet, one);
  const chosen = [...newest.values()];
  const older = states.filter((one) => newest.get(one.tablet) !== one);
  for (const missing of missingRanges(chosen)) {
    for (const one of older) {
      const within = intersectRanges(one.state.range, missing);
      if (within !== undefined)
        chosen.push({ ...one, within, found: { ...one.found, range: within, isDamaged: true } });
    }
  }
  return chosen;
}

interface LogSource extends Pick<Ports, "kernels"> {
  readonly identity: Identity;
  readonly recovery: WalRecovery;
  /** It was written under an earlier incarnation. */
  readonly isRetained: boolean;
}

interface Source {
  readonly node: LogSource;
  /** Undefined if the registry is lost. */
  readonly replicas: ReadonlyMap<GroupId, ReplicaRecord> | undefined;
  readonly store: Store;
  readonly meta: { readonly found: SurvivingGroup; readonly log: SurvivingLog };
  /** Of the meta group's engine. */
  readonly usedBytes: number;
  readonly tabletsDirectory: string;
}

/** Opens a log, and reads the meta group. */
async function openSource(
  scope: Scope,
  { ports, engines, identity }: { readonly ports: Ports; readonly engines: EngineOpener; readonly identity: Identity },
  paths: StatePaths,
): Promise<Source> {
  const { wal, recovery } = await Wal.open(ports, {
    directory: paths.wal,
    salt: identity.walSalt,
    segmentBytes: nodeDefaults.walSegmentBytes,
    diskReserveBytes: 0,
  });
  scope.own(wal);
  const node = { kernels: ports.kernels, identity, recovery, isRetained: paths !== currentPaths };
  const engine = scope.own(await engines.open(paths.meta));
  const store = new Store({ engine, kernels: ports.kernels, clock: ports.clock });
  const meta = await readGroup(node, store, { group: META_GROUP, log: META_GROUP, range: undefined });
  if (store.damage !== undefined) throw store.damage;
  const replicas = await readReplicas(ports, paths.groups);
  return { node, replicas, store, meta, usedBytes: engine.size().usedBytes, tabletsDirectory: paths.tablets };
}

interface GroupSource {
  readonly group: GroupId;
  /** The id under which the WAL stores the group's records. Undefined if it has none. */
  readonly log: GroupId | undefined;
  readonly range: KeyRange | undefined;
}

/** Loads the last checkpoint into the state machine, and applies the log entries after it. */
async function readGroup<Result, Query, Response>(
  { kernels, identity, recovery, isRetained }: LogSource,
  machine: StateMachine<Result, Query, Response>,
  { group, log: from, range }: GroupSource,
): Promise<{ readonly found: SurvivingGroup; readonly log: SurvivingLog }> {
  const { nodeId: id, incarnation, consensus, joined } = identity;
  const records = (from === undefined ? undefined : recovery.groups.get(from)) ?? [];
  const damage = recovery.damage.filter(({ record }) => record === undefined || record.group === from);
  const replica = new GroupReplica(machine);
  const meta = await machine.durable?.load();
  const start: LogStart = meta === undefined ? EMPTY_LOG : replica.restoreMeta(meta).start;
  const damagedUpTo = findDamage({ records, damage }, start);
  const recovered = { start, records: records.filter(({ kind }) => kind !== RecordKind.lostEntries), damagedUpTo };
  const log = readers[consensus](recovered, (bytes) => kernels.crc32(bytes));
  for (const entry of log.entries) replica.apply(entry);
  const member = findMember(log.configuration, nodeId(id));
  const isBound = isRetained || member?.incarnation === 0 || member?.incarnation === incarnation;
  const isLogLost = joined && recovery.groups.size === 0;
  const found: SurvivingGroup = {
    group,
    range,
    committed: log.committed,
    last: logIndex(start.index + log.entries.length),
    isDamaged: damagedUpTo !== undefined || isLogLost,
    isVoter: log.configuration.members.length === 0 || (member?.role === "voter" && isBound),
  };
  return { found, log };
}

/** Used if there is no checkpoint yet. The configuration is irrelevant, because no member is contacted. */
const EMPTY_LOG: LogStart = { index: logIndex(0), term: term(0), chain: 0, configuration: EMPTY_CONFIGURATION };

/** recover/snapshot-first */
async function requireInstalled(ports: Ports): Promise<void> {
  if (!(await hasCompleteSnapshot(ports, "meta"))) return;
  const why = "the node stopped while it installed a snapshot; nothing was changed";
  const next = "start the node once to complete that, or move meta/snapshot.in away to recover without its data";
  throw new AlthingError("DATA_CORRUPT", `Cannot read the meta group: ${why}; ${next}`);
}

function requireData({ acceptor, programGroup }: Identity): void {
  const what =
    acceptor === true
      ? "an acceptor, which stores the log and no data"
      : programGroup === true
        ? "an application's state machine, which only that application can read"
        : undefined;
  if (what === undefined) return;
  throw new AlthingError(
    "DATA_FOREIGN",
    `Cannot recover from this directory: it belongs to ${what}; nothing was changed`,
  );
}
