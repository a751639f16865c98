/**
 * Handles a saga's request in a participant service.
 * Source  the server side of the protocol in `http/branch-protocol.ts`.
 *
 * saga-service/signed-only. A request that is not signed with the service's secret reaches no handler.
 * saga-service/opaque-errors. Internal errors are not exposed: the response names no table and no file.
 */

import type { SignedRequest } from "../../access/message-signature.ts";
import { fromUtf8 } from "../../base/bytes.ts";
import { notify } from "../../base/notify.ts";
import { type JsonCompatible, jsonText } from "../../database/value-codec.ts";
import type { StandardSchema } from "../context.ts";
import { failureOfAttempt, RetryLater, SagaAbort } from "../failure.ts";
import { type Branch, branchSignature } from "../http/branch-protocol.ts";
import { UNDO_SUFFIX } from "../journal.ts";
import type { Barrier, Passed } from "./barrier.ts";

export interface ServiceCall<B = unknown> extends Branch {
  /** The idempotency key, which is the same in every attempt. Pass it to downstream services. */
  readonly key: string;
  /** The request body. */
  readonly body: B;
}

export interface ParticipantOptions<C, B = unknown> {
  /** The secret that the engine signs its requests with. Without it, requests are not authenticated. */
  readonly secret?: string;
  /** Validates the request body with a valibot, zod or arktype schema. Without it, the body is `unknown`. */
  readonly body?: StandardSchema<B>;
  /** `pgBarrier(pool)` or `mysqlBarrier(pool)`. Without it, the handlers must deduplicate by `key`. */
  readonly barrier?: Barrier<C>;
  /** Receives errors that cause a response with status 500. By default they are emitted as process warnings. */
  readonly onError?: (error: unknown) => void;
}

/**
 * `db` is the connection whose transaction also writes the barrier row. The return value of `action` is the result of
 * the step, and that of `compensate` is ignored. Throw `SagaAbort` for a business failure.
 */
export interface Handlers<C, B = unknown> {
  readonly action: (call: ServiceCall<B>, db: C) => unknown;
  readonly compensate?: (call: ServiceCall<B>, db: C) => unknown;
}

export interface ServiceResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
}

export async function responseOf<C, B>(
  request: SignedRequest,
  { secret, barrier, body, onError }: ParticipantOptions<C, B>,
  handlers: Handlers<C, B>,
  nowMs: number,
): Promise<ServiceResponse> {
  // saga-service/signed-only
  const fault = secret === undefined ? undefined : branchSignature.fault(request, secret, nowMs);
  if (fault !== undefined) return failed(401, fault);
  const sent = callOf(request);
  if (typeof sent === "string") return failed(400, sent);
  try {
    const checked = await body?.["~standard"].validate(sent.body);
    if (checked?.issues !== undefined) {
      return failed(400, `the body is wrong: ${checked.issues.map(({ message }) => message).join("; ")}`);
    }
    // Without a schema, B is unknown
    const call: ServiceCall<B> = { ...sent, body: checked === undefined ? (sent.body as B) : checked.value };
    const handler = handlers[call.op];
    if (handler === undefined) return failed(501, "this service cannot undo it");
    const work = async (db: C): Promise<unknown> => {
      const result = await handler(call, db);
      return call.op === "action" ? result : undefined; // a compensation may return anything, such as a query's result
    };
    const passed: Passed =
      barrier === undefined
        ? { type: "done", value: await work(undefined as C) }
        : await barrier.pass(barrierBranchOf(call), work); // without a barrier, C is undefined
    if (passed.type === "late") return failed(409, "it was compensated before it arrived");
    const value = passed.type === "empty" ? undefined : passed.value;
    return value === undefined ? { status: 204, headers: {}, body: "" } : json(200, value as JsonCompatible);
  } catch (error) {
    if (error instanceof SagaAbort)
      return json(409, { reason: error.message, details: failureOfAttempt(error).details ?? null });
    if (error instanceof RetryLater) {
      const response = failed(425, error.message);
      return { ...response, headers: { ...response.headers, "retry-after": String(Math.ceil(error.afterMs / 1_000)) } };
    }
    notify(() => onError?.(error));
    return failed(500, "the service has failed; its log says why"); // saga-service/opaque-errors
  }
}

/** The barrier identifies a step by its idempotency key, because a later run may have the same id and step names. */
function barrierBranchOf({ run, op, key }: ServiceCall): Branch {
  const ofAction = op === "compensate" && key.endsWith(UNDO_SUFFIX) ? key.slice(0, -UNDO_SUFFIX.length) : key;
  return { run, op, branch: ofAction.startsWith(`${run}/`) ? ofAction.slice(run.length + 1) : ofAction };
}

/** Returns an error message if the request is invalid. */
function callOf({ headers, body }: SignedRequest): ServiceCall | string {
  const run = decoded(headers["saga-run"]);
  const branch = decoded(headers["saga-branch"]);
  const op = headers["saga-op"];
  const key = decoded(headers["idempotency-key"]?.replace(/^"|"$/g, ""));
  if (run === undefined || branch === undefined || key === undefined)
    return "Saga-Run, Saga-Branch or Idempotency-Key is missing or wrong";
  if (op !== "action" && op !== "compensate") return "Saga-Op must be action or compensate";
  try {
    return { run, branch, op, key, body: body.length === 0 ? undefined : (JSON.parse(fromUtf8(body)) as unknown) };
  } catch {
    return "the body is not JSON";
  }
}

function decoded(text: string | undefined): string | undefined {
  if (text === undefined || text === "") return undefined;
  try {
    return decodeURIComponent(text);
  } catch {
    return undefined;
  }
}

const failed = (status: number, reason: string): ServiceResponse => json(status, { reason });

const json = (status: number, value: JsonCompatible): ServiceResponse => ({
  status,
  headers: { "content-type": "application/json" },
  body: jsonText(value),
});
