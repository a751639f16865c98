/**
 * Remote transaction calls over HTTP. With Node's `http`, because a call by `fetch` takes twice the processor time.
 * Owns    the meaning of a broken connection: the call certainly did not arrive, or its outcome is unknown.
 * Source  RFC 9110, section 9.2.2 (a client does not repeat a POST by itself, because it may have been carried out).
 *
 * A call may take long because it waits for a lock, or because the node hangs. To tell the two apart, the client probes
 * the node while it waits: it asks for the node's limits, which takes no lock. A node that does not answer the probe
 * hangs, and the call is given up.
 */
import type { IncomingMessage, RequestOptions } from "node:http";
import https from "node:https";
import { AlthingError } from "../base/errors.ts";
import { API_PREFIX, CALLS_PATH, LIMITS_NAME } from "../database/remote/api-path.ts";
import type { CallLink } from "../database/remote/remote-transactions.ts";
import { http, KEPT_CONNECTIONS } from "../host/node-http.ts";
import type { Clock, Timer } from "../ports/clock.ts";
import type { TransactionService } from "../txn/transaction-service.ts";
import { failureOf, fieldOf, jsonOf, notConnected } from "./node-answer.ts";
import type { RequestSigner } from "./request-signer.ts";

type Limits = TransactionService["limits"];

export interface HttpLinkOptions {
  /** The URLs of the nodes, without a path. */
  readonly urls: readonly string[];
  readonly clock: Clock;
  /** While a call has no answer, the node is probed this often. Default 3 s. */
  readonly probeAfterMs?: number;
  /** A node that does not answer a probe within this time hangs. Default 5 s. */
  readonly probeTimeoutMs?: number;
  /** Signs each call. Only scans of tables from another machine need it. */
  readonly signer?: RequestSigner | undefined;
}

interface Answer {
  readonly status: number;
  readonly bytes: Uint8Array;
}

export class HttpLink implements CallLink {
  readonly #urls: readonly string[];
  readonly #nodes: readonly URL[];
  readonly #plain = new http.Agent(KEPT_CONNECTIONS);
  readonly #secure = new https.Agent(KEPT_CONNECTIONS);
  readonly #clock: Clock;
  readonly #probeAfterMs: number;
  readonly #probeTimeoutMs: number;
  readonly #signer: RequestSigner | undefined;

  constructor({ urls, clock, probeAfterMs = 3_000, probeTimeoutMs = 5_000, signer }: HttpLinkOptions) {
    this.#urls = urls;
    this.#nodes = urls.map((url) => new URL(url));
    this.#clock = clock;
    this.#signer = signer;
    this.#probeAfterMs = probeAfterMs;
    this.#probeTimeoutMs = probeTimeoutMs;
  }

  get nodes(): number {
    return this.#urls.length;
  }

  async send(
    node: number,
    call: Uint8Array,
    { signal: given }: { readonly signal?: AbortSignal | undefined } = {},
  ): Promise<Uint8Array> {
    const hangs = new AbortController();
    const stopProbing = this.#probeRepeatedly(node, () => hangs.abort());
    try {
      const signal = given === undefined ? hangs.signal : AbortSignal.any([hangs.signal, given]);
      const plain = { "content-type": "application/octet-stream" };
      const host = this.#nodes[node]?.host ?? "";
      const headers = this.#signer?.signed({ method: "POST", path: CALLS_PATH, headers: { ...plain, host } }) ?? plain;
      const options = { method: "POST", headers, signal };
      const { status, bytes } = await this.#request(node, CALLS_PATH, options, call);
      if (status >= 200 && status < 300) return bytes;
      throw failureOf(status, bytes);
    } catch (error) {
      if (!hangs.signal.aborted) throw error;
      const why = `${this.#urls[node]} does not answer any more`;
      throw new AlthingError("TIMEOUT", `Cannot tell whether the call was carried out: ${why}`, { cause: error });
    } finally {
      stopProbing();
    }
  }

