/**
 * One HTTP/2 connection to one endpoint, and the calls on it.
 * Source  grpc.io, "gRPC over HTTP2".
 * Owns    the session and its keepalive.
 * Leaves  the choice of an endpoint and every retry to `client.ts`.
 *
 * grpc-call/ends-once. A call ends exactly once: with its messages and status 0, or with a `GrpcError`.
 * grpc-call/not-sent-is-certain. `progress` of an error is `not-sent` only if no server can have seen the request.
 */

import http2 from "node:http2";
import { TIMER_MS_MAX } from "../../base/timer-limit.ts";
import { grpcCode } from "../../coordination/grpc-code.ts";
import { DETAIL_FIELD, frameMessage } from "../../wire/grpc.ts";
import { bearerOf, type Credentials, tlsOptionsOf } from "../credentials.ts";
import { reasonOf } from "../socket-error.ts";
import { FramingError, MessageParser } from "./framing.ts";
import { type CallProgress, decodeGrpcMessage, GrpcError, statusOfHttp } from "./status.ts";

export interface GrpcMethod<Request, Response> {
  /** `/package.Service/Method`. */
  readonly path: string;
  readonly request: { encode(value: Request): Uint8Array };
  readonly response: { decode(bytes: Uint8Array): Response };
  /** True if the call is idempotent, so it can be retried after its response was lost. */
  readonly idempotent: boolean;
  /** True if the call never changes anything. */
  readonly reads: boolean;
}

export interface CallOptions {
  /** Milliseconds until DEADLINE_EXCEEDED. The `grpc-timeout` header gives the server the same limit. */
  readonly timeoutMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** A bidirectional stream. Flow control holds back responses until they are read. */
export interface GrpcStream<Request, Response> extends AsyncIterable<Response> {
  readonly endpoint: string;
  send(request: Request): void;
  /** Signals that no more requests follow. */
  finish(): void;
  /** Cancels the call. The iteration then ends without an error. */
  cancel(): void;
}

const CONNECT_MS = 3_000;
const WINDOW_BYTES = 4 * 1024 * 1024;
/**
 * In effect no limit. Node.js counts unsent requests against it, and beyond its default of 10 MB resets the streams of
 * other calls when their responses arrive. Flow control bounds what the server sends.
 */
const SESSION_MB_MAX = 1_000_000;
const KEEPALIVE_MS = 5_000;
const KEEPALIVE_TIMEOUT_MS = 5_000;
/** HTTP/2 cannot reuse its 31-bit stream ids (RFC 9113, section 5.1.1), so a connection is replaced before they end. */
const STREAM_ID_MAX = 2 ** 31 - 1_024;
/** How long the open calls of such a connection may continue, and those after a GOAWAY. Neither is pinged. */
const DRAIN_MS = 60_000;

export class GrpcConnection {
  readonly endpoint: string;
  readonly #session: http2.ClientHttp2Session;
  readonly #credentials: Credentials | undefined;
  readonly #keepalive: NodeJS.Timeout;
  #lastAck = performance.now();
  #openCalls = 0;
  #isExhausted = false;

