/**
 * The JSON API under `/_althing/v1/`: tablets, nodes, transactions, users and file metadata, for the command line and
 * for applications in any language. `docs/reference/http-api.md` is the user documentation.
 * Source  RFC 9110, sections 9 and 15 (methods, statuses); RFC 8259 (JSON).
 *
 * http-api/body-limit. Each path limits the size of the request body. A larger body is rejected before it is buffered.
 * http-api/json-response. Every response but a stream of events is one JSON object. If the request failed, the object
 *     has the field `error`.
 * http-api/body-digest. If a request has a `Content-MD5`, or a digest in `x-amz-content-sha256`, its body is verified
 *     against it. This binds signed requests to their bodies.
 * http-api/removed-node. A node that was removed from the cluster reports only on itself. Its view of the cluster is
 *     outdated, so it rejects the other monitoring requests with an error on which clients try the next node.
 * http-api/branch-routes. A branch has only those routes of its families that authenticate and need no permission of
 *     the cluster. It declines all other paths.
 */

import { createHash } from "node:crypto";
import type { IncomingMessage, ServerResponse } from "node:http";
import { setImmediate as nextIteration } from "node:timers/promises";
import { AUDIT, MONITOR, OPERATE } from "../../access/access-rule.ts";
import { accountOf, type Principal } from "../../access/principal.ts";
import type { RouteFamily } from "../../api/route.ts";
import { type ApiRoutes, apiRoutes } from "../../api/routes.ts";
import { AlthingError } from "../../base/errors.ts";
import { checkShapesInSlices, findSizeLimit } from "../../base/json-depth.ts";
import { parseInPieces } from "../../base/json-pieces.ts";
import type { Account } from "../../base/ledger.ts";
import { runToEnd, type Steps } from "../../base/slices.ts";
import type { Limits } from "../../config/limits.ts";
import { API_PREFIX } from "../../database/remote/api-path.ts";
import { DEPTH_MAX } from "../../database/value-codec.ts";
import { parseJson } from "../../formats/text/json-lines.ts";
import { removedError } from "../../group/group-errors.ts";
import type { KeyspaceAdmin } from "../../node/tablets/keyspace-admin.ts";
import type { Observer } from "../../ports/observer.ts";
import type { TransactionService } from "../../txn/transaction-service.ts";
import type { ClientBudget } from "../client-budget.ts";
import { apiFailure, respondFailure } from "../http/api-error.ts";
import type { HttpAccess } from "../http/http-access.ts";
import { longPolls, respondJson } from "../http/respond.ts";
import { ResponseMemory } from "../http/response-memory.ts";
import { receiveApiBody } from "./api-body.ts";
import { EventStream } from "./event-stream.ts";
import { signedDigest } from "./file-guard.ts";
import { type BoundRoute, bindRoutes, type Handlers } from "./route.ts";

/** The parts of a node's keyspace that the API uses. */
export interface KeyspaceSource {
  readonly admin: KeyspaceAdmin;
  readonly service: TransactionService;
}

/** A route without a handler does not compile. `undefined`: the node lacks this service, and so has no such paths. */
export type ApiHandlers = {
  readonly [Family in keyof ApiRoutes]:
    | Handlers<ApiRoutes[Family]>
    | (Family extends OptionalFamily ? undefined : never);
};
type OptionalFamily = "users" | "roles" | "login" | "join" | "tasks" | "debug" | "dev" | "consoleToken";

export interface ApiOptions {
  readonly handlers: Partial<ApiHandlers>;
  readonly http: HttpAccess;
  readonly limits: Pick<Limits, "transactionBytesMax">;
  readonly budget: ClientBudget;
  readonly observer: Observer;

  /** Default: the node is a member. */
  readonly isRemoved?: (() => boolean) | undefined;
}

/** For requests without values: they contain a key or a list of nodes. */
const PLAIN_BODY_BYTES_MAX = 64 * 1024;
/** Allowance for the parts of a transaction request that are not written data: field names and read-only statements. */
const STATEMENT_BYTES = 4 * 1024 * 1024;

interface Caller {
  readonly names: readonly string[];
  readonly principal: Principal;
}

interface KnownRoute {
  readonly route: BoundRoute;
  readonly parts: readonly string[];
}

export class JsonApi {
  readonly #options: ApiOptions;
  readonly #routes: readonly KnownRoute[];

  constructor(options: ApiOptions) {
    this.#options = options;
    const routes = Object.entries<RouteFamily>(apiRoutes).flatMap(([name, family]) => {
      const handlers = options.handlers[name as keyof ApiRoutes] as Handlers<RouteFamily> | undefined; // of this family
      return handlers === undefined ? [] : bindRoutes(family, handlers);
    });
    const isServed = ({ rule }: BoundRoute): boolean =>
      options.http.access.branch === undefined || rule === "handler" || rule === "authenticated";
    this.#routes = routes.filter(isServed).map((route) => ({ route, parts: route.path.split("/") }));
  }

