/**
 * The errors of the etcd v3 protocol with their gRPC codes and messages. The messages are part of the protocol, because
 * clients compare them exactly.
 * Source  the error list of etcd 3.4 (`rpctypes`).
 */
import { ProtocolError, type RetrySafety } from "../base/errors.ts";
import { type GrpcCode, grpcCode } from "./grpc-code.ts";

interface Row {
  readonly grpc: GrpcCode;
  readonly text: string;
}

export const etcdErrors = {
  EMPTY_KEY: { grpc: grpcCode.invalidArgument, text: "etcdserver: key is not provided" },
  KEY_NOT_FOUND: { grpc: grpcCode.invalidArgument, text: "etcdserver: key not found" },
  VALUE_PROVIDED: { grpc: grpcCode.invalidArgument, text: "etcdserver: value is provided" },
  LEASE_PROVIDED: { grpc: grpcCode.invalidArgument, text: "etcdserver: lease is provided" },
  TOO_MANY_OPS: { grpc: grpcCode.invalidArgument, text: "etcdserver: too many operations in txn request" },
  DUPLICATE_KEY: { grpc: grpcCode.invalidArgument, text: "etcdserver: duplicate key given in txn request" },
  REQUEST_TOO_LARGE: { grpc: grpcCode.invalidArgument, text: "etcdserver: request is too large" },
  COMPACTED: { grpc: grpcCode.outOfRange, text: "etcdserver: mvcc: required revision has been compacted" },
  FUTURE_REVISION: {
    grpc: grpcCode.outOfRange,
    text: "etcdserver: mvcc: required revision is a future revision",
  },
  NO_SPACE: { grpc: grpcCode.resourceExhausted, text: "etcdserver: mvcc: database space exceeded" },
  TOO_MANY_REQUESTS: { grpc: grpcCode.resourceExhausted, text: "etcdserver: too many requests" },
  LEASE_NOT_FOUND: { grpc: grpcCode.notFound, text: "etcdserver: requested lease not found" },
  LEASE_EXISTS: { grpc: grpcCode.failedPrecondition, text: "etcdserver: lease already exists" },
  LEASE_TTL_TOO_LARGE: { grpc: grpcCode.outOfRange, text: "etcdserver: too large lease TTL" },
  MEMBER_EXISTS: { grpc: grpcCode.failedPrecondition, text: "etcdserver: member ID already exist" },
  PEER_URL_EXISTS: { grpc: grpcCode.failedPrecondition, text: "etcdserver: Peer URLs already exists" },
  MEMBER_NOT_ENOUGH_STARTED: {
    grpc: grpcCode.failedPrecondition,
    text: "etcdserver: re-configuration failed due to not enough started members",
  },
  MEMBER_BAD_URLS: { grpc: grpcCode.invalidArgument, text: "etcdserver: given member URLs are invalid" },
  MEMBER_NOT_FOUND: { grpc: grpcCode.notFound, text: "etcdserver: member not found" },
  MEMBER_NOT_LEARNER: {
    grpc: grpcCode.failedPrecondition,
    text: "etcdserver: can only promote a learner member",
  },
  LEARNER_NOT_READY: {
    grpc: grpcCode.failedPrecondition,
    text: "etcdserver: can only promote a learner member which is in sync with leader",
  },
  ROOT_USER_MISSING: { grpc: grpcCode.failedPrecondition, text: "etcdserver: root user does not exist" },
  ROOT_ROLE_MISSING: { grpc: grpcCode.failedPrecondition, text: "etcdserver: root user does not have root role" },
  USER_EXISTS: { grpc: grpcCode.failedPrecondition, text: "etcdserver: user name already exists" },
  USER_EMPTY: { grpc: grpcCode.invalidArgument, text: "etcdserver: user name is empty" },
  USER_NOT_FOUND: { grpc: grpcCode.failedPrecondition, text: "etcdserver: user name not found" },
  ROLE_EXISTS: { grpc: grpcCode.failedPrecondition, text: "etcdserver: role name already exists" },
  ROLE_EMPTY: { grpc: grpcCode.invalidArgument, text: "etcdserver: role name is empty" },
  ROLE_NOT_FOUND: { grpc: grpcCode.failedPrecondition, text: "etcdserver: role name not found" },
  ROLE_NOT_GRANTED: { grpc: grpcCode.failedPrecondition, text: "etcdserver: role is not granted to the user" },
  PERMISSION_NOT_GIVEN: { grpc: grpcCode.invalidArgument, text: "etcdserver: permission not given" },
  PERMISSION_NOT_GRANTED: {
    grpc: grpcCode.failedPrecondition,
    text: "etcdserver: permission is not granted to the role",
  },
  PERMISSION_DENIED: { grpc: grpcCode.permissionDenied, text: "etcdserver: permission denied" },
  AUTH_FAILED: {
    grpc: grpcCode.invalidArgument,
    text: "etcdserver: authentication failed, invalid user ID or password",
  },
  AUTH_NOT_ENABLED: { grpc: grpcCode.failedPrecondition, text: "etcdserver: authentication is not enabled" },
  AUTH_TOKEN_INVALID: { grpc: grpcCode.unauthenticated, text: "etcdserver: invalid auth token" },
  AUTH_MANAGEMENT_INVALID: { grpc: grpcCode.invalidArgument, text: "etcdserver: invalid auth management" },
  NOT_LEADER: { grpc: grpcCode.failedPrecondition, text: "etcdserver: not leader" },
  BAD_LEADER_TRANSFEREE: { grpc: grpcCode.failedPrecondition, text: "etcdserver: bad leader transferee" },
  NO_LEADER: { grpc: grpcCode.unavailable, text: "etcdserver: no leader" },
  LEADER_CHANGED: { grpc: grpcCode.unavailable, text: "etcdserver: leader changed" },
  CLOSED: { grpc: grpcCode.unavailable, text: "etcdserver: server stopped" },
  /**
   * A write may have happened, or may happen later. etcd's code for that is UNAVAILABLE. Its Go client never retries a
   * write after it, because of the message; `etcd3` for Node.js retries every call after UNAVAILABLE, here as with
   * etcd. The codes that it does not retry would be worse: they promise that nothing happened, and history checkers
   * rely on that.
   */
  TIMEOUT: { grpc: grpcCode.unavailable, text: "etcdserver: request timed out" },
  TIMEOUT_CONNECTION_LOST: {
    grpc: grpcCode.unavailable,
    text: "etcdserver: request timed out, possibly due to connection lost",
  },
  UNHEALTHY: { grpc: grpcCode.unavailable, text: "etcdserver: unhealthy cluster" },
  CORRUPT: { grpc: grpcCode.dataLoss, text: "etcdserver: corrupt cluster" },
  ELECTION_NO_LEADER: { grpc: grpcCode.unknown, text: "election: no leader" },
  ELECTION_NOT_LEADER: { grpc: grpcCode.unknown, text: "election: not leader" },
  ELECTION_LEADER_MISSING: { grpc: grpcCode.unknown, text: '"leader" field must be provided' },
  LOCK_SESSION_EXPIRED: { grpc: grpcCode.unknown, text: "mutex: session is expired" },
  ABORTED: { grpc: grpcCode.cancelled, text: "context canceled" },
  /** Not an etcd error: the bytes are not a request. gRPC servers have their own message for that. */
  REQUEST_MALFORMED: { grpc: grpcCode.internal, text: "grpc: error unmarshalling request" },
  /** Not an etcd error: the command carries the term of a former leader. No client ever gets this error. */
  FENCED: { grpc: grpcCode.failedPrecondition, text: "etcdserver: leader changed" },
  /** The message of grpc-go, whose limit applies in etcd: 2 GiB. etcd appends the two sizes. */
  RESPONSE_TOO_LARGE: { grpc: grpcCode.resourceExhausted, text: "grpc: trying to send message larger than max" },
  /** Not in etcd, which deletes any number of keys. */
  TOO_MANY_KEYS: {
    grpc: grpcCode.invalidArgument,
    text: "etcdserver: too many keys in one deletion or transaction (deletedKeysMax); nothing was deleted, delete smaller ranges",
  },
  /** Not in etcd. Clients do not retry this code, because the same read might crash the next thread too. */
  READER_LOST: {
    grpc: grpcCode.resourceExhausted,
    text: "etcdserver: the reader thread exited or did not respond; read smaller ranges, or retry",
  },
  /** Not in etcd, which keeps a snapshot open indefinitely. */
  SNAPSHOT_NOT_TAKEN: {
    grpc: grpcCode.deadlineExceeded,
    text: "etcdserver: nothing of the snapshot was read for ten minutes; request a new one",
  },
} as const satisfies Readonly<Record<string, Row>>;

