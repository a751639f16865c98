/**
 * The memory of large data frames, which is used again and again. A new array for each frame cost five times as much as filling it, and made the garbage
 * collector mark the whole heap several times during one upload.
 *
 * B6. A buffer is used again only after the connection has released its frame. A frame that is never released is garbage as usual.
 */
import type { SummedFrame } from "../../ports/network.ts";

/** The bytes of a data frame besides its data, at most. */
export const DATA_OVERHEAD_BYTES = 16;
/** With 64 KiB of data. Larger frames would only make others wait. */
export const DATA_FRAME_BYTES_MAX: number = 64 * 1024 + DATA_OVERHEAD_BYTES;
/** A shorter frame would keep much more memory than it uses. */
const LEAST_BYTES: number = DATA_FRAME_BYTES_MAX / 4;
/** 8 MiB for all connections of the process: the windows of four streams. */
const IDLE_MAX = 128;

const idle: ArrayBuffer[] = [];

/** With the bytes of an earlier frame in it. `crc32`: of what the caller will write into it. */
export function takeFrame(length: number, crc32: number | undefined): SummedFrame {
  if (length < LEAST_BYTES || length > DATA_FRAME_BYTES_MAX) return Object.assign(new Uint8Array(length), { crc32 });
  const buffer = idle.pop() ?? new ArrayBuffer(DATA_FRAME_BYTES_MAX);
  const release = (): void => {
    if (idle.length < IDLE_MAX) idle.push(buffer);
  };
  return Object.assign(new Uint8Array(buffer, 0, length), { crc32, release });
}
