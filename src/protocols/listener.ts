/**
 * The public TCP port: reads the first bytes of each connection, detects the protocol (`protocol-detection.ts`), and
 * hands the socket to the server of that protocol. The bytes are pushed back into the socket first, so the server reads
 * the connection from its beginning.
 * Leaves  the limit on connections to `client-connections.ts`.
 *
 * listener/detection-timeout. A connection is closed if its protocol is not known after `detectionMs`.
 * listener/cheap-until-detected. Until then, a connection costs one read buffer and nothing else.
 * listener/tls-required. A connection that needs TLS reaches no server without it. The one exception is PostgreSQL's
 *     CancelRequest, which libpq before version 17 never encrypts.
 * listener/nothing-before-tls. After PostgreSQL's SSLRequest only a TLS handshake may follow. So bytes that an attacker
 *     has appended to it are never mistaken for part of the encrypted session (CVE-2021-23214).
 * listener/input-first. The kernel resets a connection that is closed with unread data, and those that still wait to
 *     be accepted when the port closes. So a draining listener processes pending input immediately before either step.
 */

import { createServer, type Server, type Socket } from "node:net";
import { setImmediate as nextIteration } from "node:timers/promises";
import { AlthingError } from "../base/errors.ts";
import type { Ledger } from "../base/ledger.ts";
import { formatAddress } from "../host/network/address.ts";
import type { Observer } from "../ports/observer.ts";
import { parseAddress } from "../wire/address.ts";
import { ClientConnections } from "./client-connections.ts";
import { acceptTls, type ClientTls } from "./client-tls.ts";
import { recordForeign } from "./connection-security.ts";
import { throttleEnd } from "./disconnect-throttle.ts";
import { type Detection, detectProtocol } from "./protocol-detection.ts";
import {
  type ClientProtocol,
  NO,
  NO_SQL,
  postgresqlRequest,
  postgresqlStartup,
  TLS_ALERT,
  tlsRequired,
  YES,
} from "./unsupported-protocol.ts";

export interface ListenerOptions {
  /** `host:port`; port 0 picks a free one. */
  readonly address: string;
  readonly connectionsMax: number;
  readonly ledger: Ledger;
  readonly observer: Observer;
  /** Default 10 s. */
  readonly detectionMs?: number;
  readonly http1: (socket: Socket) => void;
  readonly http2: (socket: Socket) => void;
  /** Absent: PostgreSQL clients are rejected, in their own protocol. */
  readonly postgresql?: (socket: Socket) => void;
  /** Undefined: TLS is rejected. */
  readonly tls?: ClientTls | undefined;
  /** listener/tls-required. Default: no connection needs it. */
  readonly needsTls?: (socket: Socket) => boolean;
  /** Decides `ConnectionSecurity.isForeign`, and never fails. Default: no connection is foreign. */
  readonly isForeign?: ((socket: Socket) => Promise<boolean>) | undefined;
  /** connections/evict-idle. Closes a server's connection unless it is in use. Default: all are in use. */
  readonly closeIfIdle?: (socket: Socket) => boolean;
}

type Detected = Exclude<Detection["type"], "undecided">;

/** The stage of a connection before its protocol is known. */
type Stage =
  | { readonly type: "plaintext" | "gss-declined" | "ssl-requested" }
  | { readonly type: "encrypted"; readonly allowed: readonly ClientProtocol[] };

const BACKLOG = 1024;
/** A rejected client has this long to read the error. */
const LINGER_MS = 1_000;
/** A PostgreSQL client requests GSSAPI once and TLS once. */
const ENCRYPTION_REQUESTS_MAX = 2;
/** listener/input-first: the duration of an event-loop iteration without work, and the longest wait for one. */
const IDLE_ITERATION_MS = 0.1;
const CATCH_UP_MS = 250;

