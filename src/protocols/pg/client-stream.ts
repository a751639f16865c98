/**
 * The bytes of one client: whole messages in, answers out.
 * Owns    the socket, what was read and not done, what was written and not sent.
 *
 * B1. A client that does not read stops its own work: `flush` and `room` wait for it.
 * B2. A client that sends faster than we work is not read any more while `UNREAD_BYTES_MAX` wait. Long messages of all clients share a budget.
 * B3. Nothing that a client has sent is done after it has gone.
 * B4. It is noticed within a second that a client has gone, also while it is not read. Then the system says nothing by itself, so it gets a harmless
 *     message now and then: whoever has gone cannot take it, and the connection ends.
 */
import type { Duplex } from "node:stream";
import { SqlError } from "../../sql/sql-error.ts";
import { type ClientMessage, MessageReader } from "./client-messages.ts";
import type { PgLoad } from "./pg-load.ts";
import { MessageWriter } from "./server-messages.ts";
import { readIntoShared } from "./shared-reads.ts";

/** B2 */
const UNREAD_BYTES_MAX = 1024 * 1024;
/** They may be empty, and a megabyte of them is here at most: 200,000. */
const PIECES_MAX = 2_000;
/** B4: the first message gets the refusal, and the next one shows it. */
const ASK_MS = 250;
/** A client that is refused has this long to read why. */
const LINGER_MS = 1_000;

/** Says a setting that never changes once more. Clients take it at any time between two messages. */
const HARMLESS = ((): Uint8Array => {
  const writer = new MessageWriter();
  writer.parameterStatus("server_encoding", "UTF8");
  return Buffer.from(writer.take());
})();

/** The connection ends with this error. */
export class Fatal extends Error {
  readonly error: SqlError;

  constructor(error: SqlError) {
    super(error.message);
    this.error = error;
  }
}

/** How long a client may say nothing, and what it hears then. */
export interface Patience {
  readonly ms: number;
  readonly error: SqlError;
}

export class ClientStream {
  readonly reader: MessageReader = new MessageReader();
  readonly writer: MessageWriter = new MessageWriter();
  readonly #socket: Duplex;
  readonly #load: PgLoad;
  readonly #left: () => void;
  /** Of what waits for more bytes, and of what waits for room. */
  #wake: (() => void) | undefined;
  #drained: (() => void) | undefined;
  /** Messages that were read ahead. */
  #ahead: ClientMessage[] = [];
  /** Bytes of this client in the budget of all: those of the message at work too. */
  #charged = 0;
  #isGone = false;
  /** B2. The socket may also come paused. */
  #isPaused = true;
  /** B4: after the login, because clients take no such message before it. */
  isAsked = false;
  #asking: NodeJS.Timeout | undefined;

