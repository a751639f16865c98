/** Describes the transport of a session, for `pg_stat_activity` and `pg_stat_ssl`. */
import { Socket } from "node:net";
import type { Duplex } from "node:stream";
import type { TLSSocket } from "node:tls";
import type { ClientConnection } from "../../sql/contract/activity.ts";
import { securityOf } from "../connection-security.ts";

export function connectionOf(socket: Duplex): ClientConnection {
  const { isEncrypted, remoteAddress: address } = securityOf(socket);
  const tcp = socket instanceof Socket ? socket : undefined;
  const plain = { address, port: tcp?.remotePort, server: tcp && { address: tcp.localAddress, port: tcp.localPort } };
  if (!isEncrypted) return plain;
  // A socket that has been closed has no cipher.
  const secure = socket as Partial<TLSSocket>;
  return { ...plain, tls: { version: secure.getProtocol?.() ?? "", cipher: secure.getCipher?.()?.name ?? "" } };
}
