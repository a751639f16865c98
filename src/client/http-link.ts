/**
 * Carries remote transaction calls over HTTP. `RemoteTransactions` chooses the node and retries, because a transaction
 * is bound to one node and its calls are deduplicated there.
 *
 * A call has no timeout, because it may wait for a lock. To detect a hung node, the link probes the node while a call
 * is pending: it requests the node's limits, which takes no lock. If the probe fails, the call fails with TIMEOUT.
 */
import { AlthingError } from "../base/errors.ts";
import { API_PREFIX, CALLS_PATH, LIMITS_NAME } from "../database/remote/api-path.ts";
import type { CallLink } from "../database/remote/remote-transactions.ts";
import type { Clock, Timer } from "../ports/clock.ts";
import type { TransactionService } from "../txn/transaction-service.ts";
import type { Credentials } from "./credentials.ts";
import { fieldOf, jsonOf } from "./http/response-error.ts";
import { type HttpResponse, HttpTransport } from "./http/transport.ts";

type Limits = TransactionService["limits"];

export interface HttpLinkOptions {
  /** The URLs of the nodes, without a path. */
  readonly urls: readonly string[];
  readonly clock: Clock;
  /** The interval between probes while a call is pending. Default 3 s. */
  readonly probeAfterMs?: number;
  /** A node that does not respond to a probe within this time is considered hung. Default 5 s. */
  readonly probeTimeoutMs?: number;
  readonly credentials?: Credentials | undefined;
}

const CALL_HEADERS = { "content-type": "application/octet-stream" };

export class HttpLink implements CallLink {
  readonly #urls: readonly string[];
  readonly #transport: HttpTransport;
  readonly #clock: Clock;
  readonly #probeAfterMs: number;
  readonly #probeTimeoutMs: number;

  constructor({ urls, clock, probeAfterMs = 3_000, probeTimeoutMs = 5_000, credentials }: HttpLinkOptions) {
    this.#urls = urls;
    // The node's configured limits bound the size of a response.
    this.#transport = new HttpTransport({ credentials, maxResponseBytes: Number.POSITIVE_INFINITY });
    this.#clock = clock;
    this.#probeAfterMs = probeAfterMs;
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
    const hung = new AbortController();
    const stopProbing = this.#startProbing(url, () => hung.abort());
    try {
      const signal = given === undefined ? hung.signal : AbortSignal.any([hung.signal, given]);
      const request = { method: "POST", path: CALLS_PATH, headers: CALL_HEADERS, body, signal };
      return await (await this.#transport.open(url, request)).bytes();
    } catch (error) {
      if (!hung.signal.aborted) throw error;
      const reason = "it stopped responding; the call may still be executed";
      throw new AlthingError("TIMEOUT", `Cannot complete the request to ${url}: ${reason}`, { cause: error });
    } finally {
      stopProbing();
    }
  }

  /** Fails like `HttpTransport.open`, or with REQUEST_INVALID if another kind of server responds. */
  async limits(node: number): Promise<Limits> {
    const url = this.#urls[node] ?? "";
    const response = await this.#requestLimits(url);
    const limits = response.status === 200 ? limitsOf(jsonOf(await response.bytes())) : undefined;
    if (limits !== undefined) return limits;
    response.close();
    const reason = `its response (HTTP status ${response.status}) is not from an Althing node with a keyspace`;
    throw new AlthingError("REQUEST_INVALID", `Cannot use ${url}: ${reason}`);
  }

  /** Calls `onHang` once if a probe fails. Returns a function that stops probing. */
  #startProbing(url: string, onHang: () => void): () => void {
    let timer: Timer | undefined;
    let stopped = false;
    const schedule = (): void => {
      timer = this.#clock.timer(this.#probeAfterMs, () => void probe());
    };
    const probe = async (): Promise<void> => {
      const response = await this.#requestLimits(url).catch(() => undefined);
      response?.close();
      if (stopped) return;
      if (response === undefined) onHang();
      else schedule();
    };
    schedule();
    return () => {
      stopped = true;
      timer?.cancel();
    };
  }

  #requestLimits(url: string): Promise<HttpResponse> {
    const path = `${API_PREFIX}${LIMITS_NAME}`;
    return this.#transport.open(url, { method: "GET", path, timeoutMs: this.#probeTimeoutMs });
  }
}

function limitsOf(json: unknown): Limits | undefined {
  const keyBytesMax = fieldOf(json, "keyBytesMax");
  const valueBytesMax = fieldOf(json, "valueBytesMax");
  const transactionBytesMax = fieldOf(json, "transactionBytesMax");
  const areNumbers =
    typeof keyBytesMax === "number" && typeof valueBytesMax === "number" && typeof transactionBytesMax === "number";
  return areNumbers ? { keyBytesMax, valueBytesMax, transactionBytesMax } : undefined;
}
