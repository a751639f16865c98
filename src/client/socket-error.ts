import { isError } from "../base/realm.ts";
import { certificateProblem } from "../host/tls/handshake-error.ts";

/** Returns a short description of a connection error. */
export function reasonOf(error: unknown): string {
  if (!isError(error)) return String(error);
  if ("code" in error) {
    switch (error.code) {
      case "ECONNREFUSED":
        return "connection refused";
      case "ECONNRESET":
        return "connection reset";
      case "ENOTFOUND":
      case "EAI_AGAIN":
        return "the host name does not resolve";
      case "EHOSTUNREACH":
      case "ENETUNREACH":
        return "no route to the host";
      case "ERR_SSL_SSLV3_ALERT_HANDSHAKE_FAILURE":
      case "ERR_SSL_SSL/TLS_ALERT_HANDSHAKE_FAILURE":
      case "EPROTO":
      case "ERR_SSL_WRONG_VERSION_NUMBER":
      case "ERR_SSL_PACKET_LENGTH_TOO_LONG":
        return "the endpoint does not speak TLS; try http:// instead of https://";
      case "HPE_INVALID_CONSTANT":
        return "the endpoint does not speak HTTP/1.1";
      case "ERR_HTTP2_ERROR":
        return "the endpoint does not speak HTTP/2";
    }
    return certificateProblem(error.code) ?? error.message;
  }
  return error.message;
}

/** A node that has failed a TLS handshake is running, so this reason explains more than that of a node that is down. */
export const isAboutTls = (reason: string): boolean => /certificate|TLS/.test(reason);
