/**
 * The contract between transports and services: a service is a table of methods, and a method handles one call as
 * bytes. The gRPC server and the JSON gateway use the same tables, so nothing here depends on HTTP. Results are
 * delivered by callbacks, because promises would slow down the most frequent calls.
 *
 * grpc/one-response. A unary call gets exactly one response, by `reply` or `fail`. Later ones are ignored, because the
 *     client may have disconnected.
 * grpc/silent-after-end. After `end`, or after the handler's `cancel`, nothing is sent on a stream.
 */
import type { Client } from "../../access/authenticator.ts";
import type { GrpcStatus } from "./status.ts";

export interface CallContext {
  /** The credentials that the call was sent with. */
  readonly client: Client;
  /** The client's timeout in milliseconds, counted from the arrival of the call. */
  readonly timeoutMs: number | undefined;
  /** Calls `callback` once if the client cancels the call, or if its deadline passes before the response. */
  onCancel(callback: () => void): void;
}

export interface UnaryCall extends CallContext {
  /**
   * A read calls this right before it builds its response. False: the response is not needed, because the client has
   * disconnected, or has too many unread responses and the call was rejected. Many calls may have arrived before the
   * first response was built.
   */
  admit(size: "small" | "large"): boolean;
  reply(message: Uint8Array): void;
  /** Like `reply`, without a copy. The first `FRAME_HEADROOM` bytes are overwritten. `more` continues the message. */
  replyFramed(framed: Uint8Array, more?: readonly Uint8Array[]): void;
  fail(status: GrpcStatus): void;
}

export interface StreamCall extends CallContext {
  /** The message is always accepted. False: the client reads slowly, so send no more before `drain`. */
  send(message: Uint8Array): boolean;
  /** Like `send`, without a copy, as in `UnaryCall.replyFramed`. Several streams may share `more`. */
  sendFramed(framed: Uint8Array, more?: readonly Uint8Array[]): boolean;
  /** False: clients have too many unread responses, as for `UnaryCall.admit`. Defer messages that can wait. */
  hasSpace(response: "small" | "large"): boolean;
  end(status: GrpcStatus): void;
  /** Stops calls of `StreamHandler.message` until `resume`. The client waits once its window is full. */
  pause(): void;
  resume(): void;
}

export interface StreamHandler {
  /** One message of the client, as a view of the transport's memory. Copy it if you keep it. */
  message(bytes: Uint8Array): void;
  /** The client will send no more messages. It may still read. */
  halfClose(): void;
  /** The client can accept messages again. */
  drain(): void;
  /** The client has disconnected, or its deadline has passed. */
  cancel(): void;
  /**
   * The client's next message cannot be read, and no other will follow. The handler responds to the earlier messages
   * and then ends with `status`. Without this method the call ends immediately.
   */
  reject?(status: GrpcStatus): void;
  /** The caller's permissions have changed. */
  permissionsChanged?(): void;
  /**
   * How the call ends when this node has been leaderless for too long (grpc/require-leader). Absent: it continues.
   */
  readonly leaderless?: GrpcStatus;
}

export type Method =
  | { readonly type: "unary"; readonly handle: (request: Uint8Array, call: UnaryCall) => void }
  /** One request and a stream of responses. */
  | {
      readonly type: "server-stream";
      readonly open: (request: Uint8Array, call: StreamCall) => Pick<StreamHandler, "drain" | "cancel">;
    }
  | { readonly type: "bidi"; readonly open: (call: StreamCall) => StreamHandler };

/** The methods of a service by name, for example `Put`. */
export type Service = Readonly<Record<string, Method>>;

/** Services by full name, for example `etcdserverpb.KV`. */
export type Services = Readonly<Record<string, Service>>;
