/**
 * Creates the first state of a branch's tablet on this node: a head that lists segments of its parent. No row is read
 * or copied, and the parent does not change.
 * Source  the clones of YugabyteDB; design/storage.md#branches.
 *
 * tablet-fork/ceiling. The fork has no version after its timestamp. Such rows may be in its segments, so each part gets
 *     the timestamp as its highest stamp, above which no read looks.
 * tablet-fork/same-state. The fork's horizon is its timestamp, and it has no intents, records or runs. So its state is
 *     the parent's snapshot and nothing else, however far each replica of the parent has compacted or applied its log.
 * tablet-fork/keeps-segments. The segments count as the fork's from before its head is written. The parent may replace
 *     them at any time.
 */
import { assert } from "../base/assert.ts";
import type { GroupId } from "../base/ids.ts";
import type { Timestamp } from "../base/timestamp.ts";
import type { KeyRange } from "./key-range.ts";
import { clippedManifest, type Manifest } from "./runs/manifest.ts";
import { newestOf, oldestOf, SegmentList, without } from "./runs/segment-list.ts";
import type { SharedEngine } from "./shared-engine.ts";
import { headSegments, headWrites } from "./tablet-head.ts";

export interface TabletFork {
  readonly tablet: GroupId;
  /** Within the parent's. */
  readonly range: KeyRange;
  /** Not below the parent's horizon. */
  readonly at: Timestamp;
  /** The keys whose rows are not inherited. */
  readonly cuts: readonly KeyRange[];
  /** The metadata of the new group's first checkpoint. */
  readonly meta: Uint8Array;
}

/** `parent` has all versions up to `fork.at`, in saved segments. Fails as `SharedEngine.write` does. */
export async function writeFork(engine: SharedEngine, parent: Manifest, fork: TabletFork): Promise<void> {
  const { tablet, range, at, cuts, meta } = fork;
  const { committed, cleared } = clippedManifest(parent, range);
  const older = committed.parts.filter((part) => oldestOf(part) <= at);
  const parts = cuts
    .reduce((rest, cut) => rest.flatMap((part) => without(part, cut)), older)
    .map((part) => (newestOf(part) > at ? { ...part, highestStamp: at } : part)); // tablet-fork/ceiling
  const isSaved = parts.every(({ segment }) => engine.segments.isUsed(segment.id));
  assert(isSaved, "tablet-fork/keeps-segments: a fork lists only stored segments", { tablet });
  const manifest = { committed: new SegmentList(parts), runs: [], cleared };
  const head = { tablet, storageId: engine.newStorageId(), ...headSegments(manifest), range, horizon: at, meta };
  engine.segments.setUsed(tablet, head.segments); // tablet-fork/keeps-segments
  try {
    await engine.write(headWrites(head));
  } catch (error) {
    engine.segments.setUsed(tablet, []);
    throw error;
  }
}
