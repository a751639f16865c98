/** Decompression and framing errors of one gRPC message. Error messages match grpc-go's, which etcd users know. */

import { gunzipSync } from "node:zlib";
import { unreachable } from "../../base/assert.ts";
import { messageOf } from "../../base/errors.ts";
import { isError } from "../../base/realm.ts";
import { grpcCode } from "../../coordination/grpc-code.ts";
import type { Deframed } from "../../wire/deframer.ts";
import { type ConnectionEnvironment, rejectionOf } from "./call-environment.ts";
import { type GrpcStatus, grpcStatus } from "./status.ts";

export type Encoding = "identity" | "gzip";

export type Decompressed =
  { readonly type: "bytes"; readonly bytes: Uint8Array } | { readonly type: "rejected"; readonly status: GrpcStatus };

/** The uncompressed bytes of a message, at most `messageBytesMax`, or the status that rejects it. */
export function decompressMessage(
  frame: Extract<Deframed, { type: "message" }>,
  encoding: Encoding,
  messageBytesMax: number,
): Decompressed {
  if (!frame.compressed) return { type: "bytes", bytes: frame.bytes };
  if (encoding === "identity") {
    const text = "grpc: compressed flag set with identity or empty encoding";
    return { type: "rejected", status: grpcStatus(grpcCode.internal, text) };
  }
  try {
    return { type: "bytes", bytes: gunzipSync(frame.bytes, { maxOutputLength: messageBytesMax }) };
  } catch (error) {
    const code = isError(error) && "code" in error ? error.code : undefined;
    if (code === "ERR_BUFFER_TOO_LARGE") {
      const text = `grpc: received message after decompression larger than max (over ${messageBytesMax})`;
      return { type: "rejected", status: grpcStatus(grpcCode.resourceExhausted, text) };
    }
    const text = `grpc: failed to decompress the received message: ${messageOf(error)}`;
    return { type: "rejected", status: grpcStatus(grpcCode.internal, text) };
  }
}

/** The status of a framing error. */
export function faultStatus(
  fault: Exclude<Deframed, { type: "message" } | { type: "incomplete" }>,
  connection: ConnectionEnvironment,
): GrpcStatus {
  switch (fault.type) {
    case "too-large":
      return grpcStatus(
        grpcCode.resourceExhausted,
        `grpc: received message larger than max (${fault.declaredBytes} vs. ${connection.server.messageBytesMax})`,
      );
    case "bad-flag":
      return grpcStatus(grpcCode.internal, `grpc: received unexpected payload format ${fault.flag}`);
    case "over-budget":
      return rejectionOf(connection, "pending");
    default:
      return unreachable(fault);
  }
}

/** The encoding that a call declares. undefined: it is not supported. */
export function parseEncoding(header: string | readonly string[] | undefined): Encoding | undefined {
  if (header === undefined || header === "" || header === "identity") return "identity";
  return header === "gzip" ? "gzip" : undefined;
}
