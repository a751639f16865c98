/** What the transport has established about a client connection. Authentication turns it into a principal. */
import type { Duplex } from "node:stream";

export interface ConnectionSecurity {
  readonly isEncrypted: boolean;
  /** The IP address of the client. Undefined: an in-process connection, or one that is already closed. */
  readonly remoteAddress: string | undefined;
  /** See `Client.isForeign`. */
  readonly isForeign?: boolean | undefined;
  /** Undefined: the client sent none. A connection with a certificate that fails verification is never served. */
  readonly clientCertificate: ClientCertificate | undefined;
  /** The `tls-server-end-point` data (RFC 5929, section 4). Undefined: no TLS, or the certificate defines no hash. */
  readonly channelBinding: Uint8Array | undefined;
}

export interface ClientCertificate {
  /** The subject's common name, which is the user name, as in etcd and PostgreSQL. */
  readonly commonName: string;
  /** The end of its validity, in milliseconds since 1970. */
  readonly expiresAtMs: number;
  /** Not before the real time of issue, rounded down to a second. */
  readonly issuedAtMs?: number;
}

const encrypted = new WeakMap<Duplex, ConnectionSecurity>();
const foreign = new WeakSet<Duplex>();

/** `socket` is the one that the listener passed to a protocol server; for `node:http`, `request.socket`. */
export function securityOf(socket: Duplex & { readonly remoteAddress?: string | undefined }): ConnectionSecurity {
  const { remoteAddress } = socket;
  return (
    encrypted.get(socket) ?? {
      isEncrypted: false,
      remoteAddress,
      isForeign: foreign.has(socket),
      clientCertificate: undefined,
      channelBinding: undefined,
    }
  );
}

/** Called by the listener after a TLS handshake. */
export function recordSecurity(socket: Duplex, security: ConnectionSecurity): void {
  encrypted.set(socket, security);
}

/** Called by the listener before it reads from the connection. */
export function recordForeign(socket: Duplex): void {
  foreign.add(socket);
}
