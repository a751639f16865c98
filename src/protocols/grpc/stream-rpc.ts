/**
 * One streaming call on one HTTP/2 stream: messages arrive until the client half-closes, and are sent until `end`.
 *
 * grpc-stream/status-is-last. Nothing is sent after the status.
 * grpc-stream/pause. While the call is paused, the handler gets no messages, and the client's flow-control window is
 *     not widened.
 * grpc-stream/cancel-once. The handler's `cancel` is called at most once, and only if the call has not ended before.
 */
import type { Client } from "../../access/authenticator.ts";
import { grpcCode } from "../../coordination/grpc-code.ts";
import { Deframer } from "../../wire/deframer.ts";
import { frameInPlace, frameMessage } from "../../wire/grpc.ts";
import type { Http2Stream } from "../http2/stream.ts";
import { clientOf } from "../request-credentials.ts";
import {
  type ArrivingCall,
  type ConnectionEnvironment,
  hasSpace,
  type OpenStream,
  rejectionOf,
} from "./call-environment.ts";
import { decompressInTurn } from "./decompression.ts";
import { handlerFailure } from "./handler-failure.ts";
import { type Decompressed, faultStatus } from "./message.ts";
import type { StreamCall, StreamHandler } from "./method.ts";
import { statusTrailers } from "./response-headers.ts";
import { type GrpcStatus, grpcStatus } from "./status.ts";
import { REQUEST_LATE, type RpcRequest } from "./unary-rpc.ts";

export class StreamRpc implements StreamCall, OpenStream {
  readonly #stream: Http2Stream;
  readonly #request: RpcRequest;
  readonly #connection: ConnectionEnvironment;
  readonly #deframer: Deframer;
  #handler: StreamHandler | undefined;
  #isEnded = false;
  #isPaused = false;
  #isDelivering = false;
  /** A message that waits for its decompression, or for its user's turn. Later messages wait for this one. */
  #deferred: "waiting" | Decompressed | undefined;
  #deadline: NodeJS.Timeout | undefined;
  #cancels: (() => void)[] = [];
  #arriving: ArrivingCall | undefined;

