/**
 * A range of a tablet at one timestamp, exported to a reader thread: where its rows are in the engine, and the versions
 * and segments that are not in the engine yet.
 * Source  design/storage.md#large-reads (reader threads) and design/sql.md#scans.
 *
 * handed-range/same-view. The thread sees what the tablet itself would return at that timestamp. Its view of the engine
 *     is opened later than the memtables were copied, so each version is in one of the two, or in both. This needs the
 *     versions of a key to arrive in the order of their timestamps, as a leader writes them.
 * handed-range/revalidated. Rows may leave the engine before the thread has its view: by garbage collection, into a
 *     segment, after a split, or with their replica. So its result is valid only if the tablet could still serve the
 *     same read when the result arrives, and no compaction has folded the range meanwhile (`isStillValid`).
 *
 * Example for handed-range/revalidated: the range is exported at timestamp 10. The horizon rises to 20, and GC
 * removes a@5, because there is a@15. The thread finds no version of a at 10. Its result is discarded.
 */
import { type ByteReader, ByteWriter, compareBytes, EMPTY_BYTES } from "../base/bytes.ts";
import { TIMESTAMP_MAX, TIMESTAMP_ZERO, type Timestamp, timestamp } from "../base/timestamp.ts";
import { readGroupId } from "../base/wire-ids.ts";
import type { Kernels } from "../ports/kernels.ts";
import type { EngineReader } from "../storage/engine/engine.ts";
import { compareEnds, decodeRange, encodeRange, type KeyRange } from "./key-range.ts";
import { Memtable } from "./memtable.ts";
import { LayeredView } from "./runs/layered-view.ts";
import { decodeManifest, encodeManifest, type Manifest, segmentsOf } from "./runs/manifest.ts";
import { type RowBatch, scanBatches } from "./runs/row-batch.ts";
import { Segment, type SegmentSource } from "./runs/segment.ts";
import { newestOf, oldestOf, SegmentList } from "./runs/segment-list.ts";
import { segmentKey, TabletKeys } from "./stored-keys.ts";
import { timestampOf, versionOf } from "./stored-version.ts";
import type { TabletPiece } from "./tablet-piece.ts";
import type { Version, VersionReader } from "./tablet-state.ts";
import { TabletView } from "./tablet-view.ts";
import { type VersionEntry, versionAt } from "./version-chain.ts";

export interface ExportedRange {
  /** The input of `openExportedRange`, in a buffer of its own. */
  readonly bytes: Uint8Array;
  /** The requested range, or a prefix of it. */
  readonly range: KeyRange;
  /** handed-range/revalidated */
  readonly isStillValid: () => boolean;
}

export interface ExportRequest {
  /** The range, which must begin in the piece. */
  readonly range: KeyRange;
  readonly at: Timestamp;
  /** Maximum keys copied per memtable; at least 1. The range is truncated if there are more. */
  readonly unflushedKeysMax: number;
  /** Default: only the versions that are visible at `at` are exported. */
  readonly history?: History;
}

/** The versions in (after, at] are exported, and with `withBase` also those that are visible at `after`. */
export interface History {
  readonly after: Timestamp;
  readonly withBase: boolean;
}

type Latin1 = (bytes: Uint8Array) => string;

/** Maximum bytes copied per memtable. One version may exceed it. */
const UNFLUSHED_BYTES_MAX = 1024 * 1024;
/** An estimate for a part in the manifest. If it is too low, the export is copied once more. */
const PART_BYTES = 128;

