/** API requests to the node that served this page. */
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

export interface RequestOptions {
  /** If set, the request is a POST with this JSON body. */
  readonly body?: unknown;
  readonly signal?: AbortSignal;
  readonly timeoutMs?: number;
}

const TIMEOUT_MS = 10_000;

/** Sends a request and parses the JSON response. A `path` without a leading `/` is relative to `API`. */
export async function request<T>(
  path: string,
  { body, signal, timeoutMs = TIMEOUT_MS }: RequestOptions = {},
): Promise<T> {
  const limit = AbortSignal.timeout(timeoutMs);
  const sent = authorization();
  let response: Response;
  let json: unknown;
  try {
    response = await fetch(path.startsWith("/") ? path : API + path, {
      method: body === undefined ? "GET" : "POST",
      signal: signal === undefined ? limit : AbortSignal.any([signal, limit]),
      headers: { ...sent, ...(body === undefined ? {} : { "content-type": "application/json" }) },
      ...(body === undefined ? {} : { body: JSON.stringify(body) }),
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
  if (response.status === 401 && path !== "login") onUnauthenticated(sent, error);
  throw error;
}

/** Opens the login page, unless the user has logged in since the request was sent. */
export function onUnauthenticated(sent: ReturnType<typeof authorization>, error: RequestError): void {
  if (sent["authorization"] === authorization()["authorization"]) requireLogin(error);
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
