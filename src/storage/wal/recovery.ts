/**
 * Reads the log at startup, and repairs its files as `recovered-log.ts` has decided. It reads whole segments,
 * prefetching the next while it scans one.
 *
 * A torn tail is overwritten with zeroes. Records that are kept without proof that they were durable are rewritten and
 * synced before any group sees them. A sync alone would not be enough: after a failed sync the page cache may treat
 * data as written that never reached the disk (Rebello et al., ATC'20). If only unused space was truncated from the
 * last file, its length is restored, so that wal/length-in-head holds for the next batches.
 *
 * wal/unreadable-log-kept. If files have content but no valid header, the salt may be wrong. Recovery removes none of
 *     them, so that the right salt still reads the log.
 * wal/watermark-kept. The headers of a torn batch may be the only proof that the batch before it was durable. If the
 *     log has an unreadable record, a note with their watermark is synced behind them before they are overwritten.
 *
 * Without wal/watermark-kept: record 5 of the batch 4–6 is damaged, and the batch 7–8 is torn. The first start reports
 * record 5, and erases 7 and 8. The second start takes record 5 for a torn tail, and silently drops 5 and 6.
 */
import { assert } from "../../base/assert.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Disk, DiskFile } from "../../ports/disk.ts";
import type { Kernels } from "../../ports/kernels.ts";
import {
  alignUp,
  bodyCrc32,
  HEADER_BYTES,
  type HeaderCodec,
  nextMagic,
  RECORD_ALIGNMENT,
  recordBytes,
  SECTOR_BYTES,
} from "./record-header.ts";
import { type AssembledLog, type RecordLocation, RecoveredLog, type ScannedSegment } from "./recovered-log.ts";
import type { Segment } from "./segment.ts";
import { findSegments, segmentName } from "./segment-files.ts";
import { SegmentReader } from "./segment-reader.ts";

export interface RecoveredFiles {
  readonly log: AssembledLog;
  /** Segments after the end of the log, ascending and without a gap, that have their full length: ready for use. */
  readonly prepared: readonly number[];
  readonly highest: number;
  readonly tornBytes: number;
  /** Files from which bodies are still read, by segment. Close each with its segment. */
  readonly files: Map<number, DiskFile>;
}

export async function recover(
  ports: { readonly disk: Disk; readonly kernels: Pick<Kernels, "crc32"> },
  codec: HeaderCodec,
  options: { readonly directory: string; readonly segmentBytes: number },
): Promise<RecoveredFiles> {
  const { disk, kernels } = ports;
  const reader = new SegmentReader(disk, options.directory, kernels);
  try {
    return await recoverWith(reader, disk, codec, kernels, options);
  } catch (error) {
    await reader.close();
    throw error;
  }
}

async function recoverWith(
  reader: SegmentReader,
  disk: Disk,
  codec: HeaderCodec,
  kernels: Pick<Kernels, "crc32">,
  { directory, segmentBytes }: { readonly directory: string; readonly segmentBytes: number },
): Promise<RecoveredFiles> {
  const numbers = await findSegments(disk, directory);
  const found = new RecoveredLog(numbers[0] ?? 1, segmentBytes);
  const lengths = new Map<number, number>();
  let hasHeaders = false;
  let beginning = new Uint8Array(0); // of the oldest segment
  let ahead = numbers[0] === undefined ? undefined : reader.read(numbers[0]);
  for (let i = 0; i < numbers.length; i++) {
    const segment = await ahead;
    assert(segment !== undefined, "a read is in progress for each segment");
    const next = numbers[i + 1];
    ahead = next === undefined ? undefined : reader.read(next);
    ahead?.catch(() => undefined); // the next iteration handles the error
    lengths.set(segment.number, segment.bytes.length);
    if (i === 0) beginning = Uint8Array.from(segment.bytes.subarray(0, 2 * HEADER_BYTES));
    if (scan(segment, found, codec, kernels)) hasHeaders = true;
  }
  const isUnreadable = !hasHeaders && beginning.some((byte) => byte !== 0); // wal/unreadable-log-kept
  if (isUnreadable && codec.isForeign(beginning)) {
    const why = "it was written with another identity file, or walSalt in that file is corrupt; nothing was changed";
    throw new AlthingError("DATA_FOREIGN", `Cannot read the WAL: ${why}; put back this directory's own file identity`);
  }
  const log = found.finish();
  for (const [number, file] of reader.files) {
    if (log.segments.some((segment) => segment.number === number)) continue;
    reader.files.delete(number);
    await file.close();
  }
  const tornBytes = await repair(disk, directory, log, codec, kernels);

  const active = log.segments.at(-1);
  const isUsable = active !== undefined && !log.damagedSegments.has(active.number);
  if (isUsable && (lengths.get(active.number) ?? 0) < active.fileBytes) await lengthen(disk, directory, active);
  const last = active?.number ?? (numbers[0] ?? 1) - 1;
  const prepared: number[] = [];
  for (let number = last + 1; lengths.get(number) === segmentBytes; number++) prepared.push(number);
  const highest = last + prepared.length;
  for (const number of numbers.filter((n) => n > highest && !isUnreadable).reverse()) {
    await disk.remove(`${directory}/${segmentName(number)}`);
    await disk.syncDirectory(directory);
  }
  return { log, prepared, highest, tornBytes, files: reader.files };
}