export class Listener {
  readonly #options: ListenerOptions;
  readonly #server: Server;
  readonly #connections: ClientConnections;
  readonly #sockets = new Set<Socket>();
  /** Connections whose protocol is unknown or rejected. A closing listener does not wait for them. */
  readonly #unserved = new Set<Socket>();
  /** The TLS socket on top of a TCP socket. The servers get the former, and the limits here count the latter. */
  readonly #encrypted = new WeakMap<Socket, Socket>();
  /** Each socket's bytes at the last `closeQuiet`. */
  readonly #transferred = new WeakMap<Socket, number>();
  /** Resolves when the last connection closes. Undefined: nothing waits for that. */
  #emptied: PromiseWithResolvers<void> | undefined;
  /** Totals of closed connections. */
  #received = 0;
  #sent = 0;
  #address: string;
  #accepted = 0;

  /** Fails with ADDRESS_IN_USE, CONFIG_INVALID. */
  static async open(options: ListenerOptions): Promise<Listener> {
    const { host, port } = parseAddress(options.address);
    const listener = new Listener(options);
    await listener.#listen(host, port);
    return listener;
  }

  private constructor(options: ListenerOptions) {
    this.#options = options;
    this.#address = options.address;
    this.#connections = new ClientConnections({ ...options, closeIfIdle: (socket) => this.#closeIfIdle(socket) });
    // Half-open, because an HTTP/1.1 client may end its side before the response. Each path below ends ours.
    this.#server = createServer({ noDelay: true, allowHalfOpen: true, keepAlive: true, keepAliveInitialDelay: 60_000 });
    this.#server.on("connection", (socket) => this.#accept(socket));
  }

  /** The address with the port filled in. */
  get address(): string {
    return this.#address;
  }

  get connections(): number {
    return this.#connections.size;
  }

