/**
 * The store as a stream of bytes, for lagging replicas and for backups. Chunks may end anywhere in the stream.
 *
 *     "ALTHKV01"  block(state)  u32 leases  { block(i64 id, u53 serial, u53 ttl, u53 remaining, owner) }…
 *     { block(directory entry) }…, as many as the state says  { block(main:u53 sub:u53 record) }…
 *     u32 0  u53 records  u32 crc         block = u32 length, bytes; crc over everything before it
 *
 * Equal states give equal bytes: records are sorted by revision, leases by id, and directory entries by name.
 */
import { ByteReader, BytesError, ByteWriter, fromUtf8, utf8 } from "../../base/bytes.ts";
import { ChunkReader } from "../../base/chunk-reader.ts";
import { AlthingError } from "../../base/errors.ts";
import { ROW_UNITS, type SliceMeter, unlimited } from "../../base/slices.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { DirectoryEntry } from "../directory.ts";
import { DirectoryState, decodeEntry, encodeEntry } from "./directory-state.ts";
import type { HistoryStep, StoredRecord } from "./history-rows.ts";
import { decodeRecord, type HistoryRecord, recordKey } from "./record.ts";
import { decodeState, encodeState, type StoreState } from "./store-state.ts";

const MAGIC = 0x3130_564b_4854_4c41n; // "ALTHKV01", little-endian
const CHUNK_BYTES = 256 * 1024;
/** Spare capacity for the record that fills a chunk, so that the chunk is rarely copied. */
const SPARE_BYTES = 16 * 1024;
/** Without the owner. */
const LEASE_BYTES = 32;
/** No block is larger, because requests are limited. A larger length indicates corruption. */
const BLOCK_BYTES_MAX = 256 * 1024 * 1024;

/** True if the bytes begin like a snapshot. At least eight are needed. */
export function beginsLikeSnapshot(bytes: Uint8Array): boolean {
  return bytes.length >= 8 && new ByteReader(bytes).u64() === MAGIC;
}

export interface SnapshotLease {
  readonly id: bigint;
  readonly serial: number;
  readonly ttl: number;
  readonly remainingTtl: number;
  readonly owner: string;
}

export interface SnapshotContent {
  readonly state: StoreState;
  readonly leases: readonly SnapshotLease[];
  readonly directory: readonly DirectoryEntry[];
  readonly records: () => Iterable<StoredRecord>;
}

/** Yields the chunks of a snapshot, each of at most 256 KiB. */
export async function* encodeSnapshot(content: SnapshotContent, kernels: Kernels): AsyncGenerator<Uint8Array> {
  for (const chunk of snapshotChunks(encodeSnapshotHead(content), content.records(), kernels, unlimited)) {
    if (chunk !== undefined) yield chunk;
  }
}

/** Everything before the records. */
export function encodeSnapshotHead({ state, leases, directory }: Omit<SnapshotContent, "records">): Uint8Array {
  const out = new ByteWriter(CHUNK_BYTES);
  const bytes = encodeState(state);
  out.u64(MAGIC).u32(bytes.length).raw(bytes).u32(leases.length);
  for (const lease of leases) {
    const owner = utf8(lease.owner);
    out
      .u32(LEASE_BYTES + owner.length)
      .u64(lease.id)
      .u53(lease.serial)
      .u53(lease.ttl)
      .u53(lease.remainingTtl)
      .raw(owner);
  }
  for (const entry of directory) {
    const encoded = encodeEntry(entry);
    out.u32(encoded.length).raw(encoded);
  }
  return out.finish();
}

/** The inverse of `encodeSnapshotHead`. Throws `BytesError`. */
export function decodeSnapshotHead(head: Uint8Array): Omit<SnapshotContent, "records"> {
  const input = new ByteReader(head);
  input.u64();
  const state = decodeState(input.raw(input.u32()));
  const leases: SnapshotLease[] = []; // not preallocated, because a corrupt count could be huge
  for (let left = input.u32(); left > 0; left--) leases.push(decodeLease(new ByteReader(input.raw(input.u32()))));
  const directory: DirectoryEntry[] = [];
  for (let left = state.directoryCount; left > 0; left--) directory.push(decodeEntry(input.raw(input.u32())));
  return { state, leases, directory };
}

