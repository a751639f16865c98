/**
 * The resources that the protocols of the public port charge to their clients (`base/ledger.ts`).
 * Leaves  connections to `client-connections.ts`, and SQL's resources to `sql/budget/`.
 *
 * client-budget/small-always-passes. A small request or response is never rejected for lack of memory, and neither are
 *     the first streams of a connection. The limit on connections bounds them. So a client can log in, and an
 *     administrator can act, whatever other clients at the same address hold.
 */

import type { Ledger, Resource } from "../base/ledger.ts";
import type { ThreadTime } from "../base/thread-time.ts";
import type { Limits } from "../config/limits.ts";
import { memoryBudget } from "../host/memory-budget.ts";

/** client-budget/small-always-passes */
export const SMALL_REQUEST_BYTES: number = 16 * 1024;
export const SMALL_RESPONSE_BYTES: number = 64 * 1024;
export const FIRST_STREAMS = 4;

/** What a client can keep in memory by stalling: the read-ahead of a download, and the open blob of an upload. */
export const DOWNLOAD_BYTES_MAX: number = 4 * 1024 * 1024;
export const UPLOAD_BYTES_MAX: number = 8 * 1024 * 1024;

export interface ClientBudget {
  /** Bytes of requests that are being received, or that wait for their user's turn on the main thread. */
  readonly pending: Resource;
  /** Bytes of HTTP requests that are executing, perhaps waiting for a lock, and of responses that are cached. */
  readonly running: Resource;
  /** Bytes of responses that clients have not read. They are charged once they are built. */
  readonly unread: Resource;
  /** Bytes that uploads and downloads of files buffer. */
  readonly transfers: Resource;
  /** Open gRPC calls. */
  readonly streams: Resource;
  readonly time: ThreadTime;
}

export function clientBudget(
  ledger: Ledger,
  limits: Pick<Limits, "pendingBytesMax" | "unreadBytesMax" | "streamsMax" | "memoryBytesMax">,
): ClientBudget {
  const { partBytesMax, heapBytes } = memoryBudget(limits.memoryBytesMax);
  return {
    pending: ledger.resource({
      name: "pending_request_bytes",
      unit: "bytes of unfinished requests",
      max: limits.pendingBytesMax,
      setting: "limits.pendingBytesMax",
      next: "send fewer large requests at a time",
    }),
    running: ledger.resource({
      name: "running_request_bytes",
      unit: "bytes of running requests",
      max: Math.floor(heapBytes / 4),
      setting: "a quarter of the heap, see limits.memoryBytesMax",
      next: "send fewer large requests at a time",
    }),
    unread: ledger.resource({
      name: "unread_response_bytes",
      unit: "bytes of unread responses",
      max: limits.unreadBytesMax,
      setting: "limits.unreadBytesMax",
      next: "read them, or request less at a time",
    }),
    transfers: ledger.resource({
      name: "file_transfer_bytes",
      unit: "bytes in uploads and downloads",
      max: partBytesMax,
      setting: "half of limits.memoryBytesMax",
      next: "transfer fewer files at a time",
      anonymousMax: partBytesMax / 2, // a public bucket may serve little else
    }),
    streams: ledger.resource({
      name: "grpc_streams",
      unit: "open gRPC calls",
      max: limits.streamsMax,
      setting: "limits.streamsMax",
      next: "retry when some have ended",
    }),
    time: ledger.time,
  };
}
