/**
 * The HTTP transport of all clients (design/package.md#clients). It uses `node:http`, because `fetch` needs twice the
 * CPU time per request.
 * Owns    connections, signing, timeouts, and the decision whether a failed request may have reached the server.
 * Leaves  retries and the choice of an endpoint to `failover.ts`, and error responses to `response-error.ts`.
 * Source  RFC 9110, section 9.2.2 (idempotent methods); RFC 9112, section 8 (incomplete messages).
 *
 * http/unreachable-means-unsent. A request fails with UNREACHABLE only if its connection was never established. After
 *     that, a failure is OUTCOME_UNKNOWN or TIMEOUT, because the server may have executed the request.
 * http/idle-timeout. The idle timeout counts only time spent waiting for the server, not time spent by the consumer of
 *     a response body.
 */

import { createHash } from "node:crypto";
import type { Agent, ClientRequest, IncomingHttpHeaders, IncomingMessage, RequestOptions } from "node:http";
import { GENERATION_HEADER } from "../../access/branch-name.ts";
import { AlthingError } from "../../base/errors.ts";
import { TIMER_MS_MAX } from "../../base/timer-limit.ts";
import { http, KEEP_ALIVE_AGENT } from "../../host/node-http.ts";
import { bearerOf, type Credentials, signingKeyOf, tlsOptionsOf } from "../credentials.ts";
import { RequestSigner } from "../request-signer.ts";
import { reasonOf } from "../socket-error.ts";
import { responseError } from "./response-error.ts";

export interface TransportOptions {
  /** Default: requests are anonymous, and HTTPS uses the CAs of Node.js. */
  readonly credentials?: Credentials | undefined;
  /** Fails a request when no data moves for this long. Default: no limit. */
  readonly idleTimeoutMs?: number;
  /** The largest response body that `bytes()` buffers. Default 64 MiB. */
  readonly maxResponseBytes?: number;
}

export interface HttpRequest {
  readonly method: string;
  /** The percent-encoded path and query. It is not normalized, so `..` is sent as it is. */
  readonly path: string;
  /** Header names must be in lower case. */
  readonly headers?: Readonly<Record<string, string>>;
  /** Chunks are sent with backpressure. If their source fails, the request is aborted. The response ends them. */
  readonly body?: Uint8Array | AsyncIterable<Uint8Array> | undefined;
  /** Sent before a `body` of bytes, which then need not be copied to join them. */
  readonly bodyPrefix?: Uint8Array | undefined;
  /** Replaces the access key of the transport, for one that is renewed or needs a region. */
  readonly signer?: RequestSigner | undefined;
  /** True if the request changes nothing. Affects only error messages. Default: true for GET. */
  readonly readOnly?: boolean | undefined;
  /** The time limit for establishing a new connection. Default: no limit of its own. */
  readonly connectTimeoutMs?: number;
  /** The time limit for the whole request, including the response body. Default: no limit. */
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal | undefined;
}

/** A response whose headers have arrived. The caller must call one of `bytes`, `chunks` and `close`. */
export interface HttpResponse {
  readonly endpoint: string;
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  /** Available after the last chunk. */
  readonly trailers: Readonly<Record<string, string | undefined>>;
  /** Reads the whole body. If the status is not 2xx, rejects with the error that the body describes. */
  bytes(): Promise<Uint8Array>;
  /** Streams the body, whatever the status is. Leaving the loop early closes the connection. */
  chunks(): AsyncGenerator<Uint8Array, void, undefined>;
  /** Discards the rest of the body. */
  close(): void;
}

/** The connection pool and the parsed address of one endpoint. */
interface Origin {
  readonly request: (options: RequestOptions) => ClientRequest;
  readonly agent: Agent;
  readonly hostname: string;
  readonly port: string | undefined;
  /** The value of the `host` header. */
  readonly host: string;
  readonly socketPath?: string;
}

const MAX_RESPONSE_BYTES = 64 * 1024 * 1024;

/** Sockets that have not completed their TCP or TLS handshake. No request data has left through them. */
const connecting = new WeakSet<object>();

/** Binds a signature to the body of a POST. Uploads declare their own digest. */
function digestOf({ method, body, bodyPrefix, headers }: HttpRequest): Readonly<Record<string, string>> {
  if (method !== "POST" || !(body instanceof Uint8Array) || headers?.["content-md5"] !== undefined) return {};
  return {
    "content-md5": createHash("md5")
      .update(bodyPrefix ?? "")
      .update(body)
      .digest("base64"),
  };
}

export class HttpTransport {
  readonly #options: TransportOptions;
  readonly #signer: RequestSigner | undefined;
  readonly #origins = new Map<string, Origin>();

  constructor(options: TransportOptions = {}) {
    this.#options = options;
    const accessKey = signingKeyOf(options.credentials);
    this.#signer = accessKey && new RequestSigner(accessKey);
  }