  private constructor(endpoint: string, session: http2.ClientHttp2Session, credentials: Credentials | undefined) {
    this.endpoint = endpoint;
    this.#session = session;
    this.#credentials = credentials;
    this.#keepalive = setInterval(() => this.#ping(), KEEPALIVE_MS);
    this.#keepalive.unref();
    session.on("close", () => clearInterval(this.#keepalive));
    session.once("goaway", () => this.#drain());
    session.on("error", () => undefined); // each open call gets the error through its own stream
  }

  /** Fails with a `GrpcError` UNAVAILABLE, `not-sent`. */
  static async open(endpoint: string, options: CallOptions = {}, credentials?: Credentials): Promise<GrpcConnection> {
    const settings = { initialWindowSize: WINDOW_BYTES, enablePush: false };
    const session = http2.connect(endpoint, {
      settings,
      maxSessionMemory: SESSION_MB_MAX,
      ...tlsOptionsOf(credentials),
    });
    const budgetMs = Math.max(1, Math.min(CONNECT_MS, options.timeoutMs ?? CONNECT_MS));
    try {
      await new Promise<void>((resolve, reject) => {
        const timer = setTimeout(() => reject(new Error(`no response within ${Math.round(budgetMs)} ms`)), budgetMs);
        const onAbort = (): void => reject(new Error("cancelled"));
        const settle = (act: () => void) => () => {
          clearTimeout(timer);
          options.signal?.removeEventListener("abort", onAbort);
          act();
        };
        options.signal?.addEventListener("abort", onAbort, { once: true });
        if (options.signal?.aborted === true) onAbort();
        // A peer port, or a port that requires TLS, sends GOAWAY with an explanation right after its SETTINGS.
        session.once("goaway", (_code: number, _last: number, text?: Uint8Array) => {
          if (text !== undefined && text.length > 0) settle(() => reject(new Error(Buffer.from(text).toString())))();
        });
        // Only SETTINGS prove that the server speaks HTTP/2. An open TCP connection proves nothing.
        session.once(
          "remoteSettings",
          settle(() => setImmediate(resolve)),
        );
        session.once("error", (error: Error) => settle(() => reject(error))());
        session.once(
          "close",
          settle(() => reject(new Error("the connection was closed during the handshake"))),
        );
      });
      session.setLocalWindowSize(WINDOW_BYTES); // throws if a GOAWAY has followed the SETTINGS
    } catch (error) {
      session.on("error", () => undefined);
      session.destroy();
      throw new GrpcError(grpcCode.unavailable, reasonOf(error), { progress: "not-sent", endpoint, cause: error });
    }
    return new GrpcConnection(endpoint, session, credentials);
  }

  get usable(): boolean {
    return !this.#isExhausted && !this.#session.closed && !this.#session.destroyed;
  }

  async unary<Request, Response>(
    method: GrpcMethod<Request, Response>,
    request: Request,
    options: CallOptions = {},
  ): Promise<Response> {
    const call = new Call(this.#request(method.path, options), method, this.endpoint, options);
    call.send(request);
    call.finish();
    let response: { readonly message: Response } | undefined;
    for await (const message of call) response ??= { message };
    if (response !== undefined) return response.message;
    if (options.signal?.aborted === true) throw this.#error(grpcCode.cancelled, "the call was cancelled", "lost");
    throw this.#error(grpcCode.internal, "the server responded without a message", "lost");
  }

  stream<Request, Response>(
    method: GrpcMethod<Request, Response>,
    options: CallOptions = {},
  ): GrpcStream<Request, Response> {
    return new Call(this.#request(method.path, options), method, this.endpoint, options);
  }

  close(): void {
    clearInterval(this.#keepalive);
    this.#session.destroy();
  }

  #request(path: string, options: CallOptions): http2.ClientHttp2Stream {
    if (!this.usable) throw this.#error(grpcCode.unavailable, "the connection is closed", "not-sent");
    const headers: http2.OutgoingHttpHeaders = {
      ":method": "POST",
      ":path": path,
      "content-type": "application/grpc",
      te: "trailers",
      "user-agent": "althing-cli",
    };
    const authorization = bearerOf(this.#credentials);
    if (authorization !== undefined) headers.authorization = authorization;
    if (options.timeoutMs !== undefined) headers["grpc-timeout"] = grpcTimeout(options.timeoutMs);
    try {
      const stream = this.#session.request(headers);
      this.#isExhausted = (stream.id ?? 0) > STREAM_ID_MAX;
      if (this.#isExhausted) this.#drain();
      // Only an open call keeps the process alive.
      if (this.#openCalls++ === 0) this.#session.ref();
      return stream.once("close", () => {
        if (--this.#openCalls === 0) this.#session.unref();
      });
    } catch (error) {
      throw this.#error(grpcCode.unavailable, reasonOf(error), "not-sent");
    }
  }

  #drain(): void {
    setTimeout(() => this.close(), DRAIN_MS).unref();
  }

  /** Only a ping reveals a paused or unreachable peer, whose TCP connection stays open for minutes. */
  #ping(): void {
    if (!this.usable) return;
    const wasSent = this.#session.ping((error) => {
      if (error === null) this.#lastAck = performance.now();
    });
    if (!wasSent) return; // ten pings are already outstanding
    const sent = performance.now();
    setTimeout(() => {
      if (this.usable && this.#lastAck < sent) this.#session.destroy(new Error("the endpoint stopped responding"));
    }, KEEPALIVE_TIMEOUT_MS).unref();
  }

  #error(code: number, message: string, progress: CallProgress): GrpcError {
    return new GrpcError(code, message, { progress, endpoint: this.endpoint });
  }
}

type CallEnd = { readonly type: "ok" } | { readonly type: "failed"; readonly error: GrpcError };

/** The stream is paused when this many messages are queued for the consumer. */
const QUEUE_MAX = 64;

class Call<Request, Response> implements GrpcStream<Request, Response> {
  readonly #stream: http2.ClientHttp2Stream;
  readonly #method: GrpcMethod<Request, Response>;
  readonly endpoint: string;
  readonly #parser = new MessageParser();
  readonly #queue: Response[] = [];
  #wake: () => void = () => undefined;
  #end: CallEnd | undefined;
  /** The status from the trailers. It takes effect when the body has been read to its end. */
  #status: CallEnd | undefined;
  #timer: NodeJS.Timeout | undefined;
  #release: () => void = () => undefined;

  constructor(
    stream: http2.ClientHttp2Stream,
    method: GrpcMethod<Request, Response>,
    endpoint: string,
    options: CallOptions,
  ) {
    this.#stream = stream;
    this.#method = method;
    this.endpoint = endpoint;
    if (options.timeoutMs !== undefined) {
      const { timeoutMs } = options;
      const delayMs = Math.min(timeoutMs, TIMER_MS_MAX);
      this.#timer = setTimeout(() => {
        this.#fail(grpcCode.deadlineExceeded, `no response within ${Math.round(timeoutMs)} ms`, "lost");
      }, delayMs);
    }
    const { signal } = options;
    if (signal !== undefined) {
      const onAbort = (): void => this.cancel();
      signal.addEventListener("abort", onAbort, { once: true });
      this.#release = () => signal.removeEventListener("abort", onAbort);
      if (signal.aborted) queueMicrotask(onAbort);
    }
    stream.on("response", (headers) => this.#onHeaders(headers));
    stream.on("trailers", (headers: http2.IncomingHttpHeaders) => this.#onStatus(headers));
    stream.on("data", (chunk: Buffer) => this.#onData(chunk));
    stream.on("end", () => this.#onEnd());
    stream.on("error", (error) => this.#fail(grpcCode.unavailable, reasonOf(error), this.#progressAtFailure()));
    stream.on("close", () => this.#onClose());
  }

  send(request: Request): void {
    if (this.#end === undefined) this.#stream.write(frameMessage(this.#method.request.encode(request)));
  }

  finish(): void {
    if (this.#end === undefined) this.#stream.end();
  }

  cancel(): void {
    this.#queue.length = 0;
    this.#settle({ type: "ok" });
  }

  async *[Symbol.asyncIterator](): AsyncIterator<Response> {
    try {
      for (;;) {
        const next = this.#queue.shift();
        if (next !== undefined) {
          if (this.#queue.length === 0 && this.#stream.isPaused()) this.#stream.resume();
          yield next;
        } else if (this.#end !== undefined) {
          if (this.#end.type === "failed") throw this.#end.error;
          return;
        } else {
          await new Promise<void>((resolve) => {
            this.#wake = resolve;
          });
        }
      }
    } finally {
      this.#settle({ type: "ok" }); // a consumer that leaves the loop early cancels the call
    }
  }

  #onHeaders(headers: http2.IncomingHttpHeaders & http2.IncomingHttpStatusHeader): void {
    const status = headers[":status"] ?? 0;
    if (headers["grpc-status"] !== undefined) {
      this.#onStatus(headers); // trailers only
    } else if (status !== 200) {
      this.#fail(statusOfHttp(status), `the endpoint responded with HTTP status ${status}`, "rejected");
    } else if (!String(headers["content-type"]).startsWith("application/grpc")) {
      this.#fail(grpcCode.unknown, "the endpoint does not speak gRPC", "rejected");
    }
  }

  #onData(chunk: Buffer): void {
    if (this.#end !== undefined) return;
    try {
      for (const message of this.#parser.push(chunk)) this.#queue.push(this.#method.response.decode(message));
    } catch (error) {
      const what = error instanceof FramingError ? "badly framed" : "undecodable";
      this.#fail(grpcCode.internal, `${what} response: ${reasonOf(error)}`, "lost");
      return;
    }
    if (this.#queue.length >= QUEUE_MAX) this.#stream.pause();
    this.#wake();
  }

  #onStatus(headers: http2.IncomingHttpHeaders): void {
    const text = headers["grpc-status"];
    const code = typeof text === "string" && /^\d{1,3}$/.test(text) ? Number(text) : grpcCode.unknown;
    if (code === grpcCode.ok) {
      this.#status = { type: "ok" };
      return;
    }
    const textOf = (field: string): string | undefined => {
      const value = headers[field];
      return typeof value === "string" ? decodeGrpcMessage(value) : undefined;
    };
    const options = { progress: "rejected", endpoint: this.endpoint, detail: textOf(DETAIL_FIELD) } as const;
    const error = new GrpcError(code, textOf("grpc-message") ?? `status ${code}`, options);
    this.#status = { type: "failed", error };
  }

  #onEnd(): void {
    if (this.#status?.type === "ok" && !this.#parser.atBoundary) {
      this.#fail(grpcCode.internal, "the response ends inside a message", "lost");
    } else if (this.#status !== undefined) {
      this.#settle(this.#status);
    }
  }

  /** REFUSED_STREAM guarantees that nothing was processed (RFC 9113, section 8.7). Otherwise the outcome is unknown. */
  #progressAtFailure(): CallProgress {
    return this.#stream.rstCode === http2.constants.NGHTTP2_REFUSED_STREAM ? "not-sent" : "lost";
  }

  #onClose(): void {
    if (this.#status !== undefined) {
      this.#onEnd();
      return;
    }
    this.#fail(grpcCode.unavailable, "the connection was lost before the response arrived", this.#progressAtFailure());
  }

  #fail(code: number, message: string, progress: CallProgress): void {
    this.#settle({ type: "failed", error: new GrpcError(code, message, { progress, endpoint: this.endpoint }) });
  }

  #settle(end: CallEnd): void {
    if (this.#end !== undefined) return; // grpc-call/ends-once
    this.#end = end;
    clearTimeout(this.#timer);
    this.#release();
    if (!this.#stream.closed) this.#stream.close(http2.constants.NGHTTP2_CANCEL);
    this.#wake();
  }
}

/** The value of `grpc-timeout`: at most eight digits and a unit. */
export function grpcTimeout(timeoutMs: number): string {
  const ms = Math.max(1, Math.ceil(timeoutMs));
  return ms <= 99_999_999 ? `${ms}m` : `${Math.min(Math.ceil(ms / 1000), 99_999_999)}S`;
}
