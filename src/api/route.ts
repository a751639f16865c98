/** The declaration of one route of the JSON API. The server, the clients and the reference page all follow it. */
import type { AccessRule } from "../access/access-rule.ts";
import { fields, type Schema, typed } from "./fields.ts";
import type { Line, NamesIn, Sent } from "./request-line.ts";

export type Effect = "read" | "idempotent" | "once";

export interface RouteOptions {
  /**
   * Whether a client may repeat the request after an unknown outcome. A `read` changes nothing. Default: `read` for a
   * GET, and otherwise `once`.
   */
  readonly effect?: Effect;
  /** The body contains keys with values, so it may be as large as a transaction. */
  readonly carriesData?: boolean;
  /** An integer beyond 2^53 in the body is read as a `bigint`, and not rounded. */
  readonly hasBigints?: boolean;
  /** The request may wait for a change, so its latency is not recorded. */
  readonly isLongPoll?: boolean;
  /** The response describes only the node that serves it (http-api/removed-node). */
  readonly isAboutNode?: boolean;
  /** The request leaves something that continues to act for the caller (access/current-before-changing). */
  readonly actsLater?: boolean;
}

/** A client sends `Json`, the handler receives `Request`, and the client receives `Response`. */
export interface Route<L extends Line = Line, Json = unknown, Request = unknown, Response = unknown>
  extends RouteOptions {
  readonly line: L;
  /** Checked first (http-access/rule-first). A POST that requires `OPERATE` is recorded in the audit log. */
  readonly rule: AccessRule;
  /** Completes "Cannot …" if the request is invalid. It may contain the names of the path. */
  readonly operation: string;
  /** The query of a GET, or the body of a POST. */
  readonly request: Schema<Request, Json>;
  readonly response: Schema<Response>;
}

/** The routes of one subject, by name. */
export type RouteFamily = Readonly<Record<string, Route>>;

/** The names in the path, and the fields of the request. */
export type InputOf<R> =
  R extends Route<infer L, infer Json> ? { readonly [_ in NamesIn<L>]: string | number | bigint } & Sent<Json> : never;

export type ResponseOf<R> = R extends Route<Line, unknown, unknown, infer Response> ? Response : never;

const defaults = { request: fields({}), response: typed() };

/** Without `request` the route accepts no fields, and without `response` it returns `{}`. */
export function route<const L extends Line, Json = object, Request = object, Response = void>(
  line: L,
  rule: AccessRule,
  operation: string,
  options: RouteOptions & { readonly request?: Schema<Request, Json>; readonly response?: Schema<Response> } = {},
): Route<L, NoInfer<Json>, NoInfer<Request>, NoInfer<Response>> {
  const effect = line.startsWith("GET") ? "read" : "once";
  // The defaults of the type parameters are the types of `defaults`.
  return { line, rule, operation, effect, ...defaults, ...options } as Route<L, Json, Request, Response>;
}

/** For a request that changes nothing, although others of its route may. */
export const asRead = <R extends Route>(declared: R): R => ({ ...declared, effect: "read" });

export type Calls<T> = { readonly [_ in keyof T]: { readonly request: object; readonly response: object } };

export type ServiceRoutes<Prefix extends string, T extends Calls<T>> = {
  readonly [Name in keyof T & string]: Route<
    `POST ${Prefix}/${Name}`,
    T[Name]["request"],
    T[Name]["request"],
    T[Name]["response"]
  >;
};

/** One POST for each call of a service whose types a lower layer declares. Its handlers check the permissions. */
export function serviceRoutes<Prefix extends string, T extends Calls<T>>(
  prefix: Prefix,
  requests: { readonly [Name in keyof T]: Schema<T[Name]["request"], unknown> },
  options: { readonly [_ in keyof T]?: RouteOptions & { readonly rule?: AccessRule } },
  effectOf: (name: keyof T) => Effect,
): ServiceRoutes<Prefix, T> {
  const routes = Object.entries<Schema<unknown>>(requests).map(([name, request]) => [
    name,
    route(`POST ${prefix}/${name}`, "handler", `serve ${prefix}/${name}`, {
      request,
      effect: effectOf(name as keyof T),
      ...options[name as keyof T],
    }),
  ]);
  return Object.fromEntries(routes) as ServiceRoutes<Prefix, T>; // it has the keys of `requests`
}
