/**
 * etcd's Lock service: a lock that ends with the lease of its holder. `lock` returns a key that exists as long as the
 * lock is held. A client makes its writes safe by comparing that key in the same transaction: if the lease has ended in
 * the meantime, the write fails.
 */
import { EMPTY_BYTES } from "../base/bytes.ts";
import type { CallOptions } from "../group/handle.ts";
import type { KvService } from "./kv-service.ts";
import type { LockQueue } from "./lock-queue.ts";
import {
  DeleteRangeRequest,
  type LockRequest,
  type LockResponse,
  type UnlockRequest,
  type UnlockResponse,
} from "./messages.ts";
import type { ReplicatedStore } from "./replicated-store.ts";

export class LockService {
  readonly #store: ReplicatedStore;
  readonly #kv: KvService;
  readonly #queue: LockQueue;

  constructor(store: ReplicatedStore, kv: KvService, queue: LockQueue) {
    this.#store = store;
    this.#kv = kv;
    this.#queue = queue;
  }

  /** Waits until the caller holds the lock. If the caller aborts, it also leaves the queue. */
  async lock(request: LockRequest, options: CallOptions = {}, owner = ""): Promise<LockResponse> {
    const { name, lease } = request;
    return await this.#store.withDeadline(options, (signal) =>
      this.#queue.enter(
        { name, lease, owner, value: EMPTY_BYTES, expired: "LOCK_SESSION_EXPIRED" },
        signal,
        async ({ key }, becomeHolder) => ({ header: await becomeHolder(), key }),
      ),
    );
  }

  async unlock(request: UnlockRequest, options?: CallOptions): Promise<UnlockResponse> {
    const { header } = await this.#kv.deleteRange(DeleteRangeRequest.make({ key: request.key }), options);
    return { header };
  }
}
