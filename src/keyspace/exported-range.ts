/**
 * A range of a tablet at one timestamp, exported to a reader thread: a manifest, and copies of the segments that are
 * not in the engine yet. The versions of the memtables are one more such segment.
 * Source  design/storage.md#large-reads (reader threads) and design/sql.md#scans.
 *
 * handed-range/same-view. The thread sees what the tablet itself would return at that timestamp.
 * handed-range/revalidated. A segment may be deleted before the thread reads it: after a compaction, or with its
 *     replica. So the result, or the error, counts only if the tablet could still serve the same read when it arrives,
 *     and all the segments are still in use (`isStillValid`).
 */
import { type ByteReader, ByteWriter, compareBytes, EMPTY_BYTES } from "../base/bytes.ts";
import { type Timestamp, timestamp } from "../base/timestamp.ts";
import type { Kernels } from "../ports/kernels.ts";
import type { EngineReader } from "../storage/engine/engine.ts";
import { compareEnds, decodeRange, encodeRange, type KeyRange } from "./key-range.ts";
import { decodeManifest, encodeManifest, type Manifest, segmentsOf } from "./runs/manifest.ts";
import { type RowBatch, scanBatches } from "./runs/row-batch.ts";
import { openSegment, Segment, type SegmentSource } from "./runs/segment.ts";
import { newestOf, oldestOf, partsOf, SegmentList } from "./runs/segment-list.ts";
import { SegmentWriter } from "./runs/segment-writer.ts";
import { VersionMerge } from "./runs/version-merge.ts";
import { segmentKey } from "./stored-keys.ts";
import type { Version } from "./tablet-state.ts";
import { TabletView } from "./tablet-view.ts";

export interface ExportedRange {
  /** The input of `openExportedRange`, in a buffer of its own. */
  readonly bytes: Uint8Array;
  /** All versions that it has. With `inPlace` the caller reads these, before anything else runs. */
  readonly manifest: Manifest;
  /** The requested range, or a prefix of it. */
  readonly range: KeyRange;
  /** handed-range/revalidated */
  readonly isStillValid: () => boolean;
}

export interface ExportRequest {
  /** The range, which is within the tablet's. */
  readonly range: KeyRange;
  readonly at: Timestamp;
  /** Maximum keys copied from the memtables; at least 1. The range is truncated if there are more. */
  readonly unflushedKeysMax: number;
  /** Default: only the versions that are visible at `at` are exported. */
  readonly history?: History;
  /** The range stays on this thread, and gets no `bytes`. It is truncated after `partsMax` parts of any layer. */
  readonly inPlace?: { readonly partsMax: number };
}

/** The versions in (after, at] are exported, and with `withBase` also those that are visible at `after`. */
export interface History {
  readonly after: Timestamp;
  readonly withBase: boolean;
}

/** Maximum bytes copied from the memtables. One key may exceed it. */
const UNFLUSHED_BYTES_MAX = 1024 * 1024;
/** An estimate for a part in the manifest. If it is too low, the export is copied once more. */
const PART_BYTES = 128;

export interface PackedRange extends Omit<ExportedRange, "isStillValid"> {
  /** The segments that the thread reads from the engine. */
  readonly stored: readonly number[];
}

