/**
 * A batch: the records that accumulate for one flush, and their encoding. Large bodies are passed to the disk without
 * copying. Small ones are copied next to their headers, because an extra buffer in a vectored write costs more than the
 * copy.
 */
import { assert } from "../../base/assert.ts";
import type { AlthingError } from "../../base/errors.ts";
import type { GroupId } from "../../base/ids.ts";
import type { LogRecord } from "../../consensus/contract/record.ts";
import {
  alignUp,
  type BatchStamp,
  FLAG_BATCH_END,
  FLAG_CARRIED,
  HEADER_BYTES,
  type HeaderCodec,
  RECORD_ALIGNMENT,
  recordBytes,
  SECTOR_BYTES,
} from "./record-header.ts";
import type { FlushCallback } from "./write-ahead-log.ts";

const COPIED_BODY_BYTES_MAX = 1_024;
const SCRATCH_BYTES = 64 * 1024;
const NOTHING_DURABLE = { records: 0, bytes: 0 };

/** Records in the order of `append`, as two parallel lists. A batch is written once a flush waits for it. */
export class Batch {
  readonly groups: GroupId[] = [];
  readonly records: LogRecord[] = [];
  /** Encoded size, without the padding to the sector. */
  bytes = 0;
  /** The first records, which are in earlier segments. A retry after a full disk continues behind them. */
  durable: { readonly records: number; readonly bytes: number } = NOTHING_DURABLE;
  /** Monotonic time of the first `flush`. */
  sinceMs = 0;
  /** When its write began. */
  startMs = 0;
  mayBlock = false;
  readonly waiting: FlushCallback[] = [];

  add(group: GroupId, records: readonly LogRecord[]): void {
    for (const record of records) {
      this.groups.push(group);
      this.records.push(record);
      this.bytes += recordBytes(record.body.length);
    }
  }

  /** Adds a later batch to this one, so that one flush makes both durable. */
  join(later: Batch): void {
    // One by one, because `push(...records)` fails if there are too many arguments.
    for (const group of later.groups) this.groups.push(group);
    for (const record of later.records) this.records.push(record);
    this.bytes += later.bytes;
    for (const done of later.waiting) this.waiting.push(done);
  }

  /** Calls back the waiting flushes, each once. */
  end(error: AlthingError | undefined): void {
    for (const done of this.waiting.splice(0)) done(error);
  }
}

/** The part of a batch that is written to one segment with one write. */
export interface BatchPart {
  readonly groups: readonly GroupId[];
  readonly records: readonly LogRecord[];
  readonly from: number;
  readonly to: number;
}

export interface EncodedPart {
  readonly buffers: readonly Uint8Array[];
  /** A multiple of the sector. */
  readonly bytes: number;
  readonly records: number;
}

export class BatchEncoder {
  readonly #codec: HeaderCodec;
  #scratch = new Uint8Array(SCRATCH_BYTES);
  #view = new DataView(this.#scratch.buffer);
  #at = 0;
  /** Start of the scratch bytes that are not in `#buffers` yet. */
  #from = 0;
  #buffers: Uint8Array[] = [];
  #bytes = 0;

  constructor(codec: HeaderCodec) {
    this.#codec = codec;
  }

  /**
   * Encodes the segment's head (only in its first batch; `headBytes` is the length of the file), the `carried` records
   * and the part, with LSNs from `firstLsn`. The buffers are valid until the next call, so there must be only one write
   * at a time.
   */
  encode(
    headBytes: number | undefined,
    carried: readonly Carried[],
    part: BatchPart,
    firstLsn: number,
    stamp: BatchStamp,
  ): EncodedPart {
    const count = carried.length + part.to - part.from;
    assert(count > 0, "an empty batch is not written");
    this.#at = 0;
    this.#from = 0;
    this.#buffers = [];
    this.#bytes = 0;
    if (headBytes !== undefined) {
      this.#codec.writeHead(this.#scratch, this.#view, 0, headBytes, stamp);
      this.#advance(HEADER_BYTES);
    }
    let lsn = firstLsn;
    const last = firstLsn + count - 1;
    for (const { group, record } of carried) {
      this.#record(group, record, FLAG_CARRIED | (lsn === last ? FLAG_BATCH_END : 0), lsn++, stamp);
    }
    for (let i = part.from; i < part.to; i++) {
      const group = part.groups[i];
      const record = part.records[i];
      assert(group !== undefined && record !== undefined, "a part within its batch", { i });
      this.#record(group, record, lsn === last ? FLAG_BATCH_END : 0, lsn++, stamp);
    }
    this.#zeroes(alignUp(this.#bytes, SECTOR_BYTES) - this.#bytes);
    this.#cut();
    return { buffers: this.#buffers, bytes: this.#bytes, records: count };
  }

  #record(group: GroupId, record: LogRecord, flags: number, lsn: number, stamp: BatchStamp): void {
    const { body } = record;
    const isCopied = body.length <= COPIED_BODY_BYTES_MAX;
    this.#reserve(HEADER_BYTES + (isCopied ? body.length + RECORD_ALIGNMENT : 0));
    this.#codec.write(this.#scratch, this.#view, this.#at, record, group, lsn, flags, stamp);
    this.#advance(HEADER_BYTES);
    if (isCopied) {
      this.#scratch.set(body, this.#at);
      this.#advance(body.length);
    } else {
      this.#cut();
      this.#buffers.push(body);
      this.#bytes += body.length;
    }
    this.#zeroes(-body.length & (RECORD_ALIGNMENT - 1)); // the next header must be aligned
  }

  #zeroes(count: number): void {
    if (count === 0) return;
    this.#reserve(count);
    this.#scratch.fill(0, this.#at, this.#at + count);
    this.#advance(count);
  }

  #advance(count: number): void {
    this.#at += count;
    this.#bytes += count;
  }

  /** Ends the current run of scratch bytes, so that the next bytes get their own buffer. */
  #cut(): void {
    if (this.#at > this.#from) this.#buffers.push(this.#scratch.subarray(this.#from, this.#at));
    this.#from = this.#at;
  }

  /** Reserves `count` bytes. If that needs a new buffer, the run so far stays in the old one, without a copy. */
  #reserve(count: number): void {
    if (this.#at + count <= this.#scratch.length) return;
    this.#cut();
    this.#scratch = new Uint8Array(Math.min(this.#scratch.length * 2, 4 * 1024 * 1024));
    this.#view = new DataView(this.#scratch.buffer);
    this.#at = 0;
    this.#from = 0;
  }
}

/** The newest sticky record of a group and kind, to be copied into a new segment. */
export interface Carried {
  readonly group: GroupId;
  readonly record: LogRecord;
}
