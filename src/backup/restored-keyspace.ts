/**
 * Restores the keyspace offline: declares its tablets in the tablet directory, and fills them.
 * Owns    the tablet directory of the restored cluster, and the engine that all tablets of a node share.
 * Leaves  the rows to `keyspace-rows.ts`, and later splits and merges to the tablet leaders.
 * Source  Chang et al. 2006 (Bigtable), section 5.3 (a tablet that starts with data, as after a split);
 *         design/consensus.md#the-directory.
 *
 * restore/replica-has-tablet. The tablet directory lists a node as a replica of a tablet only if the node holds the
 *     whole tablet. All entries of the old cluster's tablets and nodes are therefore removed first.
 * restore/equal-replicas. All replicas of a tablet start equal: they have the same rows at the same timestamp, and a
 *     log that starts like the restored log of the meta group. Its members are bound to their data directories, and its
 *     chain hash is derived from the backup.
 * restore/no-bootstrap-members. No tablet descriptor lists bootstrap members. A bootstrap member that finds no data
 *     starts with an empty tablet, whereas a node that has lost its restored rows must fetch them from the other
 *     replicas.
 */
import { isAccessRow } from "../access/user-rows.ts";
import { assert } from "../base/assert.ts";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { type Timestamp, timestamp } from "../base/timestamp.ts";
import type { Configuration } from "../consensus/contract/configuration.ts";
import type { LogStart } from "../consensus/contract/core.ts";
import type { DirectoryUpdate } from "../coordination/directory.ts";
import { SETTING_PREFIX } from "../coordination/replicated-settings.ts";
import { encodeDirectoryUpdate } from "../coordination/store/command.ts";
import { DIRECTORY_CHANGES_MAX } from "../coordination/store/directory-state.ts";
import type { Store } from "../coordination/store/store.ts";
import type { RowVisitor } from "../database/restore-source.ts";
import type { ApplyPoint } from "../group/state-machine.ts";
import type { KeyRange } from "../keyspace/key-range.ts";
import { compareKeys } from "../keyspace/runs/layer-cursor.ts";
import { SharedEngine } from "../keyspace/shared-engine.ts";
import { encodeDescriptor, type TabletDescriptor } from "../keyspace/tablet-descriptor.ts";
import {
  bootstrapUpdate,
  completeSplit,
  declareSplit,
  nextTablet,
  TABLET_PREFIX,
  TabletMap,
  tabletName,
} from "../keyspace/tablet-map.ts";
import { TabletStore } from "../keyspace/tablet-store.ts";
import { defaultNodeRecord } from "../node/placement/node-records.ts";
import { firstSlotTable, nodesFor, SLOTS_NAME } from "../node/placement/placement.ts";
import { currentPaths } from "../node/retained-state.ts";
import type { Ports } from "../ports/ports.ts";
import type { EngineOpener } from "../storage/engine/engine.ts";
import { isOmittedByRestore } from "../tm/log/log-rows.ts";
import { IngestWriter, rowRule } from "../txn/ingest-writer.ts";
import { TabletMachine } from "../txn/tablet/tablet-machine.ts";
import { firstCheckpointMeta, noChildren } from "./first-checkpoint-meta.ts";
import type { KeyspaceRows } from "./keyspace-rows.ts";

/** The subdirectory in which `node/` stores the engine of all tablets. */
const TABLETS_DIRECTORY = "tablets";
const BATCH_BYTES = 16 * 1024 * 1024;
/** The rows are written as sorted runs of one segment each. */
const SEGMENT_BYTES = 1024 * 1024;
const RUN = "restore";
const PUT = rowRule({ strength: "update" });
const FIRST_EPOCH = 1;

/** Removes everything but the users, roles and settings from the tablet directory. True: there were tablets. */
export function clearDirectory(store: Store, point: ApplyPoint): boolean {
  const hadTablets = store.directory.list(TABLET_PREFIX).length > 0;
  const removed = store.directory
    .list("")
    .filter(({ name }) => !isAccessRow(name) && !name.startsWith(SETTING_PREFIX))
    .map(({ name }) => ({ name, bytes: undefined }));
  changeAll(store, point, removed);
  return hadTablets;
}

/** Declares the tablets, split at `cuts`, on the configuration's nodes. The tablet directory must be empty. */
export function declareTablets(
  store: Store,
  point: ApplyPoint,
  { configuration, cuts }: { readonly configuration: Configuration; readonly cuts: readonly Uint8Array[] },
): readonly TabletDescriptor[] {
  const { directory } = store;
  const { zone, weight } = defaultNodeRecord;
  const table = firstSlotTable(
    configuration.members.map(({ id }) => ({ id: String(id), zone, weight: weight / 1_000 })),
  );
  assert(table !== undefined, "a restored cluster has nodes");
  let last = nextTablet(directory);
  const allNodes = configuration.members.map(({ id }) => id);
  change(store, point, bootstrapUpdate(directory, { replicas: allNodes, bootstrap: configuration }));
  for (const cut of cuts) {
    const next = nextTablet(directory);
    change(store, point, declareSplit(directory, last, cut));
    change(store, point, completeSplit(directory, last));
    last = next;
  }
  const tablets = TabletMap.from(directory).descriptors.map((drafted) => ({
    ...drafted,
    epoch: FIRST_EPOCH,
    replicas: nodesFor(table, drafted.tablet),
    bootstrap: undefined, // restore/no-bootstrap-members
  }));
  changeAll(store, point, [
    ...tablets.map((descriptor) => ({ name: tabletName(descriptor.tablet), bytes: encodeDescriptor(descriptor) })),
    { name: SLOTS_NAME, bytes: table.snapshot() },
  ]);
  return tablets;
}

