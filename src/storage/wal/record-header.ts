/**
 * The fixed header before every record of the log, little-endian:
 *
 *   0 u32 CRC-32 of bytes 4..72, seeded with salt and segment        32 u53 index
 *   4 u16 magic   6 u8 version   7 u8 flags                          40 u53 term
 *   8 u16 kind  10 u16 residue  12 u32 body length                   48 u53 lsn
 *  16 u32 body CRC-32           20 u32 chain                         56 u53 durable watermark
 *  24 u53 group                                                      64 u53 batch
 *
 * With different seeds, CRC-32 gives different checksums for the same bytes. So a record from an earlier use of a
 * segment file never verifies under the file's new number. Header and body have separate checksums, so an intact header
 * still names an entry whose body is damaged. Records begin at multiples of 8 bytes, batches at multiples of a sector.
 *
 * wal/unforgeable-headers. Recovery searches for headers in bytes that clients have stored: in the old content of a
 *     recycled file, and in the body of a record whose header is unreadable. A header is therefore valid only with the
 *     log's secret salt. Its low 32 bits are part of the checksum's seed, and its residue is in the header.
 */
import { assert } from "../../base/assert.ts";
import { crc32Of } from "../../base/crc.ts";
import { AlthingError } from "../../base/errors.ts";
import type { GroupId } from "../../base/ids.ts";
import type { LogRecord } from "../../consensus/contract/record.ts";
import type { Kernels } from "../../ports/kernels.ts";

export const HEADER_BYTES = 72;
/** Recovery looks for headers at multiples of this. */
export const RECORD_ALIGNMENT = 8;
/** The unit that a disk writes atomically. No two batches share a sector. */
export const SECTOR_BYTES = 512;

/** A salt is an integer below this (wal/unforgeable-headers). */
export const SALT_BOUND: number = 2 ** 48;

/** The largest prime of 16 bits. A salt with one corrupt digit or bit has another residue. */
const SALT_MODULUS = 65_521;
const MAGIC = 0xa15c;
const VERSION = 3;

/** The last record of its batch. The next batch begins at the next sector. */
export const FLAG_BATCH_END = 1;
/** A copy of a sticky record from an older segment, so that the older segment can be released. */
export const FLAG_CARRIED = 2;

/** A note: no record, LSN or body, only the durable watermark. The next batch overwrites it. */
export const KIND_NOTE = 0x8000;

/**
 * A head, which is not a record either. It is the first header of a segment and is written with the first batch.
 * `index` is the file length, which was already durable. So a file that is shorter than its head says was truncated
 * externally.
 */
export const KIND_HEAD = 0x8001;

export interface RecordHeader {
  readonly version: number;
  readonly flags: number;
  readonly kind: number;
  readonly bodyLength: number;
  readonly bodyCrc: number;
  readonly chain: number;
  readonly group: number;
  readonly index: number;
  readonly term: number;
  /** Position in the node's log over all groups, from 1, without gaps. */
  readonly lsn: number;
  /** The watermark: the highest LSN that was known to be durable when this header was written. */
  readonly durable: number;
  /** Increases with every attempt to write a batch. */
  readonly batch: number;
}

export const alignUp = (value: number, step: number): number => Math.ceil(value / step) * step;

/** Size of a record with such a body, including header and alignment. */
export const recordBytes = (bodyLength: number): number => alignUp(HEADER_BYTES + bodyLength, RECORD_ALIGNMENT);

/**
 * Returns the first offset at or after `from` where a header may begin, or one past the last. Most of a small log is
 * unused space. This short loop is JIT-compiled immediately, and skips it many times faster than `read`.
 */
export function nextMagic(view: DataView, from: number): number {
  const last = view.byteLength - HEADER_BYTES;
  let at = from;
  while (at <= last && view.getUint16(at + 4, true) !== MAGIC) at += RECORD_ALIGNMENT;
  return at;
}

/** The fields shared by all headers of one batch. */
export interface BatchStamp {
  readonly segment: number;
  readonly durable: number;
  readonly batch: number;
}

/** The object that `read` fills in. */
type MutableHeader = { -readonly [Field in keyof RecordHeader]: RecordHeader[Field] };

