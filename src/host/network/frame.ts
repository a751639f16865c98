/**
 * The format of a frame in a TCP stream: u32 length, u32 CRC-32 of the bytes (both little-endian), then the bytes.
 * TCP's own 16-bit checksum misses about one in 65,536 damaged segments (Stone & Partridge 2000), so each frame has its
 * own.
 */
import { assert } from "../../base/assert.ts";
import type { ChecksummedFrame } from "../../ports/network.ts";
import { crc32 } from "../crc32.ts";

export const FRAME_HEADER_BYTES = 8;

/** The largest frame that is sent or accepted. The layers above split larger data into chunks. */
export const FRAME_BYTES_MAX: number = 64 * 1024 * 1024;

/**
 * A frame up to this size is copied into one buffer with its neighbours. A larger one is passed to the socket as it is.
 */
const COPIED_FRAME_BYTES_MAX = 8 * 1024;

/** Consecutive small frames become one buffer. Large ones are not copied, and must not change until written. */
export function encodeFrames(frames: readonly ChecksummedFrame[]): readonly Uint8Array[] {
  let copiedBytes = 0;
  for (const frame of frames) {
    assert(frame.length <= FRAME_BYTES_MAX, "a frame is over the limit", { length: frame.length });
    copiedBytes += FRAME_HEADER_BYTES + (frame.length <= COPIED_FRAME_BYTES_MAX ? frame.length : 0);
  }
  const block = Buffer.allocUnsafe(copiedBytes);
  const buffers: Uint8Array[] = [];
  let from = 0;
  let at = 0;
  for (const frame of frames) {
    block.writeUInt32LE(frame.length, at);
    block.writeUInt32LE(frame.crc32 ?? crc32(frame), at + 4);
    at += FRAME_HEADER_BYTES;
    if (frame.length <= COPIED_FRAME_BYTES_MAX) {
      block.set(frame, at);
      at += frame.length;
    } else {
      buffers.push(block.subarray(from, at), frame);
      from = at;
    }
  }
  if (at > from) buffers.push(block.subarray(from, at));
  return buffers;
}
