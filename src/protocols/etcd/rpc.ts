/** Adapts methods on messages to methods on bytes: decodes requests, encodes responses, maps errors to statuses. */
import { BytesError } from "../../base/bytes.ts";
import type { Message } from "../../base/protobuf.ts";
import type { Responder } from "../../coordination/kv-service.ts";
import type { CallOptions } from "../../group/handle.ts";
import { FRAME_HEADROOM } from "../../wire/grpc.ts";
import type { Method, StreamCall, UnaryCall } from "../grpc/method.ts";
import { type GrpcStatus, grpcStatus, OK } from "../grpc/status.ts";
import { statusOf } from "./etcd-status.ts";

/** A method with one request and one response. */
export function unary<Request, RequestIn, Response, ResponseIn>(
  request: Message<Request, RequestIn>,
  response: Message<Response, ResponseIn>,
  call: (request: Request, options: CallOptions) => Promise<ResponseIn>,
): Method {
  // Nothing waits for the promise. So a failed assertion becomes an unhandled rejection, which stops the node.
  return decoding(request, (value, context) => void run(call(value, callOptions(context)), response, context));
}

function decoding<Out, In>(request: Message<Out, In>, handle: (request: Out, context: UnaryCall) => void): Method {
  return {
    type: "unary",
    handle: (bytes, context) => {
      const decoded = decode(request, bytes);
      if (decoded.type === "value") handle(decoded.value, context);
      else context.fail(decoded.status);
    },
  };
}

async function run<Out, In>(result: Promise<In>, response: Message<Out, In>, context: UnaryCall): Promise<void> {
  try {
    context.replyFramed(response.encode(await result, FRAME_HEADROOM));
  } catch (error) {
    context.fail(statusOf(error));
  }
}

/** A method that encodes its own response, because it may be large. */
export function unaryLarge<Request, RequestIn>(
  request: Message<Request, RequestIn>,
  call: (request: Request, options: CallOptions, responder: Responder) => Promise<void>,
): Method {
  return decoding(request, (value, context) => {
    call(value, callOptions(context), {
      headroom: FRAME_HEADROOM,
      admit: (size) => context.admit(size),
      reply: (first, more) => context.replyFramed(first, more),
    }).catch((error: unknown) => context.fail(statusOf(error))); // a failed assertion is rethrown, as in `unary`
  });
}

/**
 * A fast method that works on bytes, without a promise. `call` must leave `headroom` bytes free before its response.
 */
export function unaryBytes(
  call: (
    request: Uint8Array,
    done: (error: unknown, framed: Uint8Array | undefined, more?: readonly Uint8Array[]) => void,
    headroom: number,
    admit: (size: "small" | "large") => boolean,
  ) => void,
): Method {
  return {
    type: "unary",
    handle: (bytes, context) => {
      try {
        const done = (error: unknown, framed: Uint8Array | undefined, more?: readonly Uint8Array[]): void => {
          if (framed !== undefined) context.replyFramed(framed, more);
          else context.fail(statusOf(error));
        };
        call(bytes, done, FRAME_HEADROOM, (size) => context.admit(size));
      } catch (error) {
        context.fail(statusOf(error));
      }
    },
  };
}

/** A method with one request and a stream of responses. */
export function serverStream<Request, RequestIn, Response, ResponseIn>(
  request: Message<Request, RequestIn>,
  response: Message<Response, ResponseIn>,
  call: (request: Request, options: CallOptions) => AsyncIterable<ResponseIn>,
): Method {
  return {
    type: "server-stream",
    open: (bytes, context) => {
      const decoded = decode(request, bytes);
      if (decoded.type === "rejected") {
        context.end(decoded.status);
        return { drain: () => undefined, cancel: () => undefined };
      }
      const abort = new AbortController();
      let wake: (() => void) | undefined;
      const drained = (): Promise<void> => new Promise((resolve) => (wake = resolve));
      void sendAll(call(decoded.value, { signal: abort.signal }), response, context, abort.signal, drained);
      return {
        drain: () => wake?.(),
        cancel: () => {
          abort.abort();
          wake?.();
        },
      };
    },
  };
}

