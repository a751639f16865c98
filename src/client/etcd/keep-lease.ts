/**
 * Keeps a lease alive by renewing it after each third of its time to live (TTL). Each renewal is a separate unary call,
 * so it has a deadline, and fails over when a node is paused or down.
 */
import { lease } from "../../api/etcd.ts";
import { constantDelay } from "../../base/backoff.ts";
import { messageOf } from "../../base/errors.ts";
import { grpcCode } from "../../coordination/grpc-code.ts";
import { sleep } from "../../ports/clock.ts";
import { retry } from "../../ports/retry.ts";
import { clock } from "../clock.ts";
import type { GrpcClient } from "../grpc/client.ts";
import { GrpcError, isInterruption } from "../grpc/status.ts";

const RETRY_MS = 200;

/**
 * Yields the remaining seconds after each renewal. A value of 0 is the last one, and means that the lease has ended.
 * Fails if no node has responded for a whole TTL, and on any error that is not transient. `grant` has the TTL in
 * seconds, and the `performance.now()` of its request. Without it, the client's timeout applies to the first renewal.
 */
export async function* keepLease(
  client: GrpcClient,
  id: bigint,
  signal: AbortSignal,
  grant?: { readonly ttl: number; readonly sentAt: number },
): AsyncGenerator<number> {
  let expiresAt = grant === undefined ? performance.now() + client.timeoutMs : grant.sentAt + grant.ttl * 1_000;
  let timeoutMs = grant === undefined ? client.timeoutMs : (grant.ttl * 1_000) / 3;
  let sent = 0;
  const renew = async (attempt: number): Promise<number> => {
    sent = performance.now();
    // A retry must not outlast the lease, or the holder of a lock would learn of its loss too late.
    const limitMs = attempt === 1 ? timeoutMs : Math.min(timeoutMs, expiresAt - sent);
    return (await client.unary(lease.keepAlive, { id }, { signal, timeoutMs: limitMs })).ttl;
  };
  const policy = { ...constantDelay(RETRY_MS), signal, retryIf: isRetryable, onRetry: () => client.avoid() };
  while (!signal.aborted) {
    let seconds: number;
    try {
      const retryForMs = expiresAt - performance.now() - RETRY_MS; // the last attempt needs time too
      seconds = await retry({ clock }, { ...policy, timeoutMs: retryForMs }, renew);
    } catch (error) {
      if (signal.aborted) return;
      throw error;
    }
    yield seconds;
    if (seconds <= 0) return;
    expiresAt = sent + seconds * 1_000;
    timeoutMs = (seconds * 1_000) / 3;
    await sleep(clock, Math.max(0, sent + timeoutMs - performance.now()), signal);
  }
}

/** Resolves with the reason when the lease is lost, or with undefined when the signal ended the renewals. */
export async function untilLost(renewals: AsyncGenerator<number>, signal: AbortSignal): Promise<string | undefined> {
  try {
    for await (const seconds of renewals) if (seconds <= 0) return "the lease expired";
    return undefined;
  } catch (error) {
    return signal.aborted ? undefined : ((error instanceof GrpcError ? error.detail : undefined) ?? messageOf(error));
  }
}

function isRetryable(error: unknown): boolean {
  return (error instanceof GrpcError && error.code === grpcCode.deadlineExceeded) || isInterruption(error);
}
