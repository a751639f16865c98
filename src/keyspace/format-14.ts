/**
 * Converts the tablets of data format 14, which had recent versions in the engine's tree. No other module reads these:
 *
 *     storageId (6) · 1 · key                          newest version     timestamp (8) · flag · value
 *     storageId (6) · 2 · memcomparable(key) · ~ts     older versions     flag · value
 *
 * A newest version that is a deletion is among the older ones too. Tablets that were split from one another shared a
 * storage id, and each merge added a *piece*: a range of keys under another id. Records and rejections are with the
 * first piece.
 *
 * format-14/converted-first. All tablets of a node are converted before any is opened.
 * format-14/head-last. One batch replaces the head, moves the rows of transactions to a new storage id, and writes a
 *     range tombstone for the old rows. Until then only segments that no head lists are written. So a crash leaves each
 *     tablet whole, in one format or the other, and the next start continues.
 * format-14/tree-above-segments. A version in the tree replaces one with the same timestamp in a segment, so the new
 *     segments get a level above the old ones.
 */
import { ByteReader, BytesError, compareBytes } from "../base/bytes.ts";
import { AlthingError, hasCode } from "../base/errors.ts";
import { getTimestamp, getTimestampDescending, TIMESTAMP_BYTES } from "../base/timestamp.ts";
import { defaultLimits } from "../config/limits.ts";
import type { Kernels } from "../ports/kernels.ts";
import type { Ports } from "../ports/ports.ts";
import type { Engine, EngineReader } from "../storage/engine/engine.ts";
import { EVERY_KEY, type KeyRange } from "./key-range.ts";
import { getMemcomparable, memcomparableSize, putMemcomparable } from "./memcomparable.ts";
import { type CompactionLimits, compactionLimitsFor } from "./runs/compaction-limits.ts";
import { decodeManifest, type Manifest } from "./runs/manifest.ts";
import type { Segment } from "./runs/segment.ts";
import { SegmentList } from "./runs/segment-list.ts";
import { SegmentSink } from "./runs/segment-sink.ts";
import type { SharedEngine } from "./shared-engine.ts";
import { type EngineSpan, PREFIX_BYTES, TabletKeys } from "./stored-keys.ts";
import { checkFlag, storedRow } from "./stored-version.ts";
import { headSegments, headWrites, type TabletHead } from "./tablet-head.ts";
import type { RowSpace } from "./tablet-state.ts";
import { TabletStore, type TabletStoreOptions } from "./tablet-store.ts";
import type { VersionRow } from "./tablet-view.ts";

const NEWEST = 1;
const OLDER = 2;
const PROGRESS_MS = 2_000;
const DEFAULT_LIMITS = compactionLimitsFor(defaultLimits.dirtyBytesMax);

/** A range of the engine with rows of the tablet. */
interface RowSpan extends EngineSpan {
  readonly space: RowSpace;
}

/**
 * Converts the tablets that need it, and reports its progress to the observer. `shared` is the only user of `engine`.
 * Fails with DATA_CORRUPT, DISK_FULL or DISK_FAILED; then the caller opens the engine again for another attempt.
 */
export async function convertTablets(
  engine: Engine,
  shared: SharedEngine,
  { kernels, clock, observer }: Pick<Ports, "kernels" | "clock" | "observer">,
  limits: CompactionLimits = DEFAULT_LIMITS,
): Promise<void> {
  const heads = shared.tablets().filter(({ pieces }) => pieces !== undefined);
  if (heads.length === 0) return;
  const progress = { converted: 0, tablets: heads.length, versions: 0 };
  let reportedMs = Number.NEGATIVE_INFINITY;
  const report = (): void => {
    if (clock.monotonicMs() - reportedMs < PROGRESS_MS) return;
    reportedMs = clock.monotonicMs();
    observer.observe({ type: "tablets-converting", level: "info", ...progress });
  };
  try {
    while (await shared.segments.sweep()); // what an interrupted conversion has written
    for (const head of heads) {
      report();
      const sink = new SegmentSink({ store: shared.segments, kernels, limits, level: 1 });
      const pinned: Segment[] = [];
      const snapshot = engine.snapshot();
      try {
        for (const { key, timestamp, stored } of versionsOf(snapshot, head)) {
          sink.add(key, key.length, storedRow(stored, timestamp));
          progress.versions++;
          if (!sink.hasUnsaved) continue;
          await sink.save(pinned);
          report();
        }
      } finally {
        snapshot.close();
      }
      const manifest = manifestOf(head, sink, shared, kernels);
      await sink.save(pinned);
      await replaceHead(engine, shared, head, manifest);
      shared.segments.unpin(pinned);
      progress.converted++;
      // The next tablet may need the pages of this one. Otherwise they are freed in the background.
      while (shared.isSpaceLow() && (await shared.gcStep())) report();
    }
  } catch (cause) {
    if (!hasCode(cause, "DISK_FULL")) throw cause;
    const next = "no data was lost; free some space on it, and start the node again";
    throw new AlthingError(
      "DISK_FULL",
      `Cannot convert the tablets to this version's format: the disk is full; ${next}`,
      { cause },
    );
  }
  observer.observe({ type: "tablets-converted", level: "info", ...progress });
}

