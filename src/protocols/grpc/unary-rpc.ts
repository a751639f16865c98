/**
 * One unary call on one HTTP/2 stream. This is the hot path of the server: a request that arrives in one frame is
 * passed to the handler without a copy, and the response is one HEADERS frame, one DATA frame and one frame of
 * trailers.
 *
 * grpc-unary/runs-once. The handler runs at most once, as soon as the message is complete. Like grpc-go, it does not
 *     wait for END_STREAM.
 * grpc-unary/reject-non-readers. The calls of a client that does not read its responses are rejected.
 * grpc-unary/one-response. The stream gets at most one response, and none after the client has reset it.
 */
import type { Client } from "../../access/authenticator.ts";
import { grpcCode } from "../../coordination/grpc-code.ts";
import { Deframer, declaredLength } from "../../wire/deframer.ts";
import { frameInPlace, frameMessage } from "../../wire/grpc.ts";
import type { WireField } from "../http2/hpack-encoder.ts";
import type { Http2Stream, StreamListener } from "../http2/stream.ts";
import { clientOf, type RequestCredentials } from "../request-credentials.ts";
import { type ArrivingCall, type ConnectionEnvironment, hasSpace, rejectionOf } from "./call-environment.ts";
import { decompressInTurn } from "./decompression.ts";
import { handlerFailure } from "./handler-failure.ts";
import { type Encoding, faultStatus } from "./message.ts";
import type { UnaryCall } from "./method.ts";
import { OK_TRAILERS, statusTrailers } from "./response-headers.ts";
import { type GrpcStatus, grpcStatus } from "./status.ts";

export interface RpcRequest {
  readonly path: string;
  /** The headers of the response. */
  readonly headers: readonly WireField[];
  readonly encoding: Encoding;
  readonly timeoutMs: number | undefined;
  /** The client wants an error instead of waiting for a leader: etcd's `WithRequireLeader`. */
  readonly needsLeader: boolean;
  readonly credentials: RequestCredentials;
}

export const REQUEST_LATE: GrpcStatus = grpcStatus(
  grpcCode.deadlineExceeded,
  "Cannot read the request: its body did not arrive in time",
);

type Phase = "arriving" | "handling" | "responded";

export class UnaryRpc implements UnaryCall, ArrivingCall, StreamListener {
  readonly sinceTick: number;
  readonly #stream: Http2Stream;
  readonly #handle: (request: Uint8Array, call: UnaryCall) => void;
  readonly #request: RpcRequest;
  readonly #connection: ConnectionEnvironment;
  #phase: Phase = "arriving";
  readonly #beganMs: number;
  #deframer: Deframer | undefined;
  #deadline: NodeJS.Timeout | undefined;
  #cancels: (() => void)[] | undefined;

  constructor(
    stream: Http2Stream,
    handle: (request: Uint8Array, call: UnaryCall) => void,
    request: RpcRequest,
    connection: ConnectionEnvironment,
  ) {
    this.#stream = stream;
    this.#handle = handle;
    this.#request = request;
    this.#connection = connection;
    this.sinceTick = connection.server.tick;
    connection.server.arriving.add(this);
    this.#beganMs = connection.server.traffic?.begin() ?? 0;
    if (request.timeoutMs !== undefined) {
      this.#deadline = setTimeout(() => this.#expireDeadline(), request.timeoutMs);
    }
    stream.listen(this);
  }