const decodeLease = (input: ByteReader): SnapshotLease => ({
  id: BigInt.asIntN(64, input.u64()),
  serial: input.u53(),
  ttl: input.u53(),
  remainingTtl: input.u53(),
  owner: fromUtf8(input.raw(input.remaining)),
});

/** Yields the chunks of a snapshot, and undefined where dropped records have used up the slice of `meter`. */
export function* snapshotChunks(
  head: Uint8Array,
  records: Iterable<HistoryStep>,
  kernels: Kernels,
  meter: SliceMeter,
): Generator<Uint8Array | undefined, void, undefined> {
  let out = new ByteWriter(CHUNK_BYTES + SPARE_BYTES);
  const cut = function* (everything: boolean): Generator<Uint8Array> {
    if (out.length < CHUNK_BYTES && !everything) return;
    const bytes = out.finish();
    for (let at = 0; at < bytes.length; at += CHUNK_BYTES) yield bytes.subarray(at, at + CHUNK_BYTES);
    out = new ByteWriter(CHUNK_BYTES + SPARE_BYTES);
  };
  let crc = kernels.crc32(head);
  out.raw(head);
  yield* cut(false);
  let count = 0;
  for (const record of records) {
    if (record === undefined) {
      if (meter.spend(ROW_UNITS)) yield undefined;
      continue;
    }
    const { main, sub, bytes } = record;
    const from = out.length;
    out
      .u32(16 + bytes.length)
      .u53(main)
      .u53(sub)
      .raw(bytes);
    crc = kernels.crc32(out.finish().subarray(from), crc);
    count++;
    yield* cut(false);
  }
  const from = out.length;
  out.u32(0).u53(count);
  crc = kernels.crc32(out.finish().subarray(from), crc);
  out.u32(crc);
  yield* cut(true);
}

/** Receives the content of a snapshot, in the order of the stream. */
export interface SnapshotSink {
  begin(state: StoreState, leases: readonly SnapshotLease[], directory: DirectoryState): Promise<void>;
  record(record: HistoryRecord): Promise<void> | undefined;
}

/** Reads a snapshot and passes its content to `sink`. Throws DATA_CORRUPT if the stream is corrupt or truncated. */
export async function decodeSnapshot(
  chunks: AsyncIterable<Uint8Array>,
  sink: SnapshotSink,
  kernels: Kernels,
): Promise<void> {
  const input = new ChunkReader(chunks, kernels);
  try {
    if (new ByteReader(await input.read(8)).u64() !== MAGIC) throw new BytesError("not a snapshot of the store");
    const state = decodeState(await readBlock(input));
    const leases: SnapshotLease[] = [];
    for (let left = new ByteReader(await input.read(4)).u32(); left > 0; left--) {
      leases.push(decodeLease(new ByteReader(await readBlock(input))));
    }
    const entries: DirectoryEntry[] = [];
    for (let left = state.directoryCount; left > 0; left--) entries.push(decodeEntry(await readBlock(input)));
    await sink.begin(state, leases, DirectoryState.of(state.directoryVersion, entries));
    let count = 0;
    for (;;) {
      // No promise for a record that is already in memory
      const size = blockSize(input.tryRead(4) ?? (await input.read(4)));
      if (size === 0) break;
      const head = new ByteReader(input.tryRead(size) ?? (await input.read(size)));
      const key = recordKey(head.u53(), head.u53());
      const added = sink.record(decodeRecord(key, head.raw(head.remaining), (bytes) => kernels.latin1(bytes)));
      if (added !== undefined) await added;
      count++;
    }
    if (new ByteReader(await input.read(8)).u53() !== count) throw new BytesError("records are missing");
    const crc = input.crc;
    if (new ByteReader(await input.read(4)).u32() !== crc) throw new BytesError("the checksum does not match");
  } catch (cause) {
    if (!(cause instanceof BytesError)) throw cause;
    throw new AlthingError("DATA_CORRUPT", "Cannot read a snapshot of the store: the stream is damaged", { cause });
  } finally {
    await input.close();
  }
}

async function readBlock(input: ChunkReader): Promise<Uint8Array> {
  return await input.read(blockSize(await input.read(4)));
}

function blockSize(bytes: Uint8Array): number {
  const size = new ByteReader(bytes).u32();
  if (size > BLOCK_BYTES_MAX) throw new BytesError(`a block of ${size} bytes`);
  return size;
}
