/** What the gRPC server and client share: the prefix of a message, and our additions to statuses. */
import { assert } from "../base/assert.ts";

/** Free bytes in front of a message for `replyFramed` and `sendFramed`. The transport writes its own prefix there. */
export const FRAME_HEADROOM = 5;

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

/** The trailer with the cause of a status. */
export const DETAIL_FIELD = "althing-detail";

/** Not etcd's text, because its removed members stop. With UNAVAILABLE, etcd's clients try another endpoint. */
export const REMOVED_TEXT = "etcdserver: this node was removed from the cluster";
