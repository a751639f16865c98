/**
 * The file system on one node: its blobs, access to the blobs of other nodes, and file contents on top.
 * Owns    wiring the components. `fs/README.md` describes each.
 */

import type { NodeId } from "../../base/ids.ts";
import { Scope } from "../../base/scope.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import type { Directory } from "../../coordination/directory.ts";
import { storedSetting } from "../../coordination/replicated-settings.ts";
import type { Database } from "../../database/database.ts";
import { BlobIds } from "../../fs/contents/blob-ids.ts";
import { branchContents } from "../../fs/contents/branch-contents.ts";
import type { EncodingStore } from "../../fs/contents/content-store.ts";
import { ReplicatedContents } from "../../fs/contents/replicated-contents.ts";
import { liveSessions, requireSession, sessionCount } from "../../fs/contents/sessions.ts";
import type { MasterKeys } from "../../fs/encryption/keyring.ts";
import { COPY, tagOfPiece } from "../../fs/erasure/shard-ids.ts";
import { openInodeStore } from "../../fs/inodes/database-inode-store.ts";
import type { Capacity } from "../../fs/inodes/inode-reads.ts";
import {
  type ObjectStoreOptions,
  type ObjectStoreTuning,
  type OpenObjectStore,
  openObjectStore,
} from "../../fs/objects/database-object-store.ts";
import { NodeInodes } from "../../fs/sessions/node-inodes.ts";
import type { SessionTuning } from "../../fs/sessions/session-table.ts";
import { FileHistory } from "../../fs/upkeep/file-history.ts";
import { FilesReporter } from "../../fs/upkeep/files-report.ts";
import { HeldRepair } from "../../fs/upkeep/held-repair.ts";
import { type BlobExport, Holds } from "../../fs/upkeep/holds.ts";
import { scrubBlobs } from "../../fs/upkeep/scrubber.ts";
import { Upkeep, type UpkeepTuning } from "../../fs/upkeep/upkeep.ts";
import type { SlotCopies, UpkeepState } from "../../fs/upkeep/upkeep-nodes.ts";
import type { PeerCalls } from "../../group/peers/node-calls.ts";
import type { BranchId } from "../../keyspace/tablet-descriptor.ts";
import type { Ports } from "../../ports/ports.ts";
import { BLOB_BYTES_MAX } from "../../storage/blobs/blob-format.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import type { StoredBlobs } from "../../storage/blobs/blob-store.ts";
import type { Branches, BranchKeyspace } from "../branches/branch.ts";
import type { NodeRuntime } from "../node-runtime.ts";
import { ScrubCursor } from "../scrub/scrub-cursor.ts";
import { SlotPlacement } from "./blob-placement.ts";
import { serveBlobs } from "./blob-server.ts";
import { BranchBlobs, fileRows } from "./branch-blobs.ts";
import type { BlobDirectories } from "./disks/blob-disk.ts";
import type { DiskOwner } from "./disks/disk-identity.ts";
import { LocalBlobs, type LocalBlobsOptions } from "./local-blobs.ts";
import { type ErasureTuning, type NodeErasure, nodeErasure } from "./node-erasure.ts";
import { PeerBlobs } from "./peer-blobs.ts";

/** Settings that a node's configuration does not have. */
export interface FilesTuning extends ObjectStoreTuning {
  readonly store?: LocalBlobsOptions["tuning"];
  readonly upkeep?: UpkeepTuning;
  readonly erasure?: ErasureTuning;
  /** Default: blobs are stored only in the data directory. */
  readonly directories?: BlobDirectories | undefined;
  /** How often further disks are checked. Default 1 s. */
  readonly diskTickMs?: number;
  readonly sessions?: SessionTuning;
}

/** A disk of 10 TB takes two weeks. */
const SCRUB_BYTES_PER_SECOND: number = 8 * 1024 * 1024;

export interface NodeFilesOptions {
  readonly runtime: NodeRuntime;
  readonly directory: Directory;
  readonly members: () => readonly Member[];
  readonly timeBounds: ObjectStoreOptions["timeBounds"];
  readonly isDiskFull: ObjectStoreOptions["isDiskFull"];
  readonly features: ObjectStoreOptions["features"];
  readonly calls: PeerCalls;
  readonly masterKeys?: MasterKeys | undefined;
  readonly database: Database;
  readonly branches: Branches;
  readonly tuning: FilesTuning;
  /** The size and the free space of the cluster. */
  readonly capacity: () => Promise<Capacity>;
}

/** The files of `main` or of a branch. */
export interface KeyspaceFiles {
  /** Buckets and objects. */
  readonly objects: OpenObjectStore;
  /** The same files, for POSIX access. */
  readonly inodes: NodeInodes;
  close(): Promise<void>;
}

