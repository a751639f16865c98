/**
 * A call between nodes, declared once for both sides: its service, and the codecs of its request and its response.
 * Leaves  delivery, deadlines and errors to `node-calls.ts`, which carries bytes.
 * Source  the stubs of Birrell & Nelson 1984, section 1.5.
 */
import type { MessageCodec, Variant } from "../../base/codec.ts";
import { AlthingError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { CallOptions } from "../handle.ts";
import type { CallService, NodeCalls } from "./node-calls.ts";

/** The response of one node, or the reason why there is none. */
export type NodeResult<Response> =
  | { readonly node: NodeId; readonly response: Response; readonly error?: undefined }
  | { readonly node: NodeId; readonly response?: undefined; readonly error: AlthingError };

export interface TypedCall<Request, Response> {
  handle(
    calls: Pick<NodeCalls, "handle">,
    handler: (request: Request, from: NodeId) => Response | Promise<Response>,
  ): void;
  /** Fails as `NodeCalls.call` does, or with `BytesError`. */
  call(calls: Pick<NodeCalls, "call">, to: NodeId, request: Request, options?: CallOptions): Promise<Response>;
  /** Calls the nodes in parallel. The results are in their order. */
  each(
    calls: Pick<NodeCalls, "call">,
    nodes: readonly NodeId[],
    request: Request,
    options?: CallOptions,
  ): Promise<readonly NodeResult<Response>[]>;
  notify(calls: Pick<NodeCalls, "notify">, to: NodeId, request: Request): void;
}

export function defineCall<Request, Response>(
  service: CallService,
  requests: MessageCodec<Request>,
  responses: MessageCodec<Response>,
): TypedCall<Request, Response> {
  const call: TypedCall<Request, Response>["call"] = (calls, to, request, options) =>
    calls.call(to, service, requests.encode(request), options).then((bytes) => responses.decode(bytes));
  return {
    handle: (calls, handler) =>
      calls.handle(service, async (bytes, from) => responses.encode(await handler(requests.decode(bytes), from))),
    call,
    each: (calls, nodes, request, options) =>
      Promise.all(
        nodes.map(async (node) => {
          try {
            return { node, response: await call(calls, node, request, options) };
          } catch (error) {
            if (!(error instanceof AlthingError)) throw error;
            return { node, error };
          }
        }),
      ),
    notify: (calls, to, request) => calls.notify(to, service, requests.encode(request)),
  };
}

/** A service with several types of request. `Responses` has the response to each type. */
export interface CallFamily<Request extends { readonly type: keyof Responses }, Responses> {
  handle(calls: Pick<NodeCalls, "handle">, handlers: FamilyHandlers<Request, Responses>): void;
  /** Fails as `TypedCall.call` does. */
  call<One extends Request>(
    calls: Pick<NodeCalls, "call">,
    to: NodeId,
    request: One,
    options?: CallOptions,
  ): Promise<Responses[One["type"]]>;
}

export type FamilyHandlers<Request, Responses> = {
  readonly [Type in keyof Responses]: (request: Variant<Request, Type>) => Responses[Type] | Promise<Responses[Type]>;
};

export function defineCalls<Request extends { readonly type: keyof Responses }, Responses>(
  service: CallService,
  requests: MessageCodec<Request>,
  responses: NoInfer<{ readonly [Type in keyof Responses]: MessageCodec<Responses[Type]> }>,
): CallFamily<Request, Responses> {
  return {
    handle: (calls, handlers) =>
      calls.handle(service, async (bytes) => {
        const request = requests.decode(bytes);
        const type: Request["type"] = request.type;
        return responses[type].encode(await handlers[type](request as never)); // the handler of its own type
      }),
    call: <One extends Request>(calls: Pick<NodeCalls, "call">, to: NodeId, request: One, options?: CallOptions) => {
      const type: One["type"] = request.type;
      return calls.call(to, service, requests.encode(request), options).then((bytes) => responses[type].decode(bytes));
    },
  };
}
