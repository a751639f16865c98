/**
 * Decompresses a page into exactly the size that its header declares.
 * Source  format_description.txt of google/snappy; lz4_Block_format.md of lz4/lz4; Compression.md of
 *         apache/parquet-format.
 */
import { CompressionCodecs } from "hyparquet/src/constants.js";
import type { NativeCodec } from "../compression.ts";
import type { ParquetOptions } from "./parquet.ts";
import { Cursor } from "./thrift.ts";

const native: Readonly<Record<string, NativeCodec>> = { GZIP: "gzip", ZSTD: "zstd", BROTLI: "brotli" };
/** The output of one step. */
const STEP_BYTES = 1024 * 1024;
/** A loop copies fewer bytes faster than a call. */
const SHORT_BYTES = 64;
const WORD = 8;

export async function unpackPage(
  { compression, pause }: Pick<ParquetOptions, "compression" | "pause">,
  codec: number,
  packed: Uint8Array,
  size: number,
): Promise<Uint8Array> {
  const name = CompressionCodecs[codec] ?? String(codec);
  const nativeCodec = native[name];
  let bytes = packed;
  if (size === 0) bytes = new Uint8Array(0);
  else if (nativeCodec !== undefined) bytes = await compression.unpack(nativeCodec, packed, size);
  else if (name === "SNAPPY" || name === "LZ4_RAW" || name === "LZ4") {
    const step = name === "SNAPPY" ? snappyStep : lz4Step;
    bytes = new Uint8Array(size);
    let at = 0;
    let pausedAt = 0;
    for (const block of name === "LZ4" && isHadoopLz4(packed, size) ? hadoopBlocks(packed) : [{ packed, size }]) {
      const input = new Cursor(block.packed);
      if (name === "SNAPPY" && input.varint() !== size) throw wrongSize();
      const out = bytes.subarray(at, at + block.size);
      let end = step(input, out, 0);
      for (; input.at < block.packed.length; end = step(input, out, end)) await pause?.();
      if (end !== block.size) throw wrongSize();
      at += end;
      if (at === size || at - pausedAt < STEP_BYTES) continue;
      pausedAt = at;
      await pause?.();
    }
  } else if (name !== "UNCOMPRESSED") throw new RangeError(`the compression ${name} is not supported`);
  if (bytes.length !== size) throw wrongSize();
  return bytes;
}

/** Hadoop precedes each block by its size and its compressed size. Ends at the first block that cannot be one. */
function* hadoopBlocks(page: Uint8Array): Generator<{ readonly packed: Uint8Array; readonly size: number }> {
  for (const input = new Cursor(page); input.at + 8 < page.length;) {
    const [size, length] = [input.view.getUint32(input.skip(4)), input.view.getUint32(input.skip(4))];
    if (size === 0 || input.at + length > page.length) return;
    yield { packed: input.take(length), size };
  }
}

/** Under the name LZ4, parquet-mr writes Hadoop's blocks, and parquet-cpp wrote one raw block. The sizes tell. */
function isHadoopLz4(page: Uint8Array, size: number): boolean {
  let [read, written] = [0, 0];
  for (const block of hadoopBlocks(page)) {
    read += 8 + block.packed.length;
    written += block.size;
  }
  return read === page.length && written === size;
}

const wrongSize = (): RangeError => new RangeError("the page does not have the size that its header declares");

// Both formats alternate literals and copies of earlier output. A step continues `out` at `from`, and returns its end.

/**
 * The default codec, so the loop uses only local variables. `skip` rejects a tag that ends beyond the input.
 * Where there is space it copies whole words: the next tags overwrite the surplus, and no copy reads it.
 */
function snappyStep(input: Cursor, out: Uint8Array, from: number): number {
  const { bytes, view } = input;
  const words = new DataView(out.buffer, out.byteOffset, out.length);
  const inputEnd = bytes.length;
  const outEnd = out.length;
  const stepEnd = from + STEP_BYTES;
  let next = input.at;
  let at = from;
  while (next < inputEnd && at < stepEnd) {
    const tag = bytes[next++] as number;
    const kind = tag & 3;
    let length = (tag >> 2) + 1;
    if (kind === 0) {
      if (length > 60) {
        const width = length - 60;
        length = unsignedAt(bytes, next, width) + 1;
        next += width;
      }
      if (at + length > outEnd || next + length > inputEnd) throw wrongSize();
      if (length > SHORT_BYTES) out.set(bytes.subarray(next, next + length), at);
      else if (at + length + WORD <= outEnd && next + length + WORD <= inputEnd)
        for (let i = 0; i < length; i += WORD) words.setBigInt64(at + i, view.getBigInt64(next + i, true), true);
      else for (let i = 0; i < length; i++) out[at + i] = bytes[next + i] as number;
      next += length;
    } else {
      let distance = bytes[next] as number;
      if (kind === 1) {
        distance |= (tag >> 5) << 8;
        length = ((tag >> 2) & 7) + 4;
      } else if (kind === 2) distance |= (bytes[next + 1] as number) << 8;
      else distance = unsignedAt(bytes, next, 4);
      next += kind === 3 ? 4 : kind;
      if (distance === 0 || distance > at || at + length > outEnd) throw wrongSize();
      const end = at + length;
      if (distance >= WORD && end + WORD <= outEnd)
        for (let i = at; i < end; i += WORD) words.setBigInt64(i, words.getBigInt64(i - distance, true), true);
      else for (let i = at; i < end; i++) out[i] = out[i - distance] as number;
    }
    at += length;
  }
  input.skip(next - input.at);
  return at;
}

function unsignedAt(bytes: Uint8Array, at: number, width: number): number {
  let value = 0;
  for (let i = width - 1; i >= 0; i--) value = value * 256 + (bytes[at + i] ?? 0);
  return value;
}

function lz4Step(input: Cursor, out: Uint8Array, from: number): number {
  const lengthOf = (nibble: number): number => {
    let length = nibble;
    for (let byte = nibble === 15 ? 255 : 0; byte === 255; length += byte) byte = input.byte();
    return length;
  };
  let at = from;
  while (input.at < input.bytes.length && at - from < STEP_BYTES) {
    const token = input.byte();
    const literals = input.take(lengthOf(token >> 4));
    out.set(literals, at);
    at += literals.length;
    if (input.at === input.bytes.length) break;
    const start = at - input.view.getUint16(input.skip(2), true);
    const end = at + lengthOf(token & 15) + 4;
    if (start === at || start < 0 || end > out.length) throw wrongSize();
    // A copy that is longer than its distance repeats the bytes, so each round can copy twice as many.
    for (; at < end; at += Math.min(at - start, end - at)) out.copyWithin(at, start, Math.min(at, start + end - at));
  }
  return at;
}
