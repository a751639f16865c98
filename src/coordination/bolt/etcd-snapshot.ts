/**
 * etcd's snapshot files: a bbolt database with etcd's buckets. `etcdctl snapshot status` and `restore` read what this
 * module writes, and `althing restore` reads what etcd has written.
 * Source  etcd 3.4: mvcc/kvstore.go, mvcc/revision.go, lease/lessor.go.
 *
 *     key      u64 main  "_"  u64 sub  ["t" for a deletion]  →  KeyValue; for a deletion only the key
 *     lease    i64 id  →  its id, TTL and remaining TTL
 *     meta     finishedCompactRev, scheduledCompactRev  →  a revision, as in `key`
 *     althing  head  →  state that etcd lacks: the directory and the timestamps (`encodeSnapshotHead`)
 *
 * etcd's integers are big-endian. Members and alarms are omitted, because they belong to the machines. etcd preserves
 * the `althing` bucket, but does not read it. Once etcd has changed a key, that bucket is stale: its revision differs
 * from that of the keys. Leases and compactions, which etcd changes without a new revision, are always read from etcd's
 * own buckets.
 *
 * `etcdutl snapshot restore --bump-revision` adds a record that is not a KeyValue: it is empty, and only its revision
 * matters. It is read as a deletion. Otherwise there would be an empty key, which no client could delete.
 */
import { BytesError, compareBytes, utf8 } from "../../base/bytes.ts";
import { field, message } from "../../base/protobuf.ts";
import type { SliceMeter } from "../../base/slices.ts";
import { KeyValue } from "../messages.ts";
import type { HistoryStep, StoredRecord } from "../store/history-rows.ts";
import { FIRST_REVISION, NEVER_COMPACTED } from "../store/mvcc.ts";
import { decodeRecord, encodeRecord, leaseKey, putU64, recordKey } from "../store/record.ts";
import { decodeSnapshotHead, type SnapshotContent, type SnapshotLease } from "../store/store-snapshot.ts";
import type { BoltEntry } from "./bolt-page.ts";
import type { BoltFile } from "./bolt-reader.ts";
import { type BoltBucket, boltFile } from "./bolt-writer.ts";

const Lease = message({ id: field(1, "int64"), ttl: field(2, "int53"), remainingTtl: field(3, "int53") });

const REVISION_BYTES = 17;
/** Far above any revision that a cluster reaches, even after restores (restore/revision-bump). */
const REVISION_MAX = 2n ** 50n;
const SEPARATOR = 0x5f; // "_"
const DELETED = 0x74; // "t"
const FINISHED = "finishedCompactRev";
const SCHEDULED = "scheduledCompactRev";
const HEAD = "head";
/** etcd creates all of these buckets when it opens its database. */
const EMPTY_BUCKETS = ["alarm", "auth", "authRoles", "authUsers", "cluster", "members", "members_removed"];

/**
 * Yields the database, and undefined wherever the slice of `meter` is used up. `head`: from `encodeSnapshotHead`.
 * `records`: in revision order, the same in each call.
 */
export function etcdSnapshot(
  head: Uint8Array,
  records: () => Iterable<HistoryStep>,
  meter: SliceMeter,
): Generator<Uint8Array | undefined, void, void> {
  const { state, leases } = decodeSnapshotHead(head);
  const { compactRevision } = state;
  const compacted = revisionBytes(compactRevision, 0, false);
  const meta =
    compactRevision === NEVER_COMPACTED ? [] : [FINISHED, SCHEDULED].map((name) => [utf8(name), compacted] as const);
  const leaseEntries = leases
    .map((lease): BoltEntry => [leaseKey(lease.id).subarray(1), Lease.encode(lease)])
    .sort(([a], [b]) => compareBytes(a, b)); // negative ids sort last in bbolt
  const buckets: readonly BoltBucket[] = [
    ...EMPTY_BUCKETS.map((name) => ({ name, entries: () => [] })),
    { name: "althing", entries: () => [[utf8(HEAD), head]] },
    { name: "key", entries: () => entriesOf(records()) },
    { name: "lease", entries: () => leaseEntries },
    { name: "meta", entries: () => meta },
  ];
  return boltFile(buckets, meter);
}

function* entriesOf(records: Iterable<HistoryStep>): Generator<BoltEntry | undefined, void, undefined> {
  for (const record of records) {
    if (record === undefined) {
      yield undefined;
      continue;
    }
    const { main, sub, bytes } = record;
    const { kv, tombstone } = decodeRecord(recordKey(main, sub), bytes, noName);
    yield [revisionBytes(main, sub, tombstone), KeyValue.encode(tombstone ? { key: kv.key } : kv)];
  }
}

