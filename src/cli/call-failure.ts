/** Translates a failed gRPC request into a message, an exit code and a next step. */

import { GrpcError, grpcStatusName } from "../client/grpc/status.ts";
import { etcdErrors } from "../coordination/etcd-error.ts";
import { grpcCode } from "../coordination/grpc-code.ts";
import { REMOVED_TEXT } from "../wire/grpc.ts";
import type { ExitName } from "./exit-codes.ts";
import { CliFailure, toFailure, unreachableAdvice } from "./failure.ts";
import { clusterHint } from "./invocation.ts";

/** The reason for a failed request, without the endpoint. */
export function failureReason(error: unknown): string {
  return error instanceof GrpcError ? (error.detail ?? error.message) : toFailure(error).message;
}

export function callFailure(error: unknown, endpoints: readonly string[]): CliFailure {
  if (!(error instanceof GrpcError)) return toFailure(error);
  const { endpoint, progress, ofRead } = error;
  const reason = error.detail ?? error.message;
  const failure = (exit: ExitName, message: string, next?: string, code = grpcStatusName(error.code)): CliFailure =>
    new CliFailure(exit, message, { code, next, cause: error });
  if (progress === "not-sent") {
    const where = endpoints.length === 1 ? (endpoints[0] ?? "") : `any of ${endpoints.join(", ")}`;
    const hasNextStep = /certificate|requires TLS/.test(error.message); // see `host/tls/handshake-error.ts`
    return failure(
      "unreachable",
      `Cannot reach ${where}: ${error.message}`,
      hasNextStep ? undefined : unreachableAdvice(),
    );
  }
  if (error.code === grpcCode.deadlineExceeded || error.message.startsWith(etcdErrors.TIMEOUT.text)) {
    const message = `Request to ${endpoint} timed out: ${reason}${ofRead ? "" : "; a write may still happen"}`;
    return failure("timeout", message, `${clusterHint("status")}; --timeout 30s waits longer`);
  }
  if (progress === "lost" && ofRead) {
    const next = `retry; ${clusterHint("status")} shows which nodes are reachable`;
    return failure("failure", `Cannot complete the request at ${endpoint}: ${error.message}`, next);
  }
  if (progress === "lost") {
    const message = `Cannot determine the outcome: ${endpoint} ${error.message}; a write may or may not have happened`;
    return failure("failure", message, "read the key to see whether the write happened", "OUTCOME_UNKNOWN");
  }
  if (error.message === etcdErrors.USER_EMPTY.text) {
    // etcd reports a missing token as an invalid argument, but it is a permission error.
    const message = `Cannot complete the request at ${endpoint}: authentication is required`;
    const file = "admin.token in the node's data directory (with `althing dev`: .althing/admin.token)";
    const next = `use --profile, or set ALTHING_TOKEN, or ALTHING_TOKEN_FILE to ${file}`;
    return failure("permission", message, next, "UNAUTHENTICATED");
  }
  const message = reason.startsWith("Cannot ") ? reason : `Cannot complete the request at ${endpoint}: ${reason}`;
  return failure(exitOfStatus(error), message, nextOf(error.message));
}

/** The next step after a rejected request, selected by etcd's message. A rejected request changed nothing. */
function nextOf(text: string): string | undefined {
  switch (text) {
    case etcdErrors.NO_LEADER.text:
      return clusterHint("status");
    case REMOVED_TEXT:
      return "select another node with --endpoints; nothing was changed";
    case etcdErrors.COMPACTED.text:
      return "this revision was compacted; use a later one, or none";
    case etcdErrors.FUTURE_REVISION.text:
      return "this revision does not exist yet; use an earlier one, or none";
    case etcdErrors.LEASE_NOT_FOUND.text:
      return `it expired or was revoked; ${clusterHint("kv lease list")} shows the existing leases`;
    case etcdErrors.LEASE_EXISTS.text:
      return "choose another --id, or omit it";
    case etcdErrors.LEASE_TTL_TOO_LARGE.text:
      return "use at most 9000000000 seconds";
    case etcdErrors.MEMBER_NOT_FOUND.text:
    case etcdErrors.PEER_URL_EXISTS.text:
      return clusterHint("member list");
    case etcdErrors.MEMBER_NOT_LEARNER.text:
      return `it is already a voter; ${clusterHint("member list")} shows the learners`;
    case etcdErrors.LEARNER_NOT_READY.text:
      return `retry when the learner has caught up; ${clusterHint("status")} shows the lag`;
    case etcdErrors.REQUEST_TOO_LARGE.text:
      return "send a smaller request, or raise limits.requestBytesMax on the nodes";
    case etcdErrors.NO_SPACE.text:
      return "delete keys and compact, or free space on the disks of the nodes";
    case etcdErrors.KEY_NOT_FOUND.text:
      return "put the key with a value first";
    default:
      return undefined;
  }
}

function exitOfStatus(error: GrpcError): ExitName {
  // etcd's status codes for these two would give a script the wrong exit code.
  if (error.message === etcdErrors.KEY_NOT_FOUND.text) return "notFound";
  if (error.message === etcdErrors.LEASE_TTL_TOO_LARGE.text) return "usage";
  switch (error.code) {
    case grpcCode.cancelled:
      return "interrupted";
    case grpcCode.invalidArgument:
      return "usage";
    case grpcCode.notFound:
      return "notFound";
    case grpcCode.alreadyExists:
    case grpcCode.failedPrecondition:
    case grpcCode.aborted:
    case grpcCode.outOfRange:
      return "conflict";
    case grpcCode.permissionDenied:
    case grpcCode.unauthenticated:
      return "permission";
    case grpcCode.unavailable:
      return "unhealthy";
    default:
      return "failure";
  }
}
