/**
 * Splits the body of a gRPC call into messages. Each message has a prefix of one byte of flags and four bytes of length
 * (big-endian). A chunk may contain several messages, and a message may span several chunks.
 * Source  gRPC over HTTP/2, "Length-Prefixed-Message".
 *
 * deframer/length-first. An oversized message is rejected by its declared length, before any of its bytes are buffered.
 * deframer/budgeted. Buffered bytes are charged to the budget: at most the declared length of one message, in however
 *     many chunks it arrives.
 * deframer/error-is-final. After an error there are no more messages.
 */
import type { ByteBudget } from "../base/byte-budget.ts";
import { uint32 } from "./big-endian.ts";

export type Deframed =
  | { readonly type: "message"; readonly compressed: boolean; readonly bytes: Uint8Array }
  /** No complete message has arrived. */
  | { readonly type: "incomplete" }
  /** The declared length is over the limit. */
  | { readonly type: "too-large"; readonly declaredBytes: number }
  | { readonly type: "bad-flag"; readonly flag: number }
  /** The budget for incomplete messages is exhausted. */
  | { readonly type: "over-budget" };

const INCOMPLETE: Deframed = { type: "incomplete" };
const PREFIX_BYTES = 5;
const FIRST_CAPACITY = 1024;

/** The length in the prefix at `at`, which must be complete. */
export function declaredLength(bytes: Uint8Array, at: number): number {
  return uint32(bytes, at + 1);
}

export class Deframer {
  readonly #messageBytesMax: number;
  readonly #budget: ByteBudget;
  /** The last chunk, if it has unread bytes; `#at` is the first of them. A view of the transport's memory. */
  #chunk: Uint8Array | undefined;
  #at = 0;
  /** The first `#bufferedBytes` bytes of an incomplete message, with its prefix. */
  #partial: Uint8Array | undefined;
  #bufferedBytes = 0;
  #fault: Deframed | undefined;

  constructor(messageBytesMax: number, budget: ByteBudget) {
    this.#messageBytesMax = messageBytesMax;
    this.#budget = budget;
  }

  /** True between two messages, where the body may end. */
  get atBoundary(): boolean {
    return this.#bufferedBytes === 0 && this.#chunk === undefined;
  }

  /** Adds a chunk. Only after `next` has returned `incomplete` or an error. */
  push(chunk: Uint8Array): void {
    if (this.#fault !== undefined || chunk.length === 0) return;
    this.#chunk = chunk;
    this.#at = 0;
  }

  /** The next message; its bytes may share the chunk's memory. */
  next(): Deframed {
    if (this.#fault !== undefined) return this.#fault;
    const chunk = this.#chunk;
    if (chunk === undefined) return INCOMPLETE;
    if (this.#bufferedBytes > 0) return this.#fill(chunk);

    const available = chunk.length - this.#at;
    if (available >= PREFIX_BYTES) {
      const flag = chunk[this.#at] as number; // in range by the line above
      const length = declaredLength(chunk, this.#at);
      const invalid = this.#checkPrefix(flag, length);
      if (invalid !== undefined) return invalid;
      if (available >= PREFIX_BYTES + length) {
        const from = this.#at + PREFIX_BYTES;
        this.#advance(chunk, PREFIX_BYTES + length);
        return { type: "message", compressed: flag === 1, bytes: chunk.subarray(from, from + length) };
      }
    }
    return this.#buffer(chunk, available) ? INCOMPLETE : this.#fail({ type: "over-budget" });
  }

  /** Returns the charged bytes to the budget. May be called twice. */
  close(): void {
    this.#fault ??= INCOMPLETE;
    this.#drop();
    this.#chunk = undefined;
  }

  /** Continues the buffered message with the bytes of the chunk. */
  #fill(chunk: Uint8Array): Deframed {
    if (this.#bufferedBytes < PREFIX_BYTES) {
      const missing = Math.min(PREFIX_BYTES - this.#bufferedBytes, chunk.length - this.#at);
      if (!this.#buffer(chunk, missing)) return this.#fail({ type: "over-budget" });
      if (this.#bufferedBytes < PREFIX_BYTES) return INCOMPLETE;
    }
    const partial = this.#partial as Uint8Array; // defined while #bufferedBytes > 0
    const flag = partial[0] as number;
    const length = declaredLength(partial, 0);
    const invalid = this.#checkPrefix(flag, length);
    if (invalid !== undefined) return invalid;
    const available = this.#chunk === undefined ? 0 : chunk.length - this.#at;
    const missing = Math.min(PREFIX_BYTES + length - this.#bufferedBytes, available);
    if (missing > 0 && !this.#buffer(chunk, missing)) return this.#fail({ type: "over-budget" });
    if (this.#bufferedBytes < PREFIX_BYTES + length) return INCOMPLETE;
    const bytes = (this.#partial as Uint8Array).subarray(PREFIX_BYTES, PREFIX_BYTES + length);
    this.#drop();
    return { type: "message", compressed: flag === 1, bytes };
  }

  #checkPrefix(flag: number, length: number): Deframed | undefined {
    // The length first and then the flag, as grpc-go does. So a message with both errors gets the same status.
    if (length > this.#messageBytesMax) return this.#fail({ type: "too-large", declaredBytes: length });
    if (flag > 1) return this.#fail({ type: "bad-flag", flag });
    return undefined;
  }

  /** Moves `count` bytes of the chunk into the buffered message. False: the budget is exhausted. */
  #buffer(chunk: Uint8Array, count: number): boolean {
    const needed = this.#bufferedBytes + count;
    const capacity = this.#partial?.length ?? 0;
    if (needed > capacity) {
      const next = Math.max(FIRST_CAPACITY, needed, Math.min(capacity * 2, this.#messageBytesMax + PREFIX_BYTES));
      if (!this.#budget.tryAcquire(next - capacity)) return false;
      const grown = new Uint8Array(next);
      if (this.#partial !== undefined) grown.set(this.#partial.subarray(0, this.#bufferedBytes));
      this.#partial = grown;
    }
    (this.#partial as Uint8Array).set(chunk.subarray(this.#at, this.#at + count), this.#bufferedBytes);
    this.#bufferedBytes = needed;
    this.#advance(chunk, count);
    return true;
  }

  #advance(chunk: Uint8Array, count: number): void {
    this.#at += count;
    if (this.#at === chunk.length) this.#chunk = undefined;
  }

  #drop(): void {
    if (this.#partial !== undefined) this.#budget.release(this.#partial.length);
    this.#partial = undefined;
    this.#bufferedBytes = 0;
  }

  #fail(fault: Deframed): Deframed {
    this.#fault = fault;
    this.#drop();
    this.#chunk = undefined;
    return fault;
  }
}
