/**
 * TLS on the public port (design/security.md#certificates). After the handshake, the listener detects the protocol
 * again inside it.
 * Source  RFC 7301 (ALPN); PostgreSQL's documentation, "SSL Session Encryption" (SSLRequest and direct TLS).
 *
 * client-tls/protocol-as-negotiated. Inside TLS a client must speak the protocol that it has negotiated. So an attacker
 *     cannot redirect the connection of one protocol to the server of another (Brinkmann et al. 2021, ALPACA).
 * client-tls/nodes-are-not-users. The certificate of a node identifies no user, whatever its common name is.
 */
import type { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import { AlthingError } from "../base/errors.ts";
import { BACKDATE_MS, commonNameOf, expiryOf, nodeOf } from "../host/tls/certificate.ts";
import type { NodeCertificates } from "../host/tls/node-certificates.ts";
import { type ClientCertificate, recordSecurity, securityOf } from "./connection-security.ts";
import { type ClientProtocol, rejectionIn } from "./unsupported-protocol.ts";

export interface ClientTls {
  readonly certificates: Pick<NodeCertificates, "publicTls">;
  /** Called when a connection is closed because of a certificate. */
  readonly onRejected: (why: string, address: string | undefined) => void;
}

const byAlpn: Readonly<Record<string, ClientProtocol>> = {
  postgresql: "postgresql",
  "http/1.1": "http1",
  "http/1.0": "http1",
  h2: "http2",
};

/**
 * Runs the handshake on a socket whose first bytes were pushed back, and closes it if that fails. `afterSslRequest`:
 * the client has asked for TLS in PostgreSQL's protocol.
 */
export function acceptTls(
  socket: Socket,
  { certificates, onRejected }: ClientTls,
  afterSslRequest: boolean,
  onSecure: (secure: Socket, allowed: readonly ClientProtocol[]) => void,
): void {
  const { remoteAddress, isForeign } = securityOf(socket);
  try {
    const { acceptor, channelBinding } = certificates.publicTls();
    acceptor.accept(socket, {
      rejected(why, alpn) {
        onRejected(why, remoteAddress);
        const protocol = byAlpn[String(alpn)] ?? (afterSslRequest ? "postgresql" : "http1");
        return rejectionIn(protocol, `this client was rejected: ${why}`);
      },
      established(secure, certificate) {
        const clientCertificate = certificate && clientOf(certificate);
        recordSecurity(secure, { isEncrypted: true, remoteAddress, isForeign, clientCertificate, channelBinding });
        // client-tls/protocol-as-negotiated
        const negotiated = byAlpn[String(secure.alpnProtocol)];
        const withoutAlpn: readonly ClientProtocol[] = afterSslRequest ? ["postgresql"] : ["http1", "http2"];
        if (afterSslRequest && negotiated !== undefined && negotiated !== "postgresql") secure.destroy();
        else onSecure(secure, negotiated === undefined ? withoutAlpn : [negotiated]);
      },
    });
  } catch (error) {
    if (!(error instanceof AlthingError)) throw error;
    onRejected(error.message, remoteAddress);
    socket.destroy();
  }
}

function clientOf(certificate: X509Certificate): ClientCertificate | undefined {
  const commonName = commonNameOf(certificate);
  if (commonName === undefined || nodeOf(certificate) !== undefined) return undefined; // client-tls/nodes-are-not-users
  return {
    commonName,
    expiresAtMs: expiryOf(certificate),
    issuedAtMs: Date.parse(certificate.validFrom) + BACKDATE_MS,
  };
}
