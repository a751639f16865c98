/** Decompresses a file as a stream, by the suffix of its name. */
import { pipeline, Readable, type Transform } from "node:stream";
import { createGunzip, createZstdDecompress } from "node:zlib";
import { AlthingError, messageOf } from "../base/errors.ts";
import { compressionOf } from "../formats/compression.ts";
import { FormatError } from "../formats/format-error.ts";
import { zstdFrames } from "./zstd-frames.ts";

/**
 * Files other than `.gz`, `.zst` and `.bz2` are passed through. Each page is valid until the next one, and may be
 * empty. `offset` is the position of the first page, which must start a zstd frame if it is not 0.
 */
export async function* unpacked(
  path: string,
  pages: AsyncIterable<Uint8Array>,
  offset = 0,
): AsyncGenerator<Uint8Array, void, undefined> {
  const codec = compressionOf(path);
  try {
    if (codec === "gzip") yield* gunzipped(pages);
    else if (codec === "bzip2") yield* (await import("../formats/bzip2.ts")).unpackBzip2(path, pages);
    else if (codec === undefined) yield* pages;
    else for await (const { chunks } of zstdFrames(pages, offset)) yield* through(createZstdDecompress(), chunks);
  } catch (error) {
    throw unpackError(path, error);
  }
}

export function unpackError(path: string, error: unknown): AlthingError {
  if (error instanceof AlthingError) return error;
  return new FormatError(`Cannot unpack ${path}: ${messageOf(error)}`, error);
}

/** Errors from the source also reach the reader. */
export const through = (unpacker: Transform, chunks: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> =>
  pipeline(Readable.from(chunks), unpacker, () => undefined);

/** zlib ends without an error at a zero byte after a member. That is padding only if no other bytes follow it. */
async function* gunzipped(pages: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array, void, undefined> {
  let [length, dataEnd] = [0, 0];
  const source = (async function* () {
    for await (const page of pages) {
      const last = page.findLastIndex((byte) => byte !== 0);
      if (last >= 0) dataEnd = length + last + 1;
      length += page.length;
      // A copy, because the decompressor keeps reading on another thread while the storage refills its page.
      yield new Uint8Array(page);
    }
  })();
  const gunzip = createGunzip();
  try {
    // Without `return`, so that the source outlives the decompressor.
    yield* through(gunzip, { [Symbol.asyncIterator]: () => ({ next: () => source.next() }) });
    while ((await source.next()).done !== true);
    if (dataEnd > gunzip.bytesWritten)
      throw new RangeError(`more data follows the zeros at byte ${gunzip.bytesWritten}; copy the file again`);
  } finally {
    await source.return();
  }
}
