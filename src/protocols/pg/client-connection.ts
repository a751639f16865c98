/** Describes the transport of a session, for `pg_stat_activity` and `pg_stat_ssl`. */
import { Socket } from "node:net";
import type { Duplex } from "node:stream";
import type { TLSSocket } from "node:tls";
import type { ClientConnection } from "../../sql/contract/activity.ts";
import { securityOf } from "../connection-security.ts";

export function connectionOf(socket: Duplex): ClientConnection {
  const { isEncrypted, remoteAddress: address } = securityOf(socket);
  const port = socket instanceof Socket ? socket.remotePort : undefined;
  if (!isEncrypted) return { address, port };
  // A socket that has been closed has no cipher.
  const secure = socket as Partial<TLSSocket>;
  return { address, port, tls: { version: secure.getProtocol?.() ?? "", cipher: secure.getCipher?.()?.name ?? "" } };
}