  /** Since the start, over all connections. */
  get bytes(): { readonly received: number; readonly sent: number } {
    let [received, sent] = [this.#received, this.#sent];
    for (const socket of this.#sockets) {
      received += socket.bytesRead;
      sent += socket.bytesWritten;
    }
    return { received, sent };
  }

  /** Accepts no more connections. The open ones continue. */
  async stopListening(): Promise<void> {
    await this.#catchUp();
    if (this.#server.listening) this.#server.close();
  }

  /**
   * Closes the connections that are not in use and have transferred nothing since the previous call. Their clients are
   * the least likely to be sending a request at this moment. A new connection is about to send one, so it is left to
   * listener/detection-timeout.
   */
  async closeQuiet(): Promise<void> {
    await this.#catchUp();
    for (const socket of this.#sockets) {
      const bytes = socket.bytesRead + socket.bytesWritten;
      if (this.#transferred.get(socket) !== bytes) this.#transferred.set(socket, bytes);
      else if (!this.#unserved.has(socket)) this.#closeIfIdle(socket);
    }
  }

  #closeIfIdle(tcp: Socket): boolean {
    return this.#options.closeIfIdle?.(this.#encrypted.get(tcp) ?? tcp) === true;
  }

  /** listener/input-first. Node.js accepts one connection in each iteration, and more arrive during a long one. */
  async #catchUp(): Promise<void> {
    await nextIteration(); // the current one may have polled already
    const endMs = performance.now() + CATCH_UP_MS;
    for (let backlog = BACKLOG; backlog > 0;) {
      const [accepted, beganMs] = [this.#accepted, performance.now()];
      await nextIteration();
      if (this.#accepted !== accepted) backlog--;
      else if (performance.now() - beganMs < IDLE_ITERATION_MS || beganMs > endMs) return;
    }
  }

  /** Accepts no more connections, and closes those without a server. The others are closed by their servers. */
  stopAccepting(): void {
    if (this.#server.listening) this.#server.close();
    for (const socket of this.#unserved) socket.destroy();
  }

  /** Resolves when no connection is left, after `graceMs` at the latest. */
  async drain(graceMs: number): Promise<void> {
    let timer: NodeJS.Timeout | undefined;
    const timeout = new Promise<void>((resolve) => {
      timer = setTimeout(resolve, graceMs);
    });
    await Promise.race([this.#allClosed(), timeout]);
    clearTimeout(timer);
  }

  /** Closes every connection that is left. */
  async close(): Promise<void> {
    this.stopAccepting();
    for (const socket of this.#sockets) socket.destroy();
    await this.#allClosed();
  }

  async #allClosed(): Promise<void> {
    if (this.#sockets.size > 0) await (this.#emptied ??= Promise.withResolvers<void>()).promise;
  }

  #listen(host: string, port: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const onError = (error: NodeJS.ErrnoException): void => {
        const isInUse = error.code === "EADDRINUSE";
        const reason = isInUse ? "another program uses the port; stop it or choose another port" : error.message;
        const message = `Cannot listen on ${formatAddress({ host, port })}: ${reason}`;
        reject(new AlthingError(isInUse ? "ADDRESS_IN_USE" : "CONFIG_INVALID", message, { cause: error }));
      };
      this.#server.once("error", onError);
      this.#server.listen({ host, port, backlog: BACKLOG }, () => {
        this.#server.off("error", onError);
        this.#server.on("error", (error) => {
          // Usually there are no file descriptors left. Existing connections continue.
          this.#options.observer.observe({ type: "client-accept-failed", level: "warn", message: error.message });
        });
        const bound = this.#server.address();
        if (bound !== null && typeof bound !== "string") this.#address = formatAddress({ host, port: bound.port });
        resolve();
      });
    });
  }

  #accept(socket: Socket): void {
    socket.on("error", () => undefined); // a reset; `close` follows
    this.#accepted++;
    if (!this.#connections.admit(socket)) {
      this.#options.observer.observe({
        type: "client-connection-rejected",
        level: "warn",
        connections: this.connections,
        limit: "connectionsMax",
      });
      socket.destroy();
      return;
    }
    this.#sockets.add(socket);
    socket.once("close", () => {
      this.#unserved.delete(socket);
      this.#sockets.delete(socket);
      this.#received += socket.bytesRead;
      this.#sent += socket.bytesWritten;
      if (this.#sockets.size > 0) return;
      this.#emptied?.resolve();
      this.#emptied = undefined;
    });
    throttleEnd(socket);
    this.#unserved.add(socket);
    const { isForeign } = this.#options;
    if (isForeign === undefined) return this.#detect(socket, { type: "plaintext" });
    void isForeign(socket).then((is) => {
      if (is) recordForeign(socket);
      if (socket.destroyed || socket.readableEnded) socket.destroy();
      else this.#detect(socket, { type: "plaintext" });
    });
  }

  #detect(tcp: Socket, stage: Stage): void {
    const socket = this.#encrypted.get(tcp) ?? tcp;
    let head: Buffer = Buffer.alloc(0);
    const cleanUp = (): void => {
      clearTimeout(timer);
      socket.off("readable", onReadable);
      socket.off("end", onEnd);
      socket.off("close", cleanUp);
    };
    const timer = setTimeout(() => {
      this.#options.observer.observe({ type: "client-protocol-unknown", level: "debug", why: "timeout" });
      socket.destroy();
    }, this.#options.detectionMs ?? 10_000);
    const onEnd = (): void => void socket.destroy();
    const onReadable = (): void => {
      const chunk = socket.read() as Buffer | null; // the socket has no encoding, so it reads buffers
      if (chunk === null) return;
      head = head.length === 0 ? chunk : Buffer.concat([head, chunk]);
      const detection = detectProtocol(head);
      const mayAskForTls = detection.type === "postgresql" && this.#options.tls !== undefined;
      if (detection.type === "undecided" || (mayAskForTls && head.length < 8)) return;
      cleanUp();
      if (stage.type !== "encrypted") this.#onPlaintext(tcp, head, detection.type, stage.type);
      else if (stage.allowed.some((one) => one === detection.type)) this.#route(tcp, head, detection.type);
      else socket.destroy();
    };
    socket.on("readable", onReadable);
    socket.on("end", onEnd);
    socket.on("close", cleanUp);
  }

  #onPlaintext(socket: Socket, head: Buffer, type: Detected, stage: Exclude<Stage["type"], "encrypted">): void {
    const { tls, needsTls } = this.#options;
    if (type === "tls" && tls !== undefined) return this.#startTls(socket, head, tls, stage === "ssl-requested");
    if (stage === "ssl-requested") return void socket.destroy(); // listener/nothing-before-tls
    const request = type === "postgresql" && tls !== undefined ? postgresqlRequest(head) : undefined;
    if (request === "ssl" || (request === "gss" && stage === "plaintext")) {
      if (head.length > 8) return void socket.destroy(); // listener/nothing-before-tls
      socket.write(request === "ssl" ? YES : NO);
      return this.#detect(socket, { type: request === "ssl" ? "ssl-requested" : "gss-declined" });
    }
    if (type === "tls" || type === "unknown" || request === "cancel" || needsTls?.(socket) !== true)
      return this.#route(socket, head, type);
    // listener/tls-required
    this.#options.observer.observe({ type: "client-protocol-rejected", level: "debug", protocol: type, why: "no TLS" });
    if (type === "postgresql") this.#rejectPostgresql(socket, head, tlsRequired(type));
    else this.#reject(socket, tlsRequired(type));
  }

  #startTls(tcp: Socket, head: Buffer, tls: ClientTls, afterSslRequest: boolean): void {
    const timer = setTimeout(() => tcp.destroy(), this.#options.detectionMs ?? 10_000); // listener/detection-timeout
    tcp.once("close", () => clearTimeout(timer));
    tcp.unshift(head);
    acceptTls(tcp, tls, afterSslRequest, (secure, allowed) => {
      clearTimeout(timer);
      this.#encrypted.set(tcp, secure);
      this.#connections.alias(secure, tcp);
      throttleEnd(secure);
      this.#detect(tcp, { type: "encrypted", allowed });
    });
  }

  #route(tcp: Socket, head: Buffer, type: Detected): void {
    const socket = this.#encrypted.get(tcp) ?? tcp;
    const serve = type === "tls" || type === "unknown" ? undefined : this.#options[type];
    if (serve !== undefined) {
      this.#unserved.delete(tcp);
      socket.unshift(head);
      serve(socket);
      return;
    }
    this.#options.observer.observe({ type: "client-protocol-rejected", level: "debug", protocol: type });
    if (type === "postgresql") this.#rejectPostgresql(socket, head, NO_SQL);
    else if (type === "tls") this.#reject(socket, TLS_ALERT);
    else socket.destroy();
  }

  /** Declines the client's requests for encryption, and responds to the startup message with an error. */
  #rejectPostgresql(socket: Socket, first: Buffer, rejection: Uint8Array): void {
    let head = first;
    let declined = 0;
    const timer = setTimeout(() => socket.destroy(), this.#options.detectionMs ?? 10_000);
    const cleanUp = (): void => {
      clearTimeout(timer);
      socket.off("data", onData);
      socket.off("end", onEnd);
    };
    const onEnd = (): void => void socket.destroy();
    const step = (): void => {
      for (;;) {
        const next = postgresqlStartup(head, rejection);
        switch (next.type) {
          case "incomplete":
            return;
          case "respond":
            head = head.subarray(next.consumed);
            socket.write(next.response);
            if (++declined <= ENCRYPTION_REQUESTS_MAX) continue;
            cleanUp();
            socket.destroy();
            return;
          case "reject":
            cleanUp();
            this.#reject(socket, next.response);
            return;
          case "close":
            cleanUp();
            socket.destroy();
            return;
        }
      }
    };
    const onData = (chunk: Buffer): void => {
      head = Buffer.concat([head, chunk]);
      step();
    };
    socket.once("close", cleanUp);
    socket.on("data", onData);
    socket.on("end", onEnd);
    socket.resume();
    step();
  }

  /** Sends the error and closes. Keeps reading, or the OS would send a reset and the error could be lost. */
  #reject(socket: Socket, response: Uint8Array): void {
    const timer = setTimeout(() => socket.destroy(), LINGER_MS);
    socket.once("close", () => clearTimeout(timer));
    socket.once("end", () => socket.destroy());
    socket.on("data", () => undefined);
    socket.resume();
    socket.end(response);
  }
}
