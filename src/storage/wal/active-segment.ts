/** The segment that the log writes to, with its open file. */
import type { DiskFile } from "../../ports/disk.ts";
import { alignUp, SECTOR_BYTES } from "./record-header.ts";
import type { Segment } from "./segment.ts";

export class ActiveSegment {
  readonly segment: Segment;
  readonly file: DiskFile;
  /** wal/sticky-records: the segment has a durable copy of them. False after startup: the copy may be torn. */
  hasStickyCopy = false;
  /** The batches that this process has written to it. */
  writes = 0;

  constructor(segment: Segment, file: DiskFile) {
    this.segment = segment;
    this.file = file;
  }

  /** Bytes of the segment that batches may take; the last sector is for a note. */
  get capacityBytes(): number {
    return this.segment.fileBytes - SECTOR_BYTES;
  }

  /** True if `bytes` more fit. An empty segment accepts any batch. */
  fits(bytes: number): boolean {
    return this.segment.bytes === 0 || this.segment.bytes + bytes <= this.capacityBytes;
  }

  /** wal/length-in-head, for one huge record: extends the file before the record is written. */
  async lengthen(endBytes: number): Promise<void> {
    if (endBytes <= this.capacityBytes) return;
    const fileBytes = alignUp(endBytes, SECTOR_BYTES) + SECTOR_BYTES;
    await this.file.truncate(fileBytes);
    await this.file.sync();
    this.segment.fileBytes = fileBytes;
  }
}
