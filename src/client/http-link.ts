/**
 * Carries remote transaction calls over HTTP. `RemoteTransactions` chooses the node and retries, because a transaction
 * is bound to one node and its calls are deduplicated there.
 *
 * A call has no timeout, because it may wait for a lock. To detect a hung node, the link probes the node while a call
 * is pending: it requests the node's limits, which takes no lock. If the node hangs, the call fails with TIMEOUT.
 */
import { AlthingError, hasCode } from "../base/errors.ts";
import { API_PREFIX, CALLS_PATH, LIMITS_NAME } from "../database/remote/api-path.ts";
import type { CallLink } from "../database/remote/remote-transactions.ts";
import type { Clock } from "../ports/clock.ts";
import type { TransactionService } from "../txn/transaction-service.ts";
import type { Credentials } from "./credentials.ts";
import { HangProbe, PROBE_AFTER_MS, PROBE_TIMEOUT_MS, type ProbeTimings } from "./http/hang-probe.ts";
import { fieldOf, jsonOf } from "./http/response-error.ts";
import { type HttpResponse, HttpTransport } from "./http/transport.ts";

type Limits = TransactionService["limits"];

export interface HttpLinkOptions extends ProbeTimings {
  /** The URLs of the nodes, without a path. */
  readonly urls: readonly string[];
  readonly clock: Clock;
  readonly credentials?: Credentials | undefined;
}

const CALL_HEADERS = { "content-type": "application/octet-stream" };

export class HttpLink implements CallLink {
  readonly #urls: readonly string[];
  readonly #transport: HttpTransport;
  readonly #probe: HangProbe;
  readonly #probeTimeoutMs: number;

  constructor(options: HttpLinkOptions) {
    const { urls, clock, probeAfterMs = PROBE_AFTER_MS, probeTimeoutMs = PROBE_TIMEOUT_MS, credentials } = options;
    this.#urls = urls;
    // The node's configured limits bound the size of a response.
    this.#transport = new HttpTransport({ credentials, maxResponseBytes: Number.POSITIVE_INFINITY });
    this.#probe = new HangProbe(clock, probeAfterMs, (url) => this.#requestLimits(url));
    this.#probeTimeoutMs = probeTimeoutMs;
  }

  get nodes(): number {
    return this.#urls.length;
  }

  async send(
    node: number,
    body: Uint8Array,
    { signal: given }: { readonly signal?: AbortSignal | undefined } = {},
  ): Promise<Uint8Array> {
    const url = this.#urls[node] ?? "";
    return await this.#probe.unlessHung(url, given, async (signal) => {
      const request = { method: "POST", path: CALLS_PATH, headers: CALL_HEADERS, body, signal };
      return await (await this.#transport.open(url, request)).bytes();
    });
  }

  /** Fails like `HttpTransport.open`, with a rejection, or with REQUEST_INVALID for another kind of server. */
  async limits(node: number): Promise<Limits> {
    const url = this.#urls[node] ?? "";
    const response = await this.#requestLimits(url);
    if ([401, 403, 404].includes(response.status)) {
      const error = await response.bytes().catch((failure: unknown) => failure);
      if (isRejection(error)) throw error;
    }
    const limits = response.status === 200 ? limitsOf(jsonOf(await response.bytes())) : undefined;
    if (limits !== undefined) return limits;
    response.close();
    const reason = `its response (HTTP status ${response.status}) is not from an Althing node with a keyspace`;
    throw new AlthingError("REQUEST_INVALID", `Cannot use ${url}: ${reason}`);
  }

  #requestLimits(url: string): Promise<HttpResponse> {
    const path = `${API_PREFIX}${LIMITS_NAME}`;
    return this.#transport.open(url, { method: "GET", path, timeoutMs: this.#probeTimeoutMs });
  }
}

/** The credentials are invalid, or their branch does not exist or admit them. Every node would say the same. */
export const isRejection = (error: unknown): boolean =>
  hasCode(error, "UNAUTHENTICATED") ||
  (hasCode(error, "ACCESS_DENIED") && error.details["reason"] === "no-entry") ||
  (hasCode(error, "NOT_FOUND") && error.details["reason"] === "no-such-branch");

function limitsOf(json: unknown): Limits | undefined {
  const keyBytesMax = fieldOf(json, "keyBytesMax");
  const valueBytesMax = fieldOf(json, "valueBytesMax");
  const transactionBytesMax = fieldOf(json, "transactionBytesMax");
  const areNumbers =
    typeof keyBytesMax === "number" && typeof valueBytesMax === "number" && typeof transactionBytesMax === "number";
  return areNumbers ? { keyBytesMax, valueBytesMax, transactionBytesMax } : undefined;
}
