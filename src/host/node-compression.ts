/** `Compression` with zlib. Large inputs are decompressed in the thread pool, so they do not block the event loop. */
import { promisify } from "node:util";
import * as zlib from "node:zlib";
import type { Compression } from "../formats/compression.ts";

const codecs = {
  gzip: { pack: zlib.gzipSync, unpack: promisify(zlib.gunzip) },
  zstd: { pack: zlib.zstdCompressSync, unpack: promisify(zlib.zstdDecompress) },
  brotli: { pack: zlib.brotliCompressSync, unpack: promisify(zlib.brotliDecompress) },
};

export const nodeCompression: Compression = {
  crc32: (bytes) => zlib.crc32(bytes),
  pack: (codec, bytes) => codecs[codec].pack(bytes),
  unpack: (codec, bytes, bytesMax) =>
    // With space for the whole result, zlib needs one trip to the pool and no copy.
    codecs[codec].unpack(bytes, { maxOutputLength: Math.max(1, bytesMax), chunkSize: bytesMax + 64 }),
};
