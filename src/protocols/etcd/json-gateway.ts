/**
 * The JSON gateway: etcd's RPCs as `POST /v3/...` on HTTP/1.1. It turns the JSON of a request into protobuf bytes,
 * calls the same method as the gRPC server, and turns the bytes of the response into JSON.
 * Source  the `google.api.http` options in etcd's rpc.proto; grpc-gateway 1.9, which is part of etcd 3.4.23.
 *
 * In a stream of responses, each line is a `{"result":...}`. If the stream fails after the first one, the last line is
 * an `{"error":...}`.
 */

import type { IncomingMessage, ServerResponse } from "node:http";
import type { Client } from "../../access/authenticator.ts";
import { BytesError, concatBytes } from "../../base/bytes.ts";
import { isExclusive } from "../../base/exclusive-memory.ts";
import { Holding } from "../../base/ledger.ts";
import type { Message } from "../../base/protobuf.ts";
import type { Steps } from "../../base/slices.ts";
import { defaultTimings } from "../../config/limits.ts";
import { EtcdError } from "../../coordination/etcd-error.ts";
import { type GrpcCode, grpcCode } from "../../coordination/grpc-code.ts";
import { RangeResponse } from "../../coordination/messages.ts";
import type { BackgroundLane } from "../../ports/background-lane.ts";
import type { Observer } from "../../ports/observer.ts";
import type { ReaderJob, ReaderLane, ReadOutcome } from "../../storage/engine/reader-lane.ts";
import { FRAME_HEADROOM } from "../../wire/grpc.ts";
import type { TrustedProxies } from "../../wire/trusted-proxies.ts";
import type { ClientBudget } from "../client-budget.ts";
import type { AccountFinder } from "../client-identity.ts";
import { handlerFailure } from "../grpc/handler-failure.ts";
import type { Method, StreamCall, StreamHandler, UnaryCall } from "../grpc/method.ts";
import { openServerStream } from "../grpc/server-stream.ts";
import { type GrpcStatus, grpcStatus, overBudget } from "../grpc/status.ts";
import { type StatusMapper, unchangedStatus } from "../grpc/status-mapping.ts";
import { readBody } from "../http/request-body.ts";
import { respondJson, respondJsonChunks, respondText } from "../http/respond.ts";
import { httpClientOf } from "../request-credentials.ts";
import { statusOf } from "./etcd-status.ts";
import { jsonInSlices, UNSLICED_BYTES_MAX } from "./json-response.ts";
import { JsonSplitter, parseJson } from "./json-text.ts";
import { fromJson, toJson } from "./proto-json.ts";

/** A message without its types. The gateway converts it by its list of fields. */
export type AnyMessage = Message<unknown, Readonly<Record<string, unknown>>>;

export interface JsonGatewayRoute {
  readonly method: Method;
  readonly request: AnyMessage;
  readonly response: AnyMessage;
}

export interface JsonGatewayOptions {
  /** By path without the prefix, for example `/kv/put`. */
  readonly routes: ReadonlyMap<string, JsonGatewayRoute>;
  /** The maximum size of a JSON request. JSON is longer than the protobuf message. */
  readonly bodyBytesMax: number;
  /** Its objects, arrays and commas (etcd-access/bounded-decoding). Default: as for `JsonSplitter`. */
  readonly itemsMax?: number;
  readonly budget: ClientBudget;
  readonly findAccount: AccountFinder;
  /** A client above its share of unread bytes that reads nothing for this long is dropped. Default: as in `timings`. */
  readonly unreadMs?: number;
  readonly observer: Observer;
  /** For the client's address in the audit log. Default: none. */
  readonly proxies?: TrustedProxies;
  /** Changes the status of failed calls. Default: statuses stay as they are. */
  readonly mapStatus?: StatusMapper;
  /** The background lane of the node, which converts large responses. */
  readonly lane: BackgroundLane;
  /** The node's reader thread, which converts what it has read. Default: none. */
  readonly readers?: ReaderLane;
}

