/** The compression algorithms that need native code. `host/node-compression.ts` implements them. */

export type NativeCodec = "gzip" | "zstd" | "brotli";

const suffixes = { gz: "gzip", zst: "zstd", bz2: "bzip2" } as const;

/** The compression of a whole file, by the suffix of its name in any case. */
export function compressionOf(path: string): "gzip" | "zstd" | "bzip2" | undefined {
  const [, suffix] = /\.(gz|zst|bz2)$/i.exec(path) ?? [];
  return suffix === undefined ? undefined : suffixes[suffix.toLowerCase() as keyof typeof suffixes];
}

export interface Compression {
  /** As in zlib. */
  crc32(bytes: Uint8Array): number;
  pack(codec: NativeCodec, bytes: Uint8Array): Uint8Array;
  /** Rejects corrupt input, and stops if the result exceeds `bytesMax`. */
  unpack(codec: NativeCodec, bytes: Uint8Array, bytesMax: number): Promise<Uint8Array>;
}
