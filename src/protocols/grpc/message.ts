/** Framing and compression of one gRPC message. Error messages match grpc-go's, which etcd users know. */

import { gunzipSync } from "node:zlib";
import { assert, unreachable } from "../../base/assert.ts";
import { messageOf } from "../../base/errors.ts";
import { isError } from "../../base/realm.ts";
import { grpcCode } from "../../coordination/grpc-code.ts";
import { type ConnectionEnvironment, rejectionOf } from "./call-environment.ts";
import type { Deframed } from "./deframer.ts";
import { FRAME_HEADROOM } from "./method.ts";
import { type GrpcStatus, grpcStatus } from "./status.ts";

export type Encoding = "identity" | "gzip";

export type Decompressed =
  | { readonly type: "bytes"; readonly bytes: Uint8Array }
  | { readonly type: "rejected"; readonly status: GrpcStatus };

/** One message with its gRPC prefix, uncompressed. */
export function frameMessage(message: Uint8Array): Uint8Array {
  const framed = Buffer.allocUnsafe(FRAME_HEADROOM + message.length);
  framed.set(message, FRAME_HEADROOM);
  return frameInPlace(framed);
}

/**
 * Writes the prefix into the headroom in front of a message. `moreBytes` more bytes of the message are sent separately.
 */
export function frameInPlace(framed: Uint8Array, moreBytes = 0): Uint8Array {
  const length = framed.length - FRAME_HEADROOM + moreBytes;
  assert(length >= 0, "a framed message has headroom", { length });
  framed[0] = 0;
  framed[1] = length >>> 24;
  framed[2] = length >>> 16;
  framed[3] = length >>> 8;
  framed[4] = length;
  return framed;
}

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
