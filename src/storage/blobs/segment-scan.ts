/**
 * Scans the records of a segment that has no list: the last active segment, or one whose list is lost.
 *
 * A torn write and corruption look alike. A record covered by a later record's watermark was durable, so its body is
 * not verified here; a later read reports any corruption. After the last watermark everything is verified. An
 * incomplete record there was either never acknowledged, or is corrupt and counts as a lost replica, which the blob's
 * owner detects when it compares its lists.
 */
import { ByteReader } from "../../base/bytes.ts";
import type { DiskFile } from "../../ports/disk.ts";
import type { Kernels } from "../../ports/kernels.ts";
import {
  alignUp,
  areIntact,
  BODY_BYTES_MAX,
  decodePrefix,
  HEADER_BYTES,
  looksLikeHeader,
  prefixBytes,
  type RecordHeader,
  RecordType,
  recordBytes,
  SECTOR_BYTES,
  seedOf,
  UNIT_BYTES,
} from "./blob-format.ts";
import type { BlobLocation, IndexEntry } from "./blob-index.ts";
import type { SegmentContent } from "./segment-list.ts";

const WINDOW_BYTES = 256 * 1024;
const PREFIX_BYTES_MAX = prefixBytes(BODY_BYTES_MAX);

type ScannedFile = Pick<DiskFile, "read" | "length">;

export interface ScannedSegment extends SegmentContent {
  /** Bytes that hold no readable record, though later records exist. */
  readonly damagedBytes: number;
  /** Bytes at the end that hold nothing that was known to be durable. */
  readonly tornBytes: number;
  /** A record that was known to be durable failed its checksum. The disk may return it correctly another time. */
  readonly hasGaps: boolean;
}

/** Reads the salt from the head of a segment. Returns undefined if the head is corrupt. */
export async function readSalt(
  kernels: Pick<Kernels, "crc32">,
  segment: number,
  file: ScannedFile,
): Promise<number | undefined> {
  const bytes = new Uint8Array(HEADER_BYTES);
  if ((await file.read(bytes, 0)) < HEADER_BYTES) return undefined;
  const head = decodePrefix(kernels, seedOf(0, segment), bytes);
  return head?.type === RecordType.head ? head.id.session : undefined;
}

export async function scanSegment(
  kernels: Pick<Kernels, "crc32">,
  file: ScannedFile,
  { segment, salt }: { readonly segment: number; readonly salt: number },
): Promise<ScannedSegment> {
  const fileBytes = await file.length();
  const seed = seedOf(salt, segment);
  const window = new Window(file, fileBytes);
  const blobs: IndexEntry[] = [];
  const marks: BlobLocation[] = [];
  let durableBytes = 0;
  let damagedBytes = 0;
  let tornBytes = 0;
  let endBytes = SECTOR_BYTES;
  /** The offset of the first record that could not be read. */
  let skipped = fileBytes;
  for (let at = SECTOR_BYTES; at < fileBytes;) {
    const bytes = await window.from(at);
    const header = decodePrefix(kernels, seed, bytes);
    if (header === undefined) {
      // Only zeroes follow the last record of a batch in its sector.
      const padding = at === endBytes ? bytes.subarray(0, alignUp(at, SECTOR_BYTES) - at) : [];
      if (padding.some((byte) => byte !== 0)) skipped = Math.min(skipped, at);
      at += nextCandidate(bytes);
      continue;
    }
    if (at > alignUp(endBytes, SECTOR_BYTES)) {
      damagedBytes += at - endBytes;
      skipped = Math.min(skipped, alignUp(endBytes, SECTOR_BYTES));
    }
    durableBytes = Math.max(durableBytes, header.durableBytes);
    if (header.type === RecordType.marks) {
      const read = await readMarks(kernels, file, at, header);
      if (read === undefined) skipped = Math.min(skipped, at);
      for (const mark of read ?? []) marks.push(mark);
    } else blobs.push({ segment, offset: at, bodyBytes: header.bodyBytes, slot: header.slot, id: header.id });
    endBytes = at + recordBytes(header.bodyBytes);
    // The file ends within these marks. The next scan would skip whatever is appended as a part of them.
    if (header.type === RecordType.marks && endBytes > fileBytes) tornBytes += fileBytes - at;
    at = endBytes;
  }
  const intact: IndexEntry[] = [];
  tornBytes += Math.max(0, fileBytes - alignUp(endBytes, SECTOR_BYTES));
  for (const blob of blobs) {
    if (blob.offset < durableBytes || (await readVerified(kernels, file, seed, blob)) !== undefined) intact.push(blob);
    else tornBytes += recordBytes(blob.bodyBytes);
  }
  const hasGaps = skipped < Math.min(durableBytes, fileBytes);
  return {
    blobs: intact,
    marks,
    damagedBytes,
    endBytes: Math.min(endBytes, Math.max(fileBytes, SECTOR_BYTES)),
    tornBytes: hasGaps ? tornBytes : Math.max(tornBytes, fileBytes - skipped),
    hasGaps,
  };
}

