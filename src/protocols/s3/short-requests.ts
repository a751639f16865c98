/**
 * Serves short S3 requests on keep-alive connections without `node:http`. They arrive by the thousands per second, and
 * `node:http` takes a fifth of the CPU time of such a request (design/files.md#small-requests).
 * Leaves  every other request to `node:http`, with its connection: uploads of more than a few KB, chunks, `Expect:
 *         100-continue`, malformed or slow requests, and other protocols of the port.
 * Source  RFC 9112, section 9.3 (persistent connections, pipelining).
 *
 * short-request/in-order. Requests are served one at a time, and responses are sent in request order.
 * short-request/clean-handover. `node:http` takes over a connection between two requests, with all unprocessed bytes,
 *     and keeps it.
 * short-request/bounded-input. While a request is served, at most `UNREAD_BYTES_MAX` plus one read of further requests
 *     are buffered.
 * short-request/backpressure. The next request is served once the client has read the previous response, except for
 *     what fits into the socket's buffer. So a client that sends many requests and reads nothing costs little memory.
 * short-request/free-after-write. The memory of a part is released only after the socket has written all of it: until
 *     then the socket still reads from it.
 */

import type { Socket } from "node:net";
import { AssertionError } from "../../base/assert.ts";
import { messageOf } from "../../base/errors.ts";
import { http } from "../../host/node-http.ts";
import type { Observer } from "../../ports/observer.ts";
import { type ConnectionSecurity, securityOf } from "../connection-security.ts";
import { httpDate } from "./http-date.ts";
import { type S3HttpRequest, type S3HttpResponse, SERVER, unsentFailure } from "./s3-http.ts";
import type { ByteSource, S3ResponseBody } from "./s3-request.ts";
import { readShortRequest, SHORT_REQUEST_BYTES_MAX, type ShortRequest } from "./short-request.ts";

export interface ShortRequestsOptions {
  readonly observer: Observer;
  /** False: another part of the port serves the request. */
  readonly accepts: (request: ShortRequest) => boolean;
  /** Never fails, except by a failed assertion. */
  readonly handle: (request: S3HttpRequest) => Promise<S3HttpResponse>;
  /** short-request/clean-handover */
  readonly handOff: (socket: Socket) => void;
  /** A client that reads nothing for this long is disconnected. */
  readonly idleMs: number;
}

/** The same as for `node:http` on this port (http/request-limits). */
const KEEP_ALIVE_MS = 75_000;
/** An idle connection is closed a second later than advertised, because the client's next request may be in flight. */
const IDLE_CLOSE_MS: number = KEEP_ALIVE_MS + 1_000;
/** A request that is incomplete after this time is handed to `node:http`, which applies the full timeout. */
const INCOMPLETE_REQUEST_MS = 500;
/** short-request/bounded-input */
const UNREAD_BYTES_MAX: number = SHORT_REQUEST_BYTES_MAX;
/** A response up to this size is sent in one write. */
const ONE_WRITE_BYTES_MAX: number = 64 * 1024;
const EMPTY = Buffer.alloc(0);
/** Small responses are assembled in one shared buffer, because a socket nearly always accepts them immediately. */
const SHARED_BYTES: number = 8 * 1024;
let shared = Buffer.allocUnsafeSlow(SHARED_BYTES);

export class ShortRequests {
  readonly #options: ShortRequestsOptions;
  readonly #connections = new Map<Socket, Connection>();
  #keepsAlive = true;
  #isClosing = false;

  constructor(options: ShortRequestsOptions) {
    this.#options = options;
  }

