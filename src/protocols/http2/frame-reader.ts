/**
 * Splits the data of a socket into frames. A frame that is complete in one chunk is passed on without a copy. Otherwise
 * its parts are copied into a buffer of the frame's size.
 *
 * http2/frame-length-first. An oversized frame is rejected by its declared length, before any of its payload is
 *     buffered.
 */
import { uint32 } from "../../wire/big-endian.ts";
import { ConnectionError, ErrorCode, FRAME_BYTES_MAX, FRAME_HEAD_BYTES } from "./frame.ts";

/** One frame: its payload is bytes [from, to) of `bytes`. */
export type FrameHandler = (
  type: number,
  flags: number,
  streamId: number,
  bytes: Uint8Array,
  from: number,
  to: number,
) => void;

export class FrameReader {
  readonly #onFrame: FrameHandler;
  #partial: Uint8Array | undefined;
  #bufferedBytes = 0;

  constructor(onFrame: FrameHandler) {
    this.#onFrame = onFrame;
  }

  /** Throws `ConnectionError` for a frame over the limit. Errors of `onFrame` propagate. */
  push(chunk: Uint8Array): void {
    let at = this.#partial === undefined ? 0 : this.#fill(chunk);
    while (chunk.length - at >= FRAME_HEAD_BYTES) {
      const to = at + FRAME_HEAD_BYTES + payloadLength(chunk, at);
      if (to > chunk.length) break;
      this.#dispatch(chunk, at, to);
      at = to;
    }
    if (at < chunk.length) this.#buffer(chunk, at);
  }

  /** Adds bytes to the buffered frame. Returns the index of the first byte after the frame. */
  #fill(chunk: Uint8Array): number {
    let at = 0;
    for (;;) {
      const partial = this.#partial as Uint8Array; // defined while a frame is buffered
      const copied = Math.min(partial.length - this.#bufferedBytes, chunk.length - at);
      partial.set(chunk.subarray(at, at + copied), this.#bufferedBytes);
      this.#bufferedBytes += copied;
      at += copied;
      if (this.#bufferedBytes < partial.length) return at;
      const bytes = FRAME_HEAD_BYTES + payloadLength(partial, 0);
      if (partial.length === bytes) {
        this.#partial = undefined;
        this.#dispatch(partial, 0, bytes);
        return at;
      }
      this.#grow(partial, bytes);
    }
  }

  #buffer(chunk: Uint8Array, at: number): void {
    const left = chunk.length - at;
    this.#bufferedBytes = left;
    const bytes = left < FRAME_HEAD_BYTES ? FRAME_HEAD_BYTES : FRAME_HEAD_BYTES + payloadLength(chunk, at);
    this.#partial = Buffer.allocUnsafe(bytes);
    this.#partial.set(chunk.subarray(at));
  }

  /** The head is complete, so the length of the frame is known. */
  #grow(head: Uint8Array, bytes: number): void {
    this.#partial = Buffer.allocUnsafe(bytes);
    this.#partial.set(head);
  }

  #dispatch(bytes: Uint8Array, at: number, to: number): void {
    this.#onFrame(
      bytes[at + 3] as number, // the head is complete here and below
      bytes[at + 4] as number,
      uint31(bytes, at + 5),
      bytes,
      at + FRAME_HEAD_BYTES,
      to,
    );
  }
}

/** The four bytes at `at` without the reserved bit. */
export function uint31(bytes: Uint8Array, at: number): number {
  return uint32(bytes, at) & 0x7fff_ffff;
}

function payloadLength(bytes: Uint8Array, at: number): number {
  const length = ((bytes[at] as number) << 16) | ((bytes[at + 1] as number) << 8) | (bytes[at + 2] as number);
  if (length > FRAME_BYTES_MAX) {
    throw new ConnectionError(ErrorCode.frameSize, `Cannot accept a frame of ${length} bytes: over ${FRAME_BYTES_MAX}`);
  }
  return length;
}
