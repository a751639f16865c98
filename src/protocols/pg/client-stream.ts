/**
 * The byte stream of one client: complete messages in, responses out.
 * Owns    the socket, unprocessed input, and unsent output.
 *
 * pg-stream/output-backpressure. A client that does not read blocks its own work: `flush` and `flushAndYield` wait for
 *     it.
 * pg-stream/bounded-input. Reading from a client pauses while `UNREAD_BYTES_MAX` of its input are unprocessed. They
 *     are charged to its user, or before the login to its address. Above the share, a long message is fatal.
 * pg-stream/stop-at-disconnect. No message of a client is processed after it has disconnected.
 * pg-stream/detect-disconnect. A disconnect is detected within a second, even while reading is paused. The OS does not
 *     report it then, so the client is probed periodically with a harmless message: the write fails if the client is
 *     disconnected, and the connection ends.
 */

import { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { setImmediate } from "node:timers/promises";
import { type Account, addressAccount, Holding } from "../../base/ledger.ts";
import { shareError } from "../../sql/budget/share-error.ts";
import type { SqlError } from "../../sql/sql-error.ts";
import type { Piece } from "../../sql/values/long-output.ts";
import { type ClientMessage, MessageReader } from "./client-messages.ts";
import type { PgLoad } from "./pg-load.ts";
import type { Responder } from "./response-batch.ts";
import { MessageWriter } from "./server-messages.ts";
import type { UnreadOutput } from "./unread-output.ts";

/** pg-stream/bounded-input */
const UNREAD_BYTES_MAX = 1024 * 1024;
/** Less input than this is accepted whatever the other connections hold. */
const FREE_BYTES = 64 * 1024;
/** Longer COPY messages are not worth copying into a batch. */
const BATCHED_BYTES_MAX = 4_096;
/** pg-stream/detect-disconnect: the first probe triggers the reset, and the next one detects it. */
const PROBE_MS = 250;
/** A rejected client has this long to read the error. */
const LINGER_MS = 1_000;

/** Resends a setting that never changes. Clients accept it between any two messages. */
const PROBE = ((): Uint8Array => {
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

/** An idle timeout, and the error that the client gets when it expires. */
export interface IdleTimeout {
  readonly ms: number;
  readonly error: () => SqlError;
}

/** `call`: all that has arrived. It is not in the stream. */
export type ServeNow = (call?: ClientMessage) => boolean;

export class ClientStream implements Responder {
  readonly reader: MessageReader = new MessageReader();
  readonly writer: MessageWriter = new MessageWriter();
  readonly #socket: Duplex;
  readonly #load: PgLoad;
  readonly #onDisconnect: () => void;
  /** Callbacks that wait for more input, and for the socket to drain. */
  #wake: (() => void) | undefined;
  #drained: (() => void) | undefined;
  /** As in `more`. Unset while it runs, because an in-process client may respond synchronously. */
  #serveNow: ServeNow | undefined;
  /** Messages that were read ahead. */
  #lookahead: ClientMessage[] = [];
  /** The unprocessed input, including the message in progress. */
  #charged: Holding;
  /** Set at the login. */
  unread: UnreadOutput | undefined;
  /** The bytes of long messages in `#lookahead`. They have left the reader, but have not been processed. */
  #peekedBytes = 0;
  #isDisconnected = false;
  /** pg-stream/bounded-input. The socket may already be paused when it is handed over. */
  #isPaused = true;
  /** pg-stream/detect-disconnect: set after authentication, because clients accept no probe before it. */
  acceptsProbes = false;
  #probeTimer: NodeJS.Timeout | undefined;
  /** Only a part of a message has been written, so no other message may follow yet. */
  #isWithinMessage = false;
  /** The writer has a complete response, which waits in the node's batch. */
  #isBatched = false;

  /** `onDisconnect` is called once, when the client disconnects or `end` is called. */
  constructor(socket: Duplex, load: PgLoad, onDisconnect: () => void) {
    this.#socket = socket;
    this.#load = load;
    this.#onDisconnect = onDisconnect;
    this.#charged = new Holding(load.received, addressAccount((socket as Partial<Socket>).remoteAddress));
    socket.once("close", () => this.#disconnect());
    socket.once("end", () => {
      // A cancel request can arrive together with the end, and must be read first.
      if (this.reader.isTrusted) this.#disconnect();
      else void setImmediate().then(() => this.#disconnect());
    });
    socket.on("drain", () => {
      this.unread?.resume();
      this.#drained?.();
    });
    socket.on("data", (chunk: Buffer) => this.#onData(chunk));
  }

  /** The client has authenticated. */
  trust(account: Account, unread?: UnreadOutput): void {
    const { used } = this.#charged;
    this.#charged.close();
    this.#charged = new Holding(this.#load.received, account);
    this.#charged.charge(used);
    this.reader.isTrusted = true;
    this.unread = unread;
  }

  /** Begins serving messages. `endTurn` charges that time to the client. Its statements charge their own long steps. */
  beginTurn(nowMs: number): number {
    this.sendBatched();
    this.#load.responses.sendIfDue(nowMs);
    return nowMs - (this.#load.time?.usedMs ?? 0);
  }

  endTurn(begun: number): void {
    const { time } = this.#load;
    time?.record(this.#charged.account, Math.max(0, performance.now() - time.usedMs - begun));
  }

  /** False: the client has to wait for the next time slice, or for `turn`. */
  mayBeServed(nowMs: number): boolean {
    return this.#load.hasTime(nowMs) && this.#load.time?.turn(this.#charged.account) === undefined;
  }

  /**
   * Undefined: the client may use the main thread now (thread-time/pauses). Otherwise the caller waits and asks again.
   * Each connection resumes in a task of its own, so that the statement of the previous one has been charged.
   */
  turn(): Promise<void> | undefined {
    return this.#load.time?.turn(this.#charged.account)?.then(() => setImmediate());
  }

  /** pg-stream/bounded-input */
  get #isAboveShare(): boolean {
    const { used, resource, account } = this.#charged;
    return used > FREE_BYTES && !resource.fits(account, 0);
  }

  get isDisconnected(): boolean {
    return this.#isDisconnected;
  }

  /** Bytes that the client has not read yet. */
  get unsentBytes(): number {
    return this.#socket.writableLength + this.writer.length;
  }

  #disconnect(): void {
    if (this.#isDisconnected) return;
    this.#isDisconnected = true;
    clearInterval(this.#probeTimer);
    this.#load.responses.forget(this);
    this.#charged.close();
    this.unread?.resume();
    this.unread?.queue(0);
    // They are no longer charged to a budget, and the lingering socket would retain them
    this.reader.skip(this.reader.pendingBytes);
    this.#onDisconnect();
    this.#wakeUp();
    this.#drained?.();
  }

  #onData(chunk: Buffer): void {
    if (this.#isDisconnected) return;
    const serveNow = this.#serveNow;
    const isAwaited = serveNow !== undefined && chunk.length <= FREE_BYTES && this.#lookahead.length === 0;
    const call = isAwaited ? this.reader.wholeCall(chunk) : undefined;
    if (call === undefined && !this.#buffer(chunk)) return this.destroy();
    this.#serveNow = undefined;
    if (serveNow?.(call) === true && this.#wake !== undefined && this.reader.pendingBytes === 0)
      this.#serveNow = serveNow;
    else this.#wakeUp();
    // Otherwise the stream does this in a `process.nextTick`, which would be the only one of most statements.
    if (!this.#isPaused && this.#socket instanceof Socket) this.#socket.read(0);
  }

  /** pg-stream/bounded-input. False: the client has sent too much before its login. */
  #buffer(chunk: Buffer): boolean {
    this.#charged.charge(chunk.length);
    if (!this.reader.isTrusted && this.#isAboveShare) return false;
    this.reader.push(chunk);
    if (this.reader.pendingBytes > UNREAD_BYTES_MAX && this.#wake === undefined) {
      this.#isPaused = true;
      this.#socket.pause();
      if (this.acceptsProbes) this.#probeTimer ??= setInterval(() => this.#probe(), PROBE_MS);
    }
    return true;
  }

  #wakeUp(): void {
    const wake = this.#wake;
    this.#serveNow = undefined;
    this.#wake = undefined;
    wake?.();
  }

  /** pg-stream/detect-disconnect */
  #probe(): void {
    if (!this.#socket.writableNeedDrain && !this.#isWithinMessage) this.#socket.write(PROBE);
  }

  /** The next message; undefined: the client has disconnected. Fails with `Fatal` if no message can follow. */
  async next(): Promise<ClientMessage | undefined> {
    for (;;) {
      if (this.#isDisconnected) return undefined; // pg-stream/stop-at-disconnect
      this.#releaseProcessed();
      const message = this.#lookahead.shift() ?? this.reader.next();
      if (message === undefined) {
        await this.more();
        continue;
      }
      if (message.type === "invalid" && message.isLast) throw new Fatal(message.error);
      const pause = this.#load.yieldIfDue();
      if (pause !== undefined) await pause;
      return message;
    }
  }

  /**
   * Like `next`, but synchronous. undefined: call `next`, which handles all other cases. `checksTime` may be false for
   * a bounded number of messages.
   */
  nextNow(checksTime = true): ClientMessage | undefined {
    if (this.#isDisconnected) return undefined; // pg-stream/stop-at-disconnect
    this.#releaseProcessed();
    const message = this.peek();
    if (
      message === undefined ||
      (message.type === "invalid" && message.isLast) ||
      (checksTime && !this.mayBeServed(performance.now()))
    )
      return undefined;
    this.#lookahead.shift();
    return message;
  }

  /** The next message has not arrived yet, or not all of it. */
  get needsMore(): boolean {
    return !this.#isDisconnected && (this.isEmpty || this.peek() === undefined);
  }

  /** All input has been processed. */
  get isEmpty(): boolean {
    return this.#lookahead.length === 0 && this.reader.pendingBytes === 0;
  }

  /** Releases the budget of the messages that were processed. */
  #releaseProcessed(): void {
    if (this.#lookahead.length === 0) this.#peekedBytes = 0;
    const done = this.#charged.used - this.reader.pendingBytes - this.#peekedBytes;
    if (done > 0) this.#charged.release(done);
  }

  /** The next message, or the one after `skipped` others, if it has already arrived. */
  peek(skipped = 0): ClientMessage | undefined {
    while (this.#lookahead.length <= skipped) {
      const before = this.reader.pendingBytes;
      const message = this.reader.next();
      if (message === undefined) return undefined;
      const bytes = before - this.reader.pendingBytes;
      if (bytes > UNREAD_BYTES_MAX) this.#peekedBytes += bytes;
      this.#lookahead.push(message);
    }
    return this.#lookahead[skipped];
  }

  /** Unlike `peek`, it decodes no text: the statement that is about to run may change the client's encoding. */
  get isSyncNext(): boolean {
    return (this.#lookahead.length > 0 || this.reader.isAtSync) && this.peek()?.type === "sync";
  }

  /** Makes these the next messages. */
  unshift(messages: readonly ClientMessage[]): void {
    this.#lookahead.unshift(...messages);
  }

  /** Consumes messages that were returned by `peek`. */
  skip(count: number): void {
    for (let i = 0; i < count; i++) this.#lookahead.shift();
  }

  /** Many clients send each COPY line as a message. Batches those that have already arrived, up to `bytesMax`. */
  withNextData(first: Uint8Array, bytesMax: number): Uint8Array {
    if (this.#lookahead.length > 0 || first.length >= BATCHED_BYTES_MAX || this.reader.pendingBytes === 0) return first;
    const out = new Uint8Array(Math.min(bytesMax, first.length + this.reader.pendingBytes));
    out.set(first);
    return out.subarray(0, this.reader.appendCopyData(out, first.length));
  }

  /**
   * Resolves when more bytes arrive or the client disconnects. Throws `Fatal`, or rejects with it. `serveNow` is called
   * first, from the socket's event, and must not throw. If it serves all input and returns true, the wait continues.
   */
  more(timeout?: IdleTimeout, serveNow?: ServeNow): Promise<void> {
    if (this.#isAboveShare) {
      const { resource, account } = this.#charged;
      resource.rejections++;
      throw new Fatal(shareError("53200", "out of memory for messages", resource, account));
    }
    if (this.#isPaused) {
      this.#isPaused = false;
      clearInterval(this.#probeTimer);
      this.#probeTimer = undefined;
      this.#socket.resume();
    }
    const arrived = new Promise<void>((resolve) => {
      this.#wake = resolve;
    });
    this.#serveNow = timeout === undefined ? serveNow : undefined;
    return timeout === undefined ? arrived : this.#within(timeout, arrived);
  }

  async #within({ ms, error }: IdleTimeout, arrived: Promise<void>): Promise<void> {
    let isTimedOut = false;
    const timer = setTimeout(() => {
      isTimedOut = true;
      this.#wakeUp();
    }, ms);
    await arrived;
    clearTimeout(timer);
    if (isTimedOut) throw new Fatal(error());
  }

  /** pg-stream/output-backpressure. A returned promise resolves when the socket drains or the client disconnects. */
  flush(): Promise<void> | undefined {
    if (this.writer.length === 0) return undefined;
    const bytes = this.writer.take();
    if (this.#isDisconnected || this.#socket.write(bytes)) return undefined;
    this.unread?.stall(this.#socket.writableLength);
    return this.#untilDrained();
  }

  /** As `flush`, for a response after which the client has sent nothing. It may be sent with those of others. */
  respond(): Promise<void> | undefined {
    const socket = this.#socket;
    const mayWait = socket instanceof Socket && !socket.writableNeedDrain && !this.writer.isFull && this.isEmpty;
    this.#isBatched = mayWait && this.#load.responses.add(this);
    return this.#isBatched ? undefined : this.flush();
  }

  sendBatched(): void {
    if (!this.#isBatched) return;
    this.#isBatched = false;
    void this.flush(); // the next response waits for the socket
  }

  async #untilDrained(): Promise<void> {
    await new Promise<void>((resolve) => {
      const earlier = this.#drained; // a function may send notices while rows wait
      this.#drained = () => {
        this.#drained = undefined;
        earlier?.();
        resolve();
      };
    });
  }

  /**
   * Called when the writer is full. Also yields to other work: the OS may accept much data without any backpressure.
   */
  async flushAndYield(): Promise<void> {
    await this.flush();
    await this.#load.yieldIfDue();
  }

  /** Writes one message, as fast as the client reads it. An empty piece marks work without output. */
  async sendInPieces(pieces: Iterable<Piece>): Promise<void> {
    this.#isWithinMessage = true;
    try {
      for (const piece of pieces) {
        if (this.#isDisconnected) return;
        this.writer.piece(piece);
        if (this.writer.isFull || piece.length === 0) await this.flushAndYield();
      }
    } catch (error) {
      this.destroy(); // the client would take the error for data
      throw error;
    }
    this.#isWithinMessage = false;
  }

  /** Sends the buffered output, ignoring backpressure. */
  send(): void {
    if (!this.#isDisconnected) this.#socket.write(this.writer.take());
  }

  /** Flushes and closes. Keeps reading, or the OS would send a reset and the client would miss the error. */
  end(): void {
    const socket = this.#socket;
    const last = this.writer.take();
    if (!socket.writableEnded) socket.end(this.#isWithinMessage ? last.subarray(0, 0) : last);
    this.#disconnect();
    socket.resume();
    setTimeout(() => socket.destroy(), LINGER_MS).unref();
  }

  /** For a client that would need too much memory. */
  destroy(): void {
    this.#socket.destroy();
  }
}
