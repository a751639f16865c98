/** Packed blocks of runs. Level 1 takes a core about as long as a link of 1 Gbit/s, so it pays on such links and slower ones. */
import { constants, zstdCompressSync, zstdDecompressSync } from "node:zlib";
import type { BlockCodec } from "../mapreduce/engine/run-file.ts";

export const zstdCodec = (packs: boolean): BlockCodec => ({
  packs,
  pack: (bytes) => zstdCompressSync(bytes, { params: { [constants.ZSTD_c_compressionLevel]: 1 } }),
  unpack: (bytes, length) => zstdDecompressSync(bytes, { maxOutputLength: length }),
});
