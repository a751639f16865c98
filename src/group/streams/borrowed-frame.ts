/**
 * A data frame that consists of views of its writer's memory, so that the connection makes the only copy of them.
 *
 * borrowed-frame/not-after-close. A writer may reuse its memory when its stream has ended. So a frame that is still
 *     queued at that time is detached: it gets a copy of its parts.
 */
import { assert } from "../../base/assert.ts";
import { concatBytes } from "../../base/bytes.ts";

export class BorrowedFrame {
  readonly length: number;
  /** The checksum of the whole frame, if it is known. */
  readonly crc32: number | undefined;
  /** Undefined: they were taken. */
  #parts: readonly Uint8Array[] | undefined;

  constructor(parts: readonly Uint8Array[], length: number, crc32: number | undefined) {
    this.#parts = parts;
    this.length = length;
    this.crc32 = crc32;
  }

  /** Call once, and copy the parts synchronously. */
  take(): readonly Uint8Array[] {
    const parts = this.#parts;
    assert(parts !== undefined, "a frame is sent once");
    this.#parts = undefined;
    return parts;
  }

  /** borrowed-frame/not-after-close */
  detach(): void {
    if (this.#parts !== undefined) this.#parts = [concatBytes(this.#parts)];
  }
}

export type OutgoingFrame = Uint8Array | BorrowedFrame;

/** Takes the parts of a borrowed frame, and copies them into one array. */
export const joinFrame = (frame: OutgoingFrame): Uint8Array =>
  frame instanceof BorrowedFrame ? concatBytes(frame.take()) : frame;
