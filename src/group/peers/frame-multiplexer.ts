/**
 * Sends frames of any size over one connection so that small frames never wait for large ones.
 * Sources  RFC 9113, section 5 (streams that take turns); Nagle 1987, "On packet switches with infinite storage" (one
 *          queue for each sender, served in turn).
 * Owns     the queues of one connection, and cutting frames into pieces.
 * Leaves   the pieces themselves to `frame-pieces.ts`; how much may be on its way to `send-window.ts`; which frames keep
 *          their order to `frames.ts`; streams of any length, which use one line, to `streams/peer-streams.ts`.
 *
 * F1. Frames of one line arrive complete and in the order in which they were sent. Lines do not wait for each other.
 * F2. A small frame without a line is sent at once. On a slow link it waits for the window, and not for a large frame.
 * F3. At most `QUEUED_BYTES_MAX` wait here, and one frame of streams. A frame above that is not sent, and the caller
 *     learns it.
 *
 * Example: the leader sends an entry of 16 MB over a link of 1 MB/s.
 *   1. The entry is cut. The first pieces fill the window of 16 KB. The rest waits here.
 *   2. After 50 ms a heartbeat is due. It has no line, so it is sent at once, and arrives 16 ms later.
 *   3. Another group has an entry of 1 KB. Its line gets the next turn, after one piece of the large entry.
 */
import { assert } from "../../base/assert.ts";
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Connection } from "../../ports/network.ts";
import { encodePiece, FrameAssembler, OPEN_BYTES_MAX, OPEN_FRAMES_MAX, PIECE } from "./frame-pieces.ts";
import { SendWindow } from "./send-window.ts";

/** Asks the peer to return the position in it (`send-window.ts`). */
const MARK = 249;
const MARK_RETURNED = 250;
/** F2. */
const SMALL_BYTES = 8 * 1024;
/** A frame up to this size is not cut while the window has room: the usual entries of many small writes. */
const WHOLE_BYTES = 96 * 1024;
const QUEUED_BYTES_MAX = 256 * 1024 * 1024;
/** The line of all streams. Those of the groups have higher numbers (`frames.ts`). */
export const STREAMS_LINE = 0;

/** Frames that keep their order, and the position in the first of them. */
interface Line {
  /** Undefined: one frame that has no order. */
  readonly key: number | undefined;
  readonly frames: Uint8Array[];
  offset: number;
  /** The number of the first frame, once a piece of it was sent; 0: none was. */
  number: number;
}

export class FrameMultiplexer {
  readonly #connection: Connection;
  readonly #clock: Clock;
  readonly #window = new SendWindow();
  readonly #assembler = new FrameAssembler();
  /** Lines with frames to send. The first one is next. */
  #waiting: Line[] = [];
  readonly #lines = new Map<number, Line>();
  /** Where the newest frame of a line that had to wait ends, until it has arrived. */
  readonly #underWay = new Map<number, number>();
  #queuedBytes = 0;
  #openFrames = 0;
  #openBytes = 0;
  #nextNumber = 1;
  #isSendingWaiting = false;
  /** Called when no frame of `STREAMS_LINE` waits here any more. */
  onStreamsSent: () => void = () => undefined;

  constructor(connection: Connection, clock: Clock) {
    this.#connection = connection;
    this.#clock = clock;
  }

  /** Bytes that have not left this process. */
  get bufferedBytes(): number {
    return this.#queuedBytes + this.#connection.bufferedBytes;
  }

