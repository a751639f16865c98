/**
 * The HTTP protocol between a saga and a participant service.
 * Source  IETF draft "The Idempotency-Key HTTP Header Field" (07). RFC 9110, section 10.2.3 (Retry-After). RFC 8470,
 *         section 5.2 (425). W3C Trace Context, section 3.2 (traceparent).
 *
 *     POST /charge HTTP/1.1
 *     Idempotency-Key: "o1/5f…c2/charge"   the same in each attempt; the compensation appends `/undo`
 *     Saga-Run: o1                     a later run may have the same id, but never the same keys
 *     Saga-Branch: charge              the step
 *     Saga-Op: action                  or compensate
 *     Saga-Timeout-Ms: 60000           the caller stops waiting after this time
 *
 * | Response | Meaning |
 * |---|---|
 * | 2xx | done; the body is the result |
 * | 202 | accepted, not done. Poll `Location` if present, otherwise retry |
 * | 409 | a business failure. The step fails with `SagaAbort` |
 * | 425, or 503 with `Retry-After` | not ready. Retry after that delay, without a limit |
 * | anything else, or none | outcome unknown. Retry with backoff |
 */
import { MessageSignature } from "../../access/message-signature.ts";
import { utf8 } from "../../base/bytes.ts";
import { sha256 } from "../../base/sha256.ts";
import type { JsonCompatible } from "../../database/value-codec.ts";
import { parseJson } from "../../formats/text/json-lines.ts";
import type { OutboundResponse } from "../../ports/outbound.ts";

export type BranchOp = "action" | "compensate";

/** Identifies the run and step that a request belongs to. */
export interface Branch {
  readonly run: string;
  readonly branch: string;
  readonly op: BranchOp;
}

const signedHeaders = ["idempotency-key", "saga-run", "saga-branch", "saga-op"] as const;
export const branchSignature: MessageSignature = new MessageSignature("saga", signedHeaders);

/** The retry delay if the participant did not specify one. */
const RETRY_AFTER_MS = 1_000;
/** `Retry-After: 0` or a past date must not cause a busy loop, in which each attempt is also journaled. */
const RETRY_AFTER_MS_MIN = 200;
const RETRY_AFTER_MS_MAX = 86_400_000;
const REASON_MAX = 500;

export function branchHeaders(
  { run, branch, op }: Branch,
  key: string,
  timeoutMs: number,
): Readonly<Record<string, string>> {
  const trace = hex(run).slice(0, 32);
  return {
    "idempotency-key": `"${headerText(key)}"`,
    "saga-run": unquotedText(run),
    "saga-branch": unquotedText(branch),
    "saga-op": op,
    "saga-timeout-ms": String(Math.min(timeoutMs, RETRY_AFTER_MS_MAX)),
    traceparent: `00-${trace}-${hex(key).slice(0, 16)}-01`,
  };
}

/** Header fields are ASCII only, but saga and step names may be in any language. */
export const headerText = (text: string): string =>
  text.replace(/[^\x20-\x7e]|["%\\]/gu, (character) => encodeURIComponent(character));

/** HTTP removes the spaces around a field value (RFC 9110, section 5.5). */
const unquotedText = (text: string): string => headerText(text).replace(/^ | $/g, "%20");

const hex = (text: string): string => sha256(utf8(text)).toHex();

export type BranchResponse =
  | { readonly type: "done"; readonly value: unknown }
  | { readonly type: "rejected"; readonly reason: string; readonly details: JsonCompatible | undefined }
  /** `poll`: the URL to poll for the result. */
  | { readonly type: "pending"; readonly afterMs: number; readonly poll: string | undefined }
  | { readonly type: "unknown"; readonly reason: string };

export function readResponse(response: OutboundResponse): BranchResponse {
  const { status, headers, retryAfterMs } = response;
  const afterMs = Math.min(Math.max(retryAfterMs ?? RETRY_AFTER_MS, RETRY_AFTER_MS_MIN), RETRY_AFTER_MS_MAX);
  if (status === 202) return { type: "pending", afterMs, poll: headers["location"] };
  if (status === 425 || (status === 503 && retryAfterMs !== undefined))
    return { type: "pending", afterMs, poll: undefined };
  const value = valueOf(response, status === 409 ? String : BigInt); // the details of a failure are plain JSON
  if (status === 409)
    return { type: "rejected", reason: reasonOf(value, "the service rejected the request"), details: detailsOf(value) };
  if (status >= 200 && status < 300) {
    return value === NO_JSON
      ? { type: "unknown", reason: "its response is declared as JSON but is not valid JSON" }
      : { type: "done", value };
  }
  const next = status >= 300 && status < 400 ? "; redirects are not followed" : "";
  return { type: "unknown", reason: `the service responded with ${status}: ${reasonOf(value, "no reason")}${next}` };
}

const NO_JSON: unique symbol = Symbol("no JSON");

/**
 * Returns parsed JSON if the service declares it, otherwise the text or the bytes, or undefined if there is no body.
 * `ofDigits` converts an integer beyond 2^53.
 */
function valueOf({ headers, body, bytes }: OutboundResponse, ofDigits: (digits: string) => unknown): unknown {
  if (body === "" && bytes === undefined) return undefined;
  if (!/^application\/(?:[\w.-]+\+)?json\b/i.test(headers["content-type"] ?? "")) return bytes ?? body;
  try {
    return parseJson(body, ofDigits);
  } catch {
    return NO_JSON;
  }
}

/** `{ "reason": … }` or `{ "message": … }`, as `participant()` and many services write it; else the text itself. */
function reasonOf(value: unknown, otherwise: string): string {
  const named: unknown =
    typeof value === "object" && value !== null
      ? (Reflect.get(value, "reason") ?? Reflect.get(value, "message"))
      : value;
  return typeof named === "string" && named !== "" ? named.slice(0, REASON_MAX) : otherwise;
}

function detailsOf(value: unknown): JsonCompatible | undefined {
  if (typeof value !== "object" || value === null || value instanceof Uint8Array) return undefined;
  return (Reflect.get(value, "details") ?? value) as JsonCompatible; // it was parsed from JSON
}