export function packRange(
  piece: TabletPiece,
  manifest: Manifest,
  { range: { from, to: requested }, at, unflushedKeysMax, history }: ExportRequest,
  latin1: Latin1,
): Omit<ExportedRange, "isStillValid"> {
  let to = compareEnds(requested, piece.range.to) <= 0 ? requested : piece.range.to;
  const unchangedUpTo = history?.withBase === false ? history.after : -1; // version-export/skips-unchanged
  const parts = manifest.committed
    .layersIn({ from, to })
    .flatMap((layer) => layer.filter((part) => oldestOf(part) <= at && newestOf(part) > unchangedUpTo));
  const mayHaveEntries = piece.newest > unchangedUpTo;
  // An unsaved segment is copied, so the range ends before each one that does not have its first key.
  for (const part of parts)
    if (part.segment.unsaved !== undefined && compareBytes(part.from, from) > 0 && compareEnds(part.from, to) < 0)
      to = part.from;
  const unflushed: VersionEntry[] = [];
  let bytes = 0;
  // The oldest first, because a version of a newer memtable replaces one with the same timestamp.
  for (const { versions } of mayHaveEntries ? piece.layers.toReversed() : []) {
    const cursor = versions.cursor(latin1(from), to === undefined ? undefined : latin1(to));
    const bytesMax = bytes + UNFLUSHED_BYTES_MAX;
    for (let keys = 0; cursor.current !== undefined; keys++, cursor.advance()) {
      if (keys === unflushedKeysMax || bytes > bytesMax) {
        to = cursor.current.key;
        break;
      }
      const chain: VersionEntry[] = [];
      for (let entry = versionAt(cursor.current, at); entry !== undefined; entry = entry.older) {
        if (entry.timestamp > unchangedUpTo) chain.push(entry);
        if (entry.timestamp <= (history?.after ?? at)) break;
      }
      for (const entry of chain.reverse()) {
        unflushed.push(entry);
        bytes += entry.key.length + entry.stored.length + 8;
      }
    }
  }
  const range = { from, to };
  const committed = new SegmentList(parts.filter((part) => compareEnds(part.from, to) < 0));
  const exported = { committed, runs: [], cleared: manifest.cleared };
  const unsaved = [...segmentsOf(exported)].filter((segment) => segment.unsaved !== undefined);
  for (const { length } of unsaved) bytes += length + PART_BYTES;
  const out = new ByteWriter(bytes + PART_BYTES * parts.length + 256)
    .varint(piece.keys.storageId)
    .varint(piece.keys.tablet)
    .u53(at);
  encodeRange(out, range);
  out.u8(Number(mayHaveEntries));
  if (history === undefined) out.u8(0);
  else out.u8(1).u53(history.after).u8(Number(history.withBase));
  out.varint(unsaved.length);
  for (const segment of unsaved) out.varint(segment.id).bytes(segment.unsaved ?? EMPTY_BYTES);
  encodeManifest(out, exported);
  for (const { key, stored } of unflushed) out.bytes(key).bytes(stored);
  return { bytes: out.finish(), range };
}

/** The rows of an exported range. Reading them throws DATA_CORRUPT. */
export interface OpenedRange {
  readonly range: KeyRange;
  readonly at: Timestamp;
  readonly history: History | undefined;
  /** The two sources of versions. The entries have no horizon. */
  readonly entries: VersionReader;
  readonly manifest: Manifest;
  /** False: no entry is part of the history. */
  readonly mayHaveEntries: boolean;
  /** The keys in order, including deleted ones. */
  rows(): Iterable<readonly [key: Uint8Array, version: Version]>;
  batches(): Iterable<RowBatch>;
}

/** Throws `BytesError`. */
export function openExportedRange(
  input: ByteReader,
  engine: EngineReader,
  kernels: Pick<Kernels, "crc32" | "latin1">,
): OpenedRange {
  const latin1: Latin1 = (bytes) => kernels.latin1(bytes);
  const keys = new TabletKeys(input.varint(), readGroupId(input));
  const at = timestamp(input.u53());
  const range = decodeRange(input);
  const mayHaveEntries = input.u8() === 1;
  const history = input.u8() === 0 ? undefined : { after: timestamp(input.u53()), withBase: input.u8() === 1 };
  const unsaved = new Map<number, Uint8Array>();
  for (let left = input.varint(); left > 0; left--) unsaved.set(input.varint(), input.bytes());
  const source: SegmentSource = {
    readSegment: (id, offset, length, buffer) => engine.readPart(segmentKey(id), offset, length, buffer),
    corrupted: (error) => error,
    blockCache: undefined,
  };
  const open = (id: number, length: number): Segment =>
    new Segment({ id, length, kernels, source, bytes: unsaved.get(id) });
  const manifest = decodeManifest(input, open);
  const unflushed = new Memtable(TIMESTAMP_MAX); // the engine's newest timestamp is unknown here
  while (input.remaining > 0) {
    const [key, stored] = [input.bytes(), input.bytes()];
    unflushed.putVersion(latin1(key), key, versionOf(stored, timestampOf(stored)));
  }
  const entries = new TabletView({ range, horizon: TIMESTAMP_ZERO, layers: [unflushed], engine, keys, latin1 });
  return {
    ...{ range, at, history, entries, manifest, mayHaveEntries },
    // With `at` as the horizon, cleared ranges apply, and no version that is visible at `at` is hidden.
    rows: () => new LayeredView(entries, manifest, at).scan(range, { at, withDeleted: true }),
    batches: () => scanBatches(entries.scan(range, { at, withDeleted: true }), manifest, range, at),
  };
}
