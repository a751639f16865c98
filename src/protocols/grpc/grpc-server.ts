/**
 * Serves gRPC on HTTP/2. The listener terminates TLS (`client-tls.ts`).
 * Source  gRPC over HTTP/2; gRPC A8/A9 (keepalive).
 *
 * grpc/limits-first. Every limit is checked before memory is used: open calls, bytes of a message, bytes of incomplete
 *     messages, and unread responses, each for the connection and for its account (`connection-account.ts`). `http2/`
 *     limits header bytes, resets and pings.
 * grpc/bounded-arrivals. A call needs no credentials until its request has arrived, so it has a timeout.
 * grpc/keepalive. A connection that does not acknowledge a ping is closed. So is one that sends no SETTINGS. A ping
 *     waits behind the responses that are in transit, so its timeout grows with the bytes sent since the last one.
 * grpc/require-leader. A client can require a leader with the header `hasleader`. When this node has known no leader
 *     for `leaderlessMs`, new calls of such a client are rejected and its streams end. Otherwise a watch on a
 *     partitioned node would get no events, and its client would not try another node. A short election does not
 *     end streams, because etcd's Go client drops a watch that fails right after it was moved here from a dead leader.
 *     Watches of other clients end too, with a status that makes etcd's Go client resume them on another node. They are
 *     not rejected: a client that finds no better node would retry in a busy loop.
 * grpc/reset-stalled. Clients that do not read cannot starve the other clients of their user. While its share of
 *     response memory is exhausted, streams that have not been read for `unreadMs` are reset, the largest first. gRPC
 *     clients report that as RESOURCE_EXHAUSTED.
 */

import type { Socket } from "node:net";
import { ByteBudget } from "../../base/byte-budget.ts";
import { defaultTimings } from "../../config/limits.ts";
import { etcdErrors } from "../../coordination/etcd-error.ts";
import { grpcCode } from "../../coordination/grpc-code.ts";
import { NodeClock } from "../../host/node-clock.ts";
import { BackgroundLane } from "../../ports/background-lane.ts";
import { every, type Timer } from "../../ports/clock.ts";
import type { Observer } from "../../ports/observer.ts";
import type { ClientBudget } from "../client-budget.ts";
import type { AccountFinder } from "../client-identity.ts";
import { Http2Connection } from "../http2/connection.ts";
import { ErrorCode } from "../http2/frame.ts";
import type { Http2Stream } from "../http2/stream.ts";
import type { Traffic } from "../request-metrics.ts";
import type { CallCounts } from "./call-counts.ts";
import type { CallEnvironment, ConnectionEnvironment } from "./call-environment.ts";
import { ConnectionAccount } from "./connection-account.ts";
import type { Services } from "./method.ts";
import { type PreparedCall, prepareCall } from "./prepared-call.ts";
import { statusTrailers } from "./response-headers.ts";
import { Router } from "./route.ts";
import { openServerStream } from "./server-stream.ts";
import { STALLED_CHECKS, StalledStreams } from "./stalled-streams.ts";
import { grpcStatus, overBudget } from "./status.ts";
import { type StatusMapper, unchangedStatus } from "./status-mapping.ts";
import { StreamRpc } from "./stream-rpc.ts";
import { UnaryRpc } from "./unary-rpc.ts";

export interface GrpcServerOptions {
  readonly services: Services;
  readonly observer: Observer;
  /** Default: statuses stay as the services give them. */
  readonly mapStatus?: StatusMapper | undefined;
  readonly traffic?: Traffic | undefined;
  readonly calls?: CallCounts | undefined;
  /** The largest message, without its prefix. */
  readonly messageBytesMax: number;
  readonly streamsPerConnectionMax: number;
  readonly budget: ClientBudget;
  readonly findAccount: AccountFinder;
  /** A client with this many unread bytes on a connection has its calls there rejected. Default 64 MiB. */
  readonly unreadBytesMax?: number;
  /** grpc/reset-stalled. Default: that of `timings.unreadMs`. */
  readonly unreadMs?: number;
  /** A request that has not arrived after this time is rejected. Default 30 s. It may take up to a third longer. */
  readonly requestArrivalMs?: number;
  /** http2/bounded-headers. Default 64 MiB. */
  readonly unsentHeaderBytesMax?: number;
  /** A ping is sent this often, and must be acknowledged within `keepaliveTimeoutMs`. Defaults 60 s and 20 s. */
  readonly keepaliveMs?: number;
  readonly keepaliveTimeoutMs?: number;
  /** The client's SETTINGS must arrive within this time. Default 10 s. */
  readonly handshakeMs?: number;
  /** Whether this node knows a leader. Default: it always does. */
  readonly hasLeader?: (() => boolean) | undefined;
  /** After this time without a leader, grpc/require-leader applies. Default 3 s, as in etcd. */
  readonly leaderlessMs?: number;
  /** Called repeatedly while it applies, for streams of the same methods on other transports. */
  readonly onLeaderless?: () => void;
}

