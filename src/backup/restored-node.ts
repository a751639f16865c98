/**
 * Writes the data directories of a new cluster, offline, from a backup or a surviving node (`recovered-node.ts`).
 *
 * The restored state replaces the first entry of the new log. Each directory gets a checkpoint at index 1, and a log
 * that starts after index 1. The chain hash of that entry is derived from the backup, so directories restored from
 * different files have different logs, and Raft detects this at the first append.
 *
 * restore/one-run. One run creates all directories, with one new cluster key, and each lists the incarnations of all
 *     others. A cluster therefore rejects a directory from another run. Otherwise a voter's directory could be replaced
 *     by a second restore of the same file, and that voter would forget writes that it had acknowledged (see
 *     members/bind-before-commands).
 * restore/kept-state. Keys keep their revisions and leases. Members, client sessions and alarms are removed. Timestamps
 *     start above every timestamp that the old cluster can have issued (`restoredBound`), and above this machine's
 *     clock.
 * restore/marked-joined. A directory is marked as joined before a node can run on it. A node that later finds an empty
 *     log there knows that it has lost its data, and does not mistake this for a first start.
 * restore/keeps-removed. The new cluster rejects the nodes that were removed from the old one, unless it has a member
 *     with that id, and does not reuse their ids. Their certificates are still valid if it has the old name and CA.
 * restore/no-stale-tablets. No tablet is declared without its data: only the users remain of the old tablet directory.
 * restore/same-state. All directories start with the same state. Random values, such as the cluster secret, are
 *     generated once.
 * restore/revision-bump. The new cluster continues at a revision that the old one never reached, and all earlier
 *     revisions count as compacted, as with etcd's `--bump-revision --mark-compacted`. The revision follows the clock,
 *     so it also exceeds those of clusters from earlier restores (design/storage.md#restores).
 *
 * Example of restore/revision-bump: the backup is at revision 100, the old cluster reached 120, and a client resumes
 * its watch at 121. If the new cluster continued at 101, the client would miss the new revisions 101 to 120, and never
 * learn that the old ones are gone. With restore/revision-bump its watch is cancelled as compacted, and it reads all
 * keys again.
 */
import { migrateKeys } from "../access/migrate-keys.ts";
import { SecretBox } from "../access/secret-box.ts";
import { assert } from "../base/assert.ts";
import { type Incarnation, logIndex, META_GROUP, type NodeId, nodeId, sessionId, term } from "../base/ids.ts";
import { Scope } from "../base/scope.ts";
import { timestamp } from "../base/timestamp.ts";
import { defaultLimits } from "../config/limits.ts";
import { type ConsensusEngine, type InitialMember, nodeDefaults } from "../config/node-config.ts";
import type { Configuration } from "../consensus/contract/configuration.ts";
import type { LogStart } from "../consensus/contract/core.ts";
import { META_VOTERS_MAX, withVoterLimit } from "../consensus/contract/learners.ts";
import { chainHash } from "../consensus/contract/record.ts";
import { startRecord } from "../consensus/contract/start-record.ts";
import { leavingMembers, markLeaving } from "../coordination/leaving-members.ts";
import { AlarmAction, AlarmRequest } from "../coordination/messages.ts";
import { readSnapshotFile } from "../coordination/snapshot-file.ts";
import { CommandTag, command, MemberIdRequest, TimestampsRestored } from "../coordination/store/command.ts";
import { Store } from "../coordination/store/store.ts";
import { type ClusterKey, generateClusterKey } from "../group/peers/cluster-key.ts";
import type { ApplyPoint } from "../group/state-machine.ts";
import { lmdbOpener } from "../host/lmdb/lmdb-engine.ts";
import { openNodePorts } from "../host/node-ports.ts";
import { type Identity, markJoined, openDataDirectory, storeKey } from "../node/data-directory.ts";
import { SlotPlacement } from "../node/files/blob-placement.ts";
import { holdChanges } from "../node/restore-hold.ts";
import { currentPaths } from "../node/retained-state.ts";
import { noopObserver } from "../ports/observer.ts";
import type { Ports } from "../ports/ports.ts";
import type { EngineOpener } from "../storage/engine/engine.ts";
import { Wal } from "../storage/wal/wal.ts";
import { firstCheckpointMeta } from "./first-checkpoint-meta.ts";
import type { KeyspaceRows, KeyspaceSize } from "./keyspace-rows.ts";
import { fillBlobs, type SavedBlobs } from "./restored-blobs.ts";
import { changeAll, clearDirectory, declareTablets, fillTablets } from "./restored-keyspace.ts";
import { RestoredSagas } from "./restored-sagas.ts";
import { RestoredSubscribers, type StoppedSubscribers } from "./restored-subscribers.ts";

