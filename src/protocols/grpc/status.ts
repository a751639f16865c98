/**
 * The status of a call, and the header field that carries its message.
 * Source  gRPC over HTTP/2, "Responses" (Status, Status-Message).
 */
import { type GrpcCode, grpcCode } from "../../coordination/grpc-code.ts";

/** How a call ended. `message` is plain text; `encodeGrpcMessage` encodes it for the header field. */
export interface GrpcStatus {
  readonly code: GrpcCode;
  readonly message: string;
  /** The human-readable cause. It is a separate field, because etcd's clients compare `message` exactly. */
  readonly detail?: string;
}

export const OK: GrpcStatus = { code: grpcCode.ok, message: "" };

export function grpcStatus(code: GrpcCode, message: string): GrpcStatus {
  return { code, message };
}

/** A rejection of `base/ledger.ts`, with the text that etcd's clients know. */
export function overBudget(detail: string): GrpcStatus {
  return { code: grpcCode.resourceExhausted, message: "etcdserver: too many requests", detail };
}

const plain = /^[\x20-\x24\x26-\x7e]*$/;

/** Status-Message: printable ASCII except `%` is sent as it is, and every other byte of the UTF-8 text as `%XX`. */
export function encodeGrpcMessage(text: string): string {
  if (plain.test(text)) return text;
  let out = "";
  for (const byte of new TextEncoder().encode(text)) {
    out +=
      byte >= 0x20 && byte <= 0x7e && byte !== 0x25
        ? String.fromCharCode(byte)
        : `%${byte.toString(16).toUpperCase().padStart(2, "0")}`;
  }
  return out;
}
