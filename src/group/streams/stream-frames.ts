/**
 * The frames of byte streams between two nodes (`peer-streams.ts`). They belong to the connection.
 *
 *   from the writer   open, data, end, abort
 *   from the reader   credit, complete, reject
 *
 * Each side numbers the streams that it opens from 1. A frame's type implies which side opened its stream.
 */
import { BufferPool } from "../../base/buffer-pool.ts";
import { ByteReader, EMPTY_BYTES } from "../../base/bytes.ts";
import * as c from "../../base/codec.ts";
import { CRC32_POLYNOMIAL, combineCrc32, crc32With } from "../../base/crc.ts";
import type { GroupId } from "../../base/ids.ts";
import type { ChecksummedFrame } from "../../ports/network.ts";

/** The maximum size of a data frame without its data. */
export const DATA_OVERHEAD_BYTES = 16;
/** A frame with 64 KiB of data. Larger frames would only delay other messages. */
export const DATA_FRAME_BYTES_MAX: number = 64 * 1024 + DATA_OVERHEAD_BYTES;

/** Retains 8 MiB for all connections of the process: the windows of four streams. */
const pool = new BufferPool({ bufferBytes: DATA_FRAME_BYTES_MAX, maxIdle: 128 });

/** The connection releases the frame after sending it. `crc32` is the checksum of what the caller will write. */
function acquireFrame(length: number, crc32: number | undefined): ChecksummedFrame {
  const bytes = pool.acquire(length);
  return Object.assign(bytes, pool.isPooled(length) ? { crc32, release: () => pool.release(bytes) } : { crc32 });
}

/** First byte of these frames. The kinds of others are in `peers/frames.ts` and `peers/frame-pieces.ts`. */
export const STREAM = 248;

export type StreamFrame =
  | {
      readonly type: "open";
      readonly id: number;
      readonly group: GroupId;
      readonly kind: number;
      readonly header: Uint8Array;
    }
  | { readonly type: "data"; readonly id: number; readonly bytes: Uint8Array }
  /** All bytes were sent. */
  | { readonly type: "end"; readonly id: number }
  | { readonly type: "abort"; readonly id: number; readonly reason: string }
  /** The reader has consumed the bytes before `used`. The writer may send those before `credit`. */
  | { readonly type: "credit"; readonly id: number; readonly used: number; readonly credit: number }
  /** The reader has consumed all bytes up to the end. */
  | { readonly type: "complete"; readonly id: number }
  | { readonly type: "reject"; readonly id: number; readonly reason: string };

/** For short inputs. */
const crc32Of = crc32With(CRC32_POLYNOMIAL);
/** The maximum length of a header. */
export const STREAM_HEADER_BYTES_MAX = 1_024;
const REASON_CHARACTERS_MAX = 200;

const id = c.varint;
const reason = c.text.map((text: string) => text.slice(0, REASON_CHARACTERS_MAX), sanitize);
const streamFrame = c.prefixed(
  "kind",
  STREAM,
  c.union<StreamFrame>({
    open: {
      id,
      group: c.groupId,
      kind: c.varint,
      header: c.rest.check(({ length }) => length <= STREAM_HEADER_BYTES_MAX, "the header of a stream is too long"),
    },
    data: { id, bytes: c.rest.check(({ length }) => length > 0, "stream data without bytes") },
    end: { id },
    abort: { id, reason },
    credit: { id, used: c.varint, credit: c.varint },
    complete: { id },
    reject: { id, reason },
  }),
);

export const encodeStreamFrame = (frame: StreamFrame): Uint8Array => streamFrame.encode(frame);
/** Throws `BytesError`. Data and headers are views of `bytes`, not copies. */
export const decodeStreamFrame = (bytes: Uint8Array): StreamFrame => streamFrame.read(new ByteReader(bytes));

/** A part of a stream's data, and its CRC-32 if that is known. */
export interface DataPart {
  readonly bytes: Uint8Array;
  readonly crc32?: number | undefined;
}

/**
 * Builds a data frame from several parts, which are copied once. `crc32`: the checksum of all parts, if known. The
 * frame's own checksum then costs nothing.
 */
export function encodeStreamData(id: number, parts: readonly Uint8Array[], crc32?: number): ChecksummedFrame {
  const head = encodeStreamFrame({ type: "data", id, bytes: EMPTY_BYTES });
  let length = 0;
  for (const part of parts) length += part.length;
  const sum = crc32 === undefined ? undefined : combineCrc32(crc32Of(head), crc32, length);
  const frame = acquireFrame(head.length + length, sum);
  let at = 0;
  for (const part of [head, ...parts]) {
    frame.set(part, at);
    at += part.length;
  }
  return frame;
}

/** Sanitizes an untrusted string, because it is logged. */
function sanitize(text: string): string {
  return text.slice(0, REASON_CHARACTERS_MAX).replace(/[^\x20-\x7e]/g, "?");
}
