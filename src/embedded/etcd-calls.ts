/**
 * The unary methods of `api/etcd.ts` between threads: the client side and the server side.
 * Leaves  call numbers and batching to `call-port.ts`, streams to `stream-calls.ts` and `watch-calls.ts`.
 */
import * as api from "../api/etcd.ts";
import { concatBytes } from "../base/bytes.ts";
import type { MessageCodec } from "../base/codec.ts";
import { hasCode } from "../base/errors.ts";
import type { Infer, Message } from "../base/protobuf.ts";
import type { Coordination } from "../coordination/coordination.ts";
import { EtcdError } from "../coordination/etcd-error.ts";
import type { BytesDone } from "../coordination/kv-service.ts";
import type { CallOptions } from "../group/handle.ts";
import type { CallHandler, CallHandlers, PortCaller } from "./call-port.ts";
import type { CoordinationServices } from "./services.ts";

/** The path of a method. */
export type EtcdCallName = `/${string}`;

interface Method {
  readonly path: EtcdCallName;
  readonly request: MessageCodec<unknown> & Pick<Message<unknown>, "fields">;
  readonly response: MessageCodec<unknown>;
}
type Untyped = (...args: readonly unknown[]) => Promise<unknown>;

const { observe: _, ...elections } = api.election;
const { snapshot: __, ...maintenance } = api.maintenance;
const declared = { kv: api.kv, leases: api.lease, locks: api.lock, elections, cluster: api.cluster, maintenance };

type Service<Methods> = {
  readonly [Name in keyof Methods]: Methods[Name] extends { request: infer Request; response: infer Response }
    ? (...args: Arguments<Infer<Request>>) => Promise<Infer<Response>>
    : never;
};
type Arguments<Request> = [keyof Request] extends [never]
  ? [options?: CallOptions]
  : [request: Request, options?: CallOptions];
type Services = { readonly [Name in keyof typeof declared]: Service<(typeof declared)[Name]> };

const methods = Object.entries(declared).flatMap(([service, own]) =>
  Object.entries<Method>(own).map(([name, method]) => ({ service, name, ...method })),
);

export const etcdCallNames: readonly EtcdCallName[] = methods.map(({ path }) => path);

/** If the request has no fields, the method of a service takes only options. */
export const takesRequest = ({ fields }: Pick<Message<unknown>, "fields">): boolean => Object.keys(fields).length > 0;

// Client side

export type UnaryServices = Omit<CoordinationServices, "watches" | "elections" | "maintenance"> & {
  readonly elections: Omit<CoordinationServices["elections"], "observe">;
  readonly maintenance: Omit<CoordinationServices["maintenance"], "snapshot">;
};

export function etcdClient(port: PortCaller<EtcdCallName>): UnaryServices {
  const services: Record<string, Record<string, unknown>> = {};
  for (const { service, name, path, request, response } of methods) {
    const call = async (message: unknown, options?: CallOptions): Promise<unknown> => {
      try {
        return response.decode(await port.call(path, request.encode(message), options));
      } catch (error) {
        throw toEtcdError(error);
      }
    };
    (services[service] ??= {})[name] = takesRequest(request) ? call : (options?: CallOptions) => call({}, options);
  }
  return services as Services; // it has each method of `declared`
}

/** Converts the end of the node's thread to an etcd error: either the server stopped, or the outcome is unknown. */
export function toEtcdError(error: unknown): unknown {
  if (hasCode(error, "CLOSED")) return new EtcdError("CLOSED", { cause: error });
  if (hasCode(error, "OUTCOME_UNKNOWN")) return new EtcdError("TIMEOUT_CONNECTION_LOST", { cause: error });
  return error;
}

// Server side

export function etcdHandlers(coordination: Coordination): CallHandlers<EtcdCallName> {
  const services: Services = coordination;
  const hotPaths: Readonly<Record<string, (body: Uint8Array, done: BytesDone) => void>> = {
    [api.kv.range.path]: (body, done) => coordination.kv.rangeBytes(body, done),
    [api.kv.put.path]: (body, done) => coordination.kv.putBytes(body, done),
  };
  const handlers: Record<EtcdCallName, CallHandler> = {};
  for (const { service, name, path, request, response } of methods) {
    const target = services[service as keyof Services];
    const method = (Reflect.get(target, name) as Untyped).bind(target); // `Services` has checked its type
    const hasRequest = takesRequest(request);
    const serve = async (body: Uint8Array, options: CallOptions | undefined): Promise<Uint8Array> =>
      response.encode(await (hasRequest ? method(request.decode(body), options) : method(options)));
    const handler: CallHandler = (body, call) => void serve(body, call.options).then(call.respond, call.fail);
    const hotPath = hotPaths[path];
    handlers[path] = hotPath === undefined ? handler : inBytes(handler, hotPath);
  }
  return handlers;
}

/** The hot paths take bytes and allocate no promise. They have no options. */
function inBytes(withOptions: CallHandler, serve: (body: Uint8Array, done: BytesDone) => void): CallHandler {
  return (body, call) => {
    if (call.options !== undefined) return withOptions(body, call);
    serve(body, (error, response, more = []) => {
      if (response === undefined) call.fail(error);
      else call.respond(more.length === 0 ? response : concatBytes([response, ...more]));
    });
  };
}