const TICKS_PER_ARRIVAL = 3;
const UNREAD_BYTES_MAX = 64 * 1024 * 1024;
const UNSENT_HEADER_BYTES_MAX = 64 * 1024 * 1024;
const REFILL_MS = 1_000;
/** grpc/keepalive: the slowest link that is allowed for, and the longest extension of the timeout. */
const SLOW_BYTES_PER_MS = 10;
const TRANSIT_MS_MAX = 600_000;
/** This many checks in a row must find no leader, as in etcd. */
const LEADERLESS_CHECKS = 3;
const NO_LEADER = grpcStatus(etcdErrors.NO_LEADER.grpc, etcdErrors.NO_LEADER.text);

interface Connection {
  readonly http2: Http2Connection<PreparedCall>;
  readonly socket: Socket;
  readonly unread: ByteBudget;
  readonly handshake: NodeJS.Timeout;
  /** The timeout of our ping; undefined if none is outstanding. */
  pingTimer: NodeJS.Timeout | undefined;
  /** The bytes that were written before the last ping. */
  pingedBytes: number;
}

export class GrpcServer {
  readonly #router: Router;
  readonly #server: CallEnvironment;
  readonly #unsentHeaders: ByteBudget;
  readonly #options: GrpcServerOptions;
  readonly #connections = new Set<Connection>();
  readonly #bySocket = new WeakMap<Socket, Http2Connection<PreparedCall>>();
  readonly #timers: readonly Timer[];
  readonly #stalled = new StalledStreams<Http2Stream>();
  readonly #hasLeader: () => boolean;
  /** Checks in a row that found no leader. */
  #leaderlessChecks = 0;
  #closing = false;
  #onAllClosed: (() => void) | undefined;

