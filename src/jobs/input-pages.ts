/** The bytes of an input file, decompressed if necessary. */
import { createZstdDecompress } from "node:zlib";
import type { FileSource } from "../formats/parquet/parquet.ts";
import { through, unpackError, unpacked } from "../host/unpacked.ts";
import { zstdFrames } from "../host/zstd-frames.ts";
import { inputChanged, isCompressed, type JobStorage, type StoredFile } from "../mapreduce/job-storage.ts";
import type { FrameStart } from "../mapreduce/master/task-messages.ts";

type Reading = Pick<JobStorage, "read">;

const BEGINNING: FrameStart = { from: 0, unpacked: 0 };

/** A page is valid until the next one. `from` counts decompressed bytes, and `frame` must not start after it. */
export function pagesOf(
  storage: Reading,
  file: StoredFile,
  from: number,
  frame: FrameStart = BEGINNING,
): AsyncIterable<Uint8Array> {
  if (!isCompressed(file.path)) return storage.read(file, from);
  return skipBytes(from - frame.unpacked, unpacked(file.path, storage.read(file, frame.from), frame.from));
}

async function* skipBytes(
  count: number,
  pages: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array, void, undefined> {
  let left = count;
  for await (const page of pages) {
    if (left < page.length) yield page.subarray(left);
    left = Math.max(0, left - page.length);
  }
}

/** Finds the first zstd frame at or after each of the ascending offsets. Omits offsets after the last frame. */
export async function framesAt(
  storage: Reading,
  file: StoredFile,
  offsets: readonly number[],
  onChunk: () => void,
): Promise<readonly FrameStart[]> {
  const walk = async (unpacks: boolean, targets: readonly number[]): Promise<readonly FrameStart[]> => {
    const found: FrameStart[] = [];
    let before = 0;
    for await (const { from, size, chunks } of zstdFrames(storage.read(file, 0), 0)) {
      while (from >= (targets[found.length] ?? Number.POSITIVE_INFINITY)) found.push({ from, unpacked: before });
      if (found.length === targets.length) break;
      let length = 0;
      for await (const chunk of unpacks && size === undefined ? through(createZstdDecompress(), chunks) : chunks) {
        length += chunk.length;
        onChunk();
      }
      // The task that decompresses a frame fails if its declared size is wrong
      before += size ?? (unpacks ? length : Number.NaN);
    }
    return found;
  };
  try {
    // Most files are one frame, or their frames declare their sizes. Then nothing has to be decompressed.
    const found = await walk(false, offsets);
    return found.some((frame) => Number.isNaN(frame.unpacked))
      ? await walk(true, offsets.slice(0, found.length))
      : found;
  } catch (error) {
    throw unpackError(file.path, error);
  }
}

export async function firstBytes(pages: AsyncIterable<Uint8Array>, count: number): Promise<Uint8Array> {
  const head = new Uint8Array(count);
  let length = 0;
  for await (const page of pages) {
    const chunk = page.subarray(0, count - length);
    head.set(chunk, length);
    length += chunk.length;
    if (length === count) break;
  }
  return head.subarray(0, length);
}

/** Random access to an uncompressed file. */
export function sourceOf(storage: Reading, file: StoredFile): FileSource {
  return {
    path: file.path,
    size: file.size,
    async read(from, to) {
      const bytes = await firstBytes(storage.read(file, from, to), to - from);
      if (bytes.length < to - from) throw inputChanged(file.path);
      return bytes;
    },
  };
}
