/**
 * The format of a segment, a file of records:
 *
 *     | head, one sector | batch | batch | …      a batch begins at a new sector (512 bytes)
 *     batch:  | header 64 bytes | checksums, 4 bytes for each 64 KiB | body | zeroes up to a multiple of 8 |  …
 *
 * The header checksum covers the header and the body checksums. It is seeded with the segment number and the store's
 * salt, a secret random number. So neither stale bytes in a file nor a blob whose content looks like records (a user
 * may store a segment as a file) are mistaken for records.
 */
import { AlthingError } from "../../base/errors.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { BlobId } from "./blob-id.ts";

/** The bytes of a file in one blob. */
export const BLOB_BYTES_MAX: number = 8 * 1024 * 1024;
/** An encrypted blob also has an authentication tag of 16 bytes for each 64 KiB. */
export const BODY_BYTES_MAX: number = BLOB_BYTES_MAX + 2 * 1024;
/** The checksum granularity of a body, and so the smallest unit of a verified read. */
export const BLOCK_BYTES: number = 64 * 1024;
export const HEADER_BYTES = 64;
export const SECTOR_BYTES = 512;
/** Records begin at multiples of this, so that an offset within 32 GiB fits into 32 bits. */
export const UNIT_BYTES = 8;

const MAGIC = 0x424c4f42; // "BLOB"
const VERSION = 1;

export const RecordType = {
  /** The first record of each segment; `session` is the salt. */
  head: 1,
  blob: 2,
  /** Tombstones: the positions of garbage records, eight bytes each (segment and unit). */
  marks: 3,
} as const;
export type RecordType = (typeof RecordType)[keyof typeof RecordType];

export interface RecordHeader {
  readonly type: RecordType;
  readonly bodyBytes: number;
  /** The slot of the slot table to which the blob belongs. */
  readonly slot: number;
  readonly id: BlobId;
  /** The watermark: everything before this offset was durable when the record was written. */
  readonly durableBytes: number;
}

export const alignUp = (value: number, step: number): number => Math.ceil(value / step) * step;

/** The number of blocks with a checksum. */
export const blockCount = (bodyBytes: number): number => Math.ceil(bodyBytes / BLOCK_BYTES);

/** The size of the header and the checksums of a body. */
export const prefixBytes = (bodyBytes: number): number => HEADER_BYTES + 4 * blockCount(bodyBytes);

/** The size of a whole record. */
export const recordBytes = (bodyBytes: number): number => alignUp(prefixBytes(bodyBytes) + bodyBytes, UNIT_BYTES);

/** The seed for a segment's header checksums. The head carries the salt, so it is written with salt 0. */
export const seedOf = (salt: number, segment: number): number => (salt ^ Math.imul(segment, 0x9e3779b1)) >>> 0;

/** Encodes the header and checksums of `body`, in parts of any length. `checksums`: one per block, if known. */
export function encodePrefix(
  kernels: Pick<Kernels, "crc32">,
  seed: number,
  header: RecordHeader,
  body: readonly Uint8Array[],
  checksums?: readonly number[],
): Uint8Array {
  const target = new Uint8Array(prefixBytes(header.bodyBytes));
  const view = new DataView(target.buffer);
  view.setUint32(4, MAGIC, true);
  view.setUint8(8, VERSION);
  view.setUint8(9, header.type);
  view.setUint32(12, header.bodyBytes, true);
  view.setUint32(16, header.slot, true);
  setU53(view, 24, header.id.session);
  setU53(view, 32, header.id.counter);
  setU53(view, 40, header.durableBytes);
  if (checksums === undefined) writeChecksums(kernels, body, view);
  else checksums.forEach((crc, block) => view.setUint32(HEADER_BYTES + 4 * block, crc, true));
  view.setUint32(0, kernels.crc32(target.subarray(4), seed), true);
  return target;
}

function writeChecksums(kernels: Pick<Kernels, "crc32">, body: readonly Uint8Array[], view: DataView): void {
  let crc = 0;
  let left = BLOCK_BYTES;
  let at = HEADER_BYTES;
  for (const part of body) {
    for (let from = 0; from < part.length;) {
      const to = Math.min(part.length, from + left);
      crc = kernels.crc32(part.subarray(from, to), crc);
      left -= to - from;
      from = to;
      view.setUint32(at, crc, true);
      if (left > 0) continue;
      at += 4;
      crc = 0;
      left = BLOCK_BYTES;
    }
  }
}

/** True if a header may begin at `at`. A quick test, before the checksum. */
export function looksLikeHeader(view: DataView, at: number): boolean {
  return at + HEADER_BYTES <= view.byteLength && view.getUint32(at + 4, true) === MAGIC;
}

/** The size of the header and checksums according to the header at `at`, which is not verified yet. */
function announcedPrefixBytes(view: DataView, at: number): number {
  return prefixBytes(Math.min(view.getUint32(at + 12, true), BODY_BYTES_MAX));
}

/** Decodes a header with its checksums. Undefined: not a record of this segment. Fails with DATA_NEWER. */
export function decodePrefix(
  kernels: Pick<Kernels, "crc32">,
  seed: number,
  bytes: Uint8Array,
): RecordHeader | undefined {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  if (!looksLikeHeader(view, 0)) return undefined;
  const end = announcedPrefixBytes(view, 0);
  if (end > bytes.length || kernels.crc32(bytes.subarray(4, end), seed) !== view.getUint32(0, true)) return undefined;
  const version = view.getUint8(8);
  if (version > VERSION) {
    throw new AlthingError("DATA_NEWER", `Cannot read the blobs: their format ${version} is newer than ${VERSION}`);
  }
  return {
    type: view.getUint8(9) as RecordType, // covered by the checksum, and only this version's types were written
    bodyBytes: view.getUint32(12, true),
    slot: view.getUint32(16, true),
    id: { session: getU53(view, 24), counter: getU53(view, 32) },
    durableBytes: getU53(view, 40),
  };
}

/**
 * Verifies blocks against their checksums. `blocks` begins at block `first` of the body and ends at a block boundary or
 * at the end of the body. `prefix` is the record's header with the checksums.
 */
export function areIntact(
  kernels: Pick<Kernels, "crc32">,
  prefix: Uint8Array,
  first: number,
  blocks: Uint8Array,
): boolean {
  const view = new DataView(prefix.buffer, prefix.byteOffset, prefix.byteLength);
  for (let from = 0, block = first; from < blocks.length; from += BLOCK_BYTES, block++) {
    const crc = kernels.crc32(blocks.subarray(from, Math.min(blocks.length, from + BLOCK_BYTES)));
    if (crc !== view.getUint32(HEADER_BYTES + 4 * block, true)) return false;
  }
  return true;
}

function setU53(view: DataView, at: number, value: number): void {
  view.setUint32(at, value >>> 0, true); // ToUint32 takes the value modulo 2^32
  view.setUint32(at + 4, Math.floor(value / 0x1_0000_0000), true);
}

function getU53(view: DataView, at: number): number {
  return view.getUint32(at + 4, true) * 0x1_0000_0000 + view.getUint32(at, true);
}