export function packRange(view: TabletView, request: ExportRequest, kernels: Pick<Kernels, "crc32">): PackedRange {
  const { manifest } = view;
  const { at, history, inPlace } = request;
  const { from } = request.range;
  let { to } = request.range;
  const unchangedUpTo = history?.withBase === false ? history.after : -1; // version-export/skips-unchanged
  const layers = manifest.committed.layersIn({ from, to });
  const parts = layers.flatMap((layer) =>
    layer.slice(0, inPlace?.partsMax).filter((part) => oldestOf(part) <= at && newestOf(part) > unchangedUpTo),
  );
  // An unsaved segment is copied, so the range ends before each one that does not have its first key.
  const limits =
    inPlace === undefined
      ? parts.filter((part) => part.segment.unsaved !== undefined)
      : layers.flatMap((layer) => layer[inPlace.partsMax] ?? []);
  for (const part of limits) if (compareBytes(part.from, from) > 0 && compareEnds(part.from, to) < 0) to = part.from;
  const { range, segment } = unflushedVersions(view, { ...request, range: { from, to } }, unchangedUpTo, kernels);
  const level = manifest.committed.topLevel + 1; // manifest/levels
  if (segment !== undefined) parts.push(...partsOf(segment, range, { firstSequence: 0, level, commit: undefined }));
  const committed = new SegmentList(parts.filter((part) => compareEnds(part.from, range.to) < 0));
  const exported = { committed, runs: [], cleared: manifest.cleared };
  if (inPlace !== undefined) return { bytes: EMPTY_BYTES, manifest: exported, range, stored: [] };
  const segments = [...segmentsOf(exported)];
  const unsaved = segments.filter((each) => each.unsaved !== undefined);
  const out = new ByteWriter(unsaved.reduce((sum, { length }) => sum + length, PART_BYTES * (parts.length + 2)));
  encodeRange(out.u53(at), range);
  if (history === undefined) out.u8(0);
  else out.u8(1).u53(history.after).u8(Number(history.withBase));
  out.varint(unsaved.length);
  for (const each of unsaved) out.varint(each.id).bytes(each.unsaved ?? EMPTY_BYTES);
  encodeManifest(out, exported);
  const stored = segments.flatMap((each) => (each.unsaved ? [] : [each.id]));
  return { bytes: out.finish(), manifest: exported, range, stored };
}

/** The requested versions of the memtables, for the returned beginning of the range. */
function unflushedVersions(
  { memtables }: TabletView,
  { range, at, unflushedKeysMax, history }: ExportRequest,
  unchangedUpTo: number,
  kernels: Pick<Kernels, "crc32">,
): { readonly range: KeyRange; readonly segment: Segment | undefined } {
  const merge = new VersionMerge(
    memtables.filter(({ table }) => table.newest > unchangedUpTo),
    [],
    range,
    {},
  );
  let writer: SegmentWriter | undefined;
  let { to } = range;
  for (let keys = 0; merge.next(); keys++) {
    if (keys === unflushedKeysMax || (writer?.bytes ?? 0) > UNFLUSHED_BYTES_MAX) {
      to = new Uint8Array(merge.key());
      break;
    }
    for (let row = merge.rowAt(at); row !== undefined && row.stamp > unchangedUpTo; row = merge.rowAt(row.stamp - 1)) {
      (writer ??= new SegmentWriter({ kernels })).addRow(merge.keyBytes, merge.keyLength, row);
      if (row.stamp <= (history?.after ?? at)) break;
    }
  }
  return { range: { from: range.from, to }, segment: writer && openSegment(writer.finish(), kernels) };
}

/** The rows of an exported range. Reading them throws DATA_CORRUPT. */
export interface OpenedRange {
  readonly range: KeyRange;
  readonly at: Timestamp;
  readonly history: History | undefined;
  readonly manifest: Manifest;
  /** The keys in order, including deleted ones. */
  rows(): Iterable<readonly [key: Uint8Array, version: Version]>;
  batches(): Iterable<RowBatch>;
}

/** Throws `BytesError`. */
export function openExportedRange(
  input: ByteReader,
  engine: EngineReader,
  kernels: Pick<Kernels, "crc32">,
): OpenedRange {
  const at = timestamp(input.u53());
  const range = decodeRange(input);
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
  return {
    ...{ range, at, history, manifest },
    // With `at` as the horizon, cleared ranges apply, and no version that is visible at `at` is hidden.
    rows: () => new TabletView(range, at, [], manifest).scan(range, { at, withDeleted: true }),
    batches: () => scanBatches([], manifest, range, at),
  };
}
