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
import { forLongReads } from "../../database/long-reads.ts";
import { jsonValues } from "../../database/value-codec.ts";
import { BlobIds } from "../../fs/contents/blob-ids.ts";
import type { ContentStore } from "../../fs/contents/content-store.ts";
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
import { references } from "../../fs/objects/references.ts";
import { NodeInodes } from "../../fs/sessions/node-inodes.ts";
import type { SessionTuning } from "../../fs/sessions/session-table.ts";
import { FilesReporter } from "../../fs/upkeep/files-report.ts";
import { HeldRepair } from "../../fs/upkeep/held-repair.ts";
import { type BlobExport, Holds } from "../../fs/upkeep/holds.ts";
import { scrubBlobs } from "../../fs/upkeep/scrubber.ts";
import { Upkeep, type UpkeepTuning } from "../../fs/upkeep/upkeep.ts";
import type { SlotCopies, UpkeepState } from "../../fs/upkeep/upkeep-nodes.ts";
import type { PeerCalls } from "../../group/peers/node-calls.ts";
import { BLOB_BYTES_MAX } from "../../storage/blobs/blob-format.ts";
import type { BlobId } from "../../storage/blobs/blob-id.ts";
import type { StoredBlobs } from "../../storage/blobs/blob-store.ts";
import type { NodeRuntime } from "../node-runtime.ts";
import { ScrubCursor } from "../scrub/scrub-cursor.ts";
import { SlotPlacement } from "./blob-placement.ts";
import { serveBlobs } from "./blob-server.ts";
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
  readonly tuning: FilesTuning;
  /** The size and the free space of the cluster. */
  readonly capacity: () => Promise<Capacity>;
}

export class NodeFiles implements BlobExport {
  readonly contents: ContentStore & BlobExport;
  /** Buckets and objects. */
  readonly objects: OpenObjectStore;
  /** The same files, for POSIX access. */
  readonly inodes: NodeInodes;
  /** The replicas on this node's disk. */
  readonly local: LocalBlobs;
  readonly placement: SlotPlacement;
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
    const database = options.database.withValues(jsonValues, "reserved");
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
    const parts = { ports, database, local, nodes, placement, blobBytes };
    const erasure = nodeErasure({ ...tuning.erasure, ...parts, contents: (): ReplicatedContents => contents });
    this.#erasure = erasure;
    const countSessions = (): Promise<number> => sessionCount(database);
    const holds = new Holds(database, ports);
    const holdIds = (): Promise<readonly string[]> => holds.ids();
    const reporter = new FilesReporter({
      nodes,
      placement,
      sessionCount: countSessions,
      holds: holdIds,
      erasure: erasure.policies,
    });
    this.#reporter = reporter;
    const blobIds = new BlobIds({ db: database, clock: ports.clock, random: ports.random, node: self });
    const contents = new ReplicatedContents({
      ports,
      nodes,
      placement,
      blobBytes,
      bodies: local.bodies,
      recycle: (part) => local.readBuffers.release(part),
      report: () => reporter.report(),
      holds: holdIds,
      ids: blobIds,
      erasure: erasure.policies,
      shards: erasure.reader,
      putLocal: (blob) => nodes.put(self, blob, new AbortController().signal),
    });
    scope.own(contents);
    this.contents = contents;
    const objects = openObjectStore({
      ...ports,
      database,
      contents,
      features: options.features,
      masterKeys: options.masterKeys,
      node: String(self),
      requireSessions: requireSession,
      timeBounds: options.timeBounds,
      isDiskFull: options.isDiskFull,
      isHeld: () => storedSetting(directory, "restore.hold") === "on",
      tuning: options.tuning,
    });
    objects.beginLifecycle();
    this.objects = scope.own(objects);
    const { capacity } = options;
    const inodes = scope.own(openInodeStore({ ...ports, parts: objects.parts, capacity, tuning }));
    this.inodes = new NodeInodes({ store: inodes, database, ports, tuning: tuning.sessions });
    scope.own(this.inodes.sessions);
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
      references: () => references(forLongReads(database, ports), ports.clock),
      liveSessions: () => liveSessions(database, (node) => placement.allNodes.some((id) => id === node)),
      sessionCount: countSessions,
      renewSession: () => {
        if (contents.releases.takeMissed(isConnected)) blobIds.requestAudit();
        return blobIds.renew();
      },
      removeGarbage: () => {
        objects.removeGarbage();
        this.inodes.sessions.watch(); // a client that has died with the cluster may have left kept inodes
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
