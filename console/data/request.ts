/** Requests to the node that this page came from. */

export const API = "/_althing/v1/";

/** What went wrong, in the node's own words. */
export class RequestError extends Error {
  readonly code: string;

  constructor(code: string, message: string) {
    super(message);
    this.code = code;
  }
}

export interface RequestOptions {
  /** Makes it a POST. */
  readonly body?: unknown;
  readonly signal?: AbortSignal;
  readonly timeoutMs?: number;
}

const TIMEOUT_MS = 10_000;

/** Below the prefix of the API, or from `/`. Fails with RequestError. */
export async function request<T>(
  path: string,
  { body, signal, timeoutMs = TIMEOUT_MS }: RequestOptions = {},
): Promise<T> {
  const limit = AbortSignal.timeout(timeoutMs);
  let response: Response;
  let answer: unknown;
  try {
    response = await fetch(path.startsWith("/") ? path : API + path, {
      method: body === undefined ? "GET" : "POST",
      signal: signal === undefined ? limit : AbortSignal.any([signal, limit]),
      ...(body === undefined ? {} : { body: JSON.stringify(body), headers: { "content-type": "application/json" } }),
    });
    answer = await response.json();
  } catch (cause) {
    if (signal?.aborted === true) throw new RequestError("ABORTED", "This question is not needed any more");
    const why = limit.aborted ? `it has not answered for ${timeoutMs / 1_000} s` : "it does not answer";
    throw new RequestError(
      "UNREACHABLE",
      `Cannot ask this node: ${why}${cause instanceof SyntaxError ? " in JSON" : ""}`,
    );
  }
  if (response.ok) return answer as T; // the node is of the same version as this page
  throw parseError(answer, response.status);
}

/** The API has `{error: {code, message}}`, and etcd's gateway `{error: text}`. */
export function parseError(answer: unknown, status: number): RequestError {
  const error = typeof answer === "object" && answer !== null && "error" in answer ? answer.error : undefined;
  if (typeof error === "string") return new RequestError(String(status), error);
  if (typeof error === "object" && error !== null && "message" in error) {
    return new RequestError("code" in error ? String(error.code) : String(status), String(error.message));
  }
  return new RequestError(String(status), `The node answered with status ${status}`);
}

export const errorMessage = (error: unknown): string => (error instanceof Error ? error.message : "it has no name");
