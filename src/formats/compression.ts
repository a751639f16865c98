/** The compression algorithms that need native code. `host/node-compression.ts` implements them. */

export type NativeCodec = "gzip" | "zstd" | "brotli";

export interface Compression {
  /** As in zlib. */
  crc32(bytes: Uint8Array): number;
  pack(codec: NativeCodec, bytes: Uint8Array): Uint8Array;
  /** Rejects corrupt input, and stops if the result exceeds `bytesMax`. */
  unpack(codec: NativeCodec, bytes: Uint8Array, bytesMax: number): Promise<Uint8Array>;
}