/** format-14/head-last */
async function replaceHead(engine: Engine, shared: SharedEngine, old: TabletHead, manifest: Manifest): Promise<void> {
  const { tablet } = old;
  const keys = new TabletKeys(shared.newStorageId(), tablet);
  const head = { ...old, storageId: keys.storageId, ...headSegments(manifest) };
  const writes = headWrites(head);
  for (const [space, name, value] of rowsOf(engine, old))
    writes.push({ type: "put", key: keys.row(space, name), value });
  const tombstone = shared.createTombstone([...piecesOf(old).flatMap(versionSpans), ...rowSpans(old)]);
  await shared.write([...writes, ...tombstone.writes]);
  shared.segments.setUsed(tablet, head.segments);
  shared.scheduleDeletion(tombstone);
}

/** Opens a tablet of either format for a reader that must not write. Versions of format 14 are loaded into memory. */
export function openWithoutConversion(engine: EngineReader, options: TabletStoreOptions): TabletStore {
  const { tablet, sharedEngine: shared, kernels } = options;
  const old = shared.head(tablet);
  if (old?.pieces === undefined) return new TabletStore(options);
  const sink = new SegmentSink({ store: shared.segments, kernels, limits: DEFAULT_LIMITS, level: 1 });
  for (const { key, timestamp, stored } of versionsOf(engine, old))
    sink.add(key, key.length, storedRow(stored, timestamp));
  const { pieces: _, ...fields } = old;
  const converted = {
    head: { ...fields, storageId: shared.newStorageId() },
    manifest: manifestOf(old, sink, shared, kernels),
  };
  const store = new TabletStore({ ...options, converted });
  for (const [space, name, bytes] of rowsOf(engine, old)) store.setRow(space, name, bytes);
  return store;
}

/** format-14/tree-above-segments */
function manifestOf(head: TabletHead, sink: SegmentSink, { segments }: SharedEngine, kernels: Kernels): Manifest {
  const old = decodeManifest(new ByteReader(head.manifest), (id, length) => segments.open(id, length, kernels));
  const below = old.committed.parts.map((part) => ({ ...part, level: 0 }));
  return { ...old, committed: new SegmentList([...below, ...sink.finish()]) };
}

interface Piece {
  readonly keys: TabletKeys;
  readonly range: KeyRange;
}

function piecesOf({ tablet, storageId, range, pieces = [] }: TabletHead): Piece[] {
  return [{ from: range.from, storageId }, ...pieces].map((piece, i) => ({
    keys: new TabletKeys(piece.storageId, tablet),
    range: { from: piece.from, to: pieces[i]?.from ?? range.to },
  }));
}

function versionSpans({ keys, range }: Piece): [newest: EngineSpan, older: EngineSpan] {
  const encoded = (key: Uint8Array): Uint8Array => {
    const out = new Uint8Array(memcomparableSize(key.length));
    putMemcomparable(out, 0, key);
    return out;
  };
  const older = { from: encoded(range.from), to: range.to && encoded(range.to) };
  return [keys.plainSpan(NEWEST, range), keys.plainSpan(OLDER, older)];
}

function rowSpans(head: TabletHead): RowSpan[] {
  const first = new TabletKeys(head.storageId, head.tablet);
  return [
    ...piecesOf(head).map(({ keys, range }): RowSpan => ({ space: "intent", ...keys.rowSpan("intent", range) })),
    ...(["record", "rejection"] as const).map((space) => ({ space, ...first.rowSpan(space, EVERY_KEY) })),
  ];
}

function* rowsOf(engine: EngineReader, head: TabletHead): Generator<[RowSpace, name: Uint8Array, bytes: Uint8Array]> {
  const keys = new TabletKeys(head.storageId, head.tablet);
  for (const { space, from, to } of rowSpans(head))
    for (const [stored, bytes] of engine.range({ from, to })) yield [space, keys.nameOf(space, stored), bytes];
}

/** All versions of the tablet in the tree, garbage included, in key order and the newest of a key first. */
function* versionsOf(engine: EngineReader, head: TabletHead): Generator<VersionRow, void, undefined> {
  for (const [newestSpan, olderSpan] of piecesOf(head).map(versionSpans)) {
    const history = engine.range(olderSpan)[Symbol.iterator]();
    try {
      let older = nextOlder(history);
      for (const [name, value] of engine.range(newestSpan)) {
        const key = name.subarray(PREFIX_BYTES);
        const newest = { key, timestamp: getTimestamp(value, 0), stored: value.subarray(TIMESTAMP_BYTES) };
        checkFlag(newest.stored);
        yield newest;
        for (; older !== undefined && compareBytes(older.key, key) === 0; older = nextOlder(history))
          if (older.timestamp < newest.timestamp) yield older;
      }
      if (older !== undefined) throw new BytesError("an older version of a key without its newest one");
    } catch (cause) {
      if (!(cause instanceof BytesError)) throw cause;
      throw new AlthingError("DATA_CORRUPT", `Cannot convert tablet ${head.tablet}: ${cause.message}`, { cause });
    } finally {
      history.return?.();
    }
  }
}

function nextOlder(rows: Iterator<readonly [key: Uint8Array, value: Uint8Array]>): VersionRow | undefined {
  const next = rows.next();
  if (next.done === true) return undefined;
  const [name, stored] = next.value;
  const { key, end } = getMemcomparable(name, PREFIX_BYTES);
  if (end + TIMESTAMP_BYTES !== name.length) throw new BytesError("a version's key has another length");
  checkFlag(stored);
  return { key, timestamp: getTimestampDescending(name, end), stored };
}
