/**
 * The queue behind locks and elections, as etcd's clients build it. Each client creates a key `<name>/<lease id in
 * hex>` that is attached to its lease. The holder is the client whose key was created first. Every other client waits
 * until the key just before its own is deleted, so that a deletion wakes one client and not all.
 * Source  etcd's concurrency recipes (`client/v3/concurrency`).
 *
 *     revision 10   lease 7 creates  jobs/7    it is the holder
 *     revision 12   lease 9 creates  jobs/9    waits for the deletion of jobs/7
 *     revision 15   lease 4 creates  jobs/4    waits for the deletion of jobs/9
 *     revision 16   lease 9 ends: jobs/9 is deleted. Lease 4 wakes, finds jobs/7 still before it, and waits for that.
 *     revision 20   lease 7 ends: jobs/7 is deleted, and lease 4 is the holder.
 *
 * A caller whose own lease ends while it waits fails immediately: its key is gone, so it would never become the holder.
 *
 * Two calls with the same lease share one key, and each of them writes it. A call that fails deletes the key, except
 * when another call may return with the lock: its client would lose a lock that it believes it holds.
 *
 *     revision 12   node 2 creates jobs/9 for a call, and is paused
 *     revision 13   the client repeats the call on node 1, which writes jobs/9 again and later returns with the lock
 *                   node 2 resumes and finds the connection closed. jobs/9 has changed since 12, so it stays.
 *
 * Replacing the value of a key takes a second command, as in etcd, which is sent only if the caller still waits. The
 * first command of an abandoned campaign may be applied much later, and must not overwrite a value proclaimed since.
 */
import { assert } from "../base/assert.ts";
import { concatBytes, utf8 } from "../base/bytes.ts";
import { messageOf } from "../base/errors.ts";
import type { CallOptions } from "../group/handle.ts";
import { EtcdError } from "./etcd-error.ts";
import type { KvService } from "./kv-service.ts";
import type { LeaseService } from "./lease-service.ts";
import {
  CompareResult,
  CompareTarget,
  type KeyValue,
  LeaseGrantRequest,
  RangeRequest,
  type RequestOpInput,
  type ResponseHeader,
  type ResponseOp,
  SortOrder,
  SortTarget,
  TxnRequest,
} from "./messages.ts";
import type { ReplicatedStore } from "./replicated-store.ts";
import { ChangeQueue } from "./watch/change-queue.ts";
import type { WatchHub } from "./watch/watch-hub.ts";

/** A call without a lease gets a new one with this TTL, as etcd's sessions do. */
const SESSION_TTL_SECONDS = 60;
const DELETE_TRIES = 2;

export interface LockQueueEntry {
  readonly key: Uint8Array;
  /** The create revision of the key. It decides the order in the queue. */
  readonly revision: number;
  readonly lease: bigint;
  /** The revision at which this call wrote the key. It is above `revision` if an earlier call created the key. */
  readonly modRevision: number;
}

export interface LockQueueRequest {
  readonly name: Uint8Array;
  readonly lease: bigint;
  /** The user who must have granted the lease. Empty: any. */
  readonly owner: string;
  readonly value: Uint8Array;
  readonly expired: "LOCK_SESSION_EXPIRED" | "ELECTION_NOT_LEADER";
}

export class LockQueue {
  readonly #store: ReplicatedStore;
  readonly #kv: KvService;
  readonly #leases: LeaseService;
  readonly #watches: WatchHub;

  constructor(parts: {
    readonly store: ReplicatedStore;
    readonly kv: KvService;
    readonly leases: LeaseService;
    readonly watches: WatchHub;
  }) {
    this.#store = parts.store;
    this.#kv = parts.kv;
    this.#leases = parts.leases;
    this.#watches = parts.watches;
  }

  /**
   * Enters the queue and runs `use`, in which `becomeHolder` resolves when no earlier key is left. If `use` fails or
   * the caller aborts, the key is deleted again, unless another call may hold the lock with it. Fails with `expired`
   * if the caller's lease ends meanwhile.
   *
   * The creation of the key ignores `signal`. If its outcome is unknown (no quorum), the call can fail up to about 5 s
   * after the abort, and the key may appear later and hold the lock until its lease ends, as with etcd's own client.
   * The caller should then repeat the call with the same lease, which shares the key, or revoke the lease.
   */
  async enter<T>(
    request: LockQueueRequest,
    signal: AbortSignal,
    use: (entry: LockQueueEntry, becomeHolder: () => Promise<ResponseHeader | undefined>) => Promise<T>,
  ): Promise<T> {
    const { name } = request;
    const entry = await this.#createKey(request, signal);
    try {
      const result = await use(entry, () => this.#becomeHolder(name, entry, request.expired, signal));
      signal.throwIfAborted(); // the caller would not get the result
      return result;
    } catch (error) {
      await this.#deleteKey(name, entry);
      throw error;
    }
  }

  /** Creates the key of the lease (0: of a new lease) under `name`, or writes its existing key again. */
  async #createKey(request: LockQueueRequest, signal: AbortSignal): Promise<LockQueueEntry> {
    const { name, owner, value } = request;
    const lease = request.lease === 0n ? await this.#newLease({ signal }, owner) : request.lease;
    const key = keyOf(name, lease);
    const write: RequestOpInput[] = [
      { request: { type: "requestPut", value: { key, value, lease } } },
      { request: { type: "requestRange", value: { key } } },
    ];
    // False if the key does not exist.
    const hasOtherValue = {
      target: CompareTarget.VALUE,
      result: CompareResult.NOT_EQUAL,
      key,
      targetUnion: { type: "value", value },
    } as const;
    signal.throwIfAborted();
    // Without the signal, because a command that was sent is executed even if its caller aborts. The key must then be
    // known here, so that it can be deleted.
    let response = await this.#kv.txn(TxnRequest.make({ compare: [hasOtherValue], failure: write }), {}, owner);
    if (response.succeeded) {
      signal.throwIfAborted();
      response = await this.#kv.txn(TxnRequest.make({ success: write }), {}, owner);
    }
    const [, written] = response.responses.map(onlyKey);
    assert(written !== undefined, "a transaction reads the key that it has written");
    return { key, revision: written.createRevision, lease, modRevision: written.modRevision };
  }

