/**
 * One HTTP/2 stream on the server: a request and its response.
 * Source  RFC 9113 sections 5.1 (stream states), 5.2 (flow control).
 * Owns    the two flow-control windows of the stream, and the bytes that wait for them.
 * Leaves  frames to `connection.ts`, the windows of the connection to `connection-windows.ts`, which has an example.
 *
 * http2/send-within-windows. We never send more than the windows of the stream and of the connection allow.
 * http2/credit-on-delivery. The client's window is widened only for bytes that the listener got. So a paused listener
 *     makes its client wait.
 * http2/silent-after-end. After the end of the response, or a reset by either side, nothing is sent on the stream. The
 *     one exception: a client that is still sending its request after the response has ended gets a reset without an
 *     error.
 */
import { assert } from "../../base/assert.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { freeMemory, isExclusive } from "../../base/exclusive-memory.ts";
import { ErrorCode } from "./frame.ts";
import type { WireField } from "./hpack-encoder.ts";
import { ReceiveBuffer } from "./receive-buffer.ts";

/** The events of a stream for the code that serves it. */
export interface StreamListener {
  /** Bytes of the body, as a view of the socket's memory. Copy them if you keep them. */
  data(bytes: Uint8Array): void;
  /** The body is complete. */
  end(): void;
  /** `write` returned false earlier, and the queue has drained. */
  drain(): void;
  /** The last event: both sides are done, or the stream was reset, or the connection is closed. */
  close(): void;
}

/** The parts of the connection that a stream uses. */
export interface StreamTransport {
  /** Bytes that the connection can send now, for all streams. */
  readonly sendableBytes: number;
  sendHeaders(stream: Http2Stream, fields: readonly WireField[], isLast: boolean): void;
  sendData(stream: Http2Stream, bytes: Uint8Array, isLast: boolean): void;
  sendReset(stream: Http2Stream, code: ErrorCode): void;
  /** The stream has bytes and a window, but the connection cannot send. It calls `sendQueued` when it can. */
  wait(stream: Http2Stream): void;
  /** Bytes of the body were delivered or discarded. */
  consumed(stream: Http2Stream, bytes: number): void;
  /** The number of queued bytes has changed by `bytes`. */
  queued(bytes: number): void;
  remove(stream: Http2Stream): void;
  /** Frees the memory of `bytes` once all earlier output has been written. */
  free(bytes: Uint8Array): void;
}

/** Smaller parts of a response are left to the garbage collector. */
const FREED_BYTES_MIN = 64 * 1024;
/** `write` returns false when this many bytes are queued. */
const QUEUE_BYTES_HIGH = 16 * 1024;

type SendState =
  /** The headers have not been sent. */
  | "idle"
  | "open"
  /** `end` was called. Queued bytes are sent first. */
  | "ending"
  | "ended";

const COPIED_BYTES_MAX = 1_024;

export class Http2Stream {
  readonly id: number;
  /** By the monotonic clock. */
  readonly openedMs: number;
  readonly #transport: StreamTransport;
  #listener: StreamListener | undefined;
  #send: SendState = "idle";
  #sendWindow: number;
  #queue: Uint8Array[] | undefined;
  #queuedBytes = 0;
  /** Sent bytes that count as queued, because they are a part of memory that is freed as a whole. */
  #heldBytes = 0;
  #sentBytes = 0;
  #trailers: readonly WireField[] | undefined;
  #needsDrain = false;

  #receiveWindow: number;
  /** Bytes delivered or discarded since the last WINDOW_UPDATE. */
  #consumedBytes = 0;
  #bodyBytesLeft: number | undefined;
  #isRequestEnded = false;
  #isPaused = false;
  #buffered: ReceiveBuffer | undefined;
  /** Held bytes are being delivered. If the listener calls `resume` meanwhile, the running loop continues. */
  #isReleasing = false;
  #isEndPending = false;
  #isClosed = false;

  constructor(
    id: number,
    transport: StreamTransport,
    windows: { readonly send: number; readonly receive: number },
    bodyBytes: number | undefined,
    openedMs: number,
  ) {
    this.id = id;
    this.openedMs = openedMs;
    this.#transport = transport;
    this.#sendWindow = windows.send;
    this.#receiveWindow = windows.receive;
    this.#bodyBytesLeft = bodyBytes;
  }

  /** The stream was reset, or both sides are done. */
  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** The client will send no more. */
  get isRequestEnded(): boolean {
    return this.#isRequestEnded;
  }

