/**
 * Finds the method for the head of a request, or the reason to reject it. The result depends only on the head and the
 * services, so a connection can cache it for the next identical head.
 * Source  gRPC over HTTP/2, "Requests"; the error messages are those of grpc-go.
 */

import { grpcCode } from "../../coordination/grpc-code.ts";
import { type WireField, wireField } from "../http2/hpack-encoder.ts";
import type { RequestHead } from "../http2/request-head.ts";
import { credentialsIn } from "../request-credentials.ts";
import { parseEncoding } from "./message.ts";
import type { Method } from "./method.ts";
import { responseHeaders, statusTrailers } from "./response-headers.ts";
import type { Router } from "./route.ts";
import { type GrpcStatus, grpcStatus } from "./status.ts";
import { parseGrpcTimeout } from "./timeout.ts";
import type { RpcRequest } from "./unary-rpc.ts";

export type PreparedCall =
  | { readonly type: "call"; readonly method: Method; readonly request: RpcRequest }
  /** `text` is a human-readable body, if the request is not gRPC. */
  | { readonly type: "rejected"; readonly headers: readonly WireField[]; readonly text: string | undefined };

export function prepareCall(router: Router, head: RequestHead): PreparedCall {
  const contentType = grpcContentType(head.fields.get("content-type"));
  if (contentType === undefined) return WRONG_TYPE;
  if (head.method !== "POST") return WRONG_METHOD;
  const headers = responseHeaders(contentType);
  const reject = (status: GrpcStatus, more: readonly WireField[] = []): PreparedCall => ({
    type: "rejected",
    headers: [...headers, ...statusTrailers(status), ...more],
    text: undefined,
  });

  const route = router.find(head.path);
  if (route.type === "missing") return reject(route.status);
  const encodingText = head.fields.get("grpc-encoding");
  const encoding = parseEncoding(encodingText);
  if (encoding === undefined) {
    const text = `grpc: Decompressor is not installed for grpc-encoding "${encodingText ?? ""}"`;
    return reject(grpcStatus(grpcCode.unimplemented, text), [wireField("grpc-accept-encoding", "gzip")]);
  }
  const timeoutText = head.fields.get("grpc-timeout");
  const timeoutMs = timeoutText === undefined ? undefined : parseGrpcTimeout(timeoutText);
  if (timeoutText !== undefined && timeoutMs === undefined) {
    return reject(grpcStatus(grpcCode.internal, `malformed grpc-timeout: "${timeoutText}"`));
  }
  if (timeoutMs === 0) return reject(grpcStatus(grpcCode.deadlineExceeded, "context deadline exceeded"));
  const needsLeader = head.fields.get("hasleader") === "true";
  const credentials = credentialsIn((name) => head.fields.get(name));
  return {
    type: "call",
    method: route.method,
    request: { path: head.path, headers, encoding, timeoutMs, needsLeader, credentials },
  };
}

/** The response echoes the content type, and all its headers must fit into one frame. */
const CONTENT_TYPE_BYTES_MAX = 256;

/** The content type of the response. undefined: the request is not gRPC. */
function grpcContentType(field: string | undefined): string | undefined {
  if (field === "application/grpc") return field;
  if (field === undefined || field.length > CONTENT_TYPE_BYTES_MAX) return undefined;
  if (field.startsWith("application/grpc+")) return field;
  return field.startsWith("application/grpc;") ? "application/grpc" : undefined;
}

/** gRPC requires 415 for other content types. */
const PLAIN_TEXT = wireField("content-type", "text/plain; charset=utf-8");
const WRONG_TYPE: PreparedCall = {
  type: "rejected",
  headers: [wireField(":status", "415"), PLAIN_TEXT],
  text: "Cannot serve this content type: HTTP/2 on this port carries gRPC (application/grpc); JSON is on HTTP/1.1\n",
};
const WRONG_METHOD: PreparedCall = {
  type: "rejected",
  headers: [wireField(":status", "405"), PLAIN_TEXT, wireField("allow", "POST")],
  text: "Cannot serve this method: gRPC calls are POST\n",
};
