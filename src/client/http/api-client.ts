/**
 * A client of the JSON API (`docs/reference/http-api.md`) that calls the routes of `api/`.
 * Leaves  connections to `transport.ts`, and retries to `failover.ts`.
 *
 * api-client/one-deadline. All attempts of a request share one deadline.
 * api-client/probe-first. With several endpoints, the client first finds one that responds to a trivial request. A hung
 *     process still accepts connections, and a write sent to it would end with an unknown outcome.
 * api-client/hung-node. With several endpoints, an idempotent request moves to the next one if its node hangs later on.
 */

import * as v from "valibot";
import type { Schema } from "../../api/fields.ts";
import { encodeRequest } from "../../api/request-line.ts";
import type { InputOf, ResponseOf, Route } from "../../api/route.ts";
import { AlthingError } from "../../base/errors.ts";
import { API_PREFIX } from "../../database/remote/api-path.ts";
import { clock } from "../clock.ts";
import type { Credentials } from "../credentials.ts";
import { Failover } from "./failover.ts";
import { HangProbe, PROBE_AFTER_MS, PROBE_TIMEOUT_MS, type ProbeTimings } from "./hang-probe.ts";
import { jsonOf } from "./response-error.ts";
import { type HttpRequest, type HttpResponse, HttpTransport } from "./transport.ts";

export interface ApiClientOptions extends ProbeTimings {
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  readonly credentials?: Credentials | undefined;
}

/** No retry starts this close to the deadline: its timeout would turn a rejection into an unknown outcome. */
const LAST_ATTEMPT_MS = 1_200;
/** An attempt that times out can end slightly before the deadline, because timers are rounded. */
const TIMER_SLACK_MS = 5;
const JSON_HEADERS = { "content-type": "application/json" };

export class ApiClient {
  readonly endpoints: readonly string[];
  readonly timeoutMs: number;
  readonly #signal: AbortSignal;
  readonly #credentials: Credentials | undefined;
  readonly #transport: HttpTransport;
  readonly #failover: Failover;
  readonly #hangProbe: HangProbe;
  #probed = false;

  constructor(endpoints: readonly string[], options: ApiClientOptions) {
    this.endpoints = endpoints;
    this.timeoutMs = options.timeoutMs;
    this.#signal = options.signal;
    this.#credentials = options.credentials;
    this.#transport = new HttpTransport({ credentials: options.credentials });
    this.#failover = new Failover(endpoints, clock);
    const { probeAfterMs = PROBE_AFTER_MS, probeTimeoutMs = PROBE_TIMEOUT_MS } = options;
    this.#hangProbe = new HangProbe(clock, probeAfterMs, (endpoint) => this.#livez(endpoint, probeTimeoutMs));
  }

  /** The endpoint that responded last. */
  get endpoint(): string {
    return this.#failover.endpoint;
  }

  /** Returns a client pinned to the endpoint that responded last, because an open transaction lives on one node. */
  here(): ApiClient {
    const options = { timeoutMs: this.timeoutMs, signal: this.#signal, credentials: this.#credentials };
    return new ApiClient([this.#failover.endpoint], options);
  }

  /** The timeout for a transaction on the node. It is shorter than ours, so that the node can report a rollback. */
  get transactionMs(): number {
    return Math.max(1, Math.min(600_000, Math.floor(this.timeoutMs * 0.9)));
  }

  /** Fails with `AlthingError`. The response keeps the fields that the route does not declare. */
  call<R extends Route>(route: R, input: InputOf<R>): Promise<ResponseOf<R>>;
  call<R extends Route>(route: object extends InputOf<R> ? R : never): Promise<ResponseOf<R>>;
  call(route: Route, input: object = {}): Promise<unknown> {
    const { method, path, body } = encodeRequest(route.line, input);
    const content = body === undefined ? {} : { headers: JSON_HEADERS, body: Buffer.from(body) };
    const request = { method, path: `${API_PREFIX}${path}`, ...content, readOnly: route.effect === "read" };
    return this.#send(request, route.effect !== "once", route.response);
  }

  /** api-client/hung-node, also for a request that the caller sends. Fails with TIMEOUT if `endpoint` hangs. */
  unlessHung<T>(
    endpoint: string,
    signal: AbortSignal | undefined,
    request: (signal: AbortSignal | undefined) => Promise<T>,
  ): Promise<T> {
    return this.endpoints.length > 1 ? this.#hangProbe.unlessHung(endpoint, signal, request) : request(signal);
  }

  async #send<T>(request: HttpRequest, idempotent: boolean, schema: Schema<T>): Promise<T> {
    const signal = this.#signal;
    // A proxy may resolve such a name, and `users/alice/tokens/../remove` is another request.
    if (/^[^?]*\/\.\.?(?:[/?]|$)/.test(request.path))
      throw new AlthingError("REQUEST_INVALID", "Cannot use . or .. as a name or an id; nothing was changed");
    const deadline = clock.monotonicMs() + this.timeoutMs;
    const remainingMs = (): number => Math.max(1, deadline - clock.monotonicMs());
    if (!this.#probed && this.endpoints.length > 1) await this.#probe(remainingMs);
    const retryForMs = remainingMs() - Math.min(LAST_ATTEMPT_MS, this.timeoutMs * 0.6);
    const { readOnly = false } = request;
    const isExpired = (): boolean => remainingMs() <= TIMER_SLACK_MS;
    const options = { idempotent, readOnly, retryForMs, isExpired, signal };
    return await this.#failover.run(options, async (endpoint, remaining) => {
      const timeoutMs = remainingMs();
      // An endpoint that never accepts the connection leaves time for the others.
      const limits = { timeoutMs, connectTimeoutMs: timeoutMs / remaining };
      const send = (ended: AbortSignal | undefined): Promise<Uint8Array> =>
        this.#transport.send(endpoint, { ...request, ...limits, signal: ended });
      const body = await (idempotent ? this.unlessHung(endpoint, signal, send) : send(signal));
      return parseResponse(body, schema, endpoint);
    });
  }

  /** api-client/probe-first */
  async #probe(remainingMs: () => number): Promise<void> {
    this.#probed = true;
    for (let remaining = this.endpoints.length; remaining > 0; remaining--) {
      try {
        return (await this.#livez(this.#failover.endpoint, remainingMs() / (remaining + 1))).close();
      } catch (error) {
        if (!(error instanceof AlthingError)) throw error;
        this.#failover.advance();
      }
    }
  }

  /**
   * It needs no credentials, so a client that has none yet leaves no denial in the audit log. With an access key,
   * "/livez" would name a bucket.
   */
  #livez(endpoint: string, timeoutMs: number): Promise<HttpResponse> {
    return this.#transport.open(endpoint, { method: "GET", path: "/_althing/livez", timeoutMs, signal: this.#signal });
  }
}

function parseResponse<T>(body: Uint8Array, schema: Schema<T>, endpoint: string): T {
  const json = jsonOf(body);
  const parsed = v.safeParse(schema, json);
  if (parsed.success) return json as T; // the output would lack unknown fields
  const [issue] = parsed.issues;
  const message = `Cannot read the response of ${endpoint}: ${v.getDotPath(issue) ?? ""} ${issue.message}`;
  throw new AlthingError("OUTCOME_UNKNOWN", message, {
    details: { status: 200, next: "use the version of althing that the cluster runs" },
  });
}
