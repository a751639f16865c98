/**
 * The headers and trailers of a response. Constant ones are built only once.
 * Source  gRPC over HTTP/2, "Responses" (Trailers-Only, Trailers).
 */

import { DETAIL_FIELD } from "../../wire/grpc.ts";
import { OK_STATUS, type WireField, wireField } from "../http2/hpack-encoder.ts";
import { encodeGrpcMessage, type GrpcStatus } from "./status.ts";

const PLAIN = "application/grpc";
const PLAIN_HEADERS: readonly WireField[] = [OK_STATUS, wireField("content-type", PLAIN, true)];
const STATUS_FIELDS: readonly WireField[] = Array.from({ length: 17 }, (_, code) =>
  wireField("grpc-status", String(code), true),
);
/** A longer message is truncated, because all trailers must fit into one frame. */
const MESSAGE_BYTES_MAX = 8 * 1024;

export const OK_TRAILERS: readonly WireField[] = STATUS_FIELDS.slice(0, 1);

/** The headers before the first message. `contentType` is the request's, because the response echoes its subtype. */
export function responseHeaders(contentType: string): readonly WireField[] {
  return contentType === PLAIN ? PLAIN_HEADERS : [OK_STATUS, wireField("content-type", contentType)];
}

export function statusTrailers(status: GrpcStatus): readonly WireField[] {
  if (status.code === 0) return OK_TRAILERS;
  const code = STATUS_FIELDS[status.code] ?? wireField("grpc-status", String(status.code));
  const trailers = [code, wireField("grpc-message", shortMessage(status.message))];
  if (status.detail !== undefined) trailers.push(wireField(DETAIL_FIELD, shortMessage(status.detail)));
  return trailers;
}

/** Percent-encoded, and not cut inside an escape or a character. */
function shortMessage(message: string): string {
  const text = encodeGrpcMessage(message);
  if (text.length <= MESSAGE_BYTES_MAX) return text;
  return text.slice(0, MESSAGE_BYTES_MAX).replace(/(?:%[C-F].(?:%[89AB].){0,3})?(?:%.?)?$/, "");
}
