/**
 * Compression for the blocks of runs. Level 1 on one core is about as fast as a 1 Gbit/s link, so it pays off on such
 * links and slower ones.
 */
import { constants, zstdCompressSync, zstdDecompressSync } from "node:zlib";
import type { BlockCodec } from "../mapreduce/engine/run-file.ts";

export const zstdCodec = (packs: boolean): BlockCodec => ({
  packs,
  pack: (bytes) => zstdCompressSync(bytes, { params: { [constants.ZSTD_c_compressionLevel]: 1 } }),
  unpack: (bytes, length) => zstdDecompressSync(bytes, { maxOutputLength: length }),
});