  async #newLease(options: CallOptions, owner: string): Promise<bigint> {
    const granted = await this.#leases.grant(LeaseGrantRequest.make({ ttl: SESSION_TTL_SECONDS }), options, owner);
    return granted.id;
  }

  /** Resolves when no key under `name` is older than `entry`. Older keys may outlive its predecessor. */
  async #becomeHolder(
    name: Uint8Array,
    entry: LockQueueEntry,
    expired: "LOCK_SESSION_EXPIRED" | "ELECTION_NOT_LEADER",
    signal: AbortSignal,
  ): Promise<ResponseHeader | undefined> {
    for (;;) {
      const response = await this.#kv.range(
        RangeRequest.make({
          ...prefixOf(name),
          sortOrder: SortOrder.DESCEND,
          sortTarget: SortTarget.CREATE,
          maxCreateRevision: entry.revision - 1,
          limit: 1,
        }),
        { signal },
      );
      // Also without an older key: leases often end together, and then none of their clients is the holder.
      const own = await this.#kv.range(RangeRequest.make({ key: entry.key }), { signal });
      if (own.kvs[0]?.createRevision !== entry.revision) throw new EtcdError(expired);
      const previous = response.kvs[0];
      if (previous === undefined) return own.header;
      const ending = new AbortController();
      const onAbort = (): void => ending.abort(signal.reason);
      signal.addEventListener("abort", onAbort, { once: true });
      if (signal.aborted) onAbort();
      try {
        await Promise.race([
          this.watchKey(previous.key, (response.header?.revision ?? 0) + 1, ending.signal).waitFor("DELETE"),
          this.watchKey(entry.key, (own.header?.revision ?? 0) + 1, ending.signal).waitFor("DELETE"),
        ]);
      } finally {
        signal.removeEventListener("abort", onAbort);
        ending.abort(); // closes the other watch
      }
    }
  }

  /** The key and value of the holder, if there is one. */
  async holder(
    name: Uint8Array,
    options?: CallOptions,
  ): Promise<{ kv: KeyValue | undefined; header: ResponseHeader | undefined }> {
    const { kvs, header } = await this.#kv.range(RangeRequest.make(firstOf(name)), options);
    return { kv: kvs[0], header };
  }

  /** Watches all keys under `name`. The caller must close the result. */
  watch(name: Uint8Array, startRevision: number, signal: AbortSignal): ChangeQueue {
    return new ChangeQueue(this.#watches, { ...prefixOf(name), startRevision }, signal);
  }

  /** Watches one key. The caller must close the result. */
  watchKey(key: Uint8Array, startRevision: number, signal: AbortSignal): ChangeQueue {
    return new ChangeQueue(this.#watches, { key, rangeEnd: new Uint8Array(0), startRevision }, signal);
  }

  /** Deletes the key of a call that has ended. If that fails, the end of the lease deletes it. */
  async #deleteKey(name: Uint8Array, { key, revision, modRevision, lease }: LockQueueEntry): Promise<void> {
    const remove: RequestOpInput = { request: { type: "requestDeleteRange", value: { key } } };
    // An earlier call can have returned with the lock only if no key in the queue is older.
    const isFirst = { ...createdAt(key, revision - 1), ...prefixOf(name), result: CompareResult.GREATER };
    const removeUnlessFirst: RequestOpInput = {
      request: { type: "requestTxn", value: { compare: [isFirst], failure: [remove] } },
    };
    const request = TxnRequest.make({
      compare: [{ target: CompareTarget.MOD, key, targetUnion: { type: "modRevision", value: modRevision } }],
      success: [modRevision === revision ? remove : removeUnlessFirst],
    });
    for (let triesLeft = DELETE_TRIES; triesLeft > 0; triesLeft--) {
      try {
        await this.#kv.txn(request);
        return;
      } catch (error) {
        if (triesLeft > 1) continue;
        this.#store.observer.observe({
          type: "lock-key-not-deleted",
          level: "warn",
          lease: lease.toString(16),
          why: messageOf(error),
        });
      }
    }
  }
}

/** The comparison that a key was created at `revision`; 0: that it does not exist. */
export function createdAt(key: Uint8Array, revision: number) {
  return { target: CompareTarget.CREATE, key, targetUnion: { type: "createRevision", value: revision } } as const;
}

/** etcd's clients compute the same keys. Go also prints a negative id with a minus sign. */
function keyOf(name: Uint8Array, lease: bigint): Uint8Array {
  return concatBytes([name, utf8(`/${lease.toString(16)}`)]);
}

/** The result of a read of one key in a transaction. */
function onlyKey({ response }: ResponseOp): KeyValue | undefined {
  return response?.type === "responseRange" ? response.value.kvs[0] : undefined;
}

/** A request for the key under `name` that was created first. */
function firstOf(name: Uint8Array) {
  return { ...prefixOf(name), sortOrder: SortOrder.ASCEND, sortTarget: SortTarget.CREATE, limit: 1 };
}

/** The keys that begin with `name/`. */
function prefixOf(name: Uint8Array): { readonly key: Uint8Array; readonly rangeEnd: Uint8Array } {
  return { key: concatBytes([name, utf8("/")]), rangeEnd: concatBytes([name, utf8("0")]) }; // "0" follows "/"
}