  /** As `METHOD PATH`. */
  get routes(): readonly string[] {
    return this.#routes.map(({ route }) => `${route.method} ${API_PREFIX}${route.path}`);
  }

  /** Serves a request under the prefix. False: the path is not under it. */
  serve(path: string, request: IncomingMessage, response: ServerResponse): boolean {
    if (!path.startsWith(API_PREFIX)) return false;
    const names = path.slice(API_PREFIX.length).split("/");
    const routes = this.#routesAt(names);
    const found = routes.find(({ route }) => route.method === request.method);
    if (found === undefined) {
      if (this.#options.http.access.branch !== undefined) return false; // http-api/branch-routes
      request.resume();
      this.#rejectRoute(path, [...new Set(routes.map(({ route }) => route.method))], response);
      return true;
    }
    const { route, parts } = found;
    const parameters = names.filter((_, i) => parts[i] === "{}");
    this.#options.http.authorize(request, route.rule, operationAt(path)).then(
      (principal) => {
        const call = { names: parameters, principal };
        if (route.method === "POST") return this.#receive(route, call, path, response);
        request.resume();
        const respond = (): void => void this.#respond(route, call, () => queryOf(request.url ?? ""), path, response);
        this.#options.budget.time.inTurn(accountOf(principal), respond);
      },
      (error: unknown) => {
        request.resume();
        this.#fail(error, path, response);
      },
    );
    return true;
  }

  /** A literal path wins over one with `{}`: `transactions/run` is not the transaction with the id "run". */
  #routesAt(names: readonly string[]): readonly KnownRoute[] {
    const matching = this.#routes.filter(({ parts }) => matches(parts, names));
    const literal = matching.filter(({ parts }) => !parts.includes("{}"));
    return literal.length > 0 ? literal : matching;
  }

  #rejectRoute(path: string, methods: readonly string[], response: ServerResponse): void {
    const truncated = path.slice(0, 256);
    if (methods.length === 0) {
      const error = new AlthingError("NOT_FOUND", `Cannot find ${truncated}: the API has no such path`);
      this.#fail(error, path, response);
      return;
    }
    response.setHeader("allow", methods.join(", "));
    const error = new AlthingError(
      "REQUEST_INVALID",
      `Cannot use this method at ${truncated}: use ${methods.join(" or ")}`,
    );
    this.#fail(error, path, response, 405);
  }

  /** http-api/body-limit */
  #receive(route: BoundRoute, call: Caller, path: string, response: ServerResponse): void {
    const { limits, budget } = this.#options;
    const base64Bytes = Math.ceil((limits.transactionBytesMax * 4) / 3);
    const bytesMax = route.carriesData === true ? base64Bytes + STATEMENT_BYTES : PLAIN_BODY_BYTES_MAX;
    receiveApiBody(response, { bytesMax, budget, principal: call.principal, what: "request" }, (bytes) => {
      void this.#respond(route, call, () => bodyOf(response.req, bytes(), route), path, response);
    });
  }

  async #respond(
    route: BoundRoute,
    { names, principal }: Caller,
    read: () => Steps<unknown>,
    path: string,
    response: ServerResponse,
  ): Promise<void> {
    const closed = new AbortController();
    response.once("close", () => closed.abort());
    if (response.destroyed) closed.abort(); // the client has left during its authentication
    if (route.isLongPoll === true) longPolls.add(response);
    const { unread, time } = this.#options.budget;
    const account = accountOf(principal);
    const memory = new ResponseMemory(unread, account, response);
    let result: object;
    try {
      // access/current-before-changing. Not before the body has arrived, which the client can delay.
      if (changesAccess(route)) await this.#options.http.authenticator.users?.refresh();
      this.#options.http.require(principal, route.rule, operationAt(path)); // http-access/rule-first
      if (reportsOnCluster(route) && this.#options.isRemoved?.() === true) throw removedError(operationAt(path));
      const { signal } = closed;
      const handleInput = (input: unknown): Promise<object> =>
        route.handle({ names, principal, input, request: response.req, signal, memory });
      const handle = (): Promise<object> => {
        const reading = read();
        const first = reading.next();
        if (first.done === true) return handleInput(first.value);
        return this.#inSlices(reading, account, signal, (input) => {
          this.#options.http.require(principal, route.rule, operationAt(path)); // it may have been revoked meanwhile
          return handleInput(input);
        });
      };
      const isAudited = route.method === "POST" && route.rule === OPERATE;
      const action = isAudited ? route.path.replaceAll("/{}", "").replaceAll("/", ".") : undefined;
      result = await (action === undefined
        ? handle()
        : this.#options.http.access.audited(principal, { category: "admin", action, target: names[0] }, handle));
      if (!(result instanceof EventStream)) {
        const json = time.run(account, () => `${JSON.stringify(result)}\n`); // fails above the longest string
        if (route.method === "GET") memory.reserve(json.length);
        else memory.reserveAfterEffects(json.length);
        return respondJson(response, 200, json);
      }
    } catch (error) {
      this.#fail(error, path, response);
      return;
    }
    await result.send(response, path, this.#options.observer);
  }

  /** Runs each remaining slice, and then `handle`, in a turn of the account and an event-loop iteration of its own. */
  async #inSlices(
    steps: Steps<unknown>,
    account: Account,
    signal: AbortSignal,
    handle: (result: unknown) => Promise<object>,
  ): Promise<object> {
    const { time } = this.#options.budget;
    for (let step: IteratorResult<void, unknown> | undefined; ; step = time.run(account, () => steps.next())) {
      await nextIteration();
      for (let wait = time.turn(account); wait !== undefined; wait = time.turn(account)) await wait;
      if (signal.aborted) throw new AlthingError("ABORTED", "Cannot read the request: its client has disconnected");
      if (step?.done !== true) continue;
      const { value } = step;
      return await time.run(account, () => handle(value));
    }
  }

  /** http-api/json-response */
  #fail(error: unknown, path: string, response: ServerResponse, status?: number): void {
    const failure = apiFailure(error, path, this.#options.observer);
    respondFailure(response, { ...failure, status: status ?? failure.status });
  }
}

