/**
 * Reads the credentials of an HTTP or gRPC request from its headers and its connection.
 * Source  RFC 6750, section 2.1 (`Authorization: Bearer`). etcd's clients send the token in the metadata `token`, and
 *         to the JSON gateway in `Authorization`, without a scheme.
 */
import type { IncomingMessage } from "node:http";
import type { Client } from "../access/authenticator.ts";
import { isForwarded, type TrustedProxies } from "../wire/trusted-proxies.ts";
import { type ConnectionSecurity, securityOf } from "./connection-security.ts";

export type RequestCredentials = Pick<Client, "token" | "isForwarded">;

/** `header` returns a header by its name in lower case. Any other scheme gives a token that is invalid. */
export function credentialsIn(header: (name: string) => string | undefined): RequestCredentials {
  const given = header("token") ?? header("authorization") ?? "";
  return { token: given === "" ? undefined : given.replace(/^bearer +/i, ""), isForwarded: isForwarded(header) };
}

export function clientOf(
  { remoteAddress = "", clientCertificate: certificate, isForeign }: ConnectionSecurity,
  { token, isForwarded }: RequestCredentials,
): Client {
  return { address: remoteAddress, token, certificate, isForwarded, isForeign };
}

export function httpClientOf({ socket, headers }: IncomingMessage, proxies: TrustedProxies | undefined): Client {
  const client = clientOf(
    securityOf(socket),
    credentialsIn((name) => headers[name]?.toString()),
  );
  if (proxies === undefined || !client.isForwarded) return client;
  return { ...client, address: proxies.clientOf(client.address, headers).address };
}
