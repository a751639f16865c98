/**
 * HTTP/1.1 on the public port: health, metrics and version at fixed paths, and the handlers that `server/protocols.ts`
 * mounts by prefix.
 *
 * http/request-limits. Request headers are limited to 16 KiB and 10 s. A whole request may take 60 s; uploads may take
 *     longer, as long as bytes arrive (`s3/http-body.ts`). An idle connection is closed after 75 s, and one whose
 *     client reads nothing of a complete response after 60 s. Over TLS, that time grows with the response's size.
 * http/one-at-a-time. A pipelined request starts when the responses before it have been sent. Otherwise one connection
 *     that reads nothing could fill the memory with responses. One with more than `PIPELINED_MAX` requests is closed.
 * http/same-origin. Cross-origin requests from web pages are rejected (`origin-guard.ts`), except that pages of the
 *     cluster's other nodes may read this node's status (console/cross-origin-status). S3 checks its own requests
 *     (`s3/s3-service.ts`).
 */

import type { IncomingMessage, Server, ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { MONITOR } from "../../access/access-rule.ts";
import { messageOf } from "../../base/errors.ts";
import { API_PREFIX } from "../../database/remote/api-path.ts";
import { http } from "../../host/node-http.ts";
import type { Observer } from "../../ports/observer.ts";
import { branchOfRequest } from "../request-branch.ts";
import type { Service, Traffic } from "../request-metrics.ts";
import { apiFailure, respondFailure } from "./api-error.ts";
import { paceChunks } from "./chunk-pacing.ts";
import {
  type HealthSource,
  respondEtcdHealth,
  respondReadiness,
  respondReasons,
  respondVersion,
  type VersionInfo,
} from "./health.ts";
import type { HttpAccess } from "./http-access.ts";
import { checkOrigin, SAME_ORIGIN_ONLY } from "./origin-guard.ts";
import { setRequestTimeout } from "./request-timeout.ts";
import { longPolls, respondText } from "./respond.ts";

export interface HttpServerOptions {
  readonly access: HttpAccess;
  readonly health: HealthSource;
  readonly version: VersionInfo;
  /** The metrics as text, with their content type. */
  readonly metrics: () => Promise<{ readonly contentType: string; readonly text: string }>;
  readonly observer: Observer;
  /** See `checkOrigin`. */
  readonly trustHosts: boolean;
  /** Handlers by path prefix. `path` is without the query. A handler returns false if it does not serve the path. */
  readonly mounts: Readonly<
    Record<string, (path: string, request: IncomingMessage, response: ServerResponse) => boolean>
  >;
  /** Serves the API for credentials that name a branch, in place of `mounts`. Absent: such credentials are invalid. */
  readonly inBranch?: ((branch: string, path: string, response: ServerResponse) => void) | undefined;
  /** Serves all paths that are not this port's own. False: it declines the request. Absent: they are not served. */
  readonly files?: ((request: IncomingMessage, response: ServerResponse) => boolean) | undefined;
  /** The handlers of these prefixes read `PUT` bodies themselves, and time out idle clients. Default: none. */
  readonly uploads?: readonly string[];
  /** Path prefixes whose GET starts work. They reject all browsers, which may send no `Sec-Fetch-Site`. */
  readonly nonBrowserPaths?: readonly string[];
  /** Whether a page of this other origin may read the response to a GET of this path. Default: never. */
  readonly mayRead?: ((origin: string, path: string, host: string) => Promise<boolean>) | undefined;
  /** Records the latency and errors that clients observe. */
  readonly traffic?: Traffic | undefined;
  /** The timeout for the headers of a request. Default 10 s. */
  readonly headersMs?: number | undefined;
  /** How long a client may read nothing of a complete response. Default 60 s. */
  readonly stalledMs?: number | undefined;
}

const REQUEST_MS = 60_000;
/** The slowest reader of a response over TLS that is never disconnected: 10 kB per second. */
const TLS_BYTES_PER_MS_MIN = 10;
export const PIPELINED_MAX = 32;
/** A page sends its token in a header, which causes a CORS preflight request. */
const PREFLIGHT_HEADERS = { "access-control-allow-headers": "authorization", "access-control-max-age": "600" };

type FixedRoute = "livez" | "readyz" | "health" | "version" | "metrics";

/** Probes need no credentials, and metrics need `monitor`. */
export const fixedPaths: ReadonlyMap<string, FixedRoute> = new Map([
  ["/livez", "livez"],
  ["/_althing/livez", "livez"],
  ["/readyz", "readyz"],
  ["/_althing/readyz", "readyz"],
  ["/health", "health"],
  ["/version", "version"],
  ["/metrics", "metrics"],
  ["/_althing/metrics", "metrics"],
]);

export class HttpServer {
  readonly #server: Server;
  readonly #options: HttpServerOptions;
  /** The number of requests in progress on each connection. */
  readonly #requests = new WeakMap<Socket, number>();
  readonly #apiSockets = new WeakSet<Socket>();
  readonly #newestResponses = new WeakMap<Socket, ServerResponse>();
  #keepsAlive = true;

  constructor(options: HttpServerOptions) {
    this.#options = options;
    this.#server = http.createServer(
      {
        maxHeaderSize: 16 * 1024,
        headersTimeout: options.headersMs ?? 10_000,
        requestTimeout: 0, // `#serve` has one for each request
        keepAliveTimeout: 75_000,
        connectionsCheckingInterval: Math.min(5_000, options.headersMs ?? 5_000),
        requireHostHeader: true,
      },
      (request, response) => this.#admit(request, response),
    );
    this.#server.maxRequestsPerSocket = 0;
    this.#server.on("checkContinue", (request: IncomingMessage, response: ServerResponse) =>
      this.#admit(request, response),
    );
    this.#server.on("clientError", (error: NodeJS.ErrnoException, socket) => {
      if (!socket.writable || error.code === "ECONNRESET") {
        socket.destroy();
        return;
      }
      const status =
        error.code === "HPE_HEADER_OVERFLOW"
          ? "431 Request Header Fields Too Large"
          : error.code === "ERR_HTTP_REQUEST_TIMEOUT"
            ? "408 Request Timeout"
            : "400 Bad Request";
      socket.end(`HTTP/1.1 ${status}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n`, () => socket.destroy());
    });
    // This server never listens itself, because `listener.ts` gives it its sockets. But node:http starts the timers of
    // its timeouts on this event. Without them a client that sends its headers slowly would never be disconnected.
    this.#server.emit("listening");
  }

  /** Takes over a socket whose first bytes are still to be read. */
  take(socket: Socket): void {
    this.#requests.set(socket, 0);
    this.#server.emit("connection", socket);
  }

  /** Like `take`, for a connection that may reach only the JSON API, and not S3, etcd or the console. */
  takeForApi(socket: Socket): void {
    this.#apiSockets.add(socket);
    this.take(socket);
  }

  /** Before a shutdown: every further response announces that its connection closes. */
  endKeepAlive(): void {
    this.#keepsAlive = false;
  }

  /** Closes a connection of this server if it has no request in progress. No shutdown waits for a long poll. */
  closeIfIdle(socket: Socket): boolean {
    const response = this.#keepsAlive ? undefined : this.#newestResponses.get(socket);
    if (this.#requests.get(socket) !== 0 && (response === undefined || !longPolls.has(response))) return false;
    socket.destroy();
    return true;
  }

  /** Closes idle connections and stops the timers. Running requests complete, or end with their sockets. */
  close(): void {
    this.#server.close();
    this.#server.closeIdleConnections();
  }

  /** http/one-at-a-time */
  #admit(request: IncomingMessage, response: ServerResponse): void {
    const { socket } = request;
    if (request.headers["transfer-encoding"] !== undefined) paceChunks(request, response);
    const count = (this.#requests.get(socket) ?? 0) + 1;
    this.#requests.set(socket, count);
    response.once("close", () => this.#requests.set(socket, (this.#requests.get(socket) ?? 1) - 1));
    response.on("error", () => undefined).once("prefinish", () => this.#limitSending(response, socket));
    if (response.socket !== null) return this.#serve(request, response);
    if (count > PIPELINED_MAX) return void socket.destroy();
    // node:http is still assigning the socket during this event.
    response.once("socket", () => {
      setImmediate(() => {
        if (!socket.destroyed) this.#serve(request, response);
      });
    });
  }

  /** http/request-limits: until a response is sent, its connection is not idle and has no timeout of node:http. */
  #limitSending(response: ServerResponse, socket: Socket): void {
    if (socket.writableLength === 0 || (socket.timeout ?? 0) > 0) return;
    // Progress restarts the timer, but a TLS socket reports none within one write.
    const sendingMs = "encrypted" in socket ? socket.writableLength / TLS_BYTES_PER_MS_MIN : 0;
    socket.setTimeout((this.#options.stalledMs ?? REQUEST_MS) + sendingMs); // node:http then destroys the socket
    response.prependOnceListener("finish", () => socket.setTimeout(0)); // before node:http sets the keep-alive timeout
  }

  #serve(request: IncomingMessage, response: ServerResponse): void {
    const { socket } = request;
    this.#newestResponses.set(socket, response);
    if (!this.#keepsAlive) response.setHeader("connection", "close");
    const url = request.url ?? "/";
    const query = url.indexOf("?");
    const path = query === -1 ? url : url.slice(0, query);
    if (this.#apiSockets.has(socket) && !path.startsWith(API_PREFIX))
      return respondText(response, 404, `Only ${API_PREFIX} is served on this socket\n`, { connection: "close" });
    if (this.#options.files?.(request, response) === true) return;
    const isUpload = request.method === "PUT" && this.#isUpload(path);
    if (!isUpload) {
      setRequestTimeout(request, response, REQUEST_MS);
      if (request.headers.expect !== undefined) response.writeContinue();
    }
    const { trustHosts, nonBrowserPaths = [] } = this.#options;
    const verdict = checkOrigin(request.headers, { trustHosts, allowsLinks: !path.startsWith(API_PREFIX) });
    response.setHeader("cross-origin-resource-policy", SAME_ORIGIN_ONLY["cross-origin-resource-policy"]);
    const reject = (reason: string): void =>
      respondText(response, 403, `Cannot serve ${path.slice(0, 256)}: ${reason}\n`);
    switch (verdict.type) {
      case "rejected":
        reject(verdict.reason);
        return;
      case "foreign": {
        const { mayRead } = this.#options;
        const { origin, reason } = verdict;
        if (mayRead === undefined || (request.method !== "GET" && request.method !== "OPTIONS")) reject(reason);
        else
          void mayRead(origin, path, request.headers.host ?? "").then((may) => {
            if (response.headersSent) return; // the request has timed out
            if (!may) return reject(reason);
            response.setHeader("access-control-allow-origin", origin);
            response.setHeader("vary", "origin");
            if (request.method === "GET") this.#dispatch(path, request, response);
            else response.writeHead(204, PREFLIGHT_HEADERS).end();
          });
        return;
      }
      case "allowed": {
        const isBrowser = request.headers["user-agent"]?.startsWith("Mozilla/") === true;
        if (isBrowser && nonBrowserPaths.some((prefix) => path.startsWith(prefix)))
          reject("it is not served to browsers");
        else this.#dispatch(path, request, response);
      }
    }
  }

  #dispatch(path: string, request: IncomingMessage, response: ServerResponse): void {
    this.#count(path, response);
    const { inBranch } = this.#options;
    const branch = path.startsWith(API_PREFIX) ? branchOfRequest(request.url ?? "", request.headers) : undefined;
    if (branch !== undefined && inBranch !== undefined) return inBranch(branch, path, response);
    for (const [prefix, mount] of Object.entries(this.#options.mounts)) {
      if (path.startsWith(prefix) && mount(path, request, response)) return;
    }
    const respond = this.#fixed(path);
    if (respond === undefined) {
      respondText(response, 404, NOT_FOUND);
      return;
    }
    if (request.method !== "GET" && request.method !== "HEAD") {
      respondText(response, 405, "Method Not Allowed\n", { allow: "GET" });
      return;
    }
    respond(response);
  }

  /** Streams have no meaningful latency, and the console's own requests are not counted. */
  #count(path: string, response: ServerResponse): void {
    const { traffic } = this.#options;
    const service = serviceOf(path);
    if (traffic === undefined || service === undefined) return;
    const beganMs = traffic.begin();
    response.once("finish", () => {
      if (!longPolls.has(response)) traffic.end(service, beganMs, response.statusCode >= 500);
    });
  }

  #isUpload(path: string): boolean {
    return this.#options.uploads?.some((prefix) => path.startsWith(prefix)) === true;
  }

  #fixed(path: string): ((response: ServerResponse) => void) | undefined {
    const { health, version } = this.#options;
    switch (fixedPaths.get(path)) {
      case "livez":
        return (response) => respondReasons(health.livez(), "live", response);
      case "readyz":
        return (response) => respondReadiness(health, response);
      case "health":
        return (response) => respondEtcdHealth(health, response);
      case "version":
        return (response) => respondVersion(version, response);
      case "metrics":
        return (response) =>
          void this.#options.access.authorize(response.req, MONITOR, "read the metrics").then(
            () => this.#respondMetrics(response),
            (error: unknown) => respondFailure(response, apiFailure(error, path, this.#options.observer)),
          );
      case undefined:
        return undefined;
    }
  }

  #respondMetrics(response: ServerResponse): void {
    this.#options.metrics().then(
      ({ contentType, text }) => respondText(response, 200, text, { "content-type": contentType }),
      (error: unknown) => {
        this.#options.observer.observe({ type: "metrics-scrape-failed", level: "warn", message: messageOf(error) });
        respondText(response, 500, "Cannot collect metrics\n");
      },
    );
  }
}

function serviceOf(path: string): Service | undefined {
  if (path.startsWith("/v3"))
    return /^\/v3\w*\/(watch|lock|election|lease\/keepalive|maintenance)/.test(path) ? undefined : "etcd";
  if (path.startsWith(`${API_PREFIX}files/`)) return "files";
  if (path.startsWith(`${API_PREFIX}saga-runs`)) return "sagas";
  return path === `${API_PREFIX}calls` || path.startsWith(`${API_PREFIX}transactions/`) ? "database" : undefined;
}

const NOT_FOUND = `Nothing is served at this path. This port carries:
- gRPC of etcd v3 over HTTP/2 (etcdctl --endpoints=HOST:PORT)
- its JSON gateway: POST /v3/kv/put, /v3/kv/range, ...
- files with any S3 client: aws --endpoint-url http://HOST:PORT s3 ls
- the database as JSON: POST /_althing/v1/transactions/run, GET /_althing/v1/tablets, ...
- a console for browsers: /_althing/
- GET /_althing/livez, /_althing/readyz, /_althing/metrics, /livez, /readyz, /health, /version
`;
