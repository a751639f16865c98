/** Turns memtables into segments, for a checkpoint or for the child of a split. It reads no stored segment. */
import type { Steps } from "../base/slices.ts";
import type { KeyRange } from "./key-range.ts";
import type { SegmentPart } from "./runs/segment-list.ts";
import { SegmentSink, type SinkOptions } from "./runs/segment-sink.ts";
import { VersionMerge } from "./runs/version-merge.ts";
import type { TabletView } from "./tablet-view.ts";

/** Work between two yields, in bytes: about a millisecond. */
const SLICE_BYTES = 1024 * 1024;
const ROW_BYTES = 256;

/** The versions of the view's memtables in `range`, without garbage, as unsaved parts above those of its manifest. */
export function* flushSteps(
  { memtables, manifest: { committed, cleared }, horizon }: TabletView,
  range: KeyRange,
  options: Pick<SinkOptions, "store" | "kernels" | "limits">,
): Steps<readonly SegmentPart[]> {
  // One segment, unless the memtable is far above its limit.
  const limits = { ...options.limits, segmentBytes: 4 * options.limits.segmentBytes };
  const dataBytes = memtables.reduce((sum, { table }) => sum + table.dataBytes, 0);
  const capacity = Math.ceil(1.125 * Math.min(dataBytes, limits.segmentBytes)) + 256;
  const sink = new SegmentSink({ ...options, limits, capacity, level: committed.topLevel + 1 });
  const retention = { horizon, cleared, others: committed.layers };
  let work = 0;
  for (const merge = new VersionMerge(memtables, [], range, {}); merge.next();) {
    for (let isLast = false; !isLast;) {
      const row = merge.nextRetained(retention);
      isLast = row === undefined;
      if (row !== undefined) sink.add(merge.keyBytes, merge.keyLength, row);
      work += row === undefined ? ROW_BYTES : ROW_BYTES + row.end - row.start;
      if (work < SLICE_BYTES) continue;
      work = 0;
      yield;
    }
  }
  return sink.finish();
}
