/** The service of `node.kv`: the coordination services of the embedded node. */
import { AlthingError } from "../base/errors.ts";
import type { KvService } from "../client/etcd/key-value.ts";
import type { WatchRequest, WatchResponse } from "../coordination/messages.ts";
import type { CoordinationServices } from "./services.ts";

/** Watches fail with CLOSED once `closing` is aborted. */
export function localKv(
  { kv, leases, watches }: Pick<CoordinationServices, "kv" | "leases" | "watches">,
  closing: AbortSignal,
): KvService {
  return {
    range: (request, options) => kv.range(request, options),
    put: (request, options) => kv.put(request, options),
    deleteRange: (request, options) => kv.deleteRange(request, options),
    grant: (request, options) => leases.grant(request, options),
    watch: (request, signal) => {
      if (closing.aborted) throw new AlthingError("CLOSED", "Cannot watch: the node is closed");
      return responses(watches, request, AbortSignal.any([signal, closing]));
    },
  };
}

/** The stream is paused while the consumer is busy, so events wait in the store and not in memory. */
async function* responses(
  watches: CoordinationServices["watches"],
  request: WatchRequest,
  signal: AbortSignal,
): AsyncGenerator<WatchResponse, void, undefined> {
  const queue: ({ readonly response: WatchResponse } | { readonly error: unknown })[] = [];
  let wake = (): void => undefined;
  const stream = watches.open({
    onResponse: (response) => {
      if (queue.push({ response }) > 1) stream.pause();
      wake();
    },
    onFailure: (error) => {
      queue.push({ error });
      wake();
    },
  });
  const onAbort = (): void => wake();
  signal.addEventListener("abort", onAbort);
  try {
    stream.request(request);
    while (!signal.aborted) {
      if (queue.length === 0) stream.resume();
      const next = queue.shift();
      if (next === undefined) await new Promise<void>((resolve) => void (wake = resolve));
      else if ("error" in next) throw next.error;
      else yield next.response;
    }
  } finally {
    signal.removeEventListener("abort", onAbort); // a listener keeps a combined signal alive as long as its sources
    stream.close();
  }
}