/** The subdirectory in which `node/` stores the files of the meta group. */
const META_DIRECTORY = "meta";

/** restore/revision-bump. About a week of revisions in a busy cluster, as etcd's documentation advises. */
const REVISIONS_SKIPPED = 1_000_000_000;
/** restore/revision-bump. It assumes an average below 100,000 revisions per second. */
const MICROSECONDS_PER_REVISION = 10;
/** A clock before this time has not been set. */
const EARLIEST_US = Date.UTC(2020, 0) * 1_000;

/** restore/revision-bump. The fixed step is only for a wrong clock: a later restore could start below it. */
export function bumpedRevision(revision: number, wallUs: number): number {
  const byClock = Math.floor(wallUs / MICROSECONDS_PER_REVISION);
  return wallUs >= EARLIEST_US && byClock > revision ? byClock : revision + REVISIONS_SKIPPED;
}

const FIRST = { index: logIndex(1), term: term(1) };

export interface RestoredMember extends InitialMember {
  /** The absolute path of the data directory to create. It must be missing or empty. */
  readonly directory: string;
}

/** The initial state of the new cluster. Each part is read once per data directory. */
export interface ClusterContent {
  snapshot(): AsyncIterable<Uint8Array>;
  /** Undefined if there is no copy of the keyspace. */
  readonly rows: KeyspaceRows | undefined;
  /** The contents of the files that the keyspace references. Default: the caller copies them. */
  readonly blobs?: SavedBlobs | undefined;
}

/** The ports and engines of a data directory that is being created. */
export interface DirectorySite {
  readonly ports: Ports;
  readonly engines: EngineOpener;
}

export interface NewClusterPlan {
  readonly content: ClusterContent;
  /** Distinguishes logs that start with different contents, for example the SHA-256 of the backup. */
  readonly digest: Uint8Array;
  /** The size of the keyspace in `content`. Undefined if there is none. */
  readonly keyspace?: Pick<KeyspaceSize, "keys" | "cuts"> | undefined;
  readonly cluster: string;
  /** The consensus engine of the new cluster. Default: as in `nodeDefaults`. */
  readonly consensus?: ConsensusEngine;
  readonly members: readonly RestoredMember[];
  /** The secret of the old cluster. Without it the access keys of S3 clients do not work in the new one. */
  readonly oldSecret?: Uint8Array | undefined;
  /** Disables restore/revision-bump: old revisions stay readable, but watches may miss changes. Default false. */
  readonly keepRevisions?: boolean;
  /** restore/no-webhooks. Default false. */
  readonly omitsWebhooks?: boolean;
  /** restore-hold/until-released. Default false. */
  readonly isHeld?: boolean;
  /** Ids up to this one were used in the old cluster. New members get higher ones. */
  readonly usedIds?: number;
  /** Removed nodes in addition to those that `content` knows of (restore/keeps-removed). */
  readonly removed?: readonly NodeId[];
  /** Default: on this machine's disk, with LMDB. */
  readonly open?: (directory: string) => Promise<DirectorySite>;
  /** Called before and while a directory is written, with the keys read so far, and later the bytes of files. */
  readonly onProgress?: (member: RestoredMember, keys: number, fileBytes?: number) => void;
  readonly signal?: AbortSignal;
}

