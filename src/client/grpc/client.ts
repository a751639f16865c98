/**
 * A gRPC client with failover between endpoints.
 *
 * grpc-client/no-unsafe-retry. A call that may already have changed something is never sent twice. The client tries the
 *     next endpoint only after a `not-sent` failure, after a rejection that guarantees no effect, or for a call marked
 *     `idempotent`.
 * grpc-client/unknown-stays-unknown. Once an attempt of a write may have been executed, the call does not fail with the
 *     error of a retry that no node has executed.
 * grpc-client/one-deadline. All attempts of one call share one deadline.
 */

import { constantDelay } from "../../base/backoff.ts";
import { grpcCode } from "../../coordination/grpc-code.ts";
import { withDeadline } from "../../ports/deadline.ts";
import { Retries } from "../../ports/retry.ts";
import { REMOVED_TEXT } from "../../wire/grpc.ts";
import { clock } from "../clock.ts";
import type { Credentials } from "../credentials.ts";
import { isAboutTls } from "../socket-error.ts";
import { type CallOptions, GrpcConnection, type GrpcMethod, type GrpcStream } from "./connection.ts";
import { GrpcError } from "./status.ts";

/** etcd's messages for requests that were rejected without any effect. */
const rejectedWithoutEffect: ReadonlySet<string> = new Set([
  "etcdserver: no leader",
  "etcdserver: not leader",
  "etcdserver: server stopped",
  "etcdserver: too many requests",
  REMOVED_TEXT,
]);

const RETRY_DELAY_MS = 100;

export class GrpcClient {
  readonly endpoints: readonly string[];
  readonly timeoutMs: number;
  readonly credentials: Credentials | undefined;
  readonly #connections = new Map<string, GrpcConnection>();
  /** Connection attempts in progress, so that concurrent calls do not open one connection each. */
  readonly #connecting = new Map<string, Promise<unknown>>();
  /** The endpoint that responded last; the next call starts with it. */
  #preferred = 0;

  /** `endpoints` are URLs without a path. `timeoutMs` limits each unary call; Infinity means no limit. */
  constructor(
    endpoints: readonly string[],
    options: { readonly timeoutMs: number; readonly credentials?: Credentials | undefined },
  ) {
    this.endpoints = endpoints;
    this.timeoutMs = options.timeoutMs;
    this.credentials = options.credentials;
  }

  /** Fails with the last `GrpcError`, or with DEADLINE_EXCEEDED. */
  async unary<Request, Response>(
    method: GrpcMethod<Request, Response>,
    request: Request,
    options: CallOptions = {},
  ): Promise<Response> {
    let unknown: GrpcError | undefined;
    const attempt = (connection: GrpcConnection, left: CallOptions): Promise<Response> =>
      connection.unary(method, request, left).catch((error: unknown) => {
        if (error instanceof GrpcError && !wasNotExecuted(error)) unknown = error;
        throw error;
      });
    try {
      return await this.#withFailover(options, method, attempt);
    } catch (error) {
      if (!(error instanceof GrpcError)) throw error;
      if (method.reads) throw GrpcError.ofRead(error);
      if (unknown === undefined || !wasNotExecuted(error)) throw error;
      // grpc-client/unknown-stays-unknown
      const message = `${unknown.message}; a retry at ${error.endpoint} failed: ${error.detail ?? error.message}`;
      throw new GrpcError(unknown.code, message, { progress: "lost", endpoint: unknown.endpoint, cause: error });
    }
  }

