/** Decompresses a page into exactly the size that its header declares. */
import { CompressionCodecs } from "hyparquet/src/constants.js";
import { snappyUncompress } from "hyparquet/src/snappy.js";
import type { Compression, NativeCodec } from "../compression.ts";
import { Cursor } from "./thrift.ts";

const native: Readonly<Record<string, NativeCodec>> = { GZIP: "gzip", ZSTD: "zstd", BROTLI: "brotli" };

export async function unpackPage(
  compression: Compression,
  codec: number,
  packed: Uint8Array,
  size: number,
): Promise<Uint8Array> {
  const name = CompressionCodecs[codec] ?? String(codec);
  const nativeCodec = native[name];
  let bytes = packed;
  if (size === 0) bytes = new Uint8Array(0);
  else if (nativeCodec !== undefined) bytes = await compression.unpack(nativeCodec, packed, size);
  else if (name === "SNAPPY") {
    // Its decoder would continue beyond the end of the output, so the work is bounded by the input.
    if (new Cursor(packed).varint() !== size || packed.length > 2 * size + 64) throw wrongSize();
    bytes = new Uint8Array(size);
    snappyUncompress(packed, bytes);
  } else if (name === "LZ4_RAW") bytes = unpackLz4(new Cursor(packed), size);
  else if (name !== "UNCOMPRESSED") throw new RangeError(`the compression ${name} is not supported`);
  if (bytes.length !== size) throw wrongSize();
  return bytes;
}

const wrongSize = (): RangeError => new RangeError("the page does not have the size that its header declares");

/** LZ4's block format: sequences of literals and a copy of earlier output. */
function unpackLz4(input: Cursor, size: number): Uint8Array {
  const out = new Uint8Array(size);
  const lengthOf = (nibble: number): number => {
    let length = nibble;
    for (let byte = nibble === 15 ? 255 : 0; byte === 255; length += byte) byte = input.byte();
    return length;
  };
  for (let at = 0; ; ) {
    const token = input.byte();
    const literals = input.take(lengthOf(token >> 4));
    out.set(literals, at);
    at += literals.length;
    if (input.at === input.bytes.length) return out.subarray(0, at);
    const distance = input.view.getUint16(input.skip(2), true);
    const end = at + lengthOf(token & 15) + 4;
    if (distance === 0 || distance > at || end > size) throw wrongSize();
    for (; at < end; at++) out[at] = out[at - distance] ?? 0;
  }
}
