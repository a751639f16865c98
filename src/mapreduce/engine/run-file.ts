/**
 * Runs: sorted records on disk, in blocks. A block holds records of one partition.
 *
 *     header  magic, partition, record count, byte count, checksum: four bytes each
 *     record  varint key length, varint value length, key, value
 *
 * With a codec, a block's records are compressed if that saves a fifth. They then have another magic and a length.
 *
 * run-file/detects-corruption. A reader gets the records that were written, or DATA_CORRUPT. An unreadable block counts
 *     as corrupt: its map is re-executed.
 * run-file/bound-to-attempt. A block belongs to one task attempt: its checksum is seeded with the name of the run. So
 *     one attempt's data is never read with another's index.
 */
import { AssertionError, assert } from "../../base/assert.ts";
import { putVarint, utf8, varintSize } from "../../base/bytes.ts";
import type { Crc32 } from "../../base/crc.ts";
import { AlthingError } from "../../base/errors.ts";
import { commonLength, copyRange, copyWords, prefixAt, viewOf } from "./arena.ts";
import type { RunSink, RunStore } from "./run-store.ts";
import type { SortedRecords } from "./sorted-records.ts";

export interface EngineHost {
  readonly runs: RunStore;
  readonly crc32: Crc32;
  /** The codec for compressed blocks. Absent: there are none. */
  readonly codec?: BlockCodec | undefined;
}

export interface BlockCodec {
  /** Whether new blocks are compressed. Readers accept both. */
  readonly packs: boolean;
  pack(bytes: Uint8Array): Uint8Array;
  /** `length`: the maximum size of the result. */
  unpack(bytes: Uint8Array, length: number): Uint8Array;
}

/** The records of one partition in a run. */
export interface RunPart {
  readonly partition: number;
  readonly offset: number;
  readonly byteCount: number;
  readonly recordCount: number;
}

/** Describes the contents of a run. It is plain data, so it can be sent to other processes. */
export interface Run {
  readonly file: string;
  /** The name of the attempt that wrote it. */
  readonly name: string;
  /** In the order of partitions. */
  readonly parts: readonly RunPart[];
}

const MAGIC = 0x4e555241; // "ARUN"
const PACKED = 0x4e55525a; // "ZRUN"
const LENGTH_BYTES = 4;
/** A smaller saving is not worth the decompression time. */
const PACKED_PART_MAX = 0.8;
const HEADER_BYTES = 20;
export const BLOCK_BYTES: number = 64 * 1024;

export class RunWriter {
  readonly #host: EngineHost;
  readonly #sink: RunSink;
  readonly #name: string;
  readonly #seed: number;
  readonly #blockBytes: number;
  readonly #parts: RunPart[] = [];
  #block: Uint8Array;
  #view: DataView;
  #length = HEADER_BYTES;
  #recordCount = 0;
  #partition = -1;
  #offset = 0;

  constructor(host: EngineHost, name: string, blockBytes: number = BLOCK_BYTES) {
    this.#host = host;
    this.#name = name;
    this.#seed = host.crc32(utf8(name));
    this.#blockBytes = blockBytes;
    this.#block = new Uint8Array(HEADER_BYTES + blockBytes);
    this.#view = viewOf(this.#block);
    this.#sink = host.runs.create();
  }