  /**
   * Sends a request to `endpoint`, a URL without a path, and resolves when the response headers arrive. This call and
   * the reading of the body fail with UNREACHABLE, OUTCOME_UNKNOWN, TIMEOUT or ABORTED.
   */
  open(endpoint: string, request: HttpRequest): Promise<HttpResponse> {
    return new Promise((resolve, reject) => {
      const { method, path, body, bodyPrefix, signal, signer = this.#signer } = request;
      const authorization = this.#signer === undefined ? bearerOf(this.#options.credentials) : undefined;
      const generation = this.#options.credentials?.generation;
      const given =
        generation === undefined ? request.headers : { ...request.headers, [GENERATION_HEADER]: generation };
      const headers = authorization === undefined ? given : { ...given, authorization };
      const origin = this.#originOf(endpoint);
      const outgoing = origin.request({
        method,
        path,
        host: origin.hostname,
        port: origin.port,
        socketPath: origin.socketPath,
        agent: origin.agent,
        headers:
          signer?.signed({ method, path, headers: { ...headers, ...digestOf(request), host: origin.host } }) ?? headers,
        signal,
      });
      new Exchange(endpoint, request, outgoing, this.#options).start(resolve, reject);
      if (bodyPrefix !== undefined && body instanceof Uint8Array)
        outgoing.setHeader("content-length", bodyPrefix.length + body.length).write(bodyPrefix);
      if (body === undefined || body instanceof Uint8Array)
        outgoing.end(body); // sets content-length
      else
        process.getBuiltinModule("node:stream").pipeline(body, outgoing, (error) => {
          // `pipeline` aborts the request, which emits an error only if it has a socket already.
          if (error && outgoing.socket === null) outgoing.emit("error", error);
        });
    });
  }

  /** Sends a request and returns the body of a 2xx response. Fails like `open` and `HttpResponse.bytes`. */
  async send(endpoint: string, request: HttpRequest): Promise<Uint8Array> {
    return await (await this.open(endpoint, request)).bytes();
  }

  /** Closes all connections. Idle connections do not keep the process alive, so this call is optional. */
  close(): void {
    for (const { agent } of this.#origins.values()) agent.destroy();
  }

  /** Closes idle connections now, and the others when their requests end. */
  closeIdle(): void {
    for (const { agent } of this.#origins.values()) {
      agent.maxFreeSockets = 0;
      for (const socket of Object.values(agent.freeSockets).flat()) socket?.destroy();
    }
  }

  #originOf(endpoint: string): Origin {
    let origin = this.#origins.get(endpoint);
    if (origin !== undefined) return origin;
    // The job worker of a node, and its tasks, use `unix:PATH`.
    origin = endpoint.startsWith("unix:")
      ? { ...createOrigin(new URL("http://localhost"), this.#options), socketPath: endpoint.slice("unix:".length) }
      : createOrigin(new URL(endpoint), this.#options);
    this.#origins.set(endpoint, origin);
    return origin;
  }
}

function createOrigin({ protocol, hostname, port, host }: URL, { credentials }: TransportOptions): Origin {
  const secure = protocol === "https:";
  const module = secure ? process.getBuiltinModule("node:https") : http;
  const agent: Agent = new module.Agent({ ...KEEP_ALIVE_AGENT, ...(secure ? tlsOptionsOf(credentials) : {}) });
  const createConnection = agent.createConnection.bind(agent);
  agent.createConnection = (options, callback) => {
    const socket = createConnection(options, callback);
    if (socket === undefined || socket === null) return socket;
    connecting.add(socket);
    return socket.once(secure ? "secureConnect" : "connect", () => connecting.delete(socket));
  };
  return {
    request: module.request,
    agent,
    hostname: hostname.replace(/^\[|\]$/g, ""), // an IPv6 address has brackets only in a URL
    port: port === "" ? undefined : port,
    host,
  };
}

class TimeoutError extends Error {}

class Exchange implements HttpResponse {
  readonly endpoint: string;
  readonly #request: HttpRequest;
  readonly #outgoing: ClientRequest;
  readonly #options: TransportOptions;
  /** Set before the caller receives this object. */
  #incoming!: IncomingMessage;

  constructor(endpoint: string, request: HttpRequest, outgoing: ClientRequest, options: TransportOptions) {
    this.endpoint = endpoint;
    this.#request = request;
    this.#outgoing = outgoing;
    this.#options = options;
  }

  start(resolve: (response: HttpResponse) => void, reject: (error: AlthingError) => void): void {
    const outgoing = this.#outgoing;
    const { connectTimeoutMs, timeoutMs } = this.#request;
    const { idleTimeoutMs } = this.#options;
    let active: ClientRequest | IncomingMessage = outgoing;
    const expire = (ms: number): void =>
      void active.destroy(new TimeoutError(`no response within ${Math.round(ms)} ms`));
    if (timeoutMs !== undefined) this.#after(timeoutMs, () => expire(timeoutMs));
    if (connectTimeoutMs !== undefined) {
      this.#after(connectTimeoutMs, () => {
        if (!this.#mayHaveArrived()) expire(connectTimeoutMs);
      });
    }
    if (idleTimeoutMs !== undefined)
      outgoing.setTimeout(Math.min(idleTimeoutMs, TIMER_MS_MAX), () => expire(idleTimeoutMs));
    outgoing.on("error", (error) => reject(this.#failure(error)));
    // Without this listener, Node.js would close the request without a response or an error.
    outgoing.on("upgrade", (_, socket) => {
      socket.destroy();
      reject(this.#failure(new Error("the server switches to another protocol")));
    });
    outgoing.on("response", (incoming) => {
      if (idleTimeoutMs !== undefined) outgoing.setTimeout(0); // http/idle-timeout: the body has its own timer
      active = this.#incoming = incoming;
      // Node.js emits no `drain` after a complete response, so a streamed body would hold its source and its socket.
      incoming.once("end", () => {
        if (!outgoing.writableEnded) outgoing.destroy();
      });
      resolve(this);
    });
  }

  get status(): number {
    return this.#incoming.statusCode ?? 0;
  }

  get headers(): IncomingHttpHeaders {
    return this.#incoming.headers;
  }

  get trailers(): HttpResponse["trailers"] {
    return this.#incoming.trailers;
  }

  bytes(): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      const incoming = this.#incoming;
      const { maxResponseBytes = MAX_RESPONSE_BYTES } = this.#options;
      const idle = this.#idleTimer();
      const chunks: Buffer[] = [];
      let length = 0;
      const fail = (error: unknown): void => {
        clearTimeout(idle);
        reject(this.#failure(error));
      };
      if (incoming.destroyed) return fail(incoming.errored);
      incoming.on("error", fail);
      incoming.on("data", (chunk: Buffer) => {
        idle?.refresh();
        length += chunk.length;
        if (length <= maxResponseBytes) chunks.push(chunk);
        else incoming.destroy(new Error(`the response is larger than ${maxResponseBytes} bytes`));
      });
      incoming.on("end", () => {
        if (this.#request.signal?.aborted === true) return fail(undefined); // an abort discards buffered data
        clearTimeout(idle);
        const joined = (chunks.length === 1 ? chunks[0] : undefined) ?? Buffer.concat(chunks, length);
        // Not a Buffer: callers copy keys and values with `slice`, which does not copy on a Buffer.
        const body = new Uint8Array(joined.buffer, joined.byteOffset, length);
        const { status } = this;
        if (status >= 200 && status < 300) resolve(body);
        else reject(responseError(this.endpoint, status, body));
      });
    });
  }

  async *chunks(): AsyncGenerator<Uint8Array, void, undefined> {
    const iterator = this.#incoming[Symbol.asyncIterator]() as AsyncIterator<Uint8Array>; // no encoding is set
    try {
      for (;;) {
        const idle = this.#idleTimer();
        const next = await iterator.next().finally(() => clearTimeout(idle));
        if (next.done === true) break;
        yield next.value;
      }
      this.#request.signal?.throwIfAborted(); // an abort discards buffered data
    } catch (error) {
      throw this.#failure(error);
    } finally {
      this.close();
    }
  }

  close(): void {
    if (this.#incoming.complete)
      this.#incoming.resume(); // returns the connection to the pool
    else this.#incoming.destroy();
  }

  #after(delayMs: number, action: () => void): void {
    const timer = setTimeout(action, Math.min(delayMs, TIMER_MS_MAX));
    this.#outgoing.once("close", () => clearTimeout(timer));
  }

  #idleTimer(): NodeJS.Timeout | undefined {
    const { idleTimeoutMs: ms } = this.#options;
    if (ms === undefined) return undefined;
    return setTimeout(
      () => this.#incoming.destroy(new TimeoutError(`no data for ${ms} ms`)),
      Math.min(ms, TIMER_MS_MAX),
    );
  }

  /** http/unreachable-means-unsent */
  #mayHaveArrived(): boolean {
    const { socket } = this.#outgoing;
    return socket !== null && !connecting.has(socket);
  }

  #failure(cause: unknown): AlthingError {
    const endpoint = this.endpoint;
    const { signal, method, readOnly = method === "GET" } = this.#request;
    if (signal?.aborted === true) {
      const message = `Cannot complete the request to ${endpoint}: its signal was aborted`;
      return new AlthingError("ABORTED", message, { cause: signal.reason });
    }
    const reason = reasonOf(cause);
    const options = { details: { endpoint, why: reason }, cause };
    if (!this.#mayHaveArrived()) return new AlthingError("UNREACHABLE", `Cannot reach ${endpoint}: ${reason}`, options);
    const timedOut = cause instanceof TimeoutError;
    const outcome = timedOut ? "; the change may still happen" : "; the change may or may not have happened";
    const message = `Cannot complete the request to ${endpoint}: ${reason}${readOnly ? "" : outcome}`;
    return new AlthingError(timedOut ? "TIMEOUT" : "OUTCOME_UNKNOWN", message, options);
  }
}
