/**
 * Keeps a lease alive: it renews the lease after each third of its time to live. Each renewal is a call of its own,
 * with one request and one response. So it has a deadline, and moves to another node when one is paused or gone.
 */
import { messageOf } from "../../base/errors.ts";
import { clock } from "../clock.ts";
import { grpcCode } from "../../coordination/grpc-code.ts";
import { sleep } from "../../ports/clock.ts";
import type { GrpcClient } from "../grpc/client.ts";
import { GrpcError } from "../grpc/status.ts";
import { lease } from "./api.ts";

const RETRY_MS = 200;

/**
 * Yields the remaining seconds after each renewal. The last value is 0: the lease has ended. Fails when no node has
 * answered for the lease's time to live, and on any error that a retry would not cure.
 */
export async function* keepLease(client: GrpcClient, id: bigint, signal: AbortSignal): AsyncGenerator<number> {
  let livesUntil = performance.now() + client.timeoutMs; // the time to live is unknown before the first answer
  let timeoutMs = client.timeoutMs;
  while (!signal.aborted) {
    const sent = performance.now();
    let seconds: number;
    try {
      const answer = await client.unary(lease.keepAlive, { id }, { signal, timeoutMs });
      seconds = answer.ttl;
    } catch (error) {
      if (signal.aborted) return;
      if (!mayRecover(error) || performance.now() > livesUntil) throw error;
      client.avoid();
      await sleep(clock, RETRY_MS, signal);
      continue;
    }
    yield seconds;
    if (seconds <= 0) return;
    livesUntil = sent + seconds * 1_000;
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

function mayRecover(error: unknown): boolean {
  if (!(error instanceof GrpcError)) return false;
  return (
    error.progress !== "answered" || error.code === grpcCode.unavailable || error.code === grpcCode.deadlineExceeded
  );
}
