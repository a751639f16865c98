/** The bytes of an input file, unpacked if it is compressed. */
import { pipeline, Readable, type Transform } from "node:stream";
import { createGunzip, createZstdDecompress } from "node:zlib";
import { AlthingError } from "../../base/errors.ts";
import { isCompressed, type JobStorage, type StoredFile } from "../../mapreduce/job-storage.ts";
import { zstdFrames } from "./zstd-frames.ts";

/** A page is valid until the next one. */
export function pagesOf(storage: Pick<JobStorage, "read">, file: StoredFile, from: number): AsyncIterable<Uint8Array> {
  return isCompressed(file.path) ? unpacked(file.path, storage.read(file, 0)) : storage.read(file, from);
}

async function* unpacked(path: string, pages: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array, void, undefined> {
  try {
    if (path.endsWith(".gz")) yield* through(createGunzip(), copiesOf(pages));
    else for await (const frame of zstdFrames(pages)) yield* through(createZstdDecompress(), frame);
  } catch (error) {
    if (error instanceof AlthingError) throw error;
    const why = error instanceof Error ? error.message : String(error);
    throw new AlthingError("JOB_FAILED", `Cannot unpack ${path}: ${why}`, { cause: error });
  }
}

/** An error of the pieces reaches the reader as well. */
const through = (unpacker: Transform, pieces: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> =>
  pipeline(Readable.from(pieces), unpacker, () => undefined);

/** The unpacker works on in another thread while the storage fills its page again. */
async function* copiesOf(pages: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array, void, undefined> {
  for await (const page of pages) yield page.slice();
}
