import { expect, onTestFinished, test, vi } from "vitest";
import { grpcCode } from "../../coordination/grpc-code.ts";
import { GrpcClient } from "../grpc/client.ts";
import type { CallOptions } from "../grpc/connection.ts";
import { GrpcError } from "../grpc/status.ts";
import { keepLease, untilLost } from "./keep-lease.ts";

const failure = (code: number, message: string): GrpcError =>
  new GrpcError(code, message, { progress: "rejected", endpoint: "http://a:1" });
const noLeader = failure(grpcCode.unavailable, "no leader");

/** Responds with each TTL or error in turn, and then repeats the last one. */
class ScriptedClient extends GrpcClient {
  readonly called: string[] = [];
  readonly timeoutsMs: number[] = [];
  readonly #script: readonly (number | GrpcError)[];

  constructor(...script: readonly (number | GrpcError)[]) {
    super(["http://a:1", "http://b:1"], { timeoutMs: 60_000 });
    this.#script = script;
  }

  override unary<Response>(_method: unknown, _request: unknown, options?: CallOptions): Promise<Response> {
    this.timeoutsMs.push(options?.timeoutMs ?? this.timeoutMs);
    const next = this.#script[this.called.length] ?? this.#script.at(-1);
    this.called.push(this.endpoint);
    return next instanceof GrpcError ? Promise.reject(next) : Promise.resolve({ ttl: next } as Response);
  }
}

const lossOf = (client: GrpcClient, signal = new AbortController().signal): Promise<string | undefined> =>
  untilLost(keepLease(client, 1n, signal), signal);

test("keepLease() retries a transient error at the next endpoint", async () => {
  const client = new ScriptedClient(noLeader, 0);
  expect(await lossOf(client)).toBe("the lease expired");
  expect(client.called).toEqual(["http://a:1", "http://b:1"]);
});

test("keepLease() fails after a whole TTL without a response, and immediately on other errors", async () => {
  expect(await lossOf(new ScriptedClient(0.3, noLeader))).toBe("no leader");
  const denied = new ScriptedClient(failure(grpcCode.permissionDenied, "denied"), 0);
  expect(await lossOf(denied)).toBe("denied");
});

test("keepLease() ends its last retry when the lease expires", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const client = new ScriptedClient(3, noLeader);
  const lost = lossOf(client);
  await vi.advanceTimersByTimeAsync(3_000);
  expect(await lost).toBe("no leader");
  expect(client.timeoutsMs.slice(-5)).toEqual([1_000, 800, 600, 400, 200]);
});

test("keepLease() limits the first renewal to the TTL of the grant", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const client = new ScriptedClient(noLeader);
  const { signal } = new AbortController();
  const lost = untilLost(keepLease(client, 1n, signal, { ttl: 3, sentAt: performance.now() }), signal);
  await vi.advanceTimersByTimeAsync(3_000);
  expect(Math.max(...client.timeoutsMs)).toBe(1_000);
  expect(await lost).toBe("no leader");
});

test("keepLease() ends without an error when its signal aborts between retries", async () => {
  expect(await keepLease(new ScriptedClient(noLeader), 1n, AbortSignal.timeout(10)).next()).toEqual({ done: true });
});
