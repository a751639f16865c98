/**
 * Rejects clients in their own protocols. So a client that connects to the wrong port, or without the required TLS,
 * reports the real cause, not a broken connection.
 * Source  PostgreSQL protocol 3.0, "Message Formats" (SSLRequest, GSSENCRequest, CancelRequest, ErrorResponse);
 *         RFC 8446 section 6 (alert protocol).
 */
import { http2Rejection } from "../host/network/wrong-port.ts";

const SSL_REQUEST = 80_877_103;
const GSS_REQUEST = 80_877_104;
const CANCEL_REQUEST = 80_877_102;
/** PostgreSQL has the same limit for a start-up packet. */
const STARTUP_BYTES_MAX = 10_000;

/** A fatal `handshake_failure` alert in a TLS 1.2 record, which every version of TLS reads. */
export const TLS_ALERT: Uint8Array = Uint8Array.from([0x15, 0x03, 0x03, 0x00, 0x02, 0x02, 0x28]);

export type StartupStep =
  | { readonly type: "incomplete" }
  /** Send `response`; the client will send more. The first `consumed` bytes are processed. */
  | { readonly type: "respond"; readonly response: Uint8Array; readonly consumed: number }
  | { readonly type: "reject"; readonly response: Uint8Array }
  /** Close without a response, as the protocol requires. */
  | { readonly type: "close" };

/** The responses to PostgreSQL's requests for encryption. */
export const YES: Uint8Array = Uint8Array.from([0x53]);
export const NO: Uint8Array = Uint8Array.from([0x4e]);

export const NO_SQL: Uint8Array = postgresqlError("0A000", "this node does not serve SQL");

export type ClientProtocol = "http1" | "http2" | "postgresql";

/** The last message to a client that may not connect as it did. `reason` is in ASCII. */
export function rejectionIn(protocol: ClientProtocol, reason: string): Uint8Array {
  if (protocol === "postgresql") return postgresqlError("28000", reason);
  if (protocol === "http2") return http2Rejection(reason);
  const body = JSON.stringify({ error: { code: "ACCESS_DENIED", message: `Cannot serve the request: ${reason}` } });
  const fields = `Connection: close\r\nContent-Type: application/json\r\nContent-Length: ${body.length}`;
  return Buffer.from(`HTTP/1.1 403 Forbidden\r\n${fields}\r\n\r\n${body}`);
}

export function tlsRequired(protocol: ClientProtocol): Uint8Array {
  const how = protocol === "postgresql" ? "sslmode=verify-full" : "an https:// endpoint";
  return rejectionIn(protocol, `this node requires TLS; use ${how} and the cluster's ca.crt`);
}

/** The kind of the first packet of a PostgreSQL client, of which `head` has at least 8 bytes. */
export function postgresqlRequest(head: Buffer): "ssl" | "gss" | "cancel" | "startup" {
  const code = head.readUInt32BE(4);
  if (code === CANCEL_REQUEST) return "cancel";
  if (head.readUInt32BE(0) !== 8) return "startup";
  return code === SSL_REQUEST ? "ssl" : code === GSS_REQUEST ? "gss" : "startup";
}

/** The next step with the start-up bytes that a PostgreSQL client has sent so far. */
export function postgresqlStartup(head: Uint8Array, rejection: Uint8Array = NO_SQL): StartupStep {
  if (head.length < 8) return { type: "incomplete" };
  const view = new DataView(head.buffer, head.byteOffset, head.byteLength);
  const length = view.getUint32(0);
  const code = view.getUint32(4);
  if (length < 8 || length > STARTUP_BYTES_MAX) return { type: "close" };
  if (code === SSL_REQUEST || code === GSS_REQUEST) {
    return length === 8 ? { type: "respond", response: NO, consumed: 8 } : { type: "close" };
  }
  if (code === CANCEL_REQUEST) return { type: "close" };
  if (head.length < length) return { type: "incomplete" };
  return { type: "reject", response: rejection };
}

/** An ErrorResponse of severity FATAL. */
function postgresqlError(sqlState: string, message: string): Uint8Array {
  const fields = `SFATAL\0VFATAL\0C${sqlState}\0M${message}\0\0`;
  const response = Buffer.alloc(5 + Buffer.byteLength(fields));
  response.write("E", 0, "latin1");
  response.writeUInt32BE(response.length - 1, 1);
  response.write(fields, 5, "utf8");
  return response;
}