  constructor(options: GrpcServerOptions) {
    this.#options = options;
    this.#router = new Router(options.services);
    this.#unsentHeaders = new ByteBudget(options.unsentHeaderBytesMax ?? UNSENT_HEADER_BYTES_MAX);
    const clock = new NodeClock();
    this.#server = {
      messageBytesMax: options.messageBytesMax,
      observer: options.observer,
      mapStatus: options.mapStatus ?? unchangedStatus,
      traffic: options.traffic,
      calls: options.calls,
      decompression: new BackgroundLane(clock),
      arriving: new Set(),
      budget: options.budget,
      openStreams: new Set(),
      tick: 0,
    };
    this.#hasLeader = options.hasLeader ?? (() => true);
    const { requestArrivalMs = 30_000, keepaliveMs = 60_000, leaderlessMs = 3_000 } = options;
    const { unreadMs = defaultTimings.unreadMs } = options;
    this.#timers = [
      every(clock, requestArrivalMs / TICKS_PER_ARRIVAL, () => this.#expireArriving()),
      every(clock, keepaliveMs, () => this.#pingAll()),
      every(clock, REFILL_MS, () => this.#refillAll()),
      every(clock, leaderlessMs / LEADERLESS_CHECKS, () => this.#checkLeader()),
      every(clock, unreadMs / STALLED_CHECKS, () => this.#resetStalled()),
    ];
  }

  get connections(): number {
    return this.#connections.size;
  }

  /** Takes over a socket whose first bytes are still to be read. */
  take(socket: Socket): void {
    if (this.#closing) {
      socket.destroy();
      return;
    }
    const environment = this.#environment(socket);
    const { unreadResponses } = environment;
    const http2 = new Http2Connection<PreparedCall>(socket, {
      streamsMax: this.#options.streamsPerConnectionMax,
      observer: this.#options.observer,
      unsentHeaders: this.#unsentHeaders,
      prepare: (head) => prepareCall(this.#router, head),
      serve: (stream, call) => this.#serve(stream, call, environment),
      queued: (bytes) => (bytes >= 0 ? unreadResponses.charge(bytes) : unreadResponses.release(-bytes)),
      streamClosed: () => environment.closeStream(),
      closed: () => this.#remove(connection),
    });
    const handshake = setTimeout(() => {
      if (!http2.hasSettings) http2.destroy();
    }, this.#options.handshakeMs ?? 10_000).unref();
    const connection: Connection = {
      http2,
      socket,
      unread: unreadResponses,
      handshake,
      pingTimer: undefined,
      pingedBytes: 0,
    };
    this.#connections.add(connection);
    this.#bySocket.set(socket, http2);
  }

  /** Closes a connection of this server if it has no call. */
  closeIfIdle(socket: Socket): boolean {
    return this.#bySocket.get(socket)?.closeIfIdle() === true;
  }

  /** Ends the streams, waits up to `graceMs` for running unary calls, and then closes all connections. */
  async close(graceMs: number): Promise<void> {
    if (this.#closing) return;
    this.#closing = true;
    for (const timer of this.#timers) timer.cancel();
    const stopped = grpcStatus(grpcCode.unavailable, "etcdserver: server stopped");
    for (const stream of [...this.#server.openStreams]) stream.end(stopped);
    for (const connection of [...this.#connections]) connection.http2.drain();
    if (this.#connections.size === 0) return;
    let timer: NodeJS.Timeout | undefined;
    await new Promise<void>((resolve) => {
      this.#onAllClosed = resolve;
      timer = setTimeout(resolve, graceMs);
    });
    clearTimeout(timer);
    for (const connection of [...this.#connections]) connection.http2.destroy();
  }

  #environment(socket: Socket): ConnectionAccount {
    const { messageBytesMax, budget, findAccount, unreadBytesMax = UNREAD_BYTES_MAX } = this.#options;
    const pendingBytesMax = Math.max(messageBytesMax * 2, budget.pending.spec.max / 4);
    return new ConnectionAccount(this.#server, socket, { findAccount, pendingBytesMax, unreadBytesMax });
  }

  #remove(connection: Connection): void {
    clearTimeout(connection.handshake);
    clearTimeout(connection.pingTimer);
    this.#connections.delete(connection);
    if (this.#connections.size === 0) this.#onAllClosed?.();
  }

  #expireArriving(): void {
    const server = this.#server;
    server.tick++;
    for (const call of server.arriving) {
      if (server.tick - call.sinceTick <= TICKS_PER_ARRIVAL) break; // the rest are newer
      call.expire();
    }
  }

  #pingAll(): void {
    const { keepaliveTimeoutMs = 20_000 } = this.#options;
    for (const connection of this.#connections) {
      if (connection.pingTimer !== undefined) continue;
      const { bytesWritten } = connection.socket;
      const transitMs = Math.min(TRANSIT_MS_MAX, (bytesWritten - connection.pingedBytes) / SLOW_BYTES_PER_MS);
      connection.pingedBytes = bytesWritten;
      connection.pingTimer = setTimeout(() => {
        this.#options.observer.observe({ type: "client-keepalive-timeout", level: "info" });
        connection.http2.destroy();
      }, keepaliveTimeoutMs + transitMs).unref();
      connection.http2.ping(() => {
        clearTimeout(connection.pingTimer);
        connection.pingTimer = undefined;
      });
    }
  }

  get #isLeaderless(): boolean {
    return this.#leaderlessChecks >= LEADERLESS_CHECKS;
  }

  /** grpc/require-leader */
  #checkLeader(): void {
    this.#leaderlessChecks = this.#hasLeader() ? 0 : this.#leaderlessChecks + 1;
    if (!this.#isLeaderless) return;
    for (const stream of [...this.#server.openStreams]) {
      const status = stream.needsLeader ? NO_LEADER : stream.leaderless;
      if (status !== undefined) stream.abandon(status);
    }
    this.#options.onLeaderless?.();
  }

  #serve(stream: Http2Stream, call: PreparedCall, environment: ConnectionAccount): void {
    const rejection = environment.openStream(call.type === "call" ? call.request.credentials : undefined);
    if (rejection !== undefined) {
      if (call.type === "rejected") stream.reset(ErrorCode.enhanceYourCalm);
      else stream.respond([...call.request.headers, ...statusTrailers(overBudget(rejection))], true);
    } else if (call.type === "call" && call.request.needsLeader && this.#isLeaderless && !this.#hasLeader()) {
      // grpc/require-leader
      stream.respond([...call.request.headers, ...statusTrailers(this.#server.mapStatus(NO_LEADER))], true);
    } else serve(stream, call, environment);
  }

  /** grpc/reset-stalled */
  #resetStalled(): void {
    const budgets = new Map<Http2Stream, ByteBudget>();
    for (const { http2, unread } of this.#connections) {
      if (unread.used > 0) for (const stream of http2.streams) budgets.set(stream, unread);
    }
    for (const stream of this.#stalled.check(budgets.keys())) {
      if (budgets.get(stream)?.isExhausted !== true) continue;
      this.#options.observer.observe({ type: "client-stream-stalled", level: "info", bytes: stream.queuedBytes });
      stream.reset(ErrorCode.enhanceYourCalm);
    }
  }

  #refillAll(): void {
    for (const connection of this.#connections) connection.http2.refill();
  }
}

function serve(stream: Http2Stream, call: PreparedCall, environment: ConnectionEnvironment): void {
  if (call.type === "rejected") {
    stream.respond(call.headers, call.text === undefined);
    if (call.text === undefined) return;
    stream.write(Buffer.from(call.text));
    stream.end();
    return;
  }
  const { method, request } = call;
  environment.server.calls?.started(request.path, method.type);
  switch (method.type) {
    case "unary":
      new UnaryRpc(stream, method.handle, request, environment);
      return;
    case "server-stream":
      new StreamRpc(stream, request, environment, openServerStream(method.open), true);
      return;
    case "bidi":
      new StreamRpc(stream, request, environment, method.open);
      return;
  }
}
