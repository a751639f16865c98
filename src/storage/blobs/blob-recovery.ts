/**
 * Rebuilds the blob index at startup. Segments are read newest first, because a mark is always written after the record
 * that it marks, and a copy after its source:
 *
 *     segment 9: blob A, mark (7, A)     A is at 9, and the record in 7 is garbage
 *     segment 8: blob B                  B is at 8
 *     segment 7: blob A, blob B          A was copied and marked. B was copied, but the node stopped before it
 *                                        removed 7, so B's old record is marked now
 */
import { AlthingError } from "../../base/errors.ts";
import type { DiskFile } from "../../ports/disk.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { Ports } from "../../ports/ports.ts";
import { type BlobFiles, ignoreFull, NO_SEGMENT } from "./blob-files.ts";
import { SECTOR_BYTES } from "./blob-format.ts";
import { blobIdText } from "./blob-id.ts";
import { BlobIndex, type BlobLocation } from "./blob-index.ts";
import type { ActiveSegment } from "./blob-log.ts";
import { SalvagedFile } from "./salvaged-file.ts";
import { readSegmentList, type SegmentContent, SegmentList } from "./segment-list.ts";
import { readSalt, scanSegment } from "./segment-scan.ts";
import { SegmentTable } from "./segment-table.ts";

export interface RecoveredBlobs {
  readonly salt: number;
  readonly highestSegment: number;
  /** The last segment, if it ends cleanly. Writing continues there. */
  readonly active: ActiveSegment | undefined;
  readonly index: BlobIndex;
  readonly segments: SegmentTable;
  /** Records that must be marked as garbage. */
  readonly unmarked: readonly BlobLocation[];
  /** Segments with unreadable parts, which may contain more blobs, and others that must stay because of them. */
  readonly withGaps: ReadonlySet<number>;
  /** Older records that are marked only when their blob is deleted, by `blobIdText`. */
  readonly spares: ReadonlyMap<string, readonly BlobLocation[]>;
  readonly tornBytes: number;
  readonly damagedBytes: number;
}

export async function recoverBlobs(
  ports: Pick<Ports, "kernels" | "random">,
  files: BlobFiles,
  segmentBytes: number,
): Promise<RecoveredBlobs> {
  const { numbers, highest } = await files.find();
  const salt = (await findSalt(ports, files, numbers)) ?? ports.random.below(0x1_0000_0000);
  await persistSalt(ports, files, salt);
  const index = new BlobIndex();
  const segments = new SegmentTable();
  const garbage = new Map<number, Set<number>>();
  const unmarked: BlobLocation[] = [];
  const withGaps = new Set<number>();
  const spares = new Map<string, readonly BlobLocation[]>();
  let active: ActiveSegment | undefined;
  /** The next startup scans a torn segment again. If it was only misread, that scan may find more marks. */
  let isProvisional = false;
  let tornBytes = 0;
  let damagedBytes = 0;
  for (const segment of numbers.toReversed()) {
    const isLast = segment === numbers.at(-1);
    const bytes = await files.readList(segment);
    let content: SegmentContent | undefined =
      bytes === undefined ? undefined : readSegmentList(ports.kernels, segment, bytes);
    if (content === undefined) {
      const scanned = await files.use(segment, async (file) => {
        if (isLast) await file.sync(); // a killed process may leave bytes that are readable and not durable
        const salvaged = new SalvagedFile(file);
        const found = await scanSegment(ports.kernels, salvaged, { segment, salt });
        if (salvaged.hasGaps || found.hasGaps) withGaps.add(segment);
        return found;
      });
      if (scanned === undefined) continue;
      content = scanned;
      tornBytes += scanned.tornBytes;
      damagedBytes += scanned.damagedBytes;
      // A list that cannot be read now may be read at the next startup, and would hide what is appended.
      const isOpen = isLast && bytes === undefined && scanned.tornBytes === 0;
      if (withGaps.has(segment)) {
        // The next startup scans it again, and may find more. Until then nothing is written to it.
      } else if (isOpen && scanned.endBytes > SECTOR_BYTES && scanned.endBytes < segmentBytes) {
        active = { list: listOf(segment, content), endBytes: scanned.endBytes };
      } else {
        const list = listOf(segment, content).finish(ports.kernels, salt, content.endBytes);
        await files.writeList(segment, list).catch((error: unknown) => {
          ignoreFull(error); // the next startup scans the segment again
          isProvisional ||= scanned.tornBytes > 0;
        });
      }
    }
    segments.grow(segment, content.endBytes);
    segments.addMarks(segment, content.marks);
    for (const mark of content.marks) {
      const known = garbage.get(mark.segment);
      if (known === undefined) garbage.set(mark.segment, new Set([mark.offset]));
      else known.add(mark.offset);
    }
    const marked = garbage.get(segment);
    garbage.delete(segment);
    // Within a segment, too, the newest record of a blob wins.
    for (const blob of content.blobs.toReversed()) {
      if (marked?.has(blob.offset) === true) continue;
      if (index.get(blob.id) !== undefined) {
        // A gap may hide a mark of the newer record, and then this one is the blob's last.
        const [location, id] = [{ segment, offset: blob.offset }, blobIdText(blob.id)];
        if (withGaps.size === 0 && !isProvisional) unmarked.push(location);
        else {
          withGaps.add(segment);
          spares.set(id, [...(spares.get(id) ?? []), location]);
        }
        continue;
      }
      index.set(blob);
      segments.addBlob(segment, blob.bodyBytes);
    }
  }
  return {
    salt,
    highestSegment: highest,
    active,
    index,
    segments,
    unmarked,
    withGaps,
    spares,
    tornBytes,
    damagedBytes,
  };
}

