/**
 * One HTTP/2 connection of the server: handles frames, tracks the streams, and sends within the peer's windows.
 * Source  RFC 9113; RFC 7541 (in `hpack-*.ts`).
 * Owns    the socket, the streams, and the handling of each frame.
 * Leaves  requests to `serve`, frames as bytes to `frame-reader.ts` and `frame-writer.ts`, header blocks to
 *         `header-blocks.ts`, flow control to `connection-windows.ts`, floods to `flood-guard.ts`.
 *
 * http2/limits-first. Every limit is checked before memory is used: frames, header blocks, streams, windows, unread
 *     responses.
 * http2/hpack-in-sync. A header block is decoded even if its stream is rejected, because the tables of both sides must
 *     stay in sync.
 * http2/error-scope. A stream error resets that stream. A connection error ends the connection with GOAWAY and the
 *     reason.
 * http2/backpressure. The server stops reading from a peer that does not read the responses.
 * http2/bounded-headers. No window limits headers, and a request of 14 bytes can have 8 KiB of them as its response. So
 *     all connections share a budget for unsent headers and ping replies. While it is exhausted, a connection that has
 *     many is closed.
 */
import type { Socket } from "node:net";
import type { ByteBudget } from "../../base/byte-budget.ts";
import type { Observer } from "../../ports/observer.ts";
import { CONNECTION_WINDOW_BYTES, ConnectionWindows, windowOverflow } from "./connection-windows.ts";
import {
  writeGoaway,
  writePing,
  writePong,
  writeReset,
  writeSettings,
  writeSettingsAck,
  writeWindowUpdate,
} from "./control-frames.ts";
import { FloodGuard } from "./flood-guard.ts";
import {
  CLIENT_PREFACE,
  ConnectionError,
  copyOf,
  DEFAULT_WINDOW_BYTES,
  ErrorCode,
  Flag,
  FRAME_BYTES_MAX,
  FrameType,
  protocolError,
  Setting,
  WINDOW_BYTES_MAX,
  wrongSize,
} from "./frame.ts";
import { FrameReader, uint31 } from "./frame-reader.ts";
import { checkFrame } from "./frame-rules.ts";
import { FrameWriter } from "./frame-writer.ts";
import { HEADER_BYTES_MAX, HeaderBlocks } from "./header-blocks.ts";
import { HpackEncoder, type WireField, wireField } from "./hpack-encoder.ts";
import { PeerSettings } from "./peer-settings.ts";
import type { RequestHead } from "./request-head.ts";
import { ResetStreams } from "./reset-streams.ts";
import { CLOSE_LINGER_MS, ERROR_LINGER_MS, lingerThenDestroy } from "./socket-linger.ts";
import { Http2Stream, type StreamTransport } from "./stream.ts";

/** `Call` is what `prepare` returns for the head of a request. */
export interface Http2Options<Call> {
  readonly streamsMax: number;
  readonly observer: Observer;
  /** http2/bounded-headers. Default: no limit. */
  readonly unsentHeaders?: ByteBudget;
  /** The result must depend only on the head, because it is cached. */
  readonly prepare: (head: RequestHead) => Call;
  readonly serve: (stream: Http2Stream, call: Call) => void;
  /** The number of bytes that wait for the peer's windows has changed by `bytes`. */
  readonly queued: (bytes: number) => void;
  /** Called once for each stream that was passed to `serve`. */
  readonly streamClosed?: () => void;
  readonly closed: () => void;
}

const STREAM_WINDOW_BYTES = 256 * 1024;
/** Unsent bytes in the socket at which sending stops, and at which reading stops (http2/backpressure). */
const UNSENT_BYTES_HIGH = 256 * 1024;
const UNSENT_BYTES_MAX = 1024 * 1024;
/** http2/bounded-headers: a connection is charged only above this many unsent bytes. */
const FREE_HEADER_BYTES = 64 * 1024;

const TOO_LARGE: readonly WireField[] = [wireField(":status", "431")];

export class Http2Connection<Call> implements StreamTransport {
  readonly #socket: Socket;
  readonly #options: Http2Options<Call>;
  readonly #output: FrameWriter;
  readonly #reader: FrameReader;
  readonly #encoder = new HpackEncoder();
  readonly #settings = new PeerSettings(this.#encoder);
  readonly #blocks: HeaderBlocks<Call>;
  readonly #windows = new ConnectionWindows();
  readonly #guard: FloodGuard;
  readonly #streams = new Map<number, Http2Stream>();
  readonly #waiting = new Set<Http2Stream>();
  readonly #resetStreams = new ResetStreams();
  #prefaceAt = 0;
  #lastStreamId = 0;
  /** The last stream that is served. After GOAWAY it stays the same: a second GOAWAY must not name a later one. */
  #lastServedId = 0;
  /** An upper bound of the unsent bytes that are headers or replies to pings, and what is charged for them. */
  #headerBytes = 0;
  #chargedBytes = 0;
  #onPong: (() => void) | undefined;
  #isDraining = false;
  #isClosed = false;

