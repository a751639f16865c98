/**
 * One connection that carries frames.
 *
 * peer-socket/one-write-per-tick. All frames that are sent in one event-loop iteration are written at its end, in one
 *     write.
 * peer-socket/closes-once. `onClose` is called exactly once. After `close` or `onClose` no frame is delivered.
 * peer-socket/linger. What was sent before a local `close` is still written, if the peer reads it within `LINGER_MS`.
 * peer-socket/bounded-queue. If a peer reads too slowly, the connection is closed before its queue exceeds
 *     `bufferedBytesMax`.
 * Whether an unresponsive peer is alive is decided by the protocol above. TCP keepalive only removes abandoned
 * connections.
 */
import type { Socket } from "node:net";
import { assert } from "../../base/assert.ts";
import { freeChunk } from "../../base/exclusive-memory.ts";
import type { ChecksummedFrame, Connection, NodeIdentity } from "../../ports/network.ts";
import type { Observer } from "../../ports/observer.ts";
import type { EventLoopIteration } from "../event-loop-iteration.ts";
import { encodeFrames, FRAME_BYTES_MAX, FRAME_HEADER_BYTES } from "./frame.ts";
import { type FrameFault, FrameParser } from "./frame-parser.ts";

/** How long a closed connection waits for the peer to read the last frames and close its side. */
const LINGER_MS = 1_000;

export interface ConnectionOptions {
  /** Default `FRAME_BYTES_MAX`. */
  readonly frameBytesMax?: number;
  /** The connection is closed when more is queued for the peer. Default 256 MiB. At least one frame must fit. */
  readonly bufferedBytesMax?: number;
}

export class NodeConnection implements Connection {
  readonly certified: NodeIdentity | undefined;
  readonly remoteAddress: string | undefined;
  readonly #socket: Socket;
  readonly #iteration: EventLoopIteration;
  readonly #observer: Observer;
  readonly #peer: string;
  readonly #parser: FrameParser;
  readonly #frameBytesMax: number;
  readonly #bufferedBytesMax: number;
  #state: "open" | "closed" = "open";
  #queue: ChecksummedFrame[] = [];
  #queuedBytes = 0;
  #frameHandler: ((frame: Uint8Array) => void) | undefined;
  #closeHandler: ((reason: string) => void) | undefined;
  #closeReason = "";
  #receivedBytes = 0;
  #hasWritten = false;

