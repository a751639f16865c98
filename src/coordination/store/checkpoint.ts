/**
 * Checkpoints of the store in the engine: writing one, loading the last one, and replacing everything with a snapshot
 * from another replica.
 *
 * A checkpoint writes only what changed since the last one, in one atomic batch: the new history records, the changed
 * leases and directory entries, and the small rows with the rest of the state. A snapshot is too large for one batch.
 * So its first batch deletes the old data and sets a marker, `INSTALLING_KEY`, which only the next checkpoint removes.
 * After a crash in between, `loadCheckpoint` finds the marker and starts with an empty store, and the group installs
 * the snapshot again (transfer/install-repeatable).
 */
import { BytesError, concatBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { Engine, EngineWrite } from "../../storage/engine/engine.ts";
import type { DirectoryEntry } from "../directory.ts";
import { DirectoryState, decodeEntry, encodeEntry } from "./directory-state.ts";
import type { Lease } from "./lease-table.ts";
import { NEVER_COMPACTED } from "./mvcc.ts";
import { encodeRecord, leaseBounds, leaseIdOf, leaseKey, recordKey, stateKey, storeBounds } from "./record.ts";
import type { StoreData } from "./store-data.ts";
import { decodeSnapshot, type SnapshotLease } from "./store-snapshot.ts";
import { decodeState, encodeState, type StoreState } from "./store-state.ts";

type Write = (writes: readonly EngineWrite[]) => Promise<void>;
/** Yields to the event loop, so that a long loop does not block the node. */
type Pause = () => Promise<void>;

export const STATE_KEY: Uint8Array = stateKey(0x73); // "s"
/** The group's own data about the checkpoint, such as its log index. */
const META_KEY = stateKey(0x6d); // "m"
const COMPACTED_KEY = stateKey(0x63); // "c"
/** The key prefix of directory entries. */
const ENTRY_PREFIX = stateKey(0x64); // "d"
const entryBounds = { from: ENTRY_PREFIX, to: stateKey(0x65) } as const;
const INSTALLING_KEY = stateKey(0x69); // "i"
/** The row of a lease, without the owner. */
const LEASE_BYTES = 24;
const LOAD_BATCH = 5_000;
const INSTALL_BATCH_BYTES = 4 * 1024 * 1024;

/** Writes the data as of this call. What changes during the write belongs to the next checkpoint. */
export async function writeCheckpoint(data: StoreData, meta: Uint8Array, write: Write, pause: Pause): Promise<void> {
  const { leases, directory, history, isOnlyInstalled, hasLeftovers } = data;
  const state = encodeState(data.state);
  const compacted = utf8(String(data.mvcc.compactedRevision));
  const changedLeases = leases.takeChanges();
  const ids = isOnlyInstalled ? new Set(leases.all().map((lease) => lease.id)) : changedLeases;
  const leaseRows = [...ids].map((id) => leaseRow(id, leases.get(id)));
  const changedEntries = directory.takeChanges();
  const names = isOnlyInstalled ? directory.list("").map((entry) => entry.name) : changedEntries.names;
  const entryRows = [...names].map((name) => entryRow(name, directory.get(name)));
  const frozen = history.freeze();
  let isWritten = false;
  try {
    const writes = await frozen.writes(pause);
    if (hasLeftovers) writes.unshift({ type: "delete-range", ...storeBounds });
    for (const row of leaseRows) writes.push(row);
    for (const row of entryRows) writes.push(row);
    writes.push({ type: "put", key: STATE_KEY, value: state });
    writes.push({ type: "put", key: COMPACTED_KEY, value: compacted });
    writes.push({ type: "put", key: META_KEY, value: meta });
    if (isOnlyInstalled) writes.push({ type: "delete", key: INSTALLING_KEY });
    await write(writes);
    isWritten = true;
    data.hasLeftovers = false;
    if (isOnlyInstalled) data.isOnlyInstalled = false;
  } finally {
    if (!isWritten) {
      leases.returnChanges(changedLeases);
      directory.returnChanges(changedEntries);
    }
    history.settle(isWritten);
  }
}

/** Loads the last checkpoint. Returns its `meta`, or undefined if there is none. */
export async function loadCheckpoint(data: StoreData, engine: Engine, pause: Pause): Promise<Uint8Array | undefined> {
  if (engine.get(INSTALLING_KEY) !== undefined) {
    await engine.write([{ type: "delete-range", ...storeBounds }]).catch((error: unknown) => {
      if (!hasCode(error, "DISK_FULL")) throw error;
      data.hasLeftovers = true; // a full disk may be what interrupted the installation, and the node must start
    });
    return undefined;
  }
  const meta = engine.get(META_KEY);
  if (meta === undefined) return undefined;
  const bytes = engine.get(STATE_KEY);
  if (bytes === undefined) throw new AlthingError("DATA_CORRUPT", "Cannot load the store: its state is missing");
  const leases: SnapshotLease[] = [];
  for (const [key, value] of engine.range(leaseBounds)) leases.push(decodeLease(key, value));
  const compacted = engine.get(COMPACTED_KEY);
  const state = decodeState(bytes);
  data.reset(state, leases, compacted === undefined ? NEVER_COMPACTED : Number(fromUtf8(compacted)));
  data.directory = loadDirectory(engine, state);
  const frozen = data.freezeHistory();
  try {
    let count = 0;
    for (const record of frozen.records()) {
      data.mvcc.load(record);
      if (++count % LOAD_BATCH === 0) await pause();
    }
  } finally {
    frozen.close();
  }
  return meta;
}

/** Installs a snapshot, except its directory, which is returned: the old one is read during the installation. */
export async function installSnapshot(
  data: StoreData,
  chunks: AsyncIterable<Uint8Array>,
  write: Write,
  kernels: Kernels,
): Promise<DirectoryState> {
  let directory = data.directory;
  let writes: EngineWrite[] = [];
  let bytes = 0;
  const flush = async (): Promise<void> => {
    const full = writes;
    writes = [];
    bytes = 0;
    await write(full);
  };
  await decodeSnapshot(
    chunks,
    {
      begin: async (state, leases, received) => {
        await write([
          { type: "delete-range", ...storeBounds },
          { type: "put", key: INSTALLING_KEY, value: new Uint8Array([1]) },
        ]);
        data.hasLeftovers = false;
        data.reset(state, leases, state.compactRevision);
        directory = received;
      },
      record: (record) => {
        data.mvcc.load(record);
        const value = encodeRecord(record);
        writes.push({ type: "put", key: recordKey(record.kv.modRevision, record.sub), value });
        bytes += value.length + 64;
        return bytes > INSTALL_BATCH_BYTES ? flush() : undefined;
      },
    },
    kernels,
  );
  await flush();
  data.isOnlyInstalled = true;
  return directory;
}

/** The row of a directory entry; without `entry`, its deletion. */
function entryRow(name: string, entry: DirectoryEntry | undefined): EngineWrite {
  const key = concatBytes([ENTRY_PREFIX, utf8(name)]);
  return entry === undefined ? { type: "delete", key } : { type: "put", key, value: encodeEntry(entry) };
}

function loadDirectory(engine: Engine, { directoryVersion, directoryCount }: StoreState): DirectoryState {
  const damaged = (cause?: unknown): AlthingError =>
    new AlthingError("DATA_CORRUPT", "Cannot load the store: its directory is damaged", { cause });
  try {
    const entries = [...engine.range(entryBounds)].map(([, value]) => decodeEntry(value));
    if (entries.length !== directoryCount) throw damaged();
    return DirectoryState.of(directoryVersion, entries);
  } catch (cause) {
    throw cause instanceof BytesError ? damaged(cause) : cause;
  }
}

/** The row of a lease; without `lease`, its deletion. */
function leaseRow(id: bigint, lease: Lease | undefined): EngineWrite {
  const key = leaseKey(id);
  if (lease === undefined) return { type: "delete", key };
  const value = concatBytes([new Uint8Array(LEASE_BYTES), utf8(lease.owner)]);
  const view = new DataView(value.buffer, value.byteOffset, LEASE_BYTES);
  view.setBigUint64(0, BigInt(lease.ttl));
  view.setBigUint64(8, BigInt(lease.remainingTtl));
  view.setBigUint64(16, BigInt(lease.serial));
  return { type: "put", key, value };
}

function decodeLease(key: Uint8Array, value: Uint8Array): SnapshotLease {
  if (value.length < LEASE_BYTES) throw new AlthingError("DATA_CORRUPT", "Cannot load the store: a lease is damaged");
  const view = new DataView(value.buffer, value.byteOffset, LEASE_BYTES);
  const [ttl, remainingTtl] = [Number(view.getBigUint64(0)), Number(view.getBigUint64(8))];
  const serial = Number(view.getBigUint64(16));
  return { id: leaseIdOf(key), serial, ttl, remainingTtl, owner: fromUtf8(value.subarray(LEASE_BYTES)) };
}
