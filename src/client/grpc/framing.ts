/** The messages of a gRPC response. The client offers no compression, so a compressed one violates the protocol. */
import { ByteBudget } from "../../base/byte-budget.ts";
import { Deframer } from "../../wire/deframer.ts";

/** A larger response is rejected before it is buffered. */
const RESPONSE_BYTES_MAX = 256 * 1024 * 1024;

export class FramingError extends Error {}

export class MessageParser {
  readonly #deframer: Deframer;
  readonly #bytesMax: number;

  constructor(bytesMax: number = RESPONSE_BYTES_MAX) {
    this.#deframer = new Deframer(bytesMax, new ByteBudget(Number.POSITIVE_INFINITY));
    this.#bytesMax = bytesMax;
  }

  /** True between two messages. A stream may end only there. */
  get atBoundary(): boolean {
    return this.#deframer.atBoundary;
  }

  /** Returns the messages that `chunk` completes. Throws `FramingError`. */
  push(chunk: Uint8Array): readonly Uint8Array[] {
    this.#deframer.push(chunk);
    const messages: Uint8Array[] = [];
    for (let next = this.#deframer.next(); next.type !== "incomplete"; next = this.#deframer.next()) {
      if (next.type === "too-large")
        throw new FramingError(`message of ${next.declaredBytes} bytes, the limit is ${this.#bytesMax}`);
      if (next.type !== "message" || next.compressed) throw new FramingError("compressed or foreign message");
      messages.push(Buffer.from(next.bytes.buffer, next.bytes.byteOffset, next.bytes.length));
    }
    return messages;
  }
}
