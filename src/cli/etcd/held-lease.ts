/** Holds a lock or a leadership through a lease, which is renewed meanwhile and revoked at the end. */
import { kv, lease } from "../../api/etcd.ts";
import { clock } from "../../client/clock.ts";
import { keepLease, untilLost } from "../../client/etcd/keep-lease.ts";
import type { GrpcClient } from "../../client/grpc/client.ts";
import { sleep } from "../../ports/clock.ts";
import { failureReason } from "../call-failure.ts";
import type { CommandContext } from "../context.ts";
import type { CliFailure } from "../failure.ts";

interface Holding {
  /** In seconds. */
  readonly ttl: number;
  /** What the lease holds, for messages. */
  readonly what: "lock" | "leadership";
  readonly failure: (reason: string) => CliFailure;
}

interface HeldLease {
  readonly id: bigint;
  /** Rejects with the `failure` if the lease cannot be renewed or the monitored key is gone, and never resolves. */
  readonly lost: Promise<never>;
  /**
   * Sends a Lock or Campaign call, and sends it again whenever the renewals move to another endpoint. A node that is
   * cut off from its cluster never responds, while the renewed lease would keep its key ahead of all later clients.
   * Earlier calls stay open, because cancelling them may delete the key. Resolves only after a further renewal: a
   * process that was suspended may read the response when its lease has expired, and another client holds the key.
   */
  readonly acquire: <R>(send: () => Promise<R>) => Promise<R>;
  /** Reads the acquired key periodically. Deleting it admits the next client, but does not end the lease. */
  readonly monitor: (key: Uint8Array) => void;
}

const MONITOR_MS = 1_000;

export async function withLease<T>(
  { output, signal }: CommandContext,
  client: GrpcClient,
  { ttl, what, failure }: Holding,
  work: (lease: HeldLease) => Promise<T>,
): Promise<T> {
  const sentAt = performance.now();
  const { id, ttl: granted } = await client.unary(lease.grant, { ttl }, { signal });
  const holding = new AbortController();
  let onMove: (() => void) | undefined;
  async function* renewals(): AsyncGenerator<number> {
    let { endpoint } = client;
    for await (const seconds of keepLease(client, id, holding.signal, { ttl: granted, sentAt })) {
      if (seconds > 0 && client.endpoint !== endpoint) onMove?.();
      endpoint = client.endpoint;
      yield seconds;
    }
  }
  const deleted = Promise.withResolvers<string>();
  const monitor = async (key: Uint8Array): Promise<void> => {
    for (;;) {
      await sleep(clock, MONITOR_MS, holding.signal);
      if (holding.signal.aborted) return;
      // Only the renewals decide whether an unavailable cluster ends the hold.
      const found = await client.unary(kv.range, { key }, { signal: holding.signal }).catch(() => undefined);
      if (found?.count === 0) return deleted.resolve("its key was deleted");
    }
  };
  const lost = Promise.race([untilLost(renewals(), holding.signal), deleted.promise]).then((reason) =>
    Promise.reject(failure(reason ?? "the lease was revoked")),
  );
  lost.catch(() => undefined); // it also rejects after `work` has ended
  const confirm = async (): Promise<void> => {
    const grant = { ttl: granted, sentAt: performance.now() };
    const renewal = await keepLease(client, id, AbortSignal.any([signal, holding.signal]), grant)
      .next()
      .catch((error: unknown) => Promise.reject(failure(failureReason(error))));
    signal.throwIfAborted();
    if (renewal.done === true || renewal.value <= 0) throw failure("the lease expired");
  };
  const acquire = async <R>(send: () => Promise<R>): Promise<R> => {
    const { promise, resolve, reject } = Promise.withResolvers<R>();
    onMove = () => void send().then(resolve, reject);
    onMove();
    try {
      const response = await Promise.race([promise, lost]);
      onMove = undefined;
      await Promise.race([confirm(), lost]);
      return response;
    } finally {
      onMove = undefined;
    }
  };
  try {
    return await work({ id, lost, acquire, monitor: (key) => void monitor(key) });
  } finally {
    holding.abort();
    // Revoking the lease deletes its key. The command's signal is not passed, because it may have aborted.
    await client.unary(lease.revoke, { id }).catch((error: unknown) => {
      output.note(`The ${what} expires within ${ttl} s: ${failureReason(error)}`);
    });
  }
}
