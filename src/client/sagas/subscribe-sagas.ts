/** Subscribes an engine's sagas (`saga/event-source.ts`), through an embedded node or the JSON API. */
import { AlthingError } from "../../base/errors.ts";
import { shellWord } from "../../base/shell-word.ts";
import type { Subscribed, SubscribeRequest } from "../../saga/event-source.ts";
import type { AnySaga } from "../../saga/saga.ts";
import type { JournalAddress } from "./standby-heartbeat.ts";

export type Subscribe = (request: SubscribeRequest) => Promise<Subscribed>;

/** Registered by each embedded node, so that the call is not part of its public interface. */
export const subscribersByNode: WeakMap<object, Subscribe> = new WeakMap();

/** It may wait for transactions that are writing to the table. */
const TIMEOUT_MS = 60_000;

export interface SubscribeOptions {
  readonly source: object | string;
  readonly address: JournalAddress | undefined;
  readonly namespace: string;
  readonly signal: AbortSignal | undefined;
  readonly onOverflowed: (saga: string, message: string) => void;
}

/** The highest version of a saga decides. Fails with REQUEST_INVALID, NOT_FOUND, CONFLICT and ACCESS_DENIED. */
export async function subscribeSagas(sagas: readonly AnySaga[], options: SubscribeOptions): Promise<void> {
  const { namespace, onOverflowed } = options;
  for (const { name: saga, version, on: source } of sagas) {
    if (source === undefined || sagas.some((other) => other.name === saga && other.version > version)) continue;
    const { hasOverflowed } = await subscribeOne({ namespace, saga, version, source }, options);
    const next = `run \`althing events delete ${shellWord(`${namespace}/${saga}`)}\`, and open the engine again`;
    if (hasOverflowed) onOverflowed(saga, `its backlog has exceeded the limit, and was discarded; ${next}`);
  }
}

async function subscribeOne(request: SubscribeRequest, { source, address, signal }: SubscribeOptions) {
  const local = typeof source === "string" ? undefined : subscribersByNode.get(source);
  if (local !== undefined) return await local(request);
  if (address === undefined || "postgres" in address) {
    const why = `the saga ${request.saga} has the option on, which needs a journal in an Althing cluster`;
    throw new AlthingError("REQUEST_INVALID", `Cannot open the engine: ${why}; pass a node or a client`);
  }
  const [{ ApiClient }, { eventRoutes }] = await Promise.all([
    import("../http/api-client.ts"),
    import("../../api/events.ts"),
  ]);
  const { urls, credentials } = address;
  const api = new ApiClient(urls, {
    credentials,
    timeoutMs: TIMEOUT_MS,
    signal: signal ?? new AbortController().signal,
  });
  return await api.call(eventRoutes.subscribe, request);
}