export interface Restored extends StoppedSubscribers {
  /** True if the old cluster had a keyspace that the backup does not contain. */
  readonly lacksKeyspace: boolean;
  /** The number of access keys that do not work in the new cluster. */
  readonly lostKeys: number;
}

/** Fails with errors of the content, the engine and the disk. Partial results are not removed. */
export async function createCluster(plan: NewClusterPlan): Promise<Restored> {
  await using scope = new Scope();
  const { open = openSite } = plan;
  let key: ClusterKey | undefined;
  const created: (DirectorySite & { readonly member: RestoredMember; readonly identity: Identity })[] = [];
  for (const member of plan.members) {
    const { ports, engines } = await open(member.directory);
    const { cluster, consensus = nodeDefaults.consensus } = plan;
    const { identity, lock } = await openDataDirectory(ports, { nodeId: member.id, cluster, consensus });
    scope.own(lock);
    key ??= generateClusterKey(ports.random);
    created.push({ member, ports, engines, identity: await storeKey(ports.disk, identity, key) }); // restore/one-run
  }
  assert(key !== undefined, "restore/one-run: the directories have a key before they have a state");
  const secrets = { from: plan.oldSecret, to: key.secret };
  const start: LogStart = {
    ...FIRST,
    chain: chainHash(0, FIRST.term, created[0]?.ports.kernels.crc32(plan.digest) ?? 0),
    // restore/one-run
    configuration: configurationOf(created.map(({ member, identity }) => ({ ...member, ...identity }))),
  };
  // One reading for all directories
  const wallUs = Math.max(0, Math.floor((created[0]?.ports.clock.wallMs() ?? 0) * 1_000));
  let lacksKeyspace = false;
  let lostKeys = 0;
  const subscribers = new RestoredSubscribers(plan);
  for (const { member, ports, engines, identity } of created) {
    plan.signal?.throwIfAborted();
    plan.onProgress?.(member, 0);
    const state = await restoreState({ ports, engines }, plan, { start, wallUs, member, secrets, subscribers });
    ({ lacksKeyspace, lostKeys } = state);
    await beginLog(ports, identity, metaStart(start));
    const removed = new Map(state.removed.map((id) => [id, FIRST.index]));
    await markJoined(ports.disk, removed.size === 0 ? identity : { ...identity, removed }); // restore/marked-joined
    await ports.disk.syncDirectory("");
  }
  return { lacksKeyspace, lostKeys, ...subscribers.stopped };
}

function configurationOf(members: readonly (InitialMember & { readonly incarnation: Incarnation })[]): Configuration {
  return {
    members: members
      .toSorted((a, b) => a.id - b.id)
      .map(({ id, incarnation, name, address, clientUrls }) => ({
        id: nodeId(id),
        incarnation,
        role: "voter" as const,
        promote: false,
        name,
        address,
        clientUrls,
      })),
    outgoing: [],
  };
}

/** In `start` all nodes are voters, as they are in their tablets. The meta group has a limit. */
function metaStart(start: LogStart): LogStart {
  return { ...start, configuration: withVoterLimit(start.configuration, META_VOTERS_MAX) };
}

async function openSite(directory: string): Promise<DirectorySite> {
  return { ports: await openNodePorts({ directory, observer: noopObserver }), engines: lmdbOpener(directory) };
}

interface RestorePoint {
  readonly start: LogStart;
  readonly wallUs: number;
  readonly member: RestoredMember;
  readonly secrets: { readonly from: Uint8Array | undefined; readonly to: Uint8Array };
  readonly subscribers: RestoredSubscribers;
}

