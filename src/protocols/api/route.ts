/** Binds the routes that `api/` declares to their handlers. */

import type { IncomingMessage } from "node:http";
import type { InferOutput } from "valibot";
import type { Principal } from "../../access/principal.ts";
import { parseRequest } from "../../api/fields.ts";
import type { NamesIn } from "../../api/request-line.ts";
import type { Calls, ResponseOf, Route, RouteFamily, ServiceRoutes } from "../../api/route.ts";
import { assert } from "../../base/assert.ts";
import type { ResponseMemory } from "../http/response-memory.ts";
import { pathNames } from "./path-names.ts";

export interface ApiCall {
  /** The caller, which satisfies the route's rule. */
  readonly principal: Principal;
  readonly request: IncomingMessage;
  /** Aborted when the client has closed the connection. */
  readonly signal: AbortSignal;
  /** A POST that reads much reserves its response before it commits. Absent: it has no limit. */
  readonly memory?: Pick<ResponseMemory, "reserve">;
}

type PathNames = { readonly [Name in keyof typeof pathNames]: ReturnType<(typeof pathNames)[Name]> };

/** With the decoded names of the path, and the validated request. */
export interface CallOf<R extends Route> extends ApiCall {
  readonly names: Pick<PathNames, NamesIn<R["line"]> & keyof PathNames>;
  readonly input: InferOutput<R["request"]>;
}

type Handle<R extends Route> = (call: CallOf<R>) => ResponseOf<R> | Promise<ResponseOf<R>>;

/** `authorize` runs before the request is validated, so that a caller without the permission learns nothing. */
export interface GuardedHandler<R extends Route> {
  readonly authorize: (call: Omit<CallOf<R>, "input"> & { readonly input: unknown }) => void;
  readonly handle: Handle<R>;
}

export type Handlers<Family extends RouteFamily> = {
  readonly [Name in keyof Family]: Handle<Family[Name]> | GuardedHandler<Family[Name]>;
};

export interface RawCall extends ApiCall {
  /** The parts of the request's path where the route's path has `{}`. */
  readonly names: readonly string[];
  /** For a GET the fields of the query, for a POST the JSON of the body. An empty object if there are none. */
  readonly input: unknown;
}

export interface BoundRoute extends Route {
  readonly method: string;
  /** With `{}` for each name. */
  readonly path: string;
  /** The result is serialized as JSON, unless it is an `EventStream`. */
  handle(call: RawCall): Promise<object>;
}

const NAME = /\{(\w+)\}/g;

export function bindRoutes<Family extends RouteFamily>(
  family: Family,
  handlers: Handlers<Family>,
): readonly BoundRoute[] {
  return Object.entries(family).map(([key, route]) => {
    const handler = handlers[key] as Handle<Route> | GuardedHandler<Route>; // `Handlers` has checked each one
    const { authorize, handle } = typeof handler === "function" ? { authorize: undefined, handle: handler } : handler;
    const [method = "", template = ""] = route.line.split(" ");
    const placeholders = [...template.matchAll(NAME)].map(([, name]) => name as keyof PathNames);
    assert(
      placeholders.every((name) => name in pathNames),
      "each name of a path has a decoder",
      { template },
    );
    const serve = async (call: RawCall): Promise<object> => {
      const names: Record<string, string | number> = {};
      for (const [i, name] of placeholders.entries())
        names[name] = pathNames[name](call.names[i] ?? "", route.operation);
      authorize?.({ ...call, names });
      const operation = route.operation.replace(NAME, (_, name: string) => String(names[name]));
      return (await handle({ ...call, names, input: parseRequest(route.request, call.input, operation) })) ?? {};
    };
    return { ...route, method, path: template.replace(NAME, "{}"), handle: serve };
  });
}

/** The handlers of `serviceRoutes`, which are all alike. */
export function serviceHandlers<Prefix extends string, T extends Calls<T>>(
  family: ServiceRoutes<Prefix, T>,
  handle: <Name extends keyof T & string>(
    name: Name,
    request: T[Name]["request"],
    call: ApiCall,
  ) => Promise<T[Name]["response"]>,
): Handlers<ServiceRoutes<Prefix, T>> {
  const handlers = (Object.keys(family) as (keyof T & string)[]).map((name) => [
    name,
    (call: RawCall) => handle(name, call.input as T[typeof name]["request"], call),
  ]);
  return Object.fromEntries(handlers) as Handlers<ServiceRoutes<Prefix, T>>; // each gets the request of its own route
}