/** Reads and writes headers. */
export class HeaderCodec {
  readonly #saltLow: number;
  readonly #saltResidue: number;
  readonly #header: MutableHeader = {
    version: 0,
    flags: 0,
    kind: 0,
    bodyLength: 0,
    bodyCrc: 0,
    chain: 0,
    group: 0,
    index: 0,
    term: 0,
    lsn: 0,
    durable: 0,
    batch: 0,
  };

  constructor(salt: number) {
    assert(Number.isInteger(salt) && salt >= 0 && salt < SALT_BOUND, "wal/unforgeable-headers: a salt of 48 bits");
    this.#saltLow = salt | 0;
    this.#saltResidue = salt % SALT_MODULUS;
  }

  /** Separate parameters instead of an object, because this runs once per record. */
  write(
    target: Uint8Array,
    view: DataView,
    at: number,
    record: LogRecord,
    group: GroupId,
    lsn: number,
    flags: number,
    batch: BatchStamp,
  ): void {
    view.setUint32(at + 4, MAGIC | (VERSION << 16) | (flags << 24), true);
    view.setUint16(at + 8, record.kind, true);
    view.setUint32(at + 12, record.body.length, true);
    view.setUint32(at + 16, record.bodyCrc, true);
    view.setUint32(at + 20, record.chain, true);
    setU53(view, at + 24, group);
    setU53(view, at + 32, record.index);
    setU53(view, at + 40, record.term);
    setU53(view, at + 48, lsn);
    setU53(view, at + 56, batch.durable);
    setU53(view, at + 64, batch.batch);
    this.#seal(target, view, at, batch.segment);
  }

  /** The head of a segment in a file of `fileBytes`. */
  writeHead(target: Uint8Array, view: DataView, at: number, fileBytes: number, batch: BatchStamp): void {
    target.fill(0, at, at + HEADER_BYTES);
    view.setUint32(at + 4, MAGIC | (VERSION << 16), true);
    view.setUint16(at + 8, KIND_HEAD, true);
    setU53(view, at + 32, fileBytes);
    setU53(view, at + 56, batch.durable);
    setU53(view, at + 64, batch.batch);
    this.#seal(target, view, at, batch.segment);
  }

  /** A note: one sector that carries the watermark of `batch` and nothing else. */
  note(batch: BatchStamp): Uint8Array {
    const target = new Uint8Array(SECTOR_BYTES);
    const view = new DataView(target.buffer);
    view.setUint32(4, MAGIC | (VERSION << 16), true);
    view.setUint16(8, KIND_NOTE, true);
    setU53(view, 56, batch.durable);
    setU53(view, 64, batch.batch);
    this.#seal(target, view, 0, batch.segment);
    return target;
  }

  /**
   * Reads the header at `at`, or returns undefined if there is no header of this segment. The returned object is reused
   * by the next call, because recovery reads millions of headers. Fails with DATA_NEWER.
   */
  read(source: Uint8Array, view: DataView, at: number, segment: number): RecordHeader | undefined {
    if (at + HEADER_BYTES > source.length || view.getUint16(at + 4, true) !== MAGIC) return undefined;
    if (view.getUint16(at + 10, true) !== this.#saltResidue) return undefined;
    if (this.#checksum(source, at, segment) !== view.getUint32(at, true)) return undefined;
    const header = this.#header;
    header.version = view.getUint8(at + 6);
    if (header.version > VERSION) {
      throw new AlthingError(
        "DATA_NEWER",
        `Cannot read the log: its format ${header.version} is newer than ${VERSION}`,
      );
    }
    header.flags = view.getUint8(at + 7);
    header.kind = view.getUint16(at + 8, true);
    header.bodyLength = view.getUint32(at + 12, true);
    header.bodyCrc = view.getUint32(at + 16, true);
    header.chain = view.getUint32(at + 20, true);
    header.group = getU53(view, at + 24);
    header.index = getU53(view, at + 32);
    header.term = getU53(view, at + 40);
    header.lsn = getU53(view, at + 48);
    header.durable = getU53(view, at + 56);
    header.batch = getU53(view, at + 64);
    return header;
  }

  /** Whether a segment begins with two headers of another salt. Only the residues can be compared. */
  isForeign(source: Uint8Array): boolean {
    if (source.length < 2 * HEADER_BYTES) return false;
    const view = new DataView(source.buffer, source.byteOffset, source.byteLength);
    const salt = view.getUint16(10, true);
    const hasSalt = (at: number): boolean =>
      view.getUint16(at + 4, true) === MAGIC && view.getUint16(at + 10, true) === salt;
    return salt !== this.#saltResidue && hasSalt(0) && hasSalt(HEADER_BYTES);
  }

  #seal(target: Uint8Array, view: DataView, at: number, segment: number): void {
    view.setUint16(at + 10, this.#saltResidue, true);
    view.setUint32(at, this.#checksum(target, at, segment), true);
  }

  #checksum(bytes: Uint8Array, at: number, segment: number): number {
    return crc32Of(bytes, at + 4, at + HEADER_BYTES, this.#saltLow ^ segment);
  }
}

function setU53(view: DataView, at: number, value: number): void {
  view.setUint32(at, value >>> 0, true); // ToUint32 takes the value modulo 2^32
  view.setUint32(at + 4, value < 0x1_0000_0000 ? 0 : Math.floor(value / 0x1_0000_0000), true);
}

function getU53(view: DataView, at: number): number {
  return view.getUint32(at + 4, true) * 0x1_0000_0000 + view.getUint32(at, true);
}

/** Up to this length the native function is slower. */
const SHORT_BYTES = 256;

/** CRC-32 of a byte range, using whichever implementation is faster. */
export function bodyCrc32(bytes: Uint8Array, from: number, to: number, kernels: Pick<Kernels, "crc32">): number {
  return to - from <= SHORT_BYTES ? crc32Of(bytes, from, to, 0) : kernels.crc32(bytes.subarray(from, to));
}