/** Reads and verifies a whole body. Returns undefined if it is corrupt. */
export async function readVerified(
  kernels: Pick<Kernels, "crc32">,
  file: ScannedFile,
  seed: number,
  { offset, bodyBytes }: { readonly offset: number; readonly bodyBytes: number },
): Promise<{ readonly header: RecordHeader; readonly body: Uint8Array } | undefined> {
  const prefix = prefixBytes(bodyBytes);
  const bytes = new Uint8Array(prefix + bodyBytes);
  if ((await file.read(bytes, offset)) < bytes.length) return undefined;
  const header = decodePrefix(kernels, seed, bytes);
  const body = bytes.subarray(prefix);
  return header?.bodyBytes === bodyBytes && areIntact(kernels, bytes, 0, body) ? { header, body } : undefined;
}

/** Returns undefined if the marks are corrupt. Their records reappear as garbage, which is collected again. */
async function readMarks(
  kernels: Pick<Kernels, "crc32">,
  file: ScannedFile,
  at: number,
  { bodyBytes }: RecordHeader,
): Promise<BlobLocation[] | undefined> {
  const prefix = prefixBytes(bodyBytes);
  const bytes = new Uint8Array(prefix + bodyBytes);
  if ((await file.read(bytes, at)) < bytes.length) return undefined;
  if (!areIntact(kernels, bytes, 0, bytes.subarray(prefix))) return undefined;
  const reader = new ByteReader(bytes, prefix);
  const marks: BlobLocation[] = [];
  while (reader.remaining > 0) marks.push({ segment: reader.u32(), offset: reader.u32() * UNIT_BYTES });
  return marks;
}

/** Returns the distance to the next possible header, at most to the end of `bytes`. */
function nextCandidate(bytes: Uint8Array): number {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  let skip = UNIT_BYTES;
  while (skip + HEADER_BYTES <= bytes.length && !looksLikeHeader(view, skip)) skip += UNIT_BYTES;
  return skip;
}

/** A read-ahead buffer, because most segments have many small records. */
class Window {
  readonly #file: ScannedFile;
  readonly #fileBytes: number;
  readonly #bytes = new Uint8Array(WINDOW_BYTES);
  #from = 0;
  #length = 0;

  constructor(file: ScannedFile, fileBytes: number) {
    this.#file = file;
    this.#fileBytes = fileBytes;
  }

  /** The bytes from `at` on: at least a whole header with its checksums, unless the file ends before. */
  async from(at: number): Promise<Uint8Array> {
    const buffered = (): Uint8Array => this.#bytes.subarray(at - this.#from, this.#length);
    const required = Math.min(PREFIX_BYTES_MAX, this.#fileBytes - at);
    if (at >= this.#from && this.#from + this.#length - at >= required) return buffered();
    this.#from = at;
    this.#length = await this.#file.read(this.#bytes, at);
    return buffered();
  }
}
