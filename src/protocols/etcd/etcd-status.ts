/**
 * Turns errors of the layers below into what an etcd client understands: a gRPC code and, where clients compare it,
 * etcd's own text. The table must contain every `ErrorCode`, so a new code does not compile without a translation.
 * Source  etcd 3.4, `etcdserver/api/v3rpc/rpctypes/error.go` (codes and messages).
 */
import { AssertionError } from "../../base/assert.ts";
import { BytesError } from "../../base/bytes.ts";
import { type ErrorCode, isCoreError, messageOf } from "../../base/errors.ts";
import { EtcdError, etcdErrors } from "../../coordination/etcd-error.ts";
import { type GrpcCode, grpcCode } from "../../coordination/grpc-code.ts";
import { type GrpcStatus, grpcStatus } from "../grpc/status.ts";

interface Translation {
  readonly grpc: GrpcCode;
  /** etcd's text. Undefined if etcd has no such error; the client then gets the message of our error. */
  readonly text: string | undefined;
}

const withOwnMessage = (grpc: GrpcCode): Translation => ({ grpc, text: undefined });

const translations: Readonly<Record<ErrorCode, Translation>> = {
  GROUP_NO_LEADER: etcdErrors.NO_LEADER,
  GROUP_OVERLOADED: etcdErrors.TOO_MANY_REQUESTS,
  GROUP_DAMAGED: etcdErrors.CORRUPT,
  OUTCOME_UNKNOWN: {
    grpc: grpcCode.unavailable,
    text: "etcdserver: request timed out, possibly due to previous leader failure",
  },
  SESSION_EXPIRED: etcdErrors.TIMEOUT,
  TIMEOUT: etcdErrors.TIMEOUT,
  ABORTED: etcdErrors.ABORTED,
  CLOSED: etcdErrors.CLOSED,
  NOT_LEADER: etcdErrors.NOT_LEADER,
  MEMBERSHIP_REJECTED: withOwnMessage(grpcCode.failedPrecondition),
  REQUEST_INVALID: withOwnMessage(grpcCode.invalidArgument),
  REQUEST_TOO_LARGE: etcdErrors.REQUEST_TOO_LARGE,
  VALUE_TOO_DEEP: withOwnMessage(grpcCode.invalidArgument),
  UNAUTHENTICATED: etcdErrors.AUTH_TOKEN_INVALID,
  ACCESS_DENIED: etcdErrors.PERMISSION_DENIED,
  NOT_FOUND: withOwnMessage(grpcCode.notFound),
  CONFLICT: withOwnMessage(grpcCode.failedPrecondition),
  ALREADY_EXISTS: withOwnMessage(grpcCode.alreadyExists),
  CHECK_FAILED: withOwnMessage(grpcCode.failedPrecondition),
  TXN_RETRY: withOwnMessage(grpcCode.aborted),
  TXN_DEADLOCK: withOwnMessage(grpcCode.aborted),
  TXN_LOCK_TIMEOUT: withOwnMessage(grpcCode.aborted),
  TXN_TIMEOUT: withOwnMessage(grpcCode.deadlineExceeded),
  SNAPSHOT_TOO_OLD: withOwnMessage(grpcCode.outOfRange),
  SAGA_ABORTED: withOwnMessage(grpcCode.aborted),
  SAGA_PARKED: withOwnMessage(grpcCode.failedPrecondition),
  JOB_FAILED: withOwnMessage(grpcCode.failedPrecondition),
  CONFIG_INVALID: withOwnMessage(grpcCode.internal),
  DISK_FULL: etcdErrors.NO_SPACE,
  QUOTA_EXCEEDED: etcdErrors.NO_SPACE,
  DISK_FAILED: etcdErrors.CLOSED,
  DATA_LOCKED: withOwnMessage(grpcCode.internal),
  DATA_OLDER: withOwnMessage(grpcCode.internal),
  DATA_NEWER: withOwnMessage(grpcCode.internal),
  DATA_FOREIGN: withOwnMessage(grpcCode.internal),
  DATA_CORRUPT: etcdErrors.CORRUPT,
  ADDRESS_IN_USE: withOwnMessage(grpcCode.internal),
  ADDRESS_UNSAFE: withOwnMessage(grpcCode.internal),
  UNREACHABLE: etcdErrors.UNHEALTHY,
};

/** The status of a failed call. Rethrows a failed assertion, because it is a bug and must stop the node. */
export function statusOf(error: unknown): GrpcStatus {
  if (error instanceof AssertionError) throw error;
  if (isCoreError(error)) {
    const { grpc, text } = translations[error.code];
    const status = grpcStatus(grpc, text ?? error.message);
    return error.code === "UNAUTHENTICATED" || error.code === "ACCESS_DENIED"
      ? { ...status, detail: error.message }
      : status;
  }
  if (error instanceof BytesError)
    return grpcStatus(grpcCode.internal, `grpc: error unmarshalling request: ${error.message}`);
  if (error instanceof EtcdError) return grpcStatus(error.grpc, error.message);
  return grpcStatus(grpcCode.unknown, messageOf(error));
}