/** Applies the changes in several updates. They need not be atomic, because no node is running. */
export function changeAll(store: Store, point: ApplyPoint, changes: DirectoryUpdate["changes"]): void {
  for (let at = 0; at < changes.length; at += DIRECTORY_CHANGES_MAX)
    change(store, point, { expect: [], changes: changes.slice(at, at + DIRECTORY_CHANGES_MAX) });
}

function change(store: Store, point: ApplyPoint, update: DirectoryUpdate | undefined): void {
  assert(update !== undefined, "restore/replica-has-tablet: the directory has no concurrent changes");
  const result = store.apply(encodeDirectoryUpdate(update), point);
  const isApplied = result.type === "directory" && result.outcome === "changed";
  assert(isApplied, "restore/replica-has-tablet: the update is applied", { result });
}

export interface TabletFilling {
  readonly nodeId: number;
  readonly engines: EngineOpener;
  /** All declared tablets, in key order. */
  readonly tablets: readonly TabletDescriptor[];
  /** The start of the meta group's restored log. */
  readonly start: LogStart;
  readonly rows: KeyspaceRows;
  /** The timestamp of every restored row. It is below all timestamps that the new cluster will issue. */
  readonly at: Timestamp;
  /** Called with the number of keys read so far, including those of tablets on other nodes. */
  readonly onProgress: (keys: number) => void;
}

/** Fills the tablets that have a replica on this node. Fails as `rows`, the engine and the disk do. */
export async function fillTablets(ports: Ports, filling: TabletFilling): Promise<void> {
  const { engines, tablets, rows: readRows, onProgress } = filling;
  await ports.disk.makeDirectory(TABLETS_DIRECTORY);
  const engine = await engines.open(currentPaths.tablets);
  try {
    const share = new SharedEngine(engine);
    const next = tablets.values();
    let tablet = openTablet(ports, share, next.next().value, filling);
    let keys = 0;
    const filled: OpenTablet[] = [];
    const put: RowVisitor = (key, keyLength, bytes, start, end) => {
      while (tablet.range.to && compareKeys(key, keyLength, tablet.range.to, tablet.range.to.length) >= 0) {
        filled.push(tablet);
        tablet = openTablet(ports, share, next.next().value, filling);
      }
      if (!isOmittedByRestore(key, keyLength)) tablet.put(key, keyLength, bytes, start, end); // tm/restore-cuts-epochs
      keys++;
    };
    for await (const _ of readRows(put)) {
      for (const one of filled.splice(0)) await one.save();
      if (tablet.unsavedBytes > BATCH_BYTES) await tablet.save();
      onProgress(keys);
    }
    await tablet.save();
    assert(next.next().done === true, "restore/replica-has-tablet: every tablet that is declared was filled");
  } finally {
    await engine.close();
  }
  await ports.disk.syncDirectory(TABLETS_DIRECTORY);
}

interface OpenTablet {
  readonly range: KeyRange;
  readonly unsavedBytes: number;
  readonly put: RowVisitor;
  save(): Promise<void>;
}

function openTablet(
  { kernels, clock }: Ports,
  share: SharedEngine,
  descriptor: TabletDescriptor | undefined,
  { nodeId, start, at }: TabletFilling,
): OpenTablet {
  assert(descriptor !== undefined, "restore/replica-has-tablet: every key is in a tablet");
  const { tablet, range, replicas } = descriptor;
  const members = start.configuration.members.filter(({ id }) => replicas.includes(id));
  if (!members.some(({ id }) => id === nodeId)) {
    return { range, unsavedBytes: 0, put: () => undefined, save: () => Promise.resolve() };
  }
  const store = new TabletStore({ tablet, range, sharedEngine: share, kernels, clock });
  store.raiseHorizon(timestamp(at - 1)); // versions before `at` are unknown, so reads below it must be rejected
  const machine = new TabletMachine({ store, children: noChildren });
  // restore/equal-replicas
  const meta = firstCheckpointMeta(machine, { ...start, configuration: { members, outgoing: [] } });
  const newWriter = (): IngestWriter => new IngestWriter(kernels, SEGMENT_BYTES + 64 * 1024);
  let writer = newWriter();
  const flush = (): void => {
    if (writer.rows === 0) return;
    store.addToRun(RUN, { segment: writer.finish().segment, range, firstSequence: 0, meta: EMPTY_BYTES });
    store.commitRun(RUN, at);
    writer = newWriter();
  };
  return {
    range,
    get unsavedBytes() {
      return store.durable.dirtyBytes();
    },
    put: (key, keyLength, bytes, from, to) => {
      writer.put(key, 0, keyLength, bytes, from, to, PUT);
      if (writer.bytes >= SEGMENT_BYTES) flush();
    },
    save: () => {
      flush();
      return store.durable.checkpoint(meta);
    },
  };
}