  /** Opens a stream on the first endpoint that responds. If it breaks, the caller must reopen it elsewhere. */
  async stream<Request, Response>(
    method: GrpcMethod<Request, Response>,
    options: { readonly signal?: AbortSignal | undefined } = {},
  ): Promise<GrpcStream<Request, Response>> {
    return await this.#withFailover(options, { idempotent: true, reads: false }, (connection) =>
      Promise.resolve(connection.stream(method, { signal: options.signal })),
    );
  }

  /** The endpoint that responded last. */
  get endpoint(): string {
    return this.endpoints[this.#preferred] ?? "";
  }

  /** Makes the next call start with another endpoint, because a stream on `failed` broke. Many may break at once. */
  avoid(failed: string = this.endpoint): void {
    if (failed === this.endpoint) this.#preferred = (this.#preferred + 1) % Math.max(1, this.endpoints.length);
  }

  close(): void {
    for (const connection of this.#connections.values()) connection.close();
    this.#connections.clear();
  }

  async #withFailover<T>(
    options: CallOptions,
    { idempotent, reads }: Pick<GrpcMethod<unknown, unknown>, "idempotent" | "reads">,
    attempt: (connection: GrpcConnection, options: CallOptions) => Promise<T>,
  ): Promise<T> {
    const timeoutMs = options.timeoutMs ?? this.timeoutMs;
    const deadline = performance.now() + timeoutMs;
    const remainingMs = (): number => deadline - performance.now();
    const retryForMs = timeoutMs - 2 * RETRY_DELAY_MS; // the last attempt needs time too
    const rounds = new Retries({ clock }, { ...constantDelay(RETRY_DELAY_MS), timeoutMs: retryForMs });
    let transient = false;
    /** An error that names its cause. It takes precedence over connection errors. */
    let detailedError: GrpcError | undefined;
    /** The last rejection that was retried. It explains a read whose last attempt runs out of time. */
    let rejection: GrpcError | undefined;
    /** The last failed TLS handshake. */
    let refusal: GrpcError | undefined;
    /** The endpoints of this round. Concurrent calls change the preferred one, so counting from it would skip some. */
    const tried = new Set<number>();
    for (;;) {
      let index = this.#preferred;
      while (tried.has(index)) index = (index + 1) % this.endpoints.length;
      const endpoint = this.endpoints[index] ?? "";
      try {
        // An endpoint that never responds leaves time for the others.
        const share = remainingMs() / (this.endpoints.length - tried.size);
        const connection = await this.#connect(endpoint, { timeoutMs: finiteTimeout(share), signal: options.signal });
        const result = await attempt(connection, { timeoutMs: finiteTimeout(remainingMs()), signal: options.signal });
        this.#preferred = index;
        return result;
      } catch (error) {
        if (!(error instanceof GrpcError) || options.signal?.aborted === true) throw error;
        if (!mayFailOver(error, idempotent)) {
          const isLate = error.code === grpcCode.deadlineExceeded;
          if (isLate || error.code === grpcCode.unavailable) this.avoid(endpoint); // for the next call
          throw reads && isLate ? (rejection ?? error) : error;
        }
        if (error.progress === "rejected") rejection = error;
        if (error.progress === "not-sent" && isAboutTls(error.message)) refusal = error;
        if (error.detail !== undefined) detailedError = error;
        // A removed node will not return, and a node that names the cause knows that waiting does not help.
        else if (error.progress !== "not-sent" && error.message !== REMOVED_TEXT) transient = true;
        if (tried.add(index).size < this.endpoints.length) continue;
        // A further round makes sense only if a node responded: its cluster exists, but has no leader yet.
        if (!transient || !(await rounds.wait()))
          throw detailedError ?? (error.progress === "not-sent" ? (refusal ?? error) : error);
      }
      tried.clear();
      transient = false;
      detailedError = undefined;
    }
  }

  async #connect(endpoint: string, options: CallOptions): Promise<GrpcConnection> {
    // If that attempt fails, each call makes its own, because their signals and deadlines differ.
    const connecting = this.#connecting.get(endpoint);
    const left = connecting === undefined ? options : await awaitAttempt(connecting, endpoint, options);
    const known = this.#connections.get(endpoint);
    if (known?.usable === true) return known;
    const opening = this.#open(endpoint, left).finally(() => this.#connecting.delete(endpoint));
    this.#connecting.set(endpoint, opening);
    return await opening;
  }

  async #open(endpoint: string, options: CallOptions): Promise<GrpcConnection> {
    const opened = await GrpcConnection.open(endpoint, options, this.credentials);
    const concurrent = this.#connections.get(endpoint);
    if (concurrent?.usable === true) {
      opened.close(); // another call has connected in the meantime
      return concurrent;
    }
    this.#connections.set(endpoint, opened);
    return opened;
  }
}

/** Waits for the connection attempt of another call, within `options`. Returns them with the remaining time. */
async function awaitAttempt(attempt: Promise<unknown>, endpoint: string, options: CallOptions): Promise<CallOptions> {
  const { signal, timeoutMs = Number.POSITIVE_INFINITY } = options;
  const deadline = performance.now() + timeoutMs;
  try {
    await withDeadline(clock, "connect", options, () => attempt.catch(() => undefined));
  } catch (cause) {
    const message = signal?.aborted === true ? "cancelled" : `no response within ${Math.round(timeoutMs)} ms`;
    throw new GrpcError(grpcCode.unavailable, message, { progress: "not-sent", endpoint, cause });
  }
  return { signal, timeoutMs: finiteTimeout(deadline - performance.now()) };
}

/** Infinity means a call without a deadline. */
function finiteTimeout(ms: number): number | undefined {
  return ms === Number.POSITIVE_INFINITY ? undefined : Math.max(1, ms);
}

const wasNotExecuted = ({ progress, message }: GrpcError): boolean =>
  progress === "not-sent" || (progress === "rejected" && rejectedWithoutEffect.has(message));

function mayFailOver(error: GrpcError, idempotent: boolean): boolean {
  switch (error.progress) {
    case "not-sent":
      return true;
    case "rejected":
      return error.code === grpcCode.unavailable && (idempotent || rejectedWithoutEffect.has(error.message));
    case "lost":
      return idempotent && error.code === grpcCode.unavailable;
  }
}
