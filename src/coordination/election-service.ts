/** etcd's Election service: each election has a name and at most one leader, which publishes a value. */

import type { CallOptions } from "../group/handle.ts";
import { EtcdError } from "./etcd-error.ts";
import type { KvService } from "./kv-service.ts";
import { createdAt, type LockQueue } from "./lock-queue.ts";
import {
  type CampaignRequest,
  type CampaignResponse,
  EventType,
  type KeyValue,
  type LeaderKey,
  type LeaderRequest,
  type LeaderResponse,
  type ProclaimRequest,
  type ProclaimResponse,
  type RequestOpInput,
  type ResignRequest,
  type ResignResponse,
  type ResponseHeader,
  TxnRequest,
} from "./messages.ts";
import type { ReplicatedStore } from "./replicated-store.ts";

export class ElectionService {
  readonly #store: ReplicatedStore;
  readonly #kv: KvService;
  readonly #queue: LockQueue;

  constructor(store: ReplicatedStore, kv: KvService, queue: LockQueue) {
    this.#store = store;
    this.#kv = kv;
    this.#queue = queue;
  }

  /** Waits until the caller is the leader. If the caller aborts, it is no longer a candidate. */
  async campaign(request: CampaignRequest, options: CallOptions = {}, owner = ""): Promise<CampaignResponse> {
    return await this.#store.withDeadline(options, (signal) =>
      this.#queue.enter({ ...request, owner, expired: "ELECTION_NOT_LEADER" }, signal, async (entry, becomeHolder) => {
        const leader: LeaderKey = { name: request.name, key: entry.key, rev: entry.revision, lease: entry.lease };
        return { header: await becomeHolder(), leader };
      }),
    );
  }

  async proclaim(request: ProclaimRequest, options?: CallOptions, owner = ""): Promise<ProclaimResponse> {
    const leader = requireKey(request.leader);
    const value = { key: leader.key, value: request.value, lease: leader.lease };
    const put: RequestOpInput = { request: { type: "requestPut", value } };
    const { succeeded, header } = await this.#kv.txn(ifLeading(leader, put), options, owner);
    if (!succeeded) throw new EtcdError("ELECTION_NOT_LEADER");
    return { header };
  }

  /** Throws ELECTION_NO_LEADER if the election has no leader. */
  async leader(request: LeaderRequest, options?: CallOptions): Promise<LeaderResponse> {
    const { kv, header } = await this.#queue.holder(request.name, options);
    if (kv === undefined) throw new EtcdError("ELECTION_NO_LEADER");
    return { header, kv };
  }

  /**
   * Yields the current leader and each value that it publishes, until an abort or a timeout. When that leader's key is
   * deleted, it continues with the current leader and its newest value, so it can skip values and whole terms.
   */
  async *observe(request: LeaderRequest, options: CallOptions = {}): AsyncGenerator<LeaderResponse, void, undefined> {
    const controller = new AbortController();
    const { signal, timeoutMs } = options;
    const onAbort = (): void => controller.abort(new EtcdError("ABORTED"));
    if (signal?.aborted === true) onAbort();
    signal?.addEventListener("abort", onAbort, { once: true });
    const onTimeout = (): void => controller.abort(new EtcdError("TIMEOUT"));
    const timer = timeoutMs === undefined ? undefined : this.#store.clock.timer(timeoutMs, onTimeout);
    try {
      for (;;) {
        const found = await this.#queue.holder(request.name, { signal: controller.signal });
        const revision = found.header?.revision ?? 0; // a response always has a header
        if (found.kv === undefined) {
          await this.#queue.watch(request.name, revision + 1, controller.signal).waitFor("PUT"); // the next candidate
          continue;
        }
        yield { header: found.header, kv: found.kv };
        yield* this.#valuesOf(found.kv, revision, controller.signal);
      }
    } catch (error) {
      throw controller.signal.aborted ? controller.signal.reason : error;
    } finally {
      timer?.cancel();
      signal?.removeEventListener("abort", onAbort);
      controller.abort();
    }
  }

  /** Yields what one leader publishes after `revision`, until its key is deleted. */
  async *#valuesOf(
    kv: KeyValue,
    revision: number,
    signal: AbortSignal,
  ): AsyncGenerator<LeaderResponse, void, undefined> {
    const changes = this.#queue.watchKey(kv.key, revision + 1, signal);
    try {
      for (;;) {
        const { header, events } = await changes.next();
        for (const event of events) {
          if (event.type === EventType.DELETE) return;
          if (event.kv !== undefined) yield { header: at(header, event.kv), kv: event.kv };
        }
      }
    } catch (error) {
      if (!(error instanceof EtcdError) || error.code !== "COMPACTED") throw error;
    } finally {
      changes.close();
    }
  }

  async resign(request: ResignRequest, options?: CallOptions): Promise<ResignResponse> {
    const leader = requireKey(request.leader);
    const remove: RequestOpInput = { request: { type: "requestDeleteRange", value: { key: leader.key } } };
    const { header } = await this.#kv.txn(ifLeading(leader, remove), options);
    return { header };
  }
}

/** Executes `op` if the leader's key is still the one that the campaign created. */
function ifLeading({ key, rev }: LeaderKey, op: RequestOpInput): TxnRequest {
  return TxnRequest.make({ compare: [createdAt(key, rev)], success: [op] });
}

function requireKey(leader: LeaderKey | undefined): LeaderKey {
  if (leader === undefined) throw new EtcdError("ELECTION_LEADER_MISSING");
  return leader;
}

/** One batch of events may contain several values. Each response has the revision of its own value. */
function at(header: ResponseHeader | undefined, kv: KeyValue): ResponseHeader | undefined {
  return header === undefined ? undefined : { ...header, revision: kv.modRevision };
}