const operationAt = (path: string): string => `use ${path.slice(0, 256)}`;

const changesAccess = ({ method, rule: [action], actsLater }: BoundRoute): boolean =>
  method === "POST" && (action === "users" || action === "members" || action === "backup" || actsLater === true);

/** http-api/removed-node */
const reportsOnCluster = ({ rule, isAboutNode }: BoundRoute): boolean =>
  (rule === MONITOR || rule === AUDIT) && isAboutNode !== true;

function matches(parts: readonly string[], names: readonly string[]): boolean {
  return (
    parts.length === names.length && parts.every((part, i) => (part === "{}" ? names[i] !== "" : part === names[i]))
  );
}

// oxlint-disable-next-line require-yield -- a URL is one slice
function* queryOf(url: string): Steps<unknown> {
  const at = url.indexOf("?");
  return Object.fromEntries(new URLSearchParams(at === -1 ? "" : url.slice(at + 1)));
}

/** A value may be nested as deeply as in the embedded API, and the enclosing request adds a few levels. */
const LEVELS_MAX: number = DEPTH_MAX + 10;

/** Converting a request cannot be interrupted. The limit allows 10,000 statements of 40 values. */
const VALUES_MAX = 400_000;

/** The fields of a POST. If others were ignored, such as `?namespace=` or `If-Match`, it would do something else. */
function bodyOf({ url = "", headers }: IncomingMessage, bytes: Uint8Array, route: BoundRoute): Steps<unknown> {
  const ignored = /\?./.test(url) ? "the URL" : ["if-match", "if-none-match"].find((name) => name in headers);
  if (ignored === undefined) return jsonInSlices(verified(bytes, headers), route.hasBigints);
  const reason = `a POST has its fields in the JSON body, not in ${ignored}`;
  throw new AlthingError("REQUEST_INVALID", `Cannot read the request: ${reason}`);
}

const strict = new TextDecoder("utf-8", { fatal: true });

/** http-api/body-digest. Fails with REQUEST_INVALID. */
export function verified(body: Uint8Array, headers: IncomingMessage["headers"]): Uint8Array {
  const { "content-md5": md5 } = headers;
  const sha256 = signedDigest(headers);
  if (md5 !== undefined && md5 !== createHash("md5").update(body).digest("base64")) {
    throw new AlthingError("REQUEST_INVALID", "Cannot read the request: its Content-MD5 does not match the body");
  }
  if (sha256 !== undefined && sha256 !== createHash("sha256").update(body).digest("hex")) {
    throw new AlthingError("REQUEST_INVALID", "Cannot read the request: its SHA-256 does not match the body");
  }
  return body;
}

/** An empty body is an empty object. Fails with REQUEST_INVALID, REQUEST_TOO_LARGE or VALUE_TOO_DEEP. */
export const jsonOf = (body: Uint8Array): unknown => runToEnd(jsonInSlices(body));

function* jsonInSlices(body: Uint8Array, hasBigints = false): Steps<unknown> {
  if (body.length === 0) return {};
  const limit = yield* findSizeLimit(body, LEVELS_MAX, VALUES_MAX);
  if (limit === "depth") {
    throw new AlthingError(
      "VALUE_TOO_DEEP",
      `Cannot read the request: it is nested more than ${LEVELS_MAX} levels deep`,
    );
  }
  if (limit === "values")
    throw new AlthingError("REQUEST_TOO_LARGE", `Cannot read the request: it has over ${VALUES_MAX} values; split it`);
  try {
    const text = strict.decode(body);
    yield* checkShapesInSlices("read the request", text);
    return yield* parseInPieces(text, hasBigints ? (piece) => parseJson(piece, BigInt) : JSON.parse);
  } catch (error) {
    if (error instanceof AlthingError) throw error;
    const reason = error instanceof SyntaxError ? error.message : "it is not UTF-8";
    throw new AlthingError("REQUEST_INVALID", `Cannot read the request as JSON: ${reason}`, { cause: error });
  }
}