/** Writes the checkpoint at `start`, and fills the tablets. */
async function restoreState(
  { ports, engines }: DirectorySite,
  plan: NewClusterPlan,
  { start, wallUs, member, secrets, subscribers }: RestorePoint,
): Promise<Pick<Restored, "lacksKeyspace" | "lostKeys"> & { readonly removed: readonly NodeId[] }> {
  const { disk, kernels, clock } = ports;
  const { content, keyspace, members, usedIds = 0 } = plan;
  await disk.makeDirectory(META_DIRECTORY);
  await using scope = new Scope();
  const engine = scope.own(await engines.open(currentPaths.meta));
  const store = new Store({ engine, kernels, clock });
  await readSnapshotFile(content.snapshot(), kernels, (state) => store.restore(state));
  const point = { ...FIRST, session: sessionId(0), sequence: 0 };
  const marked = new Set([...(plan.removed ?? []), ...leavingMembers(store.directory).map(({ id }) => id)]);
  const removed = [...marked].filter((id) => members.every((one) => one.id !== id)); // restore/keeps-removed
  resetClusterState(store, Math.max(usedIds, ...removed, ...members.map(({ id }) => id)), point);
  const hadTablets = clearDirectory(store, point); // restore/no-stale-tablets
  // For a later restore of the new cluster's backups
  changeAll(
    store,
    point,
    removed.flatMap((id) => markLeaving({ id, listedAt: FIRST.index }).changes),
  );
  const keys = migrateKeys(store.directory, secrets, kernels);
  changeAll(store, point, keys.changes);
  if (content.rows !== undefined && keyspace !== undefined && keyspace.keys > 0) {
    const { cuts } = keyspace;
    const sagas = new RestoredSagas(Math.floor(wallUs / 1_000), plan.isHeld === true);
    const boxes = secrets.from && {
      from: new SecretBox(kernels, secrets.from),
      to: new SecretBox(kernels, secrets.to),
    };
    await fillTablets(ports, {
      nodeId: member.id,
      engines,
      tablets: declareTablets(store, point, { configuration: start.configuration, cuts }),
      start,
      rows: sagas.rowsOf(subscribers.rowsOf(content.rows, boxes)),
      at: timestamp(Math.max(1, store.timestampBound)), // restore/kept-state: the new cluster begins above it
      onProgress: (keys) => {
        plan.signal?.throwIfAborted();
        plan.onProgress?.(member, keys);
      },
    });
    changeAll(store, point, holdChanges(sagas.marked, plan.isHeld === true));
    if (content.blobs !== undefined) {
      const placement = new SlotPlacement(store.directory, () => []);
      await fillBlobs(ports, {
        blobs: content.blobs,
        isOwner: (slot) => placement.owners(slot).some((id) => id === member.id),
        onProgress: (bytes) => {
          plan.signal?.throwIfAborted();
          plan.onProgress?.(member, keyspace.keys, bytes);
        },
      });
    }
  }
  if (plan.keepRevisions !== true) store.endHistory(bumpedRevision(store.revision, wallUs));
  store.apply(command(CommandTag.timestampsRestored, TimestampsRestored, { wallUs }), point);
  await store.durable.checkpoint(firstCheckpointMeta(store, metaStart(start)));
  await disk.syncDirectory(META_DIRECTORY);
  return { lacksKeyspace: hadTablets && content.rows === undefined, lostKeys: keys.lost, removed };
}

/** restore/kept-state. The ids of the old members are not reused. */
function resetClusterState(store: Store, used: number, point: ApplyPoint): void {
  for (const { alarm, memberId } of store.alarms) {
    const request = { action: AlarmAction.DEACTIVATE, alarm, memberId };
    store.apply(command(CommandTag.alarm, AlarmRequest, request), point);
  }
  store.apply(command(CommandTag.memberId, MemberIdRequest, { used }), point);
}

/** Writes a log whose only record states that the log starts after `start`. */
async function beginLog(ports: Ports, identity: Identity, start: LogStart): Promise<void> {
  const { wal } = await Wal.open(ports, {
    directory: currentPaths.wal,
    salt: identity.walSalt,
    segmentBytes: nodeDefaults.walSegmentBytes,
    diskReserveBytes: defaultLimits.diskReserveBytes,
  });
  try {
    wal.append(META_GROUP, [startRecord(start, (bytes) => ports.kernels.crc32(bytes))]);
    await wal.flush();
  } finally {
    await wal.close();
  }
}