export class NodeFiles implements BlobExport, KeyspaceFiles {
  readonly contents: EncodingStore & BlobExport;
  readonly objects: OpenObjectStore;
  readonly inodes: NodeInodes;
  /** The replicas on this node's disk. */
  readonly local: LocalBlobs;
  readonly placement: SlotPlacement;
  readonly #options: NodeFilesOptions;
  readonly #branches: BranchBlobs;
  readonly #upkeep: Upkeep;
  readonly #erasure: NodeErasure;
  readonly #reporter: FilesReporter;
  readonly #scope: Scope;

  /** Fails as `LocalBlobs.open` does. */
  static async open(options: NodeFilesOptions): Promise<NodeFiles> {
    const { runtime } = options;
    const { ports, wal } = runtime;
    const { directories, diskTickMs: tickMs } = options.tuning;
    const owner = (): DiskOwner => {
      const { cluster, nodeId, key } = runtime.identity;
      return { cluster, nodeId, clusterIdentity: key && key.identity.toHex() };
    };
    const local = await LocalBlobs.open({
      ports,
      disks: directories && { directories, owner, reserveBytes: runtime.config.limits.diskReserveBytes, tickMs },
      hasSpaceFor: (bytes) => wal.takeSpace(bytes),
      logWaitsMs: () => wal.oldestOpenMs(),
      fail: (error) => runtime.fail(error),
      tuning: options.tuning.store,
    });
    return new NodeFiles(options, local);
  }