/** The maximum size of one request on a stream, such as a watch. It is small, because no budget covers it. */
const STREAM_VALUE_BYTES_MAX = 256 * 1024;

/** A client that reads nothing for this long is disconnected, even without memory pressure. */
const UNREAD_MS = 60_000;

/** For a malformed request, etcd's gateway has the code `invalidArgument`, but on a stream `unknown`. */
const MALFORMED_ON_STREAM = grpcCode.unknown;

/** The prefixes of etcd 3.4. `v3beta` is an old name of `v3`. */
const PREFIXES = ["/v3", "/v3beta"];

export class JsonGateway {
  readonly #options: JsonGatewayOptions;
  readonly #open = new Set<HttpStream>();

  constructor(options: JsonGatewayOptions) {
    this.#options = options;
  }

  /** Serves a request. Returns false if the path has none of the prefixes. */
  serve(path: string, request: IncomingMessage, response: ServerResponse): boolean {
    const prefix = PREFIXES.find((one) => path.startsWith(`${one}/`));
    if (prefix === undefined) return false;
    const route = this.#options.routes.get(path.slice(prefix.length));
    if (route === undefined) {
      respondText(response, 404, "Not Found\n");
      return true;
    }
    if (request.method !== "POST") {
      respondText(response, 405, "Method Not Allowed\n", { allow: "POST" });
      return true;
    }
    const { account, rejection } = this.#options.findAccount(
      httpClientOf(request, this.#options.proxies),
      request.socket,
    );
    const unread = new Holding(this.#options.budget.unread, account);
    if (rejection !== undefined) {
      rejectUnread(new HttpUnary(route, response, this.#options, unread), response, overBudget(rejection));
      return true;
    }
    switch (route.method.type) {
      case "unary":
        this.#serveUnary(route, route.method.handle, response, unread);
        return true;
      case "server-stream":
        this.#serveStream(route, openServerStream(route.method.open), response, unread);
        return true;
      case "bidi":
        this.#serveStream(route, route.method.open, response, unread);
        return true;
    }
  }

  /** grpc/require-leader. Ends the streams that would silently miss changes on a node without a leader. */
  endLeaderless(): void {
    for (const stream of [...this.#open]) stream.endLeaderless();
  }

  /** Ends all streams. Unary calls run to completion. */
  close(): void {
    for (const stream of [...this.#open]) stream.end(grpcStatus(grpcCode.unavailable, "etcdserver: server stopped"));
  }

  #serveUnary(
    route: JsonGatewayRoute,
    handle: (request: Uint8Array, call: UnaryCall) => void,
    response: ServerResponse,
    unread: Holding,
  ): void {
    const { bodyBytesMax, budget, observer } = this.#options;
    const { req: request } = response;
    const { account } = unread;
    readBody(request, { bytesMax: bodyBytesMax, budget, account }, (body) => {
      const call = new HttpUnary(route, response, this.#options, unread);
      if (body.type === "aborted" || response.headersSent) return; // the request may have timed out
      if (body.type === "over-budget") return rejectUnread(call, response, overBudget(budget.pending.explain(account)));
      if (body.type === "too-large") {
        const reason = `the JSON request is over ${bodyBytesMax} bytes`;
        return rejectUnread(call, response, grpcStatus(grpcCode.resourceExhausted, reason));
      }
      try {
        const message = requestBytes(route, () => firstValue(body.bytes, this.#options), grpcCode.invalidArgument);
        if (message.type === "rejected") call.fail(message.status);
        else handle(message.bytes, call);
      } catch (error) {
        call.fail(handlerFailure(observer, request.url ?? "", error));
      }
    });
  }

  #serveStream(
    route: JsonGatewayRoute,
    open: (call: StreamCall) => StreamHandler,
    response: ServerResponse,
    unread: Holding,
  ): void {
    const stream = new HttpStream(route, unread, response, this.#options, open, () => this.#open.delete(stream));
    this.#open.add(stream);
    stream.start();
  }
}

/** Rejects a request whose body was not read to its end. */
function rejectUnread(call: UnaryCall, response: ServerResponse, status: GrpcStatus): void {
  response.setHeader("connection", "close");
  call.fail(status);
  response.req.resume();
}

/** The first JSON value of a body. An empty body counts as an empty message. Later values are ignored. */
function firstValue(bytes: Uint8Array, { bodyBytesMax, itemsMax }: JsonGatewayOptions): unknown {
  const splitter = new JsonSplitter(bodyBytesMax, itemsMax);
  const text = splitter.push(bytes, 1)[0] ?? splitter.finish();
  return text === undefined ? {} : parseJson(text);
}

function requestBytes(
  route: JsonGatewayRoute,
  read: () => unknown,
  code: GrpcCode,
): { readonly type: "bytes"; readonly bytes: Uint8Array } | { readonly type: "rejected"; readonly status: GrpcStatus } {
  try {
    // Copied, because encoded messages share memory, and a stream's handler may retain this one for a long time.
    return { type: "bytes", bytes: route.request.encode(fromJson(route.request, read())).slice() };
  } catch (error) {
    if (!(error instanceof BytesError)) throw error;
    return { type: "rejected", status: grpcStatus(code, error.message) };
  }
}

const bytesOf = (buffers: readonly Uint8Array[]): number => buffers.reduce((sum, buffer) => sum + buffer.length, 0);

/** Disconnects a client that does not read its response. An idle stream stays open. */
function dropIfUnread(response: ServerResponse, unread: Holding, options: JsonGatewayOptions, timeoutMs: number): void {
  const { unreadMs = defaultTimings.unreadMs } = options;
  let waitedMs = 0;
  response.setTimeout(unreadMs, () => {
    if (response.writableLength === 0) return; // the next write restarts the timer
    waitedMs += unreadMs;
    if (unread.isExhausted || waitedMs >= timeoutMs) response.destroy();
    else response.setTimeout(unreadMs);
  });
}

/** Stops the work when the client has disconnected. */
function* whileOpen(response: ServerResponse, steps: Steps<readonly Buffer[]>): Steps<readonly Buffer[]> {
  while (!response.destroyed) {
    const step = steps.next();
    if (step.done === true) return step.value;
    yield;
  }
  return [];
}

function errorJson({ code, message, detail }: GrpcStatus): string {
  return JSON.stringify({ error: message, message, code, ...(code === grpcCode.resourceExhausted ? { detail } : {}) });
}

class HttpUnary implements UnaryCall {
  readonly timeoutMs: number | undefined = undefined;
  readonly #route: JsonGatewayRoute;
  readonly #response: ServerResponse;
  readonly #unread: Holding;
  readonly #options: JsonGatewayOptions;
  #hasResponded = false;

  constructor(route: JsonGatewayRoute, response: ServerResponse, options: JsonGatewayOptions, unread: Holding) {
    this.#route = route;
    this.#response = response;
    this.#unread = unread;
    this.#options = options;
  }

  get client(): Client {
    return httpClientOf(this.#response.req, this.#options.proxies);
  }

  onCancel(callback: () => void): void {
    this.#response.once("close", () => {
      if (!this.#hasResponded) callback();
    });
  }

  admit(size: "small" | "large"): boolean {
    if (this.#hasResponded || this.#response.destroyed) return false;
    // A pipelined response has no socket while it waits behind others on its connection.
    const { resource, account } = this.#unread;
    if ((size === "small" && this.#response.socket !== null) || resource.admits(account)) return true;
    this.fail(overBudget(resource.explain(account)));
    return false;
  }

  reply(message: Uint8Array): void {
    this.#reply([message]);
  }

  replyFramed(framed: Uint8Array, more: readonly Uint8Array[] = []): void {
    this.#reply([framed.subarray(FRAME_HEADROOM), ...more]);
  }

  #reply(buffers: readonly Uint8Array[]): void {
    if (this.#hasResponded || this.#response.destroyed) return;
    const { response } = this.#route;
    const [first] = buffers;
    if (first !== undefined && buffers.length === 1 && first.length <= UNSLICED_BYTES_MAX) {
      const json = Buffer.from(JSON.stringify(toJson(response, response.decode(first))));
      this.#hasResponded = true;
      this.#send([json]);
      return;
    }
    this.#hasResponded = true;
    const { readers } = this.#options;
    const length = bytesOf(buffers);
    this.#unread.charge(length); // it stays in memory until it is converted
    const converted = (): void => this.#unread.release(length);
    if (readers === undefined || response !== RangeResponse || !buffers.every(isExclusive))
      this.#convertInline(buffers, converted);
    else void this.#convertInThread(readers, buffers, converted);
  }

  #convertInline(buffers: readonly Uint8Array[], converted: () => void): void {
    const { lane, observer } = this.#options;
    const steps = jsonInSlices(this.#route.response, buffers, lane.meter);
    lane.run("JSON response", whileOpen(this.#response, steps), (end) => {
      converted();
      if (end.type === "done") this.#send(end.value);
      else this.#fail(handlerFailure(observer, "a JSON response", end.error));
    });
  }

  async #convertInThread(readers: ReaderLane, buffers: readonly Uint8Array[], converted: () => void): Promise<void> {
    const prepare = async (): Promise<ReaderJob> => ({ work: "range-json", input: buffers, opened: () => undefined });
    let outcome: ReadOutcome;
    try {
      outcome = await readers.read(prepare, () => !this.#response.destroyed, { isFirst: true });
    } catch (error) {
      converted();
      this.#fail(statusOf(error)); // the client has disconnected, or the node is closing
      return;
    }
    // Buffers that were transferred to the thread are empty here.
    if (outcome.type === "fallback" && bytesOf(buffers) > 0) return this.#convertInline(buffers, converted);
    converted();
    if (outcome.type === "done") this.#send(outcome.response);
    else this.#fail(statusOf(new EtcdError("READER_LOST", outcome.type === "lost" ? { cause: outcome.cause } : {})));
  }

  #send(chunks: readonly Uint8Array[]): void {
    if (this.#response.destroyed) return;
    const length = bytesOf(chunks);
    this.#unread.charge(length);
    this.#response.once("close", () => this.#unread.release(length));
    dropIfUnread(this.#response, this.#unread, this.#options, UNREAD_MS);
    respondJsonChunks(this.#response, chunks, length);
  }

  fail(status: GrpcStatus): void {
    if (this.#hasResponded) return;
    this.#hasResponded = true;
    this.#fail(status);
  }

  #fail(status: GrpcStatus): void {
    const { mapStatus = unchangedStatus } = this.#options;
    respondJson(this.#response, httpStatusOfGrpc(status.code), errorJson(mapStatus(status)));
  }
}

class HttpStream implements StreamCall {
  readonly timeoutMs: number | undefined = undefined;
  readonly #route: JsonGatewayRoute;
  readonly #request: IncomingMessage;
  readonly #response: ServerResponse;
  readonly #options: JsonGatewayOptions;
  readonly #splitter: JsonSplitter;
  readonly #open: (call: StreamCall) => StreamHandler;
  readonly #released: () => void;
  #handler: StreamHandler | undefined;
  #cancels: (() => void)[] = [];
  /**
   * Requests that wait while the stream is paused. They are from one chunk at most, because the socket is paused too.
   */
  #waiting: (string | GrpcStatus)[] = [];
  #requestEnded = false;
  #halfClosed = false;
  #paused = false;
  #isProcessing = false;
  #ended = false;
  /** Messages that wait for their conversion. The first one is large, and is being converted in slices. */
  #outgoing: (readonly Uint8Array[])[] = [];
  /** The status that follows them. */
  #finalStatus: GrpcStatus | undefined;
  /** `#outgoing`, and JSON that the socket has not accepted yet. */
  readonly #unread: Holding;

  constructor(
    route: JsonGatewayRoute,
    unread: Holding,
    response: ServerResponse,
    options: JsonGatewayOptions,
    open: (call: StreamCall) => StreamHandler,
    released: () => void,
  ) {
    this.#route = route;
    this.#unread = unread;
    this.#request = response.req;
    this.#response = response;
    this.#options = options;
    this.#splitter = new JsonSplitter(STREAM_VALUE_BYTES_MAX);
    this.#open = open;
    this.#released = released;
  }

  start(): void {
    this.#guard(() => {
      this.#handler = this.#open(this);
    });
    this.#request.on("data", (chunk: Buffer) => {
      this.#receive((values) => this.#splitter.push(chunk, Number.POSITIVE_INFINITY, values));
    });
    this.#request.on("end", () => {
      this.#receive((values) => {
        const last = this.#splitter.finish();
        if (last !== undefined) values.push(last);
      });
      this.#requestEnded = true;
      this.#process();
    });
    this.#request.on("error", () => undefined);
    dropIfUnread(this.#response, this.#unread, this.#options, Number.POSITIVE_INFINITY);
    this.#response.on("drain", () => this.#drain());
    this.#response.on("close", () => {
      this.#unread.close();
      if (this.#ended) return;
      this.#ended = true;
      this.#released();
      this.#cancel();
    });
  }

  endLeaderless(): void {
    const status = this.#handler?.leaderless;
    if (status === undefined || this.#ended) return;
    this.end(status);
    this.#cancel();
  }

  #cancel(): void {
    this.#guard(() => this.#handler?.cancel());
    for (const cancel of this.#cancels) this.#guard(cancel);
  }

  get client(): Client {
    return httpClientOf(this.#request, this.#options.proxies);
  }

  onCancel(callback: () => void): void {
    this.#cancels.push(callback);
  }

  send(message: Uint8Array): boolean {
    return this.#send([message]);
  }

  sendFramed(framed: Uint8Array, more: readonly Uint8Array[] = []): boolean {
    return this.#send([framed.subarray(FRAME_HEADROOM), ...more]);
  }

  hasSpace(response: "small" | "large"): boolean {
    return !this.#unread.isExhausted || (response === "small" && this.#response.socket !== null);
  }

  #send(buffers: readonly Uint8Array[]): boolean {
    if (this.#ended) return false;
    if (!this.#response.headersSent) {
      this.#response.writeHead(200, { "content-type": "application/json", "x-content-type-options": "nosniff" });
    }
    const length = bytesOf(buffers);
    if (this.#outgoing.length === 0 && length <= UNSLICED_BYTES_MAX) {
      const { response } = this.#route;
      const result = toJson(response, response.decode(concatBytes(buffers)));
      return this.#write(Buffer.from(`${JSON.stringify({ result })}\n`));
    }
    this.#charge(length);
    // Deferred, because the handler must see the backpressure before it receives `drain`.
    if (this.#outgoing.push(buffers) === 1) queueMicrotask(() => this.#convertNext());
    return false;
  }

  #convertNext(): void {
    const [buffers] = this.#outgoing;
    if (buffers === undefined) {
      if (this.#finalStatus !== undefined) this.#finish(this.#finalStatus);
      else if (!this.#response.writableNeedDrain) this.#drain();
      return;
    }
    const { lane, observer } = this.#options;
    const steps = jsonInSlices(this.#route.response, buffers, lane.meter);
    lane.run("JSON response", whileOpen(this.#response, steps), (end) => {
      if (end.type === "failed") {
        handlerFailure(observer, "a JSON response", end.error);
        this.#response.destroy();
      }
      if (end.type === "failed" || this.#response.destroyed) return;
      this.#release(bytesOf(buffers));
      for (const chunk of [Buffer.from('{"result":'), ...end.value, Buffer.from("}\n")]) this.#write(chunk);
      this.#outgoing.shift();
      this.#convertNext();
    });
  }

  #write(chunk: Uint8Array): boolean {
    const { length } = chunk;
    this.#charge(length);
    return this.#response.write(chunk, () => this.#release(length));
  }

  #charge(bytes: number): void {
    if (!this.#response.destroyed) this.#unread.charge(bytes);
  }

  #release(bytes: number): void {
    this.#unread.release(Math.min(bytes, this.#unread.used)); // less after `close`, which has released everything
  }

  #drain(): void {
    if (!this.#ended && this.#outgoing.length === 0) this.#guard(() => this.#handler?.drain());
  }

  end(finalStatus: GrpcStatus): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#released();
    if (this.#outgoing.length === 0) this.#finish(finalStatus);
    else this.#finalStatus = finalStatus;
  }

  #finish(finalStatus: GrpcStatus): void {
    const status = (this.#options.mapStatus ?? unchangedStatus)(finalStatus);
    const code = httpStatusOfGrpc(status.code);
    if (!this.#response.headersSent) {
      if (!this.#requestEnded) this.#response.setHeader("connection", "close");
      respondJson(this.#response, code, status.code === grpcCode.ok ? "" : errorJson(status));
    } else if (status.code === grpcCode.ok) {
      this.#response.end();
    } else {
      const error = { grpc_code: status.code, http_code: code, message: status.message };
      this.#response.end(`${JSON.stringify({ error })}\n`);
    }
    this.#request.resume();
  }

  pause(): void {
    this.#paused = true;
    this.#request.pause();
  }

  resume(): void {
    if (!this.#paused) return;
    this.#paused = false;
    this.#process();
    if (!this.#paused) this.#request.resume();
  }

  #receive(read: (values: string[]) => void): void {
    if (this.#ended) return;
    const values: string[] = [];
    try {
      read(values);
      this.#waiting.push(...values);
    } catch (error) {
      if (!(error instanceof BytesError)) throw error;
      this.#waiting.push(...values, grpcStatus(MALFORMED_ON_STREAM, error.message));
    }
    this.#process();
  }

  #process(): void {
    if (this.#isProcessing) return;
    this.#isProcessing = true;
    try {
      while (!this.#paused && !this.#ended) {
        const next = this.#waiting.shift();
        if (next === undefined) break;
        this.#guard(() => {
          const message =
            typeof next === "string"
              ? requestBytes(this.#route, () => parseJson(next), MALFORMED_ON_STREAM)
              : ({ type: "rejected", status: next } as const);
          if (message.type === "bytes") this.#handler?.message(message.bytes);
          else this.#reject(message.status);
        });
      }
      if (this.#requestEnded && !this.#halfClosed && !this.#paused && !this.#ended) {
        this.#halfClosed = true;
        this.#guard(() => this.#handler?.halfClose());
      }
    } finally {
      this.#isProcessing = false;
    }
  }

  #reject(status: GrpcStatus): void {
    this.#guard(() => {
      if (this.#handler?.reject !== undefined) {
        this.#handler.reject(status);
        return;
      }
      this.end(status);
      this.#handler?.cancel();
    });
  }

  #guard(action: () => void): void {
    try {
      action();
    } catch (error) {
      this.end(handlerFailure(this.#options.observer, this.#request.url ?? "", error));
    }
  }
}

/** The HTTP status for each gRPC code, as in the gateway of etcd 3.4. Newer gateways have 400 instead of 412. */
const httpStatus: Readonly<Record<GrpcCode, number>> = {
  0: 200,
  1: 408,
  2: 500,
  3: 400,
  4: 504,
  5: 404,
  6: 409,
  7: 403,
  8: 429,
  9: 412,
  10: 409,
  11: 400,
  12: 501,
  13: 500,
  14: 503,
  15: 500,
  16: 401,
};

function httpStatusOfGrpc(code: GrpcCode): number {
  return httpStatus[code];
}
