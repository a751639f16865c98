/**
 * Multiplexes frames of any size over one connection, so that small frames never wait for large ones.
 * Sources  RFC 9113, section 5 (interleaved streams); Nagle 1987, "On packet switches with infinite storage" (one
 *          queue for each sender, served round-robin).
 * Owns     the channels (FIFO queues) of one connection, and splitting frames into pieces.
 * Leaves   the piece format to `frame-pieces.ts`; the limit on bytes in flight to `send-window.ts`; which frames stay
 *          ordered to `frames.ts`; streams of any length, which use one channel, to `streams/peer-streams.ts`.
 *
 * multiplexer/order-per-line. Frames of one channel arrive complete and in send order. Channels do not block each
 *     other.
 * multiplexer/small-frames-first. A small frame without a channel is sent immediately. On a slow link it waits for the
 *     window, not for a large frame.
 * multiplexer/bounded-queue. At most `QUEUED_BYTES_MAX` are queued here, plus one stream frame. A frame beyond that is
 *     not sent, and the caller is notified.
 *
 * Example: the leader sends an entry of 16 MB over a link of 1 MB/s.
 *   1. The entry is split. The first pieces fill the window of 16 KB. The rest is queued here.
 *   2. After 50 ms a heartbeat is due. It has no channel, so it is sent immediately, and arrives 16 ms later.
 *   3. Another group has an entry of 1 KB. Its channel is served next, after one piece of the large entry.
 */
import { assert } from "../../base/assert.ts";
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Connection } from "../../ports/network.ts";
import { encodePiece, FrameAssembler, OPEN_BYTES_MAX, OPEN_FRAMES_MAX, PIECE } from "./frame-pieces.ts";
import { SendWindow } from "./send-window.ts";

/** Requests that the peer echo the position in this frame (`send-window.ts`). */
const MARK = 249;
const MARK_RETURNED = 250;
/** multiplexer/small-frames-first. */
const SMALL_BYTES = 8 * 1024;
/** A frame up to this size, such as an entry of many small writes, is not split while the window has capacity. */
const UNSPLIT_BYTES_MAX = 96 * 1024;
const QUEUED_BYTES_MAX = 256 * 1024 * 1024;
/** The channel of all streams. Those of the groups have higher numbers (`frames.ts`). */
export const STREAMS_CHANNEL = 0;