  /** Takes over a socket whose first bytes are still to be read. */
  take(socket: Socket): void {
    const connection = new Connection(socket, this.#options);
    this.#connections.set(socket, connection);
    connection.onDetach = () => this.#connections.delete(socket);
    connection.keepsAlive = this.#keepsAlive;
    if (this.#isClosing) connection.close();
  }

  /** Before a shutdown: each connection is closed after its next response, which announces that. */
  endKeepAlive(): void {
    this.#keepsAlive = false;
    for (const connection of this.#connections.values()) connection.keepsAlive = false;
  }

  /** Closes a connection of this server, unless a request is arriving or in progress on it. */
  closeIfIdle(socket: Socket): boolean {
    const connection = this.#connections.get(socket);
    if (connection?.isIdle !== true) return false;
    connection.close();
    return true;
  }

  /** Closes idle connections. The others are closed after their response. */
  close(): void {
    this.#isClosing = true;
    for (const connection of this.#connections.values()) connection.close();
  }
}

class Connection {
  readonly #socket: Socket;
  readonly #options: ShortRequestsOptions;
  readonly #security: ConnectionSecurity;
  /** Called once, when the socket is closed or belongs to `node:http`. */
  onDetach: () => void = () => undefined;
  keepsAlive = true;
  #unread: Buffer = EMPTY;
  #state: "idle" | "handling" | "sending" = "idle";
  /** The client has sent its last byte. */
  #hasEnded = false;
  /** The node shuts down. */
  #isClosing = false;
  /** Of the current response. */
  #isHeadSent = false;
  #requestTimer: NodeJS.Timeout | undefined;

  constructor(socket: Socket, options: ShortRequestsOptions) {
    this.#socket = socket;
    this.#options = options;
    this.#security = securityOf(socket);
    socket.setTimeout(IDLE_CLOSE_MS);
    socket.on("timeout", this.#onTimeout).on("end", this.#onEnd).on("close", this.#onClose).on("data", this.#onData);
  }

  /** Also false while the client is still reading the end of a response (short-request/backpressure). */
  get isIdle(): boolean {
    return this.#state === "idle" && this.#unread.length === 0 && this.#socket.writableLength === 0;
  }

  close(): void {
    this.#isClosing = true;
    if (this.#state === "idle") this.#socket.destroy();
  }

  readonly #onData = (bytes: Buffer): void => {
    this.#unread = this.#unread.length === 0 ? bytes : Buffer.concat([this.#unread, bytes]);
    if (this.#state === "idle") this.#next();
    else if (this.#unread.length >= UNREAD_BYTES_MAX) this.#socket.pause(); // short-request/bounded-input
  };

  readonly #onEnd = (): void => {
    this.#hasEnded = true;
    if (this.#state === "idle") this.#socket.end();
  };

  readonly #onTimeout = (): void => {
    if (this.#state !== "handling") this.#socket.destroy();
  };

  readonly #onClose = (): void => {
    clearTimeout(this.#requestTimer);
    this.onDetach();
  };

  /** Whether the response announces that the connection closes. */
  get #isLast(): boolean {
    return this.#isClosing || (this.#hasEnded && this.#unread.length === 0);
  }

  /** short-request/in-order */
  #next(): void {
    if (this.#isLast) {
      this.#socket.end();
      return;
    }
    if (this.#unread.length === 0) return;
    const request = readShortRequest(this.#unread);
    if (request === "incomplete" && !this.#hasEnded) {
      this.#requestTimer ??= setTimeout(() => this.#handOff(), INCOMPLETE_REQUEST_MS);
      return;
    }
    clearTimeout(this.#requestTimer);
    this.#requestTimer = undefined;
    if (typeof request === "string" || !this.#options.accepts(request)) return this.#handOff();
    this.#unread = request.byteCount === this.#unread.length ? EMPTY : this.#unread.subarray(request.byteCount);
    void this.#respond(request);
  }

  /** short-request/clean-handover */
  #handOff(): void {
    const socket = this.#socket;
    if (this.#hasEnded) {
      socket.end(); // `node:http` could not read the rest, because the stream has already ended
      return;
    }
    socket
      .off("timeout", this.#onTimeout)
      .off("end", this.#onEnd)
      .off("close", this.#onClose)
      .off("data", this.#onData);
    socket.setTimeout(0);
    this.#onClose();
    socket.unshift(this.#unread);
    this.#options.handOff(socket);
    socket.resume();
  }

  async #respond(request: ShortRequest): Promise<void> {
    this.#state = "handling";
    const { method, url, headers, body } = request;
    const { remoteAddress: address = "", isEncrypted, isForeign } = this.#security;
    const socket = this.#socket;
    const received = { method, url, headers, body: sourceOf(body), address, isEncrypted, isForeign, socket };
    const result = await this.#options.handle(received);
    if (socket.destroyed) return result.charges?.close();
    this.#state = "sending";
    this.#isHeadSent = false;
    this.#isClosing ||= !this.keepsAlive;
    try {
      const sending = this.#send(result, method === "HEAD");
      if (sending !== undefined) await sending;
    } catch (error) {
      if (error instanceof AssertionError) throw error;
      const path = url.replace(/\?.*/, "").slice(0, 256); // the query may have a key or a token
      this.#options.observer.observe({ type: "response-aborted", level: "warn", path, message: messageOf(error) });
      // s3-http/abort-on-failure
      if (this.#isHeadSent) socket.destroy();
      else if (!socket.destroyed) await this.#send(unsentFailure(result, error, url), method === "HEAD");
    }
    result.charges?.close();
    if (socket.destroyed) return;
    this.#state = "idle";
    this.#next();
    if (this.#state === "idle" && socket.isPaused()) socket.resume();
  }

  /** Undefined: the next request may be served immediately. */
  #send(result: S3HttpResponse, isHead: boolean): Promise<void> | undefined {
    const { status, body = "" } = result;
    if (typeof body !== "string" && !(body instanceof Uint8Array))
      return this.#sendParts(headOf(result, body.byteCount, this.#isLast), body);
    const content = body === "" ? EMPTY : typeof body === "string" ? Buffer.from(body) : body;
    const hasNoBody = status === 204 || status === 304;
    const head = headOf(result, hasNoBody ? undefined : content.length, this.#isLast);
    const bytes = isHead || hasNoBody ? EMPTY : content;
    const byteCount = head.length + bytes.length;
    if (byteCount > SHARED_BYTES || this.#socket.writableLength > 0)
      return this.#write([Buffer.from(head, "latin1"), bytes]);
    shared.write(head, 0, "latin1");
    shared.set(bytes, head.length);
    const sending = this.#write([shared.subarray(0, byteCount)]);
    // short-request/free-after-write
    if (this.#socket.writableLength > 0) shared = Buffer.allocUnsafeSlow(SHARED_BYTES);
    return sending;
  }

  async #sendParts(head: string, { byteCount, parts, sent }: S3ResponseBody): Promise<void> {
    let waiting: Uint8Array[] = [Buffer.from(head, "latin1")];
    for await (const part of parts) {
      if (this.#socket.destroyed) return; // leaving the loop ends the read
      waiting.push(part);
      if (byteCount <= ONE_WRITE_BYTES_MAX) continue;
      await this.#write(waiting); // s3-http/backpressure
      if (this.#socket.writableLength === 0 && !this.#socket.destroyed) sent?.(part); // short-request/free-after-write
      waiting = [];
    }
    if (waiting.length > 0) await this.#write(waiting);
  }

  /** short-request/backpressure. Undefined: more may be written immediately. */
  #write(parts: readonly Uint8Array[]): Promise<void> | undefined {
    this.#isHeadSent = true;
    let bytes = 0;
    for (const part of parts) bytes += part.length;
    let mayContinue = true;
    if (parts.length > 1 && bytes <= ONE_WRITE_BYTES_MAX) mayContinue = this.#socket.write(Buffer.concat(parts, bytes));
    else for (const part of parts) mayContinue = this.#socket.write(part);
    return mayContinue ? undefined : this.#drained();
  }

  /** Resolves when the socket drains or the client disconnects. */
  async #drained(): Promise<void> {
    const socket = this.#socket;
    socket.setTimeout(this.#options.idleMs); // each byte that the client reads restarts it
    await new Promise<void>((resolve) => {
      const done = (): void => {
        socket.off("drain", done).off("close", done);
        resolve();
      };
      socket.once("drain", done).once("close", done);
    });
    socket.setTimeout(IDLE_CLOSE_MS);
  }
}

function sourceOf(body: Uint8Array): ByteSource {
  let left = body.length === 0 ? undefined : body;
  return {
    next: () => {
      const part = left;
      left = undefined;
      return Promise.resolve(part);
    },
  };
}

/** `length`: the body length, unless the headers specify it. Undefined: the status allows no body. */
function headOf({ status, headers, id }: S3HttpResponse, length: number | undefined, isLast: boolean): string {
  let head = `HTTP/1.1 ${status} ${http.STATUS_CODES[status] ?? "Unknown"}\r\nx-amz-request-id: ${id}\r\n`;
  for (const name in headers) {
    const value = headers[name];
    if (value === undefined) continue;
    if (/[^\t\x20-\x7e\x80-\xff]/.test(value))
      throw new TypeError(`the header ${name} has a character that HTTP does not allow`);
    head += `${name}: ${value}\r\n`;
  }
  if (length !== undefined && headers?.["content-length"] === undefined) head += `content-length: ${length}\r\n`;
  return `${head}${isLast ? "connection: close\r\n" : KEEP_ALIVE}${commonHeaders()}`;
}

const KEEP_ALIVE = `connection: keep-alive\r\nkeep-alive: timeout=${KEEP_ALIVE_MS / 1_000}\r\n`;
let last = { second: 0, text: "" };

function commonHeaders(): string {
  const second = Math.floor(Date.now() / 1_000);
  if (second !== last.second) last = { second, text: `server: ${SERVER}\r\ndate: ${httpDate(1_000 * second)}\r\n\r\n` };
  return last.text;
}
