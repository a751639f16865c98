/**
 * Byte streams between two nodes, over their existing connection: for data that should not go in a frame, because it is
 * large or its reader may be slow. Snapshots use them (`snapshots/chunk-channel.ts`).
 * Sources  RFC 9113, section 5.2 (per-stream credit); RFC 9000, section 4 (credit as a position, so that credit
 *          messages need not be counted).
 * Owns     the streams of one connection: opening, credit, round-robin scheduling, closing.
 * Leaves   splitting, and the limit on bytes in flight, to `peers/frame-multiplexer.ts`; who may open a stream to whom
 *          to `peers/peers.ts`.
 *
 * peer-stream/ordered-prefix. The reader receives a prefix of the written bytes, in order. Neither end sees a stream as
 *     `complete` before the reader has consumed every byte.
 * peer-stream/backpressure. A slow reader applies backpressure only to its own writer. At most `STREAM_WINDOW_BYTES` of
 *     a stream are buffered at the reader. The writer buffers that plus one `write`.
 * peer-stream/bounded-count. A node has at most `STREAMS_PER_PEER_MAX` streams open to another one. The receiver
 *     rejects further ones.
 * peer-stream/ends-once. Each end is notified at most once that the stream has ended, and of nothing afterwards. When
 *     the connection breaks, all its streams end.
 * peer-stream/shared-line. All streams share one channel of the connection, one frame at a time. So heartbeats and
 *     votes overtake them, and a log entry waits for one piece of a stream, however many streams there are.
 *
 * Example: n1 sends 6 MB to n2, whose disk is slow.
 *   1. n1 opens the stream. n2 accepts it with credit for 2 MB.
 *   2. n1 writes parts of 512 KB. 2 MB are sent, 2 MB are queued here; then `write` returns false.
 *   3. n2 has 512 KB on its disk, and calls `used`. n1 may send up to 2.5 MB. The queue shrinks.
 *   4. Half of the queue has been sent: `onDrain`. n1 resumes writing.
 */
import { BytesError } from "../../base/bytes.ts";
import type { GroupId } from "../../base/ids.ts";
import { STREAMS_PER_PEER_MAX } from "../../config/limits.ts";
import {
  DATA_FRAME_BYTES_MAX,
  DATA_OVERHEAD_BYTES,
  decodeStreamFrame,
  encodeStreamFrame,
  type StreamFrame,
} from "./stream-frames.ts";
import { StreamReader } from "./stream-reader.ts";
import { StreamWriter } from "./stream-writer.ts";

/** What a stream is for. Never change a number, because nodes of different versions open streams to each other. */
export const StreamKind = { snapshots: 1, blobs: 2 } as const;
export type StreamKind = (typeof StreamKind)[keyof typeof StreamKind];

export interface StreamsPort {
  /** Sends a small frame. It may overtake data. */
  sendUrgent(frame: Uint8Array): void;
  /** Sends a data frame. Data frames stay ordered. */
  sendData(frame: Uint8Array): void;
  /** True if the last data frame is still queued. Once it is sent, `pump` must be called. */
  isDataWaiting(): boolean;
  /** The current size up to which a frame is not split. */
  frameBytes(): number;
  /** The other node has opened a stream. Returns false if no handler accepts it. */
  opened(group: GroupId, reader: StreamReader): boolean;
}

export class PeerStreams {
  readonly #port: StreamsPort;
  readonly #writers = new Map<number, StreamWriter>();
  readonly #readers = new Map<number, StreamReader>();
  /** Writers with something to send. The first one is next. */
  readonly #ready = new Set<StreamWriter>();
  #nextWriter = 1;
  #nextReader = 1;
  #isSending = false;
  #isClosed = false;

  constructor(port: StreamsPort) {
    this.#port = port;
  }