  constructor(
    stream: Http2Stream,
    request: RpcRequest,
    connection: ConnectionEnvironment,
    open: (call: StreamCall) => StreamHandler,
    /** Its first message has the timeout of a unary request. Until then no permission was checked. */
    needsRequest = false,
  ) {
    this.#stream = stream;
    this.#request = request;
    this.#connection = connection;
    this.#deframer = new Deframer(connection.server.messageBytesMax, connection.budget);
    connection.server.openStreams.add(this);
    if (needsRequest) {
      this.#arriving = { sinceTick: connection.server.tick, expire: () => this.abandon(REQUEST_LATE) };
      connection.server.arriving.add(this.#arriving);
    }
    if (request.timeoutMs !== undefined) {
      this.#deadline = setTimeout(() => this.#expireDeadline(), request.timeoutMs);
    }
    stream.listen({
      data: (bytes) => this.#receive(bytes),
      end: () => this.#endRequest(),
      drain: () => this.#drain(),
      close: () => this.#close(),
    });
    this.#guard(() => {
      this.#handler = open(this);
    });
  }

  get client(): Client {
    return clientOf(this.#connection.security, this.#request.credentials);
  }

  get timeoutMs(): number | undefined {
    return this.#request.timeoutMs;
  }

  get needsLeader(): boolean {
    return this.#request.needsLeader;
  }

  get leaderless(): GrpcStatus | undefined {
    return this.#handler?.leaderless;
  }

  onCancel(callback: () => void): void {
    this.#cancels.push(callback);
  }

  send(message: Uint8Array): boolean {
    return this.sendFramed(frameMessage(message));
  }

  sendFramed(framed: Uint8Array, more: readonly Uint8Array[] = []): boolean {
    if (this.#isEnded || this.#stream.isClosed) return false;
    if (!this.#stream.isRespondedTo) this.#stream.respond(this.#request.headers);
    const moreBytes = more.reduce((sum, chunk) => sum + chunk.length, 0);
    let hasCapacity = this.#stream.write(frameInPlace(framed, moreBytes));
    for (const chunk of more) hasCapacity = this.#stream.write(chunk);
    return hasCapacity;
  }

  hasSpace(response: "small" | "large"): boolean {
    return hasSpace(this.#connection, response);
  }

  end(status: GrpcStatus): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#release(status.code);
    const trailers = statusTrailers(this.#connection.server.mapStatus(status));
    if (this.#stream.isRespondedTo) this.#stream.end(trailers);
    else this.#stream.respond([...this.#request.headers, ...trailers], true);
    this.#stream.resume(); // so that the end of the client's side is noticed
  }

  /** Ends the call and cancels the handler, for a reason that the handler does not know. */
  abandon(status: GrpcStatus): void {
    if (this.#isEnded) return;
    this.end(status);
    this.#cancelHandler();
  }

  pause(): void {
    this.#isPaused = true;
    this.#stream.pause();
  }

  resume(): void {
    if (!this.#isPaused) return;
    this.#isPaused = false;
    this.#continue();
  }

  #continue(): void {
    this.#deliver();
    if (!this.#isPaused && this.#deferred === undefined) this.#stream.resume();
  }

  #receive(bytes: Uint8Array): void {
    if (this.#isEnded) return;
    this.#deframer.push(bytes);
    this.#deliver();
  }

  #drain(): void {
    if (!this.#isEnded) this.#guard(() => this.#handler?.drain());
  }

  /** Passes complete messages to the handler, until it pauses the call. */
  #deliver(): void {
    if (this.#isDelivering) return; // the handler called `resume` inside `message`; the loop below continues
    this.#isDelivering = true;
    try {
      while (!this.#isPaused && !this.#isEnded) {
        const opened = this.#next();
        if (opened === undefined) return;
        if (opened.type === "rejected") return this.#reject(opened.status);
        this.#arrived();
        const { server, account } = this.#connection;
        const wait = server.budget.time.turn(account);
        if (wait !== undefined) this.#deliverAfter(wait, opened.bytes);
        else server.budget.time.run(account, () => this.#guard(() => this.#handler?.message(opened.bytes)));
      }
    } finally {
      this.#isDelivering = false;
    }
  }

  /** thread-time/pauses. A message that waits counts as incomplete. */
  #deliverAfter(wait: Promise<void>, message: Uint8Array): void {
    const { budget } = this.#connection;
    if (!budget.tryAcquire(message.length)) return this.abandon(rejectionOf(this.#connection, "pending"));
    const bytes = new Uint8Array(message);
    this.#deferred = "waiting";
    void wait.then(() => {
      budget.release(bytes.length);
      this.#deferred = { type: "bytes", bytes };
      this.#continue();
    });
  }

  /** Undefined: the next message is incomplete, or deferred. */
  #next(): Decompressed | undefined {
    if (this.#deferred === undefined) {
      const frame = this.#deframer.next();
      if (frame.type === "incomplete") return undefined;
      if (frame.type !== "message") return { type: "rejected", status: faultStatus(frame, this.#connection) };
      if (!frame.compressed) return { type: "bytes", bytes: frame.bytes };
      this.#decompress(frame.bytes);
    }
    const result = this.#deferred;
    if (result === "waiting") {
      this.#stream.pause();
      return undefined;
    }
    this.#deferred = undefined;
    return result;
  }

  #decompress(bytes: Uint8Array): void {
    this.#deferred = "waiting";
    const isEnded = (): boolean => this.#isEnded;
    decompressInTurn(this.#connection, this.#request, bytes, isEnded, (result) => {
      this.#deferred = result;
      if (!this.#isDelivering) this.#continue();
    });
  }

  #endRequest(): void {
    if (this.#isEnded) return;
    if (!this.#deframer.atBoundary) {
      this.#reject(grpcStatus(grpcCode.internal, "unexpected EOF"));
      return;
    }
    this.#guard(() => this.#handler?.halfClose());
  }

  /** The client's next message cannot be read. */
  #reject(status: GrpcStatus): void {
    if (this.#handler?.reject === undefined) this.abandon(status);
    else this.#guard(() => this.#handler?.reject?.(status));
  }

  #expireDeadline(): void {
    this.#deadline = undefined;
    this.abandon(grpcStatus(grpcCode.deadlineExceeded, "context deadline exceeded"));
  }

  #close(): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#release(grpcCode.cancelled);
    this.#cancelHandler();
  }

  #cancelHandler(): void {
    this.#guard(() => this.#handler?.cancel());
    for (const cancel of this.#cancels) this.#guard(cancel);
    this.#cancels = [];
  }

  #arrived(): void {
    if (this.#arriving !== undefined) this.#connection.server.arriving.delete(this.#arriving);
    this.#arriving = undefined;
  }

  #release(code: number): void {
    this.#arrived();
    this.#connection.server.calls?.ended(this.#request.path, code);
    clearTimeout(this.#deadline);
    this.#deframer.close();
    this.#connection.server.openStreams.delete(this);
  }

  #guard(action: () => void): void {
    try {
      action();
    } catch (error) {
      this.end(handlerFailure(this.#connection.server.observer, this.#request.path, error));
    }
  }
}