/** A FIFO queue of frames, and the offset in the first of them. */
interface Channel {
  /** Undefined: a single unordered frame. */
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
  /** Channels with frames to send. The first one is next. */
  #waiting: Channel[] = [];
  readonly #channels = new Map<number, Channel>();
  /** Per channel, the end position of the newest frame that had to be queued, until it has arrived. */
  readonly #inFlight = new Map<number, number>();
  #queuedBytes = 0;
  #openFrames = 0;
  #openBytes = 0;
  #nextNumber = 1;
  #isSendingWaiting = false;
  /** Called when no frame of `STREAMS_CHANNEL` is queued here any more. */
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
   * Frames of one `channel` stay ordered. Without a channel the frame may overtake all others. Returns false if too
   * much is queued (multiplexer/bounded-queue). The frame must not be modified afterwards.
   */
  send(frame: Uint8Array, channel?: number): boolean {
    const isUrgent = channel === undefined && frame.length <= SMALL_BYTES;
    if (isUrgent) {
      this.#connection.send(frame); // multiplexer/small-frames-first
      return true;
    }
    const isShort = frame.length <= Math.max(UNSPLIT_BYTES_MAX, this.#window.pieceBytes);
    if (this.#waiting.length === 0 && isShort && !this.#window.isFull) {
      if (frame.length > SMALL_BYTES && this.#window.takeProbe(this.#clock.monotonicMs())) this.#mark();
      this.#write(frame);
      return true;
    }
    // multiplexer/bounded-queue
    if (this.#queuedBytes + frame.length > QUEUED_BYTES_MAX && channel !== STREAMS_CHANNEL) return false;
    // Measures the round trip without queueing delay
    if (this.#waiting.length === 0 && this.#window.isIdle) this.#mark();
    this.#enqueue(frame, channel);
    this.#sendWaiting();
    return true;
  }

  /** The current size up to which a frame is not split. */
  get pieceBytes(): number {
    return Math.floor(this.#window.pieceBytes);
  }

  /** True if frames of the channel have not left this node yet. */
  isWaiting(channel: number): boolean {
    return this.#channels.has(channel);
  }

  /** True if frames of the channel had to be queued, and the peer may not have the last of them yet. */
  isSending(channel: number): boolean {
    return this.#inFlight.has(channel);
  }

  /** Consumes received bytes. Returns a frame if one is complete. Throws `BytesError`. */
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
    const channel = key === undefined ? undefined : this.#channels.get(key);
    if (channel !== undefined) {
      channel.frames.push(frame);
      return;
    }
    const added: Channel = { key, frames: [frame], offset: 0, number: 0 };
    this.#waiting.push(added);
    if (key === undefined) return;
    this.#channels.set(key, added);
    this.#inFlight.set(key, Number.POSITIVE_INFINITY);
  }

  /** Sends one piece of each channel round-robin, while the window has capacity. */
  #sendWaiting(): void {
    if (this.#isSendingWaiting) return; // called by `onStreamsSent`: the loop below continues
    this.#isSendingWaiting = true;
    let skipped = 0;
    while (this.#waiting.length > 0 && !this.#window.isFull) {
      assert(skipped < this.#waiting.length, "pieces/bounded-open-frames: an unfinished frame can always continue", {
        skipped,
      });
      const channel = this.#waiting.shift();
      assert(channel !== undefined, "a channel is waiting");
      skipped = this.#sendPiece(channel) ? 0 : skipped + 1;
      if (channel.frames.length > 0) this.#waiting.push(channel);
      else if (channel.key !== undefined) {
        this.#channels.delete(channel.key);
        this.#inFlight.set(channel.key, this.#window.sentBytes);
        if (channel.key === STREAMS_CHANNEL) this.onStreamsSent();
      }
    }
    this.#isSendingWaiting = false;
  }

  /** Returns false if the frame cannot start until another one ends (pieces/bounded-open-frames). */
  #sendPiece(channel: Channel): boolean {
    const [frame] = channel.frames;
    assert(frame !== undefined, "a waiting channel has a frame");
    const { pieceBytes } = this.#window;
    if (channel.number === 0) {
      if (frame.length <= pieceBytes) {
        this.#finish(channel, frame);
        this.#write(frame);
        return true;
      }
      const isFull = this.#openFrames >= OPEN_FRAMES_MAX || this.#openBytes + frame.length > OPEN_BYTES_MAX;
      if (isFull) return false;
      channel.number = this.#nextNumber++;
      this.#openFrames++;
      this.#openBytes += frame.length;
    }
    const end = Math.min(frame.length, channel.offset + pieceBytes);
    const piece = encodePiece(channel.number, frame.length, frame.subarray(channel.offset, end));
    channel.offset = end;
    if (end === frame.length) {
      this.#openFrames--;
      this.#openBytes -= frame.length;
      this.#finish(channel, frame);
    }
    this.#write(piece);
    return true;
  }

  #finish(channel: Channel, frame: Uint8Array): void {
    this.#queuedBytes -= frame.length;
    channel.frames.shift();
    channel.offset = 0;
    channel.number = 0;
  }

  #write(bytes: Uint8Array): void {
    this.#connection.send(bytes);
    this.#window.sent(bytes.length);
    this.#markIfDue();
  }

  #markIfDue(): void {
    if (this.#window.isMarkDue(this.#inFlight.size > 0 || this.#waiting.length > 0)) this.#mark();
  }

  #mark(): void {
    this.#connection.send(encodeMark(MARK, this.#window.mark(this.#clock.monotonicMs())));
  }

  #returned(position: number): void {
    this.#window.returned(position, this.#clock.monotonicMs());
    for (const [channel, end] of this.#inFlight) if (end <= position) this.#inFlight.delete(channel);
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
