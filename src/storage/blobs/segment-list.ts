/**
 * The contents of a segment: its blobs and marks, in record order. The active segment's list is in memory. When the
 * segment is full, the list is written to a file next to it.
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { seedOf, UNIT_BYTES } from "./blob-format.ts";
import type { BlobLocation, IndexEntry } from "./blob-index.ts";

const VERSION = 1;
const BLOB = 1;
const MARK = 2;

export interface SegmentContent {
  readonly blobs: readonly IndexEntry[];
  /** Records in this or older segments that are garbage. */
  readonly marks: readonly BlobLocation[];
  /** The end of the last record. */
  readonly endBytes: number;
}

export class SegmentList {
  readonly segment: number;
  #writer = new ByteWriter(4_096);

  constructor(segment: number) {
    this.segment = segment;
  }

  addBlob({ id, offset, bodyBytes, slot }: IndexEntry): void {
    this.#writer
      .u8(BLOB)
      .u32(offset / UNIT_BYTES)
      .u32(bodyBytes)
      .u32(slot)
      .u53(id.session)
      .u53(id.counter);
  }

  addMark({ segment, offset }: BlobLocation): void {
    this.#writer
      .u8(MARK)
      .u32(segment)
      .u32(offset / UNIT_BYTES);
  }

  /** Returns the file's content. The list cannot be used afterwards. */
  finish(kernels: Pick<Kernels, "crc32">, salt: number, endBytes: number): Uint8Array {
    this.#writer.u53(endBytes).u32(salt).u8(VERSION);
    const crc = kernels.crc32(this.#writer.finish(), seedOf(0, this.segment));
    return this.#writer.u32(crc).finish();
  }
}

/** Returns undefined if the list is corrupt or of another version. The segment itself must then be scanned. */
export function readSegmentList(
  kernels: Pick<Kernels, "crc32">,
  segment: number,
  bytes: Uint8Array,
): (SegmentContent & { readonly salt: number }) | undefined {
  const tailBytes = 17;
  if (bytes.length < tailBytes) return undefined;
  const last = new ByteReader(bytes, bytes.length - 5);
  const [version, crc] = [last.u8(), last.u32()];
  if (crc !== kernels.crc32(bytes.subarray(0, -4), seedOf(0, segment)) || version !== VERSION) return undefined;
  const tail = new ByteReader(bytes, bytes.length - tailBytes); // only now, because `u53` throws on corrupt bytes
  const [endBytes, salt] = [tail.u53(), tail.u32()];
  const blobs: IndexEntry[] = [];
  const marks: BlobLocation[] = [];
  const reader = new ByteReader(bytes.subarray(0, -tailBytes));
  while (reader.remaining > 0) {
    if (reader.u8() === MARK) {
      marks.push({ segment: reader.u32(), offset: reader.u32() * UNIT_BYTES });
      continue;
    }
    const [offset, bodyBytes, slot] = [reader.u32() * UNIT_BYTES, reader.u32(), reader.u32()];
    blobs.push({ segment, offset, bodyBytes, slot, id: { session: reader.u53(), counter: reader.u53() } });
  }
  return { blobs, marks, endBytes, salt };
}
