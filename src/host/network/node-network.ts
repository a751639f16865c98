/** The Network port over TCP, with TLS between nodes. Writes are batched, so Nagle's algorithm is off. */

import { connect, createServer, type Server, type Socket } from "node:net";
import type { SecureContext } from "node:tls";
import { AlthingError } from "../../base/errors.ts";
import type { Connection, DialOptions, Listener, ListenOptions, Network, NodeIdentity } from "../../ports/network.ts";
import { noopObserver, type Observer } from "../../ports/observer.ts";
import { EventLoopIteration } from "../event-loop-iteration.ts";
import { affordableConnections } from "../open-file-limit.ts";
import { nodeOf } from "../tls/certificate.ts";
import { certificateProblem } from "../tls/handshake-error.ts";
import { NodeCertificates } from "../tls/node-certificates.ts";
import { formatAddress, parseAddress } from "./address.ts";
import { type ConnectionOptions, NodeConnection } from "./node-connection.ts";
import { describeError, HANDSHAKE_MS, NOT_A_NODE, PeerAcceptor } from "./peer-tls.ts";

const KEEP_ALIVE_MS = 15_000;
const DIAL_TIMEOUT_MS = 5_000;
const CONNECTIONS_MAX = 1_024;

export interface NodeNetworkOptions extends ConnectionOptions {
  readonly iteration?: EventLoopIteration;
  readonly observer?: Observer;
  /** Those of the node that uses this network. Default: from the user's local CA. */
  readonly certificates?: NodeCertificates | undefined;
  /** Maximum number of connections per listener. Further ones are closed immediately. Default: up to 1,024. */
  readonly connectionsMax?: number;
}

export class NodeNetwork implements Network {
  readonly #iteration: EventLoopIteration;
  readonly #observer: Observer;
  readonly #options: NodeNetworkOptions;
  #certificates: NodeCertificates | undefined;

  constructor(options: NodeNetworkOptions = {}) {
    this.#options = options;
    this.#certificates = options.certificates;
    this.#iteration = options.iteration ?? new EventLoopIteration();
    this.#observer = options.observer ?? noopObserver;
  }

