import { expect, onTestFinished, test, vi } from "vitest";
import { lease, lock } from "../../api/etcd.ts";
import { GrpcClient } from "../../client/grpc/client.ts";
import { GrpcError } from "../../client/grpc/status.ts";
import { grpcCode } from "../../coordination/grpc-code.ts";
import type { CommandContext } from "../context.ts";
import { CliFailure } from "../failure.ts";
import { withLease } from "./held-lease.ts";

const [FIRST, SECOND] = ["http://a:1", "http://b:1"];

/** The first endpoint never grants a lock, and rejects renewals once it is cut off from its cluster. */
class PartitionedClient extends GrpcClient {
  isCutOff = false;
  readonly lockCalls: string[] = [];

  override unary<Response>(method: unknown, _request: unknown): Promise<Response> {
    const { endpoint } = this;
    if (method === lock.lock) this.lockCalls.push(endpoint);
    if (method === lock.lock && endpoint === FIRST) return new Promise(() => undefined);
    if (method === lease.keepAlive && endpoint === FIRST && this.isCutOff)
      return Promise.reject(new GrpcError(grpcCode.unavailable, "no leader", { progress: "rejected", endpoint }));
    return Promise.resolve({ id: 1n, ttl: 3 } as Response);
  }
}

test("withLease() repeats a waiting call at the endpoint that its renewals have moved to", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const client = new PartitionedClient([FIRST, SECOND], { timeoutMs: 5_000 });
  const context = { signal: new AbortController().signal } as CommandContext;
  const failure = (reason: string): CliFailure => new CliFailure("failure", reason);
  const held = withLease(context, client, { ttl: 3, what: "lock", failure }, ({ id, acquire }) =>
    acquire(() => client.unary(lock.lock, { lease: id })),
  );
  await vi.advanceTimersByTimeAsync(10_000);
  expect(client.lockCalls).toEqual([FIRST]);
  client.isCutOff = true;
  await vi.advanceTimersByTimeAsync(3_000);
  expect(client.lockCalls).toEqual([FIRST, SECOND]);
  await held;
});

/** The process is suspended while it waits, and reads the grant of its lock only after the lease has expired. */
class SuspendedClient extends GrpcClient {
  #ttl = 3;

  override async unary<Response>(method: unknown, _request: unknown): Promise<Response> {
    if (method === lock.lock) this.#ttl = 0;
    return await Promise.resolve({ id: 1n, ttl: this.#ttl } as Response);
  }
}

test("withLease() rejects a grant that it reads after the lease has expired", async () => {
  const client = new SuspendedClient([FIRST], { timeoutMs: 5_000 });
  const context = { signal: new AbortController().signal } as CommandContext;
  const failure = (reason: string): CliFailure => new CliFailure("failure", reason);
  const held = withLease(context, client, { ttl: 3, what: "lock", failure }, ({ id, acquire }) =>
    acquire(() => client.unary(lock.lock, { lease: id })),
  );
  await expect(held).rejects.toThrow("the lease expired");
});