async function sendAll<Out, In>(
  source: AsyncIterable<In>,
  response: Message<Out, In>,
  context: StreamCall,
  signal: AbortSignal,
  drained: () => Promise<void>,
): Promise<void> {
  try {
    for await (const one of source) {
      if (signal.aborted) return;
      if (!context.sendFramed(response.encode(one, FRAME_HEADROOM))) await drained();
      if (signal.aborted) return;
    }
    context.end(OK);
  } catch (error) {
    if (!signal.aborted) context.end(statusOf(error));
  }
}

/** The maximum number of concurrent requests on one stream. Further ones wait at the client. */
const IN_FLIGHT_MAX = 64;

/**
 * A stream of requests with one response each, for LeaseKeepAlive. Responses are sent in request order, up to the first
 * failure. The requests run concurrently, because a client renews all its leases on one stream and each renewal needs a
 * call to the leader: run serially, thousands of renewals would be too late.
 */
export function inOrder<Request, RequestIn, Response, ResponseIn>(
  request: Message<Request, RequestIn>,
  response: Message<Response, ResponseIn>,
  call: (request: Request, options: CallOptions) => Promise<ResponseIn>,
): Method {
  return {
    type: "bidi",
    open: (context) => {
      const abort = new AbortController();
      let inFlight = 0;
      let last: Promise<unknown> = Promise.resolve();
      let halfClosed = false;
      let isRejected = false;
      let full = false;
      const end = (status: GrpcStatus): void => {
        context.end(status);
        abort.abort();
      };
      const reject = (status: GrpcStatus): void => {
        isRejected = true;
        context.pause();
        void last.then(() => end(status));
      };
      const proceed = (): void => {
        if (isRejected || full || inFlight === IN_FLIGHT_MAX) context.pause();
        else if (halfClosed && inFlight === 0) context.end(OK);
        else context.resume();
      };
      const respond = async (settled: Promise<readonly [unknown, PromiseSettledResult<ResponseIn>]>): Promise<void> => {
        const [, result] = await settled;
        if (abort.signal.aborted) return;
        if (result.status === "rejected") {
          end(statusOf(result.reason));
          return;
        }
        full = !context.sendFramed(response.encode(result.value, FRAME_HEADROOM));
        inFlight--;
        proceed();
      };
      return {
        message: (bytes) => {
          const decoded = decode(request, bytes);
          if (decoded.type === "rejected") {
            reject(onStream(decoded.status));
            return;
          }
          inFlight++;
          const settled = Promise.allSettled([last, call(decoded.value, { signal: abort.signal })]);
          void respond(settled); // not a part of `last`, so that a failed assertion in it stops the node
          last = settled.then(() => undefined);
          proceed();
        },
        halfClose: () => {
          halfClosed = true;
          proceed();
        },
        drain: () => {
          full = false;
          proceed();
        },
        cancel: () => abort.abort(),
        reject,
      };
    },
  };
}

/** The options of a call: its timeout, and a signal that is created only when it is read. */
export function callOptions(context: UnaryCall): CallOptions {
  const options: { timeoutMs?: number } = {};
  if (context.timeoutMs !== undefined) options.timeoutMs = context.timeoutMs;
  let abort: AbortController | undefined;
  return Object.defineProperty(options, "signal", {
    enumerable: true,
    get: () => {
      if (abort === undefined) {
        const controller = new AbortController();
        context.onCancel(() => controller.abort());
        abort = controller;
      }
      return abort.signal;
    },
  });
}

export type Decoded<T> =
  { readonly type: "value"; readonly value: T } | { readonly type: "rejected"; readonly status: GrpcStatus };

/** Decodes a request. On malformed bytes, returns the status that grpc-go has for a unary call. */
export function decode<Out, In>(message: Message<Out, In>, bytes: Uint8Array): Decoded<Out> {
  try {
    return { type: "value", value: message.decode(bytes) };
  } catch (error) {
    if (error instanceof BytesError) return { type: "rejected", status: statusOf(error) };
    throw error;
  }
}

/** Changes the text of a status for malformed bytes, because grpc-go has another one on streams. */
export function onStream(status: GrpcStatus): GrpcStatus {
  const text = status.message.replace(
    "grpc: error unmarshalling request: ",
    "grpc: failed to unmarshal the received message ",
  );
  return grpcStatus(status.code, text);
}