  /** Fails with ADDRESS_IN_USE or CONFIG_INVALID. Closing the listener leaves accepted connections open. */
  async listen(
    address: string,
    onConnection: (connection: Connection) => void,
    { as, onRejected = () => undefined }: ListenOptions = {},
  ): Promise<Listener> {
    const { host, port } = parseAddress(address);
    const acceptor =
      as &&
      new PeerAcceptor({
        certificates: this.#certificatesOf(as),
        observer: this.#observer,
        accepted: (socket, node) => onConnection(this.#connection(socket, node)),
        rejected: onRejected,
      });
    const server = createServer({ noDelay: true, keepAlive: true, keepAliveInitialDelay: KEEP_ALIVE_MS }, (socket) => {
      if (acceptor === undefined) onConnection(this.#connection(socket));
      else acceptor.accept(socket);
    });
    server.maxConnections = this.#options.connectionsMax ?? affordableConnections("peers", CONNECTIONS_MAX);
    server.on("drop", () => {
      this.#observer.observe({ type: "connection-dropped", level: "warn", address, limit: server.maxConnections });
    });
    await new Promise<void>((resolve, reject) => {
      server.once("error", (error: NodeJS.ErrnoException) => reject(listenError(address, error)));
      server.listen({ host, port }, resolve);
    });
    server.removeAllListeners("error");
    server.on("error", (error: NodeJS.ErrnoException) => {
      this.#observer.observe({ type: "accept-failed", level: "warn", address, why: error.code ?? error.message });
    });
    return {
      address: formatAddress({ host, port: boundPort(server, port) }),
      // The port is free again when this resolves.
      close: async () => {
        server.close(); // its callback would wait for every connection
        acceptor?.close();
        await new Promise<void>((resolve) => setImmediate(resolve));
      },
    };
  }

  /**
   * Fails with the signal's reason, or with UNREACHABLE. `timeoutMs` (default 5 s) limits the TCP connect, and the TLS
   * handshake has a limit of its own.
   */
  async dial(address: string, options: DialOptions = {}): Promise<Connection> {
    const { host, port } = parseAddress(address);
    const { as, onRejected, signal, timeoutMs = DIAL_TIMEOUT_MS } = options;
    signal?.throwIfAborted();
    const socket = connect({ host, port, noDelay: true, keepAlive: true, keepAliveInitialDelay: KEEP_ALIVE_MS });
    await established(socket, "connect", { address, timeoutMs, signal });
    if (as === undefined) return this.#connection(socket);
    const { remoteAddress } = socket;
    const reject = (why: string): AlthingError => {
      socket.destroy();
      onRejected?.(why, remoteAddress);
      return unreachable(address, why);
    };
    let secureContext: SecureContext;
    try {
      secureContext = this.#certificatesOf(as).peerContext();
    } catch (error) {
      throw error instanceof AlthingError ? reject(describeError(error)) : error;
    }
    const tls = process.getBuiltinModule("node:tls"); // loaded on first use
    // Explicit, so that NODE_TLS_REJECT_UNAUTHORIZED cannot turn it off. See `peer-tls.ts` for the host name.
    const secure = tls.connect({
      socket,
      secureContext,
      rejectUnauthorized: true,
      checkServerIdentity: () => undefined,
    });
    await established(secure, "secureConnect", { address, timeoutMs: HANDSHAKE_MS, signal }).catch((error: unknown) => {
      const problem = certificateProblem(secure.authorizationError);
      throw problem === undefined ? error : reject(`the peer at ${address} was rejected: ${problem}`);
    });
    const certificate = secure.getPeerX509Certificate();
    const node = certificate && nodeOf(certificate);
    if (node === undefined) throw reject(`the peer at ${address} was rejected: ${NOT_A_NODE}`);
    return this.#connection(secure, node);
  }

  #certificatesOf(node: NodeIdentity): NodeCertificates {
    return (this.#certificates ??= new NodeCertificates(node, { observer: this.#observer }));
  }

  #connection(socket: Socket, certified?: NodeIdentity): NodeConnection {
    return new NodeConnection(
      socket,
      { iteration: this.#iteration, observer: this.#observer, certified },
      this.#options,
    );
  }
}

const unreachable = (address: string, detail: string, cause?: unknown): AlthingError =>
  new AlthingError("UNREACHABLE", `Cannot reach ${address}: ${detail}`, { details: { address }, cause });

/** Waits for `event`. Destroys the socket if it fails. */
function established(
  socket: Socket,
  event: "connect" | "secureConnect",
  {
    address,
    timeoutMs,
    signal,
  }: { readonly address: string; readonly timeoutMs: number; readonly signal: AbortSignal | undefined },
): Promise<void> {
  return new Promise((resolve, reject) => {
    const deadline = setTimeout(() => fail(unreachable(address, `no response within ${timeoutMs} ms`)), timeoutMs);
    const onAbort = (): void => fail(signal?.reason);
    const settle = (): void => {
      clearTimeout(deadline);
      signal?.removeEventListener("abort", onAbort);
    };
    const fail = (reason: unknown): void => {
      settle();
      socket.destroy();
      reject(reason);
    };
    signal?.addEventListener("abort", onAbort, { once: true });
    // This listener stays, because Node.js leaves a TLS socket open after a corrupt record.
    socket.on("error", (error: NodeJS.ErrnoException) => fail(unreachable(address, dialFailure(error), error)));
    socket.once(event, () => {
      settle();
      resolve();
    });
  });
}

function boundPort(server: Server, requested: number): number {
  const bound = server.address();
  return typeof bound === "object" && bound !== null ? bound.port : requested;
}

const listenFailures: Readonly<Record<string, string>> = {
  EADDRINUSE: "the port is in use by another program; stop it or choose another port",
  EACCES: "ports under 1024 need a privilege; choose a higher one",
  EADDRNOTAVAIL: "no network interface of this machine has the address",
  ENOTFOUND: "the host name does not resolve",
  EAI_AGAIN: "the host name does not resolve",
};

function listenError(address: string, cause: NodeJS.ErrnoException): AlthingError {
  const code = cause.code === "EADDRINUSE" ? "ADDRESS_IN_USE" : "CONFIG_INVALID";
  const detail = listenFailures[cause.code ?? ""] ?? cause.message;
  return new AlthingError(code, `Cannot listen on ${address}: ${detail}`, {
    details: { address, errno: cause.code },
    cause,
  });
}

const dialFailures: Readonly<Record<string, string>> = {
  ECONNREFUSED: "connection refused",
  ENOTFOUND: "the host name does not resolve",
  EAI_AGAIN: "the host name does not resolve",
  EHOSTUNREACH: "there is no route",
  ENETUNREACH: "there is no route",
  ECONNRESET: "the connection was reset",
};

function dialFailure({ code, message }: NodeJS.ErrnoException): string {
  return code === undefined ? message : (dialFailures[code] ?? code);
}