  /**
   * Fails with AlthingError UNREACHABLE, OUTCOME_UNKNOWN (no answer), or REQUEST_INVALID if another kind of server
   * answers.
   */
  async limits(node: number): Promise<Limits> {
    const { status, bytes } = await this.#askLimits(node);
    const limits = status === 200 ? limitsOf(jsonOf(bytes)) : undefined;
    if (limits !== undefined) return limits;
    const why = `it answered with status ${status}, and not as an Althing node with a keyspace does`;
    throw new AlthingError("REQUEST_INVALID", `Cannot use ${this.#urls[node]}: ${why}`);
  }

  /** Calls `onHang` once, when the node does not answer a probe. Returns a function that stops probing. */
  #probeRepeatedly(node: number, onHang: () => void): () => void {
    let timer: Timer | undefined;
    let isOver = false;
    const schedule = (): void => {
      timer = this.#clock.timer(this.#probeAfterMs, () => void probe());
    };
    const probe = async (): Promise<void> => {
      const hasAnswered = await this.#askLimits(node).then(
        () => true,
        () => false,
      );
      if (isOver) return;
      if (hasAnswered) schedule();
      else onHang();
    };
    schedule();
    return () => {
      isOver = true;
      timer?.cancel();
    };
  }

  async #askLimits(node: number): Promise<Answer> {
    const signal = AbortSignal.timeout(this.#probeTimeoutMs);
    return await this.#request(node, `${API_PREFIX}${LIMITS_NAME}`, { signal });
  }

  async #request(node: number, path: string, options: RequestOptions, body?: Uint8Array): Promise<Answer> {
    const { protocol, hostname, port } = this.#nodes[node] ?? new URL("http://invalid");
    const isSecure = protocol === "https:";
    const all = {
      ...options,
      path,
      host: hostname.replace(/^\[|\]$/g, ""), // an IPv6 address has brackets only in URLs
      port: port === "" ? (isSecure ? 443 : 80) : port,
      agent: isSecure ? this.#secure : this.#plain,
    };
    try {
      return await new Promise((resolve, reject) => {
        const request = isSecure ? https.request(all) : http.request(all);
        request.on("error", reject);
        request.on("response", (response) => take(response, resolve, reject));
        request.end(body); // with a length, because it comes with the end
      });
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException; // of `http`
      const why = `${this.#urls[node]}: ${code ?? message}`;
      if (code !== undefined && notConnected.has(code))
        throw new AlthingError("UNREACHABLE", `Cannot reach ${why}`, { cause: error });
      const text = `Cannot tell whether the call was carried out by ${why}`;
      throw new AlthingError("OUTCOME_UNKNOWN", text, { cause: error });
    }
  }
}

/** The whole answer, or an error if the connection breaks before. */
function take(response: IncomingMessage, resolve: (answer: Answer) => void, reject: (error: Error) => void): void {
  const pieces: Buffer[] = [];
  response.on("data", (piece: Buffer) => void pieces.push(piece));
  response.on("error", reject);
  response.on("end", () => {
    const [only] = pieces;
    const whole = only !== undefined && pieces.length === 1 ? only : Buffer.concat(pieces);
    // No Buffer: keys and values are cut out of it with `slice`, which would not copy, and programs would get Buffers.
    const bytes = new Uint8Array(whole.buffer, whole.byteOffset, whole.length);
    resolve({ status: response.statusCode ?? 0, bytes });
  });
}

function limitsOf(json: unknown): Limits | undefined {
  const keyBytesMax = fieldOf(json, "keyBytesMax");
  const valueBytesMax = fieldOf(json, "valueBytesMax");
  const transactionBytesMax = fieldOf(json, "transactionBytesMax");
  const areNumbers =
    typeof keyBytesMax === "number" && typeof valueBytesMax === "number" && typeof transactionBytesMax === "number";
  const transactionRowsMax = fieldOf(json, "transactionRowsMax");
  const rows = typeof transactionRowsMax === "number" ? { transactionRowsMax } : {};
  return areNumbers ? { keyBytesMax, valueBytesMax, transactionBytesMax, ...rows } : undefined;
}