/**
 * All segments have the same salt, so one readable head or list is enough. No record can be read without the salt: a
 * store with one segment would lose all blobs with the first sector of its file. So a second copy exists
 * (`persistSalt`).
 */
async function findSalt(
  { kernels }: Pick<Ports, "kernels">,
  files: BlobFiles,
  numbers: readonly number[],
): Promise<number | undefined> {
  if (numbers.length === 0) return undefined;
  const heads: SalvagedFile[] = [];
  let hasRecords = false;
  for (const segment of numbers) {
    const read = async (file: DiskFile): Promise<number | undefined> => {
      const head = new SalvagedFile(file);
      heads.push(head);
      const salt = await readSalt(kernels, segment, head);
      if (salt === undefined) hasRecords ||= (await file.length()) > SECTOR_BYTES;
      return salt;
    };
    const salt = (await files.use(segment, read)) ?? (await saltInList(kernels, files, segment));
    if (salt !== undefined) return salt;
  }
  const salt = await saltInList(kernels, files, NO_SEGMENT);
  if (salt !== undefined) return salt;
  const copy = await files.readList(NO_SEGMENT);
  const isUnreadable = heads.some(({ hasGaps }) => hasGaps) || copy?.length === 0;
  if (!isUnreadable && (copy === undefined || !hasRecords)) return undefined;
  // With a new salt, the blobs written from now on would be lost if the old one became readable again.
  const returned = isUnreadable ? "EIO" : "corrupt data";
  const why = `the disk returns ${returned} for the beginning of their files; nothing was changed; repair or replace the disk`;
  throw new AlthingError("DISK_FAILED", `Cannot read the blobs: ${why}`, {
    details: isUnreadable ? { errno: "EIO" } : {},
  });
}

async function saltInList(
  kernels: Pick<Kernels, "crc32">,
  files: BlobFiles,
  segment: number,
): Promise<number | undefined> {
  const bytes = await files.readList(segment);
  return bytes === undefined ? undefined : readSegmentList(kernels, segment, bytes)?.salt;
}

async function persistSalt({ kernels }: Pick<Ports, "kernels">, files: BlobFiles, salt: number): Promise<void> {
  if ((await saltInList(kernels, files, NO_SEGMENT)) === salt) return;
  const list = new SegmentList(NO_SEGMENT).finish(kernels, salt, 0);
  await files.writeList(NO_SEGMENT, list).catch(ignoreFull); // the next startup retries
}

function listOf(segment: number, content: SegmentContent): SegmentList {
  const list = new SegmentList(segment);
  for (const blob of content.blobs) list.addBlob(blob);
  for (const mark of content.marks) list.addMark(mark);
  return list;
}