/** These records are never looked up by name. */
const noName = (): string => "";

function revisionBytes(main: number, sub: number, isDeleted: boolean): Uint8Array {
  const bytes = new Uint8Array(isDeleted ? REVISION_BYTES + 1 : REVISION_BYTES);
  putU64(bytes, 0, main); // a DataView would move these few bytes off the heap, for each record
  bytes[8] = SEPARATOR;
  putU64(bytes, 9, sub);
  if (isDeleted) bytes[REVISION_BYTES] = DELETED;
  return bytes;
}

function revisionOf(bytes: Uint8Array): { readonly main: number; readonly sub: number; readonly isDeleted: boolean } {
  const isDeleted = bytes.length === REVISION_BYTES + 1 && bytes[REVISION_BYTES] === DELETED;
  if ((bytes.length !== REVISION_BYTES && !isDeleted) || bytes[8] !== SEPARATOR)
    throw new BytesError("this is no revision");
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const [main, sub] = [view.getBigUint64(0), view.getBigUint64(9)];
  if (main > REVISION_MAX || sub > REVISION_MAX) throw new BytesError("a revision beyond 2^50");
  return { main: Number(main), sub: Number(sub), isDeleted };
}

/** Reads the content of an etcd database. Throws `BytesError`, also while the records are read. */
export function contentOfEtcd(file: BoltFile): SnapshotContent {
  const last = file.lastKey("key");
  // After a compaction that etcd has not finished, only some old records remain. Reads below it are already rejected.
  let compactRevision = NEVER_COMPACTED;
  for (const name of [FINISHED, SCHEDULED]) {
    const bytes = file.get("meta", name);
    const { main } = bytes === undefined ? { main: 0 } : revisionOf(bytes);
    if (main > 0) compactRevision = Math.max(compactRevision, main);
  }
  const revision = Math.max(FIRST_REVISION, compactRevision, last === undefined ? 0 : revisionOf(last).main);
  const leasesById = new Map(Array.from(file.entries("lease"), ([, value]) => leaseOf(value)));
  const leases = [...leasesById.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
  const head = file.get("althing", HEAD);
  const own = head === undefined ? undefined : decodeSnapshotHead(head);
  if (own?.state.revision === revision) {
    const state = { ...own.state, compactRevision: Math.max(own.state.compactRevision, compactRevision) };
    const ownFields = new Map(own.leases.map(({ id, serial, owner }) => [id, { serial, owner }]));
    const owned = leases.map((lease) => ({ ...lease, ...ownFields.get(lease.id) }));
    return { ...own, state, leases: owned, records: () => recordsOf(file) };
  }
  const unset = {
    lastMemberId: 0,
    lastLeaseSerial: 0,
    timestampBound: 0,
    directoryVersion: 0,
    directoryCount: 0,
    alarms: [],
  };
  return { state: { ...unset, revision, compactRevision }, leases, directory: [], records: () => recordsOf(file) };
}

function leaseOf(value: Uint8Array): readonly [id: bigint, lease: SnapshotLease] {
  const { id, ttl, remainingTtl } = Lease.decode(value);
  return [id, { id, serial: 0, ttl: Math.max(1, ttl), remainingTtl: Math.max(0, remainingTtl), owner: "" }];
}

function* recordsOf(file: BoltFile): Generator<StoredRecord, void, undefined> {
  let [lastMain, lastSub] = [0, 0];
  for (const [key, value] of file.entries("key")) {
    const { main, sub, isDeleted: isMarked } = revisionOf(key);
    const kv = KeyValue.decode(value);
    if ((main === lastMain && sub === lastSub) || kv.createRevision < 0 || kv.version < 0)
      throw new BytesError(`revision ${main}.${sub} is damaged`);
    [lastMain, lastSub] = [main, sub];
    const isDeleted = isMarked || kv.key.length === 0;
    const bytes = encodeRecord({
      kv: isDeleted ? KeyValue.make({ key: kv.key, modRevision: main }) : kv,
      sub,
      tombstone: isDeleted,
      name: "",
    });
    yield { main, sub, bytes };
  }
}

/** True if etcd had authentication enabled. Its users and roles are not imported. */
export function hasEtcdUsers(file: BoltFile): boolean {
  return file.get("auth", "authEnabled")?.[0] === 1;
}