  constructor(
    socket: Socket,
    parts: {
      readonly iteration: EventLoopIteration;
      readonly observer: Observer;
      readonly certified: NodeIdentity | undefined;
    },
    options: ConnectionOptions,
  ) {
    this.certified = parts.certified;
    this.remoteAddress = socket.remoteAddress;
    this.#socket = socket;
    this.#iteration = parts.iteration;
    this.#observer = parts.observer;
    this.#peer = `${socket.remoteAddress ?? "?"}:${socket.remotePort ?? 0}`;
    this.#frameBytesMax = options.frameBytesMax ?? FRAME_BYTES_MAX;
    this.#bufferedBytesMax = options.bufferedBytesMax ?? 4 * FRAME_BYTES_MAX;
    this.#parser = new FrameParser(
      (frame) => {
        if (this.#state === "open") this.#frameHandler?.(frame);
      },
      { frameBytesMax: this.#frameBytesMax },
    );
    socket.on("error", (error: NodeJS.ErrnoException) =>
      this.#finish(`connection lost (${error.code ?? error.message})`),
    );
    socket.on("end", () =>
      this.#finish(this.#parser.atBoundary ? "closed by the peer" : "closed by the peer in the middle of a frame"),
    );
    socket.on("close", () => this.#finish("connection lost"));
  }

  /** Bytes that this node has queued and the operating system has not taken. */
  get bufferedBytes(): number {
    return this.#queuedBytes + this.#socket.writableLength;
  }

  get receivedBytes(): number {
    return this.#receivedBytes;
  }

  get onFrame(): (frame: Uint8Array) => void {
    return this.#frameHandler ?? (() => undefined);
  }

  /**
   * Reading begins when this is set. Frames that arrived earlier wait in the kernel, so none is lost or buffered twice.
   */
  set onFrame(handler: (frame: Uint8Array) => void) {
    const first = this.#frameHandler === undefined;
    this.#frameHandler = handler;
    if (!first || this.#state !== "open") return;
    this.#socket.on("data", (chunk: Buffer) => {
      if (this.#state !== "open") return; // the connection is closed and only waits for its last write
      this.#receivedBytes += chunk.length;
      const { isLending } = this.#parser; // before the chunk: one of its frames may begin the lending
      const fault = this.#parser.push(chunk);
      if (fault === undefined) return isLending ? freeChunk(chunk) : undefined;
      this.#abort(describeFault(fault));
    });
  }

  limitFrames(bytesMax: number | undefined): void {
    this.#parser.frameBytesMax = Math.min(bytesMax ?? this.#frameBytesMax, this.#frameBytesMax);
  }

  reuseFrameBuffers(): void {
    this.#parser.isLending = true;
  }

  get onClose(): (reason: string) => void {
    return this.#closeHandler ?? (() => undefined);
  }

  set onClose(handler: (reason: string) => void) {
    const late = this.#closeHandler === undefined && this.#state === "closed";
    this.#closeHandler = handler;
    if (late) queueMicrotask(() => handler(this.#closeReason));
  }

  /** The frame must not be changed until it is written. Asserts that it is not larger than the limit. */
  send(frame: ChecksummedFrame): void {
    if (this.#state !== "open") return;
    assert(frame.length <= this.#frameBytesMax, "a frame is over the limit", { length: frame.length });
    const bytes = frame.length + FRAME_HEADER_BYTES;
    if (this.bufferedBytes + bytes > this.#bufferedBytesMax) {
      this.#abort(`the peer reads too slowly: ${this.bufferedBytes} bytes are queued`); // peer-socket/bounded-queue
      return;
    }
    this.#queue.push(frame);
    this.#queuedBytes += bytes;
    if (this.#queue.length === 1) this.#iteration.atEnd(() => this.#flush());
  }

  close(): void {
    if (this.#state !== "open") return;
    this.#flush();
    this.#finish("closed by this node");
  }

  #flush(): void {
    const frames = this.#queue;
    if (frames.length === 0) return;
    this.#queue = [];
    this.#queuedBytes = 0;
    this.#hasWritten = true;
    const buffers = encodeFrames(frames);
    const [only] = buffers;
    if (buffers.length === 1 && only !== undefined) {
      this.#socket.write(only);
      return;
    }
    const written = (error?: Error | null): void => {
      if (!error) for (const frame of frames) frame.release?.();
    };
    this.#socket.cork();
    buffers.forEach((buffer, i) => void this.#socket.write(buffer, i === buffers.length - 1 ? written : undefined));
    this.#socket.uncork(); // one writev
  }

  /** Closes the connection after a fault. Nothing more is read or written. */
  #abort(detail: string): void {
    this.#observer.observe({ type: "connection-rejected", level: "warn", peer: this.#peer, why: detail });
    this.#socket.destroy();
    this.#finish(detail);
  }

  #finish(reason: string): void {
    if (this.#state === "closed") return;
    this.#state = "closed"; // peer-socket/closes-once
    this.#closeReason = reason;
    this.#queue = [];
    this.#queuedBytes = 0;
    // Nothing is in flight, so the socket need not linger, and its slot is free for another connection.
    if (!this.#hasWritten) this.#socket.destroy();
    if (!this.#socket.destroyed) {
      this.#socket.end();
      // with unread bytes the kernel would send a reset instead of a FIN, and the last frames would be lost
      this.#socket.resume();
      const lingering = setTimeout(() => this.#socket.destroy(), LINGER_MS).unref();
      this.#socket.once("close", () => clearTimeout(lingering));
    }
    const handler = this.#closeHandler;
    if (handler !== undefined) queueMicrotask(() => handler(reason));
  }
}

function describeFault(fault: FrameFault): string {
  switch (fault.type) {
    case "oversized":
      return `a frame of ${fault.length} bytes is over the limit of ${fault.limit}`;
    case "damaged":
      return `a frame of ${fault.length} bytes fails its checksum`;
  }
}