export type EtcdErrorCode = keyof typeof etcdErrors;

/** The reasons for rejecting a watch. They are not gRPC errors but strings in a `WatchResponse`. */
export const watchRejections = {
  duplicateId: "mvcc: duplicate watch ID provided on the WatchStream",
  denied: "rpc error: code = PermissionDenied desc = etcdserver: permission denied",
  emptyRange: "mvcc: watcher range is empty",
  /** Not in etcd. */
  tooLarge: "etcdserver: the events of one revision are over 256 MiB; read the keys again and watch from there",
} as const;

/** A retry after any other code would fail again. */
const retrySafety: Partial<Readonly<Record<EtcdErrorCode, RetrySafety>>> = {
  CLOSED: "safe",
  ELECTION_NO_LEADER: "safe",
  FENCED: "safe",
  LEADER_CHANGED: "safe",
  LEARNER_NOT_READY: "safe",
  MEMBER_NOT_ENOUGH_STARTED: "safe",
  NO_LEADER: "safe",
  NO_SPACE: "safe",
  NOT_LEADER: "safe",
  READER_LOST: "safe",
  SNAPSHOT_NOT_TAKEN: "safe",
  TOO_MANY_REQUESTS: "safe",
  UNHEALTHY: "safe",
  ABORTED: "unsafe",
  TIMEOUT: "unsafe",
  TIMEOUT_CONNECTION_LOST: "unsafe",
};

/** The error of `kv` and `coordination` calls, with etcd's message and gRPC status. */
export class EtcdError extends ProtocolError {
  declare readonly code: EtcdErrorCode;
  readonly grpc: GrpcCode;

  constructor(code: EtcdErrorCode, options: { readonly cause?: unknown } = {}) {
    super(code, etcdErrors[code].text, options.cause);
    this.name = "EtcdError";
    this.grpc = etcdErrors[code].grpc;
  }

  override get retry(): RetrySafety {
    return retrySafety[this.code] ?? "never";
  }
}

export function isEtcdErrorCode(text: string): text is EtcdErrorCode {
  return Object.hasOwn(etcdErrors, text);
}
