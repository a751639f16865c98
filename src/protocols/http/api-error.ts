/**
 * Errors of the JSON API: `{ "error": { code, message, retry, … } }`, and the HTTP status of each error code.
 * Source  RFC 9110, section 15 (the meaning of each status; a client treats an unknown status like the first of its
 *         class).
 *
 * http-api/no-automatic-retry. A request that may have been executed never gets a status that common tools retry
 *     automatically. `curl --retry` retries even a POST after 500, 502, 503 and 504. So an unknown outcome has the
 *     status 520, which is not registered and not retried.
 */
import type { ServerResponse } from "node:http";
import { AssertionError } from "../../base/assert.ts";
import { type ErrorCode, isCoreError, messageOf } from "../../base/errors.ts";
import type { Observer } from "../../ports/observer.ts";
import { respondJson } from "./respond.ts";

const UNKNOWN = 520;

/** Complete for every `ErrorCode`: a new code does not compile without a status here. */
export const httpStatusOfError: Readonly<Record<ErrorCode, number>> = {
  GROUP_NO_LEADER: 503,
  GROUP_OVERLOADED: 429,
  GROUP_DAMAGED: 500,
  OUTCOME_UNKNOWN: UNKNOWN,
  SESSION_EXPIRED: UNKNOWN,
  TIMEOUT: UNKNOWN,
  ABORTED: UNKNOWN,
  CLOSED: 503,
  NOT_LEADER: 503,
  MEMBERSHIP_REJECTED: 409,
  REQUEST_INVALID: 400,
  REQUEST_TOO_LARGE: 413,
  VALUE_TOO_DEEP: 400,
  UNAUTHENTICATED: 401,
  ACCESS_DENIED: 403,
  NOT_FOUND: 404,
  CONFLICT: 409,
  ALREADY_EXISTS: 412,
  CHECK_FAILED: 412,
  TXN_RETRY: 409,
  TXN_DEADLOCK: 409,
  TXN_LOCK_TIMEOUT: 409,
  TXN_TIMEOUT: 503,
  SNAPSHOT_TOO_OLD: 410,
  SAGA_ABORTED: 409,
  SAGA_PARKED: 409,
  JOB_FAILED: 422,
  CONFIG_INVALID: 400,
  DISK_FULL: 507,
  QUOTA_EXCEEDED: 507,
  DISK_FAILED: 500,
  DATA_LOCKED: 500,
  DATA_OLDER: 500,
  DATA_NEWER: 500,
  DATA_FOREIGN: 500,
  DATA_CORRUPT: 500,
  ADDRESS_IN_USE: 500,
  ADDRESS_UNSAFE: 500,
  UNREACHABLE: 503,
};

/** The details of an error that are sent to the client. */
const sentDetails = ["errno", "field", "missing", "next", "reason", "statement", "transaction"] as const;

export interface ApiFailure {
  readonly status: number;
  readonly body: { readonly error: Readonly<Record<string, unknown>> };
}

/** Rethrows a failed assertion, which stops the node. Details of other unexpected errors go only to the Observer. */
export function apiFailure(error: unknown, path: string, observer: Observer): ApiFailure {
  if (error instanceof AssertionError) throw error;
  if (isCoreError(error)) {
    const { code, message, retry, details } = error;
    const more = Object.fromEntries(sentDetails.flatMap((name) => (name in details ? [[name, details[name]]] : [])));
    return { status: httpStatusOfError[code], body: { error: { code, message, retry, ...more } } };
  }
  observer.observe({ type: "request-handler-failed", level: "error", path, message: messageOf(error) });
  return {
    status: UNKNOWN,
    body: { error: { code: "INTERNAL", message: "Cannot finish: internal error", retry: "unsafe" } },
  };
}

export function respondFailure(response: ServerResponse, { status, body }: ApiFailure): void {
  if (status === 401 && !response.headersSent) response.setHeader("www-authenticate", 'Bearer realm="althing"');
  respondJson(response, status, `${JSON.stringify(body)}\n`);
}