  /** The key is `bytes[keyAt, keyEnd)`, and the value follows it. `view`: an optional view of the bytes. */
  add(partition: number, bytes: Uint8Array, keyAt: number, keyEnd: number, valueEnd: number, view?: DataView): void {
    const at = this.#begin(partition, keyEnd - keyAt, valueEnd - keyEnd);
    if (view === undefined) copyRange(this.#block, at, bytes, keyAt, valueEnd);
    else copyWords(this.#view, at, view, keyAt, valueEnd);
  }

  /** Adds the current key of `keys` with each of the values whose start and end in `values` are in `ranges`. */
  addGroup(keys: SortedRecords, values: DataView, ranges: Int32Array, from: number, to: number): void {
    const { partition, view, keyAt, keyEnd } = keys;
    for (let i = from; i < to; i += 2) {
      const valueAt = ranges[i] as number; // in range, as the caller guarantees
      const valueEnd = ranges[i + 1] as number;
      const at = this.#begin(partition, keyEnd - keyAt, valueEnd - valueAt);
      copyWords(this.#view, at, view, keyAt, keyEnd);
      copyWords(this.#view, at + keyEnd - keyAt, values, valueAt, valueEnd);
    }
  }

  /** Adds a record without its bytes, and returns their place in the block. */
  #begin(partition: number, keyLength: number, valueLength: number): number {
    const size = varintSize(keyLength) + varintSize(valueLength) + keyLength + valueLength;
    if (partition !== this.#partition || this.#length + size > this.#block.length) this.#startBlock(partition, size);
    const at = putVarint(this.#block, putVarint(this.#block, this.#length, keyLength), valueLength);
    this.#length += size;
    this.#recordCount++;
    return at;
  }

  #startBlock(partition: number, size: number): void {
    const before = this.#partition;
    assert(partition >= before, "shuffle/stable-sort: partitions come in order", { partition, before });
    this.#flush();
    this.#partition = partition;
    if (this.#length + size > this.#block.length) this.#resize(size); // a record larger than a block
  }

  finish(): Run {
    this.#flush();
    this.#sink.close();
    return { file: this.#sink.file, name: this.#name, parts: this.#parts };
  }

  #flush(): void {
    if (this.#recordCount === 0) return;
    const records = this.#block.subarray(0, this.#length);
    const packed = this.#packed(records);
    const block = packed ?? records;
    const view = packed === undefined ? this.#view : viewOf(packed);
    view.setUint32(0, packed === undefined ? MAGIC : PACKED);
    view.setUint32(4, this.#partition);
    view.setUint32(8, this.#recordCount);
    view.setUint32(12, block.length - HEADER_BYTES);
    view.setUint32(16, checksum(this.#host.crc32, block, this.#seed));
    this.#sink.append(block);
    const partition = this.#partition;
    const continued = this.#parts.at(-1)?.partition === partition ? this.#parts.pop() : undefined;
    const { offset = this.#offset, byteCount = 0, recordCount = 0 } = continued ?? {};
    this.#parts.push({
      partition,
      offset,
      byteCount: byteCount + block.length,
      recordCount: recordCount + this.#recordCount,
    });
    this.#offset += block.length;
    this.#length = HEADER_BYTES;
    this.#recordCount = 0;
    if (this.#block.length > HEADER_BYTES + this.#blockBytes) this.#resize(this.#blockBytes);
  }

  #resize(size: number): void {
    this.#block = new Uint8Array(HEADER_BYTES + size);
    this.#view = viewOf(this.#block);
  }

  /** Undefined if the block stays uncompressed. */
  #packed(block: Uint8Array): Uint8Array | undefined {
    const { codec } = this.#host;
    if (codec?.packs !== true) return undefined;
    const records = block.subarray(HEADER_BYTES);
    const packed = codec.pack(records);
    if (LENGTH_BYTES + packed.length > PACKED_PART_MAX * records.length) return undefined;
    const small = new Uint8Array(HEADER_BYTES + LENGTH_BYTES + packed.length);
    new DataView(small.buffer).setUint32(HEADER_BYTES, records.length);
    small.set(packed, HEADER_BYTES + LENGTH_BYTES);
    return small;
  }
}

/** Reads the records of some parts of a run, one block at a time. */
export class RunCursor implements SortedRecords {
  partition = -1;
  bytes: Uint8Array = new Uint8Array(0);
  view: DataView = viewOf(this.bytes);
  keyAt = 0;
  keyEnd = 0;
  valueEnd = 0;
  /** The key's prefix, for fast comparisons. */
  prefix = 0;
  isRepeat = false;

  readonly #host: EngineHost;
  readonly #run: Run;
  readonly #seed: number;
  readonly #parts: readonly RunPart[];
  #part = 0;
  /** The offset of the next block within its part. */
  #offset = 0;
  #blockEnd = 0;
  #left = 0;

  constructor(host: EngineHost, run: Run, partition?: number) {
    this.#host = host;
    this.#run = run;
    this.#seed = host.crc32(utf8(run.name));
    this.#parts = partition === undefined ? run.parts : run.parts.filter((part) => part.partition === partition);
  }

  next(): boolean {
    const isFirst = this.#left === 0;
    this.isRepeat = false;
    if (isFirst && !this.#load()) return false;
    this.#left--;
    const { bytes } = this;
    let at = this.valueEnd;
    // Two varints, mostly of one byte each. The checksum has validated the bytes.
    let keyLength = bytes[at] as number;
    let valueLength = bytes[at + 1] as number;
    if ((keyLength | valueLength) < 0x80) at += 2;
    else {
      keyLength = varintAt(bytes, at);
      at += varintSize(keyLength);
      valueLength = varintAt(bytes, at);
      at += varintSize(valueLength);
    }
    if (!isFirst && keyLength === this.keyEnd - this.keyAt)
      this.isRepeat = commonLength(this.view, this.keyAt, this.view, at, keyLength) === keyLength;
    this.keyAt = at;
    this.keyEnd = at + keyLength;
    this.valueEnd = this.keyEnd + valueLength;
    assert(this.valueEnd <= this.#blockEnd, "run-file/detects-corruption: a record ends in its block", this.#run.name);
    if (!this.isRepeat) this.prefix = prefixAt(bytes, at, this.keyEnd);
    return true;
  }

  #load(): boolean {
    let part = this.#parts[this.#part];
    while (part !== undefined && this.#offset === part.byteCount) {
      part = this.#parts[++this.#part];
      this.#offset = 0;
    }
    if (part === undefined) return false;
    const { crc32 } = this.#host;
    const at = part.offset + this.#offset;
    // Nearly every block has the usual size, so one call reads its header and its records.
    const likely = Math.min(part.byteCount - this.#offset, HEADER_BYTES + BLOCK_BYTES);
    if (this.bytes.length < likely) this.#resize(likely);
    const found = this.#read(at, this.bytes.subarray(0, likely));
    const { view } = this;
    const magic = found < HEADER_BYTES ? 0 : view.getUint32(0);
    if (magic !== MAGIC && magic !== PACKED) throw this.#corrupt(at);
    const size = HEADER_BYTES + view.getUint32(12);
    // Check before allocating: a corrupt length must not allocate four gigabytes.
    if (this.#offset + size > part.byteCount) throw this.#corrupt(at);
    if (this.bytes.length < size) this.#resize(size);
    const block = this.bytes.subarray(0, size);
    if (size > likely ? this.#read(at, block) !== size : found < size) throw this.#corrupt(at);
    if (view.getUint32(16) !== checksum(crc32, block, this.#seed)) throw this.#corrupt(at);
    this.partition = view.getUint32(4);
    if (this.partition !== part.partition) throw this.#corrupt(at);
    this.#left = view.getUint32(8);
    this.#offset += block.length;
    this.#blockEnd = magic === PACKED ? this.#unpack(block) : block.length;
    this.valueEnd = HEADER_BYTES;
    return true;
  }

  #read(at: number, target: Uint8Array): number {
    try {
      return this.#host.runs.read(this.#run.file, at, target);
    } catch (error) {
      if (error instanceof AssertionError) throw error;
      throw this.#corrupt(at, error);
    }
  }

  /** Decompresses the block in place, and returns where its records end. The checksum has validated the length. */
  #unpack(block: Uint8Array): number {
    const { codec } = this.#host;
    assert(codec !== undefined, "packed blocks are read where there is a codec", { run: this.#run.name });
    const length = viewOf(block).getUint32(HEADER_BYTES);
    const records = codec.unpack(block.subarray(HEADER_BYTES + LENGTH_BYTES), length);
    if (this.bytes.length < HEADER_BYTES + length) this.#resize(HEADER_BYTES + length);
    this.bytes.set(records, HEADER_BYTES);
    return HEADER_BYTES + length;
  }

  #resize(size: number): void {
    this.bytes = new Uint8Array(size);
    this.view = viewOf(this.bytes);
  }

  #corrupt(offset: number, cause?: unknown): AlthingError {
    const { file, name } = this.#run;
    const reason = cause instanceof Error ? `cannot be read (${cause.message})` : "is damaged";
    return new AlthingError(
      "DATA_CORRUPT",
      `Cannot read the run of ${name}: the block at ${offset} of ${file} ${reason}`,
      { details: { file, name, offset }, cause },
    );
  }
}

function varintAt(bytes: Uint8Array, from: number): number {
  let value = 0;
  for (let at = from, scale = 1; ; at++, scale *= 0x80) {
    const byte = bytes[at] ?? 0;
    value += (byte & 0x7f) * scale;
    if (byte < 0x80) return value;
  }
}

/** Covers the records and the header, except for the checksum itself. */
function checksum(crc32: Crc32, block: Uint8Array, seed: number): number {
  return crc32(block.subarray(HEADER_BYTES), crc32(block.subarray(0, 16), seed));
}
