/**
 * The status of a call whose handler threw an error. A failed assertion is a bug, so it is rethrown and stops the node.
 * The details of any other error go to the Observer, and the client gets "internal error".
 */
import { AssertionError } from "../../base/assert.ts";
import { grpcCode } from "../../coordination/grpc-code.ts";
import type { Observer } from "../../ports/observer.ts";
import { type GrpcStatus, grpcStatus } from "./status.ts";

export function handlerFailure(observer: Observer, path: string, error: unknown): GrpcStatus {
  if (error instanceof AssertionError) throw error;
  const message = error instanceof Error ? error.message : String(error);
  observer.observe({ type: "request-handler-failed", level: "error", path, message });
  return grpcStatus(grpcCode.internal, "internal error");
}