  get client(): Client {
    return clientOf(this.#connection.security, this.#request.credentials);
  }

  get timeoutMs(): number | undefined {
    return this.#request.timeoutMs;
  }

  onCancel(callback: () => void): void {
    if (this.#phase === "responded") return;
    this.#cancels ??= [];
    this.#cancels.push(callback);
  }

  admit(size: "small" | "large"): boolean {
    if (this.#phase !== "handling") return false;
    if (hasSpace(this.#connection, size)) return true;
    this.#connection.server.budget.unread.rejections++;
    this.fail(rejectionOf(this.#connection, "unread"));
    return false;
  }

  reply(message: Uint8Array): void {
    this.replyFramed(frameMessage(message));
  }

  replyFramed(framed: Uint8Array, more: readonly Uint8Array[] = []): void {
    if (!this.#settle(grpcCode.ok)) return;
    this.#stream.respond(this.#request.headers);
    const moreBytes = more.reduce((sum, chunk) => sum + chunk.length, 0);
    this.#stream.write(frameInPlace(framed, moreBytes));
    for (const chunk of more) this.#stream.write(chunk);
    this.#stream.end(OK_TRAILERS);
  }

  fail(status: GrpcStatus): void {
    if (!this.#settle(status.code)) return;
    const { mapStatus } = this.#connection.server;
    this.#stream.respond([...this.#request.headers, ...statusTrailers(mapStatus(status))], true);
  }

  expire(): void {
    this.#arrived();
    this.fail(REQUEST_LATE);
  }

  data(bytes: Uint8Array): void {
    if (this.#phase !== "arriving") return; // a second message is ignored, as in grpc-go
    if (
      this.#deframer === undefined &&
      bytes.length >= 5 &&
      bytes[0] === 0 &&
      declaredLength(bytes, 0) === bytes.length - 5 &&
      bytes.length - 5 <= this.#connection.server.messageBytesMax
    ) {
      this.#run(bytes.subarray(5));
      return;
    }
    this.#deframer ??= new Deframer(this.#connection.server.messageBytesMax, this.#connection.budget);
    this.#deframer.push(bytes);
    const frame = this.#deframer.next();
    if (frame.type === "incomplete") return;
    if (frame.type !== "message") {
      this.#arrived();
      this.fail(faultStatus(frame, this.#connection));
      return;
    }
    if (!frame.compressed) return this.#run(frame.bytes);
    this.#arrived();
    this.#phase = "handling";
    const isEnded = (): boolean => this.#phase === "responded";
    decompressInTurn(this.#connection, this.#request, frame.bytes, isEnded, (result) => {
      if (result.type === "bytes") this.#run(result.bytes);
      else this.fail(result.status);
    });
  }

  end(): void {
    if (this.#phase !== "arriving") return;
    const isAtBoundary = this.#deframer === undefined || this.#deframer.atBoundary;
    this.#arrived();
    this.fail(grpcStatus(grpcCode.unknown, isAtBoundary ? "EOF" : "unexpected EOF"));
  }

  drain(): void {
    // The whole response was already written, so nothing waits for buffer space.
  }

  close(): void {
    this.#arrived();
    if (this.#phase === "responded") return;
    this.#phase = "responded";
    this.#connection.server.calls?.ended(this.#request.path, grpcCode.cancelled);
    clearTimeout(this.#deadline);
    this.#cancel();
  }

  #run(message: Uint8Array): void {
    this.#arrived();
    this.#phase = "handling";
    if (!this.admit("small")) return;
    const { server, account } = this.#connection;
    const wait = server.budget.time.turn(account);
    if (wait !== undefined) return this.#runAfter(wait, new Uint8Array(message));
    try {
      server.budget.time.run(account, () => this.#handle(message, this));
    } catch (error) {
      this.fail(handlerFailure(server.observer, this.#request.path, error));
    }
  }

  /** thread-time/pauses. A message that waits counts as incomplete. */
  #runAfter(wait: Promise<void>, message: Uint8Array): void {
    const { budget } = this.#connection;
    if (!budget.tryAcquire(message.length)) return this.fail(rejectionOf(this.#connection, "pending"));
    void wait.then(() => {
      budget.release(message.length);
      if (this.#phase === "handling") this.#run(message);
    });
  }

  #expireDeadline(): void {
    this.#deadline = undefined;
    this.#arrived();
    const cancels = this.#cancels;
    this.fail(grpcStatus(grpcCode.deadlineExceeded, "context deadline exceeded"));
    this.#cancels = cancels;
    this.#cancel();
  }

  #cancel(): void {
    const cancels = this.#cancels;
    this.#cancels = undefined;
    if (cancels !== undefined) for (const cancel of cancels) cancel();
  }

  /** The request is complete or rejected: frees its memory and cancels its timeout. */
  #arrived(): void {
    this.#connection.server.arriving.delete(this);
    if (this.#deframer === undefined) return;
    this.#deframer.close();
    this.#deframer = undefined;
  }

  /** Enters the phase `responded`. False: the call already has a response, or the stream is closed. */
  #settle(code: number): boolean {
    if (this.#phase === "responded") return false;
    this.#phase = "responded";
    const { traffic, calls } = this.#connection.server;
    const { path } = this.#request;
    if (!isBlocking(path)) traffic?.end("etcd", this.#beganMs, isServerError(code));
    calls?.ended(path, code);
    this.#cancels = undefined;
    if (this.#deadline !== undefined) clearTimeout(this.#deadline);
    return !this.#stream.isClosed;
  }
}

/** Lock and election calls block until the caller acquires the lock, which can take hours. */
const isBlocking = (path: string): boolean => path.startsWith("/v3");

/** All other codes are client errors, or the client's own decisions. */
function isServerError(code: number): boolean {
  return (
    code === grpcCode.unavailable ||
    code === grpcCode.deadlineExceeded ||
    code === grpcCode.resourceExhausted ||
    code === grpcCode.internal ||
    code === grpcCode.unknown
  );
}
