/**
 * TLS 1.3 with mutual authentication on the connections between nodes (design/security.md#certificates).
 *
 * peer-tls/node-certificate-required. A connection reaches the node only if the other end has a certificate that the
 *     cluster's CA has signed and that names a node. A user's certificate has the same CA, and is rejected.
 *
 * Host names are not verified: `group/peers/handshake.ts` compares the certificate with the node's id, which stays the
 * same when the node moves.
 */
import type { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import { AlthingError } from "../../base/errors.ts";
import type { NodeIdentity } from "../../ports/network.ts";
import type { Observer } from "../../ports/observer.ts";
import { nodeOf } from "../tls/certificate.ts";
import type { NodeCertificates } from "../tls/node-certificates.ts";
import { UnauthenticatedConnections } from "./unauthenticated-connections.ts";
import { wrongPortResponse } from "./wrong-port.ts";

export const HANDSHAKE_MS = 2_000;
export const NOT_A_NODE = "its certificate names no node; issue one with `althing cert issue --id ID --alt-names HOST`";
/** The type of a TLS handshake record. */
const HANDSHAKE_RECORD = 0x16;

export interface PeerAcceptorOptions {
  readonly certificates: NodeCertificates;
  readonly observer: Observer;
  readonly accepted: (socket: Socket, node: NodeIdentity) => void;
  /** As in `ListenOptions`. */
  readonly rejected: (why: string, address?: string) => void;
}

/** The handshakes on one listener. */
export class PeerAcceptor {
  readonly #options: PeerAcceptorOptions;
  readonly #pending = new UnauthenticatedConnections<Socket>();

  constructor(options: PeerAcceptorOptions) {
    this.#options = options;
  }

  accept(socket: Socket): void {
    this.#pending.add(socket)?.destroy(); // handshake/evict-oldest-silent
    const timer = setTimeout(() => socket.destroy(), HANDSHAKE_MS);
    const settled = (): void => {
      clearTimeout(timer);
      this.#pending.remove(socket);
    };
    socket.on("error", () => undefined).once("close", settled);
    socket.once("readable", () => {
      const head = socket.read() as Buffer | null; // the socket has no encoding
      if (head?.[0] !== HANDSHAKE_RECORD) return this.#rejectPlaintext(socket, head);
      this.#pending.markActive(socket);
      socket.unshift(head);
      this.#handshake(socket, settled);
    });
  }

  /** Closes the connections whose handshake is not complete. */
  close(): void {
    for (const socket of this.#pending) socket.destroy();
  }

  #handshake(socket: Socket, settled: () => void): void {
    const { certificates, accepted, rejected } = this.#options;
    const from = socket.remoteAddress;
    const reject = (why: string): undefined => {
      rejected(`a peer at ${from} was rejected: ${why}`, from);
    };
    const established = (secure: Socket, certificate: X509Certificate | undefined): void => {
      const node = certificate && nodeOf(certificate);
      // peer-tls/node-certificate-required
      if (node === undefined) {
        if (certificate === undefined) this.#observe(socket, "it sent no certificate");
        else reject(NOT_A_NODE);
        return void secure.destroy();
      }
      settled();
      accepted(secure, node);
    };
    try {
      certificates.peerAcceptor().accept(socket, { established, rejected: reject });
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error;
      rejected(describeError(error));
      socket.destroy();
    }
  }

  #rejectPlaintext(socket: Socket, head: Buffer | null): void {
    if (head === null) return void socket.destroy(); // a health check that only connects
    const response = wrongPortResponse(head);
    this.#observe(socket, response === undefined ? "it does not speak TLS" : "a client connected to the peer port");
    if (response === undefined) socket.destroy();
    else socket.end(response).resume(); // unread bytes would cause a reset, and the response would be lost
  }

  #observe({ remoteAddress, remotePort }: Socket, why: string): void {
    const peer = `${remoteAddress ?? "?"}:${remotePort ?? 0}`;
    this.#options.observer.observe({ type: "connection-rejected", level: "info", peer, why });
  }
}

/** This node's own certificate is unusable. */
export const describeError = ({ message, details }: AlthingError): string => `${message}; ${String(details["next"])}`;
