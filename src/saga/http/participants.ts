/**
 * Calls HTTP services for saga steps.
 * Owns    what a response means for a step, and the URL to poll for a pending result.
 * Leaves  connections and address checks to `ports/outbound.ts`, backoff and retries to the run machine.
 *
 * saga-http/same-origin. Signatures, and polls for a pending result, go only to the origin of the request.
 * saga-http/keeps-location. The URL to poll is not in the journal, so a run that polls is not evicted. Otherwise each
 *     wake-up would resend the request, and get the same "accepted" again.
 */

import { utf8 } from "../../base/bytes.ts";
import { hasCode, messageOf } from "../../base/errors.ts";
import { redactedUrl } from "../../base/redacted-url.ts";
import { isPlain } from "../../base/realm.ts";
import { DEPTH_MAX, type JsonCompatible, jsonText } from "../../database/value-codec.ts";
import { rawJSON } from "../../formats/text/json-lines.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Outbound, OutboundResponse } from "../../ports/outbound.ts";
import type { Attempt } from "../context.ts";
import { RetryLater, SagaAbort, UsageError } from "../failure.ts";
import { PAYLOAD_CHARS_MAX } from "../journals/journal-rules.ts";
import type { Tracing } from "../tracing.ts";
import { type Branch, branchHeaders, branchSignature, readResponse } from "./branch-protocol.ts";

export interface ServiceRequest {
  readonly url: string;
  readonly method: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: JsonCompatible | undefined;
  readonly timeoutMs: number;
}

/** A character of a result has up to three bytes in UTF-8. */
const RESPONSE_BYTES_MAX = 3 * PAYLOAD_CHARS_MAX;

export class Participants {
  readonly #outbound: Outbound;
  readonly #clock: Pick<Clock, "wallMs">;
  /** By origin, as in `https://bank.example`. */
  readonly #secrets: Readonly<Record<string, string>>;
  readonly #tracing: Tracing | undefined;

  constructor(
    outbound: Outbound,
    clock: Pick<Clock, "wallMs">,
    secrets: Readonly<Record<string, string>> = {},
    tracing?: Tracing,
  ) {
    this.#tracing = tracing;
    this.#outbound = outbound;
    this.#clock = clock;
    this.#secrets = secrets;
  }

  /** The attempt function of a step. After "accepted" it polls; another process resends the request with its key. */
  attempts(branch: Branch, request: ServiceRequest, onLocation: () => void): (attempt: Attempt) => Promise<unknown> {
    const url = parsed(request.url);
    let poll: string | undefined;
    return async (attempt) => {
      const isPoll = poll !== undefined;
      const sent = poll === undefined ? request : { ...request, url: poll, method: "GET", body: undefined };
      const response = await this.#send(branch, attempt, sent);
      if (isPoll && (response.status === 404 || response.status === 410)) {
        poll = undefined; // the service has lost it: resend the original request
        throw new RetryLater("it does not know the request any more", 0);
      }
      const read = readResponse(response);
      switch (read.type) {
        case "done":
          return read.value;
        case "rejected":
          throw new SagaAbort(read.reason, read.details);
        case "unknown":
          throw new Error(read.reason);
        case "pending":
          if (read.poll !== undefined) poll = pollOf(read.poll, url);
          if (poll !== undefined) onLocation();
          throw new RetryLater(`the service responded with ${response.status}: not yet`, read.afterMs);
      }
    };
  }

  async #send(branch: Branch, { key, signal }: Attempt, request: ServiceRequest): Promise<OutboundResponse> {
    const { url, headers, body, timeoutMs } = request;
    const method = request.method.toUpperCase(); // as Node.js sends it, because the signature covers it
    const { origin, pathname, search, href } = parsed(url);
    // The entries of a `Headers` or a `Map` are not properties, and would be ignored.
    if (Symbol.iterator in Object(headers))
      throw new UsageError(`Cannot call the service ${origin}: \`headers\` must be a plain object`);
    const text = body === undefined ? undefined : textOf(body, origin);
    const traceparent = this.#tracing?.active();
    const own = {
      accept: "application/json",
      ...(text === undefined ? {} : { "content-type": "application/json" }),
      ...lowerCase(headers),
      ...branchHeaders(branch, key, timeoutMs),
      ...(traceparent === undefined ? {} : { traceparent }),
    };
    const secret = Object.hasOwn(this.#secrets, origin) ? this.#secrets[origin] : undefined;
    const target = `${pathname}${search}`;
    const signature =
      secret === undefined // saga-http/same-origin
        ? {}
        : branchSignature.sign({ method, target, headers: own, body: utf8(text ?? "") }, secret, this.#clock.wallMs());
    const all = { ...own, ...signature };
    try {
      return await this.#outbound.send({
        method,
        url: href,
        headers: all,
        body: text,
        signal,
        responseBytesMax: RESPONSE_BYTES_MAX,
      });
    } catch (error) {
      // Only a configuration change can fix that
      if (hasCode(error, "ACCESS_DENIED")) throw new UsageError(error.message);
      if (!hasCode(error, "REQUEST_TOO_LARGE")) throw error;
      const response = { status: Number(error.details["status"]), headers: {}, body: "", retryAfterMs: undefined };
      // Only the result of an action needs the body, and a retry would get the same one.
      if (branch.op === "action" && readResponse(response).type === "done")
        throw new UsageError(`${error.message}; let the service return a reference to the data, and resume the run`);
      return response;
    }
  }
}

function textOf(body: JsonCompatible, origin: string): string {
  try {
    return textWithBigints(body);
  } catch (error) {
    throw new UsageError(`Cannot call the service ${origin}: its body is not JSON: ${messageOf(error)}`);
  }
}

/** As `jsonText`, but a `bigint`, such as an id from an earlier response, is written as a number. */
function textWithBigints(body: JsonCompatible): string {
  try {
    return jsonText(body);
  } catch {
    jsonText(withoutBigints(body, DEPTH_MAX) as JsonCompatible); // throws for anything else that JSON lacks
    return JSON.stringify(body, (_, value: unknown) => (typeof value === "bigint" ? rawJSON(String(value)) : value));
  }
}

function withoutBigints(value: unknown, depth: number): unknown {
  if (typeof value === "bigint") return 0;
  if (typeof value !== "object" || value === null || depth === 0) return value;
  if (Array.isArray(value)) return value.map((item) => withoutBigints(item, depth - 1));
  if (!isPlain(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([name, item]) => [name, withoutBigints(item, depth - 1)]));
}

const lowerCase = (headers: Readonly<Record<string, string>>): Readonly<Record<string, string>> =>
  Object.fromEntries(Object.entries(headers).map(([name, value]) => [name.toLowerCase(), value]));

/** saga-http/same-origin */
function pollOf(location: string, request: URL): string {
  const url = parsed(location, request.href);
  if (url.origin === request.origin) return url.href;
  throw new Error(`it says that the result will be at ${url.origin}, which is another service`);
}

function parsed(text: string, base?: string): URL {
  const invalid = (reason: string): UsageError =>
    new UsageError(`Cannot call the service ${redactedUrl(text)}: ${reason}`);
  let url: URL;
  try {
    url = new URL(text, base);
  } catch {
    throw invalid("it is not a URL");
  }
  if (url.protocol !== "https:" && url.protocol !== "http:")
    throw invalid("its URL must begin with https:// or http://");
  if (!url.href.startsWith(`${url.origin}/`)) throw invalid("a URL must not contain credentials; use `headers`");
  return url;
}