  /** Takes over a socket whose first bytes, the preface, are still to be read. */
  constructor(socket: Socket, options: Http2Options<Call>) {
    this.#socket = socket;
    this.#options = options;
    this.#output = new FrameWriter(socket);
    this.#blocks = new HeaderBlocks(options.prepare);
    this.#guard = new FloodGuard(options.observer);
    this.#reader = new FrameReader((type, flags, id, bytes, from, to) => this.#frame(type, flags, id, bytes, from, to));
    socket.setNoDelay(true);
    socket.on("error", () => undefined); // `close` follows
    socket.on("close", () => {
      this.#closed();
      this.#chargeHeaders();
    });
    socket.on("end", () => this.#onPeerEnd());
    socket.on("drain", () => this.#drained());
    socket.on("data", (chunk: Buffer) => this.#read(chunk));
    this.#sendPreface();
    socket.resume();
  }

  /** The peer's SETTINGS have arrived. */
  get hasSettings(): boolean {
    return this.#settings.hasArrived;
  }

  get streams(): Iterable<Http2Stream> {
    return this.#streams.values();
  }

  /** Calls `onPong` when the peer acknowledges. At most one ping is outstanding. */
  ping(onPong: () => void): void {
    if (this.#onPong !== undefined || this.#isClosed) return;
    this.#onPong = onPong;
    writePing(this.#output);
  }

  /** Called once a second, for the limits of `flood-guard.ts`. */
  refill(): void {
    this.#guard.refill();
  }

  /** Rejects new streams, and closes when the open ones have ended. */
  drain(): void {
    if (this.#isDraining || this.#isClosed) return;
    this.#isDraining = true;
    this.#sendGoaway(ErrorCode.none);
    this.#closeIfDone();
  }

  /** Closes the connection if it is idle. GOAWAY tells the client that a call in flight was not served. */
  closeIfIdle(): boolean {
    if (this.#streams.size > 0 || this.#output.unsentBytes > 0 || this.#isClosed) return false;
    this.#sendGoaway(ErrorCode.none);
    this.#endSocket(ERROR_LINGER_MS);
    this.#socket.destroySoon();
    return true;
  }

  destroy(): void {
    this.#socket.destroy();
    this.#closed();
  }

  // `StreamTransport`

  get sendableBytes(): number {
    return this.#output.unsentBytes < UNSENT_BYTES_HIGH ? this.#windows.send : 0;
  }

  sendHeaders(stream: Http2Stream, fields: readonly WireField[], isLast: boolean): void {
    this.#guard.sentContent();
    if (isLast) this.#guard.responded();
    const before = this.#output.unsentBytes;
    this.#output.headers(stream.id, fields, Flag.endHeaders | (isLast ? Flag.endStream : 0), this.#encoder);
    this.#countAsHeaders(before);
  }

  /** http2/bounded-headers. `before`: the unsent bytes before a frame that no window limits. */
  #countAsHeaders(before: number): void {
    this.#headerBytes = Math.min(this.#headerBytes, before) + this.#output.unsentBytes - before;
  }

  sendData(stream: Http2Stream, bytes: Uint8Array, isLast: boolean): void {
    this.#guard.sentContent();
    if (isLast) this.#guard.responded();
    this.#windows.sent(bytes.length);
    let at = 0;
    do {
      const to = Math.min(bytes.length, at + FRAME_BYTES_MAX);
      const flags = isLast && to === bytes.length ? Flag.endStream : 0;
      this.#output.frame(to - at, FrameType.data, flags, stream.id);
      this.#output.bytes(at === 0 && to === bytes.length ? bytes : bytes.subarray(at, to));
      at = to;
    } while (at < bytes.length);
  }

  sendReset(stream: Http2Stream, code: ErrorCode): void {
    this.#sendReset(stream.id, code, stream.isRequestEnded);
  }

  wait(stream: Http2Stream): void {
    this.#waiting.add(stream);
  }

  consumed(stream: Http2Stream, bytes: number): void {
    this.#credit(bytes);
    const credit = stream.takeCredit(STREAM_WINDOW_BYTES / 2);
    if (credit > 0) writeWindowUpdate(this.#output, stream.id, credit);
  }

  queued(bytes: number): void {
    this.#options.queued(bytes);
  }

  free(bytes: Uint8Array): void {
    this.#output.free(bytes);
  }

  remove(stream: Http2Stream): void {
    if (this.#streams.delete(stream.id)) this.#options.streamClosed?.();
    this.#waiting.delete(stream);
    this.#closeIfDone();
  }

  // Reading.

  #read(chunk: Uint8Array): void {
    if (this.#isClosed) return;
    this.#output.cork();
    try {
      const from = this.#prefaceAt < CLIENT_PREFACE.length ? this.#readPreface(chunk) : 0;
      if (from < chunk.length) this.#reader.push(from === 0 ? chunk : chunk.subarray(from));
    } catch (error) {
      if (!(error instanceof ConnectionError)) throw error;
      this.#fail(error);
    } finally {
      this.#output.uncork();
    }
    if (this.#output.unsentBytes > UNSENT_BYTES_MAX && !this.#isClosed) this.#socket.pause(); // http2/backpressure
    this.#chargeHeaders();
    if (this.#chargedBytes > 0 && this.#options.unsentHeaders?.isExhausted === true) this.destroy();
  }

  /** http2/bounded-headers. A connection that has failed holds its output until the socket closes. */
  #chargeHeaders(): void {
    this.#headerBytes = this.#socket.destroyed ? 0 : Math.min(this.#headerBytes, this.#output.unsentBytes);
    this.#options.unsentHeaders?.release(this.#chargedBytes);
    this.#chargedBytes = this.#headerBytes > FREE_HEADER_BYTES ? this.#headerBytes : 0;
    this.#options.unsentHeaders?.charge(this.#chargedBytes);
  }

  #readPreface(chunk: Uint8Array): number {
    let at = 0;
    while (this.#prefaceAt < CLIENT_PREFACE.length && at < chunk.length) {
      if (chunk[at++] !== CLIENT_PREFACE[this.#prefaceAt++]) {
        throw new ConnectionError(ErrorCode.protocol, "Cannot read the connection's preface");
      }
    }
    return at;
  }

  #frame(type: number, flags: number, id: number, bytes: Uint8Array, from: number, to: number): void {
    if (this.#isClosed) return;
    if (this.#blocks.isOpen && type !== FrameType.continuation) throw protocolError("a header block is unfinished");
    if (!this.#settings.hasArrived && type !== FrameType.settings)
      throw protocolError("the first frame must be SETTINGS");
    checkFrame(type, flags, id, to - from);
    switch (type) {
      case FrameType.data:
        this.#onData(flags, id, bytes, from, to);
        return;
      case FrameType.headers:
        this.#onHeaders(flags, id, bytes, from, to);
        return;
      case FrameType.continuation:
        this.#onContinuation(flags, id, bytes, from, to);
        return;
      case FrameType.reset:
        this.#onReset(id);
        return;
      case FrameType.settings:
        this.#onSettings(flags, bytes, from, to);
        return;
      case FrameType.ping:
        this.#onPing(flags, bytes, from, to);
        return;
      case FrameType.windowUpdate:
        this.#onWindowUpdate(id, bytes, from);
        return;
      default:
        // PRIORITY is not used. After GOAWAY the peer opens no more streams, and the open ones continue. Unknown types
        // are ignored (section 5.5).
        this.#guard.ping();
    }
  }

  #onData(flags: number, id: number, bytes: Uint8Array, from: number, to: number): void {
    const wireBytes = to - from;
    this.#windows.received(wireBytes);
    let start = from;
    let end = to;
    if ((flags & Flag.padded) !== 0) {
      if (wireBytes === 0) throw wrongSize("DATA");
      start = from + 1;
      end = to - (bytes[from] as number); // in range: wireBytes > 0
      if (end < start) throw protocolError("padding longer than its frame");
    }
    const isLast = (flags & Flag.endStream) !== 0;
    if (wireBytes === 0 && !isLast) this.#guard.ping();
    const stream = this.#streams.get(id);
    if (stream === undefined) {
      this.#requireOpened(id);
      this.#credit(wireBytes);
      if (this.#resetStreams.shouldIgnore(id, isLast)) return;
      this.#sendReset(id, ErrorCode.streamClosed, true);
      this.#guard.reset();
      return;
    }
    const error = stream.receive(bytes.subarray(start, end), wireBytes, isLast);
    if (error !== ErrorCode.none) this.#resetStream(stream, error, wireBytes);
  }

  #onHeaders(flags: number, id: number, bytes: Uint8Array, from: number, to: number): void {
    let start = from;
    let end = to;
    if ((flags & Flag.padded) !== 0) {
      if (to === from) throw wrongSize("HEADERS");
      end -= bytes[from] as number; // in range by the line above
      start += 1;
    }
    if ((flags & Flag.priority) !== 0) start += 5;
    if (start > to) throw wrongSize("HEADERS");
    if (start > end) throw protocolError("padding longer than its frame");
    if (id % 2 === 0) throw protocolError("a client's streams have odd numbers");
    const isLast = (flags & Flag.endStream) !== 0;
    if ((flags & Flag.endHeaders) !== 0) {
      this.#block(id, isLast, bytes, start, end);
      return;
    }
    this.#blocks.begin(id, isLast, bytes, start, end);
  }

  #onContinuation(flags: number, id: number, bytes: Uint8Array, from: number, to: number): void {
    const block = this.#blocks.add(flags, id, bytes, from, to);
    if (from === to) this.#guard.ping();
    if (block !== undefined) this.#block(id, block.isLast, block.bytes, 0, block.length);
  }

  /** A complete header block: the head of a new stream, or trailers. */
  #block(id: number, isLast: boolean, bytes: Uint8Array, from: number, to: number): void {
    if (id <= this.#lastStreamId) {
      this.#trailers(id, isLast, bytes, from, to);
      return;
    }
    this.#lastStreamId = id;
    if (!this.#isDraining) this.#lastServedId = id;
    const request = this.#blocks.request(bytes, from, to);
    if (request.type === "request") this.#open(id, isLast, request.head, request.call);
    else this.#rejectRequest(id, isLast, request.type);
  }

  #open(id: number, isLast: boolean, head: RequestHead, call: Call): void {
    if (this.#isDraining || this.#streams.size >= this.#options.streamsMax) {
      this.#sendReset(id, ErrorCode.rejectedStream, isLast);
      if (!this.#isDraining) this.#guard.reset();
      return;
    }
    const windows = { send: this.#settings.streamWindow, receive: STREAM_WINDOW_BYTES };
    const stream = new Http2Stream(id, this, windows, head.bodyBytes, performance.now());
    this.#streams.set(id, stream);
    this.#options.serve(stream, call);
    if (!isLast) return;
    const error = stream.endRequest();
    if (error !== ErrorCode.none) this.#resetStream(stream, error, 0);
  }

  #rejectRequest(id: number, isLast: boolean, reason: "malformed" | "too-large"): void {
    this.#guard.reset();
    if (reason === "too-large") {
      this.#output.headers(id, TOO_LARGE, Flag.endHeaders | Flag.endStream, this.#encoder);
      if (isLast) return;
    }
    this.#sendReset(id, reason === "too-large" ? ErrorCode.none : ErrorCode.protocol, isLast);
  }

  #trailers(id: number, isLast: boolean, bytes: Uint8Array, from: number, to: number): void {
    const isValid = this.#blocks.isValidTrailer(bytes, from, to); // http2/hpack-in-sync
    const stream = this.#streams.get(id);
    if (stream === undefined) {
      if (this.#resetStreams.shouldIgnore(id, isLast)) return;
      throw new ConnectionError(ErrorCode.streamClosed, "Cannot continue: HEADERS of a stream that has ended");
    }
    const isProper = stream.isRequestEnded || (isLast && isValid);
    const error = isProper ? stream.endRequest() : ErrorCode.protocol;
    if (error !== ErrorCode.none) this.#resetStream(stream, error, 0);
  }

  #onReset(id: number): void {
    this.#requireOpened(id);
    const stream = this.#streams.get(id);
    if (stream === undefined) {
      this.#resetStreams.delete(id);
      this.#guard.canceledLate();
      return;
    }
    this.#guard.canceled(performance.now() - stream.openedMs);
    stream.abandon();
  }

  #onSettings(flags: number, bytes: Uint8Array, from: number, to: number): void {
    if ((flags & Flag.ack) !== 0) {
      if (!this.#settings.hasArrived) throw protocolError("the first frame must be SETTINGS");
      return;
    }
    if (this.#settings.hasArrived) this.#guard.ping();
    const windowBefore = this.#settings.streamWindow;
    this.#settings.apply(bytes, from, to);
    this.#adjustStreamWindows(this.#settings.streamWindow - windowBefore);
    writeSettingsAck(this.#output);
  }

  /** Called once for a SETTINGS frame, not for each value in it, because there may be many streams and many values. */
  #adjustStreamWindows(more: number): void {
    if (more === 0) return;
    for (const stream of [...this.#streams.values()]) {
      if (!stream.increaseWindow(more, WINDOW_BYTES_MAX)) throw windowOverflow();
    }
  }

  #onPing(flags: number, bytes: Uint8Array, from: number, to: number): void {
    if ((flags & Flag.ack) !== 0) {
      const onPong = this.#onPong;
      this.#onPong = undefined;
      onPong?.();
      return;
    }
    this.#guard.ping();
    const before = this.#output.unsentBytes;
    writePong(this.#output, copyOf(bytes, from, to));
    this.#countAsHeaders(before);
  }

  #onWindowUpdate(id: number, bytes: Uint8Array, from: number): void {
    const more = uint31(bytes, from);
    if (id === 0) {
      this.#windows.increaseWindow(more);
      this.#sendWaiting();
      return;
    }
    this.#requireOpened(id);
    const stream = this.#streams.get(id);
    if (stream === undefined) return;
    if (more === 0) this.#resetStream(stream, ErrorCode.protocol, 0);
    else if (!stream.increaseWindow(more, WINDOW_BYTES_MAX)) this.#resetStream(stream, ErrorCode.flowControl, 0);
  }

  // Helpers.

  /** Resets a stream because of an error of the client. */
  #resetStream(stream: Http2Stream, code: ErrorCode, unusedBytes: number): void {
    this.#credit(unusedBytes);
    stream.reset(code);
    this.#guard.reset();
  }

  #credit(bytes: number): void {
    const grant = this.#windows.consumed(bytes);
    if (grant > 0) writeWindowUpdate(this.#output, 0, grant);
  }

  #sendWaiting(): void {
    for (const stream of this.#waiting) {
      if (this.sendableBytes <= 0) return;
      this.#waiting.delete(stream); // if it must wait again, it goes to the end of the queue
      stream.sendQueued();
    }
  }

  #drained(): void {
    this.#chargeHeaders();
    if (this.#isClosed) return;
    this.#sendWaiting();
    if (this.#socket.isPaused() && this.#output.unsentBytes <= UNSENT_BYTES_MAX) this.#socket.resume();
  }

  #requireOpened(id: number): void {
    if (id > this.#lastStreamId || id % 2 === 0) throw protocolError("a frame of a stream that was never opened");
  }

  #sendPreface(): void {
    writeSettings(this.#output, [
      [Setting.maxConcurrentStreams, this.#options.streamsMax],
      [Setting.initialWindowSize, STREAM_WINDOW_BYTES],
      [Setting.maxHeaderListSize, HEADER_BYTES_MAX],
    ]);
    writeWindowUpdate(this.#output, 0, CONNECTION_WINDOW_BYTES - DEFAULT_WINDOW_BYTES);
  }

  #sendReset(streamId: number, code: ErrorCode, isRequestEnded: boolean): void {
    writeReset(this.#output, streamId, code);
    if (!isRequestEnded) this.#resetStreams.add(streamId);
  }

  #sendGoaway(code: ErrorCode): void {
    writeGoaway(this.#output, this.#lastServedId, code);
  }

  /** http2/error-scope */
  #fail(error: ConnectionError): void {
    if (this.#isClosed) return;
    this.#options.observer.observe({ type: "client-connection-failed", level: "debug", message: error.message });
    this.#sendGoaway(error.code);
    this.#endSocket(ERROR_LINGER_MS);
  }

  /** The peer has closed its side. That is indistinguishable from a broken connection, so its open requests end. */
  #onPeerEnd(): void {
    if (this.#isClosed) return;
    if (this.#streams.size === 0 && this.#output.unsentBytes === 0) {
      this.#closed();
      this.#socket.destroy();
      return;
    }
    this.#endSocket(ERROR_LINGER_MS);
    this.#socket.destroySoon();
  }

  #closeIfDone(): void {
    if (!this.#isDraining || this.#streams.size > 0 || this.#isClosed) return;
    this.#endSocket(CLOSE_LINGER_MS);
  }

  #endSocket(lingerMs: number): void {
    this.#output.end(); // sends the staged bytes first
    this.#closed();
    lingerThenDestroy(this.#socket, lingerMs);
  }

  #closed(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    for (const stream of [...this.#streams.values()]) stream.abandon();
    this.#options.closed();
  }
}