  /** `left` is called once, when the client has gone or `end` was called. */
  constructor(socket: Duplex, load: PgLoad, left: () => void) {
    this.#socket = socket;
    this.#load = load;
    this.#left = left;
    socket.once("close", () => this.#leave());
    socket.once("end", () => this.#leave());
    socket.on("drain", () => this.#drained?.());
    socket.on("data", (piece: Buffer) => this.#take(piece));
  }

  /** The client has logged in. */
  trust(): void {
    this.reader.isTrusted = true;
    readIntoShared(this.#socket, (bytes, length) => {
      // A piece from the pool keeps the whole pool alive, so a message that comes byte by byte must not have many of them.
      const piece = this.reader.pendingBytes === 0 ? Buffer.allocUnsafe(length) : Buffer.allocUnsafeSlow(length);
      bytes.copy(piece, 0, 0, length);
      this.#take(piece);
    });
  }

  get isGone(): boolean {
    return this.#isGone;
  }

  /** Bytes that the client has not taken yet. */
  get unsentBytes(): number {
    return this.#socket.writableLength + this.writer.length;
  }

  #leave(): void {
    if (this.#isGone) return;
    this.#isGone = true;
    clearInterval(this.#asking);
    this.#load.received.give(this.#charged);
    this.#charged = 0;
    this.reader.skip(this.reader.pendingBytes); // they are in no budget any more, and the socket lingers with all that it knows
    this.#left();
    this.#wakeUp();
    this.#drained?.();
  }

  #take(piece: Buffer): void {
    if (this.#isGone) return;
    this.reader.push(piece);
    this.#load.received.charge(piece.length);
    this.#charged += piece.length;
    if (this.reader.pendingBytes > UNREAD_BYTES_MAX && this.#wake === undefined) {
      this.#isPaused = true;
      this.#socket.pause(); // B2
      if (this.isAsked) this.#asking ??= setInterval(() => this.#ask(), ASK_MS);
    }
    this.#wakeUp();
  }

  #wakeUp(): void {
    const wake = this.#wake;
    this.#wake = undefined;
    wake?.();
  }

  /** B4 */
  #ask(): void {
    if (!this.#socket.writableNeedDrain) this.#socket.write(HARMLESS);
  }

  /** The next message; undefined: the client has gone. Fails with `Fatal` if there can be none. */
  async next(): Promise<ClientMessage | undefined> {
    for (;;) {
      if (this.#isGone) return undefined; // B3
      this.#forgetDone();
      const message = this.#ahead.shift() ?? this.reader.next();
      if (message === undefined) {
        await this.more();
        continue;
      }
      if (message.type === "invalid" && message.isLast) throw new Fatal(message.error);
      const pause = this.#load.turn();
      if (pause !== undefined) await pause;
      return message;
    }
  }

  /** The same without a promise. undefined: ask `next`, which knows why. */
  nextNow(): ClientMessage | undefined {
    if (this.#isGone) return undefined; // B3
    this.#forgetDone();
    const message = this.peek();
    if (message === undefined || (message.type === "invalid" && message.isLast) || !this.#load.hasTime())
      return undefined;
    this.#ahead.shift();
    return message;
  }

  /** The next message has not arrived yet, or not all of it. */
  get needsMore(): boolean {
    return !this.#isGone && this.peek() === undefined;
  }

  /** The message before is done. */
  #forgetDone(): void {
    const done = this.#charged - this.reader.pendingBytes;
    if (done > 0) this.#load.received.give(done);
    this.#charged -= done;
  }

  /** What comes next, or after `skipped` others, if it is here already. */
  peek(skipped = 0): ClientMessage | undefined {
    while (this.#ahead.length <= skipped) {
      const message = this.reader.next();
      if (message === undefined) return undefined;
      this.#ahead.push(message);
    }
    return this.#ahead[skipped];
  }

  /** Leaves out messages that were seen with `peek`. */
  skip(count: number): void {
    this.#ahead.splice(0, count);
  }

  /** Many programs send each line of COPY as a message. Those that are here already are worked on together: about so many bytes. */
  withNextData(first: Uint8Array, bytesMax: number): Uint8Array {
    const pieces = [first];
    for (let length = first.length; length < bytesMax && pieces.length < PIECES_MAX; ) {
      const next = this.peek();
      if (next?.type !== "copy-data") break;
      this.skip(1);
      pieces.push(next.bytes);
      length += next.bytes.length;
    }
    return pieces.length === 1 ? first : Buffer.concat(pieces);
  }

  /** Resolves when there are more bytes, or the client has gone. Throws `Fatal`, or fails with it. */
  more(patience?: Patience): Promise<void> {
    if (this.#charged > UNREAD_BYTES_MAX && this.#load.received.isSpent) {
      throw new Fatal(
        new SqlError("53200", "out of memory for messages", {
          detail:
            "This node is receiving too many large messages concurrently. This one was discarded and had no effect.",
          hint: "Send it again later, or in parts.",
        }),
      );
    }
    if (this.#isPaused) {
      this.#isPaused = false;
      clearInterval(this.#asking);
      this.#asking = undefined;
      this.#socket.resume();
    }
    const arrived = new Promise<void>((resolve) => {
      this.#wake = resolve;
    });
    return patience === undefined ? arrived : this.#within(patience, arrived);
  }

  async #within({ ms, error }: Patience, arrived: Promise<void>): Promise<void> {
    let isLate = false;
    const timer = setTimeout(() => {
      isLate = true;
      this.#wakeUp();
    }, ms);
    await arrived;
    clearTimeout(timer);
    if (isLate) throw new Fatal(error);
  }

  /** Sends what was written. A promise, if there is no room for more: it resolves when there is, or the client has gone (B1). */
  flush(): Promise<void> | undefined {
    if (this.writer.length === 0) return undefined;
    const bytes = this.writer.take();
    return this.#isGone || this.#socket.write(bytes) ? undefined : this.#untilDrained();
  }

  async #untilDrained(): Promise<void> {
    await new Promise<void>((resolve) => {
      this.#drained = resolve;
    });
    this.#drained = undefined;
  }

  /** Called when the writer is full. Others have their turn too: the system may take much without ever making us wait. */
  async room(): Promise<void> {
    await this.flush();
    await this.#load.turn();
  }

  /** Sends what was written, whether there is room or not. */
  send(): void {
    if (!this.#isGone) this.#socket.write(this.writer.take());
  }

  /** Sends what is left, and closes. Reads on meanwhile: unread bytes would make the system send a reset, and the client would not hear why. */
  end(): void {
    const socket = this.#socket;
    if (!socket.writableEnded) socket.end(this.writer.take());
    this.#leave();
    socket.resume();
    setTimeout(() => socket.destroy(), LINGER_MS).unref();
  }

  /** For a client that would need too much memory. */
  destroy(): void {
    this.#socket.destroy();
  }
}
