/**
 * The server's side of TLS handshakes on sockets that were accepted elsewhere.
 *
 * tls/verified-or-closed. A connection whose client certificate fails verification is closed, and its data is
 *     discarded. It never continues as an anonymous one.
 * tls/handshakes-yield. A handshake costs a millisecond or more of CPU time, so only a few start in each event-loop
 *     iteration. A flood of them then delays no heartbeat.
 */
import type { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import type { Server, TLSSocket, TlsOptions } from "node:tls";
import { certificateProblem } from "./handshake-error.ts";

export interface HandshakeListener {
  /** `certificate` is verified. Undefined: the client sent none. */
  established(socket: TLSSocket, certificate: X509Certificate | undefined): void;
  /** The certificate failed verification. Returns the last bytes to send. Any other failure only closes the socket. */
  rejected(why: string, alpn: TLSSocket["alpnProtocol"]): Uint8Array | undefined;
}

const HANDSHAKES_PER_ITERATION = 8;

export class TlsAcceptor {
  /** Only a `tls.Server` verifies client certificates; a standalone `TLSSocket` does not. It never listens. */
  readonly #server: Server;
  /** By `endpointsOf`, because Node.js does not expose the socket that a `TLSSocket` wraps. */
  readonly #pending = new Map<string, HandshakeListener>();
  readonly #queue: Socket[] = [];
  #startedInIteration = 0;

  /** Throws the errors of OpenSSL for an unusable key or certificate. */
  constructor(options: TlsOptions) {
    const tls = process.getBuiltinModule("node:tls"); // loaded on first use
    // `#onHandshake` rejects instead of Node.js, which reports no reason and cannot make a certificate optional.
    this.#server = tls.createServer({ ...options, requestCert: true, rejectUnauthorized: false });
    this.#server.on("secureConnection", (socket) => this.#onHandshake(socket));
    this.#server.on("tlsClientError", (_, socket) => socket.destroy());
  }

  /**
   * Bytes that were read from `socket` must have been pushed back. Closing either socket closes the other.
   * The caller closes the socket if it is not established in time.
   */
  accept(socket: Socket, listener: HandshakeListener): void {
    const key = endpointsOf(socket);
    this.#pending.set(key, listener);
    socket.once("close", () => {
      if (this.#pending.get(key) === listener) this.#pending.delete(key);
    });
    this.#queue.push(socket);
    this.#startSome();
  }

  /** tls/handshakes-yield */
  #startSome(): void {
    while (this.#startedInIteration < HANDSHAKES_PER_ITERATION) {
      const socket = this.#queue.shift();
      if (socket === undefined) return;
      if (socket.destroyed) continue;
      if (this.#startedInIteration++ === 0) {
        setImmediate(() => {
          this.#startedInIteration = 0;
          this.#startSome();
        });
      }
      this.#server.emit("connection", socket);
    }
  }

  #onHandshake(socket: TLSSocket): void {
    socket.on("error", () => socket.destroy()); // Node.js leaves the socket open after a corrupt record
    socket.disableRenegotiation(); // in TLS 1.2 it could replace the certificate
    const key = endpointsOf(socket);
    const listener = this.#pending.get(key);
    this.#pending.delete(key);
    if (listener === undefined) return void socket.destroy();
    const certificate = socket.getPeerX509Certificate();
    // tls/verified-or-closed
    if (certificate !== undefined && !socket.authorized) {
      const code = String(socket.authorizationError);
      const why = certificateProblem(code) ?? `its certificate failed verification (${code})`;
      const response = listener.rejected(why, socket.alpnProtocol);
      if (response === undefined) return void socket.destroy();
      return void socket.end(response).resume(); // unread bytes would cause a reset, and the response would be lost
    }
    listener.established(socket, certificate);
  }
}

const endpointsOf = ({ remoteAddress, remotePort, localAddress, localPort }: Socket): string =>
  `${remoteAddress} ${remotePort} ${localAddress} ${localPort}`;