  get isRespondedTo(): boolean {
    return this.#send !== "idle";
  }

  /** Bytes of the response that wait for the client. */
  get queuedBytes(): number {
    return this.#queuedBytes;
  }

  get sentBytes(): number {
    return this.#sentBytes;
  }

  listen(listener: StreamListener): void {
    this.#listener = listener;
  }

  // Sending.

  /** Sends the headers of the response. `isLast`: it has no body. */
  respond(fields: readonly WireField[], isLast = false): void {
    if (this.#isClosed) return;
    assert(this.#send === "idle", "a stream has one response", { id: this.id });
    this.#send = isLast ? "ended" : "open";
    this.#transport.sendHeaders(this, fields, isLast);
    if (isLast) this.#settle();
  }

  /** Sends or queues the bytes, which must not change afterwards. False: the queue is full, wait for `drain`. */
  write(bytes: Uint8Array): boolean {
    if (this.#isClosed || this.#send !== "open") return false;
    if (this.#queue === undefined && this.#sendableBytes() >= bytes.length) {
      this.#transmit(bytes, false);
      if (bytes.length >= FREED_BYTES_MIN && isExclusive(bytes)) this.#transport.free(bytes);
      return true;
    }
    this.#enqueue(bytes);
    this.sendQueued();
    if (this.#queuedBytes < QUEUE_BYTES_HIGH) return true;
    this.#needsDrain = true;
    return false;
  }

  /** Ends the response, with or without trailers, after all queued bytes. */
  end(trailers?: readonly WireField[]): void {
    if (this.#isClosed || this.#send !== "open") return;
    this.#send = "ending";
    this.#trailers = trailers;
    if (this.#queue === undefined) this.#finish();
  }

  reset(code: ErrorCode): void {
    if (this.#isClosed) return;
    this.#transport.sendReset(this, code);
    this.abandon();
  }

  /** Sends as many queued bytes as the windows allow. */
  sendQueued(): void {
    const queue = this.#queue;
    if (queue === undefined || this.#isClosed) return;
    let sent = 0;
    for (let sendable = this.#sendableBytes(); sent < queue.length && sendable > 0; sendable = this.#sendableBytes()) {
      const bytes = queue[sent] as Uint8Array; // in range by the loop's condition
      if (bytes.length <= sendable) {
        sent++;
        this.#dequeued(this.#heldBytes + bytes.length);
        this.#heldBytes = 0;
        this.#transmit(bytes, false);
        if (isExclusive(bytes)) this.#transport.free(bytes);
      } else {
        queue[sent] = bytes.subarray(sendable);
        if (isExclusive(bytes)) this.#heldBytes += sendable;
        else this.#dequeued(sendable);
        this.#transmit(bytes.subarray(0, sendable), false);
      }
    }
    queue.splice(0, sent);
    if (queue.length > 0) {
      if (this.#sendWindow > 0) this.#transport.wait(this); // otherwise it waits for a WINDOW_UPDATE of its own
      return;
    }
    this.#queue = undefined;
    if (this.#send === "ending") this.#finish();
    else if (this.#needsDrain) {
      this.#needsDrain = false;
      this.#listener?.drain();
    }
  }

  /** The peer widened the window, or changed it by its settings. False: the window overflows. */
  increaseWindow(bytes: number, windowBytesMax: number): boolean {
    this.#sendWindow += bytes;
    if (this.#sendWindow > windowBytesMax) return false;
    this.sendQueued();
    return true;
  }

  // Receiving.

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    if (this.#isReleasing) return;
    const buffered = this.#buffered;
    if (buffered !== undefined) {
      this.#isReleasing = true;
      try {
        this.#release(buffered);
      } finally {
        this.#isReleasing = false;
      }
      if (buffered.length > 0) return;
      this.#buffered = undefined;
    }
    this.#deliverEnd();
  }

  /** A DATA frame. `wireBytes` includes its padding. Returns the error that ends the stream, or `none`. */
  receive(bytes: Uint8Array, wireBytes: number, isLast: boolean): ErrorCode {
    if (this.#isRequestEnded) return ErrorCode.streamClosed;
    this.#receiveWindow -= wireBytes;
    if (this.#receiveWindow < 0) return ErrorCode.flowControl;
    if (this.#bodyBytesLeft !== undefined) {
      this.#bodyBytesLeft -= bytes.length;
      if (this.#bodyBytesLeft < 0) return ErrorCode.protocol;
    }
    // Before delivery, because a listener that responds synchronously must know that the request is complete.
    if (isLast && !this.#endRequest()) return ErrorCode.protocol;
    if (wireBytes > bytes.length) this.#consumed(wireBytes - bytes.length);
    if (bytes.length > 0) {
      if (this.#isPaused || this.#buffered !== undefined) (this.#buffered ??= new ReceiveBuffer()).push(bytes);
      else this.#deliver(bytes);
    }
    if (isLast) {
      this.#isEndPending = true;
      this.#deliverEnd();
      this.#settle();
    }
    return ErrorCode.none;
  }

  /** The request ended without another DATA frame: with its headers or with trailers. */
  endRequest(): ErrorCode {
    if (this.#isRequestEnded) return ErrorCode.streamClosed;
    if (!this.#endRequest()) return ErrorCode.protocol;
    this.#isEndPending = true;
    this.#deliverEnd();
    this.#settle();
    return ErrorCode.none;
  }

  /** The bytes of a WINDOW_UPDATE for the client. 0: fewer than `minBytes`, which are not worth a frame. */
  takeCredit(minBytes: number): number {
    if (this.#isRequestEnded || this.#isClosed || this.#consumedBytes < minBytes) return 0;
    const bytes = this.#consumedBytes;
    this.#consumedBytes = 0;
    this.#receiveWindow += bytes;
    return bytes;
  }

  /** The stream has ended: it was reset, or is complete, or its connection is closed. */
  abandon(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#transport.queued(-this.#queuedBytes);
    this.#queuedBytes = 0;
    // Part of the first is still being sent
    for (const bytes of this.#queue?.slice(1) ?? []) if (isExclusive(bytes)) freeMemory(bytes);
    this.#queue = undefined;
    if (this.#buffered !== undefined) {
      this.#transport.consumed(this, this.#buffered.length);
      this.#buffered = undefined;
    }
    this.#transport.remove(this);
    this.#listener?.close();
  }

  #endRequest(): boolean {
    this.#isRequestEnded = true;
    return this.#bodyBytesLeft === undefined || this.#bodyBytesLeft === 0;
  }

  #release(buffered: ReceiveBuffer): void {
    while (!this.#isPaused && !this.#isClosed) {
      const bytes = buffered.shift();
      if (bytes === undefined) return;
      this.#deliver(bytes);
    }
  }

  #deliver(bytes: Uint8Array): void {
    this.#consumed(bytes.length);
    if (!this.#isClosed) this.#listener?.data(bytes);
  }

  #deliverEnd(): void {
    if (!this.#isEndPending || this.#isPaused || this.#buffered !== undefined || this.#isClosed) return;
    this.#isEndPending = false;
    this.#listener?.end();
  }

  #consumed(bytes: number): void {
    this.#consumedBytes += bytes;
    this.#transport.consumed(this, bytes);
  }

  #sendableBytes(): number {
    return Math.min(this.#sendWindow, this.#transport.sendableBytes);
  }

  #enqueue(bytes: Uint8Array): void {
    // A short view would retain its whole slab, which no budget counts.
    const isCopied = bytes.length <= COPIED_BYTES_MAX && !isExclusive(bytes);
    (this.#queue ??= []).push(isCopied ? new Uint8Array(bytes) : bytes);
    this.#queuedBytes += bytes.length;
    this.#transport.queued(bytes.length);
  }

  #dequeued(bytes: number): void {
    this.#queuedBytes -= bytes;
    this.#transport.queued(-bytes);
  }

  #transmit(bytes: Uint8Array, isLast: boolean): void {
    this.#sendWindow -= bytes.length;
    this.#sentBytes += bytes.length;
    assert(this.#sendWindow >= 0, "http2/send-within-windows: never more than the window", { id: this.id });
    this.#transport.sendData(this, bytes, isLast);
  }

  #finish(): void {
    this.#send = "ended";
    if (this.#trailers !== undefined) this.#transport.sendHeaders(this, this.#trailers, true);
    else this.#transport.sendData(this, EMPTY_BYTES, true);
    this.#settle();
  }

  /** If the response is complete, a client that is still sending gets a reset without an error (section 8.1). */
  #settle(): void {
    if (this.#send !== "ended") return;
    if (!this.#isRequestEnded) this.#transport.sendReset(this, ErrorCode.none);
    this.abandon();
  }
}
