/**
 * API requests to the node that served this page.
 *
 * console/branch-by-default. A request goes to the branch in the page's URL, unless its route is listed here as one of
 *     the cluster. A branch rejects the routes that it lacks, so a forgotten route fails, and does not change `main`.
 */

import { type EncodedRequest, encodeRequest } from "../../src/api/request-line.ts";
import type { InputOf, ResponseOf } from "../../src/api/route.ts";
import type { RouteAt } from "../../src/api/routes.ts";
import { MAIN, route } from "./route.ts";
import { authorization, requireLogin } from "./session.ts";

export const API = "/_althing/v1/";

/** A failed request, with the error code and message of the node. */
export class RequestError extends Error {
  readonly code: string;
  readonly reason: unknown;

  constructor(code: string, message: string, reason?: unknown) {
    super(message);
    this.code = code;
    this.reason = reason;
  }
}

export type Line = keyof RouteAt;
export type InputAt<L extends Line> = InputOf<RouteAt[L]>;
export type ResponseAt<L extends Line> = ResponseOf<RouteAt[L]>;

interface RequestOptions {
  readonly signal?: AbortSignal;
  readonly timeoutMs?: number;
  /** For work that continues while the user opens another branch. Default: the current one. */
  readonly branch?: string;
}

const TIMEOUT_MS = 10_000;

/** console/branch-by-default. Each one includes the paths below it. */
const CLUSTER_PATHS = [
  ...["audit", "backups", "branches", "branch-diff", "imports", "replication", "scrub", "tablets", "tasks"],
  ...["users", "roles", "login", "whoami", "console/token", "console/permissions", "console/dev"],
  ...["sessions", "statements", "file-sessions", "transactions/{transaction}"],
];

const isOfCluster = (line: Line): boolean =>
  line === "GET transactions" || CLUSTER_PATHS.some((path) => `${line}/`.includes(` ${path}/`));

/** Calls a route of `src/api/`. Only its types are in this page, so it is named by its method and path. */
export function call<L extends Line>(line: L, input: InputAt<L>, options?: RequestOptions): Promise<ResponseAt<L>> {
  const request = encodeRequest(line, input);
  return send({ ...request, path: API + request.path }, isOfCluster(line) ? { ...options, branch: MAIN } : options);
}

/** Calls etcd's JSON gateway. */
export const callEtcd = <T>(path: string, body: object): Promise<T> =>
  send({ method: "POST", path: `/v3/${path}`, body: JSON.stringify(body) });

async function send<T>(
  { method, path, body }: EncodedRequest,
  { signal, timeoutMs = TIMEOUT_MS, branch = route.value.branch }: RequestOptions = {},
): Promise<T> {
  const limit = AbortSignal.timeout(timeoutMs);
  const sent = authorization(branch);
  let response: Response;
  let json: unknown;
  try {
    response = await fetch(path, {
      method,
      signal: signal === undefined ? limit : AbortSignal.any([signal, limit]),
      headers: { ...sent, ...(body === undefined ? {} : { "content-type": "application/json" }) },
      body: body ?? null,
    });
    json = await response.json();
  } catch (cause) {
    if (signal?.aborted === true) throw new RequestError("ABORTED", "The request was canceled");
    const why = limit.aborted ? `the request timed out after ${timeoutMs / 1_000} s` : "the connection failed";
    throw new RequestError(
      "UNREACHABLE",
      `The node is unreachable: ${cause instanceof SyntaxError ? "the response is not JSON" : why}`,
    );
  }
  if (response.ok) return json as T; // the node and this page have the same version
  const error = parseError(json, response.status);
  if (response.status === 401 && path !== `${API}login`) onUnauthenticated(sent, error);
  throw error;
}

/** Opens the login page, unless the user has logged in since the request was sent. */
export function onUnauthenticated(sent: ReturnType<typeof authorization>, error: RequestError): void {
  const tokenIn = (headers: typeof sent): string => /^Bearer ([^~]*)/.exec(headers["authorization"] ?? "")?.[1] ?? "";
  if (tokenIn(sent) === tokenIn(authorization())) requireLogin(error);
}

/** Parses an error body: `{error: {code, message}}` from the API, or `{error: string}` from etcd's gateway. */
export function parseError(json: unknown, status: number): RequestError {
  const error = typeof json === "object" && json !== null && "error" in json ? json.error : undefined;
  if (typeof error === "string") return new RequestError(String(status), error);
  if (typeof error === "object" && error !== null && "message" in error) {
    const code = "code" in error ? String(error.code) : String(status);
    return new RequestError(code, String(error.message), "reason" in error ? error.reason : undefined);
  }
  return new RequestError(String(status), `The node responded with status ${status}`);
}

export const errorMessage = (error: unknown): string => (error instanceof Error ? error.message : "unknown error");