  /** Undefined: too many streams are open (peer-stream/bounded-count), or the connection has ended. */
  open(group: GroupId, kind: StreamKind, header: Uint8Array): StreamWriter | undefined {
    if (this.#isClosed || this.#writers.size >= STREAMS_PER_PEER_MAX) return undefined;
    const id = this.#nextWriter++;
    const writer: StreamWriter = new StreamWriter(id, {
      mayHaveData: () => this.#schedule(writer),
      abort: (reason) => {
        this.#forget(id);
        this.#sendUrgent({ type: "abort", id, reason });
      },
    });
    this.#writers.set(id, writer);
    this.#sendUrgent({ type: "open", id, group, kind, header });
    return writer;
  }

  /** Throws `BytesError`. */
  receive(bytes: Uint8Array): void {
    if (this.#isClosed) return; // peer-stream/ends-once
    const frame = decodeStreamFrame(bytes);
    const { id } = frame;
    switch (frame.type) {
      case "open":
        return this.#opened(frame);
      case "data":
        return this.#reader(id)?.receive(frame.bytes);
      case "end":
        return this.#reader(id)?.receiveEnd();
      case "abort": {
        const reader = this.#reader(id);
        this.#readers.delete(id);
        return reader?.ended({ type: "aborted", reason: frame.reason });
      }
      case "credit":
        return this.#writer(id)?.credited(frame.used, frame.credit);
      case "complete":
      case "reject": {
        const writer = this.#writer(id);
        this.#forget(id);
        return writer?.ended(
          frame.type === "complete" ? { type: "complete" } : { type: "aborted", reason: frame.reason },
        );
      }
    }
  }

  /** Sends data, one frame per stream round-robin. Called when there is new data or new capacity. */
  pump(): void {
    if (this.#isSending) return; // a reentrant call from the code below
    this.#isSending = true;
    try {
      while (!this.#port.isDataWaiting()) {
        const [writer] = this.#ready;
        if (writer === undefined) return;
        this.#ready.delete(writer);
        const bytesMax = Math.min(DATA_FRAME_BYTES_MAX, this.#port.frameBytes()) - DATA_OVERHEAD_BYTES;
        const frame = writer.next(bytesMax);
        if (frame !== undefined) this.#port.sendData(frame);
        if (writer.isReady) this.#ready.add(writer);
        writer.emitDrain();
      }
    } finally {
      this.#isSending = false;
    }
  }

  /** peer-stream/ends-once: the connection has ended. */
  close(reason: string): void {
    this.#isClosed = true;
    const ends = [...this.#writers.values(), ...this.#readers.values()];
    this.#writers.clear();
    this.#readers.clear();
    this.#ready.clear();
    for (const end of ends) end.ended({ type: "broken", reason });
  }

  #schedule(writer: StreamWriter): void {
    if (!writer.isReady) return;
    this.#ready.add(writer);
    this.pump();
  }

  #opened(frame: Extract<StreamFrame, { type: "open" }>): void {
    const { id } = frame;
    if (id !== this.#nextReader)
      throw new BytesError(`stream ${id} is opened, and ${this.#nextReader} is the next one`);
    this.#nextReader++;
    if (this.#readers.size >= STREAMS_PER_PEER_MAX) {
      return this.#sendUrgent({ type: "reject", id, reason: "too many streams" }); // peer-stream/bounded-count
    }
    const reader = new StreamReader(frame, {
      credit: (used, credit) => this.#sendUrgent({ type: "credit", id, used, credit }),
      complete: () => {
        this.#readers.delete(id);
        this.#sendUrgent({ type: "complete", id });
      },
      abort: (reason) => {
        this.#readers.delete(id);
        this.#sendUrgent({ type: "reject", id, reason });
      },
    });
    this.#readers.set(id, reader);
    if (this.#port.opened(frame.group, reader)) reader.grantCredit();
    else reader.abort("this stream has no receiver");
  }

  /** Undefined: the stream has ended here, and the other side does not know it yet. Throws `BytesError`. */
  #reader(id: number): StreamReader | undefined {
    if (id >= this.#nextReader) throw new BytesError(`a frame of stream ${id}, which is not open`);
    return this.#readers.get(id);
  }

  #writer(id: number): StreamWriter | undefined {
    if (id >= this.#nextWriter) throw new BytesError(`a frame for stream ${id}, which is not open`);
    return this.#writers.get(id);
  }

  #forget(id: number): void {
    const writer = this.#writers.get(id);
    if (writer !== undefined) this.#ready.delete(writer);
    this.#writers.delete(id);
  }

  #sendUrgent(frame: StreamFrame): void {
    if (!this.#isClosed) this.#port.sendUrgent(encodeStreamFrame(frame));
  }
}
