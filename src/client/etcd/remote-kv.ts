/** The service of `connect().kv`: etcd's gRPC protocol, on whichever node responds. */

import * as api from "../../api/etcd.ts";
import { AlthingError } from "../../base/errors.ts";
import { EtcdError, etcdErrors, isEtcdErrorCode } from "../../coordination/etcd-error.ts";
import { grpcCode } from "../../coordination/grpc-code.ts";
import type { WatchRequest, WatchResponse } from "../../coordination/messages.ts";
import { sleep } from "../../ports/clock.ts";
import { clock } from "../clock.ts";
import type { Credentials } from "../credentials.ts";
import { GrpcClient } from "../grpc/client.ts";
import type { CallOptions, GrpcMethod } from "../grpc/connection.ts";
import { GrpcError } from "../grpc/status.ts";
import type { KvService } from "./key-value.ts";

const TIMEOUT_MS = 10_000;
/** The delay before a broken watch reconnects. */
const RECONNECT_MS = 100;

export class RemoteKv implements KvService {
  readonly range: KvService["range"] = (request, options) => this.#call(api.kv.range, request, options);
  readonly put: KvService["put"] = (request, options) => this.#call(api.kv.put, request, options);
  readonly deleteRange: KvService["deleteRange"] = (request, options) =>
    this.#call(api.kv.deleteRange, request, options);
  readonly grant: KvService["grant"] = (request, options) => this.#call(api.lease.grant, request, options);
  readonly #client: GrpcClient;
  readonly #running = new Set<Promise<unknown>>();
  readonly #closing = new AbortController();

  /** Opens no connection yet. */
  constructor(urls: readonly string[], credentials?: Credentials) {
    this.#client = new GrpcClient(urls, { timeoutMs: TIMEOUT_MS, credentials });
  }

  async *watch(request: WatchRequest, caller: AbortSignal): AsyncGenerator<WatchResponse, void, undefined> {
    this.#requireOpen();
    const signal = AbortSignal.any([caller, this.#closing.signal]);
    let endpoint: string | undefined;
    try {
      const stream = await this.#client.stream(api.watch, { signal });
      ({ endpoint } = stream);
      stream.send(request);
      yield* stream;
    } catch (error) {
      if (signal.aborted) return;
      // Without an endpoint, no node has accepted a connection.
      const isBroken = endpoint !== undefined && error instanceof GrpcError && error.code === grpcCode.unavailable;
      if (!isBroken) throw publicError(error);
    }
    if (signal.aborted) return;
    this.#client.avoid(endpoint);
    await sleep(clock, RECONNECT_MS, signal);
  }

  /** Ends all watches, and waits for running calls. */
  async close(): Promise<void> {
    this.#closing.abort();
    await Promise.allSettled(this.#running);
    this.#client.close();
  }

  async #call<In, Out>(method: GrpcMethod<In, Out>, request: In, options: CallOptions | undefined): Promise<Out> {
    this.#requireOpen();
    const call = this.#client.unary(method, request, options);
    this.#running.add(call);
    try {
      return await call;
    } catch (error) {
      throw publicError(error);
    } finally {
      this.#running.delete(call);
    }
  }

  #requireOpen(): void {
    if (this.#closing.signal.aborted) throw new AlthingError("CLOSED", "Cannot call the cluster: close() was called");
  }
}

/** etcd's protocol identifies an error by its message. Unknown failures may have taken effect. */
function publicError(cause: unknown): unknown {
  if (!(cause instanceof GrpcError)) return cause;
  if (cause.progress === "not-sent")
    return new AlthingError("UNREACHABLE", `Cannot reach a node at ${cause.endpoint}: ${cause.message}`, { cause });
  const [code = ""] = Object.entries(etcdErrors).find(([, { text }]) => text === cause.message) ?? [];
  if (isEtcdErrorCode(code)) return new EtcdError(code, { cause });
  if (cause.code === grpcCode.deadlineExceeded) return new EtcdError("TIMEOUT", { cause });
  if (cause.progress === "lost") return new EtcdError("TIMEOUT_CONNECTION_LOST", { cause });
  if (cause.code === grpcCode.resourceExhausted && cause.message.includes("larger than max"))
    return new EtcdError(cause.ofRead ? "RESPONSE_TOO_LARGE" : "REQUEST_TOO_LARGE", { cause });
  return new AlthingError("OUTCOME_UNKNOWN", `Cannot complete the call: ${cause.message}`, { cause });
}
