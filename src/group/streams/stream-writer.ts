/**
 * The sending end of a byte stream. `peer-streams.ts` has the invariants.
 *
 * ```ts
 * const pump = (): void => {
 *   while (parts.length > 0) if (!writer.write(parts.shift())) return; // until onDrain or onEnd
 *   writer.end();
 * };
 * writer.onDrain = pump;
 * writer.onEnd = (end) => { … }; // complete, aborted or broken; then onDrain is not called any more
 * pump();
 * ```
 */
import { assert } from "../../base/assert.ts";
import { BytesError } from "../../base/bytes.ts";
import { STREAM_WINDOW_BYTES } from "../../config/limits.ts";
import { type DataPart, encodeStreamData, encodeStreamFrame } from "./stream-frames.ts";

/** `aborted`: the other end aborted. `broken`: the connection between the nodes has closed. */
export type StreamEnd =
  { readonly type: "complete" } | { readonly type: "aborted" | "broken"; readonly reason: string };

/** A writer's interface to its connection. */
export interface WriterPort {
  /** The writer may have something to send. */
  mayHaveData(): void;
  /** This end aborts the stream. */
  abort(reason: string): void;
}

export class StreamWriter {
  readonly id: number;
  readonly #port: WriterPort;
  /** Called when `write` may be called again after it returned false. */
  onDrain: () => void = ignore;
  /** Called once, but not after this end's own `abort`. */
  onEnd: (end: StreamEnd) => void = ignore;
  #state: "open" | "ending" | "ended" | "closed" = "open";
  #waiting: DataPart[] = [];
  #waitingBytes = 0;
  #isFull = false;
  /** Positions in the stream: sent, consumed by the reader, and the credit limit. */
  #sent = 0;
  #used = 0;
  #credit = 0;

  constructor(id: number, port: WriterPort) {
    this.id = id;
    this.#port = port;
  }

  /** False after the stream has ended, for any reason. */
  get isOpen(): boolean {
    return this.#state === "open";
  }

  /** True after `write` returned false, until `onDrain`. */
  get isFull(): boolean {
    return this.#isFull;
  }

  /** Bytes that were written and that the reader has not consumed yet. */
  get unusedBytes(): number {
    return this.#waitingBytes + this.#sent - this.#used;
  }

  /**
   * Queues the bytes, which must not be modified afterwards. If it returns false, do not write again before `onDrain`.
   * Ignored when the stream has ended. `crc32`: the checksum of the bytes, if known.
   */
  write(bytes: Uint8Array, crc32?: number): boolean {
    if (this.#state === "closed") return false;
    assert(this.#state === "open", "no bytes after the end of a stream");
    assert(!this.#isFull, "peer-stream/backpressure: a writer stops when write() returns false", {
      waiting: this.#waitingBytes,
    });
    if (bytes.length === 0) return true;
    this.#waiting.push({ bytes, crc32 });
    this.#waitingBytes += bytes.length;
    this.#port.mayHaveData();
    this.#isFull = this.#waitingBytes >= STREAM_WINDOW_BYTES;
    return !this.#isFull;
  }

  /** Ends the stream. `onEnd` is called when the reader has consumed all bytes. */
  end(): void {
    if (this.#state !== "open") return;
    this.#state = "ending";
    this.#port.mayHaveData();
  }

  /** Discards undelivered bytes, and sends the reason to the reader. */
  abort(reason: string): void {
    if (this.#state === "closed") return;
    this.#close();
    this.#port.abort(reason);
  }

  // ---------------------------------------------------------------- for `peer-streams.ts`

  /** True if `next` returns a frame. */
  get isReady(): boolean {
    if (this.#waitingBytes > 0) return this.#sent < this.#credit;
    return this.#state === "ending";
  }

  /** Takes the next frame to send, with at most `bytesMax` bytes of data. */
  next(bytesMax: number): Uint8Array | undefined {
    if (!this.isReady) return undefined;
    const { id } = this;
    if (this.#waitingBytes === 0) {
      this.#state = "ended";
      return encodeStreamFrame({ type: "end", id });
    }
    const available = Math.min(bytesMax, this.#credit - this.#sent, this.#waitingBytes);
    const [first, second] = this.#waiting;
    // A part with a known checksum gets its own frame. After one part is split, all following ones would be split too.
    const isAlone = first !== undefined && (first.crc32 ?? second?.crc32) !== undefined;
    const length = isAlone ? Math.min(available, first.bytes.length) : available;
    this.#sent += length;
    this.#waitingBytes -= length;
    if (first?.crc32 === undefined || length < first.bytes.length) return encodeStreamData(id, this.#dequeue(length));
    this.#waiting.shift();
    return encodeStreamData(id, [first.bytes], first.crc32);
  }

  emitDrain(): void {
    if (!this.#isFull || this.#waitingBytes > STREAM_WINDOW_BYTES / 2) return;
    this.#isFull = false;
    if (this.#state === "open") this.onDrain();
  }

  /** Throws `BytesError`. */
  credited(used: number, credit: number): void {
    if (used < this.#used || used > this.#sent || credit < this.#credit) {
      throw new BytesError("credit for a stream that does not fit what was sent");
    }
    this.#used = used;
    this.#credit = credit;
    this.#port.mayHaveData();
  }

  /** The other end, or the connection, has ended the stream. Throws `BytesError`. */
  ended(end: StreamEnd): void {
    if (this.#state === "closed") return;
    if (end.type === "complete" && this.#state !== "ended") throw new BytesError("a stream is complete before its end");
    this.#close();
    this.onEnd(end);
  }

  #close(): void {
    this.#state = "closed";
    this.#waiting = [];
    this.#waitingBytes = 0;
    this.#used = this.#sent;
  }

  #dequeue(length: number): readonly Uint8Array[] {
    const parts: Uint8Array[] = [];
    for (let left = length; left > 0;) {
      const [first] = this.#waiting;
      if (first === undefined) break;
      const part = first.bytes.subarray(0, left);
      parts.push(part);
      left -= part.length;
      if (part.length === first.bytes.length) this.#waiting.shift();
      else this.#waiting[0] = { bytes: first.bytes.subarray(part.length) };
    }
    return parts;
  }
}

function ignore(): void {}
