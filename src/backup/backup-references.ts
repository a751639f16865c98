/** What the rows of a backup refer to outside themselves: the blobs of files, and the storages of dropped tables. */
import { compareBytes } from "../base/bytes.ts";
import type { Timestamp } from "../base/timestamp.ts";
import { BlobFinder } from "../fs/objects/blob-finder.ts";
import { FILES, UPLOADS } from "../fs/objects/object-keys.ts";
import { RowReferences } from "../fs/objects/row-references.ts";
import { compareEnds, type KeyRange } from "../keyspace/key-range.ts";
import { RowKind } from "../keyspace/runs/block.ts";
import { segmentCursor } from "../keyspace/runs/row-merge.ts";
import { decodeTuple, tupleRange } from "../keyspace/tuple.ts";
import { databaseRange, garbageDatabase, oidOfKey } from "../sql/catalog/catalog-store.ts";
import { chunkRange, storageRange } from "../sql/storage/row-keys.ts";
import { BLOB_BYTES_MAX } from "../storage/blobs/blob-format.ts";
import type { BlobId } from "../storage/blobs/blob-id.ts";
import { VALUE_OFFSET } from "../txn/tablet/stored-value.ts";
import { type BackupData, spanOf } from "./format/backup-chain.ts";
import { spanIn, type VersionSpan } from "./format/data-file.ts";
import type { Contents } from "./format/manifest.ts";
import { blobsIn, referencingRows } from "./referenced-blobs.ts";

export interface NeededBlob extends BlobId {
  /** The length that the files need. The blob may be longer if it is shared. */
  readonly bytesMin: number;
  readonly isShared: boolean;
}

/** Yields to the event loop. */
type Pause = () => Promise<void>;
type Visit = (key: Uint8Array, at: number, value: Uint8Array | undefined) => void;

const ROWS_PER_PAUSE = 1_000;

/** Visits every version in `range`, in key order and the newest first. */
async function eachVersion(backup: BackupData, range: KeyRange, pause: Pause, visit: Visit): Promise<void> {
  const overlaps = ({ from, to }: VersionSpan): boolean =>
    compareEnds(from.key, range.to) < 0 && (to === undefined || compareBytes(to.key, range.from) >= 0);
  let visited = 0;
  for (const file of backup.contents.rows) {
    if (!overlaps(spanOf(file))) continue;
    const reader = backup.reader(file);
    const entries = (await reader.index()).filter(({ label }) => overlaps(spanIn(label)));
    for await (const [, content] of reader.contents(entries)) {
      for (const cursor = segmentCursor(backup.segment(content), range); cursor.isValid; cursor.next()) {
        const key = cursor.key();
        for (const { kind, stamp, bytes, start, end } of cursor.rows.slice(0, cursor.count)) {
          visit(key, stamp, kind === RowKind.put ? bytes.subarray(start + VALUE_OFFSET, end) : undefined);
          if (++visited % ROWS_PER_PAUSE === 0) await pause();
        }
      }
    }
  }
}

/** Visits each reference to a blob in any version in the backup. `from`: as in its manifest. */
export async function eachNeededBlob(
  backup: BackupData,
  from: Timestamp,
  pause: Pause,
  visit: (blob: NeededBlob) => void,
  blobBytes: number = BLOB_BYTES_MAX,
): Promise<void> {
  const [base, changes] = [new RowReferences(), new RowReferences()];
  await eachVersion(backup, referencingRows, pause, (bytes, at, value) => {
    if (value === undefined) return;
    const key = decodeTuple(bytes);
    // A part is written only while its upload exists, but the upload's row may be in an earlier backup.
    if (at > from && key[1] === UPLOADS[1]) changes.of(key.slice(0, 3), value);
    const { extents, isShared } = (at > from ? changes : base).of(key, value);
    for (const extent of extents)
      for (const { id, bytesMin } of blobsIn(extent, blobBytes)) if (bytesMin > 0) visit({ ...id, bytesMin, isShared });
  });
}

/** The path of a file that has the blob, for an error message. Undefined: these backups do not tell. */
export async function fileWithBlob(
  backups: readonly BackupData[],
  id: BlobId,
  pause: Pause,
): Promise<string | undefined> {
  const finder = new BlobFinder(id);
  for (const backup of backups) {
    await eachVersion(backup, tupleRange(FILES), pause, (key, _, value) => {
      if (value !== undefined) finder.visit(decodeTuple(key), value);
    });
  }
  return finder.path;
}

/** A storage leaves the list of garbage only after its ranges were cleared (dropped-storage/listed). */
export async function droppedRanges(backup: BackupData, pause: Pause): Promise<Contents["dropped"]> {
  const dropped: Contents["dropped"][number][] = [];
  await eachVersion(backup, databaseRange(garbageDatabase), pause, (key, at, value) => {
    if (value !== undefined) return;
    for (const { from, to } of [storageRange(oidOfKey(key)), chunkRange(oidOfKey(key))])
      if (to !== undefined) dropped.push({ from: from.toBase64(), to: to.toBase64(), at });
  });
  return dropped;
}