  private constructor(options: NodeFilesOptions, local: LocalBlobs) {
    const { runtime, directory, members, calls, tuning } = options;
    this.#options = options;
    const database = fileRows(options);
    const { ports, nodeId: self, peers } = runtime;
    const scope = new Scope();
    this.#scope = scope;
    scope.own(local);
    this.local = local;
    const { blobBytes = BLOB_BYTES_MAX } = tuning;
    const placement = new SlotPlacement(directory, members);
    this.placement = placement;
    const isConnected = (node: NodeId): boolean => peers.isConnected(node);
    const nodes: PeerBlobs = new PeerBlobs({
      self,
      local,
      calls,
      features: options.features,
      isConnected,
      services: () => ({
        openReads: contents.openReads,
        upkeep,
        fetch: (ids) => {
          contents.fetcher.add(ids.filter((id) => tagOfPiece(id) === COPY));
          heldRepair.request(ids.filter((id) => tagOfPiece(id) !== COPY));
        },
        progress: () => blobIds.progress(),
        pieces: async (ids) => ({ version: placement.version, pieces: await erasure.upkeep.pieces.piecesOf(ids) }),
        shardTags: () => erasure.upkeep.pieces.storedTags(),
        deleteShards: (runs) => erasure.upkeep.pieces.deleteShards(runs),
      }),
    });
    const holds = new Holds(database, ports);
    const holdIds = (): Promise<readonly string[]> => holds.ids();
    const isReachable = (node: NodeId): boolean => node === self || isConnected(node);
    const history = this.#openHistory(() => placement.allNodes.find(isReachable) === self);
    const branches = scope.own(
      new BranchBlobs({ branches: options.branches, blobBytes, database, ports, history, holds: holdIds }),
    );
    this.#branches = branches;
    const parts = { ports, database, branches, local, nodes, placement, blobBytes };
    const erasure = nodeErasure({ ...tuning.erasure, ...parts, contents: (): ReplicatedContents => contents });
    this.#erasure = erasure;
    const countSessions = (): Promise<number> => sessionCount(database);
    const reporter = new FilesReporter({
      nodes,
      placement,
      sessionCount: countSessions,
      holds: holdIds,
      erasure: erasure.policies,
    });
    this.#reporter = reporter;
    const blobIds = new BlobIds({
      ...{ db: database, clock: ports.clock, random: ports.random, node: self },
      beforeSession: () => history.begin(),
      fence: (session) => branches.fence(session),
    });
    const contents = new ReplicatedContents({
      ports,
      nodes,
      placement,
      blobBytes,
      bodies: local.bodies,
      recycle: (part) => local.readBuffers.release(part),
      report: () => reporter.report(),
      holds: holdIds,
      branches,
      ids: blobIds,
      erasure: erasure.policies,
      shards: erasure.reader,
      putLocal: (blob) => nodes.put(self, blob, new AbortController().signal),
    });
    scope.own(contents);
    this.contents = contents;
    const { objects, inodes } = scope.own(this.#openFiles({ database, contents }, ports));
    this.objects = objects;
    this.inodes = inodes;
    const store = (): Promise<StoredBlobs | undefined> => local.store();
    const heldRepair = new HeldRepair({
      nodes,
      placement,
      pieces: erasure.upkeep.pieces,
      build: (id) => erasure.upkeep.build(id),
    });
    const upkeep = new Upkeep({
      ports,
      nodes,
      placement,
      isConnected,
      losses: () => calls.losses,
      store,
      absentDisks: () => local.disks.filter(({ state }) => state === "failed" || state === "waiting").length,
      fetcher: contents.fetcher,
      shards: erasure.upkeep,
      heldRepair,
      branches,
      references: () => branches.references(),
      liveSessions: () => liveSessions(database, (node) => placement.allNodes.some((id) => id === node)),
      sessionCount: countSessions,
      renewSession: async () => {
        if (contents.releases.takeMissed(isConnected)) blobIds.requestAudit();
        await blobIds.renew();
        await history.begin(); // the session may be from before the upgrade
      },
      removeGarbage: () => {
        objects.removeGarbage();
        inodes.sessions.watch(); // a client that has died with the cluster may have left kept inodes
      },
      releasedBytes: () => contents.releases.bytes,
      holds: holdIds,
      blobBytes,
      ...(tuning.upkeep === undefined ? {} : { tuning: tuning.upkeep }),
    });
    scope.own(upkeep);
    this.#upkeep = upkeep;
    local.onDiskChange = () => upkeep.noteDiskChange();
    const cursor = new ScrubCursor(runtime.taskPorts, "blob-scrub-cursor");
    scope.own(scrubBlobs({ ports, store, bytesPerSecond: SCRUB_BYTES_PER_SECOND, cursor }));
    serveBlobs({ calls, local, nodes, fail: (error) => runtime.fail(error) });
  }

  #openHistory(isResponsible: () => boolean): FileHistory {
    const { runtime, directory, branches, features } = this.#options;
    const historyMs = (): number => storedSetting(directory, "gc.file_history");
    const history = new FileHistory({
      ...{ database: fileRows(this.#options), ports: runtime.ports, historyMs, isResponsible },
      isActive: () => features.isActive("branches"),
    });
    let knownMs = historyMs();
    const onChange = (): void => {
      if (knownMs !== historyMs()) history.wake();
      knownMs = historyMs();
    };
    this.#scope.defer(directory.onChange(onChange));
    branches.useFiles({ hold: (_parent, past) => history.holdForBranch(past) });
    return this.#scope.own(history);
  }

  #openFiles(own: Pick<ObjectStoreOptions, "database" | "contents" | "keyring">, ports: Ports): KeyspaceFiles {
    const { runtime, directory, features, masterKeys, timeBounds, isDiskFull, capacity, tuning } = this.#options;
    const scope = new Scope();
    const objects = openObjectStore({
      ...{ ...ports, ...own, features, masterKeys, timeBounds, isDiskFull, tuning },
      node: String(runtime.nodeId),
      requireSessions: requireSession,
      isHeld: () => storedSetting(directory, "restore.hold") === "on",
    });
    scope.own(objects).beginLifecycle();
    const store = scope.own(openInodeStore({ ...ports, parts: objects.parts, capacity, tuning }));
    const inodes = new NodeInodes({ store, database: own.database, ports, tuning: tuning.sessions });
    scope.own(inodes.sessions);
    return { objects, inodes, close: () => scope.close() };
  }

  /** Opens the files of a branch. The caller closes them. Their tasks are not listed. */
  ofBranch(keyspace: Pick<BranchKeyspace, "database">): KeyspaceFiles {
    const database = fileRows(keyspace);
    const contents = branchContents(this.contents, fileRows(this.#options), database);
    const { tasks: _, ...ports } = this.#options.runtime.ports;
    const files = this.#openFiles({ database, contents, keyring: this.objects.encryption.keyring }, ports);
    files.objects.removeGarbage();
    files.inodes.sessions.watch(); // frees the locks and the open files of the parent's mounts
    return files;
  }

  /** The file contents that only one branch references, in one copy, as of this node's last audit. */
  get exclusiveBytes(): ReadonlyMap<BranchId, number> {
    return this.#branches.exclusiveBytes;
  }

  /** The state of the replicas on this node. */
  state(): Promise<UpkeepState> {
    return this.#upkeep.state();
  }

  slotCopies(): Promise<SlotCopies> {
    return this.#upkeep.slotCopies();
  }

  readBlob(id: BlobId): AsyncIterable<Uint8Array> {
    return this.contents.readBlob(id);
  }

  /** Fails with MEMBERSHIP_REJECTED while files would lose replicas with the node. */
  checkRemovable(node: NodeId): Promise<void> {
    return this.#reporter.checkRemovable(node);
  }

  /** Undefined: no erasure-coded bucket needs the node, so it may be drained. */
  whyNeeded(node: NodeId): Promise<string | undefined> {
    return this.placement.version === 0 ? Promise.resolve(undefined) : this.#erasure.policies.whyNeeded(node);
  }

  async close(): Promise<void> {
    await this.#scope.close();
  }
}