/**
 * Offers every intact header to the log: record after record, and after a bad one the next header that verifies.
 * Returns false if there is none.
 */
function scan(
  segment: ScannedSegment,
  log: RecoveredLog,
  codec: HeaderCodec,
  kernels: Pick<Kernels, "crc32">,
): boolean {
  const { bytes, number } = segment;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  log.beginSegment(segment);
  let at = 0;
  let hasHeaders = false;
  while (at + HEADER_BYTES <= bytes.length) {
    const header = codec.read(bytes, view, at, number);
    if (header === undefined) {
      at = nextMagic(view, at + RECORD_ALIGNMENT);
      continue;
    }
    hasHeaders = true;
    const from = at + HEADER_BYTES;
    const to = from + header.bodyLength;
    const isIntact = to <= bytes.length && bodyCrc32(bytes, from, to, kernels) === header.bodyCrc;
    const end = at + recordBytes(header.bodyLength);
    // If an earlier start could not read this header, it has written later batches over the body.
    at = log.offer(header, segment, at, end, isIntact) && isIntact ? end : at + RECORD_ALIGNMENT;
  }
  return hasHeaders;
}

async function lengthen(disk: Disk, directory: string, { number, fileBytes }: Segment): Promise<void> {
  const file = await disk.open(`${directory}/${segmentName(number)}`, { create: false });
  assert(file !== undefined, "a segment that was read exists", { number });
  try {
    await file.truncate(fileBytes);
    await file.sync();
  } finally {
    await file.close();
  }
}

/** Overwrites torn records, rewrites undecided ones, and syncs. Returns the number of bytes discarded. */
async function repair(
  disk: Disk,
  directory: string,
  log: AssembledLog,
  codec: HeaderCodec,
  kernels: Pick<Kernels, "crc32">,
): Promise<number> {
  let tornBytes = 0;
  const numbers = new Set([...log.torn, ...log.undecided].map((location) => location.segment.number));
  for (const number of [...numbers].sort((a, b) => a - b)) {
    const here = (location: RecordLocation): boolean => location.segment.number === number;
    const file = await disk.open(`${directory}/${segmentName(number)}`, { create: false });
    assert(file !== undefined, "a segment that was read exists", { number });
    try {
      for (const { offset, end } of log.undecided.filter(here)) {
        const bytes = new Uint8Array(end - offset);
        await file.read(bytes, offset);
        const header = codec.read(bytes, new DataView(bytes.buffer), 0, number);
        if (!header || bodyCrc32(bytes, HEADER_BYTES, HEADER_BYTES + header.bodyLength, kernels) !== header.bodyCrc) {
          const why = "the disk has returned other bytes than a moment ago; check the disk, and start the node again";
          throw new AlthingError("DISK_FAILED", `Cannot read ${directory}/${segmentName(number)}: ${why}`);
        }
        await file.write([bytes], offset);
      }
      const torn = log.torn.filter(here);
      const first = torn[0];
      const last = torn.at(-1);
      if (first !== undefined && last !== undefined) {
        // wal/watermark-kept. Undecided records stay, and have the watermark in their headers.
        if (log.hasUnreadable && log.undecided.length === 0) {
          const note = codec.note({ segment: number, durable: log.nextLsn - 1, batch: log.lastBatch });
          await file.write([note], alignUp(last.end, SECTOR_BYTES));
          await file.sync();
        }
        const from = log.damagedSegments.has(number) ? first.offset : tailOf(log, number);
        await file.write([new Uint8Array(last.end - from)], from);
        tornBytes += last.end - from;
      }
      await file.sync();
    } finally {
      await file.close();
    }
  }
  return tornBytes;
}

/** Where the kept part of a segment ends. */
function tailOf(log: AssembledLog, number: number): number {
  const segment = log.segments.find((s) => s.number === number);
  return segment === undefined ? 0 : segment.bytes;
}
