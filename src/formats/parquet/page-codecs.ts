/**
 * Decompresses a page into exactly the size that its header declares.
 * Source  format_description.txt of google/snappy; lz4_Block_format.md of lz4/lz4; Compression.md of
 *         apache/parquet-format.
 */
import { CompressionCodecs } from "hyparquet/src/constants.js";
import type { NativeCodec } from "../compression.ts";
import { KernelPool } from "../kernel-pool.ts";
import type { ParquetOptions } from "./parquet.ts";
import { snappyCode } from "./snappy-code.ts";
import { Cursor } from "./thrift.ts";

const native: Readonly<Record<string, NativeCodec>> = { GZIP: "gzip", ZSTD: "zstd", BROTLI: "brotli" };
/** The output of one step. */
const STEP_BYTES = 1024 * 1024;
/** The address of the output in the memory of `snappy.wat`, and the spare bytes after the output and the input. */
const OUTPUT = 64;
const SPARE_BYTES = 64;

const snappyKernels = new KernelPool<{ step(at: number, pause: number, end: number, inputEnd: number): number }>(
  snappyCode,
);

/** `allocate` gives memory of the size for the result, if that is needed. */
export async function unpackPage(
  { compression, pause }: Pick<ParquetOptions, "compression" | "pause">,
  codec: number,
  packed: Uint8Array,
  size: number,
  allocate: (size: number) => Uint8Array,
): Promise<Uint8Array> {
  const name = CompressionCodecs[codec] ?? String(codec);
  const nativeCodec = native[name];
  let bytes = packed;
  if (size === 0) bytes = new Uint8Array(0);
  else if (nativeCodec !== undefined) bytes = await compression.unpack(nativeCodec, packed, size);
  else if (name === "SNAPPY") bytes = await unpackSnappy(packed, size, allocate, pause);
  else if (name === "LZ4_RAW" || name === "LZ4") {
    bytes = allocate(size);
    let at = 0;
    let pausedAt = 0;
    for (const block of name === "LZ4" && isHadoopLz4(packed, size) ? hadoopBlocks(packed) : [{ packed, size }]) {
      const input = new Cursor(block.packed);
      const out = bytes.subarray(at, at + block.size);
      let end = lz4Step(input, out, 0);
      for (; input.at < block.packed.length; end = lz4Step(input, out, end)) await pause?.();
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

async function unpackSnappy(
  packed: Uint8Array,
  size: number,
  allocate: (size: number) => Uint8Array,
  pause: ParquetOptions["pause"],
): Promise<Uint8Array> {
  const input = new Cursor(packed);
  if (input.varint() !== size) throw wrongSize();
  const end = OUTPUT + size;
  const inputEnd = end + SPARE_BYTES + packed.length;
  const kernel = snappyKernels.acquire(inputEnd + SPARE_BYTES);
  try {
    const { call, bytes, ints } = kernel;
    bytes.set(packed, end + SPARE_BYTES);
    ints[0] = end + SPARE_BYTES + input.at;
    for (let at = OUTPUT; ; await pause?.()) {
      at = call.step(at, Math.min(end, at + STEP_BYTES), end, inputEnd);
      const isRead = ints[0] === inputEnd;
      if (at === 0 || isRead !== (at === end)) throw wrongSize();
      if (!isRead) continue;
      const page = bytes.subarray(OUTPUT, end);
      if (!snappyKernels.keeps(kernel)) return page; // a copy would only double the memory of a large page
      const copy = allocate(size);
      copy.set(page);
      return copy;
    }
  } finally {
    snappyKernels.release(kernel);
  }
}

/** Literals alternate with copies of earlier output. A step continues `out` at `from`, and returns its end. */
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
