/**
 * Decodes JSON response bodies, and converts an error response into an `AlthingError`.
 * Source  `protocols/http/api-error.ts` writes these responses.
 */
import { AlthingError, type ErrorCode, errors } from "../../base/errors.ts";

const MAX_QUOTED_CHARACTERS = 300;

/** A server sends this status, without a body, before it handles the request. */
const HEADERS_TOO_LARGE = 431;

/**
 * Returns the node's own error if the body contains one. Any other response, except `HEADERS_TOO_LARGE`, says nothing
 * about the outcome. So it becomes OUTCOME_UNKNOWN with `details.status`, and with `details.remoteCode` if the code is
 * unknown to this version.
 */
export function responseError(endpoint: string, status: number, body: Uint8Array): AlthingError {
  if (status === HEADERS_TOO_LARGE) {
    const why = "its URL and headers are too large; nothing was changed. Shorten the path, the metadata or the token";
    return new AlthingError("REQUEST_TOO_LARGE", `Cannot complete the request to ${endpoint}: ${why}`);
  }
  const error = fieldOf(jsonOf(body), "error");
  const code = fieldOf(error, "code");
  const message = fieldOf(error, "message");
  if (typeof code !== "string" || typeof message !== "string") {
    const text = `Cannot complete the request to ${endpoint}: ${describe(status, body)}`;
    return new AlthingError("OUTCOME_UNKNOWN", text, { details: { status, next: "use the endpoint of another node" } });
  }
  if (!isErrorCode(code)) {
    return new AlthingError("OUTCOME_UNKNOWN", `${message} (at ${endpoint})`, {
      details: { status, remoteCode: code },
    });
  }
  const { code: _, message: __, retry: ___, ...details } = error as Readonly<Record<string, unknown>>; // it has fields
  return new AlthingError(code, message, { details });
}

function describe(status: number, body: Uint8Array): string {
  if (status === 404) return "it has no keyspace: it is an acceptor or another kind of server";
  const text = new TextDecoder().decode(body.subarray(0, MAX_QUOTED_CHARACTERS)).trim();
  if (text === "" || text.startsWith("<")) return `a proxy or another server responded with HTTP status ${status}`;
  return `HTTP status ${status}, ${text.replace(/\p{Cc}+/gu, " ")}`;
}

const isErrorCode = (code: string): code is ErrorCode => Object.hasOwn(errors, code);

/** Returns undefined if `json` is not an object or lacks the field. */
export function fieldOf(json: unknown, name: string): unknown {
  return typeof json === "object" && json !== null && name in json ? json[name as keyof typeof json] : undefined;
}

/** Returns undefined if the bytes are not valid JSON. */
export function jsonOf(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(new TextDecoder().decode(bytes)) as unknown;
  } catch {
    return undefined;
  }
}