  /**
   * Frames of one `line` keep their order. Without a line the frame may overtake all others. False: too much is waiting
   * (F3). The frame must not be changed afterwards.
   */
  send(frame: Uint8Array, line?: number): boolean {
    const isUrgent = line === undefined && frame.length <= SMALL_BYTES;
    if (isUrgent) {
      this.#connection.send(frame); // F2
      return true;
    }
    const isShort = frame.length <= Math.max(WHOLE_BYTES, this.#window.pieceBytes);
    if (this.#waiting.length === 0 && isShort && !this.#window.isFull) {
      this.#write(frame);
      return true;
    }
    if (this.#queuedBytes + frame.length > QUEUED_BYTES_MAX && line !== STREAMS_LINE) return false; // F3
    if (this.#waiting.length === 0 && this.#window.isIdle) this.#mark(); // shows the round trip without a queue
    this.#enqueue(frame, line);
    this.#sendWaiting();
    return true;
  }

  /** The size up to which a frame is not cut at present. */
  get pieceBytes(): number {
    return Math.floor(this.#window.pieceBytes);
  }

  /** True if frames of the line have not left this node yet. */
  isWaiting(line: number): boolean {
    return this.#lines.has(line);
  }

  /** True if frames of the line had to wait, and the peer may not have the last of them yet. */
  isSending(line: number): boolean {
    return this.#underWay.has(line);
  }

  /** Takes what arrived. Returns a frame if one is complete. Throws `BytesError`. */
  receive(bytes: Uint8Array): Uint8Array | undefined {
    switch (bytes[0]) {
      case PIECE:
        return this.#assembler.add(bytes);
      case MARK:
        this.#connection.send(encodeMark(MARK_RETURNED, readMark(bytes)));
        return undefined;
      case MARK_RETURNED:
        this.#returned(readMark(bytes));
        return undefined;
      default:
        return bytes;
    }
  }

  #enqueue(frame: Uint8Array, key: number | undefined): void {
    this.#queuedBytes += frame.length;
    const line = key === undefined ? undefined : this.#lines.get(key);
    if (line !== undefined) {
      line.frames.push(frame);
      return;
    }
    const added: Line = { key, frames: [frame], offset: 0, number: 0 };
    this.#waiting.push(added);
    if (key === undefined) return;
    this.#lines.set(key, added);
    this.#underWay.set(key, Number.POSITIVE_INFINITY);
  }

  /** Sends one piece of each line in turn, while the window has room. */
  #sendWaiting(): void {
    if (this.#isSendingWaiting) return; // called by `onStreamsSent`: the loop below goes on
    this.#isSendingWaiting = true;
    let skipped = 0;
    while (this.#waiting.length > 0 && !this.#window.isFull) {
      assert(skipped < this.#waiting.length, "G1: an unfinished frame can always go on", { skipped });
      const line = this.#waiting.shift();
      assert(line !== undefined, "a line waits");
      skipped = this.#sendPiece(line) ? 0 : skipped + 1;
      if (line.frames.length > 0) this.#waiting.push(line);
      else if (line.key !== undefined) {
        this.#lines.delete(line.key);
        this.#underWay.set(line.key, this.#window.sentBytes);
        if (line.key === STREAMS_LINE) this.onStreamsSent();
      }
    }
    this.#isSendingWaiting = false;
  }

  /** False: the frame cannot begin before another one ends (G1). */
  #sendPiece(line: Line): boolean {
    const [frame] = line.frames;
    assert(frame !== undefined, "a waiting line has a frame");
    const { pieceBytes } = this.#window;
    if (line.number === 0) {
      if (frame.length <= pieceBytes) {
        this.#finish(line, frame);
        this.#write(frame);
        return true;
      }
      const isFull = this.#openFrames >= OPEN_FRAMES_MAX || this.#openBytes + frame.length > OPEN_BYTES_MAX;
      if (isFull) return false;
      line.number = this.#nextNumber++;
      this.#openFrames++;
      this.#openBytes += frame.length;
    }
    const end = Math.min(frame.length, line.offset + pieceBytes);
    const piece = encodePiece(line.number, frame.length, frame.subarray(line.offset, end));
    line.offset = end;
    if (end === frame.length) {
      this.#openFrames--;
      this.#openBytes -= frame.length;
      this.#finish(line, frame);
    }
    this.#write(piece);
    return true;
  }

  #finish(line: Line, frame: Uint8Array): void {
    this.#queuedBytes -= frame.length;
    line.frames.shift();
    line.offset = 0;
    line.number = 0;
  }

  #write(bytes: Uint8Array): void {
    this.#connection.send(bytes);
    this.#window.sent(bytes.length);
    this.#markIfDue();
  }

  #markIfDue(): void {
    if (this.#window.isMarkDue(this.#underWay.size > 0 || this.#waiting.length > 0)) this.#mark();
  }

  #mark(): void {
    this.#connection.send(encodeMark(MARK, this.#window.mark(this.#clock.monotonicMs())));
  }

  #returned(position: number): void {
    this.#window.returned(position, this.#clock.monotonicMs());
    for (const [line, end] of this.#underWay) if (end <= position) this.#underWay.delete(line);
    this.#sendWaiting();
    this.#markIfDue();
  }
}

function encodeMark(kind: number, position: number): Uint8Array {
  return new ByteWriter(9).u8(kind).u53(position).finish();
}

function readMark(bytes: Uint8Array): number {
  const input = new ByteReader(bytes);
  input.u8();
  const position = input.u53();
  input.end();
  return position;
}
